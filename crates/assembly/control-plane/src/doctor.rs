//! `muster doctor`: checks for problems that would keep a server on this machine from working. Each check reports a
//! finding and, on a problem, advice. The checks change nothing, and a server may be running.

mod certificate;
mod data;
mod machine;
mod shared;

pub(crate) use data::is_locked;

use std::path::PathBuf;

use serde::Serialize;

/// The server flags to check.
#[derive(Debug, Clone)]
pub struct DoctorOptions {
    /// `--data-dir`, `--database-url` and `--blob-store`.
    pub storage: crate::config::Storage,
    /// Whether the data directory was given explicitly, in which case it must exist.
    pub is_data_dir_explicit: bool,
    /// `--key-file`.
    pub key_file: Option<PathBuf>,
    /// `--opamp-listen`.
    pub opamp_listen: String,
    /// `--listen`.
    pub listen: String,
    /// `--public-url`.
    pub public_url: Option<String>,
    /// `--tls-cert`.
    pub tls_cert: Option<PathBuf>,
}

/// The outcome of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// The check passed.
    Ok,
    /// Works, but may fail later or at scale.
    Warning,
    /// The check failed.
    Failed,
    /// There was nothing to check.
    Skipped,
}

/// The result of a check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The name of the check.
    pub check: &'static str,
    pub state: State,
    /// A description of the result.
    pub finding: String,
    /// How to fix it; empty if no action is needed.
    pub advice: String,
}

impl Finding {
    pub fn ok(check: &'static str, finding: impl Into<String>) -> Self {
        Self { check, state: State::Ok, finding: finding.into(), advice: String::new() }
    }

    pub fn skipped(check: &'static str, finding: impl Into<String>) -> Self {
        Self { check, state: State::Skipped, finding: finding.into(), advice: String::new() }
    }

    pub fn warning(check: &'static str, finding: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { check, state: State::Warning, finding: finding.into(), advice: advice.into() }
    }

    pub fn failed(check: &'static str, finding: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { check, state: State::Failed, finding: finding.into(), advice: advice.into() }
    }
}

/// Runs all local checks. Blocks.
pub fn run_checks(options: &DoctorOptions) -> Vec<Finding> {
    let data = data::run(options);
    let mut findings = data.findings;
    findings.extend(machine::check_ports(options, data.server_running));
    findings.push(machine::check_open_file_limit());
    findings.extend(certificate::run(options));
    findings
}
