//! Supplies the certificate for each TLS handshake, from the built-in CA or from files that are reloaded when they
//! change. Both listeners share one source, and a renewal applies to the next handshake.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use arc_swap::ArcSwap;
use rcgen::SanType;
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ClientHello, NoClientAuth, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use time::OffsetDateTime;

use super::authority::{CaError, CertificateAuthority};
use super::verify::ProofOfPossession;

/// Paths of a user-supplied certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The chain, leaf first, PEM.
    pub certificate: PathBuf,
    /// Its key, PEM.
    pub key: PathBuf,
}

/// An error loading certificate files.
#[derive(Debug, thiserror::Error)]
pub enum FilesError {
    /// `--tls-cert`.
    #[error("--tls-cert: no PEM certificate chain in {} ({reason})", path.display())]
    Certificate { path: PathBuf, reason: String },
    /// `--tls-key`.
    #[error("--tls-key: no usable PEM private key in {} ({reason})", path.display())]
    Key { path: PathBuf, reason: String },
    /// The key does not match the certificate.
    #[error("--tls-key: the key in {} does not match the certificate in {}",
        key.display(), certificate.display())]
    Mismatch { certificate: PathBuf, key: PathBuf },
}

/// The current certificate and the means to renew it.
pub struct CertificateSource {
    current: Arc<CertResolver>,
    origin: Origin,
}

enum Origin {
    BuiltInCa { authority: Box<CertificateAuthority>, names: Vec<SanType>, renew_at: Mutex<OffsetDateTime> },
    Files { files: CertificateFiles, modified: Mutex<ModifiedTimes> },
}

/// Modification times of the certificate and key files.
type ModifiedTimes = [Option<SystemTime>; 2];

impl std::fmt::Debug for CertificateSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CertificateSource").finish_non_exhaustive()
    }
}

impl CertificateSource {
    /// Issues certificates for these names from the built-in CA.
    pub fn from_ca(
        authority: CertificateAuthority,
        names: Vec<SanType>,
        now: OffsetDateTime,
    ) -> Result<Self, CaError> {
        let (certified, renew_at) = authority.issue(&names, now)?;
        let authority = Box::new(authority);
        let origin = Origin::BuiltInCa { authority, names, renew_at: Mutex::new(renew_at) };
        Ok(Self { current: Arc::new(CertResolver(ArcSwap::from_pointee(certified))), origin })
    }

    /// Loads a certificate from files.
    pub fn from_files(files: CertificateFiles) -> Result<Self, FilesError> {
        let modified = modified_times(&files);
        let certified = read_files(&files)?;
        let origin = Origin::Files { files, modified: Mutex::new(modified) };
        Ok(Self { current: Arc::new(CertResolver(ArcSwap::from_pointee(certified))), origin })
    }

    /// SHA-256 of the built-in CA's public key; `None` for a certificate from files.
    pub fn ca_fingerprint(&self) -> Option<String> {
        match &self.origin {
            Origin::BuiltInCa { authority, .. } => Some(authority.fingerprint()),
            Origin::Files { .. } => None,
        }
    }

    /// Expiry of the current certificate, as a Unix timestamp in seconds.
    pub fn expires_at(&self) -> Option<i64> {
        let current = self.current.0.load();
        let (_, leaf) = x509_parser::parse_x509_certificate(current.cert.first()?).ok()?;
        Some(leaf.validity().not_after.timestamp())
    }

    /// The DNS names and IP addresses of the current certificate.
    pub fn names(&self) -> Vec<String> {
        self.current.0.load().cert.first().map(|leaf| super::certificate_names(leaf)).unwrap_or_default()
    }

    /// Returns a TLS configuration that resolves its certificate from this source on each handshake.
    pub fn server_config(&self, protocols: &[&[u8]]) -> Result<Arc<ServerConfig>, rustls::Error> {
        self.config_with(protocols, Arc::new(NoClientAuth))
    }

    /// Like [`Self::server_config`], and requests a client certificate. The caller must decide whether to trust it.
    pub fn mutual_config(&self, protocols: &[&[u8]]) -> Result<Arc<ServerConfig>, rustls::Error> {
        let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms;
        self.config_with(protocols, Arc::new(ProofOfPossession(algorithms)))
    }

    fn config_with(
        &self,
        protocols: &[&[u8]],
        client_verifier: Arc<dyn ClientCertVerifier>,
    ) -> Result<Arc<ServerConfig>, rustls::Error> {
        let mut config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(client_verifier)
            .with_cert_resolver(self.current.clone());
        config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
        Ok(Arc::new(config))
    }

    /// Renews or reloads the certificate if needed, and returns whether it changed. On failure the old one stays in
    /// use.
    pub fn refresh(&self, now: OffsetDateTime) -> Result<bool, Box<dyn std::error::Error + Send + Sync>> {
        match &self.origin {
            Origin::BuiltInCa { authority, names, renew_at } => {
                let mut renew_at = renew_at.lock().unwrap_or_else(PoisonError::into_inner);
                // A certificate that was issued while the clock was ahead is not valid yet.
                let issued_at = *renew_at - super::authority::RENEW_AFTER;
                if (issued_at - time::Duration::HOUR..*renew_at).contains(&now) {
                    return Ok(false);
                }
                let (certified, next) = authority.issue(names, now)?;
                *renew_at = next;
                self.current.0.store(Arc::new(certified));
            }
            Origin::Files { files, modified } => {
                let mut modified = modified.lock().unwrap_or_else(PoisonError::into_inner);
                let latest = modified_times(files);
                if latest == *modified {
                    return Ok(false);
                }
                self.current.0.store(Arc::new(read_files(files)?));
                *modified = latest;
            }
        }
        Ok(true)
    }
}

fn modified_times(files: &CertificateFiles) -> ModifiedTimes {
    [&files.certificate, &files.key].map(|path| std::fs::metadata(path).and_then(|file| file.modified()).ok())
}

fn read_files(files: &CertificateFiles) -> Result<CertifiedKey, FilesError> {
    let read =
        |path| std::fs::read(path).map(|bytes| model::text::decode_pem(&bytes)).map_err(pem::Error::Io);
    let chain = read(&files.certificate)
        .and_then(|text| CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>())
        .map_err(|error| bad_certificate(&files.certificate, error.to_string()))?;
    if chain.is_empty() {
        return Err(bad_certificate(&files.certificate, "no certificate found".to_owned()));
    }
    let bad_key = |reason: String| FilesError::Key { path: files.key.clone(), reason };
    let key = read(&files.key).and_then(|text| PrivateKeyDer::from_pem_slice(text.as_bytes()));
    let key = key.map_err(|error| match error {
        pem::Error::NoItemsFound => {
            bad_key("no unencrypted PEM key found; `openssl pkey` removes a passphrase".to_owned())
        }
        error => bad_key(error.to_string()),
    })?;
    let signing = aws_lc_rs::sign::any_supported_type(&key).map_err(|error| bad_key(error.to_string()))?;
    let certified = CertifiedKey::new(chain, signing);
    match certified.keys_match() {
        Ok(()) | Err(rustls::Error::InconsistentKeys(rustls::InconsistentKeys::Unknown)) => Ok(certified),
        Err(_) => {
            Err(FilesError::Mismatch { certificate: files.certificate.clone(), key: files.key.clone() })
        }
    }
}

fn bad_certificate(path: &Path, reason: String) -> FilesError {
    FilesError::Certificate { path: path.to_owned(), reason }
}

/// Resolves every handshake to the current certificate.
#[derive(Debug)]
struct CertResolver(ArcSwap<CertifiedKey>);

impl ResolvesServerCert for CertResolver {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.0.load_full())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(dir: &Path) -> CertificateFiles {
        let key = rcgen::KeyPair::generate().unwrap();
        let params = rcgen::CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        let files = CertificateFiles { certificate: dir.join("cert.pem"), key: dir.join("key.pem") };
        std::fs::write(&files.certificate, params.self_signed(&key).unwrap().pem()).unwrap();
        std::fs::write(&files.key, key.serialize_pem()).unwrap();
        files
    }

    #[test]
    fn certificate_renews_after_two_thirds_of_lifetime() {
        let now = crate::clock::now_utc();
        let (ca, _) = CertificateAuthority::generate(now).unwrap();
        let source = CertificateSource::from_ca(ca, Vec::new(), now).unwrap();
        let first = source.current.0.load_full();
        assert!(!source.refresh(now + time::Duration::days(59)).unwrap());
        assert!(source.refresh(now + time::Duration::days(61)).unwrap());
        assert_ne!(first.cert[0], source.current.0.load_full().cert[0]);
        assert_eq!(first.cert[1], source.current.0.load_full().cert[1]);
    }

    #[test]
    fn invalid_files_are_rejected_naming_the_flag() {
        let dir = tempfile::tempdir().unwrap();
        let files = write(dir.path());
        CertificateSource::from_files(files.clone()).unwrap();
        let other = tempfile::tempdir().unwrap();
        let unrelated = write(other.path());
        let mixed = CertificateFiles { key: unrelated.key.clone(), ..files.clone() };
        assert!(matches!(CertificateSource::from_files(mixed), Err(FilesError::Mismatch { .. })));
        std::fs::write(&unrelated.key, "junk").unwrap();
        let text = CertificateSource::from_files(unrelated).unwrap_err().to_string();
        assert!(text.starts_with("--tls-key"), "{text}");
        let none = CertificateFiles { certificate: dir.path().join("none"), ..files };
        let text = CertificateSource::from_files(none).unwrap_err().to_string();
        assert!(text.starts_with("--tls-cert"), "{text}");
    }
}
