//! The running agent's status, kept in a tmpfs file that `muster agent status` reads.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use serde::{Deserialize, Serialize};

use crate::clock::wall;
use crate::identity::{Identity, IdentityError};
use crate::options::Options;

/// The status of a running agent.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AgentRuntimeStatus {
    pub pid: u32,
    pub version: String,
    pub online: bool,
    /// When `online` last changed, RFC 3339.
    pub since: String,
    /// Why it is offline.
    pub reason: Option<String>,
    /// Whether the control plane reported that this host was removed.
    pub removed: bool,
    /// Epoch of the current state.
    pub epoch: String,
    /// Generation of the current state.
    pub generation: u64,
    /// Descriptions of the items that differ from the desired state.
    pub items: Vec<String>,
    /// Number of replicas.
    pub replicas: usize,
}

/// The status of the host on this machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    pub name: String,
    pub host_id: String,
    /// The server URL.
    pub server: String,
    /// `None` if no agent is running.
    pub running: Option<AgentRuntimeStatus>,
}

/// Keeps the status file up to date.
#[derive(Debug, Clone)]
pub(crate) struct StatusFile {
    path: PathBuf,
    running: Arc<Mutex<AgentRuntimeStatus>>,
}

impl StatusFile {
    pub(crate) fn new(options: &Options) -> Self {
        let running = AgentRuntimeStatus {
            pid: std::process::id(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            since: wall(),
            ..AgentRuntimeStatus::default()
        };
        Self { path: options.status(), running: Arc::new(Mutex::new(running)) }
    }

    pub(crate) fn set_online(&self) {
        self.update(|running| {
            running.online = true;
            running.since = wall();
            running.reason = None;
            running.removed = false;
        });
    }

    pub(crate) fn set_removed(&self) {
        self.update(|running| running.removed = true);
    }

    pub(crate) fn set_offline(&self, reason: &str) {
        self.update(|running| {
            if running.online || running.reason.is_none() {
                running.since = wall();
            }
            running.online = false;
            running.reason = Some(reason.to_owned());
        });
    }

    pub(crate) fn set_state(&self, epoch: &str, generation: u64) {
        self.update(|running| {
            running.epoch = epoch.to_owned();
            running.generation = generation;
        });
    }

    pub(crate) fn set_applied(&self, items: Vec<String>, replicas: usize) {
        self.update(|running| {
            running.items = items;
            running.replicas = replicas;
        });
    }

    pub(crate) fn remove(&self) {
        let _ = std::fs::remove_file(&self.path);
    }

    /// Applies a change and writes the file if it differs. A failed write is harmless.
    fn update(&self, change: impl FnOnce(&mut AgentRuntimeStatus)) {
        let mut running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        let before = running.clone();
        change(&mut running);
        if *running != before
            && let Err(error) = write(&self.path, &running)
        {
            tracing::debug!("{}: {error}", self.path.display());
        }
    }
}

/// Does not sync: the status matters only while this process runs.
fn write(path: &Path, running: &AgentRuntimeStatus) -> std::io::Result<()> {
    let directory = path.parent().unwrap_or(path);
    let file = tempfile::Builder::new().permissions(Permissions::from_mode(0o666)).tempfile_in(directory)?;
    std::fs::write(&file, serde_json::to_vec(running)?)?;
    file.persist(path)?;
    Ok(())
}

/// Returns the status of the host on this machine.
///
/// # Errors
/// If the machine has not joined.
pub fn status(options: &Options) -> Result<Status, IdentityError> {
    let (_, joined) = Identity::read_joined(&options.identity)?;
    let text = std::fs::read(options.status()).ok();
    let running = text.and_then(|text| serde_json::from_slice::<AgentRuntimeStatus>(&text).ok());
    // The file outlives an agent that was killed.
    let alive = |running: &AgentRuntimeStatus| Path::new(&format!("/proc/{}", running.pid)).exists();
    Ok(Status {
        name: joined.name,
        host_id: joined.host_id.to_string(),
        server: joined.connect_url,
        running: running.filter(alive),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_flag_stays_until_reconnected() {
        let dir = tempfile::tempdir().unwrap();
        let options = Options { run_dir: dir.path().to_owned(), ..Options::default() };
        let stored = || {
            serde_json::from_slice::<AgentRuntimeStatus>(&std::fs::read(options.status()).unwrap()).unwrap()
        };
        let file = StatusFile::new(&options);
        file.set_online();
        file.set_removed();
        file.set_offline("the server closed the connection");
        assert!(stored().removed && !stored().online, "{:?}", stored());
        file.set_online();
        assert!(!stored().removed, "it is a host again");
    }
}
