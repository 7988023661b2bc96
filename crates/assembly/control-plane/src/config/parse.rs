//! Parses and validates the values of flags.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use hosting::{DEFAULT_MESH_RANGE, DEFAULT_NETWORK_RANGE, Ranges};
use hosting_model::hosting::Subnet;
use model::duration::parse_duration;
use opamp_proto::limits::{MAX_MESSAGE_CEILING, MessageLimit};
use server_base::ca::CertificateFiles;

use super::{ConfigError, PublicUrl, RawConfig, TlsMode, invalid};

/// The default of `--drain-timeout` on PostgreSQL. With the rest of the shutdown, it fits Kubernetes' 30 s grace period.
const CLUSTER_DRAIN_TIMEOUT: Duration = Duration::from_secs(20);

/// Parses a listen address. `port` is used in the error's example.
pub(super) fn parse_listen_address(
    flag: &'static str,
    text: &str,
    port: u16,
) -> Result<SocketAddr, ConfigError> {
    let text =
        text.strip_prefix("localhost:").map_or_else(|| text.to_owned(), |port| format!("127.0.0.1:{port}"));
    text.parse()
        .or_else(|_| invalid(flag, format!("invalid address {text:?}; use 0.0.0.0:{port} or [::]:{port}")))
}

pub(super) fn tls_mode(
    off: bool,
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
) -> Result<TlsMode, ConfigError> {
    match (off, cert, key) {
        (true, None, None) => Ok(TlsMode::Off),
        (true, ..) => invalid("--insecure-http", "conflicts with --tls-cert and --tls-key"),
        (false, Some(certificate), Some(key)) => Ok(TlsMode::Files(CertificateFiles { certificate, key })),
        (false, None, None) => Ok(TlsMode::BuiltInCa),
        (false, Some(_), None) => invalid("--tls-cert", "requires --tls-key"),
        (false, None, Some(_)) => invalid("--tls-key", "requires --tls-cert"),
    }
}

pub(crate) fn public_url(text: &str) -> Result<PublicUrl, ConfigError> {
    let flag = "--public-url";
    let trimmed = model::text::trim(text).trim_end_matches('/');
    let trimmed = match trimmed.split_once("://") {
        Some((scheme, host)) => format!("{scheme}://{}", model::text::ascii_domain(host)),
        None => trimmed.to_owned(),
    };
    let text = &api_base::redact_userinfo(text);
    let uri: http::Uri = trimmed.parse().or_else(|_| {
        invalid(flag, format!("invalid URL {text:?}; use one like https://muster.example.org"))
    })?;
    let secure = match uri.scheme_str() {
        Some("https") => true,
        Some("http") => false,
        _ => return invalid(flag, format!("{text:?} must begin with https:// or http://")),
    };
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    if host.is_empty() || uri.authority().is_some_and(|authority| authority.as_str().contains('@')) {
        return invalid(flag, format!("{text:?} must have a host and no username"));
    }
    if !matches!(uri.path(), "" | "/") || uri.query().is_some() {
        return invalid(flag, format!("{text:?} must end after the host and port: a path is not supported"));
    }
    Ok(PublicUrl { text: trimmed, host: host.to_owned(), secure })
}

pub(super) fn size(flag: &'static str, text: &str) -> Result<u64, ConfigError> {
    let digits = text.trim_end_matches(|c: char| !c.is_ascii_digit());
    let factor = match text[digits.len()..].trim() {
        "" | "B" => Some(1),
        "KiB" | "K" | "k" => Some(1024),
        "MiB" | "M" | "m" => Some(1024 * 1024),
        "GiB" | "G" | "g" => Some(1024 * 1024 * 1024),
        _ => None,
    };
    let bytes =
        factor.zip(digits.parse::<u64>().ok()).and_then(|(factor, number)| number.checked_mul(factor));
    bytes.map_or_else(|| invalid(flag, format!("invalid size {text:?}; use one like 16MiB")), Ok)
}

pub(super) fn max_message(text: &str) -> Result<MessageLimit, ConfigError> {
    let flag = "--max-message";
    let bytes = usize::try_from(size(flag, text)?).unwrap_or(usize::MAX);
    if bytes < 1024 {
        return invalid(
            flag,
            format!("{text} is too small for a status report; use 1KiB to {MAX_MESSAGE_CEILING} bytes"),
        );
    }
    MessageLimit::try_new(bytes).or_else(|error| invalid(flag, error.to_string()))
}

/// Parses a duration such as `90s`, `15m`, `12h` or `30d`. Returns `None` for `0`.
pub(super) fn duration(flag: &'static str, text: &str) -> Result<Option<Duration>, ConfigError> {
    match parse_duration(text) {
        Some(Duration::ZERO) => Ok(None),
        Some(duration) => Ok(Some(duration)),
        None => invalid(flag, format!("invalid duration {text:?}; use one like 90s, 15m, 12h or 30d")),
    }
}

pub(super) fn retention(raw: &RawConfig, default: &str) -> Result<store::Retention, ConfigError> {
    Ok(store::Retention {
        audit: duration("--audit-retention", &raw.audit_retention)?,
        releases: duration("--release-retention", raw.release_retention.as_deref().unwrap_or(default))?,
        deployments: duration(
            "--deployment-retention",
            raw.deployment_retention.as_deref().unwrap_or(default),
        )?,
        revisions: duration("--revision-retention", &raw.revision_retention)?,
    })
}

pub(super) fn timers(offline_after: &str, failover_after: &str) -> Result<hosting::Timers, ConfigError> {
    let offline_after = duration("--host-offline-after", offline_after)?.unwrap_or_default();
    if !(1..=600).contains(&offline_after.as_secs()) {
        return invalid("--host-offline-after", "must be between 1s and 10m".to_owned());
    }
    match duration("--failover-after", failover_after)? {
        Some(failover_after) => Ok(hosting::Timers { offline_after, failover_after }),
        None => invalid("--failover-after", "must be at least 1s".to_owned()),
    }
}

pub(super) fn require_loopback(flag: &str, address: SocketAddr) -> Result<(), ConfigError> {
    if address.ip().to_canonical().is_loopback() {
        return Ok(());
    }
    let reason = format!(
        "is for local testing only, but {flag} is {address}; listen on 127.0.0.1, or remove --insecure-http (TLS \
         needs no setup)"
    );
    invalid("--insecure-http", reason)
}

pub(super) fn drain_timeout(text: Option<&str>, is_cluster: bool) -> Result<Duration, ConfigError> {
    let Some(text) = text else { return Ok(if is_cluster { CLUSTER_DRAIN_TIMEOUT } else { Duration::ZERO }) };
    match duration("--drain-timeout", text)?.unwrap_or_default() {
        timeout if timeout > Duration::from_hours(1) => invalid("--drain-timeout", "must be at most 1h"),
        timeout => Ok(timeout),
    }
}

pub(super) fn parse_advertise_address(text: String) -> Result<String, ConfigError> {
    let is_reachable = |authority: http::uri::Authority| {
        let host = authority.host().trim_matches(['[', ']']);
        !host.is_empty()
            && !host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())
            && authority.port_u16().is_some_and(|port| port != 0)
    };
    if text.contains('@') || !text.parse().is_ok_and(is_reachable) {
        return invalid(
            "--cluster-advertise",
            "must be a HOST:PORT that other servers can reach, such as 10.0.0.1:5051",
        );
    }
    Ok(text)
}

/// Parses an address range whose prefix length is at most `max_prefix`.
fn parse_range(flag: &'static str, text: &str, default: &str, max_prefix: u8) -> Result<Subnet, ConfigError> {
    let text = if text.is_empty() { default } else { text };
    let subnet: Subnet =
        text.parse().or_else(|error: host_proto::cidr::InvalidCidr| invalid(flag, error.to_string()))?;
    if subnet.prefix() > max_prefix {
        return invalid(flag, format!("{text} is too small; use a /{max_prefix} or larger"));
    }
    Ok(subnet)
}

/// Parses both address ranges. A mesh range inside a larger network range is accepted, because allocation skips it.
pub(super) fn ranges(networks: &str, mesh: &str) -> Result<Ranges, ConfigError> {
    let networks = parse_range("--network-range", networks, DEFAULT_NETWORK_RANGE, 16)?;
    let mesh = parse_range("--mesh-range", mesh, DEFAULT_MESH_RANGE, 24)?;
    if mesh.overlaps(networks) && mesh.prefix() <= networks.prefix() {
        return invalid(
            "--mesh-range",
            format!("{mesh} covers --network-range {networks}; choose separate ranges"),
        );
    }
    Ok(Ranges { networks, mesh })
}
