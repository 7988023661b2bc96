//! What a server finds out by watching a connected agent over time. Findings are stored, and change rarely: they hold
//! no counters, and no time that advances.

use std::time::Duration;

use model::RunningTime;
use serde::{Deserialize, Serialize};

use crate::assignment::delivery::{Delivery, Failure};
use crate::assignment::rollout::APPLY_TIMEOUT;

/// Own metrics are kept in memory, so a server needs this long to judge an agent that has just connected. It covers two
/// reports, and a scrape, at intervals of a minute.
const WARM_UP: Duration = Duration::from_mins(3);

/// Whether an agent's exporters deliver. Stored as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeliveryState {
    Delivering,
    Failing(Vec<Failure>),
    /// By this time its own metrics had stopped, or it was unhealthy and they showed no traffic.
    Stale(RunningTime),
    /// It runs pipelines, and nothing asks it for its own metrics.
    Unmeasured,
    /// It is a Bridge, and the pods of these resources are not ready.
    Unready(Vec<String>),
}

/// The stored findings about one agent.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Findings {
    /// `None` if its own metrics are not collected, or have shown no traffic.
    pub delivery: Option<DeliveryState>,
    /// Since when it has had an offer that it has not applied, once that is overdue.
    pub unapplied_since: Option<RunningTime>,
}

impl Findings {
    /// Whether they can make a condition false or unknown.
    pub fn is_adverse(&self) -> bool {
        self.unapplied_since.is_some()
            || self.delivery.as_ref().is_some_and(|state| *state != DeliveryState::Delivering)
    }
}

/// One look at a connected agent.
#[derive(Debug, Clone)]
pub struct Reading {
    pub connected_since: RunningTime,
    /// On the monotonic clock.
    pub connected_for: Duration,
    /// The judgement of its own metrics; `None` if this server has none.
    pub delivery: Option<Delivery>,
    /// Whether its own metrics should arrive.
    pub expects_metrics: bool,
    /// Whether it has an offer that it has neither applied nor rejected.
    pub is_unapplied: bool,
    pub is_unhealthy: bool,
    /// Whether it is a Collector that runs an assigned configuration with pipelines.
    pub runs_pipelines: bool,
    /// A Bridge's resources whose pods are not ready.
    pub unready: Vec<String>,
}

/// Turns one agent's readings into findings.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Monitor {
    /// What the database has.
    pub stored: Findings,
    /// Whether this server's metrics have shown the stored failure. Only then can they show its end at once.
    has_seen_failure: bool,
    /// The start of the connection in which this server's metrics have shown delivery. That ends its warm-up.
    warm_connection: Option<RunningTime>,
    unapplied_since: Option<RunningTime>,
}

impl Monitor {
    /// Continues from what the database has, which another server may have written.
    pub fn resume(&mut self, stored: Findings) {
        if self.stored != stored {
            *self = Self { unapplied_since: stored.unapplied_since, stored, ..Self::default() };
        }
    }

    /// Returns the findings to store, if they differ from the stored ones.
    pub fn observe(&mut self, reading: Reading, now: RunningTime) -> Option<Findings> {
        self.unapplied_since =
            reading.is_unapplied.then(|| self.unapplied_since.map_or(now, |since| since.min(now)));
        let unapplied_since = self.unapplied_since.filter(|since| now.since(*since) >= APPLY_TIMEOUT);
        let findings = Findings { delivery: self.delivery(reading, now), unapplied_since };
        self.warm_connection.take_if(|_| findings.delivery.is_none());
        self.has_seen_failure &= matches!(findings.delivery, Some(DeliveryState::Failing(_)));
        (findings != self.stored).then_some(findings)
    }

    fn delivery(&mut self, reading: Reading, now: RunningTime) -> Option<DeliveryState> {
        if !reading.unready.is_empty() {
            return Some(DeliveryState::Unready(reading.unready));
        }
        if reading.runs_pipelines && !reading.expects_metrics {
            return Some(DeliveryState::Unmeasured);
        }
        let is_measured =
            |state: &&DeliveryState| !matches!(state, DeliveryState::Unmeasured | DeliveryState::Unready(_));
        let stored = self.stored.delivery.as_ref().filter(is_measured);
        let is_warming_up = reading.connected_for < WARM_UP;
        let is_warm = self.warm_connection == Some(reading.connected_since);
        // A Collector that fails at every start still exports its own metrics, without any traffic.
        let delivery =
            reading.delivery.filter(|delivery| !(reading.is_unhealthy && matches!(delivery, Delivery::Idle)));
        match (delivery, stored) {
            (Some(Delivery::Failing(mut failures)), _) => {
                self.has_seen_failure = true;
                if let Some(DeliveryState::Failing(known)) = stored {
                    for new in &mut failures {
                        let same =
                            known.iter().find(|old| old.exporter == new.exporter && old.signal == new.signal);
                        new.since = same.map_or(new.since, |old| old.since);
                        // An error may name another port or count each time, which is not worth a write.
                        let words =
                            |failure: &Failure| failure.error.replace(|c: char| c.is_ascii_digit(), "");
                        if let Some(same) =
                            same.filter(|old| old.cause == new.cause && words(old) == words(new))
                        {
                            new.error.clone_from(&same.error);
                        }
                    }
                }
                Some(DeliveryState::Failing(failures))
            }
            (_, Some(DeliveryState::Failing(_))) if is_warming_up && !self.has_seen_failure => {
                stored.cloned()
            }
            (Some(Delivery::Delivering), _) | (Some(Delivery::Idle), Some(DeliveryState::Delivering)) => {
                self.warm_connection = Some(reading.connected_since);
                Some(DeliveryState::Delivering)
            }
            (Some(Delivery::Idle), _) | (_, None) => None,
            _ if is_warming_up && !is_warm => stored.cloned(),
            _ if !reading.expects_metrics => None,
            (_, Some(DeliveryState::Stale(_))) => stored.cloned(),
            _ => Some(DeliveryState::Stale(now)),
        }
    }
}
