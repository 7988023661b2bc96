//! What the database knows about each repository: who may write to it, whether it is damaged, and what a prune may forget.

use std::collections::BTreeSet;

use hosting_api::volumes::SERVER_TARGET;
use serde::{Deserialize, Serialize};
use server_base::blobs::location::BlobLocation;
use server_base::http::problem::ApiError;
use store::StoreError;

use crate::Context;
use crate::volumes::records::BackupRecord;
use crate::volumes::{installation, load, save};

/// The setting that holds the records, oldest first.
const SETTING: &str = "backup_repositories";

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct RepositoryRecord {
    pub(super) target: String,
    /// Below the target.
    pub(super) path: String,
    /// The public half of the backup key from which its key is derived.
    pub(super) recipient: String,
    /// The project, volume and data set whose new backups it takes. `None` if a scan found it, or it is being deleted.
    pub(super) source: Option<String>,
    /// The installation that created it, if known.
    pub(super) installation: Option<String>,
    /// Counts the prunes that have begun. Within one generation, objects are only added.
    pub(super) generation: u64,
    /// How often objects were found missing or corrupt.
    pub(super) losses: u32,
    /// The snapshots of deleted and failed backups. No other is ever forgotten.
    pub(super) released: BTreeSet<String>,
    /// Counts the backups that have left data behind since the last prune that finished.
    pub(super) prunes_requested: u32,
}

impl RepositoryRecord {
    /// What a backup's record says about its repository.
    pub(super) fn of(backup: &BackupRecord) -> Result<Self, ApiError> {
        match &backup.snapshot {
            Some(snapshot) if super::is_valid_path(&snapshot.repository) => Ok(Self {
                target: backup.target.clone(),
                path: snapshot.repository.clone(),
                recipient: snapshot.recipient.clone(),
                ..Self::default()
            }),
            _ => Err(ApiError::not_found(format!("backup {} is not in a repository", backup.id))),
        }
    }

    fn is(&self, other: &Self) -> bool {
        self.target == other.target && self.path == other.path
    }

    /// A damaged repository takes no new backups, which would refer to what it has lost.
    pub(super) const fn is_damaged(&self) -> bool {
        self.losses > 0
    }

    /// It ignores the target, because two targets can name one bucket.
    pub(super) fn holds(&self, backup: &BackupRecord) -> bool {
        backup.snapshot.as_ref().is_some_and(|snapshot| snapshot.repository == self.path)
    }

    /// Its newest restorable backup. `backups` has the newest first.
    pub(super) fn latest_in<'a>(&self, backups: &'a [BackupRecord]) -> Option<&'a BackupRecord> {
        backups.iter().find(|backup| self.holds(backup) && backup.is_restorable())
    }

    pub(super) fn is_on_disk(&self, context: &Context) -> bool {
        self.target == SERVER_TARGET && !matches!(context.blobs.backend().location(), BlobLocation::S3 { .. })
    }
}

pub(super) async fn all(context: &Context) -> Result<Vec<RepositoryRecord>, StoreError> {
    load(context, SETTING).await
}

/// The stored form of a record, or else the record itself.
pub(super) async fn current(
    context: &Context,
    known: &RepositoryRecord,
) -> Result<RepositoryRecord, StoreError> {
    Ok(all(context).await?.into_iter().find(|record| record.is(known)).unwrap_or_else(|| known.clone()))
}

/// Changes a record, and stores it first if it is new. Returns the result.
pub(super) async fn change(
    context: &Context,
    known: &RepositoryRecord,
    change: impl FnOnce(&mut RepositoryRecord) + Send,
) -> Result<RepositoryRecord, StoreError> {
    let _changing = context.backups.repositories.changing_registry.lock().await;
    let mut all = all(context).await?;
    let index = all.iter().position(|record| record.is(known)).unwrap_or(all.len());
    if index == all.len() {
        all.push(known.clone());
    }
    change(&mut all[index]);
    save(context, SETTING, &all).await?;
    Ok(all.swap_remove(index))
}

pub(super) async fn remove(context: &Context, known: &RepositoryRecord) -> Result<(), StoreError> {
    let _changing = context.backups.repositories.changing_registry.lock().await;
    let mut all = all(context).await?;
    all.retain(|record| !record.is(known));
    save(context, SETTING, &all).await
}

/// Retires a repository, and has a scan check each of its backups.
pub(super) async fn record_loss(
    context: &Context,
    known: &RepositoryRecord,
    what: &str,
) -> Result<(), StoreError> {
    tracing::warn!("repository {} at backup target {} is damaged: {what}", known.path, known.target);
    change(context, known, |record| record.losses = record.losses.saturating_add(1)).await?;
    context.backups.scan_due.notify_one();
    Ok(())
}

/// Whether no other server can be writing to it. The server from which this one was restored may still run.
pub(super) async fn is_own(context: &Context, record: &RepositoryRecord) -> Result<bool, ApiError> {
    if record.is_on_disk(context) {
        return Ok(true);
    }
    Ok(record.installation == Some(installation::current(context).await?.id))
}
