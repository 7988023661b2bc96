//! What a backup reads and stores when files change, also while it runs.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;

use restic::{Id, Source};

use crate::fixture::{Fixture, describe, restore, sh};

const DATABASE: &str = r"printf 'SQLite format 3\0' > app.db; echo log > app.db-wal; echo index > app.db-shm";

#[test]
fn only_changed_files_are_read_and_stored_even_after_the_volume_has_moved() {
    let mut fixture = Fixture::new("");
    (0..20).for_each(|index| fixture.write_random(&index.to_string(), 20_000, index));
    fixture.write_random("large", 1 << 20, 20);
    let (first, read) = fixture.try_back_up(Source::new(&fixture.volume), None).unwrap();
    assert_eq!(read, first.total_bytes);
    let moved = fixture.volume.with_file_name("moved");
    fs::rename(&fixture.volume, &moved).unwrap();
    fixture.volume = moved;
    fixture.write_random("3", 20_000, 21);
    let (second, read) = fixture.try_back_up(Source::new(&fixture.volume), Some(first.id)).unwrap();
    assert_eq!(read, 20_000);
    assert!((20_000..30_000).contains(&second.added_bytes), "{second:?}");
    assert_eq!(describe(restore(&fixture.repository(), &second.id).path()), describe(&fixture.volume));
    assert_eq!(fixture.repository().snapshots().unwrap().len(), 2);
}

#[test]
fn a_restored_volume_is_read_once_and_none_of_its_data_is_stored_again() {
    let fixture = Fixture::new("");
    fixture.write_random("small", 100_000, 1);
    fixture.write_random("large", 600_000, 2);
    let first = fixture.back_up(None);
    let restored = restore(&fixture.repository(), &first.id);
    let source = Source::new(restored.path().canonicalize().unwrap());
    let (second, read) = fixture.try_back_up(source.clone(), Some(first.id)).unwrap();
    assert_eq!(read, first.total_bytes);
    assert!(second.added_bytes < 10_000, "{second:?}");
    assert_eq!(describe(restore(&fixture.repository(), &second.id).path()), describe(&fixture.volume));
    assert_eq!(fixture.try_back_up(source, Some(second.id)).unwrap().1, 0);
}

#[test]
fn a_change_that_keeps_the_size_and_the_time_is_seen() {
    let fixture = Fixture::new("echo old > a; touch -d @1700000000 a");
    let first = fixture.back_up(None);
    sh(&fixture.volume, "echo new > a; touch -d @1700000000 a");
    let second = fixture.back_up(Some(first.id));
    assert_eq!(sh(restore(&fixture.repository(), &second.id).path(), "cat a"), "new\n");
}

#[test]
fn a_missing_parent_counts_as_none_and_nothing_is_stored_twice() {
    let fixture = Fixture::new("");
    fixture.write_random("a", 100_000, 1);
    fixture.back_up(None);
    assert!(fixture.back_up(Some(Id::of(b"gone"))).added_bytes < 5_000);
}

/// Copies a database with its log, after `before` has run on the volume.
fn live(fixture: &Fixture, before: impl Fn(&Path) -> io::Result<()> + Send + Sync + 'static) -> Source {
    let volume = fixture.volume.clone();
    let copy = move |path: &Path| -> io::Result<Vec<(&'static str, File)>> {
        before(&volume)?;
        Ok(vec![("", File::open(path)?), ("-wal", File::open(volume.join("app.db-wal"))?)])
    };
    Source { copy_sqlite: Some(Arc::new(copy)), ..Source::new(&fixture.volume) }
}

#[test]
fn a_live_sqlite_database_is_always_copied() {
    let fixture = Fixture::new(&format!("{DATABASE}; touch app.db-2"));
    let (first, _) = fixture.try_back_up(live(&fixture, |_| Ok(())), None).unwrap();
    let writing = live(&fixture, |volume| fs::write(volume.join("app.db-wal"), "new\n"));
    let (second, read) = fixture.try_back_up(writing, Some(first.id)).unwrap();
    assert_eq!(read, 20);
    let restored = restore(&fixture.repository(), &second.id);
    assert_eq!(sh(restored.path(), "LC_ALL=C ls; cat app.db-wal"), "app.db\napp.db-2\napp.db-wal\nnew\n");
}

#[test]
fn a_file_that_vanishes_is_left_out() {
    let fixture = Fixture::new(DATABASE);
    let (first, _) = fixture.try_back_up(live(&fixture, |_| Ok(())), None).unwrap();
    sh(&fixture.volume, "mkdir gone; touch gone/file kept");
    let removing = live(&fixture, |volume| fs::remove_dir_all(volume.join("gone")));
    let (second, _) = fixture.try_back_up(removing, Some(first.id)).unwrap();
    assert_eq!(
        sh(restore(&fixture.repository(), &second.id).path(), "LC_ALL=C ls"),
        "app.db\napp.db-wal\nkept\n"
    );
}

#[test]
fn a_file_that_cannot_be_opened_or_read_fails_the_backup() {
    let fixture = Fixture::new(DATABASE);
    let unopenable = live(&fixture, |_| Err(io::ErrorKind::NotFound.into()));
    let write_only = |path: &Path| File::options().write(true).open(path).map(|file| vec![("", file)]);
    let unreadable = Source { copy_sqlite: Some(Arc::new(write_only)), ..Source::new(&fixture.volume) };
    for source in [unopenable, unreadable] {
        let error = fixture.try_back_up(source, None).unwrap_err().to_string();
        assert!(error.starts_with("app.db: "), "{error}");
    }
    assert!(fixture.repository().snapshots().unwrap().is_empty());
}
