//! Continuous backups of PostgreSQL. A base is an ordinary backup that owns the log after it, so the trash, retention
//! and recovery treat both as one. The server fetches that log from the database's container, and hosts keep no state.
//!
//! Reading order: [`log`], [`ship`], [`exec`], [`folder`], [`replay`].

mod exec;
pub(crate) mod folder;
pub(crate) mod log;
pub(crate) mod replay;
mod ship;

use std::collections::BTreeMap;
use std::time::Duration;

use host_proto::id::ReplicaId;
use host_proto::task::JOBS;
use host_proto::task::backup::REPLAY;
use hosting_api::volumes::NewBackup;
use hosting_model::hosting::{ProjectSnapshot, VolumePlacement};
use hosting_store::backups::Filter;
use log::{Log, is_open};
use server_base::clock;
use server_base::http::problem::ApiError;
use server_base::tasks::workflow::{Wake, Workflow};
pub(super) use ship::Locks;
use store::{AuditEntry, StoreError};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, timeout};

use super::records::{BackupRecord, BackupState, ScheduleRecord};
use super::{backup, declared, notify_changed};
use crate::Context;

/// The time between rounds. With the poll, the transfer and one retry, a loss stays under a minute.
const INTERVAL: Duration = Duration::from_secs(27);
const RETRY_INTERVAL: Duration = Duration::from_secs(7);
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// How long a deployment or a restore waits for the log to reach its target.
const PATIENCE: Duration = Duration::from_secs(20);

/// Extends every open log.
pub(crate) async fn run(context: Context) {
    context.run_workflow(Logs { context: &context, tasks: JoinSet::new(), rounds: BTreeMap::new() }).await;
}

struct Logs<'a> {
    context: &'a Context,
    tasks: JoinSet<()>,
    /// The latest round of each base.
    rounds: BTreeMap<String, Round>,
}

struct Round {
    task: AbortHandle,
    started: Instant,
    replica: Option<ReplicaId>,
}

impl Workflow for Logs<'_> {
    const NAME: &'static str = "continuous backups";

    async fn step(&mut self) -> Result<Wake, ApiError> {
        let mut bases: Vec<BackupRecord> = self.context.store.records(Filter::Project(None)).await?;
        bases.retain(is_open);
        while self.tasks.try_join_next().is_some() {}
        self.rounds.retain(|id, _| bases.iter().any(|it| it.id == *id));
        let new: Vec<_> = bases.iter().filter(|it| !self.rounds.contains_key(&it.id)).collect();
        for base in &bases {
            let snapshot = self.context.store.project(&base.project).await?;
            let replica = snapshot.and_then(|it| exec::database_replica(&it, &base.volume)).map(|it| it.id);
            let has_failed = base.log.as_ref().is_some_and(|it| it.error.is_some());
            let interval = if has_failed { RETRY_INTERVAL } else { INTERVAL };
            // A new container may run on other data, which needs a base at once. And a log must reach the next base.
            let has_successor = new.iter().any(|it| it.project == base.project && it.volume == base.volume);
            let has_changed = |last: &Round| has_successor || (replica.is_some() && last.replica != replica);
            let is_due = |last: &Round| {
                last.task.is_finished() && (last.started.elapsed() >= interval || has_changed(last))
            };
            if self.rounds.get(&base.id).is_none_or(is_due) {
                let (context, id) = (self.context.clone(), base.id.clone());
                let task = self.tasks.spawn(async move {
                    ship::round(&context, &id).await;
                });
                self.rounds.insert(base.id.clone(), Round { task, started: Instant::now(), replica });
            }
        }
        Ok(Wake::after_if(!bases.is_empty(), POLL_INTERVAL))
    }
}

/// A volume's backups, the newest first.
async fn backups_of(context: &Context, project: &str, volume: &str) -> Result<Vec<BackupRecord>, StoreError> {
    let mut all: Vec<BackupRecord> = context.store.records(Filter::Project(Some(project.to_owned()))).await?;
    all.retain(|it| it.volume == volume);
    Ok(all)
}

/// `None` unless the volume's schedule is continuous.
async fn max_log_mib(
    context: &Context,
    snapshot: &ProjectSnapshot,
    volume: &str,
) -> Result<Option<u32>, StoreError> {
    Ok(declared::schedules(context, snapshot)
        .await?
        .iter()
        .find(|it| it.volume == volume)
        .and_then(|it| it.max_log_mib))
}

/// The log for a scheduled backup, if that is to be a base.
pub(super) async fn new_log(
    context: &Context,
    snapshot: &ProjectSnapshot,
    volume: &VolumePlacement,
) -> Result<Option<Log>, ApiError> {
    let Some(max_mib) = max_log_mib(context, snapshot, &volume.spec.name).await? else { return Ok(None) };
    if context.services.live.has_feature(&volume.host_id, REPLAY) == Some(false) {
        return Err(ApiError::conflict(
            "its host's agent is too old for continuous backups; see muster hosts upgrade",
        ));
    }
    Ok(Some(Log { max_mib, ..Log::default() }))
}

/// Whether a schedule is continuous, has no log to extend, and can take a base now.
pub(super) async fn needs_base(context: &Context, schedule: &ScheduleRecord) -> Result<bool, StoreError> {
    if schedule.max_log_mib.is_none() {
        return Ok(false);
    }
    let backups = backups_of(context, &schedule.project, &schedule.volume).await?;
    if log::has_base(&backups, schedule.options.target.as_deref()) {
        return Ok(false);
    }
    let snapshot = context.store.project(&schedule.project).await?;
    let replica = snapshot.and_then(|it| exec::database_replica(&it, &schedule.volume));
    Ok(replica.is_some_and(|it| {
        context.services.live.supports(&it.host_id, JOBS)
            && log::next_attempt(&backups, it.created_at) <= clock::now()
    }))
}

/// Marks the present in a volume's log, and records that as a backup. `None` if it has no log that reaches its target.
pub(super) async fn restore_point(
    context: &Context,
    (project, volume): (&str, &str),
    entry: &AuditEntry,
    temporary: bool,
) -> Result<Option<BackupRecord>, StoreError> {
    let Some(base) = backups_of(context, project, volume).await?.into_iter().find(is_open) else {
        return Ok(None);
    };
    let Ok(Some(at)) = timeout(PATIENCE, ship::round(context, &base.id)).await else { return Ok(None) };
    let request = NewBackup { project: base.project, volume: base.volume, ..NewBackup::default() };
    let point = BackupRecord {
        point: Some((base.id, at)),
        state: BackupState::Succeeded,
        finished_at: Some(clock::now().0),
        temporary,
        host: base.host,
        mode: base.mode,
        engine: base.engine,
        service: base.service,
        target: base.target,
        location: base.location,
        ..backup::record(context, &request, entry, false)?
    };
    let after = serde_json::json!({ "backup": point.id });
    let entry = entry.clone().with_object(format!("volume/{project}/{volume}")).with(None, Some(after));
    context.store.put_record(point.clone(), Vec::new(), Some(entry), clock::now()).await?;
    notify_changed(context, project);
    Ok(Some(point))
}

/// Finds out how far the logs of a lost server reach. Fails if the off-site target does not say.
pub(crate) async fn measure_inherited(context: &Context) -> Result<(), ApiError> {
    let offsite = super::target::offsite_name(context).await?;
    for base in context.store.records::<BackupRecord>(Filter::Project(None)).await? {
        if is_open(&base) && log::is_inherited(&base, context.history.lost_at()) {
            ship::round(context, &base.id).await;
            let open = context.store.record(&base.id).await?.filter(is_open);
            if let Some(log) = open.filter(|it| Some(&it.target) == offsite.as_ref()).and_then(|it| it.log) {
                return Err(ApiError::conflict(log.error.unwrap_or_default()));
            }
        }
    }
    Ok(())
}
