//! A recovery that is only a test, with or without `--drill`, on a spare machine whose rows must never reach production.
//! The servers of a simulation share one running clock, so the real one is stopped meanwhile.

use std::time::Duration;

use control_plane::recovery::Purpose;
use serde_json::{Value, json};
use server_base::simulation::Simulation;
use tokio::time::sleep;

use super::changes::PROJECT;
use super::compose::CRON_JOB;
use super::disasters::{BACKUP_TIME, back_up, calm_database, replacement_token, start_backup};
use super::ledger::SPARE;
use super::{operation, text};
use crate::api::Api;
use crate::bucket::{Kit, TARGET};
use crate::faults;
use crate::models::host::{Event, ModelHost, Site};
use crate::operation::{Arguments, Operation};
use crate::server::Server;
use crate::violation::Invariant;
use crate::world::World;

/// Long enough for a cron job, and for the alerts about the hosts that a drill lacks.
const DRILL_TIME: Duration = Duration::from_mins(4);
const NOTICE_TIME: Duration = Duration::from_secs(65);

pub(super) static OPERATIONS: [Operation; 1] = [operation(
    ("drill", "disaster", 3),
    &["POST /backup-targets/{name}/scan"],
    &[PROJECT, &["declared", "undeclared"]],
    |world, arguments| Box::pin(drill(world, arguments)),
)];

async fn drill(world: &mut World, arguments: Arguments<'_>) {
    let project = arguments[0];
    let purpose = if arguments[1] == "declared" { Purpose::Drill } else { Purpose::Replacement };
    let kit = Kit::save(world).await;
    let Some(first) = calm_database(world, project).await else { return };
    let Some(saved) = back_up(world, project).await else { return };
    let Some(database) = calm_database(world, project).await else { return };
    // After a move, the server's backup may name the other host, which this drill does not replace.
    if database.host.name != first.host.name {
        return;
    }
    world.server.stop().await;
    let simulation = Simulation::current().unwrap();
    let objects = simulation.objects().await;
    let events = run_copy(world, &kit, purpose, database.host.name).await;

    let violations = world.violations.clone();
    if !events.iter().any(|event| matches!(event, Event::Wrote { rows, .. } if rows.is_superset(&saved))) {
        violations.report(Invariant::Convergence, "a drill does not bring the data back", project);
    }
    if purpose == Purpose::Drill && simulation.objects().await != objects {
        violations.report(Invariant::Isolation, "a drill changes the bucket", project);
    }
    if purpose == Purpose::Drill && events.iter().any(is_cron_job) {
        violations.report(Invariant::Isolation, "a drill runs a cron job", project);
    }
    // The real server could be lost now, before it has noticed anything.
    kit.find(&violations).await;
    faults::restart(world, Duration::ZERO).await;
    world.api.call("admin", "POST", &format!("/backup-targets/{TARGET}/scan"), Value::Null).await;
    world.wait(NOTICE_TIME).await;
    let is_noticed =
        world.api.items("/status").await.iter().any(|item| item["condition"]["reason"] == "target_shared");
    if purpose == Purpose::Replacement && !is_noticed {
        violations.report(Invariant::TrueStatus, "a second server writes to the bucket unnoticed", project);
    }
}

fn is_cron_job(event: &Event) -> bool {
    matches!(event, Event::JobStarted(spec) if spec.command.iter().flatten().any(|word| word == CRON_JOB))
}

/// A server that takes itself for the real one waits for a move's new host, which may have newer data.
async fn give_up_moves(api: &Api) {
    let mut moves = api.items("/moves").await;
    moves.retain(|it| it["state"] == "copying" || it["state"] == "finishing");
    for it in moves {
        // Only a move that has noticed its doubt can be forced.
        sleep(NOTICE_TIME).await;
        let path = format!("/moves/{}/cancel", text(&it["id"]));
        api.call("admin", "POST", &path, json!({ "force": true })).await;
    }
}

/// Recovers the server and one host, takes a backup there, and returns what has happened on the spare machine.
async fn run_copy(world: &World, kit: &Kit, purpose: Purpose, host: &str) -> Vec<Event> {
    let mut server = Server::new();
    kit.recover(&server.data_dir, purpose, &world.violations).await;
    server.start().await;
    let api = world.api.at(server.console);
    // The alerts of a second server would never resolve, which the chat service reports.
    if purpose == Purpose::Replacement {
        for channel in api.items("/alert-channels").await {
            api.call("admin", "DELETE", &format!("/alert-channels/{}", text(&channel["name"])), Value::Null)
                .await;
        }
    }
    sleep(Duration::from_secs(1)).await;
    let (events, mut received) = tokio::sync::mpsc::unbounded_channel();
    let site = Site { server: server.console, events, ..world.hosting.site.clone() };
    let spare = ModelHost::join(SPARE, &replacement_token(&api, host).await, &site, world.seed).await;
    if purpose == Purpose::Replacement {
        give_up_moves(&api).await;
    }
    sleep(DRILL_TIME).await;
    start_backup(&api, super::project_of(host)).await;
    sleep(BACKUP_TIME).await;
    spare.destroy();
    server.stop().await;
    std::iter::from_fn(|| received.try_recv().ok()).map(|(_, event)| event).collect()
}
