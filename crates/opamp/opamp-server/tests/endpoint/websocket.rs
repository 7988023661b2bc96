//! WebSocket tests: framing, ordering, pushes and several agents on one connection.

use std::time::Duration;

use opamp_proto::server::ConfigOffer;
use opamp_proto::wire::{self, AgentToServer, ServerErrorResponseType as Kind, ServerToAgent};
use opamp_server::Disconnect;
use testkit::raw::{Connection, frame};
use testkit::with_deadline;

use crate::application::{Event, Fixture, fast_ping_settings, full_report, heartbeat, uid};

fn offer(body: String) -> std::sync::Arc<ConfigOffer> {
    let file = wire::AgentConfigFile { body: body.into(), ..Default::default() };
    ConfigOffer::new(wire::AgentConfigMap { config_map: [(String::new(), file)].into() })
}

#[tokio::test]
async fn ws_3_and_ws_5_reply_has_a_zero_header() {
    let fixture = Fixture::new().await;
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    connection.send_message(&full_report(1, 0)).await;
    let frame = connection.next().await.expect("an answer");
    assert_eq!((frame.opcode, frame.payload[0]), (2, 0), "ws_2 ws_8");
    assert_eq!(frame.message(), ServerToAgent { capabilities: 7, ..ServerToAgent::acknowledge(uid(1)) });
    assert_eq!(
        connection.round_trip(&heartbeat(1, 1)).await,
        ServerToAgent::acknowledge(uid(1)),
        "s2a_2 scap_4"
    );
}

#[tokio::test]
async fn s12_an_idle_agent_is_sent_nothing() {
    let fixture = Fixture::new().await;
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    connection.round_trip(&full_report(1, 0)).await;
    assert!(connection.is_quiet_for(Duration::from_secs(1)).await, "s25");
}

#[tokio::test]
async fn ws_10_malformed_header_gets_an_error_and_the_connection_stays_open() {
    let fixture = Fixture::new().await;
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    connection.round_trip(&full_report(1, 0)).await;
    for payload in [&[][..], &[1], &[0x80], &[0x80; 11], &[0x0a, 0x10], &[0, 0xff]] {
        connection.send(2, payload).await;
        let reply = connection.next().await.expect("an answer").message();
        assert_eq!(reply.instance_uid, uid(1).to_bytes(), "the only agent on the connection");
        assert_eq!(reply.error_response.expect("bad_1").r#type(), Kind::BadRequest, "{payload:?}");
    }
    let long = [&[0x80, 0x80, 0][..], &opamp_proto::frame::encode(&heartbeat(1, 1))[1..]].concat();
    connection.send(2, &long).await;
    assert_eq!(connection.next().await.expect("ws_7").message(), ServerToAgent::acknowledge(uid(1)));
    connection.send(2, &[0]).await;
    let reply = connection.next().await.expect("ws_12: valid, but it names no agent").message();
    assert!(reply.error_response.is_some());
}

#[tokio::test]
async fn ws_2_a_text_frame_closes_with_1003() {
    let fixture = Fixture::new().await;
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    connection.send(1, b"hello").await;
    assert_eq!(connection.next().await.and_then(|frame| frame.close_code()), Some(1003));
}

#[tokio::test]
async fn ws_1_fragments_and_pings_between_them_are_one_message() {
    let fixture = Fixture::new().await;
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    let payload = opamp_proto::frame::encode(&full_report(1, 0));
    let (first, second) = payload.split_at(payload.len() / 2);
    connection.write(&frame(2, first)).await;
    connection.send(9, b"are you there").await;
    let pong = connection.next().await.expect("a pong");
    assert_eq!((pong.opcode, &pong.payload[..]), (10, &b"are you there"[..]));
    connection.write(&frame(0x80, second)).await;
    assert_eq!(connection.next().await.expect("an answer").message().error_response, None);
}

#[tokio::test]
async fn ws_14_and_s3_offer_is_pushed_immediately_with_its_content() {
    let fixture = Fixture::new().await;
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    connection.round_trip(&full_report(1, 0)).await;
    let offer = offer("a: 1".into());
    fixture.server.agents().get(uid(1)).expect("a live agent").offer_config(Some(offer.clone()));
    let pushed = connection.next().await.expect("a push").message();
    let config = pushed.remote_config.expect("s2a_1: an offer");
    assert_eq!((&config.config_hash, config.config.is_some()), (offer.hash(), true));
}

#[tokio::test]
async fn s30_an_agent_without_capabilities_is_offered_nothing() {
    let fixture = Fixture::new().await;
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    connection.round_trip(&AgentToServer { capabilities: 1, ..full_report(1, 0) }).await;
    fixture.server.agents().get(uid(1)).expect("a live agent").offer_config(Some(offer("a: 1".into())));
    assert!(connection.is_quiet_for(Duration::from_millis(300)).await);
    let reply = connection.round_trip(&AgentToServer { capabilities: 1, ..heartbeat(1, 1) }).await;
    assert_eq!(reply, ServerToAgent::acknowledge(uid(1)));
}

#[tokio::test]
async fn s23_pushes_and_answers_do_not_corrupt_each_other() {
    let fixture = Fixture::new().await;
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    connection.round_trip(&full_report(1, 0)).await;
    let agent = fixture.server.agents().get(uid(1)).expect("a live agent");
    let last = offer("last".into());
    let final_hash = last.hash().clone();
    let pushing = tokio::spawn(async move {
        for number in 0..200 {
            agent.offer_config(Some(offer(format!("{number}").repeat(500))));
            tokio::task::yield_now().await;
        }
        agent.offer_config(Some(last));
    });
    for number in 1..=200 {
        connection.send_message(&heartbeat(1, number)).await;
    }
    // Each heartbeat gets its own reply frame. An offer arrives in a reply or in a separate frame.
    let (mut frames, mut latest) = (0, bytes::Bytes::new());
    while frames < 200 || latest != final_hash {
        let message = connection.next().await.expect("a frame").message();
        assert_eq!((message.flags, message.error_response), (0, None));
        frames += 1;
        latest = message.remote_config.map_or(latest, verified_hash);
    }
    pushing.await.expect("the pushes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s23_concurrent_pushes_and_replies_keep_every_frame_intact() {
    let fixture = Fixture::new().await;
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    connection.round_trip(&full_report(1, 0)).await;
    let agent = fixture.server.agents().get(uid(1)).expect("a live agent");
    // Start all tasks together.
    let barrier = std::sync::Arc::new(tokio::sync::Barrier::new(9));
    let pushing: Vec<_> = (0..8)
        .map(|thread| {
            let (agent, barrier) = (agent.clone(), barrier.clone());
            tokio::spawn(async move {
                barrier.wait().await;
                for number in 0..25 {
                    agent.offer_config(Some(offer(format!("{thread}-{number} ").repeat(500))));
                    tokio::task::yield_now().await;
                }
            })
        })
        .collect();
    barrier.wait().await;
    for number in 1..=200 {
        connection.send_message(&heartbeat(1, number)).await;
    }
    for pushes in pushing {
        pushes.await.expect("the pushes");
    }
    let last = offer("last".into());
    agent.offer_config(Some(last.clone()));
    let (mut frames, mut latest) = (0, bytes::Bytes::new());
    while frames < 200 || latest != last.hash() {
        let message = connection.next().await.expect("a frame").message();
        assert_eq!((message.flags, message.error_response), (0, None));
        frames += 1;
        latest = message.remote_config.map_or(latest, verified_hash);
    }
}

/// Verifies and returns an offer's hash. A frame interleaved with another would not match its hash.
fn verified_hash(config: wire::AgentRemoteConfig) -> bytes::Bytes {
    let files = config.config.expect("s2a_1: an offer");
    assert_eq!(opamp_proto::hash::config_hash(&files), config.config_hash);
    config.config_hash
}

#[tokio::test]
async fn s6_unsupported_csr_gets_no_offer_and_the_report_is_still_processed() {
    let fixture = Fixture::new().await;
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    let request = wire::ConnectionSettingsRequest {
        opamp: Some(wire::OpAmpConnectionSettingsRequest {
            certificate_request: Some(wire::CertificateRequest { csr: b"no request at all".to_vec().into() }),
        }),
    };
    let report = AgentToServer { connection_settings_request: Some(request), ..full_report(1, 0) };
    let reply = connection.round_trip(&report).await;
    let bit = wire::ServerCapabilities::AcceptsConnectionSettingsRequest as u64;
    assert_eq!(reply.capabilities & bit, 0, "scap_12: it is not announced");
    assert_eq!((&reply.connection_settings, &reply.error_response), (&None, &None));
    let agent = fixture.server.agents().get(uid(1)).expect("a live agent");
    assert!(agent.read(|session| session.is_complete()), "what else it said is kept");
    assert_eq!(
        connection.round_trip(&heartbeat(1, 1)).await,
        ServerToAgent::acknowledge(uid(1)),
        "it goes on"
    );
}

#[tokio::test]
async fn uid_13_several_agents_share_a_connection() {
    let fixture = Fixture::new().await;
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    for number in 1..=3 {
        let reply = connection.round_trip(&full_report(number, 0)).await;
        assert_eq!(
            (reply.instance_uid, reply.capabilities),
            (uid(number).to_bytes(), 7),
            "scap_3: each its first"
        );
    }
    assert_eq!(connection.round_trip(&heartbeat(2, 1)).await, ServerToAgent::acknowledge(uid(2)));
    assert_eq!(connection.round_trip(&heartbeat(3, 4)).await.flags, 1, "only agent 3 has a gap");
    assert_eq!(connection.round_trip(&heartbeat(1, 1)).await.flags, 0);
    fixture.server.agents().get(uid(2)).expect("live").offer_config(Some(offer("two".into())));
    let pushed = connection.next().await.expect("a push").message();
    assert_eq!(pushed.instance_uid, uid(2).to_bytes());
    let disconnect_message =
        AgentToServer { agent_disconnect: Some(wire::AgentDisconnect {}), ..heartbeat(2, 2) };
    connection.round_trip(&disconnect_message).await;
    assert_eq!(
        connection.round_trip(&heartbeat(1, 2)).await,
        ServerToAgent::acknowledge(uid(1)),
        "the others stay"
    );
    fixture.wait_for_event(Event::Disconnected(uid(2), Disconnect::Goodbye)).await;
    assert_eq!(fixture.server.agents().len(), 2);
    drop(connection);
    for number in [1, 3] {
        with_deadline("both to be gone", async {
            while fixture.server.agents().get(uid(number)).is_some() {
                tokio::task::yield_now().await;
            }
        })
        .await;
    }
}

#[tokio::test]
async fn hb_13_a_silent_peer_is_pinged_and_then_dropped() {
    let fixture = Fixture::with(fast_ping_settings()).await;
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    connection.round_trip(&full_report(1, 0)).await;
    assert_eq!(connection.next().await.expect("a ping").opcode, 9);
    assert_eq!(connection.next().await.expect("a second ping").opcode, 9);
    fixture.wait_for_event(Event::Disconnected(uid(1), Disconnect::Silent)).await;
}

#[tokio::test]
async fn hb_14_a_peer_that_answers_pings_needs_no_heartbeats() {
    let fixture = Fixture::with(fast_ping_settings()).await;
    let mut connection = Connection::websocket(fixture.address, &[]).await;
    connection.round_trip(&full_report(1, 0)).await;
    for _ in 0..6 {
        let ping = connection.next().await.expect("a ping");
        assert_eq!(ping.opcode, 9);
        connection.send(10, &ping.payload).await;
    }
    assert!(fixture.server.agents().get(uid(1)).is_some());
}
