//! Loads files into one tree: parses YAML, interpolates, resolves `include` and `extends`, and merges each document
//! over the previous ones.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use model::document::Severity;
use model::document::go_yaml;
use model::document::spaces::MisreadSpace;
use model::document::tree::{Entry, Node, ParseError, Position, Scalar, Value};
use model::document::yaml;
use model::document::yaml::{Budget, MAX_NODES, Yaml};

use super::interpolate::Interpolator;
use super::merge::{self, Tags};
use super::origin::Origin;
use super::problem::Problems;
use super::walk::{Cursor, quoted};
use super::{Fallback, Input, Lookup, MAX_EXPANDED, MAX_FILES, MAX_LOADED_FILES, MAX_TEXT, extends, include};

/// Maximum number of YAML documents per file.
const MAX_DOCUMENTS: usize = 32;

/// Loads the files of a project, within limits that all of them share.
pub(super) struct Loader<'a> {
    pub(super) env: &'a dyn Lookup,
    pub(super) tags: Tags,
    /// The paths of the files that are being included, outermost first.
    pub(super) including: Vec<String>,
    /// How many nodes `extends` has produced.
    pub(super) extended_nodes: usize,
    texts: &'a dyn Lookup,
    nodes: Budget,
    /// How many more bytes may be read or produced by interpolation.
    remaining_bytes: usize,
    /// Unset variables that were already reported.
    reported: BTreeSet<String>,
}

/// The variables that Compose itself defines.
pub(super) fn predefined(input: &Input<'_>) -> BTreeMap<String, String> {
    let name = input.project.map(str::to_owned).or_else(|| super::declared_name(input));
    name.map(|name| ("COMPOSE_PROJECT_NAME".to_owned(), name)).into_iter().collect()
}

/// Returns the last non-empty `name:`, ignoring other errors in the files.
pub(super) fn name(input: &Input<'_>) -> Option<String> {
    let (mut loader, mut problems) = (Loader::new(input.env, input.env_files), Problems::new(input.files));
    let documents = input.files.iter().filter_map(|file| loader.documents(file.text, 0, &mut problems));
    let names = documents.flatten().filter_map(|root| Some(root.get("name")?.text()?.to_owned()));
    names.rev().find(|name| !name.is_empty())
}

/// Merges all files into one tree. Returns `None` after reporting the errors.
pub(super) fn tree(input: &Input<'_>, problems: &mut Problems<'_>) -> Option<Cursor> {
    if input.files.is_empty() || input.files.len() > MAX_FILES {
        problems.project_error(format!("a project has 1 to {MAX_FILES} files"));
        return None;
    }
    let predefined = predefined(input);
    let env = Fallback(&predefined, input.env);
    let mut loader = Loader::new(&env, input.env_files);
    let mut root = merge::map(Position::default(), Vec::new());
    for (number, file) in (0..).zip(input.files) {
        for document in loader.documents(file.text, number, problems)? {
            root = loader.apply(&root, &document, problems)?;
        }
    }
    if problems.has_errors() {
        return None;
    }
    if root.weight() > MAX_NODES || root.size() > MAX_EXPANDED {
        problems.project_error("the files are too large after resolving anchors and extends");
        return None;
    }
    Some(Cursor::root(root))
}

impl<'a> Loader<'a> {
    fn new(env: &'a dyn Lookup, texts: &'a dyn Lookup) -> Self {
        Self {
            env,
            tags: Tags::default(),
            including: Vec::new(),
            extended_nodes: 0,
            texts,
            nodes: Budget::default(),
            remaining_bytes: MAX_EXPANDED,
            reported: BTreeSet::new(),
        }
    }

    /// Merges a document over `base`, with what it includes and extends.
    pub(super) fn apply(
        &mut self,
        base: &Arc<Node>,
        document: &Arc<Node>,
        problems: &mut Problems<'_>,
    ) -> Option<Arc<Node>> {
        let included = include::load(self, document, problems)?;
        let current = self.tags.overlay(&included, document, problems);
        let current = extends::resolve(self, &current, document, problems)?;
        Some(merge::merge_nodes(&self.tags.strip(base, document), &current, &mut Vec::new(), problems))
    }

    /// Returns the text of the file that `cursor` references, or an empty string if it is missing and not required.
    pub(super) fn text(
        &mut self,
        path: &str,
        is_required: bool,
        cursor: &Cursor,
        problems: &mut Problems<'_>,
    ) -> Option<String> {
        let Some(text) = self.texts.get(path).or_else(|| (!is_required).then(String::new)) else {
            problems.error(cursor, not_found(path));
            return None;
        };
        self.charge_budget(text.len(), cursor, problems).then_some(text)
    }

    /// Counts text against the limit, and returns whether it fits.
    pub(super) fn charge_budget(
        &mut self,
        bytes: usize,
        cursor: &Cursor,
        problems: &mut Problems<'_>,
    ) -> bool {
        self.remaining_bytes = self.remaining_bytes.saturating_sub(bytes);
        if self.remaining_bytes == 0 {
            problems.error(
                cursor,
                format!("the files exceed {} MiB in total; split the project", MAX_EXPANDED >> 20),
            );
        }
        self.remaining_bytes > 0
    }

    /// Returns the documents of the Compose file that `cursor` references.
    pub(super) fn open<'f>(
        &mut self,
        origin: Origin<'f>,
        cursor: &Cursor,
        problems: &mut Problems<'f>,
    ) -> Option<Vec<Arc<Node>>> {
        if cursor.node.text().is_some_and(|path| path.contains("://") || path.starts_with("git@")) {
            problems
                .error(cursor, "remote Compose files are not supported; download the file and use its path");
            return None;
        }
        let text = self.text(&origin.name, true, cursor, problems)?;
        let Some(number) = problems.add_file(origin) else {
            problems.error(
                cursor,
                format!("include and extends load more than {MAX_LOADED_FILES} files; split the project"),
            );
            return None;
        };
        self.documents(&text, number, problems)
    }

    /// Parses and interpolates the YAML documents in `text`.
    fn documents(&mut self, text: &str, file: u16, problems: &mut Problems<'_>) -> Option<Vec<Arc<Node>>> {
        let start = Position { file, line: 0, column: 0 };
        let Parsed { roots, tags, misread_spaces } = parse(text, file, &mut self.nodes)
            .map_err(|error| problems.error_at(error.position, "", error.reason))
            .ok()?;
        for space in misread_spaces {
            match space.severity {
                Severity::Warning => problems.warn_at(space.position, "", space.message),
                Severity::Error => {
                    problems.error_at(space.position, "", space.message);
                    return None;
                }
            }
        }
        let non_map = roots.iter().find(|root| !matches!(root.value, Value::Map(_)));
        if roots.is_empty() || non_map.is_some() {
            problems.error_at(
                non_map.map_or(start, |root| root.position),
                "",
                "must be a map with services:",
            );
            return None;
        }
        self.tags.add(tags, problems);
        let variables = problems.origin(start).variables;
        let env = Fallback(self.env, &*variables);
        let interpolator = Interpolator { env: &env, unset: BTreeSet::new(), budget: self.remaining_bytes };
        let mut pass = InterpolationPass {
            interpolator,
            reported: &mut self.reported,
            problems,
            cache: HashMap::new(),
            path: Vec::new(),
        };
        let documents = roots.iter().map(|root| pass.root(root)).collect();
        self.remaining_bytes = pass.interpolator.budget;
        Some(documents)
    }
}

/// The error for a text file that the caller does not have. The console matches its wording to ask for the file.
pub(super) fn not_found(path: &str) -> String {
    format!("the file {} was not given or does not exist; check the path", quoted(path))
}

/// The non-empty documents of a file, and what the parser noticed in them.
#[derive(Default)]
struct Parsed {
    roots: Vec<Arc<Node>>,
    tags: Vec<(Position, String)>,
    misread_spaces: Vec<MisreadSpace>,
}

fn parse(text: &str, file: u16, budget: &mut Budget) -> Result<Parsed, ParseError> {
    let position = Position { file, line: 0, column: 0 };
    if text.len() > MAX_TEXT {
        return Err(ParseError { position, reason: format!("the file exceeds {} MiB", MAX_TEXT >> 20) });
    }
    // YAML reads all three line endings as a line feed.
    let text = model::text::unix_lines(text);
    let (mut parsed, mut skipped) = (Parsed::default(), 0);
    for _ in 0..MAX_DOCUMENTS {
        // Earlier documents become blank lines, which keeps the line numbers.
        let lines = (0..).zip(text.split_inclusive('\n'));
        let rest: String = lines.map(|(index, line)| if index < skipped { "\n" } else { line }).collect();
        let (Yaml { root, second_document: second, tags, misread_spaces }, remaining) =
            go_yaml::parse(&rest, |text| {
                let mut remaining = budget.clone();
                Ok((yaml::parse(text, file, &mut remaining)?, remaining))
            })
            .map_err(|error| with_hint(&text, &error))?;
        *budget = remaining;
        parsed.roots.extend(root.filter(|root| !is_null(root)));
        parsed.tags.extend(tags);
        parsed.misread_spaces.extend(misread_spaces);
        match second {
            Some(second) => skipped = second.line.saturating_sub(1),
            None => return Ok(parsed),
        }
    }
    Err(ParseError {
        position,
        reason: format!("more than {MAX_DOCUMENTS} YAML documents; combine some of them"),
    })
}

/// Adds a hint to a syntax error whose cause is invisible in an editor.
fn with_hint(text: &str, error: &ParseError) -> ParseError {
    let nearby_lines =
        (1..=error.position.line).zip(text.lines()).filter(|(number, _)| number + 1 >= error.position.line);
    let hints = nearby_lines
        .filter(|(_, line)| line.trim_start_matches(' ').starts_with('\t'))
        .map(|(number, _)| format!("; indent line {number} with spaces"));
    ParseError {
        position: error.position,
        reason: format!("invalid YAML: {}{}", error.reason, hints.take(1).collect::<String>()),
    }
}

fn is_null(node: &Node) -> bool {
    matches!(node.value, Value::Scalar(_)) && node.is_null_or_empty()
}

/// Interpolates one file. Shared nodes stay shared, so that aliases cost nothing.
struct InterpolationPass<'a, 'f> {
    interpolator: Interpolator<'a>,
    reported: &'a mut BTreeSet<String>,
    problems: &'a mut Problems<'f>,
    cache: HashMap<*const Node, Arc<Node>>,
    path: Vec<String>,
}

impl InterpolationPass<'_, '_> {
    /// Top-level extensions only exist to be aliased, and each alias is followed where it is used.
    fn root(&mut self, root: &Node) -> Arc<Node> {
        let used_entries =
            root.entries().iter().filter(|entry| !entry.key.starts_with("x-") || entry.key == "x-muster");
        merge::map(root.position, used_entries.map(|entry| self.entry(entry)).collect())
    }

    fn entry(&mut self, entry: &Entry) -> Entry {
        self.path.push(entry.key.chars().take(64).collect());
        let value = self.node(&entry.value);
        self.path.pop();
        Entry { key: entry.key.clone(), position: entry.position, value }
    }

    fn node(&mut self, node: &Arc<Node>) -> Arc<Node> {
        if let Some(cached) = self.cache.get(&Arc::as_ptr(node)) {
            return Arc::clone(cached);
        }
        let interpolated = match &node.value {
            Value::Scalar(scalar) => self.scalar(node, scalar),
            Value::List(items) => {
                let items = items.iter().map(|item| self.node(item)).collect();
                Arc::new(Node::new(node.position, Value::List(items)))
            }
            Value::Map(entries) => {
                let entries = entries.iter().map(|entry| self.entry(entry)).collect();
                Arc::new(Node::new(node.position, Value::Map(entries)))
            }
        };
        self.cache.insert(Arc::as_ptr(node), Arc::clone(&interpolated));
        interpolated
    }

    fn scalar(&mut self, node: &Arc<Node>, scalar: &Scalar) -> Arc<Node> {
        if !scalar.text.contains('$') {
            return Arc::clone(node);
        }
        if ["$PWD", "${PWD"].iter().any(|start| scalar.text.starts_with(start)) {
            self.problems.from_pwd.insert(node.position);
        }
        let interpolator = &mut self.interpolator;
        let text = match interpolator.expand(&scalar.text) {
            Ok(text) => text,
            Err(reason) => {
                let path = self.path.join(".");
                match interpolator.unset.pop_first() {
                    Some(name) => self.problems.error_unset(node.position, &path, reason, &name),
                    None => self.problems.error_at(node.position, &path, reason),
                }
                String::new()
            }
        };
        for name in std::mem::take(&mut interpolator.unset) {
            if self.reported.insert(name.clone()) {
                self.problems.warn_unset(node.position, &self.path.join("."), &name);
            }
        }
        // An empty variable yields an empty string, not null.
        Arc::new(Node::new(node.position, Value::Scalar(Scalar { text, is_string: true })))
    }
}
