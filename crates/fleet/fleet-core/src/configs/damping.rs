//! Rate-limits agents whose own reports keep changing their desired configuration. The policy is
//! `fleet_model::assignment::damper::Damper`. This module tracks it per agent.

use opamp_proto::InstanceUid;
use opamp_server::Server;
use server_base::{clock, lock};

use super::Configs;
use crate::opamp::Endpoint;

impl Configs {
    /// Whether an agent's own report may change its desired configuration now.
    pub(super) fn may_change(&self, uid: InstanceUid) -> bool {
        lock(&self.dampers).entry(uid).or_default().change(clock::now()).is_ok()
    }

    /// Re-evaluates damped agents whose delay has passed, and drops expired dampers.
    pub(crate) fn retry_damped_agents(&self, server: &Server<Endpoint>) {
        let now = clock::now();
        let due: Vec<_> = {
            let mut dampers = lock(&self.dampers);
            dampers.retain(|_, damper| !damper.is_expired(now));
            dampers.iter().filter(|(_, damper)| damper.may_change(now)).map(|(uid, _)| *uid).collect()
        };
        for agent in due.into_iter().filter_map(|uid| server.agents().get(uid)) {
            let is_damped = agent.data().config_tracker().as_ref().is_some_and(|tracker| tracker.is_damped);
            if is_damped && self.may_change(agent.instance_uid()) {
                self.decide(&agent, None);
            }
        }
    }
}
