//! Ends the fleet's faults, repairs what users broke, and says what has not converged.

use crate::models::collector::VALID_KEY;
use serde_json::Value;
use tokio::time::Instant;

use super::configs::{self, config_of};
use super::{agents, describe, prepare_change, rollouts, selector, status, team_of, text};
use crate::api::TEAMS;
use crate::world::World;

pub(crate) async fn recover(world: &mut World) -> Vec<String> {
    let assignments = super::history::check(world).await;
    let rows = status::read_agents(world).await;
    forget_discarded_machines(world).await;
    let mut pending = release_holds(world).await;
    for team in TEAMS {
        world.fleet.fail_backend_until(team, Instant::now());
        repair_key(world, team).await;
        let own: Vec<_> = assignments.iter().filter(|it| team_of(config_of(it)) == team).collect();
        // After a discarded hold or an aborted rollout, only a new rollout reaches an agent.
        let has_orphan =
            rows.iter().any(|(name, row)| team_of(name) == team && row["config"]["state"] == "unmanaged");
        pending.extend(repair_assignments(world, team, &own, has_orphan).await);
    }
    for name in Vec::from_iter(world.fleet.agents.keys().copied()) {
        let row = rows.get(name).unwrap_or(&Value::Null);
        repair_agent(world, name, row).await;
        let truth = world.fleet.agents[name].truth();
        let works =
            truth.collector.as_ref().is_some_and(|it| it.config.is_sound() && it.failing_since().is_none());
        if !works || !truth.is_online || truth.is_applying() {
            pending.push(format!(
                "an agent does not recover: {name} has {:?}, shown as {}",
                truth.config.releases,
                describe(row)
            ));
        } else if row["conditions"][0]["health"] != "healthy" {
            pending.push(format!("a working agent is not shown as healthy: {name} is {}", describe(row)));
        }
    }
    pending
}

/// A queue for a backend that works must drain by itself.
async fn release_holds(world: &mut World) -> Vec<String> {
    let holds = rollouts::holds(world, "admin").await;
    let can_drain = world.fleet.agents.values().all(|agent| agent.truth().config.is_sound());
    for hold in &holds {
        let is_for_queues = hold["effects"].as_array().unwrap().iter().all(|it| text(it).contains("queued"));
        if !(is_for_queues && can_drain) {
            rollouts::answer_hold(world, "admin", hold, "release").await;
        }
    }
    holds.iter().map(|hold| format!("agents stay held: {hold}")).collect()
}

/// A machine that was set up again never returns under its old identity, so its last fault never ends.
async fn forget_discarded_machines(world: &World) {
    let current: Vec<_> = world.fleet.agents.keys().filter_map(|name| world.fleet.uid(name)).collect();
    for row in world.api.items("/agents").await {
        let uid = text(&row["instance_uid"]);
        if !current.iter().any(|it| it == uid) {
            world.api.call("admin", "DELETE", &format!("/agents/{uid}"), Value::Null).await;
        }
    }
}

async fn repair_key(world: &mut World, team: &'static str) {
    let has_expired = world.fleet.team_agents(team).any(|(_, agent)| {
        let config = &agent.truth().config;
        let mut destinations = config.pipelines.values().flat_map(|it| it.exporters.values());
        config.releases.values().all(|it| configs::is_good(it))
            && destinations.any(|it| !it.key.starts_with(VALID_KEY))
    });
    if has_expired {
        agents::set_key(world, team, "valid").await;
    }
}

async fn repair_agent(world: &mut World, name: &'static str, row: &Value) {
    let team = team_of(name);
    if !world.fleet.agents[name].truth().is_online {
        world.fleet.disturb(|other| other == name);
        let agent = world.fleet.agents.get_mut(name).unwrap();
        agent.partition_until(Instant::now());
        agent.start();
        let token = agent.truth().installation.token.clone();
        let tokens = world.api.items("/tokens").await;
        let id = world.fleet.token_ids[&token].clone();
        // A machine whose token was revoked, or lost in a restore, has to be set up again.
        if !tokens.iter().any(|it| it["id"] == id && it["revoked_at"].is_null()) {
            world.fleet.create_token(&world.api, team).await;
            world.fleet.install(world.server.opamp, name);
        }
    } else if row["config"]["override"] == true {
        agents::unpin(world, name).await;
    }
}

/// Leaves a team with a base for all of its agents, and with good releases only.
async fn repair_assignments(
    world: &mut World,
    team: &'static str,
    assignments: &[&Value],
    has_orphan: bool,
) -> Vec<String> {
    let mut pending = Vec::new();
    let base = format!("{team}-base");
    if !assignments.iter().any(|it| config_of(it) == base && it["selector"] == selector(team, "all")) {
        prepare_change(world).await;
        rollouts::release(world, team, (&base, "good", "at-once"), Err("all")).await;
    }
    for &assignment in assignments {
        let is_good = configs::is_good(&configs::release_of(world, assignment).await);
        match text(&assignment["state"]) {
            "done" if is_good && !has_orphan => continue,
            "rolling" if is_good && assignment["stage"]["phase"] == "awaiting approval" => {
                let path = format!("/assignments/{}/approve", text(&assignment["id"]));
                world.api.call(team, "POST", &path, Value::Null).await;
            }
            "rolling" if is_good => {}
            "rolling back" => {}
            "clearing" => rollouts::delete(world, assignment, false).await,
            _ => {
                prepare_change(world).await;
                world.fleet.overrule_gates(team);
                rollouts::release(world, team, (config_of(assignment), "good", "at-once"), Ok(assignment))
                    .await;
            }
        }
        pending.push(format!("a rollout does not end: {}", describe(assignment)));
    }
    pending
}
