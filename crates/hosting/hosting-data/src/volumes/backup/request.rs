//! Validates the options of a backup, and finds the volume and the replica that it reads. Pure.

use host_proto::desired::VolumeKind;
use host_proto::report::ReplicaState;
use hosting_api::volumes::{BackupMode, BackupOptions, SERVER_TARGET};
use hosting_model::hosting::{ProjectSnapshot, Replica, VolumePlacement};
use hosting_model::service::VolumeName;
use hosting_model::service::backup::MAX_COMMAND_BYTES;
use scheduler::restore::users;
use scheduler::storage::{VolumeDatabase, database_in, primary_copy};

use crate::volumes::refusal::BackupRefusal;

/// Validates options and fills in the others from the volume's policy.
pub(crate) fn resolve(
    mut options: BackupOptions,
    defaults: BackupOptions,
) -> Result<BackupOptions, BackupRefusal> {
    let has_own_dump = options.dump_command.is_some();
    let implied_mode = has_own_dump.then_some(BackupMode::Dump);
    let mode = options.mode.or(implied_mode).or(defaults.mode).unwrap_or_default();
    options.mode = Some(mode);
    options.target = options.target.or(defaults.target).or_else(|| Some(SERVER_TARGET.to_owned()));
    // A restore command belongs to the dump command that it came with.
    if mode == BackupMode::Dump && !has_own_dump {
        options.dump_command = defaults.dump_command;
        options.restore_command = options.restore_command.or(defaults.restore_command);
        options.service = options.service.or(defaults.service);
    }
    if options.dump_command.is_none() && options.restore_command.is_none() {
        return Ok(options);
    }
    for (field, command) in
        [("dump_command", &options.dump_command), ("restore_command", &options.restore_command)]
    {
        match (mode, command) {
            (BackupMode::Dump, Some(command)) => check_command(field, command)?,
            (BackupMode::Dump, None) => return Err(BackupRefusal::MissingCommand { field }),
            (_, Some(_)) => return Err(BackupRefusal::UnusedCommand { field }),
            (_, None) => {}
        }
    }
    Ok(options)
}

pub(crate) fn check_command(field: &'static str, command: &str) -> Result<(), BackupRefusal> {
    if command.trim().is_empty() || command.len() > MAX_COMMAND_BYTES || command.contains('\0') {
        return Err(BackupRefusal::InvalidCommand { field });
    }
    Ok(())
}

/// Finds the single volume with a name or ID.
pub(crate) fn find_volume<'a>(
    snapshot: &'a ProjectSnapshot,
    name_or_id: &str,
) -> Result<&'a VolumePlacement, BackupRefusal> {
    let name = VolumeName::parse(name_or_id);
    let existing = snapshot.volumes.iter().filter(|volume| !volume.pending_deletion);
    let matching: Vec<_> =
        existing.filter(|volume| volume.spec.name == name || volume.id.as_str() == name_or_id).collect();
    if matching.len() > 1 {
        let primary = name.as_live().and_then(|name| primary_copy(snapshot, name));
        return primary.ok_or_else(|| BackupRefusal::AmbiguousVolume { volume: name_or_id.to_owned() });
    }
    match matching.first() {
        Some(&volume) if !volume.spec.name.is_restoring() => Ok(volume),
        _ => Err(BackupRefusal::UnknownVolume {
            volume: name_or_id.to_owned(),
            project: snapshot.project.name.clone(),
        }),
    }
}

/// Like [`find_volume`], and checks that the volume can be backed up in `mode`.
pub(crate) fn find_volume_for_mode<'a>(
    snapshot: &'a ProjectSnapshot,
    name_or_id: &str,
    mode: Option<BackupMode>,
) -> Result<&'a VolumePlacement, BackupRefusal> {
    let volume = find_volume(snapshot, name_or_id)?;
    let is_local_directory = volume.spec.kind() == VolumeKind::Directory && volume.spec.driver.is_none();
    if mode != Some(BackupMode::Dump) && !is_local_directory {
        return Err(BackupRefusal::NotLocal { volume: name_or_id.to_owned() });
    }
    Ok(volume)
}

/// The database that Muster's own commands can dump from a volume. None runs on a replaced volume.
pub(crate) fn database_on<'a>(
    snapshot: &'a ProjectSnapshot,
    volume: &VolumePlacement,
) -> Option<VolumeDatabase<'a>> {
    database_in(snapshot, volume.spec.name.as_live()?)
}

/// Whether the options ask for a dump with Muster's own commands.
pub(crate) fn is_automatic_dump(options: &BackupOptions) -> bool {
    options.mode == Some(BackupMode::Dump) && options.dump_command.is_none()
}

/// Refuses a dump without commands, unless Muster has its own for the volume.
pub(crate) fn require_commands(
    snapshot: &ProjectSnapshot,
    volume: &VolumePlacement,
    options: &BackupOptions,
) -> Result<(), BackupRefusal> {
    if is_automatic_dump(options) && database_on(snapshot, volume).is_none() {
        return Err(BackupRefusal::NoKnownDatabase);
    }
    Ok(())
}

pub(crate) fn is_lost(snapshot: &ProjectSnapshot, name: &str) -> bool {
    let mut existing = snapshot.volumes.iter().filter(|volume| !volume.pending_deletion);
    existing.any(|volume| volume.state.lost && volume.spec.name.base == name)
}

/// The replica that runs a volume's dump command.
pub(crate) fn dump_replica<'a>(
    snapshot: &'a ProjectSnapshot,
    volume: &'a VolumePlacement,
    service: Option<&str>,
) -> Result<&'a Replica, BackupRefusal> {
    let mut running: Vec<_> = users(snapshot, volume).collect();
    running.retain(|replica| replica.is_active() && replica.state() == ReplicaState::Running);
    if let Some(name) = service {
        running.retain(|replica| snapshot.service_of(replica).is_some_and(|service| service.name == name));
    }
    let Some(&first) = running.first() else {
        return Err(BackupRefusal::NoRunningReplica { service: service.map(str::to_owned) });
    };
    if running.iter().any(|replica| replica.service_id != first.service_id) {
        return Err(BackupRefusal::AmbiguousService);
    }
    Ok(first)
}
