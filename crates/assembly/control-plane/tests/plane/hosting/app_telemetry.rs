//! The settings of `x-muster.telemetry`, and where its Collectors run.

use host_proto::desired::telemetry::Telemetry;
use host_proto::message::Facts;
use serde_json::json;
use testkit::{HelloOptions, Machine, until_async};

use super::hosts::{Api, deploy_ok, files, start_host_with};
use crate::fixture::{PASSWORD, TestServer, simulate};

fn app(host: &str) -> String {
    let env = "{OTEL_EXPORTER_OTLP_PROTOCOL: grpc, OTEL_RESOURCE_ATTRIBUTES: 'service.name=till,team=a%2Cb'}";
    format!(
        "x-muster: {{telemetry: true}}\nservices: {{web: {{image: web, environment: {env}, x-muster: {{placement: {{host: {host}}}}}}}}}"
    )
}

#[tokio::test]
async fn the_collector_follows_its_project_and_its_credentials_stay_secret() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let mut hosts = Vec::new();
    for machine in ["h1", "h2"].map(Machine::named) {
        let hello_options = HelloOptions {
            facts: Some(Facts { telemetry: true, ..machine.facts() }),
            ..HelloOptions::default()
        };
        hosts.push(start_host_with(&server, &api.join(&machine).await, &machine, hello_options).await);
    }
    assert!(api.deploy(&app("h2")).await.1.to_string().contains("muster telemetry set"));
    for (change, expected) in [
        (json!({ "endpoint": "otlp.example.com:4318" }), "OTLP/HTTP URL"),
        (json!({ "endpoint": "https://a.example/v1/traces" }), "without /v1/traces"),
        (
            json!({ "endpoint": "https://a.example", "headers": { "x-key": "hush" }, "enrolment_token": "hush" }),
            "x-key",
        ),
        (json!({ "endpoint": "https://b.example" }), "belong to another backend"),
    ] {
        let response = api.call("PATCH", "/app-telemetry", Some(change)).await.1.to_string();
        assert!(response.contains(expected), "{response}");
    }

    let counts = || hosts.iter().map(|it| it.observed.lock().unwrap().replicas.len()).collect::<Vec<_>>();
    deploy_ok(&api, &app("h2")).await;
    assert_eq!(counts(), [0, 2]);
    assert_eq!(api.deploy(&app("h2")).await.0, 204, "the same files change nothing");
    let replicas = hosts[1].observed.lock().unwrap().last().replicas.clone();
    let web = replicas.iter().find(|it| it.service == "web").unwrap();
    let Some(Telemetry::Source { resource }) = &web.telemetry else { panic!("{web:?}") };
    assert_eq!(
        [&resource["team"], &resource["muster.release"], web.env["OTEL_SERVICE_NAME"].expose()],
        ["a,b", "1", "till"]
    );
    assert_eq!(web.env["OTEL_EXPORTER_OTLP_ENDPOINT"].expose(), "http://muster-collector:4317");
    for path in
        ["/app-telemetry", "/audit", "/projects/shop/source", "/services/shop/muster-collector/releases"]
    {
        let (status, body) = api.call("GET", path, None).await;
        assert!(status.is_success() && !body.to_string().contains("hush"), "{path}: {body}");
    }

    deploy_ok(&api, &app("h1")).await;
    until_async("the Collector to move", async || counts() == [2, 0]).await;
    deploy_ok(&api, &app("h1").replace("true", "false")).await;
    until_async("the Collector to go", async || counts() == [1, 0]).await;
    server.stop().await;
}

async fn add_team(api: &Api<'_>) {
    let user =
        json!({ "name": "ann", "role": "operator", "password": PASSWORD, "scope": { "projects": ["shop"] } });
    assert!(api.call("POST", "/users", Some(user)).await.0.is_success());
}

async fn set_credentials(api: &Api<'_>, key: &str) {
    let change = json!({
        "endpoint": "https://a.example", "headers": { key: "hush" }, "enrolment_token": key,
    });
    let (status, body) = api.call("PATCH", "/app-telemetry", Some(change)).await;
    assert!(status.is_success(), "{body}");
}

#[tokio::test]
async fn a_team_gets_only_its_own_credentials_and_keeps_what_it_had() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, machine) = (Api::admin(&server).await, Machine::named("h1"));
    let options =
        HelloOptions { facts: Some(Facts { telemetry: true, ..machine.facts() }), ..HelloOptions::default() };
    let _host = start_host_with(&server, &api.join(&machine).await, &machine, options).await;
    set_credentials(&api, "old-shared").await;
    deploy_ok(&api, &app("h1")).await;
    add_team(&api).await;
    set_credentials(&api, "new-shared").await;
    assert_eq!(api.deploy(&app("h1")).await.0, 204, "the new credentials do not reach the team");

    let own = json!({ "project": "shop", "headers": { "x-shop": "hush" }, "enrolment_token": "shop" });
    let (_, settings) = api.call("PATCH", "/app-telemetry", Some(own)).await;
    assert_eq!(
        json!([settings["headers"], settings["backends"][0]["headers"]]),
        json!([["new-shared"], ["x-shop"]])
    );
    let (_, plan) = api.call("POST", "/projects/shop/plan", Some(files(&app("h1")))).await;
    for file in ["headers", "supervisor"] {
        assert!(plan["text"].to_string().contains(&format!("muster-collector-{file} changed")), "{plan}");
    }
    server.stop().await;
}

#[tokio::test]
async fn a_team_that_has_no_credentials_of_its_own_gets_no_collector() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    set_credentials(&api, "shared").await;
    add_team(&api).await;
    let refusal = api.deploy(&app("h1")).await.1.to_string();
    assert!(refusal.contains("muster telemetry set --project shop"), "{refusal}");
    let (status, _) = api.call("PATCH", "/app-telemetry", Some(json!({ "project": "shop" }))).await;
    assert_eq!(status, 422, "it does not inherit the token");
    let own = json!({ "project": "shop", "enrolment_token": "own" });
    let (_, settings) = api.call("PATCH", "/app-telemetry", Some(own)).await;
    assert_eq!(
        settings["backends"],
        json!([{ "project": "shop", "endpoint": "https://a.example", "headers": [] }])
    );
    server.stop().await;
}
