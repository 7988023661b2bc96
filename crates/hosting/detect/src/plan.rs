//! What a stack has found, and the steps that turn it into a proposal for every stack alike.

use std::collections::BTreeMap;

use crate::dockerfile::Dockerfile;
use crate::repo::Repo;
use crate::{App, Choices, Command, DatabaseValue, Process, Proposal, Reason, Stack, Stop};

/// No image needs these, and some hold secrets.
const IGNORED: &[&str] = &["**/.git", "**/.env", "**/.env.local", "**/.env.*.local", "**/node_modules"];

pub(crate) struct Plan {
    pub(crate) summary: String,
    /// Its last stage is the image, still as root. `finish` adds the user, the port and the command.
    pub(crate) dockerfile: Dockerfile,
    /// From the tree's root.
    pub(crate) context: String,
    /// Beyond what every stack ignores.
    pub(crate) ignore: Vec<String>,
    pub(crate) port: u16,
    pub(crate) app: App,
    /// Why there is no web process, unless the options or a Procfile name one.
    pub(crate) without_web: Stop,
    /// Whether `app.web` stands whatever a Procfile says, because the stack has read that itself, or the image could not
    /// run it.
    pub(crate) is_web_final: bool,
    /// Directories other than volumes that the image's user writes to.
    pub(crate) writable: Vec<String>,
    /// For `Choices::versions`.
    pub(crate) versions: BTreeMap<String, String>,
}

impl Plan {
    pub(crate) fn new(repo: &Repo<'_>, summary: String, dockerfile: Dockerfile, port: u16) -> Self {
        Self {
            summary,
            dockerfile,
            context: repo.directory.clone(),
            ignore: Vec::new(),
            port,
            app: App::default(),
            without_web: Stop::NoStartCommand { fix: "give the start command" },
            is_web_final: false,
            writable: Vec::new(),
            versions: BTreeMap::new(),
        }
    }
}

pub(crate) fn finish(repo: &Repo<'_>, stack: Stack, plan: Plan) -> Result<Proposal, Stop> {
    let mut app = plan.app;
    app.web = given_web(repo).or(app.web);
    connect_databases(&mut app);
    let Some(main) = app.web.as_ref().or(app.workers.values().next()) else { return Err(plan.without_web) };
    let mut directories: Vec<&str> = plan.writable.iter().map(String::as_str).collect();
    directories.extend(app.volumes.iter().map(|volume| volume.path.as_str()));
    Ok(Proposal {
        summary: plan.summary,
        context: plan.context,
        build_arguments: plan.dockerfile.arguments.clone(),
        reads_variables: plan.dockerfile.reads_variables,
        dockerfile: plan.dockerfile.finish(
            &directories,
            app.web.is_some().then_some(plan.port),
            &main.command,
        ),
        ignore: IGNORED.iter().map(|line| (*line).to_owned()).chain(plan.ignore).collect(),
        port: plan.port,
        choices: Choices {
            stack: Some(stack),
            directory: Some(repo.directory.clone()),
            versions: plan.versions,
        },
        app,
    })
}

pub(crate) fn beside_dockerfile(repo: &Repo<'_>, _dockerfile: &str) -> Result<App, Stop> {
    Ok(App { web: given_web(repo), ..App::default() })
}

fn given_web(repo: &Repo<'_>) -> Option<Process> {
    let line = repo.options.start_command.as_ref()?;
    Some(Process { command: Command::parse(line), reason: Reason::Option })
}

/// Gives the usual variable to each database that has none.
fn connect_databases(app: &mut App) {
    let unconnected = app.databases.iter().filter(|database| database.variables.is_empty());
    for engine in unconnected.map(|database| database.engine).collect::<Vec<_>>() {
        app.connect(engine, engine.url_variable(), DatabaseValue::Url);
    }
    app.databases.retain(|database| !database.variables.is_empty());
}
