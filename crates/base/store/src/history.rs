//! Whether time has gone backwards: the database has lost committed changes, or the clock has jumped. The state is two
//! settings, so that a restore can write it into a backup of any schema.

use std::time::Duration;

use model::UnixMillis;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::audit::{self, AuditEntry};
use crate::error::StoreError;
use crate::sql::{Connection, OptionalExtension};
use crate::store::Store;
use crate::value::signed;
use crate::writer::Durability;

/// The setting that holds the latest [`Loss`], as JSON.
pub(crate) const LOSS: &str = "history_loss";
const CLOCK_JUMP: &str = "clock_jump";
/// The audit action that records a loss.
pub(crate) const REWIND_ACTION: &str = "database.rewind";

/// Smaller steps of the clock are ignored. A suspend looks like a step, so this covers a weekend.
pub const CLOCK_TOLERANCE: Duration = Duration::from_hours(3 * 24);
/// A clock that has run this long since a jump is accepted.
const CLOCK_SETTLES_AFTER: Duration = Duration::from_hours(24);

/// A restore or a failover that lost committed changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// When it was noticed.
    pub at: UnixMillis,
    /// How it was noticed, as a clause without secrets.
    pub evidence: String,
    /// Whether a person has answered its hold.
    #[serde(default)]
    pub is_released: bool,
}

/// A step of the wall clock that exceeds [`CLOCK_TOLERANCE`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockJump {
    /// When it was noticed, by the new clock.
    pub at: UnixMillis,
    /// Negative if the clock was set back.
    pub offset_ms: i64,
    /// No server ran meanwhile, so the time may really have passed. This delays only deletions.
    pub is_downtime: bool,
}

/// The stored state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HistoryState {
    pub loss: Option<Loss>,
    pub jump: Option<ClockJump>,
}

/// A change to a [`HistoryState`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HistoryEvent {
    Lost(Loss),
    Jumped(ClockJump),
    /// Time has passed, up to this moment.
    Elapsed(UnixMillis),
    /// A person has answered the hold.
    Released,
}

impl HistoryState {
    /// The loss that waits for a person.
    pub fn held_loss(&self) -> Option<&Loss> {
        self.loss.as_ref().filter(|loss| !loss.is_released)
    }

    /// The jump that a running server has observed.
    pub fn held_jump(&self) -> Option<&ClockJump> {
        self.jump.as_ref().filter(|jump| !jump.is_downtime)
    }

    pub fn frozen_since(&self) -> Option<UnixMillis> {
        self.held_loss().map(|loss| loss.at).or(self.held_jump().map(|jump| jump.at))
    }

    /// Whether unattended work may delete anything.
    pub fn allows_deletion(&self) -> bool {
        self.held_loss().is_none() && self.jump.is_none()
    }

    /// Returns the state after an event.
    #[must_use]
    pub fn after(mut self, event: &HistoryEvent) -> Self {
        match event {
            HistoryEvent::Lost(_) if self.held_loss().is_some() => {}
            HistoryEvent::Lost(loss) => self.loss = Some(loss.clone()),
            HistoryEvent::Jumped(jump) => {
                // A jump back to the earlier clock cancels the first one.
                let offset_ms = jump.offset_ms.saturating_add(self.jump.map_or(0, |first| first.offset_ms));
                let is_downtime = jump.is_downtime && self.held_jump().is_none();
                self.jump = is_jump(offset_ms).then_some(ClockJump { at: jump.at, offset_ms, is_downtime });
            }
            HistoryEvent::Elapsed(now) => {
                self.jump.take_if(|jump| now.since(jump.at) >= CLOCK_SETTLES_AFTER);
            }
            HistoryEvent::Released => {
                self.loss.iter_mut().for_each(|loss| loss.is_released = true);
                self.jump = None;
            }
        }
        self
    }
}

/// Whether a step of the clock exceeds [`CLOCK_TOLERANCE`].
pub fn is_jump(offset_ms: i64) -> bool {
    Duration::from_millis(offset_ms.unsigned_abs()) > CLOCK_TOLERANCE
}

impl Store {
    pub async fn history_state(&self) -> Result<HistoryState, StoreError> {
        self.read(|reader| load(&reader.conn)).await
    }

    /// Applies events in order and returns the new state. Durable.
    pub async fn change_history_state(&self, events: Vec<HistoryEvent>) -> Result<HistoryState, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let before = load(db.conn)?;
            let after = events.iter().fold(before.clone(), HistoryState::after);
            save(db.conn, LOSS, &after.loss)?;
            save(db.conn, CLOCK_JUMP, &after.jump)?;
            if let Some(loss) = after.held_loss().filter(|_| before.held_loss().is_none()) {
                let details = serde_json::json!({ "evidence": loss.evidence });
                let entry = AuditEntry::system(loss.at, REWIND_ACTION, "database");
                audit::record(db, &entry.with(None, Some(details)))?;
            }
            Ok(after)
        })
        .await
    }

    /// The latest heartbeat of this server's predecessor and peers; `None` on the first start.
    pub async fn last_alive(&self) -> Result<Option<UnixMillis>, StoreError> {
        let epoch = signed(self.server_epoch().0);
        self.read(move |reader| {
            let sql = "SELECT max(alive_at) FROM server_start WHERE epoch <> ?1
                AND (epoch IN (SELECT epoch FROM server_lease)
                    OR epoch = (SELECT max(epoch) FROM server_start WHERE epoch < ?1))";
            Ok(reader.conn.query_row(sql, [epoch], |row| crate::value::optional_millis(row, 0))?)
        })
        .await
    }

    /// Whether the database lost commits while this store was open. All its calls then fail with
    /// `StoreError::Evicted`.
    pub fn is_rewound(&self) -> bool {
        self.target().is_some_and(|target| target.commits.is_rewound())
    }
}

/// When the database was last found to have lost changes. A record that stores this value can tell a later loss by a
/// difference. The order of two times cannot, because the clock may have been wrong at either.
pub fn lost_at(conn: &Connection) -> Result<Option<UnixMillis>, StoreError> {
    Ok(read::<Loss>(conn, LOSS)?.map(|loss| loss.at))
}

fn load(conn: &Connection) -> Result<HistoryState, StoreError> {
    Ok(HistoryState { loss: read(conn, LOSS)?, jump: read(conn, CLOCK_JUMP)? })
}

fn read<T: DeserializeOwned>(conn: &Connection, name: &'static str) -> Result<Option<T>, StoreError> {
    let text =
        conn.query_row("SELECT value FROM setting WHERE name = ?1", [name], |row| row.get::<_, String>(0));
    serde_json::from_str(text.optional()?.as_deref().unwrap_or("null")).map_err(|_| StoreError::Corrupt(name))
}

fn save(conn: &Connection, name: &'static str, value: &impl Serialize) -> Result<(), StoreError> {
    let text = serde_json::to_string(value).map_err(|_| StoreError::Corrupt(name))?;
    conn.execute(
        "INSERT INTO setting (name, value) VALUES (?1, ?2) ON CONFLICT (name) DO UPDATE SET value = excluded.value",
        (name, &text),
    )?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000;

    fn jumped(at_day: i64, days: i64, is_downtime: bool) -> HistoryEvent {
        HistoryEvent::Jumped(ClockJump { at: UnixMillis(at_day * DAY), offset_ms: days * DAY, is_downtime })
    }

    #[test]
    fn a_clock_jump_ends_when_the_clock_returns_or_has_run_for_a_day() {
        let frozen = HistoryState::default().after(&jumped(30, 30, false));
        assert_eq!(frozen.frozen_since(), Some(UnixMillis(30 * DAY)));
        assert_eq!(frozen.clone().after(&HistoryEvent::Elapsed(UnixMillis(31 * DAY - 1))), frozen);
        for end in [jumped(0, -30, false), jumped(0, -30, true), HistoryEvent::Elapsed(UnixMillis(31 * DAY))]
        {
            assert_eq!(frozen.clone().after(&end), HistoryState::default(), "{end:?}");
        }
    }

    #[test]
    fn long_downtime_delays_only_deletions() {
        let state = HistoryState::default().after(&jumped(30, 30, true));
        assert_eq!((state.frozen_since(), state.allows_deletion()), (None, false));
    }

    #[test]
    fn only_a_person_ends_a_loss() {
        let lost =
            |at| HistoryEvent::Lost(Loss { at: UnixMillis(at), evidence: String::new(), is_released: false });
        let events = [lost(1), lost(2), HistoryEvent::Elapsed(UnixMillis(999 * DAY))];
        let state = events.iter().fold(HistoryState::default(), HistoryState::after);
        assert_eq!(state.frozen_since(), Some(UnixMillis(1)));
        let state = state.after(&HistoryEvent::Released);
        assert!(state.allows_deletion());
        assert_eq!(state.after(&lost(3)).frozen_since(), Some(UnixMillis(3)));
    }
}
