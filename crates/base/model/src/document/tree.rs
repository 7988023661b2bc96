//! A document tree of scalars, lists and maps with source positions. Scalars keep their source text, because the agent
//! decides their type; `Scalar::resolve` is only for comparison.

use std::collections::HashMap;
use std::sync::Arc;

/// A source position.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, PartialOrd, Ord)]
pub struct Position {
    /// Zero-based file index.
    pub file: u16,
    /// One-based; 0 if unknown.
    pub line: u32,
    /// One-based, in characters; 0 if unknown.
    pub column: u32,
}

/// A syntax error with its position.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct ParseError {
    pub position: Position,
    pub reason: String,
}

/// A value and its descendants.
#[derive(Debug)]
pub struct Node {
    /// Start position.
    pub position: Position,
    pub value: Value,
    /// Number of nodes with aliases expanded, including this one.
    weight: usize,
    /// Bytes of keys and scalars with aliases expanded.
    size: usize,
    /// Height of the subtree, including this node.
    height: usize,
}

/// A node's content. Aliases share nodes, so a traversal visits at most `Node::weight` nodes.
#[derive(Debug)]
pub enum Value {
    Scalar(Scalar),
    /// Items in source order.
    List(Vec<Arc<Node>>),
    /// Entries in source order, with unique keys.
    Map(Vec<Entry>),
}

/// A key with its value.
#[derive(Debug, Clone)]
pub struct Entry {
    pub key: String,
    pub position: Position,
    pub value: Arc<Node>,
}

/// A scalar in its source form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Scalar {
    /// Its text without quotes.
    pub text: String,
    /// Whether it is always a string: quoted, a block scalar or tagged `!!str`.
    pub is_string: bool,
}

/// A scalar's typed value, as far as all YAML parsers agree on it.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum ResolvedScalar<'a> {
    Null,
    Bool(bool),
    Int(i128),
    Float(f64),
    Text(&'a str),
}

impl Node {
    pub fn new(position: Position, value: Value) -> Self {
        let measure = |nodes: &mut dyn Iterator<Item = &Arc<Self>>| {
            nodes.fold((1, 0), |(weight, height): (usize, usize), node| {
                (weight.saturating_add(node.weight), height.max(node.height))
            })
        };
        let (weight, height) = match &value {
            Value::Scalar(_) => (1, 0),
            Value::List(items) => measure(&mut items.iter()),
            Value::Map(entries) => measure(&mut entries.iter().map(|entry| &entry.value)),
        };
        let size = match &value {
            Value::Scalar(scalar) => scalar.text.len(),
            Value::List(items) => items.iter().map(|item| item.size).fold(0, usize::saturating_add),
            Value::Map(entries) => entries
                .iter()
                .flat_map(|entry| [entry.key.len(), entry.value.size])
                .fold(0, usize::saturating_add),
        };
        Self { position, value, weight, size, height: height + 1 }
    }

    /// Returns the number of nodes with aliases expanded.
    pub fn weight(&self) -> usize {
        self.weight
    }

    /// Returns the bytes of keys and scalars with aliases expanded.
    pub fn size(&self) -> usize {
        self.size
    }

    /// Returns the height of the subtree.
    pub fn height(&self) -> usize {
        self.height
    }

    /// Returns a map's entries; empty for other values.
    pub fn entries(&self) -> &[Entry] {
        match &self.value {
            Value::Map(entries) => entries,
            Value::Scalar(_) | Value::List(_) => &[],
        }
    }

    /// Returns a list's items; empty for other values.
    pub fn items(&self) -> &[Arc<Self>] {
        match &self.value {
            Value::List(items) => items,
            Value::Scalar(_) | Value::Map(_) => &[],
        }
    }

    /// The value under a key of a map.
    pub fn get(&self, key: &str) -> Option<&Arc<Self>> {
        self.entries().iter().find(|entry| entry.key == key).map(|entry| &entry.value)
    }

    /// Returns the value at a path of nested map keys.
    pub fn at(&self, path: &[&str]) -> Option<&Self> {
        path.iter().try_fold(self, |node, key| node.get(key).map(Arc::as_ref))
    }

    /// The text of a scalar.
    pub fn text(&self) -> Option<&str> {
        match &self.value {
            Value::Scalar(scalar) => Some(&scalar.text),
            Value::List(_) | Value::Map(_) => None,
        }
    }

    /// Whether it is null, an empty list or an empty map. Agents use these interchangeably.
    pub fn is_null_or_empty(&self) -> bool {
        match &self.value {
            Value::Scalar(scalar) => scalar.resolve() == ResolvedScalar::Null,
            Value::List(items) => items.is_empty(),
            Value::Map(entries) => entries.is_empty(),
        }
    }

    /// Semantic equality: maps in any order, lists in order, scalars by resolved value.
    pub fn is_equivalent(&self, other: &Self) -> bool {
        if std::ptr::eq(self, other) || (self.is_null_or_empty() && other.is_null_or_empty()) {
            return true;
        }
        match (&self.value, &other.value) {
            (Value::Scalar(a), Value::Scalar(b)) => a.is_equivalent(b),
            (Value::List(a), Value::List(b)) => {
                a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.is_equivalent(b))
            }
            (Value::Map(a), Value::Map(b)) => {
                let index = index(b);
                a.len() == b.len()
                    && a.iter()
                        .all(|a| index.get(a.key.as_str()).is_some_and(|b| a.value.is_equivalent(&b.value)))
            }
            (Value::Scalar(_) | Value::List(_) | Value::Map(_), _) => false,
        }
    }
}

/// The entries of a map by key.
pub fn index(entries: &[Entry]) -> HashMap<&str, &Entry> {
    entries.iter().map(|entry| (entry.key.as_str(), entry)).collect()
}

impl Scalar {
    /// Resolves the type by YAML's core schema, plus the integer forms that go-yaml accepts.
    pub fn resolve(&self) -> ResolvedScalar<'_> {
        if self.is_string {
            return ResolvedScalar::Text(&self.text);
        }
        match self.text.as_str() {
            "" | "~" | "null" | "Null" | "NULL" => ResolvedScalar::Null,
            "true" | "True" | "TRUE" => ResolvedScalar::Bool(true),
            "false" | "False" | "FALSE" => ResolvedScalar::Bool(false),
            text => parse_int(text)
                .map(ResolvedScalar::Int)
                .or_else(|| parse_float(text).map(ResolvedScalar::Float))
                .unwrap_or(ResolvedScalar::Text(text)),
        }
    }

    /// Whether both resolve to the same value.
    pub fn is_equivalent(&self, other: &Self) -> bool {
        match (self.resolve(), other.resolve()) {
            (ResolvedScalar::Float(a), ResolvedScalar::Float(b)) => a == b || (a.is_nan() && b.is_nan()),
            (ResolvedScalar::Int(int), ResolvedScalar::Float(float))
            | (ResolvedScalar::Float(float), ResolvedScalar::Int(int)) => int as f64 == float,
            (a, b) => a == b,
        }
    }
}

fn parse_int(text: &str) -> Option<i128> {
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
    if !digits.starts_with(|c: char| c.is_ascii_digit()) || digits.len() > 130 {
        return None;
    }
    let (radix, digits) = match digits.as_bytes() {
        [b'0', b'x', ..] => (16, &digits[2..]),
        [b'0', b'o', ..] => (8, &digits[2..]),
        [b'0', b'b', ..] => (2, &digits[2..]),
        [b'0', _, ..] => (8, &digits[1..]),
        _ => (10, digits),
    };
    let plain = digits.replace('_', "");
    if !plain.starts_with(|c: char| c.is_ascii_alphanumeric()) {
        return None;
    }
    let number = i128::from_str_radix(&plain, radix).ok()?;
    Some(if text.starts_with('-') { -number } else { number })
}

fn parse_float(text: &str) -> Option<f64> {
    let (sign, unsigned) = match text.strip_prefix('-') {
        Some(rest) => (-1.0, rest),
        None => (1.0, text.strip_prefix('+').unwrap_or(text)),
    };
    match unsigned {
        ".inf" | ".Inf" | ".INF" => return Some(sign * f64::INFINITY),
        ".nan" | ".NaN" | ".NAN" => return Some(f64::NAN),
        _ => {}
    }
    let is_number = unsigned.starts_with(|c: char| c.is_ascii_digit() || c == '.')
        && unsigned.bytes().all(|byte| byte.is_ascii_digit() || b".eE+-".contains(&byte));
    if is_number { text.parse().ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plain(text: &str) -> Scalar {
        Scalar { text: text.to_owned(), is_string: false }
    }

    fn same(a: &str, b: &str) -> bool {
        plain(a).is_equivalent(&plain(b)) && plain(b).is_equivalent(&plain(a))
    }

    #[test]
    fn scalars_compare_by_resolved_value() {
        for (a, b) in [
            ("0x10", "16"),
            ("0o17", "15"),
            ("017", "15"),
            ("08", "8"),
            ("1_000", "1000"),
            ("1.0", "1"),
            ("1e3", "1000"),
            ("~", ""),
            ("True", "true"),
            (".inf", ".INF"),
            (".nan", ".NaN"),
            ("-0x10", "-16"),
        ] {
            assert!(same(a, b), "{a} {b}");
        }
        for (a, b) in [("1s", "1"), ("yes", "true"), ("a", "A"), ("-.inf", ".inf"), ("0x", "0")] {
            assert!(!same(a, b), "{a} {b}");
        }
    }

    #[test]
    fn quoted_scalar_is_a_string() {
        let quoted = |text: &str| Scalar { text: text.to_owned(), is_string: true };
        assert!(quoted("1s").is_equivalent(&plain("1s")));
        assert!(!quoted("16").is_equivalent(&plain("16")));
        assert!(!quoted("").is_equivalent(&plain("")));
    }
}
