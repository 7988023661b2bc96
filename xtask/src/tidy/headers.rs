//! Every source file must start with a header comment of 1 to 10 lines that gives its purpose, scope and related files.

use super::finding::Finding;
use super::tree::{Kind, SourceFile, Tree};

const MAX_LINES: usize = 10;
/// A shorter header adds nothing to the file name.
const MIN_LETTERS: usize = 12;

/// Checks every source file.
pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    // HTML files are only shells for content that is written elsewhere.
    tree.sources().filter(|file| file.kind != Kind::Html).filter_map(check_file).collect()
}

fn check_file(file: &SourceFile) -> Option<Finding> {
    let remedy = "open it with 1 to 10 lines of comment: what it is, what it is not, where to go next";
    let Some((first, header)) = header(file) else {
        return Some(Finding::new(&file.path, 1, "has no header", remedy));
    };
    let crate_root = file.path.ends_with("/src/lib.rs");
    let finding = |message: String| Some(Finding::new(&file.path, first, message, remedy));
    if crate_root && !header[0].starts_with("//!") {
        return finding("a crate's header is documentation and starts with //!".to_owned());
    }
    let letters = header.iter().flat_map(|line| line.chars()).filter(|c| c.is_alphabetic()).count();
    if letters < MIN_LETTERS {
        return finding("the header says nothing".to_owned());
    }
    // A crate's header is its front page in the documentation and may show an example.
    let length = header.len() - fenced_lines(&header);
    if length > MAX_LINES && !crate_root {
        return finding(format!("the header has {length} lines"));
    }
    None
}

/// Number of lines in fenced blocks, which do not count towards the limit.
fn fenced_lines(header: &[&str]) -> usize {
    let fences = header.iter().enumerate().filter(|(_, line)| line.contains("```")).map(|(index, _)| index);
    let fences: Vec<usize> = fences.collect();
    fences.chunks_exact(2).map(|pair| pair[1] - pair[0] + 1).sum()
}

/// The first comment of the file and the line where it starts.
fn header(file: &SourceFile) -> Option<(usize, Vec<&str>)> {
    let mut lines = file.lines().skip_while(|(_, line)| is_preamble(file.kind, line)).peekable();
    let &(first, opening) = lines.peek()?;
    let block: Vec<&str> = match block_end(file.kind, opening.trim_start()) {
        Some(end) => {
            let mut block = Vec::new();
            for (_, line) in lines {
                // The opening and closing delimiters can be the same, as in Python.
                let done = if block.is_empty() { closes(line, end) } else { line.contains(end) };
                block.push(line);
                if done {
                    break;
                }
            }
            block
        }
        None => {
            let prefixes = line_comment_prefixes(file.kind);
            let is_comment = |line: &str| prefixes.iter().any(|mark| line.trim_start().starts_with(mark));
            lines.map(|(_, line)| line).take_while(|line| is_comment(line)).collect()
        }
    };
    (!block.is_empty()).then_some((first, block))
}

fn closes(line: &str, end: &str) -> bool {
    let line = line.trim();
    line.len() > end.len()
        && line[1..].contains(end)
        && (end != TRIPLE_QUOTE || line.matches(end).count() > 1)
}

const TRIPLE_QUOTE: &str = "\"\"\"";

/// The closing delimiter of a block comment that starts on this line.
fn block_end(kind: Kind, line: &str) -> Option<&'static str> {
    match kind {
        Kind::Svelte | Kind::Html if line.starts_with("<!--") => Some("-->"),
        Kind::Python if line.starts_with(TRIPLE_QUOTE) => Some(TRIPLE_QUOTE),
        Kind::Script | Kind::Css | Kind::Go | Kind::Java | Kind::Proto | Kind::Svelte
            if line.starts_with("/*") =>
        {
            Some("*/")
        }
        _ => None,
    }
}

fn line_comment_prefixes(kind: Kind) -> &'static [&'static str] {
    match kind {
        Kind::Rust | Kind::Script | Kind::Svelte | Kind::Proto | Kind::Go | Kind::Java => &["//"],
        Kind::Sql => &["--"],
        Kind::Shell | Kind::Python => &["#"],
        Kind::Css | Kind::Html | Kind::Prose | Kind::Other => &[],
    }
}

/// Whether the language requires this line to precede the header.
fn is_preamble(kind: Kind, line: &str) -> bool {
    let line = line.trim().to_lowercase();
    line.is_empty()
        || line.starts_with("#!")
        || line.starts_with("//go:build")
        || line.starts_with("<!doctype")
        || (kind == Kind::Svelte && line.starts_with("<script"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finding_for(path: &str, text: &str) -> Option<String> {
        check_file(&SourceFile::new(path, text)).map(|finding| finding.to_string())
    }

    #[test]
    fn a_header_is_found_in_every_language() {
        for (path, text) in [
            ("a.rs", "//! What this file is.\n\nfn a() {}\n"),
            ("a.ts", "// What this file is.\n"),
            ("a.go", "//go:build linux\n\n// What this file is.\npackage a\n"),
            ("a.java", "/* What this file is. */\nclass A {}\n"),
            ("a.py", "#!/usr/bin/env python3\n\"\"\"What this file is.\"\"\"\n"),
            ("a.py", "\"\"\"What this file is,\nin two lines.\n\"\"\"\nimport os\n"),
            ("a.sql", "-- What this file is.\nSELECT 1;\n"),
            ("a.sh", "#!/bin/sh\n# What this file is.\n"),
            ("a.svelte", "<!-- What this file is. -->\n<p></p>\n"),
            ("a.svelte", "<script lang=\"ts\">\n  // What this file is.\n</script>\n"),
            ("a.css", "/* What this file is. */\n"),
            ("Makefile", "# What this file is.\nall:\n"),
        ] {
            assert_eq!(finding_for(path, text), None, "{path}");
        }
    }

    #[test]
    fn a_file_without_a_header_is_found() {
        let found = finding_for("a.rs", "\nuse b;\n").unwrap();
        assert!(found.starts_with("a.rs:1: has no header; open it with 1 to 10 lines"), "{found}");
        assert!(finding_for("a.py", "import os\n").is_some());
        assert!(finding_for("a.css", "p {}\n").is_some());
    }

    #[test]
    fn too_short_or_too_long_header_is_reported() {
        assert!(finding_for("a.rs", "//! A.\nfn a() {}\n").is_some());
        assert!(
            finding_for("a.rs", &"//! Another line of words.\n".repeat(11)).unwrap().contains("has 11 lines")
        );
        let drawing = format!("//! What it is.\n//! ```text\n{}//! ```\n", "//! a -> b\n".repeat(20));
        assert_eq!(finding_for("a.rs", &drawing), None);
        assert!(finding_for("crates/a/src/lib.rs", &"//! Another line of words.\n".repeat(11)).is_none());
    }

    #[test]
    fn crate_header_must_be_a_doc_comment() {
        let found = finding_for("crates/a/src/lib.rs", "// What this crate is for.\n").unwrap();
        assert!(found.contains("starts with //!"), "{found}");
    }
}
