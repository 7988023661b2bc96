//! The cache of projects on a shared database.

use model::RunningTime;
use testkit::Postgres;

use crate::fixture::join;
use crate::projects::{deploy, service};

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_server_reads_what_another_server_or_psql_wrote_to_a_cached_project() {
    let postgres = Postgres::start();
    let (one, two) = (join(&postgres.url()).await, join(&postgres.url()).await);
    let (store, id) = (&one.hosting, service(1).project_id);
    let project = async || store.project(id.as_str()).await.unwrap().unwrap();
    let latest =
        async || store.latest_deployments(vec![id.clone()], RunningTime(0)).await.unwrap()[0][0].id.0;
    for (release, domain) in [(1, "a.test"), (2, "b.test")] {
        deploy(&two.hosting, 1, release, &[domain]).await;
        assert_eq!(project().await.releases.values().next().unwrap().number.to_string(), release.to_string());
        assert_eq!(store.domains().await.unwrap().claims()[0].domain.name, domain);
        assert_eq!(latest().await, i64::from(release));
    }
    assert!(store.watched_deployments(id.clone(), RunningTime(0)).await.unwrap().0.is_empty(), "no replica");
    postgres.psql("UPDATE project SET name = 'renamed'");
    assert_eq!(project().await.project.name, "renamed");
    assert_eq!(store.stale_results().await.unwrap(), [""; 0]);
    postgres.psql("DELETE FROM project");
    assert!(store.domains().await.unwrap().projects.is_empty());
}
