//! DNS resolution without libc. The binary is static, and its libc would load the modules in `/etc/nsswitch.conf` from
//! the machine it runs on, which crashes if their version differs. A pure Rust resolver is used instead. It rereads
//! `/etc/hosts` and the servers, search domains and options of `/etc/resolv.conf` on every lookup.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test that cannot go on has failed"))]

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use hickory_resolver::TokioResolver;
use hickory_resolver::config::{LookupIpStrategy, ResolverConfig};
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::rr::RData;
use hyper_util::client::legacy::connect::dns::Name;
use tokio::net::TcpStream;

/// Connect timeout for each resolved address.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(10);

/// Resolves a name to its IPv4 and IPv6 addresses. An IP literal resolves to itself, with or without square brackets.
///
/// # Errors
/// Fails if the name does not exist, has no address, or no server responds. The message includes the name.
pub async fn addresses(host: &str) -> io::Result<Vec<IpAddr>> {
    let host = host.trim_matches(['[', ']']);
    if let Ok(address) = host.parse() {
        return Ok(vec![address]);
    }
    let failed =
        |reason: &dyn std::fmt::Display| io::Error::other(format!("cannot resolve {host:?}: {reason}"));
    let found = resolver().map_err(|error| failed(&error))?.lookup_ip(host).await;
    let found: Vec<IpAddr> = found.map_err(|error| failed(&error))?.iter().collect();
    if found.is_empty() { Err(failed(&"no address found")) } else { Ok(found) }
}

/// Returns the host names in a zone's NS records.
///
/// # Errors
/// Fails if the zone has no NS records or no server responds.
pub async fn name_servers(zone: &str) -> io::Result<Vec<String>> {
    let failed = |reason| io::Error::other(format!("cannot find the name servers of {zone}: {reason}"));
    let found = resolver().map_err(failed)?.ns_lookup(format!("{zone}.")).await.map_err(failed)?;
    let names = found.answers().iter().filter_map(|it| match &it.data {
        RData::NS(name) => Some(name.0.to_ascii()),
        _ => None,
    });
    Ok(names.collect())
}

/// Connects to the first address of a name that responds, with a 10-second timeout per address.
///
/// # Errors
/// Fails if the name has no address or none responds. The message describes the last attempt.
pub async fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    let mut last_error = io::Error::other(format!("no address found for {host:?}"));
    for address in addresses(host).await? {
        let address = SocketAddr::new(address, port);
        let error = match tokio::time::timeout(ADDRESS_TIMEOUT, TcpStream::connect(address)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => error,
            Err(_) => io::Error::new(io::ErrorKind::TimedOut, "no answer"),
        };
        last_error = io::Error::new(error.kind(), format!("cannot reach {address}: {error}"));
    }
    Err(last_error)
}

/// [`addresses`] as the resolver of hyper's `HttpConnector`.
#[derive(Debug, Clone, Copy)]
pub struct Resolver;

impl tower_service::Service<Name> for Resolver {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        Box::pin(async move {
            let found = addresses(name.as_str()).await?;
            Ok(found.into_iter().map(|ip| SocketAddr::new(ip, 0)).collect::<Vec<_>>().into_iter())
        })
    }
}

fn resolver() -> Result<TokioResolver, hickory_resolver::net::NetError> {
    // Without a system configuration, use no name servers, only `/etc/hosts`.
    let mut builder = TokioResolver::builder_tokio().unwrap_or_else(|_| {
        let empty = ResolverConfig::from_parts(None, Vec::new(), Vec::new());
        TokioResolver::builder_with_config(empty, TokioRuntimeProvider::default())
    });
    builder.options_mut().ip_strategy = LookupIpStrategy::Ipv4AndIpv6;
    builder.build()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn ip_literal_resolves_to_itself_with_or_without_brackets() {
        for (text, address) in [("127.0.0.1", "127.0.0.1"), ("[::1]", "::1"), ("::1", "::1")] {
            assert_eq!(addresses(text).await.unwrap(), [address.parse::<IpAddr>().unwrap()], "{text}");
        }
    }

    #[tokio::test]
    async fn localhost_resolves_to_loopback() {
        let found = addresses("localhost").await.unwrap();
        assert!(!found.is_empty() && found.iter().all(IpAddr::is_loopback), "{found:?}");
    }

    #[tokio::test]
    async fn errors_name_the_host_or_address() {
        let error = addresses("no-such-name.invalid").await.unwrap_err().to_string();
        assert!(error.contains("cannot resolve \"no-such-name.invalid\""), "{error}");
        // Bind and close, so that nothing listens on the port.
        let port = std::net::TcpListener::bind(("127.0.0.1", 0)).unwrap().local_addr().unwrap().port();
        let error = connect("127.0.0.1", port).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
        assert!(error.to_string().contains(&format!("cannot reach 127.0.0.1:{port}")), "{error}");
    }
}
