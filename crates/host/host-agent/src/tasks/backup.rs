//! Backup and restore jobs: sends files to a repository or streams a dump to the server, and fetches them back.
//! Only SQLite files are spooled.

mod archive;
mod command;
mod databases;
pub(super) mod exchange;
mod loader;
pub(super) mod masking;
mod partial;
mod postgres;
mod remote;
mod replay;
mod schema;
mod snapshots;
pub(super) mod sync;
mod transfer;
mod xattrs;

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use host_drivers::docker::Engine;
use host_proto::Secret;
use host_proto::id::ReplicaId;
use host_proto::task::backup::{Backup, BackupLocation, RestoreItem};
use host_proto::task::{Outcome, Status};
use restic::Source;
use tokio_util::io::SyncIoBridge;

use super::Task;

/// The buffer between the stages of a transfer.
const PIPE_CAPACITY: usize = 1 << 20;
/// How long a restore waits for the reconciler to create its volume.
const VOLUME_TIMEOUT: Duration = Duration::from_secs(120);

/// Takes a backup. The outcome has its snapshot, or the digest of the dump that the server received.
pub(super) async fn backup(task: &Task, job: &Backup) -> Outcome {
    let mut outcome = run_once(task, send(task, job)).await;
    outcome.is_noted = outcome.status == Status::Succeeded && note(task, job).await.is_some();
    outcome
}

async fn note(task: &Task, job: &Backup) -> Option<()> {
    let engine_root = PathBuf::from(&task.context.snapshot.borrow().docker.as_ref()?.root_dir);
    let (data_set, id) = (job.data_set.clone()?, job.backup_id.clone());
    let noted = tokio::task::spawn_blocking(move || crate::backup_notes::add(&engine_root, &data_set, &id));
    noted
        .await
        .ok()?
        .inspect_err(|error| tracing::warn!("cannot note backup {}: {error}", job.backup_id))
        .ok()
}

/// Restores backups one after the other, and verifies each one's digest.
pub(super) async fn restore(task: &Task, items: &[RestoreItem]) -> Outcome {
    run_once(task, async { fetch(task, items).await.map(|()| Outcome::default()) }).await
}

/// Runs a command, such as the check of a restored database.
pub(super) async fn exec(task: &Task, replica: &ReplicaId, command: &Secret) -> Outcome {
    // Only standard error is logged.
    let command = Secret::new(format!("exec >&2\n{}", command.expose()));
    run_once(task, command::run_to_exit(task, replica, &command, tokio::io::empty(), tokio::io::sink())).await
}

/// Logs the fingerprints of the databases and version files in a volume or directory.
pub(super) async fn schema(task: &Task, source: &BackupLocation) -> Outcome {
    let read = async {
        let tree = file_tree(&*task.engine().await, source).await?;
        let spool = task.directory.clone();
        let found = tokio::task::spawn_blocking(move || schema::lines(&tree.root, &spool));
        let lines = found.await.map_err(|error| error.to_string())?;
        for line in lines.map_err(|error| format!("cannot read its files: {error}"))? {
            task.log.line(&line);
        }
        Ok(Outcome::default())
    };
    run_once(task, read).await
}

async fn file_tree(engine: &Engine, source: &BackupLocation) -> Result<Source, String> {
    let (root, except) = match source {
        BackupLocation::Volume(name) => {
            let (root, _) = engine.volume_directory(name).await.map_err(|error| error.text)?;
            (root.canonicalize().unwrap_or(root), Vec::new())
        }
        BackupLocation::Directory(directory) => {
            let root = engine.directory_path(directory).await.map_err(|error| error.text)?;
            (root, directory.except.iter().map(PathBuf::from).collect())
        }
        BackupLocation::Command { .. } | BackupLocation::Loader { .. } => {
            return Err("a command has no files".to_owned());
        }
    };
    Ok(Source { root, except, copy_sqlite: None })
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    let ended = tokio::task::spawn_blocking(work).await;
    ended.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
}

/// Runs `work` unless the task was resumed: a partial stream cannot be continued, and a restore command must not run
/// twice.
async fn run_once(task: &Task, work: impl Future<Output = Result<Outcome, String>>) -> Outcome {
    if task.resumed {
        return Outcome::new(Status::Lost, "the host agent restarted meanwhile; try again");
    }
    match task.run_with_limits(work).await {
        Ok(Err(error)) => Outcome::failed(error),
        Ok(Ok(outcome)) | Err(outcome) => outcome,
    }
}

async fn send(task: &Task, job: &Backup) -> Result<Outcome, String> {
    task.log.line(&format!("Sending backup {}", job.backup_id));
    let (BackupLocation::Command { replica_id, command } | BackupLocation::Loader { replica_id, command }) =
        &job.source
    else {
        return snapshots::back_up(task, job).await;
    };
    let (reader, writer) = tokio::io::duplex(PIPE_CAPACITY);
    let upload = transfer::upload(&task.context.options.identity, &job.backup_id, reader);
    let dump = command::run(task, replica_id, command, tokio::io::empty(), writer);
    let ((digest, size), ()) = join_transfer(upload, dump).await?;
    if size == 0 {
        return Err("the dump command wrote nothing to standard output".to_owned());
    }
    Ok(Outcome { digest: Some(digest), data_bytes: measure(task, job).await, ..Outcome::default() })
}

/// The size of a dumped database's files.
async fn measure(task: &Task, job: &Backup) -> Option<u64> {
    let location = job.measure.as_deref()?;
    let root = file_tree(&*task.engine().await, location).await.ok()?.root;
    tokio::task::spawn_blocking(move || crate::volume_check::disk_usage(root)).await.ok()
}

/// Runs a transfer and the stage at its other end. If both fail, the transfer's error is the cause.
async fn join_transfer<T, S>(
    transfer: impl Future<Output = Result<T, String>>,
    stage: impl Future<Output = Result<S, String>>,
) -> Result<(T, S), String> {
    let (transferred, staged) = tokio::join!(transfer, stage);
    Ok((transferred?, staged?))
}

async fn fetch(task: &Task, items: &[RestoreItem]) -> Result<(), String> {
    let engine = task.engine().await;
    for item in items {
        task.log.line(&format!("Fetching backup {}", item.backup_id));
        match &item.into {
            Some(into) if !item.paths.is_empty() => partial::restore(task, item, into).await?,
            None => fetch_files(task, item, None).await?,
            Some(BackupLocation::Volume(name)) => {
                let root = wait_for_empty_volume(&engine, name).await?;
                fetch_files(task, item, Some(root)).await?;
            }
            Some(BackupLocation::Command { replica_id, command }) => {
                load(task, item, replica_id, command).await?
            }
            Some(BackupLocation::Loader { replica_id, command }) if let Some(replay) = &item.replay => {
                replay::prepare(task, replica_id, item, replay).await?;
                let check = command::run(task, replica_id, command, tokio::io::empty(), tokio::io::sink());
                loader::run(task, replica_id, loader::Purpose::ReplayLog, check).await?;
            }
            Some(BackupLocation::Loader { replica_id, command }) => {
                let loading = load(task, item, replica_id, command);
                loader::run(task, replica_id, loader::Purpose::LoadDump, loading).await?;
            }
            Some(BackupLocation::Directory(_)) => {
                return Err("a directory is restored through a volume".to_owned());
            }
        }
    }
    Ok(())
}

/// Restores a backup into an empty directory, or only verifies it.
async fn fetch_files(task: &Task, item: &RestoreItem, root: Option<PathBuf>) -> Result<(), String> {
    if let Some(snapshot) = &item.snapshot {
        return snapshots::restore(task, &item.backup_id, snapshot, root, Vec::new()).await;
    }
    let identity = &task.context.options.identity;
    transfer::download(identity, item, move |tar| root.map_or(Ok(()), |root| archive::unpack(tar, &root)))
        .await
}

async fn load(task: &Task, item: &RestoreItem, replica: &ReplicaId, command: &Secret) -> Result<(), String> {
    if item.is_postgres_dump {
        return postgres::load(task, item, replica, command).await;
    }
    let (reader, writer) = tokio::io::duplex(PIPE_CAPACITY);
    let mut stdin = SyncIoBridge::new(writer);
    let download = transfer::download(&task.context.options.identity, item, move |dump| {
        unless_closed(
            io::copy(&mut io::BufReader::with_capacity(PIPE_CAPACITY / 4, dump), &mut stdin).map(drop),
        )
    });
    join_transfer(download, command::run(task, replica, command, reader, tokio::io::sink())).await.map(drop)
}

/// A command that has stopped reading has ended, and its exit code decides.
fn unless_closed(written: io::Result<()>) -> io::Result<()> {
    match written {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        result => result,
    }
}

/// Waits for a volume of the desired state. A restore only writes to an empty managed volume.
async fn wait_for_empty_volume(engine: &Engine, name: &str) -> Result<PathBuf, String> {
    let deadline = tokio::time::Instant::now() + VOLUME_TIMEOUT;
    loop {
        match engine.volume_directory(name).await {
            Ok((root, true)) if root.read_dir().is_ok_and(|mut entries| entries.next().is_none()) => {
                return Ok(root);
            }
            Ok(_) => return Err(format!("volume {name} is not a new, empty volume")),
            Err(error) if tokio::time::Instant::now() > deadline => {
                return Err(format!("volume {name} was not created; see muster hosts show ({})", error.text));
            }
            Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    }
}
