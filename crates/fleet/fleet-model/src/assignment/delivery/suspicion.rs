//! One symptom of an updated agent, and whether the revision is to blame for it.
//!
//! A symptom must span two reports and the confirmation time. The witnesses then decide. In an outage, the stage waits
//! without a limit. If they deliver, the agent fails once its exporter has had time to retry, unless it alone was
//! failing before the update. If they have had nothing to send, it waits for a limited time. Without any witness it
//! fails, unless the cause may be older than the revision. Traffic that the witnesses have lost too is no fault.

use std::fmt;
use std::time::Duration;

use model::time::RunningTime;

use super::witnesses::{Group, Testimony, Witnesses};
use super::{MAX_RETRY_DELAY, Signal, Span, Update, Verdict};

/// How delivery has stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Symptom {
    /// An exporter's requests get no answer.
    Stalled,
    /// An exporter's requests fail.
    Rejected,
    /// A backend answers with a partial success, which the counters take for a whole one.
    Discarded,
    /// A receiver cannot open a file, and gets no data.
    Unreadable,
    /// A larger share of a signal is refused or dropped.
    Loss,
    /// Items are accepted, but almost none are sent. Holds the drop in volume, in percent.
    Undelivered(u8),
    /// An exporter gets no data.
    Starved,
    /// A receiver gets no data.
    Idle,
    /// No exporter of a signal is left.
    Removed,
}

/// What else the agent's own past and present say about a symptom.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Evidence {
    /// The first and the latest interval with the symptom.
    pub(super) first: Span,
    pub(super) last: Span,
    /// Whether data may be waiting for a retry.
    pub(super) is_retrying: bool,
    /// Whether this stream or signal has worked on the revision.
    pub(super) has_worked: bool,
    /// Whether the cause may be older than the revision: an exporter was failing before it, or it changed none.
    pub(super) may_predate: bool,
    /// Whether this exporter had been failing for a while.
    pub(super) is_chronic: bool,
}

/// A symptom that has not ended.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Suspicion {
    pub(super) symptom: Symptom,
    pub(super) signal: Signal,
    pub(super) group: Group,
    /// The component's ID, if the symptom has one and it is known.
    pub(super) component: Option<Box<str>>,
    /// What the component logged.
    pub(super) error: Option<String>,
    pub(super) evidence: Evidence,
    /// When the witnesses last showed an outage.
    pub(super) outage_at: Option<RunningTime>,
    /// Since when nothing excuses the symptom.
    unexcused_since: Option<RunningTime>,
}

/// It omits what the component logged.
impl fmt::Display for Suspicion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = match self.symptom {
            Symptom::Stalled => "it stopped delivering: an exporter queues data and sends none",
            Symptom::Rejected => "it stopped delivering: an exporter's requests fail",
            Symptom::Discarded => "its backend discards data since the update",
            Symptom::Unreadable => "a receiver cannot read a file and gets no data",
            Symptom::Loss => "it refuses or drops more data than before the update",
            Symptom::Undelivered(_) => {
                "it stopped delivering: it accepts data and sends under 10% of the expected volume"
            }
            Symptom::Starved => "it stopped delivering: an exporter no longer gets data",
            Symptom::Idle => "it stopped delivering: a receiver no longer gets data",
            Symptom::Removed => "it stopped delivering: a pipeline is gone",
        };
        write!(f, "{reason} ({}", self.signal.as_str())?;
        match &self.component {
            Some(id) if matches!(self.symptom, Symptom::Idle | Symptom::Unreadable) => {
                write!(f, " from {id})")
            }
            Some(id) => write!(f, " to {id})"),
            None => f.write_str(")"),
        }
    }
}

impl Suspicion {
    pub(super) const fn new(symptom: Symptom, signal: Signal, group: Group, evidence: Evidence) -> Self {
        Self {
            symptom,
            signal,
            group,
            component: None,
            error: None,
            evidence,
            outage_at: None,
            unexcused_since: None,
        }
    }

    /// Takes over the timers of the same suspicion from the previous report.
    pub(super) fn continue_from(&mut self, earlier: &[Self]) {
        if let Some(same) =
            earlier.iter().find(|old| old.group == self.group && old.is_quiet() == self.is_quiet())
        {
            self.outage_at = same.outage_at;
            self.unexcused_since = same.unexcused_since;
        }
    }

    /// Whether the symptom is a lack of traffic, rather than a failure to send it.
    const fn is_quiet(&self) -> bool {
        matches!(self.symptom, Symptom::Starved | Symptom::Idle | Symptom::Removed)
    }

    /// The drop in volume that an operator can accept, in percent.
    pub(super) const fn drop_percent(&self) -> u8 {
        match self.symptom {
            Symptom::Undelivered(percent) => percent,
            _ if self.is_quiet() => 100,
            _ => 0,
        }
    }

    pub(super) fn judge(&mut self, witnesses: &Witnesses, update: &Update, now: RunningTime) -> Verdict {
        if self.symptom == Symptom::Removed {
            return Verdict::Failing;
        }
        match self.group {
            Group::Stream(key) if self.is_quiet() => self.judge_quiet(key, witnesses),
            _ => self.judge_failure(witnesses, update, now),
        }
    }

    /// A stream's wait has ended without traffic. That is no fault if the traffic ended for the others too.
    fn judge_quiet(&self, key: u16, witnesses: &Witnesses) -> Verdict {
        let since = self.evidence.last.from;
        if witnesses.testimony(&[self.group], since) == Testimony::Outage {
            Verdict::Outage
        } else if !witnesses.share_quiet(key, since) {
            Verdict::Failing
        } else if self.evidence.has_worked {
            Verdict::Delivering
        } else {
            Verdict::NotJudged
        }
    }

    /// The revision is blamed only for a failure that happens while the backend is known to work, or that nobody else
    /// could have seen.
    fn judge_failure(&mut self, witnesses: &Witnesses, update: &Update, now: RunningTime) -> Verdict {
        let Evidence { first, last, has_worked, may_predate, is_chronic, .. } = self.evidence;
        let groups = [self.group, Group::Signal(self.signal), Group::Exporters];
        let waiting_since = self.outage_at.unwrap_or(first.to);
        let limit = update.wait_limit();
        let testimony = witnesses.testimony(&groups, first.to);
        let is_outage = match testimony {
            Testimony::Outage => true,
            Testimony::NoWitness => may_predate && now.since(last.to) < limit,
            Testimony::Undecided if now.since(waiting_since) < limit => {
                self.unexcused_since = None;
                return Verdict::AwaitingTraffic;
            }
            Testimony::Undecided | Testimony::Working => false,
        };
        if is_outage {
            self.outage_at = Some(now);
            self.unexcused_since = None;
            return Verdict::Outage;
        }
        let excuse_end = if testimony == Testimony::Working { now } else { waiting_since };
        let unexcused = *self.unexcused_since.get_or_insert(excuse_end);
        if self.has_lasted(update) && last.from >= unexcused.after(self.retry_delay(update)) {
            // An exporter that failed while the others worked has a fault of its own, which hides any of the revision.
            let has_own_fault = is_chronic && self.outage_at.is_none();
            return if has_own_fault { Verdict::NotJudged } else { Verdict::Failing };
        }
        if now.since(last.to.max(unexcused)) < limit {
            let is_current = now.since(last.to) <= last.length() * 2;
            return if is_current { Verdict::Pending } else { Verdict::AwaitingTraffic };
        }
        // No more data came, so the attempts so far are all the evidence.
        let is_excused =
            has_worked || may_predate || self.outage_at.is_some() || testimony != Testimony::Working;
        if is_excused { Verdict::NotJudged } else { Verdict::Failing }
    }

    /// Whether the symptom spans several reports and the confirmation time.
    fn has_lasted(&self, update: &Update) -> bool {
        let Evidence { first, last, .. } = self.evidence;
        // Buffering can explain late data, but not an error.
        let hold = match self.symptom {
            Symptom::Rejected | Symptom::Discarded | Symptom::Unreadable | Symptom::Loss => Duration::ZERO,
            _ => update.expectations.hold,
        };
        last.to > first.to && last.to.since(first.from) >= update.confirm + hold
    }

    /// How long the exporter may take to try a backend that works again.
    fn retry_delay(&self, update: &Update) -> Duration {
        if !self.evidence.is_retrying {
            return Duration::ZERO;
        }
        if self.outage_at.is_some() { MAX_RETRY_DELAY } else { MAX_RETRY_DELAY.min(update.confirm) }
    }
}
