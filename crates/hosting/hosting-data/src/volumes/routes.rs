//! Routes for volumes, and the router of this feature.

mod backups;
mod projects;
mod restores;
mod targets;

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use hosting::context::hide_task_output;
use hosting::context::plans::{DryRun, preview, retry_on_conflict, with_plan};
use hosting::services::service_json;
use hosting_api::services::Plan;
use hosting_api::volumes::{Backup, BackupSchedule, HostVolume, RestorablePeriod, Restore, VolumeList};
use hosting_model::hosting::copy::CopyState;
use hosting_model::hosting::{ProjectSnapshot, RiskKind, VolumePlacement};
use hosting_model::service::VolumeRole;
use hosting_model::states::VolumeState;
use hosting_store::backups::{Filter, Record};
use hosting_store::trash::Deletion;
use hosting_store::{Consent, ProjectWrite};
use model::condition::Subject;
use model::{Role, RunningTime};
use scheduler::Presence;
use scheduler::restore::{services_using, users};
use scheduler::storage::VolumeHost;
use scheduler::storage::continuous::volume_refusal;
use scheduler::storage::directories::with_directories;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Parameters, PathParam};
use server_base::{clock, routes};
use store::StoreError;
use utoipa_axum::router::OpenApiRouter;

use super::backup::request::database_on;
use super::conditions::Protection;
use super::policy::Policy;
use super::records::{BackupRecord, BackupState, RestoreRecord, RestoreState, ScheduleRecord};
use super::tested::TestRecord;
use crate::Context;

pub(crate) fn router() -> OpenApiRouter<Context> {
    OpenApiRouter::new()
        .routes(routes!(list))
        .merge(with_plan(routes!(delete)))
        .routes(routes!(backups::list, backups::start))
        .routes(routes!(backups::show, backups::delete))
        .merge(with_plan(routes!(backups::set_schedule)))
        .routes(routes!(backups::delete_schedule))
        .routes(routes!(backups::restores))
        .merge(with_plan(routes!(backups::restore)))
        .routes(routes!(backups::show_restore))
        .merge(with_plan(routes!(restores::cancel)))
        .merge(with_plan(routes!(restores::undo)))
        .merge(with_plan(routes!(projects::start)))
        .routes(routes!(projects::show))
        .routes(routes!(projects::timeline))
        .merge(super::files::router())
        .merge(super::imports::router())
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
    let found =
        context.store.record::<R>(id).await?.filter(|record| caller.can_access_project(record.project()));
    found.ok_or_else(|| ApiError::not_found(format!("{noun} {id:?} not found")))
}

/// Returns a backup as the caller may see it: commands and their output require the operator role.
fn backup_view(caller: &Caller, backup: &BackupRecord) -> Backup {
    let mut view = backup.view();
    hide_task_output(caller, &mut view.error);
    caller.mask_command(&mut view.restore_command);
    hide_addresses(caller, &mut view.error);
    // Like the list of targets, it shows a scoped caller only the target's name.
    if caller.scope().is_some() {
        view.location.clear();
    }
    view
}

fn restore_view(context: &Context, caller: &Caller, restore: &RestoreRecord) -> Restore {
    let mut view = restore.view();
    view.progress = context.backups.restores.progress(restore);
    let is_in_doubt =
        restore.is_active() && !restore.is_loaded && restore.lost_at != context.history.lost_at();
    if is_in_doubt && context.services.live.presence(&restore.host_id) != Presence::Online {
        view.awaited_host = Some(restore.host.clone());
    }
    hide_task_output(caller, &mut view.error);
    hide_addresses(caller, &mut view.error);
    view
}

/// An error of the S3 client can quote the URL of its request.
pub(super) fn hide_addresses(caller: &Caller, error: &mut Option<String>) {
    if caller.scope().is_some()
        && let Some(text) = error
    {
        let words = text.split(' ').map(|word| if word.contains("://") { "***" } else { word });
        *text = words.collect::<Vec<_>>().join(" ");
    }
}

fn schedule_view(caller: &Caller, snapshot: &ProjectSnapshot, schedule: &ScheduleRecord) -> BackupSchedule {
    let mut view = schedule.view(snapshot);
    caller.mask_command(&mut view.options.dump_command);
    caller.mask_command(&mut view.options.restore_command);
    if let Some(test) = &mut view.restore_test {
        caller.mask_command(&mut test.check);
    }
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
    if volume.pending_deletion {
        return VolumeState::Deleting;
    }
    let is_mounted = users(snapshot, volume).next().is_some();
    let is_declared = !services_using(snapshot, &volume.spec.name).is_empty();
    match volume.spec.name.role {
        VolumeRole::Restoring => VolumeState::Restoring,
        VolumeRole::Replaced => VolumeState::Replaced,
        VolumeRole::Live if !is_mounted && is_vacated(snapshot, volume) => VolumeState::Unused,
        VolumeRole::Live if is_mounted || is_declared => VolumeState::InUse,
        VolumeRole::Live => VolumeState::Unused,
    }
}

/// Whether restores have taken all relative bind mounts from this volume to another host.
fn is_vacated(snapshot: &ProjectSnapshot, volume: &VolumePlacement) -> bool {
    let name = &volume.spec.name;
    if name.base != hosting_model::service::bind::DATA_VOLUME || !volume.state.claims.is_empty() {
        return false;
    }
    snapshot.volumes.iter().any(|other| other.spec.name == *name && !other.state.claims.is_empty())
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
        projects.iter().flat_map(|project| &project.volumes).map(|volume| volume.host_id.clone()).collect();
    let hosts = context.services.volume_hosts(Some(host_ids.into_iter().collect())).await?;
    let offsite = super::target::offsite_name(&context).await?;
    let mut items = Vec::new();
    let mut has_backups = false;
    for snapshot in &projects {
        if snapshot.volumes.is_empty() || !caller.can_access_project(&snapshot.project.name) {
            continue;
        }
        let project = ProjectVolumes {
            context: &context,
            caller: &caller,
            snapshot,
            offsite: offsite.as_deref(),
            protection: Protection::load(&context, snapshot).await?,
            restores: context.store.records(Filter::Project(Some(snapshot.project.name.clone()))).await?,
        };
        has_backups |= project.protection.backups.iter().any(BackupRecord::is_restorable);
        items.extend(project.views(&hosts));
    }
    items.sort_by(|a, b| (&a.project, &a.name, &b.id).cmp(&(&b.project, &b.name, &a.id)));
    let key_needs_export = has_backups && context.store.setting(super::KEY_EXPORTED).await?.is_none();
    Ok(Json(VolumeList { items, key_needs_export }))
}

/// One project's part of the volume list.
struct ProjectVolumes<'a> {
    context: &'a Context,
    caller: &'a Caller,
    snapshot: &'a ProjectSnapshot,
    offsite: Option<&'a str>,
    protection: Protection,
    restores: Vec<RestoreRecord>,
}

impl ProjectVolumes<'_> {
    fn views(&self, hosts: &[VolumeHost]) -> Vec<HostVolume> {
        let mut views = Vec::new();
        for conditions in self.protection.conditions(self.snapshot, hosts) {
            let Some(id) = conditions.id else { continue };
            let Some(volume) = self.snapshot.volumes.iter().find(|volume| volume.id == id) else { continue };
            let Some(host) = hosts.iter().find(|view| view.host.id == volume.host_id) else { continue };
            views.push(self.view(volume, host, conditions.subject));
        }
        views
    }

    fn view(&self, volume: &VolumePlacement, host: &VolumeHost, subject: Subject) -> HostVolume {
        let Self { context, caller, snapshot, offsite, protection, restores } = self;
        let policy = Policy::of(snapshot, volume, &protection.schedules, *offsite);
        // Schedules, backups and tests are shown only with the live volume of their name.
        let name = &volume.spec.name;
        let schedule = protection.schedules.iter().find(|schedule| name.is_live_named(&schedule.volume));
        let backups: Vec<_> =
            protection.backups.iter().filter(|backup| name.is_live_named(&backup.volume)).collect();
        let last_backup = backups.iter().find(|backup| backup.state != BackupState::Deleting);
        // Where several hosts have a volume of this name, a backup protects only the one that it was taken of.
        let data_set = volume.data_set();
        let own = backups.iter().filter(|backup| super::lines::holds(backup, Some(&data_set)));
        let verified = own.filter(|backup| backup.protects_like(&policy.schedule.options));
        let last_test = protection.tests.iter().find(|test| name.is_live_named(&test.volume));
        let tested_at = name.as_live().and_then(|name| last_passed_test(name, &protection.tests));
        let restored_at = name.as_live().and_then(|name| last_restore(name, restores));
        HostVolume {
            id: volume.id.to_string(),
            project: snapshot.project.name.clone(),
            name: name.base.clone(),
            docker_name: scheduler::desired::engine_volume_name(snapshot, volume),
            host: host.host.name.clone(),
            data_set: volume.data_set().to_string(),
            host_online: host.presence == Presence::Online,
            state: state(snapshot, volume).into(),
            services: services_using(snapshot, name).iter().map(|user| user.service.name.clone()).collect(),
            created_at: clock::rfc3339(volume.created_at),
            schedule: schedule.map(|schedule| schedule_view(caller, snapshot, schedule)),
            policy: Some(schedule_view(caller, snapshot, &policy.schedule)).map(|view| BackupSchedule {
                declared_by: view.declared_by.filter(|_| policy.is_scheduled),
                next_at: view.next_at.filter(|_| policy.is_scheduled),
                ..view
            }),
            last_backup: last_backup.map(|backup| backup_view(caller, backup)),
            last_success_at: verified.map(|backup| backup.restores_to()).max().map(clock::rfc3339),
            restorable_periods: restorable_periods(&backups),
            supports_continuous: name.as_live().is_some_and(|name| volume_refusal(snapshot, name).is_none()),
            database: database_on(snapshot, volume).map(|found| found.database.engine.title().to_owned()),
            last_restore_test: last_test.map(|test| test.view(caller)),
            last_restored_at: restored_at.max(tested_at).map(clock::rfc3339),
            last_restore_was_test: tested_at > restored_at,
            conditions: context.status.json(&subject.name, subject.conditions),
        }
    }
}

fn restorable_periods(backups: &[&BackupRecord]) -> Vec<RestorablePeriod> {
    super::continuous::log::periods(backups.iter().copied())
        .iter()
        .map(|period| RestorablePeriod {
            from: clock::rfc3339(period.from),
            until: clock::rfc3339(period.until),
        })
        .collect()
}

fn last_passed_test(volume: &str, tests: &[TestRecord]) -> Option<RunningTime> {
    let passed = tests.iter().filter(|test| test.volume == volume && test.state == CopyState::Passed);
    passed.filter_map(|test| test.finished_at).max()
}

fn last_restore(volume: &str, restores: &[RestoreRecord]) -> Option<RunningTime> {
    let restored = restores
        .iter()
        .filter(|restore| restore.state == RestoreState::Succeeded && restore.restores(volume));
    restored.map(|restore| restore.since).max()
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
    let found = projects.iter().find_map(|snapshot| {
        Some((snapshot, snapshot.volumes.iter().find(|volume| volume.id.as_str() == id)?))
    });
    let (snapshot, volume) = found.ok_or_else(|| {
        ApiError::not_found(format!("volume {id:?} not found; give its ID from muster volumes list"))
    })?;
    if is_in_use(snapshot, volume) {
        return Err(ApiError::conflict(
            "the volume is in use; only an unused or replaced volume can be deleted",
        ));
    }
    if snapshot.volumes.iter().any(|other| other.state.isolated && !other.pending_deletion) {
        return Err(ApiError::conflict(
            "the project is loading a dump, and returns to its old volume if that fails; wait for it to end",
        ));
    }
    if dry_run {
        let host = service_json::host_name(&service_json::hosts(context).await?, &volume.host_id);
        return Ok(preview(deletion_plan(context, snapshot, volume, &host)));
    }
    let entry =
        caller.entry("volume.delete", format!("volume/{}/{}", snapshot.project.name, volume.spec.name));
    let deletion = ProjectWrite::TrashVolume(volume.id.clone(), Deletion::new(&caller.name(), "deleted"));
    let consent = Consent::default().delete([&volume.id]);
    context.services.write_volumes(snapshot, &consent, vec![deletion], vec![entry]).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

fn is_in_use(snapshot: &ProjectSnapshot, volume: &VolumePlacement) -> bool {
    if volume.state.moving.is_some() {
        return true;
    }
    // Its services wait for a lost volume, and deleting it lets them start empty.
    if volume.state.lost {
        return false;
    }
    matches!(state(snapshot, volume), VolumeState::InUse | VolumeState::Restoring)
}

fn deletion_plan(
    context: &Context,
    snapshot: &ProjectSnapshot,
    volume: &VolumePlacement,
    host: &str,
) -> Plan {
    let project = snapshot.project.name.clone();
    let state = state(snapshot, volume).as_str();
    let summary =
        format!("Delete volume {project}/{} ({state}). Its backups are kept.", volume.spec.name.base);
    let name = scheduler::desired::engine_volume_name(snapshot, volume);
    let loss = format!(
        "moves the Docker volume {name} on {host} to the trash, which then deletes it with all its data"
    );
    let destructive = vec![RiskKind::DeletedData.to(&[&name], loss)];
    let kept = context.trash_retention;
    let line = format!("= the trash keeps it {kept}; to bring it back: muster trash restore {}", volume.id);
    Plan { project, ..Plan::new(summary, destructive, []).with_restore_hint(line) }
}
