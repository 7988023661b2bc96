//! Recovery after the loss of the server. It sends its own backups to the off-site target, a new machine rebuilds its
//! data directory from there, and the new server then restores the data of each host whose machine is replaced.
//!
//! Reading order: `file`, `bucket`, `sender`, `rebuild`, `hosts`, `routes`.

mod bucket;
mod file;
mod hosts;
mod rebuild;
mod routes;
mod sender;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Mutex;

pub use file::{MAX_FILE_BYTES, RecoveryFile};
use model::alert::{Owner, Rule};
use model::condition::{Condition, Subject};
pub use rebuild::{Found, FoundVolume};
pub(crate) use routes::router;
use serde::Serialize;
use serde::de::DeserializeOwned;
use server_base::lock;
use store::StoreError;

use crate::Context;
use crate::volumes::target::{FILE_SAVED, offsite};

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
    while let Err(error) = hosts::begin(&context).await {
        tracing::warn!("cannot begin the recovery: {}", error.detail());
        tokio::time::sleep(sender::POLL_INTERVAL).await;
    }
    tokio::join!(hosts::run(&context), sender::run(&context));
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
    let text = context.store.setting(name).await?;
    text.map_or_else(
        || Ok(T::default()),
        |it| serde_json::from_str(&it).map_err(|_| StoreError::Corrupt(name)),
    )
}

async fn save(
    context: &Context,
    name: &'static str,
    value: &(impl Serialize + Sync),
) -> Result<(), StoreError> {
    context
        .store
        .put_setting(name, serde_json::to_string(value).map_err(|_| StoreError::Corrupt(name))?)
        .await
}
