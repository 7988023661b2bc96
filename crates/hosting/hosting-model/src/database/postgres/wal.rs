//! PostgreSQL's write-ahead log in a continuous backup: the commands of `wal.sh`, the pieces in which a log is
//! stored, and the times that it can restore. Pure.

use std::fmt;

use jiff::Timestamp;
use model::WallTime;
use model::shell::quote;
use serde::{Deserialize, Serialize};

use crate::database::Engine;

/// The exit code of [`read_command`] if PostgreSQL has deleted that part of its log.
pub const GONE: i32 = 80;
/// Its exit code if the server runs on other data.
pub const OTHER_DATA: i32 = 81;
const SUFFIX: &str = ".wal.zst.age";

/// A place in a log, as the commands print it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// The cluster and its timeline.
    pub system: String,
    pub major: u32,
    /// By the database's clock, which also dates its commits.
    pub at: WallTime,
    /// The log sequence number.
    pub position: u64,
}

fn command(wait_seconds: u32, action: &str) -> String {
    Engine::Postgres.script("", &format!("{}\nawait {wait_seconds}; {action}", include_str!("wal.sh")))
}

/// Writes a base backup, and then its [`Mark`] to standard error.
pub fn base_command(max_log_mib: u32) -> String {
    command(60, &format!("identify; base {max_log_mib}"))
}

/// Commits a restore point, and prints a [`Mark`] after it.
pub fn mark_command(max_log_mib: u32) -> String {
    command(0, &format!("identify; mark {max_log_mib}"))
}

/// Writes the log between two positions.
pub fn read_command(system: &str, from: u64, to: u64) -> String {
    command(0, &format!("identify; read_log {} {from} {to}", quote(system)))
}

/// Lets PostgreSQL delete the log that it kept for Muster.
pub fn release_command() -> String {
    command(0, "release_log")
}

/// Waits for a replay to end, and checks the result.
pub fn replay_command(is_copy: bool) -> String {
    command(86_400, if is_copy { "finish_replay copy" } else { "finish_replay" })
}

/// One object of a log. Its name says all of this, and names sort in the order of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Piece {
    /// Bytes since the end of the base.
    pub start: u64,
    pub end: u64,
    /// The restore point that is complete with this piece.
    pub at: Option<WallTime>,
}

impl fmt::Display for Piece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016}-{:016}-{}{SUFFIX}", self.start, self.end, self.at.unwrap_or_default().0)
    }
}

impl Piece {
    pub fn parse(name: &str) -> Option<Self> {
        let (start, rest) = name.strip_suffix(SUFFIX)?.split_once('-')?;
        let (end, at) = rest.split_once('-')?;
        let at = Some(WallTime(at.parse().ok()?)).filter(|time| time.0 != 0);
        let piece = Self { start: start.parse().ok()?, end: end.parse().ok()?, at };
        (piece.start < piece.end && piece.to_string() == name).then_some(piece)
    }
}

/// Where a replay stops. PostgreSQL refuses to open if its log ends before that.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stop {
    /// At the end of the base.
    Base,
    /// At a restore point, whatever the clock did before.
    Point(WallTime),
    /// After the last commit until this time.
    Time(WallTime),
}

impl Stop {
    /// The lines for `postgresql.auto.conf`. [`replay_command`] deletes them by their comment.
    pub fn settings(self) -> String {
        let target = match self {
            Self::Base => "recovery_target = immediate".to_owned(),
            Self::Point(at) => format!("recovery_target_name = muster_{}", at.0),
            Self::Time(at) => {
                format!("recovery_target_time = '{}'", format_time(at).replace('T', " ").replace('Z', "+00"))
            }
        };
        // An earlier recovery by hand may have left its target, and PostgreSQL allows only one.
        let earlier =
            ["", "_lsn", "_name", "_time", "_xid"].map(|suffix| format!("recovery_target{suffix} = ''"));
        let own = [
            target.as_str(),
            "recovery_target_action = promote",
            "recovery_target_inclusive = on",
            "recovery_target_timeline = current",
            // The segments are in pg_wal, where PostgreSQL looks next.
            "restore_command = 'exit 1'",
            "hot_standby = off",
            "muster.replay = on",
        ];
        let lines = earlier.iter().map(String::as_str).chain(own);
        std::iter::once("\n").chain(lines.flat_map(|line| [line, " # muster replay\n"])).collect()
    }
}

/// A log lacks a piece.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Incomplete {
    /// The last restore point before that piece.
    pub after: Option<WallTime>,
}

/// The first of a log's sorted pieces, which restore it to a time.
pub fn needed(pieces: &[Piece], at: WallTime) -> Result<(&[Piece], Stop), Incomplete> {
    let starts = std::iter::once(0).chain(pieces.iter().map(|piece| piece.end));
    let unbroken =
        &pieces[..pieces.iter().zip(starts).take_while(|(piece, start)| piece.start == *start).count()];
    let point = unbroken.iter().position(|piece| piece.at == Some(at)).map(|index| (index, Stop::Point(at)));
    let later = || unbroken.iter().position(|piece| piece.at > Some(at)).map(|index| (index, Stop::Time(at)));
    match point.or_else(later) {
        Some((last, stop)) => Ok((&pieces[..=last], stop)),
        None => Err(Incomplete { after: unbroken.iter().rev().find_map(|piece| piece.at) }),
    }
}

/// The times from one to another, both included.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Period {
    pub from: WallTime,
    pub until: WallTime,
}

impl Period {
    pub fn contains(self, at: WallTime) -> bool {
        (self.from..=self.until).contains(&at)
    }

    /// Sorts periods, and joins those that overlap.
    pub fn merge(mut all: Vec<Self>) -> Vec<Self> {
        all.sort();
        all.dedup_by(|next, last| {
            let overlaps = next.from <= last.until;
            if overlaps {
                last.until = last.until.max(next.until);
            }
            overlaps
        });
        all
    }
}

/// A time in RFC 3339.
pub fn format_time(at: WallTime) -> String {
    Timestamp::from_millisecond(at.0).unwrap_or_default().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(pieces: &[(u64, u64, i64)]) -> Vec<Piece> {
        pieces
            .iter()
            .map(|(start, end, at)| Piece::parse(&format!("{start:016}-{end:016}-{at}{SUFFIX}")).unwrap())
            .collect()
    }

    fn count(pieces: &[Piece], at: i64) -> Result<(usize, Stop), Option<i64>> {
        needed(pieces, WallTime(at))
            .map(|(found, stop)| (found.len(), stop))
            .map_err(|it| it.after.map(|it| it.0))
    }

    #[test]
    fn a_time_needs_the_log_up_to_the_next_restore_point_without_a_hole() {
        let pieces = log(&[(0, 5, 100), (5, 9, 0), (9, 12, 200), (15, 20, 400)]);
        assert_eq!(count(&pieces, 99), Ok((1, Stop::Time(WallTime(99)))));
        assert_eq!(count(&pieces, 100), Ok((1, Stop::Point(WallTime(100)))));
        assert_eq!(count(&pieces, 101), Ok((3, Stop::Time(WallTime(101)))));
        assert_eq!(count(&pieces, 400), Err(Some(200)));
        assert_eq!(count(&pieces[..2], 101), Err(Some(100)));
        assert_eq!(count(&pieces[1..], 200), Err(None));
    }

    #[test]
    fn a_restore_point_is_found_after_the_clock_was_set_back() {
        assert_eq!(count(&log(&[(0, 5, 900), (5, 9, 200)]), 200), Ok((2, Stop::Point(WallTime(200)))));
    }

    #[test]
    fn only_periods_that_overlap_are_joined() {
        let period = |(from, until)| Period { from: WallTime(from), until: WallTime(until) };
        assert_eq!(
            Period::merge([(8, 9), (1, 5), (2, 3), (5, 7)].map(period).into()),
            [(1, 7), (8, 9)].map(period)
        );
    }
}
