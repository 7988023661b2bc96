//! Estimates a replica's size in its host's desired state, which must fit in one message.

use host_proto::id::{NetworkId, ReplicaId};
use host_proto::limits::MAX_MESSAGE;
use hosting_model::hosting::{Address, Host, Phase, ProjectSnapshot, Release, Replica, Service};
use model::UnixMillis;

use crate::desired::serialized_size;

/// Maximum state size that a deployment may produce, in bytes. An eighth of a message is reserved for DNS names and
/// ports, for replicas being replaced, and for what hosts add later.
pub const MAX_STATE_BYTES: usize = MAX_MESSAGE - MAX_MESSAGE / 8;

/// Per-replica allowance for DNS names, ports and JSON syntax.
const OVERHEAD_BYTES: usize = 1024;

/// Estimates the size in bytes of one replica of a release in a host's desired state.
pub fn replica_bytes(project: &ProjectSnapshot, service: &Service, release: &Release, host: &Host) -> usize {
    let address =
        || Address { network_id: NetworkId::generate(0, [0; 10]), ip: std::net::Ipv4Addr::BROADCAST };
    let replica = Replica {
        id: ReplicaId::generate(0, [0; 10]),
        service_id: service.id.clone(),
        release_id: release.id.clone(),
        host_id: host.id.clone(),
        number: hosting_model::service::MAX_REPLICAS,
        phase: Phase::Preparing,
        phase_since: UnixMillis(0),
        addresses: release.spec.shared.networks.iter().map(|_| address()).collect(),
        created_at: UnixMillis(0),
        report: None,
        reported_since: None,
        history: Default::default(),
    };
    serialized_size(project, service, release, &replica, host) + OVERHEAD_BYTES
}
