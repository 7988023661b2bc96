//! Workspaces of npm, pnpm, Yarn and Bun. The build's context is the workspace's root.

use super::{Package, facts, package};
use crate::Stop;
use crate::repo::{Repo, split};

const MAX_MEMBERS: usize = 300;
/// Directories whose packages are not the repository's app.
const NOT_APPS: &[&str] =
    &["examples", "example", "playground", "templates", "fixtures", "e2e", "test", "tests"];

pub(super) struct Workspace {
    /// From the tree's root.
    pub(super) directory: String,
    pub(super) root: Package,
    /// By their directory in the workspace.
    pub(super) members: Vec<(String, Package)>,
}

/// The patterns of the members' directories.
fn patterns(repo: &Repo<'_>, root: &Package) -> Result<Vec<String>, Stop> {
    let Some(text) = repo.text("pnpm-workspace.yaml")? else {
        let field = &root.json["workspaces"];
        let list = field.as_array().or(field["packages"].as_array());
        return Ok(list.into_iter().flatten().filter_map(|item| item.as_str().map(str::to_owned)).collect());
    };
    let mut lines = text.lines().map(|line| line.split('#').next().unwrap_or_default());
    let first = lines.find_map(|line| line.strip_prefix("packages:")).unwrap_or_default();
    let rest = lines.take_while(|line| line.is_empty() || line.starts_with([' ', '-']));
    let items = [first].into_iter().chain(rest).flat_map(|line| line.split(','));
    let items = items.map(|item| item.trim_matches([' ', '-', '[', ']']).trim_matches(['\'', '"']));
    Ok(items.filter(|item| !item.is_empty()).map(str::to_owned).collect())
}

/// Matches a directory with a pattern in which a name may have one `*`, or be `**`.
fn is_match(pattern: &str, directory: &str) -> bool {
    let mut names = directory.split('/');
    for part in pattern.split('/').filter(|part| !["", "."].contains(part)) {
        let Some(name) = names.next() else { return false };
        if part == "**" {
            let wanted =
                pattern.split('/').skip_while(|part| *part != "**").filter(|part| !part.contains('*'));
            return wanted.into_iter().all(|part| directory.split('/').any(|name| name == part));
        }
        let matches = match part.split_once('*') {
            Some((start, end)) => name.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
            None => part == name,
        };
        if !matches {
            return false;
        }
    }
    names.next().is_none()
}

/// The directories that a pattern can mean.
fn expand(repo: &Repo<'_>, pattern: &str) -> Vec<String> {
    let parts: Vec<&str> = pattern.split('/').filter(|part| !["", "."].contains(part)).collect();
    let fixed = parts.iter().take_while(|part| !part.contains('*')).count();
    let base = parts[..fixed].join("/");
    let depth = if pattern.contains("**") { 3 } else { parts.len() - fixed };
    if depth == 0 {
        return vec![base];
    }
    // The search skips names such as `docs`, which a member may have.
    let entries = repo.list(&base);
    let children = entries.iter().filter(|entry| entry.is_directory && entry.name != "node_modules");
    let files = children.filter_map(|entry| crate::repo::join(&base, &entry.name));
    let files = files.flat_map(|child| repo.find(&child, depth - 1, |name| name == package::FILE));
    files.map(|file| split(&file).0.to_owned()).filter(|directory| is_match(pattern, directory)).collect()
}

impl Workspace {
    fn read(repo: &Repo<'_>, root: Package) -> Result<Self, Stop> {
        let patterns = patterns(repo, &root)?;
        let (excluded, included): (Vec<_>, Vec<_>) =
            patterns.iter().take(MAX_MEMBERS).partition(|pattern| pattern.starts_with('!'));
        let mut directories: Vec<String> =
            included.iter().flat_map(|pattern| expand(repo, pattern)).collect();
        directories.retain(|directory| !directory.is_empty() && !directory.contains(".."));
        directories.retain(|directory| !excluded.iter().any(|pattern| is_match(&pattern[1..], directory)));
        directories.sort();
        directories.dedup();
        if directories.len() > MAX_MEMBERS {
            let what = format!("the workspace has more than {MAX_MEMBERS} packages");
            return Err(Stop::Missing { what, fix: "add a Dockerfile".to_owned() });
        }
        let mut members = Vec::new();
        for directory in directories {
            let Some(member) = repo.at(&directory) else { continue };
            members.extend(Package::read(&member)?.map(|package| (directory, package)));
        }
        Ok(Self { directory: repo.directory.clone(), root, members })
    }

    /// The workspace of a package, and the package's directory in it. A package outside any is its own.
    pub(super) fn around(repo: &Repo<'_>, package: &Package) -> Result<(Self, String), Stop> {
        let mut directory = repo.directory.as_str();
        while !directory.is_empty() {
            directory = split(directory).0;
            let parent = repo.at_root(directory);
            let Ok(Some(root)) = Package::read(&parent) else { continue };
            let workspace = Self::read(&parent, root)?;
            let member = repo.directory[directory.len()..].trim_start_matches('/');
            if workspace.members.iter().any(|(known, _)| known == member) {
                return Ok((workspace, member.to_owned()));
            }
        }
        Ok((Self::read(repo, package.clone())?, String::new()))
    }

    /// A package and the members that it uses, each after its own dependencies.
    pub(super) fn used_by<'a>(
        &'a self,
        directory: &'a str,
        package: &'a Package,
    ) -> Vec<(&'a str, &'a Package)> {
        let mut ordered = Vec::new();
        self.visit(directory, package, &mut Vec::new(), &mut ordered);
        ordered
    }

    fn visit<'a>(
        &'a self,
        directory: &'a str,
        package: &'a Package,
        seen: &mut Vec<&'a str>,
        ordered: &mut Vec<(&'a str, &'a Package)>,
    ) {
        seen.push(directory);
        for (other, member) in &self.members {
            if !seen.contains(&other.as_str()) && member.name().is_some_and(|name| package.has(name)) {
                self.visit(other, member, seen, ordered);
            }
        }
        ordered.push((directory, package));
    }

    fn is_used(&self, package: &Package) -> bool {
        package.name().is_some_and(|name| self.members.iter().any(|(_, other)| other.has(name)))
    }
}

/// If `repo` is the root of a workspace and no app itself, returns the workspace's one app.
pub(crate) fn only_app<'a>(repo: &Repo<'a>) -> Result<Option<Repo<'a>>, Stop> {
    let Some(root) = Package::read(repo)? else { return Ok(None) };
    let is_started = repo.options.start_command.is_some() || repo.has(crate::procfile::FILE);
    if is_started
        || root.server().is_some()
        || root.script("start").is_some_and(|start| start.starts_with("node "))
    {
        return Ok(None);
    }
    let has_framework = |package: &Package| facts::APPS.iter().any(|name| package.has(name));
    let has_pages = ["src", "app", "pages"].iter().any(|directory| repo.has_directory(directory));
    if repo.has("index.html") || (has_framework(&root) && has_pages) {
        return Ok(None);
    }
    let workspace = Workspace::read(repo, root)?;
    let apps = workspace.members.iter().filter(|(directory, package)| {
        let is_app = package.server().is_some()
            || package.script("start").is_some()
            || (package.script("build").is_some()
                && (has_framework(package) || repo.has(&format!("{directory}/index.html"))));
        is_app && !workspace.is_used(package) && !directory.split('/').any(|name| NOT_APPS.contains(&name))
    });
    match apps.map(|(directory, _)| directory).collect::<Vec<_>>().as_slice() {
        [] => Ok(None),
        [directory] => Ok(repo.at(directory)),
        several => Err(Stop::SeveralApps {
            directories: several.iter().map(|directory| repo.path(directory)).collect(),
        }),
    }
}
