//! Time, and the faults of the server itself: restarts, crashes, restores, a database that loses commits, and a clock
//! that jumps.

use std::path::PathBuf;
use std::time::Duration;

use control_plane::archive;
use control_plane::config::Storage;
use control_plane::recovery::Purpose;
use serde_json::json;
use server_base::clock;
use server_base::simulation::Simulation;
use store::history::{HistoryEvent, Loss};
use store::{OpenOptions, Store};
use tokio::time::Instant;

use crate::bucket::Kit;
use crate::operation::Operation;
use crate::server::copy_directory;
use crate::world::World;

const OUTAGES: &[&str] = &["1s", "20s", "3m"];
const AGES: &[&str] = &["latest", "latest", "first"];

#[derive(Debug)]
pub(crate) struct Model {
    /// The last start of the server or jump of its clock. Delays count from here.
    pub(crate) up_since: Instant,
    /// How often the database has gone back to an earlier state.
    pub(crate) rewinds: u32,
    pub(crate) rewound_at: Option<Instant>,
    /// Copies of the data directory, the oldest first.
    pub(crate) snapshots: Vec<PathBuf>,
    /// By how many hours the wall clock is wrong.
    clock_error: i64,
    pub(crate) has_stepped_clock: bool,
}

impl Default for Model {
    fn default() -> Self {
        Self {
            up_since: Instant::now(),
            rewinds: 0,
            rewound_at: None,
            snapshots: Vec::new(),
            clock_error: 0,
            has_stepped_clock: false,
        }
    }
}

static OPERATIONS: [Operation; 9] = [
    Operation {
        name: "wait",
        feature: "time",
        weight: 30,
        routes: &[],
        arguments: &[&["1s", "5s", "5s", "20s", "20s", "1m", "2m", "8m"]],
        run: |world, arguments| Box::pin(world.wait(duration(arguments[0]))),
    },
    Operation {
        name: "restart-server",
        feature: "server restart",
        weight: 3,
        routes: &[],
        arguments: &[OUTAGES],
        run: |world, arguments| Box::pin(restart(world, duration(arguments[0]))),
    },
    Operation {
        name: "crash-server",
        feature: "server restart",
        weight: 3,
        routes: &[],
        arguments: &[OUTAGES],
        run: |world, arguments| {
            world.server.data_dir = world.server.copy_data();
            Box::pin(restart(world, duration(arguments[0])))
        },
    },
    Operation {
        name: "back-up-server",
        feature: "restore",
        weight: 4,
        routes: &[],
        arguments: &[],
        run: |world, _| Box::pin(async { world.faults.snapshots.push(world.server.copy_data()) }),
    },
    Operation {
        name: "restore-server",
        feature: "restore",
        weight: 2,
        routes: &[],
        arguments: &[AGES, OUTAGES],
        run: |world, arguments| Box::pin(restore(world, arguments[0], duration(arguments[1]))),
    },
    Operation {
        name: "lose-commits",
        feature: "restore",
        weight: 1,
        routes: &[],
        arguments: &[AGES],
        run: |world, arguments| Box::pin(lose_commits(world, arguments[0])),
    },
    Operation {
        name: "release-history",
        feature: "restore",
        weight: 2,
        routes: &["POST /holds/{id}/release"],
        arguments: &[],
        run: |world, _| Box::pin(async { drop(release_history(world).await) }),
    },
    Operation {
        name: "set-clock-error",
        feature: "clock jump",
        weight: 2,
        routes: &[],
        arguments: &[&["0", "1", "-1", "1000", "-1000"]],
        run: |world, arguments| Box::pin(async { set_clock_error(world, arguments[0].parse().unwrap()) }),
    },
    Operation {
        name: "revert-directory",
        feature: "restore",
        weight: 2,
        routes: &[],
        arguments: &[AGES],
        run: |world, arguments| Box::pin(revert_directory(world, arguments[0])),
    },
];

pub(crate) fn operations() -> Vec<&'static Operation> {
    OPERATIONS.iter().collect()
}

/// Parses an argument such as `20s` or `8m`.
pub(crate) fn duration(text: &str) -> Duration {
    let (number, unit) = text.split_at(text.len() - 1);
    Duration::from_secs(number.parse::<u64>().unwrap() * if unit == "m" { 60 } else { 1 })
}

pub(crate) async fn restart(world: &mut World, outage: Duration) {
    world.server.stop().await;
    tokio::time::sleep(outage).await;
    world.server.start().await;
    world.faults.up_since = Instant::now();
    crate::alerts::note_restore(world).await;
}

fn copy_snapshot(world: &mut World, age: &str) -> PathBuf {
    let (copy, snapshots) = (world.server.new_path(), &world.faults.snapshots);
    copy_directory(&snapshots[if age == "first" { 0 } else { snapshots.len() - 1 }], &copy);
    note_rewind(world);
    copy
}

fn note_rewind(world: &mut World) {
    world.faults.rewinds += 1;
    world.faults.rewound_at = Some(Instant::now());
    world.hosting.forget_intent();
}

/// Loses the server with its disk, and runs `muster recover` on a new machine.
pub(crate) async fn recover_from_bucket(world: &mut World, kit: &Kit) {
    crate::fleet::prepare_rewind(world).await;
    world.server.stop().await;
    world.server.data_dir = world.server.new_path();
    kit.recover(&world.server.data_dir, Purpose::Replacement, &world.violations).await;
    note_rewind(world);
    restart(world, Duration::from_secs(1)).await;
    world.wait(Duration::from_secs(1)).await;
}

async fn restore(world: &mut World, age: &str, outage: Duration) {
    crate::fleet::prepare_rewind(world).await;
    let [source, file, target] =
        [copy_snapshot(world, age), world.server.new_path(), world.server.new_path()];
    world.server.data_dir.clone_from(&target);
    let copy = move || {
        archive::backup(&Storage::local(&source), &file, None, "0.0.0-sim").unwrap();
        archive::restore(&file, &Storage::local(&target), Some(&source.join("master.key"))).unwrap();
        std::fs::copy(source.join("master.key"), target.join("master.key")).unwrap();
    };
    tokio::task::spawn_blocking(copy).await.unwrap();
    restart(world, outage).await;
}

/// A failover to a lagging replica. On PostgreSQL the server misses its commits, records the loss and restarts.
async fn lose_commits(world: &mut World, age: &str) {
    crate::fleet::prepare_rewind(world).await;
    world.server.data_dir = copy_snapshot(world, age);
    let options = OpenOptions::administer(world.server.data_dir.join("muster.db"), "0.0.0-sim");
    let store = Store::open(OpenOptions { blocks_caller: true, ..options }, clock::wall()).unwrap();
    let loss = Loss {
        at: store.opened_at().now,
        evidence: "the database lost commits".to_owned(),
        is_released: false,
    };
    store.change_history_state(vec![HistoryEvent::Released, HistoryEvent::Lost(loss)]).await.unwrap();
    store.close();
    restart(world, Duration::from_secs(1)).await;
}

/// Puts an older copy of the data directory in place. Only hosts and agents can tell.
async fn revert_directory(world: &mut World, age: &str) {
    crate::fleet::prepare_rewind(world).await;
    world.server.data_dir = copy_snapshot(world, age);
    restart(world, Duration::from_secs(1)).await;
}

fn set_clock_error(world: &mut World, hours: i64) {
    let step = hours - std::mem::replace(&mut world.faults.clock_error, hours);
    if step != 0 {
        world.faults.has_stepped_clock = true;
        let seed = server_base::random::number(u64::MAX);
        Simulation::install(clock::now_utc() + time::Duration::hours(step), seed);
        world.faults.up_since = Instant::now();
    }
}

/// Returns what was held.
async fn release_history(world: &mut World) -> Option<String> {
    let hold = world.api.items("/holds").await.into_iter().find(|hold| hold["kind"] == "history")?;
    let answer = json!({ "effects": hold["effects"] });
    world.api.call("admin", "POST", "/holds/history:server/release", answer).await;
    Some(format!("history is held: {}", hold["summary"]))
}

pub(crate) async fn recover(world: &mut World) -> Vec<String> {
    set_clock_error(world, 0);
    release_history(world).await.into_iter().collect()
}
