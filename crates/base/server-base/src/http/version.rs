//! Resource versions over HTTP: `ETag` on responses and `If-Match` on writes. The store compares them inside the
//! write's transaction.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::{IntoResponse, Response};
use store::Expected;

use super::problem::ApiError;

/// A response with its resource's version as the `ETag`.
pub struct WithEtag<T>(pub u64, pub T);

impl<T: IntoResponse> IntoResponse for WithEtag<T> {
    fn into_response(self) -> Response {
        let Self(version, inner) = self;
        let mut response = inner.into_response();
        if let Ok(tag) = HeaderValue::try_from(format!("\"{version}\"")) {
            response.headers_mut().insert(header::ETAG, tag);
        }
        response
    }
}

/// The versions that `If-Match` accepts; any if the header is absent. On a mismatch the store returns
/// `StoreError::Changed`, which becomes 412 `changed-meanwhile`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IfMatch(pub Expected);

impl<S: Send + Sync> FromRequestParts<S> for IfMatch {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        Ok(Self(expected(&parts.headers)))
    }
}

/// An unrecognised or weak tag matches no version (RFC 9110, section 13.1.1).
fn expected(headers: &HeaderMap) -> Expected {
    let mut lines = headers.get_all(header::IF_MATCH).into_iter().peekable();
    if lines.peek().is_none() {
        return Expected::Any;
    }
    let tags = lines.flat_map(|line| line.to_str().unwrap_or_default().split(',')).map(str::trim);
    let mut versions = Vec::new();
    for tag in tags {
        if tag == "*" {
            return Expected::Any;
        }
        let number = tag.strip_prefix('"').and_then(|tag| tag.strip_suffix('"'));
        versions.extend(number.and_then(|number| number.parse::<u64>().ok()));
    }
    Expected::OneOf(versions)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(lines: &[&str]) -> Expected {
        let lines = lines.iter().map(|line| (header::IF_MATCH, line.parse().unwrap()));
        expected(&lines.collect())
    }

    #[test]
    fn if_match_lists_versions_and_defaults_to_any() {
        assert_eq!(read(&[]), Expected::Any);
        assert_eq!(read(&["*"]), Expected::Any);
        assert_eq!(read(&["\"7\""]), Expected::OneOf(vec![7]));
        assert_eq!(read(&["\"7\", \"8\"", "\"9\""]), Expected::OneOf(vec![7, 8, 9]));
    }

    #[test]
    fn unrecognised_tag_matches_nothing() {
        for invalid in ["7", "W/\"7\"", "\"seven\"", "", "\""] {
            assert_eq!(read(&[invalid]), Expected::OneOf(Vec::new()), "{invalid}");
        }
    }
}
