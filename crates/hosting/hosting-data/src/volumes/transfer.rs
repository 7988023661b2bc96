//! The endpoint where hosts upload and download backups. The server encrypts and decrypts them in transit, with bounded
//! memory.

use std::fs::{DirBuilder, File};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use age::x25519::{Identity, Recipient};
use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use axum::routing::patch;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use host_proto::id::HostId;
use host_proto::task::backup::{BACKUPS_PATH, OFFSET_HEADER};
use hosting_store::backups::Filter;
use model::TokenHash;
use server_base::blobs::files::disk_error;
use server_base::blobs::s3::{Chunks, describe};
use server_base::http::problem::ApiError;
use server_base::http::request::PathParam;
use server_base::{clock, error_chain};
use sha2::{Digest, Sha256};
use tempfile::NamedTempFile;
use tokio_util::io::{InspectReader, ReaderStream, StreamReader, SyncIoBridge};

use super::manifest;
use super::ranges::RangeReader;
use super::records::{BackupFile, BackupRecord, RestoreRecord};
use super::restore::Meter;
use super::room::Disk;
use super::target::{TargetRecord, remote};
use crate::Context;

/// The directory of files that are being received. No project has this name.
pub(crate) const INCOMING: &str = ".incoming";
const CHUNK_SIZE: usize = 256 << 10;

/// The routes that host agents call for backup data.
pub(crate) fn backup_endpoint() -> Router<Context> {
    let methods = patch(super::parts::receive).put(super::parts::receive).get(send);
    Router::new().route(&format!("{BACKUPS_PATH}/{{id}}"), methods).merge(super::repository::routes())
}

pub(crate) async fn authenticate_host(context: &Context, headers: &HeaderMap) -> Result<HostId, ApiError> {
    let token =
        headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "));
    let hash = TokenHash::of(token.ok_or_else(ApiError::invalid_host_token)?);
    let found = context.store.host_of_token(hash, clock::now()).await?;
    Ok(found.ok_or_else(ApiError::invalid_host_token)?.host.id)
}

/// Returns the offset in a request's headers, or 0 if there is none.
pub(crate) fn offset(headers: &HeaderMap) -> Result<u64, ApiError> {
    let offset = headers.get(OFFSET_HEADER).map_or(Some(0), |value| value.to_str().ok()?.parse().ok());
    offset.ok_or_else(|| ApiError::malformed(format!("{OFFSET_HEADER} must be a number of bytes")))
}

/// Returns the backup with this ID if it is running on this host.
pub(super) async fn running_backup(
    context: &Context,
    id: &str,
    host: &HostId,
) -> Result<BackupRecord, ApiError> {
    let backup = context.store.record::<BackupRecord>(id).await?.filter(|backup| backup.is_running_on(host));
    backup.ok_or_else(|| ApiError::not_found("no such backup is running on this host"))
}

/// Encrypts a backup into its file and records the file.
pub(super) async fn store(
    context: &Context,
    id: &str,
    host: &HostId,
    chunks: Chunks,
) -> Result<(), ApiError> {
    let backup = running_backup(context, id, host).await?;
    let recipient = super::identity(context).await?.to_public();
    let incoming = context.backups.directory.join(INCOMING);
    let manifest = manifest::frame(&backup).map_err(|error| ApiError::internal(&error))?;
    let chunks =
        if backup.scheduled || backup.is_quick { leaving_reserve(chunks, incoming.clone()) } else { chunks };
    let encrypted = tokio::task::spawn_blocking(move || encrypt(&manifest, chunks, &recipient, &incoming));
    let (temporary, file) =
        encrypted.await.map_err(|error| ApiError::internal(&error))?.map_err(|error| match error.kind() {
            io::ErrorKind::ConnectionAborted => ApiError::malformed("the transfer was interrupted"),
            io::ErrorKind::QuotaExceeded => ApiError::conflict(error.to_string()),
            _ => disk_error(error),
        })?;
    // A backup that has ended in the meantime must not get a file, because nothing would delete it.
    let _changes = context.backups.changes.lock().await;
    running_backup(context, id, host).await?;
    let path = context.backups.directory.join(&backup.key);
    let moved = server_base::tasks::blocking(move || {
        DirBuilder::new().recursive(true).mode(0o700).create(path.parent().unwrap_or(&path))?;
        temporary.persist(&path)?;
        path.ancestors().skip(1).take(3).try_for_each(|directory| File::open(directory)?.sync_all())
    });
    moved.await.map_err(|error| ApiError::internal(&error))?.map_err(disk_error)?;
    let record_file = move |stored: &mut BackupRecord| {
        stored.file = Some(file.clone());
        true
    };
    context.store.change_record(id, None, record_file).await?;
    Ok(())
}

/// Ends a transfer with an error before it fills the disk of `directory`.
fn leaving_reserve(chunks: Chunks, directory: PathBuf) -> Chunks {
    chunks.map(move |chunk| Disk::of(&directory)?.require_reserve().and(chunk)).boxed()
}

/// Hashes what is written through it.
struct Hashing<W> {
    inner: W,
    digest: Sha256,
}

impl<W: Write> Write for Hashing<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.inner.write(bytes).inspect(|count| self.digest.update(&bytes[..*count]))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

pub(crate) fn encrypt(
    manifest: &[u8],
    chunks: Chunks,
    recipient: &Recipient,
    directory: &Path,
) -> io::Result<(NamedTempFile, BackupFile)> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let encryptor =
        age::Encryptor::with_recipients(std::iter::once(recipient as _)).map_err(io::Error::other)?;
    let mut output =
        encryptor.wrap_output(Hashing { inner: NamedTempFile::new_in(directory)?, digest: Sha256::new() })?;
    output.write_all(manifest)?;
    let mut content = Sha256::new();
    let input =
        SyncIoBridge::new(InspectReader::new(StreamReader::new(chunks), |bytes| content.update(bytes)));
    io::copy(&mut io::BufReader::with_capacity(CHUNK_SIZE, input), &mut output)?;
    let Hashing { inner: file, digest } = output.finish()?;
    file.as_file().sync_all()?;
    let metadata = BackupFile {
        content_digest: format!("sha256:{}", hex::encode(content.finalize())),
        sha256: hex::encode(digest.finalize()),
        size: file.as_file().metadata()?.len(),
    };
    Ok((file, metadata))
}

pub(crate) fn decrypt<R: Read>(
    input: R,
    identities: &[Identity],
) -> io::Result<age::stream::StreamReader<R>> {
    let decryptor = age::Decryptor::new(input).map_err(io::Error::other)?;
    decryptor.decrypt(identities.iter().map(|identity| identity as _)).map_err(io::Error::other)
}

/// What reading a whole file has shown.
pub(super) enum Inspection {
    Intact {
        file: BackupFile,
        manifest: Option<Box<BackupRecord>>,
    },
    /// It is corrupt, or no identity decrypts it.
    Unreadable(io::Error),
}

/// Decrypts a whole file, which authenticates it. An error is a failed download, and says nothing about the file.
pub(super) fn inspect(chunks: Chunks, identities: &[Identity]) -> io::Result<Inspection> {
    let mut digest = Sha256::new();
    let mut size = 0;
    let mut interrupted = None;
    let chunks = chunks.inspect(|chunk| match chunk {
        Ok(bytes) => {
            digest.update(bytes);
            size += bytes.len() as u64;
        }
        Err(error) => interrupted = Some(io::Error::other(error.to_string())),
    });
    let mut content = Hashing { inner: io::sink(), digest: Sha256::new() };
    let read = decrypt(SyncIoBridge::new(StreamReader::new(chunks)), identities)
        .and_then(manifest::split)
        .and_then(|(manifest, mut stream)| io::copy(&mut stream, &mut content).map(|_| manifest));
    let content_digest = format!("sha256:{}", hex::encode(content.digest.finalize()));
    let file = BackupFile { content_digest, sha256: hex::encode(digest.finalize()), size };
    if let Some(error) = interrupted {
        return Err(error);
    }
    Ok(match read {
        Ok(manifest) => Inspection::Intact { file, manifest: manifest.map(Box::new) },
        Err(error) => Inspection::Unreadable(error),
    })
}

/// Decrypts and decompresses at most `limit` bytes of a file on the server's disk.
pub(super) fn read_start(path: &Path, identities: &[Identity], limit: u64) -> io::Result<Vec<u8>> {
    let (_, stream) = manifest::split(decrypt(File::open(path)?, identities)?)?;
    let mut start = Vec::new();
    zstd::Decoder::new(stream)?.take(limit).read_to_end(&mut start)?;
    Ok(start)
}

/// The encrypted file on the server's disk.
pub(super) async fn read_local(context: &Context, backup: &BackupRecord) -> io::Result<Chunks> {
    let file = tokio::fs::File::open(context.backups.directory.join(&backup.key)).await?;
    Ok(ReaderStream::with_capacity(file, CHUNK_SIZE).boxed())
}

/// Reads a file to its end, and compares it with what the server wrote.
pub(crate) async fn verify(mut chunks: Chunks, expected: &BackupFile) -> Result<(), String> {
    let mut digest = Sha256::new();
    let mut size = 0;
    while size <= expected.size
        && let Some(chunk) = chunks.try_next().await.map_err(describe)?
    {
        digest.update(&chunk);
        size += chunk.len() as u64;
    }
    if hex::encode(digest.finalize()) != expected.sha256 {
        return Err(format!("checksum mismatch after {size} of {} bytes", expected.size));
    }
    Ok(())
}

trait SeekableFile: Read + Seek + Send {}

impl<T: Read + Seek + Send> SeekableFile for T {}

/// Sends a backup to the host that is restoring it.
async fn send(
    State(context): State<Context>,
    PathParam(id): PathParam,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let host = authenticate_host(&context, &headers).await?;
    let offset = offset(&headers)?;
    // A host gets only the data that one of its own restores needs.
    let mut restores: Vec<RestoreRecord> = context.store.records(Filter::Active).await?;
    restores.retain(|restore| restore.host_id == host);
    // A log is fetched by the ID of the volume that it is replayed into.
    let replaying = restores.iter().find_map(|restore| {
        let item = restore.items.iter().find(|item| item.volume_id.as_str() == id)?;
        Some((item.replay.clone()?, context.backups.restores.meter(restore, &id)))
    });
    if let Some((replay, meter)) = replaying {
        let log = meter.wait(super::continuous::replay::read_log(&context, &replay, offset)).await?;
        let sent = respond(meter.watch(log, offset), offset).await;
        return sent.map_err(|error| ApiError::conflict(error.to_string()));
    }
    let meter = restore_reading(&context, &host, &id).await?;
    let Some((backup, meter)) = context.store.record::<BackupRecord>(&id).await?.zip(meter) else {
        return Err(ApiError::not_found("no restore on this host needs that backup"));
    };
    let content = meter.wait(read_stream(&context, &backup, offset)).await?;
    respond(meter.watch(content, offset), offset).await.map_err(|error| {
        ApiError::conflict(format!("cannot read {}: corrupt or incomplete ({error})", backup.location))
    })
}

/// The meter of the restore for which a host needs a backup. `None` if it may not read that backup.
pub(super) async fn restore_reading(
    context: &Context,
    host: &HostId,
    backup: &str,
) -> Result<Option<Meter>, ApiError> {
    let restores: Vec<RestoreRecord> = context.store.records(Filter::Active).await?;
    let restore = restores.iter().find(|restore| restore.host_id == *host && restore.reads(backup));
    if let Some(restore) = restore {
        return Ok(Some(context.backups.restores.meter(restore, backup)));
    }
    Ok(super::files::restore::is_read_by(context, host, backup).await?.then(Meter::default))
}

/// The zstd stream of a tar archive or a dump, from an offset.
pub(crate) async fn read_stream(
    context: &Context,
    backup: &BackupRecord,
    offset: u64,
) -> Result<Chunks, ApiError> {
    let unreadable = |error| ApiError::conflict(format!("cannot read {}: {error}", backup.location));
    // Its file only names the snapshot.
    if backup.snapshot.is_some() {
        return Err(unreadable("it is a snapshot in a repository; see muster hosts upgrade".to_owned()));
    }
    let target = context.store.record::<TargetRecord>(&backup.target).await?;
    let size = backup.file.as_ref().ok_or_else(|| unreadable("it has no file".to_owned()))?.size;
    let input: Box<dyn SeekableFile> =
        match tokio::fs::File::open(context.backups.directory.join(&backup.key)).await {
            Ok(file) => Box::new(file.into_std().await),
            Err(error) => match remote(context, target, &backup.key).map_err(unreadable)? {
                Some(object) => {
                    Box::new(RangeReader::open(object, size).await.map_err(describe).map_err(unreadable)?)
                }
                None => return Err(unreadable(describe(error))),
            },
        };
    let identities = super::identities(context).await?;
    Ok(decrypt_from(input, identities, offset.min(size), backup.id.clone()))
}

/// The stream that the host sent for the backup `id`, from an offset. A blocking thread decrypts it.
fn decrypt_from(input: Box<dyn SeekableFile>, identities: Vec<Identity>, offset: u64, id: String) -> Chunks {
    let (sender, mut plaintext) = tokio::sync::mpsc::channel(2);
    tokio::task::spawn_blocking(move || {
        let forward = || {
            let mut reader = decrypt(input, &identities)?;
            manifest::skip_to(&mut reader, offset)?;
            loop {
                let mut chunk = Vec::with_capacity(CHUNK_SIZE);
                (&mut reader).take(CHUNK_SIZE as u64).read_to_end(&mut chunk)?;
                if chunk.is_empty() || sender.blocking_send(Ok(Bytes::from(chunk))).is_err() {
                    return io::Result::Ok(());
                }
            }
        };
        if let Err(error) = forward() {
            tracing::error!(error = %error_chain(&error), "cannot read backup {id}");
            let _ = sender.blocking_send(Err(error));
        }
    });
    stream::poll_fn(move |cx| plaintext.poll_recv(cx)).boxed()
}

/// An error in the first chunk, which is all of a small backup, can still be reported in the response status.
pub(crate) async fn respond(chunks: Chunks, offset: u64) -> io::Result<Response> {
    let mut chunks = chunks.fuse();
    let body = stream::iter(chunks.try_next().await?.map(Ok)).chain(chunks);
    let content_type = [(header::CONTENT_TYPE, "application/octet-stream")];
    Ok((content_type, [(OFFSET_HEADER, offset.to_string())], Body::from_stream(body)).into_response())
}
