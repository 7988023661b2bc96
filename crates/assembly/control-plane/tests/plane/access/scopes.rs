//! Two teams on one server. Every name of the team `zebra` contains that word, so a leak in any response is easy to
//! detect.

mod agents;
mod projects;
mod sweep;

use host_proto::message::Facts;
use opamp_proto::hash::sha256;
use opamp_proto::wire::AgentCapabilities as Bit;
use reqwest::Client;
use serde_json::{Value, json};
use testkit::{HelloOptions, Machine, Operator};

use crate::fixture::{PASSWORD, TestServer, attribute, uid};
use crate::fleet::configs::{GOOD, file};
use crate::fleet::offers::Poller;
use crate::hosting::hosts::{RunningHost, start_host_with};

pub(crate) struct Team {
    name: &'static str,
    pub(crate) user: Operator,
    /// A session's bearer token.
    token: String,
    agent: Poller,
    uid: String,
    pub(crate) host: RunningHost,
}

pub(crate) struct Teams {
    pub(crate) server: TestServer,
    client: Client,
    pub(crate) admin: Operator,
    pub(crate) ant: Team,
    pub(crate) zebra: Team,
    _dir: tempfile::TempDir,
}

pub(crate) fn scope(name: &str) -> Value {
    let (names, labels) = ([format!("{name}-*")], [format!("team={name}")]);
    json!({ "projects": names, "hosts": labels, "agents": labels, "configs": names })
}

pub(crate) fn compose(text: &str) -> Value {
    json!({ "files": [{ "name": "compose.yaml", "text": text }] })
}

impl Team {
    /// Creates a user with a host and an enrolled agent. The agent claims to belong to the team `other`.
    async fn new(
        server: &TestServer,
        admin: &Operator,
        (name, other): (&'static str, &str),
        number: u8,
    ) -> Self {
        let login = format!("{name}-user");
        let new = json!({ "name": login, "role": "operator", "password": PASSWORD, "scope": scope(name) });
        admin.call_ok("POST", "/users", new).await;
        let user = Operator::log_in(server.console, &login, PASSWORD).await;

        let machine = Machine::named(&format!("{name}-host"));
        let join = admin.call_ok("POST", "/join-tokens", json!({})).await;
        let joined = machine.join(server.console, join["token"].as_str().unwrap()).await.ok().unwrap();
        let features = ["builds", "jobs", "backups", "streams"].map(str::to_owned).to_vec();
        let hello_options = HelloOptions {
            features,
            facts: Some(Facts { ingress: true, ..machine.facts() }),
            ..HelloOptions::default()
        };
        let host = start_host_with(server, &joined, &machine, hello_options).await;
        admin.call_ok("PATCH", &format!("/hosts/{name}-host"), json!({ "labels": { "team": name } })).await;

        let mut agent =
            Poller::new(server, number, "amd64", &[Bit::AcceptsRemoteConfig, Bit::ReportsRemoteConfig]);
        let created = user.call_ok("POST", "/tokens", json!({ "label": format!("{name}-token") })).await;
        created["token"].as_str().unwrap().clone_into(&mut agent.token);
        let description = agent.state.agent_description.as_mut().unwrap();
        description.identifying_attributes[0] = attribute("service.name", &format!("{name}-agent"));
        description.non_identifying_attributes.extend([
            attribute(&format!("{name}.key"), "1"),
            attribute("team", other),
            attribute("label:team", other),
        ]);
        agent.state.remote_config_status = Some(Default::default());
        agent.poll().await;
        let session = json!({ "username": login, "password": PASSWORD, "want_token": true });
        let token = user.call_ok("POST", "/session", session).await["token"].as_str().unwrap().to_owned();
        Self { name, user, token, agent, uid: uid(number).to_string(), host }
    }

    /// Deploys the project `NAME-shop`, and returns the deployment's ID.
    pub(crate) async fn deploy(&self, text: &str) -> String {
        let started = self
            .user
            .call_ok("POST", &format!("/projects/{}-shop/deployments", self.name), compose(text))
            .await;
        let id = started["id"].as_str().unwrap().to_owned();
        self.user
            .poll_until("the deployment", &format!("/deployments/{id}"), |it| it["state"] == "done")
            .await;
        id
    }

    /// Saves `NAME-config`, assigns it to all agents, and returns the assignment.
    async fn assign(&self, priority: i32) -> Value {
        let config = format!("{}-config", self.name);
        self.user
            .call_ok(
                "POST",
                "/configs",
                json!({ "name": config, "files": file(&format!("# {config}\n{GOOD}")) }),
            )
            .await;
        self.user
            .call_ok(
                "POST",
                "/assignments",
                json!({ "config": config, "selector": "", "priority": priority }),
            )
            .await
    }
}

impl Teams {
    pub(crate) async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let admin = crate::fleet::first_admin(&server).await;
        admin.call_ok("PATCH", "/ingress", json!({ "acme_directory": "https://ca.invalid/dir" })).await;
        let ant = Team::new(&server, &admin, ("ant", "other"), 1).await;
        let zebra = Team::new(&server, &admin, ("zebra", "ant"), 2).await;
        Self { server, client: Client::new(), admin, ant, zebra, _dir: dir }
    }

    /// A request to the built-in registry.
    async fn registry(&self, team: &Team, method: &str, path: &str, body: &str) -> (u16, String) {
        let request =
            self.client.request(method.parse().unwrap(), format!("{}/v2/{path}", self.server.url()));
        let response = request.basic_auth("x", Some(&team.token)).body(body.to_owned()).send().await.unwrap();
        (response.status().as_u16(), response.text().await.unwrap())
    }

    /// Pushes the image `NAME-shop/app:1`, and returns the digest of its only blob.
    async fn push(&self, team: &Team) -> String {
        let (repository, blob) = (format!("{}-shop/app", team.name), team.name);
        let digest = format!("sha256:{}", sha256(blob.as_bytes()).map(|it| format!("{it:02x}")).concat());
        let manifest = json!({ "schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json",
            "config": { "digest": digest, "size": blob.len() } });
        let upload = format!("{repository}/blobs/uploads/?digest={digest}");
        assert_eq!(self.registry(team, "POST", &upload, blob).await.0, 201);
        assert_eq!(
            self.registry(team, "PUT", &format!("{repository}/manifests/1"), &manifest.to_string()).await.0,
            201
        );
        digest
    }
}

/// Asserts that a call fails with this status and message.
pub(crate) async fn assert_refused(
    user: &Operator,
    (method, path): (&str, &str),
    body: Value,
    (status, message): (u16, &str),
) {
    let (actual, problem) = user.call(method, path, body.clone()).await;
    assert!(
        actual == status && problem.to_string().contains(message),
        "{method} {path} {body}: {actual} {problem}"
    );
}
