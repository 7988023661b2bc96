//! Users, passwords and API tokens: what they grant, and that revocation is immediate.

pub(crate) mod scopes;

use api_base::api_tokens::{CreatedApiToken, NewApiToken};
use api_base::users::{AccountChange, NewAccount, NewPassword};
use api_base::{Client, ClientError};
use reqwest::StatusCode;
use serde_json::json;
use testkit::with_deadline;

use crate::fixture::{PASSWORD, TestServer, full_report, overview, wait_for_agent};

async fn create_api_token(client: &Client, label: &str, role: &str) -> CreatedApiToken {
    let new =
        NewApiToken { label: label.into(), role: role.into(), expires_in: Some("90d".into()), scope: None };
    client.create_api_token(&new).await.unwrap()
}

fn status<T: std::fmt::Debug>(outcome: Result<T, ClientError>) -> u16 {
    outcome.unwrap_err().status().unwrap()
}

fn disabled(disabled: bool) -> AccountChange {
    AccountChange { disabled: Some(disabled), ..AccountChange::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_is_created_changed_disabled_and_removed() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = server.admin().await;
    let new = NewAccount { name: "ann".into(), role: "operator".into(), password: None, scope: None };
    let ann = admin.create_user(&new).await.unwrap();
    let first = ann.password.clone().unwrap();
    assert_eq!((ann.role.as_str(), ann.disabled), ("operator", false));
    assert_eq!(status(admin.create_user(&new).await), 409);
    let session = server.client(server.session("ann", &first).await);
    assert_eq!(session.session().await.unwrap().user.role, "operator");

    let change = AccountChange { role: Some("viewer".into()), ..AccountChange::default() };
    assert_eq!(admin.change_user("ann", &change).await.unwrap().password, None);
    assert_eq!(session.session().await.unwrap().user.role, "viewer");
    let change = AccountChange { password: Some(NewPassword::Make(true)), ..AccountChange::default() };
    let second = admin.change_user("ann", &change).await.unwrap().password.unwrap();
    assert_eq!(status(session.session().await), 401);

    let session = server.client(server.session("ann", &second).await);
    let token_client = server.client(create_api_token(&session, "ci", "viewer").await.token);
    overview(&token_client).await.unwrap();
    admin.change_user("ann", &disabled(true)).await.unwrap();
    assert_eq!((status(session.session().await), status(overview(&token_client).await)), (401, 401));
    admin.change_user("ann", &disabled(false)).await.unwrap();
    assert_eq!(status(session.session().await), 401);
    overview(&token_client).await.unwrap();
    admin.delete_user("ann").await.unwrap();
    assert_eq!(status(overview(&token_client).await), 401);
    assert_eq!(status(admin.delete_user("ann").await), 404);
    let names: Vec<_> = admin.users().await.unwrap().items.into_iter().map(|user| user.name).collect();
    assert_eq!(names, ["admin"]);
    for refused in
        [admin.change_user("admin", &disabled(true)).await.map(drop), admin.delete_user("admin").await]
    {
        assert_eq!(status(refused), 409);
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_change_with_stale_if_match() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = server.session("admin", &server.first_start.admin_password.clone().unwrap()).await;
    let url = server.url() + "/api/v1/users/admin";
    let client = reqwest::Client::new();
    let tag = async || {
        let response = client.get(&url).bearer_auth(&admin).send().await.unwrap();
        response.headers()["etag"].to_str().unwrap().to_owned()
    };
    let change = async |tag: &str| {
        let request = client.patch(&url).bearer_auth(&admin).header("if-match", tag);
        request.json(&json!({ "role": "admin" })).send().await.unwrap()
    };
    let first = tag().await;
    assert_eq!(change(&first).await.status(), StatusCode::OK);
    let refused = change(&first).await;
    assert_eq!(refused.status(), StatusCode::PRECONDITION_FAILED);
    assert_eq!(
        refused.json::<api_base::Problem>().await.unwrap().kind,
        "urn:muster:problem:changed-meanwhile"
    );
    assert_eq!(change(&tag().await).await.status(), StatusCode::OK);
    assert_eq!(change("*").await.status(), StatusCode::OK);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn password_change_ends_other_sessions() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = server.admin().await;
    let other = server.user(&admin, "ann", "viewer").await;
    let session = server.client(server.session("ann", PASSWORD).await);
    let other = server.client(other);
    let change = |current: &str, new: &str| api_base::session::PasswordChange {
        current: current.into(),
        new: new.into(),
    };
    for (current, new) in
        [("wrong", "long enough, this one"), (PASSWORD, "short"), (PASSWORD, &"x".repeat(1025))]
    {
        assert_eq!(status(session.change_password(&change(current, new)).await), 422);
    }
    session.change_password(&change(PASSWORD, "long enough, this one")).await.unwrap();
    session.session().await.unwrap();
    assert_eq!(status(other.session().await), 401);
    server.session("ann", "long enough, this one").await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn api_token_is_limited_by_creator_and_visible_to_owner_and_admins() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = server.admin().await;
    let ann = server.user(&admin, "ann", "operator").await;
    let ann = server.client(ann);
    let token = create_api_token(&ann, "ci", "operator").await;
    assert!(token.token.starts_with("muster_api_") && token.item.created_by == "ann");
    let escalated = NewApiToken { label: "x".into(), role: "admin".into(), expires_in: None, scope: None };
    assert_eq!(status(ann.create_api_token(&escalated).await), 422);
    let token_client = server.client(token.token.clone());
    token_client
        .create_token(&fleet_api::tokens::NewToken { label: "a".into(), ..Default::default() })
        .await
        .unwrap();
    assert!(ann.api_tokens().await.unwrap().items.iter().any(|item| item.last_used_at.is_some()));
    assert_eq!(admin.api_tokens().await.unwrap().items.len(), 1);

    let bob = server.user(&admin, "bob", "operator").await;
    let bob = server.client(bob);
    assert!(bob.api_tokens().await.unwrap().items.is_empty());
    assert_eq!(status(bob.revoke_api_token(&token.item.id).await), 404);
    ann.revoke_api_token(&token.item.id).await.unwrap();
    assert_eq!(status(overview(&token_client).await), 401);
    let cookie = format!("muster_session={}", create_api_token(&ann, "c", "viewer").await.token);
    let response = reqwest::Client::new().get(server.url() + "/api/v1/overview").header("cookie", cookie);
    assert_eq!(response.send().await.unwrap().status(), StatusCode::UNAUTHORIZED);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn api_token_cannot_create_credentials_that_outlive_it() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = server.admin().await;
    server.user(&admin, "ann", "viewer").await;
    admin.change_user("ann", &disabled(true)).await.unwrap();
    let token_client = server.client(create_api_token(&admin, "ci", "admin").await.token);
    let new = NewApiToken {
        label: "child".into(),
        role: "viewer".into(),
        expires_in: Some("1h".into()),
        scope: None,
    };
    assert_eq!(status(token_client.create_api_token(&new).await), 403);
    let new = NewAccount { name: "eve".into(), role: "viewer".into(), password: None, scope: None };
    assert_eq!(status(token_client.create_user(&new).await), 403);
    for change in [
        AccountChange { role: Some("admin".into()), ..AccountChange::default() },
        AccountChange { password: Some(NewPassword::Make(true)), ..AccountChange::default() },
        AccountChange { password: Some(NewPassword::Is(PASSWORD.into())), ..AccountChange::default() },
        disabled(false),
    ] {
        assert_eq!(status(token_client.change_user("ann", &change).await), 403, "{change:?}");
    }
    let password_change =
        api_base::session::PasswordChange { current: PASSWORD.into(), new: "long enough, this one".into() };
    assert_eq!(status(token_client.change_password(&password_change).await), 403);
    // API tokens may still revoke access.
    admin.change_user("ann", &disabled(false)).await.unwrap();
    assert!(token_client.change_user("ann", &disabled(true)).await.unwrap().disabled);
    token_client.delete_user("ann").await.unwrap();
    assert_eq!(admin.users().await.unwrap().items.len(), 1);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revoking_token_closes_only_its_streams() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = server.admin().await;
    let token = create_api_token(&admin, "watcher", "viewer").await;
    let token_client = server.client(token.token.clone());
    let (mut token_events, mut admin_events) =
        (token_client.events().await.unwrap(), admin.events().await.unwrap());
    admin.revoke_api_token(&token.item.id).await.unwrap();
    assert!(!with_deadline("the end of the stream", token_events.changed()).await);
    let mut agent = server.websocket().await;
    agent.round_trip(&full_report(1)).await;
    wait_for_agent(&admin, 1, "the agent", |_| true).await;
    assert!(with_deadline("a hint", admin_events.changed()).await);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_names_with_invisible_characters() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = server.admin().await;
    for label in ["a\u{202e}b", "a\u{200b}b", "a\u{feff}", "a\nb", "\u{2066}a", " "] {
        let new = NewApiToken { label: label.into(), role: "viewer".into(), expires_in: None, scope: None };
        assert_eq!(status(admin.create_api_token(&new).await), 422, "{label:?}");
        let new = fleet_api::tokens::NewToken { label: label.into(), ..Default::default() };
        assert_eq!(status(admin.create_token(&new).await), 422, "{label:?}");
    }
    for name in ["Ann", "a b", "a\u{200b}b", ""] {
        let new = NewAccount { name: name.into(), role: "viewer".into(), password: None, scope: None };
        assert_eq!(status(admin.create_user(&new).await), 422, "{name:?}");
    }
    server.stop().await;
}
