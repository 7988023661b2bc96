//! Frees the space of deleted and failed backups, and scrubs the repositories.
//!
//! A prune begins only while no record shows a backup, restore or verification of its repository, and any user that comes
//! later ends it. It can end at any point: new packs and their index are stored before an old one is deleted.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use hosting_api::volumes::SERVER_TARGET;
use hosting_store::backups::{Filter, Record};
use restic::{Id, Kind};
use server_base::http::problem::ApiError;
use server_base::lock;
use server_base::tasks::workflow::{self, Periodic, Runner, Trigger, Wake, Workflow};
use tokio_util::sync::CancellationToken;

use super::inventory::{self, Depth};
use super::objects::{self, unless_absent};
use super::registry::{self, RepositoryRecord};
use super::storage::{Fault, Purpose, View};
use super::{Repository, gate, key, snapshots, storage_error, uploads};
use crate::Context;
use crate::volumes::records::{BackupRecord, BackupState, RestoreRecord};
use crate::volumes::target::TargetRecord;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_secs(30);
const SCRUB: Periodic =
    Periodic { name: "scrub", first_after: Duration::from_mins(30), min_interval: Duration::from_hours(1) };

/// Lets the next prune forget a backup's snapshot, and free what else it has left behind.
pub(crate) async fn release(context: &Context, backup: &BackupRecord) -> Result<(), ApiError> {
    let Ok(known) = RepositoryRecord::of(backup) else { return Ok(()) };
    uploads::discard(context, &backup.id);
    let id = backup.snapshot.as_ref().and_then(|snapshot| snapshot.id.clone());
    let request = |record: &mut RepositoryRecord| {
        record.released.extend(id);
        record.prunes_requested = record.prunes_requested.saturating_add(1);
    };
    registry::change(context, &known, request).await?;
    context.backups.repositories.prune_due.notify_one();
    Ok(())
}

/// Whether a prune is about to free space on the server's disk.
pub(crate) async fn is_freeing_disk(context: &Context) -> Result<bool, ApiError> {
    Ok(registry::all(context)
        .await?
        .iter()
        .any(|record| record.prunes_requested > 0 && record.is_on_disk(context)))
}

pub(crate) async fn run(context: &Context) {
    let trigger = Trigger::Notified(&context.backups.repositories.prune_due);
    workflow::run(Maintenance(context), &context.base.store, trigger).await;
}

struct Maintenance<'a>(&'a Context);

impl Workflow for Maintenance<'_> {
    const NAME: &'static str = "prunes of backup repositories";

    async fn step(&mut self, runner: &mut Runner) -> Result<Wake, ApiError> {
        let context = self.0;
        if runner.take_due(SCRUB) {
            runner.spawn(".scrub", Box::pin(scrub_all(context.clone())));
        }
        let mut due = registry::all(context).await?;
        due.retain(|record| record.prunes_requested > 0);
        // A drill only reads buckets.
        due.retain(|record| record.target == SERVER_TARGET || !context.history.is_drill());
        // One at a time for each target, so that a bucket that hangs holds up no other.
        let targets: BTreeSet<&String> = due.iter().map(|record| &record.target).collect();
        for target in &targets {
            let records: Vec<_> = due.iter().filter(|record| record.target == **target).cloned().collect();
            runner.spawn(target, Box::pin(prune_all(context.clone(), records)));
        }
        Ok(Wake::After(if targets.is_empty() { SCRUB.first_after } else { POLL_INTERVAL }))
    }
}

async fn scrub_all(context: Context) {
    for record in registry::all(&context).await.unwrap_or_default() {
        // A long prune would never finish if each scrub ended it.
        if gate(&context, &record.path).users.try_read().is_err() {
            continue;
        }
        let scrubbed = match Repository::enter(&context, &record).await {
            Ok(repository) => inventory::audit(&context, &repository, Depth::Scrub).await,
            Err(error) => Err(error),
        };
        if let Err(error) = scrubbed {
            tracing::warn!("cannot check repository {}: {}", record.path, error.detail());
        }
    }
}

async fn prune_all(context: Context, records: Vec<RepositoryRecord>) {
    let mut has_failed = false;
    for record in records {
        let token = CancellationToken::new();
        // The blocking thread must stop with this task, as when the server is no longer the leader.
        let _stop_with_task = token.clone().drop_guard();
        match prune_if_idle(&context, &record, &token).await {
            Err(fault) if !token.is_cancelled() => {
                tracing::warn!("cannot prune repository {}: {fault}", record.path);
                has_failed = true;
            }
            _ => {}
        }
    }
    if has_failed {
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn prune_if_idle(
    context: &Context,
    known: &RepositoryRecord,
    token: &CancellationToken,
) -> Result<(), Fault> {
    let has_target =
        known.target == SERVER_TARGET || context.store.record::<TargetRecord>(&known.target).await?.is_some();
    if !has_target {
        return forget_repository(context, known).await;
    }
    let gate = gate(context, &known.path);
    let lease = {
        let mut prune = lock(&gate.prune);
        let Ok(lease) = gate.users.clone().try_write_owned() else { return Ok(()) };
        *prune = token.clone();
        lease
    };
    // With the lease held, so that a user is either on record now or waits for this prune to end.
    if is_in_use(context, known).await? {
        return Ok(());
    }
    let mut repository = Repository::with_lease(context, known, gate, Arc::new(lease)).await?;
    // The previous prune has finished since `known` was read.
    if repository.record.prunes_requested == 0 {
        return Ok(());
    }
    let Some(settled) = token.run_until_cancelled(settle(context, &repository)).await else { return Ok(()) };
    settled?;
    // Not cancelled, because the next user must see the generation that is stored.
    repository.record = registry::change(context, known, |record| record.generation += 1).await?;
    token.run_until_cancelled(prune(context, &repository, token)).await.unwrap_or(Ok(()))
}

/// Ends a generation.
async fn settle(context: &Context, repository: &Repository) -> Result<(), ApiError> {
    // A backup in the trash may need what is pending.
    inventory::send_pending(repository).await.map_err(storage_error)?;
    // Afterwards, a loss would look like the work of the prune.
    inventory::audit(context, repository, Depth::Changed).await.map(drop)
}

async fn is_in_use(context: &Context, record: &RepositoryRecord) -> Result<bool, ApiError> {
    let active: Vec<BackupRecord> = context.store.records(Filter::Active).await?;
    if active.iter().any(|backup| record.holds(backup) && backup.state != BackupState::Deleting) {
        return Ok(true);
    }
    let restores: Vec<RestoreRecord> = context.store.records(Filter::Active).await?;
    let mut read: Vec<String> =
        restores.iter().flat_map(|restore| &restore.items).map(|item| item.source().to_owned()).collect();
    read.extend(
        crate::volumes::files::restore::active(context).await?.into_iter().map(|restore| restore.backup),
    );
    for id in read {
        let backup: Option<BackupRecord> = context.store.record(&id).await?;
        if backup.is_some_and(|backup| record.holds(&backup)) {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn prune(context: &Context, repository: &Repository, token: &CancellationToken) -> Result<(), Fault> {
    let record = &repository.record;
    let _ = tokio::fs::remove_dir_all(repository.objects.state.join("pending")).await;
    let backups: Vec<BackupRecord> = context.store.records(Filter::Project(None)).await?;
    for id in forgettable(record, &backups) {
        repository.objects.remove(&Kind::Snapshot.path(&id)).await.map_err(storage_error)?;
    }
    let listing = repository.objects.at_target(None).await.map_err(storage_error)?;
    if !listing.keys().any(|path| path.starts_with(Kind::Snapshot.as_str())) {
        return delete(context, repository, listing.into_keys().collect()).await;
    }
    // Another server may be adding a snapshot that needs any of its data, and nobody knows what a damaged one needs.
    if registry::is_own(context, record).await? && !record.is_damaged() {
        let sizes = listing.into_iter().map(|(path, stamp)| (path, stamp.size)).collect();
        let view = View::new(repository.clone(), sizes, Purpose::Prune(token.clone()));
        let pruned = view.run(key(context, record).await?, |opened| opened.prune()).await;
        if let Err(Fault::Damaged(what)) = &pruned {
            registry::record_loss(context, record, what).await?;
        }
        pruned?;
        // It also fills the cache, which the next backup needs if the bucket is down.
        if let Some(latest) = record.latest_in(&backups) {
            snapshots::verify_in(context, repository, latest, None).await?;
        }
    }
    inventory::audit(context, repository, Depth::Changed).await?;
    let finish = |stored: &mut RepositoryRecord| {
        stored.released.retain(|id| !record.released.contains(id));
        stored.prunes_requested = stored.prunes_requested.saturating_sub(record.prunes_requested);
    };
    registry::change(context, record, finish).await?;
    Ok(())
}

/// The released snapshots, apart from any that a backup needs after all.
fn forgettable(record: &RepositoryRecord, backups: &[BackupRecord]) -> Vec<Id> {
    let mut released = record.released.clone();
    for backup in backups.iter().filter(|backup| backup.state != BackupState::Deleting) {
        let has_failed = !backup.is_active() && backup.stored_size().is_none();
        if !has_failed && let Some(id) = backup.snapshot.as_ref().and_then(|snapshot| snapshot.id.as_ref()) {
            released.remove(id);
        }
    }
    released.iter().filter_map(|id| id.parse().ok()).collect()
}

/// Deletes a repository without snapshots.
async fn delete(context: &Context, repository: &Repository, paths: Vec<String>) -> Result<(), Fault> {
    {
        // A backup chooses its repository and goes on record under this lock.
        let _changes = context.backups.changes.lock().await;
        if is_in_use(context, &repository.record).await? {
            return Ok(());
        }
        registry::change(context, &repository.record, |record| record.source = None).await?;
    }
    for path in paths {
        repository.objects.remove(&path).await.map_err(storage_error)?;
    }
    if repository.objects.bucket.is_none() {
        unless_absent(tokio::fs::remove_dir_all(&repository.objects.arrivals).await)
            .map_err(storage_error)?;
    }
    forget_repository(context, &repository.record).await
}

async fn forget_repository(context: &Context, record: &RepositoryRecord) -> Result<(), Fault> {
    let state = objects::state_directory(&context.backups.directory, record);
    unless_absent(tokio::fs::remove_dir_all(state).await).map_err(storage_error)?;
    Ok(registry::remove(context, record).await?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::volumes::repository::SnapshotRecord;

    #[test]
    fn only_a_released_snapshot_that_no_backup_needs_is_forgotten() {
        let id = Id::of(b"snapshot");
        let record = RepositoryRecord { released: [id.to_string()].into(), ..RepositoryRecord::default() };
        for (state, scanned_size, is_forgotten) in [
            (BackupState::Deleting, Some(1), true),
            (BackupState::Failed, None, true),
            (BackupState::Failed, Some(1), false),
            (BackupState::Succeeded, Some(1), false),
            (BackupState::Missing, Some(1), false),
            (BackupState::Running, None, false),
        ] {
            let snapshot = Some(SnapshotRecord { id: Some(id.to_string()), ..SnapshotRecord::default() });
            let backups = [BackupRecord { state, scanned_size, snapshot, ..BackupRecord::default() }];
            assert_eq!(forgettable(&record, &backups).len(), usize::from(is_forgotten), "{state:?}");
            assert!(forgettable(&RepositoryRecord::default(), &backups).is_empty());
        }
    }
}
