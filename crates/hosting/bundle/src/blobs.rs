//! The blobs of a request, and the writer that cuts an archive into them.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use host_proto::limits::MAX_BLOB;
use sha2::{Digest as _, Sha256};

use crate::Origin;

/// Blobs by their SHA-256. Those of a checkout wait on its disk, so that a server's memory does not grow with a commit.
#[derive(Debug, Default)]
pub struct Blobs {
    /// A failure to write the spool is no fault of the project's files, so it is reported when the blob is taken.
    contents: BTreeMap<String, io::Result<Content>>,
    spool: Option<Spool>,
}

#[derive(Debug)]
enum Content {
    Held(Vec<u8>),
    Spooled { offset: u64, length: usize },
}

/// A file without a name, created for the first blob.
#[derive(Debug)]
struct Spool {
    directory: PathBuf,
    file: Option<File>,
    length: u64,
}

impl Spool {
    fn file(&mut self) -> io::Result<&File> {
        let file = match self.file.take() {
            Some(file) => file,
            None => tempfile::tempfile_in(&self.directory)?,
        };
        Ok(self.file.insert(file))
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<Content> {
        let offset = self.length;
        self.file()?.write_all_at(bytes, offset)?;
        self.length += bytes.len() as u64;
        Ok(Content::Spooled { offset, length: bytes.len() })
    }
}

impl Blobs {
    pub(crate) fn of(origin: &Origin) -> Self {
        let spool = match origin {
            Origin::Local(_) => None,
            Origin::Checkout(root, _) => Some(Spool { directory: root.clone(), file: None, length: 0 }),
        };
        Self { contents: BTreeMap::new(), spool }
    }

    pub fn hashes(&self) -> Vec<String> {
        self.contents.keys().cloned().collect()
    }

    /// A blob's size in bytes; 0 if there is no such blob.
    pub fn size(&self, sha256: &str) -> usize {
        match self.contents.get(sha256) {
            Some(Ok(Content::Held(bytes))) => bytes.len(),
            Some(Ok(Content::Spooled { length, .. })) => *length,
            Some(Err(_)) | None => 0,
        }
    }

    /// Removes a blob, and returns its content.
    pub fn take(&mut self, sha256: &str) -> io::Result<Vec<u8>> {
        let unknown = || io::Error::new(io::ErrorKind::NotFound, format!("the request has no blob {sha256}"));
        match self.contents.remove(sha256).ok_or_else(unknown)?? {
            Content::Held(bytes) => Ok(bytes),
            Content::Spooled { offset, length } => {
                let mut bytes = vec![0; length];
                self.spool.as_mut().ok_or_else(unknown)?.file()?.read_exact_at(&mut bytes, offset)?;
                Ok(bytes)
            }
        }
    }

    fn add(&mut self, bytes: &[u8]) -> String {
        let sha256 = hex::encode(Sha256::digest(bytes));
        self.contents.entry(sha256.clone()).or_insert_with(|| match &mut self.spool {
            Some(spool) => spool.append(bytes),
            None => Ok(Content::Held(bytes.to_vec())),
        });
        sha256
    }
}

/// Collects an archive as blobs.
pub(crate) struct Chunks<'a> {
    blobs: &'a mut Blobs,
    hashes: Vec<String>,
    pending: Vec<u8>,
    total: u64,
}

impl<'a> Chunks<'a> {
    pub(crate) fn new(blobs: &'a mut Blobs) -> Self {
        Self { blobs, hashes: Vec::new(), pending: Vec::new(), total: 0 }
    }

    /// The size of the archive so far.
    pub(crate) fn total_bytes(&self) -> u64 {
        self.total
    }

    /// The size of the unfinished blob.
    pub(crate) fn pending_bytes(&self) -> usize {
        self.pending.len()
    }

    pub(crate) fn finish_blob(&mut self) {
        if !self.pending.is_empty() {
            self.hashes.push(self.blobs.add(&self.pending));
            self.pending.clear();
        }
    }

    /// The archive's blobs, in order.
    pub(crate) fn finish(mut self) -> Vec<String> {
        self.finish_blob();
        self.hashes
    }
}

impl Write for Chunks<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let length = bytes.len().min(MAX_BLOB - self.pending.len());
        self.pending.extend_from_slice(&bytes[..length]);
        self.total += length as u64;
        if self.pending.len() == MAX_BLOB {
            self.finish_blob();
        }
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_blobs_of_a_checkout_are_not_held_in_memory_and_add_no_file_to_it() {
        let root = tempfile::tempdir().unwrap();
        let mut blobs = Blobs::of(&Origin::checkout(root.path().to_owned()));
        let archive = [vec![1; MAX_BLOB], vec![2; 10]].concat();
        let mut chunks = Chunks::new(&mut blobs);
        chunks.write_all(&archive).unwrap();
        let hashes = chunks.finish();
        assert!(blobs.contents.values().all(|content| matches!(content, Ok(Content::Spooled { .. }))));
        assert_eq!(std::fs::read_dir(root.path()).unwrap().count(), 0);
        assert_eq!(Vec::from_iter(hashes.iter().map(|hash| blobs.size(hash))), [MAX_BLOB, 10]);
        let taken = Vec::from_iter(hashes.iter().map(|hash| blobs.take(hash).unwrap()));
        assert!(taken.concat() == archive);
    }

    #[test]
    fn a_spool_that_cannot_be_written_fails_the_upload_and_not_the_packing() {
        let root = tempfile::tempdir().unwrap();
        let mut blobs = Blobs::of(&Origin::checkout(root.path().join("absent")));
        let sha256 = blobs.add(b"content");
        assert_eq!(blobs.hashes(), [sha256.as_str()]);
        assert!(blobs.take(&sha256).is_err());
    }
}
