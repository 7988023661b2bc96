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

/// The syntax of an env file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// Supports quotes and variables.
    Standard,
    /// Everything after the first `=` is the value.
    Raw,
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
) -> Result<(), InvalidDotenv> {
    if text.len() > MAX_TEXT {
        return Err(InvalidDotenv { line: 1, reason: format!("more than {} MiB", MAX_TEXT >> 20) });
    }
    // A lone CR ends a line. CRLF stays, because Docker Compose keeps it inside quotes.
    let lines: Vec<_> = text.split("\r\n").map(|line| line.replace('\r', "\n")).collect();
    let text = lines.join("\r\n");
    let mut reader = Reader { rest: &text, line: 1, budget: MAX_EXPANDED };
    while reader.skip_to_statement() {
        let (name, has_value) = reader.name(format)?;
        if !has_value {
            if let Some(value) = env.get(&name) {
                values.insert(name, value);
            }
            continue;
        }
        let value = match format {
            Format::Raw => reader.rest_of_line().to_owned(),
            Format::Standard => reader.value(&Fallback(env, values))?,
        };
        values.insert(name, value);
    }
    Ok(())
}

struct Reader<'t> {
    rest: &'t str,
    line: usize,
    budget: usize,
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
