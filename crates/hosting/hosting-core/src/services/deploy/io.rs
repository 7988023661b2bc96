//! Loads the inputs of planning, calls its pure stages, and commits the result. It loads only what a plan needs: the
//! cost of an update must not grow with the fleet or with the project's history.

mod actions;
mod commit;
mod compose_files;
mod copy;
mod intent;
mod kind;
mod listing;
mod review;
mod rolled_back;

use host_proto::id::{ReleaseId, ServiceId};
use hosting_model::hosting::{ProjectSnapshot, Release, Service};
pub use intent::{current_request, new_databases, origin, stored_choices};
pub use rolled_back::stays_rolled_back;
use server_base::clock;
use store::StoreError;

use super::DeployError;
use super::ids::IdGenerator;
use super::releases::{ReleaseHistory, current_release};
use super::rollback::default_target;
use crate::services::Services;
use crate::services::allocate::{random, unsigned_millis};

/// How many of a service's releases are searched.
const MAX_RELEASES: u32 = 1000;

fn id_generator() -> IdGenerator {
    let now = clock::now();
    IdGenerator { now, time_prefix: unsigned_millis(now), random: Box::new(random::<10>) }
}

impl Services {
    pub async fn find(
        &self,
        project: &str,
        service: &str,
    ) -> Result<(ProjectSnapshot, Service), DeployError> {
        let missing = || DeployError::no_service(project, service);
        let snapshot = self.store.project(project).await?.ok_or_else(missing)?;
        let found = snapshot.service(service).cloned().ok_or_else(missing)?;
        Ok((snapshot, found))
    }

    /// A project, or an empty one of that name.
    pub async fn project_or_empty(&self, name: &str) -> Result<ProjectSnapshot, StoreError> {
        match self.store.project(name).await? {
            Some(snapshot) => Ok(snapshot),
            None => id_generator().new_project(name),
        }
    }

    /// Whether a project is held, so that nothing may change its volumes.
    pub async fn is_on_hold(&self, snapshot: &ProjectSnapshot) -> Result<bool, StoreError> {
        let is_held = self.guard.check(&snapshot.project.id, Some(snapshot)).await?.is_some();
        Ok(is_held || self.guard.is_outdated(snapshot).await?)
    }

    pub(crate) async fn release_history(&self, service: &ServiceId) -> Result<ReleaseHistory, StoreError> {
        Ok(ReleaseHistory {
            releases: self.store.releases(service.clone(), MAX_RELEASES).await?,
            successful: self.store.successful_releases(service.clone()).await?,
            undone: self.store.undone_releases(service.clone()).await?,
            replaced: self.store.replaced_releases(service.clone()).await?,
        })
    }

    /// The number of the release that a rollback returns to if it names none.
    pub async fn rollback_target(
        &self,
        snapshot: &ProjectSnapshot,
        service: &Service,
    ) -> Result<Option<u32>, StoreError> {
        let history = self.release_history(&service.id).await?;
        Ok(default_target(current_release(snapshot, service), &history).map(|release| release.number))
    }

    /// Finds a release among a service's last `limit`.
    async fn stored_release(
        &self,
        service: &ServiceId,
        id: &ReleaseId,
        limit: u32,
    ) -> Result<Option<Release>, StoreError> {
        let releases = self.store.releases(service.clone(), limit).await?;
        Ok(releases.into_iter().find(|release| release.id == *id))
    }
}
