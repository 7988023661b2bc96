//! Loads the fleet's state and serves agents. Each listening socket has its own thread and single-threaded runtime;
//! background tasks run on the caller's runtime.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use fleet_store::Store;
use opamp_proto::ServerCapabilities;
use opamp_proto::server::SessionSettings;
use opamp_proto::wire::ServerCapabilities as Bit;
use opamp_server::{Server, TlsSource};
use server_base::blobs::files::FileBlobs;
use server_base::cluster::{Cluster, Member};
use server_base::events::Hub;
use server_base::http::client_address::TrustedProxies;
use server_base::secrets::Sealer;
use server_base::tasks::stopped;
use server_base::{coalescing, error_chain};
use store::StoreError;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::agents::{self};
use crate::attestation::{self, Attestation};
use crate::cluster::{calls, invalidation};
use crate::components::Components;
use crate::configs::Configs;
use crate::enrolment::{self, Credentials};
use crate::metrics::Metrics;
use crate::opamp::{AgentQuota, Endpoint, MessageCaptures, WriteBehind};
use crate::peers::Peers;
use crate::rollouts::Rollouts;
use crate::trust::{self, Trust};
use crate::usage::{self, Usage};

/// The path of the OpAMP endpoint (MODEL-7).
pub const OPAMP_PATH: &str = "/v1/opamp";

/// Timeout for agents to close at shutdown. The whole shutdown is limited to ten seconds.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(4);
/// Timeout for the final write at shutdown. Only reached if the writer keeps panicking.
const FINAL_WRITE_TIMEOUT: Duration = Duration::from_mins(5);

/// Fleet settings.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Maximum number of stored agents.
    pub max_agents: Option<u64>,
    /// Maximum number of connections that may be waiting for admission.
    pub max_admissions: usize,
    /// Maximum size of an OpAMP message in bytes.
    pub max_message: opamp_proto::limits::MessageLimit,
    /// Proxies whose forwarded headers are trusted.
    pub trusted_proxies: TrustedProxies,
    /// Interval between writes of agent reports.
    pub write_behind: Duration,
    /// How long a disconnected agent is kept.
    pub agent_expiry: Option<Duration>,
    /// How long a rollout waits for an agent's response.
    pub rollout_absence_timeout: Option<Duration>,
    /// Where package files are stored.
    pub blobs: FileBlobs,
    /// Whether agents reach the server over TLS.
    pub public_tls: bool,
    /// The server's own CA in PEM, if it issued the server's certificate.
    pub server_ca: Option<String>,
    /// The server's own host names and addresses.
    pub hosts: Vec<String>,
    /// The source of the server's TLS certificate.
    pub certificates: Option<Arc<server_base::ca::CertificateSource>>,
    /// Whether the database has lost changes.
    pub history: server_base::history::History,
}

/// The fleet's state in one server process. Clones share it.
#[derive(Debug, Clone)]
pub struct Runtime {
    pub settings: Settings,
    pub store: Store,
    pub server: Server<Endpoint>,
    pub credentials: Arc<Credentials>,
    pub(crate) quota: Arc<AgentQuota>,
    pub(crate) hub: Arc<Hub>,
    pub configs: Arc<Configs>,
    pub usage: Usage,
}

impl Runtime {
    /// Loads credentials and assignments from the store.
    pub async fn load(
        store: Store,
        sealer: Sealer,
        hub: Arc<Hub>,
        cluster: Arc<Cluster>,
        settings: Settings,
    ) -> Result<Self, StoreError> {
        let cursor = invalidation::Cursor::at_end(&store).await?;
        let peers = Arc::new(Peers::new(cluster, store.clone()));
        let credentials = Arc::new(Credentials::default());
        for (hash, credential) in store.credential_hashes().await? {
            credentials.add(hash, &credential);
        }
        let counts = store.agent_counts().await?;
        let quota = Arc::new(AgentQuota::new(counts.total + counts.replaced, settings.max_agents));
        let trust = Trust::load(store.clone(), sealer.clone(), settings.certificates.is_some()).await?;
        let attestation =
            Attestation::new(sealer.clone(), settings.hosts.clone(), settings.certificates.clone());
        let configs =
            Arc::new(Configs::load(store.clone(), sealer, hub.clone(), peers.clone(), &settings).await?);
        let endpoint = Endpoint {
            store: store.clone(),
            credentials: credentials.clone(),
            write_queue: Arc::default(),
            hub: hub.clone(),
            configs: configs.clone(),
            quota: quota.clone(),
            counters: Arc::default(),
            proxies: settings.trusted_proxies.clone(),
            epoch: store.server_epoch(),
            sessions: AtomicU64::new(0),
            captures: MessageCaptures::default(),
            trust,
            components: Components::load(store.clone()).await?,
            custom_messages: Default::default(),
            restart_started: Default::default(),
            restart_reports: Default::default(),
            attestation,
            peers,
            cursor,
        };
        let server = Server::with_environment(
            endpoint,
            protocol_settings(&settings),
            server_base::clock::now_utc().into(),
            server_base::random::fill,
        );
        attestation::reload(&server).await?;
        let proxies = settings.trusted_proxies.clone();
        server.set_trusted_proxies(move |address| proxies.trusts(address));
        server.admission().set_limit(settings.max_admissions);
        crate::package_download::mount(&server, configs.clone(), settings.blobs.clone());
        crate::configs::own_metrics::mount(&server);
        Ok(Self { settings, store, server, credentials, quota, hub, configs, usage: Usage::default() })
    }

    /// The OpAMP endpoint's metrics.
    pub fn metrics(&self) -> Metrics {
        Metrics(self.clone())
    }

    /// Accepts agents on `sockets` and starts the background tasks.
    pub fn start(
        &self,
        base: &server_base::Context,
        sockets: Vec<std::net::TcpListener>,
    ) -> io::Result<Serving> {
        let tls = base.certificates.as_ref().map(|source| self.tls(source)).transpose()?;
        let (shutdown_tx, shutdown_rx) = watch::channel(false);
        let mut threads = Vec::new();
        for (number, socket) in sockets.into_iter().enumerate() {
            let server = self.server.clone();
            let runtime = coalescing::runtime(&socket, move || coalescing::Counts {
                open: (server.websockets() + server.http_connections()) as u64,
                accepted: server.traffic().accepted().get(),
                admitted: server.traffic().admitted().get(),
            })?;
            let agents = AgentThread {
                server: self.server.clone(),
                tls: tls.clone(),
                stopping: base.stopping.clone(),
                shutdown_rx: shutdown_rx.clone(),
            };
            let body = move || runtime.block_on(agents.run(socket));
            threads.push(std::thread::Builder::new().name(format!("agents-{number}")).spawn(body)?);
        }
        let writer = WriteBehind {
            store: self.store.clone(),
            server: self.server.clone(),
            write_queue: self.server.handler().write_queue.clone(),
            hub: self.hub.clone(),
            interval: self.settings.write_behind,
            backlog: Vec::new(),
        };
        // The backlog outlives a panic, and the task outlives the others so that it can store the last reports.
        let writer = Arc::new(tokio::sync::Mutex::new(writer));
        let writer = base.supervisor.run("agent reports", move || {
            let (writer, shutdown) = (writer.clone(), shutdown_rx.clone());
            async move { writer.lock().await.run(shutdown).await }
        });
        self.start_tasks(base);
        Ok(Serving { server: self.server.clone(), shutdown_tx, writer: tokio::spawn(writer), threads })
    }

    /// Serves one agent connection that needs no TLS, on the caller's runtime.
    pub async fn serve_stream(
        self,
        io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        peer: SocketAddr,
    ) {
        self.server.serve_stream(io, opamp_server::Peer { address: Some(peer), certificate: None }).await;
    }

    /// Rereads everything that an earlier leader may have changed. Call it before [`Self::lead`].
    pub async fn catch_up(&self) -> Result<(), StoreError> {
        invalidation::catch_up(&self.server, true).await
    }

    /// Revokes the tokens and agents that this server knows to be revoked, in a database that has lost commits.
    pub async fn repeat_revocations(&self, store: &Store) -> Result<(), StoreError> {
        enrolment::repeat_revocations(&self.credentials, store).await?;
        trust::changes::revoke_again(&self.server, store).await
    }

    /// Starts the rollouts and the other tasks that only the leader runs.
    pub fn lead(&self, base: &server_base::Context) {
        self.configs.become_leader();
        base.supervise("trust cleanup", &(self.store.clone(), base.history.clone()), trust::task::prune);
        base.supervise("agent restarts", &self.server, crate::restarts::run);
        base.supervise("agent expiry", self, agents::expiry::run);
        base.supervise("throughput chart", &self.server, crate::throughput::sample);
        base.supervise("telemetry usage", &(self.usage.clone(), self.server.clone()), usage::run);
    }

    /// Stores the latest points of the throughput chart and of the sources' usage.
    pub async fn save_charts(&self) {
        self.configs.telemetry.chart.save(&self.store).await;
        self.usage.finish(&self.server).await;
    }

    /// The routes that other servers call on the cluster listener.
    pub fn peer_router(&self) -> axum::Router {
        calls::router(self.server.clone())
    }

    /// How many notices this server has published.
    pub fn published(&self) -> u64 {
        self.server.handler().peers.published()
    }

    /// Waits until the other servers have applied this one's changes.
    pub async fn wait_for_peers(&self) {
        self.server.handler().peers.wait_for_catch_up().await;
    }

    /// Rereads the cached state on all servers, after a write whose outcome is unknown.
    pub fn invalidate(&self) {
        self.server.handler().peers.reload_requested.notify_one();
    }

    /// The server that holds an agent's session, if any.
    pub async fn session_owner(&self, uid: &str) -> Option<Member> {
        let (uid, cluster) = (uid.parse().ok()?, &self.server.handler().peers.cluster);
        let epoch = self.store.agent_owners(vec![uid]).await.ok()?.pop()??;
        cluster.members().into_iter().find(|member| member.epoch == epoch)
    }

    fn tls(&self, source: &server_base::ca::CertificateSource) -> io::Result<TlsSource> {
        let mut plain = source.server_config(&[b"http/1.1"]).map_err(io::Error::other)?;
        let mut mutual = source.mutual_config(&[b"http/1.1"]).map_err(io::Error::other)?;
        // Session tickets are useless: agents reconnect after this process has exited, and its 256 cached sessions are
        // lost with it.
        for config in [&mut plain, &mut mutual] {
            Arc::make_mut(config).send_tls13_tickets = 0;
        }
        let server = self.server.clone();
        Ok(Arc::new(move || {
            Arc::clone(if server.handler().trust.wants_certificates() { &mutual } else { &plain })
        }))
    }

    fn start_tasks(&self, base: &server_base::Context) {
        base.supervise("silent agents", &self.server, agents::silence::run);
        base.supervise("agent monitor", &self.server, agents::monitor::run);
        base.supervise("server heartbeat", self, crate::agents::heartbeat::run);
        base.supervise("restart results", &self.server, crate::restarts::store_reports);
        base.supervise("message attestation", &self.server, attestation::run);
        base.supervise("agent trust", &self.server, trust::task::run);
        if self.store.is_shared() {
            base.supervise("cluster notices", &self.server.handler().peers, Peers::run);
            base.supervise("cache invalidation", &self.server, invalidation::run);
        }
        base.supervise("rollouts", self, |Self { configs, server, store, hub, settings, .. }| {
            Rollouts::new(configs, server, store, hub, settings.rollout_absence_timeout).run()
        });
    }
}

/// A running OpAMP endpoint.
#[derive(Debug)]
pub struct Serving {
    server: Server<Endpoint>,
    shutdown_tx: watch::Sender<bool>,
    writer: tokio::task::JoinHandle<()>,
    threads: Vec<std::thread::JoinHandle<()>>,
}

impl Serving {
    /// Refuses new WebSockets and closes the open ones evenly over `period`.
    pub async fn drain(&self, period: Duration) {
        if !period.is_zero() {
            self.server.drain(period).await;
        }
    }

    /// Asks connected agents to reconnect later, and waits briefly for them to close.
    pub async fn close_connections(&self) {
        self.server.close(CLOSE_TIMEOUT).await;
    }

    /// Stores the pending reports and ends the threads.
    pub async fn finish(self) {
        self.shutdown_tx.send_replace(true);
        let configs = &self.server.handler().configs;
        let outlines = configs.ledger.flush(&configs.store, &configs.peers);
        let restarts = async {
            let reports = self.server.handler().restart_reports.take();
            if reports.is_empty() { Ok(()) } else { configs.store.report_restarts(reports).await }
        };
        let writes = async { tokio::join!(self.writer, outlines, restarts) };
        let _ = tokio::time::timeout(FINAL_WRITE_TIMEOUT, writes).await;
        let join = move || self.threads.into_iter().for_each(|thread| drop(thread.join()));
        let _ = tokio::task::spawn_blocking(join).await;
    }
}

/// State of a thread that serves agents.
struct AgentThread {
    server: Server<Endpoint>,
    tls: Option<TlsSource>,
    stopping: watch::Receiver<bool>,
    shutdown_rx: watch::Receiver<bool>,
}

impl AgentThread {
    async fn run(mut self, socket: std::net::TcpListener) {
        let mut stopping = self.stopping.clone();
        let stop = async move { stopped(&mut stopping).await };
        let served = match TcpListener::from_std(socket) {
            Ok(listener) => self.server.serve(listener, self.tls.clone(), stop).await,
            Err(error) => Err(error),
        };
        if let Err(error) = served {
            tracing::error!(error = %error_chain(&error), "an OpAMP listener thread stopped accepting connections");
        }
        let _ = self.shutdown_rx.wait_for(|shutdown_tx| *shutdown_tx).await;
    }
}

fn protocol_settings(config: &Settings) -> opamp_server::Settings {
    // Advertise only implemented capabilities (S6).
    let capabilities: ServerCapabilities = [
        Bit::AcceptsStatus,
        Bit::OffersRemoteConfig,
        Bit::AcceptsEffectiveConfig,
        Bit::OffersPackages,
        Bit::AcceptsPackagesStatus,
        Bit::AcceptsConnectionSettingsRequest,
        Bit::OffersConnectionSettings,
    ]
    .into_iter()
    .collect();
    opamp_server::Settings {
        path: OPAMP_PATH.to_owned(),
        max_message: config.max_message,
        session: SessionSettings { capabilities, ..SessionSettings::default() },
        ..opamp_server::Settings::default()
    }
}
