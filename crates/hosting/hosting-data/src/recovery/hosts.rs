//! Brings data back after `muster recover`. A host that reconnects keeps what it has. When a new machine takes a host's
//! place, the volumes with a backup are marked as lost, which keeps their services from starting empty, and are restored.

use std::time::Duration;

use host_proto::desired::{VolumeKind, VolumeOrigin};
use host_proto::id::{HostId, VolumeId};
use hosting_api::volumes::{NewRestore, SERVER_TARGET};
use hosting_core::services::allocate::{random, unsigned_millis};
use hosting_model::hosting::{Host, ProjectSnapshot, Replica, VolumePlacement};
use hosting_model::service::{HostAccess, bind};
use hosting_store::backups::Filter;
use hosting_store::tasks::TaskWrite;
use hosting_store::{NewJoinToken, ProjectWrite};
use model::TokenHash;
use model::alert::{Owner, Rule};
use model::condition::{Condition, Subject};
use scheduler::Presence;
use scheduler::desired::engine_volume_name;
use scheduler::restore::{REPLACED, base_name, users};
use scheduler::storage::directories::{is_for_directory, with_directories};
use server_base::http::problem::ApiError;
use server_base::{clock, lock};
use store::{AuditEntry, Expected};

use super::rebuild::Handover;
use super::{load, save};
use crate::Context;
use crate::lost_hosts::{PROGRESS, Progress};
use crate::volumes::records::{BackupRecord, BackupState, RestoreRecord, RestoreState};
use crate::volumes::target::{TargetRecord, offsite_name};
use crate::volumes::{backup, continuous, restore, scan};

const AUTHOR: &str = "recovery";
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const TOKEN_LIFETIME: Duration = Duration::from_hours(24);
/// A restart of the server or the host fails a restore, so it is tried again.
const MAX_ATTEMPTS: usize = 3;

fn audit_entry(action: &'static str, object: String) -> AuditEntry {
    let mut entry = AuditEntry::system(clock::now(), action, object);
    AUTHOR.clone_into(&mut entry.actor.name);
    entry
}

/// Takes over from `muster recover`, if this is the first start since.
pub(super) async fn begin(context: &Context) -> Result<(), ApiError> {
    let (store, data_dir) = (&context.store, &context.recovery.server.data_dir);
    let Some(mut handover) = Handover::read(data_dir) else { return Ok(()) };
    let Some(target) = handover.target.take() else { return Ok(()) };
    let hosts = store.hosts().await?;
    let awaited = hosts.iter().map(|it| (it.id.clone(), it.instance_id.clone())).collect();
    save(context, PROGRESS, &Progress { awaited, ..load(context, PROGRESS).await? }).await?;
    if let Some(name) = offsite_name(context).await? {
        store.put_record(TargetRecord::new(context, name, target)?, Vec::new(), None, clock::now()).await?;
    }
    for mut backup in store.records::<BackupRecord>(Filter::Project(None)).await? {
        // The server that took it may have survived, so it never expires here.
        (backup.scheduled, backup.deployment) = (false, None);
        let mut writes = Vec::new();
        if backup.state == BackupState::Running {
            (backup.state, backup.error) =
                (BackupState::Failed, Some("the server was lost meanwhile".to_owned()));
            writes.extend(backup.task.clone().map(|it| TaskWrite::Cancel(it.0)));
        }
        store.put_record(backup, writes, None, clock::now()).await?;
    }
    let known = store.join_tokens(u32::try_from(hosts.len()).unwrap_or(u32::MAX)).await?;
    for host in hosts {
        let sha256 = handover.tokens.get(&host.id).map(|it| TokenHash::of(it));
        let Some(sha256) = sha256.filter(|hash| known.iter().all(|it| it.sha256 != *hash)) else { continue };
        let token = NewJoinToken {
            sha256,
            host_name: String::new(),
            for_host: Some(host.id),
            created_by: AUTHOR.to_owned(),
            created_at: clock::now(),
            expires_at: clock::wall().after(TOKEN_LIFETIME),
        };
        store.create_join_token(token, audit_entry("join-token.create", String::new())).await?;
    }
    handover.write(data_dir).map_err(|error| ApiError::internal(&error))
}

/// Runs until every host is back, has its data again, or is removed.
pub(super) async fn run(context: &Context) {
    let mut is_scanned = false;
    loop {
        match advance(context, &mut is_scanned).await {
            Ok(true) => return,
            Ok(false) => {}
            Err(error) => tracing::warn!("cannot advance the recovery: {}", error.detail()),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns whether the recovery is over.
async fn advance(context: &Context, is_scanned: &mut bool) -> Result<bool, ApiError> {
    let (mut progress, mut obstacles) = (load::<Progress>(context, PROGRESS).await?, Vec::new());
    for (id, instance) in progress.awaited.clone() {
        match context.store.host(id.as_str()).await? {
            Some(host) if !context.services.live.has_reported(&id) => {
                let message = format!(
                    "Host {} has not connected since the recovery. If it is lost, replace it.",
                    host.name
                );
                let condition = Condition::unmet(Rule::VolumeMissing, "host_awaited", message).notice();
                obstacles.push(obstacle(
                    &host.name,
                    condition.next_step(format!("muster hosts add --replace {}", host.name)),
                ));
                continue;
            }
            Some(host) if host.instance_id != instance => match take_over(context, &host, is_scanned).await {
                Ok(true) => drop(progress.restoring.insert(id.clone())),
                result => {
                    obstacles.extend(result.err().map(|it| stalled(&host.name, &it)));
                    continue;
                }
            },
            _ => revoke_token(context, &id).await?,
        }
        progress.awaited.remove(&id);
        save(context, PROGRESS, &progress).await?;
    }
    for id in progress.restoring.clone() {
        let mut projects = context.store.projects_on(id.clone()).await?;
        projects.retain(|it| {
            it.volumes.iter().any(|it| it.host_id == id && it.spec.lost && !it.pending_deletion)
        });
        for snapshot in &projects {
            obstacles.extend(
                restore_lost(context, snapshot, &id)
                    .await
                    .err()
                    .map(|it| stalled(&snapshot.project.name, &it)),
            );
        }
        if projects.is_empty() {
            progress.restoring.remove(&id);
            save(context, PROGRESS, &progress).await?;
        }
    }
    *lock(&context.recovery.obstacles) = obstacles;
    Ok(progress.awaited.is_empty() && progress.restoring.is_empty())
}

fn obstacle(name: &str, condition: Condition) -> Subject {
    Subject::new(format!("recovery of {name}"), Owner::Server, "/volumes", vec![condition])
}

fn stalled(name: &str, error: &ApiError) -> Subject {
    let cause = hosting_model::hosting::Task::without_output(error.detail());
    let message =
        format!("The data of {name} is not restored: {}.", cause.lines().next().unwrap_or_default());
    obstacle(
        name,
        Condition::unmet(Rule::VolumeMissing, "recovery_stalled", message)
            .next_step("muster volumes backups"),
    )
}

/// A host that has survived must not be replaced by mistake.
async fn revoke_token(context: &Context, host: &HostId) -> Result<(), ApiError> {
    for token in context.store.join_tokens(u32::MAX).await? {
        if token.created_by == AUTHOR && token.for_host.as_ref() == Some(host) && token.used.is_none() {
            let entry = audit_entry("join-token.revoke", format!("join-token/{}", token.id.0));
            context.store.revoke_join_token(token.id, clock::now(), entry).await?;
        }
    }
    Ok(())
}

/// Whether the database has all that the buckets and the surviving hosts know. Both may be newer than its backup.
async fn has_caught_up(context: &Context, is_scanned: &mut bool) -> Result<bool, ApiError> {
    if !*is_scanned {
        let offsite = offsite_name(context).await?;
        for name in context.store.backup_targets().await?.into_iter().chain([SERVER_TARGET.to_owned()]) {
            let scanned = scan::scan(context, &name).await;
            if offsite == Some(name) {
                scanned?;
            }
        }
        *is_scanned = true;
    }
    let backups: Vec<BackupRecord> = context.store.records(Filter::Active).await?;
    if let Some(unverified) = backups.iter().find(|it| it.state == BackupState::Verifying) {
        return unverified.error.clone().map_or(Ok(false), |it| Err(ApiError::conflict(it)));
    }
    continuous::measure_inherited(context).await?;
    let live = &context.services.live;
    let may_know_more = |host: &Host| {
        let has_records = host.adopting && live.supports(&host.id, host_proto::records::FEATURE);
        live.presence(&host.id) == Presence::Awaited
            || (has_records && !live.with_entry(&host.id, |it| it.state.has_caught_up))
    };
    Ok(!context.store.hosts().await?.iter().any(may_know_more))
}

/// Marks what a host's new machine lacks, and releases its hold. Returns false if it is too early.
async fn take_over(context: &Context, host: &Host, is_scanned: &mut bool) -> Result<bool, ApiError> {
    let view = context.services.volume_hosts(Some(vec![host.id.clone()])).await?.pop();
    let Some(inventory) = view.and_then(|it| it.inventory) else { return Ok(false) };
    if !has_caught_up(context, is_scanned).await? {
        return Ok(false);
    }
    let held = context.store.host_holds(Some(host.id.clone())).await?.pop().map(|it| it.replicas);
    for snapshot in context.store.projects_on(host.id.clone()).await? {
        // The machine has the old disk, unless a replica that was not held back has just created the volume.
        let has_survived = |volume: &VolumePlacement| {
            inventory.volumes.contains(&engine_volume_name(&snapshot, volume))
                && held.as_ref().is_some_and(|held| users(&snapshot, volume).all(|it| held.contains(&it.id)))
        };
        let lost = lost_volumes(&snapshot, host, &backups_of(context, &snapshot).await?, has_survived);
        if lost.is_empty() {
            continue;
        }
        // New replicas wait for their dependencies. Only its replica ties a service to a host path without a backup.
        let is_replaced = |replica: &&Replica| {
            let mut access =
                snapshot.release_of(replica).into_iter().flat_map(|it| it.spec.needed_host_access());
            lost.iter().any(|volume| users(&snapshot, volume).any(|it| it.id == replica.id))
                || (replica.host_id == host.id && !access.any(|it| matches!(it, HostAccess::Path(_))))
        };
        let mut writes: Vec<_> = restore::replace(snapshot.replicas.iter().filter(is_replaced)).collect();
        for mut volume in lost {
            volume.spec.lost = true;
            if is_for_directory(&volume) {
                volume.id = VolumeId::generate(unsigned_millis(clock::now()), random()?);
                volume.spec.name.insert_str(0, REPLACED);
                volume.spec.engine_name = Some((VolumeOrigin::External, volume.id.to_string()));
            }
            writes.push(ProjectWrite::PutVolume(volume));
        }
        restore::write(context, &snapshot, Expected::OneOf(vec![snapshot.project.version]), writes, None)
            .await?;
    }
    hosting::holds::release_host(context, host, audit_entry("host.change", format!("host/{}", host.name)))
        .await?;
    Ok(true)
}

/// A project's backups that reached a bucket or still exist, newest first, each named for the volume that it restores.
async fn backups_of(context: &Context, snapshot: &ProjectSnapshot) -> Result<Vec<BackupRecord>, ApiError> {
    let mut all: Vec<BackupRecord> =
        context.store.records(Filter::Project(Some(snapshot.project.name.clone()))).await?;
    all.retain(|it| {
        it.point.is_none()
            && !it.temporary
            && (it.is_restorable()
                || (it.target != SERVER_TARGET && (it.file.is_some() || it.scanned_size.is_some())))
    });
    all.sort_by_key(|it| std::cmp::Reverse(it.restores_to()));
    let placed = with_directories(snapshot);
    all.iter_mut().for_each(|it| it.volume = restore::destination(&placed, it));
    Ok(all)
}

/// Whether a backup is of a host's copy of a volume. The only copy may have moved since.
fn is_of(backup: &BackupRecord, snapshot: &ProjectSnapshot, name: &str, host: &HostId) -> bool {
    let copies = snapshot.volumes.iter().filter(|it| it.spec.name == name && !it.pending_deletion).count();
    backup.volume == name && (copies < 2 || backup.task.as_ref().is_none_or(|it| it.1 == *host))
}

/// The volumes and directories of a host that are gone, and have a backup.
fn lost_volumes(
    snapshot: &ProjectSnapshot,
    host: &Host,
    backups: &[BackupRecord],
    has_survived: impl Fn(&VolumePlacement) -> bool,
) -> Vec<VolumePlacement> {
    let latest = |name: &str| backups.iter().find(|it| is_of(it, snapshot, name, &host.id));
    let is_relative = |it: &VolumePlacement| is_for_directory(it) && !it.spec.name.starts_with('/');
    let mut volumes = with_directories(snapshot).volumes;
    volumes
        .retain(|it| it.host_id == host.id && !it.pending_deletion && it.spec.kind() != VolumeKind::Remote);
    let has_relative = volumes.iter().any(|it| it.spec.name == bind::DATA_VOLUME && has_survived(it));
    let whole = latest(bind::DATA_VOLUME);
    volumes.retain(|volume| {
        let Some(backup) = latest(&volume.spec.name) else { return false };
        let is_covered = is_relative(volume)
            && (has_relative || whole.is_some_and(|it| it.created_at > backup.created_at));
        !is_covered && !has_survived(volume) && !backup::is_lost(snapshot, &volume.spec.name)
    });
    // An earlier dump of all relative bind mounts would be loaded over the directories.
    if volumes.iter().any(is_relative)
        && whole.is_some_and(|it| it.mode == hosting_api::volumes::BackupMode::Dump)
    {
        volumes.retain(|it| it.spec.name != bind::DATA_VOLUME);
    }
    volumes
}

/// Starts the restore of a project's lost volumes on a host, unless one is running.
async fn restore_lost(context: &Context, snapshot: &ProjectSnapshot, host: &HostId) -> Result<(), ApiError> {
    let project = &snapshot.project.name;
    let mut restores: Vec<RestoreRecord> =
        context.store.records(Filter::Project(Some(project.clone()))).await?;
    restores.retain(|it| it.lost_at == context.history.lost_at());
    if restores.iter().any(hosting_store::backups::Record::is_active) {
        return Ok(());
    }
    restores.retain(|it| it.state == RestoreState::Failed && it.host_id == *host);
    if let Some(last) = restores.first().filter(|_| restores.len() >= MAX_ATTEMPTS) {
        return Err(ApiError::conflict(last.error.clone().unwrap_or_default()));
    }
    let (all, mut backups) = (backups_of(context, snapshot).await?, Vec::new());
    for volume in
        snapshot.volumes.iter().filter(|it| it.host_id == *host && it.spec.lost && !it.pending_deletion)
    {
        let name = base_name(&volume.spec.name);
        let latest = all.iter().find(|it| it.is_restorable() && is_of(it, snapshot, name, host));
        backups.push(
            latest.ok_or_else(|| ApiError::conflict(format!("no backup of {name} can be read")))?.id.clone(),
        );
    }
    // A restore may have ended since the project was read.
    if crate::volumes::project(context, project).await?.volumes != snapshot.volumes {
        return Ok(());
    }
    let request = NewRestore { backups, host: Some(host.to_string()), ..NewRestore::default() };
    restore::start(context, request, audit_entry("restore.start", String::new())).await.map(drop)
}
