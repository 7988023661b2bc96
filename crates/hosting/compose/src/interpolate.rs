//! Compose variable interpolation: `$VAR` and `${VAR}`, with the modifiers `:-` and `-` (default), `:?` and `?`
//! (required), and `:+` and `+` (alternative). Modifiers may contain variables. `$$` is a literal dollar sign. With the
//! colon, an empty variable counts as unset.

use std::collections::BTreeSet;

use super::Lookup;

/// Maximum nesting depth of modifiers.
const MAX_DEPTH: usize = 32;
/// Maximum length of a variable name.
const MAX_NAME_LEN: usize = 256;

/// Interpolation state.
pub(super) struct Interpolator<'a> {
    pub(super) env: &'a dyn Lookup,
    /// Variables that were not set and had no default. If a required one is missing, only that.
    pub(super) unset: BTreeSet<String>,
    /// Remaining output budget, in bytes.
    pub(super) budget: usize,
}

/// A token of the input: literal text or a variable reference.
#[derive(Debug, PartialEq, Eq)]
enum Token<'t> {
    Text(&'t str),
    Dollar,
    Variable { name: &'t str, modifier: Modifier<'t> },
}

/// The modifier of a variable reference.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Modifier<'t> {
    Value,
    /// Falls back to `word` if the variable is unset.
    Default {
        word: &'t str,
        also_empty: bool,
    },
    /// Fails with the message `word` if the variable is unset.
    Require {
        word: &'t str,
        also_empty: bool,
    },
    /// Expands to `word` if the variable is set, and to nothing otherwise.
    Alternative {
        word: &'t str,
        also_empty: bool,
    },
}

impl Interpolator<'_> {
    /// Interpolates `text`. The error is a user-facing message.
    pub(super) fn expand(&mut self, text: &str) -> Result<String, String> {
        self.expand_nested(text, 0)
    }

    fn expand_nested(&mut self, text: &str, depth: usize) -> Result<String, String> {
        if self.budget == 0 {
            return Err(too_long());
        }
        if depth > MAX_DEPTH {
            return Err(format!("variables are nested more than {MAX_DEPTH} deep"));
        }
        let mut out = String::new();
        let mut rest = text;
        while let Some((part, after)) = next_token(rest)? {
            match part {
                Token::Text(text) => self.write(&mut out, text)?,
                Token::Dollar => self.write(&mut out, "$")?,
                Token::Variable { name, modifier } => {
                    let value = self.value(name, modifier, depth)?;
                    self.write(&mut out, &value)?;
                }
            }
            rest = after;
        }
        Ok(out)
    }

    fn value(&mut self, name: &str, modifier: Modifier<'_>, depth: usize) -> Result<String, String> {
        let value = self.env.get(name);
        let is_set = |value: &String, also_empty: bool| !(also_empty && value.is_empty());
        match modifier {
            Modifier::Value => Ok(value.unwrap_or_else(|| {
                self.unset.insert(name.to_owned());
                String::new()
            })),
            Modifier::Default { word, also_empty } => match value.filter(|value| is_set(value, also_empty)) {
                Some(value) => Ok(value),
                None => self.expand_nested(word, depth + 1),
            },
            Modifier::Require { word, also_empty } => match value.filter(|value| is_set(value, also_empty)) {
                Some(value) => Ok(value),
                None => {
                    let reason = self.expand_nested(word, depth + 1)?;
                    self.unset = BTreeSet::from([name.to_owned()]);
                    let reason = if reason.is_empty() { String::new() } else { format!(": {reason}") };
                    Err(format!("the variable {name} must be set{reason}"))
                }
            },
            Modifier::Alternative { word, also_empty } => {
                match value.filter(|value| is_set(value, also_empty)) {
                    Some(_) => self.expand_nested(word, depth + 1),
                    None => Ok(String::new()),
                }
            }
        }
    }

    fn write(&mut self, out: &mut String, text: &str) -> Result<(), String> {
        // An exhausted budget stops all further expansion, so that hostile input fails fast.
        self.budget = self.budget.saturating_sub(text.len());
        if self.budget == 0 && !text.is_empty() {
            return Err(too_long());
        }
        out.push_str(text);
        Ok(())
    }
}

fn too_long() -> String {
    format!("interpolation produces more than {} bytes of text", super::MAX_EXPANDED)
}

/// Returns the next token and the remaining input, or `None` at the end.
fn next_token(text: &str) -> Result<Option<(Token<'_>, &str)>, String> {
    let Some(dollar) = text.find('$') else {
        return Ok((!text.is_empty()).then_some((Token::Text(text), "")));
    };
    if dollar > 0 {
        let (before, after) = text.split_at(dollar);
        return Ok(Some((Token::Text(before), after)));
    }
    let after = &text[1..];
    if let Some(after) = after.strip_prefix('$') {
        return Ok(Some((Token::Dollar, after)));
    }
    if after.starts_with('{') {
        return braced(text).map(Some);
    }
    match split_name(after) {
        ("", _) => Ok(Some((Token::Dollar, after))),
        (name, after) => {
            Ok(Some((Token::Variable { name: check_name_length(name)?, modifier: Modifier::Value }, after)))
        }
    }
}

/// Parses a reference that begins with `${`.
fn braced(text: &str) -> Result<(Token<'_>, &str), String> {
    let end = closing_brace(text).ok_or_else(|| format!("{} has no closing brace", excerpt(text)))?;
    let (inner, after) = (&text[2..end], &text[end + 1..]);
    let (name, operation) = split_name(inner);
    if name.is_empty() {
        return Err(format!("{} has no variable name; write $$ for a literal dollar sign", excerpt(text)));
    }
    let (also_empty, plain) = match operation.strip_prefix(':') {
        Some(plain) => (true, plain),
        None => (false, operation),
    };
    let word = plain.get(1..).unwrap_or("");
    let modifier = match plain.as_bytes().first() {
        None if !also_empty => Modifier::Value,
        Some(b'-') => Modifier::Default { word, also_empty },
        Some(b'?') => Modifier::Require { word, also_empty },
        Some(b'+') => Modifier::Alternative { word, also_empty },
        None | Some(_) => {
            return Err(format!(
                "{} is not a valid variable: after the name comes one of :- - :? ? :+ + or the closing brace",
                excerpt(text)
            ));
        }
    };
    Ok((Token::Variable { name: check_name_length(name)?, modifier }, after))
}

/// Finds the brace that closes the leading `${`. As in Compose, braces nest, the character after an opening one is
/// skipped, and the last brace of the line closes an unbalanced reference.
fn closing_brace(text: &str) -> Option<usize> {
    let (mut depth, mut last, mut is_skipped) = (0_usize, None, false);
    for (index, byte) in text.bytes().enumerate() {
        match byte {
            b'\n' if last.is_some() => break,
            b'}' => last = Some(index),
            _ => {}
        }
        match byte {
            _ if std::mem::take(&mut is_skipped) => {}
            b'{' => (depth, is_skipped) = (depth + 1, true),
            b'}' if depth <= 1 => break,
            b'}' => depth -= 1,
            _ => {}
        }
    }
    last
}

fn split_name(text: &str) -> (&str, &str) {
    let is_name = |index: usize, byte: u8| {
        byte.is_ascii_alphabetic() || byte == b'_' || (index > 0 && byte.is_ascii_digit())
    };
    let length = text.bytes().enumerate().take_while(|(index, byte)| is_name(*index, *byte)).count();
    text.split_at(length)
}

fn check_name_length(name: &str) -> Result<&str, String> {
    if name.len() > MAX_NAME_LEN {
        return Err(format!("a variable name exceeds {MAX_NAME_LEN} characters"));
    }
    Ok(name)
}

fn excerpt(text: &str) -> String {
    let short: String = text.chars().take(24).collect();
    format!("{short:?}")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn env() -> BTreeMap<String, String> {
        [("SET", "value"), ("EMPTY", ""), ("_a1", "x"), ("DOLLAR", "$SET")]
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect()
    }

    fn try_expand(text: &str) -> Result<(String, Vec<String>), String> {
        let env = env();
        let mut interpolator = Interpolator { env: &env, unset: BTreeSet::new(), budget: 10_000 };
        let text = interpolator.expand(text)?;
        Ok((text, interpolator.unset.into_iter().collect()))
    }

    fn expand(text: &str) -> String {
        try_expand(text).unwrap_or_else(|error| panic!("{text}: {error}")).0
    }

    #[test]
    fn variables_are_replaced_as_compose_does() {
        for (text, result) in [
            ("", ""),
            ("plain", "plain"),
            ("$SET", "value"),
            ("${SET}", "value"),
            ("a${SET}b$SET.c", "avaluebvalue.c"),
            ("$_a1 ${_a1}2", "x x2"),
            ("$$SET $${SET} $$", "$SET ${SET} $"),
            ("$$$SET", "$value"),
            ("${SET:-d} ${EMPTY:-d} ${NONE:-d}", "value d d"),
            ("${SET-d} ${EMPTY-d} ${NONE-d}", "value  d"),
            ("${SET:+alt} ${EMPTY:+alt} ${NONE:+alt}", "alt  "),
            ("${SET+alt} ${EMPTY+alt} ${NONE+alt}", "alt alt "),
            ("${SET:?no} ${SET?no} ${EMPTY?no}", "value value "),
            ("${NONE:-${EMPTY:-${SET}}}", "value"),
            ("${NONE:-a${SET}b}c", "avaluebc"),
            ("${NONE:-$SET}", "value"),
            ("${NONE:-$$SET}", "$SET"),
            ("${NONE:-http://a:80/?b=c}", "http://a:80/?b=c"),
            ("${NONE-:-x}", ":-x"),
            ("${NONE:-a?b}", "a?b"),
            ("${NONE:-}", ""),
            ("${SET:+${NONE:-deep}}", "deep"),
            ("5$ $1 $(a) $", "5$ $1 $(a) $"),
            ("${NONE:-{}}", "{}"),
            ("${SET:-{}}", "value"),
            // Values are not replaced again.
            ("$DOLLAR", "$SET"),
            ("ö$SET", "övalue"),
        ] {
            assert_eq!(expand(text), result, "{text}");
        }
    }

    #[test]
    fn unset_variables_are_empty_and_recorded() {
        assert_eq!(try_expand("a${NONE}b$OTHER"), Ok(("ab".to_owned(), vec!["NONE".into(), "OTHER".into()])));
        assert_eq!(try_expand("${EMPTY}${NONE:-}"), Ok((String::new(), vec![])));
    }

    #[test]
    fn required_variable_error_includes_custom_message() {
        let error = |text: &str| try_expand(text).unwrap_err();
        assert_eq!(error("${NONE:?say $SET}"), "the variable NONE must be set: say value");
        assert_eq!(error("${EMPTY:?}"), "the variable EMPTY must be set");
        assert_eq!(error("${NONE?x}"), "the variable NONE must be set: x");
    }

    #[test]
    fn rejects_malformed_variables() {
        let error = |text: &str| try_expand(text).unwrap_err();
        assert_eq!(error("${A"), "\"${A\" has no closing brace");
        assert_eq!(error("${}"), "\"${}\" has no variable name; write $$ for a literal dollar sign");
        for text in ["${A b}", "${A!x}", "${A:}", "${A:x}", "${A.b}", "${Aö}"] {
            assert!(error(text).contains("after the name comes one of"), "{text}");
        }
    }

    #[test]
    fn hostile_input_fails_fast() {
        let deep = "${A:-".repeat(100) + &"}".repeat(100);
        assert!(try_expand(&deep).unwrap_err().contains("32 deep"));
        assert!(try_expand(&"$SET".repeat(5_000)).unwrap_err().contains("bytes of text"));
        assert!(try_expand(&format!("${}", "A".repeat(300))).unwrap_err().contains("256"));
    }
}
