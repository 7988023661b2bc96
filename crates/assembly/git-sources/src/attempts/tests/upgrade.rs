//! What the migration makes of the status that a source had before it had attempts.

use hosting_model::hosting::RiskKind;
use hosting_model::states::{SourcePhase, SourceState};
use model::RunningTime;
use serde_json::{Value, json};
use store::sql::Connection;

use crate::attempts::machine::{Event, Rules, next};
use crate::attempts::{Attempts, Stage, Watched};

const MIGRATION: &str = include_str!("../../../../../base/store/migrations/0064_source_attempts.sql");

fn migrate(status: &Value) -> Attempts {
    let (conn, status) = (Connection::in_memory().unwrap(), status.to_string());
    conn.execute_batch("CREATE TABLE git_source (name TEXT PRIMARY KEY, settings TEXT, status TEXT)")
        .unwrap();
    conn.execute("INSERT INTO git_source VALUES ('shop', '{}', ?1)", [&status]).unwrap();
    conn.execute_batch(MIGRATION).unwrap();
    let mut select = conn.prepare_cached("SELECT document FROM source_attempt ORDER BY number").unwrap();
    let rows: Vec<String> = select.query_map([], |row| row.get(0)).unwrap().map(Result::unwrap).collect();
    Attempts::parse(&status, &rows).unwrap()
}

/// A status of the last release, whose commit `c` follows `a` and `b`.
fn status(fields: &Value) -> Value {
    let mut status = json!({
        "state": null, "branch": "main", "commit": "c", "subject": "Say \"hi\" -- twice", "synced_commit": "b",
        "replaced_commit": "a", "reasons": [], "risks": [], "warnings": ["careful"], "retry": false,
        "unreachable": null, "deployment": null, "assignments": [], "waiting_since": null, "exceeds_scope": false,
        "services": { "commit": "b", "deployment": "2" }, "configs": {}, "step": null, "culprit": null, "ci": null,
        "variables": "hash", "builds": [], "approved_removals": [], "is_repeated": false,
    });
    status.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    status
}

#[test]
fn every_state_keeps_its_phase_its_reasons_and_whether_it_is_retried() {
    use {SourcePhase as Phase, SourceState as State};
    let risks = json!([RiskKind::UncheckedCommit.to(&["c"], "why".to_owned())]);
    let waiting = |ci: Value| json!({ "state": "waiting", "risks": risks, "reasons": ["why"], "ci": ci });
    let ci = |state| waiting(json!({ "state": state, "since": 5, "checks": [], "is_waived": false }));
    let failed = |key: &str, value: Value| json!({ "state": "failed", "reasons": ["why"], key: value });
    let rolled_back =
        json!({ "state": "failed", "reasons": ["why"], "deployment": "3", "step": "rolled back" });
    for (fields, state, is_retried) in [
        (json!({}), (State::Syncing, Phase::Fetching), false),
        (json!({ "step": "building" }), (State::Syncing, Phase::Building), false),
        (ci("running"), (State::Syncing, Phase::WaitingForCi), true),
        (ci("overdue"), (State::Waiting, Phase::WaitingForCi), true),
        (ci("failed"), (State::Waiting, Phase::CiFailed), true),
        (ci("cleared"), (State::Waiting, Phase::WaitingForApproval), false),
        (waiting(Value::Null), (State::Waiting, Phase::WaitingForApproval), false),
        (json!({ "state": "deploying", "deployment": "3" }), (State::Deploying, Phase::Deploying), false),
        (json!({ "state": "synced" }), (State::Synced, Phase::Synced), false),
        (failed("retry", json!(false)), (State::Failed, Phase::Failed), false),
        (failed("retry", json!(true)), (State::Failed, Phase::Failed), true),
        (failed("deployment", json!("3")), (State::Failed, Phase::Failed), false),
        (failed("assignments", json!([["7", 2]])), (State::Failed, Phase::Failed), false),
        (rolled_back, (State::Failed, Phase::RolledBack), false),
        (json!({ "state": "superseded", "reasons": ["why"] }), (State::Superseded, Phase::Superseded), false),
    ] {
        let old = status(&fields);
        let attempts = migrate(&old);
        let attempt = &attempts.current;
        assert_eq!((attempt.state(), attempt.is_retried()), (state, is_retried), "{fields}");
        assert_eq!(json!(attempt.reasons()), old["reasons"], "{fields}");
        assert_eq!(json!(attempts.synced_commit()), "b", "{fields}");
        for key in ["commit", "branch", "subject", "warnings", "deployment", "assignments", "variables", "ci"]
        {
            assert_eq!(json!(attempt)[key], old[key], "{key} of {fields}");
        }
        assert_eq!(attempts.watched(false).is_some(), attempt.was_applied() && state.0 != State::Synced);
    }
}

#[test]
fn a_question_and_the_approvals_that_outlast_a_commit_are_kept() {
    let [asked, secret, removal] =
        [RiskKind::OutsideScope, RiskKind::SecretInImage, RiskKind::RemovedService]
            .map(|kind| kind.to(&["web"], "why".to_owned()));
    let mut attempts = migrate(&status(&json!({
        "state": "waiting", "risks": [asked], "waiting_since": 5, "exceeds_scope": true, "builds": ["tsk_1"],
        "approved_secrets": [secret], "approved_removals": [removal],
    })));
    let question = attempts.current.question().unwrap().clone();
    assert_eq!((question.waiting_since, question.exceeds_scope), (Some(RunningTime(5)), true));
    assert!(asked.is_among(&question.risks) && !attempts.approves(&asked));
    attempts.restart();
    assert!(attempts.approves(&secret) && removal.is_among(attempts.approved_removals()));
    assert_eq!(attempts.builds, ["tsk_1"]);
}

#[test]
fn a_deployment_that_fails_after_the_upgrade_gives_back_the_commit_before_it() {
    // The synced commit has started the deployment, or has changed nothing since.
    for deployment in [json!("2"), Value::Null] {
        let mut attempts =
            migrate(&status(&json!({ "state": "synced", "commit": "b", "deployment": deployment })));
        assert_eq!(attempts.watched(false), Some(Watched::Deployment("2".to_owned())));
        let stage = Stage::Failed { reasons: Vec::new(), culprit: None, is_rolled_back: true };
        let event = Event::Observed { stage, deployment: Some("2".to_owned()), is_paused: false };
        next(&mut attempts, event, &Rules::default(), RunningTime(0));
        assert_eq!(json!(attempts.synced_commit()), "a");
    }
}

#[test]
fn the_statuses_of_the_first_releases_open() {
    assert_eq!(migrate(&json!({})), Attempts::default());
    let mut first = json!({
        "state": "synced", "commit": "a", "subject": "One", "synced_commit": "a", "reasons": [], "warnings": [],
        "retry": false, "unreachable": null, "deployment": null, "assignments": [["5", 1]], "uploads": [],
    });
    let mut attempts = migrate(&first);
    assert!(attempts.runs() && *attempts.current.stage() == Stage::Synced);
    attempts.restart();
    assert_eq!(json!(attempts.configs.offered), json!({ "5": 1 }));

    // It has only the sentences of what it waits for, so it is planned again.
    first["state"] = "waiting".into();
    first["reasons"] = json!(["web is removed"]);
    assert_eq!(*migrate(&first).current.stage(), Stage::default());
}
