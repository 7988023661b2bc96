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
use server_base::tasks::workflow::{self, Runner, Trigger, Wake, Workflow};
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
    entries.retain(|entry| entry.backup().is_some_and(|backup| backup.is_local));
    Ok(describe_usage(&entries, "backup", |_| true))
}

pub(crate) async fn run(context: Context) {
    workflow::run(Expiry(context.clone()), &context.base.store, Trigger::None).await;
}

struct Expiry(Context);

impl Workflow for Expiry {
    const NAME: &str = "the trash";

    async fn step(&mut self, _: &mut Runner) -> Result<Wake, ApiError> {
        // The next tick is soon enough for a retry.
        if let Err(error) = sweep(&self.0).await {
            tracing::warn!("cannot empty the trash: {}", error.detail());
        }
        let tick = match self.0.trash_retention.0 {
            Some(retention) => (retention / 20).clamp(Duration::from_secs(1), MAX_TICK),
            None => MAX_TICK,
        };
        Ok(Wake::Exactly(tick))
    }
}

/// Purges the expired entries.
async fn sweep(context: &Context) -> Result<(), ApiError> {
    // Read before the entries: an import may postpone them and advance the clock during the sweep.
    let now = clock::now();
    let entries = context.store.trash().await?;
    if entries.iter().any(|entry| entry.kept_since.is_none()) {
        context.store.start_trash_periods(clock::now()).await?;
    }
    for entry in entries.iter().filter(|entry| !entry.is_purging) {
        let age = entry.age(now);
        if age >= REMOVAL_GRACE {
            finish_removal(context, entry).await?;
        }
        let is_due = retention(context, entry).is_some_and(|retention| age >= retention);
        if is_due && may_expire(context, entry, &entries).await? {
            purge(context, entry, AuditEntry::system(clock::now(), "trash.expire", object(entry))).await?;
        }
    }
    Ok(())
}

/// `None` if only a person purges the entry.
fn retention(context: &Context, entry: &Entry) -> Option<Duration> {
    // An entry from before the database lost changes may have been restored and used since.
    if context.history.lost_at() != entry.lost_at {
        return None;
    }
    context.trash_retention.0
}

fn time_left(context: &Context, entry: &Entry) -> Option<Duration> {
    Some(retention(context, entry)?.saturating_sub(entry.age(clock::now())))
}

async fn may_expire(context: &Context, entry: &Entry, all: &[Entry]) -> Result<bool, StoreError> {
    // Data that a host cannot delete yet may as well stay restorable.
    for volume in contents(entry, all).filter_map(Entry::volume) {
        let is_adopting =
            context.store.host(volume.host_id.as_str()).await?.is_some_and(|host| host.adopting);
        if is_adopting || context.services.live.presence(&volume.host_id) != Presence::Online {
            return Ok(false);
        }
    }
    // A project expires before the volumes that return with it, so that it never returns without one of them.
    if entry.deletion.with_project && all.iter().any(|project| is_part_of(entry, project)) {
        return Ok(false);
    }
    Ok(context.history.allows_deletion())
}

/// The entries that are purged with this one, including itself.
fn contents<'a>(entry: &'a Entry, all: &'a [Entry]) -> impl Iterator<Item = &'a Entry> {
    all.iter().filter(move |other| !other.is_purging && (other.id == entry.id || is_part_of(other, entry)))
}

fn is_part_of(entry: &Entry, project: &Entry) -> bool {
    entry.project_id.as_ref().is_some_and(|id| id.as_str() == project.id)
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
        volumes.for_each(|volume| context.services.live.state_changed(&volume.host_id));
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
