//! libpq's `sslmode`, `sslrootcert`, `sslcert` and `sslkey` on rustls.

use std::collections::BTreeMap;

use outbound::trust::{self, Authorities, Judge, Shown};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error, RootCertStore};
use tokio_postgres::config::SslMode;
use tokio_postgres_rustls::MakeRustlsConnect;

pub(super) fn configure(
    parameters: &BTreeMap<String, String>,
) -> Result<(SslMode, MakeRustlsConnect), String> {
    let get = |name: &str| parameters.get(name).map(String::as_str);
    let roots = get("sslrootcert");
    let default = if roots == Some("system") { "verify-full" } else { "prefer" };
    let (mode, verification) = match (get("sslmode").unwrap_or(default), roots) {
        ("disable", _) => (SslMode::Disable, None),
        ("verify-full", None | Some("system")) => {
            (SslMode::Require, Some(Verification::new(rustls_native_certs::load_native_certs().certs, true)?))
        }
        (_, Some("system")) => return Err("sslrootcert=system requires sslmode=verify-full".to_owned()),
        ("verify-ca", None) => return Err("sslmode=verify-ca requires sslrootcert".to_owned()),
        (mode @ ("allow" | "prefer" | "require" | "verify-ca" | "verify-full"), file) => {
            let verify = |file| Verification::new(certificates(file)?, mode == "verify-full");
            let is_optional = matches!(mode, "allow" | "prefer");
            (if is_optional { SslMode::Prefer } else { SslMode::Require }, file.map(verify).transpose()?)
        }
        _ => return Err("sslmode must be disable, prefer, require, verify-ca or verify-full".to_owned()),
    };
    let builder = trust::client(Policy(verification)).map_err(|error| error.to_string())?;
    let mut config = match (get("sslcert"), get("sslkey")) {
        (None, None) => builder.with_no_client_auth(),
        (Some(chain), Some(file)) => {
            let key =
                PrivateKeyDer::from_pem_file(file).map_err(|error| format!("cannot read {file}: {error}"))?;
            let config = builder.with_client_auth_cert(certificates(chain)?, key);
            config.map_err(|error| format!("cannot use sslcert and sslkey: {error}"))?
        }
        _ => return Err("sslcert and sslkey must be given together".to_owned()),
    };
    config.alpn_protocols = vec![b"postgresql".to_vec()];
    Ok((mode, MakeRustlsConnect::new(config)))
}

fn certificates(file: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let all = CertificateDer::pem_file_iter(file).and_then(Iterator::collect);
    all.map_err(|error| format!("cannot read {file}: {error}"))
}

/// Without a verification, TLS only encrypts.
#[derive(Debug)]
struct Policy(Option<Verification>);

#[derive(Debug)]
struct Verification {
    roots: Vec<CertificateDer<'static>>,
    authorities: Authorities,
    check_name: bool,
}

impl Verification {
    fn new(roots: Vec<CertificateDer<'static>>, check_name: bool) -> Result<Self, String> {
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(roots.iter().cloned());
        let authorities =
            Authorities::new(store).map_err(|_| "no CA certificate found; check sslrootcert")?;
        Ok(Self { roots, authorities, check_name })
    }
}

impl Judge for Policy {
    fn judge(&self, shown: &Shown<'_>) -> Result<(), Error> {
        let Some(Verification { roots, authorities, check_name }) = &self.0 else { return Ok(()) };
        // A self-signed certificate that is its own root is marked as a CA, which webpki rejects in a server.
        let verdict = match roots.iter().any(|root| root[..] == shown.leaf[..]) {
            true => rustls::client::verify_server_name(&ParsedCertificate::try_from(shown.leaf)?, shown.name),
            false => authorities.vouch(shown),
        };
        match verdict {
            // The name is checked last, so the chain is valid.
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if !check_name => Ok(()),
            verdict => verdict,
        }
    }
}
