//! Subject alternative names of the server certificate: every name that a local or remote agent may reasonably connect
//! to.

use std::net::IpAddr;

use rcgen::SanType;
use x509_parser::prelude::GeneralName;

/// Returns localhost, the loopback addresses, the hostname, the listen addresses and the host of the public URL.
pub fn server_hosts(public_host: Option<&str>, listening: &[IpAddr]) -> Vec<String> {
    let mut hosts = vec!["localhost".to_owned(), "127.0.0.1".to_owned(), "::1".to_owned()];
    hosts.extend(hostname());
    hosts.extend(listening.iter().filter(|ip| !ip.is_unspecified()).map(IpAddr::to_string));
    hosts.extend(public_host.map(|host| host.trim_matches(['[', ']']).to_owned()));
    hosts
}

/// The [`server_hosts`] as subject alternative names. Names that are invalid in a certificate are skipped.
pub fn server_names(public_host: Option<&str>, listening: &[IpAddr]) -> Vec<SanType> {
    let mut names: Vec<SanType> = Vec::new();
    for host in server_hosts(public_host, listening) {
        let name = match host.parse::<IpAddr>() {
            Ok(ip) => Some(SanType::IpAddress(ip)),
            Err(_) => host.try_into().ok().map(SanType::DnsName),
        };
        names.extend(name.filter(|name| !names.contains(name)));
    }
    names
}

/// The DNS names and IP addresses of a certificate in DER.
pub fn certificate_names(der: &[u8]) -> Vec<String> {
    let Ok((_, certificate)) = x509_parser::parse_x509_certificate(der) else { return Vec::new() };
    let Ok(Some(extension)) = certificate.subject_alternative_name() else { return Vec::new() };
    let mut names = Vec::new();
    for name in &extension.value.general_names {
        match name {
            GeneralName::DNSName(name) => names.push((*name).to_owned()),
            GeneralName::IPAddress(bytes) => {
                let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
                let address = v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
                names.extend(address.ok().map(|address| address.to_string()));
            }
            _ => {}
        }
    }
    names
}

/// The kernel's hostname.
pub(crate) fn hostname() -> Option<String> {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").ok()?;
    let name = name.trim();
    (!name.is_empty() && name != "(none)").then(|| name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn includes_loopback_and_public_host_without_duplicates() {
        let names = server_names(Some("muster.example.org"), &[[127, 0, 0, 1].into(), [10, 0, 0, 7].into()]);
        let dns = |name: &str| SanType::DnsName(name.to_owned().try_into().unwrap());
        for expected in [
            dns("localhost"),
            dns("muster.example.org"),
            SanType::IpAddress([127, 0, 0, 1].into()),
            SanType::IpAddress([10, 0, 0, 7].into()),
        ] {
            assert_eq!(names.iter().filter(|name| **name == expected).count(), 1, "{expected:?}");
        }
    }
}
