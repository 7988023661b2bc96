//! The one way in which the scheduler fails a deployment: it examines the data first, rolls back, or leaves that to a person.

use host_proto::id::ServiceId;
use hosting_model::hosting::{
    DataStage, Deployment, DeploymentFailure, DeploymentStage, DeploymentState, FailureNote, ItemOutcome,
};

use super::{Decision, Input, Observed};
use crate::migration;
use crate::step::Change;
use crate::watch::WatchInputs;
use crate::watch::rollback::{RollbackBlocker, name_jobs};

/// A failure about which nothing is decided yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FoundFailure {
    /// `None` if no service of the deployment is to blame.
    pub(crate) service: Option<ServiceId>,
    pub(crate) cause: String,
    pub(crate) finder: Finder,
    /// What is recorded with it.
    pub(crate) records: Vec<Change>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Finder {
    Updater,
    /// The site does not answer, and what ran before did no better. The app may only need a command to set it up.
    FirstAnswer,
    /// It also hands back every failure that has been examined.
    Watch,
}

impl FoundFailure {
    pub(crate) fn of(service: &ServiceId, cause: String, finder: Finder) -> Self {
        Self { service: Some(service.clone()), cause, finder, records: Vec::new() }
    }

    pub(crate) const fn of_project(cause: String) -> Self {
        Self { service: None, cause, finder: Finder::Updater, records: Vec::new() }
    }
}

pub(super) fn fail<'a>(
    deployment: &'a Deployment,
    watch: &WatchInputs<'_>,
    observed: &Observed<'_>,
    found: FoundFailure,
) -> Result<Decision<'a>, Input<'a>> {
    let FoundFailure { service, cause, mut finder, records: mut changes } = found;
    // New releases have run on the new volumes, but nothing is read after a switch, so the watch's rules apply at once.
    if finder == Finder::Updater && deployment.data.stage == DataStage::Switched {
        finder = Finder::Watch;
    }
    let item = service.and_then(|id| deployment.item(&id));
    let mut failure = DeploymentFailure::of_project(&cause);
    if let Some(item) = item {
        failure = DeploymentFailure::new(Some(&item.service_name), &cause);
        let outcome = ItemOutcome::Failed(cause);
        changes.push(Change::Item { service_id: item.service_id.clone(), outcome });
        if must_examine(deployment, finder) {
            changes.push(Change::Stage(DeploymentStage::Examining));
            return Ok(Decision::Judge(deployment, changes));
        }
    }
    let past = observed.past.as_ref().ok_or(Input::Past(deployment))?;
    let mut blocker = match finder {
        Finder::Updater => None,
        Finder::FirstAnswer => Some(RollbackBlocker::NeverAnswered),
        Finder::Watch => watch.rollback_blocker(item, past),
    };
    // Its releases have become current, so going back needs a plan.
    if blocker.is_none() && deployment.took_effect() {
        blocker = observed.objections.as_ref().ok_or(Input::Objections(deployment))?.first().cloned();
    }
    failure.notes.extend(blocker.iter().map(|blocker| FailureNote::NotRolledBack(blocker.to_string())));
    name_jobs(&mut failure, watch.snapshot, deployment, &past.runs, blocker.as_ref());
    let state = if blocker.is_some() { DeploymentState::Failed } else { DeploymentState::RollingBack };
    changes.push(Change::Deployment { state, failure: Some(failure) });
    if finder == Finder::Watch {
        changes.extend(watch.consequences(blocker.is_some(), &past.runs));
    }
    Ok(Decision::Judge(deployment, changes))
}

fn must_examine(deployment: &Deployment, finder: Finder) -> bool {
    match finder {
        Finder::Watch => migration::looks_first(deployment),
        // Until the data steps are done, no new release has reached a client.
        Finder::Updater => !deployment.data.is_pending(),
        Finder::FirstAnswer => false,
    }
}
