//! The findings that `muster.yaml` declares as intended. An entry holds until a revision has shipped with it, so one
//! that stays in the file accepts nothing in later commits.

use std::collections::BTreeMap;

use agent_config::effects::Effect;
use fleet_api::assignments::{Assignment, NewAssignment};
use fleet_model::assignment::FaultKind;
use fleet_model::finding::is_declared;
use serde::{Deserialize, Serialize};

use crate::manifest::MANIFEST;

/// The first revision for which each entry holds, by the assignment's configuration and selector.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Declarations(BTreeMap<String, BTreeMap<String, u32>>);

impl Declarations {
    /// Records the new entries of an assignment, and takes those out of it that have served their purpose.
    pub(super) fn remove_spent(&mut self, desired: &mut NewAssignment, existing: Option<&Assignment>) {
        let key = format!("{} {}", desired.config, desired.selector);
        let known = self.0.remove(&key).unwrap_or_default();
        let revision = desired.revision.unwrap_or_default();
        let settled = existing.and_then(|assignment| assignment.settled_revision).unwrap_or_default();
        desired.strategy.accept.retain(|id| {
            let first = known.get(id).copied().unwrap_or(revision.max(settled + 1));
            self.0.entry(key.clone()).or_default().insert(id.clone(), first);
            // The commit that has shipped must keep asking for the same.
            settled < first || settled == revision
        });
    }
}

/// Whether a commit declares the effect of its plan with this ID.
pub(super) fn cover(desired: &NewAssignment, id: &str) -> bool {
    let declaration = Effect::from_id(id).and_then(|effect| effect.declaration());
    is_declared(&desired.strategy.accept, declaration.as_deref().unwrap_or(id))
}

/// The IDs of the findings that have stopped a rollout.
fn open_findings(assignment: &Assignment) -> Vec<&str> {
    let is_stopped =
        assignment.pause.as_ref().is_some_and(|pause| pause.kind == FaultKind::Telemetry.as_str());
    let open = assignment.stage.findings.iter().filter(|finding| is_stopped && !finding.accepted);
    open.map(|finding| finding.id.as_str()).collect()
}

/// Whether a commit declares a finding that has stopped its revision, which is then retried.
pub(super) fn answer(desired: &NewAssignment, existing: &Assignment) -> bool {
    desired.revision == Some(existing.revision)
        && open_findings(existing).iter().any(|id| is_declared(&desired.strategy.accept, id))
}

pub(super) fn advice(assignment: &Assignment) -> Option<String> {
    let open = open_findings(assignment);
    (!open.is_empty()).then(|| {
        format!(
            "if that is intended, add `accept: {}` to the assignment's strategy in {MANIFEST}",
            serde_json::json!(open)
        )
    })
}
