//! The frequently updated columns of an agent's row, and how a write changes them.

use fleet_model::RemoteConfigState;
use model::{RunningTime, SessionEpoch};
use opamp_proto::Part;
use opamp_proto::wire::{self, Message as _};
use redact::{abbreviate, redact_message};

use super::attributes::truncate;
use super::row::transport_number;
use super::write::{AgentWrite, PresenceChange};

/// Maximum lengths of the status and error columns, in bytes. The full texts are in the report.
const MAX_STATUS: usize = 256;
pub(super) const MAX_ERROR: usize = 1024;

#[derive(Debug, Clone, PartialEq)]
pub(super) struct HotColumns {
    pub(super) epoch: SessionEpoch,
    pub(super) last_seen: RunningTime,
    pub(super) connected_since: RunningTime,
    pub(super) silent_since: Option<RunningTime>,
    pub(super) disconnected_at: Option<RunningTime>,
    pub(super) departed: bool,
    pub(super) transport: i64,
    pub(super) peer_address: String,
    pub(super) sequence_num: u64,
    pub(super) capabilities: u64,
    pub(super) healthy: Option<bool>,
    pub(super) health_status: String,
    pub(super) remote_config: RemoteConfigColumns,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct RemoteConfigColumns {
    pub(super) status: Option<i32>,
    pub(super) hash: Option<Vec<u8>>,
    pub(super) error: String,
}

impl RemoteConfigColumns {
    /// Extracts the columns from an encoded status. The session has already rejected invalid ones.
    pub(super) fn of(bytes: &[u8]) -> Option<Self> {
        let wire = wire::RemoteConfigStatus::decode(bytes).ok()?;
        let number = wire.status;
        let RemoteConfigState { status: _, hash, error } = wire.into();
        Some(Self {
            status: Some(number),
            hash: (!hash.is_empty()).then_some(hash),
            error: abbreviate(&error, MAX_ERROR),
        })
    }
}

impl HotColumns {
    /// Creates the initial columns of a new agent.
    pub(super) fn new(epoch: SessionEpoch, last_seen: RunningTime) -> Self {
        Self {
            epoch,
            last_seen,
            connected_since: last_seen,
            silent_since: None,
            disconnected_at: None,
            departed: false,
            transport: transport_number(fleet_model::Transport::WebSocket),
            peer_address: String::new(),
            sequence_num: 0,
            capabilities: 0,
            healthy: None,
            health_status: String::new(),
            remote_config: RemoteConfigColumns::default(),
        }
    }

    /// Applies a write.
    pub(super) fn apply(&mut self, write: &AgentWrite) {
        let AgentWrite { uid: _, epoch, last_seen: _, sequence_num, capabilities, session, mark, parts } =
            write;
        if self.epoch != *epoch {
            self.epoch = *epoch;
            // Marks from an older session do not apply to this one.
            self.silent_since = None;
            self.disconnected_at = None;
            self.departed = false;
        }
        // A write that only sets a mark has no sequence number.
        if *sequence_num != 0 || session.is_some() {
            self.sequence_num = *sequence_num;
        }
        if let Some(session) = session {
            self.transport = transport_number(session.transport);
            self.peer_address.clone_from(&session.peer_address);
            self.connected_since = session.since;
            self.silent_since = None;
            self.disconnected_at = None;
            self.departed = false;
        }
        match mark {
            None => {}
            Some(PresenceChange::Silent(at)) => self.silent_since = Some(*at),
            Some(PresenceChange::Resumed) => self.silent_since = None,
            Some(PresenceChange::Disconnected(at)) => self.disconnected_at = Some(*at),
            Some(PresenceChange::Departed(at)) => {
                self.disconnected_at = Some(*at);
                self.departed = true;
            }
        }
        if let Some(capabilities) = capabilities {
            self.capabilities = capabilities.bits();
        }
        if let Some(bytes) = parts.get(Part::Health) {
            self.apply_health(bytes);
        }
        if let Some(status) = parts.get(Part::RemoteConfigStatus) {
            self.apply_remote_config(status);
        }
    }

    fn apply_health(&mut self, bytes: &[u8]) {
        let (healthy, status) = health_of(bytes);
        self.healthy = Some(healthy);
        // Redact before truncating: a cut password could not be masked later.
        let masked = (status.len() > MAX_STATUS).then(|| redact_message(status));
        let status = truncate(masked.as_deref().unwrap_or(status), MAX_STATUS);
        if self.health_status != status {
            status.clone_into(&mut self.health_status);
        }
    }

    fn apply_remote_config(&mut self, bytes: &[u8]) {
        if let Some(columns) = RemoteConfigColumns::of(bytes) {
            self.remote_config = columns;
        }
    }

    /// Whether the row must be written. `last_seen` and `sequence_num` are ignored, or every heartbeat would be a
    /// write.
    pub(super) fn differs(&self, stored: &Self) -> bool {
        let Self {
            epoch,
            last_seen: _,
            connected_since,
            silent_since,
            disconnected_at,
            departed,
            transport,
            peer_address,
            sequence_num: _,
            capabilities,
            healthy,
            health_status,
            remote_config,
        } = self;
        *epoch != stored.epoch
            || *connected_since != stored.connected_since
            || *silent_since != stored.silent_since
            || *disconnected_at != stored.disconnected_at
            || *departed != stored.departed
            || *transport != stored.transport
            || *peer_address != stored.peer_address
            || *capabilities != stored.capabilities
            || *healthy != stored.healthy
            || *health_status != stored.health_status
            || *remote_config != stored.remote_config
    }
}

/// Reads `healthy` and `status` from an encoded `ComponentHealth`. Parsed manually, because decoding the component tree
/// would cost more than writing the row.
fn health_of(bytes: &[u8]) -> (bool, &str) {
    use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
    let (mut healthy, mut status, mut rest) = (false, "", bytes);
    while !rest.is_empty() {
        let Ok((number, wire_type)) = decode_key(&mut rest) else { break };
        match (number, wire_type) {
            (1, WireType::Varint) => match decode_varint(&mut rest) {
                Ok(value) => healthy = value != 0,
                Err(_) => break,
            },
            (_, WireType::LengthDelimited) => {
                let Ok(length) = decode_varint(&mut rest) else { break };
                let Some((field, after)) =
                    usize::try_from(length).ok().and_then(|at| rest.split_at_checked(at))
                else {
                    break;
                };
                if number == 4 {
                    status = std::str::from_utf8(field).unwrap_or("");
                }
                rest = after;
            }
            _ if skip_field(wire_type, number, &mut rest, DecodeContext::default()).is_err() => break,
            _ => {}
        }
    }
    (healthy, status)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn health_1_reading_two_fields_agrees_with_the_decoder() {
        let part = wire::ComponentHealth { status: "inner".into(), ..Default::default() };
        let health = wire::ComponentHealth {
            healthy: true,
            start_time_unix_nano: 7,
            last_error: "none".into(),
            status: "StatusOK".into(),
            status_time_unix_nano: 8,
            component_health_map: [("a".to_owned(), part)].into(),
            attributes: Vec::new(),
        };
        assert_eq!(health_of(&health.encode_to_vec()), (true, "StatusOK"));
        assert_eq!(health_of(&[]), (false, ""));
        assert_eq!(health_of(&[0x08]), (false, ""));
        assert_eq!(health_of(&[0x22, 0xff]), (false, ""));
    }
}
