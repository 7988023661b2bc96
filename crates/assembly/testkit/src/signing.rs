//! Certificates and envelopes for message attestation, including wrong ones. It shares no code with `opamp-attestation`.

use opamp_proto::envelope::Envelope;
use opamp_proto::wire::{Message, ServerToAgent, SignedServerToAgent, TrustChainResponse};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    SigningKey as _,
};
use rustls::crypto::CryptoProvider;

/// A root or an intermediate CA.
pub struct SigningCa {
    issuer: CertifiedIssuer<'static, KeyPair>,
    /// The intermediates from the root's child down to this one.
    chain: String,
}

/// A signing certificate and its key.
pub struct SigningLeaf {
    /// PEM in wire order: without the root, and with the leaf last.
    pub chain: String,
    pub key: KeyPair,
}

impl SigningCa {
    pub fn root() -> Self {
        Self::root_with(|_| {})
    }

    pub fn root_with(change: impl FnOnce(&mut CertificateParams)) -> Self {
        let params = ca_params("root", change);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        Self { issuer, chain: String::new() }
    }

    pub fn intermediate(&self, change: impl FnOnce(&mut CertificateParams)) -> Self {
        let params = ca_params(&format!("intermediate {}", self.chain.len()), change);
        let issuer = CertifiedIssuer::signed_by(params, KeyPair::generate().unwrap(), &self.issuer).unwrap();
        Self { chain: format!("{}{}", self.chain, issuer.pem()), issuer }
    }

    pub fn pem(&self) -> String {
        self.issuer.pem()
    }

    /// A P-256 certificate for code signing that names `127.0.0.1`.
    pub fn leaf(&self) -> SigningLeaf {
        self.leaf_with(&["127.0.0.1"], |_| {})
    }

    pub fn leaf_with(&self, names: &[&str], change: impl FnOnce(&mut CertificateParams)) -> SigningLeaf {
        self.leaf_for_key(KeyPair::generate().unwrap(), names, change)
    }

    pub fn leaf_for_key(
        &self,
        key: KeyPair,
        names: &[&str],
        change: impl FnOnce(&mut CertificateParams),
    ) -> SigningLeaf {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let mut params = CertificateParams::new(names).unwrap();
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::CodeSigning];
        change(&mut params);
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        SigningLeaf { chain: format!("{}{}", self.chain, certificate.pem()), key }
    }
}

fn ca_params(name: &str, change: impl FnOnce(&mut CertificateParams)) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    change(&mut params);
    params
}

impl SigningLeaf {
    /// The envelope of a message, with the chain.
    pub fn sign(&self, message: &ServerToAgent) -> SignedServerToAgent {
        let payload = message.encode_to_vec();
        let chain = TrustChainResponse { certificate_chain: self.chain.clone().into(), ..Default::default() };
        SignedServerToAgent {
            signature: self.key.sign(&payload).unwrap().into(),
            payload: payload.into(),
            trust_chain_response: Some(chain),
        }
    }

    /// The same for an agent that trusts on first use.
    pub fn sign_with_anchor(&self, message: &ServerToAgent, root: &SigningCa) -> SignedServerToAgent {
        let mut envelope = self.sign(message);
        envelope.trust_chain_response.get_or_insert_default().tofu_trust_anchor = root.pem().into();
        envelope
    }
}

/// The message in `data`, signed or not, without any check. `data` has no WebSocket header.
pub fn unverified(data: &[u8]) -> ServerToAgent {
    match Envelope::decode(data).unwrap() {
        Envelope::Signed(envelope) => ServerToAgent::decode(envelope.payload).unwrap(),
        Envelope::Heartbeat(_) | Envelope::Unsigned => ServerToAgent::decode(data).unwrap(),
    }
}

pub fn provider() -> CryptoProvider {
    rustls::crypto::aws_lc_rs::default_provider()
}
