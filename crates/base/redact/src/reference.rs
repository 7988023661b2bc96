//! The syntax of `${secret:NAME}` references, which are never masked.

/// Prefix of a secret reference.
pub const PREFIX: &str = "${secret:";

/// Maximum length of a secret name, in bytes.
pub const MAX_NAME: usize = 63;

/// The naming rule, for error messages.
pub const NAME_RULE: &str =
    "a secret name has 1 to 63 letters, digits, '.', '_' and '-', and starts with a letter or digit";

/// Whether `name` follows [`NAME_RULE`].
pub fn is_name(name: &str) -> bool {
    name.len() <= MAX_NAME
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

/// The name in the reference that `text` starts with, and the length of that reference.
pub fn leading_reference(text: &str) -> Option<(&str, usize)> {
    let rest = text.strip_prefix(PREFIX)?;
    let name = &rest[..rest.bytes().take(MAX_NAME + 1).position(|byte| byte == b'}')?];
    is_name(name).then_some((name, PREFIX.len() + name.len() + 1))
}
