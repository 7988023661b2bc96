//! Enrolment and credential binding.

use fleet_store::{EnrolOutcome, Enrolment, NewCredential, PresenceChange};
use model::{RunningTime, TokenHash, WallTime};

use super::fixture::{NOW, credential, entry, open, uid};

#[tokio::test]
async fn an_agent_is_bound_to_the_credential_that_enrolled_it() {
    let mut fixture = open().await;
    fixture.enrol(1, &[]).await;
    assert_eq!(fixture.enrol_write(NOW, fixture.write(1)).await, EnrolOutcome::Known);
    let first = fixture.credential;
    fixture.credential = credential(&fixture.store, "second").await;
    assert_eq!(
        fixture.enrol_write(NOW, fixture.write(1)).await,
        EnrolOutcome::BoundToOther { credential: first }
    );
    let binding = fixture.store.agent_binding(uid(1)).await.unwrap().unwrap();
    assert_eq!((binding.credential, binding.revoked), (first, false));
    assert_eq!(fixture.store.agent_binding(uid(2)).await.unwrap(), None);
}

#[tokio::test]
async fn revoked_credential_rejects_all_agents_and_releases_their_bindings() {
    let mut fixture = open().await;
    fixture.enrol(1, &[]).await;
    let first = fixture.credential;
    assert_eq!(fixture.store.revoke_credential(first, entry()).await.unwrap().unwrap().revoked_at, Some(NOW));
    assert_eq!(fixture.enrol_write(NOW, fixture.write(1)).await, EnrolOutcome::Revoked);
    assert_eq!(fixture.enrol_write(NOW, fixture.write(2)).await, EnrolOutcome::Revoked);
    fixture.credential = credential(&fixture.store, "second").await;
    assert_eq!(fixture.enrol_write(NOW, fixture.write(1)).await, EnrolOutcome::Rebound { from: first });
    assert_eq!(fixture.enrol_write(NOW, fixture.write(1)).await, EnrolOutcome::Known);
    let agent = fixture.store.get_agent(uid(1)).await.unwrap().unwrap();
    assert_eq!((agent.credential.id, agent.credential.label.as_str()), (fixture.credential, "second"));
}

#[tokio::test]
async fn expired_credential_accepts_only_its_enrolled_agents() {
    let mut fixture = open().await;
    let end = RunningTime(NOW.0 + 100);
    let new = NewCredential {
        label: "x".into(),
        hash: TokenHash::of("x"),
        created_at: NOW,
        expires_at: Some(WallTime(end.0)),
    };
    fixture.credential = fixture.store.create_credential(new, entry()).await.unwrap().id;
    fixture.enrol(1, &[]).await;
    assert_eq!(fixture.enrol_write(end, fixture.write(1)).await, EnrolOutcome::Known);
    assert_eq!(fixture.enrol_write(end, fixture.write(2)).await, EnrolOutcome::Expired);
    assert_eq!(fixture.store.agent_binding(uid(2)).await.unwrap(), None);
}

#[tokio::test]
async fn batch_has_one_outcome_per_entry_even_with_duplicates() {
    let fixture = open().await;
    let enrolment =
        |n| Enrolment { credential: fixture.credential, now: NOW, first: fixture.session(n, 1, NOW) };
    let mut batch = vec![enrolment(1), enrolment(1), enrolment(2)];
    batch.push(Enrolment { credential: model::CredentialId(999), ..enrolment(3) });
    let outcomes = fixture.store.enrol(batch).await.unwrap();
    let expected =
        [EnrolOutcome::Enrolled, EnrolOutcome::Known, EnrolOutcome::Enrolled, EnrolOutcome::NoCredential];
    assert_eq!(outcomes, expected);
    let admitted: Vec<_> = outcomes.iter().map(|outcome| outcome.is_admitted()).collect();
    assert_eq!(admitted, [true, true, true, false]);
}

#[tokio::test]
async fn concurrent_enrolments_all_succeed() {
    let fixture = open().await;
    let tasks: Vec<_> = (1..=60u8)
        .map(|n| {
            let first =
                fleet_store::AgentWrite { mark: Some(PresenceChange::Resumed), ..fixture.session(n, 1, NOW) };
            let enrolment = Enrolment { credential: fixture.credential, now: NOW, first };
            let store = fixture.store.clone();
            tokio::spawn(async move { store.enrol(vec![enrolment]).await })
        })
        .collect();
    for task in tasks {
        assert_eq!(task.await.unwrap().unwrap(), [EnrolOutcome::Enrolled]);
    }
    assert_eq!(fixture.store.agent_counts().await.unwrap().connected, 60);
    assert_eq!(fixture.store.credential(fixture.credential).await.unwrap().unwrap().agents, 60);
}

/// Calls in one transaction share its flush, which updates the index and looks for replacements.
#[tokio::test]
async fn concurrently_enrolled_agents_are_indexed_and_detected_as_replacements() {
    let fixture = open().await;
    fixture.enrol(1, &[("service.name", "otelcol"), ("host.name", "h1")]).await;
    let disconnect =
        fleet_store::AgentWrite { mark: Some(PresenceChange::Disconnected(NOW)), ..fixture.write(1) };
    fixture.store.write_agents(vec![disconnect]).await.unwrap();
    let fixture = std::sync::Arc::new(fixture);
    let tasks: Vec<_> = (1..=50u8)
        .map(|n| {
            let fixture = std::sync::Arc::clone(&fixture);
            let host = format!("h{n}");
            tokio::spawn(async move {
                let attributes = [("service.name", "otelcol"), ("host.name", host.as_str())];
                fixture.enrol(100 + n, &attributes).await;
            })
        })
        .collect();
    for task in tasks {
        task.await.unwrap();
    }
    let selector = model::Selector::parse("service.name=otelcol,host.name in (h1,h7)").unwrap();
    let query = fleet_store::AgentQuery { selector, ..fleet_store::AgentQuery::default() };
    let found: Vec<_> =
        fixture.store.list_agents(query).await.unwrap().items.iter().map(|agent| agent.uid).collect();
    assert_eq!(found.len(), 2);
    assert!(found.contains(&uid(101)) && found.contains(&uid(107)));
    let old = fixture.store.get_agent(uid(1)).await.unwrap().unwrap();
    assert_eq!(old.summary.replaced_by, Some(uid(101)));
}

#[tokio::test]
async fn a_token_gives_its_agents_labels_and_its_own_expiry() {
    let mut fixture = open().await;
    fixture.enrol(1, &[("service.name", "a")]).await;
    let labels = model::Labels::from([("region".to_owned(), "eu".to_owned())]);
    let expiry = Some(std::time::Duration::from_millis(100));
    let defaults = model::credential::AgentDefaults { labels: labels.clone(), expiry };
    let new =
        NewCredential { label: "x".into(), hash: TokenHash::of("x"), created_at: NOW, expires_at: None };
    let token = fixture.store.create_credential_with(new, defaults.clone(), entry()).await.unwrap();
    assert_eq!(token.defaults, defaults);
    fixture.credential = token.id;
    for n in 2..=4 {
        fixture.enrol(n, &[("service.name", "a")]).await;
    }
    let store = &fixture.store;
    assert_eq!(store.labels_of(vec![uid(2)]).await.unwrap(), [(uid(2), labels)]);
    let selector = model::Selector::parse("region=eu").unwrap();
    assert_eq!(store.target_agents(selector, None, true).await.unwrap(), [uid(2), uid(3), uid(4)]);
    assert_eq!(store.agents_of_token(token.id, "a".into()).await.unwrap().len(), 3);

    let disconnect = |(n, at)| fleet_store::AgentWrite {
        mark: Some(PresenceChange::Disconnected(RunningTime(at))),
        ..fixture.write(n)
    };
    store.write_agents([(1, 10), (2, 10), (3, 500)].map(disconnect).to_vec()).await.unwrap();
    let expire = |since, now| store.expire_ephemeral_agents((RunningTime(since), RunningTime(now)), 10);
    assert_eq!(expire(150, 200).await.unwrap(), [], "the server has only just started");
    assert_eq!(expire(0, 200).await.unwrap(), [uid(2)]);
    assert_eq!(store.expire_agents(NOW, 10).await.unwrap(), [uid(1)]);
    let forget = |before| store.forget_agents(vec![uid(3), uid(4)], RunningTime(before), Some(entry()));
    assert_eq!(forget(500).await.unwrap(), []);
    assert_eq!(forget(i64::MAX).await.unwrap(), [uid(3)]);
}
