//! What a session sends besides remote configuration: connection settings, packages, the restart command, custom
//! messages and the request for components. The state is allocated on first use, so other agents do not pay for it.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

use super::{Completeness, ServerSession};
use crate::capabilities::{AgentCapabilities, ServerCapabilities};
use crate::moment::Moment;
use crate::raw::Part;
use crate::server::offer::{OfferSlot, OfferState};
use crate::server::{Answer, ConnectionOffer, PackagesOffer, Reply, SessionSettings, Transport};
use crate::wire::{self, AgentCapabilities as Bit, ServerCapabilities as ServerBit};

/// Maximum number of queued custom messages per agent, and of queued restarts.
const MAX_QUEUED: usize = 64;
/// Maximum total size of queued custom messages per agent, in bytes.
const MAX_QUEUED_BYTES: usize = 4 * 1024 * 1024;

/// Why a command or custom message was not queued.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SendError {
    /// The agent did not announce the capability.
    #[error("the agent did not announce the required capability")]
    Unsupported,
    /// The queue would exceed 64 messages or 4 MiB.
    #[error("the agent's message queue is full (64 messages or 4 MiB)")]
    QueueFull,
    /// The session has ended.
    #[error("the agent is disconnected")]
    Disconnected,
}

#[derive(Debug, Default)]
pub(super) struct Outgoing {
    pub(super) connection: OfferSlot<ConnectionOffer>,
    pub(super) packages: OfferSlot<PackagesOffer>,
    messages: VecDeque<Bytes>,
    custom_capabilities: Option<Bytes>,
    pub(super) announced: bool,
    error: Option<Box<[u8]>>,
    /// The `command_id` of each queued restart.
    restarts: Vec<Bytes>,
    components: bool,
}

impl Outgoing {
    const fn has_exclusive(&self) -> bool {
        !self.restarts.is_empty() || self.error.is_some()
    }
}

impl ServerSession {
    /// Sets the connection settings that the agent should have; `None` withdraws the offer. They are sent while the
    /// agent reports another hash, with the same backoff as a configuration. An agent that reports no status gets them
    /// once per session. Needs the server capability OffersConnectionSettings.
    pub fn offer_connection_settings(&mut self, offer: Option<Arc<ConnectionOffer>>) {
        if offer.is_some() || self.outgoing.is_some() {
            self.outgoing().connection.set(offer);
        }
    }

    /// Sets the packages that the agent should have, like [`Self::offer_connection_settings`]. Needs the server
    /// capability OffersPackages.
    pub fn offer_packages(&mut self, offer: Option<Arc<PackagesOffer>>) {
        if offer.is_some() || self.outgoing.is_some() {
            self.outgoing().packages.set(offer);
        }
    }

    /// Sends the packages again although the agent has acknowledged them, to retry a failed or interrupted installation.
    pub fn retry_packages(&mut self) {
        self.outgoing().packages.reset();
    }

    /// The current offer of connection settings and its state.
    pub fn offered_connection_settings(&self) -> Option<(&Arc<ConnectionOffer>, OfferState)> {
        self.outgoing.as_ref()?.connection.offered()
    }

    /// The current offer of packages and its state.
    pub fn offered_packages(&self) -> Option<(&Arc<PackagesOffer>, OfferState)> {
        self.outgoing.as_ref()?.packages.offered()
    }

    /// Queues the restart command, without an ID. It is sent once, in a message of its own.
    pub fn restart(&mut self) -> Result<(), SendError> {
        self.restart_with_id(&[])
    }

    /// Like [`Self::restart`], with an ID for the agent's command status. Use an ID again only to retransmit its
    /// command.
    pub fn restart_with_id(&mut self, id: &[u8]) -> Result<(), SendError> {
        self.require(self.capabilities.has(Bit::AcceptsRestartCommand))?;
        let restarts = &mut self.outgoing().restarts;
        if restarts.iter().any(|queued| queued[..] == *id) {
            return Ok(());
        }
        if restarts.len() >= MAX_QUEUED {
            return Err(SendError::QueueFull);
        }
        restarts.push(Bytes::copy_from_slice(id));
        Ok(())
    }

    /// Queues a BAD_REQUEST in a message of its own, to refuse an earlier request such as a CSR.
    pub fn send_error(&mut self, error_message: String) {
        let kind = wire::ServerErrorResponseType::BadRequest;
        let error = wire::ServerErrorResponse { r#type: kind.into(), error_message, details: None };
        self.outgoing().error = Some(error.encode_to_vec().into());
    }

    /// Sets the ReportAvailableComponents flag in the next message.
    pub fn request_components(&mut self) -> Result<(), SendError> {
        self.require(self.capabilities.has(Bit::ReportsAvailableComponents))?;
        self.outgoing().components = true;
        Ok(())
    }

    /// Announces the server's custom capabilities to this agent, unless it already has the same list.
    pub fn set_custom_capabilities(&mut self, capabilities: Vec<String>) {
        let encoded = Some(wire::CustomCapabilities { capabilities }.encode_to_vec().into());
        let outgoing = self.outgoing();
        outgoing.announced &= outgoing.custom_capabilities == encoded;
        outgoing.custom_capabilities = encoded;
    }

    /// Queues a custom message. Messages are sent in order and at most once; a polling agent gets one per poll.
    pub fn send_custom_message(&mut self, message: &wire::CustomMessage) -> Result<(), SendError> {
        // A list that is too long to be cached cannot be checked.
        let announced = self.part(Part::CustomCapabilities).is_some_and(|cached| {
            let list = cached.whole().and_then(|bytes| wire::CustomCapabilities::decode(bytes).ok());
            list.is_none_or(|list| list.capabilities.contains(&message.capability))
        });
        self.require(announced)?;
        let queue = &mut self.outgoing().messages;
        let bytes = queue.iter().map(Bytes::len).sum::<usize>() + message.encoded_len();
        if queue.len() >= MAX_QUEUED || bytes > MAX_QUEUED_BYTES {
            return Err(SendError::QueueFull);
        }
        queue.push_back(message.encode_to_vec().into());
        Ok(())
    }

    /// Returns the next message to send: a pending reply or, on a WebSocket, anything that is due. Call it until it
    /// returns `None`.
    pub fn poll_reply(&mut self, now: Moment, settings: &SessionSettings) -> Option<Reply> {
        let can_send = self.reply_pending || self.can_push();
        // It is not known which of two agents with one instance_uid would get the reply.
        let ambiguous = self.duplicate_pending || self.sequence.is_interleaved();
        if self.outgoing.is_none() || self.disconnecting || ambiguous || !can_send {
            return self.due_answer(now, settings).map(Reply::from);
        }
        let mut reply = Reply::from(Answer {
            uid: self.uid,
            full_state: false,
            capabilities: ServerCapabilities::default(),
            renamed_to: None,
            config: None,
        });
        // Over HTTP an error or command replaces the answer; on a WebSocket it follows everything else.
        if self.transport == Transport::Http && self.outgoing().has_exclusive() {
            return self.poll_exclusive(reply, settings);
        }
        reply.connection_settings = self.due_connection_settings(now, settings);
        reply.packages = self.due_packages(now, settings);
        let outgoing = self.outgoing();
        reply.report_components = std::mem::take(&mut outgoing.components);
        reply.custom_message = outgoing.messages.pop_front();
        if !std::mem::replace(&mut outgoing.announced, true) {
            reply.custom_capabilities.clone_from(&outgoing.custom_capabilities);
        }
        self.reply_pending |= !reply.is_plain();
        match self.due_answer(now, settings) {
            Some(answer) => Some(Reply { answer, ..reply }),
            None => self.poll_exclusive(reply, settings),
        }
    }

    /// The next message that must be sent alone.
    fn poll_exclusive(&mut self, mut empty: Reply, settings: &SessionSettings) -> Option<Reply> {
        self.reply_pending = false;
        if let Some(error) = self.outgoing().error.take() {
            return Some(Reply { error: Some(error.into()), ..empty });
        }
        empty.answer.capabilities = settings.announced();
        let restarts = &mut self.outgoing().restarts;
        if restarts.is_empty() {
            return None;
        }
        Some(Reply { restart: true, command_id: restarts.remove(0), ..empty })
    }

    fn due_connection_settings(&mut self, now: Moment, settings: &SessionSettings) -> Option<Bytes> {
        let mut capabilities = self.capabilities;
        let reports = capabilities.has(Bit::ReportsConnectionSettingsStatus);
        let awaits_status = reports && self.awaits_part(Part::ConnectionSettingsStatus, now, settings);
        let slot = &mut self.outgoing().connection;
        let allowed = settings.capabilities.has(ServerBit::OffersConnectionSettings)
            && slot.offered().is_some_and(|(offer, _)| offer.applies_to(capabilities));
        if !reports && slot.was_just_sent(now) {
            // Agents reconnect to try OpAMP settings. Without a status, sending them in each session would never end.
            let bits = capabilities.bits() & !(Bit::AcceptsOpAmpConnectionSettings as u64);
            capabilities = AgentCapabilities::from_bits(bits);
        }
        slot.poll(now, allowed && !awaits_status, reports)
            .filter(|offer| offer.applies_to(capabilities))
            .map(|offer| offer.encoded_for(capabilities))
    }

    fn due_packages(&mut self, now: Moment, settings: &SessionSettings) -> Option<Bytes> {
        let reports = self.capabilities.has(Bit::ReportsPackageStatuses);
        let allowed = settings.capabilities.has(ServerBit::OffersPackages)
            && self.capabilities.has(Bit::AcceptsPackages)
            && !(reports && self.awaits_part(Part::PackageStatuses, now, settings));
        self.outgoing().packages.poll(now, allowed, reports).map(|offer| offer.encoded.clone())
    }

    /// Whether the requested full state may still bring this status.
    fn awaits_part(&self, status: Part, now: Moment, settings: &SessionSettings) -> bool {
        let Completeness::Missing { requested_at: requested } = self.completeness else { return false };
        self.part(status).is_none()
            && requested.is_none_or(|requested| now.since(requested) < settings.full_state_pause)
    }

    /// Records the hash in a changed status.
    pub(super) fn update_offer_status(&mut self, part: Part, bytes: &[u8]) {
        if part == Part::ConnectionSettingsStatus {
            let status = wire::ConnectionSettingsStatus::decode(bytes).unwrap_or_default();
            self.outgoing().connection.reported(&status.last_connection_settings_hash);
        } else if part == Part::PackageStatuses {
            let status = wire::PackageStatuses::decode(bytes).unwrap_or_default();
            self.outgoing().packages.reported(&status.server_provided_all_packages_hash);
        }
    }

    /// When [`Self::poll_reply`] has something to push.
    pub(super) fn outgoing_timeout(&self) -> Option<Moment> {
        let outgoing = self.outgoing.as_ref().filter(|_| self.can_push())?;
        if outgoing.has_exclusive() || !outgoing.messages.is_empty() {
            return Some(Moment(0));
        }
        outgoing.connection.timeout().into_iter().chain(outgoing.packages.timeout()).min()
    }

    fn can_push(&self) -> bool {
        self.transport == Transport::WebSocket && self.capabilities_sent && !self.disconnecting
    }

    const fn require(&self, supported: bool) -> Result<(), SendError> {
        match (self.disconnecting, supported) {
            (true, _) => Err(SendError::Disconnected),
            (false, false) => Err(SendError::Unsupported),
            (false, true) => Ok(()),
        }
    }

    pub(super) fn outgoing(&mut self) -> &mut Outgoing {
        self.outgoing.get_or_insert_default()
    }
}
