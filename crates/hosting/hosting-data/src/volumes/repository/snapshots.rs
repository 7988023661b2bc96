//! The evidence for a snapshot. Before a backup counts as restorable, the server walks its trees and finds every pack that
//! they need. Before it counts as done, it reads those objects at the target, and walks again if it finds others there.

use std::io;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use host_proto::id::HostId;
use host_proto::task::repository::SnapshotSummary;
use hosting_store::backups::Filter;
use scheduler::storage::database_service;
use server_base::blobs::s3::describe;
use server_base::http::problem::ApiError;
use server_base::lock;
use sha2::{Digest, Sha256};

use super::emptied::{self, Emptiness};
use super::inventory::{self, Depth, Sizes};
pub(crate) use super::storage::Fault;
use super::storage::{Purpose, View};
use super::{Repository, key, registry, snapshot_id, storage_error, uploads};
use crate::Context;
use crate::volumes::records::{BackupFailure, BackupRecord, BackupWarning};
use crate::volumes::transfer;

/// The objects among which a backup's snapshot was complete. Their hashes name them, so the same ones need no second walk.
#[derive(Debug)]
pub(super) struct Checked {
    backup: String,
    objects: Sizes,
}

/// Takes over the snapshot that a host has reported, and writes the backup's file. Returns the digest of its content.
pub(crate) async fn accept(
    context: &Context,
    backup: &BackupRecord,
    host: &HostId,
    summary: SnapshotSummary,
) -> Result<String, BackupFailure> {
    uploads::discard(context, &backup.id);
    let failed = |error: ApiError| BackupFailure::Storage(error.detail().to_owned());
    // Its host may have sent the snapshot after this record was read.
    let backup = &transfer::running_backup(context, &backup.id, host).await.map_err(failed)?;
    let Some(snapshot) = backup.snapshot.as_ref().filter(|it| it.id.as_ref() == Some(&summary.id)) else {
        return Err(BackupFailure::NotReceived);
    };
    let mut warning: Option<String> = None;
    if summary.is_empty() {
        match judge_empty(context, backup).await.map_err(failed)? {
            Emptiness::Always => {}
            Emptiness::Suspect => return Err(BackupFailure::EmptyVolume),
            Emptiness::Lasting { last_with_files } => {
                warning = Some(BackupWarning::Emptied { last_with_files }.to_string());
            }
        }
    }
    let repository = Repository::of(context, backup).await.map_err(failed)?;
    let available = inventory::available(&repository, backup.state, None).await;
    let available = available.map_err(storage_error).map_err(failed)?;
    check(context, &repository, backup, available.clone()).await.map_err(|fault| fault.of(backup))?;
    *lock(&repository.gate.accepted) = Some(Checked { backup: backup.id.clone(), objects: available });

    let text = format!("restic snapshot {} in {}\n", summary.id, snapshot.repository);
    let note_sizes = move |stored: &mut BackupRecord| {
        let Some(snapshot) = &mut stored.snapshot else { return false };
        snapshot.added_bytes = summary.added_bytes;
        snapshot.is_empty = summary.is_empty();
        stored.data_bytes = Some(summary.total_bytes);
        if let Some(warning) = &warning {
            stored.warnings = vec![warning.clone()];
        }
        true
    };
    context.store.change_record(&backup.id, None, note_sizes).await.map_err(|error| failed(error.into()))?;
    let content = zstd::encode_all(text.as_bytes(), 0).map_err(storage_error).map_err(failed)?;
    let digest = format!("sha256:{}", hex::encode(Sha256::digest(&content)));
    let chunks = stream::iter([Ok(Bytes::from(content))]).boxed();
    transfer::store(context, &backup.id, host, chunks).await.map_err(failed)?;
    Ok(digest)
}

async fn judge_empty(context: &Context, backup: &BackupRecord) -> Result<Emptiness, ApiError> {
    let project = context.store.project(&backup.project).await?;
    // A database always has files.
    if project.is_some_and(|project| database_service(&project, &backup.volume).is_some()) {
        return Ok(Emptiness::Suspect);
    }
    let others: Vec<BackupRecord> =
        context.store.records(Filter::Project(Some(backup.project.clone()))).await?;
    Ok(emptied::judge(backup, &others))
}

impl Fault {
    pub(crate) fn of(self, backup: &BackupRecord) -> BackupFailure {
        let target = backup.target.clone();
        match self {
            Self::Unavailable(error) => {
                BackupFailure::Verification { target, error: error.detail().to_owned() }
            }
            Self::Damaged(error) => BackupFailure::Incomplete { target, error },
        }
    }
}

/// Uploads what is pending in a backup's repository, and verifies its snapshot at the target.
pub(crate) async fn upload(context: &Context, backup: &BackupRecord) -> Result<(), BackupFailure> {
    let repository = Repository::of(context, backup).await.map_err(|error| Fault::from(error).of(backup))?;
    // Only for the first attempt: a later one follows an outage of any length.
    let accepted = lock(&repository.gate.accepted).take();
    if let Err(error) = inventory::send_pending(&repository).await {
        let target = backup.target.clone();
        return Err(match error.kind() {
            io::ErrorKind::InvalidData => BackupFailure::Verification { target, error: describe(error) },
            _ => BackupFailure::Upload { target, error: describe(error) },
        });
    }
    verify_in(context, &repository, backup, accepted).await.map_err(|fault| fault.of(backup))
}

/// Verifies the snapshot of a backup that a scan has found or doubted, and notes in the record that it did.
pub(crate) async fn verify(context: &Context, backup: &mut BackupRecord) -> Result<(), Fault> {
    let repository = Repository::of(context, backup).await?;
    // Later scans audit only the repositories that are on record.
    let losses = registry::change(context, &repository.record, |_| {}).await?.losses;
    verify_in(context, &repository, backup, None).await?;
    if let Some(snapshot) = &mut backup.snapshot {
        snapshot.losses_survived = losses;
    }
    Ok(())
}

pub(super) async fn verify_in(
    context: &Context,
    repository: &Repository,
    backup: &BackupRecord,
    earlier: Option<Checked>,
) -> Result<(), Fault> {
    let intact = inventory::audit(context, repository, Depth::New).await?;
    if earlier.is_some_and(|checked| checked.backup == backup.id && checked.objects == intact) {
        return Ok(());
    }
    check(context, repository, backup, intact).await
}

/// Walks a backup's snapshot, and fails unless `objects` has all that it needs.
async fn check(
    context: &Context,
    repository: &Repository,
    backup: &BackupRecord,
    objects: Sizes,
) -> Result<(), Fault> {
    let id = snapshot_id(backup)?;
    let key = key(context, &repository.record).await?;
    let view = View::new(repository.clone(), objects, Purpose::Check);
    let checked = view.run(key, move |opened| opened.snapshot(&id)?.check()).await;
    if let Err(Fault::Damaged(what)) = &checked {
        // The fault may be in a cached copy.
        let _ = tokio::fs::remove_dir_all(repository.objects.cache()).await;
        if !registry::current(context, &repository.record).await?.is_damaged() {
            registry::record_loss(context, &repository.record, what).await?;
        }
    }
    checked
}
