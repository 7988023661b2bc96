//! Certificate checks: expiry, and whether the certificate covers the public hostname.

use std::path::Path;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::{Error, PemObject};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use super::{DoctorOptions, Finding};
use crate::acme::record::{Health, Record};
use crate::config::{CA_FILE, public_url};

/// Warn this many days before expiry, which leaves time to renew.
const EXPIRY_WARNING_DAYS: i64 = 14;

pub(super) fn run(options: &DoctorOptions) -> Vec<Finding> {
    let (check, path) = match &options.tls_cert {
        Some(path) => ("certificate", path.clone()),
        None => ("authority", options.storage.data_dir.join(CA_FILE)),
    };
    let pem = std::fs::read(&path).map(|bytes| model::text::decode_pem(&bytes)).map_err(Error::Io);
    let der = match pem.and_then(|pem| CertificateDer::from_pem_slice(pem.as_bytes())) {
        Ok(der) => der,
        Err(_) if options.tls_cert.is_none() => {
            return vec![Finding::skipped(check, format!("{} does not exist yet", path.display()))];
        }
        Err(reason) => {
            let advice = "pass a PEM certificate chain with the server certificate first";
            return vec![Finding::failed(check, format!("--tls-cert: {}: {reason}", path.display()), advice)];
        }
    };
    let Ok((_, certificate)) = X509Certificate::from_der(&der) else {
        return vec![Finding::failed(
            check,
            format!("no certificate in {}", path.display()),
            "replace the file",
        )];
    };
    let mut findings = vec![check_expiry(check, &path, &certificate)];
    if let (Some(url), true) = (&options.public_url, options.tls_cert.is_some()) {
        findings.push(check_names(&certificate, url));
    }
    findings
}

/// Reports on `--acme` from its stored record; `None` if it is off.
pub(super) fn check_public(record: Option<&str>) -> Option<Finding> {
    let check = "public certificate";
    let advice = "the server retries by itself, and sooner after a restart; its other ports are not affected";
    Some(match Record::parse(record).health(server_base::clock::wall())? {
        Health::Valid(text) => Finding::ok(check, text),
        Health::Pending(text) => Finding::warning(check, text, "run this again in a minute"),
        Health::Expiring(text) => Finding::warning(check, text, advice),
        Health::Failed(text) => Finding::failed(check, text, advice),
    })
}

fn check_expiry(check: &'static str, path: &Path, certificate: &X509Certificate<'_>) -> Finding {
    let remaining =
        certificate.validity().not_after.timestamp() - server_base::clock::now_utc().unix_timestamp();
    let days = remaining.div_euclid(86_400);
    let file = path.display();
    let advice = "renew it and replace the file; a running server reloads it within a minute";
    if remaining <= 0 {
        Finding::failed(check, format!("{file} expired {} days ago", -days), advice)
    } else if days < EXPIRY_WARNING_DAYS {
        Finding::warning(check, format!("{file} expires in {days} days"), advice)
    } else {
        Finding::ok(check, format!("{file} is valid for {days} days"))
    }
}

/// Checks that the certificate covers the host of `--public-url`. Certificates from the built-in CA always do.
fn check_names(certificate: &X509Certificate<'_>, url: &str) -> Finding {
    let check = "names";
    let host = match public_url(url) {
        Ok(url) => url.host,
        Err(error) => {
            return Finding::failed(check, error.to_string(), "use a URL like https://muster.example.org");
        }
    };
    let extension = certificate.subject_alternative_name().ok().flatten();
    let names: Vec<String> = extension
        .map(|extension| extension.value.general_names.iter().filter_map(san_to_string).collect())
        .unwrap_or_default();
    if names.iter().any(|name| covers(name, &host)) {
        return Finding::ok(check, format!("the certificate is valid for {host}"));
    }
    let finding = format!("the certificate is valid for {}, not for {host} (--public-url)", names.join(", "));
    Finding::failed(
        check,
        finding,
        "get a certificate for that name, or set --public-url to one of these names",
    )
}

fn san_to_string(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => match <[u8; 4]>::try_from(*bytes) {
            Ok(v4) => Some(std::net::Ipv4Addr::from(v4).to_string()),
            Err(_) => <[u8; 16]>::try_from(*bytes).ok().map(|v6| std::net::Ipv6Addr::from(v6).to_string()),
        },
        _ => None,
    }
}

/// RFC 9525: a wildcard matches the first label.
fn covers(name: &str, host: &str) -> bool {
    let parent_domain =
        |text: &str| text.split_once('.').map(|(_, parent_domain)| parent_domain.to_ascii_lowercase());
    match name.strip_prefix("*.") {
        Some(domain) => {
            parent_domain(host).is_some_and(|parent_domain| parent_domain.eq_ignore_ascii_case(domain))
        }
        None => name.eq_ignore_ascii_case(host),
    }
}
