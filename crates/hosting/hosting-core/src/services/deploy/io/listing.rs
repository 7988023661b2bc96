//! Lists an uploaded tar archive that arrives in pieces. Only its headers are kept, so memory does not grow with its files.

use std::collections::BTreeSet;
use std::path::PathBuf;

use tar::Header;

/// The size of a header, and the unit that content is padded to.
const BLOCK: usize = 512;

#[derive(Default)]
pub(super) struct Lister {
    /// The archive so far, as if all its files were empty.
    skeleton: Vec<u8>,
    /// The start of the next header.
    header: Vec<u8>,
    /// Bytes of content and padding before that header.
    remaining: u64,
    /// Whether they belong to a header, as a long name does.
    keeps_content: bool,
}

impl Lister {
    /// `None` if this is no tar archive.
    pub(super) fn push(&mut self, mut bytes: &[u8]) -> Option<()> {
        while !bytes.is_empty() {
            let (content, rest) = bytes.split_at(self.remaining.min(bytes.len() as u64) as usize);
            self.remaining -= content.len() as u64;
            if self.keeps_content {
                self.skeleton.extend_from_slice(content);
            }
            let (header, rest) = rest.split_at(rest.len().min(BLOCK - self.header.len()));
            self.header.extend_from_slice(header);
            if self.header.len() == BLOCK {
                self.finish_header()?;
            }
            bytes = rest;
        }
        Some(())
    }

    fn finish_header(&mut self) -> Option<()> {
        let block = std::mem::take(&mut self.header);
        // Empty blocks end the archive.
        if block.iter().all(|byte| *byte == 0) {
            return Some(());
        }
        let mut header = Header::from_byte_slice(&block).clone();
        self.remaining = header.entry_size().ok()?.checked_next_multiple_of(BLOCK as u64)?;
        self.keeps_content = !header.entry_type().is_file();
        if !self.keeps_content {
            header.set_size(0);
            header.set_cksum();
        }
        self.skeleton.extend_from_slice(header.as_bytes());
        Some(())
    }

    /// The files, links and exclusion markers; `None` if the archive is incomplete or invalid.
    pub(super) fn finish(self) -> Option<BTreeSet<PathBuf>> {
        if self.remaining > 0 || !self.header.is_empty() {
            return None;
        }
        let mut files = BTreeSet::new();
        let mut archive = tar::Archive::new(self.skeleton.as_slice());
        for entry in archive.entries().ok()? {
            let entry = entry.ok()?;
            if !entry.header().entry_type().is_dir() {
                files.insert(entry.path().ok()?.strip_prefix("root").ok()?.to_owned());
            }
        }
        Some(files)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_archive_is_listed_from_pieces_of_any_size_without_keeping_its_content() {
        let long_name = "n".repeat(300);
        let files = [("empty", 0), (long_name.as_str(), 100_000), ("block", BLOCK), ("small", 1)];
        let mut builder = tar::Builder::new(Vec::new());
        for (name, size) in files {
            let mut header = Header::new_gnu();
            header.set_size(size as u64);
            builder.append_data(&mut header, format!("root/{name}"), vec![7; size].as_slice()).unwrap();
        }
        let archive = builder.into_inner().unwrap();
        let expected = BTreeSet::from(files.map(|(name, _)| PathBuf::from(name)));
        for size in [7, BLOCK, 1000, archive.len()] {
            let mut lister = Lister::default();
            for piece in archive.chunks(size) {
                lister.push(piece).unwrap();
            }
            assert_eq!(lister.skeleton.len(), 6 * BLOCK, "{size}");
            assert_eq!(lister.finish().as_ref(), Some(&expected), "{size}");
        }
        let mut truncated = Lister::default();
        truncated.push(&archive[..50_000]).unwrap();
        assert_eq!(truncated.finish(), None);
    }
}
