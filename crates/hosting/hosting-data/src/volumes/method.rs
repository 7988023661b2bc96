//! Chooses how to back up a volume when nobody has said how. Pure.

use hosting_api::volumes::{BackupMode, BackupOptions, SERVER_TARGET};
use hosting_model::hosting::{ProjectSnapshot, Replica, VolumePlacement};
use scheduler::restore::users;
use scheduler::storage::{database_in, database_service, database_volume, declared};

use super::backup::dump_replica;

fn plain(target: Option<String>, mode: BackupMode) -> BackupOptions {
    let target = target.or_else(|| Some(SERVER_TARGET.to_owned()));
    BackupOptions { target, mode: Some(mode), ..BackupOptions::default() }
}

/// A database's image may declare a volume that it does not use, as PostgreSQL 18 does with another `PGDATA`.
fn holds_database(snapshot: &ProjectSnapshot, volume: &str) -> bool {
    let is_elsewhere =
        |service| volume.contains(":/") && database_volume(snapshot, service).is_some_and(|it| it != volume);
    database_service(snapshot, volume).is_some_and(|service| !is_elsewhere(service))
}

/// A dump if a replica can take one, and otherwise a copy of the files. `scheduled` are the options of its schedule.
pub(super) fn best(
    snapshot: &ProjectSnapshot,
    volume: &VolumePlacement,
    scheduled: BackupOptions,
) -> BackupOptions {
    let name = &volume.spec.name;
    let runs = |service| dump_replica(snapshot, volume, service).is_ok();
    let has_commands = scheduled.dump_command.is_some() && runs(scheduled.service.as_deref());
    // A command schedule may dump only one of a server's databases, so only a declaration overrides the full dump.
    let declaration = declared(snapshot).get(name).map(|it| (it.spec.dump_command.is_some(), it.spec.mode));
    let is_chosen = declaration.is_some_and(|(has_command, mode)| {
        has_command || mode == Some(hosting_model::service::backup::Mode::Stop)
    });
    if !is_chosen && database_in(snapshot, name).is_some_and(|it| runs(Some(&it.0.name))) {
        return plain(scheduled.target, BackupMode::Dump);
    }
    if has_commands {
        return scheduled;
    }
    let is_live = scheduled.mode == Some(BackupMode::Live) && !holds_database(snapshot, name);
    plain(scheduled.target, if is_live { BackupMode::Live } else { BackupMode::Stop })
}

/// Like [`best`], to the server's disk and without stopping a container. `None` if that would not be consistent.
pub(super) fn online(
    snapshot: &ProjectSnapshot,
    volume: &VolumePlacement,
    scheduled: BackupOptions,
) -> Option<BackupOptions> {
    let options =
        BackupOptions { target: Some(SERVER_TARGET.to_owned()), ..best(snapshot, volume, scheduled) };
    if options.mode != Some(BackupMode::Stop) || !users(snapshot, volume).any(Replica::has_container) {
        return Some(options);
    }
    let name = &volume.spec.name;
    match database_in(snapshot, name) {
        Some((service, ..)) if dump_replica(snapshot, volume, Some(&service.name)).is_ok() => {
            Some(plain(None, BackupMode::Dump))
        }
        _ => (!holds_database(snapshot, name)).then(|| plain(None, BackupMode::Live)),
    }
}

/// A database that someone has stopped cannot be dumped, but its files are consistent.
pub(super) fn for_stopped_database(
    snapshot: &ProjectSnapshot,
    volume: &VolumePlacement,
    options: BackupOptions,
) -> BackupOptions {
    let is_automatic = options.mode == Some(BackupMode::Dump) && options.dump_command.is_none();
    let is_stopped =
        || database_in(snapshot, &volume.spec.name).is_some_and(|it| snapshot.desired(it.0).count == 0);
    if is_automatic && is_stopped() { plain(options.target, BackupMode::Stop) } else { options }
}
