//! Leftover volumes: those that hosts have but the control plane does not know, because it was restored from an older
//! backup. When such a project is deployed again, a leftover volume of the same name is adopted with its data, and its
//! service runs on that host. Nothing is guessed: no volume of that name is created while it is unclear whether one
//! exists, which of several to use, or what else writes to it.

use std::collections::BTreeMap;

use host_proto::desired::VolumeKind;
use host_proto::id::HostId;
use host_proto::message::OrphanedVolume;
use hosting_model::hosting::{HostMode, ProjectSnapshot, Release};
use hosting_model::service::{Scale, VolumeSpec, bind};

use crate::desired::volume_name;
use crate::host_view::{HostView, Presence};
use crate::restore::replaced_copies;
use crate::storage::{copies_of, existing_volume_host, mounted_volume};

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
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VolumeBlocked {
    #[error(
        "{host} has the volume {name} and {other_host} has {other_name}, both unknown to this server; remove \
         the unwanted one (docker volume rm) so that the other is adopted"
    )]
    SeveralLeftovers { host: String, name: String, other_host: String, other_name: String },
    #[error("volume {volume} exists on {}; choose one with x-muster.placement.host", .hosts.join(" and "))]
    OnSeveralHosts { volume: String, hosts: Vec<String> },
    #[error(
        "{host} has the volume {name}, unknown to this server, and unknown containers that may write to it; \
         run muster hosts set {host} --adopting=false to remove them so that the volume can be adopted"
    )]
    UnknownWriters { host: String, name: String },
    #[error(
        "{host} has the volume {name}, unknown to this server, and containers that may write to it are being \
         removed; try again shortly"
    )]
    RemovingWriters { host: String, name: String },
    #[error(
        "{host} may have data in an unknown volume {volume}, because the server's data is older than its \
         state, and its wire format cannot list volumes; check docker volume ls there, then run muster hosts \
         set {host} --adopting=false"
    )]
    CannotListVolumes { host: String, volume: String },
    #[error(
        "{host} {cause}, and may have data in an unknown volume {volume}, because the server's data is older \
         than the state of {host}; wait for the host, or proceed without that data (muster hosts set {host} \
         --adopting=false)"
    )]
    AwaitingReport { host: String, volume: String, cause: MissingReport },
}

/// Why a host has not reported its volumes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum MissingReport {
    #[error("is offline")]
    Offline,
    #[error("has not connected yet")]
    NotConnected,
    #[error("has no reachable container engine")]
    EngineDown,
    #[error("has not reported its volumes yet")]
    Pending,
}

impl VolumeBlocked {
    /// Whether the condition resolves by itself.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::RemovingWriters { .. } => true,
            Self::AwaitingReport { cause, .. } => {
                matches!(cause, MissingReport::NotConnected | MissingReport::Pending)
            }
            Self::SeveralLeftovers { .. }
            | Self::OnSeveralHosts { .. }
            | Self::UnknownWriters { .. }
            | Self::CannotListVolumes { .. } => false,
        }
    }
}

/// Looks for a leftover copy of a volume that the project has not placed. `hosts` must contain all hosts.
pub fn find_leftover<'a>(snapshot: &ProjectSnapshot, volume: &str, hosts: &'a [HostView]) -> Leftover<'a> {
    let mut candidates = Vec::new();
    for view in hosts {
        for orphan in view.leftover_volumes.iter().flatten() {
            if is_leftover_of(snapshot, volume, orphan) {
                candidates.push((view, orphan));
            }
        }
    }
    if let [(view, orphan), (other_view, other_orphan), ..] = candidates[..] {
        return Leftover::Blocked(VolumeBlocked::SeveralLeftovers {
            host: view.host.name.clone(),
            name: orphan.name.clone(),
            other_host: other_view.host.name.clone(),
            other_name: other_orphan.name.clone(),
        });
    }
    // A host that has not reported yet may have another copy.
    if let Some(blocked) = hosts.iter().find_map(|view| awaiting_report(snapshot, volume, view)) {
        return Leftover::Blocked(blocked);
    }
    let Some((view, orphan)) = candidates.pop() else { return Leftover::Absent };
    if view.unknown == 0 {
        return Leftover::Found(view, orphan);
    }
    let host = view.host.name.clone();
    let name = orphan.name.clone();
    if view.host.adopting {
        return Leftover::Blocked(VolumeBlocked::UnknownWriters { host, name });
    }
    Leftover::Blocked(VolumeBlocked::RemovingWriters { host, name })
}

fn is_leftover_of(snapshot: &ProjectSnapshot, volume: &str, orphan: &OrphanedVolume) -> bool {
    // It was created when the machine was a different host.
    if orphan.host_id.is_some() {
        return false;
    }
    orphan.name == volume_name(&snapshot.project.name, volume, &orphan.volume_id)
        && snapshot.volumes.iter().all(|placement| placement.id != orphan.volume_id)
}

/// Finds a volume of this name that was created on the machine when it was a different host. It is never adopted.
pub fn from_other_host<'a>(
    project: &str,
    volume: &str,
    leftovers: &'a [OrphanedVolume],
) -> Option<&'a OrphanedVolume> {
    leftovers.iter().find(|orphan| {
        orphan.host_id.is_some() && orphan.name == volume_name(project, volume, &orphan.volume_id)
    })
}

/// Blocks creation while a host that may have unknown volumes has not reported them.
fn awaiting_report(snapshot: &ProjectSnapshot, volume: &str, view: &HostView) -> Option<VolumeBlocked> {
    let has_reported = view.leftover_volumes.is_some() && !view.engine_down;
    if !view.host.adopting || has_reported {
        return None;
    }
    // An admin has declared it dead, so it will not report.
    if view.failed_over && view.host.mode == HostMode::Cordoned {
        return None;
    }
    // A restore has already left this host's copy behind.
    if view.presence == Presence::Offline
        && replaced_copies(snapshot, volume).any(|copy| copy.host_id == view.host.id)
    {
        return None;
    }
    let host = view.host.name.clone();
    let volume = volume.to_owned();
    if view.host.facts.published_format {
        return Some(VolumeBlocked::CannotListVolumes { host, volume });
    }
    let cause = match view.presence {
        Presence::Offline => MissingReport::Offline,
        Presence::Awaited => MissingReport::NotConnected,
        Presence::Online if view.engine_down => MissingReport::EngineDown,
        Presence::Online => MissingReport::Pending,
    };
    Some(VolumeBlocked::AwaitingReport { host, volume, cause })
}

/// Returns a release's volumes that the project has not placed, limited to local directories that are not created per
/// host.
pub fn new_volumes<'a>(snapshot: &'a ProjectSnapshot, release: &'a Release) -> impl Iterator<Item = &'a str> {
    release.spec.container.mounts.iter().filter_map(mounted_volume).filter(|&volume| {
        let is_placed = copies_of(snapshot, volume).next().is_some();
        let is_per_host = volume == bind::UPLOAD_VOLUME || release.spec.scale == Scale::Global;
        let kind = release.spec.shared.volume(volume).map(VolumeSpec::kind);
        !is_placed && !is_per_host && kind == Some(VolumeKind::Directory)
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
        let holder = match find_leftover(snapshot, volume, hosts) {
            Leftover::Absent => existing_volume_host(snapshot, release, volume, hosts)?,
            Leftover::Found(view, _) => Some(view),
            Leftover::Blocked(blocked) => return Err(blocked),
        };
        if let Some(view) = holder {
            locations.insert(volume, &view.host.id);
        }
    }
    Ok(locations)
}
