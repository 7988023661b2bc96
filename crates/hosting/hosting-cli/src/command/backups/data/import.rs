//! `muster backups import`: uploads a dump, and restores it.

use std::io::{self, IsTerminal};
use std::path::Path;
use std::time::Duration;

use api_base::ClientError;
use bytes::Bytes;
use cli_base::failure::{Failure, Kind};
use cli_base::input::read_failure;
use cli_base::output::{self, sanitize};
use cli_base::progress::ProgressDisplay;
use hosting_api::Client;
use hosting_api::backup_data::{Import, ImportedDatabase, MAX_IMPORT_PART, NewImport};
use hosting_api::client::plans::Change;
use hosting_api::volumes::{NewRestore, Restore, StartedRestore};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::{Instant, timeout_at};

use super::download::PROGRESS_STEP;
use super::retrying;
use crate::args::backup_data::BackupsImport;
use crate::command::backups::{names, restores, split, transfers};
use crate::command::plans;
use crate::command::target::has_project;

/// A part leaves this often even if it is empty, so that the server waits for a slow dump tool.
const KEEPALIVE: Duration = Duration::from_secs(30);

type Input = Box<dyn AsyncRead + Unpin>;

pub(super) async fn run(client: &Client, args: &BackupsImport) -> Result<(), Failure> {
    let limit = transfers::limit(&args.wait)?;
    let input = open(&args.file).await?;
    // This would otherwise be found out only after the upload.
    if !args.confirmation.yes && !args.confirmation.dry_run && !io::stdin().is_terminal() {
        return Err(Failure::usage("cannot ask for confirmation without a terminal, so nothing was changed")
            .hint("Add --yes to replace the database, or --dry-run to check the dump."));
    }
    let into = database_volume(client, &args.into).await?;
    let (project, volume) = split(&into)?;
    let request = NewImport {
        project: project.to_owned(),
        volume: volume.to_owned(),
        database: args.database.clone(),
        source_database: args.source_database.clone(),
    };
    let id = client.start_import(&request).await?.id;
    match upload_and_start(client, &id, input, args).await {
        Ok(Some(started)) => restores::finish(client, started, limit, args.output.format).await,
        not_started => {
            // The server would delete it later.
            let _ = client.delete_import(&id).await;
            not_started.map(drop)
        }
    }
}

async fn open(file: &Path) -> Result<Input, Failure> {
    if file != Path::new("-") {
        let opened = tokio::fs::File::open(file).await;
        return Ok(Box::new(opened.map_err(|error| read_failure(&file.display().to_string(), &error))?));
    }
    if io::stdin().is_terminal() {
        return Err(Failure::usage("name the dump's file, or pipe it into this command"));
    }
    Ok(Box::new(tokio::io::stdin()))
}

/// A project stands for its only database, whatever other volumes it has.
async fn database_volume(client: &Client, typed: &str) -> Result<String, Failure> {
    if !typed.contains('/') && has_project(client, typed).await? {
        let mut volumes = client.volumes(Some(typed)).await?.items;
        volumes.retain(|volume| volume.database.is_some() && volume.state == "in_use");
        if let [only] = &volumes[..] {
            return Ok(format!("{}/{}", only.project, only.name));
        }
    }
    names::volume(client, typed).await
}

/// `None` after a dry run.
async fn upload_and_start(
    client: &Client,
    id: &str,
    input: Input,
    args: &BackupsImport,
) -> Result<Option<Restore>, Failure> {
    let import = upload(client, id, input, &args.file).await?;
    let change = Change::restore(&NewRestore { backups: vec![import.id], ..NewRestore::default() });
    let mut plan = plans::fetch(client, &change).await?;
    plan.text.extend(import.databases.iter().map(describe));
    if !plans::confirm(args.confirmation, args.output.format, &plan, &plans::text(&plan))? {
        return Ok(None);
    }
    let started: StartedRestore = client.apply(&change).await?;
    Ok(Some(started.restore))
}

fn describe(database: &ImportedDatabase) -> String {
    let source =
        database.source.as_ref().map_or_else(|| "the dump".to_owned(), |name| format!("its database {name}"));
    sanitize(&format!("+ {source} is loaded as {}", database.target))
}

async fn upload(client: &Client, id: &str, mut input: Input, file: &Path) -> Result<Import, Failure> {
    let name = if file == Path::new("-") { "standard input".to_owned() } else { file.display().to_string() };
    let refused = |error: ClientError| match error.status() {
        Some(422) => {
            Failure::new(Kind::Content, sanitize(&format!("{name}: {error}"))).hint("Nothing was changed.")
        }
        _ => Failure::from(error),
    };
    let mut progress = ProgressDisplay::default();
    let mut sent = 0;
    while let Some(part) = next_part(&mut input).await.map_err(|error| read_failure(&name, &error))? {
        retrying(async || client.send_import_part(id, sent, part.clone()).await).await.map_err(refused)?;
        let before = sent;
        sent += part.len() as u64;
        if sent / PROGRESS_STEP > before / PROGRESS_STEP {
            progress.show(&format!("uploaded {}", output::bytes(sent)));
        }
    }
    retrying(async || client.finish_import(id, sent).await).await.map_err(refused)
}

/// `None` at the end of the input.
async fn next_part(input: &mut Input) -> io::Result<Option<Bytes>> {
    let deadline = Instant::now() + KEEPALIVE;
    let mut part = vec![0; MAX_IMPORT_PART];
    let mut length = 0;
    while length < part.len() {
        let Ok(read) = timeout_at(deadline, input.read(&mut part[length..])).await else { break };
        match read? {
            0 if length == 0 => return Ok(None),
            0 => break,
            count => length += count,
        }
    }
    part.truncate(length);
    Ok(Some(part.into()))
}
