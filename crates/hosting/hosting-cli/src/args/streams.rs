//! Arguments of `muster exec` and `muster port-forward`.

use std::net::IpAddr;

use clap::Args;
use cli_base::args::Connection;

use crate::complete::{ResourceKind, names};

/// Arguments that select the target replica.
#[derive(Debug, Clone, Args)]
pub(crate) struct Target {
    /// Service name
    #[arg(value_name = "PROJECT/SERVICE", add = names(ResourceKind::Service))]
    pub(crate) service: String,
    /// Replica number [default: the lowest that is running]
    #[arg(long, value_name = "NUMBER")]
    pub(crate) replica: Option<u32>,
    /// Enter a service that has host access
    #[arg(long)]
    pub(crate) allow_host_access: bool,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `muster exec`.
#[derive(Debug, Args)]
pub struct ExecArgs {
    #[command(flatten)]
    pub(crate) target: Target,
    /// Command and arguments [default: bash, or else sh]
    #[arg(value_name = "COMMAND", trailing_var_arg = true)]
    pub(crate) command: Vec<String>,
    /// Allocate a terminal (default when standard input and output are terminals)
    #[arg(long, short, overrides_with = "no_tty")]
    pub(crate) tty: bool,
    /// Do not allocate a terminal
    #[arg(long, short = 'T', overrides_with = "tty")]
    pub(crate) no_tty: bool,
    /// Pass standard input to the command (default)
    #[arg(long, short, overrides_with = "no_stdin")]
    pub(crate) interactive: bool,
    /// Do not read standard input
    #[arg(long, short, overrides_with = "interactive")]
    pub(crate) no_stdin: bool,
    /// Set an environment variable; NAME alone passes the local value (repeatable)
    #[arg(long, short, value_name = "NAME[=VALUE]")]
    pub(crate) env: Vec<String>,
    /// Run as this user [default: the service's]
    #[arg(long, short, value_name = "USER[:GROUP]")]
    pub(crate) user: Option<String>,
    /// Working directory [default: the service's]
    #[arg(long, short, value_name = "DIR")]
    pub(crate) workdir: Option<String>,
}

/// `muster port-forward`.
#[derive(Debug, Args)]
pub struct PortForwardArgs {
    #[command(flatten)]
    pub(crate) target: Target,
    /// TCP ports to forward: 5432, 15432:5432, or :5432 for any free local port
    #[arg(value_name = "[LOCAL:]REMOTE", required = true, value_parser = parse_port_mapping)]
    pub(crate) ports: Vec<(u16, u16)>,
    /// Local address to listen on
    #[arg(long, value_name = "IP", default_value = "127.0.0.1")]
    pub(crate) address: IpAddr,
}

fn parse_port_mapping(text: &str) -> Result<(u16, u16), &'static str> {
    let (local, remote) = text.split_once(':').unwrap_or((text, text));
    let local = if local.is_empty() { Ok(0) } else { local.parse() };
    match (local, remote.parse()) {
        (Ok(local), Ok(remote @ 1..)) => Ok((local, remote)),
        _ => Err("use PORT, LOCAL:REMOTE or :REMOTE, with ports from 1 to 65535"),
    }
}
