//! Measures crates, files and functions. The sizes are only printed, because a limit on lines rewards dense code.

use std::collections::BTreeMap;

use super::tree::{Kind, SourceFile, Tree};

/// The length of one crate, file or function.
#[derive(Debug, Clone)]
struct Measurement {
    path: String,
    name: Option<String>,
    length: usize,
}

/// Lengths of all crates, files and functions.
#[derive(Debug, Default)]
pub(crate) struct Sizes {
    crates: Vec<Measurement>,
    files: Vec<Measurement>,
    functions: Vec<Measurement>,
}

/// Measures source files and Rust functions.
pub(crate) fn measure(tree: &Tree) -> Sizes {
    let mut sizes = Sizes { crates: crates(tree), ..Sizes::default() };
    for file in tree.sources() {
        let length = file.text.lines().count();
        sizes.files.push(Measurement { path: file.path.clone(), name: None, length });
        if file.kind == Kind::Rust {
            sizes.functions.extend(functions(file));
        }
    }
    sizes.files.sort_by_key(|item| item.length);
    sizes.functions.sort_by_key(|item| item.length);
    sizes
}

/// The lines under each crate's `src/`, shortest first.
fn crates(tree: &Tree) -> Vec<Measurement> {
    let mut lines = BTreeMap::<_, usize>::new();
    for file in tree.sources().filter(|file| file.kind == Kind::Rust) {
        if let Some((directory, _)) = file.path.split_once("/src/") {
            *lines.entry(directory).or_default() += file.text.lines().count();
        }
    }
    let mut crates: Vec<_> = lines
        .into_iter()
        .map(|(path, length)| Measurement { path: path.to_owned(), name: None, length })
        .collect();
    crates.sort_by_key(|item| item.length);
    crates
}

impl Sizes {
    /// The distribution of each size, one per line.
    pub(crate) fn summary(&self) -> String {
        format!(
            "crates: {}\nfiles: {}\nRust functions: {}",
            distribution(&self.crates),
            distribution(&self.files),
            distribution(&self.functions)
        )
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
            found.push(Measurement { path: file.path.clone(), name: Some(name.to_owned()), length });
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
    fn the_summary_names_median_and_longest() {
        let tree = Tree::from_files(&[
            ("a.rs", "//! A.\nfn a() {}\n"),
            ("b.rs", "//! B.\n"),
            ("c.rs", "//! C.\n\n\n"),
        ]);
        assert_eq!(
            measure(&tree).summary(),
            "crates: none\nfiles: 3, median 2 lines, 90 % up to 2, longest 3 (c.rs)\n\
             Rust functions: 1, median 1 lines, 90 % up to 1, longest 1 (a.rs::a)"
        );
    }

    #[test]
    fn tests_do_not_count_towards_a_crate() {
        let files = ["a/src/lib.rs", "a/src/b.rs", "a/tests/c.rs"].map(|path| (path, "//! A.\n"));
        assert_eq!(crates(&Tree::from_files(&files))[0].length, 2);
    }
}
