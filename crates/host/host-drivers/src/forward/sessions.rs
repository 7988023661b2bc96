//! Tracks open sessions by replica. A replica that leaves a route keeps its sessions. One that is removed entirely
//! would leave its peers waiting forever, so its sessions are closed after a grace period.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, watch};

/// All sessions of the process.
#[derive(Debug, Clone)]
pub(super) struct SessionTracker {
    grace: Duration,
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    upstreams: Mutex<HashMap<IpAddr, Upstream>>,
    ended: Notify,
}

#[derive(Debug)]
struct Upstream {
    sessions: usize,
    closed: watch::Sender<bool>,
    /// Identifies the current removal, so that a stale timer does not close the sessions of a replica that returned.
    removal_id: Option<u64>,
}

/// Tracks one session until it is dropped.
#[derive(Debug)]
pub(super) struct SessionGuard {
    ip: IpAddr,
    closed: watch::Receiver<bool>,
    shared: Arc<Shared>,
}

impl SessionTracker {
    /// Sessions continue for `grace` after their replica is removed, because its last data may still be in flight.
    pub(super) fn new(grace: Duration) -> Self {
        Self { grace, shared: Arc::default() }
    }

    /// Registers a session to a replica.
    pub(super) fn register(&self, ip: IpAddr) -> SessionGuard {
        let mut upstreams = self.shared.lock();
        let upstream = upstreams.entry(ip).or_insert_with(|| Upstream {
            sessions: 0,
            closed: watch::Sender::new(false),
            removal_id: None,
        });
        upstream.sessions += 1;
        let closed = upstream.closed.subscribe();
        drop(upstreams);
        SessionGuard { ip, closed, shared: Arc::clone(&self.shared) }
    }

    /// Schedules the sessions of unknown replicas for closing, and cancels that for replicas that are known again.
    pub(super) fn retire(&self, known: impl Fn(IpAddr) -> bool) {
        for (ip, upstream) in self.shared.lock().iter_mut() {
            if known(*ip) {
                upstream.removal_id = None;
            } else if upstream.removal_id.is_none() {
                let removal_id = fastrand::u64(..);
                upstream.removal_id = Some(removal_id);
                tokio::spawn(close_after_grace(self.clone(), *ip, removal_id));
            }
        }
    }

    /// Waits until no sessions are open.
    pub(super) async fn wait_idle(&self) {
        loop {
            let ended = self.shared.ended.notified();
            if self.shared.lock().is_empty() {
                return;
            }
            ended.await;
        }
    }
}

async fn close_after_grace(tracker: SessionTracker, ip: IpAddr, removal_id: u64) {
    tokio::time::sleep(tracker.grace).await;
    if let Some(upstream) = tracker.shared.lock().get(&ip)
        && upstream.removal_id == Some(removal_id)
    {
        upstream.closed.send_replace(true);
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, HashMap<IpAddr, Upstream>> {
        self.upstreams.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SessionGuard {
    /// Waits until the session must close.
    pub(super) async fn closed(&mut self) {
        if self.closed.wait_for(|closed| *closed).await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

impl Drop for SessionGuard {
    fn drop(&mut self) {
        let mut upstreams = self.shared.lock();
        if let Some(upstream) = upstreams.get_mut(&self.ip) {
            upstream.sessions -= 1;
            if upstream.sessions == 0 {
                upstreams.remove(&self.ip);
            }
        }
        drop(upstreams);
        // `notify_one` stores a permit for a task that is about to wait.
        self.shared.ended.notify_one();
    }
}
