//! The DNS server's sockets: UDP and TCP on each gateway address, bound even before the engine has created the bridge.
//! The sockets of a removed gateway are closed, so that clients fail fast.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::answer::{self, MAX_UDP_QUERY, Reply, ResponseKind, Transport, answer};
use super::limit::{ConcurrencyLimiter, RateLimiter};
use super::relay;
use super::upstream::{ResolverFiles, Upstreams};
use super::zone::Zone;
use crate::netd::Config;

/// Queries per second for each client. Excess packets are dropped.
const QUERIES_PER_SECOND: u32 = 5_000;
/// Maximum number of pending forwarded queries, per client and in total. Each holds a file descriptor.
const MAX_FORWARDS: (usize, usize) = (1024, 4096);
/// Maximum number of TCP connections, per client and in total.
const MAX_CONNECTIONS: (usize, usize) = (128, 512);
/// Idle, read and write timeout of a TCP connection.
const TCP_TIMEOUT: Duration = Duration::from_secs(10);

/// The DNS server of a host.
#[derive(Debug)]
pub struct Server {
    port: Option<u16>,
    shared: Arc<Shared>,
    /// The tasks of each gateway; ending them closes its sockets.
    gateways: BTreeMap<Ipv4Addr, (JoinSet<()>, SocketAddr)>,
}

/// Query counters since the process started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DnsCounters {
    /// Queries answered from the local zone.
    pub found: u64,
    /// Queries answered with NXDOMAIN.
    pub no_name: u64,
    /// Invalid queries, and queries from unknown clients.
    pub refused: u64,
    /// Forwarded queries.
    pub asked: u64,
    /// Forwarded queries without a response.
    pub failed: u64,
    /// Packets dropped by the rate limit.
    pub dropped: u64,
}

#[derive(Debug, Default)]
struct Counters {
    answered: AtomicU64,
    nxdomain: AtomicU64,
    refused: AtomicU64,
    forwarded: AtomicU64,
    failed: AtomicU64,
    dropped: AtomicU64,
}

#[derive(Debug)]
struct Shared {
    zone_config: RwLock<Arc<ZoneConfig>>,
    upstreams: Upstreams,
    rate: Mutex<RateLimiter>,
    forwards: ConcurrencyLimiter,
    connections: ConcurrencyLimiter,
    counters: Counters,
}

#[derive(Debug)]
struct ZoneConfig {
    zone: Zone,
    /// Configured upstream servers. If empty, the host's resolvers are used.
    upstreams: Vec<SocketAddr>,
    gateways: HashSet<IpAddr>,
}

impl Server {
    /// Creates a server without listeners. `port` overrides the configuration's; 0 lets the kernel choose one per
    /// gateway.
    pub fn new(config: &Config, port: Option<u16>, files: ResolverFiles) -> Self {
        let shared = Shared {
            zone_config: RwLock::new(Arc::new(ZoneConfig::new(config))),
            upstreams: Upstreams::new(files),
            rate: Mutex::new(RateLimiter::new(QUERIES_PER_SECOND)),
            forwards: ConcurrencyLimiter::new(MAX_FORWARDS.0, MAX_FORWARDS.1),
            connections: ConcurrencyLimiter::new(MAX_CONNECTIONS.0, MAX_CONNECTIONS.1),
            counters: Counters::default(),
        };
        Self { port, shared: Arc::new(shared), gateways: BTreeMap::new() }
    }

    /// Applies a configuration and opens any missing listeners. Returns each gateway's listen address or bind error;
    /// calling it again retries.
    pub async fn set(&mut self, config: &Config) -> Vec<(Ipv4Addr, io::Result<SocketAddr>)> {
        let mut next = ZoneConfig::new(config);
        next.zone.succeed(&self.shared.zone_config().zone);
        *self.shared.zone_config.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(next);
        let desired_gateways: Vec<_> =
            config.networks.iter().filter(|network| network.names).map(|network| network.gateway).collect();
        let port = self.port.unwrap_or(config.dns_port);
        let is_current = |address: SocketAddr, gateway: &Ipv4Addr| {
            desired_gateways.contains(gateway) && (port == 0 || address.port() == port)
        };
        let removed: Vec<_> =
            self.gateways.extract_if(.., |gateway, (_, address)| !is_current(*address, gateway)).collect();
        for (_, (mut tasks, _)) in removed {
            tasks.shutdown().await;
        }
        desired_gateways.into_iter().map(|gateway| (gateway, self.listen(gateway, port))).collect()
    }

    /// Returns the replica addresses that clients were given, as opposed to stable addresses.
    pub fn resolved(&self) -> BTreeSet<IpAddr> {
        self.shared.zone_config().zone.resolved()
    }

    /// Returns the counters since the process started.
    pub fn counters(&self) -> DnsCounters {
        let Counters { answered: found, nxdomain: no_name, refused, forwarded: asked, failed, dropped } =
            &self.shared.counters;
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        DnsCounters {
            found: get(found),
            no_name: get(no_name),
            refused: get(refused),
            asked: get(asked),
            failed: get(failed),
            dropped: get(dropped),
        }
    }

    fn listen(&mut self, gateway: Ipv4Addr, port: u16) -> io::Result<SocketAddr> {
        if let Some((_, address)) = self.gateways.get(&gateway) {
            return Ok(*address);
        }
        let (tcp, address) = tcp_socket(SocketAddr::from((gateway, port)))?;
        let udp = udp_socket(address)?;
        let mut tasks = JoinSet::new();
        tasks.spawn(serve_udp(udp, Arc::clone(&self.shared)));
        tasks.spawn(serve_tcp(tcp, Arc::clone(&self.shared)));
        self.gateways.insert(gateway, (tasks, address));
        Ok(address)
    }
}

impl ZoneConfig {
    fn new(config: &Config) -> Self {
        let gateways: HashSet<_> =
            config.networks.iter().map(|network| IpAddr::V4(network.gateway)).collect();
        let upstreams = config.dns.upstreams.iter().filter(|server| !gateways.contains(&server.ip()));
        Self { zone: Zone::new(config), upstreams: upstreams.copied().collect(), gateways }
    }
}

/// Binds a socket to an address that may not exist yet (`IP_FREEBIND`).
fn bind(address: SocketAddr, kind: Type, protocol: Protocol) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), kind, Some(protocol))?;
    socket.set_freebind_v4(true)?;
    // Lets a service publish port 53 on all addresses.
    socket.set_reuse_port(address.port() == 53)?;
    socket.set_nonblocking(true)?;
    if kind == Type::STREAM {
        // Permits binding over closing connections; an existing listener is still an error.
        socket.set_reuse_address(true)?;
    }
    socket.bind(&address.into())?;
    Ok(socket)
}

fn tcp_socket(address: SocketAddr) -> io::Result<(TcpListener, SocketAddr)> {
    let socket = bind(address, Type::STREAM, Protocol::TCP)?;
    socket.listen(128)?;
    let listener = TcpListener::from_std(socket.into())?;
    let address = listener.local_addr()?;
    Ok((listener, address))
}

fn udp_socket(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = bind(address, Type::DGRAM, Protocol::UDP)?;
    // Room for a burst of queries, as far as `net.core.rmem_max` allows.
    socket.set_recv_buffer_size(1 << 20)?;
    UdpSocket::from_std(socket.into())
}

/// Logs a socket error and sleeps briefly, so that the loop does not spin.
async fn back_off(error: &io::Error) {
    tracing::warn!("DNS socket error: {error}");
    tokio::time::sleep(Duration::from_millis(200)).await;
}

async fn serve_udp(socket: UdpSocket, shared: Arc<Shared>) {
    let socket = Arc::new(socket);
    // One extra byte, to detect an oversized packet.
    let mut buffer = vec![0; MAX_UDP_QUERY + 1];
    loop {
        let (length, from) = match socket.recv_from(&mut buffer).await {
            Ok(received) => received,
            Err(error) => {
                back_off(&error).await;
                continue;
            }
        };
        let packet = &buffer[..length];
        if length > MAX_UDP_QUERY || !shared.allows(from.ip()) {
            continue;
        }
        match shared.answer(from.ip(), packet, Transport::Udp) {
            Some(bytes) if bytes.is_empty() => {}
            Some(bytes) => {
                // A full send buffer drops the packet, as the network would.
                let _ = socket.try_send_to(&bytes, from);
            }
            None => shared.spawn_forward(&socket, packet, from),
        }
    }
}

async fn serve_tcp(listener: TcpListener, shared: Arc<Shared>) {
    loop {
        match listener.accept().await {
            Ok((stream, from)) => {
                let Some(permit) = shared.connections.try_acquire(from.ip()) else { continue };
                let shared = Arc::clone(&shared);
                tokio::spawn(async move {
                    let _permit = permit;
                    let _ = serve_connection(stream, from.ip(), &shared).await;
                });
            }
            Err(error) => back_off(&error).await,
        }
    }
}

async fn serve_connection(mut stream: TcpStream, from: IpAddr, shared: &Shared) -> io::Result<()> {
    loop {
        let length = timeout(TCP_TIMEOUT, stream.read_u16()).await??;
        let mut packet = vec![0; usize::from(length)];
        timeout(TCP_TIMEOUT, stream.read_exact(&mut packet)).await??;
        if !shared.allows(from) {
            return Ok(());
        }
        let response = match shared.answer(from, &packet, Transport::Tcp) {
            Some(bytes) => Some(bytes),
            None => shared.forward(from, &packet, Transport::Tcp).await,
        };
        // Close the connection if the message was not a query.
        let Some(response) = response.filter(|response| !response.is_empty()) else { return Ok(()) };
        let length = u16::try_from(response.len()).map_err(io::Error::other)?;
        let message = [&length.to_be_bytes()[..], &response].concat();
        timeout(TCP_TIMEOUT, stream.write_all(&message)).await??;
    }
}

impl Shared {
    fn zone_config(&self) -> Arc<ZoneConfig> {
        Arc::clone(&self.zone_config.read().unwrap_or_else(PoisonError::into_inner))
    }

    fn allows(&self, client: IpAddr) -> bool {
        let mut rate = self.rate.lock().unwrap_or_else(PoisonError::into_inner);
        let allowed = rate.allows(client, Instant::now());
        drop(rate);
        if !allowed {
            self.counters.dropped.fetch_add(1, Ordering::Relaxed);
        }
        allowed
    }

    /// Answers locally. Returns empty bytes for a message that is not a query, and `None` if it must be forwarded.
    fn answer(&self, client: IpAddr, packet: &[u8], transport: Transport) -> Option<Vec<u8>> {
        match answer(&self.zone_config().zone, client, packet, transport) {
            Reply::Answer(bytes, response_kind) => {
                let counter = match response_kind {
                    ResponseKind::Found => &self.counters.answered,
                    ResponseKind::NxDomain => &self.counters.nxdomain,
                    ResponseKind::Refused => &self.counters.refused,
                };
                counter.fetch_add(1, Ordering::Relaxed);
                Some(bytes)
            }
            Reply::Forward => None,
            Reply::Ignore => Some(Vec::new()),
        }
    }

    /// Forwards a query. Fails immediately with SERVFAIL if there are no upstreams or too many pending queries.
    async fn forward(&self, client: IpAddr, packet: &[u8], transport: Transport) -> Option<Vec<u8>> {
        self.counters.forwarded.fetch_add(1, Ordering::Relaxed);
        let response = match self.forwards.try_acquire(client) {
            Some(_permit) => {
                let zone_config = self.zone_config();
                let host_servers;
                let servers = if zone_config.upstreams.is_empty() {
                    host_servers = self.upstreams.servers(&zone_config.gateways);
                    &host_servers
                } else {
                    &zone_config.upstreams
                };
                relay::forward(servers, packet, transport).await
            }
            None => None,
        };
        response.or_else(|| {
            self.counters.failed.fetch_add(1, Ordering::Relaxed);
            answer::servfail(packet)
        })
    }

    fn spawn_forward(self: &Arc<Self>, socket: &Arc<UdpSocket>, packet: &[u8], from: SocketAddr) {
        let (shared, socket, packet) = (Arc::clone(self), Arc::clone(socket), packet.to_vec());
        tokio::spawn(async move {
            if let Some(response) = shared.forward(from.ip(), &packet, Transport::Udp).await {
                let _ = socket.send_to(&response, from).await;
            }
        });
    }
}

#[cfg(test)]
mod tests;
