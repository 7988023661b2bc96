//! The steps of a copy, from the queue to its result. Each can be repeated after a restart.

use std::time::Duration;

use axum::http::StatusCode;
use host_proto::Secret;
use host_proto::id::TaskId;
use host_proto::task::{EXEC_JOBS, Job, JobKind, Status};
use hosting_model::hosting::copy::{CopyLayout, CopyRecord, CopyState, CopyStep, Purpose};
use hosting_model::hosting::{Deployment, DeploymentState, ItemOutcome, ProjectSnapshot, Task, TaskKind};
use hosting_store::ProjectWrite;
use hosting_store::tasks::{TaskFilter, TaskWrite};
use scheduler::Presence;
use scheduler::copy::Observation;
use scheduler::copy::Proposal;
use scheduler::storage::directories::with_directories;
use serde_json::json;
use server_base::clock;
use server_base::http::problem::ApiError;
use store::{AuditEntry, Expected, StoreError};

use super::reasons::{Cancellation, Failure};
use super::{Turn, all_hosts, audit_entry, author, data, previews};
use crate::{Context, volumes};

/// Limit on the life of a copy, including its time in the queue.
const TIMEOUT: Duration = Duration::from_hours(12);
const CHECK_TIMEOUT_MS: u64 = 30 * 60_000;

/// What a step has decided.
pub(super) enum Next {
    Wait,
    Enter(CopyStep),
    Pass,
    Fail(Failure),
    /// A host or its agent went away.
    Interrupt(Failure),
    Cancel(Cancellation),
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
pub(super) async fn advance(context: &Context, mut record: CopyRecord, turn: Turn) -> Result<(), ApiError> {
    let before = record.clone();
    let original = context.services.project_or_empty(&record.project).await?;
    let next = match step(context, &mut record, &original, turn).await {
        Ok(next) => next,
        // The project has changed since it was read.
        Err(error) if error.status() == StatusCode::PRECONDITION_FAILED => Next::Wait,
        // A fault of the server says nothing about the change, so the step is repeated.
        Err(error) if error.status().is_server_error() => return Err(error),
        Err(error) => Next::Fail(Failure::Refused(error)),
    };
    let (state, error) = match next {
        Next::Wait if record == before => return Ok(()),
        Next::Wait => return Ok(super::save(context, record, None).await?),
        Next::Enter(step) => {
            record.steps.push((step, clock::now()));
            return Ok(super::save(context, record, None).await?);
        }
        Next::Pass => (CopyState::Passed, None),
        // That says nothing about the backup. The test is repeated, and is overdue if it never ends.
        Next::Interrupt(reason) if !record.is_rehearsal() => {
            (CopyState::Cancelled, Some(Cancellation::Interrupted(reason).to_string()))
        }
        Next::Fail(reason) | Next::Interrupt(reason) => (CopyState::Failed, Some(reason.to_string())),
        Next::Cancel(reason) => (CopyState::Cancelled, Some(reason.to_string())),
    };
    let action = match record.purpose {
        Purpose::Rehearsal { .. } => "rehearsal.end",
        Purpose::RestoreTest { .. } => "restore-test.end",
        Purpose::PreviewData { .. } => "preview-data.end",
    };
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
        jobs.extend(context.store.tasks(filter).await?.into_iter().rev().map(|task| task.id));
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
    let deployment = original.deployment.as_ref()?;
    if record.purpose != (Purpose::Rehearsal { deployment: Some(deployment.id) }) {
        return None;
    }
    (deployment.state == DeploymentState::Running).then_some(deployment)
}

async fn step(
    context: &Context,
    record: &mut CopyRecord,
    original: &ProjectSnapshot,
    turn: Turn,
) -> Result<Next, ApiError> {
    let deployment = waiting_deployment(record, original);
    if matches!(record.purpose, Purpose::Rehearsal { deployment: Some(_) }) && deployment.is_none() {
        return Ok(Next::Cancel(Cancellation::DeploymentEnded));
    }
    if context.history.lost_at() != record.lost_at {
        return Ok(Next::Cancel(Cancellation::HistoryLost));
    }
    if clock::now().since(record.created_at) > TIMEOUT {
        return Ok(Next::Fail(Failure::TimedOut));
    }
    if turn == Turn::Later || is_reconnecting(context, original) {
        return Ok(Next::Wait);
    }
    let Some(layout) = record.layout.clone() else {
        let change = deployment.map(|deployment| proposal(original, deployment)).unwrap_or_default();
        let hosts = all_hosts(context, original).await?;
        let blueprint = scheduler::copy::rehearsal(original, &hosts, &change)
            .map_err(|refusal| ApiError::conflict(refusal.to_string()))?;
        super::create(context, record, blueprint, None).await?;
        return Ok(Next::Wait);
    };
    let Some(copy) = context.store.project(&layout.name).await? else {
        return Ok(Next::Cancel(Cancellation::CopyRemoved));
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
        releases: deployment
            .items
            .iter()
            .map(|item| (item.service_name.clone(), release(&item.to)))
            .collect(),
        reloads: deployment.data.reloads.iter().map(|reload| reload.service.clone()).collect(),
    }
}

/// Why a deployment in a copy failed. Its own reason also warns of what a rollback leaves behind, which is nothing here.
fn failure(deployment: &Deployment) -> Option<String> {
    let cause = deployment.items.iter().find_map(|item| match &item.outcome {
        ItemOutcome::Failed(cause) => Some(format!("{}: {cause}", item.service_name)),
        ItemOutcome::Waiting | ItemOutcome::Done => None,
    });
    cause.or_else(|| deployment.failure.as_ref().map(ToString::to_string))
}

impl Run<'_> {
    async fn step(&mut self) -> Result<Next, ApiError> {
        // Every step needs the copy's hosts, and would otherwise blame the data or the change.
        let hosts = self.copy.hosts();
        if hosts.iter().any(|host| self.context.services.live.presence(host) == Presence::Offline) {
            return Ok(Next::Interrupt(Failure::HostOffline));
        }
        let (step, _) = self.record.step();
        if let Some(failure) = self.failed_deployment(step).await? {
            return Ok(Next::Fail(failure));
        }
        let is_test = matches!(self.record.purpose, Purpose::RestoreTest { .. });
        match step {
            CopyStep::Queue if !is_test => Ok(Next::Enter(CopyStep::BackUp)),
            // A restore test is given its backups.
            CopyStep::Queue => Ok(Next::Enter(CopyStep::Restore)),
            CopyStep::BackUp => data::back_up(self).await,
            CopyStep::Restore => data::restore(self).await,
            _ if self.copy.deployment.is_some() => Ok(Next::Wait),
            CopyStep::Start => self.start_services().await,
            CopyStep::Deploy => self.deploy_change().await,
            CopyStep::Check => match self.record.purpose.clone() {
                Purpose::RestoreTest { service, check: Some(command), .. } => {
                    self.check(&service, &command).await
                }
                Purpose::PreviewData { masking_job, public_columns } => {
                    previews::mask_and_dump(self, masking_job, &public_columns).await
                }
                _ => self.observe().await,
            },
        }
    }

    async fn failed_deployment(&self, step: CopyStep) -> Result<Option<Failure>, StoreError> {
        let deployments =
            self.context.store.deployments(Some(self.copy.project.id.clone()), i64::MAX, 50).await?;
        let Some(cause) = deployments.iter().find_map(failure) else { return Ok(None) };
        let has_change = matches!(step, CopyStep::Deploy | CopyStep::Check);
        if self.record.is_rehearsal() && !has_change {
            return Ok(Some(Failure::CurrentRelease { cause }));
        }
        Ok(Some(Failure::Deployment { cause }))
    }

    async fn start_services(&self) -> Result<Next, ApiError> {
        let entry = audit_entry(self.record, "copy.deploy");
        let is_deploying =
            self.context.services.start_in_copy(&self.copy, &self.layout.started, &entry).await?;
        if is_deploying {
            return Ok(Next::Wait);
        }
        Ok(Next::Enter(if self.record.is_rehearsal() { CopyStep::Deploy } else { CopyStep::Check }))
    }

    async fn deploy_change(&self) -> Result<Next, ApiError> {
        let entry = audit_entry(self.record, "copy.deploy");
        let is_deploying = self.context.services.change_copy(&self.copy, &self.layout, &entry).await?;
        Ok(if is_deploying { Next::Wait } else { Next::Enter(CopyStep::Check) })
    }

    /// Passes once every service has worked for a while, including those that the change did not touch.
    async fn observe(&self) -> Result<Next, ApiError> {
        let (_, entered_at) = self.record.step();
        match scheduler::copy::observe(&self.copy, entered_at, clock::now()) {
            Observation::Working => {}
            Observation::Pending => return Ok(Next::Wait),
            Observation::Failing(failing) => return Ok(Next::Fail(Failure::Service(failing))),
        }
        self.pin_images().await?;
        Ok(Next::Pass)
    }

    /// Makes a waiting deployment run the images that were rehearsed, even if their tags move.
    async fn pin_images(&self) -> Result<(), StoreError> {
        let mut writes = Vec::new();
        let Some(deployment) = waiting_deployment(self.record, self.original) else { return Ok(()) };
        for item in &deployment.items {
            let Some(release_id) = &item.to else { continue };
            let Some(service) = self.copy.service(&item.service_name) else { continue };
            let Some(rehearsed) = self.copy.desired(service).release else { continue };
            for (scope, digest) in rehearsed.spec.image_pins.clone() {
                writes.push(ProjectWrite::PinImage(release_id.clone(), scope, digest));
            }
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
        let Some(outcome) = volumes::outcome(self.context, &task).await? else { return Ok(Next::Wait) };
        let is_lost = outcome.status == Status::Lost;
        if let Some(cause) = volumes::failure(outcome) {
            let failure = Failure::Check { cause };
            return Ok(if is_lost { Next::Interrupt(failure) } else { Next::Fail(failure) });
        }
        self.record.output = volumes::last_line(self.context, task).await?;
        Ok(Next::Pass)
    }

    async fn start_check(&self, service: &str, command: &str) -> Result<TaskId, ApiError> {
        let services = &self.context.services;
        let copy = &self.copy;
        let replica = copy
            .service(service)
            .and_then(|service| copy.replicas_of(&service.id).find(|replica| replica.is_active()));
        let replica = replica.ok_or_else(|| ApiError::conflict(format!("{service} has no container")))?;
        volumes::require_host(self.context, &replica.host_id).await?;
        let id = hosting_core::services::tasks::new_id()?;
        let names = [self.layout.name.as_str(), service, "check"];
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
