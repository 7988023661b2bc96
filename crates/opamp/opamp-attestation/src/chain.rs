//! A signing chain that has passed path validation. Signers and verifiers share it, so a server refuses the chains that
//! its agents would.
//!
//! Specification: [Certificate Requirements](https://opentelemetry.io/docs/specs/opamp/#certificate-requirements).

use std::time::{SystemTime, UNIX_EPOCH};

use rustls::SignatureScheme;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use webpki::{EndEntityCert, KeyUsage};
use x509_parser::certificate::X509Certificate;

use crate::certificate::{self, Validity};
use crate::{AttestationError, TrustAnchor};

/// The one signature scheme of each key type.
pub(crate) const SCHEMES: [SignatureScheme; 4] = [
    SignatureScheme::ECDSA_NISTP256_SHA256,
    SignatureScheme::ECDSA_NISTP384_SHA384,
    SignatureScheme::ED25519,
    SignatureScheme::RSA_PKCS1_SHA256,
];

/// The OID 1.3.6.1.5.5.7.3.3, as DER.
const CODE_SIGNING: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 3];

#[derive(Debug)]
pub(crate) struct Chain {
    leaf: CertificateDer<'static>,
    algorithms: WebPkiSupportedAlgorithms,
    /// The validated path in wire order: from the root's child down to the leaf.
    pub(crate) pem: String,
    /// When the whole path is valid, including the anchor.
    pub(crate) validity: Validity,
    pub(crate) names: Vec<String>,
}

impl Chain {
    pub(crate) fn validate(
        leaf: &CertificateDer<'static>,
        issuers: &[CertificateDer<'static>],
        anchor: &TrustAnchor,
        algorithms: WebPkiSupportedAlgorithms,
        now: SystemTime,
    ) -> Result<Self, AttestationError> {
        let end_entity = EndEntityCert::try_from(leaf).map_err(path_error)?;
        let anchors = [webpki::anchor_from_trusted_cert(&anchor.der).map_err(path_error)?];
        let time = UnixTime::since_unix_epoch(now.duration_since(UNIX_EPOCH).unwrap_or_default());
        // An intermediate needs no extended key usage. The leaf does, which is checked below.
        let usage = KeyUsage::required_if_present(CODE_SIGNING);
        let path = end_entity
            .verify_for_usage(algorithms.all, &anchors, issuers, time, usage, None, None)
            .map_err(path_error)?;

        let parsed = certificate::parse(leaf).map_err(invalid)?;
        if !may_sign_messages(&parsed) {
            return Err(AttestationError::NotForCodeSigning);
        }
        let mut validity = anchor.validity.intersect(Validity::of(&parsed));
        let mut pem = certificate::to_pem(leaf);
        for issuer in path.intermediate_certificates() {
            let der = issuer.der();
            let issuer = certificate::parse(&der).map_err(invalid)?;
            // RFC 5280, 6.1.4 (n), which webpki leaves out.
            if !issuer.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign())) {
                return Err(invalid("an intermediate lacks the key usage keyCertSign"));
            }
            validity = validity.intersect(Validity::of(&issuer));
            pem.insert_str(0, &certificate::to_pem(&der));
        }
        validity.check(now)?;
        Ok(Self { leaf: leaf.clone(), algorithms, pem, validity, names: certificate::names(&parsed) })
    }

    /// Matches a DNS name or an IP address as TLS does.
    pub(crate) fn covers(&self, host: &str) -> bool {
        let Ok(name) = ServerName::try_from(host) else { return false };
        EndEntityCert::try_from(&self.leaf)
            .is_ok_and(|leaf| leaf.verify_is_valid_for_subject_name(&name).is_ok())
    }

    pub(crate) fn verify(&self, payload: &[u8], signature: &[u8]) -> Result<(), AttestationError> {
        let leaf = EndEntityCert::try_from(&self.leaf).map_err(path_error)?;
        for (scheme, algorithms) in self.algorithms.mapping {
            // The others pair the scheme's hash with another curve, which only TLS 1.2 allows.
            let Some(algorithm) = algorithms.first().filter(|_| SCHEMES.contains(scheme)) else { continue };
            match leaf.verify_signature(*algorithm, payload, signature) {
                Ok(()) => return Ok(()),
                Err(webpki::Error::InvalidSignatureForPublicKey) => {
                    return Err(AttestationError::BadSignature);
                }
                // The algorithm is for another key type.
                Err(_) => {}
            }
        }
        Err(AttestationError::UnsupportedKey)
    }
}

fn may_sign_messages(leaf: &X509Certificate<'_>) -> bool {
    let (Ok(Some(extended)), Ok(usage)) = (leaf.extended_key_usage(), leaf.key_usage()) else { return false };
    extended.value.code_signing && usage.is_none_or(|usage| usage.value.digital_signature())
}

pub(crate) fn invalid(reason: &str) -> AttestationError {
    AttestationError::InvalidChain(reason.to_owned())
}

fn path_error(error: webpki::Error) -> AttestationError {
    use webpki::Error;
    match error {
        Error::CertExpired { not_after, .. } => {
            AttestationError::Expired(certificate::unix_time(not_after.as_secs()))
        }
        Error::CertNotValidYet { not_before, .. } => {
            AttestationError::NotYetValid(certificate::unix_time(not_before.as_secs()))
        }
        // Another root can have the anchor's name, with another key or key type.
        Error::UnknownIssuer
        | Error::InvalidSignatureForPublicKey
        | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => AttestationError::UntrustedChain,
        Error::RequiredEkuNotFoundContext(_) => AttestationError::NotForCodeSigning,
        Error::CaUsedAsEndEntity => invalid("it ends with a CA, not with the signing certificate"),
        other => AttestationError::InvalidChain(other.to_string().chars().take(200).collect()),
    }
}
