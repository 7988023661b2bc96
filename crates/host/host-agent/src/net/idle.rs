//! Finds the replicas that can stop without failing a request, so that their drain need not last its full time.
//!
//! Conntrack sees every connection through a published port, a stable address, the ingress or the mesh. It may miss one
//! between two containers of a bridge, but such a client has resolved the replica's own address, which netd records.

use std::collections::BTreeSet;
use std::net::IpAddr;

use host_drivers::nft::addresses_with_clients;
use host_proto::desired::{DesiredState, ReplicaSpec};
use host_proto::id::ReplicaId;

use super::Net;

impl Net {
    /// Call it after the state is served. Without evidence, no replica is idle.
    pub(crate) async fn idle_replicas(&mut self, state: &DesiredState) -> Vec<ReplicaId> {
        let routed = routed_addresses(state);
        let is_candidate =
            |it: &&ReplicaSpec| self.facts.ready.contains_key(&it.replica_id) && is_apart(it, &routed);
        let unrouted: Vec<_> = state.replicas.iter().filter(is_candidate).collect();
        if unrouted.is_empty() {
            return Vec::new();
        }
        let Some(used) = self.used_addresses(state.dns.ttl_s).await else { return Vec::new() };
        unrouted.into_iter().filter(|it| is_apart(it, &used)).map(|it| it.replica_id.clone()).collect()
    }

    /// The addresses that a client has resolved or is connected to, if that is known.
    async fn used_addresses(&mut self, ttl_s: u32) -> Option<BTreeSet<IpAddr>> {
        // Clients may still have the answers of an earlier netd.
        let status = self.client.status().await.ok().filter(|it| it.up_s >= u64::from(ttl_s))?;
        let mut used = status.resolved?;
        let connected = tokio::task::spawn_blocking(addresses_with_clients).await.ok()?.ok()?;
        used.extend(connected.into_iter().map(IpAddr::V4));
        Some(used)
    }
}

/// Whether a replica has addresses, and none of these. One without any is reached through the host or another container.
fn is_apart(replica: &ReplicaSpec, addresses: &BTreeSet<IpAddr>) -> bool {
    !replica.networks.is_empty() && replica.networks.iter().all(|it| !addresses.contains(&IpAddr::V4(it.ip)))
}

/// Where names, stable addresses, ports and domains lead.
fn routed_addresses(state: &DesiredState) -> BTreeSet<IpAddr> {
    let named = state.dns.records.iter().flat_map(|it| &it.values).map(|it| it.ip);
    let stable = state.dns.service_addresses.iter().flat_map(|it| &it.backends).copied().map(IpAddr::V4);
    let domains = || state.ingress.iter().flat_map(|it| &it.routes);
    let upstreams = (state.routes.iter().flat_map(|it| &it.upstreams))
        .chain(domains().flat_map(|it| &it.upstreams))
        .chain(domains().flat_map(|it| &it.canary).flat_map(|it| &it.upstreams));
    named.chain(stable).chain(upstreams.map(|it| it.ip)).collect()
}
