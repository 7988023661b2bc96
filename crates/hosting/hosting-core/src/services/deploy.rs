//! Turns Compose files into releases and a deployment. Previews and real deployments share the same planning code; only
//! a real deployment writes anything.

mod addresses;
mod binds;
mod canary;
mod capacity;
mod collector;
mod completion;
mod copy;
mod credentials;
mod data_steps;
mod deletions;
mod domains;
mod error;
mod exposure;
mod host_access;
mod keep;
mod lifecycle;
mod namespaces;
mod overrides;
mod passwords;
mod plan;
mod planner;
mod ports;
mod rollback;
mod size;
mod source;
mod storage;
mod trash;
mod undo;
mod warnings;

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use compose::{ConfigSource, Problem, SecretSource, SourceFile};
use host_proto::id::{FileId, ProjectId, ReleaseId, ServiceId};
use hosting_model::hosting::{
    Deployment, Effect, FileKind, FileVersion, Project, ProjectSnapshot, Release, Risk, Service,
};
use hosting_model::service::{MountSource, ServiceSpec, bind};
pub(crate) use hosting_model::states::ServiceChange as Change;
use hosting_store::project_sources::NewSource;
use hosting_store::{NewDeployment, ProjectWrite};
use model::RunningTime;
pub use overrides::{is_removed, origin};
pub use planner::{DeploymentPlan, ServicePlan};
use scheduler::hash::container_hash;
use server_base::clock;
use store::{AuditEntry, Expected, StoreError};
pub use undo::Undo;

use super::Services;
use super::allocate::{random, unsigned_millis};
use super::files::{Content, FileError, MAX_FILE_BYTES};

/// Reasons why a deployment cannot start.
#[derive(Debug, thiserror::Error)]
pub enum DeployError {
    /// The Compose files are invalid.
    #[error("{}", error::summarize(.0))]
    Files(Vec<Problem>),
    /// Another part of the request is invalid.
    #[error("{0}")]
    Input(String),
    /// The deployment could not complete.
    #[error("{}", .0.join("; "))]
    Refused(Vec<String>),
    /// The project, service or release does not exist.
    #[error("{0}")]
    NotFound(String),
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A secret or config file cannot be stored.
    #[error("cannot store a project file")]
    File(#[from] FileError),
}

/// A parsed and validated deploy request.
pub struct ValidatedDeployment {
    pub compose: compose::Project,
    pub contents: Vec<SuppliedFile>,
    pub(crate) stored_secrets: Vec<(String, String)>,
    pub source: source::Source,
    kept: keep::Kept,
    /// Warnings about its variables.
    pub warnings: Vec<String>,
    pub(crate) message: String,
    pub(crate) force: bool,
    /// Set if it needs host access that the request does not allow.
    pub(crate) refusal: Option<String>,
    /// The Compose project to take over.
    pub adopt: Option<hosting_api::adoption::Adopt>,
    /// The files of each upload, by subpath.
    pub(crate) upload_files: BTreeMap<String, Vec<String>>,
}

/// A secret or config file included in the request.
pub struct SuppliedFile {
    pub(crate) kind: FileKind,
    pub(crate) name: String,
    pub(crate) bytes: Vec<u8>,
}

impl ValidatedDeployment {
    /// Whether it needs host access that the request does not allow.
    pub const fn lacks_host_access(&self) -> bool {
        self.refusal.is_some()
    }

    /// Parses and validates a deploy request.
    pub fn parse(project: &str, body: &hosting_api::services::Deploy) -> Result<Self, DeployError> {
        let files: Vec<SourceFile<'_>> =
            body.files.iter().map(|file| SourceFile { name: &file.name, text: &file.text }).collect();
        if files.is_empty() {
            return Err(DeployError::Input("no Compose file provided".to_owned()));
        }
        let input = compose::Input {
            files: &files,
            env: &body.variables,
            profiles: &body.profiles,
            project: Some(project),
            env_files: &body.env_files,
        };
        let mut compose = compose::parse(&input).map_err(DeployError::Files)?;
        binds::attach(&mut compose, &body.uploads)?;
        compose.warnings.splice(0..0, warnings::byte_order_marks(&body.secret_files));
        let command = body
            .adopt
            .as_ref()
            .map_or_else(|| "deploy".to_owned(), |it| format!("adopt {} {}", it.host, it.project));
        let refusal = host_access::grant(&mut compose, body.allow_host_access, &command);
        let mut contents = Vec::new();
        let mut stored = Vec::new();
        for secret in &compose.secrets {
            let supplied = |bytes| SuppliedFile { kind: FileKind::Secret, name: secret.name.clone(), bytes };
            match &secret.source {
                SecretSource::File(path) => contents.push(supplied(decode_file(&body.secret_files, path)?)),
                SecretSource::Variable(name) => {
                    let value = body.variables.get(name).ok_or_else(|| {
                        DeployError::Input(format!(
                            "the secret {} requires the variable {name}, which is not set",
                            secret.name
                        ))
                    })?;
                    contents.push(supplied(value.clone().into_bytes()));
                }
                SecretSource::Stored(name) => stored.push((secret.name.clone(), name.clone())),
            }
        }
        for config in &compose.configs {
            let bytes = match &config.source {
                ConfigSource::File(path) => decode_file(&body.config_files, path)?,
                ConfigSource::Content(text) => text.clone().into_bytes(),
            };
            contents.push(SuppliedFile { kind: FileKind::Config, name: config.name.clone(), bytes });
        }
        if let Some(oversized) = contents.iter().find(|it| it.bytes.len() > MAX_FILE_BYTES) {
            return Err(DeployError::Input(format!(
                "{} is larger than {MAX_FILE_BYTES} bytes",
                oversized.name
            )));
        }
        Ok(Self {
            compose,
            contents,
            stored_secrets: stored,
            source: source::Source::default(),
            kept: keep::Kept::default(),
            warnings: Vec::new(),
            message: body.message.clone(),
            force: body.force,
            adopt: body.adopt.clone(),
            upload_files: body
                .upload_files
                .iter()
                .map(|(path, files)| (bind::subpath(path), files.clone()))
                .collect(),
            refusal,
        })
    }
}

fn decode_file(files: &BTreeMap<String, String>, path: &str) -> Result<Vec<u8>, DeployError> {
    let text = files.get(path).ok_or_else(|| {
        DeployError::Input(format!("the file {path} was not given, but the Compose files reference it"))
    })?;
    STANDARD
        .decode(text)
        .map_err(|_| DeployError::Input(format!("the content of {path} is not valid base64")))
}

/// The version to use for each secret and config file.
type Files = BTreeMap<(FileKind, String), FileId>;

impl Services {
    /// Plans a deployment without writing anything.
    pub async fn plan(
        &self,
        project: &str,
        validated: &ValidatedDeployment,
    ) -> Result<DeploymentPlan, DeployError> {
        if let Some(refusal) = &validated.refusal {
            return Err(DeployError::Refused(vec![refusal.clone()]));
        }
        let snapshot = self.store.project(project).await?;
        let has_files = !(validated.contents.is_empty() && validated.stored_secrets.is_empty());
        let known = match snapshot.as_ref().filter(|_| has_files) {
            Some(snapshot) => self.store.files_of(snapshot.project.id.clone()).await?,
            None => Vec::new(),
        };
        let mut files = Files::new();
        for supplied in &validated.contents {
            let fingerprint = self.fingerprint(supplied.kind, &supplied.name, &supplied.bytes);
            let existing = known
                .iter()
                .find(|it| it.kind == supplied.kind && it.name == supplied.name && it.sha256 == fingerprint);
            let id = match existing {
                Some(version) => version.id.clone(),
                // Any new ID works for a preview: it only has to differ from the stored ones.
                None => FileId::generate(unsigned_millis(clock::now()), random()?),
            };
            files.insert((supplied.kind, supplied.name.clone()), id);
        }
        add_stored_secrets(validated, &known, &mut files)?;
        let mut plan = self.build_plan(snapshot, project, validated, &files).await?;
        plan.warnings.extend_from_slice(&validated.warnings);
        let lost = self.lost_files(&plan, &validated.source).await?;
        plan.destructive.extend(lost);
        Ok(self.warn_about_credentials(plan).await?)
    }

    /// Starts a deployment. The deployment is `None` if there is nothing to do. It is refused unless the author
    /// `confirms` each destructive line of its plan.
    pub async fn deploy(
        &self,
        project: &str,
        validated: &ValidatedDeployment,
        confirms: impl Fn(&Risk) -> bool + Send,
        author: &str,
        entry: &AuditEntry,
    ) -> Result<(DeploymentPlan, Option<Deployment>), DeployError> {
        let preview = self.plan(project, validated).await?;
        if !preview.refusals.is_empty() {
            return Err(DeployError::Refused(preview.refusals));
        }
        self.require_uploads(validated).await?;
        // If no files must be stored first, the preview is the final plan.
        let is_known = preview.project.version > 0;
        let plan = if is_known && validated.contents.is_empty() {
            preview
        } else {
            self.store_files_and_plan(project, validated, author, entry).await?
        };
        if let Some(line) = plan.destructive.iter().find(|it| !confirms(it)) {
            return Err(DeployError::Refused(vec![format!("a person must approve this first: {line}")]));
        }
        let mut source = validated.source.clone();
        for planned in plan.planned.iter().filter(|it| it.ends_override) {
            source.overrides.0.remove(&planned.service.name);
        }
        let source = source.to_store()?;
        if plan.is_noop() {
            self.store_noop_source(&plan.project.id, source, entry).await?;
            // What runs is what was asked for, so no change is outstanding.
            self.store.dismiss_rollbacks(plan.project.id.clone()).await?;
            self.hub.projects_changed([plan.project.name.clone()]);
            return Ok((plan, None));
        }
        let deployment =
            self.start_deployment(&plan, Some(source), author, &validated.message, entry).await?;
        self.store.dismiss_rolled_back_additions(plan.project.id.clone(), deployment.id).await?;
        Ok((plan, Some(deployment)))
    }

    /// Checks that the content of a request's relative bind mounts has been uploaded.
    pub async fn require_uploads(&self, validated: &ValidatedDeployment) -> Result<(), DeployError> {
        let archives = validated.compose.services.iter().flat_map(|it| it.spec.container.uploads.values());
        let missing = self.store.missing_content(archives.flat_map(|it| it.chunks.clone()).collect()).await?;
        missing.first().map_or(Ok(()), |blob| {
            Err(DeployError::Input(format!("blob {blob} was not uploaded; upload it and deploy again")))
        })
    }

    /// Stores the request's files, creating the project if necessary, and plans the deployment with them.
    async fn store_files_and_plan(
        &self,
        project: &str,
        validated: &ValidatedDeployment,
        author: &str,
        entry: &AuditEntry,
    ) -> Result<DeploymentPlan, DeployError> {
        let now = clock::now();
        let new_id = ProjectId::generate(unsigned_millis(now), random()?);
        let id = self.store.reserve_project(new_id, project.to_owned(), now).await?;
        let mut files = Files::new();
        for supplied in &validated.contents {
            let SuppliedFile { kind, name, bytes } = supplied;
            let content = Content { project: &id, kind: *kind, name, bytes, author };
            let object = format!("{}/{project}/{name}", kind.as_str());
            let (version, _) = self
                .store_file(content, AuditEntry { action: "file.set", ..entry.with_object(object) })
                .await?;
            files.insert((*kind, name.clone()), version.id);
        }
        let known = self.store.files_of(id).await?;
        add_stored_secrets(validated, &known, &mut files)?;
        let snapshot = self.store.project(project).await?;
        let mut plan = self.build_plan(snapshot, project, validated, &files).await?;
        let lost = self.lost_files(&plan, &validated.source).await?;
        plan.destructive.extend(lost);
        Ok(plan)
    }

    /// Persists a plan as a deployment and queues the project for reconciliation.
    pub(crate) async fn start_deployment(
        &self,
        plan: &DeploymentPlan,
        source: Option<NewSource>,
        author: &str,
        message: &str,
        entry: &AuditEntry,
    ) -> Result<Deployment, DeployError> {
        if let Some(refusal) = self.store.move_refusal(&plan.project.name).await? {
            return Err(DeployError::Refused(vec![refusal]));
        }
        let now = clock::now();
        let (mut services, mut releases) = (Vec::new(), Vec::new());
        for planned in plan.planned.iter().filter(|it| it.change != Change::Unchanged) {
            if planned.is_new_service {
                services.push(planned.service.clone());
            }
            if let Some(release) = &planned.release {
                let release = Release {
                    author: author.to_owned(),
                    message: message.to_owned(),
                    created_at: now,
                    ..release.clone()
                };
                if planned.is_new_release {
                    releases.push(release);
                }
            }
        }
        let removed = plan.planned.iter().filter(|it| it.release.is_none());
        let removals = removed.map(|it| ProjectWrite::Confirm(Effect::ServiceRemoved(it.service.id.clone())));
        let new = NewDeployment {
            project: plan.project.clone(),
            source,
            expected: Expected::OneOf(vec![plan.project.version]),
            services,
            releases,
            items: plan.items(),
            data: plan.data.clone(),
            writes: plan.writes.iter().cloned().chain(removals).collect(),
            created_by: author.to_owned(),
            message: message.to_owned(),
            created_at: now,
        };
        let deployment = self.store.begin_deployment(new, host_access::audit_entry(entry, plan)).await?;
        if plan.planned.iter().any(|it| !domains::domains_of(it).is_empty()) {
            self.ingress.domains_changed();
        }
        self.hub.projects_changed([plan.project.name.clone()]);
        self.enqueue_reconcile(plan.project.id.clone());
        if plan.data.is_pending() {
            self.tasks.changed.send_replace(());
        }
        for write in &plan.writes {
            if let ProjectWrite::Adoption(Some(adoption)) = write {
                self.live.state_changed(&adoption.host_id);
            }
        }
        Ok(deployment)
    }
}

/// Resolves references to secrets that are already stored.
fn add_stored_secrets(
    validated: &ValidatedDeployment,
    known: &[FileVersion],
    files: &mut Files,
) -> Result<(), DeployError> {
    for (name, stored) in &validated.stored_secrets {
        let found = known.iter().find(|it| it.kind == FileKind::Secret && it.name == *stored);
        let found = found.ok_or_else(|| {
            let project = &validated.compose.name;
            DeployError::Refused(vec![format!(
                "the secret {stored} is not set; set it with muster secrets set {project}/{stored}"
            )])
        })?;
        files.insert((FileKind::Secret, name.clone()), found.id.clone());
    }
    Ok(())
}

/// The files that a specification mounts.
fn mounted_files(spec: &ServiceSpec, files: &Files) -> Files {
    let mut used = Files::new();
    for mount in &spec.container.mounts {
        let key = match &mount.source {
            MountSource::Secret { secret, .. } => (FileKind::Secret, secret.clone()),
            MountSource::Config { config, .. } => (FileKind::Config, config.clone()),
            MountSource::Volume { .. } | MountSource::HostPath { .. } | MountSource::Tmpfs { .. } => continue,
        };
        if let Some(id) = files.get(&key) {
            used.insert(key, id.clone());
        }
    }
    used
}

fn new_release(
    service: &ServiceId,
    spec: ServiceSpec,
    files: Files,
    now: RunningTime,
) -> Result<Release, StoreError> {
    let hash = container_hash(&spec.container, &files).map_err(|_| StoreError::Corrupt("release"))?;
    Ok(Release {
        id: ReleaseId::generate(unsigned_millis(now), random()?),
        service_id: service.clone(),
        number: 0,
        spec,
        files,
        container_hash: hash,
        author: String::new(),
        message: String::new(),
        created_at: now,
    })
}

fn new_project(name: &str, now: RunningTime) -> Result<ProjectSnapshot, StoreError> {
    Ok(ProjectSnapshot {
        project: Project {
            id: ProjectId::generate(unsigned_millis(now), random()?),
            name: name.to_owned(),
            networks: Vec::new(),
            volumes: Vec::new(),
            created_at: now,
            version: 0,
        },
        services: Vec::new(),
        releases: BTreeMap::new(),
        replicas: Vec::new(),
        jobs: Vec::new(),
        networks: Vec::new(),
        volumes: Vec::new(),
        deployment: None,
        adoption: None,
    })
}

fn new_service(project: &ProjectId, name: &str, now: RunningTime) -> Result<Service, StoreError> {
    Ok(Service {
        id: ServiceId::generate(unsigned_millis(now), random()?),
        project_id: project.clone(),
        name: name.to_owned(),
        current: None,
        created_at: now,
    })
}

/// Sorts services so that each comes after its dependencies. Cycles were rejected during parsing.
fn dependency_order(services: &[compose::Service]) -> Vec<&compose::Service> {
    let mut ordered: Vec<&compose::Service> = Vec::new();
    let mut placed = BTreeSet::new();
    while ordered.len() < services.len() {
        let before = ordered.len();
        for service in services {
            let is_satisfied =
                |name: &String| placed.contains(name) || !services.iter().any(|it| it.name == *name);
            let ready = service.spec.depends_on.iter().all(|it| is_satisfied(&it.service));
            if ready && placed.insert(service.name.clone()) {
                ordered.push(service);
            }
        }
        if ordered.len() == before {
            ordered.extend(services.iter().filter(|it| !placed.contains(&it.name)));
            break;
        }
    }
    ordered
}
