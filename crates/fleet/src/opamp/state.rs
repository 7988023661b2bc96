//! What is kept with each live agent beside its session: which session it is, what is not written yet, its rhythm, and
//! what it is to run. Small, since there is one for each of a hundred thousand agents.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use model::UnixMillis;
use model::assignment::delivery::bit;
use model::health::unhealthy_components;
use model::state::PollGap;
use opamp_proto::glance::HealthOutline;
use opamp_proto::server::Kept;
use opamp_proto::wire::{ComponentHealth, Message as _};
use store::AgentWrite;

use super::OfferedCredential;
use crate::configs::{Offers, Placed};

/// Kept with each live agent.
#[derive(Debug, Default)]
pub(crate) struct AgentState {
    /// The number of the session on this server; 0 before the agent was admitted.
    session: AtomicU64,
    since: AtomicI64,
    /// Whether the first report was written with the enrolment.
    enrolled: AtomicBool,
    silent: AtomicBool,
    /// 0: never said; 1: ill; 2: well.
    health: AtomicU8,
    /// Whether its health is that of our supervisor with nothing to run.
    idle: AtomicBool,
    /// The start time in its health report; 0 for none.
    started: AtomicU64,
    has_components: AtomicBool,
    unhealthy_components: AtomicU64,
    /// Whether it has our supervisor's custom capabilities.
    pub(crate) validates: AtomicBool,
    pub(crate) relays_metrics: AtomicBool,
    pending: Mutex<Option<Arc<AgentWrite>>>,
    rhythm: Mutex<Rhythm>,
    placed: Mutex<Option<Box<Placed>>>,
    offers: Mutex<Option<Box<Offers>>>,
    unapproved: AtomicBool,
    /// The generation of trust changes that its admission saw.
    pub(crate) trust_generation: AtomicU64,
    /// Digests of the last effective configuration that contained secrets: as reported, and as stored.
    scrubbed: Mutex<Option<Box<[Kept; 2]>>>,
}

/// The last error of the upstream supervisor when it is stopped.
const SUPERVISOR_STOPPED: &str = "Supervisor is shutdown";

/// When a polling agent comes.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Rhythm {
    /// When it was heard last, as far as the silence task looked.
    pub(crate) heard: UnixMillis,
    /// The gap that it keeps.
    pub(crate) gap: PollGap,
}

impl AgentState {
    /// The agent was admitted as this session; `enrolled`: its first report is written already.
    pub(crate) fn admit(&self, session: u64, since: UnixMillis, enrolled: bool) {
        self.since.store(since.0, Ordering::Relaxed);
        self.enrolled.store(enrolled, Ordering::Relaxed);
        self.session.store(session, Ordering::Release);
    }

    /// The number of the session.
    pub(crate) fn session(&self) -> u64 {
        self.session.load(Ordering::Acquire)
    }

    /// When the session began.
    pub(crate) fn since(&self) -> UnixMillis {
        UnixMillis(self.since.load(Ordering::Relaxed))
    }

    /// Whether the first report was written with the enrolment.
    pub(crate) fn was_enrolled(&self) -> bool {
        self.enrolled.load(Ordering::Relaxed)
    }

    /// Whether the agent is overdue.
    pub(crate) fn is_silent(&self) -> bool {
        self.silent.load(Ordering::Relaxed)
    }

    /// Notes whether it is overdue; whether that is news.
    pub(crate) fn set_silent(&self, silent: bool) -> bool {
        self.silent.swap(silent, Ordering::Relaxed) != silent
    }

    /// Whether it said last that it is well.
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

    /// The set of its unhealthy components; `None` if it reports no components.
    pub(crate) fn unhealthy_components(&self) -> Option<u64> {
        self.has_components.load(Ordering::Relaxed).then(|| self.unhealthy_components.load(Ordering::Relaxed))
    }

    /// Notes what an encoded ComponentHealth says. A Collector and the upstream supervisor report themselves unhealthy
    /// on their way to an orderly goodbye, which is no lost health; after a crash, the supervisor reports the cause.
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
        // Most reports have no unhealthy component, and so need no names.
        let components = health.components_healthy();
        let tree = (components == Some(false)).then(|| ComponentHealth::decode(encoded).ok()).flatten();
        let unhealthy = tree.iter().flat_map(unhealthy_components).fold(0, |set, path| set | bit(&[&path]));
        self.unhealthy_components.store(unhealthy, Ordering::Relaxed);
        self.has_components.store(components.is_some(), Ordering::Relaxed);
    }

    /// What it is to run, and how far it is.
    pub(crate) fn placed(&self) -> MutexGuard<'_, Option<Box<Placed>>> {
        self.placed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Its packages and connection settings. Lock this before [`Self::placed`] and the session.
    pub(crate) fn offers(&self) -> MutexGuard<'_, Option<Box<Offers>>> {
        server_base::lock(&self.offers)
    }

    /// Whether assignments apply to it.
    pub(crate) fn is_approved(&self) -> bool {
        !self.unapproved.load(Ordering::Acquire)
    }

    /// Takes effect with the first report, or with `Configs::reconsider`.
    pub(crate) fn set_approved(&self, approved: bool) {
        self.unapproved.store(!approved, Ordering::Release);
    }

    /// Takes effect with the first report, or with `Configs::reconsider`.
    pub(crate) fn set_credential(&self, credential: Option<Arc<OfferedCredential>>) {
        let mut offers = self.offers();
        if credential.is_some() || offers.is_some() {
            offers.get_or_insert_default().credential = credential;
        }
    }

    /// Notes that an effective configuration is stored without its secrets.
    pub(crate) fn set_scrubbed(&self, reported: &[u8], stored: &[u8]) {
        let digests = [reported, stored].map(|bytes| Kept::of(bytes, false));
        *self.scrubbed.lock().unwrap_or_else(PoisonError::into_inner) = Some(Box::new(digests));
    }

    /// Whether `stored` is the stored form of the `reported` effective configuration.
    pub(crate) fn is_stored_as(&self, reported: &Kept, stored: &[u8]) -> bool {
        let scrubbed = self.scrubbed.lock().unwrap_or_else(PoisonError::into_inner);
        reported.is(stored) || scrubbed.as_deref().is_some_and(|[from, to]| from == reported && to.is(stored))
    }

    /// What is not written yet.
    pub(crate) fn pending(&self) -> MutexGuard<'_, Option<Arc<AgentWrite>>> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Its rhythm.
    pub(crate) fn rhythm(&self) -> MutexGuard<'_, Rhythm> {
        self.rhythm.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
