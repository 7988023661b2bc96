//! Agent configurations: file sets ([`files`]), validation ([`check`](mod@check)), [`diff`](mod@diff),
//! [`drift`](mod@drift) detection and secret references ([`secret`]). [`collector`] holds what is
//! specific to the OpenTelemetry Collector, [`bridge`] what is specific to its Kubernetes OpAMP Bridge, and [`restore`]
//! what undoes a first rollout. Pure, and bounded on untrusted input.

pub mod bridge;
pub mod build_check;
pub mod check;
pub mod collector;
pub mod comparison;
pub mod components;
pub mod counting;
pub mod data_diff;
pub mod diff;
pub mod document;
pub mod drift;
pub mod edit;
pub mod effects;
pub mod expectations;
pub mod exporter_traits;
pub mod files;
pub mod gate;
pub mod graph;
pub mod interner;
pub mod layers;
mod merge;
pub mod notes;
pub mod outline;
pub mod own_metrics;
pub mod records;
pub mod renames;
pub mod replay;
pub mod restore;
pub mod sampling;
pub mod scrub;
pub mod secret;
pub mod show;
pub mod size_limits;
pub mod yaml;

pub use check::{Problem, Severity, check};
pub use diff::{Change, Difference, diff};
pub use drift::{Drift, drift};
pub use files::{ConfigFile, ConfigFiles, Format, InvalidFiles};
