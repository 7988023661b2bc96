//! netd's main loop. Owns the DNS server and published ports, and handles control requests sequentially.

use std::future::Future;
use std::io;
use std::path::PathBuf;
use std::process;
use std::time::{Duration, Instant};

use host_proto::desired::Section;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::time::sleep_until;

use super::config::Config;
use super::control::{Control, PendingRequest};
use super::item::ItemStatus;
use super::proxy::Ingress;
use super::wire::{Request, Response, Status};
use crate::dns::{ResolverFiles, Server};
use crate::forward::Ports;
use crate::mesh::{self, Mesh};

/// Retry interval for listeners that failed to bind.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// Fallback file descriptor limit if the real one cannot be read. Every system allows at least this many.
const DEFAULT_FD_LIMIT: u64 = 1024;

/// Options for running netd.
#[derive(Debug)]
pub struct Options {
    /// Path of the control socket.
    pub socket: PathBuf,
    /// Initial configuration, typically from the agent's cache, so that DNS and ports work before the agent starts
    /// (R41).
    pub config: Config,
    /// The host's key and address; without them there is no mesh.
    pub mesh: Option<mesh::Identity>,
    /// Overrides the configuration's DNS port. Tests let the kernel choose (0).
    pub dns_port: Option<u16>,
    /// Files that list the host's upstream DNS servers.
    pub resolver: ResolverFiles,
    /// Drain timeout for open connections at shutdown.
    pub drain: Duration,
    /// File for the access log of the ingress proxy.
    pub access_log: Option<PathBuf>,
}

/// Errors that prevent netd from running.
#[derive(Debug, thiserror::Error)]
pub enum NetdError {
    /// The control socket cannot be bound.
    #[error("cannot listen on {}", path.display())]
    Socket {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// The signal handlers cannot be installed.
    #[error("cannot listen for signals")]
    Signals(#[source] io::Error),
}

impl Options {
    /// Returns the default options: standard resolver files and a 10-second drain timeout.
    pub fn new(socket: impl Into<PathBuf>, config: Config) -> Self {
        Self {
            socket: socket.into(),
            config,
            mesh: None,
            dns_port: None,
            resolver: ResolverFiles::default(),
            drain: Duration::from_secs(10),
            access_log: None,
        }
    }
}

/// Runs netd as a standalone process until SIGTERM or SIGINT. Raises the file descriptor limit to its maximum.
///
/// # Errors
/// Fails if the control socket cannot be bound. Other bind failures are not fatal: they are reported and retried.
pub async fn run(options: Options) -> Result<(), NetdError> {
    let mut terminate = signal(SignalKind::terminate()).map_err(NetdError::Signals)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(NetdError::Signals)?;
    let shutdown = async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    };
    serve(options, shutdown).await
}

/// Serves until `shutdown` completes, then stops accepting and drains open connections.
///
/// # Errors
/// Fails if the control socket cannot be bound.
pub async fn serve(options: Options, shutdown: impl Future<Output = ()>) -> Result<(), NetdError> {
    let control = Control::bind(&options.socket)
        .map_err(|source| NetdError::Socket { path: options.socket.clone(), source })?;
    let (request_tx, mut requests) = mpsc::channel::<PendingRequest>(16);
    let mut netd = Netd {
        started_at: Instant::now(),
        mesh: Mesh::start(options.mesh),
        server: Server::new(&options.config, options.dns_port, options.resolver),
        ports: Ports::new(raise_fd_limit()),
        ingress: Ingress::new(options.access_log, raise_fd_limit()),
        config: options.config,
        items: Vec::new(),
    };
    netd.apply().await;
    let requests = async {
        // An absolute deadline, so that requests cannot postpone the retry.
        let mut due = tokio::time::Instant::now();
        loop {
            let failing = netd.items.iter().any(|item| item.error.is_some());
            tokio::select! {
                Some((request, reply)) = requests.recv() => {
                    // The request is applied even if the client has disconnected.
                    let _ = reply.send(netd.handle_request(request).await);
                }
                () = sleep_until(due), if failing => {
                    netd.apply().await;
                    due = tokio::time::Instant::now() + RETRY_INTERVAL;
                }
            }
        }
    };
    tokio::select! {
        () = requests => {}
        () = control.accept(&request_tx) => {}
        () = shutdown => {}
    }
    let Netd { server, ports, ingress, .. } = netd;
    drop(server);
    tokio::join!(ports.drain(options.drain), ingress.drain(options.drain));
    let _ = std::fs::remove_file(&options.socket);
    Ok(())
}

struct Netd {
    started_at: Instant,
    mesh: Mesh,
    server: Server,
    ports: Ports,
    ingress: Ingress,
    config: Config,
    items: Vec<ItemStatus>,
}

impl Netd {
    async fn handle_request(&mut self, request: Request) -> Response {
        match request {
            Request::Set(config) => {
                self.config = *config;
                self.apply().await;
                Response::Results(self.items.clone())
            }
            Request::Status => Response::Status(Box::new(Status {
                version: env!("CARGO_PKG_VERSION").to_owned(),
                pid: process::id(),
                up_s: self.started_at.elapsed().as_secs(),
                items: self.items.clone(),
                mesh: Some(self.mesh.status()),
                dns: self.server.counters(),
                resolved: Some(self.server.resolved()),
                service_addresses: true,
                access_rules: true,
                holds_requests: true,
                ports: self.ports.counters(),
                ingress: self.ingress.status(),
            })),
        }
    }

    /// Applies the configuration. Ingress comes before DNS (STATE-2).
    async fn apply(&mut self) {
        let mut items = Vec::new();
        for port in self.ports.set(&self.config).await {
            items.push(ItemStatus::new(Section::Routes, port.route.as_str(), port.name, port.listening));
        }
        items.extend(self.ingress.set(self.config.ingress.as_ref()).await);
        for (gateway, listening) in self.server.set(&self.config).await {
            let network = self.config.networks.iter().find(|network| network.gateway == gateway);
            let id = network.map_or("", |network| network.id.as_str());
            items.push(ItemStatus::new(Section::Dns, id, format!("names on {gateway}"), listening));
        }
        // After the ports, so that a service that already publishes the mesh's port keeps it.
        self.mesh.set(self.config.mesh.clone()).await;
        for item in items.iter().filter(|item| item.error.is_some() && !self.items.contains(item)) {
            let error = item.error.as_deref().unwrap_or_default();
            tracing::warn!(item = item.name, "{}: {error}", item.name);
        }
        self.items = items;
    }
}

/// Raises the file descriptor limit to the hard limit and returns the effective limit.
fn raise_fd_limit() -> usize {
    let limit = match getrlimit(Resource::RLIMIT_NOFILE) {
        Ok((soft, hard)) if soft < hard && setrlimit(Resource::RLIMIT_NOFILE, hard, hard).is_ok() => hard,
        Ok((soft, _)) => soft,
        Err(_) => DEFAULT_FD_LIMIT,
    };
    usize::try_from(limit).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests;
