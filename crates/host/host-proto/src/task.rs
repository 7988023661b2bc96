//! Builds and jobs (REQ-1, REQ-2): long requests that outlive a connection.
//!
//! The server sends a request again on every connection until it has the result. The id makes that harmless (REQ-12):
//! the agent runs a task once, keeps its log and result on disk, and sends them from the offset that the request names.

pub mod backup;
pub mod masking;
mod quoting;
pub mod repository;
pub mod schema;
pub mod sync;

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use self::quoting::QuotingFailure;
use crate::desired::RegistryAuth;
use crate::id::{ReplicaId, TaskId};
use crate::limits::{MAX_NAME_CHARS, MAX_TEXT_CHARS};
use crate::secret::Secret;
use crate::trim::{Trim, sanitize_line};

/// The feature of agents that run builds.
pub const BUILDS: &str = "builds";
/// The feature of agents that run jobs.
pub const JOBS: &str = "jobs";
/// The feature of agents that run [`JobKind::Exec`].
pub const EXEC_JOBS: &str = "exec_jobs";
/// In an image name, the registry of the server that the host is connected to.
pub const BUILT_IN_REGISTRY: &str = "muster.internal";
/// Maximum log size of a task, in bytes. A longer log keeps its start and end.
pub const MAX_LOG: u64 = 8 << 20;
/// Maximum log bytes per message.
pub const MAX_LOG_CHUNK: usize = 128 << 10;
/// How long the server waits for the result of a host that is offline (REQ-1). Agents keep results longer.
pub const RESULT_WAIT: Duration = Duration::from_hours(1);

/// Build an image and push it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct Build {
    pub id: TaskId,
    /// Number of log bytes that the server already has.
    #[serde(default)]
    pub log_offset: u64,
    /// Timeout for the build.
    pub timeout_ms: u64,
    pub recipe: Recipe,
    /// Build secrets by id, in base64.
    #[serde(default)]
    pub secrets: BTreeMap<String, Secret>,
    /// The name and tag to push.
    pub image: String,
    /// Credentials for base images and for the push.
    #[serde(default)]
    pub auth: Vec<RegistryAuth>,
    /// Do not use cached layers.
    #[serde(default)]
    pub no_cache: bool,
    /// Pull base images again.
    #[serde(default)]
    pub pull: bool,
}

/// Everything that determines an image, except the values of secrets.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default)]
pub struct Recipe {
    /// The build context.
    pub context: Source,
    /// Further named contexts.
    pub additional_contexts: BTreeMap<String, Source>,
    /// The Dockerfile: its text for an archive, its path for a remote context.
    pub dockerfile: String,
    /// The stage to build.
    pub target: Option<String>,
    /// Build arguments.
    pub args: BTreeMap<String, Secret>,
    /// Image labels.
    pub labels: BTreeMap<String, String>,
    /// The platform, if not the host's.
    pub platform: Option<String>,
    /// Images to import cached layers from.
    pub cache_from: Vec<String>,
    /// `name:address` entries for `RUN` steps.
    pub extra_hosts: Vec<String>,
    /// `RUN` steps get no network.
    pub no_network: bool,
}

/// Where the files of a build context come from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// A tar archive: the SHA-256 of its blobs, in order (R25).
    Archive(Vec<String>),
    /// A URL for BuildKit to fetch; see [`is_remote`].
    Remote(String),
    /// A directory of a tar archive, which a server of the published wire format serves to the host's token.
    Tarball { url: String, directory: String },
}

impl Default for Source {
    fn default() -> Self {
        Self::Archive(Vec::new())
    }
}

impl Recipe {
    /// The main context and the named ones.
    pub fn sources(&self) -> impl Iterator<Item = &Source> {
        std::iter::once(&self.context).chain(self.additional_contexts.values())
    }
}

/// Whether a context is a git repository, a tarball URL or an image. Such a context never refers to a path on the
/// builder.
pub fn is_remote(context: &str) -> bool {
    let schemes = ["https://", "http://", "git://", "ssh://", "git@", "github.com/", "docker-image://"];
    schemes.iter().any(|it| context.starts_with(it)) && !context.split(['/', ':', '#']).any(|it| it == "..")
}

/// Run a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct Job {
    pub id: TaskId,
    /// Number of log bytes that the server already has.
    #[serde(default)]
    pub log_offset: u64,
    /// Timeout for the run.
    pub timeout_ms: u64,
    #[serde(flatten)]
    pub work: JobKind,
}

/// What a job does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum JobKind {
    /// Start a container of the desired state before a release rolls out.
    PreDeploy {
        /// Its entry in the desired state.
        replica_id: ReplicaId,
    },
    /// Start a container of the desired state on a schedule.
    Cron {
        /// Its entry in the desired state.
        replica_id: ReplicaId,
    },
    /// Start a container of the desired state on demand.
    OneOff {
        /// Its entry in the desired state.
        replica_id: ReplicaId,
    },
    /// Send a volume's data to the server.
    Backup(backup::Backup),
    /// Fetch and verify backups.
    Restore {
        /// In order.
        items: Vec<backup::RestoreItem>,
    },
    /// Put restored files in place. A restart of the agent continues it.
    Exchange { items: Vec<backup::Exchange> },
    /// Run a shell command in a running replica. Its output is the job's log.
    Exec { replica_id: ReplicaId, command: Secret },
    /// Log the [`schema`] of the databases among the files of a volume or directory.
    Schema { source: backup::BackupLocation },
    /// Sample the private values in databases, or search for such a sample.
    CheckMask(masking::MaskCheck),
    /// Send the changes of volumes to another host.
    SyncSend(sync::SyncPass),
    /// Apply and verify what another host sends.
    SyncReceive(sync::SyncPass),
    /// A kind from a newer version. The job fails.
    #[serde(other)]
    Unknown,
}

/// Names a task, in `build_cancel`, `job_cancel` and `result_ack`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct TaskRef {
    pub id: TaskId,
}

/// A chunk of a task's log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct TaskLog {
    pub id: TaskId,
    /// The position of `text` in the log, in bytes.
    pub offset: u64,
    /// At most [`MAX_LOG_CHUNK`] bytes.
    pub text: String,
}

/// How a task ended. It follows the whole log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct TaskResult {
    pub id: TaskId,
    /// The length of the log, in bytes.
    pub log_size: u64,
    #[serde(flatten)]
    pub outcome: Outcome,
}

/// The outcome of a task.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = TaskOutcome))]
pub struct Outcome {
    /// Success, or the kind of failure.
    pub status: Status,
    /// The exit code of a job's container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i64>,
    /// Why it did not succeed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Set for a failure that the server treats specially.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<FailureCause>,
    /// `sha256:…` of what it produced: an image manifest or an archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// Whether a backup's archive has extended attributes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub xattrs: bool,
    /// Whether the host has noted a backup under its data set.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_noted: bool,
    /// Whether the host stopped containers for a backup.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_stopped: bool,
    /// Whether a live backup has copied a database other than SQLite, which may not restore.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_open_database: bool,
    /// The space that a backup's data needs when it is restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_bytes: Option<u64>,
    /// What a backup has written to its repository.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<Box<repository::SnapshotSummary>>,
}

impl Outcome {
    /// An outcome without a result.
    pub fn new(status: Status, error: impl Into<String>) -> Self {
        Self { status, error: Some(error.into()), ..Self::default() }
    }

    /// A failure with its cause.
    pub fn failed(error: impl Into<String>) -> Self {
        Self::new(Status::Failed, error)
    }

    /// The outcome of a backup whose volume has no files.
    pub fn empty_volume() -> Self {
        Self { cause: Some(FailureCause::EmptyVolume), ..Self::failed(backup::EMPTY_VOLUME_ERROR) }
    }

    /// Whether a backup failed because its volume has no files.
    pub fn is_empty_volume(&self) -> bool {
        self.status == Status::Failed && self.cause == Some(FailureCause::EmptyVolume)
    }
}

/// A failure that the server treats specially.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum FailureCause {
    /// The volume of a backup has no files.
    EmptyVolume,
    /// A cause from a newer version. It counts as an ordinary failure.
    #[serde(other)]
    Unknown,
}

/// Success, or the kind of failure.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Status {
    #[default]
    Succeeded,
    /// An operator cancelled it.
    Cancelled,
    /// It exceeded its timeout.
    TimedOut,
    /// It may have run, and the result is unknown.
    Lost,
    /// A scheduled run did not start, by its overlap or catch-up policy.
    Skipped,
    /// It failed. Also used for a status from a newer version.
    #[serde(other)]
    Failed,
}

impl Status {
    /// The name on the wire and in the API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Succeeded => "succeeded",
            Self::Cancelled => "cancelled",
            Self::TimedOut => "timed_out",
            Self::Lost => "lost",
            Self::Skipped => "skipped",
            Self::Failed => "failed",
        }
    }
}

impl Trim for TaskLog {
    fn trim(&mut self) {
        self.text.truncate(self.text.floor_char_boundary(MAX_LOG_CHUNK));
    }
}

impl Trim for TaskResult {
    fn trim(&mut self) {
        self.outcome.error.iter_mut().for_each(|it| sanitize_line(it, MAX_TEXT_CHARS));
        self.outcome.digest.iter_mut().for_each(|it| sanitize_line(it, MAX_NAME_CHARS));
        self.outcome.snapshot.iter_mut().for_each(|it| sanitize_line(&mut it.id, MAX_NAME_CHARS));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remote_context_cannot_name_a_path_on_the_builder() {
        for url in ["https://git.example/a.git#v1..2:sub", "git@git.example:a/b.git", "docker-image://alpine"]
        {
            assert!(is_remote(url), "{url}");
        }
        for text in [
            "/etc",
            "./a",
            "ssh://../../etc",
            "github.com/../../etc",
            "git@/../x",
            "--help",
            "oci-layout:///x",
        ] {
            assert!(!is_remote(text), "{text}");
        }
    }

    #[test]
    fn only_its_cause_means_an_empty_volume() {
        for (json, is_empty) in [
            (r#"{"status":"failed","cause":"empty_volume","error":"no files"}"#, true),
            (r#"{"status":"failed","error":"cannot archive the volume: it is empty"}"#, false),
            (r#"{"status":"failed","error":"cannot archive the volume: log: it is empty"}"#, false),
            (
                r#"{"status":"failed","cause":"later","error":"cannot archive the volume: it is empty"}"#,
                false,
            ),
            (r#"{"status":"lost","cause":"empty_volume"}"#, false),
        ] {
            assert_eq!(serde_json::from_str::<Outcome>(json).unwrap().is_empty_volume(), is_empty, "{json}");
        }
    }

    #[test]
    fn unknown_kinds_and_statuses_are_failures() {
        let job: Job = serde_json::from_str(r#"{"id":"tsk_1","timeout_ms":5,"kind":"later","x":1}"#).unwrap();
        assert_eq!(job.work, JobKind::Unknown);
        let result: TaskResult =
            serde_json::from_str(r#"{"id":"tsk_1","log_size":0,"status":"later"}"#).unwrap();
        assert_eq!(result.outcome.status, Status::Failed);
    }
}
