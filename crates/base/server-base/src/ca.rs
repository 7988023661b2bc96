//! The private CA and the server certificate. The CA is valid for ten years and is what clients pin. The leaf is valid
//! for ninety days, is reissued at each start and is never written to disk.

mod authority;
mod client;
mod names;
mod signing;
mod source;
pub(crate) mod task;
mod verify;

use std::net::IpAddr;

pub use authority::{CaError, CertificateAuthority};
pub use client::{ClientAuthority, ClientCertificate, CsrError, csr_public_key};
pub use names::{certificate_names, server_hosts, server_names};
use rustls::sign::CertifiedKey;
use sha2::{Digest, Sha256};
pub(crate) use signing::derived_key;
pub use signing::{SigningKey, derive_signing_root};
pub use source::{CertificateFiles, CertificateSource, FilesError};
pub use verify::BootstrapCas;
use x509_parser::prelude::{FromDer, X509Certificate};

/// Generates an ephemeral CA and a ninety-day certificate for one address. Returns the CA as PEM, and the certificate
/// with its key.
///
/// # Errors
/// Fails if the system RNG fails or rustls rejects the key.
pub fn ephemeral_certificate(address: IpAddr) -> Result<(String, CertifiedKey), CaError> {
    let now = crate::clock::now_utc();
    let (ca, _) = CertificateAuthority::generate(now)?;
    let (key, _) = ca.issue(&[rcgen::SanType::IpAddress(address)], now)?;
    Ok((ca.certificate_pem().to_owned(), key))
}

/// Returns the hex SHA-256 of a certificate's public key (SPKI), which clients pin.
pub fn fingerprint(der: &[u8]) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(der).ok()?;
    Some(hex::encode(Sha256::digest(certificate.public_key().raw)))
}
