//! Validates changes of the ingress settings.

use std::net::IpAddr;

use axum::http::Uri;
use hosting_api::ingress::IngressChange;
use hosting_model::hosting::Subnet;
use hosting_model::hosting::ingress::{Settings, acme_directory};
use ipnet::IpNet;
use server_base::http::problem::ApiError;

const MAX_PROXIES: usize = 256;

fn invalid(field: &str, reason: impl Into<String>) -> ApiError {
    ApiError::unprocessable(Some(field.to_owned()), reason)
}

pub(super) fn apply_change(
    old: Settings,
    change: IngressChange,
    container_range: Subnet,
) -> Result<Settings, ApiError> {
    let new = Settings {
        http_port: change.http_port.unwrap_or(old.http_port),
        https_port: change.https_port.unwrap_or(old.https_port),
        access_log: change.access_log.unwrap_or(old.access_log),
        trusted_proxies: ranges(&change.trusted_proxies.unwrap_or(old.trusted_proxies))?,
        acme_directory: directory(change.acme_directory.unwrap_or(old.acme_directory))?,
        acme_email: change.acme_email.as_deref().map_or(old.acme_email, email),
        acme_ca_pem: change.acme_ca_pem.as_deref().map_or(old.acme_ca_pem, model::text::pem),
        dns_check: change.dns_check.unwrap_or(old.dns_check),
        dns: old.dns,
    };
    if new.http_port == 0 || new.https_port == 0 || new.http_port == new.https_port {
        return Err(invalid("http_port", "the HTTP and HTTPS ports must differ and be between 1 and 65535"));
    }
    let overlaps = |range: &&String| range.parse::<Subnet>().is_ok_and(|it| it.overlaps(container_range));
    if let Some(range) = new.trusted_proxies.iter().find(overlaps) {
        let reason = format!(
            "{range} overlaps the container range {container_range}; give only the load balancers' addresses"
        );
        return Err(invalid("trusted_proxies", reason));
    }
    let email = &new.acme_email;
    let plausible = email.len() <= 254
        && email.trim_matches('@').contains('@')
        && email.bytes().all(|it| it.is_ascii_graphic());
    if !(email.is_empty() || plausible) {
        return Err(invalid("acme_email", "expected an address such as ops@example.com"));
    }
    if new.acme_ca_pem.contains("PRIVATE KEY") {
        return Err(invalid("acme_ca_pem", "the CA file contains a private key; give only certificates"));
    }
    if !new.acme_ca_pem.is_empty() {
        ingress::certificate::roots(&new.acme_ca_pem).map_err(|reason| invalid("acme_ca_pem", reason))?;
    }
    Ok(new)
}

fn email(text: &str) -> String {
    let text = model::text::trim(text);
    match text.rsplit_once('@') {
        Some((user, domain)) => format!("{user}@{}", model::text::ascii_domain(domain)),
        None => text.to_owned(),
    }
}

fn ranges(texts: &[String]) -> Result<Vec<String>, ApiError> {
    if texts.len() > MAX_PROXIES {
        return Err(invalid("trusted_proxies", format!("at most {MAX_PROXIES} ranges can be trusted")));
    }
    let range = |text: &str| match text.parse::<IpNet>().or_else(|_| text.parse::<IpAddr>().map(IpNet::from))
    {
        Ok(range) => Ok(range.trunc().to_string()),
        Err(_) => Err(invalid("trusted_proxies", format!("{text:?} is not an IP address or CIDR range"))),
    };
    texts.iter().map(|text| model::text::trim(text)).filter(|text| !text.is_empty()).map(range).collect()
}

fn directory(text: String) -> Result<String, ApiError> {
    let text = acme_directory(text);
    match text.as_str() {
        url if url.len() <= 1024
            && url.starts_with("https://")
            && !url.contains('@')
            && url.parse::<Uri>().is_ok() =>
        {
            Ok(text)
        }
        _ => Err(invalid("acme_directory", "expected letsencrypt, letsencrypt-staging or an https:// URL")),
    }
}
