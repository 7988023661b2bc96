//! A simulated host that follows the agent session's contract strictly and checks its outputs.

use host_proto::agent::{Event, Failure, Input, Output, Position, Session, Settings, TokenChoice};
use host_proto::desired::DesiredState;
use host_proto::frame::Frame;
use host_proto::message::{
    AgentBuild, Facts, Foreign, Hello, Identity, Pong, ProtocolVersion, StateApplied, ToServer,
};
use host_proto::report::Outcome;
use host_proto::{Moment, Secret};

use crate::fixture::WireFrame;

/// State that survives a restart.
#[derive(Debug, Clone, Default)]
pub(crate) struct Disk {
    pub(crate) token: String,
    pub(crate) previous: Option<String>,
    pub(crate) secret: Option<Secret>,
    pub(crate) position: Option<Position>,
    pub(crate) full: bool,
}

/// An action for the simulated network.
pub(crate) enum NetworkAction {
    Connect(String),
    Send(WireFrame),
    Abort,
}

#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) session: Session,
    pub(crate) disk: Disk,
    pub(crate) boot_id: String,
    pub(crate) machine_id: String,
    pub(crate) events: Vec<Event>,
    /// Every applied state: epoch, generation, content marker and `adopt` flag.
    pub(crate) applied: Vec<(String, u64, u32, bool)>,
    pub(crate) requests: usize,
    /// Whether the reconcile task responds.
    pub(crate) responsive: bool,
    presented_token: TokenChoice,
    seed: u64,
}

impl Host {
    pub(crate) fn new(boot_id: &str, seed: u64) -> Self {
        let disk = Disk { token: "token-1".to_owned(), ..Disk::default() };
        Self::from_disk(disk, boot_id, seed)
    }

    pub(crate) fn from_disk(disk: Disk, boot_id: &str, seed: u64) -> Self {
        let settings = Settings {
            session_secret: disk.secret.clone(),
            has_previous_token: disk.previous.is_some(),
            position: disk.position.clone(),
        };
        Self {
            session: Session::new(settings, seed),
            disk,
            boot_id: boot_id.to_owned(),
            machine_id: "machine-1".to_owned(),
            events: Vec::new(),
            applied: Vec::new(),
            requests: 0,
            responsive: true,
            presented_token: TokenChoice::Current,
            seed,
        }
    }

    pub(crate) fn restart(&mut self) {
        self.seed += 1;
        let applied = std::mem::take(&mut self.applied);
        let (machine_id, events) = (self.machine_id.clone(), std::mem::take(&mut self.events));
        *self = Self::from_disk(self.disk.clone(), &self.boot_id.clone(), self.seed);
        self.machine_id = machine_id;
        self.events = events;
        self.applied = applied;
    }

    pub(crate) fn start(&mut self, now: Moment) {
        self.session.handle(now, Input::Start);
    }

    pub(crate) fn connected(&mut self, now: Moment) {
        self.session.handle(now, Input::Connected);
    }

    pub(crate) fn failed(&mut self, now: Moment, failure: Failure) {
        self.session.handle(now, Input::Failed(failure));
    }

    pub(crate) fn receive(&mut self, now: Moment, wire: WireFrame) {
        match wire {
            WireFrame::Text(text) => self.session.handle(now, Input::Text(text)),
            _ => self.session.handle(now, Input::Activity),
        }
    }

    pub(crate) fn deadline(&self) -> Option<Moment> {
        self.session.poll_timeout()
    }

    pub(crate) fn tick(&mut self, now: Moment) {
        if self.deadline().is_some_and(|deadline| deadline <= now) {
            self.session.handle(now, Input::Timer);
            let next = self.deadline();
            assert!(next.is_none_or(|next| next > now), "the agent wants to be woken again at once");
        }
    }

    /// Whether the last applied state has this content marker and was not an adoption.
    pub(crate) fn runs(&self, desired: u32) -> bool {
        self.applied.last().is_some_and(|(_, _, marker, adopt)| *marker == desired && !adopt)
    }

    pub(crate) fn generations(&self) -> Vec<u64> {
        self.applied.iter().map(|(_, generation, ..)| *generation).collect()
    }

    pub(crate) fn drain(&mut self, now: Moment) -> Vec<NetworkAction> {
        let mut actions = Vec::new();
        while let Some(output) = self.session.poll_output() {
            match output {
                Output::Connect(choice) => {
                    self.presented_token = choice;
                    let token = match choice {
                        TokenChoice::Current => self.disk.token.clone(),
                        TokenChoice::Previous => self.disk.previous.clone().expect("there is one"),
                    };
                    actions.push(NetworkAction::Connect(token));
                }
                Output::Hello => {
                    let hello = Box::new(self.hello());
                    self.session.handle(now, Input::Hello(hello));
                }
                Output::Send(text) => {
                    actions.push(NetworkAction::Send(WireFrame::Text(text)));
                    self.session.handle(now, Input::Sent);
                }
                Output::Ping => actions.push(NetworkAction::Send(WireFrame::Ping)),
                Output::Close { code, .. } => actions.push(NetworkAction::Send(WireFrame::Close(code))),
                Output::Abort => actions.push(NetworkAction::Abort),
                Output::PersistSecret(secret) => {
                    if !self.disk.full {
                        self.disk.secret = Some(secret);
                    }
                }
                Output::PersistToken(token) => self.persist_token(now, &token),
                Output::Apply { state, adopt } => self.apply(now, &state, adopt),
                Output::ForwardPing(ping) if self.responsive => {
                    let pong = Pong { seq: ping.seq, t_us: ping.t_us, reconcile_lag_ms: Some(0) };
                    self.session.handle(now, Input::Pong(pong));
                }
                Output::ForwardPing(_) | Output::Stopped => {}
                Output::Request(_) => self.requests += 1,
                Output::Event(event) => self.events.push(event),
            }
        }
        actions
    }

    fn persist_token(&mut self, now: Moment, token: &Secret) {
        if self.disk.full {
            let result = Err("no space left on device".to_owned());
            return self.session.handle(now, Input::TokenPersisted(result));
        }
        if self.presented_token == TokenChoice::Current {
            self.disk.previous = Some(self.disk.token.clone());
        }
        self.disk.token = token.expose().to_owned();
        self.session.handle(now, Input::TokenPersisted(Ok(())));
    }

    fn apply(&mut self, now: Moment, state: &DesiredState, adopt: bool) {
        assert!(self.session.is_fresh() && self.session.is_online());
        if let Some((epoch, generation, ..)) = self.applied.last() {
            assert!(*epoch != state.epoch || *generation < state.generation, "{} again", state.generation);
            assert!(*epoch == state.epoch || adopt, "the first state of an epoch is to adopt");
        }
        self.disk.position = self.session.position().cloned();
        let marker = state.gc.keep_releases;
        self.applied.push((state.epoch.clone(), state.generation, marker, adopt));
        let report = StateApplied {
            epoch: state.epoch.clone(),
            generation: state.generation,
            result: Outcome::Applied,
            refused_reason: None,
            sections: std::collections::BTreeMap::new(),
            items: Vec::new(),
            replicas: Vec::new(),
            removed: Vec::new(),
            idle: Vec::new(),
            net_selftest: None,
            blocks: None,
            left_volumes: None,
            inventory: None,
            duration_ms: 1,
        };
        let frame = Frame::notification(ToServer::StateApplied(Box::new(report)));
        self.session.handle(now, Input::Send(Box::new(frame)));
    }

    /// Returns the encoded `hello` frame.
    pub(crate) fn encoded_hello(&self) -> String {
        Frame::notification(ToServer::Hello(Box::new(self.hello()))).encode().expect("it can be written")
    }

    fn hello(&self) -> Hello {
        Hello {
            protocol: ProtocolVersion::CURRENT,
            features: ["logs", host_proto::delta::FEATURE].map(str::to_owned).into(),
            agent: AgentBuild::default(),
            identity: Identity {
                machine_id: self.machine_id.clone(),
                instance_id: "instance-1".to_owned(),
                boot_id: self.boot_id.clone(),
                wg_public_key: "key-1".to_owned(),
                session_secret_prev: None,
            },
            time_at: "2026-01-01T00:00:00Z".to_owned(),
            facts: Facts::default(),
            epoch: None,
            generation: 0,
            section_hashes: std::collections::BTreeMap::new(),
            from_cache: self.disk.position.is_some(),
            cache_age_ms: None,
            replicas: Vec::new(),
            replicas_known: true,
            foreign: Foreign::default(),
        }
    }
}
