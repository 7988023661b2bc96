//! A project's record of intent: the request or commit that it was deployed from, its variables at the time, and the
//! operator's overrides. Every change stores a new version, which can be exported and deployed again. Project variables
//! override those of the request. The store and the API call it the project's source.

use std::collections::{BTreeMap, BTreeSet};

use compose::SecretSource;
use compose::variables::MANUAL_DOMAINS_VARIABLE;
use hosting_api::services::source::{Commit, ProjectSource};
use hosting_api::services::{Deploy, TextFile};
use hosting_model::hosting::DeploymentId;
use hosting_store::project_sources::{NewSource, StoredSource, VariableChanges};
use serde::{Deserialize, Serialize};
use store::StoreError;

use super::ValidatedDeployment;
use super::overrides::Overrides;

/// How many of a project's deployments are searched, and can be undone.
pub(crate) const MAX_HISTORY: u32 = 500;

/// Values by name.
pub(crate) type Variables = BTreeMap<String, String>;

/// What a project is meant to run. It is stored as JSON.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct ProjectIntent {
    pub request: Deploy,
    /// The project's variables at the time.
    pub(super) project_variables: Variables,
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
    pub(super) has_overrides: bool,
    /// The deployment that the files started, in a version that only changed overrides.
    #[serde(default)]
    pub(super) first_deployment: Option<DeploymentId>,
    /// The project variables that this version changed, if it was an edit.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) edited_variables: BTreeSet<String>,
    /// The project variables that change when this version is stored.
    #[serde(skip)]
    pub(super) variable_changes: VariableChanges,
    /// Those among them that were generated for it.
    #[serde(skip)]
    pub(super) generated: VariableChanges,
    /// The domains that its services had outside the files, as the value of [`MANUAL_DOMAINS_VARIABLE`].
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) manual_domains: String,
}

impl ProjectIntent {
    pub(super) fn new(request: Deploy) -> Self {
        Self { request, ..Self::default() }
    }

    pub(super) fn parse(stored: &StoredSource) -> Result<Self, StoreError> {
        if stored.complete {
            return serde_json::from_str(&stored.text).map_err(|_| StoreError::Corrupt("source"));
        }
        let file = TextFile { name: "compose.yaml".to_owned(), text: stored.text.clone() };
        Ok(Self::new(Deploy { files: vec![file], ..Deploy::default() }))
    }

    /// Serializes it, omitting options that apply to a single deployment.
    pub(super) fn to_store(&self) -> Result<NewSource, StoreError> {
        let mut stored = Self { has_overrides: true, ..self.clone() };
        let request = &mut stored.request;
        request.message = String::new();
        request.force = false;
        request.adopt = None;
        request.allow_host_access = false;
        request.keep_host_access = false;
        request.keep_services = Vec::new();
        request.new_secrets = BTreeMap::new();

        let mut blobs = Vec::new();
        if let Some(build) = &mut request.build {
            build.no_cache = false;
            build.pull = false;
            build.ids = Vec::new();
            for files in build.services.values() {
                blobs.extend(files.contexts.values().flatten().cloned());
            }
        }
        let text = serde_json::to_string(&stored).map_err(|_| StoreError::Corrupt("source"))?;
        Ok(NewSource { text, blobs, variables: self.variable_changes.clone() })
    }

    /// Returns the request with the project's variables applied.
    pub fn effective(&self) -> Deploy {
        self.with_variables(self.request.clone())
    }

    /// Any request with this version's variables applied.
    pub(super) fn with_variables(&self, mut request: Deploy) -> Deploy {
        request.variables.extend(self.project_variables.clone());
        if !self.manual_domains.is_empty() {
            request.variables.insert(MANUAL_DOMAINS_VARIABLE.to_owned(), self.manual_domains.clone());
        }
        request
    }

    /// Whether a Compose file, an env file or the value of a variable has this text.
    pub(super) fn mentions(&self, text: &str) -> bool {
        let request = &self.request;
        let files = request.files.iter().map(|file| &file.text).chain(request.env_files.values());
        let values = request.variables.values().chain(self.project_variables.values());
        files.chain(values).any(|written| written.contains(text))
    }

    pub(super) fn has_file(&self, name: &str) -> bool {
        self.request.files.iter().any(|file| file.name == name)
    }

    /// Passes the project's variables to the services that ask for all of them.
    pub(super) fn pass_variables(&self, parsed: &mut ValidatedDeployment) {
        let resolved = self.resolved_variables(parsed);
        for service in parsed.compose.services.iter_mut().filter(|service| service.project_variables) {
            for (name, value) in &resolved {
                service.spec.container.env.entry(name.clone()).or_insert_with(|| value.clone());
            }
        }
    }

    /// The project's variables, with the values that their references have in `parsed`.
    pub(super) fn resolved_variables(&self, parsed: &ValidatedDeployment) -> Variables {
        let mut variables = parsed.variables.clone();
        variables.retain(|name, _| self.project_variables.contains_key(name));
        variables
    }

    /// Remembers the variables that hold secrets, so that an export omits them.
    pub(super) fn note_secret_variables(&mut self, compose: &compose::Project) {
        let mounted = compose.secrets.iter().map(|secret| &secret.source);
        let builds = compose.services.iter().filter_map(|service| service.build.as_ref());
        for secret in mounted.chain(builds.flat_map(|build| build.secrets.values())) {
            if let SecretSource::Variable(name) = secret
                && !self.secret_variables.contains(name)
            {
                self.secret_variables.push(name.clone());
            }
        }
    }

    /// Lays the files and options of a redeploy request over the stored ones.
    pub(super) fn overlay(&mut self, body: &Deploy) {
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
        request.new_secrets.clone_from(&body.new_secrets);
        request.message = body.message.clone();
        request.force = body.force;
        request.allow_host_access = body.allow_host_access;
        request.keep_host_access = true;
        request.keep_services.clone_from(&body.keep_services);

        if let (Some(build), Some(requested)) = (&mut request.build, &body.build) {
            build.services.extend(requested.services.clone());
            build.no_cache = requested.no_cache;
            build.pull = requested.pull;
            build.ids = requested.ids.clone();
            if requested.no_cache || requested.pull {
                self.images.clear();
            }
        }
    }
}

/// Whether a request changes what runs. Any other says what the whole project is to run.
pub(super) fn is_edit(body: &Deploy) -> bool {
    body.redeploy.as_ref().is_some_and(|redeploy| !redeploy.reset && redeploy.deployment.is_none())
}

/// Exports a stored version, without the contents of secrets.
pub(super) fn export(project: &str, stored: &StoredSource) -> Result<ProjectSource, StoreError> {
    let intent = ProjectIntent::parse(stored)?;
    let mut request = intent.effective();
    request.variables.remove(MANUAL_DOMAINS_VARIABLE);
    let mut omitted = Vec::new();
    for name in &intent.secret_variables {
        if request.variables.remove(name).is_some() {
            omitted.push(format!("secret variable {name}"));
        }
    }
    omitted.extend(request.secret_files.keys().map(|path| format!("secret file {path}")));
    omitted.extend(request.uploads.keys().map(|path| format!("upload {path}")));
    for (service, files) in request.build.iter().flat_map(|build| &build.services) {
        if !files.contexts.is_empty() {
            omitted.push(format!("build context of {service}"));
        }
    }
    Ok(ProjectSource {
        project: project.to_owned(),
        complete: stored.complete,
        deployment: intent.first_deployment.or(stored.deployment).map(|id| id.0.to_string()),
        files: request.files,
        variables: request.variables,
        profiles: request.profiles,
        env_files: request.env_files,
        config_files: request.config_files,
        omitted,
    })
}
