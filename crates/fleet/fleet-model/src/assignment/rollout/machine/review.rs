//! Gathers the findings of a rollout's agents. They describe the revision and not an agent, so no failure budget applies.

use std::collections::{BTreeMap, BTreeSet};

use opamp_proto::InstanceUid;

use super::super::released::Released;
use super::super::{Fault, FaultKind};
use super::Rollout;
use crate::assignment::delivery::{MAX_SOURCES, Witnesses};
use crate::assignment::strategy::VolumeDrop;
use crate::finding::{Finding, OnFindings, Review, Share, volume_drop};

/// One in this many compared agents must show a shift in its counters. In a large stage, some always do by chance.
const QUORUM: usize = 5;
const MAX_AWAITED: usize = 10;

impl Rollout {
    /// The agents whose data is compared. A supervisor's result counts even if it comes after its stage.
    pub(super) fn compared(&self) -> impl Iterator<Item = (&InstanceUid, &Released)> {
        self.released.iter().filter(|(_, agent)| {
            let is_asked = agent.baseline.as_ref().is_some_and(|baseline| baseline.comparison.is_some());
            agent.is_measured(self.gates()) && (is_asked || self.compares_counters(agent))
        })
    }

    fn compares_counters(&self, agent: &Released) -> bool {
        agent.batch == self.stage && agent.baseline.as_ref().is_some_and(|baseline| baseline.is_compared)
    }

    fn sources(&self) -> BTreeSet<u32> {
        let results = self.released.values().filter_map(|agent| agent.trial.comparison());
        results.flat_map(|comparison| &comparison.sources).copied().collect()
    }

    /// The sources that the next stage need not compare again.
    pub fn known_sources(&self) -> Vec<u32> {
        self.sources().into_iter().take(MAX_SOURCES).collect()
    }

    /// The drop that does not count as a failure to deliver. What a supervisor has measured is left to its findings,
    /// because a machine may run nothing but the service that a revision is meant to drop.
    pub(super) fn expected_drop(&self, uid: InstanceUid) -> VolumeDrop {
        let accepted = self.strategy.accepted_drop.unwrap_or_default();
        let review = self.strategy.review.as_ref().filter(|review| review.on_findings == OnFindings::Stop);
        let Some((review, agent)) = review.zip(self.released.get(&uid)) else { return accepted };
        let is_quiet = agent.baseline.as_ref().is_some_and(|baseline| baseline.quiet_seconds.is_some());
        match agent.trial.comparison() {
            Some(comparison) => accepted.max(volume_drop(&comparison.findings)),
            None if is_quiet => accepted.max(volume_drop(&review.findings)),
            None => accepted,
        }
    }

    pub(super) fn collect_findings(&mut self, witnesses: &Witnesses) {
        let mut findings = Vec::new();
        let mut shifts = BTreeMap::<_, Vec<_>>::new();
        // The content may explain a shift, so it comes first.
        let awaits_content =
            self.compared().any(|(_, agent)| agent.is_judged() && agent.trial.awaits_comparison());
        for (uid, agent) in self.compared() {
            let reported = agent.trial.content_findings().chain(agent.trial.oversized_findings());
            findings.extend(reported.map(|finding| (finding, *uid)));
            let counted = self.compares_counters(agent).then(|| agent.trial.counter_findings(witnesses));
            let shrunk = (agent.batch == self.stage).then(|| agent.trial.source_findings(witnesses));
            for finding in counted.into_iter().chain(shrunk).flatten() {
                shifts.entry(finding.id()).or_default().push((finding, *uid));
            }
        }
        findings.sort();
        // The largest drop comes first, and stands for the others.
        findings
            .dedup_by(|(next, _), (first, _)| first.is_accepted == next.is_accepted && first.covers(next));
        let agents = self.compared().filter(|(_, agent)| agent.batch == self.stage).count();
        for mut same in shifts.into_values().filter(|same| same.len() * QUORUM >= agents && !awaits_content) {
            same.sort();
            findings.push(same.swap_remove(same.len() / 2));
        }
        if !awaits_content {
            self.add_unexplained_drops(&mut findings);
        }
        findings.extend(self.losses());
        findings.iter_mut().for_each(|(finding, _)| self.changed.name_in(finding));
        self.findings = findings;
    }

    /// The new losses of every stage's agents. They need no long soak, and may begin only under load.
    fn losses(&self) -> Vec<(Finding, InstanceUid)> {
        let mut losses = BTreeMap::<_, Vec<_>>::new();
        let mut in_stage = 0;
        for (uid, agent) in self.released.iter().filter(|(_, agent)| agent.is_measured(self.gates())) {
            in_stage += usize::from(agent.batch == self.stage);
            for finding in agent.trial.loss_findings() {
                losses.entry(finding.id()).or_default().push((finding, *uid));
            }
        }
        let common = losses.into_values().filter(|same| same.len() * QUORUM >= in_stage);
        common.filter_map(|same| same.into_iter().min()).collect()
    }

    /// Adds what a filter drops of a signal for which no drop is known.
    fn add_unexplained_drops(&self, findings: &mut Vec<(Finding, InstanceUid)>) {
        for (uid, agent) in self.compared() {
            let Some(baseline) = &agent.baseline else { continue };
            for finding in agent.trial.filter_findings(baseline) {
                let stored = self.strategy.review.iter().flat_map(|review| &review.findings);
                let is_known = findings.iter().map(|(known, _)| known).chain(stored).any(|known| {
                    known.signal == finding.signal && known.change.kind() == finding.change.kind()
                });
                if !is_known {
                    findings.push((finding, *uid));
                }
            }
        }
    }

    fn with_findings(&self) -> Review {
        let mut review = self.strategy.review.clone().unwrap_or_default();
        for (finding, _) in &self.findings {
            review.add(finding.clone(), self.strategy.accepted_drop.unwrap_or_default());
        }
        review
    }

    pub(super) fn finding_fault(&self) -> Option<Fault> {
        let review = self.with_findings();
        if !review.stops() || !self.gates().telemetry {
            return None;
        }
        let worst = review.open().next()?.id();
        let agent = self.findings.iter().find(|(finding, _)| finding.id() == worst).map(|(_, uid)| *uid);
        Some(Fault { kind: FaultKind::Telemetry, agent, text: review.summary() })
    }

    /// The stored review, with what has been seen since.
    pub fn review(&self) -> Review {
        let mut review = self.with_findings();
        for agent in self.released.values() {
            if let Some(baseline) = &agent.baseline {
                review.remarks.extend(agent.trial.remarks(baseline));
            }
        }
        review.share = self.share(review.share);
        review
    }

    /// Some of the sources for which the current stage waits.
    pub fn awaited_sources(&self) -> Vec<String> {
        let awaited =
            self.released.values().filter(|agent| agent.is_judged()).flat_map(|agent| agent.trial.awaited());
        BTreeSet::from_iter(awaited).into_iter().take(MAX_AWAITED).cloned().collect()
    }

    /// Results are kept in memory, so the `stored` share is larger after a restart.
    fn share(&self, stored: Share) -> Share {
        let mut share = Share { released: self.released.len() as u64, ..Share::default() };
        for agent in self.released.values() {
            match agent.trial.comparison() {
                Some(comparison) => {
                    share.records = share.records.saturating_add(comparison.records);
                    share.reporting += u64::from(comparison.records > 0);
                }
                None => {
                    share.quiet += u64::from(
                        agent.baseline.as_ref().is_some_and(|baseline| baseline.quiet_seconds.is_some()),
                    )
                }
            }
        }
        Share {
            records: share.records.max(stored.records),
            sources: stored.sources.max(self.sources().len() as u64),
            reporting: share.reporting.max(stored.reporting).min(share.released),
            ..share
        }
    }
}
