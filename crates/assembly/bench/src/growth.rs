//! `muster bench growth`: the server's cost for one change, in an installation of one size and of ten times that size.
//! Each size gets a fresh server. The rows with hosts are in `hosts::growth`.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::ValueEnum;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::api::{Api, Connection};
use super::hosts::growth as hosts;
use super::limits::Limits;
use super::load::{self, Counts};
use super::process::{Process, reserve_descriptors};
use super::server::Server;
use super::target::Target;

/// Arguments of `muster bench growth`.
#[derive(Debug, clap::Args)]
pub(super) struct GrowthArgs {
    /// Measure only these rows
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Row>,
    /// Muster binary to benchmark [default: this binary]
    #[arg(long)]
    program: Option<PathBuf>,
    /// Run a short smoke test; results are not meaningful
    #[arg(long)]
    quick: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Row {
    /// One update, among 20 and 200 projects with domains
    Update,
    /// The overview and a page of deployments, after 20 and 200 deployments
    Page,
    /// One agent joins, among 100 and 1,000 layers
    Join,
    /// A soak in which nothing happens, with 1,000 and 10,000 agents
    Soak,
    /// A new project, among 30 and 300 meshed hosts
    Project,
    /// A new host, among 30 and 300 meshed hosts
    Host,
    /// Cores for 1,000 meshed hosts with domains, updates and an open console
    Capacity,
    /// The heap after a warm-up, and after ten times as many updates and rollouts
    Heap,
}

/// The parameters of one measurement.
#[derive(Debug, Clone, Copy)]
pub(super) struct Run<'a> {
    pub(super) program: &'a Path,
    pub(super) size: usize,
    pub(super) quick: bool,
}

/// Figures by name.
pub(super) type Costs = Vec<(&'static str, f64)>;

/// Longer than the write-behind interval.
const IDLE_PERIOD: Duration = Duration::from_millis(1_200);
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);
const ROLLOUT_TIMEOUT: Duration = Duration::from_secs(180);

/// Measures and prints a table for each row. A missed limit is only printed.
pub(super) fn run(args: &GrowthArgs) -> anyhow::Result<()> {
    let program = args.program.clone().map_or_else(std::env::current_exe, Ok)?;
    // One thread cannot parse the states of 1,000 meshed hosts in time.
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    for row in if args.only.is_empty() { Row::value_variants() } else { &args.only } {
        let (title, limits) = runtime.block_on(measure(*row, &program, args.quick))?;
        writeln!(std::io::stdout(), "{}", limits.table(title, args.quick))?;
    }
    Ok(())
}

async fn measure(row: Row, program: &Path, quick: bool) -> anyhow::Result<(&'static str, Limits)> {
    let sized = |full, small| Run { program, size: if quick { small } else { full }, quick };
    Ok(match row {
        Row::Update => ("one update", compare(hosts::update, sized(20, 2), "projects", 1.2).await?),
        Row::Page => ("one page", compare(hosts::page, sized(20, 3), "deployments", 1.5).await?),
        Row::Join => ("one join", compare(join, sized(100, 5), "layers", 1.5).await?),
        Row::Soak => ("a quiet soak", compare(soak, sized(1_000, 100), "agents", 1.5).await?),
        Row::Project => ("a new project", compare(hosts::project, sized(30, 4), "hosts", 10.0).await?),
        Row::Host => ("a new host", compare(hosts::host, sized(30, 4), "hosts", 10.0).await?),
        Row::Capacity => ("a mesh in use", hosts::capacity(sized(1_000, 20)).await?),
        Row::Heap => ("ordinary work", super::hosts::heap::measure(sized(10, 2)).await?),
    })
}

/// Measures at the size of `small` and at ten times that. No cost may grow by more than the factor `max`.
async fn compare<'a>(
    measure: impl AsyncFn(Run<'a>) -> anyhow::Result<Costs>,
    small: Run<'a>,
    noun: &str,
    max: f64,
) -> anyhow::Result<Limits> {
    let (large, mut limits) = (Run { size: 10 * small.size, ..small }, Limits::default());
    for ((name, before), (_, after)) in measure(small).await?.into_iter().zip(measure(large).await?) {
        limits.record(format!("{name}, {} {noun}", small.size), before);
        limits.record(format!("{name}, {} {noun}", large.size), after);
        limits.record_with_limit("growth, times", after / before, max);
    }
    Ok(limits)
}

/// A server with one configuration that is assigned to all agents.
struct Fleet {
    _server: Server,
    process: Process,
    target: Target,
    api: Api,
}

impl Fleet {
    async fn start(run: Run<'_>, agents: usize) -> anyhow::Result<Self> {
        reserve_descriptors(agents)?;
        let server = Server::muster(run.program, false)?;
        let (console, password) = server.api.as_ref().context("the server has no API")?;
        let fleet = Self {
            process: Process::new(server.pid())?,
            target: Target::new(&server.opamp, server.token.as_deref(), None, false)?,
            api: Api::log_in(console, password, None).await?,
            _server: server,
        };
        assign(&mut fleet.connect().await?, "base", "", "").await?;
        Ok(fleet)
    }

    async fn connect(&self) -> anyhow::Result<Connection> {
        Connection::open(self.api.target().clone()).await
    }

    /// The server's CPU time in seconds, once it is idle.
    async fn idle_cpu(&self) -> anyhow::Result<f64> {
        self.process.wait_until_idle(IDLE_PERIOD, IDLE_TIMEOUT).await?;
        Ok(self.process.cpu()?.as_secs_f64())
    }
}

pub(super) fn files(key: &str) -> Value {
    json!([{ "name": "agent.yaml", "body": format!("{key}: 1\n") }])
}

/// Creates a configuration and assigns it, as a layer if `prefix` says so.
pub(super) async fn assign(
    api: &mut Connection,
    name: &str,
    prefix: &str,
    selector: &str,
) -> anyhow::Result<()> {
    api.call("POST", "/api/v1/configs", json!({ "name": name, "files": files(name) })).await?;
    let new = json!({ "config": format!("{prefix}{name}"), "selector": selector, "batch_percent": 100, "strategy": { "on_failure": "pause" } });
    api.call("POST", "/api/v1/assignments", new).await.map(drop)
}

/// Agents join that match none of the layers.
async fn join(run: Run<'_>) -> anyhow::Result<Costs> {
    let agents = if run.quick { 100 } else { 1_000 };
    let fleet = Fleet::start(run, agents).await?;
    let mut api = fleet.connect().await?;
    for number in 0..run.size {
        assign(&mut api, &format!("team-{number}"), "layer/", &format!("team=team-{number}")).await?;
    }
    let before = fleet.idle_cpu().await?;
    let _connected = load::connect_configurable_agents(&fleet.target, agents).await?;
    Ok(vec![("CPU time, µs", (fleet.idle_cpu().await? - before) * 1e6 / agents as f64)])
}

/// All agents have applied a revision and are silent. The window ends before the server pings them, after 36 s.
async fn soak(run: Run<'_>) -> anyhow::Result<Costs> {
    const ASSIGNMENT: &str = "/api/v1/assignments/1";
    let fleet = Fleet::start(run, run.size).await?;
    let agents = load::connect_configurable_agents(&fleet.target, run.size).await?;
    let counts = Arc::new(Counts::default());
    let _running = load::apply_offers(agents, &fleet.target, &counts);
    let mut api = fleet.connect().await?;
    api.call("POST", "/api/v1/configs/base/revisions", json!({ "files": files("next") })).await?;
    let request = json!({ "revision": 2, "batch_percent": 100, "strategy": { "soak_seconds": 3_600 } });
    api.call("POST", &format!("{ASSIGNMENT}/revision"), request).await?;
    let is_soaking = |it: &Value| it["state"] == "rolling" && it["progress"]["applied"] == run.size;
    api.poll(ASSIGNMENT, Some(fleet.process), ROLLOUT_TIMEOUT, is_soaking).await?;
    fleet.process.wait_until_idle(IDLE_PERIOD, Duration::from_secs(5)).await?;
    let (window, before) = (Duration::from_secs(if run.quick { 5 } else { 20 }), fleet.process.cpu()?);
    sleep(window).await;
    let cores = (fleet.process.cpu()? - before).div_duration_f64(window);
    let assignment = fleet.connect().await?.call("GET", ASSIGNMENT, Value::Null).await?;
    ensure!(is_soaking(&assignment) && counts.errors().0 == 0, "the soak was not quiet: {assignment}");
    Ok(vec![("CPU time per minute, ms", cores * 60e3)])
}
