//! What a plan says about traffic that can reach a service unexpectedly.

use super::hosts::{Api, deploy_ok, files};
use crate::fixture::{TestServer, simulate};

async fn warnings(api: &Api<'_>, project: &str, compose: &str) -> String {
    let (status, plan) = api.call("POST", &format!("/projects/{project}/plan"), Some(files(compose))).await;
    assert!(status.is_success(), "{plan}");
    plan["warnings"].to_string()
}

#[tokio::test]
async fn a_plan_names_an_open_database_port_and_an_ambiguous_service_name() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    for (image, port, is_named) in [
        ("postgres:17", "5432:5432", true),
        ("clickhouse/clickhouse-server:25", "0.0.0.0:8123:8123", true),
        ("postgres:17", "127.0.0.1:5432:5432", false),
        ("mongo-express:1", "8081:8081", false),
    ] {
        let found =
            warnings(&api, "shop", &format!("services: {{db: {{image: '{image}', ports: ['{port}']}}}}"))
                .await;
        assert_eq!(found.contains("even behind ufw"), is_named, "{image} {port}: {found}");
    }

    let client = "services: {web: {image: 'postgres:17', command: [httpd, -f], ports: ['8080:80']}}";
    assert!(!warnings(&api, "shop", client).await.contains("even behind ufw"));

    let shared = |name: &str| {
        format!("services: {{{name}: {{image: 'a:1', networks: [n]}}}}\nnetworks: {{n: {{name: proxy}}}}")
    };
    deploy_ok(&api, &shared("db")).await;
    assert!(warnings(&api, "blog", &shared("db")).await.contains("named db on the network proxy"));
    assert_eq!(warnings(&api, "blog", &shared("web")).await, "[]");
    assert_eq!(warnings(&api, "blog", "services: {db: {image: 'a:1'}}").await, "[]");
    server.stop().await;
}
