//! One agent's recent samples, and each component's counts in the latest of them.

use std::collections::BTreeMap;
use std::time::Duration;

use agent_config::collector::Area;
use agent_config::effects::Backlog;
use fleet_api::telemetry::Throughput;
use fleet_model::assignment::delivery::{Flow, MAX_SAMPLES, SIGNALS, Sample, bit};
use model::UnixMillis;

use super::otlp::{ACCEPTED, Counts, FAILED, QUEUED, REFUSED, Report, SENT, Series};
use super::{RETENTION, Rates, total};

/// Samples that end within this time of the latest are averaged. This covers a minute, the usual scrape interval.
const AVERAGING_WINDOW: Duration = Duration::from_secs(55);
/// An agent without a report for this long has no rate. Upstream's supervisor reports once a minute.
const STALE_AFTER: Duration = Duration::from_secs(75);
/// An exporter's default retry delay grows to 45 s, and a shutdown drops the data that waits for a retry.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(45);

/// An agent's recent samples. Its size is bounded by `MAX_SAMPLES` and by the series of one report.
#[derive(Debug, Clone, Default)]
pub struct Window {
    last: Report,
    increase: BTreeMap<Series, Counts>,
    samples: Vec<Sample>,
}

fn flow_of<'s>(sample: &'s mut Sample, series: &Series) -> Option<&'s mut Flow> {
    sample.signals.get_mut(SIGNALS.iter().position(|signal| *signal == series.2)?)
}

impl Window {
    /// The ID and signal of the exporter with this bit.
    pub(crate) fn exporter(&self, exporter_bit: u64) -> Option<(&str, &str)> {
        let exporters = self.increase.keys().filter(|series| series.0 == Area::Exporter);
        exporters
            .map(|(_, id, signal)| (&**id, *signal))
            .find(|(id, signal)| bit(&[id, signal]) == exporter_bit)
    }

    /// Oldest first.
    pub(crate) fn samples(&self) -> &[Sample] {
        &self.samples
    }

    /// When the last report arrived.
    pub fn last_report_at(&self) -> Option<UnixMillis> {
        self.samples.last().map(|sample| sample.to)
    }

    pub(super) fn record(&mut self, report: Report, now: UnixMillis) {
        let continues = report.start == self.last.start && !report.is_delta;
        // A retry, or an export without counters.
        if report.time == 0 || (continues && report.time <= self.last.time) {
            return;
        }
        // Only the length is taken from the agent's clock, which may be off.
        let since = if continues { self.last.time } else { report.start };
        let from = now.before(Duration::from_nanos(report.time.saturating_sub(since)));
        let mut sample = Sample { from, to: now, ..Sample::default() };
        self.increase.clear();
        for (series, counts) in &report.series {
            let before = self.last.series.get(series).filter(|_| continues);
            let mut increase = *counts;
            for field in [ACCEPTED, REFUSED, SENT, FAILED] {
                increase[field] = counts[field].saturating_sub(before.map_or(0, |before| before[field]));
            }
            if let Some(flow) = flow_of(&mut sample, series).filter(|_| series.0 != Area::Processor) {
                let count = |field: usize| u32::try_from(increase[field]).unwrap_or(u32::MAX);
                let lost = count(REFUSED).saturating_add(count(FAILED));
                *flow = flow.plus(Flow { accepted: count(ACCEPTED), sent: count(SENT), lost });
            }
            self.increase.insert(series.clone(), increase);
        }
        for (series, counts) in self.increase.iter().filter(|(series, _)| series.0 == Area::Exporter) {
            let has_input = flow_of(&mut sample, series).is_some_and(|flow| flow.accepted > 0);
            let bit_if = |condition: bool| if condition { bit(&[&series.1, series.2]) } else { 0 };
            sample.exporters.sending |= bit_if(counts[SENT] > 0);
            sample.exporters.stalled |= bit_if(counts[SENT] == 0 && counts[QUEUED] > 0);
            sample.exporters.losing |= bit_if(counts[FAILED] > counts[SENT]);
            sample.exporters.starved |= bit_if(has_input && *counts == Counts::default());
        }
        self.last = report;
        self.samples.retain(|old| now.since(old.to) < RETENTION);
        if self.samples.len() == MAX_SAMPLES {
            self.samples.remove(0);
        }
        self.samples.push(sample);
    }

    /// The agent's recent rates, unless it has stopped reporting.
    pub(super) fn rates(&self, now: UnixMillis) -> Option<Rates> {
        let latest = self.last_report_at().filter(|at| now.since(*at) < STALE_AFTER)?;
        let recent = self.samples.iter().rev().take_while(|it| latest.since(it.to) < AVERAGING_WINDOW);
        let seconds: f32 = recent.clone().map(|it| it.to.since(it.from).as_secs_f32()).sum();
        total(recent.map(|Sample { signals, .. }| {
            let [traces, metrics, logs, _] = signals.map(|flow| flow.sent as f32);
            let lost = signals.iter().map(|flow| flow.lost as f32).sum();
            [traces, metrics, logs, lost].map(|count| count / seconds.max(0.1))
        }))
    }

    /// The exporters that have queued data and recently sent none. `None` if that is unknown: the first sample covers
    /// the Collector's whole life.
    pub(crate) fn backlogs(&self, now: UnixMillis) -> Option<Vec<Backlog>> {
        let latest = self.last_report_at().filter(|at| now.since(*at) < STALE_AFTER)?;
        let within = |time| self.samples.iter().filter(move |it| latest.since(it.to) < time);
        let queued =
            self.increase.iter().filter(|(key, counts)| key.0 == Area::Exporter && counts[QUEUED] > 0);
        if self.samples.len() < 2 && queued.clone().next().is_some() {
            return None;
        }
        let backlog = |((_, id, signal), _): (&Series, _)| {
            let exporter_bit = bit(&[id, signal]);
            let is_stalled = |sample: &Sample| sample.exporters.stalled & exporter_bit != 0;
            let is_stuck = within(STALE_AFTER).all(is_stalled);
            within(MAX_RETRY_DELAY).any(is_stalled).then(|| Backlog { exporter: id.to_string(), is_stuck })
        };
        Some(queued.filter_map(backlog).collect())
    }

    /// A component's rates in the latest sample.
    pub fn throughput(&self, area: Area, id: &str, signal: &str) -> Option<Throughput> {
        let sample = self.samples.last()?;
        let (_, counts) =
            self.increase.iter().find(|(key, _)| (key.0, &*key.1, key.2) == (area, id, signal))?;
        let rate = |field: usize| counts[field] as f64 / sample.to.since(sample.from).as_secs_f64().max(0.1);
        Some(Throughput {
            accepted: rate(ACCEPTED),
            refused: rate(REFUSED),
            sent: rate(SENT),
            failed: rate(FAILED),
            queued: counts[QUEUED],
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    fn report(start: u64, time: u64, sent: u64, queued: u64) -> Report {
        let series = [((Area::Exporter, "otlp".into(), "logs"), [0, 0, sent, 0, queued])].into();
        Report { start: start * SECOND, time: time * SECOND, is_delta: false, series }
    }

    #[test]
    fn counters_become_increases_across_restarts_and_retries() {
        let mut window = Window::default();
        let reports = [(5, 15, 100, 0), (5, 25, 250, 1), (5, 25, 250, 1), (5, 35, 250, 2), (40, 44, 400, 0)];
        for (start, time, sent, queued) in reports {
            window.record(report(start, time, sent, queued), UnixMillis(1_000_000 + time as i64 * 1000));
        }
        let summarize = |one: &Sample| {
            (one.to.since(one.from).as_secs(), one.signals[2].sent, one.exporters.stalled != 0)
        };
        let samples: Vec<_> = window.samples().iter().map(summarize).collect();
        assert_eq!(samples, [(10, 100, false), (10, 150, false), (10, 0, true), (4, 400, false)]);
        assert_eq!(window.throughput(Area::Exporter, "otlp", "logs").unwrap().sent, 100.0);
        assert_eq!(window.throughput(Area::Exporter, "otlp", "traces"), None);
    }

    #[test]
    fn rates_are_averaged_over_a_minute_and_expire() {
        let mut window = Window::default();
        for time in (10..=150).step_by(10) {
            window.record(report(0, time, time / 60 * 600, 0), UnixMillis(time as i64 * 1000));
        }
        assert_eq!(window.rates(UnixMillis(155_000)), Some([0.0, 0.0, 10.0, 0.0]));
        assert_eq!(window.rates(UnixMillis(230_000)), None);
    }

    #[test]
    fn the_window_is_bounded_by_count_and_age() {
        let mut window = Window::default();
        (1..500).for_each(|time| window.record(report(0, time, time, 0), UnixMillis(time as i64 * 1000)));
        assert_eq!(window.samples().len(), MAX_SAMPLES);
        window.record(report(0, 2000, 2000, 0), UnixMillis(2_000_000));
        assert_eq!(window.samples().len(), 1);
    }
}
