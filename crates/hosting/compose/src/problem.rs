//! Diagnostics for Compose files, and their collector.

use std::collections::{BTreeMap, HashSet};
use std::fmt;

use super::SourceFile;
use super::origin::Origin;
use super::walk::Cursor;

pub use model::document::Severity;
use model::document::tree::Position;

/// Maximum number of errors reported.
const MAX_ERRORS: usize = 200;

/// Maximum number of warnings for each priority below `Priority::Serious`.
const MAX_WARNINGS: usize = 100;
/// Maximum number of serious warnings. Only bounds the output for hostile files.
const MAX_SERIOUS_WARNINGS: usize = 2000;

/// The order of warnings. Each priority has its own limit, so many of one never hide those of another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    /// Endangers the host, or drops part of the service's definition.
    Serious,
    /// Anything else.
    Normal,
    /// An unset variable, of which real projects have many.
    Low,
}

/// An error or warning.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The file name; empty if the problem concerns no single file.
    pub file: String,
    /// 1-based line; 0 for the whole file.
    pub line: u32,
    /// 1-based column in characters; 0 for the whole line.
    pub column: u32,
    /// Key path, such as `services.web.ports[0]`; empty for the root.
    pub path: String,
    pub severity: Severity,
    /// Sort order among warnings.
    pub priority: Priority,
    /// The message, with a suggested fix.
    pub text: String,
    /// The variable whose lack is the cause.
    pub unset_variable: Option<String>,
}

/// `compose.yaml:3:5: error: services.web.build: …`
impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { file, line, column, path, severity, text, .. } = self;
        if !file.is_empty() {
            write!(f, "{file}:")?;
        }
        if *line > 0 {
            write!(f, "{line}:{column}:")?;
        }
        if !file.is_empty() || *line > 0 {
            write!(f, " ")?;
        }
        write!(f, "{severity}: ")?;
        if !path.is_empty() {
            write!(f, "{path}: ")?;
        }
        f.write_str(text)
    }
}

/// Collects, deduplicates and limits problems.
pub(super) struct Problems<'a> {
    /// Indexed by the file number of a `Position`.
    files: Vec<Origin<'a>>,
    list: Vec<(Position, Problem)>,
    reported: HashSet<(Position, String)>,
    /// The values that were written as `${PWD}…`.
    pub(super) from_pwd: HashSet<Position>,
    errors: usize,
    /// Number of listed errors (`None`) and of listed warnings per priority.
    listed: BTreeMap<Option<Priority>, usize>,
    dropped: usize,
}

impl<'a> Problems<'a> {
    pub(super) fn new(files: &'a [SourceFile<'a>]) -> Self {
        let files = files.iter().map(|file| Origin { name: file.name.into(), ..Origin::default() }).collect();
        Self {
            files,
            list: Vec::new(),
            reported: HashSet::new(),
            from_pwd: HashSet::new(),
            errors: 0,
            listed: BTreeMap::new(),
            dropped: 0,
        }
    }

    pub(super) fn error(&mut self, cursor: &Cursor, text: impl Into<String>) {
        self.push(cursor.position, &cursor.path, None, text.into());
    }

    pub(super) fn warn(&mut self, cursor: &Cursor, text: impl Into<String>) {
        self.push(cursor.position, &cursor.path, Some(Priority::Normal), text.into());
    }

    pub(super) fn error_at(&mut self, position: Position, path: &str, text: impl Into<String>) {
        self.push(position, path, None, text.into());
    }

    pub(super) fn warn_at(&mut self, position: Position, path: &str, text: impl Into<String>) {
        self.push(position, path, Some(Priority::Normal), text.into());
    }

    pub(super) fn warn_serious(&mut self, cursor: &Cursor, text: impl Into<String>) {
        self.push(cursor.position, &cursor.path, Some(Priority::Serious), text.into());
    }

    pub(super) fn warn_unset(&mut self, position: Position, path: &str, name: &str) {
        let text = format!("the variable {name} is not set and becomes empty");
        self.push_unset(position, path, Some(Priority::Low), text, name);
    }

    /// Reports a variable that the files require.
    pub(super) fn error_unset(&mut self, position: Position, path: &str, text: String, name: &str) {
        self.push_unset(position, path, None, text, name);
    }

    fn push_unset(
        &mut self,
        position: Position,
        path: &str,
        warning: Option<Priority>,
        text: String,
        name: &str,
    ) {
        let index = self.list.len();
        self.push(position, path, warning, text);
        if let Some((_, problem)) = self.list.get_mut(index) {
            problem.unset_variable = Some(name.to_owned());
        }
    }

    /// Adds an error that concerns the project as a whole.
    pub(super) fn project_error(&mut self, text: impl Into<String>) {
        let problem = Problem {
            file: String::new(),
            line: 0,
            column: 0,
            path: String::new(),
            severity: Severity::Error,
            priority: Priority::Normal,
            text: text.into(),
            unset_variable: None,
        };
        self.errors += 1;
        self.list.push((Position::default(), problem));
    }

    pub(super) fn has_errors(&self) -> bool {
        self.errors > 0
    }

    /// Whether the error limit is reached, so that callers can skip building expensive messages.
    pub(super) fn is_full(&self) -> bool {
        self.listed.get(&None).is_some_and(|count| *count >= MAX_ERRORS)
    }

    /// Registers a file that `include` or `extends` names, and returns its number. `None` when there are too many.
    pub(super) fn add_file(&mut self, origin: Origin<'a>) -> Option<u16> {
        let number =
            u16::try_from(self.files.len()).ok().filter(|number| *number < super::MAX_LOADED_FILES)?;
        self.files.push(origin);
        Some(number)
    }

    pub(super) fn origin(&self, position: Position) -> Origin<'a> {
        self.files.get(usize::from(position.file)).cloned().unwrap_or_default()
    }

    pub(super) fn file_name(&self, position: Position) -> String {
        self.origin(position).name.into_owned()
    }

    /// Formats a position as `compose.yaml:3:5`.
    pub(super) fn format_position(&self, position: Position) -> String {
        format!("{}:{}:{}", self.file_name(position), position.line, position.column)
    }

    /// Adds a warning with the given priority, or an error if `warning` is `None`.
    fn push(&mut self, position: Position, path: &str, warning: Option<Priority>, text: String) {
        self.errors += usize::from(warning.is_none());
        let (severity, limit) = match warning {
            None => (Severity::Error, MAX_ERRORS),
            Some(Priority::Serious) => (Severity::Warning, MAX_SERIOUS_WARNINGS),
            Some(Priority::Normal | Priority::Low) => (Severity::Warning, MAX_WARNINGS),
        };
        let listed = self.listed.entry(warning).or_default();
        if *listed >= limit {
            self.dropped += 1;
            return;
        }
        // Report a value only once, even if an anchor or `extends` copies it into many services.
        if !self.reported.insert((position, text.clone())) {
            return;
        }
        *listed += 1;
        let priority = warning.unwrap_or(Priority::Normal);
        let Position { line, column, .. } = position;
        let problem = Problem {
            file: self.file_name(position),
            line,
            column,
            path: path.to_owned(),
            severity,
            priority,
            text,
            unset_variable: None,
        };
        self.list.push((position, problem));
    }

    /// Returns the problems in file and line order. If there are no errors, sorts by priority first.
    pub(super) fn into_list(mut self) -> Vec<Problem> {
        self.list
            .sort_by_key(|(position, problem)| ((self.errors == 0).then_some(problem.priority), *position));
        let mut list: Vec<Problem> = self.list.into_iter().map(|(_, problem)| problem).collect();
        if self.dropped > 0 {
            list.push(Problem {
                file: String::new(),
                line: 0,
                column: 0,
                path: String::new(),
                severity: if self.errors > 0 { Severity::Error } else { Severity::Warning },
                priority: Priority::Low,
                text: format!("{} more problems are not shown", self.dropped),
                unset_variable: None,
            });
        }
        list
    }
}
