//! Receives an object in parts, and adds it to its repository once its SHA-256 is its name. A request takes the unfinished
//! file out of the shared map, so nothing can write to it after its hash is known.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use host_proto::id::HostId;
use host_proto::task::repository::MAX_UPLOADS;
use restic::{Hasher, Id, Kind, MAX_OBJECT};
use server_base::blobs::files::disk_error;
use server_base::http::problem::ApiError;
use server_base::lock;
use tempfile::NamedTempFile;
use tokio::time::Instant;

use super::objects::blocking;
use super::{Repository, inventory, snapshot_id, storage_error};
use crate::Context;
use crate::volumes::records::{BackupRecord, BackupState};
use crate::volumes::room::Disk;
use crate::volumes::transfer::running_backup;

/// How long an object waits for its next part.
const PART_TIMEOUT: Duration = Duration::from_mins(10);
/// A host may have given some up.
const MAX_UNFINISHED: usize = 2 * MAX_UPLOADS;
/// With this much pending, which is less than a full pack, the upload to the bucket begins while the host still sends.
const EARLY_UPLOAD_BYTES: u64 = 4 << 20;

/// The unfinished objects, by backup and path.
pub(super) type Uploads = Mutex<BTreeMap<(String, String), Upload>>;

#[derive(Debug)]
pub(super) struct Upload {
    file: NamedTempFile,
    digest: Hasher,
    received: u64,
    continued_at: Instant,
}

pub(super) struct Part {
    pub(super) kind: Kind,
    pub(super) id: Id,
    pub(super) offset: u64,
    pub(super) is_last: bool,
    pub(super) content: Bytes,
}

pub(super) async fn receive(
    context: &Context,
    backup: &BackupRecord,
    host: &HostId,
    part: Part,
) -> Result<(), ApiError> {
    let Part { kind, id, offset, is_last, content } = part;
    let key = (backup.id.clone(), kind.path(&id));
    let mut upload = resume(context, backup, &key, offset).await?;
    upload.received += content.len() as u64;
    upload.continued_at = Instant::now();
    if upload.received > MAX_OBJECT as u64 {
        return Err(ApiError::conflict(format!("an object may have at most {MAX_OBJECT} bytes")));
    }
    if backup.scheduled || backup.is_quick {
        Disk::of(&context.backups.directory).and_then(Disk::require_reserve).map_err(storage_error)?;
    }
    let appended = blocking(move || -> io::Result<Upload> {
        upload.digest.update(&content);
        upload.file.write_all(&content)?;
        Ok(upload)
    });
    let upload = appended.await.map_err(disk_error)?;
    if !is_last {
        lock(&context.backups.repositories.uploads).insert(key, upload);
        return Ok(());
    }
    if upload.digest.finish() != id {
        return Err(ApiError::unprocessable(None, "the object's SHA-256 is not its name"));
    }
    let repository = Repository::of(context, backup).await?;
    // Had the backup ended, a prune could have deleted what this object refers to. None can begin from here on.
    let backup = running_backup(context, &backup.id, host).await?;
    if kind == Kind::Snapshot {
        claim_snapshot(context, &repository, &backup, id).await?;
    }
    let held = repository.clone();
    let file = upload.file;
    blocking(move || add(&held, &key.1, file)).await.map_err(disk_error)?;
    send_early(context, repository);
    Ok(())
}

/// It takes the whole repository, so that its thread holds off a prune even if the request is dropped.
fn add(repository: &Repository, path: &str, file: NamedTempFile) -> io::Result<()> {
    repository.objects.add(path, file)
}

/// The upload that a part at this offset continues. One at offset 0 begins again.
async fn resume(
    context: &Context,
    backup: &BackupRecord,
    key: &(String, String),
    offset: u64,
) -> Result<Upload, ApiError> {
    {
        let mut uploads = lock(&context.backups.repositories.uploads);
        uploads.retain(|_, upload| upload.continued_at.elapsed() < PART_TIMEOUT);
        let earlier = uploads.remove(key);
        if offset > 0 {
            let lost = || ApiError::unavailable("the upload was interrupted; send it again", Duration::ZERO);
            return earlier.filter(|upload| upload.received == offset).ok_or_else(lost);
        }
        if uploads.keys().filter(|(id, _)| *id == backup.id).count() >= MAX_UNFINISHED {
            return Err(ApiError::conflict(format!("a backup may upload {MAX_UNFINISHED} objects at once")));
        }
    }
    let objects = Repository::of(context, backup).await?.objects;
    let file = blocking(move || objects.new_file()).await.map_err(disk_error)?;
    Ok(Upload { file, digest: Hasher::default(), received: 0, continued_at: Instant::now() })
}

/// Drops the unfinished objects of a backup.
pub(super) fn discard(context: &Context, backup: &str) {
    lock(&context.backups.repositories.uploads).retain(|(id, _), _| id != backup);
}

/// Makes a new snapshot the one of this backup.
async fn claim_snapshot(
    context: &Context,
    repository: &Repository,
    backup: &BackupRecord,
    id: Id,
) -> Result<(), ApiError> {
    if snapshot_id(backup).is_ok_and(|claimed| claimed == id) {
        return Ok(());
    }
    // The host could otherwise claim another backup's snapshot, and fail in order to have it forgotten.
    let existing = inventory::available(repository, backup.state, Some(Kind::Snapshot)).await;
    if existing.map_err(storage_error)?.contains_key(&Kind::Snapshot.path(&id)) {
        return Err(ApiError::conflict("that snapshot belongs to another backup"));
    }
    let claim = move |stored: &mut BackupRecord| match &mut stored.snapshot {
        Some(snapshot) if stored.state == BackupState::Running && snapshot.id.is_none() => {
            snapshot.id = Some(id.to_string());
            true
        }
        _ => false,
    };
    match context.store.change_record(&backup.id, None, claim).await? {
        Some(_) => Ok(()),
        None => Err(ApiError::conflict("a backup has only one snapshot")),
    }
}

/// Keeps a large backup from piling up on the server's disk. The upload after the backup reports any error.
fn send_early(context: &Context, repository: Repository) {
    if repository.objects.bucket.is_none() || repository.gate.changing_inventory.try_lock().is_err() {
        return;
    }
    context.base.spawn(async move {
        let pending = repository.objects.pending(Some(Kind::Pack)).await.unwrap_or_default();
        if pending.values().map(|stamp| stamp.size).sum::<u64>() >= EARLY_UPLOAD_BYTES {
            let _ = inventory::send_pending(&repository).await;
        }
    });
}
