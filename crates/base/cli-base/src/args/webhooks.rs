//! The flags of `muster webhooks`.

use clap::{Args, Subcommand};

use super::{Connection, Output};

/// `muster webhooks`.
#[derive(Debug, Args)]
pub struct WebhooksArgs {
    #[command(subcommand)]
    pub(crate) verb: WebhooksVerb,
}

/// Subcommands of `muster webhooks`.
#[derive(Debug, Subcommand)]
pub(crate) enum WebhooksVerb {
    /// List webhooks and their latest deliveries
    List {
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        connection: Connection,
    },
    /// Create a webhook and print its signing secret once
    Create {
        /// Webhook name
        name: String,
        /// URL to POST to, or - to read it from standard input
        #[arg(value_name = "URL")]
        target: String,
        /// Event to send; repeatable [default: all]: rollout.paused, rollout.rolled_back, host.offline,
        /// deployment.failed, backup.failed, certificate.failed, agent.revoked, token.revoked,
        /// rollout.awaiting_approval, deployment.awaiting_approval
        #[arg(long = "event", value_name = "TYPE", value_delimiter = ',')]
        events: Vec<String>,
        #[command(flatten)]
        output: Output,
        #[command(flatten)]
        connection: Connection,
    },
    /// Send a test event; exits with 1 if the receiver does not accept it
    Test(NamedWebhook),
    /// List a webhook's latest 100 deliveries
    Deliveries(NamedWebhook),
    /// Remove a webhook and its pending deliveries
    Rm {
        /// Webhook name
        name: String,
        /// Skip the confirmation prompt
        #[arg(long, short)]
        yes: bool,
        #[command(flatten)]
        connection: Connection,
    },
}

/// Arguments of the subcommands that take a webhook name.
#[derive(Debug, Args)]
pub(crate) struct NamedWebhook {
    /// Webhook name
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
