//! Loads a dump beside its service: a job's container of the same release starts on the new volume, without a network.

use host_proto::Secret;
use host_proto::id::ReplicaId;
use host_proto::task::backup::BackupLocation;
use hosting_core::services::allocate::{random, unsigned_millis};
use hosting_model::database::Database;
use hosting_model::dump::with_pipefail;
use hosting_model::hosting::{JobContainer, Phase, ProjectSnapshot, Release, Replica, VolumePlacement};
use hosting_model::service::{MountSource, StorageKind};
use scheduler::storage::{data_volumes, database_in};
use server_base::clock;
use store::StoreError;

use crate::volumes::records::{BackupRecord, DumpLoad, RestoreVolume};

pub(super) struct Loader {
    pub(super) job: JobContainer,
    /// The command that reads the dump in that container.
    pub(super) location: BackupLocation,
}

fn release<'a>(snapshot: &'a ProjectSnapshot, service: &str) -> Option<&'a Release> {
    snapshot.desired(snapshot.service(service)?).release
}

pub(super) fn database(snapshot: &ProjectSnapshot, service: &str) -> Option<Database> {
    Database::of(&release(snapshot, service)?.spec.container)
}

/// The command that tries a server on an unpacked dump, if it might start empty on it.
pub(super) fn trial(snapshot: &ProjectSnapshot, backup: &BackupRecord, volume: &str) -> Option<DumpLoad> {
    if !backup.engine?.dumps_archive() {
        return None;
    }
    let found = database_in(snapshot, volume)?;
    let command = found.database.trial_command(found.mount_point)?;
    Some(DumpLoad { service: found.service.name.clone(), command })
}

fn work(item: &RestoreVolume) -> Option<&DumpLoad> {
    item.load.as_ref().or(item.trial.as_ref())
}

/// Whether a second container of the service can run on the new volume alone.
pub(super) fn is_possible(snapshot: &ProjectSnapshot, item: &RestoreVolume) -> bool {
    let Some(DumpLoad { service, .. }) = work(item) else { return false };
    // A service never mounts the new volume of a directory, so nothing else can load into it.
    if StorageKind::of(&item.volume).is_bind_mount() {
        return true;
    }
    if release(snapshot, service).is_some_and(|release| mounts_subpath(release, &item.volume)) {
        return false;
    }
    let Some(database) = database(snapshot, service) else { return false };
    // An app around a database may need its other volumes to start.
    database.is_stock_image || data_volumes(snapshot, service).len() == 1
}

fn mounts_subpath(release: &Release, name: &str) -> bool {
    let mut partial = release.spec.container.mounts.iter().filter(|mount| mount.subpath.is_some());
    partial.any(|mount| matches!(&mount.source, MountSource::Volume { volume, .. } if volume == name))
}

/// The container that loads an item into its volume, and the command for it. `None` if the service would not write there.
pub(super) fn create(
    snapshot: &ProjectSnapshot,
    item: &RestoreVolume,
    volume: &VolumePlacement,
) -> Result<Option<Loader>, StoreError> {
    let Some(DumpLoad { service, command }) = work(item) else { return Ok(None) };
    let mut users = scheduler::restore::services_of(snapshot, &item.volume).into_iter();
    let Some(user) = users.find(|user| user.service.name == *service) else { return Ok(None) };
    let now = clock::now();
    let replica = Replica {
        id: ReplicaId::generate(unsigned_millis(now), random()?),
        service_id: user.release.service_id.clone(),
        release_id: user.release.id.clone(),
        host_id: volume.host_id.clone(),
        number: 0,
        phase: Phase::Preparing,
        phase_since: now,
        addresses: Vec::new(),
        created_at: now,
        report: None,
        reported_since: None,
        history: Default::default(),
    };
    // Muster's own commands wait for the server, and a user's need not.
    let command = match database(snapshot, service) {
        Some(database) if !hosting_model::dump::is_script(command) => database.when_ready(command),
        _ => command.clone(),
    };
    let command = Secret::new(with_pipefail(&command));
    let location = BackupLocation::Loader { replica_id: replica.id.clone(), command };
    let job = JobContainer { task_id: hosting_core::services::tasks::new_id()?, command: None, replica };
    Ok(Some(Loader { job, location }))
}
