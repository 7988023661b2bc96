//! The stored form of a backup schedule, and its API view.

use hosting_api::volumes::{BackupOptions, BackupRetention, BackupSchedule, RestoreTestSchedule};
use hosting_model::hosting::ProjectSnapshot;
use hosting_model::schedule::Schedule;
use hosting_model::service::backup::CONTINUOUS;
use hosting_store::backups::{Record, Table};
use model::RunningTime;
use scheduler::storage::MountPoints;
use serde::{Deserialize, Serialize};
use server_base::clock;

use super::mode_warning;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ScheduleRecord {
    pub(crate) project: String,
    pub(crate) volume: String,
    pub(crate) cron: String,
    pub(crate) time_zone: String,
    pub(crate) retention: BackupRetention,
    pub(crate) options: BackupOptions,
    /// Occurrences until this time have been handled.
    pub(crate) checked_at: RunningTime,
    /// When an operator set it.
    #[serde(default)]
    pub(crate) set_at: RunningTime,
    /// `History::lost_at` at that time.
    #[serde(default)]
    pub(crate) lost_at: Option<RunningTime>,
    /// Where services have written to the volume since then.
    #[serde(default)]
    pub(crate) covered: MountPoints,
    /// The service whose `x-muster.backup` or data it follows; `None` if it was set by command.
    #[serde(default)]
    pub(crate) declared_by: Option<String>,
    /// Whether it is the default of data whose file says nothing about backups.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_default: bool,
    /// When a default backup that failed, or a backup that its target has lost, is taken again, or last was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) retry_at: Option<RunningTime>,
    /// When a restore brought data that no backup has, until one is started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) new_data_at: Option<RunningTime>,
    /// Whether it was set by command, and has left the mode to the volume's policy.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) keeps_declared_mode: bool,
    /// Whether it was set by command, and nobody has named its target. It then follows the off-site target.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) keeps_default_target: bool,
    /// Whether its first backup is due without waiting for an occurrence.
    #[serde(default)]
    pub(crate) starts_early: bool,
    /// Set if it is continuous.
    #[serde(default)]
    pub(crate) max_log_mib: Option<u32>,
    #[serde(default)]
    pub(crate) restore_test: Option<RestoreTestSchedule>,
}

impl Record for ScheduleRecord {
    const TABLE: Table = Table::Schedules;

    fn id(&self) -> String {
        format!("{}/{}", self.project, self.volume)
    }

    fn project(&self) -> &str {
        &self.project
    }
}

impl ScheduleRecord {
    /// Its schedule, as a command gives it.
    pub(crate) fn timing(&self) -> &str {
        if self.max_log_mib.is_some() { CONTINUOUS } else { &self.cron }
    }

    /// Whether no command has chosen its mode.
    pub(crate) const fn follows_default_mode(&self) -> bool {
        self.declared_by.is_some() || self.keeps_declared_mode
    }

    pub(crate) fn schedule(&self) -> Option<Schedule> {
        Schedule::parse(&self.cron, Some(&self.time_zone)).ok().map(|schedule| schedule.on(clock::calendar()))
    }

    pub(crate) fn view(&self, snapshot: &ProjectSnapshot) -> BackupSchedule {
        let warning = mode_warning(snapshot, &self.volume, self.options.mode.unwrap_or_default());
        BackupSchedule {
            cron: self.cron.clone(),
            time_zone: self.time_zone.clone(),
            retention: self.retention,
            options: self.options.clone(),
            declared_by: self.declared_by.clone().filter(|_| !self.is_default),
            by_default: self.is_default,
            continuous: self.max_log_mib.is_some(),
            restore_test: self.restore_test.clone(),
            next_at: self.schedule().and_then(|schedule| schedule.next(clock::now())).map(clock::rfc3339),
            warnings: warning.iter().map(ToString::to_string).collect(),
        }
    }
}
