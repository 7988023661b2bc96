//! Expires the sessions of polling agents. They have no connection to close, so a timeout ends them (CLOSE-8).

use std::sync::Arc;

use crate::agent::Disconnect;
use crate::handler::Handler;
use crate::server::Shared;

/// Ends the sessions of polling agents that have been silent for longer than `poller_timeout`.
pub(crate) fn expire_silent<H: Handler>(shared: &Arc<Shared<H>>) {
    let now = shared.clock.now();
    let timeout = shared.settings.poller_timeout;
    for agent in shared.agents.filter(|agent| agent.is_poller() && now.since(agent.last_seen()) > timeout) {
        shared.end(&agent, Disconnect::Silent);
    }
}
