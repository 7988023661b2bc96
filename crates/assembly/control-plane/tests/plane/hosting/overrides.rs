//! A project's files, variables and overrides: each action changes only its own part, and the page says what runs.

mod commits;
mod random;
mod rolled_back;

use std::collections::BTreeMap;

use host_proto::desired::ReplicaSpec;
use host_proto::report::HealthState;
use serde_json::{Value, json};

use super::hosts::{Api, files};
use super::service_conditions::host::ScriptedHost;
use crate::fixture::{TestServer, simulate};
use crate::git_sources::{Repository, assert_outcome, set_source, sync};

const DEPLOY: &str = "/projects/shop/deployments";

struct Shop<'a> {
    api: Api<'a>,
    host: ScriptedHost,
    repository: Repository,
}

async fn with_shop(test: impl AsyncFnOnce(&Shop<'_>)) {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = ScriptedHost::join(&server, &api).await;
    host.edit(|script| script.health = HealthState::Healthy);
    host.send(host_proto::ToServer::IngressStatus(Default::default()));
    test(&Shop { api, host, repository: Repository::serve().await }).await;
    server.stop().await;
}

impl Shop<'_> {
    async fn ok(&self, method: &str, path: &str, body: Value) -> Value {
        let (status, body) = self.api.call(method, path, Some(body)).await;
        assert!(status.is_success(), "{method} {path}: {status} {body}");
        body
    }

    async fn get(&self, path: &str) -> Value {
        self.ok("GET", path, Value::Null).await
    }

    /// Plans a change and carries it out. Returns the plan, or `None` if it is refused.
    async fn try_change(&self, method: &str, path: &str, body: Value) -> Option<Value> {
        let plan_path = format!("{}/plan", path.trim_end_matches("/deployments"));
        let (status, plan) = self.api.call(method, &plan_path, Some(body.clone())).await;
        if status.is_client_error() || plan["refusals"] != json!([]) {
            assert!(!status.is_server_error(), "{plan}");
            return None;
        }
        let started = self.ok(method, path, body).await;
        if started["id"].is_string() {
            assert_eq!(self.api.outcome(&started["id"]).await.state, "done", "{path}");
        }
        Some(plan)
    }

    async fn change(&self, path: &str, body: Value) -> Value {
        self.try_change("POST", path, body).await.expect(path)
    }

    async fn set_variable(&self, value: &str) -> Value {
        self.change(DEPLOY, json!({ "redeploy": { "variables": { "V": value } } })).await
    }

    fn commit(&self, text: &str) -> String {
        self.repository.commit(&[("app/compose.yaml", text)])
    }

    async fn follow(&self, text: &str) -> String {
        let commit = self.commit(text);
        set_source(&self.api, &self.repository, "project").await;
        assert_outcome(&self.api, &commit, "synced", "").await;
        commit
    }

    /// Makes the source read its repository, without a person's request to sync.
    async fn poll(&self) {
        let settings = self.get("/sources/shop").await["settings"].take();
        self.ok("PUT", "/sources/shop", json!({ "settings": settings })).await;
    }

    /// What the host runs, by service.
    async fn containers(&self) -> BTreeMap<String, Vec<ReplicaSpec>> {
        let (sender, replicas) = tokio::sync::oneshot::channel();
        self.host.edit(|script| drop(sender.send(script.replicas.clone())));
        let mut all = BTreeMap::<_, Vec<_>>::new();
        replicas
            .await
            .unwrap()
            .into_iter()
            .for_each(|it| all.entry(it.service.clone()).or_default().push(it));
        all
    }

    /// The image and the variable of `web`.
    async fn web(&self) -> String {
        let containers = self.containers().await;
        format!("{} {}", image(&containers["web"][0]), containers["web"][0].env["V"].expose())
    }
}

fn image(spec: &ReplicaSpec) -> &str {
    spec.image.reference.rsplit('/').next().unwrap()
}

fn web(version: u32) -> String {
    format!("services:\n  web: {{image: 'web:{version}', environment: {{V: '${{V:-0}}'}}}}\n")
}

fn edit(text: &str) -> Value {
    json!({ "redeploy": {}, "files": files(text)["files"] })
}

#[tokio::test]
async fn an_edit_of_a_git_project_is_announced_and_lasts_until_a_commit_changes_its_service() {
    with_shop(async |shop| {
        shop.follow(&web(1)).await;
        let plan = shop.change(DEPLOY, edit(&web(7))).await;
        assert!(plan["warnings"].to_string().contains("lasts until a commit changes web"), "{plan}");
        sync(&shop.api, &shop.commit(&web(1)), "superseded", "web was edited").await;
        assert_eq!(shop.web().await, "web:7 0");
        let source = sync(&shop.api, &shop.commit(&web(2)), "synced", "").await;
        assert!(
            source["warnings"].to_string().contains("web was edited by hand; this deployment undoes that"),
            "{source}"
        );
    })
    .await;
}

#[tokio::test]
async fn a_source_that_does_not_poll_fetches_once_for_each_request() {
    with_shop(async |shop| {
        shop.follow(&web(1)).await;
        let second = shop.commit(&format!("{}# No service changes.\n", web(1)));
        sync(&shop.api, &second, "synced", "").await;
        shop.commit(&web(2));
        tokio::time::sleep(std::time::Duration::from_secs(5)).await;
        assert_eq!(shop.get("/sources/shop").await["commit"], second);
    })
    .await;
}

#[tokio::test]
async fn an_undo_returns_the_variables_too() {
    with_shop(async |shop| {
        shop.change(DEPLOY, files(&web(1))).await;
        shop.set_variable("bad").await;
        let plan = shop.change("/deployments/2/undo", json!({})).await;
        assert!(plan["warnings"].to_string().contains("return to what they were too: V"), "{plan}");
        shop.change(DEPLOY, json!({ "redeploy": { "variables": { "OTHER": "1" } } })).await;
        assert_eq!(shop.web().await, "web:1 0");

        shop.follow(&web(2)).await;
        shop.set_variable("good").await;
        shop.set_variable("bad").await;
        shop.change("/deployments/6/undo", json!({})).await;
        sync(&shop.api, &shop.commit(&web(3)), "synced", "").await;
        assert_eq!(shop.web().await, "web:3 good");
    })
    .await;
}

#[tokio::test]
async fn a_redeployment_without_changes_starts_a_stopped_service() {
    with_shop(async |shop| {
        shop.change(DEPLOY, files(&web(1))).await;
        shop.change("/services/shop/web/stop", json!({})).await;
        shop.set_variable("a").await;
        assert!(shop.containers().await.is_empty());
        shop.change(DEPLOY, json!({ "redeploy": {} })).await;
        assert_eq!(shop.web().await, "web:1 a");
    })
    .await;
}

#[tokio::test]
async fn removing_a_project_pauses_its_source() {
    with_shop(async |shop| {
        let file = |version| web(version) + "  db: {image: 'db:1', volumes: ['data:/d']}\nvolumes: {data: }";
        shop.repository.git(&["symbolic-ref", "HEAD", "refs/heads/master"]);
        shop.follow(&file(1)).await;
        assert_eq!(shop.get("/sources/shop").await["settings"]["branch"], "master");
        let plan = shop.try_change("DELETE", "/projects/shop", Value::Null).await.unwrap();
        assert!(plan["text"].to_string().contains("its Git source pauses"), "{plan}");
        let second = shop.commit(&file(2));
        shop.poll().await;
        assert_outcome(&shop.api, &second, "superseded", "the source is paused").await;
        assert!(shop.containers().await.is_empty());
        sync(&shop.api, &second, "synced", "").await;
        assert_eq!(shop.web().await, "web:2 0");

        shop.ok("DELETE", "/projects/shop?volumes=true", Value::Null).await;
        let third = shop.commit(&file(3));
        shop.poll().await;
        assert_outcome(&shop.api, &third, "superseded", "the source is paused").await;
        testkit::until_async("no container", async || shop.containers().await.is_empty()).await;
        assert!(
            shop.get("/trash").await["items"].as_array().unwrap().iter().any(|it| it["kind"] == "project")
        );
    })
    .await;
}

#[tokio::test]
async fn workers_may_share_a_cache_and_new_volumes_are_no_risk() {
    with_shop(async |shop| {
        for (image, mount, is_accepted) in [
            ("worker:1", "/tmp/app/cache", true),
            ("worker:1", "/tmp/app/logs", true),
            ("worker:1", "/data", false),
            ("redis:7", "/cache", false),
        ] {
            let text = format!("services: {{w: {{image: '{image}', scale: 3, volumes: ['v:{mount}', '/own']}}}}\nvolumes: {{v: }}");
            let plan = shop.ok("POST", "/projects/shop/plan", files(&text)).await;
            assert_eq!((plan["refusals"] == json!([]), &plan["risks"]), (is_accepted, &json!([])), "{plan}");
        }
    }).await;
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_commit_that_was_rolled_back_is_not_synced_and_stays_away_when_a_database_is_added() {
        with_shop(async |shop| {
            let first = shop.follow(&web(1)).await;
            let second = shop.commit(&web(2));
            let deployed = sync(&shop.api, &second, "synced", "").await;
            shop.change(
                &format!("/deployments/{}/undo", deployed["deployment"].as_str().unwrap()),
                json!({}),
            )
            .await;
            let source = assert_outcome(&shop.api, &second, "superseded", &first[..12]).await;
            let app = json!({ "databases": ["postgres"], "domain": "shop.test", "port": 80 });
            shop.ok("PUT", "/sources/shop", json!({ "settings": source["settings"], "app": app })).await;
            assert_outcome(&shop.api, &second, "superseded", "web was rolled back").await;
            assert_eq!(shop.web().await, "web:1 0");
            assert!(shop.containers().await["web"][0].env.contains_key("DATABASE_URL"));
            assert!(shop.get("/domains").await.to_string().contains("shop.test"));

            let password = json!({ "redeploy": { "variables": { "MUSTER_POSTGRES_PASSWORD": "other" } } });
            let plan = shop.ok("POST", "/projects/shop/plan", password).await;
            assert_eq!(plan["risks"][0]["kind"], "credentials", "{plan}");
            sync(&shop.api, &shop.commit(&web(3)), "synced", "").await;
            assert_eq!(shop.web().await, "web:3 0");
        })
        .await;
    }

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_rollback_holds_through_new_variables_until_the_service_is_deployed_anew() {
        with_shop(async |shop| {
            shop.change(DEPLOY, files(&web(1))).await;
            shop.change(DEPLOY, files(&web(2))).await;
            for ending in [files(&web(2)), json!({ "redeploy": { "reset": true } }), edit(&web(3))] {
                shop.change("/services/shop/web/rollback", json!({ "to": 1 })).await;
                for value in ["a", "b"] {
                    assert!(
                        shop.set_variable(value).await["warnings"].to_string().contains("it was rolled back")
                    );
                    assert_eq!(shop.web().await, format!("web:1 {value}"));
                }
                assert!(
                    shop.change(DEPLOY, ending).await["warnings"].to_string().contains("rolled back by hand")
                );
                assert_ne!(shop.web().await, "web:1 b");
                assert_eq!(shop.get("/projects/shop").await["origin"]["overrides"], json!([]));
            }
            shop.set_variable("bad").await;
            shop.change("/services/shop/web/rollback", json!({})).await;
            shop.set_variable("good").await;
            assert_eq!(shop.web().await, "web:3 good");
            assert_eq!(
                shop.get("/projects/shop").await["origin"]["overrides"],
                json!([]),
                "nothing differs any more"
            );
        })
        .await;
    }
}
