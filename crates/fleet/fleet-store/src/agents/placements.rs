//! Each agent's configuration placement: written behind by the control plane, and read by lists and counts.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use fleet_model::ReasonKind;
use fleet_model::{ConfigPlacement, ConfigState, Slot};
use model::{AssignmentId, RevisionId};
use opamp_proto::InstanceUid;
use store::cluster::LiveEpochs;
use store::error::StoreError;
use store::sql;
use store::sql::{Connection, OptionalExtension, Row};
use store::value::unsigned;

use crate::Store;
use crate::writer::Db;

/// The number of an assignment's agents with the same state, revision and connection status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AssignmentCount {
    pub assignment: AssignmentId,
    pub state: ConfigState,
    /// The desired revision.
    pub revision: Option<RevisionId>,
    /// Whether they are connected.
    pub connected: bool,
    pub agents: u64,
    /// How many of them last reported that they are unhealthy.
    pub unhealthy: u64,
}

impl Store {
    /// Returns agent counts for all assignments.
    pub async fn assignment_counts(&self) -> Result<Vec<AssignmentCount>, StoreError> {
        self.read(|reader| count_by_assignment(&reader.conn)).await
    }

    /// Stores configuration placements. Unknown agents are skipped.
    pub async fn put_placements(
        &self,
        placements: Vec<(InstanceUid, ConfigPlacement)>,
    ) -> Result<(), StoreError> {
        self.put_slot_placements(
            placements.into_iter().map(|(uid, placement)| (uid, Slot::Config, placement)).collect(),
        )
        .await
    }

    /// Counts agents by configuration state. Agents without a placement are unmanaged; replaced agents are excluded.
    pub async fn config_counts(&self) -> Result<HashMap<ConfigState, u64>, StoreError> {
        self.read(|reader| {
            // Aggregated here: SQLite would sort one row per agent.
            let mut statement = reader.conn.prepare_cached(reader.conn.dialect(
                "SELECT coalesce(c.state, 0), 1 FROM agent a LEFT JOIN agent_config c ON c.agent_id = a.id
                 WHERE a.replaced_by IS NULL",
                "SELECT coalesce(c.state, 0), count(*) FROM agent a LEFT JOIN agent_config c ON c.agent_id = a.id
                 WHERE a.replaced_by IS NULL GROUP BY 1",
            ))?;
            let mut counts = HashMap::new();
            for row in statement.query_map([], |row| Ok((row.get(0)?, unsigned(row.get(1)?))))? {
                let (number, agents) = row?;
                let state = ConfigState::from_number(number).unwrap_or(ConfigState::Unmanaged);
                *counts.entry(state).or_default() += agents;
            }
            Ok(counts)
        })
        .await
    }

    /// Returns an agent's configuration placement.
    pub async fn agent_placement(&self, uid: InstanceUid) -> Result<Option<ConfigPlacement>, StoreError> {
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached(
                "SELECT c.state, c.assignment_id, c.revision_id, c.reason, c.cause FROM agent a
                 JOIN agent_config c ON c.agent_id = a.id WHERE a.uid = ?1",
            )?;
            Ok(statement.query_row([uid.as_bytes()], |row| placement_from_row(row, 0)).optional()?)
        })
        .await
    }

    /// Returns an agent's last reported package statuses, still encoded.
    pub async fn package_statuses(&self, uid: InstanceUid) -> Result<Option<Vec<u8>>, StoreError> {
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached(
                "SELECT b.content FROM agent a JOIN agent_report r ON r.agent_id = a.id
                 JOIN blob b ON b.id = r.package_statuses WHERE a.uid = ?1",
            )?;
            let content = statement.query_row([uid.as_bytes()], |row| row.get::<_, Vec<u8>>(0)).optional()?;
            Ok(content)
        })
        .await
    }

    /// Returns an agent's last reported custom capabilities, still encoded.
    pub async fn custom_capabilities(&self, uid: InstanceUid) -> Result<Option<Vec<u8>>, StoreError> {
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached(
                "SELECT r.custom_capabilities FROM agent a JOIN agent_report r ON r.agent_id = a.id
                 WHERE a.uid = ?1 AND r.custom_capabilities IS NOT NULL",
            )?;
            let content = statement.query_row([uid.as_bytes()], |row| row.get::<_, Vec<u8>>(0)).optional()?;
            Ok(content)
        })
        .await
    }

    /// Returns an agent's last reported effective configuration, still encoded.
    pub async fn effective_config(&self, uid: InstanceUid) -> Result<Option<Bytes>, StoreError> {
        Ok(self.effective_configs(vec![uid]).await?.remove(&uid))
    }

    /// Returns the encoded effective configurations of several agents.
    pub async fn effective_configs(
        &self,
        uids: Vec<InstanceUid>,
    ) -> Result<HashMap<InstanceUid, Bytes>, StoreError> {
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached(
                "SELECT b.content FROM agent a JOIN agent_report r ON r.agent_id = a.id
                 JOIN blob b ON b.id = r.effective_config WHERE a.uid = ?1",
            )?;
            statement.prefetch(uids.iter().map(|uid| [uid.as_bytes()]))?;
            let mut found = HashMap::with_capacity(uids.len());
            for uid in uids {
                let content =
                    statement.query_row([uid.as_bytes()], |row| row.get::<_, Vec<u8>>(0)).optional()?;
                found.extend(content.map(|content| (uid, Bytes::from(content))));
            }
            Ok(found)
        })
        .await
    }

    /// Returns the configuration placements of several agents.
    pub async fn agent_placements(
        &self,
        uids: Vec<InstanceUid>,
    ) -> Result<HashMap<InstanceUid, ConfigPlacement>, StoreError> {
        self.slot_placements(Slot::Config, uids).await
    }

    /// The state of several agents in one slot.
    pub async fn slot_placements(
        &self,
        slot: Slot,
        uids: Vec<InstanceUid>,
    ) -> Result<HashMap<InstanceUid, ConfigPlacement>, StoreError> {
        self.read(move |reader| load_placements(&reader.conn, slot, &uids)).await
    }

    /// Returns the names of several agents. Deleted agents are omitted.
    pub async fn agent_names(
        &self,
        uids: Vec<InstanceUid>,
    ) -> Result<HashMap<InstanceUid, AgentName>, StoreError> {
        if uids.is_empty() {
            return Ok(HashMap::new());
        }
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached("SELECT name, host FROM agent WHERE uid = ?1")?;
            statement.prefetch(uids.iter().map(|uid| [uid.as_bytes()]))?;
            let mut found = HashMap::with_capacity(uids.len());
            for uid in uids {
                let name = |row: &Row<'_>| Ok(AgentName { name: row.get(0)?, host: row.get(1)? });
                if let Some(name) = statement.query_row([uid.as_bytes()], name).optional()? {
                    found.insert(uid, name);
                }
            }
            Ok(found)
        })
        .await
    }
}

/// An agent's display name. Fields are empty if not reported.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentName {
    /// `service.name`.
    pub name: String,
    /// `host.name`.
    pub host: String,
}

fn count_by_assignment(conn: &Connection) -> Result<Vec<AssignmentCount>, StoreError> {
    // SQLite's rows are added up here: to group them, it would copy and then sort one row per agent.
    let totals = conn.dialect("1, a.healthy IS 0", "count(*), count(CASE WHEN a.healthy = 0 THEN 1 END)");
    let grouping = conn.dialect("", "GROUP BY c.assignment_id, c.state, c.revision_id, connected");
    let live = LiveEpochs::load(conn)?;
    let mut statement = conn.prepare_cached(&format!(
        "SELECT c.assignment_id, c.state, c.revision_id,
             a.owner_epoch IN {live} AND a.disconnected_at IS NULL AND a.silent_since IS NULL AS connected, {totals}
         FROM (SELECT agent_id, assignment_id, state, revision_id FROM agent_config
               UNION ALL SELECT agent_id, assignment_id, state, revision_id FROM agent_slot) c
         JOIN agent a ON a.id = c.agent_id
         WHERE c.assignment_id IS NOT NULL AND a.replaced_by IS NULL {grouping}"
    ))?;
    let mut rows = statement.query([])?;
    let mut counts = BTreeMap::new();
    while let Some(row) = rows.next_row()? {
        let assignment: i64 = row.get(0)?;
        let state: u8 = row.get(1)?;
        let revision: Option<i64> = row.get(2)?;
        let connected: bool = row.get(3)?;
        let count =
            counts.entry((assignment, state, revision, connected)).or_insert_with(|| AssignmentCount {
                assignment: AssignmentId(assignment),
                state: ConfigState::from_number(state).unwrap_or(ConfigState::Unmanaged),
                revision: revision.map(RevisionId),
                connected,
                agents: 0,
                unhealthy: 0,
            });
        count.agents += unsigned(row.get(4)?);
        count.unhealthy += unsigned(row.get(5)?);
    }
    Ok(counts.into_values().collect())
}

/// Writes a placement if it changed, touching only the affected indexes.
pub(super) fn put_placement(
    db: &mut Db<'_>,
    uid: InstanceUid,
    new: &ConfigPlacement,
) -> Result<(), StoreError> {
    let (assignment, revision) = (new.assignment.map(|id| id.0), new.revision.map(|id| id.0));
    let (state, reason, cause) = (new.state.number(), &new.reason, &new.cause.to_string());
    let found = db.statements.select_place.get()?.query_row([uid.as_bytes()], |row| {
        let old = row.get::<_, Option<u8>>(1)?.map(|_| placement_from_row(row, 1)).transpose()?;
        Ok((row.get::<_, i64>(0)?, old))
    });
    let Some((id, old)) = found.optional()? else { return Ok(()) };
    db.statements.select_place.get()?.invalidate([uid.as_bytes()])?;
    match old {
        None => {
            let insert = db.statements.insert_place.get()?;
            insert.submit_batched((id, state, assignment, revision, reason, cause))?;
        }
        Some(old) if old == *new => {}
        Some(old) if old.revision == new.revision => {
            db.statements.update_place_state.get()?.submit_batched((id, state, assignment, reason, cause))?;
        }
        Some(_) => {
            let update = db.statements.update_place.get()?;
            update.submit_batched((id, state, assignment, revision, reason, cause))?;
        }
    }
    Ok(())
}

fn load_placements(
    conn: &Connection,
    slot: Slot,
    uids: &[InstanceUid],
) -> Result<HashMap<InstanceUid, ConfigPlacement>, StoreError> {
    let mut statement = conn.prepare_cached(&format!(
        "SELECT c.state, c.assignment_id, c.revision_id, c.reason, c.cause FROM agent a
         JOIN {} c ON c.agent_id = a.id WHERE a.uid = ?1",
        super::slots::table(slot)
    ))?;
    statement.prefetch(uids.iter().map(|uid| [uid.as_bytes()]))?;
    let mut found = HashMap::with_capacity(uids.len());
    for uid in uids {
        if let Some(placement) =
            statement.query_row([uid.as_bytes()], |row| placement_from_row(row, 0)).optional()?
        {
            found.insert(*uid, placement);
        }
    }
    Ok(found)
}

/// Reads a placement from the state, assignment, revision, reason and cause columns, starting at `first`.
pub(super) fn placement_from_row(row: &Row<'_>, first: usize) -> sql::Result<ConfigPlacement> {
    Ok(ConfigPlacement {
        state: ConfigState::from_number(row.get(first)?).unwrap_or(ConfigState::Unmanaged),
        assignment: row.get::<_, Option<i64>>(first + 1)?.map(AssignmentId),
        revision: row.get::<_, Option<i64>>(first + 2)?.map(RevisionId),
        reason: row.get(first + 3)?,
        cause: ReasonKind::of(&row.get::<_, String>(first + 4)?),
    })
}
