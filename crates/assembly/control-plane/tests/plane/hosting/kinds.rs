//! A staging beside its production: the access rules that it inherits, the databases that it must not share, and its
//! lock once it holds production's data.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use host_proto::desired::{AccessRules, DesiredState, Egress};
use host_proto::message::{Facts, IngressStatus};
use host_proto::task::backup::{BACKUPS_PATH, LAST_HEADER};
use host_proto::task::{JOBS, JobKind, Outcome, TaskResult};
use host_proto::{Secret, ToAgent, ToServer};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use testkit::raw::Connection;
use testkit::sim_host::SimHostState;
use testkit::{HelloOptions, Machine, Operator, SimHost, until_some};

use super::declared_backups::{STREAM, operator};
use super::hosts::{Api, files};
use crate::fixture::{TestServer, simulate};

/// An app at `PROJECT.test`, with a volume, a published port and a cron job.
fn app(project: &str, keys: &str) -> String {
    format!(
        "services: {{web: {{image: 'web:1', ports: ['9000'], volumes: ['data:/data'], {keys} x-muster: {{\
         domains: {{name: {project}.test, port: 80, https: false}}, \
         jobs: {{mail: {{command: [mail], schedule: '*/10 * * * *'}}}}}}}}}}\nvolumes: {{data: {{}}}}"
    )
}

struct Site {
    server: TestServer,
    operator: Operator,
    observed: Arc<Mutex<SimHostState>>,
    /// The state that the host had when it was told to restore.
    at_restores: Arc<Mutex<Vec<DesiredState>>>,
    dir: tempfile::TempDir,
}

/// Acts as a host on which every job succeeds.
async fn serve(
    mut host: SimHost,
    server: std::net::SocketAddr,
    token: Secret,
    at_restores: Arc<Mutex<Vec<DesiredState>>>,
) {
    host.send(ToServer::IngressStatus(IngressStatus { access_rules: true, ..IngressStatus::default() }))
        .await;
    while let Ok(frame) = host.next().await {
        let ToAgent::Job(job) = &frame.body else {
            host.handle(frame).await;
            continue;
        };
        let mut outcome = Outcome::default();
        match &job.work {
            JobKind::Backup(backup) => {
                let line = format!("PATCH {BACKUPS_PATH}/{}", backup.backup_id);
                let bearer = format!("Bearer {}", token.expose());
                Connection::to(server)
                    .await
                    .request(&line, &[("authorization", &bearer), (LAST_HEADER, "true")], STREAM)
                    .await;
                outcome.digest = Some(format!("sha256:{}", hex::encode(Sha256::digest(STREAM))));
            }
            JobKind::Restore { .. } => {
                at_restores.lock().unwrap().push(host.state.lock().unwrap().last().clone())
            }
            _ => {}
        }
        host.send(ToServer::JobResult(TaskResult { id: job.id.clone(), log_size: 0, outcome })).await;
    }
}

impl Site {
    async fn start() -> Self {
        simulate();
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let machine = Machine::named("h1");
        let token = api.join(&machine).await.host_token;
        let options = HelloOptions {
            facts: Some(Facts { ingress: true, ..machine.facts() }),
            features: vec![JOBS.to_owned(), host_proto::task::EXEC_JOBS.to_owned()],
            ..HelloOptions::default()
        };
        let host = SimHost::connect(server.console, token.expose(), &machine, options).await;
        let (observed, at_restores) = (host.state.clone(), Arc::default());
        tokio::spawn(serve(host, server.console, token, Arc::clone(&at_restores)));
        testkit::until_async("the host", async || api.host("h1").await.in_sync).await;
        Self { operator: operator(&server).await, server, observed, at_restores, dir }
    }

    async fn call(&self, method: &str, path: &str, body: Value) -> Value {
        self.operator.call_ok(method, path, body).await
    }

    async fn deploy(&self, project: &str, compose: &str) {
        let started = self.call("POST", &format!("/projects/{project}/deployments"), files(compose)).await;
        assert_eq!(Api::admin(&self.server).await.outcome(&started["id"]).await.state, "done");
    }

    async fn plan(&self, project: &str, compose: &str) -> Value {
        self.call("POST", &format!("/projects/{project}/plan"), files(compose)).await
    }

    async fn stage(&self, project: &str) {
        let kind = json!({ "kind": "staging", "production": "shop" });
        self.call("PUT", &format!("/projects/{project}/kind"), kind).await;
    }

    async fn back_up(&self, project: &str) -> Value {
        let started = self.call("POST", "/backups", json!({ "project": project, "volume": "data" })).await;
        let path = format!("/backups/{}", started["id"].as_str().unwrap());
        self.operator.poll_until("the backup", &path, |it| it["state"] == "succeeded").await["id"].take()
    }

    /// Returns the response to the request.
    async fn restore(&self, request: Value) -> Value {
        let started = self.call("POST", "/restores", request).await;
        let path = format!("/restores/{}", started["id"].as_str().unwrap());
        let ended = self.operator.poll_until("the restore", &path, |it| it["finished_at"].is_string()).await;
        assert_eq!(ended["state"], "succeeded", "{ended}");
        started
    }

    fn state(&self) -> DesiredState {
        self.observed.lock().unwrap().last().clone()
    }

    /// Waits until a domain's rules are these, each as its path and what it asks for.
    async fn until_rules(&self, name: &str, expected: &[&str]) {
        let matches = async || (summary(&rules(&self.state(), name)?) == expected).then_some(());
        until_some(&format!("{expected:?} at {name}"), matches).await;
    }
}

fn rules(state: &DesiredState, name: &str) -> Option<Vec<AccessRules>> {
    Some(state.ingress.as_ref()?.routes.iter().find(|route| route.domain.name == name)?.rules.clone())
}

fn summary(rules: &[AccessRules]) -> Vec<String> {
    let describe = |access: &AccessRules| {
        let auth = access.forward_auth.iter().map(|auth| &auth.name);
        let asked: Vec<_> = access.users.keys().chain(&access.allow).chain(auth).cloned().collect();
        format!("{}:{}", access.path, asked.join(","))
    };
    rules.iter().map(describe).collect()
}

/// Whether a project's domain asks for the login, and it has neither outbound traffic nor a published port. Fails if only
/// some of that holds.
fn is_locked(state: &DesiredState, project: &str) -> bool {
    let has_login = summary(&rules(state, &format!("{project}.test")).unwrap()) == [":preview"];
    let is_cut_off = state.networks.iter().any(|it| it.project == project && it.egress == Egress::Deny);
    let own: Vec<_> =
        state.replicas.iter().filter(|it| it.project == project).map(|it| &it.replica_id).collect();
    let has_port = state.routes.iter().flat_map(|it| &it.upstreams).any(|it| own.contains(&&it.replica_id));
    assert_eq!((is_cut_off, !has_port), (has_login, has_login), "{project}");
    has_login
}

#[tokio::test]
async fn a_staging_asks_for_what_production_asks_for_also_later() {
    let site = Site::start().await;
    site.deploy("shop", &app("shop", "")).await;
    site.stage("next").await;
    site.deploy("next", &app("next", "")).await;
    site.deploy("other", &app("other", "")).await;
    site.until_rules("next.test", &[]).await;

    let change =
        async |target: &str, rules| site.call("PATCH", &format!("/domain-rules/{target}"), rules).await;
    change("shop.test", json!({ "users": [{ "name": "ann", "password": "open sesame" }] })).await;
    change("shop.test?path=/admin", json!({ "allow": ["192.0.2.0/24"] })).await;
    change("shop.test?path=/hooks", json!({ "inherit": false })).await;
    let same = [":ann", "/admin:ann,192.0.2.0/24", "/hooks:"];
    site.until_rules("next.test", &same).await;
    site.until_rules("other.test", &[]).await;

    let renamed = app("next", "").replace("{web: {", "{front: {");
    site.deploy("next", &renamed).await;
    site.until_rules("next.test", &same).await;

    change("next.test", json!({ "users": [{ "name": "bob", "password": "another one" }] })).await;
    change("next.test?path=/demo", json!({ "inherit": false })).await;
    site.until_rules("next.test", &[":bob", "/admin:bob,192.0.2.0/24", "/demo:", "/hooks:bob"]).await;
    site.until_rules("shop.test", &same).await;
    site.server.stop().await;
}

#[tokio::test]
async fn a_staging_without_a_domain_does_not_publish_what_production_guards() {
    let site = Site::start().await;
    site.deploy("shop", &app("shop", "")).await;
    site.stage("next").await;
    site.deploy("next", "services: {web: {image: 'web:1', ports: ['8080:80', '2222:22']}}").await;
    let on_loopback = || {
        let closed =
            site.state().routes.into_iter().filter(|it| it.listen_ip.is_some_and(|ip| ip.is_loopback()));
        Vec::from_iter(closed.filter_map(|it| it.listen_port))
    };
    assert!(on_loopback().is_empty());
    site.call("PATCH", "/domain-rules/shop.test", json!({ "allow": ["192.0.2.0/24"] })).await;
    until_some("the closed port", async || (on_loopback() == [8080]).then_some(())).await;
    site.server.stop().await;
}

#[tokio::test]
async fn a_staging_from_before_the_upgrade_stays_open_until_a_person_closes_it() {
    let site = Site::start().await;
    site.deploy("shop", &app("shop", "")).await;
    site.stage("next").await;
    site.deploy("next", &app("next", "")).await;
    let as_migrated = "UPDATE project_kind SET exemption = 'pending', has_unlocked_data = 1";
    super::guard::write_store(site.dir.path(), as_migrated).await;
    site.call("PATCH", "/domain-rules/shop.test", json!({ "allow": ["192.0.2.0/24"] })).await;
    site.until_rules("shop.test", &[":192.0.2.0/24"]).await;
    assert!(!is_locked(&site.state(), "next"));

    let is_listed = |holds: &Value| holds.to_string().contains("answers anyone at next.test");
    let hold = site.operator.poll_until("the hold", "/holds", is_listed).await["items"][0].take();
    assert!(hold["effects"].to_string().contains("has another project's data"), "{hold}");
    site.call("POST", "/holds/exposure:server/release", json!({ "effects": hold["effects"] })).await;
    site.until_rules("next.test", &[":preview,192.0.2.0/24"]).await;
    assert_eq!(site.call("GET", "/holds", Value::Null).await["items"], json!([]));
    site.server.stop().await;
}

#[tokio::test]
async fn only_a_database_that_production_uses_is_a_question_and_only_once() {
    let site = Site::start().await;
    let with = |project: &str, url: &str| {
        let file = app(project, &format!("environment: {{DATABASE_URL: '{url}', CACHE: 'redis://cache'}},"));
        file.replace("services: {", "services: {cache: {image: cache}, ")
    };
    let url = "postgres://app:hunter2@db.example.com/shop";
    site.deploy("shop", &with("shop", url)).await;
    site.stage("next").await;
    let asks = async |project: &str, url: &str| {
        let plan = site.plan(project, &with(project, url)).await.to_string();
        plan.contains("shared_with_production")
    };
    assert!(asks("next", url).await);
    assert!(asks("next", "redis://cache.shop.internal:6379/0").await);
    assert!(!asks("next", "postgres://app:hunter2@db.example.com/shop_next").await);
    assert!(!asks("next", "postgres://localhost/shop").await);
    assert!(!asks("other", url).await);
    let risks = site.plan("next", &with("next", url)).await["destructive"].to_string();
    assert!(risks.contains("db.example.com/shop") && !risks.contains("hunter2"), "{risks}");

    let in_config =
        app("next", "configs: [app],") + &format!("\nconfigs: {{app: {{content: 'url: {url}'}}}}");
    assert!(site.plan("next", &in_config).await.to_string().contains("shared_with_production"));
    site.deploy("next", &with("next", url)).await;
    let next_version = with("next", url).replace("web:1", "web:2");
    assert!(!site.plan("next", &next_version).await.to_string().contains("shared_with_production"));
    site.server.stop().await;
}

#[tokio::test]
async fn a_staging_is_locked_before_productions_data_arrives_and_stays_locked() {
    let site = Site::start().await;
    for project in ["shop", "next", "third"] {
        site.deploy(project, &app(project, "")).await;
    }
    let backup = site.back_up("shop").await;
    let (status, question) =
        site.operator.call("POST", "/restores", json!({ "backups": [backup], "project": "next" })).await;
    assert_eq!((status, &question["field"]), (422, &json!("kind")), "{question}");
    assert!(!is_locked(&site.state(), "next"));

    let started = site.restore(json!({ "backups": [backup], "project": "next", "kind": "staging" })).await;
    assert!(is_locked(&site.at_restores.lock().unwrap()[0], "next"));
    let project = site.call("GET", "/projects/next", Value::Null).await;
    assert_eq!((&project["kind"], &project["production"]), (&json!("staging"), &json!("shop")));
    assert_eq!(project["lock"], started["lock"]);
    let hash = rules(&site.state(), "next.test").unwrap()[0].users["preview"].clone();
    assert!(ingress::password::verify(&hash, started["lock"]["password"].as_str().unwrap().as_bytes()));

    site.deploy("next", &app("next", "").replace("web:1", "web:2")).await;
    assert!(is_locked(&site.state(), "next") && !is_locked(&site.state(), "shop"));
    let shared = app("next", "networks: [proxy],") + "\nnetworks: {proxy: {name: proxy}}";
    assert!(site.plan("next", &shared).await["refusals"].to_string().contains("next is locked"));
    tokio::time::sleep(Duration::from_mins(11)).await;
    for (project, state) in [("next", "skipped"), ("shop", "succeeded")] {
        let path = format!("/jobs?project={project}");
        site.operator
            .poll_until("the cron job", &path, |it| it["items"][0]["last_run"]["state"] == state)
            .await;
    }

    site.stage("third").await;
    site.restore(json!({ "backups": [site.back_up("next").await], "project": "third" })).await;
    assert!(is_locked(site.at_restores.lock().unwrap().last().unwrap(), "third"));
    let unlock = json!({ "backups": [backup], "project": "third", "kind": "production" });
    assert_eq!(site.operator.call("POST", "/restores", unlock).await.0, 409);
    site.server.stop().await;
}

#[tokio::test]
async fn a_production_that_takes_over_data_stays_open_until_it_becomes_a_staging() {
    let site = Site::start().await;
    site.deploy("shop", &app("shop", "")).await;
    site.deploy("new", &app("new", "")).await;
    let backup = site.back_up("shop").await;
    let started = site.restore(json!({ "backups": [backup], "project": "new", "kind": "production" })).await;
    assert!(started["lock"].is_null() && !is_locked(&site.state(), "new"), "{started}");
    site.restore(json!({ "backups": [backup], "project": "new" })).await;

    site.stage("new").await;
    site.until_rules("new.test", &[":preview"]).await;
    assert!(is_locked(&site.state(), "new"));
    site.call("PUT", "/projects/new/kind", json!({ "kind": "production" })).await;
    site.until_rules("new.test", &[]).await;
    assert!(!is_locked(&site.state(), "new"));
    site.server.stop().await;
}

#[tokio::test]
async fn nobody_makes_a_preview_by_naming_a_project_like_one() {
    let site = Site::start().await;
    let request = files(&app("mine", ""));
    let (status, refusal) =
        site.operator.call("POST", "/projects/shop--preview-7/deployments", request).await;
    assert!(status == 422 && refusal.to_string().contains("are for previews"), "{refusal}");
    let (status, _) = site.operator.call("PUT", "/projects/shop/kind", json!({ "kind": "preview" })).await;
    assert_eq!(status, 422);
    site.server.stop().await;
}
