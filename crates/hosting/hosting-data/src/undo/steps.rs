//! Carries out a deployment's data steps until a restore takes over. Each can be repeated after a crash.

use axum::response::IntoResponse;
use host_proto::task::JOBS;
use hosting_api::volumes::{BackupMode, BackupOptions, NewBackup};
use hosting_model::hosting::{
    DataStage, DataSteps, Deployment, DeploymentState, LinkedBackup, ProjectSnapshot,
};
use hosting_store::ProjectWrite;
use hosting_store::backups::Filter;
use scheduler::Presence;
use scheduler::data_steps::{is_prepared, isolated_replica, stopped_by_switch};
use scheduler::restore::users;
use scheduler::storage::database_service;
use scheduler::storage::directories::with_directories;
use scheduler::storage::primary_copy;
use server_base::clock;
use server_base::http::problem::ApiError;
use store::{AuditEntry, Expected, StoreError};

use crate::Context;
use crate::volumes::records::{BackupRecord, BackupState, RestoreRecord};
use crate::volumes::{backup, restore};

/// A backup is tried again, because a restart of the server or a host fails it.
const MAX_ATTEMPTS: u32 = 2;

enum Next {
    Wait,
    /// Store progress within a stage.
    Save(DataSteps),
    Enter(DataSteps),
    Fail(String),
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
    let (id, mut expected) = (deployment.id, Expected::OneOf(vec![snapshot.project.version]));
    let (writes, entry) = match (Steps { context, snapshot: &with_directories(snapshot), deployment })
        .next()
        .await?
    {
        Next::Wait => return Ok(()),
        Next::Save(data) => {
            // A backup has started, and nothing else writes the steps in this stage.
            expected = Expected::Any;
            (vec![ProjectWrite::Data(id, Box::new(data))], None)
        }
        Next::Enter(data) => {
            let isolated = stopped_by_switch(snapshot, deployment).into_iter();
            let isolated = restore::replace(isolated.filter(|_| data.stage == DataStage::Dumping));
            (isolated.chain([ProjectWrite::Data(id, Box::new(data.clone()))]).collect(), None)
        }
        Next::Fail(reason) => {
            let entry = AuditEntry::system(clock::now(), "deployment.fail", format!("deployment/{}", id.0));
            let after =
                serde_json::json!({ "project": snapshot.project.name, "reason": reason.lines().next() });
            let entry = (deployment.state == DeploymentState::Running).then(|| entry.with(None, Some(after)));
            (restore::abandon(snapshot, deployment, &reason), entry)
        }
    };
    match restore::write(context, snapshot, expected, writes, entry).await {
        Ok(()) | Err(StoreError::Changed(_)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Turns a refusal into the deployment's failure. Other errors are tried again.
fn refusal<T>(result: Result<T, ApiError>) -> Result<Result<T, String>, ApiError> {
    let error = match result {
        Ok(value) => return Ok(Ok(value)),
        Err(error) => error,
    };
    let detail = error.detail().to_owned();
    match error.into_response().status().is_client_error() {
        true => Ok(Err(detail)),
        false => Err(ApiError::unavailable(detail, super::BUSY_POLL_INTERVAL)),
    }
}

impl Steps<'_> {
    async fn next(&self) -> Result<Next, ApiError> {
        let Self { context, snapshot, deployment } = *self;
        let data = &deployment.data;
        if matches!(data.stage, DataStage::Copying | DataStage::Loading) {
            let filter = Filter::Project(Some(snapshot.project.name.clone()));
            let restores: Vec<RestoreRecord> = context.store.records(filter).await?;
            if restores.iter().any(|it| it.deployment == Some(deployment.id.0)) {
                return Ok(Next::Wait);
            }
        }
        if deployment.state != DeploymentState::Running {
            return Ok(Next::Fail(String::new()));
        }
        if self.is_reconnecting() || !context.services.is_rehearsed(snapshot).await? {
            return Ok(Next::Wait);
        }
        Ok(match data.stage {
            DataStage::Preparing if is_prepared(snapshot, deployment) => refusal(self.require_space().await)?
                .map_or_else(Next::Fail, |()| Next::Enter(data.at(DataStage::BackingUp))),
            DataStage::BackingUp | DataStage::Dumping => self.back_up().await?,
            DataStage::Copying => refusal(restore::start_reloads(context, snapshot, deployment).await)?
                .map_or_else(Next::Fail, |()| Next::Wait),
            _ => Next::Wait,
        })
    }

    /// Whether it is too early to tell if a host with data can run a backup.
    fn is_reconnecting(&self) -> bool {
        let (data, live) = (&self.deployment.data, &self.context.services.live);
        let volumes = data.backups.iter().map(|it| &it.volume).chain(data.reloads.iter().map(|it| &it.from));
        let mut hosts = volumes.filter_map(|it| primary_copy(self.snapshot, it)).map(|it| &it.host_id);
        hosts.any(|it| live.presence(it) != Presence::Offline && live.has_feature(it, JOBS).is_none())
    }

    /// An upgraded database needs room for a second copy.
    async fn require_space(&self) -> Result<(), ApiError> {
        for reload in self.deployment.data.reloads.iter().filter(|it| it.backup.is_none()) {
            let Some(volume) = primary_copy(self.snapshot, &reload.from) else { continue };
            let bytes = crate::space::volume_bytes(self.context, self.snapshot, volume).await;
            crate::space::require(self.context, &volume.host_id, bytes.unwrap_or(0)).await?;
        }
        Ok(())
    }

    async fn back_up(&self) -> Result<Next, ApiError> {
        let mut data = self.deployment.data.clone();
        for linked in data.backups.iter_mut().filter(|it| it.taken_at.is_none() && it.error.is_none()) {
            if self.deployment.data.stage == DataStage::Dumping && linked.id.is_none() {
                match self.is_isolated(linked) {
                    Ok(true) => {}
                    Ok(false) => continue,
                    Err(reason) => return Ok(Next::Fail(format!("{}: {reason}", linked.service))),
                }
            }
            self.advance_backup(linked).await?;
        }
        if data != self.deployment.data {
            return Ok(Next::Save(data));
        }
        if let Some((linked, error)) =
            data.backups.iter().find_map(|it| Some((it, it.error.as_ref().filter(|_| it.is_required)?)))
        {
            let LinkedBackup { service, volume, .. } = linked;
            let unless = match data.reloads(service) {
                true => "",
                false => " unless x-muster.backup_before_deploy is false",
            };
            return Ok(Next::Fail(format!(
                "{service}: volume {volume} must be backed up first{unless}, but {error}"
            )));
        }
        if data.backups.iter().any(|it| it.taken_at.is_none() && it.error.is_none()) {
            return Ok(Next::Wait);
        }
        if data.stage == DataStage::Dumping || data.undoes.is_some() {
            return Ok(Next::Enter(data.at(DataStage::Copying)));
        }
        // The first dump has shown that the tools and credentials work, but clients have written since.
        for linked in data.backups.iter_mut().filter(|it| self.deployment.data.reloads(&it.service)) {
            *linked = LinkedBackup { id: None, attempts: 0, taken_at: None, ..linked.clone() };
        }
        Ok(Next::Enter(data.at(if data.reloads.is_empty() { DataStage::Done } else { DataStage::Dumping })))
    }

    fn is_isolated(&self, linked: &LinkedBackup) -> Result<bool, String> {
        let host =
            restore::require_host_of(self.snapshot, &linked.volume).map_err(|it| it.detail().to_owned())?;
        if self.context.services.live.presence(host) == Presence::Offline {
            return Err("its host went offline".to_owned());
        }
        let replica = isolated_replica(self.snapshot, &linked.service, host, clock::now());
        replica
            .map(|it| it.is_some())
            .map_err(|reason| format!("it does not start for its last dump: {reason}"))
    }

    async fn advance_backup(&self, linked: &mut LinkedBackup) -> Result<(), ApiError> {
        let store = &self.context.store;
        let error = match &linked.id {
            Some(id) => match store.record::<BackupRecord>(id).await? {
                Some(backup) if backup.is_restorable() => {
                    linked.taken_at = Some(backup.started_at());
                    return Ok(());
                }
                Some(backup) if backup.state == BackupState::Running => return Ok(()),
                Some(backup)
                    if backup.found_nothing()
                        && database_service(self.snapshot, &linked.volume).is_none() =>
                {
                    *linked =
                        LinkedBackup { id: None, is_required: false, error: backup.error, ..linked.clone() };
                    return Ok(());
                }
                ended => ended.and_then(|it| it.error).unwrap_or_else(|| "the backup was deleted".to_owned()),
            },
            None => {
                let active: Vec<BackupRecord> = store.records(Filter::Active).await?;
                let key = (&self.snapshot.project.name, &linked.volume, BackupState::Running);
                if active.iter().any(|it| (&it.project, &it.volume, it.state) == key) {
                    return Ok(());
                }
                let started = refusal(self.start_backup(linked).await)?;
                linked.attempts += 1;
                match started {
                    Ok(id) => {
                        linked.id = Some(id);
                        return Ok(());
                    }
                    Err(reason) => reason,
                }
            }
        };
        linked.id = None;
        linked.error = Some(error).filter(|_| linked.attempts >= MAX_ATTEMPTS);
        Ok(())
    }

    /// After a failed dump, the files of a service that does not work are copied, and otherwise a schedule's mode is tried.
    async fn start_backup(&self, linked: &LinkedBackup) -> Result<String, ApiError> {
        let Self { context, snapshot, deployment } = *self;
        let (project, volume) = (snapshot.project.name.clone(), linked.volume.clone());
        let entry = AuditEntry::system(clock::now(), "backup.start", "volume");
        let is_down = primary_copy(snapshot, &volume)
            .is_some_and(|it| !users(snapshot, it).any(|it| snapshot.is_working(it)));
        let id = if deployment.data.reloads(&linked.service) {
            backup::start_full_dump(context, snapshot, &volume, entry).await?
        } else if linked.attempts > 0
            && (is_down || context.store.scheduled_volumes(&project).await?.contains(&volume))
        {
            let options =
                BackupOptions { mode: is_down.then_some(BackupMode::Stop), ..BackupOptions::default() };
            backup::start(context, NewBackup { project, volume, options }, entry, false).await?.id
        } else {
            backup::start_best(context, &project, &volume, entry).await?
        };
        let number = deployment.id.0;
        let link = move |it: &mut BackupRecord| {
            it.deployment = Some(number);
            true
        };
        context.store.change_record(&id, None, link).await?;
        Ok(id)
    }
}
