//! The lifecycle of the connection to the server.
//!
//! ```text
//! Off ─ Start ─▶ Connecting ─▶ Handshaking ─ hello_ack ─▶ Open
//!                   ▲  └─────────┴── failure ──────────────┤
//!                   └─ delay ends ─ Waiting ◀──────────────┴─▶ Closing ─▶ Waiting or Stopped
//! host_removed: Removed, permanently (R7)
//! ```
//!
//! Contract: call [`Session::handle`] for every event, execute the outputs of [`Session::poll_output`] in order, and
//! deliver [`Input::Timer`] no later than [`Session::poll_timeout`].

use std::collections::VecDeque;
use std::time::Duration;

use super::backoff::Backoff;
use super::outbox::Outbox;
use super::reconnect::{DisconnectHints, RetryDecision};
use super::{Event, Failure, Input, OfflineCause, Output, TokenChoice, reconnect};
use crate::delta::Base;
use crate::frame::Frame;
use crate::generation::StateVersion;
use crate::limits::STABLE_AFTER;
use crate::liveness::{Liveness, LivenessAction};
use crate::message::{CloseCode, Goodbye, Hello, Intervals, ProtocolVersion, ToServer};
use crate::moment::Moment;
use crate::secret::Secret;
use crate::strikes::Strikes;

/// Timeout for DNS, TCP, TLS and the upgrade together.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for `hello_ack`. Longer than the server's probe of an older connection (R14).
const ACK_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout for the closing handshake.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

/// State that the agent persisted in an earlier run.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Settings {
    /// Secret from the last `hello_ack`.
    pub session_secret: Option<Secret>,
    /// Whether there is a token from before the last rotation.
    pub has_previous_token: bool,
    /// Position of the cached state.
    pub position: Option<Position>,
}

/// The host's position in the sequence of desired states.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Position {
    /// The newest accepted state.
    pub version: StateVersion,
    /// Whether that state was applied in adoption mode (R32).
    pub adopting: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ConnectionState {
    Off,
    Waiting { until: Moment },
    Connecting { until: Moment },
    Handshaking { until: Moment },
    Open { since: Moment },
    Closing { until: Moment },
    Removed,
    Stopped,
}

/// The host's protocol state, across all connections.
#[derive(Debug)]
pub struct Session {
    pub(super) connection_state: ConnectionState,
    pub(super) liveness: Liveness,
    pub(super) strikes: Strikes,
    pub(super) outbox: Outbox,
    pub(super) secret: Option<Secret>,
    pub(super) position: Option<Position>,
    /// Whether a state was accepted on this connection (STATE-5).
    pub(super) fresh: bool,
    /// What the next delta refers to, if both sides of this connection support deltas.
    pub(super) base: Option<Base>,
    pub(super) hints: DisconnectHints,
    /// The id of the `token_rotate` whose token is being stored.
    pub(super) rotating: Option<Option<String>>,
    pub(super) has_previous: bool,
    /// Whether the previous token has been tried since the current one was rejected.
    pub(super) previous_tried: bool,
    pub(super) outputs: VecDeque<Output>,
    token: TokenChoice,
    backoff: Backoff,
    stopping: bool,
    close_reason: Option<String>,
}

impl Session {
    /// Creates a session that has not started. `seed` seeds the backoff jitter.
    pub fn new(settings: Settings, seed: u64) -> Self {
        Self {
            connection_state: ConnectionState::Off,
            liveness: Liveness::new(Moment::default(), &Intervals::default()),
            strikes: Strikes::default(),
            outbox: Outbox::default(),
            secret: settings.session_secret,
            position: settings.position,
            fresh: false,
            base: None,
            hints: DisconnectHints::default(),
            rotating: None,
            has_previous: settings.has_previous_token,
            previous_tried: false,
            outputs: VecDeque::new(),
            token: TokenChoice::Current,
            backoff: Backoff::new(seed),
            stopping: false,
            close_reason: None,
        }
    }

    /// Handles one input.
    pub fn handle(&mut self, now: Moment, input: Input) {
        match input {
            Input::Start if self.connection_state == ConnectionState::Off => {
                self.attempt(now, TokenChoice::Current)
            }
            Input::Start => {}
            Input::Connected => self.connected(now),
            Input::Hello(hello) => self.hello(*hello),
            Input::Text(text) => self.handle_text(now, &text),
            Input::Activity => self.liveness.record_activity(now),
            Input::Sent => self.outbox.sent(),
            Input::Timer => self.handle_timer(now),
            Input::Pong(pong) => self.push(Frame::notification(ToServer::Pong(pong))),
            Input::TokenPersisted(result) => self.token_persisted(result),
            Input::Send(frame) => self.push(*frame),
            Input::Failed(failure) => self.handle_failure(now, &failure),
            Input::Stop { reason } => self.stop(now, reason),
        }
        self.flush(now);
    }

    /// Returns the next action for the driver.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// When `Input::Timer` is due; `None` if no timer is pending.
    pub fn poll_timeout(&self) -> Option<Moment> {
        match self.connection_state {
            ConnectionState::Off | ConnectionState::Removed | ConnectionState::Stopped => None,
            ConnectionState::Waiting { until }
            | ConnectionState::Connecting { until }
            | ConnectionState::Handshaking { until }
            | ConnectionState::Closing { until } => Some(until),
            ConnectionState::Open { .. } => {
                let write_deadline = self.outbox.deadline().unwrap_or(self.liveness.deadline());
                Some(write_deadline.min(self.liveness.deadline()))
            }
        }
    }

    /// Whether containers may be stopped: a state was accepted on the current connection, which is still open
    /// (STATE-5).
    pub fn is_fresh(&self) -> bool {
        self.fresh
    }

    /// Whether the handshake is complete and the connection is open.
    pub fn is_online(&self) -> bool {
        matches!(self.connection_state, ConnectionState::Open { .. })
    }

    /// The newest accepted state's position.
    pub fn position(&self) -> Option<&Position> {
        self.position.as_ref()
    }

    fn attempt(&mut self, now: Moment, token: TokenChoice) {
        self.token = token;
        self.hints = DisconnectHints::default();
        self.strikes = Strikes::default();
        self.close_reason = None;
        self.outputs.push_back(Output::Connect(token));
        self.connection_state = ConnectionState::Connecting { until: now + CONNECT_TIMEOUT };
    }

    fn connected(&mut self, now: Moment) {
        if !matches!(self.connection_state, ConnectionState::Connecting { .. }) {
            return;
        }
        self.liveness = Liveness::new(now, &Intervals::default());
        self.connection_state = ConnectionState::Handshaking { until: now + ACK_TIMEOUT };
        self.outputs.push_back(Output::Hello);
    }

    fn hello(&mut self, mut hello: Hello) {
        if !matches!(self.connection_state, ConnectionState::Handshaking { .. }) {
            return;
        }
        hello.protocol = ProtocolVersion::CURRENT;
        hello.identity.session_secret_prev = self.secret.clone();
        hello.epoch = self.position.as_ref().map(|position| position.version.epoch.clone());
        hello.generation = self.position.as_ref().map_or(0, |position| position.version.generation);
        self.outbox.push(Frame::notification(ToServer::Hello(Box::new(hello))));
    }

    fn push(&mut self, frame: Frame<ToServer>) {
        if self.is_online()
            || matches!(self.connection_state, ConnectionState::Handshaking { .. })
                && is_allowed_before_ack(&frame.body)
        {
            self.outbox.push(frame);
        }
    }

    fn flush(&mut self, now: Moment) {
        if !matches!(
            self.connection_state,
            ConnectionState::Handshaking { .. } | ConnectionState::Open { .. }
        ) {
            return;
        }
        if let Some(text) = self.outbox.next(now) {
            self.outputs.push_back(Output::Send(text));
        }
    }

    /// Sends a final frame, bypassing the queue, before the connection closes.
    pub(super) fn send_final(&mut self, frame: &Frame<ToServer>) {
        if let Ok(text) = frame.encode() {
            self.outputs.push_back(Output::Send(text));
        }
    }

    /// Closes the connection from this side.
    pub(super) fn close(&mut self, now: Moment, code: CloseCode, reason: String) {
        self.outputs.push_back(Output::Close { code, reason: code.reason().to_owned() });
        self.close_reason = Some(reason);
        self.reset_connection(now);
        self.connection_state = ConnectionState::Closing { until: now + CLOSE_TIMEOUT };
    }

    fn handle_failure(&mut self, now: Moment, failure: &Failure) {
        match self.connection_state {
            ConnectionState::Off
            | ConnectionState::Waiting { .. }
            | ConnectionState::Removed
            | ConnectionState::Stopped => return,
            ConnectionState::Connecting { .. }
            | ConnectionState::Handshaking { .. }
            | ConnectionState::Open { .. }
            | ConnectionState::Closing { .. } => {}
        }
        self.reset_connection(now);
        if self.stopping {
            return self.end();
        }
        let mut reason = self.close_reason.take().unwrap_or_else(|| failure.to_string());
        if let Some(error) = &self.hints.error {
            reason = format!("{reason}: {}", error.message);
        }
        match reconnect::decide(failure, &self.hints, &mut self.backoff) {
            RetryDecision::Never => self.handle_removed(reason),
            RetryDecision::Retry(OfflineCause::Unauthorized | OfflineCause::Replaced, _)
                if self.has_previous && !self.previous_tried =>
            {
                self.previous_tried = true;
                self.attempt(now, TokenChoice::Previous);
            }
            RetryDecision::Retry(cause, delay) => {
                self.previous_tried &= matches!(cause, OfflineCause::Unauthorized | OfflineCause::Replaced);
                let event = Event::Offline { reason, cause, retry_in: Some(delay) };
                self.outputs.push_back(Output::Event(event));
                self.connection_state = ConnectionState::Waiting { until: now + delay };
            }
        }
    }

    /// Resets the per-connection state.
    fn reset_connection(&mut self, now: Moment) {
        if let ConnectionState::Open { since } = self.connection_state
            && now.since(since) >= STABLE_AFTER
        {
            self.backoff.reset();
        }
        self.fresh = false;
        self.base = None;
        self.rotating = None;
        self.outbox.clear();
    }

    pub(super) fn handle_removed(&mut self, reason: String) {
        if matches!(self.connection_state, ConnectionState::Handshaking { .. } | ConnectionState::Open { .. })
        {
            let code = CloseCode::Normal;
            self.outputs.push_back(Output::Close { code, reason: code.reason().to_owned() });
        }
        self.fresh = false;
        self.base = None;
        self.outbox.clear();
        self.connection_state = ConnectionState::Removed;
        let cause = OfflineCause::Removed;
        self.outputs.push_back(Output::Event(Event::Offline {
            reason: reason.clone(),
            cause,
            retry_in: None,
        }));
        self.outputs.push_back(Output::Event(Event::Removed { reason }));
    }

    fn handle_timer(&mut self, now: Moment) {
        match self.connection_state {
            ConnectionState::Waiting { until } if now >= until => {
                // After a delay, start again with the current token.
                self.previous_tried = false;
                self.attempt(now, TokenChoice::Current);
            }
            ConnectionState::Connecting { until }
            | ConnectionState::Handshaking { until }
            | ConnectionState::Closing { until }
                if now >= until =>
            {
                self.outputs.push_back(Output::Abort);
                let text = "timed out waiting for the server".to_owned();
                self.handle_failure(now, &Failure::Broken(text));
            }
            ConnectionState::Open { .. } => self.check_liveness(now),
            _ => {}
        }
    }

    /// Sends pings, and closes a dead or blocked connection (CONNECT-5).
    fn check_liveness(&mut self, now: Moment) {
        match self.liveness.poll_action(now) {
            LivenessAction::Nothing => {}
            LivenessAction::Ping(ping) => {
                self.outputs.push_back(Output::Ping);
                self.outbox.push(Frame::notification(ToServer::Ping(ping)));
            }
            LivenessAction::Dead => {
                let text = "timed out waiting for the server".to_owned();
                return self.close(now, CloseCode::IdleTimeout, text);
            }
        }
        if self.outbox.is_stuck(now) {
            self.close(
                now,
                CloseCode::SlowConsumer,
                "the server is not reading from the connection".to_owned(),
            );
        }
    }

    fn stop(&mut self, now: Moment, reason: String) {
        if self.stopping || self.connection_state == ConnectionState::Stopped {
            return;
        }
        self.stopping = true;
        match self.connection_state {
            ConnectionState::Off
            | ConnectionState::Waiting { .. }
            | ConnectionState::Removed
            | ConnectionState::Stopped => self.end(),
            ConnectionState::Connecting { .. } | ConnectionState::Handshaking { .. } => {
                self.outputs.push_back(Output::Abort);
                self.reset_connection(now);
                self.end();
            }
            ConnectionState::Open { .. } => {
                let goodbye = Goodbye { reason, reconnect_after_ms: None };
                self.send_final(&Frame::notification(ToServer::Goodbye(goodbye)));
                self.close(now, CloseCode::Normal, "the agent was stopped".to_owned());
            }
            ConnectionState::Closing { .. } => {}
        }
    }

    fn end(&mut self) {
        self.connection_state = ConnectionState::Stopped;
        let reason = "the agent was stopped".to_owned();
        let cause = OfflineCause::Stopped;
        self.outputs.push_back(Output::Event(Event::Offline { reason, cause, retry_in: None }));
        self.outputs.push_back(Output::Stopped);
    }
}

/// Whether a message may be sent before `hello_ack`.
fn is_allowed_before_ack(body: &ToServer) -> bool {
    matches!(body, ToServer::Ping(_) | ToServer::Pong(_))
}
