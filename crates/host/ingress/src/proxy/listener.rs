//! Listening sockets, and the worker threads that receive accepted connections round-robin.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use socket2::{Domain, Socket, TcpKeepalive, Type};
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::client::Client;
use super::connection::{self, Server};

/// A client that accepts no data for this long is disconnected.
const SEND_TIMEOUT: Duration = Duration::from_secs(120);

/// Single-threaded runtimes. Each ends when its sender is dropped.
pub(super) struct Workers(Vec<(Handle, oneshot::Sender<()>)>);

impl Workers {
    pub(super) fn start(count: usize) -> io::Result<Self> {
        let start = |index| {
            let runtime = Builder::new_current_thread().enable_all().build()?;
            let (handle, (stop, stopped)) = (runtime.handle().clone(), oneshot::channel());
            std::thread::Builder::new()
                .name(format!("ingress-{index}"))
                .spawn(move || runtime.block_on(stopped))?;
            Ok((handle, stop))
        };
        (0..count).map(start).collect::<io::Result<_>>().map(Self)
    }
}

pub(super) struct Listener {
    pub(super) address: SocketAddr,
    task: JoinHandle<()>,
}

impl Listener {
    pub(super) fn open(
        ip: Option<IpAddr>,
        (port, tls): (u16, bool),
        server: &Arc<Server>,
        workers: &Arc<Workers>,
    ) -> io::Result<Self> {
        let socket = match ip {
            Some(ip) => bind((ip, port).into())?,
            None => bind((Ipv6Addr::UNSPECIFIED, port).into())
                .or_else(|_| bind((Ipv4Addr::UNSPECIFIED, port).into()))?,
        };
        let address = socket.local_addr()?;
        Ok(Self { address, task: tokio::spawn(accept(socket, tls, server.clone(), workers.clone())) })
    }

    /// Returns once the port is free.
    pub(super) async fn close(mut self) {
        self.task.abort();
        let _ = (&mut self.task).await;
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Binds a listening socket. Accepted sockets inherit its options.
fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_tcp_nodelay(true)?;
    socket.set_tcp_keepalive(
        &TcpKeepalive::new().with_time(SEND_TIMEOUT / 2).with_interval(SEND_TIMEOUT / 8),
    )?;
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(SEND_TIMEOUT))?;
    socket.bind(&address.into())?;
    socket.listen(4096)?;
    TcpListener::from_std(socket.into())
}

async fn accept(socket: TcpListener, tls: bool, server: Arc<Server>, workers: Arc<Workers>) {
    for (worker, (runtime, _)) in workers.0.iter().enumerate().cycle() {
        match socket.accept().await.and_then(|(stream, peer)| Ok((stream.into_std()?, peer))) {
            Ok((stream, peer)) => {
                let Ok(slot) = server.slots.clone().acquire_owned().await else { return };
                let client = Client::new(peer.ip().to_canonical(), tls, worker, slot);
                runtime.spawn(connection::serve(server.clone(), stream, client));
            }
            Err(error) => {
                tracing::warn!("ingress cannot accept a connection: {error}");
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        }
    }
}
