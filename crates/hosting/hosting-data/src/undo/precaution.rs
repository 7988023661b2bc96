//! The backups that a deployment takes in case its new code migrates data. One that would take long or need a stop is
//! left out, and an undo then uses the volume's latest backup.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hosting_api::volumes::BackupMode;
use hosting_model::hosting::{Deployment, LinkedBackup, ProjectSnapshot};
use hosting_store::Store;
use hosting_store::backups::Filter;
use scheduler::data_steps::{EarlierBackup, QUICK};
use scheduler::storage::directories::with_directories;
use scheduler::storage::primary_copy;
use server_base::clock;
use server_base::http::problem::ApiError;
use store::{AuditEntry, StoreError};

use crate::Context;
use crate::volumes::backup::{self, Need, Trigger};
use crate::volumes::lines;
use crate::volumes::records::{BackupRecord, BackupState, BackupWarning};

/// A volume that has never been backed up is tried only up to this size.
const MAX_BYTES: u64 = 512 << 20;
const RESULT_GRACE: Duration = Duration::from_secs(15);

/// The latest backup of each volume of a project.
pub(crate) fn latest_backups<'a>(
    store: &'a Store,
    project: &'a str,
) -> BoxFuture<'a, Result<BTreeMap<String, EarlierBackup>, StoreError>> {
    async move {
        let backups: Vec<BackupRecord> = store.records(Filter::Project(Some(project.to_owned()))).await?;
        let snapshot = if backups.is_empty() { None } else { store.project(project).await? };
        let Some(snapshot) = snapshot.as_ref().map(with_directories) else { return Ok(BTreeMap::new()) };
        let mut found = BTreeMap::new();
        for volume in snapshot.volumes.iter().filter(|volume| volume.spec.name.is_live()) {
            let name = &volume.spec.name.base;
            let own = backups.iter().filter(|backup| backup.volume == *name);
            found.extend(
                lines::latest(own, Some(&volume.data_set())).map(|latest| (name.clone(), earlier(latest))),
            );
        }
        Ok(found)
    }
    .boxed()
}

fn earlier(backup: &BackupRecord) -> EarlierBackup {
    let is_slow = backup.finished_at.is_some_and(|end| end.since(backup.started_at()) > QUICK);
    EarlierBackup {
        id: backup.id.clone(),
        taken_at: backup.started_at(),
        date: clock::rfc3339(backup.created_at),
        // A log gives a restore point at once.
        is_costly: backup.log.is_none() && (is_slow || (backup.scheduled && backup.mode == BackupMode::Stop)),
    }
}

/// Starts a linked backup, or records its result. Returns false if the volume has nothing to back up.
pub(super) async fn advance(
    context: &Context,
    snapshot: &ProjectSnapshot,
    deployment: &Deployment,
    linked: &mut LinkedBackup,
) -> Result<bool, ApiError> {
    let Some(id) = linked.id.clone() else {
        linked.attempts += 1;
        match start(context, snapshot, deployment, linked).await {
            Ok(id) => linked.id = Some(id),
            Err(error) if error.status().is_client_error() => {
                use_latest(context, snapshot, linked, error.detail().to_owned()).await?;
            }
            Err(error) => return Err(error),
        }
        return Ok(true);
    };
    let record: Option<BackupRecord> = context.store.record(&id).await?;
    match record {
        Some(backup) if backup.is_restorable() => linked.taken_at = Some(backup.started_at()),
        Some(backup) if backup.state == BackupState::Running => {
            // Its host ends it in time, unless that host is gone.
            if clock::now().since(backup.started_at()) > QUICK + RESULT_GRACE {
                use_latest(context, snapshot, linked, "its host did not finish it in time".to_owned())
                    .await?;
            }
        }
        Some(backup) => {
            // It would count as the volume's latest attempt.
            let entry = AuditEntry::system(clock::now(), "backup.expire", format!("backup/{id}"));
            if let Err(error) = backup::expire(context, &backup, entry).await {
                tracing::info!(backup = id, "keeping a failed backup for now: {}", error.detail());
            }
            if backup.found_nothing() {
                return Ok(false);
            }
            let is_scheduled =
                context.store.scheduled_volumes(&snapshot.project.name).await?.contains(&linked.volume);
            let was_brief = clock::now().since(backup.started_at()) < QUICK / 2;
            // Without a schedule there is nothing better than a copy that may have caught a database in mid-write.
            if linked.attempts == 1 && backup.mode == BackupMode::Live && was_brief && !is_scheduled {
                linked.id = None;
                return Ok(true);
            }
            use_latest(context, snapshot, linked, backup.error().unwrap_or_default()).await?;
        }
        None => use_latest(context, snapshot, linked, "the backup was deleted".to_owned()).await?,
    }
    Ok(true)
}

async fn start(
    context: &Context,
    snapshot: &ProjectSnapshot,
    deployment: &Deployment,
    linked: &LinkedBackup,
) -> Result<String, ApiError> {
    let name = &linked.volume;
    let is_last_resort = linked.attempts > 1;
    let volume = primary_copy(snapshot, name).ok_or_else(|| ApiError::conflict("it is on several hosts"))?;
    let is_known_to_be_quick =
        latest_backups(&context.store, &snapshot.project.name).await?.contains_key(name);
    if !is_known_to_be_quick
        && crate::space::volume_bytes(context, snapshot, volume).await.is_some_and(|bytes| bytes > MAX_BYTES)
    {
        return Err(ApiError::conflict("that would take long; give it a schedule with x-muster.backup"));
    }
    let entry = AuditEntry::system(clock::now(), "backup.start", "volume");
    let trigger = Trigger::Precaution { is_last_resort };
    let project = &snapshot.project.name;
    let id = backup::start(context, project, volume.id.as_str(), Need::Online, entry, trigger).await?.id;
    let number = deployment.id.0;
    let link = move |backup: &mut BackupRecord| {
        backup.deployment = Some(number);
        backup.warnings.extend(is_last_resort.then(|| BackupWarning::CopiedInUse.to_string()));
        true
    };
    context.store.change_record(&id, None, link).await?;
    Ok(id)
}

async fn use_latest(
    context: &Context,
    snapshot: &ProjectSnapshot,
    linked: &mut LinkedBackup,
    cause: String,
) -> Result<(), StoreError> {
    let latest = latest_backups(&context.store, &snapshot.project.name).await?.remove(&linked.volume);
    linked.taken_at = latest.as_ref().map(|earlier| earlier.taken_at);
    linked.error = latest.is_none().then_some(cause);
    linked.id = latest.map(|earlier| earlier.id);
    Ok(())
}
