//! Hosts: single-use joins, token rotation overlap and increasing generations.

use host_proto::id::HostId;
use host_proto::inventory::Inventory;
use host_proto::message::Facts;
use host_proto::server::Ratchet;
use hosting_model::hosting::JoinTokenState;
use hosting_store::{HostSession, JoinAttempt, JoinOutcome, NewJoinToken, RemovalGuard, Store};
use model::{RunningTime, TokenHash, WallTime};
use store::audit::AuditEntry;

use super::fixture::open;

fn entry() -> AuditEntry {
    AuditEntry::system(RunningTime(1), "host.test", "host/x")
}

fn id(number: u8) -> HostId {
    HostId::generate(1, [number; 10])
}

async fn create_token(store: &Store, text: &str) {
    let new = NewJoinToken {
        sha256: TokenHash::of(text),
        host_name: String::new(),
        for_host: None,
        created_by: "admin".to_owned(),
        created_at: RunningTime(0),
        expires_at: WallTime(1000),
    };
    store.create_join_token(new, entry()).await.unwrap();
}

fn attempt(token: &str, machine: &str, number: u8) -> JoinAttempt {
    JoinAttempt {
        token: TokenHash::of(token),
        machine_id: machine.to_owned(),
        instance_id: format!("i-{machine}"),
        wg_public_key: format!("k-{machine}"),
        facts: Facts::default(),
        agent_version: "0.1.0".to_owned(),
        requested_name: "web".to_owned(),
        new_id: id(number),
        previous: None,
        may_take_over: false,
        host_token: TokenHash::of(&format!("host-{number}")),
        mesh: "10.98.0.0/29".parse().unwrap(),
        now: RunningTime(10),
    }
}

#[tokio::test]
async fn join_3_token_joins_one_host_and_join_7_another_machine_is_a_duplicate() {
    let fixture = open().await;
    create_token(&fixture.hosting, "t").await;
    let JoinOutcome::Host { host, is_retry: false } =
        fixture.hosting.join(attempt("t", "m1", 1), entry()).await.unwrap()
    else {
        panic!("did not join")
    };
    assert_eq!((host.id.clone(), host.name.as_str()), (id(1), "web"));
    let second = fixture.hosting.join(attempt("t", "m2", 2), entry()).await.unwrap();
    assert_eq!(second, JoinOutcome::Duplicate(id(1)));
    // Another agent on the same machine is rejected too, and the first one's token stays valid.
    let mut other = attempt("t", "m1", 2);
    other.instance_id = "another".to_owned();
    assert_eq!(fixture.hosting.join(other, entry()).await.unwrap(), JoinOutcome::Duplicate(id(1)));
    let authenticated =
        fixture.hosting.host_of_token(TokenHash::of("host-1"), RunningTime(11)).await.unwrap();
    assert!(authenticated.is_some_and(|link| link.host.instance_id == "i-m1"));
    assert_eq!(fixture.hosting.hosts().await.unwrap().len(), 1);
    let tokens = fixture.hosting.join_tokens(10).await.unwrap();
    assert_eq!(tokens[0].state(WallTime(11)), JoinTokenState::Used);
}

#[tokio::test]
async fn join_8_retried_join_issues_a_new_host_token_and_revokes_the_first() {
    let fixture = open().await;
    create_token(&fixture.hosting, "t").await;
    fixture.hosting.join(attempt("t", "m1", 1), entry()).await.unwrap();
    let mut retry = attempt("t", "m1", 2);
    retry.now = RunningTime(20);
    let JoinOutcome::Host { host, is_retry: true } =
        fixture.hosting.join(retry.clone(), entry()).await.unwrap()
    else {
        panic!("did not join again")
    };
    assert_eq!(host.id, id(1));
    let now = RunningTime(21);
    assert!(fixture.hosting.host_of_token(TokenHash::of("host-1"), now).await.unwrap().is_none());
    assert!(fixture.hosting.host_of_token(TokenHash::of("host-2"), now).await.unwrap().is_some());
    retry.now = RunningTime(1000);
    assert_eq!(fixture.hosting.join(retry, entry()).await.unwrap(), JoinOutcome::Expired);
}

#[tokio::test]
async fn join_9_revoked_or_expired_tokens_and_existing_hosts_cannot_join() {
    let fixture = open().await;
    for text in ["a", "b", "c"] {
        create_token(&fixture.hosting, text).await;
    }
    fixture.hosting.join(attempt("a", "m1", 1), entry()).await.unwrap();
    assert_eq!(
        fixture.hosting.join(attempt("b", "m1", 2), entry()).await.unwrap(),
        JoinOutcome::Duplicate(id(1))
    );
    let newest = fixture.hosting.join_tokens(1).await.unwrap().remove(0);
    fixture.hosting.revoke_join_token(newest.id, RunningTime(5), entry()).await.unwrap();
    assert_eq!(fixture.hosting.join(attempt("c", "m2", 3), entry()).await.unwrap(), JoinOutcome::Invalid);
    let mut late = attempt("b", "m2", 3);
    late.now = RunningTime(1000);
    assert_eq!(fixture.hosting.join(late, entry()).await.unwrap(), JoinOutcome::Expired);
    assert_eq!(fixture.hosting.join(attempt("no", "m2", 3), entry()).await.unwrap(), JoinOutcome::Invalid);
}

#[tokio::test]
async fn join_9_used_token_of_a_removed_host_is_invalid() {
    let fixture = open().await;
    create_token(&fixture.hosting, "t").await;
    fixture.hosting.join(attempt("t", "m1", 1), entry()).await.unwrap();
    fixture.hosting.remove_host(id(1), RemovalGuard::AnyResource, entry()).await.unwrap();
    for machine in ["m1", "m2"] {
        assert_eq!(
            fixture.hosting.join(attempt("t", machine, 2), entry()).await.unwrap(),
            JoinOutcome::Invalid
        );
    }
    assert!(fixture.hosting.hosts().await.unwrap().is_empty());
}

#[tokio::test]
async fn token_2_the_old_token_works_until_its_grace_is_over() {
    let fixture = open().await;
    create_token(&fixture.hosting, "t").await;
    fixture.hosting.join(attempt("t", "m1", 1), entry()).await.unwrap();
    let (old, new) = (TokenHash::of("host-1"), TokenHash::of("new"));
    fixture.hosting.offer_host_token(id(1), new, RunningTime(50)).await.unwrap();
    let authenticated = |token, now| fixture.hosting.host_of_token(token, RunningTime(now));
    assert!(authenticated(old, 1_000_000).await.unwrap().is_some(), "not confirmed: the old one stays");
    assert!(
        authenticated(new, 60).await.unwrap().is_some(),
        "a crash before the confirmation leaves a token that works"
    );
    assert!(
        fixture.hosting.confirm_host_token(id(1), new, RunningTime(60), RunningTime(600_060)).await.unwrap()
    );
    assert!(authenticated(old, 600_059).await.unwrap().is_some());
    assert!(authenticated(old, 600_060).await.unwrap().is_none());
    assert!(authenticated(new, 600_060).await.unwrap().is_some());
    assert!(!fixture.hosting.confirm_host_token(id(1), new, RunningTime(61), RunningTime(61)).await.unwrap());
    assert!(authenticated(old, 62).await.unwrap().is_some(), "a second confirmation shortens nothing");
}

#[tokio::test]
async fn state_13_generation_exceeds_all_earlier_ones_and_the_hosts_own() {
    let fixture = open().await;
    create_token(&fixture.hosting, "t").await;
    fixture.hosting.join(attempt("t", "m1", 1), entry()).await.unwrap();
    assert_eq!(fixture.hosting.raise_generation(id(1), 0).await.unwrap(), 1);
    assert_eq!(fixture.hosting.raise_generation(id(1), 41).await.unwrap(), 42);
    assert_eq!(fixture.hosting.raise_generation(id(1), 3).await.unwrap(), 43);
}

#[tokio::test]
async fn session_stores_its_secret_and_the_hosts_facts() {
    let fixture = open().await;
    create_token(&fixture.hosting, "t").await;
    fixture.hosting.join(attempt("t", "m1", 1), entry()).await.unwrap();
    let session = HostSession {
        host_id: id(1),
        boot_id: "b1".to_owned(),
        ratchet: Ratchet { newest: Some("s2".to_owned()), before: Some("s1".to_owned()) },
        facts: Facts { hostname: "h".to_owned(), ..Facts::default() },
        agent_version: "0.2.0".to_owned(),
        at: RunningTime(77),
    };
    fixture.hosting.host_connected(session).await.unwrap();
    let link =
        fixture.hosting.host_of_token(TokenHash::of("host-1"), RunningTime(78)).await.unwrap().unwrap();
    assert_eq!((link.boot_id.as_str(), link.ratchet.newest.as_deref()), ("b1", Some("s2")));
    assert_eq!((link.host.facts.hostname.as_str(), link.host.last_seen), ("h", Some(RunningTime(77))));
}

#[tokio::test]
async fn an_inventory_is_replaced_pruned_and_forgotten() {
    let fixture = open().await;
    create_token(&fixture.hosting, "one").await;
    fixture.hosting.join(attempt("one", "one", 1), entry()).await.unwrap();
    let inventory_of = |names: &[&str]| Inventory {
        volumes: names.iter().map(|it| (*it).to_owned()).collect(),
        ..Inventory::default()
    };
    let stored = async || fixture.hosting.host_loads(None, false).await.unwrap().remove(0).inventory;
    for (host, names) in [(1, ["a", "b"]), (1, ["b", "c"]), (9, ["of", "nobody"])] {
        fixture.hosting.put_inventory(id(host), Some(&inventory_of(&names))).await.unwrap();
    }
    fixture.hosting.forget_volumes(id(1), vec!["b".to_owned()]).await.unwrap();
    assert_eq!(stored().await, Some(inventory_of(&["c"])));
    fixture.hosting.put_inventory(id(1), None).await.unwrap();
    assert_eq!(stored().await, None);
}

#[tokio::test]
async fn host_loads_returns_only_the_requested_hosts() {
    let fixture = open().await;
    for (text, number) in [("one", 1), ("two", 2)] {
        create_token(&fixture.hosting, text).await;
        let joined = fixture.hosting.join(attempt(text, text, number), entry()).await.unwrap();
        assert!(matches!(joined, JoinOutcome::Host { is_retry: false, .. }), "{joined:?}");
    }
    let cases = [
        (None, vec![id(1), id(2)]),
        (Some(vec![id(2)]), vec![id(2)]),
        (Some(vec![id(2), id(3)]), vec![id(2)]),
        (Some(Vec::new()), Vec::new()),
    ];
    for (host_ids, expected) in cases {
        for ports in [false, true] {
            let loads = fixture.hosting.host_loads(host_ids.clone(), ports).await.unwrap();
            let mut found: Vec<HostId> = loads.iter().map(|load| load.host.id.clone()).collect();
            found.sort();
            assert_eq!(found, expected, "{host_ids:?}");
            assert!(loads.iter().all(|load| load.replicas == 0 && load.ports.is_empty()));
            assert!(loads.iter().all(|load| load.networks.is_empty()));
        }
    }
}
