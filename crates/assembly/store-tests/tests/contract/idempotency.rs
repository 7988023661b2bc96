//! Idempotency keys: one request does the work, and duplicates wait or get its response.

use model::{Role, RunningTime};
use store::idempotency::actor_key;
use store::{Claim, Expected, KeyedRequest};

use super::accounts::user;
use super::fixture::{Fixture, NOW, entry, open};

fn request(actor: &str, key: &str, hash: u8) -> KeyedRequest {
    KeyedRequest { actor: actor.into(), key: key.into(), hash: [hash; 32] }
}

/// Claims at an offset from the start. A claim is stale after 100 ms, and a key expires after 1000 ms.
async fn claim(fixture: &Fixture, request: KeyedRequest, at: i64) -> Claim {
    let time = |at: i64| RunningTime(NOW.0 + at);
    fixture.store.claim_idempotency_key(request, time(at), time(at - 1000), time(at - 100)).await.unwrap()
}

fn done() -> Claim {
    Claim::Done { status: 201, response: b"made".to_vec() }
}

#[tokio::test]
async fn first_request_runs_and_duplicates_wait_or_replay() {
    let fixture = open().await;
    let original = || request("user/1/admin", "k", 7);
    assert_eq!(claim(&fixture, original(), 0).await, Claim::Acquired);
    assert_eq!(claim(&fixture, original(), 50).await, Claim::InProgress);
    assert_eq!(claim(&fixture, request("user/1/admin", "k", 8), 50).await, Claim::Mismatch);
    assert_eq!(claim(&fixture, request("user/2/admin", "k", 8), 50).await, Claim::Acquired);
    fixture.store.store_idempotent_response(original(), 201, b"made".to_vec()).await.unwrap();
    assert_eq!(claim(&fixture, original(), 60).await, done());
    assert_eq!(claim(&fixture, request("user/1/admin", "k", 8), 60).await, Claim::Mismatch);
    assert_eq!(claim(&fixture, original(), 999).await, done());
    assert_eq!(claim(&fixture, request("user/1/admin", "k", 8), 1000).await, Claim::Acquired);
}

#[tokio::test]
async fn released_stale_or_orphaned_claims_can_be_retaken() {
    let mut fixture = open().await;
    let original = || request("user/1/admin", "k", 7);
    assert_eq!(claim(&fixture, original(), 0).await, Claim::Acquired);
    fixture.store.release_idempotency_key(original()).await.unwrap();
    assert_eq!(claim(&fixture, original(), 10).await, Claim::Acquired);
    assert_eq!(claim(&fixture, original(), 109).await, Claim::InProgress);
    assert_eq!(claim(&fixture, original(), 110).await, Claim::Acquired);
    fixture = fixture.restart(NOW);
    assert_eq!(claim(&fixture, original(), 111).await, Claim::Acquired);
    fixture.store.store_idempotent_response(original(), 201, b"made".to_vec()).await.unwrap();
    fixture = fixture.restart(NOW);
    assert_eq!(claim(&fixture, original(), 112).await, done());
}

#[tokio::test]
async fn keys_are_bounded_swept_and_deleted_with_their_user() {
    let fixture = open().await;
    for number in 0..1001 {
        let request = request("user/1/admin", &format!("k{number}"), 7);
        assert_eq!(claim(&fixture, request.clone(), number).await, Claim::Acquired);
        fixture.store.store_idempotent_response(request, 201, b"made".to_vec()).await.unwrap();
    }
    assert_eq!(claim(&fixture, request("user/1/admin", "k1000", 7), 1000).await, done());
    assert_eq!(fixture.store.sweep_idempotency_keys(RunningTime(NOW.0 + 499)).await.unwrap(), 499);
    user(&fixture.store, "admin", Role::Admin).await;
    let bob = user(&fixture.store, "bob", Role::Viewer).await;
    let bobs_request = || request(&actor_key(bob.id, None, Role::Viewer), "k", 7);
    assert_eq!(claim(&fixture, bobs_request(), 0).await, Claim::Acquired);
    fixture.store.delete_user("bob", Expected::Any, entry()).await.unwrap();
    assert_eq!(claim(&fixture, bobs_request(), 1).await, Claim::Acquired);
}
