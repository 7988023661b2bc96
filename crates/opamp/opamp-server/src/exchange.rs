//! Processes one message: finds its agent, updates the session, notifies the application and builds the reply. Shared
//! by both transports. The transport-specific parts are in `http` and `websocket`.

mod encoding;
mod new_session;

use std::collections::HashMap;
use std::sync::{Arc, MutexGuard};

use bytes::Bytes;
use opamp_proto::server::{Answer, Received, Transport};
use opamp_proto::uid::InvalidUid;
use opamp_proto::{InstanceUid, Moment, Part, PartSet, RawAgentToServer, ServerCapabilities, wire};

use self::new_session::Rename;
pub(crate) use self::new_session::{Decision, FirstMessage};
use crate::agent::{Agent, Disconnect, Peer, SessionState};
use crate::handler::{Direction, Handler, Overload, StatusReport};
use crate::outbox::Outbox;
use crate::requests::Requests;
use crate::server::Shared;
use crate::signing::Attestation;
use crate::traffic::Flow;

/// A message channel: one WebSocket or one HTTP request.
pub(crate) struct Channel<H: Handler> {
    pub(crate) shared: Arc<Shared<H>>,
    pub(crate) principal: H::Principal,
    pub(crate) peer: Arc<Peer>,
    /// `None` for an HTTP request.
    pub(crate) outbox: Option<Arc<Outbox>>,
    /// The first agent on the connection, and nearly always the only one.
    first: Option<Arc<Agent<H>>>,
    others: HashMap<InstanceUid, Arc<Agent<H>>>,
    /// Conflicting instance_uids seen on this channel, and the replacements assigned for them.
    renames: Vec<Rename>,
    /// The last agent that asked for a session, unless it was then given another instance_uid.
    last_applicant: Option<InstanceUid>,
    /// What the message that is being answered asks for; `None` if it has no capabilities. An [`Outcome`] must therefore be
    /// encoded before the next message is handled.
    attestation: Option<Attestation>,
}

/// The result of handling a message.
pub(crate) enum Outcome {
    /// Processed.
    Response {
        /// The encoded reply.
        bytes: Bytes,
        /// The session's next deadline.
        wake: Option<Moment>,
    },
    /// Not processed: BAD_REQUEST.
    BadRequest(Box<wire::ServerToAgent>),
    /// The credential is not valid for this agent: 401, or closing a connection that has no agents.
    Unauthorized(InstanceUid, String),
    /// Not processed because of overload. Holds the instance_uid to reply to.
    Busy(Bytes, Overload),
}

impl<H: Handler> Channel<H> {
    pub(crate) fn new(
        shared: Arc<Shared<H>>,
        principal: H::Principal,
        peer: Arc<Peer>,
        outbox: Option<Arc<Outbox>>,
    ) -> Self {
        Self {
            shared,
            principal,
            peer,
            outbox,
            first: None,
            others: HashMap::new(),
            renames: Vec::new(),
            last_applicant: None,
            attestation: None,
        }
    }

    /// Whether more than one agent has used this channel.
    pub(crate) fn is_gateway(&self) -> bool {
        self.outbox.as_ref().is_some_and(|outbox| outbox.is_gateway())
    }

    fn transport(&self) -> Transport {
        if self.outbox.is_some() { Transport::WebSocket } else { Transport::Http }
    }

    /// Returns this transport's traffic counters.
    pub(crate) fn counters(&self) -> &Flow {
        self.shared.traffic.over(self.transport())
    }

    /// An agent on this connection.
    pub(crate) fn agent(&self, uid: InstanceUid) -> Option<&Arc<Agent<H>>> {
        self.first.as_ref().filter(|agent| agent.instance_uid() == uid).or_else(|| self.others.get(&uid))
    }

    /// How many agents are on this connection.
    pub(crate) fn count(&self) -> usize {
        usize::from(self.first.is_some()) + self.others.len()
    }

    /// The agents on this connection.
    pub(crate) fn agents(&self) -> impl Iterator<Item = &Arc<Agent<H>>> {
        self.first.iter().chain(self.others.values())
    }

    /// Returns the instance_uid to reply to when a message has none.
    fn only_uid(&self) -> Bytes {
        match &self.first {
            Some(agent) if !self.is_gateway() => agent.instance_uid().to_bytes(),
            _ => Bytes::new(),
        }
    }

    /// Returns BAD_REQUEST for a message whose content identifies no agent.
    pub(crate) fn malformed(&mut self, reason: impl std::fmt::Display, hint: Option<InstanceUid>) -> Outcome {
        self.attestation = None;
        let uid = hint.map_or_else(|| self.only_uid(), InstanceUid::to_bytes);
        bad_request(uid, reason.to_string())
    }

    /// Processes one encoded AgentToServer. `hint` is the instance_uid given by the transport.
    pub(crate) async fn handle(&mut self, data: &[u8], hint: Option<InstanceUid>) -> Outcome {
        if let Some(outcome) = self.try_handle(self.shared.clock.now(), data, hint) {
            return outcome;
        }
        let admission = async move {
            match FirstMessage::decode(data) {
                Ok(first) => self.handle_new(&first).await,
                Err(reason) => self.malformed(reason, hint),
            }
        };
        // Boxed, so that it does not enlarge the future of every request.
        Box::pin(admission).await
    }

    /// The synchronous fast path of `handle`, which covers nearly every message. Returns `None` if the agent has no
    /// live session here and needs admission.
    pub(crate) fn try_handle(
        &mut self,
        now: Moment,
        data: &[u8],
        hint: Option<InstanceUid>,
    ) -> Option<Outcome> {
        let message = match RawAgentToServer::decode(data) {
            Ok(message) => message,
            // A gateway can deliver the error only if it names the agent.
            Err(error) if self.is_gateway() => return Some(self.malformed(error, leading_uid(data))),
            Err(error) => return Some(self.malformed(error, hint)),
        };
        self.note_attestation(&message);
        let raw_uid = message.instance_uid;
        if raw_uid.is_empty()
            && let Some(outcome) = self.answer_gateway(&message)
        {
            return Some(outcome);
        }
        if let Some(overload) = self.shared.handler.overload() {
            // An agent that is turned away is still alive.
            if let Some(agent) = InstanceUid::try_from_slice(raw_uid).ok().and_then(|uid| self.find(uid)) {
                agent.touch(now);
                agent.lock().answer_probe();
            }
            return Some(Outcome::Busy(Bytes::copy_from_slice(raw_uid), overload));
        }
        let uid = match InstanceUid::try_from_slice(raw_uid) {
            Ok(uid) => uid,
            Err(InvalidUid::Zero) if wants_uid(&message) => return Some(self.assign_first_uid(raw_uid)),
            Err(error) => return Some(bad_request(Bytes::copy_from_slice(raw_uid), error.to_string())),
        };
        let agent = self.find(uid)?;
        self.shared.handler.passed(&agent, Direction::FromAgent, data);
        self.deliver(now, &agent, &message)
    }

    /// Lets the application answer a message that a gateway sends for itself.
    fn answer_gateway(&self, message: &RawAgentToServer<'_>) -> Option<Outcome> {
        use wire::Message as _;
        let outbox = self.outbox.as_ref()?;
        let request = wire::CustomMessage::decode(message.custom_message.as_deref()?).ok()?;
        let answer = self.shared.handler.gateway_message(&self.principal, request)?;
        outbox.mark_gateway();
        let response = wire::ServerToAgent { custom_message: Some(answer), ..Default::default() };
        Some(Outcome::Response { bytes: self.encode(response), wake: None })
    }

    /// Returns the live agent with this instance_uid, if it belongs to this channel.
    fn find(&self, uid: InstanceUid) -> Option<Arc<Agent<H>>> {
        if self.outbox.is_some() {
            return self.agent(uid).cloned();
        }
        let agent = self.shared.agents.get(uid)?;
        (agent.is_poller() && *agent.principal() == self.principal).then_some(agent)
    }

    /// Handles a message from a known agent. Returns `None` if its session has ended.
    fn deliver(
        &mut self,
        now: Moment,
        agent: &Arc<Agent<H>>,
        message: &RawAgentToServer<'_>,
    ) -> Option<Outcome> {
        agent.touch(now);
        let requests = match Requests::decode(message) {
            Ok(requests) => requests,
            Err(reason) => return Some(self.refuse(agent, reason)),
        };
        let mut live = agent.lock();
        if live.ended {
            return None;
        }
        // An agent that says goodbye has left its instance_uid to whoever asks for it.
        if !message.agent_disconnect {
            live.answer_probe();
        }
        // After a gap, the agent may be on another connection, where it has no chain yet.
        if live.chain_sent.is_some() && live.session.sequence_num() != message.sequence_num.checked_sub(1) {
            live.chain_sent = None;
        }
        if self.is_gateway() {
            live.session.set_behind_gateway();
            // The agent has restarted, although the connection has not. It needs what a new connection gets.
            let counts_again = live.session.sequence_num() >= Some(message.sequence_num);
            if counts_again && message.part(Part::Description).is_some() {
                live.session.attach(now, Transport::WebSocket);
            }
        }
        let first = live.session.is_restart(message).then(|| live.session.with_lost_statuses(message));
        let presumed = first.as_ref().map_or(PartSet::EMPTY, |first| added_parts(message, first));
        let message = first.as_ref().unwrap_or(message);
        let received = match live.session.receive(message) {
            Ok(received) => received,
            Err(refused) => {
                drop(live);
                return Some(self.refuse(agent, refused.to_string()));
            }
        };
        if first.is_some() && !received.interleaved {
            live.session.restarted(now);
        }
        self.counters().processed(received.is_news());
        if received.is_news() {
            drop(live);
            self.shared.handler.reported(agent, &StatusReport { message, received, first: false, presumed });
            live = agent.lock();
        }
        if let Some(requests) = requests {
            drop(live);
            return Some(self.dispatch_requests(agent, *requests, received));
        }
        Some(self.respond(now, agent, live, received))
    }

    /// Passes a message's requests to the application, and responds to it.
    fn dispatch_requests(
        &mut self,
        agent: &Arc<Agent<H>>,
        requests: Requests,
        received: Received,
    ) -> Outcome {
        let Err(reason) = requests.dispatch(&self.shared.handler, agent, received) else {
            return self.respond(self.shared.clock.now(), agent, agent.lock(), received);
        };
        // An error excludes all other fields (ERR-1), so the regular response follows separately.
        if let Some(outbox) = &self.outbox {
            outbox.push(agent.instance_uid());
        }
        self.refuse(agent, reason)
    }

    /// BAD_REQUEST for an agent that has a session.
    fn refuse(&self, agent: &Arc<Agent<H>>, reason: String) -> Outcome {
        use wire::Message as _;
        let kind = wire::ServerErrorResponseType::BadRequest;
        let response = wire::ServerToAgent::refuse(agent.instance_uid().to_bytes(), kind, reason);
        self.shared.handler.passed(agent, Direction::ToAgent, &response.encode_to_vec());
        Outcome::BadRequest(Box::new(response))
    }

    /// Builds the reply, after the application has seen the message.
    fn respond(
        &mut self,
        now: Moment,
        agent: &Arc<Agent<H>>,
        mut live: MutexGuard<'_, SessionState>,
        received: Received,
    ) -> Outcome {
        let uid = agent.instance_uid();
        if received.wants_uid {
            self.last_applicant = None;
            live.session.rename(self.shared.agents.assign_uid(uid, || self.shared.generate_uid()));
        }
        let response = live.session.poll_reply(now, &self.shared.settings.session);
        let wake = live.session.poll_timeout();
        if received.interleaved {
            live.session.settle();
        }
        // The message's capabilities come first, because the session's may be those of a duplicate.
        let attestation = self.attestation.unwrap_or_else(|| live.attestation());
        drop(live);
        let mut reply = response.unwrap_or_else(|| acknowledge(uid).into());
        if received.interleaved {
            // DUP-7: the sender gets a new instance_uid, and the other agent keeps this one.
            reply.answer.renamed_to = Some(self.shared.generate_uid());
        }
        if let Some(new) = reply.answer.renamed_to {
            self.shared.handler.renamed(&self.principal, uid, new);
        }
        if received.disconnected {
            self.detach(agent, Disconnect::Goodbye);
        }
        Outcome::Response { bytes: self.encode_reply(agent, reply, attestation), wake }
    }

    /// Adds an agent to this connection, replacing an ended one with the same instance_uid.
    fn attach(&mut self, agent: &Arc<Agent<H>>) {
        let uid = agent.instance_uid();
        match &self.first {
            Some(first) if first.instance_uid() != uid => drop(self.others.insert(uid, agent.clone())),
            _ => self.first = Some(agent.clone()),
        }
    }

    /// Ends an agent's session and removes it from this connection.
    pub(crate) fn detach(&mut self, agent: &Arc<Agent<H>>, reason: Disconnect) {
        self.shared.end(agent, reason);
        self.others.remove(&agent.instance_uid());
        if self.first.as_ref().is_some_and(|first| Arc::ptr_eq(first, agent)) {
            let next = self.others.keys().next().copied();
            self.first = next.and_then(|uid| self.others.remove(&uid));
        }
    }

    /// Ends all sessions on this connection.
    pub(crate) fn detach_all(&mut self, reason: Disconnect) {
        for agent in self.first.take().into_iter().chain(self.others.drain().map(|(_, agent)| agent)) {
            self.shared.end(&agent, reason);
        }
    }

    /// Assigns an instance_uid to an agent that sends all zeros.
    fn assign_first_uid(&self, raw: &[u8]) -> Outcome {
        self.assign_uid(Bytes::copy_from_slice(raw), self.shared.generate_uid())
    }

    /// Tells an agent without a session to use another instance_uid.
    fn assign_uid(&self, old: Bytes, new: InstanceUid) -> Outcome {
        let identification = wire::AgentIdentification { new_instance_uid: new.to_bytes() };
        let response = wire::ServerToAgent {
            instance_uid: old,
            agent_identification: Some(identification),
            capabilities: self.shared.settings.session.announced().bits(),
            ..Default::default()
        };
        Outcome::Response { bytes: self.encode(response), wake: None }
    }
}

/// The parts that `filled` has and `sent` lacks.
fn added_parts(sent: &RawAgentToServer<'_>, filled: &RawAgentToServer<'_>) -> PartSet {
    Part::ALL.into_iter().filter(|part| sent.part(*part).is_none() && filled.part(*part).is_some()).collect()
}

const fn wants_uid(message: &RawAgentToServer<'_>) -> bool {
    message.flags & wire::AgentToServerFlags::RequestInstanceUid as u64 != 0
}

/// The instance_uid of a malformed message. Encoders write it first: field 1, with a length of 16.
fn leading_uid(data: &[u8]) -> Option<InstanceUid> {
    InstanceUid::try_from_slice(data.strip_prefix(&[0x0a, 16])?.get(..16)?).ok()
}

pub(crate) fn acknowledge(uid: InstanceUid) -> Answer {
    Answer {
        uid,
        full_state: false,
        capabilities: ServerCapabilities::default(),
        renamed_to: None,
        config: None,
    }
}

fn bad_request(uid: Bytes, reason: String) -> Outcome {
    let kind = wire::ServerErrorResponseType::BadRequest;
    Outcome::BadRequest(Box::new(wire::ServerToAgent::refuse(uid, kind, reason)))
}
