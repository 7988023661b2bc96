//! Agent configurations: file sets ([`files`]), validation ([`check`](mod@check)), [`diff`](mod@diff),
//! [`drift`](mod@drift) detection, redaction ([`redact`]) and secret references ([`secret`]). [`collector`] holds what is
//! specific to the OpenTelemetry Collector. Pure, and bounded on untrusted input.

pub mod check;
pub mod collector;
pub mod components;
pub mod diff;
pub mod document;
pub mod drift;
pub mod files;
pub mod graph;
mod merge;
pub mod redact;
pub mod secret;
pub mod show;

pub use check::{Problem, Severity, check};
pub use diff::{Change, Difference, diff};
pub use drift::{Drift, drift};
pub use files::{ConfigFile, ConfigFiles, Format, InvalidFiles};
