//! The connection settings flow: store a candidate, connect with it, then commit or revert.
//!
//! ```text
//! Idle ─ offer or restart ─▶ Preparing ─ OpAMP settings differ ─▶ Leaving ─▶ Trying ─▶ Idle
//!                                └─ invalid, or no reconnect needed ─▶ Idle
//! Idle ─ stored credentials refused at startup ─▶ TryingLocal ─▶ Idle
//! ```

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;

use super::connection_state::{certificate, merge, strip_unaccepted};
use super::{Action, AgentSession, ConnectionState, Event, Failure, Status, Transport};
use crate::wire::{
    self, AgentCapabilities as Bit, ConnectionSettingsOffers as Offers, ConnectionSettingsStatuses as Outcome,
};
use crate::{Moment, Part};

/// Attempts with a candidate before transient failures revert it.
const MAX_ATTEMPTS: u32 = 3;
/// A candidate is reverted if its server asks for a longer retry delay.
const MAX_TRIAL_DELAY: Duration = Duration::from_secs(300);
/// Maximum number of offers queued behind the current one. They are partial, so a later one does not replace an earlier
/// one.
const MAX_QUEUED: usize = 8;
/// Largest encoded size of the merged settings.
const MAX_SETTINGS_BYTES: usize = 1024 * 1024;

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    #[default]
    Disabled,
    Idle,
    Preparing,
    Leaving,
    TryingLocal,
    Trying {
        failures: u32,
    },
}

#[derive(Default)]
pub(super) struct Connection {
    pub(super) state: ConnectionState,
    pub(super) phase: Phase,
    /// The first attempt waits for a resumed candidate, because the server may have retired the old credentials.
    pub(super) start_deferred: bool,
    pub(super) csr_sent: bool,
    local: wire::OpAmpConnectionSettings,
    revert_pending: bool,
    /// Whether a server has answered this process.
    pub(super) was_online: bool,
    queued: VecDeque<Offers>,
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection").field("phase", &self.phase).finish_non_exhaustive()
    }
}

impl Connection {
    pub(super) fn is_trying(&self) -> bool {
        matches!(self.phase, Phase::Trying { .. } | Phase::TryingLocal)
    }

    pub(super) fn is_trying_another_endpoint(&self) -> bool {
        let (Phase::Trying { .. }, Some(candidate)) = (self.phase, &self.state.candidate) else {
            return false;
        };
        self.dial_settings(candidate).destination_endpoint
            != self.dial_settings(&self.state.accepted).destination_endpoint
    }

    /// The part of the settings that only a new connection can verify.
    fn dial_settings(&self, settings: &Offers) -> wire::OpAmpConnectionSettings {
        let mut opamp = settings.opamp.clone().unwrap_or_else(|| self.local.clone());
        if opamp.destination_endpoint.is_empty() {
            opamp.destination_endpoint.clone_from(&self.local.destination_endpoint);
        }
        wire::OpAmpConnectionSettings { heartbeat_interval_seconds: 0, ..opamp }
    }

    fn transport(&self) -> Transport {
        let candidate = self.state.candidate.as_ref().filter(|_| self.is_trying());
        let endpoint = match self.phase {
            Phase::TryingLocal => self.local.destination_endpoint.clone(),
            _ => self.dial_settings(candidate.unwrap_or(&self.state.accepted)).destination_endpoint,
        };
        if endpoint.trim_start().starts_with(['w', 'W']) { Transport::WebSocket } else { Transport::Http }
    }
}

impl AgentSession {
    /// Handles connection settings offers, resuming from `state`. Call it before [`super::Input::Start`].
    ///
    /// `local` holds the locally configured endpoint and, if there is one, the bootstrap certificate.
    pub fn enable_connection_settings(
        &mut self,
        local: wire::OpAmpConnectionSettings,
        mut state: ConnectionState,
    ) {
        strip_unaccepted(&mut state.accepted, self.capabilities.value);
        let mut phase = Phase::Idle;
        if let Some(candidate) = &mut state.candidate {
            strip_unaccepted(candidate, self.capabilities.value);
            self.actions.push_back(Action::PrepareSettings(Box::new(candidate.clone())));
            phase = Phase::Preparing;
        }
        self.parts.set(Status::ConnectionSettingsStatus(state.status.clone().unwrap_or_default()));
        self.connection = Connection { state, phase, local, ..Connection::default() };
        self.transport = self.connection.transport();
        self.adopt_heartbeat();
    }

    /// The accepted and candidate settings.
    pub fn connection_state(&self) -> &ConnectionState {
        &self.connection.state
    }

    pub(super) fn handle_settings_offer(&mut self, mut offer: Offers) {
        let capabilities = self.capabilities.value;
        let enabled = self.connection.phase != Phase::Disabled;
        // Ambiguity 27: an agent with heartbeats takes the interval even if it accepts no OpAMP settings.
        if capabilities.has(Bit::ReportsHeartbeat)
            && !(enabled && capabilities.has(Bit::AcceptsOpAmpConnectionSettings))
            && let Some(opamp) = offer.opamp.take()
        {
            self.offered_heartbeat = Some(opamp.heartbeat_interval_seconds);
        }
        if !enabled || self.connection.queued.back() == Some(&offer) {
            return;
        }
        if self.connection.queued.len() == MAX_QUEUED {
            self.connection.queued.pop_front();
        }
        self.connection.queued.push_back(offer);
        self.begin_queued_offers();
    }

    fn begin_queued_offers(&mut self) {
        while self.connection.phase == Phase::Idle
            && let Some(offer) = self.connection.queued.pop_front()
        {
            self.begin_offer(offer);
        }
    }

    fn begin_offer(&mut self, mut offer: Offers) {
        let hash = offer.hash.clone();
        let id = if hash.is_empty() {
            Bytes::copy_from_slice(&crate::hash::sha256(&offer.encode_to_vec()))
        } else {
            hash.clone()
        };
        if id == self.connection.state.offer_id {
            self.resend.repeat.insert(Part::ConnectionSettingsStatus);
            return;
        }
        self.connection.state.offer_id = id;
        let stripped = strip_unaccepted(&mut offer, self.capabilities.value);
        if !stripped.is_empty() {
            let reason = format!("the agent does not accept settings for {}", stripped.join(", "));
            if offer == (Offers { hash: hash.clone(), ..Offers::default() }) {
                return self.set_settings_status(hash, Outcome::Failed, reason);
            }
            self.event(Event::Ignored { reason });
        }
        let candidate = merge(self.connection.state.accepted.clone(), offer);
        if candidate.encoded_len() > MAX_SETTINGS_BYTES {
            let reason = format!("connection settings exceed {MAX_SETTINGS_BYTES} bytes");
            return self.set_settings_status(hash, Outcome::Failed, reason);
        }
        self.connection.state.candidate = Some(candidate.clone());
        self.connection.phase = Phase::Preparing;
        self.set_settings_status(hash, Outcome::Applying, String::new());
        self.actions.push_back(Action::PrepareSettings(Box::new(candidate)));
    }

    pub(super) fn settings_prepared(&mut self, now: Moment, result: Result<Box<Offers>, String>) {
        let connection = &mut self.connection;
        if connection.phase != Phase::Preparing {
            return;
        }
        match result {
            Err(reason) => self.resolve_candidate(Err(reason)),
            Ok(candidate) => {
                let unchanged = connection.dial_settings(&candidate)
                    == connection.dial_settings(&connection.state.accepted);
                connection.state.candidate = Some(*candidate);
                if unchanged {
                    self.resolve_candidate(Ok(()));
                } else {
                    connection.phase = Phase::Leaving;
                }
            }
        }
        if std::mem::take(&mut self.connection.start_deferred) {
            self.start(now);
        }
    }

    /// Runs before each attempt, when no connection or request is in flight.
    pub(super) fn switch_settings(&mut self) {
        let revert = std::mem::take(&mut self.connection.revert_pending);
        if self.connection.phase == Phase::Leaving {
            self.connection.phase = Phase::Trying { failures: 0 };
            self.actions.push_back(Action::UseCandidateSettings);
        } else if self.connection.phase == Phase::TryingLocal {
            self.actions.push_back(Action::UseLocalSettings);
        } else if revert {
            self.actions.push_back(Action::UseAcceptedSettings);
        } else {
            return;
        }
        // It may be another server, on another transport.
        self.transport = self.connection.transport();
        self.pending_request = None;
        self.resend.full = true;
        self.commands.repeat();
        self.backoff.reset();
    }

    /// Counts a failed attempt against the candidate, if one is being tried. Returns the delay before the next attempt.
    pub(super) fn trial_failed(&mut self, failure: &Failure, delay: Duration) -> Duration {
        let (Phase::Trying { failures }, None) = (&mut self.connection.phase, self.stop_deadline) else {
            return self.alternate_with_local(failure, delay);
        };
        *failures += 1;
        let transient = match failure {
            Failure::Broken(_) => true,
            Failure::Closed { code, .. } => *code != Some(1008),
            Failure::Status { code, .. } => matches!(code, 408 | 429 | 500..),
            Failure::Protocol(_) => false,
        };
        if transient && *failures < MAX_ATTEMPTS && delay <= MAX_TRIAL_DELAY {
            return delay;
        }
        self.connection.revert_pending = true;
        self.resolve_candidate(Err(format!("cannot connect with the offered settings: {failure}")));
        Duration::ZERO
    }

    /// Restarting an agent with a new local token must recover it from revoked stored credentials. Only a 401 or 403
    /// triggers this: anyone on the path could cause a network or TLS error to bring back older trust settings.
    fn alternate_with_local(&mut self, failure: &Failure, delay: Duration) -> Duration {
        let connection = &mut self.connection;
        match (connection.phase, failure) {
            (Phase::TryingLocal, _) => {
                connection.phase = Phase::Idle;
                connection.revert_pending = true;
                delay.max(self.timing.throttle_min)
            }
            (Phase::Idle, Failure::Status { code: 401 | 403, .. })
                if !connection.was_online
                    && connection.dial_settings(&connection.state.accepted) != connection.local =>
            {
                connection.phase = Phase::TryingLocal;
                Duration::ZERO
            }
            _ => delay,
        }
    }

    pub(super) fn trial_succeeded(&mut self) {
        if self.connection.phase != Phase::TryingLocal {
            return self.resolve_candidate(Ok(()));
        }
        self.connection.phase = Phase::Idle;
        self.offered_heartbeat = None;
        // An empty status makes the server offer its settings again.
        let state = &mut self.connection.state;
        state.accepted.opamp = None;
        state.status = None;
        state.offer_id = Bytes::new();
        self.parts.set(Status::ConnectionSettingsStatus(wire::ConnectionSettingsStatus::default()));
        self.persist_connection();
        self.actions.push_back(Action::SettingsReset);
    }

    fn resolve_candidate(&mut self, result: Result<(), String>) {
        let Some(candidate) = self.connection.state.candidate.take() else { return };
        self.connection.phase = Phase::Idle;
        if let Some(offered) = certificate(&candidate) {
            self.certificate_resolved(offered, &result);
        }
        let hash = candidate.hash.clone();
        match result {
            Ok(()) => {
                self.connection.state.accepted = candidate;
                self.adopt_heartbeat();
                self.set_settings_status(hash, Outcome::Applied, String::new());
            }
            Err(reason) => self.set_settings_status(hash, Outcome::Failed, reason),
        }
        self.begin_queued_offers();
    }

    fn adopt_heartbeat(&mut self) {
        if let Some(opamp) = &self.connection.state.accepted.opamp {
            self.offered_heartbeat = Some(opamp.heartbeat_interval_seconds);
        }
    }

    fn set_settings_status(&mut self, hash: Bytes, outcome: Outcome, error: String) {
        let status = wire::ConnectionSettingsStatus {
            last_connection_settings_hash: hash,
            status: outcome.into(),
            error_message: super::config::truncate_error(error),
        };
        self.parts.set(Status::ConnectionSettingsStatus(status.clone()));
        self.connection.state.status = Some(status.clone());
        self.persist_connection();
        if outcome != Outcome::Applying {
            self.actions.push_back(Action::SettingsResolved(status));
        }
    }

    pub(super) fn persist_connection(&mut self) {
        self.actions.push_back(Action::PersistConnection(Box::new(self.connection.state.clone())));
    }
}
