//! Forwarded headers and the PROXY protocol, from trusted and untrusted peers.

use control_plane::RawConfig;
use reqwest::StatusCode;
use serde_json::json;
use testkit::raw::Connection;

use crate::world::{World, agent_when, full_report, settings};

const FORWARDED: [(&str, &str); 2] = [("x-forwarded-for", "203.0.113.9"), ("x-forwarded-proto", "https")];

async fn address_of_agent(world: &World) -> String {
    let authorization = world.bearer();
    let headers = [&[("authorization", authorization.as_str())], &FORWARDED[..]].concat();
    let mut http = Connection::to(world.opamp).await;
    http.exchange(&headers, &full_report(1)).await;
    let admin = world.admin().await;
    agent_when(&admin, 1, "the agent", |_| true).await.summary.peer_address.unwrap()
}

async fn cookie(world: &World) -> String {
    let body = json!({ "username": "admin", "password": world.first.admin_password });
    let mut request = reqwest::Client::new().post(world.url() + "/api/v1/session").json(&body);
    for (name, value) in FORWARDED {
        request = request.header(name, value);
    }
    let response = request.send().await.unwrap();
    assert_eq!(response.status(), StatusCode::OK);
    response.headers()["set-cookie"].to_str().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forwarded_headers_from_an_untrusted_peer_are_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    assert!(address_of_agent(&world).await.starts_with("127.0.0.1:"));
    assert!(!cookie(&world).await.contains("Secure"));
    // An untrusted peer cannot get a fresh login budget by spoofing addresses either.
    let mut last = StatusCode::OK;
    // The address budget refills while the test runs. The account's budget of 30 is never reached.
    for number in 0..25 {
        let body = json!({ "username": "admin", "password": "wrong" });
        let request = reqwest::Client::new().post(world.url() + "/api/v1/session").json(&body);
        last =
            request.header("x-forwarded-for", format!("203.0.113.{number}")).send().await.unwrap().status();
        if last == StatusCode::TOO_MANY_REQUESTS {
            break;
        }
    }
    assert_eq!(last, StatusCode::TOO_MANY_REQUESTS);
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forwarded_headers_from_a_trusted_proxy_are_honoured() {
    let dir = tempfile::tempdir().unwrap();
    let raw = RawConfig { trusted_proxies: vec!["127.0.0.0/8".to_owned()], ..settings(dir.path()) };
    let world = World::with(raw).await;
    assert_eq!(address_of_agent(&world).await, "203.0.113.9:0");
    assert!(cookie(&world).await.contains("; Secure"));
    world.stop().await;
}

async fn through_load_balancer(address: std::net::SocketAddr) -> Connection {
    let mut connection = Connection::to(address).await;
    connection.write(b"PROXY TCP4 198.51.100.4 127.0.0.1 7 80\r\n").await;
    connection
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_proxy_protocol_names_the_client_on_both_ports_only_from_a_trusted_proxy() {
    let dir = tempfile::tempdir().unwrap();
    let raw = RawConfig { trusted_proxies: vec!["127.0.0.0/8".to_owned()], ..settings(dir.path()) };
    let world = World::with(raw).await;
    // The client's own forwarded headers pass through such a proxy, and do not count.
    let authorization = world.bearer();
    let headers = [&[("authorization", authorization.as_str())], &FORWARDED[..]].concat();
    through_load_balancer(world.opamp).await.exchange(&headers, &full_report(1)).await;
    let admin = world.admin().await;
    let agent = agent_when(&admin, 1, "the agent", |_| true).await;
    assert_eq!(agent.summary.peer_address.unwrap(), "198.51.100.4:7");

    let console = |world: &World| world.url().trim_start_matches("http://").parse().unwrap();
    let body = json!({ "username": "admin", "password": world.first.admin_password }).to_string();
    let headers = [("content-type", "application/json"), FORWARDED[0]];
    let mut connection = through_load_balancer(console(&world)).await;
    assert_eq!(connection.request("POST /api/v1/session", &headers, body.as_bytes()).await.status, 200);
    let audit = admin.audit(&Default::default(), 50, None).await.unwrap();
    assert!(audit.items.iter().any(|entry| entry.address.starts_with("198.51.100.4")), "{audit:?}");
    world.stop().await;

    let dir = tempfile::tempdir().unwrap();
    let world = World::start(dir.path()).await;
    for address in [world.opamp, console(&world)] {
        assert_eq!(through_load_balancer(address).await.response().await.status, 400);
    }
    world.stop().await;
}

mod full {
    use std::time::Duration;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_console_port_keeps_an_idle_connection_for_longer_than_a_minute() {
        let dir = tempfile::tempdir().unwrap();
        let world = World::start(dir.path()).await;
        let mut connection = Connection::to(world.console).await;
        assert_eq!(connection.request("GET /healthz", &[], b"").await.status, 200);
        tokio::time::sleep(Duration::from_secs(65)).await;
        assert_eq!(connection.request("GET /healthz", &[], b"").await.status, 200);
        world.stop().await;
    }
}
