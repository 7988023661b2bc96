//! Quoting for POSIX shells.

/// Makes one word of any text.
pub fn quote(text: &str) -> String {
    // A NUL is the only error. Whoever runs the command refuses it.
    shlex::Quoter::new().allow_nul(true).quote(text).unwrap_or_default().into_owned()
}
