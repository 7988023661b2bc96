//! Samples of an agent's telemetry (/api/v1/agents/{uid}/samples), and previews of a configuration on them.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::configs::NewFile;
use crate::data_diff::{Record, VolumeSource};

/// The largest OTLP JSON input of a preview, in bytes.
pub const MAX_OTLP_BYTES: usize = 6 << 20;

/// Body of `POST /agents/{uid}/samples` and of its plan.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SampleRequest {
    /// Default: every pipeline that has a receiver.
    pub pipeline: Option<String>,
    /// The most records of each pipeline: 1 to 10,000. Default: 1,000. A sample also ends at 1 MiB.
    pub records: Option<u32>,
    /// How long to wait for them: 1 to 30. Default: 10.
    pub seconds: Option<u32>,
    /// Confirms the plan's restart. Otherwise only the receivers in `without_restart` are sampled.
    #[serde(default)]
    pub restart: bool,
    /// Confirms the plan's `losses`.
    #[serde(default)]
    pub accept_loss: bool,
}

/// What a capture would do.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SamplePlan {
    /// Whether the Collector must restart, before and after the capture.
    pub restart: bool,
    /// What those restarts can lose.
    pub losses: Vec<String>,
    /// The receivers that can be sampled without them.
    pub without_restart: Vec<String>,
    /// The plan as text.
    pub lines: Vec<String>,
}

/// What entered one pipeline during a capture.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Sample {
    pub id: String,
    /// The agent's instance_uid.
    pub agent: String,
    pub pipeline: String,
    /// `logs`, `metrics` or `traces`.
    pub signal: String,
    /// The receivers that delivered its records.
    pub receivers: Vec<String>,
    /// The number of log records, data points or spans.
    pub records: u64,
    /// Their size in OTLP.
    pub bytes: u64,
    /// The time in which they arrived.
    pub duration_ms: u64,
    pub taken_at: String,
    pub taken_by: String,
    /// When it is deleted; `null` if it is saved.
    #[schema(required)]
    pub expires_at: Option<String>,
}

/// Samples, newest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SampleList {
    pub items: Vec<Sample>,
    /// After a capture: what it did not get, and why.
    pub notes: Vec<String>,
}

/// A sample with its records. Stored secrets are masked.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SampleContent {
    pub sample: Sample,
    pub records: Vec<Record>,
    /// The sources that make up its volume.
    pub volume: Vec<VolumeSource>,
}

/// Body of `PATCH /agents/{uid}/samples/{id}`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SampleChange {
    /// A saved sample is kept as long as its agent. Any other is deleted after 24 hours.
    pub saved: bool,
}

/// Body of `POST /agents/{uid}/preview`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = DataPreviewRequest)]
pub struct PreviewRequest {
    /// The configuration that the draft replaces among the agent's base and layers. Required without `files`.
    pub config: Option<String>,
    /// An unsaved draft. Conflicts with `revision`.
    pub files: Option<Vec<NewFile>>,
    /// The revision of `config` that is the draft. Default: the latest.
    pub revision: Option<u32>,
    /// IDs of the agent's samples. Default: the newest of each pipeline.
    pub samples: Option<Vec<String>>,
    /// OTLP JSON to replay instead: one document or one per line, up to 6 MiB.
    pub otlp: Option<String>,
    /// The pipeline that `otlp` enters. Default: every pipeline of its signal that has a receiver.
    pub pipeline: Option<String>,
}
