//! Holds a deployment's services back while its data steps are pending. [`plan`] chooses the steps, and the server's
//! data features carry them out.

mod findings;
mod plan;
mod way_back;

use std::collections::BTreeMap;
use std::time::Duration;

pub use findings::{DataRefusal, DataWarning, ReloadObstacle};
use host_proto::id::{HostId, ReleaseId, ServiceId};
use host_proto::report::ReplicaState;
use hosting_model::hosting::{DataStage, Deployment, DeploymentItem, Phase, ProjectSnapshot, Replica};
use model::RunningTime;
pub use plan::{DataInputs, DataPlan, VersionCorrection, plan, reload_of};
pub use way_back::{EarlierBackup, QUICK};

use crate::mobility::uses_volume;
use crate::verdict::{Evidence, Verdict};

/// A wait for data has no deadline, and a step with a timer does not count as stalled.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The deployment in progress, if its data steps are pending.
pub fn pending(snapshot: &ProjectSnapshot) -> Option<&Deployment> {
    snapshot.deployment.as_ref().filter(|deployment| deployment.data.is_pending())
}

/// Whether a container runs without a network, because a dump is taken from it or loaded into its volume.
pub fn is_isolated(snapshot: &ProjectSnapshot, replica: &Replica) -> bool {
    let mut loading =
        snapshot.volumes.iter().filter(|volume| volume.state.isolated && volume.host_id == replica.host_id);
    if loading.any(|volume| uses_volume(snapshot, replica, &volume.spec.name)) {
        return true;
    }
    let Some(deployment) = pending(snapshot) else { return false };
    snapshot.service_of(replica).is_some_and(|service| deployment.data.isolates(&service.name))
}

/// Whether an isolated replica can run a dump or restore command.
#[derive(Debug, Clone)]
pub enum IsolatedReplica<'a> {
    Ready(&'a Replica),
    Waiting,
    /// It never will, for the reason in its host's report.
    Failed(String),
}

/// Finds the isolated replica of a service on a host.
pub fn isolated_replica<'a>(
    snapshot: &'a ProjectSnapshot,
    service: &str,
    host: &HostId,
    now: RunningTime,
) -> IsolatedReplica<'a> {
    let Some(service) = snapshot.service(service) else { return IsolatedReplica::Waiting };
    let replica =
        snapshot.replicas_of(&service.id).find(|replica| replica.host_id == *host && replica.is_active());
    let Some(replica) = replica else { return IsolatedReplica::Waiting };
    // Its health check may need data or a network that it does not have.
    if replica.state() == ReplicaState::Unhealthy {
        return IsolatedReplica::Ready(replica);
    }
    match Evidence::of(snapshot, now).newcomer(replica) {
        Verdict::Works if replica.phase != Phase::Preparing => IsolatedReplica::Ready(replica),
        Verdict::Broken(fault) => IsolatedReplica::Failed(fault.evidence),
        Verdict::Works | Verdict::Unknown(_) => IsolatedReplica::Waiting,
    }
}

/// Whether the target release of each reloaded service has a container, and so its host has the image.
pub fn is_prepared(snapshot: &ProjectSnapshot, deployment: &Deployment) -> bool {
    let mut reloaded = deployment.items.iter().filter(|item| deployment.data.reloads(&item.service_name));
    reloaded.all(|item| is_item_prepared(snapshot, item))
}

fn is_item_prepared(snapshot: &ProjectSnapshot, item: &DeploymentItem) -> bool {
    let Some(target) = item.to.as_ref().and_then(|id| snapshot.releases.get(id)) else { return true };
    if item.from == item.to || target.spec.scale.count() == 0 {
        return true;
    }
    snapshot
        .replicas_of(&item.service_id)
        .any(|replica| runs_target(snapshot, item, replica) && is_created(replica))
}

/// Whether a replica has the container of an item's target release.
fn runs_target(snapshot: &ProjectSnapshot, item: &DeploymentItem, replica: &Replica) -> bool {
    let container_hash = |id| snapshot.releases.get(id).map(|release| &release.container_hash);
    container_hash(&replica.release_id) == item.to.as_ref().and_then(container_hash)
}

fn is_created(replica: &Replica) -> bool {
    if replica.phase == Phase::Serving {
        return true;
    }
    replica.is_pending() && replica.has_container() && replica.state() != ReplicaState::Failed
}

/// Whether a service's new container is created, but must not start on the old data. Its old replica stays until the switch.
pub(crate) fn is_only_prepared(deployment: &Deployment, service: &ServiceId) -> bool {
    deployment.data.stage == DataStage::Preparing
        && deployment.item(service).is_some_and(|item| deployment.data.reloads(&item.service_name))
}

/// Whether an undo keeps a service stopped, because its code does not belong to the data that is loaded.
pub(crate) fn stays_stopped(snapshot: &ProjectSnapshot, deployment: &Deployment, id: &ServiceId) -> bool {
    let data = &deployment.data;
    let Some(item) = deployment.item(id) else { return false };
    let is_loading_undo = data.stage == DataStage::Loading && data.undoes.is_some();
    is_loading_undo && !data.reloads(&item.service_name) && !is_needed_to_load(snapshot, deployment, item)
}

/// What a deployment's data steps are doing. Continues "waiting for".
pub(crate) fn describe(deployment: &Deployment) -> String {
    let data = &deployment.data;
    let unfinished = data.backups.iter().filter(|backup| backup.is_pending());
    let backups = unfinished.map(|backup| backup.volume.as_str()).collect::<Vec<_>>().join(", ");
    let reloads = data.reloads.iter().map(|reload| reload.service.as_str()).collect::<Vec<_>>().join(", ");
    match data.stage {
        DataStage::Inspecting => "its schemas to be read".to_owned(),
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
    let items = deployment.items.iter().filter(|item| !may_run_target(deployment, item));
    items.map(|item| (item.service_id.clone(), describe(deployment))).collect()
}

fn may_run_target(deployment: &Deployment, item: &DeploymentItem) -> bool {
    if !deployment.data.reloads(&item.service_name) {
        return false;
    }
    match deployment.data.stage {
        // A release that stays has nothing to prepare, and its failure on the current data must not fail an undo.
        DataStage::Preparing => item.from != item.to,
        DataStage::Loading => true,
        _ => false,
    }
}

/// The items of a deployment that a rollback reverts.
pub fn revertible_items(deployment: &Deployment) -> Vec<DeploymentItem> {
    deployment.items.iter().filter(|item| is_revertible(deployment, item)).cloned().collect()
}

/// A release stays with the data that it switched to. In an undo, that holds for every service.
pub(crate) fn is_revertible(deployment: &Deployment, item: &DeploymentItem) -> bool {
    let data = &deployment.data;
    if data.stage != DataStage::Switched {
        return true;
    }
    data.undoes.is_none() && !data.reloads(&item.service_name)
}

/// The release that an item has after a rollback.
pub(crate) fn reverted_to<'a>(deployment: &Deployment, item: &'a DeploymentItem) -> Option<&'a ReleaseId> {
    if is_revertible(deployment, item) { item.from.as_ref() } else { item.to.as_ref() }
}

/// Whether a service that loads data depends on this one.
pub(crate) fn is_needed_to_load(
    snapshot: &ProjectSnapshot,
    deployment: &Deployment,
    item: &DeploymentItem,
) -> bool {
    let mut reloads = deployment.data.reloads.iter();
    reloads.any(|reload| {
        crate::jobs::dependencies(snapshot, &reload.service).contains(item.service_name.as_str())
    })
}

/// The replicas that stop when a deployment switches volumes: those of the reloaded services and, in an undo, those
/// whose code is undone.
pub fn stopped_by_switch<'a>(snapshot: &'a ProjectSnapshot, deployment: &Deployment) -> Vec<&'a Replica> {
    snapshot.replicas.iter().filter(|replica| stops_at_switch(snapshot, deployment, replica)).collect()
}

fn stops_at_switch(snapshot: &ProjectSnapshot, deployment: &Deployment, replica: &Replica) -> bool {
    let Some(item) = deployment.item(&replica.service_id) else { return false };
    if replica.phase == Phase::Removing {
        return false;
    }
    if deployment.data.reloads(&item.service_name) {
        return true;
    }
    let is_undone = deployment.data.undoes.is_some() && !runs_target(snapshot, item, replica);
    is_undone && !snapshot.is_completed(replica) && !is_needed_to_load(snapshot, deployment, item)
}
