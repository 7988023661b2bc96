//! The cache of projects on a shared database.

use hosting_model::service::canary::{Stage, StageState};
use model::UnixMillis;
use testkit::Postgres;

use crate::fixture::join;
use crate::projects::{deploy, service};

#[tokio::test]
async fn a_server_reads_what_another_server_or_psql_wrote_to_a_cached_project() {
    let postgres = Postgres::start();
    let (one, two) = (join(&postgres.url()).await, join(&postgres.url()).await);
    let (store, id) = (&one.hosting, service(1).project_id);
    let project = async || store.project(id.as_str()).await.unwrap().unwrap();
    let latest = async || store.latest_deployments(vec![id.clone()], UnixMillis(0)).await.unwrap()[0][0].id.0;
    for (release, domain) in [(1, "a.test"), (2, "b.test")] {
        deploy(&two.hosting, 1, release, &[domain]).await;
        assert_eq!(project().await.releases.values().next().unwrap().number.to_string(), release.to_string());
        assert_eq!(store.domains().await.unwrap().claims()[0].domain.name, domain);
        assert_eq!(latest().await, i64::from(release));
    }
    assert!(store.watched_deployments(id.clone(), UnixMillis(0)).await.unwrap().0.is_empty(), "no replica");
    postgres.psql("UPDATE project SET name = 'renamed'");
    assert_eq!(project().await.project.name, "renamed");
    assert_eq!(store.stale_results().await.unwrap(), [""; 0]);
    postgres.psql("DELETE FROM project");
    assert!(store.domains().await.unwrap().projects.is_empty());
}

#[tokio::test]
async fn a_clock_step_postpones_only_the_watches_that_are_running() {
    const NOW: i64 = 1_800_000_000_000;
    const HOUR: i64 = 3_600_000;
    let postgres = Postgres::start();
    let server = join(&postgres.url()).await;
    let store = &server.hosting;
    deploy(store, 1, 1, &["a.test"]).await;
    for (before, after) in [(NOW + 1, NOW + 1 + HOUR), (NOW - HOUR, NOW - HOUR)] {
        postgres.psql(&format!("UPDATE deployment SET state = 'done', watch_until = {before}"));
        store.postpone_timers(UnixMillis(NOW), UnixMillis(NOW + HOUR)).await.unwrap();
        let deployments = store.deployments(None, i64::MAX, 1).await.unwrap();
        assert_eq!(deployments[0].watch.until, Some(UnixMillis(after)));
    }
}

#[tokio::test]
async fn a_clock_step_postpones_a_running_canary_once() {
    let (old, now) = (UnixMillis(1_800_000_000_000), UnixMillis(1_800_003_600_000));
    let postgres = Postgres::start();
    let server = join(&postgres.url()).await;
    deploy(&server.hosting, 1, 1, &["a.test"]).await;
    let (state, started_at) = (StageState::Soaking, Some(old));
    let stage = Stage { percent: 10, state, started_at, approved_by: None, traffic: Default::default() };
    let stages = serde_json::json!([stage]);
    postgres.psql(&format!(
        "UPDATE deployment SET state = 'running'; UPDATE deployment_item SET canary = '{stages}'"
    ));
    for _ in 0..2 {
        server.hosting.postpone_timers(old, now).await.unwrap();
        let deployments = server.hosting.deployments(None, i64::MAX, 1).await.unwrap();
        assert_eq!(deployments[0].items[0].canary[0].started_at, Some(now));
    }
}
