//! Carries out a deployment's data steps until a restore takes over. Each can be repeated after a crash.

use host_proto::task::JOBS;
use hosting_api::volumes::{BackupMode, BackupOptions};
use hosting_model::hosting::{
    DataStage, DataSteps, Deployment, DeploymentState, LinkedBackup, ProjectSnapshot,
};
use hosting_store::ProjectWrite;
use hosting_store::backups::Filter;
use scheduler::Presence;
use scheduler::data_steps::{IsolatedReplica, is_prepared, isolated_replica, stopped_by_switch};
use scheduler::restore::users;
use scheduler::storage::directories::with_directories;
use scheduler::storage::{database_service, primary_copy};
use server_base::clock;
use server_base::http::problem::ApiError;
use store::{AuditEntry, Expected, StoreError};

use super::precaution;
use crate::volumes::backup::{Need, Trigger};
use crate::volumes::records::{BackupRecord, BackupState, RestoreRecord};
use crate::volumes::{backup, restore};
use crate::{Context, replacement};

/// A backup is tried again, because a restart of the server or a host fails it.
const MAX_ATTEMPTS: u32 = 2;

enum Next {
    Wait,
    /// Store progress within a stage.
    Save(DataSteps),
    Enter(DataSteps),
    /// The deployment is already rolling back, for a reason of its own.
    Abandon,
    Fail(Failure),
}

/// A `cause` is the stored error of a backup, and a `report` comes from a host.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("{}", .0.detail())]
    Refused(ApiError),
    #[error("{service}: {}", .error.detail())]
    NoHost { service: String, error: ApiError },
    #[error("{service}: its host went offline")]
    HostOffline { service: String },
    #[error("{service}: it does not start for its last dump: {report}")]
    NotStarted { service: String, report: String },
    #[error("{service}: volume {volume} must be backed up first, but {cause}")]
    NoBackupToReload { service: String, volume: String, cause: String },
    #[error(
        "{service}: volume {volume} must be backed up first unless x-muster.backup_before_deploy is false, but {cause}"
    )]
    NoBackup { service: String, volume: String, cause: String },
}

/// Whether a database runs without clients, as its last dump requires.
enum Isolation {
    Ready,
    Waiting,
    Failed(Failure),
}

struct Steps<'a> {
    context: &'a Context,
    snapshot: &'a ProjectSnapshot,
    deployment: &'a Deployment,
}

/// Takes a deployment's next data step, if it is due.
pub(super) async fn advance(
    context: &Context,
    snapshot: &ProjectSnapshot,
    deployment: &Deployment,
) -> Result<(), ApiError> {
    if context.services.is_on_hold(snapshot).await? {
        return Ok(());
    }
    let placed = with_directories(snapshot);
    let steps = Steps { context, snapshot: &placed, deployment };
    let mut expected = Expected::OneOf(vec![snapshot.project.version]);
    let mut writes = Vec::new();
    let mut entry = None;
    match steps.next().await? {
        Next::Wait => return Ok(()),
        Next::Save(data) => {
            // A backup has started, and nothing else writes the steps in this stage.
            expected = Expected::Any;
            writes.push(ProjectWrite::Data(deployment.id, Box::new(data)));
        }
        Next::Enter(data) => {
            if data.stage == DataStage::Dumping {
                writes.extend(replacement::replace(stopped_by_switch(snapshot, deployment)));
            }
            writes.push(ProjectWrite::Data(deployment.id, Box::new(data)));
        }
        Next::Abandon => writes = restore::abandon(snapshot, deployment, ""),
        Next::Fail(failure) => {
            let reason = failure.to_string();
            let object = format!("deployment/{}", deployment.id.0);
            let after =
                serde_json::json!({ "project": snapshot.project.name, "reason": reason.lines().next() });
            entry = Some(AuditEntry::system(clock::now(), "deployment.fail", object).with(None, Some(after)));
            writes = restore::abandon(snapshot, deployment, &reason);
        }
    }
    match restore::write(context, snapshot, expected, writes, entry).await {
        Ok(()) | Err(StoreError::Changed(_)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Turns a refusal into the deployment's failure. Other errors are tried again.
fn fail_if_refused(error: ApiError) -> Result<Next, ApiError> {
    if error.status().is_client_error() {
        return Ok(Next::Fail(Failure::Refused(error)));
    }
    Err(error)
}

fn record_failed_attempt(linked: &mut LinkedBackup, cause: String) {
    linked.id = None;
    if linked.attempts >= MAX_ATTEMPTS {
        linked.error = Some(cause);
    }
}

fn failed_required_backup(data: &DataSteps) -> Option<Failure> {
    let linked = data.backups.iter().find(|linked| linked.is_required && linked.error.is_some())?;
    let service = linked.service.clone();
    let volume = linked.volume.clone();
    let cause = linked.error.clone()?;
    if data.reloads(&service) {
        return Some(Failure::NoBackupToReload { service, volume, cause });
    }
    Some(Failure::NoBackup { service, volume, cause })
}

/// The stage that follows once every backup has ended.
fn after_backups(data: &DataSteps) -> DataSteps {
    if data.reloads.is_empty() {
        return data.at(DataStage::Done);
    }
    if data.stage == DataStage::Dumping || data.undoes.is_some() {
        return data.at(DataStage::Copying);
    }
    // The first dump has shown that the tools and credentials work, but clients have written since.
    let mut next = data.at(DataStage::Dumping);
    for linked in next.backups.iter_mut().filter(|linked| data.reloads(&linked.service)) {
        linked.id = None;
        linked.attempts = 0;
        linked.taken_at = None;
    }
    next
}

impl Steps<'_> {
    async fn next(&self) -> Result<Next, ApiError> {
        let Self { context, snapshot, deployment } = *self;
        let data = &deployment.data;
        if matches!(data.stage, DataStage::Copying | DataStage::Loading) {
            let filter = Filter::Project(Some(snapshot.project.name.clone()));
            let restores: Vec<RestoreRecord> = context.store.records(filter).await?;
            if restores.iter().any(|restore| restore.deployment == Some(deployment.id.0)) {
                return Ok(Next::Wait);
            }
        }
        if deployment.state != DeploymentState::Running {
            return Ok(Next::Abandon);
        }
        if self.is_reconnecting() || !context.services.is_rehearsed(snapshot).await? {
            return Ok(Next::Wait);
        }
        match data.stage {
            DataStage::Preparing if is_prepared(snapshot, deployment) => match self.require_space().await {
                Ok(()) => Ok(Next::Enter(data.at(DataStage::BackingUp))),
                Err(error) => fail_if_refused(error),
            },
            DataStage::BackingUp | DataStage::Dumping => self.back_up().await,
            DataStage::Copying => match restore::start_reloads(context, snapshot, deployment).await {
                Ok(()) => Ok(Next::Wait),
                Err(error) => fail_if_refused(error),
            },
            _ => Ok(Next::Wait),
        }
    }

    /// Whether it is too early to tell if a host with data can run a backup.
    fn is_reconnecting(&self) -> bool {
        let data = &self.deployment.data;
        let live = &self.context.services.live;
        let backed_up = data.backups.iter().map(|linked| &linked.volume);
        let reloaded = data.reloads.iter().map(|reload| &reload.from);
        for name in backed_up.chain(reloaded) {
            let Some(volume) = primary_copy(self.snapshot, name) else { continue };
            let is_connected = live.has_feature(&volume.host_id, JOBS).is_some();
            if !is_connected && live.presence(&volume.host_id) != Presence::Offline {
                return true;
            }
        }
        false
    }

    /// An upgraded database needs room for a second copy.
    async fn require_space(&self) -> Result<(), ApiError> {
        for reload in self.deployment.data.reloads.iter().filter(|reload| reload.backup.is_none()) {
            let Some(volume) = primary_copy(self.snapshot, &reload.from) else { continue };
            let bytes = crate::space::volume_bytes(self.context, self.snapshot, volume).await;
            crate::space::require(self.context, &volume.host_id, bytes.unwrap_or(0)).await?;
        }
        Ok(())
    }

    async fn back_up(&self) -> Result<Next, ApiError> {
        let mut data = self.deployment.data.clone();
        let mut empty = Vec::new();
        for linked in data.backups.iter_mut().filter(|linked| linked.is_pending()) {
            if linked.is_quick {
                if !precaution::advance(self.context, self.snapshot, self.deployment, linked).await? {
                    empty.push(linked.volume.clone());
                }
                continue;
            }
            if let Some(id) = &linked.id {
                let backup = self.context.store.record(id).await?;
                self.record_result(linked, backup);
                continue;
            }
            if data.stage == DataStage::Dumping {
                match self.isolation(linked) {
                    Isolation::Ready => {}
                    Isolation::Waiting => continue,
                    Isolation::Failed(failure) => return Ok(Next::Fail(failure)),
                }
            }
            self.attempt_backup(linked).await?;
        }
        data.backups.retain(|linked| !empty.contains(&linked.volume));
        if data != self.deployment.data {
            return Ok(Next::Save(data));
        }
        if let Some(failure) = failed_required_backup(&data) {
            return Ok(Next::Fail(failure));
        }
        if data.backups.iter().any(LinkedBackup::is_pending) {
            return Ok(Next::Wait);
        }
        Ok(Next::Enter(after_backups(&data)))
    }

    fn isolation(&self, linked: &LinkedBackup) -> Isolation {
        let service = linked.service.clone();
        let host = match restore::require_host_of(self.snapshot, &linked.volume) {
            Ok(host) => host,
            Err(error) => return Isolation::Failed(Failure::NoHost { service, error }),
        };
        if self.context.services.live.presence(host) == Presence::Offline {
            return Isolation::Failed(Failure::HostOffline { service });
        }
        match isolated_replica(self.snapshot, &linked.service, host, clock::now()) {
            IsolatedReplica::Ready(_) => Isolation::Ready,
            IsolatedReplica::Waiting => Isolation::Waiting,
            IsolatedReplica::Failed(report) => Isolation::Failed(Failure::NotStarted { service, report }),
        }
    }

    fn record_result(&self, linked: &mut LinkedBackup, backup: Option<BackupRecord>) {
        match backup {
            Some(backup) if backup.is_restorable() => linked.taken_at = Some(backup.started_at()),
            Some(backup) if backup.state == BackupState::Running => {}
            // An empty volume has nothing to lose. That of a database should not be empty.
            Some(backup)
                if backup.found_nothing() && database_service(self.snapshot, &linked.volume).is_none() =>
            {
                linked.id = None;
                linked.is_required = false;
                linked.error = backup.error();
            }
            ended => {
                let cause = ended.and_then(|backup| backup.error());
                record_failed_attempt(linked, cause.unwrap_or_else(|| "the backup was deleted".to_owned()));
            }
        }
    }

    async fn attempt_backup(&self, linked: &mut LinkedBackup) -> Result<(), ApiError> {
        // A second backup of the volume would be refused, which would use up an attempt.
        let active: Vec<BackupRecord> = self.context.store.records(Filter::Active).await?;
        if active.iter().any(|backup| backup.blocks_others_of(&self.snapshot.project.name, &linked.volume)) {
            return Ok(());
        }
        let started = self.start_backup(linked).await;
        linked.attempts += 1;
        match started {
            Ok(id) => linked.id = Some(id),
            Err(error) if error.status().is_client_error() => {
                record_failed_attempt(linked, error.detail().to_owned())
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Starts a backup that belongs to the deployment, and returns its ID.
    async fn start_backup(&self, linked: &LinkedBackup) -> Result<String, ApiError> {
        let Self { context, snapshot, deployment } = *self;
        let need = if deployment.data.reloads(&linked.service) {
            Need::FullDump
        } else {
            self.fallback_options(linked).await?.map_or(Need::Complete, Need::Named)
        };
        let entry = AuditEntry::system(clock::now(), "backup.start", "volume");
        let project = &snapshot.project.name;
        let id = backup::start(context, project, &linked.volume, need, entry, Trigger::Request).await?.id;
        let number = deployment.id.0;
        let link = move |backup: &mut BackupRecord| {
            backup.deployment = Some(number);
            true
        };
        context.store.change_record(&id, None, link).await?;
        Ok(id)
    }

    /// Another way to take a backup whose first attempt has failed.
    async fn fallback_options(&self, linked: &LinkedBackup) -> Result<Option<BackupOptions>, StoreError> {
        let snapshot = self.snapshot;
        if linked.attempts == 0 {
            return Ok(None);
        }
        // A service that does not work cannot be dumped, but its files can be copied.
        if let Some(volume) = primary_copy(snapshot, &linked.volume)
            && !users(snapshot, volume).any(|replica| snapshot.is_working(replica))
        {
            return Ok(Some(BackupOptions { mode: Some(BackupMode::Stop), ..BackupOptions::default() }));
        }
        // Without a mode, the schedule's applies.
        let scheduled = self.context.store.scheduled_volumes(&snapshot.project.name).await?;
        Ok(scheduled.contains(&linked.volume).then(BackupOptions::default))
    }
}
