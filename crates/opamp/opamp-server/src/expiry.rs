//! Ends the sessions that no closing connection would end: those of polling agents that have stopped, and of agents
//! that leave a probe unanswered.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::agent::Disconnect;
use crate::handler::Handler;
use crate::server::Shared;

/// Each sweep visits every agent, so a session may outlive its timeout by this fraction of it.
const SWEEPS_PER_TIMEOUT: u32 = 32;
const MIN_INTERVAL: Duration = Duration::from_millis(10);

/// The sweeping task. If its runtime shuts down, the next session starts another.
struct Sweeper<H: Handler>(Weak<Shared<H>>);

impl<H: Handler> Sweeper<H> {
    async fn run(self, interval: Duration) {
        loop {
            tokio::time::sleep(interval).await;
            let Some(shared) = self.0.upgrade() else { return };
            sweep(&shared);
        }
    }
}

impl<H: Handler> Drop for Sweeper<H> {
    fn drop(&mut self) {
        if let Some(shared) = self.0.upgrade() {
            shared.is_sweeping.store(false, Relaxed);
        }
    }
}

/// Called for each new session, because a server can be created outside a runtime.
pub(crate) fn ensure_running<H: Handler>(shared: &Arc<Shared<H>>) {
    let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
    if !shared.is_sweeping.swap(true, Relaxed) {
        let interval = (shared.settings.poller_timeout / SWEEPS_PER_TIMEOUT).max(MIN_INTERVAL);
        runtime.spawn(Sweeper(Arc::downgrade(shared)).run(interval));
    }
}

fn sweep<H: Handler>(shared: &Shared<H>) {
    let now = shared.clock.now();
    shared.offer_history.prune(now);
    let timeout = shared.settings.poller_timeout;
    // Agents that were turned away have not been silent.
    if shared.handler.available_for() <= timeout {
        return;
    }
    for agent in shared.agents.filter(|agent| now.since(agent.last_seen()) > timeout) {
        if agent.is_poller() || agent.unanswered_for().is_some_and(|waited| waited > timeout) {
            shared.end(&agent, Disconnect::Silent);
        }
    }
}
