//! The command line of `muster certificates`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use cli_base::args::{ConfirmFlags, Connection, Output};

use super::agent_commands::AgentTargets;
use super::agents::AgentsShow;

/// `muster certificates`.
#[derive(Debug, Args)]
pub struct CertificatesArgs {
    #[command(subcommand)]
    pub(crate) verb: CertificatesVerb,
}

/// Subcommands of `muster certificates`.
#[derive(Debug, Subcommand)]
pub(crate) enum CertificatesVerb {
    /// Show the trust policy, approval rules, client CAs and rotation progress
    Status(CommonArgs),
    /// List agents' approvals and credentials
    List {
        /// Filter by state; `old` lists agents still on a credential that is being rotated
        #[arg(long, value_parser = ["pending", "approved", "rejected", "revoked", "old"])]
        state: Option<String>,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// List agents and CSRs that wait for approval
    Pending(CommonArgs),
    /// Show one agent's approval and credentials
    Show(AgentsShow),
    /// Approve pending agents and their CSRs
    Approve {
        #[command(flatten)]
        decision: DecisionArgs,
        /// Approve only if the CSR's public key has this SHA-256 fingerprint
        #[arg(long, value_name = "SHA256")]
        csr_fingerprint: Option<String>,
    },
    /// Reject pending agents, or the CSRs of approved agents
    Reject(DecisionArgs),
    /// Disconnect agents and refuse them from now on
    Revoke(DecisionArgs),
    /// Discard agents' credentials and return them to the approval queue
    Reset(DecisionArgs),
    /// Issue new credentials; each old one works until the agent has switched
    Rotate(DecisionArgs),
    /// Change who may connect and which credentials are issued
    Policy(PolicyArgs),
    /// Add a rule that approves matching agents and CSRs automatically
    AddRule(RuleArgs),
    /// Remove an auto-approval rule
    RemoveRule {
        /// Rule name
        name: String,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Create a new client CA and reissue all certificates from it
    RotateCa {
        #[command(flatten)]
        confirmation: ConfirmFlags,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Stop accepting the certificates of a previous client CA
    RetireCa {
        /// CA ID, from `muster certificates status`
        id: String,
        /// Retire it even if agents still use it, which disconnects them
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        common: CommonArgs,
    },
}

/// Flags of every subcommand.
#[derive(Debug, Args)]
pub(crate) struct CommonArgs {
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// Arguments of the subcommands that apply a trust decision to agents.
#[derive(Debug, Args)]
pub(crate) struct DecisionArgs {
    #[command(flatten)]
    pub(crate) targets: AgentTargets,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) common: CommonArgs,
}

/// `muster certificates policy`.
#[derive(Debug, Args)]
pub(crate) struct PolicyArgs {
    /// Let agents without a credential connect and wait for approval
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    pub(crate) trust_on_first_use: Option<bool>,
    /// Make new agents with an enrolment token or bootstrap certificate wait for approval too
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    pub(crate) require_approval: Option<bool>,
    /// Offer every approved agent a credential of its own
    #[arg(long, value_name = "KIND", value_parser = ["none", "certificate", "token"])]
    pub(crate) issue: Option<String>,
    /// Lifetime of new credentials, such as 30d
    #[arg(long, value_name = "DURATION")]
    pub(crate) lifetime: Option<String>,
    /// PEM file with the CAs whose client certificates may enrol agents
    #[arg(long, value_name = "FILE")]
    pub(crate) bootstrap_ca: Option<PathBuf>,
    /// Stop accepting bootstrap certificates
    #[arg(long, conflicts_with = "bootstrap_ca")]
    pub(crate) no_bootstrap_ca: bool,
    #[command(flatten)]
    pub(crate) common: CommonArgs,
}

/// `muster certificates add-rule`.
#[derive(Debug, Args)]
pub(crate) struct RuleArgs {
    /// Rule name
    pub(crate) name: String,
    /// How the agent enrolled
    #[arg(long, default_value = "token", value_parser = ["token", "bootstrap", "anonymous"])]
    pub(crate) origin: String,
    /// Selector over the attributes that the agent reports
    #[arg(long, short = 'l', required_unless_present = "all")]
    pub(crate) selector: Option<String>,
    /// Approve all agents of this origin
    #[arg(long, conflicts_with = "selector")]
    pub(crate) all: bool,
    #[command(flatten)]
    pub(crate) common: CommonArgs,
}
