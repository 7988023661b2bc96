//! Cuts a desired state down to some replicas, what they use and what leads to them.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use host_proto::DesiredState;
use host_proto::desired::{AddressMatch, DnsRecord, FirewallRule, MountSource, ReplicaSpec, VolumeState};
use host_proto::id::{NetworkId, ReplicaId};

/// Returns the part of a state that these replicas depend on.
pub(super) fn subset_for(all: &DesiredState, replicas: Vec<ReplicaSpec>) -> DesiredState {
    let mut subset = DesiredState::empty(all.epoch.clone(), all.generation);
    copy_networks(all, &replicas, &mut subset);
    copy_mounts(all, &replicas, &mut subset);
    copy_routes(all, &replicas, &mut subset);
    copy_dns(all, &replicas, &mut subset);
    for auth in &all.registry.auth {
        if replicas.iter().any(|spec| auth.is_for(spec.image.registry())) {
            subset.registry.auth.push(auth.clone());
        }
    }
    subset.replicas = replicas;
    subset
}

fn copy_networks(all: &DesiredState, replicas: &[ReplicaSpec], subset: &mut DesiredState) {
    let attached: BTreeSet<&NetworkId> =
        replicas.iter().flat_map(|spec| &spec.networks).map(|attachment| &attachment.network_id).collect();
    subset.networks = all.networks.iter().filter(|network| attached.contains(&network.id)).cloned().collect();
    subset.firewall = all.firewall.iter().filter(|rule| applies_only_to(rule, &attached)).cloned().collect();
}

/// Whether a rule refers to at least one of these networks and to no other.
fn applies_only_to(rule: &FirewallRule, networks: &BTreeSet<&NetworkId>) -> bool {
    match (&rule.src, &rule.dst) {
        (AddressMatch::Network(src), AddressMatch::Network(dst)) => {
            networks.contains(src) && networks.contains(dst)
        }
        (AddressMatch::Network(id), _) | (_, AddressMatch::Network(id)) => networks.contains(id),
        _ => false,
    }
}

fn copy_mounts(all: &DesiredState, replicas: &[ReplicaSpec], subset: &mut DesiredState) {
    let is_mounted = |source: MountSource| {
        replicas.iter().flat_map(|spec| &spec.mounts).any(|mount| mount.source == source)
    };
    for volume in all.volumes.iter().filter(|volume| volume.state != VolumeState::Delete) {
        if is_mounted(MountSource::Volume { volume_id: volume.id.clone() }) {
            subset.volumes.push(volume.clone());
        }
    }
    for file in &all.files {
        if is_mounted(MountSource::File { file_id: file.id.clone() }) {
            subset.files.push(file.clone());
        }
    }
}

fn copy_routes(all: &DesiredState, replicas: &[ReplicaSpec], subset: &mut DesiredState) {
    let ids: BTreeSet<&ReplicaId> = replicas.iter().map(|spec| &spec.replica_id).collect();
    for mut route in all.routes.iter().cloned() {
        route.upstreams.retain(|upstream| ids.contains(&upstream.replica_id));
        if !route.upstreams.is_empty() {
            subset.routes.push(route);
        }
    }
}

fn copy_dns(all: &DesiredState, replicas: &[ReplicaSpec], subset: &mut DesiredState) {
    subset.dns.records.clone_from(&all.dns.records);
    retain_dns_values(&mut subset.dns.records, |network, ip| has_address(replicas, network, ip));
    for mut address in all.dns.service_addresses.iter().cloned() {
        let is_kept = |ip: &Ipv4Addr| has_address(replicas, &address.network_id, (*ip).into());
        address.replicas.retain(is_kept);
        address.backends.retain(is_kept);
        if !address.backends.is_empty() {
            subset.dns.service_addresses.push(address);
        }
    }
}

pub(super) fn has_address(replicas: &[ReplicaSpec], network: &NetworkId, ip: IpAddr) -> bool {
    let mut attachments = replicas.iter().flat_map(|spec| &spec.networks);
    attachments.any(|attachment| attachment.network_id == *network && IpAddr::V4(attachment.ip) == ip)
}

pub(super) fn retain_dns_values(records: &mut Vec<DnsRecord>, keep: impl Fn(&NetworkId, IpAddr) -> bool) {
    for record in &mut *records {
        record.values.retain(|value| keep(&value.network_id, value.ip));
    }
    records.retain(|record| !record.values.is_empty());
}
