//! The statements of one update or list must not grow with the other projects or with the project's history.

use host_proto::ToServer;
use host_proto::message::{Facts, IngressStatus};
use reqwest::StatusCode;
use serde_json::{Value, json};
use store::sql::Work;
use testkit::{HelloOptions, Machine, SimHost, until};

use super::hosts::{Api, RunningHost};
use crate::fixture::{TestServer, simulate};

async fn ingress_host(server: &TestServer, api: &Api<'_>) -> RunningHost {
    let machine = Machine::named("h1");
    let facts = Some(Facts { ingress: true, ..machine.facts() });
    let joined = api.join(&machine).await;
    let options = HelloOptions { facts, ..HelloOptions::default() };
    let mut host = SimHost::connect(server.console, joined.host_token.expose(), &machine, options).await;
    while host.state.lock().unwrap().states.is_empty() {
        let frame = host.next().await.unwrap();
        host.handle(frame).await;
    }
    // Its proxy has no request in flight, so old replicas may stop.
    host.send(ToServer::IngressStatus(IngressStatus::default())).await;
    RunningHost { observed: host.state.clone(), task: tokio::spawn(host.run()) }
}

/// Begins a deployment of a project with one domain, and returns its ID.
async fn deploy(api: &Api<'_>, project: u32, version: u32) -> Value {
    let text = format!(
        "services: {{web: {{image: 'web:{version}', expose: [3000], x-muster: {{domains: [p{project}.test]}}}}}}"
    );
    let files = json!({ "files": [{ "name": "compose.yaml", "text": text }] });
    let (status, body) = api.call("POST", &format!("/projects/p{project}/deployments"), Some(files)).await;
    assert_eq!(status, StatusCode::CREATED, "{body}");
    body["id"].clone()
}

/// Updates `p0` until the ingress routes to its new replica, and returns all that the server did meanwhile.
async fn update(server: &TestServer, api: &Api<'_>, host: &RunningHost, version: u32) -> Work {
    let backends = || {
        let ingress = host.observed.lock().unwrap().last().ingress.clone();
        let route = ingress.into_iter().flat_map(|it| it.routes).find(|it| it.domain.name == "p0.test");
        route.map(|it| it.upstreams).unwrap_or_default()
    };
    let (old, before) = (backends(), server.store.work());
    assert_eq!(api.outcome(&deploy(api, 0, version).await).await.state, "done");
    until("the new backend", || backends().len() == 1 && backends() != old).await;
    let after = server.store.work();
    Work { statements: after.statements - before.statements, rows: after.rows - before.rows }
}

#[tokio::test]
async fn lists_of_ten_times_the_hosts_and_projects_run_no_more_statements() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let _host = ingress_host(&server, &api).await;
    let mut statements = Vec::new();
    for numbers in [0..2, 2..20] {
        for number in numbers.clone() {
            api.join(&Machine::named(&format!("idle-{number}"))).await;
            assert_eq!(api.outcome(&deploy(&api, number, 1).await).await.state, "done");
        }
        for (path, count) in
            [("/hosts", numbers.end + 1), ("/services", numbers.end), ("/projects", numbers.end)]
        {
            // A request may fill the cache, or share its time with a background task.
            let mut least = u64::MAX;
            for _ in 0..10 {
                let before = server.store.work().statements;
                let list = api.call("GET", path, None).await.1;
                assert_eq!(list["items"].as_array().unwrap().len(), count as usize, "{path}");
                least = least.min(server.store.work().statements - before);
            }
            statements.push(least);
        }
    }
    assert_eq!(statements[..3], statements[3..]);
    server.stop().await;
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn an_update_after_ten_times_the_deployments_reads_no_more() {
        simulate();
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let host = ingress_host(&server, &api).await;
        let mut work = Vec::new();
        for version in 1..=30 {
            work.push(update(&server, &api, &host, version).await);
        }
        let (early, late) = (work[2], work[29]);
        eprintln!("the 3rd and 30th deployment: {early:?}, {late:?}");
        assert!(late.statements * 4 <= early.statements * 5 && late.rows * 4 <= early.rows * 5, "{work:?}");
        server.stop().await;
    }

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn an_update_among_ten_times_the_projects_with_domains_runs_no_more_statements() {
        simulate();
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let host = ingress_host(&server, &api).await;
        let mut work = Vec::new();
        for (version, projects) in [(2, 0..5), (4, 5..50)] {
            let mut deployments = Vec::new();
            for project in projects {
                deployments.push(deploy(&api, project, 1).await);
            }
            for id in &deployments {
                assert_eq!(api.outcome(id).await.state, "done");
            }
            // The first update shares its time with the first evaluation of the new projects.
            update(&server, &api, &host, version).await;
            work.push(update(&server, &api, &host, version + 1).await);
        }
        eprintln!("among 5 and 50 projects: {work:?}");
        assert!(work[1].statements * 4 <= work[0].statements * 5, "{work:?}");
        assert_eq!(server.store.stale_results().await.unwrap(), [""; 0]);
        server.stop().await;
    }
}
