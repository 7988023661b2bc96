//! Decides the next step of a source. Pure. It keeps four rules:
//!
//! - A commit that does not run yet is applied only just after its checks have passed, or if a person has waived them.
//! - A fork's commit is not even planned until a person has approved that very commit.
//! - A commit that has an outcome is tried again only on request, or with new variables or settings.
//! - The synced commit is the newest that has taken effect and was not seen to fail.

use hosting_model::hosting::{Risk, RiskKind};
use hosting_model::states::SourcePhase;
use model::RunningTime;

use super::{Attempt, Attempts, Question, Stage};
use crate::ci::{self, Ci, CiState};
use crate::configs::AppliedConfigs;
use crate::forge::ForgeError;
use crate::forge::checks::Check;
use crate::git::Tip;
use crate::running::Running;
use crate::services::AppliedServices;
use crate::{SyncError, SyncRequest};

/// What a source's settings demand of a commit.
pub(crate) struct Rules<'a> {
    /// `None` unless the source waits for CI.
    pub(crate) required_checks: Option<&'a [String]>,
    pub(crate) is_fork: bool,
}

/// The tip of the branch, and what else is known at a poll.
pub(crate) struct Poll<'a> {
    pub(crate) tip: &'a Tip,
    pub(crate) variables: Option<String>,
    pub(crate) has_new_variables: bool,
    pub(crate) request: Option<&'a SyncRequest>,
    pub(crate) running: &'a Running,
    /// Whether the deployment of the applied commit is done.
    pub(crate) is_deployed: bool,
}

pub(crate) enum Event<'a> {
    /// Why the poll failed.
    Unreachable(String),
    /// The repository has answered.
    Polled(Poll<'a>),
    /// The branch may have moved since the poll.
    Fetched { commit: String, subject: String, request: Option<&'a SyncRequest> },
    /// The forge's answer to [`Action::AskCi`].
    Checked(Result<Vec<Check>, ForgeError>, Task),
    /// A task has begun to wait.
    Waits(SourcePhase),
    /// Only the deployment is left to do.
    Prepared { has_waited: bool },
    /// Its deployment or rollouts have started, or there was nothing to do.
    Applied,
    /// A task has not succeeded.
    Stopped(SyncError),
    /// What the watched deployment or rollouts have come to. A source is paused while its project is removed.
    Observed { stage: Stage, deployment: Option<String>, is_paused: bool },
    /// This later deployment has made the failed commit run.
    Repaired(String),
    /// By this user.
    Discarded(String),
}

#[derive(Debug, PartialEq)]
pub(crate) enum Action {
    /// Until the next event.
    Wait,
    /// An attempt has begun. Unless it `is_new`, it is a retry, which is not shown until it waits or has an outcome.
    Fetch { is_new: bool, undoes_overrides: bool },
    /// Ask the forge about the checks, before this task.
    AskCi(Task),
    /// Start this task.
    Run(Task),
    /// Poll again at once, with the same request.
    Restart,
    /// The attempt has an outcome, and these builds are to be cancelled.
    End(Vec<String>),
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Task {
    /// Plan the commit, and get its images and data. Configurations need neither, and are applied at once.
    Prepare,
    /// Start the deployment.
    Deploy { plans_again: bool },
}

pub(crate) fn next(attempts: &mut Attempts, event: Event<'_>, rules: &Rules<'_>, now: RunningTime) -> Action {
    let attempt = &mut attempts.current;
    match event {
        Event::Polled(poll) => return polled(attempts, poll),
        Event::Fetched { commit, subject, request } => {
            if attempt.commit.as_ref() != Some(&commit) {
                attempt.ci = None;
                attempt.is_repeated = false;
            }
            if let Some(request) = request.filter(|request| request.commit == commit) {
                attempt.approved.clone_from(&request.approved);
                attempt.is_repeated |= request.is_repeated;
            }
            attempt.commit = Some(commit);
            attempt.subject = Some(subject);
            return require_ci(attempts, Task::Prepare, rules, now);
        }
        Event::Checked(answer, task) => {
            let ci = attempt.ci.get_or_insert_with(|| Ci::new(now));
            let Some(reason) = ci.observe(answer, rules.required_checks.unwrap_or_default(), now) else {
                return run(attempts, task, rules, now);
            };
            let risks = vec![ci::risk(attempt.commit.as_deref().unwrap_or_default(), &reason)];
            let question = Question { risks, waiting_since: Some(ci.since), exceeds_scope: false };
            return end(attempts, Stage::AwaitingCi(question));
        }
        // The checks and the project can have changed meanwhile.
        Event::Prepared { has_waited: true } => {
            return require_ci(attempts, Task::Deploy { plans_again: true }, rules, now);
        }
        Event::Prepared { has_waited: false } => return Action::Run(Task::Deploy { plans_again: false }),
        Event::Applied => return end(attempts, Stage::Deploying),
        Event::Stopped(error) => return stop(attempts, error, now),
        Event::Unreachable(reason) => attempts.unreachable = Some(reason),
        Event::Waits(phase) => attempt.stage = Stage::Preparing { step: Some(phase) },
        Event::Observed { stage, deployment, is_paused } => observed(attempts, stage, deployment, is_paused),
        Event::Repaired(deployment) => {
            attempt.stage = Stage::Synced;
            attempt.has_run = true;
            attempt.deployment = Some(deployment.clone());
            attempts.services.get_or_insert_default().deployment = Some(deployment);
        }
        Event::Discarded(user) => {
            attempt.stage = Stage::Superseded { reasons: vec![format!("{user} discarded this commit")] };
        }
    }
    Action::Wait
}

/// Begins an attempt if the tip is new, if its last attempt did not finish, or on request.
fn polled(attempts: &mut Attempts, poll: Poll<'_>) -> Action {
    attempts.unreachable = None;
    let last = &attempts.current;
    let is_same = last.commit.as_ref() == Some(&poll.tip.commit);
    let is_unfinished = match last.stage {
        Stage::Preparing { .. } => true,
        // It was passed over while its project was removed.
        Stage::Synced => poll.running.has_services && !attempts.runs(),
        _ => false,
    };
    let is_new = !is_same || is_unfinished || poll.has_new_variables;
    if !is_new && poll.request.is_none() && !last.is_retried() {
        // An earlier release did not record them.
        attempts.current.variables = last.variables.clone().or(poll.variables);
        return Action::Wait;
    }
    let undoes_overrides = poll.request.is_some_and(|request| match last.stage {
        // A paused source advises a sync, so that must work whatever was pushed meanwhile.
        _ if poll.running.is_removed => request.resumes,
        Stage::Synced | Stage::Superseded { .. } => request.is_repeated && request.commit == poll.tip.commit,
        _ => false,
    });
    let attempt = Attempt {
        commit: Some(poll.tip.commit.clone()),
        branch: Some(poll.tip.branch.clone()),
        variables: poll.variables.clone(),
        is_repeated: is_same && last.is_repeated && last.question().is_some(),
        ci: if is_same { last.ci.clone() } else { None },
        ..Attempt::default()
    };
    attempts.begin(attempt);
    note_late_success(attempts, &poll);
    if undoes_overrides {
        attempts.services = Some(AppliedServices::default());
        attempts.configs = AppliedConfigs::default();
    }
    Action::Fetch { is_new, undoes_overrides }
}

/// A commit's deployment can end after the source has turned to the next one.
fn note_late_success(attempts: &mut Attempts, poll: &Poll<'_>) {
    let Some(commit) = attempts.applied_commit() else { return };
    let runs = poll.running.origin.commit.as_ref().is_some_and(|running| running.id == *commit);
    if runs && poll.is_deployed && *commit != poll.tip.commit && attempts.synced_commit() != Some(commit) {
        let commit = Some(commit.clone());
        let deployment = attempts.applied_deployment().cloned();
        attempts.earlier.push(Attempt { commit, deployment, has_run: true, ..Attempt::default() });
    }
}

fn require_ci(attempts: &mut Attempts, task: Task, rules: &Rules<'_>, now: RunningTime) -> Action {
    // New settings do not ask again about what already runs.
    if rules.required_checks.is_some() && !attempts.runs() {
        let is_waived =
            attempts.approves(&ci::risk(attempts.current.commit.as_deref().unwrap_or_default(), ""));
        let ci = attempts.current.ci.get_or_insert_with(|| Ci::new(now));
        ci.is_waived |= is_waived;
        if !ci.is_waived {
            return Action::AskCi(task);
        }
        ci.state = CiState::Cleared;
    }
    run(attempts, task, rules, now)
}

fn run(attempts: &mut Attempts, task: Task, rules: &Rules<'_>, now: RunningTime) -> Action {
    let commit = attempts.current.commit.as_ref();
    match attempts.require_approval(fork_risks(rules, commit.map_or("", String::as_str)), false) {
        Err(error) if attempts.applied_commit() != commit => stop(attempts, error, now),
        _ => Action::Run(task),
    }
}

/// Each commit of a fork needs approval.
pub(crate) fn fork_risks(rules: &Rules<'_>, commit: &str) -> Vec<Risk> {
    let text =
        "the commit is from a fork or a bot; it would run on your hosts, with the variables of previews";
    if rules.is_fork { vec![RiskKind::ForkCommit.to(&[commit], text.to_owned())] } else { Vec::new() }
}

fn stop(attempts: &mut Attempts, error: SyncError, now: RunningTime) -> Action {
    let stage = match error {
        SyncError::Outdated => return Action::Restart,
        SyncError::Permanent(reason) => Stage::Refused { reasons: vec![reason], retry: false },
        SyncError::Temporary(reason) => Stage::Refused { reasons: vec![reason], retry: true },
        SyncError::NeedsApproval(question) => Stage::Held(Question { waiting_since: Some(now), ..question }),
    };
    end(attempts, stage)
}

fn end(attempts: &mut Attempts, stage: Stage) -> Action {
    attempts.current.stage = stage;
    // A commit whose checks are running may need the same images.
    match (&attempts.current.stage, &attempts.current.ci) {
        (Stage::AwaitingCi(_), Some(Ci { state: CiState::Running, .. })) => Action::End(Vec::new()),
        _ => Action::End(std::mem::take(&mut attempts.builds)),
    }
}

fn observed(attempts: &mut Attempts, stage: Stage, deployment: Option<String>, is_paused: bool) {
    if stage == Stage::Synced {
        attempts.current.has_run |= !is_paused;
    } else if deployment.is_some() {
        attempts.current.deployment = deployment;
        // It failed after it was done, so the commit that it replaced counts again.
        if attempts.current.stage == Stage::Synced {
            attempts.current.has_run = false;
            for earlier in &mut attempts.earlier {
                earlier.has_run &= earlier.deployment != attempts.current.deployment;
            }
        }
    }
    attempts.current.stage = stage;
}
