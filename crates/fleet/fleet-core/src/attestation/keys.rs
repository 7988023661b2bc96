//! Turns a root, a chain and a key into a signer. A CA's key issues a signing certificate; a leaf's key signs itself.

use opamp_server::attestation::{AttestationError, Signer, TrustAnchor};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use server_base::ca::{CaError, SigningKey, derive_signing_root};
use server_base::secrets::{SealError, Sealer};
use time::{Duration, OffsetDateTime};
use x509_parser::parse_x509_certificate;
use zeroize::Zeroizing;

/// The longest notice of an expiry. A short-lived certificate gets a third of its validity.
const EXPIRY_NOTICE: Duration = Duration::days(30);

/// Why keys cannot sign.
#[derive(Debug, thiserror::Error)]
pub enum KeysError {
    #[error("the root is not a usable trust anchor: {0}")]
    Root(AttestationError),
    #[error("the root or the chain is not valid PEM")]
    NotCertificates,
    #[error("the key must be an unencrypted PEM private key: ECDSA P-256 or P-384, RSA or Ed25519")]
    Key,
    #[error("the key belongs to no certificate of the chain")]
    Mismatch,
    #[error("agents would refuse the chain: {0}")]
    Chain(AttestationError),
    #[error("cannot issue a signing certificate")]
    Issue(#[source] CaError),
    #[error(transparent)]
    Seal(#[from] SealError),
}

/// A trust anchor, certificates below it, and the private key of one of them, all as PEM.
pub struct Keys {
    pub(super) root: String,
    pub(super) chain: String,
    pub(super) key: Zeroizing<String>,
}

impl std::fmt::Debug for Keys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Keys").finish_non_exhaustive()
    }
}

impl Keys {
    /// Takes an operator's files. Only the certificates of `root` and `chain` are kept, since they are stored
    /// unencrypted and the root is shown to every user.
    pub fn import(root: &str, chain: &str, key: String) -> Result<Self, KeysError> {
        let key = Zeroizing::new(key);
        let root = only_certificates(root)?;
        TrustAnchor::from_pem(root.as_bytes()).map_err(KeysError::Root)?;
        Ok(Self { root, chain: only_certificates(chain)?, key })
    }

    /// The built-in root.
    pub(super) fn built_in(sealer: &Sealer) -> Result<Self, KeysError> {
        let (root, key) = derive_signing_root(sealer).map_err(KeysError::Issue)?;
        Ok(Self { root, chain: String::new(), key })
    }

    /// Returns a signer that an agent would accept at `now`. If a certificate is issued, it has those of `names` that
    /// the CA may issue for: name constraints rarely permit `localhost`.
    pub(super) fn signer(&self, names: &[String], now: OffsetDateTime) -> Result<Signer, KeysError> {
        self.signer_for_all(names, now).or_else(|error| {
            let mut permitted = names.to_vec();
            permitted.retain(|name| self.signer_for_all(std::slice::from_ref(name), now).is_ok());
            if permitted.is_empty() { Err(error) } else { self.signer_for_all(&permitted, now) }
        })
    }

    fn signer_for_all(&self, names: &[String], now: OffsetDateTime) -> Result<Signer, KeysError> {
        let anchor = TrustAnchor::from_pem(self.root.as_bytes()).map_err(KeysError::Root)?;
        let key = SigningKey::from_pem(&self.key).ok_or(KeysError::Key)?;
        let all = [certificates(&self.chain)?, certificates(&self.root)?].concat();
        let (certificate, is_ca) =
            all.iter().find_map(|der| certificate_of(der, &key)).ok_or(KeysError::Mismatch)?;
        let (chain, key) = if is_ca {
            let (leaf, key) = key.issue(certificate, names, now).map_err(KeysError::Issue)?;
            (format!("{leaf}{}", self.chain), key)
        } else {
            (self.chain.clone(), self.key.clone())
        };
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        Signer::new(chain.as_bytes(), key.as_bytes(), anchor, &provider, now.into()).map_err(KeysError::Chain)
    }
}

/// Returns the certificate and whether it is a CA's, if it has this key.
fn certificate_of<'a>(
    der: &'a CertificateDer<'static>,
    key: &SigningKey,
) -> Option<(&'a CertificateDer<'static>, bool)> {
    let (_, certificate) = parse_x509_certificate(der).ok()?;
    let has_key = certificate.public_key().subject_public_key.data[..] == *key.public_key();
    has_key.then_some((der, certificate.is_ca()))
}

/// Whether it is time to renew any of the signer's certificates, the root included.
pub(super) fn expires_soon(signer: &Signer, now: OffsetDateTime) -> bool {
    let all = [signer.chain_pem(), signer.anchor().pem()]
        .map(|text| certificates(text).unwrap_or_default())
        .concat();
    all.iter().filter_map(|der| parse_x509_certificate(der).ok()).any(|(_, certificate)| {
        let not_before = certificate.validity().not_before.to_datetime();
        let not_after = certificate.validity().not_after.to_datetime();
        not_after - now < EXPIRY_NOTICE.min((not_after - not_before) / 3)
    })
}

fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, KeysError> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    all.map_err(|_| KeysError::NotCertificates)
}

fn only_certificates(text: &str) -> Result<String, KeysError> {
    let blocks: Vec<_> =
        certificates(text)?.iter().map(|der| pem::Pem::new("CERTIFICATE", der.to_vec())).collect();
    let config = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
    Ok(blocks.iter().map(|block| pem::encode_config(block, config)).collect())
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
    use server_base::ca::CertificateAuthority;
    use server_base::clock::now_utc;
    use server_base::secrets::MasterKey;

    use super::*;

    fn names() -> Vec<String> {
        vec!["gw.example".to_owned(), "10.0.0.7".to_owned()]
    }

    fn new_root() -> Keys {
        Keys::built_in(&Sealer::new(&MasterKey::generate().unwrap())).unwrap()
    }

    /// A root, and an imported leaf of it that was issued at `at`.
    fn imported_leaf(at: OffsetDateTime) -> Keys {
        let root = new_root();
        let der = &certificates(&root.root).unwrap()[0];
        let (leaf, key) = SigningKey::from_pem(&root.key).unwrap().issue(der, &names(), at).unwrap();
        Keys::import(&root.root, &leaf, key.to_string()).unwrap()
    }

    #[test]
    fn root_issues_a_new_certificate_for_exactly_the_names() {
        let keys = new_root();
        let first = keys.signer(&names(), now_utc()).unwrap();
        assert!(first.covers("gw.example") && first.covers("10.0.0.7") && !first.covers("other.example"));
        let later = now_utc() + Duration::days(20 * 365);
        let renewed = keys.signer(&names(), later).unwrap();
        assert_eq!(first.anchor(), renewed.anchor());
        assert_ne!(first.chain_pem(), renewed.chain_pem());
        assert!(!expires_soon(&renewed, later + super::super::RENEW_AFTER));
    }

    #[test]
    fn database_that_lacks_the_root_gets_the_same_one_from_its_master_key() {
        let master_key = MasterKey::generate().unwrap();
        let pinned = Keys::built_in(&Sealer::new(&master_key)).unwrap();
        let restored = Keys::built_in(&Sealer::new(&master_key)).unwrap();
        assert_eq!(pinned.root, restored.root);
        assert_ne!(pinned.root, new_root().root);
        let mixed = Keys { root: pinned.root, ..restored };
        assert!(mixed.signer(&names(), now_utc()).unwrap().covers("gw.example"));
    }

    #[test]
    fn imported_leaf_keeps_its_names_and_its_expiry_is_announced() {
        let now = now_utc();
        let keys = imported_leaf(now);
        let signer = keys.signer(&["other.example".to_owned()], now).unwrap();
        assert!(signer.covers("gw.example") && !signer.covers("other.example"));
        assert!(!expires_soon(&signer, now + Duration::days(4)));
        assert!(expires_soon(&signer, now + Duration::days(5)));
        assert!(matches!(keys.signer(&[], now + Duration::days(8)), Err(KeysError::Chain(_))));
    }

    #[test]
    fn constrained_ca_issues_for_the_names_that_it_may() {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let permitted_subtrees = vec![rcgen::GeneralSubtree::DnsName("corp.example".to_owned())];
        params.name_constraints =
            Some(rcgen::NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
        let keys = Keys::import(&params.self_signed(&key).unwrap().pem(), "", key.serialize_pem()).unwrap();
        let names = ["localhost".to_owned(), "gw.corp.example".to_owned()];
        assert_eq!(keys.signer(&names, now_utc()).unwrap().names(), ["gw.corp.example"]);
        assert!(matches!(keys.signer(&names[..1], now_utc()), Err(KeysError::Chain(_))));
    }

    #[test]
    fn wrong_key_and_wrong_root_are_refused() {
        let now = now_utc();
        let other = imported_leaf(now);
        let wrong_key = Keys { key: other.key.clone(), ..imported_leaf(now) };
        assert!(matches!(wrong_key.signer(&[], now), Err(KeysError::Mismatch)));
        let no_key = Keys { key: other.chain.clone().into(), ..imported_leaf(now) };
        assert!(matches!(no_key.signer(&[], now), Err(KeysError::Key)));
        let (tls_ca, _) = CertificateAuthority::generate(now).unwrap();
        let wrong_root = Keys { root: tls_ca.certificate_pem().to_owned(), ..other };
        assert!(matches!(wrong_root.signer(&[], now), Err(KeysError::Chain(_))));
        assert!(matches!(Keys::import("junk", "", String::new()), Err(KeysError::Root(_))));
    }

    #[test]
    fn private_key_in_a_certificate_file_is_not_kept() {
        let own = new_root();
        let bundle = format!("{}{}", *own.key, own.root);
        let keys = Keys::import(&bundle, &bundle, own.key.to_string()).unwrap();
        assert_eq!((&keys.root, &keys.chain), (&own.root, &own.root));
    }
}
