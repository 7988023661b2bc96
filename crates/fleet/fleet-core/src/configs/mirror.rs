//! The leader's copy of the agents on other servers, for assignments in progress. Before each iteration, the rollout
//! task polls every server, which first applies the current plan and then replies with its changes. So no stage is
//! picked from sessions that have not seen the previous one.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use fleet_model::assignment::ApplyStatus;
use fleet_model::{Assignment, AssignmentState, Slot};
use model::{AssignmentId, RunningTime};
use opamp_proto::InstanceUid;
use opamp_server::Server;
use serde::{Deserialize, Serialize};
use server_base::cluster::Member;
use server_base::events::{EventId, HubEvent};
use server_base::{clock, lock};

use super::live::live_agents;
use super::observed::Observed;
use super::{AgentUpdate, AgentUpdates, Configs, FailureGroup, Plan};
use crate::opamp::{Endpoint, LiveAgent};
use crate::peers::{TIMEOUT, Uid, route};

/// Maximum number of failure groups that a server reports.
const MAX_FAILURE_GROUPS: usize = 10;

type Agents = HashMap<(AssignmentId, InstanceUid), Observed>;

/// An assignment's agent that disconnected gracefully, and when.
pub(crate) type Departure = (AssignmentId, Uid, RunningTime);

/// A server's reply to the leader. The request carries the sequence number of the last reply that the leader received.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct SyncReply {
    sequence: u64,
    /// Whether `changed` is a full snapshot, because the leader missed a reply.
    is_full: bool,
    changed: Vec<(AssignmentId, Uid, Option<Observed>)>,
    #[serde(rename = "news")]
    updates: Vec<(Uid, Slot, AgentUpdate)>,
    #[serde(default)]
    departures: Vec<Departure>,
    /// The agents that consoles should fetch again; `None` for all.
    touched: Option<Vec<Uid>>,
    failures: Vec<(String, u64, Uid)>,
}

/// Leader state: the mirrored servers, by epoch.
#[derive(Debug, Default)]
pub(crate) struct Mirror(RwLock<HashMap<u64, RemoteServer>>);

#[derive(Debug, Default)]
struct RemoteServer {
    sequence: u64,
    agents: Agents,
    failures: Vec<FailureGroup>,
    is_unreachable: bool,
}

/// Follower state: changes waiting to be sent to the leader.
#[derive(Debug, Default)]
pub(crate) struct Relay {
    pub(crate) updates: Mutex<AgentUpdates>,
    /// Buffered until the rollout task collects them. Also used on the leader.
    pub(crate) departures: Mutex<Vec<Departure>>,
    sent: Mutex<SentState>,
}

#[derive(Debug, Default)]
struct SentState {
    sequence: u64,
    agents: Agents,
    /// The plan of the last reply.
    plan: Option<Arc<Plan>>,
    /// Agents that owe a response. The session gives up on one without a report.
    awaited: HashSet<InstanceUid>,
    /// The hub collects changes only while it has a listener.
    events: Option<(tokio::sync::watch::Receiver<u64>, EventId)>,
}

/// Result of one sync round.
#[derive(Debug, Default)]
pub(crate) struct SyncResult {
    /// Whether every server responded.
    pub(crate) is_complete: bool,
    /// Whether a server has left or joined. Agents are then moving between servers.
    pub(crate) members_changed: bool,
    pub(crate) updates: Vec<(InstanceUid, Slot, AgentUpdate)>,
    pub(crate) departures: Vec<Departure>,
}

impl Mirror {
    fn read(&self) -> std::sync::RwLockReadGuard<'_, HashMap<u64, RemoteServer>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn get(&self, id: AssignmentId, uid: InstanceUid) -> Option<Observed> {
        self.read()
            .values()
            .filter_map(|remote| remote.agents.get(&(id, uid)))
            .max_by_key(|observed| observed.since)
            .cloned()
    }

    pub(crate) fn for_each(&self, id: AssignmentId, mut visit: impl FnMut(InstanceUid, &Observed)) {
        let servers = self.read();
        let all = servers.values().flat_map(|remote| &remote.agents);
        all.filter(|((assignment_id, _), _)| *assignment_id == id)
            .for_each(|((_, uid), observed)| visit(*uid, observed));
    }
}

impl Relay {
    pub(super) fn clear(&self) {
        *lock(&self.updates) = AgentUpdates::new();
        *lock(&self.sent) = SentState::default();
    }
}

impl RemoteServer {
    fn apply(&mut self, reply: SyncReply, plan: &Plan, updates: &mut Vec<(InstanceUid, Slot, AgentUpdate)>) {
        self.sequence = reply.sequence;
        self.is_unreachable = false;
        let group =
            |(reason, agents, example): (_, _, Uid)| FailureGroup { reason, agents, example: example.0 };
        self.failures = reply.failures.into_iter().map(group).collect();
        updates.extend(reply.updates.into_iter().map(|(uid, slot, update)| (uid.0, slot, update)));
        if reply.is_full {
            self.agents.clear();
        }
        for (id, Uid(uid), observed) in reply.changed {
            // The missed reply may have carried updates.
            if reply.is_full
                && let Some((assignment, observed)) = plan.assignment(id).zip(observed.as_ref())
                && let Some(slot_status) = &observed.slot_status
            {
                updates.push((
                    uid,
                    assignment.slot,
                    AgentUpdate::of(slot_status, observed.healthy, false).with_fault(),
                ));
            }
            match observed {
                Some(observed) => self.agents.insert((id, uid), observed),
                None => self.agents.remove(&(id, uid)),
            };
        }
        if self.agents.is_empty() {
            self.agents.shrink_to_fit();
        }
    }
}

impl Configs {
    /// Updates the mirror. The caller holds the change lock.
    pub(crate) async fn sync(&self) -> SyncResult {
        let (peers, plan) = (self.peers.cluster.peers(), self.plan());
        let is_published = peers.is_empty() || self.peers.flush().await.is_ok();
        let call_peer = |peer: &Member| {
            let (peer, sequence) =
                (peer.clone(), self.mirror.read().get(&peer.epoch).map_or(0, |remote| remote.sequence));
            async move { self.peers.cluster.call::<SyncReply>(&peer, route::SYNC, &sequence, TIMEOUT).await }
        };
        let replies = futures_util::future::join_all(peers.iter().map(call_peer)).await;
        let mut servers = self.mirror.0.write().unwrap_or_else(PoisonError::into_inner);
        let known = servers.len();
        let mark_all = |agents: &Agents| agents.keys().for_each(|(_, uid)| self.changes.mark(*uid));
        let gone = servers.extract_if(|epoch, _| peers.iter().all(|peer| peer.epoch != *epoch));
        gone.for_each(|(_, remote)| mark_all(&remote.agents));
        let mut synced = SyncResult {
            is_complete: is_published,
            members_changed: servers.len() < known.max(peers.len()),
            updates: Vec::new(),
            departures: std::mem::take(&mut *lock(&self.relay.departures)),
        };
        for (peer, reply) in peers.iter().zip(replies) {
            let remote = servers.entry(peer.epoch).or_default();
            match reply {
                Ok(mut reply) => {
                    match reply.touched.take() {
                        Some(uids) => self.hub.changed(uids.into_iter().map(|uid| uid.0)),
                        None => self.hub.all_changed(),
                    }
                    synced.departures.append(&mut reply.departures);
                    if reply.is_full {
                        mark_all(&remote.agents);
                    }
                    reply.changed.iter().for_each(|(_, uid, _)| self.changes.mark(uid.0));
                    remote.apply(reply, &plan, &mut synced.updates);
                }
                Err(error) => {
                    synced.is_complete = false;
                    if !std::mem::replace(&mut remote.is_unreachable, true) {
                        tracing::warn!("{error}; rollouts wait until it answers or is evicted");
                    }
                }
            }
        }
        synced
    }

    /// Builds the reply to the leader. Visits only the agents that changed, unless the plan has.
    pub(crate) fn report(&self, server: &Server<Endpoint>, after: u64) -> SyncReply {
        let mut guard = lock(&self.relay.sent);
        let (sent, plan) = (&mut *guard, self.plan());
        let is_full = after == 0 || after != sent.sequence;
        sent.sequence += 1;
        // Take the updates first, so that the observations are not older than they are.
        let updates = std::mem::take(&mut *lock(&self.relay.updates));
        let is_same_plan = sent.plan.replace(plan.clone()).is_some_and(|known| Arc::ptr_eq(&known, &plan));
        let assignments: Vec<_> = plan.in_progress().collect();
        let (mut uids, mut changed) = (std::mem::take(&mut sent.awaited), Vec::new());
        if let Some(marked) = self.take_changes(false).filter(|_| is_same_plan && !is_full) {
            uids.extend(marked.into_iter().chain(updates.keys().map(|(uid, _)| *uid)));
        } else {
            let ended = sent
                .agents
                .extract_if(|(id, _), _| !plan.assignment(*id).is_some_and(Assignment::is_in_progress));
            changed.extend(ended.map(|((id, uid), _)| (id, Uid(uid), None)));
            uids.extend(sent.agents.keys().map(|(_, uid)| *uid));
            if !assignments.is_empty() {
                server.agents().for_each(|agent| uids.extend([agent.instance_uid()]));
            }
        }
        server.handler().counters.record_agent_checks(uids.len() * assignments.len());
        for assignment in assignments {
            let observe = |uid| self.observe_for_leader(&*server.agents().get(uid)?, &plan, assignment);
            for &uid in &uids {
                let (key, observed) = ((assignment.id, uid), observe(uid));
                let apply_status = observed.as_ref().and_then(Observed::apply_status);
                if matches!(apply_status, Some(ApplyStatus::Waiting | ApplyStatus::Unanswered)) {
                    sent.awaited.insert(uid);
                }
                if sent.agents.remove(&key) != observed || is_full && observed.is_some() {
                    changed.push((assignment.id, Uid(uid), observed.clone()));
                }
                sent.agents.extend(observed.map(|observed| (key, observed)));
            }
            if cfg!(debug_assertions) {
                // The full scan is the oracle: it must find nothing.
                let all = live_agents(server).into_iter().map(|agent| agent.instance_uid());
                all.filter(|uid| observe(*uid).as_ref() != sent.agents.get(&(assignment.id, *uid)))
                    .filter(|uid| !sent.awaited.contains(uid) && Arc::ptr_eq(&plan, &self.plan()))
                    .for_each(|uid| self.changes.expect_mark(uid));
            }
        }
        let updates = updates.into_iter().map(|((uid, slot), update)| (Uid(uid), slot, update)).collect();
        let groups = self.failures.groups(clock::now(), MAX_FAILURE_GROUPS).into_iter();
        let failures = groups.map(|group| (group.reason, group.agents, Uid(group.example))).collect();
        let touched = self.changed_agents(sent).filter(|_| !is_full);
        let departures = std::mem::take(&mut *lock(&self.relay.departures));
        SyncReply { sequence: sent.sequence, is_full, changed, updates, departures, touched, failures }
    }

    /// `None` if the assignment neither decides for the agent nor has released it.
    fn observe_for_leader(
        &self,
        agent: &LiveAgent,
        plan: &Plan,
        assignment: &Assignment,
    ) -> Option<Observed> {
        let mut observed = self.observe_local(agent, assignment.slot, true);
        let desired = observed.slot_status.as_ref().map(|slot_status| slot_status.desired);
        let is_granted = plan.grant(assignment.id, agent.instance_uid()).is_some();
        let has_target = desired.and_then(|it| it.revision()) == assignment.target;
        observed.is_collected = observed.is_collected.filter(|_| has_target || is_granted);
        (is_granted || desired.and_then(|it| it.assignment()) == Some(assignment.id)).then_some(observed)
    }

    fn changed_agents(&self, sent: &mut SentState) -> Option<Vec<Uid>> {
        let (_, position) = sent.events.get_or_insert_with(|| self.hub.subscribe());
        let mut touched = Some(Vec::new());
        while let Some(next) = self.hub.next(*position) {
            let (HubEvent::Agents(id, _)
            | HubEvent::Assignments(id, _)
            | HubEvent::Named(id, ..)
            | HubEvent::Reset(id)) = &next;
            *position = *id;
            match (&next, &mut touched) {
                (HubEvent::Agents(_, uids), Some(all)) => {
                    let uids = uids.iter().filter_map(|uid| InstanceUid::try_from_slice(uid.as_bytes()).ok());
                    all.extend(uids.map(Uid));
                }
                (HubEvent::Reset(_), _) => touched = None,
                _ => {}
            }
        }
        touched
    }

    /// Buffers an update for the leader while a rollout is running, or if the agent waits for one.
    pub(super) fn relay(&self, key: (InstanceUid, Slot), update: &AgentUpdate) {
        let is_rolling = |assignment: &Assignment| {
            assignment.state == AssignmentState::Rolling && assignment.slot == key.1
        };
        if self.is_leader.load(Ordering::Acquire) {
            return;
        }
        let plan = self.plan();
        if plan.in_progress().any(is_rolling) || self.awaited_assignment(&plan, &update.placement).is_some() {
            super::merge(&mut lock(&self.relay.updates), key, update.clone());
        }
    }

    /// The most frequent reasons for recent failures on all servers.
    pub fn failure_groups(&self) -> Vec<FailureGroup> {
        let mut groups = self.failures.groups(clock::now(), MAX_FAILURE_GROUPS);
        for other in self.mirror.read().values().flat_map(|remote| &remote.failures) {
            match groups.iter_mut().find(|group| group.reason == other.reason) {
                Some(group) => group.agents += other.agents,
                None => groups.push(other.clone()),
            }
        }
        groups.sort_by_key(|group| std::cmp::Reverse(group.agents));
        groups.truncate(MAX_FAILURE_GROUPS);
        groups
    }
}
