//! Calls every operation in the table with each kind of credential.

use std::collections::BTreeSet;

use reqwest::{Client, Method, RequestBuilder, StatusCode};
use serde_json::{Value, json};

use super::RequiredAccess::{self, Admin, AdminSession, Operator, OperatorSession, Public, Session, Viewer};
use super::{UID, operations};
use crate::fixture::TestServer;

struct Credential {
    role: RequiredAccess,
    is_api_token: bool,
    token: String,
}

async fn credentials(test_server: &TestServer) -> Vec<Credential> {
    let admin = test_server.admin().await;
    let mut all = Vec::new();
    for (role, access) in [("viewer", Viewer), ("operator", Operator), ("admin", Admin)] {
        let token = test_server.user(&admin, &format!("a-{role}"), role).await;
        all.push(Credential { role: access, is_api_token: false, token });
        let new = api_base::api_tokens::NewApiToken {
            label: role.into(),
            role: role.into(),
            expires_in: None,
            scope: None,
        };
        let token = admin.create_api_token(&new).await.unwrap().token;
        all.push(Credential { role: access, is_api_token: true, token });
    }
    all
}

fn is_allowed(access: RequiredAccess, credential: &Credential) -> bool {
    let rank = |access| match access {
        Public | Session | Viewer => 1,
        Operator | OperatorSession => 2,
        Admin | AdminSession => 3,
    };
    let requires_session = matches!(access, Session | OperatorSession | AdminSession);
    rank(credential.role) >= rank(access) && !(requires_session && credential.is_api_token)
}

/// A server with one shared HTTP client, because building a client loads the system certificates, which is slow.
struct RouteFixture {
    test_server: TestServer,
    client: Client,
}

impl RouteFixture {
    async fn start(dir: &std::path::Path) -> Self {
        Self { test_server: TestServer::start(dir).await, client: Client::new() }
    }
}

fn request(server: &RouteFixture, method: &str, path: &str, body: &Value) -> RequestBuilder {
    let path = path.replace("{uid}", UID).replace("{id}", "999").replace("{name}", "not-there");
    let path =
        path.replace("{number}", "1").replace("{host}", "not-there").replace("{registry}", "r.example");
    let path = path.replace("{project}", "not-there").replace("{service}", "not-there");
    let method = Method::from_bytes(method.as_bytes()).unwrap();
    let request = server.client.request(method, format!("{}/api/v1{path}", server.test_server.url()));
    // These headers must be ignored, as no proxy is trusted.
    let request = request.header("x-forwarded-for", "198.51.100.1").header("x-forwarded-proto", "https");
    if body.is_null() { request } else { request.json(body) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn table_lists_every_openapi_operation() {
    let dir = tempfile::tempdir().unwrap();
    let server = RouteFixture::start(dir.path()).await;
    let document: Value =
        request(&server, "GET", "/openapi.json", &Value::Null).send().await.unwrap().json().await.unwrap();
    let mut served = BTreeSet::new();
    for (path, item) in document["paths"].as_object().unwrap() {
        let path = path.strip_prefix("/api/v1").unwrap();
        let methods = item.as_object().unwrap().keys().filter(|key| *key != "parameters");
        served.extend(methods.map(|method| (method.to_uppercase(), path.to_owned())));
    }
    let listed: BTreeSet<_> =
        operations().into_iter().map(|(method, path, ..)| (method.to_owned(), path.to_owned())).collect();
    assert_eq!(served, listed, "every operation needs a row in this table that says who may call it");
    server.test_server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_route_enforces_the_access_level_in_the_table() {
    let dir = tempfile::tempdir().unwrap();
    let server = RouteFixture::start(dir.path()).await;
    let credentials = credentials(&server.test_server).await;
    for (method, path, access, body) in operations() {
        let response = request(&server, method, path, &body).send().await.unwrap();
        if access != Public {
            assert_eq!(response.status(), StatusCode::UNAUTHORIZED, "{method} {path} without a credential");
        }
        for credential in &credentials {
            let response =
                request(&server, method, path, &body).bearer_auth(&credential.token).send().await.unwrap();
            let (status, api_token) = (response.status().as_u16(), credential.is_api_token);
            let context = format!("{method} {path} as {:?}, program: {api_token}: {status}", credential.role);
            if access == Public {
                assert_ne!(status, 403, "{context}");
            } else if is_allowed(access, credential) {
                assert!(!matches!(status, 401 | 403 | 405 | 415 | 500..), "{context}");
            } else {
                assert_eq!(status, 403, "{context}");
            }
        }
    }
    server.test_server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_write_with_a_cookie_needs_the_csrf_token() {
    let dir = tempfile::tempdir().unwrap();
    let server = RouteFixture::start(dir.path()).await;
    let login = json!({ "username": "admin", "password": server.test_server.first_start.admin_password });
    let response = request(&server, "POST", "/session", &login).send().await.unwrap();
    let cookie = response.headers()["set-cookie"].to_str().unwrap().split(';').next().unwrap().to_owned();
    let csrf = response.json::<api_base::session::Session>().await.unwrap().csrf;
    for (method, path, access, body) in operations() {
        if access == Public {
            continue;
        }
        let response = request(&server, method, path, &body).header("cookie", &cookie).send().await.unwrap();
        if method != "GET" {
            // A cross-site request is rejected even with the token.
            for (header, value) in [("origin", "https://evil.example"), ("sec-fetch-site", "cross-site")] {
                let request = request(&server, method, path, &body).header("cookie", &cookie);
                let request = request.header("x-csrf-token", &csrf).header(header, value);
                let response = request.send().await.unwrap();
                assert_eq!(response.status(), StatusCode::FORBIDDEN, "{method} {path} with {header}");
                assert_eq!(
                    response.json::<api_base::Problem>().await.unwrap().kind,
                    "urn:muster:problem:csrf"
                );
            }
        }
        if method == "GET" {
            assert_ne!(response.status(), StatusCode::FORBIDDEN, "{method} {path}");
        } else {
            assert_eq!(response.status(), StatusCode::FORBIDDEN, "{method} {path}");
            let problem: api_base::Problem = response.json().await.unwrap();
            assert_eq!(problem.kind, "urn:muster:problem:csrf", "{method} {path}");
        }
    }
    let login = request(&server, "POST", "/session", &login).header("origin", "https://evil.example");
    assert_eq!(login.send().await.unwrap().status(), StatusCode::FORBIDDEN, "nor does it log anybody in");
    let logout = request(&server, "DELETE", "/session", &Value::Null).header("cookie", &cookie);
    let logout = logout.header("x-csrf-token", &csrf).header("origin", server.test_server.url());
    assert_eq!(logout.send().await.unwrap().status(), StatusCode::NO_CONTENT, "the console's own pages may");
    server.test_server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unknown_api_paths_return_a_problem_instead_of_the_console_page() {
    let dir = tempfile::tempdir().unwrap();
    let server = RouteFixture::start(dir.path()).await;
    for path in [
        "/api",
        "/api/",
        "/API",
        "/API/v1/agents",
        "/Api/v2",
        "/api/v1",
        "/api/v1/nothing",
        "//api/v1/agents",
    ] {
        let response = server.client.get(server.test_server.url() + path).send().await.unwrap();
        assert_eq!(response.status(), StatusCode::NOT_FOUND, "{path}");
        assert_eq!(response.headers()["content-type"], "application/problem+json", "{path}");
        assert_eq!(response.headers()["cache-control"], "no-store", "{path}");
    }
    server.test_server.stop().await;
}
