//! A per-test CA and the server certificates that it issues.

use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, KeyUsagePurpose};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::server::WebPkiClientVerifier;
use time::{Duration, OffsetDateTime};

/// A self-signed test CA.
pub struct TestCa {
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl TestCa {
    pub fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        Self { issuer }
    }

    /// The CA certificate as PEM.
    pub fn pem(&self) -> String {
        self.issuer.pem()
    }

    /// The CA certificate as DER.
    pub fn der(&self) -> CertificateDer<'static> {
        self.issuer.der().clone()
    }

    /// Issues a certificate for `names` and returns it with its key, as PEM.
    pub fn issue_pem(&self, names: &[&str]) -> (String, String) {
        let (certificate, key) = self.issue(names);
        (certificate.pem(), key.serialize_pem())
    }

    /// Server TLS configuration for `names`. The chain includes the CA certificate.
    pub fn server_config(&self, names: &[&str]) -> rustls::ServerConfig {
        self.server_config_with_chain(self.issue(names))
    }

    /// Like `server_config`, with a validity period given in days relative to the current time.
    pub fn server_config_valid(&self, names: &[&str], (from, until): (i64, i64)) -> rustls::ServerConfig {
        let now = OffsetDateTime::now_utc();
        let valid = (now + Duration::days(from), now + Duration::days(until));
        self.server_config_with_chain(self.issue_valid(names, Some(valid)))
    }

    fn server_config_with_chain(
        &self,
        (certificate, key): (rcgen::Certificate, KeyPair),
    ) -> rustls::ServerConfig {
        let chain = vec![certificate.der().clone(), self.der()];
        let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.serialize_der()));
        server_config(chain, key)
    }

    /// Server TLS configuration that requires a client certificate from this CA.
    pub fn server_config_for_clients(&self, names: &[&str]) -> rustls::ServerConfig {
        let (certificate, key) = self.issue(names);
        let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.serialize_der()));
        let mut roots = rustls::RootCertStore::empty();
        roots.add(self.der()).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let client_verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider.clone()).build().unwrap();
        rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_client_cert_verifier(client_verifier)
            .with_single_cert(vec![certificate.der().clone()], key)
            .unwrap()
    }

    fn issue(&self, names: &[&str]) -> (rcgen::Certificate, KeyPair) {
        self.issue_valid(names, None)
    }

    fn issue_valid(
        &self,
        names: &[&str],
        valid: Option<(OffsetDateTime, OffsetDateTime)>,
    ) -> (rcgen::Certificate, KeyPair) {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(names).unwrap();
        if let Some((from, until)) = valid {
            params.not_before = from;
            params.not_after = until;
        }
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        (certificate, key)
    }
}

/// Server TLS configuration with a self-signed certificate.
pub fn self_signed(names: &[&str]) -> rustls::ServerConfig {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    let generated = rcgen::generate_simple_self_signed(names).unwrap();
    let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(generated.signing_key.serialize_der()));
    server_config(vec![generated.cert.der().clone()], key)
}

fn server_config(chain: Vec<CertificateDer<'static>>, key: PrivateKeyDer<'static>) -> rustls::ServerConfig {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain, key)
        .unwrap()
}
