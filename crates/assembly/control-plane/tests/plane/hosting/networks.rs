//! Releases keep their own network and volume definitions: network changes are reported and applied in place, and an
//! older release runs as it did regardless of the current files.

use host_proto::desired::{DesiredState, Egress, MountSource};
use reqwest::StatusCode;
use serde_json::json;

use super::hosts::{Api, RunningHost, deploy_ok};
use crate::fixture::{TestServer, simulate};

fn compose_with_back_network(options: &str) -> String {
    format!("services: {{web: {{image: 'web:1', networks: [back]}}}}\nnetworks: {{back: {{{options}}}}}\n")
}

fn egress(state: &DesiredState) -> Vec<(String, Egress)> {
    state.networks.iter().map(|it| (it.id.to_string(), it.egress)).collect()
}

/// Waits until the last desired state sent to the host satisfies `predicate`, and returns it.
async fn wait_for_desired_state(
    host: &RunningHost,
    predicate: impl Fn(&DesiredState) -> bool,
) -> DesiredState {
    testkit::until("a state", || predicate(host.observed.lock().unwrap().last())).await;
    host.observed.lock().unwrap().last().clone()
}

async fn roll_back(api: &Api<'_>, to: u32) {
    let (status, body) = api.call("POST", "/services/shop/web/rollback", Some(json!({ "to": to }))).await;
    assert_eq!(status, StatusCode::CREATED, "{body}");
    let done = api.outcome(&body["id"]).await;
    assert_eq!(done.state, "done", "{done:?}");
}

#[tokio::test]
async fn making_a_network_internal_is_planned_and_applied_without_replacing_replicas() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    deploy_ok(&api, &compose_with_back_network("")).await;
    let before = host.observed.lock().unwrap().last().clone();
    assert_eq!(egress(&before)[0].1, Egress::Allow);

    let files = |options| json!({ "files": [{ "name": "compose.yaml", "text": compose_with_back_network(options) }] });
    let (status, plan) = api.call("POST", "/projects/shop/plan", Some(files("internal: true"))).await;
    assert_eq!(status, StatusCode::OK, "{plan}");
    let expected_line = "    network back becomes internal: outbound traffic is blocked";
    assert_eq!(plan["text"][1], expected_line, "{plan}");
    assert_eq!(plan["services"][0]["update"], "replicas are kept");
    deploy_ok(&api, &compose_with_back_network("internal: true")).await;
    let after = host.observed.lock().unwrap().last().clone();
    assert_eq!(egress(&after), [(egress(&before)[0].0.clone(), Egress::Deny)]);
    assert_eq!(after.replicas[0].replica_id, before.replicas[0].replica_id);
    assert_eq!(after.replicas[0].spec_hash, before.replicas[0].spec_hash);
    let (status, body) = api.deploy(&compose_with_back_network("internal: true")).await;
    assert_eq!(status, StatusCode::NO_CONTENT, "nothing is to be done: {body}");
    server.stop().await;
}

#[tokio::test]
async fn rollback_restores_network_and_volume_removed_from_the_files() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    let first = "services: {web: {image: 'web:1', networks: [back], volumes: ['d:/d']}}\n\
                 networks: {back: {internal: true}}\nvolumes: {d: {}}\n";
    deploy_ok(&api, first).await;
    deploy_ok(&api, "services: {web: {image: 'web:2'}}\n").await;
    roll_back(&api, 1).await;
    let is_rolled_back = |state: &DesiredState| state.replicas.len() == 1 && state.networks.len() == 1;
    let state = wait_for_desired_state(&host, is_rolled_back).await;
    assert_eq!((egress(&state)[0].1, state.replicas[0].mounts.len()), (Egress::Deny, 1));

    // The host is lost along with its volume.
    deploy_ok(&api, "services: {web: {image: 'web:2'}}\n").await;
    let (_, _, other) = api.live_host("h2").await;
    let (status, body) = api.call("DELETE", "/hosts/h1?force=true", None).await;
    assert_eq!(status, StatusCode::NO_CONTENT, "{body}");
    testkit::until_async("its replica", async || api.service("web").await.ready == 1).await;
    roll_back(&api, 1).await;
    let state = wait_for_desired_state(&other, is_rolled_back).await;
    assert_eq!(egress(&state)[0].1, Egress::Deny);
    let MountSource::Volume { volume_id } = &state.replicas[0].mounts[0].source else { panic!("{state:?}") };
    assert_eq!(state.volumes.iter().map(|it| &it.id).collect::<Vec<_>>(), [volume_id]);
    server.stop().await;
}

#[tokio::test]
async fn rollback_with_conflicting_internal_network_is_rejected_with_a_hint() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, _host) = api.live_host("h1").await;
    let both = |options: &str| {
        format!(
            "services: {{web: {{image: 'web:1', networks: [back]}}, db: {{image: 'db:1', networks: [back]}}}}\n\
             networks: {{back: {{{options}}}}}\n"
        )
    };
    deploy_ok(&api, &both("internal: true")).await;
    deploy_ok(&api, &both("")).await;
    let (status, body) = api.call("POST", "/services/shop/web/rollback", Some(json!({ "to": 1 }))).await;
    assert_eq!(status, StatusCode::CONFLICT, "{body}");
    let expected_error = "web: release 1 would make network back internal for web but not for db; deploy files that \
         define it consistently";
    assert!(body["detail"].as_str().unwrap().contains(expected_error), "{body}");
    server.stop().await;
}

/// Volumes are never recreated: an existing volume keeps its options, and the plan warns about it.
#[tokio::test]
async fn changed_options_of_an_existing_volume_are_ignored_with_a_warning() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    let compose_with_volume = |options: &str| {
        format!("services: {{web: {{image: 'web:1', volumes: ['d:/d']}}}}\nvolumes: {{d: {{{options}}}}}\n")
    };
    deploy_ok(&api, &compose_with_volume("")).await;
    let tmpfs = compose_with_volume("driver_opts: {type: tmpfs, device: tmpfs, o: size=1m}");
    let files = json!({ "files": [{ "name": "compose.yaml", "text": tmpfs }] });
    let (_, plan) = api.call("POST", "/projects/shop/plan", Some(files)).await;
    let warning = "web: volume d already exists and keeps its options; use a new volume name to apply these";
    assert!(plan["warnings"].to_string().contains(warning), "{plan}");
    deploy_ok(&api, &tmpfs).await;
    assert!(host.observed.lock().unwrap().last().volumes[0].options.is_empty());
    server.stop().await;
}
