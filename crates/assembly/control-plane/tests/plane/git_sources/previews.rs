//! Previews of pull requests and branches, against mocks of GitHub and GitLab.

use std::time::Duration;

use reqwest::StatusCode;
use serde_json::{Value, json};
use testkit::forge::{Forge, refuse};
use testkit::{ImageBehavior, poll_until_some};
use tokio::time::{Instant, sleep};

use super::{TOKEN, assert_outcome, poll_slowly, set_variable, until_status};
use crate::fixture::{TestServer, simulate};
use crate::hosting::domains::IngressHost;
use crate::hosting::hosts::Api;

fn app(tag: u32, keys: &str) -> String {
    format!(
        "services:\n  web: {{image: 'web:{tag}', ports: ['8080:80'], environment: {{KEY: '${{KEY:-}}'}}, {keys}\n    \
         x-muster: {{domains: [{{name: shop.test, port: 80}}]}}}}\n  \
         db: {{image: 'db:1', volumes: ['data:/data'], x-muster: {{backup: false}}}}\n  seed: {{image: 'seed:1', profiles: [preview]}}\n\
         volumes: {{data: {{name: shop_data}}}}"
    )
}

async fn set(api: &Api<'_>, forge: &Forge, previews: Value) -> (StatusCode, Value) {
    let body =
        json!({ "settings": { "url": forge.repository.url }, "forge_token": TOKEN, "previews": previews });
    api.call("PUT", "/sources/shop", Some(body)).await
}

/// Runs production, with previews turned on.
async fn start(server: &TestServer, api: &Api<'_>, forge: &Forge, limit: u32) -> IngressHost {
    let host = IngressHost::join(server, api, "h1").await;
    set_variable(api, "KEY", "production-secret").await;
    let commit = forge.commit(&[("compose.yaml", &app(1, ""))]);
    let (status, saved) =
        set(api, forge, json!({ "domain": "pr-{number}.shop.test", "limit": limit, "expiry_hours": 1 }))
            .await;
    assert_eq!(status, StatusCode::OK, "{saved}");
    assert_outcome(api, &commit, "synced", "").await;
    host
}

/// Waits until these are the previews, each as the end of its name and its state. Returns them.
async fn until_previews(api: &Api<'_>, expected: &[&str]) -> Value {
    let deadline = Instant::now() + Duration::from_mins(15);
    poll_slowly(async || {
        let list = api.call("GET", "/previews", None).await.1["items"].clone();
        assert!(Instant::now() < deadline, "not {expected:?}: {list}");
        let describe = |preview: &Value| {
            let state = preview["ended"].as_str().or(preview["source"]["phase"].as_str()).unwrap();
            format!("{} {state}", preview["name"].as_str().unwrap().strip_prefix("shop--preview-").unwrap())
        };
        list.as_array().unwrap().iter().map(describe).eq(expected.iter().copied()).then_some(list)
    })
    .await
}

async fn until_comment(forge: &Forge, text: &str) {
    let written = poll_until_some(async || {
        forge.state().comments.iter().any(|(_, it)| it.contains(text)).then_some(())
    });
    testkit::within(Duration::from_mins(15), text, written).await;
}

async fn until_plan(api: &Api<'_>, is_expected: impl Fn(&str) -> bool) {
    let deadline = Instant::now() + Duration::from_mins(15);
    poll_slowly(async || {
        let plan = api.call("GET", "/previews", None).await.1["items"][0]["merge_plan"].to_string();
        assert!(Instant::now() < deadline, "{plan}");
        is_expected(&plan).then_some(())
    })
    .await;
}

async fn life_of_a_request(forge: Forge) {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = start(&server, &api, &forge, 5).await;
    let state = || host.observed.lock().unwrap().last().clone();
    let production = state();
    let greedy =
        app(2, "privileged: true, volumes: ['/var/run/docker.sock:/docker.sock'], deploy: {replicas: 1},");
    forge.push_request(1, false, &[("compose.yaml", &greedy)]);
    let preview = until_previews(&api, &["1 synced"]).await[0].clone();
    assert_eq!(
        (&preview["url"], &preview["missing_variables"]),
        (&json!("https://pr-1.shop.test"), &json!(["KEY"]))
    );
    until_plan(&api, |plan| plan.contains("web")).await;
    until_comment(&forge, "is ready: https://pr-1.shop.test").await;
    let own = || {
        Vec::from_iter(state().replicas.into_iter().filter(|replica| replica.project == "shop--preview-1"))
    };
    assert_eq!((own().len(), state().volumes.len()), (3, 2));
    assert_eq!(api.call("GET", "/services/shop--preview-1/web", None).await.1["ports"], json!([]));
    for replica in own() {
        let text = json!(replica).to_string();
        assert!(
            ["production-secret", "docker.sock", "rivileged"].iter().all(|it| !text.contains(it)),
            "{text}"
        );
        assert_eq!(replica.resources.memory_bytes, Some(1 << 30));
    }

    let change = json!({ "variables": { "KEY": "test-{number}" } });
    api.call("PATCH", "/projects/shop--preview-variables/variables", Some(change)).await;
    let has_key = async || {
        own()
            .iter()
            .any(|replica| replica.env.get("KEY").is_some_and(|key| key.expose() == "test-1"))
            .then_some(())
    };
    testkit::within(Duration::from_mins(5), "the variable", poll_slowly(has_key)).await;
    host.observed
        .lock()
        .unwrap()
        .image_behaviors
        .insert("docker.io/library/web:3".to_owned(), ImageBehavior::Crashes);
    forge.push_request(1, false, &[("compose.yaml", &app(3, ""))]);
    until_comment(&forge, "has failed: https://pr-1.shop.test (it still runs").await;
    until_comment(&forge, "To see why, run `muster deployments show ").await;
    assert!(forge.state().statuses.iter().all(|job| job["name"] != "muster/shop/preview"), "a job on GitLab");
    forge.push_request(1, false, &[("compose.yaml", &app(4, "command: '${NEW:?}',"))]);
    until_comment(&forge, "**Production could not deploy it.**").await;
    until_comment(&forge, "muster env set shop --previews NEW=VALUE").await;
    set_variable(&api, "NEW", "serve").await;
    until_plan(&api, |plan| plan.contains("web:4") && !plan.contains("could not deploy")).await;
    until_status(&api, &[]).await;

    forge.state().outage = Some(refuse(502));
    sleep(Duration::from_mins(3)).await;
    forge.state().outage = None;
    forge.state().pulls[0]["unlisted"] = true.into();
    sleep(Duration::from_mins(3)).await;
    assert_eq!(own().len(), 3);
    forge.state().pulls[0]["state"] = "closed".into();
    until_previews(&api, &[]).await;
    assert_eq!(
        forge.state().comments,
        [(1, "The preview was removed, because its pull request is closed.".to_owned())]
    );
    assert_eq!(
        (state().replicas, state().volumes, state().networks),
        (production.replicas, production.volumes, production.networks)
    );
    for path in ["/projects", "/trash", "/domains", "/sources"] {
        assert!(!api.call("GET", path, None).await.1.to_string().contains("--preview-"), "{path}");
    }
    assert_eq!(forge.state().pipelines.iter().filter(|pipeline| pipeline["ref"] != "main").count(), 0);
    server.stop().await;
}

#[tokio::test]
async fn on_github_a_preview_gets_nothing_of_production_and_leaves_nothing() {
    simulate();
    life_of_a_request(Forge::github().await).await;
}

#[tokio::test]
async fn a_bots_request_waits_for_approval_and_takes_no_place_of_a_person() {
    simulate();
    let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::github().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = start(&server, &api, &forge, 1).await;
    forge.state().outage = Some(testkit::forge::refuse(502));
    forge.push_request(1, false, &[("compose.yaml", &app(2, ""))]);
    forge.state().pulls[0]["user"] = json!({ "type": "Bot" });
    forge.state().outage = None;
    forge.push_request(2, false, &[("compose.yaml", &app(3, ""))]);
    until_previews(&api, &["1 waiting for approval", "2 synced"]).await;

    // Neither has failed only because its commit cannot be read.
    for number in [1, 2] {
        forge.repository.git(&["update-ref", "-d", &format!("refs/pull/{number}/head")]);
    }
    let notices = async || {
        let reasons = api.call("GET", "/sources/shop--preview-1", None).await.1["reasons"].to_string();
        (!reasons.contains("from a fork")).then_some(())
    };
    testkit::within(Duration::from_mins(15), "the outage", poll_slowly(notices)).await;
    until_previews(&api, &["1 waiting for approval", "2 synced"]).await;
    server.stop().await;
}

#[tokio::test]
async fn a_fork_waits_for_each_commit_and_no_branch_gets_productions_resources() {
    simulate();
    let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::github().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = start(&server, &api, &forge, 5).await;
    let commit = forge.push_request(1, true, &[("compose.yaml", &app(2, ""))]);
    until_previews(&api, &["1 waiting for approval"]).await;
    until_status(&api, &[]).await;
    api.call("POST", "/sources/shop--preview-1/approve", Some(json!({ "commit": commit }))).await;
    until_previews(&api, &["1 synced"]).await;
    let commit =
        forge.push_request(1, true, &[("compose.yaml", &app(3, "").replace(", profiles: [preview]", ""))]);
    until_previews(&api, &["1 waiting for approval"]).await;
    api.call("POST", "/sources/shop--preview-1/approve", Some(json!({ "commit": commit }))).await;
    until_previews(&api, &["1 synced"]).await;
    forge.push_request(1, true, &[("compose.yaml", &app(4, ""))]);
    until_previews(&api, &["1 waiting for approval"]).await;

    for (file, reason) in [
        (
            app(2, "").replace("{name: shop_data}", "{name: shop_data, external: true}"),
            "the volume shop_data",
        ),
        (
            app(2, "networks: [theirs],") + "\nnetworks: {theirs: {name: shop_default, external: true}}",
            "the network shop_default",
        ),
        (app(2, "").replace("web:2", "muster.internal/shop/web"), "shop/web"),
    ] {
        let commit = forge.push_request(2, false, &[("compose.yaml", &file)]);
        until_comment(&forge, &format!("{} has failed", &commit[..12])).await;
        let reasons =
            until_previews(&api, &["1 waiting for approval", "2 failed"]).await[1]["source"]["reasons"]
                .to_string();
        assert!(reasons.contains(reason), "{reasons}");
    }
    until_comment(&forge, "To see why, run `muster previews show shop--preview-2`").await;
    assert_eq!(api.call("DELETE", "/sources/shop", None).await.0, StatusCode::NO_CONTENT);
    until_previews(&api, &[]).await;
    assert_eq!(api.service("web").await.ready, 1);
    server.stop().await;
}

#[tokio::test]
async fn a_prefix_reaches_only_the_previews_of_its_own_projects() {
    simulate();
    let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::github().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = start(&server, &api, &forge, 1).await;
    forge.push_request(1, false, &[("compose.yaml", &app(2, ""))]);
    until_previews(&api, &["1 synced"]).await;
    for (name, pattern, is_visible) in [("own", "shop*", true), ("other", "shop-*", false)] {
        let password = "a long enough password";
        let new = json!({ "name": name, "role": "viewer", "password": password, "scope": { "projects": [pattern] } });
        api.call("POST", "/users", Some(new)).await;
        let user = testkit::Operator::log_in(server.console, name, password).await;
        for path in ["/projects", "/deployments"] {
            let list = user.call_ok("GET", path, Value::Null).await.to_string();
            assert_eq!(list.contains("--preview-"), is_visible, "{pattern} {path}");
        }
    }
    server.stop().await;
}

#[tokio::test]
async fn a_masking_job_must_exist_and_never_runs_in_production_again() {
    simulate();
    let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::github().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = start(&server, &api, &forge, 1).await;
    let masked = json!({ "domain": "pr-{number}.shop.test", "data": "masked", "masking_job": "web/mask" });
    assert!(set(&api, &forge, masked.clone()).await.1.to_string().contains("has no job web/mask"));
    let file = app(1, "").replacen("x-muster: {", "x-muster: {jobs: {mask: {command: mask}}, ", 1);
    let commit = forge.commit(&[("compose.yaml", &file)]);
    assert_outcome(&api, &commit, "synced", "").await;
    for previews in [masked, json!({ "domain": "" })] {
        assert_eq!(set(&api, &forge, previews).await.0, StatusCode::OK);
        let (_, refusal) =
            api.call("POST", "/projects/shop/services/web/runs", Some(json!({ "job": "mask" }))).await;
        assert!(refusal.to_string().contains("would overwrite production's"), "{refusal}");
    }
    server.stop().await;
}

#[tokio::test]
async fn a_preview_and_a_staging_ask_for_productions_login_and_wait_before_they_use_its_database() {
    simulate();
    let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::github().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let host = start(&server, &api, &forge, 1).await;
    let file = |tag| {
        app(tag, "")
            .replace("environment: {", "environment: {DATABASE_URL: 'postgres://db.example.com/shop', ")
    };
    super::until_phase(&api, &forge.commit(&[("compose.yaml", &file(1))]), "synced").await;
    let users = json!({ "users": [{ "name": "ann", "password": "open sesame" }] });
    assert_eq!(api.call("PATCH", "/domain-rules/shop.test", Some(users)).await.0, StatusCode::OK);

    forge.repository.git(&["branch", "next"]);
    let settings = json!({ "url": forge.repository.url, "branch": "next" });
    let staging =
        json!({ "settings": settings, "staging_of": "shop", "app": { "domain": "next.shop.test" } });
    assert_eq!(api.call("PUT", "/sources/shop-next", Some(staging)).await.0, StatusCode::OK);
    forge.push_request(1, false, &[("compose.yaml", &file(2))]);
    until_previews(&api, &["1 waiting for approval"]).await;
    let state = || host.observed.lock().unwrap().last().clone();
    for (name, kind) in [("shop--preview-1", "preview"), ("shop-next", "staging")] {
        let path = format!("/sources/{name}");
        let until_state = async |state: &str| {
            let found = async || Some(api.call("GET", &path, None).await.1).filter(|it| it["state"] == state);
            testkit::within(Duration::from_mins(15), state, poll_slowly(found)).await
        };
        let waiting = until_state("waiting").await;
        assert!(waiting["reasons"].to_string().contains("db.example.com/shop, as shop does"), "{waiting}");
        assert!(state().replicas.iter().all(|replica| replica.project != name));
        api.call("POST", &format!("{path}/approve"), Some(json!({ "commit": waiting["commit"] }))).await;
        until_state("synced").await;
        let project = api.call("GET", &format!("/projects/{name}"), None).await.1;
        assert_eq!((&project["kind"], &project["production"]), (&json!(kind), &json!("shop")));
    }
    let routes = state().ingress.unwrap().routes;
    assert_eq!(routes.len(), 3);
    assert!(routes.iter().all(|route| route.rules[0].users.contains_key("ann")), "{routes:?}");
    forge.push_request(1, false, &[("compose.yaml", &file(3))]);
    let has_next =
        async || state().replicas.iter().any(|it| it.image.reference.ends_with("web:3")).then_some(());
    testkit::within(Duration::from_mins(5), "the next commit", poll_slowly(has_next)).await;
    server.stop().await;
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn on_gitlab_a_preview_gets_nothing_of_production_and_leaves_nothing() {
        simulate();
        life_of_a_request(Forge::gitlab().await).await;
    }

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn previews_keep_to_their_limit_and_expire_until_the_next_push() {
        simulate();
        let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::github().await);
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let host = start(&server, &api, &forge, 1).await;
        for domain in ["preview.shop.test", "pr.{number}.shop.test", "pr-{number}.shop.test/a"] {
            assert_eq!(set(&api, &forge, json!({ "domain": domain })).await.1["field"], "previews.domain");
        }
        forge.state().denied = ["pulls"].into();
        assert!(
            set(&api, &forge, json!({ "domain": "{number}.a.test" }))
                .await
                .1
                .to_string()
                .contains("Pull requests")
        );
        forge.state().denied.clear();

        let new = json!({ "source": "shop", "branch": "Fix/12" });
        assert!(
            api.call("POST", "/previews", Some(new.clone())).await.1.to_string().contains("no branch Fix/12")
        );
        forge.repository.git(&["branch", "Fix/12"]);
        assert_eq!(api.call("POST", "/previews", Some(new)).await.1["url"], "https://pr-fix-12.shop.test");
        forge.push_request(1, false, &[("compose.yaml", &app(2, ""))]);
        sleep(Duration::from_mins(2)).await;
        until_previews(&api, &["fix-12 synced"]).await;
        assert!(api.call("GET", "/sources/shop", None).await.1["warnings"].to_string().contains("#1"));
        api.call("DELETE", "/previews/shop--preview-fix-12", None).await;
        until_previews(&api, &["1 synced"]).await;

        let volumes = || {
            Vec::from_iter(
                host.observed.lock().unwrap().last().volumes.iter().map(|volume| volume.id.clone()),
            )
        };
        let before = volumes();
        api.call("POST", "/previews/shop--preview-1/reset", None).await;
        until_previews(&api, &["1 synced"]).await;
        assert_eq!((volumes().len(), volumes().iter().filter(|id| before.contains(id)).count()), (2, 1));

        forge.state().outage = Some(refuse(502));
        sleep(Duration::from_mins(65)).await;
        until_previews(&api, &["1 it has expired"]).await;
        assert_eq!(volumes().len(), 1);
        forge.state().outage = None;
        until_comment(&forge, "because it has expired").await;
        forge.push_request(1, false, &[("compose.yaml", &app(3, ""))]);
        until_previews(&api, &["1 synced"]).await;
        assert_eq!(forge.state().comments.len(), 1);
        server.stop().await;
    }

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn the_plan_is_that_of_the_merge_and_follows_production() {
        simulate();
        let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::github().await);
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let _host = start(&server, &api, &forge, 1).await;
        forge.push_request(1, false, &[("compose.yaml", &app(2, ""))]);
        until_plan(&api, |plan| plan.contains("web:2")).await;
        let with_cache =
            |tag| app(tag, "").replace("volumes: {data", "  cache: {image: 'cache:1'}\nvolumes: {data");
        let commit = forge.commit(&[("compose.yaml", &with_cache(1))]);
        assert_outcome(&api, &commit, "synced", "").await;
        sleep(Duration::from_mins(2)).await;
        until_plan(&api, |plan| plan.contains("web:2") && !plan.contains("remove")).await;
        forge.commit(&[("compose.yaml", &with_cache(3))]);
        until_plan(&api, |plan| plan.contains("conflicts with main")).await;
        server.stop().await;
    }

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_preview_says_what_it_lacks_and_all_previews_share_what_is_set_once() {
        const APP: &str = "services: {web: {image: 'web:1', secrets: [token], environment: {STRIPE_KEY: '${STRIPE_KEY:?}'}, \
        x-muster: {project_variables: true, domains: [{name: shop.test, port: 80}]}}}\n\
        secrets: {token: {external: true}}";
        simulate();
        let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::github().await);
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let host = IngressHost::join(&server, &api, "h1").await;
        let set_secret = async |project: &str, content: &str| {
            let path = format!("/projects/{project}/secrets/token");
            assert!(api.call("PUT", &path, Some(json!({ "content": content }))).await.0.is_success());
        };
        set_secret("shop", "bGl2ZQ==").await;
        set_variable(&api, "STRIPE_KEY", "live").await;
        // Nothing requires it, so no preview waits for it.
        set_variable(&api, "SENTRY_DSN", "live").await;
        set_variable(&api, "APP_URL", "${MUSTER_WEB_URL}").await;
        set_variable(&api, "SECRET_KEY", "${MUSTER_GENERATED_SECRET_KEY}").await;
        let commit = forge.commit(&[("compose.yaml", APP)]);
        assert_eq!(set(&api, &forge, json!({ "domain": "pr-{number}.shop.test" })).await.0, StatusCode::OK);
        assert_outcome(&api, &commit, "synced", "").await;

        forge.push_request(1, false, &[("compose.yaml", &APP.replace("web:1", "web:2"))]);
        until_comment(&forge, "muster env set shop --previews STRIPE_KEY=VALUE\n").await;
        let deployments = api.call("GET", "/deployments", None).await.1.to_string();
        assert!(deployments.contains("shop") && !deployments.contains("--preview-"), "{deployments}");

        let change = json!({ "variables": { "STRIPE_KEY": "test" } });
        api.call("PATCH", "/projects/shop--preview-variables/variables", Some(change)).await;
        until_comment(&forge, "```sh\nmuster secrets set").await;
        set_secret("shop--preview-variables", "c2FuZGJveA==").await;
        forge.push_request(2, false, &[("compose.yaml", &APP.replace("web:1", "web:3"))]);
        until_previews(&api, &["1 synced", "2 synced"]).await;

        let replicas = host.observed.lock().unwrap().last().replicas.clone();
        let mut keys = std::collections::BTreeSet::new();
        for (project, url, stripe, secret_bytes) in [
            ("shop", "https://shop.test", "live", 4),
            ("shop--preview-1", "https://pr-1.shop.test", "test", 7),
            ("shop--preview-2", "https://pr-2.shop.test", "test", 7),
        ] {
            let env = &replicas.iter().find(|replica| replica.project == project).unwrap().env;
            assert_eq!((env["APP_URL"].expose(), env["STRIPE_KEY"].expose()), (url, stripe));
            assert!(keys.insert(env["SECRET_KEY"].expose().to_owned()), "{project} shares its key");
            let secrets = api.call("GET", &format!("/projects/{project}/secrets"), None).await.1;
            assert_eq!(secrets["items"][0]["size_bytes"], secret_bytes);
        }
        server.stop().await;
    }

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn an_old_request_takes_no_place_until_its_next_push() {
        simulate();
        let (dir, forge) = (tempfile::tempdir().unwrap(), Forge::github().await);
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let _host = start(&server, &api, &forge, 1).await;
        forge.push_request(1, false, &[("compose.yaml", &app(2, ""))]);
        forge.state().pulls[0]["updated_at"] = "2001-01-01T00:00:00Z".into();
        sleep(Duration::from_mins(2)).await;
        until_previews(&api, &[]).await;
        assert!(
            api.call("GET", "/sources/shop", None).await.1["warnings"].to_string().contains("a push starts")
        );
        forge.push_request(1, false, &[("compose.yaml", &app(3, ""))]);
        until_previews(&api, &["1 synced"]).await;
        server.stop().await;
    }
}
