//! Declared and continuous backups, and restore tests.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};

use super::changes::{DEPLOY, PROJECT, change, deployment_of, send_deployment};
use super::compose::{self, VOLUME_KEY};
use super::{list, operation, project_items, team_of, text};
use crate::models::host::Rows;
use crate::operation::{Arguments, Operation};
use crate::violation::Invariant;
use crate::world::World;

/// The check that fails on a model host.
const BROKEN_CHECK: &str = "broken";
/// Enough for a deployment and a scheduled backup, or for a restore test.
const WORK_TIME: Duration = Duration::from_mins(4);

pub(super) static OPERATIONS: [Operation; 4] = [
    operation(("stream-log", "volume backups", 4), DEPLOY, &[PROJECT, &["team"]], |world, it| {
        Box::pin(stream_log(world, it))
    }),
    operation(
        ("restore-time", "volume backups", 3),
        &["POST /restores", "POST /restores/plan"],
        &[PROJECT, &["team"]],
        |world, it| Box::pin(restore_time(world, it)),
    ),
    operation(
        ("declare-backup", "volume backups", 4),
        DEPLOY,
        &[PROJECT, &["team"], &["plain", "plain", "renamed-service", "renamed-volume"]],
        |world, it| Box::pin(declare(world, it)),
    ),
    operation(
        ("test-restore", "volume backups", 3),
        &["POST /restore-tests"],
        &[PROJECT, &["select", BROKEN_CHECK]],
        |world, it| Box::pin(test_restore(world, it)),
    ),
];

/// The keys of the volumes that a project's working databases write to.
fn keys_in_use(world: &World, project: &str) -> BTreeSet<String> {
    let mut keys = BTreeSet::new();
    for host in world.hosting.hosts_of(project) {
        let engine = host.engine();
        let databases =
            engine.active().filter(|it| it.spec.project == project && it.is_database() && it.is_working);
        keys.extend(databases.map(|it| it.spec.env[VOLUME_KEY].expose().to_owned()));
    }
    keys
}

/// Whichever volume the database writes to must get a backup.
async fn declare(world: &mut World, arguments: Arguments<'_>) {
    let (project, option) = (arguments[0], arguments[2]);
    let mut file: Value = serde_json::from_str(&compose::compose_text(project, option)).unwrap();
    let service = if option == "renamed-service" { "store" } else { "db" };
    file["services"][service]["x-muster"]["backup"] = json!({ "schedule": "*/2 * * * *", "retention": 2 });
    let (deployments, backups) =
        (format!("/deployments?project={project}&limit=1"), format!("/backups?project={project}"));
    let (previous, known) = (project_items(world, &deployments).await, project_items(world, &backups).await);
    let (was_calm, up_since) = (world.hosting.is_under_control(project), world.faults.up_since);
    send_deployment(world, arguments, deployment_of(&file.to_string())).await;
    world.wait(WORK_TIME).await;
    let is_new = |it: &Value, old: &[Value]| old.iter().all(|old| old["id"] != it["id"]);
    let is_done = project_items(world, &deployments)
        .await
        .iter()
        .any(|it| is_new(it, &previous) && it["state"] == "done");
    if !(is_done && was_calm && world.hosting.is_under_control(project) && world.faults.up_since == up_since)
    {
        return;
    }
    let (taken, volumes) = (
        project_items(world, &backups).await,
        project_items(world, &format!("/volumes?project={project}")).await,
    );
    for key in keys_in_use(world, project) {
        let is_overridden = volumes.iter().any(|it| {
            it["name"] == key
                && it["schedule"].is_object()
                && it["schedule"]["declared_by"].is_null()
                && it["schedule"]["by_default"] == false
        });
        if !is_overridden && !taken.iter().any(|it| it["volume"] == key && is_new(it, &known)) {
            let evidence = format!("{project}/{key}");
            world.violations.report(Invariant::TruePlan, "a declared backup is not taken", evidence);
        }
    }
}

/// The volume `data` and its rows, if it has a continuous schedule and a database works on it undisturbed.
async fn streamed(world: &World, project: &'static str) -> Option<(Value, Rows)> {
    let volumes = project_items(world, &format!("/volumes?project={project}")).await;
    let volume =
        volumes.into_iter().find(|it| it["name"] == "data" && it["schedule"]["continuous"] == true)?;
    let rows = world
        .hosting
        .hosts_of(project)
        .find_map(|it| it.engine().rows_on(text(&volume["docker_name"])).cloned())?;
    let is_calm = world.hosting.is_under_control(project) && !world.hosting.shown.is_deploying(project);
    (is_calm && keys_in_use(world, project).contains("data")).then_some((volume, rows))
}

fn end_of_log(volume: &Value) -> Option<&str> {
    list(&volume["restorable_periods"]).last().map(|it| text(&it["until"]))
}

/// The log must grow every minute, also from one base to the next.
async fn stream_log(world: &mut World, arguments: Arguments<'_>) {
    let project = arguments[0];
    let mut file: Value = serde_json::from_str(&compose::compose_text(project, "plain")).unwrap();
    file["services"]["db"]["x-muster"]["backup"] =
        json!({ "schedule": "continuous", "base_schedule": "*/2 * * * *", "retention": 2 });
    let (was_calm, up_since) = (world.hosting.is_under_control(project), world.faults.up_since);
    send_deployment(world, arguments, deployment_of(&file.to_string())).await;
    world.wait(Duration::from_mins(1)).await;
    let Some((mut before, _)) = streamed(world, project).await.filter(|_| was_calm) else { return };
    for _ in 0..2 {
        world.wait(Duration::from_mins(1)).await;
        let Some((after, _)) = streamed(world, project).await.filter(|_| world.faults.up_since == up_since)
        else {
            return;
        };
        if before["restorable_periods"] == after["restorable_periods"] {
            world.violations.report(
                Invariant::TruePlan,
                "a continuous backup stands still",
                after.to_string(),
            );
        }
        before = after;
    }
}

/// A restore to a time must have the rows from before it.
async fn restore_time(world: &mut World, arguments: Arguments<'_>) {
    let project = arguments[0];
    let Some((first, earlier)) = streamed(world, project).await else { return };
    world.wait(Duration::from_mins(1)).await;
    let has_grown = |it: &(Value, Rows)| it.0["id"] == first["id"] && end_of_log(&it.0) > end_of_log(&first);
    let Some((volume, _)) = streamed(world, project).await.filter(has_grown) else { return };
    let request = json!({ "backups": [volume["last_backup"]["id"]], "at": end_of_log(&volume) });
    change(world, arguments, "POST", "/restores".to_owned(), request).await;
    world.wait(Duration::from_mins(1)).await;
    if streamed(world, project).await.is_some_and(|(_, rows)| !rows.is_superset(&earlier)) {
        world.violations.report(Invariant::NoLoss, "a restore to a time lacks earlier rows", project);
    }
}

async fn test_restore(world: &mut World, arguments: Arguments<'_>) {
    let (project, check) = (arguments[0], arguments[1]);
    let request = json!({ "project": project, "volume": "data", "check": check });
    let (status, started) = world.api.call(team_of(project), "POST", "/restore-tests", request).await;
    if status >= 300 || check != BROKEN_CHECK {
        return;
    }
    world.wait(WORK_TIME / 2).await;
    let path = format!("/restore-tests/{}", text(&started["id"]));
    if let Some(test) = world.api.get(&path).await.filter(|it| it["state"] == "passed") {
        world.violations.report(
            Invariant::TrueStatus,
            "a restore test passes without its check",
            test.to_string(),
        );
    }
}
