//! `/metrics`: access control, metric values, and that the alerts and dashboard use only existing metrics.

use std::collections::BTreeSet;

use control_plane::RawConfig;
use opamp_proto::wire::AgentToServer;
use testkit::raw::Connection;
use testkit::{ImageBehavior, Machine, until_async};

use crate::fixture::{
    TestServer, bearer, full_report, heartbeat, is_on_postgres, settings, simulate, wait_for_agent,
};
use crate::hosting::hosts::{Api, deploy_ok};

async fn page(server: &TestServer, token: Option<&str>) -> (u16, String) {
    let authorization = token.map(bearer);
    let headers = Vec::from_iter(authorization.as_deref().map(|value| ("authorization", value)));
    let response = Connection::to(server.console).await.request("GET /metrics", &headers, b"").await;
    (response.status, response.text())
}

/// Returns the value of a series in the scraped page.
fn value(page: &str, series: &str) -> f64 {
    let line = page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    line.unwrap_or_else(|| panic!("{series} is not in {page}")).parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metrics_reflect_agent_and_login_activity() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start_with(RawConfig { public_metrics: true, ..settings(dir.path()) }).await;
    let admin = server.admin().await;
    let mut agent = server.websocket().await;
    agent.round_trip(&full_report(1)).await;
    agent.round_trip(&heartbeat(1, 1)).await;
    let zeros = AgentToServer { instance_uid: vec![0; 16].into(), ..full_report(1) };
    assert!(agent.round_trip(&zeros).await.error_response.is_some());
    let invalid_auth = [("authorization", "Bearer nobody")];
    let mut refused = Connection::to(server.opamp).await;
    assert_eq!(refused.exchange(&invalid_auth, &full_report(2)).await.status, 401);
    wait_for_agent(&admin, 1, "the agent", |agent| agent.summary.state == "connected").await;
    let login =
        api_base::session::Login { username: "admin".into(), password: "wrong".into(), want_token: true };
    assert!(server.anonymous_client().login(&login).await.is_err());

    let (status, page) = page(&server, None).await;
    assert_eq!(status, 200, "{page}");
    assert!(page.ends_with("# EOF\n"), "{page}");
    for (series, expected) in [
        ("muster_agents{state=\"connected\"}", 1.0),
        ("muster_agents_health{health=\"healthy\"}", 1.0),
        ("muster_agents_config{state=\"unmanaged\"}", 1.0),
        ("muster_opamp_sessions{transport=\"websocket\"}", 1.0),
        ("muster_opamp_websockets", 1.0),
        ("muster_opamp_messages_received_total{transport=\"websocket\"}", 3.0),
        ("muster_opamp_messages_sent_total{transport=\"websocket\"}", 3.0),
        ("muster_opamp_reports_total{transport=\"websocket\"}", 1.0),
        ("muster_opamp_heartbeats_total{transport=\"websocket\"}", 1.0),
        ("muster_opamp_refused_total{reason=\"bad_request\"}", 1.0),
        ("muster_opamp_refused_total{reason=\"unauthorized\"}", 1.0),
        ("muster_enrolments_total{outcome=\"enrolled\"}", 1.0),
        ("muster_store_enrolment_seconds_count", 1.0),
        ("muster_write_behind_failing", 0.0),
        ("muster_logins_failed_total", 1.0),
        ("muster_build_info{version=\"0.0.0-test\"}", 1.0),
    ] {
        assert_eq!(value(&page, series), expected, "{series}: {page}");
    }
    assert!(value(&page, "muster_opamp_received_bytes_total{transport=\"websocket\"}") > 100.0);
    assert!(value(&page, "process_resident_memory_bytes") > 1e6);
    assert_eq!(value(&page, "muster_database_bytes{file=\"log\"}") > 0.0, !is_on_postgres());
    drop(agent);
    until_async("the WebSocket's end", async || {
        value(&self::page(&server, None).await.1, "muster_opamp_websockets") <= 0.0
    })
    .await;
    server.stop().await;
}

#[tokio::test]
async fn metrics_track_hosts_services_and_deployments() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start_with(RawConfig { public_metrics: true, ..settings(dir.path()) }).await;
    let api = Api::admin(&server).await;
    let expect_metrics = async |expected: &[(&str, f64)]| {
        let mut last = String::new();
        until_async(&format!("{expected:?}"), async || {
            last = page(&server, None).await.1;
            expected.iter().all(|(series, number)| (value(&last, series) - number).abs() < 0.1)
        })
        .await;
    };
    expect_metrics(&[("muster_hosts{state=\"online\"}", 0.0), ("muster_services{state=\"working\"}", 0.0)])
        .await;
    let (_, _, host) = api.live_host("h1").await;
    api.join(&Machine::named("h2")).await;
    deploy_ok(&api, "services: {web: {image: 'web:1', deploy: {replicas: 2}}, off: {image: 'o:1', deploy: {replicas: 0}}}").await;
    expect_metrics(&[
        ("muster_hosts{state=\"online\"}", 1.0),
        ("muster_hosts{state=\"joining\"}", 1.0),
        ("muster_services{state=\"working\"}", 1.0),
        ("muster_services{state=\"stopped\"}", 1.0),
        ("muster_replicas{state=\"wanted\"}", 2.0),
        ("muster_replicas{state=\"ready\"}", 2.0),
        ("muster_deployments_total{outcome=\"done\"}", 1.0),
        ("muster_deployments_total{outcome=\"rolled_back\"}", 0.0),
        ("muster_hosts_adopting", 0.0),
    ])
    .await;
    // A failing deployment is rolled back and counted as such.
    host.observed
        .lock()
        .unwrap()
        .image_behaviors
        .insert("docker.io/library/bad:1".to_owned(), ImageBehavior::NoImage);
    let bad = "services: {web: {image: 'bad:1', deploy: {replicas: 2}}, off: {image: 'o:1', deploy: {replicas: 0}}}";
    let (_, body) = api.deploy(bad).await;
    assert_eq!(api.outcome(&body["id"]).await.state, "rolled back");
    expect_metrics(&[
        ("muster_deployments_total{outcome=\"done\"}", 1.0),
        ("muster_deployments_total{outcome=\"rolled_back\"}", 1.0),
        ("muster_services{state=\"working\"}", 1.0),
    ])
    .await;
    // The replica state of an offline host is unknown.
    let (status, body) = api.call("PATCH", "/hosts/h1", Some(serde_json::json!({ "adopting": true }))).await;
    assert_eq!(status, 200, "{body}");
    expect_metrics(&[("muster_hosts_adopting", 1.0)]).await;
    server.stop().await;
    let server = TestServer::start_with(RawConfig { public_metrics: true, ..settings(dir.path()) }).await;
    let page = page(&server, None).await.1;
    for (series, expected) in [
        ("muster_hosts{state=\"offline\"}", 1.0),
        ("muster_services{state=\"stranded\"}", 1.0),
        ("muster_replicas{state=\"wanted\"}", 2.0),
        ("muster_replicas{state=\"ready\"}", 0.0),
    ] {
        assert!((value(&page, series) - expected).abs() < 0.1, "{series}: {page}");
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metrics_require_a_token_of_any_role_unless_public() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let login = api_base::session::Login {
        username: "admin".to_owned(),
        password: server.first_start.admin_password.clone().unwrap(),
        want_token: true,
    };
    let token = server.anonymous_client().login(&login).await.unwrap().token.unwrap();
    assert_eq!(page(&server, None).await.0, 401);
    assert_eq!(page(&server, Some("mss_nobody")).await.0, 401);
    assert_eq!(page(&server, Some(&token)).await.0, 200);
    server.stop().await;
}

/// Extracts everything in `text` that looks like a Muster metric name.
fn metric_names(text: &str) -> BTreeSet<String> {
    let words = text.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'));
    let metrics = words.filter(|word| word.starts_with("muster_") || word.starts_with("process_"));
    metrics.map(str::to_owned).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn alerts_and_dashboard_use_only_existing_metrics() {
    let dir = tempfile::tempdir().unwrap();
    let config = RawConfig { public_metrics: true, insecure_http: false, ..settings(dir.path()) };
    let server = TestServer::start_with(config).await;
    let client = reqwest::Client::builder().tls_danger_accept_invalid_certs(true).build().unwrap();
    let response = client.get(format!("https://{}/metrics", server.console)).send().await.unwrap();
    let exported = metric_names(&response.text().await.unwrap());
    assert!(exported.contains("muster_certificate_end_seconds"));
    for file in ["alerts.yaml", "dashboard.json"] {
        let path = format!("{}/../../../docs/operations/{file}", env!("CARGO_MANIFEST_DIR"));
        let text = std::fs::read_to_string(path).unwrap();
        let missing: Vec<_> = metric_names(&text).difference(&exported).cloned().collect();
        assert!(missing.is_empty(), "{file} names {missing:?}");
    }
    server.stop().await;
}
