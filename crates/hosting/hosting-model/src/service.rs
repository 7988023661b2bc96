//! The service specification that a release stores: container, scale, placement, update strategy and ports. The format
//! is Muster's own; Compose files are converted to it by `compose`. Default values are omitted, so adding a field
//! changes no hash.
//!
//! Reading order: here, [`image`], [`mount`], [`net`], [`health`], [`limits`], [`rollout`], [`project`].

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub mod backup;
pub mod bind;
pub mod canary;
pub mod domain;
pub mod health;
mod host_access;
pub mod image;
pub mod image_update;
pub mod job;
pub mod limits;
pub mod mount;
pub mod net;
pub mod project;
pub mod rollout;
mod storage_kind;
mod volume_name;

pub use health::{Check, Health};
pub use host_access::HostAccess;
pub use host_proto::desired::{EngineOverrides, VolumeOrigin};
pub use host_proto::task::BUILT_IN_REGISTRY;
pub use image::{ImageRef, InvalidImage, Pull, is_registry};
pub use job::{JobSpec, Overlap};
pub use limits::{Logging, Resources, Restart, Security, Stop, Ulimit};
pub use mount::{FileAccess, Mount, MountSource};
pub use net::{Attachment, ExtraHost, HostAddress, Port, Protocol};
pub use project::{DEFAULT_NETWORK, JoinedNetwork, NetworkSpec, SharedResources, VolumeSpec};
pub use rollout::{Condition, Dependency, Order, Placement, Reservation, Scale, Spread, Update};
pub use storage_kind::StorageKind;
pub use volume_name::{VolumeName, VolumeRole};

/// The format version that this build writes, and the newest that it reads.
pub const FORMAT: u32 = 1;
/// The key in [`ServiceSpec::image_pins`] that applies to every host.
pub const ANY_HOST: &str = "*";
/// Maximum number of replicas per service.
pub const MAX_REPLICAS: u32 = 1000;
/// Maximum length of a service, network, volume, secret or config name, in bytes.
pub const MAX_RESOURCE_NAME_LEN: usize = 100;
/// Maximum length of a project name, in bytes.
pub const MAX_NAME: usize = 55;

/// A service's specification.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceSpec {
    /// The version of this document: [`FORMAT`].
    pub format: u32,
    /// Changing this replaces the replicas; changing other fields does not.
    pub container: ContainerSpec,
    pub scale: Scale,
    #[serde(default, skip_serializing_if = "is_default")]
    pub placement: Placement,
    /// The update strategy.
    pub update: Update,
    /// Published host ports, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<Port>,
    /// Domains that the ingress routes to the replicas, by name and path.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub domains: Vec<domain::Domain>,
    /// Dependencies in the same project, sorted by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub depends_on: Vec<Dependency>,
    /// Definitions of the networks and volumes that it uses. Not part of `container`, because a network is opened or
    /// closed in place.
    #[serde(default, skip_serializing_if = "is_default")]
    pub shared: SharedResources,
    /// Whether it runs to completion: a replica is ready only when it has exited with 0.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub one_shot: bool,
    /// Whether it was deployed with `--allow-host-access`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub host_access: bool,
    /// What the image tag resolved to when the release first ran: a registry digest under [`ANY_HOST`], or the id of a
    /// local image under the id of its host.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub image_pins: BTreeMap<String, String>,
    /// Its jobs, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub jobs: BTreeMap<String, JobSpec>,
    /// Canary settings for new releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub canary: Option<canary::CanarySpec>,
    /// What happens when the image's tag points to a new digest.
    #[serde(default, skip_serializing_if = "is_default")]
    pub image_updates: image_update::ImageUpdates,
    /// `x-muster.backup`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<backup::BackupPolicy>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub rehearse: Rehearse,
    /// The hash of a preview's password, in releases from before its project had a lock. New ones have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preview_password: Option<String>,
    /// In a release that was derived from its containers: the hashes that they run with, by those that it gives them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub inherited_hashes: BTreeMap<String, String>,
}

/// The user of [`ServiceSpec::preview_password`].
pub const PREVIEW_USER: &str = "preview";

stored_states! {
    /// `x-muster.rehearse`.
    #[derive(Default)]
    pub enum Rehearse {
        /// Its changes are rehearsed on request.
        #[default]
        Optional = "optional",
        /// The project's changes are rehearsed before they are deployed.
        Required = "required",
        /// It is left out of rehearsals.
        Skip = "skip",
    }
}

/// The container specification of a service's replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerSpec {
    pub image: ImageRef,
    /// If it was built for several platforms, the image of each; `image` is the first.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub platform_images: BTreeMap<String, ImageRef>,
    /// Image pull policy.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pull: Pull,
    /// Overrides the image's entrypoint. An empty list clears it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entrypoint: Option<Vec<String>>,
    /// Overrides the image's command. An empty list clears it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<Vec<String>>,
    /// An absolute path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub working_dir: Option<String>,
    /// `user[:group]`, as names or IDs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The container's hostname.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hostname: Option<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// Container labels. The `muster.` prefix is reserved.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Mounts, sorted by target. Targets are unique.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mounts: Vec<Mount>,
    /// Network attachments, sorted by name. Networks are unique.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub networks: Vec<Attachment>,
    /// Entries for the container's `/etc/hosts`, sorted by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub extra_hosts: Vec<ExtraHost>,
    /// Health check; defaults to the image's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<Health>,
    /// Resource limits per replica.
    #[serde(default, skip_serializing_if = "is_default")]
    pub resources: Resources,
    /// Process limits, by lowercase `setrlimit` name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub ulimits: BTreeMap<String, Ulimit>,
    /// Restart policy.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restart: Restart,
    /// Whether a rebooted host waits for the server's confirmation before starting it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub wait_for_server: bool,
    /// Stop signal and grace period.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stop: Stop,
    /// Log retention.
    #[serde(default, skip_serializing_if = "is_default")]
    pub logging: Logging,
    #[serde(default, skip_serializing_if = "is_default")]
    pub security: Security,
    /// Whether to run an init process that forwards signals and reaps zombies.
    #[serde(default = "yes", skip_serializing_if = "is_true")]
    pub init: bool,
    /// Further Engine API fields.
    #[serde(default, skip_serializing_if = "EngineOverrides::is_empty")]
    pub engine: EngineOverrides,
    /// Content of its relative bind mounts, by [`bind::subpath`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub uploads: BTreeMap<String, bind::Archive>,
    /// Its role in the project's telemetry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub telemetry: Option<TelemetryRole>,
}

/// A service's role in `x-muster.telemetry`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TelemetryRole {
    /// Its logs and requests are exported.
    Source,
    /// The global service that the server adds. It runs on the hosts that have a source.
    Collector {
        /// The server's OpAMP port, which may be on the same host.
        opamp_port: u16,
    },
}

/// Error from parsing a stored specification.
#[derive(Debug, thiserror::Error)]
pub enum InvalidSpec {
    #[error("is not a valid service spec")]
    Json(#[from] serde_json::Error),
    /// Written by a newer version.
    #[error("has format {0}; this version reads up to {FORMAT}")]
    Newer(u32),
}

impl ServiceSpec {
    /// Serializes the specification deterministically.
    pub fn to_json(&self) -> Result<String, serde_json::Error> {
        serde_json::to_string(self)
    }

    /// Parses a stored specification.
    pub fn from_json(text: &str) -> Result<Self, InvalidSpec> {
        /// Read first, since a newer document may have another shape.
        #[derive(Deserialize)]
        struct Version {
            format: u32,
        }
        let Version { format } = serde_json::from_str(text)?;
        if format > FORMAT {
            return Err(InvalidSpec::Newer(format));
        }
        Ok(serde_json::from_str(text)?)
    }

    /// Returns the distinct names of the volumes that the replicas share.
    pub fn volumes(&self) -> BTreeSet<&str> {
        self.container.volume_names()
    }

    /// Returns the volumes that pin the replicas to a host, each with its relative bind mount subpath (empty for the
    /// whole volume).
    pub fn claims(&self) -> impl Iterator<Item = (&str, &str)> {
        self.container.mounts.iter().filter_map(|mount| match &mount.source {
            MountSource::Volume { volume, .. }
                if volume != bind::UPLOAD_VOLUME && self.scale != Scale::Global =>
            {
                Some((volume.as_str(), mount.bind_subpath().unwrap_or_default()))
            }
            _ => None,
        })
    }

    /// Returns the distinct volumes in `claims`.
    pub fn shared_data_volumes(&self) -> BTreeSet<&str> {
        self.claims().map(|(volume, _)| volume).collect()
    }

    /// The update order when none is given: stop-first where two replicas would share data, an address or a device.
    pub fn default_order(&self) -> Order {
        let ContainerSpec { engine, networks, .. } = &self.container;
        let exclusive = self.is_bound()
            || engine.network_mode().is_some_and(|mode| mode != "none")
            || engine.config.contains_key("Volumes")
            || engine.host_config.contains_key("Devices")
            || networks.iter().any(|attachment| attachment.ipv4_address.is_some());
        if exclusive { Order::StopFirst } else { Order::StartFirst }
    }

    /// Whether it is its project's Collector.
    pub const fn is_collector(&self) -> bool {
        matches!(self.container.telemetry, Some(TelemetryRole::Collector { .. }))
    }

    /// Whether exit code 0 means that a replica has completed. A long-running server never completes.
    pub fn can_complete(&self) -> bool {
        self.one_shot || (self.container.restart != Restart::Always && self.ports.is_empty())
    }

    /// The digest that replicas on a host run, if it is known.
    pub fn image_digest(&self, host: &host_proto::id::HostId) -> Option<&str> {
        let pin = self.image_pins.get(host.as_str()).or_else(|| self.image_pins.get(ANY_HOST));
        self.container.image.digest().or(pin.map(String::as_str))
    }

    /// Whether replicas must not be rescheduled automatically, because the service is a singleton or has data.
    pub fn is_bound(&self) -> bool {
        self.scale == Scale::Singleton || self.container.has_volume()
    }
}

impl ContainerSpec {
    /// Creates a specification with this image and default settings.
    pub fn new(image: ImageRef) -> Self {
        Self {
            image,
            platform_images: BTreeMap::new(),
            pull: Pull::default(),
            entrypoint: None,
            command: None,
            working_dir: None,
            user: None,
            hostname: None,
            env: BTreeMap::new(),
            labels: BTreeMap::new(),
            mounts: Vec::new(),
            networks: Vec::new(),
            extra_hosts: Vec::new(),
            health: None,
            resources: Resources::default(),
            ulimits: BTreeMap::new(),
            restart: Restart::default(),
            wait_for_server: false,
            stop: Stop::default(),
            logging: Logging::default(),
            security: Security::default(),
            init: true,
            engine: EngineOverrides::default(),
            uploads: BTreeMap::new(),
            telemetry: None,
        }
    }

    /// Returns the distinct images across all platforms.
    pub fn images(&self) -> impl Iterator<Item = &ImageRef> {
        std::iter::once(&self.image)
            .chain(self.platform_images.values().filter(|image| **image != self.image))
    }

    /// Returns the canonical JSON that `spec_hash` covers. It names files without including them, so the caller must
    /// add their versions to the hash.
    pub fn canonical(&self) -> Result<String, serde_json::Error> {
        serde_json::to_string(self)
    }

    /// Whether it has data that outlives a replica.
    pub fn has_volume(&self) -> bool {
        let is_persistent = |mount: &Mount| match &mount.source {
            MountSource::Volume { .. } => mount.bind_subpath().is_none_or(|path| {
                !mount.read_only && !self.uploads.get(path).is_some_and(|upload| upload.text_file)
            }),
            MountSource::HostPath { path, .. } => {
                !host_proto::desired::is_time_zone_mount(path, mount.read_only)
            }
            _ => false,
        };
        self.mounts.iter().any(is_persistent)
    }
}

/// Returns a warning that replicas sharing volumes all run on one host. `None` for a single replica or no volumes.
pub fn shared_volumes_warning(replicas: u32, volumes: &[&str], host: Option<&str>) -> Option<String> {
    let (noun, verb) = match volumes {
        [] => return None,
        [_] => ("volume", "is"),
        _ => ("volumes", "are"),
    };
    let names = volumes.join(", ");
    let host = host.filter(|name| !name.is_empty()).unwrap_or("one host");
    let warning = format!(
        "its {replicas} replicas share the {noun} {names}, which {verb} on {host}: all of them run there"
    );
    (replicas > 1).then_some(warning)
}

/// Whether `text` is a valid service, network, volume, secret or config name: `[a-zA-Z0-9._-]+` as in Compose, at most
/// `MAX_RESOURCE_NAME_LEN` bytes, and not only dots.
pub fn is_resource_name(text: &str) -> bool {
    text.len() <= MAX_RESOURCE_NAME_LEN
        && text.bytes().any(|byte| byte != b'.')
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

/// Whether `text` is a valid project name: `[a-z0-9][a-z0-9_-]*` as in Compose, at most `MAX_NAME` bytes.
pub fn is_name(text: &str) -> bool {
    let plain = |byte: &u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let bytes = text.as_bytes();
    text.len() <= MAX_NAME
        && bytes.first().is_some_and(plain)
        && bytes.iter().all(|byte| plain(byte) || matches!(byte, b'_' | b'-'))
}

/// Whether a file starts with a UTF-8 or UTF-16 byte order mark.
pub fn has_byte_order_mark(bytes: &[u8]) -> bool {
    matches!(bytes, [0xef, 0xbb, 0xbf, ..] | [0xff, 0xfe, ..] | [0xfe, 0xff, ..])
}

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn yes() -> bool {
    true
}

// Serde passes a reference.
#[allow(clippy::trivially_copy_pass_by_ref)]
fn is_true(value: &bool) -> bool {
    *value
}

#[cfg(test)]
mod tests;
