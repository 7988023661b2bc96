//! The host endpoint: joins, connections, desired states, and deployments from the API to the host and back.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use host_proto::ToAgent;
use host_proto::join::JoinResponse;
use hosting_api::hosts::{CreatedJoinToken, Host, HostList};
use hosting_api::services::{Deployment, Plan, Service};
use reqwest::StatusCode;
use serde_json::{Value, json};
use server_base::simulation::Simulation;
use testkit::sim_host::SimHostState;
use testkit::{
    HelloOptions, ImageBehavior, Machine, Operator, SimHost, poll_until_some, with_deadline, within,
};
use tokio::task::JoinHandle;

use crate::fixture::{TestServer, is_on_postgres, simulate, stored_text};

/// An API client logged in as the administrator.
pub(crate) struct Api<'a> {
    server: &'a TestServer,
    operator: Operator,
}

impl<'a> Api<'a> {
    pub(crate) async fn admin(server: &'a TestServer) -> Self {
        let operator =
            Operator::log_in(server.console, "admin", server.first_start.admin_password.as_ref().unwrap())
                .await;
        Self { server, operator }
    }

    pub(crate) async fn call(&self, method: &str, path: &str, body: Option<Value>) -> (StatusCode, Value) {
        let (status, body) = self.operator.call(method, path, body.unwrap_or_default()).await;
        (StatusCode::from_u16(status).unwrap(), body)
    }

    pub(crate) async fn join_token(&self) -> CreatedJoinToken {
        let (status, body) = self.call("POST", "/join-tokens", Some(json!({}))).await;
        assert_eq!(status, StatusCode::CREATED, "{body}");
        serde_json::from_value(body).unwrap()
    }

    pub(crate) async fn join(&self, machine: &Machine) -> JoinResponse {
        let token = self.join_token().await.token;
        machine
            .join(self.server.console, &token)
            .await
            .unwrap_or_else(|response| panic!("{}", response.text()))
    }

    /// Joins a machine and sends its hello. The test drives it from there.
    pub(crate) async fn sim_host(&self, name: &str) -> SimHost {
        let machine = Machine::named(name);
        let joined = self.join(&machine).await;
        let token = joined.host_token.expose();
        SimHost::connect(self.server.console, token, &machine, HelloOptions::default()).await
    }

    /// Joins a machine and runs it in the background as the host of that name.
    pub(crate) async fn live_host(&self, name: &str) -> (Machine, JoinResponse, RunningHost) {
        let machine = Machine::named(name);
        let joined = self.join(&machine).await;
        let host = start_host(self.server, &joined, &machine).await;
        (machine, joined, host)
    }

    /// Closes a host's connection and waits until the server notices.
    pub(crate) async fn disconnect(&self, name: &str, host: RunningHost) {
        host.task.abort();
        testkit::until_async("the end", async || self.host(name).await.address.is_none()).await;
    }

    pub(crate) async fn host(&self, name: &str) -> Host {
        let (status, body) = self.call("GET", &format!("/hosts/{name}"), None).await;
        assert_eq!(status, StatusCode::OK, "{body}");
        serde_json::from_value(body).unwrap()
    }

    pub(crate) async fn deploy(&self, compose: &str) -> (StatusCode, Value) {
        let body = json!({ "files": [{ "name": "compose.yaml", "text": compose }] });
        self.call("POST", "/projects/shop/deployments", Some(body)).await
    }

    pub(crate) async fn service(&self, name: &str) -> Service {
        let (status, body) = self.call("GET", &format!("/services/shop/{name}"), None).await;
        assert_eq!(status, StatusCode::OK, "{body}");
        serde_json::from_value(body).unwrap()
    }

    /// Waits for a deployment to finish.
    pub(crate) async fn outcome(&self, id: &Value) -> Deployment {
        let path = format!("/deployments/{}", id.as_str().unwrap());
        let started_at = tokio::time::Instant::now();
        let finished = poll_until_some(async || {
            if Simulation::current().is_some() {
                // Simulated time is free, but each request costs CPU time.
                tokio::time::sleep((started_at.elapsed() / 16).max(Duration::from_millis(500))).await;
            }
            let (_, body) = self.call("GET", &path, None).await;
            let deployment: Deployment = serde_json::from_value(body).unwrap();
            Some(deployment).filter(|it| !matches!(it.state.as_str(), "running" | "rolling back"))
        });
        // A replica that never becomes ready has up to eight minutes.
        let limit = if Simulation::current().is_some() || is_on_postgres() { 600 } else { 90 };
        within(Duration::from_secs(limit), "the end of the deployment", finished).await
    }
}

/// Deploys a Compose file and asserts that it succeeds.
pub(crate) async fn deploy_ok(api: &Api<'_>, compose: &str) {
    let (status, body) = api.deploy(compose).await;
    assert_eq!(status, StatusCode::CREATED, "{body}");
    let done = api.outcome(&body["id"]).await;
    assert_eq!(done.state, "done", "{done:?}");
}

/// A simulated host that applies its desired state in the background.
pub(crate) struct RunningHost {
    pub(crate) observed: Arc<Mutex<SimHostState>>,
    pub(crate) task: JoinHandle<u16>,
}

/// Connects a host and waits for its first desired state.
pub(crate) async fn start_host(server: &TestServer, joined: &JoinResponse, machine: &Machine) -> RunningHost {
    start_host_with(server, joined, machine, HelloOptions::default()).await
}

/// Like `start_host`, with custom hello options.
pub(crate) async fn start_host_with(
    server: &TestServer,
    joined: &JoinResponse,
    machine: &Machine,
    hello_options: HelloOptions,
) -> RunningHost {
    let host = SimHost::connect(server.console, joined.host_token.expose(), machine, hello_options).await;
    let observed = host.state.clone();
    let host = RunningHost { observed, task: tokio::spawn(host.run()) };
    testkit::until("a state", || !host.observed.lock().unwrap().states.is_empty()).await;
    host
}

const WEB: &str = "services:\n  web:\n    image: web:1\n    ports: ['8080:80']\n";

#[tokio::test]
async fn join_3_connect_4_machine_joins_once_sends_hello_and_gets_desired_state() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let created = api.join_token().await;
    assert!(created.command.contains("/api/agent/v1/install.sh") && created.command.contains(&created.token));
    let machine = Machine::named("h1");
    let joined = machine
        .join(server.console, &created.token)
        .await
        .unwrap_or_else(|response| panic!("{}", response.text()));
    let second = Machine::named("h2").join(server.console, &created.token).await.unwrap_err();
    assert_eq!(second.status, 409, "{}", second.text());
    assert!(second.text().contains("duplicate_host"));
    let mut host =
        SimHost::connect(server.console, joined.host_token.expose(), &machine, HelloOptions::default()).await;
    let ack = with_deadline("hello_ack", host.next()).await.unwrap();
    assert!(matches!(ack.body, ToAgent::HelloAck(_)), "{ack:?}");
    let state = with_deadline("desired_state", host.next()).await.unwrap();
    let ToAgent::DesiredState(state) = state.body else { panic!("{state:?}") };
    assert!(state.generation >= 1 && state.replicas.is_empty());
    assert_eq!(api.host("h1").await.state, "online");
    server.stop().await;
}

#[tokio::test]
async fn connect_8_rejects_unknown_token_and_token_of_removed_host() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let refused = SimHost::dial(server.console, "mst_host_nonsense").await.err().unwrap();
    assert_eq!(refused.status, 401);
    let (_, joined, host) = api.live_host("h1").await;
    let (status, body) = api.call("DELETE", "/hosts/h1", None).await;
    assert_eq!(status, StatusCode::NO_CONTENT, "{body}");
    assert_eq!(with_deadline("the end of the connection", host.task).await.unwrap(), 4003);
    let refused = SimHost::dial(server.console, joined.host_token.expose()).await.err().unwrap();
    assert_eq!(refused.status, 401);
    server.stop().await;
}

#[tokio::test]
async fn connect_7_another_machine_with_the_token_is_refused_and_the_first_stays() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (machine, joined, first) = api.live_host("h1").await;
    for impostor in [
        Machine { machine_id: "another-machine".to_owned(), ..machine.clone() },
        Machine { wg_public_key: "another-key".to_owned(), ..machine.clone() },
    ] {
        let mut other =
            SimHost::connect(server.console, joined.host_token.expose(), &impostor, HelloOptions::default())
                .await;
        let code = loop {
            match with_deadline("the refusal", other.next()).await {
                Ok(frame) => assert!(matches!(frame.body, ToAgent::Error(_)), "{frame:?}"),
                Err(code) => break code,
            }
        };
        assert_eq!(code, 4001);
    }
    assert!(!first.task.is_finished());
    let host = api.host("h1").await;
    assert_eq!(host.state, "online");
    assert!(host.problems.iter().any(|it| it.contains("another machine")), "{:?}", host.problems);
    server.stop().await;
}

#[tokio::test]
async fn replacement_machine_takes_over_and_old_one_is_disconnected() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (old, old_join, before) = api.live_host("h1").await;
    let (status, token) = api.call("POST", "/join-tokens", Some(json!({"for_host": "h1"}))).await;
    assert_eq!(status, StatusCode::CREATED, "{token}");
    let new =
        Machine { machine_id: "made-anew".to_owned(), wg_public_key: "made-anew".to_owned(), ..old.clone() };
    let joined = new.join(server.console, token["token"].as_str().unwrap()).await;
    let joined = joined.unwrap_or_else(|response| panic!("{}", response.text()));
    assert_eq!(joined.host_id, old_join.host_id);
    assert_eq!(with_deadline("the end of the old connection", before.task).await.unwrap(), 4003);
    let _after = start_host(&server, &joined, &new).await;
    assert_eq!(api.host("h1").await.state, "online");
    server.stop().await;
}

#[tokio::test]
async fn many_new_replicas_get_distinct_addresses() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    let compose = "name: shop\nservices:\n  web:\n    image: nginx\n    deploy: {replicas: 230}\n";
    let (status, body) = api.deploy(compose).await;
    assert_eq!(status, StatusCode::CREATED, "{body}");
    let addresses = || -> Vec<std::net::Ipv4Addr> {
        let observed = host.observed.lock().unwrap();
        let Some(state) = observed.states.last() else { return Vec::new() };
        state.replicas.iter().flat_map(|spec| spec.networks.iter().map(|it| it.ip)).collect()
    };
    testkit::until("all of them", || addresses().len() == 230).await;
    let distinct: std::collections::BTreeSet<_> = addresses().into_iter().collect();
    assert_eq!(distinct.len(), 230);
    server.stop().await;
}

#[tokio::test]
async fn host_gets_only_credentials_for_its_images() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    for registry in ["r.example:5000", "other.example", "index.docker.io"] {
        let body = json!({"registry": registry, "username": "robot", "password": format!("of {registry}")});
        let (status, body) = api.call("PUT", "/registries", Some(body)).await;
        assert!(status.is_success(), "{body}");
    }
    let registries = || -> Vec<String> {
        let observed = host.observed.lock().unwrap();
        let auth = observed.states.last().map(|state| state.registry.auth.clone()).unwrap_or_default();
        auth.into_iter().map(|auth| auth.registry).collect()
    };
    for (image, registry) in [("r.example:5000/team/app:1", "r.example:5000"), ("nginx", "index.docker.io")] {
        let (status, body) =
            api.deploy(&format!("name: shop\nservices: {{web: {{image: '{image}'}}}}\n")).await;
        assert_eq!(status, StatusCode::CREATED, "{body}");
        assert_eq!(api.outcome(&body["id"]).await.state, "done");
        testkit::until("its credential", || registries() == [registry]).await;
    }
    server.stop().await;
}

#[tokio::test]
async fn state_13_generations_and_epoch_survive_a_restart_of_the_server() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let machine = Machine::named("h1");
    let joined = Api::admin(&server).await.join(&machine).await;
    let host = start_host(&server, &joined, &machine).await;
    let before = host.observed.lock().unwrap().last().clone();
    let password = server.first_start.admin_password.clone();
    server.stop().await;
    assert_eq!(with_deadline("the end", host.task).await.unwrap(), 1012, "come back later");
    let mut server = TestServer::start(dir.path()).await;
    server.first_start.admin_password = password;
    let hello_options =
        HelloOptions { applied: Some((before.epoch.clone(), before.generation)), ..HelloOptions::default() };
    let again = start_host_with(&server, &joined, &machine, hello_options).await;
    let after = again.observed.lock().unwrap().last().clone();
    assert_eq!(after.epoch, before.epoch);
    assert!(after.generation > before.generation);
    server.stop().await;
}

#[tokio::test]
async fn r26_only_host_with_future_generation_enters_adoption() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, other) = api.live_host("h2").await;
    let machine = Machine::named("h1");
    let joined = api.join(&machine).await;
    let host = start_host(&server, &joined, &machine).await;
    let before = host.observed.lock().unwrap().last().clone();
    api.disconnect("h1", host).await;
    let applied = Some((before.epoch.clone(), before.generation + 40));
    let again =
        start_host_with(&server, &joined, &machine, HelloOptions { applied, ..HelloOptions::default() })
            .await;
    let after = again.observed.lock().unwrap().last().clone();
    assert!(after.adopt && after.epoch != before.epoch && after.generation == 1, "{after:?}");
    // Adoption persists across connections until an operator ends it.
    let applied = Some((after.epoch.clone(), after.generation));
    api.disconnect("h1", again).await;
    let again =
        start_host_with(&server, &joined, &machine, HelloOptions { applied, ..HelloOptions::default() })
            .await;
    let later = again.observed.lock().unwrap().last().clone();
    assert!(later.adopt && later.epoch == after.epoch && later.generation == 2, "{later:?}");
    assert_eq!((api.host("h1").await.adopting, api.host("h2").await.adopting), (true, false));
    let states = other.observed.lock().unwrap().states.clone();
    assert!(states.iter().all(|state| state.epoch == before.epoch && !(state.adopt && state.generation > 1)));
    server.stop().await;
}

#[tokio::test]
async fn deployment_completes_on_host_and_bad_one_rolls_back() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (status, plan) = api.call("POST", "/projects/shop/plan", Some(files(WEB))).await;
    assert_eq!(status, StatusCode::OK, "{plan}");
    let plan: Plan = serde_json::from_value(plan).unwrap();
    assert!(plan.refusals[0].contains("no hosts yet"), "{:?}", plan.refusals);
    let (_, _, host) = api.live_host("h1").await;

    let (status, body) = api.deploy(WEB).await;
    assert_eq!(status, StatusCode::CREATED, "{body}");
    let done = api.outcome(&body["id"]).await;
    assert_eq!(done.state, "done", "{done:?}");
    let service = api.service("web").await;
    assert_eq!((service.state.as_str(), service.ready, service.release), ("running", 1, Some(1)));
    let state = host.observed.lock().unwrap().last().clone();
    assert_eq!(state.routes[0].upstreams.len(), 1);
    let (status, _) = api.deploy(WEB).await;
    assert_eq!(status, StatusCode::NO_CONTENT, "the same again is nothing to do");

    host.observed
        .lock()
        .unwrap()
        .image_behaviors
        .insert("docker.io/library/web:2".to_owned(), ImageBehavior::Unhealthy);
    let (_, body) = api.deploy(&WEB.replace("web:1", "web:2")).await;
    let rolled_back = api.outcome(&body["id"]).await;
    assert_eq!(rolled_back.state, "rolled back");
    let reason = rolled_back.reason.unwrap();
    assert!(reason.starts_with("web: it is unhealthy: health check: nobody answers"), "{reason}");
    assert_eq!(api.service("web").await.release, Some(1));

    let (_, body) = api.deploy(&WEB.replace("web:1", "web:3")).await;
    let done = api.outcome(&body["id"]).await;
    assert_eq!(done.state, "done", "{done:?}");
    let (status, body) = api.call("POST", "/services/shop/web/rollback", Some(json!({}))).await;
    assert_eq!(status, StatusCode::CREATED, "{body}");
    let done = api.outcome(&body["id"]).await;
    assert_eq!(done.state, "done", "{done:?}");
    assert_eq!(api.service("web").await.image, "web:1");
    let (_, logs) = api.call("GET", "/services/shop/web/logs", None).await;
    assert_eq!(logs["items"][0]["text"], "a line", "{logs}");
    // The audit log records each outcome.
    let (_, audit) = api.call("GET", "/audit?action=deployment", None).await;
    let entries = audit["items"].as_array().unwrap().iter().rev();
    let entries: Vec<_> =
        entries.map(|it| format!("{} {}", it["object"], it["action"]).replace('"', "")).collect();
    assert_eq!(
        entries,
        [
            "deployment/1 deployment.done",
            "deployment/2 deployment.fail",
            "deployment/2 deployment.rolled-back",
            "deployment/3 deployment.done",
            "deployment/4 deployment.done"
        ]
    );
    let failed = audit["items"].as_array().unwrap().iter().find(|it| it["action"] == "deployment.fail");
    assert_eq!(failed.unwrap()["after"]["reason"], reason.as_str());
    server.stop().await;
}

#[tokio::test]
async fn secret_is_sealed_and_reaches_only_the_host_as_a_file() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    let compose = "services: {db: {image: 'db:1', secrets: [pw]}}\nsecrets: {pw: {external: true}}\n";
    let (status, body) = api.deploy(compose).await;
    assert_eq!(status, StatusCode::CONFLICT);
    assert!(body["detail"].as_str().unwrap().contains("muster secrets set shop/pw"), "{body}");
    // "correct horse battery"
    let content = json!({ "content": "Y29ycmVjdCBob3JzZSBiYXR0ZXJ5" });
    let (status, _) = api.call("PUT", "/projects/shop/secrets/pw", Some(content)).await;
    assert_eq!(status, StatusCode::NO_CONTENT);
    let (_, body) = api.deploy(compose).await;
    let done = api.outcome(&body["id"]).await;
    assert_eq!(done.state, "done", "{done:?}");
    let state = host.observed.lock().unwrap().last().clone();
    assert_eq!(state.files[0].inline_b64.as_ref().unwrap().expose(), "Y29ycmVjdCBob3JzZSBiYXR0ZXJ5");
    assert!(state.files[0].secret);
    let (_, list) = api.call("GET", "/projects/shop/secrets", None).await;
    assert_eq!(list["items"][0]["used_by"], json!(["db"]), "{list}");
    let (_, audit) = api.call("GET", "/audit", None).await;
    assert!(!audit.to_string().contains("Y29ycm"));
    server.stop().await;
    let stored = stored_text(dir.path());
    assert!(!stored.contains("correct horse battery") && !stored.contains("Y29ycmVjdCBob3Jz"));
}

#[tokio::test]
async fn join_9_tokens_are_listed_and_revocable_and_guessing_is_limited() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let created = api.join_token().await;
    let (status, _) = api.call("DELETE", &format!("/join-tokens/{}", created.item.id), None).await;
    assert_eq!(status, StatusCode::NO_CONTENT);
    let refused = Machine::named("h1").join(server.console, &created.token).await.unwrap_err();
    assert_eq!(refused.status, 401, "{}", refused.text());
    let (_, list) = api.call("GET", "/join-tokens", None).await;
    assert_eq!(list["items"][0]["state"], "revoked", "{list}");
    assert!(!list.to_string().contains(&created.token));
    let mut limited = false;
    for guess in 0..50 {
        let response =
            Machine::named("h1").join(server.console, &format!("mst_join_{guess}")).await.unwrap_err();
        limited |= response.status == 429;
    }
    assert!(limited, "fifty guesses and nobody minds");
    let (_, hosts) = api.call("GET", "/hosts", None).await;
    assert_eq!(serde_json::from_value::<HostList>(hosts).unwrap().items, []);
    server.stop().await;
}

pub(crate) fn files(compose: &str) -> Value {
    json!({ "files": [{ "name": "compose.yaml", "text": compose }] })
}
