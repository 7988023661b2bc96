//! API token permissions and invalidation.

use fleet_store::Store;
use model::{ApiToken, Role, RunningTime, TokenHash, WallTime};
use store::{Expected, NewApiToken, StoreError, UserChange};

use super::accounts::user;
use super::fixture::{NOW, entry, entry_at, open};

fn new(label: &str, role: Role, owner: &str) -> NewApiToken {
    let hash = TokenHash::of(label);
    NewApiToken {
        label: label.into(),
        role,
        scope: None,
        owner: owner.into(),
        hash,
        created_at: NOW,
        expires_at: None,
    }
}

async fn create_token(store: &Store, label: &str, role: Role, owner: &str) -> ApiToken {
    store.create_api_token(new(label, role, owner), entry()).await.unwrap()
}

async fn effective_role(store: &Store, label: &str) -> Option<Role> {
    store.api_access(TokenHash::of(label), WallTime(NOW.0)).await.unwrap().map(|access| access.role)
}

#[tokio::test]
async fn token_role_never_exceeds_its_owners() {
    let fixture = open().await;
    let store = &fixture.store;
    user(store, "admin", Role::Admin).await;
    user(store, "bob", Role::Operator).await;
    create_token(store, "look", Role::Viewer, "bob").await;
    create_token(store, "work", Role::Operator, "bob").await;
    assert_eq!(
        (effective_role(store, "look").await, effective_role(store, "work").await),
        (Some(Role::Viewer), Some(Role::Operator))
    );
    let demote = UserChange { role: Some(Role::Viewer), ..UserChange::default() };
    store.change_user("bob", demote, Expected::Any, entry()).await.unwrap();
    assert_eq!(effective_role(store, "work").await, Some(Role::Viewer));
    assert_eq!(effective_role(store, "unknown").await, None);
    let unknown_owner = store.create_api_token(new("x", Role::Viewer, "nobody"), entry()).await;
    assert!(matches!(unknown_owner, Err(StoreError::Missing(_))));
}

#[tokio::test]
async fn token_is_invalid_when_revoked_expired_or_its_owner_is_disabled_or_deleted() {
    let fixture = open().await;
    let store = &fixture.store;
    user(store, "admin", Role::Admin).await;
    user(store, "bob", Role::Operator).await;
    let short = NewApiToken { expires_at: Some(WallTime(NOW.0 + 1)), ..new("short", Role::Viewer, "bob") };
    store.create_api_token(short, entry()).await.unwrap();
    assert_eq!(effective_role(store, "short").await, Some(Role::Viewer));
    let later = store.api_access(TokenHash::of("short"), WallTime(NOW.0 + 1)).await.unwrap();
    assert_eq!(later, None);

    let token = create_token(store, "a", Role::Viewer, "bob").await;
    let revoked = store.revoke_api_token(token.id, entry_at(7)).await.unwrap().unwrap();
    assert_eq!(revoked.revoked_at, Some(RunningTime(7)));
    let again = store.revoke_api_token(token.id, entry_at(8)).await.unwrap().unwrap();
    assert_eq!(again.revoked_at, Some(RunningTime(7)));
    assert_eq!(effective_role(store, "a").await, None);

    create_token(store, "b", Role::Viewer, "bob").await;
    let disable = |disabled| UserChange { disabled: Some(disabled), ..UserChange::default() };
    store.change_user("bob", disable(true), Expected::Any, entry()).await.unwrap();
    assert_eq!(effective_role(store, "b").await, None);
    store.change_user("bob", disable(false), Expected::Any, entry()).await.unwrap();
    assert_eq!(effective_role(store, "b").await, Some(Role::Viewer));
    store.delete_user("bob", Expected::Any, entry()).await.unwrap();
    // A user who gets the name later does not inherit the tokens.
    user(store, "bob", Role::Admin).await;
    assert_eq!(effective_role(store, "b").await, None);
    let listed: Vec<_> = store.api_tokens(Some("bob".into())).await.unwrap();
    assert_eq!(listed.iter().map(|token| token.label.as_str()).collect::<Vec<_>>(), ["b", "a", "short"]);
    assert!(store.api_tokens(Some("admin".into())).await.unwrap().is_empty());
}

#[tokio::test]
async fn use_is_recorded_at_most_once_a_minute() {
    let fixture = open().await;
    let store = &fixture.store;
    user(store, "admin", Role::Admin).await;
    let id = create_token(store, "a", Role::Viewer, "admin").await.id;
    for (at, recorded) in [(1_000_000, 1_000_000), (1_059_999, 1_000_000), (1_060_000, 1_060_000)] {
        store.touch_api_token(id, RunningTime(at)).await.unwrap();
        let token = store.api_token(id).await.unwrap().unwrap();
        assert_eq!(token.last_used_at, Some(RunningTime(recorded)));
    }
}
