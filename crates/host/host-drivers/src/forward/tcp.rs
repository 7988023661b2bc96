//! TCP forwarding: accepts connections within the session limit, and relays each to the first reachable replica.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::ListenerState;
use super::relay::{self, SessionStats};

/// Connect timeout per replica, after which the next is tried.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Connect timeout for all replicas together.
const TOTAL_CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Accepts connections until dropped. At the session limit, they wait in the kernel's backlog.
pub(super) async fn accept(listener: TcpListener, state: Arc<ListenerState>) {
    loop {
        match listener.accept().await {
            Ok((client, _)) => {
                let Ok(permit) = Arc::clone(&state.budget).acquire_owned().await else { return };
                let state = Arc::clone(&state);
                tokio::spawn(async move {
                    state.counters.accepted.fetch_add(1, Ordering::Relaxed);
                    state.counters.active.fetch_add(1, Ordering::Relaxed);
                    session(client, &state).await;
                    state.counters.active.fetch_sub(1, Ordering::Relaxed);
                    drop(permit);
                });
            }
            // Out of descriptors, or the client already left. Wait briefly before retrying.
            Err(error) => {
                tracing::debug!("cannot accept a connection: {error}");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

async fn session(client: TcpStream, state: &ListenerState) {
    let Some((upstream, address)) = timeout(TOTAL_CONNECT_TIMEOUT, connect(state)).await.ok().flatten()
    else {
        state.counters.failed.fetch_add(1, Ordering::Relaxed);
        relay::reset(&client);
        return;
    };
    let mut guard = state.sessions.register(address.ip());
    let stats = SessionStats::new(&state.counters.bytes_in, &state.counters.bytes_out);
    let relayed = async {
        relay::configure_socket(&client)?;
        relay::configure_socket(&upstream)?;
        relay::copy_bidirectional(&client, &upstream, &stats).await
    };
    let completed = tokio::select! {
        ended = relayed => ended.is_ok(),
        () = guard.closed() => false,
    };
    if !completed {
        relay::reset(&client);
        relay::reset(&upstream);
    }
}

async fn connect(state: &ListenerState) -> Option<(TcpStream, SocketAddr)> {
    let order = state.pool().order(Instant::now());
    for upstream in order {
        match timeout(CONNECT_TIMEOUT, TcpStream::connect(upstream)).await {
            Ok(Ok(stream)) => {
                state.pool().record_success(upstream);
                return Some((stream, upstream));
            }
            Ok(Err(error)) => tracing::debug!(%upstream, "cannot connect to {upstream}: {error}"),
            Err(_) => tracing::debug!(%upstream, "timed out connecting to {upstream}"),
        }
        state.pool().record_failure(upstream, Instant::now());
    }
    None
}
