//! `muster backups create` for a whole project, and `muster backups timeline`.

use std::io::IsTerminal;

use cli_base::args::Format;
use cli_base::failure::{Failure, Kind};
use cli_base::output;
use cli_base::output::sanitize;
use hosting_api::Client;
use hosting_api::client::plans::Change;
use hosting_api::project_backups::{NewProjectBackup, ProjectBackup, ProjectBackupVolume, ProjectPoint};
use hosting_api::volumes::BackupOptions;

use super::format_time;
use super::transfers::{follow, limit};
use crate::args::backups::Wait;
use crate::command::plans;

pub(super) async fn backup(
    client: &Client,
    project: &str,
    options: BackupOptions,
    wait: &Wait,
    format: Format,
) -> Result<(), Failure> {
    let limit = limit(wait)?;
    if options != (BackupOptions { target: options.target.clone(), ..BackupOptions::default() }) {
        let text = format!("a mode or a command applies to one volume; name it as {project}/VOLUME");
        return Err(Failure::usage(sanitize(&text)));
    }
    let change =
        Change::back_up_project(&NewProjectBackup { project: project.to_owned(), target: options.target });
    let plan = plans::fetch(client, &change).await?;
    if !plan.is_harmless && std::io::stdin().is_terminal() {
        cli_base::confirmation::confirm(&plans::text(&plan))?;
    }
    let started: ProjectBackup = client.apply(&change).await?;
    let id = started.id.clone();
    let run = follow(started, limit, async || client.project_backup(&id).await, progress).await?;
    let backups: Vec<_> = run.volumes.iter().filter_map(|volume| volume.backup.as_ref()).collect();
    for backup in &backups {
        for warning in &backup.warnings {
            output::warning(&sanitize(&format!("{}: {warning}", backup.volume)));
        }
    }
    let table = || output::full_table(&["volume", "backup", "state"], run.volumes.iter().map(row));
    output::value(format, &run, table, || backups.iter().map(|backup| backup.id.clone()).collect())?;
    let failed = run.volumes.iter().filter(|volume| volume.error.is_some()).count();
    if failed == 0 {
        return Ok(());
    }
    let kind = if failed < run.volumes.len() { Kind::Partial } else { Kind::Failed };
    Err(Failure::new(
        kind,
        format!("{failed} of {} volumes of {project} are not backed up", run.volumes.len()),
    ))
}

fn progress(run: &ProjectBackup) -> Option<String> {
    let is_pending = |volume: &ProjectBackupVolume| {
        volume.error.is_none() && volume.backup.as_ref().is_none_or(|backup| backup.finished_at.is_none())
    };
    let position = run.volumes.iter().position(is_pending).filter(|_| !run.finished)?;
    let volume = &run.volumes[position].volume;
    Some(format!("project/{}: backing up {volume} ({} of {})", run.project, position + 1, run.volumes.len()))
}

fn row(volume: &ProjectBackupVolume) -> Vec<String> {
    let backup = volume.backup.as_ref();
    let state = volume.error.as_deref().unwrap_or_else(|| backup.map_or("waiting", |backup| &backup.state));
    vec![sanitize(&volume.volume), sanitize(backup.map_or("-", |backup| &backup.id)), sanitize(state)]
}

pub(super) async fn timeline(client: &Client, project: &str, format: Format) -> Result<(), Failure> {
    let list = client.restore_points(Some(project)).await?;
    let name = sanitize(project);
    let table = || {
        if list.items.is_empty() {
            return format!("No backups of {name}. Take one: muster backups create {name}");
        }
        let table =
            output::full_table(&["time", "volumes", "without a backup"], list.items.iter().map(point_row));
        format!("{table}\n\nTo return to one: muster backups restore {name} --at TIME")
    };
    output::value(format, &list, table, || list.items.iter().map(|point| point.at.clone()).collect())
}

fn point_row(point: &ProjectPoint) -> Vec<String> {
    let volumes: Vec<_> = point.volumes.iter().map(|volume| volume.volume.as_str()).collect();
    let missing =
        if point.without_backup.is_empty() { "-".to_owned() } else { point.without_backup.join(", ") };
    vec![format_time(&point.at), sanitize(&volumes.join(", ")), sanitize(&missing)]
}
