//! `muster bench reconcile` and `muster bench start`: the host agent's overhead and container start latency, on this
//! machine's container engine. Needs root, like every host; tests/lab/bench runs both on a lab host.

mod options;
mod proxy;
mod reconcile;
mod start;
mod testbed;

use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

/// Flags shared by `muster bench reconcile` and `muster bench start`.
#[derive(Debug, clap::Args)]
struct EngineArgs {
    /// Container engine socket
    #[arg(long, default_value = "/var/run/docker.sock", value_name = "SOCKET")]
    docker: PathBuf,
    /// Local image that contains `sleep`
    #[arg(long)]
    image: String,
    /// Run a short smoke test; results are not meaningful
    #[arg(long)]
    quick: bool,
}

/// Arguments of `muster bench reconcile`.
#[derive(Debug, clap::Args)]
pub(super) struct ReconcileArgs {
    #[command(flatten)]
    engine: EngineArgs,
    /// Number of replicas
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..=250))]
    replicas: u32,
    /// Idle duration in seconds; reconciliation runs every 30 seconds
    #[arg(long, default_value_t = 310, value_parser = clap::value_parser!(u32).range(31..=3_600))]
    seconds: u32,
}

/// Arguments of `muster bench start`.
#[derive(Debug, clap::Args)]
pub(super) struct StartArgs {
    #[command(flatten)]
    engine: EngineArgs,
    /// Number of deployments, each compared with a `docker run -d`
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..=100))]
    times: u32,
}

/// Measures and prints a table. A missed limit is printed but does not fail the run.
pub(super) fn reconcile(args: &ReconcileArgs) -> anyhow::Result<()> {
    let (replicas, seconds) = if args.engine.quick { (3, 31) } else { (args.replicas, args.seconds) };
    let window = Duration::from_secs(seconds.into());
    let limits = runtime()?.block_on(reconcile::measure(&args.engine, replicas, window))?;
    let title = format!("an agent with {replicas} replicas and nothing to do");
    write!(std::io::stdout(), "{}", limits.table(&title, args.engine.quick))?;
    Ok(())
}

/// Measures and prints a table. A missed limit is printed but does not fail the run.
pub(super) fn start(args: &StartArgs) -> anyhow::Result<()> {
    let times = if args.engine.quick { 2 } else { args.times };
    let limits = runtime()?.block_on(start::measure(&args.engine, times))?;
    write!(std::io::stdout(), "{}", limits.table("starting a container", args.engine.quick))?;
    Ok(())
}

fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}
