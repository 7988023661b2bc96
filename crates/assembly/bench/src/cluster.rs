//! `muster bench cluster`: many connected agents on several servers that share PostgreSQL. Kills the leader, then all
//! servers, and measures how long leadership and the agents take to recover.

use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::api::{Api, Connection};
use super::compare::progress;
use super::generator::{Generator, Status};
use super::limits::Limits;
use super::postgres::{Postgres, free_address};
use super::process::{Process, reserve_descriptors};
use super::server::Server;

/// Connections per process, with room for an uneven spread below a limit of 20,000 open files.
const CONNECTIONS_PER_PROCESS: usize = 17_000;
/// Nothing else binds ports on this address, so a restarted server finds its ports free.
const IP: Ipv4Addr = Ipv4Addr::new(127, 0, 5, 1);
const WAIT_TIMEOUT: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, clap::Args)]
pub(super) struct ClusterArgs {
    /// Number of connected agents [default: 100000, or 600 with --quick]
    #[arg(long, value_parser = clap::value_parser!(u32).range(100..=250_000))]
    agents: Option<u32>,
    /// Number of server processes [default: one per 17,000 agents and a spare, at least 3]
    #[arg(long, value_parser = clap::value_parser!(u8).range(2..=16))]
    servers: Option<u8>,
    /// Run a small smoke test; results are not meaningful
    #[arg(long)]
    quick: bool,
}

/// Fields drop in order: agents, servers, database.
struct Deployment {
    generators: Vec<Generator>,
    servers: Vec<Server>,
    postgres: Postgres,
    /// The OpAMP, console and cluster addresses of each server.
    addresses: Vec<[SocketAddr; 3]>,
    agents: usize,
}

pub(super) fn run(args: &ClusterArgs) -> anyhow::Result<()> {
    let agents = args.agents.unwrap_or(if args.quick { 600 } else { 100_000 }) as usize;
    let servers = args.servers.map_or((agents.div_ceil(CONNECTIONS_PER_PROCESS) + 1).max(3), usize::from);
    reserve_descriptors(agents.div_ceil(servers - 1))
        .context("too many agents per server; raise --servers")?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let limits = runtime.block_on(measure(agents, servers))?;
    let title = format!("{agents} agents on {servers} servers");
    Ok(write!(std::io::stdout(), "{}", limits.table(&title, args.quick))?)
}

async fn measure(agents: usize, servers: usize) -> anyhow::Result<Limits> {
    let mut cluster = Deployment::start(agents, servers)?;
    let (first, last) = (&cluster.servers[0], &cluster.servers[servers - 1]);
    let token = first.token.clone().context("the first server made no enrolment token")?;
    let (_, password) = first.api.as_ref().context("the first server made no password")?;
    let api = Api::log_in(&last.console, password, None).await?;
    let mut limits = Limits::default();

    let start = Instant::now();
    let urls: Vec<_> = cluster.servers.iter().map(|server| server.opamp.clone()).collect();
    for first in (0..agents).step_by(CONNECTIONS_PER_PROCESS) {
        cluster.generators.push(Generator::start(
            CONNECTIONS_PER_PROCESS.min(agents - first),
            &urls,
            &token,
        )?);
    }
    let sessions = cluster.until_connected("enrolling", agents).await?;
    cluster.until_api_converged(&api).await?;
    limits.record("Enrolment of all agents, s", start.elapsed().as_secs_f64());
    let resident = cluster.sum(Process::resident)?;
    limits.record("Mean RSS of a server, MiB", (resident >> 20) as f64 / servers as f64);

    let before = until(&api, "/api/v1/cluster", |_| true).await?;
    let leader = members(&before).find(|entry| entry["leader"] == true).context("no server leads")?;
    ensure!(
        leader["address"] == cluster.addresses[0][2].to_string(),
        "the first server is not the leader: {before}"
    );
    let start = Instant::now();
    drop(cluster.servers.remove(0));
    let new_leader = async {
        let is_successor = |entry: &Value| entry["leader"] == true && entry["epoch"] != leader["epoch"];
        until(&api, "/api/v1/cluster", |now| members(now).any(is_successor)).await?;
        until(&api, "/api/v1/assignments", |_| true).await?;
        anyhow::Ok(start.elapsed())
    };
    let (new_leader, sessions) =
        tokio::try_join!(new_leader, cluster.until_connected("leader killed", sessions + 1))?;
    let now = cluster.until_api_converged(&api).await?;
    limits.record_with_limit("kill -9 of the leader: until another leads, s", new_leader.as_secs_f64(), 15.0);
    limits.record_with_limit(
        "kill -9 of the leader: until all agents are connected, s",
        start.elapsed().as_secs_f64(),
        60.0,
    );

    let (newest, start) = (members(&now).filter_map(|entry| entry["epoch"].as_u64()).max(), Instant::now());
    cluster.restart()?;
    cluster.until_connected("all servers restarted", sessions + agents).await?;
    // The agents of a killed server count as connected until it is evicted.
    until(&api, "/api/v1/cluster", |now| members(now).all(|entry| entry["epoch"].as_u64() > newest)).await?;
    cluster.until_api_converged(&api).await?;
    limits.record_with_limit(
        "kill -9 of all servers: until all agents are connected, s",
        start.elapsed().as_secs_f64(),
        60.0,
    );
    let cpu = cluster.sum(|server| Ok(server.cpu()?.as_micros() as u64))?;
    limits.record("Server CPU time per reconnect, without PostgreSQL, µs", cpu as f64 / agents as f64);
    Ok(limits)
}

impl Deployment {
    /// Starts the servers one after the other, so the first one leads.
    fn start(agents: usize, servers: usize) -> anyhow::Result<Self> {
        let postgres = Postgres::start(&std::env::current_exe()?)?;
        let mut cluster =
            Self { generators: Vec::new(), servers: Vec::new(), postgres, addresses: Vec::new(), agents };
        while cluster.servers.len() < servers {
            let addresses = [free_address(IP)?, free_address(IP)?, free_address(IP)?];
            if (0..3).all(|index| addresses[index] != addresses[(index + 1) % 3]) {
                cluster.servers.push(cluster.launch(addresses)?.wait_until_ready()?);
                cluster.addresses.push(addresses);
            }
        }
        Ok(cluster)
    }

    fn launch(&self, [opamp, console, cluster]: [SocketAddr; 3]) -> anyhow::Result<Server> {
        Server::launch(&std::env::current_exe()?, [opamp, console], |command| {
            self.postgres.attach(command.arg("--insecure-http"), cluster);
        })
    }

    /// Kills every server, and starts all of them at once.
    fn restart(&mut self) -> anyhow::Result<()> {
        self.servers.iter_mut().for_each(Server::kill);
        self.servers.clear();
        let starting: Vec<_> = self.addresses.iter().map(|addresses| self.launch(*addresses)).collect();
        self.servers =
            starting.into_iter().map(|server| server?.wait_until_ready()).collect::<anyhow::Result<_>>()?;
        Ok(())
    }

    fn sum(&self, metric: impl Fn(&Process) -> anyhow::Result<u64>) -> anyhow::Result<u64> {
        self.servers.iter().map(|server| metric(&Process::new(server.pid())?)).sum()
    }

    /// Waits until every agent is connected and at least this many sessions were opened. Returns their number.
    async fn until_connected(&mut self, phase: &str, sessions: usize) -> anyhow::Result<usize> {
        let (start, mut printed) = (Instant::now(), 0);
        loop {
            let mut total = Status::default();
            for generator in &mut self.generators {
                let entry = generator.status()?;
                total.connected += entry.connected;
                total.sessions += entry.sessions;
                total.last_error = entry.last_error.or(total.last_error);
            }
            let (seconds, done) =
                (start.elapsed().as_secs(), total.connected == self.agents && total.sessions >= sessions);
            let state =
                format!("{phase}: {} of {} agents connected after {seconds} s", total.connected, self.agents);
            let error = total.last_error.map(|error| format!("; last error: {error}")).unwrap_or_default();
            if done {
                progress(&state);
                return Ok(total.sessions);
            }
            ensure!(start.elapsed() < WAIT_TIMEOUT, "{state}{error}");
            if seconds >= printed + 5 {
                printed = seconds;
                progress(&format!("{state}{error}"));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until the API lists just the running servers, and every agent as connected. Returns the cluster's status.
    async fn until_api_converged(&self, api: &Api) -> anyhow::Result<Value> {
        let status = until(api, "/api/v1/cluster", |now| members(now).count() == self.servers.len()).await?;
        until(api, "/api/v1/agents?state=connected&limit=1", |page| page["total"] == self.agents).await?;
        Ok(status)
    }
}

fn members(cluster: &Value) -> impl Iterator<Item = &Value> {
    cluster["servers"].as_array().into_iter().flatten()
}

/// Polls a route until `predicate` holds. Errors are expected while there is no leader.
async fn until(api: &Api, path: &str, predicate: impl Fn(&Value) -> bool) -> anyhow::Result<Value> {
    let start = Instant::now();
    loop {
        let request =
            async { Connection::open(api.target().clone()).await?.call("GET", path, Value::Null).await };
        let last =
            match timeout(WAIT_TIMEOUT, request).await.with_context(|| format!("{path} did not answer"))? {
                Ok(response) if predicate(&response) => return Ok(response),
                Ok(response) => response.to_string(),
                Err(error) => format!("{error:#}"),
            };
        ensure!(start.elapsed() < WAIT_TIMEOUT, "timed out waiting for {path}: {last}");
        sleep(POLL_INTERVAL).await;
    }
}
