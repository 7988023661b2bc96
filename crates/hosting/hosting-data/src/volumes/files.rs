//! Parts of a backup. [`Contents`] reads the files of a snapshot or of a tar [`archive`] in one way, [`paths`] turns
//! their names into text and back, [`download`] sends a file or a dump, and [`restore`] puts a file back on its host.

mod archive;
mod download;
mod paths;
pub(crate) mod restore;
mod routes;

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use restic::{Descent, Entry};
pub(super) use routes::router;
use server_base::http::problem::ApiError;

use super::records::{BackupRecord, BackupState};
use super::{invalid, repository};
use crate::Context;

/// The state of one server process.
#[derive(Debug, Default)]
pub(super) struct Files {
    last_index: archive::LastIndex,
    /// Held while the list of file restores changes.
    changes: tokio::sync::Mutex<()>,
}

#[derive(Debug, thiserror::Error)]
enum FileRefusal {
    #[error("backup {backup} cannot be read: its state is {}", .state.as_str())]
    NotRestorable { backup: String, state: BackupState },
    #[error(
        "backup {backup} is a dump, which has no files; get all of it with muster backups download {backup}"
    )]
    Dump { backup: String },
    #[error(
        "backup {backup} is part of a continuous backup, which only a restore can read; take a dump with muster backups create --mode dump"
    )]
    Continuous { backup: String },
    #[error("a path begins at the top of the volume, and has no ..")]
    InvalidPath,
    #[error(
        "backup {backup} has no {path:?} below the top of its volume; see muster backups files {backup}, or muster backups list for an earlier backup"
    )]
    NoSuchPath { backup: String, path: String },
    #[error("{path:?} is a symbolic link to {target:?}; name that, or download its directory")]
    Link { path: String, target: String },
    #[error("{path:?} is a named pipe, which has no content")]
    Fifo { path: String },
    #[error("name a file or a directory; muster backups restore restores the whole volume")]
    WholeVolume,
    #[error(
        "{volume} holds the database of {service}, whose files fit only each other; restore all of them with muster backups restore"
    )]
    Database { volume: String, service: String },
    #[error("the agent of {host} is too old to restore single files; see muster hosts upgrade")]
    OldAgent { host: String },
    #[error("cannot read backup {backup}: {error}")]
    Unreadable { backup: String, error: io::Error },
}

impl From<FileRefusal> for ApiError {
    fn from(refusal: FileRefusal) -> Self {
        let detail = refusal.to_string();
        match refusal {
            FileRefusal::InvalidPath | FileRefusal::WholeVolume => invalid("path", detail),
            FileRefusal::NoSuchPath { .. } => Self::not_found(detail),
            _ => Self::conflict(detail),
        }
    }
}

fn require_readable(backup: &BackupRecord) -> Result<(), FileRefusal> {
    if backup.log.is_some() || backup.point.is_some() {
        return Err(FileRefusal::Continuous { backup: backup.id.clone() });
    }
    if !backup.is_restorable() {
        return Err(FileRefusal::NotRestorable { backup: backup.id.clone(), state: backup.state });
    }
    Ok(())
}

/// The files of a backup. Paths are relative to its top, which is the empty path. Every method blocks.
trait Contents {
    /// Fails with `NotFound` for a path that the backup lacks.
    fn entry(&self, path: &Path) -> io::Result<Entry>;

    /// Visits what is below a directory, in the order of the paths.
    fn walk(&self, directory: &Path, visit: &mut dyn FnMut(&Path, &Entry) -> Descent) -> io::Result<()>;

    fn write_file(&self, path: &Path, output: &mut dyn Write) -> io::Result<()>;

    /// Writes a directory and all below it.
    fn write_tar(&self, directory: &Path, output: &mut dyn Write) -> io::Result<()>;
}

impl Contents for restic::Snapshot {
    fn entry(&self, path: &Path) -> io::Result<Entry> {
        Self::entry(self, path)
    }

    fn walk(&self, directory: &Path, visit: &mut dyn FnMut(&Path, &Entry) -> Descent) -> io::Result<()> {
        Self::walk(self, directory, visit)
    }

    fn write_file(&self, path: &Path, output: &mut dyn Write) -> io::Result<()> {
        Self::write_file(self, path, output)
    }

    fn write_tar(&self, directory: &Path, output: &mut dyn Write) -> io::Result<()> {
        Self::write_tar(self, directory, output)
    }
}

/// A backup of files that is open for reading.
#[derive(Clone)]
struct Source {
    backup: String,
    format: Format,
}

#[derive(Clone)]
enum Format {
    Snapshot(Arc<repository::Reader>),
    Archive(Box<archive::Archive>),
}

/// A path that a backup has.
struct Found {
    path: PathBuf,
    /// `None` for the top.
    entry: Option<Entry>,
}

impl Source {
    async fn open(context: &Context, backup: &BackupRecord) -> Result<Self, ApiError> {
        require_readable(backup)?;
        if !backup.is_archive() {
            return Err(FileRefusal::Dump { backup: backup.id.clone() }.into());
        }
        let format = if backup.snapshot.is_some() {
            Format::Snapshot(Arc::new(repository::open(context, backup).await?))
        } else {
            Format::Archive(Box::new(archive::Archive::open(context, backup).await?))
        };
        Ok(Self { backup: backup.id.clone(), format })
    }

    /// It blocks.
    fn contents(&self) -> io::Result<Box<dyn Contents>> {
        Ok(match &self.format {
            Format::Snapshot(reader) => Box::new(reader.snapshot()?),
            Format::Archive(archive) => archive.clone(),
        })
    }

    /// Finds the path that a person has typed, and runs `work` on a blocking thread.
    async fn inspect<T: Send + 'static>(
        &self,
        typed: &str,
        work: impl FnOnce(&dyn Contents, Found) -> io::Result<T> + Send + 'static,
    ) -> Result<T, ApiError> {
        let candidates = paths::candidates(typed).ok_or(FileRefusal::InvalidPath)?;
        let source = self.clone();
        let inspected = tokio::task::spawn_blocking(move || {
            let contents = source.contents()?;
            find(&*contents, candidates)?.map(|found| work(&*contents, found)).transpose()
        });
        let backup = self.backup.clone();
        match inspected.await.map_err(|error| ApiError::internal(&error))? {
            Ok(Some(value)) => Ok(value),
            Ok(None) => Err(FileRefusal::NoSuchPath { backup, path: typed.to_owned() }.into()),
            Err(error) => Err(FileRefusal::Unreadable { backup, error }.into()),
        }
    }
}

/// The first of these paths that a backup has.
fn find(contents: &dyn Contents, candidates: Vec<PathBuf>) -> io::Result<Option<Found>> {
    for path in candidates {
        if path.as_os_str().is_empty() {
            return Ok(Some(Found { path, entry: None }));
        }
        match contents.entry(&path) {
            Ok(entry) => return Ok(Some(Found { path, entry: Some(entry) })),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}
