//! Assignments, rollout grants and overrides. The control plane makes the decisions; each is written atomically here.

mod baselines;
mod grants;
mod history;
mod missed;
mod reasons;
mod timeline;

pub use baselines::AgentBaseline;
use fleet_model::assignment::{ApprovalState, Fault, FaultKind};
use fleet_model::{Assignment, Grant, Slot};
pub use missed::OfflinePlacement;
use model::alert::event::Event;
use model::{AssignmentId, ConfigId, RevisionId, RunningTime, Selector};
use opamp_proto::InstanceUid;
pub use reasons::ReasonGroup;
use store::audit::AuditEntry;
use store::error::StoreError;
use store::sql::{Connection, OptionalExtension, Row};
use store::writer::Durability;
use store::{audit, outbox};
pub use timeline::RolloutSample;

use crate::Store;
use crate::value::{self, signed, unsigned};

/// An atomic change to an assignment. `assignment` is the new state, with the version that it is based on.
#[derive(Debug, Clone, PartialEq)]
pub struct AssignmentChange {
    pub assignment: Assignment,
    /// Grants to write.
    pub grant: Vec<(InstanceUid, Grant)>,
    /// Agents whose failures an operator ignores.
    pub ignore_failures: Vec<InstanceUid>,
    /// Whether to delete all grants, because the settled revision replaces them.
    pub settle: bool,
    /// Agents whose grants are deleted.
    pub revoke: Vec<InstanceUid>,
    /// Failed agents, and the gate that each failed.
    pub failed: Vec<(InstanceUid, FaultKind)>,
    /// Whether the grants of the target are rolled back.
    pub revert: bool,
    /// A revision that its agents have run, and that a rollback may therefore return to.
    pub ran: Option<RevisionId>,
    /// Event to send to channels and webhooks.
    pub event: Option<Event>,
}

impl AssignmentChange {
    /// Creates a change that only updates the assignment.
    pub const fn of(assignment: Assignment) -> Self {
        Self {
            assignment,
            grant: Vec::new(),
            ignore_failures: Vec::new(),
            settle: false,
            revoke: Vec::new(),
            failed: Vec::new(),
            revert: false,
            ran: None,
            event: None,
        }
    }
}

/// An agent that is pinned to a revision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Override {
    pub uid: InstanceUid,
    pub revision: RevisionId,
    pub created_by: String,
    pub created_at: RunningTime,
}

const COLUMNS: &str =
    "id, config_id, selector, priority, state, settled_revision, target_revision, batch_percent,
    batch_size, batches, pause_kind, pause_agent, pause_text, created_by, created_at, updated_at, version,
    coalesce(rollout_percent, batch_percent), (SELECT kind FROM config c WHERE c.id = config_id),
    strategy, rollout_strategy, rollout_started_at, approved, is_layer, pairing";

impl Store {
    /// All assignments, the oldest first.
    pub async fn assignments(&self) -> Result<Vec<Assignment>, StoreError> {
        self.read(|reader| {
            let mut statement =
                reader.conn.prepare_cached(&format!("SELECT {COLUMNS} FROM assignment ORDER BY id"))?;
            let rows = statement.query_map([], |row| Ok(assignment(row)))?;
            rows.collect::<Result<Vec<_>, _>>()?.into_iter().collect()
        })
        .await
    }

    /// The number of the revision that each assignment runs or moves to.
    pub async fn assignment_goals(&self) -> Result<Vec<(AssignmentId, u32)>, StoreError> {
        self.read(|reader| {
            let mut statement = reader.conn.prepare_cached(
                "SELECT a.id, r.number FROM assignment a
                 JOIN config_revision r ON r.id = coalesce(a.target_revision, a.settled_revision)",
            )?;
            let rows = statement.query_map([], |row| Ok((AssignmentId(row.get(0)?), row.get(1)?)))?;
            Ok(rows.collect::<Result<Vec<_>, _>>()?)
        })
        .await
    }

    /// All overrides.
    pub async fn overrides(&self) -> Result<Vec<Override>, StoreError> {
        self.read(|reader| {
            let mut statement = reader
                .conn
                .prepare_cached("SELECT uid, revision_id, created_by, created_at FROM agent_override")?;
            let rows = statement.query_map([], |row| {
                Ok((row.get::<_, Vec<u8>>(0)?, RevisionId(row.get(1)?), row.get(2)?, value::millis(row, 3)?))
            })?;
            rows.map(|row| {
                let (uid, revision, created_by, created_at) = row?;
                Ok(Override { uid: value::uid(&uid)?, revision, created_by, created_at })
            })
            .collect()
        })
        .await
    }

    /// Creates an assignment; the store assigns its ID and version. Durable. Returns `StoreError::Missing` if the
    /// configuration or a revision was deleted.
    pub async fn create_assignment(
        &self,
        new: Assignment,
        entry: AuditEntry,
    ) -> Result<Assignment, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let sql = format!(
                "INSERT INTO assignment (config_id, selector, priority, state, settled_revision, target_revision,
                     batch_percent, batch_size, batches, pause_kind, pause_agent, pause_text, created_by,
                     created_at, updated_at, version, rollout_percent, strategy, rollout_strategy, rollout_started_at,
                     is_layer)
                 VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, NULL, NULL, NULL, ?10, ?11, ?11, 1, ?12, ?13, ?14, ?15, ?16)
                 RETURNING {COLUMNS}"
            );
            let values = store::sql::params![
                new.config.0,
                new.selector.to_string(),
                new.priority,
                new.state.as_str(),
                new.settled.map(|id| id.0),
                new.target.map(|id| id.0),
                new.batch_percent,
                signed(new.batch_size),
                new.batches,
                new.created_by,
                new.created_at.0,
                new.rollout_percent,
                to_json(&new.strategy)?,
                to_json(&new.rollout_strategy)?,
                new.rollout_started.0,
                new.slot.is_layer(),
            ];
            let created = db.conn.query_row(&sql, values, |row| Ok(assignment(row))).map_err(map_missing_reference)??;
            audit::record(db, &entry.with_object(format!("assignment/{}", created.id)))?;
            Ok(created)
        })
        .await
    }

    /// Writes a change. Returns `None` and writes nothing on a version conflict. Durable.
    pub async fn change_assignment(
        &self,
        change: AssignmentChange,
        entry: AuditEntry,
    ) -> Result<Option<Assignment>, StoreError> {
        let weight =
            1 + change.grant.len() + change.ignore_failures.len() + change.failed.len() + change.revoke.len();
        self.write(Durability::Durable, weight, move |db| {
            let Some(changed) = update(db.conn, &change.assignment)? else { return Ok(None) };
            audit::record(db, &entry)?;
            grants::write(db.conn, &change, &changed)?;
            history::write(db.conn, &change)?;
            if let Some(event) = &change.event {
                outbox::enqueue_event(db, event, changed.updated_at)?;
            }
            Ok(Some(changed))
        })
        .await
    }

    /// Deletes an assignment with its grants. Returns whether it existed. Durable.
    pub async fn delete_assignment(&self, id: AssignmentId, entry: AuditEntry) -> Result<bool, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let existed = db.conn.execute("DELETE FROM assignment WHERE id = ?1", [id.0])? > 0;
            if existed {
                audit::record(db, &entry)?;
            }
            Ok(existed)
        })
        .await
    }

    /// Pins an agent to a revision. Durable.
    pub async fn set_override(&self, new: Override, entry: AuditEntry) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            db.conn
                .execute(
                    "INSERT INTO agent_override (uid, revision_id, created_by, created_at) VALUES (?1, ?2, ?3, ?4)
                     ON CONFLICT (uid) DO UPDATE SET revision_id = excluded.revision_id,
                         created_by = excluded.created_by, created_at = excluded.created_at",
                    (new.uid.as_bytes(), new.revision.0, &new.created_by, new.created_at.0),
                )
                .map_err(map_missing_reference)?;
            audit::record(db, &entry)
        })
        .await
    }

    /// Removes an agent's override. Returns whether it had one. Durable.
    pub async fn remove_override(&self, uid: InstanceUid, entry: AuditEntry) -> Result<bool, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let sql = "DELETE FROM agent_override WHERE uid = ?1";
            let was_pinned = db.conn.execute(sql, [uid.as_bytes()])? > 0;
            if was_pinned {
                audit::record(db, &entry)?;
            }
            Ok(was_pinned)
        })
        .await
    }
}

fn update(conn: &Connection, updated: &Assignment) -> Result<Option<Assignment>, StoreError> {
    let sql = format!(
        "UPDATE assignment SET selector = ?3, priority = ?4, state = ?5, settled_revision = ?6,
             target_revision = ?7, batch_percent = ?8, batch_size = ?9, batches = ?10, pause_kind = ?11,
             pause_agent = ?12, pause_text = ?13, updated_at = ?14, rollout_percent = ?15, strategy = ?16,
             rollout_strategy = ?17, rollout_started_at = ?18, approved = ?19, pairing = ?20,
             version = version + 1
         WHERE id = ?1 AND version = ?2 RETURNING {COLUMNS}"
    );
    let pause = updated.pause.as_ref();
    let values = store::sql::params![
        updated.id.0,
        signed(updated.version),
        updated.selector.to_string(),
        updated.priority,
        updated.state.as_str(),
        updated.settled.map(|id| id.0),
        updated.target.map(|id| id.0),
        updated.batch_percent,
        signed(updated.batch_size),
        updated.batches,
        pause.map(|fault| fault.kind.as_str()),
        pause.and_then(|fault| fault.agent).map(|uid| uid.as_bytes().to_vec()),
        pause.map(|fault| fault.text.as_str()),
        updated.updated_at.0,
        updated.rollout_percent,
        to_json(&updated.strategy)?,
        to_json(&updated.rollout_strategy)?,
        updated.rollout_started.0,
        (updated.approval != ApprovalState::NotRequested)
            .then_some(updated.approval == ApprovalState::Approved),
        updated.pairing.as_ref().map(to_json).transpose()?,
    ];
    let mut statement = conn.prepare_cached(&sql)?;
    statement
        .query_row(values, |row| Ok(assignment(row)))
        .optional()
        .map_err(map_missing_reference)?
        .transpose()
}

/// Maps a foreign key violation, caused by a concurrent delete, to `StoreError::Missing`.
fn map_missing_reference(error: store::sql::Error) -> StoreError {
    if error.is_constraint_violation() {
        StoreError::Missing("the configuration or its revision")
    } else {
        error.into()
    }
}

fn assignment(row: &Row<'_>) -> Result<Assignment, StoreError> {
    let selector: String = row.get(2)?;
    let state: String = row.get(4)?;
    let config = ConfigId(row.get(1)?);
    let slot = match row.get(23)? {
        true => Slot::Layer(config),
        false => {
            Slot::of(&row.get::<_, String>(18)?, config).ok_or(StoreError::Corrupt("kind of a resource"))?
        }
    };
    Ok(Assignment {
        id: AssignmentId(row.get(0)?),
        config,
        slot,
        selector: Selector::parse_stored(&selector).map_err(|_| StoreError::Corrupt("selector"))?,
        priority: row.get(3)?,
        state: state.parse().map_err(|_| StoreError::Corrupt("assignment state"))?,
        settled: row.get::<_, Option<i64>>(5)?.map(RevisionId),
        target: row.get::<_, Option<i64>>(6)?.map(RevisionId),
        batch_percent: row.get(7)?,
        rollout_percent: row.get(17)?,
        batch_size: unsigned(row.get(8)?),
        batches: row.get(9)?,
        strategy: from_json(&row.get::<_, String>(19)?)?,
        rollout_strategy: from_json(&row.get::<_, String>(20)?)?,
        rollout_started: value::millis(row, 21)?,
        approval: match row.get(22)? {
            None => ApprovalState::NotRequested,
            Some(false) => ApprovalState::Pending,
            Some(true) => ApprovalState::Approved,
        },
        pause: pause(row)?,
        pairing: row.get::<_, Option<String>>(24)?.as_deref().map(from_json).transpose()?,
        created_by: row.get(13)?,
        created_at: value::millis(row, 14)?,
        updated_at: value::millis(row, 15)?,
        version: unsigned(row.get(16)?),
    })
}

fn pause(row: &Row<'_>) -> Result<Option<Fault>, StoreError> {
    let Some(kind) = row.get::<_, Option<String>>(10)? else { return Ok(None) };
    let kind = fault_kind(&kind)?;
    let text = row.get::<_, Option<String>>(12)?.unwrap_or_default();
    Ok(Some(Fault { kind, agent: value::optional_uid(row.get(11)?)?, text }))
}

fn fault_kind(text: &str) -> Result<FaultKind, StoreError> {
    FaultKind::ALL.into_iter().find(|known| known.as_str() == text).ok_or(StoreError::Corrupt("fault kind"))
}

fn to_json(value: &impl serde::Serialize) -> Result<String, StoreError> {
    serde_json::to_string(value).map_err(|_| StoreError::Corrupt("rollout settings"))
}

fn from_json<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, StoreError> {
    serde_json::from_str(text).map_err(|_| StoreError::Corrupt("rollout settings"))
}
