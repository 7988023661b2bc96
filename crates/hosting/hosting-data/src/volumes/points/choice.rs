//! Chooses the backups that return a project to one time. Pure.
//!
//! An app writes a file before the row that names it. So each database gets its latest state until that time, and the
//! files get their first backup from then on: an earlier one lacks new files, and a later one may lack deleted ones.

use std::collections::BTreeSet;
use std::time::Duration;

use hosting_model::wal::Period;
use model::WallTime;

use crate::volumes::records::BackupRecord;

pub(crate) const LATEST: WallTime = WallTime(i64::MAX);
/// Backups of different volumes that follow each other within this time are one entry of a timeline.
const ROUND_GAP: Duration = Duration::from_hours(1);

/// A volume with data, and the backups that it can return to.
#[derive(Debug)]
pub(crate) struct Data {
    pub(crate) volume: String,
    pub(crate) is_database: bool,
    pub(crate) backups: Vec<BackupRecord>,
    /// When a backup failed because the volume had no files, as an inbox often has not.
    pub(crate) found_empty: Vec<WallTime>,
}

/// What one volume returns to.
#[derive(Debug)]
pub(crate) struct Pick<'a> {
    pub(crate) backup: &'a BackupRecord,
    pub(crate) at: WallTime,
}

#[derive(Debug)]
pub(crate) struct Point<'a> {
    /// The state of the newest database, or without one, of the newest files.
    pub(crate) at: WallTime,
    pub(crate) picks: Vec<Pick<'a>>,
    /// The later time that the databases could return to, if the files had a backup for it.
    pub(crate) held_back_from: Option<WallTime>,
}

impl<'a> Point<'a> {
    fn of(picks: Vec<Pick<'a>>) -> Option<Self> {
        Some(Self { at: picks.iter().map(|pick| pick.at).max()?, picks, held_back_from: None })
    }

    /// The data that has no backup for this point.
    pub(crate) fn left_out<'d>(&self, all: &'d [Data]) -> Vec<&'d Data> {
        all.iter().filter(|data| self.picks.iter().all(|pick| pick.backup.volume != data.volume)).collect()
    }
}

/// The times that a backup can restore. Only a log has more than one.
pub(crate) fn span(backup: &BackupRecord) -> Period {
    let logged = backup.log.as_ref().and_then(|log| log.period);
    logged.unwrap_or(Period { from: backup.created_at, until: backup.created_at })
}

impl Data {
    fn last_until(&self, bound: WallTime) -> Option<Pick<'_>> {
        let begun = self.backups.iter().filter(|backup| span(backup).from <= bound);
        let picks = begun.map(|backup| Pick { backup, at: span(backup).until.min(bound) });
        picks.max_by_key(|pick| (pick.at, pick.backup.created_at))
    }

    /// Whether the first attempt at a backup from a time on found no files, so that none is needed for that time.
    fn was_empty_from(&self, time: WallTime) -> bool {
        let Some(empty_at) = self.found_empty.iter().copied().filter(|at| *at >= time).min() else {
            return false;
        };
        self.backups.iter().all(|backup| !(time..=empty_at).contains(&backup.created_at))
    }

    /// The first backup that has the files of a time.
    fn first_from(&self, time: WallTime) -> Option<Pick<'_>> {
        // A restore of earlier files has removed those of that time from the volume, and from its later backups.
        let earlier = self.backups.iter().filter(|backup| backup.created_at < time);
        let rewound_at = earlier.filter_map(|backup| backup.restored_at).filter(|at| *at > time).min();
        let usable = time..rewound_at.unwrap_or(LATEST);
        let candidates = self.backups.iter().filter(|backup| usable.contains(&backup.created_at));
        candidates.min_by_key(|backup| backup.created_at).map(|backup| Pick { backup, at: backup.created_at })
    }
}

fn last_states<'a>(volumes: &[&'a Data], bound: WallTime) -> Option<Point<'a>> {
    Point::of(volumes.iter().copied().filter_map(|data| data.last_until(bound)).collect())
}

/// Times are shown in whole seconds, so such a time includes the backups that began during that second.
fn through_its_second(all: &[Data], time: WallTime) -> WallTime {
    if time.0 % 1000 != 0 {
        return time;
    }
    let second = time..time.after(Duration::from_secs(1));
    let starts = all.iter().flat_map(|data| &data.backups).map(|backup| span(backup).from);
    starts.filter(|start| second.contains(start)).max().unwrap_or(time)
}

/// The latest point until `wanted`. `None` if no volume has a backup that early.
pub(crate) fn choose(all: &[Data], wanted: WallTime) -> Option<Point<'_>> {
    let wanted = through_its_second(all, wanted);
    let databases: Vec<_> =
        all.iter().filter(|data| data.is_database && data.last_until(wanted).is_some()).collect();
    let mut files: Vec<_> = all.iter().filter(|data| !data.is_database).collect();
    let Some(alone) = last_states(&databases, wanted) else { return last_states(&files, wanted) };
    let first_state = |data: &&Data| data.backups.iter().map(|backup| span(backup).from).min();
    let earliest = databases.iter().filter_map(first_state).max()?;
    // Files whose backups are older than any state of the databases stay as they are.
    files.retain(|data| data.backups.iter().any(|backup| backup.created_at >= earliest));
    let ends = all.iter().flat_map(|data| &data.backups).map(|backup| span(backup).until);
    let bounds: BTreeSet<_> =
        ends.chain([earliest, wanted]).filter(|bound| (earliest..=wanted).contains(bound)).collect();
    for bound in bounds.into_iter().rev() {
        let mut point = last_states(&databases, bound)?;
        let at = point.at;
        let needed = files.iter().copied().filter(|data| !data.was_empty_from(at));
        let picks: Option<Vec<_>> = needed.map(|data| data.first_from(at)).collect();
        let Some(picks) = picks else { continue };
        point.picks.extend(picks);
        point.held_back_from = (point.at < alone.at).then_some(alone.at);
        return Some(point);
    }
    Some(alone)
}

/// One point for each round of backups, newest first.
pub(crate) fn timeline(all: &[Data]) -> Vec<Point<'_>> {
    let mut backups: Vec<_> = all.iter().flat_map(|data| &data.backups).collect();
    backups.sort_by_key(|backup| std::cmp::Reverse(span(backup).from));
    let mut rounds: Vec<Vec<&BackupRecord>> = Vec::new();
    for backup in backups {
        match rounds.last_mut() {
            Some(round) if belongs_to(round, backup) => round.push(backup),
            _ => rounds.push(vec![backup]),
        }
    }
    let bounds = rounds.iter().filter_map(|round| end_of_round(all, round));
    let mut points: Vec<_> = [LATEST].into_iter().chain(bounds).filter_map(|at| choose(all, at)).collect();
    points.dedup_by_key(|point| point.at);
    points
}

/// `round` is sorted newest first, and `backup` is older.
fn belongs_to(round: &[&BackupRecord], backup: &BackupRecord) -> bool {
    let is_close = round.last().is_some_and(|last| span(last).from.since(span(backup).from) < ROUND_GAP);
    is_close && round.iter().all(|other| other.volume != backup.volume)
}

fn end_of_round(all: &[Data], round: &[&BackupRecord]) -> Option<WallTime> {
    let is_database = |volume: &str| all.iter().any(|data| data.volume == volume && data.is_database);
    let has_log = all.iter().flat_map(|data| &data.backups).any(|backup| backup.log.is_some());
    // A log goes on past the first files of the round, which would then need the next round's backup.
    let first_files = round.iter().rev().find(|backup| has_log && !is_database(&backup.volume));
    first_files.or(round.first()).map(|backup| span(backup).from)
}

#[cfg(test)]
mod tests;
