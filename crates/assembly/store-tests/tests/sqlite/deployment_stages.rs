//! The stages and failures that an upgrade gives to existing deployments.

use hosting_model::hosting::{DeploymentId, DeploymentStage};
use rusqlite::Connection;

use super::fixture::open;
use super::schema::RELEASED;

const REASON: &str = "web: it is unhealthy: output; the pre-deploy job web/migrate has run\n  log: line";

#[tokio::test]
async fn an_upgrade_puts_each_deployment_into_the_stage_that_it_had_reached() {
    use DeploymentStage::{Data, Ended, Examining, RollingBack, Updating, Watching};
    let rows = [
        ("running", None, "waiting", None, Updating),
        ("running", Some("{}"), "done", None, Updating),
        ("running", Some(r#"{"stage":"inspecting"}"#), "waiting", None, Data),
        ("running", Some(r#"{"stage":"loading"}"#), "waiting", None, Data),
        ("running", Some(r#"{"stage":"switched"}"#), "waiting", None, Updating),
        ("running", Some(r#"{"stage":"done"}"#), "failed", None, Examining),
        ("rolling back", Some(r#"{"stage":"loading"}"#), "failed", Some(REASON), RollingBack),
        ("rolling back", None, "waiting", Some("aborted by ann"), RollingBack),
        ("done", None, "done", None, Watching),
        ("done", None, "failed", None, Examining),
        ("failed", None, "failed", Some(REASON), Watching),
        ("rolled back", None, "failed", Some(REASON), Ended),
        ("superseded", None, "failed", None, Ended),
    ];
    let directory = tempfile::tempdir().unwrap();
    let conn = Connection::open(directory.path().join("muster.db")).unwrap();
    conn.execute_batch(RELEASED.iter().find(|(version, _)| *version == 60).unwrap().1).unwrap();
    for (id, (state, data, outcome, reason, _)) in (1000..).zip(rows) {
        let sql = "INSERT INTO deployment (id, project_id, state, reason, aborted, data, created_by, message, created_at)
                   SELECT ?1, min(id), ?2, ?3, ?4, ?5, 'ann', '', 1 FROM project";
        conn.execute(sql, (id, state, reason, reason == Some("aborted by ann"), data)).unwrap();
        let sql =
            "INSERT INTO deployment_item (deployment_id, place, service_id, service_name, outcome, reason)
                   SELECT ?1, 0, min(id), 'web', ?2, 'it exited' FROM service";
        conn.execute(sql, (id, outcome)).unwrap();
    }
    drop(conn);
    let store = hosting_store::Store::from((*open(directory.path())).clone());
    for (id, (_, _, _, reason, stage)) in (1000..).zip(rows) {
        let deployment = store.deployment(DeploymentId(id)).await.unwrap().unwrap();
        assert_eq!(deployment.stage, stage, "{id}");
        assert_eq!(deployment.undecided_failure().is_some(), stage == Examining, "{id}");
        assert_eq!(deployment.failure.as_ref().map(ToString::to_string).as_deref(), reason, "{id}");
        // The end of its rollback must not name the job again.
        assert_eq!(deployment.failure.is_some_and(|it| it.names_jobs), reason == Some(REASON), "{id}");
    }
}
