//! `If-Match`: a write with a mismatched version is rejected, both by operations that compare versions and by those
//! that have no version.

use reqwest::{Client, Method, StatusCode};
use serde_json::{Value, json};
use testkit::Operator;

use crate::fixture::TestServer;
use crate::fleet::{agent, first_admin};

/// Creates an assignment that matches no agent, a configuration and a user. Returns their paths and an agent's, keyed
/// by OpenAPI path template.
async fn create_resources(server: &TestServer, operator: &Operator) -> Vec<(&'static str, String)> {
    let files = json!([{ "name": "a.txt", "body": "a" }]);
    operator.call_ok("POST", "/configs", json!({ "name": "web", "files": files })).await;
    let body = json!({ "config": "web", "selector": "a=b" });
    let assignment = operator.call_ok("POST", "/assignments", body).await["id"].as_str().unwrap().to_owned();
    server.user(&server.admin().await, "ann", "viewer").await;
    vec![
        ("/assignments/{id}", format!("/assignments/{assignment}")),
        ("/configs/{name}", "/configs/web".to_owned()),
        ("/users/{name}", "/users/ann".to_owned()),
        ("/agents/{uid}", format!("/agents/{}", testkit::sim_agent::uid(1))),
        ("{id}", "1".to_owned()),
    ]
}

/// Returns a valid request body for the operation.
fn body(path: &str, method: &str) -> Value {
    match (method, path) {
        ("PATCH", "/configs/{name}") => json!({ "description": "other" }),
        ("POST", "/configs/{name}/revisions") => json!({ "files": [{ "name": "a.txt", "body": "other" }] }),
        ("PATCH", "/users/{name}") => json!({ "role": "operator" }),
        ("PATCH", "/hosts/{host}") => json!({ "mode": "cordoned" }),
        ("PATCH", "/assignments/{id}") => json!({ "priority": 7 }),
        ("POST", "/assignments/{id}/revision") => json!({ "revision": 1 }),
        ("PUT", "/agents/{uid}/labels") => json!({ "labels": { "a": "b" } }),
        _ => json!({}),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_write_ignores_if_match() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let _agent = agent(&server, &server.token(), 1);
    operator.poll_until("the agent", "/overview", |overview| overview["agents"]["connected"] == 1).await;
    let resources = create_resources(&server, &operator).await;
    let token = server.session("admin", &server.first_start.admin_password.clone().unwrap()).await;
    let client = Client::new();
    let document = operator.call_ok("GET", "/openapi.json", Value::Null).await;
    for (path, item) in document["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap().iter().filter(|(method, _)| *method != "get") {
            let method = method.to_uppercase();
            let path = path.strip_prefix("/api/v1").unwrap();
            let concrete_path =
                resources.iter().fold(path.to_owned(), |path, (from, to)| path.replace(from, to));
            let url = format!("{}/api/v1{concrete_path}", server.url());
            let request = client.request(Method::try_from(method.as_str()).unwrap(), url);
            let request = request.bearer_auth(&token).header("if-match", "\"999999\"");
            let response = request.json(&body(path, &method)).send().await.unwrap();
            // This test has no host, so there is no version to mismatch.
            let is_host = (method.as_str(), path) == ("PATCH", "/hosts/{host}");
            let expected = if is_host { StatusCode::NOT_FOUND } else { StatusCode::PRECONDITION_FAILED };
            assert_eq!(response.status(), expected, "{method} {path}");
            let parameters = operation["parameters"].as_array();
            let is_documented = parameters.is_some_and(|all| all.iter().any(|one| one["name"] == "if-match"));
            let problem: Value = response.json().await.unwrap();
            let compares = problem["type"] != "urn:muster:problem:unsupported-condition";
            assert_eq!(
                is_documented, compares,
                "the document says whether {method} {path} compares versions"
            );
        }
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn labels_and_revisions_change_only_with_a_matching_etag() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let operator = first_admin(&server).await;
    let _agent = agent(&server, &server.token(), 1);
    operator.poll_until("the agent", "/overview", |overview| overview["agents"]["connected"] == 1).await;
    let files = |body: &str| json!({ "name": "web", "files": [{ "name": "a.txt", "body": body }] });
    operator.call_ok("POST", "/configs", files("1")).await;
    let token = server.session("admin", &server.first_start.admin_password.clone().unwrap()).await;
    let client = Client::new();
    let url = |path: &str| format!("{}/api/v1{path}", server.url());
    let tag = async |path: &str| {
        let response = client.get(url(path)).bearer_auth(&token).send().await.unwrap();
        response.headers()["etag"].to_str().unwrap().to_owned()
    };
    let send = async |method: Method, path: &str, tag: &str, body: Value| {
        let request = client.request(method, url(path)).bearer_auth(&token).header("if-match", tag);
        request.json(&body).send().await.unwrap()
    };
    let labels = format!("/agents/{}/labels", testkit::sim_agent::uid(1));
    let empty = tag(&labels).await;
    let response = send(Method::PUT, &labels, &empty, json!({ "labels": { "a": "1" } })).await;
    assert_eq!(response.status(), StatusCode::OK);
    assert_eq!(response.headers()["etag"].to_str().unwrap(), tag(&labels).await);
    let stale = send(Method::PUT, &labels, &empty, json!({ "labels": { "a": "2" } })).await;
    assert_eq!(stale.status(), StatusCode::PRECONDITION_FAILED);
    let current = operator.call_ok("GET", &labels, Value::Null).await;
    assert_eq!(current, json!({ "labels": { "a": "1" } }), "what was refused changed nothing");

    let read = tag("/configs/web").await;
    let revise = async |body: &str| {
        let files = json!({ "files": files(body)["files"] });
        send(Method::POST, "/configs/web/revisions", &read, files).await.status()
    };
    assert_eq!(revise("2").await, StatusCode::CREATED);
    assert_eq!(revise("3").await, StatusCode::PRECONDITION_FAILED);
    // One of several versions suffices.
    let either = format!("{read}, {}", tag("/configs/web").await);
    let description = json!({ "description": "d" });
    assert_eq!(send(Method::PATCH, "/configs/web", &either, description).await.status(), StatusCode::OK);
    server.stop().await;
}
