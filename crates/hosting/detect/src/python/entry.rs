//! Finds the object or the factory that a server imports, and the directory that its imports start from.

use super::facts::{ENTRY_FILES, Framework, Interface};
use super::{PORT, Project};
use crate::Command;
use crate::hints::{Source, Sources};
use crate::proposal::is_variable_name;
use crate::repo::{Repo, join, split};

pub(super) struct Entry {
    pub(super) file: String,
    pub(super) root: String,
    pub(super) module: String,
    name: String,
    is_factory: bool,
}

impl Entry {
    pub(super) fn find(project: &Project<'_>, framework: &Framework) -> Option<Self> {
        let mut sources: Vec<&Source> = project.sources.0.iter().collect();
        let configured = flask_app(project.repo);
        sources.sort_by_key(|source| {
            let usual = ENTRY_FILES.iter().position(|name| *name == split(&source.path).1);
            (
                Some(&source.path) != configured.as_ref(),
                source.path.matches('/').count(),
                usual.is_none(),
                usual,
            )
        });
        if framework.interface == Interface::Streamlit {
            let is_script = |source: &&Source| {
                source.text.contains("import streamlit") && !source.path.contains("pages/")
            };
            return sources
                .into_iter()
                .find(is_script)
                .map(|source| Self::new(project.repo, source, "", false));
        }
        Self::of_class(project, &sources, framework.name)
    }

    /// An object of the class in the first of these files that has one, or else a function that makes one.
    pub(super) fn of_class(project: &Project<'_>, sources: &[&Source], class: &str) -> Option<Self> {
        let factories = factories(&project.sources, class);
        let makes_app =
            |callee: &str| callee == class || factories.iter().any(|factory| factory.name == callee);
        for source in sources {
            if let Some((name, _)) = assigned_calls(&source.text).find(|(_, callee)| makes_app(callee)) {
                return Some(Self::new(project.repo, source, name, false));
            }
        }
        let factory = factories.iter().find(|factory| !factory.needs_arguments)?;
        Some(Self::new(project.repo, factory.source, factory.name, true))
    }

    fn new(repo: &Repo<'_>, source: &Source, name: &str, is_factory: bool) -> Self {
        let root = import_root(repo, source);
        let module = module_name(&root, &source.path);
        Self { file: source.path.clone(), root, module, name: name.to_owned(), is_factory }
    }

    /// As gunicorn and Flask name it.
    pub(super) fn target(&self) -> String {
        format!("{}:{}{}", self.module, self.name, if self.is_factory { "()" } else { "" })
    }

    pub(super) fn command(&self, interface: Interface) -> Command {
        match interface {
            Interface::Wsgi => gunicorn(&self.target()),
            Interface::Asgi => {
                let mut command = uvicorn(&format!("{}:{}", self.module, self.name));
                command.0.extend(self.is_factory.then(|| "--factory".to_owned()));
                command
            }
            Interface::Streamlit => {
                let port = format!("--server.port={PORT}");
                let options = [&port, "--server.headless=true", "--server.fileWatcherType=none"];
                Command::new(["streamlit", "run", &self.file].into_iter().chain(options))
            }
        }
    }
}

/// Threads keep one slow request from blocking the rest. Without keep-alive, no idle connection delays a stop.
pub(super) fn gunicorn(target: &str) -> Command {
    Command::new([
        "gunicorn",
        target,
        "--bind",
        &format!("0.0.0.0:{PORT}"),
        "--threads",
        "8",
        "--keep-alive",
        "0",
    ])
}

pub(super) fn uvicorn(target: &str) -> Command {
    Command::new(["uvicorn", target, "--host", "0.0.0.0", "--port", &PORT.to_string()])
}

/// The file that `.flaskenv` names.
fn flask_app(repo: &Repo<'_>) -> Option<String> {
    let text = repo.source(".flaskenv")?;
    let value =
        text.lines().find_map(|line| line.trim_start_matches("export ").strip_prefix("FLASK_APP="))?;
    let module = value.trim().trim_matches(['"', '\'']).split(':').next()?.trim_end_matches(".py");
    Some(format!("{}.py", module.replace('.', "/")))
}

struct Factory<'a> {
    source: &'a Source,
    name: &'a str,
    needs_arguments: bool,
}

/// The top-level functions that call the class.
fn factories<'a>(sources: &'a Sources, class: &str) -> Vec<Factory<'a>> {
    let calls = [format!(" {class}("), format!(".{class}(")];
    let mut found = Vec::new();
    for source in &sources.0 {
        let mut function = None;
        for line in source.text.lines() {
            if line.starts_with(char::is_alphabetic) {
                function = line.strip_prefix("def ").and_then(|rest| rest.split_once('('));
            } else if calls.iter().any(|call| line.contains(call))
                && let Some((name, rest)) = function.take()
            {
                let first = rest.split([',', ')']).next().unwrap_or_default().trim();
                let needs_arguments = !first.is_empty() && !first.contains(['=', '*']);
                found.push(Factory { source, name, needs_arguments });
            }
        }
    }
    found
}

/// The top-level statements like `name = callee(` and `name: Type = module.callee(`.
fn assigned_calls(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.lines().filter_map(|line| {
        let (target, value) = line.split_once('=')?;
        let name = target.split(':').next()?.trim_end();
        let callee = value.split_once('(')?.0.rsplit(['.', '=']).next()?.trim();
        is_variable_name(name).then_some((name, callee))
    })
}

/// The outermost directory in which one of the file's own imports exists, or else the one above its packages.
fn import_root(repo: &Repo<'_>, source: &Source) -> String {
    let directory = split(&source.path).0;
    let imported = source.text.lines().filter_map(|line| {
        let line = line.trim_start();
        line.strip_prefix("from ").or_else(|| line.strip_prefix("import "))?.split([' ', '.', ',']).next()
    });
    let imported: Vec<&str> = imported.collect();
    let is_relative = imported.contains(&"") || source.path.ends_with("__init__.py");
    let mut ancestors: Vec<&str> = vec![""];
    ancestors.extend(directory.match_indices('/').map(|(index, _)| &directory[..index]));
    ancestors.extend((!is_relative).then_some(directory));
    let is_module = |path: String| {
        repo.has(&format!("{path}.py"))
            || repo.has(&format!("{path}/__init__.py"))
            || source.path.starts_with(&format!("{path}/"))
    };
    let resolves = |root: &&str| {
        imported.iter().filter(|name| !name.is_empty()).filter_map(|name| join(root, name)).any(is_module)
    };
    if let Some(root) = ancestors.into_iter().find(resolves) {
        return root.to_owned();
    }
    let mut root = if is_relative { split(directory).0 } else { directory };
    while !root.is_empty() && repo.has(&format!("{root}/__init__.py")) {
        root = split(root).0;
    }
    root.to_owned()
}

pub(super) fn module_name(root: &str, file: &str) -> String {
    let relative = file.strip_prefix(root).unwrap_or(file).trim_start_matches('/');
    relative.trim_end_matches(".py").trim_end_matches("/__init__").replace('/', ".")
}
