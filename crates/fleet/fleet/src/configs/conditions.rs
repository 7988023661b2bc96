//! Collects the facts behind the conditions of assignments.

use std::collections::HashMap;

use fleet_api::assignments::Progress;
use fleet_model::ReasonKind;
use fleet_model::assignment::conditions::{Affected, Facts, Reach, conditions};
use fleet_model::assignment::recovery::Recovery;
use fleet_model::assignment::rollout::Status;
use fleet_model::condition::groups;
use fleet_model::{Assignment, AssignmentState, ConfigState};
use fleet_plan::Plan;
use fleet_store::assignments::ReasonGroup;
use fleet_store::{AssignmentCount, MatchCounts};
use model::AssignmentId;
use model::condition::Condition;
use opamp_proto::InstanceUid;
use server_base::clock;
use store::StoreError;

use crate::context::Context;

/// An assignment's name in alerts and silences.
pub(super) fn subject_name(assignment: &Assignment) -> String {
    format!("assignment/{}", assignment.id)
}

const fn has_applied(state: ConfigState) -> bool {
    matches!(state, ConfigState::InSync | ConfigState::Drifted)
}

/// One of the agents that a rollout has released.
fn first_released(plan: &Plan, id: AssignmentId) -> Option<InstanceUid> {
    plan.grants(id).min_by_key(|(uid, grant)| (grant.at, *uid)).map(|(uid, _)| uid)
}

/// What the conditions need beyond an assignment's progress.
pub(super) struct Evidence {
    groups: Vec<ReasonGroup>,
    /// For the agents that stand for others, the subject of their alerts.
    subjects: HashMap<InstanceUid, String>,
    /// A released agent of each rollout that is in doubt.
    released: HashMap<AssignmentId, InstanceUid>,
    recovery: Recovery,
}

impl Evidence {
    pub(super) async fn load(
        context: &Context,
        plan: &Plan,
        counts: &[AssignmentCount],
        statuses: &HashMap<AssignmentId, Status>,
    ) -> Result<Self, StoreError> {
        // The query reads every agent, so a fleet that is in order is spared it.
        let has_reasons =
            counts.iter().any(|it| it.connected && (!has_applied(it.state) || it.unhealthy > 0));
        let groups = if has_reasons { context.store.assignment_reasons().await? } else { Vec::new() };
        let in_doubt = statuses.iter().filter(|(_, status)| status.doubt.is_some());
        let released: HashMap<_, _> =
            in_doubt.filter_map(|(id, _)| Some((*id, first_released(plan, *id)?))).collect();
        let examples: Vec<_> =
            groups.iter().map(|group| group.example).chain(released.values().copied()).collect();
        let labels = if examples.is_empty() { Vec::new() } else { context.store.labels_of(examples).await? };
        let subjects = labels.into_iter().map(|(uid, labels)| (uid, groups::subject_name(&labels))).collect();
        Ok(Self { groups, subjects, released, recovery: context.configs.recovery() })
    }

    /// Sorts an assignment's agents by what became of its revision.
    pub(super) fn reach(
        &self,
        plan: &Plan,
        assignment: &Assignment,
        (progress, matches): (Progress, MatchCounts),
    ) -> Reach {
        let Progress { matched, outranked, applied, .. } = progress;
        let (slot, mut reach) = (assignment.slot, Reach { matched, outranked, applied, ..Reach::default() });
        for group in self.groups.iter().filter(|group| group.assignment == assignment.id) {
            let add_to = |affected: &mut Affected| {
                if affected.agents == 0 {
                    affected.reason = plan.secrets.mask(&group.reason);
                    affected.subject = self.subjects.get(&group.example).cloned();
                }
                affected.agents += group.agents;
            };
            match group.state {
                ConfigState::InSync | ConfigState::Drifted => add_to(&mut reach.unhealthy),
                ConfigState::Failed => add_to(&mut reach.failed),
                ConfigState::NotConfigurable if group.cause == ReasonKind::Unsupported => {
                    add_to(&mut reach.incapable);
                }
                ConfigState::NotConfigurable => add_to(&mut reach.unsuitable),
                _ if matches!(group.cause, ReasonKind::Held | ReasonKind::Kept) => reach.held += group.agents,
                ConfigState::Offered if !slot.is_reported_by(group.capabilities) => {
                    reach.unreported += group.agents
                }
                _ => reach.applying += group.agents,
            }
        }
        // States are written behind, so the capabilities are known sooner.
        if matches.refusing > reach.incapable.agents {
            reach.incapable.agents = matches.refusing;
            reach.incapable.reason = slot.unsupported_message().to_owned();
        }
        let connected = reach.failed.agents + reach.held + reach.unreported + reach.applying;
        reach.offline = progress.offline + (progress.applying + progress.failed).saturating_sub(connected);
        if assignment.state == AssignmentState::Done {
            reach.applying = reach.applying.max(progress.waiting.saturating_sub(reach.held));
        }
        reach
    }

    pub(super) fn conditions(
        &self,
        plan: &Plan,
        assignment: &Assignment,
        reach: &Reach,
        status: Option<&Status>,
    ) -> Vec<Condition> {
        let goal = assignment.goal().and_then(|id| plan.revision(id));
        let title = goal.map_or_else(|| subject_name(assignment), |goal| goal.title());
        let fault = assignment.pause.as_ref().map(|fault| plan.secrets.mask(&fault.text)).unwrap_or_default();
        let released_subject = self.released.get(&assignment.id).and_then(|uid| self.subjects.get(uid));
        conditions(Facts {
            assignment,
            title: &title,
            fault: &fault,
            reach,
            status,
            released_subject: released_subject.map(String::as_str),
            is_frozen: self.recovery.is_frozen(assignment),
            is_staged_secret: plan.staged_by(assignment).is_some(),
            now: clock::now(),
        })
    }
}
