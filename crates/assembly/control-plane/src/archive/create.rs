//! Creates a backup. The server may be running.

use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use age::stream::StreamWriter;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::TryStreamExt;
use server_base::blobs::backend::Backend;
use server_base::blobs::files::key;
use server_base::clock;
use server_base::secrets::MasterKey;
use sha2::{Digest, Sha256};
use store::{Counts, DatabaseCopy};
use tokio::runtime::Runtime;

use super::{ArchiveError, Entry, FORMAT, MANIFEST, Manifest, encryption, file_error, key_path};
use crate::config::{CA_FILE, DATABASE, Storage};
use crate::setup::KEY_ID;

/// A summary of a created backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupSummary {
    pub counts: Counts,
    /// Archive size in bytes.
    pub bytes: u64,
    /// The id of the key that it is encrypted with.
    pub key_id: String,
}

/// Writes a backup of an installation to a new file with mode 0600, which appears only when complete. Blocks.
pub fn backup(
    storage: &Storage,
    destination: &Path,
    key_file: Option<&Path>,
    build: &str,
) -> Result<BackupSummary, ArchiveError> {
    storage.check_marker()?;
    if storage.database_url.is_none() && !storage.database().exists() {
        return Err(ArchiveError::NoDatabase(storage.database()));
    }
    if destination.exists() {
        return Err(ArchiveError::Exists(destination.to_owned()));
    }
    let scratch = scratch_directory(storage, destination).map_err(file_error("write", destination))?;
    let (copy_path, partial_path) = (scratch.path().join(DATABASE), with_suffix(destination, ".part"));
    let key_file = key_path(key_file, &storage.data_dir);
    let attempt = || {
        let _ = fs::remove_file(&copy_path);
        write_archive(storage, &copy_path, &partial_path, &key_file, build)
    };
    // Garbage collection may delete a blob after the database was copied. A newer copy does not refer to it.
    let summary = attempt().or_else(|error| match &error {
        ArchiveError::File { source, .. } if source.kind() == io::ErrorKind::NotFound => attempt(),
        _ => Err(error),
    });
    let summary = summary.and_then(|summary| {
        // Unlike a rename, a link never replaces a file that was created concurrently.
        fs::hard_link(&partial_path, destination).map_err(file_error("make", destination))?;
        Ok(summary)
    });
    let _ = fs::remove_file(&partial_path);
    summary
}

/// For the unencrypted copy of the database. The destination may be a share, so the server's disk is better if it has room.
fn scratch_directory(storage: &Storage, destination: &Path) -> io::Result<tempfile::TempDir> {
    let create = |parent: &Path| {
        tempfile::Builder::new()
            .prefix(".muster-backup-")
            .permissions(fs::Permissions::from_mode(0o700))
            .tempdir_in(parent)
    };
    let has_room = || {
        let disk = nix::sys::statvfs::statvfs(&storage.data_dir).ok()?;
        let free = u128::from(disk.blocks_available()) * u128::from(disk.fragment_size());
        Some(free >= 2 * u128::from(storage.database().metadata().ok()?.len()))
    };
    if has_room() == Some(true)
        && let Ok(directory) = create(&storage.data_dir)
    {
        return Ok(directory);
    }
    create(std::path::absolute(destination)?.parent().unwrap_or(destination))
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

fn write_archive(
    storage: &Storage,
    copy_path: &Path,
    partial_path: &Path,
    key_file: &Path,
    build: &str,
) -> Result<BackupSummary, ArchiveError> {
    let (runtime, blobs) =
        (crate::admin::runtime().map_err(file_error("write", partial_path))?, storage.blobs()?);
    let mut local_files = vec![(DATABASE, copy_path.to_owned())];
    let copy = if storage.database_url.is_some() {
        let store = storage.open_for_admin(build)?;
        runtime.block_on(store.backup(copy_path))?;
        DatabaseCopy::open(copy_path)?
    } else {
        local_files.extend(Some((CA_FILE, storage.data_dir.join(CA_FILE))).filter(|(_, path)| path.exists()));
        DatabaseCopy::create(&storage.database(), copy_path)?
    };
    let mut files = Vec::new();
    for (name, path) in &local_files {
        files.push(manifest_entry(name, path).map_err(file_error("read", path))?);
    }
    for sha256 in copy.file_blobs()? {
        let name = key(&sha256);
        let size = runtime.block_on(blobs.size(&name)).map_err(|error| blob_error(&blobs, &name, error))?;
        files.push(Entry { name, size, sha256 });
    }
    let manifest = Manifest {
        format: FORMAT,
        made_at: clock::wall(),
        build: build.to_owned(),
        schema: copy.schema(),
        key_id: copy.setting(KEY_ID)?,
        files,
    };
    // With another key, the backup would not open with the one that the restored server needs.
    let master_key = match &manifest.key_id {
        Some(id) => MasterKey::load(key_file, id)?,
        None => MasterKey::load_existing(key_file)?,
    };
    let mut archive = begin(partial_path, &master_key, &manifest, &local_files)
        .map_err(file_error("write", partial_path))?;
    for entry in &manifest.files[local_files.len()..] {
        append_blob(&runtime, &blobs, entry, &mut archive, manifest.made_at, partial_path)?;
    }
    let bytes = finish(archive).map_err(file_error("write", partial_path))?;
    Ok(BackupSummary { counts: copy.counts()?, bytes, key_id: master_key.id().to_owned() })
}

fn manifest_entry(name: &str, path: &Path) -> io::Result<Entry> {
    let mut file = File::open(path)?;
    let (mut digest, mut size, mut buffer) = (Sha256::new(), 0, vec![0; 64 * 1024]);
    loop {
        match file.read(&mut buffer)? {
            0 => break,
            read => {
                digest.update(&buffer[..read]);
                size += read as u64;
            }
        }
    }
    Ok(Entry { name: name.to_owned(), size, sha256: hex::encode(digest.finalize()) })
}

type Archive = tar::Builder<GzEncoder<StreamWriter<BufWriter<File>>>>;

fn blob_error(blobs: &Backend, name: &str, mut error: io::Error) -> ArchiveError {
    if error.kind() == io::ErrorKind::NotFound {
        error = io::Error::new(
            error.kind(),
            "the file is missing; pass the server's --blob-store, if it has one",
        );
    }
    file_error("back up", Path::new(&format!("{}/{name}", blobs.location())))(error)
}

/// Streams a blob into the archive and checks it on the way, so that S3 is read once and needs no local copy.
fn append_blob(
    runtime: &Runtime,
    blobs: &Backend,
    entry: &Entry,
    archive: &mut Archive,
    created_at: model::WallTime,
    partial_path: &Path,
) -> Result<(), ArchiveError> {
    let read_error = |error| blob_error(blobs, &entry.name, error);
    let mut header = header(entry.size, created_at);
    header.set_path(&entry.name).map_err(file_error("write", partial_path))?;
    header.set_cksum();
    let out = archive.get_mut();
    out.write_all(header.as_bytes()).map_err(file_error("write", partial_path))?;
    let mut chunks = runtime.block_on(blobs.read(&entry.name)).map_err(read_error)?;
    let (mut digest, mut size) = (Sha256::new(), 0);
    while let Some(chunk) = runtime.block_on(chunks.try_next()).map_err(read_error)? {
        digest.update(&chunk);
        size += chunk.len() as u64;
        out.write_all(&chunk).map_err(file_error("write", partial_path))?;
    }
    if size != entry.size || hex::encode(digest.finalize()) != entry.sha256 {
        return Err(read_error(io::Error::other(
            "the file is corrupt; upload its package or push its image again",
        )));
    }
    // A tar entry is padded to whole blocks.
    out.write_all(&[0; 512][..(size.next_multiple_of(512) - size) as usize])
        .map_err(file_error("write", partial_path))
}

/// Starts the archive with the manifest and the local files.
fn begin(
    partial_path: &Path,
    master_key: &MasterKey,
    manifest: &Manifest,
    sources: &[(&str, PathBuf)],
) -> io::Result<Archive> {
    let _ = fs::remove_file(partial_path);
    let file = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(partial_path)?;
    let encrypted = encryption::encrypt(BufWriter::new(file), master_key)?;
    let mut archive = tar::Builder::new(GzEncoder::new(encrypted, Compression::fast()));
    let text = serde_json::to_vec_pretty(manifest)?;
    archive.append_data(&mut header(text.len() as u64, manifest.made_at), MANIFEST, &text[..])?;
    for ((name, path), entry) in sources.iter().zip(&manifest.files) {
        let content = File::open(path)?.take(entry.size);
        archive.append_data(&mut header(entry.size, manifest.made_at), name, content)?;
    }
    Ok(archive)
}

/// Ends the archive and returns its size.
fn finish(archive: Archive) -> io::Result<u64> {
    let mut out = archive.into_inner()?.finish()?.finish()?;
    out.flush()?;
    let file = out.into_inner().map_err(io::IntoInnerError::into_error)?;
    file.sync_all()?;
    Ok(file.metadata()?.len())
}

fn header(size: u64, created_at: model::WallTime) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.set_size(size);
    header.set_mode(0o600);
    header.set_mtime(u64::try_from(created_at.0 / 1000).unwrap_or(0));
    header
}
