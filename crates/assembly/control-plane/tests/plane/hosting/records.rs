//! A server whose database has fallen behind imports what its hosts run, and asks only about conflicts.

use std::path::PathBuf;
use std::time::Duration;

use control_plane::archive;
use control_plane::config::Storage;
use host_proto::join::JoinResponse;
use host_proto::message::Facts;
use serde_json::{Value, json};
use server_base::clock;
use tempfile::TempDir;
use testkit::sim_host::SimHostState;
use testkit::{HelloOptions, Machine, Operator, SimHost, until, until_async};

use super::hosts::{Api, RunningHost, files};
use crate::fixture::{PASSWORD, TestServer, simulate};
use crate::fleet::first_admin;
use crate::history::holds;

struct Site {
    dir: TempDir,
    server: TestServer,
    admin: Operator,
    hosts: Vec<(Machine, JoinResponse, RunningHost)>,
}

async fn connect(
    server: &TestServer,
    machine: &Machine,
    joined: &JoinResponse,
    mut state: SimHostState,
) -> RunningHost {
    let options = HelloOptions {
        features: vec![host_proto::records::FEATURE.to_owned()],
        applied: state.states.last().map(|it| (it.epoch.clone(), it.generation)),
        replicas: state.replicas.values().cloned().collect(),
        facts: Some(Facts { ingress: true, ..machine.facts() }),
        ..HelloOptions::default()
    };
    let host = SimHost::connect(server.console, joined.host_token.expose(), machine, options).await;
    state.states.clear();
    let observed = host.state.clone();
    *observed.lock().unwrap() = state;
    let task = tokio::spawn(host.run());

    RunningHost { observed, task }
}

fn storage(directory: PathBuf) -> Storage {
    let url = testkit::postgres::requested_url(&directory);
    Storage::new(directory, url.map(Into::into), None).unwrap()
}

fn app(version: u32, web_host: &str) -> String {
    format!(
        "volumes: {{data: }}\nservices:
  db: {{image: 'db:{version}', volumes: ['data:/d'], x-muster: {{placement: {{host: h1}}}}}}
  web: {{image: web, environment: {{V: '${{V:-0}}'}}, x-muster: {{placement: {{host: {web_host}}}}}}}"
    )
}

impl Site {
    /// Two hosts that run `shop`, and a backup of their server.
    async fn start() -> Self {
        simulate();
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(&dir.path().join("data")).await;
        let mut site = Self { admin: first_admin(&server).await, dir, server, hosts: Vec::new() };
        site.join("h1").await;
        site.join("h2").await;
        site.deploy("shop", files(&app(1, "h1"))).await;
        site.until_recorded().await;
        let [data, file] = ["data", "backup"].map(|it| site.dir.path().join(it));
        tokio::task::spawn_blocking(move || archive::backup(&storage(data), &file, None, "1"))
            .await
            .unwrap()
            .unwrap();
        site
    }

    async fn join(&mut self, name: &str) {
        let machine = Machine::named(name);
        let joined = Api::admin(&self.server).await.join(&machine).await;
        let host = connect(&self.server, &machine, &joined, SimHostState::default()).await;
        until("a state", || !host.observed.lock().unwrap().states.is_empty()).await;
        self.hosts.push((machine, joined, host));
    }

    async fn deploy(&self, project: &str, body: Value) {
        let started = self.admin.call_ok("POST", &format!("/projects/{project}/deployments"), body).await;
        assert_eq!(Api::admin(&self.server).await.outcome(&started["id"]).await.state, "done");
    }

    /// On the paused clock, this returns only once the server has nothing left to do.
    async fn until_recorded(&self) {
        tokio::time::sleep(Duration::from_secs(10)).await;
    }

    async fn restore(self) -> Self {
        self.until_recorded().await;
        let first_start = self.server.first_start.clone();
        self.server.stop().await;
        let [data, file, new] = ["data", "backup", "new"].map(|it| self.dir.path().join(it));
        let (target, key) = (storage(new.clone()), data.join("master.key"));
        tokio::task::spawn_blocking(move || archive::restore(&file, &target, Some(&key)))
            .await
            .unwrap()
            .unwrap();
        std::fs::copy(data.join("master.key"), new.join("master.key")).unwrap();
        let mut server = TestServer::start(&new).await;
        server.first_start = first_start;
        Self { admin: first_admin(&server).await, server, ..self }
    }

    async fn reconnect(&mut self, indexes: [usize; 2]) {
        for index in indexes {
            let (machine, joined, host) = &mut self.hosts[index];
            let state = std::mem::take(&mut *host.observed.lock().unwrap());
            *host = connect(&self.server, machine, joined, state).await;
            self.until_recorded().await;
        }
    }

    /// The ID and the hash of each container.
    fn containers(&self) -> Vec<(String, String)> {
        let all = self.hosts.iter().flat_map(|it| it.2.observed.lock().unwrap().replicas.clone());
        all.map(|(id, report)| (id, report.spec_hash)).collect()
    }

    async fn holds(&self) -> Vec<String> {
        let mut ids: Vec<_> =
            holds(&self.admin).await.iter().map(|it| it["id"].as_str().unwrap().to_owned()).collect();
        ids.sort();
        ids
    }

    async fn get(&self, path: &str) -> Value {
        self.admin.call_ok("GET", path, Value::Null).await
    }

    /// Reconnects the hosts, and checks that they keep their holds and their containers.
    async fn assert_stays_held(&mut self) {
        let before = self.containers();
        self.reconnect([0, 1]).await;
        assert_eq!(self.holds().await, ["history:server", "host:h1", "host:h2"]);
        assert_eq!(self.containers(), before);
    }
}

#[tokio::test]
async fn hosts_that_match_the_backup_need_no_answer() {
    let mut site = Site::start().await.restore().await;
    site.reconnect([0, 1]).await;
    assert_eq!(site.holds().await, ["history:server"]);
}

async fn assert_catches_up(order: [usize; 2]) {
    let site = Site::start().await;
    site.deploy("shop", files(&app(2, "h2"))).await;
    site.deploy("shop", json!({ "redeploy": { "variables": { "V": "hunter2" } } })).await;
    site.deploy("blog", files("services: {web: {image: blog, x-muster: {domains: [{name: blog.test, port: 80}], placement: {host: h2}}}}")).await;
    let mut site = site.restore().await;
    let before = site.containers();
    site.reconnect(order).await;
    until_async("the hosts' release", async || site.holds().await == ["history:server"]).await;
    assert_eq!(site.containers(), before);
    assert_eq!(site.get("/services/shop/db").await["image"], "db:2");
    for (.., host) in &site.hosts {
        let host = host.observed.lock().unwrap();
        assert!(
            host.states.iter().all(|it| it.replicas.len() == host.replicas.len()),
            "a state from the older database was sent"
        );
    }
    for service in ["shop/db", "shop/web", "blog/web"] {
        assert_eq!(site.get(&format!("/services/{service}")).await["state"], "running");
    }
    assert!(site.get("/domains").await.to_string().contains("blog.test"));
    let plan = site.admin.call_ok("POST", "/projects/shop/plan", json!({ "redeploy": {} })).await;
    assert!(plan["services"].as_array().unwrap().iter().all(|it| it["change"] == "unchanged"), "{plan}");
    site.deploy("shop", files(&app(3, "h2"))).await;
}

#[tokio::test]
async fn an_update_a_move_a_variable_and_a_new_project_are_imported() {
    assert_catches_up([0, 1]).await;
}

#[tokio::test]
async fn a_project_that_was_changed_in_both_histories_stays_held_and_teams_see_no_names() {
    let site = Site::start().await;
    site.deploy("shop", files(&app(2, "h1"))).await;
    let mut site = site.restore().await;
    site.admin.call_ok("PATCH", "/projects/shop/variables", json!({ "variables": { "V": "1" } })).await;
    site.assert_stays_held().await;

    let (_, etag, _) = site.admin.call_with_etag("GET", "/hosts/h1", None, Value::Null).await;
    site.admin.call_with_etag("PATCH", "/hosts/h1", Some(&etag), json!({ "labels": { "team": "b" } })).await;
    let scope = json!({ "projects": ["blog"], "hosts": ["team=b"] });
    site.admin
        .call_ok(
            "POST",
            "/users",
            json!({ "name": "b", "role": "viewer", "password": PASSWORD, "scope": scope }),
        )
        .await;
    let seen = holds(&Operator::log_in(site.server.console, "b", PASSWORD).await).await;
    assert_eq!(Vec::from_iter(seen.iter().map(|it| &it["id"])), ["history:server", "host:h1"]);
    assert!(
        !json!(seen).to_string().contains("shop") && site.get("/holds").await.to_string().contains("shop/db")
    );
}

#[tokio::test]
async fn a_conflict_in_one_project_does_not_keep_another_on_its_host_from_updating() {
    let site = Site::start().await;
    site.deploy("blog", files(&app(1, "h1"))).await;
    site.deploy("shop", files(&app(2, "h1"))).await;
    let mut site = site.restore().await;
    site.admin.call_ok("PATCH", "/projects/shop/variables", json!({ "variables": { "V": "1" } })).await;
    site.assert_stays_held().await;
    let before = site.containers();
    site.deploy("blog", files(&app(2, "h1"))).await;
    let after = site.containers();
    assert_eq!((after.len(), after.iter().filter(|it| before.contains(it)).count()), (4, 3));
    assert_eq!(site.get("/services/blog/db").await["state"], "running");
    let plan = site.admin.call_ok("POST", "/projects/shop/plan", files(&app(3, "h1"))).await;
    assert!(plan["refusals"].to_string().contains("after a server restore"), "{plan}");
    let conflicting = site.get("/services/shop/db").await;
    assert!(!conflicting["conditions"].to_string().contains("critical"), "{conflicting}");
}

#[tokio::test]
async fn imported_projects_keep_their_dates_and_later_ones_get_the_present() {
    let site = Site::start().await;
    tokio::time::sleep(Duration::from_mins(5)).await;
    site.deploy("blog", files(&app(1, "h1"))).await;
    let date = async |site: &Site, name: &str| {
        clock::parse(site.get(&format!("/projects/{name}")).await["created_at"].as_str().unwrap()).unwrap()
    };
    let before = [date(&site, "shop").await, date(&site, "blog").await];
    let mut site = site.restore().await;
    site.reconnect([0, 1]).await;
    assert_eq!([date(&site, "shop").await, date(&site, "blog").await], before);
    let now = clock::wall();
    site.deploy("wiki", files(&app(1, "h1"))).await;
    assert!(date(&site, "wiki").await.0.abs_diff(now.0) < 1000);
}

#[tokio::test]
async fn a_record_that_a_host_has_changed_is_not_imported() {
    let site = Site::start().await;
    site.deploy("shop", files(&app(2, "h1"))).await;
    let mut site = site.restore().await;
    site.hosts[0].2.observed.lock().unwrap().records.0.values_mut().for_each(|it| it.insert_str(0, "AAAA"));
    site.assert_stays_held().await;
    assert_eq!(site.get("/services/shop/db").await["image"], "db:1");
}

#[tokio::test]
async fn no_host_is_released_while_the_database_lacks_one() {
    let mut site = Site::start().await;
    site.join("h3").await;
    site.restore().await.assert_stays_held().await;
}

#[tokio::test]
async fn hosts_get_the_grace_of_a_restart_after_the_server_was_stopped() {
    let site = Site::start().await;
    site.hosts.iter().for_each(|it| it.2.task.abort());
    tokio::time::sleep(Duration::from_secs(1)).await;
    tokio::time::advance(Duration::from_mins(11)).await;
    for (wait, is_critical) in [(0, false), (30, false), (300, true)] {
        tokio::time::sleep(Duration::from_secs(wait)).await;
        let host = site.get("/hosts/h1").await;
        assert_eq!(host["conditions"].to_string().contains("critical"), is_critical, "{wait}: {host}");
    }
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn cron_jobs_and_failover_resume_once_the_hosts_match() {
        let site = Site::start().await;
        let job = "services: {web: {image: web, x-muster: {jobs: {report: {command: [a], schedule: '*/10 * * * * *'}}}}}";
        site.deploy("blog", files(job)).await;
        let mut site = site.restore().await;
        site.reconnect([0, 1]).await;
        tokio::time::sleep(Duration::from_secs(30)).await;
        let run = site.get("/jobs").await["items"][0]["last_run"].take();
        assert!(run.is_object() && !run.to_string().contains("muster approve"), "{run}");
        site.hosts[1].2.task.abort();
        tokio::time::sleep(Duration::from_mins(10)).await;
        assert_eq!(site.get("/audit?action=host.failover").await["items"][0]["object"], "host/h2");
        assert_eq!(site.holds().await, ["history:server"]);
    }

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_project_is_imported_before_all_its_hosts_are_back() {
        assert_catches_up([1, 0]).await;
    }
}
