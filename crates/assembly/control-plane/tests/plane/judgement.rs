//! What the console shows without judging for itself: what is in use, what a change did, and what became of it.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use fleet_model::remote_config::USAGE_CAPABILITY;
use host_proto::ToServer;
use host_proto::message::IngressStatus;
use opamp_proto::wire::{CustomCapabilities, CustomMessage};
use serde_json::{Value, json};
use testkit::Operator;

use crate::fixture::{PASSWORD, TestServer, simulate};
use crate::fleet::configs::{GOOD, assign, config, file, fleet, until_config_state};
use crate::fleet::first_admin;
use crate::fleet::offers::until_state;
use crate::fleet::rollout_gates::{apply, poller};
use crate::hosting::domains::IngressHost;
use crate::hosting::hosts::{Api, deploy_ok, files};

async fn get(operator: &Operator, path: &str) -> Value {
    operator.call_ok("GET", path, Value::Null).await
}

fn content(value: &str) -> Value {
    json!({ "content": STANDARD.encode(value) })
}

/// Waits for a deployment, and returns the lines that its history has for its first service.
async fn history(api: &Api<'_>, admin: &Operator, deployment: &Value) -> Value {
    assert_eq!(api.outcome(&deployment["id"]).await.state, "done");
    let path = format!("/deployments/{}", deployment["id"].as_str().unwrap());
    get(admin, &path).await["services"][0]["plan"].take()
}

#[tokio::test]
async fn an_updated_secret_stays_in_use_and_its_deployment_says_what_its_plan_said() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, admin) = (Api::admin(&server).await, first_admin(&server).await);
    let _host = api.live_host("h1").await;
    let compose = "services: {web: {image: 'web:1', secrets: [pw]}}\nsecrets: {pw: {external: true}}\n";
    let usage = async || {
        let secret = get(&admin, "/projects/shop/secrets").await["items"][0].take();
        json!([secret["used_by"], secret["outdated_in"]])
    };
    admin.call_ok("PUT", "/projects/shop/secrets/pw", content("first")).await;
    deploy_ok(&api, compose).await;
    admin.call_ok("PUT", "/projects/shop/secrets/pw", content("second")).await;
    assert_eq!(usage().await, json!([["web"], ["web"]]));

    let files = json!({ "files": [{ "name": "compose.yaml", "text": compose }] });
    let planned = admin.call_ok("POST", "/projects/shop/plan", files).await["services"][0]["changes"].take();
    assert_eq!(planned, json!(["content of secret pw changed"]));
    assert_eq!(history(&api, &admin, &api.deploy(compose).await.1).await, planned);
    assert_eq!(get(&admin, "/services/shop/web/releases").await["items"][0]["changes"], planned);
    assert_eq!(usage().await, json!([["web"], []]));

    let restart = admin.call_ok("POST", "/services/shop/web/restart", json!({})).await;
    assert_eq!(history(&api, &admin, &restart).await, json!(["restart"]));
    let rollback = admin.call_ok("POST", "/services/shop/web/rollback", json!({ "to": 1 })).await;
    assert_eq!(history(&api, &admin, &rollback).await, planned);
    assert_eq!(usage().await, json!([["web"], ["web"]]));
}

#[tokio::test]
async fn a_service_still_restarts_and_rolls_back_after_its_secret_is_removed() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, admin) = (Api::admin(&server).await, first_admin(&server).await);
    let (_, _, host) = api.live_host("h1").await;
    for value in ["first", "second"] {
        admin.call_ok("PUT", "/projects/shop/secrets/pw", content(value)).await;
        deploy_ok(&api, "services: {web: {image: 'web:1', secrets: [pw]}}\nsecrets: {pw: {external: true}}")
            .await;
    }
    admin.call_ok("DELETE", "/projects/shop/secrets/pw", Value::Null).await;
    for (action, body, value) in [("restart", json!({}), "second"), ("rollback", json!({ "to": 1 }), "first")]
    {
        let started = admin.call_ok("POST", &format!("/services/shop/web/{action}"), body).await;
        assert_eq!(api.outcome(&started["id"]).await.state, "done");
        let files = json!(host.observed.lock().unwrap().last().files);
        assert!(files.to_string().contains(&STANDARD.encode(value)), "{action}: {files}");
    }
}

#[tokio::test]
async fn a_history_entry_has_its_whole_plan_and_no_value_of_a_variable() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, admin) = (Api::admin(&server).await, first_admin(&server).await);
    let _host = api.live_host("h1").await;
    for (value, word) in [("hush-one", "+ web: 1 replica of web:1 on h1"), ("hush-two", "KEY")] {
        let mut body = files(
            "services: {web: {image: 'web:1', command: [run, '${KEY}'], environment: {KEY: '${KEY}'}, labels: {a: '${KEY}'}}}",
        );
        body["variables"] = json!({ "KEY": value });
        let planned = admin.call_ok("POST", "/projects/shop/plan", body.clone()).await;
        let started = admin.call_ok("POST", "/projects/shop/deployments", body).await;
        assert_eq!(api.outcome(&started["id"]).await.state, "done");
        let entry = get(&admin, &format!("/deployments/{}", started["id"].as_str().unwrap())).await;
        assert!(
            entry["plan"].as_array().unwrap().starts_with(planned["text"].as_array().unwrap()),
            "{entry}"
        );
        assert!(entry["plan"].to_string().contains(word), "{entry}");
        assert!(!entry.to_string().contains("hush"), "{entry}");
    }
}

#[tokio::test]
async fn a_domain_that_would_not_be_public_says_why_before_it_is_added() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, admin) = (Api::admin(&server).await, first_admin(&server).await);
    let host = IngressHost::join(&server, &api, "h1").await;
    host.outbox
        .send(ToServer::IngressStatus(IngressStatus { access_rules: true, ..Default::default() }))
        .unwrap();
    deploy_ok(&api, "services: {web: {image: 'web:1', expose: [3000]}}").await;
    let domain = json!({ "name": "shop.test", "project": "shop", "service": "web" });
    let rules = json!({ "users": [{ "name": "ann", "password": "open sesame" }] });
    admin.call_ok("POST", "/domain-rules", json!({ "domain": domain, "rules": rules })).await;
    admin.call_ok("PATCH", "/domain-rules/*.staff.test", json!({ "allow": ["192.0.2.0/24"] })).await;
    let access = async |operator: &Operator, name: &str| {
        get(operator, &format!("/domains/{name}/access?project=shop&service=web")).await
    };
    let public = json!({ "rules": null, "copied_from": null });

    let second = access(&admin, "www.shop.test").await;
    assert_eq!((&second["rules"]["users"], &second["copied_from"]), (&json!(["ann"]), &json!("shop.test")));
    admin.call_ok("DELETE", "/domains/shop.test", Value::Null).await;
    assert_eq!(access(&admin, "shop.test").await["rules"]["users"], json!(["ann"]));
    assert_eq!(access(&admin, "a.staff.test").await["rules"]["allow"], json!(["192.0.2.0/24"]));
    assert_eq!(access(&admin, "www.shop.test").await, public);

    let bob =
        json!({ "name": "bob", "role": "operator", "password": PASSWORD, "scope": { "projects": ["blog"] } });
    admin.call_ok("POST", "/users", bob).await;
    let bob = Operator::log_in(server.console, "bob", PASSWORD).await;
    assert_eq!(bob.call("GET", "/domains/shop.test/access?project=shop", Value::Null).await.0, 403);
    admin.call_ok("DELETE", "/domain-rules/shop.test", Value::Null).await;
    assert_eq!(access(&admin, "shop.test").await, public);
}

#[tokio::test]
async fn the_preview_of_a_narrower_selector_names_the_agents_that_leave() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = first_admin(&server).await;
    let _agents = fleet(&server, &admin, &server.token(), 3).await;
    config(&admin, GOOD).await;
    let id = assign(&admin, json!({})).await;
    until_state(&admin, &format!("/assignments/{id}"), "done").await;
    let leaving = async |selector: &str| {
        let request = json!({ "config": "web", "revision": 1, "selector": selector, "assignment": id });
        let preview = admin.call_ok("POST", "/assignments/preview", request).await;
        let agents = preview["leaving"]["items"].as_array().unwrap();
        let mut hosts: Vec<_> =
            agents.iter().map(|agent| agent["host"].as_str().unwrap().to_owned()).collect();
        hosts.sort();
        hosts
    };
    assert_eq!(leaving("host.name=host-2").await, ["host-1", "host-3"]);
    assert!(leaving("host.name").await.is_empty());
}

#[tokio::test]
async fn a_secret_shows_what_became_of_its_next_value() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = first_admin(&server).await;
    let _agents = fleet(&server, &admin, &server.token(), 1).await;
    admin.call_ok("PUT", "/config-secrets/KEY", content("first")).await;
    config(&admin, "exporters:\n  otlp:\n    authority: ${secret:KEY}\n    endpoint: a:1\n").await;
    until_state(&admin, &format!("/assignments/{}", assign(&admin, json!({})).await), "done").await;
    until_config_state(&admin, 1, "in sync").await;
    let outcome = async |value: &str| {
        let set = admin.call_ok("PUT", "/config-secrets/KEY", content(value)).await;
        assert_eq!(set["staged"]["is_adopted"], false, "{set}");
        tokio::time::sleep(Duration::from_mins(5)).await;
        get(&admin, "/config-secrets").await["items"][0]["staged"].take()
    };

    let failed = outcome("broken").await;
    assert_eq!((&failed["state"], &failed["is_adopted"]), (&json!("rolled back"), &json!(false)));
    let rollout = get(&admin, &format!("/assignments/{}", failed["rollout"].as_str().unwrap())).await;
    assert_eq!((&rollout["staged_secret"], &rollout["pause"]["text"]), (&json!("KEY"), &failed["reason"]));
    let passed = outcome("second").await;
    assert_eq!((&passed["state"], &passed["is_adopted"]), (&json!("done"), &json!(true)));
}

#[tokio::test]
async fn a_layer_that_is_taken_back_no_longer_saves_anything() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = first_admin(&server).await;
    let mut agent = poller(&server, 1, &[]).await;
    agent.state.custom_capabilities =
        Some(CustomCapabilities { capabilities: vec![USAGE_CAPABILITY.to_owned()] });
    config(&admin, GOOD).await;
    assign(&admin, json!({})).await;
    apply(&mut agent).await;
    admin
        .call_ok("POST", "/configs", json!({ "name": "less", "files": file("processors: {filter: {}}\n") }))
        .await;
    let mut layer = String::new();
    for step in 0..40 {
        if step == 16 {
            layer = assign(&admin, json!({ "config": "layer/less" })).await;
            apply(&mut agent).await;
        }
        tokio::time::sleep(Duration::from_secs(30)).await;
        let source = json!({ "signal": "logs", "kind": "service", "name": "cart" });
        let count = json!({ "source": source, "records": [0, 0, 0, 0, 0, if step < 16 { 900 } else { 100 }], "idle_ms": 0 });
        let touched = (step == 16).then(|| json!({ "age_ms": 30_000, "sources": [source] }));
        let report = json!({ "id": step + 1, "length_ms": 30_000, "age_ms": 0, "counts": [count], "touched": touched });
        let capability = USAGE_CAPABILITY.to_owned();
        agent.state.custom_message =
            Some(CustomMessage { capability, r#type: "report".to_owned(), data: report.to_string().into() });
        agent.poll().await;
        agent.state.custom_message = None;
    }
    let marked = async || {
        let usage = get(&admin, "/telemetry/usage").await;
        usage["rollouts"]
            .as_array()
            .unwrap()
            .iter()
            .find(|mark| mark["assignment"] == layer.as_str())
            .unwrap()
            .clone()
    };
    assert!(marked().await["savings"]["bytes_per_day"].as_f64().unwrap() > 0.0);

    admin.call_ok("DELETE", &format!("/assignments/{layer}?clear=true"), Value::Null).await;
    apply(&mut agent).await;
    let mark = marked().await;
    assert_eq!((&mark["is_removed"], &mark["savings"]), (&json!(true), &Value::Null));
}
