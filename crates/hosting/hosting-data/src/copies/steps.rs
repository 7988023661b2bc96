//! The steps of a rehearsal or restore test, from the queue to its result. Each can be repeated after a restart.

use std::time::Duration;

use axum::http::StatusCode;
use axum::response::IntoResponse;
use host_proto::Secret;
use host_proto::id::TaskId;
use host_proto::task::{EXEC_JOBS, Job, JobKind};
use hosting_model::hosting::copy::{CopyLayout, CopyRecord, CopyState, CopyStep, Purpose};
use hosting_model::hosting::{Deployment, DeploymentState, ItemOutcome, ProjectSnapshot, Task, TaskKind};
use hosting_store::ProjectWrite;
use hosting_store::tasks::{TaskFilter, TaskWrite};
use scheduler::Presence;
use scheduler::copy::Proposal;
use scheduler::readiness::{MIN_DEADLINE_MS, MIN_READY_MS};
use scheduler::storage::directories::with_directories;
use serde_json::json;
use server_base::clock;
use server_base::http::problem::ApiError;
use store::{AuditEntry, Expected, StoreError};

use super::{all_hosts, audit_entry, author, data};
use crate::{Context, volumes};

/// Limit on the life of a copy, including its time in the queue.
const TIMEOUT: Duration = Duration::from_hours(12);
const CHECK_TIMEOUT_MS: u64 = 30 * 60_000;

/// What a step has decided.
pub(super) enum Next {
    Wait,
    Enter(CopyStep),
    Pass,
    Fail(String),
    Cancel(&'static str),
}

/// A copy that is running.
pub(super) struct Run<'a> {
    pub(super) context: &'a Context,
    pub(super) record: &'a mut CopyRecord,
    pub(super) layout: CopyLayout,
    pub(super) original: &'a ProjectSnapshot,
    pub(super) copy: ProjectSnapshot,
}

/// Takes the next step, if it is due.
pub(super) async fn advance(
    context: &Context,
    mut record: CopyRecord,
    has_turn: bool,
) -> Result<(), ApiError> {
    let (before, original) = (record.clone(), context.services.project_or_empty(&record.project).await?);
    let next = match step(context, &mut record, &original, has_turn).await {
        Ok(next) => next,
        Err(error) => match (error.detail().to_owned(), error.into_response().status()) {
            (_, StatusCode::PRECONDITION_FAILED) => Next::Wait,
            (detail, status) if status.is_server_error() => return Err(ApiError::conflict(detail)),
            (detail, _) => Next::Fail(detail),
        },
    };
    let (state, error) = match next {
        Next::Wait if record == before => return Ok(()),
        Next::Wait => return Ok(super::save(context, record, None).await?),
        Next::Enter(step) => {
            record.steps.push((step, clock::now()));
            return Ok(super::save(context, record, None).await?);
        }
        Next::Pass => (CopyState::Passed, None),
        Next::Fail(reason) => (CopyState::Failed, Some(reason)),
        Next::Cancel(reason) => (CopyState::Cancelled, Some(reason.to_owned())),
    };
    let action = if record.is_rehearsal() { "rehearsal.end" } else { "restore-test.end" };
    let entry = AuditEntry::system(clock::now(), action, format!("project/{}", record.project));
    Ok(finish(context, record, state, error, entry).await?)
}

/// Stores the result. The copy is removed afterwards.
pub(super) async fn finish(
    context: &Context,
    record: CopyRecord,
    state: CopyState,
    error: Option<String>,
    entry: AuditEntry,
) -> Result<(), StoreError> {
    let mut jobs = Vec::new();
    if let Some(layout) = &record.layout {
        let project = Some(layout.name.clone());
        let filter = TaskFilter { kinds: vec![TaskKind::PreDeploy], project, ..TaskFilter::default() };
        jobs.extend(context.store.tasks(filter).await?.into_iter().rev().map(|it| it.id));
    }
    let entry = entry.with(None, Some(json!({ "id": record.id, "state": state.as_str() })));
    super::save(
        context,
        CopyRecord { state, error, jobs, finished_at: Some(entry.at), ..record },
        Some(entry),
    )
    .await
}

/// The deployment that waits for a rehearsal, if it still does.
fn waiting_deployment<'a>(record: &CopyRecord, original: &'a ProjectSnapshot) -> Option<&'a Deployment> {
    let is_waiting = |it: &&Deployment| {
        it.state == DeploymentState::Running
            && record.purpose == Purpose::Rehearsal { deployment: Some(it.id) }
    };
    original.deployment.as_ref().filter(is_waiting)
}

async fn step(
    context: &Context,
    record: &mut CopyRecord,
    original: &ProjectSnapshot,
    has_turn: bool,
) -> Result<Next, ApiError> {
    let deployment = waiting_deployment(record, original);
    if matches!(record.purpose, Purpose::Rehearsal { deployment: Some(_) }) && deployment.is_none() {
        return Ok(Next::Cancel("its deployment was aborted or superseded"));
    }
    if context.history.lost_at() != record.lost_at {
        return Ok(Next::Cancel("the server's database was restored"));
    }
    if clock::now().since(record.created_at) > TIMEOUT {
        return Ok(Next::Fail("it did not finish within 12 hours".to_owned()));
    }
    if !has_turn || is_reconnecting(context, original) {
        return Ok(Next::Wait);
    }
    let Some(layout) = record.layout.clone() else {
        let change = deployment.map(|it| proposal(original, it)).unwrap_or_default();
        let hosts = all_hosts(context, original).await?;
        let blueprint = scheduler::copy::rehearsal(original, &hosts, &change).map_err(ApiError::conflict)?;
        return super::create(context, record, blueprint, None).await.map(|()| Next::Wait);
    };
    let Some(copy) = context.store.project(&layout.name).await? else {
        return Ok(Next::Cancel("its copy was removed"));
    };
    if is_reconnecting(context, &copy) {
        return Ok(Next::Wait);
    }
    Run { context, record, layout, original: &with_directories(original), copy }.step().await
}

/// Whether a host of the project is expected back shortly, and would refuse a job until then.
fn is_reconnecting(context: &Context, snapshot: &ProjectSnapshot) -> bool {
    let live = &context.services.live;
    let is_away = |id: &&host_proto::id::HostId| {
        live.presence(id) != Presence::Offline && live.has_feature(id, EXEC_JOBS).is_none()
    };
    snapshot.hosts().iter().any(is_away)
}

fn proposal(original: &ProjectSnapshot, deployment: &Deployment) -> Proposal {
    let release = |id: &Option<_>| original.releases.get(id.as_ref()?).cloned();
    Proposal {
        releases: deployment.items.iter().map(|it| (it.service_name.clone(), release(&it.to))).collect(),
        reloads: deployment.data.reloads.iter().map(|it| it.service.clone()).collect(),
    }
}

/// Why a deployment in a copy failed. Its own reason also warns of what a rollback leaves behind, which is nothing here.
fn failure(deployment: &Deployment) -> Option<String> {
    let cause = deployment.items.iter().find_map(|item| match &item.outcome {
        ItemOutcome::Failed(cause) => Some(format!("{}: {cause}", item.service_name)),
        ItemOutcome::Waiting | ItemOutcome::Done => None,
    });
    cause.or_else(|| deployment.reason.clone())
}

impl Run<'_> {
    async fn step(&mut self) -> Result<Next, ApiError> {
        let (services, step) = (&self.context.services, self.record.step().0);
        let deployments =
            services.store.deployments(Some(self.copy.project.id.clone()), i64::MAX, 50).await?;
        if let Some(reason) = deployments.iter().find_map(failure) {
            return Ok(Next::Fail(match step {
                CopyStep::Deploy | CopyStep::Check => reason,
                _ if self.record.is_rehearsal() => {
                    format!("the current release does not start in the copy: {reason}")
                }
                _ => reason,
            }));
        }
        let entry = audit_entry(self.record, "copy.deploy");
        Ok(match step {
            CopyStep::Queue if self.record.is_rehearsal() => Next::Enter(CopyStep::BackUp),
            CopyStep::Queue => Next::Enter(CopyStep::Restore),
            CopyStep::BackUp => data::back_up(self).await?,
            CopyStep::Restore => data::restore(self).await?,
            _ if self.copy.deployment.is_some() => Next::Wait,
            CopyStep::Start if services.start_in_copy(&self.copy, &self.layout.started, &entry).await? => {
                Next::Wait
            }
            CopyStep::Start if self.record.is_rehearsal() => Next::Enter(CopyStep::Deploy),
            CopyStep::Deploy if services.change_copy(&self.copy, &self.layout, &entry).await? => Next::Wait,
            CopyStep::Start | CopyStep::Deploy => Next::Enter(CopyStep::Check),
            CopyStep::Check => match self.record.purpose.clone() {
                Purpose::RestoreTest { service, check: Some(command), .. } => {
                    self.check(&service, &command).await?
                }
                _ => self.observe().await?,
            },
        })
    }

    /// Passes once every service has worked for a while, including those that the change did not touch.
    async fn observe(&self) -> Result<Next, ApiError> {
        let (now, steady) = (clock::now(), Duration::from_millis(MIN_READY_MS));
        let elapsed = now.since(self.record.step().1);
        let hosts = self.copy.hosts();
        if hosts.iter().any(|it| self.context.services.live.presence(it) == Presence::Offline) {
            return Ok(Next::Fail("a host of the copy went offline".to_owned()));
        }
        Ok(match scheduler::copy::trouble(&self.copy, now.before(steady)) {
            None if elapsed >= steady => self.pin_images().await.map(|()| Next::Pass)?,
            Some(reason) if elapsed >= Duration::from_millis(MIN_DEADLINE_MS) => Next::Fail(reason),
            _ => Next::Wait,
        })
    }

    /// Makes a waiting deployment run the images that were rehearsed, even if their tags move.
    async fn pin_images(&self) -> Result<(), StoreError> {
        let mut writes = Vec::new();
        for item in waiting_deployment(self.record, self.original).iter().flat_map(|it| &it.items) {
            let rehearsed =
                self.copy.service(&item.service_name).and_then(|it| self.copy.desired(it).release);
            let Some((id, rehearsed)) = item.to.as_ref().zip(rehearsed) else { continue };
            let pins = rehearsed.spec.image_pins.clone().into_iter();
            writes.extend(pins.map(|(scope, digest)| ProjectWrite::PinImage(id.clone(), scope, digest)));
        }
        if writes.is_empty() {
            return Ok(());
        }
        let project = self.original.project.id.clone();
        self.context.store.write_steps(project, Expected::Any, writes, Vec::new(), clock::now()).await
    }

    async fn check(&mut self, service: &str, command: &str) -> Result<Next, ApiError> {
        let Some(task) = self.record.task.clone() else {
            self.record.task = Some(self.start_check(service, command).await?);
            return Ok(Next::Wait);
        };
        Ok(match volumes::outcome(self.context, &task).await?.map(volumes::failure) {
            None => Next::Wait,
            Some(Some(reason)) => Next::Fail(format!("the check failed: {reason}")),
            Some(None) => {
                self.record.output = volumes::last_line(self.context, task).await?;
                Next::Pass
            }
        })
    }

    async fn start_check(&self, service: &str, command: &str) -> Result<TaskId, ApiError> {
        let (services, copy) = (&self.context.services, &self.copy);
        let replica = copy.service(service).and_then(|it| copy.replicas_of(&it.id).find(|it| it.is_active()));
        let replica = replica.ok_or_else(|| ApiError::conflict(format!("{service} has no container")))?;
        let host = volumes::require_host(self.context, &replica.host_id).await?;
        if !services.live.supports(&replica.host_id, EXEC_JOBS) {
            let text = format!("the agent on {host} is too old to run the check; see muster hosts upgrade");
            return Err(ApiError::conflict(text));
        }
        let (id, names) =
            (hosting_core::services::tasks::new_id()?, [self.layout.name.as_str(), service, "check"]);
        let mut task = Task::new(id.clone(), TaskKind::Restore, names, &author(self.record), clock::now());
        task.host_id = Some(replica.host_id.clone());
        task.details.timeout_ms = CHECK_TIMEOUT_MS;
        let command = Secret::new(hosting_model::dump::with_pipefail(command));
        let work = JobKind::Exec { replica_id: replica.id.clone(), command };
        let start = services
            .start_task(&id, &Job { id: id.clone(), log_offset: 0, timeout_ms: CHECK_TIMEOUT_MS, work })?;
        services
            .write_tasks(&self.layout.name, vec![TaskWrite::Create(Box::new(task)), start], Vec::new())
            .await?;
        Ok(id)
    }
}
