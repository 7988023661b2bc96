//! Decides where a restore goes, how its dumps are loaded and what it puts at risk. It does no I/O.

use std::collections::BTreeMap;

use host_proto::id::DataSetId;
use hosting_api::services::Plan;
use hosting_api::volumes::{BackupMode, NewRestore};
use hosting_model::database::{Engine, differing_name};
use hosting_model::hosting::{ProjectSnapshot, Risk, RiskKind};
use hosting_model::service::{StorageKind, bind};
use model::WallTime;
use scheduler::adoption::unknown_to_compose;
use scheduler::restore::{OtherVolumes, VolumeSwitch, services_of, staged, switch};
use scheduler::storage::directories::with_directories;
use scheduler::storage::{database_in, database_volume, primary_copy, service_beside_database};
use scheduler::{HostView, Presence};
use server_base::clock;

use super::loader;
use crate::volumes::records::{BackupRecord, DumpLoad, PreviousData, RestoreRecord, RestoreVolume};
use crate::volumes::refusal::{IneligibleHost, RestoreRefusal};
use crate::volumes::scan;

/// The volume or directory that a backup is for.
pub(crate) fn destination(snapshot: &ProjectSnapshot, backup: &BackupRecord) -> String {
    let volume = scan::volume_name(snapshot, backup);
    let is_automatic_dump = backup.engine.is_some() && !backup.is_archive();
    if volume != bind::DATA_VOLUME || !is_automatic_dump {
        return volume;
    }
    if database_in(snapshot, &volume).is_some() {
        return volume;
    }
    // Other relative bind mounts have been added since, so the dump goes only to its database's directory.
    let Some(service) = &backup.service else { return volume };
    database_volume(snapshot, service).unwrap_or(volume)
}

/// The data set that a restore continues. `None` if its volume begins another.
pub(super) fn continued_data_set(
    snapshot: &ProjectSnapshot,
    backup: &BackupRecord,
    volume: &str,
) -> Option<DataSetId> {
    // A copy diverges from its original, so its backups must never count as the original's.
    if backup.project != snapshot.project.name {
        return None;
    }
    // The anonymous volume stays beside its successor, and keeps its data set.
    if StorageKind::of(&backup.volume) == StorageKind::Anonymous
        && StorageKind::of(volume) != StorageKind::Anonymous
    {
        return None;
    }
    backup.data_set.clone().or_else(|| Some(primary_copy(&with_directories(snapshot), volume)?.data_set()))
}

/// The data that a volume has now.
pub(super) fn replaced(snapshot: &ProjectSnapshot, volume: &str) -> Option<PreviousData> {
    if crate::volumes::backup::is_lost(snapshot, volume) {
        return None;
    }
    let placed = with_directories(snapshot);
    let current = primary_copy(&placed, volume)?;
    Some(PreviousData { host: current.host_id.clone(), data_set: current.data_set() })
}

/// Groups items by the host that has their data, because the restore of a project does not gather its services on one.
pub(super) fn by_host(snapshot: &ProjectSnapshot, items: Vec<RestoreVolume>) -> Vec<Vec<RestoreVolume>> {
    let placed = with_directories(snapshot);
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for item in items {
        let host = primary_copy(&placed, &item.volume).map(|volume| volume.host_id.clone());
        groups.entry(host).or_default().push(item);
    }
    groups.into_values().collect()
}

/// Whether nobody has given a command, so that Muster's own loads the dump.
fn has_own_loader(backup: &BackupRecord, request: &NewRestore) -> bool {
    request.restore_command.is_none() && backup.restore_command.is_none()
}

pub(super) fn is_postgres_dump(backup: &BackupRecord, request: &NewRestore) -> bool {
    backup.engine == Some(Engine::Postgres) && backup.log.is_none() && has_own_loader(backup, request)
}

/// Returns the service and command that load a dump. A file that was found without a manifest specifies neither.
pub(super) fn dump_load(
    snapshot: &ProjectSnapshot,
    backup: &BackupRecord,
    volume: &str,
    request: &NewRestore,
) -> Result<Option<DumpLoad>, RestoreRefusal> {
    if backup.is_archive() {
        return Ok(None);
    }
    let Some(mut command) = request.restore_command.clone().or_else(|| backup.load_command()) else {
        return Err(RestoreRefusal::NoCommand { backup: backup.id.clone() });
    };
    if let Some(service) = current_service(snapshot, backup, volume) {
        if has_own_loader(backup, request)
            && let Some(database) = loader::database(snapshot, &service)
            && Some(database.engine) == backup.engine
        {
            command = database.load_command();
        }
        return Ok(Some(DumpLoad { service, command }));
    }
    if let [only] = &services_of(snapshot, volume)[..] {
        return Ok(Some(DumpLoad { service: only.service.name.clone(), command }));
    }
    match backup.service.clone() {
        Some(service) => Ok(Some(DumpLoad { service, command })),
        None => {
            Err(RestoreRefusal::AmbiguousService { backup: backup.id.clone(), volume: volume.to_owned() })
        }
    }
}

/// The service that wrote a dump or, because it may have been renamed since, the volume's database.
fn current_service(snapshot: &ProjectSnapshot, backup: &BackupRecord, volume: &str) -> Option<String> {
    if let Some(service) = &backup.service
        && snapshot.service(service).is_some()
    {
        return Some(service.clone());
    }
    Some(database_in(snapshot, volume)?.service.name.clone())
}

/// The host of a restore, and the switch to its new volumes there.
pub(super) struct Placement<'a> {
    pub(super) target: &'a HostView,
    pub(super) switch: VolumeSwitch,
}

/// Chooses the requested host; otherwise the volume's host, unless it is offline; otherwise the least loaded host that
/// can run the services.
pub(super) fn choose_host<'a>(
    snapshot: &ProjectSnapshot,
    hosts: &'a [HostView],
    items: &[RestoreVolume],
    request: &NewRestore,
) -> Result<Placement<'a>, RestoreRefusal> {
    let mut ineligible = Vec::new();
    for target in candidates(snapshot, hosts, items, request.host.as_deref()) {
        let mut volumes = Vec::new();
        for item in items {
            volumes.push(staged(
                snapshot,
                &item.volume,
                item.volume_id.clone(),
                target.host.id.clone(),
                clock::now(),
            ));
        }
        match switch(snapshot, hosts, target, &volumes, OtherVolumes::from_flag(request.empty_volumes)) {
            Ok(switch) => return Ok(Placement { target, switch }),
            Err(reason) => ineligible.push(IneligibleHost { host: target.host.name.clone(), reason }),
        }
    }
    if !ineligible.is_empty() {
        return Err(RestoreRefusal::NoEligibleHost(ineligible));
    }
    match request.host.clone() {
        Some(host) => Err(RestoreRefusal::UnknownHost { host }),
        None => Err(RestoreRefusal::NoHostOnline),
    }
}

fn candidates<'a>(
    snapshot: &ProjectSnapshot,
    hosts: &'a [HostView],
    items: &[RestoreVolume],
    requested: Option<&str>,
) -> Vec<&'a HostView> {
    let mut candidates: Vec<_> = hosts.iter().collect();
    match requested {
        Some(name) => candidates.retain(|view| view.host.name == name || view.host.id.as_str() == name),
        None => candidates.retain(|view| view.presence != Presence::Offline),
    }
    let mut current = with_directories(snapshot).volumes;
    current.retain(|volume| volume.spec.name.is_live() && is_restored(items, &volume.spec.name.base));
    let has_volume = |view: &&HostView| current.iter().any(|volume| volume.host_id == view.host.id);
    if candidates.iter().any(has_volume) {
        candidates.retain(has_volume);
    }
    // Of several copies, restoring one that is not in use would change nothing for its services.
    let in_use: Vec<_> = items.iter().filter_map(|item| primary_copy(snapshot, &item.volume)).collect();
    candidates.sort_by_key(|view| (!in_use.iter().any(|copy| copy.host_id == view.host.id), view.replicas));
    candidates
}

pub(super) fn is_restored(items: &[RestoreVolume], volume: &str) -> bool {
    items.iter().any(|item| item.volume == volume)
}

/// The risk that every restore has: the writes after its backup are no longer in use.
pub(super) fn earlier_data(item: &RestoreVolume, record: &BackupRecord) -> Risk {
    let RestoreVolume { volume, backup, replay, .. } = item;
    if record.is_import {
        let service = record.service.as_ref().unwrap_or(volume);
        let text = format!(
            "the dump replaces all databases of {service}; they stay on the old volume, and muster backups undo {} returns to them",
            record.project
        );
        return RiskKind::EarlierData.to(&[volume, backup], text);
    }
    let time = clock::rfc3339(replay.as_ref().map_or(record.created_at, |replay| replay.at));
    let state = if record.is_of_replaced_volume {
        "what it had when it was replaced".to_owned()
    } else {
        format!("{time:.19}Z")
    };
    let text = format!("volume {volume} returns to {state} ({backup}), without later writes");
    RiskKind::EarlierData.to(&[volume, backup], text)
}

/// What an outside dump takes from its service, as found when it was uploaded.
pub(super) fn lost_by_import(item: &RestoreVolume, record: &BackupRecord) -> Vec<Risk> {
    if !record.is_import {
        return Vec::new();
    }
    let risk = |loss: &String| RiskKind::EarlierData.to(&[&item.volume, &item.backup, loss], loss.clone());
    record.warnings.iter().map(risk).collect()
}

/// The time that an earlier restore from the same log has returned to, if this item goes beyond it.
pub(super) fn discarded_after(item: &RestoreVolume, restores: &[RestoreRecord]) -> Option<WallTime> {
    let replay = item.replay.as_ref()?;
    let opened = restores.iter().filter(|restore| restore.is_loaded);
    let mut replays = opened.flat_map(|restore| &restore.items).filter_map(|earlier| earlier.replay.as_ref());
    // Restores are listed newest first.
    let latest = replays.find(|earlier| earlier.base == replay.base)?;
    (latest.at < replay.at).then_some(latest.at)
}

/// A dump is loaded into an empty volume, which then lacks what other services kept beside the database.
pub(super) fn files_outside_dump(
    snapshot: &ProjectSnapshot,
    backup: &BackupRecord,
    volume: &str,
) -> Option<Risk> {
    let service = service_beside_database(snapshot, volume).filter(|_| backup.mode == BackupMode::Dump)?;
    let text = format!(
        "{} has only the database, so {service} loses its other files in {volume}; they stay on the old volume",
        backup.id
    );
    Some(RiskKind::EmptyVolume.to(&[volume, service], text))
}

/// A backup from the project `origin` keeps the names of its databases, so an app that uses another name finds no data.
pub(super) fn other_database_name(
    origin: &ProjectSnapshot,
    snapshot: &ProjectSnapshot,
    volume: &str,
) -> Option<Risk> {
    let container = |project: &ProjectSnapshot| {
        Some(project.desired(database_in(project, volume)?.service).release?.spec.container.clone())
    };
    let variable = differing_name(&container(origin)?, &container(snapshot)?)?;
    let origin = &origin.project.name;
    let text = format!(
        "the database in {volume} keeps its name from {origin}, and {variable} differs here; the app finds no data until it uses that name"
    );
    Some(RiskKind::EmptyVolume.to(&[volume, variable], text))
}

/// The plan for the user: `risks`, followed by those of the switch.
pub(super) fn describe(
    snapshot: &ProjectSnapshot,
    items: &[RestoreVolume],
    switch: &VolumeSwitch,
    host: &str,
    mut risks: Vec<Risk>,
) -> Plan {
    let after = ProjectSnapshot { volumes: switch.volumes.clone(), ..snapshot.clone() };
    for volume in &switch.volumes {
        let base = volume.spec.name.base.as_str();
        if volume.spec.name.is_replaced() && !is_restored(items, base) {
            risks.push(
                RiskKind::EmptyVolume.to(&[base, host], format!("volume {base} starts empty on {host}")),
            );
        }
        if unknown_to_compose(&after, volume).is_some() {
            let name = volume.spec.name.to_string();
            let text = format!(
                "volume {name} gets a new Docker name, so Docker Compose would start on its old data"
            );
            risks.push(RiskKind::UnusedData.to(&[&name], text));
        }
    }
    for directory in moved_directories(snapshot, switch) {
        if !is_restored(items, &directory) {
            let text = format!("{directory} has only its uploaded files on {host}");
            risks.push(RiskKind::EmptyVolume.to(&[&directory, host], text));
        }
    }
    let project = snapshot.project.name.clone();
    let fate = if items.iter().all(|item| item.replay.is_some()) { "go to the trash" } else { "are kept" };
    let summary = format!("Restore into new volumes of {project} on {host}. The old volumes {fate}.");
    let lines = switch.services.iter().map(|service| format!("~ {service} restarts on them"));
    Plan { project, ..Plan::new(summary, risks, lines) }
}

/// The relative bind mounts that follow their services to another host.
fn moved_directories(snapshot: &ProjectSnapshot, switch: &VolumeSwitch) -> Vec<String> {
    let mut moved = Vec::new();
    for before in snapshot.volumes.iter().filter(|volume| volume.spec.name.is_live_named(bind::DATA_VOLUME)) {
        let Some(after) = switch.claimed.iter().find(|volume| volume.id == before.id) else { continue };
        for (_, path) in before.state.claims.difference(&after.state.claims) {
            moved.push(bind::relative_path(path));
        }
    }
    moved
}
