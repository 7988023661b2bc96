//! `ports:` in short and long syntax, including ranges.

use std::collections::BTreeMap;
use std::net::IpAddr;

use hosting_model::service::{Port, Protocol};
use model::document::tree::{Node, Value};

use super::problem::Problems;
use super::service::unsupported;
use super::walk::{Cursor, quoted};
use super::{MAX_PORTS, keys};

/// The most ports that the entries of one list may name, with repeats. That leaves room for each port on both address
/// families, and bounds the work for a file that repeats a range.
const MAX_MENTIONS: usize = 4 * MAX_PORTS;
const TOO_MANY_REPEATS: &str = "the same ports are repeated too often; list each port once";

/// The unparsed fields of a port mapping.
#[derive(Debug, Clone, Copy, Default)]
struct RawPort<'t> {
    host_ip: Option<&'t str>,
    host: Option<&'t str>,
    container: &'t str,
    protocol: Option<&'t str>,
}

/// Returns the published ports of a service, each with its source location.
pub(super) fn read(cursor: &Cursor, problems: &mut Problems<'_>) -> Vec<(Port, Cursor)> {
    let mut ports: BTreeMap<Port, (Port, Cursor)> = BTreeMap::new();
    let mut mentions = 0;
    for item in cursor.items(problems) {
        let named = if item.is_map() {
            parse_long_syntax(&item, problems)
        } else {
            parse_short_syntax(&item, problems)
        };
        for mut port in named {
            mentions += 1;
            if mentions > MAX_MENTIONS {
                problems.error(&item, TOO_MANY_REPEATS);
                return Vec::new();
            }
            // The same port on `0.0.0.0` and on `::` is one port on every address.
            let key = Port { host_ip: port.host_ip.filter(|ip| !ip.is_unspecified()), ..port };
            if let Some((earlier, _)) = ports.get(&key).filter(|(earlier, _)| *earlier != port) {
                // As in Docker Compose, an entry without an address replaces an earlier one on `0.0.0.0`.
                let names_ipv6 =
                    earlier.names_all_addresses || earlier.host_ip.is_some_and(|ip| ip.is_ipv6());
                port = Port { names_all_addresses: port.host_ip.is_some() || names_ipv6, ..key.clone() };
            }
            ports.insert(key, (port, item.clone()));
            if ports.len() > MAX_PORTS {
                problems.error(
                    &item,
                    format!("a service publishes at most {MAX_PORTS} ports; use network_mode: host for more"),
                );
                return Vec::new();
            }
        }
    }
    ports.into_values().collect()
}

/// `expose:` as the Engine API's `ExposedPorts`. It opens nothing, but reverse proxies read it.
pub(super) fn exposed(cursor: &Cursor, problems: &mut Problems<'_>) -> Option<serde_json::Value> {
    let mut ports = serde_json::Map::new();
    let mut mentions = 0;
    for item in cursor.items(problems) {
        let Some(text) = item.text(problems) else { continue };
        let raw = split_short(&text);
        match range(raw.container).and_then(|range| Ok((range, protocol(raw.protocol)?))) {
            Ok((range, _)) if ports.len() + range.len() > MAX_PORTS => problems
                .warn(&item, format!("ignored: at most {MAX_PORTS} ports are listed; all stay reachable")),
            Ok((range, protocol)) => {
                mentions += range.len();
                if mentions > MAX_MENTIONS {
                    problems.error(&item, TOO_MANY_REPEATS);
                    return None;
                }
                ports.extend(range.map(|port| (format!("{port}/{protocol}"), serde_json::json!({}))))
            }
            Err(reason) => problems.error(&item, reason),
        }
    }
    (!ports.is_empty()).then_some(ports.into())
}

/// Returns the ports of one entry and reports its problems.
fn validate(raw: &RawPort<'_>, item: &Cursor, problems: &mut Problems<'_>) -> Vec<Port> {
    let ports = published(raw).map_err(|reason| problems.error(item, reason)).unwrap_or_default();
    if let [port] = &ports[..]
        && raw.host.and_then(|host| range(host).ok()).is_some_and(|hosts| hosts.len() > 1)
    {
        problems
            .warn(item, format!("uses port {}, the first of the range; all replicas share it", port.host));
    }
    ports
}

/// The key that identifies a port when merging files.
pub(super) fn merge_key(item: &Node) -> Option<String> {
    let field = |name: &str| item.get(name).and_then(|node| node.text());
    let raw = match &item.value {
        Value::Scalar(scalar) => split_short(&scalar.text),
        Value::Map(_) => RawPort {
            host_ip: field("host_ip"),
            host: field("published"),
            container: field("target")?,
            protocol: field("protocol"),
        },
        Value::List(_) => return None,
    };
    let RawPort { host_ip, host, container, protocol } = raw;
    let (host_ip, host) = (host_ip.unwrap_or("0.0.0.0"), host.unwrap_or_default());
    Some(format!("{host_ip}|{host}|{container}|{}", protocol.unwrap_or("tcp")))
}

fn parse_short_syntax(item: &Cursor, problems: &mut Problems<'_>) -> Vec<Port> {
    let Some(text) = item.text(problems) else { return Vec::new() };
    validate(&split_short(&text), item, problems)
}

fn parse_long_syntax(item: &Cursor, problems: &mut Problems<'_>) -> Vec<Port> {
    let mut texts: [Option<String>; 4] = [const { None }; 4];
    const FIELDS: [&str; 4] = ["host_ip", "published", "target", "protocol"];
    for (key, value) in item.entries(problems) {
        match FIELDS.iter().position(|field| *field == key) {
            Some(index) if !value.is_null() => texts[index] = value.text(problems),
            Some(_) => {}
            None => unsupported(&value, &key, keys::PORT, &FIELDS, problems),
        }
    }
    let [host_ip, host, container, protocol] = &texts;
    let Some(container) = container else {
        problems.error(item, "missing target; set the container port");
        return Vec::new();
    };
    let (host_ip, host, protocol) = (host_ip.as_deref(), host.as_deref(), protocol.as_deref());
    validate(&RawPort { host_ip, host, container, protocol }, item, problems)
}

/// Splits `[[ip:]host:]container[/protocol]`. An IPv6 address may be in brackets.
fn split_short(text: &str) -> RawPort<'_> {
    let (rest, protocol) = match text.rsplit_once('/') {
        Some((rest, protocol)) => (rest, Some(protocol)),
        None => (text, None),
    };
    let Some((left, container)) = rest.rsplit_once(':') else {
        return RawPort { container: rest, protocol, ..RawPort::default() };
    };
    let (host_ip, host) = match left.rsplit_once(':') {
        Some((ip, host)) => (Some(ip), Some(host)),

        None => (None, Some(left)),
    };
    RawPort { host_ip, host: host.filter(|host| !host.is_empty()), container, protocol }
}

fn published(raw: &RawPort<'_>) -> Result<Vec<Port>, String> {
    let host_ip = raw.host_ip.filter(|ip| !ip.is_empty()).map(address).transpose()?;
    let protocol = protocol(raw.protocol)?;
    let container = range(raw.container)?;
    let port = |(host, container)| Port { host, container, protocol, host_ip, names_all_addresses: false };
    let Some(host) = raw.host.filter(|host| !matches!(*host, "" | "0")) else {
        return Ok(std::iter::repeat(0).zip(container).map(port).collect());
    };
    let host = range(host)?;
    if container.len() != 1 && host.len() != container.len() {
        return Err("the host range must have as many ports as the container range".to_owned());
    }
    Ok(host.zip(container).map(port).collect())
}

fn address(text: &str) -> Result<IpAddr, String> {
    let plain = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    plain.parse().map_err(|_| format!("{} is not an IP address", quoted(text)))
}

fn protocol(text: Option<&str>) -> Result<Protocol, String> {
    match text.map(str::to_ascii_lowercase).as_deref() {
        None | Some("" | "tcp") => Ok(Protocol::Tcp),
        Some("udp") => Ok(Protocol::Udp),
        Some(other) => Err(format!("unsupported protocol {}; use tcp or udp", quoted(other))),
    }
}

/// `80` or `80-90`.
fn range(text: &str) -> Result<std::ops::RangeInclusive<u16>, String> {
    let invalid = || {
        format!(
            "{} is not a valid port; write a number from 1 to 65535, or a range such as 8000-8010",
            quoted(text)
        )
    };
    let port = |text: &str| {
        let digits = text.bytes().all(|byte| byte.is_ascii_digit());
        text.parse::<u16>().ok().filter(|port| digits && *port > 0).ok_or_else(invalid)
    };
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let (first, last) = (port(first)?, port(last)?);
    if first > last {
        return Err(invalid());
    }
    Ok(first..=last)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Vec<String>, String> {
        let show = |port: Port| {
            let ip = port.host_ip.map_or(String::new(), |ip| format!("{ip} "));
            format!("{ip}{}->{}/{}", port.host, port.container, port.protocol)
        };
        Ok(published(&split_short(text))?.into_iter().map(show).collect())
    }

    #[test]
    fn short_syntax_is_split_from_the_right() {
        for (text, ports) in [
            ("8080:80", vec!["8080->80/tcp"]),
            ("80-81", vec!["0->80/tcp", "0->81/tcp"]),
            ("127.0.0.1::80", vec!["127.0.0.1 0->80/tcp"]),
            ("8000-8010:80", vec!["8000->80/tcp"]),
            ("53:53/udp", vec!["53->53/udp"]),
            ("127.0.0.1:8080:80", vec!["127.0.0.1 8080->80/tcp"]),
            ("[::1]:8080:80/TCP", vec!["::1 8080->80/tcp"]),
            ("::1:8080:80", vec!["::1 8080->80/tcp"]),
            ("3000-3001:4000-4001", vec!["3000->4000/tcp", "3001->4001/tcp"]),
        ] {
            assert_eq!(parse(text).unwrap(), ports, "{text}");
        }
    }

    #[test]
    fn rejects_invalid_ports() {
        for text in ["a:80", "127.0.0.1:80", "65536:80", "80:", "9-8:9-8", "+80:80", "80:80-"] {
            assert!(parse(text).unwrap_err().contains("is not a valid port"), "{text}");
        }
        assert!(parse("8000-8010:80-81").unwrap_err().contains("as many ports"));
        assert!(parse("80:80/sctp").unwrap_err().contains("sctp"));
        assert!(parse("host:80:80").unwrap_err().contains("is not an IP address"));
    }
}
