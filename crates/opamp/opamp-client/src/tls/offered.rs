//! Applies offered TLS settings on top of the local ones. An offer cannot weaken what the application configured.

use bytes::Bytes;
use opamp_proto::wire::{TlsCertificate, TlsConnectionSettings};
use outbound::trust::provider;
use rustls::SupportedCipherSuite;
use rustls::sign::CertifiedKey;

use super::{SpkiPin, Tls};
use crate::Endpoint;

impl Tls {
    pub(crate) fn with_offered_settings(
        mut self,
        offer: Option<&TlsConnectionSettings>,
    ) -> Result<Self, String> {
        let Some(offer) = offer else { return Ok(self) };
        if offer.insecure_skip_verify && !self.insecure && !self.insecure_offers {
            return Err(
                "the agent does not allow insecure_skip_verify; offer a CA certificate instead".to_owned()
            );
        }
        if offer.include_system_ca_certs_pool && (self.without_system_ca || !self.pins.is_empty()) {
            return Err("the agent is configured not to trust the system's CAs".to_owned());
        }
        self.insecure = offer.insecure_skip_verify;
        self.cipher_suites = Some(cipher_suites(offer)?);
        if !offer.ca_pem_contents.is_empty() {
            self.extra_ca.clear();
            self.without_system_ca = !offer.include_system_ca_certs_pool;
            self = self.with_ca_pem(offer.ca_pem_contents.as_bytes()).map_err(|error| error.to_string())?;
            let pinned = |ca: &[u8]| SpkiPin::of_certificate(ca).is_some_and(|pin| self.pins.contains(&pin));
            if !self.pins.is_empty() && !self.extra_ca.iter().all(|ca| pinned(ca)) {
                return Err("an offered CA is not among the agent's pinned keys".to_owned());
            }
        }
        Ok(self)
    }

    /// Replaces or removes the client certificate. `ca_cert` issued it and is never trusted for servers.
    pub(crate) fn with_offered_certificate(mut self, offer: Option<&TlsCertificate>) -> Result<Self, String> {
        self.identity = None;
        let Some(offer) = offer.filter(|offer| !offer.cert.is_empty()) else { return Ok(self) };
        // The PEM parser's own errors can quote the key.
        self.with_client_certificate_pem(&offer.cert, &offer.private_key)
            .map_err(|_| "the client certificate or its private key is not valid PEM".to_owned())
    }

    /// Returns settings with only the trusted CAs, plus those of `also`: pins and the client certificate belong to the
    /// OpAMP server.
    pub(crate) fn for_other_host(&self, also: Option<&Self>) -> Self {
        Self {
            extra_ca: also.into_iter().chain([self]).flat_map(|tls| tls.extra_ca.clone()).collect(),
            without_system_ca: self.without_system_ca,
            insecure_offers: self.insecure_offers,
            ..Self::default()
        }
    }

    pub(crate) fn check_downgrade(&self, from: &Endpoint, to: &Endpoint) -> Result<(), String> {
        if from.is_tls() && !to.is_tls() && !self.insecure_offers {
            return Err("the agent does not allow a move from TLS to plain text".to_owned());
        }
        Ok(())
    }

    pub(crate) fn key_pem(&self) -> Option<Bytes> {
        self.identity.as_ref().map(|identity| identity.key_pem.clone().into())
    }

    pub(crate) fn key_matches(chain: &[u8], key: &[u8]) -> bool {
        let identity = Self::new().with_client_certificate_pem(chain, key).ok().and_then(|tls| tls.identity);
        let (Some(identity), Ok(provider)) = (identity, provider()) else { return false };
        CertifiedKey::from_der(identity.chain.clone(), identity.key.clone_key(), &provider).is_ok()
    }
}

/// The suites within the offered versions. As in Go and OpenSSL, a list of TLS 1.2 suites leaves TLS 1.3 alone.
fn cipher_suites(offer: &TlsConnectionSettings) -> Result<Vec<rustls::CipherSuite>, String> {
    let provider = provider().map_err(|error| error.to_string())?;
    let versions = minor_version(&offer.min_version, 2)?..=minor_version(&offer.max_version, 3)?;
    let listed = |suite: &SupportedCipherSuite| {
        let name = suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_");
        offer.cipher_suites.is_empty() || offer.cipher_suites.contains(&name)
    };
    let restricts_tls13 = provider.cipher_suites.iter().any(|suite| suite.tls13().is_some() && listed(suite));
    let usable = |suite: &SupportedCipherSuite| match suite.tls13() {
        Some(_) => versions.contains(&3) && (!restricts_tls13 || listed(suite)),
        None => versions.contains(&2) && listed(suite),
    };
    let suites: Vec<_> =
        provider.cipher_suites.iter().copied().filter(usable).map(|suite| suite.suite()).collect();
    if suites.is_empty() || !provider.cipher_suites.iter().any(listed) {
        return Err(
            "no supported TLS version or cipher suite; the agent has TLS 1.2 and 1.3 with AEAD suites"
                .to_owned(),
        );
    }
    Ok(suites)
}

fn minor_version(text: &str, default: u8) -> Result<u8, String> {
    match text.trim_start_matches("TLSv") {
        "" => Ok(default),
        "1" | "1.0" => Ok(0),
        "1.1" => Ok(1),
        "1.2" => Ok(2),
        "1.3" => Ok(3),
        _ => Err(format!("unknown TLS version {text:?}; use 1.2 or 1.3")),
    }
}
