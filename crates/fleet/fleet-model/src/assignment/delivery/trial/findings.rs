//! The findings of one updated agent: its losses, the shifts in its counters, and its supervisor's comparison of the content.

use std::time::Duration;

use model::time::RunningTime;

use super::super::shift::Shift;
use super::super::{
    Baseline, Comparison, Counts, MAX_SOURCE_WAIT, Reading, Role, Signal, Witnesses, source_key, stream_key,
};
use super::{Run, Trial, Update, Verdict};
use crate::data_diff::noun;
use crate::finding::{Change, Finding, Remarks};
use crate::states::EffectKind;

/// How long after its restart a supervisor's comparison is awaited.
const COMPARISON_TIMEOUT: Duration = Duration::from_mins(2);

/// How a revision differs from the settled one. The default assumes nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Edit {
    /// Then it cannot have changed the input.
    pub keeps_receivers: bool,
    /// Whether it keeps the pipelines, processors and connectors.
    pub keeps_processing: bool,
    /// Whether the old pipelines run as before. A filter in an added one takes nothing from them.
    pub keeps_old_pipelines: bool,
    pub changes_scrapes: bool,
    /// Whether some senders may no longer reach a receiver. Only the counters of their own machines can show that.
    pub closes_listener: bool,
    /// For each signal, whether the plan named a route that ends between components that stay.
    pub reroutes: [bool; 4],
    /// For each signal, whether the plan named the removal of masking.
    pub unmasks: [bool; 4],
    /// Set by [`Self::retire`].
    pub retired: [Option<u16>; 16],
}

impl Edit {
    /// Expects the end of a stream, which the plan named.
    pub fn retire(&mut self, role: Role, id: &str, signal: Signal) {
        if let Some(free) = self.retired.iter_mut().find(|slot| slot.is_none()) {
            *free = Some(stream_key(role, id, signal));
        }
    }

    pub(super) fn retires(&self, key: u16) -> bool {
        self.retired.contains(&Some(key))
    }

    /// Whether an agent's past is long enough to judge the rates of its logs and spans.
    pub(crate) fn can_judge_rates(&self, baseline: &Baseline) -> bool {
        // After a listener has closed, a fall is more likely a loss than the end of a burst.
        baseline.knows_variation() || (self.closes_listener && baseline.history_seconds > 0)
    }

    /// Accepts a finding that the plan named.
    fn judge(&self, finding: &Finding) -> Finding {
        let is_named = match finding.change {
            Change::Unmasked => self.unmasks[finding.signal as usize],
            Change::InputFell => false,
            change => change.kind() == EffectKind::DroppedRecords && self.reroutes[finding.signal as usize],
        };
        Finding { is_accepted: finding.is_accepted || is_named, ..finding.clone() }
    }
}

impl Run {
    pub(super) fn count_losses(&mut self, baseline: &Baseline, update: &Update) {
        let reading = &self.reading;
        let is_early = reading.span.from.since(self.begun) < update.confirm;
        self.losses.advance(baseline, reading, is_early);
        self.awaits_losses = self.losses.may_repeat(reading.at(), update.confirm + reading.interval);
    }

    /// The witnesses show an outage only for a while, so what it has cost is forgotten at once.
    pub(super) fn excuse_shared_losses(&mut self, witnesses: &Witnesses) {
        for signal in Signal::ALL {
            let is_outage = self.suspicions.iter().any(|it| it.signal == signal && it.outage_at.is_some());
            if is_outage || (self.losses.has_repeated(signal) && witnesses.share_loss(signal)) {
                self.losses.excuse(signal);
            }
        }
    }

    /// A baseline ages, so the result stands after the first minutes of a long soak.
    pub(super) fn compare_counters(&mut self, baseline: &Baseline, update: &Update) {
        let is_over = self.reading.at().since(self.begun) > update.wait_limit();
        self.awaits_counters = false;
        if is_over && !self.shifts.are_confirmed {
            self.shifts.found.clear();
        } else if update.is_compared && self.is_restarted && !is_over {
            let is_sound = |signal: Signal| {
                self.signals[signal as usize].blocked_at == RunningTime::default()
                    && self.suspicions.iter().all(|suspicion| suspicion.signal != signal)
                    && !self.losses.has_repeated(signal)
            };
            self.shifts.advance(baseline, &self.reading, update, is_sound);
            // A later stage's soak is too short to show that a quiet sender is missing.
            self.awaits_counters = update.expectations.edit.closes_listener && !self.shifts.are_confirmed;
        }
    }

    pub(super) fn take_comparison(&mut self, baseline: &Baseline, reading: &Reading, update: &Update) {
        if self.comparison.is_none() {
            let reported = reading.notes.as_ref().and_then(|notes| notes.comparison.as_ref());
            self.comparison =
                reported.filter(|comparison| Some(comparison.id) == baseline.comparison).cloned();
        }
        let oversized = reading.notes.as_ref().and_then(|notes| notes.oversized.as_ref());
        if let Some(oversized) = oversized.filter(|oversized| Some(oversized.id) == baseline.comparison) {
            self.oversized.clone_from(&oversized.findings);
        }
        let timeout =
            baseline.quiet_seconds.map_or(COMPARISON_TIMEOUT, |seconds| Duration::from_secs(seconds.into()));
        let pending = reading.notes.as_ref().and_then(|notes| notes.pending.as_ref());
        let pending = pending.filter(|pending| Some(pending.id) == baseline.comparison);
        let timeout = if pending.is_some() { MAX_SOURCE_WAIT + COMPARISON_TIMEOUT } else { timeout };
        self.awaits_comparison = update.is_in_last_stage
            && baseline.comparison.is_some()
            && self.comparison.is_none()
            && reading.at().since(self.begun.min(update.applied)) < timeout;
        self.awaited =
            pending.filter(|_| self.awaits_comparison).map(|it| it.awaited.clone()).unwrap_or_default();
    }

    /// The verdict as far as it needs no witnesses.
    pub(super) fn verdict(&self) -> Verdict {
        if self.awaits_comparison || self.awaits_counters || self.awaits_losses {
            self.coverage.max(Verdict::Pending)
        } else {
            self.coverage
        }
    }

    /// The shifts that the unchanged agents do not share.
    fn own_shifts(&self, witnesses: &Witnesses) -> Vec<&Finding> {
        let is_shared = |shift: &Shift| {
            shift
                .witness
                .is_some_and(|key| witnesses.share_shift(key, f64::from(shift.finding.percent) / 100.0))
        };
        self.shifts.found.iter().filter(|shift| !is_shared(shift)).map(|shift| &shift.finding).collect()
    }

    fn shrunk(&self) -> impl Iterator<Item = (&Finding, u32)> {
        let all = self.comparison.iter().flat_map(|comparison| &comparison.shrunk);
        all.map(|finding| (finding, source_key(finding.signal, &finding.subject)))
    }

    pub(super) fn note_shared_falls(&mut self, witnesses: &Witnesses) {
        let keys = self.shrunk().map(|(_, key)| key);
        self.shared_falls =
            keys.filter(|key| witnesses.share_fall(*key) || self.shared_falls.contains(key)).collect();
    }

    pub(super) fn has_unconfirmed_shift(&self, witnesses: &Witnesses) -> bool {
        !self.shifts.are_confirmed && !self.own_shifts(witnesses).is_empty()
    }
}

impl Trial {
    pub(crate) fn awaits_comparison(&self) -> bool {
        self.run.as_ref().is_some_and(|run| run.awaits_comparison)
    }

    pub(crate) fn awaited(&self) -> impl Iterator<Item = &String> {
        self.run.iter().flat_map(|run| &run.awaited)
    }

    /// The sources that have shrunk or stopped on this agent, and not on the unchanged ones.
    pub(crate) fn source_findings(&self, witnesses: &Witnesses) -> Vec<Finding> {
        let (Some(run), edit) = (&self.run, &self.update.expectations.edit) else { return Vec::new() };
        let own =
            run.shrunk().filter(|(_, key)| !witnesses.share_fall(*key) && !run.shared_falls.contains(key));
        // The plan has named a route that ends, and a slower scrape loses no series.
        let is_expected = |signal: Signal| {
            edit.reroutes[signal as usize] || (signal == Signal::Metrics && edit.changes_scrapes)
        };
        own.map(|(finding, _)| finding).filter(|finding| !is_expected(finding.signal)).cloned().collect()
    }

    pub(crate) fn comparison(&self) -> Option<&Comparison> {
        self.run.as_ref()?.comparison.as_ref()
    }

    /// The losses that began after the update. Where delivery may have stopped, that verdict comes first.
    pub(crate) fn loss_findings(&self) -> Vec<Finding> {
        let Some(run) = &self.run else { return Vec::new() };
        let delivers = |signal: &Signal| run.suspicions.iter().all(|suspicion| suspicion.signal != *signal);
        Signal::ALL.into_iter().filter(delivers).flat_map(|signal| run.losses.findings(signal)).collect()
    }

    pub(crate) fn oversized_findings(&self) -> impl Iterator<Item = Finding> {
        self.run.iter().flat_map(|run| &run.oversized).cloned()
    }

    pub(crate) fn content_findings(&self) -> impl Iterator<Item = Finding> {
        let comparison = self.run.iter().flat_map(|run| &run.comparison);
        comparison
            .flat_map(|comparison| &comparison.findings)
            .map(|finding| self.update.expectations.edit.judge(finding))
    }

    pub(crate) fn counter_findings(&self, witnesses: &Witnesses) -> Vec<Finding> {
        let shifts =
            self.run.iter().filter(|run| run.shifts.are_confirmed).flat_map(|run| run.own_shifts(witnesses));
        shifts.map(|finding| self.update.expectations.edit.judge(finding)).collect()
    }

    /// What a new filter has dropped on an agent whose content was compared. However little that is, it may be all that a
    /// quiet service sends.
    pub(crate) fn filter_findings(&self, baseline: &Baseline) -> Vec<Finding> {
        let edit = &self.update.expectations.edit;
        let may_drop_more = !edit.keeps_processing && !edit.keeps_old_pipelines;
        let Some(run) = self.run.as_ref().filter(|run| run.comparison.is_some() && may_drop_more) else {
            return Vec::new();
        };
        let mut findings = Vec::new();
        for stream in run.reading.streams.iter() {
            // Other processors also send less than they get when they merge records.
            let is_filter = stream.role == Role::Processor && stream.id.split('/').next() == Some("filter");
            let Counts { accepted, sent, .. } = stream.total;
            if !is_filter || baseline.filters[stream.signal as usize] || sent >= accepted {
                continue;
            }
            let detail = format!(
                "{} drops {} of {accepted} {}, and the sample does not show which",
                stream.id,
                accepted - sent,
                noun(stream.signal.as_str())
            );
            let percent = (sent.saturating_mul(100) / accepted) as u32;
            findings.push(
                edit.judge(&Finding { percent, ..Finding::new(Change::Dropped, stream.signal, detail) }),
            );
        }
        findings
    }

    /// Says what was compared on this agent, and what was not.
    pub(crate) fn remarks(&self, baseline: &Baseline) -> Remarks {
        let Some(run) = &self.run else { return Remarks::default() };
        let mut gaps = Vec::new();
        let unseen = run.comparison.as_ref().map(|comparison| comparison.unseen.clone()).unwrap_or_default();
        // A supervisor names the source and the host, and counters only the component.
        if run.suspicions.is_empty() && unseen.is_empty() {
            for stream in run.reading.streams.iter().filter(|stream| run.quiet.contains(&stream.key)) {
                gaps.push(format!("{} had no {} after the update", stream.id, noun(stream.signal.as_str())));
            }
        }
        if baseline.is_compared
            && !self.update.expectations.edit.can_judge_rates(baseline)
            && !self.update.expectations.edit.keeps_receivers
        {
            gaps.push("the rates of receivers, because a Collector had only just started".to_owned());
        }
        gaps.extend(baseline.skipped.map(|reason| reason.describe().to_owned()));
        let owes_result =
            self.update.is_in_last_stage && baseline.comparison.is_some() && baseline.quiet_seconds.is_none();
        let mut notes = Vec::new();
        for error in run.reading.unreadable_files().filter(|error| !baseline.was_unreadable(error)) {
            notes.push(format!("Warning: {} cannot read a file: {}.", error.id, error.message));
        }
        if let Some(comparison) = &run.comparison {
            gaps.extend(comparison.not_compared.iter().cloned());
            notes.extend(comparison.reports.iter().map(|report| format!("The revision {report}.")));
        } else if owes_result && !run.awaits_comparison {
            gaps.push("the content, because a supervisor sent no result".to_owned());
        }
        Remarks { notes, gaps, unseen }
    }
}
