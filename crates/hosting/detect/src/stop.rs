//! Why no app can be proposed. Each message names the one thing that is missing, and how to supply it.

use model::text::InvalidText;

use crate::tree::MAX_FILE_BYTES;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Stop {
    #[error(
        "found no Compose file, Dockerfile or app; add a Dockerfile, or name the app's directory if it is in another"
    )]
    NothingRecognised,
    #[error("directory {directory:?} not found in the repository")]
    NoDirectory { directory: String },
    #[error("found several apps; name the directory of one: {}", .directories.join(", "))]
    SeveralApps { directories: Vec<String> },
    #[error("{file} is larger than {} MiB; add a Dockerfile", MAX_FILE_BYTES >> 20)]
    TooLarge { file: String },
    #[error("{file} is {cause}")]
    NotText { file: String, cause: InvalidText },
    #[error("{file} is invalid: {problem}")]
    Invalid { file: String, problem: String },
    #[error("{origin} asks for {runtime} {wanted:?}; use one of {}, or add a Dockerfile", .available.join(", "))]
    Version { runtime: &'static str, wanted: String, origin: String, available: &'static [&'static str] },
    #[error("found no command that starts the app; {fix}, or add a web: line to a Procfile")]
    NoStartCommand { fix: &'static str },
    #[error("{file} starts a development server ({command:?}); give it the command for production")]
    DevelopmentServer { file: String, command: String },
    #[error(
        "{file} listens on {address} only, which nothing outside its container can reach; listen on 0.0.0.0"
    )]
    Loopback { file: String, address: String },
    /// Anything else that one stack needs.
    #[error("{what}; {fix}")]
    Missing { what: String, fix: String },
    #[error("Muster cannot build {stack} apps (found {file}) without a Dockerfile; {fix}")]
    Unsupported { stack: &'static str, file: String, fix: &'static str },
}
