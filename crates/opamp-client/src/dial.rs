//! The way to a server up to the first byte of HTTP: name, TCP, TLS. Every failure says what a person can do.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use opamp_proto::agent::Failure;
use outbound::proxy::Proxy;
use outbound::trust;
use rustls::pki_types::ServerName;
use rustls::{CertificateError, ClientConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::Tls;
use crate::endpoint::Endpoint;
use crate::headers::HeadersProvider;

/// Everything that attempts have in common.
#[derive(Clone)]
pub(crate) struct Way {
    pub(crate) endpoint: Endpoint,
    pub(crate) tls: TlsSetup,
    /// Whether names are resolved without libc.
    pub(crate) builtin_resolver: bool,
    pub(crate) headers: Arc<dyn HeadersProvider>,
    pub(crate) user_agent: String,
    /// Largest message that is read, in bytes after decompression.
    pub(crate) max_message: usize,
    pub(crate) max_redirects: u32,
    /// Whether large requests are compressed (HTTP-17).
    pub(crate) gzip_requests: bool,
    /// Silence after which a WebSocket is pinged, and then that again before it is given up (`C22`).
    pub(crate) keep_alive: Duration,
    /// An offered proxy, which takes precedence over the environment.
    pub(crate) proxy: Option<Proxy>,
    /// The hosts that may be dialled; `None` allows all.
    pub(crate) allowed_hosts: Option<Arc<[String]>>,
}

/// The TLS configuration of a route.
#[derive(Clone)]
pub(crate) enum TlsSetup {
    Built(Arc<ClientConfig>),
    /// For a plaintext endpoint, which needs the system's CAs only if it redirects to TLS.
    Deferred(Tls),
}

impl Way {
    pub(crate) fn check_host(&self, host: &str) -> Result<(), String> {
        let host = host.to_ascii_lowercase();
        let matches = |allowed: &String| match allowed.strip_prefix("*.") {
            Some(domain) => host.strip_suffix(domain).is_some_and(|rest| rest.ends_with('.')),
            None => *allowed == host,
        };
        if self.allowed_hosts.as_ref().is_none_or(|hosts| hosts.iter().any(matches)) {
            return Ok(());
        }
        Err(format!("host {host:?} is not on the agent's allow list"))
    }
}

/// How long one of several addresses may keep us from the next.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

pub(crate) async fn dial(way: &Way, endpoint: &Endpoint) -> Result<Box<dyn Io>, Failure> {
    way.check_host(endpoint.host()).map_err(Failure::Protocol)?;
    let stream = connect(way, endpoint).await.map_err(Failure::Broken)?;
    if !endpoint.is_tls() {
        return Ok(stream);
    }
    handshake(way, endpoint.host(), stream).await.map_err(|error| match trust::cause(&error) {
        // Unlike a network error, a failed TLS check reverts candidate settings at once.
        Some(_) => Failure::Protocol(tls_error(endpoint, &error)),
        None => Failure::Broken(tls_error(endpoint, &error)),
    })
}

async fn handshake(way: &Way, host: &str, stream: Box<dyn Io>) -> io::Result<Box<dyn Io>> {
    let config = match way.tls.clone() {
        TlsSetup::Built(config) => config,
        TlsSetup::Deferred(tls) => tls.build().map_err(io::Error::other)?,
    };
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    Ok(Box::new(TlsConnector::from(config).connect(name, stream).await?))
}

async fn connect(way: &Way, endpoint: &Endpoint) -> Result<Box<dyn Io>, String> {
    let (host, port) = (endpoint.host(), endpoint.port());
    let proxy = match &way.proxy {
        Some(proxy) => Some(proxy.with_target(host, port)),
        None if endpoint.is_tls() => Proxy::from_env(host, port)?,
        None => None,
    };
    let Some(proxy) = proxy else { return connect_directly(way, (host, port)).await.map(without_delay) };
    if proxy.is_socks() {
        return proxy.connect_socks().await.map(without_delay);
    }
    let stream = match connect_directly(way, proxy.address()).await.map(without_delay) {
        // PROXY-4: the proxy gets the TLS settings of the connection that it carries.
        Ok(stream) if proxy.is_tls() => {
            handshake(way, proxy.address().0, stream).await.map_err(|error| error.to_string())
        }
        other => other,
    };
    proxy.tunnel(stream).await
}

fn without_delay(tcp: TcpStream) -> Box<dyn Io> {
    // Messages are small and must not wait for each other. Failing to set this is harmless.
    let _ = tcp.set_nodelay(true);
    Box::new(tcp)
}

async fn resolve(way: &Way, host: &str, port: u16) -> Result<Vec<SocketAddr>, String> {
    if way.builtin_resolver {
        let found = outbound::dns::addresses(host).await.map_err(|error| error.to_string())?;
        return Ok(found.into_iter().map(|ip| SocketAddr::new(ip, port)).collect());
    }
    #[allow(clippy::disallowed_methods, reason = "the default for dynamically linked users of this library")]
    let found = tokio::net::lookup_host((host, port)).await;
    found.map(Iterator::collect).map_err(|error| format!("cannot resolve {host:?}: {error}"))
}

async fn connect_directly(way: &Way, (host, port): (&str, u16)) -> Result<TcpStream, String> {
    let addresses = resolve(way, host, port).await?;
    let mut last = format!("no address found for {host:?}");
    for address in addresses {
        match tokio::time::timeout(ADDRESS_TIMEOUT, TcpStream::connect(address)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => {
                last = format!("nothing is listening on {host} port {port} (connection refused)");
            }
            Ok(Err(error)) => last = format!("cannot reach {host} port {port}: {error}"),
            Err(_) => {
                last = format!("{host} port {port} did not accept a connection within {ADDRESS_TIMEOUT:?}")
            }
        }
    }
    Err(last)
}

fn tls_error(endpoint: &Endpoint, error: &io::Error) -> String {
    let authority = endpoint.authority();
    let cause = trust::cause(error);
    if let Some(words) = cause.and_then(trust::refusal) {
        return format!("{authority}: {words}");
    }
    match cause {
        Some(rustls::Error::InvalidCertificate(CertificateError::Other(other))) => {
            format!("{authority}: the server's certificate was rejected: {other}")
        }
        Some(rustls::Error::InvalidMessage(_)) => {
            format!(
                "{authority} does not speak TLS on this port; if that is intended, use {}",
                plain_url(endpoint)
            )
        }
        Some(rustls::Error::AlertReceived(alert)) => refused_by_peer(&authority, *alert),
        Some(other) => format!("the TLS handshake with {authority} failed: {other}"),
        None if error.kind() == io::ErrorKind::UnexpectedEof
            || error.kind() == io::ErrorKind::ConnectionReset =>
        {
            format!(
                "{authority} closed the connection during the TLS handshake; it may not speak TLS on this port"
            )
        }
        None => format!("the TLS handshake with {authority} failed: {error}"),
    }
}

/// An alert can also come after the handshake: a TLS 1.3 server looks at the client's certificate last.
pub(crate) fn late_alert(endpoint: &Endpoint, error: &(dyn std::error::Error + 'static)) -> Option<String> {
    let mut cause = Some(error);
    while let Some(error) = cause {
        let inner = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        if let Some(rustls::Error::AlertReceived(alert)) = inner.and_then(|inner| inner.downcast_ref()) {
            return Some(refused_by_peer(&endpoint.authority(), *alert));
        }
        cause = error.source();
    }
    None
}

fn refused_by_peer(authority: &str, alert: rustls::AlertDescription) -> String {
    format!(
        "{authority} closed the TLS connection with alert {alert:?}; the client certificate may be \
         missing or not accepted"
    )
}

fn plain_url(endpoint: &Endpoint) -> String {
    endpoint.to_string().replacen("wss://", "ws://", 1).replacen("https://", "http://", 1)
}
