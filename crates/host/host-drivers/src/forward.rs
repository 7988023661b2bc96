//! The sockets of published ports. Binding reserves a port and detects when another process has it. The sockets also
//! proxy what DNAT does not translate: loopback, IPv6, and connections from this host's replicas. Changing the replicas
//! affects neither the listening socket nor open connections.
//!
//! `balance` picks an upstream, `tcp` and `udp` relay traffic (UDP through `udp_socket`), and `sessions` closes the
//! sessions of removed replicas.

mod balance;
mod relay;
mod sessions;
mod tcp;
mod udp;
mod udp_socket;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use balance::Pool;
use host_proto::desired::{Protocol, Route};
use host_proto::id::RouteId;
use serde::{Deserialize, Serialize};
use sessions::SessionTracker;
use socket2::{Domain, Socket, Type};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use udp_socket::RouteSocket;

use crate::netd::{Config, protocol};

/// How long sessions continue after their replica is removed.
const SESSION_GRACE: Duration = Duration::from_secs(30);

/// The published ports of a host.
#[derive(Debug)]
pub struct Ports {
    /// Limits sessions by the available file descriptors.
    budget: Arc<Semaphore>,
    sessions: SessionTracker,
    listeners: BTreeMap<ListenKey, Listener>,
}

/// The listen address of a route. Routes with equal keys conflict in the kernel.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ListenKey {
    protocol: Protocol,
    ip: Option<IpAddr>,
    port: u16,
}

#[derive(Debug)]
struct Listener {
    /// Aborting it closes the socket; open connections continue.
    task: JoinSet<()>,
    address: SocketAddr,
    state: Arc<ListenerState>,
}

/// State shared by a listener's tasks.
#[derive(Debug)]
struct ListenerState {
    pool: Mutex<Pool>,
    budget: Arc<Semaphore>,
    sessions: SessionTracker,
    counters: Counters,
}

/// The status of a route's port after `set`.
#[derive(Debug)]
pub struct PortResult {
    pub route: RouteId,
    /// Display name, such as `port 8080/tcp`.
    pub name: String,
    /// The listen address, or the bind error. The next `set` retries it.
    pub listening: io::Result<SocketAddr>,
}

/// Traffic counters of a port since it was opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PortCounters {
    /// Accepted TCP connections, or UDP clients.
    pub accepted: u64,
    /// Currently open sessions.
    pub active: u64,
    /// Sessions for which no replica was reachable.
    pub failed: u64,
    /// Packets dropped for lack of a session.
    pub dropped: u64,
    /// Bytes from clients.
    pub bytes_in: u64,
    /// Bytes to clients.
    pub bytes_out: u64,
}

#[derive(Debug, Default)]
struct Counters {
    accepted: AtomicU64,
    active: AtomicU64,
    failed: AtomicU64,
    dropped: AtomicU64,
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
}

impl Ports {
    /// `descriptors` is the process's file descriptor limit.
    pub fn new(descriptors: usize) -> Self {
        // A session takes two descriptors; a third of the limit is left for listeners, DNS and the control socket.
        let sessions = (descriptors / 3).clamp(16, Semaphore::MAX_PERMITS);
        Self {
            budget: Arc::new(Semaphore::new(sessions)),
            sessions: SessionTracker::new(SESSION_GRACE),
            listeners: BTreeMap::new(),
        }
    }

    /// Applies the routes of a configuration. An unchanged port keeps its socket. A route without upstreams keeps its
    /// port and resets connections, so that nothing else takes the port during an update.
    ///
    /// A deployment that moves between a wildcard and a specific address needs both for a while. The kernel would
    /// reject the second socket, so if their upstreams are equal the wildcard socket serves both.
    pub async fn set(&mut self, config: &Config) -> Vec<PortResult> {
        let desired: Vec<_> =
            config.routes.iter().filter_map(|route| Some((ListenKey::for_route(route)?, route))).collect();
        let mut by_port: BTreeMap<u16, Vec<usize>> = BTreeMap::new();
        for (index, (key, _)) in desired.iter().enumerate() {
            by_port.entry(key.port).or_default().push(index);
        }
        let same_port = |key: &ListenKey| by_port.get(&key.port).into_iter().flatten().copied();
        let covered_by: Vec<Option<usize>> = desired
            .iter()
            .map(|it| same_port(&it.0).find(|covering| covers(&desired[*covering], it)))
            .collect();
        let is_served = |key: &ListenKey| {
            same_port(key).any(|index| desired[index].0 == *key && covered_by[index].is_none())
        };
        let removed: Vec<_> = self.listeners.extract_if(.., |key, _| !is_served(key)).collect();
        for (_, mut listener) in removed {
            // Wait for it to close, because the port may be rebound immediately on another address.
            listener.task.shutdown().await;
        }
        let mut listening: Vec<io::Result<SocketAddr>> = Vec::with_capacity(desired.len());
        listening.resize_with(desired.len(), || Err(io::ErrorKind::NotConnected.into()));
        // Bind the wildcard addresses first.
        let mut order: Vec<usize> = (0..desired.len()).collect();
        order.sort_by_key(|index| covered_by[*index].is_some());
        for index in order {
            let (key, route) = desired[index];
            let is_duplicate = same_port(&key).any(|other| other < index && desired[other].0 == key);
            let covering = covered_by[index].filter(|covering| listening[*covering].is_ok());
            listening[index] = match (is_duplicate, covering) {
                (true, _) => Err(io::Error::new(
                    io::ErrorKind::AddrInUse,
                    "already in use by another service on this host",
                )),
                (false, Some(_)) => key.check_address(),
                (false, None) => self.serve(key, route),
            };
        }
        self.sessions.retire(|ip| config.has_address(ip));
        let result = |((key, route), listening): ((ListenKey, &Route), _)| PortResult {
            route: route.id.clone(),
            name: key.name(),
            listening,
        };
        desired.into_iter().zip(listening).map(result).collect()
    }

    /// Returns the counters by port name.
    pub fn counters(&self) -> BTreeMap<String, PortCounters> {
        self.listeners.iter().map(|(key, listener)| (key.name(), listener.state.counters.read())).collect()
    }

    /// Closes all ports and waits up to `timeout` for open sessions to end.
    pub async fn drain(mut self, timeout: Duration) {
        self.listeners.clear();
        let _ = tokio::time::timeout(timeout, self.sessions.wait_idle()).await;
    }

    fn serve(&mut self, key: ListenKey, route: &Route) -> io::Result<SocketAddr> {
        let upstreams: Vec<_> =
            route.upstreams.iter().map(|upstream| SocketAddr::new(upstream.ip, upstream.port)).collect();
        if let Some(listener) = self.listeners.get(&key) {
            listener.state.pool().replace(upstreams);
            return Ok(listener.address);
        }
        let socket = key.bind()?;
        let address = socket
            .local_addr()?
            .as_socket()
            .ok_or_else(|| io::Error::other("cannot get the socket's local address"))?;
        let state = Arc::new(ListenerState {
            pool: Mutex::new(Pool::new(upstreams)),
            budget: Arc::clone(&self.budget),
            sessions: self.sessions.clone(),
            counters: Counters::default(),
        });
        let mut task = JoinSet::new();
        match key.protocol {
            Protocol::Tcp => {
                let listener = tokio::net::TcpListener::from_std(socket.into())?;
                task.spawn(tcp::accept(listener, Arc::clone(&state)));
            }
            Protocol::Udp => {
                task.spawn(udp::receive(RouteSocket::new(socket)?, Arc::clone(&state)));
            }
        }
        self.listeners.insert(key, Listener { task, address, state });
        Ok(address)
    }
}

impl ListenKey {
    fn for_route(route: &Route) -> Option<Self> {
        Some(Self { protocol: protocol(route.kind)?, ip: route.listen_ip, port: route.listen_port? })
    }

    /// Ranks how many addresses the key covers: one, all IPv4, the IPv6 wildcard, or unspecified (both families).
    const fn wildcard_rank(&self) -> u8 {
        match self.ip {
            None => 3,
            Some(IpAddr::V6(ip)) if ip.is_unspecified() => 2,
            Some(IpAddr::V4(ip)) if ip.is_unspecified() => 1,
            Some(_) => 0,
        }
    }

    /// Checks that the host has the address, and returns where the route would listen.
    fn check_address(&self) -> io::Result<SocketAddr> {
        let ip = self.ip.unwrap_or(Ipv6Addr::UNSPECIFIED.into());
        Self { port: 0, ..*self }.bind_to(SocketAddr::new(ip, 0)).map_err(clarify_bind_error)?;
        Ok(SocketAddr::new(ip, self.port))
    }

    fn name(&self) -> String {
        let protocol = match self.protocol {
            Protocol::Tcp => "tcp",
            Protocol::Udp => "udp",
        };
        match self.ip {
            Some(ip) => format!("port {}/{protocol}", SocketAddr::new(ip, self.port)),
            None => format!("port {}/{protocol}", self.port),
        }
    }

    /// Binds the socket. Without an address it is dual-stack, or IPv4-only on a host without IPv6.
    fn bind(&self) -> io::Result<Socket> {
        match self.ip {
            Some(ip) => self.bind_to(SocketAddr::new(ip, self.port)).map_err(clarify_bind_error),
            None => match self.bind_to(SocketAddr::from((Ipv6Addr::UNSPECIFIED, self.port))) {
                Err(error) if is_ipv6_unavailable(&error) => {
                    self.bind_to(SocketAddr::from((Ipv4Addr::UNSPECIFIED, self.port)))
                }
                bound => bound,
            },
        }
    }

    fn bind_to(&self, address: SocketAddr) -> io::Result<Socket> {
        let kind = match self.protocol {
            Protocol::Tcp => Type::STREAM,
            Protocol::Udp => Type::DGRAM,
        };
        let socket = Socket::new(Domain::for_address(address), kind, None)?;
        socket.set_nonblocking(true)?;
        if self.ip.is_none() && address.is_ipv6() {
            socket.set_only_v6(false)?;
        }
        if self.protocol == Protocol::Tcp {
            // Permits binding over closing connections; an existing listener is still an error.
            socket.set_reuse_address(true)?;
        }
        if self.port == 53 && address.ip().is_unspecified() {
            // Our DNS server has this port on the gateways; its more specific sockets keep their traffic.
            socket.set_reuse_port(true)?;
        }
        socket.bind(&address.into())?;
        if self.protocol == Protocol::Tcp {
            socket.listen(1024)?;
        }
        Ok(socket)
    }
}

/// Whether the first route's socket covers the second's address and has the same upstreams.
fn covers((covering, route): &(ListenKey, &Route), (key, other): &(ListenKey, &Route)) -> bool {
    let includes_address = covering.wildcard_rank() > key.wildcard_rank()
        && (covering.wildcard_rank() > 1 || key.ip.is_some_and(|ip| ip.is_ipv4()));
    let upstreams_of = |route: &Route| -> BTreeSet<SocketAddr> {
        route.upstreams.iter().map(|upstream| SocketAddr::new(upstream.ip, upstream.port)).collect()
    };
    includes_address
        && (covering.protocol, covering.port) == (key.protocol, key.port)
        && covering.port != 0
        && upstreams_of(route) == upstreams_of(other)
}

/// Replaces the kernel's unclear message for `EADDRNOTAVAIL`.
fn clarify_bind_error(error: io::Error) -> io::Error {
    match error.kind() {
        kind @ io::ErrorKind::AddrNotAvailable => {
            io::Error::new(kind, "the address is not assigned to this host")
        }
        _ => error,
    }
}

/// Whether binding failed for lack of IPv6: `EAFNOSUPPORT` (97), or `EADDRNOTAVAIL` (99) if it is disabled.
fn is_ipv6_unavailable(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(97 | 99))
}

impl ListenerState {
    fn pool(&self) -> MutexGuard<'_, Pool> {
        self.pool.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Counters {
    fn read(&self) -> PortCounters {
        let Self { accepted, active, failed, dropped, bytes_in, bytes_out } = self;
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        PortCounters {
            accepted: get(accepted),
            active: get(active),
            failed: get(failed),
            dropped: get(dropped),
            bytes_in: get(bytes_in),
            bytes_out: get(bytes_out),
        }
    }
}

#[cfg(test)]
mod tests;
