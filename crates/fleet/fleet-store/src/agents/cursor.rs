//! Keyset pagination cursors: the sort position of the previous page's last agent. Concurrent inserts and deletes
//! neither repeat nor hide other rows.

use std::fmt;
use std::str::FromStr;

use super::query::{AgentSort, SortKey};

const MAX_LENGTH: usize = 4096;

/// The position after which a page starts. Its text is opaque and holds nothing secret.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Cursor {
    pub(super) sort: AgentSort,
    pub(super) position: SortValue,
    pub(super) id: i64,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum SortValue {
    Text(String),
    Number(i64),
}

/// Error from parsing a `Cursor`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid cursor")]
pub struct InvalidCursor;

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let direction = if self.sort.descending { "-" } else { "" };
        let position = match &self.position {
            SortValue::Text(text) => format!("t{text}"),
            SortValue::Number(number) => format!("n{number}"),
        };
        let text = format!("{direction}{}:{}:{position}", self.sort.key.as_str(), self.id);
        f.write_str(&hex::encode(text))
    }
}

impl FromStr for Cursor {
    type Err = InvalidCursor;

    fn from_str(text: &str) -> Result<Self, InvalidCursor> {
        if text.len() > MAX_LENGTH {
            return Err(InvalidCursor);
        }
        let bytes = hex::decode(text).map_err(|_| InvalidCursor)?;
        let text = String::from_utf8(bytes).map_err(|_| InvalidCursor)?;
        let mut fields = text.splitn(3, ':');
        let mut field = || fields.next().ok_or(InvalidCursor);
        let sort = AgentSort::parse(field()?).ok_or(InvalidCursor)?;
        let id = field()?.parse().map_err(|_| InvalidCursor)?;
        let position = field()?;
        let is_text = matches!(sort.key, SortKey::Name | SortKey::Version);
        let position = match position.split_at_checked(1).ok_or(InvalidCursor)? {
            ("t", text) if is_text => SortValue::Text(text.to_owned()),
            ("n", number) if !is_text => SortValue::Number(number.parse().map_err(|_| InvalidCursor)?),
            _ => return Err(InvalidCursor),
        };
        Ok(Self { sort, position, id })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursor_round_trips() {
        for text in ["", "a:b", "é\"'", "-1"] {
            let sort = AgentSort { key: SortKey::Name, descending: true };
            let cursor = Cursor { sort, position: SortValue::Text(text.to_owned()), id: 7 };
            assert_eq!(cursor.to_string().parse(), Ok(cursor));
        }
        let sort = AgentSort { key: SortKey::LastSeen, descending: false };
        let cursor = Cursor { sort, position: SortValue::Number(i64::MIN), id: -1 };
        assert_eq!(cursor.to_string().parse(), Ok(cursor));
    }

    #[test]
    fn malformed_cursor_is_rejected() {
        let hex = |text: &str| hex::encode(text);
        for text in
            ["", "0", "zz", "c3", &hex("name:1:n5"), &hex("name:1:"), &hex("name:x:ta"), &hex("age:1:n1")]
        {
            assert_eq!(text.parse::<Cursor>(), Err(InvalidCursor), "{text}");
        }
        assert_eq!(hex("name:1:é").parse::<Cursor>(), Err(InvalidCursor));
    }
}
