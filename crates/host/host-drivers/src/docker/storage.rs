//! The engine's disk usage: image store location, stored images and the BuildKit cache.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use bollard::models::SystemInfo;
use bollard::query_parameters::PruneBuildOptions;
use reconcile::StepError;
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

use super::errors::{classify, retryable, status_of, with_timeout};
use super::{Engine, timestamp};

const INSPECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Docker 20.10 measures every container and volume before it lists the build cache.
const CACHE_TIMEOUT: Duration = Duration::from_secs(600);
/// Maximum number of cache records per request.
const MAX_IDS_PER_REQUEST: usize = 500;
/// The sockets of a containerd that dockerd started, and of the system's.
const CONTAINERD_SOCKETS: [&str; 2] =
    ["/run/docker/containerd/containerd.sock", "/run/containerd/containerd.sock"];
const CONTAINERD_ROOT: &str = "/var/lib/containerd";
/// The directory of containerd's database, which is directly below its root.
const CONTAINERD_METADATA: &str = "io.containerd.metadata.v1.bolt";

/// An image in the engine's store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredImage {
    pub id: String,
    /// How many tags it has.
    pub tags: usize,
}

/// A record of the build cache. Times are milliseconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CacheRecord {
    pub id: String,
    /// When a build created it.
    pub created_ms: u64,
    /// When a build last used it.
    pub used_ms: u64,
}

impl Engine {
    /// The image with this name or ID, if there is one.
    pub async fn stored_image(&self, name: &str) -> Result<Option<StoredImage>, StepError> {
        let name = self.engine_name(name);
        match tokio::time::timeout(INSPECT_TIMEOUT, self.docker.inspect_image(&name)).await {
            Ok(Ok(image)) => {
                // The containerd image store lists digest references among the tags.
                let tags = image.repo_tags.iter().flatten().filter(|it| !it.contains('@')).count();
                Ok(image.id.map(|id| StoredImage { id, tags }))
            }
            Ok(Err(error)) if status_of(&error) == Some(404) => Ok(None),
            Ok(Err(error)) => Err(classify("inspect image", error)),
            Err(_) => Err(retryable("inspect image: timed out".to_owned())),
        }
    }

    /// Lists the build cache. The library cannot read this response from engines before Docker 29.
    pub async fn build_cache(&self) -> Result<Vec<CacheRecord>, StepError> {
        let query = async {
            let mut socket = UnixStream::connect(&self.options.socket).await?;
            // HTTP/1.0, so that the body is not chunked.
            let request = format!("GET /v{}/system/df?type=build-cache&verbose=1 HTTP/1.0\r\n\r\n", self.api);
            socket.write_all(request.as_bytes()).await?;
            let mut response = String::new();
            socket.read_to_string(&mut response).await?;
            cache_records(&response)
        };
        let listed =
            tokio::time::timeout(CACHE_TIMEOUT, query).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
        listed.map_err(|error| retryable(format!("list build cache: {error}")))
    }

    /// Removes these cache records, except those that a build, an image or another record needs. Returns the removed IDs.
    pub async fn remove_build_cache(&self, ids: &[String]) -> Result<Vec<String>, StepError> {
        let mut removed = Vec::new();
        for ids in ids.chunks(MAX_IDS_PER_REQUEST) {
            // The filter takes one value, a quoted regular expression.
            let filter = ("id".to_owned(), vec![format!("\"^({})$\"", ids.join("|"))]);
            let options = PruneBuildOptions { filters: Some(HashMap::from([filter])), ..Default::default() };
            let response =
                with_timeout(CACHE_TIMEOUT, "remove build cache", self.docker.prune_build(Some(options)))
                    .await?;
            removed.extend(response.caches_deleted.unwrap_or_default());
        }
        Ok(removed)
    }
}

fn cache_records(response: &str) -> io::Result<Vec<CacheRecord>> {
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or_default();
    if head.split(' ').nth(1) != Some("200") {
        return Err(io::Error::other(format!("the engine answered: {}", body.trim())));
    }
    let usage: Value = serde_json::from_str(body)?;
    let records = usage["BuildCacheUsage"]["Items"].as_array().or(usage["BuildCache"].as_array());
    let record = |record: &Value| {
        let time = |field: &str| Some(timestamp::micros(record[field].as_str()?)? / 1000);
        let id = record["ID"].as_str().filter(|id| id.bytes().all(|it| it.is_ascii_alphanumeric()))?;
        let created_ms = time("CreatedAt")?;
        Some(CacheRecord { id: id.to_owned(), created_ms, used_ms: time("LastUsedAt").unwrap_or(created_ms) })
    };
    Ok(records.into_iter().flatten().filter_map(record).collect())
}

/// Where containerd keeps the engine's images; `None` unless the engine uses the containerd image store.
pub(super) async fn containerd_root(info: &SystemInfo) -> Option<PathBuf> {
    let mut status = info.driver_status.iter().flatten().flatten();
    status.find(|it| it.starts_with("io.containerd.snapshotter"))?;
    let named = info.containerd.as_ref().and_then(|it| it.address.as_deref());
    for socket in named.map_or(CONTAINERD_SOCKETS.to_vec(), |it| vec![it]) {
        let peer = UnixStream::connect(socket).await.and_then(|it| it.peer_cred());
        if let Some(root) = peer.ok().and_then(|it| root_from_open_files(it.pid()?)) {
            return Some(root);
        }
    }
    Some(CONTAINERD_ROOT.into())
}

/// No API reports containerd's root, and a flag or any imported configuration file can set it. Find it from the
/// process's open database file.
fn root_from_open_files(pid: i32) -> Option<PathBuf> {
    let mut open =
        fs::read_dir(format!("/proc/{pid}/fd")).ok()?.filter_map(|it| fs::read_link(it.ok()?.path()).ok());
    open.find_map(|file| {
        file.parent().filter(|it| it.ends_with(CONTAINERD_METADATA))?.parent().map(Path::to_owned)
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn containerd_root_is_found_from_its_open_database() {
        let dir = tempfile::tempdir().unwrap();
        let (root, socket) = (dir.path().canonicalize().unwrap(), dir.path().join("containerd.sock"));
        let root_with = async |status: [&str; 2]| {
            let info = json!({"DriverStatus": [status], "Containerd": {"Address": socket}});
            containerd_root(&serde_json::from_value(info).unwrap()).await
        };
        let snapshotter = ["driver-type", "io.containerd.snapshotter.v1"];
        assert_eq!(root_with(snapshotter).await, Some(CONTAINERD_ROOT.into()));
        fs::create_dir(root.join(CONTAINERD_METADATA)).unwrap();
        let _database = fs::File::create(root.join(CONTAINERD_METADATA).join("meta.db")).unwrap();
        let _listener = tokio::net::UnixListener::bind(&socket).unwrap();
        assert_eq!(root_with(snapshotter).await, Some(root));
        assert_eq!(root_with(["Backing Filesystem", "extfs"]).await, None);
    }

    #[test]
    fn the_build_cache_is_read_from_old_and_new_engines() {
        let record = |id| json!({"ID": id, "CreatedAt": "1970-01-01T01:00:02.5+01:00", "LastUsedAt": null});
        let items = json!([record("k3x"), record(".*")]);
        for body in [json!({"BuildCache": items}), json!({"BuildCacheUsage": {"Items": items}})] {
            let records = cache_records(&format!("HTTP/1.0 200 OK\r\n\r\n{body}")).unwrap();
            assert_eq!(records, [CacheRecord { id: "k3x".to_owned(), created_ms: 2500, used_ms: 2500 }]);
        }
        assert!(cache_records("HTTP/1.0 500 Internal Server Error\r\n\r\n{}").is_err());
    }
}
