//! The faults of hosts, and what people do on them behind Muster's back.

use std::time::Duration;

use crate::models::host::{Engine, Fault};

use super::{HOSTS, Model, operation, project_of};
use crate::faults::duration;
use crate::operation::{Arguments, Operation};

const HOST: &[&str] = &[HOSTS[0], HOSTS[0], HOSTS[1], HOSTS[1], HOSTS[2]];
const BOOT_TIME: Duration = Duration::from_secs(20);

pub(super) static OPERATIONS: [Operation; 4] = [
    operation(("keep-records", "restore", 12), &[], &[], |world, _| {
        Box::pin(async { world.hosting.hosts.iter().for_each(|host| host.keep_records()) })
    }),
    operation(
        ("break-host", "host faults", 8),
        &[],
        &[HOST, &["agent", "power", "partition", "engine", "disk"], &["1s", "20s", "3m", "10m"]],
        |world, it| Box::pin(async { inject(&world.hosting, it) }),
    ),
    operation(
        ("docker", "outside Muster", 4),
        &[],
        &[HOST, &["stop", "volume-prune", "compose-up", "compose-down"]],
        |world, it| Box::pin(async { run_docker(&world.hosting, it) }),
    ),
    operation(("vm", "outside Muster", 2), &[], &[HOST, &["snapshot", "revert"]], |world, it| {
        Box::pin(async { use_snapshot(&world.hosting, it) })
    }),
];

fn inject(model: &Model, arguments: Arguments<'_>) {
    let fault = match arguments[1] {
        "agent" => Fault::AgentDown,
        "power" => Fault::PoweredOff,
        "partition" => Fault::Partition,
        "engine" => Fault::EngineDown,
        _ => Fault::DiskFull,
    };
    model.host(arguments[0]).inject(fault, duration(arguments[2]));
}

pub(super) fn run_docker(model: &Model, arguments: Arguments<'_>) {
    let (host, project) = (model.host(arguments[0]), project_of(arguments[0]));
    host.docker(|engine| match arguments[1] {
        "stop" => engine.stop_project(project),
        "volume-prune" => {
            let pruned = engine.prune_volumes().into_iter();
            pruned.for_each(|volume| model.ledger(project).forget(&(host.name.to_owned(), volume)));
        }
        "compose-up" => compose_up(engine, project),
        _ => engine.compose_down(),
    });
}

fn compose_up(engine: &mut Engine, project: &str) {
    let in_use = engine.active().find_map(|it| it.volume.clone());
    if let Some(volume) = in_use.or_else(|| engine.volumes().next().cloned()) {
        engine.compose_up(project, &volume);
    }
}

fn use_snapshot(model: &Model, arguments: Arguments<'_>) {
    let host = model.host(arguments[0]);
    if arguments[1] == "snapshot" {
        return host.take_snapshot();
    }
    model.ledger(project_of(host.name)).revert();
    host.revert(BOOT_TIME);
}
