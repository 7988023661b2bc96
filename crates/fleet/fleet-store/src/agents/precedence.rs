//! Counts the agents that each assignment matches, and those it loses to a higher-priority one.

use fleet_model::Slot;
use model::{AssignmentId, Selector};
use opamp_proto::AgentCapabilities;
use store::cluster::Live;
use store::error::StoreError;
use store::sql::Connection;
use store::value::unsigned;

use super::preview::UNAPPROVED;
use super::select::Selected;
use crate::Store;

/// The agents that an assignment's selector matches.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MatchCounts {
    /// Configurable and connected.
    pub connected: u64,
    /// Configurable and not connected.
    pub offline: u64,
    /// Do not accept remote configuration.
    pub incapable: u64,
    /// Claimed by a higher-priority assignment; not included in the other counts.
    pub outranked: u64,
}

/// The claim state of an agent ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Row {
    /// Not counted: no such agent, or it is replaced or pinned.
    Excluded,
    /// Not yet matched by any assignment.
    Free { capable: bool, connected: bool },
    /// Claimed by an assignment.
    Taken,
}

impl Store {
    /// Counts the agents that each assignment matches. `assignments` must be sorted by precedence, highest first.
    /// Replaced and pinned agents are excluded. Takes about a millisecond per 100,000 matched agents.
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

/// Returns the initial claim state of every ID up to the highest.
fn rows(conn: &Connection, slot: Slot) -> Result<Vec<Row>, StoreError> {
    let live = Live::load(conn)?;
    let mut statement = conn.prepare_cached(&format!(
        "SELECT id, CASE WHEN {UNAPPROVED} THEN 0 ELSE capabilities END,
             owner_epoch IN {live} AND disconnected_at IS NULL
         FROM agent a WHERE replaced_by IS NULL AND (?1 OR uid NOT IN (SELECT uid FROM agent_override))"
    ))?;
    let mut found = statement.query([!slot.is_config()])?;
    let mut rows = Vec::new();
    while let Some(row) = found.next_row()? {
        let at = usize::try_from(row.get::<_, i64>(0)?).unwrap_or(0);
        if rows.len() <= at {
            rows.resize(at + 1, Row::Excluded);
        }
        let capable = slot.accepted_by(AgentCapabilities::from_bits(unsigned(row.get(1)?)));
        rows[at] = Row::Free { capable, connected: row.get(2)? };
    }
    Ok(rows)
}

/// Claims and counts the selected agents.
fn claim(selected: &Selected, rows: &mut [Row]) -> MatchCounts {
    let mut count = MatchCounts::default();
    let mut take = |row: &mut Row| match *row {
        Row::Excluded => {}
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
                if *row != Row::Excluded && selected.contains(id) {
                    take(row);
                }
            }
        }
    }
    count
}
