//! Connects to a port from inside a container's network namespace, so that loopback listeners can be reached.

use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use bollard::query_parameters::InspectContainerOptions;
use nix::sched::{CloneFlags, setns};
use reconcile::StepError;
use tokio::net::TcpStream;

use super::Engine;
use super::errors::{retryable, with_timeout};
use super::exec::is_in_container;

const TIMEOUT: Duration = Duration::from_secs(10);

impl Engine {
    /// Connects to a port of a running container: on loopback, or else on one of the container's addresses.
    pub async fn dial(&self, container: &str, port: u16) -> Result<TcpStream, StepError> {
        let call = self.docker.inspect_container(container, None::<InspectContainerOptions>);
        let found = with_timeout(TIMEOUT, "inspect", call).await?;
        let pid = found.state.and_then(|it| i32::try_from(it.pid?).ok()).unwrap_or(0);
        let namespace =
            File::open(format!("/proc/{pid}/ns/net")).ok().filter(|_| is_in_container(pid, container));
        let namespace = namespace.ok_or_else(|| retryable("the container is not running".to_owned()))?;
        let networks = found.network_settings.and_then(|it| it.networks).unwrap_or_default();
        let mut addresses: Vec<IpAddr> = vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
        addresses.extend(networks.into_values().filter_map(|it| it.ip_address?.parse::<IpAddr>().ok()));
        let (done, result) = tokio::sync::oneshot::channel();
        let connected = async {
            // Entering a namespace changes the thread, so it cannot be a pooled one.
            std::thread::Builder::new()
                .spawn(move || drop(done.send(connect(&namespace, &addresses, port))))?;
            let stream = result.await.map_err(io::Error::other)??;
            stream.set_nodelay(true)?;
            stream.set_nonblocking(true)?;
            TcpStream::from_std(stream)
        };
        connected.await.map_err(|error| match error.kind() {
            io::ErrorKind::ConnectionRefused => {
                retryable(format!("connection refused: nothing listens on port {port}"))
            }
            _ => retryable(format!("cannot connect to port {port}: {error}")),
        })
    }
}

fn connect(namespace: &File, addresses: &[IpAddr], port: u16) -> io::Result<std::net::TcpStream> {
    setns(namespace, CloneFlags::CLONE_NEWNET)?;
    for address in addresses {
        match std::net::TcpStream::connect_timeout(&SocketAddr::new(*address, port), TIMEOUT) {
            // Refused, or the container has no IPv6.
            Err(error) if error.kind() != io::ErrorKind::TimedOut => {}
            result => return result,
        }
    }
    Err(io::ErrorKind::ConnectionRefused.into())
}
