//! Runs the agent and server state machines against each other on a virtual clock. After any loss, duplication, delay
//! or restart, both sides must converge on every part and on the remote configuration, and traffic must drop to
//! heartbeats.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use opamp_proto::agent::{
    AgentSession, ConfigOutcome, Failure, Input, Output, Saved, Settings, Status, Transport,
};
use opamp_proto::server::{ConfigOffer, OfferState, ServerSession, SessionSettings};
use opamp_proto::wire::{AgentToServer, Message};
use opamp_proto::{Moment, Part, RawAgentToServer, frame, server};
use proptest::prelude::*;

use crate::agent_driver::{broken, config, description, health, settings, uid};

/// A simulation event.
#[derive(Debug, Clone)]
enum SimEvent {
    /// The agent's state changes.
    Describe(u8),
    Health(u8),
    Run(u8),
    /// The operator assigns another configuration.
    Offer(u8),
    /// The application finishes applying the latest configuration.
    Applied,
    Failed,
    /// Some in-flight messages are delivered.
    ToServer(u8),
    ToAgent(u8),
    /// The connection breaks and in-flight messages are lost. `late`: one of them still reaches the server after the
    /// next connection is established.
    Break {
        late: bool,
    },
    /// The network duplicates the oldest in-flight message.
    Duplicate,
    AgentRestarts,
    /// The server restarts and loses its state.
    ServerRestarts,
    Seconds(u8),
    Reconnect,
}

fn sim_event() -> impl Strategy<Value = SimEvent> {
    use SimEvent as H;
    prop_oneof![
        1 => (0..3u8).prop_map(H::Describe),
        1 => (0..3u8).prop_map(H::Health),
        1 => (0..3u8).prop_map(H::Run),
        1 => (0..4u8).prop_map(H::Offer),
        1 => Just(H::Applied),
        1 => Just(H::Failed),
        4 => (1..4u8).prop_map(H::ToServer),
        4 => (1..4u8).prop_map(H::ToAgent),
        2 => any::<bool>().prop_map(|late| H::Break { late }),
        1 => Just(H::Duplicate),
        1 => Just(H::AgentRestarts),
        1 => Just(H::ServerRestarts),
        3 => (1..90u8).prop_map(H::Seconds),
        1 => Just(H::Reconnect),
    ]
}

struct Simulation {
    transport: Transport,
    now: Moment,
    agent: AgentSession,
    server: ServerSession,
    server_settings: SessionSettings,
    /// The application's state: description, health and effective configuration.
    state: (u8, u8, u8),
    stored: Option<Saved>,
    desired: Option<Arc<ConfigOffer>>,
    applying: Option<Bytes>,
    connecting: bool,
    connected: bool,
    closing: bool,
    to_server: VecDeque<Bytes>,
    to_agent: VecDeque<Bytes>,
    late_message: Option<Bytes>,
    reports: Vec<AgentToServer>,
    responses: usize,
}

fn agent(transport: Transport, state: (u8, u8, u8), stored: Option<Saved>) -> AgentSession {
    let status = vec![description_status(state.0), health_status(state.1), effective_config_status(state.2)];
    let settings = Settings { status, saved: stored, ..settings(transport) };
    AgentSession::new(settings, 7).unwrap()
}

fn description_status(value: u8) -> Status {
    Status::Description(description(&format!("agent {value}")))
}

fn health_status(value: u8) -> Status {
    let mut health = health(value == 0);
    health.status = format!("status {value}");
    Status::Health(health)
}

fn effective_config_status(value: u8) -> Status {
    Status::EffectiveConfig(config(&format!("body {value}")))
}

fn server_side(transport: Transport) -> server::Transport {
    match transport {
        Transport::WebSocket => server::Transport::WebSocket,
        Transport::Http => server::Transport::Http,
    }
}

impl Simulation {
    fn new(transport: Transport) -> Self {
        let mut sim = Self {
            transport,
            now: Moment(1),
            agent: agent(transport, (0, 0, 0), None),
            server: ServerSession::new(uid(), server_side(transport)),
            server_settings: SessionSettings::default(),
            state: (0, 0, 0),
            stored: None,
            desired: None,
            applying: None,
            connecting: false,
            connected: transport == Transport::Http,
            closing: false,
            to_server: VecDeque::new(),
            to_agent: VecDeque::new(),
            late_message: None,
            reports: Vec::new(),
            responses: 0,
        };
        sim.input(Input::Start);
        sim
    }

    fn input(&mut self, input: Input) {
        self.agent.handle(self.now, input);
        while let Some(output) = self.agent.poll_output() {
            self.execute(output);
        }
    }

    fn execute(&mut self, output: Output) {
        match output {
            Output::Persist(saved) => self.stored = Some(saved),
            Output::Connect => {
                assert!(!self.connected && !self.connecting, "DUP-1: a second connection");
                self.connecting = true;
            }
            Output::Send { payload, .. } => {
                let data = if self.transport == Transport::WebSocket { &payload[1..] } else { &payload[..] };
                self.reports.push(AgentToServer::decode(data).unwrap());
                self.to_server.push_back(payload);
                if self.transport == Transport::WebSocket {
                    self.agent.handle(self.now, Input::Sent);
                }
            }
            Output::Close => self.closing = true,
            Output::Abort => self.drop_connection(),
            Output::ApplyConfig { hash, .. } => self.applying = Some(hash),
            Output::Action(action) => panic!("no optional feature is enabled: {action:?}"),
            Output::Event(_) | Output::Stopped => {}
        }
    }

    fn drop_connection(&mut self) {
        self.to_server.clear();
        self.to_agent.clear();
        self.connecting = false;
        self.closing = false;
        self.connected = self.transport == Transport::Http;
    }

    fn connect(&mut self) {
        if std::mem::take(&mut self.connecting) {
            self.connected = true;
            self.server.attach(self.now, server_side(self.transport));
            self.input(Input::Connected);
        }
    }

    fn deliver_to_server(&mut self) {
        self.connect();
        if let Some(payload) = self.to_server.pop_front().filter(|_| self.connected) {
            for answer in self.serve(&payload) {
                self.to_agent.push_back(answer);
            }
        }
        if self.closing && self.to_server.is_empty() {
            self.drop_connection();
            self.input(Input::Failed(Failure::Closed { code: Some(1000), reason: String::new() }));
        }
    }

    fn serve(&mut self, payload: &[u8]) -> Vec<Bytes> {
        let framed = self.transport == Transport::WebSocket;
        let data = if framed { frame::data(payload).unwrap() } else { payload };
        self.server.receive(&RawAgentToServer::decode(data).unwrap()).unwrap();
        self.push()
    }

    /// Returns the server's pending replies and offers.
    fn push(&mut self) -> Vec<Bytes> {
        let framed = self.transport == Transport::WebSocket;
        let mut responses = Vec::new();
        while let Some(reply) = self.server.poll_reply(self.now, &self.server_settings) {
            responses.push(reply.encode(framed));
            if self.transport == Transport::Http {
                break;
            }
        }
        self.responses += responses.len();
        responses
    }

    fn deliver_to_agent(&mut self) {
        if let Some(answer) = self.to_agent.pop_front() {
            self.input(Input::Received(answer));
        }
    }

    fn advance(&mut self, seconds: u64) {
        let target = self.now + Duration::from_secs(seconds);
        while let Some(due) = self.agent.poll_timeout().filter(|due| *due <= target) {
            self.now = self.now.max(due);
            self.input(Input::Timer);
        }
        self.now = target;
    }

    fn apply(&mut self, event: &SimEvent) {
        match *event {
            SimEvent::Describe(value) => {
                self.state.0 = value;
                self.input(Input::SetStatus(description_status(value)));
            }
            SimEvent::Health(value) => {
                self.state.1 = value;
                self.input(Input::SetStatus(health_status(value)));
            }
            SimEvent::Run(value) => {
                self.state.2 = value;
                self.input(Input::SetStatus(effective_config_status(value)));
            }
            SimEvent::Offer(value) => self.offer(value),
            SimEvent::Applied => self.outcome(ConfigOutcome::Applied),
            SimEvent::Failed => self.outcome(ConfigOutcome::Failed("no".to_owned())),
            SimEvent::ToServer(count) => (0..count).for_each(|_| self.deliver_to_server()),
            SimEvent::ToAgent(count) => (0..count).for_each(|_| self.deliver_to_agent()),
            SimEvent::Break { late } => {
                self.late_message =
                    self.to_server.back().filter(|_| late && self.transport == Transport::WebSocket).cloned();
                self.drop_connection();
                self.input(Input::Failed(broken()));
            }
            SimEvent::Duplicate => self.deliver_duplicate(),
            SimEvent::AgentRestarts => {
                self.drop_connection();
                self.applying = None;
                self.agent = agent(self.transport, self.state, self.stored.clone());
                self.input(Input::Start);
            }
            SimEvent::ServerRestarts => {
                self.server = ServerSession::new(uid(), server_side(self.transport));
                self.server.offer_config(self.desired.clone());
                self.late_message = None;
                self.drop_connection();
                self.input(Input::Failed(broken()));
            }
            SimEvent::Seconds(seconds) => self.advance(seconds.into()),
            SimEvent::Reconnect => self.input(Input::Reconnect),
        }
    }

    fn offer(&mut self, value: u8) {
        self.desired = Some(ConfigOffer::new(config(&format!("wanted {value}"))));
        self.server.offer_config(self.desired.clone());
        if self.connected && self.transport == Transport::WebSocket {
            let pushed = self.push();
            self.to_agent.extend(pushed);
        }
    }

    fn outcome(&mut self, outcome: ConfigOutcome) {
        if let Some(hash) = self.applying.take() {
            self.input(Input::ConfigApplied { hash, outcome });
        }
    }

    /// Delivers a duplicate (HTTP: from a proxy) or a late message from a closed connection. Its reply is discarded.
    fn deliver_duplicate(&mut self) {
        let again = match self.transport {
            Transport::Http => self.to_server.front().cloned(),
            Transport::WebSocket => self.late_message.take().filter(|_| self.connected),
        };
        if let Some(payload) = again {
            self.serve(&payload);
        }
    }

    /// Runs without message loss while the application applies its configurations.
    fn settle(&mut self, seconds: u64) {
        for _ in 0..seconds / STEP {
            for _ in 0..10 {
                self.deliver_to_server();
                self.deliver_to_agent();
            }
            self.outcome(ConfigOutcome::Applied);
            if self.connected && self.transport == Transport::WebSocket {
                let pushed = self.push();
                self.to_agent.extend(pushed);
            }
            self.advance(STEP);
        }
    }

    fn check_converged(&self) -> Result<(), String> {
        for part in Part::ALL {
            let Some(ours) = self.agent.part(part).filter(|_| part != Part::PackageStatuses) else {
                continue;
            };
            if !self.server.part(part).is_some_and(|theirs| theirs.is(ours)) {
                return Err(format!("{} differs", part.field()));
            }
        }
        let given_up = matches!(self.server.offered(), Some((_, OfferState::GivenUp)));
        match (&self.desired, self.server.config_hash()) {
            // If every allowed attempt was lost with its connection, the offer is given up and an operator sees that.
            (Some(desired), hash) if !given_up && hash != Some(&desired.hash()[..]) => {
                Err(format!("{hash:?} is not {desired:?}"))
            }
            _ if !self.server.is_complete() => Err("the server misses something".to_owned()),
            _ => Ok(()),
        }
    }
}

/// Clock step between delivery rounds while settling, in seconds.
const STEP: u64 = 5;

/// Maximum recovery time in seconds, set by the last retry of a lost offer.
const MAX_RECOVERY_SECS: u64 = 2000;

fn converges(transport: Transport, events: &[SimEvent]) -> Result<(), TestCaseError> {
    let mut sim = Simulation::new(transport);
    for event in events {
        sim.apply(event);
    }
    sim.settle(MAX_RECOVERY_SECS);
    prop_assert_eq!(sim.check_converged(), Ok(()));

    let (reports, responses) = (sim.reports.len(), sim.responses);
    sim.settle(300);
    let quiet = &sim.reports[reports..];
    prop_assert_eq!(quiet.len(), 10, "one heartbeat or poll every 30 seconds: {:?}", quiet);
    prop_assert_eq!(sim.responses - responses, 10, "one answer to each");
    for heartbeat in quiet {
        let bare = AgentToServer {
            instance_uid: heartbeat.instance_uid.clone(),
            sequence_num: heartbeat.sequence_num,
            capabilities: heartbeat.capabilities,
            ..AgentToServer::default()
        };
        prop_assert_eq!(heartbeat, &bare);
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn stat_13_websocket_peers_converge_and_go_idle_after_any_faults(
        happenings in prop::collection::vec(sim_event(), 0..60)
    ) {
        converges(Transport::WebSocket, &happenings)?;
    }

    #[test]
    fn stat_13_http_10_polling_peers_converge_and_go_idle_after_any_faults(
        happenings in prop::collection::vec(sim_event(), 0..60)
    ) {
        converges(Transport::Http, &happenings)?;
    }
}

#[test]
fn flag_1_restarted_server_requests_full_state_once() {
    for transport in [Transport::WebSocket, Transport::Http] {
        let mut sim = Simulation::new(transport);
        sim.settle(100);
        let full =
            |sim: &Simulation| sim.reports.iter().filter(|report| report.agent_description.is_some()).count();
        assert_eq!(full(&sim), 1);
        sim.apply(&SimEvent::ServerRestarts);
        sim.settle(300);
        assert_eq!(full(&sim), 2, "one full report more on {transport:?}");
        assert_eq!(sim.check_converged(), Ok(()));
    }
}

#[test]
fn restarted_server_gets_config_status_with_heartbeat_after_its_offer() {
    use SimEvent as H;
    let mut sim = Simulation::new(Transport::WebSocket);
    sim.apply(&H::Offer(0));
    sim.settle(100);
    // Every part that the server requires has changed and is resent; only remote_config_status was received before the
    // restart.
    for event in [H::Describe(1), H::Run(1), H::Health(1), H::ServerRestarts] {
        sim.apply(&event);
    }
    sim.settle(MAX_RECOVERY_SECS);
    assert_eq!(sim.check_converged(), Ok(()));
}

#[test]
fn seq_3_restarted_agent_sends_only_one_full_report() {
    for transport in [Transport::WebSocket, Transport::Http] {
        let mut sim = Simulation::new(transport);
        sim.settle(100);
        sim.apply(&SimEvent::AgentRestarts);
        sim.settle(100);
        let full = sim.reports.iter().filter(|report| report.agent_description.is_some()).count();
        assert_eq!(full, 2, "on {transport:?}");
    }
}

#[test]
fn description_after_a_gap_is_not_mistaken_for_the_requested_full_state() {
    use SimEvent as H;
    // APPLYING arrives late, after APPLIED, and the request for the full state that it causes is lost.
    let applying = [H::Describe(1), H::Offer(0), H::ToServer(1), H::ToAgent(1), H::Break { late: true }];
    let applied = [H::ToServer(1), H::ToAgent(1), H::Applied, H::ToServer(2), H::Duplicate, H::Describe(0)];
    converges(Transport::WebSocket, &[&applying[..], &applied].concat()).unwrap();
}
