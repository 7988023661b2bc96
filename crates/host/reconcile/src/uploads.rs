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
pub struct Synced {
    input: (Vec<Upload>, Vec<ReplicaId>),
    kept: Vec<String>,
}

impl Synced {
    /// A sync of `volume` that left the `kept` paths alone because a container had written them.
    pub fn new(desired: &DesiredState, volume: &Volume, kept: Vec<String>) -> Self {
        let users = desired.replicas.iter().filter(|spec| subpaths(spec).any(|(id, _)| *id == volume.id));
        Self { input: (volume.uploads.clone(), users.map(|it| it.replica_id.clone()).collect()), kept }
    }
}

/// The sync that a volume needs after the `last` one.
pub(crate) fn sync(desired: &DesiredState, volume: &Volume, last: Option<&Synced>) -> Option<Action> {
    let due = !volume.uploads.is_empty()
        && last.is_none_or(|it| it.input != Synced::new(desired, volume, Vec::new()).input);
    due.then(|| Action::SyncUploads { volume: volume.id.clone() })
}

/// Returns a warning that lists the replica's files that differ from its release.
pub(crate) fn warning(actual: &Actual, spec: &ReplicaSpec) -> Option<String> {
    let kept = subpaths(spec).flat_map(|(id, path)| {
        actual
            .synced
            .get(id)
            .into_iter()
            .flat_map(|it| &it.kept)
            .filter(move |it| Path::new(it).starts_with(path))
    });
    let names: Vec<&str> = kept.map(|it| it.split_once('/').map_or(".", |(_, name)| name)).collect();
    let more = if names.len() > MAX_LISTED_FILES {
        format!(" and {} more", names.len() - MAX_LISTED_FILES)
    } else {
        String::new()
    };
    let named = names[..names.len().min(MAX_LISTED_FILES)].join(", ");
    (!names.is_empty()).then(|| format!("not updated, to keep what a container wrote: {named}{more}"))
}

fn subpaths(spec: &ReplicaSpec) -> impl Iterator<Item = (&VolumeId, &String)> {
    spec.mounts.iter().filter_map(|mount| match &mount.source {
        MountSource::Volume { volume_id } => Some((volume_id, mount.options.subpath.as_ref()?)),
        _ => None,
    })
}
