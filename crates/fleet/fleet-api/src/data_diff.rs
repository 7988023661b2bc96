//! The data diff of a preview. The model's types are already its JSON.

pub use fleet_model::data_diff::{
    AttributeDiff, BeforeAfter, DataDiff, DataEffect, ExporterDiff, Record, RecordPair, SeverityDiff,
    VolumeSource,
};
