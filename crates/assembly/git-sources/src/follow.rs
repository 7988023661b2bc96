//! The task of one source: polls for a new commit, applies it, and watches the resulting deployment or rollouts. The
//! attempt is stored at each step, so a restart repeats an interrupted sync and keeps watching a running deployment.

pub(super) mod attempt;
mod choice;

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use hosting_model::states::SourceState;
use serde_json::json;
use server_base::{clock, error_chain, lock};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::attempts::machine::Event;
use super::attempts::{Attempts, Stage, Watched};
use super::calls::{LocalApi, Server};
use super::commit_statuses::{self, Report};
use super::forge::Forge;
use super::git::cache::{Purpose, Slot};
use super::git::{Checkout, Git, directory_of};
use super::settings::Credentials;
use super::{Key, Sources, StoredSource, configs, previews, project};

/// Minimum interval between polls of the repository, and of a deployment or rollout.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum interval between polls of a deployment or rollout.
const MAX_WATCH_INTERVAL: Duration = Duration::from_secs(15);
/// Retry delay after a transient failure, for a source that does not poll.
const RETRY_DELAY: Duration = Duration::from_secs(60);

/// A clone of it posts the commit statuses and attends to the previews.
#[derive(Clone)]
pub(super) struct SourceTask {
    pub(super) sources: Sources,
    pub(super) source: StoredSource,
    pub(super) api: LocalApi,
    pub(super) forge: Option<Forge>,
    credentials: Credentials,
    /// Whether the commit's deployment is known to have reached its last state.
    is_settled: bool,
    /// The files of a commit that is retried. Each retry judges them anew, so it sees any fix without a fetch.
    checkout: Option<Arc<Checkout>>,
    /// Takes each stored change to the forge.
    reports: mpsc::UnboundedSender<Report>,
}

/// Follows one version of a source. It starts from the stored attempts, also after a panic.
pub(super) async fn run(sources: Sources, api: Server, key: Key) {
    let name = &key.0;
    let source = loop {
        match sources.find(name).await {
            Ok(Some(source)) if source.key() == key => break source,
            Ok(_) => return,
            Err(error) => tracing::warn!(error = %error_chain(&error), "cannot load the Git source {name}"),
        }
        tokio::time::sleep(RETRY_DELAY).await;
    };
    let opened = Credentials::open(&sources.sealer, &source);
    let (Ok(credentials), Ok(api)) = (opened, LocalApi::new(api, &source.name)) else {
        let text = "its credentials cannot be decrypted; remove the source and set it again".to_owned();
        let _ = sources.save(source.key(), &source.after(Event::Unreachable(text)), None).await;
        return;
    };
    let forge = credentials.forge(&source);
    let credentials = credentials.for_git(&source);
    let (reports, changes) = mpsc::unbounded_channel();
    let task =
        SourceTask { sources, source, api, forge, credentials, is_settled: false, checkout: None, reports };
    if task.source.preview.as_ref().is_some_and(|preview| preview.end.is_some()) {
        commit_statuses::close(&task).await;
        return previews::remove(&task).await;
    }
    while let Err(error) = previews::prepare(&task).await {
        tracing::warn!("cannot set the variables of {name}: {}", error.detail());
        tokio::time::sleep(RETRY_DELAY).await;
    }
    // An attempt nests many large futures. Unless each level is boxed, every frame above it holds copies, which can
    // overflow the stack of an unoptimised build.
    tokio::join!(Box::pin(task.clone().follow()), commit_statuses::run(&task, changes), previews::run(&task));
}

impl SourceTask {
    pub(super) fn git(&self) -> Result<Git<'_>, String> {
        Git::new(&self.sources.shared.directory, &self.source.settings, &self.credentials)
    }

    /// Where its commits are kept. The previews of a source share a place, as they share most of their files.
    pub(super) fn cache(&self) -> Slot {
        let purpose = if self.source.is_preview() { Purpose::Previews } else { Purpose::Source };
        // At the root every file is fetched, and without a filter a changed one comes as a delta.
        self.slot(purpose, !directory_of(&self.source.settings).as_os_str().is_empty())
    }

    /// Where a preview keeps the histories that it merges.
    pub(super) fn merge_cache(&self) -> Slot {
        self.slot(Purpose::Merges, false)
    }

    fn slot(&self, purpose: Purpose, is_filtered: bool) -> Slot {
        let (settings, credentials) = (&self.source.settings, &self.credentials);
        let access = json!({
            "server": [settings.url, settings.ca, settings.known_hosts],
            "credentials": [settings.username, credentials.token, credentials.ssh_key],
        });
        let owner = self.source.preview.as_ref().map_or(&self.source.name, |preview| &preview.parent);
        self.sources.shared.cache.slot(
            owner,
            purpose,
            &self.sources.keyed_hash("git-cache", &access),
            is_filtered,
        )
    }

    async fn follow(mut self) {
        let key = self.source.key();
        let mut variable_changes = self.api.hosting.services.variable_changes.subscribe();
        loop {
            let requested = {
                let mut activity = lock(&self.source.control.activity);
                // This round answers every wake-up so far.
                self.source.control.wake.notified().now_or_never();
                activity.is_busy = activity.requested.is_some();
                activity.requested.take()
            };
            // A discarded commit and a change of owner are stored without this task.
            if let Ok(Some(source)) = self.sources.find(&key.0).await
                && source.key() == key
            {
                self.source = source;
                let _ = self.reports.send(Report::of(&self.source));
                self.store_repair().await;
            }
            let is_frozen = self.sources.history.frozen_since().is_some();
            if self.source.suspension().is_none() && (requested.is_some() || !is_frozen) {
                Box::pin(self.sync(requested)).await;
            }
            lock(&self.source.control.activity).is_busy = false;
            self.wait(is_frozen, &mut variable_changes).await;
        }
    }

    fn poll_interval(&self) -> Duration {
        let Attempts { current, unreachable, backlog, .. } = &self.source.attempts;
        let has_failed = current.is_retried() || unreachable.is_some() || self.source.suspension().is_some();
        let usual = match (current.stage(), &current.ci, self.source.settings.poll_seconds) {
            (Stage::AwaitingCi(_), Some(ci), _) if !self.source.attempts.is_halted() => {
                ci.poll_interval(clock::now())
            }
            (_, _, 0) if has_failed => RETRY_DELAY,
            (_, _, 0) => Duration::MAX,
            (_, _, seconds) => Duration::from_secs(seconds.into()),
        };
        backlog.poll_interval(clock::now()).map_or(usual, |for_checks| for_checks.min(usual))
    }

    /// Waits for the next poll, push hook or sync request, or for the end of a freeze, and meanwhile watches the commit's
    /// deployment or rollouts.
    async fn wait(&mut self, was_frozen: bool, variable_changes: &mut watch::Receiver<()>) {
        let (started_at, control) = (Instant::now(), self.source.control.clone());
        let history = self.sources.history.clone();
        let period = self.poll_interval();
        let may_act = !was_frozen && self.source.suspension().is_none();
        loop {
            self.observe().await;
            Box::pin(self.observe_for_forge()).await;
            tokio::time::sleep(MIN_POLL_INTERVAL).await;
            // An attempt takes the wake-up of a request that arrives while it waits.
            if lock(&control.activity).requested.is_some() || (may_act && self.has_new_variables().await) {
                return;
            }
            let Some(remaining) = period.checked_sub(started_at.elapsed()) else { return };
            let pause = if self.source.attempts.watched(self.is_settled).is_some() {
                (started_at.elapsed() / 10).min(MAX_WATCH_INTERVAL)
            } else {
                RETRY_DELAY
            };
            tokio::select! {
                biased;
                () = control.wake.notified() => return,
                () = history.thawed(), if was_frozen => return,
                _ = variable_changes.changed(), if self.source.attempts.current.depends_on_variables() => {}
                () = tokio::time::sleep(remaining.min(pause)) => {}
            }
        }
    }

    async fn has_new_variables(&self) -> bool {
        self.source.attempts.unreachable.is_none()
            && self.sources.has_new_variables(&self.source).await.unwrap_or(false)
    }

    async fn observe(&mut self) {
        let Some(watched) = self.source.attempts.watched(self.is_settled) else { return };
        let mut attempts = self.source.attempts.clone();
        let attempt = &mut attempts.current;
        let (stage, deployment, is_settled) = match watched {
            Watched::Deployment(id) => {
                let Ok(deployment) = project::deployment(&self.api, Some(&id)).await else { return };
                // Removing a project deletes its deployments, which does not change a commit's outcome.
                if deployment.is_none() && *attempt.stage() != Stage::Deploying {
                    self.is_settled = true;
                    return;
                }
                let is_settled = !deployment.as_ref().is_some_and(project::can_change);
                (project::stage(deployment.as_ref()), Some(id), is_settled)
            }
            Watched::Rollouts => {
                let stage = configs::stage(&self.api, &attempt.assignments, &mut attempt.warnings).await;
                let Ok(stage) = stage else { return };
                (stage, None, false)
            }
        };
        let is_paused = stage == Stage::Synced && self.is_paused().await;
        self.source.next(&mut attempts, Event::Observed { stage, deployment, is_paused });
        self.save(attempts.clone()).await;
        // If the stage could not be stored, it is observed again.
        self.is_settled = is_settled && self.source.attempts == attempts;
    }

    /// Notes what changes between polls, of which a source that relies on its hook has none: the token's expiry, and a
    /// rollback by hand.
    async fn observe_for_forge(&mut self) {
        let Some(expires_at) = self.forge.as_ref().map(Forge::token_expires_at) else { return };
        if expires_at.is_some() && expires_at != self.source.attempts.token_expires_at {
            let mut attempts = self.source.attempts.clone();
            attempts.token_expires_at = expires_at;
            self.save(attempts).await;
        }
        let Some(project) = &self.source.settings.project else { return };
        // Its own deployment decides its status.
        if *self.source.attempts.current.stage() == Stage::Deploying {
            return;
        }
        if let Ok(running) = self.sources.running(project, &self.source.attempts).await
            && running.origin != self.source.running.origin
        {
            self.source.running = running;
            let _ = self.reports.send(Report::of(&self.source));
        }
    }

    /// Stores what loading has repaired, and watches the deployment that the attempt now names.
    async fn store_repair(&mut self) {
        let Some(stored) = self.source.unrepaired.take() else { return };
        let repaired = std::mem::replace(&mut self.source.attempts, stored);
        self.is_settled = false;
        self.save(repaired).await;
    }

    async fn is_paused(&self) -> bool {
        let Some(project) = &self.source.settings.project else { return false };
        self.sources.running(project, &self.source.attempts).await.is_ok_and(|running| running.is_removed)
    }

    /// Stores the attempts if they changed, with an audit entry when a commit reaches an outcome. If that fails, the
    /// step is repeated later.
    async fn save(&mut self, attempts: Attempts) {
        let (old, name) = (&self.source.attempts, &self.source.name);
        if attempts == *old {
            return;
        }
        let (attempt, before) = (&attempts.current, &old.current);
        let (state, old_state) = (attempt.state().0, before.state().0);
        let is_outcome = matches!(state, SourceState::Synced | SourceState::Failed | SourceState::Waiting);
        let details = json!({ "commit": attempt.commit, "state": state, "deployment": attempt.deployment });
        let entry = (is_outcome && (state != old_state || attempt.commit != before.commit)).then(|| {
            self.api.caller.entry("source.sync", format!("source/{name}")).with(None, Some(details))
        });
        let had_failed = old_state == SourceState::Failed || old.unreachable.is_some();
        if !had_failed && (state == SourceState::Failed || attempts.unreachable.is_some()) {
            tracing::warn!("the Git source {name} failed; see muster sources show {name}");
        }
        if let Err(error) = self.sources.save(self.source.key(), &attempts, entry).await {
            tracing::warn!(error = %error_chain(&error), "cannot store the status of the Git source {name}");
            return;
        }
        self.source.attempts = attempts;
        let _ = self.reports.send(Report::of(&self.source));
        self.source.control.stored.notify_one();
    }
}
