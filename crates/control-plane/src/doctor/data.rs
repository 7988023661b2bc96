//! The data directory: who may read it, the disk, the database, the key file.

use std::fs::{self, File, TryLockError};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use server_base::blobs::claim::MARKER;
use server_base::secrets::MasterKey;
use store::{DatabaseCopy, StoreError};

use super::{Finding, Subject, shared};
use crate::config::DATABASE;
use crate::setup::KEY_ID;

/// With less room a server is not ready.
const NO_ROOM: u64 = 16 * 1024 * 1024;
/// A busy server fills this in hours.
const LITTLE_ROOM: u64 = 1024 * 1024 * 1024;

/// What was found.
pub(super) struct Data {
    pub(super) findings: Vec<Finding>,
    /// Whether a server has the directory.
    pub(super) server_runs: bool,
}

pub(super) fn look(subject: &Subject) -> Data {
    let directory = &subject.storage.data_dir;
    let mut findings = vec![room(directory)];
    if let Some(url) = &subject.storage.database_url {
        let absent = format!("data directory {} does not exist", directory.display());
        findings.push(if directory.is_dir() { permissions(directory) } else { missing(subject, &absent) });
        let server_runs = shared::look(subject, url, &mut findings);
        return Data { findings, server_runs };
    }
    if let Err(error) = subject.storage.check_marker() {
        findings.push(Finding::failed(
            "database",
            error.to_string(),
            "pass the same --database-url as the server",
        ));
        return Data { findings, server_runs: true };
    }
    if !directory.is_dir() {
        let text = format!("data directory {} does not exist", directory.display());
        findings.push(missing(subject, &text));
        findings.extend(["database", "key file"].map(|check| Finding::skipped(check, &*text)));
        return Data { findings, server_runs: false };
    }
    findings.push(permissions(directory));
    let path = directory.join(DATABASE);
    if !path.exists() {
        let text = format!("no database in {} yet", directory.display());
        findings.extend(["database", "key file"].map(|check| Finding::skipped(check, &*text)));
        return Data { findings, server_runs: false };
    }
    let server_runs = is_locked(&path);
    findings.push(database(&path, server_runs));
    match contents(&path) {
        Ok(contents) => {
            findings.push(key(subject, contents.key_id.as_deref()));
            if subject.storage.blob_store.is_some() || contents.marker.is_some() {
                findings.push(shared::blobs(&subject.storage, contents));
            }
        }
        Err(_) => findings.push(Finding::skipped("key file", "cannot read the key ID from the database")),
    }
    Data { findings, server_runs }
}

fn contents(database: &Path) -> Result<shared::Contents, StoreError> {
    let copy = DatabaseCopy::open(database)?;
    Ok(shared::Contents {
        key_id: copy.setting(KEY_ID)?,
        marker: copy.setting(MARKER)?,
        blobs: copy.file_blobs()?,
    })
}

/// A directory that was named and is not there is a mistake. Without a name this may be no machine of a server.
fn missing(subject: &Subject, text: &str) -> Finding {
    let check = "data directory";
    if subject.storage.data_dir.exists() {
        let text = format!("{} is not a directory", subject.storage.data_dir.display());
        return Finding::failed(check, text, "pass the server's data directory with --data-dir");
    }
    match subject.is_data_dir_named {
        true => Finding::failed(
            check,
            text,
            "check --data-dir (or MUSTER_DATA_DIR); the server creates the directory on first start",
        ),
        false => Finding::warning(
            check,
            text,
            "if a server runs on this machine, pass its data directory with --data-dir",
        ),
    }
}

/// The disk of the directory, or of where it would be made.
fn room(directory: &Path) -> Finding {
    let check = "disk";
    let absolute = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
    let Some(place) = absolute.ancestors().find(|place| place.exists()) else {
        return Finding::skipped(check, "the path does not exist");
    };
    let Ok(disk) = nix::sys::statvfs::statvfs(place) else {
        return Finding::skipped(check, format!("cannot get the free disk space of {}", place.display()));
    };
    // The width of these fields depends on the platform.
    let bytes = u128::from(disk.blocks_available()) * u128::from(disk.fragment_size());
    let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
    let text = format!("{} MiB free at {}", bytes / 1024 / 1024, place.display());
    match bytes {
        ..NO_ROOM => Finding::failed(check, text, "free up disk space: the database cannot be written"),
        NO_ROOM..LITTLE_ROOM => Finding::warning(check, text, "free up disk space before it runs out"),
        _ => Finding::ok(check, text),
    }
}

fn permissions(directory: &Path) -> Finding {
    let check = "data directory";
    let shown = directory.display();
    match fs::metadata(directory).map(|data| data.permissions().mode() & 0o777) {
        Err(error) => {
            Finding::failed(check, format!("cannot read {shown}: {error}"), "run this as the server's user")
        }
        Ok(mode) if mode & 0o077 != 0 => Finding::warning(
            check,
            format!("{shown} is accessible to other users (mode {mode:03o})"),
            format!("run chmod 700 {shown}"),
        ),
        Ok(_) if nix::unistd::access(directory, nix::unistd::AccessFlags::W_OK).is_err() => Finding::failed(
            check,
            format!("{shown} is not writable by this user"),
            "run this command and the server as the directory's owner",
        ),
        Ok(_) => Finding::ok(check, format!("{shown} is private and writable")),
    }
}

/// A server holds this lock as long as it runs.
pub(crate) fn is_locked(database: &Path) -> bool {
    let mut name = database.as_os_str().to_owned();
    name.push(".lock");
    let Ok(file) = File::open(name) else { return false };
    matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock))
}

fn database(path: &Path, server_runs: bool) -> Finding {
    let check = "database";
    let shown = path.display();
    match examine(path, server_runs) {
        Ok((None, schema)) => {
            let used = if server_runs { "in use by a running server" } else { "not in use by a server" };
            Finding::ok(check, format!("{shown} is intact (schema {schema}), {used}"))
        }
        Ok((Some(fault), _)) => {
            let advice = "stop the server, move the file aside, and restore a backup: muster restore";
            Finding::failed(check, format!("{shown} is corrupt: {fault}"), advice)
        }
        Err(error) => {
            let advice = match &error {
                StoreError::Busy(_) => "find the process that has the file open (fuser) and stop it",
                StoreError::NewerSchema { .. } => {
                    "run the newer version, or restore the pre-upgrade backup named in the error"
                }
                StoreError::Damaged { .. } | StoreError::NotOurs { .. } => {
                    "move the file aside and restore a backup: muster restore"
                }
                _ => "run this as the server's user; see the error",
            };
            Finding::failed(check, error.to_string(), advice)
        }
    }
}

/// Reads every page of a database that nobody writes; of one that a server has, only what it is.
fn examine(path: &Path, server_runs: bool) -> Result<(Option<String>, u32), StoreError> {
    let copy = DatabaseCopy::open(path)?;
    if server_runs {
        return Ok((None, copy.schema()));
    }
    copy.try_write()?;
    Ok((copy.check()?, copy.schema()))
}

pub(super) fn key(subject: &Subject, wanted: Option<&str>) -> Finding {
    let check = "key file";
    let path = subject.key_file.clone().unwrap_or_else(|| subject.storage.data_dir.join("master.key"));
    match wanted {
        None => Finding::skipped(check, "the database has no secrets yet"),
        Some(wanted) => match MasterKey::load(&path, wanted) {
            Ok(key) => {
                Finding::ok(check, format!("{} contains the required key ({})", path.display(), key.id()))
            }
            Err(error) => Finding::failed(
                check,
                error.to_string(),
                "restore the key file; without it the secrets in the database are lost",
            ),
        },
    }
}
