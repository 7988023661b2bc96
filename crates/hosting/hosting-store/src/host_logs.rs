//! Each host's own recent log lines (REQ-9), stored so that they can be read while the host is offline.

use std::collections::HashSet;

use host_proto::id::HostId;
use host_proto::limits::HOST_LOG_LINES;
use host_proto::message::{HostLogLevel, HostLogLine, HostLogSource};
use store::error::StoreError;
use store::writer::Durability;

use super::json;
use crate::Store;

/// Rate limit state for a batch of host log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogBudget {
    /// Maximum number of new lines.
    pub max_lines: u32,
    /// Number of lines dropped before this batch.
    pub missed: u64,
}

impl Store {
    /// Appends a host's log lines, keeps the last 500, and returns how many were written. Beyond the budget, only the
    /// newest lines are written, after a marker with the number dropped. May be lost in a crash.
    pub async fn add_host_log(
        &self,
        id: HostId,
        lines: Vec<HostLogLine>,
        budget: LogBudget,
    ) -> Result<u32, StoreError> {
        self.write(Durability::WriteBehind, lines.len(), move |db| {
            let last: i64 = db
                .conn
                .prepare_cached("SELECT coalesce(max(id), 0) FROM host_log WHERE host_id = ?1")?
                .query_row([id.as_str()], |row| row.get(0))?;
            let known: HashSet<String> = db
                .conn
                .prepare_cached("SELECT line FROM host_log WHERE host_id = ?1")?
                .query_map([id.as_str()], |row| row.get(0))?
                .collect::<Result<_, _>>()?;
            let mut new = Vec::new();
            for line in &lines {
                let text = json::encode(line, "log line")?;
                if !known.contains(&text) {
                    new.push((line.ts_us, text));
                }
            }
            let surplus = new.len().saturating_sub(usize::try_from(budget.max_lines).unwrap_or(usize::MAX));
            new.drain(..surplus);
            let missing = budget.missed.saturating_add(surplus as u64);
            if let Some(at) = new.first().map(|(at, _)| *at).filter(|_| missing > 0) {
                new.insert(0, (at, json::encode(&dropped_marker(at, missing), "log line")?));
            }
            let mut insert =
                db.conn.prepare_cached("INSERT INTO host_log (host_id, id, line) VALUES (?1, ?2, ?3)")?;
            let mut number = last;
            for (_, text) in &new {
                number += 1;
                insert.submit((id.as_str(), number, text))?;
            }
            let keep = i64::try_from(HOST_LOG_LINES).unwrap_or(i64::MAX);
            db.conn
                .prepare_cached("DELETE FROM host_log WHERE host_id = ?1 AND id <= ?2")?
                .execute((id.as_str(), number - keep))?;
            Ok(u32::try_from(new.len()).unwrap_or(u32::MAX))
        })
        .await
    }

    /// The last lines of a host, oldest first.
    pub async fn host_log(&self, id: HostId, limit: u32) -> Result<Vec<HostLogLine>, StoreError> {
        self.read(move |reader| {
            let sql = "SELECT line FROM (SELECT id, line FROM host_log WHERE host_id = ?1 ORDER BY id DESC LIMIT ?2) newest
                       ORDER BY id";
            let mut statement = reader.conn.prepare_cached(sql)?;
            json::rows(&mut statement, (id.as_str(), limit), |row| json::read(row, 0, "log line"))
        })
        .await
    }
}

/// Returns the marker line for dropped lines.
fn dropped_marker(at: u64, count: u64) -> HostLogLine {
    HostLogLine {
        ts_us: at,
        level: HostLogLevel::Warn,
        source: HostLogSource::Agent,
        replica_id: None,
        release_id: None,
        text: format!("{count} lines dropped: log rate too high"),
    }
}
