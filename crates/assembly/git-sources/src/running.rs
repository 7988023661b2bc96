//! What a source's project or rollouts run. A source is synced only while that is its commit.

use hosting_api::services::source::ProjectOrigin;
use hosting_core::services::deploy::{is_removed, origin, stays_rolled_back};
use hosting_model::hosting::{Deployment, DeploymentId, DeploymentItem, DeploymentState, ItemOutcome};
use hosting_model::states::OverrideKind;
use store::StoreError;

use super::attempts::{Attempt, Attempts, Stage};
use super::{Sources, StoredSource};

/// How many of a project's deployments are searched for what became of a failed commit.
const MAX_LATER_DEPLOYMENTS: u32 = 20;

#[derive(Debug, Clone, Default)]
pub(super) struct Running {
    pub(super) origin: ProjectOrigin,
    pub(super) has_services: bool,
    /// An operator has removed the project, which pauses the source.
    pub(super) is_removed: bool,
    /// The IDs of the assignments that have left the synced commit's revision.
    pub(super) changed_rollouts: Vec<String>,
}

/// The commits of a rollback by hand.
pub(super) struct ManualRollback {
    pub(super) from: String,
    /// `None` if the release that runs came from no commit.
    pub(super) to: Option<String>,
}

impl Sources {
    pub(super) async fn running(&self, project: &str, attempts: &Attempts) -> Result<Running, StoreError> {
        let has_deployed = attempts.services.as_ref().is_some_and(|applied| !applied.is_empty());
        let Some(snapshot) = self.store.project(project).await?.filter(|snapshot| !is_removed(snapshot))
        else {
            let is_removed = has_deployed && !self.never_ran(attempts).await?;
            return Ok(Running { is_removed, ..Running::default() });
        };
        // It stays paused until a person's deployment has brought the project back.
        let is_other =
            |running: &Deployment| attempts.applied_deployment() != Some(&running.id.0.to_string());
        let is_returning = snapshot.services.iter().all(|service| service.current.is_none())
            && snapshot.deployment.as_ref().is_some_and(is_other);
        Ok(Running {
            origin: origin(&self.store, &snapshot).await?,
            has_services: true,
            changed_rollouts: Vec::new(),
            is_removed: has_deployed && is_returning && !self.never_ran(attempts).await?,
        })
    }

    /// The source's task stops watching rollouts once they have succeeded, so later changes are looked up here.
    pub(super) async fn changed_rollouts(&self, attempt: &Attempt) -> Result<Vec<String>, StoreError> {
        if *attempt.stage() != Stage::Synced || attempt.assignments.is_empty() {
            return Ok(Vec::new());
        }
        let goals = self.fleet_store.assignment_goals().await?;
        let goals: Vec<_> = goals.into_iter().map(|(id, revision)| (id.0.to_string(), revision)).collect();
        let changed = attempt.assignments.iter().filter(|started| !goals.contains(started));
        Ok(changed.map(|(id, _)| id.clone()).collect())
    }

    /// Whether a deployment has rolled back, and only a person or another commit may try it again.
    pub(super) async fn stays_rolled_back(
        &self,
        source: &StoredSource,
        deployment: Option<&str>,
    ) -> Result<bool, StoreError> {
        // A preview exists to run its newest commit.
        match &source.settings.project {
            Some(project) if !source.is_preview() => {
                stays_rolled_back(&self.store, project, deployment).await
            }
            _ => Ok(false),
        }
    }

    /// Whether a project lacks services only because every attempt to start them was rolled back.
    async fn never_ran(&self, attempts: &Attempts) -> Result<bool, StoreError> {
        let Some(own) = self.applied_deployment(attempts).await? else { return Ok(false) };
        if !matches!(own.state, DeploymentState::RollingBack | DeploymentState::RolledBack) {
            return Ok(false);
        }
        let later = self.deployments_after(&own).await?;
        let mut items = later.iter().flat_map(|deployment| &deployment.items);
        Ok(items.all(|item| item.to.is_some()))
    }

    /// The later deployment that made a source's failed commit run, as after a missing variable was set.
    pub(super) async fn repairing_deployment(
        &self,
        source: &StoredSource,
    ) -> Result<Option<DeploymentId>, StoreError> {
        let StoredSource { attempts, running, .. } = source;
        if !matches!(attempts.current.stage(), Stage::Failed { .. }) || attempts.current.deployment.is_none()
        {
            return Ok(None);
        }
        let Some(commit) = &running.origin.commit else { return Ok(None) };
        if attempts.applied_commit() != Some(&commit.id) || !running.differences(&source.name).is_empty() {
            return Ok(None);
        }
        let Some(own) = self.applied_deployment(attempts).await? else { return Ok(None) };
        let failed = own.items.iter().find(|item| matches!(item.outcome, ItemOutcome::Failed(_)));
        let Some(failed) = failed.or(own.items.first()) else { return Ok(None) };
        for later in self.deployments_after(&own).await? {
            let Some(item) = later.items.iter().find(|item| item.service_id == failed.service_id) else {
                continue;
            };
            if later.took_effect() && self.has_new_containers(item).await? {
                return Ok((later.state == DeploymentState::Done).then_some(later.id));
            }
        }
        Ok(None)
    }

    async fn has_new_containers(&self, item: &DeploymentItem) -> Result<bool, StoreError> {
        let ids = item.from.iter().chain(&item.to).cloned().collect();
        Ok(match self.store.releases_without_secrets(ids).await?.as_slice() {
            [from, to] => from.container_hash != to.container_hash,
            _ => item.to.is_some(),
        })
    }

    pub(super) async fn applied_deployment(
        &self,
        attempts: &Attempts,
    ) -> Result<Option<Deployment>, StoreError> {
        match attempts.applied_deployment().and_then(|id| id.parse().ok()) {
            Some(number) => self.store.deployment(DeploymentId(number)).await,
            None => Ok(None),
        }
    }

    /// Newest first.
    async fn deployments_after(&self, own: &Deployment) -> Result<Vec<Deployment>, StoreError> {
        let mut later =
            self.store.deployments(Some(own.project_id.clone()), i64::MAX, MAX_LATER_DEPLOYMENTS).await?;
        later.retain(|deployment| deployment.id > own.id);
        Ok(later)
    }
}

impl Running {
    pub(super) fn manual_rollback(&self) -> Option<ManualRollback> {
        let from = &self.origin.commit.as_ref()?.id;
        let rollbacks =
            self.origin.overrides.iter().filter(|entry| entry.kind == OverrideKind::RolledBack.as_str());
        let mut targets = rollbacks.map(|entry| entry.commit.as_ref().map(|commit| &commit.id));
        // Undoing a change of variables leaves the commit running.
        let to = targets.find(|target| *target != Some(from))?;
        Some(ManualRollback { from: from.clone(), to: to.cloned() })
    }

    /// Why the project does not run the source's commit. Another number of replicas still runs it.
    pub(super) fn differences(&self, source: &str) -> Vec<String> {
        if self.is_removed {
            return vec![format!(
                "the project was removed, so the source is paused; to deploy it again, run muster sources sync {source}"
            )];
        }
        let other_code = [OverrideKind::RolledBack, OverrideKind::Edited].map(OverrideKind::as_str);
        let overrides =
            self.origin.overrides.iter().filter(|entry| other_code.contains(&entry.kind.as_str()));
        let rollouts = self.changed_rollouts.iter().map(|id| {
            format!("rollout {id} no longer has this commit's revision; to apply it again, run muster sources sync {source}")
        });
        overrides.map(|entry| entry.text.clone()).chain(rollouts).collect()
    }
}
