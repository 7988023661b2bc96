//! Client certificates: validation of offered ones, CSR generation and the renewal schedule.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use opamp_proto::InstanceUid;
use opamp_proto::agent::ConnectionState;
#[cfg(feature = "certificate-requests")]
use opamp_proto::agent::Input;
use opamp_proto::wire::{ConnectionSettingsOffers, TlsCertificate};

use super::routes::LocalSettings;
use crate::Tls;

/// Retry delay after a rejected CSR. Also the longest sleep before renewal is checked against the wall clock again.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_secs(3600);

/// Checks a candidate's certificates, and pairs an OpAMP certificate that has no key with one of `keys`.
pub(crate) fn complete(
    candidate: &mut ConnectionSettingsOffers,
    keys: Vec<Bytes>,
    local: &LocalSettings,
) -> Result<(), String> {
    let telemetry = [&candidate.own_metrics, &candidate.own_traces, &candidate.own_logs];
    let offered = (candidate.opamp.iter().map(|settings| &settings.certificate))
        .chain(telemetry.into_iter().flatten().map(|settings| &settings.certificate))
        .chain(candidate.other_connections.values().map(|settings| &settings.certificate));
    if !local.durable && offered.flatten().any(|certificate| !certificate.cert.is_empty()) {
        return Err("the agent has no durable storage for a client certificate".to_owned());
    }
    let certificate = candidate.opamp.as_mut().and_then(|opamp| opamp.certificate.as_mut());
    let Some(certificate) = certificate.filter(|certificate| !certificate.cert.is_empty()) else {
        return Ok(());
    };
    if cfg!(not(feature = "offered-certificates")) {
        return Err("the agent was built without the feature offered-certificates".to_owned());
    }
    let (_, expires) =
        validity(certificate).ok_or("the offered client certificate is not valid PEM or X.509")?;
    if expires < SystemTime::now() {
        return Err("the offered client certificate has expired, or the agent's clock is wrong".to_owned());
    }
    if certificate.private_key.is_empty() {
        let matches = |key: &Bytes| Tls::key_matches(&certificate.cert, key);
        certificate.private_key = keys
            .into_iter()
            .chain(local.tls.key_pem())
            .find(matches)
            .ok_or("the offered client certificate matches none of the agent's private keys")?;
    }
    Ok(())
}

/// The leaf's notBefore and notAfter.
#[cfg(feature = "offered-certificates")]
pub(crate) fn validity(certificate: &TlsCertificate) -> Option<(SystemTime, SystemTime)> {
    let (_, pem) = x509_parser::pem::parse_x509_pem(&certificate.cert).ok()?;
    let leaf = pem.parse_x509().ok()?;
    let time = |time: x509_parser::time::ASN1Time| {
        SystemTime::UNIX_EPOCH + Duration::from_secs(time.timestamp().try_into().unwrap_or(0))
    };
    Some((time(leaf.validity().not_before), time(leaf.validity().not_after)))
}

#[cfg(not(feature = "offered-certificates"))]
pub(crate) fn validity(_: &TlsCertificate) -> Option<(SystemTime, SystemTime)> {
    None
}

/// Time until a CSR is due: at two thirds of the lifetime, or immediately without a certificate for this
/// `instance_uid`.
pub(crate) fn renewal_in(state: &ConnectionState, uid: InstanceUid, now: SystemTime) -> Duration {
    let current = state.certificate().filter(|_| state.certified_uid == uid.to_bytes());
    let Some((from, until)) = current.and_then(validity) else { return Duration::ZERO };
    let due = from + until.duration_since(from).unwrap_or_default() * 2 / 3;
    due.duration_since(now).unwrap_or_default()
}

/// Time until the next check after a commit. A backdated certificate can be due for renewal as soon as it is issued,
/// which must not cause a loop.
pub(crate) fn next_check_in(state: &ConnectionState, now: SystemTime) -> Duration {
    let remaining =
        state.certificate().and_then(validity).and_then(|(_, until)| until.duration_since(now).ok());
    (remaining.unwrap_or_default() / 2).clamp(Duration::from_secs(1), RETRY_INTERVAL)
}

/// A new P-256 key and a CSR with the instance_uid as its common name.
#[cfg(feature = "certificate-requests")]
pub(crate) fn request(uid: InstanceUid) -> Result<Input, rcgen::Error> {
    let key = rcgen::KeyPair::generate()?;
    let mut params = rcgen::CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(rcgen::DnType::CommonName, uid.to_string());
    let csr = params.serialize_request(&key)?.pem()?;
    Ok(Input::RequestCertificate { csr: csr.into(), private_key: key.serialize_pem().into() })
}
