//! Visits many agents, each on the runtime that serves its connection. Updating them from another thread would wake
//! that runtime once per agent, at the cost of a system call and a lock, which is more than the update itself.

use std::collections::HashMap;
use std::sync::Arc;

use tokio::runtime::{Handle, Id};
use tokio::task::yield_now;

use crate::agent::Agent;
use crate::handler::Handler;

/// Number of agents visited before yielding to other tasks.
const BATCH_SIZE: usize = 256;

type AgentList<H> = Vec<Arc<Agent<H>>>;

/// Visits all agents. Different runtimes proceed concurrently.
pub(crate) async fn all<H, F>(agents: AgentList<H>, visit: F)
where
    H: Handler,
    F: Fn(&Arc<Agent<H>>) + Clone + Send + 'static,
{
    let (runtimes, pollers) = group_by_runtime(agents);
    let tasks: Vec<_> = runtimes
        .into_iter()
        .map(|(runtime, agents)| runtime.spawn(visit_each(agents, visit.clone())))
        .collect();
    visit_each(pollers, visit).await;
    for task in tasks {
        // If a runtime has shut down, its connections are gone and there is nothing left to visit.
        let _ = task.await;
    }
}

async fn visit_each<H: Handler>(agents: AgentList<H>, visit: impl Fn(&Arc<Agent<H>>)) {
    for batch in agents.chunks(BATCH_SIZE) {
        batch.iter().for_each(&visit);
        yield_now().await;
    }
}

/// Groups agents by runtime, and returns those without a connection separately.
fn group_by_runtime<H: Handler>(agents: AgentList<H>) -> (Vec<(Handle, AgentList<H>)>, AgentList<H>) {
    let mut runtimes: HashMap<Id, (Handle, AgentList<H>)> = HashMap::new();
    let mut pollers = Vec::new();
    for agent in agents {
        match agent.runtime() {
            Some(runtime) => {
                runtimes.entry(runtime.id()).or_insert_with(|| (runtime, Vec::new())).1.push(agent)
            }
            None => pollers.push(agent),
        }
    }
    (runtimes.into_values().collect(), pollers)
}
