//! Flattens a row into its texts, also those inside JSON, and gives each an identity that outlasts the masking job.

use std::borrow::Cow;
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use serde_json::Value;

use super::dump::Row;
use super::names::{self, Class};

/// The columns that identify a row. Without one of them, the first does.
const KEY_COLUMNS: [&str; 3] = ["id", "_id", "uuid"];
/// JSON can nest in its own strings.
const MAX_DEPTH: usize = 64;
/// JSON keys can be data, so there may be any number of names.
const MAX_CACHED_NAMES: usize = 50_000;

pub(super) struct Cell<'a> {
    /// `TABLE.COLUMN`.
    pub(super) column: &'a str,
    /// Identifies its column, and within JSON also its key, if that has a class.
    pub(super) field: u64,
    /// Identifies its row and its JSON path.
    pub(super) position: u64,
    pub(super) class: Option<Class>,
    pub(super) text: &'a str,
}

pub(super) struct Flattener {
    public_columns: Vec<String>,
    classes: HashMap<u64, Option<Class>>,
}

/// Where a value lies within its column.
#[derive(Clone, Copy)]
struct Place<'a> {
    column: &'a str,
    column_id: u64,
    field: u64,
    position: u64,
    name: &'a str,
    class: Option<Class>,
    depth: usize,
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl Flattener {
    pub(super) fn new(public_columns: &[String]) -> Self {
        let public_columns = public_columns.iter().map(|pattern| pattern.to_lowercase()).collect();
        Self { public_columns, classes: HashMap::new() }
    }

    pub(super) fn flatten(&mut self, service: &str, row: &Row<'_>, visit: &mut dyn FnMut(&Cell<'_>)) {
        let is_key = |name: &str| KEY_COLUMNS.iter().any(|key| name.eq_ignore_ascii_case(key));
        let key = row.cells.iter().find(|(name, _)| is_key(name)).or(row.cells.first());
        let position = hash(key.map(|(_, value)| value));
        let is_private_email =
            |name: &str| names::is_email(name) && !self.is_public(&format!("{}.{name}", row.table));
        let has_email = row.cells.iter().any(|(name, _)| is_private_email(name));
        for (name, value) in &row.cells {
            let column = format!("{}.{name}", row.table);
            if self.is_public(&column) {
                continue;
            }
            let field = hash((service, row.database, &column));
            let class = self.classify(row.table, name, has_email);
            let place = Place { column: &column, column_id: field, field, position, name, class, depth: 0 };
            self.descend(value, place, visit);
        }
    }

    fn is_public(&self, column: &str) -> bool {
        self.public_columns.iter().any(|pattern| matches_pattern(pattern, &column.to_lowercase()))
    }

    fn classify(&mut self, parent: &str, name: &str, has_email: bool) -> Option<Class> {
        if self.classes.len() >= MAX_CACHED_NAMES {
            self.classes.clear();
        }
        let cached = self.classes.entry(hash((parent, name, has_email)));
        *cached.or_insert_with(|| names::classify(parent, name, has_email))
    }

    fn descend(&mut self, value: &Value, place: Place<'_>, visit: &mut dyn FnMut(&Cell<'_>)) {
        let inner = Place { depth: place.depth + 1, ..place };
        match value {
            Value::Null | Value::Bool(_) => {}
            Value::Number(number) => place.visit(&number.to_string(), visit),
            Value::String(text) => match parse_json(text).filter(|_| place.depth < MAX_DEPTH) {
                Some(document) => self.descend(&document, inner, visit),
                None => place.visit(text, visit),
            },
            Value::Array(items) => {
                for (index, item) in items.iter().enumerate() {
                    self.descend(item, Place { position: hash((place.position, index)), ..inner }, visit);
                }
            }
            Value::Object(entries) => {
                let has_email = entries.keys().any(|key| names::is_email(key));
                for (name, item) in entries {
                    let position = hash((place.position, name));
                    let unnamed = Place { field: place.column_id, position, name, class: None, ..inner };
                    Place { position: hash(position), ..unnamed }.visit(name, visit);
                    // The mask may remove the e-mail address, so the field must not depend on it.
                    let has_class = self.classify(place.name, name, true).is_some();
                    let field = if has_class { hash((place.column_id, name)) } else { place.column_id };
                    let class = self.classify(place.name, name, has_email);
                    self.descend(item, Place { field, class, ..unnamed }, visit);
                }
            }
        }
    }
}

impl Place<'_> {
    fn visit(self, text: &str, visit: &mut dyn FnMut(&Cell<'_>)) {
        // An address in a URL.
        let text =
            if text.contains("%40") { Cow::Owned(text.replace("%40", "@")) } else { Cow::Borrowed(text) };
        let Self { column, field, position, class, .. } = self;
        visit(&Cell { column, field, position, class, text: text.trim() });
    }
}

fn parse_json(text: &str) -> Option<Value> {
    text.starts_with(['{', '[', '"']).then(|| serde_json::from_str(text).ok())?
}

fn matches_pattern(pattern: &str, text: &str) -> bool {
    let Some((prefix, rest)) = pattern.split_once('*') else { return pattern == text };
    let Some(mut text) = text.strip_prefix(prefix) else { return false };
    let (middle, suffix) = rest.rsplit_once('*').unwrap_or(("", rest));
    for part in middle.split('*') {
        let Some((_, after)) = text.split_once(part) else { return false };
        text = after;
    }
    text.ends_with(suffix)
}
