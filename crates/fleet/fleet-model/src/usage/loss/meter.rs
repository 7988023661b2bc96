//! The supervisor's side: turns a Collector's own metrics and log into the figures of the next report.

use std::collections::BTreeMap;

use model::{RunningTime, WallTime};

use super::discards::Sampler;
use super::{Component, Exporters, Figures, Flows, Process};
use crate::assignment::delivery::{MAX_STREAMS, Report, Role, Signal, Window};

/// Estimates the records in an exporter's queue, whose size the Collector gives in requests.
#[derive(Debug, Default)]
struct Backlog {
    size: u64,
    records: f64,
    /// While the queue was empty: what the receivers took, and how much of it came here.
    received: f64,
    handled: f64,
}

impl Backlog {
    /// `received` is the intake of all receivers of the exporter's signal.
    fn record(&mut self, figures: Figures, received: f64) {
        let handled = figures.sent as f64 + figures.lost() as f64;
        if figures.queued == 0 && self.size == 0 {
            self.received += received;
            self.handled += handled;
        } else if figures.queued > self.size {
            let share = if self.received > 0.0 { self.handled / self.received } else { 1.0 };
            self.records += (received * share - handled).max(0.0);
        } else {
            self.records *= figures.queued as f64 / self.size as f64;
        }
        self.size = figures.queued;
    }
}

#[derive(Debug, Default)]
pub struct FlowMeter {
    window: Window,
    /// The time of the last export, on the Collector's clock.
    exported_at: u64,
    exporters: Exporters,
    /// Those of a configuration that has not reported yet. A Collector that reloads reports the old one once more.
    next_exporters: Option<Exporters>,
    /// `None` if the Collector's log is not sampled in the default way.
    sampler: Option<Sampler>,
    /// Since the last report.
    figures: BTreeMap<Component, Figures>,
    process: Option<Process>,
    /// The discarded records that the Collector is yet to count as sent.
    discarded: BTreeMap<Component, u64>,
    backlogs: BTreeMap<Component, Backlog>,
}

impl FlowMeter {
    /// Continues with the figures that an earlier supervisor could not report.
    pub fn new(unreported: Flows) -> Self {
        Self { figures: unreported.streams.into_iter().collect(), ..Self::default() }
    }

    /// Call it before a Collector starts or reloads.
    pub fn configure(&mut self, exporters: Exporters, has_default_sampling: bool) {
        self.next_exporters = Some(exporters);
        self.sampler = has_default_sampling.then(Sampler::default);
    }

    /// Adds an export of the Collector's own metrics. Returns the records that each destination has accepted.
    pub fn record(
        &mut self,
        report: Report,
        process: Option<Process>,
        now: WallTime,
    ) -> Vec<(Component, u64)> {
        // A retry, or an export without counters.
        if report.time == 0 || std::mem::replace(&mut self.exported_at, report.time) == report.time {
            return Vec::new();
        }
        if let Some(latest) = process {
            let peak = self.process.map_or(0, |earlier| earlier.memory_bytes).max(latest.memory_bytes);
            self.process = Some(Process { memory_bytes: peak, ..latest });
        }
        // The window ignores an export that is older than the last. Its reading then keeps its time.
        let at = RunningTime(self.window.last_report_at().map_or(now.0, |last| now.0.max(last.0 + 1)));
        self.window.record(report, at);
        let Some(reading) = self.window.reading().filter(|reading| reading.at() == at).cloned() else {
            return Vec::new();
        };
        if reading.is_first_of_run() {
            self.begin_run();
        }
        let streams = reading.flows_of_interval(&self.exporters).streams;
        self.follow_queues(&streams);
        let mut accepted = Vec::new();
        for (component, mut figures) in streams {
            if let Some(discarded) = self.discarded.get_mut(&component) {
                let counted = figures.sent.min(*discarded);
                *discarded -= counted;
                figures.sent -= counted;
            }
            accepted.extend((figures.sent > 0).then(|| (component.clone(), figures.sent)));
            self.add(component, figures);
        }
        accepted
    }

    /// A Collector that stops in order reports empty queues. What the last one still had in memory is gone.
    fn begin_run(&mut self) {
        for (component, backlog) in std::mem::take(&mut self.backlogs) {
            let traits = self.exporters.get(&(component.id.clone(), component.signal));
            let is_kept = traits.is_some_and(|traits| traits.is_persistent || traits.waits_for_result);
            if !is_kept && backlog.records >= 1.0 {
                self.add(
                    component,
                    Figures { abandoned: backlog.records.round() as u64, ..Figures::default() },
                );
            }
        }
        if let Some(exporters) = self.next_exporters.take() {
            self.exporters = exporters;
        }
    }

    fn follow_queues(&mut self, streams: &[(Component, Figures)]) {
        let mut received = [0.0; Signal::ALL.len()];
        for (component, figures) in streams {
            received[component.signal as usize] += figures.received as f64;
            if component.role == Role::Exporter && self.backlogs.len() < MAX_STREAMS {
                self.backlogs.entry(component.clone()).or_default();
            }
        }
        for (component, backlog) in &mut self.backlogs {
            let own = streams.iter().find(|(other, _)| other == component).map(|(_, figures)| *figures);
            backlog.record(own.unwrap_or_default(), received[component.signal as usize]);
        }
    }

    fn add(&mut self, component: Component, figures: Figures) {
        if self.figures.len() < MAX_STREAMS || self.figures.contains_key(&component) {
            self.figures.entry(component).or_default().add(figures);
        }
    }

    /// The Collector has logged that a backend discarded these records of a request that it accepted.
    pub fn discarded(&mut self, id: &str, signal: Signal, records: u64, now: WallTime) {
        let weight = self.sampler.as_mut().map_or(1, |sampler| sampler.weight(now));
        // The number is the backend's, and one that is absurd must not invalidate the report.
        let discarded = records.min(u64::from(u32::MAX)) * weight;
        let component = Component { role: Role::Exporter, id: id.to_owned(), signal };
        if self.discarded.len() < MAX_STREAMS || self.discarded.contains_key(&component) {
            let pending = self.discarded.entry(component.clone()).or_default();
            *pending = pending.saturating_add(discarded);
        }
        self.add(component, Figures { discarded, ..Figures::default() });
    }

    /// The Collector has logged that an exporter gave a request up.
    pub fn gave_up(&mut self, id: &str, signal: Signal, is_retryable: bool) {
        let key = (id.to_owned(), signal);
        for exporters in self.next_exporters.iter_mut().chain([&mut self.exporters]) {
            if let Some(traits) = exporters.get_mut(&key) {
                traits.is_retryable = is_retryable;
            }
        }
    }

    /// Takes the figures since the last call.
    pub fn take(&mut self) -> Flows {
        Flows {
            streams: std::mem::take(&mut self.figures).into_iter().collect(),
            process: self.process.take(),
        }
    }
}
