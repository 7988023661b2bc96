//! Desired agent configuration and its delivery.
//!
//! - `plan`: operator intent, held in memory as one value that is replaced atomically.
//! - `decide`: computes one live agent's offer, using the pure rules in `model::assignment`.
//! - `rollouts`: the task that releases batches, pauses rollouts and persists placements.
//! - `change`, `preview`: operator actions and their dry runs.
//! - `live`: access to the connected agents of an assignment.
//! - `secrets`: the values substituted into offers.
//! - `rejections`: offers that agents failed to apply.
//! - `stack`, `compose`, `render`: an agent's layers, their merge with variables, and the displayed result.
//! - `guard`: the safety check on every offer.
//! - `baselines`: what a rollback restores.
//! - `impact`: previews what a change would remove.
//!
//! File contents are in the store, and their API representation is in `routes::config_json`. The same engine rolls out
//! packages (`catalogue`) and connection settings (`profile`), which `offers` delivers.
//!
//! An operator's change is durable before it enters the plan, and in the plan before any agent receives it.

mod baselines;
mod candidate;
pub(crate) mod catalogue;
mod change;
mod compose;
mod config_tracker;
mod damping;
mod decide;
mod failures;
mod guard;
mod impact;
mod live;
mod mirror;
mod missing_components;
mod observed;
mod offers;
pub(crate) mod own_metrics;
mod plan;
mod preview;
mod profile;
mod rejections;
pub(crate) mod render;
mod rollouts;
pub(crate) mod routes;
mod secrets;
mod stack;
mod token_labels;

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

pub(crate) use change::{ChangeError, NewRollout};
pub(crate) use config_tracker::ConfigTracker;
pub(crate) use failures::{FailureGroup, Failures};
pub(crate) use mirror::SyncReply;
use model::assignment::rollout::Status;
use model::assignment::{ApplyStatus, Damper};
use model::{AssignmentId, ConfigPlacement, ConfigState, Slot};
pub(crate) use offers::Offers;
use opamp_proto::InstanceUid;
pub(crate) use plan::{Plan, to_config_files};
use rejections::Rejections;
pub(crate) use rollouts::{Prepare, Prepared, Rollouts};
use server_base::events::Hub;
use server_base::secrets::Sealer;
use store::{Store, StoreError};
use tokio::sync::Notify;

use crate::peers::{Notice, Peers};

/// Snapshot of an agent's state at the time of a change. The agent may disconnect before it is processed.
#[derive(Debug, Clone, serde::Serialize, serde::Deserialize)]
struct AgentUpdate {
    place: ConfigPlacement,
    standing: Option<ApplyStatus>,
    healthy: Option<bool>,
    /// Whether it was healthy when its desired configuration last changed.
    was_healthy: bool,
    /// The placement at the time of a failure. Boxed, since every agent has updates but few fail.
    fault: Option<Box<ConfigPlacement>>,
    /// Whether it reported an effective configuration that has not been checked for drift.
    reports_anew: bool,
    /// Whether it reported progress, which extends its response deadline.
    progressed: bool,
}

impl AgentUpdate {
    fn of(tracked: &offers::Tracked, healthy: Option<bool>, progressed: bool) -> Self {
        let offers::Tracked { place, standing, was_healthy, desired: _ } = tracked.clone();
        Self { place, standing, healthy, was_healthy, fault: None, reports_anew: false, progressed }
    }

    fn with_fault(self) -> Self {
        // The state of a base is that of the whole agent, which a layer may have failed.
        let is_at_fault =
            self.place.state == ConfigState::Failed && self.standing != Some(ApplyStatus::Applying);
        let fault = is_at_fault.then(|| Box::new(self.place.clone()));
        Self { fault, ..self }
    }
}

/// Merges an update. A fault and a pending drift check are kept until processed, regardless of later reports.
fn merge(all: &mut AgentUpdates, key: (InstanceUid, Slot), mut update: AgentUpdate) {
    match all.entry(key) {
        Entry::Vacant(vacant) => drop(vacant.insert(update)),
        Entry::Occupied(mut known) => {
            let earlier = known.get_mut();
            update.fault = update.fault.or_else(|| earlier.fault.take());
            update.reports_anew |= earlier.reports_anew;
            update.progressed |= earlier.progressed;
            *earlier = update;
        }
    }
}

/// Pending updates by agent and slot.
type AgentUpdates = HashMap<(InstanceUid, Slot), AgentUpdate>;

/// The desired configuration of all agents.
#[derive(Debug)]
pub(crate) struct Configs {
    store: Store,
    hub: Arc<Hub>,
    plan: RwLock<Arc<Plan>>,
    /// Serialises read-modify-write changes by operators and rollouts.
    changing: tokio::sync::Mutex<()>,
    /// Agents whose placement changed or that reported a new status.
    updates: Mutex<AgentUpdates>,
    /// Agents whose own reports recently changed their desired configuration.
    dampers: Mutex<HashMap<InstanceUid, Damper>>,
    /// Recent failures.
    pub(crate) failures: Failures,
    rejections: Rejections,
    unsaved: Mutex<baselines::Unsaved>,
    offers: offers::Common,
    /// Latest status of each active rollout.
    statuses: Mutex<HashMap<AssignmentId, Status>>,
    pub(crate) telemetry: crate::telemetry::Telemetry,
    wake: Notify,
    peers: Arc<Peers>,
    /// Whether this server runs the rollouts.
    leading: AtomicBool,
    mirror: mirror::Mirror,
    relay: mirror::Relay,
    forwarded_exports: Arc<tokio::sync::Semaphore>,
}

impl Configs {
    /// Loads the plan and rejections from the store.
    pub(crate) async fn load(
        store: Store,
        sealer: Sealer,
        hub: Arc<Hub>,
        peers: Arc<Peers>,
        settings: &crate::Settings,
    ) -> Result<Self, StoreError> {
        let plan = Plan::load(&store, sealer).await?;
        let rejections = Rejections::load(&store).await?;
        Ok(Self {
            store,
            hub,
            plan: RwLock::new(Arc::new(plan)),
            changing: tokio::sync::Mutex::default(),
            updates: Mutex::default(),
            dampers: Mutex::default(),
            failures: Failures::default(),
            rejections,
            unsaved: Mutex::default(),
            offers: offers::Common::new(settings.public_tls, settings.server_ca.clone()),
            statuses: Mutex::default(),
            telemetry: Default::default(),
            wake: Notify::new(),
            peers,
            leading: AtomicBool::new(false),
            mirror: mirror::Mirror::default(),
            relay: mirror::Relay::default(),
            forwarded_exports: Arc::new(tokio::sync::Semaphore::new(own_metrics::MAX_FORWARDED)),
        })
    }

    /// Returns the current plan.
    pub(crate) fn plan(&self) -> Arc<Plan> {
        self.plan.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Takes the change lock, to alter packages, profiles or token rotations in the store.
    pub(crate) async fn begin_change(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.changing.lock().await
    }

    /// Ends such a change: rereads packages and token rotations, and updates every agent's offers.
    pub(crate) async fn reload(
        &self,
        server: &opamp_server::Server<crate::opamp::Endpoint>,
        _change: tokio::sync::MutexGuard<'_, ()>,
    ) -> Result<(), StoreError> {
        let mut next = Plan::clone(&self.plan());
        next.reload(&self.store).await?;
        self.set_plan(next);
        Self::decide_all(server).await;
        Ok(())
    }

    /// Rereads the whole plan after another server changed it, and updates every agent's offers.
    pub(crate) async fn reload_plan(
        &self,
        server: &opamp_server::Server<crate::opamp::Endpoint>,
    ) -> Result<(), StoreError> {
        let _changing = self.changing.lock().await;
        self.install_plan(Plan::load(&self.store, self.plan().secrets.sealer.clone()).await?);
        Self::decide_all(server).await;
        Ok(())
    }

    /// Lets this server run the rollouts.
    pub(crate) fn lead(&self) {
        self.leading.store(true, Ordering::Release);
        self.relay.clear();
        self.wake.notify_one();
    }

    /// Installs a new plan and notifies the other servers.
    fn set_plan(&self, plan: Plan) {
        self.install_plan(plan);
        self.peers.publish(Notice::Plan);
    }

    fn install_plan(&self, plan: Plan) {
        *self.plan.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(plan);
        self.wake.notify_one();
    }

    fn updates(&self) -> MutexGuard<'_, AgentUpdates> {
        self.updates.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues an agent update for the rollout task.
    fn record_update(&self, key: (InstanceUid, Slot), update: AgentUpdate) {
        let update = update.with_fault();
        self.relay(key, &update);
        merge(&mut self.updates(), key, update);
        self.wake.notify_one();
    }
}
