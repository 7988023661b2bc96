//! Spread placement: replicas land where the plan says, and the plan explains why.

use hosting_api::services::Plan;
use reqwest::StatusCode;
use serde_json::json;

use super::hosts::Api;
use crate::fixture::{TestServer, simulate};

const WEB: &str =
    "services: {web: {image: 'web:1', deploy: {replicas: 3}, x-muster: {placement: {spread: zone}}}}\n";

#[tokio::test]
async fn replicas_are_spread_over_the_values_of_a_label_as_the_plan_says() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let mut hosts = Vec::new();
    for (name, zone) in [("h1", "a"), ("h2", "b"), ("h3", "b")] {
        hosts.push(api.live_host(name).await);
        let labels = json!({ "labels": { "zone": zone } });
        let (status, body) = api.call("PATCH", &format!("/hosts/{name}"), Some(labels)).await;
        assert_eq!(status, StatusCode::OK, "{body}");
    }
    let request = |compose: &str| json!({ "files": [{ "name": "compose.yaml", "text": compose }] });
    let plan_for = async |compose: &str| {
        let (_, plan) = api.call("POST", "/projects/shop/plan", Some(request(compose))).await;
        serde_json::from_value::<Plan>(plan).unwrap()
    };
    let replica_counts = || -> Vec<usize> {
        let running = |(_, _, host): &(_, _, super::hosts::RunningHost)| {
            host.observed.lock().unwrap().last().replicas.len()
        };
        hosts.iter().map(running).collect()
    };
    let deploy_and_wait = async |compose: &str| {
        let (_, body) = api.deploy(compose).await;
        let done = api.outcome(&body["id"]).await;
        assert_eq!(done.state, "done", "{done:?}");
    };

    let plan = plan_for(WEB).await;
    assert_eq!(plan.services[0].hosts, ["h1", "h2"]);
    assert!(plan.text.contains(&"    spread over zone: 2 in a, 1 in b".to_owned()), "{:?}", plan.text);
    deploy_and_wait(WEB).await;
    assert_eq!(replica_counts(), [2, 1, 0]);

    let more = WEB.replace("replicas: 3", "replicas: 4");
    let plan = plan_for(&more).await;
    assert_eq!(plan.services[0].changes, ["replicas 3 → 4", "spread over zone: 2 in a, 2 in b"]);
    deploy_and_wait(&more).await;
    assert_eq!(replica_counts(), [2, 2, 0]);

    let fewer = plan_for(&WEB.replace("replicas: 3", "replicas: 2")).await;
    assert_eq!(fewer.services[0].changes, ["replicas 4 → 2", "spread over zone: 1 in a, 1 in b"]);
    server.stop().await;
}
