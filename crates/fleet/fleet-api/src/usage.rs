//! What each source sends, and what a rollout has changed about that.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::states;

/// Response of `GET /telemetry/usage`. Records are counted. Bytes are records times the size of those sampled then.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TelemetryUsage {
    /// What a row stands for.
    #[schema(value_type = states::UsageDimension)]
    pub by: String,
    /// Unix time in seconds at which the first step begins.
    pub start: i64,
    /// The length of a step.
    pub interval_seconds: u64,
    /// How much of the range has counts. Rates per day are extrapolated from it. 0 if nothing was counted.
    pub counted_seconds: u64,
    /// The largest first, and then any that are silent or flooding.
    pub rows: Vec<UsageRow>,
    /// How many more rows there are.
    pub omitted: u64,
    /// All rows together, the omitted ones too.
    pub total: UsageAmount,
    /// The total's estimated bytes per second in each step; `null` for a step without counts.
    pub total_points: Vec<Option<f32>>,
    /// The rollouts to these agents that began in the range, oldest first.
    pub rollouts: Vec<UsageRollout>,
    /// What the figures leave out, for people.
    pub notes: Vec<String>,
}

/// An amount of telemetry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct UsageAmount {
    /// Log records, spans or metric points in the range.
    pub records: u64,
    /// Records per day.
    pub records_per_day: f64,
    /// Estimated bytes per day, before compression.
    pub bytes_per_day: f64,
}

/// One signal of a source, a host, a severity, an exporter or a receiver.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct UsageRow {
    /// Text from the telemetry. For the kind `other`, it is `other`.
    pub name: String,
    /// What the name is the name of.
    #[schema(value_type = states::UsageKind)]
    pub kind: String,
    /// A source's deployment environment or Kubernetes namespace; empty if it has none.
    pub environment: String,
    /// `logs`, `traces` or `metrics`.
    pub signal: String,
    /// What it sent.
    pub amount: UsageAmount,
    /// Its part of the total's bytes, from 0 to 1.
    pub share: f64,
    /// Whether its records were measured. If not, the bytes assume a typical record.
    pub is_size_measured: bool,
    /// A source's log records by severity: `error`, `warn`, `info`, `debug` or `none`. By default, a supervisor
    /// counts only `debug`, and the rest as `other`.
    pub severities: BTreeMap<String, u64>,
    /// What stands out about it, if anything.
    #[schema(required)]
    pub change: Option<UsageChange>,
    /// The instance_uid of the agent that has lately sent the most of it, for a sample.
    #[schema(required)]
    pub agent: Option<String>,
    /// That agent's host.
    pub host: Option<String>,
    /// Its estimated bytes per second in each step. Empty after the first ten rows, unless it is silent or flooding.
    pub points: Vec<f32>,
}

/// How a row differs from its past.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct UsageChange {
    /// The kind of change.
    #[schema(value_type = states::UsageChangeKind)]
    pub kind: String,
    /// When it began, RFC 3339; `null` for a comparison with the period before the range.
    #[schema(required)]
    pub since: Option<String>,
    /// The present rate over the earlier one.
    #[schema(required)]
    pub factor: Option<f64>,
    /// A flood's present rate, in estimated bytes per day.
    pub bytes_per_day: Option<f64>,
    /// The severity of most of a flood's log records, such as `debug`.
    #[schema(required)]
    pub severity: Option<String>,
    /// The part of them that has this severity, from 0 to 1.
    #[schema(required)]
    pub severity_share: Option<f64>,
    /// The rollout that changed its pipeline when it began, such as `base revision 4`.
    #[schema(required)]
    pub rollout: Option<String>,
    /// Whether it is a problem that `GET /status` lists. A nightly pause or an intended cut is none.
    pub needs_attention: bool,
}

/// A rollout on the usage chart.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct UsageRollout {
    /// The ID of its assignment, which may have been deleted or have had later rollouts.
    pub assignment: String,
    /// Such as `base revision 4`.
    pub title: String,
    /// When it began, RFC 3339.
    pub started_at: String,
    /// When it ended, RFC 3339; `null` while it runs.
    #[schema(required)]
    pub ended_at: Option<String>,
    /// Whether it has ended, and its savings may still appear.
    pub is_measuring: bool,
    /// Whether a gate or an operator has rolled it back, so that it has no savings.
    pub is_rolled_back: bool,
    /// Whether its assignment has been removed, as by the rollback of a first revision. It then has no savings.
    #[serde(default)]
    #[schema(required)]
    pub is_removed: bool,
    /// `null` until a minute before it and a minute after it have been counted.
    #[schema(required)]
    pub savings: Option<UsageSavings>,
}

/// The rates before a rollout and after it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct UsageSavings {
    /// The minutes that were compared on the shorter side, at most five.
    pub minutes: u32,
    /// The sum over `sources`. Negative if more is sent.
    pub records_per_day: f64,
    /// The same in estimated bytes.
    pub bytes_per_day: f64,
    /// Those bytes as a part of what was sent before, from 0 to 1. Negative if more is sent.
    pub share: f64,
    /// The sources that it touched and that changed by more than they vary, the largest change first. At most ten.
    pub sources: Vec<SourceSavings>,
}

/// One source before a rollout and after it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SourceSavings {
    /// The source's name.
    pub name: String,
    /// `logs`, `traces` or `metrics`.
    pub signal: String,
    /// Records per day before the rollout.
    pub records_before: f64,
    /// Records per day after it.
    pub records_after: f64,
    /// Estimated bytes per day that are no longer sent. Negative if more is sent.
    pub bytes_per_day: f64,
}

/// Response of `GET /assignments/{id}/usage`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AssignmentUsage {
    /// Its current or last rollout; `null` if that is older than 30 days, or none of its agents reports counts.
    #[schema(required)]
    pub rollout: Option<UsageRollout>,
}

/// The parameters of `GET /telemetry/usage`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UsageQuery {
    pub selector: Option<String>,
    pub since: Option<String>,
    pub until: Option<String>,
    pub by: Option<String>,
    pub signal: Option<String>,
    pub source: Option<String>,
    pub limit: Option<u32>,
}
