//! Connects to the control plane: DNS, TCP, TLS and HTTP/1.1. TLS is mandatory (CONNECT-2).

use std::sync::Arc;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use outbound::proxy::Proxy;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::task::JoinHandle;
use tokio_rustls::TlsConnector;
use url::Url;

use crate::trust;

/// A server URL with its host and port.
#[derive(Debug, Clone)]
pub(crate) struct Endpoint {
    url: Url,
    host: String,
    port: u16,
}

impl Endpoint {
    /// Parses an `https` or `wss` URL.
    pub(crate) fn new(text: &str) -> Result<Self, String> {
        let url = Url::parse(text).map_err(|error| format!("invalid URL {text:?}: {error}"))?;
        if !matches!(url.scheme(), "https" | "wss") {
            return Err(format!("{text:?}: the control plane URL must use https"));
        }
        let host = match url.host() {
            Some(url::Host::Domain(name)) => name.to_owned(),
            Some(url::Host::Ipv4(ip)) => ip.to_string(),
            Some(url::Host::Ipv6(ip)) => ip.to_string(),
            None => return Err(format!("{text:?} has no host")),
        };
        let port = url.port().unwrap_or(443);
        Ok(Self { url, host, port })
    }

    /// Returns the same server with another path.
    pub(crate) fn with_path(&self, path: &str) -> Self {
        let mut url = self.url.clone();
        url.set_path(path);
        url.set_query(None);
        Self { url, ..self.clone() }
    }

    /// Resolves a URL that may be relative to this one. The error does not quote it, because it may hold a credential.
    pub(crate) fn resolve(&self, url: &str) -> Result<Self, String> {
        let resolved = self.url.join(url).ok().and_then(|it| Self::new(it.as_str()).ok());
        resolved.ok_or_else(|| "the URL is invalid or does not use https".to_owned())
    }

    /// Returns the request target: path and query.
    pub(crate) fn target(&self) -> &str {
        &self.url[url::Position::BeforePath..url::Position::AfterQuery]
    }

    /// Returns the value of the `Host` header.
    pub(crate) fn authority(&self) -> String {
        let host = if self.host.contains(':') { format!("[{}]", self.host) } else { self.host.clone() };
        if self.port == 443 { host } else { format!("{host}:{}", self.port) }
    }
}

impl std::fmt::Display for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.authority())
    }
}

/// An HTTP/1.1 connection.
pub(crate) struct Connection {
    sender: SendRequest<Full<Bytes>>,
    driver: JoinHandle<()>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

impl Connection {
    /// Connects. The error is a human-readable message.
    pub(crate) async fn open(endpoint: &Endpoint, tls: &Arc<ClientConfig>) -> Result<Self, String> {
        let tcp = match Proxy::from_env(&endpoint.host, endpoint.port)? {
            Some(proxy) => proxy.tunnel(connect(proxy.address()).await).await?,
            None => connect((&endpoint.host, endpoint.port)).await?,
        };
        // Disable Nagle's algorithm for small messages; failure is harmless.
        let _ = tcp.set_nodelay(true);
        let name = ServerName::try_from(endpoint.host.clone())
            .map_err(|_| format!("invalid TLS server name {:?}", endpoint.host))?;
        let stream = TlsConnector::from(tls.clone())
            .connect(name, tcp)
            .await
            .map_err(|error| format!("{endpoint}: {}", trust::describe_error(&error)))?;
        let (sender, connection) =
            handshake(TokioIo::new(stream)).await.map_err(|error| describe_http_error(endpoint, &error))?;
        let driver = tokio::spawn(async move {
            if let Err(error) = connection.with_upgrades().await {
                tracing::debug!("connection closed: {error}");
            }
        });
        Ok(Self { sender, driver })
    }

    pub(crate) async fn send(
        &mut self,
        endpoint: &Endpoint,
        request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, String> {
        self.sender.ready().await.map_err(|error| describe_http_error(endpoint, &error))?;
        self.sender.send_request(request).await.map_err(|error| describe_http_error(endpoint, &error))
    }
}

async fn connect((host, port): (&str, u16)) -> Result<tokio::net::TcpStream, String> {
    outbound::dns::connect(host, port).await.map_err(|error| error.to_string())
}

fn describe_http_error(endpoint: &Endpoint, error: &hyper::Error) -> String {
    use std::error::Error as _;
    let cause = error.source().map(|cause| format!(": {cause}")).unwrap_or_default();
    format!("{endpoint}: {error}{cause}")
}
