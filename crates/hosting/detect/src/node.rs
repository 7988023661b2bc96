//! What all JavaScript stacks share: a package, its workspace, its version of Node and its package manager.

mod data;
mod facts;
mod image;
mod manager;
mod migration;
mod package;
mod script;
pub(crate) mod server;
mod source;
#[cfg(test)]
mod tests;
mod version;
pub(crate) mod workspace;

use std::cell::OnceCell;

pub(crate) use package::Package;

use crate::dockerfile::{APP, Dockerfile};
use crate::plan::Plan;
use crate::procfile::{self, Procfile};
use crate::repo::Repo;
use crate::{Command, Stop};
use manager::Manager;
use source::Sources;
use workspace::Workspace;

pub(crate) struct Project {
    pub(crate) package: Package,
    /// The package's directory in its workspace. It is empty for the root.
    pub(crate) member: String,
    /// The version of Node.
    pub(crate) node: String,
    workspace: Workspace,
    manager: Manager,
    procfile: Procfile,
    sources: OnceCell<Sources>,
}

/// The path in the image of a directory of the workspace.
fn in_image(directory: &str) -> String {
    if directory.is_empty() { APP.to_owned() } else { format!("{APP}/{directory}") }
}

impl Project {
    pub(crate) fn read(repo: &Repo<'_>) -> Result<Option<Self>, Stop> {
        let Some(package) = Package::read(repo)? else { return Ok(None) };
        let (workspace, member) = Workspace::around(repo, &package)?;
        let root = repo.at_root(&workspace.directory);
        let node = version::choose(&[(repo, &package), (&root, &workspace.root)])?;
        let manager = Manager::read(&root, &workspace.root, &node);
        let procfile = procfile::read(repo)?;
        Ok(Some(Self { package, member, node, workspace, manager, procfile, sources: OnceCell::new() }))
    }

    /// The package's directory in the image.
    pub(crate) fn workdir(&self) -> String {
        in_image(&self.member)
    }

    /// For a build stage. The image of a running app has no package manager.
    pub(crate) fn run_script(&self, name: &str) -> Command {
        Command::new([self.manager.program(), "run", name])
    }

    pub(crate) fn has_server_dependency(&self) -> bool {
        self.package.server().is_some()
    }

    fn sources(&self, repo: &Repo<'_>) -> &Sources {
        self.sources.get_or_init(|| Sources::read(repo))
    }

    /// The app and the workspace's packages that it uses, each after its own dependencies.
    fn packages(&self) -> Vec<(&str, &Package)> {
        self.workspace.used_by(&self.member, &self.package)
    }

    pub(crate) fn plan(&self, repo: &Repo<'_>, framework: &str, dockerfile: Dockerfile, port: u16) -> Plan {
        let lock = self.manager.lock.map(|lock| format!(" and {lock}")).unwrap_or_default();
        let node = format!("Node {}, from {}{lock}", self.node, repo.path(package::FILE));
        let summary = if framework.is_empty() { node } else { format!("{framework} on {node}") };
        let mut plan = Plan::new(repo, summary, dockerfile, port);
        plan.context.clone_from(&self.workspace.directory);
        plan.workdir = self.workdir();
        plan.ignore.extend(facts::IGNORED.iter().map(|line| (*line).to_owned()));
        plan.versions.insert(version::NODE.key.to_owned(), self.node.clone());
        plan.versions.extend(self.manager.choice());
        plan
    }
}
