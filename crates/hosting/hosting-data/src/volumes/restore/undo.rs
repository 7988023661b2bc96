//! Undoes a restore. The undo is another restore, whose new volumes are those that the first one replaced. It copies
//! nothing and deletes nothing, so it can be undone in turn.

use host_proto::id::VolumeId;
use hosting_api::services::Plan;
use hosting_model::hosting::{ProjectSnapshot, RiskKind, VolumePlacement};
use hosting_model::service::VolumeRole;
use hosting_store::backups::{Filter, Record};
use hosting_store::{Consent, ProjectWrite};
use scheduler::desired::{engine_volume_name, has_own_name};
use scheduler::restore::{OtherVolumes, SwitchRefusal, VolumeSwitch, switch};
use scheduler::storage::directories::with_directories;
use scheduler::storage::{data_sets, primary_copy};
use scheduler::{HostView, Presence};
use server_base::clock;
use server_base::http::problem::ApiError;
use store::{AuditEntry, StoreError};

use super::CheckedHost;
use crate::Context;
use crate::volumes::lines;
use crate::volumes::records::{BackupRecord, RestoreRecord, RestoreState, RestoreVolume};
use crate::volumes::routes::find;

#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error("restore {id} is in progress; cancel it with muster backups cancel {id}")]
    InProgress { id: String },
    #[error("restore {id} is part of deployment {deployment}; see muster deployments undo")]
    OfDeployment { id: String, deployment: i64 },
    #[error("restore {id} has changed no data, or has been undone")]
    NoEffect { id: String },
    #[error(
        "volume {volume} has been restored, moved or upgraded since; undo a later restore first, or restore a backup"
    )]
    Superseded { volume: String },
    #[error("the previous data of {volume} is lost, deleted or unknown; restore a backup instead")]
    Gone { volume: String },
    #[error(
        "{volume} was restored on another host, and its previous files are still on the old one; copy them from there, or restore a backup with --host"
    )]
    MovedDirectory { volume: String },
    #[error("host {host} is offline")]
    HostOffline { host: String },
    #[error("cannot return to the previous data: {0}")]
    Switch(Box<SwitchRefusal>),
}

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> Self {
        Self::conflict(refusal.to_string())
    }
}

/// Checks and records the undo of a restore, unless it is a dry run. Also returns its plan.
pub(crate) async fn undo(
    context: &Context,
    id: &str,
    dry_run: bool,
    entry: AuditEntry,
) -> Result<(RestoreRecord, Plan), ApiError> {
    let _changes = context.backups.changes.lock().await;
    let undone: RestoreRecord = find(context, "restore", id).await?;
    require_effect(&undone)?;
    let stored = crate::volumes::project(context, &undone.project).await?;
    crate::busy::require_idle(context, &stored).await?;
    let mut trashed = in_trash(context, &undone).await?;
    let mut snapshot = stored.clone();
    snapshot.volumes.retain(|volume| trashed.iter().all(|other| other.id != volume.id));
    snapshot.volumes.extend(trashed.iter().cloned());
    let volumes = previous_volumes(&snapshot, &undone)?;
    trashed.retain(|volume| volumes.contains(volume));
    let hosts = super::all_hosts(context, &snapshot).await?;
    let mut first_host = None;
    for volume in &volumes {
        first_host.get_or_insert(require_present(&snapshot, &hosts, volume)?);
    }
    let host = first_host.ok_or(StoreError::Missing("volume"))?;
    let switch = switch_back(&snapshot, &hosts, &volumes).map_err(|why| Refusal::Switch(Box::new(why)))?;
    let plan = describe(&undone, &volumes, &switch);
    let items = volumes.iter().map(|volume| item(&snapshot, &undone, volume)).collect();
    let restore = RestoreRecord {
        services: switch.services.into_iter().collect(),
        undoes: Some(undone.id),
        state: if dry_run { RestoreState::Planned } else { RestoreState::Copying },
        ..super::record(context, &snapshot, items, host, &entry.actor.name)?
    };
    if dry_run {
        return Ok((restore, plan));
    }
    if !trashed.is_empty() {
        let consent = Consent::default().detach(trashed.iter().map(|volume| &volume.id));
        let writes = trashed.iter().cloned().map(ProjectWrite::RestoreVolume).collect();
        context.services.write_volumes(&stored, &consent, writes, Vec::new()).await?;
    }
    super::save(context, &restore, entry).await?;
    Ok((restore, plan))
}

fn require_effect(restore: &RestoreRecord) -> Result<(), Refusal> {
    let id = restore.id.clone();
    if restore.is_active() {
        return Err(Refusal::InProgress { id });
    }
    if let Some(deployment) = restore.deployment {
        return Err(Refusal::OfDeployment { id, deployment });
    }
    if restore.can_be_undone() { Ok(()) } else { Err(Refusal::NoEffect { id }) }
}

/// The replaced volumes of a restore that are in the trash, as after one from a log.
async fn in_trash(context: &Context, restore: &RestoreRecord) -> Result<Vec<VolumePlacement>, StoreError> {
    let previous = restore.previous.iter().map(|volume| &volume.id);
    let swapped = restore.items.iter().filter(|item| item.is_directory()).map(|item| &item.volume_id);
    let ids: Vec<VolumeId> = previous.chain(swapped).cloned().collect();
    let mut volumes = Vec::new();
    for id in ids {
        let entry = context.store.trash_entry(id.as_str()).await?;
        volumes.extend(entry.as_ref().and_then(|entry| entry.volume()).cloned());
    }
    for volume in &mut volumes {
        volume.pending_deletion = false;
    }
    Ok(volumes)
}

/// The replaced volumes that have the data from before a restore.
fn previous_volumes(
    snapshot: &ProjectSnapshot,
    undone: &RestoreRecord,
) -> Result<Vec<VolumePlacement>, Refusal> {
    let placed = with_directories(snapshot);
    let kept = |id: &VolumeId| {
        let volume = snapshot.volumes.iter().find(|volume| volume.id == *id && !volume.pending_deletion)?;
        (volume.spec.name.is_replaced() && !volume.state.lost).then(|| volume.clone())
    };
    let mut volumes = Vec::new();
    if undone.is_loaded {
        // These include the volumes that started empty on another host.
        volumes.extend(undone.previous.iter().filter_map(|volume| kept(&volume.id)));
    }
    for item in &undone.items {
        let volume = item.volume.clone();
        if item.is_directory() {
            let (Some(replaced), Some(swapped)) = (&item.replaces, kept(&item.volume_id)) else {
                return Err(Refusal::Gone { volume });
            };
            if replaced.host != swapped.host_id {
                return Err(Refusal::MovedDirectory { volume });
            }
            if primary_copy(&placed, &volume).is_none_or(|current| current.host_id != swapped.host_id) {
                return Err(Refusal::Superseded { volume });
            }
            volumes.push(swapped);
        } else if undone.is_loaded {
            let is_in_use = |other: &VolumePlacement| other.id == item.volume_id && other.spec.name.is_live();
            if !snapshot.volumes.iter().any(is_in_use) {
                return Err(Refusal::Superseded { volume });
            }
            if volumes.iter().all(|previous| previous.spec.name.base != volume) {
                return Err(Refusal::Gone { volume });
            }
        }
    }
    Ok(volumes)
}

/// Returns a volume's host, unless the services would leave their data for an empty volume.
fn require_present(
    snapshot: &ProjectSnapshot,
    hosts: &[HostView],
    volume: &VolumePlacement,
) -> Result<CheckedHost, Refusal> {
    let gone = || Refusal::Gone { volume: volume.spec.name.base.clone() };
    let view = hosts.iter().find(|view| view.host.id == volume.host_id).ok_or_else(gone)?;
    if view.presence != Presence::Online {
        return Err(Refusal::HostOffline { host: view.host.name.clone() });
    }
    if data_sets::state(view.inventory.as_ref(), volume, &engine_volume_name(snapshot, volume)).is_absent() {
        return Err(gone());
    }
    Ok(CheckedHost { id: view.host.id.clone(), name: view.host.name.clone() })
}

fn item(snapshot: &ProjectSnapshot, undone: &RestoreRecord, volume: &VolumePlacement) -> RestoreVolume {
    let name = &volume.spec.name.base;
    let replaced =
        undone.items.iter().find(|item| item.volume == *name).and_then(|item| item.replaces.as_ref());
    RestoreVolume {
        data_set: replaced.map(|replaced| replaced.data_set.clone()),
        replaces: super::plan::replaced(snapshot, name),
        ..RestoreVolume::without_backup(name.clone(), volume.id.clone())
    }
}

/// Plans the switch to volumes that the project has used before. They keep their names in the engine and their data sets.
pub(crate) fn switch_back(
    snapshot: &ProjectSnapshot,
    hosts: &[HostView],
    volumes: &[VolumePlacement],
) -> Result<VolumeSwitch, SwitchRefusal> {
    let mut plan = VolumeSwitch::default();
    for target in hosts {
        let mut staged: Vec<_> =
            volumes.iter().filter(|volume| volume.host_id == target.host.id).cloned().collect();
        for volume in &mut staged {
            volume.spec.name.role = VolumeRole::Restoring;
        }
        if !staged.is_empty() {
            plan.merge(switch(snapshot, hosts, target, &staged, OtherVolumes::Refuse)?);
        }
    }
    for changed in plan.volumes.iter_mut().filter(|changed| changed.spec.name.is_live()) {
        let Some(kept) = volumes.iter().find(|volume| volume.id == changed.id) else { continue };
        let mut returned = kept.clone();
        returned.spec.name.clone_from(&changed.spec.name);
        returned.state.claims.clone_from(&changed.state.claims);
        if has_own_name(snapshot, &returned) {
            returned.spec.engine_name = None;
        }
        *changed = returned;
    }
    Ok(plan)
}

fn describe(undone: &RestoreRecord, volumes: &[VolumePlacement], switch: &VolumeSwitch) -> Plan {
    let RestoreRecord { id, project, .. } = undone;
    let mut risks = Vec::new();
    for volume in volumes {
        let name = &volume.spec.name.base;
        let text = format!(
            "volume {name} returns to its data from before the restore; later writes are kept on a replaced volume"
        );
        risks.push(RiskKind::EarlierData.to(&[name, id], text));
    }
    let time = clock::rfc3339(undone.created_at);
    let summary = format!("Undo restore {id} of {project}, which began at {time:.19}Z. Nothing is deleted.");
    let lines = switch.services.iter().map(|service| format!("~ {service} restarts on the previous data"));
    Plan { project: project.clone(), ..Plan::new(summary, risks, lines) }
}

/// Records that an undo has taken effect, and makes the backups from before the undone restore the latest again.
pub(super) async fn settle(context: &Context, undo: &RestoreRecord) -> Result<(), StoreError> {
    let Some(id) = &undo.undoes else { return Ok(()) };
    let mark_undone = |undone: &mut RestoreRecord| !std::mem::replace(&mut undone.is_undone, true);
    let Some(undone) = context.store.change_record(id, None, mark_undone).await? else { return Ok(()) };
    let began = clock::to_wall(undone.created_at);
    let mut backups: Vec<BackupRecord> =
        context.store.records(Filter::Project(Some(undo.project.clone()))).await?;
    backups.retain(|backup| undo.restores(&backup.volume));
    for backup in backups.iter_mut().filter(|backup| backup.restored_at >= Some(began)) {
        backup.restored_at = None;
        let unmark = |stored: &mut BackupRecord| stored.restored_at.take().is_some();
        context.store.change_record(&backup.id, None, unmark).await?;
    }
    let now = clock::wall();
    for item in &undo.items {
        let earlier =
            backups.iter().filter(|backup| backup.volume == item.volume && backup.created_at < began);
        let Some(latest) = lines::latest(earlier, item.data_set.as_ref()) else { continue };
        let mark = move |stored: &mut BackupRecord| {
            stored.restored_at = Some(now);
            true
        };
        context.store.change_record(&latest.id, None, mark).await?;
    }
    Ok(())
}
