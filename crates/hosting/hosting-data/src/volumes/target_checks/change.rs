//! Keeps a change of a target's endpoint from hiding the backups that it holds.

use std::collections::BTreeSet;
use std::time::Duration;

use hosting_api::volumes::SetBackupTarget;
use hosting_model::wal::Piece;
use hosting_store::backups::Filter;
use server_base::blobs::s3::describe;
use server_base::http::problem::ApiError;

use crate::Context;
use crate::volumes::continuous::folder::{self, Folder};
use crate::volumes::records::{BackupRecord, BackupState};
use crate::volumes::target::{TargetRecord, bucket_of, object};
use crate::volumes::{UNLISTED, repository, scan};

const TIMEOUT: Duration = Duration::from_secs(25);

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ChangeRefusal {
    #[error(
        "the new endpoint lacks files of backup {backup}; copy the target's files there first, or add it as a target with another name"
    )]
    Hides { backup: String },
    #[error(
        "the new endpoint lacks files in {repository}; copy the target's files there first, or add it as a target with another name"
    )]
    HidesRepository { repository: String },
    #[error("at the new endpoint, the target's backups are in {location}; set that location to keep them")]
    Nested { location: String },
    #[error("cannot look for the target's backups at the new endpoint: {0}")]
    Listing(String),
    #[error("cannot look for the target's backups at the new endpoint: timed out")]
    TimedOut,
}

/// What a target must have of one backup.
pub(super) struct Expected {
    pub(super) backup: String,
    /// False while it is being uploaded. Its log grows at the target meanwhile.
    pub(super) has_file: bool,
    pub(super) log_bytes: u64,
}

/// Where files really are if the endpoint named the bucket, which earlier releases accepted.
fn nested(location: &str) -> String {
    location.replacen("s3://", &format!("s3://{}/", bucket_of(location)), 1)
}

/// Whether a new location only spells out where the old endpoint has put the files.
pub(crate) fn corrects_endpoint(old: &TargetRecord, new: &TargetRecord) -> bool {
    old.endpoint != new.endpoint && new.location == nested(&old.location)
}

/// Refuses a new endpoint that lacks one of the target's backups. It does not ask the old one, which may be gone.
pub(crate) async fn require_same_backups(
    context: &Context,
    old: &TargetRecord,
    new: &TargetRecord,
) -> Result<(), ApiError> {
    if old.endpoint == new.endpoint {
        return Ok(());
    }
    let expected = expected_at(context, &old.name).await?;
    if expected.is_empty() {
        return Ok(());
    }
    let settings = new.settings(context).map_err(ApiError::conflict)?;
    let checks = async {
        check(settings.clone(), &expected).await?;
        check_repositories(context, &old.name, &settings).await
    };
    let checked = tokio::time::timeout(TIMEOUT, checks).await;
    checked.unwrap_or(Err(ChangeRefusal::TimedOut)).map_err(|refusal| ApiError::conflict(refusal.to_string()))
}

async fn check_repositories(
    context: &Context,
    name: &str,
    new: &SetBackupTarget,
) -> Result<(), ChangeRefusal> {
    let root = object(new, "").map_err(ChangeRefusal::Listing)?;
    match repository::first_incomplete(context, name, &root).await {
        Ok(None) => Ok(()),
        Ok(Some(repository)) => Err(ChangeRefusal::HidesRepository { repository }),
        Err(error) => Err(ChangeRefusal::Listing(error.detail().to_owned())),
    }
}

async fn expected_at(context: &Context, target: &str) -> Result<Vec<Expected>, ApiError> {
    let mut expected = Vec::new();
    for backup in context.store.records::<BackupRecord>(Filter::Project(None)).await? {
        // A restore point has no files of its own.
        if backup.target == target && backup.is_restorable() && backup.point.is_none() {
            expected.push(Expected {
                has_file: backup.state == BackupState::Succeeded,
                log_bytes: backup.log.map_or(0, |log| log.bytes),
                backup: backup.id,
            });
        }
    }
    for entry in context.store.trash().await? {
        if entry.backup().is_some_and(|backup| backup.target == target && !backup.is_local) {
            expected.push(Expected { backup: entry.id, has_file: true, log_bytes: 0 });
        }
    }
    Ok(expected)
}

pub(super) async fn check(mut target: SetBackupTarget, expected: &[Expected]) -> Result<(), ChangeRefusal> {
    let Some(backup) = first_missing(&target, expected).await.map_err(ChangeRefusal::Listing)? else {
        return Ok(());
    };
    target.location = nested(&target.location);
    if first_missing(&target, expected).await == Ok(None) {
        return Err(ChangeRefusal::Nested { location: target.location });
    }
    Err(ChangeRefusal::Hides { backup })
}

async fn first_missing(target: &SetBackupTarget, expected: &[Expected]) -> Result<Option<String>, String> {
    let root = object(target, "")?;
    let files = root.list_except(UNLISTED).await.map_err(describe)?;
    let found: BTreeSet<String> = files.iter().filter_map(|(key, _)| Some(scan::from_key(key)?.id)).collect();
    for Expected { backup, has_file, log_bytes } in expected {
        if *has_file && !found.contains(backup) {
            return Ok(Some(backup.clone()));
        }
        if *log_bytes == 0 {
            continue;
        }
        let pieces = Folder::Bucket(root.child(&folder::key(backup))).pieces().await?;
        if unbroken_bytes(&pieces) < *log_bytes {
            return Ok(Some(backup.clone()));
        }
    }
    Ok(None)
}

/// How far sorted pieces reach without a gap.
fn unbroken_bytes(pieces: &[Piece]) -> u64 {
    let mut end = 0;
    for piece in pieces {
        if piece.start == end {
            end = piece.end;
        }
    }
    end
}
