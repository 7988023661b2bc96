//! What this machine has from its previous server, and the request that hands it to a new one. The containers, netd and
//! the cached state stay as they are.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use host_proto::Secret;
use host_proto::join::JoinResponse;
use host_proto::join::handover::{BACKUP_HEAD_BYTES, Handover, HandoverReport, PATH, PreviousHost};
use host_proto::records::{KeptRecord, is_name, server_backups};
use rustls::ClientConfig;

use super::{JoinFailure, post, read_response};
use crate::cache::Cache;
use crate::dial::Endpoint;
use crate::identity::{Identity, Joined};
use crate::options::Options;

/// For all uploaded files, and for the import of the projects.
const TIMEOUT: Duration = Duration::from_mins(60);
/// Each restore of a server begins an installation, and they usually share a master key.
const MAX_BACKUPS: usize = 8;

/// The machine as a host of its previous server.
pub(super) struct Previous {
    pub(super) joined: Joined,
    pub(super) handover: Handover,
    /// Whether root has run `muster agent leave` since.
    pub(super) has_left: bool,
}

impl Previous {
    /// `None` without a usable cached state.
    pub(super) fn read(
        options: &Options,
        identity: &Identity,
        has_left: bool,
    ) -> Result<Option<Self>, JoinFailure> {
        let Some(joined) = identity.joined.clone() else { return Ok(None) };
        let cache = Cache::new(options.cache(), joined.host_id.clone(), identity.cache_key());
        let Some(cached) = cache.load()? else { return Ok(None) };
        let unreadable = |source| JoinFailure::Kept { path: options.data_dir.clone(), source };
        let handover = Handover {
            state: Arc::unwrap_or_clone(crate::run::received_state(&cached).merged()),
            records: records(&options.records()).map_err(unreadable)?,
            backup_heads: backup_heads(&options.data_dir.join(server_backups::DIRECTORY))
                .map_err(unreadable)?,
        };
        Ok(Some(Self { joined, handover, has_left }))
    }

    /// The projects that it runs, or whose domains it serves for other hosts.
    pub(super) fn projects(&self) -> Vec<String> {
        let state = &self.handover.state;
        let mut names: BTreeSet<&str> = state.replicas.iter().map(|spec| spec.project.as_str()).collect();
        for route in state.ingress.iter().flat_map(|ingress| &ingress.routes) {
            names.extend(route.service.split('/').next());
        }
        names.into_iter().map(str::to_owned).collect()
    }

    pub(super) fn as_host(&self) -> Option<PreviousHost> {
        let IpAddr::V4(mesh_ip) = self.joined.mesh.ip else { return None };
        let left_epoch = self.has_left.then(|| self.handover.state.epoch.clone());
        Some(PreviousHost { host_id: self.joined.host_id.clone(), mesh_ip, left_epoch })
    }

    /// Gives the server the uploaded files in the host's volumes. A host drops its copy when their container is replaced.
    async fn send_uploads(
        &self,
        options: &Options,
        endpoint: &Endpoint,
        tls: &Arc<ClientConfig>,
        token: &Secret,
    ) -> Result<(), JoinFailure> {
        let mut sent: BTreeSet<&String> = BTreeSet::new();
        for volume in &self.handover.state.volumes {
            let blobs: BTreeSet<&String> = volume.uploads.iter().flat_map(|upload| &upload.chunks).collect();
            if blobs.is_subset(&sent) {
                continue;
            }
            let engine = crate::leave::engine(options, &self.joined.host_id).await?;
            // The server's report names the uploads that it still lacks.
            let Ok(root) = engine.mountpoint(&volume.name).await else { continue };
            for sha256 in blobs {
                if sent.contains(sha256) {
                    continue;
                }
                let Some(content) = host_drivers::uploads::cached_blob(&root, sha256) else { continue };
                let (_connection, response) = post(endpoint, tls, Some(token), content).await?;
                read_response(response, |_| Ok(())).await?;
                sent.insert(sha256);
            }
        }
        Ok(())
    }

    pub(super) async fn send(
        &self,
        options: &Options,
        server: &Endpoint,
        tls: &Arc<ClientConfig>,
        joined: &JoinResponse,
    ) -> Result<HandoverReport, JoinFailure> {
        let body = serde_json::to_vec(&self.handover)
            .map_err(|error| JoinFailure::Unreachable(error.to_string()))?;
        let endpoint = server.with_path(PATH);
        let blobs = server.with_path(&format!("{PATH}/blobs"));
        let exchange = async {
            self.send_uploads(options, &blobs, tls, &joined.host_token).await?;
            let (_connection, response) = post(&endpoint, tls, Some(&joined.host_token), body).await?;
            read_response(response, |bytes| serde_json::from_slice(bytes).map_err(|error| error.to_string()))
                .await
        };
        let result = tokio::time::timeout(TIMEOUT, exchange).await;
        result.map_err(|_| {
            JoinFailure::Unreachable(format!("{endpoint} did not finish the takeover in time"))
        })?
    }
}

/// A directory's entries in order; none if it does not exist.
fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        listed => listed?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?,
    };
    paths.sort();
    Ok(paths)
}

fn records(directory: &Path) -> io::Result<Vec<KeptRecord>> {
    let mut records = Vec::new();
    for path in entries(directory)? {
        if let Some(name) = path.file_name().and_then(|name| name.to_str()).filter(|name| is_name(name)) {
            records.push(KeptRecord { name: name.to_owned(), content: fs::read_to_string(&path)? });
        }
    }
    Ok(records)
}

/// An installation's directory has three segments, and its backups are named by their time.
fn backup_heads(root: &Path) -> io::Result<Vec<String>> {
    let mut directories = vec![root.to_owned()];
    for _ in 0..3 {
        let mut below = Vec::new();
        for directory in &directories {
            below.extend(entries(directory)?.into_iter().filter(|path| path.is_dir()));
        }
        directories = below;
    }
    let mut latest = Vec::new();
    for directory in &directories {
        latest.extend(
            entries(directory)?.into_iter().rfind(|path| path.extension().is_some_and(|it| it == "age")),
        );
    }
    latest.sort_by(|one, other| other.file_name().cmp(&one.file_name()));
    let mut heads = Vec::new();
    for path in latest.iter().take(MAX_BACKUPS) {
        let mut head = Vec::new();
        File::open(path)?.take(BACKUP_HEAD_BYTES).read_to_end(&mut head)?;
        heads.push(BASE64_STANDARD.encode(head));
    }
    Ok(heads)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_backup_of_each_installation_is_handed_over() {
        let root = tempfile::tempdir().unwrap();
        assert!(backup_heads(&root.path().join("missing")).unwrap().is_empty());
        for name in ["a/1.db.zst.age", "a/3.db.zst.age", "a/blobs/9.age", "b/2.db.zst.age", "b/.tmp9"] {
            let path = root.path().join("muster.server/key").join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, name).unwrap();
        }
        let expected = ["a/3.db.zst.age", "b/2.db.zst.age"].map(|name| BASE64_STANDARD.encode(name));
        assert_eq!(backup_heads(root.path()).unwrap(), expected);
    }
}
