//! Leftover volumes: those that hosts have but the control plane does not know, because it was restored from an older
//! backup. When such a project is deployed again, a leftover volume of the same name is adopted with its data, and its
//! service runs on that host. Nothing is guessed: no volume of that name is created while it is unclear whether one
//! exists, which of several to use, or what else writes to it.

use std::collections::BTreeMap;

use host_proto::desired::VolumeKind;
use host_proto::id::HostId;
use host_proto::message::OrphanedVolume;
use hosting_model::hosting::{ProjectSnapshot, Release};
use hosting_model::service::{MountSource, VolumeSpec};

use crate::desired::volume_name;
use crate::host_view::{HostView, Presence};

/// The result of looking for a leftover copy of a volume that is about to be created.
#[derive(Debug, Clone)]
pub enum Leftover<'a> {
    /// There is none, so the volume starts empty.
    Absent,
    /// It exists on a host and is adopted.
    Found(&'a HostView, &'a OrphanedVolume),
    /// The volume cannot be created yet.
    Blocked(VolumeBlocked),
}

/// Why a volume cannot be created yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeBlocked {
    pub reason: String,
    /// Whether the condition resolves by itself.
    pub transient: bool,
}

/// Looks for a leftover copy of a volume that the project has not placed. `hosts` must contain all hosts.
pub fn find_leftover<'a>(snapshot: &ProjectSnapshot, volume: &str, hosts: &'a [HostView]) -> Leftover<'a> {
    let mut candidates =
        hosts.iter().flat_map(|view| leftovers_on(snapshot, volume, view).map(move |it| (view, it)));
    let first = candidates.next();
    if let (Some((view, one)), Some((next, other))) = (first, candidates.next()) {
        let reason = format!(
            "{} has the volume {} and {} has {}, both unknown to this server; remove the unwanted one \
             (docker volume rm) so that the other is adopted",
            view.host.name, one.name, next.host.name, other.name
        );
        return Leftover::Blocked(VolumeBlocked { reason, transient: false });
    }
    // A host that has not reported yet may have another copy, unless a restore has already left its copy behind.
    let is_left_behind = |view: &HostView| {
        let mut local = snapshot.volumes.iter().filter(|it| it.host_id == view.host.id);
        view.presence == Presence::Offline
            && local.any(|it| it.spec.name.strip_prefix(crate::restore::REPLACED) == Some(volume))
    };
    if let Some(blocked) =
        hosts.iter().filter(|it| !is_left_behind(it)).find_map(|view| awaiting_report(volume, view))
    {
        return Leftover::Blocked(blocked);
    }
    let Some((view, one)) = first else { return Leftover::Absent };
    if view.unknown == 0 {
        return Leftover::Found(view, one);
    }
    let (host, name) = (&view.host.name, &one.name);
    let prefix = format!("{host} has the volume {name}, unknown to this server, and");
    let reason = match view.host.adopting {
        true => format!(
            "{prefix} unknown containers that may write to it; run muster hosts set {host} --adopting=false \
             to remove them so that the volume can be adopted"
        ),
        false => {
            format!("{prefix} containers that may write to it are being removed; try again shortly")
        }
    };
    Leftover::Blocked(VolumeBlocked { reason, transient: !view.host.adopting })
}

/// Returns a host's leftover volumes with this name that were created for this host.
fn leftovers_on<'a>(
    snapshot: &ProjectSnapshot,
    volume: &str,
    view: &'a HostView,
) -> impl Iterator<Item = &'a OrphanedVolume> {
    view.leftover_volumes.iter().flatten().filter(move |it| {
        let matches_name =
            it.host_id.is_none() && it.name == volume_name(&snapshot.project.name, volume, &it.volume_id);
        matches_name && snapshot.volumes.iter().all(|placement| placement.id != it.volume_id)
    })
}

/// Finds a volume of this name that was created on the machine when it was a different host. It is never adopted.
pub fn from_other_host<'a>(
    project: &str,
    volume: &str,
    leftovers: &'a [OrphanedVolume],
) -> Option<&'a OrphanedVolume> {
    let mut others = leftovers.iter().filter(|it| it.host_id.is_some());
    others.find(|it| it.name == volume_name(project, volume, &it.volume_id))
}

/// Blocks creation while a host that may have unknown volumes has not reported them.
fn awaiting_report(volume: &str, view: &HostView) -> Option<VolumeBlocked> {
    let is_silent = view.leftover_volumes.is_none() || view.engine_down;
    if !(view.host.adopting && is_silent) {
        return None;
    }
    let name = &view.host.name;
    if view.host.facts.published_format {
        let reason = format!(
            "{name} may have data in an unknown volume {volume}, because the server's data is older than its state, \
             and its wire format cannot list volumes; check docker volume ls there, then run muster hosts set \
             {name} --adopting=false"
        );
        return Some(VolumeBlocked { reason, transient: false });
    }
    let (state, transient) = match view.presence {
        Presence::Offline => ("is offline", false),
        Presence::Awaited => ("has not connected yet", true),
        Presence::Online if view.engine_down => ("has no reachable container engine", false),
        Presence::Online => ("has not reported its volumes yet", true),
    };
    let reason = format!(
        "{name} {state}, and may have data in an unknown volume {volume}, because the server's data is \
         older than the state of {name}; wait for the host, or proceed without that data (muster hosts \
         set {name} --adopting=false)"
    );
    Some(VolumeBlocked { reason, transient })
}

/// Returns a release's volumes that the project has not placed, limited to local directories that are not created per
/// host.
pub fn new_volumes<'a>(snapshot: &'a ProjectSnapshot, release: &'a Release) -> impl Iterator<Item = &'a str> {
    release.spec.container.mounts.iter().filter_map(|mount| {
        let MountSource::Volume { volume, .. } = &mount.source else { return None };
        let exists = snapshot.volumes.iter().any(|it| it.spec.name == *volume && !it.pending_deletion);
        let kind = release.spec.shared.volume(volume).map(VolumeSpec::kind);
        let per_host = volume == hosting_model::service::bind::UPLOAD_VOLUME
            || release.spec.scale == hosting_model::service::Scale::Global;
        (!exists && !per_host && kind == Some(VolumeKind::Directory)).then_some(volume.as_str())
    })
}

/// Returns the hosts of the existing volumes that a release would adopt. Fails if one of its volumes cannot be created
/// yet, in which case the release cannot run anywhere.
pub(crate) fn existing_volume_hosts<'a>(
    snapshot: &'a ProjectSnapshot,
    release: &'a Release,
    hosts: &'a [HostView],
) -> Result<BTreeMap<&'a str, &'a HostId>, VolumeBlocked> {
    let mut locations = BTreeMap::new();
    for volume in new_volumes(snapshot, release) {
        match find_leftover(snapshot, volume, hosts) {
            Leftover::Absent => {
                let existing = crate::storage::existing_volume_host(snapshot, release, volume, hosts)?;
                locations.extend(existing.map(|view| (volume, &view.host.id)));
            }
            Leftover::Found(view, _) => drop(locations.insert(volume, &view.host.id)),
            Leftover::Blocked(blocked) => return Err(blocked),
        }
    }
    Ok(locations)
}
