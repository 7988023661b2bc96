//! The settings of `--acme`.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use super::{ConfigError, PublicUrl, RawConfig, invalid, parse_listen_address, public_url};

/// Not 443, which the ingress of a host agent on the same machine needs.
const DEFAULT_PORT: u16 = 5443;

/// Unvalidated values of the `--acme-*` flags.
#[derive(Debug, Clone, Default)]
pub struct RawAcme {
    /// `--acme-url`: where browsers reach the console.
    pub url: Option<String>,
    /// `--acme-listen`: the address behind that URL.
    pub listen: Option<String>,
    /// `--acme-directory`: the CA.
    pub directory: Option<String>,
    /// `--acme-email`: the account's contact.
    pub email: Option<String>,
    /// `--acme-ca`: roots for the directory URL.
    pub ca_file: Option<PathBuf>,
}

/// Validated settings. Where one is `None`, the ingress's applies.
#[derive(Debug, Clone)]
pub(crate) struct AcmeConfig {
    pub(crate) url: String,
    /// The host of `url`, in lower case.
    pub(crate) name: String,
    pub(crate) listen: SocketAddr,
    pub(crate) directory: Option<String>,
    pub(crate) email: Option<String>,
    pub(crate) ca_file: Option<PathBuf>,
}

fn port(url: &PublicUrl) -> u16 {
    url.text.parse::<http::Uri>().ok().and_then(|uri| uri.port_u16()).unwrap_or(443)
}

/// `taken` holds the addresses of `--listen` and `--opamp-listen`.
pub(super) fn check(raw: &RawConfig, taken: [SocketAddr; 2]) -> Result<Option<AcmeConfig>, ConfigError> {
    let Some(acme) = &raw.acme else { return Ok(None) };
    if raw.insecure_http {
        return invalid("--acme", "conflicts with --insecure-http");
    }
    let given = |text: &Option<String>| text.clone().filter(|text| !text.is_empty());
    let public = raw.public_url.as_deref().map(public_url).transpose()?;
    let text = given(&acme.url).or_else(|| {
        let host = &public.as_ref().filter(|url| is_name(&url.host))?.host;
        Some(format!("https://{host}:{DEFAULT_PORT}"))
    });
    let Some(text) = text else {
        return invalid("--acme", "needs a DNS name, such as --public-url https://muster.example.org:5050");
    };
    let url = public_url(&text).map_err(|error| ConfigError { flag: "--acme-url", ..error })?;
    if !url.secure || !is_name(&url.host) {
        return invalid("--acme-url", "must be https:// and a DNS name, such as https://muster.example.org");
    }
    if public.is_some_and(|it| it.host.eq_ignore_ascii_case(&url.host) && port(&it) == port(&url)) {
        let reason = "must differ from --public-url, where hosts and the CLI expect the server's own CA; give \
                      --public-url another port, such as 5050";
        return invalid("--acme-url", reason);
    }
    let listen = match given(&acme.listen) {
        Some(text) => parse_listen_address("--acme-listen", &text, DEFAULT_PORT)?,
        None => SocketAddr::new(taken[0].ip(), port(&url)),
    };
    if listen.port() == 0 || taken.iter().any(|it| it.port() == listen.port()) {
        return invalid("--acme-listen", format!("{listen} is not a port of its own; choose another one"));
    }
    let directory = given(&acme.directory).map(hosting_model::hosting::ingress::acme_directory);
    if directory.as_ref().is_some_and(|url| !url.starts_with("https://") || url.contains('@')) {
        return invalid("--acme-directory", "expected letsencrypt, letsencrypt-staging or an https:// URL");
    }
    let email = given(&acme.email);
    if email.as_ref().is_some_and(|it| !it.trim_matches('@').contains('@') || it.contains(' ')) {
        return invalid("--acme-email", "expected an address such as ops@example.com");
    }
    let name = url.host.trim_end_matches('.').to_ascii_lowercase();
    Ok(Some(AcmeConfig { url: url.text, name, listen, directory, email, ca_file: acme.ca_file.clone() }))
}

fn is_name(host: &str) -> bool {
    host.contains('.') && !host.contains('*') && host.parse::<IpAddr>().is_err()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(public_url: &str, url: &str) -> Result<(String, u16), &'static str> {
        let raw = RawConfig {
            public_url: Some(public_url.to_owned()),
            acme: Some(RawAcme { url: Some(url.to_owned()), ..RawAcme::default() }),
            ..RawConfig::new("/nowhere", "127.0.0.1:4320", "127.0.0.1:5050", "0")
        };
        let acme = raw.check().map_err(|error| error.flag)?.acme.unwrap();
        Ok((acme.name, acme.listen.port()))
    }

    #[test]
    fn the_public_certificate_never_takes_a_port_where_clients_expect_the_own_ca() {
        assert_eq!(checked("https://A.test:5050", ""), Ok(("a.test".to_owned(), 5443)));
        assert_eq!(checked("https://192.0.2.1:5050", "https://a.test"), Ok(("a.test".to_owned(), 443)));
        assert_eq!(checked("https://192.0.2.1:5050", ""), Err("--acme"));
        assert_eq!(checked("https://a.test", "https://a.test:443"), Err("--acme-url"));
        assert_eq!(checked("https://a.test:5050", "http://a.test"), Err("--acme-url"));
        assert_eq!(checked("https://a.test:5050", "https://b.test:5050"), Err("--acme-listen"));
        assert_eq!(checked("https://a.test:5050", "https://a.test:4320"), Err("--acme-listen"));
    }
}
