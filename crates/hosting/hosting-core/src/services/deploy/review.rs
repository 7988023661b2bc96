//! Adds risks, warnings, refusals and data steps to a placed plan. They are shown in the order of the checks.

mod canary;
pub(crate) mod credentials;
pub(crate) mod data_steps;
pub(crate) mod deletions;
pub(crate) mod domains;
pub(crate) mod exposure;
mod manual_domains;
mod outdated_hosts;
mod passwords;
mod published;
pub(crate) mod replaced_files;
pub(crate) mod storage;
pub(crate) mod trashed_names;

use std::collections::BTreeMap;
use std::sync::Arc;

use compose::Priority;
use host_proto::id::HostId;
use hosting_model::hosting::ProjectSnapshot;

use super::placement::Placed;
use super::plan::Appendix;
use super::{DeploymentPlan, PlanWarning, ProjectIntent, ValidatedDeployment};

/// Decides which checks a plan gets.
#[derive(Clone, Copy)]
pub(crate) enum PlanKind<'a> {
    /// A revert, or a deployment in an isolated copy. It has no data steps.
    Internal,
    /// An action such as a rollback or a restart. It has no canary, because its releases have already run.
    Action,
    ImageUpdate,
    Files(&'a ValidatedDeployment),
}

pub(crate) struct ReviewInputs<'a> {
    /// The project before the deployment.
    pub(crate) before: &'a ProjectSnapshot,
    /// The project with the plan as its running deployment.
    pub(crate) deploying: &'a ProjectSnapshot,
    pub(crate) storage: storage::StorageInputs,
    pub(crate) ingress: domains::IngressInputs<'a>,
    /// The size of the desired state of each host to which the plan adds much.
    pub(crate) state_bytes: BTreeMap<HostId, usize>,
    /// `None` for a plan without data steps.
    pub(crate) data: Option<data_steps::DataHistory>,
    pub(crate) files: FilesInputs,
}

/// What only a deployment of Compose files needs.
#[derive(Default)]
pub(crate) struct FilesInputs {
    pub(crate) uploads: deletions::Listings,
    /// Needed if the plan has [`exposure::new_names`].
    pub(crate) all_projects: Vec<Arc<ProjectSnapshot>>,
    /// Needed if [`replaced_files::may_replace`].
    pub(crate) stored_intent: Option<ProjectIntent>,
}

pub(crate) fn review(
    placed: Placed,
    appendix: Appendix,
    kind: PlanKind<'_>,
    inputs: &ReviewInputs<'_>,
) -> DeploymentPlan {
    let Placed { mut plan, hosts, growths, .. } = placed;
    let ReviewInputs { before, deploying, .. } = *inputs;
    if let PlanKind::Files(_) = kind {
        deletions::check(&mut plan, before, &inputs.files.uploads);
        passwords::check(&mut plan, before);
    }
    published::check(&mut plan, deploying, &hosts, &inputs.ingress.all_hosts);
    if !matches!(kind, PlanKind::Internal) {
        outdated_hosts::check(&mut plan, before, &hosts);
    }
    storage::check(&mut plan, deploying, &hosts, &inputs.storage);
    domains::check(&mut plan, &inputs.ingress);
    manual_domains::check(&mut plan, &inputs.ingress);
    plan.refusals.extend(growths.refusals(&inputs.state_bytes));
    if !matches!(kind, PlanKind::Internal) {
        storage::check_container_layers(&mut plan, before);
    }
    if let Some(history) = &inputs.data {
        data_steps::add(&mut plan, before, history);
    }
    match kind {
        PlanKind::Internal | PlanKind::Action => {}
        PlanKind::ImageUpdate => {
            canary::add_stages(&mut plan, before, &inputs.ingress);
            // Following a tag confirms no effect.
            plan.writes.clear();
        }
        PlanKind::Files(request) => {
            canary::add_stages(&mut plan, before, &inputs.ingress);
            exposure::name_closed_ports(&mut plan, before, &inputs.ingress);
            exposure::check(&mut plan, &inputs.files.all_projects);
            add_compose_warnings(&mut plan, &request.compose);
            replaced_files::check(&mut plan, &request.intent, inputs.files.stored_intent.as_ref());
        }
    }
    plan.refusals.extend(appendix.refusals);
    plan.warnings.extend(appendix.warnings);
    plan.destructive.extend(appendix.destructive);
    plan.writes.extend(appendix.writes);
    plan
}

/// The plan's own warnings rank between the serious Compose warnings and the others.
fn add_compose_warnings(plan: &mut DeploymentPlan, compose: &compose::Project) {
    let mut serious = Vec::new();
    for problem in &compose.warnings {
        let list = if problem.priority == Priority::Serious { &mut serious } else { &mut plan.warnings };
        list.push(PlanWarning::Compose(problem.clone()));
    }
    plan.warnings.splice(0..0, serious);
}
