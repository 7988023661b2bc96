//! Restores some paths of a backup among files that are in use.
//!
//! They are fetched into the task's directory and checked first, so that a failure until then changes nothing. Each file is
//! then renamed into place. Containers may change the target meanwhile, so it is reached through directory descriptors.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::{Component, Path, PathBuf};

use host_proto::task::backup::{BackupLocation, RestoreItem};
use restic::{SQLITE_JOURNALS, Source, is_sqlite, open_nofollow};

use super::databases::{self, open_regular, with_suffix};
use super::{archive, blocking, file_tree, snapshots, transfer};
use crate::tasks::Task;

/// The name of a file in its directory, until it replaces the old one.
const INCOMING: &str = ".muster-incoming";

pub(super) async fn restore(task: &Task, item: &RestoreItem, into: &BackupLocation) -> Result<(), String> {
    let paths = item.paths.iter().map(|path| decode(path)).collect::<Result<Vec<_>, _>>()?;
    let engine = task.engine().await;
    let target = file_tree(&engine, into).await?;
    let staging = tempfile::tempdir_in(&task.directory).map_err(|error| error.to_string())?;
    let staged = fetch(task, item, &paths, staging.path()).await?;
    let plan = blocking(move || Plan::new(staged, target, &paths)).await?;
    let mut stopped = None;
    if let Some(path) = &plan.database {
        task.log.line(&format!("Stopping its containers, because of the database at {}", path.display()));
        stopped = Some(engine.stop_users(into).await.map_err(|error| error.text)?);
    }
    // On a task of its own, so that a cancel cannot start the containers between a database and its log.
    let installing = tokio::spawn(async move {
        let installed = blocking(move || plan.install().and_then(|()| staging.close())).await;
        if let Some(stopped) = stopped {
            stopped.resume().await;
        }
        installed
    });
    installing.await.map_err(|error| error.to_string())?
}

fn decode(text: &str) -> Result<PathBuf, String> {
    let bytes: Vec<u8> = percent_encoding::percent_decode_str(text).collect();
    let path = Path::new(OsStr::from_bytes(&bytes));
    if bytes.is_empty() || !path.components().all(|part| matches!(part, Component::Normal(_))) {
        return Err(format!("{text:?} is not a path inside the volume"));
    }
    Ok(path.components().collect())
}

fn journals(path: &Path) -> [PathBuf; 3] {
    SQLITE_JOURNALS.map(|suffix| with_suffix(path, suffix))
}

/// Fetches the paths, with whatever may be their journals. Returns the directory below `staging` that has them.
async fn fetch(
    task: &Task,
    item: &RestoreItem,
    paths: &[PathBuf],
    staging: &Path,
) -> Result<PathBuf, String> {
    let mut only: Vec<PathBuf> = paths.iter().flat_map(|path| journals(path)).collect();
    only.extend_from_slice(paths);
    // An archive has the content of a hard-linked file under its first name, which only the first pass reveals.
    for pass in ["first", "second"] {
        let root = staging.join(pass);
        fs::create_dir(&root).map_err(|error| error.to_string())?;
        if let Some(snapshot) = &item.snapshot {
            snapshots::restore(task, &item.backup_id, snapshot, Some(root.clone()), only).await?;
            return Ok(root);
        }
        let into = root.clone();
        let wanted = only.clone();
        let identity = &task.context.options.identity;
        let missing =
            transfer::download(identity, item, move |tar| archive::unpack_only(tar, &into, &wanted)).await?;
        if missing.is_empty() {
            return Ok(root);
        }
        only.extend(missing);
    }
    Err("the archive has a hard link to a file that it lacks".to_owned())
}

struct Plan {
    staged: PathBuf,
    target: Source,
    named: Vec<PathBuf>,
    /// What to install, parents first, and a database before its journals.
    entries: Vec<PathBuf>,
    /// A database among them, which must not be open while it is replaced.
    database: Option<PathBuf>,
}

impl Plan {
    fn new(staged: PathBuf, target: Source, paths: &[PathBuf]) -> io::Result<Self> {
        if !target.root.is_dir() {
            return Err(io::Error::other("it is not a directory on the host; restore the whole backup"));
        }
        let mut plan = Self { staged, target, named: paths.to_vec(), entries: Vec::new(), database: None };
        for path in paths {
            plan.add(path)?;
        }
        plan.entries.sort();
        plan.entries.dedup();
        for path in &plan.entries {
            plan.check(path).map_err(|error| error_at(path, &error))?;
        }
        plan.check_room()?;
        plan.database = plan.entries.iter().find(|path| plan.is_database(path)).cloned();
        Ok(plan)
    }

    fn add(&mut self, path: &Path) -> io::Result<()> {
        let parents: Vec<&Path> = path.ancestors().skip(1).collect();
        // A link in the backup must not lead to the host's own files.
        let is_reachable = parents.iter().all(|parent| is_directory(&self.staged.join(parent)));
        if !is_reachable || self.staged.join(path).symlink_metadata().is_err() {
            return Err(io::Error::other(format!("{} is not in the backup", path.display())));
        }
        if self.is_excepted(path) {
            return Err(io::Error::other(format!("{} belongs to another mount", path.display())));
        }
        if let Some(database) = databases::database_of_journal(path).filter(|it| self.is_sqlite(it)) {
            let advice = format!("restore {}, which brings its journals along", database.display());
            return Err(error_at(path, &io::Error::other(advice)));
        }
        self.entries.extend(parents.into_iter().map(Path::to_owned));
        let mut pending = vec![path.to_owned()];
        if is_sqlite_at(&self.staged.join(path)) {
            pending.extend(
                journals(path).into_iter().filter(|it| open_regular(&self.staged.join(it)).is_some()),
            );
        }
        while let Some(path) = pending.pop() {
            if self.is_excepted(&path) {
                continue;
            }
            if is_directory(&self.staged.join(&path)) {
                for entry in self.staged.join(&path).read_dir()? {
                    pending.push(path.join(entry?.file_name()));
                }
            }
            self.entries.push(path);
        }
        Ok(())
    }

    fn is_excepted(&self, path: &Path) -> bool {
        self.target.except.iter().any(|other| path.starts_with(other))
    }

    fn check(&self, path: &Path) -> io::Result<()> {
        let staged = self.staged.join(path);
        let current = self.target.root.join(path);
        if current.symlink_metadata().is_ok_and(|it| it.is_dir() != is_directory(&staged)) {
            return Err(io::Error::other(
                "only one of the backup and the volume has a directory here; move it away",
            ));
        }
        // Old and new files of such a database do not make a database.
        if is_directory(&staged) && (databases::has_marker(&staged) || databases::has_marker(&current)) {
            return Err(io::Error::other("it holds a database of several files; restore the whole backup"));
        }
        Ok(())
    }

    fn is_sqlite(&self, path: &Path) -> bool {
        is_sqlite_at(&self.staged.join(path)) || is_sqlite_at(&self.target.root.join(path))
    }

    fn is_database(&self, path: &Path) -> bool {
        databases::has_database_extension(path) || self.is_sqlite(path)
    }

    fn check_room(&self) -> io::Result<()> {
        // A rename needs none.
        if self.staged.metadata()?.dev() == self.target.root.metadata()?.dev() {
            return Ok(());
        }
        let files = self.entries.iter().filter_map(|path| self.staged.join(path).symlink_metadata().ok());
        require_room(&self.target.root, files.map(|stat| stat.len()).sum())
    }

    fn install(&self) -> io::Result<()> {
        let root = open_nofollow(&self.target.root)?;
        if path_of(&root).read_link()? != self.target.root {
            return Err(io::Error::other("it was moved meanwhile; try again"));
        }
        for path in &self.entries {
            let Some((parent, name)) = path.parent().zip(path.file_name()) else { continue };
            let staged = self.staged.join(path);
            let is_named = self.named.iter().any(|named| path.starts_with(named));
            let installed = open_below(&root, parent).and_then(|directory| {
                let target = path_of(&directory).join(name);
                if is_directory(&staged) {
                    install_directory(&staged, &target, is_named)
                } else {
                    install_file(&staged, &target)
                }
            });
            installed.map_err(|error| error_at(path, &error))?;
        }
        Ok(nix::unistd::syncfs(root)?)
    }
}

fn error_at(path: &Path, error: &io::Error) -> io::Error {
    io::Error::other(format!("./{}: {error}", path.display()))
}

fn is_directory(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|it| it.is_dir())
}

fn is_sqlite_at(path: &Path) -> bool {
    open_regular(path).is_some_and(|file| is_sqlite(&file))
}

fn path_of(file: &File) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

fn open_below(root: &File, path: &Path) -> io::Result<File> {
    path.iter().try_fold(root.try_clone()?, |directory, name| open_nofollow(&path_of(&directory).join(name)))
}

fn remove_file(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

pub(super) fn require_room(directory: &Path, bytes: u64) -> io::Result<()> {
    let disk = rustix::fs::statvfs(directory)?;
    let free = disk.f_bavail.saturating_mul(disk.f_frsize);
    if bytes > free {
        let sizes =
            format!("the files need {} MiB, and it has {} MiB free", bytes.div_ceil(1 << 20), free >> 20);
        return Err(io::Error::other(format!("no room in {}: {sizes}", directory.display())));
    }
    Ok(())
}

/// A directory that exists, and is only a parent of what was named, keeps its owner and mode.
fn install_directory(staged: &Path, target: &Path, is_named: bool) -> io::Result<()> {
    match fs::DirBuilder::new().mode(0o700).create(target) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        Err(_) if !is_named => Ok(()),
        _ => copy_metadata(staged, &open_nofollow(target)?),
    }
}

fn install_file(staged: &Path, target: &Path) -> io::Result<()> {
    let incoming = target.with_file_name(INCOMING);
    let is_database = is_sqlite_at(staged) || is_sqlite_at(target);
    remove_file(&incoming)?;
    let installed = bring(staged, &incoming).and_then(|()| {
        // First, or SQLite would apply the journals of the replaced file to this one after a crash.
        if is_database {
            journals(target).iter().try_for_each(|journal| remove_file(journal))?;
        }
        fs::rename(&incoming, target)
    });
    installed.inspect_err(|_| drop(fs::remove_file(&incoming)))
}

fn bring(staged: &Path, new: &Path) -> io::Result<()> {
    // A renamed file would keep the label of the agent's directory, which containers may not read.
    if rustix::fs::lgetxattr_query(staged, "security.selinux").is_ok() {
        return copy(staged, new);
    }
    match fs::rename(staged, new) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => copy(staged, new),
        renamed => renamed,
    }
}

fn copy(staged: &Path, new: &Path) -> io::Result<()> {
    let stat = staged.symlink_metadata()?;
    if stat.is_symlink() {
        std::os::unix::fs::symlink(staged.read_link()?, new)?;
        return std::os::unix::fs::lchown(new, Some(stat.uid()), Some(stat.gid()));
    }
    if stat.file_type().is_fifo() {
        nix::unistd::mkfifo(new, nix::sys::stat::Mode::S_IRWXU)?;
        return copy_metadata(staged, &open_nofollow(new)?);
    }
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(new)?;
    io::copy(&mut open_nofollow(staged)?, &mut file)?;
    copy_metadata(staged, &file)?;
    file.sync_all()
}

/// The owner comes first, because changing it drops setuid and capabilities.
fn copy_metadata(staged: &Path, file: &File) -> io::Result<()> {
    let stat = staged.symlink_metadata()?;
    std::os::unix::fs::fchown(file, Some(stat.uid()), Some(stat.gid()))?;
    for (name, value) in restic::xattrs::read(staged)? {
        rustix::fs::fsetxattr(file, name.as_slice(), &value, rustix::fs::XattrFlags::empty())?;
    }
    file.set_permissions(stat.permissions())?;
    file.set_modified(stat.modified()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SQLITE: &str = "SQLite format 3\0";

    /// Restores `paths` from the files in `staged/` into those in `live/`.
    fn restored(files: &[(&str, &str)], paths: &[&str]) -> (tempfile::TempDir, io::Result<Option<PathBuf>>) {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().canonicalize().unwrap();
        for (path, text) in files {
            let path = root.join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            match text.strip_prefix("-> ") {
                Some(target) => std::os::unix::fs::symlink(root.join(target), path).unwrap(),
                None => fs::write(path, text).unwrap(),
            }
        }
        let paths: Vec<PathBuf> = paths.iter().map(PathBuf::from).collect();
        let plan = Plan::new(root.join("staged"), Source::new(root.join("live")), &paths);
        (directory, plan.and_then(|plan| plan.install().map(|()| plan.database)))
    }

    fn read(directory: &tempfile::TempDir, path: &str) -> Option<String> {
        fs::read_to_string(directory.path().join(path)).ok()
    }

    #[test]
    fn only_the_named_paths_return_and_newer_files_stay() {
        let files = [
            ("staged/a/old", "old"),
            ("staged/b/c/lost", "lost"),
            ("staged/b/c/lost-wal", "no journal"),
            ("live/a/old", "changed"),
            ("live/a/new", "new"),
        ];
        let (directory, database) = restored(&files, &["a", "b/c/lost"]);
        assert_eq!(database.unwrap(), None);
        assert_eq!(read(&directory, "live/a/old").unwrap(), "old");
        assert_eq!(read(&directory, "live/a/new").unwrap(), "new");
        assert_eq!(read(&directory, "live/b/c/lost").unwrap(), "lost");
        assert_eq!(read(&directory, "live/b/c/lost-wal"), None);
    }

    #[test]
    fn an_sqlite_database_returns_with_its_own_log_and_stops_its_users() {
        let files = [
            ("staged/app", SQLITE),
            ("staged/app-wal", "old"),
            ("live/app", SQLITE),
            ("live/app-wal", "new"),
            ("live/app-shm", "new"),
        ];
        let (directory, database) = restored(&files, &["app"]);
        assert_eq!(database.unwrap(), Some(PathBuf::from("app")));
        assert_eq!(read(&directory, "live/app-wal").unwrap(), "old");
        assert_eq!(read(&directory, "live/app-shm"), None);
    }

    #[test]
    fn a_path_that_cannot_return_changes_nothing() {
        let files = [
            ("staged/a", "old"),
            ("live/a", "new"),
            ("outside/file", "outside"),
            ("staged/linked/file", "old"),
            ("live/linked", "-> outside"),
            ("staged/link", "-> outside"),
            ("staged/queue/1.log", "old"),
            ("live/queue/CURRENT", "new"),
            ("staged/app-wal", "old"),
            ("live/app", SQLITE),
        ];
        for path in ["missing", "linked/file", "link/file", "queue/1.log", "queue", "app-wal"] {
            let (directory, result) = restored(&files, &["a", path]);
            assert!(result.is_err(), "{path}");
            assert_eq!(read(&directory, "live/a").unwrap(), "new");
            assert_eq!(read(&directory, "outside/file").unwrap(), "outside");
        }
    }

    #[test]
    fn a_named_directory_gets_its_mode_back_and_its_parent_does_not() {
        let (directory, _) = restored(&[("staged/a/b/c", "old"), ("live/a/b/c", "new")], &[]);
        let root = directory.path().canonicalize().unwrap();
        for (path, mode) in
            [("staged/a", 0o750), ("staged/a/b", 0o750), ("live/a", 0o700), ("live/a/b", 0o700)]
        {
            fs::set_permissions(root.join(path), std::os::unix::fs::PermissionsExt::from_mode(mode)).unwrap();
        }
        let plan = Plan::new(root.join("staged"), Source::new(root.join("live")), &["a/b".into()]);
        plan.unwrap().install().unwrap();
        let modes = ["live/a", "live/a/b"].map(|path| root.join(path).metadata().unwrap().mode() & 0o777);
        assert_eq!(modes, [0o700, 0o750]);
    }

    #[test]
    fn a_path_is_percent_decoded_and_stays_inside_the_volume() {
        assert_eq!(decode("a/caf%E9%25/").unwrap().as_os_str().as_bytes(), b"a/caf\xe9%");
        for text in ["", "/etc", "../a", "a/%2E%2E/..", "."] {
            assert!(decode(text).is_err(), "{text}");
        }
    }
}
