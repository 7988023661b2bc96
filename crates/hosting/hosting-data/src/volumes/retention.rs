//! Decides which scheduled backups of a volume have expired (R76). Pure.

use hosting_api::volumes::BackupRetention;
use model::WallTime;
use server_base::clock;

use super::records::{BackupRecord, BackupState};

const DAY_MS: i64 = 86_400_000;
/// Number of failed backups kept as history.
const KEPT_FAILURES: u32 = 10;

/// Returns the expired backups among a volume's backups, which must be sorted newest first. Each state is counted
/// separately, so a failed or still uploading backup never displaces a verified one.
pub(super) fn expired<'a>(backups: &[&'a BackupRecord], keep: BackupRetention) -> Vec<&'a BackupRecord> {
    let failures = BackupRetention { last: KEPT_FAILURES, ..BackupRetention::default() };
    let mut expired = Vec::new();
    for (state, keep) in
        [(BackupState::Succeeded, keep), (BackupState::Uploading, keep), (BackupState::Failed, failures)]
    {
        let periods: [fn(&BackupRecord) -> String; 4] = [
            |it| it.id.clone(),
            |it| (it.created_at / DAY_MS).to_string(),
            // 1970 began on a Thursday.
            |it| ((it.created_at / DAY_MS + 3) / 7).to_string(),
            |it| format!("{:.7}", clock::rfc3339(WallTime(it.created_at))),
        ];
        let mut rules =
            [keep.last, keep.daily, keep.weekly, keep.monthly].map(|remaining| (remaining, String::new()));
        for backup in backups.iter().filter(|it| it.scheduled && it.state == state) {
            // The logs of the latest and the daily bases must leave no gap between them.
            let is_recent = rules[..2].iter().any(|it| it.0 > 0);
            let mut kept = state == BackupState::Succeeded
                && backup.log.as_ref().is_some_and(|it| is_recent || it.end.is_none());
            for ((remaining, last), period) in rules.iter_mut().zip(periods.map(|period| period(backup))) {
                if *remaining > 0 && *last != period {
                    *remaining -= 1;
                    *last = period;
                    kept = true;
                }
            }
            expired.extend((!kept).then_some(*backup));
        }
    }
    expired
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(backups: &[(&str, BackupState, bool)], keep: BackupRetention) -> Vec<String> {
        let record = |&(day, state, scheduled): &(&str, _, _)| BackupRecord {
            id: day.to_owned(),
            created_at: clock::parse(&format!("2026-{day}:00:00Z")).unwrap().0,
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
            created_at: hour * DAY_MS / 24,
            state: BackupState::Succeeded,
            scheduled: true,
            log: Some(Log { end: Some(End::Superseded).filter(|_| hour != 1), ..Log::default() }),
            ..BackupRecord::default()
        };
        let bases = [60, 55, 50, 30, 25, 3, 1].map(base);
        let expired = expired(&bases.each_ref(), BackupRetention { daily: 2, ..BackupRetention::default() });
        assert_eq!(Vec::from_iter(expired.iter().map(|it| it.created_at * 24 / DAY_MS)), [25, 3]);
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
