//! Firewall and NAT rules for the mesh. WireGuard ties each source address to a peer, so the rules match on addresses.
//! The sending and the receiving host both check that a packet stays within its network.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::net::Ipv4Addr;

use host_proto::desired::{DesiredRun, DesiredState, ReplicaSpec};
use host_proto::mesh::{INTERFACE, Mesh};

use super::Subnet;
use super::ruleset::Zone;

/// The mesh chains by name; none for a host without peers.
pub(super) fn chains(state: &DesiredState, zones: &[Zone]) -> Vec<(&'static str, Vec<String>)> {
    let Some(mesh) = state.mesh.as_ref().filter(|it| !it.addresses.is_empty()) else { return Vec::new() };
    let replicas: Vec<_> = state.replicas.iter().filter(|it| it.desired != DesiredRun::Absent).collect();
    let hosts = set(mesh.addresses.values());
    let mut outbound = Vec::new();
    // A peer's ingress may reach any replica, as this host's may.
    let mut inbound =
        vec![format!("oifname \"{INTERFACE}\" drop"), format!("oifname \"mst*\" ip saddr {hosts} accept")];
    let mut snat = vec![hook("nat", "postrouting", 95)];
    for zone in zones {
        let remote = mesh.remote_subnets.get(&zone.id).into_iter().flatten();
        let remote: BTreeSet<Subnet> = remote.filter_map(|it| it.parse().ok()).collect();
        if remote.is_empty() {
            continue;
        }
        let remote = set(remote);
        inbound.push(format!("oifname \"{}\" ip saddr {remote} accept", zone.bridge));
        outbound.push(format!("ip saddr {} ip daddr {remote} accept", zone.subnet));
        let sources = translated_sources(mesh, &replicas, zone);
        if !sources.is_empty() {
            outbound.push(format!("ip saddr {} ip daddr {remote} accept", set(sources.keys())));
            snat.push(format!(
                "oifname \"{INTERFACE}\" ip daddr {remote} snat ip to ip saddr map {}",
                map(&sources)
            ));
        }
    }
    // No reject: the sender's state may be newer than ours, and its retransmission then succeeds.
    inbound.push("drop".to_owned());
    // The first NAT decision is final, so mapping an address to itself bypasses Docker's masquerading.
    snat.push(format!("oifname \"{INTERFACE}\" meta nfproto ipv4 snat ip to ip saddr"));
    // A replica on several networks would reply by its default route, which strict reverse-path filtering forbids.
    let multihomed: BTreeSet<_> = replicas
        .iter()
        .filter(|it| it.networks.len() > 1)
        .flat_map(|it| &it.networks)
        .map(|it| it.ip)
        .collect();
    if !multihomed.is_empty() {
        snat.push(format!("iifname \"{INTERFACE}\" ip daddr {} masquerade", set(multihomed)));
    }
    let mut dnat = vec![hook("nat", "prerouting", -106)];
    if !mesh.aliases.is_empty() {
        let locals = mesh.aliases.iter().map(|(local, alias)| (*alias, *local)).collect();
        dnat.push(format!("iifname \"{INTERFACE}\" dnat ip to ip daddr map {}", map(&locals)));
    }
    let mut local = vec![format!("ip saddr {hosts} icmp type echo-request accept")];
    // Hosts of the published format relay ACME challenges this way.
    local
        .extend(state.ingress.iter().map(|it| format!("ip saddr {hosts} tcp dport {} accept", it.http_port)));
    let clamp =
        |side| format!("{side} \"{INTERFACE}\" tcp flags & syn == syn tcp option maxseg size set rt mtu");
    // Other firewalls' forward chains run between these two, so the counters differ by what those drop.
    let counters = |priority| {
        let count = |side| format!("{side} \"{INTERFACE}\" ct state new counter");
        vec![hook("filter", "forward", priority), count("iifname"), count("oifname")]
    };
    vec![
        (super::MESH_ALLOWED, counters(-1)),
        (super::MESH_FORWARDED, counters(10_000)),
        ("to_mesh", outbound),
        ("from_mesh", inbound),
        ("host_mesh", local),
        ("mesh_dnat", dnat),
        ("mesh_snat", snat),
        ("mesh_mss", vec![hook("filter", "forward", -6), clamp("iifname"), clamp("oifname")]),
    ]
}

/// Maps source addresses to the ones that other hosts of the network use: aliased addresses, and a member's addresses
/// on its other networks, because it reaches remote subnets by its default route.
fn translated_sources(mesh: &Mesh, replicas: &[&ReplicaSpec], zone: &Zone) -> BTreeMap<Ipv4Addr, Ipv4Addr> {
    let mut sources = BTreeMap::new();
    for replica in replicas {
        let Some(member) = replica.networks.iter().find(|it| it.network_id == zone.id) else { continue };
        let mesh_ip = mesh.aliases.get(&member.ip).copied().unwrap_or(member.ip);
        sources.extend(replica.networks.iter().filter(|it| it.ip != mesh_ip).map(|it| (it.ip, mesh_ip)));
    }
    sources
}

pub(super) fn hook(kind: &str, name: &str, priority: i32) -> String {
    format!("type {kind} hook {name} priority {priority}; policy accept;")
}

pub(super) fn set(items: impl IntoIterator<Item = impl Display>) -> String {
    format!("{{ {} }}", items.into_iter().map(|it| it.to_string()).collect::<Vec<_>>().join(", "))
}

pub(super) fn map(pairs: &BTreeMap<Ipv4Addr, Ipv4Addr>) -> String {
    set(pairs.iter().map(|(from, to)| format!("{from} : {to}")))
}
