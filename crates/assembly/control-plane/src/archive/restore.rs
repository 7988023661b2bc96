//! Restores a backup into an empty data directory. The archive is untrusted: only files that both the manifest and this
//! build know are written, each checked against its size and checksum, into a staging directory. That is inside the data
//! directory, which may be a mount point, and its files move up on success.

use std::fs::{self, DirBuilder, File};
use std::io::{Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use model::name::label;
use server_base::blobs::files::DIRECTORY;
use server_base::clock;
use server_base::secrets::MasterKey;
use sha2::{Digest, Sha256};
use store::{Counts, DatabaseCopy};

use super::{
    ArchiveError, Entry, FILES, FORMAT, MANIFEST, MAX_MANIFEST_BYTES, Manifest, decrypt, file_error, key_path,
};
use crate::admin::migrate::{copy_files, has_own_blob_store, migrate_database, require_empty};
use crate::config::{DATABASE, Storage};

/// The staging directory. It remains only after a crash.
pub(crate) const STAGING: &str = ".restoring";
/// Entries that an empty data directory may have. They are never touched.
const KEPT: [&str; 2] = ["lost+found", "master.key"];
/// Maximum padding after the last file: two blocks, which some tar writers round up to a full record.
const MAX_PADDING: u64 = 64 * 1024;

/// A summary of a restored backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restored {
    /// When the backup was created, in RFC 3339.
    pub made_at: String,
    /// The Muster version that created it.
    pub build: String,
    pub counts: Counts,
    /// The id of the key that its secrets are sealed with; `None` if it has no secrets.
    pub key_id: Option<String>,
}

/// Restores a backup into a missing or empty directory, and from there into an empty PostgreSQL database and a blob
/// store, if `storage` has them. The key is in `key_file`, or else already in that directory. Blocks.
pub fn restore(archive: &Path, storage: &Storage, key_file: Option<&Path>) -> Result<Restored, ArchiveError> {
    let data_dir = &storage.data_dir;
    if entries(data_dir).iter().any(|path| !path.ends_with(STAGING)) {
        return Err(ArchiveError::NotEmpty(data_dir.to_owned()));
    }
    storage.database_url.iter().try_for_each(require_empty)?;
    let existed = data_dir.exists();
    let restored =
        extract(archive, data_dir, key_file).and_then(|it| move_to_external_storage(storage).map(|()| it));
    if restored.is_ok() {
        // Only the owner of a mount point can do this. The server checks the mode again.
        let _ = fs::set_permissions(data_dir, fs::Permissions::from_mode(0o700));
    } else {
        for path in entries(data_dir) {
            let _ = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
        }
        if !existed {
            let _ = fs::remove_dir(data_dir);
        }
    }
    restored
}

/// The entries of a directory, other than [`KEPT`].
fn entries(directory: &Path) -> Vec<PathBuf> {
    let all = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    all.filter(|path| !KEPT.iter().any(|name| path.ends_with(name))).collect()
}

/// Moves what belongs in PostgreSQL or the blob store out of the data directory.
fn move_to_external_storage(storage: &Storage) -> Result<(), ArchiveError> {
    if storage.database_url.is_some() {
        migrate_database(storage, env!("CARGO_PKG_VERSION"), |_| {})?;
        for suffix in ["", "-wal", "-shm", ".lock"] {
            let _ = fs::remove_file(storage.data_dir.join(format!("{DATABASE}{suffix}")));
        }
    } else {
        let runtime = crate::admin::runtime().map_err(file_error("write", &storage.data_dir))?;
        copy_files(&runtime, storage, &storage.blobs()?, &mut |_| {})?;
    }
    if has_own_blob_store(storage) {
        let _ = fs::remove_dir_all(storage.data_dir.join(DIRECTORY));
    }
    Ok(())
}

fn extract(archive: &Path, data_dir: &Path, key_file: Option<&Path>) -> Result<Restored, ArchiveError> {
    // Failing to list it must not pass for being empty.
    if data_dir.exists() {
        fs::read_dir(data_dir).map_err(file_error("read", data_dir))?;
    }
    let staging = data_dir.join(STAGING);
    let _ = fs::remove_dir_all(&staging);
    let restored = unpack(archive, data_dir, key_file)?;
    let mut files = entries(&staging);
    // The database comes last, so that no server starts on a partial restore.
    files.sort_by_key(|path| path.ends_with(DATABASE));
    for file in files {
        let target = data_dir.join(file.file_name().unwrap_or_default());
        fs::rename(&file, &target).map_err(file_error("make", &target))?;
    }
    fs::remove_dir(&staging)
        .and_then(|()| File::open(data_dir)?.sync_all())
        .map_err(file_error("write", data_dir))?;
    Ok(restored)
}

fn unpack(path: &Path, data_dir: &Path, key_file: Option<&Path>) -> Result<Restored, ArchiveError> {
    let staging = &data_dir.join(STAGING);
    let mut archive = tar::Archive::new(GzDecoder::new(decrypt(path, &key_path(key_file, data_dir))?));
    let corrupt = |reason: String| ArchiveError::Corrupt { path: path.to_owned(), reason };
    let mut entries = archive.entries().map_err(|error| corrupt(error.to_string()))?;
    let unpack_error = |error: std::io::Error| corrupt(format!("cannot unpack it ({error})"));
    let first = entries.next().ok_or_else(|| corrupt("it is empty".to_owned()))?.map_err(unpack_error)?;
    let manifest = read_manifest(first, path)?;
    if let (Some(key_file), Some(key_id)) = (key_file, &manifest.key_id) {
        MasterKey::load(key_file, key_id)?;
    }
    DirBuilder::new().recursive(true).mode(0o700).create(staging).map_err(file_error("make", staging))?;
    let mut remaining = manifest.files.clone();
    for entry in entries {
        let mut entry = entry.map_err(unpack_error)?;
        let name = entry.path_bytes().into_owned();
        let index = remaining.iter().position(|file| file.name.as_bytes() == &name[..]);
        let (Some(index), true) = (index, entry.header().entry_type().is_file()) else {
            return Err(corrupt(format!("unexpected entry {:?}", String::from_utf8_lossy(&name))));
        };
        extract_file(&mut entry, &remaining.swap_remove(index), staging, path)?;
    }
    if let Some(missing) = remaining.first() {
        return Err(corrupt(format!("{} is missing", missing.name)));
    }
    verify_trailer(archive.into_inner()).map_err(unpack_error)?;
    finish(&manifest, staging, path)
}

/// Reads to the end of the stream, so that the gzip trailer's checksum is verified.
fn verify_trailer(rest: impl Read) -> std::io::Result<()> {
    let mut padding = Vec::new();
    rest.take(MAX_PADDING + 1).read_to_end(&mut padding)?;
    match padding.len() as u64 <= MAX_PADDING && padding.iter().all(|byte| *byte == 0) {
        true => Ok(()),
        false => Err(std::io::Error::other("trailing data after the archive")),
    }
}

fn read_manifest(mut entry: tar::Entry<'_, impl Read>, path: &Path) -> Result<Manifest, ArchiveError> {
    let corrupt = |reason: &str| ArchiveError::Corrupt { path: path.to_owned(), reason: reason.to_owned() };
    if entry.path_bytes() != MANIFEST.as_bytes() || entry.size() > MAX_MANIFEST_BYTES {
        return Err(corrupt("the first entry is not a manifest"));
    }
    let mut text = Vec::new();
    entry.read_to_end(&mut text).map_err(|_| corrupt("truncated manifest"))?;
    let manifest: Manifest = match serde_json::from_slice(&text) {
        Ok(manifest) => manifest,
        Err(_) => return Err(corrupt("invalid manifest")),
    };
    // These values are displayed, and should only be a version and a key id.
    if label(&manifest.build, 64).is_err() || manifest.key_id.iter().any(|id| label(id, 64).is_err()) {
        return Err(corrupt("invalid manifest"));
    }
    if manifest.format != FORMAT {
        let Manifest { format: found, build, .. } = manifest;
        return Err(ArchiveError::Format { path: path.to_owned(), found, build });
    }
    let known = manifest.files.iter().all(|file| FILES.contains(&file.name.as_str()) || file.is_blob());
    let names: std::collections::BTreeSet<_> = manifest.files.iter().map(|file| &file.name).collect();
    if !known
        || names.len() != manifest.files.len()
        || !manifest.files.iter().any(|file| file.name == DATABASE)
    {
        return Err(corrupt("the manifest lists unexpected files"));
    }
    Ok(manifest)
}

/// Writes one file of the archive. Its name is one of [`FILES`] or a checked blob name.
fn extract_file(
    reader: &mut impl Read,
    entry: &Entry,
    staging: &Path,
    archive: &Path,
) -> Result<(), ArchiveError> {
    let corrupt = |reason: String| ArchiveError::Corrupt { path: archive.to_owned(), reason };
    let path = staging.join(&entry.name);
    let parent = path.parent().unwrap_or(staging);
    DirBuilder::new().recursive(true).mode(0o700).create(parent).map_err(file_error("make", parent))?;
    let mode = if entry.name == DATABASE || entry.is_blob() { 0o600 } else { 0o644 };
    let created = fs::OpenOptions::new().write(true).create_new(true).mode(mode).open(&path);
    let mut file = created.map_err(file_error("make", &path))?;
    let (mut digest, mut remaining, mut buffer) = (Sha256::new(), entry.size, vec![0; 64 * 1024]);
    loop {
        let read = reader
            .read(&mut buffer)
            .map_err(|error| corrupt(format!("{} is truncated ({error})", entry.name)))?;
        if read == 0 {
            break;
        }
        remaining = remaining
            .checked_sub(read as u64)
            .ok_or_else(|| corrupt(format!("{} is too large", entry.name)))?;
        digest.update(&buffer[..read]);
        file.write_all(&buffer[..read]).map_err(file_error("write", &path))?;
    }
    if remaining > 0 || hex::encode(digest.finalize()) != entry.sha256 {
        return Err(corrupt(format!("checksum mismatch in {}", entry.name)));
    }
    file.sync_all().and_then(|()| File::open(parent)?.sync_all()).map_err(file_error("write", &path))
}

fn finish(manifest: &Manifest, staging: &Path, archive: &Path) -> Result<Restored, ArchiveError> {
    let copy = DatabaseCopy::open(&staging.join(DATABASE))?;
    if copy.schema() != manifest.schema {
        let reason = format!(
            "the manifest declares schema {}, but the database has {}",
            manifest.schema,
            copy.schema()
        );
        return Err(ArchiveError::Corrupt { path: archive.to_owned(), reason });
    }
    let counts = copy.counts()?;
    copy.mark_restored(clock::wall(), manifest.made_at)?;
    File::open(staging).and_then(|directory| directory.sync_all()).map_err(file_error("write", staging))?;
    Ok(Restored {
        made_at: clock::rfc3339(manifest.made_at),
        build: manifest.build.clone(),
        counts,
        key_id: manifest.key_id.clone(),
    })
}
