//! The command line of `muster attestation`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use cli_base::args::Connection;

use super::certificates::CommonArgs;

/// `muster attestation`.
#[derive(Debug, Args)]
pub struct AttestationArgs {
    #[command(subcommand)]
    pub(crate) verb: AttestationVerb,
}

/// Subcommands of `muster attestation`.
#[derive(Debug, Subcommand)]
pub(crate) enum AttestationVerb {
    /// Show the signing certificate's source, names and expiry
    Status(CommonArgs),
    /// Print the trust anchor that agents need, as PEM
    Anchor(Connection),
    /// Add a name that agents connect to, such as a gateway's, to the signing certificate
    AddName(NameArgs),
    /// Remove an added name from the signing certificate
    RemoveName(NameArgs),
    /// Sign with a chain from your own root, or renew that chain
    Import(ImportArgs),
    /// Delete the imported chain and sign with the built-in root again
    Reset {
        /// Reset even if agents then refuse the server
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        common: CommonArgs,
    },
}

/// `muster attestation add-name` and `remove-name`.
#[derive(Debug, Args)]
pub(crate) struct NameArgs {
    /// DNS name or IP address
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) common: CommonArgs,
}

/// `muster attestation import`.
#[derive(Debug, Args)]
pub(crate) struct ImportArgs {
    /// PEM file with the root certificate, which is the agents' trust anchor
    #[arg(long, value_name = "FILE")]
    pub(crate) root: PathBuf,
    /// PEM file with the certificates below the root
    #[arg(long, value_name = "FILE")]
    pub(crate) chain: PathBuf,
    /// PEM file with the private key of the signing certificate, or of an intermediate CA
    #[arg(long, value_name = "FILE")]
    pub(crate) key: PathBuf,
    /// Import even if agents then refuse the server
    #[arg(long)]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) common: CommonArgs,
}
