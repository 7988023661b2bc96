//! Drives rollouts: collects agent changes, persists placements and steps each rollout's state machine. A batch is
//! durable before its offers are sent, so after a crash exactly the same agents are offered the same revision.

mod arrivals;
mod candidate;
mod candidates;
mod comparison;
mod coverage;
mod departures;
mod drift;
mod lifecycle;
mod release;
mod rollback;
mod sequence;
mod steps;
mod timeline;
mod validation;
mod watch;

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fleet_model::assignment::recovery::Recovery;
use fleet_model::assignment::rollout::Coverage;
use fleet_model::assignment::{ApplyStatus, ApprovalState, FaultKind, Rollout, Step};
use fleet_model::{Assignment, AssignmentState, ConfigPlacement, ConfigState, Slot};
use fleet_plan::Plan;
use fleet_store::assignments::RolloutSample;
use fleet_store::{AssignmentChange, Store};
use model::{AssignmentId, RevisionId, RunningTime};
use opamp_proto::InstanceUid;
use opamp_server::Server;
pub(crate) use release::{Prepare, Prepared};
use server_base::events::Hub;
use server_base::{clock, error_chain, lock};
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
/// How long the write of a transient state is delayed, in case it is superseded.
const TRANSIENT_WRITE_DELAY: Duration = Duration::from_secs(1);
/// Maximum number of placements per write.
const WRITE_CHUNK: usize = 4000;

/// Placements waiting to be written, with the time they were queued.
type PendingPlacements = HashMap<(InstanceUid, Slot), (ConfigPlacement, Instant)>;

#[derive(Debug)]
pub(crate) struct Rollouts {
    pub(crate) configs: Arc<Configs>,
    pub(crate) server: Server<Endpoint>,
    pub(crate) store: Store,
    pub(crate) hub: Arc<Hub>,
    /// The state machine of each active rollout, with the target and start time that it was created for.
    running: HashMap<AssignmentId, ((RevisionId, RunningTime), Rollout)>,
    /// For each state machine that is in step with the plan, the agents that have a grant but are not in it.
    former: HashMap<AssignmentId, HashSet<InstanceUid>>,
    departures: HashMap<AssignmentId, departures::Departures>,
    arrivals: arrivals::Arrivals,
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
            validations: HashMap::new(),
            sampled: HashMap::new(),
            faults: HashMap::new(),
            update_buffer: AgentUpdates::new(),
            retained_layers: HashMap::new(),
            drift_queue: VecDeque::new(),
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
            let interval = if self.running.is_empty() { IDLE_INTERVAL } else { ACTIVE_INTERVAL };
            let interval = if placements.is_empty() { interval } else { TRANSIENT_WRITE_DELAY / 2 };
            let has_peers = !self.configs.peers.cluster.peers().is_empty();
            tokio::select! {
                biased;
                () = self.configs.wake.notified() => tokio::time::sleep(DEBOUNCE_INTERVAL).await,
                () = server_base::tasks::tick(if has_peers { SYNC_INTERVAL } else { interval }) => {}
            }
            if !self.configs.is_leader.load(Ordering::Acquire) {
                self.started = clock::now();
                self.record(&mut placements).await;
                // The leader has been told, and a new one searches the store.
                self.arrivals = arrivals::Arrivals::default();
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
        }
    }

    /// The part of an iteration that every server runs for its own agents.
    async fn record(&mut self, placements: &mut PendingPlacements) {
        if let Err(error) = self.configs.flush_baselines(&self.server).await {
            tracing::warn!(error = %error_chain(&error), "offers to OpAMP Bridges are waiting for the database");
        }
        if let Err(error) = self.configs.review_recovery(&self.server).await {
            tracing::warn!(error = %error_chain(&error), "cannot compare agents with the database");
        }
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

    /// Processes pending updates. The map is reused while updates keep arriving, because allocating one for the whole
    /// fleet in each iteration costs more than processing it.
    fn drain_updates(&mut self, placements: &mut PendingPlacements) {
        let mut updates = std::mem::take(&mut self.update_buffer);
        // Taken together, so that each list has every layer for which an update is current.
        let joined = {
            let mut queued = self.configs.updates();
            std::mem::swap(&mut updates, &mut *queued);
            std::mem::take(&mut *lock(&self.configs.joined_layers))
        };
        if updates.is_empty() && joined.is_empty() {
            return;
        }
        let (plan, now) = (self.configs.plan(), Instant::now());
        for (key, update) in updates.drain() {
            self.apply_update(&plan, key, &update);
            match placements.entry(key) {
                Entry::Occupied(mut known) => known.get_mut().0 = update.placement,
                Entry::Vacant(vacant) => drop(vacant.insert((update.placement, now))),
            }
            if update.needs_drift_check {
                self.drift_queue.push_back(key.0);
            }
        }
        self.update_buffer = updates;
        if !joined.is_empty() {
            placements.retain(|(uid, slot), _| {
                !slot.is_layer() || joined.get(uid).is_none_or(|layers| layers.contains(slot))
            });
            self.retained_layers.extend(joined);
        }
    }

    /// Passes an agent's update to the state machines. The agent may have disconnected since.
    fn apply_update(&mut self, plan: &Plan, (uid, slot): (InstanceUid, Slot), update: &AgentUpdate) {
        self.note_arrival(plan, &update.placement);
        for (id, ((target, _), rollout)) in &mut self.running {
            let Some(assignment) = plan.assignment(*id).filter(|one| one.slot == slot) else { continue };
            let was_released = rollout.has(uid);
            if update.progressed {
                rollout.record_progress(uid, clock::now());
            }
            let is_target = |placement: &ConfigPlacement| {
                placement.assignment == Some(*id) && placement.revision == Some(*target)
            };
            let fault = update.fault.as_deref().filter(|placement| is_target(placement));
            let is_immediate = assignment.has_implicit_grants();
            if is_immediate && !rollout.has(uid) && (fault.is_some() || is_target(&update.placement)) {
                rollout.release(uid, &late_joiner_grant(*target, update.was_healthy));
            }
            if let Some(fault) = fault {
                rollout.update_status(uid, ApplyStatus::Failed, update.healthy);
                self.faults.insert((uid, slot), fault.reason.clone());
            } else if update.placement.assignment != Some(*id) || update.placement.is_withheld() {
                rollout.forget(uid);
            } else if let Some(apply_status) = update.apply_status.filter(|_| is_target(&update.placement)) {
                // Progress with another revision is irrelevant to this one.
                rollout.update_status(uid, apply_status, update.healthy);
                rollout.set_assumed(uid, update.placement.is_assumed(apply_status));
            }
            if rollout.has(uid) != was_released {
                self.former.remove(id);
            }
        }
    }

    /// Persists placements, keeping those that fail for a retry. Transient states are delayed briefly: most agents
    /// respond to an offer immediately, so only the result is written.
    async fn persist_placements(&mut self, placements: &mut PendingPlacements) {
        if let Err(error) = self.configs.rejections.flush(&self.store, &self.configs.peers).await {
            tracing::debug!(error = %error_chain(&error), "cannot store rejected offers");
        }
        let retained: Vec<_> = self.retained_layers.clone().into_iter().collect();
        for chunk in retained.chunks(WRITE_CHUNK) {
            if let Err(error) = self.store.retain_layers(chunk.to_vec()).await {
                return tracing::debug!(error = %error_chain(&error), "cannot delete former layers");
            }
            self.hub.changed(chunk.iter().map(|(uid, _)| *uid));
        }
        self.retained_layers = HashMap::new();
        let is_transient = |placement: &ConfigPlacement| {
            matches!(placement.state, ConfigState::Offered | ConfigState::Applying)
                && placement.reason.is_empty()
        };
        let is_due = |(placement, since): &(ConfigPlacement, Instant)| {
            !is_transient(placement) || since.elapsed() >= TRANSIENT_WRITE_DELAY
        };
        let due = placements.iter().filter(|(_, waiting)| is_due(waiting));
        let mut due: Vec<_> = due.map(|(key, _)| *key).collect();
        // Each chunk then touches its own part of the index, instead of all of it.
        due.sort_unstable_by_key(|(uid, _)| *uid);
        for chunk in due.chunks(WRITE_CHUNK) {
            let rows: Vec<_> = chunk.iter().map(|key| (key.0, key.1, placements[key].0.clone())).collect();
            let written = match self.record_failures(&rows).await {
                Ok(()) => self.store.put_slot_placements(rows).await,
                Err(error) => Err(error),
            };
            if let Err(error) = written {
                tracing::debug!(error = %error_chain(&error), "configuration state updates are delayed");
                return;
            }
            chunk.iter().for_each(|key| drop(placements.remove(key)));
            self.hub.changed(chunk.iter().map(|(uid, ..)| *uid));
        }
    }

    /// Records when agents began to fail. Failures from before startup are identified from the store.
    async fn record_failures(
        &self,
        chunk: &[(InstanceUid, Slot, ConfigPlacement)],
    ) -> Result<(), StoreError> {
        let failures = &self.configs.failures;
        let configs = || chunk.iter().filter(|(_, slot, _)| *slot == Slot::Config);
        let is_new = |(uid, _, placement): &&(_, _, ConfigPlacement)| {
            placement.state == ConfigState::Failed && !failures.contains(*uid)
        };
        let new: Vec<_> = configs().filter(is_new).map(|(uid, ..)| *uid).collect();
        let stored = match new.is_empty() {
            true => HashMap::new(),
            false => self.store.agent_placements(new).await?,
        };
        let now = clock::now();
        configs().for_each(|(uid, _, placement)| failures.record(*uid, placement, stored.get(uid), now));
        Ok(())
    }

    /// Advances every rollout by one step.
    async fn step_all(&mut self) -> Result<(), StoreError> {
        self.store_baselines().await?;
        self.reopen_all().await?;
        let (plan, recovery) = (self.configs.plan(), self.configs.recovery());
        for assignment in plan.in_progress() {
            match assignment.state {
                _ if recovery.is_frozen(assignment) => {}
                AssignmentState::Rolling => self.step(assignment.id).await?,
                AssignmentState::RollingBack => self.finish_rollback(assignment.id).await?,
                AssignmentState::Clearing if self.is_synced(assignment) => self.clear(assignment).await?,
                _ => {}
            }
        }
        self.faults.clear();
        Ok(())
    }

    /// Advances one rollout by one step, from the current plan and under the change lock.
    async fn step(&mut self, id: AssignmentId) -> Result<(), StoreError> {
        let configs = self.configs.clone();
        let _changing = configs.change_lock.lock().await;
        let plan = configs.plan();
        let Some(assignment) = plan.assignment(id).filter(|one| one.state == AssignmentState::Rolling) else {
            return Ok(());
        };
        // An operator may have started another rollout since the state machine was created.
        let is_current =
            |(target, started)| assignment.target == Some(target) && assignment.rollout_started == started;
        let Some(((target, _), rollout)) = self.running.get_mut(&id).filter(|(key, _)| is_current(*key))
        else {
            return Ok(());
        };
        let (target, now) = (*target, clock::now());
        rollout.configure(assignment);
        if rollout.waits(now) {
            return Ok(());
        }
        // Refresh observations before deciding, since an agent may have just disconnected.
        self.poll_agents();
        let Some(failed) = self.running.get_mut(&id).map(|(_, rollout)| rollout.evaluate(now)) else {
            return Ok(());
        };
        let (change, drains) = self.decide(&plan, (assignment, target), now).await?;
        let unchanged = || AssignmentChange::of(Assignment { updated_at: now, ..assignment.clone() });
        let Some(mut change) = change.or_else(|| (!failed.is_empty()).then(unchanged)) else { return Ok(()) };
        if let Some((_, rollout)) = self.running.get(&id) {
            let recorded = &mut change.assignment.record_mut().coverage;
            *recorded = Coverage { validation: recorded.validation, ..rollout.status(now).coverage };
            change.assignment.rollout_strategy.review = Some(rollout.review());
        }
        self.commit_change(&plan, AssignmentChange { failed: failed.clone(), ..change }).await?;
        if let Some((_, rollout)) = self.running.get_mut(&id) {
            failed.into_iter().for_each(|(uid, kind)| rollout.record(uid, kind));
            if drains {
                rollout.drain();
            }
        }
        Ok(())
    }

    /// The change that a rollout's next step makes, and whether it releases every candidate.
    async fn decide(
        &mut self,
        plan: &Plan,
        (assignment, target): (&Assignment, RevisionId),
        now: RunningTime,
    ) -> Result<(Option<AssignmentChange>, bool), StoreError> {
        let Some((_, rollout)) = self.running.get(&assignment.id) else { return Ok((None, false)) };
        match rollout.step(now, 1) {
            Step::Wait(_) => return Ok((None, false)),
            Step::Stop(fault) => return Ok((Some(self.stop(plan, assignment, fault, now).await?), false)),
            // A failure on the known agents is enough to stop, but proceeding requires all servers to be in sync.
            _ if !self.is_synced(assignment) => return Ok((None, false)),
            _ if self.may_have_lost_stage(assignment).await? => return Ok((None, false)),
            Step::Release(_) | Step::AskApproval | Step::Finish => {}
        }
        let candidates = self.candidates(assignment, target).await;
        let Some(candidates) = self.order_candidates(plan, assignment, candidates, now) else {
            return Ok((None, false));
        };
        let count = candidates.len();
        if self.awaits_reconnects(assignment, count as u64).await? {
            return Ok((None, false));
        }
        let (step, fleet, mut validated) =
            (rollout.step(now, count as u64), rollout.fleet_size(count as u64), 0);
        if matches!(step, Step::Release(_)) {
            match self.validation(assignment, &candidates) {
                validation::Outcome::Pending => return Ok((None, false)),
                validation::Outcome::Passed(agents) => validated = agents,
                validation::Outcome::Rejected(fault) => {
                    return Ok((Some(self.stop(plan, assignment, fault, now).await?), false));
                }
            }
        }
        let asks_approval = step == Step::AskApproval;
        let change = match step {
            Step::Stop(fault) => Some(self.stop(plan, assignment, fault, now).await?),
            Step::AskApproval => {
                let approval = ApprovalState::Pending;
                Some(AssignmentChange::of(Assignment { approval, updated_at: now, ..assignment.clone() }))
            }
            Step::Release(size) => self.release(plan, (assignment, target), candidates, size, now).await?,
            Step::Wait(_) => None,
            // A pending canary stage prevents the rollout from finishing, even if no agent is connected.
            Step::Finish if assignment.next_canary().is_some() => {
                self.release(plan, (assignment, target), candidates, 0, now).await?
            }
            Step::Finish => self.end(plan, (assignment, target), now).await?,
        };
        let Some(mut change) = change else { return Ok((None, false)) };
        let lacks_canary =
            change.assignment.pause.as_ref().is_some_and(|fault| fault.kind == FaultKind::NoCanary);
        if asks_approval || lacks_canary {
            change.event = steps::event(plan, &change.assignment);
        }
        if !change.grant.is_empty() {
            let recorded = change.assignment.record_mut();
            recorded.fleet = fleet;
            recorded.coverage.validation += validated;
        }
        let drains = count > 0 && change.grant.len() == count;
        Ok((Some(change), drains))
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
        let (mut next, version) = (plan.clone(), updated.version);
        next.apply(&change, updated);
        next.load_revisions(&self.store).await?;
        let is_reordered = next.withdrawn != plan.withdrawn;
        let is_rolling =
            |plan: &Plan| plan.assignment(id).is_some_and(|one| one.state == AssignmentState::Rolling);
        let is_stage = is_rolling(plan) && is_rolling(&next) && !is_reordered;
        self.configs.install_plan(next);
        self.configs.peers.publish(if is_stage { Notice::Stage(id, version) } else { Notice::Plan });
        self.hub.assignments_changed([id]);
        match change.settle || change.revert {
            _ if is_reordered => Configs::decide_all(&self.server).await,
            true => Configs::refresh_all(&self.server, id).await,
            false => {
                let granted = change.grant.iter().filter_map(|(uid, _)| self.server.agents().get(*uid));
                Configs::refresh_some(&self.server, granted.collect(), id).await;
            }
        }
        Ok(())
    }
}
