//! Likely mistakes that parse: misspelt sections and `${…}` providers, and `${file:…}` for a file of the same configuration.

use model::document::tree::{Entry, Node, Position};

use crate::ConfigFile;

const PROVIDERS: [&str; 5] = ["secret", "env", "file", "var", "attr"];
/// What people guess for Muster's own references.
const GUESSES: [(&str, &[&str]); 3] = [
    ("var", &["var", "vars", "variable", "variables", "label", "labels", "tag", "param"]),
    ("attr", &["attr", "attrs", "attribute", "attributes", "resource", "agent"]),
    ("secret", &["secret", "secrets"]),
];
const SECTIONS: [&str; 5] = ["receivers", "processors", "exporters", "connectors", "extensions"];

/// Returns the entry of `words` that `text` is a likely misspelling of.
pub(crate) fn misspelling<'w>(text: &str, words: &[&'w str]) -> Option<&'w str> {
    if text.len() > 32 || words.contains(&text) {
        return None;
    }
    let lower = text.to_ascii_lowercase();
    words.iter().copied().find(|word| strsim::osa_distance(&lower, word) <= 1 + word.len() / 8)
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

/// Pipelines where a Collector does not look for them.
pub(super) fn misplaced_pipelines(root: &Node) -> Option<(Position, String)> {
    let has_pipelines =
        |node: &Node| node.get("service").is_some_and(|service| service.get("pipelines").is_some());
    root.entries().iter().find_map(|entry| {
        let text = match &*entry.key {
            "pipelines" if root.get("receivers").is_some() => "a Collector's pipelines belong under service",
            "config" if has_pipelines(&entry.value) => {
                "this looks like Helm values; a Collector takes only what is under config"
            }
            "data" if root.get("apiVersion").is_some() => {
                "this looks like a ConfigMap; a Collector takes only the file under data"
            }
            _ => return None,
        };
        Some((entry.position, text.to_owned()))
    })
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

/// Returns a warning for a reference such as `${label:KEY}`, `${var.KEY}` or `${var: KEY}`.
fn wrong_guess(inner: &str) -> Option<String> {
    let (scheme, key) = inner.split_once([':', '.']).filter(|(_, key)| !key.starts_with('-'))?;
    let (name, separator) = (scheme.trim_start_matches(['{', ' ']), inner.get(scheme.len()..=scheme.len())?);
    let (word, _) = GUESSES.iter().find(|(_, guesses)| guesses.contains(&name))?;
    let has_space = key.starts_with(' ');
    // Elastic Agent has `${agent.id}`.
    let is_wrong = if separator == "." { name != "agent" } else { scheme != *word || has_space };
    let space = if has_space { " " } else { "" };
    is_wrong
        .then(|| format!("${{{scheme}{separator}{space}…}} is sent as written; did you mean ${{{word}:…}}?"))
}

/// Returns a warning for `${inner}`. It omits the key, which may be a secret value written by mistake.
fn reference_warning(inner: &str, files: &[&ConfigFile]) -> Option<String> {
    if let Some(warning) = wrong_guess(inner) {
        return Some(warning);
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_guessed_reference_gets_a_warning_with_the_fix() {
        let fix = |inner| Some(reference_warning(inner, &[])?.split_once("mean ")?.1.to_owned());
        for inner in
            ["label:region", "labels.region", "vars:region", "var.region", "var: a", "{ var:a", "vra:a"]
        {
            assert_eq!(fix(inner).as_deref(), Some("${var:…}?"), "{inner}");
        }
        assert_eq!(fix("attribute:host.name").as_deref(), Some("${attr:…}?"));
        assert_eq!(fix("secret.key").as_deref(), Some("${secret:…}?"));
        for inner in
            ["var:a.b", "attr:host.name", "secret:k-${var:a", "env:A", "label:-x", "VAR:x", "agent.id"]
        {
            assert_eq!(fix(inner), None, "{inner}");
        }
    }
}
