//! Proposes the app for a directory without a Compose file. Its own Dockerfile wins, and `detect` writes one otherwise.
//! Each proposal starts from the one that the project runs, so that neither an upgrade of Muster nor a commit takes its data.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

use compose::app::{BuildSettings, Circumstances, Detection, Proposed, Record, Settings};
use compose::dockerfile::Dockerfile;
use detect::{App, Stop};
use hosting_api::services::source::StoredChoices;
use hosting_model::database::AppDatabase;

use crate::tree::DirectoryTree;
use crate::{DEFAULT_FILE_NAMES, Error, Kind, Origin, build_context};

/// What a proposal is made from.
pub struct Proposer<'a> {
    pub origin: &'a Origin,
    /// The directory that is deployed.
    pub start: &'a Path,
    pub settings: &'a Settings,
    pub choices: &'a StoredChoices,
    /// The project's variables.
    pub variables: &'a BTreeMap<String, String>,
    /// Whether to read the repository anew, even if it is unchanged.
    pub is_forced: bool,
}

pub struct Proposal {
    pub record: Record,
    /// Each part of the app, with its reason.
    pub text: Vec<String>,
    /// Whether it has a part that the project lacks.
    pub is_new: bool,
    pub warnings: Vec<String>,
}

impl Proposal {
    /// The Dockerfile and the ignore rules, unless the repository has its own Dockerfile.
    pub fn generated(&self) -> Option<&detect::Proposal> {
        self.record.detection.as_ref().map(|detection| &detection.proposal)
    }
}

/// Which processes an app gets that has run from its Dockerfile without them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Processes {
    AsDeployed,
    All,
}

/// Where the app is.
struct Place<'a> {
    tree: DirectoryTree<'a>,
    /// The directory that is deployed, from the tree's root.
    base: Vec<String>,
}

impl Place<'_> {
    /// A path from the tree's root, as one from the directory that is deployed.
    fn relative(&self, path: &str) -> String {
        let names: Vec<&str> = path.split('/').filter(|name| !name.is_empty()).collect();
        let shared =
            self.base.iter().zip(&names).take_while(|(first, second)| first.as_str() == **second).count();
        let mut steps = vec![".."; self.base.len() - shared];
        steps.extend(&names[shared..]);
        if steps.is_empty() { ".".to_owned() } else { steps.join("/") }
    }
}

impl Proposer<'_> {
    /// Fails with [`Kind::NotFound`] only if there is no app at all.
    pub fn propose(&self) -> Result<Proposal, Error> {
        self.propose_with(Processes::AsDeployed)
    }

    /// Like [`Self::propose`], for files that the user keeps and reads.
    pub fn propose_to_keep(&self) -> Result<Proposal, Error> {
        self.propose_with(Processes::All)
    }

    fn propose_with(&self, processes: Processes) -> Result<Proposal, Error> {
        self.settings.validate().map_err(|text| Error::new(Kind::Usage, text))?;
        let stored = self.choices.proposal.as_deref().map(Record::parse).transpose();
        let stored = stored.map_err(|text| Error::new(Kind::Failed, text))?;
        let no_record = Record::default();
        let earlier = stored.as_ref().unwrap_or(&no_record);
        let settings = match self.origin {
            Origin::Local(_) => self.settings.build.over(&earlier.settings),
            // A source stores its own settings.
            Origin::Checkout(..) => self.settings.build.over(&BuildSettings::default()),
        };
        let mut warnings = Vec::new();
        let mut record = self.find(settings, earlier, &mut warnings)?;
        if record.detection.is_none() {
            let app = &mut record.proposed.app;
            record.ignored =
                if self.predates_proposals() { Some(app.clone()) } else { earlier.ignored.clone() };
            if let Some(ignored) = &mut record.ignored {
                leave_out_data(app, ignored);
                if processes == Processes::AsDeployed {
                    warnings.extend(leave_out_processes(app, ignored));
                }
            }
        }
        let mut added = self.settings.databases.clone();
        added.extend(self.choices.added_databases.iter().filter_map(|name| AppDatabase::named(name)));
        let project = Circumstances { earlier: &earlier.proposed, added: &added, variables: self.variables };
        warnings.extend(record.proposed.merge(&project));
        let names: BTreeSet<String> = self.variables.keys().cloned().collect();
        Ok(Proposal {
            text: record.proposed.describe(&earlier.proposed, &names),
            is_new: record.proposed.adds_to(&earlier.proposed, &names),
            record,
            warnings,
        })
    }

    fn find(
        &self,
        settings: BuildSettings,
        earlier: &Record,
        warnings: &mut Vec<String>,
    ) -> Result<Record, Error> {
        let place = self.place()?;
        let mut directory = place.base.clone();
        directory.extend(names_of(Path::new(settings.directory.as_deref().unwrap_or_default()))?);
        let mut options = detect::Options {
            directory: Some(directory.join("/"))
                .filter(|path| !path.is_empty() || settings.directory.is_some()),
            version: settings.runtime_version.clone(),
            build_command: settings.build_command.clone(),
            start_command: settings.start_command.clone(),
            choices: earlier
                .detection
                .as_ref()
                .map(|found| found.proposal.choices.clone())
                .unwrap_or_default(),
            // Muster's own come with the first deployment, and must not make the second one differ.
            variables: self.variables.keys().filter(|name| !name.starts_with("MUSTER_")).cloned().collect(),
        };
        let mut record = Record { settings, ..Record::default() };
        if self.with_own_dockerfile(&place, &options, earlier, &mut record, warnings)? {
            return Ok(record);
        }
        let detection = self.detect(&place.tree, &options, earlier).map_err(|stop| self.stopped(&stop))?;
        // The one app of a monorepo can have a Dockerfile too.
        options.directory.clone_from(&detection.proposal.choices.directory);
        if self.with_own_dockerfile(&place, &options, earlier, &mut record, warnings)? {
            return Ok(record);
        }
        let found = &detection.proposal;
        record.proposed = Proposed {
            summary: found.summary.clone(),
            context: place.relative(&found.context),
            is_generated: true,
            port: Some(found.port),
            build_arguments: found.build_arguments.clone(),
            app: found.app.clone(),
            ..Proposed::default()
        };
        record.detection = Some(detection);
        Ok(record)
    }

    /// Whether the project runs without a stored proposal.
    fn predates_proposals(&self) -> bool {
        self.choices.is_deployed && self.choices.proposal.is_none()
    }

    /// A source's path can be a package of a workspace, whose root the build needs.
    fn place(&self) -> Result<Place<'_>, Error> {
        let (root, base) = match self.origin {
            Origin::Checkout(root, _) => {
                (root.as_path(), names_of(self.start.strip_prefix(root).unwrap_or(self.start))?)
            }
            Origin::Local(_) => (self.start, Vec::new()),
        };
        let tree = DirectoryTree::new(self.origin, root).map_err(|error| {
            Error::new(Kind::Failed, format!("cannot read {}: {error}", self.origin.display_path(root)))
        })?;
        Ok(Place { tree, base })
    }

    fn detect(
        &self,
        tree: &DirectoryTree<'_>,
        options: &detect::Options,
        earlier: &Record,
    ) -> Result<Detection, Stop> {
        let given = [&options.directory, &options.version, &options.build_command, &options.start_command];
        let mut texts: Vec<&str> = given.iter().map(|value| value.as_deref().unwrap_or_default()).collect();
        texts.extend(options.variables.iter().map(String::as_str));
        if let Some(stored) = earlier.detection.as_ref().filter(|_| !self.is_forced)
            && stored.fingerprint == tree.fingerprint(&texts, &stored.inputs)
        {
            return Ok(stored.clone());
        }
        let proposal = detect::detect(tree, options)?;
        let inputs = tree.take_inputs();
        Ok(Detection { proposal, fingerprint: tree.fingerprint(&texts, &inputs), inputs })
    }

    /// Fills `record` if the directory of `options` has a Dockerfile. Returns whether it has.
    fn with_own_dockerfile(
        &self,
        place: &Place<'_>,
        options: &detect::Options,
        earlier: &Record,
        record: &mut Record,
        warnings: &mut Vec<String>,
    ) -> Result<bool, Error> {
        let context = place.relative(options.directory.as_deref().unwrap_or_default());
        let directory: PathBuf = self.start.join(&context).components().collect();
        let Some(text) = build_context::read_dockerfile(self.origin, &directory)? else {
            return Ok(false);
        };
        if options.version.is_some() || options.build_command.is_some() {
            warnings.push(
                "the Dockerfile decides the runtime's version and the build, not the settings".to_owned(),
            );
        }
        let predates_proposals = self.predates_proposals() || earlier.ignored.is_some();
        let mut app = match detect::beside_dockerfile(&place.tree, options, &text) {
            Ok(app) => app,
            // A file that the app has never depended on must not stop it.
            Err(stop)
                if predates_proposals
                    && earlier.proposed.app == App::default()
                    && options.start_command.is_none() =>
            {
                warnings.push(format!("only the Dockerfile is deployed, because {stop}"));
                App::default()
            }
            Err(stop) => return Err(self.stopped(&stop)),
        };
        let Dockerfile { port, exposed, has_health_check, volumes, .. } = Dockerfile::parse(&text);
        // The image's own volume holds the data there.
        app.volumes.retain(|volume| !volumes.contains(&volume.path));
        record.proposed = Proposed {
            summary: "The repository's Dockerfile".to_owned(),
            context,
            port,
            exposed,
            has_health_check,
            image_volumes: volumes,
            app,
            ..Proposed::default()
        };
        Ok(true)
    }

    fn stopped(&self, stop: &Stop) -> Error {
        let flag = match stop {
            Stop::NothingRecognised => return self.nothing_to_deploy(),
            Stop::NoDirectory { .. } if matches!(self.origin, Origin::Checkout(..)) => {
                return self.nothing_to_deploy();
            }
            Stop::NoDirectory { .. } | Stop::SeveralApps { .. } => "--path DIRECTORY",
            Stop::Version { .. } => "--runtime-version VERSION",
            Stop::NoStartCommand { .. } | Stop::DevelopmentServer { .. } => "--start-command COMMAND",
            _ => return Error::new(Kind::Content, stop.to_string()),
        };
        match self.origin {
            Origin::Local(_) => {
                Error::new(Kind::Content, stop.to_string()).hint(format!("The flag is {flag}."))
            }
            Origin::Checkout(..) => Error::new(Kind::Content, format!("{stop} (muster sources set {flag})")),
        }
    }

    fn nothing_to_deploy(&self) -> Error {
        let missing = |place: &str| {
            format!(
                "no {} found in {place}, and no Dockerfile or app that Muster can build",
                DEFAULT_FILE_NAMES[0]
            )
        };
        if let Origin::Checkout(..) = self.origin {
            let missing = missing(&format!("/{}", self.origin.display_path(self.start)));
            return Error::new(
                Kind::NotFound,
                format!("{missing}; commit one, or set the source's --path or --file"),
            );
        }
        Error::new(Kind::NotFound, missing("this directory or its parents")).hint(
            "Name the app's directory with --path or the Compose file with --file, or write one with muster init --image IMAGE.",
        )
    }
}

/// Takes out of `app` what the repository already declared while the project ran without it.
fn leave_out_data(app: &mut App, ignored: &App) {
    app.databases.retain(|found| ignored.databases.iter().all(|old| old.engine != found.engine));
    app.volumes.retain(|found| ignored.volumes.iter().all(|old| old.path != found.path));
    app.variables.retain(|found| ignored.variables.iter().all(|old| old.name != found.name));
}

/// The same for processes, which count from their next edit. Returns a warning while they do not.
fn leave_out_processes(app: &mut App, ignored: &mut App) -> Option<String> {
    let is_given = app.web.as_ref().is_some_and(|web| web.reason == detect::Reason::Option);
    if !is_given && app.web == ignored.web {
        app.web = None;
    }
    if app.workers != ignored.workers || app.job != ignored.job {
        ignored.workers.clear();
        ignored.job = None;
        return None;
    }
    let mut names: Vec<String> = std::mem::take(&mut app.workers).into_keys().collect();
    names.extend(app.job.take().map(|_| "release".to_owned()));
    (!names.is_empty()).then(|| {
        format!(
            "this app was first deployed without its Procfile's {}, and stays so; to run them, edit one of these lines, \
             or write a Compose file with muster init",
            names.join(", ")
        )
    })
}

/// The names along a path that only leads down.
fn names_of(path: &Path) -> Result<Vec<String>, Error> {
    let mut names = Vec::new();
    for component in path.components() {
        match component {
            Component::Normal(name) => names.push(name.to_string_lossy().into_owned()),
            Component::CurDir => {}
            _ => {
                return Err(Error::new(
                    Kind::Usage,
                    "the app's directory must be a relative path without ..",
                ));
            }
        }
    }
    Ok(names)
}

#[cfg(test)]
mod tests;
