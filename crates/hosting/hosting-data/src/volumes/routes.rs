//! Routes for volumes, and the router of this feature.

mod backups;
mod targets;

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use hosting_api::services::Plan;
use hosting_api::volumes::{Backup, BackupSchedule, HostVolume, RestorablePeriod, Restore, VolumeList};
use hosting_model::hosting::RiskKind;
use hosting_model::hosting::copy::CopyState;
use hosting_model::hosting::{ProjectSnapshot, VolumePlacement};
use hosting_model::states::VolumeState;
use hosting_store::ProjectWrite;
use hosting_store::backups::{Filter, Record};
use hosting_store::trash::Deletion;
use model::{Role, RunningTime};
use scheduler::Presence;
use scheduler::restore::{REPLACED, RESTORING, base_name, services_of, users};
use scheduler::storage::database_in;
use scheduler::storage::directories::with_directories;
use server_base::clock;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Parameters, PathParam};
use store::StoreError;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::conditions::Protection;
use super::records::{BackupRecord, BackupState, RestoreRecord, RestoreState, ScheduleRecord};
use super::tested::TestRecord;
use crate::Context;
use hosting::context::hide_task_output;
use hosting::context::plans::{DryRun, preview, retry_on_conflict, with_plan};
use hosting::services::service_json;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .routes(routes!(list))
        .merge(with_plan(routes!(delete)))
        .routes(routes!(backups::list, backups::start))
        .routes(routes!(backups::show, backups::delete))
        .routes(routes!(backups::set_schedule, backups::delete_schedule))
        .routes(routes!(backups::restores))
        .merge(with_plan(routes!(backups::restore)))
        .routes(routes!(backups::show_restore))
        .routes(routes!(targets::list))
        .routes(routes!(targets::set, targets::delete))
        .routes(routes!(targets::scan))
        .routes(routes!(targets::export_key))
}

pub(crate) async fn find<R: Record>(context: &Context, noun: &str, id: &str) -> Result<R, ApiError> {
    context.store.record(id).await?.ok_or_else(|| ApiError::not_found(format!("{noun} {id:?} not found")))
}

/// Like `find`, but treats a record outside the caller's scope as absent.
pub(crate) async fn find_for<R: Record>(
    context: &Context,
    caller: &Caller,
    noun: &str,
    id: &str,
) -> Result<R, ApiError> {
    let found = context.store.record::<R>(id).await?.filter(|it| caller.can_access_project(it.project()));
    found.ok_or_else(|| ApiError::not_found(format!("{noun} {id:?} not found")))
}

/// Returns a backup as the caller may see it: commands and their output require the operator role.
fn backup_view(caller: &Caller, backup: &BackupRecord) -> Backup {
    let mut view = backup.view();
    hide_task_output(caller, &mut view.error);
    caller.mask_command(&mut view.restore_command);
    view
}

fn restore_view(caller: &Caller, restore: &RestoreRecord) -> Restore {
    let mut view = restore.view();
    hide_task_output(caller, &mut view.error);
    view
}

fn schedule_view(caller: &Caller, snapshot: &ProjectSnapshot, schedule: &ScheduleRecord) -> BackupSchedule {
    let mut view = schedule.view(snapshot);
    caller.mask_command(&mut view.options.dump_command);
    caller.mask_command(&mut view.options.restore_command);
    view.restore_test.iter_mut().for_each(|it| caller.mask_command(&mut it.check));
    view
}

async fn load_projects(context: &Context) -> Result<Vec<ProjectSnapshot>, StoreError> {
    let mut projects = Vec::new();
    for project in context.store.projects().await? {
        projects.extend(context.store.project(project.id.as_str()).await?);
    }
    Ok(projects)
}

fn state(snapshot: &ProjectSnapshot, volume: &VolumePlacement) -> VolumeState {
    let name = &volume.spec.name;
    match () {
        () if volume.pending_deletion => VolumeState::Deleting,
        () if name.starts_with(RESTORING) => VolumeState::Restoring,
        () if name.starts_with(REPLACED) => VolumeState::Replaced,
        () if users(snapshot, volume).next().is_some() || !services_of(snapshot, name).is_empty() => {
            VolumeState::InUse
        }
        () => VolumeState::Unused,
    }
}

/// Lists volumes with their backup status.
#[utoipa::path(get, path = "/volumes", operation_id = "list_volumes", tag = "services",
    params(("project" = Option<String>, Query, description = "Filter by project.")),
    responses((status = OK, description = "The volumes.", body = VolumeList)))]
async fn list(
    State(context): State<Context>,
    caller: Caller,
    query: Parameters,
) -> Result<Json<VolumeList>, ApiError> {
    let projects = match query.only(&["project"])?.get("project") {
        Some(name) => vec![super::project(&context, name).await?],
        None => load_projects(&context).await?,
    };
    let projects: Vec<_> = projects.iter().map(with_directories).collect();
    let host_ids: BTreeSet<_> =
        projects.iter().flat_map(|it| &it.volumes).map(|it| it.host_id.clone()).collect();
    let hosts = context.services.volume_hosts(Some(host_ids.into_iter().collect())).await?;
    let (mut items, mut has_backups) = (Vec::new(), false);
    for snapshot in
        projects.iter().filter(|it| !it.volumes.is_empty() && caller.can_access_project(&it.project.name))
    {
        let protection = Protection::load(&context, snapshot).await?;
        let Protection { schedules, backups, tests } = &protection;
        let restores: Vec<RestoreRecord> =
            context.store.records(Filter::Project(Some(snapshot.project.name.clone()))).await?;
        has_backups |= backups.iter().any(BackupRecord::is_restorable);
        for (id, subject) in protection.conditions(snapshot, &hosts) {
            let Some(volume) = snapshot.volumes.iter().find(|it| Some(&it.id) == id.as_ref()) else {
                continue;
            };
            let Some(host) = hosts.iter().find(|it| it.host.id == volume.host_id) else { continue };
            let name = &volume.spec.name;
            let mut volume_backups = backups
                .iter()
                .filter(|it| it.volume == *name && it.state != BackupState::Deleting)
                .peekable();
            items.push(HostVolume {
                id: volume.id.to_string(),
                project: snapshot.project.name.clone(),
                name: base_name(name).to_owned(),
                docker_name: scheduler::desired::engine_volume_name(snapshot, volume),
                host: host.host.name.clone(),
                host_online: host.presence == Presence::Online,
                state: state(snapshot, volume).into(),
                services: services_of(snapshot, name).into_iter().map(|(it, _)| it.name.clone()).collect(),
                created_at: clock::rfc3339(volume.created_at),
                schedule: schedules
                    .iter()
                    .find(|it| it.volume == *name)
                    .map(|it| schedule_view(&caller, snapshot, it)),
                last_backup: volume_backups.peek().map(|it| backup_view(&caller, it)),
                last_success_at: volume_backups
                    .filter(|it| it.state == BackupState::Succeeded)
                    .map(BackupRecord::restores_to)
                    .max()
                    .map(clock::rfc3339),
                restorable_periods: restorable_periods(backups, name),
                database: database_in(snapshot, name).map(|it| it.1.engine.title().to_owned()),
                last_restore_test: tests.iter().find(|it| it.volume == *name).map(|it| it.view(&caller)),
                last_restored_at: last_restored(name, tests, &restores).map(clock::rfc3339),
                conditions: context.status.json(&subject.name, subject.conditions),
            });
        }
    }
    items.sort_by(|a, b| (&a.project, &a.name, &b.id).cmp(&(&b.project, &b.name, &a.id)));
    let key_needs_export = has_backups && context.store.setting(super::KEY_EXPORTED).await?.is_none();
    Ok(Json(VolumeList { items, key_needs_export }))
}

fn restorable_periods(backups: &[BackupRecord], volume: &str) -> Vec<RestorablePeriod> {
    let periods = super::continuous::log::periods(backups.iter().filter(|it| it.volume == volume));
    periods
        .iter()
        .map(|it| RestorablePeriod { from: clock::rfc3339(it.from), until: clock::rfc3339(it.until) })
        .collect()
}

/// When a restore of a volume last worked, in a test or for real.
fn last_restored(volume: &str, tests: &[TestRecord], restores: &[RestoreRecord]) -> Option<RunningTime> {
    let tested = tests.iter().filter(|it| it.volume == volume && it.state == CopyState::Passed);
    let restored = restores
        .iter()
        .filter(|it| it.state == RestoreState::Succeeded && it.items.iter().any(|it| it.volume == volume));
    tested.filter_map(|it| it.finished_at).chain(restored.map(|it| RunningTime(it.since))).max()
}

/// Moves an unused or replaced volume to the trash. Its backups are kept. Requires the admin role.
#[utoipa::path(delete, path = "/volumes/{id}", operation_id = "delete_volume", tag = "services",
    params(("id" = String, Path, description = "The volume's ID.")),
    responses((status = NO_CONTENT, description = "It is in the trash.")))]
async fn delete(
    State(context): State<Context>,
    caller: Caller,
    DryRun(dry_run): DryRun,
    PathParam(id): PathParam,
) -> Response {
    retry_on_conflict(|| try_delete(&context, &caller, dry_run, &id)).await
}

async fn try_delete(
    context: &Context,
    caller: &Caller,
    dry_run: bool,
    id: &str,
) -> Result<Response, ApiError> {
    caller.require(Role::Admin)?;
    let projects = load_projects(context).await?;
    let found = projects
        .iter()
        .find_map(|snapshot| Some((snapshot, snapshot.volumes.iter().find(|it| it.id.as_str() == id)?)));
    let (snapshot, volume) = found
        .ok_or_else(|| ApiError::not_found(format!("volume {id:?} not found; see muster volumes list")))?;
    if (matches!(state(snapshot, volume), VolumeState::InUse | VolumeState::Restoring) && !volume.spec.lost)
        || volume.spec.moving.is_some()
    {
        return Err(ApiError::conflict(
            "the volume is in use; only an unused or replaced volume can be deleted",
        ));
    }
    if snapshot.volumes.iter().any(|it| it.spec.isolated && !it.pending_deletion) {
        return Err(ApiError::conflict(
            "the project is loading a dump, and returns to its old volume if that fails; wait for it to end",
        ));
    }
    if dry_run {
        let (project, state) = (snapshot.project.name.clone(), state(snapshot, volume).as_str());
        let host = service_json::host_name(&service_json::hosts(context).await?, &volume.host_id);
        let summary = format!(
            "Delete volume {project}/{} ({state}). Its backups are kept.",
            base_name(&volume.spec.name)
        );
        let name = scheduler::desired::engine_volume_name(snapshot, volume);
        let destructive = vec![RiskKind::DeletedData.to(&[&name], format!(
            "moves the Docker volume {name} on {host} to the trash, which then deletes it with all its data"
        ))];
        let kept = context.trash_retention;
        let line = format!("= the trash keeps it {kept}; to bring it back: muster trash restore {id}");
        return Ok(preview(Plan { project, ..Plan::new(summary, destructive, [line]) }));
    }
    let entry =
        caller.entry("volume.delete", format!("volume/{}/{}", snapshot.project.name, volume.spec.name));
    let deletion = ProjectWrite::TrashVolume(volume.id.clone(), Deletion::new(&caller.name(), "deleted"));
    context.services.write_volumes(snapshot, vec![deletion], vec![entry]).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
