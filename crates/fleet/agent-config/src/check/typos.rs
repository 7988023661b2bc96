//! Likely mistakes that parse: misspelt sections and `${…}` providers, and `${file:…}` for a file of the same configuration.

use model::document::tree::{Entry, Node, Position};

use crate::ConfigFile;

const PROVIDERS: [&str; 3] = ["secret", "env", "file"];
const SECTIONS: [&str; 5] = ["receivers", "processors", "exporters", "connectors", "extensions"];

/// Returns the entry of `words` that `text` is a likely misspelling of.
pub(crate) fn misspelling<'w>(text: &str, words: &[&'w str]) -> Option<&'w str> {
    if text.len() > 32 || words.contains(&text) {
        return None;
    }
    let lower = text.to_ascii_lowercase();
    words.iter().copied().find(|word| edit_distance(lower.as_bytes(), word.as_bytes()) <= 1 + word.len() / 8)
}

/// Edit distance, in which swapping two neighbours is one edit.
fn edit_distance(a: &[u8], b: &[u8]) -> usize {
    let mut rows = vec![(0..=b.len()).collect::<Vec<_>>()];
    for i in 0..a.len() {
        let mut row = vec![i + 1];
        for j in 0..b.len() {
            let edit = (rows[i][j] + usize::from(a[i] != b[j])).min(rows[i][j + 1] + 1).min(row[j] + 1);
            let is_swap = i > 0 && j > 0 && a[i] == b[j - 1] && a[i - 1] == b[j];
            row.push(if is_swap { edit.min(rows[i - 1][j - 1] + 1) } else { edit });
        }
        rows.push(row);
    }
    rows[a.len()][b.len()]
}

/// Misspelt sections in a configuration without pipelines, which may be an overlay or another agent's.
pub(super) fn misspelt_sections(root: &Node) -> Vec<(Position, String)> {
    let find = |node: &Node, words: &[&str]| {
        let warning = |entry: &Entry| {
            let word = misspelling(entry.key.split("::").next()?, words)?;
            Some((entry.position, format!("unknown Collector section {:?}; did you mean {word}?", entry.key)))
        };
        node.entries().iter().filter(|entry| !entry.value.entries().is_empty()).filter_map(warning).collect()
    };
    let mut all: Vec<_> = find(root, &SECTIONS);
    all.extend(root.get("service").into_iter().flat_map(|service| find(service, &["pipelines"])));
    if root.entries().iter().any(|entry| entry.value.get("pipelines").is_some()) {
        all.extend(find(root, &["service"]));
    }
    all
}

/// Returns warnings for misleading `${…}` references in the file with this index.
pub(super) fn reference_warnings(files: &[&ConfigFile], file_index: usize) -> Vec<(Position, String)> {
    let mut all = Vec::new();
    let lines =
        (1..).zip(files[file_index].body.lines()).filter(|(_, text)| !text.trim_start().starts_with('#'));
    for (line, text) in lines {
        for (at, _) in text.match_indices("${") {
            let is_escaped = text[..at].bytes().rev().take_while(|byte| *byte == b'$').count() % 2 == 1;
            let rest = &text[at + 2..];
            let end = rest.bytes().take(512).position(|byte| byte == b'}').filter(|_| !is_escaped);
            let Some(message) = end.and_then(|end| reference_warning(&rest[..end], files)) else { continue };
            let column = u32::try_from(text[..at].chars().count() + 1).unwrap_or(0);
            all.push((
                Position { file: u16::try_from(file_index).unwrap_or(u16::MAX), line, column },
                message,
            ));
            if all.len() >= super::MAX_PROBLEMS {
                return all;
            }
        }
    }
    all
}

/// Returns a warning for `${inner}`. It omits the key, which may be a secret value written by mistake.
fn reference_warning(inner: &str, files: &[&ConfigFile]) -> Option<String> {
    // `${NAME:-default}` names a variable.
    let (scheme, key) = inner.split_once(':').filter(|(_, key)| !key.starts_with('-'))?;
    if scheme == "file" {
        let name = key.trim_start_matches("./");
        return files.iter().any(|file| !name.is_empty() && file.name == name).then(|| {
            format!(
                "${{file:…}} reads the agent's disk, and {name} is not written there: the files of a configuration \
                 are merged; remove the reference and put the content of {name} under its full path"
            )
        });
    }
    // Upper case suggests a variable with a default, as Beats write it.
    let word = misspelling(scheme, &PROVIDERS)
        .filter(|word| *word == "secret" || !scheme.contains(char::is_uppercase))?;
    Some(format!("${{{scheme}:…}} is sent as written; did you mean ${{{word}:…}}?"))
}
