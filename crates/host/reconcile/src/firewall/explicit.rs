//! Renders each explicit firewall rule as one nftables line. Only validated values are included, and the free-text
//! comment is stripped of characters that could end the string.

use std::fmt::Write as _;

use host_proto::desired::{Action, AddressMatch, Chain, FirewallRule, PortRange, Protocol};
use ipnet::IpNet;

use super::refusal::Refusal;
use super::ruleset::{Chains, REJECT, Zone};

/// Maximum comment length in bytes. nftables allows 128, including the terminator.
const MAX_COMMENT: usize = 120;

/// Adds a rule to its chain, or returns why it is unsupported.
pub(super) fn add(rule: &FirewallRule, zones: &[Zone], chains: &mut Chains) -> Result<(), Refusal> {
    let chain = match rule.chain {
        Chain::NetIn => &mut chains.net_in,
        Chain::NetOut => &mut chains.net_out,
        Chain::HostIn => &mut chains.host_in,
        Chain::MeshIn => return Err(Refusal::MeshRule),
        Chain::Unknown => return Err(Refusal::UnknownChain),
    };
    let src = Endpoint::resolve(&rule.src, zones)?;
    let dst = Endpoint::resolve(&rule.dst, zones)?;
    if let (Some(src), Some(dst)) = (src.is_v4(), dst.is_v4())
        && src != dst
    {
        return Err(Refusal::MixedFamilies);
    }
    let mut line = String::new();
    src.write(Side::Source, &mut line);
    dst.write(if rule.chain == Chain::HostIn { Side::HostAddress } else { Side::Destination }, &mut line);
    line.push_str(&port_match(rule.proto, &rule.ports)?);
    line.push_str(match rule.action {
        Action::Accept => "accept",
        Action::Reject | Action::Unknown => REJECT,
    });
    let comment = sanitize_comment(&format!("{} {}", rule.id, rule.comment));
    let _ = write!(line, " comment \"{comment}\"");
    chain.push(line);
    Ok(())
}

enum Endpoint<'a> {
    Any,
    Block(IpNet),
    Zone(&'a Zone),
}

#[derive(Clone, Copy)]
enum Side {
    Source,
    Destination,
    /// The destination is the host, so a network means its gateway address.
    HostAddress,
}

impl<'a> Endpoint<'a> {
    fn resolve(target: &AddressMatch, zones: &'a [Zone]) -> Result<Self, Refusal> {
        match target {
            AddressMatch::Any => Ok(Self::Any),
            AddressMatch::Cidr(text) => Ok(Self::Block(host_proto::cidr::parse(text)?)),
            AddressMatch::Network(id) => match zones.iter().find(|zone| zone.id == *id) {
                Some(zone) => Ok(Self::Zone(zone)),
                None => Err(Refusal::UnknownNetwork(id.clone())),
            },
        }
    }

    fn is_v4(&self) -> Option<bool> {
        match self {
            Self::Any => None,
            Self::Block(block) => Some(matches!(block, IpNet::V4(_))),
            Self::Zone(_) => Some(true),
        }
    }

    fn write(&self, side: Side, line: &mut String) {
        let address = match side {
            Side::Source => "saddr",
            Side::Destination | Side::HostAddress => "daddr",
        };
        let _ = match self {
            Self::Any => Ok(()),
            Self::Block(block @ IpNet::V4(_)) => write!(line, "ip {address} {block} "),
            Self::Block(block @ IpNet::V6(_)) => write!(line, "ip6 {address} {block} "),
            Self::Zone(Zone { bridge, subnet, gateway, .. }) => match side {
                Side::Source => write!(line, "iifname \"{bridge}\" ip saddr {subnet} "),
                Side::Destination => write!(line, "oifname \"{bridge}\" ip daddr {subnet} "),
                Side::HostAddress => write!(line, "ip daddr {gateway} "),
            },
        };
    }
}

fn port_match(proto: Option<Protocol>, ports: &[PortRange]) -> Result<String, Refusal> {
    let protocol = proto.map(|proto| match proto {
        Protocol::Tcp => "tcp",
        Protocol::Udp => "udp",
    });
    if ports.is_empty() {
        return Ok(protocol.map(|protocol| format!("meta l4proto {protocol} ")).unwrap_or_default());
    }
    if let Some(bad) = ports.iter().find(|range| range.first > range.last) {
        return Err(Refusal::InvalidPortRange { first: bad.first, last: bad.last });
    }
    let set = merge_ranges(ports).iter().map(format_range).collect::<Vec<_>>().join(", ");
    Ok(match protocol {
        Some(protocol) => format!("{protocol} dport {{ {set} }} "),
        None => format!("meta l4proto {{ tcp, udp }} th dport {{ {set} }} "),
    })
}

fn format_range(range: &PortRange) -> String {
    let PortRange { first, last } = range;
    if first == last { first.to_string() } else { format!("{first}-{last}") }
}

/// Merges adjacent and overlapping ranges, because nft rejects a set with overlaps.
fn merge_ranges(ports: &[PortRange]) -> Vec<PortRange> {
    let mut ranges = ports.to_vec();
    ranges.sort_unstable_by_key(|range| range.first);
    let mut merged: Vec<PortRange> = Vec::new();
    for range in ranges {
        match merged.last_mut() {
            Some(previous) if range.first <= previous.last.saturating_add(1) => {
                previous.last = previous.last.max(range.last);
            }
            _ => merged.push(range),
        }
    }
    merged
}

fn sanitize_comment(text: &str) -> String {
    let is_safe = |c: char| c.is_ascii_alphanumeric() || " -_.,:;/()+=@#".contains(c);
    text.trim().chars().map(|c| if is_safe(c) { c } else { '_' }).take(MAX_COMMENT).collect()
}
