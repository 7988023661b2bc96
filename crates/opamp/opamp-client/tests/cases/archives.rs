//! Archive extraction stays within its limits and its directory.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;

use tar::EntryType::{self, Fifo, GNULongName, Link, Regular, Symlink};

use crate::package_support::*;

/// One entry, without the checks of `tar::Builder`. `size` may overstate the data.
fn entry(kind: EntryType, path: &str, link: &str, size: u64) -> Vec<u8> {
    let mut header = tar::Header::new_gnu();
    header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
    header.set_link_name_literal(link).unwrap();
    header.set_entry_type(kind);
    header.set_mode(0o6777);
    header.set_size(size);
    header.set_cksum();
    [header.as_bytes().to_vec(), vec![b'x'; size.min(100_000).next_multiple_of(512) as usize]].concat()
}

fn gzip(entries: &[Vec<u8>]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(&entries.concat()).unwrap();
    encoder.finish().unwrap()
}

#[tokio::test]
async fn c37_a_bad_archive_fails_and_leaves_the_installed_version() {
    let directory = tempfile::tempdir().unwrap();
    let (root, outside) = (directory.path().join("packages"), directory.path().join("outside"));
    let mut agent = Installer::start(packages(&root)).await;
    let good = [
        entry(Regular, "./lib/a", "", 3),
        entry(Link, "lib/b", "lib/a", 0),
        entry(Symlink, "bin/c", "../lib/b", 0),
    ];
    assert_eq!(agent.install("good", &good.concat()).await, "");
    let file = root.join("app/current/bin/c");
    assert_eq!(
        fs::metadata(&file).unwrap().permissions().mode() & 0o7122,
        0o100,
        "executable, but not setuid or shared"
    );
    let cases = [
        ("leads outside", vec![entry(Regular, "../../../outside", "", 1)]),
        ("leads outside", vec![entry(Symlink, "a", outside.to_str().unwrap(), 0)]),
        ("leads outside", vec![entry(Symlink, "a", "..", 0)]),
        ("leads outside", vec![entry(Symlink, "a", ".", 0), entry(Symlink, "b", "a/..", 0)]),
        ("leads outside", vec![entry(Link, "a", "../manifest", 0)]),
        ("exists", vec![entry(Symlink, "a", ".", 0), entry(Symlink, "a/b", "..", 0)]),
        ("unsupported type", vec![entry(Fifo, "a", "", 0)]),
        ("exceeds 10000 bytes", vec![entry(Regular, "a", "", 10 << 30)]),
        ("exceeds 10000 bytes", vec![entry(Regular, "a", "", 6000), entry(Regular, "b", "", 6000)]),
        ("more than 10 entries", vec![entry(Regular, &"a/".repeat(11), "", 0)]),
        ("metadata is too large", vec![entry(GNULongName, "a", "", 10 << 30)]),
        ("truncated", vec![entry(Regular, "a", "", 2000)[..1024].to_vec()]),
    ];
    for (index, (reason, entries)) in cases.iter().enumerate() {
        let error = agent.install(&index.to_string(), &gzip(entries)).await;
        assert!(error.contains(reason), "case {index}: {error}");
        assert_eq!(fs::read(&file).unwrap(), b"xxx");
        assert_eq!((fs::read_dir(root.join("app")).unwrap().count(), outside.exists()), (3, false));
    }
}
