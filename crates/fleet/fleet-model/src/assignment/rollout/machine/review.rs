//! Gathers the findings of a stage's agents. They describe the revision and not an agent, so no failure budget applies.

use std::collections::BTreeMap;

use opamp_proto::InstanceUid;

use super::super::released::Released;
use super::super::{Fault, FaultKind};
use super::Rollout;
use crate::assignment::delivery::Witnesses;
use crate::finding::Review;

/// One in this many compared agents must show a shift in its counters. In a large stage, some always do by chance.
const QUORUM: usize = 5;

impl Rollout {
    /// The agents whose data is being compared.
    pub(super) fn compared(&self) -> impl Iterator<Item = (&InstanceUid, &Released)> {
        self.released.iter().filter(|(_, agent)| {
            agent.batch == self.stage
                && agent.is_measured(self.gates())
                && agent.baseline.is_some_and(|baseline| baseline.is_compared)
        })
    }

    pub(super) fn collect_findings(&mut self, witnesses: &Witnesses) {
        let mut findings = Vec::new();
        let mut shifts = BTreeMap::<_, Vec<_>>::new();
        // The content may explain a shift, so it comes first.
        let awaits_content =
            self.compared().any(|(_, agent)| agent.is_judged() && agent.trial.awaits_comparison());
        for (uid, agent) in self.compared() {
            findings.extend(agent.trial.content_findings().map(|finding| (finding, *uid)));
            for finding in agent.trial.counter_findings(witnesses) {
                shifts.entry(finding.id()).or_default().push((finding, *uid));
            }
        }
        findings.sort();
        let agents = self.compared().count();
        for mut same in shifts.into_values().filter(|same| same.len() * QUORUM >= agents && !awaits_content) {
            same.sort();
            findings.push(same.swap_remove(same.len() / 2));
        }
        self.findings = findings;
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
        let mut notes = Vec::new();
        for agent in self.released.values() {
            if let Some(baseline) = &agent.baseline {
                notes.extend(agent.trial.notes(baseline));
            }
        }
        let mut baselines = self.compared().filter_map(|(_, agent)| agent.baseline.as_ref()).peekable();
        let compares_only_counters =
            baselines.peek().is_some() && baselines.all(|baseline| baseline.comparison.is_none());
        if compares_only_counters {
            notes.push(
                "Not compared: the content, which takes a configuration and `muster supervisor`.".to_owned(),
            );
        }
        notes.sort_unstable();
        let mut review = self.with_findings();
        notes.into_iter().for_each(|note| review.note(note));
        review
    }
}
