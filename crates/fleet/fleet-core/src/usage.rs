//! The leader's task for usage: collects the reports of all servers, stores them, has them acknowledged, and reviews the
//! sources. `fleet_model::usage` decides everything.

use std::sync::Arc;
use std::time::Duration;

use agent_config::notes;
use fleet_model::assignment::AssignmentState;
use fleet_model::remote_config::USAGE_CAPABILITY;
use fleet_model::usage::report::{ACK_TYPE, Ack};
use fleet_model::usage::rollout::{Rollout, accepted_cuts};
use fleet_model::usage::watch::{self, WINDOW};
use fleet_model::usage::{Dimension, HOURS, Ledger, MINUTES, Now};
use fleet_model::{Assignment, Slot};
use fleet_plan::Plan;
use fleet_store::Store;
use model::WallTime;
use opamp_proto::InstanceUid;
use opamp_proto::wire::CustomMessage;
use opamp_server::Server;
use server_base::tasks::{blocking, every};
use server_base::{clock, error_chain};
use store::StoreError;
use tokio::sync::{OwnedRwLockReadGuard, RwLock};

use crate::configs::usage_inbox::Delivery;
use crate::opamp::Endpoint;
use crate::peers::{Uid, route};

const TICK: Duration = Duration::from_secs(10);
/// Supervisors of a large fleet report less often, down to once a minute, so that the server takes about this many
/// reports a second.
const REPORTS_PER_SECOND: u32 = 100;
const MAX_INTERVAL: Duration = Duration::from_mins(1);

/// The ledger, which only the leader has. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Usage(Arc<RwLock<Option<Ledger>>>);

pub fn now() -> Now {
    Now { wall: clock::wall(), running: clock::now() }
}

impl Usage {
    /// `None` until the leader has loaded it.
    pub async fn read(&self) -> Option<OwnedRwLockReadGuard<Option<Ledger>, Ledger>> {
        OwnedRwLockReadGuard::try_map(self.0.clone().read_owned().await, Option::as_ref).ok()
    }

    /// Works on the ledger away from the threads that serve requests.
    async fn change<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Ledger) -> T + Send + 'static,
    ) -> Result<T, StoreError> {
        let mut ledger = self.0.clone().write_owned().await;
        blocking(move || ledger.as_mut().map(work)).await.ok().flatten().ok_or(StoreError::Closed)
    }

    async fn load(&self, store: &Store) -> Result<(), StoreError> {
        let (mut ledger, now) = (self.0.write().await, now());
        *ledger = None;
        let recent = now.wall.before(WINDOW)..now.wall.after(MINUTES.step);
        let minutes = store.usage_frames(Dimension::Sources, MINUTES, recent).await?;
        let (records, receipts) = (store.usage_records().await?, store.usage_receipts().await?);
        *ledger = blocking(move || Ledger::load(records, &receipts, &minutes, now)).await.ok();
        Ok(())
    }

    /// Stores what this server still holds when it stops. Only Muster's supervisors would repeat it.
    pub(crate) async fn finish(&self, server: &Server<Endpoint>) {
        if self.add(server, server.handler().configs.usage.take(), Duration::ZERO).await.is_ok() {
            let _ = self.flush(server, Duration::ZERO).await;
        }
    }

    async fn add(
        &self,
        server: &Server<Endpoint>,
        deliveries: Vec<Delivery>,
        interval: Duration,
    ) -> Result<(), StoreError> {
        let (plan, now) = (server.handler().configs.plan(), now());
        let rollouts =
            plan.assignments().iter().filter_map(|assignment| rollout(&plan, assignment)).collect();
        self.change(move |ledger| ledger.observe(rollouts, now)).await?;
        let mut rest = deliveries.into_iter();
        while rest.len() > 0 {
            let add_some = move |ledger: &mut Ledger| {
                for Delivery { sender, reports } in rest.by_ref() {
                    for (report, arrived_at) in reports {
                        ledger.add(&sender, &report, Now { wall: arrived_at.min(now.wall), ..now });
                    }
                    if ledger.is_full() {
                        break;
                    }
                }
                rest
            };
            rest = self.change(add_some).await?;
            if rest.len() > 0 {
                self.flush(server, interval).await?;
            }
        }
        Ok(())
    }

    async fn flush(&self, server: &Server<Endpoint>, interval: Duration) -> Result<(), StoreError> {
        let Endpoint { store, peers, .. } = server.handler();
        let batch = self.change(Ledger::flush).await?;
        let interval_ms = u64::try_from(interval.as_millis()).unwrap_or_default();
        let ack = |(uid, id): (&[u8; 16], &u64)| {
            Some((Uid(InstanceUid::try_from_slice(uid).ok()?), Ack { id: *id, interval_ms }))
        };
        let acks: Vec<_> = batch.acks.iter().filter_map(ack).collect();
        if !batch.is_empty() {
            store.store_usage(batch, clock::now()).await?;
        }
        if !acks.is_empty() {
            acknowledge(server, &acks);
            peers.call_reachable::<()>(route::USAGE_STORED, &acks).await;
        }
        Ok(())
    }

    async fn review(&self, store: &Store) -> Result<(), StoreError> {
        let now = now();
        let stops = self.change(move |ledger| ledger.review(now)).await?;
        if stops.is_empty() {
            return Ok(());
        }
        let mut hours = Vec::new();
        for hour in watch::needed_hours(&stops) {
            hours.extend(store.usage_frames(Dimension::Sources, HOURS, hour..hour.after(HOURS.step)).await?);
        }
        self.change(move |ledger| ledger.judge(stops, &hours)).await
    }

    /// `stored_until` is the time up to which a fleet that reports slowly has reported.
    async fn measure_savings(&self, store: &Store, stored_until: WallTime) -> Result<(), StoreError> {
        let comparisons = self.change(move |ledger| ledger.comparisons(stored_until)).await?;
        for comparison in comparisons {
            let before =
                store.usage_frames(Dimension::Sources, comparison.tier, comparison.before.clone()).await?;
            let after =
                store.usage_frames(Dimension::Sources, comparison.tier, comparison.after.clone()).await?;
            self.change(move |ledger| ledger.compare(&comparison, [&before, &after])).await?;
        }
        Ok(())
    }

    /// Returns only after an error. What the store has is then unknown.
    async fn keep(&self, server: &Server<Endpoint>) -> Result<(), StoreError> {
        let Endpoint { store, peers, configs, .. } = server.handler();
        self.load(store).await?;
        let (mut ticks, mut flushed_at, mut reviewed) = (every(TICK), clock::now(), WallTime(0));
        loop {
            ticks.tick().await;
            let agents = u32::try_from(server.agents().len() * peers.cluster.members().len().max(1))
                .unwrap_or(u32::MAX);
            let interval = (Duration::from_secs(1) * agents / REPORTS_PER_SECOND).min(MAX_INTERVAL);
            let mut deliveries = configs.usage.take();
            deliveries
                .extend(peers.call_reachable::<Vec<Delivery>>(route::USAGE, &()).await.into_iter().flatten());
            self.add(server, deliveries, interval).await?;
            // A flush rewrites the open frames, which grow with the number of series, as the work of a review does.
            if clock::now().since(flushed_at) >= interval / 2 {
                flushed_at = clock::now();
                self.review(store).await?;
                self.flush(server, interval).await?;
            }
            let minute = MINUTES.step_start(clock::wall().before(watch::LAG));
            if minute != reviewed {
                reviewed = minute;
                self.measure_savings(store, clock::wall().before(interval * 3 / 2)).await?;
                self.change(|ledger| ledger.expire(now())).await?;
            }
        }
    }
}

pub(crate) async fn run((usage, server): (Usage, Server<Endpoint>)) {
    while let Err(error) = usage.keep(&server).await {
        tracing::warn!(error = %error_chain(&error), "cannot store the usage of sources; retrying");
        tokio::time::sleep(TICK).await;
    }
}

/// Tells those of the agents that this server holds which of their reports are stored.
pub(crate) fn acknowledge(server: &Server<Endpoint>, acks: &[(Uid, Ack)]) {
    for (uid, ack) in acks {
        if let Some(agent) = server.agents().get(uid.0) {
            let data = notes::encode(ack).into();
            let message =
                CustomMessage { capability: USAGE_CAPABILITY.to_owned(), r#type: ACK_TYPE.to_owned(), data };
            // The supervisor repeats its report, which is then acknowledged again.
            let _ = agent.send_custom_message(&message);
        }
    }
}

/// An assignment's current or last rollout, if it can change what Collectors send.
fn rollout(plan: &Plan, assignment: &Assignment) -> Option<Rollout> {
    let is_relevant = assignment.slot.is_config() || matches!(assignment.slot, Slot::Package(_));
    // A revision that came with a build belongs to the package's rollout.
    let is_carried = assignment
        .active_pairing()
        .is_some_and(|pairing| assignment.goal() == Some(pairing.settled) && pairing.settled != pairing.base);
    let revision = assignment.goal().filter(|_| is_relevant && !is_carried)?;
    let review = assignment.rollout_strategy.review.as_ref();
    let findings = review.iter().flat_map(|review| &review.findings);
    Some(Rollout {
        assignment: assignment.id,
        revision,
        title: plan.revision(revision)?.title(),
        started_at: clock::to_wall(assignment.rollout_started.max(assignment.created_at)),
        ended_at: (!assignment.is_in_progress()).then(|| clock::to_wall(assignment.updated_at)),
        is_rolled_back: assignment.state == AssignmentState::RolledBack,
        cuts: review.map(accepted_cuts).unwrap_or_default(),
        subjects: findings.map(|finding| (finding.signal, finding.subject.clone())).collect(),
    })
}
