//! Dumps for a continuous schedule whose bases fail. A base needs more of the database than a dump does, such as a
//! replication connection, and only an attempt shows whether it gets that. Pure.

use hosting_store::backups::Record;
use model::RunningTime;

use super::log::is_open;
use crate::volumes::records::{BackupRecord, BackupState, ScheduleRecord};

/// One failure may be a restart, and a dump would then only delay the next base.
const FAILURES_BEFORE_DUMP: usize = 2;

/// The scheduled backups of a volume, the newest first. Empty unless its schedule is continuous.
pub(crate) struct Attempts<'a>(Vec<&'a BackupRecord>);

impl<'a> Attempts<'a> {
    /// `backups` are those of the schedule's project, the newest first.
    pub(crate) fn of(schedule: &ScheduleRecord, backups: &'a [BackupRecord]) -> Self {
        if schedule.max_log_mib.is_none() {
            return Self(Vec::new());
        }
        let own = backups.iter().filter(|backup| backup.scheduled && backup.volume == schedule.volume);
        Self(own.filter(|backup| backup.state != BackupState::Deleting).collect())
    }

    /// Whether only a dump can protect new writes.
    pub(crate) fn falls_back(&self) -> bool {
        let ended_bases =
            self.0.iter().filter(|backup| !backup.is_fallback && backup.state != BackupState::Running);
        let failures = ended_bases.take_while(|base| base.state == BackupState::Failed).count();
        let Some(open) = self.0.iter().find(|base| is_open(base)) else {
            return failures >= FAILURES_BEFORE_DUMP;
        };
        // A base is not retried while a log is open, so no second failure would follow.
        let is_log_stuck = open.log.as_ref().is_some_and(|log| log.error.is_some());
        is_log_stuck && failures > 0
    }

    /// One dump is due for each occurrence of the schedule.
    pub(super) fn needs_dump(&self, schedule: &ScheduleRecord, now: RunningTime) -> bool {
        // A dump directly follows a failed base, so one that fails is retried with the backoff of the bases.
        // Backups sort by wall time, which can step back.
        let last =
            self.0.iter().max_by_key(|backup| (backup.is_active(), backup.finished_at, backup.is_fallback));
        let follows_failed_base =
            last.is_some_and(|last| !last.is_fallback && last.state == BackupState::Failed);
        if !follows_failed_base || !self.falls_back() {
            return false;
        }
        let Some(last_good) = self.0.iter().find(|backup| backup.is_restorable()) else { return true };
        if !last_good.is_fallback || Some(&last_good.target) != schedule.options.target.as_ref() {
            return true;
        }
        let next = schedule.schedule().and_then(|cron| cron.next(last_good.started_at()));
        next.is_some_and(|next| next <= now)
    }

    /// Whether the attempt before this one had failed too. Retries go on for as long as the cause lasts, and the alert
    /// stands for them.
    pub(crate) fn repeats_failure(&self, failed: &BackupRecord) -> bool {
        // While the log grows, only an occurrence of the schedule takes a base.
        if failed.state != BackupState::Failed || !self.falls_back() {
            return false;
        }
        let same_kind = self.0.iter().filter(|backup| backup.is_fallback == failed.is_fallback);
        let previous = same_kind.skip_while(|backup| backup.id != failed.id).nth(1);
        previous.is_some_and(|previous| previous.state == BackupState::Failed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::volumes::continuous::log::Log;

    fn backups(newest_first: &[&str]) -> Vec<BackupRecord> {
        let record = |(index, kind): (usize, &&str)| BackupRecord {
            id: index.to_string(),
            state: match *kind {
                "failed" | "failed dump" => BackupState::Failed,
                "running" => BackupState::Running,
                _ => BackupState::Succeeded,
            },
            is_fallback: kind.ends_with("dump"),
            log: kind
                .ends_with("log")
                .then(|| Log { error: (*kind == "stuck log").then(String::new), ..Log::default() }),
            ..BackupRecord::default()
        };
        newest_first.iter().enumerate().map(record).collect()
    }

    #[test]
    fn dumps_stand_in_until_a_log_grows_and_only_the_first_failure_is_reported() {
        // The backups, whether the schedule falls back, and whether the newest repeats a failure.
        let cases: [(&[&str], _, _); 10] = [
            (&["failed"], false, false),
            (&["failed", "failed"], true, true),
            (&["failed", "dump", "failed", "failed"], true, true),
            (&["running", "dump", "failed", "failed"], true, false),
            (&["failed dump", "failed", "failed"], true, false),
            (&["failed dump", "failed", "failed dump", "failed"], true, true),
            (&["log", "dump", "failed", "failed"], false, false),
            (&["failed", "failed", "log"], false, false),
            (&["stuck log"], false, false),
            (&["failed", "stuck log"], true, false),
        ];
        for (kinds, falls_back, repeats) in cases {
            let backups = backups(kinds);
            let attempts = Attempts(backups.iter().collect());
            assert_eq!(
                (attempts.falls_back(), attempts.repeats_failure(&backups[0])),
                (falls_back, repeats),
                "{kinds:?}"
            );
        }
    }
}
