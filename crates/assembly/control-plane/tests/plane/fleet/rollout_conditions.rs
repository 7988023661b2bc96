//! The conditions of assignments: a rollout that has ended has succeeded only if its agents run the revision.

use model::alert::Rule;
use opamp_proto::wire::AgentCapabilities as Bit;
use serde_json::{Value, json};
use testkit::Operator;
use testkit::raw::Connection;

use super::configs::{GOOD, agent_path, assign, config, file, fleet, revise};
use super::offers::{self, Poller, until_state};
use super::rollout_gates::{apply, poller, set_health};
use crate::agreement::{views_agree, views_recover};
use crate::fixture::{TestServer, bearer, simulate};
use crate::fleet::{agent, first_admin, operator as log_in};
use crate::git_sources::{Repository, assert_outcome, set_source, sync};
use crate::hosting::hosts::Api;

const ASSIGNMENT: &str = "/assignments/1";
const SUBJECT: &str = "assignment/1";
const PAGES: [&str; 2] = ["/assignments", ASSIGNMENT];

/// Waits until an assignment's worst condition has this health and reason, and returns it.
async fn until_reason(operator: &Operator, path: &str, health: &str, reason: &str) -> Value {
    let is_match =
        |one: &Value| one["conditions"][0]["health"] == health && one["conditions"][0]["reason"] == reason;
    operator.poll_until(reason, path, is_match).await["conditions"][0].clone()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upgrade_that_no_agent_accepts_has_not_succeeded_and_says_how_to_allow_it() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let _agents = fleet(&server, &operator, &server.token(), 2).await;
    let headers = [("authorization", &*bearer(operator.token()))];
    let upload = "PUT /api/v1/packages/otelcol/versions/1.1?platform=linux/amd64";
    assert_eq!(Connection::to(server.console).await.request(upload, &headers, b"x").await.status, 200);
    offers::assign(&operator, "package/otelcol", 1, 10).await;
    let condition = until_state(&operator, ASSIGNMENT, "done").await["conditions"][0].clone();
    assert_eq!((&condition["health"], &condition["reason"]), (&json!("warning"), &json!("not_supported")));
    assert_eq!(condition["message"], "package/otelcol 1.1 is not accepted by 2 of 2 agents.");
    assert!(condition["detail"].as_str().unwrap().contains("--package-key"), "{condition}");
    let listed = operator.call_ok("GET", "/assignments/1/agents?state=not-configurable", Value::Null).await;
    assert_eq!(listed["total"], 2, "the next step lists them");

    Poller::new(&server, 9, "arm64", &[Bit::AcceptsPackages]).poll().await;
    let condition = until_reason(&operator, ASSIGNMENT, "warning", "not_offered").await;
    assert_eq!(condition["detail"], "no build for linux/arm64");
}

#[tokio::test]
async fn a_settled_revision_stops_succeeding_while_a_new_agent_cannot_run_it() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let mut first = poller(&server, 1, &[]).await;
    config(&operator, "broken: {}\n").await;
    assign(&operator, json!({})).await;
    apply(&mut first).await;
    until_reason(&operator, ASSIGNMENT, "healthy", "").await;

    let _second = agent(&server, &server.token(), 2);
    let item = views_agree(&server, &operator, Rule::RolloutFailed, SUBJECT, &PAGES).await;
    assert_eq!(item["condition"]["message"], "web revision 1 failed on 1 of 2 agents.");
    operator.call_ok("PATCH", ASSIGNMENT, json!({ "selector": "host.name=host-1" })).await;
    views_recover(&server, &operator, Rule::RolloutFailed, SUBJECT, &PAGES).await;
    set_health(&mut first, false).await;
    until_reason(&operator, ASSIGNMENT, "warning", "agents_unhealthy").await;
}

#[tokio::test]
async fn a_layer_has_not_succeeded_while_an_agent_lacks_its_label() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let _agents = fleet(&server, &operator, &server.token(), 2).await;
    let label = async |selector: &str| {
        operator.call_ok("POST", "/labels", json!({ "selector": selector, "set": { "region": "eu" } })).await
    };
    label("host.name=host-1").await;
    config(&operator, GOOD).await;
    assign(&operator, json!({})).await;
    until_reason(&operator, ASSIGNMENT, "healthy", "").await;
    let files = file("exporters: {otlp: {endpoint: \"${var:region}\"}}\n");
    operator.call_ok("POST", "/configs", json!({ "name": "shop", "files": files })).await;
    assign(&operator, json!({ "config": "layer/shop" })).await;
    let condition = until_reason(&operator, "/assignments/2", "warning", "not_offered").await;
    assert!(condition["detail"].as_str().unwrap().contains("region"), "{condition}");
    label("").await;
    until_reason(&operator, "/assignments/2", "healthy", "").await;
}

#[tokio::test]
async fn absent_agents_are_no_failure_and_no_success() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    config(&operator, GOOD).await;
    assign(&operator, json!({ "batch_percent": 10 })).await;
    until_reason(&operator, ASSIGNMENT, "inactive", "no_agents").await;
    let mut agents = fleet(&server, &operator, &server.token(), 3).await;
    until_reason(&operator, ASSIGNMENT, "healthy", "").await;

    agents.truncate(1);
    operator.poll_until("two to leave", "/overview", |body| body["agents"]["connected"] == 1).await;
    revise(&operator, "second: {}\n").await;
    offers::set_revision(&operator, ASSIGNMENT, 2).await;
    until_reason(&operator, ASSIGNMENT, "progressing", "unproven").await;
    agents.push(agent(&server, &server.token(), 2));
    until_reason(&operator, ASSIGNMENT, "progressing", "agents_offline").await;
    agents.push(agent(&server, &server.token(), 3));
    until_reason(&operator, ASSIGNMENT, "healthy", "").await;
}

#[tokio::test]
async fn a_rollout_that_awaits_approval_is_stalled_in_every_view() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let _agents = fleet(&server, &operator, &server.token(), 2).await;
    config(&operator, GOOD).await;
    assign(&operator, json!({ "batch_percent": 50, "strategy": { "soak_seconds": 0, "approval": "first" } }))
        .await;
    let pages = ["/assignments", ASSIGNMENT, "/overview"];
    let item = views_agree(&server, &operator, Rule::RolloutStalled, SUBJECT, &pages).await;
    assert_eq!(item["condition"]["next_step"], "muster rollouts approve 1");
    operator.call_ok("POST", "/assignments/1/approve", Value::Null).await;
    views_recover(&server, &operator, Rule::RolloutStalled, SUBJECT, &pages).await;
}

#[tokio::test]
async fn a_rollout_does_not_wait_for_a_released_agent_that_stops_matching() {
    simulate();
    for (resource, is_connected) in [("web", true), ("web", false), ("layer/web", true)] {
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let operator = first_admin(&server).await;
        let mut agents = fleet(&server, &operator, &server.token(), 2).await;
        config(&operator, GOOD).await;
        let strategy = json!({ "canary": "host.name=host-1", "soak_seconds": 3600 });
        assign(&operator, json!({ "config": resource, "selector": "!retired", "strategy": strategy })).await;
        operator.poll_until("the canary", ASSIGNMENT, |one| one["stage"]["number"] == 1).await;
        if !is_connected {
            agents.remove(0);
            operator.poll_until("it to leave", &agent_path(1), |it| it["state"] == "disconnected").await;
        }
        let label = json!({ "selector": "host.name=host-1", "set": { "retired": "yes" } });
        operator.call_ok("POST", "/labels", label).await;
        operator.poll_until("the next stage", ASSIGNMENT, |one| one["stage"]["number"] == 2).await;
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_restarts_a_rollback_and_its_accepted_drop_lasts_for_that_revision() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (operator, password) =
        (first_admin(&server).await, server.first_start.admin_password.clone().unwrap());
    let mut agent = poller(&server, 1, &[]).await;
    config(&operator, GOOD).await;
    assign(&operator, json!({ "strategy": { "on_failure": "rollback", "soak_seconds": 3600 } })).await;
    apply(&mut agent).await;
    set_health(&mut agent, false).await;
    apply(&mut agent).await;
    let condition = until_reason(&operator, ASSIGNMENT, "warning", "rolled_back").await;
    assert_eq!(condition["next_step"], "muster rollouts rm 1");
    set_health(&mut agent, true).await;

    for (body, status) in [
        (json!({ "accept_drop": { "log": 80 } }), 422),
        (json!({ "accept_drop": { "logs": 101 } }), 422),
        (json!({ "revision": 2 }), 409),
    ] {
        assert_eq!(operator.call("POST", "/assignments/1/retry", body).await.0, status);
    }
    operator.call_ok("POST", "/assignments/1/retry", json!({ "accept_drop": { "logs": 95 } })).await;
    assert_eq!(apply(&mut agent).await, GOOD);
    let audit = operator.call_ok("GET", "/audit?action=assignment.set-revision", Value::Null).await;
    assert_eq!(audit["items"][0]["after"]["accepted_drop"], json!({ "logs": 95 }));

    server.stop().await;
    let server = TestServer::start(dir.path()).await;
    let operator = log_in(&server, &password).await;
    let again =
        operator.call_ok("POST", "/assignments/1/retry", json!({ "accept_drop": { "traces": 100 } })).await;
    assert_eq!(again["stage"]["accepted_drop"], json!({ "logs": 95, "traces": 100 }));
    revise(&operator, "second: {}\n").await;
    let next = operator.call_ok("POST", "/assignments/1/revision", json!({ "revision": 2 })).await;
    assert_eq!(next["stage"]["accepted_drop"], Value::Null);
}

#[tokio::test]
async fn a_scope_sees_the_conditions_of_its_own_assignments_only() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let _agents = fleet(&server, &operator, &server.token(), 1).await;
    operator.call_ok("POST", "/labels", json!({ "selector": "", "set": { "team": "shop" } })).await;
    config(&operator, "broken: {}\n").await;
    assign(&operator, json!({ "selector": "label:team=shop" })).await;
    until_reason(&operator, ASSIGNMENT, "warning", "paused").await;
    operator.poll_until("the item", "/status", |status| status.to_string().contains(SUBJECT)).await;
    for (name, is_visible) in [("other", false), ("web", true)] {
        let (scope, password) =
            (json!({ "agents": ["team=shop"], "configs": [name] }), "a long enough passphrase");
        let user = json!({ "name": name, "role": "operator", "password": password, "scope": scope });
        operator.call_ok("POST", "/users", user).await;
        let user = Operator::log_in(server.console, name, password).await;
        let status = user.call_ok("GET", "/status", Value::Null).await;
        assert_eq!(status.to_string().contains(SUBJECT), is_visible, "{status}");
        assert_eq!(user.call("POST", "/assignments/1/retry", json!({})).await.0 == 200, is_visible);
    }
}

#[tokio::test]
async fn a_git_source_is_synced_only_if_its_rollout_succeeds_and_warns_if_it_left_agents_out() {
    simulate();
    let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
    let server = TestServer::start(dir.path()).await;
    let (operator, api) = (first_admin(&server).await, Api::admin(&server).await);
    let manifest =
        "configs: {web: {files: [web.yaml], assignments: [{selector: host.name, batch_percent: 100}]}}";
    let commit = repository.commit(&[("app/muster.yaml", manifest), ("app/web.yaml", GOOD)]);
    set_source(&api, &repository, "configs").await;
    let source = assert_outcome(&api, &commit, "synced", "").await;
    assert_eq!(source["warnings"], json!([]));
    until_reason(&operator, ASSIGNMENT, "inactive", "no_agents").await;

    Poller::new(&server, 1, "amd64", &[]).poll().await;
    until_reason(&operator, ASSIGNMENT, "warning", "not_supported").await;
    let commit = repository.commit(&[("app/web.yaml", "receivers: {otlp: {}, zipkin: {}}\n")]);
    sync(&api, &commit, "failed", "is not accepted by 1 of 1 agent").await;

    let _agent = agent(&server, &server.token(), 2);
    until_reason(&operator, ASSIGNMENT, "warning", "partly_supported").await;
    let commit = repository.commit(&[("app/web.yaml", "receivers: {otlp: {}, jaeger: {}}\n")]);
    let source = sync(&api, &commit, "synced", "").await;
    assert!(source["warnings"].to_string().contains("is not accepted by 1 of 2 agents"), "{source}");
    let commit = repository.commit(&[("app/web.yaml", "receivers: {otlp: {}, zipkin: {}, broken: {}}\n")]);
    sync(&api, &commit, "failed", "is rolled back").await;

    // A new selector is a new rollout, and must not bring the rejected revision back.
    let edited = manifest.replace("host.name", "service.name");
    sync(&api, &repository.commit(&[("app/muster.yaml", &edited)]), "superseded", "").await;
    sync(&api, &repository.commit(&[("app/README.md", "unrelated")]), "superseded", "").await;
    assert_eq!(operator.call_ok("GET", "/assignments/2", Value::Null).await["revision"], 3);
    server.stop().await;
}
