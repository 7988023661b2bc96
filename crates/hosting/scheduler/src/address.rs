//! Address allocation: a subnet for each network on a host, and an address in it for each replica. Addresses are reused
//! as late as possible, so that a cached DNS answer does not lead to another service.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use hosting_model::hosting::Subnet;

/// Prefix length of one network's subnet on one host.
pub const NETWORK_PREFIX: u8 = 24;

/// Returns the next free subnet in a range, skipping Muster's subnets and those that the host uses otherwise.
pub fn free_subnet(range: Subnet, used: &[Subnet], after: Option<Subnet>) -> Option<Subnet> {
    let size = Subnet::containing(range.base(), NETWORK_PREFIX).size();
    let count = range.size().checked_div(size)?;
    let start = match after {
        Some(last) if range.contains(last.base()) => u64::from(last.first() - range.first()) / size + 1,
        _ => 0,
    };
    for index in (start..count).chain(0..start.min(count)) {
        let Ok(base) = u32::try_from(u64::from(range.first()) + index * size) else { continue };
        let subnet = Subnet::containing(base.into(), NETWORK_PREFIX);
        if !used.iter().any(|other| other.overlaps(subnet)) {
            return Some(subnet);
        }
    }
    None
}

/// Returns the next free address in a subnet after the last one allocated. It skips the network address, the bridge
/// (second) and the broadcast address. The last quarter is reserved for foreign containers that the engine attaches
/// (`Subnet::dynamic_range`), and is used only when nothing else is left.
pub fn free_ip(subnet: Subnet, used: &BTreeSet<Ipv4Addr>, after: Option<Ipv4Addr>) -> Option<Ipv4Addr> {
    let first = u64::from(subnet.first()) + 2;
    let count = subnet.size().checked_sub(3)?;
    let managed = subnet
        .dynamic_range()
        .map_or(count, |engine_range| u64::from(engine_range.first()).saturating_sub(first));
    next_ip(first, managed, used, after).or_else(|| next_ip(first, count, used, after))
}

/// [`free_ip`], preferring an address whose last byte is unique in the subnet, because a mesh alias keeps only that.
pub fn free_aliasable_ip(
    subnet: Subnet,
    used: &BTreeSet<Ipv4Addr>,
    after: Option<Ipv4Addr>,
) -> Option<Ipv4Addr> {
    let taken: BTreeSet<u8> =
        used.iter().filter(|ip| subnet.contains(**ip)).map(|ip| ip.octets()[3]).collect();
    let first = free_ip(subnet, used, after);
    let mut candidates = std::iter::successors(first, |ip| free_ip(subnet, used, Some(*ip))).take(512);
    candidates.find(|ip| !taken.contains(&ip.octets()[3])).or(first)
}

/// Returns the next free address among `count` addresses starting at `first`.
fn next_ip(first: u64, count: u64, used: &BTreeSet<Ipv4Addr>, after: Option<Ipv4Addr>) -> Option<Ipv4Addr> {
    let start = after
        .and_then(|ip| u64::from(u32::from(ip)).checked_sub(first).filter(|index| *index < count))
        .map_or(0, |index| index + 1);
    (0..count).find_map(|offset| {
        let ip = Ipv4Addr::from(u32::try_from(first + (start + offset) % count).ok()?);
        (!used.contains(&ip)).then_some(ip)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allocates_subnets_in_order_and_skips_used_ones() {
        let range: Subnet = "10.208.0.0/22".parse().unwrap();
        let mut used: Vec<Subnet> = vec!["10.208.1.0/25".parse().unwrap()];
        let mut allocated = Vec::new();
        while let Some(next) = free_subnet(range, &used, allocated.last().copied()) {
            used.push(next);
            allocated.push(next);
        }
        let texts: Vec<String> = allocated.iter().map(Subnet::to_string).collect();
        assert_eq!(texts, ["10.208.0.0/24", "10.208.2.0/24", "10.208.3.0/24"]);
    }

    #[test]
    fn reuses_an_address_only_after_all_others() {
        let subnet: Subnet = "10.208.0.0/29".parse().unwrap();
        let used = BTreeSet::new();
        let mut last = None;
        let mut allocated = Vec::new();
        for _ in 0..6 {
            last = free_ip(subnet, &used, last);
            allocated.push(last.unwrap().octets()[3]);
        }
        assert_eq!(allocated, [2, 3, 4, 5, 2, 3]);
        // The engine's quarter is used when nothing else is free.
        let most: BTreeSet<Ipv4Addr> = (2..6).map(|last| Ipv4Addr::new(10, 208, 0, last)).collect();
        assert_eq!(free_ip(subnet, &most, last), Some(Ipv4Addr::new(10, 208, 0, 6)));
        let full: BTreeSet<Ipv4Addr> = (2..7).map(|last| Ipv4Addr::new(10, 208, 0, last)).collect();
        assert_eq!(free_ip(subnet, &full, None), None);
        // This is the same range that the agent passes to the engine.
        let network: Subnet = "10.208.4.0/24".parse().unwrap();
        assert_eq!(
            network.dynamic_range().map(|range| range.to_string()).as_deref(),
            Some("10.208.4.192/26")
        );
    }
}
