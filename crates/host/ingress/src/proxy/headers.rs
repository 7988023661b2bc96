//! Header rewriting: hop-by-hop headers (RFC 9110, section 7.6.1) and forwarded headers.

use std::net::{IpAddr, SocketAddr};

use http::header::{CONNECTION, CONTENT_LENGTH, COOKIE, TE, TRANSFER_ENCODING, UPGRADE};
use http::{HeaderMap, HeaderName, HeaderValue};

use super::client::Client;
use super::table::Table;

static FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
static FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
static FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
static REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

/// The client of a request: the peer, or the address reported by trusted proxies.
#[derive(Clone, Copy)]
pub(super) struct ForwardedClient {
    pub(super) ip: IpAddr,
    /// False if a trusted proxy's client address cannot be parsed. `ip` is then the proxy's.
    pub(super) known: bool,
    pub(super) secure: bool,
}

impl ForwardedClient {
    pub(super) fn resolve(table: &Table, client: &Client, headers: &HeaderMap) -> Self {
        let mut origin = Self { ip: client.ip, known: true, secure: client.tls };
        if !table.trusts(client.ip) {
            return origin;
        }
        if let Some(scheme) = tokens(headers, &FORWARDED_PROTO).next_back() {
            origin.secure = scheme.eq_ignore_ascii_case(b"https");
        }
        // Entries to the left of the first untrusted address are the client's own claims.
        for entry in tokens(headers, &FORWARDED_FOR).rev() {
            let Some(ip) = parse_address(entry) else { return Self { known: false, ..origin } };
            origin.ip = ip;
            if !table.trusts(ip) {
                break;
            }
        }
        origin
    }
}

/// Parses an `X-Forwarded-For` entry. Some load balancers add the port, and dual-stack ones map IPv4 addresses to IPv6.
fn parse_address(entry: &[u8]) -> Option<IpAddr> {
    let text = str::from_utf8(entry).ok()?;
    Some(text.parse().or_else(|_| text.parse().map(|it: SocketAddr| it.ip())).ok()?.to_canonical())
}

fn tokens<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
) -> impl DoubleEndedIterator<Item = &'a [u8]> + use<'a> {
    let values = headers.get_all(name).into_iter();
    values.flat_map(|value| value.as_bytes().split(|byte| *byte == b',')).map(<[u8]>::trim_ascii)
}

fn has_token(headers: &HeaderMap, name: &HeaderName, token: &[u8]) -> bool {
    tokens(headers, name).any(|it| it.eq_ignore_ascii_case(token))
}

/// The protocol that a request asks to switch to. Never h2c: requests inside that tunnel would bypass the proxy's checks.
pub(super) fn upgrade_protocol(headers: &HeaderMap) -> Option<HeaderValue> {
    let protocol = headers.get(UPGRADE)?;
    (has_token(headers, &CONNECTION, b"upgrade") && !has_token(headers, &UPGRADE, b"h2c"))
        .then(|| protocol.clone())
}

/// Removes hop-by-hop headers and those that `also` selects.
pub(super) fn strip(headers: &mut HeaderMap, also: impl Fn(&str) -> bool) {
    let named = tokens(headers, &CONNECTION).filter(|token| !token.eq_ignore_ascii_case(b"keep-alive"));
    let mut names: Vec<_> = named.filter_map(|token| HeaderName::from_bytes(token).ok()).collect();
    headers.remove(CONNECTION);
    names.extend(headers.keys().filter(|name| is_hop_by_hop(name.as_str()) || also(name.as_str())).cloned());
    for name in names {
        if headers.remove(&name).is_some() && name == TRANSFER_ENCODING {
            headers.remove(CONTENT_LENGTH);
        }
    }
}

fn is_hop_by_hop(name: &str) -> bool {
    matches!(
        name,
        "keep-alive"
            | "proxy-connection"
            | "proxy-authenticate"
            | "proxy-authorization"
            | "te"
            | "transfer-encoding"
            | "upgrade"
    )
}

/// Request headers that a client may not pass to a backend. CGI-style servers treat `_` and `-` alike.
fn is_reserved(name: &str) -> bool {
    match name.strip_prefix('x').and_then(|rest| rest.strip_prefix(['-', '_'])) {
        Some(rest) => rest.starts_with("forwarded") || matches!(rest, "real-ip" | "real_ip"),
        None => matches!(name, "forwarded" | "proxy" | "expect"),
    }
}

/// Replaces client-supplied forwarding headers with the proxy's own values.
pub(super) fn set_forwarded(
    headers: &mut HeaderMap,
    client: &Client,
    origin: ForwardedClient,
    host: &HeaderValue,
) {
    let trailers = has_token(headers, &TE, b"trailers");
    strip(headers, is_reserved);
    headers.reserve(5);
    if trailers {
        headers.insert(TE, HeaderValue::from_static("trailers"));
    }
    let forwarded_ip = (origin.ip != client.ip).then(|| HeaderValue::try_from(origin.ip.to_string()).ok());
    let ip = forwarded_ip.flatten().unwrap_or_else(|| client.ip_header.clone());
    headers.insert(&FORWARDED_FOR, ip.clone());
    headers.insert(&REAL_IP, ip);
    headers.insert(&FORWARDED_PROTO, HeaderValue::from_static(if origin.secure { "https" } else { "http" }));
    headers.insert(&FORWARDED_HOST, host.clone());
}

/// HTTP/2 may split the cookie header; HTTP/1.1 allows only one.
pub(super) fn join_cookies(headers: &mut HeaderMap) {
    let cookies: Vec<_> = headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes).collect();
    if cookies.len() > 1
        && let Ok(joined) = HeaderValue::try_from(cookies.join(&b"; "[..]))
    {
        headers.insert(COOKIE, joined);
    }
}
