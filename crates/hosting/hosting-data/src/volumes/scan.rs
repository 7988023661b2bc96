//! Reconciles the list of backups with the targets, especially after the server was restored from an older backup. A
//! listing only flags candidates: a file is read before its backup is marked succeeded or missing. Nothing is deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::time::Duration;

use hosting_api::volumes::{BackupMode, SERVER_TARGET};
use hosting_model::hosting::ProjectSnapshot;
use hosting_store::backups::Filter;
use model::WallTime;
use server_base::blobs::s3::describe;
use server_base::clock;
use server_base::http::problem::ApiError;
use server_base::tasks::workflow::{self, Runner, Trigger, Wake, Workflow};
use store::StoreError;

use super::backup::{key_segment, target_location};
use super::records::{BackupFailure, BackupRecord, BackupState};
use super::repository::snapshots::{self, Fault};
use super::target::{TargetRecord, is_safe_name, remote};
use super::transfer::Inspection;
use super::{UNLISTED, installation, notify_changed, repository, schedule, transfer};
use crate::Context;

const SCAN_INTERVAL: Duration = Duration::from_hours(1);
const FIRST_RETRY: Duration = Duration::from_secs(5);
const LIST_TIMEOUT: Duration = Duration::from_secs(25);

/// The contents of a target.
#[derive(Default)]
struct Listing {
    target: String,
    location: String,
    is_bucket: bool,
    /// Sizes by key.
    files: BTreeMap<String, u64>,
    /// The files on the server's disk, where uploads wait.
    local: BTreeMap<String, u64>,
    /// The backups whose repository has lost an object.
    in_doubt: BTreeSet<String>,
}

impl Listing {
    fn size_of(&self, backup: &BackupRecord) -> Option<u64> {
        self.files.get(&backup.key).copied()
    }

    /// Whether the listing disagrees with a backup's record.
    fn contradicts(&self, backup: &BackupRecord) -> bool {
        let size = self.size_of(backup);
        let belongs_here = backup.target == self.target;
        match backup.state {
            BackupState::Succeeded if belongs_here && self.in_doubt.contains(&backup.id) => true,
            BackupState::Succeeded => belongs_here && size != backup.file.as_ref().map(|file| file.size),
            BackupState::Uploading => belongs_here && !self.local.contains_key(&backup.key),
            BackupState::Missing => size.is_some(),
            BackupState::Failed => {
                let has_new_file = size.is_some() && size != backup.scanned_size;
                // Only complete backups reach a bucket, but a crash can leave a failed one on the server's disk.
                let may_be_complete = self.is_bucket || backup.scanned_size.is_some();
                has_new_file && may_be_complete
            }
            BackupState::Running | BackupState::Verifying | BackupState::Deleting => false,
        }
    }

    fn candidate(&self, mut backup: BackupRecord, previous_state: Option<BackupState>) -> Candidate {
        backup.queue_transfer(BackupState::Verifying);
        backup.target.clone_from(&self.target);
        backup.location = format!("{}/{}", self.location, backup.key);
        backup.scanned_size = self.size_of(&backup);
        Candidate { backup, previous_state }
    }
}

/// A backup whose file must be read.
struct Candidate {
    backup: BackupRecord,
    /// `None` if the file had no record.
    previous_state: Option<BackupState>,
}

/// Scans all targets immediately, then periodically, and whenever one may have lost its files.
pub(super) async fn run(context: &Context) {
    workflow::run(
        Scans { context, failures: 0 },
        &context.base.store,
        Trigger::Notified(&context.backups.scan_due),
    )
    .await;
}

struct Scans<'a> {
    context: &'a Context,
    /// Consecutive steps that could not scan every target.
    failures: u32,
}

impl Workflow for Scans<'_> {
    const NAME: &'static str = "scans of backup targets";

    async fn step(&mut self, _: &mut Runner) -> Result<Wake, ApiError> {
        let targets = self.context.store.records::<TargetRecord>(Filter::Project(None)).await;
        let mut is_complete = targets.is_ok();
        for target in targets.unwrap_or_default() {
            is_complete &= scan_or_warn(self.context, &target.name).await;
        }
        is_complete &= scan_or_warn(self.context, SERVER_TARGET).await;
        if is_complete {
            self.failures = 0;
            return Ok(Wake::Exactly(SCAN_INTERVAL));
        }
        let delay = backoff::Exponential::new(FIRST_RETRY, SCAN_INTERVAL).delay(self.failures);
        self.failures = self.failures.saturating_add(1);
        Ok(Wake::Exactly(delay))
    }
}

/// Scans a target and logs any error. Returns whether the scan succeeded.
pub(super) async fn scan_or_warn(context: &Context, target: &str) -> bool {
    scan(context, target).await.inspect_err(|error| tracing::warn!("{}", error.detail())).is_ok()
}

/// Compares a target with the records. Returns the backups queued for verification.
pub(crate) async fn scan(context: &Context, target: &str) -> Result<Vec<BackupRecord>, ApiError> {
    let known: Vec<BackupRecord> = context.store.records(Filter::Project(None)).await?;
    let record = context.store.record(target).await?;
    let location = target_location(context, target).await?;
    let listing = tokio::time::timeout(LIST_TIMEOUT, list(context, record))
        .await
        .unwrap_or_else(|_| Err("timed out".to_owned()))
        .map_err(|error| ApiError::conflict(format!("cannot scan backup target {target}: {error}")))?;
    let in_doubt = repository::in_doubt(context, target, &known).await?;
    let listing = Listing { target: target.to_owned(), location, in_doubt, ..listing };
    let mut queued = Vec::new();
    for candidate in backups_to_verify(&known, &listing) {
        queued.extend(queue_verification(context, candidate).await?);
    }
    Ok(queued)
}

async fn queue_verification(
    context: &Context,
    candidate: Candidate,
) -> Result<Option<BackupRecord>, StoreError> {
    let Candidate { backup, previous_state } = candidate;
    let _changes = context.backups.changes.lock().await;
    // A backup that changed during the listing is left for the next scan.
    let stored: Option<BackupRecord> = context.store.record(&backup.id).await?;
    if stored.map(|stored| stored.state) != previous_state {
        return Ok(None);
    }
    // The trash hides a record and keeps its file, which then looks unknown.
    if context.store.trash_entry(&backup.id).await?.is_some() {
        return Ok(None);
    }
    let new = backup.clone();
    let replace = move |stored: &mut BackupRecord| {
        // Its log may have grown meanwhile, and its file does not record restores.
        *stored = BackupRecord { log: stored.log.take(), restored_at: stored.restored_at, ..new.clone() };
        true
    };
    if context.store.change_record(&backup.id, None, replace).await?.is_none() {
        context.store.put_record(backup.clone(), Vec::new(), None, clock::now()).await?;
    }
    notify_changed(context, &backup.project);
    Ok(Some(backup))
}

async fn list(context: &Context, target: Option<TargetRecord>) -> Result<Listing, String> {
    let directory = context.backups.directory.clone();
    let local = server_base::tasks::blocking(move || list_directory(&directory, "")).await;
    let local = local.map_err(describe)?.map_err(describe)?;
    let bucket = remote(context, target, "")?;
    let files = match &bucket {
        Some(prefix) => prefix.list_except(UNLISTED).await.map_err(describe)?.into_iter().collect(),
        None => local.clone(),
    };
    Ok(Listing { is_bucket: bucket.is_some(), files, local, ..Listing::default() })
}

/// Lists files down to the depth of a backup key.
fn list_directory(root: &Path, prefix: &str) -> io::Result<BTreeMap<String, u64>> {
    let mut files = BTreeMap::new();
    let entries = match root.join(prefix).read_dir() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(files),
        entries => entries?,
    };
    let may_descend = prefix.matches('/').count() < 2;
    for entry in entries {
        let name = entry?.file_name().to_string_lossy().into_owned();
        let key = format!("{prefix}{name}");
        if UNLISTED.contains(&key.as_str()) {
            continue;
        }
        let Ok(metadata) = root.join(&key).metadata() else { continue };
        if metadata.is_file() {
            files.insert(key, metadata.len());
        } else if metadata.is_dir() && may_descend && is_safe_name(&name) {
            files.extend(list_directory(root, &format!("{key}/"))?);
        }
    }
    Ok(files)
}

/// The records that the listing contradicts, and then the files without a record.
fn backups_to_verify(known: &[BackupRecord], listing: &Listing) -> Vec<Candidate> {
    let mut candidates = Vec::new();
    for backup in known.iter().filter(|backup| listing.contradicts(backup)) {
        candidates.push(listing.candidate(backup.clone(), Some(backup.state)));
    }
    let known_ids: BTreeSet<_> = known.iter().map(|backup| backup.id.as_str()).collect();
    for found in listing.files.keys().filter_map(|key| from_key(key)) {
        if !known_ids.contains(found.id.as_str()) {
            candidates.push(listing.candidate(found, None));
        }
    }
    candidates
}

/// Builds a backup record from its key. It is not marked as scheduled, so retention never deletes it.
pub(crate) fn from_key(key: &str) -> Option<BackupRecord> {
    let [project, volume, name] = key.split('/').collect::<Vec<_>>()[..] else { return None };
    let (time, rest) = name.split_once("Z-")?;
    let (id, mode) = match rest.split_once('.')? {
        // The key does not show whether the containers were stopped.
        (id, "restic.zst.age" | "tar.zst.age") => (id, BackupMode::Live),
        (id, "dump.zst.age" | "base.zst.age") => (id, BackupMode::Dump),
        _ => return None,
    };
    if !id.starts_with("bak_") || time.len() != 15 {
        return None;
    }
    if ![project, volume, time, id].into_iter().all(is_safe_name) {
        return None;
    }
    Some(BackupRecord {
        id: id.to_owned(),
        project: project.to_owned(),
        volume: volume.to_owned(),
        mode,
        key: key.to_owned(),
        created_by: "scan".to_owned(),
        log: key.ends_with(".base.zst.age").then(Default::default),
        created_at: time_in_key(&format!("{time}Z"))?,
        ..BackupRecord::default()
    })
}

/// Reads RFC 3339 without its dashes and colons.
pub(crate) fn time_in_key(text: &str) -> Option<WallTime> {
    let date = format!("{}-{}-{}", text.get(..4)?, text.get(4..6)?, text.get(6..8)?);
    clock::parse(&format!("{date}{}:{}:{}", text.get(8..11)?, text.get(11..13)?, text.get(13..)?))
}

/// Returns the name of a backup's volume. A backup without a manifest, and thus without a host, has only the sanitized
/// name from its key.
pub(crate) fn volume_name(snapshot: &ProjectSnapshot, backup: &BackupRecord) -> String {
    if !backup.host.is_empty() {
        return backup.volume.clone();
    }
    let names = snapshot.volumes.iter().map(|volume| volume.spec.name.to_string());
    let matching: BTreeSet<_> = names.filter(|name| key_segment(name) == backup.volume).collect();
    match matching.first() {
        Some(only) if matching.len() == 1 => only.clone(),
        _ => backup.volume.clone(),
    }
}

/// Reads a backup's file and records the result. Errors are retried.
pub(super) async fn verify(
    context: &Context,
    backup: &BackupRecord,
    target: Option<TargetRecord>,
) -> Result<(), String> {
    let inspection = inspect_file(context, backup, target).await?;
    let mut backup = backup.clone();
    backup.failure = None;
    backup.finished_at.get_or_insert(clock::now());
    match inspection {
        None => {
            backup.state = BackupState::Missing;
            backup.failure = Some(BackupFailure::FileMissing { target: backup.target.clone() });
        }
        Some(Inspection::Unreadable(error)) => {
            backup.state = BackupState::Failed;
            backup.failure = Some(BackupFailure::FileUnreadable { error: error.to_string() });
        }
        Some(Inspection::Intact { file, .. }) if backup.file.as_ref().is_some_and(|known| *known != file) => {
            backup.state = BackupState::Failed;
            backup.failure = Some(BackupFailure::FileReplaced);
        }
        Some(Inspection::Intact { file, manifest }) => {
            backup.state = BackupState::Succeeded;
            backup.file = Some(file);
            complete_record(context, &mut backup, manifest)
                .await
                .map_err(|error| error.detail().to_owned())?;
            verify_snapshot(context, &mut backup).await?;
        }
    }
    if let Some(failure) = &backup.failure {
        tracing::warn!(
            backup = backup.id,
            "a backup of {}/{} is unusable: {failure}",
            backup.project,
            backup.volume
        );
        schedule::replace_lost(context, &backup).await.map_err(|error| error.detail().to_owned())?;
    }
    let id = backup.id.clone();
    let finish = move |stored: &mut BackupRecord| {
        if stored.state != BackupState::Verifying {
            return false;
        }
        // Importing a key changes this time, because a verification that began without the key must be repeated.
        if stored.retry_at != backup.retry_at {
            return false;
        }
        stored.clone_from(&backup);
        true
    };
    context.store.change_record(&id, None, finish).await.map_err(describe)?;
    Ok(())
}

/// Marks a backup as missing if its repository lacks any of its data. Later scans see if that returns.
async fn verify_snapshot(context: &Context, backup: &mut BackupRecord) -> Result<(), String> {
    if backup.snapshot.is_none() {
        return Ok(());
    }
    match snapshots::verify(context, backup).await {
        Ok(()) => {}
        Err(Fault::Unavailable(error)) => return Err(error.detail().to_owned()),
        Err(damage) => {
            backup.state = BackupState::Missing;
            backup.failure = Some(damage.of(backup));
        }
    }
    Ok(())
}

/// `None` if the file does not exist.
async fn inspect_file(
    context: &Context,
    backup: &BackupRecord,
    target: Option<TargetRecord>,
) -> Result<Option<Inspection>, String> {
    let opened = match remote(context, target, &backup.key)? {
        Some(object) => object.read(None).await,
        None => transfer::read_local(context, backup).await,
    };
    let chunks = match opened {
        Ok(chunks) => chunks,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(describe(error)),
    };
    let identities = super::identities(context).await.map_err(|error| error.detail().to_owned())?;
    let reading = tokio::task::spawn_blocking(move || transfer::inspect(chunks, &identities));
    reading.await.map_err(describe)?.map(Some).map_err(describe)
}

/// Fills in what a record from [`from_key`] lacks. Only such a record has no host.
async fn complete_record(
    context: &Context,
    backup: &mut BackupRecord,
    manifest: Option<Box<BackupRecord>>,
) -> Result<(), ApiError> {
    // A record that was restored with the server may be from before its snapshot.
    if let Some(manifest) = &manifest {
        backup.snapshot.clone_from(&manifest.snapshot);
        backup.data_bytes = backup.data_bytes.or(manifest.data_bytes);
    }
    if backup.host.is_empty()
        && let Some(manifest) = manifest
    {
        let own = installation::current(context).await?;
        // A drill goes on following production, which is still running.
        let is_of_production =
            context.history.is_drill() && manifest.installation.as_deref() == own.predecessor();
        // No other server writes to this one's own storage.
        if backup.target != SERVER_TARGET && !is_of_production {
            backup.line = own.line_of(&manifest);
        }
        backup.data_set = manifest.data_set;
        backup.installation = manifest.installation;
        backup.predecessor = manifest.predecessor;
        backup.volume = manifest.volume;
        backup.host = manifest.host;
        backup.mode = manifest.mode;
        backup.engine = manifest.engine;
        backup.service = manifest.service;
        backup.restore_command = manifest.restore_command;
        backup.xattrs = manifest.xattrs;
        backup.is_of_replaced_volume = manifest.is_of_replaced_volume;
        backup.created_by = manifest.created_by;
    } else if let Some(snapshot) = context.store.project(&backup.project).await? {
        backup.volume = volume_name(&snapshot, backup);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::records::BackupFile;
    use super::*;

    fn key(id: &str) -> String {
        format!("shop/data/20260302T091407Z-bak_{id}.tar.zst.age")
    }

    #[test]
    fn a_scan_verifies_unknown_absent_resized_and_returned_files_and_nothing_else() {
        use BackupState::{Deleting, Failed, Missing, Running, Succeeded, Uploading};
        // The record's state and target, the file's size at the target, and whether it is verified.
        let cases = [
            (None, "s3", Some(7), true),
            (Some(Succeeded), "s3", Some(7), false),
            (Some(Succeeded), "s3", Some(6), true),
            (Some(Succeeded), "s3", None, true),
            (Some(Succeeded), "other", None, false),
            (Some(Uploading), "s3", Some(7), true),
            (Some(Missing), "other", Some(7), true),
            (Some(Missing), "s3", None, false),
            (Some(Failed), "s3", Some(7), true),
            (Some(Failed), "s3", None, false),
            (Some(Running), "s3", Some(7), false),
            (Some(Deleting), "s3", Some(7), false),
        ];
        for (state, target, size, verified) in cases {
            let file = Some(BackupFile { content_digest: String::new(), sha256: String::new(), size: 7 });
            let record =
                |state| BackupRecord { state, target: target.into(), file, ..from_key(&key("1")).unwrap() };
            let files = size.map(|size| (key("1"), size)).into_iter().collect();
            let listing = Listing { target: "s3".into(), is_bucket: true, files, ..Listing::default() };
            let to_verify = backups_to_verify(&Vec::from_iter(state.map(record)), &listing);
            assert_eq!(to_verify.len(), usize::from(verified), "{state:?} at {target} with size {size:?}");
            assert!(
                to_verify
                    .iter()
                    .all(|it| it.previous_state == state && it.backup.target == "s3" && !it.backup.scheduled)
            );
        }
    }

    #[test]
    fn only_the_keys_of_backups_are_recognised() {
        assert_eq!(from_key(&key("1")).unwrap().view().created_at[..19], *"2026-03-02T09:14:07");
        let valid = key("1");
        for (part, other) in
            [("shop/", ""), ("shop", "a/b"), ("shop", ".."), ("0302", "1302"), ("07Z", "éZ"), (".age", "")]
        {
            assert!(from_key(&valid.replace(part, other)).is_none(), "{other}");
        }
    }
}
