//! Reads the files of a snapshot. Blobs are fetched in batches, with one request for those that lie close together.

use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use rustic_core::DataId;
use rustic_core::repofile::Node;

use crate::backend::Range;
use crate::snapshot::Descent;
use crate::{Id, Snapshot, node};

/// A batch ends when it has this many bytes of content, or this many entries.
pub(crate) const BATCH_BYTES: u64 = 8 << 20;
pub(crate) const BATCH_ENTRIES: usize = 512;
/// Fetching this many unwanted bytes is cheaper than another request.
const MAX_GAP: u64 = 128 << 10;

/// Takes an entry's path, its node and its content.
pub(crate) type Consumer<'a> = dyn FnMut(&Path, &Node, &mut dyn Read) -> io::Result<()> + 'a;

impl Snapshot {
    pub fn write_file(&self, path: &Path, out: &mut dyn Write) -> io::Result<()> {
        let node = self.find(path)?;
        if !node.is_file() {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "it is not a regular file"));
        }
        io::copy(&mut Reader::new(self, node::blobs(&node)), out).map(drop)
    }

    /// Reads every file, and checks each blob against its hash.
    pub fn verify(&self) -> io::Result<()> {
        self.stream(Path::new(""), &mut |_, _, content| io::copy(content, &mut io::sink()).map(drop))
    }

    /// Passes the entry at `path`, and then everything below it, to `consume`.
    pub(crate) fn stream(&self, path: &Path, consume: &mut Consumer<'_>) -> io::Result<()> {
        let start = self.find(path)?;
        let mut batch = vec![(path.to_owned(), start.clone())];
        let mut bytes = 0;
        if start.is_dir() {
            self.walk_nodes(path, &start, &mut |path, node| {
                let size = self.size_of(node::blobs(node))?;
                if bytes + size > BATCH_BYTES || batch.len() >= BATCH_ENTRIES {
                    self.stream_batch(&std::mem::take(&mut batch), consume)?;
                    bytes = 0;
                }
                batch.push((path.to_owned(), node.clone()));
                bytes += size;
                Ok(Descent::Enter)
            })?;
        }
        self.stream_batch(&batch, consume)
    }

    fn stream_batch(&self, batch: &[(PathBuf, Node)], consume: &mut Consumer<'_>) -> io::Result<()> {
        let blobs: Vec<DataId> = batch.iter().flat_map(|(_, node)| node::blobs(node)).copied().collect();
        // A larger file is alone in its batch, and its reader fetches the rest.
        let _ranges = self.prefetch(self.first_batch(&blobs)?)?;
        for (path, node) in batch {
            consume(path, node, &mut Reader::new(self, node::blobs(node)))?;
        }
        Ok(())
    }

    pub(crate) fn size_of(&self, blobs: &[DataId]) -> io::Result<u64> {
        blobs.iter().map(|blob| self.locate(blob).map(|location| location.content_size)).sum()
    }

    /// The first blobs that fill a batch. Those of a file's holes take no space, but count all the same.
    pub(crate) fn first_batch<'a>(&self, blobs: &'a [DataId]) -> io::Result<&'a [DataId]> {
        let mut bytes = 0;
        for (index, blob) in blobs.iter().enumerate() {
            bytes += self.locate(blob)?.content_size;
            if bytes >= BATCH_BYTES {
                return Ok(&blobs[..=index]);
            }
        }
        Ok(blobs)
    }

    /// Fetches blobs. Reading them makes no request for as long as the result lives.
    pub(crate) fn prefetch(&self, blobs: &[DataId]) -> io::Result<Vec<Arc<Range>>> {
        let mut locations = blobs.iter().map(|blob| self.locate(blob)).collect::<io::Result<Vec<_>>>()?;
        locations.sort_unstable();
        let mut spans: Vec<(Id, u64, u64)> = Vec::new();
        for blob in locations {
            let blob_end = blob.offset + blob.length;
            match spans.last_mut() {
                Some((pack, start, end))
                    if *pack == blob.pack
                        && blob.offset <= *end + MAX_GAP
                        && blob.offset < *start + BATCH_BYTES / 2 =>
                {
                    *end = blob_end.max(*end);
                }
                _ => spans.push((blob.pack, blob.offset, blob_end)),
            }
        }
        spans.into_iter().map(|(pack, start, end)| self.backend.prefetch(pack, start, end - start)).collect()
    }

    /// The library's own reader sets up a streaming decoder for each blob, and copies its output several times.
    pub(crate) fn blob(&self, id: &DataId) -> io::Result<Bytes> {
        self.backend.check()?;
        let location = self.locate(id)?;
        let sealed = self.backend.sealed_blob(location.pack, location.offset, location.length)?;
        let opened = self.key.open_blob(&sealed, location.uncompressed_length);
        let intact = opened.filter(|content| Id::of(content) == Id(**id));
        intact.map(Bytes::from).ok_or_else(|| io::Error::other("the repository has corrupt data"))
    }
}

struct Reader<'a> {
    snapshot: &'a Snapshot,
    blobs: &'a [DataId],
    current: Bytes,
    ranges: Vec<Arc<Range>>,
}

impl<'a> Reader<'a> {
    fn new(snapshot: &'a Snapshot, blobs: &'a [DataId]) -> Self {
        Self { snapshot, blobs, current: Bytes::new(), ranges: Vec::new() }
    }
}

impl Read for Reader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            let Some((next, rest)) = self.blobs.split_first() else { return Ok(0) };
            let location = self.snapshot.locate(next)?;
            if self.snapshot.backend.prefetched(location.pack, location.offset, location.length).is_none() {
                self.ranges.clear();
                self.ranges.extend(self.snapshot.prefetch(self.snapshot.first_batch(self.blobs)?)?);
            }
            self.current = self.snapshot.blob(next)?;
            self.snapshot.backend.control.add(self.current.len());
            self.blobs = rest;
        }
        let size = buffer.len().min(self.current.len());
        self.current.copy_to_slice(&mut buffer[..size]);
        Ok(size)
    }
}
