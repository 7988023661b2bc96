//! The load target: the server's address, TLS settings and source addresses.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context, bail, ensure};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::net::{TcpSocket, TcpStream};

use super::stream::Stream;

/// A server under load.
#[derive(Clone)]
pub(super) struct Target {
    address: SocketAddr,
    tls: Option<(tokio_rustls::TlsConnector, ServerName<'static>)>,
    /// Request headers shared by all agents: Host and Authorization.
    pub(super) headers: String,
    pub(super) path: String,
    /// Whether the agents require signed messages.
    pub(super) attestation: bool,
    source: Arc<AtomicU32>,
}

impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.address, self.path)
    }
}

impl Target {
    /// Parses an http, https, ws or wss URL. A non-loopback address requires `allow_remote`.
    pub(super) fn new(
        url: &str,
        token: Option<&str>,
        ca: Option<&Path>,
        allow_remote: bool,
    ) -> anyhow::Result<Self> {
        let url = url::Url::parse(url)
            .with_context(|| format!("invalid URL {:?}", api_base::redact_userinfo(url)))?;
        let secure = match url.scheme() {
            "http" | "ws" => false,
            "https" | "wss" => true,
            other => bail!("unsupported URL scheme {other}; use http, https, ws or wss"),
        };
        let host = url.host_str().context("the URL has no host")?.trim_matches(['[', ']']).to_owned();
        let port = url.port().unwrap_or(if secure { 443 } else { 80 });
        let address = (host.as_str(), port)
            .to_socket_addrs()
            .with_context(|| format!("cannot resolve {host}"))?
            .next()
            .with_context(|| format!("no address found for {host}"))?;
        ensure!(
            allow_remote || address.ip().is_loopback(),
            "{address} is not on this machine. Run this load generator only against your own server, and \
             confirm with --yes"
        );
        let tls = if secure { Some((connector(ca)?, ServerName::try_from(host.clone())?)) } else { None };
        let mut headers = format!("Host: {host}:{port}\r\n");
        if let Some(token) = token {
            ensure!(
                token.bytes().all(|byte| byte.is_ascii_graphic()),
                "the token contains characters that are invalid in an HTTP header"
            );
            headers.push_str(&format!("Authorization: Bearer {token}\r\n"));
        }
        Ok(Self {
            address,
            tls,
            headers,
            path: url.path().to_owned(),
            attestation: false,
            source: Arc::new(AtomicU32::new(getrandom::u32()?)),
        })
    }

    /// The same server, at another path and with another credential.
    pub(super) fn as_host(&self, path: &str, token: &str) -> Self {
        let headers = format!("{}Authorization: Bearer {token}\r\n", self.headers);
        Self { headers, path: path.to_owned(), ..self.clone() }
    }

    /// Opens a connection, with TLS if the URL requires it.
    pub(super) async fn connect(&self) -> anyhow::Result<Stream> {
        let tcp = self.dial().await.with_context(|| format!("cannot connect to {}", self.address))?;
        tcp.set_nodelay(true)?;
        Ok(match &self.tls {
            None => Stream::Plain(tcp),
            Some((connector, name)) => Stream::Tls(Box::new(connector.connect(name.clone(), tcp).await?)),
        })
    }

    /// Rotates through loopback source addresses, because each has only about 28,000 ports and a closed connection
    /// holds its port for a minute.
    async fn dial(&self) -> std::io::Result<TcpStream> {
        let IpAddr::V4(ip) = self.address.ip() else { return TcpStream::connect(self.address).await };
        if !ip.is_loopback() {
            return TcpStream::connect(self.address).await;
        }
        let number = self.source.fetch_add(1, Ordering::Relaxed);
        let source = Ipv4Addr::new(127, 0, 1 + (number / 250 % 4) as u8, 1 + (number % 250) as u8);
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind(SocketAddr::from((source, 0)))?;
        socket.connect(self.address).await
    }
}

fn connector(ca: Option<&Path>) -> anyhow::Result<tokio_rustls::TlsConnector> {
    let ca = ca.context("https requires the CA certificate; pass --ca-file")?;
    let mut roots = rustls::RootCertStore::empty();
    for certificate in
        CertificateDer::pem_file_iter(ca).with_context(|| format!("cannot read {}", ca.display()))?
    {
        roots.add(certificate?)?;
    }
    // Use the algorithms that an opamp-go agent negotiates, so that every server does the same work.
    let provider = Arc::new(rustls::crypto::CryptoProvider {
        cipher_suites: [aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256]
            .iter()
            .chain(aws_lc_rs::DEFAULT_CIPHER_SUITES.iter().filter(|it| it.tls13().is_none()))
            .copied()
            .collect(),
        kx_groups: vec![
            aws_lc_rs::kx_group::X25519MLKEM768,
            aws_lc_rs::kx_group::X25519,
            aws_lc_rs::kx_group::SECP256R1,
        ],
        ..aws_lc_rs::default_provider()
    });
    let mut config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    // Real agents do not share session tickets.
    config.resumption = rustls::client::Resumption::disabled();
    Ok(tokio_rustls::TlsConnector::from(Arc::new(config)))
}
