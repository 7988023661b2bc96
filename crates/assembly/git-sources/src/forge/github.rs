//! GitHub's API, and Gitea's, which has the same paths for statuses.

use hosting_model::states::CheckState;
use http::Method;
use serde::Deserialize;
use serde_json::json;

use super::checks::Check;
use super::{CommitStatus, Forge, ForgeError, OWN_PREFIX, StatusState};

/// The events whose workflows test a commit. Others, such as a schedule, merely run at the branch's tip.
const EVENTS: [&str; 3] = ["push", "pull_request", "merge_group"];

#[derive(Deserialize)]
struct Status {
    context: String,
    /// Gitea calls it `status`.
    #[serde(alias = "status")]
    state: String,
}

/// A check run, a workflow run or a job.
#[derive(Deserialize)]
struct Run {
    id: u64,
    name: Option<String>,
    /// `None` until it has ended.
    conclusion: Option<String>,
    /// Only a check run has it.
    check_suite: Option<Suite>,
    /// Only a workflow run has these.
    check_suite_id: Option<u64>,
    workflow_id: Option<u64>,
    event: Option<String>,
    head_branch: Option<String>,
}

#[derive(Deserialize)]
struct Suite {
    id: u64,
}

impl Run {
    fn check(&self) -> Check {
        let state = match self.conclusion.as_deref() {
            // A fork's run waits like this until a maintainer allows it.
            None | Some("action_required") => CheckState::Running,
            Some("success") => CheckState::Passed,
            Some("skipped" | "neutral") => CheckState::Skipped,
            Some(_) => CheckState::Failed,
        };
        Check::new(self.name.as_deref().unwrap_or("workflow"), state)
    }

    /// A job with `continue-on-error` fails, and its workflow succeeds all the same.
    fn check_in(&self, workflow: Option<&Self>) -> Check {
        let mut check = self.check();
        if check.state == CheckState::Failed && workflow.is_some_and(|run| run.ended_as("success")) {
            check.state = CheckState::Skipped;
        }
        check
    }

    fn ended_as(&self, conclusion: &str) -> bool {
        self.conclusion.as_deref() == Some(conclusion)
    }
}

/// The latest commit status of each context.
pub(super) async fn statuses(forge: &Forge, commit: &str) -> Result<Vec<Check>, ForgeError> {
    let all: Vec<Status> = forge.list(&format!("/commits/{commit}/status"), Some("statuses")).await?;
    let check = |status: &Status| {
        let state = match status.state.as_str() {
            "pending" => CheckState::Running,
            "success" => CheckState::Passed,
            "skipped" | "warning" => CheckState::Skipped,
            _ => CheckState::Failed,
        };
        Check::new(&status.context, state)
    };
    Ok(all.iter().filter(|status| !status.context.starts_with(OWN_PREFIX)).map(check).collect())
}

/// A job that needs another has no check run until that one has ended, so only its workflow shows that more is to come.
pub(super) async fn checks(
    forge: &Forge,
    commit: &str,
    branch: &str,
    required: &[String],
) -> Result<Vec<Check>, ForgeError> {
    // A rate limit can look like a missing permission. The next request tells them apart.
    let check_runs =
        match forge.list::<Run>(&format!("/commits/{commit}/check-runs"), Some("check_runs")).await {
            Err(ForgeError::Forbidden) => None,
            listed => Some(listed?),
        };
    let mut checks = statuses(forge, commit).await?;
    let runs: Vec<Run> =
        forge.list(&format!("/actions/runs?head_sha={commit}"), Some("workflow_runs")).await?;
    let workflows = counted(&runs, branch);
    checks.extend(workflows.iter().map(|run| run.check()));
    if let Some(check_runs) = check_runs {
        for job in check_runs {
            let suite = job.check_suite.as_ref().map(|suite| suite.id);
            let workflow = runs.iter().find(|run| suite.is_some() && run.check_suite_id == suite);
            if workflow.is_none_or(|own| workflows.iter().any(|run| run.id == own.id)) {
                checks.push(job.check_in(workflow));
            }
        }
    // A fine-grained token cannot read checks. It can read the jobs of workflows.
    } else if !required.iter().all(|pattern| checks.iter().any(|check| check.matches(pattern))) {
        for run in workflows {
            let jobs: Vec<Run> = forge.list(&format!("/actions/runs/{}/jobs", run.id), Some("jobs")).await?;
            checks.extend(jobs.iter().map(|job| job.check_in(Some(run))));
        }
    }
    Ok(checks)
}

/// The runs that no other has replaced. A push and a pull request can run different jobs of one workflow, so both count.
fn counted<'a>(runs: &'a [Run], branch: &str) -> Vec<&'a Run> {
    let is_test = |run: &&Run| run.event.as_deref().is_some_and(|event| EVENTS.contains(&event));
    let is_on_branch = |run: &Run| run.head_branch.as_deref() == Some(branch);
    let replaces = |new: &Run, old: &Run| {
        if is_on_branch(new) != is_on_branch(old) {
            return is_on_branch(new);
        }
        new.id > old.id && (new.event == old.event || old.ended_as("cancelled"))
    };
    let is_replaced = |old: &Run| {
        runs.iter().filter(is_test).any(|new| new.workflow_id == old.workflow_id && replaces(new, old))
    };
    runs.iter().filter(is_test).filter(|run| !is_replaced(run)).collect()
}

pub(super) async fn post_status(forge: &Forge, status: &CommitStatus<'_>) -> Result<(), ForgeError> {
    let state = match status.state {
        StatusState::Waiting | StatusState::Running => "pending",
        StatusState::Success => "success",
        StatusState::Failure => "failure",
        StatusState::Cancelled => "error",
    };
    let context = format!("{OWN_PREFIX}{}", status.context);
    let body = json!({ "state": state, "context": context, "description": status.description, "target_url": status.link });
    forge.request(Method::POST, &format!("/statuses/{}", status.commit), Some(&body)).await.map(drop)
}
