//! Builds, job runs, backups and restores, with their logs, and the progress of cron schedules.

use std::collections::BTreeMap;

use host_proto::id::{HostId, ProjectId, ServiceId, TaskId};
use host_proto::task::{BUILT_IN_REGISTRY, MAX_LOG, Outcome, TaskLog};
use hosting_model::hosting::{Task, TaskKind};
use model::RunningTime;
use rusqlite::types::Value;
use store::audit;
use store::audit::AuditEntry;
use store::error::StoreError;
use store::secrets::SealedSecret;
use store::sql::Row;
use store::value::{millis, optional_millis, signed, unsigned};
use store::writer::{Db, Durability};

use super::json;
use crate::Store;

const COLUMNS: &str =
    "id, kind, project, service, name, host_id, details, cancelling, created_by, created_at,
    started_at, finished_at, outcome, log_size";
/// Number of finished tasks retained per job, volume or built service.
const MAX_HISTORY: i64 = 30;
/// A log read stops after the chunk that crosses this size.
const MAX_LOG_READ: usize = 1 << 20;

/// A change to tasks.
#[derive(Debug, Clone)]
pub enum TaskWrite {
    /// A new task.
    Create(Box<Task>),
    /// Allows a task's host to download these blobs while the task runs.
    Blobs(TaskId, Vec<String>),
    /// Assigns a task to a host.
    Place(TaskId, HostId),
    /// Starts a queued task, with the sealed request for its host.
    Start(TaskId, SealedSecret),
    /// Requests cancellation.
    Cancel(TaskId),
    /// Finishes a task, unless it has already finished.
    Finish(TaskId, Outcome),
    /// Records that a service's cron job was evaluated up to now, by job name and schedule.
    Checked(ServiceId, String, String),
    /// Removes the schedule cursor of a service's cron job.
    Unscheduled(ServiceId, String),
}

/// Which tasks to list, newest first. Absent filters match everything.
#[derive(Debug, Clone, Default)]
pub struct TaskFilter {
    /// Only these kinds; all when empty.
    pub kinds: Vec<TaskKind>,
    /// The project's name.
    pub project: Option<String>,
    /// Leaves out those of isolated copies.
    pub without_copies: bool,
    /// Only those of this scope's projects.
    pub scope: Option<model::Scope>,
    /// The service's name.
    pub service: Option<String>,
    /// See [`Task::name`].
    pub name: Option<String>,
    /// Only those with a lower ID.
    pub before: Option<String>,
    /// Only those that have not ended.
    pub unfinished: bool,
    /// Only those that had not ended by this time.
    pub active_since: Option<RunningTime>,
    /// At most this many.
    pub limit: Option<u32>,
}

/// The schedule and last evaluation time of each cron job, by service and job name.
pub type ScheduleCursors = BTreeMap<(ServiceId, String), (String, RunningTime)>;

impl TaskFilter {
    /// Times and IDs are parameters, because each different text stays in the cache of prepared statements.
    fn query(self) -> (String, Vec<Value>) {
        let kinds: Vec<_> = self.kinds.iter().map(|kind| format!("'{}'", kind.as_str())).collect();
        let mut conditions = vec!["TRUE".to_owned()];
        conditions.extend((!kinds.is_empty()).then(|| format!("kind IN ({})", kinds.join(", "))));
        conditions.extend(self.without_copies.then(|| super::copies::is_original("project")));
        conditions.extend(self.unfinished.then(|| "finished_at IS NULL".to_owned()));
        conditions.extend(
            self.scope.map(|scope| store::sql::scopes::name_condition("project", "", &scope.projects)),
        );
        let mut values = Vec::new();
        for (comparison, value) in [
            ("finished_at IS NULL OR finished_at >", self.active_since.map(|since| Value::Integer(since.0))),
            ("project =", self.project.map(Value::Text)),
            ("service =", self.service.map(Value::Text)),
            ("name =", self.name.map(Value::Text)),
            ("id <", self.before.map(Value::Text)),
        ] {
            if let Some(value) = value {
                values.push(value);
                conditions.push(format!("({comparison} ${})", values.len()));
            }
        }
        let (conditions, limit) = (conditions.join(" AND "), self.limit.unwrap_or(u32::MAX));
        (format!("SELECT {COLUMNS} FROM task WHERE {conditions} ORDER BY id DESC LIMIT {limit}"), values)
    }
}

impl Store {
    /// Applies changes in one transaction. Durable.
    pub async fn write_tasks(
        &self,
        writes: Vec<TaskWrite>,
        entries: Vec<AuditEntry>,
        now: RunningTime,
    ) -> Result<(), StoreError> {
        self.write(Durability::Durable, writes.len(), move |db| {
            writes.iter().try_for_each(|write| apply(db, write, now))?;
            entries.iter().try_for_each(|entry| audit::record(db, entry))
        })
        .await
    }

    pub async fn task(&self, id: TaskId) -> Result<Option<Task>, StoreError> {
        self.read(move |reader| {
            let sql = format!("SELECT {COLUMNS} FROM task WHERE id = $1");
            json::first(&mut reader.conn.prepare_cached(&sql)?, [id.as_str()], task)
        })
        .await
    }

    /// Lists tasks, newest first.
    pub async fn tasks(&self, filter: TaskFilter) -> Result<Vec<Task>, StoreError> {
        self.read(move |reader| {
            let (sql, values) = filter.query();
            json::rows(&mut reader.conn.prepare_cached(&sql)?, store::sql::params_from_iter(values), task)
        })
        .await
    }

    /// The sealed request of a running task.
    pub async fn task_request(&self, id: TaskId) -> Result<Option<SealedSecret>, StoreError> {
        self.read(move |reader| {
            let sql = "SELECT key_id, request FROM task WHERE id = $1 AND request IS NOT NULL";
            let row = |row: &Row<'_>| Ok(SealedSecret { key_id: row.get(0)?, ciphertext: row.get(1)? });
            json::first(&mut reader.conn.prepare_cached(sql)?, [id.as_str()], row)
        })
        .await
    }

    /// Appends the new part of a log chunk, if the task runs on this host and there is no gap. Returns whether it did.
    /// May be lost in a crash: the host then sends it again.
    pub async fn append_task_log(&self, host: HostId, log: TaskLog) -> Result<bool, StoreError> {
        self.write(Durability::WriteBehind, 1, move |db| {
            let sql = "SELECT log_size FROM task WHERE id = $1 AND host_id = $2 AND finished_at IS NULL";
            let key = (log.id.as_str(), host.as_str());
            let size = json::first(&mut db.conn.prepare_cached(sql)?, key, |row| Ok(unsigned(row.get(0)?)))?;
            let Some(size) = size.filter(|size| *size < MAX_LOG) else { return Ok(false) };
            let known = size.checked_sub(log.offset).and_then(|bytes| usize::try_from(bytes).ok());
            let Some(new) = known.and_then(|known| log.text.get(known..)).filter(|text| !text.is_empty())
            else {
                return Ok(false);
            };
            let sql = "INSERT INTO task_log (task_id, start, bytes) VALUES ($1, $2, $3)";
            db.conn.prepare_cached(sql)?.execute((log.id.as_str(), signed(size), new.as_bytes()))?;
            let sql = "UPDATE task SET log_size = $1 WHERE id = $2";
            db.conn.prepare_cached(sql)?.execute((signed(size + new.len() as u64), log.id.as_str()))?;
            Ok(true)
        })
        .await
    }

    /// About 1 MiB of a task's log, from an offset.
    pub async fn task_log(&self, id: TaskId, offset: u64) -> Result<Vec<u8>, StoreError> {
        self.read(move |reader| {
            let sql = "SELECT start, bytes FROM task_log WHERE task_id = $1
                       AND start >= (SELECT max(start) FROM task_log WHERE task_id = $1 AND start <= $2)
                       ORDER BY start";
            let mut statement = reader.conn.prepare_cached(sql)?;
            let (mut rows, mut log) = (statement.query((id.as_str(), signed(offset)))?, Vec::new());
            while let Some(row) = rows.next_row()?.filter(|_| log.len() < MAX_LOG_READ) {
                let skip =
                    usize::try_from(offset.saturating_sub(unsigned(row.get(0)?))).unwrap_or(usize::MAX);
                log.extend(row.get::<_, Vec<u8>>(1)?.into_iter().skip(skip));
            }
            Ok(log)
        })
        .await
    }

    /// Whether a host is building an image for a repository of the built-in registry.
    pub async fn host_builds_repository(&self, host: HostId, repository: String) -> Result<bool, StoreError> {
        let filter = TaskFilter { kinds: vec![TaskKind::Build], unfinished: true, ..TaskFilter::default() };
        let expected = (Some(host), Some(format!("{BUILT_IN_REGISTRY}/{repository}")));
        Ok(self
            .tasks(filter)
            .await?
            .into_iter()
            .any(|task| (task.host_id, task.details.repository) == expected))
    }

    /// Returns the last evaluation times of a project's cron jobs.
    pub async fn schedule_cursors(&self, project: ProjectId) -> Result<ScheduleCursors, StoreError> {
        self.read(move |reader| {
            let sql = "SELECT j.service_id, j.name, j.schedule, j.checked_at FROM job_schedule j
                       JOIN service s ON s.id = j.service_id WHERE s.project_id = $1";
            let row = |row: &Row<'_>| {
                Ok(((json::parsed(row, 0, "service id")?, row.get(1)?), (row.get(2)?, millis(row, 3)?)))
            };
            Ok(json::rows(&mut reader.conn.prepare_cached(sql)?, [project.as_str()], row)?
                .into_iter()
                .collect())
        })
        .await
    }

    /// Deletes tasks that ended before a time.
    pub async fn expire_tasks(&self, before: RunningTime) -> Result<usize, StoreError> {
        let sql = "DELETE FROM task WHERE finished_at < $1";
        self.write(Durability::WriteBehind, 1, move |db| Ok(db.conn.execute(sql, [before.0])?)).await
    }
}

/// Applies one change inside a transaction.
pub(crate) fn apply(db: &Db<'_>, write: &TaskWrite, now: RunningTime) -> Result<(), StoreError> {
    let conn = db.conn;
    match write {
        TaskWrite::Create(task) => insert(db, task)?,
        TaskWrite::Blobs(id, blobs) => {
            for blob in blobs {
                let sql = "INSERT INTO task_blob (sha256, task_id) VALUES ($1, $2) ON CONFLICT DO NOTHING";
                conn.prepare_cached(sql)?.execute((blob, id.as_str()))?;
                // A blob expires a day after its last use.
                conn.prepare_cached("UPDATE content_blob SET created_at = $1 WHERE sha256 = $2")?
                    .execute((now.0, blob))?;
            }
        }
        TaskWrite::Place(id, host) => {
            conn.execute("UPDATE task SET host_id = $1 WHERE id = $2", (host.as_str(), id.as_str()))?;
        }
        TaskWrite::Start(id, request) => {
            let sql = "UPDATE task SET started_at = $1, key_id = $2, request = $3
                       WHERE id = $4 AND started_at IS NULL AND finished_at IS NULL";
            conn.execute(sql, (now.0, &request.key_id, &request.ciphertext, id.as_str()))?;
        }
        TaskWrite::Cancel(id) => {
            conn.execute(
                "UPDATE task SET cancelling = TRUE WHERE id = $1 AND finished_at IS NULL",
                [id.as_str()],
            )?;
        }
        TaskWrite::Finish(id, outcome) => finish(db, id, outcome, now)?,
        TaskWrite::Checked(service, name, schedule) => {
            let sql =
                "INSERT INTO job_schedule (service_id, name, schedule, checked_at) VALUES ($1, $2, $3, $4)
                       ON CONFLICT (service_id, name) DO UPDATE SET schedule = $3, checked_at = $4";
            conn.execute(sql, (service.as_str(), name, schedule, now.0))?;
        }
        TaskWrite::Unscheduled(service, name) => {
            conn.execute(
                "DELETE FROM job_schedule WHERE service_id = $1 AND name = $2",
                (service.as_str(), name),
            )?;
        }
    }
    Ok(())
}

fn insert(db: &Db<'_>, task: &Task) -> Result<(), StoreError> {
    let sql = "INSERT INTO task (id, kind, project, service, name, host_id, details, cancelling, created_by, created_at,
               log_size) VALUES ($1, $2, $3, $4, $5, $6, $7, FALSE, $8, $9, 0)";
    db.conn.prepare_cached(sql)?.execute((
        task.id.as_str(),
        task.kind.as_str(),
        &task.project,
        &task.service,
        &task.name,
        task.host_id.as_ref().map(HostId::as_str),
        json::encode(&task.details, "task")?,
        &task.created_by,
        task.created_at.0,
    ))?;
    Ok(())
}

/// Skipped runs have a separate history, so that they do not evict the run that they overlapped.
fn finish(db: &Db<'_>, id: &TaskId, outcome: &Outcome, now: RunningTime) -> Result<(), StoreError> {
    let sql =
        "UPDATE task SET finished_at = $1, outcome = $2, cancelling = FALSE, key_id = NULL, request = NULL
               WHERE id = $3 AND finished_at IS NULL";
    db.conn.execute(sql, (now.0, json::encode(outcome, "task")?, id.as_str()))?;
    db.conn.execute("DELETE FROM task_blob WHERE task_id = $1", [id.as_str()])?;
    let sql = "DELETE FROM task WHERE id IN (
                   SELECT t.id FROM task t JOIN task this ON this.id = $1 AND t.project = this.project
                   AND t.service = this.service AND t.kind = this.kind AND (t.name = this.name OR t.kind = 'build')
                   AND (t.started_at IS NULL) = (this.started_at IS NULL)
                   WHERE t.finished_at IS NOT NULL ORDER BY t.finished_at DESC, t.id DESC LIMIT 1000 OFFSET $2)";
    db.conn.execute(sql, (id.as_str(), MAX_HISTORY))?;
    Ok(())
}

fn task(row: &Row<'_>) -> Result<Task, StoreError> {
    Ok(Task {
        id: json::parsed(row, 0, "task id")?,
        kind: TaskKind::of(&row.get::<_, String>(1)?).ok_or(StoreError::Corrupt("task kind"))?,
        project: row.get(2)?,
        service: row.get(3)?,
        name: row.get(4)?,
        host_id: json::parsed_optional(row, 5, "host id")?,
        details: json::read(row, 6, "task")?,
        cancelling: row.get(7)?,
        created_by: row.get(8)?,
        created_at: millis(row, 9)?,
        started_at: optional_millis(row, 10)?,
        finished_at: optional_millis(row, 11)?,
        outcome: json::read_optional(row, 12, "task")?,
        log_size: unsigned(row.get(13)?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn polling_for_active_tasks_uses_one_statement() {
        let query = |at| TaskFilter { active_since: Some(RunningTime(at)), ..TaskFilter::default() }.query();
        assert_eq!(query(1).0, query(2).0);
        assert_eq!(query(2).1, [Value::Integer(2)]);
    }
}
