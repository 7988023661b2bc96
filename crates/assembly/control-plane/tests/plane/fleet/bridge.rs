//! The Kubernetes OpAMP Bridge deletes every resource that an offer omits. No change may delete a resource unless an
//! operator asked for it.

mod layers;
mod resources;
mod sequences;
mod sim;

use opamp_proto::wire::AgentCapabilities as Bit;
use serde_json::{Value, json};
use testkit::{Operator, until_some};

use self::sim::{Bridge, MANAGED, REPORTING, resource};
use super::configs::{GOOD, assign, config};
use super::rollout_gates::poller;
use crate::fixture::{TestServer, simulate};
use crate::fleet::{first_admin, operator as log_in};

const RESOURCE_NAMES: [&str; 3] = ["ns/a", "ns/b", "ns/c"];
const UNTOUCHED: &str = "ns/a=original ns/b=original ns/c=original";
const ASSIGNMENT: &str = "/assignments/1";

/// Builds files from space-separated `NAMESPACE/NAME=IMAGE` entries. The image `delete` deletes the resource.
fn files(images: &str) -> Value {
    let file = |entry: &str| match entry.split_once('=').unwrap() {
        (name, "delete") => json!({ "name": name, "body": "$patch: delete\n" }),
        (name, image) => json!({ "name": name, "body": resource(MANAGED, image).to_string() }),
    };
    images.split(' ').map(file).collect()
}

/// A server with the configuration `web` in these revisions, and a connected Bridge with three resources.
async fn start(dir: &tempfile::TempDir, revisions: &[&str]) -> (TestServer, Operator, Bridge) {
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    for (index, images) in revisions.iter().enumerate() {
        match index {
            0 => operator.call_ok("POST", "/configs", json!({ "name": "web", "files": files(images) })).await,
            _ => operator.call_ok("POST", "/configs/web/revisions", json!({ "files": files(images) })).await,
        };
    }
    let mut bridge = Bridge::new(&server, &RESOURCE_NAMES);
    bridge.poll().await;
    (server, operator, bridge)
}

/// Polls the Bridge until the API response at `path` satisfies `condition`.
async fn until(
    operator: &Operator,
    bridge: &mut Bridge,
    path: &str,
    condition: impl Fn(&Value) -> bool,
) -> Value {
    until_some(path, async || {
        bridge.poll().await;
        Some(operator.call_ok("GET", path, Value::Null).await).filter(&condition)
    })
    .await
}

/// Polls the Bridge until its configuration has this state and reason.
async fn until_config(operator: &Operator, bridge: &mut Bridge, state: &str, reason: &str) {
    let condition = |agent: &Value| {
        agent["config"]["state"] == state
            && agent["config"]["reason"].as_str().unwrap_or_default().contains(reason)
    };
    until(operator, bridge, &bridge.path(), condition).await;
}

async fn until_state(operator: &Operator, bridge: &mut Bridge, path: &str, state: &str) {
    until(operator, bridge, path, |assignment| assignment["state"] == state).await;
}

fn deletions(impact: &Value) -> Vec<&str> {
    impact["deleted_resources"]["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it["detail"].as_str().unwrap())
        .collect()
}

fn with_rollback(revision: u32) -> Value {
    json!({ "revision": revision, "strategy": { "on_failure": "rollback", "soak_seconds": 3600 } })
}

#[tokio::test]
async fn a_revision_changes_only_the_resources_that_it_names() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let (_server, operator, mut bridge) = start(&dir, &["ns/a=one"]).await;
    // These changes are not in the effective configuration that the server has.
    bridge.cluster.insert("ns/b".into(), resource(MANAGED, "edited"));
    bridge.cluster.insert("ns/watched".into(), resource(REPORTING, "theirs"));
    bridge.cluster.remove("ns/c");
    assign(&operator, json!({})).await;
    until_config(&operator, &mut bridge, "in sync", "").await;
    assert_eq!((bridge.images().as_str(), bridge.offers), ("ns/a=one ns/b=edited ns/watched=theirs", 1));
    let path = bridge.path();
    until(&operator, &mut bridge, &path, |agent| agent["drift"] == json!([])).await;

    bridge.cluster.insert("ns/d".into(), resource(MANAGED, "fourth"));
    bridge.restart();
    until_config(&operator, &mut bridge, "in sync", "").await;
    assert_eq!(bridge.images(), "ns/a=one ns/b=edited ns/d=fourth ns/watched=theirs");
}

#[tokio::test]
async fn websocket_bridge_is_asked_for_resources_before_offer() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let (server, operator, mut bridge) = start(&dir, &["ns/a=one"]).await;
    let mut socket = server.websocket().await;
    bridge.restart();
    let response = socket.round_trip(&bridge.report()).await;
    bridge.receive(response);
    bridge.cluster.insert("ns/b".into(), resource(MANAGED, "edited"));
    operator.call_ok("PUT", &format!("{}/config", bridge.path()), json!({ "config": "web" })).await;
    bridge.receive(testkit::with_deadline("the request", socket.wait()).await.unwrap().message());
    assert_eq!(bridge.offers, 0);
    let response = socket.round_trip(&bridge.report()).await;
    bridge.receive(response);
    assert_eq!(bridge.images(), "ns/a=one ns/b=edited ns/c=original");
}

#[tokio::test]
async fn offer_keeps_resources_created_by_unacknowledged_offer() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let (_server, operator, mut bridge) = start(&dir, &["ns/new=one", "ns/a=two"]).await;
    let mut in_flight = Vec::new();
    for revision in [1, 2] {
        let pin = json!({ "config": "web", "revision": revision });
        operator.call_ok("PUT", &format!("{}/config", bridge.path()), pin).await;
        bridge.poll().await;
        in_flight.push(bridge.exchange().await);
    }
    in_flight.into_iter().for_each(|response| bridge.receive(response));
    assert_eq!(bridge.images(), "ns/a=two ns/b=original ns/c=original ns/new=one");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bridge_is_never_offered_a_plain_collector_file() {
    let dir = tempfile::tempdir().unwrap();
    let (server, operator, mut bridge) = start(&dir, &[]).await;
    config(&operator, GOOD).await;
    let request = json!({ "config": "web", "selector": "" });
    let preview = until_some("the Bridge in the preview", async || {
        let preview = operator.call_ok("POST", "/assignments/preview", request.clone()).await;
        Some(preview).filter(|it| it["impact"]["withheld"]["total"] == 1)
    })
    .await;
    assert_eq!(json!([preview["gets"], preview["incapable"]]), json!([0, 1]));
    assign(&operator, json!({})).await;
    until_config(&operator, &mut bridge, "not configurable", "\"collector.yaml\" is not one").await;
    operator.call_ok("PUT", &format!("{}/config", bridge.path()), json!({ "config": "web" })).await;
    bridge.poll().await;

    // After a server restart, the Bridge's first message has no description.
    let password = server.first_start.admin_password.clone().unwrap();
    server.stop().await;
    let server = TestServer::start(dir.path()).await;
    let operator = log_in(&server, &password).await;
    bridge.address = server.opamp;
    bridge.capabilities &= !(Bit::ReportsRemoteConfig as u64);
    until_config(&operator, &mut bridge, "not configurable", "").await;
    bridge.restart();
    until_config(&operator, &mut bridge, "not configurable", "").await;
    operator.call_ok("DELETE", "/assignments/1?clear=true", Value::Null).await;
    until(&operator, &mut bridge, "/assignments", |all| all["total"] == 0).await;
    assert_eq!((bridge.images().as_str(), bridge.offers), (UNTOUCHED, 0));
}

#[tokio::test]
async fn a_collector_is_never_offered_kubernetes_resources() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let (server, operator, mut bridge) = start(&dir, &["ns/a=one"]).await;
    let mut collector = poller(&server, 1, &[]).await;
    assign(&operator, json!({})).await;
    assert_eq!(collector.poll().await.remote_config, None);
    until_state(&operator, &mut bridge, ASSIGNMENT, "done").await;
    let agent = operator.call_ok("GET", &format!("/agents/{}", crate::fixture::uid(1)), Value::Null).await;
    assert_eq!(agent["config"]["state"], "not configurable");
}

#[tokio::test]
async fn nothing_is_offered_while_the_resources_of_a_bridge_are_not_known() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let (_server, operator, mut bridge) = start(&dir, &["ns/a=one"]).await;
    bridge.stale = Some(bridge.cluster.clone());
    bridge.cluster.insert("ns/d".into(), resource(MANAGED, "fourth"));
    assign(&operator, json!({})).await;
    until_config(&operator, &mut bridge, "offered", "lists ns/d in its health").await;
    bridge.stale = None;
    bridge.capabilities ^= Bit::ReportsEffectiveConfig as u64;
    until_config(&operator, &mut bridge, "not configurable", "ReportsEffectiveConfig").await;
    assert_eq!(bridge.offers, 0);
    bridge.capabilities ^= Bit::ReportsEffectiveConfig as u64;
    until_config(&operator, &mut bridge, "in sync", "").await;
    assert_eq!(bridge.images(), "ns/a=one ns/b=original ns/c=original ns/d=fourth");
}

#[tokio::test]
async fn a_first_rollout_that_fails_restores_the_resources_with_their_secrets() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let (_server, operator, mut bridge) = start(&dir, &["ns/a=one ns/b=typo ns/c=delete ns/new=one"]).await;
    // The value is "original", so the stored effective configuration has a reference in its place.
    operator.call_ok("PUT", "/config-secrets/image", json!({ "content": "b3JpZ2luYWw=" })).await;
    // This assignment takes over after the rollback, and has no resources for a Bridge.
    operator
        .call_ok("POST", "/configs", json!({ "name": "plain", "files": super::configs::file(GOOD) }))
        .await;
    assign(&operator, json!({ "config": "plain", "priority": -1 })).await;
    assign(&operator, with_rollback(1)).await;
    until_state(&operator, &mut bridge, "/assignments/2", "rolled back").await;
    assert_eq!(bridge.images(), format!("{UNTOUCHED} ns/new=one"));
    assert_eq!((bridge.deleted, bridge.offers), (vec!["ns/c".to_owned()], 2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rollback_restores_a_resource_that_the_older_revision_does_not_name() {
    let dir = tempfile::tempdir().unwrap();
    let (server, operator, mut bridge) =
        start(&dir, &["ns/a=one", "ns/a=two ns/b=two", "ns/b=three ns/c=three"]).await;
    assign(&operator, json!({ "revision": 1 })).await;
    for revision in [2, 3] {
        until_config(&operator, &mut bridge, "in sync", "").await;
        operator.call_ok("POST", "/assignments/1/revision", json!({ "revision": revision })).await;
    }
    until_config(&operator, &mut bridge, "in sync", "").await;
    assert_eq!(bridge.images(), "ns/a=two ns/b=three ns/c=three");
    let password = server.first_start.admin_password.clone().unwrap();
    server.stop().await;
    let server = TestServer::start(dir.path()).await;
    let operator = log_in(&server, &password).await;
    bridge.address = server.opamp;
    operator.call_ok("POST", "/assignments/1/revision", json!({ "revision": 1 })).await;
    until_config(&operator, &mut bridge, "in sync", "").await;
    assert_eq!(bridge.images(), "ns/a=one ns/b=original ns/c=original");
}

#[tokio::test]
async fn each_plan_lists_the_resources_that_are_then_deleted() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let (_server, operator, mut bridge) = start(&dir, &["ns/a=one ns/b=delete"]).await;
    let request = json!({ "config": "web", "selector": "" });
    until_some("the Bridge in the preview", async || {
        let preview = operator.call_ok("POST", "/assignments/preview", request.clone()).await;
        (deletions(&preview["impact"]) == ["ns/b"]).then_some(())
    })
    .await;
    let pin = operator
        .call_ok("POST", &format!("{}/config/preview", bridge.path()), json!({ "config": "web" }))
        .await;
    assert_eq!(deletions(&pin), ["ns/b"]);
    assign(&operator, json!({})).await;
    until_config(&operator, &mut bridge, "in sync", "").await;
    assert_eq!(bridge.deleted, ["ns/b"]);

    assert_eq!(
        deletions(&operator.call_ok("GET", "/assignments/1/clear-preview", Value::Null).await),
        ["ns/a"]
    );
    operator.call_ok("DELETE", "/assignments/1?clear=true", Value::Null).await;
    until(&operator, &mut bridge, "/assignments", |all| all["total"] == 0).await;
    assert_eq!(bridge.images(), "ns/c=original");
}
