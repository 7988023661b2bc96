//! The command line of `muster packages`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use cli_base::args::{ConfirmFlags, Connection, Output};
use fleet_api::upgrades::CarriedConfig;

use super::assignments::RolloutOptions;
use crate::complete::{Noun, names};

/// Subcommands of `muster packages`.
#[derive(Debug, Subcommand)]
pub enum PackagesVerb {
    /// List packages
    List {
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        connection: Connection,
    },
    /// Show a package's versions and rollouts
    Show {
        /// Package name
        #[arg(add = names(Noun::Package))]
        name: String,
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        connection: Connection,
    },
    /// Upload a version of a package for one platform
    Upload(PackagesUpload),
    /// Roll out a version to matching agents in batches; control it with `muster rollouts`
    Rollout {
        /// Package name
        #[arg(add = names(Noun::Package))]
        name: String,
        /// Version [default: the most recently created]
        version: Option<String>,
        #[command(flatten)]
        upgrade: UpgradeArgs,
        #[command(flatten)]
        options: RolloutOptions,
    },
    /// Delete an unassigned package or version from the server
    Rm {
        /// Package name
        #[arg(add = names(Noun::Package))]
        name: String,
        /// Version [default: all]
        version: Option<String>,
        #[command(flatten)]
        confirmation: ConfirmFlags,
        #[command(flatten)]
        connection: Connection,
    },
}

/// The configurations that move with a build.
#[derive(Debug, Clone, Default, Args)]
pub struct UpgradeArgs {
    /// Move a revision of this configuration with the build, by default its latest; repeatable
    #[arg(long, value_name = "CONFIG[@REVISION]", value_parser = carried)]
    pub(crate) with: Vec<CarriedConfig>,
    /// Save revisions with the component renames that the build declares, and move them with it
    #[arg(long)]
    pub(crate) rename: bool,
}

fn carried(text: &str) -> Result<CarriedConfig, &'static str> {
    let Some((name, number)) = text.rsplit_once('@') else {
        return Ok(CarriedConfig { config: text.to_owned(), ..CarriedConfig::default() });
    };
    let revision: u32 = number.parse().map_err(|_| "use a name, or a name and a revision such as edge@4")?;
    Ok(CarriedConfig { config: name.to_owned(), revision: Some(revision), ..CarriedConfig::default() })
}

/// `muster packages upload`.
#[derive(Debug, Args)]
pub struct PackagesUpload {
    /// Package name
    #[arg(add = names(Noun::Package))]
    pub(crate) name: String,
    /// Version, such as 1.4.2
    pub(crate) version: String,
    /// A binary or archive of at most 4 GiB
    pub(crate) file: PathBuf,
    /// Matched with the agent's os.type and host.arch, such as linux/amd64 [default: any]
    #[arg(long, value_name = "OS/ARCH")]
    pub(crate) platform: Option<String>,
    /// Package type [default: the package's type, or top-level]
    #[arg(long = "type", value_name = "TYPE", value_parser = ["top-level", "addon"])]
    pub(crate) kind: Option<String>,
    /// Detached signature [default: FILE.minisig, if it exists]
    #[arg(long, value_name = "FILE")]
    pub(crate) signature: Option<PathBuf>,
    /// Refuse the upload unless the file has this SHA-256
    #[arg(long, value_name = "HEX")]
    pub(crate) sha256: Option<String>,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
