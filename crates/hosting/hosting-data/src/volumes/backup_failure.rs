//! Why a backup failed, or why its last transfer did, and how its record stores that.

use host_proto::task::backup::EMPTY_VOLUME_ERROR;
use server_base::http::problem::ApiError;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BackupFailure {
    /// The volume has no files. No other failure may waive a required backup.
    #[error("{}", EMPTY_VOLUME_ERROR)]
    EmptyVolume,
    /// A schedule's request was refused.
    #[error("{}", .0.detail())]
    NotStarted(Box<ApiError>),
    /// The error of its task on the host.
    #[error("{0}")]
    Task(String),
    #[error("host {host} went offline")]
    HostOffline { host: String },
    #[error("the server did not receive what the host sent")]
    NotReceived,
    #[error("the server was lost meanwhile")]
    ServerLost,
    #[error("the dump is empty; check the dump command with muster exec")]
    EmptyDump,
    #[error("cannot read the dump that the host sent: {error}")]
    UnreadableDump { error: String },
    #[error("the base does not say where it ends")]
    BaseWithoutEnd,
    #[error("it has no file")]
    NoFile,
    /// An error of the bucket, the disk or the server's database.
    #[error("{0}")]
    Storage(String),
    #[error("cannot upload to {target}: {error}")]
    Upload { target: String, error: String },
    #[error("cannot verify the copy at {target}: {error}")]
    Verification { target: String, error: String },
    /// Its repository lacks data of its snapshot.
    #[error("its repository at {target} is damaged: {error}; the next backup starts a new one")]
    Incomplete { target: String, error: String },
    #[error("its file is not at {target}")]
    FileMissing { target: String },
    #[error("its file was replaced: checksum mismatch")]
    FileReplaced,
    #[error("its file is corrupt or has another server's key: {error}; see muster backups import-key")]
    FileUnreadable { error: String },
    /// A failure that was read from a record, and on whose kind no decision depends.
    #[error("{0}")]
    Recorded(String),
}

/// A record keeps the text in `error`, where older releases read it, and the kind beside it.
pub(super) mod stored {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::{BackupFailure, EMPTY_VOLUME_ERROR};

    #[derive(Serialize, Deserialize)]
    struct Fields {
        error: Option<String>,
        #[serde(skip_serializing_if = "Option::is_none")]
        error_kind: Option<Kind>,
    }

    #[derive(Serialize, Deserialize)]
    #[serde(rename_all = "snake_case")]
    enum Kind {
        EmptyVolume,
        #[serde(other)]
        Fault,
    }

    pub(crate) fn serialize<S: Serializer>(
        failure: &Option<BackupFailure>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let error_kind = match failure {
            Some(BackupFailure::EmptyVolume) => Some(Kind::EmptyVolume),
            Some(_) => Some(Kind::Fault),
            None => None,
        };
        Fields { error: failure.as_ref().map(ToString::to_string), error_kind }.serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<BackupFailure>, D::Error> {
        let fields = Fields::deserialize(deserializer)?;
        let Some(text) = fields.error else { return Ok(None) };
        Ok(Some(match fields.error_kind {
            Some(Kind::EmptyVolume) => BackupFailure::EmptyVolume,
            // Older releases stored only the host's text.
            None if text == EMPTY_VOLUME_ERROR => BackupFailure::EmptyVolume,
            Some(Kind::Fault) | None => BackupFailure::Recorded(text),
        }))
    }
}
