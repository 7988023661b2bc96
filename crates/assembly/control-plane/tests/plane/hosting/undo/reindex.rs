//! Each new PostgreSQL container compares its collation with that of its data.

use std::sync::{Arc, Mutex};

use host_proto::id::ReplicaId;
use host_proto::report::ResolvedImage;
use host_proto::task::{EXEC_JOBS, JOBS, JobKind, Outcome, TaskResult};
use host_proto::{ToAgent, ToServer};
use hosting_model::database::REINDEX_FAILED;
use model::alert::Rule;
use testkit::{HelloOptions, Machine, SimHost, until, until_async};

use super::{DATA, database, project};
use crate::agreement::{views_agree, views_recover};
use crate::fixture::{TestServer, simulate};
use crate::hosting::declared_backups::operator;
use crate::hosting::hosts::{Api, deploy_ok};

/// Joins a host on which the second rebuild finds duplicates. Returns the replicas that have had one.
async fn join(server: &TestServer, api: &Api<'_>) -> Arc<Mutex<Vec<ReplicaId>>> {
    let machine = Machine::named("h1");
    let token = api.join(&machine).await.host_token;
    let hello =
        HelloOptions { features: [JOBS, EXEC_JOBS].map(str::to_owned).into(), ..HelloOptions::default() };
    let mut host = SimHost::connect(server.console, token.expose(), &machine, hello).await;
    for (minor, build) in [("1", "pgdg120"), ("2", "pgdg130"), ("3", "pgdg130")] {
        let versions = [("PG_MAJOR", "16".to_owned()), ("PG_VERSION", format!("16.{minor}-1.{build}+1"))];
        let image = ResolvedImage {
            digest: format!("sha256:{}", minor.repeat(64)),
            local: false,
            versions: versions.map(|(name, value)| (name.to_owned(), value)).into(),
        };
        host.state.lock().unwrap().images.insert(format!("docker.io/library/postgres:16.{minor}"), image);
    }
    let rebuilt = Arc::<Mutex<Vec<ReplicaId>>>::default();
    let seen = rebuilt.clone();
    tokio::spawn(async move {
        while let Ok(frame) = host.next().await {
            let ToAgent::Job(job) = &frame.body else {
                host.handle(frame).await;
                continue;
            };
            let mut outcome = Outcome::default();
            if let JobKind::Exec { replica_id, command } = &job.work
                && command.expose().contains("await 300; reindex")
            {
                let mut seen = seen.lock().unwrap();
                seen.push(replica_id.clone());
                if seen.len() == 2 {
                    outcome = Outcome { exit_code: Some(REINDEX_FAILED), ..Outcome::failed("duplicates") };
                }
            }
            host.send(ToServer::JobResult(TaskResult { id: job.id.clone(), log_size: 0, outcome })).await;
        }
    });
    until_async("the host", async || api.host("h1").await.in_sync).await;
    rebuilt
}

#[tokio::test]
async fn another_glibc_behind_a_tag_is_reindexed_and_a_failed_rebuild_raises_an_alert() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let operator = operator(&server).await;
    let rebuilt = join(&server, &api).await;
    let file = |image: &str| project(1, &database("db", image, DATA, "backup: false"));
    deploy_ok(&api, &file("postgres:16.1")).await;
    until("the first comparison", || rebuilt.lock().unwrap().len() == 1).await;

    deploy_ok(&api, &file("postgres:16.2")).await;
    views_agree(&server, &operator, Rule::ReindexFailed, "shop/db", &["/services/shop/db"]).await;

    deploy_ok(&api, &file("postgres:16.3")).await;
    until("the next rebuild", || rebuilt.lock().unwrap().len() >= 3).await;
    views_recover(&server, &operator, Rule::ReindexFailed, "shop/db", &["/services/shop/db"]).await;
    assert_eq!(rebuilt.lock().unwrap().len(), 3, "each container has one");
}
