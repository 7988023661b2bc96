//! A new server takes over the hosts of a lost one, with and without its recovery file.

use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use host_proto::join::handover::{Handover, HandoverReport, PATH, PreviousHost, ProjectOutcome};
use host_proto::join::{JOIN_PATH, JoinRequest, JoinResponse};
use host_proto::message::{Facts, WireGuardFacts};
use host_proto::records::KeptRecord;
use host_proto::{DesiredState, fake};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tempfile::TempDir;
use testkit::raw::{Connection, Response};
use testkit::sim_host::SimHostState;
use testkit::{HelloOptions, Machine, Operator, SimHost, until, until_async};

use super::hosts::{Api, RunningHost, files};
use crate::fixture::{TestServer, simulate};
use crate::fleet::first_admin;
use crate::history::holds;

const SHOP: &str = "
volumes: {data: {}}
secrets: {pw: {external: true}}
services:
  db:
    image: 'db:1'
    volumes: ['data:/d']
    secrets: [pw]
    networks: {default: {aliases: [database]}}
    x-muster: {placement: {host: h1}}
  web:
    image: web
    environment: {V: '${V:-0}'}
    ports: ['9000:90']
    x-muster: {placement: {host: h2}, domains: [{name: shop.test, port: 80, https: false}]}
";

struct Member {
    name: &'static str,
    joined: JoinResponse,
    running: RunningHost,
}

struct Site {
    dir: TempDir,
    server: TestServer,
    admin: Operator,
    hosts: Vec<Member>,
    /// What the lost server has left behind.
    recovery_file: Value,
    backup_heads: Vec<String>,
}

fn facts(name: &str) -> Facts {
    Facts { wg: Some(WireGuardFacts::default()), ingress: true, ..Machine::named(name).facts() }
}

async fn connect(
    server: &TestServer,
    name: &str,
    joined: &JoinResponse,
    mut state: SimHostState,
) -> RunningHost {
    let options = HelloOptions {
        features: [host_proto::records::FEATURE, host_proto::desired::SERVICE_ADDRESSES]
            .map(str::to_owned)
            .into(),
        applied: state.states.last().map(|last| (last.epoch.clone(), last.generation)),
        replicas: state.replicas.values().cloned().collect(),
        facts: Some(facts(name)),
        ..HelloOptions::default()
    };
    let host =
        SimHost::connect(server.console, joined.host_token.expose(), &Machine::named(name), options).await;
    state.states.clear();
    let observed = host.state.clone();
    *observed.lock().unwrap() = state;
    RunningHost { observed, task: tokio::spawn(host.run()) }
}

fn backups_below(directory: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { backups_below(&path) } else { vec![path] }).collect()
}

impl Site {
    /// Two hosts that run `shop`.
    async fn start() -> Self {
        simulate();
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(&dir.path().join("old")).await;
        let admin = first_admin(&server).await;
        let mut hosts = Vec::new();
        for name in ["h1", "h2"] {
            let joined = Api::admin(&server).await.join(&Machine::named(name)).await;
            let running = connect(&server, name, &joined, SimHostState::default()).await;
            until("a state", || !running.observed.lock().unwrap().states.is_empty()).await;
            hosts.push(Member { name, joined, running });
        }
        let site = Self { dir, server, admin, hosts, recovery_file: Value::Null, backup_heads: Vec::new() };
        let secret = json!({ "content": STANDARD.encode("sesame") });
        site.admin.call_ok("PUT", "/projects/shop/secrets/pw", secret).await;
        site.deploy(files(SHOP)).await;
        site.deploy(json!({ "redeploy": { "variables": { "V": "hunter2" } } })).await;
        site
    }

    async fn deploy(&self, body: Value) {
        let started = self.admin.call_ok("POST", "/projects/shop/deployments", body).await;
        assert_eq!(Api::admin(&self.server).await.outcome(&started["id"]).await.state, "done");
        self.until_idle().await;
    }

    /// On the paused clock, this returns only once the server has nothing left to do.
    async fn until_idle(&self) {
        tokio::time::sleep(Duration::from_secs(10)).await;
    }

    async fn get(&self, path: &str) -> Value {
        self.admin.call_ok("GET", path, Value::Null).await
    }

    async fn lose_server(self) -> Self {
        let recovery_file = self.admin.call_ok("POST", "/backup-key/recovery-file", Value::Null).await;
        let has_copy = |backup: &Value| backup["pending"] == false && backup["copies"][0].is_object();
        self.admin.poll_until("the server's backup", "/server-backup", has_copy).await;
        self.server.stop().await;
        let backups = backups_below(&self.dir.path().join("old/server-backups"));
        let backup_heads = backups.iter().map(|path| STANDARD.encode(std::fs::read(path).unwrap())).collect();
        let server = TestServer::start(&self.dir.path().join("new")).await;
        Self { admin: first_admin(&server).await, server, recovery_file, backup_heads, ..self }
    }

    async fn import_file(&self) {
        self.admin.call_ok("POST", "/backup-key/import", self.recovery_file.clone()).await;
    }

    fn states(&self) -> Vec<DesiredState> {
        self.hosts.iter().map(|host| host.running.observed.lock().unwrap().last().clone()).collect()
    }

    async fn post(&self, path: &str, token: &str, body: Vec<u8>) -> Response {
        let bearer = format!("Bearer {token}");
        let headers = [("content-type", "application/json"), ("authorization", bearer.as_str())];
        Connection::to(self.server.console).await.request(&format!("POST {path}"), &headers, &body).await
    }

    /// Returns its hash.
    async fn put_blob(&self, content: &[u8]) -> String {
        let hash = hex::encode(Sha256::digest(content));
        let bearer = format!("Bearer {}", self.admin.token());
        let headers = [("content-type", "application/octet-stream"), ("authorization", bearer.as_str())];
        let line = format!("PUT /api/v1/blobs/{hash}");
        let response = Connection::to(self.server.console).await.request(&line, &headers, content).await;
        assert!(response.status < 300, "{}", response.text());
        hash
    }

    /// Joins the machine `name` as the host at `index`.
    async fn join(&self, index: usize, name: &str) -> Response {
        self.join_with(index, name, json!({ "take_over": true })).await
    }

    async fn join_with(&self, index: usize, name: &str, new_token: Value) -> Response {
        let old = &self.hosts[index].joined;
        let mesh_ip = old.mesh.ip.to_string().parse().unwrap();
        let token = self.admin.call_ok("POST", "/join-tokens", new_token).await;
        let request = JoinRequest {
            previous: Some(PreviousHost { host_id: old.host_id.clone(), mesh_ip, left_epoch: None }),
            ..fake::join_request(fake::identity(name), facts(name), token["token"].as_str().unwrap())
        };
        self.post(JOIN_PATH, "", serde_json::to_vec(&request).unwrap()).await
    }

    async fn hand_over(&self, index: usize) -> (JoinResponse, Response) {
        let host = &self.hosts[index];
        let response = self.join(index, host.name).await;
        assert_eq!(response.status, 201, "{}", response.text());
        let joined: JoinResponse = serde_json::from_slice(&response.body).unwrap();
        assert_eq!((&joined.host_id, &joined.mesh), (&host.joined.host_id, &host.joined.mesh));
        let handover = {
            let kept = host.running.observed.lock().unwrap();
            let records =
                kept.records.0.clone().into_iter().map(|(name, content)| KeptRecord { name, content });
            Handover {
                state: kept.last().clone(),
                records: records.collect(),
                backup_heads: self.backup_heads.clone(),
            }
        };
        let response =
            self.post(PATH, joined.host_token.expose(), serde_json::to_vec(&handover).unwrap()).await;
        (joined, response)
    }

    async fn take_over(&mut self, index: usize) -> HandoverReport {
        let (joined, response) = self.hand_over(index).await;
        assert_eq!(response.status, 200, "{}", response.text());
        let host = &mut self.hosts[index];
        let state = std::mem::take(&mut *host.running.observed.lock().unwrap());
        host.running = connect(&self.server, host.name, &joined, state).await;
        self.until_idle().await;
        serde_json::from_slice(&response.body).unwrap()
    }

    async fn until_released(&self, name: &str) {
        let api = Api::admin(&self.server).await;
        until_async("the release", async || {
            let host = api.host(name).await;
            !host.adopting && host.in_sync
        })
        .await;
    }

    /// Takes over both hosts, and checks that no state that they are sent changes what they run or serve.
    async fn take_over_both(&mut self) -> HandoverReport {
        let before = self.states();
        assert_eq!(self.take_over(0).await.awaited.len(), 1);
        assert!(self.get("/status").await.to_string().contains("takeover_awaited"));
        assert!(
            self.hosts[0].running.observed.lock().unwrap().states.is_empty(),
            "h1 would lose its routes to h2"
        );
        let report = self.take_over(1).await;
        for (host, before) in self.hosts.iter().zip(&before) {
            self.until_released(host.name).await;
            for state in &host.running.observed.lock().unwrap().states {
                assert_eq!(essentials(state), essentials(before), "{}", host.name);
            }
        }
        assert!(holds(&self.admin).await.is_empty());
        report
    }
}

/// What decides whether containers restart, and whether they are reached.
fn essentials(state: &DesiredState) -> Value {
    let replicas = state.replicas.iter().map(|spec| {
        json!([
            spec.replica_id,
            spec.spec_hash,
            spec.name,
            spec.desired,
            spec.env,
            spec.mounts,
            spec.networks
        ])
    });
    json!({
        "replicas": Vec::from_iter(replicas),
        "volumes": state.volumes,
        "networks": state.networks,
        "files": state.files,
        "ports": state.routes,
        "domains": state.ingress.as_ref().map(|ingress| &ingress.routes),
        "dns": state.dns,
        "peers": state.peers,
        "mesh": state.mesh,
    })
}

#[tokio::test]
async fn without_the_file_a_project_is_rebuilt_and_its_files_deploy_onto_the_same_volume() {
    let mut site = Site::start().await.lose_server().await;
    let report = site.take_over_both().await;
    assert_eq!(report.projects[0].outcome, ProjectOutcome::Rebuilt, "{report:?}");
    assert!(report.projects[0].notes.contains(&"its Compose files and variables".to_owned()), "{report:?}");
    let is_listed = |status: &Value| status.to_string().contains("Deploy its Compose files again");
    site.admin.poll_until("the notice", "/status", is_listed).await;
    let before = site.states().remove(0);
    site.deploy(files(&SHOP.replace("db:1", "db:2"))).await;
    let after = site.states().remove(0);
    assert_eq!(after.replicas[0].image.reference, before.replicas[0].image.reference.replace(":1", ":2"));
    assert_eq!((&after.volumes, &after.files), (&before.volumes, &before.files));
    site.admin.poll_until("its end", "/status", |status| !is_listed(status)).await;
}

#[tokio::test]
async fn neither_a_project_of_the_same_name_nor_another_machines_host_is_taken_over() {
    let mut site = Site::start().await.lose_server().await;
    let refusal = site.join_with(1, "h2", json!({})).await;
    assert!(refusal.status == 409 && refusal.text().contains("--take-over"), "{}", refusal.text());
    site.take_over(1).await;
    assert_eq!(site.join(0, "other").await.status, 409, "it has not the key of h1");
    assert_eq!(site.join(1, "other").await.status, 409);
    let secret = json!({ "content": STANDARD.encode("other") });
    site.admin.call_ok("PUT", "/projects/shop/secrets/pw", secret).await;
    let (_, refusal) = site.hand_over(0).await;
    assert!(
        refusal.status == 409 && refusal.text().contains("another project named shop"),
        "{}",
        refusal.text()
    );
    assert_eq!(site.post(PATH, "unknown", b"{}".to_vec()).await.status, 401);
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_service_whose_upload_is_lost_is_not_restarted_but_stops_and_starts_once_it_is_sent_again() {
        let site = Site::start().await;
        let mut request = files(&SHOP.replace("image: web", "image: web\n    volumes: ['./a:/a:ro']"));
        let hash = site.put_blob(b"files").await;
        request["uploads"] = json!({ "./a": { "chunks": [hash], "files": 1, "size_bytes": 5 } });
        site.deploy(request).await;
        let mut site = site.lose_server().await;
        site.import_file().await;
        site.take_over(0).await;
        site.take_over(1).await;
        site.until_released("h1").await;
        site.until_released("h2").await;

        let api = Api::admin(&site.server).await;
        let act = async |verb: &str| api.call("POST", &format!("/services/shop/web/{verb}"), None).await;
        let (status, problem) = act("restart").await;
        let text = problem.to_string();
        assert!(status == 409 && text.contains("./a of web") && text.contains("muster deploy"), "{text}");
        let (status, stop) = act("stop").await;
        assert_eq!(status, 201, "{stop}");
        assert_eq!(api.outcome(&stop["id"]).await.state, "done");
        assert_eq!(act("start").await.0, 409);
        site.put_blob(b"files").await;
        let (status, start) = act("start").await;
        assert_eq!(status, 201, "{start}");
        assert_eq!(api.outcome(&start["id"]).await.state, "done");
    }

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_record_that_is_older_than_the_containers_gives_only_its_files_and_variables() {
        let site = Site::start().await;
        let stale = site.hosts[0].running.observed.lock().unwrap().records.clone();
        site.deploy(files(&SHOP.replace("db:1", "db:2"))).await;
        let mut site = site.lose_server().await;
        site.hosts.iter().for_each(|host| host.running.observed.lock().unwrap().records = stale.clone());
        site.import_file().await;
        assert_eq!(site.take_over_both().await.projects[0].outcome, ProjectOutcome::Rebuilt);
        assert_eq!(site.get("/services/shop/db").await["image"], "db:2");
        site.deploy(files(&SHOP.replace("db:1", "db:2").replace("image: web", "image: 'web:2'"))).await;
        assert_eq!(site.states()[1].replicas[0].env["V"].expose(), "hunter2");
    }

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn the_recovery_file_opens_the_records_of_a_project_on_two_hosts() {
        let mut site = Site::start().await.lose_server().await;
        site.import_file().await;
        let report = site.take_over_both().await;
        assert_eq!(report.projects[0].outcome, ProjectOutcome::Recorded, "{report:?}");
        let secret = json!({ "content": STANDARD.encode("sesame") });
        site.admin.call_ok("PUT", "/projects/shop/secrets/pw", secret).await;
        let plan = site.admin.call_ok("POST", "/projects/shop/plan", json!({ "redeploy": {} })).await;
        assert!(
            plan["services"].as_array().unwrap().iter().all(|service| service["change"] == "unchanged"),
            "{plan}"
        );
        site.deploy(files(&SHOP.replace("image: web", "image: 'web:2'"))).await;
        assert_eq!(site.states()[1].replicas[0].env["V"].expose(), "hunter2");
    }

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn removing_a_host_that_never_comes_ends_the_wait() {
        let mut site = Site::start().await.lose_server().await;
        let before = site.states().remove(0);
        let awaited = site.take_over(0).await.awaited.remove(0);
        let (status, refusal) = site.admin.call("PATCH", "/hosts/h1", json!({ "adopting": false })).await;
        assert_eq!(status, 409, "{refusal}");
        site.admin.call_ok("DELETE", &format!("/hosts/{awaited}"), Value::Null).await;
        site.until_released("h1").await;
        let after = site.hosts[0].running.observed.lock().unwrap().last().clone();
        assert_eq!(essentials(&after)["replicas"], essentials(&before)["replicas"]);
    }
}
