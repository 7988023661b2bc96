//! Continuous backups of PostgreSQL. A base is an ordinary backup that owns the log after it, so the trash, retention
//! and recovery treat both as one. The server fetches that log from the database's container, and hosts keep no state.
//!
//! Reading order: [`log`], [`ship`], [`exec`], [`folder`], [`replay`], [`fallback`].

pub(super) mod exec;
pub(super) mod fallback;
pub(crate) mod folder;
pub(crate) mod log;
pub(crate) mod replay;
mod ship;

use std::collections::BTreeMap;
use std::time::Duration;

use host_proto::id::ReplicaId;
use host_proto::task::JOBS;
use hosting_api::volumes::NewBackup;
use hosting_model::hosting::{ProjectSnapshot, Replica, VolumePlacement};
use hosting_store::backups::Filter;
use log::{Log, is_open};
use server_base::clock;
use server_base::http::problem::ApiError;
use server_base::tasks::workflow::{Runner, Wake, Workflow};
pub(super) use ship::Locks;
use store::{AuditEntry, StoreError};
use tokio::time::{Instant, timeout};

use super::records::{BackupRecord, BackupState, RestorePoint, ScheduleRecord};
use super::{backup, declared, notify_changed};
use crate::Context;

/// The time between rounds. With the poll, the transfer and one retry, a loss stays under a minute.
const INTERVAL: Duration = Duration::from_secs(27);
const RETRY_INTERVAL: Duration = Duration::from_secs(7);
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// How long a deployment or a restore waits for the log to reach its target.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(20);

/// Extends every open log.
pub(crate) async fn run(context: Context) {
    context.run_workflow(Logs { context: &context, rounds: BTreeMap::new() }).await;
}

struct Logs<'a> {
    context: &'a Context,
    /// The latest round of each base.
    rounds: BTreeMap<String, Round>,
}

struct Round {
    started: Instant,
    replica: Option<ReplicaId>,
}

impl Round {
    /// Whether the round after this one is due. `new_bases` have had no round yet.
    fn is_next_due(
        &self,
        base: &BackupRecord,
        replica: Option<&ReplicaId>,
        new_bases: &[&BackupRecord],
    ) -> bool {
        // A log must reach the next base.
        if new_bases.iter().any(|new| new.project == base.project && new.volume == base.volume) {
            return true;
        }
        // A new container may run on other data, which needs a base at once.
        if replica.is_some() && replica != self.replica.as_ref() {
            return true;
        }
        let has_failed = base.log.as_ref().is_some_and(|log| log.error.is_some());
        let interval = if has_failed { RETRY_INTERVAL } else { INTERVAL };
        self.started.elapsed() >= interval
    }
}

impl Workflow for Logs<'_> {
    const NAME: &'static str = "continuous backups";

    async fn step(&mut self, runner: &mut Runner) -> Result<Wake, ApiError> {
        let mut bases: Vec<BackupRecord> = self.context.store.records(Filter::Project(None)).await?;
        bases.retain(is_open);
        self.rounds.retain(|id, _| bases.iter().any(|base| base.id == *id));
        let new_bases: Vec<_> = bases.iter().filter(|base| !self.rounds.contains_key(&base.id)).collect();
        for base in &bases {
            let replica =
                running_database(self.context, &base.project, &base.volume).await?.map(|replica| replica.id);
            if runner.is_running(&base.id) {
                continue;
            }
            if let Some(last) = self.rounds.get(&base.id)
                && !last.is_next_due(base, replica.as_ref(), &new_bases)
            {
                continue;
            }
            let context = self.context.clone();
            let id = base.id.clone();
            let round = async move {
                ship::round(&context, &id).await;
            };
            runner.spawn(&base.id, Box::pin(round));
            self.rounds.insert(base.id.clone(), Round { started: Instant::now(), replica });
        }
        Ok(Wake::after_if(!bases.is_empty(), POLL_INTERVAL))
    }
}

async fn running_database(
    context: &Context,
    project: &str,
    volume: &str,
) -> Result<Option<Replica>, StoreError> {
    let Some(snapshot) = context.store.project(project).await? else { return Ok(None) };
    Ok(exec::database_replica(&snapshot, volume))
}

/// A volume's backups, the newest first, without those of other servers.
async fn backups_of(context: &Context, project: &str, volume: &str) -> Result<Vec<BackupRecord>, StoreError> {
    let mut all: Vec<BackupRecord> = context.store.records(Filter::Project(Some(project.to_owned()))).await?;
    all.retain(|backup| backup.volume == volume && backup.is_on_line());
    Ok(all)
}

/// `None` unless the volume's schedule is continuous.
async fn max_log_mib(
    context: &Context,
    snapshot: &ProjectSnapshot,
    volume: &str,
) -> Result<Option<u32>, StoreError> {
    Ok(declared::schedule_of(context, snapshot, volume).await?.and_then(|schedule| schedule.max_log_mib))
}

/// The log for a scheduled backup, if that is to be a base.
pub(super) async fn new_log(
    context: &Context,
    snapshot: &ProjectSnapshot,
    volume: &VolumePlacement,
) -> Result<Option<Log>, ApiError> {
    let Some(name) = volume.spec.name.as_live() else { return Ok(None) };
    Ok(max_log_mib(context, snapshot, name).await?.map(|max_mib| Log { max_mib, ..Log::default() }))
}

/// The backup that a continuous schedule needs between its occurrences: a base if it has no log to extend, or a dump if
/// its bases fail.
pub(super) async fn needed_backup(
    context: &Context,
    schedule: &ScheduleRecord,
) -> Result<Option<backup::Trigger>, StoreError> {
    if schedule.max_log_mib.is_none() {
        return Ok(None);
    }
    let backups = backups_of(context, &schedule.project, &schedule.volume).await?;
    let needs_dump = fallback::Attempts::of(schedule, &backups).needs_dump(schedule, clock::now());
    if !needs_dump && log::has_base(&backups, schedule.options.target.as_deref()) {
        return Ok(None);
    }
    let Some(replica) = running_database(context, &schedule.project, &schedule.volume).await? else {
        return Ok(None);
    };
    if !context.services.live.supports(&replica.host_id, JOBS) {
        return Ok(None);
    }
    if needs_dump {
        return Ok(Some(backup::Trigger::Fallback));
    }
    let is_base_due = log::next_attempt(&backups, replica.created_at) <= clock::now();
    Ok(is_base_due.then_some(backup::Trigger::Schedule))
}

/// Marks the present in a volume's log, and records that as a backup. `None` if it has no log that reaches its target.
pub(super) async fn restore_point(
    context: &Context,
    project: &str,
    volume: &str,
    entry: &AuditEntry,
    trigger: backup::Trigger,
) -> Result<Option<BackupRecord>, StoreError> {
    let Some(base) = backups_of(context, project, volume).await?.into_iter().find(is_open) else {
        return Ok(None);
    };
    let Ok(Some(at)) = timeout(FLUSH_TIMEOUT, ship::round(context, &base.id)).await else { return Ok(None) };
    let request = NewBackup { project: base.project, volume: base.volume, ..NewBackup::default() };
    let point = BackupRecord {
        point: Some(RestorePoint { base: base.id, at }),
        state: BackupState::Succeeded,
        finished_at: Some(clock::now()),
        data_set: base.data_set,
        installation: base.installation,
        predecessor: base.predecessor,
        host: base.host,
        mode: base.mode,
        engine: base.engine,
        service: base.service,
        target: base.target,
        location: base.location,
        ..backup::record(context, &request, entry, trigger)?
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
        if !log::is_unmeasured(&base, context.history.lost_at()) {
            continue;
        }
        // The round ends an inherited log once it has listed its pieces.
        ship::round(context, &base.id).await;
        let Some(still_open) = context.store.record(&base.id).await?.filter(is_open) else { continue };
        if Some(&still_open.target) == offsite.as_ref() {
            return Err(ApiError::conflict(still_open.log.and_then(|log| log.error).unwrap_or_default()));
        }
    }
    Ok(())
}
