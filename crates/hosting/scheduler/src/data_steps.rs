//! Holds a deployment's services back while its data steps are pending. [`plan`] chooses the steps, and the server's
//! data features carry them out.

mod plan;

use std::collections::BTreeMap;
use std::time::Duration;

use host_proto::id::{HostId, ServiceId};
use host_proto::report::ReplicaState;
use hosting_model::hosting::{
    DataStage, Deployment, DeploymentItem, DeploymentState, ItemOutcome, Phase, ProjectSnapshot, Replica,
};
use model::RunningTime;
pub use plan::{DataInputs, DataPlan, plan, reload_of};

use crate::mobility::uses;
use crate::readiness::{Verdict, evaluate, evaluate_prepared};
use crate::step::{Change, Step};

/// A wait for data has no deadline, and a step with a timer does not count as stalled.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The deployment in progress, if its data steps are pending.
pub fn pending(snapshot: &ProjectSnapshot) -> Option<&Deployment> {
    snapshot.deployment.as_ref().filter(|it| it.data.is_pending())
}

/// Whether a container runs without a network, because a dump is taken from it or loaded into its volume.
pub fn is_isolated(snapshot: &ProjectSnapshot, replica: &Replica) -> bool {
    let is_dumped =
        |it: &Deployment| snapshot.service_of(replica).is_some_and(|own| it.data.isolates(&own.name));
    let mut loading = snapshot.volumes.iter().filter(|it| it.spec.isolated && it.host_id == replica.host_id);
    loading.any(|it| uses(snapshot, replica, &it.spec.name)) || pending(snapshot).is_some_and(is_dumped)
}

/// Returns the isolated replica of a service on a host once it can run a dump or restore command, or why it never will.
pub fn isolated_replica<'a>(
    snapshot: &'a ProjectSnapshot,
    service: &str,
    host: &HostId,
    now: RunningTime,
) -> Result<Option<&'a Replica>, String> {
    let mut replicas = snapshot.service(service).into_iter().flat_map(|it| snapshot.replicas_of(&it.id));
    let replica = replicas.find(|it| it.host_id == *host && it.is_active());
    let Some((replica, release)) = replica.and_then(|it| Some((it, snapshot.release_of(it)?))) else {
        return Ok(None);
    };
    let is_prepared = replica.phase == Phase::Preparing;
    match if is_prepared { evaluate_prepared(replica, release, now) } else { evaluate(replica, release, now) }
    {
        Verdict::Ready if !is_prepared => Ok(Some(replica)),
        // Its health check may need data or a network that it does not have.
        Verdict::Failed(_) if replica.state() == ReplicaState::Unhealthy => Ok(Some(replica)),
        Verdict::Failed(reason) => Err(reason),
        Verdict::Ready | Verdict::Pending { .. } => Ok(None),
    }
}

/// Whether the target release of each reloaded service has a container, and so its host has the image.
pub fn is_prepared(snapshot: &ProjectSnapshot, deployment: &Deployment) -> bool {
    let is_made = |it: &Replica| {
        it.phase == Phase::Serving
            || (it.is_pending() && it.has_container() && it.state() != ReplicaState::Failed)
    };
    deployment.items.iter().filter(|it| it.from != it.to && deployment.data.reloads(&it.service_name)).all(
        |item| {
            let target = item.to.as_ref().and_then(|id| snapshot.releases.get(id));
            target.is_none_or(|target| {
                let is_target = |it: &&Replica| {
                    snapshot.release_of(it).is_some_and(|it| it.container_hash == target.container_hash)
                };
                let mut replicas = snapshot.replicas_of(&item.service_id).filter(is_target);
                target.spec.scale.count() == 0 || replicas.any(is_made)
            })
        },
    )
}

/// What a deployment's data steps are doing. Continues "waiting for".
pub(crate) fn describe(deployment: &Deployment) -> String {
    let data = &deployment.data;
    let backups = data.backups.iter().filter(|it| it.taken_at.is_none() && it.error.is_none());
    let backups = backups.map(|it| it.volume.as_str()).collect::<Vec<_>>().join(", ");
    let reloads = data.reloads.iter().map(|it| it.service.as_str()).collect::<Vec<_>>().join(", ");
    match data.stage {
        DataStage::Preparing => format!("the container of {reloads} to be made"),
        DataStage::BackingUp if backups.is_empty() => "its backups".to_owned(),
        DataStage::BackingUp => format!("the backup of {backups}"),
        DataStage::Dumping => format!("the last dump of {reloads}"),
        DataStage::Copying => format!("the data of {reloads} to be copied"),
        DataStage::Loading | DataStage::Switched | DataStage::Done => {
            format!("the data of {reloads} to be loaded")
        }
    }
}

/// The services that stay on their current release, with what they wait for.
pub(crate) fn held(deployment: &Deployment) -> BTreeMap<ServiceId, String> {
    let data = &deployment.data;
    // A release that stays has nothing to prepare, and its failure on the current data must not fail an undo.
    let runs_target = |it: &DeploymentItem| {
        let is_due =
            data.stage == DataStage::Loading || (data.stage == DataStage::Preparing && it.from != it.to);
        is_due && data.reloads(&it.service_name)
    };
    let items = deployment.items.iter().filter(|it| !runs_target(it));
    items.map(|it| (it.service_id.clone(), describe(deployment))).collect()
}

/// The items of the deployment in progress that a rollback reverts. A release stays with the data that it switched to.
pub fn revertible_items(snapshot: &ProjectSnapshot) -> Vec<DeploymentItem> {
    let Some(Deployment { items, data, .. }) = &snapshot.deployment else { return Vec::new() };
    let is_switched = |it: &&DeploymentItem| {
        data.stage == DataStage::Switched && (data.undoes.is_some() || data.reloads(&it.service_name))
    };
    items.iter().filter(|it| !is_switched(it)).cloned().collect()
}

/// Runs `decide` for a project, and withholds the changes that its deployment's data steps do not allow.
pub(crate) fn restrain(
    snapshot: &ProjectSnapshot,
    now: RunningTime,
    decide: impl Fn(&ProjectSnapshot) -> Step,
) -> Step {
    let Some(deployment) = &snapshot.deployment else { return decide(snapshot) };
    match (deployment.state, deployment.data.stage) {
        (_, DataStage::Done) | (DeploymentState::Running, DataStage::Switched) => decide(snapshot),
        (_, DataStage::Switched) => roll_back_rest(snapshot, deployment, decide),
        (DeploymentState::Running, _) => {
            let mut step = decide(snapshot);
            step.changes.retain_mut(|change| allow(snapshot, deployment, change));
            step
        }
        // The previous releases must find their previous volumes.
        _ => {
            let wait = |it: &DeploymentItem| (it.service_id.clone(), "its volumes to be put back".to_owned());
            let pending_reasons = deployment.items.iter().map(wait).collect();
            Step { pending_reasons, requeue_at: Some(now.after(POLL_INTERVAL)), ..Step::default() }
        }
    }
}

fn allow(snapshot: &ProjectSnapshot, deployment: &Deployment, change: &mut Change) -> bool {
    let data = &deployment.data;
    let item = |id: &ServiceId| deployment.items.iter().find(|it| it.service_id == *id);
    let reloads = |id: &ServiceId| item(id).is_some_and(|it| data.reloads(&it.service_name));
    match (data.stage, change) {
        (_, Change::Deployment { state: DeploymentState::Done, .. })
        | (_, Change::Item { outcome: ItemOutcome::Done, .. }) => false,
        (DataStage::Preparing, Change::Add { service_id, phase, .. }) if reloads(service_id) => {
            *phase = Phase::Preparing;
            true
        }
        (DataStage::Preparing, Change::Phase { replica_id, phase: Phase::Starting | Phase::Draining }) => {
            !snapshot.replica(replica_id).is_some_and(|it| reloads(&it.service_id))
        }
        // An undo has stopped these, because their code does not belong to the data that is loaded.
        (DataStage::Loading, Change::Add { service_id, .. }) if data.undoes.is_some() => item(service_id)
            .is_none_or(|it| reloads(service_id) || is_needed_to_load(snapshot, deployment, it)),
        _ => true,
    }
}

/// Whether a service that loads data depends on this one.
pub(crate) fn is_needed_to_load(
    snapshot: &ProjectSnapshot,
    deployment: &Deployment,
    item: &DeploymentItem,
) -> bool {
    let mut loaders = deployment.data.reloads.iter();
    loaders.any(|it| crate::jobs::dependencies(snapshot, &it.service).contains(item.service_name.as_str()))
}

/// Rolls back the services that have not switched. The deployment then counts as failed, because the others stay.
fn roll_back_rest(
    snapshot: &ProjectSnapshot,
    deployment: &Deployment,
    decide: impl Fn(&ProjectSnapshot) -> Step,
) -> Step {
    let (reverted, mut rest, mut kept) = (revertible_items(snapshot), deployment.clone(), Vec::new());
    for item in rest.items.iter_mut().filter(|it| !reverted.contains(it)) {
        item.from.clone_from(&item.to);
        kept.push(item.service_name.clone());
    }
    let mut step = decide(&ProjectSnapshot { deployment: Some(rest), ..snapshot.clone() });
    for change in &mut step.changes {
        if let Change::Deployment { state: state @ DeploymentState::RolledBack, reason } = change {
            *state = DeploymentState::Failed;
            let note = format!("not rolled back, because the data has been switched: {}", kept.join(", "));
            crate::watch::rollback::annotate(reason.get_or_insert_default(), &note);
        }
    }
    step
}

/// The replicas that stop when a deployment switches volumes: those of the reloaded services and, in an undo, those
/// whose code is undone.
pub fn stopped_by_switch<'a>(snapshot: &'a ProjectSnapshot, deployment: &Deployment) -> Vec<&'a Replica> {
    let data = &deployment.data;
    let stops = |replica: &&Replica| {
        let Some(item) = deployment.items.iter().find(|it| it.service_id == replica.service_id) else {
            return false;
        };
        let hash = |id| snapshot.releases.get(id).map(|it| &it.container_hash);
        let is_undone = data.undoes.is_some()
            && hash(&replica.release_id) != item.to.as_ref().and_then(hash)
            && !snapshot.is_completed(replica)
            && !is_needed_to_load(snapshot, deployment, item);
        replica.phase != Phase::Removing && (is_undone || data.reloads(&item.service_name))
    };
    snapshot.replicas.iter().filter(stops).collect()
}
