//! A request that is retried with the same idempotency key runs once.

use reqwest::{Response, StatusCode};
use serde_json::{Value, json};

use crate::fixture::TestServer;

struct Caller {
    url: String,
    token: String,
}

impl Caller {
    async fn admin(server: &TestServer) -> Self {
        let token = server.session("admin", &server.first_start.admin_password.clone().unwrap()).await;
        Self { url: server.url() + "/api/v1", token }
    }

    async fn post(&self, path: &str, key: &str, body: &Value) -> Response {
        let request = reqwest::Client::new().post(format!("{}{path}", self.url)).bearer_auth(&self.token);
        request.header("idempotency-key", key).json(body).send().await.unwrap()
    }

    async fn tokens(&self) -> usize {
        let request = reqwest::Client::new().get(format!("{}/tokens", self.url)).bearer_auth(&self.token);
        request.send().await.unwrap().json::<fleet_api::tokens::TokenList>().await.unwrap().items.len()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retry_replays_first_response_even_after_restart() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let mut caller = Caller::admin(&server).await;
    let body = json!({ "label": "a" });
    let first = caller.post("/tokens", "k1", &body).await;
    assert_eq!(first.status(), StatusCode::CREATED);
    assert!(first.headers().get("idempotent-replayed").is_none());
    let first = first.text().await.unwrap();
    server.stop().await;

    let text = serde_json::from_str::<Value>(&first).unwrap()["token"].as_str().unwrap().to_owned();
    for entry in std::fs::read_dir(dir.path()).unwrap() {
        let path = entry.unwrap().path();
        let contains_token =
            std::fs::read(&path).unwrap_or_default().windows(text.len()).any(|part| part == text.as_bytes());
        assert!(!contains_token, "{} holds the token's text", path.display());
    }
    let server = TestServer::start(dir.path()).await;
    caller.url = server.url() + "/api/v1";
    let again = caller.post("/tokens", "k1", &body).await;
    assert_eq!(again.status(), StatusCode::CREATED);
    assert_eq!(again.headers()["idempotent-replayed"], "true");
    assert_eq!(again.headers()["content-type"], "application/json");
    assert_eq!(again.text().await.unwrap(), first);
    assert_eq!(caller.tokens().await, 2);

    let other = caller.post("/tokens", "k1", &json!({ "label": "b" })).await;
    assert_eq!(other.status(), StatusCode::UNPROCESSABLE_ENTITY);
    let problem: api_base::Problem = other.json().await.unwrap();
    assert_eq!(problem.kind, "urn:muster:problem:idempotency-key-reused");
    assert_eq!(caller.post("/api-tokens", "k1", &body).await.status(), StatusCode::UNPROCESSABLE_ENTITY);
    assert_eq!(caller.tokens().await, 2);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_duplicates_create_one_resource() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let caller = Caller::admin(&server).await;
    let body = json!({ "label": "a" });
    let duplicates = (0..8).map(|_| caller.post("/tokens", "k1", &body));
    let mut created = std::collections::BTreeSet::new();
    for response in futures_util::future::join_all(duplicates).await {
        match response.status() {
            StatusCode::CREATED => drop(created.insert(response.text().await.unwrap())),
            StatusCode::CONFLICT => {
                assert_eq!(response.headers()["retry-after"], "1");
                let problem: api_base::Problem = response.json().await.unwrap();
                assert_eq!(problem.kind, "urn:muster:problem:in-progress");
            }
            other => panic!("{other}"),
        }
    }
    assert_eq!((created.len(), caller.tokens().await), (1, 2));
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_are_per_caller_and_failures_are_not_stored() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let caller = Caller::admin(&server).await;
    let ann = server.user(&server.admin().await, "ann", "operator").await;
    let ann = Caller { url: caller.url.clone(), token: ann };
    let good = json!({ "label": "a" });
    let refused = caller.post("/tokens", "k1", &json!({ "label": "" })).await;
    assert_eq!(refused.status(), StatusCode::UNPROCESSABLE_ENTITY);
    assert_eq!(caller.post("/tokens", "k1", &good).await.status(), StatusCode::CREATED);
    assert_eq!(ann.post("/tokens", "k1", &json!({ "label": "b" })).await.status(), StatusCode::CREATED);
    assert_eq!(caller.tokens().await, 3);
    for key in ["a b".to_owned(), "x".repeat(129)] {
        let response = caller.post("/tokens", &key, &good).await;
        assert_eq!(response.status(), StatusCode::BAD_REQUEST);
        assert_eq!(
            response.json::<api_base::Problem>().await.unwrap().field.as_deref(),
            Some("idempotency-key")
        );
    }
    let unauthenticated = Caller { url: caller.url.clone(), token: "mss_junk".to_owned() };
    assert_eq!(unauthenticated.post("/tokens", "k1", &good).await.status(), StatusCode::UNAUTHORIZED);
    server.stop().await;
}
