//! Chooses the backups of a host's lost volumes, and starts their restore.

use std::collections::BTreeSet;

use host_proto::id::HostId;
use hosting_api::volumes::{BackupMode, NewRestore, SERVER_TARGET};
use hosting_model::hosting::ProjectSnapshot;
use hosting_store::backups::{Filter, Record};
use model::RunningTime;
use scheduler::restore::services_of;
use scheduler::storage::directories::with_directories;
use server_base::http::problem::ApiError;
use store::StoreError;

use super::audit_entry;
use crate::Context;
use crate::volumes::records::{BackupRecord, BackupState, RestoreRecord, RestoreState};
use crate::volumes::{lines, restore, scan};

/// A restart of the server or the host fails a restore, so it is tried again.
const MAX_ATTEMPTS: usize = 3;

/// The backups of a project's data sets on a host, the latest state first, each named for the volume that it restores.
pub(super) async fn on_host(
    store: &hosting_store::Store,
    snapshot: &ProjectSnapshot,
    host: &HostId,
) -> Result<Vec<BackupRecord>, StoreError> {
    let mut backups: Vec<BackupRecord> =
        store.records(Filter::Project(Some(snapshot.project.name.clone()))).await?;
    backups.retain(is_candidate);
    backups.sort_by(|first, second| lines::recency(second).cmp(&lines::recency(first)));
    let placed = with_directories(snapshot);
    backups.retain(|backup| is_of_current_data(backup, &placed, host));
    for backup in &mut backups {
        backup.volume = restore::destination(&placed, backup);
    }
    backups.retain(|backup| is_of_host(backup, snapshot, host));
    Ok(backups)
}

/// The volumes and directories in which their schedules have never found a file. An empty start restores them.
pub(super) async fn always_empty(
    store: &hosting_store::Store,
    snapshot: &ProjectSnapshot,
) -> Result<BTreeSet<String>, StoreError> {
    let all: Vec<BackupRecord> = store.records(Filter::Project(Some(snapshot.project.name.clone()))).await?;
    Ok(only_seen_empty(&all))
}

/// A backup whose file was lost with its server still shows what the volume had.
fn only_seen_empty(all: &[BackupRecord]) -> BTreeSet<String> {
    let saw_nothing = |backup: &BackupRecord| backup.found_nothing() || backup.is_empty();
    let mut names = BTreeSet::new();
    for backup in all.iter().filter(|backup| backup.scheduled && backup.mode == BackupMode::Live) {
        if saw_nothing(backup) {
            names.insert(backup.volume.clone());
        }
    }
    for backup in all.iter().filter(|backup| !saw_nothing(backup)) {
        if backup.is_restorable() || matches!(backup.state, BackupState::Verifying | BackupState::Missing) {
            names.remove(&backup.volume);
        }
    }
    names
}

fn is_candidate(backup: &BackupRecord) -> bool {
    if !lines::is_lasting(backup) {
        return false;
    }
    let was_stored = backup.file.is_some() || backup.scanned_size.is_some();
    let reached_a_bucket = was_stored && backup.target != SERVER_TARGET;
    backup.is_restorable() || reached_a_bucket
}

fn is_of_current_data(backup: &BackupRecord, placed: &ProjectSnapshot, host: &HostId) -> bool {
    let name = scan::volume_name(placed, backup);
    let mut local =
        placed.volumes.iter().filter(|volume| volume.host_id == *host && !volume.pending_deletion);
    // A dump of all relative bind mounts outlives their volume as the backup of its database's directory.
    let is_redirected = restore::destination(placed, backup) != name;
    match local.find(|volume| volume.spec.name.is_live_named(&name)) {
        Some(volume) if !is_redirected => lines::holds(backup, Some(&volume.data_set())),
        _ => backup.is_on_line(),
    }
}

fn is_of_host(backup: &BackupRecord, snapshot: &ProjectSnapshot, host: &HostId) -> bool {
    let copies = snapshot
        .volumes
        .iter()
        .filter(|volume| volume.spec.name.is_live_named(&backup.volume) && !volume.pending_deletion);
    // The only copy may have moved since.
    if copies.count() < 2 {
        return true;
    }
    backup.task.as_ref().is_none_or(|task| task.host == *host)
}

/// The volumes and directories on a host that are marked as lost.
pub(super) fn lost_names<'a>(snapshot: &'a ProjectSnapshot, host: &HostId) -> Vec<&'a str> {
    let local = snapshot.volumes.iter().filter(|volume| volume.host_id == *host && !volume.pending_deletion);
    local.filter(|volume| volume.state.lost).map(|volume| volume.spec.name.base.as_str()).collect()
}

/// Starts the restore of a project's lost volumes on a host, unless one is running.
pub(super) async fn restore_lost(
    context: &Context,
    snapshot: &ProjectSnapshot,
    host: &HostId,
    lost_since: RunningTime,
) -> Result<(), ApiError> {
    let project = &snapshot.project.name;
    let mut attempts: Vec<RestoreRecord> =
        context.store.records(Filter::Project(Some(project.clone()))).await?;
    attempts.retain(|attempt| attempt.lost_at == context.history.lost_at());
    if attempts.iter().any(Record::is_active) {
        return Ok(());
    }
    attempts.retain(|attempt| attempt.host_id == *host && attempt.created_at >= lost_since);
    attempts.retain(|attempt| attempt.state == RestoreState::Failed);
    if attempts.len() >= MAX_ATTEMPTS {
        return Err(ApiError::conflict(attempts[0].error.clone().unwrap_or_default()));
    }
    let backups = choose(snapshot, host, &on_host(&context.store, snapshot, host).await?)?;
    require_one_line(context, project, &backups).await?;
    // A restore may have ended since the project was read.
    if crate::volumes::project(context, project).await?.volumes != snapshot.volumes {
        return Ok(());
    }
    let request = NewRestore { backups, host: Some(host.to_string()), ..NewRestore::default() };
    restore::start(context, request, audit_entry("restore.start", String::new())).await?;
    Ok(())
}

/// A person must choose if other backups have writes that the chosen ones lack.
pub(super) async fn require_one_line(
    context: &Context,
    project: &str,
    chosen: &[String],
) -> Result<(), ApiError> {
    let all: Vec<BackupRecord> = context.store.records(Filter::Project(Some(project.to_owned()))).await?;
    for backup in all.iter().filter(|backup| chosen.contains(&backup.id)) {
        let volume = &backup.volume;
        let mut rivals =
            all.iter().filter(|other| other.volume == *volume && other.line == lines::Line::Undecided);
        if rivals.any(|rival| rival.restores_to() > backup.restores_to()) {
            return Err(ApiError::conflict(format!(
                "another server has a newer backup of {volume}; choose one with muster backups restore {project}/{volume}"
            )));
        }
        if all.iter().any(|other| other.volume == *volume && other.is_ahead && other.id != backup.id) {
            return Err(ApiError::conflict(format!(
                "its host once went back in time, so {volume} has two latest backups; choose one with muster backups restore {project}/{volume}"
            )));
        }
    }
    Ok(())
}

/// The IDs of the backups that can be restored now.
fn choose(
    snapshot: &ProjectSnapshot,
    host: &HostId,
    backups: &[BackupRecord],
) -> Result<Vec<String>, ApiError> {
    let mut chosen = Vec::new();
    let mut unreadable = Vec::new();
    for name in lost_names(snapshot, host) {
        match backups.iter().find(|backup| backup.volume == name && backup.is_restorable()) {
            Some(latest) => chosen.push(latest),
            None => unreadable.push(name),
        }
    }
    // A restore waits for its services to start, which they cannot while another of their volumes stays lost.
    let mut staying = unreadable.clone();
    while let Some(name) = staying.pop() {
        for blocked in chosen.extract_if(.., |backup| share_a_service(snapshot, &backup.volume, name)) {
            staying.push(&blocked.volume);
        }
    }
    if let Some(name) = unreadable.first()
        && chosen.is_empty()
    {
        return Err(ApiError::conflict(format!("no backup of {name} can be read")));
    }
    Ok(chosen.into_iter().map(|backup| backup.id.clone()).collect())
}

fn share_a_service(snapshot: &ProjectSnapshot, first: &str, second: &str) -> bool {
    let users = services_of(snapshot, first);
    services_of(snapshot, second)
        .iter()
        .any(|other| users.iter().any(|user| user.service.id == other.service.id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recovery::handover::disown;
    use crate::volumes::records::BackupFailure;

    #[test]
    fn a_directory_that_was_always_empty_is_known_as_such_after_a_recovery() {
        let run = |volume: &str, state, failure| BackupRecord {
            volume: volume.to_owned(),
            scheduled: true,
            mode: BackupMode::Live,
            state,
            failure,
            ..BackupRecord::default()
        };
        let mut all = [
            run("./plugins", BackupState::Failed, Some(BackupFailure::EmptyVolume)),
            run("./uploads", BackupState::Failed, Some(BackupFailure::EmptyVolume)),
            run("./uploads", BackupState::Missing, None),
            run("data", BackupState::Succeeded, None),
        ];
        all.iter_mut().for_each(disown);
        assert_eq!(Vec::from_iter(only_seen_empty(&all)), ["./plugins"]);
        assert!(!all[2].scheduled && !all[3].scheduled, "a backup with files could expire");
    }
}
