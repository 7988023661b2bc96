//! Forwarded headers and the PROXY protocol, from trusted and untrusted peers.

use control_plane::RawConfig;
use reqwest::StatusCode;
use serde_json::json;
use testkit::raw::Connection;

use crate::fixture::{TestServer, full_report, settings, wait_for_agent};

const FORWARDED: [(&str, &str); 2] = [("x-forwarded-for", "203.0.113.9"), ("x-forwarded-proto", "https")];

async fn address_of_agent(server: &TestServer) -> String {
    let authorization = server.bearer();
    let headers = [&[("authorization", authorization.as_str())], &FORWARDED[..]].concat();
    let mut http = Connection::to(server.opamp).await;
    http.exchange(&headers, &full_report(1)).await;
    let admin = server.admin().await;
    wait_for_agent(&admin, 1, "the agent", |_| true).await.summary.peer_address.unwrap()
}

async fn cookie(server: &TestServer) -> String {
    let body = json!({ "username": "admin", "password": server.first_start.admin_password });
    let mut request = reqwest::Client::new().post(server.url() + "/api/v1/session").json(&body);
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
    let server = TestServer::start(dir.path()).await;
    assert!(address_of_agent(&server).await.starts_with("127.0.0.1:"));
    assert!(!cookie(&server).await.contains("Secure"));
    // An untrusted peer cannot get a fresh login budget by spoofing addresses either.
    let mut last = StatusCode::OK;
    // The address budget refills while the test runs. The account's budget of 30 is never reached.
    for number in 0..25 {
        let body = json!({ "username": "admin", "password": "wrong" });
        let request = reqwest::Client::new().post(server.url() + "/api/v1/session").json(&body);
        last =
            request.header("x-forwarded-for", format!("203.0.113.{number}")).send().await.unwrap().status();
        if last == StatusCode::TOO_MANY_REQUESTS {
            break;
        }
    }
    assert_eq!(last, StatusCode::TOO_MANY_REQUESTS);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forwarded_headers_from_a_trusted_proxy_are_honoured() {
    let dir = tempfile::tempdir().unwrap();
    let raw = RawConfig { trusted_proxies: vec!["127.0.0.0/8".to_owned()], ..settings(dir.path()) };
    let server = TestServer::start_with(raw).await;
    assert_eq!(address_of_agent(&server).await, "203.0.113.9:0");
    assert!(cookie(&server).await.contains("; Secure"));
    server.stop().await;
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
    let server = TestServer::start_with(raw).await;
    // The client's own forwarded headers pass through such a proxy, and do not count.
    let authorization = server.bearer();
    let headers = [&[("authorization", authorization.as_str())], &FORWARDED[..]].concat();
    through_load_balancer(server.opamp).await.exchange(&headers, &full_report(1)).await;
    let admin = server.admin().await;
    let agent = wait_for_agent(&admin, 1, "the agent", |_| true).await;
    assert_eq!(agent.summary.peer_address.unwrap(), "198.51.100.4:7");

    let console = |server: &TestServer| server.url().trim_start_matches("http://").parse().unwrap();
    let body = json!({ "username": "admin", "password": server.first_start.admin_password }).to_string();
    let headers = [("content-type", "application/json"), FORWARDED[0]];
    let mut connection = through_load_balancer(console(&server)).await;
    assert_eq!(connection.request("POST /api/v1/session", &headers, body.as_bytes()).await.status, 200);
    let audit = admin.audit(&Default::default(), 50, None).await.unwrap();
    assert!(audit.items.iter().any(|entry| entry.address.starts_with("198.51.100.4")), "{audit:?}");
    server.stop().await;

    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    for address in [server.opamp, console(&server)] {
        assert_eq!(through_load_balancer(address).await.response().await.status, 400);
    }
    server.stop().await;
}

mod full {
    use std::time::Duration;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "runs in make test-full"]
    async fn the_console_port_keeps_an_idle_connection_for_longer_than_a_minute() {
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let mut connection = Connection::to(server.console).await;
        assert_eq!(connection.request("GET /healthz", &[], b"").await.status, 200);
        tokio::time::sleep(Duration::from_secs(65)).await;
        assert_eq!(connection.request("GET /healthz", &[], b"").await.status, 200);
        server.stop().await;
    }
}
