//! TLS configuration. Servers are verified by default against the system's CAs, plus any extra CAs, or against
//! pinned keys instead. A client certificate is optional.

mod offered;

use std::fmt;
use std::sync::Arc;

use outbound::trust::{self, PresentedChain, TrustPolicy, TrustedRoots, certificate_error};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{CertificateError, ClientConfig, RootCertStore};

/// SHA-256 of a certificate authority's public key (its SubjectPublicKeyInfo, as DER).
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct SpkiPin([u8; 32]);

/// TLS settings: which servers to trust, and the client certificate.
#[derive(Debug, Default, Clone)]
pub struct Tls {
    extra_ca: Vec<CertificateDer<'static>>,
    pins: Vec<SpkiPin>,
    identity: Option<Arc<Identity>>,
    without_system_ca: bool,
    insecure: bool,
    insecure_offers: bool,
    cipher_suites: Option<Vec<rustls::CipherSuite>>,
}

struct Identity {
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    key_pem: Vec<u8>,
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity").finish_non_exhaustive()
    }
}

/// Why TLS cannot be set up.
#[derive(Debug, thiserror::Error)]
pub enum InvalidTls {
    /// The PEM is invalid or contains no certificate.
    #[error("no usable certificate in the CA PEM: {0}")]
    Authority(String),
    /// The client certificate or key is invalid.
    #[error("invalid client certificate: {0}")]
    Identity(String),
    /// The text is not a valid pin.
    #[error(
        "a pin must be the SHA-256 of a public key as 64 hexadecimal digits or 44 Base64 characters, \
         optionally prefixed with \"sha256/\""
    )]
    Pin,
    /// No CA is available to trust.
    #[error("no trusted CA: the system trust store is empty and none was configured")]
    NoAuthority,
    /// The TLS library rejected the configuration.
    #[error("cannot set up TLS: {0}")]
    Setup(String),
}

impl Tls {
    /// Trusts the system's certificate authorities.
    pub fn new() -> Self {
        Self::default()
    }

    /// Trusts one or more certificate authorities as well, given as PEM.
    pub fn with_ca_pem(mut self, pem: &[u8]) -> Result<Self, InvalidTls> {
        let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
        let found = found.map_err(|error| InvalidTls::Authority(error.to_string()))?;
        if found.is_empty() {
            return Err(InvalidTls::Authority("no CERTIFICATE block found".to_owned()));
        }
        self.extra_ca.extend(found);
        Ok(self)
    }

    /// Trusts only the CAs added here, not the system's.
    #[must_use]
    pub fn without_system_ca(mut self) -> Self {
        self.without_system_ca = true;
        self
    }

    /// Trusts only the CAs with a pinned key. The server's certificate must chain to such a CA, either in the server's
    /// chain or added with [`Self::with_ca_pem`].
    #[must_use]
    pub fn with_pin(mut self, pin: SpkiPin) -> Self {
        self.pins.push(pin);
        self
    }

    /// Sets the client certificate chain and key, as PEM.
    pub fn with_client_certificate_pem(mut self, chain: &[u8], key: &[u8]) -> Result<Self, InvalidTls> {
        let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(chain).collect();
        let certificates = certificates.map_err(|error| InvalidTls::Identity(error.to_string()))?;
        let key_pem = key.to_vec();
        let key =
            PrivateKeyDer::from_pem_slice(key).map_err(|error| InvalidTls::Identity(error.to_string()))?;
        self.identity = Some(Arc::new(Identity { chain: certificates, key, key_pem }));
        Ok(self)
    }

    /// Accepts any certificate. An on-path attacker can then read and modify all traffic, including credentials.
    #[must_use]
    pub fn danger_accept_any_certificate(mut self) -> Self {
        self.insecure = true;
        self
    }

    /// Lets the server turn off certificate verification, or move the agent from TLS to plain text.
    #[must_use]
    pub fn danger_allow_insecure_offers(mut self) -> Self {
        self.insecure_offers = true;
        self
    }

    pub(crate) fn build(self) -> Result<Arc<ClientConfig>, InvalidTls> {
        let setup = |error: rustls::Error| InvalidTls::Setup(error.to_string());
        let builder =
            trust::client_with_suites(self.trust()?, self.cipher_suites.as_deref()).map_err(setup)?;
        let mut config = match self.identity {
            None => builder.with_no_client_auth(),
            Some(identity) => builder
                .with_client_auth_cert(identity.chain.clone(), identity.key.clone_key())
                .map_err(|error| InvalidTls::Identity(error.to_string()))?,
        };
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Arc::new(config))
    }

    fn trust(&self) -> Result<Trust, InvalidTls> {
        if self.insecure {
            return Ok(Trust::Insecure);
        }
        if !self.pins.is_empty() {
            let pins = self.pins.iter().map(|pin| pin.0).collect();
            return Ok(Trust::Pins { pins, known: self.extra_ca.clone() });
        }
        let mut roots = RootCertStore::empty();
        if !self.without_system_ca {
            // Unreadable certificates in the system store are skipped.
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        }
        for authority in &self.extra_ca {
            roots.add(authority.clone()).map_err(|error| InvalidTls::Authority(error.to_string()))?;
        }
        if roots.is_empty() {
            return Err(InvalidTls::NoAuthority);
        }
        let authorities = TrustedRoots::new(roots).map_err(|error| InvalidTls::Setup(error.to_string()))?;
        Ok(Trust::Authorities(authorities))
    }
}

#[derive(Debug)]
enum Trust {
    Authorities(TrustedRoots),
    Pins { pins: Vec<[u8; 32]>, known: Vec<CertificateDer<'static>> },
    Insecure,
}

/// Adds the issuer and a suggested fix to verification errors.
impl TrustPolicy for Trust {
    fn verify_chain(&self, presented: &PresentedChain<'_>) -> Result<(), rustls::Error> {
        let verified = match self {
            Self::Insecure => return Ok(()),
            Self::Authorities(authorities) => authorities.verify(presented),
            Self::Pins { pins, known } => {
                pinned_roots(pins, presented.intermediates.iter().chain(known))?.verify(presented)
            }
        };
        verified.map_err(|error| explain(error, presented))
    }
}

fn pinned_roots<'a>(
    pins: &[[u8; 32]],
    candidates: impl Iterator<Item = &'a CertificateDer<'a>>,
) -> Result<TrustedRoots, rustls::Error> {
    let mut roots = RootCertStore::empty();
    trust::add_pinned(&mut roots, pins, candidates)?;
    if roots.is_empty() {
        let text = "no CA in the server's chain matches a pinned key; the pin is for another server, or the \
             server does not send its CA certificate";
        return Err(certificate_error(text));
    }
    TrustedRoots::new(roots)
}

fn explain(error: rustls::Error, presented: &PresentedChain<'_>) -> rustls::Error {
    let rustls::Error::InvalidCertificate(reason) = &error else { return error };
    let issuer = issuer(presented.leaf).unwrap_or_else(|| "an unknown CA".to_owned());
    let name = presented.name.to_str();
    match reason {
        reason if is_untrusted(reason) => certificate_error(format!(
            "the server's certificate was issued by {issuer}, which is not trusted; \
             if it is yours, give its certificate to the client as an additional certificate authority"
        )),
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            certificate_error(format!(
                "the server's certificate, issued by {issuer}, is not valid for the name {name:?}; use a \
                 name in the certificate, or give the server a certificate for this name"
            ))
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => certificate_error(format!(
            "the server's certificate, issued by {issuer}, has expired, or this machine's clock is wrong"
        )),
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            certificate_error(format!(
                "the server's certificate, issued by {issuer}, is not valid yet, or this machine's clock is wrong"
            ))
        }
        _ => error,
    }
}

/// Whether the issuer is untrusted. A self-signed certificate fails with `CaUsedAsEndEntity`, which rustls exposes only
/// through `Debug`.
fn is_untrusted(reason: &CertificateError) -> bool {
    match reason {
        CertificateError::UnknownIssuer => true,
        CertificateError::Other(other) => format!("{other:?}").contains("CaUsedAsEndEntity"),
        _ => false,
    }
}

#[cfg(feature = "offered-certificates")]
fn issuer(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let text = parsed.issuer().to_string();
    let text: String = text.chars().filter(|c| !c.is_control()).take(200).collect();
    Some(format!("{text:?}"))
}

#[cfg(not(feature = "offered-certificates"))]
fn issuer(_: &CertificateDer<'_>) -> Option<String> {
    None
}

impl SpkiPin {
    /// The pin of a DER certificate; `None` if it cannot be parsed.
    pub fn of_certificate(certificate: &[u8]) -> Option<Self> {
        trust::spki_sha256(&CertificateDer::from(certificate)).map(Self)
    }
}

impl std::str::FromStr for SpkiPin {
    type Err = InvalidTls;

    fn from_str(text: &str) -> Result<Self, InvalidTls> {
        use base64::Engine as _;
        let text = text.trim().trim_start_matches("sha256/").trim_start_matches("sha256:");
        let bytes = match text.len() {
            64 => hex::decode(text).ok(),
            _ => base64::prelude::BASE64_STANDARD.decode(text).ok(),
        };
        bytes.and_then(|bytes: Vec<u8>| bytes.try_into().ok()).map(Self).ok_or(InvalidTls::Pin)
    }
}

impl fmt::Display for SpkiPin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for SpkiPin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
