//! Removes the colour codes from a log line, so that a search finds the text that a person reads.

/// The text without the codes that set a style (`ESC [ … m`) or clear the rest of the line (`ESC [ K`).
pub fn without_colours(text: &str) -> String {
    let mut parts = text.split("\u{1b}[");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let after_parameters =
            part.trim_start_matches(|it: char| it.is_ascii_digit() || it == ';' || it == ':');
        match after_parameters.strip_prefix(['m', 'K']) {
            Some(rest) => plain.push_str(rest),
            None => plain.extend(["\u{1b}[", part]),
        }
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removes_colours_and_keeps_other_codes() {
        assert_eq!(without_colours("\u{1b}[1;38;5;9mERROR\u{1b}[m\u{1b}[K: no"), "ERROR: no");
        assert_eq!(without_colours("a\u{1b}[2Jb\u{1b}[31"), "a\u{1b}[2Jb\u{1b}[31");
    }
}
