//! Chooses how to back up a volume when nobody has said how. Pure.

use hosting_api::volumes::{BackupMode, BackupOptions, SERVER_TARGET};
use hosting_model::hosting::{ProjectSnapshot, Replica, VolumePlacement};
use hosting_model::service::backup::Mode;
use scheduler::restore::{is_anonymous, users};
use scheduler::storage::{database_service, database_volume, declared};

use super::backup::request::{database_on, dump_replica, is_automatic_dump};

fn plain(target: Option<String>, mode: BackupMode) -> BackupOptions {
    let target = target.or_else(|| Some(SERVER_TARGET.to_owned()));
    BackupOptions { target, mode: Some(mode), ..BackupOptions::default() }
}

/// Whether a database keeps its files in a volume.
fn holds_database(snapshot: &ProjectSnapshot, volume: &VolumePlacement) -> bool {
    let Some(name) = volume.spec.name.as_live() else { return false };
    let Some(service) = database_service(snapshot, name) else { return false };
    if !is_anonymous(name) {
        return true;
    }
    // A database's image may declare a volume that stays unused, because its data directory is set to another.
    database_volume(snapshot, service).is_none_or(|data_volume| data_volume == name)
}

fn can_dump_automatically(snapshot: &ProjectSnapshot, volume: &VolumePlacement) -> bool {
    let Some(database) = database_on(snapshot, volume) else { return false };
    dump_replica(snapshot, volume, Some(&database.service.name)).is_ok()
}

/// Whether `x-muster.backup` asks for its own dump command, or for a stop.
fn declares_other_method(snapshot: &ProjectSnapshot, volume: &VolumePlacement) -> bool {
    let Some(name) = volume.spec.name.as_live() else { return false };
    let declarations = declared(snapshot);
    let Some(declaration) = declarations.get(name) else { return false };
    declaration.spec.dump_command.is_some() || declaration.spec.mode == Some(Mode::Stop)
}

/// A dump if a replica can take one, and otherwise a copy of the files. `scheduled` are the options of its schedule.
pub(super) fn best(
    snapshot: &ProjectSnapshot,
    volume: &VolumePlacement,
    scheduled: BackupOptions,
) -> BackupOptions {
    // A command schedule may dump only one of a server's databases, so only a declaration overrides the full dump.
    if can_dump_automatically(snapshot, volume) && !declares_other_method(snapshot, volume) {
        return plain(scheduled.target, BackupMode::Dump);
    }
    if scheduled.dump_command.is_some()
        && dump_replica(snapshot, volume, scheduled.service.as_deref()).is_ok()
    {
        return scheduled;
    }
    // A live copy of a database's files may not restore.
    if scheduled.mode == Some(BackupMode::Live) && !holds_database(snapshot, volume) {
        return plain(scheduled.target, BackupMode::Live);
    }
    plain(scheduled.target, BackupMode::Stop)
}

/// Like [`best`], to the server's disk and without stopping a container. `None` if that would not be consistent.
pub(super) fn online(
    snapshot: &ProjectSnapshot,
    volume: &VolumePlacement,
    scheduled: BackupOptions,
) -> Option<BackupOptions> {
    let options =
        BackupOptions { target: Some(SERVER_TARGET.to_owned()), ..best(snapshot, volume, scheduled) };
    let stops_container =
        options.mode == Some(BackupMode::Stop) && users(snapshot, volume).any(Replica::has_container);
    if !stops_container {
        return Some(options);
    }
    if can_dump_automatically(snapshot, volume) {
        return Some(plain(None, BackupMode::Dump));
    }
    if holds_database(snapshot, volume) {
        return None;
    }
    Some(plain(None, BackupMode::Live))
}

/// A database that someone has stopped cannot be dumped, but its files are consistent.
pub(super) fn for_stopped_database(
    snapshot: &ProjectSnapshot,
    volume: &VolumePlacement,
    options: BackupOptions,
) -> BackupOptions {
    if !is_automatic_dump(&options) {
        return options;
    }
    match database_on(snapshot, volume) {
        Some(database) if snapshot.desired(database.service).count == 0 => {
            plain(options.target, BackupMode::Stop)
        }
        _ => options,
    }
}
