//! Reads Compose files and exactly the variables and files that they reference. Nothing else is read or sent.

mod mounts;
mod proposed;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::{Component, Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use compose::app::{ENV_FILE_STAND_IN, OVERRIDE_FILE, Settings};
use compose::{Input, Lookup, ReferenceKind, SecretSource, SourceFile, dotenv};
use host_proto::task::is_remote;
use hosting_api::services::source::StoredChoices;
use hosting_api::services::{Deploy, TextFile};
use hosting_model::database::AppDatabase;

use crate::uploads::Owner;
use crate::{Error, Kind, Options, Origin, Proposal, build_context};

/// Default file names, in Docker Compose's order of precedence.
pub const DEFAULT_FILE_NAMES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
/// Names of the override file that is merged over the default file.
const OVERRIDE_FILE_NAMES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];
/// The server's size limit for a secret or config.
const MAX_CONTENT_BYTES: u64 = 512 << 10;

/// The inputs of a deployment.
pub struct Sources {
    pub project: String,
    /// The sources of relative bind mounts, from the project directory.
    pub binds: BTreeSet<String>,
    /// What the generated files assume or leave out.
    pub warnings: Vec<String>,
    /// The app that was proposed, if the project has no Compose file.
    pub proposal: Option<Proposal>,
    pub(crate) deploy: Deploy,
    pub(crate) directory: PathBuf,
    /// The services that are built.
    pub(crate) builds: BTreeMap<String, compose::Build>,
    /// The bind mounts of a checkout that a user other than root writes to.
    pub(crate) owners: BTreeMap<String, Owner>,
}

/// Compose files and variables that have been found but not interpreted.
pub struct Project<'a> {
    options: &'a Options,
    variables: Variables<'a>,
    /// Empty until it is read, if it has none of its own.
    files: Vec<TextFile>,
    /// Whether the files were not named, and lie in `start`.
    is_found_at_start: bool,
    start: PathBuf,
    directory: PathBuf,
    /// The name that was asked for, or that it had before its files were replaced.
    name: Option<String>,
    choices: StoredChoices,
    warnings: Vec<String>,
}

impl<'a> Project<'a> {
    /// Reads the Compose files and `.env`. If the options name no files, searches from `start`.
    pub fn open(origin: &'a Origin, start: &Path, options: &'a Options) -> Result<Self, Error> {
        let mut variables = Variables {
            origin,
            from_files: BTreeMap::new(),
            stored: BTreeMap::new(),
            shortened: BTreeMap::new(),
            used: RefCell::default(),
            is_for_proposal: false,
        };
        // The first env file can choose the Compose files, whose directory can have a `.env` of its own.
        let first = if options.files.is_empty() { start.to_owned() } else { directory_of(&options.files) };
        variables.load(options, &first)?;
        let paths = compose_files(start, options, &variables)?;
        let directory = if paths.is_empty() { first.clone() } else { directory_of(&paths) };
        if directory != first {
            variables.load(options, &directory)?;
        }
        let is_named = !options.files.is_empty() || variables.setting("COMPOSE_FILE").is_some();
        let project = Self {
            options,
            files: paths.iter().map(|path| read_compose_file(origin, path)).collect::<Result<_, _>>()?,
            is_found_at_start: !is_named && directory == start,
            start: start.to_owned(),
            directory,
            name: options.project.clone().or_else(|| variables.setting("COMPOSE_PROJECT_NAME")),
            choices: StoredChoices::default(),
            variables,
            warnings: Vec::new(),
        };
        if let Some(name) = project.name.as_ref().filter(|name| !hosting_model::service::is_name(name)) {
            return Err(Error::new(Kind::Usage, format!("--project: invalid project name {name:?}"))
                .hint("Use at most 55 lowercase letters and digits, with _ and - allowed in between."));
        }
        Ok(project)
    }

    /// The project's name, if it has one.
    pub fn name(&self) -> Option<String> {
        let reader = self.reader();
        self.name.clone().or_else(|| reader.declared_name()).or_else(|| reader.name_of_directory())
    }

    /// Lets a proposal start from what the project runs. Without this, the project counts as new.
    #[must_use]
    pub fn with_choices(self, choices: StoredChoices) -> Self {
        Self { choices, ..self }
    }

    /// Whether the directory's `.env` or the environment sets a variable.
    pub fn sets_locally(&self, name: &str) -> bool {
        self.variables.peek(name).is_some()
    }

    /// Interprets the files. `stored` are the project's variables on the server, which override all others and are
    /// not sent.
    pub fn read(mut self, stored: BTreeMap<String, String>) -> Result<Sources, Error> {
        self.variables.stored = stored;
        let proposal = self.propose()?;
        self.stand_in_for_passwords();
        let additions = self.additions(proposal.as_ref());
        let mut reader = self.reader();
        // A name in the files is left to the loader, which reports an invalid one with its line.
        let is_declared = || reader.declared_name().is_some();
        let project = self.name.clone().or_else(|| reader.name_of_directory().filter(|_| !is_declared()));
        let stored_profiles = self.variables.stored.get("COMPOSE_PROFILES").cloned();
        if self.options.profile.is_empty()
            && let Some(list) = self.variables.setting("COMPOSE_PROFILES").or(stored_profiles)
        {
            reader.profiles = reader.profiles_from_env(project.as_deref(), &list);
        }
        reader.profiles.extend(self.options.is_preview.then(|| compose::PREVIEW_PROFILE.to_owned()));
        // Its comment names the variables that the files require, which the errors below have only as text.
        if self.options.is_preview {
            reader.with_input(project.as_deref(), compose::references)?;
        }
        let image_port =
            |service: &_| build_context::port_of(self.variables.origin, &self.directory, service);
        let added = reader
            .with_input(project.as_deref(), |input| additions.override_file(input, image_port))
            .map_err(|text| Error::new(Kind::Content, text))?;
        let mut files = self.files.clone();
        if !added.text.is_empty() {
            files.push(TextFile { name: OVERRIDE_FILE.to_owned(), text: added.text });
        }
        let with_additions =
            ProjectReader { files: &files, profiles: reader.profiles.clone(), ..self.reader() };
        let copy = with_additions.with_input(project.as_deref(), |input| self.options.app.copy_file(input));
        let copy = copy.map_err(|text| Error::new(Kind::Content, text))?;
        if !copy.text.is_empty() {
            files.push(TextFile { name: OVERRIDE_FILE.to_owned(), text: copy.text });
        }
        let mut sources =
            ProjectReader { files: &files, ..reader }.finish(project.as_deref(), self.options)?;
        let mut warnings = [self.warnings.clone(), added.warnings, sources.warnings.clone()].concat();
        warnings.extend(self.variables.shortened.values().cloned());
        sources.deploy.proposal = proposal.as_ref().map(|proposal| proposal.record.text());
        Ok(Sources { warnings, proposal, ..sources })
    }

    /// The server generates the password of a database that is new, and refuses the request otherwise.
    fn stand_in_for_passwords(&mut self) {
        for database in AppDatabase::all() {
            let (name, reference) = (database.password_variable(), database.password_reference());
            if self.files.iter().any(|file| file.text.contains(&reference)) && !self.sets_locally(&name) {
                self.variables.stored.entry(name).or_insert_with(|| "placeholder".to_owned());
            }
        }
    }

    /// The settings without the databases and volumes that the proposed app has anyway.
    fn additions(&self, proposal: Option<&Proposal>) -> Settings {
        let mut settings = self.options.app.clone();
        if let Some(proposed) = proposal.map(|proposal| &proposal.record.proposed) {
            settings.databases.retain(|database| proposed.added.contains(database.name()));
            settings.volumes.retain(|path| proposed.app.volumes.iter().all(|volume| volume.path != *path));
        }
        settings
    }

    fn reader(&self) -> ProjectReader<'_> {
        let (origin, directory) = (self.variables.origin, self.directory.as_path());
        let texts =
            ReferencedFiles { origin, directory, read: RefCell::default(), failure: RefCell::default() };
        ProjectReader {
            files: &self.files,
            texts,
            variables: &self.variables,
            profiles: self.options.profile.clone(),
        }
    }
}

/// The files of `--file`, else those of `COMPOSE_FILE`, else the default ones.
fn compose_files(start: &Path, options: &Options, variables: &Variables<'_>) -> Result<Vec<PathBuf>, Error> {
    if !options.files.is_empty() {
        return Ok(options.files.clone());
    }
    let Some(list) = variables.setting("COMPOSE_FILE") else {
        return find_default_files(variables.origin, start);
    };
    let separator = variables.setting("COMPOSE_PATH_SEPARATOR").unwrap_or_else(|| ":".to_owned());
    let base = start.strip_prefix(".").unwrap_or(start);
    Ok(list.split(&separator).map(|it| base.join(it)).collect())
}

/// Finds the Compose file and its override file in `start` or an ancestor. A checkout's parents are not searched.
fn find_default_files(origin: &Origin, start: &Path) -> Result<Vec<PathBuf>, Error> {
    let absolute_start =
        std::path::absolute(start).map_err(|error| Error::new(Kind::Failed, error.to_string()))?;
    let mut prefix = start.strip_prefix(".").unwrap_or(start).to_owned();
    for directory in absolute_start.ancestors() {
        let existing = |name: &&&str| origin.has_file(&directory.join(**name));
        if let Some(name) = DEFAULT_FILE_NAMES.iter().find(existing) {
            let override_file = OVERRIDE_FILE_NAMES.iter().find(existing);
            return Ok([name].into_iter().chain(override_file).map(|name| prefix.join(name)).collect());
        }
        if let Origin::Checkout(..) = origin {
            break;
        }
        prefix.push("..");
    }
    Ok(Vec::new())
}

/// The project directory, against which paths in Compose files are resolved.
fn directory_of(paths: &[PathBuf]) -> PathBuf {
    let first = paths.first().filter(|path| path.as_os_str() != "-").and_then(|path| path.parent());
    first.filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new(".")).to_owned()
}

fn read_compose_file(origin: &Origin, path: &Path) -> Result<TextFile, Error> {
    let name = if path.as_os_str() == "-" { "stdin".to_owned() } else { origin.display_path(path) };
    let limit = compose::MAX_TEXT as u64;
    let bytes = match path.as_os_str() == "-" {
        true => read_limited(std::io::stdin().lock(), "standard input", limit)?,
        false => read_file(origin, path, &name, limit)?,
    };
    Ok(TextFile { text: decode(&bytes, &name)?, name })
}

fn read_file(origin: &Origin, path: &Path, label: &str, limit: u64) -> Result<Vec<u8>, Error> {
    let file = origin.open(path).map_err(|error| read_error(label, &error))?;
    read_limited(file, label, limit)
}

fn read_limited(source: impl Read, label: &str, limit: u64) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    source.take(limit + 1).read_to_end(&mut bytes).map_err(|error| read_error(label, &error))?;
    if bytes.len() as u64 > limit {
        let text = format!("{label} exceeds {} KiB", limit >> 10);
        return Err(Error::new(Kind::Content, text));
    }
    Ok(bytes)
}

pub(crate) fn decode(bytes: &[u8], label: &str) -> Result<String, Error> {
    model::text::decode(bytes).map_err(|error| Error::new(Kind::Content, format!("{label} is {error}")))
}

fn read_error(label: &str, error: &std::io::Error) -> Error {
    let kind = match error.kind() {
        std::io::ErrorKind::NotFound => Kind::NotFound,
        _ => Kind::Failed,
    };
    Error::new(kind, format!("cannot read {label}: {error}"))
}

/// Variable values from the process environment, then from `.env` or the env files that replace it.
struct Variables<'a> {
    origin: &'a Origin,
    stored: BTreeMap<String, String>,
    from_files: BTreeMap<String, String>,
    /// A warning for each value of `from_files` that lost a part to an unset variable.
    shortened: BTreeMap<String, String>,
    /// Names that were looked up. Only these are sent.
    used: RefCell<BTreeSet<String>>,
    /// Whether only `stored` counts. The other values are for development, and no file of the user's asks for them.
    is_for_proposal: bool,
}

impl Variables<'_> {
    /// Adds the variables of the env files. Those already known keep their values.
    fn load(&mut self, options: &Options, directory: &Path) -> Result<(), Error> {
        let mut values = BTreeMap::new();
        for path in env_files(self.origin, options, directory) {
            let env = compose::Fallback(self.origin, &self.from_files);
            let file = self.origin.display_path(&path);
            let text = read_text(self.origin, &path)?;
            let shortened = dotenv::parse_into(&text, dotenv::Format::Standard, &env, &mut values)
                .map_err(|error| Error::new(Kind::Content, format!("{file}: {error}")))?;
            self.shortened
                .extend(shortened.iter().map(|value| (value.name.clone(), format!("{file}, {value}"))));
        }
        values.append(&mut self.from_files);
        self.from_files = values;
        Ok(())
    }

    fn peek(&self, name: &str) -> Option<String> {
        if self.is_for_proposal {
            return None;
        }
        self.origin.variable(name).or_else(|| self.from_files.get(name).cloned())
    }

    fn setting(&self, name: &str) -> Option<String> {
        self.peek(name).filter(|value| !value.is_empty())
    }
}

impl Lookup for Variables<'_> {
    fn get(&self, name: &str) -> Option<String> {
        self.used.borrow_mut().insert(name.to_owned());
        self.stored.get(name).cloned().or_else(|| self.peek(name))
    }
}

impl Lookup for Origin {
    fn get(&self, name: &str) -> Option<String> {
        self.variable(name)
    }
}

/// The files of `--env-file`, else those of `COMPOSE_ENV_FILES`, else `.env` unless `COMPOSE_DISABLE_ENV_FILE` is true.
fn env_files(origin: &Origin, options: &Options, directory: &Path) -> Vec<PathBuf> {
    if !options.env_file.is_empty() {
        return options.env_file.clone();
    }
    if let Some(list) = origin.variable("COMPOSE_ENV_FILES").filter(|list| !list.is_empty()) {
        return list.split(',').map(str::trim).filter(|path| !path.is_empty()).map(PathBuf::from).collect();
    }
    let disable = origin.variable("COMPOSE_DISABLE_ENV_FILE").unwrap_or_default().to_ascii_lowercase();
    let path = directory.join(".env");
    let is_read = !matches!(disable.as_str(), "1" | "t" | "true") && origin.has_file(&path);
    is_read.then_some(path).into_iter().collect()
}

/// What to do about a file that a repository lacks, usually because Git ignores it.
fn advice_for_uncommitted(reference: &compose::Reference) -> &'static str {
    match reference.kind {
        ReferenceKind::EnvFile => {
            "if it must stay out of Git, store it with muster env set PROJECT -f FILE (with --previews for previews); the project's variables can stand \
             in for one env file"
        }
        ReferenceKind::Secret => {
            "store it with muster secrets set PROJECT/NAME, and declare the secret with external: true"
        }
        ReferenceKind::Config => "commit it",
    }
}

fn read_text(origin: &Origin, path: &Path) -> Result<String, Error> {
    let name = origin.display_path(path);
    decode(&read_file(origin, path, &name, compose::MAX_TEXT as u64)?, &name)
}

/// Text files referenced by the Compose files, read on demand.
struct ReferencedFiles<'a> {
    origin: &'a Origin,
    directory: &'a Path,
    /// Files read so far. Only these are sent.
    read: RefCell<BTreeMap<String, String>>,
    /// Why a file that exists could not be read.
    failure: RefCell<Option<Error>>,
}

impl ReferencedFiles<'_> {
    /// Resolves a path against the project directory, or against the home directory after `~/`.
    fn path(&self, text: &str) -> PathBuf {
        self.origin
            .locate(self.directory, text)
            .components()
            .filter(|part| *part != Component::CurDir)
            .collect()
    }
}

impl Lookup for ReferencedFiles<'_> {
    fn get(&self, name: &str) -> Option<String> {
        let mut read = self.read.borrow_mut();
        if !read.contains_key(name) {
            let path = Some(self.path(name)).filter(|path| self.origin.has_file(path))?;
            let text =
                read_text(self.origin, &path).map_err(|error| self.failure.replace(Some(error))).ok()?;
            read.insert(name.to_owned(), text);
        }
        read.get(name).cloned()
    }
}

/// Collects the variables and files that the Compose files reference.
struct ProjectReader<'a> {
    files: &'a [TextFile],
    texts: ReferencedFiles<'a>,
    variables: &'a Variables<'a>,
    profiles: Vec<String>,
}

impl ProjectReader<'_> {
    fn finish(&self, project: Option<&str>, options: &Options) -> Result<Sources, Error> {
        let mut deploy =
            Deploy { files: self.files.to_vec(), profiles: self.profiles.clone(), ..Deploy::default() };
        let references = self.with_input(project, compose::references);
        if let Some(error) = self.texts.failure.take() {
            return Err(error);
        }
        let references = references?;
        let ignored = self.ignored_env_file(&references);
        for reference in &references {
            match ignored == Some(&reference.path) {
                true => drop(
                    self.texts.read.borrow_mut().insert(reference.path.clone(), ENV_FILE_STAND_IN.to_owned()),
                ),
                false => self.add(reference, &mut deploy)?,
            }
        }
        // Env files can reference variables too, so the full set is only known after this pass.
        let parsed = self.with_input(project, compose::parse)?;
        deploy.env_files = self.texts.read.take();
        let secret_variables = parsed.secrets.into_iter().filter_map(|secret| match secret.source {
            SecretSource::Variable(name) => Some(name),
            SecretSource::File(_) | SecretSource::Stored(_) => None,
        });
        let mut names = self.variables.used.borrow().clone();
        names.extend(secret_variables);
        let builds = self.builds(&parsed.services, options);
        for source in builds.values().flat_map(|it| it.secrets.values()) {
            match source {
                SecretSource::Variable(name) => drop(names.insert(name.clone())),
                SecretSource::File(path) => {
                    let bytes =
                        read_file(self.texts.origin, &self.texts.path(path), path, MAX_CONTENT_BYTES)?;
                    deploy.secret_files.insert(path.clone(), STANDARD.encode(bytes));
                }
                SecretSource::Stored(_) => {}
            }
        }
        deploy.variables =
            names.into_iter().filter_map(|name| Some((name.clone(), self.variables.peek(&name)?))).collect();
        let mounts = parsed.services.iter().flat_map(|service| &service.spec.container.mounts);
        let binds = mounts
            .filter_map(|mount| mount.bind_subpath())
            .map(hosting_model::service::bind::relative_path)
            .collect();
        Ok(Sources {
            project: parsed.name,
            warnings: self.ignored_mounts(&parsed.services),
            proposal: None,
            deploy,
            directory: self.texts.directory.to_owned(),
            binds,
            builds,
            owners: self.owners(&parsed.services),
        })
    }

    /// The env file that a checkout lacks, if the project's variables can be its content. With two, they could not say
    /// which services are to get which.
    fn ignored_env_file<'r>(&self, references: &'r [compose::Reference]) -> Option<&'r String> {
        let origin = self.texts.origin;
        let has_variables = self.variables.stored.keys().any(|name| !name.starts_with("MUSTER_"));
        let mut missing = references.iter().filter(|reference| {
            reference.kind == ReferenceKind::EnvFile
                && reference.required
                && !origin.exists(&self.texts.path(&reference.path))
        });
        let only = missing.next().filter(|_| missing.next().is_none())?;
        (matches!(origin, Origin::Checkout(..)) && has_variables).then_some(&only.path)
    }

    /// The services to build. One that names an image is pulled if its source is not on this machine.
    fn builds(&self, services: &[compose::Service], options: &Options) -> BTreeMap<String, compose::Build> {
        let has_source = |it: &compose::Build| {
            let origin = self.texts.origin;
            build_context::dockerfile(origin, self.texts.directory, it)
                .is_none_or(|path| origin.exists(&path))
        };
        let is_checkout = matches!(self.texts.origin, Origin::Checkout(..));
        let should_build = |build: &compose::Build| {
            // A registry's image is not the commit's code, so pulling it would make every push a no-op.
            let is_in_commit = is_checkout && !build.is_always_pulled && !is_remote(&build.context);
            build.should_build(options.build || is_in_commit, options.no_build)
                && (!build.has_image || options.build || has_source(build))
        };
        services
            .iter()
            .filter_map(|it| Some((it.name.clone(), it.build.clone().filter(should_build)?)))
            .collect()
    }

    /// Filters `COMPOSE_PROFILES`, which is shared by many projects. Profiles that this project lacks are dropped with
    /// a warning.
    fn profiles_from_env(&self, project: Option<&str>, list: &str) -> Vec<String> {
        let declared = self.with_input(project, compose::profiles);
        let names = list.split(',').map(str::trim).filter(|name| !name.is_empty());
        let (known, unknown): (Vec<&str>, Vec<&str>) =
            names.partition(|name| *name == "*" || declared.contains(*name));
        for name in unknown {
            self.texts.origin.warn(&format!("COMPOSE_PROFILES: no service has the profile {name}"));
        }
        known.into_iter().map(str::to_owned).collect()
    }

    fn declared_name(&self) -> Option<String> {
        if self.files.is_empty() {
            return None;
        }
        self.with_input(None, compose::declared_name)
    }

    fn name_of_directory(&self) -> Option<String> {
        let directory = std::fs::canonicalize(self.texts.directory).ok()?;
        compose::project_name(directory.file_name()?.to_str()?)
    }

    fn with_input<T>(&self, project: Option<&str>, callback: impl FnOnce(&Input<'_>) -> T) -> T {
        let files: Vec<SourceFile<'_>> =
            self.files.iter().map(|file| SourceFile { name: &file.name, text: &file.text }).collect();
        callback(&Input {
            files: &files,
            env: self.variables,
            profiles: &self.profiles,
            project,
            env_files: &self.texts,
        })
    }

    fn add(&self, reference: &compose::Reference, deploy: &mut Deploy) -> Result<(), Error> {
        let path = self.texts.path(&reference.path);
        let limit = match reference.kind {
            ReferenceKind::EnvFile => compose::MAX_TEXT as u64,
            ReferenceKind::Secret | ReferenceKind::Config => MAX_CONTENT_BYTES,
        };
        let label = self.texts.origin.display_path(&path);
        if !reference.required && !self.texts.origin.exists(&path) {
            return Ok(());
        }
        let bytes = read_file(self.texts.origin, &path, &label, limit).map_err(|mut error| {
            if error.kind == Kind::NotFound && matches!(self.texts.origin, Origin::Checkout(..)) {
                error.message = format!("{}; {}", error.message, advice_for_uncommitted(reference));
            }
            error.at(&reference.location)
        })?;
        let key = reference.path.clone();
        match reference.kind {
            ReferenceKind::EnvFile => drop(self.texts.read.borrow_mut().insert(key, decode(&bytes, &label)?)),
            ReferenceKind::Secret => drop(deploy.secret_files.insert(key, STANDARD.encode(bytes))),
            ReferenceKind::Config => drop(deploy.config_files.insert(key, STANDARD.encode(bytes))),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comment_in_a_legacy_encoding_is_refused_with_its_file_and_line() {
        let error = decode(b"A=1\n# caf\xe9\n", ".env").unwrap_err();
        assert_eq!(error.message, ".env is not valid UTF-8 (line 2); save it as UTF-8");
    }
}
