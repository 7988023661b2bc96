//! NAT for addresses on a container's own bridge: the gateway's DNS port and stable service addresses.

use std::collections::BTreeMap;

use host_proto::desired::{DesiredState, ServiceAddress};

use super::mesh::{hook, map, set};
use super::ruleset::{REJECT, Zone};

/// Returns the state's service addresses, except those that a container uses.
pub fn service_addresses(state: &DesiredState) -> impl Iterator<Item = &ServiceAddress> {
    let taken: std::collections::BTreeSet<_> =
        state.replicas.iter().flat_map(|it| &it.networks).map(|it| it.ip).collect();
    state.dns.service_addresses.iter().filter(move |it| !taken.contains(&it.ip))
}

/// The chains by name; none if there is nothing to translate.
pub(super) fn chains(state: &DesiredState, zones: &[Zone]) -> Vec<(&'static str, Vec<String>)> {
    let (mut dnat, mut snat, mut all) = (Vec::new(), Vec::new(), Vec::new());
    for zone in zones {
        let (from, to) = (format!("iifname \"{}\"", zone.bridge), format!("oifname \"{}\"", zone.bridge));
        if zone.internal_dns && zone.dns_port != 53 {
            let (gateway, port) = (zone.gateway, zone.dns_port);
            dnat.extend(
                ["udp", "tcp"]
                    .map(|it| format!("{from} ip daddr {gateway} {it} dport 53 dnat ip to {gateway}:{port}")),
            );
        }
        let local: Vec<_> = service_addresses(state)
            .filter(|it| it.network_id == zone.id && zone.subnet.contains(it.ip) && it.ip != zone.gateway)
            .collect();
        if local.is_empty() {
            continue;
        }
        for ServiceAddress { ip, backends, .. } in &local {
            let backend_map = set(backends.iter().enumerate().map(|(index, it)| format!("{index} : {it}")));
            dnat.extend(match backends.as_slice() {
                [] => None,
                [one] => Some(format!("{from} ip daddr {ip} dnat ip to {one}")),
                many => Some(format!(
                    "{from} ip daddr {ip} dnat ip to numgen inc mod {} map {backend_map}",
                    many.len()
                )),
            });
        }
        // A reply within the bridge would bypass the host. The client appears under its own stable address, which is
        // also what its name resolves to, or else as the gateway.
        let translated = format!("{to} ct original ip daddr {}", set(local.iter().map(|it| it.ip)));
        let sources: BTreeMap<_, _> =
            local.iter().flat_map(|it| it.replicas.iter().map(|replica| (*replica, it.ip))).collect();
        if !sources.is_empty() {
            snat.push(format!("{translated} snat ip to ip saddr map {}", map(&sources)));
        }
        snat.push(format!("{translated} snat ip to {}", zone.gateway));
        all.extend(local.iter().map(|it| it.ip));
    }
    let mut chains = Vec::new();
    if !dnat.is_empty() {
        chains.push(("service_dnat", [vec![hook("nat", "prerouting", -107)], dnat].concat()));
    }
    if !all.is_empty() {
        chains.push(("service_snat", [vec![hook("nat", "postrouting", 94)], snat].concat()));
        // The host has these addresses only to answer ARP. Without a backend, they must not lead to its own ports.
        let closed = format!("ip daddr {} {REJECT}", set(all));
        chains.push(("service_closed", vec![hook("filter", "input", -6), closed]));
    }
    chains
}
