//! YAML and JSON documents with source positions, shared by the Compose loader and the agent configuration tools.

pub mod go_yaml;
pub mod json;
pub mod spaces;
pub mod tree;
pub mod typed;
pub mod yaml;

use std::fmt;

states! {
    /// Severity of a diagnostic.
    pub enum Severity {
        /// The configuration is not accepted.
        Error = "error",
        /// The configuration is accepted but should be reviewed.
        Warning = "warning",
    }
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
