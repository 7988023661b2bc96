//! netd's control socket. It is recreated at startup and accepts only root and netd's own user. A lock file next to it
//! ensures a single instance, because a socket file outlives its process.

use std::fs::{File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;
use std::time::Duration;

use nix::fcntl::{Flock, FlockArg};
use nix::unistd::geteuid;
use tokio::io::BufReader;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::wire::{self, Request, Response};

/// Read and write timeout for a control connection.
const IO_TIMEOUT: Duration = Duration::from_secs(30);

/// A request and its reply channel.
pub(super) type PendingRequest = (Request, oneshot::Sender<Response>);

/// The control socket and its lock, held while netd runs.
#[derive(Debug)]
pub(super) struct Control {
    listener: UnixListener,
    _lock: Flock<File>,
}

impl Control {
    /// Takes the lock and binds the socket, replacing a stale socket file.
    ///
    /// # Errors
    /// Fails if another netd holds the lock or the directory is not writable.
    pub(super) fn bind(path: &Path) -> io::Result<Self> {
        let lock = path.with_extension("lock");
        let file = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(lock)?;
        let lock = Flock::lock(file, FlockArg::LockExclusiveNonblock)
            .map_err(|_| io::Error::new(io::ErrorKind::AddrInUse, "netd is already running"))?;
        match std::fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let listener = UnixListener::bind(path)?;
        std::fs::set_permissions(path, Permissions::from_mode(0o600))?;
        Ok(Self { listener, _lock: lock })
    }

    /// Accepts connections and forwards their requests until the future is dropped.
    pub(super) async fn accept(&self, requests: &mpsc::Sender<PendingRequest>) {
        loop {
            match self.listener.accept().await {
                Ok((stream, _)) if allowed(&stream) => {
                    let requests = requests.clone();
                    tokio::spawn(async move {
                        if let Err(error) = handle_connection(stream, &requests).await {
                            tracing::debug!("netd control connection failed: {error}");
                        }
                    });
                }
                Ok(_) => tracing::warn!("rejected a netd control connection from another user"),
                Err(error) => {
                    tracing::warn!("netd control socket error: {error}");
                    tokio::time::sleep(Duration::from_millis(200)).await;
                }
            }
        }
    }
}

/// Whether the peer is root or the current user.
fn allowed(stream: &UnixStream) -> bool {
    stream.peer_cred().is_ok_and(|peer| peer.uid() == 0 || peer.uid() == geteuid().as_raw())
}

async fn handle_connection(stream: UnixStream, requests: &mpsc::Sender<PendingRequest>) -> io::Result<()> {
    let (read, mut write) = stream.into_split();
    let mut read = BufReader::new(read);
    loop {
        let request = match timeout(IO_TIMEOUT, wire::read(&mut read)).await? {
            Ok(Some(request)) => request,
            Ok(None) => return Ok(()),
            Err(error) => {
                let _ =
                    timeout(IO_TIMEOUT, wire::write(&mut write, &Response::Error(error.to_string()))).await;
                return Err(error);
            }
        };
        let (reply_tx, reply_rx) = oneshot::channel();
        let shutting_down = || io::Error::other("netd is shutting down");
        requests.send((request, reply_tx)).await.map_err(|_| shutting_down())?;
        let response = reply_rx.await.map_err(|_| shutting_down())?;
        timeout(IO_TIMEOUT, wire::write(&mut write, &response)).await??;
    }
}
