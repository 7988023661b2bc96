//! `muster bench rollout`: rolls out a revision that turns agents unhealthy some seconds after they applied it, with
//! automatic rollback and otherwise the defaults. The agents themselves count who got it and who returned.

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
const LIMIT: Duration = Duration::from_secs(900);
const LOOK: Duration = Duration::from_secs(1);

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

/// What the agents went through.
#[derive(Debug, Default)]
struct Tally {
    /// The hash of the first revision.
    good: OnceLock<Vec<u8>>,
    /// Agents that run it.
    on_good: AtomicUsize,
    /// Offers of any other revision.
    harmed: AtomicUsize,
    first_failure: OnceLock<Instant>,
    all_back: OnceLock<Instant>,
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
    let (tally, mut living) = (Arc::new(Tally::default()), JoinSet::new());
    for agent in load::bring_up_configurable(&target, agents).await? {
        living.spawn(live(agent, target.clone(), tally.clone(), agents));
    }
    let (console, password) = server.api.as_ref().context("the server has no API")?;
    let mut api = Connection::open(Api::log_in(console, password, None).await?.target().clone()).await?;
    let files = |body: &str| json!([{ "name": "agent.yaml", "body": body }]);
    api.call("POST", "/api/v1/configs", json!({ "name": "bench", "files": files("good: 1\n") })).await?;
    let new = json!({ "config": "bench", "selector": "", "batch_percent": 100 });
    api.call("POST", "/api/v1/assignments", new).await?;
    until(&mut api, &mut living, |one| one["state"] == "done" && one["progress"]["applied"] == agents)
        .await?;

    api.call("POST", "/api/v1/configs/bench/revisions", json!({ "files": files("bad: 2\n") })).await?;
    let to = json!({ "revision": 2, "batch_percent": 10, "strategy": { "on_failure": "rollback" } });
    api.call("POST", "/api/v1/assignments/1/revision", to).await?;
    let end = until(&mut api, &mut living, |one| one["state"] != "rolling" && one["state"] != "rolling back")
        .await?;
    let (harmed, on_good) = (tally.harmed.load(Relaxed), tally.on_good.load(Relaxed));
    ensure!(end["state"] == "rolled back", "the rollout ended as {} after {harmed} agents", end["state"]);
    ensure!(harmed <= agents.div_ceil(10), "{harmed} agents got the bad revision, more than the first stage");
    ensure!(on_good == agents, "{} agents did not return to the previous revision", agents - on_good);
    let times = tally.first_failure.get().zip(tally.all_back.get()).context("no agent failed")?;
    Ok((harmed, *times.1 - *times.0))
}

/// Reads the assignment until it is as expected.
async fn until(
    api: &mut Connection,
    living: &mut JoinSet<anyhow::Result<()>>,
    holds: impl Fn(&Value) -> bool,
) -> anyhow::Result<Value> {
    let end = Instant::now() + LIMIT;
    loop {
        sleep(LOOK).await;
        if let Some(ended) = living.try_join_next() {
            ended?.context("an agent lost its connection")?;
        }
        let one = api.call("GET", "/api/v1/assignments/1", Value::Null).await?;
        if holds(&one) {
            return Ok(one);
        }
        ensure!(Instant::now() < end, "timed out waiting for the rollout: {one}");
    }
}

/// One agent: applies whatever it is offered, and is healthy only on the first revision.
async fn live(mut agent: Agent, target: Target, tally: Arc<Tally>, agents: usize) -> anyhow::Result<()> {
    let (mut held, mut fails_at) = (Vec::new(), None);
    loop {
        tokio::select! {
            offer = agent.offer() => {
                let Some(hash) = offer? else { continue };
                let good = tally.good.get_or_init(|| hash.clone());
                tally.on_good.fetch_sub(usize::from(held == *good), Relaxed);
                fails_at = (hash != *good).then(|| Instant::now() + FAILS_AFTER);
                if fails_at.is_some() {
                    tally.harmed.fetch_add(1, Relaxed);
                } else if tally.on_good.fetch_add(1, Relaxed) + 1 == agents && !held.is_empty() {
                    tally.all_back.get_or_init(Instant::now);
                }
                held = hash;
                agent.applied(&target, &held, Some(true)).await?;
            }
            () = sleep_until(fails_at.unwrap_or_else(Instant::now)), if fails_at.is_some() => {
                fails_at = None;
                tally.first_failure.get_or_init(Instant::now);
                agent.applied(&target, &held, Some(false)).await?;
            }
        }
    }
}
