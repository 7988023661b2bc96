//! Typed access to supervisor.yaml, with `${…}` expansion, Go durations and errors that name the key and line.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use model::document::tree::{Node, Value};

use super::Sources;

pub(super) struct Context<'a> {
    pub(super) sources: &'a dyn Sources,
    pub(super) warnings: RefCell<Vec<String>>,
}

/// A key of the file, which may be absent.
pub(super) struct Field<'a> {
    node: Option<&'a Node>,
    path: String,
    line: u32,
    context: &'a Context<'a>,
}

impl<'a> Field<'a> {
    pub(super) fn root(node: Option<&'a Node>, context: &'a Context<'a>) -> Self {
        Self { node, path: String::new(), line: 0, context }
    }

    pub(super) fn get(&self, key: &str) -> Self {
        let entry = self.node.and_then(|node| node.entries().iter().find(|entry| entry.key == key));
        Self {
            node: entry.map(|entry| &*entry.value),
            path: if self.path.is_empty() { key.to_owned() } else { format!("{}.{key}", self.path) },
            line: entry.map_or(0, |entry| entry.position.line),
            context: self.context,
        }
    }

    pub(super) fn is_present(&self) -> bool {
        self.node.is_some()
    }

    fn value(&self) -> Option<&'a Value> {
        self.node.filter(|node| !node.is_null_or_empty()).map(|node| &node.value)
    }

    pub(super) fn error(&self, reason: impl std::fmt::Display) -> String {
        match (self.line, self.path.as_str()) {
            (_, "") => reason.to_string(),
            (0, path) => format!("{path}: {reason}"),
            (line, path) => format!("line {line}: {path}: {reason}"),
        }
    }

    pub(super) fn warn(&self, reason: &str) {
        self.context.warnings.borrow_mut().push(self.error(reason));
    }

    pub(super) fn keys(&self) -> Result<Vec<&'a str>, String> {
        match self.value() {
            None => Ok(Vec::new()),
            Some(Value::Map(entries)) => Ok(entries.iter().map(|entry| entry.key.as_str()).collect()),
            Some(_) => Err(self.error("expected a map")),
        }
    }

    /// Warns about keys not in `keys`, which a newer upstream supervisor may have added.
    pub(super) fn warn_unknown(&self, keys: &[&str]) -> Result<(), String> {
        for key in self.keys()?.into_iter().filter(|key| !keys.contains(key)) {
            self.get(key).warn("unsupported key, ignored");
        }
        Ok(())
    }

    /// Rejects keys not in `keys`.
    pub(super) fn deny_unknown(&self, keys: &[&str]) -> Result<(), String> {
        match self.keys()?.into_iter().find(|key| !keys.contains(key)) {
            Some(key) => Err(self.get(key).error(format!("unknown key; expected {}", keys.join(", ")))),
            None => Ok(()),
        }
    }

    /// `None` if the value is absent or empty.
    pub(super) fn text(&self) -> Result<Option<String>, String> {
        match self.value() {
            None => Ok(None),
            Some(Value::Scalar(scalar)) => {
                Ok(Some(self.expand(&scalar.text)?).filter(|text| !text.is_empty()))
            }
            Some(_) => Err(self.error("expected a single value")),
        }
    }

    pub(super) fn required(&self) -> Result<String, String> {
        self.text()?.ok_or_else(|| self.error("a value is required"))
    }

    pub(super) fn parsed<T>(
        &self,
        expected: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<T>, String> {
        let parse = |text: String| parse(&text).ok_or_else(|| self.error(format!("expected {expected}")));
        self.text()?.map(parse).transpose()
    }

    pub(super) fn flag(&self, default: bool) -> Result<bool, String> {
        Ok(self.parsed("true or false", |text| text.to_ascii_lowercase().parse().ok())?.unwrap_or(default))
    }

    pub(super) fn duration(&self, default_seconds: u64) -> Result<Duration, String> {
        let parsed = self.parsed("a duration from 1ms to 24h, such as 500ms, 5s or 1m30s", duration)?;
        Ok(parsed.unwrap_or(Duration::from_secs(default_seconds)))
    }

    /// A list, or a single value as a list of one.
    pub(super) fn list(&self) -> Result<Vec<String>, String> {
        let Some(Value::List(items)) = self.value() else { return Ok(self.text()?.into_iter().collect()) };
        let text =
            |item: &Node| self.expand(item.text().ok_or_else(|| self.error("expected a list of values"))?);
        items.iter().map(|item| text(item)).collect()
    }

    /// Like `list`, but distinguishes an absent key from an empty list.
    pub(super) fn optional_list(&self) -> Result<Option<Vec<String>>, String> {
        self.node.map(|_| self.list()).transpose()
    }

    pub(super) fn map(&self) -> Result<BTreeMap<String, String>, String> {
        let pair = |key: &str| Ok((key.to_owned(), self.get(key).text()?.unwrap_or_default()));
        self.keys()?.into_iter().map(pair).collect()
    }

    pub(super) fn read(&self, path: &str) -> Result<Vec<u8>, String> {
        let read = self.context.sources.read(Path::new(path));
        read.map_err(|error| self.error(format!("cannot read {path}: {error}")))
    }

    pub(super) fn env(&self, name: &str) -> Option<String> {
        self.context.sources.env(name)
    }

    fn expand(&self, mut rest: &str) -> Result<String, String> {
        let mut text = String::new();
        while let Some((before, after)) = rest.split_once('$') {
            text.push_str(before);
            if let Some((reference, after)) = after.strip_prefix('{').and_then(|open| open.split_once('}')) {
                text.push_str(&self.resolve(reference)?);
                rest = after;
            } else {
                text.push('$');
                rest = after.strip_prefix('$').unwrap_or(after);
            }
        }
        Ok(text + rest)
    }

    fn resolve(&self, reference: &str) -> Result<String, String> {
        if let Some(path) = reference.strip_prefix("file:") {
            return Ok(String::from_utf8_lossy(&self.read(path)?).trim_end().to_owned());
        }
        let variable = reference.strip_prefix("env:").unwrap_or(reference);
        let (name, default) = variable.split_once(":-").map_or((variable, None), |(a, b)| (a, Some(b)));
        if name.contains(':') {
            return Err(
                self.error("only ${env:NAME} and ${file:PATH} are supported; write $$ for a dollar sign")
            );
        }
        Ok(self.env(name).or(default.map(str::to_owned)).unwrap_or_else(|| {
            self.warn(&format!("the environment variable {name} is not set"));
            String::new()
        }))
    }
}

fn duration(text: &str) -> Option<Duration> {
    model::duration::parse(text)
        .filter(|it| (Duration::from_millis(1)..=Duration::from_hours(24)).contains(it))
}
