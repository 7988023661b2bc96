//! `.dockerignore` matching. Patterns are relative to the context root, and the last one that matches a path or its
//! parent wins.

use std::path::Path;

use globset::{GlobBuilder, GlobMatcher};

/// The rules of one file.
#[derive(Debug, Default)]
pub struct Ignore(Vec<Rule>);

#[derive(Debug)]
struct Rule {
    glob: GlobMatcher,
    /// Whether the pattern starts with `!`.
    negated: bool,
    pattern: String,
}

impl Ignore {
    /// Parses the text of a file.
    pub fn parse(text: &str) -> Result<Self, globset::Error> {
        let mut rules = Vec::new();
        for line in text.split(['\r', '\n']).filter(|line| !line.starts_with('#')).map(str::trim) {
            let (negated, pattern) = line.strip_prefix('!').map_or((false, line), |rest| (true, rest.trim()));
            let mut parts = Vec::new();
            for part in pattern.split('/').filter(|part| !matches!(*part, "" | ".")) {
                match part.strip_prefix("**").filter(|rest| !rest.is_empty()) {
                    _ if part == ".." && parts.last().is_some_and(|last| last != "..") => drop(parts.pop()),
                    // Docker reads `**.log` as any file with that ending.
                    Some(rest) => parts.extend(["**".to_owned(), format!("*{rest}")]),
                    None => parts.push(part.to_owned()),
                }
            }
            if !parts.is_empty() {
                let pattern = parts.join("/").replace('{', "[{]").replace('}', "[}]");
                let glob =
                    GlobBuilder::new(&pattern).literal_separator(true).backslash_escape(true).build()?;
                rules.push(Rule { glob: glob.compile_matcher(), negated, pattern });
            }
        }
        Ok(Self(rules))
    }

    /// Whether a path relative to the context root is excluded.
    pub fn excludes(&self, path: &Path) -> bool {
        let matches = |rule: &&Rule| {
            path.ancestors().any(|ancestor| !ancestor.as_os_str().is_empty() && rule.glob.is_match(ancestor))
        };
        self.0.iter().rev().find(matches).is_some_and(|rule| !rule.negated)
    }

    /// Whether a `!` rule can re-include something inside an excluded directory.
    pub fn may_keep_below(&self, directory: &Path) -> bool {
        let directory = format!("{}/", directory.to_string_lossy());
        self.0.iter().filter(|rule| rule.negated).any(|rule| {
            match rule.pattern.split_once(['*', '?', '[', '\\']) {
                Some((fixed, _)) => {
                    fixed.starts_with(&directory)
                        || (directory.starts_with(fixed) && rule.pattern.contains('/'))
                }
                None => rule.pattern.starts_with(&directory),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_follow_docker_and_not_git() {
        let text = "# comment\r\n*.md\r\n!README.md\n/tmp/\n./a/../secret\n**/node_modules\n**.log\n{x}\n docs \n!docs/keep/*.txt\n";
        let ignore = Ignore::parse(text).unwrap();
        for path in [
            "a.md",
            "tmp/x/y",
            "secret",
            "node_modules/a",
            "p/q/node_modules",
            "a/b.log",
            "c.log",
            "{x}",
            "docs/a.txt",
        ] {
            assert!(ignore.excludes(Path::new(path)), "{path}");
        }
        for path in ["README.md", "sub/a.md", "sub/tmp", "x", "docs/keep/a.txt", "# comment"] {
            assert!(!ignore.excludes(Path::new(path)), "{path}");
        }
        assert!(
            ignore.may_keep_below(Path::new("docs")) && !ignore.may_keep_below(Path::new("node_modules"))
        );
        assert!(Ignore::parse("[").is_err());
    }
}
