//! Checks the files of a configuration before anybody gets them: syntax first, then, for a Collector's configuration,
//! whether its pipelines hold together. An error keeps it from being written; a warning is only said.

use model::document::tree::{Node, ParseError, Place, Value};
use model::document::yaml::Budget;

pub use model::document::Severity;

use super::bridge::resource;
use super::files::{ConfigFile, ConfigFiles, Format, InvalidFiles};
use super::merge::{Overwrite, merge};
use super::{collector, document};

pub(crate) mod typos;

/// More problems than these are not told.
pub const MAX_PROBLEMS: usize = 200;

/// Something that is wrong or odd.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The name of the file.
    pub file: String,
    /// From 1; 0: it is about the whole file.
    pub line: u32,
    /// In characters from 1; 0: it is about the whole line.
    pub column: u32,
    /// How bad it is.
    pub severity: Severity,
    /// What it is.
    pub message: String,
}

impl From<&InvalidFiles> for Problem {
    fn from(error: &InvalidFiles) -> Self {
        let file = error.file().unwrap_or_default().to_owned();
        Self { file, line: 0, column: 0, severity: Severity::Error, message: error.to_string() }
    }
}

/// What is wrong with these files, by file and line; at most [`MAX_PROBLEMS`]. Places in JSON are known for errors of
/// its syntax only.
pub fn check(files: &ConfigFiles) -> Vec<Problem> {
    let files: Vec<_> = files.in_merge_order().collect();
    let mut found: Vec<(Place, Severity, String)> = Vec::new();
    let (mut roots, mut remarks, mut budget) = (Vec::new(), Vec::new(), Budget::default());
    let warning = |(place, message)| (place, Severity::Warning, message);
    for (number, file) in files.iter().enumerate() {
        found.extend(typos::references(&files, number).into_iter().map(warning));
        match read(file, number, &mut budget) {
            Ok(document) => {
                if let Some(place) = document.second {
                    let message = "a second YAML document starts here; agents read only the first";
                    found.push((place, Severity::Warning, message.to_owned()));
                }
                if let Some((place, message)) = no_map(file, number, document.root.as_deref()) {
                    found.push((place, Severity::Warning, message.to_owned()));
                }
                match document.root {
                    // Each resource is a Collector of its own.
                    Some(root) if resource::is_resource(&root) => {
                        remarks.extend(resource::remarks(&file.name, &root))
                    }
                    _ if file.name == crate::layers::VARIABLES_FILE => {}
                    root => roots.extend(root),
                }
            }
            Err(ParseError { place, reason }) => {
                found.push((place, Severity::Error, syntax_hint(file, place).map_or(reason, str::to_owned)))
            }
        }
    }
    // What a broken file would have defined is not known, so nothing is said about what is missing.
    if !found.iter().any(|(_, severity, _)| *severity == Severity::Error) {
        let (root, overwrites) = merge(roots);
        // Other agents may read each file on its own.
        if root.as_deref().is_some_and(collector::has_sections) {
            found.extend(overwrites.iter().map(|it| (it.winner, Severity::Warning, overwritten(&files, it))));
        }
        match root {
            Some(root) if collector::is_collector(&root) => remarks.extend(collector::remarks(&root, false)),
            root => found.extend(root.iter().flat_map(|root| typos::sections(root)).map(warning)),
        }
    }
    for remark in remarks {
        let severity = if remark.is_error { Severity::Error } else { Severity::Warning };
        found.push((remark.place, severity, remark.message));
    }
    // Warnings must not push an error off the list.
    found.sort_by_key(|(place, severity, _)| (*severity == Severity::Warning, *place));
    found.truncate(MAX_PROBLEMS);
    found.sort_by_key(|(place, severity, _)| (*place, *severity == Severity::Warning));
    found.into_iter().map(|found| problem(&files, found)).collect()
}

/// The cause of a syntax error, for common mistakes that the parser's message does not name.
fn syntax_hint(file: &ConfigFile, place: Place) -> Option<&'static str> {
    let line = file.body.lines().nth(place.line.checked_sub(1)? as usize).unwrap_or_default().trim_start();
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

/// Names the winner and the merge order. It shows neither value: they may be secrets.
fn overwritten(files: &[&ConfigFile], Overwrite { path, loser, winner }: &Overwrite) -> String {
    fn name(file: &ConfigFile) -> &str {
        if file.name.is_empty() { "the unnamed file" } else { &file.name }
    }
    let at = |place: &Place| files.get(usize::from(place.file)).map_or("", |file| name(file));
    let order: Vec<_> =
        files.iter().filter(|file| file.format() != Format::Other).map(|file| name(file)).collect();
    format!(
        "{path} is also set in {}, and {} wins: files merge in name order ({}); rename them to change the order",
        at(loser),
        at(winner),
        order.join(", ")
    )
}

/// What to say of a structured file that holds no sections. Only a warning: other agents than Collectors may read it.
fn no_map(file: &ConfigFile, number: usize, root: Option<&Node>) -> Option<(Place, &'static str)> {
    let whole = Place { file: u16::try_from(number).unwrap_or(u16::MAX), line: 0, column: 0 };
    let (place, what) = match (file.format(), root) {
        (Format::Other, _) => return None,
        (_, None) => return Some((whole, "the file is empty")),
        (_, Some(root)) => (root.place, &root.value),
    };
    match what {
        Value::Map(_) => None,
        _ if root.is_some_and(Node::is_nothing) => Some((whole, "the file is empty")),
        Value::List(_) => {
            Some((place, "this is a list; a Collector reads a map with sections such as receivers"))
        }
        Value::Scalar(_) => {
            Some((place, "this is a single value; a Collector reads a map with sections such as receivers"))
        }
    }
}

fn read(file: &ConfigFile, number: usize, budget: &mut Budget) -> Result<document::Document, ParseError> {
    let is_untyped_resource = file.format() == Format::Other && resource::looks_like_one(file);
    let format = if is_untyped_resource { Format::Yaml } else { file.format() };
    document::read(format, &file.body, u16::try_from(number).unwrap_or(u16::MAX), budget)
}

fn problem(files: &[&ConfigFile], (place, severity, message): (Place, Severity, String)) -> Problem {
    let file = files.get(usize::from(place.file)).map(|file| file.name.clone()).unwrap_or_default();
    Problem { file, line: place.line, column: place.column, severity, message }
}

#[cfg(test)]
mod tests;
