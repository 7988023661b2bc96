//! The task behind rollouts. It hears which agents have news, writes down what was decided about them, and lets the
//! pure machine of each rollout say what comes next. A batch is durable before its offers leave: after a crash the
//! same agents are offered the same revision, and nobody else.

mod candidates;
mod compare;
mod coverage;
mod departures;
mod meet;
mod release;
mod rollback;
mod sequence;
mod steps;
mod timeline;
mod validation;
mod watch;

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use model::assignment::rollout::Coverage;
use model::assignment::strategy::Record;
use model::assignment::{ApprovalState, FaultKind, Rollout, Standing, Step};
use model::{Assignment, AssignmentId, AssignmentState, ConfigState, Place, RevisionId, Slot, UnixMillis};
use opamp_proto::InstanceUid;
use opamp_server::Server;
use server_base::clock;
use server_base::events::Hub;
use steps::{entry, finish, in_words};
use store::assignments::RolloutSample;
use store::{AssignmentChange, Store, StoreError};

use super::live::met;
use super::{AllNews, Configs, News, Plan};
use crate::opamp::Endpoint;

pub(crate) use release::{Prepare, Prepared};

/// News are collected for so long.
const COLLECT: Duration = Duration::from_millis(200);
/// Rollouts are looked at at least so often: silence is no news.
const LOOK: Duration = Duration::from_secs(2);
/// The same while one is under way, and how often its agents are polled.
const WATCH: Duration = Duration::from_secs(1);
/// The same with other servers, whose news must be fetched.
const SYNC: Duration = Duration::from_millis(300);
/// How long a state that passes by itself may wait for what comes after it.
const PASSING: Duration = Duration::from_secs(1);
/// Agents written in one go.
const WRITE_CHUNK: usize = 4000;

/// What is to be written about agents, and since when.
type Places = HashMap<(InstanceUid, Slot), (Place, Instant)>;

/// Whether an agent counts as having applied a revision only because it reports no status.
fn is_assumed(standing: Standing, place: &Place) -> bool {
    standing == Standing::Applied && place.state == ConfigState::Offered
}

/// What an assignment's current rollout has stored about itself.
fn record(assignment: &mut Assignment) -> &mut Record {
    let new = Record { started: assignment.rollout_started, ..Record::default() };
    let record = Record::of(assignment).unwrap_or(new);
    assignment.rollout_strategy.record.insert(record)
}

/// The task.
#[derive(Debug)]
pub(crate) struct Rollouts {
    pub(crate) configs: Arc<Configs>,
    pub(crate) server: Server<Endpoint>,
    pub(crate) store: Store,
    pub(crate) hub: Arc<Hub>,
    /// The machine of each rollout under way, with the target and start that it was made for.
    running: HashMap<AssignmentId, ((RevisionId, UnixMillis), Rollout)>,
    departures: HashMap<AssignmentId, departures::Departures>,
    validations: validation::Validations,
    /// The last sample of each rollout's chart.
    sampled: HashMap<AssignmentId, RolloutSample>,
    /// What agents said when they could not apply something, until the next step was taken.
    faults: HashMap<(InstanceUid, Slot), String>,
    /// A table for news, empty.
    heard: AllNews,
    /// Agents whose effective configuration is to be compared with what they were given.
    comparing: VecDeque<InstanceUid>,
    /// Before this, agents may not have been able to answer: this server began to lead, or another one left or joined.
    started: UnixMillis,
    /// When it was looked last who is there.
    looked: Instant,
    /// How long agents that left are waited for.
    absence: Option<Duration>,
    /// The plan that every server had applied when they last reported; `None` if one did not answer.
    synced: Option<Arc<Plan>>,
}

impl Rollouts {
    /// A task that has not begun.
    pub(crate) fn new(
        configs: Arc<Configs>,
        server: Server<Endpoint>,
        store: Store,
        hub: Arc<Hub>,
        absence: Option<Duration>,
    ) -> Self {
        Self {
            configs,
            server,
            store,
            hub,
            running: HashMap::new(),
            departures: HashMap::new(),
            validations: HashMap::new(),
            sampled: HashMap::new(),
            faults: HashMap::new(),
            heard: AllNews::new(),
            comparing: VecDeque::new(),
            started: clock::now(),
            looked: Instant::now(),
            absence,
            synced: None,
        }
    }

    /// Runs for good.
    pub(crate) async fn run(mut self) {
        let mut places = Places::new();
        loop {
            let look = if self.running.is_empty() { LOOK } else { WATCH };
            let look = if places.is_empty() { look } else { PASSING / 2 };
            let has_peers = !self.configs.peers.cluster.peers().is_empty();
            let wait =
                tokio::time::timeout(if has_peers { SYNC } else { look }, self.configs.wake.notified());
            let _ = wait.await;
            tokio::time::sleep(COLLECT).await;
            if !self.configs.leading.load(Ordering::Acquire) {
                self.started = clock::now();
                self.record(&mut places).await;
                continue;
            }
            // First the machines, so that nothing is heard that nobody listens to.
            if let Err(error) = self.meet_all().await {
                tracing::warn!(
                    error = &error as &dyn std::error::Error,
                    "rollouts are waiting for the database"
                );
                continue;
            }
            self.record(&mut places).await;
            if let Err(error) = self.turn().await {
                // The next turn tries again. A commit whose answer was lost shows up in the reloaded plan.
                self.configs.peers.doubt.notify_one();
                tracing::warn!(
                    error = &error as &dyn std::error::Error,
                    "rollouts are waiting for the database"
                );
            }
            self.publish().await;
        }
    }

    /// The part of a turn that every server does for its own agents.
    async fn record(&mut self, places: &mut Places) {
        if let Err(error) = self.configs.flush_baselines(&self.server).await {
            tracing::warn!(
                error = &error as &dyn std::error::Error,
                "offers to OpAMP Bridges are waiting for the database"
            );
        }
        self.hear_all(places);
        self.write_down(places).await;
        self.configs.decide_damped(&self.server);
        self.compare_some().await;
        if self.looked.elapsed() >= WATCH {
            self.look_around();
        }
    }

    /// Whether the agents on all servers are known as of this version of an assignment.
    fn is_synced(&self, assignment: &Assignment) -> bool {
        let synced = self.synced.as_ref().and_then(|plan| plan.assignment(assignment.id));
        synced.is_some_and(|synced| synced.version == assignment.version)
    }

    /// Takes over what is new. The table is used again while there are news: to make one for a whole fleet in each turn
    /// costs more than what is done with it.
    fn hear_all(&mut self, places: &mut Places) {
        let mut news = std::mem::take(&mut self.heard);
        std::mem::swap(&mut news, &mut *self.configs.news());
        if news.is_empty() {
            return;
        }
        let plan = self.configs.plan();
        for (key, news) in news.drain() {
            self.hear(&plan, key, &news);
            match places.entry(key) {
                Entry::Occupied(mut known) => known.get_mut().0 = news.place,
                Entry::Vacant(free) => drop(free.insert((news.place, Instant::now()))),
            }
            if news.reports_anew {
                self.comparing.push_back(key.0);
            }
        }
        self.heard = news;
    }

    /// Tells the machines what is new about an agent, which may be gone by now.
    fn hear(&mut self, plan: &Plan, (uid, slot): (InstanceUid, Slot), news: &News) {
        for (id, ((target, _), rollout)) in &mut self.running {
            let Some(assignment) = plan.assignment(*id).filter(|one| one.slot == slot) else { continue };
            if news.progressed {
                rollout.progressed(uid, clock::now());
            }
            let is_its = |place: &Place| place.assignment == Some(*id) && place.revision == Some(*target);
            let fault = news.fault.as_deref().filter(|place| is_its(place));
            let is_at_once = assignment.settled == Some(*target);
            if is_at_once && !rollout.has(uid) && (fault.is_some() || is_its(&news.place)) {
                rollout.release(uid, &met(*target, news.was_healthy));
            }
            if let Some(fault) = fault {
                rollout.hear(uid, Standing::Failed, news.healthy);
                self.faults.insert((uid, slot), fault.reason.clone());
            } else if news.place.assignment != Some(*id) {
                rollout.forget(uid);
            } else if let Some(standing) = news.standing.filter(|_| is_its(&news.place)) {
                // How it stood with another revision says nothing about this one.
                rollout.hear(uid, standing, news.healthy);
                rollout.assume(uid, is_assumed(standing, &news.place));
            }
        }
    }

    /// Writes what was decided; what the store does not take waits. So does for a moment what will be something else in
    /// the next: most agents answer an offer at once, and then only their answer is written.
    async fn write_down(&self, places: &mut Places) {
        if let Err(error) = self.configs.rejections.flush(&self.store, &self.configs.peers).await {
            tracing::debug!(error = &error as &dyn std::error::Error, "cannot store rejected offers");
        }
        let is_passing = |place: &Place| {
            matches!(place.state, ConfigState::Offered | ConfigState::Applying) && place.reason.is_empty()
        };
        let is_due = |(place, since): &(Place, Instant)| !is_passing(place) || since.elapsed() >= PASSING;
        let due = places.iter().filter(|(_, waiting)| is_due(waiting));
        let due: Vec<_> = due.map(|((uid, slot), (place, _))| (*uid, *slot, place.clone())).collect();
        for chunk in due.chunks(WRITE_CHUNK) {
            let written = match self.note_failures(chunk).await {
                Ok(()) => self.store.place_slots(chunk.to_vec()).await,
                Err(error) => Err(error),
            };
            if let Err(error) = written {
                tracing::debug!(
                    error = &error as &dyn std::error::Error,
                    "configuration state updates are delayed"
                );
                return;
            }
            chunk.iter().for_each(|(uid, slot, _)| drop(places.remove(&(*uid, *slot))));
            self.hub.changed(chunk.iter().map(|(uid, ..)| *uid));
        }
    }

    /// Remembers who fails since when. What failed before this start is looked up.
    async fn note_failures(&self, chunk: &[(InstanceUid, Slot, Place)]) -> Result<(), StoreError> {
        let failures = &self.configs.failures;
        let configs = || chunk.iter().filter(|(_, slot, _)| *slot == Slot::Config);
        let is_new =
            |(uid, _, place): &&(_, _, Place)| place.state == ConfigState::Failed && !failures.knows(*uid);
        let new: Vec<_> = configs().filter(is_new).map(|(uid, ..)| *uid).collect();
        let stood = match new.is_empty() {
            true => HashMap::new(),
            false => self.store.agent_places(new).await?,
        };
        let now = clock::now();
        configs().for_each(|(uid, _, place)| failures.note(*uid, place, stood.get(uid), now));
        Ok(())
    }

    /// Lets every rollout take its next step.
    async fn turn(&mut self) -> Result<(), StoreError> {
        let plan = self.configs.plan();
        for assignment in plan.assignments() {
            match assignment.state {
                AssignmentState::Rolling => self.step(assignment.id).await?,
                AssignmentState::RollingBack => self.finish_rollback(assignment.id).await?,
                AssignmentState::Clearing if self.is_synced(assignment) => self.clear(assignment).await?,
                _ => {}
            }
        }
        self.faults.clear();
        Ok(())
    }

    /// One step of one rollout. The change is made from what the plan says now, under the lock of all changes.
    async fn step(&mut self, id: AssignmentId) -> Result<(), StoreError> {
        let configs = self.configs.clone();
        let _changing = configs.changing.lock().await;
        let plan = configs.plan();
        let Some(assignment) = plan.assignment(id).filter(|one| one.state == AssignmentState::Rolling) else {
            return Ok(());
        };
        // An operator may have started another rollout since the machine was made.
        let is_current =
            |(target, started)| assignment.target == Some(target) && assignment.rollout_started == started;
        let Some(((target, _), rollout)) = self.running.get_mut(&id).filter(|(key, _)| is_current(*key))
        else {
            return Ok(());
        };
        let (target, now) = (*target, clock::now());
        rollout.configure(assignment);
        if rollout.evaluate(now).is_empty() && matches!(rollout.step(now, 1), Step::Wait(_)) {
            return Ok(());
        }
        // Nothing is decided on old observations: an agent may have left a moment ago.
        self.look_around();
        let Some(failed) = self.running.get_mut(&id).map(|(_, rollout)| rollout.evaluate(now)) else {
            return Ok(());
        };
        let (change, drains) = self.decide(&plan, (assignment, target), now).await?;
        let unchanged = || AssignmentChange::of(Assignment { updated_at: now, ..assignment.clone() });
        let Some(mut change) = change.or_else(|| (!failed.is_empty()).then(unchanged)) else { return Ok(()) };
        if let Some((_, rollout)) = self.running.get(&id) {
            let noted = &mut record(&mut change.assignment).coverage;
            *noted = Coverage { validation: noted.validation, ..rollout.status(now).coverage };
        }
        self.carry_out(&plan, AssignmentChange { failed: failed.clone(), ..change }).await?;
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
        now: UnixMillis,
    ) -> Result<(Option<AssignmentChange>, bool), StoreError> {
        let Some((_, rollout)) = self.running.get(&assignment.id) else { return Ok((None, false)) };
        match rollout.step(now, 1) {
            Step::Wait(_) => return Ok((None, false)),
            Step::Stop(fault) => return Ok((Some(self.stop(plan, assignment, fault, now).await?), false)),
            // A failure on the known agents is reason enough to stop, but going on needs all of them.
            _ if !self.is_synced(assignment) => return Ok((None, false)),
            Step::Release(_) | Step::AskApproval | Step::Finish => {}
        }
        let candidates = self.candidates(assignment, target).await;
        let Some(candidates) = self.sequence(plan, assignment, candidates, now) else {
            return Ok((None, false));
        };
        let count = candidates.len();
        if self.awaits_reconnects(assignment, count as u64).await? {
            return Ok((None, false));
        }
        let (step, fleet, mut validated) = (rollout.step(now, count as u64), rollout.fleet(count as u64), 0);
        if matches!(step, Step::Release(_)) {
            match self.validation(assignment, &candidates) {
                validation::Outcome::Pending => return Ok((None, false)),
                validation::Outcome::Passed(agents) => validated = agents,
                validation::Outcome::Rejected(fault) => {
                    return Ok((Some(self.stop(plan, assignment, fault, now).await?), false));
                }
            }
        }
        let change = match step {
            Step::Stop(fault) => Some(self.stop(plan, assignment, fault, now).await?),
            Step::AskApproval => {
                let approval = ApprovalState::Pending;
                Some(AssignmentChange::of(Assignment { approval, updated_at: now, ..assignment.clone() }))
            }
            Step::Release(size) => self.release(plan, (assignment, target), candidates, size, now).await?,
            // Without a canary nothing is settled, even if nobody is connected.
            _ if release::canary(assignment).is_some() => {
                self.release(plan, (assignment, target), candidates, 0, now).await?
            }
            _ => Some(finish(assignment, target, now)),
        };
        let Some(mut change) = change else { return Ok((None, false)) };
        if change.assignment.pause.as_ref().is_some_and(|fault| fault.kind == FaultKind::NoCanary) {
            change.event = steps::event(plan, &change.assignment);
        }
        if !change.grant.is_empty() {
            let noted = record(&mut change.assignment);
            (noted.fleet, noted.coverage.validation) = (fleet, noted.coverage.validation + validated);
        }
        let drains = count > 0 && change.grant.len() == count;
        Ok((Some(change), drains))
    }

    /// Writes a change, takes it into the plan, and tells the agents that it is about.
    async fn carry_out(&self, plan: &Plan, change: AssignmentChange) -> Result<(), StoreError> {
        let id = change.assignment.id;
        let entry = entry(plan, &change);
        let Some(now) = self.store.change_assignment(change.clone(), entry).await? else {
            self.configs.peers.doubt.notify_one();
            return Ok(());
        };
        tracing::info!(
            assignment = id.0,
            state = %now.state,
            released = change.grant.len(),
            "assignment {id}: {}", in_words(&change)
        );
        let mut next = plan.clone();
        next.apply(&change, now);
        next.learn(&self.store).await?;
        let is_reordered = next.withdrawn != plan.withdrawn;
        self.configs.set_plan(next);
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
