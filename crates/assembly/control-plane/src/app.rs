//! Assembles the server: `Config` → `App::build` → `App::serve`. Agents are served by dedicated threads, each with its
//! own socket and single-threaded runtime. The console, API and background tasks run on the caller's runtime.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use axum::Router;
use fleet::OPAMP_PATH;
use fleet_store::Store;
use server_base::auth::{LoginThrottle, Passwords};
use server_base::ca::CertificateSource;
use server_base::cluster::Cluster;
use server_base::events::Hub;
use server_base::history::History;
use server_base::http::context::{Inner, ServerMetadata};
use server_base::secrets::Sealer;
use server_base::tasks::{Supervisor, stopped};
use store::{OpenOptions, StoreError};
use tokio::io::DuplexStream;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::cluster::{Dispatcher, advertised_address};
use crate::config::{Config, TlsMode};
use crate::dev::Dev;
use crate::http::serve::{serve, serve_stream};
use crate::http::{Context, router};
use crate::listen::Listeners;
use crate::setup::{self, Prepared};
pub use crate::setup::{FirstStart, SetupError as BuildError};

/// How long hosts may take to disconnect at shutdown.
const HOST_CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long leaving the cluster may take.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long shutdown waits for the latest chart points to be stored.
const SAVE_CHARTS_TIMEOUT: Duration = Duration::from_secs(1);

/// A server that is ready to serve.
#[derive(Debug)]
pub struct App {
    config: Config,
    store: Store,
    supervisor: Supervisor,
    sealer: Sealer,
    certificates: Option<Arc<CertificateSource>>,
    hub: Arc<Hub>,
    history: History,
    fleet: fleet::Runtime,
    cluster: Arc<Cluster>,
    blobs: server_base::blobs::files::FileBlobs,
    /// With SQLite, loaded at build time. In a cluster, loaded when this server becomes the leader.
    hosting: Option<hosting_data::Runtime>,
    first_start: FirstStart,
    restored_at: Option<String>,
    dev: Option<Dev>,
}

/// An error that stops the server.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// A socket or thread failed.
    #[error("cannot serve")]
    Io(#[from] io::Error),
    /// rustls rejected the TLS configuration.
    #[error("cannot set up TLS")]
    Tls(#[from] rustls::Error),
    /// The other servers evicted this one, or the database lost commits. It can be built and served again.
    #[error("this server was evicted from the cluster because its lease expired or was lost")]
    Evicted,
}

/// The URLs of a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Addresses {
    /// The OpAMP endpoint's URL.
    pub opamp: String,
    /// The URL of the console and API, without a trailing slash.
    pub console: String,
}

/// The port that an in-memory connection is for.
#[derive(Debug, Clone, Copy)]
pub enum Port {
    Opamp,
    Console,
}

impl App {
    /// Opens the data directory, creating anything that is missing.
    pub async fn build(config: Config) -> Result<Self, BuildError> {
        let Prepared { store, blobs, sealer, certificates, first_start, restored_at } =
            setup::prepare(&config).await?;
        let supervisor = Supervisor::default();
        let cluster = Cluster::join(store.base(), &sealer, &supervisor)?;
        let hub = Arc::new(Hub::new(store.server_epoch().0));
        let history = History::load(store.base()).await?;
        let certificates = certificates.map(Arc::new);
        let public_host = config.public_url.as_ref().map(|url| url.host.as_str());
        let settings = fleet::Settings {
            hosts: server_base::ca::server_hosts(public_host, &config.addresses()),
            certificates: certificates.clone(),
            history: history.clone(),
            max_agents: config.max_agents,
            max_admissions: config.max_admissions,
            max_message: config.max_message,
            trusted_proxies: config.trusted_proxies.clone(),
            write_behind: config.write_behind,
            agent_expiry: config.agent_expiry,
            rollout_absence_timeout: config.rollout_patience,
            blobs: blobs.clone(),
            server_ca: std::fs::read_to_string(config.ca_file())
                .ok()
                .filter(|_| config.tls == TlsMode::BuiltInCa),
            public_tls: certificates.is_some() || config.public_url.as_ref().is_some_and(|url| url.secure),
        };
        let fleet =
            fleet::Runtime::load(store.clone(), sealer.clone(), hub.clone(), cluster.clone(), settings)
                .await?;
        let mut app = Self {
            config,
            store,
            supervisor,
            sealer,
            certificates,
            hub,
            history,
            fleet,
            cluster,
            blobs,
            hosting: None,
            first_start,
            restored_at,
            dev: None,
        };
        if !app.cluster.is_shared() {
            app.hosting = Some(app.load_hosting().await?);
        }
        Ok(app)
    }

    async fn load_hosting(&self) -> Result<hosting_data::Runtime, StoreError> {
        let Self { config, store, sealer, hub, blobs, .. } = self;
        let settings = (config.ranges, config.timers, config.trash_retention);
        let hosting = hosting::Runtime::load(
            store.base().into(),
            sealer.clone(),
            hub.clone(),
            &config.data_dir,
            blobs.clone(),
            settings,
        );
        Ok(hosting_data::Runtime::new(hosting.await?, blobs, crate::archive::offsite_settings(config)))
    }

    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The store with hosting's cache, for tests. In a cluster, the leader has a cache of its own.
    pub fn store(&self) -> hosting_store::Store {
        self.hosting.as_ref().map_or_else(|| self.store.base().into(), |it| it.store().clone())
    }

    /// Adds the routes of `muster dev`.
    pub fn enable_dev(&mut self) -> Dev {
        self.dev.get_or_insert_default().clone()
    }

    /// Supervises the server's background tasks.
    pub fn supervisor(&self) -> &Supervisor {
        &self.supervisor
    }

    /// Credentials generated at first start, to be shown once.
    pub fn first_start(&self) -> &FirstStart {
        &self.first_start
    }

    /// SHA-256 of the CA's public key; `None` without TLS or with a user-supplied certificate.
    pub fn ca_fingerprint(&self) -> Option<String> {
        self.certificates.as_ref().and_then(|source| source.ca_fingerprint())
    }

    /// Path of the built-in CA's certificate, if that CA is in use.
    pub fn ca_file(&self) -> Option<std::path::PathBuf> {
        (self.config.tls == TlsMode::BuiltInCa).then(|| self.config.ca_file())
    }

    /// The URLs for reaching these listeners from this machine.
    pub fn local_addresses(&self, listeners: &Listeners) -> io::Result<Addresses> {
        let scheme = if self.certificates.is_some() { "https" } else { "http" };
        Ok(Addresses {
            opamp: format!("{scheme}://{}{OPAMP_PATH}", connectable_address(listeners.opamp_address()?)),
            console: format!("{scheme}://{}", connectable_address(listeners.console.local_addr()?)),
        })
    }

    /// The URLs advertised to users and agents, based on `--public-url` if it is set.
    pub fn public_addresses(&self, listeners: &Listeners) -> io::Result<Addresses> {
        let Some(url) = &self.config.public_url else { return self.local_addresses(listeners) };
        let scheme = if self.certificates.is_some() || url.secure { "https" } else { "http" };
        let host = if url.host.contains(':') { format!("[{}]", url.host) } else { url.host.clone() };
        let port = listeners.opamp_address()?.port();
        Ok(Addresses { opamp: format!("{scheme}://{host}:{port}{OPAMP_PATH}"), console: url.text.clone() })
    }

    /// Serves until `shutdown` resolves, then shuts down gracefully: agents are closed with code 1001, open requests
    /// finish and pending writes are flushed. `listening` is called once both listeners accept connections.
    ///
    /// # Errors
    /// Fails if startup fails or the server is evicted. Other runtime errors are logged.
    pub async fn serve(
        self,
        listeners: Listeners,
        listening: impl FnOnce(),
        shutdown: impl Future<Output = ()>,
    ) -> Result<(), ServeError> {
        let addresses = self.public_addresses(&listeners)?;
        let tls = self
            .certificates
            .as_ref()
            .map(|source| source.server_config(&[b"h2", b"http/1.1"]))
            .transpose()?;
        let (console, proxies) =
            (TcpListener::from_std(listeners.console)?, self.config.trusted_proxies.clone());
        let accept = |router, stopping| {
            let console = tokio::spawn(serve(console, tls, proxies, router, stopping));
            listening();
            console
        };
        self.run(addresses, (listeners.opamp, listeners.cluster), accept, shutdown).await
    }

    /// Like [`Self::serve`], on in-memory connections without TLS, so that the server can run on a paused clock. Needs
    /// SQLite.
    pub async fn serve_in_memory(
        self,
        addresses: Addresses,
        mut connections: mpsc::UnboundedReceiver<(Port, DuplexStream)>,
        shutdown: impl Future<Output = ()>,
    ) -> Result<(), ServeError> {
        let (fleet, peer) = (self.fleet.clone(), SocketAddr::from(([127, 0, 0, 1], 1)));
        let accept = |router: Router, stopping: watch::Receiver<bool>| {
            tokio::spawn(async move {
                let mut stop = stopping.clone();
                loop {
                    let next = tokio::select! {
                        next = connections.recv() => next,
                        () = stopped(&mut stop) => None,
                    };
                    match next {
                        Some((Port::Opamp, stream)) => tokio::spawn(fleet.clone().serve_stream(stream, peer)),
                        Some((Port::Console, stream)) => {
                            tokio::spawn(serve_stream(stream, peer, router.clone(), stopping.clone()))
                        }
                        None => return,
                    };
                }
            })
        };
        self.run(addresses, (Vec::new(), None), accept, shutdown).await
    }

    /// Runs the server. `accept` starts serving the console's router, and returns a task that ends after the stop
    /// signal.
    async fn run(
        self,
        addresses: Addresses,
        (opamp, cluster): (Vec<std::net::TcpListener>, Option<std::net::TcpListener>),
        accept: impl FnOnce(Router, watch::Receiver<bool>) -> JoinHandle<()>,
        shutdown: impl Future<Output = ()>,
    ) -> Result<(), ServeError> {
        let (stop, stopping) = watch::channel(false);
        let base = self.context(self.metadata(addresses), stopping.clone());
        let agents = self.fleet.start(&base, opamp)?;
        server_base::start(&base);
        let retention = self.config.retention;
        base.supervise("retention", &base, move |base| server_base::retention::run(base, retention));
        let mut context = Context {
            sources: git_sources::Sources::new(base.clone(), self.fleet.store.clone(), &self.config.data_dir),
            base,
            fleet: self.fleet.clone(),
            cluster: self.cluster.clone(),
            hosting: None,
            readiness: Arc::default(),
            holds: Arc::default(),
            acme: self.config.acme.clone().map(crate::acme::Acme::new),
            public_metrics: self.config.public_metrics,
            disk_reserve: self.config.disk_reserve,
        };
        let (promote, leader) = watch::channel(None);
        let (public, peers) = match cluster {
            Some(listener) => {
                self.join(&context, listener, leader).await.map(|(public, peers)| (public, Some(peers)))?
            }
            None => {
                context.hosting.clone_from(&self.hosting);
                (start_leader(&context), None)
            }
        };
        let dev = self.dev.as_ref().map(|dev| dev.router(&context.base));
        context.acme.iter().for_each(|acme| acme.start(&context.base, public.clone()));
        let console = accept(public.merge(dev.unwrap_or_default()), stopping);

        let readiness = context.readiness.clone();
        let drained = async {
            shutdown.await;
            tracing::info!("stopping");
            readiness.drain();
            agents.drain(self.config.drain_timeout).await;
        };
        let evicted = tokio::select! {
            () = drained => false,
            () = self.cluster.until(|view| view.evicted) => true,
            never = self.take_over(&mut context, &promote) => match never {},
        };
        stop.send_replace(true);
        agents.close_connections().await;
        let _ = console.await;
        if let Some(hosting) = &context.hosting {
            let _ = tokio::time::timeout(HOST_CLOSE_TIMEOUT, hosting.disconnected()).await;
        }
        agents.finish().await;
        if let Some(hosting) = context.hosting.as_ref().filter(|_| !evicted) {
            let save = async { tokio::join!(hosting.save_charts(), self.fleet.save_charts()) };
            let _ = tokio::time::timeout(SAVE_CHARTS_TIMEOUT, save).await;
        }
        if let Some(peers) = peers {
            // If this fails, the lease expires instead.
            let _ = tokio::time::timeout(LEAVE_TIMEOUT, self.store.leave()).await;
            peers.abort();
        }
        self.close().await;
        if evicted { Err(ServeError::Evicted) } else { Ok(()) }
    }

    /// Closes the store. If the database has lost commits, first repeats the revocations that only memory still knows.
    async fn close(self) {
        if self.store.is_rewound()
            && let Err(error) = self.repeat_revocations().await
        {
            tracing::error!(
                error = &error as &dyn std::error::Error,
                "cannot revoke enrolment tokens and agents again"
            );
        }
        let _ = tokio::task::spawn_blocking(move || self.store.close()).await;
    }

    async fn repeat_revocations(&self) -> Result<(), BuildError> {
        let options = OpenOptions::administer(self.config.database(), self.config.version.clone());
        let options = self.config.storage().options(options);
        let store = setup::blocking(move || Store::open(options, server_base::clock::wall())).await??;
        let revoked = self.fleet.repeat_revocations(&store).await;
        setup::blocking(move || store.close()).await?;
        Ok(revoked?)
    }

    /// Starts the cluster listener and advertises its address. Returns the router of the console port.
    async fn join(
        &self,
        context: &Context,
        listener: std::net::TcpListener,
        leader: watch::Receiver<Option<Router>>,
    ) -> io::Result<(Router, JoinHandle<()>)> {
        let address = advertised_address(&self.config, listener.local_addr()?).await?;
        let Context { base, cluster, fleet, .. } = context.clone();
        let stopping = base.stopping.clone();
        let dispatcher = Dispatcher { base, cluster, fleet, follower: router(context.clone()), leader };
        let listener = TcpListener::from_std(listener)?;
        let peers = tokio::spawn(serve(
            listener,
            self.cluster.server_config(),
            Default::default(),
            dispatcher.internal(),
            stopping,
        ));
        tracing::info!(epoch = self.cluster.epoch(), %address, "joining the cluster as server {} at {address}", self.cluster.epoch());
        self.cluster.advertise(address).await;
        Ok((dispatcher.public(), peers))
    }

    /// Starts the leader's tasks once this server is the oldest member.
    async fn take_over(&self, context: &mut Context, promote: &watch::Sender<Option<Router>>) -> Infallible {
        let epoch = self.cluster.epoch();
        while context.hosting.is_none() {
            self.cluster.until(|view| view.members.first().is_some_and(|first| first.epoch == epoch)).await;
            match async {
                self.fleet.catch_up().await?;
                self.load_hosting().await
            }
            .await
            {
                Ok(hosting) => {
                    context.hosting = Some(hosting);
                    promote.send_replace(Some(start_leader(context)));
                    tracing::info!(epoch, "this server is the leader");
                }
                Err(error) => {
                    tracing::warn!(
                        error = &error as &dyn std::error::Error,
                        "cannot take over as the leader; retrying"
                    );
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
            }
        }
        std::future::pending().await
    }

    fn metadata(&self, Addresses { opamp, console }: Addresses) -> ServerMetadata {
        ServerMetadata {
            version: self.config.version.clone(),
            restored_at: self.restored_at.clone(),
            ca_fingerprint: self.ca_fingerprint(),
            ca_pem: self.ca_file().and_then(|path| std::fs::read_to_string(path).ok()),
            development: self.dev.is_some(),
            opamp_endpoint: opamp,
            public_url: console,
            secure: self.certificates.is_some(),
        }
    }

    fn context(&self, info: ServerMetadata, stopping: watch::Receiver<bool>) -> server_base::Context {
        server_base::Context::new(Inner {
            store: self.store.base(),
            sealer: self.sealer.clone(),
            access_changed: watch::Sender::new(0),
            hub: self.hub.clone(),
            history: self.history.clone(),
            status: Default::default(),
            passwords: Passwords::new(),
            throttle: LoginThrottle::default(),
            logins_failed: AtomicU64::new(0),
            proxies: self.config.trusted_proxies.clone(),
            streams: Arc::default(),
            certificates: self.certificates.clone(),
            acme_url: std::sync::OnceLock::new(),
            started: Instant::now(),
            stopping,
            supervisor: self.supervisor.clone(),
            info,
        })
    }
}

/// Starts the leader's tasks and returns its routes.
fn start_leader(context: &Context) -> Router {
    context.fleet.lead(&context.base);
    let fleet = fleet::Context::new(&context.fleet, context.base.clone());
    fleet::watch_agents(&fleet);
    fleet::watch_rollouts(&fleet);
    fleet::watch_sources(&fleet);
    fleet::expire_samples(&fleet);
    context.hosting.iter().for_each(|hosting| hosting.start(&context.base));
    server_base::start_leader_tasks(&context.base);
    if let (Some(acme), Some(hosting)) = (&context.acme, &context.hosting) {
        acme.lead(hosting.context(context.base.clone()).services.ingress.clone());
    }
    crate::holds::start(context);
    crate::status::start(context);
    let router = router(context.clone());
    if let Some(hosting) = &context.hosting {
        context.sources.start(router.clone(), hosting.data_context(context.base.clone()));
    }
    router
}

/// Replaces an unspecified address with loopback, so that local clients can connect.
fn connectable_address(address: SocketAddr) -> SocketAddr {
    match address {
        SocketAddr::V4(v4) if v4.ip().is_unspecified() => ([127, 0, 0, 1], v4.port()).into(),
        SocketAddr::V6(v6) if v6.ip().is_unspecified() => (std::net::Ipv6Addr::LOCALHOST, v6.port()).into(),
        other => other,
    }
}
