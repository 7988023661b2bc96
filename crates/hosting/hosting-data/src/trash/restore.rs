//! Brings a volume, a backup or a project back from the trash, each in one transaction.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use hosting::context::plans::preview;
use hosting::services::deployment_response;
use hosting_api::services::Plan;
use hosting_core::services::deploy::DeployError;
use hosting_core::services::trash;
use hosting_core::services::views::HostViewQuery;
use hosting_model::hosting::RiskKind;
use hosting_model::hosting::{Phase, ProjectSnapshot, VolumePlacement};
use hosting_store::ProjectWrite;
use hosting_store::trash::{Entry, Item};
use scheduler::desired::engine_volume_name;
use scheduler::restore::{REPLACED, RESTORING, base_name, retired, switch};
use scheduler::{HostView, Presence};
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use store::{AuditEntry, StoreError};

use crate::Context;
use crate::volumes::{backup, notify_changed};

#[derive(Debug, Clone, Copy)]
pub(super) struct Request {
    pub(super) dry_run: bool,
    /// Whether a volume displaces the one that has its name.
    pub(super) switch: bool,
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
    let (project, audit) = (&entry.project, caller.entry("trash.restore", super::object(entry)));
    let audit = audit.with(None, Some(serde_json::json!({ "id": entry.id })));
    match &entry.item {
        Item::Volume(volume) => return restore_volume(context, entry, volume, request, audit).await,
        Item::Backup(it) if request.dry_run => {
            let (volume, time) = (&it.volume, clock::rfc3339(it.created_at));
            let summary = format!("Restore the backup of {project}/{volume} of {time:.19}Z from the trash.");
            let line = format!("= no volume changes; to load it: muster volumes restore {}", entry.id);
            return Ok(preview(Plan { project: project.clone(), ..Plan::new(summary, Vec::new(), [line]) }));
        }
        Item::Backup(_) => context.store.untrash_record(entry.id.clone(), audit, backup::keep).await?,
        Item::Project(trashed) => {
            let plan = match context.services.plan_return(entry, trashed).await {
                Err(DeployError::Refused(refusals)) if request.dry_run => {
                    return Ok(preview(Plan { project: project.clone(), refusals, ..Plan::default() }));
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
    let (project, name, id) = (&entry.project, base_name(&volume.spec.name), volume.project_id.as_str());
    let _changes = context.backups.changes.lock().await;
    let snapshot = context.store.project(id).await?;
    let is_trashed = context.store.trash_entry(id).await?.is_some();
    let Some(mut snapshot) = snapshot.filter(|_| !is_trashed) else {
        let text =
            format!("its project {project} is in the trash; restore that first: muster trash restore {id}");
        return Err(ApiError::conflict(text));
    };
    snapshot.volumes.retain(|it| it.id != volume.id);
    let hosts =
        context.services.host_views(&HostViewQuery::project_hosts(&snapshot, true).all_hosts()).await?;
    let host = hosts.iter().find(|it| it.host.id == volume.host_id).ok_or(StoreError::Missing("host"))?;
    let is_taken = snapshot.volumes.iter().any(|it| !it.pending_deletion && it.spec.name == name);
    let is_replaced = volume.spec.name.starts_with(REPLACED);
    let summary = format!("Restore volume {project}/{name} on {} from the trash.", host.host.name);
    let (writes, mut plan) = if request.switch && (is_taken || is_replaced) {
        crate::busy::require_idle(context, &snapshot).await?;
        switch_to(&snapshot, &hosts, host, volume, summary)?
    } else if is_taken || is_replaced {
        let volume = if is_replaced { volume.clone() } else { retired(&snapshot, volume) };
        let line =
            "= it returns as `replaced`, and no service mounts it; to restart them on it, pass --switch";
        (vec![ProjectWrite::RestoreVolume(volume)], Plan::new(summary, Vec::new(), [line.to_owned()]))
    } else {
        (vec![ProjectWrite::RestoreVolume(volume.clone())], Plan::new(summary, Vec::new(), []))
    };
    // An inventory leaves out anonymous volumes.
    let docker_name = trash::volume(entry).map(|it| it.engine_name()).filter(|_| !name.contains(":/"));
    let inventory = host.inventory.as_ref().filter(|it| !it.truncated);
    if let Some(missing) = docker_name.filter(|name| inventory.is_some_and(|it| !it.volumes.contains(name))) {
        let text = format!(
            "{} no longer has the Docker volume {missing}, so its data does not return",
            host.host.name
        );
        if request.switch { return Err(ApiError::conflict(text)) } else { plan.warnings.push(text) }
    }
    if request.dry_run {
        return Ok(preview(Plan { project: project.clone(), ..plan }));
    }
    context.services.write_volumes(&snapshot, writes, vec![audit]).await?;
    context.services.live.state_changed(&volume.host_id);
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Plans the switch of services to a volume, as after the restore of a backup.
fn switch_to(
    snapshot: &ProjectSnapshot,
    hosts: &[HostView],
    host: &HostView,
    volume: &VolumePlacement,
    summary: String,
) -> Result<(Vec<ProjectWrite>, Plan), ApiError> {
    if host.presence != Presence::Online {
        return Err(ApiError::conflict(format!("host {} is offline", host.host.name)));
    }
    let (name, mut staged) = (base_name(&volume.spec.name), volume.clone());
    if hosting_model::service::bind::is_directory(name) {
        return Err(ApiError::conflict(format!(
            "{name} is a directory; restore its files without --switch, take a backup with muster volumes backup \
         {}/{} --mode stop, and restore that",
            snapshot.project.name, volume.id
        )));
    }
    staged.spec.name = format!("{RESTORING}{name}");
    let switch = switch(snapshot, hosts, host, &[staged], false).map_err(|reason| {
        ApiError::conflict(format!("cannot switch to it on {}: {reason}", host.host.name))
    })?;
    let (mut writes, mut destructive) = (Vec::new(), Vec::new());
    for changed in switch.volumes {
        if changed.id == volume.id {
            let mut restored = volume.clone();
            restored.spec.name = changed.spec.name;
            restored.spec.claims = changed.spec.claims;
            if scheduler::desired::has_own_name(snapshot, &restored) {
                restored.spec.engine_name = None;
            }
            writes.push(ProjectWrite::RestoreVolume(restored));
        } else {
            destructive.push(RiskKind::EarlierData.to(
                &[base_name(&changed.spec.name)],
                format!(
                    "volume {} returns to its earlier data; later writes stay in the Docker volume {}",
                    base_name(&changed.spec.name),
                    engine_volume_name(snapshot, &changed)
                ),
            ));
            writes.push(ProjectWrite::PutVolume(changed));
        }
    }
    writes.extend(switch.claimed.into_iter().map(ProjectWrite::PutVolume));
    writes.extend(switch.remove.into_iter().map(|id| ProjectWrite::Phase(id, Phase::Removing)));
    writes.extend(switch.forget.into_iter().map(ProjectWrite::DeleteReplica));
    let lines = switch.services.iter().map(|it| format!("~ {it} restarts on it"));
    Ok((writes, Plan::new(summary, destructive, lines)))
}
