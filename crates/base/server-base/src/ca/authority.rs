//! The CA. It is generated once; its key is sealed in the database and its certificate is public.

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, SanType, SerialNumber,
};
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::sign::CertifiedKey;
use time::{Duration, OffsetDateTime};

/// Validity of the CA. Clients pin its key, so it outlives many servers.
const CA_DAYS: i64 = 3650;
/// Validity of a server certificate.
const LEAF_DAYS: i64 = 90;
/// Age at which a server certificate is renewed.
pub(super) const RENEW_AFTER: Duration = Duration::days(LEAF_DAYS * 2 / 3);
/// How far certificates are backdated, so that clients with slow clocks accept them.
pub(super) const BACKDATE: Duration = Duration::hours(25);

/// A certificate authority with its key.
pub struct CertificateAuthority {
    certificate: CertificateDer<'static>,
    certificate_pem: String,
    pub(super) issuer: Issuer<'static, KeyPair>,
}

/// An error generating or loading certificates.
#[derive(Debug, thiserror::Error)]
pub enum CaError {
    /// A certificate or key could not be generated or parsed.
    #[error("cannot use the certificate authority")]
    Certificate(#[from] rcgen::Error),
    /// A stored certificate or key is corrupt.
    #[error("the stored certificate authority is corrupt")]
    Corrupt,
    /// rustls rejected the key.
    #[error("cannot use the server's private key")]
    Key(#[source] rustls::Error),
    /// The system RNG failed.
    #[error("the system random number generator failed")]
    Random(#[from] std::io::Error),
}

impl std::fmt::Debug for CertificateAuthority {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Authority").finish_non_exhaustive()
    }
}

impl CertificateAuthority {
    /// Generates a CA. Also returns its key as PEM, for sealing.
    pub fn generate(now: OffsetDateTime) -> Result<(Self, String), CaError> {
        Self::named("Muster certificate authority", now)
    }

    pub(super) fn named(common_name: &str, now: OffsetDateTime) -> Result<(Self, String), CaError> {
        let key = KeyPair::generate()?;
        let mut params = CertificateParams::default();
        params.distinguished_name = name(common_name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.not_before = now - BACKDATE;
        params.not_after = now + Duration::days(CA_DAYS);
        params.serial_number = Some(serial()?);
        let certificate = params.self_signed(&key)?;
        let key_pem = key.serialize_pem();
        Ok((Self::load(&certificate.pem(), &key_pem)?, key_pem))
    }

    /// Loads a CA from a stored certificate and key.
    pub fn load(certificate_pem: &str, key_pem: &str) -> Result<Self, CaError> {
        let certificate =
            CertificateDer::from_pem_slice(certificate_pem.as_bytes()).map_err(|_| CaError::Corrupt)?;
        let issuer = Issuer::from_ca_cert_der(&certificate, KeyPair::from_pem(key_pem)?)?;
        Ok(Self { certificate, certificate_pem: certificate_pem.to_owned(), issuer })
    }

    /// The CA certificate as PEM, for distribution to clients.
    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }

    /// Hex SHA-256 of the CA's public key.
    pub fn fingerprint(&self) -> String {
        super::fingerprint(&self.certificate).unwrap_or_default()
    }

    /// Issues a certificate for these names with a new key. Also returns its renewal time.
    pub fn issue(
        &self,
        names: &[SanType],
        now: OffsetDateTime,
    ) -> Result<(CertifiedKey, OffsetDateTime), CaError> {
        let key = KeyPair::generate()?;
        let mut params = CertificateParams::default();
        params.distinguished_name = name("Muster server");
        params.subject_alt_names = names.to_vec();
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        params.not_before = now - BACKDATE;
        params.not_after = now + Duration::days(LEAF_DAYS);
        params.serial_number = Some(serial()?);
        let leaf = params.signed_by(&key, &self.issuer)?;
        let private = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.serialize_der()));
        let signing = any_supported_type(&private).map_err(CaError::Key)?;
        // Include the CA in the chain, so that clients that pin its key can find it.
        let chain = vec![leaf.der().clone(), self.certificate.clone()];
        Ok((CertifiedKey::new(chain, signing), now + RENEW_AFTER))
    }
}

pub(super) fn name(common: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, common);
    name
}

pub(super) fn serial() -> Result<SerialNumber, CaError> {
    let mut bytes = crate::random::bytes::<16>()?;
    // RFC 5280 requires a positive serial number.
    bytes[0] &= 0x7f;
    Ok(SerialNumber::from_slice(&bytes))
}

#[cfg(test)]
mod tests {
    use x509_parser::prelude::{FromDer, X509Certificate};

    use super::*;

    #[test]
    fn h43_h44_new_certificates_tolerate_one_day_of_clock_skew() {
        let now = crate::clock::now_utc();
        let (ca, _) = CertificateAuthority::generate(now).unwrap();
        let (leaf, _) = ca.issue(&[SanType::IpAddress([127, 0, 0, 1].into())], now).unwrap();
        let skewed_now = (now - Duration::days(1)).unix_timestamp();
        for certificate in &leaf.cert {
            let (_, parsed) = X509Certificate::from_der(certificate).unwrap();
            assert!(
                parsed.validity().not_before.timestamp() <= skewed_now,
                "{}",
                parsed.validity().not_before
            );
        }
    }

    #[test]
    fn reloaded_ca_issues_under_same_fingerprint() {
        let now = crate::clock::now_utc();
        let (generated, key) = CertificateAuthority::generate(now).unwrap();
        let loaded = CertificateAuthority::load(generated.certificate_pem(), &key).unwrap();
        assert_eq!(generated.fingerprint(), loaded.fingerprint());
        assert_eq!(generated.fingerprint().len(), 64);
        let (leaf, renew) = loaded.issue(&[SanType::IpAddress([127, 0, 0, 1].into())], now).unwrap();
        assert!(renew > now && renew < now + Duration::days(LEAF_DAYS));
        let (_, ca) = X509Certificate::from_der(&leaf.cert[1]).unwrap();
        let (_, leaf) = X509Certificate::from_der(&leaf.cert[0]).unwrap();
        leaf.verify_signature(Some(ca.public_key())).unwrap();
        assert!(ca.is_ca() && !leaf.is_ca());
    }
}
