//! A simulated control plane for one host. It follows the server session's contract strictly: durable data is written
//! to `Store` before the session continues.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use host_proto::desired::DesiredState;
use host_proto::message::{Hello, ToServer};
use host_proto::server::{
    Admission, AdmissionDecision, Alert, Claimant, EnrolledIdentity, Input, Output, Plan, Ratchet, Session,
    SessionParams, Settings,
};
use host_proto::{Moment, Secret, StateVersion};

use crate::fixture::WireFrame;

/// State that survives a restart.
#[derive(Debug, Clone)]
pub(crate) struct Store {
    pub(crate) version: StateVersion,
    pub(crate) ratchet: Ratchet,
    /// Valid tokens, each with its expiry.
    pub(crate) tokens: BTreeMap<String, Option<Moment>>,
    pub(crate) token: String,
    pub(crate) pending: Option<String>,
    pub(crate) token_issued_at: Moment,
}

struct Connection {
    session: Session,
    claimant: Option<Claimant>,
    token: String,
    /// The connection that awaits this one's probe result.
    probed_for: Option<u32>,
}

pub(crate) struct SimulatedServer {
    pub(crate) store: Store,
    pub(crate) desired: u32,
    pub(crate) alerts: Vec<Alert>,
    pub(crate) outputs: Vec<Output>,
    pub(crate) settings: Settings,
    pub(crate) messages: usize,
    /// Number of `state_delta` frames sent.
    pub(crate) deltas: usize,
    /// Set by tests that supply a state that cannot be sent.
    pub(crate) expects_refusal: bool,
    /// Set by tests that give the host a state that the server did not send.
    pub(crate) expects_failed_delta: bool,
    /// Simulates a blocked socket: writes are never confirmed.
    pub(crate) holds_writes: bool,
    connections: BTreeMap<u32, Connection>,
    admission: Admission,
    /// The admitted connection.
    current: Option<u32>,
    outgoing: VecDeque<(u32, WireFrame)>,
    id_counter: u64,
}

impl SimulatedServer {
    pub(crate) fn new() -> Self {
        let token = "token-1".to_owned();
        let store = Store {
            version: StateVersion::new("epoch-1", 0),
            ratchet: Ratchet::default(),
            tokens: BTreeMap::from([(token.clone(), None)]),
            token,
            pending: None,
            token_issued_at: Moment(10_000_000_000),
        };
        Self {
            store,
            desired: 1,
            alerts: Vec::new(),
            outputs: Vec::new(),
            settings: Settings {
                features: ["logs", host_proto::delta::FEATURE].map(str::to_owned).into(),
                ..Settings::default()
            },
            messages: 0,
            deltas: 0,
            expects_refusal: false,
            expects_failed_delta: false,
            holds_writes: false,
            connections: BTreeMap::new(),
            admission: Admission::default(),
            current: None,
            outgoing: VecDeque::new(),
            id_counter: 1,
        }
    }

    pub(crate) fn restart(&mut self) {
        self.connections.clear();
        self.admission = Admission::default();
        self.current = None;
        self.outgoing.clear();
    }

    /// Changes the desired state.
    pub(crate) fn change_desired_state(&mut self, now: Moment) {
        self.desired += 1;
        self.notify_changed(now);
    }

    pub(crate) fn notify_changed(&mut self, now: Moment) {
        self.send_to_current(now, Input::Changed);
    }

    pub(crate) fn send_to_current(&mut self, now: Moment, input: Input) {
        if let Some(connection) = self.current.and_then(|pipe| self.connections.get_mut(&pipe)) {
            connection.session.handle(now, input);
        }
    }

    pub(crate) fn is_online(&self) -> bool {
        self.current.is_some()
    }

    pub(crate) fn accepts_token(&self, now: Moment, token: &str) -> bool {
        self.store
            .tokens
            .get(token)
            .is_some_and(|expires_at| expires_at.is_none_or(|expires_at| now < expires_at))
    }

    pub(crate) fn upgraded(&mut self, now: Moment, pipe: u32, token: &str) {
        let session = Session::new(now, self.settings.clone());
        let connection = Connection { session, claimant: None, token: token.to_owned(), probed_for: None };
        self.connections.insert(pipe, connection);
    }

    pub(crate) fn receive(&mut self, now: Moment, pipe: u32, wire: WireFrame) {
        let Some(connection) = self.connections.get_mut(&pipe) else { return };
        match wire {
            WireFrame::Text(text) => connection.session.handle(now, Input::Text(text)),
            _ => connection.session.handle(now, Input::Activity),
        }
    }

    pub(crate) fn disconnect(&mut self, now: Moment, pipe: u32) {
        let Some(connection) = self.connections.remove(&pipe) else { return };
        if self.current == Some(pipe) {
            self.current = None;
            self.admission.disconnected();
        }
        if let Some(claimant) = connection.probed_for {
            self.probed(now, claimant, false);
        }
    }

    pub(crate) fn deadline(&self) -> Option<Moment> {
        self.connections.values().filter_map(|connection| connection.session.poll_timeout()).min()
    }

    pub(crate) fn tick(&mut self, now: Moment) {
        for connection in self.connections.values_mut() {
            if connection.session.poll_timeout().is_some_and(|deadline| deadline <= now) {
                connection.session.handle(now, Input::Timer);
                let planned = connection.session.poll_timeout().is_none_or(|next| next > now);
                assert!(planned, "the server's session wants to be woken again at once");
            }
        }
    }

    pub(crate) fn drain(&mut self, now: Moment) -> Vec<(u32, WireFrame)> {
        // One session's output can be another's input.
        while let Some((pipe, output)) = self.next_output() {
            self.handle_output(now, pipe, output);
        }
        self.outgoing.drain(..).collect()
    }

    fn next_output(&mut self) -> Option<(u32, Output)> {
        let mut connections = self.connections.iter_mut();
        connections.find_map(|(pipe, connection)| Some((*pipe, connection.session.poll_output()?)))
    }

    fn handle_output(&mut self, now: Moment, pipe: u32, output: Output) {
        match &output {
            Output::Send(text) => {
                self.deltas += usize::from(text.starts_with(r#"{"type":"state_delta""#));
                self.outgoing.push_back((pipe, WireFrame::Text(text.clone())));
                if !self.holds_writes {
                    self.input(now, pipe, Input::Sent);
                }
                return;
            }
            Output::Ping => return self.outgoing.push_back((pipe, WireFrame::Ping)),
            Output::Close { code, .. } => {
                self.outgoing.push_back((pipe, WireFrame::Close(*code)));
                self.disconnect(now, pipe);
            }
            Output::Hello(hello) => self.handle_hello(now, pipe, hello),
            Output::Plan(plan) => self.plan(now, pipe, *plan),
            Output::StoreIsBehind { .. } => {
                self.id_counter += 1;
                self.store.version = StateVersion::new(format!("epoch-{}", self.id_counter), 0);
            }
            Output::RotateToken => {
                self.id_counter += 1;
                let token = format!("token-{}", self.id_counter);
                self.store.tokens.insert(token.clone(), None);
                self.store.pending = Some(token.clone());
                self.input(now, pipe, Input::Rotate(Secret::new(token)));
            }
            Output::TokenRotated => self.confirm_rotation(now),
            Output::Probed { alive } => {
                let claimant = self.connections.get_mut(&pipe).and_then(|old| old.probed_for.take());
                if let Some(claimant) = claimant {
                    self.probed(now, claimant, *alive);
                }
            }
            Output::NotSent { reason } if reason.contains("delta") => assert!(self.expects_failed_delta),
            Output::NotSent { reason } => assert!(self.expects_refusal, "{reason}"),
            Output::Message(frame) => {
                self.messages += 1;
                assert!(!matches!(frame.body, ToServer::Hello(_) | ToServer::Ping(_)));
            }
            Output::TokenNotRotated { .. } | Output::Degraded(_) | Output::Disconnected { .. } => {}
        }
        self.outputs.push(output);
    }

    /// Confirms the new token. The old ones stay valid for ten more minutes.
    fn confirm_rotation(&mut self, now: Moment) {
        let Some(pending) = self.store.pending.take() else { return };
        for (token, expires_at) in &mut self.store.tokens {
            if *token != pending && expires_at.is_none() {
                *expires_at = Some(now + Duration::from_secs(600));
            }
        }
        self.store.token = pending;
        self.store.token_issued_at = now;
    }

    fn input(&mut self, now: Moment, pipe: u32, input: Input) {
        if let Some(connection) = self.connections.get_mut(&pipe) {
            connection.session.handle(now, input);
        }
    }

    fn handle_hello(&mut self, now: Moment, pipe: u32, hello: &Hello) {
        let enrolled = EnrolledIdentity {
            machine_id: "machine-1".to_owned(),
            instance_id: "instance-1".to_owned(),
            wg_public_key: "key-1".to_owned(),
        };
        let claimant = Claimant { identity: hello.identity.clone(), address: format!("pipe {pipe}") };
        let verdict = self.admission.decide(now, &enrolled, &self.store.ratchet, &claimant);
        if let Some(connection) = self.connections.get_mut(&pipe) {
            connection.claimant = Some(claimant);
        }
        self.apply_verdict(now, pipe, verdict);
    }

    fn probed(&mut self, now: Moment, pipe: u32, alive: bool) {
        let Some(claimant) = self.connections.get(&pipe).and_then(|new| new.claimant.clone()) else { return };
        let verdict = self.admission.probed(now, alive, &self.store.ratchet, &claimant);
        self.apply_verdict(now, pipe, verdict);
    }

    fn apply_verdict(&mut self, now: Moment, pipe: u32, verdict: AdmissionDecision) {
        match verdict {
            AdmissionDecision::Admit { alert } => {
                self.alerts.extend(alert);
                self.admit(now, pipe);
            }
            AdmissionDecision::Probe => {
                let current = self.current.expect("somebody is connected");
                let old = self.connections.get_mut(&current).expect("the current one");
                old.probed_for = Some(pipe);
                old.session.handle(now, Input::Probe);
            }
            AdmissionDecision::Refuse(refusal) => {
                self.alerts.extend(refusal.alert);
                self.input(now, pipe, Input::Refuse { code: refusal.code, error: refusal.error });
            }
        }
    }

    fn admit(&mut self, now: Moment, pipe: u32) {
        if let Some(old) = self.current.replace(pipe).filter(|old| *old != pipe) {
            self.input(now, old, Input::Replaced);
        }
        let Some(connection) = self.connections.get(&pipe) else { return };
        let presented = connection.claimant.as_ref().and_then(|new| new.identity.session_secret_prev.clone());
        // Presenting the token of an unconfirmed rotation proves that the host persisted it.
        if self.store.pending.as_ref() == Some(&connection.token) {
            self.confirm_rotation(now);
        }
        self.id_counter += 1;
        let secret = Secret::new(format!("secret-{}", self.id_counter));
        self.store.ratchet = self.store.ratchet.advance(presented.as_ref(), &secret);
        let params = SessionParams {
            session_id: format!("ses_{pipe}").parse().expect("an id"),
            session_secret: secret,
            time_at: "2026-01-01T00:00:00Z".to_owned(),
            notice: None,
            reconnect_spread: Duration::ZERO,
            stored: self.store.version.clone(),
            token_age: now.since(self.store.token_issued_at),
        };
        self.input(now, pipe, Input::Admit(params));
    }

    fn plan(&mut self, now: Moment, pipe: u32, plan: Plan) {
        let mut state = DesiredState::empty(self.store.version.epoch.clone(), 0);
        state.gc.keep_releases = self.desired;
        let changed = self
            .connections
            .get(&pipe)
            .is_some_and(|connection| connection.session.would_send(&(&state).into()));
        if !changed {
            return self.input(now, pipe, Input::NoState);
        }
        state.generation = plan.above.max(self.store.version.generation) + 1;
        self.store.version.generation = state.generation;
        self.input(now, pipe, Input::Desired(Box::new((&state).into())));
    }
}

/// Session parameters for tests that drive a server session directly.
pub(crate) fn session_params() -> SessionParams {
    SessionParams {
        session_id: "ses_1".parse().expect("an id"),
        session_secret: Secret::new("secret"),
        time_at: "2026-01-01T00:00:00Z".to_owned(),
        notice: None,
        reconnect_spread: Duration::ZERO,
        stored: StateVersion::new("epoch-1", 0),
        token_age: Duration::ZERO,
    }
}
