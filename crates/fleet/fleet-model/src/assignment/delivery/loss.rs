//! The items that an updated agent has failed to export or has refused, on streams that lost nothing before its update.
//! However small their share, they are a finding once a second report has some, unless other agents lose items too.

use std::time::Duration;

use model::time::RunningTime;

use super::stream::Stream;
use super::{Baseline, Reading, Role, Signal};
use crate::data_diff::noun;
use crate::finding::{Change, Finding};

/// One report with a loss may be one bad request.
const MIN_REPORTS: u32 = 2;

/// One stream since its first loss.
#[derive(Debug, Clone, PartialEq)]
struct Tally {
    role: Role,
    id: Box<str>,
    signal: Signal,
    lost: u64,
    passed: u64,
    /// The reports with a loss.
    reports: u32,
    since: RunningTime,
}

impl Tally {
    fn is_of(&self, stream: &Stream) -> bool {
        (self.role, &self.id, self.signal) == (stream.role, &stream.id, stream.signal)
    }

    fn finding(&self) -> Finding {
        let subject = format!("{} {}", self.role.as_str(), self.id);
        let verb = if self.role == Role::Exporter { "lost" } else { "refused" };
        let all = self.lost.saturating_add(self.passed);
        let items = noun(self.signal.as_str());
        let detail = format!("{subject} {verb} {} of {all} {items}, and none before the update", self.lost);
        let percent = (self.passed.saturating_mul(100) / all.max(1)) as u32;
        Finding { subject, percent, ..Finding::new(Change::Lost, self.signal, detail) }
    }
}

/// The losses in one run of a Collector.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Losses {
    tallies: Vec<Tally>,
    /// For each signal, whether a loss began with the update. An older or a later one can be evidence of an outage.
    pub(super) began_with_update: [bool; 4],
}

impl Losses {
    /// Adds a report. `is_early` is whether it covers some of the first moments of the revision.
    pub(super) fn advance(&mut self, baseline: &Baseline, reading: &Reading, is_early: bool) {
        for stream in reading.streams.iter().filter(|stream| stream.is_present && stream.is_watched()) {
            let counts = stream.increase;
            let lost = counts.refused.saturating_add(counts.failed);
            let passed = counts.accepted.saturating_add(counts.sent);
            if let Some(tally) = self.tallies.iter_mut().find(|tally| tally.is_of(stream)) {
                tally.lost = tally.lost.saturating_add(lost);
                tally.passed = tally.passed.saturating_add(passed);
                tally.reports += u32::from(lost > 0);
            } else if lost > 0 && baseline.was_lossless(stream) {
                self.began_with_update[stream.signal as usize] |= is_early;
                self.tallies.push(Tally {
                    role: stream.role,
                    id: stream.id.clone(),
                    signal: stream.signal,
                    lost,
                    passed,
                    reports: 1,
                    since: reading.at(),
                });
            }
        }
    }

    fn repeated(&self) -> impl Iterator<Item = &Tally> {
        self.tallies.iter().filter(|tally| tally.reports >= MIN_REPORTS)
    }

    pub(super) fn has_repeated(&self, signal: Signal) -> bool {
        self.repeated().any(|tally| tally.signal == signal)
    }

    /// Whether a first loss is more recent than `wait`, so that a second may yet follow.
    pub(super) fn may_repeat(&self, now: RunningTime, wait: Duration) -> bool {
        self.tallies.iter().any(|tally| tally.reports < MIN_REPORTS && now.since(tally.since) < wait)
    }

    /// Forgets the losses of a signal, because the revision has not caused them.
    pub(super) fn excuse(&mut self, signal: Signal) {
        self.tallies.retain(|tally| tally.signal != signal);
    }

    pub(super) fn findings(&self, signal: Signal) -> Vec<Finding> {
        let all: Vec<_> = self.repeated().filter(|tally| tally.signal == signal).collect();
        // A failing exporter makes receivers refuse data too, and is then the cause to name.
        let has_exporter = all.iter().any(|tally| tally.role == Role::Exporter);
        all.into_iter()
            .filter(|tally| !has_exporter || tally.role == Role::Exporter)
            .map(Tally::finding)
            .collect()
    }
}
