//! The server as the destination of agents' own metrics: the offer, authorization, the pipeline graph and the telemetry
//! gate. `fleet-model` tests the gate with default timers, and interop/tests/test_gates.py with real Collectors.

mod rollouts;

use opamp_proto::wire::{self, AgentCapabilities as Bit, Message};
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value};
use opentelemetry_proto::tonic::metrics::v1 as otlp;
use serde_json::{Value, json};
use testkit::raw::Connection;
use testkit::until_some;

use super::configs::{config, revise};
use super::offers::{Poller, assign, until_state};
use super::rollout_gates::set_health;
use crate::fixture::{TestServer, simulate, uid};
use crate::fleet::first_admin;

const COLLECTOR: &str = "
receivers: {otlp: {}}
exporters: {otlp/a: {endpoint: a}}
service: {pipelines: {logs: {receivers: [otlp], exporters: [otlp/a]}}}
";

/// An export in which `otlp/a` has sent 500 log records in its first 10 seconds.
fn export() -> Vec<u8> {
    counter_export("otelcol_exporter_sent_log_records", 1)
}

/// An export in which a counter of `otlp/a` has risen by 500 in each of its 10-second intervals.
pub(crate) fn counter_export(name: &str, intervals: u32) -> Vec<u8> {
    let id = AnyValue { value: Some(any_value::Value::StringValue("otlp/a".into())) };
    let point = otlp::NumberDataPoint {
        attributes: vec![KeyValue { key: "exporter".into(), value: Some(id), ..Default::default() }],
        start_time_unix_nano: 1_000_000_000,
        time_unix_nano: 1_000_000_000 + u64::from(intervals) * 10_000_000_000,
        value: Some(otlp::number_data_point::Value::AsInt(500 * i64::from(intervals))),
        ..Default::default()
    };
    let sum = otlp::Sum { data_points: vec![point], aggregation_temporality: 2, is_monotonic: true };
    let name = name.into();
    let metrics = vec![otlp::Metric { name, data: Some(otlp::metric::Data::Sum(sum)), ..Default::default() }];
    let scope_metrics = vec![otlp::ScopeMetrics { metrics, ..Default::default() }];
    let resource_metrics = vec![otlp::ResourceMetrics { scope_metrics, ..Default::default() }];
    otlp::MetricsData { resource_metrics }.encode_to_vec()
}

pub(crate) async fn own_metrics(agent: &mut Poller) -> wire::TelemetryConnectionSettings {
    let offer = until_some("an offer", async || agent.poll().await.connection_settings).await;
    let (last_connection_settings_hash, status) =
        (offer.hash, wire::ConnectionSettingsStatuses::Applied.into());
    let status =
        wire::ConnectionSettingsStatus { last_connection_settings_hash, status, ..Default::default() };
    agent.state.connection_settings_status = Some(status);
    agent.poll().await;
    offer.own_metrics.unwrap()
}

#[tokio::test]
pub(crate) async fn own_metrics_need_the_agents_own_credential_and_feed_its_graph() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    for invalid in [
        json!({ "own_logs": { "this_server": true } }),
        json!({ "own_metrics": { "this_server": true, "endpoint": "http://127.0.0.1/v1/metrics" } }),
    ] {
        assert_eq!(operator.call("PUT", "/connections/metrics", invalid).await.0, 422);
    }
    operator.call_ok("PUT", "/connections/metrics", json!({ "own_metrics": { "this_server": true } })).await;
    let assignment = assign(&operator, "connection/metrics", 1, 100).await;
    let mut agent = Poller::new(&server, 1, "amd64", &[Bit::ReportsOwnMetrics]);
    agent.state.effective_config = Some(crate::fixture::config("", COLLECTOR));
    let offer = own_metrics(&mut agent).await;
    assert_eq!(offer.destination_endpoint, format!("http://{}/v1/opamp/metrics", server.opamp));
    let credential = offer.headers.unwrap().headers.remove(0).value;
    Poller::new(&server, 2, "amd64", &[Bit::ReportsOwnMetrics]).poll().await;

    let post = async |credential: &str, kind: &str, body: &[u8]| {
        let headers = [("authorization", credential), ("content-type", kind)];
        Connection::to(server.opamp).await.request("POST /v1/opamp/metrics", &headers, body).await.status
    };
    let (protobuf, export) = ("application/x-protobuf", export());
    assert_eq!(post(&server.bearer(), protobuf, &export).await, 401);
    assert_eq!(
        post(&credential.replace(&uid(1).to_string(), &uid(2).to_string()), protobuf, &export).await,
        401
    );
    assert_eq!(post(&credential, "application/json", b"{}").await, 415);
    assert_eq!(post(&credential, protobuf, &export[..export.len() - 1]).await, 400);
    assert_eq!(post(&credential, protobuf, b"").await, 200);
    assert_eq!(post(&credential, protobuf, &export).await, 200);
    let graph = operator.call_ok("GET", &format!("/agents/{}/pipelines", uid(1)), Value::Null).await;
    let logs = &graph["pipelines"][0];
    assert_eq!(logs["exporters"][0]["throughput"]["sent"], 50.0, "{graph}");
    assert!(logs["receivers"][0]["throughput"].is_null() && graph["metrics_at"].is_string(), "{graph}");

    operator.call_ok("DELETE", &assignment, Value::Null).await;
    assert_eq!(post(&credential, protobuf, &export).await, 401);
}

#[tokio::test]
async fn connection_settings_are_rolled_back_like_configurations() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let mut agent =
        Poller::new(&server, 1, "amd64", &[Bit::ReportsOwnMetrics, Bit::ReportsConnectionSettingsStatus]);
    agent.poll().await;
    operator.call_ok("PUT", "/connections/metrics", json!({ "own_metrics": { "this_server": true } })).await;
    let new =
        json!({ "config": "connection/metrics", "selector": "", "strategy": { "on_failure": "rollback" } });
    operator.call_ok("POST", "/assignments", new).await;
    assert_ne!(own_metrics(&mut agent).await.destination_endpoint, "");
    set_health(&mut agent, false).await;
    assert_eq!(own_metrics(&mut agent).await.destination_endpoint, "");
    until_state(&operator, "/assignments/1", "rolled back").await;
}

#[tokio::test]
async fn a_revisions_graph_marks_what_it_changes() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    config(&operator, COLLECTOR).await;
    revise(&operator, &COLLECTOR.replace("endpoint: a", "endpoint: b")).await;
    for (query, change) in [("", json!("changed")), ("?from=0", Value::Null), ("?revision=1", Value::Null)] {
        let graph = operator.call_ok("GET", &format!("/configs/web/pipelines{query}"), Value::Null).await;
        let logs = &graph["pipelines"][0];
        assert_eq!(
            [&logs["exporters"][0]["change"], &logs["receivers"][0]["change"]],
            [&change, &Value::Null]
        );
    }
    assert_eq!(operator.call("GET", "/configs/web/pipelines?from=9", Value::Null).await.0, 404);
}
