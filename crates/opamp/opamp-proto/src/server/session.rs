//! The per-agent state machine. [`ServerSession::receive`] processes a message and returns what changed.
//! [`ServerSession::poll_reply`] builds every outgoing message, so replies, pushes and retries cannot disagree.
//! [`ServerSession::poll_timeout`] returns the next deadline.
//!
//! Specification: [Status Reporting](https://opentelemetry.io/docs/specs/opamp/#status-reporting).

mod outgoing;

use std::sync::Arc;
use std::time::Duration;

use prost::Message;

use self::outgoing::Outgoing;
pub use self::outgoing::SendError;
use super::answer::Answer;
use super::kept::Kept;
use super::lockstep::Lockstep;
use super::offer::{CarriedOffer, ConfigOffer, OfferState, OfferTracker};
use super::sequence::{Sequence, Step};
use super::settings::{SessionSettings, Transport};
use crate::capabilities::{AgentCapabilities, ServerCapabilities};
use crate::moment::Moment;
use crate::raw::{Part, PartSet, RawAgentToServer, RawError};
use crate::uid::InstanceUid;
use crate::wire;

/// Time that a polling agent gets to answer ReportFullState before the request is repeated. Some agents poll every
/// second and need more than one poll to gather their state.
const HTTP_FULL_STATE_RETRY: Duration = Duration::from_secs(5);

/// The result of processing a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Received {
    /// The parts that changed.
    pub changed: PartSet,
    /// The capabilities changed.
    pub capabilities_changed: bool,
    /// The message is a retransmission. It is answered but has no other effect.
    pub repeated: bool,
    /// The agent sent `agent_disconnect`.
    pub disconnected: bool,
    /// The agent requests a server-generated `instance_uid`.
    pub wants_uid: bool,
    /// Two agents report under this instance_uid.
    pub interleaved: bool,
}

impl Received {
    /// Whether the message changed any agent state that the application stores.
    pub const fn is_news(&self) -> bool {
        !self.changed.is_empty() || self.capabilities_changed || self.disconnected
    }
}

/// Why a message was rejected with BAD_REQUEST. The session is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(transparent)]
pub struct Refused(#[from] pub RawError);

/// Whether the session has every part that status compression can omit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Completeness {
    Complete,
    /// Some state is missing. Holds the time of the last ReportFullState request, if any.
    Missing {
        requested_at: Option<Moment>,
    },
}

/// The server side of one agent's session.
#[derive(Debug)]
pub struct ServerSession {
    uid: InstanceUid,
    capabilities: AgentCapabilities,
    sequence: Sequence,
    lockstep: Lockstep,
    completeness: Completeness,
    /// A gap followed the last ReportFullState, so the request or its response may be lost.
    gap_since_request: bool,
    /// A description followed the last ReportFullState, so the request needs no repeating.
    described_since_request: bool,
    transport: Transport,
    is_behind_gateway: bool,
    /// Whether our capabilities have been sent on this connection.
    capabilities_sent: bool,
    reply_pending: bool,
    /// The next response goes to a second agent with this instance_uid.
    duplicate_pending: bool,
    /// The agent sent `agent_disconnect`. It still gets a reply, but no more offers.
    disconnecting: bool,
    renamed_to: Option<InstanceUid>,
    config_hash: Option<Box<[u8]>>,
    config_failed: bool,
    config_applied: bool,
    offering: Option<Box<OfferTracker>>,
    outgoing: Option<Box<Outgoing>>,
    parts: [Option<Kept>; 8],
}

impl ServerSession {
    /// Creates an empty session, before the agent's first message.
    pub const fn new(uid: InstanceUid, transport: Transport) -> Self {
        Self {
            uid,
            capabilities: AgentCapabilities::from_bits(0),
            sequence: Sequence::new(),
            lockstep: Lockstep::new(),
            completeness: Completeness::Missing { requested_at: None },
            gap_since_request: false,
            described_since_request: false,
            transport,
            is_behind_gateway: false,
            capabilities_sent: false,
            reply_pending: false,
            duplicate_pending: false,
            disconnecting: false,
            renamed_to: None,
            config_hash: None,
            config_failed: false,
            config_applied: false,
            offering: None,
            outgoing: None,
            parts: [const { None }; 8],
        }
    }

    /// Attaches the session to a new connection.
    pub fn attach(&mut self, now: Moment, transport: Transport) {
        self.transport = transport;
        self.capabilities_sent = false;
        // A ReportFullState request may have been lost with the old connection, so a description that arrives next is
        // not necessarily the response.
        if transport == Transport::WebSocket {
            self.clear_full_state_request();
        }
        if let Some(offering) = &mut self.offering {
            offering.reconnected(now);
        }
        if let Some(outgoing) = &mut self.outgoing {
            outgoing.announced = false;
            outgoing.connection.offering.iter_mut().for_each(|offering| offering.reconnected(now));
            outgoing.packages.offering.iter_mut().for_each(|offering| offering.reconnected(now));
        }
    }

    /// Whether a message is the first one of an agent that has started again without ending the session.
    pub fn is_restart(&self, message: &RawAgentToServer<'_>) -> bool {
        self.sequence.last() > Some(message.sequence_num) && message.part(Part::Description).is_some()
    }

    /// Returns a restarted agent's first message with an empty status in place of each one that the agent has lost. A
    /// first message is never compressed, so a status that it omits does not hold any more.
    pub fn with_lost_statuses<'a>(&self, message: &RawAgentToServer<'a>) -> RawAgentToServer<'a> {
        let mut message = message.clone();
        for status in [Part::RemoteConfigStatus, Part::PackageStatuses, Part::ConnectionSettingsStatus] {
            if self.part(status).is_some() {
                message.default_part(status);
            }
        }
        message
    }

    /// Offers a restarted agent what it does not have, as a new session would. Call it after its first message.
    pub fn restarted(&mut self, now: Moment) {
        use wire::AgentCapabilities as Bit;
        self.attach(now, self.transport);
        if let Some(offering) = &mut self.offering {
            offering.restarted();
        }
        let Some(outgoing) = &mut self.outgoing else { return };
        outgoing.connection.offering.iter_mut().for_each(OfferTracker::restarted);
        outgoing.packages.offering.iter_mut().for_each(OfferTracker::restarted);
        // Without a status, only the session remembers what the agent has.
        if !self.capabilities.has(Bit::ReportsConnectionSettingsStatus) {
            outgoing.connection.reset();
        }
        if !self.capabilities.has(Bit::ReportsPackageStatuses) {
            outgoing.packages.reset();
        }
    }

    /// Tells the session that its WebSocket carries other agents too. As over HTTP, two of them may then have this
    /// instance_uid: see [`Received::interleaved`].
    pub fn set_behind_gateway(&mut self) {
        if !std::mem::replace(&mut self.is_behind_gateway, true) {
            let description = self.part(Part::Description).and_then(Kept::whole);
            self.lockstep = Lockstep::described_as(description);
        }
    }

    /// Processes a message. On error, the session is unchanged.
    pub fn receive(&mut self, message: &RawAgentToServer<'_>) -> Result<Received, Refused> {
        let changed = self.changed_parts(message)?;
        let step = self.step(message);
        let description = message.part(Part::Description).filter(|_| changed.contains(Part::Description));
        let may_have_two_senders = self.transport == Transport::Http || self.is_behind_gateway;
        if may_have_two_senders && self.lockstep.is_duplicate(step, description) {
            // The second agent's message is not stored, and it gets no offer. Its earlier reports may have been stored.
            self.completeness = Completeness::Missing { requested_at: None };
            self.duplicate_pending = true;
            return Ok(Received { interleaved: true, ..Received::default() });
        }
        if let (Some(outgoing), Step::Gap | Step::Again) = (&mut self.outgoing, step) {
            // The agent restarted or missed a response.
            outgoing.announced = false;
        }
        self.reply_pending = true;
        self.disconnecting = message.agent_disconnect;
        let mut received = Received {
            changed,
            capabilities_changed: self.update_capabilities(message.capabilities),
            repeated: step == Step::Again && changed.is_empty(),
            disconnected: message.agent_disconnect,
            wants_uid: message.flags & wire::AgentToServerFlags::RequestInstanceUid as u64 != 0,
            interleaved: self.sequence.is_interleaved(),
        };
        if received.repeated {
            received.wants_uid &= self.renamed_to.is_none();
            // A retransmission means that the agent missed our reply, including any ReportFullState request.
            self.clear_full_state_request();
            return Ok(received);
        }
        self.store_parts(message, changed);
        self.update_completeness(step, message, changed);
        Ok(received)
    }

    fn clear_full_state_request(&mut self) {
        if let Completeness::Missing { requested_at: requested } = &mut self.completeness {
            *requested = None;
        }
    }

    fn changed_parts(&self, message: &RawAgentToServer<'_>) -> Result<PartSet, Refused> {
        let mut changed = PartSet::EMPTY;
        for part in Part::ALL {
            let Some(bytes) = message.part(part) else { continue };
            let known = self.parts[part as usize].as_ref().is_some_and(|cached| cached.is(bytes));
            if !known {
                message.check(part)?;
                changed.insert(part);
            }
        }
        Ok(changed)
    }

    /// A message with only `instance_uid` carries no sequence number: some polling clients send nothing else.
    fn step(&mut self, message: &RawAgentToServer<'_>) -> Step {
        if message.is_bare() && self.sequence.last().is_some() {
            return Step::Next;
        }
        self.sequence.take(message.sequence_num)
    }

    /// A value of 0 means unspecified.
    fn update_capabilities(&mut self, bits: u64) -> bool {
        let known = self.capabilities;
        if bits != 0 {
            self.capabilities = AgentCapabilities::from_bits(bits);
        } else if known.is_unspecified() {
            self.capabilities = known.with(wire::AgentCapabilities::ReportsStatus);
        }
        known != self.capabilities
    }

    fn store_parts(&mut self, message: &RawAgentToServer<'_>, changed: PartSet) {
        for part in changed.iter() {
            let Some(bytes) = message.part(part) else { continue };
            let whole = !matches!(part, Part::EffectiveConfig | Part::AvailableComponents);
            self.parts[part as usize] = Some(Kept::of(bytes, whole));
            self.update_offer_status(part, bytes);
        }
        if changed.contains(Part::RemoteConfigStatus) {
            self.update_config_status(message.part(Part::RemoteConfigStatus).unwrap_or_default());
        }
    }

    fn update_config_status(&mut self, bytes: &[u8]) {
        let status = wire::RemoteConfigStatus::decode(bytes).unwrap_or_default();
        self.config_failed = status.status == wire::RemoteConfigStatuses::Failed as i32;
        self.config_applied = status.status == wire::RemoteConfigStatuses::Applied as i32;
        if let Some(offering) = &mut self.offering {
            offering.reported(&status.last_remote_config_hash);
        }
        self.config_hash = Some(status.last_remote_config_hash[..].into());
    }

    /// Updates whether any state is missing.
    fn update_completeness(&mut self, step: Step, message: &RawAgentToServer<'_>, changed: PartSet) {
        if message.agent_disconnect {
            return;
        }
        if self.has_promised_parts(|part| message.part(part).is_some()) {
            self.completeness = Completeness::Complete;
            return;
        }
        self.gap_since_request |= step == Step::Gap;
        match (self.completeness, step) {
            (Completeness::Complete, Step::Gap | Step::Again) => {
                self.completeness = Completeness::Missing { requested_at: None };
            }
            (Completeness::Missing { requested_at: Some(_) }, _) if !self.gap_since_request => {
                let is_described = message.part(Part::Description).is_some();
                self.described_since_request |= is_described;
                // Only the request makes an agent repeat its description. A new one may have crossed the request, and
                // the rest then comes in a later message.
                let is_response = is_described && !changed.contains(Part::Description);
                let has_all = self.has_promised_parts(|part| self.part(part).is_some());
                if is_response || (self.described_since_request && has_all) {
                    self.completeness = Completeness::Complete;
                }
            }
            _ => {}
        }
    }

    /// Whether `has` holds for every part that we need and that compression could have omitted.
    fn has_promised_parts(&self, has: impl Fn(Part) -> bool) -> bool {
        use wire::AgentCapabilities as Bit;
        let included = |bit, part| !self.capabilities.has(bit) || has(part);
        has(Part::Description)
            && included(Bit::ReportsHealth, Part::Health)
            && included(Bit::ReportsEffectiveConfig, Part::EffectiveConfig)
    }

    /// Sets the configuration that the agent should run; `None` withdraws the offer.
    pub fn offer_config(&mut self, offer: Option<Arc<ConfigOffer>>) {
        if let (Some(offering), Some(offer)) = (&mut self.offering, &offer)
            && offering.offer.hash() == offer.hash()
        {
            offering.offer = offer.clone();
            offering.is_active = true;
            return;
        }
        self.offering = offer.map(|offer| Box::new(OfferTracker::new(offer, self.config_hash.as_deref())));
    }

    /// Asks for the agent's current effective configuration with ReportFullState. The next one that arrives counts as
    /// changed, even if it equals the last.
    pub fn request_effective_config(&mut self) {
        self.parts[Part::EffectiveConfig as usize] = None;
        self.completeness = Completeness::Missing { requested_at: None };
        self.reply_pending |=
            self.transport == Transport::WebSocket && self.capabilities_sent && !self.disconnecting;
    }

    /// Returns the offer attempts to carry over to the agent's next session.
    pub fn carry_out(&self) -> Option<CarriedOffer> {
        let outgoing = self.outgoing.as_ref();
        let config = self.offering.as_ref().and_then(|offering| offering.attempts());
        let connection = outgoing.and_then(|outgoing| outgoing.connection.offering.as_ref()?.attempts());
        let packages = outgoing.and_then(|outgoing| outgoing.packages.offering.as_ref()?.attempts());
        let any = config.is_some() || connection.is_some() || packages.is_some();
        any.then_some(CarriedOffer { config, connection, packages })
    }

    /// Restores the offer attempts of the agent's previous session. Call it before the first message. They take effect
    /// once [`Self::offer_config`] sets the same configuration again: the attempt count then continues, and the offer
    /// is due immediately unless its attempts are used up.
    pub fn carry_in(&mut self, now: Moment, carried: CarriedOffer) {
        if let Some(attempts) = carried.config.filter(|attempts| attempts.is_recent(now)) {
            self.offering.get_or_insert_with(|| Box::new(OfferTracker::resume(now, attempts)));
        }
        if let Some(attempts) = carried.connection.filter(|attempts| attempts.is_recent(now)) {
            self.outgoing().connection.offering.get_or_insert_with(|| OfferTracker::resume(now, attempts));
        }
        if let Some(attempts) = carried.packages.filter(|attempts| attempts.is_recent(now)) {
            self.outgoing().packages.offering.get_or_insert_with(|| OfferTracker::resume(now, attempts));
        }
    }

    /// Assigns the agent a new `instance_uid`. Every reply includes it until the agent uses it.
    pub fn rename(&mut self, uid: InstanceUid) {
        self.renamed_to.get_or_insert(uid);
        self.sequence.settle();
    }

    /// Resets duplicate detection after one of two agents that shared this `instance_uid` was assigned another.
    pub const fn settle(&mut self) {
        self.sequence.settle();
    }

    /// The identity, flags and remote configuration of the next message, if one is due.
    fn due_answer(&mut self, now: Moment, settings: &SessionSettings) -> Option<Answer> {
        if std::mem::take(&mut self.duplicate_pending) {
            let capabilities = settings.announced();
            return Some(Answer {
                uid: self.uid,
                full_state: true,
                capabilities,
                renamed_to: None,
                config: None,
            });
        }
        let config = self.due_config(now, settings);
        let pushable = self.transport == Transport::WebSocket && self.capabilities_sent && config.is_some();
        if !self.reply_pending && !pushable {
            return None;
        }
        if let (Some(_), Some(offering)) = (&config, &mut self.offering) {
            offering.sent(now);
        }
        let send_capabilities = !self.capabilities_sent || self.transport == Transport::Http;
        self.reply_pending = false;
        self.capabilities_sent = true;
        Some(Answer {
            uid: self.uid,
            full_state: self.poll_full_state_request(now, settings),
            capabilities: if send_capabilities {
                settings.announced()
            } else {
                ServerCapabilities::default()
            },
            renamed_to: self.renamed_to,
            config,
        })
    }

    fn due_config(&mut self, now: Moment, settings: &SessionSettings) -> Option<Arc<ConfigOffer>> {
        let can_offer =
            self.accepts_offers() && settings.capabilities.has(wire::ServerCapabilities::OffersRemoteConfig);
        let held_until = self.status_awaited_until(now, settings);
        let offering = self.offering.as_mut().filter(|offering| can_offer && offering.is_active)?;
        offering.held_until = held_until;
        (held_until.is_none() && offering.is_due(now)).then(|| offering.offer.clone())
    }

    /// When the wait for the agent's status ends, if there is one. An agent that ran before this session may already
    /// have the offered configuration, which the requested full state will show.
    fn status_awaited_until(&self, now: Moment, settings: &SessionSettings) -> Option<Moment> {
        let Completeness::Missing { requested_at: requested } = self.completeness else { return None };
        let until = requested.unwrap_or(now) + settings.full_state_pause;
        let is_awaited = self.config_hash.is_none()
            && self.capabilities.has(wire::AgentCapabilities::ReportsRemoteConfig)
            && (requested.is_none() || now < until);
        is_awaited.then_some(until)
    }

    /// Whether to set ReportFullState. The request is repeated only after an interval.
    fn poll_full_state_request(&mut self, now: Moment, settings: &SessionSettings) -> bool {
        let Completeness::Missing { requested_at: requested } = self.completeness else { return false };
        if self.disconnecting {
            return false;
        }
        let interval = match self.transport {
            Transport::WebSocket => settings.full_state_pause,
            // The request was delivered with a completed exchange, so only a slow agent needs waiting for.
            Transport::Http => settings.full_state_pause.min(HTTP_FULL_STATE_RETRY),
        };
        let due = requested.is_none_or(|requested| now.since(requested) >= interval);
        if !due {
            return false;
        }
        let was_answered = requested.is_some() && self.described_since_request && !self.gap_since_request;
        if was_answered {
            // The agent has had time for the other parts, so it has none.
            self.completeness = Completeness::Complete;
            return false;
        }
        self.completeness = Completeness::Missing { requested_at: Some(now) };
        self.gap_since_request = false;
        self.described_since_request = false;
        true
    }

    /// When [`Self::poll_reply`] must next be called without a message, to repeat an offer on a WebSocket. `None` over
    /// HTTP, and while nothing can be pushed, where a timer would fire in a loop.
    pub fn poll_timeout(&self) -> Option<Moment> {
        let pushable =
            self.transport == Transport::WebSocket && self.capabilities_sent && self.accepts_offers();
        let offering = self.offering.as_ref().filter(|offering| pushable && offering.is_active);
        offering.and_then(|offering| offering.timeout()).into_iter().chain(self.outgoing_timeout()).min()
    }

    /// A disconnecting agent gets no offers.
    fn accepts_offers(&self) -> bool {
        self.capabilities.has(wire::AgentCapabilities::AcceptsRemoteConfig) && !self.disconnecting
    }

    /// The instance_uid.
    pub const fn uid(&self) -> InstanceUid {
        self.uid
    }

    /// The newly assigned `instance_uid` that the agent is not using yet.
    pub const fn renamed_to(&self) -> Option<InstanceUid> {
        self.renamed_to
    }

    /// The agent's reported capabilities.
    pub const fn capabilities(&self) -> AgentCapabilities {
        self.capabilities
    }

    /// The last `sequence_num` received.
    pub const fn sequence_num(&self) -> Option<u64> {
        self.sequence.last()
    }

    /// How the agent is connected.
    pub const fn transport(&self) -> Transport {
        self.transport
    }

    /// Whether everything that the agent can omit is known.
    pub const fn is_complete(&self) -> bool {
        matches!(self.completeness, Completeness::Complete)
    }

    /// The cached value of a part.
    pub const fn part(&self, part: Part) -> Option<&Kept> {
        self.parts[part as usize].as_ref()
    }

    /// The hash in the agent's last remote_config_status.
    pub fn config_hash(&self) -> Option<&[u8]> {
        self.config_hash.as_deref()
    }

    /// Whether the agent failed to apply that configuration.
    pub const fn config_failed(&self) -> bool {
        self.config_failed
    }

    /// Whether the agent reported that configuration as APPLIED. A state of a later version is neither this nor failed.
    pub const fn config_applied(&self) -> bool {
        self.config_applied
    }

    /// The current configuration offer and its state.
    pub fn offered(&self) -> Option<(&Arc<ConfigOffer>, OfferState)> {
        let offering = self.offering.as_ref().filter(|offering| offering.is_active)?;
        Some((&offering.offer, offering.state))
    }
}
