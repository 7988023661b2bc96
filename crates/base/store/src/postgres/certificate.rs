//! Support for certificates that libpq accepts and webpki does not: X.509 version 1, and a name only in the subject.
//! The commands in PostgreSQL's manual produce both.

use outbound::trust::certificate_error;
use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, Error};
use x509_parser::certificate::X509Certificate;
use x509_parser::x509::X509Version;

fn parse<'a>(der: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    x509_parser::parse_x509_certificate(der).ok().map(|(_, parsed)| parsed)
}

pub(super) fn parse_version_1<'a>(der: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    parse(der).filter(|it| it.version() == X509Version::V1)
}

/// Checks that the certificate is unexpired, and is a root or signed by a root without name constraints.
pub(super) fn verify_version_1(
    leaf: &X509Certificate<'_>,
    is_root: bool,
    roots: &[CertificateDer<'_>],
) -> Result<(), Error> {
    if !leaf.validity().is_valid() {
        return Err(CertificateError::Expired.into());
    }
    let signed = |root: X509Certificate<'_>| {
        root.subject().as_raw() == leaf.issuer().as_raw()
            && (root.is_ca() || root.version() == X509Version::V1)
            && matches!(root.name_constraints(), Ok(None))
            && leaf.verify_signature(Some(root.public_key())).is_ok()
    };
    match is_root || roots.iter().filter_map(parse).any(signed) {
        true => Ok(()),
        false => {
            Err(certificate_error("the issuer of the X.509 version 1 certificate is not in sslrootcert"))
        }
    }
}

/// The common name is used only if there are no subject alternative names. A wildcard matches one label.
pub(super) fn common_name_matches(leaf: &CertificateDer<'_>, host: &str) -> bool {
    let Some(leaf) = parse(leaf).filter(|it| matches!(it.subject_alternative_name(), Ok(None))) else {
        return false;
    };
    let name = leaf.subject().iter_common_name().next().and_then(|it| it.as_str().ok());
    name.is_some_and(|name| match (name.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, rest))) => domain.eq_ignore_ascii_case(rest),
        _ => name.eq_ignore_ascii_case(host),
    })
}
