//! The server, built once in one place: [`Config`] → [`App::build`] → [`App::serve`]. Agents are served by threads
//! of their own, each with its socket and its single-threaded runtime; console, API and background tasks run on the
//! runtime of the caller.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use fleet::OPAMP_PATH;
use server_base::auth::{LoginThrottle, Passwords};
use server_base::ca::CertificateSource;
use server_base::events::Hub;
use server_base::http::context::{About, Inner};
use server_base::http::serve::serve;
use server_base::secrets::Sealer;
use store::Store;
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::config::{Config, TlsChoice};
use crate::http::{Context, router};
use crate::listen::Listeners;
use crate::setup::{self, Ready};

pub use crate::setup::{FirstStart, SetupError as BuildError};

/// How long hosts may take to disconnect at shutdown.
const CLOSE_HOSTS: Duration = Duration::from_secs(2);

/// A server that is ready to serve.
#[derive(Debug)]
pub struct App {
    config: Config,
    store: Store,
    sealer: Sealer,
    certificates: Option<Arc<CertificateSource>>,
    hub: Arc<Hub>,
    fleet: fleet::Runtime,
    hosting: hosting::Runtime,
    first_start: FirstStart,
    restored_at: Option<String>,
}

/// Why a server stopped by itself.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// A socket or thread failed.
    #[error("cannot serve")]
    Io(#[from] io::Error),
    /// TLS does not accept our settings.
    #[error("cannot set up TLS")]
    Tls(#[from] rustls::Error),
}

/// Where a server can be reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Addresses {
    /// The OpAMP endpoint's URL.
    pub opamp: String,
    /// The URL of console and API, without a final slash.
    pub console: String,
}

impl App {
    /// Opens the data directory, or makes what is missing in it.
    pub async fn build(config: Config) -> Result<Self, BuildError> {
        let Ready { store, sealer, certificates, first_start, restored_at } = setup::prepare(&config).await?;
        let hub = Arc::new(Hub::new(store.server_epoch().0));
        let blobs = server_base::blobs::files::FileBlobs::open(&config.data_dir);
        let settings = fleet::Settings {
            terminates_tls: certificates.is_some(),
            max_agents: config.max_agents,
            max_message: config.max_message,
            trusted_proxies: config.trusted_proxies.clone(),
            write_behind: config.write_behind,
            agent_expiry: config.agent_expiry,
            rollout_patience: config.rollout_patience,
            blobs: blobs.clone(),
            server_ca: std::fs::read_to_string(config.ca_file())
                .ok()
                .filter(|_| config.tls == TlsChoice::Own),
            public_tls: certificates.is_some() || config.public_url.as_ref().is_some_and(|url| url.secure),
        };
        let fleet = fleet::Runtime::load(store.clone(), sealer.clone(), hub.clone(), settings).await?;
        let hosting = hosting::Runtime::load(
            store.clone(),
            sealer.clone(),
            hub.clone(),
            &config.data_dir,
            blobs,
            (config.ranges, config.timers),
        )
        .await?;
        let certificates = certificates.map(Arc::new);
        Ok(Self { config, store, sealer, certificates, hub, fleet, hosting, first_start, restored_at })
    }

    /// What is to be shown once.
    pub fn first_start(&self) -> &FirstStart {
        &self.first_start
    }

    /// SHA-256 of the authority's public key; `None` without TLS or with a certificate of one's own.
    pub fn ca_fingerprint(&self) -> Option<String> {
        self.certificates.as_ref().and_then(|source| source.authority_fingerprint())
    }

    /// The certificate authority's certificate, for clients; `None` where there is none of ours.
    pub fn ca_file(&self) -> Option<std::path::PathBuf> {
        (self.config.tls == TlsChoice::Own).then(|| self.config.ca_file())
    }

    /// The URLs that work on this machine with these sockets.
    pub fn local_addresses(&self, listeners: &Listeners) -> io::Result<Addresses> {
        let scheme = if self.certificates.is_some() { "https" } else { "http" };
        Ok(Addresses {
            opamp: format!("{scheme}://{}{OPAMP_PATH}", reachable(listeners.opamp_address()?)),
            console: format!("{scheme}://{}", reachable(listeners.console.local_addr()?)),
        })
    }

    /// The URLs that people and agents are told: those of `--public-url` where it is given.
    pub fn public_addresses(&self, listeners: &Listeners) -> io::Result<Addresses> {
        let Some(url) = &self.config.public_url else { return self.local_addresses(listeners) };
        let scheme = if self.certificates.is_some() || url.secure { "https" } else { "http" };
        let host = if url.host.contains(':') { format!("[{}]", url.host) } else { url.host.clone() };
        let port = listeners.opamp_address()?.port();
        Ok(Addresses { opamp: format!("{scheme}://{host}:{port}{OPAMP_PATH}"), console: url.text.clone() })
    }

    /// Serves until `shutdown` resolves, then stops in good order: agents are told to come back later (1001), open
    /// requests end, what is not written yet is written. `listening` is called once both listeners accept.
    ///
    /// # Errors
    /// When it cannot begin. Later failures are logged and survived.
    pub async fn serve(
        self,
        listeners: Listeners,
        listening: impl FnOnce(),
        shutdown: impl Future<Output = ()>,
    ) -> Result<(), ServeError> {
        let (stop, stopping) = watch::channel(false);
        let base = self.context(self.about(&listeners)?, stopping.clone());
        let agents = self.fleet.start(&base, listeners.opamp)?;
        self.hosting.start(&base);
        server_base::start(&base);
        let router = router(Context {
            base,
            fleet: self.fleet,
            hosting: self.hosting.clone(),
            readiness: Arc::default(),
            public_metrics: self.config.public_metrics,
        });
        let tls = self.certificates.as_ref().map(|source| source.server_config(&[b"h2", b"http/1.1"]));
        let console = TcpListener::from_std(listeners.console)?;
        let console = tokio::spawn(serve(console, tls.transpose()?, router, stopping));
        listening();

        shutdown.await;
        tracing::info!("stopping");
        stop.send_replace(true);
        agents.close_connections().await;
        let _ = console.await;
        let _ = tokio::time::timeout(CLOSE_HOSTS, self.hosting.disconnected()).await;
        agents.finish().await;
        let _ = tokio::task::spawn_blocking(move || self.store.close()).await;
        Ok(())
    }

    fn about(&self, listeners: &Listeners) -> io::Result<About> {
        let Addresses { opamp, console } = self.public_addresses(listeners)?;
        Ok(About {
            version: self.config.version.clone(),
            restored_at: self.restored_at.clone(),
            ca_fingerprint: self.ca_fingerprint(),
            authority_pem: self.ca_file().and_then(|path| std::fs::read_to_string(path).ok()),
            opamp_endpoint: opamp,
            public_url: console,
            secure: self.certificates.is_some(),
        })
    }

    fn context(&self, about: About, stopping: watch::Receiver<bool>) -> server_base::Context {
        server_base::Context::new(Inner {
            store: self.store.clone(),
            sealer: self.sealer.clone(),
            less_access: watch::Sender::new(0),
            hub: self.hub.clone(),
            passwords: Passwords::new(),
            throttle: LoginThrottle::default(),
            logins_failed: AtomicU64::new(0),
            proxies: self.config.trusted_proxies.clone(),
            streams: Arc::default(),
            certificates: self.certificates.clone(),
            started: Instant::now(),
            stopping,
            about,
        })
    }
}

/// An address that a program on this machine can connect to.
fn reachable(address: SocketAddr) -> SocketAddr {
    match address {
        SocketAddr::V4(v4) if v4.ip().is_unspecified() => ([127, 0, 0, 1], v4.port()).into(),
        SocketAddr::V6(v6) if v6.ip().is_unspecified() => (std::net::Ipv6Addr::LOCALHOST, v6.port()).into(),
        other => other,
    }
}
