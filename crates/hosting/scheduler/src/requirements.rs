//! Placement checks for host access, agent capabilities, shared namespaces and fixed addresses.

use hosting_model::hosting::{ProjectSnapshot, Release};
use hosting_model::service::{HostAccess, MountSource, NetworkSpec, ServiceSpec};

use crate::blocks::existing_network;
use crate::host_view::HostView;
use crate::place::{Refusal, allows};

/// The first requirement of a release that a host does not meet.
pub(crate) fn unmet(snapshot: &ProjectSnapshot, release: &Release, view: &HostView) -> Option<Refusal> {
    let spec = &release.spec;
    let allows_host_access = view.host.facts.docker.as_ref().and_then(|it| it.host_access);
    let lacks_ingress = !spec.domains.is_empty() && !view.host.facts.ingress;
    let lacks_wait_for_server = spec.container.wait_for_server && !view.host.facts.wait_for_server;
    let lacks_telemetry = spec.container.telemetry.is_some() && !view.host.facts.telemetry;
    if lacks_ingress
        || lacks_wait_for_server
        || lacks_telemetry
        || (allows_host_access.is_none() && needs_newer_agent(spec, view))
    {
        return Some(Refusal::AgentOutdated);
    }
    let mut needs = spec.needed_host_access();
    needs.retain(|it| !matches!(it, HostAccess::Path(path) if allows(&view.host.allowed_paths, path)));
    match needs.first() {
        Some(HostAccess::Path(path)) if !spec.host_access => {
            return Some(Refusal::PathNotAllowed { path: path.clone() });
        }
        Some(_) if allows_host_access.is_none() => return Some(Refusal::AgentOutdated),
        Some(_) if !spec.host_access || allows_host_access == Some(false) => {
            return Some(Refusal::NoHostAccess);
        }
        _ => {}
    }
    for service in spec.container.engine.joined_services().filter_map(|name| snapshot.service(name)) {
        let hosts: Vec<_> =
            snapshot.replicas_of(&service.id).filter(|it| it.is_active()).map(|it| &it.host_id).collect();
        if !hosts.is_empty() && !hosts.contains(&&view.host.id) {
            return Some(Refusal::PeerElsewhere { service: service.name.clone() });
        }
    }
    spec.shared.networks.iter().find_map(|network| {
        let reason = network_conflict(snapshot, spec, network, view)?;
        Some(Refusal::Network { network: network.name.clone(), reason })
    })
}

/// An agent without overrides and mount options would run this with the wrong data or network.
fn needs_newer_agent(spec: &ServiceSpec, view: &HostView) -> bool {
    use host_proto::desired::VolumeOrigin::External;
    let container = &spec.container;
    let unlisted = |source: &MountSource| matches!(source, MountSource::HostPath { path, .. } if path.starts_with("/etc/") && !allows(&view.host.allowed_paths, path));
    container.engine.network_mode().is_some()
        || container.engine.joined_services().next().is_some()
        || container.engine.config.contains_key("Volumes")
        || container
            .mounts
            .iter()
            .any(|it| it.subpath.is_some() || (unlisted(&it.source) && spec.needed_host_access().is_empty()))
        || spec.shared.volumes.iter().any(|it| matches!(it.engine_name, Some((External, _))))
}

fn network_conflict(
    snapshot: &ProjectSnapshot,
    spec: &ServiceSpec,
    network: &NetworkSpec,
    view: &HostView,
) -> Option<String> {
    const RENAME: &str = "a network cannot change in place, so give it another key under networks:";
    let own = existing_network(snapshot, &view.host.id, &network.name).map(|it| it.subnet);
    let shared = view.subnets.shared.get(&network.global_name(&snapshot.project.name)).copied();
    if network.external && own.zip(shared).is_some_and(|(own, shared)| own != shared) {
        return Some(format!("it already exists separately from the shared network of that name; {RENAME}"));
    }
    let subnet = match (own.or(shared), network.fixed_subnet()) {
        (Some(existing), Some(fixed)) if existing != fixed => {
            return Some(format!("it has subnet {existing}; {RENAME}"));
        }
        (None, Some(fixed)) => match view.subnets.conflict(fixed) {
            Some(other) => {
                return Some(format!("subnet {fixed} overlaps with {other}; choose another subnet"));
            }
            None => Some(fixed),
        },
        (existing, _) => existing,
    };
    let ip = spec.container.networks.iter().find(|it| it.network == network.name)?.ipv4_address?;
    // A mesh alias keeps only the last byte of an address.
    let others = snapshot
        .services
        .iter()
        .filter_map(|it| snapshot.desired(it).release)
        .flat_map(|it| &it.spec.container.networks);
    let mut others = others.filter(|it| it.network == network.name).filter_map(|it| it.ipv4_address);
    if own.is_none()
        && !view.subnets.fleet.routed.is_empty()
        && let Some(other) = others.find(|it| *it != ip && it.octets()[3] == ip.octets()[3])
    {
        return Some(format!("other hosts cannot tell {ip} from {other}; give them different last bytes"));
    }
    let fits = subnet.is_some_and(|it| it.contains(ip));
    (!fits).then(|| {
        format!("{ip} is outside its subnet; set one under ipam: in the project that creates the network")
    })
}
