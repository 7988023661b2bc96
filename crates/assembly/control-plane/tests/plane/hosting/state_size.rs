//! A host's desired state must fit in one message. A deployment that would exceed the limit is rejected at planning, so
//! that it does not block other deployments.

use reqwest::StatusCode;
use serde_json::json;

use super::hosts::{Api, deploy_ok};
use crate::fixture::{TestServer, simulate};

/// A Compose file with `replicas` replicas and `variables` variables of 15 kB each.
fn large_compose(replicas: u32, variables: usize) -> String {
    let value = "x".repeat(15_000);
    let env: Vec<String> = (0..variables).map(|n| format!("      V{n}: {value}\n")).collect();
    format!(
        "services:\n  web:\n    image: web:1\n    deploy: {{replicas: {replicas}}}\n    environment:\n{}",
        env.concat()
    )
}

#[tokio::test]
async fn oversized_desired_state_is_rejected_with_its_size() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    let (status, body) = api.deploy(&large_compose(20, 60)).await;
    assert_eq!(status, StatusCode::CONFLICT, "{body}");
    let expected = "web: the desired state of h1 would be 17.2 MiB, including 17.2 MiB for 20 replicas of this \
         service, but the limit is 14.0 MiB; use fewer replicas, or smaller variables, labels and files";
    assert_eq!(body["detail"], expected, "{body}");
    assert!(host.observed.lock().unwrap().last().replicas.is_empty());

    // The limit also applies when scaling an existing service.
    deploy_ok(&api, &large_compose(2, 60)).await;
    let scale = json!({ "replicas": 20 });
    let (status, body) = api.call("POST", "/services/shop/web/scale", Some(scale)).await;
    assert_eq!(status, StatusCode::CONFLICT, "{body}");
    assert!(body["detail"].as_str().unwrap().contains("the desired state of"), "{body}");
    server.stop().await;
}
