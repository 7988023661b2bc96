//! Text that no file may contain: markers of unfinished work, ignored tests, and download URLs in npm lockfiles.
//!
//! This file lists them, and is therefore exempt.

use super::finding::Finding;
use super::tree::{SourceFile, Tree};

const SELF: &str = "xtask/src/tidy/words.rs";

/// A banned string and the suggested fix.
struct Ban {
    text: &'static str,
    match_mode: MatchMode,
    remedy: &'static str,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum MatchMode {
    /// Matches as a whole word.
    Word,
    /// Matches as a substring.
    Anywhere,
}

const UNFINISHED_REMEDY: &str =
    "finish it, or write a row of docs/CONFORMANCE.md or a page of docs/decisions";
const REGISTRY_REMEDY: &str = "leave the registry to the configuration of the package manager";

const BANS: &[Ban] = &[
    Ban { text: "TODO", match_mode: MatchMode::Word, remedy: UNFINISHED_REMEDY },
    Ban { text: "FIXME", match_mode: MatchMode::Word, remedy: UNFINISHED_REMEDY },
    Ban { text: "XXX", match_mode: MatchMode::Word, remedy: UNFINISHED_REMEDY },
    Ban { text: "todo!", match_mode: MatchMode::Word, remedy: UNFINISHED_REMEDY },
    Ban { text: "unimplemented!", match_mode: MatchMode::Word, remedy: UNFINISHED_REMEDY },
    Ban {
        text: "#[ignore",
        match_mode: MatchMode::Anywhere,
        remedy: "assert today's wrong answer and name the conformance row",
    },
    Ban { text: "\"resolved\": \"http", match_mode: MatchMode::Anywhere, remedy: REGISTRY_REMEDY },
];

/// The only ways to skip a test. `make e2e` or `make test-full` runs each such test.
const SKIPS: &[&str] = &[
    r#"#[ignore = "needs Docker"]"#,
    r#"#[ignore = "needs Docker Compose"]"#,
    r#"#[ignore = "needs PostgreSQL"]"#,
    r#"#[ignore = "needs root"]"#,
    r#"#[ignore = "runs in make test-full"]"#,
];

/// Exceptions, as file, text and reason.
const ALLOWED: &[(&str, &str, &str)] = &[];

/// Checks every text file.
pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    tree.files.iter().filter(|file| file.path != SELF).flat_map(check_file).collect()
}

fn check_file(file: &SourceFile) -> Vec<Finding> {
    let present: Vec<&Ban> = BANS.iter().filter(|ban| file.text.contains(ban.text)).collect();
    let mut findings = Vec::new();
    for (number, line) in file.lines() {
        if SKIPS.iter().any(|skip| line.contains(skip)) {
            continue;
        }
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
            match self.match_mode {
                MatchMode::Anywhere => true,
                MatchMode::Word => !word(before) && (self.text.ends_with('!') || !word(after)),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings_for(text: &str) -> Vec<String> {
        check_file(&SourceFile::new("a.rs", text)).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn unfinished_work_markers_are_reported() {
        assert_eq!(findings_for("// TODO later\n"), [format!("a.rs:1: says `TODO`; {UNFINISHED_REMEDY}")]);
        assert_eq!(findings_for("\n    todo!()\n").len(), 1);
        assert_eq!(findings_for("mktemp a.XXXXXX; TODOS\n"), Vec::<String>::new());
        assert_eq!(findings_for("#[ignore = \"slow\"]\n").len(), 1);
        assert_eq!(findings_for("#[ignore = \"needs root\"]\n").len(), 0);
    }

    #[test]
    fn registry_urls_are_reported() {
        assert_eq!(findings_for("  \"resolved\": \"https://somewhere/x.tgz\",\n").len(), 1);
    }
}
