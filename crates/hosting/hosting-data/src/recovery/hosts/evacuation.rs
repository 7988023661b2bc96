//! `muster hosts recover`: a fence, and one restore for each project on a dead host. A project that cannot leave holds up
//! no other, and the request can be repeated for what has stayed.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use host_proto::desired::VolumeKind;
use host_proto::inventory::Storage;
use hosting::context::find_host;
use hosting::context::plans::{DryRun, preview, retry_on_conflict, with_plan};
use hosting_api::availability::{HostRecovery, RecoverHost};
use hosting_api::services::Plan;
use hosting_api::volumes::NewRestore;
use hosting_core::services::views::HostViewQuery;
use hosting_model::hosting::{Host, ProjectSnapshot, Risk, RiskKind};
use hosting_model::service::{HostAccess, StorageKind, bind};
use hosting_store::{Consent, ProjectWrite};
use model::Role;
use model::duration::describe_rounded_up;
use scheduler::evacuation::{Division, NeededData, divide, leave};
use scheduler::mobility::{FenceRefusal, unreported_data};
use scheduler::restore::{VolumeSwitch, is_sent_again};
use serde_json::json;
use server_base::http::caller::Caller;
use server_base::http::problem::ApiError;
use server_base::http::request::{Body, PathParam};
use server_base::{clock, routes};
use store::Expected;
use utoipa_axum::router::OpenApiRouter;

use super::empty_start::EmptyStart;
use super::stranded::{self, StrandedVolume};
use crate::Context;
use crate::recovery::lost_volumes::local_volumes;
use crate::volumes::records::{BackupRecord, Evacuation, RestoreRecord};
use crate::volumes::restore;

/// Backups that end this close together need no line about their difference.
const SAME_AGE: Duration = Duration::from_mins(1);

pub(crate) fn router() -> OpenApiRouter<Context> {
    with_plan(routes!(recover_host))
}

/// Declares an offline host dead, and starts its services elsewhere from their latest backups. For a host that
/// runs, `empty_volumes` gives up the lost data that has no backup. Requires the admin role.
#[utoipa::path(post, path = "/hosts/{host}/recover", operation_id = "recover_host",
    tag = "hosts", request_body = RecoverHost,
    params(("host" = String, Path, description = "The host's name.")),
    responses((status = OK, description = "The restores, and what stays on the host.", body = HostRecovery)))]
async fn recover_host(
    State(context): State<Context>,
    caller: Caller,
    DryRun(dry_run): DryRun,
    PathParam(name): PathParam,
    Body(request): Body<RecoverHost>,
) -> Result<Response, ApiError> {
    caller.require(Role::Admin)?;
    let host = find_host(&context, &name).await?;
    if let Err(is_running) = hosting::require_offline(&context, &host) {
        if !request.empty_volumes {
            return Err(is_running);
        }
        return Ok(retry_on_conflict(|| start_empty(&context, &caller, &host, &request, dry_run)).await);
    }
    if host.deletes_image_volumes() {
        return Err(ApiError::conflict(FenceRefusal::AgentDeletesVolumes { host: host.name }.to_string()));
    }
    if let Some(target) = &request.to {
        find_host(&context, target).await?;
    }
    let evacuator = Evacuator { context: &context, caller: &caller, host: &host, request: &request, dry_run };
    let mut outcome = Outcome::default();
    for project in evacuator.projects().await? {
        if let Err(error) = evacuator.evacuate(&project, &mut outcome).await {
            outcome.recovery.stranded.push(format!("{project} stays stranded: {}", error.detail()));
        }
    }
    let Outcome { mut risks, mut lines, recovery } = outcome;
    if lines.is_empty() && !recovery.stranded.is_empty() {
        return Err(ApiError::conflict(recovery.stranded.join("; ")));
    }
    if dry_run {
        let summary = format!(
            "Declare host {} dead, cordon it, and start its services elsewhere from their latest backups. Make sure that \
             it is powered off. Its volumes are kept.",
            host.name
        );
        // What is lost for good must not be hidden among the times that backups return to.
        risks.sort_by_key(|risk| risk.kind == RiskKind::EarlierData);
        lines.extend(recovery.stranded.iter().map(|line| format!("= {line}")));
        return Ok(preview(Plan::new(summary, risks, lines)));
    }
    hosting::declare_dead(&context, &caller, &host).await?;
    Ok(Json(recovery).into_response())
}

async fn start_empty(
    context: &Context,
    caller: &Caller,
    host: &Host,
    request: &RecoverHost,
    dry_run: bool,
) -> Result<Response, ApiError> {
    let Some(start) = EmptyStart::of(context, host, request.project.as_deref()).await? else {
        return Err(ApiError::conflict(format!(
            "host {} is not offline, and lacks no data without a backup; see muster status",
            host.name
        )));
    };
    if dry_run {
        return Ok(preview(start.plan(host)));
    }
    start.apply(context, caller).await?;
    Ok(Json(HostRecovery { is_running: true, ..HostRecovery::default() }).into_response())
}

#[derive(Default)]
struct Outcome {
    risks: Vec<Risk>,
    /// Empty if no service leaves.
    lines: Vec<String>,
    recovery: HostRecovery,
}

struct Evacuator<'a> {
    context: &'a Context,
    caller: &'a Caller,
    host: &'a Host,
    request: &'a RecoverHost,
    dry_run: bool,
}

impl Evacuator<'_> {
    async fn projects(&self) -> Result<Vec<String>, ApiError> {
        let mut projects = self.context.store.projects_on(self.host.id.clone()).await?;
        // A rehearsal or a restore test ends with its host.
        projects.retain(|snapshot| snapshot.project.may(hosting_model::hosting::Ability::Failover));
        let names: Vec<_> = projects.into_iter().map(|snapshot| snapshot.project.name).collect();
        match &self.request.project {
            None => Ok(names),
            Some(project) if names.contains(project) => Ok(vec![project.clone()]),
            Some(project) => {
                Err(ApiError::not_found(format!("there is no project {project} on {}", self.host.name)))
            }
        }
    }

    async fn evacuate(&self, project: &str, outcome: &mut Outcome) -> Result<(), ApiError> {
        let context = self.context;
        let Some(snapshot) = context.store.project(project).await? else { return Ok(()) };
        let hosts =
            context.services.host_views(&HostViewQuery::project_hosts(&snapshot, true).all_hosts()).await?;
        let mut volumes = stranded::volumes(&context.store, &snapshot, self.host).await?;
        let division = divide(&snapshot, &self.host.id, &hosts, &self.needed_data(&volumes));
        for (service, cause) in &division.staying {
            outcome.recovery.stranded.push(format!("{project}/{service} stays stranded: {cause}"));
        }
        if division.leaving.is_empty() {
            return Ok(());
        }
        volumes.retain(|found| division.vacates(&snapshot, &found.volume));
        let backups: Vec<_> = volumes.into_iter().filter_map(|found| found.backup).collect();
        let restore = if backups.is_empty() {
            self.leave_at_once(&snapshot, &division.leaving).await?;
            None
        } else {
            Some(self.start_restore(project, &backups, &division.leaving).await?)
        };
        for backup in &backups {
            let loss = stranded::loss(backup, self.host.last_seen, context.services.live.running_for());
            outcome.risks.push(earlier_data(backup, loss));
        }
        outcome.risks.extend(uneven_ages(project, &backups));
        for name in left_behind(&snapshot, self.host, &division, &backups) {
            if is_sent_again(&snapshot, &name) {
                outcome.lines.push(format!("= {name} of {project} has its uploaded files again"));
                continue;
            }
            let host = &self.host.name;
            let text = format!("volume {name} of {project} starts empty; its data stays on {host}");
            outcome.risks.push(RiskKind::EmptyVolume.to(&[project, &name, host], text));
        }
        for service in &division.leaving {
            let own_restore = restore.as_ref().filter(|restore| restore.services.contains(service));
            let target = own_restore.map_or("another host", |restore| &restore.host);
            outcome.lines.push(format!("~ {project}/{service} moves to {target}"));
            if self.host.has_outdated_agent() {
                outcome.risks.push(unreported_data(&format!("{project}/{service}"), &self.host.name));
            }
        }
        outcome.recovery.restores.extend(restore.map(|restore| restore.view()));
        Ok(())
    }

    fn needed_data(&self, volumes: &[StrandedVolume]) -> NeededData {
        let mut data = NeededData::default();
        for StrandedVolume { volume, backup } in volumes {
            let name = volume.spec.name.base.clone();
            if backup.is_some() {
                data.restorable.insert(name);
            } else if !self.request.empty_volumes {
                data.without_backup.insert(name);
            }
        }
        data
    }

    async fn start_restore(
        &self,
        project: &str,
        backups: &[BackupRecord],
        services: &BTreeSet<String>,
    ) -> Result<RestoreRecord, ApiError> {
        let request = NewRestore {
            backups: backups.iter().map(|backup| backup.id.clone()).collect(),
            host: self.request.to.clone(),
            // A service that needs other data is not among those that leave.
            empty_volumes: true,
            dry_run: self.dry_run,
            ..NewRestore::default()
        };
        crate::recovery::backups::require_one_line(self.context, project, &request.backups).await?;
        let evacuation = Evacuation { host: self.host.id.clone(), services: services.clone() };
        let entry = self.caller.entry("restore.start", String::new());
        let (record, _) = restore::start_with(self.context, request, Some(evacuation), entry).await?;
        Ok(record)
    }

    async fn leave_at_once(
        &self,
        snapshot: &ProjectSnapshot,
        services: &BTreeSet<String>,
    ) -> Result<(), ApiError> {
        let _changes = self.context.backups.changes.lock().await;
        let mut switch = VolumeSwitch::default();
        leave(snapshot, &self.host.id, services, &mut switch);
        let volumes = [switch.volumes, switch.claimed].concat();
        if !volumes.is_empty() {
            crate::busy::require_idle(self.context, snapshot).await?;
        }
        if self.dry_run {
            return Ok(());
        }
        // The plan is made from the same selection.
        let consent =
            Consent::default().detach(volumes.iter().map(|volume| &volume.id)).forget(&switch.forget);
        let mut writes: Vec<_> = volumes.into_iter().map(ProjectWrite::PutVolume).collect();
        writes.extend(switch.forget.into_iter().map(ProjectWrite::DeleteReplica));
        let detail = json!({ "project": snapshot.project.name, "services": services });
        let entry =
            self.caller.entry("host.fence", format!("host/{}", self.host.name)).with(None, Some(detail));
        let expected = Expected::OneOf(vec![snapshot.project.version]);
        Ok(restore::write(self.context, snapshot, expected, consent.confirm(writes), Some(entry)).await?)
    }
}

fn earlier_data(backup: &BackupRecord, loss: Duration) -> Risk {
    let BackupRecord { id, project, volume, .. } = backup;
    let time = clock::rfc3339(backup.restores_to());
    let loss = describe_rounded_up(loss);
    let text = format!(
        "volume {volume} of {project} returns to {time:.19}Z ({id}), without later writes: up to {loss}"
    );
    RiskKind::EarlierData.to(&[project, volume, id], text)
}

/// A continuous backup must not suggest that the files beside it are as recent.
fn uneven_ages(project: &str, backups: &[BackupRecord]) -> Option<Risk> {
    let oldest = backups.iter().min_by_key(|backup| backup.restores_to())?;
    let newest = backups.iter().max_by_key(|backup| backup.restores_to())?;
    let gap = newest.restores_to().since(oldest.restores_to());
    if gap <= SAME_AGE {
        return None;
    }
    let old = &oldest.volume;
    let new = &newest.volume;
    let gap = describe_rounded_up(gap);
    let text =
        format!("{project} loses {gap} more of {old} than of {new}, so {new} may refer to data that is gone");
    Some(RiskKind::EarlierData.to(&[project, old, new], text))
}

/// The volumes and directories that the leaving services start without.
fn left_behind(
    snapshot: &ProjectSnapshot,
    host: &Host,
    division: &Division,
    backups: &[BackupRecord],
) -> BTreeSet<String> {
    let is_restored = |name: &str| backups.iter().any(|backup| backup.volume == name);
    let mut names = BTreeSet::new();
    for volume in local_volumes(snapshot, &host.id) {
        let is_restored_with_others =
            volume.storage() == StorageKind::Directory && is_restored(bind::DATA_VOLUME);
        if is_restored_with_others || volume.spec.kind() == VolumeKind::Memory {
            continue;
        }
        if division.vacates(snapshot, &volume) {
            names.insert(volume.spec.name.base);
        }
    }
    // A host path that is only read is no volume, and stays behind too.
    let services = division.leaving.iter().filter_map(|name| snapshot.service(name));
    for release in services.filter_map(|service| snapshot.desired(service).release) {
        for access in release.spec.needed_host_access() {
            if let HostAccess::Path(path) = access
                && Storage::host_path(&path).holds_data()
            {
                names.insert(path);
            }
        }
    }
    // Relative bind mounts are named one by one.
    names.retain(|name| name != bind::DATA_VOLUME && !is_restored(name));
    names
}

#[cfg(test)]
mod tests {
    use model::WallTime;

    use super::*;

    #[test]
    fn the_plan_says_when_uploads_are_older_than_their_database() {
        let backup = |volume: &str, seconds: i64| BackupRecord {
            volume: volume.to_owned(),
            created_at: WallTime(seconds * 1000),
            ..BackupRecord::default()
        };
        assert!(uneven_ages("shop", &[backup("data", 60), backup("./uploads", 0)]).is_none());
        let risk = uneven_ages("shop", &[backup("data", 36_000), backup("./uploads", 0)]).unwrap();
        assert!(risk.text.starts_with("shop loses 10 h more of ./uploads than of data"), "{risk}");
    }
}
