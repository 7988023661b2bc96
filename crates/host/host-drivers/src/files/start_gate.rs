//! Keeps the engine from starting a `wait_for_server` replica at boot. Its container mounts an empty file from memory, so
//! it cannot start until the agent has written that file. Until the next boot, the engine restarts it as usual.

use std::path::PathBuf;

use bollard::models::{Mount, MountType};
use host_proto::desired::ReplicaSpec;
use reconcile::StepError;

use super::{Files, io_error, tmpfs};
use crate::docker::FileDirs;

fn path(dirs: &FileDirs, spec: &ReplicaSpec) -> PathBuf {
    dirs.secrets.join(format!(".start-{}", spec.replica_id))
}

/// The mount of a replica's gate, if it has one.
pub(crate) fn mount(dirs: &FileDirs, spec: &ReplicaSpec) -> Option<Mount> {
    spec.wait_for_server.then(|| Mount {
        typ: Some(MountType::BIND),
        source: Some(path(dirs, spec).to_string_lossy().into_owned()),
        target: Some("/.muster-start".to_owned()),
        read_only: Some(true),
        ..Mount::default()
    })
}

impl Files {
    /// Lets a replica start until the next boot.
    pub(crate) fn open_start_gate(&self, spec: &ReplicaSpec) -> Result<(), StepError> {
        self.create_dirs()?;
        tmpfs::ensure(&self.dirs.secrets)?;
        let path = path(&self.dirs, spec);
        std::fs::write(&path, "").map_err(|error| io_error("write", &path, &error))
    }
}
