//! Decides the next step of a source. Pure. It keeps these rules:
//!
//! - It follows the newest commit on the branch that has passed CI and is newer than all that it has tried.
//! - While it is paused, it deploys only the commit that a person has given it.
//! - A commit that does not run yet is applied only just after its checks have passed, or if a person has waived them.
//!   A preview waits only until they have ended.
//! - A fork's commit is not even planned until a person has approved that very commit.
//! - A commit that has an outcome is tried again only on request, or with new variables or settings.
//! - The synced commit is the newest that has taken effect and was not seen to fail.

use hosting_model::hosting::{Risk, RiskKind};
use hosting_model::states::SourcePhase;
use model::RunningTime;

use super::{Attempt, Attempts, Pause, Pin, Question, Stage};
use crate::ci::{self, Ci, CiState};
use crate::configs::AppliedConfigs;
use crate::forge::ForgeError;
use crate::forge::checks::Check;
use crate::git::{LogEntry, Tip};
use crate::running::Running;
use crate::services::AppliedServices;
use crate::{SyncError, SyncRequest};

/// What a source's settings demand of a commit.
#[derive(Default)]
pub(crate) struct Rules<'a> {
    /// `None` unless the source waits for CI.
    pub(crate) required_checks: Option<&'a [String]>,
    pub(crate) is_preview: bool,
    pub(crate) is_fork: bool,
}

/// The commit that [`choose`] has picked, and what else is known at a poll.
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
    /// The answer to [`Choice::ReadHistory`].
    Listed {
        history: &'a [LogEntry],
        has_services: bool,
    },
    /// The answer to [`Choice::AskCi`].
    Surveyed {
        commit: &'a str,
        answer: Result<Vec<Check>, ForgeError>,
    },
    /// The repository has answered.
    Polled(Poll<'a>),
    /// The branch may have moved since the poll.
    Fetched {
        commit: String,
        subject: String,
        request: Option<&'a SyncRequest>,
    },
    /// The forge's answer to [`Action::AskCi`].
    Checked(Result<Vec<Check>, ForgeError>, Task),
    /// A task has begun to wait.
    Waits(SourcePhase),
    /// Only the deployment is left to do.
    Prepared {
        has_waited: bool,
    },
    /// Its deployment or rollouts have started, or there was nothing to do.
    Applied,
    /// A task has not succeeded.
    Stopped(SyncError),
    /// What the watched deployment or rollouts have come to. A source is paused while its project is removed.
    Observed {
        stage: Stage,
        deployment: Option<String>,
        is_paused: bool,
    },
    /// This later deployment has made the failed commit run.
    Repaired(String),
    /// By this user.
    Discarded(String),
    /// By this user.
    Paused(String),
    /// A user has given it a commit, perhaps after rolling the current one back by hand.
    Pinned {
        by: String,
        pin: Pin,
        is_undone: bool,
    },
    Resumed,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Choice {
    /// Read the history of the branch, and choose again.
    ReadHistory,
    /// Ask the forge about this commit's checks, and choose again at the same `now`.
    AskCi(String),
    Follow(String),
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

/// Picks the commit to follow, given the tip of the branch.
pub(crate) fn choose(
    attempts: &mut Attempts,
    tip: &str,
    request: Option<&SyncRequest>,
    rules: &Rules<'_>,
    now: RunningTime,
) -> Choice {
    attempts.tip = Some(tip.to_owned());
    if attempts.pause.is_some() {
        return Choice::Follow(attempts.pin().map_or(tip, |pin| pin.commit.as_str()).to_owned());
    }
    // A person who asks for a sync wants the branch as it is.
    if request.is_some_and(|request| request.is_repeated) {
        attempts.rolled_back = None;
    }
    let choice = if rules.required_checks.is_some() && !rules.is_preview {
        choose_by_ci(attempts, tip, request, now)
    } else {
        attempts.backlog.clear();
        Choice::Follow(tip.to_owned())
    };
    match (&choice, attempts.synced_commit()) {
        (Choice::Follow(commit), Some(running)) if attempts.rolled_back.as_ref() == Some(commit) => {
            Choice::Follow(running.clone())
        }
        _ => choice,
    }
}

fn choose_by_ci(attempts: &Attempts, tip: &str, request: Option<&SyncRequest>, now: RunningTime) -> Choice {
    let Attempts { backlog, current, .. } = attempts;
    if backlog.listed_at.as_deref() != Some(tip) {
        return Choice::ReadHistory;
    }
    // The attempt asks about its own commit, and there is nothing else to choose.
    if let [only] = backlog.candidates.as_slice()
        && current.commit.as_ref() == Some(&only.commit)
    {
        return Choice::Follow(only.commit.clone());
    }
    let waived = request.filter(|request| ci::risk(&request.commit, "").is_among(&request.approved));
    for candidate in &backlog.candidates {
        if waived.is_some_and(|request| request.commit == candidate.commit) {
            return Choice::Follow(candidate.commit.clone());
        }
        if candidate.is_discarded {
            continue;
        }
        if candidate.is_due(now) {
            return Choice::AskCi(candidate.commit.clone());
        }
        if candidate.ci.state == CiState::Cleared {
            return Choice::Follow(candidate.commit.clone());
        }
    }
    // A commit that has passed does not give way to one that may never pass.
    let is_under_way = matches!(
        current.stage,
        Stage::Preparing { .. } | Stage::Held(_) | Stage::Refused { retry: true, .. } | Stage::Deploying
    );
    if let Some(base) =
        backlog.base.as_ref().filter(|base| is_under_way && current.commit.as_ref() == Some(*base))
    {
        return Choice::Follow(base.clone());
    }
    // No result will come for a commit that skips CI, so waiting for it would only end in a question.
    let awaited = backlog.candidates.iter().find(|candidate| !candidate.is_skipped());
    let commit = awaited.map(|candidate| candidate.commit.as_str()).or(backlog.base.as_deref());
    Choice::Follow(commit.unwrap_or(tip).to_owned())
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
        Event::Checked(answer, task) => return checked(attempts, answer, task, rules, now),
        Event::Listed { history, has_services } => {
            let applied = attempts.applied_commit().or(attempts.synced_commit()).cloned();
            attempts.backlog.list(history, applied.as_ref(), has_services, now);
        }
        Event::Surveyed { commit, answer } => {
            if let Some(candidate) = attempts.backlog.find_mut(commit) {
                candidate.asked_at = Some(now);
                candidate.ci.observe(answer, rules.required_checks.unwrap_or_default(), now);
            }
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
            if let Some(candidate) = attempts.backlog.find_mut(attempt.commit.as_deref().unwrap_or_default())
            {
                candidate.is_discarded = true;
            }
        }
        Event::Paused(by) => {
            attempts.backlog.clear();
            attempts.pause = Some(Pause { by, since: now, pin: None });
        }
        Event::Pinned { by, pin, is_undone } => {
            pinned(attempts, Pause { by, since: now, pin: Some(pin) }, is_undone)
        }
        Event::Resumed => attempts.pause = None,
    }
    Action::Wait
}

fn pinned(attempts: &mut Attempts, pause: Pause, is_undone: bool) {
    let last = attempts.current.clone();
    let has_failed = matches!(last.stage, Stage::Failed { is_rolled_back: true, .. });
    // Only the branch's own last commit could come back by itself.
    if (is_undone || has_failed)
        && attempts.backlog.tried.iter().all(|tried| last.commit.as_ref() == Some(tried))
    {
        attempts.rolled_back.clone_from(&last.commit);
    }
    attempts.backlog.clear();
    attempts.pause = Some(pause);
    if attempts.pin().map(|pin| &pin.commit) != last.commit.as_ref() {
        attempts.begin(Attempt { branch: last.branch, ..Attempt::default() });
    }
}

fn checked(
    attempts: &mut Attempts,
    answer: Result<Vec<Check>, ForgeError>,
    task: Task,
    rules: &Rules<'_>,
    now: RunningTime,
) -> Action {
    let (attempt, required) = (&mut attempts.current, rules.required_checks.unwrap_or_default());
    let ci = attempt.ci.get_or_insert_with(|| Ci::new(now));
    let Some(reason) = ci.observe(answer, required, now) else { return run(attempts, task, rules, now) };
    if rules.is_preview {
        if ci.has_ended(now) {
            ci.state = CiState::Cleared;
            return run(attempts, task, rules, now);
        }
        // A check that has failed does not decide anything.
        ci.state = CiState::Running;
    }
    let risks = vec![ci::risk(attempt.commit.as_deref().unwrap_or_default(), &reason)];
    let question = Question { risks, waiting_since: Some(ci.since), exceeds_scope: false };
    end(attempts, Stage::AwaitingCi(question))
}

/// Begins an attempt if the tip is new, if its last attempt did not finish, or on request.
fn polled(attempts: &mut Attempts, poll: Poll<'_>) -> Action {
    attempts.unreachable = None;
    if attempts.is_halted() {
        return Action::Wait;
    }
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
    let surveyed = attempts.backlog.find(&poll.tip.commit).map(|candidate| candidate.ci.clone());
    let attempt = Attempt {
        commit: Some(poll.tip.commit.clone()),
        branch: Some(poll.tip.branch.clone()),
        variables: poll.variables.clone(),
        is_repeated: is_same && last.is_repeated && last.question().is_some(),
        ci: if is_same { last.ci.clone() } else { surveyed },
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
    // New settings do not ask again about what already runs. A fork's commit has a person's approval instead.
    if rules.required_checks.is_some() && !attempts.runs() && !rules.is_fork {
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
    // A commit that a person gave is no step along the branch.
    if attempts.pause.is_none() && !attempts.runs() {
        attempts.backlog.note_tried(attempts.current.commit.as_deref().unwrap_or_default());
        attempts.rolled_back = None;
    }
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
