//! Uploaded tar archives, whose listing must not depend on the size of their pieces, and paths in backups, none of which
//! may leave its volume.

#![no_main]

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

use libfuzzer_sys::fuzz_target;

// These modules are private to their crates.
#[path = "../../crates/hosting/hosting-core/src/services/deploy/io/listing.rs"]
mod listing;
#[path = "../../crates/hosting/hosting-data/src/volumes/files/paths.rs"]
mod paths;

fn list(archive: &[u8], piece_size: usize) -> Option<BTreeSet<PathBuf>> {
    let mut lister = listing::Lister::default();
    for piece in archive.chunks(piece_size) {
        lister.push(piece)?;
    }
    lister.finish()
}

/// Gives the content a valid header, which the fuzzer would take long to find.
fn archive_of(entry_type: u8, content: &[u8]) -> Vec<u8> {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::new(entry_type));
    header.set_size(content.len() as u64);
    let mut builder = tar::Builder::new(Vec::new());
    builder.append_data(&mut header, "root/first", content).unwrap();
    let mut header = tar::Header::new_gnu();
    header.set_size(0);
    builder.append_data(&mut header, "root/second", std::io::empty()).unwrap();
    builder.into_inner().unwrap()
}

fuzz_target!(|input: &[u8]| {
    let Some((entry_type, bytes)) = input.split_first() else { return };
    for archive in [bytes.to_vec(), archive_of(*entry_type, bytes)] {
        assert_eq!(list(&archive, usize::MAX), list(&archive, 7));
    }

    let path = Path::new(OsStr::from_bytes(bytes));
    assert_eq!(paths::decode(&paths::encode(path)), path);
    for candidate in paths::candidates(&paths::display(path)).unwrap_or_default() {
        assert!(candidate.components().all(|part| matches!(part, Component::Normal(_))));
    }
});
