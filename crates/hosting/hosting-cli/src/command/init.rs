//! `muster init`: writes the files that `muster deploy` would generate for a directory. It needs no server, but asks the
//! current one what the project runs, so that the files keep its versions, databases and volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use api_base::ClientError;
use bundle::{Origin, Proposal, Proposer};
use cli_base::args::{Connection, Global};
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::sanitize;
use cli_base::runtime::runtime;
use compose::app::{Generated, Purpose, Settings};
use hosting_api::Client;
use hosting_api::services::source::StoredChoices;
use hosting_model::ImageRef;

use super::deploy::bundle_failure;
use crate::args::apps::{AppFlags, InitArgs};

const COMPOSE_FILE: &str = "compose.yaml";
const DOCKERFILE: &str = "Dockerfile";
const IGNORE_FILE: &str = ".dockerignore";

/// What the server knows of the project.
#[derive(Default)]
struct Stored {
    choices: StoredChoices,
    variables: BTreeMap<String, String>,
}

/// Writes `compose.yaml`, unless the directory has a Compose file under any of the usual names.
pub fn init(args: InitArgs, global: &Global) -> Result<(), Failure> {
    let InitArgs { directory, image, project, path, app, build, connection } = args;
    let settings = Settings { build: build.settings(path), ..Settings::default() };
    let settings = with_flags(settings, app).map_err(|it| Failure::usage(sanitize(&it)))?;
    require_absent(bundle::DEFAULT_FILE_NAMES.iter().map(|it| directory.join(it)))
        .map_err(|failure| failure.hint("Deploy it with: muster deploy"))?;
    let mut written = Vec::new();
    let generated = if let Some(image) = image {
        let image =
            image.parse::<ImageRef>().map_err(|it| Failure::usage(sanitize(&format!("--image: {it}"))))?;
        settings.image_file(&image)
    } else {
        let options = bundle::Options { project: project.clone(), app: settings, ..Default::default() };
        let (proposal, generated) = propose(&directory, &options, &connection, global)?;
        if let Some(found) = proposal.generated() {
            let context: PathBuf = directory.join(&proposal.record.proposed.context).components().collect();
            written = write_build_files(&context, &found.dockerfile, &found.ignore)?;
        }
        generated
    };
    written.push(create(&directory.join(COMPOSE_FILE), &generated.text)?);
    generated.warnings.iter().for_each(|it| output::warning(&sanitize(it)));
    output::line(&format!("Wrote {}. Next, in the directory of {COMPOSE_FILE}:", written.join(", ")))?;
    let flag = project.map(|name| format!(" --project {}", sanitize(&name))).unwrap_or_default();
    output::line(&format!("  muster deploy{flag}"))
}

/// Prints the proposal with its reasons, and returns it with its Compose file.
fn propose(
    directory: &Path,
    options: &bundle::Options,
    connection: &Connection,
    global: &Global,
) -> Result<(Proposal, Generated), Failure> {
    let origin = Origin::Local(|text| output::warning(&sanitize(text)));
    let project = bundle::Project::open(&origin, directory, options).map_err(bundle_failure)?;
    // A Compose file in a parent directory would have another name.
    let name = options
        .project
        .clone()
        .or_else(|| compose::project_name(directory.canonicalize().ok()?.file_name()?.to_str()?));
    let stored = match (name, crate::client(connection, global)) {
        (Some(name), Ok(client)) => runtime()?.block_on(load(&client, &name)).unwrap_or_else(|error| {
            output::warning(&sanitize(&format!(
                "cannot ask the server what {name} runs, so the files may lack some of that: {error}"
            )));
            Stored::default()
        }),
        _ => Stored::default(),
    };
    let settings = &options.app;
    let Stored { choices, variables } = &stored;
    let proposer =
        Proposer { origin: &origin, start: directory, settings, choices, variables, is_forced: false };
    let proposal = proposer.propose_to_keep().map_err(|error| match error.kind {
        bundle::Kind::NotFound => Failure::new(
            Kind::NotFound,
            sanitize(&format!(
                "no Dockerfile found in {}, and no app that Muster can build",
                directory.display()
            )),
        )
        .hint("To run an image instead: muster init --image nginx"),
        _ => bundle_failure(error),
    })?;
    let proposed = &proposal.record.proposed;
    let names = proposed.app.variables.iter().map(|variable| variable.name.clone());
    let local: BTreeSet<String> = names.filter(|name| project.sets_locally(name)).collect();
    let stored: BTreeSet<String> = variables.keys().cloned().collect();
    let purpose = Purpose::Keep { is_deployed: choices.is_deployed, local: &local, stored: &stored };
    let generated =
        settings.proposed_file(proposed, purpose).map_err(|it| Failure::new(Kind::Content, sanitize(&it)))?;
    let guesses = guesses(settings, &proposal, choices.is_deployed);
    proposal.text.iter().chain(&guesses).for_each(|it| output::note(&sanitize(it)));
    Ok((proposal, generated))
}

async fn load(client: &Client, project: &str) -> Result<Stored, ClientError> {
    let choices = super::optional(client.stored_choices(project).await)?.unwrap_or_default();
    let variables = super::optional(client.project_variables(project).await)?.unwrap_or_default();
    let variables = variables.items.into_iter().filter_map(|it| Some((it.name, it.value?))).collect();
    Ok(Stored { choices, variables })
}

fn require_absent(paths: impl IntoIterator<Item = PathBuf>) -> Result<(), Failure> {
    let Some(path) = paths.into_iter().find(|it| it.symlink_metadata().is_ok()) else { return Ok(()) };
    Err(Failure::new(
        Kind::Conflict,
        sanitize(&format!("{} already exists; nothing was written", path.display())),
    ))
}

/// Writes the Dockerfile, and adds the rules to `.dockerignore`. Returns the files' names.
fn write_build_files(context: &Path, dockerfile: &str, ignore: &[String]) -> Result<Vec<String>, Failure> {
    require_absent([context.join(DOCKERFILE)])?;
    let path = context.join(IGNORE_FILE);
    let name = shown(&path);
    let mut rules = match File::open(&path) {
        Ok(file) => cli_base::input::text(file, &name)?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        Err(error) => return Err(Failure::of(&error).at(&name)),
    };
    if !rules.is_empty() && !rules.ends_with('\n') {
        rules.push('\n');
    }
    // Without the new files, the context is the one that was built, and a static site does not serve them.
    for rule in ignore.iter().map(String::as_str).chain([DOCKERFILE, IGNORE_FILE, COMPOSE_FILE]) {
        rules.extend([rule, "\n"]);
    }
    let created = create(&context.join(DOCKERFILE), dockerfile)?;
    fs::write(&path, rules).map_err(|error| Failure::of(&error).at(&name))?;
    Ok(vec![created, name])
}

/// Returns the file's name.
fn create(path: &Path, text: &str) -> Result<String, Failure> {
    let name = shown(path);
    File::create_new(path)
        .and_then(|mut file| file.write_all(text.as_bytes()))
        .map_err(|error| Failure::of(&error).at(&name))?;
    Ok(name)
}

fn shown(path: &Path) -> String {
    sanitize(&path.strip_prefix(".").unwrap_or(path).display().to_string())
}

/// What was read from the repository's own Dockerfile.
fn guesses(settings: &Settings, proposal: &Proposal, is_deployed: bool) -> Vec<String> {
    let proposed = &proposal.record.proposed;
    let port = proposed.port.filter(|_| settings.port.is_none() && !proposed.is_generated).map(|port| {
        let others: Vec<_> = proposed.exposed.iter().filter(|it| **it != port).map(u16::to_string).collect();
        let others = if others.is_empty() { String::new() } else { format!(" (not {})", others.join(", ")) };
        format!("Guessed that port {port} serves HTTP{others}; --port chooses another.")
    });
    // Most apps without a volume are stateless. A plan warns before it would delete a database in a container.
    let paths = Vec::from_iter(proposed.image_volumes.iter().cloned()).join(", ");
    let data =
        (!paths.is_empty() && !is_deployed).then(|| format!("Named volumes keep the data in {paths}."));
    port.into_iter().chain(data).collect()
}

fn with_flags(
    settings: Settings,
    AppFlags { domain, port, database, volume, backup_target, service }: AppFlags,
) -> Result<Settings, String> {
    let domain = domain.filter(|it| it != "none");
    let mut settings = Settings { service, port, domain, backup_target, ..settings };
    settings.volumes = volume
        .iter()
        .filter(|path| *path != "none")
        .map(|path| path.trim_end_matches('/').to_owned())
        .collect();
    database.iter().filter(|it| *it != "none").try_for_each(|it| settings.add_database(it))?;
    settings.validate().map(|()| settings)
}
