//! Free-text search in agents' names. It runs on rows that are read anyway, because `LIKE` on every column takes three
//! times as long as the rest of a list. PostgreSQL gets the same test as a condition.

use rusqlite::types::{Value, ValueRef};
use store::error::StoreError;
use store::sql::Row;

use super::list::Condition;
use super::query::AgentQuery;

/// Maximum search text length, in characters.
const MAX_TEXT: usize = 256;

/// The searched columns, appended to the query's other columns.
pub(super) const COLUMNS: &str = ", a.uid, a.name, a.host, a.instance_id, a.version";
/// Number of text columns among them.
const TEXT_COLUMNS: usize = 4;

/// An ASCII case-insensitive substring search.
pub(super) struct Search {
    text: Vec<u8>,
    /// The text without hyphens, if it could be part of an `instance_uid`.
    digits: Option<Vec<u8>>,
}

impl Search {
    /// Returns the query's search, if it has one.
    pub(super) fn of(query: &AgentQuery) -> Option<Self> {
        let text: String = query.text.as_deref()?.trim().chars().take(MAX_TEXT).collect();
        let text = text.to_ascii_lowercase().into_bytes();
        let digits: Vec<_> = text.iter().copied().filter(|byte| *byte != b'-').collect();
        let is_uid = (1..=32).contains(&digits.len()) && digits.iter().all(u8::is_ascii_hexdigit);
        (!text.is_empty()).then_some(Self { text, digits: is_uid.then_some(digits) })
    }

    /// Adds the equivalent of `Search::matches` as a PostgreSQL condition.
    pub(super) fn restrict(&self, condition: &mut Condition) {
        let mut bind = |text: &[u8]| condition.bind(Value::Text(String::from_utf8_lossy(text).into_owned()));
        let text = bind(&self.text);
        let columns = ["a.name", "a.host", "a.instance_id", "a.version"];
        let mut tests = columns.map(|column| format!("strpos(lower({column}), {text}) > 0")).to_vec();
        tests.extend(
            self.digits.as_ref().map(|digits| format!("strpos(encode(a.uid, 'hex'), {}) > 0", bind(digits))),
        );
        condition.and(&format!("({})", tests.join(" OR ")));
    }

    /// Whether a row matches. Its `COLUMNS` start at `first`.
    pub(super) fn matches(&self, row: &Row<'_>, first: usize) -> Result<bool, StoreError> {
        for column in first + 1..=first + TEXT_COLUMNS {
            if let ValueRef::Text(text) = row.get_ref(column)?
                && contains(text, &self.text)
            {
                return Ok(true);
            }
        }
        let Some(digits) = &self.digits else { return Ok(false) };
        let uid = row.get_ref(first)?.as_blob().map_err(|_| StoreError::Corrupt("instance_uid"))?;
        Ok(contains(hex::encode(uid).as_bytes(), digits))
    }
}

/// Case-insensitive substring test; `lower` must be lowercase.
fn contains(text: &[u8], lower: &[u8]) -> bool {
    let Some((first, rest)) = lower.split_first() else { return true };
    let Some(last_start) = text.len().checked_sub(lower.len()) else { return false };
    text[..=last_start].iter().enumerate().any(|(at, byte)| {
        byte.to_ascii_lowercase() == *first && text[at + 1..][..rest.len()].eq_ignore_ascii_case(rest)
    })
}

#[cfg(test)]
mod tests {
    use super::contains;

    #[test]
    fn contains_matches_substrings_case_insensitively() {
        for (text, part, found) in [
            ("Host-7", "host-7", true),
            ("Host-7", "st-", true),
            ("Host-7", "7", true),
            ("aab", "ab", true),
            ("Host-7", "host-77", false),
            ("", "a", false),
            ("\u{c9}t\u{e9}", "t\u{e9}", true),
        ] {
            assert_eq!(contains(text.as_bytes(), part.as_bytes()), found, "{text} {part}");
        }
    }
}
