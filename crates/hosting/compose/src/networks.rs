//! Service network attachments, top-level networks and `extra_hosts`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

pub(super) use hosting_model::service::DEFAULT_NETWORK as DEFAULT;
use hosting_model::service::{Attachment, ContainerSpec, ExtraHost, HostAddress, NetworkSpec};
use ipnet::Ipv4Net;

use super::problem::Problems;
use super::service::{Draft, Use, UseKind, check_name, unsupported};
use super::walk::{Cursor, quoted};
use super::{files, keys};

/// Maximum number of networks per service.
const MAX_NETWORKS: usize = 64;

/// Attaches a service to its networks, or to the default network if it sets neither `networks` nor `network_mode`.
pub(super) fn attach(name: &str, service: &Cursor, draft: &mut Draft, problems: &mut Problems<'_>) {
    let list = service.get("networks").filter(|cursor| !cursor.node.is_null_or_empty());
    let named: BTreeMap<String, Cursor> = match (&list, draft.container.engine.network_mode()) {
        (Some(cursor), Some(_)) => {
            return problems.error(cursor, "conflicts with network_mode; keep one of them");
        }
        (None, Some(_)) => return,
        (None, None) => [(DEFAULT.to_owned(), service.clone())].into(),
        (Some(cursor), None) if cursor.is_list() => {
            cursor.items(problems).into_iter().filter_map(|item| Some((item.text(problems)?, item))).collect()
        }
        (Some(cursor), None) => cursor.entries(problems).into_iter().collect(),
    };
    if named.len() > MAX_NETWORKS {
        return problems.error(service, format!("a service is on at most {MAX_NETWORKS} networks"));
    }
    for (network, cursor) in named {
        let mut attachment = Attachment { network: network.clone(), aliases: Vec::new(), ipv4_address: None };
        if list.is_some() && cursor.is_map() {
            endpoint(&cursor, &mut attachment, problems);
        }
        if attachment.ipv4_address.is_some() && matches!(draft.replicas, Some((2.., _))) {
            problems.error(
                &cursor,
                "several replicas cannot share an ipv4_address; remove it or run one replica",
            );
        }
        draft.uses.push(Use { kind: UseKind::Network, name: network, cursor });
        draft.container.networks.push(attachment);
    }
    let names = ["container_name", "hostname"]
        .map(|key| service.get(key).filter(|cursor| !cursor.is_null())?.text(problems));
    add_aliases(name, names.iter().flatten().map(String::as_str), &mut draft.container);
}

/// Adds DNS aliases for a service on all of its networks.
pub(super) fn add_aliases<'a>(
    service: &str,
    names: impl Iterator<Item = &'a str>,
    container: &mut ContainerSpec,
) {
    let names: Vec<_> =
        names.filter(|name| *name != service && is_host_name(name)).map(str::to_ascii_lowercase).collect();
    for Attachment { aliases, .. } in &mut container.networks {
        aliases.extend_from_slice(&names);
        aliases.sort();
        aliases.dedup();
    }
}

fn endpoint(cursor: &Cursor, attachment: &mut Attachment, problems: &mut Problems<'_>) {
    for (key, value) in cursor.entries(problems) {
        match key.as_str() {
            "aliases" => {
                for alias in value.texts(problems) {
                    if is_host_name(&alias) {
                        attachment.aliases.push(alias.to_ascii_lowercase());
                    } else {
                        problems.warn(
                            &value,
                            format!("{} is ignored: it is not a valid DNS name", quoted(&alias)),
                        );
                    }
                }
            }
            "ipv4_address" => attachment.ipv4_address = ipv4(&value, problems),
            _ => unsupported(&value, &key, keys::ATTACHMENT, &["aliases", "ipv4_address"], problems),
        }
    }
}

fn ipv4(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<Ipv4Addr> {
    let text = cursor.text(problems).filter(|text| !text.is_empty())?;
    text.parse()
        .map_err(|_| {
            problems
                .error(cursor, format!("invalid IPv4 address {}; write one like 172.20.0.5", quoted(&text)))
        })
        .ok()
}

/// Parses a top-level network.
pub(super) fn network(name: &str, cursor: &Cursor, problems: &mut Problems<'_>) -> NetworkSpec {
    const KNOWN_KEYS: [&str; 6] = ["driver", "driver_opts", "external", "internal", "ipam", "name"];
    check_name(name, cursor, problems);
    let (external, shared_name) = files::external_name(name, cursor, problems);
    let mut spec = NetworkSpec { name: name.to_owned(), external, shared_name, ..NetworkSpec::default() };
    for (key, value) in cursor.entries(problems) {
        match key.as_str() {
            _ if value.is_null() => {}
            "enable_ipv4" if value.is_off() => problems.warn(&value, keys::IPV4_ONLY),
            "name" | "external" | "enable_ipv4" => {}
            "internal" => spec.internal = value.boolean(problems).unwrap_or(false),
            "ipam" => ipam(&value, &mut spec, problems),
            "driver" => match value.text(problems).as_deref() {
                None | Some("" | "default" | "bridge") => {}
                Some("overlay") => {
                    problems.warn(&value, "treated as bridge: the network does not span hosts")
                }
                Some(other) => problems.error(
                    &value,
                    format!("unsupported driver {}; use bridge, or network_mode: host", quoted(other)),
                ),
            },
            "driver_opts" => {
                for (option, value) in value.entries(problems) {
                    match option.as_str() {
                        "com.docker.network.driver.mtu" => {
                            spec.mtu = value.number_u32(65_535, problems).filter(|mtu| *mtu > 0)
                        }
                        _ => problems
                            .warn(&value, "ignored: the MTU is the only driver option that is applied"),
                    }
                }
            }
            _ => unsupported(&value, &key, keys::NETWORK, &KNOWN_KEYS, problems),
        }
    }
    spec
}

fn ipam(cursor: &Cursor, spec: &mut NetworkSpec, problems: &mut Problems<'_>) {
    for (key, value) in cursor.entries(problems) {
        match key.as_str() {
            "driver" if value.is_off() || value.node.text() == Some("default") => {}
            "driver" => problems.error(&value, "IPAM plugins are not supported; use the default driver"),
            "config" => {
                for item in value.items(problems) {
                    pool(&item, spec, problems);
                }
            }
            _ => unsupported(&value, &key, keys::IPAM, &["driver", "config"], problems),
        }
    }
}

fn pool(cursor: &Cursor, spec: &mut NetworkSpec, problems: &mut Problems<'_>) {
    let subnet = cursor.get("subnet").and_then(|cursor| cursor.text(problems)).unwrap_or_default();
    if subnet.is_empty() || subnet.contains(':') || spec.subnet.is_some() {
        return problems.warn(cursor, "ignored: only the first IPv4 subnet of a network is used");
    }
    let Some(block) = cidr(&subnet) else {
        return problems.error(
            cursor,
            format!("invalid subnet {}; write one like 172.20.0.0/24, from /8 to /30", quoted(&subnet)),
        );
    };
    spec.subnet = Some(block.to_string());
    for (key, value) in cursor.entries(problems) {
        match key.as_str() {
            "subnet" => {}
            "gateway" => spec.gateway = ipv4(&value, problems),
            _ => unsupported(&value, &key, keys::IPAM, &["subnet", "gateway"], problems),
        }
    }
    if spec.gateway.is_some_and(|gateway| !is_host_of(gateway, block)) {
        problems.error(cursor, format!("the gateway is outside the subnet; choose an address in {subnet}"));
    }
}

/// A subnet of a usable size, without host bits.
fn cidr(text: &str) -> Option<Ipv4Net> {
    let block: Ipv4Net = text.parse().ok()?;
    (8..=30).contains(&block.prefix_len()).then(|| block.trunc())
}

fn is_host_of(address: Ipv4Addr, block: Ipv4Net) -> bool {
    block.network() < address && address < block.broadcast()
}

/// Returns the reason a static address is invalid on a network, if any.
pub(super) fn address_problem(address: Ipv4Addr, network: &NetworkSpec) -> Option<String> {
    let Some(subnet) = &network.subnet else {
        return (!network.external)
            .then(|| format!("a fixed address needs a subnet; set networks.{}.ipam.config", network.name));
    };
    let block = cidr(subnet)?;
    let gateway = network.gateway.or_else(|| block.hosts().next());
    let is_free = is_host_of(address, block) && Some(address) != gateway;
    (!is_free)
        .then(|| format!("{address} is not available; choose an address in {subnet} other than the gateway"))
}

/// `extra_hosts:`: a list of `name:address` or `name=address`, or a map.
pub(super) fn extra_hosts(cursor: &Cursor, problems: &mut Problems<'_>) -> Vec<ExtraHost> {
    let mut pairs: Vec<(String, String, Cursor)> = Vec::new();
    if cursor.is_map() {
        for (name, value) in cursor.entries(problems) {
            for entry in value.one_or_many(problems) {
                pairs.extend(entry.text(problems).map(|address| (name.clone(), address, entry)));
            }
        }
    } else {
        for item in cursor.items(problems) {
            let Some(text) = item.text(problems) else { continue };
            match text.split_once('=').or_else(|| text.split_once(':')) {
                Some((name, address)) => pairs.extend(
                    address.split(',').map(|address| (name.to_owned(), address.to_owned(), item.clone())),
                ),
                None => {
                    problems.error(&item, format!("{} has no address; write name=address", quoted(&text)))
                }
            }
        }
    }
    let mut hosts = BTreeSet::new();
    for (name, address, item) in pairs {
        if name.is_empty() || name.contains(|c: char| c == ':' || c.is_control()) {
            problems.error(&item, format!("{} is not a valid hostname", quoted(&name)));
            continue;
        }
        let plain = address.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(&address);
        match plain.parse() {
            Ok(ip) => {
                hosts.insert(ExtraHost { name, address: HostAddress::Ip(ip) });
            }
            Err(_) if plain == "host-gateway" => {
                hosts.insert(ExtraHost { name, address: HostAddress::Gateway });
            }
            Err(_) => problems.error(&item, format!("{} is not an IP address", quoted(&address))),
        }
    }
    hosts.into_iter().collect()
}

/// Whether `text` consists of dot-separated labels of letters, digits, `-` and `_`.
pub(super) fn is_host_name(text: &str) -> bool {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && !label.starts_with('-')
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
    };
    text.len() <= 253 && text.split('.').all(is_label)
}
