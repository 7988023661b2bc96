//! The crate graph from cargo: direct dependencies and, for pure crates, transitive ones.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use super::dependencies::PURE;

/// The kind of a dependency.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DependencyKind {
    Normal,
    Build,
    Dev,
}

/// A crate of the workspace.
#[derive(Debug, Clone, Default)]
pub(crate) struct Member {
    pub(crate) description: String,
    /// Path of its manifest from the root.
    pub(crate) manifest: String,
    /// Direct dependencies.
    pub(crate) direct: BTreeSet<(String, DependencyKind)>,
    /// For pure crates: all transitive dependencies when built alone, excluding dev-dependencies.
    pub(crate) transitive: BTreeSet<String>,
}

impl Member {
    /// The folder under `crates/` that groups it.
    pub(crate) fn folder(&self) -> Option<&str> {
        self.manifest.strip_prefix("crates/")?.split('/').next()
    }
}

/// All crates of the workspace by name.
#[derive(Debug, Clone, Default)]
pub(crate) struct Graph {
    pub(crate) members: BTreeMap<String, Member>,
}

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
    workspace_root: String,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    description: Option<String>,
    manifest_path: String,
    dependencies: Vec<Dependency>,
}

#[derive(Deserialize)]
struct Dependency {
    name: String,
    kind: Option<String>,
}

impl Graph {
    /// Loads the graph by running cargo.
    pub(crate) fn read(root: &Path) -> Result<Self> {
        let mut graph =
            Self::parse(&cargo(root, &["metadata", "--format-version=1", "--no-deps", "--locked"])?)?;
        for name in PURE {
            // Uses `cargo tree` because the metadata unifies features across all members: a feature that a server
            // enables in a shared dependency would be attributed to the pure crate.
            let tree =
                ["tree", "--locked", "--edges=normal", "--prefix=none", "--format={p}", "--package", name];
            if let Some(member) = graph.members.get_mut(*name) {
                member.transitive = packages(&String::from_utf8(cargo(root, &tree)?)?);
            }
        }
        Ok(graph)
    }

    /// Parses the output of `cargo metadata --no-deps`.
    fn parse(json: &[u8]) -> Result<Self> {
        let metadata: Metadata =
            serde_json::from_slice(json).context("read what `cargo metadata` printed")?;
        let member = |package: Package| {
            let manifest = package.manifest_path.strip_prefix(&metadata.workspace_root);
            let member = Member {
                description: package.description.unwrap_or_default(),
                manifest: manifest.unwrap_or(&package.manifest_path).trim_start_matches('/').to_owned(),
                direct: package.dependencies.iter().map(Dependency::name_and_kind).collect(),
                transitive: BTreeSet::new(),
            };
            (package.name, member)
        };
        Ok(Self { members: metadata.packages.into_iter().map(member).collect() })
    }
}

impl Dependency {
    fn name_and_kind(&self) -> (String, DependencyKind) {
        let kind = match self.kind.as_deref() {
            Some("dev") => DependencyKind::Dev,
            Some("build") => DependencyKind::Build,
            _ => DependencyKind::Normal,
        };
        (self.name.clone(), kind)
    }
}

fn cargo(root: &Path, arguments: &[&str]) -> Result<Vec<u8>> {
    let program = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let output = Command::new(program).args(arguments).current_dir(root).output().context("run cargo")?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "`cargo {}` failed: {error}", arguments.join(" "));
    Ok(output.stdout)
}

/// The names in lines such as `bytes v1.12.2 (*)`; the first line is the crate itself.
fn packages(tree: &str) -> BTreeSet<String> {
    tree.lines().skip(1).filter_map(|line| line.split(' ').next()).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const METADATA: &str = r#"{
        "workspace_root": "/somewhere",
        "packages": [
            {"name": "a", "description": "The first", "manifest_path": "/somewhere/crates/a/Cargo.toml",
             "dependencies": [{"name": "b", "kind": null}, {"name": "c", "kind": "dev"}]}
        ]
    }"#;

    #[test]
    fn members_are_parsed_with_their_dependencies() {
        let graph = Graph::parse(METADATA.as_bytes()).unwrap();
        let member = &graph.members["a"];
        assert_eq!(member.manifest, "crates/a/Cargo.toml");
        assert_eq!(member.description, "The first");
        let direct = [("b".to_owned(), DependencyKind::Normal), ("c".to_owned(), DependencyKind::Dev)];
        assert_eq!(member.direct, direct.into());
    }

    #[test]
    fn cargo_tree_output_is_parsed_without_its_root() {
        let tree = "model v0.1.0 (/somewhere)\nbytes v1.12.2\nprost v0.14.6\nbytes v1.12.2 (*)\n";
        assert_eq!(packages(tree), ["bytes".to_owned(), "prost".to_owned()].into());
    }
}
