//! The host's side of a move: its answer to `volume_check`, and when a pass may read a volume.

use host_proto::desired::MountSource;
use host_proto::volume_check::{VolumeCheck, VolumeChecked};
use reconcile::ReceivedState;

use super::agent::Environment;
use super::engine::Engine;

pub(super) fn check(request: &VolumeCheck, environment: &Environment<'_>) -> VolumeChecked {
    let engine = &environment.disk.engine;
    let volume = request.volume.as_ref().filter(|_| environment.is_engine_up);
    let is_mounted = |name: &String| {
        engine.has_foreign_writer(name) || engine.active().any(|it| it.volume.as_ref() == Some(name))
    };
    let is_served = |name: &String| {
        engine.active().any(|it| it.volume.as_ref() == Some(name) && !it.spec.networks.is_empty())
    };
    let noted = |data_set: &host_proto::id::DataSetId| {
        let all = engine.noted_backups.get(data_set.as_str()).map_or(&[][..], Vec::as_slice);
        all[all.len().saturating_sub(host_proto::task::backup::MAX_NOTED_BACKUPS)..].to_vec()
    };
    VolumeChecked {
        check_id: request.check_id,
        free_bytes: Some(if environment.is_disk_full { 0 } else { 50 << 30 }),
        bytes: volume.map(|name| engine.rows.get(name).map_or(0, |rows| rows.len() as u64)),
        in_use: volume.map(is_mounted),
        is_served: volume.map(is_served),
        error: None,
        noted_backups: request.data_set.as_ref().map(noted),
    }
}

/// Whether nothing can write to a volume, even after a reboot.
pub(super) fn is_released(volume: &String, engine: &Engine, cache: Option<&ReceivedState>) -> bool {
    let is_cached = cache.is_some_and(|cache| {
        cache.state.replicas.iter().flat_map(|it| &it.mounts).any(|mount| {
            matches!(&mount.source, MountSource::Volume { volume_id }
                if cache.state.volume(volume_id).is_some_and(|it| it.name == *volume))
        })
    });
    let is_mounted = engine.containers().iter().any(|it| it.volumes.contains(volume));
    !is_cached && !is_mounted && !engine.has_foreign_writer(volume)
}
