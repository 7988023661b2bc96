//! The messages of the supervisor's usage capability, as JSON. A report holds the counts since the one before it. The
//! supervisor repeats it until the server acknowledges that it is stored, so a restart of either loses nothing.

use std::time::Duration;

use model::chart::RETENTION;
use serde::{Deserialize, Serialize};

use super::loss::Flows;
use super::{Dimension, Kind, Records, Source, sum, typical_bytes};

/// The types of the custom messages.
pub const REPORT_TYPE: &str = "report";
pub const ACK_TYPE: &str = "ack";

/// The most sources with records in one report. The smaller ones are sent as one.
pub const MAX_SOURCES: usize = 1000;
/// The most sources without records, and the most components, targets, jobs and renames.
pub const MAX_EXTRAS: usize = 200;
pub const MAX_NAME_CHARS: usize = 120;
/// Ten million records a second, for a day. Any number of reports can then be added up.
const MAX_RECORDS: u64 = 1_000_000_000_000;
const MAX_RECORD_BYTES: u32 = 16 << 20;

stored_states! {
    /// What a Collector cannot measure, although its settings allow it.
    pub enum Shortfall {
        /// It is counted by its receivers.
        Sources = "sources",
        /// Only samples and comparisons measure its records.
        Sizes = "sizes",
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// One more than that of the report before. Without one, the report is never repeated or acknowledged.
    pub id: Option<u64>,
    /// The time that it covers, and how long ago that ended. The agent's clock may be off, so it sends no dates.
    pub length_ms: u64,
    pub age_ms: u64,
    pub counts: Vec<Count>,
    #[serde(default)]
    pub targets_down: Vec<Target>,
    #[serde(default, skip_serializing_if = "Flows::is_empty")]
    pub flows: Flows,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub touched: Option<Touched>,
    /// The sources that an edit has named differently, each with its old name first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub renames: Vec<(Source, Source)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shortfall: Option<Shortfall>,
}

/// What a change of the Collector's configuration or build can have affected.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Touched {
    /// From the change to the report's end.
    pub age_ms: u64,
    pub sources: Vec<Source>,
    /// Scrape jobs.
    #[serde(default)]
    pub jobs: Vec<String>,
}

/// The time up to a source's last record in which it has sent to this Collector without a pause.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    pub length_ms: u64,
    pub records: u64,
    /// Whether it began when counting did.
    pub is_first: bool,
}

/// A count without records is evidence too: the agent has carried the source, still runs, and gets nothing from it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Count {
    pub source: Source,
    pub records: Records,
    /// For how long the Collector has run without a record of it, at the report's end.
    #[serde(default)]
    pub idle_ms: u64,
    /// The mean size of its records, if that was measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record_bytes: Option<u32>,
    /// Left out while a source that has long been steady goes on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<Run>,
}

/// A Prometheus target whose scrapes fail.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    pub job: String,
    pub instance: String,
    pub down_ms: u64,
}

/// Says that the reports up to this one are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ack {
    pub id: u64,
    /// The least time from one report to the next. It grows with the fleet.
    pub interval_ms: u64,
}

impl Count {
    pub const fn new(source: Source, records: Records) -> Self {
        Self { source, records, idle_ms: 0, record_bytes: None, run: None }
    }

    pub fn is_zero(&self) -> bool {
        sum(&self.records) == 0
    }
}

impl Report {
    /// Checks a report from an agent against the limits, and passes each name through `clean`.
    pub fn checked(mut self, clean: impl Fn(&str) -> String) -> Result<Self, &'static str> {
        if self.counts.len() > MAX_SOURCES + 3 * MAX_EXTRAS || self.targets_down.len() > MAX_EXTRAS {
            return Err("it has too many entries");
        }
        let has_too_many = |it: &Touched| it.sources.len() > MAX_SOURCES || it.jobs.len() > MAX_EXTRAS;
        if self.renames.len() > MAX_EXTRAS || self.touched.as_ref().is_some_and(has_too_many) {
            return Err("it has too many changes");
        }
        if !self.flows.is_valid() {
            return Err("it has invalid figures of components");
        }
        let mut times = vec![&mut self.length_ms, &mut self.age_ms];
        let mut names = Vec::new();
        for Count { source, records, idle_ms, record_bytes, run } in &mut self.counts {
            if matches!(source.kind, Kind::Host | Kind::Severity) || source.name.is_empty() {
                return Err("it has an invalid source");
            }
            if sum(records) > MAX_RECORDS || record_bytes.is_some_and(|bytes| bytes > MAX_RECORD_BYTES) {
                return Err("it has a number that is too large");
            }
            names.extend([&mut source.name, &mut source.environment]);
            times.push(idle_ms);
            times.extend(run.as_mut().map(|run| &mut run.length_ms));
        }
        let mut changed: Vec<_> = self.renames.iter_mut().flat_map(|(old, new)| [old, new]).collect();
        if let Some(Touched { age_ms, sources, jobs }) = &mut self.touched {
            changed.extend(sources);
            names.extend(jobs);
            times.push(age_ms);
        }
        for source in changed {
            if source.dimension() != Dimension::Sources
                || source.kind == Kind::Severity
                || source.name.is_empty()
            {
                return Err("it has an invalid source");
            }
            names.extend([&mut source.name, &mut source.environment]);
        }
        for Target { job, instance, down_ms } in &mut self.targets_down {
            names.extend([job, instance]);
            times.push(down_ms);
        }
        names.extend(self.flows.streams.iter_mut().map(|(component, _)| &mut component.id));
        for name in names.into_iter().filter(|name| !name.is_empty()) {
            *name = clean(name).chars().take(MAX_NAME_CHARS).collect();
        }
        for time in times {
            *time = millis(RETENTION).min(*time);
        }
        Ok(self)
    }
}

/// The mean size of the records of several counts, if any was measured.
pub(super) fn mean_size<'c>(counts: impl Iterator<Item = &'c Count>) -> Option<u32> {
    let (mut records, mut bytes, mut is_measured) = (0.0, 0.0, false);
    for count in counts.filter(|count| !count.is_zero()) {
        let size = count.record_bytes.unwrap_or(typical_bytes(count.source.signal));
        records += sum(&count.records) as f64;
        bytes += sum(&count.records) as f64 * f64::from(size);
        is_measured |= count.record_bytes.is_some();
    }
    is_measured.then(|| f64::round(bytes / records) as u32)
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
