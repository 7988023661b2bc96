//! Secret references in configurations. `render` replaces `${secret:NAME}` with the value for an offer, and `Scrubber`
//! removes the values from whatever agents report back. `redact` masks unknown secrets heuristically. `template`
//! does the same substitution for values that differ between agents.

mod scalars;
mod scrub;
pub mod template;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use model::document::Severity;
use model::document::tree::{Node, Value};
pub use redact::reference::{NAME_RULE, is_name};
use redact::reference::{PREFIX, leading_reference};
pub use scrub::Scrubber;
use template::{Placeholder, Reference, Syntax};

use crate::files::MAX_BYTES;
use crate::{ConfigFile, ConfigFiles, Format, Problem, document};

/// Maximum size of a secret value, in bytes.
pub const MAX_VALUE_BYTES: usize = 64 << 10;

/// The names of the secrets that `files` reference, up to the first malformed reference.
pub fn references(files: &ConfigFiles) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    let _ = render(files, |name| {
        names.insert(name.to_owned());
        Some("")
    });
    names
}

/// The files with every reference replaced, so that an agent reads exactly the value, as a string. The error locates
/// the first reference that cannot be replaced and never contains a value.
pub fn render<'v>(
    files: &ConfigFiles,
    mut lookup: impl FnMut(&str) -> Option<&'v str>,
) -> Result<ConfigFiles, Problem> {
    let mut renderer = Renderer { lookup: &mut lookup, budget: MAX_BYTES, placeholders: None };
    let mut rendered = files.clone().into_vec();
    for file in &mut rendered {
        file.body = renderer.render_file(file)?;
    }
    ConfigFiles::try_new(rendered).map_err(|error| Problem::from(&error))
}

/// A byte offset and an error message.
type OffsetError = (usize, String);

struct Renderer<'l, 'v> {
    lookup: &'l mut dyn FnMut(&str) -> Option<&'v str>,
    /// How many more bytes of values may be inserted.
    budget: usize,
    /// Set while building a template. References, including variables, are then collected here and marked in the text.
    placeholders: Option<Vec<Placeholder>>,
}

fn invalid_reference() -> String {
    format!("invalid secret reference: write ${{secret:NAME}}, where {NAME_RULE}")
}

impl Renderer<'_, '_> {
    /// The offsets in `text` at which a reference may start.
    fn reference_offsets<'t>(&self, text: &'t str) -> impl Iterator<Item = usize> + use<'t> {
        let with_variables = self.placeholders.is_some();
        let is_start =
            move |rest: &str| rest.starts_with(PREFIX) || (with_variables && Reference::starts_at(rest));
        text.match_indices("${").map(|(at, _)| at).filter(move |at| is_start(&text[*at..]))
    }

    fn render_file(&mut self, file: &ConfigFile) -> Result<String, Problem> {
        if self.reference_offsets(&file.body).next().is_none() {
            return Ok(file.body.clone());
        }
        self.render_body(file).map_err(|(offset, message)| {
            let before = &file.body[..offset];
            let number = |count: usize| u32::try_from(count + 1).unwrap_or(u32::MAX);
            let line = number(before.matches('\n').count());
            let column = number(before.chars().rev().take_while(|c| *c != '\n').count());
            Problem { file: file.name.clone(), line, column, severity: Severity::Error, message }
        })
    }

    fn render_body(&mut self, file: &ConfigFile) -> Result<String, OffsetError> {
        let (body, format) = (file.body.as_str(), file.format());
        // The supervisor parses every file as YAML, whatever its content type.
        let parse_as = if format == Format::Other { Format::Yaml } else { format };
        let root = document::read(parse_as, body, 0, &mut Default::default()).ok().and_then(|it| it.root);
        let is_collector = root
            .as_deref()
            .is_some_and(|root| has_collector_section(root) || crate::bridge::resource::is_resource(root));
        if format == Format::Other && !is_collector {
            let is_whole = leading_reference(body).is_some_and(|(_, length)| length == body.trim_end().len());
            let encode = |value: &str| (is_whole || !value.contains(['\n', '\r'])).then(|| value.into());
            return self.substitute(body, Syntax::Text, encode);
        }
        let has_reference = |key: &str| self.reference_offsets(key).next().is_some();
        if let Some(key) = root.as_deref().and_then(|root| find_key(root, &has_reference)) {
            let message = format!("{} cannot be part of a key; use it in a value", reference_kind(key));
            return Err((body.find(key).unwrap_or(0), message));
        }
        let syntax = if is_collector { Syntax::Collector } else { Syntax::Structured };
        // The Collector expands `${…}` in every string and reads `$$` as `$`.
        let literal = |value: &str| if is_collector { value.replace('$', "$$") } else { value.to_owned() };
        if format == Format::Json {
            return self.substitute(body, syntax, |value| Some(scalars::escape(&literal(value))));
        }
        let first = self.reference_offsets(body).next().unwrap_or(0);
        let unsupported = || {
            let kind = if body[first..].starts_with(PREFIX) { "secret" } else { "variable" };
            (
                first,
                format!("cannot insert a {kind} into this YAML; put the reference in a double-quoted string"),
            )
        };
        let mut all = scalars::parse(body).ok_or_else(unsupported)?;
        for scalar in &mut all {
            let filled = self.substitute(&scalar.text, syntax, |value| Some(literal(value)));
            let filled = filled.map_err(|(at, message)| {
                let index = self.reference_offsets(&scalar.text[..at]).count();
                (
                    scalar.span.start
                        + self.reference_offsets(&body[scalar.span.start..]).nth(index).unwrap_or(0),
                    message,
                )
            })?;
            scalar.set(filled);
        }
        scalars::splice(body, &all).ok_or_else(unsupported)
    }

    /// Replaces the references in `text`. `encode` returns `None` for a value whose line breaks it cannot represent.
    fn substitute(
        &mut self,
        text: &str,
        syntax: Syntax,
        encode: impl Fn(&str) -> Option<String>,
    ) -> Result<String, OffsetError> {
        let (mut out, mut copied_to) = (String::new(), 0);
        for at in self.reference_offsets(text) {
            // A variable in a secret's name is part of that reference.
            let Some(before) = text.get(copied_to..at) else { continue };
            if before.bytes().rev().take_while(|byte| *byte == b'$').count() % 2 == 1 {
                continue;
            }
            let (reference, length) = Reference::parse(&text[at..]).map_err(|message| (at, message))?;
            if before.rsplit_once("${").is_some_and(|(_, open)| !open.contains(['}', '"', '\n'])) {
                let kind = reference_kind(&text[at..at + length]);
                return Err((at, format!("{kind} cannot be nested in another ${{…}}; move it out")));
            }
            if let Some(placeholders) = &mut self.placeholders {
                placeholders.push(Placeholder { reference, syntax, is_whole: false });
                out.push_str(before);
                out.push(template::MARKER);
                copied_to = at + length;
                continue;
            }
            let Reference::Secret(name) = &reference else { return Err((at, invalid_reference())) };
            let value = (self.lookup)(name).ok_or_else(|| {
                (at, format!("secret {name:?} not found; set it with `muster configs secrets set {name}`"))
            })?;
            let value = encode(value).ok_or_else(|| {
                (at, format!("secret {name:?} has line breaks; use it in YAML or JSON, or alone in a file"))
            })?;
            self.budget = self.budget.checked_sub(value.len()).ok_or_else(|| {
                (at, format!("the configuration exceeds {MAX_BYTES} bytes with its secrets filled in"))
            })?;
            out.extend([before, &value]);
            copied_to = at + length;
        }
        Ok(out + &text[copied_to..])
    }
}

/// Whether a file configures a Collector, possibly as an overlay. Other agents use some of the same top-level keys:
/// `processors` is a list for Beats, and `service` holds other settings for Fluent Bit.
pub(crate) fn has_collector_section(root: &Node) -> bool {
    root.entries().iter().any(|entry| {
        let (section, path) = entry.key.split_once("::").unwrap_or((&entry.key, ""));
        let mut keys = entry.value.entries().iter().filter_map(|inner| inner.key.split("::").next());
        match section {
            "receivers" | "processors" | "exporters" | "connectors" | "extensions" => {
                !path.is_empty() || keys.next().is_some()
            }
            "service" => !path.is_empty() || keys.any(|key| matches!(key, "pipelines" | "telemetry")),
            _ => false,
        }
    })
}

fn reference_kind(reference: &str) -> &'static str {
    if reference.contains(PREFIX) { "a secret reference" } else { "a variable" }
}

fn find_key<'n>(node: &'n Node, test: &dyn Fn(&str) -> bool) -> Option<&'n str> {
    match &node.value {
        Value::Scalar(_) => None,
        Value::List(items) => items.iter().find_map(|item| find_key(item, test)),
        Value::Map(entries) => entries.iter().find_map(|entry| match test(&entry.key) {
            true => Some(entry.key.as_str()),
            false => find_key(&entry.value, test),
        }),
    }
}
