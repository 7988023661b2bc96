//! The routes that list and answer holds: roles, scopes, reviewed effects, the audit log and the alert.

use model::alert::Rule;
use serde_json::{Value, json};
use testkit::Operator;

use crate::agreement::views_agree;
use crate::fixture::{PASSWORD, TestServer, simulate};
use crate::history::{RELEASE, holds, restore};

#[tokio::test]
async fn only_an_admin_who_saw_its_effects_releases_the_history_hold_and_that_ends_its_alert() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(&dir.path().join("data")).await;
    let (server, admin) = restore(server, dir.path(), |raw| raw).await;
    views_agree(&server, &admin, Rule::ChangeHeld, "history:server", &[]).await;
    let answer = json!({ "effects": holds(&admin).await[0]["effects"] });

    for (name, scope, visible, status) in
        [("all", Value::Null, 1, 403), ("team", json!({ "projects": ["a"] }), 1, 403)]
    {
        let new = json!({ "name": name, "role": "operator", "password": PASSWORD, "scope": scope });
        admin.call_ok("POST", "/users", new).await;
        let user = Operator::log_in(server.console, name, PASSWORD).await;
        assert_eq!(holds(&user).await.len(), visible, "{name}");
        assert_eq!(user.call("POST", RELEASE, answer.clone()).await.0, status, "{name}");
    }
    assert_eq!(admin.call("POST", RELEASE, json!({ "effects": [answer["effects"][0]] })).await.0, 409);
    assert_eq!(admin.call("POST", "/holds/history:server/discard", answer.clone()).await.0, 409);
    assert_eq!(holds(&admin).await.len(), 1);

    admin.call_ok("POST", RELEASE, answer.clone()).await;
    assert_eq!(admin.call("POST", RELEASE, answer.clone()).await.0, 404);
    let audit = admin.call_ok("GET", "/audit?action=hold.release", Value::Null).await;
    assert_eq!(audit["items"][0]["before"]["effects"], answer["effects"], "{audit}");
    admin.poll_until("the end of the alert", "/alerts", |it| it["items"] == json!([])).await;
    server.stop().await;
}
