//! Ends a backup and a prune at each call of their storage. Every snapshot that is listed must still restore.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use restic::{Id, Repository, Source};

use crate::fixture::{Faulty, Fixture, describe, open, restore};

/// Three snapshots that share a file, and what each of them holds.
fn history() -> (Fixture, Vec<(Id, String)>) {
    let fixture = Fixture::new("mkdir a");
    fixture.write_random("a/kept", 30_000, 0);
    let mut snapshots: Vec<(Id, String)> = Vec::new();
    for seed in 1..=3 {
        fixture.write_random("a/changing", 100_000, seed);
        let id = fixture.back_up(snapshots.last().map(|(id, _)| *id)).id;
        snapshots.push((id, describe(&fixture.volume)));
    }
    (fixture, snapshots)
}

fn assert_restores(repository: &Repository, expected: &BTreeMap<Id, String>, newest: &str) {
    let listed = repository.snapshots().unwrap();
    assert!(expected.keys().all(|id| listed.contains(id)));
    for id in listed {
        repository.snapshot(&id).unwrap().check().unwrap();
        assert_eq!(
            describe(restore(repository, &id).path()),
            expected.get(&id).map_or(newest, String::as_str)
        );
    }
}

/// Returns how many calls the whole operation makes.
fn interrupt(
    fixture: &Fixture,
    expected: &BTreeMap<Id, String>,
    operation: impl Fn(&Repository) -> io::Result<()>,
) -> usize {
    let newest = describe(&fixture.volume);
    let mut limit = 0;
    loop {
        let storage = Faulty::new(&fixture.storage, limit);
        let result = open(storage.clone()).and_then(|repository| operation(&repository));
        assert_eq!(result.is_err(), storage.has_failed(), "at call {limit}: {result:?}");
        let survivor = open(Arc::new(storage.objects.clone())).unwrap();
        assert_restores(&survivor, expected, &newest);
        // What the interruption has left behind misleads neither the next backup nor the next prune.
        survivor.backup(Source::new(&fixture.volume), None, "next").unwrap();
        survivor.prune().unwrap();
        assert_restores(&survivor, expected, &newest);
        if result.is_ok() {
            return limit;
        }
        limit += 1;
    }
}

#[test]
fn an_interrupted_backup_harms_no_snapshot() {
    let (fixture, snapshots) = history();
    fixture.write_random("a/changing", 100_000, 4);
    let parent = snapshots[2].0;
    let backup =
        |repository: &Repository| repository.backup(Source::new(&fixture.volume), Some(parent), "").map(drop);
    assert!(interrupt(&fixture, &snapshots.into_iter().collect(), backup) > 8);
}

#[test]
fn an_interrupted_prune_harms_no_snapshot() {
    let (fixture, mut snapshots) = history();
    fixture.repository().forget(&[snapshots.remove(0).0]).unwrap();
    assert!(interrupt(&fixture, &snapshots.into_iter().collect(), Repository::prune) > 12);
}

#[test]
fn a_prune_frees_the_space_of_forgotten_snapshots_at_once() {
    let (fixture, snapshots) = history();
    assert!(fixture.stored_bytes() > 330_000);
    let repository = fixture.repository();
    repository.forget(&[snapshots[0].0, snapshots[1].0]).unwrap();
    repository.prune().unwrap();
    assert!(fixture.stored_bytes() < 140_000);
    assert_eq!(describe(restore(&repository, &snapshots[2].0).path()), snapshots[2].1);
    repository.forget(&[snapshots[2].0]).unwrap();
    repository.prune().unwrap();
    assert_eq!(fixture.stored_bytes(), 0);
}
