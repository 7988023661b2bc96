//! Delivers each agent's desired configuration, packages and connection settings, as `crate::plan` defines them.
//!
//! - `decide`: computes one live agent's offer, using the pure rules in `fleet_model::assignment`.
//! - `guard`: the safety check on every offer.
//! - `offers`: packages and connection settings. `pair`: which build and configuration belong together.
//! - `live`, `mirror`: the agents of an assignment on this server and on the others.
//! - `secrets`, `baselines`, `rejections`, `ledger`: the stored state that offers depend on.
//!
//! An operator's change is durable before it enters the plan, and in the plan before any agent receives it.

pub(crate) mod baselines;
mod changes;
pub mod config_tracker;
mod damping;
mod decide;
pub mod error;
pub(crate) mod gate_metrics;
mod guard;
pub(crate) mod late_statuses;
pub mod ledger;
pub(crate) mod live;
pub(crate) mod mirror;
pub(crate) mod observed;
pub(crate) mod offers;
pub(crate) mod own_metrics;
pub(crate) mod pair;
mod recovery;
mod rejections;
pub(crate) mod secrets;
mod staged_secrets;
mod token_labels;
pub(crate) mod usage_inbox;

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

pub(crate) use config_tracker::ConfigTracker;
use fleet_model::assignment::rollout::Status;
use fleet_model::assignment::slot_status::SlotStatus;
use fleet_model::assignment::{ApplyStatus, Damper};
pub use fleet_model::failures::FailureGroup;
use fleet_model::failures::Failures;
use fleet_model::{ConfigPlacement, ConfigState, Slot};
use fleet_store::{AssignmentChange, Store};
pub(crate) use mirror::SyncReply;
use model::AssignmentId;
pub(crate) use offers::Offers;
use opamp_proto::InstanceUid;
use rejections::Rejections;
use server_base::events::Hub;
use server_base::secrets::Sealer;
use store::StoreError;
use tokio::sync::Notify;

use crate::peers::{Notice, Peers};
pub(crate) use fleet_plan::{Plan, to_config_files};

/// Snapshot of an agent's state at the time of a change. The agent may disconnect before it is processed.
#[derive(Debug, Clone, serde::Serialize, serde::Deserialize)]
pub(crate) struct AgentUpdate {
    #[serde(rename = "place")]
    pub(crate) placement: ConfigPlacement,
    #[serde(rename = "standing")]
    pub(crate) apply_status: Option<ApplyStatus>,
    pub(crate) healthy: Option<bool>,
    /// Whether it was healthy when its desired configuration last changed.
    pub(crate) was_healthy: bool,
    /// The placement at the time of a failure. Boxed, since every agent has updates but few fail.
    pub(crate) fault: Option<Box<ConfigPlacement>>,
    /// Whether it reported an effective configuration that has not been checked for drift.
    #[serde(rename = "reports_anew")]
    pub(crate) needs_drift_check: bool,
    /// Whether it reported progress, which extends its response deadline.
    pub(crate) progressed: bool,
}

impl AgentUpdate {
    fn of(slot_status: &SlotStatus, healthy: Option<bool>, progressed: bool) -> Self {
        let SlotStatus { placement, apply_status, was_healthy, desired: _ } = slot_status.clone();
        Self {
            placement,
            apply_status,
            healthy,
            was_healthy,
            fault: None,
            needs_drift_check: false,
            progressed,
        }
    }

    fn with_fault(self) -> Self {
        // A base's state covers the whole agent, so the failure may have been caused by a layer.
        let is_at_fault =
            self.placement.state == ConfigState::Failed && self.apply_status != Some(ApplyStatus::Applying);
        let fault = is_at_fault.then(|| Box::new(self.placement.clone()));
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
            update.needs_drift_check |= earlier.needs_drift_check;
            update.progressed |= earlier.progressed;
            *earlier = update;
        }
    }
}

/// Pending updates by agent and slot.
pub(crate) type AgentUpdates = HashMap<(InstanceUid, Slot), AgentUpdate>;

/// The desired configuration of all agents.
#[derive(Debug)]
pub struct Configs {
    pub store: Store,
    pub(crate) hub: Arc<Hub>,
    plan: RwLock<Arc<Plan>>,
    /// Serialises read-modify-write changes by operators and rollouts.
    pub(crate) change_lock: tokio::sync::Mutex<()>,
    /// Agents whose placement changed or that reported a new status.
    updates: Mutex<AgentUpdates>,
    /// The current layers of agents whose stored layers may be from an earlier session. Lock `updates` first.
    pub(crate) joined_layers: Mutex<HashMap<InstanceUid, Vec<Slot>>>,
    /// Agents whose own reports recently changed their desired configuration.
    dampers: Mutex<HashMap<InstanceUid, Damper>>,
    pub(crate) changes: changes::Changes,
    /// Recent failures.
    pub(crate) failures: Failures,
    pub(crate) rejections: Rejections,
    pub(crate) ledger: ledger::Ledger,
    unsaved_baselines: Mutex<baselines::UnsavedBaselines>,
    offers: offers::SharedOfferState,
    comparisons: recovery::Comparisons,
    waiting: late_statuses::Waiting,
    /// Agents that have not answered their `pair` target.
    unacknowledged: late_statuses::Waiting,
    /// Latest status of each active rollout.
    pub statuses: Mutex<HashMap<AssignmentId, Status>>,
    /// The sources for which each rollout waits.
    pub awaited_sources: Mutex<HashMap<AssignmentId, Vec<String>>>,
    pub telemetry: crate::telemetry::Telemetry,
    pub(crate) usage: usage_inbox::Inbox,
    pub(crate) wake: Notify,
    pub(crate) peers: Arc<Peers>,
    /// Whether this server runs the rollouts.
    pub(crate) is_leader: AtomicBool,
    pub(crate) mirror: mirror::Mirror,
    pub(crate) relay: mirror::Relay,
    forwarded_exports: Arc<tokio::sync::Semaphore>,
}

impl Configs {
    /// Loads the plan and rejections from the store.
    pub(crate) async fn load(
        store: Store,
        sealer: Sealer,
        hub: Arc<Hub>,
        peers: Arc<Peers>,
        settings: &crate::runtime::Settings,
    ) -> Result<Self, StoreError> {
        let plan = Plan::load(&store, sealer).await?;
        let rejections = Rejections::load(&store).await?;
        let ledger = ledger::Ledger::start(&store).await?;
        Ok(Self {
            store,
            hub,
            plan: RwLock::new(Arc::new(plan)),
            change_lock: tokio::sync::Mutex::default(),
            updates: Mutex::default(),
            joined_layers: Mutex::default(),
            dampers: Mutex::default(),
            changes: changes::Changes::default(),
            failures: Failures::default(),
            rejections,
            ledger,
            unsaved_baselines: Mutex::default(),
            offers: offers::SharedOfferState::new(settings.public_tls, settings.server_ca.clone()),
            comparisons: recovery::Comparisons::new(settings.history.clone()),
            waiting: Mutex::default(),
            unacknowledged: Mutex::default(),
            statuses: Mutex::default(),
            awaited_sources: Mutex::default(),
            telemetry: Default::default(),
            usage: Default::default(),
            wake: Notify::new(),
            peers,
            is_leader: AtomicBool::new(false),
            mirror: mirror::Mirror::default(),
            relay: mirror::Relay::default(),
            forwarded_exports: Arc::new(tokio::sync::Semaphore::new(own_metrics::MAX_FORWARDED)),
        })
    }

    /// Returns the current plan.
    pub fn plan(&self) -> Arc<Plan> {
        self.plan.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Takes the change lock, to alter packages, profiles or token rotations in the store.
    pub async fn begin_change(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.change_lock.lock().await
    }

    /// Completes a change started with `begin_change`: rereads packages and token rotations, and updates every agent's
    /// offers.
    pub async fn reload(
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
        let _guard = self.change_lock.lock().await;
        self.install_plan(Plan::load(&self.store, self.plan().secrets.sealer.clone()).await?);
        Self::decide_all(server).await;
        Ok(())
    }

    /// Applies the leader's step to this version of a rollout. Returns `false`, and changes nothing, unless this
    /// server has the version before it and the store has no later one.
    pub(crate) async fn load_stage(
        &self,
        server: &opamp_server::Server<crate::opamp::Endpoint>,
        id: AssignmentId,
        version: u64,
    ) -> Result<bool, StoreError> {
        let _guard = self.change_lock.lock().await;
        let mut next = Plan::clone(&self.plan());
        let is_next = next.assignment(id).is_some_and(|known| known.version + 1 == version);
        // Read first, so that the version below vouches for them.
        let grant = self.store.stage_grants(id).await?;
        let stored = self.store.assignments().await?.into_iter().find(|one| one.id == id);
        let Some(updated) = stored.filter(|one| is_next && one.version == version) else { return Ok(false) };
        let change = AssignmentChange { grant, ..AssignmentChange::of(updated.clone()) };
        next.apply(&change, updated);
        next.load_revisions(&self.store).await?;
        self.install_plan(next);
        let agents = change.grant.iter().filter_map(|(uid, _)| server.agents().get(*uid)).collect();
        Self::refresh_some(server, agents, id).await;
        Ok(true)
    }

    /// Lets this server run the rollouts.
    pub(crate) fn become_leader(&self) {
        self.is_leader.store(true, Ordering::Release);
        self.relay.clear();
        self.wake.notify_one();
    }

    /// Installs a new plan and notifies the other servers.
    pub(crate) fn set_plan(&self, plan: Plan) {
        self.install_plan(plan);
        self.peers.publish(Notice::Plan);
    }

    pub(crate) fn install_plan(&self, plan: Plan) {
        *self.plan.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(plan);
        self.wake.notify_one();
    }

    pub(crate) fn updates(&self) -> MutexGuard<'_, AgentUpdates> {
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
