//! Moves a deployment between states, together with its services' current releases, its watch and its events.

use host_proto::id::ServiceId;
use hosting_model::hosting::{Deployment, DeploymentId, DeploymentState, WATCH_PERIOD};
use hosting_model::service::canary::{Stage, StageState};
use model::RunningTime;
use model::alert::event::Event;
use store::error::StoreError;
use store::outbox::enqueue_event;
use store::sql::Row;
use store::writer::Db;

use super::{json, removed_services};

pub(super) fn advance(
    db: &Db<'_>,
    id: DeploymentId,
    state: DeploymentState,
    reason: Option<&str>,
    now: RunningTime,
) -> Result<(), StoreError> {
    use DeploymentState::{Done, Failed, RollingBack, Running};
    let sql = "SELECT d.state, d.reason, d.finished_at, p.name FROM deployment d
               JOIN project p ON p.id = d.project_id WHERE d.id = ?1";
    let row = |row: &Row<'_>| {
        let state =
            DeploymentState::of(&row.get::<_, String>(0)?).ok_or(StoreError::Corrupt("deployment state"))?;
        Ok((state, row.get::<_, Option<String>>(1)?, row.get::<_, Option<i64>>(2)?, row.get::<_, String>(3)?))
    };
    let found = json::first(&mut db.conn.prepare_cached(sql)?, [id.0], row)?;
    let (before, old_reason, finished_at, project) = found.ok_or(StoreError::Missing("deployment"))?;
    let reason = reason.or(old_reason.as_deref().filter(|_| state != Done));
    if matches!(before, Running | Done) && matches!(state, RollingBack | Failed) {
        let reason = reason.unwrap_or_default();
        enqueue_event(
            db,
            &Event::deployment_failed(&id.0.to_string(), &project, reason, state == RollingBack),
            now,
        )?;
    }
    let mut watch_until = (state == Failed).then_some(i64::MAX);
    match (before, state) {
        (Failed, Done) => {}
        (_, Done) => {
            watch_until = has_new_containers(db, id)?.then(|| now.after(WATCH_PERIOD).0);
            make_current(db, id, "to_release")?;
            finish_removals(db, &load(db, id)?, now)?;
        }
        // It has reached its releases, and they stay.
        (Running, Failed) => {
            make_current(db, id, "to_release")?;
            finish_removals(db, &load(db, id)?, now)?;
        }
        (Done, RollingBack) => {
            make_current(db, id, "from_release")?;
            revert_renames(db, &load(db, id)?)?;
        }
        (_, DeploymentState::RolledBack) => hide_unreturned(db, &load(db, id)?, now)?,
        // An undo that fails after it has switched the data keeps its new services.
        (RollingBack, Failed) => {
            let deployment = load(db, id)?;
            if deployment.data.undoes.is_some() {
                finish_removals(db, &deployment, now)?;
            }
        }
        _ => {}
    }
    let finished_at = state.is_finished().then(|| finished_at.unwrap_or(now.0));
    let sql =
        "UPDATE deployment SET state = ?2, reason = ?3, finished_at = ?4, watch_until = ?5 WHERE id = ?1";
    db.conn.prepare_cached(sql)?.execute((id.0, state.as_str(), reason, finished_at, watch_until))?;
    if state.is_finished() { super::trash::drop_if_running(db.conn, id.0) } else { Ok(()) }
}

/// Whether a deployment does more than scale, reroute or remove services.
fn has_new_containers(db: &Db<'_>, id: DeploymentId) -> Result<bool, StoreError> {
    let sql = "SELECT 1 FROM deployment_item i JOIN service_release t ON t.id = i.to_release
               LEFT JOIN service_release f ON f.id = i.from_release
               WHERE i.deployment_id = ?1 AND (f.id IS NULL OR f.container_hash <> t.container_hash)";
    Ok(db.conn.prepare_cached(sql)?.exists([id.0])?)
}

/// Makes the releases in this column of a deployment's items the current ones.
fn make_current(db: &Db<'_>, id: DeploymentId, column: &str) -> Result<(), StoreError> {
    let sql = format!(
        "UPDATE service SET current = (SELECT {column} FROM deployment_item
         WHERE deployment_id = ?1 AND service_id = service.id)
         WHERE id IN (SELECT service_id FROM deployment_item WHERE deployment_id = ?1)"
    );
    db.conn.prepare_cached(&sql)?.execute([id.0])?;
    Ok(())
}

fn load(db: &Db<'_>, id: DeploymentId) -> Result<Deployment, StoreError> {
    super::projects::deployment_by_id(db.conn, id)?.ok_or(StoreError::Missing("deployment"))
}

fn finish_removals(db: &Db<'_>, deployment: &Deployment, now: RunningTime) -> Result<(), StoreError> {
    for item in deployment.items.iter().filter(|item| item.to.is_none()) {
        if let Some(successor) = deployment.counterpart(&item.service_id) {
            removed_services::move_domains(db.conn, &item.service_id, successor)?;
        }
        removed_services::hide(db.conn, &item.service_id, now)?;
    }
    Ok(())
}

fn revert_renames(db: &Db<'_>, deployment: &Deployment) -> Result<(), StoreError> {
    for item in &deployment.items {
        let Some(old) = &item.replaces else { continue };
        removed_services::revive(db.conn, old)?;
        removed_services::move_domains(db.conn, &item.service_id, old)?;
    }
    Ok(())
}

/// The services that a failed rollback tried to bring back are removed again, so that their domains are free.
fn hide_unreturned(db: &Db<'_>, deployment: &Deployment, now: RunningTime) -> Result<(), StoreError> {
    if deployment.data.undoes.is_none() {
        return Ok(());
    }
    for item in deployment.items.iter().filter(|item| item.from.is_none()) {
        removed_services::hide(db.conn, &item.service_id, now)?;
    }
    Ok(())
}

/// Raises an event if one of `stages` awaits approval, and the stored one does not.
pub(super) fn raise_approval_request(
    db: &Db<'_>,
    id: DeploymentId,
    service: &ServiceId,
    stages: &[Stage],
    now: RunningTime,
) -> Result<(), StoreError> {
    let waiting =
        |stages: &[Stage]| stages.iter().position(|stage| stage.state == StageState::AwaitingApproval);
    let Some(index) = waiting(stages) else { return Ok(()) };
    let sql = "SELECT p.name, i.canary FROM deployment_item i JOIN deployment d ON d.id = i.deployment_id
               JOIN project p ON p.id = d.project_id WHERE d.id = $1 AND i.service_id = $2";
    let stored = json::first(&mut db.conn.prepare_cached(sql)?, (id.0, service.as_str()), |row| {
        let before: Vec<Stage> = json::read_optional(row, 1, "canary")?.unwrap_or_default();
        Ok((row.get::<_, String>(0)?, before))
    })?;
    let Some((project, _)) = stored.filter(|(_, before)| waiting(before) != Some(index)) else {
        return Ok(());
    };
    enqueue_event(
        db,
        &Event::deployment_awaiting_approval(&id.0.to_string(), &project, stages[index].percent),
        now,
    )
}
