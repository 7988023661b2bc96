//! Every API error is a problem details document that names the cause, whichever layer detects it.

use api_base::problem::Problem;
use reqwest::{Client, Method, RequestBuilder, StatusCode};

use crate::fixture::TestServer;

struct Caller {
    client: Client,
    base: String,
    token: String,
}

impl Caller {
    async fn new(server: &TestServer) -> Self {
        let password = server.first_start.admin_password.clone().unwrap();
        let login = api_base::session::Login { username: "admin".to_owned(), password, want_token: true };
        let token = server.anonymous_client().login(&login).await.unwrap().token.unwrap();
        Self { client: Client::new(), base: server.url() + "/api/v1", token }
    }

    fn request(&self, method: &str, path: &str) -> RequestBuilder {
        let method = Method::from_bytes(method.as_bytes()).unwrap();
        self.client.request(method, format!("{}{path}", self.base)).bearer_auth(&self.token)
    }
}

/// Sends a request and asserts that the response is a well-formed problem.
async fn problem(request: RequestBuilder, status: u16) -> Problem {
    let response = request.send().await.unwrap();
    let url = response.url().clone();
    assert_eq!(response.status().as_u16(), status, "{url}");
    assert_eq!(response.headers()["content-type"], "application/problem+json", "{url}");
    assert_eq!(response.headers()["cache-control"], "no-store", "{url}");
    let problem: Problem = response.json().await.unwrap();
    let title = StatusCode::from_u16(status).unwrap().canonical_reason().unwrap();
    assert_eq!((problem.status, problem.title.as_str()), (status, title), "{url}");
    assert!(problem.kind.starts_with("urn:muster:problem:") && !problem.detail.is_empty(), "{problem:?}");
    problem
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn error_names_invalid_query_parameter() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let caller = Caller::new(&server).await;
    let long = format!("q={}", "x".repeat(5000));
    for (query, field) in [
        ("limit=0", "limit"),
        ("limit=501", "limit"),
        ("limit=ten", "limit"),
        ("limit=-1", "limit"),
        ("state=asleep", "state"),
        ("health=sick", "health"),
        ("replaced=maybe", "replaced"),
        ("sort=colour", "sort"),
        ("cursor=zz", "cursor"),
        ("selector=a%3D%3D%3Db", "selector"),
        ("selector=a+in+(", "selector"),
        ("colour=red", "colour"),
        ("state=connected&state=silent", "state"),
        (long.as_str(), "q"),
    ] {
        let problem = problem(caller.request("GET", &format!("/agents?{query}")), 400).await;
        assert_eq!(problem.field.as_deref(), Some(field), "{query}: {}", problem.detail);
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn not_found_and_method_not_allowed_are_problem_details() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let caller = Caller::new(&server).await;
    problem(caller.request("GET", "/nothing"), 404).await;
    problem(caller.request("GET", "/agents/01010101-0101-0101-0101-010101010101"), 404).await;
    problem(caller.request("DELETE", "/agents/01010101-0101-0101-0101-010101010101"), 404).await;
    problem(caller.request("DELETE", "/tokens/999"), 404).await;
    problem(caller.request("PUT", "/agents"), 405).await;
    problem(caller.request("DELETE", "/overview"), 405).await;
    problem(caller.request("POST", "/events"), 405).await;
    let bad_uid = problem(caller.request("GET", "/agents/not-a-uid"), 400).await;
    assert_eq!(bad_uid.field.as_deref(), Some("uid"));
    let bad_id = problem(caller.request("DELETE", "/tokens/first"), 400).await;
    assert_eq!(bad_id.field.as_deref(), Some("id"));
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_malformed_and_invalid_bodies_are_problem_details() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let caller = Caller::new(&server).await;
    let json = |body: &str| {
        let request = caller.request("POST", "/tokens").header("content-type", "application/json");
        request.body(body.to_owned())
    };
    problem(json(&format!("{{\"label\": \"{}\"}}", "x".repeat(70_000))), 413).await;
    problem(caller.request("POST", "/tokens").body("label=a"), 415).await;
    problem(json("{\"label\": "), 400).await;
    for (body, field) in [
        ("{}", Some("label")),
        ("{\"label\": \"a\", \"colour\": 1}", Some("colour")),
        ("{\"label\": \" \"}", Some("label")),
        ("{\"label\": \"a\\u0007\"}", Some("label")),
        ("{\"label\": \"a\", \"expires_in_seconds\": 0}", Some("expires_in_seconds")),
        ("{\"label\": \"a\", \"expires_in_seconds\": 18446744073709551615}", Some("expires_in_seconds")),
        ("[]", None),
    ] {
        let problem = problem(json(body), 422).await;
        assert_eq!(problem.field.as_deref(), field, "{body}: {}", problem.detail);
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn non_utf8_path_is_problem_details() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let caller = Caller::new(&server).await;
    for (method, path) in [("GET", "/agents/%ff"), ("DELETE", "/agents/%ff"), ("DELETE", "/tokens/%ff")] {
        assert_eq!(problem(caller.request(method, path), 400).await.field.as_deref(), Some("path"));
    }
    server.stop().await;
}
