//! Receives a dump in parts. They feed one task that converts, compresses and encrypts it, so the server's disk never
//! holds it in the clear, a wrong file is refused at its first parts, and an upload does not survive a restart.

use std::io::{self, BufWriter, Write};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dumps::{Contents, Refusal, Server};
use futures_util::{StreamExt, stream};
use hosting_api::backup_data::Import;
use serde_json::json;
use server_base::blobs::files::disk_error;
use server_base::blobs::s3::Chunks;
use server_base::http::problem::ApiError;
use server_base::lock;
use store::AuditEntry;
use tokio::sync::{mpsc, watch};

use super::names::Destination;
use crate::Context;
use crate::volumes::records::{BackupRecord, BackupState};
use crate::volumes::room::Disk;
use crate::volumes::{self, pipe, transfer};

/// How long an upload waits for its next part, and how long its outcome is kept for retries.
const PART_TIMEOUT: Duration = Duration::from_mins(10);
/// Each takes two threads.
const MAX_UPLOADS: usize = 16;
const COMPRESSION_LEVEL: i32 = 3;
const BUFFER_BYTES: usize = 128 << 10;

#[derive(Debug)]
enum Part {
    Bytes(Bytes),
    End,
    Cancel,
}

#[derive(Debug)]
pub(super) struct Upload {
    pub(super) project: String,
    parts: mpsc::Sender<Part>,
    received: tokio::sync::Mutex<u64>,
    outcome: watch::Receiver<Option<Result<Import, ApiError>>>,
}

fn interrupted() -> ApiError {
    ApiError::conflict("the upload was interrupted; send the dump again")
}

impl Upload {
    /// Takes a part, without any bytes that have already arrived.
    pub(super) async fn receive(&self, offset: u64, part: Bytes) -> Result<(), ApiError> {
        let mut received = self.received.lock().await;
        let Some(overlap) = received.checked_sub(offset) else {
            return Err(ApiError::conflict(format!("the next part begins at offset {}", *received)));
        };
        let new = part.slice(usize::try_from(overlap).unwrap_or(usize::MAX).min(part.len())..);
        let length = new.len() as u64;
        if self.parts.send(Part::Bytes(new)).await.is_err() {
            self.outcome().await?;
            return Err(ApiError::conflict("the upload is finished"));
        }
        *received += length;
        Ok(())
    }

    /// Ends the file, and waits until it is stored. It can be repeated.
    pub(super) async fn finish(&self, size: u64) -> Result<Import, ApiError> {
        let received = self.received.lock().await;
        // If it was refused meanwhile, that is the cause.
        if *received != size && !self.parts.is_closed() {
            return Err(ApiError::conflict(format!("{} of {size} bytes have arrived", *received)));
        }
        let _ = self.parts.send(Part::End).await;
        self.outcome().await
    }

    /// Returns once nothing more can be stored.
    pub(super) async fn cancel(&self) {
        let _ = self.parts.send(Part::Cancel).await;
        let _ = self.outcome().await;
    }

    async fn outcome(&self) -> Result<Import, ApiError> {
        let mut outcome = self.outcome.clone();
        let found = outcome.wait_for(Option::is_some).await.ok().and_then(|found| found.clone());
        found.ok_or_else(interrupted)?
    }
}

/// Begins to receive the file of `dump`.
pub(super) fn start(
    context: &Context,
    dump: BackupRecord,
    destination: Destination,
    entry: AuditEntry,
) -> Result<(), ApiError> {
    let mut uploads = lock(&context.backups.imports.uploads);
    if uploads.values().filter(|upload| !upload.parts.is_closed()).count() >= MAX_UPLOADS {
        return Err(ApiError::conflict(format!("{MAX_UPLOADS} dumps are being uploaded; try again later")));
    }
    let (parts, queue) = mpsc::channel(1);
    let (report, outcome) = watch::channel(None);
    let id = dump.id.clone();
    let upload =
        Upload { project: dump.project.clone(), parts, received: tokio::sync::Mutex::new(0), outcome };
    uploads.insert(id.clone(), Arc::new(upload));
    let file = chunks_of(context, queue);
    let context = context.clone();
    context.base.clone().spawn(async move {
        report.send_replace(Some(store(&context, file, dump, &destination, entry).await));
        tokio::time::sleep(PART_TIMEOUT).await;
        lock(&context.backups.imports.uploads).remove(&id);
    });
    Ok(())
}

fn chunks_of(context: &Context, queue: mpsc::Receiver<Part>) -> Chunks {
    let state = (queue, context.base.stopping.clone());
    let chunks = stream::try_unfold(state, |(mut queue, mut stopping)| async move {
        let part = tokio::select! {
            part = tokio::time::timeout(PART_TIMEOUT, queue.recv()) => part.ok().flatten(),
            () = server_base::tasks::stopped(&mut stopping) => None,
        };
        match part {
            Some(Part::Bytes(bytes)) => Ok(Some((bytes, (queue, stopping)))),
            Some(Part::End) => Ok(None),
            Some(Part::Cancel) | None => Err(io::Error::from(io::ErrorKind::ConnectionAborted)),
        }
    });
    // A decompressor reads again after the end.
    chunks.fuse().boxed()
}

async fn store(
    context: &Context,
    file: Chunks,
    mut dump: BackupRecord,
    destination: &Destination,
    entry: AuditEntry,
) -> Result<Import, ApiError> {
    let recipient = volumes::identity(context).await?.to_public();
    let server = destination.server;
    let (converted, conversion) = pipe::produce(move |output| convert(file, server, output));
    let incoming = context.backups.directory.join(transfer::INCOMING);
    let disk = incoming.clone();
    let converted = converted.map(move |chunk| Disk::of(&disk)?.require_reserve().and(chunk)).boxed();
    let encryption =
        tokio::task::spawn_blocking(move || transfer::encrypt(&[], converted, &recipient, &incoming));
    let encrypted = encryption.await.map_err(|error| ApiError::internal(&error))?;
    let (contents, size) = match conversion.await.map_err(|error| ApiError::internal(&error))? {
        Ok(converted) => converted,
        Err(Refusal::Interrupted(_)) => return Err(encrypted.err().map_or_else(interrupted, storage_error)),
        Err(refusal) => return Err(ApiError::unprocessable(None, refusal.to_string())),
    };
    let (temporary, stored) = encrypted.map_err(storage_error)?;
    let load = destination.load(&contents)?;
    dump.file = Some(stored);
    dump.data_bytes = Some(size);
    dump.restore_command = Some(load.command);
    dump.warnings.extend(load.losses);
    dump.state = BackupState::Uploading;
    let import = Import { id: dump.id.clone(), databases: load.databases };
    super::store(context, dump, temporary, entry.with(None, Some(json!(import)))).await?;
    Ok(import)
}

fn storage_error(error: io::Error) -> ApiError {
    match error.kind() {
        io::ErrorKind::ConnectionAborted => interrupted(),
        io::ErrorKind::QuotaExceeded => ApiError::conflict(format!("cannot store the dump: {error}")),
        _ => disk_error(error),
    }
}

/// Writes the stream that a host restores from. Also returns its size without compression.
fn convert(file: Chunks, server: Server, output: &mut dyn Write) -> Result<(Contents, u64), Refusal> {
    let counting = Counting { inner: zstd::Encoder::new(output, COMPRESSION_LEVEL)?, bytes: 0 };
    let mut output = BufWriter::with_capacity(BUFFER_BYTES, counting);
    let contents = dumps::convert(pipe::reader(file), server, &mut output)?;
    let Counting { inner, bytes } = output.into_inner().map_err(io::IntoInnerError::into_error)?;
    inner.finish()?;
    Ok((contents, bytes))
}

struct Counting<W> {
    inner: W,
    bytes: u64,
}

impl<W: Write> Write for Counting<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.inner.write(bytes).inspect(|count| self.bytes += *count as u64)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}
