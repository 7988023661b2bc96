//! Why a request about a backup, its schedule or a restore is refused, and the HTTP response for each reason.

use hosting_model::service::backup::MAX_COMMAND_BYTES;
use hosting_model::wal::Period;
use model::WallTime;
use scheduler::restore::SwitchRefusal;
use scheduler::storage::continuous;
use server_base::clock::rfc3339;
use server_base::http::problem::ApiError;

use super::invalid;
use super::records::BackupState;

const MAX_HOSTS_SHOWN: usize = 3;

#[derive(Debug, thiserror::Error)]
pub(crate) enum BackupRefusal {
    #[error("the dump mode needs a dump command and a restore command")]
    MissingCommand { field: &'static str },
    #[error("dump and restore commands apply only to the dump mode")]
    UnusedCommand { field: &'static str },
    #[error("a command must have 1 to {} bytes", MAX_COMMAND_BYTES)]
    InvalidCommand { field: &'static str },
    #[error(
        "the dump mode needs a dump command and a restore command, unless the volume holds only a recognised database"
    )]
    NoKnownDatabase,
    #[error("a new backup would stop its service")]
    NeedsStop,
    #[error("backup target {target:?} not found; see muster backups targets list")]
    UnknownTarget { target: String },
    #[error("volume {volume:?} not found in {project}; see muster volumes list")]
    UnknownVolume { volume: String, project: String },
    #[error("several hosts have a volume {volume}; name one by its ID")]
    AmbiguousVolume { volume: String },
    #[error("volume {volume} is not a local directory; back it up with a dump command")]
    NotLocal { volume: String },
    #[error("an isolated copy cannot be backed up")]
    IsolatedCopy,
    #[error("{volume} was lost, and is not restored yet")]
    Lost { volume: String },
    #[error("no service writes to {directory}")]
    NoWriter { directory: String },
    #[error("volume {volume} is busy with {operation}; wait for it to end")]
    Busy { volume: String, operation: String },
    #[error("several services mount the volume; choose one with --service")]
    AmbiguousService,
    #[error("no running replica of {} mounts the volume", .service.as_deref().unwrap_or("any service"))]
    NoRunningReplica { service: Option<String> },
    #[error("restore point {point} needs this backup; remove that first")]
    NeededByRestorePoint { point: String },
    #[error("restore {restore} is using this backup")]
    NeededByRestore { restore: String },
    #[error("{0}")]
    CannotBeContinuous(continuous::Refusal),
    #[error("a continuous backup takes no mode or dump command")]
    ContinuousWithMode,
    #[error("a base schedule applies only to a continuous backup")]
    UnusedBaseSchedule,
    #[error("the cron expression never matches")]
    NeverDue,
    #[error("the retention must keep at least one backup")]
    KeepsNothing,
    #[error("a replaced volume, or one that is on several hosts, can be backed up only on demand")]
    OnlyOnDemand,
}

impl From<BackupRefusal> for ApiError {
    fn from(refusal: BackupRefusal) -> Self {
        let detail = refusal.to_string();
        match refusal {
            BackupRefusal::MissingCommand { field }
            | BackupRefusal::UnusedCommand { field }
            | BackupRefusal::InvalidCommand { field } => invalid(field, detail),
            BackupRefusal::NoKnownDatabase => invalid("dump_command", detail),
            BackupRefusal::UnknownTarget { .. } => invalid("target", detail),
            BackupRefusal::NotLocal { .. } => invalid("mode", detail),
            BackupRefusal::AmbiguousService => invalid("service", detail),
            BackupRefusal::CannotBeContinuous(_)
            | BackupRefusal::ContinuousWithMode
            | BackupRefusal::UnusedBaseSchedule
            | BackupRefusal::NeverDue => invalid("cron", detail),
            BackupRefusal::KeepsNothing => invalid("retention", detail),
            BackupRefusal::OnlyOnDemand => invalid("volume", detail),
            BackupRefusal::UnknownVolume { .. } => Self::not_found(detail),
            _ => Self::conflict(detail),
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum RestoreRefusal {
    #[error("name 1 to {max} backups")]
    BackupCount { max: usize },
    #[error("the backups must be of different volumes of one project")]
    MixedBackups,
    #[error("backup {backup} cannot be restored: its state is {}", .state.as_str())]
    NotRestorable { backup: String, state: BackupState },
    #[error("backup {backup} is no dump")]
    NotADump { backup: String },
    #[error("dump {backup} has no saved restore command; pass --restore-command")]
    NoCommand { backup: String },
    #[error("dump {backup} names no service, so exactly one must mount {volume}")]
    AmbiguousService { backup: String, volume: String },
    #[error("{project} has no service {service} to load the backup")]
    UnknownService { project: String, service: String },
    #[error("volume {volume} has been deleted, or is on several hosts")]
    NoPrimaryCopy { volume: String },
    #[error("{host} uses the published wire format, which has no restores; choose another host")]
    PublishedFormat { host: String },
    #[error("host {host:?} not found; see muster hosts list")]
    UnknownHost { host: String },
    #[error("no host is online")]
    NoHostOnline,
    #[error("{}", describe_hosts(.0))]
    NoEligibleHost(Vec<IneligibleHost>),
    #[error("invalid time; use one such as 2027-01-31T14:05:00Z")]
    InvalidTime,
    #[error("{volume} has no continuous backup; choose a backup from muster backups list {volume}")]
    NotContinuous { volume: String },
    #[error("{} is outside what {volume} can restore: {}", rfc3339(*.at), describe_periods(.periods))]
    TimeNotCovered { volume: String, at: WallTime, periods: Vec<Period> },
    #[error("backup {backup}: the end of its log is not known yet; see muster backups list")]
    LogNotMeasured { backup: String },
    #[error("backup {backup}: {error}")]
    LogUnreadable { backup: String, error: String },
    #[error("{service} cannot start on backup {backup}: {reason}")]
    CannotReplay { service: String, backup: String, reason: continuous::Refusal },
    #[error(
        "backup {backup} is of {engine} {saved}, and {service} runs {running}; undo the upgrade, or pass --project with one that runs {saved}"
    )]
    OtherMajorVersion { backup: String, service: String, engine: &'static str, saved: u32, running: u32 },
}

#[derive(Debug, thiserror::Error)]
#[error("cannot restore on {host}: {reason}")]
pub(crate) struct IneligibleHost {
    pub(super) host: String,
    pub(super) reason: SwitchRefusal,
}

fn describe_hosts(hosts: &[IneligibleHost]) -> String {
    hosts.iter().take(MAX_HOSTS_SHOWN).map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

fn describe_periods(periods: &[Period]) -> String {
    let describe = |period: &Period| format!("from {} to {}", rfc3339(period.from), rfc3339(period.until));
    periods.iter().map(describe).collect::<Vec<_>>().join(", and ")
}

impl From<RestoreRefusal> for ApiError {
    fn from(refusal: RestoreRefusal) -> Self {
        let detail = refusal.to_string();
        match refusal {
            RestoreRefusal::BackupCount { .. } | RestoreRefusal::MixedBackups => invalid("backups", detail),
            RestoreRefusal::NoCommand { .. } => invalid("restore_command", detail),
            RestoreRefusal::InvalidTime
            | RestoreRefusal::NotContinuous { .. }
            | RestoreRefusal::TimeNotCovered { .. } => invalid("at", detail),
            RestoreRefusal::UnknownHost { .. } => Self::not_found(detail),
            _ => Self::conflict(detail),
        }
    }
}
