//! `muster bench rollout --churn`: good and bad revisions in turn, with the default strategy, while agents say goodbye
//! and are replaced. It runs in real time, so a round takes several minutes.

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
use crate::message::Voice;
use crate::server::Server;
use crate::target::Target;

/// So that 2% of the agents are replaced each minute.
const MEAN_LIFETIME: Duration = Duration::from_secs(3000);

#[derive(Debug, Default)]
struct Fleet {
    /// Whether a revision that is new to the agents is a bad one.
    is_bad: AtomicBool,
    good: Mutex<HashSet<Vec<u8>>>,
    replaced: AtomicUsize,
}

impl Fleet {
    fn is_good(&self, hash: &[u8]) -> bool {
        let mut good = self.good.lock().unwrap_or_else(PoisonError::into_inner);
        good.extend((!self.is_bad.load(Relaxed)).then(|| hash.to_vec()));
        good.contains(hash)
    }
}

pub(super) async fn measure(agents: usize, rounds: u32) -> anyhow::Result<()> {
    let server = Server::muster(&std::env::current_exe()?, false)?;
    let target = Target::new(&server.opamp, server.token.as_deref(), None, false)?;
    let (fleet, mut living) = (Arc::new(Fleet::default()), JoinSet::new());
    for agent in load::bring_up_configurable(&target, agents).await? {
        living.spawn(live(agent, target.clone(), fleet.clone()));
    }
    let (console, password) = server.api.as_ref().context("the server has no API")?;
    let mut api = Connection::open(Api::log_in(console, password, None).await?.target().clone()).await?;
    let files = |number: u32| json!([{ "name": "agent.yaml", "body": format!("revision: {number}\n") }]);
    api.call("POST", "/api/v1/configs", json!({ "name": "bench", "files": files(1) })).await?;
    api.call(
        "POST",
        "/api/v1/assignments",
        json!({ "config": "bench", "selector": "", "batch_percent": 100 }),
    )
    .await?;
    until(&mut api, &mut living, |one| one["state"] == "done").await?;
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
        let end = until(&mut api, &mut living, |one| one["state"] != "rolling").await?;
        let (kind, stage) = (if is_bad { "bad" } else { "good" }, &end["stage"]["number"]);
        let (seconds, replaced) = (started.elapsed().as_secs(), fleet.replaced.load(Relaxed) - replaced);
        let state = end["state"].as_str().unwrap_or_default();
        writeln!(
            std::io::stdout(),
            "A {kind} revision was {state} in stage {stage} after {seconds} s, while {replaced} of {agents} agents were replaced."
        )?;
        let is_right =
            if is_bad { end["pause"]["kind"] == "health lost" && stage == 1 } else { state == "done" };
        ensure!(is_right, "the rollout ended wrongly: {end}");
        if is_bad {
            api.call("POST", "/api/v1/assignments/1/revision", json!({ "revision": revision - 1 })).await?;
            until(&mut api, &mut living, |one| one["state"] != "rolling").await?;
        }
    }
    Ok(())
}

/// One agent after another, each of which applies whatever it is offered.
async fn live(mut agent: Agent, target: Target, fleet: Arc<Fleet>) -> anyhow::Result<()> {
    let mut random = fastrand::Rng::with_seed(getrandom::u64()?);
    loop {
        let ends_at = Instant::now() + MEAN_LIFETIME.mul_f64(-(1.0 - random.f64()).ln());
        let (mut held, mut fails_at) = (Vec::new(), None);
        loop {
            tokio::select! {
                offer = agent.offer() => {
                    let Some(hash) = offer? else { continue };
                    fails_at = (!fleet.is_good(&hash)).then(|| Instant::now() + FAILS_AFTER);
                    held = hash;
                    agent.applied(&target, &held, Some(true)).await?;
                }
                () = sleep_until(fails_at.unwrap_or(ends_at)) => match fails_at.take() {
                    Some(_) => agent.applied(&target, &held, Some(false)).await?,
                    None => break,
                },
            }
        }
        agent.send(&target, |voice| voice.goodbye()).await?;
        agent.leave().await?;
        agent = Agent::connect(&target, Transport::WebSocket, &mut random).await?.configurable();
        agent.send(&target, Voice::report).await?;
        fleet.replaced.fetch_add(1, Relaxed);
    }
}
