//! Restore tests: on a schedule or on request, a volume's backup is restored into an isolated copy of its service, and a
//! check runs there. `copies` builds and removes the copy; the results are kept here.

mod routes;

use std::collections::BTreeSet;
use std::time::Duration;

use hosting_api::volumes::NewRestoreTest;
use hosting_model::hosting::ProjectSnapshot;
use hosting_model::hosting::copy::{CopyRecord, CopyState};
use hosting_store::backups::{Filter, Record};
pub(crate) use routes::router;
use scheduler::Presence;
use scheduler::restore::services_of;
use scheduler::storage::directories::with_directories;
use scheduler::storage::{Database, data_volumes, database_in, primary_copy};
use server_base::clock;
use server_base::http::problem::ApiError;
use server_base::tasks::workflow::{Wake, Workflow};
use store::{AuditEntry, StoreError};
use tokio::time::Instant;

use crate::Context;
use crate::copies::{self, RestoreTest};
use crate::volumes::records::{BackupRecord, ScheduleRecord};
use crate::volumes::tested::TestRecord;
use crate::volumes::{self, Protection, notify_changed};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const SCHEDULE_INTERVAL: Duration = Duration::from_secs(15);
/// The number of tests kept for a volume, besides the last one that passed.
const KEPT: usize = 20;

/// Collects results, and starts the tests that are due.
pub(crate) async fn run(context: Context) {
    context.run_workflow(Tests { context: &context, next_check: Instant::now() + SCHEDULE_INTERVAL }).await;
}

struct Tests<'a> {
    context: &'a Context,
    next_check: Instant,
}

impl Workflow for Tests<'_> {
    const NAME: &'static str = "restore tests";

    async fn step(&mut self) -> Result<Wake, ApiError> {
        let checks_schedules = Instant::now() >= self.next_check;
        if checks_schedules {
            self.next_check = Instant::now() + SCHEDULE_INTERVAL / 2;
        }
        if advance(self.context, checks_schedules).await? {
            return Ok(Wake::After(POLL_INTERVAL));
        }
        Ok(Wake::after_if(volumes::has_schedules(self.context).await?, SCHEDULE_INTERVAL))
    }
}

/// Returns whether a test is running. Scheduled tests run one at a time, because each is a second database on its host.
async fn advance(context: &Context, checks_schedules: bool) -> Result<bool, ApiError> {
    let running: Vec<TestRecord> = context.store.records(Filter::Active).await?;
    if !running.is_empty() {
        for test in running {
            collect(context, test).await?;
        }
        return Ok(true);
    }
    Ok(checks_schedules && context.history.frozen_since().is_none() && start_due(context).await?)
}

/// Starts one test that is due, and returns whether there was one.
async fn start_due(context: &Context) -> Result<bool, ApiError> {
    let schedules: Vec<ScheduleRecord> = context.store.records(Filter::Project(None)).await?;
    let projects: BTreeSet<_> =
        schedules.iter().filter(|it| it.restore_test.is_some()).map(|it| &it.project).collect();
    for project in projects {
        let Some(snapshot) = context.store.project(project).await? else { continue };
        let snapshot = with_directories(&snapshot);
        let (protection, now) = (Protection::load(context, &snapshot).await?, clock::now());
        let is_changing =
            snapshot.deployment.is_some() || context.store.active_move(project).await?.is_some();
        let is_ready = |volume: &str| {
            let host = primary_copy(&snapshot, volume).map(|it| context.services.live.presence(&it.host_id));
            host == Some(Presence::Online) && !services_of(&snapshot, volume).is_empty()
        };
        let mut due = protection.schedules.iter().filter(|it| !is_changing && is_ready(&it.volume));
        let Some(schedule) = due.find(|it| protection.tested(&it.volume).is_due(now)) else { continue };
        let Some(backup) = protection.verified(&schedule.volume).next() else { continue };
        let entry = AuditEntry::system(now, "restore-test.start", format!("volume/{}", schedule.id()));
        let test = match launch(context, &snapshot, &protection, backup, None, &entry).await {
            Ok(test) => test,
            Err(error) => TestRecord {
                state: CopyState::Failed,
                error: Some(error.detail().to_owned()),
                finished_at: Some(now),
                ..record(backup, &entry)?
            },
        };
        save(context, &test, entry).await?;
        return Ok(true);
    }
    Ok(false)
}

/// Starts a test on request.
async fn start(
    context: &Context,
    request: NewRestoreTest,
    entry: AuditEntry,
) -> Result<TestRecord, ApiError> {
    request.check.iter().try_for_each(|it| volumes::backup::check_command("check", it))?;
    let snapshot = volumes::project(context, &request.project).await?;
    let protection = Protection::load(context, &snapshot).await?;
    let name = format!("{}/{}", snapshot.project.name, request.volume);
    let is_wanted = |it: &&BackupRecord| request.backup.as_ref().is_none_or(|id| it.id == *id);
    let backup = protection.verified(&request.volume).find(is_wanted).ok_or_else(|| {
        ApiError::not_found(format!(
            "volume {name:?} has no such verified backup; see muster volumes backups"
        ))
    })?;
    // Testing the same backup again would only queue behind the first test.
    let is_same = |it: &&TestRecord| it.is_active() && it.backup == backup.id;
    if let Some(running) = protection.tests.iter().find(is_same) {
        return match request.check.is_none() {
            true => Ok(running.clone()),
            false => Err(ApiError::conflict(format!(
                "volume {name} is busy with {}; wait for it to end",
                running.id
            ))),
        };
    }
    let test = launch(context, &snapshot, &protection, backup, request.check, &entry).await?;
    save(context, &test, entry.with_object(format!("volume/{name}"))).await?;
    Ok(test)
}

fn record(backup: &BackupRecord, entry: &AuditEntry) -> Result<TestRecord, StoreError> {
    Ok(TestRecord {
        id: hosting_core::services::tasks::new_id()?.as_str().replace("tsk_", "rtt_"),
        project: backup.project.clone(),
        volume: backup.volume.clone(),
        backup: backup.id.clone(),
        copy: None,
        state: CopyState::Running,
        error: None,
        output: None,
        created_by: entry.actor.name.clone(),
        created_at: entry.at,
        finished_at: None,
    })
}

/// Asks for a copy of the volume's service, on this backup and on the latest ones of its other volumes.
async fn launch(
    context: &Context,
    snapshot: &ProjectSnapshot,
    protection: &Protection,
    backup: &BackupRecord,
    check: Option<String>,
    entry: &AuditEntry,
) -> Result<TestRecord, ApiError> {
    let volume = &backup.volume;
    let schedule = protection.schedules.iter().find(|it| it.volume == *volume);
    let services = services_of(snapshot, volume);
    let preferred = [
        backup.service.as_ref(),
        database_in(snapshot, volume).map(|it| &it.0.name),
        schedule.and_then(|it| it.declared_by.as_ref()),
    ];
    let found =
        preferred.into_iter().flatten().find_map(|name| services.iter().find(|it| it.0.name == *name));
    let (service, release) = found.or(services.first()).ok_or_else(|| {
        ApiError::conflict(format!("no service mounts volume {volume}, so none can start on it"))
    })?;
    let database = Database::of(&release.spec.container).filter(|it| it.can_reload);
    let check = match (check.or_else(|| schedule?.restore_test.as_ref()?.check.clone()), &database) {
        (Some(check), Some(database)) => Some(database.when_ready(&check)),
        (check, _) => check.or_else(|| database.as_ref().map(Database::check_command)),
    };
    // A copy has no host paths, apart from that of its database.
    let data = scheduler::storage::database_volume(snapshot, &service.name);
    let is_copied = |name: &String| !name.starts_with('/') || data.as_ref() == Some(name);
    if !is_copied(volume) {
        return Err(ApiError::conflict(format!("a restore test cannot mount the host path {volume}")));
    }
    let mut others = data_volumes(snapshot, &service.name);
    others.retain(is_copied);
    let others = others.iter().filter(|it| *it != volume).filter_map(|it| protection.verified(it).next());
    let request = RestoreTest {
        project: snapshot.project.name.clone(),
        service: service.name.clone(),
        backups: [backup].into_iter().chain(others).map(|it| it.id.clone()).collect(),
        load_command: backup
            .restore_command
            .as_ref()
            .zip(database)
            .map(|(command, it)| it.checked_load(command)),
        check,
        created_by: entry.actor.name.clone(),
    };
    Ok(TestRecord { copy: Some(copies::test_restore(context, request).await?.id), ..record(backup, entry)? })
}

async fn save(context: &Context, test: &TestRecord, entry: AuditEntry) -> Result<(), StoreError> {
    let entry = entry.with(None, Some(serde_json::json!({ "test": test.id, "backup": test.backup })));
    context.store.put_record(test.clone(), Vec::new(), Some(entry), clock::now()).await?;
    let mut old: Vec<TestRecord> = context.store.records(Filter::Project(Some(test.project.clone()))).await?;
    old.retain(|it| it.volume == test.volume);
    let last_passed = old.iter().find(|it| it.state == CopyState::Passed).map(|it| &it.id);
    for expired in old.iter().skip(KEPT).filter(|it| Some(&it.id) != last_passed) {
        context.store.delete_record::<TestRecord>(&expired.id, None).await?;
    }
    notify_changed(context, &test.project);
    Ok(())
}

/// Takes over the result of a test's copy, if it has one.
async fn collect(context: &Context, test: TestRecord) -> Result<TestRecord, StoreError> {
    let Some(id) = test.copy.as_ref().filter(|_| test.is_active()) else { return Ok(test) };
    let (state, error, output) = match context.store.record::<CopyRecord>(id).await? {
        Some(copy) if copy.state == CopyState::Running => return Ok(test),
        Some(copy) => (copy.state, copy.error, copy.output),
        None => (CopyState::Cancelled, Some("its copy is gone".to_owned()), None),
    };
    let test = TestRecord { state, error, output, finished_at: Some(clock::now()), ..test };
    context.store.put_record(test.clone(), Vec::new(), None, clock::now()).await?;
    notify_changed(context, &test.project);
    Ok(test)
}
