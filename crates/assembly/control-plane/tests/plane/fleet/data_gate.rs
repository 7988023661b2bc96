//! What a change does to sampled data leads its plan, makes Git wait, and is expected by the telemetry gate.

use serde_json::{Value, json};
use testkit::Operator;

use super::configs::{GOOD, assign, config, revise};
use super::first_admin;
use super::offers::until_state;
use super::rollout_gates::{apply, poller};
use super::samples::{logs, supervising, take};
use crate::fixture::{PASSWORD, TestServer, simulate, uid};
use crate::git_sources::{Repository, assert_outcome, set_source, sync};
use crate::hosting::hosts::Api;

const FILTERED: &str = "receivers: {otlp: {}}\nprocessors: {filter: {}}\n";
const EFFECT: &str = "drops 100 % of error logs for otlp";

fn preview(revision: u32) -> Value {
    json!({ "config": "web", "revision": revision, "selector": "", "assignment": "1" })
}

#[tokio::test]
async fn a_drop_leads_the_plan_and_only_its_own_rollout_expects_it() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (operator, sample) = (first_admin(&server).await, logs(&["a", "b"]));
    let (mut agent, mut other) = (poller(&server, 1, &[]).await, poller(&server, 2, &[]).await);
    config(&operator, GOOD).await;
    let id = assign(&operator, json!({})).await;
    apply(&mut agent).await;
    apply(&mut other).await;
    until_state(&operator, &format!("/assignments/{id}"), "done").await;
    revise(&operator, FILTERED).await;
    let impact = &operator.call_ok("POST", "/assignments/preview", preview(2)).await["impact"];
    assert_eq!(impact["effects"], json!([]), "there is no sample");
    assert!(impact["data_notes"][0].as_str().unwrap().starts_with("Not compared"), "{impact}");

    take(&operator, &mut agent, 1, &sample).await;
    let planned =
        supervising(&mut agent, &sample, operator.call_ok("POST", "/assignments/preview", preview(2))).await;
    let effect = &planned["impact"]["effects"][0];
    assert_eq!(
        json!([effect["kind"], effect["detail"], effect["agents"]]),
        json!(["dropped records", EFFECT, 2])
    );
    let (path, pin) =
        (format!("/agents/{}/config/preview", uid(1)), json!({ "config": "web", "revision": 2 }));
    let pinned = supervising(&mut agent, &sample, operator.call_ok("POST", &path, pin)).await;
    assert_eq!(pinned["effects"][0]["detail"], EFFECT);

    operator.call_ok("POST", "/users", json!({ "name": "ro", "role": "viewer", "password": PASSWORD })).await;
    let viewer = Operator::log_in(server.console, "ro", PASSWORD).await;
    let seen = viewer.call_ok("POST", "/assignments/preview", preview(2)).await;
    assert_eq!(seen["impact"]["effects"], json!([]), "samples need the operator role");

    revise(&operator, "receivers: {otlp: {}}\nprocessors: {poison: {}}\n").await;
    let failed =
        supervising(&mut agent, &sample, operator.call_ok("POST", "/assignments/preview", preview(3))).await;
    assert!(failed["impact"]["data_notes"][0].as_str().unwrap().contains("was not compared"), "{failed}");
    revise(&operator, "receivers: {otlp: {}}\nprocessors: {batch: {}}\n").await;
    for (revision, accepted) in [(2, json!({ "logs": 100 })), (4, json!({}))] {
        let start = operator.call_ok("POST", "/assignments/1/revision", json!({ "revision": revision }));
        let started = supervising(&mut agent, &sample, start).await;
        assert_eq!(started["stage"].get("accepted_drop").unwrap_or(&json!({})), &accepted, "{started}");
    }
}

#[tokio::test]
async fn a_commit_that_drops_data_waits_for_approval() {
    simulate();
    let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
    let server = TestServer::start(dir.path()).await;
    let (operator, api, sample) = (first_admin(&server).await, Api::admin(&server).await, logs(&["a"]));
    let manifest =
        "configs: {web: {files: [web.yaml], assignments: [{selector: host.name, batch_percent: 100}]}}";
    let commit = repository.commit(&[("app/muster.yaml", manifest), ("app/web.yaml", GOOD)]);
    set_source(&api, &repository, "configs").await;
    assert_outcome(&api, &commit, "synced", "").await;
    let mut agent = poller(&server, 1, &[]).await;
    take(&operator, &mut agent, 1, &sample).await;

    let commit = repository.commit(&[("app/web.yaml", FILTERED)]);
    supervising(&mut agent, &sample, sync(&api, &commit, "waiting", EFFECT)).await;
    assert_eq!(operator.call_ok("GET", "/assignments/1", Value::Null).await["revision"], 1);
    let release = operator.call_ok("POST", "/holds/source:shop/release", json!({ "effects": [EFFECT] }));
    supervising(&mut agent, &sample, release).await;
    let started = operator.poll_until("the rollout", "/assignments/1", |it| it["revision"] == 2);
    assert_eq!(
        supervising(&mut agent, &sample, started).await["stage"]["accepted_drop"],
        json!({ "logs": 100 })
    );
    server.stop().await;
}
