//! A Collector's pipelines as a graph, with component health, throughput and the changes of a revision.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::states;

/// Response of `GET /agents/{uid}/pipelines` and `GET /configs/{name}/pipelines`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct PipelineGraph {
    /// Up to 200 pipelines; empty unless this is a Collector configuration.
    pub pipelines: Vec<Pipeline>,
    /// When the agent last sent its own metrics to the server, RFC 3339; `null` if not in the last 10 minutes.
    #[schema(required)]
    pub metrics_at: Option<String>,
}

/// Data flows from every receiver through the processors, in order, to every exporter.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Pipeline {
    /// Such as `traces/backend`.
    pub name: String,
    /// Its name up to the slash, such as `traces`, `metrics` or `logs`.
    pub signal: String,
    /// `added`, `removed` or `changed` by the revision.
    #[schema(value_type = Option<states::ChangeKind>, required)]
    pub change: Option<String>,
    /// As reported by the agent, unless its own metrics show that an exporter is `not delivering`.
    #[schema(required)]
    pub health: Option<PipelineHealth>,
    /// Receivers, and connectors from other pipelines.
    pub receivers: Vec<PipelineNode>,
    /// Processors.
    pub processors: Vec<PipelineNode>,
    /// Exporters, and connectors to other pipelines.
    pub exporters: Vec<PipelineNode>,
}

/// A component in a pipeline.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct PipelineNode {
    /// Such as `otlp/backend`.
    pub id: String,
    /// `receiver`, `processor`, `exporter` or `connector`.
    #[schema(value_type = states::Area)]
    pub kind: String,
    /// `added` to or `removed` from this pipeline by the revision, or `changed` in its settings.
    #[schema(value_type = Option<states::ChangeKind>, required)]
    pub change: Option<String>,
    /// As reported by the agent, unless its own metrics show that an exporter is `not delivering`.
    #[schema(required)]
    pub health: Option<PipelineHealth>,
    /// For the pipeline's signal. Pipelines of one signal that share a component share its counts.
    #[schema(required)]
    pub throughput: Option<Throughput>,
}

/// The health of a pipeline or component.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PipelineHealth {
    /// Whether it is healthy.
    pub healthy: bool,
    /// The agent's own status text.
    pub status: String,
    /// The last error, with secrets masked.
    #[schema(required)]
    pub error: Option<String>,
}

/// Spans, metric points or log records per second, between the agent's last two reports.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Throughput {
    /// Taken in by a receiver or processor.
    pub accepted: f64,
    /// Refused by a receiver.
    pub refused: f64,
    /// Passed on by a processor or exporter.
    pub sent: f64,
    /// Dropped by an exporter.
    pub failed: f64,
    /// The size of an exporter's queue, in the queue's own unit.
    pub queued: u64,
}

/// Response of `GET /throughput`: the total export rate of all Collectors over the last six hours.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct FleetThroughput {
    /// The time between points.
    pub interval_seconds: u64,
    /// Oldest first. There are none for times at which no agent reported its own metrics.
    pub points: Vec<ThroughputPoint>,
}

/// Items per second, averaged over a minute. An item counts once for each exporter that sends it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ThroughputPoint {
    /// Unix time in seconds.
    pub at: i64,
    /// Spans sent.
    pub traces: f32,
    /// Metric points sent.
    pub metrics: f32,
    /// Log records sent.
    pub logs: f32,
    /// Items of any signal that receivers refused or exporters dropped.
    pub lost: f32,
}
