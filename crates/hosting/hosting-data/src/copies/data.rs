//! Brings a project's data into its copy: takes backups that stop nothing, and restores them.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::desired::VolumeKind;
use host_proto::id::HostId;
use hosting_api::volumes::NewRestore;
use hosting_model::hosting::VolumePlacement;
use hosting_model::hosting::copy::{CopyStep, Purpose};
use hosting_model::service::bind::{DATA_VOLUME, UPLOAD_VOLUME, is_directory};
use hosting_model::states::{BackupState, RestoreState};
use hosting_store::backups::Filter;
use model::WallTime;
use scheduler::restore::{services_of, users};
use scheduler::storage::{database_in, database_service, primary_copy};
use server_base::clock;
use server_base::http::problem::ApiError;

use super::steps::{Next, Run};
use super::{all_hosts, audit_entry, author};
use crate::space;
use crate::volumes::records::{BackupRecord, RestoreRecord};
use crate::volumes::{backup, restore};

/// The project's volumes that the copy's services mount. Of a volume on several hosts, that of the first replica.
fn volumes<'a>(run: &Run<'a>) -> BTreeMap<&'a str, &'a VolumePlacement> {
    let original = run.original;
    let is_mounted = |name: &str| match name.split_once(":/") {
        Some((replica, _)) if !replica.ends_with("-1") => false,
        _ => name != UPLOAD_VOLUME && !services_of(&run.copy, name).is_empty(),
    };
    let mut volumes: Vec<_> = original.volumes.iter().filter(|it| !it.pending_deletion).collect();
    volumes.retain(|it| it.spec.kind() != VolumeKind::Memory && is_mounted(&it.spec.name));
    // Relative bind mounts are copied together, unless a database among them needs its own dump.
    let is_split =
        database_service(original, DATA_VOLUME).is_some() && database_in(original, DATA_VOLUME).is_none();
    volumes.retain(|it| match it.spec.name.as_str() {
        DATA_VOLUME => !is_split,
        name if name.starts_with('/') => database_service(original, name).is_some(),
        name => is_split || !is_directory(name),
    });
    volumes.sort_by_key(|it| {
        std::cmp::Reverse(users(original, it).map(|it| it.number).min().unwrap_or(u32::MAX))
    });
    volumes.into_iter().map(|it| (it.spec.name.as_str(), it)).collect()
}

/// Takes one backup of each volume, or falls back on its latest.
pub(super) async fn back_up(run: &mut Run<'_>) -> Result<Next, ApiError> {
    let (context, original, author) = (run.context, run.original, author(run.record));
    let project = || Filter::Project(Some(original.project.name.clone()));
    let all: Vec<BackupRecord> = context.store.records(project()).await?;
    let restores: Vec<RestoreRecord> = context.store.records(Filter::Active).await?;
    // Such a restore switches only after the deployment, which may be waiting for a rehearsal.
    let awaits_deployment = |it: &RestoreRecord| {
        it.state == RestoreState::Copying && it.deployment.is_none() && original.deployment.is_some()
    };
    let is_restoring =
        restores.iter().any(|it| it.project == original.project.name && !awaits_deployment(it));
    if is_restoring || all.iter().any(|it| it.state == BackupState::Running) {
        return Ok(Next::Wait);
    }
    if all.iter().all(|it| it.created_by != author) {
        require_space(run).await?;
    }
    let (mut chosen, mut notes) = (Vec::new(), Vec::new());
    for (name, volume) in volumes(run) {
        let cause = match all.iter().find(|it| it.volume == name && it.created_by == author) {
            Some(fresh) if fresh.is_restorable() => {
                chosen.push(fresh.id.clone());
                continue;
            }
            Some(failed) => match failed.error.as_deref().unwrap_or("it was deleted") {
                _ if failed.found_nothing() => continue,
                cause if users(original, volume).any(|it| original.is_working(it)) => {
                    return Ok(Next::Fail(format!("cannot back up volume {name}: {cause}")));
                }
                // The change may be the fix.
                _ => "its service is down".to_owned(),
            },
            None => {
                let entry = audit_entry(run.record, "backup.create");
                match backup::start_online(context, original, volume, entry).await {
                    Ok(Some(_)) => return Ok(Next::Wait),
                    Ok(None) => "a new one would stop its service".to_owned(),
                    Err(error) => error.detail().to_owned(),
                }
            }
        };
        let earlier = all.iter().filter(|it| it.volume == name && it.is_restorable() && !it.temporary);
        let is_local = volume.spec.kind() == VolumeKind::Directory && volume.spec.driver.is_none();
        match earlier.max_by_key(|it| it.created_at) {
            Some(latest) => {
                let time = clock::rfc3339(WallTime(latest.created_at));
                notes.push(format!("volume {name} is restored from the backup of {time:.19}Z: {cause}"));
                chosen.push(latest.id.clone());
            }
            None if is_local || database_service(original, name).is_some() => {
                let project = &original.project.name;
                return Ok(Next::Fail(format!(
                    "volume {name} has no backup, and {cause}; take one with muster volumes backup {project}/{name}"
                )));
            }
            None => notes.push(format!("volume {name} starts empty, because it is not a local directory")),
        }
    }
    run.record.backups = chosen;
    run.record.notes.append(&mut notes);
    Ok(Next::Enter(CopyStep::Restore))
}

/// Checks that each host has room for a second copy of its volumes.
async fn require_space(run: &Run<'_>) -> Result<(), ApiError> {
    let mut needed = BTreeMap::<&HostId, u64>::new();
    for volume in volumes(run).into_values() {
        let bytes = space::volume_bytes(run.context, run.original, volume).await;
        *needed.entry(&volume.host_id).or_default() += bytes.unwrap_or_default();
    }
    for (host, bytes) in needed.into_iter().filter(|(_, bytes)| *bytes > 0) {
        space::require(run.context, host, bytes).await?;
    }
    Ok(())
}

/// Restores the backups, one host at a time. Only the services that load a dump start meanwhile.
pub(super) async fn restore(run: &mut Run<'_>) -> Result<Next, ApiError> {
    let context = run.context;
    let restores: Vec<RestoreRecord> =
        context.store.records(Filter::Project(Some(run.layout.name.clone()))).await?;
    if let Some(failed) = restores.iter().find(|it| it.state == RestoreState::Failed) {
        return Ok(Next::Fail(format!(
            "the restore failed: {}",
            failed.error.as_deref().unwrap_or_default()
        )));
    }
    if run.copy.deployment.is_some() {
        return Ok(Next::Wait);
    }
    if let Some(active) = restores.iter().find(|it| it.state != RestoreState::Succeeded) {
        if active.state == RestoreState::Starting {
            let loaders: BTreeSet<_> = active
                .items
                .iter()
                .filter(|it| it.loads_in_service())
                .filter_map(|it| Some(it.load.as_ref()?.0.clone()))
                .collect();
            context
                .services
                .start_in_copy(&run.copy, &loaders, &audit_entry(run.record, "copy.deploy"))
                .await?;
        }
        return Ok(Next::Wait);
    }
    let (hosts, mut by_host) = (all_hosts(context, run.original).await?, BTreeMap::<_, Vec<String>>::new());
    let originals = volumes(run);
    for id in run.record.backups.iter().filter(|id| !restores.iter().any(|it| it.reads(id))) {
        let backup: Option<BackupRecord> = context.store.record(id).await?;
        let name = backup.ok_or_else(|| ApiError::not_found(format!("backup {id} was deleted")))?.volume;
        let volume = originals.get(name.as_str()).copied().or_else(|| primary_copy(run.original, &name));
        let is_its_host =
            |it: &&scheduler::HostView| volume.is_some_and(|volume| volume.host_id == it.host.id);
        let host = hosts.iter().find(is_its_host).filter(|it| scheduler::copy::is_usable(it));
        by_host.entry(host.map(|it| it.host.id.to_string())).or_default().push(id.clone());
    }
    let Some((host, backups)) = by_host.pop_last() else { return Ok(Next::Enter(CopyStep::Start)) };
    let restore_command = match &run.record.purpose {
        Purpose::RestoreTest { load_command, .. } => {
            require_space(run).await.map(|()| load_command.clone())?
        }
        Purpose::Rehearsal { .. } => None,
    };
    let project = Some(run.layout.name.clone());
    let request = NewRestore { backups, host, project, restore_command, ..NewRestore::default() };
    restore::start(context, request, audit_entry(run.record, "copy.restore")).await?;
    Ok(Next::Wait)
}
