//! Counts the agents that each assignment matches, and those it loses to a higher-priority one.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use fleet_model::Slot;
use model::{AssignmentId, RunningTime, Selector};
use opamp_proto::{AgentCapabilities, InstanceUid};
use store::cluster::LiveEpochs;
use store::error::StoreError;
use store::sql::{Connection, OptionalExtension};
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
    /// Lack the required capability, or are not approved.
    pub incapable: u64,
    /// Of those, the ones that are approved and connected.
    pub refusing: u64,
    /// Claimed by a higher-priority assignment; not included in the other counts.
    pub outranked: u64,
}

/// The claim state of an agent ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ClaimState {
    /// Not counted: no such agent, or it is replaced or pinned.
    Excluded,
    /// Not yet matched by any assignment.
    Free { capable: bool, connected: bool, approved: bool },
    /// Claimed by an assignment.
    Taken,
}

impl Store {
    /// Counts the agents that each assignment matches. A slot's assignments must be sorted by precedence, highest first.
    /// Excludes replaced agents and, for configurations and layers, pinned ones. With `since`, it also leaves out the agents
    /// that disconnected earlier or said goodbye. Reads the agents once for each kind of slot.
    pub async fn match_counts(
        &self,
        slots: Vec<(Slot, Vec<(AssignmentId, Selector)>)>,
        since: Option<RunningTime>,
    ) -> Result<HashMap<AssignmentId, MatchCounts>, StoreError> {
        self.read_snapshot(move |reader| {
            let mut by_kind: HashMap<&str, Vec<ClaimState>> = HashMap::new();
            let mut counts = HashMap::new();
            for (slot, assignments) in slots {
                let mut states = match by_kind.entry(slot.kind()) {
                    Entry::Occupied(known) => known.get().clone(),
                    Entry::Vacant(vacant) => vacant.insert(claim_states(&reader.conn, slot, since)?).clone(),
                };
                for (id, selector) in assignments {
                    counts.insert(id, claim(&Selected::of(&reader.conn, &selector)?, &mut states));
                }
            }
            Ok(counts)
        })
        .await
    }

    /// Of `uids`, the known agents that `selector` does not match, or that one of `rivals` claims first.
    pub async fn unclaimed_agents(
        &self,
        uids: Vec<InstanceUid>,
        selector: Selector,
        rivals: Vec<Selector>,
    ) -> Result<Vec<InstanceUid>, StoreError> {
        self.read_snapshot(move |reader| {
            let own = Selected::of(&reader.conn, &selector)?;
            let rivals = rivals.iter().map(|rival| Selected::of(&reader.conn, rival));
            let rivals = rivals.collect::<Result<Vec<_>, _>>()?;
            let mut select = reader.conn.prepare_cached("SELECT id FROM agent WHERE uid = ?1")?;
            select.prefetch(uids.iter().map(|uid| [uid.as_bytes()]))?;
            let mut found = Vec::new();
            for uid in uids {
                let id = select.query_row([uid.as_bytes()], |row| row.get::<_, i64>(0)).optional()?;
                if id.is_some_and(|id| !own.contains(id) || rivals.iter().any(|rival| rival.contains(id))) {
                    found.push(uid);
                }
            }
            Ok(found)
        })
        .await
    }
}

/// Returns the initial claim state of every ID up to the highest.
fn claim_states(
    conn: &Connection,
    slot: Slot,
    since: Option<RunningTime>,
) -> Result<Vec<ClaimState>, StoreError> {
    let live = LiveEpochs::load(conn)?;
    let mut statement = conn.prepare_cached(&format!(
        "SELECT id, capabilities, owner_epoch IN {live} AND disconnected_at IS NULL, disconnected_at, departed,
             {UNAPPROVED}
         FROM agent a WHERE replaced_by IS NULL AND (?1 OR uid NOT IN (SELECT uid FROM agent_override))"
    ))?;
    let mut found = statement.query([!slot.is_config()])?;
    let mut states = Vec::new();
    while let Some(row) = found.next_row()? {
        if let Some(since) = since
            && let Some(disconnected_at) = row.get::<_, Option<i64>>(3)?
            && (disconnected_at < since.0 || row.get::<_, bool>(4)?)
        {
            continue;
        }
        let index = usize::try_from(row.get::<_, i64>(0)?).unwrap_or(0);
        if states.len() <= index {
            states.resize(index + 1, ClaimState::Excluded);
        }
        let approved = !row.get::<_, bool>(5)?;
        let capable = approved && slot.accepted_by(AgentCapabilities::from_bits(unsigned(row.get(1)?)));
        states[index] = ClaimState::Free { capable, connected: row.get(2)?, approved };
    }
    Ok(states)
}

/// Claims and counts the selected agents.
fn claim(selected: &Selected, states: &mut [ClaimState]) -> MatchCounts {
    let mut count = MatchCounts::default();
    let mut take = |state: &mut ClaimState| match *state {
        ClaimState::Excluded => {}
        ClaimState::Free { capable, connected, approved } => {
            count.refusing += u64::from(!capable && connected && approved);
            match (capable, connected) {
                (false, _) => count.incapable += 1,
                (true, true) => count.connected += 1,
                (true, false) => count.offline += 1,
            }
            *state = ClaimState::Taken;
        }
        ClaimState::Taken => count.outranked += 1,
    };
    match selected {
        Selected::Only(ids) => {
            for id in ids.iter() {
                if let Some(state) = usize::try_from(id).ok().and_then(|index| states.get_mut(index)) {
                    take(state);
                }
            }
        }
        Selected::AllBut(_) => {
            for (id, state) in (0..).zip(states.iter_mut()) {
                if *state != ClaimState::Excluded && selected.contains(id) {
                    take(state);
                }
            }
        }
    }
    count
}
