//! Deployments and conditions follow what a domain's visitors get.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use host_proto::message::{
    DomainTraffic, EngineMetrics, Facts, HostFirewall, IngressStatus, Metrics, ServiceTraffic,
};
use host_proto::{ToServer, fake, probe};
use model::alert::Rule;
use serde_json::{Value, json};
use testkit::sim_host::SimHostState;
use testkit::{HelloOptions, ImageBehavior, Machine, SimHost, until_async};
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;

use super::{NAME, assert_refused, until_response_contains};
use crate::agreement::{views_agree, views_recover};
use crate::fixture::{TestServer, simulate};
use crate::fleet::first_admin;
use crate::hosting::hosts::{Api, deploy_ok};

const SUBJECT: &str = "shop/shop.test";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Netd {
    Working,
    /// It applies no new routes.
    Stuck,
    BehindUfw,
}

/// An ingress host that probes. `web:1` listens on port 3000, and `web:bad` answers with errors.
struct Host {
    observed: Arc<Mutex<SimHostState>>,
    netd: watch::Sender<Netd>,
    outbox: mpsc::UnboundedSender<ToServer>,
    counted: DomainTraffic,
    metrics_sent: u64,
}

impl Host {
    async fn join(server: &TestServer, api: &Api<'_>) -> Self {
        let machine = Machine::named("h1");
        let token = api.join(&machine).await.host_token;
        let facts = Some(Facts { ingress: true, ..machine.facts() });
        let options =
            HelloOptions { facts, features: vec![probe::FEATURE.to_owned()], ..HelloOptions::default() };
        let mut host = SimHost::connect(server.console, token.expose(), &machine, options).await;
        let observed = host.state.clone();
        for (tag, behavior) in [("1", ImageBehavior::ListensOn(3000)), ("bad", ImageBehavior::ServerErrors)] {
            observed.lock().unwrap().image_behaviors.insert(format!("docker.io/library/web:{tag}"), behavior);
        }
        let (netd, mut changes) = watch::channel(Netd::Working);
        let (outbox, mut queue) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    Ok(frame) = host.next() => host.handle(frame).await,
                    Some(message) = queue.recv() => host.send(message).await,
                    Ok(()) = changes.changed() => {}
                    else => return,
                }
                let netd = *changes.borrow();
                let status = host.state.lock().unwrap().states.last().map(fake::ingress_status);
                if let Some(status) = status.filter(|_| netd != Netd::Stuck) {
                    let http_blocked_by = (netd == Netd::BehindUfw).then_some(HostFirewall::Ufw);
                    host.send(ToServer::IngressStatus(IngressStatus { http_blocked_by, ..status })).await;
                }
            }
        });
        until_async("the host", async || api.host("h1").await.in_sync).await;
        Self { observed, netd, outbox, counted: DomainTraffic::default(), metrics_sent: 0 }
    }

    /// Lets one interval of metrics pass with 100 requests. Its errors are those of one page.
    async fn serve(&mut self, errors: u64) {
        sleep(host_proto::limits::METRICS_INTERVAL).await;
        self.counted.requests += 100;
        self.counted.errors += errors;
        self.metrics_sent += 1;
        let service = self.observed.lock().unwrap().last().replicas[0].service_id.clone();
        let mut traffic = ServiceTraffic::of_domains(service, [(NAME.to_owned(), self.counted)].into());
        traffic.failing_paths.insert(NAME.to_owned(), "POST /checkout".to_owned());
        let metrics = Metrics {
            seq: self.metrics_sent,
            engine: EngineMetrics { up: true, ..EngineMetrics::default() },
            ingress: vec![traffic],
            ..Metrics::default()
        };
        self.outbox.send(ToServer::Metrics(Box::new(metrics))).unwrap();
    }

    /// Asserts that every route so far has led to port 3000 of `web:1`.
    fn assert_only_first_release_served(&self) {
        for state in &self.observed.lock().unwrap().states {
            let routes = state.ingress.iter().flat_map(|ingress| &ingress.routes);
            for upstream in routes.flat_map(|route| &route.upstreams) {
                let replica =
                    state.replicas.iter().find(|spec| spec.replica_id == upstream.replica_id).unwrap();
                assert_eq!(
                    (replica.image.reference.as_str(), upstream.port),
                    ("docker.io/library/web:1", 3000)
                );
            }
        }
    }
}

fn web(tag: &str, domain_options: &str) -> String {
    let muster = format!("{{deadline: 15s, domains: {{name: {NAME}, https: false, {domain_options}}}}}");
    format!(
        "services: {{web: {{image: 'web:{tag}', healthcheck: {{test: [CMD, check]}}, x-muster: {muster}}}}}"
    )
}

async fn start(api: &Api<'_>, compose: &str) -> Value {
    let (status, mut body) = api.deploy(compose).await;
    assert!(status.is_success(), "{body}");
    body["id"].take()
}

fn page(id: &Value) -> String {
    format!("/deployments/{}", id.as_str().unwrap())
}

#[tokio::test]
async fn neither_a_wrong_port_nor_a_release_that_answers_500_is_ever_routed_to() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = Host::join(&server, &api).await;
    deploy_ok(&api, &web("1", "port: 3000")).await;
    let closed = "port 80 accepts no connections: it listens only on 0.0.0.0:3000";
    for (compose, cause) in [
        (web("1", "port: 80"), closed),
        (
            web("bad", "port: 3000"),
            "port 3000 answers with a 5xx status; it had 15 s, which x-muster.deadline can raise",
        ),
    ] {
        // The last state of the deployment before must not carry this one's probes.
        sleep(Duration::from_secs(5)).await;
        let deployment = api.outcome(&start(&api, &compose).await).await;
        assert_eq!(deployment.state, "rolled back");
        assert_eq!(deployment.reason, Some(format!("web: the probe of shop.test fails: {cause}")));
    }
    let mut domain =
        json!({"name": "www.shop.test", "project": "shop", "service": "web", "https": false, "port": 80});
    assert_refused(api.call("POST", "/domains", Some(domain.clone())).await, closed);
    domain["port"] = Value::Null;
    domain["probe"] = json!("tcp");
    assert_eq!(api.call("POST", "/domains", Some(domain)).await.1["port"], 3000);
    host.assert_only_first_release_served();

    // A maintenance page answers with errors on purpose.
    deploy_ok(&api, &web("bad", "port: 3000, probe: tcp")).await;
    server.stop().await;
}

#[tokio::test]
async fn a_deployment_is_done_only_once_the_ingress_has_its_route() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = Host::join(&server, &api).await;
    // The second deployment changes no replica.
    for name in [NAME, "new.test"] {
        host.netd.send_replace(Netd::Stuck);
        let id = start(&api, &web("1", "port: 3000").replace(NAME, name)).await;
        until_response_contains(&api, &page(&id), &format!("the ingress on h1 to route {name}")).await;
        sleep(Duration::from_secs(20)).await;
        assert_eq!(api.call("GET", &page(&id), None).await.1["state"], "running");
        host.netd.send_replace(Netd::Working);
        assert_eq!(api.outcome(&id).await.state, "done");
    }
    server.stop().await;
}

#[tokio::test]
async fn a_deployment_is_rolled_back_only_once_the_ingress_has_its_route() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = Host::join(&server, &api).await;
    let stop_first = |tag| web(tag, "port: 3000").replace("15s", "10s, update_order: stop_first");
    deploy_ok(&api, &stop_first("1")).await;
    let id = start(&api, &stop_first("bad")).await;
    // The old replica stops only once the ingress has released it.
    until_async("the old replica to be removed", async || {
        let observed = host.observed.lock().unwrap();
        observed.last().replicas.iter().all(|replica| replica.image.reference.ends_with(":bad"))
    })
    .await;
    host.netd.send_replace(Netd::Stuck);
    until_response_contains(&api, &page(&id), "rolling back").await;
    sleep(Duration::from_secs(20)).await;
    assert_eq!(api.call("GET", &page(&id), None).await.1["state"], "rolling back");
    host.netd.send_replace(Netd::Working);
    assert_eq!(api.outcome(&id).await.state, "rolled back");
    server.stop().await;
}

#[tokio::test]
async fn a_first_deployment_that_fails_its_probe_has_failed_and_alerts_as_does_a_firewall() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let operator = first_admin(&server).await;
    let host = Host::join(&server, &api).await;
    // There is no release to fall back on, and the app may only need a command to set it up.
    let first = api.outcome(&start(&api, &web("bad", "port: 3000")).await).await;
    assert_eq!(first.state, "failed");
    assert_eq!(api.service("web").await.image, "web:bad");
    let item = views_agree(&server, &operator, Rule::DomainFailing, SUBJECT, &["/domains"]).await;
    assert_eq!(item["condition"]["reason"], "probe_failed");
    assert!(item["condition"]["message"].as_str().unwrap().contains("option `probe`"), "{item}");
    deploy_ok(&api, &web("1", "port: 3000")).await;
    views_recover(&server, &operator, Rule::DomainFailing, SUBJECT, &["/domains"]).await;

    host.netd.send_replace(Netd::BehindUfw);
    let item = views_agree(&server, &operator, Rule::DomainFailing, SUBJECT, &["/domains"]).await;
    assert!(item["condition"]["message"].as_str().unwrap().contains("sudo ufw allow 80/tcp"), "{item}");
    server.stop().await;
}

#[tokio::test]
async fn errors_that_only_visitors_get_alert_and_roll_the_release_back() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let operator = first_admin(&server).await;
    let mut host = Host::join(&server, &api).await;
    deploy_ok(&api, &web("1", "port: 3000")).await;
    for _ in 0..3 {
        host.serve(1).await;
    }
    let id = start(&api, &web("2", "port: 3000")).await;
    assert_eq!(api.outcome(&id).await.state, "done");
    host.serve(60).await;
    host.serve(60).await;
    let item = views_agree(&server, &operator, Rule::DomainFailing, SUBJECT, &["/domains"]).await;
    assert_eq!(item["condition"]["detail"], "120 of the last 200 requests failed");
    host.serve(60).await;
    until_response_contains(&api, &page(&id), "180 of 300 requests for shop.test failed").await;
    until_response_contains(&api, &page(&id), "`POST /checkout` fails every time").await;
    assert_eq!(api.outcome(&id).await.state, "rolled back");
    views_recover(&server, &operator, Rule::DomainFailing, SUBJECT, &["/domains"]).await;
    server.stop().await;
}

#[tokio::test]
async fn a_fifth_of_errors_is_never_healthy_even_without_a_release_to_compare_with() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let operator = first_admin(&server).await;
    let mut host = Host::join(&server, &api).await;
    deploy_ok(&api, &web("1", "port: 3000")).await;
    for _ in 0..3 {
        host.serve(20).await;
    }
    let item = views_agree(&server, &operator, Rule::DomainFailing, SUBJECT, &["/domains"]).await;
    assert_eq!(item["condition"]["reason"], "server_errors");
    server.stop().await;
}
