//! Drives rollouts: collects agent changes, persists placements and steps each rollout's state machine. A batch is
//! durable before its offers are sent, so after a crash exactly the same agents are offered the same revision.

mod arrivals;
mod candidates;
mod comparison;
mod coverage;
mod decision;
mod departures;
mod drift;
mod lifecycle;
mod missed;
mod pairings;
mod placements;
mod rejection;
mod release;
mod render;
mod rollback;
mod sequence;
mod steps;
mod timeline;
mod validation;
mod watch;

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use decision::Decision;
use fleet_model::assignment::recovery::Recovery;
use fleet_model::assignment::rollout::Coverage;
use fleet_model::assignment::{ApplyStatus, Rollout};
use fleet_model::{Assignment, AssignmentState, ConfigPlacement, Slot};
use fleet_plan::Plan;
use fleet_store::assignments::RolloutSample;
use fleet_store::{AssignmentChange, Store};
use model::{AssignmentId, RevisionId, RunningTime};
use opamp_proto::InstanceUid;
use opamp_server::Server;
use placements::{PendingPlacements, TRANSIENT_WRITE_DELAY};
pub(crate) use release::{Prepare, Prepared};
use server_base::events::Hub;
use server_base::{clock, error_chain};
use steps::{audit_entry, describe};
use store::StoreError;
use tokio::time::Instant;

use crate::configs::live::late_joiner_grant;
use crate::configs::{AgentUpdate, AgentUpdates, Configs};
use crate::opamp::Endpoint;
use crate::peers::Notice;

/// Debounce interval for agent changes.
const DEBOUNCE_INTERVAL: Duration = Duration::from_millis(200);
/// Poll interval while idle. Polling is needed because a silent agent produces no update.
const IDLE_INTERVAL: Duration = Duration::from_secs(2);
/// Poll interval while a rollout is active. Also how often its agents are checked.
const ACTIVE_INTERVAL: Duration = Duration::from_secs(1);
/// Poll interval in a cluster, where other servers' updates must be fetched.
const SYNC_INTERVAL: Duration = Duration::from_millis(500);

/// The state machine of an active rollout, with the target and start time that it was created for.
#[derive(Debug)]
struct Machine {
    target: RevisionId,
    started: RunningTime,
    rollout: Rollout,
}

impl Machine {
    /// An operator may have stopped the rollout, or started another, since the machine was created.
    fn is_current(&self, assignment: &Assignment) -> bool {
        assignment.state == AssignmentState::Rolling
            && assignment.target == Some(self.target)
            && assignment.rollout_started == self.started
    }
}

/// A connected agent that a rollout can release.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    uid: InstanceUid,
    is_healthy: bool,
}

#[derive(Debug)]
pub(crate) struct Rollouts {
    pub(crate) configs: Arc<Configs>,
    pub(crate) server: Server<Endpoint>,
    pub(crate) store: Store,
    pub(crate) hub: Arc<Hub>,
    running: HashMap<AssignmentId, Machine>,
    /// For each state machine that is in step with the plan, the agents that have a grant but are not in it.
    former: HashMap<AssignmentId, HashSet<InstanceUid>>,
    departures: HashMap<AssignmentId, departures::Departures>,
    arrivals: arrivals::Arrivals,
    sweep: missed::Sweep,
    validations: validation::Validations,
    /// The last sample of each rollout's chart.
    sampled: HashMap<AssignmentId, RolloutSample>,
    /// Errors reported by failing agents, kept until the next step.
    faults: HashMap<(InstanceUid, Slot), String>,
    /// Empty buffer, reused for draining updates.
    update_buffer: AgentUpdates,
    /// Agents whose other layers must be deleted from the store before more placements are written.
    retained_layers: HashMap<InstanceUid, Vec<Slot>>,
    /// Agents waiting for a drift check.
    drift_queue: VecDeque<InstanceUid>,
    /// Whether the last iteration ran out of time for them.
    has_deferred_drift_checks: bool,
    /// When this server became leader or the membership last changed. Agents may have been unable to respond before
    /// then.
    started: RunningTime,
    /// The state of the history that the state machines were created in.
    recovery: Recovery,
    /// Time of the last presence check.
    last_presence_check: Instant,
    /// How long to wait for disconnected agents.
    absence_timeout: Option<Duration>,
    /// The plan that every server had applied at the last sync, or `None` if one did not respond.
    synced: Option<Arc<Plan>>,
}

impl Rollouts {
    pub(crate) fn new(
        configs: Arc<Configs>,
        server: Server<Endpoint>,
        store: Store,
        hub: Arc<Hub>,
        absence_timeout: Option<Duration>,
    ) -> Self {
        Self {
            recovery: configs.recovery(),
            configs,
            server,
            store,
            hub,
            running: HashMap::new(),
            former: HashMap::new(),
            departures: HashMap::new(),
            arrivals: arrivals::Arrivals::default(),
            sweep: missed::Sweep::default(),
            validations: HashMap::new(),
            sampled: HashMap::new(),
            faults: HashMap::new(),
            update_buffer: AgentUpdates::new(),
            retained_layers: HashMap::new(),
            drift_queue: VecDeque::new(),
            has_deferred_drift_checks: false,
            started: clock::now(),
            last_presence_check: Instant::now(),
            absence_timeout,
            synced: None,
        }
    }

    /// Runs until the task is dropped.
    pub(crate) async fn run(mut self) {
        let mut placements = PendingPlacements::new();
        loop {
            let interval = self.poll_interval(&placements);
            tokio::select! {
                biased;
                () = self.configs.wake.notified() => tokio::time::sleep(DEBOUNCE_INTERVAL).await,
                () = server_base::tasks::tick(interval) => {}
            }
            if !self.configs.is_leader.load(Ordering::Acquire) {
                self.started = clock::now();
                self.record(&mut placements).await;
                // The leader has been told, and a new one searches the store.
                self.arrivals = arrivals::Arrivals::default();
                self.sweep = missed::Sweep::default();
                continue;
            }
            // Create the state machines first, so that no update is lost.
            if let Err(error) = self.sync_machines().await {
                tracing::warn!(error = %error_chain(&error), "rollouts are waiting for the database");
                continue;
            }
            self.record(&mut placements).await;
            if let Err(error) = self.step_all().await {
                // The next iteration retries. A commit whose response was lost shows up in the reloaded plan.
                self.configs.peers.reload_requested.notify_one();
                tracing::warn!(error = %error_chain(&error), "rollouts are waiting for the database");
            }
            self.publish().await;
            if let Err(error) = self.review_offline_agents().await {
                tracing::debug!(error = %error_chain(&error), "the states of offline agents are delayed");
            }
        }
    }

    fn poll_interval(&mut self, placements: &PendingPlacements) -> Duration {
        if std::mem::take(&mut self.has_deferred_drift_checks) {
            return DEBOUNCE_INTERVAL;
        }
        if !self.configs.peers.cluster.peers().is_empty() {
            return SYNC_INTERVAL;
        }
        if !placements.is_empty() {
            return TRANSIENT_WRITE_DELAY / 2;
        }
        if self.running.is_empty() { IDLE_INTERVAL } else { ACTIVE_INTERVAL }
    }

    fn rollout(&self, id: AssignmentId) -> Option<&Rollout> {
        self.running.get(&id).map(|machine| &machine.rollout)
    }

    /// The part of an iteration that every server runs for its own agents.
    async fn record(&mut self, placements: &mut PendingPlacements) {
        if let Err(error) = self.configs.flush_baselines(&self.server).await {
            tracing::warn!(error = %error_chain(&error), "offers to OpAMP Bridges are waiting for the database");
        }
        if let Err(error) = self.configs.review_recovery(&self.server).await {
            tracing::warn!(error = %error_chain(&error), "cannot compare agents with the database");
        }
        self.configs.review_waiting(&self.server);
        self.drain_updates(placements);
        self.configs.review_holds(&self.server).await;
        self.persist_placements(placements).await;
        self.configs.retry_damped_agents(&self.server);
        self.check_drift().await;
        if self.last_presence_check.elapsed() >= ACTIVE_INTERVAL {
            self.poll_agents();
        }
    }

    /// Whether the agents on all servers are known as of this version of an assignment.
    fn is_synced(&self, assignment: &Assignment) -> bool {
        let synced = self.synced.as_ref().and_then(|plan| plan.assignment(assignment.id));
        synced.is_some_and(|synced| synced.version == assignment.version)
    }

    /// Passes an agent's update to the state machines. The agent may have disconnected since.
    fn apply_update(&mut self, plan: &Plan, uid: InstanceUid, slot: Slot, update: &AgentUpdate) {
        self.note_arrival(plan, &update.placement);
        for (id, Machine { target, rollout, .. }) in &mut self.running {
            let Some(assignment) = plan.assignment(*id).filter(|assignment| assignment.slot == slot) else {
                continue;
            };
            let was_released = rollout.has(uid);
            if update.progressed {
                rollout.record_progress(uid, clock::now());
            }
            let is_target = |placement: &ConfigPlacement| placement.is_for(*id, *target);
            let fault = update.fault.as_deref().filter(|placement| is_target(placement));
            let is_immediate = assignment.has_implicit_grants();
            if is_immediate && !was_released && (fault.is_some() || is_target(&update.placement)) {
                rollout.release(uid, &late_joiner_grant(*target, update.was_healthy));
            }
            if let Some(fault) = fault {
                rollout.update_status(uid, ApplyStatus::Failed, update.healthy);
                self.faults.insert((uid, slot), fault.reason.clone());
            } else if update.placement.assignment != Some(*id) || update.placement.is_withheld() {
                rollout.forget(uid);
            } else if is_target(&update.placement)
                && let Some(apply_status) = update.apply_status
            {
                // Progress with another revision is irrelevant to this one.
                rollout.update_status(uid, apply_status, update.healthy);
                rollout.set_assumed(uid, update.placement.is_assumed(apply_status));
            }
            if rollout.has(uid) != was_released {
                self.former.remove(id);
            }
        }
    }

    /// Advances every rollout by one step.
    async fn step_all(&mut self) -> Result<(), StoreError> {
        self.store_baselines().await?;
        self.spread_rejections().await?;
        self.reopen_all().await?;
        self.settle_pairings().await?;
        let plan = self.configs.plan();
        let recovery = self.configs.recovery();
        for assignment in plan.in_progress() {
            if recovery.is_frozen(assignment) {
                continue;
            }
            match assignment.state {
                AssignmentState::Rolling => {
                    self.step(assignment.id).await?;
                    self.spread_rejection(assignment.id).await?;
                }
                AssignmentState::RollingBack => self.finish_rollback(assignment.id).await?,
                AssignmentState::Clearing if self.is_synced(assignment) => self.clear(assignment).await?,
                _ => {}
            }
        }
        self.faults.clear();
        if let Err(error) = self.configs.finish_staged_secrets(&self.server).await {
            tracing::warn!(error = %error_chain(&error), "cannot finish the rollout of a secret");
        }
        Ok(())
    }

    /// Advances one rollout by one step, from the current plan and under the change lock.
    async fn step(&mut self, id: AssignmentId) -> Result<(), StoreError> {
        let configs = self.configs.clone();
        let _changing = configs.change_lock.lock().await;
        let plan = configs.plan();
        let Some(assignment) = plan.assignment(id) else { return Ok(()) };
        let Some(machine) = self.running.get_mut(&id).filter(|machine| machine.is_current(assignment)) else {
            return Ok(());
        };
        let target = machine.target;
        let now = clock::now();
        machine.rollout.configure(assignment);
        if machine.rollout.waits(now) {
            return Ok(());
        }
        // Refresh observations before deciding, since an agent may have just disconnected.
        self.poll_agents();
        let Some(machine) = self.running.get_mut(&id) else { return Ok(()) };
        let failed = machine.rollout.evaluate(now);
        let decision = self.decide(&plan, assignment, target, now).await?;
        let releases_all = matches!(decision, Decision::ReleaseAll(_));
        let mut change = match decision {
            Decision::Change(change) | Decision::ReleaseAll(change) => change,
            Decision::Wait if failed.is_empty() => return Ok(()),
            // Failures within the budget are stored too, so that they still count after a restart.
            Decision::Wait => AssignmentChange::of(Assignment { updated_at: now, ..assignment.clone() }),
        };
        if let Some(rollout) = self.rollout(id) {
            let recorded = &mut change.assignment.record_mut().coverage;
            *recorded = Coverage { validation: recorded.validation, ..rollout.status(now).coverage };
            change.assignment.rollout_strategy.review = Some(rollout.review());
        }
        self.commit_change(&plan, AssignmentChange { failed: failed.clone(), ..change }).await?;
        if let Some(Machine { rollout, .. }) = self.running.get_mut(&id) {
            for (uid, kind) in failed {
                rollout.record(uid, kind);
            }
            if releases_all {
                rollout.drain();
            }
        }
        Ok(())
    }

    /// Persists a change, applies it to the plan and updates the affected agents.
    async fn commit_change(&self, plan: &Plan, change: AssignmentChange) -> Result<(), StoreError> {
        let id = change.assignment.id;
        let entry = audit_entry(plan, &change);
        let Some(updated) = self.store.change_assignment(change.clone(), entry).await? else {
            self.configs.peers.reload_requested.notify_one();
            return Ok(());
        };
        tracing::info!(
            assignment = id.0,
            state = %updated.state,
            released = change.grant.len(),
            "assignment {id}: {}", describe(plan, &change)
        );
        let mut next = plan.clone();
        let version = updated.version;
        next.apply(&change, updated);
        next.load_revisions(&self.store).await?;
        let is_reordered = next.withdrawn != plan.withdrawn;
        let is_rolling = |plan: &Plan| {
            plan.assignment(id).is_some_and(|assignment| assignment.state == AssignmentState::Rolling)
        };
        let is_stage = is_rolling(plan) && is_rolling(&next) && !is_reordered;
        // After lost history, the end of a rollout may release agents that keep what they run.
        let has_same_offers = self.configs.recovery().lost_at.is_none() && keeps_offers(plan, &change);
        self.configs.install_plan(next);
        self.configs.peers.publish(if is_stage { Notice::Stage(id, version) } else { Notice::Plan });
        self.hub.assignments_changed([id]);
        if is_reordered {
            Configs::decide_all(&self.server).await;
        } else if (change.settle && !has_same_offers) || change.revert {
            Configs::refresh_all(&self.server, id).await;
        } else {
            let granted = change.grant.iter().filter_map(|(uid, _)| self.server.agents().get(*uid));
            Configs::refresh_some(&self.server, granted.collect(), id).await;
        }
        Ok(())
    }
}

/// Whether a change only ends a rollout that gave its revision to all agents at once.
fn keeps_offers(plan: &Plan, change: &AssignmentChange) -> bool {
    let after = &change.assignment;
    // Layers and paired revisions depend on the state of other rollouts.
    if after.slot != Slot::Config || plan.has_stacks() || plan.has_pairings() {
        return false;
    }
    // A grant takes precedence over the settled revision until it is deleted.
    if plan.grants(after.id).next().is_some() {
        return false;
    }
    after.state == AssignmentState::Done
        && plan
            .assignment(after.id)
            .is_some_and(|before| before.has_implicit_grants() && before.settled == after.settled)
}
