//! Dumps from other servers. An [`upload`] is checked and converted as it arrives, and becomes a temporary backup whose
//! command loads it under the [`names`] that the app uses ([`target`]). An ordinary restore then fills a new volume with it. The backup
//! is deleted once such a restore has ended, or if none begins.

mod names;
mod routes;
mod target;
mod upload;

use std::collections::BTreeMap;
use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hosting_store::backups::{Filter, Record};
use model::RunningTime;
pub(super) use routes::router;
use serde::{Deserialize, Serialize};
use server_base::blobs::files::disk_error;
use server_base::clock;
use server_base::http::problem::ApiError;
use server_base::tasks::workflow::{Runner, Wake, Workflow};
use store::AuditEntry;
use tempfile::NamedTempFile;

use super::records::{BackupRecord, BackupState, RestoreRecord};
use super::{backup, load, save};
use crate::Context;

/// The setting with the stored dumps.
const STORED: &str = "stored_imports";
/// How long a dump waits for its restore.
const LIFETIME: Duration = Duration::from_hours(6);
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// By ID.
type Stored = BTreeMap<String, StoredDump>;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct StoredDump {
    key: String,
    stored_at: RunningTime,
}

/// The imports of one server process.
#[derive(Debug, Default)]
pub(super) struct Imports {
    uploads: Mutex<BTreeMap<String, Arc<upload::Upload>>>,
    /// Held while [`STORED`] changes.
    changes: tokio::sync::Mutex<()>,
}

/// Deletes the dumps that are no longer needed.
pub(crate) async fn run(context: Context) {
    context.run_workflow(Cleanup(&context)).await;
}

struct Cleanup<'a>(&'a Context);

impl Workflow for Cleanup<'_> {
    const NAME: &'static str = "imported dumps";

    async fn step(&mut self, _: &mut Runner) -> Result<Wake, ApiError> {
        let context = self.0;
        let _changes = context.backups.imports.changes.lock().await;
        let before: Stored = load(context, STORED).await?;
        let mut kept = Stored::new();
        for (id, stored) in &before {
            let Some(dump) = context.store.record::<BackupRecord>(id).await? else {
                // A crash may have come between its file and its record.
                let _ = tokio::fs::remove_file(context.backups.directory.join(&stored.key)).await;
                continue;
            };
            if is_needed(context, &dump, stored.stored_at).await? {
                kept.insert(id.clone(), stored.clone());
            } else if dump.state != BackupState::Deleting {
                let entry = AuditEntry::system(clock::now(), "backup.delete", format!("backup/{id}"));
                backup::purge(context, &dump, entry).await?;
            }
        }
        if kept != before {
            save(context, STORED, &kept).await?;
        }
        Ok(if kept.is_empty() { Wake::OnTrigger } else { Wake::After(POLL_INTERVAL) })
    }
}

async fn is_needed(context: &Context, dump: &BackupRecord, stored_at: RunningTime) -> Result<bool, ApiError> {
    let mut restores: Vec<RestoreRecord> = context.store.records(Filter::Project(None)).await?;
    restores.retain(|restore| restore.reads(&dump.id));
    if restores.is_empty() {
        return Ok(clock::now().since(stored_at) < LIFETIME);
    }
    Ok(restores.iter().any(Record::is_active))
}

/// Puts the file of a dump in place, and records it.
async fn store(
    context: &Context,
    dump: BackupRecord,
    file: NamedTempFile,
    entry: AuditEntry,
) -> Result<(), ApiError> {
    let _changes = context.backups.imports.changes.lock().await;
    let mut stored: Stored = load(context, STORED).await?;
    stored.insert(dump.id.clone(), StoredDump { key: dump.key.clone(), stored_at: clock::now() });
    save(context, STORED, &stored).await?;
    let path = context.backups.directory.join(&dump.key);
    let moved = server_base::tasks::blocking(move || -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(path.parent().unwrap_or(&path))?;
        file.persist(&path)?;
        Ok(())
    });
    moved.await.map_err(|error| ApiError::internal(&error))?.map_err(disk_error)?;
    let project = dump.project.clone();
    context.store.put_record(dump, Vec::new(), Some(entry), clock::now()).await?;
    super::notify_changed(context, &project);
    Ok(())
}
