//! Fuzzes both ends of the host agent protocol with arbitrary input, timing and connection failures. Neither may panic
//! or spin, every sent message must decode on the other side, and no desired state may be applied twice or out of
//! order.

#![no_main]

use std::collections::VecDeque;
use std::time::Duration;

use host_proto::agent::{self, Failure};
use host_proto::delta;
use host_proto::message::{AgentBuild, Facts, Foreign, Hello, Identity, Pong, ProtocolVersion};
use host_proto::server::{self, SessionParams};
use host_proto::{DesiredState, Frame, Moment, Secret, StateVersion, ToAgent, ToServer};
use libfuzzer_sys::fuzz_target;

fn hello() -> Hello {
    Hello {
        protocol: ProtocolVersion::CURRENT,
        features: vec![delta::FEATURE.to_owned()],
        agent: AgentBuild::default(),
        identity: Identity {
            machine_id: "m".to_owned(),
            instance_id: "i".to_owned(),
            boot_id: "b".to_owned(),
            wg_public_key: "k".to_owned(),
            session_secret_prev: None,
        },
        time_at: String::new(),
        facts: Facts::default(),
        epoch: None,
        generation: 0,
        section_hashes: Default::default(),
        from_cache: false,
        cache_age_ms: None,
        replicas: Vec::new(),
        replicas_known: true,
        foreign: Foreign::default(),
    }
}

/// Splits the next event off the input: its kind and payload.
fn next_event<'a>(input: &mut &'a [u8]) -> Option<(u8, &'a [u8])> {
    let [kind, high, low, rest @ ..] = *input else { return None };
    let (event, rest) = rest.split_at(usize::from(u16::from_be_bytes([*high, *low])).min(rest.len()));
    *input = rest;
    Some((*kind, event))
}

struct Host {
    session: agent::Session,
    applied: Option<StateVersion>,
    sent: VecDeque<String>,
}

impl Host {
    fn handle(&mut self, now: Moment, input: agent::Input) {
        self.session.handle(now, input);
        let mut outputs = 0;
        while let Some(output) = self.session.poll_output() {
            outputs += 1;
            assert!(outputs < 64, "outputs without end: {output:?}");
            match output {
                agent::Output::Send(text) => {
                    Frame::<ToServer>::decode(&text).expect("we write messages");
                    self.sent.push_back(text);
                    self.session.handle(now, agent::Input::Sent);
                }
                agent::Output::Hello => self.session.handle(now, agent::Input::Hello(Box::new(hello()))),
                agent::Output::ForwardPing(ping) => {
                    let pong = Pong { seq: ping.seq, t_us: ping.t_us, reconcile_lag_ms: None };
                    self.session.handle(now, agent::Input::Pong(pong));
                }
                agent::Output::PersistToken(_) => {
                    self.session.handle(now, agent::Input::TokenPersisted(Ok(())))
                }
                agent::Output::Apply { state, adopt } => {
                    let same = self.applied.as_ref().filter(|applied| applied.epoch == state.epoch);
                    assert!(same.is_none_or(|applied| applied.generation < state.generation));
                    assert!(same.is_some() || adopt, "a new epoch is adopted");
                    self.applied = Some(StateVersion::new(state.epoch, state.generation));
                }
                _ => {}
            }
        }
    }
}

fn drive_server(
    session: &mut server::Session,
    sent: &mut VecDeque<String>,
    now: Moment,
    input: server::Input,
) {
    session.handle(now, input);
    let mut outputs = 0;
    while let Some(output) = session.poll_output() {
        outputs += 1;
        assert!(outputs < 64, "outputs without end: {output:?}");
        match output {
            server::Output::Send(text) => {
                Frame::<ToAgent>::decode(&text).expect("we write messages");
                sent.push_back(text);
                session.handle(now, server::Input::Sent);
            }
            server::Output::Hello(_) => {
                let params = SessionParams {
                    session_id: "ses_1".parse().expect("an id"),
                    session_secret: Secret::new("s"),
                    time_at: String::new(),
                    notice: None,
                    reconnect_spread: Duration::ZERO,
                    stored: StateVersion::new("e", 3),
                    token_age: Duration::from_secs(29 * 24 * 60 * 60),
                };
                session.handle(now, server::Input::Admit(params));
            }
            server::Output::Plan(plan) if plan.above < 1 << 52 => {
                let epoch = if plan.above == 0 { "new" } else { "e" };
                let mut state = DesiredState::empty(epoch, plan.above + 1);
                state.gc.min_age_ms = plan.above;
                session.handle(now, server::Input::Desired(Box::new((&state).into())));
            }
            server::Output::Plan(_) => session.handle(now, server::Input::NoState),
            server::Output::RotateToken => session.handle(now, server::Input::Rotate(Secret::new("t"))),
            _ => {}
        }
    }
}

fuzz_target!(|input: &[u8]| {
    let mut now = Moment(0);
    let mut host = Host {
        session: agent::Session::new(agent::Settings::default(), 1),
        applied: None,
        sent: VecDeque::new(),
    };
    let settings = server::Settings { features: hello().features, ..server::Settings::default() };
    let mut server = server::Session::new(now, settings.clone());
    let (mut input, mut sent) = (input, VecDeque::new());
    while let Some((kind, bytes)) = next_event(&mut input) {
        let text = || String::from_utf8_lossy(bytes).into_owned();
        // An empty event delivers the peer's oldest message, so that a run without a corpus gets past the handshake.
        let message =
            |queue: &mut VecDeque<String>| queue.pop_front_if(|_| bytes.is_empty()).unwrap_or_else(text);
        match kind % 10 {
            0 => host.handle(now, agent::Input::Start),
            1 => host.handle(now, agent::Input::Connected),
            2 => host.handle(now, agent::Input::Failed(Failure::Broken(text()))),
            3 => {
                let code = 4000 + u16::from(kind);
                host.handle(now, agent::Input::Failed(Failure::Closed { code: Some(code), reason: text() }));
            }
            4 => {
                if let Some(deadline) = host.session.poll_timeout() {
                    now = now.max(deadline);
                    host.handle(now, agent::Input::Timer);
                    assert!(host.session.poll_timeout().is_none_or(|next| next > now), "it spins");
                }
            }
            5 => {
                if let Some(deadline) = server.poll_timeout() {
                    now = now.max(deadline);
                    drive_server(&mut server, &mut sent, now, server::Input::Timer);
                    assert!(server.poll_timeout().is_none_or(|next| next > now), "it spins");
                }
            }
            6 => drive_server(&mut server, &mut sent, now, server::Input::Changed),
            7 => drive_server(&mut server, &mut sent, now, server::Input::Text(message(&mut host.sent))),
            8 if kind > 200 => server = server::Session::new(now, settings.clone()),
            8 => drive_server(&mut server, &mut sent, now, server::Input::Probe),
            _ => host.handle(now, agent::Input::Text(message(&mut sent))),
        }
    }
});
