//! The audit log: every write leaves an entry, no entry holds a secret, and the log can be exported.

use api_base::Client;
use api_base::audit::{AuditFilter, AuditItem};
use api_base::users::{AccountChange, NewPassword};
use serde_json::{Value, json};
use testkit::Operator;

use crate::fixture::{TestServer, forget_agent, full_report, simulate, wait_for_agent};
use crate::fleet::configs::{GOOD, file};
use crate::fleet::first_admin;

async fn audit_entries(admin: &Client, filter: &AuditFilter) -> Vec<AuditItem> {
    admin.audit(filter, 100, None).await.unwrap().items
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_write_leaves_an_entry_and_no_entry_holds_a_secret() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = server.admin().await;
    let new = fleet_api::tokens::NewToken { label: "rack 7".into(), ..Default::default() };
    let enrolment = admin.create_token(&new).await.unwrap();
    admin.revoke_token(&enrolment.item.id).await.unwrap();
    let new = api_base::api_tokens::NewApiToken {
        label: "ci".into(),
        role: "operator".into(),
        expires_in: None,
        scope: None,
    };
    let token = admin.create_api_token(&new).await.unwrap();
    let token_client = server.client(token.token.clone());
    let ann = server.user(&admin, "ann", "viewer").await;
    server.client(ann.clone()).logout().await.unwrap();
    let change = AccountChange { password: Some(NewPassword::Make(true)), ..AccountChange::default() };
    let password = admin.change_user("ann", &change).await.unwrap().password.unwrap();
    let mut agent = server.websocket().await;
    agent.round_trip(&full_report(1)).await;
    wait_for_agent(&admin, 1, "the agent", |_| true).await;
    drop(agent);
    wait_for_agent(&admin, 1, "its end", |agent| agent.summary.state == "disconnected").await;
    forget_agent(&token_client, 1).await.unwrap();
    admin.revoke_api_token(&token.item.id).await.unwrap();
    admin.delete_user("ann").await.unwrap();

    let all = audit_entries(&admin, &AuditFilter::default()).await;
    let actions: Vec<_> =
        all.iter().rev().map(|item| (item.actor.name.as_str(), item.action.as_str())).collect();
    let token_actor = format!("ci#{}", token.item.id);
    assert_eq!(
        actions,
        [
            ("muster", "user.create"),
            ("muster", "token.create"),
            ("admin", "session.begin"),
            ("admin", "token.create"),
            ("admin", "token.revoke"),
            ("admin", "api-token.create"),
            ("admin", "user.create"),
            ("ann", "session.begin"),
            ("ann", "session.end"),
            ("admin", "user.change"),
            (token_actor.as_str(), "agent.forget"),
            ("admin", "api-token.revoke"),
            ("admin", "user.delete"),
        ]
    );
    assert!(all.iter().all(|item| item.actor.kind == "system" || item.address == "127.0.0.1"), "{all:?}");
    let text = format!("{all:?}");
    for secret in [&enrolment.token, &token.token, &ann, &password, &server.token()] {
        assert!(!text.contains(secret.as_str()));
    }
    let filter =
        AuditFilter { object: Some("user".into()), actor: Some("ann".into()), ..AuditFilter::default() };
    assert_eq!(audit_entries(&admin, &filter).await.len(), 2);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_log_is_paginated_and_exported() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = server.admin().await;
    let label = "=cmd|' /C calc'!A0, \"x\"";
    let new = api_base::api_tokens::NewApiToken {
        label: label.into(),
        role: "operator".into(),
        expires_in: None,
        scope: None,
    };
    let token_client = server.client(admin.create_api_token(&new).await.unwrap().token);
    for number in 0..4 {
        let new = fleet_api::tokens::NewToken { label: format!("t{number}"), ..Default::default() };
        token_client.create_token(&new).await.unwrap();
    }
    let filter = AuditFilter { action: Some("token".into()), ..AuditFilter::default() };
    let first = admin.audit(&filter, 3, None).await.unwrap();
    let second = admin.audit(&filter, 3, first.next_cursor.as_deref()).await.unwrap();
    assert_eq!((first.items.len(), first.total, second.items.len()), (3, 5, 2));
    assert_eq!(second.next_cursor, None);

    let export = async |format: &str| {
        let mut text = Vec::new();
        let write = |chunk: &[u8]| -> Result<(), api_base::ClientError> {
            text.extend_from_slice(chunk);
            Ok(())
        };
        admin.export_audit(&filter, format, write).await.unwrap();
        String::from_utf8(text).unwrap()
    };
    let lines: Vec<AuditItem> =
        export("ndjson").await.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let newest_first: Vec<_> = first.items.into_iter().chain(second.items).collect();
    assert_eq!(lines.iter().rev().cloned().collect::<Vec<_>>(), newest_first);
    let csv = export("csv").await;
    assert!(csv.starts_with("\u{feff}id,at,actor_kind,actor,address,action,object,before,after\r\n"));
    assert_eq!(csv.lines().count(), 6);
    // Spreadsheets must not read a name as a formula.
    assert!(csv.contains("\"'=cmd|' /C calc'!A0, \"\"x\"\"#"), "{csv}");
    server.stop().await;
}

#[tokio::test]
async fn a_search_does_not_confirm_what_is_masked_for_a_viewer() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let admin = first_admin(&server).await;
    let ann = admin.call_ok("POST", "/users", json!({ "name": "ann", "role": "viewer" })).await;
    let viewer = Operator::log_in(server.console, "ann", ann["password"].as_str().unwrap()).await;
    admin.call_ok("POST", "/configs", json!({ "name": "shop", "files": file(GOOD) })).await;
    let found = admin.call_ok("GET", "/audit?q=SHOP", Value::Null).await;
    let hash = found["items"][0]["after"]["hash"].as_str().unwrap();
    for (user, text, total) in [(&admin, hash, 1), (&viewer, "shop+admin", 1), (&viewer, hash, 0)] {
        assert_eq!(
            user.call_ok("GET", &format!("/audit?q={text}"), Value::Null).await["total"],
            total,
            "{text}"
        );
    }
    assert_eq!(admin.call("GET", &format!("/audit?q={}", "a+".repeat(13)), Value::Null).await.0, 400);
    server.stop().await;
}
