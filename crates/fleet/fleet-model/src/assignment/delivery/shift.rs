//! Changes in volume, from counters alone: a receiver's rate against its past, and an exporter's output against what
//! its input would have given before the update. That covers only what no counter of losses shows: data that never
//! arrives, that a processor drops, or that is sent twice. A signal with a counted loss is left to `loss`.
//!
//! Counters do not say which receivers feed an exporter. The expected output is therefore a range: the least assumes
//! that it is fed by the receivers whose traffic has fallen most, and the greatest by those whose traffic has grown most.

use std::time::Duration;

use super::baseline::KnownStream;
use super::stream::Stream;
use super::{Baseline, Reading, Role, Signal, Update};
use crate::data_diff::noun;
use crate::finding::{Change, Finding, describe_rates};

/// Fewer items show nothing.
const MIN_ITEMS: f64 = 30.0;
/// A receiver's rate must fall by this share, and by this many standard deviations.
const INPUT_FALL: f64 = 0.15;
const DEVIATIONS: f64 = 4.0;
/// The share of the output that must be missing if processors count new drops, if they count none, and if they dropped
/// before, since what a filter matches varies.
const COUNTED_DROP: f64 = 0.05;
const UNCOUNTED_DROP: f64 = 0.3;
const FURTHER_DROP: f64 = 0.4;
/// The factor by which a volume must grow, unless it is logs or spans that are sent twice.
const GROWTH: f64 = 5.0;
const DUPLICATION: f64 = 1.6;
/// A connector may flush its metrics only once a minute.
const METRICS_HISTORY_SECONDS: u8 = 65;
const MAX_READINGS: usize = 64;

/// A change in one stream.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Shift {
    pub(super) finding: Finding,
    /// The stream on which unchanged agents would show the same, if a change in the traffic can explain it.
    pub(super) witness: Option<u16>,
}

/// The shifts in one run of a Collector.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Shifts {
    /// The first reading, and the latest ones.
    readings: Vec<Reading>,
    pub(super) found: Vec<Shift>,
    /// Whether the run is long enough for them to count.
    pub(super) are_confirmed: bool,
}

/// The time between two readings, or since the Collector started.
#[derive(Clone, Copy)]
struct Period<'r> {
    from: Option<&'r Reading>,
    to: &'r Reading,
}

impl Period<'_> {
    fn seconds(self) -> f64 {
        self.to.at().since(self.from.map_or(self.to.started, Reading::at)).as_secs_f64().max(0.1)
    }

    fn items(self, key: u16) -> f64 {
        let total = |reading: &Reading| {
            reading
                .streams
                .iter()
                .find(|stream| stream.key == key)
                .map_or(0, |stream| stream.handled(&stream.total))
        };
        total(self.to).saturating_sub(self.from.map_or(0, total)) as f64
    }

    fn rate(self, key: u16) -> f64 {
        self.items(key) / self.seconds()
    }
}

impl Shifts {
    /// Takes a reading of a Collector that started with the revision. `is_sound` excludes the signals with a fault.
    pub(super) fn advance(
        &mut self,
        baseline: &Baseline,
        reading: &Reading,
        update: &Update,
        is_sound: impl Fn(Signal) -> bool,
    ) {
        let hold = update.expectations.hold + Duration::from_secs(1);
        let flushed = self.readings.iter().rfind(|earlier| reading.at().since(earlier.at()) >= hold);
        let is_nearly_flushed = self.readings.is_empty() && hold * 4 < reading.interval;
        let check = Check {
            baseline,
            update,
            whole: Period { from: None, to: reading },
            settled: Period { from: self.readings.first(), to: reading },
            latest: Period { from: self.readings.last(), to: reading },
            flushed: flushed.or(is_nearly_flushed.then_some(reading)).map(|to| Period { from: None, to }),
            reports: self.readings.len() as u32,
        };
        self.found.clear();
        for known in baseline.streams() {
            if !known.past.was_failing() && known.rate() > 0.0 && is_sound(known.signal) {
                self.found.extend(check.stream(known));
            }
        }
        self.are_confirmed = !self.readings.is_empty()
            && reading.at().since(reading.started) + reading.interval / 2 >= update.confirm;
        if self.readings.len() == MAX_READINGS {
            self.readings.remove(1);
        }
        self.readings.push(reading.clone());
    }
}

struct Check<'c> {
    baseline: &'c Baseline,
    update: &'c Update,
    whole: Period<'c>,
    /// Without the first report, in which a Collector catches up.
    settled: Period<'c>,
    latest: Period<'c>,
    /// The time whose input has left every batch.
    flushed: Option<Period<'c>>,
    /// The number of reports in `settled`.
    reports: u32,
}

/// An end of the range of an exporter's expected output.
#[derive(Clone, Copy)]
enum Bound {
    Least,
    Greatest,
}

/// An exporter's expected items.
struct Output {
    /// What its receivers give it.
    fed: f64,
    /// What no receiver accounts for, such as a connector's output.
    generated: f64,
}

/// One receiver's traffic in a period.
struct Input {
    usual_rate: f64,
    items: f64,
}

fn shift(stream: &Stream, change: Change, before: f64, after: f64) -> Shift {
    let is_input = stream.role == Role::Receiver;
    let what =
        format!("{} {} {}", noun(stream.signal.as_str()), if is_input { "from" } else { "to" }, stream.id);
    let finding = Finding {
        subject: if is_input { stream.id.to_string() } else { String::new() },
        percent: (100.0 * after / before).round() as u32,
        ..Finding::new(change, stream.signal, describe_rates(&what, before, after))
    };
    Shift { finding, witness: Some(stream.key) }
}

impl Check<'_> {
    fn stream(&self, known: &KnownStream) -> Option<Shift> {
        let edit = &self.update.expectations.edit;
        let stream = self.whole.to.streams.iter().find(|stream| stream.key == known.key && stream.is_present);
        match known.role {
            Role::Receiver if !edit.keeps_receivers && self.baseline.history_seconds > 0 => {
                self.input(known, stream?)
            }
            Role::Exporter if !edit.keeps_processing && self.baseline.is_complete() => {
                let stream = stream.or_else(|| self.added(Role::Exporter, known.signal).next())?;
                self.dropped(known, stream).or_else(|| self.multiplied(known, stream))
            }
            _ => None,
        }
    }

    /// The streams that the baseline lacks.
    fn added(&self, role: Role, signal: Signal) -> impl Iterator<Item = &Stream> {
        let all =
            self.whole.to.streams.iter().filter(move |stream| (stream.role, stream.signal) == (role, signal));
        all.filter(|stream| {
            stream.is_present && stream.is_watched() && self.baseline.stream(stream.key).is_none()
        })
    }

    fn added_items(&self, role: Role, signal: Signal, period: Period<'_>) -> f64 {
        self.added(role, signal).map(|stream| period.items(stream.key)).sum()
    }

    /// A burst is no shift, so the new rate must hold in every report.
    fn input(&self, known: &KnownStream, stream: &Stream) -> Option<Shift> {
        if stream.history.trailing_ones() < self.reports.max(1) {
            return None;
        }
        if known.signal != Signal::Metrics && !self.update.expectations.edit.can_judge_rates(self.baseline) {
            return None;
        }
        let usual = known.rate();
        let variation = known.variation();
        let rate = self.settled.rate(known.key);
        let periods = [self.settled, self.latest];
        let while_busy = usual * (1.0 + variation * variation);
        let ceiling = (usual * GROWTH).max(while_busy * 2.0);
        // Scrapes are uneven by design. For other traffic that is, the past says too little about the next burst.
        let is_predictable = known.signal == Signal::Metrics || variation < 1.0;
        if is_predictable
            && self.settled.items(known.key) >= MIN_ITEMS
            && periods.iter().all(|period| period.rate(known.key) > ceiling)
        {
            return Some(shift(stream, Change::InputGrew, usual, rate));
        }
        // Independent arrivals vary by the root of their number, however even a short history looks.
        let expected = usual * self.settled.seconds();
        let floor = usual * (1.0 - INPUT_FALL.max(DEVIATIONS * variation.max(expected.sqrt().recip())));
        // A new receiver may have taken over some of its sources.
        let is_low = |period: &Period<'_>| {
            period.items(known.key) + self.added_items(Role::Receiver, known.signal, *period)
                < floor * period.seconds()
        };
        let is_slowed = known.signal == Signal::Metrics && self.update.expectations.edit.changes_scrapes;
        (!is_slowed && periods.iter().all(is_low)).then(|| shift(stream, Change::InputFell, usual, rate))
    }

    /// The output that a period's input would have given an exporter with this rate.
    fn expected(&self, signal: Signal, mut rate: f64, period: Period<'_>, bound: Bound) -> Output {
        let mut inputs = Vec::new();
        for known in self.baseline.streams() {
            if known.role == Role::Receiver && known.signal == signal {
                inputs.push(Input { usual_rate: known.rate().max(0.001), items: period.items(known.key) });
            }
        }
        let growth = |input: &Input| input.items / input.usual_rate;
        inputs.sort_by(|a, b| growth(a).total_cmp(&growth(b)));
        if matches!(bound, Bound::Greatest) {
            inputs.reverse();
        }
        let mut fed = 0.0;
        for input in inputs {
            let share = input.usual_rate.min(rate);
            fed += input.items * share / input.usual_rate;
            rate -= share;
        }
        Output { fed, generated: rate * period.seconds() }
    }

    fn dropped(&self, known: &KnownStream, stream: &Stream) -> Option<Shift> {
        let signal = known.signal;
        let whole = self.whole;
        // A new exporter may have taken over some of its data.
        let sent = whole.items(known.key) + self.added_items(Role::Exporter, signal, whole);
        let Output { fed, generated } = self.expected(signal, known.rate(), whole, Bound::Least);
        let filtered = whole.to.filtered(signal) as f64;
        let was_filtering = self.baseline.filters[signal as usize];
        let unbatched = 1.0 - self.update.expectations.hold.as_secs_f64() / whole.seconds();
        let missing = filtered.min((fed + generated) * unbatched - sent);
        let found =
            |before: f64| shift(stream, Change::Dropped, before / whole.seconds(), sent / whole.seconds());
        if !was_filtering && fed + generated >= MIN_ITEMS && missing > (fed + generated) * COUNTED_DROP {
            return Some(Shift { witness: None, ..found(sent + missing) });
        }
        let least = self.expected(signal, known.rate(), self.flushed?, Bound::Least).fed;
        let tolerated = if was_filtering { FURTHER_DROP } else { UNCOUNTED_DROP };
        // A queue's unit is at least one item. Behind unanswered requests, it may hold any number more.
        let queued = stream.total.queued.unwrap_or(0);
        let has_backlog = stream.total.is_retrying() && queued > stream.total.in_flight.unwrap_or(0);
        // Metrics may come from a connector.
        let is_explained = filtered == 0.0 && (signal == Signal::Metrics || has_backlog);
        let is_missing = sent + (queued as f64) < least * (1.0 - tolerated);
        (!is_explained && least >= MIN_ITEMS && is_missing).then(|| found(fed))
    }

    fn multiplied(&self, known: &KnownStream, stream: &Stream) -> Option<Shift> {
        let signal = known.signal;
        let greatest = |rate: f64, period: Period<'_>| {
            let Output { fed, generated } = self.expected(signal, rate, period, Bound::Greatest);
            // A pipeline that already sent its records twice does so with any growth of its input too.
            let usual = rate * period.seconds();
            let growth = if generated < usual { (fed / (usual - generated)).max(1.0) } else { 1.0 };
            fed + generated * growth + self.added_items(Role::Receiver, signal, period)
        };
        let is_high = |period: Period<'_>| {
            let sent = period.items(stream.key);
            let expected = greatest(known.rate(), period);
            let input = self.expected(signal, f64::MAX, period, Bound::Greatest).fed;
            let limit = match signal {
                Signal::Metrics if self.baseline.history_seconds < METRICS_HISTORY_SECONDS => f64::MAX,
                Signal::Metrics => (expected * GROWTH).max(input),
                _ => expected.max(input) * DUPLICATION,
            };
            sent >= MIN_ITEMS && sent > limit
        };
        let before = (greatest(known.rate(), self.whole) / self.whole.seconds()).max(0.001);
        (is_high(self.whole) && is_high(self.settled))
            .then(|| shift(stream, Change::Multiplied, before, self.whole.rate(stream.key)))
    }
}
