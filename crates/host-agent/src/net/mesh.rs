//! Follows the mesh health that netd measures.

use std::time::Duration;

use host_drivers::netd;
use host_proto::mesh::MeshStatus;
use tokio::sync::watch;

const POLL_EVERY: Duration = Duration::from_secs(2);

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
