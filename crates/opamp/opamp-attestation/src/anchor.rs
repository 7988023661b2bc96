//! The root certificate that an agent trusts to authorise messages.
//!
//! Specification: [Trust Model](https://opentelemetry.io/docs/specs/opamp/#trust-model).

use std::time::SystemTime;

use rustls::pki_types::CertificateDer;

use crate::AttestationError::{self, InvalidAnchor};
use crate::certificate::{self, Validity};

/// The root CA certificate of a server's signing chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrustAnchor {
    pub(crate) der: CertificateDer<'static>,
    pub(crate) validity: Validity,
    pem: String,
}

impl TrustAnchor {
    /// Reads one CA certificate. It must not have the extended key usage `serverAuth`.
    pub fn from_pem(pem: &[u8]) -> Result<Self, AttestationError> {
        let certificates = certificate::from_pem(pem).map_err(InvalidAnchor)?;
        let [der] = certificates.as_slice() else {
            return Err(InvalidAnchor("expected exactly one PEM certificate"));
        };
        let root = certificate::parse(der).map_err(InvalidAnchor)?;
        if !root.is_ca() {
            return Err(InvalidAnchor("it is not a CA certificate"));
        }
        let usage = root.extended_key_usage().map_err(|_| InvalidAnchor("malformed extended key usage"))?;
        if usage.is_some_and(|usage| usage.value.server_auth) {
            return Err(InvalidAnchor("it has the extended key usage serverAuth"));
        }
        Ok(Self { der: der.clone(), validity: Validity::of(&root), pem: certificate::to_pem(der) })
    }

    /// The certificate, without anything else that its file held.
    pub fn pem(&self) -> &str {
        &self.pem
    }

    /// When it expires. From then on, an agent that trusts it refuses every signed message.
    pub const fn not_after(&self) -> SystemTime {
        self.validity.not_after
    }
}
