//! An agent that restarts with another `instance_uid` is recorded as a replacement, not as a duplicate.

use fleet_store::{AgentCounts, AgentQuery, AgentWrite, EnrolOutcome, PresenceChange, Replaced};
use model::RunningTime;
use opamp_proto::{InstanceUid, Part};

use super::fixture::{Fixture, NOW, description, entry, open, text, uid, with_part};

const SAME_HOST: &[(&str, &str)] = &[("service.name", "otelcol"), ("host.name", "h1")];

async fn disconnect(fixture: &Fixture, n: u8) -> Vec<Replaced> {
    let write = AgentWrite { mark: Some(PresenceChange::Disconnected(NOW)), ..fixture.write(n) };
    fixture.store.write_agents(vec![write]).await.unwrap().replaced
}

/// Returns agent `n`'s successor and predecessor.
async fn links(fixture: &Fixture, n: u8) -> (Option<InstanceUid>, Option<InstanceUid>) {
    let summary = fixture.store.get_agent(uid(n)).await.unwrap().unwrap().summary;
    (summary.replaced_by, summary.replaces)
}

async fn listed(fixture: &Fixture, include_replaced: bool) -> usize {
    fixture
        .store
        .list_agents(AgentQuery { include_replaced, ..AgentQuery::default() })
        .await
        .unwrap()
        .items
        .len()
}

#[tokio::test]
async fn the_same_service_on_the_same_host_replaces_a_disconnected_agent() {
    let fixture = open().await;
    fixture.enrol(1, SAME_HOST).await;
    disconnect(&fixture, 1).await;
    fixture.enrol(2, SAME_HOST).await;
    assert_eq!(links(&fixture, 1).await, (Some(uid(2)), None));
    assert_eq!(links(&fixture, 2).await, (None, Some(uid(1))));
    assert_eq!((listed(&fixture, false).await, listed(&fixture, true).await), (1, 2));
    let counts = fixture.store.agent_counts().await.unwrap();
    assert_eq!(counts, AgentCounts { connected: 1, total: 1, replaced: 1, ..AgentCounts::default() });
}

#[tokio::test]
async fn a_connected_agent_is_never_replaced() {
    let fixture = open().await;
    fixture.enrol(1, SAME_HOST).await;
    fixture.enrol(2, SAME_HOST).await;
    assert_eq!(links(&fixture, 1).await, (None, None));
}

#[tokio::test]
async fn old_connection_may_close_after_the_new_agent_enrols() {
    let fixture = open().await;
    fixture.enrol(1, &[("service.instance.id", "i"), ("host.name", "a")]).await;
    fixture.enrol(2, &[("service.instance.id", "i"), ("host.name", "b")]).await;
    assert_eq!(disconnect(&fixture, 1).await, [Replaced { old: uid(1), new: uid(2) }]);
    assert_eq!(links(&fixture, 1).await, (Some(uid(2)), None));
}

#[tokio::test]
async fn agent_seen_alongside_the_new_one_is_not_replaced() {
    let fixture = open().await;
    fixture.enrol(1, SAME_HOST).await;
    fixture.enrol(2, SAME_HOST).await;
    let mut write = AgentWrite { mark: Some(PresenceChange::Disconnected(NOW)), ..fixture.write(1) };
    write.last_seen = RunningTime(NOW.0 + 1);
    assert_eq!(fixture.store.write_agents(vec![write]).await.unwrap().replaced, []);
}

#[tokio::test]
async fn agents_of_a_server_that_crashed_can_be_replaced() {
    let fixture = open().await;
    fixture.enrol(1, SAME_HOST).await;
    let fixture = fixture.restart(RunningTime(NOW.0 + 5));
    fixture.enrol(2, SAME_HOST).await;
    assert_eq!(links(&fixture, 2).await, (None, Some(uid(1))));
}

#[tokio::test]
async fn each_start_replaces_the_one_before_it() {
    let fixture = open().await;
    for n in 1..=3 {
        fixture.enrol(n, SAME_HOST).await;
        disconnect(&fixture, n).await;
    }
    assert_eq!(links(&fixture, 1).await, (Some(uid(2)), None));
    assert_eq!(links(&fixture, 2).await, (Some(uid(3)), Some(uid(1))));
    assert_eq!(links(&fixture, 3).await, (None, Some(uid(2))));
}

#[tokio::test]
async fn the_description_may_come_after_the_first_message() {
    let fixture = open().await;
    fixture.enrol(1, SAME_HOST).await;
    disconnect(&fixture, 1).await;
    assert_eq!(fixture.enrol_write(NOW, fixture.session(2, 1, NOW)).await, EnrolOutcome::Enrolled);
    let attributes = SAME_HOST.iter().map(|(key, value)| model::Attribute::new(*key, text(value))).collect();
    let write = with_part(fixture.write(2), Part::Description, &description(attributes));
    let report = fixture.store.write_agents(vec![write]).await.unwrap();
    assert_eq!(report.replaced, [Replaced { old: uid(1), new: uid(2) }]);
}

#[tokio::test]
async fn reconnecting_or_forgetting_an_agent_clears_its_replacement_link() {
    let fixture = open().await;
    fixture.enrol(1, SAME_HOST).await;
    disconnect(&fixture, 1).await;
    fixture.enrol(2, SAME_HOST).await;
    fixture.store.write_agents(vec![fixture.session(1, 2, RunningTime(NOW.0 + 1))]).await.unwrap();
    assert_eq!(links(&fixture, 1).await, (None, None));
    assert_eq!(links(&fixture, 2).await, (None, None));
    disconnect(&fixture, 2).await;
    fixture.enrol(3, SAME_HOST).await;
    assert_eq!(links(&fixture, 3).await, (None, Some(uid(2))));
    fixture.store.forget_agent(uid(2), entry()).await.unwrap();
    assert_eq!(links(&fixture, 3).await, (None, None));
}

#[tokio::test]
async fn different_host_or_service_is_not_a_replacement() {
    let fixture = open().await;
    fixture.enrol(1, SAME_HOST).await;
    disconnect(&fixture, 1).await;
    fixture.enrol(2, &[("service.name", "otelcol"), ("host.name", "h2")]).await;
    fixture.enrol(3, &[("service.name", "other"), ("host.name", "h1")]).await;
    fixture.enrol(4, &[("host.name", "h1")]).await;
    assert_eq!(links(&fixture, 1).await, (None, None));
}
