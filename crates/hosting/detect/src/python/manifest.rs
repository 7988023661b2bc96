//! Reads an app's dependencies from the files of uv, Poetry, Pipenv or pip.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::Stop;
use crate::hints::{literals, version_numbers};
use crate::repo::{Repo, join, split};

const PYPROJECT: &str = "pyproject.toml";
const REQUIREMENTS: &[&str] = &[
    "requirements.txt",
    "requirements/production.txt",
    "requirements/prod.txt",
    "requirements-prod.txt",
    "requirements/base.txt",
];
const INCLUDE_OPTIONS: &[&str] = &["--requirement", "--constraint", "-r", "-c"];
const MAX_REQUIREMENT_FILES: usize = 50;

#[derive(Default)]
pub(super) enum Tool {
    Uv,
    Poetry,
    Pipenv,
    /// pip, with the first of the files.
    #[default]
    Requirements,
    /// pip, with the requirements of a `pyproject.toml` that has no lock file.
    Listed(Vec<String>),
}

/// The uv workspace that has the app's lock file.
pub(super) struct Workspace {
    /// From the tree's root.
    pub(super) root: String,
    /// From the workspace's root.
    pub(super) member: String,
    pub(super) package: String,
}

#[derive(Default)]
pub(super) struct Manifest {
    pub(super) tool: Tool,
    /// The files that the install reads.
    pub(super) files: Vec<String>,
    /// For the summary.
    pub(super) origin: String,
    /// The normalised names of what the app asks for, without the packages for development.
    packages: BTreeSet<String>,
    /// Exact versions, also of indirect dependencies.
    pub(super) pins: BTreeMap<String, Vec<u32>>,
    /// The range of Python versions, and its file.
    pub(super) python: Option<(String, &'static str)>,
    /// Whether a dependency is a directory of the repository, so that the install needs the sources.
    pub(super) has_local: bool,
    pub(super) has_git: bool,
    /// Whether uv takes packages from indexes that a requirements file cannot name.
    pub(super) has_indexes: bool,
    /// The directories of the uv workspace whose root this is.
    pub(super) members: Vec<String>,
    pub(super) workspace: Option<Workspace>,
}

impl Manifest {
    /// A lock file wins over a requirements file, which is often an old export of it.
    pub(super) fn read(repo: &Repo<'_>) -> Result<Option<Self>, Stop> {
        let pyproject = repo.toml(PYPROJECT)?.unwrap_or_default();
        let is_poetry = pyproject["tool"]["poetry"]["dependencies"].is_object();
        let listed: Vec<String> = strings(&pyproject["project"]["dependencies"]).map(str::to_owned).collect();
        let mut manifest = Self { workspace: enclosing_workspace(repo, &pyproject)?, ..Self::default() };
        if repo.has(PYPROJECT) && (repo.has("uv.lock") || manifest.workspace.is_some()) {
            manifest.read_uv(repo, &pyproject);
        } else if repo.has(PYPROJECT) && repo.has("poetry.lock") {
            manifest.read_poetry(repo, &pyproject);
        } else if repo.has("Pipfile") && (repo.has("Pipfile.lock") || repo.first(REQUIREMENTS).is_none()) {
            manifest.read_pipenv(repo)?;
        } else if let Some(file) = repo.first(REQUIREMENTS) {
            manifest.read_requirements(repo, file)?;
        } else if is_poetry {
            manifest.read_poetry(repo, &pyproject);
        } else if pyproject["project"].is_object() {
            manifest.add_listed(&pyproject);
            manifest.tool = Tool::Listed(listed);
            manifest.origin = repo.path(PYPROJECT);
        } else {
            return Ok(None);
        }
        if let Some(range) = pyproject["project"]["requires-python"].as_str() {
            manifest.python.get_or_insert((range.to_owned(), PYPROJECT));
        }
        Ok(Some(manifest))
    }

    pub(super) fn has(&self, package: &str) -> bool {
        self.packages.contains(package)
    }

    pub(super) fn first(&self, packages: &[&'static str]) -> Option<&'static str> {
        packages.iter().copied().find(|package| self.has(package))
    }

    fn set_files(&mut self, repo: &Repo<'_>, files: &[&str]) {
        self.files = files.iter().filter(|file| repo.has(file)).map(|file| (*file).to_owned()).collect();
        self.origin = self.files.iter().map(|file| repo.path(file)).collect::<Vec<_>>().join(" and ");
    }

    fn read_uv(&mut self, repo: &Repo<'_>, pyproject: &Value) {
        self.tool = Tool::Uv;
        let lock = match &self.workspace {
            Some(workspace) => format!("{}uv.lock", "../".repeat(workspace.member.split('/').count())),
            None => "uv.lock".to_owned(),
        };
        self.set_files(repo, &[PYPROJECT, &lock]);
        self.add_listed(pyproject);
        self.read_pins(repo, &lock);
        let uv = &pyproject["tool"]["uv"];
        for (_, source) in entries(&uv["sources"]) {
            self.add_source(source);
        }
        self.has_indexes = uv["index"].is_array();
        self.members = members(repo, pyproject);
    }

    fn read_poetry(&mut self, repo: &Repo<'_>, pyproject: &Value) {
        self.tool = Tool::Poetry;
        self.set_files(repo, &[PYPROJECT, "poetry.lock"]);
        self.add_listed(pyproject);
        let dependencies = &pyproject["tool"]["poetry"]["dependencies"];
        self.add_table(dependencies);
        self.python = dependencies["python"].as_str().map(|range| (range.to_owned(), PYPROJECT));
        self.read_pins(repo, "poetry.lock");
    }

    fn read_pipenv(&mut self, repo: &Repo<'_>) -> Result<(), Stop> {
        self.tool = Tool::Pipenv;
        self.set_files(repo, &["Pipfile", "Pipfile.lock"]);
        let pipfile = repo.toml("Pipfile")?.unwrap_or_default();
        self.add_table(&pipfile["packages"]);
        self.python =
            pipfile["requires"]["python_version"].as_str().map(|range| (range.to_owned(), "Pipfile"));
        let lock = repo.json("Pipfile.lock")?.unwrap_or_default();
        for (name, locked) in entries(&lock["default"]) {
            self.add_requirement(&format!("{name}{}", locked["version"].as_str().unwrap_or_default()));
        }
        Ok(())
    }

    fn read_requirements(&mut self, repo: &Repo<'_>, first: &str) -> Result<(), Stop> {
        self.set_files(repo, &[first]);
        let mut next = 0;
        while let Some(file) = self.files.get(next).cloned() {
            next += 1;
            let text = repo.text(&file)?.unwrap_or_default();
            for line in text.lines().map(|line| line.split(" #").next().unwrap_or_default().trim()) {
                let Some(rest) = INCLUDE_OPTIONS.iter().find_map(|option| line.strip_prefix(option)) else {
                    self.add_requirement(line);
                    continue;
                };
                let target = rest.trim_start_matches([' ', '=']);
                if target.contains("://") {
                    continue;
                }
                let Some(path) = join(split(&file).0, target).filter(|path| repo.has(path)) else {
                    return Err(repo.invalid(&file, format!("it includes {target:?}, which was not found")));
                };
                if self.files.len() == MAX_REQUIREMENT_FILES {
                    return Err(
                        repo.invalid(first, format!("it includes over {MAX_REQUIREMENT_FILES} files"))
                    );
                }
                if !self.files.contains(&path) {
                    self.files.push(path);
                }
            }
        }
        Ok(())
    }

    /// Lock files can be larger than a manifest may be, so only their lines are read.
    fn read_pins(&mut self, repo: &Repo<'_>, lock: &str) {
        let text = repo.source(lock).unwrap_or_default();
        for (first, second) in text.lines().zip(text.lines().skip(1)) {
            if first.starts_with("name = ")
                && second.starts_with("version = ")
                && let ([name], [version]) = (literals(first).as_slice(), literals(second).as_slice())
            {
                self.pins.insert(normalise(name), version_numbers(version));
            }
        }
    }

    fn add_listed(&mut self, pyproject: &Value) {
        for requirement in strings(&pyproject["project"]["dependencies"]) {
            self.add_requirement(requirement);
        }
    }

    /// Adds the dependencies of Poetry or Pipenv.
    fn add_table(&mut self, table: &Value) {
        for (name, options) in entries(table).filter(|(_, options)| options["optional"] != true) {
            let extras: Vec<&str> = strings(&options["extras"]).collect();
            self.add_requirement(&format!("{name}[{}]", extras.join(",")));
            self.add_source(options);
        }
    }

    fn add_source(&mut self, source: &Value) {
        self.has_git |= source["git"].is_string();
        self.has_local |= source["path"].is_string() || source["workspace"] == true;
    }

    /// Adds a requirement of PEP 508, or a line of a requirements file. An extra counts as a package too: `celery[redis]`
    /// brings `redis`, and `psycopg[binary]` brings `psycopg-binary`.
    fn add_requirement(&mut self, line: &str) {
        let line = line.strip_prefix("-e").or_else(|| line.strip_prefix("--editable")).unwrap_or(line).trim();
        if line.starts_with(['#', '-']) {
            return;
        }
        self.has_git |= line.contains("git+");
        self.has_local |= line.starts_with('.') || line.contains("file:");
        let end = line.find(|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c)).unwrap_or(line.len());
        let (name, mut rest) = (normalise(&line[..end]), line[end..].trim_start());
        self.has_local |= rest.starts_with('/');
        if let Some((extras, tail)) = rest.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            for extra in extras.split(',').map(normalise) {
                self.packages.insert(format!("{name}-{extra}"));
                self.packages.extend(["redis", "asyncpg"].contains(&extra.as_str()).then_some(extra));
            }
            rest = tail.trim_start();
        }
        if let Some(version) = rest.strip_prefix("==").filter(|version| !version.contains('*')) {
            self.pins.insert(name.clone(), version_numbers(version));
        }
        self.packages.insert(name);
    }
}

/// The nearest directory above the app with a `uv.lock`, if it lists the app as a member.
fn enclosing_workspace(repo: &Repo<'_>, pyproject: &Value) -> Result<Option<Workspace>, Stop> {
    let Some(package) = pyproject["project"]["name"].as_str() else { return Ok(None) };
    let mut above = repo.clone();
    while !above.has("uv.lock") {
        let Some(parent) = above.at("..") else { return Ok(None) };
        above = parent;
    }
    let members = members(&above, &above.toml(PYPROJECT)?.unwrap_or_default());
    let member = members.into_iter().find(|member| above.path(member) == repo.directory);
    Ok(member.map(|member| Workspace { root: above.directory, member, package: normalise(package) }))
}

/// Only directories below the root count, so a search that follows them ends.
fn members(repo: &Repo<'_>, pyproject: &Value) -> Vec<String> {
    let mut members = Vec::new();
    for pattern in strings(&pyproject["tool"]["uv"]["workspace"]["members"]) {
        match pattern.strip_suffix('*') {
            Some(parent) => {
                let entries = repo.list(parent);
                members.extend(entries.iter().filter_map(|entry| join(parent, &entry.name)));
            }
            None => members.extend(join("", pattern)),
        }
    }
    members.retain(|member| !member.is_empty() && repo.has_directory(member));
    members
}

/// As PEP 503 compares names.
fn normalise(name: &str) -> String {
    name.trim().to_ascii_lowercase().replace(['_', '.'], "-")
}

fn strings(array: &Value) -> impl Iterator<Item = &str> {
    array.as_array().into_iter().flatten().filter_map(Value::as_str)
}

fn entries(table: &Value) -> impl Iterator<Item = (&String, &Value)> {
    table.as_object().into_iter().flatten()
}
