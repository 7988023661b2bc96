//! The trash: its routes, and the task that purges what has expired. [`restore`] brings entries back.
//!
//! An entry ages by running time, so neither a step of the wall clock nor downtime shortens its stay.

mod restore;
mod routes;

use std::time::Duration;

use hosting_core::services::trash::describe_usage;
use hosting_store::trash::{Entry, Item};
pub(crate) use routes::router;
use scheduler::Presence;
use server_base::clock;
use server_base::http::problem::ApiError;
use store::{AuditEntry, StoreError};

use crate::Context;
use crate::volumes::backup;

const MAX_TICK: Duration = Duration::from_mins(1);
/// A client that removes a project repeats its request until the project is gone. After this time, the server takes
/// the last step for a client that did not wait.
const REMOVAL_GRACE: Duration = Duration::from_mins(1);

/// Names what the trash holds on the server's disk.
pub async fn on_server(context: &Context) -> Result<Option<String>, StoreError> {
    let mut entries = context.store.trash().await?;
    entries.retain(|it| it.backup().is_some_and(|it| it.is_local));
    Ok(describe_usage(&entries, "backup", |_| true))
}

pub(crate) async fn run(context: Context) {
    let tick =
        context.trash_retention.0.map_or(MAX_TICK, |it| (it / 20).clamp(Duration::from_secs(1), MAX_TICK));
    let (mut seen, mut seen_at) = (Vec::new(), clock::now());
    loop {
        match sweep(&context, std::mem::take(&mut seen), clock::now().since(seen_at)).await {
            Ok(ids) => seen = ids,
            Err(error) => tracing::warn!("cannot empty the trash: {}", error.detail()),
        }
        seen_at = clock::now();
        tokio::time::sleep(tick).await;
    }
}

/// Ages the entries that have been there for all of `elapsed`, and purges the expired ones. Returns those that remain.
async fn sweep(context: &Context, seen: Vec<String>, elapsed: Duration) -> Result<Vec<String>, ApiError> {
    if !seen.is_empty() {
        context.store.age_trash(seen, elapsed).await?;
    }
    let (entries, mut remaining) = (context.store.trash().await?, Vec::new());
    for entry in entries.iter().filter(|it| !it.is_purging) {
        if entry.age >= REMOVAL_GRACE {
            finish_removal(context, entry).await?;
        }
        if time_left(context, entry) == Some(Duration::ZERO) && may_expire(context, entry, &entries).await? {
            purge(context, entry, AuditEntry::system(clock::now(), "trash.expire", object(entry))).await?;
        } else {
            remaining.push(entry.id.clone());
        }
    }
    Ok(remaining)
}

/// How long an entry stays; `None` if only a person purges it. An entry from before the database lost changes may
/// have been restored and used since.
fn time_left(context: &Context, entry: &Entry) -> Option<Duration> {
    let is_from_lost_history = context.history.lost_at() != entry.lost_at;
    context.trash_retention.0.filter(|_| !is_from_lost_history).map(|it| it.saturating_sub(entry.age))
}

/// Data that a host cannot delete yet may as well stay restorable.
async fn may_expire(context: &Context, entry: &Entry, all: &[Entry]) -> Result<bool, StoreError> {
    for volume in contents(entry, all).filter_map(Entry::volume) {
        let is_adopting = context.store.host(volume.host_id.as_str()).await?.is_some_and(|it| it.adopting);
        if is_adopting || context.services.live.presence(&volume.host_id) != Presence::Online {
            return Ok(false);
        }
    }
    // A project expires before the volumes that return with it, so that it never returns without one of them.
    let is_its_project = |it: &Entry| entry.project_id.as_ref().is_some_and(|id| id.as_str() == it.id);
    let waits_for_project = entry.deletion.with_project && all.iter().any(is_its_project);
    Ok(!waits_for_project && context.history.allows_deletion())
}

/// The entries that are purged with this one, including itself.
fn contents<'a>(entry: &'a Entry, all: &'a [Entry]) -> impl Iterator<Item = &'a Entry> {
    let is_part = |it: &Entry| it.project_id.as_ref().is_some_and(|id| id.as_str() == entry.id);
    all.iter().filter(move |it| !it.is_purging && (it.id == entry.id || is_part(it)))
}

async fn finish_removal(context: &Context, entry: &Entry) -> Result<(), StoreError> {
    let Item::Project(_) = entry.item else { return Ok(()) };
    let Some(snapshot) = context.store.project(&entry.id).await? else { return Ok(()) };
    let removal = AuditEntry::system(clock::now(), "project.remove", object(entry));
    context.services.remove_if_empty(&snapshot, true, removal).await
}

/// Deletes an entry's data for good.
async fn purge(context: &Context, entry: &Entry, audit: AuditEntry) -> Result<(), ApiError> {
    let audit = audit.with(Some(serde_json::json!({ "id": entry.id })), None);
    if entry.backup().is_some() {
        context.store.untrash_record(entry.id.clone(), audit, backup::mark_for_purge).await?;
    } else {
        finish_removal(context, entry).await?;
        let all = context.store.trash().await?;
        context.store.purge(entry.id.clone(), audit).await?;
        let volumes = contents(entry, &all).filter_map(Entry::volume);
        volumes.for_each(|it| context.services.live.state_changed(&it.host_id));
    }
    crate::volumes::notify_changed(context, &entry.project);
    Ok(())
}

/// An entry as the audit log names it.
fn object(entry: &Entry) -> String {
    match &entry.item {
        Item::Volume(volume) => format!("volume/{}/{}", entry.project, volume.spec.name),
        Item::Backup(_) => format!("backup/{}", entry.id),
        Item::Project(_) => format!("project/{}", entry.project),
    }
}
