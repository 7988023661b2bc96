//! Creates an isolated copy, and starts its deployments.

use std::collections::BTreeSet;

use host_proto::id::ProjectId;
use hosting_model::hosting::copy::CopyLayout;
use hosting_model::hosting::{DataSteps, ProjectSnapshot, Release};
use hosting_store::NewDeployment;
use scheduler::copy::Blueprint;
use store::{AuditEntry, Expected, StoreError};

use super::{MAX_RELEASES, id_generator};
use crate::services::Services;
use crate::services::deploy::copy::{self, NewCopy};
use crate::services::deploy::plan::Draft;
use crate::services::deploy::review::PlanKind;
use crate::services::deploy::{DeployError, DeploymentPlan, ServicePlan, SuppliedFile, ValidatedDeployment};
use crate::services::files::Content;

impl Services {
    /// Creates the copy `name`, in which nothing runs yet. The files of a `request` are stored in the copy only.
    pub async fn create_copy(
        &self,
        name: &str,
        mut blueprint: Blueprint,
        request: Option<&ValidatedDeployment>,
        entry: &AuditEntry,
    ) -> Result<CopyLayout, DeployError> {
        let mut ids = id_generator();
        let entry = entry.with_object(format!("project/{name}"));
        let id = self.store.reserve_project(ids.project_id()?, name.to_owned(), ids.now).await?;
        if let Some(request) = request {
            self.store_copy_files(&id, &mut blueprint, request, &entry).await?;
        }
        let snapshot = self.project_or_empty(name).await?;
        let NewCopy { plan, services, releases, layout } = copy::create(snapshot, blueprint, &mut ids)?;
        for release in &releases {
            let Some(service) = services.iter().find(|service| service.id == release.service_id) else {
                continue;
            };
            self.require_stored_uploads(&service.name, release).await?;
        }
        let new = NewDeployment {
            items: plan.items(),
            plan: None,
            project: plan.project,
            source: None,
            expected: Expected::Any,
            services,
            releases,
            data: DataSteps::default(),
            writes: Vec::new(),
            created_by: entry.actor.name.clone(),
            message: "create the copy".to_owned(),
            created_at: ids.now,
        };
        self.store.begin_deployment(new, AuditEntry { action: "copy.create", ..entry }).await?;
        self.enqueue_reconcile(id);
        Ok(layout)
    }

    /// A plan names new file contents by IDs that are not stored anywhere.
    async fn store_copy_files(
        &self,
        project: &ProjectId,
        blueprint: &mut Blueprint,
        request: &ValidatedDeployment,
        entry: &AuditEntry,
    ) -> Result<(), DeployError> {
        let releases: Vec<&mut Release> =
            blueprint.changes.values_mut().flatten().chain(blueprint.current.values_mut()).collect();
        let mounted = releases.iter().flat_map(|release| release.files.values()).cloned().collect();
        let stored = self.store.file_contents(mounted).await?;
        for release in releases {
            for (key, id) in &mut release.files {
                if stored.iter().any(|(known, ..)| *known == *id) {
                    continue;
                }
                let SuppliedFile { kind, name, bytes, .. } =
                    request.supplied(key).ok_or(StoreError::Missing("file"))?;
                let content = Content { project, kind: *kind, name, bytes, author: &entry.actor.name };
                let (version, _) =
                    self.store_file(content, AuditEntry { action: "file.set", ..entry.clone() }).await?;
                *id = version.id;
            }
        }
        Ok(())
    }

    /// Gives one replica to each of these services that has none. Returns whether there was any.
    pub async fn start_in_copy(
        &self,
        copy: &ProjectSnapshot,
        names: &BTreeSet<String>,
        entry: &AuditEntry,
    ) -> Result<bool, DeployError> {
        let planned = copy::start(copy, names, &mut id_generator())?;
        self.deploy_in_copy(copy, planned, "start the current releases", entry).await
    }

    /// Deploys the change that a copy was created for, unless it has. Returns whether it had not.
    pub async fn change_copy(
        &self,
        copy: &ProjectSnapshot,
        layout: &CopyLayout,
        entry: &AuditEntry,
    ) -> Result<bool, DeployError> {
        let mut planned = Vec::new();
        for service in &copy.services {
            let Some(target) = layout.changes.get(&service.name) else { continue };
            if *target == service.current {
                continue;
            }
            let next = match target {
                Some(id) => {
                    let release = self.stored_release(&service.id, id, MAX_RELEASES).await?;
                    Some(release.ok_or(StoreError::Missing("release"))?)
                }
                None => None,
            };
            planned.push(copy::change(copy, service, next.as_ref()));
        }
        self.deploy_in_copy(copy, planned, "deploy the change", entry).await
    }

    async fn deploy_in_copy(
        &self,
        copy: &ProjectSnapshot,
        planned: Vec<ServicePlan>,
        message: &str,
        entry: &AuditEntry,
    ) -> Result<bool, DeployError> {
        if planned.is_empty() {
            return Ok(false);
        }
        let draft = Draft::superseding(DeploymentPlan::new(copy, planned), copy.clone());
        let plan = self.place_and_review(draft, PlanKind::Internal).await?;
        Ok(self.start_planned(&plan, &entry.actor.name, message, entry).await?.is_some())
    }
}
