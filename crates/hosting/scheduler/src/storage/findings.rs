//! What a plan says about storage: its risks, warnings and refusals, with the texts of the last two.

use std::fmt;

use host_proto::inventory::Storage;
use hosting_model::hosting::{Effect, Risk, VolumePlacement};

use super::{MisplacedMount, SecondReplica, continuous};

/// Lines for the plan.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Findings {
    /// Changes that leave a service without data that the user may expect.
    pub destructive: Vec<Risk>,
    /// Volumes that start empty where there is no data to lose.
    pub new_volumes: Vec<Risk>,
    /// Changes that are allowed but noteworthy.
    pub warnings: Vec<StorageWarning>,
    /// Reasons why the deployment must not start.
    pub refusals: Vec<StorageRefusal>,
    /// The effects that starting the deployment confirms.
    pub effects: Vec<Effect>,
    /// Lost volumes in their next incarnation, which lets their hosts create them empty.
    pub recreated: Vec<VolumePlacement>,
    /// The data of the changed services that no schedule covers.
    pub without_backup: std::collections::BTreeSet<String>,
}

impl Findings {
    /// The texts of the destructive changes.
    pub fn lines(&self) -> Vec<String> {
        self.destructive.iter().map(Risk::to_string).collect()
    }
}

/// A change to storage that is allowed but noteworthy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StorageWarning {
    #[error("{service}: uses the existing volume {engine_name} on {host}")]
    ExistingVolume { service: String, engine_name: String, host: String },
    #[error(
        "{service}: after a rollback of this deployment it does not use `{volume}`, which keeps what it has \
         written"
    )]
    UnusedAfterRollback { service: String, volume: String },
    #[error(
        "{service}: its database is in {directory}, where nothing is mounted, so it gets an anonymous volume; mount \
         `{data}` there instead of at {path}"
    )]
    MountMissesData { service: String, directory: String, data: String, path: String },
    #[error("{service}: {mount}")]
    MisplacedMount { service: String, mount: Box<MisplacedMount> },
    #[error("{0}; both will write to it")]
    SharedData(Box<DataInUse>),
    #[error(
        "{service}: `{volume}` keeps the schedule that was set by command; x-muster.backup applies after \
         muster backups unschedule {project}/{volume}"
    )]
    ScheduledByCommand { project: String, service: String, volume: String },
    #[error("{service}: each backup of `{volume}` stops the services that mount it, because {cause}")]
    BackupStopsServices { service: String, volume: String, cause: StopCause },
    #[error("{service}: x-muster.backup has no volume to back up, unless the image declares one")]
    NothingToBackUp { service: String },
    #[error("{service}: x-muster.backup.exclude has `{entry}`, which is no writable mount")]
    UnknownExclusion { service: String, entry: String },
    #[error(
        "{service}: continuous backups cannot work with {setting}, so Muster takes dumps instead; remove \
         that setting, or use backup: daily"
    )]
    ContinuousBackupOff { service: String, setting: &'static str },
}

/// Why a backup stops the services of its volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum StopCause {
    #[error(
        "Muster cannot dump all that it holds; set dump_command and restore_command, or x-muster.backup.mode"
    )]
    CannotDump,
    #[error("this image keeps a database among its files; set x-muster.backup.mode")]
    EmbeddedDatabase,
}

/// Why its storage keeps a deployment from starting.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StorageRefusal {
    #[error("{0}")]
    SecondReplica(SecondReplica),
    #[error("{usage}; {}", .usage.remedies())]
    SecondWriter { usage: Box<DataInUse> },
    #[error(
        "{service}: release {release} writes to {data}, which now belongs to {owner}; deploy the earlier \
         files instead"
    )]
    DataChangedOwner { service: String, release: u32, data: DataLocation, owner: String },
    #[error("{service}: backup target {target} not found; see muster backups targets list")]
    UnknownBackupTarget { service: String, target: String },
    #[error(
        "{service}: Muster cannot dump all that `{volume}` holds; set dump_command and restore_command in \
         x-muster.backup, or another mode"
    )]
    CannotDump { service: String, volume: String },
    #[error("{service}: {cause}")]
    ContinuousBackup { service: String, cause: continuous::Refusal },
}

/// Storage without its subpath, so that several mounts of one volume make one line in a plan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DataLocation {
    Volume(String),
    HostPath(String),
}

impl DataLocation {
    pub(super) fn of(storage: &Storage) -> Self {
        match &storage.volume {
            Some(name) => Self::Volume(name.clone()),
            None => Self::HostPath(storage.path.clone()),
        }
    }
}

impl fmt::Display for DataLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Volume(name) => write!(f, "volume {name}"),
            Self::HostPath(path) => f.write_str(path),
        }
    }
}

/// A writer outside the project.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Writer {
    Container {
        name: String,
        /// Its Compose project, if that can be adopted instead.
        adoptable_project: Option<String>,
    },
    Service {
        project: String,
        name: String,
    },
}

/// Data that a service would write, and that already has a writer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataInUse {
    pub service: String,
    pub data: DataLocation,
    pub host: String,
    pub writer: Writer,
}

impl DataInUse {
    fn remedies(&self) -> String {
        let adopt = match &self.writer {
            Writer::Container { adoptable_project: Some(project), .. } => {
                format!(", take it over with muster adopt {} {project}", self.host)
            }
            _ => String::new(),
        };
        let share = match self.data {
            DataLocation::Volume(_) => "declare the volume external",
            DataLocation::HostPath(_) => "set x-muster.share_volumes",
        };
        format!("stop it first{adopt}, or {share} if both are meant to write to it")
    }
}

impl fmt::Display for DataInUse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} on {} is in use by ", self.service, self.data, self.host)?;
        match &self.writer {
            Writer::Container { name, .. } => write!(f, "container {name}"),
            Writer::Service { project, name } => write!(f, "service {project}/{name}"),
        }
    }
}
