//! Reads a repository and proposes the whole app: a Dockerfile, its processes, databases, volumes and variables, with a
//! reason for each guess. It runs none of the repository's code, and reads only through a [`Tree`].
//!
//! The first stack that recognises the files returns a `Plan`. `plan::finish` adds what any repository can declare
//! (a Procfile, `app.json`, an example of `.env`), and ends the Dockerfile.

mod app_json;
mod command;
mod databases;
mod dockerfile;
mod env_example;
mod go;
mod hints;
mod js_app;
mod js_config;
mod js_frameworks;
mod next;
mod node;
mod options;
mod plan;
mod procfile;
mod proposal;
mod python;
mod repo;
mod rust;
mod site;
mod spring;
mod static_site;
mod stop;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod tree;
mod unsupported;
mod variables;
mod version;

pub use command::Command;
pub use databases::SqliteAddress;
pub use dockerfile::{USER, VARIABLES_SECRET};
pub use options::{Choices, Options, Stack};
pub use proposal::{
    App, Database, DatabaseValue, Engine, Process, Proposal, Reason, Value, Variable, Volume,
};
pub use stop::Stop;
pub use tree::{Entry, MAX_FILE_BYTES, MAX_LISTINGS, MAX_READS, MemoryTree, Tree};

use plan::Plan;
use repo::Repo;

/// Returns `None` if the files are not of its stack.
type Detector = fn(&Repo<'_>) -> Result<Option<Plan>, Stop>;

/// In the order in which they are tried. Apps in other languages often have a `package.json` for their assets, and every
/// JavaScript framework contains the tools of a static site.
const STACKS: &[(Stack, Detector)] = &[
    (Stack::Unsupported, unsupported::detect),
    (Stack::Python, python::detect),
    (Stack::Go, go::detect),
    (Stack::Spring, spring::detect),
    (Stack::Rust, rust::detect),
    (Stack::Next, next::detect),
    (Stack::JsFramework, js_frameworks::detect),
    (Stack::Node, node::server::detect),
    (Stack::Static, static_site::detect),
];

/// The most directories that are tried, if the repository's root is no app.
const MAX_DIRECTORIES: usize = 20;
/// Files that make a directory worth a try.
const MANIFESTS: &[&str] = &[
    "package.json",
    "pyproject.toml",
    "requirements.txt",
    "Pipfile",
    "go.mod",
    "pom.xml",
    "build.gradle",
    "build.gradle.kts",
    "Cargo.toml",
];

/// Proposes an app for a repository that has no Dockerfile.
pub fn detect(tree: &dyn Tree, options: &Options) -> Result<Proposal, Stop> {
    let repo = Repo::open(tree, options)?;
    // A second app in the repository does not make the first one a question.
    let stored = options.choices.directory.as_ref().filter(|_| options.directory.is_none());
    let repo = stored.and_then(|directory| repo.at(directory)).unwrap_or(repo);
    if let Some(proposal) = detect_in(&repo)? {
        return Ok(proposal);
    }
    let manifests = repo.find("", 2, |name| MANIFESTS.contains(&name));
    let mut directories: Vec<&str> = manifests.iter().map(|file| repo::split(file).0).collect();
    directories.dedup();
    let mut found: Vec<(&str, Result<Proposal, Stop>)> = Vec::new();
    for directory in directories.into_iter().filter(|directory| !directory.is_empty()).take(MAX_DIRECTORIES) {
        let is_inside = found.iter().any(|(outer, _)| directory.starts_with(&format!("{outer}/")));
        let Some(inner) = repo.at(directory).filter(|_| !is_inside) else { continue };
        found.extend(detect_in(&inner).transpose().map(|result| (directory, result)));
    }
    if found.len() > 1 {
        return Err(Stop::SeveralApps {
            directories: found.iter().map(|(directory, _)| repo.path(directory)).collect(),
        });
    }
    found.pop().map_or(Err(Stop::NothingRecognised), |(_, result)| result)
}

fn detect_in(repo: &Repo<'_>) -> Result<Option<Proposal>, Stop> {
    let mut stacks = STACKS.to_vec();
    // An app keeps its stack for as long as that recognises it.
    stacks.sort_by_key(|(stack, _)| Some(*stack) != repo.options.choices.stack);
    for (stack, detector) in stacks {
        let is_javascript = matches!(stack, Stack::Next | Stack::JsFramework | Stack::Node | Stack::Static);
        let member = if is_javascript { node::workspace::only_app(repo)? } else { None };
        let repo = member.as_ref().unwrap_or(repo);
        if let Some(plan) = detector(repo)? {
            return plan::finish(repo, stack, plan).map(Some);
        }
    }
    Ok(None)
}

/// What a repository declares beside its own Dockerfile, whose text is `dockerfile`. The Dockerfile's command wins, so
/// `web` is set only if it has none, or if the options name one.
pub fn beside_dockerfile(tree: &dyn Tree, options: &Options, dockerfile: &str) -> Result<App, Stop> {
    plan::beside_dockerfile(&Repo::open(tree, options)?, dockerfile)
}
