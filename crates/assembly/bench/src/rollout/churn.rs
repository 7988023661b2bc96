//! `muster bench rollout --churn`: alternates good and bad revisions with the default strategy, while agents disconnect
//! gracefully and are replaced. It runs in real time, so a round takes several minutes.

use std::collections::HashSet;
use std::io::Write;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::{FAILS_AFTER, until};
use crate::agent::{Agent, Transport};
use crate::api::{Api, Connection};
use crate::load;
use crate::message::MessageEncoder;
use crate::server::Server;
use crate::target::Target;

/// Chosen so that 2% of the agents are replaced each minute.
const MEAN_LIFETIME: Duration = Duration::from_secs(3000);

#[derive(Debug, Default)]
struct Fleet {
    /// Whether the next unknown revision is a bad one.
    is_bad: AtomicBool,
    good_hashes: Mutex<HashSet<Vec<u8>>>,
    replaced: AtomicUsize,
}

impl Fleet {
    fn is_good(&self, hash: &[u8]) -> bool {
        let mut good = self.good_hashes.lock().unwrap_or_else(PoisonError::into_inner);
        good.extend((!self.is_bad.load(Relaxed)).then(|| hash.to_vec()));
        good.contains(hash)
    }
}

pub(super) async fn measure(agents: usize, rounds: u32) -> anyhow::Result<()> {
    let server = Server::muster(&std::env::current_exe()?, false)?;
    let target = Target::new(&server.opamp, server.token.as_deref(), None, false)?;
    let (fleet, mut tasks) = (Arc::new(Fleet::default()), JoinSet::new());
    for agent in load::connect_configurable_agents(&target, agents).await? {
        tasks.spawn(run_agents(agent, target.clone(), fleet.clone()));
    }
    let (console, password) = server.api.as_ref().context("the server has no API")?;
    let mut api = Connection::open(Api::log_in(console, password, None).await?.target().clone()).await?;
    let files = |number: u32| json!([{ "name": "agent.yaml", "body": format!("revision: {number}\n") }]);
    api.call("POST", "/api/v1/configs", json!({ "name": "bench", "files": files(1) })).await?;
    api.call(
        "POST",
        "/api/v1/assignments",
        json!({ "config": "bench", "selector": "", "batch_percent": 100, "strategy": { "on_failure": "pause" } }),
    )
    .await?;
    until(&mut api, &mut tasks, |assignment| assignment["state"] == "done").await?;
    for revision in 2..2 + 2 * rounds {
        let (is_bad, started, replaced) = (revision % 2 == 1, Instant::now(), fleet.replaced.load(Relaxed));
        fleet.is_bad.store(is_bad, Relaxed);
        api.call("POST", "/api/v1/configs/bench/revisions", json!({ "files": files(revision) })).await?;
        api.call(
            "POST",
            "/api/v1/assignments/1/revision",
            json!({ "revision": revision, "batch_percent": 10 }),
        )
        .await?;
        let final_state = until(&mut api, &mut tasks, |assignment| assignment["state"] != "rolling").await?;
        let (kind, stage) = (if is_bad { "bad" } else { "good" }, &final_state["stage"]["number"]);
        let (seconds, replaced) = (started.elapsed().as_secs(), fleet.replaced.load(Relaxed) - replaced);
        let state = final_state["state"].as_str().unwrap_or_default();
        writeln!(
            std::io::stdout(),
            "A {kind} revision was {state} in stage {stage} after {seconds} s, while {replaced} of {agents} agents were replaced."
        )?;
        let is_expected = if is_bad {
            final_state["pause"]["kind"] == "health lost" && stage == 1
        } else {
            state == "done"
        };
        ensure!(is_expected, "the rollout ended wrongly: {final_state}");
        if is_bad {
            api.call("POST", "/api/v1/assignments/1/revision", json!({ "revision": revision - 1 })).await?;
            until(&mut api, &mut tasks, |assignment| assignment["state"] != "rolling").await?;
        }
    }
    Ok(())
}

/// Runs a succession of agents, each of which applies whatever it is offered.
async fn run_agents(mut agent: Agent, target: Target, fleet: Arc<Fleet>) -> anyhow::Result<()> {
    let mut random = fastrand::Rng::with_seed(getrandom::u64()?);
    loop {
        let ends_at = Instant::now() + MEAN_LIFETIME.mul_f64(-(1.0 - random.f64()).ln());
        let (mut current_hash, mut fails_at) = (Vec::new(), None);
        loop {
            tokio::select! {
                offer = agent.offer() => {
                    let Some(hash) = offer? else { continue };
                    fails_at = (!fleet.is_good(&hash)).then(|| Instant::now() + FAILS_AFTER);
                    current_hash = hash;
                    agent.applied(&target, &current_hash, Some(true)).await?;
                }
                () = sleep_until(fails_at.unwrap_or(ends_at)) => match fails_at.take() {
                    Some(_) => agent.applied(&target, &current_hash, Some(false)).await?,
                    None => break,
                },
            }
        }
        agent.send(&target, |encoder| encoder.disconnect()).await?;
        agent.close().await?;
        agent = Agent::connect(&target, Transport::WebSocket, &mut random).await?.configurable();
        agent.send(&target, MessageEncoder::report).await?;
        fleet.replaced.fetch_add(1, Relaxed);
    }
}
