//! Recovery after the loss of the server or of a host. The server backs itself up to its disk, its hosts and the off-site
//! target, and a new machine rebuilds its data directory from any of them. Any server restores the data of a host whose
//! machine is replaced.
//!
//! Reading order: `file`, `bucket`, `snapshot`, `sender`, `daily`, `succession`, `choice`, `rebuild`,
//! `handover`, `hosts`, `lost_volumes`, `backups`, `takeover`, `routes`.

mod backups;
mod bucket;
mod choice;
mod daily;
mod file;
mod handover;
pub(crate) mod hosts;
mod lost_volumes;
mod rebuild;
mod routes;
mod sender;
mod snapshot;
mod succession;
mod takeover;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Mutex;

pub use bucket::Location;
pub use choice::{NotChosen, Wanted};
pub use file::{MAX_FILE_BYTES, RecoveryFile};
use model::alert::{Owner, Rule};
use model::condition::{Condition, Subject};
pub use rebuild::{Found, FoundBackup, FoundVolume, Purpose};
pub(crate) use routes::router;
use server_base::tasks::workflow::{self, Trigger};
use server_base::{clock, lock};
use store::{AuditEntry, StoreError};

use crate::Context;
use crate::volumes::target::{FILE_SAVED, offsite_name};
use crate::volumes::writers::{WRITERS, Writers};
use crate::volumes::{KEY_EXPORTED, load, save};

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
    /// Of the backups to the off-site target.
    attempts: Mutex<sender::Attempts>,
    /// Of those to its own disk.
    daily: Mutex<sender::Attempts>,
    daily_asked: tokio::sync::Notify,
    /// One host's reason, if none has taken the latest backup.
    refused_by_hosts: Mutex<Option<String>>,
    /// What a recovery in progress waits for.
    obstacles: Mutex<Vec<Subject>>,
    /// Held while a takeover reads or changes what hosts have handed over.
    importing: tokio::sync::Mutex<()>,
    handed_over: tokio::sync::Notify,
}

impl Recovery {
    pub(crate) fn new(server: Server) -> Self {
        Self {
            server,
            attempts: Mutex::default(),
            daily: Mutex::default(),
            daily_asked: tokio::sync::Notify::new(),
            refused_by_hosts: Mutex::default(),
            obstacles: Mutex::default(),
            importing: tokio::sync::Mutex::new(()),
            handed_over: tokio::sync::Notify::new(),
        }
    }
}

/// The routes that host agents call.
pub(crate) fn endpoint() -> axum::Router<Context> {
    daily::endpoint().merge(takeover::endpoint())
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
        workflow::run(
            sender::Sender::new(&context),
            store,
            Trigger::Notified(&context.backups.offsite_changed)
        ),
        workflow::run(daily::Daily::new(&context), store, Trigger::Notified(&context.recovery.daily_asked)),
        workflow::run(takeover::Takeover(&context), store, Trigger::Notified(&context.recovery.handed_over)),
    );
}

fn audit_entry(action: &'static str, object: String) -> AuditEntry {
    let mut entry = AuditEntry::system(clock::now(), action, object);
    AUTHOR.clone_into(&mut entry.actor.name);
    entry
}

/// What only the user can supply for a recovery.
#[derive(Debug, Clone, Copy)]
pub struct Preparation {
    pub has_bucket: bool,
    /// Whether someone has fetched a file that opens the backups, and names their bucket if there is one.
    pub is_file_saved: bool,
}

pub async fn preparation(context: &Context) -> Result<Preparation, StoreError> {
    let has_bucket = offsite_name(context).await?.is_some();
    // An exported key is a recovery file without a bucket.
    let is_file_saved = load(context, if has_bucket { FILE_SAVED } else { KEY_EXPORTED }).await?;
    Ok(Preparation { has_bucket, is_file_saved })
}

pub(crate) async fn subjects(context: Context) -> Result<Vec<Subject>, StoreError> {
    let mut subjects = lock(&context.recovery.obstacles).clone();
    subjects.extend(takeover::subjects(&context).await?);
    if context.history.is_drill() {
        return Ok(subjects);
    }
    let target = offsite_name(&context).await?;
    if let Some(target) = &target {
        subjects.extend(shared_target(&load(&context, WRITERS).await?, target));
    }
    let failure = backup_failure(&context.recovery, target.as_deref());
    subjects.extend(failure.map(|it| Subject::new("server backup", Owner::Server, "/backups", vec![it])));
    Ok(subjects)
}

fn backup_failure(recovery: &Recovery, target: Option<&str>) -> Option<Condition> {
    let failed = |reason, message: &str, error: String, next_step: &str| {
        Some(Condition::unmet(Rule::BackupOverdue, reason, message).detail(error).next_step(next_step))
    };
    if let Some((target, error)) = target.zip(lock(&recovery.attempts).error.clone()) {
        let message = format!("The server cannot send its own backup to {target}.");
        return failed("upload_failed", &message, error, "muster backups targets list");
    }
    if let Some(error) = lock(&recovery.daily).error.clone() {
        return failed(
            "backup_failed",
            "The server cannot back itself up to its disk.",
            error,
            "muster doctor",
        );
    }
    // With a bucket, the backup has left this machine anyway.
    let error = lock(&recovery.refused_by_hosts).clone().filter(|_| target.is_none())?;
    failed("not_on_hosts", "No host can keep the server's latest backup.", error, "muster hosts list")
}

fn shared_target(writers: &Writers, target: &str) -> Option<Subject> {
    let others = writers.active(clock::now());
    let message =
        format!("Another server (installation {}) also writes its backups to {target}.", others.first()?);
    let condition = Condition::unmet(Rule::BackupOverdue, "target_shared", message)
        .detail(
            "Stop one of them, or give each its own prefix. To test a recovery, use muster recover --drill.",
        )
        .next_step("muster backups targets list");
    Some(Subject::new("off-site target", Owner::Server, "/backups", vec![condition]))
}
