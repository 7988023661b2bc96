//! Withholds offers from agents that differ from a database that lost changes. The rules are in
//! `fleet_model::assignment::recovery`. A part of an agent that was found to follow the database is stored, and is not
//! compared again.

use std::sync::Mutex;
use std::sync::atomic::Ordering;

use agent_config::outline::Outline;
use fleet_model::Slot;
use fleet_model::assignment::recovery::{Evidence, OfferVerdict, Recovery, part};
use model::{AssignmentId, RunningTime};
use opamp_proto::wire::{AgentCapabilities as Bit, EffectiveConfig};
use opamp_proto::{InstanceUid, Part};
use opamp_server::{Server, StatusReport};
use server_base::history::History;
use server_base::{clock, lock};
use store::StoreError;

use super::{ConfigTracker, Configs, Plan, late_statuses};
use crate::opamp::{Endpoint, LiveAgent};

/// The state of one server.
#[derive(Debug)]
pub(super) struct Comparisons {
    history: History,
    /// The state that the connected agents were last evaluated for.
    applied: Mutex<Recovery>,
    unsaved: Mutex<Vec<(InstanceUid, i64, RunningTime)>>,
}

impl Comparisons {
    pub(super) fn new(history: History) -> Self {
        let applied = Mutex::new(recovery(&history));
        Self { history, applied, unsaved: Mutex::default() }
    }
}

fn recovery(history: &History) -> Recovery {
    Recovery { lost_at: history.lost_at(), frozen_since: history.frozen_since() }
}

/// The evidence of an agent that does not report its offer. `has_other` is whether it reports another one in `status`.
pub(super) fn mismatch(agent: &LiveAgent, status: Part, has_other: bool) -> Evidence {
    match has_other {
        true => Evidence::Other,
        false if late_statuses::is_known(agent, status) => Evidence::Nothing,
        false => Evidence::Awaited,
    }
}

impl Configs {
    /// What the server knows about lost history.
    pub fn recovery(&self) -> Recovery {
        recovery(&self.comparisons.history)
    }

    /// Loads which parts of an agent follow the database. Call it before its first report is handled.
    pub(crate) async fn load_recovered(&self, agent: &LiveAgent) -> Result<(), StoreError> {
        if let Some(lost_at) = self.comparisons.history.lost_at() {
            let parts = self.store.recovered_parts(agent.instance_uid(), lost_at).await?;
            *lock(&agent.data().recovered) = parts.into_iter().map(|part| (part, lost_at)).collect();
        }
        Ok(())
    }

    /// An agent that exited while applying an offer reports no hash, but runs what it had before.
    pub(super) fn may_run_remote(&self, agent: &LiveAgent) -> bool {
        agent.read(|session| !session.config_hash().unwrap_or_default().is_empty())
            || (agent.read(|session| session.capabilities().has(Bit::ReportsEffectiveConfig))
                && !agent.data().is_idle()
                && self.ledger.lock().outline(agent.instance_uid()).is_some())
    }

    /// Takes the pipelines of an agent that may differ from its report, because its stored outline predates the loss.
    pub(super) fn correct_outline(&self, agent: &LiveAgent, report: &StatusReport<'_>) {
        // Every report comes here, and all threads share the locks of the history.
        if report.raw(Part::EffectiveConfig).is_none() {
            return;
        }
        let recovery = self.recovery();
        if let Some(lost_at) = recovery.lost_at
            && !lock(&agent.data().recovered).contains(&(part(Slot::Config), lost_at))
            && recovery.verdict(Evidence::Other, agent.data().was_enrolled(), clock::now())
                == OfferVerdict::Keep
            && (self.may_run_remote(agent)
                || !agent.read(|it| it.capabilities().has(Bit::ReportsRemoteConfig)))
            && let Some(effective) = report.part::<EffectiveConfig>(Part::EffectiveConfig)
        {
            let effective = Outline::of_wire(&effective.config_map.unwrap_or_default());
            self.ledger.lock().correct(agent.instance_uid(), effective);
        }
    }

    /// Judges the offer that a slot belongs to. `assignments` are those that contribute to it.
    pub(super) fn compare(
        &self,
        agent: &LiveAgent,
        plan: &Plan,
        (slot, evidence): (Slot, Evidence),
        assignments: impl Iterator<Item = AssignmentId>,
    ) -> OfferVerdict {
        let (recovery, uid) = (self.recovery(), agent.instance_uid());
        let Some(key) = recovery.lost_at.map(|lost_at| (part(slot), lost_at)) else {
            return OfferVerdict::Offer;
        };
        if lock(&agent.data().recovered).contains(&key) {
            return OfferVerdict::Offer;
        }
        let is_released = plan.pinned(uid).is_some_and(|pin| slot.is_config() && pin.created_at >= key.1)
            || assignments
                .filter_map(|id| plan.assignment(id))
                .any(|assignment| recovery.releases(assignment, plan.grant(assignment.id, uid)));
        let verdict = match is_released && evidence != Evidence::Awaited {
            true => OfferVerdict::Offer,
            false => recovery.verdict(evidence, agent.data().was_enrolled(), clock::now()),
        };
        match verdict {
            OfferVerdict::Offer => {
                let mut recovered = lock(&agent.data().recovered);
                *recovered = recovered.iter().copied().chain([key]).collect();
                lock(&self.comparisons.unsaved).push((uid, key.0, key.1));
            }
            OfferVerdict::Wait => self.wait_for_state(agent),
            OfferVerdict::Keep => {}
        }
        verdict
    }

    /// Whether the agent may be offered its configuration. Records whether it keeps what it runs.
    pub(super) fn may_offer_config(
        &self,
        agent: &LiveAgent,
        plan: &Plan,
        tracker: &mut ConfigTracker,
    ) -> bool {
        if self.comparisons.history.lost_at().is_none() {
            return true;
        }
        let verdict = config_evidence(self, agent, tracker).map_or(OfferVerdict::Offer, |evidence| {
            let layers = tracker.stack.iter().flat_map(|stack| stack.layers()).map(|part| part.desired);
            let assignments = layers.chain([tracker.desired]).filter_map(|desired| desired.assignment());
            self.compare(agent, plan, (Slot::Config, evidence), assignments)
        });
        let keeps = verdict == OfferVerdict::Keep;
        if keeps {
            // Its hold covers the difference.
            self.ledger.lock().hashes_at_start.remove(&agent.instance_uid());
        }
        if agent.data().keeps_config.swap(keeps, Ordering::Relaxed) != keeps {
            // The reason of a layer can change while its state does not.
            let parts = tracker.stack.iter_mut().flat_map(|stack| &mut stack.parts);
            parts.for_each(|part| part.last_reported = None);
        }
        verdict == OfferVerdict::Offer
    }

    /// Applies a new loss or the end of a freeze, and stores the results of comparisons.
    pub(crate) async fn review_recovery(&self, server: &Server<Endpoint>) -> Result<(), StoreError> {
        let (state, recovery) = (&self.comparisons, self.recovery());
        if *lock(&state.applied) != recovery {
            self.reload_plan(server).await?;
            *lock(&state.applied) = recovery;
        }
        let unsaved = std::mem::take(&mut *lock(&state.unsaved));
        if unsaved.is_empty() {
            return Ok(());
        }
        let stored = self.store.put_recovered_parts(unsaved.clone()).await;
        stored.inspect_err(|_| lock(&state.unsaved).extend(unsaved))
    }
}

/// `None` if the agent is not offered a configuration.
fn config_evidence(configs: &Configs, agent: &LiveAgent, tracker: &ConfigTracker) -> Option<Evidence> {
    let offer = tracker.offer.as_ref()?;
    let (capabilities, is_described, is_same) = agent.read(|session| {
        let is_same = session.config_hash().filter(|hash| !hash.is_empty()).map(|hash| offer.hash() == hash);
        (session.capabilities(), session.part(Part::Description).is_some(), is_same)
    });
    Slot::Config.accepted_by(capabilities).then(|| match is_same {
        _ if !is_described => Evidence::Awaited,
        Some(true) => Evidence::Same,
        None if !capabilities.has(Bit::ReportsRemoteConfig) => Evidence::Unreported,
        None if !late_statuses::is_known(agent, Part::RemoteConfigStatus) => Evidence::Awaited,
        _ => mismatch(agent, Part::RemoteConfigStatus, configs.may_run_remote(agent)),
    })
}
