//! The container engine: connect, observe, do what a plan says, and read what containers print. Decides nothing; every
//! call has a time limit, and every error keeps the engine's own words.

mod apply;
mod completion;
mod connect;
mod create;
mod credential_helper;
pub mod events;
pub mod exec;
mod foreign;
mod inspect;
pub mod job;
pub mod labels;
mod list;
pub mod logs;
mod network;
mod observe;
mod origin;
mod pull;
mod spec;
mod status;
mod storage;
mod timestamp;
mod trouble;
mod tunnel;
pub mod volumes;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bollard::Docker;
use host_proto::id::HostId;
use reconcile::{Container, ContainerState};

pub use connect::{ApiVersion, EngineInfo};
pub use observe::{Look, Observer};
pub use pull::BuiltInRegistry;
pub use storage::{CacheRecord, StoredImage};

/// What an engine is used with.
#[derive(Debug, Clone)]
pub struct EngineOptions {
    /// Its unix socket.
    pub socket: PathBuf,
    /// Whose objects are ours.
    pub host: HostId,
    /// Where files for containers lie.
    pub files: FilePlaces,
    /// Paths of the host that a service may mount, with all below them; none when empty.
    pub allow_host_paths: Vec<PathBuf>,
    /// The file whose existence permits host access; never permitted when absent.
    pub host_access_file: Option<PathBuf>,
    /// The `muster` binary, which supervises the projects' Collectors.
    pub program: Option<PathBuf>,
}

impl EngineOptions {
    fn permits_host_access(&self) -> bool {
        self.host_access_file.as_ref().is_some_and(|file| file.exists())
    }
}

/// Where files for containers lie.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FilePlaces {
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
    images: Mutex<BTreeMap<String, LocalImage>>,
    /// Containers that were started, by identifier or name, and that no look has shown running or ended since.
    started: Mutex<BTreeSet<String>>,
    /// Containers that are stopped for a backup.
    held: Mutex<BTreeSet<String>>,
    /// Restart policies of Compose containers, by id.
    restart_policies: Mutex<HashMap<String, String>>,
    /// Compose containers that were started again after a failed adoption.
    resumed: Mutex<BTreeSet<String>>,
    /// The repositories that were pulled from, each with the digest that a tag led to.
    pulled: Mutex<BTreeSet<(String, String)>>,
    /// What the engine warned of when it created a container, by id.
    warnings: Mutex<HashMap<String, String>>,
}

impl Engine {
    /// The version of the API that is spoken.
    pub const fn api(&self) -> ApiVersion {
        self.api
    }

    /// Whose objects are ours.
    pub const fn host(&self) -> &HostId {
        &self.options.host
    }

    /// The images that the last look found, by the name that a state gives them, with what this engine knows each by.
    fn remember_images(&self, found: BTreeMap<String, LocalImage>) {
        *self.images.lock().unwrap_or_else(PoisonError::into_inner) = found;
    }

    fn remember_start(&self, container: &str) {
        self.starts().insert(container.to_owned());
    }

    fn forget_start(&self, container: &Container) {
        self.starts().retain(|key| !is(container, key));
    }

    /// Those of a list that were started and that it does not show running: an engine that cannot write, as with a full
    /// disk, starts a container and goes on listing it as it was. What the list has running, or not at all, is forgotten.
    fn owed_starts(&self, containers: &[Container]) -> BTreeSet<String> {
        let mut owed = BTreeSet::new();
        let rests = |it: &&Container| matches!(it.state, ContainerState::Created | ContainerState::Exited);
        self.starts().retain(|key| {
            let listed = containers.iter().filter(rests).find(|container| is(container, key));
            owed.extend(listed.map(|container| container.id.clone()));
            listed.is_some()
        });
        owed
    }

    fn starts(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.started.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn warnings(&self) -> MutexGuard<'_, HashMap<String, String>> {
        self.warnings.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn remembered_image(&self, name: &str) -> Option<LocalImage> {
        self.images.lock().unwrap_or_else(PoisonError::into_inner).get(name).cloned()
    }
}

/// Whether an engine knows a container by this.
fn is(container: &Container, key: &str) -> bool {
    container.id == key || container.name == key
}
