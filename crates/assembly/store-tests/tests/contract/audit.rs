//! The audit log has one entry per change, and none for failed changes or no-ops.

use fleet_store::Store;
use model::{Role, TokenHash};
use serde_json::json;
use store::{Actor, ActorKind, AuditEntry, AuditOrder, AuditQuery, AuditRecord, Expected, UserChange};

use super::accounts::user;
use super::fixture::{NOW, entry_at, open};

fn entry(at: i64, name: &str, action: &'static str, object: &str) -> AuditEntry {
    let actor = Actor { kind: ActorKind::User, name: name.into() };
    AuditEntry { actor, address: "192.0.2.1".into(), action, object: object.into(), ..entry_at(at) }
}

async fn newest(store: &Store, query: AuditQuery) -> Vec<AuditRecord> {
    store.audit(query, AuditOrder::NewestBefore(i64::MAX), 100).await.unwrap()
}

#[tokio::test]
async fn a_change_and_its_entry_are_written_together_or_not_at_all() {
    let fixture = open().await;
    let store = &fixture.store;
    user(store, "admin", Role::Admin).await;
    let before = newest(store, AuditQuery::default()).await.len();
    let change = UserChange { password_hash: Some("$secret".into()), ..UserChange::default() };
    let audit_entry = entry(5, "eve", "user.change", "user/admin");
    store.change_user("admin", change, Expected::Any, audit_entry.clone()).await.unwrap();
    let disable = UserChange { disabled: Some(true), ..UserChange::default() };
    store.change_user("admin", disable, Expected::Any, audit_entry.clone()).await.unwrap_err();
    store.delete_session(TokenHash::of("no such session"), audit_entry).await.unwrap();
    let log = newest(store, AuditQuery::default()).await;
    assert_eq!(log.len(), before + 1);
    let AuditRecord { id: _, at, actor_kind, actor, address, action, object, before, after } = log[0].clone();
    assert_eq!(
        (at.0, actor_kind.as_str(), actor.as_str(), address.as_str()),
        (5, "user", "eve", "192.0.2.1")
    );
    assert_eq!((action.as_str(), object.as_str()), ("user.change", "user/admin"));
    assert_eq!(before, Some(json!({ "role": "admin", "disabled": false })));
    assert_eq!(after, Some(json!({ "role": "admin", "disabled": false, "password": "changed" })));
    assert!(!format!("{log:?}").contains("$secret"));
}

#[tokio::test]
async fn log_is_filtered_by_actor_action_object_and_time_in_both_orders() {
    let fixture = open().await;
    let store = &fixture.store;
    let start = newest(store, AuditQuery::default()).await[0].id;
    for (at, actor, action, object) in [
        (1, "ann", "user.create", "user/u1"),
        (2, "bob", "user.create", "user/u2"),
        (3, "ann", "userland.create", "userland"),
        (4, "ann", "user", "user"),
    ] {
        let new = store::NewUser {
            scope: None,
            name: format!("u{at}"),
            role: Role::Admin,
            password_hash: String::new(),
            created_at: NOW,
        };
        store.create_user(new, entry(at, actor, action, object)).await.unwrap();
    }
    let some = |text: &str| Some(text.to_owned());
    let all = AuditQuery::default;
    for (query, expected) in [
        (AuditQuery { actor: some("ann"), ..all() }, vec![4, 3, 1]),
        (AuditQuery { action: some("user"), ..all() }, vec![4, 2, 1]),
        (AuditQuery { action: some("user.create"), ..all() }, vec![2, 1]),
        (AuditQuery { object: some("user"), ..all() }, vec![4, 2, 1]),
        (AuditQuery { object: some("user/u2"), ..all() }, vec![2]),
        (AuditQuery { until: Some(model::RunningTime(4)), ..all() }, vec![3, 2, 1]),
        (AuditQuery { since: Some(model::RunningTime(3)), actor: some("ann"), ..all() }, vec![4, 3]),
    ] {
        let found = newest(store, query.clone()).await;
        let found: Vec<_> = found.iter().map(|record| record.at.0).filter(|at| *at < 9).collect();
        assert_eq!(found, expected, "{query:?}");
        let counted = store.audit_count(query.clone()).await.unwrap();
        assert!(counted >= expected.len() as u64, "{query:?}");
    }
    let forward = store.audit(all(), AuditOrder::OldestAfter(start), 2).await.unwrap();
    assert_eq!(forward.iter().map(|record| record.at.0).collect::<Vec<_>>(), [1, 2]);
    let page = store.audit(all(), AuditOrder::NewestBefore(forward[1].id), 1).await.unwrap();
    assert_eq!(page[0].id, forward[0].id);
}

#[tokio::test]
async fn search_matches_all_words_literally_and_skips_masked_details() {
    let fixture = open().await;
    for (at, action, object, after) in [
        (1, "project.deploy", "project/shop", json!({ "message": "It's 100% Faster" })),
        (2, "deployment.done", "deployment/1", json!({ "project": "shop" })),
        (3, "agent.forget", "agent/01010101-0101-0101-0101-010101010101", json!({})),
    ] {
        fixture.store.record_action(entry(at, "Ann", action, object).with(None, Some(after))).await.unwrap();
    }
    for (text, masked, expected) in [
        ("SHOP ann", &[][..], &[2, 1][..]),
        ("shop faster it's", &[], &[1]),
        ("%", &[], &[1]),
        ("s_op", &[], &[]),
        ("finished|deployment.done|project", &[], &[2]),
        ("shop", &["message"], &[2, 1]),
        ("faster", &["message"], &[]),
    ] {
        let words = text.split(' ').map(str::to_owned).collect();
        let query = AuditQuery { words, masked, ..AuditQuery::default() };
        let found: Vec<_> = newest(&fixture.store, query.clone()).await.iter().map(|it| it.at.0).collect();
        assert_eq!(found, expected, "{text}");
        assert_eq!(fixture.store.audit_count(query).await.unwrap(), expected.len() as u64, "{text}");
    }
}
