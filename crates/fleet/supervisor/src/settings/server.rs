//! The `server` section: endpoint, headers, TLS and the upstream supervisor's authenticator extensions.

use std::path::PathBuf;

use base64::Engine as _;
use http::header::{AUTHORIZATION, HeaderMap, HeaderName, HeaderValue};
use opamp_client::{Endpoint, Tls};

use super::reader::Field;

pub(crate) struct Server {
    pub(crate) url: String,
    pub(crate) endpoint: Endpoint,
    pub(crate) headers: HeaderMap,
    /// A header, its scheme and a token file that is read again for every connection.
    pub(crate) token_file: Option<(HeaderName, String, PathBuf)>,
    pub(crate) tls: Tls,
    pub(crate) ca_pem: Option<Vec<u8>>,
    pub(crate) request_certificate: bool,
}

pub(super) fn parse(field: &Field<'_>, extensions: &Field<'_>) -> Result<Server, String> {
    field.warn_unknown(&["endpoint", "headers", "tls", "auth", "request_certificate"])?;
    let url = field.get("endpoint").required()?;
    let endpoint = Endpoint::parse(&url).map_err(|error| field.get("endpoint").error(error))?;
    let mut headers = HeaderMap::new();
    for name in field.get("headers").keys()? {
        let header = field.get("headers").get(name);
        let name = HeaderName::try_from(name).map_err(|error| header.error(error))?;
        for value in header.list()? {
            headers.append(&name, header_value(&header, &value)?);
        }
    }
    let (tls, ca_pem) = if endpoint.is_tls() { tls(&field.get("tls"))? } else { (Tls::new(), None) };
    let request_certificate = field.get("request_certificate").flag(false)?;
    let mut server = Server { url, endpoint, headers, token_file: None, tls, ca_pem, request_certificate };
    if let Some(id) = field.get("auth").text()? {
        if !extensions.get(&id).is_present() {
            return Err(field.get("auth").error(format!("{id} is not defined under extensions")));
        }
        authenticate(&mut server, id.split('/').next().unwrap_or_default(), &extensions.get(&id))?;
    }
    Ok(server)
}

fn header_value(field: &Field<'_>, text: &str) -> Result<HeaderValue, String> {
    let mut value = HeaderValue::try_from(text.trim()).map_err(|error| field.error(error))?;
    value.set_sensitive(true);
    Ok(value)
}

fn authenticate(server: &mut Server, kind: &str, extension: &Field<'_>) -> Result<(), String> {
    match kind {
        "bearertokenauth" => {
            let scheme = extension.get("scheme");
            let scheme =
                if scheme.is_present() { scheme.text()?.unwrap_or_default() } else { "Bearer".into() };
            let name = extension.get("header").parsed("a header name", |name| name.parse().ok())?;
            let name = name.unwrap_or(AUTHORIZATION);
            if let Some(path) = extension.get("filename").text()? {
                server.token_file = Some((name, scheme, path.into()));
                return Ok(());
            }
            let token = match extension.get("tokens").list()?.into_iter().next() {
                Some(token) => token,
                None => extension.get("token").required()?,
            };
            server.headers.insert(name, header_value(extension, &format!("{scheme} {token}"))?);
        }
        "basicauth" => {
            let client = extension.get("client_auth");
            let password = client.get("password").text()?.unwrap_or_default();
            let pair = format!("{}:{password}", client.get("username").required()?);
            let encoded = base64::engine::general_purpose::STANDARD.encode(pair);
            server.headers.insert(AUTHORIZATION, header_value(extension, &format!("Basic {encoded}"))?);
        }
        _ => return Err(extension.error("unsupported authenticator; use bearertokenauth or basicauth")),
    }
    Ok(())
}

fn tls(field: &Field<'_>) -> Result<(Tls, Option<Vec<u8>>), String> {
    field.warn_unknown(&[
        "ca_file",
        "ca_pem",
        "cert_file",
        "cert_pem",
        "key_file",
        "key_pem",
        "insecure",
        "insecure_skip_verify",
        "include_system_ca_certs_pool",
    ])?;
    let pem = |name: &str| {
        let file = field.get(&format!("{name}_file"));
        let bytes = match file.text()? {
            Some(path) => Some(file.read(&path)?),
            None => field.get(&format!("{name}_pem")).text()?.map(String::into_bytes),
        };
        Ok::<_, String>(bytes.map(|bytes| model::text::decode_pem(&bytes).into_bytes()))
    };
    let (mut tls, ca) = (Tls::new(), pem("ca")?);
    if let Some(ca) = &ca {
        tls = tls.with_ca_pem(ca).map_err(|error| field.error(error))?;
        if !field.get("include_system_ca_certs_pool").flag(false)? {
            tls = tls.without_system_ca();
        }
    }
    match (pem("cert")?, pem("key")?) {
        (Some(cert), Some(key)) => {
            tls = tls.with_client_certificate_pem(&cert, &key).map_err(|error| field.error(error))?;
        }
        (None, None) => {}
        _ => return Err(field.error("a client certificate needs both a certificate and a key")),
    }
    if field.get("insecure_skip_verify").flag(false)? {
        tls = tls.danger_accept_any_certificate();
    }
    Ok((tls, ca))
}
