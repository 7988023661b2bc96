//! An agent's reported status for its last received remote configuration (RCFG-6).

use std::fmt;

use opamp_proto::wire::{self, RemoteConfigStatuses};

/// The custom capability with which Muster's supervisor validates a configuration without applying it. The request is an
/// `AgentRemoteConfig`, and the response a `RemoteConfigStatus` with its hash: APPLIED if it is valid, or else FAILED.
pub const VALIDATE_CAPABILITY: &str = "io.muster.supervisor.validate";
/// The custom capability with which it relays its Collector's own metrics, each message an OTLP export.
pub const METRICS_CAPABILITY: &str = "io.muster.supervisor.metrics";
/// The custom capability with which it returns its agent's recent output. The response is the request followed by the text.
pub const OUTPUT_CAPABILITY: &str = "io.muster.supervisor.output";
/// The custom capability with which a server makes it apply a configuration without waiting for its exporters' queues.
/// The message is the configuration's hash.
pub const DRAIN_CAPABILITY: &str = "io.muster.supervisor.drain";
/// The custom capability with which a server makes it compare the data before and after its next configuration.
pub const COMPARE_CAPABILITY: &str = "io.muster.supervisor.compare";
/// The custom capability with which it reports what each source sends. See [`crate::usage::report`].
pub const USAGE_CAPABILITY: &str = "io.muster.supervisor.usage";
/// The custom capability with which a server tells it which build and configuration belong together. See [`crate::pair`].
pub const PAIR_CAPABILITY: &str = "io.muster.supervisor.pair";
/// The type of a [`METRICS_CAPABILITY`] message that holds `delivery::Notes`.
pub const NOTES_TYPE: &str = "notes";

const WAITING: &str = "waiting for queues: ";

/// The health status of a supervisor that defers a restart until these exporters have delivered their queues.
pub fn waiting_status<'a>(exporters: impl IntoIterator<Item = &'a str>) -> String {
    format!("{WAITING}{}", Vec::from_iter(exporters).join(", "))
}

/// The exporters in a [`waiting_status`]; none for any other status.
pub fn awaited_exporters(status: &str) -> impl Iterator<Item = &str> {
    status.strip_prefix(WAITING).into_iter().flat_map(|list| list.split(", "))
}

states! {
    /// Status of the last received remote configuration.
    pub enum RemoteConfigStatus {
        /// Not reported, or a value unknown to this version.
        Unset = "unset",
        Applied = "applied",
        Applying = "applying",
        Failed = "failed",
    }
}

impl RemoteConfigStatus {
    /// Converts from the protobuf enum value.
    pub fn from_wire(number: i32) -> Self {
        match RemoteConfigStatuses::try_from(number) {
            Ok(RemoteConfigStatuses::Applied) => Self::Applied,
            Ok(RemoteConfigStatuses::Applying) => Self::Applying,
            Ok(RemoteConfigStatuses::Failed) => Self::Failed,
            Ok(RemoteConfigStatuses::Unset) | Err(_) => Self::Unset,
        }
    }
}

impl fmt::Display for RemoteConfigStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The agent's last reported remote configuration status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteConfigState {
    pub status: RemoteConfigStatus,
    /// The `config_hash` that the status refers to; empty if none was received.
    pub hash: Vec<u8>,
    /// Error message; empty unless it failed.
    pub error: String,
}

impl From<wire::RemoteConfigStatus> for RemoteConfigState {
    fn from(status: wire::RemoteConfigStatus) -> Self {
        let wire::RemoteConfigStatus { last_remote_config_hash, status, error_message } = status;
        Self {
            status: RemoteConfigStatus::from_wire(status),
            hash: last_remote_config_hash.to_vec(),
            error: error_message,
        }
    }
}
