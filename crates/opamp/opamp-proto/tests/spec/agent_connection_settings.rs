//! Connection settings and CSRs on the agent's side, on a virtual clock.

use opamp_proto::agent::{Action, ConnectionState, Failure, Input, Output, Transport};
use opamp_proto::wire::{
    self, AgentCapabilities as Bit, ConnectionSettingsOffers as Offers,
    ConnectionSettingsStatuses as Outcome, Message as _, ServerToAgent,
};

use crate::agent_driver::*;

fn opamp(endpoint: &str) -> wire::OpAmpConnectionSettings {
    wire::OpAmpConnectionSettings { destination_endpoint: endpoint.to_owned(), ..Default::default() }
}

fn move_to(endpoint: &'static str) -> Offers {
    Offers { hash: endpoint.into(), opamp: Some(opamp(endpoint)), ..Offers::default() }
}

fn resumed(state: ConnectionState) -> Agent {
    let mut agent = Agent::new(settings(Transport::WebSocket));
    agent.session.enable_connection_settings(opamp("ws://old"), state);
    agent
}

fn online() -> Agent {
    let mut agent = resumed(ConnectionState::default());
    agent.input(Input::Start);
    agent.input(Input::Connected);
    agent.receive(&ack());
    agent
}

fn push(agent: &mut Agent, offer: Offers) -> Vec<Output> {
    agent.receive(&ServerToAgent { connection_settings: Some(offer), ..ack() })
}

fn prepare(agent: &mut Agent) -> Vec<Output> {
    let Some(Action::PrepareSettings(candidate)) = agent.actions().pop() else {
        panic!("nothing to prepare")
    };
    agent.session.handle(agent.now, Input::SettingsPrepared(Ok(candidate)));
    agent.input(Input::Timer)
}

/// Drives the agent to its first connection attempt with the offered settings.
fn start_trial(mut agent: Agent, offer: Offers) -> Agent {
    let hash = offer.hash.clone();
    let status = report(&push(&mut agent, offer)).connection_settings_status.unwrap();
    assert_eq!((status.status(), status.last_connection_settings_hash), (Outcome::Applying, hash));
    assert!(report(&prepare(&mut agent)).agent_disconnect.is_some());
    assert_eq!(connects(&agent.fail(broken())), 1);
    assert_eq!(agent.actions(), [Action::UseCandidateSettings]);
    agent
}

fn outcome(outputs: &[Output]) -> Outcome {
    report(outputs).connection_settings_status.unwrap().status()
}

#[test]
fn conn_30_a_candidate_is_committed_only_after_the_server_answers() {
    let mut agent = start_trial(online(), move_to("ws://new"));
    assert_eq!(outcome(&agent.input(Input::Connected)), Outcome::Applying);
    assert_eq!(agent.session.connection_state().accepted, Offers::default());
    assert_eq!(outcome(&agent.receive(&ack())), Outcome::Applied);
    let Action::PersistConnection(state) = agent.actions().remove(0) else { panic!("not stored") };
    assert_eq!((state.accepted, state.candidate), (move_to("ws://new"), None));
}

#[test]
fn a_candidate_is_stored_before_it_is_reported() {
    let mut agent = online();
    let offer = ServerToAgent { connection_settings: Some(move_to("ws://new")), ..ack() };
    agent.session.handle(agent.now, Input::Received(opamp_proto::frame::encode(&offer)));
    let outputs: Vec<_> = std::iter::from_fn(|| agent.session.poll_output()).collect();
    assert!(matches!(outputs[0], Output::Action(Action::PersistConnection(_))), "{outputs:?}");
    assert!(matches!(outputs.last(), Some(Output::Send { .. })), "{outputs:?}");
}

#[test]
fn conn_23_rejection_reverts_immediately_and_outage_after_three_attempts() {
    let tls = Failure::Protocol("untrusted".to_owned());
    for (failure, attempts) in [
        (status(401, None), 1),
        (tls, 1),
        (broken(), 3),
        (status(503, None), 3),
        (status(429, Some(secs(3600))), 1),
    ] {
        let mut agent = start_trial(online(), move_to("ws://new"));
        for _ in 1..attempts {
            agent.fail(failure.clone());
            assert_eq!(connects(&agent.advance(agent.next_delay())), 1);
            assert_eq!(agent.actions(), []);
        }
        assert_eq!(connects(&agent.fail(failure.clone())), 1);
        assert_eq!(agent.actions().pop(), Some(Action::UseAcceptedSettings));
        let status = report(&agent.input(Input::Connected)).connection_settings_status.unwrap();
        assert_eq!(status.status(), Outcome::Failed);
        assert!(status.error_message.ends_with(&failure.to_string()));
        assert_eq!(agent.session.connection_state().candidate, None);
    }
}

#[test]
fn a_server_that_upgrades_but_never_accepts_a_report_is_abandoned() {
    let refusal = ServerToAgent::refuse(uid().to_bytes(), wire::ServerErrorResponseType::BadRequest, "no");
    for reply in [None, Some(refusal), Some(unavailable(secs(1)))] {
        let mut agent = start_trial(online(), move_to("ws://new"));
        for _ in 0..200 {
            agent.input(Input::Connected);
            if let Some(reply) = &reply {
                agent.receive(reply);
            }
            agent.advance(secs(1));
        }
        assert_eq!(agent.actions().pop(), Some(Action::UseAcceptedSettings));
    }
}

#[test]
fn conn_14_a_candidate_is_stored_first_and_tried_first_after_a_crash() {
    let mut agent = online();
    push(&mut agent, move_to("ws://new"));
    let Action::PersistConnection(state) = agent.actions().remove(0) else { panic!("not stored") };
    let mut agent = resumed(ConnectionState::decode(state.encode_to_vec().as_slice()).unwrap());
    assert_eq!(connects(&agent.input(Input::Start)), 0);
    assert_eq!(connects(&prepare(&mut agent)), 1);
    assert_eq!(agent.actions(), [Action::UseCandidateSettings]);
}

#[test]
fn heartbeat_change_needs_no_reconnect_and_second_offer_is_queued() {
    let mut agent = online();
    let opamp = Some(wire::OpAmpConnectionSettings { heartbeat_interval_seconds: 7, ..opamp("ws://old") });
    push(&mut agent, Offers { opamp, ..Offers::default() });
    assert_eq!(push(&mut agent, move_to("ws://new")), []);
    assert!(report(&prepare(&mut agent)).agent_disconnect.is_none());
    assert_eq!(agent.next_delay(), secs(7));
    assert!(report(&prepare(&mut agent)).agent_disconnect.is_some());
}

#[test]
fn c16_unaccepted_classes_are_dropped_and_a_repeated_hash_is_skipped() {
    let mut agent = online();
    agent.input(Input::SetCapabilities(all_capabilities().without(Bit::ReportsOwnLogs)));
    let sink = Some(wire::TelemetryConnectionSettings {
        destination_endpoint: "http://sink".to_owned(),
        ..Default::default()
    });
    let logs = Offers { own_logs: sink.clone(), ..Offers::default() };
    assert_eq!(outcome(&push(&mut agent, logs.clone())), Outcome::Failed);
    let both = Offers { hash: "both".into(), own_metrics: sink, ..logs };
    push(&mut agent, both.clone());
    assert_eq!(outcome(&prepare(&mut agent)), Outcome::Applied);
    assert_eq!(agent.session.connection_state().accepted, Offers { own_logs: None, ..both.clone() });
    agent.actions();
    assert_eq!((push(&mut agent, both), agent.actions()), (vec![], vec![]));
    assert_eq!(outcome(&agent.advance(secs(30))), Outcome::Applied);
    assert_eq!(outcome(&agent.receive(&report_full_state())), Outcome::Applied);
}

#[test]
fn other_1_a_partial_offer_changes_only_what_it_sets() {
    type Other = wire::OtherConnectionSettings;
    let mut agent = online();
    let mut apply = |offer| {
        push(&mut agent, offer);
        prepare(&mut agent);
        Offers { hash: "".into(), ..agent.session.connection_state().accepted.clone() }
    };
    let certificate =
        |pem: &'static str| Some(wire::TlsCertificate { cert: pem.into(), ..Default::default() });
    let only =
        |other| Offers { other_connections: [("queue".to_owned(), other)].into(), ..Offers::default() };
    let sink = Some(wire::TelemetryConnectionSettings {
        destination_endpoint: "http://sink".to_owned(),
        ..Default::default()
    });
    let full = |certificate| Offers {
        opamp: Some(opamp("ws://old")),
        own_metrics: sink.clone(),
        own_traces: sink.clone(),
        own_logs: sink.clone(),
        ..only(Other {
            destination_endpoint: "broker:9092".to_owned(),
            headers: Some(Default::default()),
            other_settings: [("acks".to_owned(), "all".to_owned())].into(),
            certificate,
            ..Other::default()
        })
    };
    apply(full(certificate("one")));
    assert_eq!(apply(Offers::default()), full(certificate("one")));
    assert_eq!(
        apply(only(Other { certificate: certificate("two"), ..Other::default() })),
        full(certificate("two"))
    );
    assert_eq!(apply(only(Other::default())), full(certificate("two")));
    assert_eq!(apply(only(Other { certificate: certificate(""), ..Other::default() })), full(None));
    assert_eq!(
        apply(Offers { own_logs: Some(Default::default()), ..Offers::default() }),
        Offers { own_logs: None, ..full(None) }
    );
}

#[test]
fn csr_5_a_csr_goes_once_to_a_capable_server_and_not_again_after_a_bad_certificate() {
    let mut agent = online();
    agent.receive(&ServerToAgent { capabilities: 7, ..ack() });
    agent
        .session
        .handle(agent.now, Input::RequestCertificate { csr: "csr".into(), private_key: "secret".into() });
    assert_eq!(agent.input(Input::Timer), []);
    let request = report(&agent.receive(&ack())).connection_settings_request.unwrap();
    assert_eq!(request.opamp.unwrap().certificate_request.unwrap().csr, "csr");
    assert_eq!(agent.receive(&ack()), []);
    assert!(!format!("{:?}", agent.session).contains("secret"));

    let mut offer = move_to("ws://old");
    offer.opamp.as_mut().unwrap().certificate =
        Some(wire::TlsCertificate { cert: "bad".into(), ..Default::default() });
    let mut agent = start_trial(agent, offer);
    agent.fail(status(401, None));
    assert!(matches!(agent.actions()[0], Action::CertificateRefused(_)));
    agent.input(Input::Connected);
    assert_eq!(reports(&agent.receive(&ack())), []);
}

#[test]
fn refused_stored_credentials_alternate_with_the_local_ones_only_at_startup() {
    let mut state = ConnectionState::default();
    state.accepted = move_to("ws://new");
    let mut agent = resumed(state.clone());
    agent.input(Input::Start);
    agent.fail(Failure::Protocol("untrusted".to_owned()));
    agent.advance(agent.next_delay());
    assert_eq!(agent.actions(), []);
    assert_eq!(connects(&agent.fail(status(401, None))), 1);
    agent.fail(broken());
    assert_eq!(agent.next_delay(), secs(30));
    agent.advance(secs(30));
    assert_eq!(agent.actions(), [Action::UseLocalSettings, Action::UseAcceptedSettings]);
    agent.input(Input::Connected);
    agent.receive(&ack());
    agent.fail(status(401, None));
    assert_eq!((agent.actions(), agent.session.connection_state()), (vec![], &state));
}

#[test]
fn telemetry_headers_do_not_follow_a_move_to_another_origin() {
    let mut agent = online();
    for (url, offered, expect_headers) in
        [("https://a", true, true), ("https://a/v1/logs", false, true), ("https://b/v1/logs", false, false)]
    {
        let logs = wire::TelemetryConnectionSettings {
            destination_endpoint: url.to_owned(),
            headers: offered.then(Default::default),
            ..Default::default()
        };
        push(&mut agent, Offers { own_logs: Some(logs), ..Offers::default() });
        prepare(&mut agent);
        assert_eq!(
            agent.session.connection_state().accepted.own_logs.as_ref().unwrap().headers.is_some(),
            expect_headers
        );
    }
}

/// A driver whose network accepts every endpoint except those named "bad".
struct Simulation {
    agent: Agent,
    disk: ConnectionState,
    preparing: Option<Box<Offers>>,
    endpoint: String,
}

impl Simulation {
    fn boot(disk: ConnectionState) -> Self {
        let mut this = Self { agent: resumed(disk.clone()), disk, preparing: None, endpoint: String::new() };
        this.dial(this.disk.accepted.clone());
        this.agent.input(Input::Start);
        this.perform();
        this
    }

    fn dial(&mut self, settings: Offers) {
        self.endpoint = settings.opamp.unwrap_or_else(|| opamp("ws://old")).destination_endpoint;
        self.agent.transport =
            if self.endpoint.starts_with("ws") { Transport::WebSocket } else { Transport::Http };
    }

    fn perform(&mut self) {
        for action in self.agent.actions() {
            match action {
                Action::PersistConnection(state) => self.disk = *state,
                Action::PrepareSettings(candidate) => assert_eq!(self.preparing.replace(candidate), None),
                Action::UseCandidateSettings => self.dial(self.disk.candidate.clone().unwrap()),
                Action::UseAcceptedSettings => self.dial(self.disk.accepted.clone()),
                _ => {}
            }
            assert!(!self.disk.accepted.hash.ends_with(b"bad"), "committed without a connection");
        }
    }

    /// Events below 4 are those of a healthy network.
    fn step(&mut self, event: usize) {
        let agent = &mut self.agent;
        match event {
            0 => {
                if let Some(candidate) = self.preparing.take() {
                    agent.session.handle(agent.now, Input::SettingsPrepared(Ok(candidate)));
                }
            }
            1 => drop(agent.advance(secs(5))),
            2 => drop(agent.input(Input::Connected)),
            4 => drop(agent.fail(broken())),
            5 => *self = Self::boot(self.disk.clone()),
            _ if self.endpoint.ends_with("bad") => drop(agent.fail(status(401, None))),
            3 => drop(agent.receive(&ack())),
            _ => {
                drop(push(agent, move_to(["ws://good", "http://good", "ws://bad", "http://bad"][event - 6])))
            }
        }
        self.perform();
    }
}

#[test]
fn no_order_of_offers_outages_and_crashes_locks_the_agent_out() {
    for seed in 0..60 {
        let (mut rng, mut simulation) =
            (fastrand::Rng::with_seed(seed), Simulation::boot(ConnectionState::default()));
        (0..100).for_each(|_| simulation.step(rng.usize(..10)));
        (0..400).for_each(|turn| simulation.step(turn % 4));
        assert!(simulation.agent.session.is_online() && simulation.disk.candidate.is_none(), "seed {seed}");
    }
}
