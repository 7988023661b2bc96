//! The container engine driver: connects, observes, executes actions and reads container logs. It makes no decisions.
//! Every call has a timeout, and every error keeps the engine's message.

mod apply;
pub mod build_steps;
mod completion;
mod connect;
mod create;
mod credential_helper;
mod early_check;
mod errors;
pub mod events;
pub mod exec;
mod foreign;
mod inspect;
pub mod job;
pub mod labels;
mod layer;
mod lifecycle;
mod list;
pub mod logs;
mod markers;
mod network;
mod observe;
mod origin;
mod owners;
mod pull;
mod renamed;
mod spec;
mod stamps;
mod status;
mod storage;
mod timestamp;
mod tunnel;
pub mod volumes;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bollard::Docker;
pub use connect::{ApiVersion, EngineInfo};
pub use early_check::EarlyChecker;
use host_proto::id::HostId;
pub use markers::Markers;
pub use observe::{ObserveRequest, Observer};
pub use pull::BuiltInRegistry;
use reconcile::{Container, ContainerState};
pub use storage::{CacheRecord, StoredImage};

/// Options for connecting to an engine.
#[derive(Debug, Clone)]
pub struct EngineOptions {
    /// Path of the engine's Unix socket.
    pub socket: PathBuf,
    /// The host whose label marks managed objects.
    pub host: HostId,
    /// Directories of the files mounted into containers.
    pub files: FileDirs,
    /// Host paths that services may mount, including their subdirectories.
    pub allow_host_paths: Vec<PathBuf>,
    /// Marker file that permits host access while it exists. If `None`, host access is always denied.
    pub host_access_file: Option<PathBuf>,
    /// The `muster` binary, which supervises the projects' Collectors.
    pub program: Option<PathBuf>,
}

impl EngineOptions {
    fn permits_host_access(&self) -> bool {
        self.host_access_file.as_ref().is_some_and(|file| file.exists())
    }
}

/// Directories of the files mounted into containers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileDirs {
    /// Files, on disk.
    pub files: PathBuf,
    /// Secrets, in memory.
    pub secrets: PathBuf,
}

/// An image on this host: the name that the engine knows it by, and its configuration.
type LocalImage = (String, bollard::models::ImageConfig);

/// A connected engine.
#[derive(Debug)]
pub struct Engine {
    docker: Docker,
    api: ApiVersion,
    options: EngineOptions,
    registry: Option<std::sync::Arc<dyn BuiltInRegistry>>,
    log_archive: Option<logs::LogArchive>,
    markers: Markers,
    images: Mutex<BTreeMap<String, LocalImage>>,
    /// Ids or names of containers that were started but not yet observed as running or exited.
    started: Mutex<BTreeSet<String>>,
    /// Containers that are stopped for a backup.
    stopped_for_backup: Mutex<BTreeSet<String>>,
    /// Restart policies of Compose containers, by id.
    restart_policies: Mutex<HashMap<String, String>>,
    /// Compose containers that were started again after a failed adoption.
    resumed: Mutex<BTreeSet<String>>,
    /// The (repository, digest) pairs that this agent pulled by tag, the latest last.
    pulled: Mutex<Vec<(String, String)>>,
    /// The engine's warnings from creating each container, by id.
    warnings: Mutex<HashMap<String, String>>,
}

impl Engine {
    #[must_use]
    pub fn with_markers(self, markers: Markers) -> Self {
        Self { markers, ..self }
    }

    /// Returns the negotiated API version.
    pub const fn api(&self) -> ApiVersion {
        self.api
    }

    /// Returns the host whose label marks managed objects.
    pub const fn host(&self) -> &HostId {
        &self.options.host
    }

    /// Caches the images of the last observation, keyed by their name in the desired state.
    fn cache_images(&self, found: BTreeMap<String, LocalImage>) {
        *self.images.lock().unwrap_or_else(PoisonError::into_inner) = found;
    }

    fn record_start(&self, container: &str) {
        self.starts().insert(container.to_owned());
    }

    fn forget_start(&self, container: &Container) {
        self.starts().retain(|key| !matches_key(container, key));
    }

    /// Returns the containers that were started but are not listed as running. An engine that cannot write, as on a
    /// full disk, starts a container and keeps listing its old state. Entries listed as running, or not listed, are
    /// dropped.
    fn unconfirmed_starts(&self, containers: &[Container]) -> BTreeSet<String> {
        let mut unconfirmed = BTreeSet::new();
        let is_stopped =
            |it: &&Container| matches!(it.state, ContainerState::Created | ContainerState::Exited);
        self.starts().retain(|key| {
            let listed = containers.iter().filter(is_stopped).find(|container| matches_key(container, key));
            unconfirmed.extend(listed.map(|container| container.id.clone()));
            listed.is_some()
        });
        unconfirmed
    }

    fn starts(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.started.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn warnings(&self) -> MutexGuard<'_, HashMap<String, String>> {
        self.warnings.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn cached_image(&self, name: &str) -> Option<LocalImage> {
        self.images.lock().unwrap_or_else(PoisonError::into_inner).get(name).cloned()
    }
}

/// Whether `key` is the container's id or name.
fn matches_key(container: &Container, key: &str) -> bool {
    container.id == key || container.name == key
}
