//! Domains from the API to simulated ingress hosts: plans, orders, uploads and the stop gate. No CA is involved.

mod answering;
mod canary;
mod ready_ports;
mod references;
mod renames;
mod replacements;
mod rules;

use std::sync::{Arc, Mutex};

use host_proto::desired::{AcmeOrder, DesiredState};
use host_proto::message::{CertFailed, CertFailure, CertIssued, Facts, IngressStatus};
use host_proto::{Secret, ToServer};
use serde_json::{Value, json};
use testkit::certificates::TestCa;
use testkit::sim_host::SimHostState;
use testkit::{HelloOptions, Machine, SimHost, until_async, until_some};
use tokio::sync::mpsc;

use super::hosts::{Api, deploy_ok};
use crate::fixture::{TestServer, simulate, stored_text};

const NAME: &str = "shop.test";

fn web(version: u32, domains: &str) -> String {
    format!("services: {{web: {{image: 'web:{version}', expose: [3000], x-muster: {{domains: {domains}}}}}}}")
}

pub(crate) struct IngressHost {
    pub(crate) observed: Arc<Mutex<SimHostState>>,
    pub(crate) outbox: mpsc::UnboundedSender<ToServer>,
}

impl IngressHost {
    pub(crate) async fn join(server: &TestServer, api: &Api<'_>, name: &str) -> Self {
        Self::join_with(server, api, name, Vec::new()).await
    }

    async fn join_with(server: &TestServer, api: &Api<'_>, name: &str, features: Vec<String>) -> Self {
        api.call("PATCH", "/ingress", Some(json!({"acme_directory": "https://ca.invalid/dir"}))).await;
        let machine = Machine::named(name);
        let token = api.join(&machine).await.host_token;
        let hello_options = HelloOptions {
            facts: Some(Facts { ingress: true, ..machine.facts() }),
            features,
            ..HelloOptions::default()
        };
        let mut host = SimHost::connect(server.console, token.expose(), &machine, hello_options).await;
        let (outbox, mut queue) = mpsc::unbounded_channel();
        let this = Self { observed: host.state.clone(), outbox };
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    Ok(frame) = host.next() => host.handle(frame).await,
                    Some(message) = queue.recv() => host.send(message).await,
                    else => return,
                }
            }
        });
        this.state(|_| Some(())).await;
        this
    }

    async fn state<T>(&self, find: impl Fn(DesiredState) -> Option<T>) -> T {
        until_some("a desired state", async || find(self.observed.lock().unwrap().states.last()?.clone()))
            .await
    }

    async fn order(&self) -> AcmeOrder {
        self.state(|it| it.ingress?.acme?.orders.pop()).await
    }

    /// Sends `cert_issued`, and returns the key.
    fn issue(&self, order: &AcmeOrder, name: &str) -> Secret {
        let (chain_pem, key) = TestCa::new("CA").issue_pem(&[name]);
        let issued = CertIssued { cert_id: order.cert_id.clone(), chain_pem, key_pem: Secret::new(&key) };
        self.outbox.send(ToServer::CertIssued(issued)).unwrap();
        Secret::new(key)
    }
}

async fn until_response_contains(api: &Api<'_>, path: &str, text: &str) {
    until_async(text, async || api.call("GET", path, None).await.1.to_string().contains(text)).await;
}

#[track_caller]
fn assert_refused((status, body): (reqwest::StatusCode, Value), reason: &str) {
    assert!(status.is_client_error() && body.to_string().contains(reason), "{reason}: {status} {body}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn req_10_only_the_primarys_certificate_is_sealed_and_sent_to_ingress_hosts() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (first, second) =
        (IngressHost::join(&server, &api, "h1").await, IngressHost::join(&server, &api, "h2").await);
    let third = IngressHost::join(&server, &api, "h3").await;
    let (_, _, without_ingress) = api.live_host("h4").await;
    deploy_ok(&api, &web(1, NAME)).await;
    let lost = first.order().await;
    assert_eq!(second.state(|it| it.ingress).await.acme, None);

    let (status, body) = api.call("PATCH", "/hosts/h1", Some(json!({"labels": {"ingress": "false"}}))).await;
    assert!(status.is_success(), "{body}");
    let order = second.order().await;
    first.issue(&lost, NAME);
    third.issue(&order, NAME);
    let failure = CertFailed {
        cert_id: order.cert_id.clone(),
        code: CertFailure::DnsMismatch,
        message: "wrong record".to_owned(),
        retry_after_ms: 0,
    };
    second.outbox.send(ToServer::CertFailed(failure)).unwrap();
    until_response_contains(&api, "/domains", "wrong record").await;
    server.hosting_admin().await.retry_domain(NAME).await.unwrap();
    let next = second.state(|it| it.ingress?.acme?.orders.pop().filter(|it| *it != order)).await;
    let key = second.issue(&next, NAME);
    assert_eq!(third.state(|mut it| it.certificates.pop()).await.key_pem, key);
    first.state(|it| (it.ingress.is_none() && it.certificates.is_empty()).then_some(())).await;
    assert!(
        without_ingress
            .observed
            .lock()
            .unwrap()
            .states
            .iter()
            .all(|it| it.ingress.is_none() && it.certificates.is_empty())
    );

    server.stop().await;
    let files =
        std::fs::read_dir(dir.path()).unwrap().filter_map(|it| std::fs::read(it.unwrap().path()).ok());
    let stored =
        String::from_utf8_lossy(&files.collect::<Vec<_>>().concat()).into_owned() + &stored_text(dir.path());
    assert!(stored.contains(next.cert_id.as_str()) && !stored.contains(key.expose().lines().nth(2).unwrap()));
}

#[tokio::test]
async fn bad_domains_and_certificates_are_refused_and_change_nothing() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = IngressHost::join(&server, &api, "h1").await;
    deploy_ok(&api, &web(1, NAME)).await;
    host.issue(&host.order().await, "other.test");
    until_response_contains(&api, "/domains", "it is not valid for shop.test").await;
    let before = api.call("GET", "/domains", None).await;
    assert_eq!(before.1["items"][0]["port"], 3000);
    for (compose, reason) in [
        (web(1, "SHOP.test./"), "already used by shop/web"),
        (web(1, "[a.test, {name: a.test}]"), "listed twice"),
        (web(1, "'*.a.test'"), "needs an uploaded certificate"),
        (web(1, "'https://a.test'"), "leave out the scheme"),
        (web(1, "192.0.2.1"), "not an IP address"),
        (web(1, "a.test/../b"), "must be a prefix"),
        (web(1, "{name: a.test, timeout: 0s}"), "between 1ms and 24h"),
        (web(1, "{name: a.test, protocl: grpc}"), "did you mean protocol"),
        (web(1, "a.test").replace("3000", "1, 2"), "several ports"),
        (
            "services: {a: &a {image: a, x-muster: {domains: a.test}}, b: *a}".to_owned(),
            "already used by blog/a",
        ),
        ("services: {a: {image: a, ports: ['443:443']}}".to_owned(), "the ingress on h1 needs port 443"),
    ] {
        let body = json!({"files": [{"name": "compose.yaml", "text": compose}]});
        assert_refused(api.call("POST", "/projects/blog/deployments", Some(body)).await, reason);
    }
    let ca = TestCa::new("CA");
    let mismatched = json!({"chain_pem": ca.issue_pem(&[NAME]).0, "key_pem": ca.issue_pem(&[NAME]).1});
    for (method, path, body, reason) in [
        (
            "POST",
            "/domains",
            Some(json!({"name": NAME, "project": "shop", "service": "web"})),
            "already used",
        ),
        ("DELETE", "/domains/shop.test", None, "Compose file"),
        ("POST", "/domains/shop.test/retry", None, "rate limits"),
        ("POST", "/ingress/certificates", Some(mismatched), "does not match"),
        ("PATCH", "/ingress", Some(json!({"trusted_proxies": ["10.0.0.0/8"]})), "container range"),
        ("PATCH", "/ingress", Some(json!({"http_port": 443})), "must differ"),
        ("PATCH", "/ingress", Some(json!({"trusted_proxies": ["lb"]})), "CIDR"),
        ("PATCH", "/ingress", Some(json!({"acme_directory": "http://ca.invalid"})), "https://"),
    ] {
        assert_refused(api.call(method, path, body).await, reason);
    }
    assert_eq!(api.call("GET", "/domains", None).await, before);
    server.stop().await;
}

#[tokio::test]
async fn the_plan_of_a_label_names_the_domains_that_stop() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = IngressHost::join(&server, &api, "h1").await;
    deploy_ok(&api, &web(1, NAME)).await;
    for (value, stops) in [("false", true), ("true", false)] {
        let (_, plan) =
            api.call("PATCH", "/hosts/h1/plan", Some(json!({ "labels": { "ingress": value } }))).await;
        assert_eq!(plan.to_string().contains("stop answering on h1; no host serves them"), stops, "{plan}");
    }
    server.stop().await;
}

#[tokio::test]
async fn dns_should_point_to_the_public_address_of_a_host_behind_nat() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = IngressHost::join(&server, &api, "h1").await;
    api.call("PATCH", "/hosts/h1", Some(json!({ "labels": { "public-address": "198.51.100.7" } }))).await;
    deploy_ok(&api, &web(1, NAME)).await;
    assert_eq!(api.call("GET", "/ingress", None).await.1["hosts"][0]["addresses"], json!(["198.51.100.7"]));
    let acme = host.state(|state| state.ingress?.acme).await;
    assert_eq!(json!(acme.addresses), json!(["198.51.100.7"]));
    server.stop().await;
}

#[tokio::test]
async fn a_replica_runs_until_every_ingress_host_has_released_it() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let first = IngressHost::join(&server, &api, "h1").await;
    deploy_ok(&api, &web(1, NAME)).await;
    let silent = IngressHost::join(&server, &api, "h2").await;
    let old = first.state(|it| it.ingress?.routes.pop()?.upstreams.pop()).await.replica_id;
    first
        .outbox
        .send(ToServer::IngressStatus(IngressStatus {
            backends: [old.clone()].into(),
            access_rules: true,
            canaries: None,
            ..IngressStatus::default()
        }))
        .unwrap();
    let (_, deployment) = api.deploy(&web(2, "{name: shop.test, port: 4000}")).await;
    first
        .state(|it| it.ingress?.routes.pop()?.upstreams.iter().map(|it| it.port).eq([4000]).then_some(()))
        .await;
    for (name, host) in [("h1", &first), ("h2", &silent)] {
        until_response_contains(&api, "/deployments", &format!("the ingress on {name}")).await;
        assert!(first.state(Some).await.replicas.iter().any(|it| it.replica_id == old));
        host.outbox.send(ToServer::IngressStatus(IngressStatus::default())).unwrap();
    }
    assert_eq!(api.outcome(&deployment["id"]).await.state, "done");
    server.stop().await;
}

#[tokio::test]
async fn a_domain_that_the_hosts_cannot_serve_is_not_added() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _without_ingress = api.live_host("h1").await;
    deploy_ok(&api, &web(1, "[]")).await;
    let new = Some(json!({"name": NAME, "project": "shop", "service": "web"}));
    assert_refused(api.call("POST", "/domains", new.clone()).await, "no host can serve domains");
    let _host = IngressHost::join(&server, &api, "h2").await;
    deploy_ok(&api, "services: {web: {image: web, ports: ['80:80'], x-muster: {placement: {host: h2}}}}")
        .await;
    assert_refused(api.call("POST", "/domains", new).await, "the ingress on h2 needs port 80");
    server.stop().await;
}

/// Starts a CA that asks for immediate renewal of every certificate. Returns its directory URL.
async fn early_renewal_ca(test_ca: &TestCa) -> String {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}/acme", listener.local_addr().unwrap());
    let window = json!({"start": "2020-01-01T00:00:00Z", "end": "2020-01-02T00:00:00Z"});
    let body = json!({"renewalInfo": url, "suggestedWindow": window}).to_string();
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(test_ca.server_config(&["127.0.0.1"])));
    tokio::spawn(async move {
        loop {
            let mut stream = acceptor.accept(listener.accept().await.unwrap().0).await.unwrap();
            assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
            let response = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            stream.write_all(response.as_bytes()).await.unwrap();
            let _ = stream.shutdown().await;
        }
    });
    url
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificates_expiry_is_a_metric_and_it_is_renewed_when_the_ca_asks() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start_with(control_plane::RawConfig {
        public_metrics: true,
        ..crate::fixture::settings(dir.path())
    })
    .await;
    let (api, test_ca) = (Api::admin(&server).await, TestCa::new("CA"));
    let host = IngressHost::join(&server, &api, "h1").await;
    let ca = json!({"acme_directory": early_renewal_ca(&test_ca).await, "acme_ca_pem": test_ca.pem()});
    assert!(api.call("PATCH", "/ingress", Some(ca)).await.0.is_success());
    deploy_ok(&api, &web(1, NAME)).await;
    let (first, key) = (host.order().await, rcgen::KeyPair::generate().unwrap());
    let mut params = rcgen::CertificateParams::new([NAME.to_owned()]).unwrap();
    params.not_after = rcgen::date_time_ymd(2100, 1, 1);
    params.use_authority_key_identifier_extension = true;
    params.key_identifier_method = rcgen::KeyIdMethod::PreSpecified(vec![1, 2, 3]);
    params.serial_number = Some(0x87_u64.into());
    let (chain_pem, key_pem) = (params.self_signed(&key).unwrap().pem(), Secret::new(key.serialize_pem()));
    host.outbox
        .send(ToServer::CertIssued(CertIssued { cert_id: first.cert_id, chain_pem, key_pem }))
        .unwrap();

    assert_eq!(host.state(|it| it.ingress?.acme?.orders.pop()?.replaces).await, "AQID.AIc");
    let page = reqwest::get(server.url() + "/metrics").await.unwrap().text().await.unwrap();
    assert!(page.contains("muster_domain_certificate_end_seconds{source=\"acme\"} 4102444800"), "{page}");
    server.stop().await;
}
