//! Fleet metrics for the Prometheus page.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fleet_store::EnrolOutcome;
use opamp_server::Transport;
use opamp_server::traffic::Traffic;
use prometheus_client::metrics::histogram::Histogram;
use server_base::clock;

use crate::runtime::Runtime;

/// Histogram bucket bounds, in seconds. A commit takes milliseconds, or seconds on a failing disk.
const DURATION_BUCKETS: [f64; 10] = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.5, 2.0, 10.0];

/// Label values for enrolment outcomes.
pub const OUTCOMES: [&str; 4] = ["enrolled", "known", "rebound", "refused"];

/// Control plane counters. Message counters belong to the OpAMP server.
#[derive(Debug)]
pub struct Counters {
    /// Enrolments, in the order of [`OUTCOMES`].
    pub enrolments: [AtomicU64; OUTCOMES.len()],
    /// How often the gates, or a reply to the leader, have looked at an agent.
    pub agent_checks: AtomicU64,
    /// Duration of write-behind commits.
    pub batch: Histogram,
    /// Duration of enrolment commits.
    pub enrolment: Histogram,
}

impl Default for Counters {
    fn default() -> Self {
        Self {
            enrolments: Default::default(),
            agent_checks: AtomicU64::new(0),
            batch: Histogram::new(DURATION_BUCKETS),
            enrolment: Histogram::new(DURATION_BUCKETS),
        }
    }
}

impl Counters {
    /// Records an enrolment attempt and its store latency.
    pub(crate) fn record_enrolment(&self, outcome: EnrolOutcome, duration: Duration) {
        let index = match outcome {
            EnrolOutcome::Enrolled => 0,
            EnrolOutcome::Known => 1,
            EnrolOutcome::Rebound { .. } => 2,
            _ => 3,
        };
        self.enrolments[index].fetch_add(1, Ordering::Relaxed);
        self.enrolment.observe(duration.as_secs_f64());
    }

    pub(crate) fn record_agent_checks(&self, agents: usize) {
        self.agent_checks.fetch_add(agents as u64, Ordering::Relaxed);
    }

    /// Records the duration of a write-behind commit.
    pub(crate) fn record_batch(&self, duration: Duration) {
        self.batch.observe(duration.as_secs_f64());
    }
}

/// A view of the OpAMP endpoint's metrics.
#[derive(Debug, Clone)]
pub struct Metrics(pub(crate) Runtime);

impl Metrics {
    /// Enrolment and write counters.
    pub fn counters(&self) -> &Counters {
        &self.0.server.handler().counters
    }

    /// Message and byte counters.
    pub fn traffic(&self) -> &Traffic {
        self.0.server.traffic()
    }

    /// Admission control.
    pub fn admission(&self) -> &opamp_server::Admission {
        self.0.server.admission()
    }

    /// Open WebSocket connections.
    pub fn websockets(&self) -> usize {
        self.0.server.websockets()
    }

    /// Live sessions over WebSocket and over HTTP.
    pub fn sessions(&self) -> [u64; 2] {
        let mut sessions = [0; 2];
        self.0
            .server
            .agents()
            .for_each(|agent| sessions[usize::from(agent.transport() == Transport::Http)] += 1);
        sessions
    }

    /// The size in bytes and the age of the reports that are not stored yet.
    pub fn write_backlog(&self) -> (u64, Duration) {
        let write_queue = &self.0.server.handler().write_queue;
        (write_queue.pending_bytes() as u64, write_queue.oldest_pending_age(clock::now()))
    }

    /// Whether the last attempt to store reports failed.
    pub fn writes_failing(&self) -> bool {
        self.0.server.handler().write_queue.is_failing()
    }
}
