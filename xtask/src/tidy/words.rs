//! Text that no file may contain: markers of unfinished work, ignored tests, and download URLs in npm lockfiles.
//!
//! This file spells all of them and is the only one that may.

use super::finding::Finding;
use super::tree::{SourceFile, Tree};

const SELF: &str = "xtask/src/tidy/words.rs";

/// What to look for and what to do about it.
struct Ban {
    text: &'static str,
    how: How,
    remedy: &'static str,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum How {
    /// As written, letters and digits on neither side.
    Word,
    /// As written, anywhere.
    Anywhere,
}

const GAP: &str = "finish it, or write a row of docs/CONFORMANCE.md or a page of docs/decisions";
const HOST: &str = "leave the registry to the configuration of the package manager";

const BANS: &[Ban] = &[
    Ban { text: "TODO", how: How::Word, remedy: GAP },
    Ban { text: "FIXME", how: How::Word, remedy: GAP },
    Ban { text: "XXX", how: How::Word, remedy: GAP },
    Ban { text: "todo!", how: How::Word, remedy: GAP },
    Ban { text: "unimplemented!", how: How::Word, remedy: GAP },
    Ban {
        text: "#[ignore",
        how: How::Anywhere,
        remedy: "assert today's wrong answer and name the conformance row",
    },
    Ban { text: "\"resolved\": \"http", how: How::Anywhere, remedy: HOST },
];

/// Places where a word is right all the same: file, word, reason.
const ALLOWED: &[(&str, &str, &str)] = &[];

/// Looks through every text file.
pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    tree.files.iter().filter(|file| file.path != SELF).flat_map(check_file).collect()
}

fn check_file(file: &SourceFile) -> Vec<Finding> {
    let present: Vec<&Ban> = BANS.iter().filter(|ban| file.text.contains(ban.text)).collect();
    let mut findings = Vec::new();
    for (number, line) in file.lines() {
        for ban in present.iter().filter(|ban| ban.found_in(line)) {
            let allowed = |(path, text, _): &&(&str, &str, &str)| *path == file.path && *text == ban.text;
            if !ALLOWED.iter().any(|entry| allowed(&entry)) {
                findings.push(Finding::new(&file.path, number, format!("says `{}`", ban.text), ban.remedy));
            }
        }
    }
    findings
}

impl Ban {
    fn found_in(&self, line: &str) -> bool {
        line.match_indices(self.text).any(|(start, _)| {
            let before = line[..start].chars().next_back();
            let after = line[start + self.text.len()..].chars().next();
            let word = |c: Option<char>| c.is_some_and(|c| c.is_alphanumeric() || c == '_');
            match self.how {
                How::Anywhere => true,
                How::Word => !word(before) && (self.text.ends_with('!') || !word(after)),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finds(text: &str) -> Vec<String> {
        check_file(&SourceFile::new("a.rs", text)).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn promises_are_found() {
        assert_eq!(finds("// TODO later\n"), [format!("a.rs:1: says `TODO`; {GAP}")]);
        assert_eq!(finds("\n    todo!()\n").len(), 1);
        assert_eq!(finds("mktemp a.XXXXXX; TODOS\n"), Vec::<String>::new());
        assert_eq!(finds("#[ignore = \"slow\"]\n").len(), 1);
    }

    #[test]
    fn addresses_of_registries_are_found() {
        assert_eq!(finds("  \"resolved\": \"https://somewhere/x.tgz\",\n").len(), 1);
    }
}
