//! The telemetry gate for one updated agent: what it has counted since the change, compared with its baseline. The gate
//! fails an agent whose delivery has stopped. `findings` reports the smaller changes, which a person can accept.

mod findings;
mod symptoms;

use std::time::Duration;

use model::time::RunningTime;

pub use self::findings::Edit;
use super::baseline::{KnownStream, Past};
use super::loss::Losses;
use super::shift::Shifts;
use super::stream::Stream;
use super::suspicion::Suspicion;
use super::window::silence_timeout;
use super::witnesses::{Group, Testimony, Witnesses};
use super::{Baseline, ChangedComponents, Comparison, Flow, Reach, Reading, Role, Signal, Span, WAIT_LIMIT};
use crate::assignment::strategy::VolumeDrop;
use crate::finding::Finding;

/// The gate's verdict on one agent, from the best to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Verdict {
    /// Everything that had traffic has delivered on the revision.
    Delivering,
    /// The wait ended without evidence for or against the revision.
    NotJudged,
    /// A scrape or batch is awaited.
    AwaitingTraffic,
    /// A first report is awaited, or a symptom has to last longer.
    #[default]
    Pending,
    /// It does not deliver, and neither do others or did it before.
    Outage,
    /// The revision stopped its delivery.
    Failing,
}

impl Verdict {
    /// Whether the agent holds its stage.
    pub const fn is_open(self) -> bool {
        matches!(self, Self::AwaitingTraffic | Self::Pending | Self::Outage)
    }
}

/// What the text of a revision says about its delivery.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Expectations {
    /// How long it may buffer data, as in batching.
    pub hold: Duration,
    /// The longest scrape interval that it sets.
    pub scrape: Duration,
    /// Whether it leaves all exporters as they were, so that it cannot have made a backend unreachable.
    pub keeps_exporters: bool,
    pub edit: Edit,
    pub reach: Reach,
    /// Whether its agents run pipelines, so that there is a delivery to check.
    pub has_pipelines: bool,
}

/// The circumstances of one agent's update.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Update {
    /// When the agent was released.
    pub(crate) released: RunningTime,
    /// When it had applied the revision, or last reconnected.
    pub(crate) applied: RunningTime,
    /// How long a symptom must last.
    pub(crate) confirm: Duration,
    pub(crate) expectations: Expectations,
    pub(crate) accepted_drop: VolumeDrop,
    /// Whether its counters are being compared with what they were.
    pub(crate) is_compared: bool,
    pub(crate) is_in_last_stage: bool,
    /// The sporadic streams for which an earlier stage has waited.
    pub(crate) awaited: u64,
}

impl Update {
    pub(super) fn wait_limit(&self) -> Duration {
        WAIT_LIMIT.max(self.expectations.scrape * 2) + self.expectations.hold
    }

    /// How long to wait for data that comes once per `period`, or with the revision's slowest scrape.
    fn wait(&self, period: Duration, reading: &Reading) -> Duration {
        self.confirm.max(period * 2).max(self.expectations.scrape)
            + reading.interval * 2
            + self.expectations.hold
    }

    /// Whether the gate waits for a stream's traffic.
    fn awaits(&self, known: &KnownStream, reading: &Reading) -> bool {
        let was_awaited = known.past == Past::Irregular && (self.awaited >> (known.key % 64)) & 1 == 1;
        known.past != Past::Idle
            && !was_awaited
            && !self.may_end(known.signal)
            && !self.expectations.edit.retires(known.key)
            && !self.expectations.reach.spares(known.signal, reading)
    }

    fn may_end(&self, signal: Signal) -> bool {
        self.accepted_drop.0[signal as usize] >= 100
    }
}

/// The first and the latest interval with a symptom.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Episode {
    first: Span,
    last: Span,
}

impl Episode {
    fn extended(earlier: Option<Self>, last: Span) -> Self {
        Self { first: earlier.map_or(last, |episode| episode.first), last }
    }
}

/// One signal since the change.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
struct SignalTrial {
    /// The Collector's counters when the output last matched the input.
    mark: Flow,
    /// While too little is sent.
    undelivered: Option<Episode>,
    /// While too much is lost.
    loss: Option<Episode>,
    /// Whether the output has ever matched the input.
    has_worked: bool,
    /// When an exporter last failed. That blocks receivers and skews volumes, so their evidence starts again.
    blocked_at: RunningTime,
}

/// The evidence from one run of the Collector.
#[derive(Debug, Clone, PartialEq)]
struct Run {
    reading: Reading,
    /// Since when the counters describe the revision.
    begun: RunningTime,
    /// Whether the Collector started with the revision, so that all of its counters describe it.
    is_restarted: bool,
    failed_before: bool,
    signals: [SignalTrial; 4],
    suspicions: Vec<Suspicion>,
    /// The verdict, apart from the suspicions.
    coverage: Verdict,
    /// The streams whose wait has ended without traffic.
    quiet: Vec<u16>,
    shifts: Shifts,
    losses: Losses,
    /// Whether a first loss is so recent that the stage waits for a second.
    awaits_losses: bool,
    /// What its supervisor reports about requests above a lowered size limit.
    oversized: Vec<Finding>,
    comparison: Option<Comparison>,
    awaits_comparison: bool,
    /// The sources for which its supervisor waits.
    awaited: Vec<String>,
    awaits_counters: bool,
    /// The sources whose fall an unchanged agent has shared. It shows that only for a while.
    shared_falls: Vec<u32>,
}

/// The gate's state for one agent.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Trial {
    update: Update,
    run: Option<Box<Run>>,
    /// Set while the agent's metrics do not arrive; it holds unless the others are silent too.
    silence: Option<Verdict>,
    /// The last time at which it is not silent, unless another report arrives.
    silent_after: RunningTime,
    /// The index of the suspicion that fails it.
    blamed: Option<usize>,
}

impl Trial {
    /// Takes the agent's latest reading, if it has one.
    pub(crate) fn observe(
        &mut self,
        baseline: &Baseline,
        reading: Option<&Reading>,
        update: Update,
        now: RunningTime,
    ) {
        self.update = update;
        let last_seen = reading.map_or(update.applied, |reading| reading.at().max(update.applied));
        let interval = baseline.interval().max(reading.map_or(Duration::ZERO, |reading| reading.interval));
        self.silent_after = last_seen.after(silence_timeout(interval).max(update.confirm));
        let is_silent = now > self.silent_after;
        self.silence =
            is_silent.then_some(if baseline.is_blank { Verdict::NotJudged } else { Verdict::Failing });
        let Some(reading) = reading else { return };
        // Such a report may describe the previous revision.
        if reading.span.from < update.released || reading.at() <= update.applied {
            return;
        }
        let known = self.run.take().filter(|run| run.reading.started == reading.started);
        let is_new = known.as_ref().is_none_or(|run| run.reading.span != reading.span);
        let run = self.run.insert(known.unwrap_or_else(|| Box::new(Run::new(baseline, reading))));
        // A supervisor's notes come after their report, so they are read even if that is not new.
        let logged = run.take_logged_losses();
        if is_new {
            run.advance(baseline, reading, &update);
            run.count_losses(baseline, &update);
            run.compare_counters(baseline, &update);
        }
        run.check_logged_losses(baseline, reading, &logged);
        run.take_comparison(baseline, reading, &update);
    }

    /// Whether the agent's metrics are overdue.
    pub(crate) const fn is_silent(&self) -> bool {
        self.silence.is_some()
    }

    /// Whether `judge` needs witnesses.
    pub(crate) fn has_symptom(&self) -> bool {
        if self.silence.is_some() {
            return true;
        }
        let Some(run) = &self.run else { return false };
        let has_shrunk = run.comparison.as_ref().is_some_and(|comparison| !comparison.shrunk.is_empty());
        let may_have_findings = has_shrunk || (self.update.is_compared && !run.shifts.found.is_empty());
        let has_lost = !run.oversized.is_empty()
            || Signal::ALL.into_iter().any(|signal| run.losses.has_repeated(signal));
        !run.suspicions.is_empty() || run.coverage == Verdict::NotJudged || may_have_findings || has_lost
    }

    /// Until when `judge` returns this verdict without a new report. `None` if it does not, or if there is a symptom,
    /// whose verdict also depends on the time and on witnesses.
    pub(crate) fn holds_until(&self, verdict: Verdict) -> Option<RunningTime> {
        let run = self.run.as_ref().filter(|run| run.reading.at() > self.update.applied);
        let is_current = verdict == run.map_or(Verdict::Pending, |run| run.verdict());
        (is_current && !self.has_symptom()).then_some(self.silent_after)
    }

    pub(crate) fn judge(&mut self, witnesses: &Witnesses, now: RunningTime) -> Verdict {
        self.blamed = None;
        if let Some(verdict) = self.silence {
            return if verdict == Verdict::Failing && witnesses.share_silence() {
                Verdict::Outage
            } else {
                verdict
            };
        }
        let Some(run) = self.run.as_mut().filter(|run| run.reading.at() > self.update.applied) else {
            return Verdict::Pending;
        };
        run.note_shared_falls(witnesses);
        let mut worst = run.verdict();
        if self.update.is_compared && run.has_unconfirmed_shift(witnesses) {
            worst = worst.max(Verdict::Pending);
        }
        for (index, suspicion) in run.suspicions.iter_mut().enumerate() {
            let verdict = suspicion.judge(witnesses, &self.update, now);
            if verdict == Verdict::Failing {
                self.blamed.get_or_insert(index);
            }
            worst = worst.max(verdict);
        }
        run.excuse_shared_losses(witnesses);
        // No stage passes on a lack of evidence while the others cannot deliver, unless the revision has delivered
        // somewhere: it may be what repairs them.
        let is_masked = worst == Verdict::NotJudged
            && !witnesses.has_revision_delivered()
            && witnesses.testimony(&[Group::Exporters], run.begun) == Testimony::Outage;
        if is_masked { Verdict::Outage } else { worst }
    }

    /// Records in the baseline which of its failures the witnesses share. Returns whether that changes it.
    pub(crate) fn note_outages(&self, baseline: &mut Baseline) -> bool {
        let Some(run) = &self.run else { return false };
        baseline.clear_faults(|known| {
            let is_renamed =
                !run.reading.streams.iter().any(|stream| stream.key == known.key && stream.is_present);
            let mut shared = run.suspicions.iter().filter(|suspicion| suspicion.outage_at.is_some());
            shared.any(|suspicion| {
                suspicion.group == Group::Stream(known.key)
                    || (is_renamed && suspicion.signal == known.signal)
            })
        })
    }

    fn blamed(&self) -> Option<&Suspicion> {
        self.run.as_ref()?.suspicions.get(self.blamed?)
    }

    /// Why the verdict is `Failing`, with the changes that can have caused it. It quotes nothing that the agent logged.
    pub(crate) fn cause(&self, changed: &ChangedComponents) -> String {
        match self.blamed() {
            Some(suspicion) => format!("{suspicion}{}", changed.suffix(Some(suspicion.signal))),
            None => format!("it stopped reporting its own metrics{}", changed.suffix(None)),
        }
    }

    /// The cause, and what the failing component has logged.
    pub(crate) fn reason(&self, changed: &ChangedComponents) -> String {
        match self.blamed().and_then(|suspicion| suspicion.error.as_ref()) {
            Some(error) => format!("{}: {error}", self.cause(changed)),
            None => self.cause(changed),
        }
    }

    /// The drop in volume of each signal; none if the agent fails for another reason.
    pub(crate) fn observed_drop(&self) -> VolumeDrop {
        let mut drop = VolumeDrop::default();
        let Some((run, index)) = self.run.as_ref().zip(self.blamed) else { return drop };
        if run.suspicions.get(index).is_some_and(|blamed| blamed.drop_percent() > 0) {
            for suspicion in &run.suspicions {
                let percent = &mut drop.0[suspicion.signal as usize];
                *percent = suspicion.drop_percent().max(*percent);
            }
        }
        drop
    }

    pub(super) fn reading(&self) -> Option<&Reading> {
        self.run.as_ref().map(|run| &run.reading)
    }

    /// Whether any loss of this signal is older than the revision, or began after it had worked.
    pub(super) fn is_loss_witness(&self, signal: Signal) -> bool {
        self.run.as_ref().is_some_and(|run| !run.losses.began_with_update[signal as usize])
    }

    /// Whether a stream has worked on the revision, so that a later failure of it is evidence of an outage.
    pub(super) fn vouches_for(&self, group: Group, stream: &Stream) -> bool {
        self.run.as_ref().is_some_and(|run| match group {
            Group::Losses(signal) => run.signals[signal as usize].has_worked,
            // A success in the counters does not show that the backend kept the data.
            Group::Discards(_) => false,
            _ => run.has_seen(stream),
        })
    }
}

impl Run {
    fn new(baseline: &Baseline, reading: &Reading) -> Self {
        let is_restarted = reading.started >= baseline.taken;
        let begun = if is_restarted { reading.started } else { reading.span.from };
        let total = reading.flows(|stream| &stream.total);
        let increase = reading.flows(|stream| &stream.increase);
        let signal = |index: usize| SignalTrial {
            mark: if is_restarted { Flow::default() } else { total[index].minus(increase[index]) },
            ..SignalTrial::default()
        };
        let is_older = |stream: &Stream| {
            stream.role == Role::Exporter && stream.failure.is_some_and(|streak| streak.first.to <= begun)
        };
        Self {
            reading: reading.clone(),
            begun,
            is_restarted,
            failed_before: baseline.streams().any(|known| known.past.was_failing())
                || reading.streams.iter().any(is_older),
            signals: std::array::from_fn(signal),
            suspicions: Vec::new(),
            coverage: Verdict::Pending,
            quiet: Vec::new(),
            shifts: Shifts::default(),
            losses: Losses::default(),
            awaits_losses: false,
            oversized: Vec::new(),
            comparison: None,
            awaits_comparison: false,
            awaited: Vec::new(),
            awaits_counters: false,
            shared_falls: Vec::new(),
        }
    }

    /// Whether a stream has had a success on the revision.
    fn has_seen(&self, stream: &Stream) -> bool {
        stream.has_succeeded && (self.is_restarted || stream.success.is_some_and(|span| span.to > self.begun))
    }
}
