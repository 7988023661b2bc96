//! An edit reaches what runs, and brings back no commit, variable or secret that was rolled back.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use host_proto::report::{HealthState, ReplicaState};
use serde_json::{Value, json};

use super::{DEPLOY, Shop, web, with_shop};
use crate::git_sources::{assert_outcome, deployments, sync};
use crate::hosting::hosts::files;

const WITH_SECRET: &str = "secrets: [db], image:";
const SECRETS: &str = "secrets: {db: {external: true}}\n";

impl Shop<'_> {
    /// Returns a commit of `web:2` that has rolled back to `web:1`.
    async fn roll_back_commit(&self) -> String {
        self.follow(&web(1)).await;
        self.host.set("web:2", ReplicaState::Restarting, 5);
        let broken = self.commit(&web(2));
        sync(&self.api, &broken, "failed", "rolled back").await;
        broken
    }

    async fn abort(&self, body: Value) {
        // No new replica becomes healthy, so the deployment is still running when it is aborted.
        self.host.edit(|script| script.health = HealthState::Starting);
        let id = self.ok("POST", DEPLOY, body).await["id"].take();
        self.ok("POST", &format!("/deployments/{}/abort", id.as_str().unwrap()), json!({})).await;
        self.host.edit(|script| script.health = HealthState::Healthy);
        assert_eq!(self.api.outcome(&id).await.state, "rolled back");
    }

    async fn set_secret(&self, value: &str) {
        self.ok("PUT", "/projects/shop/secrets/db", json!({ "content": STANDARD.encode(value) })).await;
    }

    async fn runs_newest_secret(&self) -> bool {
        let secret = self.get("/projects/shop/secrets").await["items"][0].take();
        secret["used_by"] == json!(["web"]) && secret["outdated_in"] == json!([])
    }

    async fn mounts(&self) -> Vec<String> {
        self.containers().await["web"][0].mounts.iter().map(|mount| mount.target.clone()).collect()
    }

    async fn until_web(&self, expected: &str) {
        testkit::until_async(expected, async || {
            self.containers().await["web"].len() == 1 && self.web().await == expected
        })
        .await;
    }
}

#[tokio::test]
async fn a_variable_reaches_what_runs_and_the_rolled_back_commit_stays_away() {
    with_shop(async |shop| {
        let broken = shop.roll_back_commit().await;
        for value in ["new", "rotated"] {
            let plan = shop.set_variable(value).await;
            assert!(plan["warnings"].to_string().contains("stays rolled back"), "{plan}");
            assert_outcome(&shop.api, &broken, "failed", "rolled back").await;
            shop.until_web(&format!("web:1 {value}")).await;
        }
        assert_eq!(deployments(&shop.api).await.len(), 4);

        shop.host.set("web:2", ReplicaState::Running, 0);
        let retry = json!({ "redeploy": { "deployment": "2", "variables": { "V": "fixed" } } });
        let plan = shop.change(DEPLOY, retry).await;
        assert!(
            plan["warnings"].to_string().contains(&format!("deploys commit {}", &broken[..12])),
            "{plan}"
        );
        assert_outcome(&shop.api, &broken, "synced", "").await;
        shop.until_web("web:2 fixed").await;
    })
    .await;
}

#[tokio::test]
async fn a_volume_is_mounted_after_the_rollback_of_a_secret_or_else_it_is_an_error() {
    with_shop(async |shop| {
        shop.set_secret("one").await;
        shop.change(DEPLOY, files(&web(1))).await;
        let rejected = web(2).replace("image:", &format!("tmpfs: [/scratch], {WITH_SECRET}")) + SECRETS;
        shop.change(DEPLOY, files(&rejected)).await;
        shop.change("/services/shop/web/rollback", json!({})).await;
        let added = shop.ok("POST", "/projects/shop/additions", json!({ "volumes": ["/uploads"] })).await;
        shop.change(DEPLOY, json!({ "redeploy": {}, "files": added["files"] })).await;
        shop.until_web("web:1 0").await;
        assert_eq!(shop.mounts().await, ["/uploads"]);

        let (status, refusal) =
            shop.api.call("POST", "/projects/shop/additions", Some(json!({ "volumes": ["/scratch"] }))).await;
        assert!(status == 409 && refusal.to_string().contains("web was rolled back"), "{refusal}");
    })
    .await;
}

#[tokio::test]
async fn a_new_secret_reaches_a_service_that_was_rolled_back() {
    with_shop(async |shop| {
        shop.set_secret("one").await;
        for version in [1, 2] {
            shop.change(DEPLOY, files(&(web(version).replace("image:", WITH_SECRET) + SECRETS))).await;
        }
        shop.change("/services/shop/web/rollback", json!({})).await;
        shop.set_secret("two").await;
        shop.change(DEPLOY, json!({ "redeploy": {} })).await;
        shop.until_web("web:1 0").await;
        assert!(shop.runs_newest_secret().await);
    })
    .await;
}

#[tokio::test]
async fn values_that_were_rolled_back_stay_out_of_later_edits_until_a_reset() {
    with_shop(async |shop| {
        shop.set_secret("good").await;
        let file =
            web(1).replace("image:", &format!("healthcheck: {{test: [CMD, ok]}}, {WITH_SECRET}")) + SECRETS;
        shop.change(DEPLOY, files(&file.replace("environment: {", "environment: {W: '${W:-0}', "))).await;
        shop.set_secret("bad").await;
        shop.abort(json!({ "redeploy": { "variables": { "V": "bad" } } })).await;

        for value in ["1", "2"] {
            let plan = shop.change(DEPLOY, json!({ "redeploy": { "variables": { "W": value } } })).await;
            let warnings = plan["warnings"].to_string();
            assert!(warnings.contains("V stays as it runs") && warnings.contains("the secret db"), "{plan}");
            shop.until_web("web:1 0").await;
            assert_eq!(shop.containers().await["web"][0].env["W"].expose(), value);
            assert!(!shop.runs_newest_secret().await);
        }
        shop.change(DEPLOY, json!({ "redeploy": { "reset": true } })).await;
        shop.until_web("web:1 bad").await;
        assert!(shop.runs_newest_secret().await);
    })
    .await;
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn an_addition_reaches_what_runs_and_the_rolled_back_commit_stays_away() {
        with_shop(async |shop| {
            shop.roll_back_commit().await;
            let commit = shop.repository.commit(&[("README.md", "Hello")]);
            sync(&shop.api, &commit, "failed", "rolled back").await;
            shop.ok("POST", "/projects/shop/additions", json!({ "volumes": ["/uploads"] })).await;
            assert_outcome(&shop.api, &commit, "waiting", "new, empty volume").await;
            shop.ok("POST", "/sources/shop/approve", json!({ "commit": commit })).await;
            assert_outcome(&shop.api, &commit, "superseded", "web was rolled back").await;
            shop.until_web("web:1 0").await;
            assert_eq!(shop.mounts().await, ["/uploads"]);

            sync(&shop.api, &shop.commit(&web(3)), "synced", "").await;
            shop.until_web("web:3 0").await;
            assert_eq!(shop.mounts().await, ["/uploads"]);
        })
        .await;
    }
}
