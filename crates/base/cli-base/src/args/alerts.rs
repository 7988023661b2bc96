//! The flags of `muster alerts`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use model::alert::event::EventKind;

use super::{Connection, Output};

/// `muster alerts`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct AlertsArgs {
    #[command(subcommand)]
    pub(crate) verb: Option<AlertsVerb>,
    #[command(flatten)]
    pub(crate) common: CommonFlags,
}

/// Output and connection flags shared by the alert commands.
#[derive(Debug, Args)]
pub(crate) struct CommonFlags {
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// Subcommands of `muster alerts`.
#[derive(Debug, Subcommand)]
pub(crate) enum AlertsVerb {
    /// List firing and pending alerts (the default)
    List(CommonFlags),
    /// List the alerts that resolved in the last 30 days
    History {
        /// Maximum number of alerts, up to 500
        #[arg(long, default_value_t = 100)]
        limit: u32,
        #[command(flatten)]
        common: CommonFlags,
    },
    /// Hold back notifications for a time
    Silence(SilenceArgs),
    /// List the active silences
    Silences(CommonFlags),
    /// End a silence
    Unsilence {
        /// Silence ID
        id: i64,
        #[command(flatten)]
        connection: Connection,
    },
    /// List the rules and their settings
    Rules(CommonFlags),
    /// Enable or disable a rule, or change its times
    SetRule(RuleArgs),
    /// Manage where notifications are sent
    #[command(subcommand)]
    Channels(Box<ChannelsVerb>),
}

/// `muster alerts silence`.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("what").required(true).multiple(true).args(["subject", "rule", "project", "all"]))]
pub(crate) struct SilenceArgs {
    /// Only alerts with this subject, such as shop/web or a host's name
    pub(crate) subject: Option<String>,
    /// Only alerts of this rule
    #[arg(long)]
    pub(crate) rule: Option<String>,
    /// Only alerts of this project
    #[arg(long, short)]
    pub(crate) project: Option<String>,
    /// Silence every alert
    #[arg(long, conflicts_with_all = ["subject", "rule", "project"])]
    pub(crate) all: bool,
    /// How long the silence lasts
    #[arg(long = "for", value_name = "DURATION", default_value = "2h", value_parser = parse_seconds)]
    pub(crate) seconds: u64,
    /// The reason, for others to read
    #[arg(long)]
    pub(crate) comment: Option<String>,
    #[command(flatten)]
    pub(crate) common: CommonFlags,
}

/// `muster alerts set-rule`.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true)
    .args(["enable", "disable", "delay", "resolve_after"]))]
pub(crate) struct RuleArgs {
    /// Rule name; see muster alerts rules
    pub(crate) name: String,
    /// Raise alerts
    #[arg(long, conflicts_with = "disable")]
    pub(crate) enable: bool,
    /// Raise no alerts, and resolve the open ones
    #[arg(long)]
    pub(crate) disable: bool,
    /// How long a problem must last before its alert fires
    #[arg(long, value_name = "DURATION", value_parser = parse_seconds)]
    pub(crate) delay: Option<u64>,
    /// How long a problem must be absent before its alert resolves
    #[arg(long, value_name = "DURATION", value_parser = parse_seconds)]
    pub(crate) resolve_after: Option<u64>,
    #[command(flatten)]
    pub(crate) common: CommonFlags,
}

/// Subcommands of `muster alerts channels`.
#[derive(Debug, Subcommand)]
pub(crate) enum ChannelsVerb {
    /// List channels and their delivery errors
    List(CommonFlags),
    /// Create a channel
    Create {
        /// Channel name
        name: String,
        /// Kind of channel
        #[arg(value_parser = model::alert::ChannelKind::ALL.map(model::alert::ChannelKind::as_str))]
        kind: String,
        #[command(flatten)]
        destination: Destination,
        #[command(flatten)]
        route: Route,
        #[command(flatten)]
        common: CommonFlags,
    },
    /// Replace a channel's address and credentials, and keep its waiting messages
    SetDestination {
        /// Channel name
        name: String,
        #[command(flatten)]
        destination: Destination,
        #[command(flatten)]
        common: CommonFlags,
    },
    /// Replace the severity, scope and events that a channel receives
    SetRoute {
        /// Channel name
        name: String,
        #[command(flatten)]
        route: Route,
        #[command(flatten)]
        common: CommonFlags,
    },
    /// Send a test message; exits with 1 if it is not accepted
    Test {
        /// Channel name
        name: String,
        #[command(flatten)]
        common: CommonFlags,
    },
    /// Remove a channel and its waiting messages
    Rm {
        /// Channel name
        name: String,
        /// Skip the confirmation prompt
        #[arg(long, short)]
        yes: bool,
        #[command(flatten)]
        connection: Connection,
    },
}

/// A channel's address and credentials.
#[derive(Debug, Args)]
pub(crate) struct Destination {
    /// Webhook or ntfy topic URL, or for mail smtp://HOST[:PORT] (STARTTLS) or smtps://HOST[:PORT]; - reads it from
    /// standard input. Optional for PagerDuty
    #[arg(value_name = "URL")]
    pub(crate) target: Option<String>,
    /// Sender of mail
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) from: Option<String>,
    /// Recipient of mail; repeatable
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) to: Vec<String>,
    /// User of the mail or ntfy server
    #[arg(long)]
    pub(crate) username: Option<String>,
    /// Read the password, ntfy access token or PagerDuty integration key from standard input
    #[arg(long)]
    pub(crate) secret_stdin: bool,
    /// CA certificates to verify the mail server with [default: the system's]
    #[arg(long, value_name = "FILE")]
    pub(crate) smtp_ca_file: Option<PathBuf>,
}

/// Which alerts and events a channel receives.
#[derive(Debug, Args)]
pub(crate) struct Route {
    /// Lowest severity to send
    #[arg(long, value_name = "SEVERITY", default_value = "warning", value_parser = ["warning", "critical"])]
    pub(crate) min_severity: String,
    /// Limit it to a project, or to a prefix such as shop-*; repeatable
    #[arg(long = "project", value_name = "NAME")]
    pub(crate) projects: Vec<String>,
    /// Limit it to hosts with these labels, such as team=shop, or * for all; repeatable
    #[arg(long = "host-selector", value_name = "LABELS")]
    pub(crate) hosts: Vec<String>,
    /// Limit it to agents with these labels, or * for all; repeatable
    #[arg(long = "selector", value_name = "LABELS")]
    pub(crate) agents: Vec<String>,
    /// With --selector: send the rollouts of a configuration, or of a prefix such as shop-*; repeatable
    #[arg(long = "config", value_name = "NAME")]
    pub(crate) configs: Vec<String>,
    /// Event to send; repeatable [default: rollbacks, paused rollouts, approval requests and failed backups, unless the
    /// lowest severity is critical]
    #[arg(long = "event", value_name = "TYPE", value_delimiter = ',', value_parser = EventKind::ALL.map(EventKind::as_str))]
    pub(crate) events: Vec<String>,
    /// Send only alerts
    #[arg(long, conflicts_with = "events")]
    pub(crate) no_events: bool,
}

fn parse_seconds(text: &str) -> Result<u64, &'static str> {
    let parsed = model::duration::parse(text).filter(|it| it.subsec_nanos() == 0);
    parsed.map(|it| it.as_secs()).ok_or("expected a duration such as 90s, 30m or 2d")
}
