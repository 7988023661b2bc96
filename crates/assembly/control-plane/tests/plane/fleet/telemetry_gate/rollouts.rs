//! Rollouts over two agents that relay their own metrics every second. Each sends logs steadily, and metrics from a
//! scrape every six seconds. A comment in a revision says how it behaves.

mod content;
mod upstream;

use std::time::Duration;

use fleet_model::remote_config::{COMPARE_CAPABILITY, METRICS_CAPABILITY, NOTES_TYPE};
use tempfile::TempDir;
use testkit::Operator;
use tokio::time::Interval;

use super::*;
use crate::fleet::rollout_gates::poller;
use crate::webhooks::alerts::{create_channel, requests};

const ASSIGNMENT: &str = "/assignments/1";
const SCRAPE_SECONDS: u64 = 6;

struct Collector {
    agent: Poller,
    runs: String,
    started: u64,
    /// The items that were accepted, sent and rejected: of logs, and of metrics.
    counts: [[u64; 3]; 2],
    /// Whether its requests get no answer.
    is_cut_off: bool,
    supervisor: Option<content::Supervisor>,
    /// Set if it runs under the upstream supervisor, which relays no metrics.
    upstream: Option<upstream::Supervisor>,
}

impl Collector {
    fn new(agent: Poller, runs: &str) -> Self {
        Self {
            agent,
            runs: runs.to_owned(),
            started: 0,
            counts: Default::default(),
            is_cut_off: false,
            supervisor: None,
            upstream: None,
        }
    }

    fn is_stalled(&self) -> bool {
        self.is_cut_off || self.runs.contains("closed port")
    }

    async fn tick(&mut self, second: u64) {
        let is_stalled = self.is_stalled();
        let is_scraping = (second - self.started) % SCRAPE_SECONDS == 1;
        let [logs, metrics] = &mut self.counts;
        if !self.runs.contains("idle") {
            logs[0] += 100;
            metrics[0] += 10 * u64::from(is_scraping);
        }
        if !is_stalled {
            let kept =
                [("sampled", 20), ("a third", 3)].into_iter().find(|(word, _)| self.runs.contains(word));
            logs[1] = logs[0] / kept.map_or(1, |(_, one_in)| one_in);
            metrics[if self.runs.contains("wrong key") { 2 } else { 1 }] = metrics[0];
        }
        if let Some(upstream) = &self.upstream {
            upstream.upload(self.agent.address, &self.export(second), second - self.started).await;
            return self.poll(second).await;
        }
        self.send("otlp", self.export(second), second).await;
        if let Some(notes) = self.supervisor.as_ref().map(|supervisor| supervisor.notes(&self.runs)) {
            self.send(NOTES_TYPE, notes, second).await;
        }
    }

    async fn send(&mut self, kind: &str, data: Vec<u8>, second: u64) {
        let message = wire::CustomMessage {
            capability: METRICS_CAPABILITY.into(),
            r#type: kind.into(),
            data: data.into(),
        };
        self.agent.state.custom_message = Some(message);
        self.poll(second).await;
    }

    async fn poll(&mut self, second: u64) {
        let reply = self.agent.poll().await;
        self.agent.state.custom_message = None;
        if let Some((upstream, offer)) = self.upstream.as_mut().zip(reply.connection_settings) {
            upstream.receive(offer);
        }
        if let Some((supervisor, request)) = self.supervisor.as_mut().zip(reply.custom_message) {
            supervisor.receive(&request.data, &self.runs);
        }
        let Some(offer) = reply.remote_config else { return };
        let file = offer.config.unwrap().config_map.into_values().next().unwrap_or_default();
        self.runs = String::from_utf8(file.body.to_vec()).unwrap();
        self.started = second;
        self.counts = Default::default();
        self.agent.state.remote_config_status = Some(wire::RemoteConfigStatus {
            last_remote_config_hash: offer.config_hash,
            status: wire::RemoteConfigStatuses::Applied.into(),
            ..Default::default()
        });
        self.agent.poll().await;
    }

    fn export(&self, second: u64) -> Vec<u8> {
        let mut metrics = Vec::new();
        let signals = [("logs", "log_records"), ("metrics", "metric_points")];
        for ((signal, items), [accepted, sent, failed]) in signals.into_iter().zip(self.counts) {
            for (role, name, value) in [
                ("receiver", format!("accepted_{items}"), accepted),
                ("exporter", format!("sent_{items}"), sent),
                ("exporter", format!("send_failed_{items}"), failed),
                (
                    "exporter",
                    "in_flight_requests".to_owned(),
                    u64::from(self.is_stalled() && accepted > sent),
                ),
            ] {
                let attribute = |(key, text): (&str, String)| {
                    let value = Some(AnyValue { value: Some(any_value::Value::StringValue(text)) });
                    KeyValue { key: key.into(), value, ..Default::default() }
                };
                let point = otlp::NumberDataPoint {
                    attributes: [(role, format!("otlp/{signal}")), ("data_type", signal.to_owned())]
                        .map(attribute)
                        .into(),
                    start_time_unix_nano: self.started * 1_000_000_000,
                    time_unix_nano: second * 1_000_000_000,
                    value: Some(otlp::number_data_point::Value::AsInt(value as i64)),
                    ..Default::default()
                };
                let sum =
                    otlp::Sum { data_points: vec![point], aggregation_temporality: 2, is_monotonic: true };
                let (name, data) = (format!("otelcol_{role}_{name}"), Some(otlp::metric::Data::Sum(sum)));
                metrics.push(otlp::Metric { name, data, ..Default::default() });
            }
        }
        let scope_metrics = vec![otlp::ScopeMetrics { metrics, ..Default::default() }];
        let resource_metrics = vec![otlp::ResourceMetrics { scope_metrics, ..Default::default() }];
        otlp::MetricsData { resource_metrics }.encode_to_vec()
    }
}

struct Fleet {
    _server: (TestServer, TempDir),
    operator: Operator,
    collectors: Vec<Collector>,
    clock: Interval,
    second: u64,
}

impl Fleet {
    /// Returns once the agents have run a first revision, with this comment, for three scrapes.
    async fn start(comment: &str) -> Self {
        Self::with_services(comment, &[None; 2]).await
    }

    /// An agent with a service compares its content.
    async fn with_services(comment: &str, services: &[Option<&'static str>]) -> Self {
        simulate();
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let (operator, mut collectors) = (first_admin(&server).await, Vec::new());
        for (number, service) in (1..).zip(services) {
            let mut agent = poller(&server, number, &[]).await;
            let mut capabilities = vec![METRICS_CAPABILITY.to_owned()];
            capabilities.extend(service.map(|_| COMPARE_CAPABILITY.to_owned()));
            agent.state.custom_capabilities = Some(wire::CustomCapabilities { capabilities });
            let supervisor = service.map(content::Supervisor::new);
            collectors.push(Collector { supervisor, ..Collector::new(agent, comment) });
        }
        config(&operator, &format!("{COLLECTOR}# {comment}\n")).await;
        assign(&operator, "web", 1, 100).await;
        let clock = tokio::time::interval(Duration::from_secs(1));
        let mut fleet = Self { _server: (server, dir), operator, collectors, clock, second: 0 };
        fleet.until(|it| it["state"] == "done").await;
        fleet.run_for(3 * SCRAPE_SECONDS).await;
        fleet
    }

    /// Lets the agents run, and returns the assignment.
    async fn run_for(&mut self, seconds: u64) -> Value {
        for _ in 0..seconds {
            self.clock.tick().await;
            self.second += 1;
            for collector in &mut self.collectors {
                collector.tick(self.second).await;
            }
        }
        self.operator.call_ok("GET", ASSIGNMENT, Value::Null).await
    }

    async fn until(&mut self, test: impl Fn(&Value) -> bool) -> Value {
        let deadline = self.second + 600;
        loop {
            let assignment = self.run_for(1).await;
            if test(&assignment) {
                return assignment;
            }
            assert!(self.second < deadline, "{assignment}");
        }
    }

    async fn until_ended(&mut self) -> Value {
        self.until(|it| it["state"] == "done" || it["state"] == "rolled back").await
    }

    async fn roll_out(&mut self, comment: &str) {
        revise(&self.operator, &format!("{COLLECTOR}# {comment}\n")).await;
        let strategy = json!({ "soak_seconds": 4, "later_soak_seconds": 4, "on_failure": "rollback" });
        let request = json!({ "revision": 2, "batch_percent": 50, "strategy": strategy });
        self.operator.call_ok("POST", "/assignments/1/revision", request).await;
    }

    /// Rolls out a revision with a connector, and pauses on a failure.
    async fn roll_out_filter(&mut self, revision: u32, comment: &str) -> Value {
        revise(&self.operator, &format!("{COLLECTOR}connectors: {{forward: {{}}}}\n# {comment}\n")).await;
        let strategy = json!({ "soak_seconds": 8, "later_soak_seconds": 8 });
        let request = json!({ "revision": revision, "batch_percent": 50, "strategy": strategy });
        self.operator.call_ok("POST", "/assignments/1/revision", request).await;
        self.until(|it| it["state"] != "rolling").await
    }

    fn set_outage(&mut self, is_on: bool) {
        self.collectors.iter_mut().for_each(|collector| collector.is_cut_off = is_on);
    }
}

fn has_reason(assignment: &Value, word: &str) -> bool {
    assignment["conditions"]
        .as_array()
        .unwrap()
        .iter()
        .any(|it| it["reason"].as_str().unwrap().contains(word))
}

#[track_caller]
fn assert_rolled_back(assignment: &Value, reason: &str) {
    let is_named = assignment["pause"].to_string().contains(reason);
    assert!(
        is_named && assignment["state"] == "rolled back" && assignment["stage"]["number"] == 1,
        "{assignment}"
    );
}

#[tokio::test]
async fn a_wrong_key_under_a_slow_scrape_is_rolled_back_beside_steady_traffic() {
    let mut fleet = Fleet::start("good").await;
    fleet.roll_out("wrong key").await;
    assert_rolled_back(&fleet.until_ended().await, "an exporter's requests fail (metrics to otlp/metrics)");
}

#[tokio::test]
async fn a_revision_that_cannot_deliver_waits_during_an_outage() {
    let mut fleet = Fleet::start("good").await;
    fleet.set_outage(true);
    fleet.run_for(20).await;
    fleet.roll_out("wrong key").await;
    let waiting = fleet.run_for(30).await;
    assert!(
        waiting["state"] == "rolling" && waiting["stage"]["number"] == 1 && has_reason(&waiting, "outage"),
        "{waiting}"
    );
    fleet.set_outage(false);
    assert_rolled_back(&fleet.until_ended().await, "(metrics to otlp/metrics)");
}

#[tokio::test]
async fn an_outage_in_the_last_stage_and_a_late_retry_blame_nobody() {
    let mut fleet = Fleet::start("good").await;
    fleet.roll_out("better").await;
    fleet.until(|it| it["stage"]["number"] == 2).await;
    fleet.set_outage(true);
    let waiting = fleet.run_for(20).await;
    assert!(waiting["state"] == "rolling" && has_reason(&waiting, "outage"), "{waiting}");
    fleet.collectors.iter_mut().min_by_key(|it| it.started).unwrap().is_cut_off = false;
    assert_eq!(fleet.run_for(20).await["state"], "rolling");
    fleet.set_outage(false);
    let done = fleet.until_ended().await;
    assert!(
        done["state"] == "done" && done["gates"]["telemetry"] == 2 && !has_reason(&done, "not_judged"),
        "{done}"
    );
}

#[tokio::test]
async fn a_drop_in_volume_is_rolled_back_and_passes_once_accepted() {
    let mut fleet = Fleet::start("good").await;
    fleet.roll_out("sampled").await;
    let stopped = fleet.until_ended().await;
    assert_rolled_back(&stopped, "of the expected volume (logs)");
    assert!(stopped["conditions"].to_string().contains("--accept-drop logs=95%"), "{stopped}");
    let accepted = json!({ "accept_drop": stopped["stage"]["observed_drop"] });
    fleet.operator.call_ok("POST", "/assignments/1/retry", accepted).await;
    let done = fleet.until_ended().await;
    assert!(done["state"] == "done" && done["settled_revision"] == 2, "{done}");
}

#[tokio::test]
async fn idle_agents_are_not_judged() {
    let mut fleet = Fleet::start("idle").await;
    fleet.roll_out("idle, with a wrong key").await;
    let done = fleet.until_ended().await;
    assert!(
        done["state"] == "done" && done["gates"]["telemetry"] == 0 && has_reason(&done, "not_judged"),
        "{done}"
    );
    assert!(done["gates"]["telemetry_gap"].as_str().unwrap().contains("too little traffic"), "{done}");
}

#[tokio::test]
async fn a_finding_stops_the_first_stage_until_it_is_accepted() {
    let mut fleet = Fleet::start("good").await;
    let stopped = fleet.roll_out_filter(2, "a third").await;
    assert!(stopped["state"] == "paused" && stopped["stage"]["number"] == 1, "{stopped}");
    assert!(
        stopped["pause"]["text"].as_str().unwrap().starts_with("logs to otlp/logs fell from"),
        "{stopped}"
    );
    for (accepts, state) in [(false, "paused"), (true, "done")] {
        fleet.operator.call_ok("POST", "/assignments/1/retry", json!({ "accept_findings": accepts })).await;
        let ended = fleet.until(|it| it["state"] != "rolling").await;
        assert!(ended["state"] == state && ended["stage"]["findings"][0]["accepted"] == accepts, "{ended}");
    }
}

#[tokio::test]
async fn chat_hears_of_the_finding_and_the_changed_component() {
    let mut fleet = Fleet::start("good").await;
    let chat = create_channel(&fleet.operator, "all", "slack", json!({})).await;
    fleet.roll_out_filter(2, "a third").await;
    let sent = requests(&chat, 1).await;
    let body = &sent[0].body;
    assert!(
        body.contains("gate stopped it: logs to") && body.contains("changed: connector forward"),
        "{body}"
    );
}

#[tokio::test]
async fn a_finding_that_was_rolled_back_passes_once_accepted() {
    let mut fleet = Fleet::start("good").await;
    fleet.operator.call_ok("PATCH", ASSIGNMENT, json!({ "strategy": { "on_failure": "rollback" } })).await;
    fleet.roll_out_filter(2, "a third").await;
    let stopped = fleet.until_ended().await;
    assert_rolled_back(&stopped, "logs to otlp/logs fell from");
    assert!(stopped["actions"].as_array().unwrap().contains(&json!("accept")), "{stopped}");
    fleet.operator.call_ok("POST", "/assignments/1/retry", json!({ "accept_findings": true })).await;
    assert_eq!(fleet.until_ended().await["settled_revision"], 2);
}

#[tokio::test]
async fn a_revision_that_follows_a_stopped_one_is_compared_with_the_settled_one() {
    let mut fleet = Fleet::start("good").await;
    fleet.roll_out_filter(2, "a third").await;
    let ended = fleet.roll_out_filter(3, "still a third").await;
    assert_eq!(ended["state"], "paused", "{ended}");
}

#[tokio::test]
async fn a_server_that_only_reports_findings_finishes_the_rollout() {
    let mut fleet = Fleet::start("good").await;
    assert_eq!(fleet.operator.call("PUT", "/rollout-policy", json!({ "on_findings": "warn" })).await.0, 422);
    fleet.operator.call_ok("PUT", "/rollout-policy", json!({ "on_findings": "report" })).await;
    let done = fleet.roll_out_filter(2, "a third").await;
    assert!(done["state"] == "done" && has_reason(&done, "data_changed"), "{done}");
}

#[tokio::test]
async fn a_revision_with_the_fault_of_a_stopped_one_stops_on_the_same_agent() {
    let mut fleet = Fleet::start("good").await;
    for (revision, comment) in [(2, "idle"), (3, "still idle")] {
        let stopped = fleet.roll_out_filter(revision, comment).await;
        assert_eq!(stopped["state"], "paused", "{stopped}");
        assert!(fleet.collectors.iter().any(|collector| collector.runs.contains("good")), "{stopped}");
        assert!(!stopped["conditions"].to_string().contains("--accept-drop"), "{stopped}");
    }
    assert_eq!(fleet.roll_out_filter(4, "fixed").await["state"], "done");
}

#[tokio::test]
async fn an_older_revision_that_never_ran_is_rolled_out_in_stages() {
    let mut fleet = Fleet::start("good").await;
    revise(&fleet.operator, &format!("{COLLECTOR}# only saved\n")).await;
    assert_eq!(fleet.roll_out_filter(3, "good too").await["state"], "done");
    fleet.operator.call_ok("PATCH", ASSIGNMENT, json!({ "batch_percent": 50 })).await;
    for (revision, percent) in [(2, 50), (1, 100)] {
        let started =
            fleet.operator.call_ok("POST", "/assignments/1/revision", json!({ "revision": revision })).await;
        assert_eq!(started["rollout_batch_percent"], percent, "{started}");
    }
}
