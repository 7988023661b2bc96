//! Encodes an AgentToServer message: selects the fields to send and marks them as reported.

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};

use super::{AgentSession, Output, Transport};
use crate::moment::Moment;
use crate::raw::{Part, PartSet};
use crate::uid::InstanceUid;
use crate::wire::{AgentCapabilities as Bit, AgentToServerFlags, ServerCapabilities as ServerBit};

/// An encoded message, ready to send.
#[derive(Debug, Clone)]
pub(super) struct EncodedMessage {
    instance_uid: InstanceUid,
    payload: Bytes,
}

impl EncodedMessage {
    pub(super) fn send(&self) -> Output {
        Output::Send { instance_uid: self.instance_uid, payload: self.payload.clone() }
    }
}

/// Whether this is the last message before the connection ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Disconnect {
    No,
    /// With `agent_disconnect` set.
    Yes,
}

impl AgentSession {
    /// Whether a part may be sent: the agent must have declared the capability, and a
    /// server that has reported its capabilities must accept it.
    pub(super) fn allowed(&self, part: Part) -> bool {
        let server_lacks = |bit| !self.server.is_unspecified() && !self.server.has(bit);
        let declared = |bit| self.capabilities.value.has(bit);
        match part {
            Part::Description | Part::CustomCapabilities => true,
            Part::Health => declared(Bit::ReportsHealth),
            Part::EffectiveConfig => {
                declared(Bit::ReportsEffectiveConfig) && !server_lacks(ServerBit::AcceptsEffectiveConfig)
            }
            Part::RemoteConfigStatus => declared(Bit::ReportsRemoteConfig),
            Part::PackageStatuses => {
                declared(Bit::ReportsPackageStatuses) && !server_lacks(ServerBit::AcceptsPackagesStatus)
            }
            Part::AvailableComponents => declared(Bit::ReportsAvailableComponents),
            Part::ConnectionSettingsStatus => declared(Bit::ReportsConnectionSettingsStatus),
        }
    }

    /// The parts that the next message carries.
    fn due(&self) -> PartSet {
        let candidates = if self.resend.full { self.parts.present() } else { self.parts.changed() };
        candidates.iter().filter(|part| self.allowed(*part)).collect()
    }

    /// Whether a message must be sent even if no poll or heartbeat is due.
    pub(super) fn has_pending_changes(&self) -> bool {
        self.resend.full
            || self.components_due()
            || self.capabilities.changed
            || !self.due().is_empty()
            || self.csr_due()
            || self.custom_due()
            || self.commands.due() > 0
    }

    fn components_due(&self) -> bool {
        self.resend.components && self.allowed(Part::AvailableComponents) && self.parts.components().is_some()
    }

    /// Encodes everything that is due, using the next sequence number.
    pub(super) fn compose(&mut self, now: Moment, disconnect: Disconnect) -> EncodedMessage {
        let mut buffer = BytesMut::with_capacity(256);
        if self.transport == Transport::WebSocket {
            buffer.put_u8(0);
        }
        let mut due = self.due();
        let full_components = self.components_due();
        if full_components {
            due.insert(Part::AvailableComponents);
        }
        due = due.union(self.resend.repeat.iter().filter(|part| self.allowed(*part)).collect());
        put_bytes(&mut buffer, 1, self.identity.uid.as_bytes());
        put_number(&mut buffer, 2, self.sequence);
        self.put_part(&mut buffer, due, Part::Description);
        put_number(&mut buffer, 4, self.capabilities.value.bits());
        for part in [Part::Health, Part::EffectiveConfig, Part::RemoteConfigStatus, Part::PackageStatuses] {
            self.put_part(&mut buffer, due, part);
        }
        if disconnect == Disconnect::Yes {
            put_bytes(&mut buffer, 9, &[]);
        }
        if self.identity.request {
            put_number(&mut buffer, 10, AgentToServerFlags::RequestInstanceUid as u64);
        }
        if disconnect == Disconnect::No
            && let Some(request) = self.take_csr()
        {
            put_bytes(&mut buffer, 11, &request.encode_to_vec());
        }
        self.put_part(&mut buffer, due, Part::CustomCapabilities);
        if self.custom_due()
            && let Some(message) = self.custom.queue.pop_front()
        {
            put_bytes(&mut buffer, 13, &message.encode_to_vec());
        }
        match self.parts.components() {
            Some(all) if full_components => put_bytes(&mut buffer, 14, all),
            _ => self.put_part(&mut buffer, due, Part::AvailableComponents),
        }
        self.put_part(&mut buffer, due, Part::ConnectionSettingsStatus);
        if let Some(status) = self.commands.take_due() {
            put_bytes(&mut buffer, 16, &status.encode_to_vec());
        }
        self.mark_sent(now, due);
        EncodedMessage { instance_uid: self.identity.uid, payload: buffer.freeze() }
    }

    fn put_part(&self, buffer: &mut BytesMut, due: PartSet, part: Part) {
        if let Some(bytes) = self.parts.current(part).filter(|_| due.contains(part)) {
            put_bytes(buffer, field_number(part), bytes);
        }
    }

    fn mark_sent(&mut self, now: Moment, sent: PartSet) {
        for part in sent.iter() {
            self.parts.mark_reported(part);
        }
        self.unconfirmed = self.unconfirmed.union(sent);
        self.capabilities.changed = false;
        self.resend = super::Resend::default();
        self.sequence += 1;
        self.last_sent = now;
    }
}

const fn field_number(part: Part) -> u32 {
    match part {
        Part::Description => 3,
        Part::Health => 5,
        Part::EffectiveConfig => 6,
        Part::RemoteConfigStatus => 7,
        Part::PackageStatuses => 8,
        Part::CustomCapabilities => 12,
        Part::AvailableComponents => 14,
        Part::ConnectionSettingsStatus => 15,
    }
}

fn put_bytes(buffer: &mut BytesMut, field: u32, bytes: &[u8]) {
    encode_key(field, WireType::LengthDelimited, buffer);
    encode_varint(bytes.len() as u64, buffer);
    buffer.put_slice(bytes);
}

fn put_number(buffer: &mut BytesMut, field: u32, value: u64) {
    if value != 0 {
        encode_key(field, WireType::Varint, buffer);
        encode_varint(value, buffer);
    }
}
