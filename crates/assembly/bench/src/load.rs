//! Workloads that connect agents, run them and count the results. Server metrics are collected in `measure`; nothing
//! here inspects the server's process.

use std::{
    future::Future,
    pin::pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::Context;
use tokio::time::{Instant, sleep_until, timeout};

use super::{
    agent::{Agent, Transport},
    message::Kind,
    target::Target,
};

/// A slower response counts as lost.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);
/// Number of agents that connect concurrently.
pub(super) const CONCURRENT_CONNECTS: usize = 64;

/// Counters shared by all agents of a run.
#[derive(Debug, Default)]
pub(super) struct Counts {
    done: AtomicU64,
    errors: AtomicU64,
    first_error: Mutex<Option<String>>,
}

impl Counts {
    /// Number of successful messages or joins.
    pub(super) fn done(&self) -> u64 {
        self.done.load(Ordering::Relaxed)
    }

    /// The number of failures, and the first one.
    pub(super) fn errors(&self) -> (u64, Option<String>) {
        let first = self.first_error.lock().map(|text| text.clone()).unwrap_or_default();
        (self.errors.load(Ordering::Relaxed), first)
    }

    fn record_error(&self, error: &anyhow::Error) {
        self.errors.fetch_add(1, Ordering::Relaxed);
        if let Ok(mut first) = self.first_error.lock() {
            first.get_or_insert_with(|| format!("{error:#}"));
        }
    }

    /// Counts an attempt and returns whether it succeeded.
    pub(super) fn count(&self, result: anyhow::Result<()>) -> bool {
        match result {
            Ok(()) => {
                self.done.fetch_add(1, Ordering::Relaxed);
                true
            }
            Err(error) => {
                self.record_error(&error);
                false
            }
        }
    }
}

pub(super) async fn with_timeout<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    timeout(RESPONSE_TIMEOUT, work).await.context("timed out waiting for the server")?
}

/// Connects `count` agents and waits for the response to each full report. Any failure ends the run, because fewer
/// agents would skew the results.
pub(super) async fn connect_agents(
    target: &Target,
    transport: Transport,
    count: usize,
) -> anyhow::Result<Vec<Agent>> {
    connect_agents_with(target, transport, count, std::convert::identity).await
}

async fn connect_agents_with(
    target: &Target,
    transport: Transport,
    count: usize,
    configure: fn(Agent) -> Agent,
) -> anyhow::Result<Vec<Agent>> {
    let mut workers = Vec::new();
    for worker in 0..CONCURRENT_CONNECTS.min(count) {
        let target = target.clone();
        let share = count / CONCURRENT_CONNECTS + usize::from(worker < count % CONCURRENT_CONNECTS);
        workers.push(tokio::spawn(async move {
            let mut random = fastrand::Rng::with_seed(getrandom::u64()?);
            let mut agents = Vec::with_capacity(share);
            for _ in 0..share {
                let mut agent =
                    configure(with_timeout(Agent::connect(&target, transport, &mut random)).await?);
                with_timeout(agent.report(&target)).await?;
                agents.push(agent);
            }
            anyhow::Ok(agents)
        }));
    }
    let mut agents = Vec::with_capacity(count);
    for worker in workers {
        agents.extend(worker.await??);
    }
    Ok(agents)
}

/// Connects agents that accept remote configuration.
pub(super) async fn connect_configurable_agents(target: &Target, count: usize) -> anyhow::Result<Vec<Agent>> {
    connect_agents_with(target, Transport::WebSocket, count, Agent::configurable).await
}

/// Makes the agents apply their offers until the tasks are aborted. Counts each offer that was reported as applied.
pub(super) fn apply_offers(
    agents: Vec<Agent>,
    target: &Target,
    counts: &Arc<Counts>,
) -> tokio::task::JoinSet<()> {
    let mut tasks = tokio::task::JoinSet::new();
    for mut agent in agents {
        let (target, counts) = (target.clone(), counts.clone());
        tasks.spawn(async move {
            loop {
                match agent.apply_next_offer(&target).await {
                    Ok(true) => drop(counts.count(Ok(()))),
                    Ok(false) => {}
                    Err(error) => return counts.record_error(&error),
                }
            }
        });
    }
    tasks
}

async fn connect_and_report(
    target: &Target,
    transport: Transport,
    random: &mut fastrand::Rng,
) -> anyhow::Result<Agent> {
    let mut agent = Agent::connect(target, transport, random).await?;
    agent.report(target).await?;
    Ok(agent)
}

/// Each agent sends its next message as soon as the previous one is answered, until `end`. Returns the agents that had
/// no error.
pub(super) async fn closed_loop(
    agents: Vec<Agent>,
    target: &Target,
    kind: Kind,
    counts: &Arc<Counts>,
    end: Instant,
) -> Vec<Agent> {
    let mut workers = Vec::with_capacity(agents.len());
    for mut agent in agents {
        let mut message = agent.template(target, kind);
        let counts = counts.clone();
        workers.push(tokio::spawn(async move {
            while Instant::now() < end {
                if !counts.count(with_timeout(agent.send_and_wait(&mut message)).await) {
                    return None;
                }
            }
            Some(agent)
        }));
    }
    let mut healthy = Vec::new();
    for worker in workers {
        healthy.extend(worker.await.ok().flatten());
    }
    healthy
}

/// Enrols `count` new agents, each of which reports in full and disconnects.
pub(super) async fn enrol_and_disconnect(
    target: &Target,
    count: usize,
    counts: &Arc<Counts>,
) -> anyhow::Result<()> {
    let seed = getrandom::u64()?;
    let mut workers = tokio::task::JoinSet::new();
    for worker in 0..CONCURRENT_CONNECTS.min(count) {
        let (target, counts) = (target.clone(), counts.clone());
        let share = count / CONCURRENT_CONNECTS + usize::from(worker < count % CONCURRENT_CONNECTS);
        let mut random = fastrand::Rng::with_seed(seed.wrapping_add(worker as u64));
        workers.spawn(async move {
            for _ in 0..share {
                let join = async {
                    connect_and_report(&target, Transport::WebSocket, &mut random).await?.close().await
                };
                with_timeout(join).await?;
                counts.count(Ok(()));
            }
            anyhow::Ok(())
        });
    }
    while let Some(worker) = workers.join_next().await {
        worker??;
    }
    Ok(())
}

/// Repeatedly enrols new agents, `concurrency` at a time, until `end`. Each reports in full and disconnects.
pub(super) async fn joins(
    target: &Target,
    concurrency: usize,
    counts: &Arc<Counts>,
    end: Instant,
) -> anyhow::Result<()> {
    let seed = getrandom::u64()?;
    let workers: Vec<_> = (0..concurrency)
        .map(|worker| {
            let (target, counts) = (target.clone(), counts.clone());
            let mut random = fastrand::Rng::with_seed(seed.wrapping_add(worker as u64));
            tokio::spawn(async move {
                while Instant::now() < end {
                    let join = async {
                        connect_and_report(&target, Transport::WebSocket, &mut random).await?.close().await
                    };
                    if !counts.count(with_timeout(join).await) {
                        // Back off from a struggling server.
                        tokio::time::sleep(Duration::from_millis(100)).await;
                    }
                }
            })
        })
        .collect();
    for worker in workers {
        worker.await?;
    }
    Ok(())
}

/// Idle agents, each with one heartbeat per `interval`, spread evenly over it, until `end`.
pub(super) async fn fleet(
    agents: Vec<Agent>,
    target: &Target,
    counts: &Arc<Counts>,
    interval: Duration,
    end: Instant,
) {
    let (start, total) = (Instant::now(), agents.len().max(1) as u32);
    let mut tasks = Vec::with_capacity(agents.len());
    for (index, mut agent) in agents.into_iter().enumerate() {
        let mut message = agent.template(target, Kind::Heartbeat);
        let counts = counts.clone();
        let mut next = start + interval * index as u32 / total;
        tasks.push(tokio::spawn(async move {
            while next < end {
                if let Some(error) = idle_until(&mut agent, next).await {
                    return counts.record_error(&error);
                }
                if !counts.count(with_timeout(agent.send_and_wait(&mut message)).await) {
                    return;
                }
                next += interval;
            }
            if let Some(error) = idle_until(&mut agent, end).await {
                counts.record_error(&error);
            }
        }));
    }
    for agent in tasks {
        let _ = agent.await;
    }
}

/// Keeps the agents connected and idle until `end`.
pub(super) async fn idle(agents: Vec<Agent>, counts: &Arc<Counts>, end: Instant) {
    let tasks: Vec<_> = agents
        .into_iter()
        .map(|mut agent| {
            let counts = counts.clone();
            tokio::spawn(async move {
                if let Some(error) = idle_until(&mut agent, end).await {
                    counts.record_error(&error);
                }
            })
        })
        .collect();
    for agent in tasks {
        let _ = agent.await;
    }
}

async fn idle_until(agent: &mut Agent, deadline: Instant) -> Option<anyhow::Error> {
    let mut idling = pin!(agent.idle());
    tokio::select! {
        () = sleep_until(deadline) => None,
        error = &mut idling => Some(error),
    }
}
