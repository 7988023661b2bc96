//! The stored clock of running time, and its calendar. Both are settings, so a restore can advance them in a backup of
//! any schema. In a database without them, running time has so far been wall time.

use std::time::Duration;

use model::{Calendar, RunningTime, WallTime};

use crate::error::StoreError;
use crate::history::{read, save};
use crate::sql::Connection;
use crate::store::Store;

pub(crate) const RUNNING_TIME: &str = "running_time";
const CALENDAR: &str = "calendar";

/// How often a server stores the time.
pub const SAVE_INTERVAL: Duration = Duration::from_secs(20);
/// The most that a start adds to the stored time. It covers what a server that crashed had not stored.
pub(crate) const MAX_GAP: Duration = Duration::from_secs(30);

/// A running time, and the calendar up to it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reading {
    pub now: RunningTime,
    pub calendar: Calendar,
}

/// Continues the stored clock.
pub(crate) fn resume(conn: &Connection, wall: WallTime) -> Result<Reading, StoreError> {
    let mut calendar = calendar(conn)?;
    let Some(stored) = read::<RunningTime>(conn, RUNNING_TIME)? else {
        return Ok(Reading { now: RunningTime(wall.0), calendar });
    };
    let stored_at = calendar.to_wall(stored);
    let gap = if (stored_at..=stored_at.after(MAX_GAP)).contains(&wall) {
        wall.since(stored_at)
    } else if conn.is_postgres() && crate::cluster::has_live_member(conn)? {
        // This machine's clock differs from theirs. It catches up with them, and must not push them ahead.
        Duration::ZERO
    } else {
        MAX_GAP
    };
    let now = stored.after(gap);
    calendar.observe(now, wall);
    Ok(Reading { now, calendar })
}

/// Stores a time, unless another server has stored a later one.
pub(crate) fn put(
    conn: &Connection,
    now: RunningTime,
    calendar: Option<&Calendar>,
) -> Result<(), StoreError> {
    save(conn, RUNNING_TIME, &read::<RunningTime>(conn, RUNNING_TIME)?.max(Some(now)))?;
    calendar.map_or(Ok(()), |it| save(conn, CALENDAR, &it.changes()))
}

/// The stored calendar, for a write that compares its time with the end of a credential.
pub fn calendar(conn: &Connection) -> Result<Calendar, StoreError> {
    Ok(Calendar::new(read(conn, CALENDAR)?.unwrap_or_default()))
}

impl Store {
    /// Stores the time, and the calendar if that has changed. Any later durable write makes it durable.
    pub async fn save_clock(&self, now: RunningTime, calendar: Option<Calendar>) -> Result<(), StoreError> {
        self.write_unnoticed(move |db| put(db.conn, now, calendar.as_ref())).await
    }

    /// The latest time that any server has stored.
    pub async fn stored_time(&self) -> Result<Option<RunningTime>, StoreError> {
        self.read(|reader| read(&reader.conn, RUNNING_TIME)).await
    }
}
