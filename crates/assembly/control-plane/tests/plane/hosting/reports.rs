//! Host reports determine what the server retains: volumes until they are deleted, and host logs even while the host is
//! offline.

use host_proto::ToServer;
use host_proto::desired::{Section, VolumeState};
use host_proto::message::{
    DiskMetrics, DockerFacts, EngineMetrics, HostLogLevel, HostLogLine, HostLogSource, HostLogsTail, Metrics,
};
use host_proto::report::{ItemResult, ItemState};
use reqwest::StatusCode;
use serde_json::Value;
use testkit::{HelloOptions, ImageBehavior, Machine, SimHost, until, until_some};

use super::hosts::{Api, RunningHost, start_host};
use crate::fixture::{TestServer, simulate};

const STORE: &str = "services: {db: {image: 'db:1', volumes: ['data:/data']}}\nvolumes: {data: {}}\n";

/// Requests removal of the project and its volumes until nothing of it runs any more.
async fn remove(api: &Api<'_>) -> StatusCode {
    loop {
        let (status, body) = api.call("DELETE", "/projects/shop?volumes=true", None).await;
        match status {
            StatusCode::CREATED => {
                let done = api.outcome(&body["id"]).await;
                assert_eq!(done.state, "done", "{done:?}");
            }
            other => return other,
        }
    }
}

/// Waits for the volume that the host is told to delete, and returns its id.
async fn volume_to_delete(host: &RunningHost) -> String {
    until_some("a state that deletes the volume", async || {
        let observed = host.observed.lock().unwrap();
        let last = observed.states.last()?;
        let volume = last.volumes.iter().find(|it| it.state == VolumeState::Delete)?;
        last.replicas.is_empty().then(|| volume.id.to_string())
    })
    .await
}

#[tokio::test]
async fn volume_is_tracked_until_host_confirms_deletion() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (machine, joined, host) = api.live_host("h1").await;
    let (_, body) = api.deploy(STORE).await;
    let done = api.outcome(&body["id"]).await;
    assert_eq!(done.state, "done", "{done:?}");
    let id = host.observed.lock().unwrap().last().volumes[0].id.to_string();
    host.observed.lock().unwrap().items.push(ItemResult {
        section: Section::Volumes,
        id: id.clone(),
        name: "volume muster-shop-data".to_owned(),
        state: ItemState::Held,
        error: Some("waits for somebody else's container to be gone".to_owned()),
        attempts: 0,
        retry_in_ms: None,
    });

    assert_eq!(remove(&api).await, StatusCode::NO_CONTENT);
    super::trash::purge(&api, "project").await;
    assert_eq!(volume_to_delete(&host).await, id);
    until_host_shows(&api, "waits for somebody else's container to be gone").await;
    let (_, trash) = api.call("GET", "/trash", None).await;
    assert!(trash["items"][0]["name"] == "shop/data" && trash["items"][0]["purging"] == true, "{trash}");

    // After the host reconnects, nothing blocks the deletion.
    host.task.abort();
    let host = start_host(&server, &joined, &machine).await;
    assert_eq!(volume_to_delete(&host).await, id);
    let is_deleted = async || api.call("GET", "/trash", None).await.1["items"][0].is_null().then_some(());
    until_some("the end of the volume", is_deleted).await;
    assert_eq!(api.call("GET", "/projects/shop", None).await.0, StatusCode::NOT_FOUND);
    let (status, body) = api.call("DELETE", "/hosts/h1", None).await;
    assert_eq!(status, StatusCode::NO_CONTENT, "nothing is meant to be there: {body}");
    server.stop().await;
}

#[tokio::test]
async fn host_lost_during_deployment_and_its_project_can_be_removed() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, _, host) = api.live_host("h1").await;
    host.observed
        .lock()
        .unwrap()
        .image_behaviors
        .insert("docker.io/library/db:1".to_owned(), ImageBehavior::Slow);
    let (_, started) = api.deploy(STORE).await;
    until("a replica", || !host.observed.lock().unwrap().replicas.is_empty()).await;
    host.task.abort();
    let abort = format!("/deployments/{}/abort", started["id"].as_str().unwrap());
    let (_, aborted) = api.call("POST", &abort, None).await;
    assert_eq!(aborted["state"], "rolling back", "{aborted}");

    let (status, removal) = api.call("DELETE", "/projects/shop", None).await;
    assert_eq!(status, StatusCode::CREATED, "another deployment gives way: {removal}");
    let (status, again) = api.call("DELETE", "/projects/shop", None).await;
    assert_eq!(
        (status, &again["id"]),
        (StatusCode::CREATED, &removal["id"]),
        "it is under way already: {again}"
    );
    let (status, refused) = api.call("DELETE", "/hosts/h1", None).await;
    assert_eq!(status, StatusCode::CONFLICT, "{refused}");
    assert!(refused["detail"].as_str().unwrap().contains("muster hosts rm h1 --force"), "{refused}");
    let (status, body) = api.call("DELETE", "/hosts/h1?force=true", None).await;
    assert_eq!(status, StatusCode::NO_CONTENT, "{body}");
    let done = api.outcome(&removal["id"]).await;
    assert_eq!(done.state, "done", "{done:?}");
    let (status, body) = api.call("DELETE", "/projects/shop", None).await;
    assert_eq!(status, StatusCode::NO_CONTENT, "{body}");
    let (status, _) = api.call("GET", "/projects/shop", None).await;
    assert_eq!(status, StatusCode::NOT_FOUND);
    server.stop().await;
}

/// Waits until the host's API response contains `text`.
async fn until_host_shows(api: &Api<'_>, text: &str) {
    until_some(text, async || {
        let (_, host) = api.call("GET", "/hosts/h1", None).await;
        host.to_string().contains(text).then_some(())
    })
    .await;
}

#[tokio::test]
async fn req_9_host_logs_are_deduplicated_and_available_offline() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let machine = Machine::named("h1");
    let joined = api.join(&machine).await;
    let line = |number: u64| HostLogLine {
        ts_us: 1_700_000_000_000_000 + number,
        level: HostLogLevel::Error,
        source: HostLogSource::Agent,
        replica_id: None,
        release_id: None,
        text: "the disk is full".to_owned(),
    };
    // A new connection resends all lines that the host still has.
    for lines in [vec![line(1), line(2)], vec![line(1), line(2), line(3)]] {
        let mut host =
            SimHost::connect(server.console, joined.host_token.expose(), &machine, HelloOptions::default())
                .await;
        let count = lines.len();
        host.send(ToServer::HostLogsTail(HostLogsTail { seq: 1, lines })).await;
        let task = tokio::spawn(host.run());
        until_some("the lines", async || (host_log(&api).await.len() == count).then_some(())).await;
        task.abort();
    }
    until_some("a host that is offline", async || {
        let (_, host) = api.call("GET", "/hosts/h1", None).await;
        host["address"].is_null().then_some(())
    })
    .await;
    let lines = host_log(&api).await;
    assert_eq!((lines.len(), &lines[2]["text"]), (3, &"the disk is full".into()), "{lines:?}");
    server.stop().await;
}

async fn host_log(api: &Api<'_>) -> Vec<Value> {
    let (status, body) = api.call("GET", "/hosts/h1/log", None).await;
    assert_eq!(status, StatusCode::OK, "{body}");
    body["items"].as_array().unwrap().clone()
}

#[tokio::test]
async fn join_6_the_data_directory_holds_no_token_of_a_host() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let machine = Machine::named("h1");
    let join_token = api.join_token().await.token;
    let joined = machine.join(server.console, &join_token).await.unwrap_or_else(|it| panic!("{}", it.text()));
    let _host = start_host(&server, &joined, &machine).await;
    server.stop().await;
    let files: Vec<_> = std::fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert!(files.iter().any(|file| file.ends_with("muster.db")), "{files:?}");
    for file in files.iter().filter(|file| file.is_file()) {
        let bytes = std::fs::read(file).unwrap();
        for token in [join_token.as_str(), joined.host_token.expose()] {
            // Check the random part, so that the token is also found without its prefix.
            let random = token.rsplit('_').next().unwrap().as_bytes();
            assert!(!bytes.windows(random.len()).any(|part| part == random), "{}", file.display());
        }
    }
}

/// A metrics message that reports this engine version, or an unresponsive engine.
fn engine_metrics(version: Option<&str>) -> ToServer {
    let facts = version.map(|it| DockerFacts { version: it.to_owned(), ..DockerFacts::default() });
    let engine = EngineMetrics { containers: 0, up: facts.is_some(), facts };
    ToServer::Metrics(Box::new(Metrics { engine, ..Metrics::default() }))
}

#[tokio::test]
async fn image_disk_usage_and_warnings_update_while_connected() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let mut host = api.sim_host("h1").await;
    let facts = DockerFacts {
        root_dir: "/var/lib/docker".to_owned(),
        containerd_root: Some("/srv/containerd".to_owned()),
        ..DockerFacts::default()
    };
    let disk = |mount: &str, total_bytes, free_bytes, inodes_free| DiskMetrics {
        mount: mount.to_owned(),
        total_bytes,
        free_bytes,
        inodes_total: 100,
        inodes_free,
    };
    let rounds: [(u64, u64, &[&str]); 3] = [
        (100 << 20, 50, &["only 0.1 GiB of /srv is free"]),
        (1 << 30, 50, &[]),
        (900 << 20, 2, &["/srv is nearly out of inodes"]),
    ];
    for (free, inodes, expected) in rounds {
        let engine = EngineMetrics { containers: 0, up: true, facts: Some(facts.clone()) };
        let mut metrics = Metrics { engine, ..Metrics::default() };
        metrics.host.disk = vec![disk("/", 90 << 30, 80 << 30, 50), disk("/srv", 2 << 30, free, inodes)];
        host.send(ToServer::Metrics(Box::new(metrics))).await;
        let host_view = until_some("the free space", async || {
            let (_, host) = api.call("GET", "/hosts/h1", None).await;
            (host["disk_free_bytes"] == free).then_some(host)
        })
        .await;
        let problems = host_view["problems"].as_array().unwrap().iter().filter_map(Value::as_str);
        assert_eq!(problems.filter(|it| it.contains("/srv")).collect::<Vec<_>>(), expected);
    }
    server.stop().await;
}

/// Waits until the host reports this engine version, or an unresponsive engine, and returns it.
async fn until_engine(api: &Api<'_>, version: Option<&str>) -> Value {
    until_some("the engine", async || {
        let (_, host) = api.call("GET", "/hosts/h1", None).await;
        (host["engine"].as_str() == version).then_some(host)
    })
    .await
}

#[tokio::test]
async fn host_metrics_update_last_seen_and_track_engine_restarts() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let mut host = api.sim_host("h1").await;
    let first = until_some("a host that is connected", async || {
        let (_, host) = api.call("GET", "/hosts/h1", None).await;
        (!host["address"].is_null()).then_some(host)
    })
    .await;
    assert_eq!(first["engine"], "28.5.2", "{first}");

    // The paused clock may not have moved since the hello.
    let seen_at = server_base::clock::now();
    testkit::until("a later time", || server_base::clock::now() > seen_at).await;
    host.send(engine_metrics(None)).await;
    let without = until_engine(&api, None).await;
    let engine_down = "the container engine is not responding; start it, or install Docker";
    assert!(without["problems"].as_array().unwrap().contains(&engine_down.into()), "{without}");
    let last_seen = |host: &Value| host["last_seen"].as_str().unwrap().to_owned();
    assert!(last_seen(&without) > last_seen(&first), "{without} {first}");

    host.send(engine_metrics(Some("29.1.0"))).await;
    let again = until_engine(&api, Some("29.1.0")).await;
    assert!(!again["problems"].to_string().contains(engine_down), "{again}");

    drop(host);
    until_some("a host that is away", async || {
        let (_, host) = api.call("GET", "/hosts/h1", None).await;
        host["address"].is_null().then_some(())
    })
    .await;
    until_engine(&api, Some("29.1.0")).await;
    server.stop().await;
}
