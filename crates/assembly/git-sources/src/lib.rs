//! Git as a source of projects and configurations. `attempts` is a source's state, and `attempts::machine` decides its
//! next step. On the leader, `follow` runs one task per source, which takes those steps: `git` fetches a commit, and
//! `project` or `configs` applies it in process, as an operator with the source's scope.
//! A sync therefore passes the same checks, and leaves the same audit entries, as a manual deployment or rollout.

mod additions;
mod attempts;
mod builds;
mod calls;
mod ci;
mod commit_statuses;
mod conditions;
mod configs;
mod control;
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

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use attempts::Attempts;
use attempts::machine::{self, Action, Event, Rules};
use axum::Router;
use bundle::AppSettings;
pub use holds::{decide, list};
use hosting_api::services::apps::App;
use hosting_api::services::git::{ForgeSettings, SourceSettings};
use hosting_api::services::previews::PreviewSettings;
use hosting_model::hosting::Risk;
use hosting_model::states::{SourcePhase, SourceState};
use hosting_store::git_sources::GitSourceRow;
use model::alert::Owner;
use model::condition::ObjectKind;
use model::{RunningTime, Scope};
pub use routes::router;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use server_base::{clock, error_chain, lock};
use store::accounts::owners;
use store::{AuditEntry, SealedSecret, StoreError};
use tokio::sync::{Notify, Semaphore};
use tokio::task::{AbortHandle, JoinSet};

/// Maximum number of concurrent checkouts. Their files, uploads and build contexts take disk space.
const MAX_CHECKOUTS: usize = 2;
const FROZEN: &str = "new commits wait, because the database has lost changes; see muster approve";

/// A source's name and version.
type Key = (String, i64);

/// The Git sources of this server. It dereferences to the server's shared context.
#[derive(Debug, Clone)]
pub struct Sources {
    base: server_base::Context,
    store: hosting_store::Store,
    fleet_store: fleet_store::Store,
    shared: Arc<SourcesState>,
}

#[derive(Debug)]
struct SourcesState {
    /// Parent of the temporary checkout directories.
    directory: PathBuf,
    cache: Arc<git::cache::Cache>,
    /// Notified when a source is set or removed.
    changed: Notify,
    controls: Mutex<BTreeMap<Key, Arc<SyncControl>>>,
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
    /// Notified when the attempts, or what is known about a preview, were stored.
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
    /// The commits of open pull requests that change nothing that the source deploys.
    unrelated_heads: BTreeSet<String>,
}

/// A user's request to sync. It applies the tip of the branch, and means more only if that is still `commit`.
#[derive(Debug, Clone, Default)]
struct SyncRequest {
    commit: String,
    /// The effects that the user has approved.
    approved: Vec<Risk>,
    /// Whether the source was paused when the user asked.
    resumes: bool,
    /// Whether the commit had been applied when the user asked.
    is_repeated: bool,
}

/// A source as it is stored.
#[derive(Clone, Default)]
struct StoredSource {
    name: String,
    version: i64,
    scope: Option<Scope>,
    sealed: SealedSecret,
    settings: SourceSettings,
    extensions: Extensions,
    /// Set if the source deploys a preview.
    preview: Option<previews::PreviewState>,
    attempts: Attempts,
    /// The stored attempts, if `attempts` differ because a later deployment has made the failed commit run.
    unrepaired: Option<Attempts>,
    owner: Option<owners::Owner>,
    running: running::Running,
    control: Arc<SyncControl>,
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
}

impl Extensions {
    const KEYS: [&str; 6] = ["app", "volumes", "forge", "staging_of", "previews", "masking_job"];

    /// What is added to each commit.
    fn app_settings(&self) -> Result<AppSettings, String> {
        let mut settings = hosting::services::apps::settings(&self.app, &self.volumes)?;
        settings.is_copy = self.staging_of.is_some();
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
    pub fn new(base: server_base::Context, fleet_store: fleet_store::Store, data_dir: &Path) -> Self {
        let shared = SourcesState {
            directory: data_dir.join("git-checkouts"),
            cache: Arc::new(git::cache::Cache::new(data_dir.join("git-cache"))),
            changed: Notify::new(),
            controls: Mutex::default(),
            checkouts: Semaphore::new(MAX_CHECKOUTS),
            merging: tokio::sync::Mutex::default(),
            settings_lock: tokio::sync::Mutex::default(),
        };
        Self { store: base.store.clone().into(), fleet_store, base, shared: Arc::new(shared) }
    }

    /// Starts the leader's tasks. `router` handles their in-process API calls.
    pub fn start(&self, router: Router, hosting: hosting_data::Context) {
        self.supervise("Git sources", &(self.clone(), (router, hosting)), |(sources, api)| {
            sources.follow_all(api)
        });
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
            let is_current = |key: &Key| all.iter().any(|source| source.key() == *key);
            for (key, task) in running.extract_if(.., |key, _| !is_current(key)) {
                task.abort();
                lock(&self.shared.controls).remove(&key);
            }
            self.remove_unused_caches(&all);
            for source in all {
                running.entry(source.key()).or_insert_with(|| {
                    let sources = self.clone();
                    let api = api.clone();
                    let key = source.key();
                    let follow = move || follow::run(sources.clone(), api.clone(), key.clone());
                    tasks.spawn(self.supervisor.run(format!("Git source {}", source.name), follow))
                });
            }
            while tasks.try_join_next().is_some() {}
            self.shared.changed.notified().await;
        }
    }

    fn remove_unused_caches(&self, all: &[StoredSource]) {
        let names: BTreeSet<&str> = all.iter().map(|source| source.name.as_str()).collect();
        for orphan in self.shared.cache.orphans(&names) {
            self.spawn(self.shared.cache.clone().remove(orphan));
        }
    }

    /// The source with this name, or all, with only what their rows say.
    async fn stored(&self, name: Option<&str>) -> Result<Vec<StoredSource>, StoreError> {
        let rows = self.store.git_sources(name.map(str::to_owned)).await?.into_iter();
        rows.map(|row| self.parse(row).map_err(|_| StoreError::Corrupt("Git source"))).collect()
    }

    async fn all(&self) -> Result<Vec<StoredSource>, StoreError> {
        let mut all = self.stored(None).await?;
        if !all.is_empty() {
            let mut owners = self.store.owners(owners::Kind::SOURCE).await?;
            for source in &mut all {
                source.owner = owners.remove(&source.name);
                self.complete(source).await?;
            }
        }
        Ok(all)
    }

    async fn find(&self, name: &str) -> Result<Option<StoredSource>, StoreError> {
        let Some(mut source) = self.stored(Some(name)).await?.pop() else { return Ok(None) };
        source.owner = self.store.owner(owners::Kind::SOURCE, name.to_owned()).await?;
        self.complete(&mut source).await.map(|()| Some(source))
    }

    /// Adds what has become of a source's project or rollouts.
    async fn complete(&self, source: &mut StoredSource) -> Result<(), StoreError> {
        if let Some(project) = &source.settings.project {
            source.running = self.running(project, &source.attempts).await?;
        }
        source.running.changed_rollouts = self.changed_rollouts(&source.attempts.current).await?;
        if let Some(deployment) = self.repairing_deployment(source).await? {
            let repaired = source.after(Event::Repaired(deployment.0.to_string()));
            source.unrepaired = Some(std::mem::replace(&mut source.attempts, repaired));
        }
        source.has_new_variables =
            source.attempts.current.variables.is_some() && self.has_new_variables(source).await?;
        Ok(())
    }

    /// Stores a source as a new version, which restarts its task.
    async fn put(&self, source: StoredSource, entry: AuditEntry) -> Result<(), StoreError> {
        let (mut settings, extensions) = (json!(source.settings), json!(source.extensions));
        for key in Extensions::KEYS {
            settings[key] = extensions[key].clone();
        }
        let row = GitSourceRow {
            name: source.name,
            settings: settings.to_string(),
            status: json!(source.attempts).to_string(),
            attempts: source.attempts.rows(),
            preview: source.preview.map(|preview| json!(preview).to_string()),
            scope: source.scope,
            sealed: source.sealed,
            version: (source.version + 1).max(clock::wall().0),
        };
        self.store.put_git_source(row, entry).await?;
        self.shared.changed.notify_one();
        Ok(())
    }

    /// Stores a source's attempts, unless the source was replaced or removed meanwhile.
    async fn save(&self, key: Key, attempts: &Attempts, entry: Option<AuditEntry>) -> Result<(), StoreError> {
        self.store.set_source_attempts(key, json!(attempts).to_string(), attempts.rows(), entry).await
    }

    /// Whether a source's commit is due for another attempt, because the project's variables have changed.
    async fn has_new_variables(&self, source: &StoredSource) -> Result<bool, StoreError> {
        let attempt = &source.attempts.current;
        if !attempt.depends_on_variables() || source.running.is_removed || source.attempts.is_halted() {
            return Ok(false);
        }
        Ok(self.variables_hash(&source.settings).await? != attempt.variables
            && !self.stays_rolled_back(source, attempt.deployment.as_deref()).await?)
    }

    /// A keyed hash of the variables of a source's project.
    async fn variables_hash(&self, settings: &SourceSettings) -> Result<Option<String>, StoreError> {
        let Some(project) = &settings.project else { return Ok(None) };
        let mut values = self.variables(project.clone()).await?;
        // An attempt stores these itself, which must not outdate it.
        values.retain(|name, _| !name.starts_with(compose::variables::GENERATED_PREFIX));
        if model::scope::is_preview(project) {
            values.extend(self.shared_secret_versions(project).await?);
        }
        Ok(Some(self.keyed_hash("git-source-variables", &json!(Vec::from_iter(values)))))
    }

    async fn variables(&self, project: String) -> Result<BTreeMap<String, String>, StoreError> {
        let stored = self.store.project_variables(project).await?;
        Ok(stored.into_iter().map(|variable| (variable.name, variable.value)).collect())
    }

    fn keyed_hash(&self, purpose: &str, value: &Value) -> String {
        hex::encode(self.sealer.fingerprint(purpose, value.to_string().as_bytes()))
    }

    fn parse(&self, row: GitSourceRow) -> serde_json::Result<StoredSource> {
        let mut fields: serde_json::Map<String, Value> = serde_json::from_str(&row.settings)?;
        // Settings from before schema 64 still have a copy of it.
        fields.remove("preview");
        let extensions = Extensions::KEYS.iter().filter_map(|key| fields.remove_entry(*key)).collect();
        Ok(StoredSource {
            control: lock(&self.shared.controls).entry((row.name.clone(), row.version)).or_default().clone(),
            name: row.name,
            version: row.version,
            scope: row.scope,
            sealed: row.sealed,
            settings: serde_json::from_value(fields.into())?,
            extensions: serde_json::from_value(Value::Object(extensions))?,
            preview: row.preview.as_deref().map(serde_json::from_str).transpose()?,
            attempts: Attempts::parse(&row.status, &row.attempts)?,
            ..StoredSource::default()
        })
    }
}

impl StoredSource {
    /// What a source for `project` keeps of the one that it replaces. New settings get a new attempt.
    fn succeeding(old: Option<&Self>, project: Option<&String>) -> Self {
        let of_project = old.filter(|old| old.settings.project.as_ref() == project);
        let mut attempts = of_project.map(|old| old.attempts.clone()).unwrap_or_default();
        attempts.restart();
        Self { version: old.map_or(0, |old| old.version), attempts, ..Self::default() }
    }

    /// Whether a requested sync is queued or running.
    fn is_busy(&self) -> bool {
        let activity = lock(&self.control.activity);
        activity.is_busy || activity.requested.is_some()
    }

    fn rules(&self) -> Rules<'_> {
        let forge = self.extensions.forge.as_ref().filter(|forge| forge.wait_for_ci);
        Rules {
            required_checks: forge.map(|forge| forge.required_checks.as_slice()),
            is_preview: self.is_preview(),
            is_fork: self.preview.as_ref().is_some_and(|preview| preview.is_fork),
        }
    }

    fn next(&self, attempts: &mut Attempts, event: Event<'_>) -> Action {
        machine::next(attempts, event, &self.rules(), clock::now())
    }

    /// Its attempts after an event that calls for no action.
    fn after(&self, event: Event<'_>) -> Attempts {
        let mut attempts = self.attempts.clone();
        self.next(&mut attempts, event);
        attempts
    }

    /// What the API, the condition, the hold and a preview's comment show.
    fn state(&self) -> (SourceState, SourcePhase) {
        let failed = (SourceState::Failed, SourcePhase::Failed);
        let is_unreachable = self.attempts.unreachable.is_some();
        let state = match self.attempts.state() {
            // It still serves or waits, and its parent reports the outage.
            kept @ (SourceState::Synced | SourceState::Waiting, _) if is_unreachable && self.is_preview() => {
                kept
            }
            _ if is_unreachable => failed,
            _ if self.has_new_variables => (SourceState::Syncing, SourcePhase::Fetching),
            (SourceState::Synced, _) if !self.running.differences(&self.name).is_empty() => {
                (SourceState::Superseded, SourcePhase::Superseded)
            }
            state => state,
        };
        if self.suspension().is_some() && state.0 != SourceState::Failed { failed } else { state }
    }

    /// Whether a person has rolled its current commit back.
    fn is_undone(&self) -> bool {
        let commit = self.attempts.current.commit.as_ref();
        self.running.manual_rollback().is_some_and(|rollback| Some(&rollback.from) == commit)
    }

    /// Empty for a source of configurations.
    fn project(&self) -> &str {
        self.settings.project.as_deref().unwrap_or_default()
    }

    /// The branch that it follows, which can be the repository's default.
    fn branch(&self) -> &String {
        self.attempts.current.branch.as_ref().unwrap_or(&self.settings.branch)
    }

    /// Why it may not act.
    fn suspension(&self) -> Option<String> {
        let name = &self.owner.as_ref().filter(|owner| !owner.is_authorized)?.name;
        Some(format!(
            "its owner {name} is not an active admin any more; take it over with muster users access {name} --take-over"
        ))
    }

    const fn is_preview(&self) -> bool {
        self.preview.is_some()
    }

    /// Who sees its alerts and holds.
    fn audience(&self) -> Owner {
        self.settings.project.clone().map_or(Owner::Server, Owner::Project)
    }

    fn key(&self) -> Key {
        (self.name.clone(), self.version)
    }
}

fn short_commit(commit: &str) -> &str {
    commit.get(..12).unwrap_or(commit)
}

/// Why a commit was not applied.
#[derive(Debug, thiserror::Error)]
enum SyncError {
    /// The commit is invalid.
    #[error("{0}")]
    Permanent(String),
    /// A failure of the network, the hosts or the server. The next poll retries.
    #[error("{0}")]
    Temporary(String),
    #[error("it needs approval")]
    NeedsApproval(attempts::Question),
    #[error("the commit or the variables have changed")]
    Outdated,
}

impl From<StoreError> for SyncError {
    fn from(error: StoreError) -> Self {
        calls::temporary(error)
    }
}
