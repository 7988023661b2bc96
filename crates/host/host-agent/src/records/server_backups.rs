//! Keeps a copy of the server's encrypted backups. Nothing is deleted before the latest one is on the disk.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use host_proto::records::RecordsResult;
use host_proto::records::server_backups::{
    DIRECTORY, PATH, ServerBackupFile, ServerBackups, ServerBackupsKept, fitting, is_path,
};

use crate::download::{Error, SendToken, download};
use crate::options::{Options, create_private_dir};

/// Where the files come from, and how much space there is for them.
trait Surroundings {
    fn free_bytes(&self, directory: &Path) -> Result<u64, Error>;
    async fn fetch(&self, key: &str, limit: u64, into: &mut tokio::fs::File) -> Result<(), Error>;
}

impl Surroundings for Options {
    fn free_bytes(&self, directory: &Path) -> Result<u64, Error> {
        let disk = rustix::fs::statvfs(directory)?;
        Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    async fn fetch(&self, key: &str, limit: u64, into: &mut tokio::fs::File) -> Result<(), Error> {
        download(&self.identity, &format!("{PATH}/{key}"), SendToken::ToServer, limit, into).await
    }
}

pub(crate) async fn answer(options: &Options, request_id: u64, backups: &ServerBackups) -> RecordsResult {
    let result = RecordsResult { request_id, ..RecordsResult::default() };
    match keep(options, &options.data_dir.join(DIRECTORY), backups).await {
        Ok(kept) => RecordsResult { server_backups: Some(kept), ..result },
        Err(error) => RecordsResult { error: Some(error.to_string()), ..result },
    }
}

async fn keep(
    host: &impl Surroundings,
    root: &Path,
    backups: &ServerBackups,
) -> Result<ServerBackupsKept, Error> {
    if !is_path(&backups.directory) || !backups.files.iter().all(|file| is_path(&file.name)) {
        return Err("the request has an invalid path".into());
    }
    let latest = backups.files.first().ok_or("the request names no backup")?;
    let directory = root.join(&backups.directory);
    create_private_dir(&directory)?;
    store(host, root, &backups.directory, latest).await?;

    let stored = list(root)?;
    let own = stored.iter().filter(|(path, _)| path.starts_with(&directory));
    let room = own.fold(host.free_bytes(&directory)?, |sum, (_, size)| sum.saturating_add(*size));
    let wanted = fitting(&backups.files, room);
    let wanted_paths = BTreeMap::from_iter(wanted.iter().map(|file| (directory.join(&file.name), file)));
    for path in stored.keys().filter(|path| !wanted_paths.contains_key(*path)) {
        if backups.replaces_others || path.starts_with(&directory) {
            fs::remove_file(path)?;
        }
    }
    for file in &wanted {
        store(host, root, &backups.directory, file).await?;
    }
    Ok(ServerBackupsKept { omitted: backups.files.len() - wanted.len() })
}

/// Downloads a file unless it is there. It gets its name only when it is whole.
async fn store(
    host: &impl Surroundings,
    root: &Path,
    directory: &str,
    file: &ServerBackupFile,
) -> Result<(), Error> {
    let key = format!("{directory}/{}", file.name);
    let path = root.join(&key);
    if path.metadata().is_ok_and(|stored| stored.len() == file.size) {
        return Ok(());
    }
    let parent = path.parent().unwrap_or(root);
    create_private_dir(parent)?;
    let free = host.free_bytes(parent)?;
    if file.size > free / 2 {
        return Err(format!("{} has only {} MiB free", root.display(), free >> 20).into());
    }
    let (handle, partial) = tempfile::NamedTempFile::new_in(parent)?.into_parts();
    let mut handle = tokio::fs::File::from_std(handle);
    host.fetch(&key, file.size, &mut handle).await?;
    handle.sync_all().await?;
    if handle.metadata().await?.len() != file.size {
        return Err(format!("the download of {} is incomplete", file.name).into());
    }
    partial.persist(&path)?;
    Ok(tokio::fs::File::open(parent).await?.sync_all().await?)
}

/// The sizes of all files below a directory.
fn list(directory: &Path) -> std::io::Result<BTreeMap<PathBuf, u64>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        if metadata.is_dir() {
            files.extend(list(&entry.path())?);
        } else {
            files.insert(entry.path(), metadata.len());
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;

    use super::*;

    /// A disk of a fixed size, and a server that cuts off files named `cut`.
    struct Disk {
        root: tempfile::TempDir,
        size: u64,
    }

    impl Surroundings for Disk {
        fn free_bytes(&self, _: &Path) -> Result<u64, Error> {
            Ok(self.size - list(self.root.path())?.values().sum::<u64>())
        }

        async fn fetch(&self, key: &str, limit: u64, into: &mut tokio::fs::File) -> Result<(), Error> {
            let size = if key.ends_with("cut") { 1 } else { usize::try_from(limit)? };
            into.write_all(&vec![0; size]).await?;
            Ok(into.flush().await?)
        }
    }

    impl Disk {
        fn new(size: u64) -> Self {
            Self { root: tempfile::tempdir().unwrap(), size }
        }

        async fn keep(&self, directory: &str, files: &[(&str, u64)], replaces_others: bool) -> Option<usize> {
            let files = files.iter().map(|&(name, size)| ServerBackupFile { name: name.into(), size });
            let backups =
                ServerBackups { directory: directory.into(), files: files.collect(), replaces_others };
            Some(keep(self, self.root.path(), &backups).await.ok()?.omitted)
        }

        fn names(&self) -> Vec<String> {
            let paths = list(self.root.path()).unwrap().into_keys();
            paths.map(|path| path.strip_prefix(self.root.path()).unwrap().display().to_string()).collect()
        }
    }

    #[tokio::test]
    async fn a_host_keeps_what_fits_and_loses_no_backup_to_one_that_fails() {
        let disk = Disk::new(1_000);
        assert_eq!(disk.keep("a", &[("1", 40), ("blobs/x", 50), ("blobs/y", 60)], false).await, Some(1));
        assert_eq!(disk.names(), ["a/1", "a/blobs/x"]);
        for failing in [("cut", 40), ("large", 600), ("../2", 40)] {
            assert_eq!(disk.keep("a", &[failing], true).await, None);
            assert_eq!(disk.names(), ["a/1", "a/blobs/x"]);
        }
        assert_eq!(disk.keep("a", &[("2", 40), ("1", 40)], false).await, Some(0));
        assert_eq!(disk.names(), ["a/1", "a/2"]);
    }

    #[tokio::test]
    async fn a_new_server_leaves_the_backups_of_a_lost_one_until_it_replaces_them() {
        let disk = Disk::new(1_000);
        disk.keep("lost", &[("1", 40)], false).await;
        disk.keep("new", &[("2", 40)], false).await;
        assert_eq!(disk.names(), ["lost/1", "new/2"]);
        disk.keep("new", &[("2", 40)], true).await;
        assert_eq!(disk.names(), ["new/2"]);
    }
}
