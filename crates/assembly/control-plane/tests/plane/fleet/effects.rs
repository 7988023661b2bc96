//! Plans name what agents would lose, and the guard holds every loss that no plan confirmed.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use fleet_store::{AssignmentChange, Store};
use model::AssignmentId;
use opamp_proto::wire::{self, AgentCapabilities as Bit, Message as _};
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value};
use opentelemetry_proto::tonic::metrics::v1 as otlp;
use serde_json::{Value, json};
use store::{AuditEntry, OpenOptions};
use tempfile::TempDir;
use testkit::raw::Connection;
use testkit::{Operator, until_some};

use super::configs::{assign, file};
use super::offers::Poller;
use super::telemetry_gate::own_metrics;
use crate::fixture::{PASSWORD, TestServer, config as effective, simulate, uid};
use crate::fleet::{first_admin, operator as log_in};

const BASE: &str = "
receivers: {otlp: }
exporters: {otlp/a: {endpoint: a}}
service: {pipelines: {logs: {receivers: [otlp], exporters: [otlp/a]}}}
";
const SHOP: &str = "
processors: {batch: }
service: {pipelines: {logs/shop: {receivers: [otlp], processors: [batch], exporters: [otlp/a]}}}
";
const AUDIT: &str =
    "service: {pipelines: {logs/audit: {receivers: [otlp], processors: [batch], exporters: [otlp/a]}}}";
const SHOP_LOST: [&str; 2] = ["the pipeline logs/shop stops", "the layer shop is removed"];
const QUEUE_LOST: &str = "a restart loses the data queued for otlp/a";

/// An agent that applies every offer when it is polled, and becomes unhealthy on those that contain `poison`.
struct Collector {
    agent: Poller,
    runs: String,
    /// The credential for its own metrics, the number of its exports, and the records that it has sent.
    metrics: (String, u64, i64),
}

struct Fleet {
    dir: TempDir,
    server: TestServer,
    operator: Operator,
    collectors: Vec<Collector>,
}

impl Collector {
    async fn start(server: &TestServer, number: u8) -> Self {
        let bits = [
            Bit::AcceptsRemoteConfig,
            Bit::ReportsRemoteConfig,
            Bit::ReportsOwnMetrics,
            Bit::ReportsConnectionSettingsStatus,
        ];
        let mut agent = Poller::new(server, number, "amd64", &bits);
        agent.state.remote_config_status = Some(Default::default());
        let mut collector = Self { agent, runs: String::new(), metrics: Default::default() };
        collector.poll().await;
        collector
    }

    async fn poll(&mut self) {
        let Some(offer) = self.agent.poll().await.remote_config else { return };
        let body = offer.config.unwrap().config_map.into_values().next().unwrap_or_default().body;
        self.runs = String::from_utf8(body.to_vec()).unwrap();
        let state = &mut self.agent.state;
        state.effective_config = Some(effective("", &self.runs));
        state.health.as_mut().unwrap().healthy = !self.runs.contains("poison");
        state.remote_config_status = Some(wire::RemoteConfigStatus {
            last_remote_config_hash: offer.config_hash,
            status: wire::RemoteConfigStatuses::Applied.into(),
            ..Default::default()
        });
        self.agent.poll().await;
    }

    /// Reports an interval in which `otlp/a` sent this many records and was left with this queue.
    async fn export(&mut self, sent: i64, queued: i64) {
        self.metrics.1 += 1;
        self.metrics.2 += sent;
        let attribute = |(key, text): (&str, &str)| {
            let value = Some(AnyValue { value: Some(any_value::Value::StringValue(text.into())) });
            KeyValue { key: key.into(), value, ..Default::default() }
        };
        let points = |value| {
            vec![otlp::NumberDataPoint {
                attributes: [("exporter", "otlp/a"), ("data_type", "logs")].map(attribute).into(),
                start_time_unix_nano: 1,
                time_unix_nano: self.metrics.1 * 1_000_000_000,
                value: Some(otlp::number_data_point::Value::AsInt(value)),
                ..Default::default()
            }]
        };
        let sum =
            otlp::Sum { data_points: points(self.metrics.2), aggregation_temporality: 2, is_monotonic: true };
        let metrics = [
            ("otelcol_exporter_sent_log_records", otlp::metric::Data::Sum(sum)),
            (
                "otelcol_exporter_queue_size",
                otlp::metric::Data::Gauge(otlp::Gauge { data_points: points(queued) }),
            ),
        ];
        let metrics = metrics.map(|(name, data)| otlp::Metric {
            name: name.into(),
            data: Some(data),
            ..Default::default()
        });
        let scope_metrics = vec![otlp::ScopeMetrics { metrics: metrics.into(), ..Default::default() }];
        let resource_metrics = vec![otlp::ResourceMetrics { scope_metrics, ..Default::default() }];
        let body = otlp::MetricsData { resource_metrics }.encode_to_vec();
        let headers =
            [("authorization", self.metrics.0.as_str()), ("content-type", "application/x-protobuf")];
        // The server drops exports that follow each other within 100 ms.
        tokio::time::sleep(Duration::from_millis(110)).await;
        let mut connection = Connection::to(self.agent.address).await;
        assert_eq!(connection.request("POST /v1/opamp/metrics", &headers, &body).await.status, 200);
    }
}

impl Fleet {
    /// Starts agents that run `BASE` from assignment 1.
    async fn start(agents: u8) -> Self {
        simulate();
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let operator = first_admin(&server).await;
        let mut fleet = Self { dir, server, operator, collectors: Vec::new() };
        for number in 1..=agents {
            fleet.collectors.push(Collector::start(&fleet.server, number).await);
        }
        fleet.deliver("base", BASE, "").await;
        fleet
    }

    async fn save(&self, name: &str, body: &str) {
        let name = name.trim_start_matches("layer/");
        self.operator.call_ok("POST", "/configs", json!({ "name": name, "files": file(body) })).await;
    }

    async fn revise(&self, name: &str, body: &str) {
        self.operator
            .call_ok("POST", &format!("/configs/{name}/revisions"), json!({ "files": file(body) }))
            .await;
    }

    async fn deliver(&mut self, name: &str, body: &str, selector: &str) {
        self.save(name, body).await;
        let id = assign(&self.operator, json!({ "config": name, "selector": selector })).await;
        let is_applied = |it: &Value| it["progress"]["applied"] == it["progress"]["eligible"];
        self.until(&format!("/assignments/{id}"), |it| it["state"] == "done" && is_applied(it)).await;
    }

    async fn post(&self, path: &str, body: Value) -> Value {
        self.operator.call_ok("POST", path, body).await
    }

    async fn get(&self, path: &str) -> Value {
        self.operator.call_ok("GET", path, Value::Null).await
    }

    /// Polls the agents until a resource satisfies `condition`.
    async fn until(&mut self, path: &str, condition: impl Fn(&Value) -> bool) -> Value {
        until_some(path, async || {
            for collector in &mut self.collectors {
                collector.poll().await;
            }
            Some(self.operator.call_ok("GET", path, Value::Null).await).filter(&condition)
        })
        .await
    }

    /// Polls the agents until the one with this index runs something that satisfies `condition`.
    async fn until_running(&mut self, index: usize, condition: impl Fn(&str) -> bool) {
        until_some("the configuration", async || {
            for collector in &mut self.collectors {
                collector.poll().await;
            }
            condition(&self.collectors[index].runs).then_some(())
        })
        .await;
    }

    /// Waits for a single hold that covers this many agents.
    async fn until_held(&mut self, agents: &str) -> Value {
        let is_held = |all: &Value| all["items"][0]["summary"].as_str().is_some_and(|it| it.contains(agents));
        let mut holds = self.until("/holds", is_held).await;
        assert_eq!(holds["items"].as_array().unwrap().len(), 1, "{holds}");
        holds["items"][0].take()
    }

    /// Stops the server, lets `edit` write to its store, and starts it again.
    async fn restart(mut self, edit: impl AsyncFnOnce(&Store)) -> Self {
        let first_start = self.server.first_start.clone();
        self.server.stop().await;
        let options = OpenOptions {
            database_url: testkit::postgres::requested_url(self.dir.path()),
            blocks_caller: true,
            ..OpenOptions::administer(self.dir.path().join("muster.db"), "0.0.0-test")
        };
        edit(&Store::open(options, server_base::clock::wall()).unwrap()).await;
        self.server = TestServer::start(self.dir.path()).await;
        self.operator = log_in(&self.server, first_start.admin_password.as_ref().unwrap()).await;
        self.server.first_start = first_start;
        self.collectors.iter_mut().for_each(|it| it.agent.address = self.server.opamp);
        self
    }

    /// Collects the agents' own metrics, and blocks the queue of the first.
    async fn block_queue(&mut self) {
        let profile = json!({ "own_metrics": { "this_server": true } });
        self.operator.call_ok("PUT", "/connections/metrics", profile).await;
        assign(&self.operator, json!({ "config": "connection/metrics" })).await;
        for collector in &mut self.collectors {
            collector.metrics.0 =
                own_metrics(&mut collector.agent).await.headers.unwrap().headers.remove(0).value;
            collector.export(100, 0).await;
        }
        self.collectors[0].export(0, 7).await;
    }
}

fn details(plan: &Value) -> Vec<&str> {
    plan["effects"].as_array().into_iter().flatten().map(|it| it["detail"].as_str().unwrap()).collect()
}

async fn release(operator: &Operator, hold: &Value) -> u16 {
    let path = format!("/holds/{}/release", hold["id"].as_str().unwrap());
    operator.call("POST", &path, json!({ "effects": hold["effects"] })).await.0
}

fn entry() -> AuditEntry {
    AuditEntry::system(server_base::clock::now(), "assignment.change", "assignment")
}

#[tokio::test]
async fn a_destructive_change_written_into_the_store_stops_no_pipeline() {
    let mut fleet = Fleet::start(3).await;
    fleet.deliver("layer/shop", SHOP, "host.name in (host-1,host-2)").await;
    fleet.revise("base", &BASE.replace("endpoint: a", "endpoint: b")).await;
    let mut fleet = fleet
        .restart(async |store| {
            store.delete_assignment(AssignmentId(2), entry()).await.unwrap();
            let mut base = store.assignments().await.unwrap().remove(0);
            base.settled = Some(store.config("base").await.unwrap().unwrap().latest.id);
            store.change_assignment(AssignmentChange::of(base), entry()).await.unwrap().unwrap();
        })
        .await;
    let hold = fleet.until_held("2 agents").await;
    assert_eq!(hold["effects"], json!(SHOP_LOST));
    fleet.until_running(2, |it| it.contains("endpoint: b")).await;
    let base = fleet.until("/assignments/1", |it| it["progress"]["applied"] == 1).await;
    assert_eq!(base["progress"]["applying"], 2);

    let unrelated = fleet.post("/labels", json!({ "selector": "", "set": { "team": "x" } })).await;
    assert_eq!(details(&unrelated), [""; 0]);
    fleet.until_held("2 agents").await;
    assert!(fleet.collectors[..2].iter().all(|it| it.runs.contains("logs/shop")));

    assert_eq!(release(&fleet.operator, &hold).await / 100, 2);
    fleet.until("/assignments/1", |it| it["progress"]["applied"] == 3).await;
    assert_eq!(fleet.get("/holds").await["items"], json!([]));
}

#[tokio::test]
async fn a_scoped_operator_sees_and_releases_only_the_held_agents_of_the_scope() {
    let mut fleet = Fleet::start(3).await;
    fleet.deliver("layer/shop", SHOP, "").await;
    for (number, team) in [(1, "ant"), (2, "ant"), (3, "bee")] {
        let set = json!({ "team": team, "rack": number.to_string() });
        fleet.post("/labels", json!({ "agents": [uid(number).to_string()], "set": set })).await;
    }
    let scope = json!({ "agents": ["team=ant"] });
    fleet
        .post("/users", json!({ "name": "ant", "role": "operator", "password": PASSWORD, "scope": scope }))
        .await;
    let delete =
        async |store: &Store| assert!(store.delete_assignment(AssignmentId(2), entry()).await.unwrap());
    let mut fleet = fleet.restart(delete).await;
    fleet.until("/holds", |it| it.to_string().contains("host-1, host-2") && it["items"][1].is_object()).await;
    let ant = Operator::log_in(fleet.server.console, "ant", PASSWORD).await;
    let own = ant.call_ok("GET", "/holds", Value::Null).await;
    assert!(own["items"][1].is_null() && !own.to_string().contains("host-3"), "{own}");
    assert_eq!(release(&ant, &own["items"][0]).await / 100, 2);
    fleet.until("/holds", |it| it["items"][1].is_null()).await;
    let has_shop: Vec<_> = fleet.collectors.iter().map(|it| it.runs.contains("logs/shop")).collect();
    assert_eq!(has_shop, [false, false, true]);
}

#[tokio::test]
async fn every_change_confirms_the_losses_that_its_plan_names() {
    let mut fleet = Fleet::start(1).await;
    let set = json!({ "selector": "", "set": { "team": "shop" } });
    let unset = json!({ "selector": "", "remove": ["team"] });
    fleet.post("/labels", set.clone()).await;
    fleet.deliver("layer/shop", SHOP, "team=shop").await;
    let pin = format!("/agents/{}/config", uid(1));
    let retarget = json!({ "config": "shop", "selector": "team=other", "assignment": "2" });
    let (base, none) = (json!({ "config": "base" }), Value::Null);
    for [preview, change, undo] in [
        [("POST", "/labels/preview", unset.clone()), ("POST", "/labels", unset), ("POST", "/labels", set)],
        [
            ("POST", &format!("{pin}/preview"), base.clone()),
            ("PUT", &pin, base),
            ("DELETE", &pin, none.clone()),
        ],
        [
            ("POST", "/assignments/preview", retarget),
            ("PATCH", "/assignments/2", json!({ "selector": "team=other" })),
            ("PATCH", "/assignments/2", json!({ "selector": "team=shop" })),
        ],
    ] {
        let plan = fleet.operator.call_ok(preview.0, preview.1, preview.2).await;
        assert_eq!(details(plan.get("impact").unwrap_or(&plan)), SHOP_LOST, "{}", preview.1);
        assert_eq!(details(&fleet.operator.call_ok(change.0, change.1, change.2).await), SHOP_LOST);
        fleet.until_running(0, |it| it == BASE).await;
        fleet.operator.call_ok(undo.0, undo.1, undo.2).await;
        fleet.until_running(0, |it| it.contains("logs/shop")).await;
    }
    assert_eq!(details(&fleet.get("/assignments/2/clear-preview").await), SHOP_LOST);
    fleet.operator.call_ok("DELETE", "/assignments/2?clear=true", none.clone()).await;
    fleet.until_running(0, |it| it == BASE).await;

    fleet.save("traces", &BASE.replace("logs", "traces")).await;
    fleet.operator.call_ok("PUT", &pin, json!({ "config": "traces" })).await;
    fleet.until_running(0, |it| it.contains("traces")).await;
    assert_eq!(details(&fleet.get(&format!("{pin}/unpin-preview")).await), ["the pipeline traces stops"]);
    fleet.operator.call_ok("DELETE", &pin, none.clone()).await;
    fleet.until_running(0, |it| it == BASE).await;

    assign(&fleet.operator, json!({ "config": "traces", "priority": -1 })).await;
    assert_eq!(details(&fleet.get("/assignments/1/delete-preview").await), ["the pipeline logs stops"]);
    fleet.operator.call_ok("DELETE", "/assignments/1", none).await;
    fleet.until_running(0, |it| it.contains("traces")).await;
}

#[tokio::test]
async fn a_confirmation_for_one_agent_is_spent_when_the_loss_happens() {
    let mut fleet = Fleet::start(1).await;
    fleet.deliver("layer/shop", SHOP, "!team").await;
    fleet.post("/labels", json!({ "selector": "", "set": { "team": "x" } })).await;
    fleet.until_running(0, |it| it == BASE).await;
    fleet.post("/labels", json!({ "selector": "", "remove": ["team"] })).await;
    fleet.until_running(0, |it| it.contains("logs/shop")).await;
    let delete =
        async |store: &Store| assert!(store.delete_assignment(AssignmentId(2), entry()).await.unwrap());
    assert_eq!(fleet.restart(delete).await.until_held("1 agent").await["effects"], json!(SHOP_LOST));
}

#[tokio::test]
async fn a_confirmed_rollout_covers_agents_that_were_offline_or_arrive_later() {
    let mut fleet = Fleet::start(3).await;
    let offline = fleet.collectors.pop().unwrap();
    let mut fleet = fleet.restart(async |_| {}).await;
    fleet.until("/overview", |it| it["agents"]["connected"] == 2).await;
    let traces = BASE.replace("logs", "traces");
    fleet.revise("base", &traces).await;
    fleet.revise("base", &format!("{traces}# again\n")).await;
    let staged = json!({ "revision": 2, "batch_percent": 50, "strategy": { "approval": "first" } });
    let started = fleet.post("/assignments/1/revision", staged).await;
    assert_eq!(
        (details(&started), &started["effects"][0]["agents"]),
        (vec!["the pipeline logs stops"], &json!(3))
    );
    fleet.until("/assignments/1", |it| it["stage"]["phase"] == "awaiting approval").await;
    fleet.collectors.push(Collector::start(&fleet.server, 4).await);
    fleet.until_running(2, |it| it == BASE).await;
    fleet.post("/assignments/1/approve", Value::Null).await;
    fleet.until_running(2, |it| it == traces).await;
    fleet.until("/assignments/1", |it| it["progress"]["applied"] == 3).await;
    fleet.post("/assignments/1/revision", json!({ "revision": 3 })).await;
    fleet.until(&format!("/agents/{}", uid(3)), |it| it["config"]["state"] == "offered").await;
    fleet.collectors.push(offline);
    fleet.collectors[3].agent.address = fleet.server.opamp;
    fleet.until_running(3, |it| it.contains("again")).await;
}

#[tokio::test]
async fn an_automatic_rollback_takes_back_what_its_revision_added() {
    let mut fleet = Fleet::start(1).await;
    fleet.revise("base", &format!("# poison{}", BASE.replace("logs", "traces"))).await;
    let strategy = json!({ "on_failure": "rollback", "soak_seconds": 5 });
    fleet.post("/assignments/1/revision", json!({ "revision": 2, "strategy": strategy })).await;
    fleet.until("/assignments/1", |it| it["state"] == "rolled back").await;
    assert_eq!(fleet.collectors[0].runs, BASE);
    fleet.save("shop", &SHOP.replace("batch", "poison")).await;
    assign(&fleet.operator, json!({ "config": "layer/shop", "strategy": strategy })).await;
    fleet.until("/assignments/2", |it| it["state"] == "rolled back").await;
    assert_eq!(fleet.collectors[0].runs, BASE);
}

#[tokio::test]
async fn removing_a_layer_that_another_needs_is_never_sent() {
    const INVALID: &str = "invalid merge: the processor batch is used but not defined";
    let mut fleet = Fleet::start(1).await;
    fleet.deliver("layer/shop", SHOP, "").await;
    fleet.deliver("layer/audit", AUDIT, "").await;
    let plan = fleet.get("/assignments/2/clear-preview").await;
    assert_eq!((details(&plan)[0], &plan["withheld"]["total"]), (INVALID, &json!(1)));
    fleet.operator.call_ok("DELETE", "/assignments/2?clear=true", Value::Null).await;
    let hold = fleet.until_held("1 agent").await;
    assert_eq!((&hold["effects"], release(&fleet.operator, &hold).await), (&json!([INVALID]), 409));
    assert!(fleet.collectors[0].runs.contains("logs/shop"));

    fleet.revise("audit", &format!("processors: {{batch: }}\n{AUDIT}")).await;
    fleet.post("/assignments/3/revision", json!({ "revision": 2 })).await;
    fleet.until("/assignments", |it| it["total"] == 2).await;
    assert!(!fleet.collectors[0].runs.contains("logs/shop"));
}

#[tokio::test]
async fn a_layer_may_use_a_component_only_where_local_files_define_it() {
    let mut fleet = Fleet::start(2).await;
    let with_local = format!("processors: {{batch: }}{BASE}");
    fleet.collectors[0].agent.state.effective_config = Some(effective("", &with_local));
    fleet.until(&format!("/agents/{}", uid(1)), |it| it.to_string().contains("batch")).await;
    fleet.save("audit", AUDIT).await;
    let plan = fleet.post("/assignments/preview", json!({ "config": "layer/audit", "selector": "" })).await;
    assert_eq!(plan["impact"]["effects"][0]["examples"], json!(["host-2"]));
    assign(&fleet.operator, json!({ "config": "layer/audit" })).await;
    fleet.until_running(0, |it| it.contains("logs/audit")).await;
    fleet.until_held("1 agent: host-2").await;
    assert_eq!(
        (fleet.collectors[1].runs.as_str(), &fleet.get("/assignments/2").await["state"]),
        (BASE, &json!("rolling"))
    );
}

#[tokio::test]
async fn a_plan_names_what_an_override_takes_from_the_local_files_of_each_agent() {
    let mut fleet = Fleet::start(2).await;
    let with_local = "
extensions: {opamp: {}}
receivers: {otlp: , zipkin: }
exporters: {otlp/local: {endpoint: here}}
service: {pipelines: {traces: {receivers: [otlp, zipkin], exporters: [otlp/local]}}}";
    fleet.collectors[1].agent.state.effective_config = Some(effective("", with_local));
    fleet.until(&format!("/agents/{}", uid(2)), |agent| agent.to_string().contains("zipkin")).await;
    let overrides = "exporters::otlp/local::endpoint: there\nservice::pipelines::traces::receivers: [otlp]\n";
    fleet.revise("base", &format!("{BASE}{overrides}")).await;
    let request = json!({ "config": "base", "selector": "", "assignment": "1" });
    let plan = fleet.post("/assignments/preview", request).await;
    assert_eq!(
        details(&plan["impact"]),
        [
            "otlp/local sends to another destination; its endpoint changes from here to there",
            "the pipeline traces stops receiving from zipkin"
        ]
    );
    assert_eq!(plan["impact"]["effects"][0]["examples"], json!(["host-2"]));
}

#[tokio::test]
async fn an_exporter_is_renamed_in_a_base_and_a_layer_in_stages() {
    let mut fleet = Fleet::start(2).await;
    fleet.deliver("layer/shop", SHOP, "").await;
    fleet.revise("base", &BASE.replace("otlp/a", "otlp/main")).await;
    fleet.revise("shop", &SHOP.replace("otlp/a", "otlp/main")).await;
    let mut request = json!({ "config": "base", "selector": "", "assignment": "1" });
    let alone = fleet.post("/assignments/preview", request.clone()).await;
    assert_eq!(details(&alone["impact"]), ["invalid merge: the exporter otlp/a is used but not defined"]);
    assert!(alone["impact"]["withheld"].to_string().contains("(layers: shop)"), "{alone}");
    request["with"] = json!([{ "config": "layer/shop", "revision": 2, "selector": "", "assignment": "2" }]);
    assert_eq!(details(&fleet.post("/assignments/preview", request).await["impact"]), [""; 0]);

    let staged = json!({ "revision": 2, "batch_percent": 50, "strategy": { "approval": "first" } });
    for id in [1, 2] {
        fleet.post(&format!("/assignments/{id}/revision"), staged.clone()).await;
    }
    for id in [1, 2] {
        fleet.until(&format!("/assignments/{id}"), |it| it["stage"]["phase"] == "awaiting approval").await;
    }
    for id in [1, 2] {
        fleet.post(&format!("/assignments/{id}/approve"), Value::Null).await;
    }
    for id in [1, 2] {
        fleet.until(&format!("/assignments/{id}"), |it| it["state"] == "done").await;
    }
    assert!(fleet.collectors.iter().all(|it| !it.runs.contains("otlp/a") && it.runs.contains("logs/shop")));
}

#[tokio::test]
async fn a_layer_that_replaces_exporters_says_so_and_one_that_appends_keeps_them() {
    let mut fleet = Fleet::start(1).await;
    let layer =
        |list| format!("exporters: {{debug: }}\nservice: {{pipelines: {{logs: {{exporters: {list}}}}}}}");
    fleet.save("replace", &layer("[debug]")).await;
    let plan = fleet.post("/assignments/preview", json!({ "config": "layer/replace", "selector": "" })).await;
    assert_eq!(details(&plan["impact"]), ["the pipeline logs stops sending to otlp/a"]);
    fleet.deliver("layer/append", &layer("[..., debug]"), "").await;
    let runs = &fleet.collectors[0].runs;
    assert!(runs.split_whitespace().collect::<String>().contains("exporters:-otlp/a-debug"), "{runs}");
}

#[tokio::test]
async fn an_agent_with_a_blocked_queue_waits_until_it_drains() {
    let mut fleet = Fleet::start(2).await;
    fleet.block_queue().await;
    fleet.revise("base", &format!("{BASE}# harmless\n")).await;
    let plan = fleet
        .post("/assignments/preview", json!({ "config": "base", "selector": "", "assignment": "1" }))
        .await;
    assert_eq!(details(&plan["impact"]), ["the change waits until the queue of otlp/a drains"]);
    fleet.post("/assignments/1/revision", json!({ "revision": 2 })).await;
    assert_eq!(fleet.until_held("host-1").await["effects"], json!([QUEUE_LOST]));
    let waiting = fleet.until("/assignments/1", |it| it["progress"]["applied"] == 1).await;
    assert_eq!(waiting["state"], "rolling");

    // The server forgets the metrics when it restarts.
    let mut fleet = fleet.restart(async |_| {}).await;
    fleet.until_held("host-1").await;
    assert_eq!(fleet.collectors[0].runs, BASE);
    fleet.collectors[0].export(50, 0).await;
    fleet.until("/assignments/1", |it| it["state"] == "done" && it["progress"]["applied"] == 2).await;
}

#[tokio::test]
async fn a_restart_gives_up_a_blocked_queue_only_on_request() {
    let mut fleet = Fleet::start(2).await;
    fleet.block_queue().await;
    let (status, problem) = fleet.operator.call("POST", "/restarts", json!({ "selector": "" })).await;
    assert!(status == 409 && problem.to_string().contains(QUEUE_LOST), "{problem}");
    fleet.post("/restarts", json!({ "agents": [uid(2).to_string()] })).await;
    fleet.post("/restarts", json!({ "selector": "", "lose_queues": true })).await;
}

#[tokio::test]
async fn agents_keep_a_configuration_that_an_older_copy_of_the_database_does_not_know() {
    let mut fleet = Fleet::start(3).await.restart(async |_| {}).await;
    for collector in &mut fleet.collectors[..2] {
        collector.runs = "newer".to_owned();
        collector.agent.state.remote_config_status.as_mut().unwrap().last_remote_config_hash =
            vec![7; 32].into();
    }
    fleet.until_held("2 agents").await;
    let mut fleet = fleet.restart(async |_| {}).await;
    let hold = fleet.until_held("2 agents").await;
    assert!(hold["effects"].to_string().contains("the database does not know"), "{hold}");
    assert_eq!(Vec::from_iter(fleet.collectors.iter().map(|it| &it.runs)), ["newer", "newer", BASE]);
    assert_eq!(release(&fleet.operator, &hold).await, 204);
    let returning = fleet.until("/assignments/1", |it| it["state"] == "rolling").await;
    assert_eq!(returning["revision"], 1);
    fleet.until("/holds", |it| it["items"][0]["id"] == "history:server").await;
    fleet.until_running(0, |it| it == BASE).await;
}

#[tokio::test]
async fn a_blocked_queue_is_given_up_for_a_release_or_a_fix_of_its_exporter() {
    let mut fleet = Fleet::start(1).await;
    fleet.block_queue().await;
    fleet.revise("base", &format!("{BASE}# harmless\n")).await;
    fleet.post("/assignments/1/revision", json!({ "revision": 2 })).await;
    let hold = fleet.until_held("host-1").await;
    assert_eq!(release(&fleet.operator, &hold).await / 100, 2);
    fleet.until("/assignments/1", |it| it["state"] == "done" && it["progress"]["applied"] == 1).await;

    let set_url = async |fleet: &Fleet, content| {
        fleet
            .operator
            .call_ok(
                "PUT",
                "/config-secrets/url?at_once=true",
                json!({ "content": STANDARD.encode(content) }),
            )
            .await
    };
    set_url(&fleet, "first-url").await;
    fleet.revise("base", &BASE.replace("endpoint: a", "endpoint: '${secret:url}'")).await;
    fleet.collectors[0].export(0, 7).await;
    let moved = "otlp/a sends to another destination; its endpoint changes from a to ${secret:url}";
    assert_eq!(
        details(&fleet.post("/assignments/1/revision", json!({ "revision": 3 })).await),
        [moved, QUEUE_LOST]
    );
    fleet.until("/assignments/1", |it| it["state"] == "done" && it["progress"]["applied"] == 1).await;
    assert_eq!(details(&set_url(&fleet, "second-url").await), [QUEUE_LOST]);
    fleet.until_running(0, |it| it.contains("second-url")).await;
}

#[tokio::test]
async fn an_unanswered_offer_adds_to_what_is_guarded_and_never_takes_from_it() {
    let with_traces = BASE.replace("{logs:", "{traces: {receivers: [otlp], exporters: [otlp/a]}, logs:");
    let mut fleet = Fleet::start(2).await;
    for (number, body) in [(1, with_traces), (2, BASE.replace("logs", "traces"))] {
        let (name, pin) = (format!("next-{number}"), format!("/agents/{}/config", uid(number)));
        fleet.save(&name, &body).await;
        fleet.operator.call_ok("PUT", &pin, json!({ "config": name })).await;
    }
    for collector in &mut fleet.collectors {
        until_some("the offer", async || collector.agent.poll().await.remote_config).await;
    }
    let check = async |store: &Store| {
        for (number, expected) in [(1, [true, true]), (2, [true, false])] {
            let stored = store.outlines(Some(vec![uid(number)])).await.unwrap();
            let outline = &stored.by_digest[&stored.agents[0].digest];
            assert_eq!(["logs", "traces"].map(|it| outline.contains(it)), expected, "{outline}");
        }
    };
    fleet.restart(check).await;
}
