//! The conditions of services, jobs, domains and hosts, and the limits of what suppresses their alerts.

pub(super) mod host;

use std::time::Duration;

use host_proto::ToServer;
use host_proto::desired::Section;
use host_proto::message::{DiskMetrics, EngineMetrics, IngressStatus, Metrics};
use host_proto::report::ReplicaState::{Exited, Restarting, Running, Starting, Unhealthy};
use host_proto::report::{ItemResult, ItemState};
use host_proto::task::{Outcome, TaskResult};
use model::alert::Rule;
use serde_json::{Value, json};
use server_base::clock;
use server_base::simulation::Simulation;
use testkit::{Machine, Operator, within};
use tokio::time::sleep;

use self::host::{ScriptedHost, digest};
use super::hosts::{Api, deploy_ok};
use crate::agreement::{views_agree, views_recover};
use crate::fixture::{TestServer, simulate};
use crate::fleet::first_admin;

const WEB_PAGES: &[&str] = &["/services", "/services/shop/web", "/projects", "/projects/shop"];
const HOST_PAGES: &[&str] = &["/hosts", "/hosts/h1"];
const STORE: &str =
    "services: {db: {image: 'db:1', volumes: ['data:/data']}, web: {image: 'web:1'}}\nvolumes: {data: {}}";

/// A server on a simulated clock, with one host that runs the project `shop`.
struct Shop {
    server: TestServer,
    operator: Operator,
    host: ScriptedHost,
    dir: tempfile::TempDir,
}

impl Shop {
    async fn deploy(compose: &str) -> Self {
        simulate();
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let host = ScriptedHost::join(&server, &api).await;
        deploy_ok(&api, compose).await;
        Self { operator: first_admin(&server).await, server, host, dir }
    }

    async fn get(&self, path: &str) -> Value {
        self.operator.call_ok("GET", path, Value::Null).await
    }

    async fn start_deployment(&self, compose: &str) {
        self.operator.call_ok("POST", "/projects/shop/deployments", super::hosts::files(compose)).await;
    }

    /// Polls every five simulated seconds, for longer than the default timers of a service.
    async fn until(&self, description: &str, path: &str, predicate: impl Fn(&Value) -> bool) {
        let poll = async {
            while !predicate(&self.get(path).await) {
                sleep(Duration::from_secs(5)).await;
            }
        };
        within(Duration::from_mins(12), description, poll).await;
    }

    /// Waits until the worst condition of an object is `health reason`.
    async fn until_condition(&self, path: &str, expected: &str) {
        self.until(expected, path, |it| worst(it) == expected).await;
    }

    async fn until_firing(&self, expected: &[&str]) {
        self.until(&format!("the alerts {expected:?}"), "/alerts", |it| firing(it) == expected).await;
    }

    async fn agree(&self, rule: Rule, subject: &str, pages: &[&str]) -> Value {
        views_agree(&self.server, &self.operator, rule, subject, pages).await["condition"].take()
    }

    async fn recover(&self, rule: Rule, subject: &str, pages: &[&str]) {
        views_recover(&self.server, &self.operator, rule, subject, pages).await;
    }

    /// Starts a backup that stops `db`, and returns the message that ends it.
    async fn stop_for_backup(&mut self) -> ToServer {
        let backup = json!({ "project": "shop", "volume": "data", "options": { "mode": "stop" } });
        self.operator.call_ok("POST", "/backups", backup).await;
        let id = self.host.next_job().await.id;
        self.host.set("db", Exited, 0);
        self.until_condition("/services/shop/db", "progressing backup").await;
        ToServer::JobResult(TaskResult { id, log_size: 0, outcome: Outcome::default() })
    }

    /// Moves both clocks past a limit.
    async fn skip(&mut self, minutes: i64) {
        Simulation::install(clock::now_utc() + time::Duration::minutes(minutes), 2);
        clock::catch_up(model::RunningTime(clock::now().0 + minutes * 60_000));
        self.operator = first_admin(&self.server).await;
    }
}

fn worst(object: &Value) -> String {
    let condition = &object["conditions"][0];
    format!("{} {}", condition["health"], condition["reason"]).replace('"', "").trim().to_owned()
}

/// The firing alerts about the availability of services and hosts.
fn firing(alerts: &Value) -> Vec<String> {
    let items = alerts["items"].as_array().unwrap().iter();
    let firing = items.filter(|it| it["state"] == "firing" && it["rule"] != "deployment_failed");
    let mut names: Vec<_> =
        firing.map(|it| format!("{} {}", it["rule"], it["subject"]).replace('"', "")).collect();
    names.sort();
    names
}

fn metrics(is_engine_up: bool, free_bytes: u64) -> ToServer {
    let facts = Machine::named("h1").facts().docker;
    let mut metrics =
        Metrics { engine: EngineMetrics { containers: 0, up: is_engine_up, facts }, ..Metrics::default() };
    metrics.host.disk = vec![DiskMetrics {
        mount: "/".to_owned(),
        total_bytes: 10 << 30,
        free_bytes,
        ..DiskMetrics::default()
    }];
    ToServer::Metrics(Box::new(metrics))
}

#[tokio::test]
async fn a_slow_crash_loop_is_down_although_every_report_says_running() {
    let shop =
        Shop::deploy("services: {web: {image: 'web:1'}, off: {image: 'off:1', deploy: {replicas: 0}}}").await;
    let status = shop.get("/status").await;
    assert_eq!([&status["health"], &status["items"]], [&json!("healthy"), &json!([])]);
    for path in ["/services/shop/web", "/projects/shop", "/hosts/h1"] {
        assert_eq!(worst(&shop.get(path).await), "healthy", "{path}");
    }
    assert_eq!(worst(&shop.get("/services/shop/off").await), "inactive stopped");
    for restarts in 1..=3 {
        assert_eq!(worst(&shop.get("/services/shop/web").await), "healthy");
        sleep(Duration::from_secs(8)).await;
        shop.host.set("web", Running, restarts);
    }
    let condition = shop.agree(Rule::ServiceDown, "shop/web", WEB_PAGES).await;
    assert_eq!(condition["message"], "Service shop/web is down: a replica keeps restarting.");
    assert_eq!(shop.get("/services/shop/web").await["state"], "failed");
    shop.recover(Rule::ServiceDown, "shop/web", WEB_PAGES).await;
    shop.server.stop().await;
}

#[tokio::test]
async fn one_unhealthy_replica_degrades_its_service() {
    let shop = Shop::deploy("services: {web: {image: 'web:1', deploy: {replicas: 2}}}").await;
    shop.host.edit(|script| script.only_number = Some(1));
    shop.host.set("web", Unhealthy, 0);
    let condition = shop.agree(Rule::ServiceDegraded, "shop/web", WEB_PAGES).await;
    assert_eq!(condition["reason"], "unhealthy");
    assert_eq!(worst(&shop.get("/hosts/h1").await), "healthy", "one fault is one condition");
    shop.host.set("web", Running, 0);
    shop.recover(Rule::ServiceDegraded, "shop/web", WEB_PAGES).await;
    shop.server.stop().await;
}

#[tokio::test]
async fn an_oom_kill_degrades_a_running_service_for_an_hour() {
    let mut shop = Shop::deploy("services: {web: {image: 'web:1', mem_limit: 64m}}").await;
    shop.host.edit(|script| script.oom_kills = vec!["2026-01-01T00:00:00Z".to_owned()]);
    shop.until_condition("/services/shop/web", "warning out_of_memory").await;
    let service = shop.get("/services/shop/web").await;
    assert!(service["conditions"][0].to_string().contains("its limit is 64 MiB"), "{service}");
    shop.skip(60).await;
    shop.until_condition("/services/shop/web", "healthy").await;
    shop.server.stop().await;
}

#[tokio::test]
async fn an_abort_needs_no_attention_and_deploying_the_previous_files_ends_a_rollback() {
    let file = |version: u32| format!("services: {{web: {{image: 'web:{version}'}}}}");
    let shop = Shop::deploy(&file(1)).await;
    shop.host.set("web:2", Starting, 0);
    shop.start_deployment(&file(2)).await;
    shop.operator.call_ok("POST", "/deployments/2/abort", Value::Null).await;
    shop.until("the rollback", "/deployments/2", |it| it["state"] == "rolled back").await;
    assert_eq!(worst(&shop.get("/services/shop/web").await), "healthy");

    shop.host.set("web:3", Unhealthy, 0);
    shop.start_deployment(&file(3)).await;
    shop.until_condition("/services/shop/web", "warning rolled_back").await;
    shop.start_deployment(&file(1)).await;
    assert_eq!(worst(&shop.get("/services/shop/web").await), "healthy");
    assert_eq!(shop.get("/deployments").await["items"][0]["id"], "3");
    shop.server.stop().await;
}

#[tokio::test]
async fn a_release_that_replaced_a_running_one_is_down_when_it_exits_with_zero() {
    let shop = Shop::deploy("services: {web: {image: 'web:1'}}").await;
    deploy_ok(&Api::admin(&shop.server).await, "services: {web: {image: 'web:2'}}").await;
    sleep(Duration::from_mins(6)).await;
    shop.host.edit(|script| script.exit_code = Some(0));
    shop.host.set("web", Exited, 0);
    let condition = shop.agree(Rule::ServiceDown, "shop/web", WEB_PAGES).await;
    assert!(condition["message"].as_str().unwrap().contains("exited with code 0"), "{condition}");
    assert_eq!(shop.get("/services/shop/web").await["state"], "failed");
    shop.server.stop().await;
}

#[tokio::test]
async fn a_server_that_has_just_started_waits_for_its_hosts_but_not_for_ever() {
    let compose = "services: {web: {image: 'web:1', expose: [3000], x-muster: {domains: shop.example.com}}}";
    let Shop { server, host, dir, .. } = Shop::deploy(compose).await;
    let password = server.first_start.admin_password.clone();
    server.stop().await;
    let mut server = TestServer::start(dir.path()).await;
    server.first_start.admin_password = password;
    let shop = Shop { operator: first_admin(&server).await, server, host, dir };
    for path in ["/hosts/h1", "/services/shop/web"] {
        assert_eq!(worst(&shop.get(path).await), "progressing server_starting");
    }
    assert_eq!(worst(&shop.get("/domains").await["items"][0]), "progressing ordering");
    assert_eq!(shop.get("/status").await["health"], "progressing");
    shop.until_firing(&["host_offline h1", "service_down shop/web"]).await;
    assert_eq!(worst(&shop.get("/domains").await["items"][0]), "warning no_ingress");
    shop.server.stop().await;
}

#[tokio::test]
async fn a_waiting_canary_hides_neither_its_serving_release_nor_another_service() {
    let file = |version: u32| {
        let canary = "domains: shop.example.com, canary: {stages: [10], soak: 1s}";
        format!(
            "services: {{web: {{image: 'web:{version}', expose: [3000], x-muster: {{{canary}}}}}, \
             worker: {{image: 'worker:{version}'}}}}"
        )
    };
    let shop = Shop::deploy(&file(1)).await;
    shop.host.send(ToServer::IngressStatus(IngressStatus {
        canaries: Some([].into()),
        ..IngressStatus::default()
    }));
    shop.start_deployment(&file(2)).await;
    shop.until_condition("/services/shop/web", "unknown canary_waiting").await;
    shop.host.set("web:1", Unhealthy, 0);
    shop.until_firing(&["service_down shop/web"]).await;
    assert_eq!(shop.get("/deployments/2").await["state"], "running");
    shop.host.set("worker", Restarting, 3);
    shop.until_firing(&["service_down shop/web", "service_down shop/worker"]).await;
    shop.server.stop().await;
}

#[tokio::test]
async fn a_service_that_is_down_while_it_waits_its_turn_alerts() {
    let file = |version: u32| {
        format!(
            "services: {{db: {{image: 'db:{version}', healthcheck: {{test: [CMD, 'true']}}, x-muster: {{deadline: 10m}}}}, \
             web: {{image: 'web:{version}', depends_on: {{db: {{condition: service_healthy}}}}}}}}"
        )
    };
    let shop = Shop::deploy(&file(1)).await;
    shop.host.set("db:2", Starting, 0);
    shop.start_deployment(&file(2)).await;
    shop.host.set("web:1", Exited, 0);
    shop.until_firing(&["service_down shop/web"]).await;
    assert_eq!(worst(&shop.get("/services/shop/db").await), "progressing deploying");
    shop.server.stop().await;
}

#[tokio::test]
async fn stop_mode_backups_of_a_service_that_starts_slowly_page_nobody() {
    let mut shop = Shop::deploy(STORE).await;
    for _ in 0..2 {
        let result = shop.stop_for_backup().await;
        sleep(Duration::from_secs(75)).await;
        shop.host.send(result);
        // A health check without a start period fails until the service is up.
        for (state, seconds) in [(Starting, 6), (Unhealthy, 7), (Running, 30)] {
            shop.host.set("db", state, 0);
            sleep(Duration::from_secs(seconds)).await;
            assert!(!worst(&shop.get("/services/shop/db").await).starts_with("critical"), "{state:?}");
        }
    }
    assert_eq!(shop.get("/alerts").await["items"], json!([]));
    assert_eq!(shop.get("/alerts/history").await["items"], json!([]));
    shop.server.stop().await;
}

#[tokio::test]
async fn a_service_that_does_not_come_back_after_its_backup_alerts() {
    let mut shop = Shop::deploy(STORE).await;
    let result = shop.stop_for_backup().await;
    shop.host.send(result);
    shop.host.set("db", Starting, 0);
    shop.until_firing(&["service_down shop/db"]).await;
    shop.server.stop().await;
}

#[tokio::test]
async fn maintenance_suppresses_only_what_it_stops_and_not_for_ever() {
    let compose = "services: {db: {image: 'db:1', restart: always, volumes: ['data:/data']}, \
         web: {image: 'web:1', restart: on-failure, volumes: ['cache:/cache']}}\nvolumes: {data: {}, cache: {}}";
    let mut shop = Shop::deploy(compose).await;
    shop.operator.call_ok("POST", "/hosts/h1/drain", json!({ "stop": true })).await;
    shop.until_condition("/services/shop/db", "progressing maintenance").await;
    shop.host.set("web", Unhealthy, 0);
    shop.until_firing(&["service_down shop/web"]).await;
    shop.skip(6 * 60).await;
    shop.until_condition("/services/shop/db", "critical maintenance_overdue").await;
    shop.server.stop().await;
}

#[tokio::test]
async fn h21_replica_on_unreachable_host_is_stranded() {
    let shop = Shop::deploy("services: {web: {image: 'web:1'}}").await;
    let expect_stranded = async |reason: &str| {
        shop.until_condition("/hosts/h1", reason).await;
        shop.agree(Rule::HostOffline, "h1", HOST_PAGES).await;
        let service = shop.get("/services/shop/web").await;
        assert_eq!(worst(&service), "critical host_unavailable");
        assert_eq!([&service["state"], &service["replicas"][0]["state"]], ["stranded"; 2]);
    };
    shop.host.send(metrics(false, 9 << 30));
    expect_stranded("critical engine_down").await;
    shop.host.send(metrics(true, 9 << 30));
    shop.recover(Rule::HostOffline, "h1", HOST_PAGES).await;
    shop.host.task.abort();
    expect_stranded("critical offline").await;
    shop.server.stop().await;
}

#[tokio::test]
async fn a_full_disk_and_a_failed_item_are_conditions_of_their_host() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, operator) = (Api::admin(&server).await, first_admin(&server).await);
    let mut host = api.sim_host("h1").await;
    host.state.lock().unwrap().items.push(ItemResult {
        section: Section::Networks,
        id: "net_1".to_owned(),
        name: "network of-another-team".to_owned(),
        state: ItemState::Failed,
        error: Some("no bridge".to_owned()),
        attempts: 1,
        retry_in_ms: None,
    });
    host.send(metrics(true, 1 << 20)).await;
    tokio::spawn(host.run());
    views_agree(&server, &operator, Rule::DiskFilling, "h1", HOST_PAGES).await;
    let item = views_agree(&server, &operator, Rule::HostDegraded, "h1", HOST_PAGES).await;
    assert_eq!(item["condition"]["reason"], "apply_failed");
    assert!(!item.to_string().contains("another-team"), "{item}");
    assert_eq!(api.host("h1").await.problems[0], "network of-another-team: no bridge");
    server.stop().await;
}

#[tokio::test]
async fn a_failed_cron_job_is_a_condition_until_a_run_succeeds() {
    let job = "{jobs: {tick: {command: [a], schedule: '*/10 * * * * *'}}}";
    let mut shop = Shop::deploy(&format!("services: {{web: {{image: 'web:1', x-muster: {job}}}}}")).await;
    let finish = |id, outcome| ToServer::JobResult(TaskResult { id, log_size: 0, outcome });
    let first = shop.host.next_job().await.id;
    shop.host.send(finish(first.clone(), Outcome::failed("no")));
    let condition = shop.agree(Rule::JobFailed, "shop/web/tick", &["/jobs"]).await;
    assert_eq!(condition["next_step"], format!("muster jobs logs {first}"));
    let mut next = first.clone();
    while next == first {
        next = shop.host.next_job().await.id;
    }
    shop.host.send(finish(next, Outcome::default()));
    shop.recover(Rule::JobFailed, "shop/web/tick", &["/jobs"]).await;
    shop.server.stop().await;
}

#[tokio::test]
async fn a_certificate_that_cannot_be_ordered_is_a_condition_of_its_domain() {
    let shop =
        Shop::deploy("services: {web: {image: 'web:1', expose: [3000], x-muster: {domains: shop.test}}}")
            .await;
    let condition = shop.agree(Rule::CertificateExpiring, "shop/shop.test", &["/domains"]).await;
    assert_eq!(condition["reason"], "order_failed");
    assert!(condition["detail"].as_str().unwrap().contains("only for public names"), "{condition}");
    shop.server.stop().await;
}

#[tokio::test]
async fn a_tag_that_has_moved_or_cannot_be_checked_is_a_condition_of_its_service() {
    let updates = "{image_updates: {action: notify, interval: 10s}}";
    let shop = Shop::deploy(&format!("services: {{web: {{image: 'web:1', x-muster: {updates}}}}}")).await;
    shop.agree(Rule::ImageCheckFailed, "shop/web", WEB_PAGES).await;
    shop.host.edit(|script| script.tag_digest = Some(digest('2')));
    shop.until_condition("/services/shop/web", "warning tag_moved").await;
    shop.agree(Rule::ImageOutdated, "shop/web", WEB_PAGES).await;
    shop.recover(Rule::ImageCheckFailed, "shop/web", WEB_PAGES).await;
    shop.server.stop().await;
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_backup_suppresses_only_the_services_that_it_stops_and_not_for_ever() {
        let mut shop = Shop::deploy(STORE).await;
        shop.stop_for_backup().await;
        shop.host.set("web", Exited, 0);
        shop.until_firing(&["service_down shop/web"]).await;
        sleep(Duration::from_mins(30)).await;
        shop.until_firing(&["service_down shop/db", "service_down shop/web"]).await;
        shop.server.stop().await;
    }

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_rollback_is_a_condition_until_the_next_deployment_of_that_service_or_for_a_day() {
        let file = |web: u32, db: u32| {
            format!("services: {{web: {{image: 'web:{web}'}}, db: {{image: 'db:{db}'}}}}")
        };
        let mut shop = Shop::deploy(&file(1, 1)).await;
        shop.host.set("web:2", Unhealthy, 0);
        shop.start_deployment(&file(2, 1)).await;
        shop.until_condition("/services/shop/web", "warning rolled_back").await;
        let condition = shop.agree(Rule::DeploymentFailed, "shop/web", WEB_PAGES).await;
        assert_eq!(condition["next_step"], "muster deployments show 2");
        let api = Api::admin(&shop.server).await;
        deploy_ok(&api, &file(1, 2)).await;
        assert_eq!(worst(&shop.get("/services/shop/web").await), "warning rolled_back");
        deploy_ok(&api, &file(3, 2)).await;
        shop.recover(Rule::DeploymentFailed, "shop/web", WEB_PAGES).await;

        shop.start_deployment(&file(2, 2)).await;
        shop.until_condition("/services/shop/web", "warning rolled_back").await;
        shop.skip(24 * 60).await;
        shop.until_condition("/services/shop/web", "healthy").await;
        shop.server.stop().await;
    }
}
