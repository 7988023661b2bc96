//! Login: cookies and tokens, the CSRF header, throttling, and responses to unauthenticated requests.

mod sign_in;

use api_base::problem::Problem;
use reqwest::{Method, Response, StatusCode};
use serde_json::json;

use crate::fixture::TestServer;

async fn log_in(server: &TestServer, username: &str, password: &str, want_token: bool) -> Response {
    let body = json!({ "username": username, "password": password, "want_token": want_token });
    reqwest::Client::new().post(server.url() + "/api/v1/session").json(&body).send().await.unwrap()
}

fn password(server: &TestServer) -> String {
    server.first_start.admin_password.clone().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_route_requires_authentication() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let routes = [
        ("GET", "/session"),
        ("DELETE", "/session"),
        ("GET", "/overview"),
        ("GET", "/agents"),
        ("GET", "/agents?limit=oops"),
        ("GET", "/agents/01010101-0101-0101-0101-010101010101"),
        ("DELETE", "/agents/01010101-0101-0101-0101-010101010101"),
        ("GET", "/agents/junk"),
        ("GET", "/tokens"),
        ("POST", "/tokens"),
        ("DELETE", "/tokens/1"),
        ("GET", "/events"),
    ];
    let client = reqwest::Client::new();
    for (method, path) in routes {
        for credential in [None, Some(server.bearer()), Some("Bearer mss_junk".to_owned())] {
            let method = Method::from_bytes(method.as_bytes()).unwrap();
            let mut request = client.request(method, format!("{}/api/v1{path}", server.url()));
            if let Some(credential) = &credential {
                // An agent's enrolment token is not valid here.
                request = request.header("authorization", credential).header("cookie", "muster_session=x");
            }
            let response = request.send().await.unwrap();
            assert_eq!(response.status(), StatusCode::UNAUTHORIZED, "{path}");
            assert_eq!(response.headers()["content-type"], "application/problem+json", "{path}");
            let problem: Problem = response.json().await.unwrap();
            assert_eq!(
                (problem.status, problem.kind.as_str()),
                (401, "urn:muster:problem:not-logged-in"),
                "{path}"
            );
        }
    }
    for path in ["/healthz", "/readyz", "/api/v1/openapi.json"] {
        assert_eq!(client.get(server.url() + path).send().await.unwrap().status(), StatusCode::OK);
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cookie_allows_reads_and_writes_need_csrf_token() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let response = log_in(&server, "admin", &password(&server), false).await;
    assert_eq!(response.status(), StatusCode::OK);
    let set_cookie = response.headers()["set-cookie"].to_str().unwrap().to_owned();
    for attribute in ["HttpOnly", "SameSite=Strict", "Path=/"] {
        assert!(set_cookie.contains(attribute), "{set_cookie}");
    }
    let cookie = set_cookie.split(';').next().unwrap().to_owned();
    let session: api_base::session::Session = response.json().await.unwrap();
    assert_eq!((session.user.name.as_str(), session.user.role.as_str()), ("admin", "admin"));
    assert_eq!(session.token, None);

    let client = reqwest::Client::new();
    let tokens = server.url() + "/api/v1/tokens";
    let read = client.get(&tokens).header("cookie", &cookie).send().await.unwrap();
    assert_eq!(read.status(), StatusCode::OK);
    assert_eq!(read.headers()["cache-control"], "no-store");
    let write = |csrf: Option<&str>| {
        let request = client.post(&tokens).header("cookie", &cookie).json(&json!({ "label": "a" }));
        csrf.map_or(request.try_clone().unwrap(), |csrf| request.header("x-csrf-token", csrf)).send()
    };
    assert_eq!(write(None).await.unwrap().status(), StatusCode::FORBIDDEN);
    assert_eq!(write(Some("junk")).await.unwrap().status(), StatusCode::FORBIDDEN);
    assert_eq!(write(Some(&session.csrf)).await.unwrap().status(), StatusCode::CREATED);

    let again = client.get(server.url() + "/api/v1/session").header("cookie", &cookie).send().await.unwrap();
    assert_eq!(again.json::<api_base::session::Session>().await.unwrap(), session);
    let session_url = server.url() + "/api/v1/session";
    let logout = client.delete(session_url).header("cookie", &cookie).header("x-csrf-token", &session.csrf);
    assert_eq!(logout.send().await.unwrap().status(), StatusCode::NO_CONTENT);
    let after = client.get(&tokens).header("cookie", &cookie).send().await.unwrap();
    assert_eq!(after.status(), StatusCode::UNAUTHORIZED);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_password_and_unknown_user_look_alike_and_are_throttled() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let started = std::time::Instant::now();
    let mut problems = Vec::new();
    for user in ["admin", "nobody"] {
        let response = log_in(&server, user, "wrong", false).await;
        assert_eq!(response.status(), StatusCode::UNAUTHORIZED);
        problems.push(response.json::<Problem>().await.unwrap());
    }
    assert_eq!(problems[0], problems[1]);
    // One attempt is refilled every six seconds, so keep guessing until the next refill is at least four seconds away.
    let mut checked = 2;
    let blocked = testkit::poll_until_some(async || {
        let response = log_in(&server, "admin", "wrong", false).await;
        if response.status() == StatusCode::UNAUTHORIZED {
            checked += 1;
            assert!(checked <= 10 + started.elapsed().as_secs() / 6, "{checked} guesses were checked");
            return None;
        }
        assert_eq!(response.status(), StatusCode::TOO_MANY_REQUESTS);
        let wait: u64 = response.headers()["retry-after"].to_str().unwrap().parse().unwrap();
        assert!((1..=6).contains(&wait), "{wait}");
        (wait >= 4).then_some(())
    });
    testkit::within(std::time::Duration::from_secs(90), "a long pause", blocked).await;
    // The correct password is not checked either; otherwise guessing could continue.
    let right = log_in(&server, "admin", &password(&server), false).await;
    assert_eq!(right.status(), StatusCode::TOO_MANY_REQUESTS);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_login_body_names_the_field() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    for (body, field) in [
        (json!({ "username": "admin" }), "password"),
        (json!({ "username": "admin", "password": "x", "remember": true }), "remember"),
        (json!({ "username": "", "password": "x" }), "username"),
        (json!({ "username": "admin", "password": "x".repeat(1025) }), "password"),
    ] {
        let url = server.url() + "/api/v1/session";
        let response = reqwest::Client::new().post(url).json(&body).send().await.unwrap();
        assert_eq!(response.status(), StatusCode::UNPROCESSABLE_ENTITY, "{body}");
        assert_eq!(response.json::<Problem>().await.unwrap().field.as_deref(), Some(field), "{body}");
    }
    server.stop().await;
}
