//! Checks that files named in backticks in ARCHITECTURE.md and the decision records exist. A name may omit leading
//! directories.

use super::finding::Finding;
use super::tree::{SourceFile, Tree};

/// Extensions that mark a name as a file.
const EXTENSIONS: &[&str] = &[".rs", ".toml", ".sql", ".proto", ".py", ".ts", ".svelte"];

/// Checks ARCHITECTURE.md and the decision records.
pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let is_page =
        |file: &&SourceFile| file.path == "ARCHITECTURE.md" || file.path.starts_with("docs/decisions/");
    tree.files.iter().filter(is_page).flat_map(|page| check_page(page, tree)).collect()
}

fn check_page(page: &SourceFile, tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (number, line) in page.lines() {
        for name in line.split('`').skip(1).step_by(2).filter(|name| is_file_name(name)) {
            if !exists(name, tree) {
                let message = format!("there is no file `{name}`");
                findings.push(Finding::new(
                    &page.path,
                    number,
                    message,
                    "name the file as it is called today",
                ));
            }
        }
    }
    findings
}

fn is_file_name(name: &str) -> bool {
    EXTENSIONS.iter().any(|extension| name.len() > extension.len() && name.ends_with(extension))
        && !name.contains(['*', ' '])
}

fn exists(name: &str, tree: &Tree) -> bool {
    tree.files.iter().any(|file| match file.path.strip_suffix(name) {
        Some(before) => before.is_empty() || before.ends_with('/'),
        None => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_referenced_file_is_reported() {
        let page =
            "# A\n`agents/apply.rs` and `apply.rs`, `x::y`, `proto/*.proto`, `pply.rs` and `gone.rs`\n";
        let tree =
            Tree::from_files(&[("ARCHITECTURE.md", page), ("crates/base/store/src/agents/apply.rs", "")]);
        let found: Vec<String> = check(&tree).iter().map(ToString::to_string).collect();
        assert_eq!(
            found,
            [
                "ARCHITECTURE.md:2: there is no file `pply.rs`; name the file as it is called today",
                "ARCHITECTURE.md:2: there is no file `gone.rs`; name the file as it is called today",
            ]
        );
    }
}
