//! Remote configuration offers: eligibility, timing and retry limits.

use std::sync::Arc;

use opamp_proto::server::offer::REPETITIONS;
use opamp_proto::server::{ConfigOffer, OfferState, ServerSession, SessionSettings, Transport};
use opamp_proto::wire::{self, AgentCapabilities as Bit, Message, RemoteConfigStatuses as Status};
use opamp_proto::{AgentCapabilities, Moment, RawAgentToServer};

use crate::reports::{Report, uid};

fn offer(body: &'static str) -> Arc<ConfigOffer> {
    let file = wire::AgentConfigFile { body: body.into(), ..Default::default() };
    ConfigOffer::new(wire::AgentConfigMap { config_map: [(String::new(), file)].into() })
}

struct Server {
    session: ServerSession,
    settings: SessionSettings,
    sequence_num: u64,
}

impl Server {
    fn connected(transport: Transport) -> Self {
        let session = ServerSession::new(uid(1), transport);
        let mut server = Self { session, settings: SessionSettings::default(), sequence_num: 0 };
        server.receive(&Report::full(0));
        server.send(0);
        server
    }

    fn receive(&mut self, report: &Report) {
        let bytes = report.numbered(self.sequence_num).encode();
        self.sequence_num += 1;
        let raw = RawAgentToServer::decode(&bytes).expect("a report of ours");
        self.session.receive(&raw).expect("a well-formed report");
    }

    /// Polls at this second. Returns `None` if nothing is sent, otherwise whether the message offers a configuration.
    fn send(&mut self, second: u64) -> Option<bool> {
        let answer = self.session.poll_reply(Moment(second * 1000), &self.settings)?.answer;
        let message = wire::ServerToAgent::decode(answer.encode(false)).expect("a ServerToAgent");
        Some(message.remote_config.is_some())
    }
}

#[test]
fn cfg_10_offer_is_pushed_immediately_with_its_content() {
    let mut server = Server::connected(Transport::WebSocket);
    let offer = offer("a: 1");
    server.session.offer_config(Some(offer.clone()));
    let answer = server.session.poll_reply(Moment(1000), &server.settings).expect("a push").answer;
    let message = wire::ServerToAgent::decode(answer.encode(false)).expect("a ServerToAgent");
    let config = message.remote_config.expect("s3: with its content");
    assert_eq!(&config.config_hash, offer.hash());
    assert_eq!(config.config.expect("files").config_map[""].body, "a: 1");
    assert_eq!(server.send(2), None, "and only once");
}

#[test]
fn http_11_over_http_an_offer_waits_for_the_next_request() {
    let mut server = Server::connected(Transport::Http);
    server.session.offer_config(Some(offer("a: 1")));
    assert_eq!(server.send(1), None);
    assert_eq!(server.session.poll_timeout(), None);
    server.receive(&Report::bare(0));
    assert_eq!(server.send(2), Some(true));
}

#[test]
fn cfg_3_and_s30_an_agent_without_the_capability_is_offered_nothing() {
    let mut server = Server::connected(Transport::WebSocket);
    server.session.offer_config(Some(offer("a: 1")));
    let status_only = AgentCapabilities::default().with(Bit::ReportsStatus);
    server.receive(&Report::bare(0).capabilities(status_only));
    assert_eq!(server.send(1), Some(false), "cap_5 and interop_2: from the message on that says so");
    let accepting = status_only.with(Bit::AcceptsRemoteConfig);
    server.receive(&Report::bare(0).capabilities(accepting));
    assert_eq!(server.send(2), Some(true), "and is offered it when it can");
}

#[test]
fn rcfg_8_another_hash_is_answered_with_the_offer() {
    let mut server = Server::connected(Transport::WebSocket);
    server.receive(&Report::bare(0).config_status(b"old", Status::Applied));
    server.send(1);
    server.session.offer_config(Some(offer("a: 1")));
    assert_eq!(server.send(2), Some(true));
}

#[test]
fn rcfg_7_hash_already_reported_by_the_agent_is_not_offered() {
    let offer = offer("a: 1");
    for status in [Status::Applied, Status::Applying, Status::Failed] {
        let mut server = Server::connected(Transport::WebSocket);
        server.receive(&Report::bare(0).config_status(offer.hash(), status));
        server.send(1);
        server.session.offer_config(Some(offer.clone()));
        assert_eq!(server.send(2), None, "{status:?}");
        server.receive(&Report::bare(0));
        assert_eq!(server.send(3), Some(false), "{status:?}");
    }
}

#[test]
fn s40_a_failed_hash_is_not_offered_again_while_it_is_reported() {
    let mut server = Server::connected(Transport::WebSocket);
    let offer = offer("a: 1");
    server.session.offer_config(Some(offer.clone()));
    assert_eq!(server.send(1), Some(true));
    for second in 2..4000 {
        server.receive(&Report::bare(0).config_status(offer.hash(), Status::Failed));
        assert_eq!(server.send(second), Some(false));
    }
    assert!(server.session.config_failed());
}

/// Polls every second for a day and returns the seconds at which an offer is sent.
fn offered_at(server: &mut Server, mut each_second: impl FnMut(&mut Server)) -> Vec<u64> {
    (1..86_400)
        .filter(|second| {
            each_second(server);
            server.send(*second) == Some(true)
        })
        .collect()
}

#[test]
fn s40_unacknowledged_offer_is_repeated_five_times_with_backoff() {
    let mut server = Server::connected(Transport::WebSocket);
    server.session.offer_config(Some(offer("a: 1")));
    let times = offered_at(&mut server, |_| {});
    assert_eq!(times, [1, 61, 181, 421, 901, 1861]);
    assert_eq!(times.len(), usize::from(REPETITIONS) + 1);
    assert_eq!(server.session.offered().map(|(_, state)| state), Some(OfferState::GivenUp));
    assert_eq!(server.session.poll_timeout(), None, "nobody is woken for nothing");
    server.session.offer_config(Some(offer("a: 2")));
    assert_eq!(server.send(90_000), Some(true), "a new offer starts again");
}

#[test]
fn rcfg_8_retry_limit_also_applies_when_the_agent_reverts() {
    let mut server = Server::connected(Transport::WebSocket);
    let offer = offer("a: 1");
    server.session.offer_config(Some(offer.clone()));
    // Every second, the agent reports APPLYING for the offer and then APPLIED for the old configuration.
    let times = offered_at(&mut server, |server| {
        server.receive(&Report::bare(0).config_status(offer.hash(), Status::Applying));
        server.receive(&Report::bare(0).config_status(b"old", Status::Applied));
    });
    assert_eq!(times.len(), usize::from(REPETITIONS) + 1, "{times:?}");
    assert!(times.windows(2).all(|pair| pair[1] - pair[0] >= 60), "a status may be on its way: {times:?}");
}

#[test]
fn reconnect_resends_an_unacknowledged_offer_and_counts_the_attempt() {
    let mut server = Server::connected(Transport::WebSocket);
    server.session.offer_config(Some(offer("a: 1")));
    assert_eq!(server.send(1), Some(true));
    for second in 2..20 {
        server.session.attach(Moment(second * 1000), Transport::WebSocket);
        server.receive(&Report::full(0));
        let offered = server.send(second);
        assert_eq!(offered, Some(second <= 6), "at {second}");
    }
}

impl Server {
    /// The agent's next session, which has received nothing yet.
    fn next_session(&self, second: u64) -> Self {
        let mut session = ServerSession::new(uid(1), Transport::WebSocket);
        if let Some(carried) = self.session.carry_out() {
            session.carry_in(Moment(second * 1000), carried);
        }
        Self { session, settings: SessionSettings::default(), sequence_num: 0 }
    }

    fn reconnect(&self, second: u64, report: &Report, offered: Arc<ConfigOffer>) -> Self {
        let mut server = self.next_session(second);
        server.receive(report);
        assert_eq!(server.session.offered(), None, "what was carried over rests until it is wanted");
        server.session.offer_config(Some(offered));
        server
    }
}

#[test]
fn agent_that_crashes_on_an_offer_gets_it_six_times_an_hour() {
    let mut server = Server::connected(Transport::WebSocket);
    server.session.offer_config(Some(offer("a: 1")));
    assert_eq!(server.send(1), Some(true));
    for second in 2..20 {
        server = server.reconnect(second, &Report::full(0), offer("a: 1"));
        assert_eq!(server.send(second), Some(second <= 6), "at {second}");
    }
    assert_eq!(server.session.offered().map(|(_, state)| state), Some(OfferState::GivenUp));
    assert_eq!(server.session.poll_timeout(), None);
    server = server.reconnect(3607, &Report::full(0), offer("a: 1"));
    assert_eq!(server.send(3607), Some(true), "an hour later it counts again");
}

#[test]
fn rcfg_8_an_agent_that_stores_nothing_gets_its_configuration_after_every_restart() {
    let restarts: [fn(&mut Server, u64); 2] = [
        |server, second| *server = server.reconnect(second, &Report::full(0), offer("a: 1")),
        |server, second| {
            server.receive(&Report::full(0).config_status(b"old", Status::Applied));
            server.session.restarted(Moment(second * 1000));
        },
    ];
    let config = offer("a: 1");
    for restart in restarts {
        let mut server = Server::connected(Transport::WebSocket);
        server.session.offer_config(Some(config.clone()));
        assert_eq!(server.send(1), Some(true));
        let applies_and_restarts = |server: &mut Server, second: u64| {
            server.receive(&Report::bare(0).config_status(config.hash(), Status::Applied));
            assert_eq!(server.send(second), Some(false));
            restart(server, second);
            server.send(second)
        };
        for second in 2..=6 {
            assert_eq!(applies_and_restarts(&mut server, second), Some(true), "at {second}");
        }
        assert_eq!(applies_and_restarts(&mut server, 7), Some(false), "a crash loop is slowed down");
        assert_eq!(server.session.poll_timeout(), Some(Moment(66_000)));
        assert_eq!(server.send(66), Some(true));
        for second in (200..2000).step_by(100) {
            assert_eq!(applies_and_restarts(&mut server, second), Some(true), "at {second}");
        }
        restart(&mut server, 2000);
        assert_eq!(server.send(2000), Some(false), "it did not acknowledge the last one");
    }
}

#[test]
fn new_session_offers_config_only_if_the_agent_lost_it() {
    let mut server = Server::connected(Transport::WebSocket);
    let config = offer("a: 1");
    server.session.offer_config(Some(config.clone()));
    assert_eq!(server.send(1), Some(true));
    server.receive(&Report::bare(0).config_status(config.hash(), Status::Applied));
    server.send(2);
    let applied_report = Report::full(0).config_status(config.hash(), Status::Applied);
    let mut settled = server.reconnect(3, &applied_report, config.clone());
    assert_eq!(settled.send(3), Some(false));
    assert_eq!(settled.session.offered().map(|(_, state)| state), Some(OfferState::Settled { times: 1 }));
    let mut lost = server.reconnect(3, &Report::full(0), config);
    assert_eq!(lost.send(3), Some(true));
}

#[test]
fn different_offer_resets_the_attempt_count_in_a_new_session() {
    let mut server = Server::connected(Transport::WebSocket);
    assert_eq!(server.session.carry_out(), None);
    server.session.offer_config(Some(offer("a: 1")));
    assert_eq!(server.session.carry_out(), None, "it was never sent");
    assert_eq!(server.send(1), Some(true));
    let mut server = server.reconnect(2, &Report::full(0), offer("a: 2"));
    assert_eq!(server.send(2), Some(true));
    let state = server.session.offered().map(|(_, state)| state);
    assert_eq!(state, Some(OfferState::Sent { times: 1, next: Moment(62_000) }));
}

#[test]
fn retx_9_only_the_latest_offer_is_sent() {
    let mut server = Server::connected(Transport::Http);
    server.session.offer_config(Some(offer("a: 1")));
    let last = offer("a: 2");
    server.session.offer_config(Some(last.clone()));
    server.receive(&Report::bare(0));
    let answer = server.session.poll_reply(Moment(1), &server.settings).expect("an answer").answer;
    assert_eq!(answer.config.expect("an offer").hash(), last.hash());
}

#[test]
fn nothing_is_offered_any_more_when_the_offer_is_withdrawn() {
    let mut server = Server::connected(Transport::WebSocket);
    server.session.offer_config(Some(offer("a: 1")));
    server.session.offer_config(None);
    server.receive(&Report::bare(0));
    assert_eq!(server.send(1), Some(false));
    assert_eq!(server.session.poll_timeout(), None);
}

#[test]
fn the_same_offer_again_changes_nothing() {
    let mut server = Server::connected(Transport::WebSocket);
    server.session.offer_config(Some(offer("a: 1")));
    assert_eq!(server.send(1), Some(true));
    server.session.offer_config(Some(offer("a: 1")));
    assert_eq!(server.send(2), None);
}

#[test]
fn cap_5_no_timer_is_set_once_the_agent_cannot_receive_offers() {
    let status_only = AgentCapabilities::default().with(Bit::ReportsStatus);
    let transitions: [fn(&mut Server, AgentCapabilities); 3] = [
        |server, status_only| server.receive(&Report::bare(0).capabilities(status_only)),
        |server, _| server.receive(&Report::bare(0).disconnecting()),
        |server, _| server.session.attach(Moment(100_000), Transport::WebSocket),
    ];
    for (index, transition) in transitions.into_iter().enumerate() {
        let mut server = Server::connected(Transport::WebSocket);
        server.session.offer_config(Some(offer("a: 1")));
        assert_eq!(server.send(1), Some(true));
        assert_eq!(server.session.poll_timeout(), Some(Moment(61_000)), "an unanswered offer is repeated");
        transition(&mut server, status_only);
        server.send(100);
        assert_eq!(server.session.poll_timeout(), None, "turn {index}: it would be woken again and again");
    }
}

#[test]
fn s40_offer_waits_for_the_status_of_an_already_running_agent() {
    let offer = offer("a: 1");
    let unknown = || {
        let session = ServerSession::new(uid(1), Transport::WebSocket);
        let mut server = Server { session, settings: SessionSettings::default(), sequence_num: 17 };
        server.session.offer_config(Some(offer.clone()));
        server.receive(&Report::bare(0));
        assert_eq!(server.send(0), Some(false), "it is asked for its full state first");
        assert_eq!(server.send(1), None);
        server
    };
    let mut applied = unknown();
    applied.receive(&Report::full(0).config_status(offer.hash(), Status::Applied));
    assert_eq!(applied.send(2), Some(false), "it has it");
    let mut silent = unknown();
    silent.receive(&Report::bare(0));
    assert_eq!(silent.send(30), Some(true), "who never answers is offered it all the same");
}

#[test]
fn a_repetition_that_waits_for_the_full_state_times_out_when_the_wait_ends() {
    let mut first = Server::connected(Transport::WebSocket);
    first.session.offer_config(Some(offer("a: 1")));
    assert_eq!(first.send(1), Some(true));
    let waiting = || {
        let mut server = first.reconnect(100, &Report::bare(0), offer("a: 1"));
        assert_eq!(server.send(100), Some(false));
        assert_eq!(server.session.poll_timeout(), Some(Moment(130_000)));
        server
    };
    assert_eq!(waiting().send(130), Some(true));
    let mut answered = waiting();
    answered.receive(&Report::full(0).config_status(b"old", Status::Applied));
    assert_eq!(answered.send(101), Some(true), "the status ends the wait");
}
