//! A rollout's view of a connected agent, read from its local session or from the mirror of another server.

use std::time::Duration;

use fleet_model::assignment::ApplyStatus;
use fleet_model::assignment::delivery::Reading;
use fleet_model::assignment::rollout::Incarnation;
use fleet_model::assignment::slot_status::{Coupling, SlotStatus};
use fleet_model::{Assignment, Slot};
use model::{RevisionId, RunningTime};
use opamp_proto::{InstanceUid, Part};
use opamp_server::Server;
use serde::{Deserialize, Serialize};

use super::Configs;
use crate::opamp::{Endpoint, LiveAgent};

/// One agent in one slot.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Observed {
    pub(crate) slot_status: Option<SlotStatus>,
    #[serde(default)]
    pub(crate) coupling: Coupling,
    /// Whether its stack has a revision in this slot that it is not known to have applied.
    #[serde(default)]
    pub(crate) is_unproven: bool,
    pub(crate) healthy: Option<bool>,
    /// The set of its unhealthy components; `None` if it reports no components.
    pub(crate) components: Option<u64>,
    pub(crate) silent: bool,
    /// Only set for a silent agent.
    #[serde(default)]
    pub(crate) is_behind_gateway: bool,
    /// The usual time between its polls.
    pub(crate) gap: Option<Duration>,
    started: u64,
    /// Start of the session. If an agent has two sessions, the later one wins.
    pub(crate) since: RunningTime,
    session: u64,
    /// Whether it has described itself in this session. Until then, it has no assignments.
    #[serde(default)]
    pub(crate) is_described: bool,
    /// Whether its own metrics are collected. `None` if not requested, or if it has not described itself yet.
    pub(crate) is_collected: Option<bool>,
    /// Its latest own metrics, if requested.
    pub(crate) reading: Option<Reading>,
}

impl Observed {
    pub(crate) fn apply_status(&self) -> Option<ApplyStatus> {
        self.slot_status.as_ref()?.apply_status
    }

    /// A gateway does not say when an agent goes, so one that is silent and never acknowledged its offer may have gone
    /// before it was sent.
    pub(crate) fn has_left_its_gateway(&self) -> bool {
        self.silent && self.is_behind_gateway && self.apply_status() == Some(ApplyStatus::Waiting)
    }

    pub(crate) const fn incarnation(&self) -> Incarnation {
        // Session numbers repeat between servers.
        Incarnation { started: self.started, session: self.session ^ (self.since.0.cast_unsigned() << 20) }
    }
}

impl Configs {
    /// Observes a local agent. `measured` is whether a telemetry gate checks it.
    pub(super) fn observe_local(&self, agent: &LiveAgent, slot: Slot, measured: bool) -> Observed {
        let data = agent.data();
        let gap = data.poll_gap().rounded();
        let is_described = agent.read(|session| session.part(Part::Description).is_some());
        let part = data.config_tracker().as_ref().and_then(|tracker| {
            let part = tracker.stack.as_ref()?.parts.iter().find(|part| part.slot == slot)?;
            Some((part.coupling, part.revision.is_some() && !part.is_applied()))
        });
        let (coupling, is_unproven) = part.unwrap_or_default();
        let silent = data.is_silent();
        Observed {
            slot_status: self.slot_status(agent, slot),
            coupling,
            is_unproven,
            healthy: data.health(),
            components: data.unhealthy_components(),
            silent,
            is_behind_gateway: silent && agent.is_behind_gateway(),
            gap,
            started: data.started(),
            since: data.since(),
            session: data.session(),
            is_described,
            is_collected: (measured && is_described).then(|| self.collects_metrics_of(agent)),
            reading: measured.then(|| self.telemetry.reading(agent.instance_uid())).flatten(),
        }
    }

    /// An agent on any server; `None` if it is not connected.
    pub(crate) fn observe(
        &self,
        server: &Server<Endpoint>,
        assignment: &Assignment,
        uid: InstanceUid,
        measured: bool,
    ) -> Option<Observed> {
        let local =
            server.agents().get(uid).map(|agent| self.observe_local(&agent, assignment.slot, measured));
        local.into_iter().chain(self.mirror.get(assignment.id, uid)).max_by_key(|observed| observed.since)
    }

    /// Visits all local agents, and the assignment's agents on other servers. An agent that has just moved may be
    /// visited twice.
    pub(crate) fn observe_all(
        &self,
        server: &Server<Endpoint>,
        assignment: &Assignment,
        mut visit: impl FnMut(InstanceUid, &Observed),
    ) {
        server.agents().for_each(|agent| {
            visit(agent.instance_uid(), &self.observe_local(agent, assignment.slot, false))
        });
        self.mirror.for_each(assignment.id, visit);
    }

    /// Like [`Self::observe_all`], but may skip the agents that are already meant to run `target`.
    pub(crate) fn observe_lacking(
        &self,
        server: &Server<Endpoint>,
        assignment: &Assignment,
        target: RevisionId,
        mut visit: impl FnMut(InstanceUid, &Observed),
    ) {
        server.agents().for_each(|agent| {
            if assignment.slot != Slot::Config || desired_base(agent) != Some(target) {
                visit(agent.instance_uid(), &self.observe_local(agent, assignment.slot, false));
            }
        });
        self.mirror.for_each(assignment.id, visit);
    }
}

/// The revision that an agent is meant to run as its base; `None` also if it keeps what it runs.
fn desired_base(agent: &LiveAgent) -> Option<RevisionId> {
    if agent.data().keeps_config() {
        return None;
    }
    let tracker = agent.data().config_tracker();
    tracker.as_ref()?.desired.revision()
}
