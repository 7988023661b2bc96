//! Reconciles the list of backups with the targets, especially after the server was restored from an older backup. A
//! listing only flags candidates: a file is read before its backup is marked succeeded or missing. Nothing is deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::time::Duration;

use hosting_api::volumes::{BackupMode, SERVER_TARGET};
use hosting_model::hosting::ProjectSnapshot;
use hosting_store::backups::Filter;
use server_base::blobs::s3::describe;
use server_base::clock;
use server_base::http::problem::ApiError;

use super::backup::target_location;
use super::continuous::folder;
use super::records::{BackupRecord, BackupState};
use super::target::{TargetRecord, is_safe_name, remote};
use super::{notify_changed, transfer};
use crate::Context;
use crate::volumes::backup::key_segment;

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
}

/// Scans all targets immediately, and then periodically.
pub(super) async fn run(context: &Context) {
    let (retry, mut failures) = (backoff::Exponential::new(FIRST_RETRY, SCAN_INTERVAL), 0_u32);
    loop {
        let targets = context.store.records::<TargetRecord>(Filter::Project(None)).await;
        let mut complete = targets.is_ok();
        for name in targets.iter().flatten().map(|it| it.name.as_str()).chain([SERVER_TARGET]) {
            complete &= scan_or_warn(context, name).await;
        }
        tokio::time::sleep(if complete { SCAN_INTERVAL } else { retry.delay(failures) }).await;
        failures = if complete { 0 } else { failures.saturating_add(1) };
    }
}

/// Scans a target and logs any error. Returns whether the scan succeeded.
pub(super) async fn scan_or_warn(context: &Context, target: &str) -> bool {
    scan(context, target).await.inspect_err(|error| tracing::warn!("{}", error.detail())).is_ok()
}

/// Compares a target with the records. Returns the backups queued for verification.
pub(crate) async fn scan(context: &Context, target: &str) -> Result<Vec<BackupRecord>, ApiError> {
    let known: Vec<BackupRecord> = context.store.records(Filter::Project(None)).await?;
    let (record, location) = (context.store.record(target).await?, target_location(context, target).await?);
    let listing = tokio::time::timeout(LIST_TIMEOUT, list(context, record))
        .await
        .unwrap_or_else(|_| Err("timed out".to_owned()))
        .map_err(|error| ApiError::conflict(format!("cannot scan backup target {target}: {error}")))?;
    let mut started = Vec::new();
    for (before, backup) in
        backups_to_verify(&known, &Listing { target: target.to_owned(), location, ..listing })
    {
        let _changes = context.backups.changes.lock().await;
        // A backup that changed during the listing is left for the next scan.
        if context.store.record::<BackupRecord>(&backup.id).await?.map(|it| it.state) == before
            && context.store.trash_entry(&backup.id).await?.is_none()
        {
            // Its log may have grown meanwhile.
            let new = backup.clone();
            let replace = move |it: &mut BackupRecord| {
                *it = BackupRecord { log: it.log.take(), ..new.clone() };
                true
            };
            if context.store.change_record(&backup.id, None, replace).await?.is_none() {
                context.store.put_record(backup.clone(), Vec::new(), None, clock::now()).await?;
            }
            notify_changed(context, &backup.project);
            started.push(backup);
        }
    }
    Ok(started)
}

async fn list(context: &Context, target: Option<TargetRecord>) -> Result<Listing, String> {
    let directory = context.backups.directory.clone();
    let local = server_base::tasks::blocking(move || list_directory(&directory, "")).await;
    let local = local.map_err(describe)?.map_err(describe)?;
    let (is_bucket, files) = match remote(context, target, "")? {
        Some(prefix) => {
            (true, prefix.list_except(folder::ROOT).await.map_err(describe)?.into_iter().collect())
        }
        None => (false, local.clone()),
    };
    Ok(Listing { is_bucket, files, local, ..Listing::default() })
}

/// Lists files down to the depth of a backup key.
fn list_directory(root: &Path, prefix: &str) -> io::Result<BTreeMap<String, u64>> {
    let mut files = BTreeMap::new();
    for entry in match root.join(prefix).read_dir() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(files),
        entries => entries?,
    } {
        let name = entry?.file_name().to_string_lossy().into_owned();
        let key = format!("{prefix}{name}");
        match root.join(&key).metadata() {
            _ if key == folder::ROOT => {}
            Ok(found) if found.is_file() => files.extend([(key, found.len())]),
            Ok(found) if found.is_dir() && is_safe_name(&name) && prefix.matches('/').count() < 2 => {
                files.extend(list_directory(root, &format!("{key}/"))?);
            }
            _ => {}
        }
    }
    Ok(files)
}

/// Returns the backups that need verification, each with its previous state.
fn backups_to_verify(known: &[BackupRecord], listing: &Listing) -> Vec<(Option<BackupState>, BackupRecord)> {
    let size = |it: &BackupRecord| listing.files.get(&it.key).copied();
    let needs_verification = |it: &&BackupRecord| match it.state {
        BackupState::Succeeded => {
            it.target == listing.target && size(it) != it.file.as_ref().map(|it| it.size)
        }
        BackupState::Uploading => it.target == listing.target && !listing.local.contains_key(&it.key),
        BackupState::Missing => size(it).is_some(),
        // Only complete backups reach a bucket, but a crash can leave a failed one on the server's disk.
        BackupState::Failed => {
            size(it).is_some()
                && size(it) != it.scanned_size
                && (listing.is_bucket || it.scanned_size.is_some())
        }
        BackupState::Running | BackupState::Verifying | BackupState::Deleting => false,
    };
    let ids: BTreeSet<_> = known.iter().map(|it| &it.id).collect();
    let found = listing.files.keys().filter_map(|key| from_key(key)).filter(|it| !ids.contains(&it.id));
    let suspect = known.iter().filter(needs_verification).map(|it| (Some(it.state), it.clone()));
    let verifying = |backup: BackupRecord| BackupRecord {
        state: BackupState::Verifying,
        target: listing.target.clone(),
        location: format!("{}/{}", listing.location, backup.key),
        scanned_size: size(&backup),
        error: None,
        failures: 0,
        retry_at: 0,
        ..backup
    };
    suspect.chain(found.map(|it| (None, it))).map(|(state, backup)| (state, verifying(backup))).collect()
}

/// Builds a backup record from its key. It is not marked as scheduled, so retention never deletes it.
pub(crate) fn from_key(key: &str) -> Option<BackupRecord> {
    let [project, volume, name] = key.split('/').collect::<Vec<_>>()[..] else { return None };
    let (time, rest) = name.split_once("Z-")?;
    let (id, mode) = match rest.split_once('.')? {
        // The key does not show whether the containers were stopped.
        (id, "tar.zst.age") => (id, BackupMode::Live),
        (id, "dump.zst.age" | "base.zst.age") => (id, BackupMode::Dump),
        _ => return None,
    };
    if !(id.starts_with("bak_")
        && time.len() == 15
        && [project, volume, time, id].into_iter().all(is_safe_name))
    {
        return None;
    }
    let time = format!("{}-{}-{}:{}:{}Z", &time[..4], &time[4..6], &time[6..11], &time[11..13], &time[13..]);
    Some(BackupRecord {
        id: id.to_owned(),
        project: project.to_owned(),
        volume: volume.to_owned(),
        mode,
        key: key.to_owned(),
        created_by: "scan".to_owned(),
        log: key.ends_with(".base.zst.age").then(Default::default),
        created_at: clock::parse(&time)?.0,
        ..BackupRecord::default()
    })
}

/// Returns the name of a backup's volume. A backup without a manifest, and thus without a host, has only the sanitized
/// name from its key.
pub(super) fn volume_name(snapshot: &ProjectSnapshot, backup: &BackupRecord) -> String {
    let names = snapshot.volumes.iter().map(|it| &it.spec.name);
    let matching: BTreeSet<_> =
        names.filter(|it| backup.host.is_empty() && key_segment(it) == backup.volume).collect();
    matching.first().copied().filter(|_| matching.len() == 1).unwrap_or(&backup.volume).clone()
}

/// Reads a backup's file and records the result. Errors are retried.
pub(super) async fn verify(
    context: &Context,
    backup: &BackupRecord,
    target: Option<TargetRecord>,
) -> Result<(), String> {
    let opened = match remote(context, target, &backup.key)? {
        Some(object) => object.read(None).await,
        None => transfer::read_local(context, backup).await,
    };
    let mut backup = backup.clone();
    let verdict = match opened {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            Err((BackupState::Missing, format!("its file is not at {}", backup.target)))
        }
        opened => {
            let chunks = opened.map_err(describe)?;
            let identities = super::identities(context).await.map_err(|error| error.detail().to_owned())?;
            let read = tokio::task::spawn_blocking(move || transfer::inspect(chunks, &identities));
            match read.await.map_err(describe)?.map_err(describe)? {
                Ok((file, manifest)) if backup.file.as_ref().is_none_or(|known| *known == file) => {
                    backup.file = Some(file);
                    Ok(manifest)
                }
                Ok(_) => Err((BackupState::Failed, "its file was replaced: checksum mismatch".to_owned())),
                Err(error) => Err((
                    BackupState::Failed,
                    format!(
                        "its file is corrupt or has another server's key: {error}; see muster volumes import-key"
                    ),
                )),
            }
        }
    };
    backup.state = BackupState::Succeeded;
    backup.error = None;
    backup.finished_at.get_or_insert(clock::now().0);
    match verdict {
        Ok(Some(manifest)) if backup.host.is_empty() => {
            backup.engine = manifest.engine;
            let BackupRecord { volume, host, mode, service, restore_command, xattrs, created_by, .. } =
                manifest;
            backup =
                BackupRecord { volume, host, mode, service, restore_command, xattrs, created_by, ..backup };
        }
        Ok(_) => {
            if let Some(snapshot) = context.store.project(&backup.project).await.map_err(describe)? {
                backup.volume = volume_name(&snapshot, &backup);
            }
        }
        Err((state, error)) => {
            tracing::warn!(
                backup = backup.id,
                "a backup of {}/{} is unusable: {error}",
                backup.project,
                backup.volume
            );
            backup.state = state;
            backup.error = Some(error);
        }
    }
    let id = backup.id.clone();
    let finish = move |it: &mut BackupRecord| {
        it.retry_at == backup.retry_at
            && std::mem::replace(it, backup.clone()).state == BackupState::Verifying
    };
    context.store.change_record(&id, None, finish).await.map(drop).map_err(describe)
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
                to_verify.iter().all(|(before, it)| *before == state && it.target == "s3" && !it.scheduled)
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
