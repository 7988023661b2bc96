//! The server's side: wraps an encoded ServerToAgent in a signed envelope.
//!
//! Specification: [Algorithm](https://opentelemetry.io/docs/specs/opamp/#algorithm).

use std::time::SystemTime;

use bytes::Bytes;
use opamp_proto::wire::{SignedServerToAgent, TrustChainResponse};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;

use crate::chain::{Chain, SCHEMES, invalid};
use crate::{AttestationError, TrustAnchor, certificate};

/// A signing key with its certificate chain.
pub struct Signer {
    key: Box<dyn rustls::sign::Signer>,
    chain: Chain,
    anchor: TrustAnchor,
}

/// The certificates that go with a signature.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Certificates {
    /// The agent already has the chain.
    None,
    /// The chain, without its root.
    Chain,
    /// The chain and its root, for an agent that trusts on first use.
    ChainAndAnchor,
}

impl std::fmt::Debug for Signer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Signer").field("names", &self.chain.names).finish_non_exhaustive()
    }
}

impl Signer {
    /// Checks the chain as an agent would at `now`, and that the key is the signing certificate's. `chain_pem` holds that
    /// certificate and any intermediates in any order, with or without the root.
    pub fn new(
        chain_pem: &[u8],
        key_pem: &[u8],
        anchor: TrustAnchor,
        provider: &CryptoProvider,
        now: SystemTime,
    ) -> Result<Self, AttestationError> {
        let certificates = certificate::from_pem(chain_pem).map_err(invalid)?;
        let leaf = certificates
            .iter()
            .find(|der| certificate::parse(der).is_ok_and(|parsed| !parsed.is_ca()))
            .ok_or_else(|| invalid("it has no signing certificate"))?;
        let algorithms = provider.signature_verification_algorithms;
        let chain = Chain::validate(leaf, &certificates, &anchor, algorithms, now)?;
        if chain.names.is_empty() {
            return Err(invalid("the signing certificate has no DNS name or IP address"));
        }
        let key = PrivateKeyDer::from_pem_slice(key_pem).map_err(|_| AttestationError::InvalidKey)?;
        let key =
            provider.key_provider.load_private_key(key).map_err(|_| AttestationError::UnsupportedKey)?;
        let key = key.choose_scheme(&SCHEMES).ok_or(AttestationError::UnsupportedKey)?;
        let signature = key.sign(b"key check").map_err(|_| AttestationError::InvalidKey)?;
        chain.verify(b"key check", &signature).map_err(|_| AttestationError::KeyMismatch)?;
        Ok(Self { key, chain, anchor })
    }

    /// Signs an encoded ServerToAgent. If the key fails, the envelope holds only the error, which ends the connection.
    pub fn sign(&self, payload: Bytes, certificates: Certificates) -> SignedServerToAgent {
        match self.key.sign(&payload) {
            Ok(signature) => SignedServerToAgent {
                payload,
                signature: signature.into(),
                trust_chain_response: self.chain_response(certificates),
            },
            Err(error) => {
                let response = TrustChainResponse { error_message: error.to_string(), ..Default::default() };
                SignedServerToAgent { trust_chain_response: Some(response), ..Default::default() }
            }
        }
    }

    fn chain_response(&self, certificates: Certificates) -> Option<TrustChainResponse> {
        let anchor = match certificates {
            Certificates::None => return None,
            Certificates::Chain => "",
            Certificates::ChainAndAnchor => self.anchor.pem(),
        };
        Some(TrustChainResponse {
            certificate_chain: self.chain.pem.clone().into(),
            error_message: String::new(),
            tofu_trust_anchor: anchor.to_owned().into(),
        })
    }

    /// The chain as agents get it: without the root, and with the signing certificate last.
    pub fn chain_pem(&self) -> &str {
        &self.chain.pem
    }

    /// The root that agents must trust.
    pub const fn anchor(&self) -> &TrustAnchor {
        &self.anchor
    }

    /// When the first certificate expires, including the root. Replace the signer before then.
    pub const fn not_after(&self) -> SystemTime {
        self.chain.validity.not_after
    }

    /// The DNS names and IP addresses of the signing certificate.
    pub fn names(&self) -> &[String] {
        &self.chain.names
    }

    /// Whether an agent that connects to this DNS name or IP address accepts the signing certificate.
    pub fn covers(&self, host: &str) -> bool {
        self.chain.covers(host)
    }
}
