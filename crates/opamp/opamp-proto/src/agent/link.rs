//! The connection lifecycle: connecting, awaiting the first response, open, closing and backing off.
//!
//! ```text
//!                 ┌───────── backoff over ─────────┐
//! Off ─ start ─▶ Connecting ─▶ Awaiting ─▶ Open    Waiting ◀─ failure ─ any of the three
//!                (WebSocket)      ▲          │
//!                                 └── HTTP: each request
//! Open, Awaiting ─ stop, reconnect, UNAVAILABLE ─▶ Closing ─▶ Stopped or Waiting
//! ```
//! HTTP has no `Connecting` state. It is in `Awaiting` while a request is in flight, so there is only one at a time.

use std::time::Duration;

use super::compose::Disconnect;
use super::connection_settings::Phase;
use super::{AgentSession, Event, Failure, Output, Restarting, Transport};
use crate::capabilities::AgentCapabilities;
use crate::moment::Moment;
use crate::raw::PartSet;
use crate::wire::AgentCapabilities as Bit;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Link {
    Off,
    /// Backing off before the next attempt.
    Waiting {
        until: Moment,
    },
    /// WebSocket: the handshake is in progress.
    Connecting {
        until: Moment,
    },
    /// A message is unanswered and nothing else may be sent.
    Awaiting {
        until: Moment,
    },
    Open {
        since: Moment,
    },
    /// `agent_disconnect` was sent; waiting for the connection (HTTP: the request) to end.
    Closing {
        until: Moment,
        then: AfterClose,
    },
    Stopped,
}

/// What to do once the connection has closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AfterClose {
    Stop,
    Retry(Duration),
}

/// How the server responded to a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ResponseOutcome {
    Accepted,
    /// It ends the wait, but does not show that the agent can work with this server.
    Inconclusive,
    /// The message must not be retransmitted.
    Refused(String),
    Unavailable {
        retry_after: Option<Duration>,
        text: String,
    },
}

/// Upper bound for a server-requested retry delay. Longer ones are assumed to be mistakes.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(24 * 60 * 60);

impl Link {
    pub(super) fn accepts_messages(self) -> bool {
        matches!(self, Self::Awaiting { .. } | Self::Open { .. })
    }
}

impl AgentSession {
    pub(super) fn start(&mut self, now: Moment) {
        if self.link != Link::Off {
            return;
        }
        if self.connection.phase == Phase::Preparing {
            self.connection.start_deferred = true;
            return;
        }
        if self.unsaved {
            self.unsaved = false;
            self.persist();
        }
        self.attempt(now);
    }

    /// Starts an attempt: opens a connection, or retransmits the unanswered request, or sends a new one.
    fn attempt(&mut self, now: Moment) {
        self.switch_settings();
        match self.transport {
            Transport::WebSocket => {
                self.outputs.push_back(Output::Connect);
                self.link = Link::Connecting { until: now + self.timing.connect };
            }
            Transport::Http => self.request(now),
        }
    }

    pub(super) fn connected(&mut self, now: Moment) {
        if !matches!(self.link, Link::Connecting { .. }) {
            return;
        }
        // STAT-2: a status report is sent first. After a reconnect it carries only changes (STAT-5); a server that lost
        // the rest sees a sequence gap or an unknown agent and requests the full state (Ambiguity 3).
        let message = self.compose(now, Disconnect::No);
        self.outputs.push_back(message.send());
        self.writing = true;
        self.link = Link::Awaiting { until: now + self.timing.answer };
    }

    /// HTTP: retransmits the unanswered request byte for byte, or sends a new one.
    fn request(&mut self, now: Moment) {
        let message = match self.pending_request.take() {
            Some(message) => message,
            None => self.compose(now, Disconnect::No),
        };
        self.outputs.push_back(message.send());
        self.pending_request = Some(message);
        self.link = Link::Awaiting { until: now + self.timing.answer };
    }

    /// Sends pending changes if the link is open and idle.
    pub(super) fn flush(&mut self, now: Moment) {
        let open = matches!(self.link, Link::Open { .. });
        if open && self.stop_deadline.is_none() && self.connection.phase == Phase::Leaving {
            self.online = false;
            let reason = "reconnecting with new connection settings".to_owned();
            self.event(Event::Disconnected { reason, next: Restarting::In(Duration::ZERO) });
            return self.disconnect(now, AfterClose::Retry(Duration::ZERO));
        }
        if open && self.stop_deadline.is_none() && !self.writing && self.has_pending_changes() {
            self.report(now);
        }
    }

    fn report(&mut self, now: Moment) {
        match self.transport {
            Transport::Http => self.request(now),
            Transport::WebSocket => {
                let message = self.compose(now, Disconnect::No);
                self.outputs.push_back(message.send());
                self.writing = true;
            }
        }
    }

    /// When the next poll or heartbeat is due, counted from the last message of any kind.
    pub(super) fn next_heartbeat(&self) -> Option<Moment> {
        // No heartbeat is needed while a write is pending.
        if self.writing || self.stop_deadline.is_some() {
            return None;
        }
        let has_heartbeat = |capabilities: AgentCapabilities| capabilities.has(Bit::ReportsHeartbeat);
        let offered = self.offered_heartbeat.filter(|_| has_heartbeat(self.capabilities.value));
        let interval = match (self.transport, offered) {
            // HTTP-6: polling is never off.
            (Transport::Http, None | Some(0)) => self.timing.poll,
            (Transport::WebSocket, Some(0)) => return None,
            (_, Some(seconds)) => Duration::from_secs(seconds),
            (Transport::WebSocket, None) if has_heartbeat(self.capabilities.value) => self.timing.heartbeat,
            (Transport::WebSocket, None) => return None,
        };
        Some(self.last_sent + interval)
    }

    /// Handles any response from the server, including an error.
    pub(super) fn handle_response(&mut self, now: Moment, outcome: &ResponseOutcome) {
        if let ResponseOutcome::Unavailable { retry_after, text } = outcome {
            let delay = self.throttle(*retry_after);
            let reason = format!("the server is unavailable: {text}");
            let delay = self.trial_failed(&Failure::Broken(reason.clone()), delay);
            return self.disconnect_and_retry(now, delay, reason);
        }
        if self.connection.is_trying() && *outcome != ResponseOutcome::Inconclusive {
            if let ResponseOutcome::Refused(reason) = outcome {
                let delay = self.trial_failed(&Failure::Protocol(reason.clone()), Duration::ZERO);
                return self.disconnect_and_retry(now, delay, reason.clone());
            }
            self.trial_succeeded();
        }
        self.pending_request = None;
        self.unconfirmed = PartSet::EMPTY;
        self.commands.confirm();
        if matches!(self.link, Link::Awaiting { .. }) {
            self.link = Link::Open { since: now };
        }
        if self.transport == Transport::Http {
            self.backoff.reset();
        }
        // Behind a gateway, a refusal is all that an agent sees of not being admitted.
        if !self.online && *outcome == ResponseOutcome::Accepted {
            self.online = true;
            self.connection.was_online = true;
            self.connection.csr_sent = false;
            self.event(Event::Connected { server: self.server });
        }
        if self.stop_deadline.is_some() {
            self.disconnect(now, AfterClose::Stop);
        }
    }

    /// Disconnects, and reconnects after a delay.
    fn disconnect_and_retry(&mut self, now: Moment, delay: Duration, reason: String) {
        self.online = false;
        if self.stop_deadline.is_some() {
            return self.finish_stop();
        }
        self.event(Event::Disconnected { reason, next: Restarting::In(delay) });
        match self.transport {
            Transport::WebSocket => self.disconnect(now, AfterClose::Retry(delay)),
            Transport::Http => self.link = Link::Waiting { until: now + delay },
        }
    }

    /// Sends `agent_disconnect` with any pending changes, then the Close frame.
    fn disconnect(&mut self, now: Moment, then: AfterClose) {
        while self.transport == Transport::WebSocket && (self.custom_due() || self.commands.due() > 1) {
            self.report(now);
        }
        let message = self.compose(now, Disconnect::Yes);
        self.outputs.push_back(message.send());
        if self.transport == Transport::WebSocket {
            self.outputs.push_back(Output::Close);
        }
        self.link = Link::Closing { until: now + self.timing.close, then };
    }

    /// Handles a lost connection or a failed attempt.
    pub(super) fn failed(&mut self, now: Moment, failure: &Failure) {
        match self.link {
            Link::Off | Link::Waiting { .. } | Link::Stopped => {}
            Link::Closing { then, .. } => self.closed(now, then),
            Link::Awaiting { .. } if self.is_final(failure) => self.drop_rejected_message(now, failure),
            Link::Connecting { .. } | Link::Awaiting { .. } | Link::Open { .. } => {
                let delay = self.retry_delay(now, failure);
                let delay = self.trial_failed(failure, delay);
                self.connection_lost();
                self.online = false;
                if self.stop_deadline.is_some() {
                    return self.finish_stop();
                }
                self.event(Event::Disconnected { reason: failure.to_string(), next: Restarting::In(delay) });
                self.schedule_retry(now, delay);
            }
        }
    }

    /// Whether an HTTP status rejects this specific message, so that retransmitting it is pointless.
    fn is_final(&self, failure: &Failure) -> bool {
        let final_status =
            matches!(failure, Failure::Status { code: 400 | 411 | 413 | 414 | 415 | 422 | 431, .. });
        self.transport == Transport::Http && final_status && !self.connection.is_trying()
    }

    fn drop_rejected_message(&mut self, now: Moment, failure: &Failure) {
        self.pending_request = None;
        self.event(Event::MessageRefused { reason: failure.to_string() });
        self.link = Link::Open { since: now };
        if self.stop_deadline.is_some() {
            self.finish_stop();
        }
    }

    fn retry_delay(&mut self, now: Moment, failure: &Failure) -> Duration {
        match failure {
            Failure::Status { code: 429 | 503, retry_after, .. } => self.throttle(*retry_after),
            // 401 and other client errors need an operator, so fast retries do not help (Ambiguity 43).
            Failure::Status { code: 400..500, retry_after, .. } => {
                self.throttle(None).max(retry_after.unwrap_or_default().min(MAX_RETRY_AFTER))
            }
            Failure::Status { retry_after: Some(time), .. } => self.throttle(Some(*time)),
            // 1008 rejects a revoked agent; 1013 means that the server is overloaded.
            Failure::Closed { code: Some(1008 | 1013), .. } => self.throttle(None),
            Failure::Broken(_) | Failure::Closed { .. } if self.may_reconnect_immediately(now) => {
                Duration::ZERO
            }
            Failure::Broken(_) | Failure::Closed { .. } | Failure::Protocol(_) | Failure::Status { .. } => {
                self.backoff.next()
            }
        }
    }

    /// An established WebSocket may reconnect immediately, unless it keeps breaking right after connecting.
    fn may_reconnect_immediately(&mut self, now: Moment) -> bool {
        let Link::Open { since } = self.link else { return false };
        if self.transport == Transport::Http {
            return false;
        }
        if now.since(since) >= self.timing.settled {
            self.backoff.reset();
        }
        self.backoff.take_immediate()
    }

    /// The server's retry delay or the backoff, whichever is longer. At least 30 s if the server gave none.
    fn throttle(&mut self, retry_after: Option<Duration>) -> Duration {
        let backoff = self.backoff.next();
        match retry_after {
            Some(retry_after) => retry_after.min(MAX_RETRY_AFTER).max(backoff),
            None => self.timing.throttle_min + backoff,
        }
    }

    fn schedule_retry(&mut self, now: Moment, delay: Duration) {
        if delay.is_zero() {
            self.attempt(now);
        } else {
            self.link = Link::Waiting { until: now + delay };
        }
    }

    /// A broken WebSocket may have lost anything sent since the last server message.
    fn connection_lost(&mut self) {
        self.writing = false;
        if self.transport == Transport::WebSocket {
            self.parts.mark_unreported(std::mem::take(&mut self.unconfirmed));
            self.commands.repeat();
        }
    }

    fn closed(&mut self, now: Moment, then: AfterClose) {
        self.connection_lost();
        match then {
            AfterClose::Stop => self.finish_stop(),
            AfterClose::Retry(delay) => self.schedule_retry(now, delay),
        }
    }

    /// HTTP: the response to `agent_disconnect` arrived or is no longer awaited.
    pub(super) fn handle_disconnect_response(&mut self, now: Moment) {
        if let (Transport::Http, Link::Closing { then, .. }) = (self.transport, self.link) {
            self.closed(now, then);
        }
    }

    pub(super) fn timer(&mut self, now: Moment) {
        if self.stop_deadline.is_some_and(|stop| now >= stop) && self.link != Link::Stopped {
            self.outputs.push_back(Output::Abort);
            return self.finish_stop();
        }
        match self.link {
            Link::Waiting { until } if now >= until => self.attempt(now),
            Link::Connecting { until } if now >= until => {
                self.outputs.push_back(Output::Abort);
                self.failed(now, &timeout_failure("could not establish a connection", self.timing.connect));
            }
            Link::Awaiting { until } if now >= until => self.response_timed_out(now),
            Link::Open { .. } if self.next_heartbeat().is_some_and(|due| now >= due) => self.report(now),
            Link::Closing { until, then } if now >= until => {
                self.outputs.push_back(Output::Abort);
                self.closed(now, then);
            }
            _ => {}
        }
    }

    fn response_timed_out(&mut self, now: Moment) {
        let failure = timeout_failure("the server did not respond", self.timing.answer);
        self.abandon_exchange(now, &failure);
    }

    /// Closes the WebSocket or drops the request, and tries again after the backoff.
    pub(super) fn abandon_exchange(&mut self, now: Moment, failure: &Failure) {
        match self.transport {
            Transport::Http => {
                self.outputs.push_back(Output::Abort);
                self.failed(now, failure);
            }
            Transport::WebSocket => {
                let delay = self.backoff.next();
                let delay = self.trial_failed(failure, delay);
                self.disconnect_and_retry(now, delay, failure.to_string());
            }
        }
    }

    pub(super) fn reconnect(&mut self, now: Moment) {
        self.backoff.reset();
        match (self.link, self.transport) {
            (Link::Waiting { .. }, _) => self.attempt(now),
            (Link::Connecting { .. }, _) | (Link::Awaiting { .. }, Transport::Http) => {
                self.outputs.push_back(Output::Abort);
                self.attempt(now);
            }
            (Link::Awaiting { .. } | Link::Open { .. }, Transport::WebSocket) => {
                let reason = "the agent reconnects".to_owned();
                self.disconnect_and_retry(now, Duration::ZERO, reason);
            }
            // The next request picks up the new settings automatically.
            (Link::Open { .. }, Transport::Http) => {}
            (Link::Off | Link::Closing { .. } | Link::Stopped, _) => {}
        }
    }

    pub(super) fn stop(&mut self, now: Moment) {
        if self.stop_deadline.is_some() || self.link == Link::Stopped {
            return;
        }
        self.stop_deadline = Some(now + self.timing.stop);
        match (self.link, self.transport) {
            (Link::Off | Link::Waiting { .. }, _) => self.finish_stop(),
            (Link::Connecting { .. }, _) => {
                self.outputs.push_back(Output::Abort);
                self.finish_stop();
            }
            // HTTP-12: the in-flight request finishes first; its response or the deadline continues the shutdown.
            (Link::Awaiting { .. }, Transport::Http) => {}
            (Link::Awaiting { .. } | Link::Open { .. }, _) => self.disconnect(now, AfterClose::Stop),
            (Link::Closing { until, .. }, _) => self.link = Link::Closing { until, then: AfterClose::Stop },
            (Link::Stopped, _) => {}
        }
    }

    fn finish_stop(&mut self) {
        let reason = "the agent was stopped".to_owned();
        self.event(Event::Disconnected { reason, next: Restarting::Never });
        self.online = false;
        self.link = Link::Stopped;
        self.outputs.push_back(Output::Stopped);
    }
}

fn timeout_failure(message: &str, limit: Duration) -> Failure {
    Failure::Broken(format!("{message} within {limit:?}"))
}
