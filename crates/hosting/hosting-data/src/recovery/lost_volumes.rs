//! Finds the volumes and directories that a host or its new machine lacks, and marks them as lost.

use host_proto::desired::{VolumeKind, VolumeOrigin};
use host_proto::id::{HostId, VolumeId};
use host_proto::inventory::{DataSetState, Inventory};
use host_proto::task::sync;
use hosting_api::volumes::BackupMode;
use hosting_core::services::allocate::{random, unsigned_millis};
use hosting_model::hosting::{Phase, ProjectSnapshot, Replica, VolumePlacement};
use hosting_model::service::backup::BackupPolicy;
use hosting_model::service::bind::DATA_VOLUME;
use hosting_model::service::{HostAccess, StorageKind, VolumeRole};
use hosting_store::ProjectWrite;
use hosting_store::host_holds::HostHold;
use hosting_store::recovery::{RecoveryProgress, RestoreBy};
use hosting_store::tasks::TaskWrite;
use scheduler::anonymous;
use scheduler::desired::engine_volume_name;
use scheduler::restore::{services_of, users};
use scheduler::storage::directories::with_directories;
use scheduler::storage::{VolumeHost, data_sets, data_volumes, is_left_out, mount_points};
use server_base::clock;
use server_base::http::problem::ApiError;
use store::{Expected, StoreError};

use super::backups;
use crate::volumes::records::BackupRecord;
use crate::volumes::restore;
use crate::{Context, replacement, space};

/// A project's volumes and directories whose data is on a host's own disks.
pub(super) fn local_volumes(snapshot: &ProjectSnapshot, host: &HostId) -> Vec<VolumePlacement> {
    let mut volumes = with_directories(snapshot).volumes;
    volumes.retain(|volume| volume.host_id == *host && !volume.pending_deletion);
    volumes.retain(|volume| volume.spec.kind() != VolumeKind::Remote);
    volumes.retain(|volume| volume.storage().can_be_lost());
    volumes
}

/// Marks what a new machine lacks, in every project. It can be repeated while the host is held.
pub(super) async fn mark(
    context: &Context,
    host: &HostId,
    inventory: &Inventory,
) -> Result<RestoreBy, ApiError> {
    let projects = context.store.projects_on(host.clone()).await?;
    let hold = context.store.host_holds(Some(host.clone())).await?.pop();
    let machine = Machine { context, inventory, hold };
    let mut has_old_disk = false;
    let mut lacks_host_path = false;
    for snapshot in &projects {
        let mut missing = Vec::new();
        let mut has_relative_mounts = false;
        for volume in local_volumes(snapshot, host) {
            let Some(name) = volume.spec.name.as_live() else { continue };
            if machine.has(snapshot, &volume).await? {
                has_old_disk = true;
                has_relative_mounts |= name == DATA_VOLUME;
            } else {
                missing.push(volume);
            }
        }
        if has_relative_mounts {
            missing.retain(|volume| volume.storage() != StorageKind::Directory);
        }
        let backups = backups::on_host(&context.store, snapshot, host).await?;
        let mut lost = needed(&context.store, snapshot, missing.clone(), &backups).await?;
        lacks_host_path |= lost.iter().any(|volume| volume.storage() == StorageKind::HostPath);
        let mut writes = give_up_rest(missing, &lost);
        let marked = backups::lost_names(snapshot, host);
        lost.retain(|volume| !marked.contains(&volume.spec.name.base.as_str()));
        if !lost.is_empty() {
            let local = snapshot.replicas.iter().filter(|replica| replica.host_id == *host);
            writes.extend(replacement::replace(
                local.filter(|replica| must_be_replaced(snapshot, replica, &lost)),
            ));
            writes.extend(marks(snapshot, host, lost)?);
        }
        if !writes.is_empty() {
            restore::write(context, snapshot, Expected::OneOf(vec![snapshot.project.version]), writes, None)
                .await?;
        }
    }
    // No inventory lists a host path. On the old disk, its files are probably there, and newer than any backup.
    if has_old_disk && lacks_host_path {
        return Ok(RestoreBy::Operator);
    }
    Ok(RestoreBy::Server)
}

/// A host would refuse to create even the missing volumes that services can do without.
fn give_up_rest(mut missing: Vec<VolumePlacement>, lost: &[VolumePlacement]) -> Vec<ProjectWrite> {
    missing.retain(|volume| volume.state.data_set.is_some() && !volume.storage().is_bind_mount());
    missing.retain(|volume| !volume.state.lost && !lost.contains(volume));
    missing.into_iter().map(|volume| ProjectWrite::PutVolume(volume.with_new_data_set())).collect()
}

/// Treats a project whose volume of relative bind mounts was removed like one on a new machine. Its directories can be
/// restored only into a new such volume, and the marks keep their services off that until then.
pub(super) async fn mark_removed_directories(
    context: &Context,
    snapshot: &ProjectSnapshot,
    view: &VolumeHost,
) -> Result<(), StoreError> {
    let host = &view.host.id;
    // A person may still have to decide whether a host path is restored.
    for project in context.store.projects_on(host.clone()).await? {
        if backups::lost_names(&project, host)
            .iter()
            .any(|name| StorageKind::of(name) == StorageKind::HostPath)
        {
            return Ok(());
        }
    }
    if crate::busy::require_idle(context, snapshot).await.is_err() {
        return Ok(());
    }
    let mut missing = local_volumes(snapshot, host);
    let marked = backups::lost_names(snapshot, host);
    missing.retain(|volume| volume.spec.name.as_live().is_some_and(|name| !marked.contains(&name)));
    missing.retain(|volume| {
        volume.storage() == StorageKind::Directory || data_sets::is_reported_missing(view, volume)
    });
    let backups = backups::on_host(&context.store, snapshot, host).await?;
    let lost = needed(&context.store, snapshot, missing.clone(), &backups).await?;
    // It held only uploaded files and data that needs no backup, so the host can make it again.
    if !lost
        .iter()
        .any(|volume| matches!(volume.storage(), StorageKind::Directory | StorageKind::DirectoryVolume))
        && marked.is_empty()
    {
        missing.retain(|volume| volume.storage() == StorageKind::DirectoryVolume);
        let writes = give_up_rest(missing, &[]);
        return restore::write(
            context,
            snapshot,
            Expected::OneOf(vec![snapshot.project.version]),
            writes,
            None,
        )
        .await;
    }
    let mut directories = lost.iter().filter(|volume| volume.storage() == StorageKind::Directory);
    if !directories.any(|directory| backups.iter().any(|backup| backup.volume == directory.spec.name.base)) {
        return Ok(());
    }
    let id = host.clone();
    let now = clock::now();
    let begin = move |progress: &mut RecoveryProgress| {
        progress.restoring.insert(id.clone());
        progress.checked_at.insert(id.clone(), now);
    };
    context.store.change_recovery_progress(begin).await?;
    let mut writes = give_up_rest(missing, &lost);
    writes.extend(replacement::replace(
        snapshot.replicas.iter().filter(|replica| uses_any(snapshot, replica, &lost)),
    ));
    writes.extend(marks(snapshot, host, lost)?);
    restore::write(context, snapshot, Expected::OneOf(vec![snapshot.project.version]), writes, None).await
}

fn uses_any(snapshot: &ProjectSnapshot, replica: &Replica, volumes: &[VolumePlacement]) -> bool {
    volumes.iter().any(|volume| users(snapshot, volume).any(|user| user.id == replica.id))
}

struct Machine<'a> {
    context: &'a Context,
    inventory: &'a Inventory,
    hold: Option<HostHold>,
}

impl Machine<'_> {
    /// Whether it came with a volume's data.
    async fn has(&self, snapshot: &ProjectSnapshot, volume: &VolumePlacement) -> Result<bool, ApiError> {
        let services = &self.context.services;
        // A replica that was not held back may have just created the volume.
        let Some(hold) = &self.hold else { return Ok(false) };
        let is_held = |replica: &Replica| hold.replicas.contains(&replica.id);
        if !hold.is_new_machine && !users(snapshot, volume).all(is_held) {
            return Ok(false);
        }
        let name = engine_volume_name(snapshot, volume);
        let found = data_sets::state(Some(self.inventory), volume, &name);
        // Someone may have copied the data into a volume of the same name. Its service waits until they confirm that.
        if matches!(found, DataSetState::Present | DataSetState::Substituted) {
            return Ok(true);
        }
        if volume.storage().is_bind_mount() {
            // The hold lets through only the replicas whose containers the machine has reported.
            let withheld = services.withheld_replicas(hold, std::slice::from_ref(snapshot));
            return Ok(users(snapshot, volume)
                .any(|replica| replica.is_active() && is_held(replica) && !withheld.contains(&replica.id)));
        }
        if found == DataSetState::Missing
            || services.live.has_feature(&volume.host_id, sync::FEATURE) == Some(false)
        {
            return Ok(false);
        }
        match space::measure(self.context, &volume.host_id, name).await {
            Some(answer) => Ok(answer.bytes.is_some()),
            None => {
                Err(ApiError::conflict(format!("it did not say whether it has volume {}", volume.spec.name)))
            }
        }
    }
}

/// The missing volumes that services must wait for: those to restore, and those with data that no backup has.
pub(super) async fn needed(
    store: &hosting_store::Store,
    snapshot: &ProjectSnapshot,
    mut missing: Vec<VolumePlacement>,
    backups: &[BackupRecord],
) -> Result<Vec<VolumePlacement>, StoreError> {
    // An anonymous volume's backup would go into the volume that has taken its place, which has newer data.
    missing.retain(|volume| anonymous::successor(snapshot, &volume.spec.name.base).is_none());
    let latest = |name: &str| backups.iter().find(|backup| backup.volume == name);
    let all_relative_mounts = latest(DATA_VOLUME);
    let mut lost = Vec::new();
    let mut without_backup = Vec::new();
    for volume in missing {
        let Some(own) = latest(&volume.spec.name.base) else {
            without_backup.push(volume);
            continue;
        };
        let is_superseded = volume.storage() == StorageKind::Directory
            && all_relative_mounts.is_some_and(|all| all.is_restorable() && all.created_at > own.created_at);
        if !is_superseded {
            lost.push(volume);
        }
    }
    // An earlier dump of all relative bind mounts would be loaded over the directories, and a backup of them that is
    // gone must not hold up those that are there.
    if lost.iter().any(|volume| volume.storage() == StorageKind::Directory)
        && all_relative_mounts.is_some_and(|all| all.mode == BackupMode::Dump || !all.is_restorable())
    {
        lost.retain(|volume| volume.storage() != StorageKind::DirectoryVolume);
    }
    if lost.iter().any(|volume| volume.storage() == StorageKind::DirectoryVolume) {
        without_backup.retain(|volume| volume.storage() != StorageKind::Directory);
    }
    let always_empty = backups::always_empty(store, snapshot).await?;
    without_backup.retain(|volume| !always_empty.contains(&volume.spec.name.base));
    lost.extend(without_backup.into_iter().filter(|volume| holds_data(snapshot, volume)));
    Ok(lost)
}

/// Whether a service writes to a volume, and has not declared that it can do without that data.
pub(super) fn holds_data(snapshot: &ProjectSnapshot, volume: &VolumePlacement) -> bool {
    let name = &volume.spec.name.base;
    if snapshot.project.is_copy() || volume.spec.kind() == VolumeKind::Memory {
        return false;
    }
    if mount_points(snapshot, name).is_empty() {
        return false;
    }
    if is_left_out(snapshot, name) {
        return true;
    }
    let mut writers = services_of(snapshot, name);
    writers.retain(|writer| writer.release.spec.backup != Some(BackupPolicy::Off));
    writers.iter().any(|writer| data_volumes(snapshot, &writer.service.name).contains(name))
}

fn marks(
    snapshot: &ProjectSnapshot,
    host: &HostId,
    lost: Vec<VolumePlacement>,
) -> Result<Vec<ProjectWrite>, StoreError> {
    let mut writes = Vec::new();
    // The host would start these jobs before their data is back.
    for job in snapshot.jobs.iter().filter(|job| job.replica.host_id == *host) {
        writes.push(ProjectWrite::Phase(job.replica.id.clone(), Phase::Removing));
        writes.push(ProjectWrite::Task(TaskWrite::Cancel(job.task_id.clone())));
    }
    for mut volume in lost {
        volume.state.lost = true;
        // A directory has no stored placement, so a placeholder carries its mark.
        if volume.storage().is_bind_mount() {
            volume.id = VolumeId::generate(unsigned_millis(clock::now()), random()?);
            volume.spec.name.role = VolumeRole::Replaced;
            volume.spec.engine_name = Some((VolumeOrigin::External, volume.id.to_string()));
        }
        writes.push(ProjectWrite::PutVolume(volume));
    }
    Ok(writes)
}

/// Replicas without lost volumes are replaced too, because only new replicas wait for their dependencies.
fn must_be_replaced(snapshot: &ProjectSnapshot, replica: &Replica, lost: &[VolumePlacement]) -> bool {
    if uses_any(snapshot, replica, lost) {
        return true;
    }
    let Some(release) = snapshot.release_of(replica) else { return true };
    // Only its replica ties a service to a host path that is not marked.
    !release.spec.needed_host_access().into_iter().any(|access| matches!(access, HostAccess::Path(_)))
}
