//! One load generator process of `muster bench cluster`: agents that stay connected to any of several servers, and
//! reconnect with backoff. Several processes are needed because each has a limit of open files.

use std::convert::Infallible;
use std::io::{self, BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

use super::agent::Agent;
use super::load::{CONCURRENT_CONNECTS, with_timeout};
use super::message::{Kind, MessageEncoder};
use super::process::{kill_with_parent, reserve_descriptors};
use super::target::Target;

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(30);
const BACKOFF: backoff::Exponential = backoff::Exponential::seconds(1, 16);
/// How long a server that refused a connection is skipped.
const SKIP_DURATION: Duration = Duration::from_millis(500);

#[derive(Debug, clap::Args)]
pub(super) struct GeneratorArgs {
    /// Number of agents
    agents: usize,
    /// OpAMP endpoints
    #[arg(required = true)]
    urls: Vec<String>,
    /// Enrolment token
    #[arg(long, env = "MUSTER_BENCH_TOKEN", hide_env_values = true)]
    token: String,
}

/// The status that a generator prints ten times a second.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Status {
    /// Agents whose report was answered on their current connection.
    pub(super) connected: usize,
    /// Total number of such connections so far.
    pub(super) sessions: usize,
    pub(super) last_error: Option<String>,
}

/// A server, as a load balancer sees it.
struct Upstream {
    target: Target,
    connections: AtomicUsize,
    refused_at: Mutex<Option<Instant>>,
}

struct Fleet {
    upstreams: Vec<Upstream>,
    /// Paces the first connections. Reconnects are not paced.
    joining: Semaphore,
    connected: AtomicUsize,
    sessions: AtomicUsize,
    last_error: Mutex<Option<String>>,
}

/// A running generator process, killed on drop.
pub(super) struct Generator {
    child: Child,
    status: Arc<Mutex<Status>>,
}

impl Generator {
    pub(super) fn start(agents: usize, urls: &[String], token: &str) -> anyhow::Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["bench", "generator", &agents.to_string()]).args(urls).env("MUSTER_BENCH_TOKEN", token);
        let mut child = kill_with_parent(&command)?.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
        let lines = BufReader::new(child.stdout.take().context("the load generator has no output")?).lines();
        let status = Arc::new(Mutex::new(Status::default()));
        let latest = status.clone();
        std::thread::spawn(move || {
            for status in lines.map_while(|line| serde_json::from_str(&line.ok()?).ok()) {
                *lock(&latest) = status;
            }
        });
        Ok(Self { child, status })
    }

    pub(super) fn status(&mut self) -> anyhow::Result<Status> {
        ensure!(self.child.try_wait()?.is_none(), "a load generator has exited");
        Ok(lock(&self.status).clone())
    }
}

impl Drop for Generator {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

pub(super) fn run(args: &GeneratorArgs) -> anyhow::Result<()> {
    reserve_descriptors(args.agents)?;
    let upstreams = args.urls.iter().map(|url| {
        let target = Target::new(url, Some(&args.token), None, false)?;
        Ok(Upstream { target, connections: AtomicUsize::new(0), refused_at: Mutex::default() })
    });
    let fleet = Arc::new(Fleet {
        upstreams: upstreams.collect::<anyhow::Result<_>>()?,
        joining: Semaphore::new(CONCURRENT_CONNECTS),
        connected: AtomicUsize::new(0),
        sessions: AtomicUsize::new(0),
        last_error: Mutex::default(),
    });
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        for _ in 0..args.agents {
            tokio::spawn(fleet.clone().run_agent(fastrand::Rng::with_seed(getrandom::u64()?)));
        }
        loop {
            sleep(Duration::from_millis(100)).await;
            let status = Status {
                connected: fleet.connected.load(Relaxed),
                sessions: fleet.sessions.load(Relaxed),
                last_error: lock(&fleet.last_error).clone(),
            };
            writeln!(io::stdout(), "{}", serde_json::to_string(&status)?)?;
        }
    })
}

impl Fleet {
    async fn run_agent(self: Arc<Self>, mut random: fastrand::Rng) {
        let (mut encoder, mut retry) = (MessageEncoder::new(&mut random), 0);
        let mut join_permit = self.joining.acquire().await.ok();
        loop {
            if let Some(upstream) = self.least_connected() {
                upstream.connections.fetch_add(1, Relaxed);
                let error = match with_timeout(Agent::reconnect(&upstream.target, &mut encoder)).await {
                    Ok(mut agent) => {
                        drop(join_permit.take());
                        retry = 0;
                        self.sessions.fetch_add(1, Relaxed);
                        self.connected.fetch_add(1, Relaxed);
                        let Err(error) = heartbeats(
                            &mut agent,
                            &upstream.target,
                            HEARTBEAT_INTERVAL.mul_f64(random.f64()),
                        )
                        .await;
                        self.connected.fetch_sub(1, Relaxed);
                        encoder = agent.into_encoder();
                        error
                    }
                    Err(error) => error,
                };
                upstream.connections.fetch_sub(1, Relaxed);
                *lock(&self.last_error) = Some(format!("{error:#}"));
                if error
                    .downcast_ref::<io::Error>()
                    .is_some_and(|it| it.kind() == io::ErrorKind::ConnectionRefused)
                {
                    *lock(&upstream.refused_at) = Some(Instant::now());
                    continue;
                }
            }
            sleep(BACKOFF.delay(retry).mul_f64(0.5 + random.f64())).await;
            retry += 1;
        }
    }

    fn least_connected(&self) -> Option<&Upstream> {
        let is_up = |it: &&Upstream| lock(&it.refused_at).is_none_or(|at| at.elapsed() > SKIP_DURATION);
        self.upstreams.iter().filter(is_up).min_by_key(|it| it.connections.load(Relaxed))
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn heartbeats(agent: &mut Agent, target: &Target, mut wait: Duration) -> anyhow::Result<Infallible> {
    let mut heartbeat = agent.template(target, Kind::Heartbeat);
    loop {
        if let Ok(error) = timeout(wait, agent.idle()).await {
            return Err(error);
        }
        with_timeout(agent.send_and_wait(&mut heartbeat)).await?;
        wait = HEARTBEAT_INTERVAL;
    }
}
