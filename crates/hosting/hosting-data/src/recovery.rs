//! Recovery after the loss of the server or of a host. The server sends its own backups to the off-site target, and a new
//! machine rebuilds its data directory from there. Any server restores the data of a host whose machine is replaced.
//!
//! Reading order: `file`, `bucket`, `sender`, `rebuild`, `handover`, `hosts`, `lost_volumes`, `backups`, `routes`.

mod backups;
mod bucket;
mod file;
mod handover;
mod hosts;
mod lost_volumes;
mod rebuild;
mod routes;
mod sender;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Mutex;

pub use file::{MAX_FILE_BYTES, RecoveryFile};
use model::alert::{Owner, Rule};
use model::condition::{Condition, Subject};
pub use rebuild::{Found, FoundBackup, FoundVolume};
pub(crate) use routes::router;
use serde::Serialize;
use serde::de::DeserializeOwned;
use server_base::tasks::workflow::{self, Trigger};
use server_base::{clock, lock};
use store::{AuditEntry, StoreError};

use crate::Context;
use crate::volumes::target::{FILE_SAVED, offsite};

const AUTHOR: &str = "recovery";

/// What a new machine must know of a server, besides its database.
#[derive(Debug, Clone)]
pub struct Server {
    pub data_dir: PathBuf,
    pub key_file: PathBuf,
    /// Its addresses and ranges, as variables of `muster server`.
    pub settings: BTreeMap<String, String>,
}

/// The recovery state of one server process.
#[derive(Debug)]
pub(crate) struct Recovery {
    server: Server,
    attempts: Mutex<sender::Attempts>,
    /// What a recovery in progress waits for.
    obstacles: Mutex<Vec<Subject>>,
}

impl Recovery {
    pub(crate) fn new(server: Server) -> Self {
        Self { server, attempts: Mutex::default(), obstacles: Mutex::default() }
    }
}

pub(crate) async fn run(context: Context) {
    let store = &context.base.store;
    workflow::run(handover::FirstStart(&context), store, Trigger::None).await;
    tokio::join!(
        workflow::run(
            hosts::HostRecovery::new(&context),
            store,
            Trigger::Notified(&context.machine_replaced)
        ),
        workflow::run(sender::Sender(&context), store, Trigger::Notified(&context.backups.offsite_changed)),
    );
}

fn audit_entry(action: &'static str, object: String) -> AuditEntry {
    let mut entry = AuditEntry::system(clock::now(), action, object);
    AUTHOR.clone_into(&mut entry.actor.name);
    entry
}

pub(crate) async fn subjects(context: Context) -> Result<Vec<Subject>, StoreError> {
    let mut subjects = lock(&context.recovery.obstacles).clone();
    let Some(target) = offsite(&context).await? else { return Ok(subjects) };
    if !load::<bool>(&context, FILE_SAVED).await? {
        let message = format!(
            "Nobody has saved the recovery file for {}. Without it, a lost server cannot be recovered.",
            target.location
        );
        let condition = Condition::unmet(Rule::BackupOverdue, "recovery_file_not_saved", message)
            .next_step("muster volumes recovery-file > muster-recovery.txt")
            .notice();
        subjects.push(Subject::new("recovery file", Owner::Server, "/volumes", vec![condition]));
    }
    if let Some(error) = lock(&context.recovery.attempts).error.clone() {
        let message = format!("The server cannot send its own backup to {}.", target.name);
        let condition = Condition::unmet(Rule::BackupOverdue, "upload_failed", message)
            .detail(error)
            .next_step("muster volumes targets list");
        subjects.push(Subject::new("server backup", Owner::Server, "/volumes", vec![condition]));
    }
    Ok(subjects)
}

/// Reads a setting that holds JSON.
async fn load<T: DeserializeOwned + Default>(context: &Context, name: &'static str) -> Result<T, StoreError> {
    let Some(text) = context.store.setting(name).await? else { return Ok(T::default()) };
    serde_json::from_str(&text).map_err(|_| StoreError::Corrupt(name))
}

async fn save(
    context: &Context,
    name: &'static str,
    value: &(impl Serialize + Sync),
) -> Result<(), StoreError> {
    let text = serde_json::to_string(value).map_err(|_| StoreError::Corrupt(name))?;
    context.store.put_setting(name, text).await
}
