//! Whether a log receiver's patterns begin to match rotated files, whose old lines it would send. The server sees no
//! files, so it tries the usual names of rotated copies on both revisions' patterns.

use fleet_model::data_diff::DataEffect;
use fleet_model::finding::Change;
use globset::{GlobBuilder, GlobMatcher};
use model::document::tree::Node;

use super::{Revisions, reads_from_start, storage};
use crate::outline::name;

/// What logrotate, the kubelet and logging libraries add after a file's name, and before its extension.
const SUFFIXES: [&str; 8] = [
    ".1",
    ".2.gz",
    ".old",
    "-20250101",
    "-20250101.gz",
    ".2025-01-01",
    ".20250101-000000",
    ".20250101-000000.gz",
];
const INFIXES: [&str; 5] = [".1", "-1", "-20250101", "-2025-01-01", ".2025-01-01"];
/// These bound the work, and the nesting of the regular expressions.
const MAX_PATTERNS: usize = 64;
const MAX_PATTERN_BYTES: usize = 200;

/// A receiver's patterns, in which a reference such as `${env:DIR}` is a plain name.
fn patterns(root: &Node, id: &str, list: &str) -> Vec<String> {
    let items = root.at(&["receivers", id, list]).map_or(&[][..], Node::items);
    let texts = items.iter().filter_map(|item| item.text()).filter(|text| text.len() <= MAX_PATTERN_BYTES);
    let plain = |text: &str| {
        let mut parts = text.split("${");
        let start = parts.next().unwrap_or_default().to_owned();
        parts.fold(start, |all, part| all + &part.replacen('}', "", 1)).replace('\\', "/")
    };
    texts.take(MAX_PATTERNS).map(plain).collect()
}

/// A path that a pattern matches.
fn example(pattern: &str) -> String {
    let mut path = String::new();
    let pattern = pattern.replace("**/", "");
    let mut chars = pattern.chars();
    while let Some(next) = chars.next() {
        match next {
            '*' => path.push_str("app"),
            '?' => path.push('0'),
            '[' => {
                let class: String = chars.by_ref().take_while(|c| *c != ']').collect();
                path.push(class.chars().next().filter(|c| !matches!(c, '!' | '^')).unwrap_or('_'));
            }
            '{' => {
                let choices: String = chars.by_ref().take_while(|c| *c != '}').collect();
                path.push_str(choices.split(',').next().unwrap_or_default());
            }
            other => path.push(other),
        }
    }
    path
}

struct Finder {
    include: Vec<GlobMatcher>,
    exclude: Vec<GlobMatcher>,
}

impl Finder {
    fn new(patterns: &[Vec<String>; 2]) -> Self {
        let [include, exclude] = patterns.each_ref().map(|list| {
            let globs =
                list.iter().filter_map(|text| GlobBuilder::new(text).literal_separator(true).build().ok());
            globs.map(|glob| glob.compile_matcher()).collect::<Vec<_>>()
        });
        Self { include, exclude }
    }

    fn includes(&self, path: &str) -> bool {
        self.include.iter().any(|glob| glob.is_match(path))
    }

    fn reads(&self, path: &str) -> bool {
        self.includes(path) && !self.exclude.iter().any(|glob| glob.is_match(path))
    }
}

/// A rotated copy of a file that only the new patterns read.
fn gained_copy(file: &str, old: &Finder, new: &Finder) -> Option<String> {
    let mut copies = Vec::from(SUFFIXES.map(|suffix| format!("{file}{suffix}")));
    let (directory, file_name) = file.rsplit_once('/').unwrap_or((".", file));
    if let Some((stem, extension)) = file_name.rsplit_once('.') {
        // `*.log` in place of a list of files is meant for their neighbours, and `web*.log` for their copies.
        let takes_neighbours = new.includes(&format!("{directory}/unrelated.{extension}"));
        let infixed = INFIXES.map(|infix| format!("{directory}/{stem}{infix}.{extension}"));
        copies.extend(infixed.into_iter().filter(|copy| !takes_neighbours || old.includes(copy)));
    }
    copies.into_iter().find(|copy| new.reads(copy) && !old.reads(copy))
}

impl Revisions {
    pub(super) fn gained_rotated_files(&self) -> Vec<DataEffect> {
        let mut effects = Vec::new();
        for [old_id, new_id] in self.kept("receivers") {
            let Some(copy) = self.gained_rotated_file(old_id, new_id) else { continue };
            let id = name(new_id);
            let copy = name(copy.rsplit('/').next().unwrap_or_default());
            effects.push(DataEffect {
                kind: Change::InputGrew.kind().into(),
                id: format!("{}/logs/{id}", Change::InputGrew.as_str()),
                detail: format!(
                    "{id} begins to match rotated files, such as {copy}, and sends all their old lines; to avoid that, \
                     `exclude` them"
                ),
            });
        }
        effects
    }

    pub(super) fn gained_rotated_file(&self, old_id: &str, new_id: &str) -> Option<String> {
        // With stored offsets, a receiver ignores `start_at`.
        let has_offsets = storage(&self.old, "receivers", old_id).is_some()
            && storage(&self.new, "receivers", new_id).is_some();
        if !has_offsets && !reads_from_start(&self.new, new_id) {
            return None;
        }
        let before = ["include", "exclude"].map(|list| patterns(&self.old, old_id, list));
        let after = ["include", "exclude"].map(|list| patterns(&self.new, new_id, list));
        if before == after {
            return None;
        }
        let (old, new) = (Finder::new(&before), Finder::new(&after));
        // A new pattern such as `db.log*` takes a file together with its copies.
        let added = after[0].iter().filter_map(|pattern| pattern.strip_suffix('*'));
        let mut files =
            before[0].iter().map(String::as_str).chain(added.filter(|file| file.ends_with(".log")));
        files.find_map(|pattern| gained_copy(&example(pattern), &old, &new))
    }
}
