//! The alert condition of backup schedules: a backup was due, and none has succeeded since.

use hosting_store::Store;
use hosting_store::backups::{Filter, Record};
use model::UnixMillis;
use model::alert::{Condition, Owner, Rule};
use server_base::clock;
use store::StoreError;

use super::records::{BackupRecord, BackupState, ScheduleRecord};

pub(crate) async fn overdue(store: Store) -> Result<Vec<Condition>, StoreError> {
    let mut conditions = Vec::new();
    for schedule in store.records::<ScheduleRecord>(Filter::Project(None)).await? {
        let backups = store.records(Filter::Project(Some(schedule.project.clone()))).await?;
        conditions.extend(condition(&schedule, &backups, clock::now()));
    }
    Ok(conditions)
}

fn condition(schedule: &ScheduleRecord, backups: &[BackupRecord], now: UnixMillis) -> Option<Condition> {
    let succeeded =
        backups.iter().filter(|it| it.volume == schedule.volume && it.state == BackupState::Succeeded);
    let (last, cron, subject) = (
        succeeded.map(|it| it.created_at).filter(|at| *at <= now.horizon().0).max(),
        schedule.schedule()?,
        schedule.id(),
    );
    let due_after = |at: i64| cron.next(UnixMillis(at)).filter(|due| *due <= now);
    due_after(last.unwrap_or(0))?;
    // Setting the schedule again neither counts as a backup nor makes one overdue.
    let Some(due) = due_after(last.unwrap_or(0).max(schedule.set_at)) else {
        return Some(Condition::unknown(Rule::BackupOverdue, subject));
    };
    let latest = last.map_or("there is no backup".to_owned(), |at| {
        format!("the last good one is from {}", clock::rfc3339(UnixMillis(at)))
    });
    let summary = format!("The backup of volume {subject} is overdue: {latest}.");
    let owner = Owner::Project(schedule.project.clone());
    Some(Condition { since: Some(due), ..Condition::new(Rule::BackupOverdue, subject, owner, summary) })
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;

    #[test]
    fn backup_is_overdue_from_first_occurrence_after_last_success() {
        let evaluate = |set_at, state| {
            let schedule = ScheduleRecord {
                project: "shop".to_owned(),
                volume: "data".to_owned(),
                cron: "0 3 * * *".to_owned(),
                time_zone: "UTC".to_owned(),
                retention: Default::default(),
                options: Default::default(),
                checked_at: 0,
                set_at,
            };
            let backup = |hour: i64, state| BackupRecord {
                volume: "data".to_owned(),
                state,
                created_at: hour * HOUR + 500,
                ..BackupRecord::default()
            };
            let backups = [backup(3, BackupState::Succeeded), backup(27, state)];
            condition(&schedule, &backups, UnixMillis(30 * HOUR)).map(|it| (it.since, it.is_unknown))
        };
        assert_eq!(evaluate(0, BackupState::Succeeded), None);
        for state in [BackupState::Failed, BackupState::Uploading, BackupState::Missing] {
            assert_eq!(evaluate(0, state), Some((Some(UnixMillis(27 * HOUR)), false)));
        }
        assert_eq!(evaluate(29 * HOUR, BackupState::Failed), Some((None, true)));
    }
}
