//! Copies and compresses the database for a backup of the server, and describes it in an [`Index`].

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use host_proto::desired::VolumeKind;
use hosting_model::hosting::{ProjectSnapshot, VolumePlacement};
use hosting_store::backups::Filter;
use model::WallTime;
use scheduler::restore::services_using;
use scheduler::storage::directories::with_directories;
use server_base::blobs::s3::describe;
use store::{AuditOrder, AuditQuery, DatabaseCopy, StoreError};

use super::bucket::{Bucket, Index, IndexedHost, IndexedVolume, read_file};
use crate::Context;
use crate::volumes::installation::Installation;
use crate::volumes::lines;
use crate::volumes::records::{BackupRecord, BackupState};

pub(super) struct Snapshot {
    /// The caller adds the sizes of the blobs.
    pub(super) index: Index,
    /// The SHA-256 of each image layer and package that the database needs.
    pub(super) blobs: BTreeSet<String>,
    packed: PathBuf,
}

impl Snapshot {
    /// Leaves unencrypted files in `scratch`, which the caller deletes.
    pub(super) async fn take(
        context: &Context,
        own: Installation,
        began_at: WallTime,
        taken_at: WallTime,
        scratch: &Path,
    ) -> Result<Self, String> {
        let copy = scratch.join("muster.db");
        let packed = scratch.join("muster.db.zst");
        tokio::fs::create_dir_all(scratch).await.map_err(describe)?;
        context.store.backup_without_charts(&copy).await.map_err(describe)?;
        let mut index = index(context, own, began_at, taken_at).await?;
        let output = File::create(&packed).map_err(describe)?;
        let compress = tokio::task::spawn_blocking(move || {
            zstd::stream::copy_encode(File::open(&copy)?, output, 3)?;
            let blobs = DatabaseCopy::open(&copy)
                .and_then(|database| database.file_blobs())
                .map_err(io::Error::other)?;
            io::Result::Ok((copy.metadata()?.len(), blobs))
        });
        let (database_bytes, blobs) = compress.await.map_err(describe)?.map_err(describe)?;
        index.database_bytes = database_bytes;
        Ok(Self { index, blobs, packed })
    }

    pub(super) async fn put(&self, bucket: &Bucket, key: &str, scratch: &Path) -> Result<(), String> {
        let content = read_file(&self.packed).await.map_err(describe)?;
        bucket.put(key, self.index.frame().map_err(describe)?, content, scratch).await
    }
}

/// The ID of the newest audit entry.
pub(super) async fn last_change(context: &Context) -> Result<i64, String> {
    let newest = context.store.audit(AuditQuery::default(), AuditOrder::NewestBefore(i64::MAX), 1).await;
    Ok(newest.map_err(describe)?.first().map_or(0, |entry| entry.id))
}

async fn index(
    context: &Context,
    own: Installation,
    began_at: WallTime,
    taken_at: WallTime,
) -> Result<Index, String> {
    let server = &context.recovery.server;
    let master_key = tokio::fs::read(&server.key_file).await;
    let master_key =
        master_key.map_err(|error| format!("cannot read {}: {error}", server.key_file.display()))?;
    let mut settings = server.settings.clone();
    settings.insert("MUSTER_PUBLIC_URL".to_owned(), context.info.public_url.clone());
    let mut hosts = Vec::new();
    for host in context.store.hosts().await.map_err(describe)? {
        let host_access = host.facts.docker.as_ref().is_some_and(|docker| docker.host_access == Some(true));
        hosts.push(IndexedHost { id: host.id, name: host.name, host_access, labels: host.labels });
    }
    Ok(Index {
        taken_at,
        installation: Some(own),
        began_at: Some(began_at),
        version: context.info.version.clone(),
        master_key: hex::encode(master_key),
        settings,
        ca_pem: context.info.ca_pem.clone(),
        database_bytes: 0,
        blobs: BTreeMap::new(),
        volumes: volumes(context, &hosts).await.map_err(describe)?,
        hosts,
    })
}

/// The volumes and directories that services write to.
async fn volumes(context: &Context, hosts: &[IndexedHost]) -> Result<Vec<IndexedVolume>, StoreError> {
    let mut backups: Vec<BackupRecord> = context.store.records(Filter::Project(None)).await?;
    backups.retain(|backup| backup.state == BackupState::Succeeded && !backup.temporary);
    backups.retain(|backup| backup.location.starts_with("s3://"));
    let mut indexed = Vec::new();
    for snapshot in
        context.store.project_snapshots().await?.iter().filter(|snapshot| !snapshot.project.is_copy())
    {
        let project = &snapshot.project.name;
        for volume in with_directories(snapshot).volumes {
            if !is_indexed(snapshot, &volume) {
                continue;
            }
            let data_set = Some(volume.data_set());
            let name = volume.spec.name.base.clone();
            let host = hosts.iter().find(|host| host.id == volume.host_id);
            let own = backups.iter().filter(|backup| backup.project == *project && backup.volume == name);
            let latest = lines::latest(own, data_set.as_ref());
            // The server's own backup has its files.
            if latest.is_none() && scheduler::restore::is_sent_again(snapshot, &name) {
                continue;
            }
            // A recovery starts its services without it.
            if latest.is_none() && !super::lost_volumes::holds_data(snapshot, &volume) {
                continue;
            }
            indexed.push(IndexedVolume {
                project: project.clone(),
                name,
                data_set,
                host: host.map(|host| host.name.clone()).unwrap_or_default(),
                latest: latest.map(|backup| backup.location.clone()),
                restored_at: latest.and_then(|backup| backup.restored_at),
            });
        }
    }
    Ok(indexed)
}

fn is_indexed(snapshot: &ProjectSnapshot, volume: &VolumePlacement) -> bool {
    if volume.pending_deletion || matches!(volume.spec.kind(), VolumeKind::Memory | VolumeKind::Remote) {
        return false;
    }
    // Its directories are listed instead.
    if volume.storage().holds_bind_mounts() {
        return false;
    }
    !services_using(snapshot, &volume.spec.name).is_empty()
}
