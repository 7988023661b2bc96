//! Cross-origin request detection, from headers that browsers set and pages cannot forge. A cross-site write is
//! rejected even with a valid cookie and CSRF token.

use axum::http::{HeaderMap, header};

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
    let authority = authority(&origin);
    authority.is_empty()
        || (authority != host && authority != self::authority(&public_url.to_ascii_lowercase()))
}

/// The host and port of a URL; empty if it has none, as in the origin `null`.
fn authority(url: &str) -> &str {
    url.split_once("://").map_or("", |(_, rest)| rest.split(['/', '?', '#']).next().unwrap_or(""))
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
