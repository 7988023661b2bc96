//! The conditions of agents in every view. `fleet_model::condition` tests each cause.

use std::time::Duration;

use model::alert::Rule;
use opamp_proto::wire::{self, AgentCapabilities as Bit, Message};
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value};
use opentelemetry_proto::tonic::metrics::v1 as otlp;
use serde_json::{Value, json};
use testkit::raw::Connection;
use testkit::{Operator, until_some};

use super::configs::{assign, config, file};
use super::offers::{self, Poller};
use super::rollout_gates::{apply, poller, set_health};
use super::telemetry_gate::own_metrics;
use crate::agreement::{views_agree, views_recover};
use crate::fixture::{TestServer, full_report, simulate, uid};
use crate::fleet::{first_admin, operator as log_in};

const COLLECTOR: &str = "
receivers: {otlp: {}}
exporters: {otlp/a: {endpoint: a}}
service: {pipelines: {logs: {receivers: [otlp], exporters: [otlp/a]}}}
";
const SUBJECT: &str = "unlabelled";
/// How often a Collector reports its own metrics.
const INTERVAL: Duration = Duration::from_secs(10);

async fn start() -> (tempfile::TempDir, TestServer, Operator) {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    (dir, server, operator)
}

fn page() -> String {
    format!("/agents/{}", uid(1))
}

/// The health and reason of an agent's worst condition.
fn worst(agent: &Value) -> String {
    let text = |key: &str| agent["conditions"][0][key].as_str().unwrap_or_default().to_owned();
    format!("{} {}", text("health"), text("reason")).trim().to_owned()
}

async fn until_worst(operator: &Operator, expected: &str) -> Value {
    operator.poll_until(expected, &page(), |agent| worst(agent) == expected).await
}

/// Checks that every view shows the condition for agent 1, and that the filter lists only that agent.
async fn agree(server: &TestServer, operator: &Operator, rule: Rule, subject: &str) -> Value {
    let item = views_agree(server, operator, rule, subject, &["/agents", &page()]).await;
    assert_eq!(item["path"], page());
    let filtered = format!("/agents?condition={}", rule.condition_type());
    let listed = operator.call_ok("GET", &filtered, Value::Null).await;
    assert_eq!(
        (&listed["total"], &listed["items"][0]["instance_uid"]),
        (&json!(1), &json!(uid(1).to_string()))
    );
    let attention = &operator.call_ok("GET", "/overview", Value::Null).await["attention"];
    let count = json!({ "type": rule.condition_type(), "health": rule.severity().as_str(), "agents": 1 });
    assert!(
        attention["agents"] == 1 && attention["conditions"].as_array().unwrap().contains(&count),
        "{attention}"
    );
    item
}

async fn recover(server: &TestServer, operator: &Operator, rule: Rule) {
    views_recover(server, operator, rule, SUBJECT, &["/agents", &page()]).await;
}

/// A Collector that sends the own metrics of its exporter `otlp/a`.
struct Collector {
    agent: Poller,
    credential: String,
    reports: u64,
    /// Log records sent and dropped, and the size of the queue.
    counts: [i64; 3],
}

impl Collector {
    async fn start(server: &TestServer, operator: &Operator) -> Self {
        operator
            .call_ok("PUT", "/connections/metrics", json!({ "own_metrics": { "this_server": true } }))
            .await;
        offers::assign(operator, "connection/metrics", 1, 100).await;
        let bits = [Bit::ReportsOwnMetrics, Bit::ReportsConnectionSettingsStatus];
        let mut agent = Poller::new(server, 1, "amd64", &bits);
        agent.state.effective_config = Some(crate::fixture::config("", COLLECTOR));
        let credential = own_metrics(&mut agent).await.headers.unwrap().headers.remove(0).value;
        Self { agent, credential, reports: 0, counts: [0; 3] }
    }

    fn export(&self) -> Vec<u8> {
        let attributes = [("exporter", "otlp/a"), ("data_type", "logs")].map(|(key, value)| {
            let value = Some(AnyValue { value: Some(any_value::Value::StringValue(value.into())) });
            KeyValue { key: key.into(), value, ..Default::default() }
        });
        let metric = |(name, count): (&str, i64)| {
            let data_points = vec![otlp::NumberDataPoint {
                attributes: attributes.to_vec(),
                start_time_unix_nano: 1,
                time_unix_nano: 1 + self.reports * INTERVAL.as_nanos() as u64,
                value: Some(otlp::number_data_point::Value::AsInt(count)),
                ..Default::default()
            }];
            let data = match name {
                "queue_size" => otlp::metric::Data::Gauge(otlp::Gauge { data_points }),
                _ => otlp::metric::Data::Sum(otlp::Sum {
                    data_points,
                    aggregation_temporality: 2,
                    is_monotonic: true,
                }),
            };
            otlp::Metric { name: format!("otelcol_exporter_{name}"), data: Some(data), ..Default::default() }
        };
        let names = ["sent_log_records", "send_failed_log_records", "queue_size"];
        let metrics = names.into_iter().zip(self.counts).map(metric).collect();
        let scope_metrics = vec![otlp::ScopeMetrics { metrics, ..Default::default() }];
        let resource_metrics = vec![otlp::ResourceMetrics { scope_metrics, ..Default::default() }];
        otlp::MetricsData { resource_metrics }.encode_to_vec()
    }

    /// Lets one interval pass. With an `increase`, it then reports its metrics. Returns its page.
    async fn run(&mut self, operator: &Operator, increase: Option<[i64; 3]>) -> Value {
        tokio::time::sleep(INTERVAL).await;
        self.reports += 1;
        self.agent.poll().await;
        if let Some(increase) = increase {
            self.counts.iter_mut().zip(increase).for_each(|(count, more)| *count = (*count + more).max(0));
            let headers = [("authorization", &*self.credential), ("content-type", "application/x-protobuf")];
            let mut connection = Connection::to(self.agent.address).await;
            assert_eq!(
                connection.request("POST /v1/opamp/metrics", &headers, &self.export()).await.status,
                200
            );
        }
        operator.call_ok("GET", &page(), Value::Null).await
    }

    /// Runs until its `Delivering` condition has this status.
    async fn run_until(&mut self, operator: &Operator, increase: Option<[i64; 3]>, status: &str) -> Value {
        let mut agent = Value::Null;
        for _ in 0..30 {
            agent = self.run(operator, increase).await;
            if delivering(&agent) == status {
                return agent;
            }
        }
        panic!("Delivering is not {status:?}: {}", agent["conditions"]);
    }
}

/// The status of `Delivering`; empty if the agent does not have that condition.
fn delivering(agent: &Value) -> &str {
    let found = agent["conditions"].as_array().unwrap().iter().find(|it| it["type"] == "Delivering");
    found.and_then(|it| it["status"].as_str()).unwrap_or_default()
}

#[tokio::test]
async fn a_blocked_backend_shows_on_the_agent_its_exporter_and_the_list_also_after_a_restart() {
    let (dir, server, operator) = start().await;
    let mut collector = Collector::start(&server, &operator).await;
    assert_eq!(delivering(&until_worst(&operator, "healthy").await), "", "no metrics, no claim");
    collector.run_until(&operator, Some([500, 0, 0]), "true").await;
    let agent = collector.run_until(&operator, Some([0, 0, 50]), "false").await;
    assert_eq!(
        (worst(&agent).as_str(), &agent["failing_exporters"][0]["id"]),
        ("critical not_delivering", &json!("otlp/a"))
    );
    let item = agree(&server, &operator, Rule::AgentsNotDelivering, SUBJECT).await;
    let message = item["condition"]["message"].as_str().unwrap();
    assert!(message.contains("otlp/a") && message.contains("queue"), "{message}");
    let graph = operator.call_ok("GET", &format!("{}/pipelines", page()), Value::Null).await;
    let health = &graph["pipelines"][0]["exporters"][0]["health"];
    assert_eq!((&health["healthy"], &health["status"]), (&json!(false), &json!("not delivering")));

    let password = server.first_start.admin_password.clone().unwrap();
    server.stop().await;
    let server = TestServer::start(dir.path()).await;
    let operator = log_in(&server, &password).await;
    collector.agent.address = server.opamp;
    collector.agent.poll().await;
    for _ in 0..6 {
        assert_eq!(delivering(&collector.run(&operator, Some([0, 0, 50])).await), "false");
    }
    let alerts = operator.call_ok("GET", "/alerts/history", Value::Null).await;
    assert!(alerts["items"].as_array().unwrap().iter().all(|it| it["state"] != "resolved"), "{alerts}");
    collector.run_until(&operator, Some([5_000, 0, -5_000]), "true").await;
    recover(&server, &operator, Rule::AgentsNotDelivering).await;
}

#[tokio::test]
async fn a_scrape_that_is_rejected_once_a_minute_raises_an_alert_that_quiet_intervals_do_not_clear() {
    let (_dir, server, operator) = start().await;
    let mut collector = Collector::start(&server, &operator).await;
    for interval in 0..24 {
        let dropped = if interval % 6 == 0 { 200 } else { 0 };
        let agent = collector.run(&operator, Some([0, dropped, 0])).await;
        assert!(
            interval < 9 || worst(&agent) == "critical dropping_data",
            "{interval}: {}",
            agent["conditions"]
        );
    }
    agree(&server, &operator, Rule::AgentsNotDelivering, SUBJECT).await;
}

#[tokio::test]
async fn metrics_that_stop_are_unknown_unless_the_configuration_turns_them_off() {
    let (_dir, server, operator) = start().await;
    let mut collector = Collector::start(&server, &operator).await;
    collector.run_until(&operator, Some([500, 0, 0]), "true").await;
    assert_eq!(worst(&collector.run_until(&operator, None, "unknown").await), "unknown metrics_stopped");
    assert_eq!(operator.call_ok("GET", "/status", Value::Null).await["health"], "unknown");
    collector.run_until(&operator, Some([500, 0, 0]), "true").await;
    let without_metrics = COLLECTOR.replace("service: {", "service: {telemetry: {metrics: {level: None}}, ");
    collector.agent.state.effective_config = Some(crate::fixture::config("", &without_metrics));
    collector.run_until(&operator, None, "").await;
    operator.poll_until("a healthy status", "/status", |status| status["health"] == "healthy").await;
}

#[tokio::test]
async fn an_agent_without_work_is_gone_unless_it_said_goodbye() {
    let (_dir, server, operator) = start().await;
    let mut socket = server.websocket().await;
    socket.round_trip(&full_report(1)).await;
    until_worst(&operator, "healthy").await;
    drop(socket);
    let agent = until_worst(&operator, "warning gone").await;
    assert!(agent["conditions"].as_array().unwrap().iter().all(|it| it["type"] != "Healthy"), "{agent}");
    agree(&server, &operator, Rule::AgentsGone, SUBJECT).await;
    let mut socket = server.websocket().await;
    socket.round_trip(&full_report(1)).await;
    let agent_disconnect = Some(Default::default());
    socket.send_message(&wire::AgentToServer { sequence_num: 1, agent_disconnect, ..full_report(1) }).await;
    until_worst(&operator, "inactive stopped").await;
    recover(&server, &operator, Rule::AgentsGone).await;
}

#[tokio::test]
async fn a_configured_agent_that_shuts_down_is_reported_until_it_is_forgotten() {
    let (_dir, server, operator) = start().await;
    let mut agent = poller(&server, 1, &[]).await;
    config(&operator, super::configs::GOOD).await;
    let assignment = format!("/assignments/{}", assign(&operator, json!({})).await);
    apply(&mut agent).await;
    offers::until_state(&operator, &assignment, "done").await;
    agent.state.agent_disconnect = Some(Default::default());
    agent.poll().await;
    until_worst(&operator, "warning stopped").await;
    agree(&server, &operator, Rule::AgentsGone, SUBJECT).await;
    operator.call_ok("DELETE", &page(), Value::Null).await;
    let is_gone = |item: &Value| item["condition"]["rule"] == "agents_gone";
    operator
        .poll_until("the end of the condition", "/status", |it| {
            !it["items"].as_array().unwrap().iter().any(is_gone)
        })
        .await;
}

#[tokio::test]
async fn pending_unhealthy_and_drifted_agents_agree_in_every_view() {
    let (_dir, server, operator) = start().await;
    operator.call_ok("PATCH", "/trust/policy", json!({ "require_approval": true })).await;
    let mut agent = poller(&server, 1, &[]).await;
    agree(&server, &operator, Rule::AgentsPending, SUBJECT).await;
    operator.call_ok("POST", "/trust/decisions", json!({ "action": "approve", "selector": "" })).await;
    recover(&server, &operator, Rule::AgentsPending).await;

    agent.state.health.as_mut().unwrap().last_error = "out of memory".into();
    set_health(&mut agent, false).await;
    let item = agree(&server, &operator, Rule::AgentsUnhealthy, SUBJECT).await;
    assert_eq!(item["condition"]["detail"], "out of memory");
    agent.state.health.as_mut().unwrap().last_error = "address already in use".into();
    agent.poll().await;
    testkit::until_async("the latest cause", async || {
        let later = agree(&server, &operator, Rule::AgentsUnhealthy, SUBJECT).await;
        assert_eq!(later["condition"]["since"], item["condition"]["since"]);
        later["condition"]["detail"] == "address already in use"
    })
    .await;
    set_health(&mut agent, true).await;
    recover(&server, &operator, Rule::AgentsUnhealthy).await;

    config(&operator, COLLECTOR).await;
    assign(&operator, json!({})).await;
    apply(&mut agent).await;
    agent.state.effective_config =
        Some(crate::fixture::config("", &COLLECTOR.replace("endpoint: a", "endpoint: b")));
    agent.poll().await;
    agree(&server, &operator, Rule::AgentsDrifted, SUBJECT).await;
    agent.state.effective_config = Some(crate::fixture::config("", COLLECTOR));
    agent.poll().await;
    recover(&server, &operator, Rule::AgentsDrifted).await;
    assert_eq!(operator.call("GET", "/agents?condition=fine", Value::Null).await.0, 400);
}

/// A supervisor that has nothing to run.
fn new_machine(server: &TestServer) -> Poller {
    let mut agent = Poller::new(server, 1, "amd64", &[Bit::AcceptsRemoteConfig, Bit::ReportsRemoteConfig]);
    agent.state.health.as_mut().unwrap().status = "no configuration".into();
    agent.state.effective_config = None;
    agent
}

/// Applies the next offer, as a supervisor that then runs its Collector.
async fn run_offer(agent: &mut Poller) -> String {
    let body = String::from_utf8(apply(agent).await.to_vec()).unwrap();
    agent.state.health.as_mut().unwrap().status = "StatusOK".into();
    agent.poll().await;
    body
}

async fn add_layer(operator: &Operator, body: &str) {
    operator.call_ok("POST", "/configs", json!({ "name": "shop", "files": file(body) })).await;
    assign(operator, json!({ "config": "layer/shop" })).await;
}

#[tokio::test]
async fn a_new_machine_whose_configuration_cannot_start_is_unhealthy_with_one_notification() {
    let (_dir, server, operator) = start().await;
    let mut agent = new_machine(&server);
    agent.poll().await;
    until_worst(&operator, "inactive no_configuration").await;
    config(&operator, COLLECTOR).await;
    assign(&operator, json!({})).await;
    let offer = until_some("an offer", async || agent.poll().await.remote_config).await;
    agent.state.remote_config_status = Some(wire::RemoteConfigStatus {
        last_remote_config_hash: offer.config_hash,
        status: wire::RemoteConfigStatuses::Failed.into(),
        error_message: "address already in use".into(),
    });
    agent.poll().await;
    let item = agree(&server, &operator, Rule::AgentsUnhealthy, SUBJECT).await;
    let condition = &item["condition"];
    assert_eq!([&condition["reason"], &condition["detail"]], ["not_running", "address already in use"]);
    agree(&server, &operator, Rule::AgentsNotConfigured, SUBJECT).await;
    let alerts = operator.call_ok("GET", "/alerts", Value::Null).await;
    let notifying = alerts["items"].as_array().unwrap().iter().filter(|it| it["inhibited_by"].is_null());
    let rules: Vec<_> = notifying.filter(|it| it["subject"] == SUBJECT).map(|it| &it["rule"]).collect();
    assert_eq!(rules, ["agents_unhealthy"], "{alerts}");

    // It runs nothing, so a layer that lacks its label keeps neither the fix from it, nor it from the plan.
    add_layer(&operator, "exporters:\n  otlp/a:\n    endpoint: ${var:region}\n").await;
    super::configs::revise(&operator, &COLLECTOR.replace("endpoint: a", "endpoint: fixed")).await;
    let request = json!({ "config": "web", "selector": "", "assignment": "1" });
    assert_eq!(operator.call_ok("POST", "/assignments/preview", request).await["gets"], 1);
    offers::set_revision(&operator, "/assignments/1", 2).await;
    assert!(run_offer(&mut agent).await.contains("fixed"));
}

#[tokio::test]
async fn a_new_machine_gets_the_base_without_a_layer_that_lacks_its_label_but_never_loses_the_layer() {
    let (_dir, server, operator) = start().await;
    config(&operator, COLLECTOR).await;
    assign(&operator, json!({})).await;
    add_layer(&operator, "exporters:\n  otlp/a:\n    endpoint: ${var:region}\n").await;
    let mut agent = new_machine(&server);
    assert_eq!(run_offer(&mut agent).await, COLLECTOR);
    let label = async |labels: Value| {
        operator.call_ok("PUT", &format!("{}/labels", page()), json!({ "labels": labels })).await;
    };
    label(json!({ "team": "a b" })).await;
    until_worst(&operator, "warning missing_layer").await;
    let item = agree(&server, &operator, Rule::AgentsNotConfigured, "team=a b").await;
    let message = "agent-1 on host-1 lacks the layer shop: it has no value for the variable region.";
    assert_eq!(item["condition"]["message"], message);

    // The missing layer does not keep changes of the base from it.
    super::configs::revise(&operator, &COLLECTOR.replace("{otlp: {}}", "{otlp: {protocols: {http: }}}"))
        .await;
    operator.call_ok("POST", "/assignments/1/revision", json!({ "revision": 2, "batch_percent": 50 })).await;
    assert!(run_offer(&mut agent).await.contains("protocols"));
    label(json!({ "region": "eu" })).await;
    assert!(run_offer(&mut agent).await.contains("eu"));
    until_worst(&operator, "healthy").await;
    label(json!({})).await;
    until_worst(&operator, "warning withheld").await;
    assert_eq!(agent.poll().await.remote_config, None, "the base alone would send its data elsewhere");
}

#[tokio::test]
async fn an_agent_keeps_its_layer_if_the_one_that_replaces_it_lacks_a_value() {
    let (_dir, server, operator) = start().await;
    config(&operator, COLLECTOR).await;
    assign(&operator, json!({})).await;
    for (name, selector, endpoint) in [("us", "!eu", "redactor"), ("eu", "eu", "${var:redactor}")] {
        let files = file(&format!("exporters:\n  otlp/a:\n    endpoint: {endpoint}\n"));
        operator.call_ok("POST", "/configs", json!({ "name": name, "files": files })).await;
        assign(&operator, json!({ "config": format!("layer/{name}"), "selector": selector })).await;
    }
    let mut agent = new_machine(&server);
    assert!(run_offer(&mut agent).await.contains("redactor"));
    operator.call_ok("PUT", &format!("{}/labels", page()), json!({ "labels": { "eu": "yes" } })).await;
    until_worst(&operator, "warning withheld").await;
    assert_eq!(agent.poll().await.remote_config, None);
}

#[tokio::test]
async fn agents_that_wait_for_their_batch_are_listed_but_need_no_attention() {
    let (_dir, server, operator) = start().await;
    let _agents = [poller(&server, 1, &[]).await, poller(&server, 2, &[]).await];
    config(&operator, COLLECTOR).await;
    assign(&operator, json!({ "batch_percent": 50 })).await;
    let is_listed = |page: &Value| {
        let mut all: Vec<_> = page["items"].as_array().unwrap().iter().map(worst).collect();
        all.sort();
        all == ["progressing applying", "progressing waiting"]
    };
    operator.poll_until("both agents", "/agents?condition=Configured", is_listed).await;
    assert_eq!(operator.call_ok("GET", "/agents?condition=any", Value::Null).await["total"], 0);
    assert_eq!(operator.call_ok("GET", "/overview", Value::Null).await["attention"]["agents"], 0);
}

#[tokio::test]
async fn a_new_machine_gets_nothing_and_is_unhealthy_if_the_base_needs_the_layer() {
    simulate();
    for base in
        [COLLECTOR.replace("exporters: {otlp/a: {endpoint: a}}", ""), "receivers: {otlp: {}}\n".to_owned()]
    {
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let operator = first_admin(&server).await;
        config(&operator, &base).await;
        assign(&operator, json!({})).await;
        add_layer(
            &operator,
            &COLLECTOR.replace("endpoint: a", "endpoint: \"${secret:key-${var:region:-eu}}\""),
        )
        .await;
        let mut agent = new_machine(&server);
        agent.poll().await;
        let page = until_worst(&operator, "warning not_running").await;
        assert!(
            page["conditions"][0]["message"].as_str().unwrap().contains("\"key-eu\" not found"),
            "{page}"
        );
        assert_eq!(agent.poll().await.remote_config, None);
    }
}

#[tokio::test]
async fn an_offer_that_is_never_answered_is_progress_for_only_five_minutes() {
    let (_dir, server, operator) = start().await;
    config(&operator, COLLECTOR).await;
    assign(&operator, json!({})).await;
    let mut agent = poller(&server, 1, &[]).await;
    until_worst(&operator, "progressing applying").await;
    for _ in 0..31 {
        tokio::time::sleep(INTERVAL).await;
        agent.poll().await;
    }
    until_worst(&operator, "warning unanswered").await;
    agree(&server, &operator, Rule::AgentsNotConfigured, SUBJECT).await;
}

#[tokio::test]
async fn a_bridge_whose_pods_are_not_ready_is_unhealthy_outside_a_rollout() {
    let (_dir, server, operator) = start().await;
    let mut bridge = Poller::new(&server, 1, "amd64", &[Bit::AcceptsRemoteConfig]);
    let operator_mode =
        wire::AnyValue { value: Some(wire::any_value::Value::StringValue("operator".into())) };
    let mode =
        wire::KeyValue { key: "opentelemetry.io/opamp.bridge.mode".into(), value: Some(operator_mode) };
    bridge.state.agent_description.as_mut().unwrap().non_identifying_attributes.push(mode);
    for (healthy, status, expected) in [(false, "0/2", "pods_not_ready"), (true, "2/2", "healthy")] {
        let pool = wire::ComponentHealth { healthy, status: status.into(), ..Default::default() };
        bridge.state.health.as_mut().unwrap().component_health_map = [("default/pool".into(), pool)].into();
        bridge.poll().await;
        operator.poll_until(expected, &page(), |agent| worst(agent).ends_with(expected)).await;
    }
}

#[tokio::test]
async fn the_list_of_healthy_agents_never_has_a_disconnected_one() {
    let (_dir, server, operator) = start().await;
    let mut socket = server.websocket().await;
    socket.round_trip(&full_report(1)).await;
    operator.poll_until("the agent", "/agents?health=healthy", |page| page["total"] == 1).await;
    drop(socket);
    let is_gone = |page: &Value| page["items"][0]["state"] != "connected";
    let page = operator.poll_until("the disconnect", "/agents?health=healthy", is_gone).await;
    assert_eq!((&page["items"], &page["total"]), (&json!([]), &json!(0)));
}
