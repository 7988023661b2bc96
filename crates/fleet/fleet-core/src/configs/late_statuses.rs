//! Tells a status that an agent does not have from one that it has not sent yet. An agent may spread its answer to
//! ReportFullState over several messages, nothing marks the last one, and many agents leave out a status that is empty.
//! So a decision that would read a missing status as "none" waits for it, for a limited time.

use std::collections::HashSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use opamp_proto::wire::AgentCapabilities as Bit;
use opamp_proto::{InstanceUid, Part};
use opamp_server::{Server, StatusReport};
use server_base::lock;

use super::Configs;
use crate::opamp::{Endpoint, LiveAgent};

/// How long after an agent's description its statuses may follow. It is longer than the default poll interval.
const GRACE_SECONDS: u64 = 45;
const UNTIL_DESCRIBED: u64 = u64::MAX;

/// The age of a session, in seconds, until which statuses may follow. It stays 0 if the first message was complete.
#[derive(Debug, Default)]
pub(crate) struct StatusDeadline(AtomicU64);

/// Agents with a decision that waits. They are evaluated again and again, because neither a deadline nor a full state
/// without news reaches the handler.
pub(super) type Waiting = Mutex<HashSet<InstanceUid>>;

/// Sets the agent's deadline. Call it for each report, before any decision.
pub(super) fn note_report(agent: &LiveAgent, report: &StatusReport<'_>) {
    let deadline = &agent.data().status_deadline.0;
    if report.is_first() && !agent.read(|session| session.is_complete()) {
        deadline.store(UNTIL_DESCRIBED, Ordering::Relaxed);
    }
    if report.raw(Part::Description).is_some() && deadline.load(Ordering::Relaxed) == UNTIL_DESCRIBED {
        deadline.store(agent.data().connected_for().as_secs() + GRACE_SECONDS, Ordering::Relaxed);
    }
}

/// Whether the agent was asked for its full state, and this status may still be on its way.
pub(crate) fn may_follow(agent: &LiveAgent, status: Part) -> bool {
    let capability = match status {
        Part::RemoteConfigStatus => Bit::ReportsRemoteConfig,
        Part::PackageStatuses => Bit::ReportsPackageStatuses,
        Part::ConnectionSettingsStatus => Bit::ReportsConnectionSettingsStatus,
        _ => return false,
    };
    let deadline = agent.data().status_deadline.0.load(Ordering::Relaxed);
    deadline != 0
        && agent.read(|session| session.capabilities().has(capability) && session.part(status).is_none())
        && agent.data().connected_for().as_secs() < deadline
}

/// Whether the session has this status, or the agent is known to have none.
pub(super) fn is_known(agent: &LiveAgent, status: Part) -> bool {
    agent.read(|session| session.is_complete()) && !may_follow(agent, status)
}

impl Configs {
    /// Has the agent evaluated again soon, since a decision waits for its state.
    pub(super) fn wait_for_state(&self, agent: &LiveAgent) {
        lock(&self.waiting).insert(agent.instance_uid());
    }

    /// Evaluates the agents whose state is awaited, and reminds those that owe an acknowledgement.
    pub(crate) fn review_waiting(&self, server: &Server<Endpoint>) {
        let waiting = std::mem::take(&mut *lock(&self.waiting));
        for agent in waiting.into_iter().filter_map(|uid| server.agents().get(uid)) {
            self.reevaluate(&agent);
        }
        self.resend_pairs(server);
    }
}
