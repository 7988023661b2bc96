//! Backups and restores of whole projects, and the cancellation and the undo of a restore.

use std::time::Duration;

use serde_json::{Value, json};

use super::changes::{PROJECT, change};
use super::disasters::calm_database;
use super::{operation, project_items, team_of, text};
use crate::operation::{Arguments, Operation};
use crate::violation::Invariant;
use crate::world::World;

const USER: &[&str] = &["team", "team", "admin"];
const RESTORE_TIME: Duration = Duration::from_mins(1);

pub(super) static OPERATIONS: [Operation; 4] = [
    operation(
        ("back-up-project", "volume backups", 3),
        &["POST /project-backups", "POST /project-backups/plan"],
        &[PROJECT],
        |world, it| Box::pin(back_up(world, it)),
    ),
    operation(
        ("restore-project", "volume backups", 2),
        &["POST /restores", "POST /restores/plan"],
        &[PROJECT, USER],
        |world, it| Box::pin(change(world, it, "POST", "/restores".to_owned(), json!({ "all_of": it[0] }))),
    ),
    operation(
        ("cancel-restore", "volume backups", 2),
        &["POST /restores/{id}/cancel", "POST /restores/{id}/cancel/plan"],
        &[PROJECT, USER],
        |world, it| Box::pin(cancel(world, it)),
    ),
    operation(
        ("undo-restore", "volume backups", 2),
        &["POST /restores/{id}/undo", "POST /restores/{id}/undo/plan"],
        &[PROJECT, USER],
        |world, it| Box::pin(undo(world, it)),
    ),
];

async fn back_up(world: &mut World, arguments: Arguments<'_>) {
    let project = arguments[0];
    for path in ["/project-backups/plan", "/project-backups"] {
        world.api.call(team_of(project), "POST", path, json!({ "project": project })).await;
    }
}

async fn latest(world: &World, project: &str) -> Option<Value> {
    project_items(world, &format!("/restores?project={project}")).await.into_iter().next()
}

async fn act_on(world: &mut World, arguments: Arguments<'_>, restore: &Value, action: &str) {
    change(world, arguments, "POST", format!("/restores/{}/{action}", text(&restore["id"])), Value::Null)
        .await;
}

/// Starts a restore first, unless one is in progress.
async fn cancel(world: &mut World, arguments: Arguments<'_>) {
    let project = arguments[0];
    if latest(world, project).await.is_none_or(|restore| !restore["finished_at"].is_null()) {
        change(world, arguments, "POST", "/restores".to_owned(), json!({ "all_of": project })).await;
    }
    if let Some(restore) = latest(world, project).await {
        act_on(world, arguments, &restore, "cancel").await;
    }
}

/// After a restore and its undo, the database has the rows that it had before both.
async fn undo(world: &mut World, arguments: Arguments<'_>) {
    let project = arguments[0];
    let earlier = latest(world, project).await;
    let before = calm_database(world, project)
        .await
        .filter(|_| earlier.as_ref().is_none_or(|it| !it["finished_at"].is_null()));
    if before.is_some() {
        change(world, arguments, "POST", "/restores".to_owned(), json!({ "all_of": project })).await;
        world.wait(RESTORE_TIME).await;
    }
    let Some(restore) = latest(world, project).await else { return };
    act_on(world, arguments, &restore, "undo").await;
    let Some(before) = before.filter(|_| earlier.is_none_or(|it| it["id"] != restore["id"])) else { return };
    world.wait(RESTORE_TIME).await;
    let has_succeeded = |undo: Value| undo["undoes"] == restore["id"] && undo["state"] == "succeeded";
    if latest(world, project).await.is_some_and(has_succeeded)
        && calm_database(world, project).await.is_some_and(|after| !after.rows.is_superset(&before.rows))
    {
        world.violations.report(Invariant::NoLoss, "the undo of a restore lacks earlier rows", project);
    }
}
