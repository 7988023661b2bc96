//! Parser for `.env` and `env_file:` files: `NAME=value` lines with comments, multi-line quotes and variable
//! interpolation.

use std::collections::{BTreeMap, BTreeSet};

use super::interpolate::Interpolator;
use super::{Fallback, Lookup, MAX_EXPANDED, MAX_TEXT};

/// A syntax error in an env file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {reason}")]
pub struct InvalidDotenv {
    /// 1-based line number.
    pub line: usize,
    pub reason: String,
}

/// A value that lost a part, because a `$` in it names a variable that is not set. That name may be half of a password,
/// so it is not shown.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: part of {name} is dropped, because {UNSET_VARIABLE}")]
pub struct ShortenedValue {
    pub line: usize,
    pub name: String,
}

const UNSET_VARIABLE: &str =
    "a $ in the value names a variable that is not set; to keep the $, put the value in single quotes";
const NAMELESS_REFERENCE: &str = "no variable name follows ${; replace a reference such as ${{Service.NAME}} with \
                                  its value, or put the value in single quotes to keep it as text";
const WRAPPED_VALUE: &str = "write NAME=value; if this is the value of the line above, join the two lines";
/// Maximum number of shortened values that are reported for a file.
const MAX_SHORTENED: usize = 20;

/// The syntax of an env file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// Supports quotes and variables.
    Standard,
    /// Everything after the first `=` is the value.
    Raw,
    /// Like `Standard`, but nothing is dropped: a `$` is text unless it begins `${…}` or names a variable that is set,
    /// and whatever Compose would skip is an error.
    Lossless,
}

/// Parses the text that sets a project's variables. A value can refer only to earlier lines, and to the variables that
/// Muster defines.
pub fn parse_variables(text: &str) -> Result<BTreeMap<String, String>, InvalidDotenv> {
    parse(text, Format::Lossless, &KeepReferences)
}

/// Leaves the variables that Muster defines for each deployment to resolve.
struct KeepReferences;

impl Lookup for KeepReferences {
    fn get(&self, name: &str) -> Option<String> {
        super::variables::is_defined_by_muster(name).then(|| format!("${{{name}}}"))
    }
}

/// Parses an env file. Variables in values come from `env` and from earlier lines. A name without `=` takes its value
/// from `env`, or is omitted.
pub fn parse(
    text: &str,
    format: Format,
    env: &dyn Lookup,
) -> Result<BTreeMap<String, String>, InvalidDotenv> {
    let mut values = BTreeMap::new();
    parse_into(text, format, env, &mut values)?;
    Ok(values)
}

/// Total size of all names and values, in bytes.
pub(super) fn size(values: &BTreeMap<String, String>) -> usize {
    values.iter().map(|(name, value)| name.len() + value.len()).sum()
}

/// Like `parse`, but adds to the `values` of earlier files, which this one can reference and override.
pub fn parse_into(
    text: &str,
    format: Format,
    env: &dyn Lookup,
    values: &mut BTreeMap<String, String>,
) -> Result<Vec<ShortenedValue>, InvalidDotenv> {
    if text.len() > MAX_TEXT {
        return Err(InvalidDotenv { line: 1, reason: format!("more than {} MiB", MAX_TEXT >> 20) });
    }
    // A lone CR ends a line. CRLF stays, because Docker Compose keeps it inside quotes.
    let lines: Vec<_> = text.split("\r\n").map(|line| line.replace('\r', "\n")).collect();
    let text = lines.join("\r\n");
    let mut reader = Reader { rest: &text, line: 1, budget: MAX_EXPANDED, has_unset: false };
    let mut shortened = Vec::new();
    while reader.skip_to_statement() {
        let line = reader.line;
        let (name, has_value) = reader.name(format)?;
        if format == Format::Lossless && !(has_value && leading_name(&name) == name) {
            return Err(reader.error("write NAME=value, with a name of letters, digits and underscores"));
        }
        if !has_value {
            if let Some(value) = env.get(&name) {
                values.insert(name, value);
            }
            continue;
        }
        let value = match format {
            Format::Raw => reader.rest_of_line().to_owned(),
            Format::Standard => reader.value(&Fallback(env, values))?,
            Format::Lossless => reader.lossless_value(&Fallback(env, values))?,
        };
        if std::mem::take(&mut reader.has_unset) && shortened.len() < MAX_SHORTENED {
            shortened.push(ShortenedValue { line, name: name.clone() });
        }
        values.insert(name, value);
    }
    Ok(shortened)
}

struct Reader<'t> {
    rest: &'t str,
    line: usize,
    budget: usize,
    /// Whether the last value named a variable that is not set.
    has_unset: bool,
}

impl<'t> Reader<'t> {
    /// Skips whitespace and comments. Returns whether any input remains.
    fn skip_to_statement(&mut self) -> bool {
        loop {
            // Concatenated files have a byte order mark each.
            let trimmed = self.rest.trim_start_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
            self.advance(self.rest.len() - trimmed.len());
            if !trimmed.starts_with('#') {
                return !trimmed.is_empty();
            }
            self.advance(trimmed.find('\n').unwrap_or(trimmed.len()));
        }
    }

    /// Reads a name and returns whether a value follows.
    fn name(&mut self, format: Format) -> Result<(String, bool), InvalidDotenv> {
        if let Some(after) = self.rest.strip_prefix("export").filter(|after| after.starts_with([' ', '\t'])) {
            self.advance(self.rest.len() - after.trim_start_matches([' ', '\t']).len());
        }
        let is_raw = format == Format::Raw;
        let end =
            self.rest.find(|c| c == '=' || c == '\n' || (c == ':' && !is_raw)).unwrap_or(self.rest.len());
        let name = self.rest[..end].trim().to_owned();
        let is_name_char = |c: char| c.is_alphanumeric() || matches!(c, '_' | '.' | '-' | '[' | ']');
        if name.is_empty() || !name.chars().all(|c| is_name_char(c) || (is_raw && !c.is_whitespace())) {
            return Err(self.error("invalid variable name; write NAME=value, or start a comment with #"));
        }
        // Compose reads a line `https://example.com` as the variable `https`.
        if format == Format::Lossless
            && let Some(value) = self.rest[end..].strip_prefix(':')
            && value.starts_with(|first: char| !first.is_whitespace())
        {
            return Err(self.error(WRAPPED_VALUE));
        }
        let has_value = !self.rest[end..].is_empty() && !self.rest[end..].starts_with('\n');
        self.advance(if has_value { end + 1 } else { end });
        Ok((name, has_value))
    }

    fn value(&mut self, env: &dyn Lookup) -> Result<String, InvalidDotenv> {
        let blanks = self.rest.len() - self.rest.trim_start_matches([' ', '\t', '\u{a0}']).len();
        self.advance(blanks);
        match self.rest.chars().next() {
            Some('\'') => {
                let raw = self.quoted('\'')?;
                Ok(raw.replace("\\'", "'"))
            }
            Some('"') => {
                let raw = self.quoted('"')?;
                self.interpolate(&unescape(raw), env)
            }
            _ => {
                let raw = self.rest_of_line();

                let end = raw.find(" #").unwrap_or(raw.len());
                self.interpolate(raw[..end].trim_end(), env)
            }
        }
    }

    fn lossless_value(&mut self, env: &dyn Lookup) -> Result<String, InvalidDotenv> {
        let start = self.rest.trim_start_matches([' ', '\t', '\u{a0}']);
        let template = if let Some(quote @ ('\'' | '"')) = start.chars().next() {
            self.advance(self.rest.len() - start.len());
            let raw = self.quoted(quote)?;
            let trailer = self.rest_of_line().trim();
            if !trailer.is_empty() && !trailer.starts_with('#') {
                return Err(
                    self.error("text follows the closing quote; write a quote inside the value with a \\")
                );
            }
            if quote == '\'' {
                return Ok(raw.replace("\\'", "'"));
            }
            unescape(&double_literal_dollars(raw, Some('\\'), env))
        } else {
            let line = self.rest_of_line();
            let comment = [" #", "\t#"].into_iter().filter_map(|marker| line.find(marker)).min();
            double_literal_dollars(line[..comment.unwrap_or(line.len())].trim(), None, env)
        };
        // Interpolation would advise `$$`, which is no escape in this format.
        if template.replace("$$", "").split("${").skip(1).any(|reference| leading_name(reference).is_empty())
        {
            return Err(self.error(NAMELESS_REFERENCE));
        }
        let value = self.interpolate(&template, env)?;
        if self.has_unset {
            return Err(self.error(UNSET_VARIABLE));
        }
        Ok(value)
    }

    /// Reads a quoted value. Another statement may follow on the same line.
    fn quoted(&mut self, quote: char) -> Result<&'t str, InvalidDotenv> {
        let inner = &self.rest[1..];
        let mut is_escaped = false;
        for (index, c) in inner.char_indices() {
            match c {
                c if c == quote && !is_escaped => {
                    self.advance(1 + index + 1);
                    return Ok(&inner[..index]);
                }
                c => is_escaped = c == '\\' && !is_escaped,
            }
        }
        Err(self.error(&format!("unterminated quoted value; add the closing {quote}")))
    }

    /// Consumes and returns the rest of the line.
    fn rest_of_line(&mut self) -> &'t str {
        let end = self.rest.find('\n').unwrap_or(self.rest.len());
        let line = &self.rest[..end];
        self.advance(end);
        line.strip_suffix('\r').unwrap_or(line)
    }

    fn interpolate(&mut self, text: &str, env: &dyn Lookup) -> Result<String, InvalidDotenv> {
        let mut interpolator = Interpolator { env, unset: BTreeSet::new(), budget: self.budget };
        let expanded = interpolator.expand(text);
        self.budget = interpolator.budget;
        self.has_unset = !interpolator.unset.is_empty();
        expanded.map_err(|reason| self.error(&reason))
    }

    fn advance(&mut self, bytes: usize) {
        let (consumed, rest) = self.rest.split_at(bytes);
        self.line += consumed.bytes().filter(|byte| *byte == b'\n').count();
        self.rest = rest;
    }

    fn error(&self, reason: &str) -> InvalidDotenv {
        InvalidDotenv { line: self.line, reason: reason.to_owned() }
    }
}

/// The variable name at the start of a text, which may be empty.
fn leading_name(text: &str) -> &str {
    if text.starts_with(|first: char| first.is_ascii_digit()) {
        return "";
    }
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    &text[..end.unwrap_or(text.len())]
}

/// Protects each `$` that refers to nothing from interpolation. The character after `escape` is left alone.
fn double_literal_dollars(text: &str, escape: Option<char>, env: &dyn Lookup) -> String {
    // A lookup copies the value, so each name gets only one.
    let mut is_set = BTreeMap::new();
    let mut out = String::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        out.push(c);
        if Some(c) == escape {
            out.extend(chars.next());
        } else if c == '$' && !chars.as_str().starts_with('{') {
            let name = leading_name(chars.as_str());
            if !*is_set.entry(name).or_insert_with(|| env.get(name).is_some()) {
                out.push('$');
            }
        }
    }
    out
}

/// Resolves escapes within double quotes. `\$` is a literal dollar sign.
fn unescape(text: &str) -> String {
    let mut out = String::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        if c != '\\' {
            out.push(c);
            continue;
        }
        match chars.next() {
            Some('n') => out.push('\n'),
            Some('r') => out.push('\r'),
            Some('t') => out.push('\t'),
            Some('a') => out.push('\x07'),
            Some('b') => out.push('\x08'),
            Some('f') => out.push('\x0c'),
            Some('v') => out.push('\x0b'),
            Some('0') => {
                match chars.as_str().get(..3).and_then(|digits| u8::from_str_radix(digits, 8).ok()) {
                    Some(byte) => {
                        out.push(char::from(byte));
                        chars.nth(2);
                    }
                    None => out.push('\\'),
                }
            }
            Some('$') => out.push_str("$$"),
            Some(c @ ('"' | '\\')) => out.push(c),
            Some(c) => out.extend(['\\', c]),
            None => out.push('\\'),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn env() -> BTreeMap<String, String> {
        BTreeMap::from([("HOST".to_owned(), "outer".to_owned())])
    }

    fn read(text: &str) -> Vec<(String, String)> {
        parse(text, Format::Standard, &env())
            .unwrap_or_else(|error| panic!("{text}: {error}"))
            .into_iter()
            .collect()
    }

    fn single_value(text: &str) -> String {
        let values = read(text);
        assert_eq!(values.len(), 1, "{text}");
        values[0].1.clone()
    }

    #[test]
    fn values_are_read_as_compose_reads_them() {
        for (text, value) in [
            ("A=b", "b"),
            ("A=", ""),
            ("A = b ", "b"),
            ("export A=b", "b"),
            ("A: b", "b"),
            ("A=b # c", "b"),
            ("A=b#c", "b#c"),
            ("A=#abc123", "#abc123"),
            ("A= # c", "# c"),
            ("A=b\t#c", "b\t#c"),
            ("A='1' 2\n", "1"),
            ("A=5$", "5$"),
            ("A='b # c'", "b # c"),
            ("A=\"b # c\" # d", "b # c"),
            ("A=\"a\\nb\\t\\\"c\\\"\"", "a\nb\t\"c\""),
            ("A='a\\nb'", "a\\nb"),
            ("A='it\\'s'", "it's"),
            ("A='a\nb'\n", "a\nb"),
            ("A=$HOST/x", "outer/x"),
            ("A=\"${HOST}\"", "outer"),
            ("A='${HOST}'", "${HOST}"),
            ("A=${NONE:-d}", "d"),
            ("A=\"\\$HOST\"", "$HOST"),
            ("A=b=c", "b=c"),
            ("A=b\r\n", "b"),
            ("# c\n\n  A=b", "b"),
            ("HOST\n", "outer"),
        ] {
            assert_eq!(single_value(text), value, "{text:?}");
        }
        assert_eq!(read("NONE\n"), vec![]);
        assert_eq!(read("A=1\nB=${A}2\n")[1].1, "12");
        assert_eq!(read("HOST=inner\nB=$HOST\n")[0].1, "outer");
    }

    #[test]
    fn every_line_end_gives_the_same_values() {
        let text = "\u{feff}# comment\nA=1\n\u{feff}B='2'\nHOST\nC=${A}3\n";
        assert_eq!(read(text).len(), 4);
        for line_end in ["\r", "\r\n", "\r\r\n"] {
            assert_eq!(read(&text.replace('\n', line_end)), read(text), "{line_end:?}");
        }
        assert_eq!(parse("A=1\rB=2\r", Format::Raw, &env()).unwrap()["A"], "1");
    }

    #[test]
    fn project_variables_keep_their_dollar_signs() {
        for value in ["kx7$Tq9wLm", "$2b$12$KIXQ4e.x/abc", "$argon2id$v=19$m=65536", "pa$$#=", "5$", "a\\b$c"]
        {
            assert_eq!(parse_variables(&format!("P={value}\r\n")).unwrap()["P"], value);
            let quoted = format!("P=\"{}\" # note", value.replace('\\', "\\\\"));
            assert_eq!(parse_variables(&quoted).unwrap()["P"], value);
        }
        let text =
            "\u{feff}export A = one # note\nB=\"${A}\\n\\${A}\"\nC='${A}\n two'\nD=$A/${NONE:-x}\nE= # empty";
        let values: Vec<_> = parse_variables(text).unwrap().into_values().collect();
        assert_eq!(values, ["one", "one\n${A}", "${A}\n two", "one/x", ""]);
    }

    #[test]
    fn what_project_variables_cannot_keep_is_an_error_on_its_line() {
        for line in ["B", "1B=x", "B=\"open\nC=1", "B=\"x\"y", "B='it''s'", "B=${MISSING}", "B=a${b"] {
            assert_eq!(parse_variables(&format!("A=\"1\n2\"\n{line}")).unwrap_err().line, 3, "{line}");
        }
    }

    #[test]
    fn pasted_project_variables_are_read_or_get_advice_that_works() {
        for text in ["A=1\t# c", "A=1\t# c # d", "A: 1"] {
            assert_eq!(parse_variables(text).unwrap()["A"], "1", "{text}");
        }
        for text in ["URL=\nhttps://example.com/?a=b", "URL=\n  db:5432"] {
            assert_eq!(parse_variables(text).unwrap_err().to_string(), format!("line 2: {WRAPPED_VALUE}"));
            assert_eq!(read(text).len(), 2, "Compose accepts {text}");
        }
        for text in ["A=${{Postgres.URL}}", "A=\"${{Postgres.URL}}\"", "A=$${{Postgres.URL}}", "A=x${1}"] {
            assert_eq!(parse_variables(text).unwrap_err().reason, NAMELESS_REFERENCE, "{text}");
        }
        for text in ["A='${{Postgres.URL}}'", "A=\"\\${{Postgres.URL}}\""] {
            assert_eq!(parse_variables(text).unwrap()["A"], "${{Postgres.URL}}");
        }
    }

    #[test]
    fn a_value_that_compose_shortens_is_reported_without_its_text() {
        let text = "A=$HOST\nP=kx7$Tq9wLm\nQ='$x'";
        let shortened = parse_into(text, Format::Standard, &env(), &mut BTreeMap::new()).unwrap();
        assert_eq!(shortened, [ShortenedValue { line: 2, name: "P".to_owned() }]);
    }

    #[test]
    fn raw_values_are_verbatim() {
        let values = parse("A='$x' # y\nB=\n", Format::Raw, &env()).unwrap();
        assert_eq!(values["A"], "'$x' # y");
        assert_eq!(values["B"], "");
    }

    #[test]
    fn errors_include_line_number() {
        let error = |text: &str| parse(text, Format::Standard, &env()).unwrap_err().to_string();
        assert_eq!(
            error("A=1\n=2"),
            "line 2: invalid variable name; write NAME=value, or start a comment with #"
        );
        assert_eq!(
            error("A=1\nA B=2"),
            "line 2: invalid variable name; write NAME=value, or start a comment with #"
        );
        assert_eq!(error("A='1\n"), "line 1: unterminated quoted value; add the closing '");
        assert_eq!(error("\nA=${B"), "line 2: \"${B\" has no closing brace");
    }
}
