//! Deployment watches in the controller: loads the inputs for `scheduler::watch` and persists its findings.

use std::borrow::Cow;
use std::collections::BTreeSet;

use hosting_model::hosting::traffic::Baselines;
use hosting_model::hosting::{
    Deployment, DeploymentItem, DeploymentState, Effect, ItemOutcome, ProjectSnapshot, Service, Task,
    TaskKind,
};
use hosting_store::tasks::TaskFilter;
use hosting_store::trash::Deletion;
use hosting_store::{Consent, ProjectWrite};
use model::RunningTime;
use scheduler::verdict::{Evidence, SiteVerdict};
use scheduler::watch::domains::current_baselines;
use scheduler::watch::rollback::{RollbackBlocker, RollbackInputs, name_jobs};
use scheduler::watch::{Finding, OVERTIME, WatchInputs};
use scheduler::{Change, HostView, migration};
use store::StoreError;

use super::Services;

/// The result of watching a project's deployments.
pub(super) enum WatchStep {
    /// Nothing to do until a report arrives, or until this time.
    Wait(Option<RunningTime>),
    /// Changes to the deployment of this snapshot, which may have finished before, and the writes that go with them.
    Change(Box<ProjectSnapshot>, Vec<Change>, Vec<ProjectWrite>),
}

impl Services {
    /// Judges the project's running deployment and those that are still watched.
    pub(super) async fn step_watches(
        &self,
        snapshot: &ProjectSnapshot,
        hosts: &[HostView],
        now: RunningTime,
    ) -> Result<WatchStep, StoreError> {
        let (watched, releases) =
            self.store.watched_deployments(snapshot.project.id.clone(), now.before(OVERTIME)).await?;
        let mut snapshot = Cow::Borrowed(snapshot);
        for release in releases {
            snapshot.to_mut().releases.entry(release.id.clone()).or_insert(release);
        }
        let snapshot = &*snapshot;
        let mut rechecks = Vec::new();
        for deployment in snapshot.deployment.iter().chain(&watched) {
            let with_deployment =
                || Box::new(ProjectSnapshot { deployment: Some(deployment.clone()), ..snapshot.clone() });
            if let Some((change, tasks)) = self.read_schemas(snapshot, deployment, now).await? {
                return Ok(WatchStep::Change(with_deployment(), vec![change], tasks));
            }
            let traffic = &self.ingress.traffic_of(snapshot);
            let mut inputs =
                WatchInputs { snapshot, deployment, hosts, is_transferring: false, traffic, now };
            if inputs.judge() == Finding::Quiet {
                continue;
            }
            let transfers = TaskFilter {
                kinds: vec![TaskKind::Backup, TaskKind::Restore],
                project: Some(snapshot.project.name.clone()),
                unfinished: true,
                ..TaskFilter::default()
            };
            inputs.is_transferring = !self.store.tasks(transfers).await?.is_empty();
            let (mut changes, confirmations) = match inputs.judge() {
                Finding::Quiet => continue,
                Finding::Recheck(at) => {
                    rechecks.push(at);
                    continue;
                }
                Finding::Changed(changes) => (changes, Vec::new()),
                Finding::Failed(item, cause) if migration::looks_first(deployment) => {
                    if deployment.undecided_failure().is_some() {
                        rechecks.push(now.after(migration::POLL_INTERVAL));
                        continue;
                    }
                    let outcome = ItemOutcome::Failed(cause);
                    (vec![Change::Item { service_id: item.service_id.clone(), outcome }], Vec::new())
                }
                Finding::Failed(item, cause) => {
                    let runs = self.pre_deploy_runs(snapshot).await?;
                    let blocker = self.rollback_blocker(&inputs, item, &runs).await?;
                    let reverts_current = blocker.is_none() && deployment.state == DeploymentState::Done;
                    let confirmations =
                        if reverts_current { confirm_removals(deployment) } else { Vec::new() };
                    (inputs.conclude(item, &cause, blocker.as_ref(), &runs), confirmations)
                }
            };
            let snapshot = with_deployment();
            self.name_jobs(&snapshot, &mut changes).await?;
            return Ok(WatchStep::Change(snapshot, changes, confirmations));
        }
        Ok(WatchStep::Wait(rechecks.into_iter().min()))
    }

    /// Explains why a deployment must not be rolled back without a person.
    async fn rollback_blocker(
        &self,
        inputs: &WatchInputs<'_>,
        failed: &DeploymentItem,
        runs: &[Task],
    ) -> Result<Option<RollbackBlocker>, StoreError> {
        let WatchInputs { snapshot, deployment, .. } = *inputs;
        let latest = self.store.deployments(Some(snapshot.project.id.clone()), i64::MAX, 1).await?;
        let previous_service = failed.replaces.as_ref().unwrap_or(&failed.service_id);
        let deployed: BTreeSet<_> = self.store.successful_releases(previous_service.clone()).await?;
        let past = RollbackInputs {
            runs,
            deployed: &deployed,
            is_latest: latest.first().is_some_and(|latest| latest.id == deployment.id),
            is_frozen: self.store.history_state().await?.frozen_since().is_some(),
        };
        if let Some(blocker) = inputs.rollback_blocker(failed, &past) {
            return Ok(Some(blocker));
        }
        if deployment.state == DeploymentState::Running {
            return Ok(None);
        }
        let snapshot = ProjectSnapshot { deployment: Some(deployment.clone()), ..snapshot.clone() };
        let plan = self.plan_revert(snapshot).await?;
        if let Some(refusal) = plan.refusals.first() {
            return Ok(Some(RollbackBlocker::Refused(refusal.to_string())));
        }
        Ok(plan.destructive.first().map(|risk| RollbackBlocker::Destructive(risk.to_string())))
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
        let is_done =
            changes.iter().any(|it| matches!(it, Change::Deployment { state: DeploymentState::Done, .. }));
        let Some(deployment) = snapshot.deployment.as_ref().filter(|_| is_done) else {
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

    /// Names the jobs that have run for a deployment in the reason why it fails or is rolled back.
    pub(super) async fn name_jobs(
        &self,
        snapshot: &ProjectSnapshot,
        changes: &mut [Change],
    ) -> Result<(), StoreError> {
        for change in changes {
            if let (Change::Deployment { reason: Some(reason), .. }, Some(deployment)) =
                (change, &snapshot.deployment)
            {
                name_jobs(reason, snapshot, deployment, &self.pre_deploy_runs(snapshot).await?);
            }
        }
        Ok(())
    }

    async fn pre_deploy_runs(&self, snapshot: &ProjectSnapshot) -> Result<Vec<Task>, StoreError> {
        let project = Some(snapshot.project.name.clone());
        self.store
            .tasks(TaskFilter { kinds: vec![TaskKind::PreDeploy], project, ..TaskFilter::default() })
            .await
    }
}

/// A rollback removes the services that its deployment added. Once those are current, the guard would hold that.
fn confirm_removals(deployment: &Deployment) -> Vec<ProjectWrite> {
    let added = deployment.items.iter().filter(|item| item.from.is_none());
    added.map(|item| ProjectWrite::Confirm(Effect::ServiceRemoved(item.service_id.clone()))).collect()
}
