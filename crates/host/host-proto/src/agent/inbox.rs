//! Handles messages from the server on an established connection.

use super::session::{ConnectionState, Session};
use super::{Event, Output};
use crate::delta::{self, Base, DeltaError, StateDelta};
use crate::desired::DesiredState;
use crate::frame::Frame;
use crate::generation::StateVersion;
use crate::message::{
    ErrorCode, ErrorMessage, HelloAck, StateApplied, ToAgent, ToServer, TokenRotate, TokenRotated,
};
use crate::moment::Moment;
use crate::report::{Outcome, RefusedReason};
use crate::strikes::{StrikeAction, non_fatal};

impl Session {
    pub(super) fn handle_text(&mut self, now: Moment, text: &str) {
        if !matches!(
            self.connection_state,
            ConnectionState::Handshaking { .. } | ConnectionState::Open { .. }
        ) {
            return;
        }
        self.liveness.record_activity(now);
        let frame = match Frame::<ToAgent>::decode(text) {
            Ok(frame) => frame,
            Err(violation) => {
                let action = self.strikes.handle_decode_error(&violation);
                return self.apply_strike_action(now, action);
            }
        };
        if let Some(violation) = self.ordering_error(&frame.body) {
            let action = self.strikes.record_violation(frame.id, violation.to_owned());
            return self.apply_strike_action(now, action);
        }
        self.strikes.reset();
        if let (Some(base), ToAgent::DesiredState(_)) = (&mut self.base, &frame.body) {
            *base = Base::new(text);
        }
        self.handle_message(now, frame);
    }

    fn ordering_error(&self, body: &ToAgent) -> Option<&'static str> {
        match (&self.connection_state, body) {
            (ConnectionState::Open { .. }, ToAgent::HelloAck(_)) => Some("duplicate hello response"),
            (ConnectionState::Open { .. }, _) => None,
            (
                _,
                ToAgent::HelloAck(_)
                | ToAgent::Error(_)
                | ToAgent::Goodbye(_)
                | ToAgent::HostRemoved(_)
                | ToAgent::Ping(_)
                | ToAgent::Pong(_),
            ) => None,
            _ => Some("message received before the hello response"),
        }
    }

    fn apply_strike_action(&mut self, now: Moment, action: StrikeAction) {
        match action {
            StrikeAction::Drop => {}
            StrikeAction::Respond { re, error } => {
                self.outbox.push(Frame::response(re, ToServer::Error(error)))
            }
            StrikeAction::Close { code, error } => {
                let reason = error.message.clone();
                self.send_final(&Frame::notification(ToServer::Error(error)));
                self.close(now, code, format!("invalid message from the server: {reason}"));
            }
        }
    }

    fn handle_message(&mut self, now: Moment, frame: Frame<ToAgent>) {
        match frame.body {
            ToAgent::HelloAck(ack) => self.handle_hello_ack(now, ack),
            ToAgent::Ping(ping) => self.outputs.push_back(Output::ForwardPing(ping)),
            ToAgent::Pong(_) => self.liveness.record_pong(),
            ToAgent::Goodbye(goodbye) => {
                let after = goodbye.reconnect_after_ms.map(std::time::Duration::from_millis);
                self.hints.reconnect_after = after;
            }
            ToAgent::Error(error) => self.handle_error(error),
            ToAgent::TokenRotate(rotate) => self.handle_token_rotate(frame.id, rotate),
            ToAgent::DesiredState(state) => self.handle_desired_state(state),
            ToAgent::StateDelta(delta) => self.handle_delta(frame.id, &delta),
            ToAgent::HostRemoved(removed) => self.handle_removed(removed.reason),
            body => {
                let frame = Frame { id: frame.id, re: frame.re, body };
                self.outputs.push_back(Output::Request(Box::new(frame)));
            }
        }
    }

    fn handle_hello_ack(&mut self, now: Moment, ack: HelloAck) {
        self.liveness.set_intervals(now, &ack.intervals);
        self.hints.spread = std::time::Duration::from_millis(ack.reconnect_spread_ms.min(60_000));
        self.secret = Some(ack.session_secret.clone());
        self.outputs.push_back(Output::PersistSecret(ack.session_secret.clone()));
        self.previous_tried = false;
        self.base = ack.features.iter().any(|it| it == delta::FEATURE).then(Base::default);
        self.connection_state = ConnectionState::Open { since: now };
        self.outputs.push_back(Output::Event(Event::Online(Box::new(ack))));
    }

    fn handle_error(&mut self, error: ErrorMessage) {
        if error.fatal {
            self.hints.error = Some(error.clone());
        }
        self.outputs.push_back(Output::Event(Event::Error(error)));
    }

    fn handle_token_rotate(&mut self, id: Option<String>, rotate: TokenRotate) {
        self.rotating = Some(id);
        self.outputs.push_back(Output::PersistToken(rotate.host_token));
    }

    /// Reports whether the new token was persisted. The server is not notified before this (TOKEN-3).
    pub(super) fn token_persisted(&mut self, result: Result<(), String>) {
        let Some(re) = self.rotating.take() else { return };
        self.has_previous |= result.is_ok();
        let response = TokenRotated { ok: result.is_ok(), error: result.err() };
        self.outbox.push(Frame::response(re, ToServer::TokenRotated(response)));
    }

    /// Rebuilds the whole state, so that nothing behind the session sees a delta. An error makes the server send it.
    fn handle_delta(&mut self, id: Option<String>, delta: &StateDelta) {
        match self.base.as_mut().map_or(Err(DeltaError::Mismatch), |base| base.apply(delta)) {
            Ok(state) => self.handle_desired_state(state),
            Err(error) => {
                let error = non_fatal(ErrorCode::BadMessage, error.to_string());
                self.outbox.push(Frame::response(id, ToServer::Error(error)));
            }
        }
    }

    /// Accepts a desired state unless its generation is stale (STATE-6, R32).
    fn handle_desired_state(&mut self, state: Box<DesiredState>) {
        let version = StateVersion::new(state.epoch.clone(), state.generation);
        let current = self.position.as_ref().filter(|position| position.version.epoch == version.epoch);
        if let Some(current) = current.filter(|current| version.generation <= current.version.generation) {
            let applied = current.version.clone();
            return self.reject_stale_state(&version, applied);
        }
        let adopting = state.adopt || current.is_none();
        self.position = Some(super::Position { version, adopting });
        self.fresh = true;
        self.outputs.push_back(Output::Apply { state, adopt: adopting });
    }

    fn reject_stale_state(&mut self, offered: &StateVersion, applied: StateVersion) {
        let event = Event::StaleState { generation: offered.generation, applied: applied.generation };
        self.outputs.push_back(Output::Event(event));
        let response = StateApplied {
            epoch: applied.epoch,
            generation: applied.generation,
            result: Outcome::Refused,
            refused_reason: Some(RefusedReason::StaleGeneration),
            sections: std::collections::BTreeMap::new(),
            items: Vec::new(),
            replicas: Vec::new(),
            removed: Vec::new(),
            idle: Vec::new(),
            net_selftest: None,
            blocks: None,
            left_volumes: None,
            inventory: None,
            duration_ms: 0,
        };
        self.outbox.push(Frame::notification(ToServer::StateApplied(Box::new(response))));
    }
}
