//! A replica's desired state and its host's last report.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;

use host_proto::id::{HostId, NetworkId, ReleaseId, ReplicaId, ServiceId};
use host_proto::probe::{ProbeResult, open_ports, route_key};
use host_proto::report::{HealthState, ReplicaReport, ReplicaState, latest_oom_kills};
use model::time::RunningTime;
use serde::{Deserialize, Serialize};

/// This many restarts within [`CRASH_LOOP_WINDOW`] are a crash loop.
const CRASH_LOOP_RESTARTS: usize = 3;
const CRASH_LOOP_WINDOW: Duration = Duration::from_mins(10);
/// Minimum uptime that ends a crash loop, and after which exit code 0 is not a crash.
const STEADY_AFTER: Duration = Duration::from_secs(10);

/// One container that should exist on a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    pub id: ReplicaId,
    pub service_id: ServiceId,
    pub release_id: ReleaseId,
    pub host_id: HostId,
    /// Its number within the service, from 1.
    pub number: u32,
    /// Lifecycle phase.
    pub phase: Phase,
    /// When it entered the phase.
    pub phase_since: RunningTime,
    pub addresses: Vec<Address>,
    pub created_at: RunningTime,
    /// The host's last report.
    pub report: Option<ReplicaReport>,
    /// When any field of the report last changed, or its host last connected or confirmed it on request.
    pub reported_since: Option<RunningTime>,
    #[serde(default)]
    pub history: ReplicaHistory,
}

/// What the server remembers of a replica's earlier reports, by its own clock.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplicaHistory {
    state_since: Option<RunningTime>,
    down_since: Option<RunningTime>,
    /// When its container started, if it has not been ready since.
    #[serde(skip_serializing_if = "Option::is_none")]
    starting_since: Option<RunningTime>,
    /// The latest restarts by the engine, oldest first.
    restarted_at: Vec<RunningTime>,
    /// The first restart of the latest crash loop.
    loop_began_at: Option<RunningTime>,
    /// The latest OOM kills, by the host's clock. The host forgets them when its engine restarts.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub oom_kills: Vec<String>,
    /// When the last of them was reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oom_reported_at: Option<RunningTime>,
    /// Since when each probe has failed or been rejected, by domain and port.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    probes_failing_since: BTreeMap<String, RunningTime>,
}

impl ReplicaHistory {
    /// Records a report that follows `previous`.
    pub fn record(&mut self, previous: Option<&ReplicaReport>, report: &ReplicaReport, now: RunningTime) {
        self.record_crashes(previous, report, now);
        self.record_probes(report, now);
        self.record_start(previous, report, now);
        let oom_kills = latest_oom_kills(self.oom_kills.iter().chain(&report.oom_kills).cloned());
        if oom_kills != self.oom_kills {
            self.oom_kills = oom_kills;
            self.oom_reported_at = Some(now);
        }
        let has_changed = previous.is_none_or(|previous| !is_same_state(previous, report));
        if has_changed || self.state_since.is_none() {
            self.state_since = Some(now);
        }
        if is_ready(report) {
            self.down_since = None;
        } else if self.down_since.is_none() {
            self.down_since = Some(now);
        }
    }

    fn record_start(&mut self, previous: Option<&ReplicaReport>, report: &ReplicaReport, now: RunningTime) {
        use ReplicaState::{Creating, Exited, Held, Running, Starting, Unhealthy};
        if is_ready(report) || !matches!(report.state, Starting | Running | Unhealthy) {
            self.starting_since = None;
            return;
        }
        let was_running = |previous: &ReplicaReport| {
            is_same_run(previous, report) && !matches!(previous.state, Creating | Held | Exited)
        };
        if !previous.is_some_and(was_running) {
            self.starting_since = Some(now);
        }
    }

    fn record_probes(&mut self, report: &ReplicaReport, now: RunningTime) {
        let before = std::mem::take(&mut self.probes_failing_since);
        for result in report.probes.iter().filter(|result| result.has_failed() || result.is_rejected()) {
            let key = route_key(&result.domain, result.port);
            let since = before.get(&key).copied().unwrap_or(now);
            self.probes_failing_since.insert(key, since);
        }
    }

    fn record_crashes(&mut self, previous: Option<&ReplicaReport>, report: &ReplicaReport, now: RunningTime) {
        // The engine resets its count at a manual start, as after a backup.
        let restarts = report.restarts.saturating_sub(previous.map_or(0, |previous| previous.restarts));
        if restarts == 0 {
            return;
        }
        // Queue workers exit on purpose after a while, and rely on being restarted.
        let was_steady = previous.is_some_and(is_ready)
            && self.state_since.is_some_and(|at| now.since(at) >= STEADY_AFTER);
        let exited_cleanly = report.exit_code == Some(0) && !report.oom_killed;
        if was_steady && exited_cleanly {
            return;
        }
        let ongoing_loop = self.crash_loop_since(previous, now);
        for _ in (0..restarts).take(CRASH_LOOP_RESTARTS) {
            self.restarted_at.push(now);
        }
        let surplus = self.restarted_at.len().saturating_sub(CRASH_LOOP_RESTARTS);
        self.restarted_at.drain(..surplus);
        self.loop_began_at = ongoing_loop.or(self.restarted_at.first().copied());
    }

    fn crash_loop_since(&self, report: Option<&ReplicaReport>, now: RunningTime) -> Option<RunningTime> {
        let [first, .., last] = *self.restarted_at.last_chunk::<CRASH_LOOP_RESTARTS>()?;
        let span = last.since(first);
        if span > CRASH_LOOP_WINDOW {
            return None;
        }
        if now < last.after(span.max(STEADY_AFTER)) {
            return self.loop_began_at;
        }
        // The engine's backoff can last longer than that.
        if report?.state != ReplicaState::Restarting {
            return None;
        }
        // A planned restart also passes through this state, but does not revive an old loop.
        if self.down_since.is_some_and(|at| at > last) {
            return None;
        }
        self.loop_began_at
    }
}

/// Whether two reports show the same state and health, in the same run of the container.
fn is_same_state(previous: &ReplicaReport, report: &ReplicaReport) -> bool {
    is_same_run(previous, report) && previous.state == report.state && previous.health == report.health
}

fn is_same_run(previous: &ReplicaReport, report: &ReplicaReport) -> bool {
    previous.restarts == report.restarts && previous.started_at == report.started_at
}

/// A host reports `Starting` instead of `Running` until the replica's `ready_ports` accept connections.
fn is_ready(report: &ReplicaReport) -> bool {
    report.state == ReplicaState::Running && matches!(report.health, HealthState::None | HealthState::Healthy)
}

/// An address of a replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Address {
    pub network_id: NetworkId,
    pub ip: Ipv4Addr,
}

stored_states! {
    /// A replica's lifecycle phase. Phases only advance, except that a rollback lets a draining replica serve again.
    ///
    /// ```text
    /// Preparing ── predecessor removed ──▶ Starting ── ready ──▶ Serving
    /// Serving ── replaced or surplus ──▶ Draining ── drained ──▶ Removing ──▶ deleted
    /// Preparing, Starting ── failed or no longer desired ──▶ Removing
    /// ```
    pub enum Phase {
        /// Its image and container are prepared alongside the replica that it replaces. It starts once that one is
        /// removed.
        Preparing = "preparing",
        /// Created but not ready; receives no traffic.
        Starting = "starting",
        /// It has become ready.
        Serving = "serving",
        /// Still running, but removed from DNS and port routing.
        Draining = "draining",
        /// Its host has been asked to remove it.
        Removing = "removing",
    }
}

impl Replica {
    /// Returns the state that its host last reported.
    pub fn state(&self) -> ReplicaState {
        self.report.as_ref().map_or(ReplicaState::Creating, |report| report.state)
    }

    /// Whether it was last reported running and, if it has a health check, healthy.
    pub fn is_ready(&self) -> bool {
        self.report.as_ref().is_some_and(is_ready)
    }

    /// When its state or health last changed, or its container last started.
    pub fn state_since(&self) -> RunningTime {
        self.history.state_since.or(self.reported_since).unwrap_or(self.phase_since)
    }

    /// Since when it has not been ready; `None` if it is ready or has not been reported.
    pub fn down_since(&self) -> Option<RunningTime> {
        if self.is_ready() {
            return None;
        }
        self.history.down_since.or(self.reported_since)
    }

    /// When its container started, if it runs and has not been ready since.
    pub const fn starting_since(&self) -> Option<RunningTime> {
        self.history.starting_since
    }

    /// The TCP ports on which its container accepts connections from outside.
    pub fn open_ports(&self) -> BTreeSet<u16> {
        self.report.as_ref().map(|report| open_ports(&report.listeners)).unwrap_or_default()
    }

    /// When the engine last restarted it after a crash.
    pub fn last_restart(&self) -> Option<RunningTime> {
        self.history.restarted_at.last().copied()
    }

    /// If it is crash-looping, when the loop began. The loop ends once the replica has stayed up for
    /// as long as those restarts took, so a slow loop has no gaps and a quick one clears quickly.
    pub fn crash_loop_since(&self, now: RunningTime) -> Option<RunningTime> {
        self.history.crash_loop_since(self.report.as_ref(), now)
    }

    /// Like [`Self::crash_loop_since`], but ignores the restarts before `from`.
    pub fn crash_loop_after(&self, from: RunningTime, now: RunningTime) -> Option<RunningTime> {
        let began_at = self.crash_loop_since(now)?;
        if self.history.restarted_at.iter().any(|at| *at < from) {
            return None;
        }
        Some(began_at.max(from))
    }

    /// Whether it has exited with 0 and its release counts that as success.
    pub fn is_completed(&self, release: &super::Release) -> bool {
        if self.is_ready() {
            return false;
        }
        // A one-shot replica only reaches these phases by completing, regardless of its container's later state.
        if release.spec.one_shot && matches!(self.phase, Phase::Serving | Phase::Draining) {
            return true;
        }
        let Some(report) = &self.report else { return false };
        let has_succeeded = report.state == ReplicaState::Exited && report.exit_code == Some(0);
        has_succeeded && release.spec.can_complete()
    }

    /// The latest results of its domain probes.
    pub fn probes(&self) -> impl Iterator<Item = &ProbeResult> {
        self.report.iter().flat_map(|report| &report.probes)
    }

    /// Since when one of its probes has failed.
    pub fn probe_failing_since(&self, result: &ProbeResult) -> RunningTime {
        let recorded = self.history.probes_failing_since.get(&route_key(&result.domain, result.port));
        recorded.copied().unwrap_or_else(|| self.state_since())
    }

    /// Whether it has a health check.
    pub fn has_health_check(&self) -> bool {
        self.report.as_ref().is_some_and(|report| report.health != HealthState::None)
    }

    /// Whether its host has created a container for it, in any state.
    pub fn has_container(&self) -> bool {
        self.report.as_ref().is_some_and(|report| report.container_id.is_some())
    }

    /// Whether it is starting or serving, rather than being retired.
    pub fn is_active(&self) -> bool {
        self.is_pending() || self.phase == Phase::Serving
    }

    /// Whether it has not served yet.
    pub fn is_pending(&self) -> bool {
        matches!(self.phase, Phase::Preparing | Phase::Starting)
    }
}
