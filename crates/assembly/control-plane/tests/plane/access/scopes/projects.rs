//! Scope isolation for projects, including indirect paths: hosts, networks, volumes, images and domains.

use serde_json::{Value, json};

use super::{Teams, assert_refused, compose};
use crate::fixture::simulate;

const DEPLOY: (&str, &str) = ("POST", "/projects/ant-shop/deployments");

fn web(service_keys: &str, top_level_keys: &str) -> String {
    format!("services: {{web: {{image: 'web:1', expose: [80], {service_keys}}}}}\n{top_level_keys}")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deployment_cannot_name_what_belongs_to_another_scope() {
    let teams = Teams::start().await;
    let (ant, zebra) = (&teams.ant.user, &teams.zebra);
    zebra.deploy(&web("x-muster: {domains: [{name: zebra.test, https: false}]}", "")).await;
    teams.push(zebra).await;
    let (network, volume) = ("networks: [net]", "volumes: ['v:/v']");
    for (text, message) in [
        (web("x-muster: {placement: {host: zebra-host}}", ""), "no eligible host"),
        (web("x-muster: {placement: {selector: team=zebra}}", ""), "no eligible host"),
        (
            web(network, "networks: {net: {external: true, name: zebra-shop_default}}"),
            "may belong to another scope",
        ),
        (web(network, "networks: {net: {name: proxy}}"), "may belong to another scope"),
        (web(volume, "volumes: {v: {name: zebra-shop_data}}"), "may belong to another scope"),
        (web(volume, "volumes: {v: {external: true}}"), "may belong to another scope"),
        (web("", "x-muster: {telemetry: true}"), "needs credentials of its own"),
        (web("privileged: true", ""), "without a scope"),
        (web("volumes: ['/srv:/srv']", ""), "without a scope"),
        (web("network_mode: 'container:zebra-shop-web-1'", ""), "without a scope"),
        (web("x-muster: {domains: [{name: zebra.test/api, https: false}]}", ""), "outside your scope"),
        (web("x-muster: {domains: [{name: '*.example.test', https: false}]}", ""), "wildcard"),
        ("services: {web: {image: 'muster.internal/zebra-shop/app:1'}}".to_owned(), "outside your scope"),
    ] {
        let mut body = compose(&text);
        body["allow_host_access"] = message.contains("without").into();
        assert_refused(ant, DEPLOY, body, (409, message)).await;
    }
    for (build, top, message) in [
        ("cache_from: [muster.internal/zebra-shop/app]", "", "outside your scope"),
        ("", "x-muster: {build: {registry: muster.internal/zebra-shop}}", "outside your scope"),
        ("", "x-muster: {build: {host: zebra-host}}", "cannot build"),
    ] {
        let mut body = compose(&format!(
            "services: {{web: {{build: {{context: 'https://git.example/a.git', {build}}}}}}}\n{top}"
        ));
        body["build"] = json!({});
        assert_refused(ant, ("POST", "/projects/ant-shop/builds"), body, (409, message)).await;
    }

    teams
        .ant
        .deploy(&web("deploy: {mode: global}, networks: [net]", "networks: {net: {name: ant-shop_shared}}"))
        .await;
    assert_eq!([&teams.ant, zebra].map(|it| it.host.observed.lock().unwrap().replicas.len()), [1, 1]);
    let domain = json!({ "name": "zebra.test", "path": "/api", "project": "ant-shop", "service": "web" });
    assert_refused(ant, ("POST", "/domains"), domain, (409, "outside your scope")).await;
    let mut body = compose("services: {web: {build: 'https://git.example/a.git'}}");
    body["build"] = json!({});
    assert_eq!(ant.call_ok("POST", "/projects/ant-shop/builds", body).await["items"][0]["host"], "ant-host");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_registry_serves_a_scope_only_its_own_repositories() {
    let teams = Teams::start().await;
    let (own, foreign) = (teams.push(&teams.ant).await, teams.push(&teams.zebra).await);
    for (method, path, status) in [
        ("GET", format!("ant-shop/app/blobs/{own}"), 200),
        ("GET", "ant-shop/app/manifests/1".to_owned(), 200),
        ("GET", format!("ant-shop/app/blobs/{foreign}"), 404),
        ("GET", format!("zebra-shop/app/blobs/{foreign}"), 403),
        ("GET", "zebra-shop/app/manifests/1".to_owned(), 403),
        ("GET", "zebra-shop/app/tags/list".to_owned(), 403),
        ("DELETE", "zebra-shop/app/manifests/1".to_owned(), 403),
        ("POST", "zebra-shop/app/blobs/uploads/".to_owned(), 403),
    ] {
        assert_eq!(teams.registry(&teams.ant, method, &path, "").await.0, status, "{method} {path}");
    }
    assert_eq!(
        teams.registry(&teams.ant, "GET", "_catalog", "").await.1,
        r#"{"repositories":["ant-shop/app"]}"#
    );
}

#[tokio::test]
async fn hosts_stay_in_their_scope_and_a_shared_one_is_read_only() {
    simulate();
    let teams = Teams::start().await;
    let (ant, admin, host) = (&teams.ant.user, &teams.admin, ("PATCH", "/hosts/ant-host"));
    assert_refused(ant, host, json!({ "labels": { "team": "zebra" } }), (403, "out of a scope")).await;
    ant.call_ok("PATCH", host.1, json!({ "labels": { "team": "ant", "disk": "ssd" } })).await;
    assert_eq!(ant.call_ok("GET", host.1, Value::Null).await["may_change"], true);
    for (project, host) in [("zebra-shop", "ant-host"), ("ant-shop", "zebra-host")] {
        let body = compose(&web(&format!("x-muster: {{placement: {{host: {host}}}}}"), ""));
        let started = admin.call_ok("POST", &format!("/projects/{project}/deployments"), body).await;
        admin
            .poll_until("done", &format!("/deployments/{}", started["id"].as_str().unwrap()), |it| {
                it["state"] == "done"
            })
            .await;
    }
    assert_eq!(ant.call_ok("GET", host.1, Value::Null).await["replicas"], 0);
    assert_eq!(ant.call_ok("GET", "/hosts", Value::Null).await["items"][0]["may_change"], false);
    assert_eq!(admin.call_ok("GET", host.1, Value::Null).await["may_change"], true);
    assert_refused(ant, ("POST", "/hosts/ant-host/drain"), json!({}), (403, "outside your scope")).await;
    assert_refused(ant, ("GET", "/hosts/ant-host/log"), Value::Null, (403, "outside your scope")).await;
    assert_refused(
        ant,
        ("POST", "/services/ant-shop/web/scale"),
        json!({ "replicas": 2 }),
        (403, "outside your scope"),
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_for_one_project_deploys_it_on_the_hosts_of_its_owner() {
    let teams = Teams::start().await;
    let new = json!({ "label": "ci", "role": "operator", "scope": { "projects": ["ant-shop"] } });
    for (owner, status) in [(&teams.ant.user, 409), (&teams.admin, 201)] {
        let created = owner.call_ok("POST", "/api-tokens", new.clone()).await;
        let request = teams.client.post(format!("{}/api/v1{}", teams.server.url(), DEPLOY.1));
        let body = compose(&web("x-muster: {placement: {host: zebra-host}}", ""));
        let response =
            request.bearer_auth(created["token"].as_str().unwrap()).json(&body).send().await.unwrap();
        assert_eq!(response.status(), status);
    }
}
