//! Arguments of `muster hosts`.

use std::path::PathBuf;

use clap::{ArgAction, ArgGroup, Args, Subcommand};
use cli_base::args::{ConfirmFlags, Connection, Output};

use crate::complete::{ResourceKind, names};

/// `muster hosts`.
#[derive(Debug, Args)]
pub struct HostsArgs {
    #[command(subcommand)]
    pub(crate) verb: HostsVerb,
}

/// Subcommands of `muster hosts`.
#[derive(Debug, Subcommand)]
pub(crate) enum HostsVerb {
    /// Generate a join command and wait for the host to join
    #[command(visible_alias = "join")]
    Add(HostsAdd),
    /// List hosts
    List(HostsList),
    /// Show host details
    Show(HostsShow),
    /// Change a host's name, labels, allowed mount paths or cordon status
    Set(HostsSet),
    /// Move a host's replicas to other hosts for maintenance
    Drain(HostsDrain),
    /// End a drain: stopped replicas start, and the host takes new ones
    Undrain(HostsUndrain),
    /// List unresponsive hosts with their countdown, or fail one over now
    Failover(HostsFailover),
    /// Declare an offline host dead and start its stranded replicas elsewhere
    Fence(HostsFence),
    /// Start a dead host's services on other hosts, from their latest backups
    Recover(HostsRecover),
    /// Remove a host with nothing scheduled on it; its containers are left running
    Rm(HostsRm),
    /// Show a host's recent errors and deployment steps, even if it is offline
    Log(HostsLog),
    /// Upgrade the agent on hosts to a signed binary, in waves; containers and traffic continue
    Upgrade(HostsUpgrade),
    /// List, show or cancel agent upgrades
    #[command(subcommand)]
    Upgrades(HostUpgradesVerb),
    /// Manage host join tokens
    Tokens(HostTokensArgs),
    /// Give a connected host a new token; the old one works for 10 more minutes
    #[command(alias = "rotate")]
    RotateToken(HostsRotateToken),
}

/// `muster hosts rotate-token`.
#[derive(Debug, Clone, Args)]
pub(crate) struct HostsRotateToken {
    /// Host name or ID
    #[arg(add = names(ResourceKind::Host))]
    pub(crate) host: String,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster hosts add`.
#[derive(Debug, Clone, Args)]
pub(crate) struct HostsAdd {
    /// Name for the host [default: its hostname]
    #[arg(value_name = "NAME")]
    pub(crate) name: Option<String>,
    /// Same as the NAME argument
    #[arg(long = "name", value_name = "NAME", conflicts_with = "name")]
    pub(crate) name_flag: Option<String>,
    /// Lifetime of the single-use join command (90s, 15m, 12h, 7d)
    #[arg(long, value_name = "DURATION", default_value = "1h")]
    pub(crate) expires: String,
    /// Replace an existing host whose machine was lost or reinstalled
    #[arg(long, value_name = "HOST", conflicts_with_all = ["name", "name_flag"], add = names(ResourceKind::Host))]
    pub(crate) replace: Option<String>,
    /// Take over a host of a lost server with all that it runs; no container restarts
    #[arg(long)]
    pub(crate) take_over: bool,
    /// The lost server's recovery file, which opens the host's project records and its backups; implies --take-over
    #[arg(long, value_name = "FILE")]
    pub(crate) recovery_file: Option<std::path::PathBuf>,
    /// Let the host accept agent upgrades signed with this minisign public key, given as text or a file (repeatable)
    #[arg(long, value_name = "KEY", env = "MUSTER_UPGRADE_KEY", value_parser = public_key)]
    pub(crate) upgrade_key: Vec<String>,
    /// Wait until the host joins and its container engine responds (default on a terminal); exit code 6 if the join
    /// command expires first
    #[arg(long, overrides_with = "no_wait")]
    pub(crate) wait: bool,
    /// Print the join command without waiting
    #[arg(long, overrides_with = "wait")]
    pub(crate) no_wait: bool,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster hosts list`.
#[derive(Debug, Clone, Args)]
pub(crate) struct HostsList {
    /// Watch for changes
    #[arg(long, short)]
    pub(crate) watch: bool,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster hosts show`.
#[derive(Debug, Clone, Args)]
pub(crate) struct HostsShow {
    /// Host name or ID
    #[arg(add = names(ResourceKind::Host))]
    pub(crate) host: String,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster hosts set`.
#[derive(Debug, Clone, Args)]
#[command(group(ArgGroup::new("change").multiple(true).required(true)
    .args(["name", "labels", "cordon", "uncordon", "allow_path", "forbid_path", "adopting"])))]
pub(crate) struct HostsSet {
    /// Host name or ID
    #[arg(add = names(ResourceKind::Host))]
    pub(crate) host: String,
    /// Rename the host
    #[arg(long, value_name = "NAME")]
    pub(crate) name: Option<String>,
    /// Label to set (KEY=VALUE) or remove (KEY-) (repeatable)
    #[arg(long = "label", short = 'l', value_name = "CHANGE")]
    pub(crate) labels: Vec<String>,
    /// Mark the host unschedulable; running replicas are unaffected
    #[arg(long, conflicts_with = "uncordon")]
    pub(crate) cordon: bool,
    /// Mark the host schedulable
    #[arg(long)]
    pub(crate) uncordon: bool,
    /// Allow containers to mount this host path and its contents (repeatable)
    #[arg(long, value_name = "PATH")]
    pub(crate) allow_path: Vec<String>,
    /// Stop allowing new containers to mount this host path
    #[arg(long, value_name = "PATH")]
    pub(crate) forbid_path: Vec<String>,
    /// After restoring a server backup, set to false to let the host remove containers unknown to the server
    #[arg(long, value_name = "BOOL", action = ArgAction::Set)]
    pub(crate) adopting: Option<bool>,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster hosts rm`.
#[derive(Debug, Clone, Args)]
pub(crate) struct HostsRm {
    /// Host name or ID
    #[arg(add = names(ResourceKind::Host))]
    pub(crate) host: String,
    /// Remove a permanently lost host even if services or volumes are placed on it
    #[arg(long)]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster hosts log`.
#[derive(Debug, Clone, Args)]
pub(crate) struct HostsLog {
    /// Host name or ID
    #[arg(add = names(ResourceKind::Host))]
    pub(crate) host: String,
    /// Number of most recent lines to show
    #[arg(long, value_name = "COUNT", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=500))]
    pub(crate) tail: u32,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster hosts tokens`.
#[derive(Debug, Args)]
pub(crate) struct HostTokensArgs {
    #[command(subcommand)]
    pub(crate) verb: HostTokensVerb,
}

/// Subcommands of `muster hosts tokens`. `muster hosts add` creates join tokens.
#[derive(Debug, Subcommand)]
pub(crate) enum HostTokensVerb {
    /// List join tokens, newest first
    List(HostTokensList),
    /// Revoke a join token; a host that already joined with it is unaffected
    Revoke(HostTokensRevoke),
}

/// `muster hosts tokens list`.
#[derive(Debug, Clone, Args)]
pub(crate) struct HostTokensList {
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster hosts tokens revoke`.
#[derive(Debug, Clone, Args)]
pub(crate) struct HostTokensRevoke {
    /// Token ID, as shown by the list command
    #[arg(add = names(ResourceKind::JoinToken))]
    pub(crate) id: String,
    /// Skip the confirmation prompt
    #[arg(long, short)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster hosts drain`.
#[derive(Debug, Clone, Args)]
pub(crate) struct HostsDrain {
    #[command(flatten)]
    pub(crate) target: HostsShow,
    /// After the moves, stop the replicas that cannot move, dependents first
    #[arg(long, conflicts_with = "no_wait")]
    pub(crate) stop: bool,
    /// First move services with their volumes, one at a time; --timeout starts after that
    #[arg(long, conflicts_with = "no_wait")]
    pub(crate) move_data: bool,
    /// Do not wait for the drain to finish
    #[arg(long)]
    pub(crate) no_wait: bool,
    /// Maximum time to wait (90s, 15m, 12h); exit code 6 on timeout
    #[arg(long, value_name = "DURATION", default_value = "15m")]
    pub(crate) timeout: String,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
}

/// `muster hosts undrain`.
#[derive(Debug, Clone, Args)]
pub(crate) struct HostsUndrain {
    #[command(flatten)]
    pub(crate) target: HostsShow,
    /// Show the changes without applying them
    #[arg(long)]
    pub(crate) dry_run: bool,
}

/// `muster hosts failover`.
#[derive(Debug, Clone, Args)]
pub(crate) struct HostsFailover {
    /// Offline hosts whose stateless replicas should start elsewhere now
    #[arg(value_name = "HOST", add = names(ResourceKind::Host))]
    pub(crate) hosts: Vec<String>,
    /// Show the changes without applying them
    #[arg(long, requires = "hosts")]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster hosts recover`.
#[derive(Debug, Args)]
pub(crate) struct HostsRecover {
    /// Name or ID of the offline host
    #[arg(add = names(ResourceKind::Host))]
    pub(crate) host: String,
    /// Only recover this project
    #[arg(long, short, add = names(ResourceKind::Project))]
    pub(crate) project: Option<String>,
    /// Host for the restored volumes [default: the least loaded one that can run their services]
    #[arg(long, value_name = "HOST", add = names(ResourceKind::Host))]
    pub(crate) to: Option<String>,
    /// Also start services that have data without a backup, on other hosts or on a replaced one; only that data starts empty
    #[arg(long)]
    pub(crate) empty_volumes: bool,
    #[command(flatten)]
    pub(crate) wait: super::backups::Wait,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster hosts fence`.
#[derive(Debug, Clone, Args)]
pub(crate) struct HostsFence {
    /// Host name or ID
    #[arg(add = names(ResourceKind::Host))]
    pub(crate) host: String,
    /// Only move this project's replicas
    #[arg(long, short, add = names(ResourceKind::Project))]
    pub(crate) project: Option<String>,
    /// Also move services that have data, onto new, empty volumes; the old data stays on the host
    #[arg(long)]
    pub(crate) empty_volumes: bool,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster hosts upgrade`.
#[derive(Debug, Clone, Args)]
pub(crate) struct HostsUpgrade {
    /// Hosts to upgrade, in order [default: all]
    #[arg(value_name = "HOST", add = names(ResourceKind::Host))]
    pub(crate) hosts: Vec<String>,
    /// The muster binary to install, with its signature in FILE.minisig (repeatable: one per architecture)
    #[arg(long, short, value_name = "FILE", required = true)]
    pub(crate) binary: Vec<PathBuf>,
    /// Architecture of a binary whose header does not tell, as printed by `uname -m`
    #[arg(long, value_name = "ARCH")]
    pub(crate) arch: Option<String>,
    /// Maximum number of hosts in one wave
    #[arg(long, value_name = "COUNT", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) batch_size: u32,
    /// Time a new agent has to connect before its host rolls back (10s to 1h)
    #[arg(long, value_name = "DURATION", default_value = "120s")]
    pub(crate) connect_timeout: String,
    /// Do not wait for the upgrade to finish
    #[arg(long)]
    pub(crate) no_wait: bool,
    #[command(flatten)]
    pub(crate) confirmation: ConfirmFlags,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// Subcommands of `muster hosts upgrades`. `muster hosts upgrade` starts an upgrade.
#[derive(Debug, Subcommand)]
pub(crate) enum HostUpgradesVerb {
    /// List the last 20 upgrades
    List(HostTokensList),
    /// Show an upgrade with each host's progress
    Show(HostUpgradeArgs),
    /// Cancel an upgrade; hosts that have started will finish
    Cancel(HostUpgradeArgs),
}

/// `muster hosts upgrades show` and `cancel`.
#[derive(Debug, Clone, Args)]
pub(crate) struct HostUpgradeArgs {
    /// Upgrade number, as shown by the list command
    pub(crate) id: u64,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// A minisign public key, given as its text or as the path of a `minisign.pub` file.
pub fn public_key(key_or_file: &str) -> Result<String, String> {
    let text = if std::path::Path::new(key_or_file).is_file() {
        let bytes = std::fs::read(key_or_file).map_err(|error| format!("cannot read the file: {error}"))?;
        model::text::decode(&bytes).map_err(|error| format!("the file is {error}"))?
    } else {
        model::text::trim(key_or_file).to_owned()
    };
    let key = host_proto::upgrade::public_keys(&text).next();
    key.ok_or_else(|| {
        "not a minisign public key; pass the key that starts with RW, or the path of a minisign.pub file"
            .to_owned()
    })
}
