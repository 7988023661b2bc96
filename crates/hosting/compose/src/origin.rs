//! The file that a value was written in. Relative paths and passed-through variables are resolved against it, so
//! `include` and `extends` move values between files without rewriting them.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::rc::Rc;

/// A Compose file that has been loaded.
#[derive(Debug, Clone, Default)]
pub(super) struct Origin<'a> {
    /// The name shown in diagnostics.
    pub(super) name: Cow<'a, str>,
    /// Base directory for relative paths, relative to the project directory. Empty for the project directory itself.
    pub(super) directory: String,
    /// Variables from the env files of the `include` entries that lead to it.
    pub(super) variables: Rc<BTreeMap<String, String>>,
}

impl Origin<'_> {
    /// Rebases a path written in this file onto the project directory.
    pub(super) fn resolve(&self, path: &str) -> String {
        if self.directory.is_empty() || path.starts_with(['/', '~']) {
            return path.to_owned();
        }
        clean(&format!("{}/{path}", self.directory))
    }
}

/// The directory that contains a file.
pub(super) fn parent(path: &str) -> String {
    clean(&format!("{path}/.."))
}

/// The shortest lexically equivalent path. `..` remains only at the start of a relative one.
pub(super) fn clean(path: &str) -> String {
    let is_absolute = path.starts_with('/');
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." if is_absolute || parts.last().is_some_and(|last| *last != "..") => drop(parts.pop()),
            _ => parts.push(part),
        }
    }
    match parts.join("/") {
        joined if is_absolute => format!("/{joined}"),
        joined if joined.is_empty() => ".".to_owned(),
        joined => joined,
    }
}

/// Makes an absolute path relative to the directory of `file`, which is absolute or relative to `pwd`.
pub(super) fn relative(path: &str, pwd: &str, file: &str) -> String {
    let base = if file.starts_with('/') { parent(file) } else { parent(&format!("{pwd}/{file}")) };
    let [base, path] =
        [base.as_str(), path].map(|path| path.split('/').filter(|part| !part.is_empty()).collect::<Vec<_>>());
    let common = base.iter().zip(&path).take_while(|(a, b)| a == b).count();
    format!("./{}{}", "../".repeat(base.len() - common), path[common..].join("/"))
}
