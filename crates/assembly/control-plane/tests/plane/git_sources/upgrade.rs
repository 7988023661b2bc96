//! Sources and previews go on after an upgrade from the schema in which each had one status.

use std::time::Duration;

use host_proto::message::Facts;
use serde_json::{Value, json};
use server_base::clock;
use store::writer::Durability;
use store::{OpenOptions, Store};
use testkit::forge::Forge;
use testkit::{HelloOptions, Machine, poll_until_some, within};

use super::{TOKEN, compose, deployments, set_variable, until_phase};
use crate::fixture::{TestServer, simulate};
use crate::hosting::hosts::{Api, RunningHost, start_host_with};

const MIGRATION: &str = include_str!("../../../../../base/store/migrations/0064_source_attempts.sql");
/// Puts what still has its name back where it was.
const DOWNGRADE: &str = "
    UPDATE git_source SET status = json_patch(status, (
        SELECT json_remove(document, '$.stage', '$.has_run', '$.approved', '$.is_rolled_back')
        FROM source_attempt WHERE source = name ORDER BY number DESC LIMIT 1));
    UPDATE git_source SET settings = json_set(settings, '$.preview', json((SELECT document FROM preview WHERE source = name)));
    DROP TABLE source_attempt;
    DROP TABLE preview;";

struct Site {
    dir: tempfile::TempDir,
    forge: Forge,
    server: TestServer,
    machine: Machine,
    joined: host_proto::join::JoinResponse,
    host: RunningHost,
}

/// A host that builds images and serves domains.
fn builder(machine: &Machine) -> HelloOptions {
    let facts = Some(Facts { ingress: true, ..machine.facts() });
    let features = ["builds", "jobs"].map(str::to_owned).to_vec();
    HelloOptions { facts, features, ..HelloOptions::default() }
}

impl Site {
    /// Runs a first commit, and returns it.
    async fn start() -> (Self, String) {
        simulate();
        let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::github().await);
        let (server, machine) = (TestServer::start(dir.path()).await, Machine::named("h1"));
        let joined = Api::admin(&server).await.join(&machine).await;
        let host = start_host_with(&server, &joined, &machine, builder(&machine)).await;
        let site = Self { dir, forge, server, machine, joined, host };
        let commit = site.push_green(&compose("web:1", ""));
        site.set(json!({ "wait_for_ci": true }), Value::Null).await;
        until_phase(&site.api().await, &commit, "synced").await;
        (site, commit)
    }

    async fn api(&self) -> Api<'_> {
        Api::admin(&self.server).await
    }

    async fn set(&self, forge: Value, previews: Value) {
        let settings = json!({ "url": self.forge.repository.url, "poll_seconds": 5 });
        let body =
            json!({ "settings": settings, "forge_token": TOKEN, "forge": forge, "previews": previews });
        let (status, saved) = self.api().await.call("PUT", "/sources/shop", Some(body)).await;
        assert!(status.is_success(), "{saved}");
    }

    fn pass(&self, commit: &str) {
        self.forge.state().statuses.push(json!({ "sha": commit, "context": "ci", "state": "success" }));
    }

    fn push_green(&self, text: &str) -> String {
        let commit = self.forge.commit(&[("compose.yaml", text), ("Dockerfile", "FROM web:1")]);
        self.pass(&commit);
        commit
    }

    /// Restarts the server on a database in which each of these sources has a status with these fields.
    async fn upgrade(mut self, statuses: &[(&str, Value)]) -> Self {
        let password = self.server.first_start.admin_password.take();
        self.server.stop().await;
        let mut sql = DOWNGRADE.to_owned();
        for (name, fields) in statuses {
            sql += &format!(
                "UPDATE git_source SET status = json_patch(status, '{fields}') WHERE name = '{name}';"
            );
        }
        sql += MIGRATION;
        let path = self.dir.path().join("muster.db");
        let options = OpenOptions { blocks_caller: true, ..OpenOptions::administer(path, "test") };
        let store = Store::open(options, clock::wall()).unwrap();
        store.write(Durability::Durable, 1, move |db| Ok(db.conn.execute_batch(&sql)?)).await.unwrap();
        store.close();
        self.server = TestServer::start(self.dir.path()).await;
        self.server.first_start.admin_password = password;
        self.host = start_host_with(&self.server, &self.joined, &self.machine, builder(&self.machine)).await;
        self
    }
}

#[tokio::test]
async fn a_commit_that_waited_for_ci_or_for_approval_goes_on() {
    let (site, first) = Site::start().await;
    let commit = site.forge.commit(&[("compose.yaml", "services: {api: {image: 'api:1'}}")]);
    until_phase(&site.api().await, &commit, "waiting for CI").await;
    let waiting = [("shop", json!({ "state": "waiting", "synced_commit": first }))];
    let site = site.upgrade(&waiting).await;
    assert_eq!(until_phase(&site.api().await, &commit, "waiting for CI").await["synced_commit"], first);

    site.pass(&commit);
    until_phase(&site.api().await, &commit, "waiting for approval").await;
    let holds = site.api().await.call("GET", "/holds", None).await.1;
    let site = site.upgrade(&waiting).await;
    let api = site.api().await;
    assert_eq!(api.call("GET", "/holds", None).await.1["items"][0]["effects"], holds["items"][0]["effects"]);
    assert!(
        api.call("POST", "/sources/shop/approve", Some(json!({ "commit": commit }))).await.0.is_success()
    );
    assert_eq!(until_phase(&api, &commit, "synced").await["synced_commit"], commit);
    site.server.stop().await;
}

#[tokio::test]
async fn a_commit_that_had_failed_was_building_or_was_deploying_goes_on() {
    let (site, first) = Site::start().await;
    let failed = site.push_green(&compose("web:${TAG:?}", ""));
    let before = until_phase(&site.api().await, &failed, "failed").await;
    let site = site.upgrade(&[("shop", json!({ "state": "failed", "synced_commit": first }))]).await;
    assert_eq!(until_phase(&site.api().await, &failed, "failed").await["reasons"], before["reasons"]);

    set_variable(&site.api().await, "TAG", "2").await;
    until_phase(&site.api().await, &failed, "synced").await;
    // Its deployment has ended, but the source has not seen that.
    let site = site.upgrade(&[("shop", json!({ "state": "deploying", "synced_commit": first }))]).await;
    assert_eq!(until_phase(&site.api().await, &failed, "synced").await["synced_commit"], failed);
    assert_eq!(deployments(&site.api().await).await.len(), 2);

    site.host.observed.lock().unwrap().hanging_builds = 1;
    let built = site.push_green("x-muster: {build: {registry: r.example/acme}}\nservices: {web: {build: .}}");
    until_phase(&site.api().await, &built, "building").await;
    let site = site.upgrade(&[("shop", json!({ "synced_commit": failed }))]).await;
    assert_eq!(until_phase(&site.api().await, &built, "synced").await["synced_commit"], built);
    site.server.stop().await;
}

#[tokio::test]
async fn a_preview_keeps_its_comment_and_follows_the_next_push() {
    let (site, first) = Site::start().await;
    site.set(json!({}), json!({ "domain": "pr-{number}.shop.test" })).await;
    let until_ready = async |site: &Site, commit: &str| {
        let text = format!("{commit:.12} is ready");
        let is_ready = || site.forge.state().comments.iter().any(|(_, comment)| comment.contains(&text));
        within(Duration::from_mins(15), &text, poll_until_some(async || is_ready().then_some(()))).await;
    };
    let push = |site: &Site, image| {
        site.forge.push_request(
            1,
            false,
            &[(
                "compose.yaml",
                &compose(image, "x-muster: {domains: [{name: shop.test, port: 80, https: false}]}"),
            )],
        )
    };
    let commit = push(&site, "web:2");
    until_ready(&site, &commit).await;
    let synced = |commit| json!({ "state": "synced", "synced_commit": commit });
    let site = site.upgrade(&[("shop", synced(first)), ("shop--preview-1", synced(commit))]).await;
    let previews = site.api().await.call("GET", "/previews", None).await.1;
    assert_eq!(previews["items"][0]["source"]["state"], "synced", "{previews}");

    until_ready(&site, &push(&site, "web:3")).await;
    assert_eq!(site.forge.state().comments.len(), 1);
    site.server.stop().await;
}
