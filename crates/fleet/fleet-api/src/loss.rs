//! What Collectors receive, send and lose.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::states;

/// Response of `GET /telemetry/loss`. The figures are records, from the Collectors' own metrics.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TelemetryLoss {
    /// Unix time in seconds at which the first step begins.
    pub start: i64,
    /// The length of a step.
    pub interval_seconds: u64,
    /// The number of agents with figures in the range. With none, nothing is known about loss.
    pub reporting: u64,
    /// All of them together. A record that goes to two destinations is sent twice.
    pub total: LossFigures,
    /// Their receivers and exporters, the worst first. At most `limit` are listed.
    pub components: Vec<ComponentLoss>,
    /// The agents, the worst first. At most `limit` are listed.
    pub agents: Vec<AgentLoss>,
    /// The records lost in each step; `null` for a step without figures.
    pub lost_points: Vec<Option<u64>>,
    /// A Collector's mean CPU use in each step, in cores.
    pub cpu_points: Vec<Option<f64>>,
    /// The largest resident set of a Collector in each step, in bytes.
    pub memory_points: Vec<Option<u64>>,
}

/// What became of records in a range.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct LossFigures {
    /// Accepted by receivers.
    pub received: u64,
    /// Refused by receivers. Apart from `dropped`, their senders were told, and may have sent them again.
    pub refused: u64,
    /// Accepted by backends.
    pub sent: u64,
    /// Handed back by exporters, to be sent again.
    pub returned: u64,
    /// The longest queue of any one exporter, in the unit of its `sizer`.
    pub queued: u64,
    /// The sum of `failed`, `overflowed`, `discarded`, `abandoned` and `dropped`.
    pub lost: u64,
    /// The part that was lost, from 0 to 1.
    pub lost_share: f64,
    /// Lost because a backend rejected them, or the retries ran out.
    pub failed: u64,
    /// Lost because a queue was full.
    pub overflowed: u64,
    /// Lost in a backend's partial successes.
    pub discarded: u64,
    /// Lost from a queue in memory when a Collector died. An estimate.
    pub abandoned: u64,
    /// Lost because a receiver without a sender, such as a scraper, could not pass them on.
    pub dropped: u64,
    /// How most of them were lost, for people; `null` if none were.
    #[schema(required)]
    pub cause: Option<String>,
    /// The start of the first step with a loss, RFC 3339.
    #[schema(required)]
    pub lost_from: Option<String>,
    /// The end of the last step with a loss, or the present time if that is earlier, RFC 3339.
    #[schema(required)]
    pub lost_until: Option<String>,
    /// The start of a sustained loss that goes on now, whatever the range, RFC 3339.
    #[schema(required)]
    pub losing_since: Option<String>,
}

/// One signal of a receiver or an exporter, on all selected agents.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ComponentLoss {
    #[schema(value_type = states::ComponentRole)]
    pub role: String,
    /// Its ID in the configuration.
    pub id: String,
    /// `logs`, `traces`, `metrics` or `profiles`.
    pub signal: String,
    /// What became of its records.
    pub figures: LossFigures,
}

/// One Collector.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AgentLoss {
    /// The agent may have been forgotten since.
    pub instance_uid: String,
    /// Its `host.name`, or else its instance_uid.
    pub host: String,
    /// What became of its records.
    pub figures: LossFigures,
    /// Its mean CPU use, in cores.
    #[schema(required)]
    pub cpu_cores: Option<f64>,
    /// Its largest resident set.
    #[schema(required)]
    pub memory_bytes: Option<u64>,
}

/// The parameters of `GET /telemetry/loss`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LossQuery {
    pub selector: Option<String>,
    pub agent: Option<String>,
    pub since: Option<String>,
    pub until: Option<String>,
    pub signal: Option<String>,
    pub limit: Option<u32>,
}
