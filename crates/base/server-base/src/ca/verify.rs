//! Client certificates on the OpAMP port. The handshake only proves that the peer holds the certificate's key. Whether
//! the certificate is trusted is decided per request, so revocation also covers open connections and resumed sessions.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{self, WebPkiSupportedAlgorithms, aws_lc_rs};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};

/// Requests an optional client certificate and verifies possession of its key.
#[derive(Debug)]
pub(super) struct ProofOfPossession(pub(super) WebPkiSupportedAlgorithms);

impl ClientCertVerifier for ProofOfPossession {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}

/// External CAs whose client certificates may enrol agents.
#[derive(Debug)]
pub struct BootstrapCas(Arc<dyn ClientCertVerifier>);

impl BootstrapCas {
    /// Parses CA certificates. Returns `None` unless `pem` contains at least one certificate and all are valid.
    pub fn parse(pem: &str) -> Option<Self> {
        let mut roots = RootCertStore::empty();
        for certificate in CertificateDer::pem_slice_iter(model::text::pem(pem).as_bytes()) {
            roots.add(certificate.ok()?).ok()?;
        }
        let provider = Arc::new(aws_lc_rs::default_provider());
        WebPkiClientVerifier::builder_with_provider(roots.into(), provider).build().ok().map(Self)
    }

    /// Whether one of the CAs signed this leaf certificate (DER) and it is currently valid for client authentication.
    pub fn accepts(&self, leaf: &[u8]) -> bool {
        self.0.verify_client_cert(&leaf.into(), &[], UnixTime::now()).is_ok()
    }
}
