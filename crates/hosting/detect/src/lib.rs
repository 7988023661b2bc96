//! Reads a repository and proposes the whole app: a Dockerfile, its processes, databases, volumes and variables, with a
//! reason for each guess. It runs none of the repository's code, and reads only through a [`Tree`].
//!
//! The first stack that recognises the files returns a `Plan`. `plan::finish` adds what any repository can declare
//! (a Procfile, `app.json`, an example of `.env`), and ends the Dockerfile.

mod command;
mod dockerfile;
mod go;
mod js_frameworks;
mod next;
mod options;
mod plan;
mod proposal;
mod python;
mod repo;
mod rust;
mod spring;
mod static_site;
mod stop;
#[cfg(test)]
mod testing;
mod tree;
mod unsupported;
mod version;

pub use command::Command;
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
    (Stack::Static, static_site::detect),
];

/// Proposes an app for a repository that has no Dockerfile.
pub fn detect(tree: &dyn Tree, options: &Options) -> Result<Proposal, Stop> {
    let repo = Repo::open(tree, options)?;
    let mut stacks = STACKS.to_vec();
    // An app keeps its stack for as long as that recognises it.
    stacks.sort_by_key(|(stack, _)| Some(*stack) != options.choices.stack);
    for (stack, detector) in stacks {
        if let Some(plan) = detector(&repo)? {
            return plan::finish(&repo, stack, plan);
        }
    }
    Err(Stop::NothingRecognised)
}

/// What a repository declares beside its own Dockerfile, whose text is `dockerfile`. The Dockerfile's command wins, so
/// `web` is set only if it has none, or if the options name one.
pub fn beside_dockerfile(tree: &dyn Tree, options: &Options, dockerfile: &str) -> Result<App, Stop> {
    plan::beside_dockerfile(&Repo::open(tree, options)?, dockerfile)
}
