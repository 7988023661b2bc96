//! The fleet mix: heartbeats, health changes, replaced agents and one rollout. Every server gets the same schedule.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::agent::{Agent, Transport};
use super::load::{Counts, with_timeout};
use super::measure::Plan;
use super::message::{Kind, MessageEncoder};
use super::push::Pusher;
use super::target::Target;

/// The share of agents that report new health in a minute, and the share that are replaced.
const CHURN_PER_MINUTE: f64 = 0.01;

/// Runs the mix, with the rollout halfway through. It fails unless every agent ends with the configuration.
pub(super) async fn run(plan: &Plan, agents: Vec<Agent>, counts: &Arc<Counts>) -> anyhow::Result<Vec<Agent>> {
    let (start, length) = (Instant::now(), Duration::from_secs_f64(plan.seconds));
    let mut tasks = JoinSet::new();
    for (index, agent) in agents.into_iter().enumerate() {
        let member =
            MixAgent { agent, target: plan.target.clone(), counts: counts.clone(), configured: false };
        tasks.spawn(member.run(fastrand::Rng::with_seed(index as u64), plan.interval, start..start + length));
    }
    sleep_until(start + length / 2).await;
    Pusher::new(plan.api.clone(), plan.control.clone())?.start(1).await?;
    tasks.join_all().await.into_iter().collect()
}

struct MixAgent {
    agent: Agent,
    target: Target,
    counts: Arc<Counts>,
    configured: bool,
}

impl MixAgent {
    async fn run(
        mut self,
        mut rng: fastrand::Rng,
        interval: Duration,
        period: std::ops::Range<Instant>,
    ) -> anyhow::Result<Agent> {
        let chance = CHURN_PER_MINUTE * interval.as_secs_f64() / 60.0;
        let mut next = period.start + interval.mul_f64(rng.f64());
        loop {
            while let Ok(offer) = timeout_at(next.min(period.end), self.agent.offer()).await {
                self.apply(offer?).await?;
            }
            if next >= period.end {
                break;
            }
            match rng.f64() / chance {
                ..1.0 => self.replace().await?,
                draw => {
                    let kind = if draw < 2.0 { Kind::Status } else { Kind::Heartbeat };
                    self.agent.post(&mut self.agent.template(&self.target, kind)).await?;
                }
            }
            self.receive().await?;
            self.counts.count(Ok(()));
            next += interval;
        }
        while !self.configured {
            self.receive().await?;
        }
        Ok(self.agent)
    }

    async fn replace(&mut self) -> anyhow::Result<()> {
        let mut random = fastrand::Rng::with_seed(getrandom::u64()?);
        let new = with_timeout(Agent::connect(&self.target, Transport::WebSocket, &mut random)).await?;
        let mut old = std::mem::replace(&mut self.agent, new.configurable());
        old.send(&self.target, |encoder| encoder.disconnect()).await?;
        with_timeout(old.close()).await?;
        self.configured = false;
        self.agent.send(&self.target, MessageEncoder::report).await
    }

    async fn receive(&mut self) -> anyhow::Result<()> {
        let offer = with_timeout(self.agent.offer()).await?;
        self.apply(offer).await
    }

    async fn apply(&mut self, offer: Option<Vec<u8>>) -> anyhow::Result<()> {
        let Some(hash) = offer else { return Ok(()) };
        if !std::mem::replace(&mut self.configured, true) {
            self.counts.count(Ok(()));
        }
        self.agent.applied(&self.target, &hash, None).await
    }
}
