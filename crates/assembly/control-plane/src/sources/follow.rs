//! The task of one source: polls for a new commit, applies it, and watches the resulting deployment or rollouts. The
//! status is stored at each step, so a restart repeats an interrupted sync and keeps watching a running deployment.

mod attempt;

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use hosting_model::states::{OverrideKind, SourcePhase, SourceState};
use serde_json::json;
use server_base::{clock, error_chain, lock};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::calls::{LocalApi, Server};
use super::commit_statuses::Reporter;
use super::forge::Forge;
use super::git::Checkout;
use super::settings::Credentials;
use super::{Outcome, Sources, Status, StoredSource, SyncControl, configs, previews, project};

/// Minimum interval between polls of the repository, and of a deployment or rollout.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum interval between polls of a deployment or rollout.
const MAX_WATCH_INTERVAL: Duration = Duration::from_secs(15);
/// Retry delay after a transient failure, for a source that does not poll.
const RETRY_DELAY: Duration = Duration::from_secs(60);

struct SourceTask {
    sources: Sources,
    source: StoredSource,
    control: Arc<SyncControl>,
    api: LocalApi,
    credentials: Credentials,
    /// Whether the commit's deployment is known to have reached its last state.
    is_settled: bool,
    /// The files of a commit that is retried. Each retry judges them anew, so it sees any fix without a fetch.
    checkout: Option<Arc<Checkout>>,
    forge: Option<Forge>,
    /// Takes each stored status to the forge.
    reports: mpsc::UnboundedSender<Status>,
}

/// Follows one version of a source. It starts from the stored status, also after a panic.
pub(super) async fn run(sources: Sources, api: Server, key: (String, i64)) {
    let source = loop {
        match sources.find(&key.0).await {
            Ok(Some(source)) if source.key() == key => break source,
            Ok(_) => return,
            Err(error) => {
                tracing::warn!(error = %error_chain(&error), "cannot load the Git source {}", key.0)
            }
        }
        tokio::time::sleep(RETRY_DELAY).await;
    };
    let opened = Credentials::open(&sources.sealer, &source.row);
    let (Ok(credentials), Ok(api)) = (opened, LocalApi::new(api, &source.row.name)) else {
        let text = "its credentials cannot be decrypted; remove the source and set it again".to_owned();
        let status = json!(Status { unreachable: Some(text), ..source.status.clone() }).to_string();
        let _ = sources.store.set_git_source_status(source.key(), status, None).await;
        return;
    };
    let control = sources.sync_control(&source);
    let forge = credentials.forge(&source);
    if source.extensions.preview.as_ref().is_some_and(|preview| preview.end.is_some()) {
        return previews::remove(&sources, &api, &source, forge.as_ref()).await;
    }
    while let Err(error) = previews::prepare(&sources, &api, &source).await {
        tracing::warn!("cannot set the variables of {}: {}", source.row.name, error.detail());
        tokio::time::sleep(RETRY_DELAY).await;
    }
    let previews = previews::run(sources.clone(), api.clone(), source.clone(), forge.clone());
    let credentials = credentials.for_git(&source);
    let (reports, statuses) = mpsc::unbounded_channel();
    let reporter = forge.clone().map(|forge| {
        let (sources, api, control) = (sources.clone(), api.clone(), control.clone());
        let parent = source.extensions.preview.as_ref().map(|preview| preview.parent.clone());
        Reporter { sources, api, control, forge, name: source.row.name.clone(), parent }
    });
    let report = async move {
        if let Some(reporter) = reporter {
            reporter.run(statuses).await;
        }
    };
    let task = SourceTask {
        sources,
        source,
        control,
        api,
        credentials,
        is_settled: false,
        checkout: None,
        forge,
        reports,
    };
    tokio::join!(task.follow(), report, previews);
}

impl SourceTask {
    async fn follow(mut self) {
        let key = self.source.key();
        let mut variable_changes = self.api.hosting.services.variable_changes.subscribe();
        loop {
            let requested = {
                let mut activity = lock(&self.control.activity);
                // This round answers every wake-up so far.
                self.control.wake.notified().now_or_never();
                activity.is_busy = activity.requested.is_some();
                activity.requested.take()
            };
            // A discarded commit and a change of owner are stored without this task.
            if let Ok(Some(source)) = self.sources.find(&key.0).await
                && source.key() == key
            {
                self.source = source;
                self.report();
                self.store_repair().await;
            }
            let is_frozen = self.sources.history.frozen_since().is_some();
            if self.source.suspension().is_none() && (requested.is_some() || !is_frozen) {
                self.sync(requested).await;
            }
            lock(&self.control.activity).is_busy = false;
            self.wait(is_frozen, &mut variable_changes).await;
        }
    }

    /// To the forge, a commit that an operator has rolled back is like one that has rolled back by itself.
    fn report(&self) {
        let (origin, mut status) = (&self.source.running.origin, self.source.status.clone());
        let is_undone = origin.overrides.iter().any(|entry| entry.kind == OverrideKind::RolledBack.as_str());
        let is_its_commit = origin.commit.as_ref().map(|commit| &commit.id) == status.commit.as_ref();
        if is_undone && is_its_commit && status.synced_commit == status.commit {
            status.synced_commit = None;
            status.state = Some(SourceState::Failed);
            status.step = Some(SourcePhase::RolledBack);
        }
        let _ = self.reports.send(status);
    }

    fn poll_interval(&self) -> Duration {
        let status = &self.source.status;
        let has_failed = status.retry || status.unreachable.is_some() || self.source.suspension().is_some();
        let of_repository = match self.source.settings.poll_seconds {
            0 if has_failed => RETRY_DELAY,
            0 => Duration::MAX,
            seconds => Duration::from_secs(seconds.into()),
        };
        status.awaited_ci().map_or(of_repository, |ci| ci.poll_interval(clock::now()))
    }

    /// Waits for the next poll, push hook or sync request, or for the end of a freeze, and meanwhile watches the commit's
    /// deployment or rollouts.
    async fn wait(&mut self, was_frozen: bool, variable_changes: &mut watch::Receiver<()>) {
        let (started_at, control) = (Instant::now(), self.control.clone());
        let history = self.sources.history.clone();
        let period = self.poll_interval();
        let may_act = !was_frozen && self.source.suspension().is_none();
        loop {
            self.observe().await;
            tokio::time::sleep(MIN_POLL_INTERVAL).await;
            // An attempt takes the wake-up of a request that arrives while it waits.
            if lock(&control.activity).requested.is_some() || (may_act && self.has_new_variables().await) {
                return;
            }
            let Some(remaining) = period.checked_sub(started_at.elapsed()) else { return };
            let pause = if self.is_watching() {
                (started_at.elapsed() / 10).min(MAX_WATCH_INTERVAL)
            } else {
                RETRY_DELAY
            };
            tokio::select! {
                biased;
                () = control.wake.notified() => return,
                () = history.thawed(), if was_frozen => return,
                _ = variable_changes.changed(), if self.source.status.depends_on_variables() => {}
                () = tokio::time::sleep(remaining.min(pause)) => {}
            }
        }
    }

    async fn has_new_variables(&self) -> bool {
        self.source.status.unreachable.is_none()
            && self.sources.has_new_variables(&self.source).await.unwrap_or(false)
    }

    /// Whether to poll a deployment or rollout. A stopped rollout can be resumed, so it is still watched.
    fn is_watching(&self) -> bool {
        let status = &self.source.status;
        status.state == Some(SourceState::Deploying)
            || (status.state == Some(SourceState::Failed) && !status.assignments.is_empty())
            || self.unsettled_deployment().is_some()
    }

    /// The finished deployment of the commit, while it may still fail or recover.
    fn unsettled_deployment(&self) -> Option<&String> {
        let status = &self.source.status;
        match status.state {
            _ if self.is_settled || status.retry => None,
            // A commit that was passed over does not share the fate of an earlier deployment.
            Some(SourceState::Synced) if status.synced_commit != status.commit => status.deployment.as_ref(),
            Some(SourceState::Synced) => {
                status.deployment.as_ref().or_else(|| status.services.as_ref()?.deployment.as_ref())
            }
            Some(SourceState::Failed) => status.deployment.as_ref(),
            _ => None,
        }
    }

    async fn observe(&mut self) {
        if !self.is_watching() {
            return;
        }
        let mut status = self.source.status.clone();
        let mut is_settled = false;
        let outcome = match self.unsettled_deployment().or(status.deployment.as_ref()).cloned() {
            Some(id) => {
                let Ok(deployment) = project::deployment(&self.api, Some(&id)).await else { return };
                is_settled = !deployment.as_ref().is_some_and(project::can_change);
                let outcome = project::outcome(deployment.as_ref());
                // Removing a project deletes its deployments, which does not change a commit's outcome.
                if deployment.is_none() && status.state != Some(SourceState::Deploying) {
                    self.is_settled = true;
                    return;
                }
                let was_synced = status.state == Some(SourceState::Synced);
                if outcome.state != SourceState::Synced {
                    status.deployment = Some(id);
                    if was_synced {
                        status.synced_commit = status.replaced_commit.take();
                    }
                } else if !was_synced {
                    status.replaced_commit.clone_from(&status.synced_commit);
                }
                Ok(outcome)
            }
            None => configs::outcome(&self.api, &status.assignments, &mut status.warnings).await,
        };
        let Ok(Outcome { state, reasons, culprit, is_rolled_back }) = outcome else { return };
        status.state = Some(state);
        status.culprit = culprit;
        status.step = is_rolled_back.then_some(SourcePhase::RolledBack);
        status.reasons = reasons;
        if state == SourceState::Synced && !self.is_paused(&status).await {
            status.synced_commit.clone_from(&status.commit);
        }
        self.save(status).await;
        // If the state could not be stored, it is observed again.
        self.is_settled = is_settled && self.source.status.state == Some(state);
    }

    /// Stores a status that loading has repaired, and watches the deployment that it now names.
    async fn store_repair(&mut self) {
        let Some(stored) = self.source.unrepaired.take() else { return };
        let repaired = std::mem::replace(&mut self.source.status, stored);
        self.is_settled = false;
        self.save(repaired).await;
    }

    async fn is_paused(&self, status: &Status) -> bool {
        let Some(project) = &self.source.settings.project else { return false };
        self.sources.running(project, status).await.is_ok_and(|running| running.is_removed)
    }

    /// Stores the status if it changed, with an audit entry when a commit reaches an outcome. If that fails, the step
    /// is repeated later.
    async fn save(&mut self, status: Status) {
        let (old, name) = (&self.source.status, &self.source.row.name);
        if status == *old {
            return;
        }
        let state = |status: &Status| Status { unreachable: None, ..status.clone() }.state();
        let is_outcome =
            matches!(state(&status), SourceState::Synced | SourceState::Failed | SourceState::Waiting);
        let entry = (is_outcome && (state(&status), &status.commit) != (state(old), &old.commit)).then(|| {
            let details =
                json!({ "commit": status.commit, "state": status.state, "deployment": status.deployment });
            self.api.caller.entry("source.sync", format!("source/{name}")).with(None, Some(details))
        });
        if status.state() == SourceState::Failed && old.state() != SourceState::Failed {
            tracing::warn!("the Git source {name} failed; see muster sources show {name}");
        }
        match self
            .sources
            .store
            .set_git_source_status(self.source.key(), json!(status).to_string(), entry)
            .await
        {
            Ok(()) => {
                self.source.status = status;
                self.report();
                self.control.stored.notify_one();
            }
            Err(error) => {
                tracing::warn!(error = %error_chain(&error), "cannot store the status of the Git source {name}")
            }
        }
    }
}
