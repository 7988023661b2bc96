//! The reverse proxy. Each worker thread has its own runtime and backend connection pools, so a request never crosses
//! threads. Routes and certificates form one immutable table that is swapped without closing connections.
//!
//! A request passes through [`listener`], [`connection`], [`request`], [`guard`], [`gap`], [`forward`] and [`backend`].

mod access_log;
mod backend;
mod basic_auth;
mod body;
mod canary;
mod client;
mod connection;
mod failing_paths;
mod forward;
mod forward_auth;
mod gap;
mod guard;
mod headers;
mod listener;
pub(crate) mod path;
mod record;
mod request;
mod table;
mod tls;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use host_proto::canary::Comparison;
use host_proto::desired::{Certificate, DesiredState, Ingress};
use host_proto::id::{CertificateId, ReplicaId};
use host_proto::message::ServiceTraffic;
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, watch};

use self::access_log::AccessLog;
use self::backend::Backend;
use self::connection::Server;
use self::listener::{Listener, Workers};
use self::table::Table;

/// How long requests in flight keep a removed backend in [`Status::backends`].
const DRAIN_LIMIT: Duration = Duration::from_secs(30);

/// Routes and certificates that the proxy serves.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Config {
    /// Ports and routes.
    pub ingress: Ingress,
    /// Certificates. Where two have the same name, the first is used.
    pub certificates: Vec<Certificate>,
}

impl Config {
    /// The proxy's part of a desired state, without the ACME account key; `None` unless the host is an ingress host.
    pub fn from_state(state: &DesiredState) -> Option<Self> {
        let ingress = Ingress { acme: None, ..state.ingress.clone()? };
        Some(Self { ingress, certificates: state.certificates.clone() })
    }
}

/// Settings that are fixed while the proxy runs.
#[derive(Debug, Clone)]
pub struct Options {
    /// Address to listen on; all IPv4 and IPv6 addresses when absent.
    pub listen_ip: Option<IpAddr>,
    /// Worker threads.
    pub workers: usize,
    /// Maximum number of client connections. Further ones wait in the listen queue.
    pub max_connections: u32,
    /// A connection without a complete request for this long is closed.
    pub idle_timeout: Duration,
    /// File for the access log.
    pub access_log: Option<PathBuf>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            listen_ip: None,
            workers: std::thread::available_parallelism().map_or(1, |cores| cores.get().min(16)),
            max_connections: 50_000,
            idle_timeout: Duration::from_secs(75),
            access_log: None,
        }
    }
}

/// Proxy status that the agent reports to the server.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// Replicas that are routed to or have requests in flight.
    pub backends: BTreeSet<ReplicaId>,
    /// As in [`host_proto::message::IngressStatus::routes`].
    pub routes: Option<BTreeSet<String>>,
    /// Counters by service.
    pub traffic: Vec<ServiceTraffic>,
    /// The requests of each canary stage. Absent from a proxy that cannot split traffic.
    pub canaries: Option<BTreeMap<String, Comparison>>,
}

/// A running proxy. Dropping it closes all connections.
pub struct Proxy {
    options: Options,
    server: Arc<Server>,
    workers: Arc<Workers>,
    /// Keyed by configured port and TLS flag.
    listeners: BTreeMap<(u16, bool), Listener>,
    /// Removed backends, which live as long as a request holds a lease on them.
    retired: Vec<(Weak<Backend>, Instant)>,
}

impl Proxy {
    /// Starts the worker threads. Nothing listens before [`Self::apply`].
    ///
    /// # Errors
    /// When threads or the fallback certificate cannot be created.
    pub fn start(mut options: Options) -> io::Result<Self> {
        options.workers = options.workers.max(1);
        let table = Arc::new(ArcSwap::from_pointee(Table::default()));
        let server = Arc::new(Server {
            tls: tls::acceptor(table.clone()).map_err(io::Error::other)?,
            table,
            log: Arc::new(AccessLog::new(options.access_log.clone(), options.workers)),
            slots: Arc::new(Semaphore::new(options.max_connections as usize)),
            // The other domains keep half of the connections.
            held: Semaphore::new(options.max_connections as usize / 2),
            idle_timeout: options.idle_timeout,
            stopping: watch::channel(false).0,
        });
        let workers = Arc::new(Workers::start(options.workers)?);
        let weak = Arc::downgrade(&server);
        std::thread::Builder::new().name("ingress-log".to_owned()).spawn(move || housekeeping(&weak))?;
        Ok(Self { options, server, workers, listeners: BTreeMap::new(), retired: Vec::new() })
    }

    /// Serves a configuration, and returns the HTTP and HTTPS addresses. Calling it again retries a port that failed.
    pub async fn apply(&mut self, config: &Config) -> [io::Result<SocketAddr>; 2] {
        let old = self.server.table.load_full();
        let new = Table::build(config, &old, self.options.workers);
        self.retired.retain(|(backend, since)| backend.strong_count() > 0 && since.elapsed() < DRAIN_LIMIT);
        for (_, backend) in old.backends.iter().filter(|(key, _)| !new.backends.contains_key(key)) {
            backend.retire();
            self.retired.push((Arc::downgrade(backend), Instant::now()));
        }
        let ended: Vec<_> = old.gaps.iter().filter(|(domain, _)| !new.gaps.contains_key(*domain)).collect();
        self.server.table.store(Arc::new(new));
        for (_, gap) in ended {
            gap.end();
        }
        let desired = [(config.ingress.http_port, false), (config.ingress.https_port, true)];
        self.close_listeners(&desired).await;
        desired.map(|key| {
            if let Some(listener) = self.listeners.get(&key) {
                return Ok(listener.address);
            }
            let listener = Listener::open(self.options.listen_ip, key, &self.server, &self.workers)?;
            Ok(self.listeners.entry(key).or_insert(listener).address)
        })
    }

    /// Certificates of the last configuration that could not be loaded, with the reason.
    pub fn rejected_certificates(&self) -> Vec<(CertificateId, String)> {
        self.server.table.load().rejected.clone()
    }

    /// Backends in use and request counters.
    pub fn status(&self) -> Status {
        let table = self.server.table.load();
        let recent = self.retired.iter().filter(|(_, since)| since.elapsed() < DRAIN_LIMIT);
        let busy = recent.filter_map(|(backend, _)| backend.upgrade()).filter(|it| it.is_busy());
        Status {
            backends: table.backends.values().cloned().chain(busy).map(|it| it.replica.clone()).collect(),
            traffic: table.traffic(),
            routes: Some(table.route_keys()),
            canaries: Some(table.stages.iter().map(|(id, stage)| (id.clone(), stage.total())).collect()),
        }
    }

    /// Frees the ports, and returns a future that gives open requests `limit` to finish.
    pub async fn close(mut self, limit: Duration) -> impl Future<Output = ()> {
        self.close_listeners(&[]).await;
        self.server.stopping.send_replace(true);
        self.server.table.load().gaps.values().for_each(|gap| gap.abort());
        async move {
            let _ = tokio::time::timeout(limit, self.server.slots.acquire_many(self.options.max_connections))
                .await;
            self.server.log.flush();
            drop(self);
        }
    }

    async fn close_listeners(&mut self, keep: &[(u16, bool)]) {
        let closing: Vec<_> = self.listeners.extract_if(.., |key, _| !keep.contains(key)).collect();
        for (_, listener) in closing {
            listener.close().await;
        }
    }
}

/// Writes the access log and closes idle backend connections until the proxy is dropped.
fn housekeeping(server: &Weak<Server>) {
    loop {
        std::thread::sleep(Duration::from_millis(500));
        let Some(server) = server.upgrade() else { return };
        server.log.flush();
        server.table.load().backends.values().for_each(|backend| backend.prune());
    }
}
