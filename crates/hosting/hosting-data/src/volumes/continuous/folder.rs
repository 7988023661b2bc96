//! The pieces of a log at its base's target, under `muster.log/BACKUP/`. Each is zstd inside age, like a backup.

use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::Arc;

use age::x25519::Identity;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use hosting_model::wal::{self, Piece, Stop};
use model::WallTime;
use server_base::blobs::backend::Backend;
use server_base::blobs::s3::{Chunks, Object, describe};
use server_base::clock;
use tokio_util::io::{StreamReader, SyncIoBridge};

use super::log::MAX_PIECE;
use crate::Context;
use crate::volumes::records::BackupRecord;
use crate::volumes::room::Disk;
use crate::volumes::{identity, target, transfer};

/// No project has this name in a key. Scans skip it, because a log has thousands of pieces a day.
pub(crate) const ROOT: &str = "muster.log";
const CONCURRENT_REQUESTS: usize = 16;
pub(crate) fn key(base: &str) -> String {
    format!("{ROOT}/{base}")
}

#[derive(Clone)]
pub(crate) enum Folder {
    Bucket(Object),
    Disk(PathBuf),
}

impl Folder {
    pub(crate) async fn of(context: &Context, base: &BackupRecord) -> Result<Self, String> {
        let target = context.store.record(&base.target).await.map_err(describe)?;
        let key = key(&base.id);
        Ok(match target::remote(context, target, &key)? {
            Some(object) => Self::Bucket(object),
            None => Self::Disk(context.backups.directory.join(&key)),
        })
    }

    /// In the order of the log.
    pub(crate) async fn pieces(&self) -> Result<Vec<Piece>, String> {
        let names: io::Result<Vec<String>> = match self {
            Self::Bucket(object) => {
                object.list().await.map(|all| all.into_iter().map(|(name, _)| name).collect())
            }
            Self::Disk(path) => Backend::directory(path).list("").await,
        };
        let names = names.map_err(|error| format!("cannot list the log: {error}"))?;
        let mut pieces: Vec<_> = names.iter().filter_map(|name| Piece::parse(name)).collect();
        pieces.sort();
        Ok(pieces)
    }

    /// The pieces that restore a time.
    pub(crate) async fn needed(&self, at: WallTime) -> Result<(Vec<Piece>, Stop), String> {
        let pieces = self.pieces().await?;
        let (needed, stop) = wal::needed(&pieces, at)
            .map_err(|gap| format!("a piece of the log is missing{}", advice(gap.after)))?;
        Ok((needed.to_vec(), stop))
    }

    /// Compresses, encrypts and stores a piece, and reads it back.
    pub(super) async fn put(&self, context: &Context, piece: Piece, content: Vec<u8>) -> Result<(), String> {
        let recipient = identity(context).await.map_err(|error| error.detail().to_owned())?.to_public();
        let incoming = context.backups.directory.join(transfer::INCOMING);
        let encrypted = tokio::task::spawn_blocking(move || {
            let compressed = Bytes::from(zstd::bulk::compress(&content, 1)?);
            drop(content);
            transfer::encrypt(&[], stream::iter([Ok(compressed)]).boxed(), &recipient, &incoming)
        });
        let (file, expected) = encrypted.await.map_err(describe)?.map_err(describe)?;
        let name = piece.to_string();
        match self {
            Self::Bucket(object) => object.child(&name).write(file.path()).await.map_err(describe)?,
            Self::Disk(path) => {
                Disk::of(file.path()).and_then(Disk::require_reserve).map_err(describe)?;
                Backend::directory(path).persist(file.into_temp_path(), &name).await.map_err(describe)?;
            }
        }
        transfer::verify(self.open(piece).await.map_err(describe)?, &expected).await
    }

    async fn open(&self, piece: Piece) -> io::Result<Chunks> {
        match self {
            Self::Bucket(object) => object.child(&piece.to_string()).read(None).await,
            Self::Disk(path) => Backend::directory(path).read(&piece.to_string()).await,
        }
    }

    /// The zstd frames of pieces. Requests overlap, but only one piece is in memory.
    pub(crate) fn read(self, pieces: Vec<Piece>, identities: Vec<Identity>) -> Chunks {
        let open = move |piece| {
            let folder = self.clone();
            async move { (piece, folder.open(piece).await) }
        };
        let identities = Arc::new(identities);
        let mut reached = None;
        let read = move |(piece, opened): (Piece, io::Result<Chunks>)| {
            let identities = identities.clone();
            let after = reached;
            reached = piece.at.or(reached);
            async move {
                tokio::task::spawn_blocking(move || decrypt(opened?, &identities)).await?.map_err(|error| {
                    io::Error::other(format!(
                        "{piece} is damaged or cannot be read ({error}){}",
                        advice(after)
                    ))
                })
            }
        };
        stream::iter(pieces).map(open).buffered(CONCURRENT_REQUESTS).then(read).boxed()
    }

    pub(super) async fn delete_piece(&self, piece: Piece) -> Result<(), String> {
        let deleted = match self {
            Self::Bucket(object) => object.child(&piece.to_string()).delete().await,
            Self::Disk(path) => Backend::directory(path).delete(&piece.to_string()).await,
        };
        deleted.map_err(describe)
    }

    pub(crate) async fn delete(&self) -> Result<(), String> {
        let pieces = stream::iter(self.pieces().await?).map(Ok);
        pieces.try_for_each_concurrent(CONCURRENT_REQUESTS, |piece| self.delete_piece(piece)).await?;
        if let Self::Disk(path) = self {
            let _ = tokio::fs::remove_dir(path).await;
        }
        Ok(())
    }
}

fn decrypt(chunks: Chunks, identities: &[Identity]) -> io::Result<Bytes> {
    let mut frame = Vec::new();
    transfer::decrypt(SyncIoBridge::new(StreamReader::new(chunks)), identities)?
        .take(2 * MAX_PIECE)
        .read_to_end(&mut frame)?;
    Ok(frame.into())
}

fn advice(last_good: Option<WallTime>) -> String {
    last_good
        .map(|at| format!("; what comes before it restores with --at {}", clock::rfc3339(at)))
        .unwrap_or_default()
}
