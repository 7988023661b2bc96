//! libpq's `sslmode`, `sslrootcert`, `sslcert` and `sslkey` on rustls.

use std::collections::BTreeMap;
use std::sync::Arc;

use outbound::trust::{self, PresentedChain, TrustPolicy, TrustedRoots};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, CipherSuite, Error, RootCertStore};
use tokio_postgres::config::SslMode;
use tokio_postgres_rustls::MakeRustlsConnect;

use super::certificate;
use super::defaults::{Env, home_file, label};

const TLS13: [CipherSuite; 3] = [
    CipherSuite::TLS13_AES_256_GCM_SHA384,
    CipherSuite::TLS13_AES_128_GCM_SHA256,
    CipherSuite::TLS13_CHACHA20_POLY1305_SHA256,
];

pub(super) fn configure(
    parameters: &BTreeMap<String, String>,
    env: Env<'_>,
) -> Result<(SslMode, MakeRustlsConnect), String> {
    let get = |name: &str| parameters.get(name).map(String::as_str);
    let file = |name: &str, default: &str| {
        get(name).map(str::to_owned).or_else(|| home_file(&format!(".postgresql/{default}"), env))
    };
    if !matches!(get("gssencmode"), None | Some("disable" | "prefer")) {
        return Err(format!("{} must be disable or prefer; use sslmode instead", label("gssencmode")));
    }
    // If TLS is optional, libpq falls back to plaintext when the default root does not match.
    let is_required = matches!(get("sslmode"), Some("require" | "verify-ca" | "verify-full"));
    let roots = file("sslrootcert", "root.crt").filter(|_| is_required || get("sslrootcert").is_some());
    let (mode, verification) = verification(get("sslmode"), roots.as_deref())?;
    let suites = (get("ssl_min_protocol_version") == Some("TLSv1.3")).then_some(&TLS13[..]);
    let builder =
        trust::client_with_suites(Policy(verification), suites).map_err(|error| error.to_string())?;
    let mut config = match (file("sslcert", "postgresql.crt"), file("sslkey", "postgresql.key")) {
        (Some(chain), Some(key)) if mode != SslMode::Disable => {
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity(&chain, &key)?)))
        }
        (Some(_), None) | (None, Some(_)) if get("sslcert").or(get("sslkey")).is_some() => {
            return Err("sslcert and sslkey must be given together".to_owned());
        }
        _ => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"postgresql".to_vec()];
    config.enable_sni = get("sslsni") != Some("0");
    Ok((mode, MakeRustlsConnect::new(config)))
}

fn verification(mode: Option<&str>, roots: Option<&str>) -> Result<(SslMode, Option<Verification>), String> {
    let default = if roots == Some("system") { "verify-full" } else { "prefer" };
    Ok(match (mode.unwrap_or(default), roots) {
        ("disable", _) => (SslMode::Disable, None),
        ("verify-full", None | Some("system")) => {
            (SslMode::Require, Some(Verification::new(rustls_native_certs::load_native_certs().certs, true)?))
        }
        (_, Some("system")) => return Err("sslrootcert=system requires sslmode=verify-full".to_owned()),
        ("verify-ca", None) => return Err(format!("sslmode=verify-ca requires {}", label("sslrootcert"))),
        (mode @ ("allow" | "prefer" | "require" | "verify-ca" | "verify-full"), file) => {
            let verify = |file| Verification::new(certificates(file)?, mode == "verify-full");
            let is_optional = matches!(mode, "allow" | "prefer");
            (if is_optional { SslMode::Prefer } else { SslMode::Require }, file.map(verify).transpose()?)
        }
        _ => {
            let modes = "disable, prefer, require, verify-ca or verify-full";
            return Err(format!("{} must be {modes}", label("sslmode")));
        }
    })
}

/// The client's certificate and key.
fn identity(chain: &str, file: &str) -> Result<CertifiedKey, String> {
    let unusable = |error: Error| format!("cannot use sslcert and sslkey: {error}");
    let key = PrivateKeyDer::from_pem_slice(read_pem(file)?.as_bytes());
    let key = key.map_err(|error| format!("cannot read {file}: {error}"))?;
    let key = rustls::crypto::aws_lc_rs::sign::any_supported_type(&key).map_err(unusable)?;
    let identity = CertifiedKey::new(certificates(chain)?, key);
    if identity.cert.first().and_then(certificate::parse_version_1).is_none() {
        identity.keys_match().map_err(unusable)?;
    }
    Ok(identity)
}

fn certificates(file: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let all: Result<_, _> = CertificateDer::pem_slice_iter(read_pem(file)?.as_bytes()).collect();
    all.map_err(|error| format!("cannot read {file}: {error}"))
}

fn read_pem(file: &str) -> Result<String, String> {
    let bytes = std::fs::read(file).map_err(|error| format!("cannot read {file}: {error}"))?;
    Ok(model::text::decode_pem(&bytes))
}

/// The certificate policy. With `None`, TLS encrypts without verifying the server.
#[derive(Debug)]
struct Policy(Option<Verification>);

#[derive(Debug)]
struct Verification {
    roots: Vec<CertificateDer<'static>>,
    trusted_roots: TrustedRoots,
    check_name: bool,
}

impl Verification {
    fn new(roots: Vec<CertificateDer<'static>>, check_name: bool) -> Result<Self, String> {
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(roots.iter().cloned());
        let trusted_roots =
            TrustedRoots::new(store).map_err(|_| "no CA certificate found; check sslrootcert")?;
        Ok(Self { roots, trusted_roots, check_name })
    }
}

impl TrustPolicy for Policy {
    fn verify_chain(&self, presented: &PresentedChain<'_>) -> Result<(), Error> {
        let Some(Verification { roots, trusted_roots, check_name }) = &self.0 else { return Ok(()) };
        let is_root = roots.iter().any(|root| root[..] == presented.leaf[..]);
        let verdict = match certificate::parse_version_1(presented.leaf) {
            Some(leaf) => certificate::verify_version_1(&leaf, is_root, roots)
                .and(Err(CertificateError::NotValidForName.into())),
            // A self-signed certificate that is its own root is marked as a CA, which webpki rejects in a server.
            None if is_root => rustls::client::verify_server_name(
                &ParsedCertificate::try_from(presented.leaf)?,
                presented.name,
            ),
            None => trusted_roots.verify(presented),
        };
        match verdict {
            // The name is checked last, so the chain is valid.
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if !check_name
                || certificate::common_name_matches(presented.leaf, &presented.name.to_str()) =>
            {
                Ok(())
            }
            verdict => verdict,
        }
    }

    fn public_key(&self, leaf: &CertificateDer<'_>) -> Option<Vec<u8>> {
        Some(certificate::parse_version_1(leaf)?.public_key().subject_public_key.data.to_vec())
    }
}
