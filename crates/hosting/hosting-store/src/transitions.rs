//! Moves a deployment between states, together with its services' current releases, its watch and its events.

use host_proto::id::ServiceId;
use hosting_model::hosting::{Deployment, DeploymentFailure, DeploymentId, DeploymentState, WATCH_PERIOD};
use hosting_model::service::canary::{Stage, StageState};
use model::RunningTime;
use model::alert::event::Event;
use store::error::StoreError;
use store::outbox::enqueue_event;
use store::writer::Db;

use super::{json, removed_services};

pub(super) fn advance(
    db: &Db<'_>,
    id: DeploymentId,
    state: DeploymentState,
    failure: Option<&DeploymentFailure>,
    now: RunningTime,
) -> Result<(), StoreError> {
    use DeploymentState::{Done, Failed, RollingBack, Running};
    let deployment = load(db, id)?;
    let before = deployment.state;
    if matches!(before, Running | Done) && matches!(state, RollingBack | Failed) {
        let sql = "SELECT name FROM project WHERE id = ?1";
        let project: String = db.conn.query_row(sql, [deployment.project_id.as_str()], |row| row.get(0))?;
        let (reason, cause) = failure.map(|it| (it.headline(), it.summary())).unwrap_or_default();
        let event =
            Event::deployment_failed(&id.0.to_string(), &project, &reason, &cause, state == RollingBack);
        enqueue_event(db, &event, now)?;
    }
    let mut watch_until = (state == Failed).then_some(i64::MAX);
    match (before, state) {
        (Failed, Done) => {}
        (_, Done) => {
            watch_until = has_new_containers(db, id)?.then(|| now.after(WATCH_PERIOD).0);
            make_current(db, id, "to_release")?;
            finish_removals(db, &deployment, now)?;
        }
        // It has reached its releases, and they stay.
        (Running, Failed) => {
            make_current(db, id, "to_release")?;
            finish_removals(db, &deployment, now)?;
        }
        (Done, RollingBack) => {
            make_current(db, id, "from_release")?;
            revert_renames(db, &deployment)?;
        }
        (_, DeploymentState::RolledBack) => hide_unreturned(db, &deployment, now)?,
        // An undo that fails after it has switched the data keeps its new services.
        (RollingBack, Failed) if deployment.data.undoes.is_some() => finish_removals(db, &deployment, now)?,
        _ => {}
    }
    let finished_at = state.is_finished().then(|| deployment.finished_at.unwrap_or(now).0);
    let stage = state.first_stage(&deployment.data).as_str();
    let failure = failure.map(|failure| json::encode(failure, "deployment failure")).transpose()?;
    let sql = "UPDATE deployment SET state = ?2, stage = ?3, failure = ?4, reason = NULL, finished_at = ?5,
               watch_until = ?6 WHERE id = ?1";
    db.conn.prepare_cached(sql)?.execute((id.0, state.as_str(), stage, failure, finished_at, watch_until))?;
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

pub(super) fn load(db: &Db<'_>, id: DeploymentId) -> Result<Deployment, StoreError> {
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
