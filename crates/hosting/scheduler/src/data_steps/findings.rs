//! What a plan says about a deployment's backups and reloads.

use crate::storage::{MajorChange, MisplacedMount};

const IN_PLACE: &str = "or upgrade its files yourself and set x-muster.major_upgrade: in_place";

/// A limit of a deployment's data steps.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DataWarning {
    #[error(
        "{service} is stopped while `{volume}` is backed up first; to avoid that, set x-muster.backup.mode: \
         live or x-muster.backup_before_deploy: false"
    )]
    StoppedForBackup { service: String, volume: String },
    #[error(
        "{service}: its data is not backed up first, so this deployment cannot be undone; keep it in a \
         volume with x-muster.backup, or set x-muster.backup_before_deploy: false"
    )]
    NotBackedUp { service: String },
    #[error(
        "`{volume}` is not backed up first, which would take long or need a stop; an undo would use {id} from {date}"
    )]
    EarlierBackup { volume: String, id: String, date: String },
    #[error("{service}: cannot tell whether {from} to {to} is a major upgrade; use tags with a version")]
    UnknownVersion { service: String, from: String, to: String },
    #[error(
        "{service}: cannot tell whether {to} sorts text as {from} does, which its indexes rely on; Muster \
         rebuilds them if an image that is built from the official one reports another collation, and \
         x-muster.major_upgrade: reload always does"
    )]
    UnknownCollation { service: String, from: String, to: String },
}

/// Why a database cannot change its major version.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DataRefusal {
    #[error("{}: {mount}", .change.heading(.service))]
    MisplacedMount { service: String, change: Box<MajorChange>, mount: MisplacedMount },
    #[error("{} needs a dump and reload, but {obstacle}", .change.heading(.service))]
    CannotReload { service: String, change: Box<MajorChange>, obstacle: ReloadObstacle },
}

/// Why a database cannot be dumped and reloaded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ReloadObstacle {
    #[error(
        "no backup of it from before is restored; roll that service back first, or use muster rollback --data"
    )]
    UndoWithoutBackup,
    #[error("it is not running; start it, {}", IN_PLACE)]
    NotRunning,
    #[error("Muster cannot reload a server with its image or options; keep the image, {}", IN_PLACE)]
    NoDump,
    #[error("it does not have one replica; scale it, {}", IN_PLACE)]
    NotOneReplica,
    #[error("its data has no volume to itself; move it to a named volume, {}", IN_PLACE)]
    NoOwnVolume,
}
