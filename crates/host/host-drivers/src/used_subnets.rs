//! Finds the IPv4 blocks in use on a machine outside Muster's networks, which those networks must avoid. IPv6 is
//! ignored, because managed networks do not use it.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read as _;

use host_proto::limits::MAX_USED_SUBNETS;
use host_proto::message::{SubnetUser, UsedSubnet};
use ipnet::Ipv4Net;
use nix::ifaddrs::getifaddrs;
use nix::sys::socket::SockaddrStorage;
use procfs_core::FromBufRead as _;
use procfs_core::net::RouteEntries;
use reconcile::firewall::BRIDGE_PREFIX;

/// The kernel's routes.
const ROUTES: &str = "/proc/net/route";
/// Maximum bytes read from the route table. A router can have hundreds of thousands of routes.
const MAX_ROUTE_BYTES: u64 = 1 << 20;
/// Maximum length of a reported name, in bytes.
const MAX_NAME_BYTES: usize = 64;

/// Returns all blocks in use: the given engine networks, interface addresses and routes.
pub(crate) fn all(networks: Vec<(String, String)>) -> Vec<UsedSubnet> {
    let networks = networks
        .into_iter()
        .filter_map(|(block, name)| used_subnet(SubnetUser::Network, block.parse().ok()?, &name));
    dedup_and_truncate(networks.chain(host_subnets()))
}

/// Returns the blocks of interfaces and routes, without querying the engine.
pub fn from_interfaces_and_routes() -> Vec<UsedSubnet> {
    dedup_and_truncate(host_subnets())
}

fn host_subnets() -> impl Iterator<Item = UsedSubnet> {
    let mut routes = String::new();
    if let Ok(file) = File::open(ROUTES) {
        // A partial read is acceptable.
        let _ = file.take(MAX_ROUTE_BYTES).read_to_string(&mut routes);
    }
    interfaces().into_iter().chain(parse_routes(&routes))
}

fn interfaces() -> Vec<UsedSubnet> {
    let Ok(found) = getifaddrs() else { return Vec::new() };
    let v4 = |address: &SockaddrStorage| address.as_sockaddr_in().map(|at| at.ip());
    found
        .filter_map(|interface| {
            let (address, mask) = (v4(interface.address.as_ref()?)?, v4(interface.netmask.as_ref()?)?);
            used_subnet(
                SubnetUser::Interface,
                Ipv4Net::with_netmask(address, mask).ok()?,
                &interface.interface_name,
            )
        })
        .collect()
}

/// Parses each row alone, because the last one may be cut off.
fn parse_routes(table: &str) -> Vec<UsedSubnet> {
    let parse_row = |row: &str| {
        // The parser skips the first line, as a table's header.
        let route = RouteEntries::from_buf_read(format!("\n{row}").as_bytes()).ok()?.0.pop()?;
        if route.metrics == crate::mesh::BLACKHOLE_METRIC {
            return None;
        }
        used_subnet(
            SubnetUser::Route,
            Ipv4Net::with_netmask(route.destination, route.mask).ok()?,
            &route.iface,
        )
    };
    table.lines().skip(1).filter_map(parse_row).collect()
}

/// Builds a report entry. The default route, loopback and managed bridges are skipped.
fn used_subnet(by: SubnetUser, block: Ipv4Net, name: &str) -> Option<UsedSubnet> {
    let is_managed = by != SubnetUser::Network && name.starts_with(BRIDGE_PREFIX);
    if block.prefix_len() == 0 || block.network().is_loopback() || is_managed {
        return None;
    }
    let name = name[..name.floor_char_boundary(MAX_NAME_BYTES)].to_owned();
    Some(UsedSubnet { by, block: block.trunc().to_string(), name })
}

/// Deduplicates blocks, preferring networks over interfaces over routes, and truncates to the protocol limit in a
/// stable order.
fn dedup_and_truncate(blocks: impl Iterator<Item = UsedSubnet>) -> Vec<UsedSubnet> {
    let sorted: BTreeSet<UsedSubnet> = blocks.collect();
    let mut known = BTreeSet::new();
    let first = sorted.into_iter().filter(|it| known.insert(it.block.clone()));
    first.take(MAX_USED_SUBNETS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(blocks: &[UsedSubnet]) -> Vec<String> {
        blocks.iter().map(|it| format!("{:?} {} {}", it.by, it.block, it.name)).collect()
    }

    #[test]
    fn reports_routes_except_the_default_and_managed_bridges() {
        let table = "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n\
            eth0\t00000000\tFE0012C6\t0003\t0\t0\t0\t00000000\t0\t0\t0\n\
            tun0\t0000D00A\t0100080A\t0003\t0\t0\t0\t0000FCFF\t0\t0\t0\n\
            mst0123456789\t0001D00A\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0\n\
            short\t0001\n";
        assert_eq!(texts(&parse_routes(table)), ["Route 10.208.0.0/14 tun0"]);
    }

    #[test]
    fn duplicate_block_is_reported_once_with_the_highest_priority() {
        let networks =
            [("10.208.3.0/24", "corp"), ("fd00::/64", "six"), ("172.17.0.1/16", "bridge"), ("x", "y")];
        let networks = networks.map(|(block, name)| (block.parse().ok(), name));
        let networks =
            networks.into_iter().filter_map(|(block, name)| used_subnet(SubnetUser::Network, block?, name));
        let bridge = used_subnet(SubnetUser::Interface, "172.17.0.1/16".parse().unwrap(), "docker0");
        let route = used_subnet(SubnetUser::Route, "172.17.0.0/16".parse().unwrap(), "docker0");
        let reported = dedup_and_truncate(route.into_iter().chain(bridge).chain(networks));
        assert_eq!(texts(&reported), ["Network 10.208.3.0/24 corp", "Network 172.17.0.0/16 bridge"]);
    }

    #[test]
    fn report_is_truncated_with_networks_first() {
        let routes = (0..2_000_u32).filter_map(|it| {
            used_subnet(SubnetUser::Route, Ipv4Net::new_assert((it << 12).into(), 20), "eth0")
        });
        let network =
            used_subnet(SubnetUser::Network, "192.168.0.0/20".parse().unwrap(), &"n".repeat(100)).unwrap();
        let reported = dedup_and_truncate(routes.chain([network.clone()]));
        assert_eq!(
            (reported.len(), &reported[0], reported[0].name.len()),
            (MAX_USED_SUBNETS, &network, MAX_NAME_BYTES)
        );
    }

    #[test]
    fn loopback_is_not_reported() {
        assert!(
            from_interfaces_and_routes().iter().all(|it| !it.block.starts_with("127.")),
            "{:?}",
            from_interfaces_and_routes()
        );
    }
}
