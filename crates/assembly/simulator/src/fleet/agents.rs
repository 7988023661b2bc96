//! What users do with agents: labels, pins, secrets, restarts, forgetting them, and enrolment tokens.

use serde_json::{Value, json};
use tokio::time::Instant;

use super::{AGENTS, Model, USERS, configs, prepare_change, selector, team_of, text, user};
use crate::api::{Api, TEAMS};
use crate::operation::{Arguments, Operation};
use crate::violation::Invariant;
use crate::world::World;

/// One agent, or all of a team.
const TARGETS: &[&str] = &["a1", "a2", "a3", "a4", "b1", "a", "a", "a"];

pub(super) static OPERATIONS: [Operation; 8] = [
    Operation {
        name: "label-agents",
        feature: "agent labels",
        weight: 6,
        routes: &["POST /labels/preview", "POST /labels"],
        arguments: &[TARGETS, &["ring=1", "ring=1", "ring-", "region=us", "region-"], USERS],
        run: |world, arguments| Box::pin(label(world, arguments)),
    },
    Operation {
        name: "pin",
        feature: "assignments",
        weight: 2,
        routes: &["POST /agents/{uid}/config/preview", "PUT /agents/{uid}/config"],
        arguments: &[AGENTS, &["first", "latest"]],
        run: |world, arguments| Box::pin(pin(world, arguments[0], arguments[1] == "first")),
    },
    Operation {
        name: "unpin",
        feature: "assignments",
        weight: 2,
        routes: &["DELETE /agents/{uid}/config"],
        arguments: &[AGENTS],
        run: |world, arguments| Box::pin(unpin(world, arguments[0])),
    },
    Operation {
        name: "set-agent-key",
        feature: "agent secrets",
        weight: 3,
        routes: &["POST /config-secrets/{name}/preview", "PUT /config-secrets/{name}"],
        arguments: &[&TEAMS, &["valid", "valid", "expired"]],
        run: |world, arguments| Box::pin(set_key(world, arguments[0], arguments[1])),
    },
    Operation {
        name: "restart-agents",
        feature: "agent commands",
        weight: 3,
        routes: &["POST /restarts"],
        arguments: &[TARGETS],
        run: |world, arguments| Box::pin(restart(world, arguments[0])),
    },
    Operation {
        name: "forget-agents",
        feature: "agent churn",
        weight: 2,
        routes: &["POST /agents/forget"],
        arguments: &[TARGETS],
        run: |world, arguments| Box::pin(forget(world, arguments[0])),
    },
    Operation {
        name: "validate-config",
        feature: "agent commands",
        weight: 1,
        routes: &["POST /agents/validate-config", "POST /configs/check"],
        arguments: &[super::CONFIGS, &["good", "invalid"]],
        run: |world, arguments| Box::pin(validate(world, arguments[0], arguments[1])),
    },
    Operation {
        name: "replace-token",
        feature: "agent churn",
        weight: 1,
        routes: &["POST /tokens", "DELETE /tokens/{id}"],
        arguments: &[&TEAMS, &["keep", "revoke"]],
        run: |world, arguments| Box::pin(replace_token(world, arguments[0], arguments[1] == "revoke")),
    },
];

impl Model {
    pub(super) async fn create_token(&mut self, api: &Api, team: &'static str) {
        let new = json!({ "label": format!("{team}-agents"), "agent_labels": { "team": team } });
        let created = api.call_ok(team, "POST", "/tokens", new).await;
        // A restored database reuses the IDs of the tokens that it lost.
        self.token_ids.values_mut().filter(|id| **id == created["id"]).for_each(|id| *id = json!("lost"));
        self.token_ids.insert(text(&created["token"]).to_owned(), created["id"].clone());
        self.tokens.insert(team, text(&created["token"]).to_owned());
    }
}

/// Prepares a change to a choice of [`TARGETS`], and returns the request that selects them.
async fn select(world: &mut World, target: &str) -> Value {
    prepare_change(world).await;
    world.fleet.disturb(|name| name.starts_with(target));
    match world.fleet.uid(target) {
        Some(uid) => json!({ "agents": [uid] }),
        None => json!({ "selector": selector(team_of(target), "all") }),
    }
}

/// Sends `body` to a preview and then to its change, which confirms the effects.
async fn change(
    world: &mut World,
    (target, user): (&'static str, &'static str),
    routes: [(&str, &str); 2],
    body: Value,
) {
    let (status, plan) = world.api.call(user, routes[0].0, routes[0].1, body.clone()).await;
    if status < 300 && world.api.call(user, routes[1].0, routes[1].1, body).await.0 < 300 {
        world.fleet.confirm_plan(target, &plan);
    }
}

async fn label(world: &mut World, arguments: Arguments<'_>) {
    let (team, mut body) = (team_of(arguments[0]), select(world, arguments[0]).await);
    match arguments[1].split_once('=') {
        Some((key, value)) => body["set"] = json!({ key: value }),
        None => body["remove"] = json!([arguments[1].trim_end_matches('-')]),
    }
    change(
        world,
        (arguments[0], user(arguments[2], team)),
        [("POST", "/labels/preview"), ("POST", "/labels")],
        body,
    )
    .await;
    super::status::read_agents(world).await;
}

async fn pin(world: &mut World, name: &'static str, is_first: bool) {
    let Some(uid) = world.fleet.uid(name) else { return };
    select(world, name).await;
    let (team, path) = (team_of(name), format!("/agents/{uid}/config"));
    world.fleet.overrule_gates(team);
    let body = json!({ "config": format!("{team}-base"), "revision": is_first.then_some(1) });
    change(world, (name, team), [("POST", &format!("{path}/preview")), ("PUT", &path)], body).await;
}

pub(super) async fn unpin(world: &mut World, name: &'static str) {
    let Some(uid) = world.fleet.uid(name) else { return };
    select(world, name).await;
    let (team, path) = (team_of(name), format!("/agents/{uid}/config"));
    change(world, (name, team), [("GET", &format!("{path}/unpin-preview")), ("DELETE", &path)], Value::Null)
        .await;
}

pub(super) async fn set_key(world: &mut World, team: &'static str, choice: &str) {
    select(world, team).await;
    let (path, body) = (format!("/config-secrets/{team}-key"), world.fleet.new_secret(choice));
    let at_once = format!("{path}?at_once=true");
    change(world, (team, team), [("POST", &format!("{path}/preview")), ("PUT", &at_once)], body).await;
}

async fn forget(world: &mut World, target: &str) {
    let body = select(world, target).await;
    world.api.call(team_of(target), "POST", "/agents/forget", body).await;
}

async fn restart(world: &mut World, target: &str) {
    let body = select(world, target).await;
    let requested_at = Instant::now();
    let (status, restart) = world.api.call(team_of(target), "POST", "/restarts", body).await;
    if status < 300 {
        world.fleet.restarts.push((text(&restart["id"]).to_owned(), requested_at, world.faults.rewinds));
    }
}

/// An agent that reports results is shown as restarted only if a command has since made it start a Collector.
pub(super) async fn check_restarts(world: &mut World) {
    for (id, requested_at, rewinds) in std::mem::take(&mut world.fleet.restarts) {
        // A restored database reuses the IDs of the restarts that it lost.
        if rewinds != world.faults.rewinds {
            continue;
        }
        let Some(restart) = world.api.get(&format!("/restarts/{id}")).await else { continue };
        let rows = restart["agents"].as_array().unwrap();
        for (name, agent) in &world.fleet.agents {
            let truth = agent.truth();
            let uid = truth.installation.uid.to_string();
            let Some(row) = rows.iter().find(|row| row["instance_uid"] == uid) else { continue };
            let has_restarted = truth.restarted_at.is_some_and(|at| at >= requested_at);
            if row["reports_result"] == true && row["state"] == "restarted" && !has_restarted {
                let evidence = format!("{name}: {row}");
                world.violations.report(
                    Invariant::TrueStatus,
                    "a restart that did not happen is shown",
                    evidence,
                );
            }
        }
        if restart["done"] == false {
            world.fleet.restarts.push((id, requested_at, rewinds));
        }
    }
}

async fn validate(world: &mut World, config: &str, variant: &str) {
    let (team, files) = (team_of(config), configs::files(&world.fleet.new_release(config, variant)));
    world.api.call(team, "POST", "/configs/check", json!({ "files": files })).await;
    let request = json!({ "selector": selector(team, "all"), "config": config, "files": files });
    world.api.call(team, "POST", "/agents/validate-config", request).await;
}

async fn replace_token(world: &mut World, team: &'static str, revoke: bool) {
    select(world, team).await;
    if revoke {
        let path = format!("/tokens/{}", text(&world.fleet.token_ids[&world.fleet.tokens[team]]));
        world.api.call(team, "DELETE", &path, Value::Null).await;
    }
    world.fleet.create_token(&world.api, team).await;
}
