//! A deployment waits for the ports that domains send traffic to.

use serde_json::{Value, json};
use testkit::ImageBehavior;

use super::{IngressHost, IngressStatus, NAME, ToServer, web};
use crate::fixture::{TestServer, simulate};
use crate::hosting::hosts::{Api, deploy_ok};

/// Joins a host on which `web:1` and `web:2` listen on port 3000, and `web:3` on port 4000.
async fn join(server: &TestServer, api: &Api<'_>) -> IngressHost {
    let host = IngressHost::join(server, api, "h1").await;
    for (image, port) in [("web:1", 3000), ("web:2", 3000), ("web:3", 4000)] {
        host.observed
            .lock()
            .unwrap()
            .image_behaviors
            .insert(format!("docker.io/library/{image}"), ImageBehavior::ListensOn(port));
    }
    let status = IngressStatus { access_rules: true, ..IngressStatus::default() };
    host.outbox.send(ToServer::IngressStatus(status)).unwrap();
    host
}

fn with_health_check(compose: &str) -> String {
    compose.replace("x-muster: {", "healthcheck: {test: [CMD, check]}, x-muster: {deadline: 5s, ")
}

async fn assert_fails_on_port(api: &Api<'_>, compose: &str, port: u16) {
    let (status, body) = api.deploy(&with_health_check(compose)).await;
    assert!(status.is_success(), "{body}");
    let deployment = api.outcome(&body["id"]).await;
    assert_eq!(deployment.state, "rolled back", "{deployment:?}");
    assert_eq!(
        deployment.reason,
        Some(format!(
            "web: port {port} accepts no connections; it had 5 s, which x-muster.deadline can raise"
        ))
    );
}

async fn call_ok(api: &Api<'_>, method: &str, path: &str, body: Value) -> Value {
    let (status, response) = api.call(method, path, Some(body)).await;
    assert!(status.is_success(), "{path}: {response}");
    response
}

#[tokio::test]
async fn a_healthy_release_that_refuses_its_domains_port_never_gets_traffic() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = join(&server, &api).await;
    assert_fails_on_port(&api, &web(1, "{name: shop.test, port: 80}"), 80).await;

    deploy_ok(&api, &web(1, NAME)).await;
    let good = host.state(|state| state.ingress?.routes.pop()?.upstreams.pop()).await;
    let before = host.observed.lock().unwrap().states.len();
    assert_fails_on_port(&api, &web(3, NAME), 3000).await;
    let states = host.observed.lock().unwrap().states[before..].to_vec();
    for state in states {
        assert!(!state.ready_ports.contains_key(&good.replica_id));
        assert_eq!(state.ingress.unwrap().routes[0].upstreams, std::slice::from_ref(&good));
    }

    deploy_ok(&api, &with_health_check(&web(3, "{name: shop.test, port: 4000}"))).await;
    server.stop().await;
}

#[tokio::test]
async fn a_domain_that_was_added_by_hand_holds_an_update_unless_it_only_redirects() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = join(&server, &api).await;
    let stop_first = |version| web(version, "shop.test, update_order: stop_first");
    deploy_ok(&api, &with_health_check(&stop_first(1))).await;
    let domain = json!({"name": "www.shop.test", "project": "shop", "service": "web", "port": 80});
    call_ok(&api, "POST", "/domains", domain).await;
    assert_fails_on_port(&api, &stop_first(2), 80).await;
    assert_eq!(api.host("h1").await.ready, 1);

    call_ok(&api, "PATCH", "/domain-rules/www.shop.test", json!({"redirect": NAME})).await;
    deploy_ok(&api, &with_health_check(&stop_first(2))).await;
    server.stop().await;
}
