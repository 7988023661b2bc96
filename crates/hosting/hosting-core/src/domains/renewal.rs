//! Polls the CA for each certificate's suggested renewal window (ARI). Without a response, the default schedule
//! applies.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hosting_model::hosting::ingress::{Certificate, Settings};
use ingress::acme::renewal::{Window, identifier, window};
use model::WallTime;
use server_base::{clock, error_chain, lock};

use super::{Ingress, TICK_INTERVAL};

/// Polling interval, unless the CA sends `Retry-After`.
const POLL_INTERVAL: Duration = Duration::from_hours(6);

impl Ingress {
    /// Background task that polls renewal windows.
    pub async fn poll_renewal_windows(self: Arc<Self>) {
        let mut next = BTreeMap::<_, model::RunningTime>::new();
        loop {
            server_base::tasks::tick(TICK_INTERVAL).await;
            let Ok(snapshot) = self.snapshot().await else { continue };
            let stored = |id: &_| snapshot.rows.certificates.iter().any(|it| it.id == *id);
            if next.len() > snapshot.rows.certificates.len() {
                next.retain(|id, _| stored(id));
                lock(&self.suggested_renewals).retain(|id, _| stored(id));
            }
            let now = clock::now();
            let is_due = |it: &&Certificate| {
                clock::wall() < it.not_after && next.get(&it.id).is_none_or(|at| *at <= now)
            };
            let Some(certificate) = snapshot.renewable().find(is_due) else { continue };
            let window = fetch(&snapshot.rows.settings, certificate).await;
            let wait = window.map(|it| it.retry_after).filter(|it| !it.is_zero()).unwrap_or(POLL_INTERVAL);
            next.insert(
                certificate.id.clone(),
                now.after(wait.clamp(Duration::from_mins(1), 4 * POLL_INTERVAL)),
            );
            if let Some(Window { start, end, .. }) = window {
                // Spread renewals over the window, deterministically for each certificate.
                let offset_percent = certificate.id.as_str().bytes().map(i64::from).sum::<i64>() % 100;
                let at = WallTime((start + (end - start) * offset_percent / 100) * 1000);
                if lock(&self.suggested_renewals).insert(certificate.id.clone(), at) != Some(at) {
                    self.invalidate();
                }
            }
        }
    }
}

async fn fetch(settings: &Settings, certificate: &Certificate) -> Option<Window> {
    let identifier = identifier(&certificate.chain_pem)?;
    window(&settings.acme_directory, &settings.acme_ca_pem, &identifier).await.unwrap_or_else(|error| {
        tracing::warn!(
            "cannot ask the CA when to renew {}: {error}",
            certificate.names.join(", "),
            error = error_chain(&*error)
        );
        None
    })
}
