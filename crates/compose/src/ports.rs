//! `ports:` in its short and its long form, with ranges.

use std::collections::BTreeMap;
use std::net::IpAddr;

use model::document::tree::{Node, Value};
use model::service::{Port, Protocol};

use super::problem::Problems;
use super::service::unsupported;
use super::walk::{At, shown};
use super::{MAX_PORTS, keys};

/// A port in the words of a file.
#[derive(Debug, Clone, Copy, Default)]
struct Words<'t> {
    host_ip: Option<&'t str>,
    host: Option<&'t str>,
    container: &'t str,
    protocol: Option<&'t str>,
}

/// The published ports of a service, each with where it stands.
pub(super) fn read(at: &At, problems: &mut Problems<'_>) -> Vec<(Port, At)> {
    let mut ports: BTreeMap<Port, (Port, At)> = BTreeMap::new();
    for item in at.items(problems) {
        for mut port in if item.is_map() { long(&item, problems) } else { short(&item, problems) } {
            // The same port on `0.0.0.0` and on `::` is one port on every address.
            let key = Port { host_ip: port.host_ip.filter(|ip| !ip.is_unspecified()), ..port };
            if ports.get(&key).is_some_and(|(other, _)| *other != port) {
                port = key.clone();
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
pub(super) fn exposed(at: &At, problems: &mut Problems<'_>) -> Option<serde_json::Value> {
    let mut ports = serde_json::Map::new();
    for item in at.items(problems) {
        let Some(text) = item.text(problems) else { continue };
        let words = cut(&text);
        match range(words.container).and_then(|range| Ok((range, protocol(words.protocol)?))) {
            Ok((range, _)) if ports.len() + range.len() > MAX_PORTS => problems
                .warn(&item, format!("ignored: at most {MAX_PORTS} ports are listed; all stay reachable")),
            Ok((range, protocol)) => {
                ports.extend(range.map(|port| (format!("{port}/{protocol}"), serde_json::json!({}))))
            }
            Err(reason) => problems.error(&item, reason),
        }
    }
    (!ports.is_empty()).then_some(ports.into())
}

/// The ports of one entry, with its problems reported.
fn checked(words: &Words<'_>, item: &At, problems: &mut Problems<'_>) -> Vec<Port> {
    let ports = published(words).map_err(|reason| problems.error(item, reason)).unwrap_or_default();
    if let [port] = &ports[..]
        && words.host.and_then(|host| range(host).ok()).is_some_and(|hosts| hosts.len() > 1)
    {
        problems
            .warn(item, format!("uses port {}, the first of the range; all replicas share it", port.host));
    }
    ports
}

/// What makes two entries of several files the same port.
pub(super) fn merge_key(item: &Node) -> Option<String> {
    let field = |name: &str| item.get(name).and_then(|node| node.text());
    let words = match &item.value {
        Value::Scalar(scalar) => cut(&scalar.text),
        Value::Map(_) => Words {
            host_ip: field("host_ip"),
            host: field("published"),
            container: field("target")?,
            protocol: field("protocol"),
        },
        Value::List(_) => return None,
    };
    let Words { host_ip, host, container, protocol } = words;
    let (host_ip, host) = (host_ip.unwrap_or("0.0.0.0"), host.unwrap_or_default());
    Some(format!("{host_ip}|{host}|{container}|{}", protocol.unwrap_or("tcp")))
}

fn short(item: &At, problems: &mut Problems<'_>) -> Vec<Port> {
    let Some(text) = item.text(problems) else { return Vec::new() };
    checked(&cut(&text), item, problems)
}

fn long(item: &At, problems: &mut Problems<'_>) -> Vec<Port> {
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
    checked(&Words { host_ip, host, container, protocol }, item, problems)
}

/// `[[ip:]host:]container[/protocol]`. An address of version 6 may stand in brackets.
fn cut(text: &str) -> Words<'_> {
    let (rest, protocol) = match text.rsplit_once('/') {
        Some((rest, protocol)) => (rest, Some(protocol)),
        None => (text, None),
    };
    let Some((left, container)) = rest.rsplit_once(':') else {
        return Words { container: rest, protocol, ..Words::default() };
    };
    let (host_ip, host) = match left.rsplit_once(':') {
        Some((ip, host)) => (Some(ip), Some(host)),

        None => (None, Some(left)),
    };
    Words { host_ip, host: host.filter(|host| !host.is_empty()), container, protocol }
}

fn published(words: &Words<'_>) -> Result<Vec<Port>, String> {
    let host_ip = words.host_ip.filter(|ip| !ip.is_empty()).map(address).transpose()?;
    let protocol = protocol(words.protocol)?;
    let container = range(words.container)?;
    let port = |(host, container)| Port { host, container, protocol, host_ip };
    let Some(host) = words.host.filter(|host| !matches!(*host, "" | "0")) else {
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
    plain.parse().map_err(|_| format!("{} is not an IP address", shown(text)))
}

fn protocol(text: Option<&str>) -> Result<Protocol, String> {
    match text.map(str::to_ascii_lowercase).as_deref() {
        None | Some("" | "tcp") => Ok(Protocol::Tcp),
        Some("udp") => Ok(Protocol::Udp),
        Some(other) => Err(format!("unsupported protocol {}; use tcp or udp", shown(other))),
    }
}

/// `80` or `80-90`.
fn range(text: &str) -> Result<std::ops::RangeInclusive<u16>, String> {
    let bad = || {
        format!(
            "{} is not a valid port; write a number from 1 to 65535, or a range such as 8000-8010",
            shown(text)
        )
    };
    let port = |text: &str| {
        let digits = text.bytes().all(|byte| byte.is_ascii_digit());
        text.parse::<u16>().ok().filter(|port| digits && *port > 0).ok_or_else(bad)
    };
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let (first, last) = (port(first)?, port(last)?);
    if first > last {
        return Err(bad());
    }
    Ok(first..=last)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str) -> Result<Vec<String>, String> {
        let show = |port: Port| {
            let ip = port.host_ip.map_or(String::new(), |ip| format!("{ip} "));
            format!("{ip}{}->{}/{}", port.host, port.container, port.protocol)
        };
        Ok(published(&cut(text))?.into_iter().map(show).collect())
    }

    #[test]
    fn short_forms_are_cut_from_the_right() {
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
            assert_eq!(of(text).unwrap(), ports, "{text}");
        }
    }

    #[test]
    fn what_is_no_port_is_refused() {
        for text in ["a:80", "127.0.0.1:80", "65536:80", "80:", "9-8:9-8", "+80:80", "80:80-"] {
            assert!(of(text).unwrap_err().contains("is not a valid port"), "{text}");
        }
        assert!(of("8000-8010:80-81").unwrap_err().contains("as many ports"));
        assert!(of("80:80/sctp").unwrap_err().contains("sctp"));
        assert!(of("host:80:80").unwrap_err().contains("is not an IP address"));
    }
}
