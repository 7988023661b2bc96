//! Runs a workload and measures the server's CPU time and resident memory, as reported by the kernel. A measurement
//! window closes only once the server is idle, so that deferred work such as storage is counted.

use std::{sync::Arc, time::Duration};

use anyhow::Context;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep_until};

use super::{
    agent::Transport,
    api::{Api, Latency, NamedLatencies},
    inventory,
    load::{self, Counts},
    message::Kind,
    process::{Process, own_cpu, reserve_descriptors},
    push::Pusher,
    target::Target,
};

/// The kinds of load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Mode {
    /// Agents connect, report and stay idle; measures resident memory per agent
    Idle,
    /// Each agent sends a 456-byte status update as soon as the previous one is acknowledged
    Status,
    /// Like status, with heartbeats instead
    Heartbeat,
    /// Like status, over HTTP with keep-alive
    Http,
    /// Like http, with agents that accept compressed responses
    HttpGzip,
    /// New agents connect, send a full report, receive a response and disconnect
    Joins,
    /// Idle agents send one heartbeat per interval, evenly staggered; also measures resident memory per agent
    Fleet,
    /// Every agent repeatedly receives a new configuration and reports it as applied
    Push,
    /// Measures API latency with 100,000 registered agents
    Inventory,
    /// New agents connect, send a full report and stay connected; measures CPU time per join
    Ramp,
    /// Like fleet, while each minute 1% of the agents report new health and 1% are replaced; one rollout reaches all
    Mix,
}

impl Mode {
    /// Default number of agents for this workload.
    pub(super) fn agents(self) -> usize {
        match self {
            Self::Idle => 5_000,
            Self::Fleet | Self::Ramp | Self::Mix => 15_000,
            Self::Joins => 64,
            Self::Push => 8_000,
            Self::Inventory => 100_000,
            _ => 256,
        }
    }

    /// Default measurement window, in seconds.
    pub(super) fn seconds(self) -> f64 {
        match self {
            Self::Mix => 300.0,
            Self::Fleet => 60.0,
            _ => 5.0,
        }
    }
}

/// Parameters of one run.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) mode: Mode,
    pub(super) target: Target,
    pub(super) agents: usize,
    pub(super) seconds: f64,
    /// Heartbeat interval of each agent in a fleet.
    pub(super) interval: Duration,
    /// The server's process, if it is local and should be measured.
    pub(super) server: Option<Process>,
    /// The API whose latency is measured under load.
    pub(super) api: Option<Api>,
    /// The baseline server's endpoint for triggering a push.
    pub(super) control: Option<Target>,
}

/// Results of a run. Times are in seconds.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct RunMetrics {
    pub(super) agents: usize,
    /// Successful messages or joins in the window.
    pub(super) done: u64,
    pub(super) errors: u64,
    pub(super) first_error: Option<String>,
    /// Duration of the load window.
    pub(super) window: f64,
    /// The server's CPU time from the start of the window until it was idle.
    pub(super) server_cpu: Option<f64>,
    /// The part of `server_cpu` used before the load ended.
    pub(super) server_cpu_in_window: Option<f64>,
    /// The kernel's share of `server_cpu`, from 0 to 1.
    pub(super) server_kernel_share: Option<f64>,
    /// The load generator's own CPU time in the window.
    pub(super) client_cpu: f64,
    /// Resident bytes before the first agent and with all of them idle.
    pub(super) resident: Option<(u64, u64)>,
    pub(super) api: Option<Latency>,
    /// Latency of each API query.
    #[serde(default)]
    pub(super) answers: NamedLatencies,
}

impl RunMetrics {
    /// Messages or joins per second of server CPU time.
    pub(super) fn per_cpu_second(&self) -> Option<f64> {
        self.server_cpu.filter(|cpu| *cpu > 0.0).map(|cpu| self.done as f64 / cpu)
    }

    /// Microseconds of server CPU time per message or join.
    pub(super) fn micros_per_operation(&self) -> Option<f64> {
        self.per_cpu_second().map(|rate| 1e6 / rate)
    }

    /// Resident bytes per idle agent.
    pub(super) fn bytes_per_agent(&self) -> Option<f64> {
        self.resident.map(|(before, loaded)| (loaded as f64 - before as f64) / self.agents as f64)
    }
}

/// How long a server must be idle before a window opens or closes. Longer than the write-behind interval.
const IDLE_PERIOD: Duration = Duration::from_millis(1_200);
const IDLE_TIMEOUT: Duration = Duration::from_secs(8);
/// How long API latency is measured after the window, under the same load.
const API_WINDOW: Duration = Duration::from_secs(4);

pub(super) async fn run(plan: Plan) -> anyhow::Result<RunMetrics> {
    if plan.mode != Mode::Inventory {
        reserve_descriptors(plan.agents)?;
    }
    plan.warm_up().await?;
    plan.wait_until_idle().await?;
    let before = plan.resident()?;
    let counts = Arc::new(Counts::default());
    let mut metrics = match plan.mode {
        Mode::Idle => plan.idle(&counts).await?,
        Mode::Fleet => plan.fleet(&counts).await?,
        Mode::Mix => plan.mix(&counts).await?,
        Mode::Joins => plan.joins(&counts).await?,
        Mode::Ramp => plan.ramp(&counts).await?,
        Mode::Push => plan.push(&counts).await?,
        Mode::Inventory => plan.inventory(&counts).await?,
        Mode::Status => plan.closed_loop(&counts, Transport::WebSocket, Kind::Status).await?,
        Mode::Heartbeat => plan.closed_loop(&counts, Transport::WebSocket, Kind::Heartbeat).await?,
        Mode::Http => plan.closed_loop(&counts, Transport::Http { gzip: false }, Kind::Status).await?,
        Mode::HttpGzip => plan.closed_loop(&counts, Transport::Http { gzip: true }, Kind::Status).await?,
    };
    metrics.agents = plan.agents;
    metrics.resident = metrics.resident.and_then(|(_, loaded)| Some((before?, loaded)));
    (metrics.errors, metrics.first_error) = counts.errors();
    Ok(metrics)
}

impl Plan {
    /// Connects and disconnects a few agents before memory is measured. By then the server has released its startup
    /// memory (Muster hashes a password in 19 MiB) and made its one-time allocations, so neither counts as per-agent
    /// cost.
    async fn warm_up(&self) -> anyhow::Result<()> {
        const AGENTS: usize = 128;
        if matches!(self.mode, Mode::Idle | Mode::Fleet | Mode::Ramp) {
            self.wait_until_idle().await?;
            for agent in load::connect_agents(&self.target, Transport::WebSocket, AGENTS).await? {
                agent.close().await?;
            }
        }
        Ok(())
    }

    async fn wait_until_idle(&self) -> anyhow::Result<()> {
        match &self.server {
            Some(server) => server.wait_until_idle(IDLE_PERIOD, IDLE_TIMEOUT).await,
            None => Ok(()),
        }
    }

    fn resident(&self) -> anyhow::Result<Option<u64>> {
        self.server.as_ref().map(Process::resident).transpose()
    }

    fn window_end(&self, start: Instant) -> Instant {
        start + Duration::from_secs_f64(self.seconds)
    }

    async fn idle(&self, counts: &Arc<Counts>) -> anyhow::Result<RunMetrics> {
        let agents = load::connect_agents(&self.target, Transport::WebSocket, self.agents).await?;
        self.wait_until_idle().await?;
        let loaded = self.resident()?;
        let window = Window::open(self)?;
        let end = self.window_end(window.start);
        load::idle(agents, counts, end).await;
        Ok(RunMetrics { resident: loaded.map(|loaded| (0, loaded)), ..window.close(self, counts).await? })
    }

    async fn closed_loop(
        &self,
        counts: &Arc<Counts>,
        transport: Transport,
        kind: Kind,
    ) -> anyhow::Result<RunMetrics> {
        let agents = load::connect_agents(&self.target, transport, self.agents).await?;
        self.wait_until_idle().await?;
        let window = Window::open(self)?;
        let agents =
            load::closed_loop(agents, &self.target, kind, counts, self.window_end(window.start)).await;
        let metrics = window.close(self, counts).await?;
        let Some(api) = self.api.clone() else { return Ok(metrics) };
        let probe = api.probe_latency(API_WINDOW);
        load::closed_loop(agents, &self.target, kind, counts, Instant::now() + API_WINDOW).await;
        Ok(RunMetrics { api: Some(probe.join()?), ..metrics })
    }

    async fn joins(&self, counts: &Arc<Counts>) -> anyhow::Result<RunMetrics> {
        let window = Window::open(self)?;
        load::joins(&self.target, self.agents, counts, self.window_end(window.start)).await?;
        window.close(self, counts).await
    }

    async fn ramp(&self, counts: &Arc<Counts>) -> anyhow::Result<RunMetrics> {
        let window = Window::open(self)?;
        let agents = load::connect_agents(&self.target, Transport::WebSocket, self.agents).await?;
        let metrics = window.close(self, counts).await?;
        Ok(RunMetrics {
            done: agents.len() as u64,
            resident: self.resident()?.map(|loaded| (0, loaded)),
            ..metrics
        })
    }

    /// Pushes to all agents repeatedly until the window ends. A push is complete when every agent has responded and the
    /// server has stored the status.
    async fn push(&self, counts: &Arc<Counts>) -> anyhow::Result<RunMetrics> {
        let agents = load::connect_configurable_agents(&self.target, self.agents).await?;
        let mut pusher = Pusher::new(self.api.clone(), self.control.clone())?;
        let tasks = load::apply_offers(agents, &self.target, counts);
        pusher.push(self.agents, counts, self.server).await?;
        self.wait_until_idle().await?;
        let before = counts.done();
        let window = Window::open(self)?;
        let end = self.window_end(window.start);
        let mut polling = 0.0;
        while Instant::now() < end {
            polling += pusher.push(self.agents, counts, self.server).await?.as_secs_f64();
        }
        let mut metrics = window.close(self, counts).await?;
        metrics.done -= before;
        metrics.server_cpu = metrics.server_cpu.map(|cpu| cpu - polling);
        metrics.server_cpu_in_window = metrics.server_cpu_in_window.map(|cpu| cpu - polling);
        drop(tasks);
        Ok(metrics)
    }

    async fn mix(&self, counts: &Arc<Counts>) -> anyhow::Result<RunMetrics> {
        let agents = load::connect_configurable_agents(&self.target, self.agents).await?;
        self.wait_until_idle().await?;
        let window = Window::open(self)?;
        let _connected = crate::mix::run(self, agents, counts).await?;
        window.close(self, counts).await
    }

    async fn inventory(&self, counts: &Arc<Counts>) -> anyhow::Result<RunMetrics> {
        let api = self.api.clone().context("--api-url is required")?;
        let window = Window::open(self)?;
        let latencies = inventory::run(&self.target, api, self.agents, counts).await?;
        Ok(RunMetrics { answers: latencies, ..window.close(self, counts).await? })
    }

    async fn fleet(&self, counts: &Arc<Counts>) -> anyhow::Result<RunMetrics> {
        /// Heartbeats run for this long before they are counted.
        const WARM_UP: Duration = Duration::from_secs(1);
        let agents = load::connect_agents(&self.target, Transport::WebSocket, self.agents).await?;
        self.wait_until_idle().await?;
        let loaded = self.resident()?;
        let start = Instant::now() + WARM_UP;
        let end = self.window_end(start);
        let load_end = if self.api.is_some() { end + API_WINDOW } else { end + Duration::from_millis(100) };
        let (target, fleet_counts, interval) = (self.target.clone(), counts.clone(), self.interval);
        let fleet =
            tokio::spawn(
                async move { load::fleet(agents, &target, &fleet_counts, interval, load_end).await },
            );
        sleep_until(start).await;
        let window = Window::open(self)?;
        let done = counts.done();
        sleep_until(end).await;
        // Do not wait for idle: the fleet keeps running, and deferred work is a steady stream.
        let mut metrics = window.close_now(self, counts)?;
        metrics.done -= done;
        if let Some(api) = self.api.clone() {
            let probe = api.probe_latency(API_WINDOW);
            fleet.await?;
            metrics.api = Some(probe.join()?);
        } else {
            fleet.await?;
        }
        Ok(RunMetrics { resident: loaded.map(|loaded| (0, loaded)), ..metrics })
    }
}

/// A measurement window.
struct Window {
    start: Instant,
    client_cpu: Duration,
    server: Option<(Duration, super::process::Ticks)>,
}

impl Window {
    fn open(plan: &Plan) -> anyhow::Result<Self> {
        let server = match &plan.server {
            Some(server) => Some((server.cpu()?, server.ticks()?)),
            None => None,
        };
        Ok(Self { start: Instant::now(), client_cpu: own_cpu(), server })
    }

    /// Closes the window: immediately for the client, and once idle for the server.
    async fn close(self, plan: &Plan, counts: &Counts) -> anyhow::Result<RunMetrics> {
        let metrics = self.close_now(plan, counts)?;
        plan.wait_until_idle().await?;
        let later = self.close_now(plan, counts)?;
        Ok(RunMetrics {
            server_cpu: later.server_cpu,
            server_kernel_share: later.server_kernel_share,
            ..metrics
        })
    }

    fn close_now(&self, plan: &Plan, counts: &Counts) -> anyhow::Result<RunMetrics> {
        let mut metrics = RunMetrics {
            done: counts.done(),
            window: self.start.elapsed().as_secs_f64(),
            client_cpu: own_cpu().saturating_sub(self.client_cpu).as_secs_f64(),
            ..RunMetrics::default()
        };
        if let (Some(server), Some((cpu, ticks))) = (&plan.server, self.server) {
            let used = server.cpu()?.saturating_sub(cpu).as_secs_f64();
            metrics.server_cpu = Some(used);
            metrics.server_cpu_in_window = Some(used);
            metrics.server_kernel_share = Some(server.ticks()?.kernel_share_since(ticks));
        }
        Ok(metrics)
    }
}
