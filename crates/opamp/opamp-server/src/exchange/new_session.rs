//! Starts a session in three steps. `screen` and `conclude` need the channel and never wait. `Applicant::decide` waits
//! for the duplicate check and the application without the channel, so a gateway's other agents are served meanwhile.

use std::sync::Arc;
use std::time::Duration;

use opamp_proto::server::{Received, ServerSession};
use opamp_proto::{InstanceUid, Moment, PartSet, RawAgentToServer};
use tokio::sync::Semaphore;

use super::{Channel, Outcome, bad_request, wants_uid};
use crate::agent::{Agent, Disconnect, NewAgent};
use crate::duplicates::is_duplicate;
use crate::handler::{Direction, Handler, Overload, Rejection, StatusReport};
use crate::requests::Requests;
use crate::server::Shared;

/// How long a gateway repeats an unused rename. Later, the old instance_uid may come from its rightful owner.
const RENAME_LIFETIME: Duration = Duration::from_secs(60);

/// An instance_uid that the server has replaced, until the agent uses the new one.
pub(super) struct Rename {
    old: InstanceUid,
    new: InstanceUid,
    at: Moment,
}

/// An agent that waits for a session.
pub(crate) struct Applicant<H: Handler> {
    shared: Arc<Shared<H>>,
    agent: Arc<Agent<H>>,
    may_rename: bool,
}

/// The decision about an applicant.
pub(crate) enum Decision<H: Handler> {
    Admit { agent: Arc<Agent<H>>, received: Received, requests: Option<Box<Requests>> },
    Rename(InstanceUid),
    Reject(Rejection),
}

/// A decoded message and its sender.
pub(crate) struct FirstMessage<'a> {
    pub(crate) uid: InstanceUid,
    message: RawAgentToServer<'a>,
    data: &'a [u8],
}

impl<'a> FirstMessage<'a> {
    pub(crate) fn decode(data: &'a [u8]) -> Result<Self, String> {
        let message = RawAgentToServer::decode(data).map_err(|error| error.to_string())?;
        let uid = InstanceUid::try_from_slice(message.instance_uid).map_err(|error| error.to_string())?;
        Ok(Self { uid, message, data })
    }
}

impl<H: Handler> Applicant<H> {
    /// `turns` limits how many of a gateway's agents wait for the application at once.
    pub(crate) async fn decide(self, first: &FirstMessage<'_>, turns: Option<&Semaphore>) -> Decision<H> {
        if is_duplicate(&self.shared, &self.agent, first.message.sequence_num).await {
            return Decision::Rename(self.shared.generate_uid());
        }
        let turn = match turns {
            Some(turns) => Some(turns.acquire().await),
            None => None,
        };
        // The gateway's connection has ended.
        if matches!(turn, Some(Err(_))) {
            return Decision::Reject(Rejection::Unavailable(Overload { retry_after: None }));
        }
        self.admit(&first.message).await.unwrap_or_else(Decision::Reject)
    }

    async fn admit(&self, message: &RawAgentToServer<'_>) -> Result<Decision<H>, Rejection> {
        let Self { shared, agent, may_rename } = self;
        self.restore_offer();
        let requests = Requests::decode(message).map_err(Rejection::BadRequest)?;
        let received = agent.lock().session.receive(message);
        let received = received.map_err(|refused| Rejection::BadRequest(refused.to_string()))?;
        let report = StatusReport { message, received, first: true, presumed: PartSet::EMPTY };
        let busy = |delay| Rejection::Unavailable(Overload { retry_after: Some(delay) });
        let _permit = shared.admission.enter().map_err(busy)?;
        let uid = agent.instance_uid();
        let known_as = shared.handler.identify(agent.principal(), uid, &report).await?;
        if let Some(new) = known_as.filter(|new| *new != uid && *may_rename) {
            return Ok(Decision::Rename(new));
        }
        shared.handler.admit(agent, &report).await?;
        Ok(Decision::Admit { agent: agent.clone(), received, requests })
    }

    /// Carries over the offer count from the agent's previous session.
    fn restore_offer(&self) {
        let uid = self.agent.instance_uid();
        let previous = self.shared.agents.get(uid);
        let offer = previous.and_then(|previous| previous.read(ServerSession::carry_out));
        if let Some(offer) = offer.or_else(|| self.shared.offer_history.get(uid)) {
            self.agent.lock().session.carry_in(self.shared.clock.now(), offer);
        }
    }
}

impl<H: Handler> Channel<H> {
    /// Runs all three steps, for a channel on which no other agent waits.
    pub(crate) async fn handle_new(&mut self, first: &FirstMessage<'_>) -> Outcome {
        let applicant = match self.screen(first, 0) {
            Ok(applicant) => applicant,
            Err(outcome) => return outcome,
        };
        let decision = applicant.decide(first, None).await;
        self.conclude(first, decision)
    }

    /// Notes who speaks on a WebSocket. A second agent shows that the peer is a gateway.
    pub(crate) fn note_sender(&mut self, uid: InstanceUid) {
        if self.last_applicant.replace(uid).is_some_and(|last| last != uid)
            && let Some(outbox) = &self.outbox
        {
            outbox.mark_gateway();
        }
    }

    /// Answers a message that cannot start a session. `pending` counts the channel's other applicants.
    pub(crate) fn screen(
        &mut self,
        first: &FirstMessage<'_>,
        pending: usize,
    ) -> Result<Applicant<H>, Outcome> {
        let uid = first.uid;
        if self.is_gateway() {
            let now = self.shared.clock.now();
            self.renames.retain(|rename| rename.new != uid && now.since(rename.at) < RENAME_LIFETIME);
        }
        if let Some(new) = self.renames.iter().find(|rename| rename.old == uid).map(|rename| rename.new) {
            return Err(self.rename_reply(uid, new));
        }
        if first.message.agent_disconnect {
            // S14: an agent without a session cannot disconnect.
            let reason = "this agent is not connected, so it cannot disconnect";
            return Err(bad_request(uid.to_bytes(), reason.into()));
        }
        if wants_uid(&first.message) {
            let new = self.shared.agents.assign_uid(uid, || self.shared.generate_uid());
            return Err(self.rename_reply(uid, new));
        }
        let limit = self.shared.settings.max_agents_per_connection;
        if self.count() + pending >= limit {
            return Err(bad_request(uid.to_bytes(), format!("a connection carries at most {limit} agents")));
        }
        let agent = Arc::new(Agent::new(NewAgent {
            uid,
            transport: self.transport(),
            principal: self.principal.clone(),
            peer: self.peer.clone(),
            outbox: self.outbox.clone(),
            clock: self.shared.clock,
        }));
        Ok(Applicant { shared: self.shared.clone(), agent, may_rename: self.renames.len() < limit })
    }

    /// Carries out a decision, and answers the first message.
    pub(crate) fn conclude(&mut self, first: &FirstMessage<'_>, decision: Decision<H>) -> Outcome {
        // On a gateway, other agents have spoken since.
        self.note_attestation(&first.message);
        let (uid, now) = (first.uid, self.shared.clock.now());
        let (agent, received, requests) = match decision {
            Decision::Admit { agent, received, requests } => (agent, received, requests),
            Decision::Rename(new) => {
                self.renames.push(Rename { old: uid, new, at: now });
                return self.rename_reply(uid, new);
            }
            Decision::Reject(rejection) => return self.reject(uid, rejection),
        };
        if let Some(previous) = self.shared.agents.insert(agent.clone()) {
            self.shared.end(&previous, Disconnect::Moved);
        }
        if let Some(old) = self.shared.agents.complete_rename(uid).and_then(|old| self.shared.agents.get(old))
        {
            self.detach(&old, Disconnect::Renamed(uid));
        }
        if self.outbox.is_some() {
            self.attach(&agent);
        }
        crate::expiry::ensure_running(&self.shared);
        self.shared.traffic.admitted().add(1);
        self.counters().processed(true);
        self.shared.handler.passed(&agent, Direction::FromAgent, first.data);
        self.shared.handler.reported(
            &agent,
            &StatusReport { message: &first.message, received, first: true, presumed: PartSet::EMPTY },
        );
        if let Some(requests) = requests {
            return self.dispatch_requests(&agent, *requests, received);
        }
        self.respond(now, &agent, agent.lock(), received)
    }

    /// Maps a rejection to an outcome. A connection that has other agents stays open.
    fn reject(&self, uid: InstanceUid, rejection: Rejection) -> Outcome {
        match rejection {
            Rejection::BadRequest(reason) => bad_request(uid.to_bytes(), reason),
            Rejection::Unauthorized(reason) if self.count() > 0 => bad_request(uid.to_bytes(), reason),
            Rejection::Unauthorized(reason) => Outcome::Unauthorized(uid, reason),
            Rejection::Unavailable(overload) => Outcome::Busy(uid.to_bytes(), overload),
        }
    }

    fn rename_reply(&mut self, uid: InstanceUid, new: InstanceUid) -> Outcome {
        // The new instance_uid will not be a second agent.
        self.last_applicant = None;
        self.shared.handler.renamed(&self.principal, uid, new);
        self.assign_uid(uid.to_bytes(), new)
    }
}
