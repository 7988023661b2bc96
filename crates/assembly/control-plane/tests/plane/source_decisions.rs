//! What a Git source may decide without a person: it stays in its scope, leaves an operator's decisions alone, and waits
//! for approval of destructive effects.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use reqwest::StatusCode;
use serde_json::{Value, json};
use testkit::{ImageBehavior, SimAgent, until};

use crate::fixture::{PASSWORD, TestServer, simulate};
use crate::fleet::configs::fleet;
use crate::fleet::first_admin;
use crate::git_sources::{Repository, TOKEN, assert_outcome, deployments, set_source, sync};
use crate::history;
use crate::hosting::hosts::Api;

async fn start() -> (tempfile::TempDir, Repository, TestServer) {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    (dir, Repository::serve().await, server)
}

async fn ok(api: &Api<'_>, method: &str, path: &str, body: Value) -> Value {
    let (status, body) = api.call(method, path, Some(body)).await;
    assert!(status.is_success(), "{method} {path}: {status} {body}");
    body
}

/// Starts a deployment by hand and waits until it is done.
async fn by_hand(api: &Api<'_>, method: &str, path: &str, body: Value) {
    let started = ok(api, method, path, body).await;
    assert_eq!(api.outcome(&started["id"]).await.state, "done", "{path}");
}

/// The image and replica count of each service.
async fn running(api: &Api<'_>) -> String {
    let list = ok(api, "GET", "/services?project=shop", Value::Null).await;
    let deployed = list["items"].as_array().unwrap().iter().filter(|it| !it["release"].is_null());
    deployed
        .map(|it| format!("{}x{}", it["image"].as_str().unwrap(), it["wanted"]))
        .collect::<Vec<_>>()
        .join(" ")
}

/// A service for each image, named after it.
fn services(images: &[&str]) -> String {
    let service = |image: &&str| format!("  {}: {{image: '{image}'}}\n", image.split(':').next().unwrap());
    format!("services:\n{}", images.iter().map(service).collect::<String>())
}

async fn answer_hold(api: &Api<'_>, decision: &str) {
    let holds = ok(api, "GET", "/holds", Value::Null).await;
    assert_eq!(holds["items"][0]["id"], "source:shop", "{holds}");
    let answer = json!({ "effects": holds["items"][0]["effects"] });
    ok(api, "POST", &format!("/holds/source:shop/{decision}"), answer).await;
}

#[tokio::test]
async fn a_rolled_back_deployment_is_retried_only_by_a_commit_that_changes_a_service() {
    simulate();
    let (_dir, repository, server) = start().await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    let push = |images: &[&str]| repository.commit(&[("app/compose.yaml", &services(images))]);
    let first = push(&["a:1", "b:1"]);
    set_source(&api, &repository, "project").await;
    assert_outcome(&api, &first, "synced", "").await;
    let missing = "docker.io/library/b:2".to_owned();
    host.observed.lock().unwrap().image_behaviors.insert(missing, ImageBehavior::NoImage);
    sync(&api, &push(&["a:2", "b:2"]), "failed", "rolled back").await;
    sync(&api, &repository.commit(&[("app/README.md", "Hello")]), "failed", "rolled back").await;
    assert_eq!(deployments(&api).await.len(), 2);
    sync(&api, &push(&["a:2", "b:3"]), "synced", "").await;
    assert_eq!(running(&api).await, "a:2x1 b:3x1");
    server.stop().await;
}

#[tokio::test]
async fn a_source_reaches_only_what_its_team_can() {
    simulate();
    let (_dir, repository, server) = start().await;
    let api = Api::admin(&server).await;
    let mut hosts = Vec::new();
    for team in ["pay", "shop"] {
        hosts.push(api.live_host(team).await.2);
        ok(&api, "PATCH", &format!("/hosts/{team}"), json!({ "labels": { "team": team } })).await;
        let scope = json!({ "projects": [team], "hosts": [format!("team={team}")] });
        let user = json!({ "name": team, "role": "operator", "password": PASSWORD, "scope": scope });
        ok(&api, "POST", "/users", user).await;
    }
    let file = |keys: &str, rest: &str| format!("services: {{web: {{image: 'web:1', {keys}}}}}\n{rest}");
    let first = repository.commit(&[("app/compose.yaml", &file("deploy: {mode: global}", ""))]);
    set_source(&api, &repository, "project").await;
    let source = assert_outcome(&api, &first, "synced", "").await;
    assert_eq!(
        json!([source["scope"]["projects"], source["scope"]["hosts"]]),
        json!([["shop"], ["team=shop"]])
    );
    let replicas: Vec<_> = hosts.iter().map(|it| it.observed.lock().unwrap().replicas.len()).collect();
    assert_eq!(replicas, [0, 1]);

    for (text, reason) in [
        (file("volumes: ['v:/v']", "volumes: {v: {external: true, name: pay_data}}"), "volume pay_data"),
        (file("networks: [n]", "networks: {n: {external: true, name: pay_default}}"), "network pay_default"),
        (file("x-muster: {placement: {host: pay}}", ""), "no eligible host"),
        ("services: {web: {image: 'muster.internal/pay/app:1'}}".to_owned(), "outside your scope"),
    ] {
        sync(&api, &repository.commit(&[("app/compose.yaml", &text)]), "failed", reason).await;
    }
    assert_eq!(deployments(&api).await.len(), 1);

    let commit =
        repository.commit(&[("app/compose.yaml", &file("networks: [n]", "networks: {n: {name: proxy}}"))]);
    sync(&api, &commit, "failed", "widen the source's scope").await;
    let settings = json!({ "url": repository.url, "path": "app", "poll_seconds": 0 });
    let saved = ok(&api, "PUT", "/sources/shop", json!({ "settings": settings })).await;
    assert_eq!(saved["source"]["scope"], source["scope"]);
    ok(&api, "PUT", "/sources/shop", json!({ "settings": settings, "unscoped": true })).await;
    assert_outcome(&api, &commit, "synced", "").await;
    server.stop().await;
}

#[tokio::test]
async fn without_teams_a_shared_name_is_a_hold_that_can_be_discarded_or_released() {
    simulate();
    let (_dir, repository, server) = start().await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    let text = "services: {web: {image: 'web:1', networks: [n]}}\nnetworks: {n: {name: proxy}}";
    let first = repository.commit(&[("app/compose.yaml", text)]);
    set_source(&api, &repository, "project").await;
    assert_outcome(&api, &first, "waiting", "the network proxy").await;
    answer_hold(&api, "discard").await;
    assert_outcome(&api, &first, "superseded", "admin discarded").await;
    assert_eq!(ok(&api, "GET", "/holds", Value::Null).await["items"], json!([]));

    let second = repository.commit(&[]);
    sync(&api, &second, "waiting", "the network proxy").await;
    assert!(deployments(&api).await.is_empty());
    answer_hold(&api, "release").await;
    assert_outcome(&api, &second, "synced", "").await;
    sync(&api, &repository.commit(&[("app/compose.yaml", &text.replace("web:1", "web:2"))]), "synced", "")
        .await;
    server.stop().await;
}

const BASE: &str = "receivers: {otlp: }\nexporters: {otlp/main: {endpoint: a}}\n\
                    service: {pipelines: {logs: {receivers: [otlp], exporters: [otlp/main]}}}\n";
const LAYER: &str = "service: {pipelines: {traces: {receivers: [otlp], exporters: [otlp/main]}}}\n";

/// A manifest that assigns `base`, and each of `layers`, to all agents at once.
fn manifest(layers: &[&str]) -> String {
    let entry = |name: &str, layer: bool| {
        format!(
            "  {name}:\n    files: [{name}.yaml]\n    assignments:\n      \
             - {{selector: '', layer: {layer}, batch_percent: 100, strategy: {{soak_seconds: 0}}}}\n"
        )
    };
    format!(
        "configs:\n{}{}",
        entry("base", false),
        layers.iter().map(|it| entry(it, true)).collect::<String>()
    )
}

async fn start_agent(server: &TestServer) -> SimAgent {
    fleet(server, &first_admin(server).await, &server.token(), 1).await.remove(0)
}

async fn until_offered(agent: &SimAgent, is_expected: impl Fn(&str) -> bool) {
    until("the offer", || agent.offers().last().is_some_and(|it| is_expected(it))).await;
}

#[tokio::test]
async fn a_rolled_back_configuration_is_offered_again_only_when_its_files_change() {
    simulate();
    let (_dir, repository, server) = start().await;
    let (api, agent) = (Api::admin(&server).await, start_agent(&server).await);
    let first = repository.commit(&[("app/muster.yaml", &manifest(&[])), ("app/base.yaml", BASE)]);
    set_source(&api, &repository, "configs").await;
    assert_outcome(&api, &first, "synced", "").await;
    let second = format!("{BASE}# two\n");
    sync(&api, &repository.commit(&[("app/base.yaml", &second)]), "synced", "").await;
    until_offered(&agent, |it| it == second).await;

    let files = json!([{ "name": "base.yaml", "body": format!("{BASE}# by hand\n") }]);
    ok(&api, "POST", "/configs/base/revisions", json!({ "files": files })).await;
    ok(&api, "POST", "/assignments/1/revision", json!({ "revision": 1 })).await;
    until_offered(&agent, |it| it == BASE).await;
    let source = ok(&api, "GET", "/sources/shop", Value::Null).await;
    assert_eq!(source["state"], "superseded", "{source}");
    let slower = manifest(&[]).replace("100", "50");
    for file in [("README.md", "outside"), ("app/README.md", "inside"), ("app/muster.yaml", &slower)] {
        sync(&api, &repository.commit(&[file]), "superseded", "").await;
    }
    let assignment = ok(&api, "GET", "/assignments/1", Value::Null).await;
    assert_eq!(json!([assignment["revision"], assignment["batch_percent"]]), json!([1, 50]));
    assert_eq!(ok(&api, "GET", "/configs/base", Value::Null).await["revision"], 3);
    assert_eq!(agent.offers().len(), 3);

    let broken = format!("{BASE}broken: {{}}\n");
    sync(&api, &repository.commit(&[("app/base.yaml", &broken)]), "failed", "rolled back").await;
    sync(&api, &repository.commit(&[]), "failed", "rolled back").await;
    assert_eq!(agent.offers().iter().filter(|it| **it == broken).count(), 1);

    ok(&api, "DELETE", "/assignments/1", Value::Null).await;
    sync(&api, &repository.commit(&[]), "superseded", "").await;
    assert_eq!(ok(&api, "GET", "/assignments", Value::Null).await["total"], 0);
    server.stop().await;
}

#[tokio::test]
async fn a_commit_is_judged_as_merged_and_a_lost_exporter_waits_for_a_person() {
    simulate();
    let (_dir, repository, server) = start().await;
    let (api, agent) = (Api::admin(&server).await, start_agent(&server).await);
    let files =
        [("app/muster.yaml", &*manifest(&["audit"])), ("app/base.yaml", BASE), ("app/audit.yaml", LAYER)];
    let first = repository.commit(&files);
    set_source(&api, &repository, "configs").await;
    assert_outcome(&api, &first, "synced", "").await;
    until_offered(&agent, |it| it.contains("traces") && it.contains("logs")).await;

    let (base, layer) = (BASE.replace("main", "new"), LAYER.replace("main", "new"));
    sync(&api, &repository.commit(&[("app/base.yaml", &base), ("app/audit.yaml", &layer)]), "synced", "")
        .await;
    until_offered(&agent, |it| !it.contains("otlp/main")).await;
    let offers = agent.offers();
    assert!(!offers.iter().any(|it| it.contains("otlp/main") && it.contains("otlp/new")), "{offers:?}");

    let replacing = "exporters: {debug: }\nservice: {pipelines: {logs: {exporters: [debug]}}}\n";
    let commit = repository
        .commit(&[("app/muster.yaml", &manifest(&["audit", "team"])), ("app/team.yaml", replacing)]);
    let waiting = sync(&api, &commit, "waiting", "team overrides base").await;
    assert!(waiting["reasons"].to_string().contains("otlp/new"), "{waiting}");
    assert_eq!(agent.offers(), offers);
    answer_hold(&api, "release").await;
    assert_outcome(&api, &commit, "synced", "").await;
    until_offered(&agent, |it| it.contains("debug")).await;

    let same_conflict = replacing.replace("debug: ", "debug: {verbosity: basic}");
    sync(&api, &repository.commit(&[("app/team.yaml", &same_conflict)]), "synced", "").await;
    server.stop().await;
}

#[tokio::test]
async fn a_commit_retires_only_the_exporter_that_it_declares() {
    simulate();
    let (_dir, repository, server) = start().await;
    let api = Api::admin(&server).await;
    let agent = start_agent(&server).await;
    let both = BASE.replace("a}}", "a}, debug: }").replace("[otlp/main]", "[otlp/main, debug]");
    let first = repository.commit(&[("app/muster.yaml", &manifest(&[])), ("app/base.yaml", &both)]);
    set_source(&api, &repository, "configs").await;
    assert_outcome(&api, &first, "synced", "").await;
    until_offered(&agent, |offer| offer == both).await;

    for (declared, state, reason) in
        [("otlp/main", "waiting", "stops sending to debug"), ("debug", "synced", "")]
    {
        let strategy = format!("accept: ['lost exporter/{declared}'], soak_seconds");
        let listed = manifest(&[]).replace("soak_seconds", &strategy);
        let commit = repository.commit(&[("app/muster.yaml", &listed), ("app/base.yaml", BASE)]);
        sync(&api, &commit, state, reason).await;
    }
    until_offered(&agent, |offer| offer == BASE).await;
    server.stop().await;
}

#[tokio::test]
async fn a_scoped_source_changes_only_its_configurations_and_agents() {
    simulate();
    let (_dir, repository, server) = start().await;
    let api = Api::admin(&server).await;
    let first = repository.commit(&[("app/muster.yaml", &manifest(&[])), ("app/base.yaml", BASE)]);
    let settings = json!({ "url": repository.url, "path": "app", "kind": "configs", "poll_seconds": 0 });
    let scope = json!({ "configs": ["base"], "agents": ["team=shop"] });
    ok(&api, "PUT", "/sources/shop", json!({ "settings": settings, "token": TOKEN, "scope": scope })).await;
    assert_outcome(&api, &first, "synced", "").await;
    sync(&api, &first, "synced", "").await;
    let all = ok(&api, "GET", "/assignments", Value::Null).await;
    assert_eq!(json!([all["total"], all["items"][0]["selector"]]), json!([1, "label:team=shop"]));
    let commit = repository.commit(&[("app/muster.yaml", &manifest(&["pay"])), ("app/pay.yaml", LAYER)]);
    sync(&api, &commit, "failed", "pay is not among the configurations").await;
    server.stop().await;
}

#[tokio::test]
async fn files_in_git_work_or_fail_with_their_cause() {
    simulate();
    let (_dir, repository, server) = start().await;
    let api = Api::admin(&server).await;
    repository.commit(&[("app/values/muster-variables.yaml", "variables: {region: eu}")]);
    let listed = "configs: {base: {files: [base.yaml, values/muster-variables.yaml]}}";
    for (name, text) in [("app/muster.yaml", listed), ("app/base.yaml", BASE)] {
        let utf16: Vec<_> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        std::fs::write(repository.path(name), utf16).unwrap();
    }
    let first = repository.commit(&[]);
    set_source(&api, &repository, "configs").await;
    assert_outcome(&api, &first, "synced", "").await;
    let files = ok(&api, "GET", "/configs/base", Value::Null).await["files"].clone();
    assert_eq!(json!([files[0]["body"], files[1]["name"]]), json!([BASE, "muster-variables.yaml"]));

    let aliases =
        format!("configs: {{base: {{files: [&a {}{}]}}}}", "x".repeat(90_000), ", *a".repeat(12_000));
    for (text, reason) in [
        (manifest(&[]).replace("100", "'100'"), "line 5: configs.base.assignments[0].batch_percent"),
        (manifest(&[]).replace("batch_percent: 100", "batch: '100'"), "line 5: configs.base.assignments[0]"),
        (aliases, "after expanding aliases"),
    ] {
        sync(&api, &repository.commit(&[("app/muster.yaml", &text)]), "failed", reason).await;
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unusable_ssh_key_is_refused_at_once_with_the_fix() {
    let (_dir, _, server) = start().await;
    let api = Api::admin(&server).await;
    let key = |cipher: &str| {
        let body = STANDARD.encode(format!("openssh-key-v1\0\0\0\0{cipher}"));
        format!("-----BEGIN OPENSSH PRIVATE KEY-----\n{body}\n-----END OPENSSH PRIVATE KEY-----\n")
    };
    // The URL is refused after the key has been checked, so nothing connects.
    let settings = json!({ "url": "https://localhost/a" });
    for (key, message) in [
        (key("\naes256-ctr"), "ssh-keygen -p"),
        ("-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n".to_owned(), "ssh-keygen -p"),
        ("ssh-ed25519 AAAA me@example".to_owned(), "without .pub"),
        ("PuTTY-User-Key-File-3: ssh-ed25519".to_owned(), "puttygen"),
        (key("\u{4}none").replace("-----END", ""), "incomplete"),
        (key("\u{4}none").replace('\n', " \r\n  "), "needs an SSH URL"),
    ] {
        let (status, refused) =
            api.call("PUT", "/sources/shop", Some(json!({ "settings": settings, "ssh_key": key }))).await;
        assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY);
        assert!(refused["detail"].as_str().unwrap().contains(message), "{refused}");
    }
    server.stop().await;
}

#[tokio::test]
async fn a_source_applies_no_commit_while_its_owner_has_no_authority() {
    simulate();
    let (_dir, repository, server) = start().await;
    let api = Api::admin(&server).await;
    ok(&api, "POST", "/users", json!({ "name": "ann", "role": "admin", "password": PASSWORD })).await;
    let ann = testkit::Operator::log_in(server.console, "ann", PASSWORD).await;
    let push =
        |body: &str| repository.commit(&[("app/muster.yaml", &manifest(&[])), ("app/base.yaml", body)]);
    let first = push(BASE);
    let settings = json!({ "url": repository.url, "path": "app", "kind": "configs", "poll_seconds": 0 });
    ann.call_ok("PUT", "/sources/shop", json!({ "settings": settings, "token": TOKEN })).await;
    assert_eq!(assert_outcome(&api, &first, "synced", "").await["owner"], "ann");

    let second = push(&format!("{BASE}# two\n"));
    ok(&api, "PATCH", "/users/ann", json!({ "role": "operator" })).await;
    sync(&api, &first, "failed", "its owner ann").await;
    ok(&api, "DELETE", "/users/ann", Value::Null).await;
    ok(&api, "POST", "/users", json!({ "name": "ann", "role": "admin" })).await;
    sync(&api, &first, "failed", "its owner ann").await;
    let revision = async || ok(&api, "GET", "/configs/base", Value::Null).await["revision"].clone();
    assert_eq!(revision().await, 1);

    ok(&api, "POST", "/users/ann/access/take-over", Value::Null).await;
    assert_eq!(sync(&api, &second, "synced", "").await["owner"], "admin");
    assert_eq!(revision().await, 2);
    server.stop().await;
}

#[tokio::test]
async fn after_a_restore_a_commit_waits_until_history_is_released() {
    simulate();
    let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
    let server = TestServer::start(&dir.path().join("data")).await;
    let api = Api::admin(&server).await;
    let first = repository.commit(&[("app/muster.yaml", &manifest(&[])), ("app/base.yaml", BASE)]);
    set_source(&api, &repository, "configs").await;
    assert_outcome(&api, &first, "synced", "").await;
    let second = repository.commit(&[("app/base.yaml", &format!("{BASE}# two\n"))]);

    let (server, admin) = history::restore(server, dir.path(), |raw| raw).await;
    let api = Api::admin(&server).await;
    let source = assert_outcome(&api, &first, "synced", "").await;
    assert!(
        source["warnings"].to_string().contains("muster approve") && source["checked_at"].is_null(),
        "{source}"
    );
    let effects = history::holds(&admin).await[0]["effects"].clone();
    admin.call_ok("POST", history::RELEASE, json!({ "effects": effects })).await;
    assert_outcome(&api, &second, "synced", "").await;
    server.stop().await;
}

#[tokio::test]
async fn a_base_and_its_variables_reach_an_agent_that_arrives_later() {
    simulate();
    let (_dir, repository, server) = start().await;
    let api = Api::admin(&server).await;
    let listed = manifest(&["muster-variables"]).replace("100", "50");
    let first = repository.commit(&[
        ("app/muster.yaml", &listed),
        ("app/base.yaml", &BASE.replace("endpoint: a", "endpoint: '${var:region}'")),
        ("app/muster-variables.yaml", "variables: {region: north}"),
    ]);
    set_source(&api, &repository, "configs").await;
    assert_outcome(&api, &first, "synced", "").await;
    until_offered(&start_agent(&server).await, |it| it.contains("north")).await;
    server.stop().await;
}

#[tokio::test]
async fn a_restarted_service_still_gets_a_new_variable_with_the_next_commit() {
    simulate();
    let (_dir, repository, server) = start().await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    let first = repository.commit(&[("app/compose.yaml", &services(&["a:${TAG:-1}"]))]);
    set_source(&api, &repository, "project").await;
    assert_outcome(&api, &first, "synced", "").await;
    by_hand(&api, "POST", "/services/shop/a/restart", Value::Null).await;
    ok(&api, "PATCH", "/projects/shop/variables", json!({ "variables": { "TAG": "2" } })).await;
    sync(&api, &repository.commit(&[]), "synced", "").await;
    assert_eq!(running(&api).await, "a:2x1");
    server.stop().await;
}

#[tokio::test]
async fn only_a_plan_that_adds_and_takes_nothing_is_harmless() {
    simulate();
    let (_dir, _repository, server) = start().await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    let file = |images: &[&str]| json!({ "files": [{ "name": "compose.yaml", "text": services(images) }] });
    let is_harmless = async |path: &str, body| ok(&api, "POST", path, body).await["is_harmless"] == true;
    assert!(is_harmless("/projects/shop/plan", file(&["a:1"])).await);
    by_hand(&api, "POST", "/projects/shop/deployments", file(&["a:1"])).await;
    assert!(!is_harmless("/projects/shop/plan", file(&["a:2"])).await);
    assert!(!is_harmless("/projects/shop/plan", file(&["b:1"])).await);
    assert!(is_harmless("/services/shop/a/scale/plan", json!({ "replicas": 2 })).await);
    assert!(!is_harmless("/services/shop/a/scale/plan", json!({ "replicas": 0 })).await);
    assert!(!is_harmless("/services/shop/a/restart/plan", Value::Null).await);
    server.stop().await;
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn an_operators_decision_lasts_until_a_commit_changes_that_service() {
        simulate();
        let (_dir, repository, server) = start().await;
        let api = Api::admin(&server).await;
        let _host = api.live_host("h1").await;
        let push = |images: &[&str]| repository.commit(&[("app/compose.yaml", &services(images))]);
        let first = push(&["a:1", "b:1", "c:${TAG:-1}", "d:1"]);
        set_source(&api, &repository, "project").await;
        assert_outcome(&api, &first, "synced", "").await;

        by_hand(&api, "POST", "/services/shop/a/stop", Value::Null).await;
        by_hand(&api, "POST", "/services/shop/b/scale", json!({ "replicas": 2 })).await;
        let redeploy = json!({ "redeploy": { "variables": { "TAG": "2" } }, "keep_services": ["a", "b"] });
        by_hand(&api, "POST", "/projects/shop/deployments", redeploy).await;
        by_hand(&api, "POST", "/services/shop/c/rollback", json!({})).await;
        by_hand(&api, "DELETE", "/services/shop/d", Value::Null).await;
        let count = deployments(&api).await.len();
        let source =
            sync(&api, &repository.commit(&[("README.md", "Hello")]), "superseded", "c was rolled back")
                .await;
        assert_eq!(
            (running(&api).await.as_str(), deployments(&api).await.len()),
            ("a:1x0 b:1x2 c:1x1", count)
        );
        assert!(source["warnings"].to_string().contains("a differs from the files"), "{source}");

        let commit = push(&["a:2", "b:1", "c:${TAG:-1}", "d:1"]);
        sync(&api, &commit, "superseded", "c was rolled back").await;
        assert_eq!(running(&api).await, "a:2x1 b:1x2 c:1x1");
        sync(&api, &commit, "synced", "").await;
        assert_eq!(running(&api).await, "a:2x1 b:1x1 c:2x1 d:1x1", "a repeated sync applies everything");
        server.stop().await;
    }

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn the_fix_of_a_failed_rename_needs_no_second_approval_but_a_later_removal_does() {
        simulate();
        let (_dir, repository, server) = start().await;
        let api = Api::admin(&server).await;
        let (_, _, host) = api.live_host("h1").await;
        let crashing = "docker.io/library/site:bad".to_owned();
        host.observed.lock().unwrap().image_behaviors.insert(crashing, ImageBehavior::Crashes);
        let push = async |images: &[&str], outcome| {
            let commit = repository.commit(&[("app/compose.yaml", &services(images))]);
            sync(&api, &commit, outcome, "").await;
            commit
        };
        let first = repository.commit(&[("app/compose.yaml", &services(&["a:1", "web:1"]))]);
        set_source(&api, &repository, "project").await;
        assert_outcome(&api, &first, "synced", "").await;

        let renamed = push(&["a:1", "site:bad"], "waiting").await;
        answer_hold(&api, "release").await;
        assert_outcome(&api, &renamed, "failed", "").await;
        push(&["a:1", "site:1"], "synced").await;
        assert_eq!(running(&api).await, "a:1x1 site:1x1");
        push(&["a:1", "web:1", "site:1"], "synced").await;
        push(&["a:1", "site:1"], "waiting").await;
        server.stop().await;
    }
}
