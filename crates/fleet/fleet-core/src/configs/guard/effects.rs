//! Holds an offer whose effects on an agent nobody confirmed, and looks at held agents again until they can go on.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use agent_config::effects::{Backlog, Effect, effects, lost_queues};
use agent_config::outline::Outline;
use fleet_model::assignment::{Desired, FaultKind, SlotContent};
use fleet_model::remote_config::{DRAIN_CAPABILITY, awaited_exporters};
use fleet_model::{Assignment, AssignmentState, Slot};
use fleet_store::outlines::Confirmed;
use model::RevisionId;
use opamp_proto::InstanceUid;
use opamp_proto::server::ConfigOffer;
use opamp_proto::wire::{
    AgentCapabilities as Bit, AgentRemoteConfig, CustomMessage, EffectiveConfig, Message as _,
};
use opamp_server::Server;
use store::StoreError;
use tokio::time::Instant;

use super::withheld::Unconfirmed;
use super::{Withheld, runs_nothing_remote, was_sent};
use crate::configs::ledger::{State, fingerprint};
use crate::configs::{ConfigTracker, Configs, Plan};
use crate::opamp::{Endpoint, LiveAgent};
use crate::peers::Uid;

const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
/// How long a reconnected agent keeps waiting for its queue without metrics. Two samples take up to two minutes.
const METRICS_GRACE: Duration = Duration::from_secs(150);
/// Maximum number of effective configurations held in memory at once.
const CHUNK_SIZE: usize = 500;

pub(super) fn offered_outline(plan: &Plan, tracker: &ConfigTracker) -> Option<Arc<Outline>> {
    tracker.stack.as_ref().map_or_else(|| plan.plain_outline(tracker.desired), |stack| stack.outline(plan))
}

/// Whether an automatic rollback has the effect by taking back what its revision brought.
fn is_undone(plan: &Plan, uid: InstanceUid, effect: &Effect) -> bool {
    let has = |id| match effect {
        Effect::LostLayer(name) => plan.revision(id).is_some_and(|loaded| loaded.config == *name),
        _ => plan.outline(id).is_some_and(|outline| effect.takes_from(&outline)),
    };
    let came_with_build = plan.reverted_pairs(uid).into_iter().any(|(package, revision)| match effect {
        Effect::InvalidMerge(_) | Effect::LostLayer(_) => false,
        Effect::UnknownConfig => true,
        Effect::LostQueue(_) => package.state == AssignmentState::RollingBack,
        // The configuration's own rollout, when one follows, has to confirm its losses.
        _ => has(revision) && plan.followers(package.slot).all(|(follower, _)| follower.target.is_none()),
    });
    if came_with_build {
        return true;
    }
    plan.assignments().iter().filter(|assignment| assignment.slot.is_config()).any(|assignment| {
        let Some(grant) = plan.grant(assignment.id, uid).filter(|grant| grant.reverted) else { return false };
        match effect {
            Effect::InvalidMerge(_) => false,
            // It is the revision, whose report was missed.
            Effect::UnknownConfig => true,
            // The revision may be what blocks the queue.
            Effect::LostQueue(_) => assignment.state == AssignmentState::RollingBack,
            // The agent may have had it before the revision.
            _ if grant.previous == SlotContent::Unknown && assignment.slot != Slot::Config => false,
            _ => has(grant.revision) && !grant.previous.revision().is_some_and(has),
        }
    })
}

/// Whether the agent is being rolled back because it stopped delivering, so that the revision is what blocks its queue.
fn is_reverted_for_delivery(plan: &Plan, uid: InstanceUid) -> bool {
    let reverting =
        plan.assignments().iter().filter(|assignment| assignment.state == AssignmentState::RollingBack);
    reverting
        .filter_map(|assignment| plan.grant(assignment.id, uid))
        .any(|grant| grant.reverted && grant.failure == Some(FaultKind::Telemetry))
}

/// Whether an operator confirmed the effect for this agent, or for a revision that it gets.
fn is_confirmed(
    state: &State,
    plan: &Plan,
    uid: InstanceUid,
    tracker: &ConfigTracker,
    effect: &Effect,
) -> bool {
    if state.is_confirmed(Confirmed::Agent(uid), Some(effect)) {
        return true;
    }
    let covers = |desired: Desired, revision| {
        let assignment = desired.assignment().and_then(|id| plan.assignment(id));
        assignment.is_some_and(|assignment| is_confirmed_by_rollout(state, assignment, revision, effect))
    };
    match &tracker.stack {
        Some(stack) => stack.parts.iter().any(|part| covers(part.desired, part.revision)),
        None => covers(tracker.desired, tracker.desired.revision()),
    }
}

fn is_confirmed_by_rollout(
    state: &State,
    assignment: &Assignment,
    revision: Option<RevisionId>,
    effect: &Effect,
) -> bool {
    let Some(revision) = revision.or(assignment.goal()) else { return false };
    let subject = Confirmed::Rollout(assignment.id, revision);
    let is_changing = assignment.target == Some(revision) || assignment.state == AssignmentState::Clearing;
    match effect {
        Effect::InvalidMerge(_) => false,
        // A person has rolled out what it is to run instead.
        Effect::UnknownConfig => is_changing,
        // A later outage is another loss.
        Effect::LostQueue(_) => is_changing && state.is_confirmed(subject, Some(effect)),
        _ => state.is_confirmed(subject, Some(effect)) || (is_changing && state.is_confirmed(subject, None)),
    }
}

impl Configs {
    /// Records the outline of an offer that the agent has applied.
    pub(super) fn record_applied(&self, agent: &LiveAgent, plan: &Plan, tracker: &mut ConfigTracker) {
        if tracker.unanswered.as_ref().is_some_and(|(offer, _)| tracker.has_answered(offer.hash()))
            && let Some((offer, outline)) = tracker.unanswered.take()
            && tracker.offer.as_ref() != Some(&offer)
            && tracker.has_applied(offer.hash())
        {
            tracker.recorded = None;
            self.ledger.lock().record(agent.instance_uid(), outline);
        }
        if tracker.bridge.is_some() {
            return;
        }
        let Some(offer) = &tracker.offer else { return };
        let fingerprint = fingerprint(offer.hash());
        if tracker.recorded != fingerprint
            && tracker.has_applied(offer.hash())
            && let Some(outline) = offered_outline(plan, tracker)
        {
            tracker.recorded = fingerprint;
            let is_baseline = matches!(tracker.effective_desired(), Desired::Clear(_));
            self.ledger.lock().record(agent.instance_uid(), outline);
            if is_baseline && self.recovery().lost_at.is_some() {
                // A rollback may have returned it to a configuration that the database has lost.
                let files = AgentRemoteConfig::decode(offer.encode()).unwrap_or_default().config;
                let running = Outline::of_wire(&files.unwrap_or_default());
                self.ledger.lock().correct(agent.instance_uid(), running);
            }
        }
    }

    /// An agent that disconnects without an answer may return with its offer, so what that adds is protected too.
    pub(crate) fn record_unanswered(&self, agent: &LiveAgent) {
        let unanswered =
            agent.data().config_tracker().as_ref().and_then(|tracker| tracker.unanswered.clone());
        let Some((_, offered)) = unanswered else { return };
        let uid = agent.instance_uid();
        let mut state = self.ledger.lock();
        let adds =
            |old: Arc<Outline>| effects(&old, &offered).is_empty() && !effects(&offered, &old).is_empty();
        if state.queues(uid).is_empty() && state.outline(uid).is_some_and(adds) {
            state.record(uid, offered);
        }
    }

    /// Fails if the offer has an effect on the agent that is not confirmed. An offer that has left is not taken back.
    pub(super) fn check_effects(
        &self,
        agent: &LiveAgent,
        plan: &Plan,
        tracker: &ConfigTracker,
        offer: &ConfigOffer,
    ) -> Result<(), Withheld> {
        let has_no_hash = runs_nothing_remote(agent);
        let (is_sent, capabilities) =
            agent.read(|session| (was_sent(session, offer), session.capabilities()));
        if is_sent {
            return self.check_deferral(agent, plan, tracker, offer);
        }
        if !capabilities.has(Bit::AcceptsRemoteConfig) {
            return Ok(());
        }
        let Some(next) = offered_outline(plan, tracker) else { return Ok(()) };
        let uid = agent.instance_uid();
        let backlogs = match agent.data().deferral() {
            // The supervisor guards its queues. Without this offer, it would go on to apply the one that it replaces.
            Some(_) => Some(Vec::new()),
            None => self.telemetry.backlogs_of(uid),
        };
        let may_run = has_no_hash && self.may_run_remote(agent);
        // After a known loss, `recovery` compares the agents.
        let has_other_config = !has_no_hash
            && self.recovery().frozen_since.is_none()
            && agent.read(|session| session.config_hash().is_some_and(|hash| tracker.has_applied(hash)));
        let mut state = self.ledger.lock();
        let has_no_pipelines = state.effective.get(&uid).is_some_and(|effective| !effective.has_pipelines());
        let has_nothing_to_lose = has_no_hash && (!may_run || has_no_pipelines);
        let current =
            if has_nothing_to_lose { Arc::default() } else { state.outline(uid).unwrap_or_default() };
        let mut open = state.effects(&current, &next);
        open.extend(match backlogs {
            Some(backlogs) => lost_queues(&current, &next, &backlogs),
            None if agent.data().connected_for() < METRICS_GRACE => state.queues(uid),
            None => Vec::new(),
        });
        let should_have_offer =
            state.hashes_at_start.get(&uid).is_some_and(|stored| Some(*stored) == fingerprint(offer.hash()));
        if has_other_config && (should_have_offer || state.open(uid).contains(&Effect::UnknownConfig)) {
            open.push(Effect::UnknownConfig);
        }
        open.dedup();
        let is_open = |effect: &Effect| {
            let is_prevented =
                state.effective.get(&uid).is_some_and(|effective| effect.is_prevented(&current, effective));
            !is_prevented
                && !is_confirmed(&state, plan, uid, tracker, effect)
                && !is_undone(plan, uid, effect)
        };
        // A rollback excuses the loss of its revision's pipelines, but not of what a layer has added to them.
        if open.iter().any(|effect| matches!(effect, Effect::LostLayer(_)) && is_open(effect)) {
            let undone = open.iter().filter(|effect| is_undone(plan, uid, effect));
            let parts: Vec<_> = undone.flat_map(|effect| effect.parts(&current)).collect();
            open.extend(parts);
            open.sort_unstable();
        }
        open.retain(is_open);
        state.set_open(uid, open.clone());
        if open.is_empty() {
            if !capabilities.has(Bit::ReportsRemoteConfig) {
                state.record(uid, next);
            }
            return Ok(());
        }
        let needs_effective_config =
            has_no_hash || open.iter().any(|effect| effect.depends_on_local_files(&current));
        state.held.insert(uid, needs_effective_config);
        Err(Withheld::Held(Unconfirmed(open)))
    }

    /// Muster's supervisor checks the queues again just before it restarts. An offer that it defers is held like one that
    /// has not left, until the supervisor goes on or is told that the loss is confirmed.
    fn check_deferral(
        &self,
        agent: &LiveAgent,
        plan: &Plan,
        tracker: &ConfigTracker,
        offer: &ConfigOffer,
    ) -> Result<(), Withheld> {
        let uid = agent.instance_uid();
        let hash = offer.hash();
        let Some(status) = agent.data().deferral() else { return Ok(()) };
        if tracker.has_applied(hash) {
            return Ok(());
        }
        if agent.read(|session| session.config_hash() != Some(&hash[..]) || session.config_failed()) {
            return Ok(());
        }
        let mut state = self.ledger.lock();
        let mut open = Vec::new();
        if !is_reverted_for_delivery(plan, uid) {
            for exporter in awaited_exporters(&status) {
                let effect = Effect::LostQueue(exporter.to_owned());
                if !is_confirmed(&state, plan, uid, tracker, &effect) {
                    open.push(effect);
                }
            }
        }
        state.set_open(uid, open.clone());
        if !open.is_empty() {
            state.held.insert(uid, false);
            return Err(Withheld::Held(Unconfirmed(open)));
        }
        drop(state);
        let skip =
            CustomMessage { capability: DRAIN_CAPABILITY.into(), r#type: "skip".into(), data: hash.clone() };
        if agent.send_custom_message(&skip).is_err() {
            self.ledger.lock().held.insert(uid, false);
        }
        Ok(())
    }

    /// Stores the ledger, and runs the guard again for held agents: a queue may have drained, or another server may have
    /// stored a confirmation.
    pub(crate) async fn review_holds(&self, server: &Server<Endpoint>) {
        if let Err(error) = self.ledger.flush(&self.store, &self.peers).await {
            tracing::debug!(error = &error as &dyn std::error::Error, "cannot store what agents run");
        }
        if self.ledger.lock().reviewed.is_none_or(|at| at.elapsed() >= REVIEW_INTERVAL) {
            self.offer_to_held(server).await;
        }
    }

    pub(crate) async fn offer_to_held(&self, server: &Server<Endpoint>) {
        let held = self.ledger.lock().held.clone();
        let with_local_files = held.iter().filter(|(_, matters)| **matters).map(|(uid, _)| *uid).collect();
        let effective = self.effective_outlines(with_local_files).await.unwrap_or_default();
        {
            let mut state = self.ledger.lock();
            state.held.retain(|uid, _| !held.contains_key(uid));
            state.effective = effective;
            state.reviewed = Some(Instant::now());
        }
        if !held.is_empty() {
            let agents = held.keys().filter_map(|uid| server.agents().get(*uid)).collect();
            let configs = server.handler().configs.clone();
            server.visit(agents, move |agent| configs.offer_again(agent)).await;
        }
    }

    /// The outlines of agents' effective configurations, which include their local files.
    pub async fn effective_outlines(
        &self,
        uids: Vec<InstanceUid>,
    ) -> Result<HashMap<InstanceUid, Arc<Outline>>, StoreError> {
        let mut all = HashMap::new();
        for chunk in uids.chunks(CHUNK_SIZE) {
            let stored = self.store.effective_configs(chunk.to_vec()).await?;
            let parse = move || {
                let mut cache = HashMap::new();
                let outline = |bytes: &bytes::Bytes| {
                    let files = EffectiveConfig::decode(bytes.clone()).unwrap_or_default().config_map;
                    Arc::new(Outline::of_wire(&files.unwrap_or_default()))
                };
                let all = stored.into_iter();
                all.map(|(uid, bytes)| (uid, cache.entry(bytes).or_insert_with_key(outline).clone()))
                    .collect()
            };
            let parsed: Vec<_> = server_base::tasks::blocking(parse).await.unwrap_or_default();
            all.extend(parsed);
        }
        Ok(all)
    }

    /// This server's agents with queues that do not drain.
    pub(crate) fn local_backlogs(&self) -> Vec<(Uid, Vec<Backlog>)> {
        self.telemetry.backlogs().into_iter().map(|(uid, all)| (Uid(uid), all)).collect()
    }
}
