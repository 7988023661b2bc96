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
    description: Option<String>,
}

impl Status {
    fn check(&self) -> Check {
        let state = match self.state.as_str() {
            "pending" => CheckState::Running,
            // Forgejo and older versions of Gitea have only this fixed text for a job that did not run.
            "success" if self.description.as_deref() == Some("Has been skipped") => CheckState::Skipped,
            "success" => CheckState::Passed,
            "skipped" | "warning" => CheckState::Skipped,
            _ => CheckState::Failed,
        };
        Check::new(&self.context, state)
    }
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
    fn check_in(&self, workflow: &Self) -> Check {
        let mut check = self.check();
        if check.state == CheckState::Failed && workflow.ended_as("success") {
            check.state = CheckState::Skipped;
        }
        check
    }

    fn is_test(&self) -> bool {
        self.event.as_deref().is_some_and(|event| EVENTS.contains(&event))
    }

    fn has_job(&self, check_run: &Self) -> bool {
        check_run.check_suite.as_ref().is_some_and(|suite| self.check_suite_id == Some(suite.id))
    }

    fn ended_as(&self, conclusion: &str) -> bool {
        self.conclusion.as_deref() == Some(conclusion)
    }
}

/// The latest commit status of each context.
pub(super) async fn statuses(forge: &Forge, commit: &str) -> Result<Vec<Check>, ForgeError> {
    let all: Vec<Status> = forge.list(&format!("/commits/{commit}/status"), Some("statuses")).await?;
    Ok(all.iter().filter(|status| !status.context.starts_with(OWN_PREFIX)).map(Status::check).collect())
}

/// A job that needs another has no check run until that one has ended, so only its workflow shows that more is to come.
pub(super) async fn checks(
    forge: &Forge,
    commit: &str,
    branch: &str,
    required: &[String],
) -> Result<Vec<Check>, ForgeError> {
    // A fine-grained token cannot read them.
    let check_runs =
        match forge.list::<Run>(&format!("/commits/{commit}/check-runs"), Some("check_runs")).await {
            Err(ForgeError::Forbidden) => None,
            listed => Some(listed?),
        };
    let mut checks = statuses(forge, commit).await?;
    let runs: Vec<Run> =
        forge.list(&format!("/actions/runs?head_sha={commit}"), Some("workflow_runs")).await?;
    let of_other_apps = check_runs.iter().flatten().filter(|job| !runs.iter().any(|run| run.has_job(job)));
    checks.extend(of_other_apps.map(Run::check));
    let (tests, others): (Vec<&Run>, Vec<&Run>) = runs.iter().partition(|run| run.is_test());
    let tests = latest(&tests, branch);
    checks.extend(tests.iter().map(|run| run.check()));
    if check_runs.is_some() || !unmatched(required, &checks).is_empty() {
        checks.extend(jobs(forge, &tests, check_runs.as_deref()).await?);
    }

    // The runs of other events, such as CodeQL's, count only under a required name that nothing else has.
    let wanted = unmatched(required, &checks);
    if !wanted.is_empty() {
        let others = latest(&others, branch);
        let mut named = jobs(forge, &others, check_runs.as_deref()).await?;
        named.extend(others.iter().map(|run| run.check()));
        named.retain(|check| wanted.iter().any(|pattern| check.matches(pattern)));
        checks.extend(named);
    }
    Ok(checks)
}

fn unmatched<'a>(required: &'a [String], checks: &[Check]) -> Vec<&'a String> {
    required.iter().filter(|pattern| !checks.iter().any(|check| check.matches(pattern))).collect()
}

/// The jobs of these runs. Without the commit's check runs, that takes a request for each.
async fn jobs(forge: &Forge, runs: &[&Run], check_runs: Option<&[Run]>) -> Result<Vec<Check>, ForgeError> {
    let mut checks = Vec::new();
    for run in runs {
        if let Some(check_runs) = check_runs {
            checks.extend(check_runs.iter().filter(|job| run.has_job(job)).map(|job| job.check_in(run)));
        } else {
            let jobs: Vec<Run> = forge.list(&format!("/actions/runs/{}/jobs", run.id), Some("jobs")).await?;
            checks.extend(jobs.iter().map(|job| job.check_in(run)));
        }
    }
    Ok(checks)
}

/// The runs that no other has replaced. A push and a pull request can run different jobs of one workflow, so both count.
fn latest<'a>(runs: &[&'a Run], branch: &str) -> Vec<&'a Run> {
    let is_on_branch = |run: &Run| run.head_branch.as_deref() == Some(branch);
    let replaces = |new: &Run, old: &Run| {
        if is_on_branch(new) != is_on_branch(old) {
            return is_on_branch(new);
        }
        new.id > old.id && (new.event == old.event || old.ended_as("cancelled"))
    };
    let is_replaced =
        |old: &Run| runs.iter().any(|new| new.workflow_id == old.workflow_id && replaces(new, old));
    runs.iter().copied().filter(|run| !is_replaced(run)).collect()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_that_forgejo_skipped_has_not_passed() {
        for (description, expected) in [
            (json!("Has been skipped"), CheckState::Skipped),
            (json!("Successful in 12s"), CheckState::Passed),
            (json!(null), CheckState::Passed),
        ] {
            let status =
                json!({ "context": "ci / image (push)", "status": "success", "description": description });
            assert_eq!(serde_json::from_value::<Status>(status).unwrap().check().state, expected);
        }
    }
}
