//! Asks Collectors for the own metrics that the telemetry gate needs, unless a profile sends them elsewhere.
//!
//! New own-telemetry settings restart a Collector, so they are offered only together with a new configuration, which
//! restarts it anyway. The upstream supervisor stores them, so its metrics keep coming in sessions without that offer.

use std::sync::atomic::Ordering;

use agent_config::gate::Effects;
use fleet_model::Slot;
use fleet_plan::profile::Profile;
use opamp_proto::Part;
use opamp_proto::wire::AgentCapabilities as Bit;

use super::{Configs, Plan};
use crate::opamp::LiveAgent;

/// Without a status, a configuration that an agent already runs would look like a new one in each session.
const CAPABILITIES: [Bit; 3] = [Bit::ReportsOwnMetrics, Bit::AcceptsRemoteConfig, Bit::ReportsRemoteConfig];

/// What the server asks of a Collector's own metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MetricsRequest {
    Send,
    /// Its configuration scrapes the default endpoint, which a destination would close.
    Stop,
}

impl MetricsRequest {
    /// The request that goes with a base and its layers; `None` if an offer would have no effect.
    fn of(parts: &[Effects]) -> Option<Self> {
        if !parts.iter().any(|part| part.is_for_collectors) {
            return None;
        }
        if parts.iter().any(|part| part.has_readers || part.disables_metrics) {
            return None;
        }
        Some(if parts.iter().any(|part| part.scrapes_itself) { Self::Stop } else { Self::Send })
    }

    pub(super) fn profile(self, plan: &Plan) -> &Profile {
        match self {
            Self::Send => &plan.gate_metrics,
            Self::Stop => &plan.telemetry_off,
        }
    }
}

fn can_be_asked(agent: &LiveAgent) -> bool {
    let capabilities = agent.read(|session| session.capabilities());
    CAPABILITIES.into_iter().all(|bit| capabilities.has(bit))
        && agent.data().is_approved()
        && !agent.data().relays_metrics.load(Ordering::Relaxed)
}

/// Whether its session has a configuration for it that it does not report.
fn gets_new_config(agent: &LiveAgent) -> bool {
    agent.read(|session| {
        let is_new =
            session.offered().is_some_and(|(offer, _)| session.config_hash() != Some(&offer.hash()[..]));
        // An agent that has not described itself has not reported its hash either.
        is_new && session.part(Part::Description).is_some()
    })
}

/// The effects of an agent's base and layers, apart from the slot `except`.
fn part_effects(agent: &LiveAgent, plan: &Plan, except: Option<Slot>) -> Vec<Effects> {
    let parts = agent.data().config_tracker().as_ref().map(|tracker| match &tracker.stack {
        Some(stack) => stack.parts.iter().map(|part| (part.slot, part.revision)).collect(),
        None => vec![(Slot::Config, tracker.desired.revision())],
    });
    let kept = parts.into_iter().flatten().filter(|(slot, _)| Some(*slot) != except);
    kept.filter_map(|(_, revision)| Some(plan.revision(revision?)?.gate_effects())).collect()
}

impl Configs {
    /// Whether the server decides where an agent's own metrics go, because no profile does.
    pub(crate) fn may_ask_for_metrics(&self, agent: &LiveAgent) -> bool {
        if !can_be_asked(agent) {
            return false;
        }
        let assigned = self.slot_status(agent, Slot::Telemetry);
        assigned.is_none_or(|assigned| self.plan().profile(assigned.desired).is_none())
    }

    /// Whether an agent's configuration keeps its metrics from any destination that the server names.
    pub(super) fn withholds_metrics(&self, agent: &LiveAgent) -> bool {
        part_effects(agent, &self.plan(), None).iter().any(|part| part.has_readers || part.disables_metrics)
    }

    /// The request that would go with a revision that has these effects.
    pub(crate) fn metrics_request(
        &self,
        agent: &LiveAgent,
        slot: Slot,
        effects: Effects,
    ) -> Option<MetricsRequest> {
        if !slot.is_config() {
            return None;
        }
        let mut parts = part_effects(agent, &self.plan(), Some(slot));
        parts.push(effects);
        MetricsRequest::of(&parts)
    }

    /// Records the request for an agent that is offered a new configuration. Returns whether its connection settings
    /// have to be updated. The agent's tracker must not be locked.
    pub(super) fn request_metrics(&self, agent: &LiveAgent) -> bool {
        if !can_be_asked(agent) || !gets_new_config(agent) {
            return false;
        }
        let Some(request) = MetricsRequest::of(&part_effects(agent, &self.plan(), None)) else {
            return false;
        };
        agent.data().offers().get_or_insert_default().metrics_request.replace(request) != Some(request)
    }
}

#[cfg(test)]
mod tests {
    use agent_config::{ConfigFile, ConfigFiles};

    use super::*;

    fn request(parts: &[&str]) -> Option<MetricsRequest> {
        let effects = |text: &&str| {
            Effects::of(ConfigFiles::try_new([ConfigFile::new("a.yaml", None, *text)]).ok().as_ref())
        };
        MetricsRequest::of(&parts.iter().map(effects).collect::<Vec<_>>())
    }

    #[test]
    fn only_a_collector_that_can_spare_its_default_reader_is_asked() {
        let collector = "receivers: {otlp: {}}";
        let scrape = "receivers: {prometheus: {config: {scrape_configs: [{static_configs: [{targets: ['0.0.0.0:8888']}]}]}}}";
        let readers = "service: {telemetry: {metrics: {readers: []}}}";
        assert_eq!(request(&[collector]), Some(MetricsRequest::Send));
        assert_eq!(request(&[collector, scrape]), Some(MetricsRequest::Stop));
        assert_eq!(request(&[scrape, readers]), None);
        assert_eq!(request(&["log_level: debug"]), None);
    }
}
