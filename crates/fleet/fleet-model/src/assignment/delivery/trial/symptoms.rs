//! Finds the symptoms in an updated agent's report: failing exporters, lost volume and streams that have gone quiet.
//!
//! A stream that had traffic is awaited. If that traffic was regular for long enough, the wait is two of its periods, the
//! slowest scrape or the confirmation time, whichever is longest, plus two reports. Any other gets the gate's full wait.
//! Silence after the wait is a symptom unless the traffic was irregular. An exporter that the revision adds is awaited
//! too, but is only left unjudged. Processors that hold data back on purpose lengthen every wait.

use std::time::Duration;

use super::super::baseline::{KnownStream, Past};
use super::super::stream::{LOSS_MARGIN, Streak, Stream};
use super::super::suspicion::{Evidence, Suspicion, Symptom};
use super::super::witnesses::Group;
use super::super::{Baseline, Cause, ComponentError, Flow, Reading, Role, Signal, Span, stream_key};
use super::{Episode, Run, SignalTrial, Update, Verdict};

/// Sending less than this fraction of the expected volume counts as stopped.
const STOPPED_BELOW: f64 = 0.1;
/// A signal that is filtered or sampled may send nothing by chance until this many items are expected.
const MIN_SAMPLED_ITEMS: f64 = 10.0;

impl Run {
    pub(super) fn advance(&mut self, baseline: &Baseline, reading: &Reading, update: &Update) {
        self.reading = reading.clone();
        let earlier = std::mem::take(&mut self.suspicions);
        reading.streams.iter().for_each(|stream| self.check_exporter(baseline, stream, &earlier, update));
        let total = reading.flows(|stream| &stream.total);
        let increase = reading.flows(|stream| &stream.increase);
        for signal in Signal::ALL {
            self.check_volume(baseline, signal, total[signal as usize], increase[signal as usize], update);
        }
        let has_sent =
            reading.streams.iter().any(|stream| stream.role == Role::Exporter && self.has_seen(stream));
        let may_be_idle = baseline.streams().any(|known| update.may_end(known.signal));
        let mut coverage = if has_sent || may_be_idle { Verdict::Delivering } else { Verdict::NotJudged };
        self.quiet.clear();
        for known in baseline.streams().filter(|known| update.awaits(known, reading)) {
            let verdict = self.check_traffic(baseline, known, update);
            if verdict == Verdict::NotJudged {
                self.quiet.push(known.key);
            }
            coverage = coverage.max(verdict);
        }
        if reading.streams.iter().any(|stream| self.is_untried(baseline, stream)) {
            let is_over = reading.at().since(self.begun) > update.wait(Duration::ZERO, reading);
            coverage = coverage.max(if is_over { Verdict::NotJudged } else { Verdict::AwaitingTraffic });
        }
        self.coverage = coverage;
        self.suspicions.iter_mut().for_each(|suspicion| suspicion.continue_from(&earlier));
    }

    pub(super) fn take_logged_losses(&mut self) -> Vec<Suspicion> {
        self.suspicions
            .extract_if(.., |suspicion| matches!(suspicion.symptom, Symptom::Discarded | Symptom::Unreadable))
            .collect()
    }

    /// Suspects the losses that only the Collector's log shows, if they are new.
    pub(super) fn check_logged_losses(
        &mut self,
        baseline: &Baseline,
        reading: &Reading,
        earlier: &[Suspicion],
    ) {
        let mut found = Vec::new();
        // Many backends discard a few late or invalid items all the time.
        for signal in Signal::ALL.into_iter().filter(|signal| !baseline.discards[*signal as usize]) {
            let recent = reading.discards(signal).filter(|error| error.is_recent());
            if let Some(error) = recent.max_by_key(|error| error.first_age) {
                found.push(self.logged(Symptom::Discarded, Group::Discards(signal), error));
            }
        }
        for error in reading.unreadable_files().filter(|error| !baseline.was_unreadable(error)) {
            let key = stream_key(Role::Receiver, &error.id, Signal::Logs);
            // An unreadable file beside readable ones is ordinary.
            if !reading.streams.iter().any(|stream| stream.key == key && self.has_seen(stream)) {
                found.push(self.logged(Symptom::Unreadable, Group::Stream(key), error));
            }
        }
        for mut suspicion in found {
            suspicion.continue_from(earlier);
            self.suspicions.push(suspicion);
        }
    }

    fn logged(&self, symptom: Symptom, group: Group, error: &ComponentError) -> Suspicion {
        let oldest = self.reading.at().before(error.first_age).max(self.begun);
        let latest = self.reading.at().before(error.last_age);
        let evidence = Evidence {
            first: Span { from: oldest, to: oldest },
            last: Span { from: latest.before(self.reading.interval), to: latest },
            ..Evidence::default()
        };
        let mut suspicion = Suspicion::new(symptom, error.signal.unwrap_or(Signal::Logs), group, evidence);
        suspicion.component = Some(error.id.as_str().into());
        suspicion.error = Some(error.message.clone());
        suspicion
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
        let group = Group::Stream(stream.key);
        let has_worked = self.has_seen(stream);
        self.signals[stream.signal as usize].blocked_at = self.reading.at();
        let known = baseline.stream(stream.key);
        let is_retrying = stream.increase.is_retrying();
        let is_unchanged = update.expectations.keeps_exporters && known.is_some();
        let continued = earlier
            .iter()
            .find(|suspicion| suspicion.group == group)
            .map(|suspicion| suspicion.evidence.first);
        let is_chronic = |known: &KnownStream| {
            (known.past, known.role, known.signal) == (Past::Failing, Role::Exporter, stream.signal)
        };
        let first =
            if streak.first.to > self.begun { streak.first } else { continued.unwrap_or(self.reading.span) };
        let evidence = Evidence {
            first,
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
            self.reading.error(stream.role, &stream.id, stream.signal).map(|error| error.message.clone());
        self.suspicions.push(suspicion);
    }

    /// Compares what a signal sent with what it accepted, over the time since the two last matched.
    fn check_volume(
        &mut self,
        baseline: &Baseline,
        signal: Signal,
        total: Flow,
        increase: Flow,
        update: &Update,
    ) {
        let span = self.reading.span;
        let volume = baseline.volume(signal);
        let trial = &mut self.signals[signal as usize];
        if total == Flow::default() || trial.blocked_at == span.to {
            *trial = SignalTrial { mark: total, undelivered: None, loss: None, ..*trial };
            return;
        }
        if increase != Flow::default() {
            let is_lossy = increase.loss() > volume.loss() + LOSS_MARGIN;
            trial.loss = is_lossy.then_some(Episode::extended(trial.loss, span));
        }
        let flow = total.minus(trial.mark);
        let kept = 1.0 - f64::from(update.accepted_drop.0[signal as usize]) / 100.0;
        let expected = flow.accepted as f64 * volume.ratio() * kept;
        let is_sampled = volume.ratio() * kept < 0.9;
        let is_significant = expected >= if is_sampled { MIN_SAMPLED_ITEMS } else { 0.9 };
        let is_delivering =
            flow.sent as f64 >= expected * STOPPED_BELOW && (flow.sent > 0 || expected == 0.0);
        if is_delivering {
            trial.has_worked |= flow.sent > 0 && trial.loss.is_none();
            trial.mark = total;
            trial.undelivered = None;
        } else if is_significant && (increase.accepted > 0 || trial.undelivered.is_none()) {
            trial.undelivered = Some(Episode::extended(trial.undelivered, span));
        }
        let has_worked = trial.has_worked;
        let may_predate = self.failed_before;
        let evidence = |Episode { first, last }| Evidence {
            first,
            last,
            has_worked,
            may_predate,
            ..Evidence::default()
        };
        if let Some(episode) = trial.loss {
            let suspicion = Suspicion::new(Symptom::Loss, signal, Group::Losses(signal), evidence(episode));
            self.suspicions.push(suspicion);
        }
        let Some(episode) = trial.undelivered else { return };
        // The items may still be in a batch.
        if has_worked && span.to.since(episode.first.from) <= update.expectations.hold {
            return;
        }
        let share = flow.sent as f64 / (flow.accepted as f64 * volume.ratio());
        let percent = if share < 0.005 { 100 } else { (100 - (share * 100.0) as u8).min(99) };
        // An older Collector's metrics do not show the requests that it retries.
        let evidence = Evidence { is_retrying: true, ..evidence(episode) };
        let suspicion =
            Suspicion::new(Symptom::Undelivered(percent), signal, Group::Signal(signal), evidence);
        self.suspicions.push(suspicion);
    }

    /// Waits for a stream that had traffic before, and suspects it if none comes. The verdict leaves that suspicion
    /// out, because it is judged with witnesses.
    fn check_traffic(&mut self, baseline: &Baseline, known: &KnownStream, update: &Update) -> Verdict {
        let reading = &self.reading;
        let is_regular = known.past == Past::Regular;
        let stream = reading.streams.iter().find(|stream| stream.key == known.key);
        let is_present = stream.is_some_and(|stream| stream.is_present);
        let has_worked = stream.is_some_and(|stream| self.has_seen(stream));
        let mut quiet_since = self.begun.max(self.signals[known.signal as usize].blocked_at);
        if has_worked {
            // One source may end at any time, but not all sources of a signal that came regularly.
            let last = self.siblings(known).filter_map(|sibling| sibling.success).map(|span| span.to).max();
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
        let is_removed =
            is_gone && known.has_queue && !self.siblings(known).any(|sibling| sibling.is_present);
        let wait = update.wait(known.period(), reading);
        let wait = if is_regular || is_removed { wait } else { wait.max(update.wait_limit()) };
        if is_replaced && is_gone {
            return Verdict::Delivering;
        }
        if reading.at().since(quiet_since) < wait {
            return Verdict::AwaitingTraffic;
        }
        if is_replaced {
            return Verdict::Delivering;
        }
        if is_removed {
            // The first suspicion is reported, and a removal explains the other symptoms.
            self.suspicions.insert(0, self.quiet_suspicion(Symptom::Removed, known, stream));
            return Verdict::Delivering;
        }
        // Sporadic traffic can stay away by chance.
        if !matches!(known.past, Past::Regular | Past::Recent) {
            return Verdict::NotJudged;
        }
        let symptom = if known.role == Role::Exporter { Symptom::Starved } else { Symptom::Idle };
        self.suspicions.push(self.quiet_suspicion(symptom, known, stream));
        Verdict::Delivering
    }

    fn quiet_suspicion(&self, symptom: Symptom, known: &KnownStream, stream: Option<&Stream>) -> Suspicion {
        // The time in which the others have traffic, if it still comes.
        let to = self.reading.at();
        let last = Span { from: to.before(known.period() + self.reading.interval * 3), to };
        let has_worked = stream.is_some_and(|stream| self.has_seen(stream));
        let evidence = Evidence { first: last, last, has_worked, ..Evidence::default() };
        let mut suspicion = Suspicion::new(symptom, known.signal, Group::Stream(known.key), evidence);
        suspicion.component = stream.map(|stream| stream.id.clone());
        suspicion
    }

    /// The watched streams with the same role and signal, including this one.
    fn siblings(&self, known: &KnownStream) -> impl Iterator<Item = &Stream> + use<'_> {
        let kind = (known.role, known.signal);
        self.reading
            .streams
            .iter()
            .filter(move |stream| (stream.role, stream.signal) == kind && stream.is_watched())
    }

    /// Whether others have taken over from a stream that is not reported. Each receiver needs a successor, but an
    /// exporter may be removed while another delivers its signal.
    fn is_replaced(&self, baseline: &Baseline, known: &KnownStream) -> bool {
        let new = || {
            self.siblings(known).filter(|stream| stream.is_present && baseline.stream(stream.key).is_none())
        };
        if known.role == Role::Exporter {
            return self.siblings(known).any(|stream| self.has_seen(stream))
                && new().all(|stream| self.has_seen(stream));
        }
        let is_missing = |other: &&KnownStream| {
            (other.role, other.signal) == (known.role, known.signal)
                && other.past <= known.past
                && !self.siblings(known).any(|stream| stream.key == other.key && stream.is_present)
        };
        new().filter(|stream| self.has_seen(stream)).count() >= baseline.streams().filter(is_missing).count()
    }

    /// Whether the revision added an exporter that has not been used for any signal.
    fn is_untried(&self, baseline: &Baseline, stream: &Stream) -> bool {
        let is_tried =
            |other: &Stream| other.role == Role::Exporter && other.id == stream.id && self.has_seen(other);
        let is_unused = stream.is_present && stream.is_backend() && !stream.has_succeeded;
        let is_added = baseline.is_complete() && baseline.stream(stream.key).is_none();
        is_unused && is_added && !self.reading.streams.iter().any(is_tried)
    }
}
