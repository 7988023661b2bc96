//! Sealed samples of telemetry. One that has expired is never returned, even before it is deleted.

use model::RunningTime;
use opamp_proto::InstanceUid;
use store::audit::AuditEntry;
use store::error::StoreError;
use store::sql::{OptionalExtension, Row, params};
use store::writer::Durability;
use store::{audit, sql};

use crate::Store;
use crate::value;

/// The most saved samples of one agent, and the most others. A new one replaces the oldest of those.
pub const MAX_SAMPLES: i64 = 32;

const COLUMNS: &str = "id, pipeline, receivers, records, size, duration_ms, taken_by, taken_at, expires_at";
const OF_AGENT: &str = "agent_id = (SELECT id FROM agent WHERE uid = ?1)";
const IS_LIVE: &str = "(expires_at IS NULL OR expires_at > ?2)";

/// A sample without its records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sample {
    pub id: String,
    pub pipeline: String,
    pub receivers: Vec<String>,
    pub records: u64,
    pub bytes: u64,
    pub duration_ms: u64,
    pub taken_by: String,
    pub taken_at: RunningTime,
    /// `None` if it is saved.
    pub expires_at: Option<RunningTime>,
}

fn row(row: &Row<'_>) -> sql::Result<Sample> {
    let number = |column| row.get::<_, i64>(column).map(value::unsigned);
    Ok(Sample {
        id: row.get(0)?,
        pipeline: row.get(1)?,
        receivers: row.get::<_, String>(2)?.lines().map(str::to_owned).collect(),
        records: number(3)?,
        bytes: number(4)?,
        duration_ms: number(5)?,
        taken_by: row.get(6)?,
        taken_at: value::millis(row, 7)?,
        expires_at: value::optional_millis(row, 8)?,
    })
}

impl Store {
    /// Stores samples with their sealed records. Returns false if there is no such agent. Durable.
    pub async fn add_samples(
        &self,
        uid: InstanceUid,
        samples: Vec<(Sample, Vec<u8>)>,
    ) -> Result<bool, StoreError> {
        self.write(Durability::Durable, samples.len(), move |db| {
            let mut find = db.conn.prepare_cached("SELECT id FROM agent WHERE uid = ?1")?;
            let agent = find.query_row([uid.as_bytes()], |row| row.get::<_, i64>(0)).optional()?;
            let Some(agent) = agent else { return Ok(false) };
            let insert = format!(
                "INSERT INTO sample ({COLUMNS}, agent_id, sealed) VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11)"
            );
            for (it, sealed) in &samples {
                let [records, bytes, duration] = [it.records, it.bytes, it.duration_ms].map(value::signed);
                db.conn.prepare_cached(&insert)?.execute(params![
                    it.id,
                    it.pipeline,
                    it.receivers.join("\n"),
                    records,
                    bytes,
                    duration,
                    it.taken_by,
                    it.taken_at.0,
                    it.expires_at.map(|at| at.0),
                    agent,
                    sealed
                ])?;
            }
            let unsaved = "FROM sample WHERE agent_id = ?1 AND expires_at IS NOT NULL";
            let trim = format!("DELETE {unsaved} AND id NOT IN (SELECT id {unsaved} ORDER BY taken_at DESC LIMIT ?2)");
            db.conn.prepare_cached(&trim)?.execute((agent, MAX_SAMPLES))?;
            Ok(true)
        })
        .await
    }

    /// An agent's samples, newest first.
    pub async fn samples(&self, uid: InstanceUid, now: RunningTime) -> Result<Vec<Sample>, StoreError> {
        self.read(move |reader| {
            let sql = format!(
                "SELECT {COLUMNS} FROM sample WHERE {OF_AGENT} AND {IS_LIVE} ORDER BY taken_at DESC, pipeline"
            );
            let mut statement = reader.conn.prepare_cached(&sql)?;
            let rows = statement.query_map((uid.as_bytes(), now.0), row)?;
            Ok(rows.collect::<Result<_, _>>()?)
        })
        .await
    }

    /// A sample with its sealed records.
    pub async fn sample(
        &self,
        uid: InstanceUid,
        id: String,
        now: RunningTime,
    ) -> Result<Option<(Sample, Vec<u8>)>, StoreError> {
        self.read(move |reader| {
            let sql =
                format!("SELECT {COLUMNS}, sealed FROM sample WHERE {OF_AGENT} AND {IS_LIVE} AND id = ?3");
            let mut statement = reader.conn.prepare_cached(&sql)?;
            Ok(statement
                .query_row((uid.as_bytes(), now.0, &id), |it| Ok((row(it)?, it.get(9)?)))
                .optional()?)
        })
        .await
    }

    /// The agents that have a sample, by the time of their last one, newest first. It may just have expired.
    pub async fn sampled_agents(&self) -> Result<Vec<InstanceUid>, StoreError> {
        self.read(|reader| {
            let sql = "SELECT a.uid FROM sample s JOIN agent a ON a.id = s.agent_id
                       GROUP BY a.uid ORDER BY max(s.taken_at) DESC, a.uid";
            let mut statement = reader.conn.prepare_cached(sql)?;
            let rows = statement.query_map([], |row| row.get::<_, Vec<u8>>(0))?;
            rows.collect::<Result<Vec<_>, _>>()?.iter().map(|uid| value::uid(uid)).collect()
        })
        .await
    }

    /// Sets when a sample expires, or saves it. Returns false if its agent has too many saved ones. Durable.
    pub async fn set_sample_expiry(
        &self,
        uid: InstanceUid,
        id: String,
        expires_at: Option<RunningTime>,
        entry: AuditEntry,
    ) -> Result<bool, StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            let sql =
                format!("SELECT count(*) FROM sample WHERE {OF_AGENT} AND expires_at IS NULL AND id <> ?2");
            let saved: i64 = db.conn.query_row(&sql, (uid.as_bytes(), &id), |row| row.get(0))?;
            if expires_at.is_none() && saved >= MAX_SAMPLES {
                return Ok(false);
            }
            let sql = "UPDATE sample SET expires_at = ?2 WHERE id = ?1";
            db.conn.prepare_cached(sql)?.execute((&id, expires_at.map(|at| at.0)))?;
            audit::record(db, &entry)?;
            Ok(true)
        })
        .await
    }

    /// Durable.
    pub async fn delete_sample(&self, id: String, entry: AuditEntry) -> Result<(), StoreError> {
        self.write(Durability::Durable, 1, move |db| {
            db.conn.prepare_cached("DELETE FROM sample WHERE id = ?1")?.execute([&id])?;
            audit::record(db, &entry)
        })
        .await
    }

    /// Deletes the expired samples. It writes nothing if there are none.
    pub async fn expire_samples(&self, now: RunningTime) -> Result<(), StoreError> {
        let count = "SELECT count(*) FROM sample WHERE expires_at <= ?1";
        let expired: i64 =
            self.read(move |reader| Ok(reader.conn.query_row(count, [now.0], |row| row.get(0))?)).await?;
        if expired == 0 {
            return Ok(());
        }
        self.write(Durability::Durable, 1, move |db| {
            db.conn.prepare_cached("DELETE FROM sample WHERE expires_at <= ?1")?.execute([now.0])?;
            Ok(())
        })
        .await
    }
}
