//! The server's state machine for one host connection, from the WebSocket upgrade until it closes.
//!
//! ```text
//! Handshaking ─ hello ─▶ Deciding ─ Admit ─▶ Open ─▶ Closed
//!     └─ 5 s, bad frame ────┴─ Refuse, timeout ──────▲
//! ```
//!
//! Contract: call [`Session::handle`] for every event, execute the outputs of [`Session::poll_output`] in order, and
//! deliver [`Input::Timer`] no later than [`Session::poll_timeout`].

use std::collections::VecDeque;
use std::time::Duration;

use super::outbox::Outbox;
use super::pacer::{Pacer, SendDecision};
use super::probe::Probe;
use super::rotation::Rotation;
use super::{Input, Output, SessionParams};
use crate::delta;
use crate::encoded::EncodedState;
use crate::frame::Frame;
use crate::generation::{self, StateVersion, SyncStatus};
use crate::limits::{HELLO_TIMEOUT, MAX_MESSAGE, MAX_REPLICAS, TOKEN_GRACE};
use crate::liveness::{Liveness, LivenessAction};
use crate::message::{
    CloseCode, ErrorCode, ErrorMessage, Goodbye, Hello, HelloAck, HostRemoved, Intervals, Limits, Pong,
    ProtocolVersion, ToAgent, ToServer, TokenRotate, TokenRotated,
};
use crate::moment::Moment;
use crate::secret::Secret;
use crate::strikes::{StrikeAction, Strikes, fatal};
use crate::trim::Trim;
use crate::version::{common_features, negotiate};

/// Settings shared by all sessions of a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// The server's protocol version.
    pub protocol: ProtocolVersion,
    /// The server's features.
    pub features: Vec<String>,
    /// Intervals sent to the host.
    pub intervals: Intervals,
}

impl Default for Settings {
    fn default() -> Self {
        Self { protocol: ProtocolVersion::CURRENT, features: Vec::new(), intervals: Intervals::default() }
    }
}

#[derive(Debug)]
enum Phase {
    Handshaking { until: Moment },
    Deciding(Box<NegotiatedHello>),
    Open(Box<Pacer>),
    Closed,
}

/// The parts of a `hello` that are needed after admission.
#[derive(Debug)]
struct NegotiatedHello {
    protocol: ProtocolVersion,
    features: Vec<String>,
    applied: Option<StateVersion>,
}

/// The server's end of one connection.
#[derive(Debug)]
pub struct Session {
    settings: Settings,
    phase: Phase,
    liveness: Liveness,
    strikes: Strikes,
    outbox: Outbox,
    rotation: Rotation,
    probe: Probe,
    degraded: bool,
    next_id: u64,
    outputs: VecDeque<Output>,
}

impl Session {
    /// Creates a session for a newly upgraded socket.
    pub fn new(now: Moment, settings: Settings) -> Self {
        Self {
            liveness: Liveness::new(now, &settings.intervals),
            settings,
            phase: Phase::Handshaking { until: now + HELLO_TIMEOUT },
            strikes: Strikes::default(),
            outbox: Outbox::default(),
            rotation: Rotation::default(),
            probe: Probe::default(),
            degraded: false,
            next_id: 0,
            outputs: VecDeque::new(),
        }
    }

    /// Handles one input.
    pub fn handle(&mut self, now: Moment, input: Input) {
        if matches!(self.phase, Phase::Closed) {
            return;
        }
        match input {
            Input::Text(text) => self.handle_text(now, &text),
            Input::Activity => self.record_activity(now),
            Input::Sent => self.outbox.sent(),
            Input::Timer => self.handle_timer(now),
            Input::Admit(params) => self.admit(now, params),
            Input::Refuse { code, error } => self.close(code, Some(error)),
            Input::Changed => {
                if let Phase::Open(pacer) = &mut self.phase {
                    pacer.changed(now);
                }
            }
            Input::Resend => {
                if let Phase::Open(pacer) = &mut self.phase {
                    pacer.send_again(now);
                }
            }
            Input::Desired(state) => self.handle_desired_state(now, state),
            Input::NoState => {
                if let Phase::Open(pacer) = &mut self.phase {
                    pacer.handle_no_state(now);
                }
            }
            Input::Rotate(token) => self.rotate(now, token),
            Input::Probe => self.start_probe(now),
            Input::Send(frame) => self.outbox.push(&frame),
            Input::Replaced => self.close(CloseCode::Replaced, None),
            Input::Removed { reason } => self.close_as_removed(reason),
            Input::Goodbye { reason, reconnect_after } => self.close_with_goodbye(reason, reconnect_after),
        }
        self.flush(now);
    }

    /// Returns the next output.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// When [`Input::Timer`] is due. `None` once the session is closed.
    pub fn poll_timeout(&self) -> Option<Moment> {
        let phase = match &self.phase {
            Phase::Handshaking { until } => Some(*until),
            Phase::Deciding(_) => None,
            Phase::Open(pacer) => pacer.deadline(),
            Phase::Closed => return None,
        };
        let others = [self.outbox.deadline(), self.rotation.deadline(), self.probe.deadline(), phase];
        Some(others.into_iter().flatten().fold(self.liveness.deadline(), Moment::min))
    }

    /// Whether this state would be sent, ignoring its generation. If not, the caller need not allocate one.
    pub fn would_send(&self, state: &EncodedState) -> bool {
        match &self.phase {
            Phase::Open(pacer) => pacer.would_send(state),
            _ => true,
        }
    }

    /// Whether the host is admitted and still connected.
    pub fn is_open(&self) -> bool {
        matches!(self.phase, Phase::Open(_))
    }

    fn record_activity(&mut self, now: Moment) {
        self.liveness.record_activity(now);
        if self.probe.finish() {
            self.outputs.push_back(Output::Probed { alive: true });
        }
    }

    fn handle_text(&mut self, now: Moment, text: &str) {
        self.record_activity(now);
        let mut frame = match Frame::<ToServer>::decode(text) {
            Ok(frame) => frame,
            Err(violation) => {
                let action = self.strikes.handle_decode_error(&violation);
                return self.execute(action);
            }
        };
        if let Some(violation) = self.protocol_violation(&frame) {
            let action = self.strikes.record_violation(frame.id, violation.to_owned());
            return self.execute(action);
        }
        self.strikes.reset();
        // Trim here, in one place, so that no consumer has to.
        frame.body.trim();
        self.handle_message(now, frame);
    }

    /// Returns why a well-formed message is invalid in the current phase.
    fn protocol_violation(&self, frame: &Frame<ToServer>) -> Option<&'static str> {
        match (&self.phase, &frame.body) {
            (Phase::Handshaking { .. }, ToServer::Hello(hello)) if hello.replicas.len() > MAX_REPLICAS => {
                Some("too many replicas for one host")
            }
            (Phase::Handshaking { .. }, ToServer::Hello(_) | ToServer::Goodbye(_)) => None,
            (Phase::Handshaking { .. }, _) => Some("the first message must be hello"),
            (_, ToServer::Hello(_)) => Some("duplicate hello"),
            (Phase::Deciding(_), ToServer::Ping(_) | ToServer::Pong(_) | ToServer::Goodbye(_)) => None,
            (Phase::Deciding(_), _) => Some("message received before the hello response"),
            _ => None,
        }
    }

    fn handle_message(&mut self, now: Moment, frame: Frame<ToServer>) {
        match frame.body {
            ToServer::Hello(hello) => self.handle_hello(*hello),
            ToServer::Ping(ping) => {
                let pong = Pong { seq: ping.seq, t_us: ping.t_us, reconcile_lag_ms: None };
                self.outbox.push(&Frame::notification(ToAgent::Pong(pong)));
            }
            ToServer::Pong(_) => self.handle_pong(),
            ToServer::Goodbye(goodbye) => {
                self.outputs.push_back(Output::Disconnected { reason: goodbye.reason });
                self.close(CloseCode::Normal, None);
            }
            ToServer::TokenRotated(rotated) => self.handle_token_rotated(now, frame.re.as_deref(), rotated),
            ToServer::Error(error) if frame.re.as_deref() == Some(delta::REQUEST_ID) => {
                self.handle_failed_delta(now, &error);
            }
            body => {
                if let (Phase::Open(pacer), ToServer::StateApplied(applied)) = (&mut self.phase, &body) {
                    pacer.applied(now, applied.generation);
                }
                let frame = Frame { id: frame.id, re: frame.re, body };
                self.outputs.push_back(Output::Message(Box::new(frame)));
            }
        }
    }

    fn handle_hello(&mut self, hello: Hello) {
        let Some(protocol) = negotiate(self.settings.protocol, hello.protocol) else {
            let (server_version, agent_version) = (self.settings.protocol, hello.protocol);
            let text = format!(
                "protocol version mismatch: server {}.{}, agent {}.{}; reinstall the agent from this server",
                server_version.major, server_version.minor, agent_version.major, agent_version.minor
            );
            let error = fatal(ErrorCode::UnsupportedProtocol, text);
            return self.close(CloseCode::UnsupportedProtocol, Some(error));
        };
        let features = common_features(&self.settings.features, &hello.features);
        self.phase =
            Phase::Deciding(Box::new(NegotiatedHello { protocol, features, applied: hello.applied() }));
        self.outputs.push_back(Output::Hello(Box::new(hello)));
    }

    fn admit(&mut self, now: Moment, params: SessionParams) {
        let Phase::Deciding(negotiated) = &mut self.phase else { return };
        let NegotiatedHello { protocol, features, applied } = negotiated.as_mut();
        let (features, applied) = (std::mem::take(features), applied.take());
        let store_rolled_back =
            generation::sync_status(&params.stored, applied.as_ref()) == SyncStatus::Ahead;
        self.outbox.deltas = features.iter().any(|it| it == delta::FEATURE).then(delta::Sender::default);
        let ack = HelloAck {
            session_id: params.session_id,
            session_secret: params.session_secret,
            protocol: *protocol,
            features,
            time_at: params.time_at,
            intervals: self.settings.intervals,
            limits: Limits::default(),
            reconnect_spread_ms: millis(params.reconnect_spread),
            notice: params.notice,
        };
        self.outbox.push(&Frame::notification(ToAgent::HelloAck(ack)));
        if let Some(applied) = applied.as_ref().filter(|_| store_rolled_back) {
            self.outputs.push_back(Output::StoreIsBehind { applied: applied.generation });
        }
        self.rotation.schedule(now, params.token_age);
        self.phase = Phase::Open(Box::new(Pacer::new(now, applied, params.stored, store_rolled_back)));
    }

    fn handle_desired_state(&mut self, now: Moment, mut state: Box<EncodedState>) {
        let Phase::Open(pacer) = &mut self.phase else { return };
        match pacer.handle_state(now, &mut state) {
            SendDecision::Skip => {}
            SendDecision::Refuse(reason) => self.outputs.push_back(Output::NotSent { reason }),
            SendDecision::Send if state.size() <= MAX_MESSAGE => self.outbox.set_state(state),
            SendDecision::Send => {
                let reason =
                    format!("the state is {} bytes, over the message limit of {MAX_MESSAGE}", state.size());
                self.outputs.push_back(Output::NotSent { reason });
            }
        }
    }

    /// The rest of the connection gets whole states, so that a bug in deltas cannot keep a host from its state.
    fn handle_failed_delta(&mut self, now: Moment, error: &ErrorMessage) {
        if let (Some(_), Phase::Open(pacer)) = (self.outbox.deltas.take(), &mut self.phase) {
            pacer.send_again(now);
            let reason = format!("{}; sending whole states instead", error.message);
            self.outputs.push_back(Output::NotSent { reason });
        }
    }

    fn rotate(&mut self, now: Moment, token: Secret) {
        if !self.is_open() {
            return;
        }
        self.next_id += 1;
        let id = format!("msg_{}", self.next_id);
        let body = ToAgent::TokenRotate(TokenRotate { host_token: token, grace_ms: millis(TOKEN_GRACE) });
        self.outbox.push(&Frame::request(id.clone(), body));
        self.rotation.sent(now, id);
    }

    fn handle_token_rotated(&mut self, now: Moment, re: Option<&str>, rotated: TokenRotated) {
        if !self.rotation.handle_response(now, re, rotated.ok) {
            return;
        }
        self.outputs.push_back(match rotated {
            TokenRotated { ok: true, .. } => Output::TokenRotated,
            TokenRotated { error, .. } => Output::TokenNotRotated { error: error.unwrap_or_default() },
        });
    }

    fn start_probe(&mut self, now: Moment) {
        self.probe.start(now);
        let ping = self.liveness.ping(now);
        self.outputs.push_back(Output::Ping);
        self.outbox.push(&Frame::notification(ToAgent::Ping(ping)));
    }

    fn handle_pong(&mut self) {
        self.liveness.record_pong();
        self.set_degraded(false);
    }

    fn set_degraded(&mut self, degraded: bool) {
        if self.degraded != degraded {
            self.degraded = degraded;
            self.outputs.push_back(Output::Degraded(degraded));
        }
    }

    fn handle_timer(&mut self, now: Moment) {
        if let Phase::Handshaking { until } = self.phase
            && now >= until
        {
            let error = fatal(ErrorCode::BadMessage, "no hello within five seconds");
            return self.close(CloseCode::BadMessage, Some(error));
        }
        if self.probe.poll_expired(now) {
            self.outputs.push_back(Output::Probed { alive: false });
        }
        match self.liveness.poll_action(now) {
            LivenessAction::Nothing => {}
            LivenessAction::Dead => return self.close(CloseCode::IdleTimeout, None),
            LivenessAction::Ping(ping) => {
                self.outputs.push_back(Output::Ping);
                self.outbox.push(&Frame::notification(ToAgent::Ping(ping)));
                if self.liveness.is_stuck() {
                    self.set_degraded(true);
                }
            }
        }
        if self.outbox.is_stuck(now) {
            return self.close(CloseCode::SlowConsumer, None);
        }
        if self.rotation.poll_timed_out(now) {
            let error = "the host did not respond".to_owned();
            self.outputs.push_back(Output::TokenNotRotated { error });
        }
        if self.rotation.poll_due(now) {
            self.outputs.push_back(Output::RotateToken);
        }
    }

    fn close_as_removed(&mut self, reason: String) {
        let removed = Frame::notification(ToAgent::HostRemoved(HostRemoved { reason }));
        self.send_final(&removed);
        self.close(CloseCode::HostRemoved, None);
    }

    fn close_with_goodbye(&mut self, reason: String, after: Duration) {
        let body = Goodbye { reason, reconnect_after_ms: Some(millis(after)) };
        self.send_final(&Frame::notification(ToAgent::Goodbye(body)));
        self.close(CloseCode::Restart, None);
    }

    fn execute(&mut self, action: StrikeAction) {
        match action {
            StrikeAction::Drop => {}
            StrikeAction::Respond { re, error } => {
                self.outbox.push(&Frame::response(re, ToAgent::Error(error)));
            }
            StrikeAction::Close { code, error } => self.close(code, Some(error)),
        }
    }

    /// Sends the last frame before closing, bypassing the queue.
    fn send_final(&mut self, frame: &Frame<ToAgent>) {
        if let Ok(text) = frame.encode() {
            self.outputs.push_back(Output::Send(text));
        }
    }

    fn close(&mut self, code: CloseCode, error: Option<ErrorMessage>) {
        if let Some(error) = error {
            self.send_final(&Frame::notification(ToAgent::Error(error)));
        }
        if self.probe.finish() {
            self.outputs.push_back(Output::Probed { alive: false });
        }
        self.outputs.push_back(Output::Close { code, reason: code.reason().to_owned() });
        self.phase = Phase::Closed;
    }

    fn flush(&mut self, now: Moment) {
        if let Phase::Open(pacer) = &mut self.phase
            && let Some(plan) = pacer.poll_plan(now)
        {
            self.outputs.push_back(Output::Plan(plan));
        }
        if matches!(self.phase, Phase::Closed) {
            return;
        }
        if let Some(text) = self.outbox.next(now) {
            self.outputs.push_back(Output::Send(text));
        }
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
