//! Moves of the database to the team's other host. The ledger checks that it keeps every acknowledged row.

use std::time::Duration;

use serde_json::json;

use super::changes::{PROJECT, change};
use super::{check_cause, operation, project_items, text};
use crate::operation::{Arguments, Operation};
use crate::world::World;

const USER: &[&str] = &["team", "team", "admin"];

pub(super) static OPERATIONS: [Operation; 2] = [
    operation(
        ("move-database", "moves", 8),
        &["POST /services/{project}/{service}/move", "POST /services/{project}/{service}/move/plan"],
        &[PROJECT, USER, &["copying", "finishing", "starting"]],
        |world, it| Box::pin(start(world, it)),
    ),
    operation(
        ("cancel-move", "moves", 3),
        &["POST /moves/{id}/cancel", "POST /moves/{id}/cancel/plan"],
        &[PROJECT, USER, &["keep", "keep", "force"]],
        |world, it| Box::pin(cancel(world, it)),
    ),
];

/// Returns once the move has reached a state, so that the next operation meets it there.
async fn start(world: &mut World, arguments: Arguments<'_>) {
    let project = arguments[0];
    let path = format!("/moves?project={project}");
    let earlier = project_items(world, &path).await;
    change(world, arguments, "POST", format!("/services/{project}/db/move"), json!({})).await;
    for _ in 0..120 {
        let moves = project_items(world, &path).await;
        for new in moves.iter().filter(|new| earlier.iter().all(|it| it["id"] != new["id"])) {
            check_cause(world, project, new);
        }
        if moves.first().is_none_or(|it| it["state"] == arguments[2] || !it["finished_at"].is_null()) {
            return;
        }
        world.wait(Duration::from_millis(500)).await;
    }
}

async fn cancel(world: &mut World, arguments: Arguments<'_>) {
    if let Some(latest) = project_items(world, &format!("/moves?project={}", arguments[0])).await.first() {
        let path = format!("/moves/{}/cancel", text(&latest["id"]));
        change(world, arguments, "POST", path, json!({ "force": arguments[2] == "force" })).await;
    }
}
