//! Resolves a request's client address. `X-Forwarded-For` and `X-Forwarded-Proto` are trusted only from addresses
//! listed in `--trusted-proxy`.

use std::net::{IpAddr, SocketAddr};

use axum::http::HeaderMap;
use ipnet::IpNet;

/// The networks of the proxies in front of this server.
#[derive(Debug, Clone, Default)]
pub struct TrustedProxies(Vec<IpNet>);

/// The originating client of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Client {
    /// The port is 0 if a proxy reported only the IP address.
    pub address: SocketAddr,
    /// Whether a trusted proxy reports that the request arrived over TLS.
    pub secure: bool,
}

/// A connection's peer address, from the socket or a trusted PROXY protocol header.
#[derive(Debug, Clone, Copy)]
pub struct PeerAddress(pub SocketAddr);

impl TrustedProxies {
    /// Parses addresses and networks such as `10.0.0.0/8`. The error names the invalid entry.
    pub fn parse(texts: &[String]) -> Result<Self, String> {
        let networks = texts.iter().map(|text| {
            parse_network(text.trim())
                .ok_or_else(|| format!("invalid IP address or CIDR {text:?}; use one like 10.0.0.0/8"))
        });
        networks.collect::<Result<_, _>>().map(Self)
    }

    /// Whether an address belongs to a trusted proxy.
    pub fn trusts(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(&address.to_canonical()))
    }

    /// Resolves the client of a request from `peer` with these headers.
    pub fn client(&self, peer: SocketAddr, headers: &HeaderMap) -> Client {
        if !self.trusts(peer.ip()) {
            return Client { address: peer, secure: false };
        }
        let last = |name: &str| {
            let value = headers.get_all(name).into_iter().next_back()?.to_str().ok()?;
            value.rsplit(',').next().map(str::trim)
        };
        let secure = last("x-forwarded-proto").is_some_and(|scheme| scheme.eq_ignore_ascii_case("https"));
        Client { address: self.forwarded(headers).unwrap_or(peer), secure }
    }

    /// Returns the last untrusted address in the chain. Entries before it could be forged.
    fn forwarded(&self, headers: &HeaderMap) -> Option<SocketAddr> {
        let lines: Vec<&str> =
            headers.get_all("x-forwarded-for").into_iter().filter_map(|line| line.to_str().ok()).collect();
        let chain: Vec<&str> = lines.iter().flat_map(|line| line.split(',')).map(str::trim).collect();
        let mut farthest = None;
        for hop in chain.iter().rev() {
            let Some(address) = hop_address(hop) else { break };
            farthest = Some(address);
            if !self.trusts(address.ip()) {
                break;
            }
        }
        farthest
    }
}

/// `192.0.2.1`, `192.0.2.1:80`, `2001:db8::1` or `[2001:db8::1]:80`.
fn hop_address(text: &str) -> Option<SocketAddr> {
    let bare = || text.trim_matches(['[', ']']).parse::<IpAddr>().ok().map(|ip| SocketAddr::new(ip, 0));
    text.parse().ok().or_else(bare)
}

fn parse_network(text: &str) -> Option<IpNet> {
    let network = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)).ok()?;
    let address = IpNet::from(network.addr().to_canonical());
    IpNet::new(address.addr(), network.prefix_len().min(address.prefix_len())).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxies(networks: &[&str]) -> TrustedProxies {
        TrustedProxies::parse(&networks.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>()).unwrap()
    }

    fn client(trusted: &[&str], peer: &str, headers: &[(&'static str, &str)]) -> (String, bool) {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(*name, value.parse().unwrap());
        }
        let client = proxies(trusted).client(peer.parse().unwrap(), &map);
        (client.address.ip().to_string(), client.secure)
    }

    #[test]
    fn ignores_headers_from_untrusted_peer() {
        let forged = [("x-forwarded-for", "10.9.9.9"), ("x-forwarded-proto", "https")];
        assert_eq!(client(&["10.0.0.0/8"], "192.0.2.1:9", &forged), ("192.0.2.1".to_owned(), false));
        assert_eq!(client(&[], "127.0.0.1:9", &forged), ("127.0.0.1".to_owned(), false));
    }

    #[test]
    fn client_is_last_untrusted_hop() {
        let headers = [("x-forwarded-for", "1.2.3.4, 198.51.100.7"), ("x-forwarded-for", "10.0.0.2")];
        assert_eq!(client(&["10.0.0.0/8"], "10.0.0.1:9", &headers).0, "198.51.100.7");
        assert_eq!(client(&["10.0.0.1"], "10.0.0.1:9", &headers).0, "10.0.0.2");
        assert_eq!(client(&["10.0.0.1"], "[::ffff:10.0.0.1]:9", &headers).0, "10.0.0.2");
        let malformed = [("x-forwarded-for", "198.51.100.7, unknown")];
        assert_eq!(client(&["10.0.0.1"], "10.0.0.1:9", &malformed).0, "10.0.0.1");
    }

    #[test]
    fn uses_scheme_from_nearest_proxy() {
        let headers = [("x-forwarded-proto", "http, https"), ("x-forwarded-for", "[2001:db8::1]:80")];
        assert_eq!(client(&["::1/128"], "[::1]:9", &headers), ("2001:db8::1".to_owned(), true));
    }

    #[test]
    fn error_names_invalid_network() {
        for text in ["", "10.0.0.0/33", "::/129", "example.org", "10.0.0.0/x", "/8"] {
            let error = TrustedProxies::parse(&[text.to_owned()]).unwrap_err();
            assert!(error.contains(&format!("{text:?}")), "{error}");
        }
        assert!(proxies(&["0.0.0.0/0"]).trusts([1, 2, 3, 4].into()));
        assert!(proxies(&["::/0"]).trusts("2001:db8::1".parse().unwrap()));
    }
}
