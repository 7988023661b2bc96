//! Previews and starts the deployment of Compose files.

use hosting_model::hosting::{Deployment, FileVersion, ProjectSnapshot, Risk};
use hosting_store::project_sources::NewSource;
use server_base::clock;
use store::{AuditEntry, StoreError};

use super::id_generator;
use crate::services::Services;
use crate::services::deploy::draft::{self, DraftInputs, namespaces, ports, service};
use crate::services::deploy::request::Files;
use crate::services::deploy::review::{PlanKind, credentials};
use crate::services::deploy::{DeployError, DeploymentPlan, PlanRefusal, SuppliedFile, ValidatedDeployment};
use crate::services::files::Content;
use crate::services::views::HostViewQuery;

impl Services {
    /// Plans a deployment without writing anything.
    pub async fn plan(
        &self,
        project: &str,
        request: &ValidatedDeployment,
    ) -> Result<DeploymentPlan, DeployError> {
        if let Some(missing) = &request.missing_host_access {
            return Err(PlanRefusal::HostAccess(missing.clone()).into());
        }
        let stored = self.store.project(project).await?;
        let known = match &stored {
            Some(snapshot) if request.has_secrets_or_configs() => {
                self.store.files_of(snapshot.project.id.clone()).await?
            }
            _ => Vec::new(),
        };
        let files = self.preview_files(request, &known)?;
        let snapshot = match stored {
            Some(snapshot) => snapshot,
            None => id_generator().new_project(project)?,
        };
        let mut plan = self.plan_with_files(snapshot, request, &files).await?;
        plan.warnings.extend_from_slice(&request.warnings);
        let registries = self.credentials(self.store.registries().await?);
        if !registries.is_empty() {
            let grants = self.store.registry_grants().await?;
            let hosts = self.store.host_profiles().await?;
            credentials::check(&mut plan, &registries, &grants, &hosts);
        }
        Ok(plan)
    }

    /// Starts a deployment, or returns `None` if there is nothing to do. It is refused unless the author `confirms` each
    /// risk of its plan.
    pub async fn deploy(
        &self,
        project: &str,
        request: &ValidatedDeployment,
        confirms: &(dyn Fn(&Risk) -> bool + Sync),
        author: &str,
        entry: &AuditEntry,
    ) -> Result<Option<Deployment>, DeployError> {
        let mut plan = self.plan(project, request).await?;
        plan.require_no_refusals()?;
        self.require_uploads(request).await?;
        let has_uploads =
            request.compose.services.iter().any(|service| !service.spec.container.uploads.is_empty());
        if has_uploads && plan.project.version > 0 {
            self.store.link_uploads(plan.project.id.clone()).await?;
        }
        // The preview has made up the IDs of a new project and of new files. Without those, it is the final plan.
        if plan.project.version == 0 || !request.contents.is_empty() {
            let files = self.store_files(project, request, author, entry).await?;
            let snapshot = self.project_or_empty(project).await?;
            plan = self.plan_with_files(snapshot, request, &files).await?;
            // The project or its hosts may have changed while the files were stored.
            plan.require_no_refusals()?;
        }
        if let Some(risk) = plan.destructive.iter().find(|risk| !confirms(risk)) {
            return Err(PlanRefusal::NeedsApproval(risk.clone()).into());
        }
        let intent = request.intent.without_ended_overrides(&plan).to_store()?;
        if plan.is_noop() {
            self.commit_noop(&plan, intent, entry).await?;
            return Ok(None);
        }
        let deployment = self.start_deployment(&plan, Some(intent), author, &request.message, entry).await?;
        self.store
            .dismiss_rolled_back_additions(plan.project.id.clone(), deployment.id, clock::now())
            .await?;
        Ok(Some(deployment))
    }

    /// Checks that the content of a request's relative bind mounts has been uploaded.
    pub async fn require_uploads(&self, request: &ValidatedDeployment) -> Result<(), DeployError> {
        let mut blobs = Vec::new();
        for service in &request.compose.services {
            for archive in service.spec.container.uploads.values() {
                blobs.extend_from_slice(&archive.chunks);
            }
        }
        match self.store.missing_content(blobs).await?.first() {
            Some(blob) => {
                Err(DeployError::Input(format!("blob {blob} was not uploaded; upload it and deploy again")))
            }
            None => Ok(()),
        }
    }

    async fn plan_with_files(
        &self,
        snapshot: ProjectSnapshot,
        request: &ValidatedDeployment,
        files: &Files,
    ) -> Result<DeploymentPlan, DeployError> {
        let inputs = self.draft_inputs(&snapshot, request).await?;
        let draft = draft::draft(snapshot, request, files, &inputs, &mut id_generator())?;
        Ok(self.place_and_review(draft, PlanKind::Files(request)).await?)
    }

    async fn draft_inputs(
        &self,
        snapshot: &ProjectSnapshot,
        request: &ValidatedDeployment,
    ) -> Result<DraftInputs, StoreError> {
        let services = &request.compose.services;
        let assigns_ports = services.iter().any(ports::has_automatic_port);
        let joins_containers = services.iter().any(namespaces::joins_container);
        let project_hosts = HostViewQuery::project_hosts(snapshot, assigns_ports);
        let mut inputs = DraftInputs::default();
        let is_added = |name: &str| {
            snapshot.service(name).is_none() && services.iter().any(|requested| requested.name == name)
        };
        if services.iter().any(|requested| is_added(&requested.name)) {
            let removed = self.store.removed_services(snapshot.project.id.clone()).await?;
            inputs.returning = removed.into_iter().map(|removed| removed.service).collect();
            inputs.returning.retain(|service| is_added(&service.name));
        }
        if assigns_ports || joins_containers {
            inputs.hosts = self.host_views(&project_hosts.all_hosts()).await?;
        } else if services.iter().any(|requested| service::may_leave_host(snapshot, requested)) {
            inputs.hosts = self.host_views(&project_hosts).await?;
        }
        if let Some(adopt) = &request.adopt
            && let Some(host) = self.store.host(adopt.host.as_str()).await?
        {
            let query =
                HostViewQuery { project: &snapshot.project, hosts: Some([host.id].into()), ports: false };
            inputs.adoption_host = self.host_views(&query).await?.pop();
        }
        if joins_containers {
            for id in self.store.project_ids().await? {
                if id != snapshot.project.id {
                    inputs.other_projects.extend(self.store.project(id.as_str()).await?);
                }
            }
        }
        Ok(inputs)
    }

    fn preview_files(
        &self,
        request: &ValidatedDeployment,
        known: &[FileVersion],
    ) -> Result<Files, DeployError> {
        let mut files = Files::new();
        for supplied @ SuppliedFile { kind, bytes, .. } in &request.contents {
            let name = supplied.stored_name();
            let fingerprint = self.fingerprint(*kind, name, bytes);
            let id = match known.iter().find(|version| version.kind == *kind && version.name == name) {
                Some(version) if version.sha256 == fingerprint => version.id.clone(),
                Some(_) if supplied.external.is_some() => {
                    let text =
                        format!("the secret {name} has another value already; leave it out to use that");
                    return Err(DeployError::Input(text));
                }
                // Any new ID works for a preview: it only has to differ from the stored ones.
                _ => id_generator().file_id()?,
            };
            files.insert(supplied.key(), id);
        }
        files.extend(request.stored_secrets(known)?);
        Ok(files)
    }

    /// Stores the request's secrets and configs, and creates the project if necessary.
    async fn store_files(
        &self,
        project: &str,
        request: &ValidatedDeployment,
        author: &str,
        entry: &AuditEntry,
    ) -> Result<Files, DeployError> {
        let mut ids = id_generator();
        let id = self.store.reserve_project(ids.project_id()?, project.to_owned(), ids.now).await?;
        let mut files = Files::new();
        for supplied @ SuppliedFile { kind, bytes, .. } in &request.contents {
            let name = supplied.stored_name();
            let content = Content { project: &id, kind: *kind, name, bytes, author };
            let entry = entry.with_object(format!("{}/{project}/{name}", kind.as_str()));
            let (version, _) = self.store_file(content, AuditEntry { action: "file.set", ..entry }).await?;
            files.insert(supplied.key(), version.id);
        }
        let known = self.store.files_of(id).await?;
        files.extend(request.stored_secrets(&known)?);
        Ok(files)
    }

    /// Files and variables can change without changing a service.
    async fn commit_noop(
        &self,
        plan: &DeploymentPlan,
        intent: NewSource,
        entry: &AuditEntry,
    ) -> Result<(), StoreError> {
        let project = &plan.project;
        let current = self.store.project_source(project.id.clone(), None).await?;
        let is_stored =
            intent.variables.is_empty() && current.is_some_and(|current| current.text == intent.text);
        if !is_stored {
            self.store.put_project_source(project.id.clone(), intent, entry.clone()).await?;
        }
        // What runs is what was asked for, so no change is outstanding.
        self.store.dismiss_rollbacks(project.id.clone(), clock::now()).await?;
        self.hub.projects_changed([project.name.clone()]);
        Ok(())
    }
}
