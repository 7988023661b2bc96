//! What source files say about an app, in any language: the variables that it reads, where it keeps files, and its port.
//! Nothing is parsed or run. The rules look at string literals and at the line around them.

pub(crate) mod assets;
pub(crate) mod compiled;
pub(crate) mod listener;
pub(crate) mod storage;
pub(crate) mod variables;
pub(crate) mod written;

use crate::Reason;
use crate::repo::Repo;

/// Longer lines are generated or minified.
const MAX_LINE_BYTES: usize = 1000;

pub(crate) struct Source {
    /// From the app's directory.
    pub(crate) path: String,
    /// Without the lines that are comments.
    pub(crate) text: String,
}

#[derive(Default)]
pub(crate) struct Sources(pub(crate) Vec<Source>);

#[derive(Clone, Copy)]
pub(crate) struct Line<'a> {
    pub(crate) path: &'a str,
    pub(crate) text: &'a str,
}

impl Sources {
    pub(crate) fn read(repo: &Repo<'_>, paths: impl IntoIterator<Item = String>) -> Self {
        let mut sources = Vec::new();
        for path in paths {
            let Some(text) = repo.source(&path) else { continue };
            let code = text.lines().filter(|line| line.len() <= MAX_LINE_BYTES && !is_comment(line));
            sources.push(Source { path, text: code.collect::<Vec<_>>().join("\n") });
        }
        Self(sources)
    }

    pub(crate) fn lines(&self) -> impl Iterator<Item = Line<'_>> {
        self.0.iter().flat_map(|source| source.text.lines().map(|text| Line { path: &source.path, text }))
    }

    /// The first file that contains the text.
    pub(crate) fn find(&self, text: &str) -> Option<&Source> {
        self.0.iter().find(|source| source.text.contains(text))
    }

    pub(crate) fn mention(&self, text: &str) -> bool {
        self.find(text).is_some()
    }

    pub(crate) fn mention_any(&self, texts: &[&str]) -> bool {
        texts.iter().any(|text| self.mention(text))
    }
}

impl Line<'_> {
    /// Whether it contains one of these lower-case texts, in any case.
    pub(crate) fn has_any(self, texts: &[&str]) -> bool {
        let line = self.text.to_ascii_lowercase();
        texts.iter().any(|text| line.contains(text))
    }

    pub(crate) fn reason(self, repo: &Repo<'_>) -> Reason {
        Reason::file(repo.path(self.path))
    }
}

/// A Rust attribute is code.
fn is_comment(line: &str) -> bool {
    let line = line.trim_start();
    line.starts_with("//") || (line.starts_with('#') && !line.starts_with("#["))
}

/// The texts between quotes, as far as they end on their line.
pub(crate) fn literals(text: &str) -> Vec<&str> {
    let mut found = Vec::new();
    for mut rest in text.lines() {
        while let Some(start) = rest.find(['"', '\'']) {
            let (quote, after) = rest[start..].split_at(1);
            match after.split_once(quote) {
                Some((literal, tail)) => {
                    found.push(literal);
                    rest = tail;
                }
                None => rest = after,
            }
        }
    }
    found
}

/// The text between the first `open` and the next `close`.
pub(crate) fn between<'a>(text: &'a str, open: &str, close: &str) -> Option<&'a str> {
    Some(text.split_once(open)?.1.split_once(close)?.0)
}

/// The numbers of a version such as `2.9.10rc1`, up to the first part that has none.
pub(crate) fn version_numbers(version: &str) -> Vec<u32> {
    let number = |part: &str| part.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok();
    version.trim().split('.').map_while(number).collect()
}
