//! Restart commands and their outcomes.

use fleet_model::restart::{OPEN, Observation, STOPPING};
use fleet_model::states::RestartState;
use model::RunningTime;
use opamp_proto::InstanceUid;
use opamp_proto::wire::{ComponentHealth, Message};
use store::audit;
use store::audit::AuditEntry;
use store::error::StoreError;
use store::sql::{Connection, OptionalExtension};
use store::writer::Durability;

use crate::Store;
use crate::value::{self, signed, unsigned};

/// Number of restarts whose outcomes are retained.
const MAX_HISTORY: i64 = 100;

/// Identifies the command to one agent. It is random, so only that agent can report on it, also under a new
/// instance_uid, and a restored database never reuses one.
pub type CommandId = [u8; 16];

/// One agent of a new restart.
#[derive(Debug, Clone, Copy)]
pub struct RestartTarget {
    pub uid: InstanceUid,
    pub state: RestartState,
    /// `None` unless the agent reports the result.
    pub command_id: Option<CommandId>,
}

/// How a restart goes through its agents.
#[derive(Debug, Clone, Copy)]
pub struct RestartStages {
    pub batch_size: u64,
    /// Whether an agent waits while its restart would lose queued data.
    pub keeps_queues: bool,
    /// When the latest stage times out.
    pub deadline: RunningTime,
}

/// A restart whose latest stage has ended, with agents that wait for theirs.
#[derive(Debug, Clone)]
pub struct DueRestart {
    pub id: i64,
    pub stages: RestartStages,
    /// When the latest stage began.
    pub requested_at: RunningTime,
    /// Whether an agent has not come back.
    pub has_failure: bool,
    pub waiting: Vec<InstanceUid>,
}

/// What an agent reported about a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestartReport {
    pub command_id: CommandId,
    pub state: RestartState,
    pub error: Option<String>,
}

/// One agent of a restart.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestartRow {
    pub uid: InstanceUid,
    /// `service.name`.
    pub name: Option<String>,
    /// `host.name`.
    pub host: Option<String>,
    pub state: String,
    pub reports_result: bool,
    /// The error that the agent reported.
    pub error: Option<String>,
}

impl Store {
    /// Records a restart with each agent's initial state and current start time, and returns its ID. Durable.
    pub async fn begin_restart(
        &self,
        agents: Vec<RestartTarget>,
        stages: RestartStages,
        entry: AuditEntry,
    ) -> Result<i64, StoreError> {
        self.write(Durability::Durable, agents.len(), move |db| {
            let conn = db.conn;
            let sql = "INSERT INTO restart (requested_at, deadline, batch_size, keeps_queues)
                       VALUES (?1, ?2, ?3, ?4) RETURNING id";
            let values =
                (entry.at.0, stages.deadline.0, signed(stages.batch_size), i64::from(stages.keeps_queues));
            let id: i64 = conn.query_row(sql, values, |row| row.get(0))?;
            conn.execute(
                "DELETE FROM restart WHERE id <= ?1 AND deadline < ?2",
                (id - MAX_HISTORY, entry.at.0),
            )?;
            let mut insert = conn.prepare_cached(
                "INSERT INTO restart_agent (restart_id, uid, state, started_before, command_id)
                 VALUES (?1, ?2, ?3, ?4, ?5)",
            )?;
            for RestartTarget { uid, state, command_id } in &agents {
                let started = observe(conn, uid.as_bytes(), entry.at)?.started;
                insert.submit((id, uid.as_bytes(), state.as_str(), signed(started), command_id))?;
            }
            audit::record(db, &entry.with_object(format!("restart/{id}")))?;
            Ok(id)
        })
        .await
    }

    /// The restarts whose next stage is due.
    pub async fn due_restarts(&self) -> Result<Vec<DueRestart>, StoreError> {
        self.read_snapshot(|reader| {
            let mut statement = reader.conn.prepare_cached(
                "SELECT r.id, r.batch_size, r.keeps_queues, r.deadline, r.requested_at,
                     (SELECT count(*) FROM restart_agent a WHERE a.restart_id = r.id AND a.state IN (?4, ?5, ?6))
                 FROM restart r
                 WHERE EXISTS (SELECT 1 FROM restart_agent a WHERE a.restart_id = r.id AND a.state = ?1)
                     AND NOT EXISTS (SELECT 1 FROM restart_agent a WHERE a.restart_id = r.id AND a.state IN (?2, ?3))
                 ORDER BY r.id",
            )?;
            let waiting = RestartState::Waiting.as_str();
            let states = (waiting, OPEN[0], OPEN[1], STOPPING[0], STOPPING[1], STOPPING[2]);
            let rows = statement.query_map(states, |row| {
                let stages = RestartStages {
                    batch_size: unsigned(row.get(1)?),
                    keeps_queues: row.get::<_, i64>(2)? != 0,
                    deadline: RunningTime(row.get(3)?),
                };
                Ok(DueRestart {
                    id: row.get(0)?,
                    stages,
                    requested_at: RunningTime(row.get(4)?),
                    has_failure: row.get::<_, i64>(5)? > 0,
                    waiting: Vec::new(),
                })
            })?;
            let mut due = rows.collect::<Result<Vec<_>, _>>()?;
            let mut agents = reader
                .conn
                .prepare_cached("SELECT uid FROM restart_agent WHERE restart_id = ?1 AND state = ?2 ORDER BY uid")?;
            for restart in &mut due {
                let uids = agents.query_and_then((restart.id, waiting), |row| value::uid(&row.get::<_, [u8; 16]>(0)?))?;
                restart.waiting = uids.collect::<Result<_, StoreError>>()?;
            }
            Ok(due)
        })
        .await
    }

    /// Gives waiting agents their next state and their current start time, and starts the timeout again. Durable.
    pub async fn begin_restart_stage(
        &self,
        id: i64,
        agents: Vec<RestartTarget>,
        now: RunningTime,
    ) -> Result<(), StoreError> {
        self.write(Durability::Durable, agents.len(), move |db| {
            let conn = db.conn;
            conn.execute(
                "UPDATE restart SET deadline = deadline - requested_at + ?2, requested_at = ?2 WHERE id = ?1",
                (id, now.0),
            )?;
            let mut update = conn.prepare_cached(
                "UPDATE restart_agent SET state = ?3, started_before = ?4, command_id = ?5
                 WHERE restart_id = ?1 AND uid = ?2",
            )?;
            for RestartTarget { uid, state, command_id } in &agents {
                let started = observe(conn, uid.as_bytes(), now)?.started;
                update.submit((id, uid.as_bytes(), state.as_str(), signed(started), command_id))?;
            }
            Ok(())
        })
        .await
    }

    /// Records what agents reported, in order. A reported result is final, and replaces a timeout. Durable.
    pub async fn report_restarts(&self, reports: Vec<RestartReport>) -> Result<(), StoreError> {
        self.write(Durability::Durable, reports.len(), move |db| {
            let mut update = db.conn.prepare_cached(
                "UPDATE restart_agent SET state = ?2, error = ?3 WHERE command_id = ?1 AND state IN (?4, ?5, ?6)",
            )?;
            for RestartReport { command_id, state, error } in &reports {
                // Progress does not reopen a restart that has timed out.
                let replaced = if *state == RestartState::Executing { *state } else { RestartState::TimedOut };
                update.submit((command_id, state.as_str(), error, OPEN[0], OPEN[1], replaced.as_str()))?;
            }
            Ok(())
        })
        .await
    }

    /// Records the outcomes that agents' stored reports show. Returns how many agents are still pending.
    pub async fn settle_restarts(&self, now: RunningTime) -> Result<usize, StoreError> {
        let observed = self.read_snapshot(move |reader| {
            let mut statement = reader.conn.prepare_cached(
                "SELECT r.id, a.uid, r.requested_at, a.started_before, r.deadline <= ?1, a.command_id IS NOT NULL
                 FROM restart_agent a JOIN restart r ON r.id = a.restart_id WHERE a.state IN (?2, ?3)",
            )?;
            let mut rows = statement.query((now.0, OPEN[0], OPEN[1]))?;
            let mut settled = Vec::new();
            let mut pending = 0;
            while let Some(row) = rows.next_row()? {
                let uid: [u8; 16] = row.get(1)?;
                let observation = observe(&reader.conn, &uid, RunningTime(row.get(2)?))?;
                let observation = Observation {
                    started_before: unsigned(row.get(3)?),
                    overdue: row.get(4)?,
                    reports_result: row.get(5)?,
                    ..observation
                };
                match observation.outcome() {
                    Some(state) => settled.push((row.get::<_, i64>(0)?, uid, state, OPEN[0], OPEN[1])),
                    None => pending += 1,
                }
            }
            Ok((settled, pending))
        });
        let (settled, pending) = observed.await?;
        if settled.is_empty() {
            return Ok(pending);
        }
        self.write(Durability::WriteBehind, settled.len(), move |db| {
            // A result may have been reported since the snapshot.
            let sql = "UPDATE restart_agent SET state = ?3 WHERE restart_id = ?1 AND uid = ?2 AND state IN (?4, ?5)";
            for outcome in &settled {
                db.conn.prepare_cached(sql)?.submit(*outcome)?;
            }
            Ok(pending)
        })
        .await
    }

    /// The agents of a restart; empty if there is no such restart.
    pub async fn restart(&self, id: i64) -> Result<Vec<RestartRow>, StoreError> {
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached(
                "SELECT r.uid, nullif(a.name, ''), nullif(a.host, ''), r.state, r.command_id IS NOT NULL, r.error
                 FROM restart_agent r
                 LEFT JOIN agent a ON a.uid = r.uid WHERE r.restart_id = ?1 ORDER BY a.name NULLS FIRST, r.uid",
            )?;
            let rows = statement.query_and_then([id], |row| {
                let uid = value::uid(&row.get::<_, [u8; 16]>(0)?)?;
                Ok(RestartRow { uid, name: row.get(1)?, host: row.get(2)?, state: row.get(3)?, reports_result: row.get(4)?, error: row.get(5)? })
            })?;
            rows.collect()
        })
        .await
    }
}

/// The last report of an agent, or of its replacement if it came back under a new instance_uid.
fn observe(conn: &Connection, uid: &[u8; 16], since: RunningTime) -> Result<Observation, StoreError> {
    let mut statement = conn.prepare_cached(
        "SELECT r.health, a.connected_since > ?2 FROM agent o JOIN agent a ON a.uid = coalesce(o.replaced_by, o.uid)
         JOIN agent_report r ON r.agent_id = a.id WHERE o.uid = ?1",
    )?;
    let found = statement.query_row((uid, since.0), |row| Ok((row.get(0)?, row.get(1)?))).optional()?;
    let (health, reconnected): (Option<Vec<u8>>, bool) = found.unwrap_or_default();
    let health = health.and_then(|bytes| ComponentHealth::decode(&bytes[..]).ok());
    let (started, unhealthy) =
        health.map_or((0, false), |health| (health.start_time_unix_nano, !health.healthy));
    Ok(Observation { started, unhealthy, reconnected, ..Observation::default() })
}
