//! `muster projects export|redeploy|add`: the stored source of a project.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Component, Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bundle::Blobs;
use cli_base::args::{ConfirmFlags, Global};
use cli_base::failure::{Failure, Kind};
use cli_base::input;
use cli_base::output;
use cli_base::output::sanitize;
use compose::dotenv;
use hosting_api::services::Deploy;
use hosting_api::services::apps::Additions;
use hosting_api::services::source::{ProjectSource, Redeploy};

use crate::args::apps::ProjectsAdd;
use crate::args::deploy::{ProjectsExport, ProjectsRedeploy, VariableArgs};
use crate::client;
use crate::command::deploy::{plan_and_deploy, rehearse};
use crate::command::{sources, wait_limit};

pub(super) async fn export(args: &ProjectsExport, global: &Global) -> Result<(), Failure> {
    let client = client(&args.connection, global)?;
    let source = client.project_source(&args.project, args.deployment.as_deref()).await?;
    if !source.complete {
        output::warning("an older version deployed this project and kept only its Compose files");
    }
    if !source.omitted.is_empty() {
        output::note(&sanitize(&format!("Not exported: {}", source.omitted.join(", "))));
    }
    let Some(directory) = &args.directory else {
        let text = || {
            let texts: Vec<_> = source.files.iter().map(|it| it.text.trim_end()).collect();
            let sanitize_line = |line: &str| line.split('\t').map(sanitize).collect::<Vec<_>>().join("\t");
            texts.join("\n---\n").lines().map(sanitize_line).collect::<Vec<_>>().join("\n")
        };
        let names = || source.files.iter().map(|it| it.name.clone()).collect();
        return output::value(args.output.format, &source, text, names);
    };
    let failed = |error: io::Error| {
        Failure::new(Kind::Failed, sanitize(&format!("cannot write to {}: {error}", directory.display())))
    };
    fs::create_dir_all(directory).map_err(failed)?;
    if fs::read_dir(directory).map_err(failed)?.next().is_some() {
        let text = sanitize(&format!("{} is not empty, so nothing was written", directory.display()));
        return Err(Failure::new(Kind::Conflict, text));
    }
    let (files, command) = layout(&source);
    for (name, content) in &files {
        let path = directory.join(name);
        fs::create_dir_all(path.parent().unwrap_or(directory)).map_err(failed)?;
        let file = fs::File::options().write(true).create_new(true).mode(0o600).open(path);
        file.and_then(|mut it| it.write_all(content)).map_err(failed)?;
    }
    let count = output::pluralize(files.len(), "file", "files");
    output::line(&sanitize(&format!(
        "Wrote {count} to {}. Deploy from there with: {command}",
        directory.display()
    )))
}

/// Returns the files to write, by relative path, and the command that deploys them.
fn layout(source: &ProjectSource) -> (BTreeMap<PathBuf, Vec<u8>>, String) {
    let (mut files, mut command) = (BTreeMap::new(), format!("muster deploy -p {}", source.project));
    let texts = source.env_files.iter().map(|(path, text)| (path, text.clone().into_bytes()));
    let configs = source.config_files.iter().filter_map(|(path, it)| Some((path, STANDARD.decode(it).ok()?)));
    for (path, content) in texts.chain(configs) {
        let parts = || Path::new(path).components().filter(|it| *it != Component::CurDir);
        if parts().all(|it| matches!(it, Component::Normal(_))) && !path.starts_with('~') {
            files.insert(parts().collect(), content);
        } else {
            output::warning(&sanitize(&format!(
                "{path} is outside the project directory; see --output json for it"
            )));
        }
    }
    let mut add = |name: &str, content: Vec<u8>| {
        let names = (1..usize::MAX).map(|n| if n == 1 { name.to_owned() } else { format!("{n}-{name}") });
        let name = names.into_iter().find(|it| !files.contains_key(Path::new(it))).unwrap_or_default();
        files.insert(PathBuf::from(&name), content);
        name
    };
    for file in &source.files {
        let name = Path::new(&file.name).file_name().and_then(|it| it.to_str()).filter(|it| *it != "stdin");
        command =
            format!("{command} -f {}", add(name.unwrap_or("compose.yaml"), file.text.clone().into_bytes()));
    }
    if !source.variables.is_empty() {
        let lines: Vec<_> = source.variables.iter().map(|(name, value)| env_file_line(name, value)).collect();
        command = format!("{command} --env-file {}", add(".env", lines.concat().into_bytes()));
    }
    for profile in &source.profiles {
        command = format!("{command} --profile {}", model::shell::quote(profile));
    }
    (files, command)
}

/// Formats an env file line that parses back to exactly `value`.
fn env_file_line(name: &str, value: &str) -> String {
    let escapes = [("\\", "\\\\"), ("\"", "\\\""), ("$", "\\$"), ("\n", "\\n"), ("\r", "\\r")];
    format!(
        "{name}=\"{}\"\n",
        escapes.iter().fold(value.to_owned(), |text, (from, to)| text.replace(from, to))
    )
}

pub(crate) fn changes(args: &VariableArgs) -> Result<BTreeMap<String, Option<String>>, Failure> {
    let mut all: BTreeMap<_, _> = args.unset.iter().map(|name| (name.clone(), None)).collect();
    for text in &args.set {
        let (name, value) = match text.split_once('=') {
            Some((name, value)) => (name, value.to_owned()),
            None => {
                let unset = || {
                    Failure::usage(sanitize(&format!("--set {text}: not in the environment; use NAME=VALUE")))
                };
                (text.as_str(), std::env::var(text).map_err(|_| unset())?)
            }
        };
        if all.insert(name.to_owned(), Some(value)).is_some() {
            return Err(Failure::usage(sanitize(&format!("the variable {name} is given twice"))));
        }
    }
    if let Some(path) = &args.env_file {
        for (name, value) in read_env_file(path)? {
            all.entry(name).or_insert(Some(value));
        }
    }
    Ok(all)
}

/// A value can refer to earlier lines, but not to this shell's variables.
fn read_env_file(path: &Path) -> Result<BTreeMap<String, String>, Failure> {
    let name = sanitize(&path.display().to_string());
    let file = std::fs::File::open(path).map_err(|error| input::read_failure(&name, &error))?;
    dotenv::parse_variables(&input::text(file, &name)?)
        .map_err(|error| Failure::usage(sanitize(&format!("{name}:{}: {}", error.line, error.reason))))
}

pub(crate) async fn redeploy(args: ProjectsRedeploy, global: &Global) -> Result<(), Failure> {
    let project = crate::command::target::project_or_local(args.project.as_deref())?;
    let (mut request, mut redeploy) = (Deploy::default(), Redeploy::default());
    redeploy.variables = changes(&args.changes)?;
    redeploy.deployment = args.deployment;
    redeploy.reset = args.reset;
    request.redeploy = Some(redeploy);
    request.message = args.message.unwrap_or_else(|| "redeploy".to_owned());

    request.force = args.force;
    request.allow_host_access = args.allow_host_access;
    let (client, request) = (client(&args.connection, global)?, (request, Blobs::default()));
    if args.rehearse {
        return rehearse(&client, project, request, &args.wait_args, args.output.format).await;
    }
    plan_and_deploy(&client, project, request, args.confirmation, &args.wait_args, args.output.format).await
}

pub(super) async fn add(args: ProjectsAdd, global: &Global) -> Result<(), Failure> {
    let project = crate::command::target::project_or_local(args.project.as_deref())?;
    let client = client(&args.connection, global)?;
    let limit = wait_limit(&args.wait_args)?;
    let additions = Additions { service: args.service, databases: args.database, volumes: args.volume };
    let added = client.add_to_project(project, &additions).await?;
    added.warnings.iter().for_each(|warning| output::warning(&sanitize(warning)));
    if let Some(name) = &added.source {
        output::note(&format!("source/{} keeps them with every commit.", sanitize(name)));
        return match client.source(name).await {
            // Users with a scope do not see sources.
            Err(error) if error.status() == Some(403) => Ok(()),
            source => sources::follow(&client, source?, args.output.format, limit).await,
        };
    }
    let request = Deploy {
        files: added.files,
        message: match [additions.databases, additions.volumes].concat().as_slice() {
            [] => format!("connect {}", additions.service.unwrap_or_default()),
            names => format!("add {}", names.join(", ")),
        },
        redeploy: Some(Redeploy::default()),
        ..Deploy::default()
    };
    let confirmation = ConfirmFlags { yes: args.yes, dry_run: false };
    plan_and_deploy(
        &client,
        project,
        (request, Blobs::default()),
        confirmation,
        &args.wait_args,
        args.output.format,
    )
    .await
}
