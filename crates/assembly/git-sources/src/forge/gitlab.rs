//! GitLab's API. A status there is a job in a pipeline. If the commit has none yet, GitLab creates one, and that
//! pipeline's success can let a merge request through whose real one fails.

use std::collections::BTreeMap;

use hosting_model::states::CheckState;
use http::{Method, StatusCode};
use serde::Deserialize;
use serde_json::json;

use super::checks::Check;
use super::{CommitStatus, Forge, ForgeError, OWN_PREFIX, Posted, StatusState};

/// The sources of pipelines that do not test a commit. GitLab leaves all but the first out of a branch's status too.
const NOT_CI: [&str; 9] = [
    "schedule",
    "webide",
    "ondemand_dast_scan",
    "ondemand_dast_validation",
    "security_orchestration_policy",
    "pipeline_execution_policy_schedule",
    "container_registry_push",
    "duo_workflow",
    "dependency_management_security_update",
];

#[derive(Deserialize)]
struct Pipeline {
    id: u64,
    #[serde(rename = "ref")]
    branch: String,
    #[serde(default)]
    source: String,
    #[serde(default)]
    status: String,
}

impl Pipeline {
    fn has_none_of(&self, jobs: &[Job]) -> bool {
        jobs.iter().all(|job| job.pipeline_id != Some(self.id))
    }
}

/// The latest pipeline of a branch, or else of any.
fn main_pipeline<'a>(pipelines: &'a [Pipeline], branch: &str) -> Option<&'a Pipeline> {
    pipelines.iter().max_by_key(|pipeline| (pipeline.branch == branch, pipeline.id))
}

#[derive(Deserialize)]
struct Job {
    id: u64,
    name: String,
    status: String,
    #[serde(default)]
    allow_failure: bool,
    pipeline_id: Option<u64>,
}

impl Job {
    fn check(&self) -> Check {
        let state = match self.status.as_str() {
            "success" => CheckState::Passed,
            "skipped" => CheckState::Skipped,
            _ if self.allow_failure => CheckState::Skipped,
            "failed" | "canceled" | "canceling" => CheckState::Failed,
            _ => CheckState::Running,
        };
        Check::new(&self.name, state)
    }
}

/// A job that starts another pipeline. By default, it succeeds as soon as that exists.
#[derive(Deserialize)]
struct Trigger {
    #[serde(flatten)]
    job: Job,
    downstream_pipeline: Option<Downstream>,
}

#[derive(Deserialize)]
struct Downstream {
    sha: String,
    status: String,
}

/// The state of each child pipeline, under the name of its trigger. No list of a commit has their jobs.
async fn children(forge: &Forge, commit: &str, parent: &Pipeline) -> Result<Vec<Check>, ForgeError> {
    let triggers: Vec<Trigger> = forge.list(&format!("/pipelines/{}/bridges", parent.id), None).await?;
    let check = |Trigger { job, downstream_pipeline }| {
        let child = downstream_pipeline.filter(|pipeline| pipeline.sha == commit)?;
        Some(Job { status: child.status, ..job }.check())
    };
    Ok(triggers.into_iter().filter_map(check).collect())
}

/// The pipelines that test the commit.
async fn pipelines(forge: &Forge, commit: &str) -> Result<Vec<Pipeline>, ForgeError> {
    let mut all: Vec<Pipeline> = forge.list(&format!("/pipelines?sha={commit}"), None).await?;
    all.retain(|pipeline| !NOT_CI.contains(&pipeline.source.as_str()));
    Ok(all)
}

pub(super) async fn checks(forge: &Forge, commit: &str, branch: &str) -> Result<Vec<Check>, ForgeError> {
    let (pipelines, jobs) = (pipelines(forge, commit).await?, jobs(forge, commit).await?);
    let mut checks = Vec::new();
    if let Some(pipeline) = main_pipeline(&pipelines, branch) {
        checks = children(forge, commit, pipeline).await?;
        // Its file is invalid.
        if pipeline.status == "failed" && pipeline.has_none_of(&jobs) {
            checks.push(Check::new("pipeline", CheckState::Failed));
        }
    }
    let mut latest = latest_jobs(jobs, branch, &pipelines);
    latest.retain(|job| checks.iter().all(|child| child.name != job.name));
    checks.extend(latest);
    Ok(checks)
}

async fn jobs(forge: &Forge, commit: &str) -> Result<Vec<Job>, ForgeError> {
    forge.list(&format!("/repository/commits/{commit}/statuses"), None).await
}

fn latest_jobs(mut jobs: Vec<Job>, branch: &str, pipelines: &[Pipeline]) -> Vec<Check> {
    let pipeline_of = |job: &Job| pipelines.iter().find(|pipeline| Some(pipeline.id) == job.pipeline_id);
    jobs.retain(|job| !job.name.starts_with(OWN_PREFIX));
    jobs.retain(|job| job.pipeline_id.is_none() || pipeline_of(job).is_some());
    jobs.sort_by_key(|job| (pipeline_of(job).is_some_and(|pipeline| pipeline.branch == branch), job.id));
    let by_name: BTreeMap<_, _> = jobs.iter().map(|job| (&job.name, job.check())).collect();
    by_name.into_values().collect()
}

pub(super) async fn post_status(forge: &Forge, status: &CommitStatus<'_>) -> Result<Posted, ForgeError> {
    // A preview's job would decide whether its request can be merged.
    if status.is_preview {
        return Ok(Posted::Never);
    }
    let pipelines = pipelines(forge, status.commit).await?;
    let pipeline = main_pipeline(&pipelines, status.branch);
    if pipeline.is_none() && status.may_get_pipeline {
        return Ok(Posted::NotYet);
    }
    // One that waits for a manual job may never end.
    let is_blocked = pipeline.is_some_and(|pipeline| pipeline.status == "manual");
    let jobs = jobs(forge, status.commit).await?;
    // As its only job, a status would turn it into a success.
    if pipeline.is_some_and(|it| matches!(it.status.as_str(), "failed" | "skipped") && it.has_none_of(&jobs))
    {
        return Ok(Posted::Never);
    }
    let jobs = latest_jobs(jobs, status.branch, &pipelines);
    if !is_blocked && jobs.iter().any(|job| job.state == CheckState::Running) {
        return Ok(Posted::NotYet);
    }
    let state = match status.state {
        StatusState::Waiting => "pending",
        StatusState::Running => "running",
        StatusState::Success => "success",
        StatusState::Failure => "failed",
        StatusState::Cancelled => "canceled",
    };
    let mut body = json!({
        "state": state, "name": format!("{OWN_PREFIX}{}", status.context), "description": status.description,
        "target_url": status.link, "ref": pipeline.map_or(status.branch, |pipeline| &pipeline.branch),
    });
    if let Some(pipeline) = pipeline {
        body["pipeline_id"] = pipeline.id.into();
    }
    match forge.request(Method::POST, &format!("/statuses/{}", status.commit), Some(&body)).await {
        // An unfinished job cannot become pending again, or start twice.
        Err(ForgeError::Status(StatusCode::BAD_REQUEST))
            if matches!(status.state, StatusState::Waiting | StatusState::Running) =>
        {
            Ok(Posted::Now)
        }
        posted => posted.map(|_| Posted::Now),
    }
}
