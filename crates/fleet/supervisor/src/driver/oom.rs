//! OOM kills in the supervisor's cgroup. Without `OOMPolicy=continue`, systemd answers one by restarting the whole
//! unit. That stop is a crash of the agent, so the supervisor says no goodbye, and tells its successor what was running.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

pub(super) const REASON: &str = "the agent ran out of memory and was killed";
/// The file with the hash of the remote configuration that ran out of memory.
const NOTE: &str = "out-of-memory";
/// An exit or a stop this soon after a kill is its consequence.
const CONSEQUENCE_WINDOW: Duration = Duration::from_secs(5);

pub(super) struct OomWatch {
    events: PathBuf,
    /// `None` without cgroup v2, where systemd does not react either.
    kills: Option<u64>,
    /// The latest kill, and the hash of the remote configuration that was running.
    latest: Option<(Instant, Bytes)>,
}

impl OomWatch {
    pub(super) fn start() -> Self {
        let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        let group = groups.lines().find_map(|it| it.strip_prefix("0::/")).unwrap_or_default();
        let events = Path::new("/sys/fs/cgroup").join(group).join("memory.events");
        Self { kills: count_kills(&events), events, latest: None }
    }

    /// Blames a new kill on the configuration with this hash.
    pub(super) fn poll(&mut self, running: Bytes) {
        let kills = self.kills.and_then(|_| count_kills(&self.events));
        if kills > self.kills {
            self.kills = kills;
            self.latest = Some((Instant::now(), running));
        }
    }

    /// The hash of the configuration that has just run out of memory.
    pub(super) fn recent(&self) -> Option<Bytes> {
        self.latest.clone().filter(|(at, _)| at.elapsed() < CONSEQUENCE_WINDOW).map(|(_, hash)| hash)
    }
}

fn count_kills(events: &Path) -> Option<u64> {
    fs::read_to_string(events).ok()?.lines().find_map(|it| it.strip_prefix("oom_kill ")?.parse().ok())
}

pub(super) fn leave_note(storage: &Path, hash: &[u8]) {
    if let Err(error) = fs::write(storage.join(NOTE), hash) {
        tracing::warn!("cannot record that the agent ran out of memory: {error}");
    }
}

pub(super) fn take_note(storage: &Path) -> Option<Bytes> {
    let hash = fs::read(storage.join(NOTE)).ok()?;
    fs::remove_file(storage.join(NOTE)).ok().map(|()| hash.into())
}
