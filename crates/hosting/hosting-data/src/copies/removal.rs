//! Removes copies with all that was made for them: those that have a result, those whose record was lost in a crash,
//! and the volumes of copies and previews that a restored server has never heard of.

use std::collections::BTreeSet;
use std::mem::discriminant;
use std::time::Duration;

use host_proto::desired::VolumeOrigin;
use host_proto::id::{HostId, ProjectId};
use host_proto::message::OrphanedVolume;
use hosting_core::services::allocate::random;
use hosting_core::services::deploy::DeployError;
use hosting_model::hosting::copy::CopyRecord;
use hosting_model::hosting::{PlacementState, ProjectKind, ProjectSnapshot, VolumePlacement};
use hosting_model::service::VolumeSpec;
use hosting_model::states::BackupState;
use hosting_store::backups::Filter;
use hosting_store::tasks::TaskFilter;
use hosting_store::trash::Deletion;
use hosting_store::{Consent, ProjectWrite};
use server_base::clock;
use server_base::http::problem::ApiError;
use store::{AuditEntry, Expected, StoreError};

use super::{audit_entry, author, notify_changed};
use crate::Context;
use crate::volumes::backup;
use crate::volumes::records::{BackupRecord, RestoreRecord};

/// Finished records that are kept for each project, of each purpose.
pub(super) const HISTORY: usize = 20;
/// A copy is created just before its record.
const CREATION_GRACE: Duration = Duration::from_mins(1);

#[derive(PartialEq)]
enum Removal {
    Pending,
    Done,
}

/// Takes the next step in removing the copy of a finished record.
pub(super) async fn remove(context: &Context, record: &CopyRecord) -> Result<(), ApiError> {
    if context.history.frozen_since().is_some_and(|at| at >= record.created_at) {
        return Ok(());
    }
    let entry = audit_entry(record, "copy.remove");
    let removal = match &record.layout {
        Some(layout) => remove_project(context, &layout.name, &entry).await?,
        None => Removal::Done,
    };
    purge_temporary_backups(context, &record.project, record, &entry).await?;
    if removal == Removal::Pending || super::previews::is_kept(context, record).await? {
        return Ok(());
    }
    if let Some(layout) = &record.layout
        && purge_temporary_backups(context, &layout.name, record, &entry).await? == Removal::Pending
    {
        return Ok(());
    }
    let removed = CopyRecord { removed_at: Some(entry.at), ..record.clone() };
    context.store.put_record(removed, Vec::new(), None, entry.at).await?;
    trim_history(context, record).await?;
    notify_changed(context, record);
    Ok(())
}

/// Purges the backups of `project` that were taken for a copy. It is pending while a restore reads one.
async fn purge_temporary_backups(
    context: &Context,
    project: &str,
    record: &CopyRecord,
    entry: &AuditEntry,
) -> Result<Removal, ApiError> {
    let mut removal = Removal::Done;
    let author = author(record);
    let restores: Vec<RestoreRecord> = context.store.records(Filter::Active).await?;
    for backup in context.store.records::<BackupRecord>(Filter::Project(Some(project.to_owned()))).await? {
        let is_own = backup.temporary && backup.created_by == author;
        if !is_own || backup.state == BackupState::Deleting {
            continue;
        }
        if restores.iter().any(|restore| restore.reads(&backup.id)) {
            removal = Removal::Pending;
            continue;
        }
        backup::purge(context, &backup, AuditEntry { action: "backup.delete", ..entry.clone() }).await?;
    }
    Ok(removal)
}

async fn trim_history(context: &Context, latest: &CopyRecord) -> Result<(), StoreError> {
    let mut finished: Vec<CopyRecord> =
        context.store.records(Filter::Project(Some(latest.project.clone()))).await?;
    finished.retain(|record| {
        record.removed_at.is_some() && discriminant(&record.purpose) == discriminant(&latest.purpose)
    });
    finished.sort_by_key(|record| std::cmp::Reverse(record.created_at));
    for old in finished.iter().skip(HISTORY) {
        context.store.delete_record::<CopyRecord>(&old.id, None).await?;
    }
    Ok(())
}

/// Takes the next step in deleting a preview with its data and its images. Returns whether nothing is left.
pub async fn remove_preview(context: &Context, name: &str, entry: &AuditEntry) -> Result<bool, ApiError> {
    if !context.history.allows_deletion() {
        return Ok(false);
    }
    if remove_project(context, name, entry).await? == Removal::Pending {
        return Ok(false);
    }
    let prefix = format!("{}/", name.replace('_', "-"));
    let catalog = context.store.registry_catalog().await?;
    // An index comes before the manifests that it needs.
    let mut images: Vec<_> =
        catalog.manifests.iter().filter(|((repository, _), _)| repository.starts_with(&prefix)).collect();
    images.sort_by_key(|((repository, _), image)| {
        !image
            .children
            .iter()
            .any(|child| catalog.manifests.contains_key(&(repository.clone(), child.clone())))
    });
    for ((repository, digest), _) in images {
        let entry = AuditEntry { action: "image.delete", ..entry.clone() };
        context.store.delete_image(repository.clone(), digest.clone(), entry).await?;
    }
    context.store.put_lan_access(name, None, None).await?;
    context.hub.projects_changed([name.to_owned()]);
    Ok(true)
}

async fn remove_project(context: &Context, name: &str, entry: &AuditEntry) -> Result<Removal, ApiError> {
    let services = &context.services;
    for restore in context.store.records::<RestoreRecord>(Filter::Project(Some(name.to_owned()))).await? {
        context.store.delete_record::<RestoreRecord>(&restore.id, None).await?;
    }
    let unfinished = TaskFilter { project: Some(name.to_owned()), unfinished: true, ..TaskFilter::default() };
    for task in context.store.tasks(unfinished).await?.iter().filter(|task| !task.cancelling) {
        services.cancel_task(task, AuditEntry { action: "task.cancel", ..entry.clone() }).await?;
    }
    let is_disposable =
        |found: &ProjectSnapshot| matches!(found.project.kind(), ProjectKind::Preview | ProjectKind::Copy);
    let Some(copy) = context.store.project(name).await?.filter(is_disposable) else {
        return Ok(Removal::Done);
    };
    match remove_next_part(context, &copy, entry).await {
        Err(DeployError::Store(StoreError::Changed(_))) => Ok(Removal::Pending),
        result => Ok(result?),
    }
}

/// Removes a copy's services, then its volumes, and then the project.
async fn remove_next_part(
    context: &Context,
    copy: &ProjectSnapshot,
    entry: &AuditEntry,
) -> Result<Removal, DeployError> {
    let services = &context.services;
    if copy.services.iter().any(|service| copy.desired(service).release.is_some()) {
        let plan = services.plan_removal(&copy.project.name, None).await?;
        services.start_planned(&plan, &entry.actor.name, "remove the copy", entry).await?;
        return Ok(Removal::Pending);
    }
    if copy.containers().next().is_some() {
        return Ok(Removal::Pending);
    }
    if !copy.volumes.is_empty() {
        let volumes = copy.volumes.iter().filter(|volume| !volume.pending_deletion).cloned().collect();
        purge(context, copy.project.id.clone(), volumes).await?;
        return Ok(Removal::Pending);
    }
    let removed = context.store.remove_project(copy.project.id.clone(), entry.clone()).await;
    services.topology.invalidate();
    removed?;
    Ok(Removal::Done)
}

/// Deletes volumes without keeping them in the trash.
async fn purge(
    context: &Context,
    project: ProjectId,
    volumes: Vec<VolumePlacement>,
) -> Result<(), StoreError> {
    if volumes.is_empty() {
        return Ok(());
    }
    let hosts: BTreeSet<HostId> = volumes.iter().map(|volume| volume.host_id.clone()).collect();
    let ids: Vec<_> = volumes.iter().map(|volume| volume.id.clone()).collect();
    let mut writes = Vec::new();
    for volume in volumes {
        let deletion = ProjectWrite::TrashVolume(volume.id.clone(), Deletion::default().purged());
        writes.extend([ProjectWrite::PutVolume(volume), deletion]);
    }
    // A copy is made to be thrown away, so nobody is asked about its volumes.
    let writes = Consent::default().detach(&ids).delete(&ids).confirm(writes);
    context.store.write_steps(project.clone(), Expected::Any, writes, Vec::new(), clock::now()).await?;
    hosts.iter().for_each(|host| context.services.live.state_changed(host));
    context.services.enqueue_reconcile(project);
    Ok(())
}

/// Removes what no record accounts for.
pub(super) async fn sweep(context: &Context) -> Result<(), ApiError> {
    if !context.history.allows_deletion() {
        return Ok(());
    }
    let names = context.store.copy_names().await?;
    let now = clock::now();
    let records: Vec<CopyRecord> = context.store.records(Filter::Active).await?;
    for name in &names {
        if records.iter().flat_map(|record| &record.layout).any(|layout| layout.name == *name) {
            continue;
        }
        let Some(copy) = context.store.project(name).await? else { continue };
        if now.since(copy.project.created_at) > CREATION_GRACE {
            let entry = AuditEntry::system(now, "copy.remove", format!("project/{name}"));
            remove_project(context, name, &entry).await?;
        }
    }
    let connected = context.services.live.connected();
    for (host, volumes) in context.services.orphaned_volumes(connected.iter()).await? {
        for volume in volumes.into_iter().filter(|volume| volume.host_id.is_none()) {
            claim_and_purge(context, &host, volume).await?;
        }
    }
    Ok(())
}

/// The copy under which an unknown volume is deleted; `None` if it must stay. A preview's gets a copy of its own, because
/// a new preview may have the name of the old one.
async fn owner(context: &Context, engine_name: &str) -> Result<Option<String>, StoreError> {
    let Some(production) = scheduler::copy::preview::production_of_volume(engine_name) else {
        return Ok(scheduler::copy::owner_of_volume(engine_name));
    };
    // A project's volume can have any name, so the name alone proves nothing.
    if !context.store.runs_previews(production).await? {
        return Ok(None);
    }
    Ok(Some(scheduler::copy::name(production, random()?)))
}

/// Records a copy's unknown volume, which is the only way to have a host delete it.
async fn claim_and_purge(context: &Context, host: &HostId, volume: OrphanedVolume) -> Result<(), StoreError> {
    let Some(name) = owner(context, &volume.name).await? else { return Ok(()) };
    if context.store.host(host.as_str()).await?.is_none_or(|host| host.adopting) {
        return Ok(());
    }
    let now = clock::now();
    let project_id = context.services.reserve_copy(&name, None).await?;
    let engine_name = Some((VolumeOrigin::Named, volume.name));
    let placement = VolumePlacement {
        spec: VolumeSpec { engine_name, ..VolumeSpec::named(volume.volume_id.to_string()) },
        id: volume.volume_id,
        project_id: project_id.clone(),
        host_id: host.clone(),
        pending_deletion: false,
        state: PlacementState::default(),
        created_at: now,
    };
    purge(context, project_id, vec![placement]).await
}
