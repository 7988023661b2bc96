//! The two ports of `--acme`: the console's, and port 80 for the duration of an order.

use std::io;
use std::net::{Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::extract::Path;
use axum::routing::get;
use hosting_model::hosting::ingress::Certificate;
use rustls::ServerConfig;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use server_base::{Context, clock, lock};
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::Error;
use super::record::{KEY, Record};
use crate::config::AcmeConfig;
use crate::http::serve::serve;

/// The port on which CAs validate HTTP-01 challenges.
pub(super) const CHALLENGE_PORT: u16 = 80;

/// A port that is served until this is dropped.
pub(super) struct OpenPort(watch::Sender<bool>);

impl OpenPort {
    fn open(
        address: SocketAddr,
        tls: Option<Arc<ServerConfig>>,
        context: &Context,
        router: Router,
    ) -> io::Result<Self> {
        let listener = TcpListener::from_std(crate::listen::bind_exclusive(address)?)?;
        let (stop, stopping) = watch::channel(false);
        tokio::spawn(serve(listener, tls, context.proxies.clone(), router, stopping));
        Ok(Self(stop))
    }
}

impl Drop for OpenPort {
    fn drop(&mut self) {
        self.0.send_replace(true);
    }
}

/// Answers HTTP-01 challenges as the ingress does, from the account's thumbprint alone.
pub(super) fn answer_challenges(
    config: &AcmeConfig,
    context: &Context,
    thumbprint: &str,
) -> io::Result<OpenPort> {
    let thumbprint = thumbprint.to_owned();
    let answer = move |Path(token): Path<String>| std::future::ready(format!("{token}.{thumbprint}"));
    let router = Router::new().route("/.well-known/acme-challenge/{token}", get(answer));
    let open = |ip| OpenPort::open(SocketAddr::new(ip, CHALLENGE_PORT), None, context, router.clone());
    match config.listen.ip() {
        // CAs prefer IPv6 if the name has such an address.
        ip if ip.is_unspecified() => open(Ipv6Addr::UNSPECIFIED.into()).or_else(|_| open(ip)),
        ip => open(ip),
    }
}

/// Without a certificate, handshakes fail. One from the server's own CA would be pinned by `muster login`, and that
/// context would break when the public one arrives.
#[derive(Debug, Default)]
struct Resolver(Mutex<Option<Arc<CertifiedKey>>>);

impl ResolvesServerCert for Resolver {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        lock(&self.0).clone()
    }
}

/// The console's port with the public certificate.
pub(super) struct ConsolePort {
    router: Router,
    resolver: Arc<Resolver>,
    port: Option<OpenPort>,
    /// The chain that the resolver holds.
    chain_pem: String,
}

impl ConsolePort {
    pub(super) fn new(router: Router) -> Self {
        Self { router, resolver: Arc::default(), port: None, chain_pem: String::new() }
    }

    /// Opens the port if it is closed, and serves the stored certificate.
    pub(super) async fn update(
        &mut self,
        config: &AcmeConfig,
        context: &Context,
        record: &Record,
    ) -> Result<(), Error> {
        if self.port.is_none() {
            let port = OpenPort::open(config.listen, Some(self.tls()?), context, self.router.clone());
            self.port = Some(port.map_err(|error| listen_error(config.listen, &error))?);
        }
        let is_new = |it: &&Certificate| it.covers(&config.name) && it.chain_pem != self.chain_pem;
        let Some(certificate) = record.certificate.as_ref().filter(is_new) else { return Ok(()) };
        let sealed = context.store.secret(KEY).await?.ok_or("the certificate's key is missing")?;
        let key = context.sealer.open(KEY, &sealed)?;
        let loaded = ingress::certificate::load(&certificate.chain_pem, std::str::from_utf8(&key)?)?;
        *lock(&self.resolver.0) = Some(Arc::new(loaded));
        self.chain_pem.clone_from(&certificate.chain_pem);
        let _ = context.acme_url.set(config.url.clone());
        let until = clock::rfc3339(certificate.not_after);
        // install.sh waits for this line.
        tracing::info!("serving the public certificate at {}, valid until {until}", config.url);
        Ok(())
    }

    fn tls(&self) -> Result<Arc<ServerConfig>, rustls::Error> {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let mut tls = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(self.resolver.clone());
        tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(Arc::new(tls))
    }
}

/// What a server that does not run as root needs for a port below 1024.
pub(super) const GRANT_CAPABILITY: &str = "give the server's unit AmbientCapabilities=CAP_NET_BIND_SERVICE";

fn listen_error(address: SocketAddr, error: &io::Error) -> String {
    let fix = match error.kind() {
        io::ErrorKind::PermissionDenied => GRANT_CAPABILITY,
        _ => "free the port, or choose another one in --acme-url (MUSTER_ACME_URL)",
    };
    format!("cannot listen on {address}: {error}; {fix}")
}
