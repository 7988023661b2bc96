//! Follows the mesh health that netd measures, and decides when a refused agent leaves the mesh.

use std::time::Duration;

use host_drivers::netd;
use host_proto::agent::Away;
use host_proto::mesh::MeshStatus;
use tokio::sync::watch;

const POLL_EVERY: Duration = Duration::from_secs(2);
/// A refusal with a shorter pause only says that the server is still comparing two connections.
const LASTING: Duration = Duration::from_secs(60);

/// Whether a refusal means that this machine must not use the host's WireGuard key. A bare 401 does not: a restored or
/// misconfigured server may send it to every host at once, and peers drop a revoked host's key anyway.
pub(crate) fn must_leave(away: Away, reason: &str, retry_in: Option<Duration>) -> bool {
    match away {
        Away::Removed => true,
        Away::Duplicate => retry_in.is_none_or(|pause| pause >= LASTING),
        Away::Unauthorized => reason.contains("duplicate_host"),
        Away::Unsupported | Away::Unreachable | Away::Stopped => false,
    }
}

/// The latest status; `None` while netd does not answer. The receiver is woken by changes of health, not of counters.
pub(crate) fn watch(client: netd::Client) -> watch::Receiver<Option<MeshStatus>> {
    let (sender, receiver) = watch::channel(None::<MeshStatus>);
    tokio::spawn(async move {
        while !sender.is_closed() {
            let new = client.status().await.ok().and_then(|status| status.mesh);
            sender.send_if_modified(|status| {
                let before = std::mem::replace(status, new).unwrap_or_default();
                !before.same_health(status.as_ref().unwrap_or(&MeshStatus::default()))
            });
            tokio::time::sleep(POLL_EVERY).await;
        }
    });
    receiver
}

#[cfg(test)]
mod tests {
    use host_proto::limits::REFUSED_PAUSE;
    use host_proto::server::Refusal;

    use super::*;

    #[test]
    fn a_clone_leaves_the_mesh_and_a_host_with_a_troubled_server_stays() {
        let pause = Some(REFUSED_PAUSE);
        assert!(must_leave(Away::Duplicate, "", pause));
        assert!(must_leave(Away::Unauthorized, "the server returned 401: duplicate_host: …", pause));
        assert!(must_leave(Away::Removed, "", None));
        let busy = Refusal::busy().error.retry_after_ms.map(Duration::from_millis);
        assert!(!must_leave(Away::Duplicate, "", busy));
        for away in [Away::Unauthorized, Away::Unsupported, Away::Unreachable] {
            assert!(!must_leave(away, "the server returned 401", pause));
        }
    }
}
