//! Decides whether the Collector can restart without losing data, from its own metrics. It has no I/O and no clock.
//!
//! A Collector that shuts down drops the requests that wait for a retry, and tries each other queued request once. A
//! restart is therefore safe only while its exporters deliver, and only a new export can show that they still do.
//!
//! An exporter has a backlog if more is pending than its recent minimum, or if requests pile up behind its consumers.
//! After an interval in which it sent nothing, the backlog lasts until the queue is empty, or until it is near its earlier
//! level and the longest retry delay has passed. While a consumer is free, only the requests in flight count.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use agent_config::outline::{Outline, Queue};
use agent_config::sampling::component_type;
use fleet_model::assignment::delivery::{Counts, Report, Role, Signal};
use model::document::tree::Node;
use opamp_proto::{Moment, wire};

use crate::collector::CONFIG_FILE;
use crate::collector::link::METRICS_PATH;
use crate::plan::Files;

/// The longest delay between two retries with default settings. A request may wait this long after an outage ends.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(45);
/// The default `max_elapsed_time`. An exporter that sends nothing for this long drops data without any restart.
const MAX_ELAPSED_TIME: Duration = Duration::from_secs(300);
/// An export that is this late is not expected any more.
const EXPORT_MARGIN: Duration = Duration::from_secs(5);
/// Bounds the wait for an export if `own_metrics_interval` is long.
const MAX_EXPORT_WAIT: Duration = Duration::from_secs(30);
/// A queue that delivers but is longer than usual is normally gone sooner than this, and is not reported until then.
const REPORT_AFTER: Duration = Duration::from_secs(60);
/// The default `num_consumers`. More requests than this wait for a consumer only if the backend cannot keep up.
const CONSUMERS: u64 = 10;
/// Exporter types whose default is one consumer.
const SERIAL_EXPORTERS: [&str; 2] = ["awscloudwatchlogs", "prometheusremotewrite"];
/// Exporter types that have no backend.
const LOCAL_EXPORTERS: [&str; 3] = ["debug", "file", "nop"];

/// The exporters of a rendered configuration.
#[derive(Default)]
pub(crate) struct Exporters {
    root: Option<Arc<Node>>,
    section: Option<Arc<Node>>,
    outline: Outline,
    reports_metrics: bool,
}

impl Exporters {
    pub(crate) fn of(files: Option<&Files>) -> Self {
        let Some(body) = files.and_then(|files| files.get(CONFIG_FILE)) else { return Self::default() };
        let file = wire::AgentConfigFile { body: body.clone(), ..Default::default() };
        let config_map = [(CONFIG_FILE.to_owned(), file)].into();
        let root = crate::yaml::parse(body).ok().flatten();
        Self {
            section: root.as_ref().and_then(|root| root.get("exporters").cloned()),
            root,
            outline: Outline::of_wire(&wire::AgentConfigMap { config_map }),
            reports_metrics: String::from_utf8_lossy(body).contains(METRICS_PATH),
        }
    }

    /// The exporters that have a backend.
    fn remote(&self) -> impl Iterator<Item = &str> {
        let ids = self.section.iter().flat_map(|section| section.entries()).map(|entry| entry.key.as_str());
        ids.filter(|id| !LOCAL_EXPORTERS.contains(&id.split('/').next().unwrap_or_default()))
    }

    /// Whether `next` finds an exporter's queue on disk.
    fn hands_over(&self, next: &Self, id: &str) -> bool {
        let [old, new] =
            [self, next].map(|it| agent_config::edit::storage(it.root.as_ref()?, "exporters", id));
        old.is_some() && old == new
    }

    fn queue_setting(&self, id: &str, key: &str) -> Option<&str> {
        self.section.as_ref()?.at(&[id, "sending_queue", key])?.text()
    }

    /// Whether all that is queued and not in flight waits for its batch, since a free consumer would take anything else.
    /// The settings alone cannot tell: from Collector 0.171, exporters batch by default.
    fn only_fills_batches(&self, id: &str, counts: &Counts) -> bool {
        let is_batching = self.outline.queue(id) == Some(Queue::Batching);
        let Some(in_flight) = counts.in_flight else { return is_batching };
        let default = if SERIAL_EXPORTERS.contains(&component_type(id).as_str()) { 1 } else { CONSUMERS };
        let consumers: u64 =
            self.queue_setting(id, "num_consumers").and_then(|text| text.parse().ok()).unwrap_or(default);
        // A few consumers can all be busy while the next batch fills.
        in_flight < if is_batching { consumers.max(CONSUMERS) } else { consumers }
    }

    /// Whether requests pile up behind the ones in flight. That is unknown if the queue counts items or bytes.
    fn is_saturated(&self, id: &str, counts: &Counts) -> bool {
        self.queue_setting(id, "sizer").is_none_or(|sizer| sizer == "requests")
            && self.outline.queue(id) != Some(Queue::Persistent)
            && !self.only_fills_batches(id, counts)
            && counts.queued > Some(counts.in_flight.unwrap_or(CONSUMERS) + CONSUMERS)
    }

    /// Whether `next` removes the exporter, or changes its settings or its authenticator.
    fn is_changed_by(&self, next: &Self, id: &str) -> bool {
        let settings = |exporters: &Self| exporters.section.as_ref()?.get(id).cloned();
        self.outline.is_redirected_by(&next.outline, id)
            || settings(self).zip(settings(next)).is_some_and(|(old, new)| !old.is_equivalent(&new))
    }
}

/// The recent past of one exporter and signal.
#[derive(Default)]
struct History {
    sent: u64,
    last_sent: Option<Moment>,
    /// When it last had pending data and had sent none since the previous export. `None` once it has recovered.
    last_stall: Option<Moment>,
    /// The usual amount of pending data before that stall.
    before_stall: u64,
    pending: Vec<(Moment, u64)>,
    has_backlog: bool,
}

impl History {
    /// A busy exporter always has something pending, so only an amount above its recent minimum is a backlog.
    fn record(&mut self, now: Moment, has_sent: bool, pending: u64) {
        if has_sent {
            self.last_sent = Some(now);
        }
        let is_recent = |at: &Moment| now - *at < MAX_RETRY_DELAY;
        let usual = self.pending.iter().map(|(_, pending)| *pending).min().unwrap_or(0);
        if self.last_stall.is_none() {
            self.before_stall = usual;
        }
        // A long queue may take minutes to shrink to about its earlier level.
        let is_catching_up = pending / 2 > self.before_stall;
        self.last_stall = match pending {
            0 => None,
            _ if has_sent => self.last_stall.filter(|at| is_catching_up || is_recent(at)),
            _ => Some(now),
        };
        self.has_backlog = self.last_stall.is_some() || pending > usual;
        self.pending.retain(|(at, _)| is_recent(at));
        self.pending.push((now, pending));
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum DrainVerdict {
    Restart,
    /// The next export decides.
    Wait,
    /// These exporters do not deliver their backlog.
    Blocked(BTreeSet<String>),
}

/// The queues of a running Collector.
pub(crate) struct Queues {
    exporters: Exporters,
    interval: Duration,
    /// The time of the last export, or of the start.
    updated: Moment,
    /// Identifies the counters. The last export before a reload may arrive after it.
    counters_start: u64,
    histories: BTreeMap<(Box<str>, Signal), History>,
}

impl Queues {
    /// `None` if the configuration has no such queue, or does not export metrics every `interval`.
    pub(crate) fn new(now: Moment, exporters: Exporters, interval: Duration) -> Option<Self> {
        (exporters.reports_metrics && exporters.remote().next().is_some()).then(|| Self {
            exporters,
            interval,
            updated: now,
            counters_start: 0,
            histories: BTreeMap::new(),
        })
    }

    pub(crate) fn record(&mut self, now: Moment, report: &Report) {
        self.updated = now;
        if std::mem::replace(&mut self.counters_start, report.start) != report.start && !report.is_delta {
            self.histories.clear();
        }
        for ((_, id, signal), counts) in report.series.iter().filter(|(series, _)| series.0 == Role::Exporter)
        {
            // A shutdown sends the batch that is being filled.
            let pending = if self.exporters.only_fills_batches(id, counts) {
                counts.in_flight
            } else {
                counts.queued.max(counts.in_flight)
            };
            let history = self.histories.entry((id.clone(), *signal)).or_default();
            let before = std::mem::replace(&mut history.sent, counts.sent);
            let has_sent = counts.sent > if report.is_delta { 0 } else { before };
            history.record(now, has_sent, pending.unwrap_or(0));
            history.has_backlog |= self.exporters.is_saturated(id, counts);
        }
    }

    /// Judges a restart into `next` that has been ready since `since`.
    pub(crate) fn verdict(&self, now: Moment, since: Moment, next: &Exporters) -> DrainVerdict {
        if self.exporters.remote().all(|id| self.exporters.hands_over(next, id)) {
            return DrainVerdict::Restart;
        }
        let give_up = (self.updated + self.interval + EXPORT_MARGIN).min(since + MAX_EXPORT_WAIT);
        if self.updated <= since && now < give_up {
            return DrainVerdict::Wait;
        }
        // Waiting for an exporter that does not work at all would keep out the change that repairs it.
        let is_repaired = |id: &str, history: &History| {
            history.last_sent.is_none_or(|at| now - at >= MAX_ELAPSED_TIME)
                && self.exporters.is_changed_by(next, id)
        };
        let backlogs: Vec<_> = self
            .histories
            .iter()
            .filter(|((id, _), history)| {
                history.has_backlog && !is_repaired(id, history) && !self.exporters.hands_over(next, id)
            })
            .collect();
        if backlogs.is_empty() {
            DrainVerdict::Restart
        } else if now - since >= REPORT_AFTER || backlogs.iter().any(|(_, it)| it.last_stall.is_some()) {
            DrainVerdict::Blocked(backlogs.iter().map(|((id, _), _)| id.to_string()).collect())
        } else {
            DrainVerdict::Wait
        }
    }
}
