//! What a snapshot keeps of files, and the ways to get them back.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use restic::{Control, Descent, EntryKind, Key, Kind, Repository, Source, Storage};

use crate::fixture::{Faulty, Fixture, KEY, describe, open, restore, sh};

const ODD_FILES: &str = r#"long=$(printf %0120d 7); mkdir -p "a b/$long" empty; echo one > "a b/$long/$long"
    ln "a b/$long/$long" hard; ln -s /etc/passwd outside; ln -s "a b/$long/$long" long; ln -s ./a//b/ odd
    mkfifo -m 640 fifo; echo two > "$(printf 'caf\351\nx')"; echo three > 'q"\n'; touch zero; chmod 4751 hard
    echo start > sparse; truncate -s 20M sparse; echo end >> sparse; truncate -s 2M hole; chmod 1750 .
    find . -exec touch -h -d @1700000000 {} +"#;

#[test]
fn a_volume_is_restored_exactly_and_keeps_its_holes() {
    let fixture = Fixture::new(ODD_FILES);
    sh(&fixture.volume, "touch -d @1700000000.123456789 zero; touch -d @-1.5 hole");
    fixture.write_random("large", 9 << 20, 1);
    let summary = fixture.back_up(None);
    assert_eq!((summary.files, summary.directories), (12, 3));
    let restored = restore(&fixture.repository(), &summary.id);
    assert_eq!(describe(restored.path()), describe(&fixture.volume));
    assert!(restored.path().join("sparse").metadata().unwrap().blocks() < 2048);
    let inventory = fixture.repository().snapshot(&summary.id).unwrap().inventory().unwrap();
    assert_eq!((inventory.files, inventory.directories, inventory.total_bytes), (12, 3, summary.total_bytes));
}

#[test]
fn gnu_tar_extracts_the_archive_of_a_snapshot() {
    let fixture = Fixture::new(ODD_FILES);
    let snapshot = fixture.repository().snapshot(&fixture.back_up(None).id).unwrap();
    let mut archive = tempfile::NamedTempFile::new().unwrap();
    snapshot.write_tar(Path::new(""), &mut archive).unwrap();
    let extracted = tempfile::tempdir().unwrap();
    sh(extracted.path(), &format!("tar -xpf {} --delay-directory-restore", archive.path().display()));
    assert_eq!(describe(extracted.path()), describe(&fixture.volume));
}

#[test]
fn extended_attributes_and_acls_are_restored_and_not_inherited() {
    let fixture = Fixture::new("mkdir shared; touch shared/plain a; mkfifo fifo");
    let entries: [(u16, u16, u32); 5] = [(1, 7, !0), (2, 5, 10), (4, 5, !0), (16, 5, !0), (32, 0, !0)];
    let mut acl = vec![2, 0, 0, 0];
    for (tag, rights, id) in entries {
        acl.extend([&tag.to_le_bytes()[..], &rights.to_le_bytes(), &id.to_le_bytes()].concat());
    }
    for (path, name, value) in [
        (".", "user.root", &b""[..]),
        ("a", "user.a=b", &b"\0\n\xff"[..]),
        ("fifo", "system.posix_acl_access", &acl[..]),
        ("shared", "system.posix_acl_default", &acl[..]),
    ] {
        rustix::fs::setxattr(fixture.volume.join(path), name, value, rustix::fs::XattrFlags::empty())
            .unwrap();
    }
    let summary = fixture.back_up(None);
    assert!(summary.has_xattrs);
    let restored = restore(&fixture.repository(), &summary.id);
    for path in [".", "a", "fifo", "shared", "shared/plain"] {
        let read = |root: &Path| restic::xattrs::read(&root.join(path)).unwrap();
        assert_eq!(read(restored.path()), read(&fixture.volume), "{path}");
    }
}

#[test]
fn one_file_is_listed_read_and_restored() {
    let fixture = Fixture::new("mkdir -p a/b c; echo one > a/b/one; echo two > a/two; ln -s two a/link");
    let snapshot = fixture.repository().snapshot(&fixture.back_up(None).id).unwrap();
    let kinds_in = |directory: &str| {
        let mut kinds = Vec::new();
        let walked = snapshot.walk(Path::new(directory), &mut |_, entry| {
            kinds.push(entry.kind);
            Descent::Skip
        });
        walked.unwrap();
        kinds
    };
    assert_eq!(kinds_in("a"), [EntryKind::Directory, EntryKind::Symlink, EntryKind::File]);
    assert!(kinds_in("c").is_empty());
    let mut content: Vec<u8> = Vec::new();
    snapshot.write_file(Path::new("a/b/one"), &mut content).unwrap();
    assert_eq!(content, b"one\n");
    for path in ["a/three", "a/two/x", "..", "/a"] {
        assert_eq!(snapshot.entry(Path::new(path)).unwrap_err().kind(), ErrorKind::NotFound, "{path}");
    }
    let restored = tempfile::tempdir().unwrap();
    snapshot.restore(restored.path(), &[PathBuf::from("a/b")]).unwrap();
    assert_eq!(sh(restored.path(), "find . | sort"), ".\n./a\n./a/b\n./a/b/one\n");
}

#[test]
fn an_empty_or_missing_source_is_an_empty_snapshot_and_an_unreadable_one_is_an_error() {
    let fixture = Fixture::new("mkdir empty; ln -s loop loop");
    for name in ["empty", "missing"] {
        let (summary, _) = fixture.try_back_up(Source::new(fixture.volume.join(name)), None).unwrap();
        assert_eq!((summary.files, summary.directories), (0, 0));
        assert_eq!(restore(&fixture.repository(), &summary.id).path().read_dir().unwrap().count(), 0);
    }
    assert!(fixture.try_back_up(Source::new(fixture.volume.join("loop")), None).is_err());
}

#[test]
fn a_single_file_keeps_its_name_and_excepted_paths_are_left_out() {
    let fixture = Fixture::new("mkdir -p a/db; touch a/db/x a/kept; echo 1 > data");
    let (single, _) = fixture.try_back_up(Source::new(fixture.volume.join("data")), None).unwrap();
    assert_eq!(fixture.repository().snapshot(&single.id).unwrap().single_file().unwrap().unwrap(), "data");
    assert_eq!(sh(restore(&fixture.repository(), &single.id).path(), "cat data"), "1\n");
    let source = Source { except: vec!["a/db".into()], ..Source::new(&fixture.volume) };
    let (rest, _) = fixture.try_back_up(source, None).unwrap();
    assert_eq!(
        sh(restore(&fixture.repository(), &rest.id).path(), "find . | sort"),
        ".\n./a\n./a/kept\n./data\n"
    );
}

#[test]
fn a_file_that_looks_like_an_empty_tree_survives_a_prune() {
    let fixture = Fixture::new(r#"mkdir empty; echo '{"nodes":[]}' > graph.json"#);
    let id = fixture.back_up(None).id;
    let repository = fixture.repository();
    repository.prune().unwrap();
    assert_eq!(describe(restore(&repository, &id).path()), describe(&fixture.volume));
}

#[test]
fn a_restore_fetches_many_files_with_few_calls() {
    let fixture = Fixture::new(
        "for d in $(seq 30); do mkdir $d; for f in $(seq 20); do echo $d/$f > $d/$f; done; done",
    );
    let id = fixture.back_up(None).id;
    let storage = Faulty::new(&fixture.storage, usize::MAX);
    restore(&open(storage.clone()).unwrap(), &id);
    assert!(storage.calls.load(Ordering::SeqCst) < 15);
}

#[test]
fn a_lost_or_corrupt_pack_fails_a_restore() {
    let fixture = Fixture::new("");
    fixture.write_random("a", 100_000, 1);
    let id = fixture.back_up(None).id;
    let (pack, _) =
        fixture.storage.list(Kind::Pack).unwrap().into_iter().max_by_key(|(_, size)| *size).unwrap();
    let snapshot = || fixture.repository().snapshot(&id).unwrap();
    snapshot().check().and_then(|()| snapshot().verify()).unwrap();
    let mut content = fixture.storage.read(Kind::Pack, &pack).unwrap().to_vec();
    content[500] ^= 1;
    fixture.storage.write(Kind::Pack, &pack, content.into()).unwrap();
    assert!(snapshot().verify().is_err());
    assert!(snapshot().restore(tempfile::tempdir().unwrap().path(), &[]).is_err());
    fixture.storage.remove(Kind::Pack, &pack).unwrap();
    assert!(snapshot().check().unwrap_err().to_string().contains("missing"));
    assert!(snapshot().restore(tempfile::tempdir().unwrap().path(), &[]).is_err());
}

#[test]
fn another_key_opens_nothing_and_a_cancelled_backup_stores_no_snapshot() {
    let fixture = Fixture::new("echo 1 > a");
    let storage: Arc<dyn Storage> = fixture.storage.clone();
    assert!(Repository::open(storage.clone(), &Key::from_bytes([8; 64]), Control::default()).is_err());
    let control = Control::default();
    let repository = Repository::open(storage, &Key::from_bytes(KEY), control.clone()).unwrap();
    control.cancel();
    let error = repository.backup(Source::new(&fixture.volume), None, "test").unwrap_err();
    assert_eq!(error.to_string(), "it was cancelled");
    assert!(repository.snapshots().unwrap().is_empty());
}
