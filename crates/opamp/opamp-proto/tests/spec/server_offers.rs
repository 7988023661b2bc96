//! What a server session sends besides configurations: connection settings, packages, commands and custom messages.

use std::sync::Arc;

use opamp_proto::server::{
    ConnectionOffer, PackagesOffer, SendError, ServerSession, SessionSettings, Transport,
};
use opamp_proto::wire::{self, AgentCapabilities as Bit, AgentToServer, Message, ServerToAgent};
use opamp_proto::{Moment, RawAgentToServer, ServerCapabilities};

use crate::reports::uid;

fn connect(transport: Transport, bits: &[Bit]) -> ServerSession {
    let mut session = ServerSession::new(uid(1), transport);
    receive(
        &mut session,
        AgentToServer {
            capabilities: bits.iter().map(|bit| *bit as u64).sum(),
            agent_description: Some(Default::default()),
            custom_capabilities: Some(wire::CustomCapabilities { capabilities: vec!["echo".into()] }),
            ..Default::default()
        },
    );
    session
}

fn receive(session: &mut ServerSession, message: AgentToServer) {
    let sequence_num = session.sequence_num().map_or(1, |last| last + 1);
    let bytes = AgentToServer { instance_uid: uid(1).to_bytes(), sequence_num, ..message }.encode_to_vec();
    session.receive(&RawAgentToServer::decode(&bytes).unwrap()).unwrap();
}

fn poll(session: &mut ServerSession, second: u64) -> Option<ServerToAgent> {
    let settings =
        SessionSettings { capabilities: ServerCapabilities::from_bits(0x7f), ..Default::default() };
    session
        .poll_reply(Moment(second * 1000), &settings)
        .map(|reply| ServerToAgent::decode(reply.encode(false)).unwrap())
}

fn settings() -> Arc<ConnectionOffer> {
    ConnectionOffer::new(wire::ConnectionSettingsOffers {
        opamp: Some(Default::default()),
        own_metrics: Some(Default::default()),
        own_traces: Some(Default::default()),
        own_logs: Some(Default::default()),
        other_connections: [("a".to_owned(), Default::default())].into(),
        ..Default::default()
    })
}

fn classes(offer: &wire::ConnectionSettingsOffers) -> [bool; 5] {
    [
        offer.opamp.is_some(),
        offer.own_metrics.is_some(),
        offer.own_traces.is_some(),
        offer.own_logs.is_some(),
        !offer.other_connections.is_empty(),
    ]
}

#[test]
fn conn_6_conn_28_each_class_needs_its_capability_and_the_hash_covers_all() {
    let bits = [
        Bit::AcceptsOpAmpConnectionSettings,
        Bit::ReportsOwnMetrics,
        Bit::ReportsOwnTraces,
        Bit::ReportsOwnLogs,
        Bit::AcceptsOtherConnectionSettings,
    ];
    for bit in bits {
        let mut session = connect(Transport::Http, &[bit]);
        session.offer_connection_settings(Some(settings()));
        let offer = poll(&mut session, 0).unwrap().connection_settings.unwrap();
        assert_eq!(classes(&offer), bits.map(|other| other == bit));
        assert_eq!(&offer.hash, settings().hash());
    }
}

#[test]
fn pkg_10_s30_an_agent_without_capabilities_gets_no_packages_settings_or_commands() {
    let mut session = connect(Transport::WebSocket, &[]);
    session.offer_connection_settings(Some(settings()));
    session.offer_packages(Some(PackagesOffer::new([].into())));
    assert_eq!([session.restart(), session.request_components()], [Err(SendError::Unsupported); 2]);
    let answer = poll(&mut session, 0).unwrap();
    assert_eq!(
        (answer.connection_settings, answer.packages_available, session.poll_timeout()),
        (None, None, None)
    );
}

#[test]
fn connstat_7_pkgstat_6_offers_are_sent_while_the_reported_hash_differs() {
    let bits = [
        Bit::ReportsOwnLogs,
        Bit::ReportsConnectionSettingsStatus,
        Bit::AcceptsPackages,
        Bit::ReportsPackageStatuses,
    ];
    let (mut session, packages) = (connect(Transport::Http, &bits), PackagesOffer::new([].into()));
    session.offer_connection_settings(Some(settings()));
    session.offer_packages(Some(packages.clone()));
    for (second, same, sent) in
        [(0, false, true), (1, false, false), (60, false, true), (1000, true, false), (2000, false, true)]
    {
        let hash = |offered: &[u8]| if same { offered.to_vec().into() } else { "other".into() };
        receive(
            &mut session,
            AgentToServer {
                connection_settings_status: Some(wire::ConnectionSettingsStatus {
                    last_connection_settings_hash: hash(settings().hash()),
                    ..Default::default()
                }),
                package_statuses: Some(wire::PackageStatuses {
                    server_provided_all_packages_hash: hash(packages.hash()),
                    ..Default::default()
                }),
                ..Default::default()
            },
        );
        let answer = poll(&mut session, second).unwrap();
        assert_eq!(
            [answer.connection_settings.is_some(), answer.packages_available.is_some()],
            [sent; 2],
            "at {second} s"
        );
    }
}

#[test]
fn otel_13_an_agent_without_a_status_gets_settings_once_and_does_not_reconnect_in_a_loop() {
    let bits = [Bit::AcceptsOpAmpConnectionSettings, Bit::ReportsOwnMetrics];
    let mut first = connect(Transport::WebSocket, &bits);
    first.offer_connection_settings(Some(settings()));
    assert!(poll(&mut first, 0).unwrap().connection_settings.unwrap().opamp.is_some());
    for (second, repeats_opamp) in [(1, false), (600, true)] {
        let mut next = connect(Transport::WebSocket, &bits);
        next.carry_in(Moment(second * 1000), first.carry_out().unwrap());
        next.offer_connection_settings(Some(settings()));
        let offer = poll(&mut next, second).unwrap().connection_settings.unwrap();
        assert_eq!(classes(&offer), [repeats_opamp, true, false, false, false]);
        assert_eq!((poll(&mut next, second + 600), next.poll_timeout()), (None, None));
    }
}

#[test]
fn hash_7_hash_9_hashes_cover_everything_but_the_download_location() {
    let hash = |name: &str, change: fn(&mut wire::PackageAvailable, &mut wire::DownloadableFile)| {
        let (mut package, mut file) = Default::default();
        change(&mut package, &mut file);
        package.file = Some(file);
        PackagesOffer::new([(name.to_owned(), package)].into()).hash().clone()
    };
    let all = [
        hash("a", |_, _| {}),
        hash("b", |_, _| {}),
        hash("a", |package, _| package.version = "1".into()),
        hash("a", |package, _| package.r#type = 1),
        hash("a", |_, file| file.content_hash = "1".into()),
        hash("a", |_, file| file.signature = "1".into()),
        PackagesOffer::new([].into()).hash().clone(),
    ];
    assert!(all.iter().all(|hash| hash.len() == 32));
    assert_eq!(std::collections::BTreeSet::from(all.clone()).len(), all.len());
    assert_eq!(hash("a", |_, file| file.download_url = "elsewhere".into()), all[0]);
}

#[test]
fn cust_9_cust_16_the_server_sends_only_messages_of_a_capability_in_the_agents_list() {
    let mut session = ServerSession::new(uid(1), Transport::Http);
    let message = wire::CustomMessage { capability: "echo/v2".into(), ..Default::default() };
    for (list, is_sent) in [(None, false), (Some("echo"), false), (Some("echo/v2"), true)] {
        let custom_capabilities =
            list.map(|name| wire::CustomCapabilities { capabilities: vec![name.into()] });
        receive(&mut session, AgentToServer { custom_capabilities, ..Default::default() });
        let refusal = (!is_sent).then_some(SendError::Unsupported);
        assert_eq!(session.send_custom_message(&message).err(), refusal, "{list:?}");
        assert_eq!(poll(&mut session, 0).unwrap().custom_message.is_some(), is_sent, "{list:?}");
    }
}

#[test]
fn queued_messages_keep_their_order_and_errors_and_commands_are_sent_alone() {
    for transport in [Transport::WebSocket, Transport::Http] {
        let mut session = connect(transport, &[Bit::AcceptsRestartCommand]);
        let message = |number: u8| wire::CustomMessage {
            capability: "echo".into(),
            data: vec![number].into(),
            ..Default::default()
        };
        assert_eq!(session.send_custom_message(&Default::default()), Err(SendError::Unsupported));
        (0..64).for_each(|number| session.send_custom_message(&message(number)).unwrap());
        assert_eq!(session.send_custom_message(&message(64)), Err(SendError::QueueFull));
        session.restart().unwrap();
        session.send_error("no".into());
        let mut received = Vec::new();
        for remaining in (0..66).rev() {
            let sent = poll(&mut session, 0).unwrap();
            let parts =
                [sent.command.is_some(), sent.error_response.is_some(), sent.custom_message.is_some()];
            assert_eq!(parts.iter().filter(|set| **set).count(), 1, "{sent:?}");
            received.extend(sent.custom_message);
            match transport {
                Transport::Http => receive(&mut session, Default::default()),
                Transport::WebSocket => assert_eq!(session.poll_timeout().is_some(), remaining > 0),
            }
        }
        assert_eq!(received, (0..64).map(message).collect::<Vec<_>>());
    }
}

#[test]
fn cmd_5_each_queued_restart_is_sent_once_with_its_id() {
    let mut session = connect(Transport::WebSocket, &[Bit::AcceptsRestartCommand]);
    poll(&mut session, 0).unwrap();
    for id in ["a", "b", "a"] {
        session.restart_with_id(id.as_bytes()).unwrap();
    }
    for id in ["a", "b"] {
        assert_eq!(poll(&mut session, 0).unwrap().command.unwrap().command_id, id);
    }
    assert_eq!(poll(&mut session, 0), None);
}

/// A session that has asked for the full state of an agent that reports its health.
fn awaiting_full_state() -> ServerSession {
    let mut session = ServerSession::new(uid(1), Transport::WebSocket);
    receive(&mut session, AgentToServer { capabilities: Bit::ReportsHealth as u64, ..Default::default() });
    assert_eq!(poll(&mut session, 0).unwrap().flags, 1);
    session
}

#[test]
fn stat_14_requested_state_may_come_in_later_messages() {
    let mut session = awaiting_full_state();
    let early = [
        AgentToServer::default(),
        AgentToServer { remote_config_status: Some(Default::default()), ..Default::default() },
        AgentToServer { agent_description: Some(Default::default()), ..Default::default() },
    ];
    for message in early {
        receive(&mut session, message);
        assert_eq!(poll(&mut session, 1), Some(ServerToAgent::acknowledge(uid(1))));
        assert!(!session.is_complete());
    }
    assert!(session.config_hash().is_some(), "what came meanwhile is kept");
    receive(&mut session, AgentToServer { health: Some(Default::default()), ..Default::default() });
    assert!(session.is_complete());
}

#[test]
fn an_agent_that_never_sends_a_promised_part_is_not_asked_again() {
    let mut session = awaiting_full_state();
    receive(
        &mut session,
        AgentToServer { agent_description: Some(Default::default()), ..Default::default() },
    );
    assert_eq!(poll(&mut session, 30), Some(ServerToAgent::acknowledge(uid(1))));
    assert!(session.is_complete());
}

#[test]
fn only_the_state_applied_counts_as_applied() {
    let mut session = connect(Transport::WebSocket, &[Bit::ReportsRemoteConfig]);
    for status in 0..6 {
        let remote_config_status = Some(wire::RemoteConfigStatus { status, ..Default::default() });
        receive(&mut session, AgentToServer { remote_config_status, ..Default::default() });
        assert_eq!(session.config_applied(), status == wire::RemoteConfigStatuses::Applied as i32);
    }
}
