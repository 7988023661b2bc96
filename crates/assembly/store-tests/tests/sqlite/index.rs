//! Deferred attribute indexing is invisible to readers and survives a crash.

use fleet_store::{AgentQuery, Enrolment, Store};
use model::Selector;
use opamp_proto::Part;
use opamp_proto::wire::any_value::Value;
use opamp_proto::wire::{AgentDescription, AnyValue, KeyValue, Message as _};
use rusqlite::Connection;

use super::fixture::{credential, enrolment, open};

fn enrolment_with_host(store: &Store, credential: model::CredentialId, n: u32) -> Enrolment {
    let mut enrolment = enrolment(store, credential, n);
    let value = Some(AnyValue { value: Some(Value::StringValue(format!("host-{n}"))) });
    let host = KeyValue { key: "host.name".to_owned(), value };
    let description = AgentDescription { non_identifying_attributes: vec![host], ..Default::default() };
    enrolment.first.parts.set(Part::Description, Some(description.encode_to_vec().into()));
    enrolment
}

async fn matching(store: &Store, selector: &str) -> u64 {
    let query = AgentQuery { selector: Selector::parse(selector).unwrap(), ..AgentQuery::default() };
    store.list_agents(query).await.unwrap().total
}

#[tokio::test]
async fn an_agent_is_found_by_its_attributes_as_soon_as_it_is_enrolled() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());
    let credential = credential(&store, "fixture").await;
    for n in 0..20 {
        store.enrol(vec![enrolment_with_host(&store, credential, n)]).await.unwrap();
        assert_eq!(matching(&store, &format!("host.name=host-{n}")).await, 1);
        assert_eq!(matching(&store, "host.name").await, u64::from(n) + 1);
    }
}

#[tokio::test]
async fn unindexed_agents_are_indexed_at_the_next_start() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());
    let credential = credential(&store, "fixture").await;
    store.enrol((0..5).map(|n| enrolment_with_host(&store, credential, n)).collect()).await.unwrap();
    assert_eq!(matching(&store, "host.name").await, 5);
    store.close();
    drop(store);
    // Simulate a crash between enrolling the last three agents and updating the index.
    let conn = Connection::open(directory.path().join("muster.db")).unwrap();
    let watermark_count = || {
        let sql = "SELECT count(*) FROM setting WHERE name = 'unindexed_from'";
        conn.query_row(sql, [], |row| row.get::<_, i64>(0)).unwrap()
    };
    assert_eq!(watermark_count(), 0, "closed in good order");
    conn.execute_batch(
        "DELETE FROM agent_attribute WHERE value IN ('host-2', 'host-3', 'host-4');
         INSERT INTO setting (name, value) VALUES ('unindexed_from', '3');",
    )
    .unwrap();
    let store = open(directory.path());
    assert_eq!(matching(&store, "host.name").await, 5);
    assert_eq!(matching(&store, "host.name=host-4").await, 1);
    assert_eq!(watermark_count(), 0);
}

#[tokio::test]
async fn watermark_is_committed_before_an_enrolment_is_acknowledged() {
    let directory = tempfile::tempdir().unwrap();
    let store = open(directory.path());
    let credential = credential(&store, "fixture").await;
    let conn = Connection::open(directory.path().join("muster.db")).unwrap();
    // Either the index has the agent, or the watermark is set.
    for n in 0..20 {
        store.enrol(vec![enrolment_with_host(&store, credential, n)]).await.unwrap();
        let sql = "SELECT (SELECT count(*) FROM setting WHERE name = 'unindexed_from')
                   + (SELECT count(*) FROM agent_attribute WHERE value = ?1)";
        let known = conn.query_row(sql, [format!("host-{n}")], |row| row.get::<_, i64>(0)).unwrap();
        assert!(known > 0, "agent {n}");
    }
}

#[tokio::test]
async fn labels_from_before_schema_25_put_their_agents_in_a_scope() {
    let directory = tempfile::tempdir().unwrap();
    let conn = Connection::open(directory.path().join("muster.db")).unwrap();
    conn.execute_batch(include_str!("../fixtures/schema-24.sql")).unwrap();
    conn.execute_batch("UPDATE agent_label SET uid = (SELECT uid FROM agent)").unwrap();
    drop(conn);
    let store = open(directory.path());
    for (labels, total) in [("env=prod", 1), ("service.name=otelcol", 0)] {
        let scope = Some(model::Scope::parse(&[], &[], &[labels.to_owned()], &[]).unwrap());
        let page = store.list_agents(AgentQuery { scope, ..Default::default() }).await.unwrap();
        assert_eq!(page.total, total, "{labels}");
    }
}
