//! Tests for one instance_uid on two connections: a reconnect, or two agents.

use std::time::Duration;

use opamp_proto::InstanceUid;
use opamp_proto::wire::AgentToServer;
use opamp_server::{Disconnect, Settings};
use testkit::raw::Connection;
use testkit::with_deadline;

use crate::application::{Event, Fixture, attribute, full_report, heartbeat, uid};

#[tokio::test]
async fn dup_5_a_second_agent_with_the_same_uid_is_given_another() {
    let fixture = Fixture::new().await;
    let mut first = Connection::websocket(fixture.address, &[]).await;
    first.round_trip(&full_report(1, 0)).await;
    let mut second = Connection::websocket(fixture.address, &[]).await;
    second.send_message(&full_report(1, 0)).await;
    let ping = first.next().await.expect("dup_4: the first is asked whether it lives");
    assert_eq!(ping.opcode, 9);
    first.send(10, &ping.payload).await;
    let response = second.next().await.expect("an answer").message();
    assert_eq!(response.instance_uid, uid(1).to_bytes(), "uid_12");
    let new = response.agent_identification.expect("dup_7").new_instance_uid;
    let again = second
        .round_trip(&heartbeat(1, 1))
        .await
        .agent_identification
        .expect("until it is used")
        .new_instance_uid;
    assert_eq!(new, again);
    let adopted = AgentToServer { instance_uid: new.clone(), ..full_report(1, 2) };
    assert_eq!(second.round_trip(&adopted).await.agent_identification, None);
    assert_eq!(
        first.round_trip(&heartbeat(1, 1)).await.agent_identification,
        None,
        "the first keeps its own"
    );
    let uid = InstanceUid::try_from_slice(&new).unwrap();
    assert!(fixture.server.agents().get(uid).is_some());
    assert_eq!(fixture.server.agents().len(), 2);
}

#[tokio::test]
async fn dup_4_a_reconnect_over_a_dead_connection_keeps_its_uid() {
    let settings = Settings { probe_timeout: Duration::from_millis(300), ..Settings::default() };
    let fixture = Fixture::with(settings).await;
    let mut first = Connection::websocket(fixture.address, &[]).await;
    first.round_trip(&full_report(1, 0)).await;
    // The first connection goes silent, as after a network outage.
    let mut second = Connection::websocket(fixture.address, &[]).await;
    let response = with_deadline("the probe to time out", second.round_trip(&full_report(1, 1))).await;
    assert_eq!((response.agent_identification, response.error_response), (None, None));
    assert_eq!(response.capabilities, 7, "scap_3");
    assert_eq!(fixture.server.agents().len(), 1);
    drop(first);
    assert_eq!(second.round_trip(&heartbeat(1, 2)).await.flags, 0);
    assert!(fixture.server.agents().get(uid(1)).is_some(), "the old connection's end takes nobody away");
}

#[tokio::test]
async fn reconnect_after_a_closed_connection_is_not_a_duplicate() {
    let fixture = Fixture::new().await;
    for sequence in 0..3 {
        let mut connection = Connection::websocket(fixture.address, &[]).await;
        let response = connection.round_trip(&full_report(1, sequence)).await;
        assert_eq!((response.agent_identification, response.flags), (None, 0));
        connection.reset_on_drop();
    }
}

#[tokio::test]
async fn dup_4_two_pollers_with_one_uid_are_told_apart_by_their_counters() {
    let fixture = Fixture::new().await;
    let mut connection = Connection::to(fixture.address).await;
    let mut renamed = 0;
    for step in 0..6 {
        for start in [10, 500] {
            let response = connection.exchange(&[], &full_report(1, start + step)).await.message();
            renamed += usize::from(response.agent_identification.is_some());
        }
    }
    assert!(renamed >= 1, "one of them was given another instance_uid");
}

/// Polls with each `(host, sequence_num)`, a heartbeat where the host is empty; returns the indexes that were renamed.
async fn renamed(polls: &[(&str, u64)]) -> Vec<usize> {
    let fixture = Fixture::new().await;
    let mut connection = Connection::to(fixture.address).await;
    let mut renamed = Vec::new();
    for (index, (host, sequence)) in polls.iter().enumerate() {
        let mut message = if host.is_empty() { heartbeat(1, *sequence) } else { full_report(1, *sequence) };
        if let Some(description) = &mut message.agent_description {
            description.non_identifying_attributes.push(attribute("host.name", host));
        }
        if let Some(new) = connection.exchange(&[], &message).await.message().agent_identification {
            connection.exchange(&[], &AgentToServer { instance_uid: new.new_instance_uid, ..message }).await;
            renamed.push(index);
        }
    }
    assert_eq!(fixture.server.agents().len(), 1 + renamed.len());
    renamed
}

#[tokio::test]
async fn dup_4_two_pollers_with_equal_sequence_numbers_are_told_apart_by_their_hosts() {
    assert_eq!(renamed(&[("a", 0), ("b", 0), ("a", 1)]).await, [1]);
    let catching_up = [("a", 0), ("", 1), ("b", 0), ("", 1)];
    let lockstep = [2, 2, 3, 3, 4, 4].map(|sequence| ("", sequence));
    assert_eq!(renamed(&[&catching_up[..], &lockstep].concat()).await, [9]);
}

#[tokio::test]
async fn dup_4_retransmissions_and_a_move_to_another_host_are_one_poller() {
    assert!(renamed(&[0, 0, 1, 1, 2, 2, 3, 3].map(|sequence| ("a", sequence))).await.is_empty());
    assert!(renamed(&[("a", 7), ("b", 0), ("b", 0), ("b", 0), ("b", 0), ("c", 1), ("", 2)]).await.is_empty());
}

#[tokio::test]
async fn an_agent_may_change_its_transport() {
    let fixture = Fixture::new().await;
    let mut polling = Connection::to(fixture.address).await;
    polling.exchange(&[], &full_report(1, 0)).await;
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    assert_eq!(connection.round_trip(&full_report(1, 1)).await.agent_identification, None);
    fixture.wait_for_event(Event::Disconnected(uid(1), Disconnect::Moved)).await;
    assert_eq!(fixture.server.agents().len(), 1);
}
