//! Per-agent state kept beside the OpAMP session: session number, pending write, poll cadence and desired
//! configuration. Kept small, since a server may hold 100,000 agents.

use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use fleet_model::assignment::delivery::bit;
use fleet_model::health::unhealthy_components;
use fleet_model::remote_config::awaited_exporters;
use fleet_model::state::PollGap;
use fleet_plan::OfferedCredential;
use fleet_store::AgentWrite;
use model::RunningTime;
use opamp_proto::Moment;
use opamp_proto::glance::HealthOutline;
use opamp_proto::server::Kept;
use opamp_proto::wire::{ComponentHealth, Message as _};
use server_base::lock;
use tokio::time::Instant;

use crate::configs::config_tracker::sanitize_text;
use crate::configs::late_statuses::StatusDeadline;
use crate::configs::pair::PairState;
use crate::configs::{ConfigTracker, Offers};

/// Application state of a live agent.
#[derive(Debug, Default)]
pub struct AgentState {
    /// The number of the session on this server; 0 before the agent was admitted.
    session: AtomicU64,
    /// When the session began, on both clocks.
    since: Mutex<Option<(RunningTime, Instant)>>,
    /// Whether the first report was written with the enrolment.
    enrolled: AtomicBool,
    pub(crate) status_deadline: StatusDeadline,
    silent: AtomicBool,
    /// 0: not reported; 1: unhealthy; 2: healthy.
    health: AtomicU8,
    /// Whether its health shows a Muster supervisor with nothing to run.
    idle: AtomicBool,
    /// Its health status, while that says that a Muster supervisor defers a restart.
    deferral: Mutex<Option<Box<str>>>,
    /// The start time in its health report; 0 for none.
    started: AtomicU64,
    has_components: AtomicBool,
    unhealthy_components: AtomicU64,
    /// Whether it has the custom capabilities of Muster's supervisor.
    pub(crate) is_supervised: AtomicBool,
    pub(crate) validates: AtomicBool,
    pub(crate) relays_metrics: AtomicBool,
    pub(crate) reports_usage: AtomicBool,
    pending: Mutex<Option<Arc<AgentWrite>>>,
    /// One more than the moment of its last message as of the last silence check; 0 before the first.
    checked: AtomicU64,
    poll_gap: Mutex<PollGap>,
    /// Whether its placement is an offer that it has not applied, for reading without the tracker's lock.
    pub(crate) is_unapplied: AtomicBool,
    config_tracker: Mutex<Option<Box<ConfigTracker>>>,
    offers: Mutex<Option<Box<Offers>>>,
    pair: Mutex<Option<Box<PairState>>>,
    /// The parts that follow the database again after it lost changes, each with the time of the loss.
    pub(crate) recovered: Mutex<Box<[(i64, RunningTime)]>>,
    /// Whether it keeps a configuration that differs from such a database.
    pub(crate) keeps_config: AtomicBool,
    unapproved: AtomicBool,
    /// The trust generation at the time of admission.
    pub(crate) trust_generation: AtomicU64,
    /// Digests of the last effective configuration that contained secrets: as reported, and as stored.
    scrubbed: Mutex<Option<Box<[Kept; 2]>>>,
}

/// The last error of the upstream supervisor when it is stopped.
const SUPERVISOR_STOPPED: &str = "Supervisor is shutdown";

impl AgentState {
    /// Records the agent's admission. `enrolled` means that its first report is already stored.
    pub(crate) fn admit(&self, session: u64, since: RunningTime, enrolled: bool) {
        *lock(&self.since) = Some((since, Instant::now()));
        self.enrolled.store(enrolled, Ordering::Relaxed);
        self.session.store(session, Ordering::Release);
    }

    pub(crate) fn session(&self) -> u64 {
        self.session.load(Ordering::Acquire)
    }

    /// When the session began.
    pub(crate) fn since(&self) -> RunningTime {
        lock(&self.since).map(|(at, _)| at).unwrap_or_default()
    }

    pub(crate) fn connected_for(&self) -> Duration {
        lock(&self.since).map(|(_, at)| at.elapsed()).unwrap_or_default()
    }

    /// Whether the first report was written with the enrolment.
    pub(crate) fn was_enrolled(&self) -> bool {
        self.enrolled.load(Ordering::Relaxed)
    }

    pub(crate) fn keeps_config(&self) -> bool {
        self.keeps_config.load(Ordering::Relaxed)
    }

    /// Whether the agent is overdue.
    pub(crate) fn is_silent(&self) -> bool {
        self.silent.load(Ordering::Relaxed)
    }

    /// Sets whether it is overdue. Returns whether the value changed.
    pub(crate) fn set_silent(&self, silent: bool) -> bool {
        self.silent.swap(silent, Ordering::Relaxed) != silent
    }

    /// Whether it last reported itself healthy.
    pub(crate) fn health(&self) -> Option<bool> {
        match self.health.load(Ordering::Relaxed) {
            0 => None,
            number => Some(number == 2),
        }
    }

    /// The start time in its last health report, in nanoseconds; 0 for none.
    pub(crate) fn started(&self) -> u64 {
        self.started.load(Ordering::Relaxed)
    }

    /// Whether its supervisor reports that it has nothing to run.
    pub(crate) fn is_idle(&self) -> bool {
        self.idle.load(Ordering::Relaxed)
    }

    pub(crate) fn deferral(&self) -> Option<Box<str>> {
        lock(&self.deferral).clone()
    }

    /// The set of its unhealthy components; `None` if it reports no components.
    pub(crate) fn unhealthy_components(&self) -> Option<u64> {
        self.has_components.load(Ordering::Relaxed).then(|| self.unhealthy_components.load(Ordering::Relaxed))
    }

    /// Records an encoded ComponentHealth. A Collector and the upstream supervisor report themselves unhealthy during a
    /// graceful shutdown, which does not count as lost health. After a crash, the supervisor reports the cause.
    pub(crate) fn set_health(&self, encoded: &[u8]) {
        let Ok(health) = HealthOutline::decode(encoded) else {
            return self.health.store(0, Ordering::Relaxed);
        };
        let is_stopping = !health.healthy
            && match (health.status.as_str(), health.last_error.as_str()) {
                ("StatusStopping" | "StatusStopped", _) | (_, SUPERVISOR_STOPPED) => true,
                ("", "") => health.start_time_unix_nano == 0 && self.started() != 0,
                _ => false,
            };
        if is_stopping && self.health().is_some() {
            return;
        }
        self.health.store(1 + u8::from(health.healthy), Ordering::Relaxed);
        self.started.store(health.start_time_unix_nano, Ordering::Relaxed);
        self.idle.store(self.started() == 0 && health.status == "no configuration", Ordering::Relaxed);
        let is_deferring = awaited_exporters(&health.status).next().is_some();
        *lock(&self.deferral) = is_deferring.then(|| sanitize_text(&health.status).into());
        // Most reports have no unhealthy component, and so need no names.
        let components = health.components_healthy();
        let tree = (components == Some(false)).then(|| ComponentHealth::decode(encoded).ok()).flatten();
        let unhealthy = tree.iter().flat_map(unhealthy_components).fold(0, |set, path| set | bit(&[&path]));
        self.unhealthy_components.store(unhealthy, Ordering::Relaxed);
        self.has_components.store(components.is_some(), Ordering::Relaxed);
    }

    /// Locks its desired configuration and status.
    pub(crate) fn config_tracker(&self) -> MutexGuard<'_, Option<Box<ConfigTracker>>> {
        lock(&self.config_tracker)
    }

    /// Locks its packages and connection settings. Lock this before `config_tracker` and the session.
    pub(crate) fn offers(&self) -> MutexGuard<'_, Option<Box<Offers>>> {
        lock(&self.offers)
    }

    /// Locks what it is told about its build and configuration; `None` without the capability. Lock this after
    /// `offers` and `config_tracker`, and before the session.
    pub(crate) fn pair(&self) -> MutexGuard<'_, Option<Box<PairState>>> {
        lock(&self.pair)
    }

    /// Whether assignments apply to it.
    pub fn is_approved(&self) -> bool {
        !self.unapproved.load(Ordering::Acquire)
    }

    /// Takes effect with the first report, or with `Configs::reevaluate`.
    pub(crate) fn set_approved(&self, approved: bool) {
        self.unapproved.store(!approved, Ordering::Release);
    }

    /// Takes effect with the first report, or with `Configs::reevaluate`.
    pub(crate) fn set_credential(&self, credential: Option<Arc<OfferedCredential>>) {
        let mut offers = self.offers();
        if credential.is_some() || offers.is_some() {
            offers.get_or_insert_default().credential = credential;
        }
    }

    /// Records that an effective configuration is stored without its secrets.
    pub(crate) fn set_scrubbed(&self, reported: &[u8], stored: &[u8]) {
        let digests = [reported, stored].map(|bytes| Kept::of(bytes, false));
        *lock(&self.scrubbed) = Some(Box::new(digests));
    }

    /// Whether `stored` is the stored form of the `reported` effective configuration.
    pub(crate) fn is_stored_as(&self, reported: &Kept, stored: &[u8]) -> bool {
        let scrubbed = lock(&self.scrubbed);
        reported.is(stored) || scrubbed.as_deref().is_some_and(|[from, to]| from == reported && to.is(stored))
    }

    /// Locks its pending write.
    pub(crate) fn pending(&self) -> MutexGuard<'_, Option<Arc<AgentWrite>>> {
        lock(&self.pending)
    }

    /// Whether the last silence check has seen its message of this time.
    pub(crate) fn is_checked(&self, last_seen: Moment) -> bool {
        self.checked.load(Ordering::Relaxed) == last_seen.0 + 1
    }

    /// Records a silence check. Returns the time between this message and the one of the previous check, if they differ.
    pub(crate) fn set_checked(&self, last_seen: Moment) -> Option<Duration> {
        let before = Moment(self.checked.swap(last_seen.0 + 1, Ordering::Relaxed).checked_sub(1)?);
        (last_seen > before).then(|| last_seen.since(before))
    }

    /// Locks its usual time between messages.
    pub(crate) fn poll_gap(&self) -> MutexGuard<'_, PollGap> {
        lock(&self.poll_gap)
    }
}
