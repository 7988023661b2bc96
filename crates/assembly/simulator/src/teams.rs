//! The boundary between the teams: neither reads nor changes what belongs to the other.

use serde_json::{Value, json};

use crate::api::TEAMS;
use crate::operation::{Arguments, Operation};
use crate::violation::Invariant;
use crate::world::World;

/// Names that only their team, and the admin, may see.
const NAMES: [(&str, [&str; 4]); 2] =
    [("a", ["a-shop", "a-base", "a-layer", "team=a"]), ("b", ["b-blog", "b-base", "b-layer", "team=b"])];
const LISTS: &[&str] = &[
    "/status",
    "/alerts",
    "/alerts/history",
    "/holds",
    "/overview",
    "/agents",
    "/assignments",
    "/configs",
    "/hosts",
    "/projects",
    "/services",
    "/deployments",
    "/volumes",
    "/backups",
    "/audit",
];

/// Which list the next check reads.
#[derive(Debug, Default)]
pub(crate) struct Model {
    checks: usize,
}

static OPERATIONS: [Operation; 1] = [Operation {
    name: "trespass",
    feature: "teams",
    weight: 4,
    routes: &[],
    arguments: &[
        &TEAMS,
        &["stop", "remove", "secret", "revise", "assign", "label", "drain", "hold", "abort"],
    ],
    run: |world, arguments| Box::pin(trespass(world, arguments)),
}];

pub(crate) fn operations() -> Vec<&'static Operation> {
    OPERATIONS.iter().collect()
}

/// A name of another team in a text that `reader` gets.
pub(crate) fn foreign_name(reader: &str, text: &str) -> Option<&'static str> {
    let others = NAMES.iter().filter(|(team, _)| TEAMS.contains(&reader) && *team != reader);
    others.flat_map(|(_, names)| names).find(|name| text.contains(**name)).copied()
}

/// The first item of a list that belongs to another team.
async fn foreign_id(world: &World, user: &str, list: &str, field: &str) -> Option<String> {
    let is_foreign = |item: &&Value| {
        item["labels"]["team"].as_str().is_some_and(|team| team != user)
            || foreign_name(user, &item.to_string()).is_some()
    };
    let item = world.api.items(list).await.iter().find(is_foreign)?[field].clone();
    Some(item.as_str().map_or_else(|| item.to_string(), str::to_owned))
}

async fn trespass(world: &mut World, arguments: Arguments<'_>) {
    let user = arguments[0];
    let (other, [project, config, ..]) = NAMES.into_iter().find(|(team, _)| *team != user).unwrap();
    let id = async |list, field| foreign_id(world, user, list, field).await.unwrap_or_else(|| "0".to_owned());
    let (method, path, body) = match arguments[1] {
        "stop" => ("POST", format!("/services/{project}/web/stop"), json!({})),
        "remove" => ("DELETE", format!("/projects/{project}?volumes=true"), Value::Null),
        "secret" => ("PATCH", format!("/projects/{project}/variables"), json!({ "variables": { "A": "1" } })),
        "revise" => (
            "POST",
            format!("/configs/{config}/revisions"),
            json!({ "files": [{ "name": "a.yaml", "body": "a: 1" }] }),
        ),
        "assign" => (
            "POST",
            "/assignments".to_owned(),
            json!({ "config": config, "selector": format!("team={other}") }),
        ),
        "label" => (
            "PUT",
            format!("/agents/{}/labels", id("/agents", "instance_uid").await),
            json!({ "labels": { "team": user } }),
        ),
        "drain" => ("POST", format!("/hosts/{}/drain", id("/hosts", "id").await), json!({})),
        "hold" => ("POST", format!("/holds/project:{project}/discard"), json!({ "effects": [] })),
        _ => ("POST", format!("/assignments/{}/abort", id("/assignments", "id").await), json!({})),
    };
    let (status, json) = world.api.call(user, method, &path, body).await;
    if !matches!(status, 403 | 404) {
        let evidence = format!("{user}: {method} {path}: {status} {json}");
        world.violations.report(Invariant::Isolation, "a team is not refused another's object", evidence);
    }
}

/// Reads one list as one team. Reading all of them at every check would cost more than the rest of a run.
pub(crate) async fn check(world: &mut World) {
    world.teams.checks += 1;
    let turn = world.teams.checks + world.seed as usize;
    let (user, list) = (TEAMS[turn % TEAMS.len()], LISTS[turn % LISTS.len()]);
    let (_, json) = world.api.call(user, "GET", list, Value::Null).await;
    let text = json.to_string();
    if let Some(name) = foreign_name(user, &text) {
        world.violations.report(
            Invariant::Isolation,
            "a team sees another's object",
            format!("{user}: {name} in {list}: {text}"),
        );
    }
}
