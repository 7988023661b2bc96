//! The server's backups in `server-backups` of its data directory, laid out as in a bucket. They take at most a tenth of
//! the free space: the databases come first, and then as many images and packages as fit.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytesize::ByteSize;
use host_proto::records::server_backups::{DIRECTORY, ServerBackupFile, ServerBackups, fitting};
use server_base::blobs::files;
use server_base::blobs::s3::describe;
use server_base::clock;

use super::{Copies, Latest};
use crate::Context;
use crate::recovery::bucket::{Bucket, Location, SUFFIX, blob_name, key_directory};
use crate::recovery::snapshot::Snapshot;
use crate::recovery::succession::ServerBackup;
use crate::volumes::installation::Installation;
use crate::volumes::scan::time_in_key;

const KEPT_DAYS: usize = 7;
/// What must stay free for the database's own writes while it is copied.
const HEADROOM: u64 = 32 << 20;
/// Limits the size of the request to a host.
const MAX_OFFERED_FILES: usize = 20_000;

pub(super) fn root(context: &Context) -> PathBuf {
    context.recovery.server.data_dir.join(DIRECTORY)
}

/// One installation's directory.
pub(super) struct OwnDisk<'a> {
    context: &'a Context,
    own: Installation,
    bucket: Bucket,
    directory: String,
}

impl<'a> OwnDisk<'a> {
    pub(super) async fn open(context: &'a Context, own: Installation) -> Result<Self, String> {
        let identity = crate::volumes::identity(context).await.map_err(|error| error.detail().to_owned())?;
        let directory = format!("{}/{}", key_directory(&identity), own.id);
        let bucket = Bucket { location: Location::Directory(root(context)), identities: vec![identity] };
        Ok(Self { context, own, bucket, directory })
    }

    /// The files that retention keeps, the most valuable first.
    pub(super) async fn files(&self) -> Result<Vec<ServerBackupFile>, String> {
        Ok(by_value(&self.bucket.list(&self.directory).await?))
    }

    pub(super) async fn offer(&self, replaces_others: bool) -> Result<ServerBackups, String> {
        let mut files = self.files().await?;
        files.truncate(MAX_OFFERED_FILES);
        Ok(ServerBackups { directory: self.directory.clone(), files, replaces_others })
    }

    pub(super) async fn back_up(
        &self,
        copies: &Copies,
        last_change: i64,
        replaces_others: bool,
    ) -> Result<Latest, String> {
        let scratch = self.context.recovery.server.data_dir.join(".daily");
        let _ = tokio::fs::remove_dir_all(&scratch).await;
        self.require_room(copies.latest.as_ref()).await?;
        let taken_at = clock::now();
        let written = self.write_database(copies, &scratch).await;
        let _ = tokio::fs::remove_dir_all(&scratch).await;
        let (name, snapshot) = written?;
        let omitted = self.complete(&snapshot, replaces_others, &scratch).await?;
        Ok(Latest {
            name,
            taken_at,
            last_change,
            hosts: snapshot.index.hosts.into_iter().map(|host| host.id).collect(),
            database_bytes: snapshot.index.database_bytes,
            omitted,
        })
    }

    async fn require_room(&self, previous: Option<&Latest>) -> Result<(), String> {
        let store = &self.context.store;
        // PostgreSQL has no file here.
        let on_disk = std::fs::metadata(store.path()).map_or(0, |file| file.len());
        let database_bytes = on_disk.max(previous.map_or(0, |latest| latest.database_bytes));
        // The copy, the compressed file and the encrypted one exist side by side.
        let needed = database_bytes.saturating_mul(3).saturating_add(HEADROOM);
        if store.free_space().await.map_err(describe)? < needed {
            return Err(format!("it needs {} of free space in the data directory", ByteSize(needed)));
        }
        Ok(())
    }

    async fn write_database(&self, copies: &Copies, scratch: &Path) -> Result<(String, Snapshot), String> {
        let taken_at = clock::wall();
        let mut snapshot =
            Snapshot::take(self.context, self.own.clone(), copies.began_at(), taken_at, scratch).await?;
        for sha256 in &snapshot.blobs {
            match self.context.blobs.backend().size(&files::key(sha256)).await {
                Ok(size) => drop(snapshot.index.blobs.insert(sha256.clone(), size)),
                // A lost image is no reason to have no backup of the database.
                Err(error) => tracing::warn!("the server's backup omits the blob {sha256}: {error}"),
            }
        }
        // The latest backup must sort last, also after the clock was set back.
        let stored = self.files().await?;
        let previous = stored.iter().find_map(|file| time_in_key(file.name.strip_suffix(SUFFIX)?));
        let named_at = taken_at.max(previous.unwrap_or_default().after(Duration::from_millis(1)));
        let name = format!("{}{SUFFIX}", ServerBackup::name_for(named_at));
        snapshot.put(&self.bucket, &format!("{}/{name}", self.directory), scratch).await?;
        Ok((name, snapshot))
    }

    /// Deletes what has expired or does not fit, and adds the snapshot's blobs. Returns how many files are left out.
    async fn complete(
        &self,
        snapshot: &Snapshot,
        replaces_others: bool,
        scratch: &Path,
    ) -> Result<usize, String> {
        let stored = self.bucket.list(&self.directory).await?;
        let mut sizes = stored.clone();
        sizes.retain(|name, _| name.ends_with(SUFFIX));
        sizes.extend(snapshot.index.blobs.iter().map(|(sha256, size)| (blob_name(sha256), *size)));
        let free = self.context.store.free_space().await.map_err(describe)?;
        let candidates = by_value(&sizes);
        let kept = fitting(&candidates, stored.values().fold(free, |sum, size| sum.saturating_add(*size)));
        let kept: BTreeSet<_> = kept.iter().map(|file| format!("{}/{}", self.directory, file.name)).collect();
        let all = self.bucket.list("").await?;
        for key in all.keys().filter(|key| !kept.contains(*key)) {
            if replaces_others || Path::new(key).starts_with(&self.directory) {
                tokio::fs::remove_file(root(self.context).join(key)).await.map_err(describe)?;
            }
        }
        let mut omitted = candidates.len() - kept.len() + snapshot.blobs.len() - snapshot.index.blobs.len();
        for sha256 in snapshot.index.blobs.keys() {
            let key = format!("{}/{}", self.directory, blob_name(sha256));
            if !kept.contains(&key) || all.contains_key(&key) {
                continue;
            }
            match self.context.blobs.backend().read(&files::key(sha256)).await {
                // It was deleted after the database was copied.
                Err(error) if error.kind() == io::ErrorKind::NotFound => omitted += 1,
                content => self.bucket.put(&key, Vec::new(), content.map_err(describe)?, scratch).await?,
            }
        }
        Ok(omitted)
    }
}

/// The last backup of each of the latest days, the newest first, and then the blobs, the smallest first.
fn by_value(sizes: &BTreeMap<String, u64>) -> Vec<ServerBackupFile> {
    let file = |(name, size): (&String, &u64)| ServerBackupFile { name: name.clone(), size: *size };
    let mut backups: Vec<_> =
        sizes.iter().rev().filter(|(name, _)| name.ends_with(SUFFIX)).map(file).collect();
    backups.dedup_by(|older, newer| older.name.get(..8) == newer.name.get(..8));
    backups.truncate(KEPT_DAYS);
    let is_blob = |name: &str| name.starts_with("blobs/") && !name.starts_with("blobs/.");
    let mut blobs: Vec<_> = sizes.iter().filter(|(name, _)| is_blob(name)).map(file).collect();
    blobs.sort_by_key(|blob| blob.size);
    [backups, blobs].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retention_keeps_a_backup_for_each_of_seven_days_and_ranks_databases_above_images() {
        let backup = |day: u8, hour: u8| format!("202701{day:02}T{hour:02}0000.000Z{SUFFIX}");
        let mut sizes: BTreeMap<_, _> =
            (1..=20).flat_map(|day| [1, 2].map(|hour| (backup(day, hour), 500))).collect();
        let others = [("blobs/a.age", 9), ("blobs/b.age", 1), ("blobs/.tmp1", 1), (".tmp2", 1)];
        sizes.extend(others.map(|(name, size)| (name.to_owned(), size)));
        let mut expected: Vec<_> = (14..=20).rev().map(|day| backup(day, 2)).collect();
        expected.extend(["blobs/b.age", "blobs/a.age"].map(str::to_owned));
        assert_eq!(Vec::from_iter(by_value(&sizes).into_iter().map(|file| file.name)), expected);
    }
}
