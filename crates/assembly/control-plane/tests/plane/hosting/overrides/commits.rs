//! What a commit gives its services, and how a source gets back to "synced".

use serde_json::{Value, json};
use testkit::ImageBehavior;

use super::{DEPLOY, Shop, web, with_shop};
use crate::fixture::{TestServer, simulate};
use crate::git_sources::{Repository, TOKEN, assert_outcome, set_source, sync};
use crate::hosting::hosts::{Api, files};

const ROLLBACK: &str = "/projects/shop/rollback";

impl Shop<'_> {
    async fn push_removal(&self, text: &str) {
        let commit = self.commit(text);
        sync(&self.api, &commit, "waiting", "web is stopped and removed").await;
        self.ok("POST", "/sources/shop/approve", json!({ "commit": commit })).await;
        assert_outcome(&self.api, &commit, "synced", "").await;
    }

    async fn names(&self) -> Vec<String> {
        self.containers().await.into_keys().collect()
    }
}

#[tokio::test]
async fn only_a_service_that_asks_for_the_commit_is_deployed_with_each_one() {
    with_shop(async |shop| {
        let file = web(1).replace("V:-0", "MUSTER_COMMIT:?") + "  db: {image: 'db:1'}\n";
        let first = shop.follow(&file).await;
        assert_eq!(shop.web().await, format!("web:1 {first}"));
        let database = shop.containers().await["db"][0].replica_id.clone();
        let second = shop.repository.commit(&[("README.md", "Hello")]);
        sync(&shop.api, &second, "synced", "").await;
        shop.set_variable("other").await;
        assert_eq!(shop.web().await, format!("web:1 {second}"));
        assert_eq!(shop.containers().await["db"][0].replica_id, database);
    })
    .await;
}

#[tokio::test]
async fn a_source_follows_a_redirect_on_its_server() {
    with_shop(async |shop| {
        let commit = shop.commit(&web(1));
        let settings =
            json!({ "url": shop.repository.url.replace(".git", "moved"), "path": "app", "poll_seconds": 0 });
        shop.ok("PUT", "/sources/shop", json!({ "settings": settings, "token": TOKEN })).await;
        assert_outcome(&shop.api, &commit, "synced", "").await;
    })
    .await;
}

#[tokio::test]
async fn one_sync_resumes_a_removed_project_with_a_commit_that_the_source_has_not_seen() {
    with_shop(async |shop| {
        shop.follow(&web(1)).await;
        shop.try_change("DELETE", "/projects/shop", Value::Null).await.unwrap();
        sync(&shop.api, &shop.commit(&web(2)), "synced", "").await;
        assert_eq!(shop.web().await, "web:2 0");
    })
    .await;
}

#[tokio::test]
async fn a_count_outlasts_two_rollbacks_and_a_new_variable() {
    with_shop(async |shop| {
        for version in 1..=3 {
            shop.change(DEPLOY, files(&web(version))).await;
        }
        shop.change("/services/shop/web/scale", json!({ "replicas": 2 })).await;
        for expected in ["web:2 0", "web:1 0"] {
            shop.change(ROLLBACK, json!({})).await;
            assert_eq!(shop.web().await, expected);
        }
        for path in [ROLLBACK, "/projects/shop/rollback/plan"] {
            let (_, refused) = shop.api.call("POST", path, Some(json!({}))).await;
            assert!(refused.to_string().contains("no earlier state that worked"), "{refused}");
        }
        shop.set_variable("a").await;
        assert_eq!(shop.web().await, "web:1 a");
        assert_eq!(shop.containers().await["web"].len(), 2);
    })
    .await;
}

#[tokio::test]
async fn a_first_commit_that_crashed_is_synced_once_a_variable_makes_it_run() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let repository = Repository::serve().await;
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    let crashing = "docker.io/library/web:crash".to_owned();
    host.observed.lock().unwrap().image_behaviors.insert(crashing, ImageBehavior::Crashes);
    let commit = repository.commit(&[("app/compose.yaml", "services: {web: {image: 'web:${KEY:-crash}'}}")]);
    set_source(&api, &repository, "project").await;
    assert_outcome(&api, &commit, "failed", "rolled back").await;
    let (_, plan) = api
        .call("POST", "/projects/shop/plan", Some(json!({ "redeploy": { "variables": { "KEY": "1" } } })))
        .await;
    assert!(
        plan["summary"].as_str().unwrap().contains(&format!("deploys commit {}", &commit[..12])),
        "{plan}"
    );
    for (name, outcome, state) in [("WRONG", "rolled back", "failed"), ("KEY", "done", "synced")] {
        let redeploy = json!({ "redeploy": { "deployment": "1", "variables": { name: "1" } } });
        let (_, started) = api.call("POST", DEPLOY, Some(redeploy)).await;
        assert_eq!(api.outcome(&started["id"]).await.state, outcome);
        let source = assert_outcome(&api, &commit, state, "").await;
        assert!(!source["reasons"].to_string().contains("paused"), "{source}");
    }
    sync(&api, &repository.commit(&[]), "synced", "").await;
    server.stop().await;
}

#[tokio::test]
async fn neither_a_rollback_nor_a_later_variable_runs_an_earlier_migration() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    let change = async |path: &str, body: Value| {
        let (status, started) = api.call("POST", path, Some(body)).await;
        assert_eq!(status, 201, "{started}");
        assert_eq!(api.outcome(&started["id"]).await.state, "done");
    };
    for version in 1..=3 {
        let image = format!("docker.io/library/migrate:{version}");
        let dependency = "depends_on: {migrate: {condition: service_completed_successfully}}, image:";
        let file = format!("{}  migrate: {{image: '{image}'}}\n", web(version).replace("image:", dependency));
        host.observed.lock().unwrap().image_behaviors.insert(image, ImageBehavior::Completes);
        change(DEPLOY, files(&file)).await;
    }
    let variable = json!({ "redeploy": { "variables": { "V": "a" } } });
    for (path, body, image) in
        [(ROLLBACK, json!({}), "web:2"), (ROLLBACK, json!({}), "web:1"), (DEPLOY, variable, "web:1")]
    {
        change(path, body).await;
        assert_eq!(
            [api.service("web").await.image, api.service("migrate").await.image],
            [image, "migrate:3"]
        );
    }
    server.stop().await;
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_rename_that_was_rolled_back_stays_away_until_a_commit_fixes_it() {
        with_shop(async |shop| {
            let renamed = |version| web(version).replace("  web:", "  site:");
            shop.follow(&web(1)).await;
            shop.push_removal(&renamed(2)).await;
            shop.change(ROLLBACK, json!({})).await;
            sync(&shop.api, &shop.repository.commit(&[]), "superseded", "web was rolled back").await;
            assert_eq!(shop.names().await, ["web"]);
            shop.push_removal(&renamed(3)).await;
            assert_eq!(shop.names().await, ["site"]);
        })
        .await;
    }

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn the_fix_after_a_rollback_of_the_project_deploys_the_whole_commit() {
        with_shop(async |shop| {
            let with_cache = |version| web(version) + "  cache: {image: 'cache:1'}\n";
            shop.follow(&web(1)).await;
            sync(&shop.api, &shop.commit(&with_cache(2)), "synced", "").await;
            shop.change(ROLLBACK, json!({})).await;
            shop.change("/services/shop/web/scale", json!({ "replicas": 2 })).await;
            assert_eq!(shop.names().await, ["web"]);
            sync(&shop.api, &shop.commit(&with_cache(3)), "synced", "").await;
            assert_eq!(shop.names().await, ["cache", "web"]);
        })
        .await;
    }
}
