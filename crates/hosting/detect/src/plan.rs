//! What a stack has found, and the steps that turn it into a proposal for every stack alike.

use std::collections::BTreeMap;

use crate::dockerfile::{APP, Dockerfile, is_public};
use crate::env_example::{self, Use};
use crate::repo::Repo;
use crate::{
    App, Choices, Command, DatabaseValue, Process, Proposal, Reason, Stack, Stop, Value, app_json, databases,
    procfile,
};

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
    /// The app's directory in the image.
    pub(crate) workdir: String,
    /// How the code reads variables, as far as the stack knows.
    pub(crate) uses: BTreeMap<String, Use>,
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
            workdir: APP.to_owned(),
            uses: BTreeMap::new(),
            versions: BTreeMap::new(),
        }
    }
}

pub(crate) fn finish(repo: &Repo<'_>, stack: Stack, plan: Plan) -> Result<Proposal, Stop> {
    let mut app = plan.app;
    let procfile = procfile::read(repo)?;
    if !plan.is_web_final {
        app.web = declared_web(repo, &procfile).or(app.web);
    }
    // A stack that has read the option may have taken it apart.
    if app.web.as_ref().is_none_or(|web| web.reason != Reason::Option) {
        app.web = given_web(repo).or(app.web);
    }
    procfile.add_to(repo, &mut app, Command::parse);
    app_json::add_to(repo, &mut app);
    let example = env_example::read(repo)?;
    if let Some(example) = &example {
        databases::add_from(example, &mut app);
    }
    connect_databases(&mut app);
    if let Some(example) = &example {
        example.add_variables(&mut app, &plan.workdir, &plan.uses);
    }
    drop_answered(repo, &mut app);
    // The example of `.env` may have given the data a place.
    if databases::uses_sqlite(&app) || databases::main_engine(&app).is_some() {
        app.unkept_data = None;
    }
    // A static site has no code that could use anything else.
    if stack == Stack::Static {
        app.databases.clear();
        app.volumes.clear();
        app.variables.retain(|variable| is_public(&variable.name));
    }
    let Some(main) = app.web.as_ref().or(app.workers.values().next()) else { return Err(plan.without_web) };
    let mut directories: Vec<&str> = plan.writable.iter().map(String::as_str).collect();
    directories.extend(app.volumes.iter().map(|volume| volume.path.as_str()));
    let mut ignore: Vec<String> = IGNORED.iter().map(|line| (*line).to_owned()).chain(plan.ignore).collect();
    // It can hold a registry's token. A build with Node needs it, and removes it afterwards.
    if !plan.versions.contains_key("node") {
        ignore.push("**/.npmrc".to_owned());
    }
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
        ignore,
        port: plan.port,
        choices: Choices {
            stack: Some(stack),
            directory: Some(repo.directory.clone()),
            versions: plan.versions,
        },
        app,
    })
}

pub(crate) fn beside_dockerfile(repo: &Repo<'_>, dockerfile: &str) -> Result<App, Stop> {
    let procfile = procfile::read(repo)?;
    let mut instructions = dockerfile.lines().filter_map(|line| line.split_whitespace().next());
    let has_command =
        instructions.any(|word| word.eq_ignore_ascii_case("CMD") || word.eq_ignore_ascii_case("ENTRYPOINT"));
    let declared = declared_web(repo, &procfile).filter(|_| !has_command);
    let mut app = App { web: given_web(repo).or(declared), ..App::default() };
    procfile.add_to(repo, &mut app, Command::parse);
    app_json::add_to(repo, &mut app);
    drop_answered(repo, &mut app);
    Ok(app)
}

fn declared_web(repo: &Repo<'_>, procfile: &procfile::Procfile) -> Option<Process> {
    Some(Process { command: Command::parse(procfile.web.as_ref()?), reason: procfile::reason(repo) })
}

/// Stops asking for the variables that the project has.
fn drop_answered(repo: &Repo<'_>, app: &mut App) {
    app.variables.retain(|variable| {
        !matches!(variable.value, Value::Needed | Value::Optional)
            || !repo.options.variables.contains(&variable.name)
    });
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
