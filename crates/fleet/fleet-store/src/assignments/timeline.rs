//! The samples behind the chart of an assignment's current or last rollout.

use fleet_model::AssignmentState;
use model::{AssignmentId, RunningTime};
use store::error::StoreError;
use store::value;
use store::value::{signed, unsigned};
use store::writer::Durability;

use crate::Store;

/// A snapshot of a rollout's progress.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct RolloutSample {
    pub at: RunningTime,
    /// The assignment's state.
    pub state: AssignmentState,
    /// How many stages were released.
    pub stage: u32,
    /// Agents that were released.
    pub released: u64,
    /// Of those, how many passed every gate so far.
    pub healthy: u64,
    /// How many failed one.
    pub failed: u64,
    /// How many are back on their previous revision.
    pub reverted: u64,
    /// Mean items sent per second per agent, for released and for unreleased agents.
    pub rates: [Option<f64>; 2],
}

impl Store {
    /// Adds a sample and deletes those of earlier rollouts. Write-behind.
    pub async fn add_rollout_sample(
        &self,
        id: AssignmentId,
        sample: RolloutSample,
    ) -> Result<(), StoreError> {
        self.write(Durability::WriteBehind, 1, move |db| {
            let mut prune = db.conn.prepare_cached(
                "DELETE FROM rollout_sample WHERE assignment_id = ?1
                 AND at < (SELECT rollout_started_at FROM assignment WHERE id = ?1)",
            )?;
            prune.execute([id.0])?;
            let mut insert = db.conn.prepare_cached(
                "INSERT INTO rollout_sample (assignment_id, at, state, stage, released, healthy, failed, reverted,
                     updated_rate, others_rate)
                 SELECT id, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10 FROM assignment WHERE id = ?1 ON CONFLICT DO NOTHING",
            )?;
            let RolloutSample { at, state, stage, rates: [updated, others], .. } = sample;
            let [released, healthy, failed, reverted] =
                [sample.released, sample.healthy, sample.failed, sample.reverted].map(signed);
            insert.execute((id.0, at.0, state.as_str(), stage, released, healthy, failed, reverted, updated, others))?;
            Ok(())
        })
        .await
    }

    /// The samples of the current or last rollout, oldest first.
    pub async fn rollout_samples(&self, id: AssignmentId) -> Result<Vec<RolloutSample>, StoreError> {
        self.read(move |reader| {
            let mut statement = reader.conn.prepare_cached(
                "SELECT s.at, s.state, s.stage, s.released, s.healthy, s.failed, s.reverted, s.updated_rate, s.others_rate
                 FROM rollout_sample s JOIN assignment a ON a.id = s.assignment_id
                 WHERE a.id = ?1 AND s.at >= a.rollout_started_at ORDER BY s.at",
            )?;
            let samples = statement.query_and_then([id.0], |row| {
                Ok(RolloutSample {
                    at: value::millis(row, 0)?,
                    state: row.get::<_, String>(1)?.parse().map_err(|_| StoreError::Corrupt("assignment state"))?,
                    stage: row.get(2)?,
                    released: unsigned(row.get(3)?),
                    healthy: unsigned(row.get(4)?),
                    failed: unsigned(row.get(5)?),
                    reverted: unsigned(row.get(6)?),
                    rates: [row.get(7)?, row.get(8)?],
                })
            })?;
            samples.collect()
        })
        .await
    }
}
