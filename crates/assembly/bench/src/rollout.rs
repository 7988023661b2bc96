//! `muster bench rollout`: rolls out a revision that makes agents unhealthy a few seconds after they apply it, with
//! automatic rollback and otherwise default settings. The agents themselves count how many received it and how many
//! were rolled back.

mod churn;

use std::io::Write;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::agent::Agent;
use super::api::{Api, Connection};
use super::load;
use super::server::Server;
use super::target::Target;

/// How long after APPLIED the bad revision turns an agent unhealthy.
const FAILS_AFTER: Duration = Duration::from_secs(5);
const ROLLOUT_TIMEOUT: Duration = Duration::from_secs(900);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, clap::Args)]
pub(super) struct RolloutArgs {
    /// Number of simulated agents
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(10..=100_000))]
    agents: u32,
    /// Instead, roll out this many good and bad revisions while 2% of the agents are replaced each minute
    #[arg(long, value_name = "ROUNDS", conflicts_with = "json")]
    churn: Option<u32>,
    /// Print results as JSON
    #[arg(long)]
    json: bool,
}

/// Counters shared by all agents.
#[derive(Debug, Default)]
struct RolloutCounters {
    /// Hash of the first, good revision.
    good_hash: OnceLock<Vec<u8>>,
    /// Number of agents that run the good revision.
    on_good: AtomicUsize,
    /// Number of offers of any other revision.
    bad_offers: AtomicUsize,
    first_failure: OnceLock<Instant>,
    all_reverted: OnceLock<Instant>,
}

pub(super) fn run(args: &RolloutArgs) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    if let Some(rounds) = args.churn {
        return runtime.block_on(churn::measure(args.agents as usize, rounds));
    }
    let (harmed, recovery) = runtime.block_on(measure(args.agents as usize))?;
    let (agents, seconds) = (args.agents, recovery.as_secs_f64());
    let text = match args.json {
        true => json!({ "agents": agents, "harmed": harmed, "recovery_seconds": seconds }).to_string(),
        false => format!(
            "A revision that fails 5 s after APPLIED reached {harmed} of {agents} agents. All were back on the previous \
             revision {seconds:.2} s after the first failure, without an operator."
        ),
    };
    Ok(writeln!(std::io::stdout(), "{text}")?)
}

async fn measure(agents: usize) -> anyhow::Result<(usize, Duration)> {
    let server = Server::muster(&std::env::current_exe()?, false)?;
    let target = Target::new(&server.opamp, server.token.as_deref(), None, false)?;
    let (counters, mut tasks) = (Arc::new(RolloutCounters::default()), JoinSet::new());
    for agent in load::connect_configurable_agents(&target, agents).await? {
        tasks.spawn(run_agent(agent, target.clone(), counters.clone(), agents));
    }
    let (console, password) = server.api.as_ref().context("the server has no API")?;
    let mut api = Connection::open(Api::log_in(console, password, None).await?.target().clone()).await?;
    let files = |body: &str| json!([{ "name": "agent.yaml", "body": body }]);
    api.call("POST", "/api/v1/configs", json!({ "name": "bench", "files": files("good: 1\n") })).await?;
    let new = json!({ "config": "bench", "selector": "", "batch_percent": 100, "strategy": { "on_failure": "pause" } });
    api.call("POST", "/api/v1/assignments", new).await?;
    until(&mut api, &mut tasks, |assignment| {
        assignment["state"] == "done" && assignment["progress"]["applied"] == agents
    })
    .await?;

    api.call("POST", "/api/v1/configs/bench/revisions", json!({ "files": files("bad: 2\n") })).await?;
    let request = json!({ "revision": 2, "batch_percent": 10, "strategy": { "on_failure": "rollback" } });
    api.call("POST", "/api/v1/assignments/1/revision", request).await?;
    let final_state = until(&mut api, &mut tasks, |assignment| {
        assignment["state"] != "rolling" && assignment["state"] != "rolling back"
    })
    .await?;
    let (harmed, on_good) = (counters.bad_offers.load(Relaxed), counters.on_good.load(Relaxed));
    ensure!(
        final_state["state"] == "rolled back",
        "the rollout ended as {} after {harmed} agents",
        final_state["state"]
    );
    ensure!(harmed <= agents.div_ceil(10), "{harmed} agents got the bad revision, more than the first stage");
    ensure!(on_good == agents, "{} agents did not return to the previous revision", agents - on_good);
    let times = counters.first_failure.get().zip(counters.all_reverted.get()).context("no agent failed")?;
    Ok((harmed, *times.1 - *times.0))
}

/// Polls the assignment until `predicate` holds.
async fn until(
    api: &mut Connection,
    tasks: &mut JoinSet<anyhow::Result<()>>,
    predicate: impl Fn(&Value) -> bool,
) -> anyhow::Result<Value> {
    let final_state = Instant::now() + ROLLOUT_TIMEOUT;
    loop {
        sleep(POLL_INTERVAL).await;
        if let Some(ended) = tasks.try_join_next() {
            ended?.context("an agent lost its connection")?;
        }
        let assignment = api.call("GET", "/api/v1/assignments/1", Value::Null).await?;
        if predicate(&assignment) {
            return Ok(assignment);
        }
        ensure!(Instant::now() < final_state, "timed out waiting for the rollout: {assignment}");
    }
}

/// One agent: applies whatever it is offered, and is healthy only on the first revision.
async fn run_agent(
    mut agent: Agent,
    target: Target,
    counters: Arc<RolloutCounters>,
    agents: usize,
) -> anyhow::Result<()> {
    let (mut current_hash, mut fails_at) = (Vec::new(), None);
    loop {
        tokio::select! {
            offer = agent.offer() => {
                let Some(hash) = offer? else { continue };
                let good = counters.good_hash.get_or_init(|| hash.clone());
                counters.on_good.fetch_sub(usize::from(current_hash == *good), Relaxed);
                fails_at = (hash != *good).then(|| Instant::now() + FAILS_AFTER);
                if fails_at.is_some() {
                    counters.bad_offers.fetch_add(1, Relaxed);
                } else if counters.on_good.fetch_add(1, Relaxed) + 1 == agents && !current_hash.is_empty() {
                    counters.all_reverted.get_or_init(Instant::now);
                }
                current_hash = hash;
                agent.applied(&target, &current_hash, Some(true)).await?;
            }
            () = sleep_until(fails_at.unwrap_or_else(Instant::now)), if fails_at.is_some() => {
                fails_at = None;
                counters.first_failure.get_or_init(Instant::now);
                agent.applied(&target, &current_hash, Some(false)).await?;
            }
        }
    }
}
