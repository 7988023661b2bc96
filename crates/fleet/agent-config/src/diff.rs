//! Line and semantic diffs of two sets of files. Secrets are masked in both, but a changed secret still shows as a
//! change.

pub use fleet_model::states::ChangeKind as Change;
use fleet_model::states::DiffLineKind;
use redact::{AliasedSecrets, redact_file};

use super::files::{ConfigFile, ConfigFiles};

mod lines;
mod semantic;
#[cfg(test)]
mod tests;

pub use semantic::MAX_CHANGES;

use super::collector::Area;

/// The diff of two sets of files.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Difference {
    /// The files that differ, by name.
    pub files: Vec<FileDifference>,
    /// The components and pipelines that differ. Empty if neither side is a Collector configuration, or if a side
    /// cannot be parsed.
    pub changes: Vec<ComponentChange>,
}

/// One file that differs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileDifference {
    pub name: String,
    pub change: Change,
    /// Every line of both sides, in order.
    pub lines: Vec<Line>,
}

/// A line of a diff.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    pub kind: LineKind,
    /// The line without its terminator, secrets masked.
    pub text: String,
}

/// The sides that a line appears on, with its 1-based line numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LineKind {
    /// On both sides.
    Same { old: u32, new: u32 },
    /// On the new side.
    Added { new: u32 },
    /// On the old side.
    Removed { old: u32 },
}

/// A component or pipeline that differs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ComponentChange {
    pub area: Area,
    pub name: String,
    pub change: Change,
    /// Description of the change. Empty for additions and removals.
    pub detail: String,
}

impl LineKind {
    /// Returns the name used in the API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Same { .. } => DiffLineKind::Same,
            Self::Added { .. } => DiffLineKind::Added,
            Self::Removed { .. } => DiffLineKind::Removed,
        }
        .as_str()
    }
}

/// Compares two sets of files.
pub fn diff(from: &ConfigFiles, to: &ConfigFiles) -> Difference {
    let aliased = AliasedSecrets::of(from.iter().chain(to).map(|file| file.body.as_str()));
    let mut changes = semantic::changes(from, to);
    changes.iter_mut().for_each(|change| aliased.mask(&mut change.detail));
    Difference { files: files(from.as_slice(), to.as_slice()), changes }
}

fn files(from: &[ConfigFile], to: &[ConfigFile]) -> Vec<FileDifference> {
    let find =
        |files: &[ConfigFile], name: &str| files.binary_search_by(|file| file.name.as_str().cmp(name)).ok();
    let mut names: Vec<&str> = from.iter().chain(to).map(|file| file.name.as_str()).collect();
    names.sort_unstable();
    names.dedup();
    let mut differences = Vec::new();
    for name in names {
        let (old, new) = (find(from, name).map(|at| &from[at]), find(to, name).map(|at| &to[at]));
        let change = match (old, new) {
            (Some(old), Some(new)) if old == new => continue,
            (Some(_), Some(_)) => Change::Changed,
            (Some(_), None) => Change::Removed,
            (None, _) => Change::Added,
        };
        let masked = |file: Option<&ConfigFile>| match file {
            Some(file) => redact_file(&file.content_type, &file.body).text,
            None => String::new(),
        };
        let (old_body, new_body) = (old.map_or("", |file| &file.body), new.map_or("", |file| &file.body));
        let lines = lines::lines((old_body, new_body), (&masked(old), &masked(new)));
        differences.push(FileDifference { name: name.to_owned(), change, lines });
    }
    differences
}
