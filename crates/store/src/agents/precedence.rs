//! How many agents each assignment matches, and how many of them it loses to a stronger one.

use model::{AssignmentId, Selector, Slot};
use opamp_proto::AgentCapabilities;

use super::preview::UNAPPROVED;
use super::select::Selected;
use crate::cluster::Live;
use crate::error::StoreError;
use crate::sql::Connection;
use crate::store::Store;
use crate::value::unsigned;

/// The agents that an assignment's selector matches.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MatchCounts {
    /// Configurable and connected.
    pub connected: u64,
    /// Configurable and not connected.
    pub offline: u64,
    /// Do not accept remote configuration.
    pub incapable: u64,
    /// Belong to a stronger assignment, and are in none of the other counts.
    pub outranked: u64,
}

/// What is known of an agent's row number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Row {
    /// No agent that counts: there is none, it was replaced, or it is pinned.
    Nobody,
    /// No assignment met so far matches it.
    Free { capable: bool, connected: bool },
    /// One does.
    Taken,
}

impl Store {
    /// Counts the agents that each assignment matches. The assignments come in
    /// the order of their precedence, the strongest first. Replaced and pinned agents do not count. Takes about a
    /// millisecond for each hundred thousand agents that are matched.
    pub async fn match_counts(
        &self,
        slot: Slot,
        assignments: Vec<(AssignmentId, Selector)>,
    ) -> Result<Vec<(AssignmentId, MatchCounts)>, StoreError> {
        self.read(move |reader| {
            let transaction = reader.conn.snapshot()?;
            let mut rows = rows(&transaction, slot)?;
            assignments
                .iter()
                .map(|(id, selector)| Ok((*id, claim(&Selected::of(&transaction, selector)?, &mut rows))))
                .collect()
        })
        .await
    }
}

/// Every row number up to the last agent's.
fn rows(conn: &Connection, slot: Slot) -> Result<Vec<Row>, StoreError> {
    let live = Live::load(conn)?;
    let mut statement = conn.prepare_cached(&format!(
        "SELECT id, CASE WHEN {UNAPPROVED} THEN 0 ELSE capabilities END,
             owner_epoch IN {live} AND disconnected_at IS NULL
         FROM agent a WHERE replaced_by IS NULL AND (?1 OR uid NOT IN (SELECT uid FROM agent_override))"
    ))?;
    let mut found = statement.query([!slot.is_config()])?;
    let mut rows = Vec::new();
    while let Some(row) = found.next()? {
        let at = usize::try_from(row.get::<_, i64>(0)?).unwrap_or(0);
        if rows.len() <= at {
            rows.resize(at + 1, Row::Nobody);
        }
        let capable = slot.accepted_by(AgentCapabilities::from_bits(unsigned(row.get(1)?)));
        rows[at] = Row::Free { capable, connected: row.get(2)? };
    }
    Ok(rows)
}

/// Takes the agents that are selected, and counts them.
fn claim(selected: &Selected, rows: &mut [Row]) -> MatchCounts {
    let mut count = MatchCounts::default();
    let mut take = |row: &mut Row| match *row {
        Row::Nobody => {}
        Row::Free { capable, connected } => {
            match (capable, connected) {
                (false, _) => count.incapable += 1,
                (true, true) => count.connected += 1,
                (true, false) => count.offline += 1,
            }
            *row = Row::Taken;
        }
        Row::Taken => count.outranked += 1,
    };
    match selected {
        Selected::Only(ids) => {
            for id in ids.iter() {
                if let Some(row) = usize::try_from(id).ok().and_then(|at| rows.get_mut(at)) {
                    take(row);
                }
            }
        }
        Selected::AllBut(_) => {
            for (id, row) in (0..).zip(rows.iter_mut()) {
                if *row != Row::Nobody && selected.contains(id) {
                    take(row);
                }
            }
        }
    }
    count
}
