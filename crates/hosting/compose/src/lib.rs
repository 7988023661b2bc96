//! Parses Compose files according to the Compose specification and converts them to `hosting_model::service` types.
//! Unsupported keys are reported with their line and a suggested fix. The crate does no I/O: files and variables are
//! arguments, and paths are never opened.
//!
//! Reading order: `parse` here; `read` (merges files, variables and `extends` into one tree); `walk` (traverses that
//! tree); `project`, `service` and `keys`, plus one module per larger section; `check` (project-wide validation).

use std::collections::{BTreeMap, BTreeSet, HashMap};

use hosting_model::service::{NetworkSpec, ServiceSpec, VolumeSpec};

pub mod app;
mod backup;
mod build;
mod canary;
mod check;
mod deploy;
pub mod dockerfile;
pub mod dockerignore;
mod domains;
pub mod dotenv;
mod engine;
mod environment;
mod extends;
mod files;

mod health;
mod include;
mod interpolate;
mod jobs;
mod keys;
mod link;
mod merge;
mod mounts;
mod muster;
mod networks;
mod origin;
mod ports;
mod problem;
mod process;
mod project;
mod read;
mod security;
mod service;
mod shell;
mod values;
pub mod variables;
mod walk;

pub use build::{Build, Builder};
pub use problem::{Priority, Problem, Severity};
pub use values::bytes as parse_size;

/// Maximum file size, in bytes.
pub const MAX_TEXT: usize = 1 << 20;
/// Maximum number of files per project.
pub const MAX_FILES: usize = 16;
/// Maximum number of files per project, including those loaded by `include` and `extends`.
const MAX_LOADED_FILES: u16 = 512;
/// Maximum number of services per project.
pub const MAX_SERVICES: usize = 200;
/// Maximum number of published ports per service.
pub const MAX_PORTS: usize = 4096;
/// Maximum size of a variable's value, and of the files after expanding variables and aliases, in bytes.
pub const MAX_EXPANDED: usize = 8 << 20;
/// Enabled in previews, for services that seed their data. No service needs to have it.
pub const PREVIEW_PROFILE: &str = "preview";

/// A source of variable values.
pub trait Lookup {
    /// Returns the value, or `None` if the variable is unset.
    fn get(&self, name: &str) -> Option<String>;
}

impl Lookup for BTreeMap<String, String> {
    fn get(&self, name: &str) -> Option<String> {
        self.get(name).cloned()
    }
}

impl Lookup for HashMap<String, String> {
    fn get(&self, name: &str) -> Option<String> {
        self.get(name).cloned()
    }
}

/// Looks a name up in the first source, then in the second.
pub struct Fallback<'a>(pub &'a dyn Lookup, pub &'a dyn Lookup);

impl Lookup for Fallback<'_> {
    fn get(&self, name: &str) -> Option<String> {
        self.0.get(name).or_else(|| self.1.get(name))
    }
}

/// A Compose file.
#[derive(Debug, Clone, Copy)]
pub struct SourceFile<'a> {
    /// The file name shown in diagnostics.
    pub name: &'a str,
    pub text: &'a str,
}

/// The input for parsing a project.
#[derive(Clone, Copy)]
pub struct Input<'a> {
    /// The files, in override order.
    pub files: &'a [SourceFile<'a>],
    /// Values of variables.
    pub env: &'a dyn Lookup,
    /// Enabled profiles; `*` enables all.
    pub profiles: &'a [String],
    /// The project name. Takes precedence over `name:` in the files.
    pub project: Option<&'a str>,
    /// Contents of each file referenced by `env_file`, `label_file`, `include` or `extends`, by path relative to the
    /// project directory.
    pub env_files: &'a dyn Lookup,
}

/// A parsed Compose project.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Project {
    /// The project name; see `hosting_model::service::is_name`.
    pub name: String,
    /// Services enabled by the active profiles, sorted by name.
    pub services: Vec<Service>,
    /// Networks in use, sorted by name.
    pub networks: Vec<NetworkSpec>,
    /// Volumes in use, sorted by name.
    pub volumes: Vec<VolumeSpec>,
    /// Secrets in use, sorted by name.
    pub secrets: Vec<Secret>,
    /// Configs in use, sorted by name.
    pub configs: Vec<Config>,
    /// Where its images are built and pushed.
    pub builder: Builder,
    /// Warnings, most serious first.
    pub warnings: Vec<Problem>,
}

/// A service of a project.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Service {
    pub name: String,
    pub spec: ServiceSpec,
    /// How its image is built. Without `image:`, the spec has the name that Compose would give the image.
    pub build: Option<Build>,
    /// Whether `x-muster.allow_host_paths` is set for it or for the project.
    pub allow_host_paths: bool,
    /// Whether the server adds the project's variables to its environment (`x-muster.project_variables`).
    pub project_variables: bool,
    /// Whether its update order is fixed. Otherwise it is [`ServiceSpec::default_order`].
    pub explicit_order: bool,
    /// Whether it always restarts only because another service waits for it to be healthy.
    pub implied_restart: bool,
    /// The dependencies whose update restarts it (`depends_on.restart`).
    pub restart_with: Vec<String>,
    /// The last file that defines the service.
    pub file: String,
    /// 1-based line number in `file`.
    pub line: u32,
}

/// A secret that services mount.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Secret {
    /// Its name in the project.
    pub name: String,
    pub source: SecretSource,
}

/// The source of a secret's content.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SecretSource {
    /// A file, with the path as written.
    File(String),
    /// An environment variable of the deploying client.
    Variable(String),
    /// A secret stored in the control plane under this name.
    Stored(String),
}

/// A config file that services mount.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// Its name in the project.
    pub name: String,
    pub source: ConfigSource,
}

/// The source of a config's content.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigSource {
    /// A file, with the path as written.
    File(String),
    /// Inline content.
    Content(String),
}

/// A file referenced by the Compose files, for the caller to read.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reference {
    /// The path as written, after interpolation.
    pub path: String,
    pub kind: ReferenceKind,
    /// Whether the file must exist.
    pub required: bool,
    /// Location of the reference, such as `compose.yaml:3:5`, for error messages.
    pub location: String,
}

/// The purpose of a referenced file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReferenceKind {
    /// A text file for [`Input::env_files`], such as an env or label file.
    EnvFile,
    /// The content of a secret.
    Secret,
    /// The content of a config.
    Config,
}

/// Parses Compose files. On failure, returns all errors and warnings in file and line order.
pub fn parse(input: &Input<'_>) -> Result<Project, Vec<Problem>> {
    let mut problems = problem::Problems::new(input.files);
    let env_files = environment::EnvFiles::Provided(input.env_files);
    match project::project(input, &env_files, &mut problems) {
        Some(project) if !problems.has_errors() => Ok(Project { warnings: problems.into_list(), ..project }),
        Some(_) | None => Err(problems.into_list()),
    }
}

/// Lists the files that enabled services reference. Fails as `parse` does.
pub fn references(input: &Input<'_>) -> Result<Vec<Reference>, Vec<Problem>> {
    let mut problems = problem::Problems::new(input.files);
    let recorder = environment::EnvFiles::Recording(std::cell::RefCell::new(BTreeMap::new()));
    let project = match project::project(input, &recorder, &mut problems) {
        Some(project) if !problems.has_errors() => project,
        Some(_) | None => return Err(problems.into_list()),
    };
    let mut list: BTreeSet<Reference> = recorder.into_references().into_iter().collect();
    let resolver = variables::Resolver::provisional(input);
    let root = read::tree(&Input { env: &resolver, ..*input }, &mut problems);
    let file = |path: &str, kind, keys: [&str; 2]| {
        let cursor = keys.iter().try_fold(root.clone()?, |cursor, key| cursor.get(key))?;
        let location = problems.format_position(cursor.get("file")?.position);
        Some(Reference { path: path.to_owned(), kind, required: true, location })
    };
    list.extend(project.secrets.iter().filter_map(|secret| match &secret.source {
        SecretSource::File(path) => file(path, ReferenceKind::Secret, ["secrets", &secret.name]),
        SecretSource::Variable(_) | SecretSource::Stored(_) => None,
    }));
    list.extend(project.configs.iter().filter_map(|config| match &config.source {
        ConfigSource::File(path) => file(path, ReferenceKind::Config, ["configs", &config.name]),
        ConfigSource::Content(_) => None,
    }));
    Ok(list.into_iter().collect())
}

/// The last non-empty `name:` of the files, normalized as by [`project_name`] if that leaves anything.
pub fn declared_name(input: &Input<'_>) -> Option<String> {
    let name = read::name(input)?;
    if hosting_model::service::is_name(&name) { Some(name) } else { project_name(&name).or(Some(name)) }
}

/// Returns the profiles that the services declare, or none if the files are invalid; `parse` reports why.
pub fn profiles(input: &Input<'_>) -> BTreeSet<String> {
    project::profiles(input)
}

/// Derives a project name from a directory name as Compose does: lowercased, with invalid characters removed. Returns
/// `None` if nothing remains.
pub fn project_name(directory: &str) -> Option<String> {
    let normalized = directory.chars().map(|c| c.to_ascii_lowercase());
    let normalized: String = normalized
        .filter(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || matches!(c, '_' | '-'))
        .collect();
    let name: String =
        normalized.trim_start_matches(['_', '-']).chars().take(hosting_model::service::MAX_NAME).collect();
    let name = name.trim_end_matches(['_', '-']);
    (!name.is_empty()).then(|| name.to_owned())
}

#[cfg(test)]
mod tests;
