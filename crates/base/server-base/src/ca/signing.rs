//! The root and the certificates that sign OpAMP messages. They are for code signing only, and no CSR reaches them.

use rcgen::{
    BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use time::{Duration, OffsetDateTime};
use zeroize::Zeroizing;

use super::authority::{BACKDATE, CaError, name};
use crate::secrets::Sealer;

/// Validity of a signing certificate. Its key is only ever in memory.
const LEAF_LIFETIME: Duration = Duration::days(7);
/// What precedes the 32 key bytes in an Ed25519 private key (RFC 8410, section 7).
const PKCS8_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// The private key of a signing certificate, or of a CA that issues them.
pub struct SigningKey(KeyPair);

impl std::fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SigningKey").finish_non_exhaustive()
    }
}

impl SigningKey {
    /// Reads the first private key in a PEM text.
    pub fn from_pem(pem: &str) -> Option<Self> {
        let der = PrivateKeyDer::from_pem_slice(pem.as_bytes()).ok()?;
        KeyPair::try_from(&der).ok().map(Self)
    }

    /// The content of the public key's bit string in a certificate.
    pub fn public_key(&self) -> &[u8] {
        self.0.public_key_raw()
    }

    /// Issues a signing certificate with a new key, and returns both as PEM. `ca` is this key's certificate.
    pub fn issue(
        self,
        ca: &CertificateDer<'_>,
        names: &[String],
        now: OffsetDateTime,
    ) -> Result<(String, Zeroizing<String>), CaError> {
        let key = KeyPair::generate()?;
        let mut params = CertificateParams::new(names)?;
        params.distinguished_name = name("Muster message signer");
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::CodeSigning];
        params.use_authority_key_identifier_extension = true;
        params.not_before = now - BACKDATE;
        params.not_after = now + LEAF_LIFETIME;
        let leaf = params.signed_by(&key, &Issuer::from_ca_cert_der(ca, self.0)?)?;
        Ok((leaf.pem(), key.serialize_pem().into()))
    }
}

/// The Ed25519 key that the master key yields for a purpose.
pub(crate) fn derived_key(sealer: &Sealer, purpose: &str) -> Result<KeyPair, rcgen::Error> {
    let der = Zeroizing::new([PKCS8_PREFIX, &sealer.fingerprint(purpose, b"")].concat());
    KeyPair::try_from(&der[..])
}

/// Returns a root and its key as PEM. No message can replace an agent's trust anchor. So the root follows from the master
/// key, which gives a restored database that lacks it the same one, and it keeps rcgen's validity of 1975 to 4096.
pub fn derive_signing_root(sealer: &Sealer) -> Result<(String, Zeroizing<String>), CaError> {
    let key = derived_key(sealer, "attestation-root")?;
    let mut params = CertificateParams::default();
    params.distinguished_name = name("Muster attestation root");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::CodeSigning];
    Ok((params.self_signed(&key)?.pem(), key.serialize_pem().into()))
}
