//! Brings a volume, a backup or a project back from the trash, each in one transaction.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use host_proto::id::VolumeId;
use hosting::context::plans::preview;
use hosting::services::deployment_response;
use hosting_api::services::Plan;
use hosting_core::services::deploy::{DeployError, render};
use hosting_core::services::trash;
use hosting_core::services::views::HostViewQuery;
use hosting_model::hosting::{Phase, ProjectSnapshot, RiskKind, VolumePlacement};
use hosting_model::service::StorageKind;
use hosting_store::trash::{Entry, Item};
use hosting_store::{Consent, ProjectWrite};
use scheduler::desired::engine_volume_name;
use scheduler::restore::{SwitchRefusal, retired};
use scheduler::{HostView, Presence};
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use store::{AuditEntry, StoreError};

use crate::Context;
use crate::volumes::restore::switch_back;
use crate::volumes::{backup, notify_changed};

#[derive(Debug, Clone, Copy)]
pub(super) struct Request {
    pub(super) dry_run: bool,
    /// Whether a volume displaces the one that has its name.
    pub(super) switch: bool,
}

#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error("its project {project} is in the trash; restore that first: muster trash restore {id}")]
    ProjectTrashed { project: String, id: String },
    #[error("{host} no longer has the Docker volume {volume}, so its data does not return")]
    VolumeGone { host: String, volume: String },
    #[error("host {0} is offline")]
    HostOffline(String),
    #[error(
        "{name} is a directory; restore its files without --switch, take a backup with muster backups create \
         {project}/{id} --mode stop, and restore that"
    )]
    Directory { name: String, project: String, id: VolumeId },
    #[error("cannot switch to it on {host}: {reason}")]
    Switch { host: String, reason: Box<SwitchRefusal> },
}

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> Self {
        Self::conflict(refusal.to_string())
    }
}

/// How a volume returns to its project.
struct VolumeReturn {
    plan: Plan,
    consent: Consent,
    writes: Vec<ProjectWrite>,
}

impl VolumeReturn {
    fn without_switch(volume: VolumePlacement, plan: Plan) -> Self {
        let consent = Consent::default().detach([&volume.id]);
        Self { plan, consent, writes: vec![ProjectWrite::RestoreVolume(volume)] }
    }
}

pub(super) async fn restore(
    context: &Context,
    caller: &Caller,
    entry: &Entry,
    request: Request,
) -> Result<Response, ApiError> {
    if request.switch && entry.volume().is_none() {
        return Err(ApiError::parameter("switch", "only a volume can be switched to"));
    }
    let project = &entry.project;
    let audit = caller.entry("trash.restore", super::object(entry));
    let audit = audit.with(None, Some(serde_json::json!({ "id": entry.id })));
    match &entry.item {
        Item::Volume(volume) => return restore_volume(context, entry, volume, request, audit).await,
        Item::Backup(trashed) if request.dry_run => {
            let volume = &trashed.volume;
            let time = clock::rfc3339(trashed.created_at);
            let summary = format!("Restore the backup of {project}/{volume} of {time:.19}Z from the trash.");
            let line = format!("= no volume changes; to load it: muster backups restore {}", entry.id);
            return Ok(preview(Plan { project: project.clone(), ..Plan::new(summary, Vec::new(), [line]) }));
        }
        Item::Backup(_) => context.store.untrash_record(entry.id.clone(), audit, backup::keep).await?,
        Item::Project(trashed) => {
            let plan = match context.services.plan_return(entry, trashed).await {
                Err(DeployError::Refused(refusals)) if request.dry_run => {
                    return Ok(preview(Plan {
                        project: project.clone(),
                        refusals: render(&refusals),
                        ..Plan::default()
                    }));
                }
                plan => plan?,
            };
            if request.dry_run {
                return Ok(preview(plan.to_api()));
            }
            let deployment = context.services.start_return(&plan, &caller.name(), &audit).await?;
            return deployment_response(context, deployment).await;
        }
    }
    notify_changed(context, project);
    Ok(StatusCode::NO_CONTENT.into_response())
}

async fn restore_volume(
    context: &Context,
    entry: &Entry,
    volume: &VolumePlacement,
    request: Request,
    audit: AuditEntry,
) -> Result<Response, ApiError> {
    let project = &entry.project;
    let name = &volume.spec.name.base;
    let id = volume.project_id.as_str();
    let _changes = context.backups.changes.lock().await;
    let snapshot = context.store.project(id).await?;
    let is_trashed = context.store.trash_entry(id).await?.is_some();
    let Some(mut snapshot) = snapshot.filter(|_| !is_trashed) else {
        return Err(Refusal::ProjectTrashed { project: project.clone(), id: id.to_owned() }.into());
    };
    snapshot.volumes.retain(|other| other.id != volume.id);
    let hosts =
        context.services.host_views(&HostViewQuery::project_hosts(&snapshot, true).all_hosts()).await?;
    let host = hosts.iter().find(|view| view.host.id == volume.host_id).ok_or(StoreError::Missing("host"))?;
    let is_taken =
        snapshot.volumes.iter().any(|other| !other.pending_deletion && other.spec.name.is_live_named(name));
    let is_replaced = volume.spec.name.is_replaced();
    let summary = format!("Restore volume {project}/{name} on {} from the trash.", host.host.name);
    let VolumeReturn { mut plan, consent, writes } = if !is_taken && !is_replaced {
        VolumeReturn::without_switch(volume.clone(), Plan::new(summary, Vec::new(), []))
    } else if request.switch {
        crate::busy::require_idle(context, &snapshot).await?;
        switch_to(&snapshot, &hosts, host, volume, summary)?
    } else {
        let volume = if is_replaced { volume.clone() } else { retired(&snapshot, volume) };
        let line =
            "= it returns as `replaced`, and no service mounts it; to restart them on it, pass --switch";
        VolumeReturn::without_switch(volume, Plan::new(summary, Vec::new(), [line.to_owned()]))
    };
    if let Some(missing) = missing_engine_volume(entry, host) {
        let gone = Refusal::VolumeGone { host: host.host.name.clone(), volume: missing };
        // The services would leave their data for an empty volume.
        if request.switch {
            return Err(gone.into());
        }
        plan.warnings.push(gone.to_string());
    }
    if request.dry_run {
        return Ok(preview(Plan { project: project.clone(), ..plan }));
    }
    context.services.write_volumes(&snapshot, &consent, writes, vec![audit]).await?;
    context.services.live.state_changed(&volume.host_id);
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// The engine's name for an entry's volume, if its host is known to lack it.
fn missing_engine_volume(entry: &Entry, host: &HostView) -> Option<String> {
    let trashed = trash::volume(entry)?;
    let name = trashed.engine_name();
    let found = scheduler::storage::data_sets::state(host.inventory.as_ref(), trashed.placement, &name);
    found.is_absent().then_some(name)
}

/// Plans the switch of services to a volume, as after the restore of a backup.
fn switch_to(
    snapshot: &ProjectSnapshot,
    hosts: &[HostView],
    host: &HostView,
    volume: &VolumePlacement,
    summary: String,
) -> Result<VolumeReturn, Refusal> {
    if host.presence != Presence::Online {
        return Err(Refusal::HostOffline(host.host.name.clone()));
    }
    let name = &volume.spec.name.base;
    if StorageKind::of(name).is_bind_mount() {
        return Err(Refusal::Directory {
            name: name.clone(),
            project: snapshot.project.name.clone(),
            id: volume.id.clone(),
        });
    }
    let switch = switch_back(snapshot, hosts, std::slice::from_ref(volume))
        .map_err(|reason| Refusal::Switch { host: host.host.name.clone(), reason: Box::new(reason) })?;
    let consent =
        Consent::default().detach(switch.volumes.iter().map(|changed| &changed.id)).forget(&switch.forget);
    let mut writes = Vec::new();
    let mut destructive = Vec::new();
    for changed in switch.volumes {
        if changed.id == volume.id {
            writes.push(ProjectWrite::RestoreVolume(changed));
        } else {
            let name = &changed.spec.name.base;
            let kept = engine_volume_name(snapshot, &changed);
            let text = format!(
                "volume {name} returns to its earlier data; later writes stay in the Docker volume {kept}"
            );
            destructive.push(RiskKind::EarlierData.to(&[name], text));
            writes.push(ProjectWrite::PutVolume(changed));
        }
    }
    writes.extend(switch.claimed.into_iter().map(ProjectWrite::PutVolume));
    writes.extend(switch.remove.into_iter().map(|id| ProjectWrite::Phase(id, Phase::Removing)));
    writes.extend(switch.forget.into_iter().map(ProjectWrite::DeleteReplica));
    let lines = switch.services.iter().map(|service| format!("~ {service} restarts on it"));
    Ok(VolumeReturn { plan: Plan::new(summary, destructive, lines), consent, writes })
}
