//! Feeds the state of connections to the failover monitor.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use host_proto::Moment;
use host_proto::id::HostId;
use host_proto::limits::PING_INTERVAL;
use hosting_store::Store;
use scheduler::failover::{Monitor, Timers};
use server_base::{clock, lock};
use store::StoreError;
use tokio::time::Instant;

use super::{Entry, Link, LiveHosts};

impl LiveHosts {
    /// For how long hosts have been able to reach this server.
    pub fn running_for(&self) -> Duration {
        self.started.elapsed().min(clock::now().since(clock::resumed_at()))
    }

    /// Starts the failover timer of every stored host (OFF-4). A failed-over host stays failed over until it connects.
    pub async fn load(store: &Store, timers: Timers) -> Result<Self, StoreError> {
        let mut monitor = Monitor::new(timers, Moment(0));
        store.failed_over_hosts().await?.into_iter().for_each(|host| monitor.fail_over(host));
        let live = Self { timers, monitor: Mutex::new(monitor), ..Self::default() };
        for host in store.host_summaries().await?.iter().filter(|it| it.has_connected) {
            live.with_entry(&host.id, |entry| entry.awaited_since = Some(live.started));
        }
        Ok(live)
    }

    /// Disconnects and forgets a host's previous machine. The host counts as unresponsive until the new one connects.
    pub fn replace_machine(&self, id: &HostId) {
        self.with_entry(id, |entry| {
            let old = std::mem::replace(entry, Entry::new(self.now()));
            entry.awaited_since =
                old.link.is_some().then(Instant::now).or(old.disconnected_at).or(old.awaited_since);
            old.disconnect("replaced by another machine");
        });
    }

    pub fn monitor(&self) -> MutexGuard<'_, Monitor> {
        lock(&self.monitor)
    }

    /// Whether routes and DNS may point to a host (OFF-1, OFF-5).
    pub(crate) fn is_reachable(&self, id: &HostId) -> bool {
        self.monitor().is_reachable(id)
    }

    /// Whether a host is connected and announced a protocol feature.
    pub fn supports(&self, id: &HostId, feature: &str) -> bool {
        self.has_feature(id, feature) == Some(true)
    }

    /// Whether a host announced a protocol feature; `None` if it is not connected.
    pub fn has_feature(&self, id: &HostId, feature: &str) -> Option<bool> {
        let hosts = lock(&self.hosts);
        let features = hosts.get(id).filter(|it| it.link.is_some()).and_then(|it| it.features.as_ref());
        features.map(|all| all.iter().any(|it| it == feature))
    }

    /// Whether a host's connection is open, but its ping is overdue, as after a power cut.
    pub fn is_silent(&self, id: &HostId) -> bool {
        lock(&self.hosts)
            .get(id)
            .and_then(|entry| entry.link.as_ref())
            .is_some_and(|link| self.has_missed_ping(link))
    }

    pub(super) fn has_missed_ping(&self, link: &Link) -> bool {
        clock::now().since(link.last_seen.at()) > (self.timers.offline_after / 2).max(PING_INTERVAL * 3 / 2)
    }

    /// Advances the monitor and returns its new state.
    pub fn tick(&self) -> Monitor {
        let (now, running) = (self.now(), clock::now());
        let (mut silent, mut responsive) = (BTreeMap::new(), 0);
        let hosts = lock(&self.hosts);
        for (id, entry) in hosts.iter() {
            let silence = match (&entry.link, entry.disconnected_at.or(entry.awaited_since)) {
                // A link that is still open has not timed out.
                (Some(link), _) => running.since(link.last_seen.at()).min(self.timers.offline_after * 9 / 10),
                (None, Some(since)) => since.elapsed(),
                // The host has never connected, or was removed.
                (None, None) => continue,
            };
            // One missed ping is enough, so that hosts that were partitioned together are detected together.
            if entry.link.is_none() || entry.features.is_none() || silence > self.timers.offline_after / 2 {
                let silence = u64::try_from(silence.as_millis()).unwrap_or(u64::MAX);
                silent.insert(id.clone(), Moment(now.0.saturating_sub(silence)));
            } else {
                responsive += 1;
            }
        }
        drop(hosts);
        let mut monitor = self.monitor();
        let resumed_at = clock::resumed_at();
        if lock(&self.resumed_at).replace(resumed_at).is_some_and(|before| before != resumed_at) {
            monitor.restart_timers(now);
        }
        monitor.tick(now, &silent, responsive);
        monitor.clone()
    }
}
