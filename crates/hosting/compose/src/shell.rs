//! Splits a command string into words as Compose does. No shell is involved: the command ends at the first unquoted
//! shell operator.

/// Returns the words of a command, and the operator that truncated it, if any.
pub(super) fn words(text: &str) -> Result<(Vec<String>, Option<char>), String> {
    let (mut words, mut word) = (Vec::new(), None::<String>);
    // The characters that close the open quote and the open `$(…)` or backtick group.
    let (mut quote, mut group) = (None, None);
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match c {
            '\\' if quote != Some('\'') => {
                let next = chars.next().ok_or("ends with a backslash")?;
                word.get_or_insert_default().push(match next {
                    'n' => '\n',
                    't' => '\t',
                    other => other,
                });
            }
            _ if quote == Some(c) => quote = None,
            _ if quote.is_some() => word.get_or_insert_default().push(c),
            '\'' | '"' if group != Some(')') => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            ' ' | '\t' | '\r' | '\n' if group.is_none() => words.extend(word.take()),
            ';' | '&' | '|' | '<' | '>' if group.is_none() => {
                // The 2 of `2>` belongs to the operator.
                words.extend(word.filter(|word| c != '>' || !word.starts_with(|c: char| c.is_ascii_digit())));
                return Ok((words, Some(c)));
            }
            _ => {
                let word = word.get_or_insert_default();
                group = match (group, c) {
                    (None, '`') => Some('`'),
                    (None, '(') if word.ends_with('$') => Some(')'),
                    _ => group.filter(|end| *end != c),
                };
                word.push(c);
            }
        }
    }
    words.extend(word);
    quote.or(group).map_or(Ok((words, None)), |end| Err(format!("has no closing {end}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splits_on_unquoted_whitespace() {
        for (text, result) in [
            ("", vec![]),
            ("  ", vec![]),
            ("nginx -g 'daemon off;'", vec!["nginx", "-g", "daemon off;"]),
            (r#"sh -c "echo \"a b\" && ls""#, vec!["sh", "-c", r#"echo "a b" && ls"#]),
            (r"a\ b c", vec!["a b", "c"]),
            ("a\n  b\tc", vec!["a", "b", "c"]),
            ("''", vec![""]),
            ("--x=\"1 2\"3", vec!["--x=1 23"]),
            (r"'a\b'", vec![r"a\b"]),
            ("$HOME `x` $(y)", vec!["$HOME", "`x`", "$(y)"]),
            ("a#b # c", vec!["a#b", "#", "c"]),
        ] {
            assert_eq!(words(text).unwrap().0, result, "{text}");
        }
    }

    #[test]
    fn a_command_ends_at_a_shell_operator() {
        for text in ["a; b", "a && b", "a | b", "a > b", "a < b"] {
            assert!(matches!(words(text), Ok((words, Some(_))) if words == ["a"]), "{text}");
        }
        assert_eq!(words("a 'b").unwrap_err(), "has no closing '");
        assert_eq!(words("a \"b").unwrap_err(), "has no closing \"");
        assert_eq!(words("a\\").unwrap_err(), "ends with a backslash");
    }
}
