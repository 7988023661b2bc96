//! Keeps the files that an app writes: SQLite databases, uploads and data directories.

use super::{Line, Sources, literals, written};
use crate::databases::{DATA, is_sqlite_file};
use crate::dockerfile::APP;
use crate::plan::Plan;
use crate::repo::{Repo, join, split};
use crate::{Command, Reason};

const SQLITE_SCHEMES: &[&str] = &["sqlite://", "sqlite:", "file:"];
const DATA_SETTINGS: &[&str] = &["data_dir", "datadir", "data-dir"];
const UPLOAD_SETTINGS: &[&str] = &["upload_folder", "upload_dir", "uploaddir", "uploads_dir", "upload_path"];
const DIRECTORY_WORDS: &[&str] = &["dir", "folder", "path"];

/// The SQLite files that literals name, relative to the working directory.
pub(crate) fn sqlite_files(sources: &Sources) -> Vec<(String, Line<'_>)> {
    let mut files: Vec<(String, Line<'_>)> = Vec::new();
    for line in sources.lines() {
        for path in literals(line.text).into_iter().filter_map(sqlite_file) {
            if !files.iter().any(|(known, _)| *known == path) {
                files.push((path, line));
            }
        }
    }
    files
}

fn sqlite_file(literal: &str) -> Option<String> {
    let address = literal.split('?').next()?;
    // SQLAlchemy's URLs have three slashes before a relative path.
    let path = match address.split_once(":///") {
        Some((_, path)) => path,
        None => SQLITE_SCHEMES.iter().find_map(|scheme| address.strip_prefix(scheme)).unwrap_or(address),
    };
    plain_path(path).filter(|path| is_sqlite_file(path))
}

pub(super) fn plain_path(text: &str) -> Option<String> {
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
    join("", text).filter(|path| is_plain && !path.is_empty())
}

/// Puts a file on a volume.
pub(crate) fn keep_file(repo: &Repo<'_>, plan: &mut Plan, path: &str, reason: Reason) {
    let (directory, _) = split(path);
    if !directory.is_empty() && !has_files(repo, directory) {
        plan.app.add_volume(&format!("{APP}/{directory}"), reason);
        return;
    }
    // A new volume starts with the repository's file.
    if repo.has(path) {
        let script = "mkdir -p \"${2%/*}\" && mv \"$1\" \"$2\"";
        let words = ["sh", "-c", script, "sh", &format!("{APP}/{path}"), &data_path(path)];
        plan.dockerfile.run(&Command::new(words));
    }
    // SQLite follows the link, and keeps its journal beside the target.
    plan.dockerfile.run(&Command::new(["ln", "-sf", &data_path(path), &format!("{APP}/{path}")]));
    plan.app.add_volume(DATA, reason);
}

fn data_path(path: &str) -> String {
    format!("{DATA}/{}", path.replace('/', "-"))
}

/// Adds volumes for the directories and the plain files that the code names for uploads or for its data.
pub(crate) fn keep_written(repo: &Repo<'_>, plan: &mut Plan, sources: &Sources) {
    for line in sources.lines() {
        let Some(directory) = written_directory(line) else { continue };
        let is_for_uploads = directory.contains("upload") || line.has_any(UPLOAD_SETTINGS);
        let has_code = sources.0.iter().any(|source| source.path.starts_with(&format!("{directory}/")));
        // A volume would hide later commits' changes to what the repository has there.
        if has_code || directory == "static" {
            continue;
        }
        let path = format!("{APP}/{directory}");
        if is_for_uploads {
            plan.app.add_uploads(&path, line.reason(repo));
        } else if !has_files(repo, &directory) {
            plan.app.add_volume(&path, line.reason(repo));
        }
    }
    for source in &sources.0 {
        for path in written::files(&source.text) {
            keep_file(repo, plan, &path, Reason::file(repo.path(&source.path)));
        }
    }
}

fn written_directory(line: Line<'_>) -> Option<String> {
    let is_setting = line.has_any(DATA_SETTINGS) || line.has_any(UPLOAD_SETTINGS);
    let is_key = |literal: &str| {
        literal.contains(char::is_uppercase)
            || DATA_SETTINGS.iter().chain(UPLOAD_SETTINGS).any(|setting| literal.contains(setting))
    };
    let mut parts = literals(line.text);
    parts.retain(|literal| !is_key(literal));
    let path = plain_path(&parts.join("/"))?;
    let name = split(&path).1;
    let is_directory = is_setting || (name == "uploads" && line.has_any(DIRECTORY_WORDS));
    // In `data_dir.join("x")`, the literal is something inside the directory.
    let is_inside = line.has_any(&["data_dir.join", "data_dir /", "data_dir,", "datadir,"]);
    (is_directory && !name.contains('.') && !is_inside).then_some(path)
}

fn has_files(repo: &Repo<'_>, directory: &str) -> bool {
    repo.list(directory).iter().any(|entry| !entry.name.starts_with('.'))
}
