//! TLS server verification, using either the system roots or a pinned public key of the server's CA or leaf
//! certificate. A pin is the SHA-256 of the SPKI, so it survives certificate renewal.

use std::sync::{Arc, Mutex};

use outbound::trust::{self, PresentedChain, TrustPolicy, TrustedRoots, spki_sha256};
use rustls::pki_types::ServerName;
use rustls::{CertificateError, ClientConfig, Error, RootCertStore};

/// How the server's certificate is verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Trust {
    /// Use the operating system's root certificates.
    System,
    /// A certificate in the server's chain has a public key with this SHA-256.
    Pinned([u8; 32]),
}

impl Trust {
    /// Returns the TLS configuration, or `None` to use reqwest's default with the system roots.
    pub(super) fn tls(&self) -> Result<Option<ClientConfig>, Error> {
        match self {
            Self::System => Ok(None),
            Self::Pinned(pin) => Ok(Some(trust::client(PinVerifier(*pin))?.with_no_client_auth())),
        }
    }
}

/// Returns the SPKI SHA-256 hashes of the certificates that `host:port` presents, leaf first. Nothing is verified: the
/// user compares them with the fingerprint that the server printed.
pub async fn presented_keys(host: &str, port: u16) -> std::io::Result<Vec<[u8; 32]>> {
    let recorder = Recorder::default();
    let config = trust::client(recorder.clone()).map_err(std::io::Error::other)?.with_no_client_auth();
    let stream = outbound::dns::connect(host, port).await?;
    let name =
        ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(std::io::Error::other)?;
    tokio_rustls::TlsConnector::from(Arc::new(config)).connect(name, stream).await?;
    let keys = recorder.0.lock().map(|keys| keys.clone()).unwrap_or_default();
    Ok(keys)
}

/// Verifies the chain and the server name as if the certificate with the pinned key were the only root.
#[derive(Debug)]
struct PinVerifier([u8; 32]);

impl TrustPolicy for PinVerifier {
    fn verify_chain(&self, presented: &PresentedChain<'_>) -> Result<(), Error> {
        if spki_sha256(presented.leaf) == Some(self.0) {
            // The leaf key itself is pinned, so there is no CA to verify the name against.
            return Ok(());
        }
        let mut roots = RootCertStore::empty();
        trust::add_pinned(&mut roots, &[self.0], presented.intermediates)?;
        if roots.is_empty() {
            return Err(Error::InvalidCertificate(CertificateError::UnknownIssuer));
        }
        TrustedRoots::new(roots)?.verify(presented)
    }
}

/// Accepts any certificate and records its keys. Only for displaying fingerprints, never for requests.
#[derive(Debug, Default, Clone)]
struct Recorder(Arc<Mutex<Vec<[u8; 32]>>>);

impl TrustPolicy for Recorder {
    fn verify_chain(&self, presented: &PresentedChain<'_>) -> Result<(), Error> {
        if let Ok(mut keys) = self.0.lock() {
            *keys = presented.chain().filter_map(spki_sha256).collect();
        }
        Ok(())
    }
}
