//! A command as a list of words. A shell runs only what needs one, and then hands its process to the last command, so
//! that this gets the signals.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Characters that mean something to a shell, other than quotes and spaces.
const SHELL_SYNTAX: &[char] =
    &['$', '`', '&', '|', ';', '<', '>', '(', ')', '*', '?', '~', '#', '\n', '{', '['];
/// First words that only a shell can run.
const BUILT_INS: &[&str] =
    &["cd", "exec", "export", "set", ".", "source", "if", "for", "while", "exit", "!", ":"];

/// The program and its arguments. They are literal: a Compose file must double each `$`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command(pub Vec<String>);

impl Command {
    pub(crate) fn new<S: Into<String>>(words: impl IntoIterator<Item = S>) -> Self {
        Self(words.into_iter().map(Into::into).collect())
    }

    /// Runs a script with `sh`, as it is.
    pub(crate) fn shell(script: &str) -> Self {
        Self::new(["sh", "-c", script])
    }

    /// A line that someone wrote for a shell.
    pub(crate) fn parse(line: &str) -> Self {
        let line = line.trim();
        let words = shlex::split(line).unwrap_or_default();
        let is_program =
            words.first().is_some_and(|first| !is_assignment(first) && !BUILT_INS.contains(&first.as_str()));
        if is_program && !line.contains(SHELL_SYNTAX) {
            return Self(words);
        }
        Self::shell(&with_exec(line))
    }

    /// Runs `next` if this succeeds.
    pub(crate) fn then(&self, next: &Self) -> Self {
        let step = |command: &Self| command.0.iter().map(|word| quote(word)).collect::<Vec<_>>().join(" ");
        Self::shell(&format!("{} && exec {}", step(self), step(next)))
    }

    /// The script, if a shell runs it.
    pub(crate) fn script(&self) -> Option<&str> {
        match self.0.as_slice() {
            [shell, flag, script] if shell == "sh" && flag == "-c" => Some(script),
            _ => None,
        }
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let line = match self.script() {
            Some(script) => script.strip_prefix("exec ").unwrap_or(script).replace("&& exec ", "&& "),
            None => self.0.iter().map(|word| quote(word)).collect::<Vec<_>>().join(" "),
        };
        f.write_str(&line.replace(char::is_control, " "))
    }
}

/// Quotes a word that is not a command's first, where `=` is plain.
pub(crate) fn quote(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=@,+".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) { word.to_owned() } else { model::shell::quote(word) }
}

/// Whether a word is like `NAME=value`.
pub(crate) fn is_assignment(word: &str) -> bool {
    word.split_once('=').is_some_and(|(name, _)| crate::proposal::is_variable_name(name))
}

/// Splits a line at each `&&` and `;` outside quotes. Each step ends with its separator. Returns `None` for a line with
/// pipes, background jobs, groups or comments.
pub(crate) fn steps(line: &str) -> Option<Vec<&str>> {
    let mut steps = Vec::new();
    let mut start = 0;
    let mut open_quote = None;
    let mut characters = line.char_indices().peekable();
    while let Some((index, character)) = characters.next() {
        match (open_quote, character) {
            (Some(open), _) if open == character => open_quote = None,
            (None | Some('"'), '\\') => {
                characters.next();
            }
            (Some(_), _) => {}
            (None, '\'' | '"') => open_quote = Some(character),
            // As in `2>&1`.
            (None, '&') if line[..index].ends_with('>') => {}
            (None, '&' | ';') => {
                let end =
                    if character == ';' { index } else { characters.next_if(|(_, next)| *next == '&')?.0 };
                steps.push(&line[start..=end]);
                start = end + 1;
            }
            (None, '|' | '(' | ')' | '`' | '#' | '\n') => return None,
            (None, _) => {}
        }
    }
    steps.push(&line[start..]);
    open_quote.is_none().then_some(steps)
}

fn with_exec(line: &str) -> String {
    let Some(last) = steps(line).and_then(|steps| steps.last().copied()) else { return line.to_owned() };
    let last = last.trim_start();
    let before = &line[..line.len() - last.len()];
    match last.split_whitespace().next() {
        Some(first) if is_assignment(first) => format!("{before}exec env {last}"),
        Some(first) if !BUILT_INS.contains(&first) && !["fi", "done", "esac", "}"].contains(&first) => {
            format!("{before}exec {last}")
        }
        _ => line.to_owned(),
    }
}
