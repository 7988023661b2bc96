//! Loads and validates PEM certificate chains. The server uses the proxy's loader, so what it accepts can be served.

use pem::{EncodeConfig, LineEnding, Pem};
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use x509_parser::extensions::{GeneralName, ParsedExtension};

/// Maximum size of a PEM chain or key in bytes.
pub const MAX_PEM: usize = 64 * 1024;
/// Tolerated difference between the CA's clock and ours, in seconds.
const CLOCK_SKEW: i64 = 300;
/// The policy OIDs of the CA/Browser Forum, whose rules forbid a root to issue a server's certificate.
const PUBLIC_POLICIES: &str = "2.23.140.1.";

/// A validated certificate chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Validated {
    /// The certificates alone, without any key or text that the input also held.
    pub chain_pem: String,
    /// DNS names, in lower case.
    pub names: Vec<String>,
    /// The issuer's distinguished name.
    pub issuer: String,
    /// Start of validity, in Unix seconds.
    pub not_before: i64,
    /// End of validity, in Unix seconds.
    pub not_after: i64,
}

/// Checks that a chain and key can serve TLS at `now` (Unix seconds). Trust in the issuer is not checked.
///
/// # Errors
/// Returns a message that describes the problem and never quotes the key.
pub fn validate(chain_pem: &str, key_pem: &str, now: i64) -> Result<Validated, String> {
    let chain = load(chain_pem, key_pem)?.cert;
    let parsed = chain.iter().map(|der| x509_parser::parse_x509_certificate(der).map(|(_, it)| it));
    let parsed: Vec<_> =
        parsed.collect::<Result<_, _>>().map_err(|error| format!("invalid certificate: {error}"))?;
    let leaf = parsed.first().ok_or("the chain is empty")?;
    let (not_before, not_after) = (leaf.validity().not_before, leaf.validity().not_after);
    if not_after.timestamp() <= now {
        return Err(format!("the certificate expired on {not_after}"));
    }
    if not_before.timestamp() > now + CLOCK_SKEW {
        return Err(format!("the certificate is not valid before {not_before}"));
    }
    if leaf.extended_key_usage().ok().flatten().is_some_and(|it| !it.value.server_auth && !it.value.any) {
        return Err(
            "the certificate is not for TLS servers: its extended key usage lacks serverAuth".to_owned()
        );
    }
    let alternatives = leaf.subject_alternative_name().ok().flatten();
    let dns_name = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) if name.bytes().all(|it| it.is_ascii_graphic()) => {
            Some(name.to_ascii_lowercase())
        }
        _ => None,
    };
    let names: Vec<_> =
        alternatives.iter().flat_map(|it| &it.value.general_names).filter_map(dns_name).collect();
    if names.is_empty() {
        return Err("the certificate has no DNS name in its subjectAltName".to_owned());
    }
    let mut issuer = leaf.issuer().to_string();
    host_proto::trim::sanitize_line(&mut issuer, 200);
    let chain_pem = chain.iter().map(to_pem).collect();
    Ok(Validated {
        chain_pem,
        names,
        issuer,
        not_before: not_before.timestamp(),
        not_after: not_after.timestamp(),
    })
}

/// Whether a chain has only its leaf, although an intermediate CA issued that. Most clients reject such a chain.
///
/// A private root can issue leaves itself, so this needs evidence: a public CA, or the intermediate in a `known` chain.
pub fn lacks_intermediate<'a>(chain_pem: &str, known: impl Iterator<Item = &'a str>) -> bool {
    let chain = certificates(chain_pem).unwrap_or_default();
    let [leaf] = chain.as_slice() else { return false };
    let Ok((_, leaf)) = x509_parser::parse_x509_certificate(leaf) else { return false };
    for extension in leaf.extensions() {
        if let ParsedExtension::CertificatePolicies(policies) = extension.parsed_extension()
            && policies.iter().any(|policy| policy.policy_id.to_id_string().starts_with(PUBLIC_POLICIES))
        {
            return true;
        }
    }
    for der in known.flat_map(|pem| certificates(pem).unwrap_or_default()) {
        let Ok((_, other)) = x509_parser::parse_x509_certificate(&der) else { continue };
        let is_intermediate = other.is_ca() && other.subject() != other.issuer();
        if is_intermediate && other.subject() == leaf.issuer() {
            return true;
        }
    }
    false
}

/// Parses CA certificates.
///
/// # Errors
/// When the text has no certificate, or an invalid one.
pub fn roots(pem: &str) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    for root in certificates(pem)? {
        roots.add(root).map_err(|error| format!("invalid CA certificate: {error}"))?;
    }
    Ok(roots)
}

/// Loads a chain and its key for serving.
///
/// # Errors
/// Returns a message that describes the problem and never quotes the key.
pub fn load(chain_pem: &str, key_pem: &str) -> Result<CertifiedKey, String> {
    let chain = certificates(chain_pem)?;
    let key = PrivateKeyDer::from_pem_slice(bounded(key_pem)?)
        .map_err(|_| "no private key found; expected an unencrypted key in PEM format")?;
    CertifiedKey::from_der(chain, key, &crate::provider()).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => {
            "the private key does not match the first certificate of the chain".to_owned()
        }
        error => format!("unusable certificate or key: {error}"),
    })
}

fn certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    match CertificateDer::pem_slice_iter(bounded(pem)?).collect::<Result<Vec<_>, _>>() {
        Ok(chain) if chain.is_empty() => Err("no certificate found; expected PEM format".to_owned()),
        Ok(chain) => Ok(chain),
        Err(_) => Err("the certificate's PEM encoding is truncated or corrupt".to_owned()),
    }
}

fn bounded(pem: &str) -> Result<&[u8], String> {
    if pem.len() > MAX_PEM {
        return Err(format!("the PEM data is larger than {} KiB", MAX_PEM / 1024));
    }
    // Stored keys and those of the published wire format are as they were pasted.
    Ok(pem.trim_start_matches('\u{feff}').as_bytes())
}

fn to_pem(der: &CertificateDer<'_>) -> String {
    let config = EncodeConfig::new().set_line_ending(LineEnding::LF);
    pem::encode_config(&Pem::new("CERTIFICATE", der.to_vec()), config)
}
