//! Variables. A `Template` is a configuration that is split at its references once, so that filling it in for an agent
//! only joins strings. Every value is either placed inside a quoted string or checked to be safe in its context.

use model::document::Severity;
use opamp_proto::hash::{Sha256Bytes, sha256};
use redact::reference::is_name;

use super::{PREFIX, Renderer, leading_reference, scalars};
use crate::{ConfigFile, ConfigFiles, Problem};

/// Private-use character that stands in for a reference while a file is rewritten.
pub(super) const MARKER: char = '\u{e000}';
const VARIABLE_PREFIX: &str = "${var:";
const ATTRIBUTE_PREFIX: &str = "${attr:";
/// Maximum length of an attribute value, in bytes.
const MAX_ATTRIBUTE_BYTES: usize = 1024;

/// `${var:KEY}` or `${attr:KEY}`, with an optional `|number` and `:-DEFAULT`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Variable {
    /// Whether the agent reports it. Otherwise operators set it.
    pub is_attribute: bool,
    pub key: String,
    /// The value for agents without one.
    pub default: Option<String>,
    is_number: bool,
}

/// The target of a reference.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reference {
    /// `${secret:NAME}`.
    Secret(String),
    /// A secret whose name is a prefix, a variable and a suffix.
    Selected(String, Variable, String),
    Variable(Variable),
}

/// The kind of file that a reference is in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Syntax {
    Text,
    /// YAML or JSON.
    Structured,
    /// A Collector's YAML or JSON, in which `$$` is read as `$`.
    Collector,
}

/// A placeholder in a template: a reference and its context.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placeholder {
    pub reference: Reference,
    pub(super) syntax: Syntax,
    /// Whether it is a whole string, or a whole text file.
    pub(super) is_whole: bool,
}

/// The content for a placeholder.
#[derive(Debug, Clone, Copy)]
pub enum Substitution<'a> {
    /// A value that `Placeholder::check` accepted.
    Value(&'a str),
    /// The reference to the secret of this name.
    Masked(&'a str),
}

/// Files with placeholders.
#[derive(Debug)]
pub struct Template {
    /// Each file without its body, and the literal text between its placeholders.
    files: Vec<(ConfigFile, Vec<String>)>,
    placeholders: Vec<Placeholder>,
    digest: Sha256Bytes,
}

/// Whether a text has a variable, or something that resembles one.
fn has_variable(text: &str) -> bool {
    text.match_indices("${").any(|(at, _)| variable_prefix(&text[at..]).is_some())
}

/// Whether any of these files may have a variable.
pub fn has_variables(files: &ConfigFiles) -> bool {
    files.iter().any(|file| has_variable(&file.body))
}

/// `${var:-x}` is not a reference: other agents read it as an environment variable with a default.
fn variable_prefix(text: &str) -> Option<&'static str> {
    let is_key = |rest: &str| rest.starts_with(|c: char| c.is_ascii_alphanumeric());
    [VARIABLE_PREFIX, ATTRIBUTE_PREFIX]
        .into_iter()
        .find(|prefix| text.strip_prefix(prefix).is_some_and(is_key))
}

/// Whether `key` can name a variable. Every label key can.
pub(crate) fn is_key(key: &str) -> bool {
    key.starts_with(|c: char| c.is_ascii_alphanumeric())
        && key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._/-".contains(&byte))
}

fn is_number(text: &str) -> bool {
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, "0"));
    // YAML reads a leading zero as octal.
    digits(whole) && digits(fraction) && (whole == "0" || !whole.starts_with('0'))
}

impl Variable {
    /// The variable that `text` starts with, and its length.
    fn parse(text: &str) -> Option<(Self, usize)> {
        let prefix = variable_prefix(text)?;
        let inner = &text[prefix.len()..text.find('}')?];
        let (name, default) = inner.split_once(":-").map_or((inner, None), |(name, to)| (name, Some(to)));
        let key = name.strip_suffix("|number").unwrap_or(name);
        let variable = Self {
            is_attribute: prefix == ATTRIBUTE_PREFIX,
            key: key.to_owned(),
            default: default.map(str::to_owned),
            is_number: key != name,
        };
        let is_valid = |text: &str| !text.contains(['$', '\n']) && (key == name || is_number(text));
        (is_key(key) && default.is_none_or(is_valid)).then_some((variable, prefix.len() + inner.len() + 1))
    }
}

impl Reference {
    /// Whether `text` starts like a reference.
    pub(super) fn starts_at(text: &str) -> bool {
        text.starts_with(PREFIX) || variable_prefix(text).is_some()
    }

    /// The reference that `text` starts with, and its length.
    pub(super) fn parse(text: &str) -> Result<(Self, usize), String> {
        let invalid = || {
            "invalid variable: write ${var:KEY} or ${attr:KEY}, with an optional |number and :-DEFAULT after the key"
                .to_owned()
        };
        let Some(rest) = text.strip_prefix(PREFIX) else {
            return Variable::parse(text)
                .map(|(it, length)| (Self::Variable(it), length))
                .ok_or_else(invalid);
        };
        if let Some((name, length)) = leading_reference(text) {
            return Ok((Self::Secret(name.to_owned()), length));
        }
        let (before, inner) = rest.split_at(rest.find(['$', '}']).unwrap_or(0));
        variable_prefix(inner).ok_or_else(super::invalid_reference)?;
        let (variable, length) = Variable::parse(inner).ok_or_else(invalid)?;
        if variable.is_attribute {
            return Err(
                "an attribute cannot select a secret, because the agent reports it; use ${var:KEY} and \
                        set a label"
                    .to_owned(),
            );
        }
        let after = inner[length..].split_once('}').map(|(after, _)| after);
        let after = after
            .filter(|after| is_name(&format!("{before}x{after}")))
            .ok_or_else(super::invalid_reference)?;
        let length = PREFIX.len() + before.len() + length + after.len() + 1;
        Ok((Self::Selected(before.to_owned(), variable, after.to_owned()), length))
    }

    /// Returns the reference's variable, if any.
    pub const fn variable(&self) -> Option<&Variable> {
        match self {
            Self::Secret(_) => None,
            Self::Selected(_, variable, _) | Self::Variable(variable) => Some(variable),
        }
    }
}

impl Placeholder {
    const fn is_number(&self) -> bool {
        matches!(self.reference, Reference::Variable(Variable { is_number: true, .. }))
    }

    /// Checks that a value is safe in this position. The error never contains the value.
    pub fn check(&self, value: &str) -> Result<(), &'static str> {
        let is_reported = matches!(&self.reference,
            Reference::Variable(it) if it.is_attribute && it.default.as_deref() != Some(value));
        // A longer string may be a statement, a URL or embedded YAML, whose quoting is not known here.
        let is_isolated = self.is_whole && self.syntax != Syntax::Text;
        let is_word = || value.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-/:@+".contains(&byte));
        if self.is_number() && !is_number(value) {
            Err("is not a number")
        } else if is_reported && value.len() > MAX_ATTRIBUTE_BYTES {
            Err("is longer than 1024 bytes")
        } else if is_reported && !is_isolated && (!is_word() || value.ends_with(':')) {
            Err("is used inside other text, where it can have only letters, digits and . _ - / : @ +")
        } else if is_reported && self.syntax != Syntax::Collector && value.contains('$') {
            Err("has a $, which the agent could expand")
        } else if self.syntax == Syntax::Text && !self.is_whole && value.contains(['\n', '\r']) {
            Err("has line breaks; use it in YAML or JSON, or alone in a file")
        } else {
            Ok(())
        }
    }

    fn write(&self, substitution: Substitution<'_>, out: &mut String) {
        match (substitution, self.syntax) {
            (Substitution::Masked(name), _) => out.extend([PREFIX, name, "}"]),
            (Substitution::Value(value), Syntax::Text) => out.push_str(value),
            (Substitution::Value(value), Syntax::Structured) => out.push_str(&scalars::escape(value)),
            (Substitution::Value(value), Syntax::Collector) => {
                out.push_str(&scalars::escape(&value.replace('$', "$$")));
            }
        }
    }
}

impl Template {
    /// Splits files at their variables and secret references. The error locates the first malformed one.
    pub fn of(files: &ConfigFiles) -> Result<Self, Problem> {
        let mut renderer = Renderer { lookup: &mut |_| None, budget: 0, placeholders: Some(Vec::new()) };
        let mut template =
            Self { files: Vec::new(), placeholders: Vec::new(), digest: sha256(&files.hash()) };
        for file in files {
            let marked = renderer.render_file(file)?;
            let mut placeholders = renderer.placeholders.replace(Vec::new()).unwrap_or_default();
            let pieces = split_at_markers(&marked, &mut placeholders).map_err(|message| Problem {
                file: file.name.clone(),
                line: 0,
                column: 0,
                severity: Severity::Error,
                message: message.to_owned(),
            })?;
            template.files.push((ConfigFile { body: String::new(), ..file.clone() }, pieces));
            template.placeholders.extend(placeholders);
        }
        Ok(template)
    }

    /// Returns the placeholders, in the order in which `fill` numbers them.
    pub fn placeholders(&self) -> &[Placeholder] {
        &self.placeholders
    }

    /// Returns the hash of its source files.
    pub const fn digest(&self) -> &Sha256Bytes {
        &self.digest
    }

    /// Returns the template's size in bytes, without values.
    pub fn size(&self) -> usize {
        let size = |(file, pieces): &(ConfigFile, Vec<String>)| {
            file.name.len() + pieces.iter().map(String::len).sum::<usize>()
        };
        self.files.iter().map(size).sum()
    }

    /// Returns the files with each placeholder filled in by its index.
    pub fn fill<'a>(&self, substitution: impl Fn(usize) -> Substitution<'a>) -> Vec<ConfigFile> {
        let mut placeholders = self.placeholders.iter().enumerate();
        let file = |(file, pieces): &(ConfigFile, Vec<String>)| {
            let mut body = String::with_capacity(pieces.iter().map(|piece| piece.len() + 64).sum());
            for (index, piece) in pieces.iter().enumerate() {
                if let Some((number, placeholder)) = (index > 0).then(|| placeholders.next()).flatten() {
                    placeholder.write(substitution(number), &mut body);
                }
                body.push_str(piece);
            }
            ConfigFile { body, ..file.clone() }
        };
        self.files.iter().map(file).collect()
    }
}

/// Splits the text at the markers. Records which placeholders are whole strings, and unquotes those that are numbers.
fn split_at_markers(marked: &str, placeholders: &mut [Placeholder]) -> Result<Vec<String>, &'static str> {
    if placeholders.is_empty() {
        return Ok(vec![marked.to_owned()]);
    }
    let mut pieces: Vec<_> = marked.split(MARKER).map(str::to_owned).collect();
    if pieces.len() != placeholders.len() + 1 {
        return Err("a file with variables cannot contain the character U+E000; remove it");
    }
    let is_alone = placeholders.len() == 1;
    for (index, placeholder) in placeholders.iter_mut().enumerate() {
        let (before, after) = (&pieces[index], &pieces[index + 1]);
        placeholder.is_whole = match placeholder.syntax {
            Syntax::Text => is_alone && before.is_empty() && after.trim_end().is_empty(),
            _ => before.ends_with('"') && !before.ends_with("\\\"") && after.starts_with('"'),
        };
        if placeholder.is_number() && placeholder.is_whole && placeholder.syntax != Syntax::Text {
            pieces[index].pop();
            pieces[index + 1].remove(0);
        }
    }
    Ok(pieces)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::yaml;

    fn template(name: &str, body: &str) -> Result<Template, Problem> {
        Template::of(&ConfigFiles::try_new([ConfigFile::new(name, None, body)]).unwrap())
    }

    fn fill(name: &str, body: &str, value: &str) -> Result<String, &'static str> {
        let template = template(name, body).unwrap();
        template.placeholders().iter().try_for_each(|placeholder| placeholder.check(value))?;
        Ok(template.fill(|_| Substitution::Value(value)).remove(0).body)
    }

    #[test]
    fn an_attribute_stays_one_string_in_every_yaml_style() {
        let values =
            ["a\nexporters: {}", "\"}, x: {\"", "' #", "${env:KEY}", "${secret:KEY}", "\\", "*a", "1"];
        for written in ["${attr:a}", "'${attr:a}'", "\"${attr:a}\"", "|-\n      ${attr:a}", "&x ${attr:a}"] {
            for value in values {
                let filled = fill("c.yaml", &format!("exporters:\n  b:\n    c: {written}\n"), value).unwrap();
                let expected = yaml::set(None, &["exporters", "b", "c"], yaml::literal(value));
                assert!(
                    yaml::parse(filled.as_bytes()).unwrap().unwrap().is_equivalent(&expected),
                    "{filled}"
                );
            }
        }
    }

    #[test]
    fn inside_other_text_an_attribute_must_be_a_word() {
        for (name, body) in [
            ("c.yaml", "processors:\n  t: set(x, \"${attr:a}\")\n"),
            ("c.yaml", "spec:\n  config: |\n    a: ${attr:a}\n"),
            ("c.json", "{\"a\": \"\\\"${attr:a}\"}"),
            ("c.toml", "a = \"${attr:a}\"\n"),
            ("c.toml", "${attr:a}"),
        ] {
            assert!(fill(name, body, "eu-1.example:80").unwrap().contains("eu-1.example:80"));
            for value in ["a\"", "a\nb: c", "a b", "$A", "a:", "a,b"] {
                assert!(fill(name, body, value).is_err(), "{body} took {value}");
            }
        }
        assert!(fill("vector.yaml", "a: ${attr:a}\n", "$HOME").is_err());
    }

    #[test]
    fn a_number_is_unquoted_only_when_asked_for() {
        assert_eq!(fill("c.yaml", "a: ${var:n|number:-5}\n", "0.5").unwrap(), "a: 0.5\n");
        assert_eq!(fill("c.json", "{\"a\": \"${var:n|number}\"}", "-3").unwrap(), "{\"a\": -3}");
        assert_eq!(fill("c.yaml", "a: ${var:n|number}s\n", "7").unwrap(), "a: \"7s\"\n");
        assert_eq!(fill("c.yaml", "a: ${var:n}\n", "7").unwrap(), "a: \"7\"\n");
        for value in ["", "1e3", "017", "1\nb: 2", "-"] {
            assert_eq!(fill("c.yaml", "a: ${attr:n|number}\n", value), Err("is not a number"));
        }
    }

    #[test]
    fn malformed_references_are_located_and_escaped_ones_are_kept() {
        for (body, message) in [
            ("a: 1\nb: ${secret:key-${attr:region}}\n", "an attribute cannot select a secret"),
            ("a: 1\nb: ${secret:${var:a}-${var:b}}\n", "invalid secret reference"),
            ("a: 1\nb: ${var:a|upper}\n", "invalid variable"),
            ("a: 1\nb: ${var:a|number:-x}\n", "invalid variable"),
            ("a: 1\nb: ${var:a:-${attr:b}}\n", "invalid variable"),
            ("a: 1\nb: ${env:${var:a}}\n", "nested"),
            ("a: 1\nb/${var:a}: 1\n", "part of a key"),
        ] {
            let problem = template("c.yaml", body).unwrap_err();
            assert!(problem.line == 2 && problem.message.contains(message), "{body}: {problem:?}");
        }
        let kept = "a: $${var:a} ${var:-b} ${env:C} # ${var:d}\n";
        assert_eq!(fill("c.yaml", kept, "x").unwrap(), kept);
    }
}
