//! Data directory checks: permissions, disk space, the database and the key file.

use std::fs::{self, File, TryLockError};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use server_base::blobs::claim::MARKER_SETTING;
use server_base::secrets::MasterKey;
use store::{DatabaseCopy, StoreError};

use super::{DoctorOptions, Finding, certificate, shared};
use crate::config::DATABASE;
use crate::setup::KEY_ID;

/// Minimum free disk space. Below it, a server is not ready.
const MIN_FREE_BYTES: u64 = 16 * 1024 * 1024;
/// Warning threshold for free disk space. A busy server fills this in hours.
const LOW_FREE_BYTES: u64 = 1024 * 1024 * 1024;

pub(super) struct DataReport {
    pub(super) findings: Vec<Finding>,
    /// Whether a server is using the directory.
    pub(super) server_running: bool,
}

pub(super) fn run(options: &DoctorOptions) -> DataReport {
    let directory = &options.storage.data_dir;
    let mut findings = vec![check_disk_space(directory)];
    if let Some(url) = &options.storage.database_url {
        let absent = format!("data directory {} does not exist", directory.display());
        findings.push(if directory.is_dir() {
            check_permissions(directory)
        } else {
            missing_directory(options, &absent)
        });
        let server_running = shared::run(options, url, &mut findings);
        return DataReport { findings, server_running };
    }
    if let Err(error) = options.storage.check_marker() {
        findings.push(Finding::failed(
            "database",
            error.to_string(),
            "pass the same --database-url as the server",
        ));
        return DataReport { findings, server_running: true };
    }
    if !directory.is_dir() {
        let text = format!("data directory {} does not exist", directory.display());
        findings.push(missing_directory(options, &text));
        findings.extend(["database", "key file"].map(|check| Finding::skipped(check, &*text)));
        return DataReport { findings, server_running: false };
    }
    findings.push(check_permissions(directory));
    let path = directory.join(DATABASE);
    if !path.exists() {
        let text = format!("no database in {} yet", directory.display());
        findings.extend(["database", "key file"].map(|check| Finding::skipped(check, &*text)));
        return DataReport { findings, server_running: false };
    }
    let server_running = is_locked(&path);
    findings.push(check_database(&path, server_running));
    match contents(&path) {
        Ok(contents) => {
            findings.push(check_key_file(options, contents.key_id.as_deref()));
            findings.extend(certificate::check_public(contents.public_certificate.as_deref()));
            if options.storage.blob_store.is_some() || contents.marker.is_some() {
                findings.push(shared::check_blob_store(&options.storage, contents));
            }
        }
        Err(_) => findings.push(Finding::skipped("key file", "cannot read the key ID from the database")),
    }
    DataReport { findings, server_running }
}

fn contents(database: &Path) -> Result<shared::Contents, StoreError> {
    let copy = DatabaseCopy::open(database)?;
    Ok(shared::Contents {
        key_id: copy.setting(KEY_ID)?,
        marker: copy.setting(MARKER_SETTING)?,
        blobs: copy.file_blobs()?,
        public_certificate: copy.setting(crate::acme::record::SETTING)?,
    })
}

/// A missing directory is an error if it was given explicitly. Otherwise this machine may not run a server.
fn missing_directory(options: &DoctorOptions, text: &str) -> Finding {
    let check = "data directory";
    if options.storage.data_dir.exists() {
        let text = format!("{} is not a directory", options.storage.data_dir.display());
        return Finding::failed(check, text, "pass the server's data directory with --data-dir");
    }
    match options.is_data_dir_explicit {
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

/// Checks free space on the directory's file system, or where it would be created.
fn check_disk_space(directory: &Path) -> Finding {
    let check = "disk";
    let absolute = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
    let Some(ancestor) = absolute.ancestors().find(|ancestor| ancestor.exists()) else {
        return Finding::skipped(check, "the path does not exist");
    };
    let Ok(disk) = nix::sys::statvfs::statvfs(ancestor) else {
        return Finding::skipped(check, format!("cannot get the free disk space of {}", ancestor.display()));
    };
    // The width of these fields depends on the platform.
    let bytes = u128::from(disk.blocks_available()) * u128::from(disk.fragment_size());
    let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
    let text = format!("{} MiB free at {}", bytes / 1024 / 1024, ancestor.display());
    match bytes {
        ..MIN_FREE_BYTES => {
            Finding::failed(check, text, "free up disk space: the database cannot be written")
        }
        MIN_FREE_BYTES..LOW_FREE_BYTES => {
            Finding::warning(check, text, "free up disk space before it runs out")
        }
        _ => Finding::ok(check, text),
    }
}

fn check_permissions(directory: &Path) -> Finding {
    let check = "data directory";
    let location = directory.display();
    match fs::metadata(directory).map(|data| data.permissions().mode() & 0o777) {
        Err(error) => Finding::failed(
            check,
            format!("cannot read {location}: {error}"),
            "run this as the server's user",
        ),
        Ok(mode) if mode & 0o077 != 0 => Finding::warning(
            check,
            format!("{location} is accessible to other users (mode {mode:03o})"),
            format!("run chmod 700 {location}"),
        ),
        Ok(_) if nix::unistd::access(directory, nix::unistd::AccessFlags::W_OK).is_err() => Finding::failed(
            check,
            format!("{location} is not writable by this user"),
            "run this command and the server as the directory's owner",
        ),
        Ok(_) => Finding::ok(check, format!("{location} is private and writable")),
    }
}

/// Returns whether the database's lock file is held. A server holds it as long as it runs.
pub(crate) fn is_locked(database: &Path) -> bool {
    let mut name = database.as_os_str().to_owned();
    name.push(".lock");
    let Ok(file) = File::open(name) else { return false };
    matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock))
}

fn check_database(path: &Path, server_running: bool) -> Finding {
    let check = "database";
    let location = path.display();
    match check_integrity(path, server_running) {
        Ok((None, schema)) => {
            let used = if server_running { "in use by a running server" } else { "not in use by a server" };
            Finding::ok(check, format!("{location} is intact (schema {schema}), {used}"))
        }
        Ok((Some(fault), _)) => {
            let advice = "stop the server, move the file aside, and restore a backup: muster restore";
            Finding::failed(check, format!("{location} is corrupt: {fault}"), advice)
        }
        Err(error) => {
            let advice = match &error {
                StoreError::Busy(_) => "find the process that has the file open (fuser) and stop it",
                StoreError::NewerSchema { .. } => {
                    "run the newer version, or restore the pre-upgrade backup named in the error"
                }
                StoreError::Damaged { .. } | StoreError::InvalidDatabase { .. } => {
                    "move the file aside and restore a backup: muster restore"
                }
                _ => "run this as the server's user; see the error",
            };
            Finding::failed(check, error.to_string(), advice)
        }
    }
}

/// Checks the integrity of every page, unless a server is running; then it only reads the schema version.
fn check_integrity(path: &Path, server_running: bool) -> Result<(Option<String>, u32), StoreError> {
    let copy = DatabaseCopy::open(path)?;
    if server_running {
        return Ok((None, copy.schema()));
    }
    copy.try_write()?;
    Ok((copy.check()?, copy.schema()))
}

pub(super) fn check_key_file(options: &DoctorOptions, key_id: Option<&str>) -> Finding {
    let check = "key file";
    let path = options.key_file.clone().unwrap_or_else(|| options.storage.data_dir.join("master.key"));
    match key_id {
        None => Finding::skipped(check, "the database has no secrets yet"),
        Some(key_id) => match MasterKey::load(&path, key_id) {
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
