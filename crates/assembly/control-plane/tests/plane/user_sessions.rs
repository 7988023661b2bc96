//! Sessions and what keeps a user signed in: two tabs, revocation, one's own password, and a disabled user's tokens.

use std::time::Duration;

use serde_json::{Value, json};
use testkit::Operator;
use testkit::raw::{Connection, Response};

use crate::access::scopes::assert_refused;
use crate::fixture::{PASSWORD, TestServer, simulate};
use crate::fleet::first_admin;

/// A server with its first admin, and the operator `pat`.
async fn start(dir: &std::path::Path) -> (TestServer, Operator) {
    let server = TestServer::start(dir).await;
    let admin = first_admin(&server).await;
    let pat =
        json!({ "name": "pat", "role": "operator", "password": PASSWORD, "scope": { "projects": ["a"] } });
    admin.call_ok("POST", "/users", pat).await;
    (server, admin)
}

async fn from_browser(server: &TestServer, method: &str, headers: &[(&str, &str)]) -> Response {
    let login = json!({ "username": "pat", "password": PASSWORD }).to_string();
    let body = if method == "POST" { login.as_bytes() } else { &[] };
    let headers = [&[("content-type", "application/json")], headers].concat();
    Connection::to(server.console).await.request(&format!("{method} /api/v1/session"), &headers, body).await
}

#[tokio::test]
async fn a_tab_whose_session_was_replaced_can_sign_out_and_leaves_none() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let (server, admin) = start(dir.path()).await;
    let cookie = |response: &Response| response.header("set-cookie").split(';').next().unwrap().to_owned();
    let first = from_browser(&server, "POST", &[]).await;
    let second = from_browser(&server, "POST", &[("cookie", &cookie(&first))]).await;
    let session: Value = serde_json::from_slice(&first.body).unwrap();
    let sign_out = async |origin: &str| {
        let cookie = cookie(&second);
        let headers = [
            ("cookie", cookie.as_str()),
            ("x-csrf-token", session["csrf"].as_str().unwrap()),
            ("origin", origin),
        ];
        from_browser(&server, "DELETE", &headers).await.status
    };
    assert_eq!(sign_out("https://other.test").await, 403);
    assert_eq!(sign_out("http://test").await, 204);
    assert_eq!(admin.call_ok("GET", "/users/pat/sessions", Value::Null).await["items"], json!([]));
}

#[tokio::test]
async fn users_list_and_end_their_own_sessions_and_admins_anyones() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let (server, admin) = start(dir.path()).await;
    let laptop = Operator::log_in(server.console, "pat", PASSWORD).await;
    let phone = Operator::log_in(server.console, "pat", PASSWORD).await;
    let sessions = laptop.call_ok("GET", "/users/pat/sessions", Value::Null).await;
    let path = |current: bool| {
        let session =
            sessions["items"].as_array().unwrap().iter().find(|session| session["current"] == current);
        format!("/users/pat/sessions/{}", session.unwrap()["id"].as_str().unwrap())
    };
    laptop.call_ok("DELETE", &path(false), Value::Null).await;
    assert_eq!(phone.call("GET", "/session", Value::Null).await.0, 401);
    assert_eq!(laptop.call("GET", "/users/admin/sessions", Value::Null).await.0, 403);
    admin.call_ok("DELETE", &path(true), Value::Null).await;
    assert_eq!(laptop.call("GET", "/session", Value::Null).await.0, 401);
}

#[tokio::test]
async fn an_admin_cannot_reset_their_own_password() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let (server, admin) = start(dir.path()).await;
    assert_refused(&admin, ("PATCH", "/users/admin"), json!({ "password": true }), (409, "muster passwd"))
        .await;
    admin.call_ok("PATCH", "/users/pat", json!({ "password": true })).await;
    first_admin(&server).await.call_ok("GET", "/session", Value::Null).await;
}

#[tokio::test]
async fn a_token_is_valid_only_while_it_works() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let (server, admin) = start(dir.path()).await;
    let pat = Operator::log_in(server.console, "pat", PASSWORD).await;
    for lifetime in ["1s", "1h"] {
        pat.call_ok(
            "POST",
            "/api-tokens",
            json!({ "label": "ci", "role": "viewer", "expires_in": lifetime }),
        )
        .await;
    }
    tokio::time::sleep(Duration::from_secs(2)).await;
    for (disabled, state) in [(true, "suspended"), (false, "valid")] {
        admin.call_ok("PATCH", "/users/pat", json!({ "disabled": disabled })).await;
        let tokens = admin.call_ok("GET", "/api-tokens", Value::Null).await;
        assert_eq!(
            json!([tokens["items"][0]["state"], tokens["items"][1]["state"]]),
            json!([state, "expired"])
        );
    }
}
