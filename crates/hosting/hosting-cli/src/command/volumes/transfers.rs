//! `muster backups create` and `muster backups restore`, which wait for completion.

use std::io::IsTerminal;
use std::time::{Duration, Instant, SystemTime};

use api_base::ClientError;
use cli_base::args::Format;
use cli_base::failure::{Failure, Kind};
use cli_base::input::duration;
use cli_base::output;
use cli_base::output::{bytes, sanitize};
use cli_base::progress::ProgressDisplay;
use cli_base::time_flag::{self, ResolvedTime};
use hosting_api::Client;
use hosting_api::client::plans::Change;
use hosting_api::volumes::{
    Backup, BackupLine, BackupMode, BackupOptions, HostVolume, NewBackup, NewRestore, Restore, StartedRestore,
};

use super::split;
use crate::args::volumes::{VolumesRestore, Wait};
use crate::command::plans;
use crate::command::projects::kind as kinds;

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
        tokio::time::sleep(Duration::from_millis(300)).await;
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
            "backup/{id} succeeded: {} verified at {}",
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

/// Asks before a stop that nobody has chosen. On an older server, that is every backup without a mode or a schedule.
async fn confirm_stop(client: &Client, project: &str, name: &str) -> Result<(), Failure> {
    let volumes = client.volumes(Some(project)).await?.items;
    let volume = volumes.iter().find(|it| it.name == name || it.id == name);
    let stops = |it: &HostVolume| {
        it.policy.as_ref().is_none_or(|policy| policy.options.mode == Some(BackupMode::Stop))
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
async fn find(client: &Client, name: &str) -> Result<Backup, Failure> {
    let Some((project, volume)) = name.split_once('/') else { return Ok(client.backup(name).await?) };
    let backups = client.backups(Some(project), Some(volume)).await?.items;
    match &latest(backups)[..] {
        [] => Err(Failure::new(
            Kind::NotFound,
            format!("{name:?} has no backup to restore; see muster backups list"),
        )),
        [only] => Ok(only.clone()),
        several => Err(ask_for_line(name, several)),
    }
}

/// The latest backup of each line that may be meant.
fn latest(mut backups: Vec<Backup>) -> Vec<Backup> {
    if backups.iter().any(|backup| backup.latest.is_some()) {
        backups.retain(|backup| backup.latest == Some(true));
        return backups;
    }
    // An older server marks none.
    let usable = backups.into_iter().rev().filter(|backup| backup.restorable || backup.state == "verifying");
    Vec::from_iter(usable.max_by(|a, b| a.restores_to.cmp(&b.restores_to)))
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

/// Resolves `--at` once, so that the restore goes to the time that its plan showed.
fn absolute_time(text: &str) -> Result<ResolvedTime, Failure> {
    time_flag::resolve(text, SystemTime::now()).ok_or_else(|| {
        Failure::usage(format!("--at: invalid or ambiguous time {text:?}")).hint(format!(
            "Write {}. If the clocks changed at that time, or this machine has no time zone, add the offset: \
             '2027-01-31 14:05+01'.",
            time_flag::EXAMPLES
        ))
    })
}

pub(super) async fn restore(client: &Client, args: VolumesRestore) -> Result<(), Failure> {
    let VolumesRestore {
        backups,
        at,
        host,
        project,
        kind,
        empty_volumes,
        restore_command,
        wait,
        confirmation,
        output,
        ..
    } = args;
    let target = at.as_deref().map(absolute_time).transpose()?;
    let at = target.as_ref().map(|target| target.utc.clone());
    let mut request = NewRestore {
        backups: Vec::new(),
        at,
        host,
        project,
        kind,
        empty_volumes,
        restore_command,
        dry_run: true,
    };
    let limit = limit(&wait)?;
    for name in &backups {
        request.backups.push(find(client, name).await?.id);
    }
    let planned: Restore = match client.apply(&Change::restore(&request)).await {
        Err(error) if request.kind.is_none() && !confirmation.yes && kinds::is_question(&error) => {
            request.kind = Some(kinds::ask(error)?);
            client.apply(&Change::restore(&request)).await?
        }
        planned => planned?,
    };
    let change = Change::restore(&NewRestore { host: Some(planned.host.clone()), dry_run: false, ..request });
    let mut plan = plans::fetch(client, &change).await?;
    if let Some(ResolvedTime { utc, local: Some(local) }) = target {
        plan.text.push(format!("{utc} is {local} on this machine."));
    }
    if !plans::confirm(confirmation, output.format, &planned, &plans::text(&plan))? {
        return Ok(());
    }
    let StartedRestore { restore: started, lock } = client.apply(&change).await?;
    if let Some(lock) = &lock {
        output::note(&format!(
            "project/{} is locked; its login: {}",
            sanitize(&started.project),
            kinds::login(lock)
        ));
    }
    let id = started.id.clone();
    let progress =
        |it: &Restore| it.finished_at.is_none().then(|| format!("restore/{id}: {} on {}", it.state, it.host));
    let restore = follow(started, limit, async || client.restore(&id).await, progress).await?;
    let summary = match (&restore.error, &restore.finished_at) {
        (Some(error), _) => {
            return Err(Failure::new(Kind::Failed, format!("restore {id} failed: {}", sanitize(error))));
        }
        (None, Some(_)) => {
            format!("restore/{id} succeeded: {} on {}", restore.volumes.join(", "), restore.host)
        }
        (None, None) => format!("restore/{id} started"),
    };
    output::value(output.format, &restore, || sanitize(&summary), || vec![id.clone()])
}
