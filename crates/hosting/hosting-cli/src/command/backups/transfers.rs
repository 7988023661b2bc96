//! `muster backups create` for one volume, and what the commands that wait for a transfer share.

use std::io::IsTerminal;
use std::time::{Duration, Instant};

use api_base::ClientError;
use cli_base::args::Format;
use cli_base::failure::{Failure, Kind};
use cli_base::input::duration;
use cli_base::output;
use cli_base::output::{bytes, sanitize};
use cli_base::progress::ProgressDisplay;
use hosting_api::Client;
use hosting_api::volumes::{Backup, BackupLine, BackupMode, BackupOptions, HostVolume, NewBackup};

use super::split;
use crate::args::backups::Wait;
use crate::command::deployments::poll_interval;

/// Returns the wait timeout, or `None` with `--no-wait`.
pub(crate) fn limit(wait: &Wait) -> Result<Option<Duration>, Failure> {
    duration("timeout", &wait.timeout).map(|limit| (!wait.no_wait).then_some(limit))
}

/// Polls until `progress` returns `None`. Keeps polling across a server restart.
pub(crate) async fn follow<T>(
    mut current: T,
    limit: Option<Duration>,
    fetch: impl AsyncFn() -> Result<T, ClientError>,
    progress: impl Fn(&T) -> Option<String>,
) -> Result<T, Failure> {
    let (mut display, started_at, mut reachable) = (ProgressDisplay::default(), Instant::now(), true);
    while let Some((text, limit)) = progress(&current).zip(limit) {
        if started_at.elapsed() >= limit {
            return Err(Failure::new(
                Kind::TimedOut,
                format!("timed out; it continues: {}", sanitize(&text)),
            ));
        } else if reachable {
            display.show(&sanitize(&text));
        }
        tokio::time::sleep(poll_interval(started_at.elapsed())).await;
        match fetch().await {
            Ok(fetched) => (current, reachable) = (fetched, true),
            Err(error) if error.is_outage() => {
                reachable = false;
                display.show_outage(&error.to_string());
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(current)
}

pub(super) async fn backup(
    client: &Client,
    volume: &str,
    options: BackupOptions,
    wait: &Wait,
    format: Format,
) -> Result<(), Failure> {
    let ((project, name), limit) = (split(volume)?, limit(wait)?);
    if options.mode.is_none() && options.dump_command.is_none() && std::io::stdin().is_terminal() {
        confirm_stop(client, project, name).await?;
    }
    let started = client
        .start_backup(&NewBackup { project: project.to_owned(), volume: name.to_owned(), options })
        .await?;
    started.warnings.iter().for_each(|it| output::warning(&sanitize(it)));
    let id = started.id.clone();
    let progress = |it: &Backup| match (it.state.as_str(), it.mode) {
        ("running", BackupMode::Stop) => {
            Some(format!("backup/{id}: copying on {}, with its containers stopped", it.host))
        }
        ("running", BackupMode::Dump) => Some(format!("backup/{id}: dumping on {}", it.host)),
        ("running", _) => Some(format!("backup/{id}: copying on {}", it.host)),
        ("uploading", _) if it.error.is_none() => {
            Some(format!("backup/{id}: storing and verifying at {}", it.target))
        }
        _ => None,
    };
    let backup = follow(started, limit, async || client.backup(&id).await, progress).await?;
    let summary = match (backup.state.as_str(), backup.error.as_deref().map(sanitize)) {
        ("succeeded", _) => format!(
            "backup/{id} succeeded: {}{} stored and verified at {}",
            backup.data_bytes.map(|total| format!("{} of data; ", bytes(total))).unwrap_or_default(),
            bytes(backup.size_bytes.unwrap_or(0)),
            if backup.location.is_empty() { &backup.target } else { &backup.location }
        ),
        ("uploading", Some(error)) => {
            let failure = Failure::new(Kind::Partial, format!("backup {id} is not at its target: {error}"));
            return Err(failure.hint(
                "The server keeps a copy, which can be restored, and retries. See: muster backups list",
            ));
        }
        ("running", _) => format!("backup/{id} started"),
        (_, error) => {
            return Err(Failure::new(
                Kind::Failed,
                format!("backup {id} failed: {}", error.as_deref().unwrap_or("it was deleted")),
            ));
        }
    };
    output::value(format, &backup, || sanitize(&summary), || vec![id.clone()])
}

/// Asks before a stop that nobody has chosen.
async fn confirm_stop(client: &Client, project: &str, name: &str) -> Result<(), Failure> {
    let volumes = client.volumes(Some(project)).await?.items;
    let volume = volumes.iter().find(|it| it.name == name || it.id == name);
    let stops = |it: &HostVolume| {
        it.policy.as_ref().is_some_and(|policy| policy.options.mode == Some(BackupMode::Stop))
    };
    match volume.filter(|it| it.schedule.is_none() && !it.services.is_empty() && stops(it)) {
        Some(volume) => cli_base::confirmation::confirm(&format!(
            "This stops {} during the copy. --mode dump, for a database, and --mode live do not.",
            volume.services.join(", ")
        )),
        None => Ok(()),
    }
}

/// Finds a backup by ID, or the latest backup of `PROJECT/VOLUME`.
pub(super) async fn find(client: &Client, name: &str) -> Result<Backup, Failure> {
    let Some((project, volume)) = name.split_once('/') else { return Ok(client.backup(name).await?) };
    let mut backups = client.backups(Some(project), Some(volume)).await?.items;
    backups.retain(|backup| backup.latest == Some(true));
    match &backups[..] {
        [] => Err(Failure::new(
            Kind::NotFound,
            format!("{name:?} has no backup to restore; see muster backups list"),
        )),
        [only] => Ok(only.clone()),
        several => Err(ask_for_line(name, several)),
    }
}

fn ask_for_line(volume: &str, choices: &[Backup]) -> Failure {
    let row = |backup: &Backup| {
        vec![
            sanitize(&backup.id),
            sanitize(backup.restores_to.as_ref().unwrap_or(&backup.created_at)),
            backup.size_bytes.map_or_else(|| "-".to_owned(), bytes),
            other_line(backup).unwrap_or_else(|| "the data in use".to_owned()),
        ]
    };
    let table = output::full_table(&["id", "restores to", "size", "line"], choices.iter().map(row));
    let text =
        format!("{volume} has {} lines of backups, and any of them may be the one you want", choices.len());
    Failure::new(Kind::Failed, text)
        .hint(format!("{table}\n\nRepeat the command with an ID in place of {volume}."))
}

/// Says whose a backup is, unless it is of the data in use.
pub(super) fn other_line(backup: &Backup) -> Option<String> {
    match backup.line {
        BackupLine::Current => None,
        BackupLine::OtherDataSet => Some("another data set".to_owned()),
        BackupLine::Ahead => Some("newer than the data in use".to_owned()),
        BackupLine::OtherInstallation => {
            Some(format!("another server ({})", sanitize(backup.installation.as_deref().unwrap_or_default())))
        }
    }
}
