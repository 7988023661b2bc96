//! How an isolated copy differs from its project, and why one cannot be made.

use hosting_model::service::HostAccess;

/// Why a copy cannot be made.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CopyRefusal {
    #[error("{project} has no service {service}")]
    UnknownService { project: String, service: String },
    #[error("{service} cannot be isolated, because {cause}")]
    CannotIsolate { service: String, cause: Exclusion },
    #[error("{service} cannot be isolated, because {cause}; leave it out with x-muster.rehearse: skip")]
    CannotRehearse { service: String, cause: Exclusion },
    #[error("nothing to rehearse: no service in the copy would change")]
    NothingChanges,
    #[error("{project} runs no PostgreSQL, MySQL, MariaDB or MongoDB database to copy")]
    NoDatabase { project: String },
    #[error("{project} has no job {job}; deploy the masking job to production first")]
    UnknownJob { project: String, job: String },
}

/// Why a service is not part of a copy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Exclusion {
    #[error("it has x-muster.rehearse: skip")]
    Skipped,
    #[error("it has network_mode: {mode}")]
    NetworkMode { mode: String },
    #[error("it needs {}", list(.access))]
    NeedsHostAccess { access: Vec<HostAccess> },
    #[error("it shares a namespace with {service}")]
    SharesNamespace { service: String },
}

/// One difference between a copy and its project.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CopyNote {
    #[error("{service} is left out, because {cause}")]
    LeftOut { service: String, cause: Exclusion },
    #[error("{service} runs without {}", list(.access))]
    WithoutHostAccess { service: String, access: Vec<HostAccess> },
    #[error("{service} is upgraded by loading the dump into its new version")]
    Reloaded { service: String },
    #[error("{service} is down, so its current release is not started")]
    Down { service: String },
    #[error("{service} needs other services, so its files are tested without starting its app")]
    FilesOnly { service: String },
}

/// A service of a copy that should work and does not.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{service}: {}", .reported.as_deref().unwrap_or("it has no container"))]
pub struct FailingService {
    pub service: String,
    /// What its host reports about its container.
    pub reported: Option<String>,
}

fn list(access: &[HostAccess]) -> String {
    access.iter().map(HostAccess::to_string).collect::<Vec<_>>().join(", ")
}
