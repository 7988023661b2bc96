//! Validates a configuration's files before they are delivered: syntax first, then pipeline consistency for a Collector
//! configuration. Errors block saving. Warnings do not.

use model::document::tree::{Node, ParseError, Position, Value};
use model::document::yaml::Budget;

pub use model::document::Severity;

use super::bridge::resource;
use super::files::{ConfigFile, ConfigFiles, Format, InvalidFiles};
use super::merge::{Overwrite, merge};
use super::{collector, document};

mod file;
pub(crate) mod typos;

/// Maximum number of problems reported.
pub const MAX_PROBLEMS: usize = 200;

/// A validation error or warning.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    pub file: String,
    /// 1-based line, or 0 for the whole file.
    pub line: u32,
    /// 1-based column in characters, or 0 for the whole line.
    pub column: u32,
    pub severity: Severity,
    pub message: String,
}

impl From<&InvalidFiles> for Problem {
    fn from(error: &InvalidFiles) -> Self {
        let file = error.file().unwrap_or_default().to_owned();
        Self { file, line: 0, column: 0, severity: Severity::Error, message: error.to_string() }
    }
}

/// Returns up to `MAX_PROBLEMS` problems, sorted by file and line. In JSON, only syntax errors have a position.
pub fn check(files: &ConfigFiles) -> Vec<Problem> {
    let files: Vec<_> = files.in_merge_order().collect();
    let mut found: Vec<(Position, Severity, String)> = Vec::new();
    let (mut roots, mut diagnostics, mut budget) = (Vec::new(), Vec::new(), Budget::default());
    let warning = |(position, message)| (position, Severity::Warning, message);
    for (file_index, file) in files.iter().enumerate() {
        found.extend(typos::reference_warnings(&files, file_index).into_iter().map(warning));
        match read(file, file_index, &mut budget) {
            Ok(document) => {
                found.extend(file::problems(file, file_index, &document));
                if let Some(position) = document.second_document {
                    let message = "a second YAML document starts here; agents read only the first";
                    found.push((position, Severity::Warning, message.to_owned()));
                }
                if let Some((position, message)) = non_map_warning(file, file_index, document.root.as_deref())
                {
                    found.push((position, Severity::Warning, message.to_owned()));
                }
                match document.root {
                    // Each resource is a Collector of its own.
                    Some(root) if resource::is_resource(&root) => {
                        diagnostics.extend(resource::diagnostics(&file.name, &root))
                    }
                    _ if file.name == crate::layers::VARIABLES_FILE => {}
                    root => roots.extend(root),
                }
            }
            Err(ParseError { position, reason }) => found.push((
                position,
                Severity::Error,
                syntax_hint(file, position).map_or(reason, str::to_owned),
            )),
        }
    }
    // A broken file's definitions are unknown, so skip the checks for missing components.
    if !found.iter().any(|(_, severity, _)| *severity == Severity::Error) {
        let (root, overwrites) = merge(roots);
        // Other agents may read each file on its own.
        if root.as_deref().is_some_and(collector::has_sections) {
            found.extend(
                overwrites.iter().map(|it| (it.winner, Severity::Warning, overwrite_message(&files, it))),
            );
        }
        match root {
            Some(root) if collector::is_collector(&root) => {
                diagnostics.extend(collector::diagnostics(&root, false))
            }
            Some(root) => {
                found.extend(typos::misspelt_sections(&root).into_iter().map(warning));
                found.extend(typos::misplaced_pipelines(&root).map(warning));
            }
            None => {}
        }
    }
    for diagnostic in diagnostics {
        let severity = if diagnostic.is_error { Severity::Error } else { Severity::Warning };
        found.push((diagnostic.position, severity, diagnostic.message));
    }
    // Warnings must not push an error off the list.
    found.sort_by_key(|(position, severity, _)| (*severity == Severity::Warning, *position));
    found.truncate(MAX_PROBLEMS);
    found.sort_by_key(|(position, severity, _)| (*position, *severity == Severity::Warning));
    found.into_iter().map(|found| problem(&files, found)).collect()
}

/// The cause of a syntax error, for common mistakes that the parser's message does not name.
fn syntax_hint(file: &ConfigFile, position: Position) -> Option<&'static str> {
    let line = file.body.lines().nth(position.line.checked_sub(1)? as usize).unwrap_or_default().trim_start();
    match file.format() {
        _ if line.starts_with("```") => Some("this line is a Markdown code fence; remove it"),
        Format::Json if line.starts_with(['/', '#']) => Some("JSON does not allow comments; remove this one"),
        Format::Json if line.starts_with('\u{feff}') => {
            Some("JSON does not allow a byte order mark; remove it")
        }
        Format::Json if file.body.trim().is_empty() => Some("the file is empty; write {} for no settings"),
        _ => None,
    }
}

/// Describes an overwritten value: the winning file and the merge order. It shows neither value, because they may be
/// secrets.
fn overwrite_message(files: &[&ConfigFile], Overwrite { path, loser, winner }: &Overwrite) -> String {
    fn name(file: &ConfigFile) -> &str {
        if file.name.is_empty() { "the unnamed file" } else { &file.name }
    }
    let at = |position: &Position| files.get(usize::from(position.file)).map_or("", |file| name(file));
    let order: Vec<_> =
        files.iter().filter(|file| file.format() != Format::Other).map(|file| name(file)).collect();
    format!(
        "{path} is also set in {}, and {} wins: files merge in name order ({}); rename them to change the order",
        at(loser),
        at(winner),
        order.join(", ")
    )
}

/// Returns a warning for a structured file that is not a map. It is not an error, since agents other than Collectors
/// may read it.
fn non_map_warning(
    file: &ConfigFile,
    file_index: usize,
    root: Option<&Node>,
) -> Option<(Position, &'static str)> {
    let whole_file = Position { file: u16::try_from(file_index).unwrap_or(u16::MAX), line: 0, column: 0 };
    let (position, value) = match (file.format(), root) {
        (Format::Other, _) => return None,
        (_, None) => return Some((whole_file, "the file is empty")),
        (_, Some(root)) => (root.position, &root.value),
    };
    match value {
        Value::Map(_) => None,
        _ if root.is_some_and(Node::is_null_or_empty) => Some((whole_file, "the file is empty")),
        Value::List(_) => {
            Some((position, "this is a list; a Collector reads a map with sections such as receivers"))
        }
        Value::Scalar(_) => Some((
            position,
            "this is a single value; a Collector reads a map with sections such as receivers",
        )),
    }
}

fn read(file: &ConfigFile, file_index: usize, budget: &mut Budget) -> Result<document::Document, ParseError> {
    let is_untyped_resource = file.format() == Format::Other && resource::looks_like_resource(file);
    let format = if is_untyped_resource { Format::Yaml } else { file.format() };
    document::read(format, &file.body, u16::try_from(file_index).unwrap_or(u16::MAX), budget)
}

fn problem(files: &[&ConfigFile], (position, severity, message): (Position, Severity, String)) -> Problem {
    let file = files.get(usize::from(position.file)).map(|file| file.name.clone()).unwrap_or_default();
    Problem { file, line: position.line, column: position.column, severity, message }
}

#[cfg(test)]
mod tests;
