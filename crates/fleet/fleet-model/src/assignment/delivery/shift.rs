//! Changes in volume, from counters alone: a receiver's rate against its past, and an exporter's output against what
//! its input would have given before the update.
//!
//! Counters do not say which receivers feed an exporter. The expected output is therefore a range: the least assumes
//! that it is fed by the receivers whose traffic has fallen most, and the greatest by those whose traffic has grown most.

use std::time::Duration;

use super::baseline::{KnownStream, Past};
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
            reading.streams.iter().find(|it| it.key == key).map_or(0, |it| it.handled(&it.total))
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
        let flushed = self.readings.iter().rfind(|it| reading.at().since(it.at()) >= hold);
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
        let known = baseline.streams().filter(|it| it.past >= Past::Regular && it.rate() > 0.0);
        self.found = known.filter(|it| is_sound(it.signal)).filter_map(|it| check.stream(it)).collect();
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

fn shift(stream: &Stream, change: Change, before: f64, after: f64) -> Shift {
    let is_input = stream.role == Role::Receiver;
    let what =
        format!("{} {} {}", noun(stream.signal.as_str()), if is_input { "from" } else { "to" }, stream.id);
    let finding = Finding {
        change,
        signal: stream.signal,
        subject: if is_input { stream.id.to_string() } else { String::new() },
        percent: (100.0 * after / before).round() as u32,
        detail: describe_rates(&what, before, after),
        is_accepted: false,
    };
    Shift { finding, witness: Some(stream.key) }
}

impl Check<'_> {
    fn stream(&self, known: &KnownStream) -> Option<Shift> {
        let edit = &self.update.expectations.edit;
        let stream = self.whole.to.streams.iter().find(|it| it.key == known.key && it.is_present);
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
        let all = self.whole.to.streams.iter().filter(move |it| (it.role, it.signal) == (role, signal));
        all.filter(|it| it.is_present && it.is_watched() && self.baseline.stream(it.key).is_none())
    }

    fn added_items(&self, role: Role, signal: Signal, period: Period<'_>) -> f64 {
        self.added(role, signal).map(|it| period.items(it.key)).sum()
    }

    /// A burst is no shift, so the new rate must hold in every report.
    fn input(&self, known: &KnownStream, stream: &Stream) -> Option<Shift> {
        if stream.history.trailing_ones() < self.reports.max(1)
            || (known.signal != Signal::Metrics && !self.baseline.knows_variation())
        {
            return None;
        }
        let (usual, variation, rate) = (known.rate(), known.variation(), self.settled.rate(known.key));
        let periods = [self.settled, self.latest];
        let while_busy = usual * (1.0 + variation * variation);
        let ceiling = (usual * GROWTH).max(while_busy * 2.0);
        // Scrapes are uneven by design. For other traffic that is, the past says too little about the next burst.
        let is_predictable = known.signal == Signal::Metrics || variation < 1.0;
        if is_predictable
            && self.settled.items(known.key) >= MIN_ITEMS
            && periods.iter().all(|it| it.rate(known.key) > ceiling)
        {
            return Some(shift(stream, Change::InputGrew, usual, rate));
        }
        // Independent arrivals vary by the root of their number, however even a short history looks.
        let expected = usual * self.settled.seconds();
        let floor = usual * (1.0 - INPUT_FALL.max(DEVIATIONS * variation.max(expected.sqrt().recip())));
        // A new receiver may have taken over some of its sources.
        let is_low = |it: &Period<'_>| {
            it.items(known.key) + self.added_items(Role::Receiver, known.signal, *it) < floor * it.seconds()
        };
        let is_slowed = known.signal == Signal::Metrics && self.update.expectations.edit.changes_scrapes;
        (!is_slowed && periods.iter().all(is_low)).then(|| shift(stream, Change::InputFell, usual, rate))
    }

    /// The least or the greatest output that a period's input would have given an exporter with this rate, and the
    /// output that no receiver accounts for, such as a connector's.
    fn expected(&self, signal: Signal, mut rate: f64, period: Period<'_>, is_greatest: bool) -> (f64, f64) {
        let receivers = self.baseline.streams().filter(|it| (it.role, it.signal) == (Role::Receiver, signal));
        let mut inputs: Vec<_> = receivers.map(|it| (it.rate().max(0.001), period.items(it.key))).collect();
        inputs.sort_by(|a, b| (a.1 / a.0).total_cmp(&(b.1 / b.0)));
        if is_greatest {
            inputs.reverse();
        }
        let mut total = 0.0;
        for (usual, items) in inputs {
            let share = usual.min(rate);
            total += items * share / usual;
            rate -= share;
        }
        (total, rate * period.seconds())
    }

    fn dropped(&self, known: &KnownStream, stream: &Stream) -> Option<Shift> {
        let (signal, whole) = (known.signal, self.whole);
        // A new exporter may have taken over some of its data.
        let sent = whole.items(known.key) + self.added_items(Role::Exporter, signal, whole);
        let (fed, generated) = self.expected(signal, known.rate(), whole, false);
        let (filtered, was_filtering) =
            (whole.to.filtered(signal) as f64, self.baseline.filters[signal as usize]);
        let unbatched = 1.0 - self.update.expectations.hold.as_secs_f64() / whole.seconds();
        let missing = filtered.min((fed + generated) * unbatched - sent);
        let found =
            |before: f64| shift(stream, Change::Dropped, before / whole.seconds(), sent / whole.seconds());
        if !was_filtering && fed + generated >= MIN_ITEMS && missing > (fed + generated) * COUNTED_DROP {
            return Some(Shift { witness: None, ..found(sent + missing) });
        }
        let (least, _) = self.expected(signal, known.rate(), self.flushed?, false);
        let tolerated = if was_filtering { FURTHER_DROP } else { UNCOUNTED_DROP };
        // Metrics may come from a connector, and a long queue may hold what is missing.
        let is_explained = filtered == 0.0 && (signal == Signal::Metrics || stream.total.queued > Some(10));
        (!is_explained && least >= MIN_ITEMS && sent < least * (1.0 - tolerated)).then(|| found(fed))
    }

    fn multiplied(&self, known: &KnownStream, stream: &Stream) -> Option<Shift> {
        let signal = known.signal;
        let greatest = |rate: f64, period: Period<'_>| {
            let (fed, generated) = self.expected(signal, rate, period, true);
            // A pipeline that already sent its records twice does so with any growth of its input too.
            let usual = rate * period.seconds();
            let growth = if generated < usual { (fed / (usual - generated)).max(1.0) } else { 1.0 };
            fed + generated * growth + self.added_items(Role::Receiver, signal, period)
        };
        let is_high = |period: Period<'_>| {
            let (sent, expected) = (period.items(stream.key), greatest(known.rate(), period));
            let input = self.expected(signal, f64::MAX, period, true).0;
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
