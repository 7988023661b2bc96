//! Derives a project's networks, aliases, stable addresses and published ports from its hosts' states.

use std::collections::BTreeSet;
use std::net::IpAddr;

use host_proto::desired::{self as wire, Action, AddressMatch, DnsRecord, Egress, Network, RouteKind};
use host_proto::id::{ProjectId, ServiceId};
use hosting_model::hosting::{Address, NetworkPlacement, ProjectSnapshot, Subnet};
use hosting_model::service::project::StableAddresses;
use hosting_model::service::{Attachment, JoinedNetwork, NetworkSpec, Port, Protocol};
use model::RunningTime;

use super::{Container, Underivable};
use crate::desired::id_suffix;
use crate::hash::route_id;

/// The DNS records that lead to one address of a container.
fn records_of<'a>(container: &Container<'a>, attached: &wire::Attachment) -> Vec<&'a DnsRecord> {
    let leads_there = |record: &&DnsRecord| {
        let mut values = record.values.iter();
        values.any(|value| value.network_id == attached.network_id && value.ip == IpAddr::V4(attached.ip))
    };
    container.state.dns.records.iter().filter(leads_there).collect()
}

/// A project that has no network is named by no part of a state, and gets an ID from one of its services.
pub(super) fn project_id(name: &str, containers: &[Container<'_>]) -> Option<ProjectId> {
    for container in containers {
        if let Some(network) = container.state.networks.iter().find(|network| network.project == name) {
            return Some(network.project_id.clone());
        }
        let mut records = container.spec.networks.iter().flat_map(|attached| records_of(container, attached));
        if let Some(record) = records.next() {
            return Some(record.project_id.clone());
        }
    }
    let service = containers.first()?.spec.service_id.as_str().strip_prefix(ServiceId::PREFIX)?;
    format!("{}{service}", ProjectId::PREFIX).parse().ok()
}

/// Adds a container's networks to its project, and returns its addresses.
pub(super) fn place(
    project: &mut ProjectSnapshot,
    container: &Container<'_>,
    all: &[Container<'_>],
    pool: Subnet,
) -> Result<Vec<Address>, Underivable> {
    let mut addresses = Vec::new();
    for attached in &container.spec.networks {
        if placement_of(project, container, attached).is_none() {
            let mut listed = container.state.networks.iter();
            let network = listed
                .find(|network| network.id == attached.network_id)
                .ok_or(Underivable::Invalid("network"))?;
            let placement = placement(project, container, network, all, pool)?;
            if project.project.networks.iter().all(|declared| declared.name != placement.spec.name) {
                let stable = StableAddresses::default();
                project.project.networks.push(NetworkSpec { joined: None, stable, ..placement.spec.clone() });
                project.project.networks.sort_by(|one, other| one.name.cmp(&other.name));
            }
            project.networks.push(placement);
        }
        let placed = placement_of(project, container, attached).ok_or(Underivable::Invalid("network"))?;
        addresses.push(Address { network_id: placed.id.clone(), ip: attached.ip });
    }
    Ok(addresses)
}

fn placement_of<'a>(
    project: &'a ProjectSnapshot,
    container: &Container<'_>,
    attached: &wire::Attachment,
) -> Option<&'a NetworkPlacement> {
    let mut local = project.networks.iter().filter(|network| network.host_id == container.host.id);
    local.find(|network| *network.engine_id() == attached.network_id)
}

fn placement(
    snapshot: &ProjectSnapshot,
    container: &Container<'_>,
    network: &Network,
    all: &[Container<'_>],
    pool: Subnet,
) -> Result<NetworkPlacement, Underivable> {
    let project = &snapshot.project;
    let subnet: Subnet = network.subnet.parse().map_err(|_| Underivable::Invalid("subnet"))?;
    let global_name = global_name(network, all);
    let own_name = (network.name.strip_prefix(&format!("muster-{}-", project.name)))
        .and_then(|rest| rest.strip_suffix(&format!("-{}", id_suffix(network.id.as_str()))))
        .filter(|_| network.project == project.name);
    // A shared network is listed once, for any one of its projects. The others join it.
    let joined =
        own_name.is_none().then(|| JoinedNetwork { id: network.id.clone(), name: network.name.clone() });
    let id = match joined {
        None => network.id.clone(),
        Some(_) => format!("{}-{}", network.id, id_suffix(project.id.as_str()))
            .parse()
            .map_err(|_| Underivable::Invalid("network"))?,
    };
    let prefix = format!("{}_", project.name);
    let unprefixed = global_name.as_deref().map(|name| name.strip_prefix(&prefix).unwrap_or(name));
    let name = own_name.or(unprefixed).unwrap_or(&network.name).to_owned();
    let spec = NetworkSpec {
        internal: network.egress != Egress::Allow,
        shared_name: global_name.filter(|global| *global != format!("{prefix}{name}")),
        external: false,
        subnet: (!pool.contains(subnet.base())).then(|| network.subnet.clone()),
        gateway: (network.gateway != subnet.gateway()).then_some(network.gateway),
        mtu: network.mtu,
        joined,
        stable: stable_addresses(container, network, all),
        name,
    };
    Ok(NetworkPlacement {
        id,
        project_id: project.id.clone(),
        host_id: container.host.id.clone(),
        spec,
        subnet,
    })
}

/// Each service has a DNS name that ends in the name under which its network is shared.
fn global_name(network: &Network, all: &[Container<'_>]) -> Option<String> {
    for container in all {
        let prefix = format!("{}.", container.spec.service);
        for attached in container.spec.networks.iter().filter(|attached| attached.network_id == network.id) {
            let qualified = records_of(container, attached).into_iter().filter(|record| record.forward_only);
            // An alias may begin with the service's name too.
            let suffixes = qualified.filter_map(|record| record.name.strip_prefix(&prefix));
            if let Some(suffix) = suffixes.min_by_key(|suffix| suffix.len()) {
                return Some(suffix.to_owned());
            }
        }
    }
    None
}

/// Clients keep these addresses for as long as they run.
fn stable_addresses(container: &Container<'_>, network: &Network, all: &[Container<'_>]) -> StableAddresses {
    let mut stable = StableAddresses::default();
    let listed = &container.state.dns.service_addresses;
    for address in listed.iter().filter(|address| address.network_id == network.id) {
        let mut of_service = all.iter().filter(|other| other.spec.service_id == address.service_id);
        let Some(behind) = of_service
            .find(|other| other.spec.networks.iter().any(|attached| address.replicas.contains(&attached.ip)))
        else {
            continue;
        };
        let slots = stable.services.entry(behind.spec.service.clone()).or_default();
        slots.insert(crate::stable::slot_of(behind.spec.number), address.ip);
        stable.since = Some(RunningTime(0));
    }
    stable
}

pub(super) fn has_stable_address(of_service: &[Container<'_>]) -> bool {
    of_service.iter().any(|container| {
        let listed = &container.state.dns.service_addresses;
        listed.iter().any(|address| address.service_id == container.spec.service_id)
    })
}

pub(super) fn attachments(
    project: &ProjectSnapshot,
    container: &Container<'_>,
    of_service: &[Container<'_>],
) -> Vec<Attachment> {
    let mut attachments = Vec::new();
    for attached in &container.spec.networks {
        let Some(placement) = placement_of(project, container, attached) else { continue };
        let network = placement.spec.name.clone();
        let aliases = aliases(project, &network, of_service);
        attachments.push(Attachment { network, aliases, ipv4_address: None });
    }
    attachments
}

/// Only the replicas that work have DNS records, so all are asked.
fn aliases(project: &ProjectSnapshot, network: &str, of_service: &[Container<'_>]) -> Vec<String> {
    let mut aliases = BTreeSet::new();
    for container in of_service {
        let service = &container.spec.service;
        let numbered = format!("{service}-{}", container.spec.number);
        for attached in &container.spec.networks {
            if placement_of(project, container, attached).is_none_or(|placed| placed.spec.name != network) {
                continue;
            }
            let records = records_of(container, attached).into_iter().filter(|record| !record.forward_only);
            let names = records.map(|record| &record.name);
            aliases.extend(names.filter(|name| *name != service && **name != numbered).cloned());
        }
    }
    aliases.into_iter().collect()
}

/// Whether the hosts' firewalls keep a project from their LAN.
pub fn is_closed_to_lan(containers: &[Container<'_>]) -> bool {
    for container in containers {
        for attached in &container.spec.networks {
            let sources = [
                AddressMatch::Network(attached.network_id.clone()),
                AddressMatch::Cidr(format!("{}/32", attached.ip)),
            ];
            let mut rules = container.state.firewall.iter();
            if rules.any(|rule| rule.action == Action::Reject && sources.contains(&rule.src)) {
                return true;
            }
        }
    }
    false
}

pub(super) fn ports(of_service: &[Container<'_>]) -> Vec<Port> {
    let mut ports = BTreeSet::new();
    for container in of_service {
        ports.extend(container.state.routes.iter().filter_map(|route| port(route, container.spec)));
    }
    ports.into_iter().collect()
}

fn port(route: &wire::Route, spec: &wire::ReplicaSpec) -> Option<Port> {
    let upstream = route.upstreams.iter().find(|upstream| upstream.replica_id == spec.replica_id)?;
    let protocol = match route.kind {
        RouteKind::Tcp => Protocol::Tcp,
        RouteKind::Udp => Protocol::Udp,
        RouteKind::Http | RouteKind::Unknown => return None,
    };
    let host = route.listen_port?;
    // A port that the server has confined to the host keeps the ID of one without an address.
    let unbound = route_id(spec.service_id.as_str(), host, protocol.as_str(), "");
    let host_ip = if unbound.as_ref() == Some(&route.id) { None } else { route.listen_ip };
    Some(Port { host, container: upstream.port, protocol, host_ip, names_all_addresses: false })
}
