//! Client certificates for agents: the CA that signs them, and the validation of CSRs. Only the public key of a CSR
//! reaches the certificate; its names and extensions never do.

use model::WallTime;
use rcgen::{
    CertificateParams, ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose, PublicKeyData, SanType,
    SubjectPublicKeyInfo,
};
use rustls::pki_types::CertificateSigningRequestDer;
use rustls::pki_types::pem::PemObject;
use time::{Duration, OffsetDateTime};
use uuid::Uuid;
use x509_parser::prelude::{FromDer, GeneralName, ParsedExtension, X509CertificationRequest};
use x509_parser::public_key::PublicKey;
use zeroize::Zeroizing;

use super::authority::{BACKDATE, CaError, CertificateAuthority, name, serial};

const MAX_CSR: usize = 16 * 1024;
const MIN_RSA_BITS: usize = 2048;

/// Why a CSR is refused. The text is sent to the agent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CsrError {
    /// Over the size limit.
    #[error("the CSR is larger than 16 KiB")]
    TooLarge,
    /// Not PKCS #10 in PEM.
    #[error("the CSR is not a PEM-encoded CERTIFICATE REQUEST")]
    Malformed,
    /// A weak or unknown key type.
    #[error("the CSR's key must be ECDSA P-256 or P-384, Ed25519, or RSA with at least 2048 bits")]
    Key,
    /// No proof that the sender holds the key.
    #[error("the CSR's signature is invalid or uses an unsupported algorithm")]
    Signature,
    /// It names another agent (CSR-21).
    #[error("the CSR names instance_uid {0}, which is not the sender's")]
    WrongAgent(Uuid),
}

/// Validates the CSR of an agent and returns its public key (SPKI).
pub fn csr_public_key(pem: &[u8], sender: Uuid) -> Result<Vec<u8>, CsrError> {
    if pem.len() > MAX_CSR {
        return Err(CsrError::TooLarge);
    }
    let der = CertificateSigningRequestDer::from_pem_slice(pem).map_err(|_| CsrError::Malformed)?;
    let (_, csr) = X509CertificationRequest::from_der(&der).map_err(|_| CsrError::Malformed)?;
    let key = &csr.certification_request_info.subject_pki;
    let weak = matches!(key.parsed(), Ok(PublicKey::RSA(rsa)) if rsa.key_size() < MIN_RSA_BITS);
    if weak || SubjectPublicKeyInfo::from_der(key.raw).is_err() {
        return Err(CsrError::Key);
    }
    csr.verify_signature().map_err(|_| CsrError::Signature)?;
    match csr_names(&csr).into_iter().flat_map(uids).find(|uid| *uid != sender) {
        Some(other) => Err(CsrError::WrongAgent(other)),
        None => Ok(key.raw.to_vec()),
    }
}

/// The subject's attributes and the alternative names.
fn csr_names<'a>(csr: &'a X509CertificationRequest<'_>) -> Vec<&'a str> {
    let subject = csr.certification_request_info.subject.iter_attributes();
    let mut names: Vec<&str> = subject.filter_map(|attribute| attribute.as_str().ok()).collect();
    for extension in csr.requested_extensions().into_iter().flatten() {
        let ParsedExtension::SubjectAlternativeName(alternative) = extension else { continue };
        for name in &alternative.general_names {
            if let GeneralName::DNSName(text) | GeneralName::URI(text) | GeneralName::RFC822Name(text) = name
            {
                names.push(text);
            }
        }
    }
    names
}

/// The UUIDs in a text, hyphenated or as a word of 32 hexadecimal digits.
fn uids(text: &str) -> impl Iterator<Item = Uuid> {
    let hyphenated = (0..text.len()).filter_map(|at| Uuid::try_parse(text.get(at..at + 36)?).ok());
    let words = text.split(|c: char| !c.is_ascii_hexdigit());
    let plain = words.filter_map(|word| Uuid::try_parse(word).ok());
    hyphenated.chain(plain).filter(|uid| !uid.is_nil())
}

/// A new client certificate.
pub struct ClientCertificate {
    /// PEM.
    pub pem: String,
    /// SHA-256 of its DER.
    pub sha256: [u8; 32],
    /// Its private key as PEM, if it was generated here.
    pub private_key: Option<Zeroizing<String>>,
}

impl std::fmt::Debug for ClientCertificate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClientCertificate").finish_non_exhaustive()
    }
}

/// A CA for client certificates. It is separate from the server's CA, so rotating it changes nothing that agents pin.
#[derive(Debug)]
pub struct ClientAuthority(CertificateAuthority);

impl ClientAuthority {
    /// A new CA: its certificate and private key as PEM.
    pub fn generate(id: i64, now: WallTime) -> Result<(String, Zeroizing<String>), CaError> {
        let (ca, key) = CertificateAuthority::named(&format!("Muster client CA {id}"), to_datetime(now))?;
        Ok((ca.certificate_pem().to_owned(), key.into()))
    }

    /// A stored CA.
    pub fn load(certificate_pem: &str, key_pem: &str) -> Result<Self, CaError> {
        CertificateAuthority::load(certificate_pem, key_pem).map(Self)
    }

    /// Issues a leaf for client authentication only, for `public_key` (SPKI) or else a new key.
    pub fn issue(
        &self,
        uid: Uuid,
        public_key: Option<&[u8]>,
        now: WallTime,
        until: WallTime,
    ) -> Result<ClientCertificate, CaError> {
        let (public_key, private_key) = match public_key {
            Some(key) => (key.to_vec(), None),
            None => {
                let pair = KeyPair::generate()?;
                (pair.subject_public_key_info(), Some(pair.serialize_pem().into()))
            }
        };
        let mut params = CertificateParams::default();
        params.distinguished_name = name(&uid.to_string());
        params.subject_alt_names = vec![SanType::URI(format!("urn:uuid:{uid}").try_into()?)];
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        // Agents renew at a fraction of the validity, so a short-lived certificate is backdated only a little.
        params.not_before = to_datetime(now) - BACKDATE.min((to_datetime(until) - to_datetime(now)) / 20);
        params.not_after = to_datetime(until);
        params.serial_number = Some(serial()?);
        let leaf = params.signed_by(&SubjectPublicKeyInfo::from_der(&public_key)?, &self.0.issuer)?;
        Ok(ClientCertificate { pem: leaf.pem(), sha256: model::hash::sha256(leaf.der()), private_key })
    }
}

fn to_datetime(at: WallTime) -> OffsetDateTime {
    OffsetDateTime::UNIX_EPOCH.saturating_add(Duration::milliseconds(at.0))
}
