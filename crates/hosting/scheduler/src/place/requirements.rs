//! Placement checks for host access, shared namespaces and fixed addresses.

use std::net::Ipv4Addr;

use hosting_model::hosting::{Host, ProjectSnapshot, Release, Subnet};
use hosting_model::service::{HostAccess, NetworkSpec, ServiceSpec};

use super::{NetworkConflict, Refusal, allows};
use crate::blocks::existing_network;
use crate::host_view::HostView;

/// Fails with the first requirement of a release that a host does not meet.
pub(super) fn check(snapshot: &ProjectSnapshot, release: &Release, view: &HostView) -> Result<(), Refusal> {
    let spec = &release.spec;
    check_host_access(spec, &view.host)?;
    check_namespaces(snapshot, spec, &view.host)?;
    for network in &spec.shared.networks {
        if let Err(reason) = check_network(snapshot, spec, network, view) {
            return Err(Refusal::Network { network: network.name.clone(), reason });
        }
    }
    Ok(())
}

/// Anything but a path that the host allows needs the consent of both the deployment and the host.
fn check_host_access(spec: &ServiceSpec, host: &Host) -> Result<(), Refusal> {
    let is_allowed_path =
        |need: &HostAccess| matches!(need, HostAccess::Path(path) if allows(&host.allowed_paths, path));
    let Some(need) = spec.needed_host_access().into_iter().find(|need| !is_allowed_path(need)) else {
        return Ok(());
    };
    if !spec.host_access
        && let HostAccess::Path(path) = need
    {
        return Err(Refusal::PathNotAllowed { path });
    }
    let is_permitted = host.facts.docker.as_ref().is_some_and(|docker| docker.host_access == Some(true));
    if is_permitted && spec.host_access { Ok(()) } else { Err(Refusal::NoHostAccess) }
}

fn check_namespaces(snapshot: &ProjectSnapshot, spec: &ServiceSpec, host: &Host) -> Result<(), Refusal> {
    for owner in spec.container.engine.joined_services().filter_map(|name| snapshot.service(name)) {
        let mut active = snapshot.replicas_of(&owner.id).filter(|replica| replica.is_active()).peekable();
        let is_placed = active.peek().is_some();
        if is_placed && !active.any(|replica| replica.host_id == host.id) {
            return Err(Refusal::PeerElsewhere { service: owner.name.clone() });
        }
    }
    Ok(())
}

fn check_network(
    snapshot: &ProjectSnapshot,
    spec: &ServiceSpec,
    network: &NetworkSpec,
    view: &HostView,
) -> Result<(), NetworkConflict> {
    let own = existing_network(snapshot, &view.host.id, &network.name).map(|placement| placement.subnet);
    let shared = view.subnets.shared.get(&network.global_name(&snapshot.project.name)).copied();
    if network.external && own.zip(shared).is_some_and(|(own, shared)| own != shared) {
        return Err(NetworkConflict::SeparateFromShared);
    }
    let mut subnet = own.or(shared);
    if let Some(requested) = network.fixed_subnet() {
        check_fixed_subnet(requested, subnet, view)?;
        subnet = Some(requested);
    }
    let attachment = spec.container.networks.iter().find(|attachment| attachment.network == network.name);
    let Some(ip) = attachment.and_then(|attachment| attachment.ipv4_address) else { return Ok(()) };
    let is_new_in_mesh = own.is_none() && !view.subnets.fleet.routed.is_empty();
    if is_new_in_mesh && let Some(other) = address_with_same_alias(snapshot, &network.name, ip) {
        return Err(NetworkConflict::AmbiguousAlias { ip, other });
    }
    if !subnet.is_some_and(|subnet| subnet.contains(ip)) {
        return Err(NetworkConflict::AddressOutsideSubnet { ip });
    }
    Ok(())
}

fn check_fixed_subnet(
    requested: Subnet,
    existing: Option<Subnet>,
    view: &HostView,
) -> Result<(), NetworkConflict> {
    match existing {
        Some(existing) if existing == requested => Ok(()),
        Some(existing) => Err(NetworkConflict::SubnetChanged { existing }),
        None => match view.subnets.conflict(requested) {
            Some(other) => Err(NetworkConflict::SubnetOverlaps { requested, other }),
            None => Ok(()),
        },
    }
}

/// Finds another fixed address with the same last byte, which is all that a mesh alias keeps.
fn address_with_same_alias(snapshot: &ProjectSnapshot, network: &str, ip: Ipv4Addr) -> Option<Ipv4Addr> {
    let releases = snapshot.services.iter().filter_map(|service| snapshot.desired(service).release);
    let attachments = releases.flat_map(|release| &release.spec.container.networks);
    let mut fixed = attachments
        .filter(|attachment| attachment.network == network)
        .filter_map(|attachment| attachment.ipv4_address);
    fixed.find(|other| *other != ip && other.octets()[3] == ip.octets()[3])
}
