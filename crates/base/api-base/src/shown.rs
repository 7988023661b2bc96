//! Redacts credentials from URLs in errors, logs and terminal output.

/// Returns the URL with its userinfo replaced by `***`. Anything before an `@` may be a secret.
pub fn redact_userinfo(url: &str) -> String {
    let start = url.find("//").map_or(0, |at| at + 2);
    let end = url[start..].find(['/', '?', '#']).map_or(url.len(), |at| start + at);
    // A password that contains `/`, `?` or `#` makes the authority appear to end before the `@`.
    let end = if url[start..end].contains('@') { end } else { url.len() };
    match url[start..end].rfind('@') {
        Some(at) => format!("{}***{}", &url[..start], &url[start + at..]),
        None => url.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_in_a_url_is_never_shown() {
        for url in ["https://me:pass@host", "https://me:pa/ss@host", "https://me:p@ss@host", "me:pass@host"] {
            let redacted = redact_userinfo(url);
            assert!(redacted.ends_with("***@host") && !redacted.contains("ss"), "{redacted}");
        }
        assert_eq!(redact_userinfo("https://host:5050/a@b"), "https://***@b");
        assert_eq!(redact_userinfo("https://host:5050/a"), "https://host:5050/a");
        assert_eq!(redact_userinfo("https://me:pw@host/a@b"), "https://***@host/a@b");
    }
}
