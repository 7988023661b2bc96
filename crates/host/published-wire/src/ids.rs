//! Another server's identifiers have no prefix or other ones than ours. They are escaped, so that they can be read back
//! without a table, even from the labels of a container.

use std::str::FromStr;

use host_proto::id::InvalidId;
use sha2::{Digest as _, Sha256};

use crate::Result;

/// Follows our prefix in an escaped identifier.
const ESCAPED: &str = "x-";

/// Adds the prefix of a kind of identifier, which the error for an invalid one names.
fn prefixed<T: FromStr<Err = InvalidId>>(name: &str, rest: &str) -> Result<T> {
    field(name, &format!("{}{rest}", "".parse::<T>().err().map_or("", |error| error.prefix)))
}

/// Converts an identifier of the peer. One of ours stays as it is.
pub(crate) fn local<T: FromStr<Err = InvalidId>>(name: &str, id: &str) -> Result<T> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    let escape = |byte| if is_plain(byte) { char::from(byte).into() } else { format!("_{byte:02x}") };
    let own = id.parse().ok().filter(|_| !id.get(4..).is_some_and(|rest| rest.starts_with(ESCAPED)));
    own.map_or_else(
        || prefixed(name, &(ESCAPED.to_owned() + &id.bytes().map(escape).collect::<String>())),
        Ok,
    )
}

/// The inverse of [`local`].
pub(crate) fn published(id: &impl ToString) -> String {
    let id = id.to_string();
    let Some(escaped) = id.get(4..).and_then(|rest| rest.strip_prefix(ESCAPED)) else { return id };
    let mut parts = escaped.split('_');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for (code, rest) in parts.filter_map(|part| part.split_at_checked(2)) {
        bytes.extend(u8::from_str_radix(code, 16).ok().into_iter().chain(rest.bytes()));
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// An identifier for something that the format gives none.
pub(crate) fn derived<T: FromStr<Err = InvalidId>>(name: &str) -> Result<T> {
    prefixed("a name", &format!("{:.26}", digest(name.as_bytes())))
}

pub(crate) fn digest(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

/// Parses a field of the peer's message.
pub(crate) fn field<T: FromStr>(name: &str, text: &str) -> Result<T> {
    text.parse().map_err(|_| format!("{name} is not valid"))
}
