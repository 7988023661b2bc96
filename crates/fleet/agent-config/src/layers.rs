//! Composes a base configuration and its layers into the files that one agent gets. Collector files merge into one
//! file, other files are replaced by name, and the later part wins. [`VARIABLES_FILE`] sets values and is not sent.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::document::Severity;
use model::document::tree::{Entry, Node, ResolvedScalar, Value};
use redact::reference::is_name;

use crate::collector::{has_sections, pipelines};
use crate::merge::{INHERITED, inherits, merge};
use crate::outline::Outline;
use crate::secret::{has_collector_section, template};
use crate::show::path_text;
use crate::{ConfigFile, ConfigFiles, Format, Problem, document, yaml};

/// The file in which a configuration sets variables and redirects secrets.
pub const VARIABLES_FILE: &str = "muster-variables.yaml";

/// The contents of `VARIABLES_FILE`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Values {
    /// The values of `${var:KEY}`. They take precedence over labels.
    pub variables: BTreeMap<String, String>,
    /// The secrets to use in place of others.
    pub secrets: BTreeMap<String, String>,
}

/// A setting or file that two parts set differently.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Conflict {
    /// The setting or the file.
    pub path: String,
    /// The index of the part that loses.
    pub loser: usize,
    /// The index of the part that wins.
    pub winner: usize,
}

/// The result of composing the parts into one configuration.
#[derive(Debug, Clone, Default)]
pub struct Composed {
    /// The composed files; `None` if the parts only set values.
    pub files: Option<ConfigFiles>,
    /// The values that the parts set.
    pub values: Values,
    /// Settings and files that a later part overrides.
    pub conflicts: Vec<Conflict>,
}

impl Values {
    /// The values that a configuration sets.
    pub fn of(files: &ConfigFiles) -> Result<Self, Problem> {
        let mut values = Self::default();
        let Some(file) = files.iter().find(|file| file.name == VARIABLES_FILE) else { return Ok(values) };
        let problem = |line, message: &str| Problem {
            file: file.name.clone(),
            line,
            column: line.min(1),
            severity: Severity::Error,
            message: message.to_owned(),
        };
        let root = yaml::parse(file.body.as_bytes()).map_err(|message| problem(0, &message))?;
        for section in root.iter().flat_map(|root| root.entries()) {
            let is_map = section.value.is_null_or_empty() || !section.value.entries().is_empty();
            let (target, is_secret) = match section.key.as_str() {
                "variables" if is_map => (&mut values.variables, false),
                "secrets" if is_map => (&mut values.secrets, true),
                _ => {
                    return Err(problem(
                        section.position.line,
                        "expected the maps `variables` and `secrets`",
                    ));
                }
            };
            for Entry { key, position, value } in section.value.entries() {
                let value = match value.text() {
                    Some(name) if is_secret && is_name(key) && is_name(name) => name,
                    _ if is_secret => {
                        return Err(problem(position.line, "expected two secret names: OLD: NEW"));
                    }
                    Some(text) if template::is_key(key) && !text.contains("${") => text,
                    _ => return Err(problem(position.line, "expected KEY: VALUE, without references")),
                };
                target.insert(key.clone(), value.to_owned());
            }
        }
        Ok(values)
    }
}

/// The files that reach agents; `None` if there are none.
pub fn delivered(files: &ConfigFiles) -> Option<ConfigFiles> {
    ConfigFiles::try_new(files.iter().filter(|file| file.name != VARIABLES_FILE).cloned()).ok()
}

/// Whether these files must be rendered before agents can get them.
pub fn needs_rendering(files: &ConfigFiles) -> bool {
    template::has_variables(files)
        || files.iter().any(|file| file.name == VARIABLES_FILE || extends_lists(file))
}

/// Whether a file adds to a pipeline's list instead of replacing it.
fn extends_lists(file: &ConfigFile) -> bool {
    let root = document::merge(file.body.contains(INHERITED).then(|| parse(file, 0)).flatten());
    let all = root.as_deref().and_then(pipelines).unwrap_or_default();
    all.iter().flat_map(|pipeline| pipeline.value.entries()).any(|list| inherits(&list.value))
}

/// Drops the markers of lists that no earlier part sets.
fn without_markers(root: &Arc<Node>) -> Arc<Node> {
    let mut result = root.clone();
    for pipeline in pipelines(root).unwrap_or_default() {
        for list in pipeline.value.entries().iter().filter(|list| inherits(&list.value)) {
            let items = list.value.items().iter().filter(|item| item.text() != Some(INHERITED)).cloned();
            let path = ["service", "pipelines", &pipeline.key, &list.key];
            result = yaml::set(Some(&result), &path, yaml::list(items));
        }
    }
    result
}

/// The parts to merge for checking a draft on an agent that has these named parts. The draft replaces the part of its
/// name. Without one it is another layer, unless it is complete or takes over a pipeline of the first part.
pub fn with_draft<'a>(
    parts: &[(&str, &'a ConfigFiles)],
    name: Option<&str>,
    draft: &'a ConfigFiles,
) -> Vec<&'a ConfigFiles> {
    if parts.iter().any(|(part, _)| Some(*part) == name) {
        return parts.iter().map(|(part, files)| if Some(*part) == name { draft } else { *files }).collect();
    }
    let own = Outline::of(draft, []);
    let base = parts.first().map(|(_, files)| Outline::of(files, [])).unwrap_or_default();
    let takes_over = own.pipelines.iter().any(|(name, pipeline)| {
        base.pipelines.contains_key(name) && !pipeline.receivers.is_empty() && !pipeline.exporters.is_empty()
    });
    let is_complete = own.has_pipelines() && own.missing.is_empty();
    let is_layer = draft.iter().any(extends_lists)
        || delivered(draft).is_none()
        || (own.is_collector() && !is_complete && !takes_over);
    parts.iter().filter(|_| is_layer).map(|(_, files)| *files).chain([draft]).collect()
}

/// The supervisor parses every file as YAML, whatever its content type.
pub(crate) fn parse(file: &ConfigFile, part: usize) -> Option<Arc<Node>> {
    let format = if file.format() == Format::Json { Format::Json } else { Format::Yaml };
    document::read(format, &file.body, u16::try_from(part).ok()?, &mut Default::default()).ok()?.root
}

/// Composes the parts, given lowest priority first. The error is meant for operators.
pub fn compose(parts: &[&ConfigFiles]) -> Result<Composed, String> {
    let mut composed = Composed::default();
    let (mut variables, mut secrets, mut all) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
    for (part, files) in parts.iter().enumerate() {
        let values = Values::of(files).map_err(|problem| format!("{}: {}", problem.file, problem.message))?;
        for (key, value) in values.variables {
            set(&mut variables, ("variables.", key), (part, value), &mut composed.conflicts);
        }
        for (key, value) in values.secrets {
            set(&mut secrets, ("secrets.", key), (part, value), &mut composed.conflicts);
        }
        let files = files.in_merge_order().filter(|file| file.name != VARIABLES_FILE);
        all.extend(files.map(|file| (part, file, parse(file, part))));
    }
    let is_collector = all.iter().any(|(.., root)| root.as_deref().is_some_and(has_collector_section));
    let (mut merged, mut others): (Vec<_>, Vec<_>) = all.into_iter().partition(|(.., root)| {
        let is_empty_map = |root: &Node| matches!(&root.value, Value::Map(entries) if entries.is_empty());
        is_collector && root.as_deref().is_some_and(|root| has_sections(root) || is_empty_map(root))
    });
    let is_one_part = merged.first().map(|(part, ..)| part) == merged.last().map(|(part, ..)| part);
    if is_one_part && !merged.iter().any(|(_, file, _)| extends_lists(file)) {
        others.append(&mut merged);
        others.sort_by_key(|(part, ..)| *part);
    }
    let mut files = BTreeMap::new();
    for (part, file, _) in others {
        set(&mut files, ("", file.name.clone()), (part, file.clone()), &mut composed.conflicts);
    }
    if let Some((part, first, _)) = merged.first() {
        let roots = merged.iter().filter_map(|(.., root)| root.clone());
        let root = merge_roots(roots, &mut composed.conflicts);
        let body = root.map(|root| yaml::print(&without_markers(&root))).transpose()?;
        let name = if first.format() == Format::Json { "collector.yaml" } else { &first.name };
        let file = ConfigFile::new(name, Some("text/yaml".to_owned()), body.unwrap_or_default());
        set(&mut files, ("", name.to_owned()), (*part, file), &mut composed.conflicts);
    }
    let files = (!files.is_empty()).then(|| ConfigFiles::try_new(files.into_values().map(|(_, file)| file)));
    composed.files = files.transpose().map_err(|error| format!("with its layers, {error}"))?;
    composed.values.variables.extend(variables.into_iter().map(|(key, (_, value))| (key, value)));
    composed.values.secrets.extend(secrets.into_iter().map(|(key, (_, value))| (key, value)));
    Ok(composed)
}

fn set<T: PartialEq>(
    all: &mut BTreeMap<String, (usize, T)>,
    (prefix, key): (&str, String),
    new: (usize, T),
    conflicts: &mut Vec<Conflict>,
) {
    if let Some((loser, _)) = all.get(&key).filter(|(_, old)| *old != new.1) {
        conflicts.push(Conflict { path: format!("{prefix}{key}"), loser: *loser, winner: new.0 });
    }
    all.insert(key, new);
}

fn merge_roots(roots: impl Iterator<Item = Arc<Node>>, conflicts: &mut Vec<Conflict>) -> Option<Arc<Node>> {
    roots.filter_map(|root| document::merge([root])).reduce(|earlier, later| {
        let later = without_null_keys(&later, &earlier);
        let (root, overwrites) = merge([earlier.clone(), later]);
        for overwrite in overwrites.into_iter().filter(|it| it.loser.file != it.winner.file) {
            let (loser, winner) = (overwrite.loser.file.into(), overwrite.winner.file.into());
            conflicts.push(Conflict { path: overwrite.path, loser, winner });
        }
        root.unwrap_or(earlier)
    })
}

/// Drops null keys that `earlier` also has. A bare `processors:` must not remove another team's processors.
fn without_null_keys(later: &Arc<Node>, earlier: &Node) -> Arc<Node> {
    let Value::Map(entries) = &later.value else { return later.clone() };
    let kept = entries.iter().filter_map(|entry| match (earlier.get(&entry.key), &entry.value.value) {
        (Some(_), Value::Scalar(scalar)) if scalar.resolve() == ResolvedScalar::Null => None,
        (Some(old), _) => Some(Entry { value: without_null_keys(&entry.value, old), ..entry.clone() }),
        (None, _) => Some(entry.clone()),
    });
    Arc::new(Node::new(later.position, Value::Map(kept.collect())))
}

/// What a configuration contributes: its Collector components and pipelines, its values, and its other files.
pub fn provides(files: &ConfigFiles) -> Vec<String> {
    let mut paths = Vec::new();
    for file in files {
        let root = document::merge(parse(file, 0));
        let Some(root) = root.filter(|root| has_sections(root) || file.name == VARIABLES_FILE) else {
            paths.push(file.name.clone());
            continue;
        };
        for section in root.entries() {
            for entry in section.value.entries() {
                match [section.key.as_str(), entry.key.as_str()] {
                    ["service", "pipelines"] => paths.extend(
                        entry
                            .value
                            .entries()
                            .iter()
                            .map(|one| path_text(&["service", "pipelines", &one.key])),
                    ),
                    path => paths.push(path_text(&path)),
                }
            }
        }
    }
    paths
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(all: &[(&str, &str)]) -> ConfigFiles {
        ConfigFiles::try_new(all.iter().map(|(name, body)| ConfigFile::new(*name, None, *body))).unwrap()
    }

    fn conflicts(composed: &Composed) -> Vec<(&str, usize, usize)> {
        composed.conflicts.iter().map(|it| (it.path.as_str(), it.loser, it.winner)).collect()
    }

    #[test]
    fn collector_files_merge_in_layer_order_whatever_their_names() {
        let base =
            files(&[("", "processors: {batch: {timeout: 1s}}\nservice: {extensions: [a]}"), ("ca.pem", "x")]);
        let team = files(&[("a.yaml", "processors:\nreceivers: {otlp: }\nservice: {extensions: [b]}")]);
        let tuning = files(&[("a.yaml", "processors::batch::timeout: 5s"), ("ca.pem", "y")]);
        let composed = compose(&[&base, &team, &tuning]).unwrap();
        assert_eq!(conflicts(&composed), [("ca.pem", 0, 2), ("processors.batch.timeout", 0, 2)]);
        let merged = "processors:\n  batch:\n    timeout: \"5s\"\nreceivers:\n  otlp: null\n\
                      service:\n  extensions:\n    - a\n    - b\n";
        assert_eq!(composed.files, Some(files(&[("", merged), ("ca.pem", "y")])));
    }

    #[test]
    fn a_layer_extends_a_list_where_its_marker_stands() {
        let base = files(&[("", "service::pipelines::logs: {processors: [batch], exporters: a}")]);
        let lists = "{receivers: [..., r], processors: [filter, ...], exporters: [..., a, b]}";
        let layer = files(&[("", &format!("service::pipelines::logs: {lists}"))]);
        let merged = |parts: &[&ConfigFiles]| {
            let composed = compose(parts).unwrap();
            assert_eq!(conflicts(&composed), []);
            composed.files.unwrap().as_slice()[0].body.split_whitespace().skip(3).collect::<String>()
        };
        assert_eq!(merged(&[&base, &layer]), "exporters:-a-bprocessors:-filter-batchreceivers:-r");
        assert_eq!(merged(&[&layer]), "exporters:-a-bprocessors:-filterreceivers:-r");
        assert!(needs_rendering(&layer) && !needs_rendering(&files(&[("", "# ...\nservice: {}")])));
    }

    #[test]
    fn a_draft_is_checked_with_the_parts_that_it_would_join() {
        let config = |pipeline: &str, defined: &str| {
            let lists = "{receivers: [otlp], exporters: [debug]}";
            files(&[(
                "",
                &format!("receivers: {{otlp: }}\n{defined}\nservice::pipelines::{pipeline}: {lists}"),
            )])
        };
        let (base, layer) = (config("logs", "exporters: {debug: }"), config("logs/shop", ""));
        let (broken_base, complete) = (config("logs", ""), config("traces", "exporters: {debug: }"));
        let parts = [("base", &base)];
        assert_eq!(with_draft(&parts, Some("shop"), &layer), [&base, &layer]);
        assert_eq!(with_draft(&parts, None, &broken_base), [&broken_base]);
        assert_eq!(with_draft(&parts, None, &complete), [&complete]);
        assert_eq!(with_draft(&[parts[0], ("shop", &layer)], Some("base"), &complete), [&complete, &layer]);
    }

    #[test]
    fn files_that_need_no_merge_stay_as_written() {
        let base = [("c.yaml", "# kept\nexporters: {debug: }")];
        let values = files(&[(VARIABLES_FILE, "variables: {region: eu}\nsecrets: {key: key-2}")]);
        let composed = compose(&[&files(&base), &values]).unwrap();
        assert_eq!((composed.files, composed.values.secrets["key"].as_str()), (Some(files(&base)), "key-2"));
        let resources = [("a/one", "spec: {config: {receivers: {a: }}}"), ("b/two", "spec: {}")];
        let composed = compose(&[&files(&resources[..1]), &files(&resources[1..])]).unwrap();
        assert_eq!((composed.conflicts.len(), composed.files), (0, Some(files(&resources))));
    }

    #[test]
    fn a_malformed_variables_file_is_refused() {
        for body in ["region: eu", "variables: [a]", "variables: {a: [1]}", "variables: {a: '${secret:K}'}"] {
            assert_eq!(Values::of(&files(&[(VARIABLES_FILE, body)])).unwrap_err().line, 1, "{body}");
        }
    }
}
