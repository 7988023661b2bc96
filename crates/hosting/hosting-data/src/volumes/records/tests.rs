//! The stored forms of records, and what is derived from them.

use host_proto::task::backup::EMPTY_VOLUME_ERROR;
use serde_json::{Value, json};

use super::*;

#[test]
fn a_quick_backup_is_no_success_of_a_volume_that_goes_to_a_bucket() {
    let quick = BackupRecord {
        is_quick: true,
        target: "server".to_owned(),
        state: BackupState::Succeeded,
        ..BackupRecord::default()
    };
    let to = |target: &str| BackupOptions { target: Some(target.to_owned()), ..BackupOptions::default() };
    assert!(quick.protects_like(&to("server")));
    assert!(!quick.protects_like(&to("offsite")));
}

fn read(stored: &Value) -> BackupRecord {
    serde_json::from_str(&stored.to_string()).unwrap()
}

#[test]
fn an_older_record_found_nothing_only_with_the_exact_error() {
    for (mode, error, found_nothing) in [
        ("stop", Some("cannot archive the volume: it is empty"), true),
        ("stop", Some("cannot archive the volume: queue.db: it is empty"), false),
        ("stop", Some("cannot upload to s3: it is empty"), false),
        ("stop", None, false),
        ("dump", Some("cannot archive the volume: it is empty"), false),
    ] {
        let backup = read(&json!({ "mode": mode, "error": error }));
        assert_eq!(backup.found_nothing(), found_nothing, "{mode}: {error:?}");
        assert_eq!(backup.error().as_deref(), error);
    }
}

#[test]
fn the_stored_kind_of_a_failure_decides_and_not_its_text() {
    let lookalike = BackupFailure::Storage(EMPTY_VOLUME_ERROR.to_owned());
    for (failure, found_nothing) in [(BackupFailure::EmptyVolume, true), (lookalike, false)] {
        let mut stored = json!(BackupRecord { failure: Some(failure), ..BackupRecord::default() });
        assert_eq!(stored["error"], EMPTY_VOLUME_ERROR);
        assert_eq!(read(&stored).found_nothing(), found_nothing);
        stored["error"] = json!("reworded");
        assert_eq!(read(&stored).found_nothing(), found_nothing);
    }
}

#[test]
fn times_and_pairs_keep_their_released_stored_form() {
    let released = json!({
        "task": ["tsk_1", "hst_1"], "point": ["bak_1", 4], "error": null,
        "created_at": 1, "finished_at": 2, "retry_at": 3,
    });
    let stored = json!(read(&released));
    for (field, value) in released.as_object().unwrap() {
        assert_eq!(stored.get(field), Some(value), "{field}");
    }
    let load: DumpLoad = serde_json::from_str(r#"["db","load"]"#).unwrap();
    assert_eq!(load.service, "db");
    assert_eq!(json!(load), json!(["db", "load"]));
}
