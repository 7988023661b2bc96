//! Isolated copies, for rehearsals, restore tests and the data of previews. A copy is a hidden project that the controller
//! runs and that restores fill. This task only takes it from step to step, and derives each action from the stored state.
//!
//! Reading order: [`steps`], [`data`], [`removal`], [`previews`], [`mask_check`], [`routes`].

mod data;
mod mask_check;
pub(crate) mod previews;
mod reasons;
mod removal;
mod routes;
mod steps;

use std::time::Duration;

use hosting_core::services::allocate::random;
use hosting_core::services::deploy::ValidatedDeployment;
use hosting_core::services::tasks::new_id;
use hosting_core::services::views::HostViewQuery;
use hosting_model::hosting::ProjectSnapshot;
use hosting_model::hosting::copy::{CopyRecord, CopyState, CopyStep, Purpose};
use hosting_store::backups::Filter;
pub use removal::remove_preview;
pub(crate) use routes::router;
use scheduler::HostView;
use scheduler::copy::{Blueprint, Test};
use serde_json::json;
use server_base::clock;
use server_base::http::problem::ApiError;
use server_base::tasks::workflow::{Periodic, Runner, Wake, Workflow};
use store::{AuditEntry, StoreError};

use crate::Context;

const BUSY_POLL_INTERVAL: Duration = Duration::from_millis(250);
const SWEEP_INTERVAL: Duration = Duration::from_secs(30);
/// Its interval is shorter, because an idle step may come a little early.
const SWEEP: Periodic =
    Periodic { name: "sweep", first_after: Duration::ZERO, min_interval: Duration::from_secs(15) };
/// A removal that takes longer than this is polled only at the idle rate.
const REMOVAL_TIME: Duration = Duration::from_mins(2);
/// Limit on a project's copies that are queued or running.
const MAX_UNFINISHED: usize = 10;
/// Limit on the restore tests that run at once, because schedules tend to coincide.
const MAX_RESTORE_TESTS: usize = 2;

/// A request to start one service on backups.
#[derive(Debug, Clone)]
pub(crate) struct RestoreTest {
    pub(crate) project: String,
    pub(crate) service: String,
    pub(crate) backups: Vec<String>,
    pub(crate) load_command: Option<String>,
    pub(crate) check: Option<String>,
    pub(crate) created_by: String,
}

/// Queues a restore test. Its record has the result.
pub(crate) async fn test_restore(context: &Context, test: RestoreTest) -> Result<CopyRecord, ApiError> {
    let RestoreTest { project, service, backups, load_command, check, created_by } = test;
    let snapshot = context.services.project_or_empty(&project).await?;
    let hosts = all_hosts(context, &snapshot).await?;
    let kind = match (&load_command, &check) {
        (Some(_), _) => Test::Load,
        (None, Some(_)) => Test::Check,
        (None, None) => Test::Start,
    };
    let blueprint = scheduler::copy::restore_test(&snapshot, &hosts, &service, kind)
        .map_err(|refusal| ApiError::conflict(refusal.to_string()))?;
    let purpose = Purpose::RestoreTest { service, load_command, check };
    let record = CopyRecord { backups, ..new_record(context, &project, purpose, &created_by)? };
    let entry = AuditEntry::system(record.created_at, "restore-test.start", format!("project/{project}"));
    queue(context, record, blueprint, None, entry).await
}

fn new_record(
    context: &Context,
    project: &str,
    purpose: Purpose,
    author: &str,
) -> Result<CopyRecord, StoreError> {
    let id = new_id()?.as_str().replace("tsk_", "rhs_");
    Ok(CopyRecord::new(id, project, purpose, author, clock::now(), context.history.lost_at()))
}

async fn queue(
    context: &Context,
    mut record: CopyRecord,
    blueprint: Blueprint,
    request: Option<&ValidatedDeployment>,
    entry: AuditEntry,
) -> Result<CopyRecord, ApiError> {
    let active: Vec<CopyRecord> = context.store.records(Filter::Active).await?;
    let unfinished =
        active.iter().filter(|other| other.project == record.project && other.state == CopyState::Running);
    if unfinished.count() >= MAX_UNFINISHED {
        return Err(ApiError::conflict(format!(
            "{} has {MAX_UNFINISHED} unfinished rehearsals and restore tests; wait, or cancel some",
            record.project
        )));
    }
    create(context, &mut record, blueprint, request).await?;
    context.store.add_copy(record.clone(), entry.with(None, Some(json!({ "id": record.id })))).await?;
    notify_changed(context, &record);
    Ok(record)
}

/// Creates a record's project. The sweep removes it if the record is never stored.
async fn create(
    context: &Context,
    record: &mut CopyRecord,
    blueprint: Blueprint,
    request: Option<&ValidatedDeployment>,
) -> Result<(), ApiError> {
    let name = scheduler::copy::name(&record.project, random()?);
    context.services.reserve_copy(&name, Some(&record.project)).await?;
    record.notes = blueprint.notes.iter().map(ToString::to_string).collect();
    let entry = audit_entry(record, "copy.create");
    record.layout = Some(context.services.create_copy(&name, blueprint, request, &entry).await?);
    Ok(())
}

/// Advances and removes copies until the server stops.
pub(crate) async fn run(context: Context) {
    context.run_workflow(Copies(&context)).await;
}

struct Copies<'a>(&'a Context);

impl Workflow for Copies<'_> {
    const NAME: &'static str = "rehearsals";

    async fn step(&mut self, runner: &mut Runner) -> Result<Wake, ApiError> {
        let is_busy = advance_all(self.0).await?;
        if runner.take_due(SWEEP) {
            removal::sweep(self.0).await?;
        }
        Ok(Wake::After(if is_busy { BUSY_POLL_INTERVAL } else { SWEEP_INTERVAL }))
    }
}

/// Returns whether anything is in progress.
async fn advance_all(context: &Context) -> Result<bool, ApiError> {
    let mut records: Vec<CopyRecord> = context.store.records(Filter::Active).await?;
    // A copy that has begun keeps its turn. Of the others, the oldest is next.
    records.sort_by_key(|record| (record.step().0 == CopyStep::Queue, record.created_at));
    let mut is_busy = false;
    let mut ahead = Vec::new();
    for record in &records {
        let result = if record.state == CopyState::Running {
            let turn = turn(record, &ahead);
            if turn == Turn::Now {
                ahead.push(record);
            }
            steps::advance(context, record.clone(), turn).await
        } else {
            removal::remove(context, record).await
        };
        match result {
            Ok(()) => is_busy |= record.finished_at.is_none_or(|at| clock::now().since(at) < REMOVAL_TIME),
            Err(error) => tracing::warn!(copy = record.id, "cannot advance a copy: {}", error.detail()),
        }
    }
    Ok(is_busy)
}

#[derive(Clone, Copy, PartialEq)]
enum Turn {
    Now,
    Later,
}

fn turn(record: &CopyRecord, ahead: &[&CopyRecord]) -> Turn {
    // Production does not wait for its previews.
    let ahead: Vec<_> =
        ahead.iter().filter(|other| record.is_for_previews() || !other.is_for_previews()).collect();
    if ahead.iter().any(|other| other.project == record.project) {
        return Turn::Later;
    }
    let restore_tests = ahead.iter().filter(|other| !other.is_rehearsal()).count();
    if !record.is_rehearsal() && restore_tests >= MAX_RESTORE_TESTS {
        return Turn::Later;
    }
    Turn::Now
}

/// Stores a running record's progress, unless it was cancelled meanwhile.
async fn save(context: &Context, record: CopyRecord, entry: Option<AuditEntry>) -> Result<(), StoreError> {
    let next = record.clone();
    let replace = move |stored: &mut CopyRecord| {
        let is_running = stored.state == CopyState::Running;
        stored.clone_from(&next);
        is_running
    };
    context.store.change_record(&record.id, entry, replace).await?;
    notify_changed(context, &record);
    // A deployment may be waiting for it.
    if let Some(original) = context.store.project(&record.project).await? {
        context.services.enqueue_reconcile(original.project.id);
    }
    Ok(())
}

fn notify_changed(context: &Context, record: &CopyRecord) {
    context.services.tasks.changed.send_replace(());
    context.hub.projects_changed([record.project.clone()]);
}

/// The author of what is done for a copy. Its temporary backups are found by this name.
fn author(record: &CopyRecord) -> String {
    let purpose = match record.purpose {
        Purpose::Rehearsal { .. } => "rehearsal",
        Purpose::RestoreTest { .. } => "restore test",
        Purpose::PreviewData { .. } => "copy for previews",
    };
    format!("{purpose} {}", record.id)
}

fn audit_entry(record: &CopyRecord, action: &'static str) -> AuditEntry {
    let project = record.layout.as_ref().map_or(&record.project, |layout| &layout.name);
    let mut entry = AuditEntry::system(clock::now(), action, format!("project/{project}"));
    entry.actor.name = author(record);
    entry
}

async fn all_hosts(context: &Context, snapshot: &ProjectSnapshot) -> Result<Vec<HostView>, StoreError> {
    context.services.host_views(&HostViewQuery::project_hosts(snapshot, false).all_hosts()).await
}
