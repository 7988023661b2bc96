//! A project's record of intent: the request or commit that it was deployed from, its variables at the time, and the
//! operator's overrides. Every change stores a new version, which can be exported and deployed again. Project variables
//! override those of the request.

use std::collections::BTreeMap;

use compose::SecretSource;
use compose::app::GENERATED_FILE;
use hosting_api::services::source::{Commit, ProjectSource, Redeploy};
use hosting_api::services::{Deploy, TextFile};
use hosting_model::hosting::{DeploymentId, ProjectSnapshot, Risk, RiskKind};
use hosting_model::states::OverrideKind;
use hosting_store::Store;
use hosting_store::project_sources::{NewSource, StoredSource, VariableChanges};
use serde::{Deserialize, Serialize};
use store::StoreError;

use super::overrides::{Overrides, is_removed};
use super::{DeployError, DeploymentPlan, Services, ValidatedDeployment, host_access};

/// Maximum number of variables per project.
const MAX_VARIABLES: usize = 1000;
/// Maximum total size of their names and values, in bytes.
const MAX_VARIABLE_BYTES: usize = 1 << 20;

/// The stored document.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Source {
    pub request: Deploy,
    /// The project's variables at the time.
    pub(super) project_variables: BTreeMap<String, String>,
    /// Variables that hold the content of a secret.
    secret_variables: Vec<String>,
    /// Built images by the fingerprint of their inputs. Kept after the build records are deleted.
    pub images: BTreeMap<String, String>,
    /// The last commit that the project's Git source deployed.
    #[serde(default)]
    pub(super) commit: Option<Commit>,
    /// Whether the files differ from that commit's.
    #[serde(default)]
    pub(super) is_edited: bool,
    #[serde(default)]
    pub(super) overrides: Overrides,
    /// False in a document from before overrides were stored.
    #[serde(default)]
    has_overrides: bool,
    /// The deployment that the files started, in a version that only changed overrides.
    #[serde(default)]
    first_deployment: Option<DeploymentId>,
    #[serde(skip)]
    changes: VariableChanges,
}

impl Source {
    /// A project's current version, unless it has none that can be deployed.
    pub(super) async fn current(
        store: &Store,
        snapshot: &ProjectSnapshot,
    ) -> Result<Option<Self>, StoreError> {
        let stored = store.project_source(snapshot.project.id.clone(), None).await?;
        let Some(stored) = stored.filter(|it| it.complete) else { return Ok(None) };
        let mut source = Self::parse(&stored)?;
        source.first_deployment = source.first_deployment.or(stored.deployment);
        if !source.has_overrides {
            source.migrate(store, snapshot).await?;
        }
        if source.commit.is_some() && store.git_source_of(&snapshot.project.name).await?.is_none() {
            source.commit = None;
        }
        Ok(Some(source))
    }

    /// Passes the project's variables to the services that ask for all of them.
    pub(super) fn pass_variables(&self, compose: &mut compose::Project) {
        for service in compose.services.iter_mut().filter(|it| it.project_variables) {
            for (name, value) in &self.project_variables {
                service.spec.container.env.entry(name.clone()).or_insert_with(|| value.clone());
            }
        }
    }

    /// Returns the request with the project's variables applied.
    pub fn effective(&self) -> Deploy {
        let mut request = self.request.clone();
        request.variables.extend(self.project_variables.clone());
        request
    }

    /// Serializes the source, omitting options that apply to a single deployment.
    pub(super) fn to_store(&self) -> Result<NewSource, StoreError> {
        let mut stored = Self { has_overrides: true, ..self.clone() };
        let request = &mut stored.request;
        request.message = String::new();
        request.force = false;
        request.adopt = None;
        request.allow_host_access = false;
        request.keep_host_access = false;
        request.keep_services = Vec::new();

        let mut blobs = Vec::new();
        if let Some(build) = &mut request.build {
            build.no_cache = false;
            build.pull = false;
            build.ids = Vec::new();
            blobs.extend(build.services.values().flat_map(|it| it.contexts.values().flatten().cloned()));
        }
        let text = serde_json::to_string(&stored).map_err(|_| StoreError::Corrupt("source"))?;
        Ok(NewSource { text, blobs, variables: self.changes.clone() })
    }

    pub(super) fn parse(stored: &StoredSource) -> Result<Self, StoreError> {
        if stored.complete {
            return serde_json::from_str(&stored.text).map_err(|_| StoreError::Corrupt("source"));
        }
        let mut source = Self::default();
        source.request.files.push(TextFile { name: "compose.yaml".to_owned(), text: stored.text.clone() });
        Ok(source)
    }

    /// Applies the overrides in a redeploy request.
    fn overlay(&mut self, body: &Deploy) {
        let request = &mut self.request;
        if !body.files.is_empty() {
            request.files.clone_from(&body.files);
        }
        if !body.profiles.is_empty() {
            request.profiles.clone_from(&body.profiles);
        }
        request.variables.extend(body.variables.clone());
        request.env_files.extend(body.env_files.clone());
        request.secret_files.extend(body.secret_files.clone());
        request.config_files.extend(body.config_files.clone());
        request.uploads.extend(body.uploads.clone());
        request.upload_files.retain(|path, _| !body.uploads.contains_key(path));
        request.upload_files.extend(body.upload_files.clone());
        request.message = body.message.clone();
        request.force = body.force;
        request.allow_host_access = body.allow_host_access;
        request.keep_host_access = true;
        request.keep_services.clone_from(&body.keep_services);

        if let Some((build, requested)) = request.build.as_mut().zip(body.build.as_ref()) {
            build.services.extend(requested.services.clone());
            build.no_cache = requested.no_cache;
            build.pull = requested.pull;
            build.ids = requested.ids.clone();
            if requested.no_cache || requested.pull {
                self.images.clear();
            }
        }
    }

    fn warnings(&self, is_redeploy: bool, uses_all: bool) -> Vec<String> {
        let request = &self.request;
        let overridden = request.variables.iter().filter(|(name, value)| {
            !is_redeploy
                && self.project_variables.get(*name).is_some_and(|project_value| project_value != *value)
        });
        let texts = || request.files.iter().map(|it| &it.text).chain(request.env_files.values());
        let unused = self
            .changes
            .iter()
            .filter(|(name, value)| value.is_some() && !uses_all && !texts().any(|it| it.contains(*name)));
        let overridden = overridden
            .map(|(name, _)| format!("the project variable {name} overrides the value sent with the files"));
        let unused = unused.map(|(name, _)| {
            format!("the Compose files do not use the variable {name}; refer to it as ${{{name}}}")
        });
        overridden.chain(unused).collect()
    }
}

impl Services {
    /// Parses and validates a request, together with the stored source that it refers to and the project's variables.
    pub async fn validate_deployment(
        &self,
        project: &str,
        body: &Deploy,
    ) -> Result<ValidatedDeployment, DeployError> {
        let mut source = match &body.redeploy {
            Some(redeploy) => self.redeploy_source(project, redeploy, body).await?,
            None => Source { request: body.clone(), ..Source::default() },
        };
        source.project_variables = self.variables_after(project, &source.changes).await?;
        let snapshot = self.store.project(project).await?;
        let mut previous = Source::default();
        if let Some(snapshot) = &snapshot {
            previous = Source::current(&self.store, snapshot).await?.unwrap_or_default();
            // A removed project returns as a whole.
            previous.overrides.0.retain(|_, _| !is_removed(snapshot));
        }
        let kept = source.succeed(&previous, project, body);
        let mut request = source.effective();
        let keep_access = request.keep_host_access && !request.allow_host_access;
        let mut validated = ValidatedDeployment::parse(project, &request)?;
        if let Some(snapshot) = snapshot.filter(|_| keep_access) {
            request.allow_host_access = true;
            let allowed = ValidatedDeployment::parse(project, &request)?;
            let mut deployed = allowed.compose.clone();
            deployed.services.retain(|it| !kept.is_untouched(&it.name));
            if host_access::is_already_granted(&snapshot, &deployed) {
                validated = allowed;
            }
        }
        let builds = validated.compose.services.iter().filter_map(|it| it.build.as_ref());
        let secrets = validated.compose.secrets.iter().map(|it| &it.source);
        for secret in secrets.chain(builds.flat_map(|it| it.secrets.values())) {
            if let SecretSource::Variable(name) = secret
                && !source.secret_variables.contains(name)
            {
                source.secret_variables.push(name.clone());
            }
        }
        source.pass_variables(&mut validated.compose);
        let uses_all = validated.compose.services.iter().any(|it| it.project_variables);
        validated.warnings = source.warnings(body.redeploy.is_some(), uses_all);
        for (name, own) in source.overrides.0.iter().filter(|(name, own)| previous.overrides.of(name) != *own)
        {
            if own.iter().any(|it| it.kind == OverrideKind::Edited) {
                validated.warnings.push(format!(
                    "{name} then differs from the repository; the edit lasts until a commit changes {name}"
                ));
            }
        }
        validated.kept = kept;
        validated.source = source;
        Ok(validated)
    }

    /// The destructive line of a plan in which a generated file stands in for files that the project runs from. Those
    /// may have been deleted or left behind by mistake, and their settings would end without any other effect.
    pub(super) async fn lost_files(
        &self,
        plan: &DeploymentPlan,
        source: &Source,
    ) -> Result<Option<Risk>, StoreError> {
        let has = |name: &str| source.request.files.iter().any(|it| it.name == name);
        if !has(GENERATED_FILE) || plan.is_noop() || plan.planned.iter().all(|it| it.is_new_service) {
            return Ok(None);
        }
        let Some(stored) = self.store.project_source(plan.project.id.clone(), None).await? else {
            return Ok(None);
        };
        let files = Source::parse(&stored)?.request.files.into_iter();
        let lost: Vec<String> = files.map(|it| it.name).filter(|it| !has(it)).collect();
        Ok((!lost.is_empty()).then(|| {
            let (project, lost) = (&plan.project.name, lost.join(", "));
            RiskKind::ReplacedFiles.to(&[&lost], format!("{project} was deployed from {lost}, whose settings end; {GENERATED_FILE} only runs the Dockerfile"))
        }))
    }

    async fn redeploy_source(
        &self,
        project: &str,
        redeploy: &Redeploy,
        body: &Deploy,
    ) -> Result<Source, DeployError> {
        if body.adopt.is_some() {
            return Err(DeployError::Input("adopt and redeploy cannot be combined".to_owned()));
        }
        let stored = self.stored_source(project, redeploy.deployment.as_deref()).await?;
        if !stored.complete {
            return Err(DeployError::Refused(vec![format!(
                "{project} was deployed by a version that did not keep its variables and other files; run muster \
                 deploy with its files once"
            )]));
        }
        let mut source = Source::parse(&stored)?;
        source.first_deployment = None;
        source.overlay(body);
        source.changes.clone_from(&redeploy.variables);
        Ok(source)
    }

    async fn stored_source(
        &self,
        project: &str,
        deployment: Option<&str>,
    ) -> Result<StoredSource, DeployError> {
        let snapshot = self.store.project(project).await?;
        let id = snapshot
            .ok_or_else(|| DeployError::NotFound(format!("there is no project {project}")))?
            .project
            .id;
        let Some(text) = deployment else {
            let found = self.store.project_source(id, None).await?;
            return found
                .ok_or_else(|| DeployError::NotFound(format!("{project} has not been deployed yet")));
        };
        let found = match text.parse() {
            Ok(number) => self.store.deployment(DeploymentId(number)).await?,
            Err(_) => None,
        };
        let deployment = found
            .filter(|it| it.project_id == id)
            .ok_or_else(|| DeployError::NotFound(format!("{project} has no deployment {text}")))?;
        self.store.project_source(id, Some(deployment.id)).await?.ok_or_else(|| {
            DeployError::NotFound(format!(
                "the files of deployment {text} were not kept; omit it for the latest"
            ))
        })
    }

    /// Validates `changes` and returns the project's variables with them applied.
    pub async fn variables_after(
        &self,
        project: &str,
        changes: &VariableChanges,
    ) -> Result<BTreeMap<String, String>, DeployError> {
        let stored = self.store.project_variables(project.to_owned()).await?;
        let mut all: BTreeMap<_, _> = stored.into_iter().map(|it| (it.name, it.value)).collect();
        for (name, value) in changes {
            let is_name = name.starts_with(|it: char| !it.is_ascii_digit())
                && name.len() <= 200
                && name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_');
            if !is_name {
                return Err(DeployError::Input(format!(
                    "invalid variable name {name:?}; use up to 200 letters, digits and underscores, with no digit first"
                )));
            }
            match value {
                Some(value) if value.contains('\0') => {
                    return Err(DeployError::Input(format!("the value of {name} contains a NUL character")));
                }
                Some(value) => all.insert(name.clone(), value.clone()),
                None => all.remove(name),
            };
        }
        let bytes: usize = all.iter().map(|(name, value)| name.len() + value.len()).sum();
        if !changes.is_empty() && (all.len() > MAX_VARIABLES || bytes > MAX_VARIABLE_BYTES) {
            let text = format!("a project can have at most {MAX_VARIABLES} variables, of 1 MiB in total");
            return Err(DeployError::Input(text));
        }
        Ok(all)
    }

    /// Exports a stored source, without the contents of secrets.
    pub async fn export(
        &self,
        project: &str,
        deployment: Option<&str>,
    ) -> Result<ProjectSource, DeployError> {
        let stored = self.stored_source(project, deployment).await?;
        let source = Source::parse(&stored)?;
        let mut request = source.effective();
        let mut out = ProjectSource::default();
        for name in &source.secret_variables {
            out.omitted.extend(request.variables.remove(name).map(|_| format!("secret variable {name}")));
        }
        out.omitted.extend(request.secret_files.keys().map(|path| format!("secret file {path}")));
        out.omitted.extend(request.uploads.keys().map(|path| format!("upload {path}")));
        let built =
            request.build.iter().flat_map(|it| &it.services).filter(|(_, it)| !it.contexts.is_empty());
        out.omitted.extend(built.map(|(service, _)| format!("build context of {service}")));
        out.project = project.to_owned();
        out.complete = stored.complete;
        out.deployment = source.first_deployment.or(stored.deployment).map(|it| it.0.to_string());
        out.files = request.files;
        out.variables = request.variables;
        out.profiles = request.profiles;
        out.env_files = request.env_files;
        out.config_files = request.config_files;

        Ok(out)
    }

    /// Stores the source of a no-op deployment, if it differs from the current one.
    pub(super) async fn store_noop_source(
        &self,
        project: &host_proto::id::ProjectId,
        source: NewSource,
        entry: &store::AuditEntry,
    ) -> Result<(), StoreError> {
        let current = self.store.project_source(project.clone(), None).await?;
        if source.variables.is_empty() && current.is_some_and(|it| it.text == source.text) {
            return Ok(());
        }
        self.store.put_project_source(project.clone(), source, entry.clone()).await
    }
}
