//! The telemetry gate for one updated agent: what it has counted since the change, compared with its baseline. The gate
//! fails an agent whose delivery has stopped. `findings` reports the smaller changes, which a person can accept.

mod findings;

use std::time::Duration;

use model::time::RunningTime;

pub use self::findings::Edit;
use super::baseline::{KnownStream, Past};
use super::shift::Shifts;
use super::stream::{LOSS_MARGIN, Streak, Stream};
use super::suspicion::{Evidence, Suspicion, Symptom};
use super::window::silence_timeout;
use super::witnesses::{Group, Testimony, Witnesses};
use super::{Baseline, Cause, Comparison, Flow, Reading, Role, Signal, Span, WAIT_LIMIT};
use crate::assignment::strategy::VolumeDrop;

/// Sending less than this fraction of the expected volume counts as stopped.
const STOPPED_BELOW: f64 = 0.1;
/// A signal that is filtered or sampled may send nothing by chance until this many items are expected.
const MIN_SAMPLED_ITEMS: f64 = 10.0;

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
    /// Whether its data is being compared with what it was.
    pub(crate) is_compared: bool,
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
    fn awaits(&self, known: &KnownStream) -> bool {
        let was_awaited = known.past == Past::Irregular && (self.awaited >> (known.key % 64)) & 1 == 1;
        known.past != Past::Idle
            && !was_awaited
            && !self.may_end(known.signal)
            && !self.expectations.edit.retires(known.key)
    }

    fn may_end(&self, signal: Signal) -> bool {
        self.accepted_drop.0[signal as usize] >= 100
    }
}

/// One signal since the change.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
struct SignalTrial {
    /// The Collector's counters when the output last matched the input.
    mark: Flow,
    /// The first and the latest interval in which too little was sent, and in which too much was lost.
    undelivered: Option<(Span, Span)>,
    loss: Option<(Span, Span)>,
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
    comparison: Option<Comparison>,
    awaits_comparison: bool,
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
        let is_after =
            |reading: &&Reading| reading.span.from >= update.released && reading.at() > update.applied;
        let Some(reading) = reading.filter(is_after) else { return };
        let known = self.run.take().filter(|run| run.reading.started == reading.started);
        let is_new = known.as_ref().is_none_or(|run| run.reading.span != reading.span);
        let run = self.run.insert(known.unwrap_or_else(|| Box::new(Run::new(baseline, reading))));
        if is_new {
            run.advance(baseline, reading, &update);
            run.compare_counters(baseline, &update);
        }
        run.take_comparison(baseline, reading, &update);
    }

    /// Whether `judge` needs witnesses.
    pub(crate) fn has_symptom(&self) -> bool {
        self.silence.is_some()
            || self.run.as_ref().is_some_and(|run| {
                !run.suspicions.is_empty()
                    || run.coverage == Verdict::NotJudged
                    || (self.update.is_compared && run.may_have_findings())
            })
    }

    /// Until when `judge` returns this verdict without a new report. `None` if it does not, or if there is a symptom,
    /// whose verdict also depends on the time and on witnesses.
    pub(crate) fn holds_until(&self, verdict: Verdict) -> Option<RunningTime> {
        let run = self.run.as_ref().filter(|run| run.reading.at() > self.update.applied);
        let is_current = verdict == run.map_or(Verdict::Pending, |run| run.coverage);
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
        let mut worst = run.coverage;
        if self.update.is_compared && run.is_comparing(witnesses) {
            worst = worst.max(Verdict::Pending);
        }
        for (index, suspicion) in run.suspicions.iter_mut().enumerate() {
            let verdict = suspicion.judge(witnesses, &self.update, now);
            self.blamed = self.blamed.or((verdict == Verdict::Failing).then_some(index));
            worst = worst.max(verdict);
        }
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
            let is_renamed = !run.reading.streams.iter().any(|it| it.key == known.key && it.is_present);
            let mut shared = run.suspicions.iter().filter(|it| it.outage_at.is_some());
            shared.any(|it| it.group == Group::Stream(known.key) || (is_renamed && it.signal == known.signal))
        })
    }

    /// Why the verdict is `Failing`, for operators.
    pub(crate) fn reason(&self) -> String {
        let blamed = self.run.as_ref().zip(self.blamed).and_then(|(run, index)| run.suspicions.get(index));
        blamed.map_or_else(|| "it stopped reporting its own metrics".to_owned(), Suspicion::to_string)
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

    /// Whether a stream has worked on the revision, so that a later failure of it is evidence of an outage.
    pub(super) fn vouches_for(&self, group: Group, stream: &Stream) -> bool {
        self.run.as_ref().is_some_and(|run| match group {
            Group::Losses(signal) => run.signals[signal as usize].has_worked,
            _ => run.has_seen(stream),
        })
    }
}

impl Run {
    fn new(baseline: &Baseline, reading: &Reading) -> Self {
        let is_restarted = reading.started >= baseline.taken;
        let begun = if is_restarted { reading.started } else { reading.span.from };
        let (total, increase) = (reading.flows(|it| &it.total), reading.flows(|it| &it.increase));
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
            failed_before: baseline.streams().any(|known| known.past <= Past::Faltering)
                || reading.streams.iter().any(is_older),
            signals: std::array::from_fn(signal),
            suspicions: Vec::new(),
            coverage: Verdict::Pending,
            quiet: Vec::new(),
            shifts: Shifts::default(),
            comparison: None,
            awaits_comparison: false,
        }
    }

    /// Whether a stream has had a success on the revision.
    fn has_seen(&self, stream: &Stream) -> bool {
        stream.has_succeeded && (self.is_restarted || stream.success.is_some_and(|span| span.to > self.begun))
    }

    fn advance(&mut self, baseline: &Baseline, reading: &Reading, update: &Update) {
        self.reading = reading.clone();
        let earlier = std::mem::take(&mut self.suspicions);
        reading.streams.iter().for_each(|stream| self.check_exporter(baseline, stream, &earlier, update));
        let (total, increase) = (reading.flows(|it| &it.total), reading.flows(|it| &it.increase));
        for signal in Signal::ALL {
            self.check_volume(baseline, signal, [total[signal as usize], increase[signal as usize]], update);
        }
        let has_sent = reading.streams.iter().any(|it| it.role == Role::Exporter && self.has_seen(it));
        let may_be_idle = baseline.streams().any(|known| update.may_end(known.signal));
        let mut coverage = if has_sent || may_be_idle { Verdict::Delivering } else { Verdict::NotJudged };
        self.quiet.clear();
        for known in baseline.streams().filter(|known| update.awaits(known)) {
            let verdict = self.check_traffic(baseline, known, update);
            self.quiet.extend((verdict == Verdict::NotJudged).then_some(known.key));
            coverage = coverage.max(verdict);
        }
        if reading.streams.iter().any(|stream| self.is_untried(baseline, stream)) {
            let is_over = reading.at().since(self.begun) > update.wait(Duration::ZERO, reading);
            coverage = coverage.max(if is_over { Verdict::NotJudged } else { Verdict::AwaitingTraffic });
        }
        self.coverage = coverage;
        self.suspicions.iter_mut().for_each(|suspicion| suspicion.continue_from(&earlier));
    }

    /// Suspects an exporter that has failed since its last success.
    fn check_exporter(
        &mut self,
        baseline: &Baseline,
        stream: &Stream,
        earlier: &[Suspicion],
        update: &Update,
    ) {
        // A failure from before the revision says nothing about it, and `check_volume` judges refusals.
        let is_evidence = |streak: &Streak| streak.last.to > self.begun && stream.role == Role::Exporter;
        let Some(streak) = stream.failure.filter(is_evidence) else { return };
        let (group, has_worked) = (Group::Stream(stream.key), self.has_seen(stream));
        self.signals[stream.signal as usize].blocked_at = self.reading.at();
        let (known, is_retrying) = (baseline.stream(stream.key), stream.increase.is_retrying());
        let is_unchanged = update.expectations.keeps_exporters && known.is_some();
        let continued = earlier.iter().find(|it| it.group == group).map(|it| it.evidence.first);
        let is_chronic = |known: &KnownStream| {
            (known.past, known.role, known.signal) == (Past::Failing, Role::Exporter, stream.signal)
        };
        let evidence = Evidence {
            first: if streak.first.to > self.begun {
                streak.first
            } else {
                continued.unwrap_or(self.reading.span)
            },
            last: streak.last,
            is_retrying,
            has_worked,
            may_predate: self.failed_before || (is_retrying && is_unchanged),
            // An exporter that the baseline lacks may be a failing one under a new name.
            is_chronic: !has_worked && known.map_or_else(|| baseline.streams().any(is_chronic), is_chronic),
        };
        let symptom = if streak.cause == Cause::Stalled { Symptom::Stalled } else { Symptom::Rejected };
        let mut suspicion = Suspicion::new(symptom, stream.signal, group, evidence);
        suspicion.component = Some(stream.id.clone());
        suspicion.error =
            self.reading.error(stream.role, &stream.id, stream.signal).map(|it| it.message.clone());
        self.suspicions.push(suspicion);
    }

    /// Compares what a signal sent with what it accepted, over the time since the two last matched.
    fn check_volume(
        &mut self,
        baseline: &Baseline,
        signal: Signal,
        [total, increase]: [Flow; 2],
        update: &Update,
    ) {
        let (span, volume) = (self.reading.span, baseline.volume(signal));
        let trial = &mut self.signals[signal as usize];
        if total == Flow::default() || trial.blocked_at == span.to {
            *trial = SignalTrial { mark: total, undelivered: None, loss: None, ..*trial };
            return;
        }
        let extend = |streak: Option<(Span, Span)>| Some((streak.map_or(span, |(first, _)| first), span));
        if increase != Flow::default() {
            trial.loss = extend(trial.loss).filter(|_| increase.loss() > volume.loss() + LOSS_MARGIN);
        }
        let flow = total.minus(trial.mark);
        let kept = 1.0 - f64::from(update.accepted_drop.0[signal as usize]) / 100.0;
        let expected = flow.accepted as f64 * volume.ratio() * kept;
        let is_significant = expected >= if volume.ratio() * kept < 0.9 { MIN_SAMPLED_ITEMS } else { 0.9 };
        if flow.sent as f64 >= expected * STOPPED_BELOW && (flow.sent > 0 || expected == 0.0) {
            trial.has_worked |= flow.sent > 0 && trial.loss.is_none();
            trial.mark = total;
            trial.undelivered = None;
        } else if is_significant && (increase.accepted > 0 || trial.undelivered.is_none()) {
            trial.undelivered = extend(trial.undelivered);
        }
        let (has_worked, may_predate) = (trial.has_worked, self.failed_before);
        let evidence =
            |(first, last)| Evidence { first, last, has_worked, may_predate, ..Evidence::default() };
        if let Some(streak) = trial.loss {
            self.suspicions.push(Suspicion::new(
                Symptom::Loss,
                signal,
                Group::Losses(signal),
                evidence(streak),
            ));
        }
        let is_batching =
            |(first, _): &(Span, Span)| has_worked && span.to.since(first.from) <= update.expectations.hold;
        if let Some(streak) = trial.undelivered.filter(|streak| !is_batching(streak)) {
            let share = flow.sent as f64 / (flow.accepted as f64 * volume.ratio());
            let percent = if share < 0.005 { 100 } else { (100 - (share * 100.0) as u8).min(99) };
            // An older Collector's metrics do not show the requests that it retries.
            let evidence = Evidence { is_retrying: true, ..evidence(streak) };
            self.suspicions.push(Suspicion::new(
                Symptom::Undelivered(percent),
                signal,
                Group::Signal(signal),
                evidence,
            ));
        }
    }

    /// Waits for a stream that had traffic before, and suspects it if none comes.
    fn check_traffic(&mut self, baseline: &Baseline, known: &KnownStream, update: &Update) -> Verdict {
        let (reading, is_regular) = (&self.reading, known.past == Past::Regular);
        let stream = reading.streams.iter().find(|stream| stream.key == known.key);
        let is_present = stream.is_some_and(|stream| stream.is_present);
        let has_worked = stream.is_some_and(|stream| self.has_seen(stream));
        let mut quiet_since = self.begun.max(self.signals[known.signal as usize].blocked_at);
        if has_worked {
            // One source may end at any time, but not all sources of a signal that came regularly.
            let last = self.siblings(known).filter_map(|it| it.success).map(|span| span.to).max();
            quiet_since = quiet_since.max(last.unwrap_or(reading.at()));
            let is_on_time = reading.at().since(quiet_since)
                <= known.period().max(update.expectations.scrape) + reading.interval;
            if is_on_time || !is_regular || known.role == Role::Exporter {
                return Verdict::Delivering;
            }
        }
        if self.signals[known.signal as usize].blocked_at == reading.at() {
            // The suspicion of the failing exporter decides how long to wait.
            return Verdict::NotJudged;
        }
        // An exporter without a queue is missing from the reports until it is used.
        let is_gone = !is_present && (known.has_queue || known.role == Role::Receiver);
        let is_replaced = !is_present && self.is_replaced(baseline, known);
        let is_removed = is_gone && known.has_queue && !self.siblings(known).any(|it| it.is_present);
        let wait = update.wait(known.period(), reading);
        let wait = if is_regular || is_removed { wait } else { wait.max(update.wait_limit()) };
        if is_replaced && is_gone {
            return Verdict::Delivering;
        } else if reading.at().since(quiet_since) < wait {
            return Verdict::AwaitingTraffic;
        } else if is_replaced {
            return Verdict::Delivering;
        } else if !is_removed && !matches!(known.past, Past::Regular | Past::Recent) {
            return Verdict::NotJudged;
        }
        let symptom = match known.role {
            _ if is_removed => Symptom::Removed,
            Role::Exporter => Symptom::Starved,
            _ => Symptom::Idle,
        };
        // The time in which the others have traffic, if it still comes.
        let last =
            Span { from: reading.at().before(known.period() + reading.interval * 3), to: reading.at() };
        let evidence = Evidence { first: last, last, has_worked, ..Evidence::default() };
        let mut suspicion = Suspicion::new(symptom, known.signal, Group::Stream(known.key), evidence);
        suspicion.component = stream.map(|stream| stream.id.clone());
        // The first one is reported, and a removal explains the other symptoms.
        self.suspicions.insert(if is_removed { 0 } else { self.suspicions.len() }, suspicion);
        Verdict::Delivering
    }

    /// The watched streams with the same role and signal, including this one.
    fn siblings(&self, known: &KnownStream) -> impl Iterator<Item = &Stream> + use<'_> {
        let kind = (known.role, known.signal);
        self.reading.streams.iter().filter(move |it| (it.role, it.signal) == kind && it.is_watched())
    }

    /// Whether others have taken over from a stream that is not reported. Each receiver needs a successor, but an
    /// exporter may be removed while another delivers its signal.
    fn is_replaced(&self, baseline: &Baseline, known: &KnownStream) -> bool {
        let new = || self.siblings(known).filter(|it| it.is_present && baseline.stream(it.key).is_none());
        if known.role == Role::Exporter {
            return self.siblings(known).any(|it| self.has_seen(it)) && new().all(|it| self.has_seen(it));
        }
        let is_missing = |other: &&KnownStream| {
            (other.role, other.signal) == (known.role, known.signal)
                && other.past <= known.past
                && !self.siblings(known).any(|it| it.key == other.key && it.is_present)
        };
        new().filter(|it| self.has_seen(it)).count() >= baseline.streams().filter(is_missing).count()
    }

    /// Whether the revision added an exporter that has not been used for any signal.
    fn is_untried(&self, baseline: &Baseline, stream: &Stream) -> bool {
        let is_tried = |it: &Stream| it.role == Role::Exporter && it.id == stream.id && self.has_seen(it);
        stream.is_present
            && !stream.has_succeeded
            && stream.is_backend()
            && baseline.is_complete()
            && baseline.stream(stream.key).is_none()
            && !self.reading.streams.iter().any(is_tried)
    }
}
