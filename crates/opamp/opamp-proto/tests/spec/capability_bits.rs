//! Capability bit sets: all bits are preserved, and only defined ones are interpreted.

use opamp_proto::agent::{Input, Settings, Transport};
use opamp_proto::server::{self, ServerSession, SessionSettings};
use opamp_proto::wire::{self, Message as _};
use opamp_proto::{AgentCapabilities, Moment, RawAgentToServer, ServerCapabilities};
use proptest::prelude::*;

use crate::agent_driver::{Agent, ack, report, settings, uid};

proptest! {
    #[test]
    fn s19_every_bit_survives_known_or_not(bits in any::<u64>()) {
        let set = AgentCapabilities::from_bits(bits);
        prop_assert_eq!(set.bits(), bits);
        let known: AgentCapabilities = set.known().collect();
        prop_assert_eq!(known.bits() | set.unknown_bits(), bits);
        prop_assert_eq!(known.bits(), bits & 0x7_ffff);
        prop_assert_eq!(set.names().count(), known.bits().count_ones() as usize);
    }

    #[test]
    fn cap_2_scap_2_a_bit_that_is_0_is_not_supported(bits in any::<u64>()) {
        for bit in AgentCapabilities::KNOWN {
            prop_assert_eq!(AgentCapabilities::from_bits(bits).has(*bit), bits & *bit as u64 != 0);
        }
        for bit in ServerCapabilities::KNOWN {
            prop_assert_eq!(ServerCapabilities::from_bits(bits).has(*bit), bits & *bit as u64 != 0);
        }
    }

    #[test]
    fn a_set_gains_and_loses_single_bits(bits in any::<u64>(), index in 0usize..16) {
        let bit = AgentCapabilities::KNOWN[index];
        let set = AgentCapabilities::from_bits(bits);
        prop_assert_eq!(set.with(bit).bits(), bits | bit as u64);
        prop_assert_eq!(set.without(bit).bits(), bits & !(bit as u64));
    }
}

#[test]
fn interop_6_a_set_made_of_known_bits_has_no_reserved_ones() {
    let agent: AgentCapabilities = AgentCapabilities::KNOWN.iter().copied().collect();
    assert_eq!((agent.bits(), agent.unknown_bits()), (0x7_ffff, 0));
    let server: ServerCapabilities = ServerCapabilities::KNOWN.iter().copied().collect();
    assert_eq!((server.bits(), server.unknown_bits()), (0xff, 0));
    assert!(AgentCapabilities::default().is_unspecified());
}

#[test]
fn interop_6_neither_side_sends_reserved_bits_that_its_application_sets() {
    let capabilities = AgentCapabilities::from_bits(u64::MAX);
    let mut agent = Agent::new(Settings { capabilities, ..settings(Transport::WebSocket) });
    agent.input(Input::Start);
    let first = report(&agent.input(Input::Connected));
    assert_eq!(first.capabilities, 0xffff);
    agent.receive(&ack());
    let changed = Input::SetCapabilities(AgentCapabilities::from_bits(u64::MAX - 2));
    assert_eq!(report(&agent.input(changed)).capabilities, 0xfffd);

    let mut session = ServerSession::new(uid(), server::Transport::WebSocket);
    session.receive(&RawAgentToServer::decode(&first.encode_to_vec()).unwrap()).unwrap();
    let all = SessionSettings { capabilities: ServerCapabilities::from_bits(u64::MAX), ..Default::default() };
    let reply = session.poll_reply(Moment(0), &all).unwrap();
    assert_eq!(wire::ServerToAgent::decode(reply.encode(false)).unwrap().capabilities, 0x7f);
}

#[test]
fn names_match_the_specification() {
    let set = AgentCapabilities::from_bits(0x0000_0901);
    let names = ["ReportsStatus", "AcceptsOpAMPConnectionSettings", "ReportsHealth"];
    assert_eq!(set.names().collect::<Vec<_>>(), names);
    let set = ServerCapabilities::from_bits(0x41);
    assert_eq!(set.names().collect::<Vec<_>>(), ["AcceptsStatus", "AcceptsConnectionSettingsRequest"]);
    assert_eq!(wire::AgentCapabilities::ReportsConnectionSettingsStatus as u64, 0x8000);
    assert_eq!(format!("{:?}", ServerCapabilities::from_bits(0x101)), "{AcceptsStatus, 0x100}");
}
