//! Opens the sockets. The OpAMP port has one socket for each thread that serves it (SO_REUSEPORT), so that the
//! kernel spreads agents over the threads and no work stealing is needed.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

use socket2::{Domain, Protocol, Socket, Type};

use crate::config::Config;
use crate::doctor::is_locked;

/// Listen backlog. After an outage, a whole fleet reconnects at once.
const BACKLOG: i32 = 4096;

/// The open sockets.
#[derive(Debug)]
pub struct Listeners {
    /// For agents: all on the same address.
    pub opamp: Vec<TcpListener>,
    /// For console and API.
    pub console: TcpListener,
    /// For other servers; `None` on SQLite.
    pub cluster: Option<TcpListener>,
}

/// An error opening a socket.
#[derive(Debug, thiserror::Error)]
#[error("{flag}: cannot listen on {address}{}", hint(source, locked_data_dir.as_deref()))]
pub struct ListenError {
    /// The flag that names the address.
    pub flag: &'static str,
    pub address: SocketAddr,
    pub source: io::Error,
    /// The data directory, if a server is running on it.
    pub locked_data_dir: Option<PathBuf>,
}

fn hint(error: &io::Error, running: Option<&Path>) -> String {
    let hint = match (error.kind(), running) {
        (io::ErrorKind::AddrInUse, Some(dir)) => {
            return format!(": another muster server is running on {} and uses the port", dir.display());
        }
        (io::ErrorKind::AddrInUse, None) => {
            ": another process is using the port; stop it or choose another port"
        }
        (io::ErrorKind::PermissionDenied, _) => ": ports below 1024 require privileges; choose a higher port",
        (io::ErrorKind::AddrNotAvailable, _) => ": the address is not assigned to this machine",
        _ => "",
    };
    hint.to_owned()
}

impl Listeners {
    /// Opens the sockets, `threads` of them for agents.
    pub fn open(config: &Config, threads: usize) -> Result<Self, ListenError> {
        let running = || is_locked(&config.database()).then(|| config.data_dir.clone());
        let listen_error =
            |flag, address| move |source| ListenError { flag, address, source, locked_data_dir: running() };
        let flag = "--opamp-listen";
        let opamp = bind_shared(config.opamp_listen, threads.max(1))
            .map_err(listen_error(flag, config.opamp_listen))?;
        let console = bind_exclusive(config.listen).map_err(listen_error("--listen", config.listen))?;
        let cluster = config.database_url.as_ref().map(|_| bind_exclusive(config.cluster_listen)).transpose();
        Ok(Self {
            opamp,
            console,
            cluster: cluster.map_err(listen_error("--cluster-listen", config.cluster_listen))?,
        })
    }

    /// Duplicates the sockets, which keeps the ports bound while a server restarts within its process.
    pub fn try_clone(&self) -> io::Result<Self> {
        Ok(Self {
            opamp: self.opamp.iter().map(TcpListener::try_clone).collect::<io::Result<_>>()?,
            console: self.console.try_clone()?,
            cluster: self.cluster.as_ref().map(TcpListener::try_clone).transpose()?,
        })
    }

    /// Returns the settings that open these sockets again, including kernel-assigned ports.
    pub fn with_bound_addresses(&self, config: &Config) -> io::Result<Config> {
        let mut bound = config.clone();
        bound.opamp_listen = self.opamp_address()?;
        bound.listen = self.console.local_addr()?;
        if let Some(cluster) = &self.cluster {
            bound.cluster_listen = cluster.local_addr()?;
        }
        Ok(bound)
    }

    /// Returns the bound OpAMP address, including a kernel-assigned port.
    pub fn opamp_address(&self) -> io::Result<SocketAddr> {
        self.opamp.first().ok_or_else(|| io::Error::other("no socket"))?.local_addr()
    }
}

fn socket(address: SocketAddr, reuse_port: bool) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(reuse_port)?;
    if address.is_ipv6() {
        // [::] serves both families, whatever the system's default.
        socket.set_only_v6(false)?;
    }
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket)
}

pub(crate) fn bind_exclusive(address: SocketAddr) -> io::Result<TcpListener> {
    socket(address, false).map(TcpListener::from)
}

/// `SO_REUSEPORT` would also share the port with another server of the same user, which would get half of the agents.
/// To detect that, the port is first bound exclusively.
fn bind_shared(address: SocketAddr, count: usize) -> io::Result<Vec<TcpListener>> {
    let address = {
        let probe = bind_exclusive(address)?;
        let port = probe.local_addr()?.port();
        SocketAddr::new(address.ip(), port)
    };
    (0..count).map(|_| socket(address, true).map(TcpListener::from)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_threads_share_one_port_and_another_server_does_not_get_it() {
        let first = bind_shared("127.0.0.1:0".parse().unwrap(), 3).unwrap();
        let address = first[0].local_addr().unwrap();
        assert!(first.iter().all(|socket| socket.local_addr().unwrap() == address));
        let second = bind_shared(address, 3).unwrap_err();
        assert_eq!(second.kind(), io::ErrorKind::AddrInUse);
        drop(first);
        bind_shared(address, 3).unwrap();
    }
}
