//! Message attestation: keeps the OpAMP server supplied with a signer. The database holds the keys and the extra names,
//! so backups and all servers of a cluster have them. Each server issues its own short-lived signing certificate.
//!
//! The built-in root signs nothing else. The server's TLS CA would not do: `--tls-cert` and `--insecure-http` have none,
//! and its certificate is handed to agents in connection settings, whereas no message may carry a trust anchor.

pub mod changes;
mod keys;
mod stored;

use std::sync::Arc;

use fleet_api::attestation::AttestationStatus;
use fleet_model::states::AttestationSource;
pub use keys::{Keys, KeysError};
use opamp_server::Server;
use opamp_server::attestation::Signer;
use server_base::ca::CertificateSource;
use server_base::secrets::Sealer;
use server_base::{clock, error_chain, tasks};
use store::StoreError;
use stored::Stored;
use time::{Duration, OffsetDateTime};

use crate::opamp::Endpoint;

const CHECK_INTERVAL: std::time::Duration = std::time::Duration::from_secs(60);
/// Age at which a signing certificate is replaced.
const RENEW_AFTER: Duration = Duration::DAY;

/// The attestation state of one server process.
#[derive(Debug)]
pub(crate) struct Attestation {
    sealer: Sealer,
    hosts: Vec<String>,
    certificates: Option<Arc<CertificateSource>>,
    /// Locked during a reload, so that an older state never replaces a newer one.
    loaded: tokio::sync::Mutex<Option<Loaded>>,
}

/// The inputs and the result of the last attempt to make a signer.
#[derive(Debug)]
struct Loaded {
    stored: Stored,
    names: Vec<String>,
    at: OffsetDateTime,
    error: Option<String>,
}

impl Loaded {
    fn is_current(&self, stored: &Stored, names: &[String], now: OffsetDateTime) -> bool {
        // A certificate that was issued while the clock was ahead is not valid yet.
        let is_fresh = (self.at - Duration::HOUR..self.at + RENEW_AFTER).contains(&now);
        is_fresh && self.error.is_none() && self.stored == *stored && self.names == names
    }
}

impl Attestation {
    pub(crate) fn new(
        sealer: Sealer,
        hosts: Vec<String>,
        certificates: Option<Arc<CertificateSource>>,
    ) -> Self {
        Self { sealer, hosts, certificates, loaded: tokio::sync::Mutex::default() }
    }

    /// The names for a signing certificate that this server issues.
    fn names(&self, stored: &Stored) -> Vec<String> {
        let mut names = self.hosts.clone();
        names.extend(self.certificates.iter().flat_map(|source| source.names()));
        names.extend(stored.extra_names.iter().cloned());
        // This drops wildcards too, which would let the key sign for other deployments.
        let mut names: Vec<_> = names.iter().filter_map(|name| normalize_name(name)).collect();
        names.sort();
        names.dedup();
        names
    }

    fn signer(&self, stored: &Stored, now: OffsetDateTime) -> Result<Signer, KeysError> {
        stored.active().open(&self.sealer)?.signer(&self.names(stored), now)
    }
}

/// The canonical form of a DNS name or IP address; `None` for any other text.
pub fn normalize_name(text: &str) -> Option<String> {
    if let Ok(address) = text.trim_matches(['[', ']']).parse::<std::net::IpAddr>() {
        return Some(address.to_string());
    }
    let name = model::text::ascii_domain(text).trim_end_matches('.').to_ascii_lowercase();
    let is_valid = rustls::pki_types::DnsName::try_from(name.as_str()).is_ok();
    is_valid.then_some(name)
}

/// Replaces the signer if the stored keys or the names have changed, or its certificate is due. Open connections get
/// the new chain with their next signed message. After a failure the previous signer stays.
pub(crate) async fn reload(server: &Server<Endpoint>) -> Result<(), StoreError> {
    let endpoint = server.handler();
    let attestation = &endpoint.attestation;
    let mut loaded = attestation.loaded.lock().await;
    let (_, stored) = Stored::load(&endpoint.store, &attestation.sealer).await?;
    let names = attestation.names(&stored);
    let now = clock::now_utc();
    if loaded.as_ref().is_some_and(|loaded| loaded.is_current(&stored, &names, now)) {
        return Ok(());
    }
    let result = attestation.signer(&stored, now).map(|signer| server.set_signer(Arc::new(signer)));
    let error = result.err().map(|error| error_chain(&error));
    if error.is_some() && loaded.as_ref().is_none_or(|loaded| loaded.error != error) {
        tracing::error!(error, "cannot sign messages for agents that require attestation");
    }
    *loaded = Some(Loaded { stored, names, at: now, error });
    Ok(())
}

/// Renews the signing certificate.
pub(crate) async fn run(server: Server<Endpoint>) {
    loop {
        tasks::tick(CHECK_INTERVAL).await;
        if let Err(error) = reload(&server).await {
            tracing::debug!(%error, "cannot read the signing keys; retrying");
        }
    }
}

/// A sentence on why agents cannot, or soon cannot, verify this server's messages.
pub async fn problem(server: &Server<Endpoint>) -> Option<String> {
    let error = server.handler().attestation.loaded.lock().await.as_ref()?.error.clone();
    if let Some(error) = error {
        return Some(format!(
            "The server cannot sign messages for agents that require attestation: {error}."
        ));
    }
    let signer = server.signer()?;
    let now = clock::now_utc();
    let expiry = OffsetDateTime::from(signer.not_after());
    let at = clock::rfc3339(clock::millis(expiry));
    if expiry <= now {
        return Some(format!(
            "The signing chain expired at {at}. Agents that require attestation refuse the server."
        ));
    }
    keys::expires_soon(&signer, now).then(|| {
        format!("The signing chain expires at {at}. Agents that require attestation will refuse the server.")
    })
}

/// The trust anchor, and what this server signs with.
pub async fn status(server: &Server<Endpoint>) -> Result<AttestationStatus, StoreError> {
    let endpoint = server.handler();
    let (_, stored) = Stored::load(&endpoint.store, &endpoint.attestation.sealer).await?;
    let source =
        if stored.imported.is_some() { AttestationSource::Imported } else { AttestationSource::BuiltIn };
    let signer = server.signer();
    Ok(AttestationStatus {
        source: source.into(),
        trust_anchor: stored.active().root.clone(),
        names: signer.as_ref().map(|signer| signer.names().to_vec()).unwrap_or_default(),
        extra_names: stored.extra_names.into_iter().collect(),
        expires_at: signer.map(|signer| clock::rfc3339(clock::from_system_time(signer.not_after()))),
        problem: problem(server).await,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_hosts_without_port_scheme_or_wildcard() {
        for (text, expected) in [("GW.Example.", "gw.example"), ("[0::1]", "::1"), ("10.0.0.7", "10.0.0.7")] {
            assert_eq!(normalize_name(text).as_deref(), Some(expected));
        }
        for text in ["", "*.example", "gw.example:4320", "wss://gw.example", "a b", &"a".repeat(300)] {
            assert_eq!(normalize_name(text), None, "{text}");
        }
    }
}
