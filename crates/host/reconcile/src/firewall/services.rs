//! NAT for addresses on a container's own bridge: the gateway's DNS port and stable service addresses.

use std::collections::BTreeMap;

use host_proto::desired::{DesiredState, ServiceAddress};

use super::mesh::{hook, map, set};
use super::ruleset::{REJECT, Zone};

/// Returns the state's service addresses, except those that a container uses.
pub fn service_addresses(state: &DesiredState) -> impl Iterator<Item = &ServiceAddress> {
    let container_ips: std::collections::BTreeSet<_> =
        state.replicas.iter().flat_map(|it| &it.networks).map(|it| it.ip).collect();
    state.dns.service_addresses.iter().filter(move |it| !container_ips.contains(&it.ip))
}

/// Returns the NAT chains by name, or none if there is nothing to translate.
pub(super) fn chains(state: &DesiredState, zones: &[Zone]) -> Vec<(&'static str, Vec<String>)> {
    let (mut dnat, mut snat, mut service_ips) = (Vec::new(), Vec::new(), Vec::new());
    for zone in zones {
        let (input_match, output_match) =
            (format!("iifname \"{}\"", zone.bridge), format!("oifname \"{}\"", zone.bridge));
        if zone.internal_dns && zone.dns_port != 53 {
            let (gateway, port) = (zone.gateway, zone.dns_port);
            dnat.extend(["udp", "tcp"].map(|it| {
                format!("{input_match} ip daddr {gateway} {it} dport 53 dnat ip to {gateway}:{port}")
            }));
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
                [one] => Some(format!("{input_match} ip daddr {ip} dnat ip to {one}")),
                many => Some(format!(
                    "{input_match} ip daddr {ip} dnat ip to numgen inc mod {} map {backend_map}",
                    many.len()
                )),
            });
        }
        // A reply within the bridge would bypass the host. The client appears under its own stable address, which is
        // also what its name resolves to, or else as the gateway.
        let translated = format!("{output_match} ct original ip daddr {}", set(local.iter().map(|it| it.ip)));
        let sources: BTreeMap<_, _> =
            local.iter().flat_map(|it| it.replicas.iter().map(|replica| (*replica, it.ip))).collect();
        if !sources.is_empty() {
            snat.push(format!("{translated} snat ip to ip saddr map {}", map(&sources)));
        }
        snat.push(format!("{translated} snat ip to {}", zone.gateway));
        service_ips.extend(local.iter().map(|it| it.ip));
    }
    let mut chains = Vec::new();
    if !dnat.is_empty() {
        chains.push(("service_dnat", [vec![hook("nat", "prerouting", -107)], dnat].concat()));
    }
    if !service_ips.is_empty() {
        chains.push(("service_snat", [vec![hook("nat", "postrouting", 94)], snat].concat()));
        // The host has these addresses only to answer ARP. Without a backend, they must not lead to its own ports.
        let reject_rule = format!("ip daddr {} {REJECT}", set(service_ips));
        chains.push(("service_closed", vec![hook("filter", "input", -6), reject_rule]));
    }
    chains
}
