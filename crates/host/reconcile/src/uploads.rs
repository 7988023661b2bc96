//! Decides when the uploaded files in a volume are synced: after the uploads or the replicas that mount them have
//! changed.

use std::path::Path;

use host_proto::DesiredState;
use host_proto::desired::{MountSource, ReplicaSpec, Upload, Volume};
use host_proto::id::{ReplicaId, VolumeId};

use crate::action::Action;
use crate::actual::Actual;

/// Maximum number of files listed in a warning.
const MAX_LISTED_FILES: usize = 5;

/// A finished sync.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CompletedSync {
    uploads: Vec<Upload>,
    users: Vec<ReplicaId>,
    preserved: Vec<String>,
}

impl CompletedSync {
    /// Records a sync of `volume` that skipped the `kept` paths because a container had written them.
    pub fn new(desired: &DesiredState, volume: &Volume, kept: Vec<String>) -> Self {
        Self { uploads: volume.uploads.clone(), users: users(desired, volume), preserved: kept }
    }

    fn is_current(&self, desired: &DesiredState, volume: &Volume) -> bool {
        self.uploads == volume.uploads && self.users == users(desired, volume)
    }
}

/// The replicas that mount a path within a volume.
fn users(desired: &DesiredState, volume: &Volume) -> Vec<ReplicaId> {
    let users = desired.replicas.iter().filter(|spec| subpaths(spec).any(|(id, _)| *id == volume.id));
    users.map(|spec| spec.replica_id.clone()).collect()
}

/// Returns the sync action that a volume needs, given its `last` sync.
pub(crate) fn sync(desired: &DesiredState, volume: &Volume, last: Option<&CompletedSync>) -> Option<Action> {
    if volume.uploads.iter().all(|upload| upload.deferred) {
        return None;
    }
    if last.is_some_and(|last| last.is_current(desired, volume)) {
        return None;
    }
    Some(Action::SyncUploads { volume: volume.id.clone() })
}

/// Returns a warning that lists the replica's files that differ from its release.
pub(crate) fn warning(actual: &Actual, spec: &ReplicaSpec) -> Option<String> {
    let mut names = Vec::new();
    for (volume_id, subpath) in subpaths(spec) {
        let Some(sync) = actual.synced.get(volume_id) else { continue };
        for path in sync.preserved.iter().filter(|path| Path::new(path).starts_with(subpath)) {
            names.push(path.split_once('/').map_or(".", |(_, name)| name));
        }
    }
    if names.is_empty() {
        return None;
    }
    let omitted = names.len().saturating_sub(MAX_LISTED_FILES);
    names.truncate(MAX_LISTED_FILES);
    let more = if omitted > 0 { format!(" and {omitted} more") } else { String::new() };
    Some(format!("not updated, to keep what a container wrote: {}{more}", names.join(", ")))
}

fn subpaths(spec: &ReplicaSpec) -> impl Iterator<Item = (&VolumeId, &String)> {
    spec.mounts.iter().filter_map(|mount| match &mount.source {
        MountSource::Volume { volume_id } => Some((volume_id, mount.options.subpath.as_ref()?)),
        _ => None,
    })
}
