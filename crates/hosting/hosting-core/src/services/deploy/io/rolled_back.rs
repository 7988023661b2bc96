//! Loads what was rolled back in a project, so that an edit does not bring it back.

use hosting_api::services::source::Commit;
use hosting_model::hosting::{Deployment, DeploymentId, DeploymentState, ProjectSnapshot};
use hosting_store::Store;
use hosting_store::project_sources::Variable;
use store::StoreError;

use super::intent::deployment_history;
use crate::services::Services;
use crate::services::deploy::intent::Variables;
use crate::services::deploy::pending_commit::{PendingCommit, Rollback};
use crate::services::deploy::rejected::{self, RejectedVariables, SecretChanges};
use crate::services::deploy::releases::desired_release;
use crate::services::deploy::{PlanWarning, ProjectIntent, ValidatedDeployment};

/// Whether a Git source leaves its rolled-back deployment as it is, with the variables that the project has.
pub async fn stays_rolled_back(
    store: &Store,
    project: &str,
    deployment: Option<&str>,
) -> Result<bool, StoreError> {
    let Some(running) = running_intent(store, project).await? else { return Ok(false) };
    let Some(rollback) = rollback_of(store, deployment).await? else { return Ok(false) };
    let saved = store.project_variables(project.to_owned()).await?;
    Ok(!rollback.is_retried_with(&values(&saved), &running))
}

pub(super) fn values(variables: &[Variable]) -> Variables {
    variables.iter().map(|variable| (variable.name.clone(), variable.value.clone())).collect()
}

const fn is_rolled_back(deployment: &Deployment) -> bool {
    matches!(deployment.state, DeploymentState::RollingBack | DeploymentState::RolledBack)
}

/// A project's current intent, unless every deployment of it was rolled back.
pub(super) async fn running_intent(
    store: &Store,
    project: &str,
) -> Result<Option<ProjectIntent>, StoreError> {
    let Some(snapshot) = store.project(project).await? else { return Ok(None) };
    let Some(stored) = store.project_source(snapshot.project.id, None).await? else { return Ok(None) };
    if let Some(id) = stored.deployment
        && store.deployment(id).await?.as_ref().is_some_and(is_rolled_back)
    {
        return Ok(None);
    }
    ProjectIntent::parse(&stored).map(Some)
}

/// The version that a deployment stored, if it was rolled back.
async fn tried_intent(store: &Store, deployment: &Deployment) -> Result<Option<ProjectIntent>, StoreError> {
    if !is_rolled_back(deployment) {
        return Ok(None);
    }
    let stored = store.project_source(deployment.project_id.clone(), Some(deployment.id)).await?;
    stored
        .filter(|stored| stored.deployment == Some(deployment.id))
        .as_ref()
        .map(ProjectIntent::parse)
        .transpose()
}

async fn rollback_of(store: &Store, number: Option<&str>) -> Result<Option<Rollback>, StoreError> {
    let Some(number) = number.and_then(|number| number.parse().ok()) else { return Ok(None) };
    let Some(deployment) = store.deployment(DeploymentId(number)).await? else { return Ok(None) };
    let tried = tried_intent(store, &deployment).await?;
    Ok(tried.map(|tried| Rollback { tried, is_aborted: deployment.aborted }))
}

impl Services {
    /// Whether any deployment of a project has taken effect, so that an edit has something to apply to.
    pub async fn has_run(&self, project: &str) -> Result<bool, StoreError> {
        Ok(running_intent(&self.store, project).await?.is_some())
    }

    pub async fn pending_commit(&self, project: &str) -> Result<Option<PendingCommit>, StoreError> {
        let Some(stored) = self.store.pending_commit(project).await? else { return Ok(None) };
        let rollback = match self.has_run(project).await? {
            true => rollback_of(&self.store, stored.deployment.as_deref()).await?,
            false => None,
        };
        let commit = stored.commit.map(|id| Commit { id, subject: stored.subject.unwrap_or_default() });
        Ok(Some(PendingCommit { source: stored.source, commit, rollback }))
    }

    pub(super) async fn rejected_variables(
        &self,
        snapshot: &ProjectSnapshot,
        running: &ProjectIntent,
        saved: &[Variable],
    ) -> Result<RejectedVariables, StoreError> {
        let mut rejected = RejectedVariables::new();
        let undeployed = rejected::differing(&running.project_variables, &values(saved));
        if undeployed.is_empty() {
            return Ok(rejected);
        }
        for deployment in deployment_history(&self.store, &snapshot.project.id).await? {
            let Some(tried) = tried_intent(&self.store, &deployment).await? else { continue };
            for name in &undeployed {
                let variable = saved.iter().find(|variable| variable.name == *name);
                if rejected::has_tried(&deployment, &tried, name, variable) {
                    rejected.entry(name.clone()).or_insert(deployment.id);
                }
            }
        }
        Ok(rejected)
    }

    /// Decides which new versions of stored secrets reach the services that keep what they run, as all do in an edit.
    pub(super) async fn resolve_secrets(
        &self,
        snapshot: &ProjectSnapshot,
        request: &mut ValidatedDeployment,
        is_edit: bool,
    ) -> Result<(), StoreError> {
        if request.compose.secrets.is_empty() {
            return Ok(());
        }
        // The plan reports a secret that is not set.
        let known = self.store.files_of(snapshot.project.id.clone()).await?;
        let newest = request.stored_secrets(&known).unwrap_or_default();
        for service in snapshot.services.iter().map(|service| &service.name) {
            let Some(running) = desired_release(snapshot, service) else { continue };
            let is_outdated =
                running.files.iter().any(|(key, version)| newest.get(key).is_some_and(|new| new != version));
            if !is_outdated || !(is_edit || request.resolution.keeps(service)) {
                continue;
            }
            let changes =
                SecretChanges::new(running, &newest, &self.release_history(&running.service_id).await?);
            request.warnings.extend(changes.held.keys().map(|(_, secret)| {
                PlanWarning::SecretStaysRolledBack {
                    project: snapshot.project.name.clone(),
                    service: service.clone(),
                    secret: secret.clone(),
                }
            }));
            request.resolution.secrets.insert(service.clone(), changes);
        }
        Ok(())
    }
}
