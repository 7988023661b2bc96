//! The settings of `x-muster.telemetry`, and where its Collectors run.

use host_proto::desired::telemetry::Telemetry;
use host_proto::message::Facts;
use serde_json::json;
use testkit::{HelloOptions, Machine, until_async};

use super::hosts::{Api, deploy_ok, start_host_with};
use crate::fixture::{TestServer, simulate};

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
    let (_outdated, mut hosts) = (api.live_host("old").await, Vec::new());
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
    assert!(api.deploy(&app("old")).await.1.to_string().contains("too old for this service"));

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
