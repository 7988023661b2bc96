//! Apps without a Compose file of their own: generated files, passwords, and a repository whose files come and go.

use reqwest::StatusCode;
use serde_json::{Value, json};

use super::hosts::{Api, deploy_ok};
use crate::fixture::{TestServer, simulate};
use crate::git_sources::{Repository, TOKEN, assert_outcome, sync};

async fn variables(api: &Api<'_>) -> Value {
    api.call("GET", "/projects/shop/variables", None).await.1["items"].clone()
}

#[tokio::test]
async fn an_image_gets_a_database_whose_password_is_generated_once_and_the_projects_variables() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    let write = async |body| api.call("POST", "/projects/shop/app-files", Some(body)).await;
    for (body, reason) in [
        (json!({}), "either image or files"),
        (json!({ "image": "a\nb: c" }), "image"),
        (json!({ "image": "a", "app": { "databases": ["oracle"] } }), "unknown database"),
        (json!({ "image": "a", "app": { "databases": ["postgres", "mariadb"] } }), "choose one"),
        (json!({ "image": "a", "app": { "domain": "https://a.test" } }), "invalid domain"),
    ] {
        let (status, problem) = write(body).await;
        assert!(status.is_client_error() && problem.to_string().contains(reason), "{problem}");
    }
    let body = json!({ "image": "web:1", "app": { "databases": ["postgres"] } });
    let (_, written) = write(body.clone()).await;
    let first = variables(&api).await;
    write(body).await;
    assert_eq!(variables(&api).await, first);
    let password = first[0]["value"].as_str().unwrap();
    deploy_ok(&api, written["files"][0]["text"].as_str().unwrap()).await;

    let change = json!({ "redeploy": { "variables": { "LEVEL": "debug" } } });
    let (_, plan) = api.call("POST", "/projects/shop/plan", Some(change.clone())).await;
    assert!(!plan["warnings"].to_string().contains("LEVEL"), "{plan}");
    let (_, started) = api.call("POST", "/projects/shop/deployments", Some(change)).await;
    assert_eq!(api.outcome(&started["id"]).await.state, "done");
    let replicas = host.observed.lock().unwrap().last().replicas.clone();
    let web = replicas.iter().find(|it| it.env.contains_key("LEVEL")).unwrap();
    assert_eq!(web.env["DATABASE_URL"].expose(), format!("postgresql://app:{password}@postgres:5432/app"));
    for path in ["/audit", "/projects/shop", "/projects/shop/source", "/services/shop/web/releases"] {
        assert!(!api.call("GET", path, None).await.1.to_string().contains(password), "{path}");
    }
    server.stop().await;
}

#[tokio::test]
async fn a_source_keeps_its_database_and_a_commit_that_loses_the_compose_file_waits() {
    simulate();
    let (dir, repository) = (tempfile::tempdir().unwrap(), Repository::serve().await);
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = api.live_host("h1").await;
    let compose = |tag| format!("services: {{web: {{image: 'web:{tag}', environment: [A=1]}}}}");
    let first = repository.commit(&[("compose.yaml", &compose(1)), ("Dockerfile", "FROM web:1")]);
    let set = async |app: Value| {
        let body =
            json!({ "settings": { "url": repository.url, "poll_seconds": 0 }, "token": TOKEN, "app": app });
        let (status, saved) = api.call("PUT", "/sources/shop", Some(body)).await;
        assert_eq!(status, StatusCode::OK, "{saved}");
    };
    set(json!({ "databases": ["valkey"] })).await;
    assert_outcome(&api, &first, "synced", "").await;
    let password = variables(&api).await;

    set(Value::Null).await;
    let source = sync(&api, &repository.commit(&[("compose.yaml", &compose(2))]), "synced", "").await;
    assert_eq!(source["app"]["databases"], json!(["valkey"]));
    assert_eq!((api.service("valkey").await.ready, variables(&api).await), (1, password));

    std::fs::remove_file(repository.path("compose.yaml")).unwrap();
    sync(&api, &repository.commit(&[]), "waiting", "was deployed from compose.yaml").await;
    assert_eq!(api.service("web").await.image, "web:2");
    let other = compose(2).replace("environment: [A=1]", "volumes: ['new:/new']") + "\nvolumes: {new: }";
    sync(&api, &repository.commit(&[("compose.yaml", &other)]), "waiting", "(`new`) starts on a new").await;
    let restored = repository.commit(&[("compose.yaml", &compose(2))]);
    set(json!({})).await;
    assert_outcome(&api, &restored, "waiting", "valkey is stopped and removed").await;
    server.stop().await;
}
