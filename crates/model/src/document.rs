//! YAML and JSON documents with source positions, shared by the Compose loader and the agent configuration tools.

pub mod go_yaml;
pub mod json;
pub mod tree;
pub mod yaml;

use std::fmt;

/// How bad a problem is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Severity {
    /// The configuration is not accepted.
    Error,
    /// It is accepted, and somebody should look.
    Warning,
}

impl Severity {
    /// The word in the API, the console and the command line.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Warning => "warning",
        }
    }
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
