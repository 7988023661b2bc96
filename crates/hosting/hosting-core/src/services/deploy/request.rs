//! Parses a deploy request: its Compose files, and the secrets and configs that they mount.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use compose::variables::{Resolver, is_defined_by_muster};
use compose::{ConfigSource, Priority, Problem, SecretSource, Severity, SourceFile};
use host_proto::id::FileId;
use hosting_api::adoption::Adopt;
use hosting_api::services::Deploy;
use hosting_model::hosting::{FileKind, FileVersion, ProjectKind, Risk};
use hosting_model::service::{MountSource, ServiceSpec, bind, has_byte_order_mark};

use super::host_access::{self, MissingHostAccess};
use super::intent::Variables;
use super::missing_inputs::{Absent, RecordingLookup};
use super::overrides::Resolution;
use super::{DeployError, PlanRefusal, PlanWarning, ProjectIntent, binds};
use crate::services::files::MAX_FILE_BYTES;

/// The kind and name of a secret or config.
pub(crate) type FileKey = (FileKind, String);
/// The version to use for each secret and config.
pub(crate) type Files = BTreeMap<FileKey, FileId>;

/// A parsed and validated deploy request.
pub struct ValidatedDeployment {
    pub compose: compose::Project,
    pub contents: Vec<SuppliedFile>,
    /// The variables of the request and the project, with their references resolved.
    pub variables: BTreeMap<String, String>,
    /// The project's intent once this is deployed.
    pub intent: ProjectIntent,
    pub(super) resolution: Resolution,
    /// Warnings that do not depend on the hosts that it runs on.
    pub warnings: Vec<PlanWarning>,
    /// Risks that follow from the request and the one before it.
    pub(super) risks: Vec<Risk>,
    pub(super) absent: Absent,
    pub(super) message: String,
    pub(super) force: bool,
    pub(super) missing_host_access: Option<MissingHostAccess>,
    /// The Compose project to take over.
    pub adopt: Option<Adopt>,
    /// The files of each upload, by subpath.
    pub(super) upload_files: BTreeMap<String, Vec<String>>,
}

/// A secret or config file included in the request.
#[derive(Clone, PartialEq, Eq)]
pub struct SuppliedFile {
    pub(super) kind: FileKind,
    pub(super) name: String,
    pub(super) bytes: Vec<u8>,
    /// For an external secret that the request sets, its name among the project's secrets.
    pub(super) external: Option<String>,
}

impl SuppliedFile {
    pub(super) fn key(&self) -> FileKey {
        (self.kind, self.name.clone())
    }

    pub(super) fn stored_name(&self) -> &str {
        self.external.as_deref().unwrap_or(&self.name)
    }
}

impl ValidatedDeployment {
    /// Parses a request by itself, without the project's intent or variables.
    pub fn parse(project: &str, body: &Deploy) -> Result<Self, DeployError> {
        Self::parse_as(ProjectKind::Production, project, body)
    }

    /// Like [`Self::parse`], and leaves out what a project of this kind does not run.
    pub(super) fn parse_as(kind: ProjectKind, project: &str, body: &Deploy) -> Result<Self, DeployError> {
        if body.files.is_empty() {
            return Err(DeployError::Input("no Compose file provided".to_owned()));
        }
        let files: Vec<SourceFile<'_>> =
            body.files.iter().map(|file| SourceFile { name: &file.name, text: &file.text }).collect();
        let variables = RecordingLookup::new(&body.variables);
        let env_files = RecordingLookup::new(&body.env_files);
        let mut profiles = body.profiles.clone();
        profiles.extend((kind == ProjectKind::Preview).then(|| compose::PREVIEW_PROFILE.to_owned()));
        let input = compose::Input {
            files: &files,
            env: &variables,
            profiles: &profiles,
            project: Some(project),
            env_files: &env_files,
        };
        let mut compose = compose::parse(&input).map_err(DeployError::Files)?;
        binds::attach(&mut compose, &body.uploads)?;
        if kind == ProjectKind::Preview {
            super::preview::confine(&mut compose)?;
        }
        compose.warnings.splice(0..0, byte_order_marks(&body.secret_files));
        let missing_host_access = host_access::grant(&mut compose, body);
        let upload_files = body.upload_files.iter().map(|(path, files)| (bind::subpath(path), files.clone()));
        let resolved = resolve_variables(&Resolver::new(&input), &compose, body);
        Ok(Self {
            contents: supplied_files(&compose, body, &resolved)?,
            compose,
            variables: resolved,
            intent: ProjectIntent::default(),
            resolution: Resolution::default(),
            warnings: Vec::new(),
            risks: Vec::new(),
            absent: Absent { variables: variables.into_absent(), env_files: env_files.into_absent() },
            message: body.message.clone(),
            force: body.force,
            missing_host_access,
            adopt: body.adopt.clone(),
            upload_files: upload_files.collect(),
        })
    }

    /// Whether it needs host access that the request does not allow.
    pub const fn lacks_host_access(&self) -> bool {
        self.missing_host_access.is_some()
    }

    /// The names of the stored secrets that its services and builds use.
    pub fn external_secrets(&self) -> BTreeSet<String> {
        let stored = secret_sources(&self.compose).filter_map(|source| match source {
            SecretSource::Stored(name) => Some(name.clone()),
            SecretSource::File(_) | SecretSource::Variable(_) => None,
        });
        stored.collect()
    }

    pub(super) fn supplied(&self, (kind, name): &FileKey) -> Option<&SuppliedFile> {
        self.contents.iter().find(|file| file.kind == *kind && file.name == *name)
    }

    pub(super) fn has_secrets_or_configs(&self) -> bool {
        !self.contents.is_empty() || !self.compose.secrets.is_empty()
    }

    /// Resolves its references to secrets that are already stored.
    pub(super) fn stored_secrets(&self, known: &[FileVersion]) -> Result<Files, DeployError> {
        let mut files = Files::new();
        for secret in &self.compose.secrets {
            let SecretSource::Stored(name) = &secret.source else { continue };
            let key = (FileKind::Secret, secret.name.clone());
            if self.supplied(&key).is_some() {
                continue;
            }
            let Some(version) = known.iter().find(|file| file.kind == FileKind::Secret && file.name == *name)
            else {
                let project = self.compose.name.clone();
                return Err(PlanRefusal::SecretNotSet { project, secret: name.clone() }.into());
            };
            files.insert(key, version.id.clone());
        }
        Ok(files)
    }
}

/// The secrets and configs that a specification mounts.
pub(crate) fn mounted_files(spec: &ServiceSpec) -> impl Iterator<Item = FileKey> {
    spec.container.mounts.iter().filter_map(|mount| match &mount.source {
        MountSource::Secret { secret, .. } => Some((FileKind::Secret, secret.clone())),
        MountSource::Config { config, .. } => Some((FileKind::Config, config.clone())),
        MountSource::Volume { .. } | MountSource::HostPath { .. } | MountSource::Tmpfs { .. } => None,
    })
}

/// Where the secrets of a project's services and builds come from.
pub(super) fn secret_sources(compose: &compose::Project) -> impl Iterator<Item = &SecretSource> {
    let mounted = compose.secrets.iter().map(|secret| &secret.source);
    let builds = compose.services.iter().filter_map(|service| service.build.as_ref());
    mounted.chain(builds.flat_map(|build| build.secrets.values()))
}

/// The values of the request's variables, and of those of Muster's that a secret is made from.
fn resolve_variables(resolver: &dyn compose::Lookup, compose: &compose::Project, body: &Deploy) -> Variables {
    let mut names: Vec<&String> = body.variables.keys().collect();
    for source in secret_sources(compose) {
        if let SecretSource::Variable(name) = source
            && is_defined_by_muster(name)
        {
            names.push(name);
        }
    }
    names.into_iter().filter_map(|name| Some((name.clone(), resolver.get(name)?))).collect()
}

fn supplied_files(
    compose: &compose::Project,
    body: &Deploy,
    variables: &Variables,
) -> Result<Vec<SuppliedFile>, DeployError> {
    let mut files = Vec::new();
    for secret in &compose.secrets {
        let name = secret.name.clone();
        let mut external = None;
        let bytes = match &secret.source {
            SecretSource::File(path) => decode_file(&body.secret_files, path)?,
            SecretSource::Variable(variable) => {
                let Some(value) = variables.get(variable) else {
                    let text =
                        format!("the secret {name} requires the variable {variable}, which is not set");
                    return Err(DeployError::Input(text));
                };
                value.clone().into_bytes()
            }
            SecretSource::Stored(stored) if body.new_secrets.contains_key(stored) => {
                external = Some(stored.clone());
                decode_file(&body.new_secrets, stored)?
            }
            SecretSource::Stored(_) => continue,
        };
        files.push(SuppliedFile { kind: FileKind::Secret, name, bytes, external });
    }
    for config in &compose.configs {
        let bytes = match &config.source {
            ConfigSource::File(path) => decode_file(&body.config_files, path)?,
            ConfigSource::Content(text) => text.clone().into_bytes(),
        };
        files.push(SuppliedFile { kind: FileKind::Config, name: config.name.clone(), bytes, external: None });
    }
    if let Some(oversized) = files.iter().find(|file| file.bytes.len() > MAX_FILE_BYTES) {
        return Err(DeployError::Input(format!("{} is larger than {MAX_FILE_BYTES} bytes", oversized.name)));
    }
    Ok(files)
}

fn decode_file(files: &BTreeMap<String, String>, path: &str) -> Result<Vec<u8>, DeployError> {
    let text = files.get(path).ok_or_else(|| {
        DeployError::Input(format!("the file {path} was not given, but the Compose files reference it"))
    })?;
    STANDARD
        .decode(text)
        .map_err(|_| DeployError::Input(format!("the content of {path} is not valid base64")))
}

/// Warns about byte order marks, because secret files are mounted unchanged. `files` maps paths to base64 content.
fn byte_order_marks(files: &BTreeMap<String, String>) -> impl Iterator<Item = Problem> {
    let marked =
        files.iter().filter(|(_, text)| STANDARD.decode(text).is_ok_and(|bytes| has_byte_order_mark(&bytes)));
    marked.map(|(path, _)| Problem {
        file: path.clone(),
        line: 1,
        column: 1,
        path: String::new(),
        severity: Severity::Warning,
        priority: Priority::Serious,
        text: "the byte order mark is part of the secret; save the file as UTF-8 without one".to_owned(),
        unset_variable: None,
    })
}
