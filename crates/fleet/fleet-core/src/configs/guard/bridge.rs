//! Composes the offer to an OpAMP Bridge from the effective configuration in the current report, never from the stored
//! one, which may be stale and has no secrets. So each offer starts with a request for the Bridge's full state. The
//! offer keeps the revision's hash, so changes to other resources do not trigger a new offer.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_config::bridge::{self, Change, Files};
use bytes::Bytes;
use fleet_model::assignment::{Desired, DesiredSource};
use fleet_plan::stack::Stack;
use model::RunningTime;
use opamp_proto::Part;
use opamp_proto::server::ConfigOffer;
use opamp_proto::wire::{self, Message as _};
use opamp_server::StatusReport;

use super::{GuardResult, Pending, Withheld, is_clearing};
use crate::configs::config_tracker::sanitize_text;
use crate::configs::{Configs, Plan};
use crate::opamp::LiveAgent;

/// One rollout of the revision with this hash.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::configs) struct Attempt {
    pub(in crate::configs) hash: Bytes,
    rollout_started: RunningTime,
}

/// What the plan has for a Bridge, without its other resources.
pub(super) struct Intent<'a> {
    pub(super) desired: Desired,
    pub(super) stack: Option<&'a Stack>,
    pub(super) offer: Option<Arc<ConfigOffer>>,
}

/// Guard state for a connected Bridge.
#[derive(Debug, Default)]
pub(in crate::configs) struct Bridge {
    /// The resources in its latest health report.
    listed: BTreeSet<String>,
    /// Whether a request for its effective configuration is outstanding.
    is_config_requested: bool,
    last_offer_hash: Bytes,
    /// The resources that offers create and no report has shown yet.
    creating: Files,
    /// The offer whose baseline is stored.
    pub(in crate::configs) saved: Option<Attempt>,
}

impl Configs {
    pub(super) fn guard_bridge(
        &self,
        agent: &LiveAgent,
        plan: &Plan,
        bridge: &mut Bridge,
        intent: Intent<'_>,
        report: Option<&StatusReport<'_>>,
    ) -> GuardResult {
        let resources_changed = report.is_some_and(|report| bridge.update_listed(report));
        let reported = report.and_then(|report| bridge.receive_resources(report));
        let (applied_hash, offered) = agent.read(|session| {
            let applied_hash = session.config_hash().unwrap_or_default().to_vec();
            (applied_hash, session.offered().map(|(offered, _)| offered.clone()))
        });
        if bridge.last_offer_hash == applied_hash {
            bridge.creating.clear();
        }
        let restored = plan.baselines.resources(agent.instance_uid(), &applied_hash);
        let is_rollback = restored.is_some();
        let (desired, desired_offer) = match intent.offer {
            Some(offer) => (intent.desired, offer),
            // A rollback restores resources even if the assignment that decides next has nothing to offer.
            None if is_rollback => (Desired::Unmanaged, plan.empty.clone()),
            None => return Ok(None),
        };
        let hash = desired_offer.hash();
        let offered = offered.filter(|offered| offered.hash() == hash);
        if *hash == applied_hash {
            // The session does not send an offer that the agent already has.
            return Ok(offered.or(Some(desired_offer)));
        }
        let restored = restored.unwrap_or_default();
        let mut change = requested_change(agent, plan, desired, &desired_offer, &applied_hash, restored);
        if let Some(stack) = intent.stack {
            change.delete = stack.deletions(plan);
        }
        if change == Change::default() && desired.revision().is_none() {
            return Err(Withheld::Unneeded);
        }
        let Some(reported) = reported else {
            let is_status = report.is_some_and(|report| report.changed().contains(Part::RemoteConfigStatus));
            if offered.is_some() && !resources_changed && !is_status {
                return Ok(offered);
            }
            if !bridge.is_config_requested {
                bridge.is_config_requested = true;
                agent.request_effective_config();
            }
            return Err(Withheld::Pending(Pending::AwaitingReport));
        };
        let mut config_map = change
            .offer(&reported, &bridge.listed)
            .map_err(|reason| Withheld::Pending(Pending::UnsafeReport(sanitize_text(&reason))))?;
        if !is_rollback
            && let Desired::Revision(DesiredSource::Assignment(id), revision) = desired
            && let Some(assignment) = plan.assignment(id)
        {
            // A rollback needs the resources that the revision replaces, so they are stored before it is offered.
            let attempt = Attempt { hash: hash.clone(), rollout_started: assignment.rollout_started };
            if bridge.saved.as_ref() != Some(&attempt) {
                let replaced = change.replaced(&reported);
                self.save_resources(agent.instance_uid(), (id, revision), attempt, replaced);
                return Err(Withheld::Pending(Pending::SavingResources));
            }
        }
        // The report may predate an earlier offer, and this one would then delete what that one creates.
        bridge.creating.extend(change.set);
        bridge.creating.retain(|name, _| !reported.contains_key(name) && !change.delete.contains(name));
        config_map.extend(bridge.creating.clone());
        bridge.last_offer_hash = hash.clone();
        Ok(Some(ConfigOffer::with_hash(wire::AgentConfigMap { config_map }, hash.clone())))
    }
}

impl Bridge {
    /// Takes the list of resources from a report's health, and returns whether it has changed.
    fn update_listed(&mut self, report: &StatusReport<'_>) -> bool {
        let Some(listed) = report.part(Part::Health).map(bridge::listed_resources) else { return false };
        let is_changed = listed != self.listed;
        self.listed = listed;
        is_changed
    }

    /// Returns a report's effective configuration, which ends the request for it.
    fn receive_resources(&mut self, report: &StatusReport<'_>) -> Option<Files> {
        let effective = report.part::<wire::EffectiveConfig>(Part::EffectiveConfig);
        // A full state without it means that the Bridge cannot list its resources: ask again after a heartbeat.
        let is_full_state = report.raw(Part::Description).is_some();
        if effective.is_some() || !is_full_state {
            self.is_config_requested = false;
        }
        Some(effective?.config_map.unwrap_or_default().config_map)
    }
}

/// Returns the change that operators requested on a Bridge. `applied_hash` is the hash that it reports, and `set` is
/// what a rollback restores.
fn requested_change(
    agent: &LiveAgent,
    plan: &Plan,
    desired: Desired,
    desired_offer: &ConfigOffer,
    applied_hash: &[u8],
    mut set: Files,
) -> Change {
    let contents = |id| plan.revision(id)?.contents.as_ref();
    let delete = match desired {
        Desired::Revision(_, id) => {
            let offer = wire::AgentRemoteConfig::decode(desired_offer.encode()).unwrap_or_default();
            set.extend(offer.config.unwrap_or_default().config_map);
            contents(id).map(|contents| contents.deletions.clone())
        }
        // Delete only what this Bridge received from the assignment. A Bridge that connects later was not part of any
        // preview.
        Desired::Clear(id) if is_clearing(plan, desired) => plan
            .delivered_revisions(id, agent.instance_uid())
            .find(|id| plan.has_hash(*id, applied_hash))
            .and_then(contents)
            .map(|contents| contents.resources.clone()),
        _ => None,
    };
    Change { set, delete: delete.unwrap_or_default() }
}
