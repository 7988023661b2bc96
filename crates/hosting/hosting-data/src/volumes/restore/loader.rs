//! Loads a dump beside its service: a job's container of the same release starts on the new volume, without a network.

use host_proto::Secret;
use host_proto::id::ReplicaId;
use host_proto::task::backup::BackupLocation;
use hosting_core::services::allocate::{random, unsigned_millis};
use hosting_model::dump::with_pipefail;
use hosting_model::hosting::{JobContainer, Phase, ProjectSnapshot, Release, Replica, VolumePlacement};
use hosting_model::service::{MountSource, bind};
use scheduler::storage::{Database, data_volumes};
use server_base::clock;
use store::StoreError;

use crate::volumes::records::RestoreVolume;

fn release<'a>(snapshot: &'a ProjectSnapshot, service: &str) -> Option<&'a Release> {
    snapshot.desired(snapshot.service(service)?).release
}

pub(super) fn database(snapshot: &ProjectSnapshot, service: &str) -> Option<Database> {
    Database::of(&release(snapshot, service)?.spec.container)
}

/// Whether a second container of the service can run on the new volume alone. An app around a database may not.
pub(super) fn is_possible(snapshot: &ProjectSnapshot, item: &RestoreVolume) -> bool {
    let Some((service, _)) = &item.load else { return false };
    let mut mounts = release(snapshot, service).into_iter().flat_map(|it| &it.spec.container.mounts);
    let mounts_part = mounts.any(|it| {
        it.subpath.is_some()
            && matches!(&it.source, MountSource::Volume { volume, .. } if *volume == item.volume)
    });
    let is_alone = database(snapshot, service)
        .is_some_and(|it| it.is_stock_image || data_volumes(snapshot, service).len() == 1);
    bind::is_directory(&item.volume) || (is_alone && !mounts_part)
}

/// The container that loads an item into its volume, and the command for it. `None` if the service would not write there.
pub(super) fn create(
    snapshot: &ProjectSnapshot,
    item: &RestoreVolume,
    volume: &VolumePlacement,
) -> Result<Option<(JobContainer, BackupLocation)>, StoreError> {
    let Some((service, command)) = &item.load else { return Ok(None) };
    let mut users = scheduler::restore::services_of(snapshot, &item.volume).into_iter();
    let Some((_, release)) = users.find(|it| it.0.name == *service) else { return Ok(None) };
    let now = clock::now();
    let replica = Replica {
        id: ReplicaId::generate(unsigned_millis(now), random()?),
        service_id: release.service_id.clone(),
        release_id: release.id.clone(),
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
    let database = database(snapshot, service).filter(|_| !hosting_model::dump::is_script(command));
    let command =
        Secret::new(with_pipefail(&database.map_or_else(|| command.clone(), |it| it.when_ready(command))));
    let into = BackupLocation::Loader { replica_id: replica.id.clone(), command };
    Ok(Some((
        JobContainer { task_id: hosting_core::services::tasks::new_id()?, command: None, replica },
        into,
    )))
}
