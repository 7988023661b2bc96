//! Labels on managed objects. Ownership is determined by labels, never by name alone.

use std::collections::HashMap;

use host_proto::desired::{Network, ReplicaSpec, RestartPolicy, Volume};
use host_proto::id::HostId;

/// The owning host's id. An object is managed exactly when this label has this host's id.
pub const HOST: &str = "muster.host";
/// The kind of object.
pub const KIND: &str = "muster.kind";
/// The value of [`KIND`] for containers of replicas.
pub const REPLICA_KIND: &str = "replica";
/// The replica id.
pub const REPLICA: &str = "muster.replica";
/// The service id.
pub const SERVICE: &str = "muster.service";
/// The service's name.
pub const SERVICE_NAME: &str = "muster.service_name";
/// The project's name.
pub const PROJECT: &str = "muster.project";
/// The release id.
pub const RELEASE: &str = "muster.release";
/// The replica's number within its service.
pub const NUMBER: &str = "muster.number";
/// The name that the container was created with. An image committed from a container passes all its labels to new
/// containers, but names are unique, so this identifies the original.
pub const NAME: &str = "muster.name";
/// The spec hash that the container was created from.
pub const SPEC_HASH: &str = "muster.spec_hash";
/// Set on containers with the restart policy `UnlessCompleted`, which the engine does not have.
pub const UNLESS_COMPLETED: &str = "muster.unless_completed";
/// The network id.
pub const NETWORK: &str = "muster.network";
/// The volume id.
pub const VOLUME: &str = "muster.volume";
/// Prefix of all Muster labels.
const PREFIX: &str = "muster.";

/// Returns a container's labels: the user's, and Muster's, which cannot be overridden.
pub(crate) fn for_replica(host: &HostId, spec: &ReplicaSpec) -> HashMap<String, String> {
    let user_labels = spec.labels.iter().filter(|(name, _)| !name.starts_with(PREFIX));
    let mut labels: HashMap<String, String> =
        user_labels.map(|(name, value)| (name.clone(), value.clone())).collect();
    let number = spec.number.to_string();
    let managed_labels = [
        (HOST, host.as_str()),
        (KIND, REPLICA_KIND),
        (REPLICA, spec.replica_id.as_str()),
        (SERVICE, spec.service_id.as_str()),
        (SERVICE_NAME, spec.service.as_str()),
        (PROJECT, spec.project.as_str()),
        (RELEASE, spec.release_id.as_str()),
        (NUMBER, number.as_str()),
        (NAME, spec.name.as_str()),
        (SPEC_HASH, spec.spec_hash.as_str()),
    ];
    labels.extend(owned(managed_labels));
    if spec.restart.policy == RestartPolicy::UnlessCompleted {
        labels.extend(owned([(UNLESS_COMPLETED, "true")]));
    }
    labels
}

pub(crate) fn for_network(host: &HostId, network: &Network) -> HashMap<String, String> {
    owned([(HOST, host.as_str()), (NETWORK, network.id.as_str()), (PROJECT, network.project.as_str())])
}

pub(crate) fn for_volume(host: &HostId, volume: &Volume) -> HashMap<String, String> {
    owned([(HOST, host.as_str()), (VOLUME, volume.id.as_str())])
}

fn owned<const N: usize>(pairs: [(&str, &str); N]) -> HashMap<String, String> {
    pairs.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}
