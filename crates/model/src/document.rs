//! YAML and JSON documents with source positions, shared by the Compose loader and the agent configuration tools.

pub mod go_yaml;
pub mod json;
pub mod tree;
pub mod yaml;

use std::fmt;

states! {
    /// How bad a problem is.
    pub enum Severity {
        /// The configuration is not accepted.
        Error = "error",
        /// It is accepted, and somebody should look.
        Warning = "warning",
    }
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
