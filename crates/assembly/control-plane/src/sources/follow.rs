//! The task of one source: polls for a new commit, applies it, and watches the resulting deployment or rollouts. The
//! status is stored at each step, so a restart repeats an interrupted sync and keeps watching a running deployment.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use hosting_model::states::{SourceKind, SourceState};
use serde_json::json;
use server_base::http::caller::Caller;
use server_base::{clock, error_chain, lock};
use tokio::time::Instant;

use super::calls::{LocalApi, temporary};
use super::git::Git;
use super::settings::Credentials;
use super::{
    Approval, Attempt, Sources, Status, StoredSource, SyncControl, SyncError, configs, project, short_commit,
};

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
}

pub(super) async fn run(sources: Sources, api: Router, source: StoredSource) {
    let opened = Credentials::open(&sources.sealer, &source.row);
    let (Ok(credentials), Ok(caller)) = (opened, Caller::internal(format!("source/{}", source.row.name)))
    else {
        let text = "its credentials cannot be decrypted; remove the source and set it again".to_owned();
        let status = json!(Status { unreachable: Some(text), ..source.status.clone() }).to_string();
        let _ = sources.store.set_git_source_status(source.key(), status, None).await;
        return;
    };
    let control = sources.sync_control(&source);
    let mut task =
        SourceTask { sources, source, control, api: LocalApi { router: api, caller }, credentials };
    loop {
        let requested = {
            let mut activity = lock(&task.control.activity);
            activity.is_busy = activity.requested.is_some();
            activity.requested.take()
        };
        task.sync(requested).await;
        lock(&task.control.activity).is_busy = false;
        task.wait().await;
    }
}

impl SourceTask {
    /// Syncs the tip of the branch if it is new, if its last attempt did not finish, or on request.
    async fn sync(&mut self, requested: Option<Approval>) {
        let (settings, credentials) = (self.source.settings.clone(), self.credentials.clone());
        let mut status = self.source.status.clone();
        let connected = async {
            let git = Git::new(&self.sources.shared.directory, &settings, &credentials)?;
            Ok::<_, String>((git.head().await?, git))
        };
        let (head, git) = match connected.await {
            Ok(connected) => connected,
            Err(error) => return self.save(Status { unreachable: Some(error), ..status }).await,
        };
        lock(&self.control.activity).checked_at = Some(clock::now());
        status.unreachable = None;
        let is_new = status.commit.as_ref() != Some(&head) || status.state() == SourceState::Syncing;
        if !is_new && requested.is_none() && !status.retry {
            return self.save(status).await;
        }
        let Status { synced_commit, uploads, .. } = status;
        let mut status = Status { commit: Some(head.clone()), synced_commit, uploads, ..Status::default() };
        // A retry keeps the failed state until it has an outcome.
        if is_new {
            self.save(status.clone()).await;
        }
        let applied = self.apply(git, &head, &requested.unwrap_or_default(), &mut status).await;
        let (state, reasons) = match applied {
            Ok(()) => (SourceState::Deploying, Vec::new()),
            Err(SyncError::NeedsApproval(reasons)) => (SourceState::Waiting, reasons),
            Err(SyncError::Permanent(reason)) => (SourceState::Failed, vec![reason]),
            Err(SyncError::Temporary(reason)) => {
                status.retry = true;
                (SourceState::Failed, vec![reason])
            }
        };
        status.state = Some(state);
        status.reasons = reasons;
        self.save(status).await;
    }

    async fn apply(
        &self,
        git: Git<'_>,
        head: &str,
        approval: &Approval,
        status: &mut Status,
    ) -> Result<(), SyncError> {
        let permit = self.sources.shared.checkouts.acquire().await.map_err(temporary)?;
        let checkout = git.check_out(head).await?;
        status.commit = Some(checkout.commit.clone());
        status.subject = Some(checkout.subject.clone());
        let mut attempt = Attempt {
            api: &self.api,
            settings: &self.source.settings,
            message: format!("commit {}: {}", short_commit(&checkout.commit), checkout.subject),
            approved: if approval.commit == checkout.commit { &approval.reasons } else { &[] },
            status,
        };
        if self.source.settings.kind == SourceKind::Configs.as_str() {
            return configs::apply(&mut attempt, checkout).await;
        }
        let request = project::prepare(&mut attempt, checkout).await?;
        drop(permit);
        project::deploy(&mut attempt, request).await
    }

    /// Waits for the next poll, push hook or sync request, and meanwhile watches the commit's deployment or rollouts.
    async fn wait(&mut self) {
        let (started_at, control) = (Instant::now(), self.control.clone());
        let has_failed = self.source.status.retry || self.source.status.unreachable.is_some();
        let period = match self.source.settings.poll_seconds {
            0 if has_failed => RETRY_DELAY,
            0 => Duration::MAX,
            seconds => Duration::from_secs(seconds.into()),
        };
        loop {
            self.observe().await;
            tokio::time::sleep(MIN_POLL_INTERVAL).await;
            let Some(remaining) = period.checked_sub(started_at.elapsed()) else { return };
            let pause = if self.is_watching() {
                (started_at.elapsed() / 10).min(MAX_WATCH_INTERVAL)
            } else {
                RETRY_DELAY
            };
            if tokio::time::timeout(remaining.min(pause), control.wake.notified()).await.is_ok() {
                return;
            }
        }
    }

    /// Whether to poll a deployment or rollout. A stopped rollout can be resumed, so it is still watched.
    fn is_watching(&self) -> bool {
        let status = &self.source.status;
        status.state == Some(SourceState::Deploying)
            || (status.state == Some(SourceState::Failed) && !status.assignments.is_empty())
    }

    async fn observe(&mut self) {
        if !self.is_watching() {
            return;
        }
        let mut status = self.source.status.clone();
        let outcome = match &status.deployment {
            Some(id) => project::outcome(&self.api, id).await,
            None => configs::outcome(&self.api, &status.assignments).await,
        };
        let Ok((state, reasons)) = outcome else { return };
        status.state = Some(state);
        status.reasons = reasons;
        if state == SourceState::Synced {
            status.synced_commit.clone_from(&status.commit);
        }
        self.save(status).await;
    }

    /// Stores the status if it changed, with an audit entry when a commit reaches an outcome. If that fails, the step
    /// is repeated later.
    async fn save(&mut self, status: Status) {
        let (old, name) = (&self.source.status, &self.source.row.name);
        if status == *old {
            return;
        }
        let is_outcome =
            matches!(status.state, Some(SourceState::Synced | SourceState::Failed | SourceState::Waiting));
        let entry = (is_outcome && (status.state, &status.commit) != (old.state, &old.commit)).then(|| {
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
            Ok(()) => self.source.status = status,
            Err(error) => {
                tracing::warn!(error = %error_chain(&error), "cannot store the status of the Git source {name}")
            }
        }
    }
}
