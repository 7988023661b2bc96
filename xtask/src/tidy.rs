//! `cargo xtask tidy`: repository lints that rustc and clippy do not cover. There is one module per rule. Each takes
//! its input as an argument and returns findings, so its tests need no files. A finding has a location and a suggested
//! fix.

use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result};

mod conformance;
mod cycles;
mod dependencies;
mod doc_references;
mod finding;
mod headers;
mod layers;
mod map;
mod metadata;
mod products;
mod restricted_paths;
mod sizes;
mod tests_index;
mod tree;
mod words;

use finding::Finding;
use tree::Tree;

/// Which checks to run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Depth {
    /// All checks.
    Full,
    /// Skips the generated code check, which takes seconds.
    Quick,
}

/// Runs every check and prints the findings. Fails if there are any.
pub(crate) fn run(root: &Path, depth: Depth) -> Result<ExitCode> {
    let tree = Tree::read(root)?;
    let graph = metadata::Graph::read(root)?;
    let tests = tests_index::TestIndex::build(&tree);
    let sizes = sizes::measure(&tree);

    let mut findings = Vec::new();
    findings.extend(layers::check(&graph));
    findings.extend(products::check(&graph));
    findings.extend(cycles::check(&tree));
    findings.extend(dependencies::check(&graph));
    findings.extend(restricted_paths::check(&tree));
    findings.extend(headers::check(&tree));
    findings.extend(words::check(&tree));
    findings.extend(map::check(&tree, &graph));
    findings.extend(doc_references::check(&tree));
    let (table, conformance_findings) = conformance::check(&tree, &tests);
    findings.extend(conformance_findings);
    if depth == Depth::Full && !crate::generate::is_up_to_date()? {
        let file = "crates/opamp/opamp-proto/src/wire/generated.rs";
        findings.push(Finding::new(file, 1, "is not what proto/*.proto gives", "run `cargo xtask generate`"));
    }

    findings.sort();
    let mut out = std::io::stdout().lock();
    for finding in &findings {
        writeln!(out, "{finding}")?;
    }
    writeln!(out, "{}", sizes.summary())?;
    writeln!(out, "{}", table.summary())?;
    Ok(if findings.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Prints the crate map for ARCHITECTURE.md.
pub(crate) fn print_map() -> Result<()> {
    let graph = metadata::Graph::read(&crate::generate::root())?;
    std::io::stdout().write_all(map::render(&graph).as_bytes()).context("print the map")
}
