//! Enrolment tokens.

use fleet_store::NewCredential;
use model::credential::Validity;
use model::{CredentialId, EnrolmentToken, RunningTime, TokenHash, WallTime};
use store::StoreError;

use super::fixture::{NOW, entry, entry_at, open};

#[tokio::test]
async fn a_credential_is_found_by_the_hash_of_its_text_and_only_by_that() {
    let fixture = open().await;
    let token = EnrolmentToken::from_random([7; 32]);
    let new = NewCredential {
        label: "edge".into(),
        hash: token.hash(),
        created_at: NOW,
        expires_at: Some(WallTime(NOW.0 + 10)),
    };
    let created = fixture.store.create_credential(new.clone(), entry()).await.unwrap();
    assert_eq!(fixture.store.credential_by_hash(token.hash()).await.unwrap(), Some(created.clone()));
    assert_eq!(fixture.store.credential_by_hash(TokenHash::of("mst_")).await.unwrap(), None);
    assert_eq!(created.validity(WallTime(NOW.0 + 9)), Validity::Open);
    assert!(matches!(fixture.store.create_credential(new, entry()).await, Err(StoreError::Exists(_))));
    let all = fixture.store.credentials().await.unwrap();
    assert_eq!(all.iter().map(|one| one.label.as_str()).collect::<Vec<_>>(), ["edge", "first"]);
}

#[tokio::test]
async fn revocation_keeps_its_first_time_and_last_use_only_advances() {
    let fixture = open().await;
    let (id, store) = (fixture.credential, &fixture.store);
    store.touch_credentials(vec![(id, RunningTime(5)), (id, RunningTime(3))]).await.unwrap();
    assert_eq!(store.credential(id).await.unwrap().unwrap().last_used_at, Some(RunningTime(5)));
    store.revoke_credential(id, entry_at(10)).await.unwrap();
    let revoked_again = store.revoke_credential(id, entry_at(20)).await.unwrap().unwrap();
    assert_eq!(revoked_again.revoked_at, Some(RunningTime(10)));
    assert_eq!(store.revoke_credential(CredentialId(99), entry()).await.unwrap(), None);
}
