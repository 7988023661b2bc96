//! TLS trust for the control plane's certificate (CONNECT-2, JOIN-10): CA certificates, CA key pins and the system
//! store. Every rejection says how to fix it.

use std::sync::Arc;

use host_proto::join::TrustAnchor;
use outbound::trust::{self, PresentedChain, TrustPolicy, TrustedRoots, certificate_error};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{CertificateError, ClientConfig, RootCertStore};

/// The trust configuration is invalid or empty.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot verify the control plane's certificate: {0}")]
pub struct TrustError(String);

/// Builds the TLS configuration for the control plane. Only HTTP/1.1 is offered, because the WebSocket upgrade requires
/// it.
///
/// # Errors
/// If there is no valid trust anchor.
pub fn client_config(anchors: &[TrustAnchor]) -> Result<Arc<ClientConfig>, TrustError> {
    let builder = trust::client(Trust::new(anchors)?).map_err(|error| TrustError(error.to_string()))?;
    let mut config = builder.with_no_client_auth();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

#[derive(Debug)]
struct Trust {
    roots: RootCertStore,
    /// SHA-256 hashes of pinned CA keys.
    pins: Vec<[u8; 32]>,
}

impl Trust {
    fn new(anchors: &[TrustAnchor]) -> Result<Self, TrustError> {
        let mut roots = RootCertStore::empty();
        let mut pins = Vec::new();
        for anchor in anchors {
            match anchor {
                TrustAnchor::Spki { sha256 } => pins.push(parse_pin(sha256)?),
                TrustAnchor::Ca { pem } => add_pem(&mut roots, pem)?,
                TrustAnchor::System => {
                    // Skip unreadable files in the system store.
                    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
                }
                TrustAnchor::Unknown => {}
            }
        }
        if roots.is_empty() && pins.is_empty() {
            return Err(TrustError("no CA configured".to_owned()));
        }
        Ok(Self { roots, pins })
    }

    /// Returns the CAs for one handshake: the configured ones, and those in the server's chain with a pinned key.
    fn trusted_cas(&self, intermediates: &[CertificateDer<'_>]) -> Result<TrustedRoots, rustls::Error> {
        let mut roots = self.roots.clone();
        trust::add_pinned(&mut roots, &self.pins, intermediates)?;
        if roots.is_empty() {
            return Err(certificate_error(
                "no CA in its chain matches the pinned key; this is a different server, or the connection \
                 is being intercepted",
            ));
        }
        TrustedRoots::new(roots)
    }
}

impl TrustPolicy for Trust {
    fn verify_chain(&self, presented: &PresentedChain<'_>) -> Result<(), rustls::Error> {
        let cas = self.trusted_cas(presented.intermediates)?;
        cas.verify(presented).map_err(|error| explain(error, presented.name))
    }
}

/// Parses a pin: 64 hexadecimal digits with an optional `sha256:` prefix.
fn parse_pin(text: &str) -> Result<[u8; 32], TrustError> {
    let digits = text.trim().trim_start_matches("sha256:");
    let bytes = hex::decode(digits).ok().and_then(|bytes| bytes.try_into().ok());
    bytes.ok_or_else(|| {
        TrustError("a pin must be the SHA-256 of a public key as 64 hexadecimal digits".to_owned())
    })
}

fn add_pem(roots: &mut RootCertStore, pem: &str) -> Result<(), TrustError> {
    let before = roots.len();
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        let certificate = certificate.map_err(|error| TrustError(error.to_string()))?;
        roots.add(certificate).map_err(|error| TrustError(error.to_string()))?;
    }
    if roots.len() == before {
        return Err(TrustError("no certificate in the CA PEM".to_owned()));
    }
    Ok(())
}

fn explain(error: rustls::Error, name: &ServerName<'_>) -> rustls::Error {
    let rustls::Error::InvalidCertificate(reason) = &error else { return error };
    let name = name.to_str();
    match reason {
        CertificateError::UnknownIssuer => {
            certificate_error("it was issued by a CA that this host does not trust")
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            certificate_error(format!(
                "it is not valid for the name {name:?}; use a name in the certificate, or give the \
                 control plane a certificate for this name"
            ))
        }
        // R10: clock skew is the usual cause, and is easily overlooked.
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            certificate_error("it has expired, or the clock of this machine is wrong")
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            certificate_error("it is not valid yet, or the clock of this machine is wrong")
        }
        _ => error,
    }
}

/// Returns a human-readable message for a TLS error.
pub(crate) fn describe_error(error: &std::io::Error) -> String {
    match trust::cause(error) {
        Some(rustls::Error::InvalidCertificate(CertificateError::Other(other))) => {
            format!("the server's certificate was rejected: {other}")
        }
        Some(other) => format!("TLS failed: {other}"),
        None => format!("TLS failed: {error}"),
    }
}
