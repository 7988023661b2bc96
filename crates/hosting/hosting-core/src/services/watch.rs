//! Loads what `scheduler::decide` and the verdicts on sites need, and adds the writes that follow from a deployment's end.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use hosting_model::hosting::traffic::Baselines;
use hosting_model::hosting::{Deployment, DeploymentState, Effect, ProjectSnapshot, Service, TaskKind};
use hosting_store::tasks::TaskFilter;
use hosting_store::trash::Deletion;
use hosting_store::{Consent, ProjectWrite};
use model::RunningTime;
use scheduler::data_steps::revertible_items;
use scheduler::verdict::{Evidence, SiteVerdict};
use scheduler::watch::OVERTIME;
use scheduler::watch::domains::current_baselines;
use scheduler::watch::rollback::{RollbackBlocker, RollbackInputs};
use scheduler::{Change, Input, Observed};
use store::StoreError;

use super::Services;
use super::views::{HostViewQuery, has_ports};
use crate::domains::snapshot::Snapshot;

impl Services {
    /// The project's finished deployments that are still watched, and the project including their releases.
    pub(super) async fn watched<'a>(
        &self,
        snapshot: &'a ProjectSnapshot,
        now: RunningTime,
    ) -> Result<(Vec<Deployment>, Cow<'a, ProjectSnapshot>), StoreError> {
        let (watched, releases) =
            self.store.watched_deployments(snapshot.project.id.clone(), now.before(OVERTIME)).await?;
        let mut snapshot = Cow::Borrowed(snapshot);
        for release in releases {
            snapshot.to_mut().releases.entry(release.id.clone()).or_insert(release);
        }
        Ok((watched, snapshot))
    }

    /// Whether a backup or restore of the project is running.
    pub(super) async fn is_transferring(&self, snapshot: &ProjectSnapshot) -> Result<bool, StoreError> {
        let kinds = vec![TaskKind::Backup, TaskKind::Restore];
        let project = Some(snapshot.project.name.clone());
        let filter = TaskFilter { kinds, project, unfinished: true, ..TaskFilter::default() };
        Ok(!self.store.tasks(filter).await?.is_empty())
    }

    /// Adds an input that the scheduler has asked for. `ingress` keeps what that borrows.
    pub(super) async fn observe<'a>(
        &self,
        snapshot: &'a ProjectSnapshot,
        input: Input<'_>,
        ingress: &'a OnceLock<Arc<Snapshot>>,
        observed: &mut Observed<'a>,
    ) -> Result<(), StoreError> {
        match input {
            Input::AllHosts => {
                let query = HostViewQuery::project_hosts(snapshot, has_ports(snapshot)).all_hosts();
                observed.all_hosts = Some(self.host_views(&query).await?);
            }
            Input::Ingress => {
                let current = self.ingress.snapshot().await?;
                let ingress = ingress.get_or_init(|| current);
                observed.ingress = Some(self.ingress.facts(ingress, snapshot, &self.topology.get()));
            }
            Input::Past(deployment) => {
                let project = Some(snapshot.project.name.clone());
                let filter =
                    TaskFilter { kinds: vec![TaskKind::PreDeploy], project, ..TaskFilter::default() };
                let latest = self.store.deployments(Some(snapshot.project.id.clone()), i64::MAX, 1).await?;
                observed.past = Some(RollbackInputs {
                    runs: self.store.tasks(filter).await?,
                    deployed: self.deployed_releases(deployment).await?,
                    latest: latest.first().map(|latest| latest.id),
                    is_frozen: self.store.history_state().await?.frozen_since().is_some(),
                });
            }
            Input::Objections(deployment) => {
                let project = observed.watched.map_or(snapshot, |(_, with_releases)| with_releases);
                let plan = self.plan_revert(project.clone(), revertible_items(deployment)).await?;
                let refusals = plan.refusals.iter().map(|it| RollbackBlocker::Refused(it.to_string()));
                let risks = plan.destructive.iter().map(|it| RollbackBlocker::Destructive(it.to_string()));
                observed.objections = Some(refusals.chain(risks).collect());
            }
        }
        Ok(())
    }

    /// How the site of `services` answers now, before their data is replaced.
    pub fn baselines(
        &self,
        snapshot: &ProjectSnapshot,
        services: &[&Service],
        now: RunningTime,
    ) -> Baselines {
        current_baselines(snapshot, &self.ingress.traffic_of(snapshot), services, now)
    }

    /// How it answers once they have started again, after a move or a restore.
    pub async fn site_verdict(
        &self,
        snapshot: &ProjectSnapshot,
        services: &[&Service],
        before: &Baselines,
        now: RunningTime,
    ) -> Result<SiteVerdict, StoreError> {
        let ingress = self.ingress.snapshot().await?;
        let probing = self.ingress.probing(&ingress, snapshot);
        let traffic = self.ingress.traffic_of(snapshot);
        let evidence = Evidence {
            probing: Some(&probing),
            before: Some(before),
            traffic: Some(&traffic),
            ..Evidence::of(snapshot, now)
        };
        Ok(evidence.after_replacement(services))
    }

    /// The writes that trash the data which a deployment has replaced, if `changes` make it done.
    pub(super) async fn trash_replaced_data(
        &self,
        snapshot: &ProjectSnapshot,
        changes: &[Change],
    ) -> Result<Vec<ProjectWrite>, StoreError> {
        let (Some(deployment), Some(DeploymentState::Done)) = (&snapshot.deployment, new_state(changes))
        else {
            return Ok(Vec::new());
        };
        let Some(replaced) = &deployment.data.replaced else { return Ok(Vec::new()) };
        // The hosts may use it again, in a history that the database has lost.
        if self.store.history_state().await?.frozen_since().is_some() {
            return Ok(Vec::new());
        }
        let unused = snapshot.volumes.iter().filter(|it| it.spec.name.is_replaced() && !it.pending_deletion);
        let ids = unused.map(|volume| &volume.id).filter(|id| replaced.volumes.contains(id));
        let deletion = Deletion::new(&deployment.created_by, replaced.reason.clone());
        let writes = ids.clone().map(|id| ProjectWrite::TrashVolume(id.clone(), deletion.clone())).collect();
        Ok(Consent::default().detach(ids.clone()).delete(ids).confirm(writes))
    }
}

/// A rollback removes the services that its deployment added. Once those are current, the guard would hold that.
pub(super) fn confirm_removals(deployment: &Deployment, changes: &[Change]) -> Vec<ProjectWrite> {
    if deployment.state != DeploymentState::Done || new_state(changes) != Some(DeploymentState::RollingBack) {
        return Vec::new();
    }
    let added = deployment.items.iter().filter(|item| item.from.is_none());
    added.map(|item| ProjectWrite::Confirm(Effect::ServiceRemoved(item.service_id.clone()))).collect()
}

pub(super) fn new_state(changes: &[Change]) -> Option<DeploymentState> {
    changes.iter().find_map(|change| match change {
        Change::Deployment { state, .. } => Some(*state),
        _ => None,
    })
}
