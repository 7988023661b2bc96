//! ACME Renewal Information (RFC 9773): when the CA wants a certificate renewed, such as before it revokes it. Unlike
//! instant-acme's request, this one needs no account.

use std::time::Duration;

use http::Request;
use http::header::USER_AGENT;
use instant_acme::{BodyWrapper, CertificateIdentifier};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, Der};
use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use x509_parser::extensions::ParsedExtension;

use super::transport::Transport;
use crate::BoxError;

const TIMEOUT: Duration = Duration::from_secs(30);

/// The renewal window suggested by the CA.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Window {
    /// The earliest time to renew, in Unix seconds.
    pub start: i64,
    /// The latest time to renew, in Unix seconds.
    pub end: i64,
    /// When to poll again; zero if the CA does not specify it.
    pub retry_after: Duration,
}

/// The identifier of a chain's first certificate; `None` if it does not name its issuer's key.
pub fn identifier(chain_pem: &str) -> Option<String> {
    let der = CertificateDer::from_pem_slice(chain_pem.as_bytes()).ok()?;
    let (_, leaf) = x509_parser::parse_x509_certificate(&der).ok()?;
    let key = leaf.iter_extensions().find_map(|it| match it.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(it) => it.key_identifier.as_ref(),
        _ => None,
    })?;
    Some(CertificateIdentifier::new(Der::from_slice(key.0), Der::from_slice(leaf.raw_serial())).to_string())
}

/// Asks the CA about the certificate with this [`identifier`]. `None` if it does not offer renewal information.
///
/// # Errors
/// When a request fails or its response is invalid.
pub async fn window(directory_url: &str, ca_pem: &str, identifier: &str) -> Result<Option<Window>, BoxError> {
    let transport = Transport::new(ca_pem)?;
    let directory = get(&transport, directory_url).await?;
    let Some(base) = directory["renewalInfo"].as_str() else { return Ok(None) };
    let info = get(&transport, &format!("{}/{identifier}", base.trim_end_matches('/'))).await?;
    let time = |name: &str| {
        let text = info["suggestedWindow"][name].as_str().unwrap_or_default();
        OffsetDateTime::parse(text, &Rfc3339).map(OffsetDateTime::unix_timestamp)
    };
    let (start, end) = (time("start")?, time("end")?);
    if end <= start {
        return Err("the suggested window is empty".into());
    }
    Ok(Some(Window { start, end, retry_after: Duration::from_millis(transport.retry_after_ms()) }))
}

async fn get(transport: &Transport, url: &str) -> Result<Value, BoxError> {
    let request = Request::get(url).header(USER_AGENT, "muster").body(BodyWrapper::default())?;
    let response = tokio::time::timeout(TIMEOUT, transport.clone().send(request)).await??;
    if !response.status().is_success() {
        return Err(format!("{url} returned {}", response.status()).into());
    }
    Ok(serde_json::from_slice(response.body())?)
}
