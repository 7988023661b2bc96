//! Batches and large selections, which use different code paths from single-agent calls.

use fleet_model::ConnectionState;
use fleet_model::trust::{Origin, Presented};
use fleet_store::trust::Applicant;
use fleet_store::{AgentQuery, AgentWrite, EnrolOutcome, Enrolment};
use model::{Attribute, Selector, WallTime};
use opamp_proto::{InstanceUid, Part};

use super::fixture::{Fixture, NOW, description, health, open, uid, with_part};

fn enrolment(fixture: &Fixture, n: u16) -> Enrolment {
    let mut bytes = [0xb0; 16];
    bytes[14..].copy_from_slice(&n.to_be_bytes());
    let attributes = [("service.name", format!("{n:04}")), ("mod", (n % 4).to_string())];
    let attributes = attributes.map(|(key, value)| Attribute::new(key, value.as_str().into()));
    let first = with_part(fixture.session(0, 1, NOW), Part::Description, &description(attributes.into()));
    let first = AgentWrite { uid: InstanceUid::try_from_slice(&bytes).unwrap(), ..first };
    Enrolment { credential: fixture.credential, now: NOW, first }
}

#[tokio::test]
async fn an_agent_that_is_admitted_twice_in_one_group_is_enrolled_once() {
    let fixture = open().await;
    let admissions = (0..60).map(|n| {
        let presented = Presented::Shared(Origin::Token);
        let (enrolment, require_approval) = (enrolment(&fixture, n / 2), n >= 30);
        fixture.store.admit(Applicant { enrolment, presented, renamed: false, require_approval })
    });
    for (n, admitted) in futures_util::future::join_all(admissions).await.into_iter().enumerate() {
        let (outcome, record) = admitted.unwrap().unwrap();
        assert_eq!(outcome, if n % 2 == 0 { EnrolOutcome::Enrolled } else { EnrolOutcome::Known }, "{n}");
        assert_eq!(record.is_some(), n >= 30);
    }
    assert_eq!(fixture.store.trust_counts(WallTime(NOW.0)).await.unwrap().pending, 15);
}

#[tokio::test]
async fn a_change_that_is_undone_in_the_same_batch_leaves_the_first_value() {
    let fixture = open().await;
    fixture.enrol(1, &[]).await;
    let status = |text| with_part(fixture.write(1), Part::Health, &health(true, text));
    fixture.store.write_agents(vec![status("a")]).await.unwrap();
    assert_eq!(fixture.store.write_agents(vec![status("b"), status("a")]).await.unwrap().written, 2);
    assert_eq!(fixture.store.get_agent(uid(1)).await.unwrap().unwrap().summary.health_status, "a");
}

#[tokio::test]
async fn selections_too_large_for_lookups_are_counted_and_paged() {
    let fixture = open().await;
    fixture.store.enrol((0..3000).map(|n| enrolment(&fixture, n)).collect()).await.unwrap();
    for (selector, total, second_page) in [
        ("mod in (1,2,3)", 2250, ["0003", "0005"]),
        ("mod!=1", 2250, ["0003", "0004"]),
        ("mod=1", 750, ["0009", "0013"]),
    ] {
        // A filter that every agent passes forces a table scan.
        for state in [None, Some(ConnectionState::Connected)] {
            let selector = Selector::parse(selector).unwrap();
            let query = AgentQuery { selector, state, limit: 2, ..AgentQuery::default() };
            let cursor = fixture.store.list_agents(query.clone()).await.unwrap().next;
            let page = fixture.store.list_agents(AgentQuery { cursor, ..query.clone() }).await.unwrap();
            let names: Vec<_> = page.items.iter().map(|agent| agent.facts.name.as_str()).collect();
            assert_eq!((page.total, names), (total, second_page.to_vec()), "{query:?}");
        }
    }
}
