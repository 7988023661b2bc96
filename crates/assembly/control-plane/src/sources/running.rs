//! What a source's project runs. A source is synced only while that is its commit.

use hosting_api::services::source::ProjectOrigin;
use hosting_core::services::deploy::{is_removed, origin};
use hosting_model::hosting::{DeploymentId, DeploymentState};
use hosting_model::states::OverrideKind;
use store::StoreError;

use super::{Sources, Status};

#[derive(Debug, Clone, Default)]
pub(super) struct Running {
    pub(super) origin: ProjectOrigin,
    pub(super) has_services: bool,
    /// An operator has removed the project, which pauses the source.
    pub(super) is_removed: bool,
}

impl Sources {
    pub(super) async fn running(&self, project: &str, status: &Status) -> Result<Running, StoreError> {
        if let Some(snapshot) = self.store.project(project).await?.filter(|snapshot| !is_removed(snapshot)) {
            // It stays paused until a person's deployment has brought the project back.
            let own = status
                .services
                .as_ref()
                .filter(|applied| !applied.is_empty())
                .map(|applied| &applied.deployment);
            let is_returning = snapshot.services.iter().all(|service| service.current.is_none())
                && snapshot
                    .deployment
                    .as_ref()
                    .zip(own)
                    .is_some_and(|(running, own)| *own != Some(running.id.0.to_string()));
            return Ok(Running {
                origin: origin(&self.store, &snapshot).await?,
                has_services: true,
                is_removed: is_returning,
            });
        }
        let Some(applied) = status.services.as_ref().filter(|applied| !applied.is_empty()) else {
            return Ok(Running::default());
        };
        let last = match applied.deployment.as_ref().and_then(|id| id.parse().ok()) {
            Some(id) => self.store.deployment(DeploymentId(id)).await?,
            None => None,
        };
        // A first deployment that is rolled back leaves no service either.
        let never_ran = match last.filter(|deployment| {
            matches!(deployment.state, DeploymentState::RollingBack | DeploymentState::RolledBack)
        }) {
            Some(failed) => self
                .store
                .deployments(Some(failed.project_id), i64::MAX, 1)
                .await?
                .iter()
                .all(|latest| latest.id == failed.id),
            None => false,
        };
        Ok(Running { is_removed: !never_ran, ..Running::default() })
    }
}

impl Running {
    /// Why the project does not run the source's commit. Another number of replicas still runs it.
    pub(super) fn differences(&self, source: &str) -> Vec<String> {
        if self.is_removed {
            return vec![format!(
                "the project was removed, so the source is paused; to deploy it again, run muster sources sync {source}"
            )];
        }
        let other_code = [OverrideKind::RolledBack, OverrideKind::Edited].map(OverrideKind::as_str);
        self.origin
            .overrides
            .iter()
            .filter(|entry| other_code.contains(&entry.kind.as_str()))
            .map(|entry| entry.text.clone())
            .collect()
    }
}
