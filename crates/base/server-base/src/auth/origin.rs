//! Cross-origin request detection, from headers that browsers set and pages cannot forge. A cross-site write is
//! rejected even with a valid cookie and CSRF token.

use axum::http::uri::Authority;
use axum::http::{HeaderMap, Uri, header};

/// The Fetch Metadata header that relates a request's initiator to its target.
const FETCH_SITE: &str = "sec-fetch-site";

/// Whether a browser sent the request from a page of another origin. Other clients send neither header and are safe, as
/// they carry no other user's cookie. `public_url` is the console's URL, since a proxy may rewrite `Host`.
pub fn is_cross_origin(headers: &HeaderMap, public_url: &str) -> bool {
    let text = |value: &axum::http::HeaderValue| value.to_str().unwrap_or("?").trim().to_ascii_lowercase();
    if let Some(site) = headers.get(FETCH_SITE) {
        return text(site) != "same-origin";
    }
    let Some(origin) = headers.get(header::ORIGIN).map(text) else { return false };
    let host = headers.get(header::HOST).map(text).unwrap_or_default();
    let Some(origin) = authority(&origin) else { return true };
    origin != host && Some(origin) != authority(public_url)
}

/// The host and port of a URL, as written. The origin `null` has none.
fn authority(url: &str) -> Option<Authority> {
    let parts = url.parse::<Uri>().ok()?.into_parts();
    parts.scheme.and(parts.authority)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cross_origin(pairs: &[(&'static str, &'static str)]) -> bool {
        let headers = pairs.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
        is_cross_origin(&headers.collect(), "https://Muster.example.org/")
    }

    #[test]
    fn allows_same_origin_and_non_browser_requests() {
        assert!(!cross_origin(&[]));
        assert!(!cross_origin(&[("host", "10.0.0.1:5050"), ("origin", "http://10.0.0.1:5050")]));
        assert!(!cross_origin(&[("host", "inner:5050"), ("origin", "https://muster.example.org")]));
        assert!(!cross_origin(&[
            ("sec-fetch-site", "same-origin"),
            ("host", "inner"),
            ("origin", "https://outer")
        ]));
    }

    #[test]
    fn detects_cross_origin_requests() {
        for site in ["cross-site", "same-site", "none", ""] {
            assert!(
                cross_origin(&[("sec-fetch-site", site), ("host", "a"), ("origin", "http://a")]),
                "{site}"
            );
        }
        for origin in ["http://evil.example", "null", "", "http://a:81", "http://a.evil", "http://evil/a"] {
            assert!(cross_origin(&[("host", "a"), ("origin", origin)]), "{origin}");
        }
        assert!(cross_origin(&[("origin", "http://a")]));
    }
}
