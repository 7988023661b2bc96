//! Reads a Compose project from a directory into a deploy request and its blobs, for the CLI and for Git sources.
//! [`Project::open`] finds the files, [`Project::read`] gathers what they refer to, and [`Sources::pack`] packs bind
//! mounts and build contexts. A directory without a Compose file gets one from a [`Proposer`]. Every path passes through an
//! [`Origin`].

mod blobs;
mod build_context;
mod files;
mod origin;
mod proposal;
mod tree;
mod uploads;

use std::fmt;
use std::path::PathBuf;

pub use blobs::Blobs;
pub use compose::app::{COMMIT_VARIABLE, Settings as AppSettings};
pub use files::{DEFAULT_FILE_NAMES, Project, Sources};
use hosting_api::services::Deploy;
use hosting_model::service::bind;
pub use origin::{EmptyFiles, Origin};
pub use proposal::{Proposal, Proposer};

// Hosts download the blobs that the API accepted.
const _: () = assert!(api_base::blobs::MAX_BLOB == host_proto::limits::MAX_BLOB);

/// What to read. The fields are the flags of `muster deploy`.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// Compose files; empty for the default ones.
    pub files: Vec<PathBuf>,
    /// The project's name, instead of the one in the files.
    pub project: Option<String>,
    /// Env files to use instead of `.env`.
    pub env_file: Vec<PathBuf>,
    /// Profiles to enable.
    pub profile: Vec<String>,
    /// Whether to enable the profile of previews as well.
    pub is_preview: bool,
    /// Paths to leave out of relative bind mounts.
    pub no_upload: Vec<String>,
    /// Build every service that has `build:`.
    pub build: bool,
    /// Build no service that has `image:`.
    pub no_build: bool,
    /// What to add to the files, and how to build an app that has none.
    pub app: compose::app::Settings,
}

/// The category of an `Error`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// An option is invalid.
    Usage,
    /// A file does not exist.
    NotFound,
    /// A file cannot be read.
    Failed,
    /// A file's content is invalid.
    Content,
}

/// An error reading a project. Its messages may contain any text from the files.
#[derive(Debug)]
pub struct Error {
    pub kind: Kind,
    pub message: String,
    /// How to fix it on the command line.
    pub hint: Option<String>,
    /// Errors and warnings in the Compose files, if those are the cause.
    pub problems: Vec<compose::Problem>,
    /// The variables that the files or the detected app require, if their lack is the cause.
    pub unset_variables: Box<[String]>,
}

impl Error {
    fn new(kind: Kind, message: impl Into<String>) -> Self {
        Self {
            kind,
            message: message.into(),
            hint: None,
            problems: Vec::new(),
            unset_variables: Box::default(),
        }
    }

    fn hint(self, hint: impl Into<String>) -> Self {
        Self { hint: Some(hint.into()), ..self }
    }

    fn at(self, location: &str) -> Self {
        Self { message: format!("{location}: {}", self.message), ..self }
    }
}

impl From<Vec<compose::Problem>> for Error {
    fn from(problems: Vec<compose::Problem>) -> Self {
        let errors = problems.iter().filter(|it| it.severity == compose::Severity::Error);
        let unset_variables = errors.clone().filter_map(|it| it.unset_variable.clone()).collect();
        let message = errors.map(ToString::to_string).collect::<Vec<_>>().join("; ");
        Self { problems, unset_variables, ..Self::new(Kind::Content, message) }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

impl Sources {
    /// The relative bind mounts that overlap these directories of an adopted project, which are not uploaded.
    pub fn in_place(&self, adopted: &[String]) -> Vec<String> {
        let overlaps = |path: &&String| {
            adopted.iter().any(|it| bind::overlaps(&bind::subpath(it), &bind::subpath(path)))
        };
        self.binds.iter().filter(overlaps).cloned().collect()
    }

    /// Packs the relative bind mounts, except those `in_place`, and the build contexts.
    pub fn pack(
        self,
        origin: &Origin,
        options: &Options,
        in_place: &[String],
    ) -> Result<(Deploy, Blobs), Error> {
        let excluded = [options.no_upload.as_slice(), in_place].concat();
        let mut blobs = Blobs::of(origin);
        let uploads::Packed { uploads, files } =
            uploads::pack(origin, &self.directory, &self.binds, &excluded, &self.owners, &mut blobs)?;
        let mut request = self.deploy;
        request.uploads = uploads;
        request.upload_files = files;
        let generated = self.proposal.as_ref().and_then(Proposal::generated);
        let mut packer = build_context::Packer::default();
        for (service, build) in self.builds {
            let files =
                packer.add(origin, &self.directory, &build, generated, &mut blobs).map_err(|error| {
                    Error::new(Kind::Content, format!("cannot read the build context of {service}: {error}"))
                })?;
            let inputs = request.build.get_or_insert_default();
            inputs.services.insert(service, files);
            inputs.always = options.build;
            inputs.never = options.no_build;
            inputs.declared_arguments = matches!(origin, Origin::Checkout(..));
        }
        Ok((request, blobs))
    }
}
