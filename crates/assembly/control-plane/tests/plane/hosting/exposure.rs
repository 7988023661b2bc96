//! Which published ports other machines reach, and what a plan says about it.

use std::sync::Mutex;

use serde_json::json;
use testkit::sim_host::SimHostState;
use testkit::until_async;

use super::guard::write_store;
use super::hosts::{Api, deploy_ok, files, start_host};
use crate::fixture::{TestServer, simulate};

/// Waits until a host listens on exactly these addresses. `*` is every address.
async fn until_listening(observed: &Mutex<SimHostState>, expected: &[&str]) {
    until_async(&format!("the ports {expected:?}"), async || {
        let observed = observed.lock().unwrap();
        let address = |route: &host_proto::desired::Route| {
            format!(
                "{}:{}",
                route.listen_ip.map_or("*".to_owned(), |ip| ip.to_string()),
                route.listen_port.unwrap()
            )
        };
        let mut found: Vec<_> = observed.last().routes.iter().map(address).collect();
        found.sort();
        found == expected
    })
    .await;
}

async fn add_password(api: &Api<'_>) {
    let domain =
        json!({"name": "shop.test", "project": "shop", "service": "web", "port": 80, "https": false});
    let rules = json!({"users": [{"name": "ann", "password": "open sesame"}]});
    let (status, body) =
        api.call("POST", "/domain-rules", Some(json!({"domain": domain, "rules": rules}))).await;
    assert!(status.is_success(), "{body}");
}

async fn warnings(api: &Api<'_>, project: &str, compose: &str) -> String {
    let (status, plan) = api.call("POST", &format!("/projects/{project}/plan"), Some(files(compose))).await;
    assert!(status.is_success(), "{plan}");
    plan["warnings"].to_string()
}

#[tokio::test]
async fn a_database_port_without_an_address_binds_to_loopback() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    for (service, bound) in [
        ("image: 'postgres:17', ports: ['5432:5432']", "127.0.0.1:5432"),
        ("image: 'postgres:17', ports: ['0.0.0.0:5432:5432']", "0.0.0.0:5432"),
        ("image: 'postgres:17', ports: ['0.0.0.0:5432:5432', '[::]:5432:5432']", "*:5432"),
        ("image: 'clickhouse/clickhouse-server:25', ports: ['8123:8123']", "127.0.0.1:8123"),
        ("image: 'acme/own-build:1', ports: ['13306:3306']", "127.0.0.1:13306"),
        ("image: 'mongo-express:1', ports: ['8081:8081']", "*:8081"),
        ("image: 'postgres:17', command: [httpd, -f], ports: ['8080:80']", "*:8080"),
    ] {
        let compose = format!("services: {{db: {{{service}}}}}");
        let is_named = warnings(&api, "shop", &compose).await.contains("only its host reaches");
        assert_eq!(is_named, bound.starts_with("127."), "{service}");
        deploy_ok(&api, &compose).await;
        until_listening(&host.observed, &[bound]).await;
        assert!(api.service("db").await.ports[0].starts_with(bound.trim_start_matches("*:")), "{service}");
    }
    server.stop().await;
}

#[tokio::test]
async fn a_password_closes_the_port_behind_its_domain_and_no_other() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = super::domains::IngressHost::join(&server, &api, "h1").await;
    let web = "services: {web: {image: 'web:1', ports: ['0.0.0.0:8080:80', '2222:22']}}";
    deploy_ok(&api, web).await;
    until_listening(&host.observed, &["*:2222", "0.0.0.0:8080"]).await;
    let replica = api.service("web").await.replicas.remove(0).id;

    add_password(&api).await;
    until_listening(&host.observed, &["*:2222", "127.0.0.1:8080"]).await;
    assert_eq!(api.service("web").await.replicas.remove(0).id, replica);
    api.call("PATCH", "/domain-rules/shop.test", Some(json!({"users": []}))).await;
    until_listening(&host.observed, &["*:2222", "0.0.0.0:8080"]).await;
    server.stop().await;
}

#[tokio::test]
async fn an_upgrade_leaves_ports_open_until_one_hold_closes_or_keeps_them() {
    simulate();
    for (answer, bound) in [("release", "127.0.0.1:5432"), ("discard", "*:5432")] {
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let (machine, joined, _) = api.live_host("h1").await;
        let db = "db: {image: 'postgres:17', ports: ['5432:5432']}";
        deploy_ok(&api, &format!("services: {{{db}}}")).await;
        let password = server.first_start.admin_password.clone().unwrap();
        server.stop().await;
        write_store(dir.path(), include_str!("../../../../../base/store/migrations/0062_safe_defaults.sql"))
            .await;

        let mut server = TestServer::start(dir.path()).await;
        server.first_start.admin_password = Some(password);
        let api = Api::admin(&server).await;
        let host = start_host(&server, &joined, &machine).await;
        assert_eq!(host.observed.lock().unwrap().states[0].routes[0].listen_ip, None);
        deploy_ok(&api, &format!("services: {{{db}, cache: {{image: 'redis:7', ports: ['6379:6379']}}}}"))
            .await;
        until_listening(&host.observed, &["*:5432", "127.0.0.1:6379"]).await;

        let holds = api.call("GET", "/holds", None).await.1["items"].clone();
        let effects = json!(["shop/db: port 5432/tcp is a database's, and closes to other machines"]);
        assert_eq!((&holds[0]["id"], &holds[0]["effects"]), (&json!("exposure:server"), &effects), "{holds}");
        let path = format!("/holds/exposure:server/{answer}");
        let (status, body) = api.call("POST", &path, Some(json!({ "effects": effects }))).await;
        assert!(status.is_success(), "{body}");
        let mut expected = [bound, "127.0.0.1:6379"];
        expected.sort_unstable();
        until_listening(&host.observed, &expected).await;
        assert_eq!(api.call("GET", "/holds", None).await.1["items"], json!([]));
        server.stop().await;
    }
}

#[tokio::test]
async fn a_plan_names_an_ambiguous_service_name() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    let shared = |name: &str| {
        format!("services: {{{name}: {{image: 'a:1', networks: [n]}}}}\nnetworks: {{n: {{name: proxy}}}}")
    };
    deploy_ok(&api, &shared("db")).await;
    assert!(warnings(&api, "blog", &shared("db")).await.contains("named db on the network proxy"));
    assert_eq!(warnings(&api, "blog", &shared("web")).await, "[]");
    assert_eq!(warnings(&api, "blog", "services: {db: {image: 'a:1'}}").await, "[]");
    server.stop().await;
}
