//! Builds request paths and query strings, escaping user input.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// All but the unreserved characters of RFC 3986.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Appends the parameters that have a value to `path`.
pub fn with_query(path: &str, parameters: &[(&str, Option<String>)]) -> String {
    let pairs = parameters
        .iter()
        .filter_map(|(name, value)| value.as_ref().map(|value| format!("{name}={}", percent_encode(value))));
    match pairs.collect::<Vec<_>>().join("&") {
        query if query.is_empty() => path.to_owned(),
        query => format!("{path}?{query}"),
    }
}

/// Percent-encodes user input for use as a path segment or query value.
pub fn percent_encode(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_omits_unset_parameters() {
        assert_eq!(with_query("/a", &[("x", None)]), "/a");
        let parameters = [("x", Some("1&2".to_owned())), ("y", None), ("z", Some(String::new()))];
        assert_eq!(with_query("/a", &parameters), "/a?x=1%262&z=");
    }

    #[test]
    fn a_path_part_cannot_leave_its_segment() {
        assert_eq!(percent_encode("../a?b#c/d"), "..%2Fa%3Fb%23c%2Fd");
    }
}
