//! What is wrong with Compose files, and the list where it is gathered.

use std::collections::{BTreeMap, HashSet};
use std::fmt;

use super::SourceFile;
use super::origin::Origin;
use super::walk::At;

pub use model::document::Severity;
use model::document::tree::Place;

/// More problems than these are not told.
const MAX_PROBLEMS: usize = 200;

/// The most warnings of each priority below [`Priority::Serious`].
const MAX_WARNINGS: usize = 100;
/// Only bounds the output for hostile files.
const MAX_SERIOUS: usize = 2000;

/// The order of warnings. Each priority has its own limit, so many of one never hide those of another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    /// It endangers the host, or drops part of what the service was told to do.
    Serious,
    /// Anything else.
    Normal,
    /// An unset variable, of which real projects have many.
    Low,
}

/// Something that is wrong or odd.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The name of the file; empty when it is about none.
    pub file: String,
    /// From 1; 0: it is about the whole file.
    pub line: u32,
    /// In characters from 1; 0: it is about the whole line.
    pub column: u32,
    /// Where in the tree, such as `services.web.ports[0]`; empty: the whole.
    pub path: String,
    /// How bad it is.
    pub severity: Severity,
    /// Where it ranks among the warnings.
    pub priority: Priority,
    /// What it is and what to do.
    pub text: String,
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

/// The list.
pub(super) struct Problems<'a> {
    /// By the file number of a [`Place`].
    files: Vec<Origin<'a>>,
    list: Vec<(Place, Problem)>,
    said: HashSet<(Place, String)>,
    /// The values that were written as `${PWD}…`.
    pub(super) from_pwd: HashSet<Place>,
    errors: usize,
    /// How many errors and how many warnings of each priority are listed.
    listed: BTreeMap<Option<Priority>, usize>,
    dropped: usize,
}

impl<'a> Problems<'a> {
    pub(super) fn new(files: &'a [SourceFile<'a>]) -> Self {
        let files = files.iter().map(|file| Origin { name: file.name.into(), ..Origin::default() }).collect();
        Self {
            files,
            list: Vec::new(),
            said: HashSet::new(),
            from_pwd: HashSet::new(),
            errors: 0,
            listed: BTreeMap::new(),
            dropped: 0,
        }
    }

    pub(super) fn error(&mut self, at: &At, text: impl Into<String>) {
        self.push(at.place, &at.path, None, text.into());
    }

    pub(super) fn warn(&mut self, at: &At, text: impl Into<String>) {
        self.push(at.place, &at.path, Some(Priority::Normal), text.into());
    }

    pub(super) fn error_at(&mut self, place: Place, path: &str, text: impl Into<String>) {
        self.push(place, path, None, text.into());
    }

    pub(super) fn warn_at(&mut self, place: Place, path: &str, text: impl Into<String>) {
        self.push(place, path, Some(Priority::Normal), text.into());
    }

    pub(super) fn warn_serious(&mut self, at: &At, text: impl Into<String>) {
        self.push(at.place, &at.path, Some(Priority::Serious), text.into());
    }

    pub(super) fn warn_unset(&mut self, place: Place, path: &str, name: &str) {
        self.push(
            place,
            path,
            Some(Priority::Low),
            format!("the variable {name} is not set and becomes empty"),
        );
    }

    /// Something about the files as a whole.
    pub(super) fn error_of_all(&mut self, text: impl Into<String>) {
        let problem = Problem {
            file: String::new(),
            line: 0,
            column: 0,
            path: String::new(),
            severity: Severity::Error,
            priority: Priority::Normal,
            text: text.into(),
        };
        self.errors += 1;
        self.list.push((Place::default(), problem));
    }

    pub(super) fn has_errors(&self) -> bool {
        self.errors > 0
    }

    /// Whether nothing more is told, so that nobody needs to think of good words.
    pub(super) fn is_full(&self) -> bool {
        self.listed.get(&None).is_some_and(|count| *count >= MAX_PROBLEMS)
    }

    /// Registers a file that `include` or `extends` names, and returns its number. `None` when there are too many.
    pub(super) fn add_file(&mut self, origin: Origin<'a>) -> Option<u16> {
        let number = u16::try_from(self.files.len()).ok().filter(|number| *number < super::MAX_LOADED)?;
        self.files.push(origin);
        Some(number)
    }

    pub(super) fn origin(&self, place: Place) -> Origin<'a> {
        self.files.get(usize::from(place.file)).cloned().unwrap_or_default()
    }

    pub(super) fn file_name(&self, place: Place) -> String {
        self.origin(place).name.into_owned()
    }

    /// `compose.yaml:3:5`
    pub(super) fn shown_place(&self, place: Place) -> String {
        format!("{}:{}:{}", self.file_name(place), place.line, place.column)
    }

    /// Adds a warning of this priority, or else an error.
    fn push(&mut self, place: Place, path: &str, warning: Option<Priority>, text: String) {
        self.errors += usize::from(warning.is_none());
        let (severity, limit) = match warning {
            None => (Severity::Error, MAX_PROBLEMS),
            Some(Priority::Serious) => (Severity::Warning, MAX_SERIOUS),
            Some(Priority::Normal | Priority::Low) => (Severity::Warning, MAX_WARNINGS),
        };
        let listed = self.listed.entry(warning).or_default();
        if *listed >= limit {
            self.dropped += 1;
            return;
        }
        // What an anchor or `extends` brings to many services is wrong once.
        if !self.said.insert((place, text.clone())) {
            return;
        }
        *listed += 1;
        let priority = warning.unwrap_or(Priority::Normal);
        let Place { line, column, .. } = place;
        let problem = Problem {
            file: self.file_name(place),
            line,
            column,
            path: path.to_owned(),
            severity,
            priority,
            text,
        };
        self.list.push((place, problem));
    }

    /// In the order of files and lines. Without errors, by priority first.
    pub(super) fn into_list(mut self) -> Vec<Problem> {
        self.list.sort_by_key(|(place, problem)| ((self.errors == 0).then_some(problem.priority), *place));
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
            });
        }
        list
    }
}
