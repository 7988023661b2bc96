//! PEM encoding, and the fields of single certificates that path validation does not expose.

use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use pem::{EncodeConfig, LineEnding, Pem};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;

use crate::AttestationError;

/// Largest PEM text of a chain or a trust anchor. A certificate takes 1 to 3 KiB.
const MAX_PEM_BYTES: usize = 64 * 1024;
/// The end of the year 9999, which is the last time that can be formatted.
const MAX_SECONDS: u64 = 253_402_300_799;

pub(crate) fn from_pem(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    if pem.len() > MAX_PEM_BYTES {
        return Err("it is larger than 64 KiB");
    }
    CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>().map_err(|_| "malformed PEM")
}

pub(crate) fn to_pem(der: &[u8]) -> String {
    pem::encode_config(&Pem::new("CERTIFICATE", der), EncodeConfig::new().set_line_ending(LineEnding::LF))
}

pub(crate) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, &'static str> {
    match x509_parser::parse_x509_certificate(der) {
        Ok((_, certificate)) => Ok(certificate),
        Err(_) => Err("malformed certificate"),
    }
}

/// The DNS names and IP addresses among the subject alternative names.
pub(crate) fn names(certificate: &X509Certificate<'_>) -> Vec<String> {
    let Ok(Some(extension)) = certificate.subject_alternative_name() else { return Vec::new() };
    extension.value.general_names.iter().filter_map(host_name).collect()
}

fn host_name(name: &GeneralName<'_>) -> Option<String> {
    match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            let v6 = <[u8; 16]>::try_from(bytes).map(IpAddr::from);
            Some(v4.or(v6).ok()?.to_string())
        }
        _ => None,
    }
}

pub(crate) fn unix_time(seconds: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(seconds.min(MAX_SECONDS))
}

/// A validity period, which includes its start and excludes its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Validity {
    not_before: SystemTime,
    pub(crate) not_after: SystemTime,
}

impl Validity {
    pub(crate) fn of(certificate: &X509Certificate<'_>) -> Self {
        let time = |seconds: i64| unix_time(u64::try_from(seconds).unwrap_or_default());
        let validity = certificate.validity();
        Self {
            not_before: time(validity.not_before.timestamp()),
            not_after: time(validity.not_after.timestamp()),
        }
    }

    pub(crate) fn intersect(self, other: Self) -> Self {
        Self {
            not_before: self.not_before.max(other.not_before),
            not_after: self.not_after.min(other.not_after),
        }
    }

    pub(crate) fn check(self, now: SystemTime) -> Result<(), AttestationError> {
        if now >= self.not_after {
            return Err(AttestationError::Expired(self.not_after));
        }
        if now < self.not_before {
            return Err(AttestationError::NotYetValid(self.not_before));
        }
        Ok(())
    }
}
