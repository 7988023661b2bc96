//! Decides which scheduled backups of a volume have expired (R76). Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use hosting_api::volumes::BackupRetention;
use model::{RunningTime, WallTime};
use server_base::clock;

use super::records::{BackupRecord, BackupState, ScheduleRecord};

const DAY_MS: i64 = 86_400_000;
/// Number of failed backups kept as history.
const KEPT_FAILURES: u32 = 10;
const MAX_CLOCK_SKEW: Duration = Duration::from_mins(10);

/// Selects the backups that a schedule's retention applies to.
pub(super) struct Scope<'a> {
    pub(super) schedule: &'a ScheduleRecord,
    /// `History::lost_at`.
    pub(super) lost_at: Option<RunningTime>,
    /// When an earlier release restored the server. It recorded no loss.
    pub(super) legacy_restore: Option<RunningTime>,
    pub(super) now: WallTime,
}

impl Scope<'_> {
    pub(super) fn contains(&self, backup: &BackupRecord) -> bool {
        if backup.volume != self.schedule.volume {
            return false;
        }
        if backup.is_ahead {
            return false;
        }
        // A backup that is dated in the future would displace every new one.
        if backup.created_at > self.now.after(MAX_CLOCK_SKEW) {
            return false;
        }
        // A restored schedule may keep less than the lost one did, so it spares earlier backups until it is set again.
        !self.both_predate_server_restore(backup)
    }

    fn both_predate_server_restore(&self, backup: &BackupRecord) -> bool {
        if self.schedule.lost_at != self.lost_at && backup.lost_at != self.lost_at {
            return true;
        }
        let Some(restored_at) = self.legacy_restore else { return false };
        // Those releases had only one clock.
        self.schedule.set_at < restored_at && backup.created_at < WallTime(restored_at.0)
    }
}

/// Keeps the newest backup in each of a number of periods.
struct Rule {
    remaining: u32,
    period_of: fn(&BackupRecord) -> String,
    last_period: String,
}

impl Rule {
    fn new(periods: u32, period_of: fn(&BackupRecord) -> String) -> Self {
        Self { remaining: periods, period_of, last_period: String::new() }
    }

    /// Offers the next older backup, and returns whether the rule keeps it.
    fn offer(&mut self, backup: &BackupRecord) -> bool {
        let period = (self.period_of)(backup);
        if self.remaining == 0 || period == self.last_period {
            return false;
        }
        self.remaining -= 1;
        self.last_period = period;
        true
    }
}

/// Returns the expired backups among a volume's backups, which must be sorted newest first. Each state and each data set
/// is counted separately, so neither an unverified backup nor one of an empty start displaces a good one. Another
/// server's backups are never marked as scheduled.
pub(super) fn expired<'a>(backups: &[&'a BackupRecord], keep: BackupRetention) -> Vec<&'a BackupRecord> {
    let failures = BackupRetention { last: KEPT_FAILURES, ..BackupRetention::default() };
    let mut lines = BTreeMap::<_, Vec<_>>::new();
    for &backup in backups {
        // Nor does an empty backup displace one with files.
        lines.entry((&backup.data_set, backup.is_empty())).or_default().push(backup);
    }
    let mut expired = Vec::new();
    for line in lines.values() {
        expired.extend(expired_in_state(line, BackupState::Succeeded, keep));
        expired.extend(expired_in_state(line, BackupState::Uploading, keep));
    }
    expired.extend(expired_in_state(backups, BackupState::Failed, failures));
    expired
}

fn expired_in_state<'a>(
    backups: &[&'a BackupRecord],
    state: BackupState,
    keep: BackupRetention,
) -> Vec<&'a BackupRecord> {
    let mut last = Rule::new(keep.last, |backup| backup.id.clone());
    let mut daily = Rule::new(keep.daily, |backup| day(backup).to_string());
    // Weeks begin on Monday, and 1970 began on a Thursday.
    let mut weekly = Rule::new(keep.weekly, |backup| ((day(backup) + 3) / 7).to_string());
    let mut monthly = Rule::new(keep.monthly, |backup| format!("{:.7}", clock::rfc3339(backup.created_at)));
    let mut expired = Vec::new();
    for &backup in backups.iter().filter(|backup| backup.scheduled && backup.state == state) {
        let mut is_kept = false;
        if state == BackupState::Succeeded
            && let Some(log) = &backup.log
        {
            // The logs of the latest and the daily bases must leave no gap between them.
            let is_recent = last.remaining > 0 || daily.remaining > 0;
            let is_growing = log.end.is_none();
            is_kept = is_recent || is_growing;
        }
        // One backup can count for several rules, so each must see it.
        for rule in [&mut last, &mut daily, &mut weekly, &mut monthly] {
            is_kept |= rule.offer(backup);
        }
        if !is_kept {
            expired.push(backup);
        }
    }
    expired
}

/// Days since 1970, in UTC.
const fn day(backup: &BackupRecord) -> i64 {
    backup.created_at.0 / DAY_MS
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(backups: &[(&str, BackupState, bool)], keep: BackupRetention) -> Vec<String> {
        let record = |&(day, state, scheduled): &(&str, _, _)| BackupRecord {
            id: day.to_owned(),
            created_at: clock::parse(&format!("2026-{day}:00:00Z")).unwrap(),
            state,
            scheduled,
            ..BackupRecord::default()
        };
        let records: Vec<_> = backups.iter().map(record).collect();
        let expired = expired(&records.iter().collect::<Vec<_>>(), keep);
        records.iter().map(|it| it.id.clone()).filter(|id| expired.iter().all(|it| it.id != *id)).collect()
    }

    #[test]
    fn each_rule_keeps_the_last_backup_of_its_periods() {
        // 2 March 2026 is a Monday.
        let days = ["03-03T12", "03-03T06", "03-02T12", "03-01T12", "02-28T12", "02-22T12", "01-05T12"];
        let backups = days.map(|day| (day, BackupState::Succeeded, true));
        let none = BackupRetention::default();
        assert_eq!(kept(&backups, BackupRetention { last: 2, ..none }), ["03-03T12", "03-03T06"]);
        assert_eq!(kept(&backups, BackupRetention { daily: 2, ..none }), ["03-03T12", "03-02T12"]);
        assert_eq!(
            kept(&backups, BackupRetention { weekly: 3, ..none }),
            ["03-03T12", "03-01T12", "02-22T12"]
        );
        let both = BackupRetention { last: 2, monthly: 3, ..none };
        assert_eq!(kept(&backups, both), ["03-03T12", "03-03T06", "02-28T12", "01-05T12"]);
    }

    #[test]
    fn bases_leave_no_gap_within_the_daily_rule_and_an_open_log_stays() {
        use crate::volumes::continuous::log::{End, Log};

        let base = |hour: i64| BackupRecord {
            created_at: WallTime(hour * DAY_MS / 24),
            state: BackupState::Succeeded,
            scheduled: true,
            log: Some(Log { end: Some(End::Superseded).filter(|_| hour != 1), ..Log::default() }),
            ..BackupRecord::default()
        };
        let bases = [60, 55, 50, 30, 25, 3, 1].map(base);
        let expired = expired(&bases.each_ref(), BackupRetention { daily: 2, ..BackupRetention::default() });
        assert_eq!(Vec::from_iter(expired.iter().map(|it| it.created_at.0 * 24 / DAY_MS)), [25, 3]);
    }

    #[test]
    fn the_backups_of_an_empty_start_displace_none_of_the_earlier_data() {
        let backups =
            [("new 3", 2), ("new 2", 2), ("new 1", 2), ("old 2", 1), ("old 1", 1)].map(|(id, set)| {
                BackupRecord {
                    id: id.to_owned(),
                    data_set: Some(host_proto::id::DataSetId::generate(0, [set; 10])),
                    state: BackupState::Succeeded,
                    scheduled: true,
                    ..BackupRecord::default()
                }
            });
        let expired = expired(&backups.each_ref(), BackupRetention { last: 2, ..BackupRetention::default() });
        assert_eq!(Vec::from_iter(expired.iter().map(|backup| backup.id.as_str())), ["new 1"]);
    }

    #[test]
    fn h57_only_a_verified_backup_displaces_a_verified_one_and_manual_ones_stay() {
        let backups = [
            ("01-06T00", BackupState::Failed, true),
            ("01-05T00", BackupState::Uploading, true),
            ("01-04T00", BackupState::Uploading, true),
            ("01-03T00", BackupState::Succeeded, true),
            ("01-02T00", BackupState::Succeeded, true),
            ("01-01T00", BackupState::Succeeded, false),
        ];
        let keep = BackupRetention { last: 1, ..BackupRetention::default() };
        assert_eq!(kept(&backups, keep), ["01-06T00", "01-05T00", "01-03T00", "01-01T00"]);
    }
}
