//! Loads the versions of a project's intent, and its variables.

use std::collections::BTreeMap;

use compose::app::{GENERATED_FILE, OVERRIDE_FILE, added_domain, defines};
use compose::variables::manual_domains_value;
use host_proto::id::ProjectId;
use hosting_api::services::Deploy;
use hosting_api::services::source::{ProjectOrigin, ProjectSource, StoredChoices};
use hosting_model::database::AppDatabase;
use hosting_model::hosting::{Deployment, DeploymentId, ProjectSnapshot};
use hosting_store::Store;
use hosting_store::project_sources::{StoredSource, VariableChanges};
use store::{AuditEntry, StoreError};

use super::id_generator;
use super::rolled_back::{running_intent, values};
use crate::services::Services;
use crate::services::allocate::random;
use crate::services::deploy::generated;
use crate::services::deploy::intent::{self, MAX_HISTORY, Variables, is_edit};
use crate::services::deploy::overrides::legacy::{self, LegacyHistory};
use crate::services::deploy::overrides::{self, DecisionInputs};
use crate::services::deploy::passwords::with_passwords;
use crate::services::deploy::validate::{self, RequestInputs};
use crate::services::deploy::{DeployError, DeploymentPlan, ProjectIntent, ValidatedDeployment, is_removed};

/// Says which commit a project runs, and where it differs from that or from its files.
pub async fn origin(store: &Store, snapshot: &ProjectSnapshot) -> Result<ProjectOrigin, StoreError> {
    let intent = if is_removed(snapshot) { None } else { current_intent(store, snapshot).await? };
    Ok(intent.unwrap_or_default().origin())
}

/// The request that a project was deployed from, with the variables that it had.
pub async fn current_request(store: &Store, project: &str) -> Result<Deploy, DeployError> {
    let snapshot = store.project(project).await?.ok_or_else(|| DeployError::no_project(project))?;
    let intent = current_intent(store, &snapshot).await?;
    Ok(intent.ok_or_else(|| DeployError::not_deployed(project))?.effective())
}

/// What the next proposal for a project starts from. A project that was removed, or never ran, starts anew.
pub async fn stored_choices(store: &Store, project: &str) -> Result<StoredChoices, StoreError> {
    if store.project(project).await?.is_none_or(|snapshot| is_removed(&snapshot)) {
        return Ok(StoredChoices::default());
    }
    let Some(intent) = running_intent(store, project).await? else { return Ok(StoredChoices::default()) };
    let request = &intent.request;
    let is_added = |database: &AppDatabase| {
        request.files.iter().any(|file| file.name == OVERRIDE_FILE && defines(&file.text, *database))
    };
    Ok(StoredChoices {
        is_deployed: true,
        proposal: request.proposal.clone().filter(|_| intent.has_file(GENERATED_FILE)),
        added_databases: AppDatabase::all()
            .filter(is_added)
            .map(|database| database.name().to_owned())
            .collect(),
        added_domain: request.files.iter().find_map(|file| added_domain(&file.name, &file.text)),
    })
}

/// The databases of a request that are new to its project, and have no password.
pub async fn new_databases(
    store: &Store,
    project: &str,
    request: &Deploy,
) -> Result<Vec<AppDatabase>, StoreError> {
    if !AppDatabase::all().any(|database| generated::needs_password(request, database)) {
        return Ok(Vec::new());
    }
    let snapshot = store.project(project).await?;
    let previous = match &snapshot {
        Some(snapshot) => current_intent(store, snapshot).await?.unwrap_or_default(),
        None => ProjectIntent::default(),
    };
    let saved = values(&store.project_variables(project.to_owned()).await?);
    Ok(generated::new_databases(request, &previous.request, &saved, snapshot.as_ref()))
}

/// A project's current intent, unless it has none that can be deployed.
async fn current_intent(
    store: &Store,
    snapshot: &ProjectSnapshot,
) -> Result<Option<ProjectIntent>, StoreError> {
    let project = &snapshot.project;
    let stored = store.project_source(project.id.clone(), None).await?;
    let Some(stored) = stored.filter(|stored| stored.complete) else { return Ok(None) };
    let mut intent = ProjectIntent::parse(&stored)?;
    intent.first_deployment = intent.first_deployment.or(stored.deployment);
    if !intent.has_overrides {
        let history = LegacyHistory {
            with_files: store.deployments_with_source(project.id.clone()).await?,
            deployments: deployment_history(store, &project.id).await?,
        };
        let mut releases = Vec::new();
        for item in history.actions() {
            let ids = item.from.iter().chain(&item.to).cloned().collect();
            releases.extend(store.releases_without_secrets(ids).await?);
        }
        legacy::infer_overrides(&mut intent, snapshot, &history, &releases);
    }
    // A project whose Git source was deleted follows no commit.
    if intent.commit.is_some() && store.git_source_of(&project.name).await?.is_none() {
        intent.commit = None;
    }
    Ok(Some(intent))
}

/// Newest first.
pub(super) async fn deployment_history(
    store: &Store,
    project: &ProjectId,
) -> Result<Vec<Deployment>, StoreError> {
    store.deployments(Some(project.clone()), i64::MAX, MAX_HISTORY).await
}

impl Services {
    /// Loads what is stored about a request's project, and validates the request against it.
    pub async fn load_request(
        &self,
        project: &str,
        body: &Deploy,
    ) -> Result<ValidatedDeployment, DeployError> {
        let snapshot = self.store.project(project).await?;
        let redeployed = match &body.redeploy {
            // With `adopt`, the request is invalid whatever is stored.
            Some(redeploy) if body.adopt.is_none() => {
                Some(self.stored_intent(project, snapshot.as_ref(), redeploy.deployment.as_deref()).await?)
            }
            _ => None,
        };
        let saved = self.store.project_variables(project.to_owned()).await?;
        let current = match &snapshot {
            Some(snapshot) => current_intent(&self.store, snapshot).await?,
            None => None,
        };
        let mut inputs = RequestInputs { redeployed, variables: values(&saved), ..RequestInputs::default() };
        inputs.random = Some(random::<32>);
        if let Some(snapshot) = &snapshot {
            inputs.manual_domains = self.manual_domains(snapshot).await?;
        }
        if let Some(redeploy) = &body.redeploy
            && (!redeploy.variables.is_empty() || redeploy.deployment.is_some())
        {
            inputs.pending_commit = self.pending_commit(project).await?;
        }
        if let Some((snapshot, current)) = snapshot.as_ref().zip(current.as_ref())
            && is_edit(body)
        {
            inputs.rejected_variables = self.rejected_variables(snapshot, current, &saved).await?;
        }
        let completed = match &current {
            Some(current) => with_passwords(body, &current.request, &inputs.variables, random::<24>)?,
            None => None,
        };
        let body = completed.as_ref().unwrap_or(body);
        let inputs = RequestInputs { snapshot: snapshot.as_ref(), current, ..inputs };
        let mut request = validate::validate_deployment(project, body, inputs)?;
        if let Some(snapshot) = &snapshot {
            self.resolve_secrets(snapshot, &mut request, is_edit(body)).await?;
        }
        Ok(request)
    }

    /// The domains that a project's services have outside its files.
    async fn manual_domains(&self, snapshot: &ProjectSnapshot) -> Result<String, StoreError> {
        let manual = self.store.manual_domains(snapshot.project.id.clone()).await?;
        let named = manual.iter().filter_map(|(id, domain)| {
            let service = snapshot.services.iter().find(|service| service.id == *id)?;
            Some((service.name.as_str(), domain))
        });
        Ok(manual_domains_value(named))
    }

    /// Whether a project runs with variables that its domains have changed since.
    pub async fn has_outdated_addresses(&self, project: &str) -> Result<bool, StoreError> {
        let Some(snapshot) = self.store.project(project).await? else { return Ok(false) };
        if is_removed(&snapshot) {
            return Ok(false);
        }
        let Some(current) = current_intent(&self.store, &snapshot).await? else { return Ok(false) };
        Ok(current.depends_on_domains(project, self.manual_domains(&snapshot).await?))
    }

    /// Saves the values that were generated for a request before it is deployed, because a build can use them.
    pub async fn save_generated(
        &self,
        project: &str,
        request: &ValidatedDeployment,
        entry: AuditEntry,
    ) -> Result<(), StoreError> {
        let generated = request.intent.generated.clone();
        if generated.is_empty() {
            return Ok(());
        }
        let mut ids = id_generator();
        let id = self.store.reserve_project(ids.project_id()?, project.to_owned(), ids.now).await?;
        self.store.change_project_variables(id, generated, entry).await
    }

    /// Validates `changes` and returns the project's variables with them applied.
    pub async fn variables_after(
        &self,
        project: &str,
        changes: &VariableChanges,
    ) -> Result<Variables, DeployError> {
        validate::apply_variable_changes(
            values(&self.store.project_variables(project.to_owned()).await?),
            changes,
        )
    }

    /// Exports the files of a deployment, or the current ones, without the contents of secrets.
    pub async fn export(
        &self,
        project: &str,
        deployment: Option<&str>,
    ) -> Result<ProjectSource, DeployError> {
        let snapshot = self.store.project(project).await?;
        let stored = self.stored_intent(project, snapshot.as_ref(), deployment).await?;
        Ok(intent::export(project, &stored)?)
    }

    /// The project's intent with the plan's decision recorded. Only a rollback needs the `history`.
    pub(super) async fn intent_after_decision(
        &self,
        plan: &DeploymentPlan,
        snapshot: &ProjectSnapshot,
        history: &[Deployment],
    ) -> Result<Option<ProjectIntent>, StoreError> {
        let Some(current) = current_intent(&self.store, snapshot).await? else { return Ok(None) };
        let mut origins = BTreeMap::new();
        for planned in &plan.planned {
            let Some(target) = &planned.release else { continue };
            let Some(deployment) = overrides::first_deployment_of(history, &target.id) else { continue };
            if let Some(stored) = self.store.project_source(plan.project.id.clone(), Some(deployment)).await?
            {
                origins.insert(target.id.clone(), ProjectIntent::parse(&stored)?);
            }
        }
        Ok(Some(overrides::record_decision(plan, snapshot, DecisionInputs { current, origins })))
    }

    /// The intent of a deployment, or the current one.
    async fn stored_intent(
        &self,
        project: &str,
        snapshot: Option<&ProjectSnapshot>,
        deployment: Option<&str>,
    ) -> Result<StoredSource, DeployError> {
        let id = snapshot.ok_or_else(|| DeployError::no_project(project))?.project.id.clone();
        let Some(number) = deployment else {
            return self
                .store
                .project_source(id, None)
                .await?
                .ok_or_else(|| DeployError::not_deployed(project));
        };
        let found = match number.parse() {
            Ok(number) => self.store.deployment(DeploymentId(number)).await?,
            Err(_) => None,
        };
        let Some(deployment) = found.filter(|deployment| deployment.project_id == id) else {
            return Err(DeployError::NotFound(format!("{project} has no deployment {number}")));
        };
        self.store.project_source(id, Some(deployment.id)).await?.ok_or_else(|| {
            DeployError::NotFound(format!(
                "the files of deployment {number} were not kept; omit it for the latest"
            ))
        })
    }
}
