//! Chooses Python's minor version. The image has its newest patch release.

use super::facts::{FIRST_RELEASES, MINORS, PYTHON};
use super::manifest::Manifest;
use crate::Stop;
use crate::hints::version_numbers;
use crate::repo::Repo;
use crate::version::Stated;

/// A file with one version, and what stands before it.
const VERSION_FILES: &[(&str, &str)] =
    &[(".python-version", ""), ("runtime.txt", "python-"), (".tool-versions", "python ")];

pub(super) fn choose(repo: &Repo<'_>, manifest: &Manifest) -> Result<String, Stop> {
    let stated = stated(repo, manifest)?.unwrap_or(Stated { file: String::new(), range: String::new() });
    let stored = repo.options.choices.versions.get(PYTHON.key);
    let suits = |range: &str, version: &str| {
        admits(range, version) && (stored.is_some_and(|stored| stored == version) || runs(manifest, version))
    };
    // What the repository states counts for more than what its pins suggest.
    PYTHON
        .choose(repo.options, Some(&stated), suits)
        .or_else(|_| PYTHON.choose(repo.options, Some(&stated), admits))
}

fn stated(repo: &Repo<'_>, manifest: &Manifest) -> Result<Option<Stated>, Stop> {
    for (file, prefix) in VERSION_FILES {
        let text = repo.text(file)?.unwrap_or_default();
        let versions = text.lines().filter_map(|line| line.trim().strip_prefix(prefix));
        // pyenv also writes the names of virtual environments there.
        let mut versions = versions.map(|version| version.trim().trim_start_matches("cpython-"));
        if let Some(range) = versions.find(|version| !version_numbers(version).is_empty()) {
            return Ok(Some(Stated { file: repo.path(file), range: range.to_owned() }));
        }
    }
    Ok(manifest.python.as_ref().map(|(range, file)| Stated { file: repo.path(file), range: range.clone() }))
}

/// Whether no pinned package is known to be too old for this Python.
fn runs(manifest: &Manifest, version: &str) -> bool {
    let minor = version_numbers(version).get(1).copied().unwrap_or_default();
    let Some(column) = MINORS.iter().rposition(|known| *known <= minor) else { return true };
    FIRST_RELEASES.iter().all(|(package, first)| {
        manifest.pins.get(*package).is_none_or(|pinned| *pinned >= version_numbers(first[column]))
    })
}

/// Whether a minor version has a release in a range of PEP 440 or Poetry.
pub(super) fn admits(range: &str, version: &str) -> bool {
    let version = version_numbers(version);
    range.split('|').filter(|option| !option.is_empty() || range.is_empty()).any(|option| {
        let mut rest = option;
        while let Some(start) = rest.find(|c: char| c.is_ascii_digit()) {
            let (operator, tail) = rest.split_at(start);
            let (bound, tail) = tail.split_at(tail.find([',', ' ']).unwrap_or(tail.len()));
            if !holds(&version, operator.trim_matches([',', ' ']), bound) {
                return false;
            }
            rest = tail;
        }
        true
    })
}

fn holds(version: &[u32], operator: &str, text: &str) -> bool {
    let bound = version_numbers(text);
    let minor = &bound[..bound.len().min(2)];
    let has_patch = bound.len() > 2;
    match operator {
        ">=" | ">" => version >= minor,
        "<" if bound.get(2).is_none_or(|patch| *patch == 0) => version < minor,
        "<" | "<=" => version < minor || version.starts_with(minor),
        "!=" => has_patch || !version.starts_with(minor),
        "~=" if has_patch => version.starts_with(minor),
        "^" | "~=" => version >= minor && version.first() == minor.first(),
        _ => version.starts_with(minor),
    }
}
