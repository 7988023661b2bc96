//! Session secrets, sent as a cookie by the console and as a bearer token by the CLI. Only the SHA-256 is stored. The
//! CSRF token is derived from the secret, which page scripts cannot read.

use axum::http::{HeaderMap, header};
use cookie::Cookie;
use model::TokenHash;
use model::hash::sha256;
use subtle::ConstantTimeEq;

/// The cookie's name.
pub const COOKIE: &str = "muster_session";
/// The header that carries the CSRF token on cookie-authenticated writes.
pub const CSRF_HEADER: &str = "x-csrf-token";
/// Maximum length of a secret, in bytes.
const MAX_SECRET: usize = 128;

/// A client's credential: a session secret or an API token.
#[derive(Clone, PartialEq, Eq)]
pub struct SessionSecret(String);

/// A secret, and where in the request it was found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PresentedSecret {
    /// In the cookie. Browsers send it automatically, so writes also need the CSRF token.
    Cookie(SessionSecret),
    /// In the `Authorization` header, which browsers never add automatically.
    Bearer(SessionSecret),
}

impl SessionSecret {
    /// Generates a random secret.
    pub fn generate() -> std::io::Result<Self> {
        crate::random::session_secret().map(Self)
    }

    /// The text for the cookie or the token.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The hash under which the secret is stored.
    pub fn hash(&self) -> TokenHash {
        TokenHash::of(&self.0)
    }

    /// Derives the CSRF token.
    pub fn csrf(&self) -> String {
        let mut text = b"muster csrf 1\0".to_vec();
        text.extend_from_slice(self.0.as_bytes());
        hex::encode(&sha256(&text)[..20])
    }

    /// Whether the headers carry the matching CSRF token.
    fn csrf_matches(&self, headers: &HeaderMap) -> bool {
        let presented = headers.get(CSRF_HEADER).map_or(&b""[..], |value| value.as_bytes());
        self.csrf().as_bytes().ct_eq(presented).into()
    }
}

impl std::fmt::Debug for SessionSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SessionSecret(…)")
    }
}

impl PresentedSecret {
    /// Extracts a secret from request headers. A bearer token wins, as it is sent explicitly.
    pub fn find(headers: &HeaderMap) -> Option<Self> {
        bearer(headers).map(Self::Bearer).or_else(|| cookie(headers).map(Self::Cookie))
    }

    pub const fn secret(&self) -> &SessionSecret {
        match self {
            Self::Cookie(secret) | Self::Bearer(secret) => secret,
        }
    }

    /// Whether a request with these headers passes the CSRF check for writes.
    pub fn may_write(&self, headers: &HeaderMap) -> bool {
        match self {
            Self::Bearer(_) => true,
            Self::Cookie(secret) => secret.csrf_matches(headers),
        }
    }
}

fn secret(text: &str) -> Option<SessionSecret> {
    (!text.is_empty() && text.len() <= MAX_SECRET).then(|| SessionSecret(text.to_owned()))
}

fn bearer(headers: &HeaderMap) -> Option<SessionSecret> {
    let (scheme, token) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| secret(token.trim())).flatten()
}

fn cookie(headers: &HeaderMap) -> Option<SessionSecret> {
    secret(cookies(headers).find(|cookie| cookie.name() == COOKIE)?.value())
}

/// The well-formed cookies of a request.
pub(super) fn cookies(headers: &HeaderMap) -> impl Iterator<Item = Cookie<'_>> {
    let lines = headers.get_all(header::COOKIE).into_iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(Cookie::split_parse).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            headers.append(*name, value.parse().unwrap());
        }
        headers
    }

    #[test]
    fn a_secret_is_found_in_a_cookie_among_others_and_a_bearer_token_wins() {
        let found = PresentedSecret::find(&headers(&[("cookie", "a=b; muster_session=s1; c=d")])).unwrap();
        assert!(matches!(&found, PresentedSecret::Cookie(secret) if secret.as_str() == "s1"));
        let both = headers(&[("cookie", "muster_session=s1"), ("authorization", "bearer s2")]);
        assert!(
            matches!(PresentedSecret::find(&both), Some(PresentedSecret::Bearer(secret)) if secret.as_str() == "s2")
        );
        assert!(PresentedSecret::find(&headers(&[("cookie", "xmuster_session=s1")])).is_none());
        let long = format!("muster_session={}", "x".repeat(MAX_SECRET + 1));
        assert!(PresentedSecret::find(&headers(&[("cookie", &long)])).is_none());
    }

    #[test]
    fn cookie_write_requires_csrf_token() {
        let presented = PresentedSecret::find(&headers(&[("cookie", "muster_session=s1")])).unwrap();
        let csrf = presented.secret().csrf();
        assert!(presented.may_write(&headers(&[(CSRF_HEADER, &csrf)])));
        assert!(!presented.may_write(&headers(&[(CSRF_HEADER, &csrf[1..])])));
        assert!(!presented.may_write(&HeaderMap::new()));
    }
}
