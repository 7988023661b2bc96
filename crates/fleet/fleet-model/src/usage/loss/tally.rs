//! Sums stored frames by component and by Collector, one shard at a time, for the Collectors that a request may see.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use model::{RunningTime, WallTime};

use super::history::{CPU, SHARD_SIZE, UPTIME, entries};
use super::{Component, FIGURES, Figures, History, PEAK, Shard, combine};
use crate::assignment::delivery::Signal;
use crate::usage::catalog::Tags;
use crate::usage::table::Period;

/// The figures of a range.
#[derive(Debug, Clone, Copy, Default)]
pub struct Totals {
    pub figures: Figures,
    /// The start of the first step with a loss, and the end of the last.
    pub lost_between: Option<(WallTime, WallTime)>,
    /// The start of a sustained loss that goes on.
    pub losing_since: Option<WallTime>,
}

impl Totals {
    fn add(&mut self, more: Self) {
        self.figures.add(more.figures);
        let spans = self.lost_between.into_iter().chain(more.lost_between);
        self.lost_between = spans.reduce(|one, other| (one.0.min(other.0), one.1.max(other.1)));
        self.losing_since = self.losing_since.into_iter().chain(more.losing_since).min();
    }

    fn is_empty(&self) -> bool {
        self.figures == Figures::default() && self.losing_since.is_none()
    }

    /// Sorts what still loses records first, and then the largest losses and the most traffic.
    fn rank(&self) -> Reverse<(bool, u64, u64)> {
        Reverse((
            self.losing_since.is_some(),
            self.figures.lost(),
            self.figures.sent.max(self.figures.received),
        ))
    }
}

/// Losses and the use of resources in one step of a chart, or by one Collector.
#[derive(Debug, Clone, Copy, Default)]
pub struct Step {
    pub lost: u64,
    /// Whether any Collector has reported.
    pub is_reported: bool,
    process: [u64; FIGURES],
}

impl Step {
    /// The mean CPU use of a Collector, in cores.
    pub fn cpu_cores(&self) -> Option<f64> {
        (self.process[UPTIME] > 0).then(|| self.process[CPU] as f64 / self.process[UPTIME] as f64)
    }

    /// The largest resident set of a Collector.
    pub fn memory_bytes(&self) -> Option<u64> {
        Some(self.process[PEAK]).filter(|bytes| *bytes > 0)
    }

    fn add_process(&mut self, figure: usize, value: u64) {
        self.process[figure] = combine(figure, self.process[figure], value);
        self.is_reported = true;
    }
}

#[derive(Debug, Clone, Default)]
pub struct CollectorTotals {
    pub uid: [u8; 16],
    pub host: String,
    pub totals: Totals,
    pub resources: Step,
    /// In the order of their rows.
    components: Vec<(Arc<Component>, Totals)>,
}

/// A finished [`Tally`]. Its lists begin with the worst.
#[derive(Debug, Default)]
pub struct Summary {
    pub totals: Totals,
    pub components: Vec<(Arc<Component>, Totals)>,
    pub collectors: Vec<CollectorTotals>,
    pub steps: Vec<Step>,
}

/// A sum in progress. It does not borrow the history, so no lock is held while frames are read.
#[derive(Debug)]
pub struct Tally {
    period: Period,
    signal: Option<Signal>,
    collectors: BTreeMap<u32, CollectorTotals>,
    steps: Vec<Step>,
}

impl History {
    /// Begins a sum over one agent or all, as far as their tags are visible.
    pub fn tally(
        &self,
        period: Period,
        (agent, signal): (Option<[u8; 16]>, Option<Signal>),
        is_visible: impl Fn(&Tags) -> bool,
        now: RunningTime,
    ) -> Tally {
        // Many Collectors share their tags.
        let mut verdicts = HashMap::new();
        let mut collectors = BTreeMap::<u32, CollectorTotals>::new();
        for (id, collector) in (0..).zip(&self.collectors) {
            let wanted = collector.as_ref().filter(|collector| agent.is_none_or(|uid| uid == collector.uid));
            let Some(collector) = wanted else { continue };
            if *verdicts.entry(Arc::as_ptr(&collector.tags)).or_insert_with(|| is_visible(&collector.tags)) {
                let components =
                    collector.components.iter().map(|it| (it.clone(), Totals::default())).collect();
                let (uid, host) = (collector.uid, collector.host.to_string());
                collectors
                    .insert(id, CollectorTotals { uid, host, components, ..CollectorTotals::default() });
            }
        }
        for episode in self.episodes.values().filter(|episode| episode.is_ongoing(now)) {
            for (id, since) in episode.losing(now) {
                let components = collectors.get_mut(&id).into_iter().flat_map(|it| &mut it.components);
                for (_, totals) in components.filter(|(component, _)| **component == episode.component) {
                    totals.add(Totals { losing_since: Some(since), ..Totals::default() });
                }
            }
        }
        let length = (period.range.end.0 - period.range.start.0) / period.tier.step_ms();
        Tally { steps: vec![Step::default(); length as usize], period, signal, collectors }
    }
}

impl Tally {
    /// The shards whose frames it needs.
    pub fn shards(&self) -> BTreeSet<Shard> {
        self.collectors.keys().map(|id| id / SHARD_SIZE).collect()
    }

    /// Adds a shard's stored frames of the period.
    pub fn add(&mut self, shard: Shard, frames: &[(WallTime, Vec<u8>)]) {
        let first = shard * SHARD_SIZE;
        let mut members: Vec<Option<&mut CollectorTotals>> = (0..SHARD_SIZE).map(|_| None).collect();
        for (id, collector) in self.collectors.range_mut(first..first + SHARD_SIZE) {
            members[(id - first) as usize] = Some(collector);
        }
        for (start, stored) in frames {
            let index = (start.0 - self.period.range.start.0) / self.period.tier.step_ms();
            let Some(step) = self.steps.get_mut(index as usize) else { continue };
            let span = (*start, start.after(self.period.tier.step));
            for (place, row, figure, value) in entries(stored).filter(|entry| entry.2 < FIGURES) {
                let Some(Some(collector)) = members.get_mut(place as usize) else { continue };
                if row == 0 {
                    collector.resources.add_process(figure, value);
                    step.add_process(figure, value);
                    continue;
                }
                let Some((component, totals)) = collector.components.get_mut(row - 1) else { continue };
                if self.signal.is_some_and(|signal| signal != component.signal) {
                    continue;
                }
                let mut values = [0; FIGURES];
                values[figure] = value;
                let figures = Figures::from(values);
                let lost_between = (figures.lost() > 0).then_some(span);
                totals.add(Totals { figures, lost_between, losing_since: None });
                step.lost = step.lost.saturating_add(figures.lost());
                step.is_reported = true;
            }
        }
    }

    pub fn finish(self) -> Summary {
        let mut summary = Summary { steps: self.steps, ..Summary::default() };
        let mut components = BTreeMap::<Arc<Component>, Totals>::new();
        for mut collector in self.collectors.into_values() {
            for (component, totals) in std::mem::take(&mut collector.components) {
                if !totals.is_empty() && self.signal.is_none_or(|signal| signal == component.signal) {
                    collector.totals.add(totals);
                    components.entry(component).or_default().add(totals);
                }
            }
            if !collector.totals.is_empty() || collector.resources.is_reported {
                summary.totals.add(collector.totals);
                summary.collectors.push(collector);
            }
        }
        summary.components = components.into_iter().collect();
        summary.components.sort_by_key(|(_, totals)| totals.rank());
        summary.collectors.sort_by_key(|collector| collector.totals.rank());
        summary
    }
}
