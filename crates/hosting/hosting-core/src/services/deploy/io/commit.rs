//! Stores a plan as a deployment, and wakes those that carry it out.

use hosting_model::hosting::{Deployment, Effect, ProjectSnapshot, Release, Service};
use hosting_model::service::bind;
use hosting_store::project_sources::NewSource;
use hosting_store::{NewDeployment, ProjectWrite};
use server_base::clock;
use store::{AuditEntry, Expected, StoreError};

use super::intent::deployment_history;
use crate::services::Services;
use crate::services::deploy::overrides::Decision;
use crate::services::deploy::{DeployError, DeploymentPlan, PlanRefusal, ProjectIntent, Undo, host_access};

impl Services {
    /// Starts a planned deployment. Returns `None` if there is nothing to do.
    pub async fn start_planned(
        &self,
        plan: &DeploymentPlan,
        author: &str,
        message: &str,
        entry: &AuditEntry,
    ) -> Result<Option<Deployment>, DeployError> {
        plan.require_no_refusals()?;
        if plan.is_noop() {
            return Ok(None);
        }
        let intent = self.next_intent(plan).await?;
        self.start_deployment(plan, intent, author, message, entry).await.map(Some)
    }

    /// Carries out [`Self::plan_undo`].
    pub async fn start_undo(
        &self,
        undo: &Undo,
        author: &str,
        entry: &AuditEntry,
    ) -> Result<Deployment, DeployError> {
        let plan = &undo.plan;
        plan.require_no_refusals()?;
        let deployment =
            self.start_deployment(plan, undo.intent.clone(), author, &undo.message, entry).await?;
        self.store.dismiss_rollbacks(plan.project.id.clone(), clock::now()).await?;
        Ok(deployment)
    }

    /// Carries out [`Self::plan_return`]. The deployment is `None` if the project had no services.
    pub async fn start_return(
        &self,
        plan: &DeploymentPlan,
        author: &str,
        entry: &AuditEntry,
    ) -> Result<Option<Deployment>, DeployError> {
        let deployment = self.start_planned(plan, author, "restore from the trash", entry).await?;
        let project = &plan.project;
        if deployment.is_none() {
            let expected = Expected::OneOf(vec![project.version]);
            let writes = plan.writes.clone();
            self.store
                .write_steps(project.id.clone(), expected, writes, vec![entry.clone()], clock::now())
                .await?;
            self.hub.projects_changed([project.name.clone()]);
        }
        self.ingress.invalidate();
        for write in &plan.writes {
            if let ProjectWrite::RestoreVolume(volume) = write {
                self.live.state_changed(&volume.host_id);
            }
        }
        Ok(deployment)
    }

    /// Refuses a change to a project whose services are being moved.
    pub async fn require_no_move(&self, project: &str) -> Result<(), DeployError> {
        match self.store.active_move(project).await? {
            Some(id) => Err(PlanRefusal::MoveInProgress { project: project.to_owned(), id }.into()),
            None => Ok(()),
        }
    }

    /// Refuses to start containers of a release whose uploads no host could download.
    pub async fn require_stored_uploads(&self, service: &str, release: &Release) -> Result<(), DeployError> {
        if release.spec.scale.count() == 0 {
            return Ok(());
        }
        for (subpath, archive) in &release.spec.container.uploads {
            if !self.store.missing_content(archive.chunks.clone()).await?.is_empty() {
                let path = bind::relative_path(subpath);
                return Err(PlanRefusal::UploadMissing { service: service.to_owned(), path }.into());
            }
        }
        Ok(())
    }

    /// The next version of a project's intent, if the plan is an operator's decision.
    async fn next_intent(&self, plan: &DeploymentPlan) -> Result<Option<NewSource>, StoreError> {
        let Some(decision) = plan.decision else { return Ok(None) };
        let Some(snapshot) = self.store.project(plan.project.id.as_str()).await? else { return Ok(None) };
        let history = match decision {
            Decision::RollBack => deployment_history(&self.store, &plan.project.id).await?,
            Decision::Scale | Decision::Remove => Vec::new(),
        };
        let intent = self.intent_after_decision(plan, &snapshot, &history).await?;
        intent.as_ref().map(ProjectIntent::to_store).transpose()
    }

    pub(super) async fn start_deployment(
        &self,
        plan: &DeploymentPlan,
        intent: Option<NewSource>,
        author: &str,
        message: &str,
        entry: &AuditEntry,
    ) -> Result<Deployment, DeployError> {
        self.require_no_move(&plan.project.name).await?;
        let before = self.store.project(plan.project.id.as_str()).await?;
        for planned in plan.changed() {
            let Some(release) = &planned.release else { continue };
            if !before.as_ref().is_some_and(|before| has_containers_for(before, &planned.service, release)) {
                self.require_stored_uploads(&planned.service.name, release).await?;
            }
        }
        let new = new_deployment(plan, intent, author, message);
        let deployment = self.store.begin_deployment(new, host_access::audit_entry(entry, plan)).await?;
        let restores_domain =
            plan.writes.iter().any(|write| matches!(write, ProjectWrite::RestoreDomain(..)));
        if restores_domain || plan.domains().next().is_some() {
            self.ingress.domains_changed();
        }
        self.hub.projects_changed([plan.project.name.clone()]);
        self.enqueue_reconcile(plan.project.id.clone());
        if plan.data.is_pending() {
            self.tasks.changed.send_replace(());
        }
        // Probes are derived from the desired releases, and the first step may wait for their results.
        for host in before.iter().flat_map(|snapshot| snapshot.hosts()) {
            self.live.state_changed(host);
        }
        for write in &plan.writes {
            if let ProjectWrite::Adoption(Some(adoption)) = write {
                self.live.state_changed(&adoption.host_id);
            }
        }
        Ok(deployment)
    }
}

/// Whether a service can change to a release without a new container.
fn has_containers_for(snapshot: &ProjectSnapshot, service: &Service, next: &Release) -> bool {
    snapshot.desired(service).release.is_some_and(|running| {
        running.container_hash == next.container_hash && running.spec.scale.count() >= next.spec.scale.count()
    })
}

fn new_deployment(
    plan: &DeploymentPlan,
    intent: Option<NewSource>,
    author: &str,
    message: &str,
) -> NewDeployment {
    let created_at = clock::now();
    let mut services = Vec::new();
    let mut releases = Vec::new();
    let mut writes = plan.writes.clone();
    for planned in plan.changed() {
        let Some(release) = &planned.release else {
            writes.push(ProjectWrite::Confirm(Effect::ServiceRemoved(planned.service.id.clone())));
            continue;
        };
        if planned.is_new_service {
            services.push(planned.service.clone());
        }
        if planned.is_new_release {
            releases.push(Release {
                author: author.to_owned(),
                message: message.to_owned(),
                created_at,
                ..release.clone()
            });
        }
    }
    NewDeployment {
        project: plan.project.clone(),
        source: intent,
        // The plan holds only for the version of the project that it was made from.
        expected: Expected::OneOf(vec![plan.project.version]),
        services,
        releases,
        items: plan.items(),
        data: plan.data.clone(),
        plan: Some(plan.to_record()),
        writes,
        created_by: author.to_owned(),
        message: message.to_owned(),
        created_at,
    }
}
