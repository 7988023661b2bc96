//! `muster bench`: generates the load of many agents on an OpAMP server and measures the server's resource usage.
//! `compare` benchmarks Muster against a small opamp-go server. docs/reference/benchmarks.md explains the metrics.
//!
//! Start with `measure` (metrics), `load` (agent workloads), `agent` and `message`, then `compare` and `table`. The
//! host benchmarks are `hosts` (simulated hosts on one server) and `engine` (one agent on a real container engine).

mod agent;
mod api;
mod cluster;
mod commits;
mod compare;
mod engine;
mod generator;
mod growth;
mod hosts;
mod inventory;
mod layers;
mod limits;
mod list;
mod live_heap;
mod load;
mod measure;
mod message;
mod mix;
mod packages;
mod postgres;
mod process;
mod push;
mod response;
mod rollout;
mod server;
mod stream;
mod table;
mod target;
mod usage;

use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use api::Api;
use measure::{Mode, Plan, RunMetrics};
use process::Process;
use server::Server;
use target::Target;

pub use self::hosts::demo::run_demo_host;

/// Measure what agents cost a server
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Run one workload against a server; starts its own server unless --url is set
    Load(LoadArgs),
    /// Benchmark Muster and a baseline server in alternating runs and print a table
    Compare(compare::CompareArgs),
    /// Measure package download throughput and server memory, compared with nginx
    Packages(packages::PackagesArgs),
    /// Roll out a revision that fails late, and measure how far it gets and how fast it is rolled back
    Rollout(rollout::RolloutArgs),
    /// Compare the cost of offers with layers and variables with that of a plain revision
    Layers(layers::LayersArgs),
    /// Kill servers of a cluster on PostgreSQL, and measure how fast another leads and agents reconnect
    Cluster(cluster::ClusterArgs),
    /// Measure the latency of filtered lists over a million stored agents, on SQLite and PostgreSQL
    List(list::ListArgs),
    /// Start a server with simulated hosts and measure its resource usage per host
    Hosts(hosts::HostsArgs),
    /// Measure how the cost of one change grows with ten times the projects, history, layers, agents or hosts
    Growth(growth::GrowthArgs),
    /// Measure the disk space, memory and load time of 30 days of charts
    Charts(hosts::charts::ChartsArgs),
    /// Measure the disk space, memory and load time of 30 days of telemetry usage
    Usage(usage::UsageArgs),
    /// Measure an idle host agent's resource usage with replicas on the local container engine
    Reconcile(engine::ReconcileArgs),
    /// Measure deployment startup time on the local container engine, compared with docker run
    Start(engine::StartArgs),
    /// Execute a command that terminates when the benchmark exits
    #[command(hide = true)]
    Held(process::PdeathsigArgs),
    /// Keep agents connected for the cluster benchmark
    #[command(hide = true)]
    Generator(generator::GeneratorArgs),
}

/// Arguments of `muster bench load`.
#[derive(Debug, clap::Args)]
struct LoadArgs {
    #[arg(value_enum)]
    mode: Mode,
    /// OpAMP endpoint (http, https, ws or wss); starts a `muster server` if omitted
    #[arg(long)]
    url: Option<String>,
    /// Server PID, for measuring CPU time and memory
    #[arg(long, requires = "url")]
    pid: Option<u32>,
    /// Enrolment token, sent as `Authorization: Bearer`
    #[arg(long, requires = "url", env = "MUSTER_BENCH_TOKEN", hide_env_values = true)]
    token: Option<String>,
    /// CA certificate (PEM) for verifying the server
    #[arg(long, requires = "url")]
    ca_file: Option<PathBuf>,
    /// Muster console URL, for measuring API latency under load
    #[arg(long, requires = "url", requires = "api_password")]
    api_url: Option<String>,
    /// Password for the `admin` user
    #[arg(long, env = "MUSTER_BENCH_PASSWORD", hide_env_values = true)]
    api_password: Option<String>,
    /// Baseline server URL that triggers a configuration push to all its agents
    #[arg(long, requires = "url")]
    push_url: Option<String>,
    /// Start the server with TLS
    #[arg(long, conflicts_with = "url")]
    tls: bool,
    /// Make the agents require signed messages; they check that each has a signature, but do not verify it
    #[arg(long)]
    attestation: bool,
    /// Number of concurrent agents [default: idle 5000, fleet, mix and ramp 15000, push 8000, inventory 100000, joins 64,
    /// other modes 256]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    agents: Option<u32>,
    /// Duration in seconds [default: 5, fleet 60, mix 300]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=3_600))]
    seconds: Option<u32>,
    /// Heartbeat interval in fleet mode, in seconds
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..=3_600))]
    interval: u32,
    /// Number of load generator threads; 1 leaves most of a small machine's CPU to the server
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=64))]
    threads: u16,
    /// Allow a remote target; use only with servers you own
    #[arg(long)]
    yes: bool,
    /// Print results as JSON
    #[arg(long)]
    json: bool,
}

/// Runs `muster bench`. Fails if the load cannot be generated or the server sends an invalid response.
pub fn run(args: Args) -> anyhow::Result<()> {
    match args.command {
        Command::Load(args) => load(args),
        Command::Compare(args) => compare::run(args),
        Command::Packages(args) => packages::run(&args),
        Command::Rollout(args) => rollout::run(&args),
        Command::Layers(args) => layers::run(&args),
        Command::Cluster(args) => cluster::run(&args),
        Command::List(args) => list::run(&args),
        Command::Generator(args) => generator::run(&args),
        Command::Hosts(args) => hosts::run(&args),
        Command::Charts(args) => hosts::charts::run(&args),
        Command::Usage(args) => usage::run(&args),
        Command::Growth(args) => growth::run(&args),
        Command::Reconcile(args) => engine::reconcile(&args),
        Command::Start(args) => engine::start(&args),
        Command::Held(args) => process::exec_with_pdeathsig(&args),
    }
}

fn load(args: LoadArgs) -> anyhow::Result<()> {
    let runtime = if args.threads > 1 {
        tokio::runtime::Builder::new_multi_thread()
            .worker_threads(args.threads.into())
            .enable_all()
            .build()?
    } else {
        tokio::runtime::Builder::new_current_thread().enable_all().build()?
    };
    let metrics = runtime.block_on(run_workload(&args))?;
    let text = if args.json { serde_json::to_string(&metrics)? } else { table::summary(args.mode, &metrics) };
    writeln!(std::io::stdout(), "{text}")?;
    // With `--json`, the consumer decides whether errors are fatal.
    match &metrics.first_error {
        Some(first) if !args.json => {
            anyhow::bail!("{} responses were invalid or missing; first: {first}", metrics.errors)
        }
        _ => Ok(()),
    }
}

async fn run_workload(args: &LoadArgs) -> anyhow::Result<RunMetrics> {
    let local_server = match args.url {
        Some(_) => None,
        None => Some(Server::muster(&std::env::current_exe()?, args.tls)?),
    };
    let (mut target, pid, api) = match (&local_server, &args.url) {
        (Some(server), _) => {
            let target = Target::new(&server.opamp, server.token.as_deref(), server.ca.as_deref(), false)?;
            let api = match &server.api {
                Some((console, password)) => {
                    Some(Api::log_in(console, password, server.ca.as_deref()).await?)
                }
                None => None,
            };
            (target, Some(server.pid()), api)
        }
        (None, url) => {
            let url = url.as_deref().context("no target server")?;
            let target = Target::new(url, args.token.as_deref(), args.ca_file.as_deref(), args.yes)?;
            let api = match (&args.api_url, &args.api_password) {
                (Some(console), Some(password)) => {
                    Some(Api::log_in(console, password, args.ca_file.as_deref()).await?)
                }
                _ => None,
            };
            (target, args.pid, api)
        }
    };
    target.attestation = args.attestation;
    let plan = Plan {
        mode: args.mode,
        target,
        agents: args.agents.map_or_else(|| args.mode.agents(), |agents| agents as usize),
        seconds: args.seconds.map_or_else(|| args.mode.seconds(), f64::from),
        interval: Duration::from_secs(args.interval.into()),
        server: pid.map(Process::new).transpose()?,
        api,
        control: match &args.push_url {
            Some(url) => Some(Target::new(url, None, None, args.yes)?),
            None => None,
        },
    };
    measure::run(plan).await
}
