//! Compose files, and exactly what they ask for: the variables that they use, and the files that they
//! name. Nothing else is read, and nothing else is sent.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::{Component, Path, PathBuf};

use api::services::{Deploy, TextFile};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use compose::{Input, Lookup, ReferenceKind, SecretSource, SourceFile, dotenv};

use crate::{Error, Kind, Options, Origin};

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
pub struct Sources {
    /// The project's name.
    pub project: String,
    /// The sources of relative bind mounts, from the project directory.
    pub binds: BTreeSet<String>,
    pub(crate) deploy: Deploy,
    /// The project directory.
    pub(crate) directory: PathBuf,
    /// The services that are built.
    pub(crate) builds: BTreeMap<String, compose::Build>,
}

/// Compose files and variables that have been found but not interpreted.
pub struct Project<'a> {
    options: &'a Options,
    known: Known<'a>,
    files: Vec<TextFile>,
    directory: PathBuf,
}

impl<'a> Project<'a> {
    /// Reads the Compose files and `.env`. Without files in the options, they are looked for from `start`.
    pub fn open(origin: &'a Origin, start: &Path, options: &'a Options) -> Result<Self, Error> {
        let mut known =
            Known { origin, from_files: BTreeMap::new(), stored: BTreeMap::new(), asked: RefCell::default() };
        // The first env file can choose the Compose files, whose directory can have a `.env` of its own.
        let first = if options.files.is_empty() { start.to_owned() } else { directory_of(&options.files) };
        known.load(options, &first)?;
        let paths = compose_files(start, options, &known)?;
        let directory = directory_of(&paths);
        if directory != first {
            known.load(options, &directory)?;
        }
        let files = paths.iter().map(|path| text_of(origin, path)).collect::<Result<Vec<_>, _>>()?;
        let project = Self { options, known, files, directory };
        if let Some(name) = project.wanted().filter(|name| !model::service::is_name(name)) {
            return Err(Error::new(Kind::Usage, format!("--project: invalid project name {name:?}"))
                .hint("Use at most 55 lowercase letters and digits, with _ and - allowed in between."));
        }
        Ok(project)
    }

    /// The project's name, if it has one.
    pub fn name(&self) -> Option<String> {
        let reading = self.reading();
        self.wanted()
            .or_else(|| reading.with(None, compose::declared_name))
            .or_else(|| reading.name_of_directory())
    }

    /// Interprets the files. `stored` are the project's variables on the server, which override all others and are
    /// not sent.
    pub fn read(mut self, stored: BTreeMap<String, String>) -> Result<Sources, Error> {
        self.known.stored = stored;
        let mut reading = self.reading();
        // A name in the files is left to the loader, which reports an invalid one with its line.
        let is_declared = || reading.with(None, compose::declared_name).is_some();
        let project = self.wanted().or_else(|| reading.name_of_directory().filter(|_| !is_declared()));
        if let Some(list) = self.known.setting("COMPOSE_PROFILES").filter(|_| self.options.profile.is_empty())
        {
            reading.profiles = reading.of_environment(project.as_deref(), &list);
        }
        reading.finish(project.as_deref(), self.options)
    }

    fn wanted(&self) -> Option<String> {
        self.options.project.clone().or_else(|| self.known.setting("COMPOSE_PROJECT_NAME"))
    }

    fn reading(&self) -> Reading<'_> {
        let (origin, directory) = (self.known.origin, self.directory.as_path());
        let texts = Texts { origin, directory, read: RefCell::default(), failure: RefCell::default() };
        Reading { files: &self.files, texts, known: &self.known, profiles: self.options.profile.clone() }
    }
}

/// The files of `--file`, else those of `COMPOSE_FILE`, else the default ones.
fn compose_files(start: &Path, args: &Options, known: &Known<'_>) -> Result<Vec<PathBuf>, Error> {
    if !args.files.is_empty() {
        return Ok(args.files.clone());
    }
    let Some(list) = known.setting("COMPOSE_FILE") else { return found(known.origin, start) };
    let separator = known.setting("COMPOSE_PATH_SEPARATOR").unwrap_or_else(|| ":".to_owned());
    let base = start.strip_prefix(".").unwrap_or(start);
    Ok(list.split(&separator).map(|it| base.join(it)).collect())
}

/// The Compose file of a directory or of one above it, with its override file. A checkout's parents are not searched.
fn found(origin: &Origin, start: &Path) -> Result<Vec<PathBuf>, Error> {
    let here = std::path::absolute(start).map_err(|error| Error::new(Kind::Failed, error.to_string()))?;
    let mut prefix = start.strip_prefix(".").unwrap_or(start).to_owned();
    for directory in here.ancestors() {
        let existing = |name: &&&str| origin.has_file(&directory.join(**name));
        if let Some(name) = NAMES.iter().find(existing) {
            let over = OVERRIDES.iter().find(existing);
            return Ok([name].into_iter().chain(over).map(|name| prefix.join(name)).collect());
        }
        if let Origin::Checkout(_) = origin {
            return Err(Error::new(
                Kind::NotFound,
                format!("no {} found in /{}", NAMES[0], origin.shown(start)),
            ));
        }
        prefix.push("..");
    }
    Err(Error::new(Kind::NotFound, format!("no {} found in this directory or its parents", NAMES[0]))
        .hint("Specify the Compose file with --file."))
}

/// Paths that Compose files name are meant from here.
fn directory_of(paths: &[PathBuf]) -> PathBuf {
    let first = paths.first().filter(|path| path.as_os_str() != "-").and_then(|path| path.parent());
    first.filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new(".")).to_owned()
}

fn text_of(origin: &Origin, path: &Path) -> Result<TextFile, Error> {
    let name = if path.as_os_str() == "-" { "stdin".to_owned() } else { origin.shown(path) };
    let limit = compose::MAX_TEXT as u64;
    let bytes = match path.as_os_str() == "-" {
        true => taken(std::io::stdin().lock(), "standard input", limit)?,
        false => content(origin, path, &name, limit)?,
    };
    Ok(TextFile { text: decode(&bytes, &name)?, name })
}

fn content(origin: &Origin, path: &Path, what: &str, limit: u64) -> Result<Vec<u8>, Error> {
    let file = origin.open(path).map_err(|error| unreadable(what, &error))?;
    taken(file, what, limit)
}

fn taken(source: impl Read, what: &str, limit: u64) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    source.take(limit + 1).read_to_end(&mut bytes).map_err(|error| unreadable(what, &error))?;
    if bytes.len() as u64 > limit {
        let text = format!("{what} exceeds {} KiB", limit >> 10);
        return Err(Error::new(Kind::Content, text));
    }
    Ok(bytes)
}

/// Decodes UTF-8, or UTF-16 with a byte order mark. Comment lines may be in a legacy encoding.
pub(crate) fn decode(bytes: &[u8], what: &str) -> Result<String, Error> {
    let invalid =
        |cause: String| Error::new(Kind::Content, format!("{what}:{cause}; save the file as UTF-8"));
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

fn unreadable(what: &str, error: &std::io::Error) -> Error {
    let kind = match error.kind() {
        std::io::ErrorKind::NotFound => Kind::NotFound,
        _ => Kind::Failed,
    };
    Error::new(kind, format!("cannot read {what}: {error}"))
}

/// Values of variables: of this process, then those of `.env` or of the files that were named instead.
struct Known<'a> {
    origin: &'a Origin,
    stored: BTreeMap<String, String>,
    from_files: BTreeMap<String, String>,
    /// What was asked for, which is what is sent.
    asked: RefCell<BTreeSet<String>>,
}

impl Known<'_> {
    /// Adds the variables of the env files. Those already known keep their values.
    fn load(&mut self, args: &Options, directory: &Path) -> Result<(), Error> {
        let mut values = BTreeMap::new();
        for path in env_files(self.origin, args, directory) {
            let env = compose::Fallback(self.origin, &self.from_files);
            dotenv::parse_into(&read_text(self.origin, &path)?, dotenv::Format::Usual, &env, &mut values)
                .map_err(|error| {
                    Error::new(Kind::Content, format!("{}: {error}", self.origin.shown(&path)))
                })?;
        }
        values.append(&mut self.from_files);
        self.from_files = values;
        Ok(())
    }

    fn peek(&self, name: &str) -> Option<String> {
        self.origin.variable(name).or_else(|| self.from_files.get(name).cloned())
    }

    fn setting(&self, name: &str) -> Option<String> {
        self.peek(name).filter(|value| !value.is_empty())
    }
}

impl Lookup for Known<'_> {
    fn get(&self, name: &str) -> Option<String> {
        self.asked.borrow_mut().insert(name.to_owned());
        self.stored.get(name).cloned().or_else(|| self.peek(name))
    }
}

impl Lookup for Origin {
    fn get(&self, name: &str) -> Option<String> {
        self.variable(name)
    }
}

/// The files of `--env-file`, else those of `COMPOSE_ENV_FILES`, else `.env` unless `COMPOSE_DISABLE_ENV_FILE` is true.
fn env_files(origin: &Origin, args: &Options, directory: &Path) -> Vec<PathBuf> {
    if !args.env_file.is_empty() {
        return args.env_file.clone();
    }
    if let Some(list) = origin.variable("COMPOSE_ENV_FILES").filter(|list| !list.is_empty()) {
        return list.split(',').filter(|path| !path.is_empty()).map(PathBuf::from).collect();
    }
    let disable = origin.variable("COMPOSE_DISABLE_ENV_FILE").unwrap_or_default().to_ascii_lowercase();
    let path = directory.join(".env");
    let is_read = !matches!(disable.as_str(), "1" | "t" | "true") && origin.has_file(&path);
    is_read.then_some(path).into_iter().collect()
}

fn read_text(origin: &Origin, path: &Path) -> Result<String, Error> {
    let name = origin.shown(path);
    decode(&content(origin, path, &name, compose::MAX_TEXT as u64)?, &name)
}

/// Text files that Compose files name, read when the loader asks for them.
struct Texts<'a> {
    origin: &'a Origin,
    directory: &'a Path,
    /// What has been read, which is what is sent.
    read: RefCell<BTreeMap<String, String>>,
    /// Why a file that exists could not be read.
    failure: RefCell<Option<Error>>,
}

impl Texts<'_> {
    /// Resolves a path against the project directory, or against the home directory after `~/`.
    fn path(&self, text: &str) -> PathBuf {
        self.origin
            .locate(self.directory, text)
            .components()
            .filter(|part| *part != Component::CurDir)
            .collect()
    }
}

impl Lookup for Texts<'_> {
    fn get(&self, name: &str) -> Option<String> {
        let mut read = self.read.borrow_mut();
        if !read.contains_key(name) {
            let path = Some(self.path(name)).filter(|path| self.origin.has_file(path))?;
            let text =
                read_text(self.origin, &path).map_err(|failure| self.failure.replace(Some(failure))).ok()?;
            read.insert(name.to_owned(), text);
        }
        read.get(name).cloned()
    }
}

/// Compose files while what they ask for is gathered.
struct Reading<'a> {
    files: &'a [TextFile],
    texts: Texts<'a>,
    known: &'a Known<'a>,
    profiles: Vec<String>,
}

impl Reading<'_> {
    fn finish(&self, project: Option<&str>, args: &Options) -> Result<Sources, Error> {
        let mut deploy =
            Deploy { files: self.files.to_vec(), profiles: self.profiles.clone(), ..Deploy::default() };
        let references = self.with(project, compose::references);
        if let Some(failure) = self.texts.failure.take() {
            return Err(failure);
        }
        for reference in references? {
            self.add(&reference, &mut deploy)?;
        }
        // Files with variables use variables in turn, so only now all are known.
        let read = self.with(project, compose::parse)?;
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
                    let bytes = content(self.texts.origin, &self.texts.path(path), path, MAX_CONTENT)?;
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
    fn builds(&self, services: &[compose::Service], args: &Options) -> BTreeMap<String, compose::Build> {
        let has_source = |it: &compose::Build| {
            let origin = self.texts.origin;
            crate::build_context::dockerfile(origin, self.texts.directory, it)
                .is_none_or(|path| origin.exists(&path))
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
            self.texts.origin.warn(&format!("COMPOSE_PROFILES: no service has the profile {name}"));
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

    fn add(&self, reference: &compose::Reference, deploy: &mut Deploy) -> Result<(), Error> {
        let path = self.texts.path(&reference.path);
        let limit = match reference.kind {
            ReferenceKind::EnvFile => compose::MAX_TEXT as u64,
            ReferenceKind::Secret | ReferenceKind::Config => MAX_CONTENT,
        };
        let what = self.texts.origin.shown(&path);
        if !reference.required && !self.texts.origin.exists(&path) {
            return Ok(());
        }
        let bytes = content(self.texts.origin, &path, &what, limit)
            .map_err(|failure| failure.at(&reference.named_at))?;
        let key = reference.path.clone();
        match reference.kind {
            ReferenceKind::EnvFile => drop(self.texts.read.borrow_mut().insert(key, decode(&bytes, &what)?)),
            ReferenceKind::Secret => drop(deploy.secret_files.insert(key, STANDARD.encode(bytes))),
            ReferenceKind::Config => drop(deploy.config_files.insert(key, STANDARD.encode(bytes))),
        }
        Ok(())
    }
}
