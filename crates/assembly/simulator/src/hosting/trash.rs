//! The trash. No run lasts as long as its retention, so a volume may be deleted only after a purge, whatever the clock says.

use serde_json::Value;

use super::changes::{PROJECT, change};
use super::{operation, project_items, text};
use crate::operation::{Arguments, Operation};
use crate::world::World;

const KIND: &[&str] = &["project", "project", "volume", "backup"];

pub(super) static OPERATIONS: [Operation; 2] = [
    operation(
        ("restore-from-trash", "removal", 4),
        &["POST /trash/{id}/restore", "POST /trash/{id}/restore/plan"],
        &[PROJECT, &["admin", "admin", "team"], KIND, &["keep", "switch"]],
        |world, it| Box::pin(restore(world, it)),
    ),
    operation(
        ("purge", "removal", 2),
        &["DELETE /trash/{id}", "DELETE /trash/{id}/plan"],
        &[PROJECT, &["admin"], KIND],
        |world, it| Box::pin(purge(world, it)),
    ),
];

async fn newest(world: &World, arguments: Arguments<'_>) -> Option<String> {
    let entries = project_items(world, &format!("/trash?project={}", arguments[0])).await;
    let entry = entries.iter().find(|it| it["kind"] == arguments[2] && it["purging"] == false)?;
    Some(format!("/trash/{}", text(&entry["id"])))
}

/// A volume that is back under its key must have the rows that it had.
async fn restore(world: &mut World, arguments: Arguments<'_>) {
    let Some(path) = newest(world, arguments).await else { return };
    let (project, switch) = (arguments[0], arguments[2] == "volume" && arguments[3] == "switch");
    change(world, arguments, "POST", format!("{path}/restore?switch={switch}"), Value::Null).await;
    for volume in project_items(world, &format!("/volumes?project={project}")).await {
        if volume["state"] == "in_use" && arguments[2] == "project" {
            let place = (text(&volume["host"]).to_owned(), text(&volume["docker_name"]).to_owned());
            world.hosting.ledger(project).restore(&place);
        }
    }
}

pub(super) async fn purge(world: &mut World, arguments: Arguments<'_>) {
    if let Some(path) = newest(world, arguments).await {
        change(world, arguments, "DELETE", path, Value::Null).await;
    }
}

/// The host and Docker name of the volume that a plan's line deletes for good.
pub(super) fn purged_volume(line: &str) -> Option<(String, String)> {
    let (name, rest) = line.strip_prefix("deletes the Docker volume ")?.split_once(" on ")?;
    Some((rest.split(' ').next()?.to_owned(), name.to_owned()))
}
