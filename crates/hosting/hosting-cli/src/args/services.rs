//! Arguments of the workload commands: `muster services`, `ps`, `logs`, `secrets` and `registries`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use cli_base::args::{ConfirmFlags, Connection, Output};

use super::deploy::DeployWaitArgs;
use super::moves::{ServicesMove, ServicesMoves};
use crate::complete::{ResourceKind, names};

/// `muster services`.
#[derive(Debug, Args)]
pub struct ServicesArgs {
    #[command(subcommand)]
    pub(crate) verb: ServicesVerb,
}

impl ServicesArgs {
    /// `muster restart`.
    pub const fn restart(args: ServicesAction) -> Self {
        Self { verb: ServicesVerb::Restart(args) }
    }

    /// `muster scale`.
    pub const fn scale(args: ServicesScale) -> Self {
        Self { verb: ServicesVerb::Scale(args) }
    }
}

/// Subcommands of `muster services`.
#[derive(Debug, Subcommand)]
pub(crate) enum ServicesVerb {
    /// List services
    List(ServicesList),
    /// Show a service with its replicas
    Show(ServicesShow),
    /// List a service's releases, newest first
    Releases(ServicesShow),
    /// Explain why each replica is on its host, and whether it can fail over
    Placement(ServicesShow),
    /// Set replica counts until the Compose files are next deployed
    Scale(ServicesScale),
    /// Roll back to an earlier release
    Rollback(ServicesRollback),
    /// Replace a service's replicas with new ones of the same release
    Restart(ServicesAction),
    /// Stop a service and keep its volumes, until it is started or the project is next deployed
    Stop(ServicesAction),
    /// Start a stopped service with as many replicas as it last had
    Start(ServicesAction),
    /// Move a service with its volumes to another host; it stops only for the last changes
    Move(ServicesMove),
    /// List moves, newest first
    Moves(ServicesMoves),
    /// Remove a service and keep its volumes
    Rm(ServicesRm),
}

/// `muster services list` and `muster ps`.
#[derive(Debug, Clone, Args)]
pub struct ServicesList {
    /// Filter by project
    #[arg(value_name = "PROJECT", add = names(ResourceKind::Project))]
    pub(crate) project: Option<String>,
    /// Same as the PROJECT argument
    #[arg(long = "project", short = 'p', value_name = "NAME", conflicts_with = "project", add = names(ResourceKind::Project))]
    pub(crate) project_flag: Option<String>,
    /// Watch for changes
    #[arg(long, short)]
    pub(crate) watch: bool,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

impl ServicesList {
    /// The project filter, from the argument or the flag.
    pub(crate) fn project(&self) -> Option<&str> {
        self.project.as_deref().or(self.project_flag.as_deref())
    }
}

/// `muster services show` and `releases`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ServicesShow {
    /// Service name
    #[arg(value_name = "PROJECT/SERVICE", add = names(ResourceKind::Service))]
    pub(crate) service: String,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster services scale`.
#[derive(Debug, Clone, Args)]
pub struct ServicesScale {
    /// Services and their replica counts
    #[arg(value_name = "PROJECT/SERVICE=COUNT", required = true, add = names(ResourceKind::ServiceCount))]
    pub(crate) counts: Vec<String>,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) wait_args: DeployWaitArgs,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster services rollback`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ServicesRollback {
    /// Service name
    #[arg(value_name = "PROJECT/SERVICE", add = names(ResourceKind::Service))]
    pub(crate) service: String,
    /// Target release [default: the latest earlier release that ran successfully and differs from the current one]
    #[arg(long, value_name = "NUMBER")]
    pub(crate) to: Option<u32>,
    /// Also pause the project's Git source, so that the next push does not bring the change back
    #[arg(long)]
    pub(crate) pause: bool,
    /// Message to record in the history
    #[arg(long, short, value_name = "TEXT")]
    pub(crate) message: Option<String>,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) wait_args: DeployWaitArgs,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster services restart`, `stop` and `start`.
#[derive(Debug, Clone, Args)]
pub struct ServicesAction {
    /// A service, or a project for all its services [default: this directory's project]
    #[arg(value_name = "PROJECT[/SERVICE]", add = names(ResourceKind::Service))]
    pub(crate) target: Option<String>,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) wait_args: DeployWaitArgs,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster services rm`.
#[derive(Debug, Clone, Args)]
pub(crate) struct ServicesRm {
    /// Service name
    #[arg(value_name = "PROJECT/SERVICE", add = names(ResourceKind::Service))]
    pub(crate) service: String,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) wait_args: DeployWaitArgs,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster logs`.
#[derive(Debug, Clone, Args)]
pub struct LogsArgs {
    /// Service name, or a project name for all its services [default: this directory's project]
    #[arg(value_name = "PROJECT[/SERVICE]", add = names(ResourceKind::ProjectOrService))]
    pub(crate) what: Option<String>,
    /// Follow log output, including replicas started later
    #[arg(long, short)]
    pub(crate) follow: bool,
    /// Number of most recent lines to show per service [default: 100, or all with --since]
    #[arg(long, short = 'n', value_name = "COUNT", value_parser = clap::value_parser!(u32).range(0..=1_000_000))]
    pub(crate) tail: Option<u32>,
    /// Show logs since a relative time (10m, 2h, 7d), date, local time ('yesterday 14:00') or timestamp (2026-11-30T03:04:05Z)
    #[arg(long, value_name = "TIME")]
    pub(crate) since: Option<String>,
    /// Show logs up to this time or through this date, in the formats of --since
    #[arg(long, value_name = "TIME", conflicts_with = "follow")]
    pub(crate) until: Option<String>,
    /// Filter by replica number
    #[arg(long, value_name = "NUMBER")]
    pub(crate) replica: Option<u32>,
    /// Show only the containers of this release, including removed ones
    #[arg(long, value_name = "NUMBER", conflicts_with = "deployment")]
    pub(crate) release: Option<u32>,
    /// Show only the containers that this deployment started, including removed ones
    #[arg(long, value_name = "NUMBER")]
    pub(crate) deployment: Option<u64>,
    /// Search all kept lines for this text, ignoring case
    #[arg(long, value_name = "TEXT")]
    pub(crate) contains: Option<String>,
    /// Show timestamps
    #[arg(long, short = 't')]
    pub(crate) timestamps: bool,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster secrets`.
#[derive(Debug, Args)]
pub struct SecretsArgs {
    #[command(subcommand)]
    pub(crate) verb: SecretsVerb,
}

/// Subcommands of `muster secrets`. Secret values are write-only.
#[derive(Debug, Subcommand)]
pub(crate) enum SecretsVerb {
    /// List a project's secrets
    List(SecretsList),
    /// Set a secret; running services receive it on their next deployment
    Set(SecretsSet),
    /// Remove a secret; existing replicas keep it until they are replaced
    Rm(SecretsRm),
}

/// `muster secrets list`.
#[derive(Debug, Clone, Args)]
pub(crate) struct SecretsList {
    /// Project name
    #[arg(value_name = "PROJECT", add = names(ResourceKind::Project))]
    pub(crate) project: Option<String>,
    /// Same as the PROJECT argument
    #[arg(long = "project", short = 'p', value_name = "NAME", conflicts_with = "project", add = names(ResourceKind::Project))]
    pub(crate) project_flag: Option<String>,
    /// List the secrets of the project's previews
    #[arg(long)]
    pub(crate) previews: bool,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster secrets set`.
#[derive(Debug, Clone, Args)]
pub(crate) struct SecretsSet {
    /// Secret name; can be set before the project is deployed
    #[arg(value_name = "PROJECT/NAME", add = names(ResourceKind::Secret))]
    pub(crate) secret: String,
    /// Read the value verbatim from this file instead of standard input or a prompt
    #[arg(long, value_name = "FILE")]
    pub(crate) from_file: Option<PathBuf>,
    /// Set it for all of the project's previews instead
    #[arg(long)]
    pub(crate) previews: bool,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster secrets rm`.
#[derive(Debug, Clone, Args)]
pub(crate) struct SecretsRm {
    /// Secret name
    #[arg(value_name = "PROJECT/NAME", add = names(ResourceKind::Secret))]
    pub(crate) secret: String,
    /// Remove it from the project's previews instead
    #[arg(long)]
    pub(crate) previews: bool,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster registries`.
#[derive(Debug, Args)]
pub struct RegistriesArgs {
    #[command(subcommand)]
    pub(crate) verb: RegistriesVerb,
}

/// Subcommands of `muster registries`. Passwords are write-only.
#[derive(Debug, Subcommand)]
pub(crate) enum RegistriesVerb {
    /// List registries with stored credentials
    List(RegistriesList),
    /// Set the credentials that hosts use to pull images from a registry
    Set(RegistriesSet),
    /// Choose the hosts and projects that get a registry's credentials
    Grant(RegistriesGrant),
    /// Remove a registry's credentials
    Rm(RegistriesRm),
}

/// `muster registries list`.
#[derive(Debug, Clone, Args)]
pub(crate) struct RegistriesList {
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster registries set`.
#[derive(Debug, Clone, Args)]
pub(crate) struct RegistriesSet {
    /// Registry host and port, as in an image reference; docker.io for unqualified images
    pub(crate) registry: String,
    /// Registry username
    #[arg(long, short)]
    pub(crate) user: String,
    /// Read the password or token from standard input instead of prompting
    #[arg(long)]
    pub(crate) password_stdin: bool,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster registries grant`.
#[derive(Debug, Clone, Args)]
pub(crate) struct RegistriesGrant {
    /// Registry host and port, as shown by the list command
    #[arg(add = names(ResourceKind::Registry))]
    pub(crate) registry: String,
    /// Replace the hosts: names, @admin (hosts that an admin added) or @all, separated by commas
    #[arg(long, value_delimiter = ',', required_unless_present = "projects")]
    pub(crate) hosts: Option<Vec<String>>,
    /// Replace the projects: names, @unscoped (projects in no team's scope) or @all, separated by commas
    #[arg(long, value_delimiter = ',')]
    pub(crate) projects: Option<Vec<String>>,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster registries rm`.
#[derive(Debug, Clone, Args)]
pub(crate) struct RegistriesRm {
    /// Registry host and port, as shown by the list command
    #[arg(add = names(ResourceKind::Registry))]
    pub(crate) registry: String,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
