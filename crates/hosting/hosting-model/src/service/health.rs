//! Replica health checks. The engine runs exec checks; the host agent runs HTTP and TCP checks.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A health check and its timing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    pub check: Check,
    pub interval_ms: u64,
    pub timeout_ms: u64,
    /// Failures during this period after startup are not counted.
    pub start_period_ms: u64,
    /// Consecutive failures that make a replica unhealthy.
    pub retries: u32,
    /// Consecutive successes that make it healthy.
    pub success_threshold: u32,
}

/// The probe of a health check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Check {
    /// No check; also disables the image's own.
    None,
    /// A command in the container; exit code 0 means healthy.
    Exec {
        /// The program and its arguments.
        command: Vec<String>,
    },
    /// An HTTP request from the host agent.
    Http {
        port: u16,
        /// Starts with a slash.
        path: String,
        /// By default, the agent sends a domain that leads to the port, or the replica's address.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        host_header: Option<String>,
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        headers: BTreeMap<String, String>,
        /// Status codes that count as healthy; 200 to 399 if empty.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        expect: Vec<u16>,
    },
    /// A TCP connection from the host agent.
    Tcp { port: u16 },
}

impl Health {
    /// Creates a check with Docker's defaults: 30 s interval, 30 s timeout, 3 retries.
    pub fn new(check: Check) -> Self {
        Self {
            check,
            interval_ms: 30_000,
            timeout_ms: 30_000,
            start_period_ms: 0,
            retries: 3,
            success_threshold: 1,
        }
    }

    /// Returns the default time that a starting replica has to become healthy before its update fails.
    pub fn startup_timeout_ms(&self) -> u64 {
        let per_attempt = self.interval_ms.saturating_add(self.timeout_ms);
        self.start_period_ms.saturating_add(per_attempt.saturating_mul(u64::from(self.retries)))
    }
}
