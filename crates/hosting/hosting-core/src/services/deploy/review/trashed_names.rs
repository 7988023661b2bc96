//! Refuses a fixed volume name that leads to data in the trash. Docker cannot rename a volume, so the service would
//! start on that data.

use std::collections::BTreeMap;

use host_proto::id::HostId;
use hosting_model::hosting::{Host, ProjectSnapshot, Release, VolumePlacement};
use hosting_model::service::VolumeSpec;
use hosting_store::trash::Entry;
use scheduler::desired::engine_volume_name;
use scheduler::storage::Proposed;

use crate::services::deploy::TrashedName;
use crate::services::deploy::draft::volumes::docker_name;

/// A host that has a trashed volume, with the projects on it.
pub(crate) struct TrashHost {
    pub(crate) host: Host,
    pub(crate) projects: Vec<ProjectSnapshot>,
}

/// A release that would mount a trashed Docker volume if it ran on that volume's host.
pub(crate) struct Collision<'a> {
    pub(crate) host_id: &'a HostId,
    entry: &'a Entry,
    docker_volume: String,
    release: &'a Release,
    declared: &'a VolumeSpec,
}

pub(crate) fn collisions<'a>(
    snapshot: &ProjectSnapshot,
    proposed: &[Proposed<'a>],
    trash: &'a [Entry],
) -> Vec<Collision<'a>> {
    let mut collisions = Vec::new();
    for entry in trash {
        let Some(trashed) = crate::services::trash::volume(entry) else { continue };
        let is_returning = kept_volumes(snapshot).any(|volume| volume.id == trashed.placement.id);
        if is_returning || !trashed.is_deletable() {
            continue;
        }
        let host_id = &trashed.placement.host_id;
        let docker_volume = trashed.engine_name();
        for change in proposed {
            let Some(release) = change.release else { continue };
            let mut volumes = release.spec.shared.volumes.iter();
            if let Some(declared) =
                volumes.find(|declared| leads_to(snapshot, change, declared, host_id, &docker_volume))
            {
                collisions.push(Collision {
                    host_id,
                    entry,
                    docker_volume: docker_volume.clone(),
                    release,
                    declared,
                });
            }
        }
    }
    collisions
}

/// In alphabetical order.
pub(super) fn refusals(
    snapshot: &ProjectSnapshot,
    proposed: &[Proposed<'_>],
    trash: &[Entry],
    hosts: &BTreeMap<HostId, TrashHost>,
) -> Vec<TrashedName> {
    let mut refusals = Vec::new();
    for Collision { host_id, entry, docker_volume, release, declared } in
        collisions(snapshot, proposed, trash)
    {
        let Some(TrashHost { host, projects }) = hosts.get(host_id) else { continue };
        if !scheduler::place::admits(&release.spec.placement, host) {
            continue;
        }
        // A volume that a project still has was only shared with the one that deleted it.
        if projects.iter().any(|project| has_docker_volume(project, host_id, &docker_volume)) {
            continue;
        }
        refusals.push(TrashedName {
            volume: declared.name.base.clone(),
            docker_volume,
            host: host.name.clone(),
            entry: if entry.is_purging { None } else { Some(entry.id.clone()) },
        });
    }
    refusals.sort_by_cached_key(ToString::to_string);
    refusals.dedup();
    refusals
}

/// Whether a declared volume is, or could become, a certain Docker volume on a host.
fn leads_to(
    snapshot: &ProjectSnapshot,
    change: &Proposed<'_>,
    declared: &VolumeSpec,
    host: &HostId,
    docker_volume: &str,
) -> bool {
    let placements: Vec<_> =
        kept_volumes(snapshot).filter(|volume| volume.spec.name == declared.name).collect();
    if let Some(local) = placements.iter().find(|volume| volume.host_id == *host) {
        return engine_volume_name(snapshot, local) == docker_volume;
    }
    if docker_name(declared) != Some(docker_volume) {
        return false;
    }
    // A volume that exists nowhere yet may be created on any host.
    placements.is_empty() || change.hosts.iter().any(|view| view.host.id == *host)
}

fn has_docker_volume(project: &ProjectSnapshot, host: &HostId, name: &str) -> bool {
    kept_volumes(project).any(|volume| volume.host_id == *host && engine_volume_name(project, volume) == name)
}

fn kept_volumes(snapshot: &ProjectSnapshot) -> impl Iterator<Item = &VolumePlacement> {
    snapshot.volumes.iter().filter(|volume| !volume.pending_deletion)
}
