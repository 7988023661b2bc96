//! Corrects the stored timers of replicas and deployments after a step of the wall clock.

use std::collections::BTreeMap;
use std::time::Duration;

use host_proto::id::{ProjectId, ServiceId};
use hosting_model::hosting::{DeploymentId, ReplicaHistory};
use hosting_model::service::canary::Stage;
use model::UnixMillis;
use store::error::StoreError;
use store::sql::Row;
use store::writer::{Db, Durability};

use crate::{Store, json};

/// Times further than this from the present are history, and no timer depends on them.
const TIMER_SPAN: Duration = Duration::from_mins(20);

impl Store {
    /// Moves running timers along with a clock that has stepped forward from `old` to `now`. Otherwise the step would
    /// end crash loops, watches, canary soaks and the waits for new replicas. A second call changes nothing if the step
    /// is longer than the timers. Durable.
    pub async fn postpone_timers(&self, old: UnixMillis, now: UnixMillis) -> Result<(), StoreError> {
        let (from, step) = (old.before(TIMER_SPAN), now.since(old));
        self.write(Durability::Durable, 1, move |db| {
            for sql in [
                "UPDATE replica SET phase_since = phase_since + ?3 WHERE phase_since BETWEEN ?1 AND ?2",
                "UPDATE replica SET reported_since = reported_since + ?3 WHERE reported_since BETWEEN ?1 AND ?2",
            ] {
                db.conn.execute(sql, (from.0, old.0, now.0 - old.0))?;
            }
            change_histories(db, None, |history| history.postpone(from..=old, step))?;
            let sql = "SELECT id, watch_until, excused FROM deployment
                       WHERE state = 'running' OR watch_until BETWEEN ?1 AND ?2";
            let range = (from.0, old.after(TIMER_SPAN).0);
            let watches = json::rows(&mut db.conn.prepare_cached(sql)?, range, |row| {
                let mut excused: BTreeMap<ServiceId, UnixMillis> =
                    json::read_optional(row, 2, "deployment watch")?.unwrap_or_default();
                excused.values_mut().filter(|it| it.0 <= range.1).for_each(|it| *it = it.after(step));
                let until = row.get::<_, Option<i64>>(1)?.map(|it| UnixMillis(it).after(step).0);
                Ok((row.get::<_, i64>(0)?, until, json::encode(&excused, "deployment watch")?))
            })?;
            for watch in watches {
                db.conn.execute("UPDATE deployment SET watch_until = ?2, excused = ?3 WHERE id = ?1", watch)?;
            }
            postpone_canaries(db, old, step)
        })
        .await
    }
}

fn postpone_canaries(db: &Db<'_>, old: UnixMillis, step: Duration) -> Result<(), StoreError> {
    let sql = "SELECT d.id, i.service_id, i.canary FROM deployment d
               JOIN deployment_item i ON i.deployment_id = d.id WHERE d.state = 'running'";
    let row = |row: &Row<'_>| -> Result<(i64, String, Vec<Stage>), StoreError> {
        Ok((row.get(0)?, row.get(1)?, json::read_optional(row, 2, "canary")?.unwrap_or_default()))
    };
    for (deployment, service, mut stages) in json::rows(&mut db.conn.prepare_cached(sql)?, [], row)? {
        let starts = stages.iter_mut().filter_map(|it| it.started_at.as_mut());
        starts.filter(|at| **at <= old).for_each(|at| *at = at.after(step));
        let sql = "UPDATE deployment_item SET canary = ?3 WHERE deployment_id = ?1 AND service_id = ?2";
        db.conn.execute(sql, (deployment, service.as_str(), json::encode(&stages, "canary")?))?;
    }
    Ok(())
}

/// See `ProjectWrite::RestartTimers`.
pub(super) fn restart(
    db: &Db<'_>,
    project: &ProjectId,
    deployment: Option<DeploymentId>,
    now: UnixMillis,
) -> Result<(), StoreError> {
    if let Some(id) = deployment {
        let sql = "UPDATE deployment SET created_at = ?2 WHERE id = ?1 AND created_at > ?2";
        db.conn.execute(sql, (id.0, now.0))?;
    }
    for sql in [
        "UPDATE replica SET phase_since = ?2 WHERE project_id = ?1 AND phase_since > ?2",
        "UPDATE replica SET reported_since = ?2 WHERE project_id = ?1 AND reported_since > ?2",
    ] {
        db.conn.execute(sql, (project.as_str(), now.0))?;
    }
    change_histories(db, Some(project), |history| history.limit_to(now))
}

/// Changes the replicas' histories in one or all projects.
fn change_histories(
    db: &Db<'_>,
    project: Option<&ProjectId>,
    change: impl Fn(&mut ReplicaHistory),
) -> Result<(), StoreError> {
    let row = |row: &Row<'_>| -> Result<(String, Option<ReplicaHistory>), StoreError> {
        Ok((row.get(0)?, json::read_optional(row, 1, "replica history")?))
    };
    let sql = "SELECT id, history FROM replica WHERE project_id = ?1 OR ?1 IS NULL";
    for (id, before) in json::rows(&mut db.conn.prepare_cached(sql)?, [project.map(ProjectId::as_str)], row)?
    {
        let mut history = before.clone();
        history.iter_mut().for_each(&change);
        if history != before {
            let row = (id.as_str(), json::encode(&history, "replica history")?);
            db.conn.execute("UPDATE replica SET history = ?2 WHERE id = ?1", row)?;
        }
    }
    Ok(())
}
