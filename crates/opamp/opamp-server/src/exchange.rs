//! Processes one message: finds its agent, updates the session, notifies the application and builds the reply. Shared
//! by both transports. The transport-specific parts are in `http` and `websocket`.

use std::collections::HashMap;
use std::sync::{Arc, MutexGuard};

use bytes::Bytes;
use opamp_proto::server::{Answer, Received, Reply, ServerSession, Transport};
use opamp_proto::uid::InvalidUid;
use opamp_proto::{InstanceUid, Moment, RawAgentToServer, ServerCapabilities, wire};

use crate::agent::{Agent, CloseReason, Disconnect, NewAgent, Peer, SessionState};
use crate::handler::{Direction, Handler, Overload, Rejection, StatusReport};
use crate::outbox::Outbox;
use crate::requests::Requests;
use crate::server::Shared;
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
    renames: Vec<(InstanceUid, InstanceUid)>,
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
    Unauthorized(String),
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
        Self { shared, principal, peer, outbox, first: None, others: HashMap::new(), renames: Vec::new() }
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
    fn count(&self) -> usize {
        usize::from(self.first.is_some()) + self.others.len()
    }

    /// The agents on this connection.
    pub(crate) fn agents(&self) -> impl Iterator<Item = &Arc<Agent<H>>> {
        self.first.iter().chain(self.others.values())
    }

    /// Returns the instance_uid to reply to when a message has none (UID-12).
    fn only_uid(&self) -> Bytes {
        match &self.first {
            Some(agent) if self.others.is_empty() => agent.instance_uid().to_bytes(),
            _ => Bytes::new(),
        }
    }

    /// Returns BAD_REQUEST for a message whose content identifies no agent.
    pub(crate) fn malformed(&self, reason: impl std::fmt::Display, hint: Option<InstanceUid>) -> Outcome {
        let uid = hint.map_or_else(|| self.only_uid(), InstanceUid::to_bytes);
        bad_request(uid, reason.to_string())
    }

    /// Processes one encoded AgentToServer. `hint` is the instance_uid given by the transport.
    pub(crate) async fn handle(&mut self, data: &[u8], hint: Option<InstanceUid>) -> Outcome {
        match self.try_handle(self.shared.clock.now(), data, hint) {
            Some(outcome) => outcome,
            // Boxed, so that it does not enlarge the future of every request.
            None => Box::pin(self.handle_new(data)).await,
        }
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
            Err(error) => return Some(self.malformed(error, hint)),
        };
        let raw_uid = message.instance_uid;
        if let Some(overload) = self.shared.handler.overload() {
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

    /// Handles a message that `try_handle` declined.
    pub(crate) async fn handle_new(&mut self, data: &[u8]) -> Outcome {
        match RawAgentToServer::decode(data) {
            Ok(message) => match InstanceUid::try_from_slice(message.instance_uid) {
                Ok(uid) => self.handle_unknown_uid(uid, &message, data).await,
                Err(error) => self.malformed(error, None),
            },
            Err(error) => self.malformed(error, None),
        }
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
        let received = match live.session.receive(message) {
            Ok(received) => received,
            Err(refused) => {
                drop(live);
                return Some(self.refuse(agent, refused.to_string()));
            }
        };
        self.counters().processed(received.is_news());
        if received.is_news() {
            drop(live);
            self.shared.handler.reported(agent, &StatusReport { message, received, first: false });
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
            live.session.rename(self.shared.agents.assign_uid(uid, || self.shared.generate_uid()));
        }
        let response = live.session.poll_reply(now, &self.shared.settings.session);
        let wake = live.session.poll_timeout();
        if received.interleaved {
            live.session.settle();
        }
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
        Outcome::Response { bytes: self.encode_reply(agent, &reply), wake }
    }

    /// Encodes a reply and notifies the application.
    pub(crate) fn encode_reply(&self, agent: &Arc<Agent<H>>, reply: &Reply) -> Bytes {
        if !reply.is_plain() {
            self.shared.handler.sent(agent, reply);
        }
        let framed = self.outbox.is_some();
        let bytes = reply.encode(framed);
        let message = if framed { opamp_proto::frame::data(&bytes).unwrap_or_default() } else { &bytes[..] };
        self.shared.handler.passed(agent, Direction::ToAgent, message);
        bytes
    }

    /// Handles a message whose instance_uid has no live session here.
    async fn handle_unknown_uid(
        &mut self,
        uid: InstanceUid,
        message: &RawAgentToServer<'_>,
        data: &[u8],
    ) -> Outcome {
        if let Some((_, new)) = self.renames.iter().find(|(old, _)| *old == uid) {
            return self.rename_reply(uid, *new);
        }
        if message.agent_disconnect {
            // S14: an agent without a session cannot disconnect.
            return bad_request(
                uid.to_bytes(),
                "this agent is not connected, so it cannot disconnect".into(),
            );
        }
        if wants_uid(message) {
            let new = self.shared.agents.assign_uid(uid, || self.shared.generate_uid());
            return self.rename_reply(uid, new);
        }
        if self.count() >= self.shared.settings.max_agents_per_connection {
            let limit = self.shared.settings.max_agents_per_connection;
            return bad_request(uid.to_bytes(), format!("a connection carries at most {limit} agents"));
        }
        if self.is_duplicate(uid).await {
            let new = self.shared.generate_uid();
            self.renames.push((uid, new));
            return self.rename_reply(uid, new);
        }
        self.start_session(uid, message, data).await
    }

    /// Whether a responsive connection already has this instance_uid, which makes this a duplicate rather than a
    /// reconnect (DUP-4).
    async fn is_duplicate(&self, uid: InstanceUid) -> bool {
        let Some(other) = self.shared.agents.get(uid) else { return false };
        let Some(outbox) = other.lock().outbox.clone() else { return false };
        let probe = outbox.probe();
        match tokio::time::timeout(self.shared.settings.probe_timeout, probe).await {
            Ok(Ok(())) => true,
            Ok(Err(_)) => false,
            Err(_) => {
                outbox.close(CloseReason::Replaced);
                false
            }
        }
    }

    /// Starts a new session.
    async fn start_session(
        &mut self,
        uid: InstanceUid,
        message: &RawAgentToServer<'_>,
        data: &[u8],
    ) -> Outcome {
        let agent = Arc::new(Agent::new(NewAgent {
            uid,
            transport: self.transport(),
            principal: self.principal.clone(),
            peer: self.peer.clone(),
            outbox: self.outbox.clone(),
            clock: self.shared.clock,
        }));
        self.restore_offer(&agent);
        let requests = match Requests::decode(message) {
            Ok(requests) => requests,
            Err(reason) => return bad_request(uid.to_bytes(), reason),
        };
        let received = match agent.lock().session.receive(message) {
            Ok(received) => received,
            Err(refused) => return bad_request(uid.to_bytes(), refused.to_string()),
        };
        let report = StatusReport { message, received, first: true };
        match self.admit(&agent, &report).await {
            Ok(None) => {}
            Ok(Some(new)) => {
                self.renames.push((uid, new));
                return self.rename_reply(uid, new);
            }
            Err(rejection) => return self.reject(uid, rejection),
        }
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
        self.shared.traffic.admitted().add(1);
        self.counters().processed(true);
        self.shared.handler.passed(&agent, Direction::FromAgent, data);
        self.shared.handler.reported(&agent, &report);
        if let Some(requests) = requests {
            return self.dispatch_requests(&agent, *requests, received);
        }
        self.respond(self.shared.clock.now(), &agent, agent.lock(), received)
    }

    /// Runs the application's admission. `Some` means that the agent is not admitted and must switch to this
    /// instance_uid.
    async fn admit(
        &self,
        agent: &Arc<Agent<H>>,
        first: &StatusReport<'_>,
    ) -> Result<Option<InstanceUid>, Rejection> {
        let busy = |delay| Rejection::Unavailable(Overload { retry_after: Some(delay) });
        let _permit = self.shared.admission.enter().map_err(busy)?;
        let (handler, uid) = (&self.shared.handler, agent.instance_uid());
        let may_rename = self.renames.len() < self.shared.settings.max_agents_per_connection;
        match handler.identify(&self.principal, uid, first).await? {
            Some(new) if new != uid && may_rename => Ok(Some(new)),
            _ => handler.admit(agent, first).await.map(|()| None),
        }
    }

    /// Carries over the offer count from the agent's previous session.
    fn restore_offer(&self, agent: &Arc<Agent<H>>) {
        let uid = agent.instance_uid();
        let previous = self.shared.agents.get(uid);
        let offer = previous.and_then(|previous| previous.read(ServerSession::carry_out));
        if let Some(offer) = offer.or_else(|| self.shared.offer_history.get(uid)) {
            agent.lock().session.carry_in(self.shared.clock.now(), offer);
        }
    }

    /// Maps a rejection to an outcome. A connection that has other agents stays open.
    fn reject(&self, uid: InstanceUid, rejection: Rejection) -> Outcome {
        match rejection {
            Rejection::BadRequest(reason) => bad_request(uid.to_bytes(), reason),
            Rejection::Unauthorized(reason) if self.count() > 0 => bad_request(uid.to_bytes(), reason),
            Rejection::Unauthorized(reason) => Outcome::Unauthorized(reason),
            Rejection::Unavailable(overload) => Outcome::Busy(uid.to_bytes(), overload),
        }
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

    /// Assigns an instance_uid to an agent that sends all zeros (UID-9, UID-10).
    fn assign_first_uid(&mut self, raw: &[u8]) -> Outcome {
        let zero = Bytes::copy_from_slice(raw);
        let new = self.shared.generate_uid();
        let identification = wire::AgentIdentification { new_instance_uid: new.to_bytes() };
        let response = wire::ServerToAgent {
            instance_uid: zero,
            agent_identification: Some(identification),
            capabilities: self.shared.settings.session.announced().bits(),
            ..Default::default()
        };
        Outcome::Response { bytes: self.encode(&response), wake: None }
    }

    fn rename_reply(&self, uid: InstanceUid, new: InstanceUid) -> Outcome {
        self.shared.handler.renamed(&self.principal, uid, new);
        let response = Answer {
            capabilities: self.shared.settings.session.announced(),
            renamed_to: Some(new),
            ..acknowledge(uid)
        };
        Outcome::Response { bytes: response.encode(self.outbox.is_some()), wake: None }
    }

    /// Encodes a message for this transport.
    pub(crate) fn encode(&self, message: &wire::ServerToAgent) -> Bytes {
        use wire::Message as _;
        match self.outbox {
            Some(_) => opamp_proto::frame::encode(message),
            None => message.encode_to_vec().into(),
        }
    }
}

const fn wants_uid(message: &RawAgentToServer<'_>) -> bool {
    message.flags & wire::AgentToServerFlags::RequestInstanceUid as u64 != 0
}

fn acknowledge(uid: InstanceUid) -> Answer {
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
