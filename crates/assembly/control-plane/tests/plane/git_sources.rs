//! Git sources, against `git http-backend` behind a server that requires a token.

mod additions;
mod control;
mod fetches;
mod forges;
mod newest_commit;
mod preview_isolation;
mod preview_links;
mod previews;
mod upgrade;

use std::time::Duration;

use aws_lc_rs::hmac;
use host_proto::message::DockerFacts;
use reqwest::StatusCode;
use serde_json::{Value, json};
pub(crate) use testkit::git::{Repository, TOKEN};
use testkit::raw::Connection;
use testkit::{HelloOptions, ImageBehavior, Machine, poll_until_some, within};

use crate::fixture::{TestServer, simulate, stored_text};
use crate::hosting::hosts::{Api, start_host_with};

pub(crate) const LFS_POINTER: &str = "version https://git-lfs.github.com/spec/v1\n\
    oid sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef\nsize 12345\n";
const TIMEOUT: Duration = Duration::from_secs(90);

/// Polls ever more rarely, down to once a second: a commit takes minutes on the paused clock, and a request costs CPU time.
async fn poll_slowly<T>(mut poll: impl AsyncFnMut() -> Option<T>) -> T {
    let started_at = tokio::time::Instant::now();
    poll_until_some(async || {
        tokio::time::sleep((started_at.elapsed() / 16).min(Duration::from_secs(1))).await;
        poll().await
    })
    .await
}

/// Sets the source `shop`, which does not poll, and returns the secret of its hook.
pub(crate) async fn set_source(api: &Api<'_>, repository: &Repository, kind: &str) -> String {
    let settings = json!({ "url": repository.url, "path": "app", "kind": kind, "poll_seconds": 0 });
    let (status, saved) =
        api.call("PUT", "/sources/shop", Some(json!({ "settings": settings, "token": TOKEN }))).await;
    assert_eq!(status, StatusCode::OK, "{saved}");
    saved["secret"].as_str().unwrap().to_owned()
}

/// Waits for the outcome of a commit, and asserts that it is `state` with a reason that contains `reason`.
pub(crate) async fn assert_outcome(api: &Api<'_>, commit: &str, state: &str, reason: &str) -> Value {
    let source = poll_slowly(async || {
        let (_, source) = api.call("GET", "/sources/shop", None).await;
        let is_running = source["state"] == "syncing" || source["state"] == "deploying";
        (source["commit"] == commit && !is_running).then_some(source)
    });
    let source = within(TIMEOUT, "the outcome of a commit", source).await;
    assert!(source["state"] == state && source["reasons"].to_string().contains(reason), "{source}");
    source
}

pub(crate) async fn sync(api: &Api<'_>, commit: &str, state: &str, reason: &str) -> Value {
    assert_eq!(api.call("POST", "/sources/shop/sync", None).await.0, StatusCode::OK);
    assert_outcome(api, commit, state, reason).await
}

pub(crate) async fn deployments(api: &Api<'_>) -> Vec<Value> {
    api.call("GET", "/deployments", None).await.1["items"].as_array().unwrap().clone()
}

/// Waits until the source `shop` has this commit in this phase.
async fn until_phase(api: &Api<'_>, commit: &str, phase: &str) -> Value {
    let deadline = tokio::time::Instant::now() + Duration::from_mins(15);
    poll_slowly(async || {
        let (_, source) = api.call("GET", "/sources/shop", None).await;
        assert!(tokio::time::Instant::now() < deadline, "{commit} is not {phase}: {source}");
        (source["commit"] == commit && source["phase"] == phase).then_some(source)
    })
    .await
}

async fn set_variable(api: &Api<'_>, name: &str, value: &str) {
    let body = json!({ "variables": { name: value } });
    assert!(api.call("PATCH", "/projects/shop/variables", Some(body)).await.0.is_success());
}

/// Waits until these are the rules of all that needs attention.
async fn until_status(api: &Api<'_>, expected: &[&str]) {
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    poll_slowly(async || {
        let (_, status) = api.call("GET", "/status", None).await;
        assert!(tokio::time::Instant::now() < deadline, "not {expected:?}: {status}");
        let items = status["items"].as_array().unwrap().iter();
        let items = items.filter(|item| item["condition"]["health"] != "progressing");
        items
            .map(|item| item["condition"]["rule"].as_str().unwrap())
            .eq(expected.iter().copied())
            .then_some(())
    })
    .await;
}

async fn call_hook(server: &TestServer, header: &str, proof: &str) -> StatusCode {
    let mut connection = Connection::to(server.console).await;
    let response = connection.request("POST /api/v1/sources/shop/hook", &[(header, proof)], b"{}").await;
    StatusCode::from_u16(response.status).unwrap()
}

fn compose(image: &str, extra_keys: &str) -> String {
    format!("services:\n  web: {{image: '{image}', {extra_keys}}}\n")
}

#[tokio::test]
async fn each_kind_of_signed_hook_deploys_a_commit_and_a_broken_commit_changes_nothing() {
    simulate();
    let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    api.call("PATCH", "/projects/shop/variables", Some(json!({ "variables": { "KEY": "stored" } }))).await;
    let file = compose("web:${TAG}", "environment: {KEY: '${KEY:?}', OWN: '${PATH:-unset}'}");
    let first = repository.commit(&[("app/compose.yaml", &file), ("app/.env", "TAG=0")]);
    let secret = set_source(&api, &repository, "project").await;
    assert_outcome(&api, &first, "synced", "").await;
    let env = host.observed.lock().unwrap().last().replicas[0].env.clone();
    assert_eq!((env["KEY"].expose(), env["OWN"].expose()), ("stored", "unset"));

    let signature = hex::encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), b"{}"));
    assert_eq!(
        call_hook(&server, "x-hub-signature", &format!("sha256={signature}")).await,
        StatusCode::NO_CONTENT
    );
    let proofs = [
        ("x-hub-signature-256", format!("sha256={signature}")),
        ("x-gitea-signature", signature),
        ("x-gitlab-token", secret.clone()),
    ];
    let hook = async |header: &str, proof: &str| call_hook(&server, header, proof).await;
    for (tag, (header, proof)) in (1..).zip(proofs) {
        let commit = repository.commit(&[("app/.env", &format!("TAG={tag}"))]);
        assert_eq!(hook(header, &proof[1..]).await, StatusCode::NOT_FOUND);
        assert_eq!(hook(header, &proof).await, StatusCode::NO_CONTENT);
        assert_outcome(&api, &commit, "synced", "").await;
        let latest = deployments(&api).await.remove(0);
        assert_eq!(latest["message"], format!("commit {}: Change it", &commit[..12]));
        assert_eq!(latest["created_by"], "source/shop");
    }

    sync(&api, &repository.commit(&[("app/compose.yaml", "services: [")]), "failed", "app/compose.yaml:")
        .await;
    let alerts = async || api.call("GET", "/alerts", None).await.1.to_string().contains("git_sync_failed");
    std::fs::remove_file(repository.path("app/compose.yaml")).unwrap();
    sync(&api, &repository.commit(&[]), "failed", "no compose.yaml found in /app").await;
    assert_eq!((deployments(&api).await.len(), api.service("web").await.image.as_str()), (4, "web:3"));
    host.observed
        .lock()
        .unwrap()
        .image_behaviors
        .insert("docker.io/library/web:4".to_owned(), ImageBehavior::NoImage);
    let commit = repository.commit(&[("app/compose.yaml", &file), ("app/.env", "TAG=4")]);
    sync(&api, &commit, "failed", "rolled back").await;
    api.call("PATCH", "/alert-rules/git_sync_failed", Some(json!({ "delay_seconds": 1 }))).await;
    within(TIMEOUT, "an alert", poll_until_some(async || alerts().await.then_some(()))).await;

    assert_eq!(api.call("DELETE", "/sources/shop", None).await.0, StatusCode::NO_CONTENT);
    assert_eq!(api.service("web").await.ready, 1);
    server.stop().await;
    let stored = stored_text(dir.path());
    assert!(!stored.contains(TOKEN) && !stored.contains(&secret));
}

#[tokio::test]
async fn removals_and_new_host_access_wait_for_approval_of_their_commit() {
    simulate();
    let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let machine = Machine::named("h1");
    let mut facts = machine.facts();
    facts.docker = facts.docker.map(|it| DockerFacts { host_access: Some(true), ..it });
    let hello_options = HelloOptions { facts: Some(facts), ..HelloOptions::default() };
    let _host = start_host_with(&server, &api.join(&machine).await, &machine, hello_options).await;
    let approve = async |commit: &str| {
        api.call("POST", "/sources/shop/approve", Some(json!({ "commit": commit }))).await.0
    };

    let with_db = compose("web:1", "volumes: ['./site:/site:ro']") + "  db: {image: 'db:1'}";
    let first = repository.commit(&[("app/compose.yaml", &with_db), ("app/site/index.html", "hello")]);
    set_source(&api, &repository, "project").await;
    assert_outcome(&api, &first, "synced", "").await;
    std::fs::remove_file(repository.path("app/site/index.html")).unwrap();
    sync(&api, &repository.commit(&[]), "waiting", "./site is still mounted").await;
    let commit = repository.commit(&[("app/compose.yaml", &compose("web:1", "volumes: ['/srv:/srv:ro']"))]);
    let waiting = sync(&api, &commit, "waiting", "db is stopped and removed").await;
    assert_eq!(waiting["reasons"][0], "web gets host access: bind mount /srv");
    assert_eq!((approve(&first).await, deployments(&api).await.len()), (StatusCode::CONFLICT, 1));
    assert_eq!(approve(&commit).await, StatusCode::OK);
    assert_outcome(&api, &commit, "synced", "").await;

    let same_access = compose("web:2", "volumes: ['/srv:/srv:ro']");
    sync(&api, &repository.commit(&[("app/compose.yaml", &same_access)]), "synced", "").await;
    let writable = compose("web:2", "volumes: ['/srv:/srv']");
    sync(&api, &repository.commit(&[("app/compose.yaml", &writable)]), "waiting", "host access").await;
    let ignored = compose("web:2", "env_file: .env");
    sync(&api, &repository.commit(&[("app/compose.yaml", &ignored)]), "failed", "muster env set").await;
    server.stop().await;
}

#[tokio::test]
async fn configurations_are_validated_together_and_outlive_their_files() {
    simulate();
    const PIPELINE: &str = "{receivers: {nop: }, exporters: {nop: }, service: {pipelines: {logs: {receivers: [nop], exporters: [nop]}}}}";
    let manifest = |stages: &str| {
        format!(
            "configs:\n  edge:\n    files: [edge.yaml]\n    assignments:\n    \
             - {{selector: env = prod, batch_percent: 100, strategy: {{stages: {stages}, failure_budget: 1}}}}\n  \
             other: {{files: [other.yaml]}}"
        )
    };
    let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let first = repository.commit(&[
        ("app/muster.yaml", &manifest("[]")),
        ("app/edge.yaml", PIPELINE),
        ("app/other.yaml", PIPELINE),
    ]);
    set_source(&api, &repository, "configs").await;
    let path = format!(
        "/assignments/{}",
        assert_outcome(&api, &first, "synced", "").await["assignments"][0].as_str().unwrap()
    );
    let revisions = async || {
        let (config, assignment) =
            (api.call("GET", "/configs/edge", None).await.1, api.call("GET", &path, None).await.1);
        json!([config["revision"], assignment["revision"]])
    };

    let changed = PIPELINE.replace("logs", "traces");
    sync(
        &api,
        &repository.commit(&[("app/edge.yaml", &changed), ("app/other.yaml", "a: [")]),
        "failed",
        "other.yaml",
    )
    .await;
    let commit =
        repository.commit(&[("app/other.yaml", PIPELINE), ("app/muster.yaml", &manifest("[50, 10]"))]);
    sync(&api, &commit, "failed", "increasing percentages").await;
    assert_eq!(revisions().await, json!([1, 1]));
    sync(&api, &repository.commit(&[("app/muster.yaml", &manifest("[]"))]), "synced", "").await;
    let source = sync(&api, &repository.commit(&[("app/muster.yaml", "configs: {}")]), "synced", "").await;
    assert!(source["warnings"].to_string().contains("no longer in muster.yaml"), "{source}");
    assert_eq!(revisions().await, json!([2, 2]));
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unsafe_settings_are_refused_and_a_token_stays_with_its_url() {
    let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let local = repository.path("").display().to_string();
    let file = format!("file://{local}");
    let urls = [local.as_str(), &file, "ext::true", "--version", "-x@localhost:a", "ssh://git@-x/a"];
    let urls =
        urls.into_iter().chain(["git://localhost/a", "http://git.invalid/a", "https://a:b@localhost/a"]);
    let others = [("branch", "a:b"), ("path", "../a"), ("path", "/a"), ("kind", "other"), ("project", "A")];
    for (field, value) in urls.map(|it| ("url", it)).chain(others) {
        let mut settings = json!({ "url": repository.url });
        settings[field] = value.into();
        let (status, refused) = api.call("PUT", "/sources/shop", Some(json!({ "settings": settings }))).await;
        assert_eq!((status, &refused["field"]), (StatusCode::UNPROCESSABLE_ENTITY, &json!(field)), "{value}");
    }

    std::fs::write(dir.path().join("compose.yaml"), compose("web:1", "")).unwrap();
    std::os::unix::fs::symlink(dir.path(), repository.path("app")).unwrap();
    let commit = repository.commit(&[]);
    set_source(&api, &repository, "project").await;
    assert_outcome(&api, &commit, "failed", "leads out of the repository").await;

    let moved = json!({ "settings": { "url": format!("{}/", repository.url) } });
    assert_eq!(api.call("PUT", "/sources/shop", Some(moved)).await.1["secret"], Value::Null);
    let refused =
        async || api.call("GET", "/sources/shop", None).await.1.to_string().contains("requires a token");
    testkit::until_async("a refusal", refused).await;
    server.stop().await;
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_refused_commit_is_fetched_once_and_deploys_when_its_cause_is_fixed() {
        simulate();
        let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let _host = api.live_host("h1").await;
        let place_on = async |host: &str| {
            let body = json!({ "variables": { "HOST": host } });
            assert!(api.call("PATCH", "/projects/shop/variables", Some(body)).await.0.is_success());
        };
        place_on("absent").await;
        let file = compose("web:1", "x-muster: {placement: {host: '${HOST}'}}");
        let commit = repository.commit(&[("app/compose.yaml", &file)]);
        let secret = set_source(&api, &repository, "project").await;
        assert_outcome(&api, &commit, "failed", "no eligible host").await;
        let source = async || api.call("GET", "/sources/shop", None).await.1;
        // A hook causes a poll, and the next poll starts only after it has ended.
        let poll = async || {
            let before = source().await["checked_at"].clone();
            call_hook(&server, "x-gitlab-token", &secret).await;
            let polled = poll_until_some(async || (source().await["checked_at"] != before).then_some(()));
            within(TIMEOUT, "a poll", polled).await;
        };
        for _ in 0..3 {
            poll().await;
        }
        assert_eq!(repository.fetches(), 1);
        sync(&api, &commit, "failed", "no eligible host").await;
        assert_eq!(repository.fetches(), 1);
        let commit = repository.commit(&[]);
        poll().await;
        assert_outcome(&api, &commit, "failed", "no eligible host").await;

        place_on("h1").await;
        poll().await;
        let synced = poll_until_some(async || (source().await["synced_commit"] == commit).then_some(()));
        within(TIMEOUT, "the deployment", synced).await;
        assert_eq!(repository.fetches(), 2);
        assert_eq!(std::fs::read_dir(dir.path().join("git-checkouts")).unwrap().count(), 0);
        server.stop().await;
    }

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn an_lfs_file_or_a_submodule_fails_a_commit_only_if_it_is_deployed() {
        simulate();
        let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let _host = api.live_host("h1").await;
        let mounting = |path: &str| compose("web:1", &format!("volumes: ['{path}:/site:ro']"));
        let files = [
            ("app/site/index.html", "hello"),
            ("app/media/logo.png", LFS_POINTER),
            ("app/compose.yaml", &mounting("./site")),
        ];
        let linked = format!("160000,{},app/theme", repository.commit(&files));
        std::fs::create_dir(repository.path("app/theme")).unwrap();
        repository.git(&["update-index", "--add", "--cacheinfo", &linked]);
        let first = repository.commit(&[]);
        set_source(&api, &repository, "project").await;
        assert_outcome(&api, &first, "synced", "").await;
        for (path, cause) in
            [("./media", "logo.png: it is a Git LFS file"), ("./theme", "app/theme is a Git submodule")]
        {
            sync(&api, &repository.commit(&[("app/compose.yaml", &mounting(path))]), "failed", cause).await;
        }
        assert_eq!(deployments(&api).await.len(), 1);
        server.stop().await;
    }
}
