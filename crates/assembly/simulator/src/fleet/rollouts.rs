//! What users do with assignments and rollouts. As in the CLI, a change follows its preview, and confirms its effects.

use std::time::Duration;

use serde_json::{Value, json};

use super::configs::{self, BATCH_PERCENT, VARIANTS, config_of};
use super::history::Staged;
use super::{CONFIGS, USERS, prepare_change, selector, status, team_of, text, user};
use crate::api::TEAMS;
use crate::models::agent::{ModelAgent, OBSERVATION_TIME};
use crate::models::collector::Collector;
use crate::operation::{Arguments, Operation};
use crate::world::World;

const STRATEGIES: &[&str] = &["pause", "rollback", "rollback", "approval", "canary", "at-once"];
/// Which of a configuration's assignments, by priority.
const RANKS: &[&str] = &["lowest", "highest"];
const STAGE_POLL_INTERVAL: Duration = Duration::from_secs(15);
const STAGE_POLLS: usize = 24;

pub(super) static OPERATIONS: [Operation; 8] = [
    Operation {
        name: "roll-out",
        feature: "rollout",
        weight: 8,
        routes: &[
            "POST /configs",
            "POST /configs/{name}/revisions",
            "POST /assignments/preview",
            "POST /assignments",
            "POST /assignments/{id}/revision",
        ],
        arguments: &[CONFIGS, VARIANTS, STRATEGIES, USERS],
        run: |world, arguments| Box::pin(roll_out(world, arguments, false)),
    },
    Operation {
        name: "await-stage",
        feature: "rollout",
        weight: 3,
        routes: &[],
        arguments: &[&["1", "2", "3", "4", "4"]],
        run: |world, arguments| Box::pin(await_stage(world, arguments[0].parse().unwrap())),
    },
    Operation {
        name: "assign-to-ring",
        feature: "agent labels",
        weight: 3,
        routes: &["POST /assignments"],
        arguments: &[CONFIGS, VARIANTS, STRATEGIES, USERS],
        run: |world, arguments| Box::pin(roll_out(world, arguments, true)),
    },
    Operation {
        name: "control-rollout",
        feature: "rollout control",
        weight: 6,
        routes: &[
            "POST /assignments/{id}/pause",
            "POST /assignments/{id}/resume",
            "POST /assignments/{id}/abort",
            "POST /assignments/{id}/approve",
        ],
        arguments: &[CONFIGS, RANKS, &["pause", "resume", "abort", "approve"]],
        run: |world, arguments| Box::pin(control(world, arguments)),
    },
    Operation {
        name: "redo-rollout",
        feature: "rollout control",
        weight: 3,
        routes: &["POST /assignments/{id}/retry", "POST /assignments/{id}/revision"],
        arguments: &[CONFIGS, RANKS, &["retry", "roll-back"]],
        run: |world, arguments| Box::pin(redo(world, arguments)),
    },
    Operation {
        name: "retarget",
        feature: "agent labels",
        weight: 2,
        routes: &["PATCH /assignments/{id}"],
        arguments: &[CONFIGS, RANKS, &["all", "ring"], &["0", "20"]],
        run: |world, arguments| Box::pin(retarget(world, arguments)),
    },
    Operation {
        name: "unassign",
        feature: "assignments",
        weight: 2,
        routes: &["DELETE /assignments/{id}"],
        arguments: &[CONFIGS, RANKS, &["keep", "clear"]],
        run: |world, arguments| Box::pin(unassign(world, arguments)),
    },
    Operation {
        name: "answer-agent-holds",
        feature: "rollout",
        weight: 2,
        routes: &["POST /holds/{id}/release", "POST /holds/{id}/discard"],
        arguments: &[&["a", "b", "admin"], &["release", "release", "discard"]],
        run: |world, arguments| Box::pin(answer_holds(world, arguments[0], arguments[1])),
    },
];

/// The assignment that the first two arguments name.
async fn find(world: &mut World, arguments: Arguments<'_>) -> Option<Value> {
    world.fleet.may_fail_gates = true;
    let mut found = prepare_change(world).await.into_iter().filter(|it| config_of(it) == arguments[0]);
    if arguments[1] == "highest" { found.next() } else { found.next_back() }
}

fn path(assignment: &Value, suffix: &str) -> String {
    format!("/assignments/{}{suffix}", text(&assignment["id"]))
}

fn merged(mut base: Value, changes: &Value) -> Value {
    base.as_object_mut().unwrap().extend(changes.as_object().cloned().unwrap_or_default());
    base
}

/// The preview request for an assignment as it is.
fn as_it_is(assignment: &Value) -> Value {
    json!({
        "config": reference(config_of(assignment)),
        "revision": assignment["revision"],
        "selector": assignment["selector"],
        "priority": assignment["priority"],
        "assignment": assignment["id"],
    })
}

fn reference(config: &str) -> String {
    if configs::is_layer(config) { format!("layer/{config}") } else { config.to_owned() }
}

/// Previews `subject` with the changes in `body`, and then sends `body`. Returns whether both succeeded.
async fn change(
    world: &mut World,
    user: &'static str,
    subject: Value,
    route: (&str, &str),
    body: Value,
) -> bool {
    let team = team_of(config_of(&subject));
    let (status, preview) =
        world.api.call(user, "POST", "/assignments/preview", merged(subject, &body)).await;
    let is_done = status < 300 && world.api.call(user, route.0, route.1, body).await.0 < 300;
    if is_done {
        world.fleet.confirm_plan(team, &preview["impact"]);
    }
    is_done
}

/// Every field is given, so that nothing is inherited from the assignment.
fn strategy(choice: &str, team: &str) -> Value {
    let is_staged = choice != "at-once";
    let strategy = json!({
        "soak_seconds": if is_staged { 60 } else { 0 },
        "canary": if choice == "canary" { format!("host.name={team}-agent1") } else { String::new() },
        "approval": if choice == "approval" { "first" } else { "none" },
        "on_failure": if choice == "rollback" { "rollback" } else { "pause" },
    });
    json!({ "batch_percent": if is_staged { BATCH_PERCENT } else { 100 }, "strategy": strategy })
}

async fn roll_out(world: &mut World, arguments: Arguments<'_>, to_ring: bool) {
    let &[config, variant, strategy, choice] = arguments else { return };
    let assignments = prepare_change(world).await;
    let assignment = assignments.iter().rfind(|it| config_of(it) == config && !to_ring);
    if team_of(config) == "a" {
        let is_calm = !world.fleet.may_fail_gates || is_calm(world, &assignments);
        world.fleet.may_fail_gates = !is_calm || to_ring || variant != "good" || strategy == "at-once";
    }
    let target = assignment.ok_or(if to_ring { "ring" } else { "all" });
    release(world, user(choice, team_of(config)), (config, variant, strategy), target).await;
}

/// Whether team `a` has only its base, and all of its agents have long delivered on that.
fn is_calm(world: &World, assignments: &[Value]) -> bool {
    let own: Vec<_> = assignments.iter().filter(|it| team_of(config_of(it)) == "a").collect();
    let is_steady = |agent: &ModelAgent| {
        let truth = agent.truth();
        let delivers = |it: &Collector| it.config.is_sound() && it.failing_since().is_none();
        truth.collector.as_ref().is_some_and(delivers)
            && truth.config.releases.values().all(|it| configs::is_good(it))
            && truth.observed_since.is_some_and(|since| since.elapsed() > 3 * OBSERVATION_TIME)
            && !truth.is_applying()
    };
    matches!(own[..], [base] if status::has_succeeded(base) && base["selector"] == selector("a", "all"))
        && world.fleet.team_agents("a").all(|(_, agent)| is_steady(agent))
}

/// Waits until no rollout is before this stage, so that the next steps meet the later stages too.
async fn await_stage(world: &mut World, stage: u64) {
    let is_before = |it: &Value| it["state"] == "rolling" && it["stage"]["number"].as_u64() < Some(stage);
    for _ in 0..STAGE_POLLS {
        if !world.api.items("/assignments").await.iter().any(is_before) {
            break;
        }
        world.wait(STAGE_POLL_INTERVAL).await;
    }
}

/// Saves a revision, and rolls it out by an assignment, or else by a new one with a choice of [`selector`].
pub(super) async fn release(
    world: &mut World,
    user: &'static str,
    (config, variant, choice): (&str, &str, &str),
    target: Result<&Value, &str>,
) {
    let (team, text) = (team_of(config), world.fleet.new_release(config, variant));
    let files = configs::files(&text);
    let (status, saved) = match world.api.get(&format!("/configs/{config}")).await {
        Some(_) => {
            world
                .api
                .call(user, "POST", &format!("/configs/{config}/revisions"), json!({ "files": files }))
                .await
        }
        None => world.api.call(user, "POST", "/configs", json!({ "name": config, "files": files })).await,
    };
    if status >= 300 {
        return;
    }
    if choice != "at-once" {
        let replaced = world.fleet.replaced_at.iter();
        let replaced = replaced.filter(|(name, at)| team_of(name) == team && at.elapsed().as_secs() == 0);
        let staged = Staged { replaced: replaced.count(), ..Staged::default() };
        world.fleet.staged.insert(configs::release_in(&text).to_owned(), staged);
    }
    let body = merged(strategy(choice, team), &json!({ "revision": saved["number"].as_u64().unwrap_or(1) }));
    match target {
        Ok(it) => change(world, user, as_it_is(it), ("POST", &path(it, "/revision")), body).await,
        Err(agents) => {
            let priority = if agents == "ring" { 10 } else { 0 };
            let new = json!({ "config": reference(config), "selector": selector(team, agents), "priority": priority });
            change(world, user, new.clone(), ("POST", "/assignments"), merged(new, &body)).await
        }
    };
}

async fn control(world: &mut World, arguments: Arguments<'_>) {
    let Some(assignment) = find(world, arguments).await else { return };
    let verb = arguments[2];
    let body = if matches!(verb, "pause" | "abort") { json!({}) } else { Value::Null };
    let (status, _) =
        world.api.call(team_of(arguments[0]), "POST", &path(&assignment, &format!("/{verb}")), body).await;
    if status < 300 && verb == "resume" {
        world.fleet.overrule_gates(arguments[0]);
    }
}

async fn redo(world: &mut World, arguments: Arguments<'_>) {
    let Some(assignment) = find(world, arguments).await else { return };
    let revision = assignment["revision"].as_u64().unwrap();
    let (suffix, revision) = match arguments[2] {
        "retry" => ("/retry", revision),
        _ => (
            "/revision",
            assignment["settled_revision"].as_u64().filter(|it| *it != revision).unwrap_or(revision - 1),
        ),
    };
    let (route, body) = (("POST", &*path(&assignment, suffix)), json!({ "revision": revision }));
    if change(world, team_of(arguments[0]), as_it_is(&assignment), route, body).await {
        world.fleet.overrule_gates(arguments[0]);
    }
}

async fn retarget(world: &mut World, arguments: Arguments<'_>) {
    let Some(assignment) = find(world, arguments).await else { return };
    let (team, priority) = (team_of(arguments[0]), arguments[3].parse::<i32>().unwrap());
    let body = json!({ "selector": selector(team, arguments[2]), "priority": priority });
    if change(world, team, as_it_is(&assignment), ("PATCH", &path(&assignment, "")), body).await {
        world.fleet.disturb(|name| team_of(name) == team);
    }
}

async fn unassign(world: &mut World, arguments: Arguments<'_>) {
    if let Some(assignment) = find(world, arguments).await {
        delete(world, &assignment, arguments[2] == "clear").await;
    }
}

pub(super) async fn delete(world: &mut World, assignment: &Value, clear: bool) {
    let team = team_of(config_of(assignment));
    let preview = path(assignment, if clear { "/clear-preview" } else { "/delete-preview" });
    let (_, plan) = world.api.call(team, "GET", &preview, Value::Null).await;
    if world.api.call(team, "DELETE", &path(assignment, &format!("?clear={clear}")), Value::Null).await.0
        < 300
    {
        world.fleet.confirm_plan(team, &plan);
    }
}

/// The holds of agents that a user sees.
pub(super) async fn holds(world: &World, user: &'static str) -> Vec<Value> {
    let list = world.api.call_ok(user, "GET", "/holds", Value::Null).await;
    list["items"].as_array().unwrap().iter().filter(|hold| hold["kind"] == "agents").cloned().collect()
}

async fn answer_holds(world: &mut World, user: &'static str, answer: &str) {
    for hold in holds(world, user).await {
        answer_hold(world, user, &hold, answer).await;
    }
}

pub(super) async fn answer_hold(world: &mut World, user: &'static str, hold: &Value, answer: &str) {
    prepare_change(world).await;
    let path = format!("/holds/{}/{answer}", text(&hold["id"]));
    let (status, _) = world.api.call(user, "POST", &path, json!({ "effects": hold["effects"] })).await;
    // A summary names agents or a configuration, except that of pinned agents after a restore.
    let is_about = |team: &&str| {
        text(&hold["summary"]).contains(&format!(" {team}-")) || hold["subject"] == "restored-pins"
    };
    for team in TEAMS.into_iter().filter(|team| status < 300 && answer == "release" && is_about(team)) {
        let summary = text(&hold["summary"]);
        let is_named = |name: &&str| summary.contains(&format!("{team}-agent{}", &name[1..]));
        let named: Vec<_> = world.fleet.team_agents(team).map(|it| it.0).filter(is_named).collect();
        for target in if named.is_empty() || summary.contains("and others") { vec![team] } else { named } {
            let effects = hold["effects"].as_array().unwrap().iter();
            world.fleet.confirmed.extend(effects.map(|effect| (target, text(effect).to_owned())));
        }
        world.fleet.overrule_gates(team);
    }
}
