//! UDP forwarding. Each client is pinned to one replica through its own socket, so that replies can be routed back. A
//! session expires after a minute of inactivity.

use std::collections::HashMap;
use std::io::{self, Read as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use socket2::SockRef;
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::sync::{Notify, OwnedSemaphorePermit};
use tokio::time::timeout;

use super::ListenerState;
use super::relay::BUFFER;
use super::sessions::SessionGuard;
use super::udp_socket::RouteSocket;

/// Idle timeout of a session.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// A client's address and the local address that it sent to, which together address a reply.
type Client = (SocketAddr, Option<IpAddr>);
type SessionTable = Arc<Mutex<HashMap<Client, Arc<Session>>>>;

#[derive(Debug)]
struct Session {
    upstream: SocketAddr,
    socket: UdpSocket,
    /// Whether the client has sent since the last idle check.
    client_active: AtomicBool,
    /// Stops the session's reply task.
    closed: Notify,
}

/// Resources that a session holds while open.
struct SessionResources {
    guard: SessionGuard,
    _permit: OwnedSemaphorePermit,
}

/// Forwards the packets of one route.
struct Forwarder {
    table: SessionTable,
    socket: Arc<RouteSocket>,
    state: Arc<ListenerState>,
}

/// Receives packets until dropped. The reply tasks then end on their idle timeout.
pub(super) async fn receive(route_socket: RouteSocket, state: Arc<ListenerState>) {
    let forwarder = Forwarder { table: SessionTable::default(), socket: Arc::new(route_socket), state };
    loop {
        match forwarder.socket.receive().await {
            Ok((packet, from, to)) => {
                if forwarder.send((from, to), &packet).await.is_none() {
                    forwarder.state.counters.dropped.fetch_add(1, Ordering::Relaxed);
                }
            }
            Err(error) => {
                tracing::debug!("cannot receive a packet: {error}");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

impl Forwarder {
    /// Forwards a packet. If the replica refused an earlier one, retries once with another.
    async fn send(&self, client: Client, packet: &[u8]) -> Option<()> {
        for _ in 0..2 {
            let session = self.session(client).await?;
            match session.socket.send(packet).await {
                Ok(sent) => {
                    session.client_active.store(true, Ordering::Relaxed);
                    self.state.counters.bytes_in.fetch_add(sent as u64, Ordering::Relaxed);
                    return Some(());
                }
                Err(_) => {
                    self.state.pool().record_failure(session.upstream, Instant::now());
                    remove_session(&self.table, client, &session);
                }
            }
        }
        None
    }

    async fn session(&self, client: Client) -> Option<Arc<Session>> {
        let known = lock(&self.table).get(&client).cloned();
        if let Some(session) = known {
            if self.state.pool().contains(session.upstream) {
                return Some(session);
            }
            remove_session(&self.table, client, &session);
        }
        let permit = Arc::clone(&self.state.budget).try_acquire_owned().ok()?;
        let upstream = *self.state.pool().order(Instant::now()).first()?;
        let session = Arc::new(Session {
            upstream,
            socket: connect_upstream(upstream).await.ok()?,
            client_active: AtomicBool::new(true),
            closed: Notify::new(),
        });
        lock(&self.table).insert(client, Arc::clone(&session));
        let resources =
            SessionResources { guard: self.state.sessions.register(upstream.ip()), _permit: permit };
        self.spawn_reply_task(client, Arc::clone(&session), resources);
        Some(session)
    }

    fn spawn_reply_task(&self, client: Client, session: Arc<Session>, resources: SessionResources) {
        let (table, route_socket, state) =
            (Arc::clone(&self.table), Arc::downgrade(&self.socket), Arc::clone(&self.state));
        state.counters.accepted.fetch_add(1, Ordering::Relaxed);
        state.counters.active.fetch_add(1, Ordering::Relaxed);
        tokio::spawn(async move {
            forward_replies(&session, &route_socket, client, &state, resources).await;
            state.counters.active.fetch_sub(1, Ordering::Relaxed);
            remove_session(&table, client, &session);
        });
    }
}

/// Forwards replies until the session is idle or closed, or the replica refuses. It holds the route's socket weakly, so
/// that a closed port is released immediately.
async fn forward_replies(
    session: &Session,
    route_socket: &Weak<RouteSocket>,
    client: Client,
    state: &ListenerState,
    mut resources: SessionResources,
) {
    loop {
        let received = tokio::select! {
            received = timeout(IDLE_TIMEOUT, receive_reply(&session.socket)) => received,
            () = session.closed.notified() => return,
            () = resources.guard.closed() => return,
        };
        match received {
            Ok(Ok(packet)) => {
                state.counters.bytes_out.fetch_add(packet.len() as u64, Ordering::Relaxed);
                let Some(route_socket) = route_socket.upgrade() else { return };
                let _ = route_socket.send(&packet, client.0, client.1).await;
            }
            Ok(Err(_)) => {
                state.pool().record_failure(session.upstream, Instant::now());
                return;
            }
            Err(_) if session.client_active.swap(false, Ordering::Relaxed) => {}
            Err(_) => return,
        }
    }
}

/// Waits for a packet without holding a buffer.
async fn receive_reply(socket: &UdpSocket) -> io::Result<Vec<u8>> {
    let read =
        |buffer: &mut Vec<u8>| (&*SockRef::from(socket)).read(buffer).map(|length| buffer[..length].to_vec());
    socket.async_io(Interest::READABLE | Interest::ERROR, || BUFFER.with_borrow_mut(read)).await
}

async fn connect_upstream(upstream: SocketAddr) -> io::Result<UdpSocket> {
    let local_ip: IpAddr = match upstream {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((local_ip, 0)).await?;
    socket.connect(upstream).await?;
    Ok(socket)
}

fn lock(table: &SessionTable) -> MutexGuard<'_, HashMap<Client, Arc<Session>>> {
    table.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Removes a session from the table, unless it was already replaced.
fn remove_session(table: &SessionTable, client: Client, session: &Arc<Session>) {
    session.closed.notify_one();
    let mut table = lock(table);
    if table.get(&client).is_some_and(|known| Arc::ptr_eq(known, session)) {
        table.remove(&client);
    }
}
