//! The flags of `muster usage`.

use clap::Args;
use cli_base::args::{Connection, Output};

/// `muster usage`.
#[derive(Debug, Args)]
pub struct UsageArgs {
    /// Only agents that match a selector, such as `env=prod`
    #[arg(long, short = 'l', value_name = "SELECTOR")]
    pub(crate) selector: Option<String>,
    /// The start, such as `7d`, `'yesterday 14:00'` or an RFC 3339 time. Usage is kept for 30 days [default: a day before the end]
    #[arg(long, value_name = "TIME")]
    pub(crate) since: Option<String>,
    /// The end [default: now]
    #[arg(long, value_name = "TIME")]
    pub(crate) until: Option<String>,
    /// What a row stands for. `service` adds up a source's environments, and `receiver` is what enters the processors
    #[arg(long, default_value = "source", value_parser = ["source", "service", "host", "severity", "exporter", "receiver"])]
    pub(crate) by: String,
    /// Only this signal
    #[arg(long, value_parser = ["logs", "traces", "metrics"])]
    pub(crate) signal: Option<String>,
    /// Only the service, container or file with this name
    #[arg(long, value_name = "NAME")]
    pub(crate) source: Option<String>,
    /// Show what each Collector and destination has received, sent and lost, instead of the sources
    #[arg(long, conflicts_with_all = ["by", "source"])]
    pub(crate) loss: bool,
    /// With --loss, only the agent with this instance_uid
    #[arg(long, value_name = "UID", requires = "loss")]
    pub(crate) agent: Option<String>,
    /// The number of largest rows. Silent and flooding sources are listed beyond it
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub(crate) limit: u32,
    #[command(flatten)]
    pub(crate) output: Output,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
