//! Renders each explicit firewall rule as one nftables line. Only validated values are included, and the free-text
//! comment is stripped of characters that could end the string.

use std::fmt::Write as _;

use host_proto::desired::{Action, AddressMatch, Chain, FirewallRule, PortRange, Protocol};

use super::Cidr;
use super::ruleset::{Chains, REJECT, Zone};

/// Maximum comment length in bytes. nftables allows 128, including the terminator.
const MAX_COMMENT: usize = 120;

/// Adds a rule to its chain, or returns why it is unsupported.
pub(super) fn add(rule: &FirewallRule, zones: &[Zone], chains: &mut Chains) -> Result<(), String> {
    let host = rule.chain == Chain::HostIn;
    let chain = match rule.chain {
        Chain::NetIn => &mut chains.net_in,
        Chain::NetOut => &mut chains.net_out,
        Chain::HostIn => &mut chains.host_in,
        Chain::MeshIn => return Err("explicit mesh rules are not supported".to_owned()),
        Chain::Unknown => return Err("this version does not support the rule's chain".to_owned()),
    };
    let src = Endpoint::resolve(&rule.src, zones)?;
    let dst = Endpoint::resolve(&rule.dst, zones)?;
    if let (Some(src), Some(dst)) = (src.is_v4(), dst.is_v4())
        && src != dst
    {
        return Err("the rule mixes IPv4 and IPv6".to_owned());
    }
    let mut line = String::new();
    src.write(Side::Source, &mut line);
    dst.write(if host { Side::HostAddress } else { Side::Destination }, &mut line);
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
    Block(Cidr),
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
    fn resolve(target: &AddressMatch, zones: &'a [Zone]) -> Result<Self, String> {
        Ok(match target {
            AddressMatch::Any => Self::Any,
            AddressMatch::Cidr(text) => {
                Self::Block(text.parse().map_err(|bad: super::InvalidCidr| bad.to_string())?)
            }
            AddressMatch::Network(id) => Self::Zone(
                zones
                    .iter()
                    .find(|zone| zone.id == *id)
                    .ok_or_else(|| format!("network {id} not found on this host"))?,
            ),
        })
    }

    fn is_v4(&self) -> Option<bool> {
        match self {
            Self::Any => None,
            Self::Block(block) => Some(matches!(block, Cidr::V4(_))),
            Self::Zone(_) => Some(true),
        }
    }

    fn write(&self, side: Side, line: &mut String) {
        let (interface, address) = match side {
            Side::Source => ("iifname", "saddr"),
            Side::Destination => ("oifname", "daddr"),
            Side::HostAddress => ("", "daddr"),
        };
        let _ = match self {
            Self::Any => Ok(()),
            Self::Block(block @ Cidr::V4(_)) => write!(line, "ip {address} {block} "),
            Self::Block(block @ Cidr::V6 { .. }) => write!(line, "ip6 {address} {block} "),
            Self::Zone(zone) if interface.is_empty() => write!(line, "ip daddr {} ", zone.gateway),
            Self::Zone(zone) => write!(line, "{interface} \"{}\" ip {address} {} ", zone.bridge, zone.subnet),
        };
    }
}

fn port_match(proto: Option<Protocol>, ports: &[PortRange]) -> Result<String, String> {
    let protocol = proto.map(|proto| match proto {
        Protocol::Tcp => "tcp",
        Protocol::Udp => "udp",
    });
    if ports.is_empty() {
        return Ok(protocol.map(|protocol| format!("meta l4proto {protocol} ")).unwrap_or_default());
    }
    if let Some(bad) = ports.iter().find(|range| range.first > range.last) {
        return Err(format!("invalid port range {}-{}", bad.first, bad.last));
    }
    let set = merge_ranges(ports)
        .iter()
        .map(|(first, last)| format_range(*first, *last))
        .collect::<Vec<_>>()
        .join(", ");
    Ok(match protocol {
        Some(protocol) => format!("{protocol} dport {{ {set} }} "),
        None => format!("meta l4proto {{ tcp, udp }} th dport {{ {set} }} "),
    })
}

fn format_range(first: u16, last: u16) -> String {
    if first == last { first.to_string() } else { format!("{first}-{last}") }
}

/// Merges adjacent and overlapping ranges, because nft rejects a set with overlaps.
fn merge_ranges(ports: &[PortRange]) -> Vec<(u16, u16)> {
    let mut ranges: Vec<_> = ports.iter().map(|range| (range.first, range.last)).collect();
    ranges.sort_unstable();
    let mut merged: Vec<(u16, u16)> = Vec::new();
    for (first, last) in ranges {
        match merged.last_mut() {
            Some(previous) if first <= previous.1.saturating_add(1) => previous.1 = previous.1.max(last),
            _ => merged.push((first, last)),
        }
    }
    merged
}

fn sanitize_comment(text: &str) -> String {
    let is_safe = |c: char| c.is_ascii_alphanumeric() || " -_.,:;/()+=@#".contains(c);
    text.trim().chars().map(|c| if is_safe(c) { c } else { '_' }).take(MAX_COMMENT).collect()
}
