//! What happens to the agents' machines, their network and their backends.

use std::net::SocketAddr;

use crate::models::agent::{Installation, ModelAgent, Style};
use tokio::time::Instant;

use super::{AGENTS, Model, history, team_of};
use crate::faults::duration;
use crate::operation::{Arguments, Operation};
use crate::world::World;

const DURATIONS: &[&str] = &["20s", "2m", "7m", "20m"];

pub(super) static OPERATIONS: [Operation; 6] = [
    Operation {
        name: "connect-through",
        feature: "gateways",
        weight: 8,
        routes: &[],
        arguments: &[&["a", "a", "a", "a1", "a2", "b1"], &["gateway-1", "gateway-1", "gateway-2", "nothing"]],
        run: |world, arguments| Box::pin(connect_through(world, arguments[0], arguments[1])),
    },
    Operation {
        name: "poll",
        feature: "polling",
        weight: 8,
        routes: &[],
        arguments: &[AGENTS],
        run: |world, arguments| Box::pin(act(world, arguments[0], "poll")),
    },
    Operation {
        name: "agent",
        feature: "agent faults",
        weight: 6,
        routes: &[],
        arguments: &[AGENTS, &["reboot", "crash-collector", "stop", "kill", "start", "start"]],
        run: |world, arguments| Box::pin(act(world, arguments[0], arguments[1])),
    },
    Operation {
        name: "install-agent",
        feature: "agent churn",
        weight: 5,
        routes: &[],
        arguments: &[&["a5", "a6", "a5", "a6", "a1", "a2", "b1"]],
        run: |world, arguments| Box::pin(act(world, arguments[0], "install")),
    },
    Operation {
        name: "partition-agents",
        feature: "agent faults",
        weight: 3,
        routes: &[],
        arguments: &[&["a1", "a2", "a3", "a4", "b1", "a"], DURATIONS],
        run: |world, arguments| Box::pin(partition(world, arguments)),
    },
    Operation {
        name: "backend-outage",
        feature: "backend outage",
        weight: 5,
        routes: &[],
        arguments: &[&["a", "a", "a", "b"], DURATIONS],
        run: |world, arguments| {
            Box::pin(async {
                world.fleet.fail_backend_until(arguments[0], Instant::now() + duration(arguments[1]))
            })
        },
    },
];

impl Model {
    /// Sets up a new machine with its team's latest token, in place of any with that name.
    pub(super) fn install(&mut self, server: SocketAddr, name: &'static str) {
        let (team, serial) = (team_of(name), self.next_serial());
        let mut random = fastrand::Rng::with_seed(self.seed.rotate_left(32) ^ u64::from(serial));
        let mut agent = ModelAgent::install(Installation {
            server,
            token: self.tokens[team].clone(),
            uid: testkit::sim_agent::uid(serial),
            host: format!("{team}-agent{}", &name[1..]),
            style: if random.bool() { Style::Muster } else { Style::Upstream },
            seed: random.u64(..),
            polls: false,
            gateway: None,
            trust_anchor: self.trust_anchor.clone().filter(|_| random.bool()),
        });
        self.outage_ends.get(team).inspect(|end| agent.fail_backend_until(**end));
        agent.start();
        if self.agents.insert(name, agent).as_ref().is_some_and(|old| old.truth().is_online) {
            self.replaced_at.insert(name, Instant::now());
        }
    }

    pub(super) fn fail_backend_until(&mut self, team: &'static str, end: Instant) {
        self.outage_ends.insert(team, end);
        self.team_agents(team).for_each(|(_, agent)| agent.fail_backend_until(end));
    }
}

async fn act(world: &mut World, name: &'static str, action: &str) {
    history::check(world).await;
    world.fleet.disturb(|other| other == name);
    match (action, world.fleet.agents.get_mut(name)) {
        ("install", _) => world.fleet.install(world.server.opamp, name),
        ("reboot", Some(agent)) => {
            agent.kill();
            agent.start();
        }
        ("poll", Some(agent)) => agent.switch_to_polling(),
        ("crash-collector", Some(agent)) => agent.crash_collector(),
        ("stop", Some(agent)) => agent.stop(),
        ("kill", Some(agent)) => agent.kill(),
        ("start", Some(agent)) => agent.start(),
        _ => {}
    }
}

/// Moves one agent, or all of a team.
async fn connect_through(world: &mut World, target: &'static str, gateway: &'static str) {
    history::check(world).await;
    world.fleet.disturb(|name| name.starts_with(target));
    let server = world.server.opamp;
    let address = match gateway {
        "nothing" => None,
        name => Some(*world.fleet.gateways.entry(name).or_insert_with(|| testkit::gateway::start(server))),
    };
    for (_, agent) in world.fleet.agents.iter_mut().filter(|(name, _)| name.starts_with(target)) {
        agent.connect_through(address);
    }
}

async fn partition(world: &mut World, arguments: Arguments<'_>) {
    history::check(world).await;
    world.fleet.disturb(|name| name.starts_with(arguments[0]));
    for (_, agent) in world.fleet.agents.iter().filter(|(name, _)| name.starts_with(arguments[0])) {
        agent.partition_until(Instant::now() + duration(arguments[1]));
    }
}
