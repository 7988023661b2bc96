//! Flags of `muster agent`, the host agent.

use std::path::PathBuf;

use clap::{Args, Subcommand};

/// `muster agent`.
#[derive(Debug, Args)]
pub(crate) struct AgentArgs {
    #[command(subcommand)]
    pub(crate) verb: AgentVerb,
}

/// Subcommands of `muster agent`.
#[derive(Debug, Subcommand)]
pub(crate) enum AgentVerb {
    /// Join this machine to a control plane as a host; `muster hosts add` prints the full command
    Join(Box<JoinArgs>),
    /// Run the host agent: connect to the control plane and apply the desired state
    Run(HostAgentArgs),
    /// Restore networking from the cached state before the container engine starts
    Boot(HostAgentArgs),
    /// Serve DNS and published ports for this host's containers
    Netd(HostAgentArgs),
    /// Show this host's status
    Status(StatusArgs),
    /// Check that this machine can be a host, and name the fix for what will not work
    Doctor(DoctorArgs),
    /// Allow or deny host access: absolute bind mounts, privileged containers, devices and host namespaces
    HostAccess(HostAccessArgs),
    /// List or change the minisign public keys that may sign upgrades of this agent
    UpgradeKeys(UpgradeKeysArgs),
    /// Leave the control plane; containers are kept unless --remove-containers is set
    Leave(LeaveArgs),
    /// The same as muster uninstall agent
    Uninstall(Box<super::uninstall::UninstallAgentArgs>),
}

/// Paths and settings shared by the `muster agent` subcommands.
#[derive(Debug, Clone, Args)]
pub(crate) struct HostAgentArgs {
    /// Host identity file
    #[arg(long, env = "MUSTER_AGENT_IDENTITY", default_value = "/etc/5050/agent.json", value_name = "FILE")]
    pub(crate) identity: PathBuf,
    /// Directory for persistent state
    #[arg(long, env = "MUSTER_AGENT_DATA_DIR", default_value = "/var/lib/5050", value_name = "DIR")]
    pub(crate) data_dir: PathBuf,
    /// In-memory directory for runtime state, lost on reboot
    #[arg(long, env = "MUSTER_AGENT_RUN_DIR", default_value = "/run/5050", value_name = "DIR")]
    pub(crate) run_dir: PathBuf,
    /// Container engine socket; falls back to DOCKER_HOST
    #[arg(long, env = "MUSTER_AGENT_DOCKER", value_name = "SOCKET")]
    pub(crate) docker: Option<String>,
    /// Address pool for project networks across all hosts
    #[arg(long, env = "MUSTER_AGENT_NETWORK_RANGE", default_value = "10.208.0.0/12", value_name = "CIDR")]
    pub(crate) network_range: String,
    /// Allow services to mount this host directory and its contents (repeatable)
    #[arg(long, env = "MUSTER_AGENT_ALLOW_HOST_PATHS", value_delimiter = ',', value_name = "DIR")]
    pub(crate) allow_host_path: Vec<PathBuf>,
}

/// `muster agent join`.
#[derive(Debug, Args)]
pub(crate) struct JoinArgs {
    /// Control plane URL, such as https://muster.example.org:5050
    #[arg(long, env = "MUSTER_SERVER", value_name = "URL")]
    pub(crate) server: String,
    /// Read the join token from standard input
    #[arg(long, required_unless_present = "token_file")]
    pub(crate) token_stdin: bool,
    /// Read the join token from a file
    #[arg(long, value_name = "FILE", conflicts_with = "token_stdin")]
    pub(crate) token_file: Option<PathBuf>,
    /// Control plane CA certificate file (PEM); alternatively, set MUSTER_CA_PEM to its contents
    #[arg(long, value_name = "FILE")]
    pub(crate) ca_file: Option<PathBuf>,
    /// SHA-256 fingerprint of the control plane CA's public key, in hex
    #[arg(long, value_name = "HASH")]
    pub(crate) pin: Option<String>,
    /// Name for this host [default: its hostname]
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Wire format of the host protocol; a host of the published format has fewer features
    #[arg(long, value_enum, default_value_t = JoinFormat::Auto)]
    pub(crate) format: JoinFormat,
    /// Accept agent upgrades signed with this minisign public key, given as text or a file (repeatable)
    #[arg(long, value_name = "KEY", value_parser = super::public_key)]
    pub(crate) upgrade_key: Vec<String>,
    /// Let this server take the machine from a lost one, with its containers, volumes and secrets; nothing restarts
    #[arg(long)]
    pub(crate) take_over: bool,
    /// Start the agent and enable it at boot (systemd only)
    #[arg(long)]
    pub(crate) start: bool,
    #[command(flatten)]
    pub(crate) paths: HostAgentArgs,
}

/// The value of `muster agent join --format`.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub(crate) enum JoinFormat {
    Auto,
    Native,
    Published,
}

/// `muster agent status`.
#[derive(Debug, Args)]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    pub(crate) paths: HostAgentArgs,
}

/// `muster agent doctor`.
#[derive(Debug, Args)]
pub(crate) struct DoctorArgs {
    #[command(flatten)]
    pub(crate) paths: HostAgentArgs,
    #[command(flatten)]
    pub(crate) output: cli_base::args::Output,
}

/// `muster agent leave`.
#[derive(Debug, Args)]
pub(crate) struct LeaveArgs {
    /// Also remove this host's containers and networks; volumes are always kept
    #[arg(long)]
    pub(crate) remove_containers: bool,
    /// Skip the confirmation prompt
    #[arg(long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) paths: HostAgentArgs,
}

/// `muster agent host-access`.
#[derive(Debug, Args)]
pub(crate) struct HostAccessArgs {
    /// With `allow`, every operator of the control plane can become root on this host. Shows the setting if omitted
    #[arg(value_parser = ["allow", "deny"])]
    pub(crate) setting: Option<String>,
    #[command(flatten)]
    pub(crate) paths: HostAgentArgs,
}

/// `muster agent upgrade-keys`.
#[derive(Debug, Args)]
pub(crate) struct UpgradeKeysArgs {
    /// Trust this key, given as text or as a minisign.pub file (repeatable)
    #[arg(long, value_name = "KEY", value_parser = super::public_key)]
    pub(crate) add: Vec<String>,
    /// Stop trusting this key (repeatable)
    #[arg(long, value_name = "KEY", value_parser = super::public_key)]
    pub(crate) remove: Vec<String>,
    #[command(flatten)]
    pub(crate) paths: HostAgentArgs,
}
