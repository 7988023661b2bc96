//! Traversal of the Compose tree. Each value carries its source position and key path for error messages.

use std::sync::Arc;

use model::document::tree::{Node, Position, ResolvedScalar, Value};

use super::problem::Problems;
use super::values;

/// Maximum number of characters of a value quoted in a message.
const MAX_QUOTED_CHARS: usize = 64;

/// A node with its source position and key path.
#[derive(Debug, Clone)]
pub(super) struct Cursor {
    pub(super) node: Arc<Node>,
    /// Position of the key, or of the item itself in a list.
    pub(super) position: Position,
    pub(super) path: String,
}

impl Cursor {
    pub(super) fn root(node: Arc<Node>) -> Self {
        Self { position: node.position, node, path: String::new() }
    }

    pub(super) fn is_null(&self) -> bool {
        matches!(&self.node.value, Value::Scalar(scalar) if scalar.resolve() == ResolvedScalar::Null)
    }

    pub(super) fn is_map(&self) -> bool {
        matches!(self.node.value, Value::Map(_))
    }

    pub(super) fn is_list(&self) -> bool {
        matches!(self.node.value, Value::List(_))
    }

    /// The value under a key.
    pub(super) fn get(&self, key: &str) -> Option<Self> {
        let entry = self.node.entries().iter().find(|entry| entry.key == key)?;
        Some(self.child(key, Arc::clone(&entry.value), entry.position))
    }

    /// Returns a map's entries. Reports an error if the value is not a map.
    pub(super) fn entries(&self, problems: &mut Problems<'_>) -> Vec<(String, Self)> {
        if !self.is_map() && !self.is_null() {
            problems.error(self, format!("must be a map of keys and values, not {}", self.kind()));
        }
        let child = |key: &str, node: &Arc<Node>, position| self.child(key, Arc::clone(node), position);
        let entries = self.node.entries().iter();
        entries.map(|entry| (entry.key.clone(), child(&entry.key, &entry.value, entry.position))).collect()
    }

    /// Returns a list's items. Reports an error if the value is not a list.
    pub(super) fn items(&self, problems: &mut Problems<'_>) -> Vec<Self> {
        if !self.is_list() && !self.is_null() {
            problems.error(self, format!("must be a list, not {}", self.kind()));
        }
        let items = self.node.items().iter().enumerate();
        items
            .map(|(index, node)| Self {
                node: Arc::clone(node),
                position: node.position,
                path: format!("{}[{index}]", self.path),
            })
            .collect()
    }

    /// Returns a list's items, or a scalar as a single item.
    pub(super) fn one_or_many(&self, problems: &mut Problems<'_>) -> Vec<Self> {
        match &self.node.value {
            Value::Scalar(_) if !self.is_null() => vec![self.clone()],
            Value::Scalar(_) | Value::List(_) | Value::Map(_) => self.items(problems),
        }
    }

    /// A scalar's text as it was written.
    pub(super) fn text(&self, problems: &mut Problems<'_>) -> Option<String> {
        match &self.node.value {
            Value::Scalar(scalar) if !self.is_null() => {
                if scalar.text.contains('\0') {
                    problems.error(self, "must not contain a NUL character");
                    return None;
                }
                Some(scalar.text.clone())
            }
            Value::Scalar(_) | Value::List(_) | Value::Map(_) => {
                problems.error(self, format!("must be a string, not {}", self.kind()));
                None
            }
        }
    }

    /// A path on the deploying machine, rebased from the file that names it to the project directory.
    pub(super) fn file_path(&self, problems: &mut Problems<'_>) -> Option<String> {
        let path = self.text(problems)?;
        Some(problems.origin(self.node.position).resolve(&path))
    }

    /// The value under a key that must be present.
    pub(super) fn require(&self, key: &str, problems: &mut Problems<'_>) -> Option<Self> {
        let value = self.get(key);
        if value.is_none() {
            problems.error(self, format!("missing required key {key}"));
        }
        value
    }

    /// Reports the keys of a map that are neither known nor extensions.
    pub(super) fn check_keys(&self, known: &[&str], problems: &mut Problems<'_>) {
        for (key, value) in self.entries(problems).iter().filter(|(key, _)| !known.contains(&key.as_str())) {
            super::service::unsupported(value, key, &[], known, problems);
        }
    }

    /// The value of an unquoted integer in any YAML notation, such as `0x10` or `1_000`.
    pub(super) fn yaml_integer(&self) -> Option<i128> {
        let Value::Scalar(scalar) = &self.node.value else { return None };
        if let ResolvedScalar::Int(number) = scalar.resolve() { Some(number) } else { None }
    }

    /// A scalar's text, with a YAML integer in decimal notation.
    pub(super) fn numeric_text(&self, problems: &mut Problems<'_>) -> Option<String> {
        self.yaml_integer().map(|number| number.to_string()).or_else(|| self.text(problems))
    }

    /// Returns a list of strings.
    pub(super) fn texts(&self, problems: &mut Problems<'_>) -> Vec<String> {
        self.items(problems).iter().filter_map(|item| item.text(problems)).collect()
    }

    pub(super) fn boolean(&self, problems: &mut Problems<'_>) -> Option<bool> {
        let text = self.text(problems)?;
        let value = values::boolean(&text);
        if value.is_none() {
            problems.error(self, format!("must be true or false, not {}", quoted(&text)));
        }
        value
    }

    /// Parses an integer in `min..=max`.
    pub(super) fn number(&self, min: u64, max: u64, problems: &mut Problems<'_>) -> Option<u64> {
        let text = self.numeric_text(problems)?;
        match text.trim().parse::<u64>() {
            Ok(number) if (min..=max).contains(&number) => Some(number),
            Ok(_) | Err(_) => {
                let range = format!("must be a whole number from {min} to {max}");
                problems.error(self, format!("{range}, not {}", quoted(&text)));
                None
            }
        }
    }

    pub(super) fn port(&self, problems: &mut Problems<'_>) -> Option<u16> {
        self.number(1, 65535, problems).and_then(|number| u16::try_from(number).ok())
    }

    pub(super) fn number_u32(&self, max: u32, problems: &mut Problems<'_>) -> Option<u32> {
        self.number(0, u64::from(max), problems).and_then(|number| u32::try_from(number).ok())
    }

    /// A duration such as `1m30s`, in milliseconds.
    pub(super) fn duration_ms(&self, problems: &mut Problems<'_>) -> Option<u64> {
        let text = self.text(problems)?;
        values::duration_ms(&text).map_err(|reason| problems.error(self, reason)).ok()
    }

    /// A size such as `512m`, in bytes.
    pub(super) fn bytes(&self, problems: &mut Problems<'_>) -> Option<u64> {
        let text = self.numeric_text(problems)?;
        values::bytes(&text).map_err(|reason| problems.error(self, reason)).ok()
    }

    /// A CPU count such as `0.5`, in millicores.
    pub(super) fn cpu_millis(&self, problems: &mut Problems<'_>) -> Option<u64> {
        let text = self.text(problems)?;
        values::cpu_millis(&text).map_err(|reason| problems.error(self, reason)).ok()
    }

    /// Whether the value is null, false, 0 or empty. An unsupported key is harmless in that case.
    pub(super) fn is_off(&self) -> bool {
        match &self.node.value {
            Value::Scalar(scalar) => {
                scalar.resolve() == ResolvedScalar::Null
                    || matches!(scalar.text.as_str(), "" | "0")
                    || values::boolean(&scalar.text) == Some(false)
            }
            Value::List(items) => items.is_empty(),
            Value::Map(entries) => entries.is_empty(),
        }
    }

    pub(super) fn kind(&self) -> &'static str {
        match &self.node.value {
            Value::Scalar(_) if self.is_null() => "nothing",
            Value::Scalar(_) => "a single value",
            Value::List(_) => "a list",
            Value::Map(_) => "a map",
        }
    }

    fn child(&self, key: &str, node: Arc<Node>, position: Position) -> Self {
        let key: String = key.chars().take(MAX_QUOTED_CHARS).collect();
        let path = if self.path.is_empty() { key } else { format!("{}.{key}", self.path) };
        Self { node, position, path }
    }
}

/// Quotes and truncates text for use in a message.
pub(super) fn quoted(text: &str) -> String {
    let short: String = text.chars().take(MAX_QUOTED_CHARS).collect();
    if short.len() < text.len() { format!("{short:?}…") } else { format!("{short:?}") }
}
