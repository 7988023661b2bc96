//! Git as a source of projects and configurations. On the leader, `follow` runs one task per source: `git` fetches a
//! commit, and `project` or `configs` applies it in process, as an operator with the source's scope.
//! A sync therefore passes the same checks, and leaves the same audit entries, as a manual deployment or rollout.

mod additions;
mod builds;
mod calls;
mod ci;
mod commit_statuses;
mod conditions;
mod configs;
mod follow;
mod forge;
mod git;
mod holds;
mod hook;
mod manifest;
mod previews;
mod project;
mod redirect;
mod routes;
mod running;
mod scope;
mod services;
mod set;
mod settings;

use std::collections::BTreeMap;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use bundle::AppSettings;
use ci::CiState;
pub(crate) use holds::{decide, list};
use hosting_api::services::apps::App;
use hosting_api::services::git::{ForgeSettings, SourceSettings};
use hosting_api::services::previews::PreviewSettings;
use hosting_model::hosting::{Risk, RiskKind};
use hosting_model::states::{SourcePhase, SourceState};
use hosting_store::git_sources::GitSourceRow;
use model::RunningTime;
use model::alert::Owner;
use model::condition::ObjectKind;
pub(crate) use routes::router;
use serde::{Deserialize, Serialize};
use serde_json::json;
use server_base::{error_chain, lock};
use store::StoreError;
use store::accounts::owners;
use tokio::sync::{Notify, Semaphore};
use tokio::task::{AbortHandle, JoinSet};

/// Maximum number of concurrent checkouts. Their uploads and build contexts are held in memory.
const MAX_CHECKOUTS: usize = 2;
const FROZEN: &str = "new commits wait, because the database has lost changes; see muster approve";

/// The Git sources of this server. It dereferences to the server's shared context.
#[derive(Debug, Clone)]
pub(crate) struct Sources {
    base: server_base::Context,
    store: hosting_store::Store,
    fleet_store: fleet_store::Store,
    shared: Arc<SourcesState>,
}

#[derive(Debug)]
struct SourcesState {
    /// Parent of the temporary checkout directories.
    directory: PathBuf,
    /// Notified when a source is set or removed.
    changed: Notify,
    /// Per-source state, keyed by name and version.
    controls: Mutex<BTreeMap<(String, i64), Arc<SyncControl>>>,
    checkouts: Semaphore,
    /// Held while a preview is merged for its plan. That takes none of production's checkouts.
    merging: tokio::sync::Mutex<()>,
    /// Serializes changes of settings, which are checked against those of the other sources.
    settings_lock: tokio::sync::Mutex<()>,
}

/// State shared between the routes and a source's task.
#[derive(Debug, Default)]
struct SyncControl {
    wake: Notify,
    /// Notified when a pull request may have changed.
    requests_changed: Notify,
    /// Notified when the status, or what is known about a preview, was stored.
    stored: Notify,
    activity: Mutex<SyncActivity>,
}

#[derive(Debug, Default)]
struct SyncActivity {
    /// A requested sync that has not started.
    requested: Option<SyncRequest>,
    /// Whether a requested sync is running.
    is_busy: bool,
    checked_at: Option<RunningTime>,
    /// Why the last commit status could not be posted.
    forge_error: Option<forge::ForgeError>,
    /// Why pull requests have no preview.
    preview_warnings: Vec<String>,
}

/// A user's request to sync. It applies the tip of the branch, and means more only if that is still `commit`.
#[derive(Debug, Default)]
struct SyncRequest {
    commit: String,
    /// The effects that the user has approved.
    approved: Vec<Risk>,
    /// Whether the source was paused when the user asked.
    resumes: bool,
    /// Whether the commit had been applied when the user asked.
    is_repeated: bool,
}

/// The stored outcome of the latest commit.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Status {
    /// `None` before the first commit.
    state: Option<SourceState>,
    /// The branch that the commit is from.
    branch: Option<String>,
    commit: Option<String>,
    subject: Option<String>,
    synced_commit: Option<String>,
    /// The `synced_commit` before the latest deployment. It counts again if that deployment fails after it was done.
    replaced_commit: Option<String>,
    reasons: Vec<String>,
    /// What a waiting commit needs approval for.
    risks: Vec<Risk>,
    warnings: Vec<String>,
    /// Whether the failure is transient, so that it is retried without a new commit.
    retry: bool,
    /// Why the repository cannot be reached.
    unreachable: Option<String>,
    deployment: Option<String>,
    /// Assignments with the revision that each should reach.
    assignments: Vec<(String, u32)>,
    waiting_since: Option<RunningTime>,
    /// Whether only an operator without a scope can approve the commit.
    exceeds_scope: bool,
    /// `None` until a commit has been deployed or described.
    services: Option<services::AppliedServices>,
    configs: configs::AppliedConfigs,
    /// More about the state: what a sync is waiting for, or that a failed commit was rolled back.
    step: Option<SourcePhase>,
    /// The failed service or rollout, as the subject of its own condition.
    culprit: Option<String>,
    /// `None` unless the source waits for CI.
    ci: Option<ci::Ci>,
    /// A keyed hash of the project's variables at the last attempt.
    variables: Option<String>,
    /// The builds that were running when an attempt was last stored.
    builds: Vec<String>,
    /// The removals of services that were approved since a commit last ran. The commit that fixes a failed rename needs
    /// no second approval.
    approved_removals: Vec<Risk>,
    /// The secrets that a person has let into an image. That holds for every later commit.
    approved_secrets: Vec<Risk>,
    /// Whether a user has asked to apply the commit again. That outlasts a wait for approval or CI.
    is_repeated: bool,
}

impl Status {
    /// The status before an attempt: only what outlives a commit.
    fn carried_over(self) -> Self {
        let Self {
            synced_commit,
            replaced_commit,
            services,
            mut configs,
            assignments,
            builds,
            approved_removals,
            approved_secrets,
            ..
        } = self;
        let approved_removals =
            if self.state == Some(SourceState::Synced) { Vec::new() } else { approved_removals };
        configs.offered.extend(assignments);
        Self {
            synced_commit,
            replaced_commit,
            services,
            configs,
            builds,
            approved_removals,
            approved_secrets,
            ..Self::default()
        }
    }

    fn mark_synced(&mut self, deployment: String) {
        self.state = Some(SourceState::Synced);
        self.replaced_commit = std::mem::replace(&mut self.synced_commit, self.commit.clone());
        self.reasons.clear();
        self.step = None;
        if let Some(applied) = &mut self.services {
            applied.deployment = Some(deployment.clone());
        }
        self.deployment = Some(deployment);
    }

    /// Whether the commit was applied, whatever became of its deployment or rollouts.
    fn was_applied(&self) -> bool {
        self.state == Some(SourceState::Synced) || self.deployment.is_some() || !self.assignments.is_empty()
    }

    fn state(&self) -> SourceState {
        match self.unreachable {
            Some(_) => SourceState::Failed,
            // No person is needed yet.
            None if self.awaited_ci().is_some_and(|ci| ci.state == CiState::Running) => SourceState::Syncing,
            None => self.state.unwrap_or(SourceState::Syncing),
        }
    }

    /// The checks that the commit waits for.
    fn awaited_ci(&self) -> Option<&ci::Ci> {
        self.ci.as_ref().filter(|ci| self.state == Some(SourceState::Waiting) && ci.state != CiState::Cleared)
    }

    /// Whether other variables could change what became of the commit.
    fn depends_on_variables(&self) -> bool {
        matches!(self.state, Some(SourceState::Failed | SourceState::Waiting)) && self.awaited_ci().is_none()
    }
}

/// A source as it is stored.
#[derive(Clone)]
struct StoredSource {
    row: GitSourceRow,
    settings: SourceSettings,
    extensions: Extensions,
    status: Status,
    /// The stored status, if `status` differs because a later deployment has made the failed commit run.
    unrepaired: Option<Status>,
    owner: Option<owners::Owner>,
    running: running::Running,
    /// Whether the commit is due for another attempt, because the project's variables have changed since the last.
    has_new_variables: bool,
}

/// Stored among the settings, but apart from them in the API, whose clients reject unknown settings.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Extensions {
    app: App,
    volumes: Vec<String>,
    /// Set while there is a token for the forge.
    forge: Option<ForgeSettings>,
    staging_of: Option<String>,
    previews: Option<PreviewSettings>,
    /// The masking job that previews had last. It stays as harmful to production once they no longer use it.
    masking_job: Option<String>,
    /// Set if the source deploys a preview.
    preview: Option<previews::Preview>,
}

impl Extensions {
    const KEYS: [&str; 7] = ["app", "volumes", "forge", "staging_of", "previews", "masking_job", "preview"];

    /// The stored form of a source's settings.
    fn stored_with(&self, settings: &SourceSettings) -> String {
        let mut fields = json!(settings);
        let own = json!(self);
        for key in Self::KEYS {
            fields[key] = own[key].clone();
        }
        fields.to_string()
    }

    /// What is added to each commit.
    fn app_settings(&self) -> Result<AppSettings, String> {
        let mut settings = hosting::services::apps::settings(&self.app, &self.volumes)?;
        settings.is_copy = self.staging_of.is_some() || self.preview.is_some();
        Ok(settings)
    }
}

impl Deref for Sources {
    type Target = server_base::Context;

    fn deref(&self) -> &Self::Target {
        &self.base
    }
}

impl AsRef<server_base::Context> for Sources {
    fn as_ref(&self) -> &server_base::Context {
        &self.base
    }
}

impl Sources {
    pub(crate) fn new(base: server_base::Context, fleet_store: fleet_store::Store, data_dir: &Path) -> Self {
        let shared = SourcesState {
            directory: data_dir.join("git-checkouts"),
            changed: Notify::new(),
            controls: Mutex::default(),
            checkouts: Semaphore::new(MAX_CHECKOUTS),
            merging: tokio::sync::Mutex::default(),
            settings_lock: tokio::sync::Mutex::default(),
        };
        Self { store: base.store.clone().into(), fleet_store, base, shared: Arc::new(shared) }
    }

    /// Starts the leader's tasks. `router` handles their in-process API calls.
    pub(crate) fn start(&self, router: Router, hosting: hosting_data::Context) {
        let api = calls::Server { router, hosting };
        self.supervise("Git sources", &(self.clone(), api), |(sources, api)| sources.follow_all(api));
        let this = self.clone();
        server_base::status::watch(self, &[ObjectKind::Source], move || conditions::subjects(this.clone()));
    }

    /// Keeps one task running for the current version of each source.
    async fn follow_all(self, api: calls::Server) {
        // A server that was killed leaves its checkouts behind.
        let _ = tokio::fs::remove_dir_all(&self.shared.directory).await;
        let (mut tasks, mut running) = (JoinSet::new(), BTreeMap::<_, AbortHandle>::new());
        loop {
            let all = match self.all().await {
                Ok(all) => all,
                Err(error) => {
                    tracing::warn!(error = %error_chain(&error), "cannot load the Git sources; retrying");
                    tokio::time::sleep(Duration::from_secs(10)).await;
                    continue;
                }
            };
            let is_current = |key: &(String, i64)| all.iter().any(|source| source.key() == *key);
            for (key, task) in running.extract_if(.., |key, _| !is_current(key)) {
                task.abort();
                lock(&self.shared.controls).remove(&key);
            }
            for source in all {
                running.entry(source.key()).or_insert_with(|| {
                    let (sources, api, name) =
                        (self.clone(), api.clone(), format!("Git source {}", source.row.name));
                    let follow = move || follow::run(sources.clone(), api.clone(), source.key());
                    tasks.spawn(self.supervisor.run(name, follow))
                });
            }
            while tasks.try_join_next().is_some() {}
            self.shared.changed.notified().await;
        }
    }

    async fn all(&self) -> Result<Vec<StoredSource>, StoreError> {
        let rows = self.store.git_sources(None).await?;
        if rows.is_empty() {
            return Ok(Vec::new());
        }
        let mut owners = self.store.owners(owners::Kind::SOURCE).await?;
        let mut all = Vec::new();
        for row in rows {
            all.push(self.load(owners.remove(&row.name), row).await?);
        }
        Ok(all)
    }

    async fn load(
        &self,
        owner: Option<owners::Owner>,
        row: GitSourceRow,
    ) -> Result<StoredSource, StoreError> {
        let mut source = StoredSource::parse(owner, row)?;
        if let Some(project) = &source.settings.project {
            source.running = self.running(project, &source.status).await?;
        }
        source.running.changed_rollouts = self.changed_rollouts(&source.status).await?;
        if let Some(deployment) = self.repairing_deployment(&source).await? {
            source.unrepaired = Some(source.status.clone());
            source.status.mark_synced(deployment.0.to_string());
        }
        source.has_new_variables =
            source.status.variables.is_some() && self.has_new_variables(&source).await?;
        Ok(source)
    }

    /// Whether a source's commit is due for another attempt, because the project's variables have changed.
    async fn has_new_variables(&self, source: &StoredSource) -> Result<bool, StoreError> {
        let StoredSource { status, settings, running, .. } = source;
        if !status.depends_on_variables() || running.is_removed {
            return Ok(false);
        }
        Ok(self.variables_hash(settings).await? != status.variables
            && !self.stays_rolled_back(source, status.deployment.as_deref()).await?)
    }

    /// A keyed hash of the variables of a source's project.
    async fn variables_hash(&self, settings: &SourceSettings) -> Result<Option<String>, StoreError> {
        let Some(project) = &settings.project else { return Ok(None) };
        let stored = self.store.project_variables(project.clone()).await?;
        let values: Vec<_> = stored.iter().map(|variable| (&variable.name, &variable.value)).collect();
        Ok(Some(hex::encode(
            self.sealer.fingerprint("git-source-variables", json!(values).to_string().as_bytes()),
        )))
    }

    async fn find(&self, name: &str) -> Result<Option<StoredSource>, StoreError> {
        let Some(row) = self.store.git_sources(Some(name.to_owned())).await?.pop() else { return Ok(None) };
        self.load(self.store.owner(owners::Kind::SOURCE, name.to_owned()).await?, row).await.map(Some)
    }

    fn sync_control(&self, source: &StoredSource) -> Arc<SyncControl> {
        lock(&self.shared.controls).entry(source.key()).or_default().clone()
    }

    /// Whether a requested sync is queued or running.
    fn is_busy(&self, source: &StoredSource) -> bool {
        let control = self.sync_control(source);
        let activity = lock(&control.activity);
        activity.is_busy || activity.requested.is_some()
    }
}

impl StoredSource {
    fn parse(owner: Option<owners::Owner>, row: GitSourceRow) -> Result<Self, StoreError> {
        let corrupt = |_| StoreError::Corrupt("Git source");
        let mut fields: serde_json::Map<String, serde_json::Value> =
            serde_json::from_str(&row.settings).map_err(corrupt)?;
        let extensions = Extensions::KEYS.iter().filter_map(|key| fields.remove_entry(*key)).collect();
        let extensions = serde_json::from_value(serde_json::Value::Object(extensions)).map_err(corrupt)?;
        let settings = serde_json::from_value(fields.into()).map_err(corrupt)?;
        Ok(Self {
            settings,
            extensions,
            status: serde_json::from_str(&row.status).map_err(corrupt)?,
            unrepaired: None,
            row,
            owner,
            running: running::Running::default(),
            has_new_variables: false,
        })
    }

    fn state(&self) -> SourceState {
        match self.status.state() {
            _ if self.suspension().is_some() => SourceState::Failed,
            _ if self.has_new_variables && self.status.unreachable.is_none() => SourceState::Syncing,
            // It still serves, and its parent reports the outage.
            SourceState::Failed if self.is_preview() && self.status.state == Some(SourceState::Synced) => {
                SourceState::Synced
            }
            SourceState::Synced if !self.running.differences(&self.row.name).is_empty() => {
                SourceState::Superseded
            }
            state => state,
        }
    }

    fn phase(&self) -> SourcePhase {
        let ci = self.status.awaited_ci().map(|ci| ci.state);
        let step = self.status.step.filter(|_| !self.has_new_variables && self.status.unreachable.is_none());
        match self.state() {
            SourceState::Waiting if ci == Some(CiState::Failed) => SourcePhase::CiFailed,
            SourceState::Syncing | SourceState::Waiting if ci.is_some() => SourcePhase::WaitingForCi,
            SourceState::Syncing => step.unwrap_or(SourcePhase::Fetching),
            SourceState::Waiting => SourcePhase::WaitingForApproval,
            SourceState::Deploying => SourcePhase::Deploying,
            SourceState::Synced => SourcePhase::Synced,
            SourceState::Failed => {
                step.filter(|step| *step == SourcePhase::RolledBack).unwrap_or(SourcePhase::Failed)
            }
            SourceState::Superseded => SourcePhase::Superseded,
        }
    }

    /// Why it may not act.
    fn suspension(&self) -> Option<String> {
        let name = &self.owner.as_ref().filter(|owner| !owner.is_authorized)?.name;
        Some(format!(
            "its owner {name} is not an active admin any more; take it over with muster users access {name} --take-over"
        ))
    }

    const fn is_preview(&self) -> bool {
        self.extensions.preview.is_some()
    }

    /// Who sees its alerts and holds.
    fn audience(&self) -> Owner {
        self.settings.project.clone().map_or(Owner::Server, Owner::Project)
    }

    fn key(&self) -> (String, i64) {
        (self.row.name.clone(), self.row.version)
    }
}

fn short_commit(commit: &str) -> &str {
    commit.get(..12).unwrap_or(commit)
}

/// Why a commit was not applied.
#[derive(Debug)]
enum SyncError {
    /// The commit is invalid.
    Permanent(String),
    /// A failure of the network, the hosts or the server. The next poll retries.
    Temporary(String),
    /// A user must approve these effects.
    NeedsApproval(Vec<Risk>),
    /// There is a newer commit, or the variables have changed.
    Outdated,
}

impl SyncError {
    fn into_text(self) -> String {
        match self {
            Self::Permanent(text) | Self::Temporary(text) => text,
            Self::Outdated => "the commit or the variables have changed".to_owned(),
            Self::NeedsApproval(effects) => {
                effects.iter().map(Risk::to_string).collect::<Vec<_>>().join("; ")
            }
        }
    }
}

/// What a commit's deployment or rollouts have come to.
struct Outcome {
    state: SourceState,
    reasons: Vec<String>,
    /// See [`Status::culprit`].
    culprit: Option<String>,
    is_rolled_back: bool,
}

impl From<SourceState> for Outcome {
    fn from(state: SourceState) -> Self {
        Self { state, reasons: Vec::new(), culprit: None, is_rolled_back: false }
    }
}

/// A commit that was fetched and is being applied.
struct Attempt<'a> {
    sources: &'a Sources,
    source: &'a StoredSource,
    api: calls::LocalApi,
    /// Whether a user asked to apply the same commit again.
    is_repeated: bool,
    /// For deployments and revisions: the commit and its subject.
    message: String,
    /// The effects that a user has approved for this commit.
    approved: Vec<Risk>,
    status: &'a mut Status,
}

impl Attempt<'_> {
    fn recall_approved_secrets(&mut self) {
        let earlier = &mut self.status.approved_secrets;
        for risk in self.approved.iter().filter(|risk| risk.kind == RiskKind::SecretInImage) {
            if !risk.is_among(earlier) {
                earlier.push(risk.clone());
            }
        }
        self.approved.extend_from_slice(earlier);
    }

    fn require_approval(&self, reasons: Vec<Risk>) -> Result<(), SyncError> {
        match reasons.iter().all(|risk| risk.is_among(&self.approved)) {
            true => Ok(()),
            false => Err(SyncError::NeedsApproval(reasons)),
        }
    }
}
