//! Loads and plans the deployments that need no Compose files.

use std::collections::BTreeMap;

use crate::services::deploy::PlanWarning;
use crate::services::deploy::releases::Diff;
use hosting_model::hosting::{DeploymentItem, Phase};
use hosting_model::hosting::{ProjectSnapshot, Service};
use hosting_model::service::image_update::TrackedImage;
use hosting_store::trash::{Entry, TrashedProject};
use scheduler::data_steps::revertible_items;
use scheduler::migration::may_be_upgrading;
use store::StoreError;

use super::intent::deployment_history;
use super::{MAX_RELEASES, id_generator};
use crate::services::Services;
use crate::services::deploy::lifecycle::{self, DeployedService, ProjectAction};
use crate::services::deploy::plan::Draft;
use crate::services::deploy::releases::{ReleaseHistory, is_stopped};
use crate::services::deploy::review::PlanKind;
use crate::services::deploy::trash::{self, ReturnInputs};
use crate::services::deploy::undo::{self, ProjectHistory, UndoDraft, UndoRange, UndoRequest};
use crate::services::deploy::{DeployError, DeploymentPlan, ProjectIntent, Undo, rollback};

/// How two releases differ.
#[derive(Debug, Default)]
pub struct Changes {
    pub lines: Vec<String>,
    pub has_other_variables: bool,
}

impl Services {
    /// Plans a rollback. The default target is the last successful release with replicas that differs from the current one.
    pub async fn plan_rollback(
        &self,
        project: &str,
        service: &str,
        to: Option<u32>,
    ) -> Result<DeploymentPlan, DeployError> {
        let (snapshot, service) = self.find(project, service).await?;
        let history = self.release_history(&service.id).await?;
        let rollback = rollback::roll_back(snapshot, &service, to, &history, &mut id_generator())?;
        self.plan_action(rollback).await
    }

    /// Plans the return of a running deployment's services to the releases that they had before it.
    pub async fn plan_abort(&self, snapshot: ProjectSnapshot) -> Result<DeploymentPlan, DeployError> {
        let upgrading = snapshot
            .replicas
            .iter()
            .filter(|it| it.phase != Phase::Preparing && may_be_upgrading(&snapshot, it));
        let service =
            upgrading.filter_map(|replica| snapshot.service_of(replica)).map(|it| it.name.clone()).next();
        let items = snapshot.deployment.iter().flat_map(revertible_items).collect();
        // An abort is never refused.
        let mut plan = DeploymentPlan { refusals: Vec::new(), ..self.plan_revert(snapshot, items).await? };
        plan.warnings.extend(service.map(|service| PlanWarning::AbortsUpgrade { service }));
        Ok(plan)
    }

    /// How the new release of a deployment's item differs from the one before.
    pub async fn changes_of(&self, item: &DeploymentItem) -> Result<Changes, StoreError> {
        let Some((from, to)) = item.from.clone().zip(item.to.clone()) else { return Ok(Changes::default()) };
        let (from, to) = (self.store.release(from).await?, self.store.release(to).await?);
        let has_other_variables = from
            .as_ref()
            .zip(to.as_ref())
            .is_some_and(|(from, to)| from.spec.container.env != to.spec.container.env);
        Ok(Changes { lines: Diff::between(from.as_ref(), to.as_ref()).lines, has_other_variables })
    }

    /// Plans the return of a deployment's items to their previous releases.
    pub(crate) async fn plan_revert(
        &self,
        mut snapshot: ProjectSnapshot,
        items: Vec<DeploymentItem>,
    ) -> Result<DeploymentPlan, StoreError> {
        let removed = self.store.removed_services(snapshot.project.id.clone()).await?;
        snapshot.services.extend(removed.into_iter().map(|removed| removed.service));
        self.place_and_review(rollback::revert(snapshot, items), PlanKind::Internal).await
    }

    /// Replaces every replica, in the service's update order.
    pub async fn plan_restart(&self, project: &str, service: &str) -> Result<DeploymentPlan, DeployError> {
        let service = self.deployed_service(project, service).await?;
        self.plan_action(service.restart(&mut id_generator())?).await
    }

    /// Removes every replica.
    pub async fn plan_stop(&self, project: &str, service: &str) -> Result<DeploymentPlan, DeployError> {
        let service = self.deployed_service(project, service).await?;
        self.plan_action(service.stop(&mut id_generator())?).await
    }

    /// Restores a stopped service's previous replica count.
    pub async fn plan_start(&self, project: &str, service: &str) -> Result<DeploymentPlan, DeployError> {
        let service = self.deployed_service(project, service).await?;
        let history = if is_stopped(&service.current) {
            self.release_history(&service.current.service_id).await?
        } else {
            ReleaseHistory::default()
        };
        self.plan_action(service.start(&history, &mut id_generator())?).await
    }

    /// Plans one deployment that restarts, stops or starts a project's services.
    pub async fn plan_project_action(
        &self,
        project: &str,
        action: ProjectAction,
    ) -> Result<DeploymentPlan, DeployError> {
        let snapshot = self.store.project(project).await?.ok_or_else(|| DeployError::no_project(project))?;
        let mut histories = BTreeMap::new();
        if action == ProjectAction::Start {
            for (service, _) in action.services(&snapshot) {
                histories.insert(service.id.clone(), self.release_history(&service.id).await?);
            }
        }
        let draft = action.draft(snapshot, &histories, &mut id_generator())?;
        self.plan_action(draft).await
    }

    /// Plans a change of the replica count.
    pub async fn plan_scale(
        &self,
        project: &str,
        service: &str,
        count: u32,
    ) -> Result<DeploymentPlan, DeployError> {
        let service = self.deployed_service(project, service).await?;
        self.plan_action(service.scale(count, &mut id_generator())?).await
    }

    /// Updates services to the latest digests of their tags, in one deployment.
    pub async fn plan_image_update(
        &self,
        snapshot: &ProjectSnapshot,
        services: &[(&Service, TrackedImage<'_>)],
    ) -> Result<DeploymentPlan, DeployError> {
        let draft = lifecycle::update_images(snapshot, services, &mut id_generator())?;
        Ok(self.place_and_review(draft, PlanKind::ImageUpdate).await?)
    }

    /// Plans the removal of a service, or of all services of a project.
    pub async fn plan_removal(
        &self,
        project: &str,
        service: Option<&str>,
    ) -> Result<DeploymentPlan, DeployError> {
        let snapshot = self.store.project(project).await?.ok_or_else(|| DeployError::no_project(project))?;
        match service {
            Some(service) => self.plan_action(lifecycle::remove_service(snapshot, service)?).await,
            None => Ok(lifecycle::remove_project(&snapshot)),
        }
    }

    /// Plans the return of a whole project to an earlier state.
    pub async fn plan_undo(
        &self,
        snapshot: ProjectSnapshot,
        request: UndoRequest<'_>,
    ) -> Result<Undo, DeployError> {
        let history = self.project_history(&snapshot).await?;
        let range = UndoRange::new(&snapshot, request, &history)?;
        let mut base = None;
        if let Some(deployment) = range.base()
            && let Some(stored) =
                self.store.project_source(snapshot.project.id.clone(), Some(deployment.id)).await?
            && stored.complete
        {
            base = Some(ProjectIntent::parse(&stored)?);
        }

        let UndoDraft { mut draft, files, backups } = range.draft(snapshot);
        // This looks up the commit of each target, which a copy with another count does not have.
        let rolled_back =
            self.intent_after_decision(&draft.plan, &draft.snapshot, &history.deployments).await?;
        range.keep_counts(&mut draft, &mut id_generator())?;
        if let Some(base) = &mut base {
            range.record_counts(&draft, base);
        }
        let intent = match rolled_back {
            Some(rolled_back) => {
                Some(undo::intent_after(rolled_back, base, files, &mut draft.plan.warnings)?)
            }
            None => None,
        };
        Ok(Undo { plan: self.plan_action(draft).await?, backups, intent, message: range.message() })
    }

    pub(super) async fn project_history(
        &self,
        snapshot: &ProjectSnapshot,
    ) -> Result<ProjectHistory, StoreError> {
        let deployments = deployment_history(&self.store, &snapshot.project.id).await?;
        let removed = self.store.removed_services(snapshot.project.id.clone()).await?;
        let mut services: Vec<&Service> = snapshot.services.iter().collect();
        services.extend(removed.iter().map(|removed| &removed.service));
        let mut releases = snapshot.releases.clone();
        for service in services {
            for release in self.store.releases(service.id.clone(), MAX_RELEASES).await? {
                releases.insert(release.id.clone(), release);
            }
        }
        Ok(ProjectHistory { deployments, releases, removed })
    }

    /// Plans a deployment of the releases that a project last ran, on the volumes that went into the trash with it.
    pub async fn plan_return(
        &self,
        entry: &Entry,
        project: &TrashedProject,
    ) -> Result<DeploymentPlan, DeployError> {
        let snapshot = self.store.trashed_project(entry).await?.ok_or(StoreError::Missing("project"))?;
        let namesake = self.store.project(&entry.project).await?;
        let entries = self.store.trash().await?;
        let has_adoption_host = match &project.adoption {
            Some(adoption) => self.store.host(adoption.host_id.as_str()).await?.is_some(),
            None => false,
        };
        let ingress = self.ingress.snapshot().await?;
        let mut releases = Vec::new();
        for (service, release) in &project.releases {
            releases.extend(self.stored_release(service, release, u32::MAX).await?);
        }
        let inputs = ReturnInputs {
            name: &entry.project,
            project,
            is_name_taken: namesake.is_some_and(|other| other.project.id != snapshot.project.id),
            has_adoption_host,
            releases: &releases,
            trash: &entries,
            claims: &ingress.rows.domains.claims(),
        };
        let draft = trash::draft_return(snapshot, &inputs, &mut id_generator())?;
        self.plan_action(draft).await
    }

    async fn deployed_service(&self, project: &str, service: &str) -> Result<DeployedService, DeployError> {
        let (snapshot, service) = self.find(project, service).await?;
        DeployedService::new(snapshot, service)
    }

    async fn plan_action(&self, draft: Draft) -> Result<DeploymentPlan, DeployError> {
        Ok(self.place_and_review(draft, PlanKind::Action).await?)
    }
}
