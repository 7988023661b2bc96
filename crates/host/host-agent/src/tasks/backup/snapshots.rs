//! Backs up files into a repository on the server, and restores a snapshot from it.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use host_proto::Secret;
use host_proto::task::Outcome;
use host_proto::task::backup::Backup;
use host_proto::task::repository::{SnapshotAccess, SnapshotSummary};
use restic::{Control, EntryKind, Id, Key, Repository, Snapshot, Source, Summary};
use tokio_util::sync::CancellationToken;

use super::archive::SINGLE_FILE;
use super::remote::RemoteStorage;
use super::{blocking, databases, file_tree, partial};
use crate::tasks::Task;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// Stops the threads of a repository when it is dropped, as it is with a cancelled task.
struct Stop {
    control: Control,
    requests: CancellationToken,
}

impl Drop for Stop {
    fn drop(&mut self) {
        self.control.cancel();
        self.requests.cancel();
    }
}

struct Session<'a> {
    task: &'a Task,
    repository: Arc<Repository>,
    stop: Stop,
}

impl<'a> Session<'a> {
    async fn open(task: &'a Task, backup_id: &str, key: &Secret) -> Result<Self, String> {
        let stop = Stop { control: Control::default(), requests: CancellationToken::new() };
        let identity = &task.context.options.identity;
        let storage = RemoteStorage::new(identity, backup_id, stop.control.clone(), stop.requests.clone());
        let key = Key::from_hex(key.expose()).map_err(|error| error.to_string())?;
        let control = stop.control.clone();
        let repository = blocking(move || Repository::open(Arc::new(storage), &key, control)).await?;
        Ok(Self { task, repository: Arc::new(repository), stop })
    }

    /// Runs `work` on a blocking thread, and logs its progress.
    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Repository) -> io::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let repository = self.repository.clone();
        let mut running = std::pin::pin!(blocking(move || work(&repository)));
        loop {
            match tokio::time::timeout(PROGRESS_INTERVAL, &mut running).await {
                Ok(result) => return result,
                Err(_) => self.task.log.line(&format!("{} MiB copied", self.stop.control.bytes() >> 20)),
            }
        }
    }
}

pub(super) async fn back_up(task: &Task, job: &Backup) -> Result<Outcome, String> {
    let access = job.repository.as_ref().ok_or("the server named no repository for the files; upgrade it")?;
    let engine = task.engine().await;
    let mut source = file_tree(&engine, &job.source).await?;
    let session = Session::open(task, &job.backup_id, &access.key).await?;
    let parent = access.parent.as_deref().and_then(|id| id.parse::<Id>().ok());
    let database = match job.stop && !job.only_if_needed {
        true => None,
        false => database_needing_stop(&session, source.clone(), parent).await?,
    };
    let has_open_database = !job.stop && database.is_some();
    if job.fail_if_stop_needed && has_open_database {
        return Err("it has a database that cannot be copied while it runs".to_owned());
    }
    if let Some(path) = database.as_ref().filter(|_| job.stop) {
        task.log.line(&format!("Stopping its containers, because of the database at {}", path.display()));
    }
    let has_stopped = job.stop && (!job.only_if_needed || database.is_some());
    let mut stopped = None;
    if has_stopped {
        stopped = Some(engine.stop_users(&job.source).await.map_err(|error| error.text)?);
    } else {
        let spool = task.directory.clone();
        source.copy_sqlite = Some(Arc::new(move |path: &Path| databases::sqlite_snapshot(path, &spool)));
    }
    let tag = job.backup_id.clone();
    let written = session.run(move |repository| repository.backup(source, parent, &tag)).await;
    if let Some(stopped) = stopped {
        let restarted = engine.user_of(&job.source).await.map_err(|error| error.text);
        stopped.resume().await;
        if restarted?.is_some() {
            return Err("a container started on the volume during the backup; try again".to_owned());
        }
    }
    let summary = written.map_err(|error| format!("cannot back up the volume: {error}"))?;
    Ok(Outcome { has_stopped, has_open_database, ..outcome(&summary) })
}

async fn database_needing_stop(
    session: &Session<'_>,
    source: Source,
    parent: Option<Id>,
) -> Result<Option<PathBuf>, String> {
    session
        .run(move |repository| {
            let since = parent.and_then(|id| repository.started_at(&id).ok());
            Ok(databases::needing_stop(&source.root, &source.except, since))
        })
        .await
}

fn outcome(summary: &Summary) -> Outcome {
    let snapshot = SnapshotSummary {
        id: summary.id.to_string(),
        files: summary.files,
        directories: summary.directories,
        total_bytes: summary.total_bytes,
        added_bytes: summary.added_bytes,
    };
    Outcome {
        snapshot: Some(Box::new(snapshot)),
        xattrs: summary.has_xattrs,
        data_bytes: Some(summary.total_bytes),
        ..Outcome::default()
    }
}

/// Restores a snapshot into an empty directory, or only verifies it. `only` limits it to some paths.
pub(super) async fn restore(
    task: &Task,
    backup_id: &str,
    access: &SnapshotAccess,
    root: Option<PathBuf>,
    only: Vec<PathBuf>,
) -> Result<(), String> {
    let id = access.id.parse::<Id>().map_err(|error| error.to_string())?;
    let session = Session::open(task, backup_id, &access.key).await?;
    let restored = session.run(move |repository| {
        let snapshot = repository.snapshot(&id)?;
        let Some(root) = root else { return snapshot.verify() };
        // The server has checked the room for a whole volume. Some paths go through the agent's own disk.
        partial::require_room(&root, size_of_paths(&snapshot, &only)?)?;
        snapshot.restore(&root, &only)?;
        // That is where an exchange looks for it.
        if let Some(name) = snapshot.single_file()?.filter(|_| only.is_empty()) {
            fs::rename(root.join(name), root.join(SINGLE_FILE))?;
        }
        Ok(nix::unistd::syncfs(File::open(&root)?)?)
    });
    restored.await.map_err(|error| format!("cannot restore backup {backup_id}: {error}"))
}

fn size_of_paths(snapshot: &Snapshot, paths: &[PathBuf]) -> io::Result<u64> {
    let mut bytes = 0;
    for path in paths {
        match snapshot.entry(path) {
            Ok(entry) if entry.kind == EntryKind::Directory => snapshot.walk(path, &mut |_, entry| {
                bytes += entry.size;
                restic::Descent::Enter
            })?,
            Ok(entry) => bytes += entry.size,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(bytes)
}
