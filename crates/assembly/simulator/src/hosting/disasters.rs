//! The loss of a volume, a host, the server or all of them, and the way back that the guide gives.
//!
//! No loss of rows is confirmed here, except by an empty start. So the ledger reports any database that then runs without
//! the rows of its last backup, or without the first row of its data set.

use std::time::Duration;

use serde_json::{Value, json};

use super::changes::{PROJECT, change, deployment_of, send_deployment};
use super::compose::{VOLUME_KEY, compose_text};
use super::{checks, list, operation, project_items, text};
use crate::api::Api;
use crate::bucket::{Kit, TARGET};
use crate::faults;
use crate::faults::duration;
use crate::models::host::{Fault, ModelHost, Rows};
use crate::operation::{Arguments, Operation};
use crate::violation::Invariant;
use crate::world::World;

pub(super) const BACKUP_TIME: Duration = Duration::from_secs(15);
/// Longer than the server needs to declare a host offline.
const OFFLINE_TIME: Duration = Duration::from_secs(70);
const RESTORE_TIME: Duration = Duration::from_secs(90);

pub(super) static OPERATIONS: [Operation; 2] = [
    operation(
        ("lose", "disaster", 8),
        &["PUT /backup-targets/{name}", "POST /hosts/{host}/recover", "POST /hosts/{host}/recover/plan"],
        &[
            PROJECT,
            &["volume", "machine", "host", "server", "everything"],
            &["backed-up", "backed-up", "as-it-is"],
        ],
        |world, arguments| Box::pin(lose(world, arguments)),
    ),
    operation(
        ("cut-restore", "disaster", 2),
        &["POST /restores"],
        &[PROJECT, &["team"], &["0s", "3s", "5s", "6s", "7s", "9s"], &["1s", "2m"]],
        |world, arguments| Box::pin(cut_restore(world, arguments)),
    ),
];

/// A database that works on its project's volume `data`.
pub(super) struct Database {
    pub(super) host: ModelHost,
    volume: String,
    pub(super) rows: Rows,
}

fn database(world: &World, project: &str) -> Option<Database> {
    world.hosting.hosts_of(project).find_map(|host| {
        let engine = host.engine();
        let mut own =
            engine.active().filter(|process| process.spec.project == project && process.is_database());
        let process =
            own.find(|process| process.is_working && process.spec.env[VOLUME_KEY].expose() == "data")?;
        let volume = process.volume.clone()?;
        Some(Database { host: host.clone(), rows: engine.rows_on(&volume)?.clone(), volume })
    })
}

/// The project's database, unless something else is going on that could explain missing rows or a restore that waits.
pub(super) async fn calm_database(world: &mut World, project: &'static str) -> Option<Database> {
    checks::read(world).await;
    checks::settle(world, project).await;
    let holds = world.api.items("/holds").await;
    let model = &world.hosting;
    if holds.iter().any(|hold| hold["kind"] != "history") {
        return None;
    }
    if !model.is_under_control(project) || model.shown.is_deploying(project) {
        return None;
    }
    if model.shown.hosts.iter().any(|host| host["mode"] != "normal") {
        return None;
    }
    if model.hosts_of(project).any(|host| host.engine().foreign_volumes().next().is_some()) {
        return None;
    }
    let ledger = model.ledger(project);
    if ledger.is_loss_confirmed || ledger.is_reverted {
        return None;
    }
    database(world, project)
}

/// Returns the backup's ID, or null.
pub(super) async fn start_backup(api: &Api, project: &str) -> Value {
    let request =
        json!({ "project": project, "volume": "data", "options": { "mode": "live", "target": TARGET } });
    api.call("admin", "POST", "/backups", request).await.1["id"].clone()
}

/// Backs a database up to the bucket, and returns the rows that its latest backup then has at least.
pub(super) async fn back_up(world: &mut World, project: &'static str) -> Option<Rows> {
    let rows = database(world, project)?.rows;
    let id = start_backup(&world.api, project).await;
    world.wait(BACKUP_TIME).await;
    // One that was taken while the clock was ahead may sort before it.
    let newest = project_items(world, &format!("/backups?project={project}")).await.into_iter().next()?;
    (newest["id"] == id && newest["state"] == "succeeded").then_some(rows)
}

async fn lose(world: &mut World, arguments: Arguments<'_>) {
    let project = arguments[0];
    let kit = Kit::save(world).await;
    let saved = if arguments[2] == "backed-up" { back_up(world, project).await } else { None };
    let Some(lost) = calm_database(world, project).await else { return };
    // A restore may have ended meanwhile.
    let saved = saved.filter(|rows| rows.is_subset(&lost.rows));
    if arguments[1] == "server" {
        faults::recover_from_bucket(world, &kit).await;
        return world.wait(RESTORE_TIME).await;
    }
    destroy(world, project, &lost, arguments[1], saved.as_ref()).await;
    world.wait(OFFLINE_TIME).await;
    match arguments[1] {
        "volume" => restore_latest(world, project).await,
        "host" => recover_elsewhere(world, &lost.host).await,
        "everything" => faults::recover_from_bucket(world, &kit).await,
        _ => {}
    }
    if arguments[1] != "volume" {
        replace_machine(world, &lost.host).await;
    }
    world.wait(RESTORE_TIME).await;
    if database(world, project).is_some() {
        return;
    }
    if saved.is_some() {
        let status = world.api.get("/status").await.unwrap_or_default();
        return world.violations.report(
            Invariant::Convergence,
            "data with a backup does not return",
            status.to_string(),
        );
    }
    start_empty(world, project).await;
}

/// Cuts a host's power during a restore. It must return with the old rows, or with all of the backup's.
async fn cut_restore(world: &mut World, arguments: Arguments<'_>) {
    let project = arguments[0];
    Kit::save(world).await;
    let Some(saved) = back_up(world, project).await else { return };
    let Some(old) = calm_database(world, project).await else { return };
    let backups = project_items(world, &format!("/backups?project={project}")).await;
    let Some(backup) = backups.first().filter(|_| saved.is_subset(&old.rows)) else { return };
    change(world, arguments, "POST", "/restores".to_owned(), json!({ "backups": [backup["id"]] })).await;
    world.wait(duration(arguments[2])).await;
    let outage = duration(arguments[3]);
    old.host.inject(Fault::PoweredOff, outage);
    world.wait(outage + RESTORE_TIME).await;
    // The checks at the end of the script report a database that stays down.
    let Some(found) = database(world, project) else { return };
    let expected = if found.volume == old.volume { &old.rows } else { &saved };
    if !expected.is_subset(&found.rows) {
        world.violations.report(
            Invariant::NoLoss,
            "an interrupted restore leaves a part of the rows",
            project,
        );
    }
}

async fn destroy(
    world: &mut World,
    project: &'static str,
    lost: &Database,
    what: &str,
    saved: Option<&Rows>,
) {
    let gone = if what == "volume" {
        lost.host.docker(|engine| engine.remove_volume(&lost.volume));
        vec![lost.volume.clone()]
    } else {
        lost.host.destroy()
    };
    // The ledger first judges the rows that are on their way to it.
    tokio::time::sleep(Duration::from_millis(1)).await;
    world.hosting.promises.remove(project);
    let mut ledger = world.hosting.ledger(project);
    for volume in gone {
        let kept = saved.filter(|_| volume == lost.volume);
        ledger.lose(&(lost.host.name.to_owned(), volume), kept);
    }
}

/// `muster backups restore PROJECT/data`. If it asks, the answer is the data in use.
async fn restore_latest(world: &World, project: &str) {
    let backups = project_items(world, &format!("/backups?project={project}&volume=data")).await;
    if let Some(latest) =
        backups.iter().find(|backup| backup["latest"] == true && backup["line"] == "current")
    {
        world.api.call("admin", "POST", "/restores", json!({ "backups": [latest["id"]] })).await;
    }
}

async fn recover_elsewhere(world: &mut World, host: &ModelHost) {
    let path = format!("/hosts/{}/recover", host.name);
    world.api.call("admin", "POST", &format!("{path}/plan"), json!({})).await;
    world.api.call("admin", "POST", &path, json!({})).await;
    world.wait(RESTORE_TIME).await;
}

pub(super) async fn replacement_token(api: &Api, host: &str) -> String {
    text(&api.call_ok("admin", "POST", "/join-tokens", json!({ "for_host": host })).await["token"]).to_owned()
}

async fn replace_machine(world: &mut World, host: &ModelHost) {
    host.replace(&replacement_token(&world.api, host.name).await, world.server.console).await;
    // A server from before the join would not let the new machine connect.
    world.faults.snapshots = vec![world.server.copy_data()];
}

async fn start_empty(world: &mut World, project: &'static str) {
    let mut volumes = project_items(world, &format!("/volumes?project={project}")).await;
    volumes
        .retain(|volume| list(&volume["conditions"]).iter().any(|condition| condition["reason"] == "lost"));
    for volume in &volumes {
        change(
            world,
            &[project, "admin"],
            "DELETE",
            format!("/volumes/{}", text(&volume["id"])),
            Value::Null,
        )
        .await;
    }
    if volumes.is_empty() {
        send_deployment(world, &[project, "admin"], deployment_of(&compose_text(project, "plain"))).await;
    }
    world.wait(RESTORE_TIME).await;
}
