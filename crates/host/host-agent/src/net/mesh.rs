//! Follows the mesh health that netd measures, and decides when a refused agent leaves the mesh.

use std::time::Duration;

use host_drivers::netd;
use host_proto::agent::OfflineCause;
use host_proto::mesh::MeshStatus;
use tokio::sync::watch;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// A rejection with a shorter retry delay only means that the server is still comparing two connections.
const DEFINITIVE_RETRY_DELAY: Duration = Duration::from_secs(60);

/// Whether a refusal means that this machine must not use the host's WireGuard key. A bare 401 does not: a restored or
/// misconfigured server may send it to every host at once, and peers drop a revoked host's key anyway.
pub(crate) fn must_leave(cause: OfflineCause, retry_in: Option<Duration>) -> bool {
    match cause {
        OfflineCause::Removed | OfflineCause::Replaced => true,
        OfflineCause::Duplicate => retry_in.is_none_or(|delay| delay >= DEFINITIVE_RETRY_DELAY),
        OfflineCause::Unauthorized
        | OfflineCause::Unsupported
        | OfflineCause::Unreachable
        | OfflineCause::Stopped => false,
    }
}

/// The latest status; `None` while netd does not respond. The receiver is woken by changes of health, not of counters.
pub(crate) fn watch(client: netd::Client) -> watch::Receiver<Option<MeshStatus>> {
    let (sender, receiver) = watch::channel(None::<MeshStatus>);
    tokio::spawn(async move {
        while !sender.is_closed() {
            let new = client.status().await.ok().and_then(|status| status.mesh);
            sender.send_if_modified(|status| {
                let before = std::mem::replace(status, new).unwrap_or_default();
                !before.same_health(status.as_ref().unwrap_or(&MeshStatus::default()))
            });
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    });
    receiver
}

#[cfg(test)]
mod tests {
    use host_proto::limits::REJECTED_RETRY_DELAY;
    use host_proto::server::Refusal;

    use super::*;

    #[test]
    fn clone_leaves_the_mesh_but_server_errors_do_not_evict_a_host() {
        let delay = Some(REJECTED_RETRY_DELAY);
        assert!(must_leave(OfflineCause::Duplicate, delay));
        assert!(must_leave(OfflineCause::Replaced, delay));
        assert!(must_leave(OfflineCause::Removed, None));
        let busy = Refusal::busy().error.retry_after_ms.map(Duration::from_millis);
        assert!(!must_leave(OfflineCause::Duplicate, busy));
        for cause in [OfflineCause::Unauthorized, OfflineCause::Unsupported, OfflineCause::Unreachable] {
            assert!(!must_leave(cause, delay));
        }
    }
}
