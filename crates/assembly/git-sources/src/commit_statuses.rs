//! Tells the forge what became of each commit. It runs beside the source's task and has its own stored state, so a slow
//! forge delays nothing else. Its texts are fixed: a repository can be public.

use std::time::Duration;

use hosting_model::hosting::DeploymentState;
use hosting_model::states::SourcePhase;
use model::RunningTime;
use serde::{Deserialize, Serialize};
use serde_json::json;
use server_base::{clock, error_chain, lock};
use tokio::sync::mpsc;

use super::calls::LocalApi;
use super::follow::SourceTask;
use super::forge::{CommitStatus, Forge, Posted, StatusState};
use super::running::ManualRollback;
use super::{StoredSource, project};

const RETRY_DELAYS: (Duration, Duration) = (Duration::from_secs(5), Duration::from_mins(5));
/// How long after a commit was first seen its CI may still be about to start.
const CI_START: Duration = Duration::from_mins(10);
/// How many commits are kept, to be posted when a forge is back or to be marked as rolled back.
const MAX_COMMITS: usize = 50;
const CLOSE_ATTEMPTS: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum CommitOutcome {
    Deploying,
    NeedsApproval,
    Done,
    Failed,
    RolledBack,
    Replaced,
}

impl CommitOutcome {
    /// `None` while there is nothing to say, as before its checks have passed.
    fn of(source: &StoredSource) -> Option<Self> {
        let attempt = &source.attempts.current;
        if source.attempts.runs() {
            // It runs, whatever becomes of new settings, until an operator rolls it back.
            return Some(if source.is_undone() { Self::RolledBack } else { Self::Done });
        }
        match attempt.state().1 {
            SourcePhase::Fetching | SourcePhase::WaitingForCi | SourcePhase::CiFailed => None,
            SourcePhase::RolledBack => Some(Self::RolledBack),
            SourcePhase::Failed => Some(Self::Failed),
            _ if source.attempts.state().1 == SourcePhase::Paused => Some(Self::Replaced),
            SourcePhase::WaitingForApproval => Some(Self::NeedsApproval),
            SourcePhase::Synced | SourcePhase::Superseded => Some(Self::Replaced),
            _ => Some(Self::Deploying),
        }
    }

    const fn status(self) -> (StatusState, &'static str) {
        match self {
            Self::Deploying => (StatusState::Running, "Deploying"),
            Self::NeedsApproval => (StatusState::Waiting, "Waiting for approval"),
            Self::Done => (StatusState::Success, "Deployed"),
            Self::Failed => (StatusState::Failure, "Failed"),
            Self::RolledBack => (StatusState::Failure, "Rolled back"),
            Self::Replaced => (StatusState::Cancelled, "Not deployed: it was replaced or skipped"),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Commit {
    id: String,
    branch: String,
    since: RunningTime,
    deployment: Option<String>,
    rollout: Option<String>,
    outcome: Option<CommitOutcome>,
    posted: Option<CommitOutcome>,
    /// Whether its deployment goes on after the source has turned to a newer commit.
    is_followed: bool,
}

/// A source's state, as the forge is to see it.
pub(super) struct Report {
    commit: Option<Commit>,
    rollback: Option<ManualRollback>,
}

impl Report {
    pub(super) fn of(source: &StoredSource) -> Self {
        Self { commit: Commit::of(source), rollback: source.running.manual_rollback() }
    }
}

/// The newest commit is the last.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
struct Commits(Vec<Commit>);

impl Commits {
    fn update(&mut self, report: Report) {
        if let Some(commit) = report.commit {
            self.set_newest(commit);
        }
        if let Some(rollback) = report.rollback {
            self.roll_back(&rollback);
        }
    }

    /// Marks the commits that a rollback has undone, apart from the newest, which its attempt speaks for.
    fn roll_back(&mut self, rollback: &ManualRollback) {
        let position = |id: &String| self.0.iter().position(|commit| commit.id == *id);
        let Some(last) = position(&rollback.from) else { return };
        let first = rollback.to.as_ref().and_then(position).map_or(last, |target| (target + 1).min(last));
        let end = (last + 1).min(self.0.len() - 1);
        for commit in self.0.iter_mut().take(end).skip(first) {
            if commit.outcome == Some(CommitOutcome::Done) {
                commit.outcome = Some(CommitOutcome::RolledBack);
                commit.is_followed = false;
            }
        }
    }

    fn set_newest(&mut self, commit: Commit) {
        match self.0.last_mut() {
            Some(newest) if newest.id == commit.id => {
                if commit.outcome.is_some() {
                    *newest = Commit { since: newest.since, posted: newest.posted, ..commit };
                }
            }
            left => {
                left.into_iter().for_each(Commit::leave_behind);
                self.0.retain(|earlier| earlier.id != commit.id);
                self.0.push(commit);
            }
        }
    }

    /// Forgets the earlier commits about which all has been said.
    fn prune(&mut self) {
        let Some(newest) = self.0.pop() else { return };
        self.0.retain(|commit| commit.is_open() || commit.outcome == Some(CommitOutcome::Done));
        self.0.drain(..self.0.len().saturating_sub(MAX_COMMITS));
        self.0.push(newest);
    }
}

impl Commit {
    /// The source's current attempt.
    fn of(source: &StoredSource) -> Option<Self> {
        let attempt = &source.attempts.current;
        Some(Self {
            id: attempt.commit.clone()?,
            branch: source.branch().clone(),
            since: clock::now(),
            deployment: attempt.deployment.clone(),
            rollout: attempt.assignments.first().map(|(id, _)| id.clone()),
            outcome: CommitOutcome::of(source),
            posted: None,
            is_followed: false,
        })
    }

    fn leave_behind(&mut self) {
        // After a rollback by hand, its deployment still counts as done.
        self.is_followed = self.deployment.is_some() && self.outcome != Some(CommitOutcome::RolledBack);
        if !self.is_followed {
            self.abandon();
        }
    }

    fn abandon(&mut self) {
        self.is_followed = false;
        if matches!(self.outcome, Some(CommitOutcome::Deploying | CommitOutcome::NeedsApproval)) {
            self.outcome = Some(CommitOutcome::Replaced);
        }
    }

    fn is_open(&self) -> bool {
        self.is_followed || self.outcome != self.posted
    }

    async fn follow_deployment(&mut self, api: &LocalApi) {
        let Ok(deployment) = project::deployment(api, self.deployment.as_deref()).await else { return };
        let state = deployment.as_ref().and_then(|deployment| DeploymentState::of(&deployment.state));
        self.outcome = match state {
            Some(DeploymentState::Running | DeploymentState::RollingBack) => Some(CommitOutcome::Deploying),
            Some(DeploymentState::Done) => Some(CommitOutcome::Done),
            Some(DeploymentState::RolledBack) => Some(CommitOutcome::RolledBack),
            Some(DeploymentState::Failed) => Some(CommitOutcome::Failed),
            _ if self.outcome == Some(CommitOutcome::Deploying) => Some(CommitOutcome::Replaced),
            _ => self.outcome,
        };
        self.is_followed =
            state != Some(DeploymentState::Failed) && deployment.as_ref().is_some_and(project::can_change);
    }
}

/// `changes` has each attempt that the source stores.
pub(super) async fn run(task: &SourceTask, mut changes: mpsc::UnboundedReceiver<Report>) {
    let Some(forge) = &task.forge else { return };
    if !task.source.is_preview() && task.source.attempts.token_expires_at.is_none() {
        forge.probe_token().await;
    }
    let mut commits = load(task).await;
    let mut stored = commits.clone();
    let (shortest, longest) = RETRY_DELAYS;
    let mut delay = shortest;
    loop {
        tokio::select! {
            biased;
            Some(change) = changes.recv() => {
                commits.update(change);
                delay = shortest;
            }
            () = tokio::time::sleep(delay), if commits.0.iter().any(Commit::is_open) => {
                delay = (delay * 3 / 2).min(longest);
            }
            else => return,
        }
        while let Ok(change) = changes.try_recv() {
            commits.update(change);
        }
        store(task, &commits, &mut stored).await;
        post(task, forge, &mut commits).await;
        commits.prune();
        store(task, &commits, &mut stored).await;
    }
}

/// Ends the pending statuses of a preview that is about to be removed. A forge that is down delays that only briefly.
pub(super) async fn close(task: &SourceTask) {
    let Some(forge) = &task.forge else { return };
    let mut commits = load(task).await;
    let mut stored = commits.clone();
    commits.0.iter_mut().for_each(Commit::abandon);
    for _ in 0..CLOSE_ATTEMPTS {
        post(task, forge, &mut commits).await;
        if !commits.0.iter().any(Commit::is_open) {
            break;
        }
        tokio::time::sleep(RETRY_DELAYS.0).await;
    }
    store(task, &commits, &mut stored).await;
}

async fn load(task: &SourceTask) -> Commits {
    let stored = task.sources.store.commit_statuses(task.source.name.clone()).await.ok().flatten();
    stored.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default()
}

async fn store(task: &SourceTask, commits: &Commits, stored: &mut Commits) {
    if commits == stored {
        return;
    }
    let name = &task.source.name;
    match task.sources.store.set_commit_statuses(name.clone(), json!(commits).to_string()).await {
        Ok(()) => stored.clone_from(commits),
        Err(error) => {
            tracing::warn!(error = %error_chain(&error), "cannot store the commit statuses of {name}")
        }
    }
}

async fn post(task: &SourceTask, forge: &Forge, commits: &mut Commits) {
    for commit in commits.0.iter_mut().rev() {
        if commit.is_followed {
            commit.follow_deployment(&task.api).await;
        }
        let Some(outcome) = commit.outcome.filter(|it| commit.posted != Some(*it)) else { continue };
        let posted = forge.post_status(&status(task, commit, outcome)).await;
        lock(&task.source.control.activity).forge_error = posted.as_ref().err().cloned();
        match posted {
            Ok(Posted::Now | Posted::Never) => commit.posted = Some(outcome),
            Ok(Posted::NotYet) => {}
            // For example, a forced push has removed the commit.
            Err(error) if error.is_permanent() => commit.posted = Some(outcome),
            Err(_) => return,
        }
    }
}

fn status<'a>(task: &SourceTask, commit: &'a Commit, outcome: CommitOutcome) -> CommitStatus<'a> {
    let source = &task.source;
    let (state, description) = outcome.status();
    let page = match (&commit.deployment, &commit.rollout) {
        (Some(id), _) => format!("/deployments/{id}"),
        (_, Some(id)) => format!("/assignments/{id}"),
        _ => "/sources".to_owned(),
    };
    CommitStatus {
        commit: &commit.id,
        branch: &commit.branch,
        context: source.preview.as_ref().map_or(source.name.clone(), |it| format!("{}/preview", it.parent)),
        state,
        description,
        link: format!("{}{page}", task.sources.console_url()),
        may_get_pipeline: clock::now().since(commit.since) < CI_START,
        is_preview: source.is_preview(),
    }
}

#[cfg(test)]
mod tests {
    use CommitOutcome::{Done, RolledBack};

    use super::*;

    fn report(id: &str, outcome: Option<CommitOutcome>, rollback: Option<ManualRollback>) -> Report {
        let commit = Commit {
            id: id.to_owned(),
            branch: "main".to_owned(),
            since: RunningTime(0),
            deployment: outcome.map(|_| id.to_owned()),
            rollout: None,
            outcome,
            posted: outcome,
            is_followed: false,
        };
        Report { commit: Some(commit), rollback }
    }

    #[test]
    fn a_rollback_by_hand_marks_each_commit_that_it_undoes_while_a_newer_one_waits() {
        let mut commits = Commits::default();
        for id in ["a", "b", "c"] {
            commits.update(report(id, Some(Done), None));
            commits.prune();
        }
        let rollback = ManualRollback { from: "c".to_owned(), to: Some("a".to_owned()) };
        commits.update(report("d", None, Some(rollback)));
        let outcomes: Vec<_> = commits.0.iter().map(|commit| commit.outcome).collect();
        assert_eq!(outcomes, [Some(Done), Some(RolledBack), Some(RolledBack), None]);
        assert!(commits.0[1..].iter().all(|commit| !commit.is_followed), "its deployment would say Deployed");
    }
}
