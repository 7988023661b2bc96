//! One component's traffic of one signal: its last success, any failure since, and how regularly it has data.
//!
//! An exporter counts items as sent or failed only after its retries, which last five minutes by default. Until then,
//! only its queue size and its requests in flight show that something is wrong.

use std::time::Duration;

use model::time::RunningTime;
use serde::{Deserialize, Serialize};

use super::{Cause, Flow, Role, Signal, Span, stream_key};

/// How long a failure lasts after its first report before it counts. One slow export does not.
const FAILURE_DELAY: Duration = Duration::from_secs(15);
/// The tolerated share of refused and failed items, beyond the usual one.
pub(super) const LOSS_MARGIN: f64 = 0.1;

/// What a component has counted. The Collector omits a counter until its first increment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    pub accepted: u64,
    pub refused: u64,
    pub sent: u64,
    pub failed: u64,
    /// The part of `failed` that an exporter's queue did not take.
    #[serde(default)]
    pub unqueued: u64,
    /// A gauge: the size of an exporter's queue, if it has one.
    pub queued: Option<u64>,
    /// A gauge: the requests that an exporter is sending or retrying. Older Collectors do not report it.
    pub in_flight: Option<u64>,
}

impl Counts {
    /// Combines the counters, and keeps these gauges.
    fn combine(self, other: Self, operation: fn(u64, u64) -> u64) -> Self {
        Self {
            accepted: operation(self.accepted, other.accepted),
            refused: operation(self.refused, other.refused),
            sent: operation(self.sent, other.sent),
            failed: operation(self.failed, other.failed),
            unqueued: operation(self.unqueued, other.unqueued),
            ..self
        }
    }

    /// Whether an exporter has unanswered requests. Data that only waits for its batch to fill is not in flight.
    pub(super) fn is_retrying(&self) -> bool {
        self.in_flight.or(self.queued).is_some_and(|count| count > 0)
    }
}

/// A stream's failures since its last success.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Streak {
    pub(super) cause: Cause,
    /// The first and the latest interval with a failure.
    pub(super) first: Span,
    pub(super) last: Span,
    /// The time since the first, on the agent's clock.
    lasted: Duration,
}

impl Streak {
    pub(super) fn is_confirmed(&self) -> bool {
        self.lasted >= FAILURE_DELAY
    }
}

/// Moving averages of a stream's items since the Collector started, in thousandths per second.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Rate {
    /// Over five minutes.
    pub(super) usual: u32,
    /// The standard deviation of one report from that.
    pub(super) deviation: u32,
    /// Over half a minute.
    pub(super) recent: u32,
}

impl Rate {
    /// Adds a report of this `length`, which ends after `uptime`.
    pub(super) fn record(&mut self, items: u64, length: Duration, uptime: Duration) {
        let seconds = length.as_secs_f64().max(0.1);
        let weight = |memory: f64| seconds / uptime.as_secs_f64().min(memory).max(seconds);
        let rate = 1000.0 * items as f64 / seconds;
        let slow = weight(300.0);
        let step = rate - f64::from(self.usual);
        let variance = (1.0 - slow) * (f64::from(self.deviation).powi(2) + slow * step * step);
        self.deviation = variance.sqrt() as u32;
        self.usual = (f64::from(self.usual) + slow * step) as u32;
        self.recent = (f64::from(self.recent) + weight(30.0) * (rate - f64::from(self.recent))) as u32;
    }
}

/// The state of one component for one signal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Stream {
    pub(super) role: Role,
    pub(super) id: Box<str>,
    pub(super) signal: Signal,
    /// A hash of the three fields above, which stands for them in a baseline.
    pub(super) key: u16,
    /// Whether the running Collector reports it.
    pub(super) is_present: bool,
    /// Whether it has reported a queue since the Collector started. The report of a shutdown has none.
    #[serde(default)]
    pub(super) has_queue: bool,
    /// Since the Collector started.
    pub(super) total: Counts,
    /// In the latest interval.
    pub(super) increase: Counts,
    /// One bit for each report in which it handled items; the lowest is the latest.
    pub(super) history: u64,
    /// The same for the reports in which it refused items or failed to export some.
    #[serde(default)]
    pub(super) loss_history: u64,
    /// The last interval in which a receiver accepted items, or an exporter sent most of them.
    pub(super) success: Option<Span>,
    /// Whether it has had a success since the Collector started.
    pub(super) has_succeeded: bool,
    pub(super) failure: Option<Streak>,
    /// Whether it lost a notable share in the last interval in which it handled items.
    pub(super) is_lossy: bool,
    /// The last report in which it had queued data and sent none, and the last in which that was not so.
    pub(super) backlog_at: Option<RunningTime>,
    pub(super) drained_at: Option<RunningTime>,
    pub(super) rate: Rate,
}

impl Stream {
    pub(super) fn new(role: Role, id: Box<str>, signal: Signal) -> Self {
        Self {
            role,
            key: stream_key(role, &id, signal),
            id,
            signal,
            is_present: false,
            has_queue: false,
            total: Counts::default(),
            increase: Counts::default(),
            history: 0,
            loss_history: 0,
            success: None,
            has_succeeded: false,
            failure: None,
            is_lossy: false,
            backlog_at: None,
            drained_at: None,
            rate: Rate::default(),
        }
    }

    /// Whether it exports to a backend. What the others print proves nothing about delivery.
    pub(super) fn is_backend(&self) -> bool {
        let kind = self.id.split_once('/').map_or(&*self.id, |(kind, _)| kind);
        self.role == Role::Exporter && !matches!(kind, "debug" | "logging" | "nop")
    }

    /// The items that a receiver has taken, or that an exporter is done with.
    pub(super) fn handled(&self, counts: &Counts) -> u64 {
        if self.role == Role::Exporter { counts.sent.saturating_add(counts.failed) } else { counts.accepted }
    }

    /// Whether the gate waits for it.
    pub(super) fn is_watched(&self) -> bool {
        self.role == Role::Receiver || self.is_backend()
    }

    /// Whether it has lost items in its last 64 reports, or is about to.
    pub(super) fn has_lost_lately(&self) -> bool {
        self.loss_history != 0 || self.failure.is_some_and(|streak| streak.is_confirmed())
    }

    /// The Collector has restarted. A failure outlives that: only a success ends it.
    pub(super) fn restart(&mut self) {
        self.total = Counts::default();
        self.has_queue = false;
        self.has_succeeded = false;
        self.rate = Rate::default();
    }

    /// Applies one report; `counts` is `None` if the report omits this stream.
    pub(super) fn count(&mut self, counts: Option<Counts>, is_delta: bool) {
        // A report of deltas omits every counter that has not changed.
        let is_resting = is_delta && self.is_present && self.total.queued.is_none() && self.history != 0;
        self.is_present = counts.is_some() || is_resting;
        let counts = counts.unwrap_or_default();
        self.has_queue |= counts.queued.is_some();
        self.increase = if is_delta { counts } else { counts.combine(self.total, u64::saturating_sub) };
        self.total = self.increase.combine(self.total, u64::saturating_add);
        let flow = Flow::of(&self.increase);
        let is_active = flow != Flow::default();
        self.history = (self.history << 1) | u64::from(is_active);
        self.loss_history = (self.loss_history << 1) | u64::from(flow.lost > 0);
        if is_active {
            self.is_lossy = Flow { sent: flow.sent.max(flow.accepted), ..flow }.loss() > LOSS_MARGIN;
        }
    }

    /// Records the success or failure in the latest counts, which cover `span`.
    pub(super) fn classify(&mut self, span: Span) {
        let Counts { accepted, refused, sent, failed, queued, .. } = self.increase;
        if sent == 0 && queued > Some(0) {
            self.backlog_at = Some(span.to);
        } else {
            self.drained_at = Some(span.to);
        }
        let cause = if failed > sent {
            Some(Cause::Rejected)
        } else if refused > 0 && accepted == 0 {
            Some(Cause::Refused)
        } else {
            (sent == 0 && self.increase.is_retrying()).then_some(Cause::Stalled)
        };
        match (cause, &mut self.failure) {
            (Some(cause), Some(streak)) => {
                *streak = Streak { cause, last: span, lasted: streak.lasted + span.length(), ..*streak };
            }
            (Some(cause), None) => {
                self.failure = Some(Streak { cause, first: span, last: span, lasted: Duration::ZERO });
            }
            (None, _) if accepted > 0 || sent > 0 => {
                self.success = Some(span);
                self.has_succeeded = true;
                self.failure = None;
            }
            (None, _) if !self.is_present => self.failure = None,
            // The other causes do not age while nothing happens: they may have been one slow or bad request.
            (None, Some(streak)) if streak.cause == Cause::Rejected => streak.lasted += span.length(),
            (None, _) => {}
        }
    }

    /// Like `classify`, for counts that cover a long time: they cannot say whether an exporter that has sent something
    /// still does.
    pub(super) fn classify_lifetime(&mut self, now: RunningTime) {
        self.is_lossy = false;
        if self.increase.accepted > 0 || self.increase.sent > 0 {
            self.has_succeeded = true;
            self.backlog_at = Some(now).filter(|_| self.increase.queued > Some(0));
            self.drained_at = Some(now);
        } else {
            self.classify(Span { from: now, to: now });
        }
    }

    /// The number of reports from one scrape or batch to the next, if they are regular: most gaps are within one
    /// report of the longest, and the next is not overdue.
    pub(super) fn period(&self) -> Option<u32> {
        let active: Vec<u32> = (0..u64::BITS).filter(|bit| (self.history >> bit) & 1 == 1).collect();
        let gaps: Vec<u32> = active.windows(2).map(|pair| pair[1] - pair[0]).collect();
        let longest = *gaps.iter().max()?;
        let similar = gaps.iter().filter(|gap| **gap + 1 >= longest).count();
        (similar >= 2 && similar * 2 > gaps.len() && active[0] <= longest).then_some(longest)
    }
}
