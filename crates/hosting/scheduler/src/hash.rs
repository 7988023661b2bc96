//! The two hashes that decide whether a container must be replaced: the release hash (container and files), and the
//! replica hash, which adds the networks that it is actually attached to.

use std::collections::BTreeMap;

use host_proto::id::{FileId, NetworkId, RouteId};
use hosting_model::hosting::FileKind;
use hosting_model::service::ContainerSpec;
use sha2::{Digest, Sha256};

/// Hashes a release's container and files. Releases with the same hash have identical replicas, so switching between
/// them touches no container.
pub fn container_hash(
    container: &ContainerSpec,
    files: &BTreeMap<(FileKind, String), FileId>,
) -> Result<String, serde_json::Error> {
    let mut hasher = Sha256::new();
    hasher.update(b"muster container 1\0");
    hasher.update(container.canonical()?.as_bytes());
    for ((kind, name), id) in files {
        for part in [kind.as_str(), name.as_str(), id.as_str()] {
            hasher.update([0]);
            hasher.update(part.as_bytes());
        }
    }
    Ok(hex::encode(hasher.finalize()))
}

/// Hashes a replica: its release's hash and its networks, which an engine cannot change in place (R35).
pub fn spec_hash<'a>(container_hash: &str, networks: impl IntoIterator<Item = &'a NetworkId>) -> String {
    let mut hasher = Sha256::new();
    hasher.update(b"muster replica 1\0");
    hasher.update(container_hash.as_bytes());
    for network in networks {
        hasher.update([0]);
        hasher.update(network.as_str().as_bytes());
    }
    hex::encode(hasher.finalize())
}

/// Returns the route ID of a service's port. It is the same on every host, and stable while the port is unchanged.
pub fn route_id(service: &str, port: u16, protocol: &str, ip: &str) -> Option<RouteId> {
    let mut hasher = Sha256::new();
    hasher.update(format!("muster route 1\0{service}\0{port}\0{protocol}\0{ip}"));
    format!("{}{}", RouteId::PREFIX, &hex::encode(hasher.finalize())[..26]).parse().ok()
}
