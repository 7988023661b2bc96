//! What the agent session does with the results of message attestation.

use opamp_proto::AgentCapabilities;
use opamp_proto::agent::{Event, Failure, Input, Output, Restarting, Transport};
use opamp_proto::wire::{
    AgentCapabilities as Bit, ConnectionSettingsOffers, OpAmpConnectionSettings, ServerToAgent,
};

use crate::agent_driver::*;

fn started(transport: Transport, needs_anchor: bool) -> (Agent, Vec<Output>) {
    let mut agent = Agent::new(settings(transport));
    agent.session.require_attestation(needs_anchor);
    let mut outputs = agent.input(Input::Start);
    outputs.extend(agent.input(Input::Connected));
    (agent, outputs)
}

fn bits(outputs: &[Output]) -> [bool; 2] {
    let capabilities = AgentCapabilities::from_bits(report(outputs).capabilities);
    [Bit::RequiresPayloadTrustVerification, Bit::AcceptsPayloadTrustAnchorTofu]
        .map(|bit| capabilities.has(bit))
}

#[test]
fn att_1_att_22_the_capabilities_follow_the_trust_anchor_and_not_the_application() {
    assert_eq!(bits(&started(Transport::WebSocket, false).1), [true, false]);
    let (mut agent, first) = started(Transport::WebSocket, true);
    assert_eq!(bits(&first), [true, true]);
    agent.session.require_attestation(false);
    assert_eq!(bits(&agent.input(Input::Attested(Box::new(ack())))), [true, false]);
    let other = capabilities_of(&[Bit::AcceptsPayloadTrustAnchorTofu]);
    assert_eq!(bits(&agent.input(Input::SetCapabilities(other))), [true, false]);
}

#[test]
fn att_26_a_refusal_ends_the_exchange_and_the_next_one_waits_for_the_backoff() {
    for transport in [Transport::WebSocket, Transport::Http] {
        let (mut agent, _) = started(transport, false);
        let outputs = agent.input(Input::AttestationFailed("forged".to_owned()));
        let seen = events(&outputs);
        let [Event::Disconnected { reason, next: Restarting::In(delay) }] = &seen[..] else {
            panic!("{seen:?}")
        };
        assert_eq!(reason, "message attestation failed: forged");
        assert!(!delay.is_zero());
        assert_eq!(outputs.contains(&Output::Close), transport == Transport::WebSocket);
        assert_eq!(agent.input(Input::Attested(Box::new(offer(b"h", "late")))), []);
        agent.fail(Failure::Closed { code: Some(1000), reason: String::new() });
        assert_eq!(agent.next_delay().as_millis(), delay.as_millis());
    }
}

#[test]
fn a_message_that_the_driver_did_not_verify_is_refused() {
    let (mut agent, _) = started(Transport::WebSocket, false);
    let outputs = agent.receive(&offer(b"h", "unsigned"));
    assert!(outputs.contains(&Output::Close));
    assert_eq!(agent.session.saved().remote_config, None);
}

#[test]
fn a_heartbeat_response_does_not_commit_a_new_endpoint() {
    let endpoint =
        |url: &str| OpAmpConnectionSettings { destination_endpoint: url.to_owned(), ..Default::default() };
    let mut agent = Agent::new(settings(Transport::WebSocket));
    agent.session.require_attestation(false);
    agent.session.enable_connection_settings(endpoint("ws://old"), Default::default());
    agent.input(Input::Start);
    agent.input(Input::Connected);
    let offer = ConnectionSettingsOffers {
        hash: "h".into(),
        opamp: Some(endpoint("ws://new")),
        ..Default::default()
    };
    agent.input(Input::Attested(Box::new(ServerToAgent {
        connection_settings: Some(offer.clone()),
        ..ack()
    })));
    agent.input(Input::SettingsPrepared(Ok(Box::new(offer.clone()))));
    agent.fail(Failure::Closed { code: Some(1000), reason: String::new() });
    agent.input(Input::Connected);

    agent.input(Input::Attested(Box::new(ServerToAgent::acknowledge(uid()))));
    assert_eq!(agent.session.connection_state().accepted.opamp, None);
    agent.input(Input::Attested(Box::new(ack())));
    assert_eq!(agent.session.connection_state().accepted.opamp, offer.opamp);
}
