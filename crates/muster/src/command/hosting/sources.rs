//! Compose files on this machine, and exactly what they ask for: the variables that they use, and the files that they
//! name. Nothing else is read, and nothing else is sent.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::{Component, Path, PathBuf};

use api::services::{Deploy, TextFile};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use compose::{Input, Lookup, Problem, ReferenceKind, SecretSource, SourceFile, dotenv};

use crate::cli::ComposeArgs;
use crate::failure::{Failure, Kind};
use crate::output::{self, safe};

/// Names that are looked for, the first wins, as Docker Compose has them.
const NAMES: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
/// A file of one of these names beside it goes over it.
const OVERRIDES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];
/// The server takes no larger content of a secret or configuration.
const MAX_CONTENT: u64 = 512 << 10;

/// What is to be deployed.
pub(super) struct Sources {
    pub(super) project: String,
    pub(super) deploy: Deploy,
    /// The project directory.
    pub(super) directory: PathBuf,
    /// The sources of relative bind mounts, from the project directory.
    pub(super) binds: BTreeSet<String>,
    /// The services that are built.
    pub(super) builds: BTreeMap<String, compose::Build>,
}

/// Reads what the flags mean.
pub(super) fn read(args: &ComposeArgs) -> Result<Sources, Failure> {
    let mut known = Known::default();
    // The first env file can choose the Compose files, whose directory can have a `.env` of its own.
    known.load(args, &directory_of(&args.files))?;
    let paths = compose_files(args, &known)?;
    let directory = directory_of(&paths);
    if directory != directory_of(&args.files) {
        known.load(args, &directory)?;
    }
    let files = paths.iter().map(|path| text_of(path)).collect::<Result<Vec<_>, _>>()?;
    let named = |name: &str| known.peek(name).filter(|value| !value.is_empty());
    let wanted = args.project.clone().or_else(|| named("COMPOSE_PROJECT_NAME"));
    if let Some(name) = wanted.as_deref().filter(|name| !model::service::is_name(name)) {
        return Err(Failure::usage(format!("--project: invalid project name {name:?}"))
            .hint("Use at most 55 lowercase letters and digits, with _ and - allowed in between."));
    }
    let texts = Texts { directory: &directory, read: RefCell::default(), failure: RefCell::default() };
    let mut reading = Reading { files: &files, texts, known: &known, profiles: args.profile.clone() };
    // A name in the files is left to the loader, which reports an invalid one with its line.
    let is_declared = || reading.with(None, compose::declared_name).is_some();
    let project = wanted.or_else(|| reading.name_of_directory().filter(|_| !is_declared()));
    if let Some(list) = named("COMPOSE_PROFILES").filter(|_| args.profile.is_empty()) {
        reading.profiles = reading.of_environment(project.as_deref(), &list);
    }
    reading.finish(project.as_deref(), args)
}

/// The files of `--file`, else those of `COMPOSE_FILE`, else the default ones.
fn compose_files(args: &ComposeArgs, known: &Known) -> Result<Vec<PathBuf>, Failure> {
    if !args.files.is_empty() {
        return Ok(args.files.clone());
    }
    let setting = |name: &str| known.peek(name).filter(|value| !value.is_empty());
    let Some(list) = setting("COMPOSE_FILE") else { return found(Path::new(".")) };
    Ok(list.split(setting("COMPOSE_PATH_SEPARATOR").as_deref().unwrap_or(":")).map(PathBuf::from).collect())
}

/// The Compose file of a directory or of one above it, with its override file.
fn found(start: &Path) -> Result<Vec<PathBuf>, Failure> {
    let here = std::path::absolute(start).map_err(|error| Failure::of(&error))?;
    let mut prefix = PathBuf::new();
    for directory in here.ancestors() {
        let existing = |name: &&&str| directory.join(**name).is_file();
        if let Some(name) = NAMES.iter().find(existing) {
            let over = OVERRIDES.iter().find(existing);
            return Ok([name].into_iter().chain(over).map(|name| prefix.join(name)).collect());
        }
        prefix.push("..");
    }
    Err(Failure::new(Kind::NotFound, format!("no {} found in this directory or its parents", NAMES[0]))
        .hint("Specify the Compose file with --file."))
}

/// Paths that Compose files name are meant from here.
fn directory_of(paths: &[PathBuf]) -> PathBuf {
    let first = paths.first().filter(|path| path.as_os_str() != "-").and_then(|path| path.parent());
    first.filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new(".")).to_owned()
}

fn text_of(path: &Path) -> Result<TextFile, Failure> {
    let name = if path.as_os_str() == "-" { "stdin".to_owned() } else { path.display().to_string() };
    let limit = compose::MAX_TEXT as u64;
    let bytes = match name.as_str() {
        "stdin" => taken(std::io::stdin().lock(), "standard input", limit)?,
        name => content(path, name, limit)?,
    };
    Ok(TextFile { text: decode(&bytes, &name)?, name })
}

fn content(path: &Path, what: &str, limit: u64) -> Result<Vec<u8>, Failure> {
    let file = std::fs::File::open(path).map_err(|error| unreadable(what, &error))?;
    taken(file, what, limit)
}

fn taken(source: impl Read, what: &str, limit: u64) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    source.take(limit + 1).read_to_end(&mut bytes).map_err(|error| unreadable(what, &error))?;
    if bytes.len() as u64 > limit {
        let text = format!("{} exceeds {} KiB", safe(what), limit >> 10);
        return Err(Failure::new(Kind::Content, text));
    }
    Ok(bytes)
}

/// Decodes UTF-8, or UTF-16 with a byte order mark. Comment lines may be in a legacy encoding.
pub(super) fn decode(bytes: &[u8], what: &str) -> Result<String, Failure> {
    let invalid = |cause: String| {
        Failure::new(Kind::Content, format!("{}:{cause}; save the file as UTF-8", safe(what)))
    };
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let (pairs, rest) = bytes.as_chunks();
        let text = char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<String, _>>();
        text.ok().filter(|_| rest.is_empty()).ok_or_else(|| invalid(" invalid UTF-16".to_owned()))
    };
    let is_invalid =
        |line: &[u8]| str::from_utf8(line).is_err() && !line.trim_ascii_start().starts_with(b"#");
    match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        _ => match bytes.split(|byte| *byte == b'\n').position(is_invalid) {
            Some(index) => Err(invalid(format!("{}: invalid UTF-8", index + 1))),
            None => Ok(String::from_utf8_lossy(bytes).into_owned()),
        },
    }
}

fn unreadable(what: &str, error: &std::io::Error) -> Failure {
    let kind = match error.kind() {
        std::io::ErrorKind::NotFound => Kind::NotFound,
        _ => Kind::Failed,
    };
    Failure::new(kind, format!("cannot read {}: {error}", safe(what)))
}

/// Values of variables: of this process, then those of `.env` or of the files that were named instead.
#[derive(Default)]
struct Known {
    from_files: BTreeMap<String, String>,
    /// What was asked for, which is what is sent.
    asked: RefCell<BTreeSet<String>>,
}

impl Known {
    /// Adds the variables of the env files. Those already known keep their values.
    fn load(&mut self, args: &ComposeArgs, directory: &Path) -> Result<(), Failure> {
        let mut values = BTreeMap::new();
        for path in env_files(args, directory) {
            let env = compose::Fallback(&Process, &self.from_files);
            dotenv::parse_into(&read_text(&path)?, dotenv::Format::Usual, &env, &mut values).map_err(
                |error| {
                    Failure::new(Kind::Content, safe(&format!("{}: {error}", path.display())).to_string())
                },
            )?;
        }
        values.append(&mut self.from_files);
        self.from_files = values;
        Ok(())
    }

    fn peek(&self, name: &str) -> Option<String> {
        Process.get(name).or_else(|| self.from_files.get(name).cloned())
    }
}

impl Lookup for Known {
    fn get(&self, name: &str) -> Option<String> {
        self.asked.borrow_mut().insert(name.to_owned());
        self.peek(name)
    }
}

/// The environment of this process; what is no text is not there.
struct Process;

impl Lookup for Process {
    fn get(&self, name: &str) -> Option<String> {
        // Some names make the system's call panic; no variable can have them.
        let is_possible = !name.is_empty() && !name.contains(['=', '\0']);
        is_possible.then(|| std::env::var(name).ok()).flatten()
    }
}

/// The files of `--env-file`, else those of `COMPOSE_ENV_FILES`, else `.env` unless `COMPOSE_DISABLE_ENV_FILE` is true.
fn env_files(args: &ComposeArgs, directory: &Path) -> Vec<PathBuf> {
    if !args.env_file.is_empty() {
        return args.env_file.clone();
    }
    if let Some(list) = Process.get("COMPOSE_ENV_FILES").filter(|list| !list.is_empty()) {
        return list.split(',').filter(|path| !path.is_empty()).map(PathBuf::from).collect();
    }
    let disable = Process.get("COMPOSE_DISABLE_ENV_FILE").unwrap_or_default().to_ascii_lowercase();
    let path = directory.join(".env");
    let is_read = !matches!(disable.as_str(), "1" | "t" | "true") && path.exists() && !path.is_dir();
    is_read.then_some(path).into_iter().collect()
}

fn read_text(path: &Path) -> Result<String, Failure> {
    let name = path.display().to_string();
    decode(&content(path, &name, compose::MAX_TEXT as u64)?, &name)
}

/// Text files that Compose files name, read when the loader asks for them.
struct Texts<'a> {
    directory: &'a Path,
    /// What has been read, which is what is sent.
    read: RefCell<BTreeMap<String, String>>,
    /// Why a file that exists could not be read.
    failure: RefCell<Option<Failure>>,
}

impl Texts<'_> {
    /// Resolves a path against the project directory, or against the home directory after `~/`.
    fn path(&self, text: &str) -> PathBuf {
        match (text.strip_prefix("~/"), std::env::var_os("HOME")) {
            (Some(rest), Some(home)) => Path::new(&home).join(rest),
            _ => self.directory.join(text).components().filter(|part| *part != Component::CurDir).collect(),
        }
    }
}

impl Lookup for Texts<'_> {
    fn get(&self, name: &str) -> Option<String> {
        let mut read = self.read.borrow_mut();
        if !read.contains_key(name) {
            let path = Some(self.path(name)).filter(|path| path.exists() && !path.is_dir())?;
            let text = read_text(&path).map_err(|failure| self.failure.replace(Some(failure))).ok()?;
            read.insert(name.to_owned(), text);
        }
        read.get(name).cloned()
    }
}

/// Compose files while what they ask for is gathered.
struct Reading<'a> {
    files: &'a [TextFile],
    texts: Texts<'a>,
    known: &'a Known,
    profiles: Vec<String>,
}

impl Reading<'_> {
    fn finish(&self, project: Option<&str>, args: &ComposeArgs) -> Result<Sources, Failure> {
        let mut deploy = Deploy {
            files: self.files.to_vec(),
            profiles: self.profiles.clone(),
            force: args.force,
            ..Deploy::default()
        };
        let references = self.with(project, compose::references);
        if let Some(failure) = self.texts.failure.take() {
            return Err(failure);
        }
        for reference in references.map_err(told)? {
            self.add(&reference, &mut deploy)?;
        }
        // Files with variables use variables in turn, so only now all are known.
        let read = self.with(project, compose::parse).map_err(told)?;
        deploy.env_files = self.texts.read.take();
        let of_secrets = read.secrets.into_iter().filter_map(|secret| match secret.source {
            SecretSource::Variable(name) => Some(name),
            SecretSource::File(_) | SecretSource::Stored(_) => None,
        });
        let mut names = self.known.asked.borrow().clone();
        names.extend(of_secrets);
        let builds = self.builds(&read.services, args);
        for source in builds.values().flat_map(|it| it.secrets.values()) {
            match source {
                SecretSource::Variable(name) => drop(names.insert(name.clone())),
                SecretSource::File(path) => {
                    let bytes = content(&self.texts.path(path), path, MAX_CONTENT)?;
                    deploy.secret_files.insert(path.clone(), STANDARD.encode(bytes));
                }
                SecretSource::Stored(_) => {}
            }
        }
        deploy.variables =
            names.into_iter().filter_map(|name| Some((name.clone(), self.known.peek(&name)?))).collect();
        let mounts = read.services.iter().flat_map(|service| &service.spec.container.mounts);
        let binds = mounts
            .filter_map(|mount| mount.bind_subpath())
            .map(model::service::bind::relative_path)
            .collect();
        Ok(Sources { project: read.name, deploy, directory: self.texts.directory.to_owned(), binds, builds })
    }

    /// The services to build. One that names an image is pulled if its source is not on this machine.
    fn builds(&self, services: &[compose::Service], args: &ComposeArgs) -> BTreeMap<String, compose::Build> {
        let has_source = |it: &compose::Build| {
            super::build_context::dockerfile(self.texts.directory, it).is_none_or(|path| path.exists())
        };
        let wanted = |it: &compose::Build| {
            it.is_wanted(args.build, args.no_build) && (!it.has_image || args.build || has_source(it))
        };
        services.iter().filter_map(|it| Some((it.name.clone(), it.build.clone().filter(wanted)?))).collect()
    }

    /// The environment names profiles for many projects at once: those that this one does not have are told and left out.
    fn of_environment(&self, project: Option<&str>, list: &str) -> Vec<String> {
        let there = self.with(project, compose::profiles);
        let names = list.split(',').map(str::trim).filter(|name| !name.is_empty());
        let (known, unknown): (Vec<&str>, Vec<&str>) =
            names.partition(|name| *name == "*" || there.contains(*name));
        for name in unknown {
            output::warning(&format!("COMPOSE_PROFILES: no service has the profile {}", safe(name)));
        }
        known.into_iter().map(str::to_owned).collect()
    }

    fn name_of_directory(&self) -> Option<String> {
        let directory = std::fs::canonicalize(self.texts.directory).ok()?;
        compose::project_name(directory.file_name()?.to_str()?)
    }

    fn with<T>(&self, project: Option<&str>, then: impl FnOnce(&Input<'_>) -> T) -> T {
        let files: Vec<SourceFile<'_>> =
            self.files.iter().map(|file| SourceFile { name: &file.name, text: &file.text }).collect();
        then(&Input {
            files: &files,
            env: self.known,
            profiles: &self.profiles,
            project,
            env_files: &self.texts,
        })
    }

    fn add(&self, reference: &compose::Reference, deploy: &mut Deploy) -> Result<(), Failure> {
        let path = self.texts.path(&reference.path);
        let limit = match reference.kind {
            ReferenceKind::EnvFile => compose::MAX_TEXT as u64,
            ReferenceKind::Secret | ReferenceKind::Config => MAX_CONTENT,
        };
        let what = path.display().to_string();
        if !reference.required && !path.exists() {
            return Ok(());
        }
        let bytes = content(&path, &what, limit).map_err(|failure| failure.at(&safe(&reference.named_at)))?;
        let key = reference.path.clone();
        match reference.kind {
            ReferenceKind::EnvFile => drop(self.texts.read.borrow_mut().insert(key, decode(&bytes, &what)?)),
            ReferenceKind::Secret => drop(deploy.secret_files.insert(key, STANDARD.encode(bytes))),
            ReferenceKind::Config => drop(deploy.config_files.insert(key, STANDARD.encode(bytes))),
        }
        Ok(())
    }
}

/// All problems on standard error, as compilers write them, and how many there are.
fn told(problems: Vec<Problem>) -> Failure {
    let count = problems.iter().filter(|problem| problem.severity == compose::Severity::Error).count();
    problems.iter().for_each(|problem| output::note(&safe(&problem.to_string())));
    wrong(count)
}

/// The failure after problems that were told.
pub(super) fn wrong(count: usize) -> Failure {
    let errors = super::counted(count, "error", "errors");
    Failure::new(Kind::Content, format!("the Compose files have {errors}: nothing was changed"))
}
