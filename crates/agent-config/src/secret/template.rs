//! Variables. A [`Template`] is a configuration that is cut at its references, once, so that filling it in for one agent
//! only joins strings. Every value lands inside a quoted string, or is checked to be harmless where it lands.

use model::document::Severity;
use opamp_proto::hash::{Sha256Bytes, sha256};

use super::{PREFIX, Renderer, is_name, leading_reference, scalars};
use crate::{ConfigFile, ConfigFiles, Problem};

/// Stands for a reference while a file is rewritten. A private-use character.
pub(super) const MARK: char = '\u{e000}';
const VARIABLE: &str = "${var:";
const ATTRIBUTE: &str = "${attr:";
/// The longest value of an attribute, in bytes.
const MAX_ATTRIBUTE: usize = 1024;

/// `${var:KEY}` or `${attr:KEY}`, with an optional `|number` and `:-DEFAULT`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Variable {
    /// Whether the agent reports it. Otherwise operators set it.
    pub is_attribute: bool,
    /// Its name.
    pub key: String,
    /// The value for agents without one.
    pub default: Option<String>,
    is_number: bool,
}

/// What a reference asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reference {
    /// `${secret:NAME}`.
    Secret(String),
    /// A secret whose name has a variable in it, between these two texts.
    Selected(String, Variable, String),
    /// A variable.
    Variable(Variable),
}

/// The kind of file that a reference is in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Syntax {
    Text,
    /// YAML or JSON.
    Structured,
    /// The same for a Collector, which reads `$$` as `$`.
    Collector,
}

/// A reference and its surroundings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hole {
    /// What goes there.
    pub reference: Reference,
    pub(super) syntax: Syntax,
    /// Whether it is a whole string, or a whole text file.
    pub(super) is_whole: bool,
}

/// What a hole is filled with.
#[derive(Debug, Clone, Copy)]
pub enum Filling<'a> {
    /// A value that [`Hole::check`] accepted.
    Value(&'a str),
    /// The reference to the secret of this name.
    Masked(&'a str),
}

/// Files with holes.
#[derive(Debug)]
pub struct Template {
    /// Each file without its body, and the texts around its holes.
    files: Vec<(ConfigFile, Vec<String>)>,
    holes: Vec<Hole>,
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

/// `${var:-x}` is no reference: other agents read it as an environment variable with a default.
fn variable_prefix(text: &str) -> Option<&'static str> {
    let is_key = |rest: &str| rest.starts_with(|c: char| c.is_ascii_alphanumeric());
    [VARIABLE, ATTRIBUTE].into_iter().find(|prefix| text.strip_prefix(prefix).is_some_and(is_key))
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
            is_attribute: prefix == ATTRIBUTE,
            key: key.to_owned(),
            default: default.map(str::to_owned),
            is_number: key != name,
        };
        let is_fit = |text: &str| !text.contains(['$', '\n']) && (key == name || is_number(text));
        (is_key(key) && default.is_none_or(is_fit)).then_some((variable, prefix.len() + inner.len() + 1))
    }
}

impl Reference {
    /// Whether `text` starts like a reference.
    pub(super) fn starts(text: &str) -> bool {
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

    /// Its variable, if it has one.
    pub const fn variable(&self) -> Option<&Variable> {
        match self {
            Self::Secret(_) => None,
            Self::Selected(_, variable, _) | Self::Variable(variable) => Some(variable),
        }
    }
}

impl Hole {
    const fn is_number(&self) -> bool {
        matches!(self.reference, Reference::Variable(Variable { is_number: true, .. }))
    }

    /// Why a value cannot go here. The reason never contains the value.
    pub fn check(&self, value: &str) -> Result<(), &'static str> {
        let is_reported = matches!(&self.reference,
            Reference::Variable(it) if it.is_attribute && it.default.as_deref() != Some(value));
        // A longer string may be a statement, a URL or embedded YAML, whose quoting is not known here.
        let is_isolated = self.is_whole && self.syntax != Syntax::Text;
        let is_word = || value.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-/:@+".contains(&byte));
        if self.is_number() && !is_number(value) {
            Err("is not a number")
        } else if is_reported && value.len() > MAX_ATTRIBUTE {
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

    fn write(&self, filling: Filling<'_>, out: &mut String) {
        match (filling, self.syntax) {
            (Filling::Masked(name), _) => out.extend([PREFIX, name, "}"]),
            (Filling::Value(value), Syntax::Text) => out.push_str(value),
            (Filling::Value(value), Syntax::Structured) => out.push_str(&scalars::escape(value)),
            (Filling::Value(value), Syntax::Collector) => {
                out.push_str(&scalars::escape(&value.replace('$', "$$")));
            }
        }
    }
}

impl Template {
    /// Cuts files at their variables and secret references. The error locates the first that is malformed.
    pub fn of(files: &ConfigFiles) -> Result<Self, Problem> {
        let mut renderer = Renderer { lookup: &mut |_| None, budget: 0, holes: Some(Vec::new()) };
        let mut template = Self { files: Vec::new(), holes: Vec::new(), digest: sha256(&files.hash()) };
        for file in files {
            let marked = renderer.located(file)?;
            let mut holes = renderer.holes.replace(Vec::new()).unwrap_or_default();
            let pieces = cut(&marked, &mut holes).map_err(|message| Problem {
                file: file.name.clone(),
                line: 0,
                column: 0,
                severity: Severity::Error,
                message: message.to_owned(),
            })?;
            template.files.push((ConfigFile { body: String::new(), ..file.clone() }, pieces));
            template.holes.extend(holes);
        }
        Ok(template)
    }

    /// The holes, in the order in which [`Self::fill`] numbers them.
    pub fn holes(&self) -> &[Hole] {
        &self.holes
    }

    /// A hash of the files that it was made from.
    pub const fn digest(&self) -> &Sha256Bytes {
        &self.digest
    }

    /// Its size in bytes, without values.
    pub fn size(&self) -> usize {
        let size = |(file, pieces): &(ConfigFile, Vec<String>)| {
            file.name.len() + pieces.iter().map(String::len).sum::<usize>()
        };
        self.files.iter().map(size).sum()
    }

    /// The files, with each hole filled by its number.
    pub fn fill<'a>(&self, filling: impl Fn(usize) -> Filling<'a>) -> Vec<ConfigFile> {
        let mut holes = self.holes.iter().enumerate();
        let file = |(file, pieces): &(ConfigFile, Vec<String>)| {
            let mut body = String::with_capacity(pieces.iter().map(|piece| piece.len() + 64).sum());
            for (index, piece) in pieces.iter().enumerate() {
                if let Some((number, hole)) = (index > 0).then(|| holes.next()).flatten() {
                    hole.write(filling(number), &mut body);
                }
                body.push_str(piece);
            }
            ConfigFile { body, ..file.clone() }
        };
        self.files.iter().map(file).collect()
    }
}

/// The texts between the marks. Notes which holes are whole strings, and unquotes those that are numbers.
fn cut(marked: &str, holes: &mut [Hole]) -> Result<Vec<String>, &'static str> {
    if holes.is_empty() {
        return Ok(vec![marked.to_owned()]);
    }
    let mut pieces: Vec<_> = marked.split(MARK).map(str::to_owned).collect();
    if pieces.len() != holes.len() + 1 {
        return Err("a file with variables cannot contain the character U+E000; remove it");
    }
    let is_alone = holes.len() == 1;
    for (index, hole) in holes.iter_mut().enumerate() {
        let (before, after) = (&pieces[index], &pieces[index + 1]);
        hole.is_whole = match hole.syntax {
            Syntax::Text => is_alone && before.is_empty() && after.trim_end().is_empty(),
            _ => before.ends_with('"') && !before.ends_with("\\\"") && after.starts_with('"'),
        };
        if hole.is_number() && hole.is_whole && hole.syntax != Syntax::Text {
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
        template.holes().iter().try_for_each(|hole| hole.check(value))?;
        Ok(template.fill(|_| Filling::Value(value)).remove(0).body)
    }

    #[test]
    fn an_attribute_stays_one_string_in_every_yaml_style() {
        let values =
            ["a\nexporters: {}", "\"}, x: {\"", "' #", "${env:KEY}", "${secret:KEY}", "\\", "*a", "1"];
        for written in ["${attr:a}", "'${attr:a}'", "\"${attr:a}\"", "|-\n      ${attr:a}", "&x ${attr:a}"] {
            for value in values {
                let filled = fill("c.yaml", &format!("exporters:\n  b:\n    c: {written}\n"), value).unwrap();
                let wanted = yaml::set(None, &["exporters", "b", "c"], yaml::literal(value));
                assert!(yaml::parse(filled.as_bytes()).unwrap().unwrap().same(&wanted), "{filled}");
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
