//! Renews the server certificate before it expires, or reloads it when its files change.

use std::sync::Arc;
use std::time::Duration;

use crate::ca::CertificateSource;

/// Polling is cheap: it only stats two files.
const POLL_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) async fn run(certificates: Arc<CertificateSource>) {
    let mut ticks = crate::tasks::every(POLL_INTERVAL);
    loop {
        ticks.tick().await;
        match certificates.refresh(crate::clock::now_utc()) {
            Ok(true) => tracing::info!("loaded a new server certificate"),
            Ok(false) => {}
            Err(error) => {
                let error: &(dyn std::error::Error + 'static) = &*error;
                tracing::error!(error, "cannot renew the server certificate; keeping the current one");
            }
        }
    }
}
