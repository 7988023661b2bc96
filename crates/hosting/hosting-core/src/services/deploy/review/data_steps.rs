//! Adds the backups and reloads that precede a deployment to its plan.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::id::ReleaseId;
use hosting_model::hosting::{ProjectSnapshot, RiskKind};
use scheduler::data_steps::{DataInputs, EarlierBackup, pending};

use crate::services::deploy::{DeploymentPlan, PlanRefusal, PlanWarning};

pub(crate) struct DataHistory {
    /// The successful releases of the services that return to a stored release.
    pub(crate) deployed: BTreeSet<ReleaseId>,
    /// The volumes that have a backup schedule.
    pub(crate) scheduled: BTreeSet<String>,
    /// The latest backup of each volume.
    pub(crate) latest: BTreeMap<String, EarlierBackup>,
}

/// Runs after the storage review, whose risks about major versions it corrects.
pub(super) fn add(plan: &mut DeploymentPlan, snapshot: &ProjectSnapshot, history: &DataHistory) {
    if let Some(running) = pending(snapshot)
        && !running.data.reloads.is_empty()
        && plan.refusals.is_empty()
    {
        plan.refusals.push(PlanRefusal::ReloadInProgress { number: running.id.0 });
    }
    let targets: Vec<_> = plan
        .planned
        .iter()
        .filter_map(|planned| Some((&planned.service, planned.deployed_release()?)))
        .collect();
    let inputs = DataInputs {
        snapshot,
        targets: &targets,
        deployed: &history.deployed,
        scheduled: &history.scheduled,
        latest: &history.latest,
    };
    let data_plan = scheduler::data_steps::plan(&inputs, plan.data.clone());
    for correction in data_plan.corrections {
        plan.destructive.retain(|risk| {
            risk.kind != RiskKind::MajorVersion || risk.subject.first() != Some(&correction.service)
        });
        plan.destructive.extend(correction.risk);
    }
    plan.data = data_plan.steps;
    plan.warnings.extend(data_plan.warnings.into_iter().map(PlanWarning::DataSteps));
    plan.refusals.extend(data_plan.refusals.into_iter().map(PlanRefusal::DataSteps));
}
