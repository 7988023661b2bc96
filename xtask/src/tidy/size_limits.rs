//! Length limits for crates, files and functions. Exceptions are listed with a reason.

use std::collections::BTreeMap;

use super::finding::Finding;
use super::tree::{Kind, SourceFile, Tree};

/// A crate is the unit of recompilation.
const MAX_CRATE_LINES: usize = 15_000;
const MAX_FILE_LINES: usize = 800;
const MAX_FUNCTION_LINES: usize = 80;

/// Files that may be longer, and why.
const LONG_FILES: &[(&str, &str)] = &[];

/// Functions that may be longer, as `path::name`, and why.
const LONG_FUNCTIONS: &[(&str, &str)] = &[];

/// The length of one file or function.
#[derive(Debug, Clone)]
struct Measurement {
    path: String,
    line: usize,
    name: Option<String>,
    length: usize,
}

/// Lengths of all files and functions.
#[derive(Debug, Default)]
pub(crate) struct Sizes {
    files: Vec<Measurement>,
    functions: Vec<Measurement>,
}

/// Measures source files and Rust functions.
pub(crate) fn measure(tree: &Tree) -> Sizes {
    let mut sizes = Sizes::default();
    for file in tree.sources() {
        let length = file.text.lines().count();
        sizes.files.push(Measurement { path: file.path.clone(), line: 1, name: None, length });
        if file.kind == Kind::Rust {
            sizes.functions.extend(functions(file));
        }
    }
    sizes.files.sort_by_key(|item| item.length);
    sizes.functions.sort_by_key(|item| item.length);
    sizes
}

/// Reports crates with too many lines under `src/`.
pub(crate) fn check_crates(tree: &Tree) -> Vec<Finding> {
    let mut lines = BTreeMap::<_, usize>::new();
    for file in tree.sources().filter(|file| file.kind == Kind::Rust) {
        if let Some((directory, _)) = file.path.split_once("/src/") {
            *lines.entry(directory).or_default() += file.text.lines().count();
        }
    }
    let finding = |(directory, count)| {
        let message = format!("the crate has {count} source lines, the limit is {MAX_CRATE_LINES}");
        Finding::new(&format!("{directory}/Cargo.toml"), 1, message, "split it")
    };
    lines.into_iter().filter(|(_, count)| *count > MAX_CRATE_LINES).map(finding).collect()
}

impl Sizes {
    /// Reports files and functions that exceed a limit and are not listed as exceptions.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for file in self.files.iter().filter(|file| file.length > MAX_FILE_LINES) {
            if !LONG_FILES.iter().any(|(path, _)| *path == file.path) {
                let message = format!("the file has {} lines, the limit is {MAX_FILE_LINES}", file.length);
                findings.push(Finding::new(&file.path, 1, message, "split it by the nouns it owns"));
            }
        }
        for function in self.functions.iter().filter(|function| function.length > MAX_FUNCTION_LINES) {
            let name = function.name.as_deref().unwrap_or_default();
            let full = format!("{}::{name}", function.path);
            if !LONG_FUNCTIONS.iter().any(|(known, _)| *known == full) {
                let message =
                    format!("`{name}` has {} lines, the limit is {MAX_FUNCTION_LINES}", function.length);
                findings.push(Finding::new(&function.path, function.line, message, "give its parts names"));
            }
        }
        findings
    }

    /// A one-line summary of the size distribution.
    pub(crate) fn summary(&self) -> String {
        format!("files: {}; Rust functions: {}", distribution(&self.files), distribution(&self.functions))
    }
}

/// Formats the count, median, p90 and maximum. `items` must be sorted by length.
fn distribution(items: &[Measurement]) -> String {
    let Some(longest) = items.last() else { return "none".to_owned() };
    let at = |percent: usize| items[(items.len() - 1) * percent / 100].length;
    let name = longest.name.as_ref().map(|name| format!("::{name}")).unwrap_or_default();
    let longest = format!("{} ({}{name})", longest.length, longest.path);
    format!("{}, median {} lines, 90 % up to {}, longest {longest}", items.len(), at(50), at(90))
}

/// Finds functions and their lengths. Relies on rustfmt: a body ends with a brace at the indentation of its `fn`.
fn functions(file: &SourceFile) -> Vec<Measurement> {
    let lines: Vec<&str> = file.text.lines().collect();
    let mut found = Vec::new();
    for (index, line) in lines.iter().enumerate() {
        let Some(name) = function_name(line) else { continue };
        let indent = &line[..line.len() - line.trim_start().len()];
        if let Some(length) = body_length(&lines[index..], indent) {
            found.push(Measurement {
                path: file.path.clone(),
                line: index + 1,
                name: Some(name.to_owned()),
                length,
            });
        }
    }
    found
}

/// The name of the function whose definition starts on this line.
pub(crate) fn function_name(line: &str) -> Option<&str> {
    let mut rest = line.trim_start();
    loop {
        if let Some(name) = rest.strip_prefix("fn ") {
            let end = name.find(|c: char| !c.is_alphanumeric() && c != '_')?;
            return Some(&name[..end]);
        }
        let (word, after) = rest.split_once(' ')?;
        let before_fn = matches!(word, "pub" | "async" | "const" | "unsafe" | "extern" | "default" | "\"C\"");
        if !before_fn && !word.starts_with("pub(") {
            return None;
        }
        rest = after;
    }
}

fn body_length(lines: &[&str], indent: &str) -> Option<usize> {
    let end = format!("{indent}}}");
    let first = lines[0].trim_end();
    if first.ends_with(';') && !first.contains('{') {
        return None;
    }
    if first.ends_with('}') && first.contains('{') {
        return Some(1);
    }
    for (index, line) in lines.iter().enumerate().skip(1) {
        let line = line.trim_end();
        if line == end {
            return Some(index + 1);
        }
        let signature_ends = line.strip_prefix(indent).is_some_and(|line| line.starts_with(')'));
        if signature_ends && line.ends_with(';') {
            return None;
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lengths(text: &str) -> Vec<(String, usize)> {
        let items = functions(&SourceFile::new("a.rs", text));
        items.into_iter().map(|item| (item.name.unwrap(), item.length)).collect()
    }

    #[test]
    fn functions_are_measured_from_their_name_to_their_last_brace() {
        let text = "pub(crate) fn one() { 1 }\n\
                    impl A {\n    pub async fn two(\n        &self,\n    ) -> u8 {\n        if a {\n        }\n    }\n}\n\
                    trait B {\n    fn three(&self);\n    fn four(\n        &self,\n    ) -> u8;\n    fn five(&self) {}\n}\n";
        let expected = [("one", 1), ("two", 6), ("five", 1)].map(|(name, length)| (name.to_owned(), length));
        assert_eq!(lengths(text), expected);
    }

    #[test]
    fn oversized_files_and_functions_are_reported() {
        let long = format!("//! A.\nfn long() {{\n{}}}\n", "    a();\n".repeat(79));
        let tree = Tree::from_files(&[("a.rs", &long), ("b.sql", &"-- x\n".repeat(801))]);
        let findings: Vec<String> = measure(&tree).findings().iter().map(ToString::to_string).collect();
        assert_eq!(
            findings,
            [
                "b.sql:1: the file has 801 lines, the limit is 800; split it by the nouns it owns",
                "a.rs:2: `long` has 81 lines, the limit is 80; give its parts names",
            ]
        );
    }

    #[test]
    fn the_summary_names_median_and_longest() {
        let tree = Tree::from_files(&[
            ("a.rs", "//! A.\nfn a() {}\n"),
            ("b.rs", "//! B.\n"),
            ("c.rs", "//! C.\n\n\n"),
        ]);
        assert_eq!(
            measure(&tree).summary(),
            "files: 3, median 2 lines, 90 % up to 2, longest 3 (c.rs); \
             Rust functions: 1, median 1 lines, 90 % up to 1, longest 1 (a.rs::a)"
        );
    }

    #[test]
    fn a_crate_over_the_limit_is_reported_and_its_tests_do_not_count() {
        let half = "//! A.
"
        .repeat(MAX_CRATE_LINES / 2);
        let findings = |third| {
            let files = [
                ("crates/a/b/src/lib.rs", &*half),
                ("crates/a/b/src/c.rs", &*half),
                (
                    third, "//! A.
",
                ),
            ];
            check_crates(&Tree::from_files(&files)).len()
        };
        assert_eq!([findings("crates/a/b/tests/d.rs"), findings("crates/a/b/src/d.rs")], [0, 1]);
    }
}
