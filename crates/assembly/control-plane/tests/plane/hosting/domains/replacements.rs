//! A move, a restore or a major upgrade has succeeded only if the site answers on the new data.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host_proto::desired::{DesiredState, MountSource};
use host_proto::message::Facts;
use host_proto::task::backup::{BACKUPS_PATH, LAST_HEADER};
use host_proto::task::{EXEC_JOBS, JOBS, JobKind, Outcome, TaskResult, sync};
use host_proto::volume_check::VolumeChecked;
use host_proto::{ToAgent, ToServer, fake, probe};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use testkit::raw::Connection;
use testkit::{HelloOptions, ImageBehavior, Machine, SimHost, poll_until_some, until_async, within};

use crate::fixture::{TestServer, simulate};
use crate::hosting::declared_backups::STREAM;
use crate::hosting::hosts::{Api, deploy_ok};

const APP: &str = "docker.io/library/web:1";

/// The data on which the app answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Works {
    Always,
    OnFirstVolume,
    Never,
}

/// The volume that a host's containers mount.
type Mounted = Arc<Mutex<Option<String>>>;

fn mounted_volume(state: &DesiredState) -> Option<String> {
    state.replicas.iter().flat_map(|replica| &replica.mounts).find_map(|mount| match &mount.source {
        MountSource::Volume { volume_id } => Some(volume_id.to_string()),
        _ => None,
    })
}

async fn run(work: JobKind, server: SocketAddr, token: &str) -> Outcome {
    if let JobKind::Backup(backup) = work {
        let line = format!("PATCH {BACKUPS_PATH}/{}", backup.backup_id);
        let bearer = format!("Bearer {token}");
        Connection::to(server)
            .await
            .request(&line, &[("authorization", &bearer), (LAST_HEADER, "true")], STREAM)
            .await;
    }
    Outcome { digest: Some(format!("sha256:{}", hex::encode(Sha256::digest(STREAM)))), ..Outcome::default() }
}

/// Joins an ingress host that probes, and on which every job succeeds.
async fn join(server: &TestServer, api: &Api<'_>, name: &str, works: Works) -> Mounted {
    let machine = Machine::named(name);
    let token = api.join(&machine).await.host_token.expose().to_owned();
    let features = [probe::FEATURE, sync::FEATURE, JOBS, EXEC_JOBS].map(str::to_owned).into();
    let facts = Some(Facts { ingress: true, ..machine.facts() });
    let options = HelloOptions { facts, features, ..HelloOptions::default() };
    let address = server.console;
    let mut host = SimHost::connect(address, &token, &machine, options).await;
    let mounted = Mounted::default();
    let current = mounted.clone();
    tokio::spawn(async move {
        let mut first = None;
        while let Ok(frame) = host.next().await {
            if let ToAgent::Job(job) = frame.body {
                let outcome = run(job.work, address, &token).await;
                host.send(ToServer::JobResult(TaskResult { id: job.id, log_size: 0, outcome })).await;
                continue;
            }
            if let ToAgent::VolumeCheck(check) = &frame.body {
                let checked =
                    VolumeChecked { check_id: check.check_id, bytes: Some(1), ..VolumeChecked::default() };
                host.send(ToServer::VolumeChecked(checked)).await;
                continue;
            }
            let ToAgent::DesiredState(state) = &frame.body else {
                host.handle(frame).await;
                continue;
            };
            let volume = mounted_volume(state);
            first = first.or_else(|| volume.clone());
            let fails = works == Works::Never || (works == Works::OnFirstVolume && volume != first);
            let behavior = fails.then(|| (APP.to_owned(), ImageBehavior::ServerErrors));
            host.state.lock().unwrap().image_behaviors = behavior.into_iter().collect();
            *current.lock().unwrap() = volume;
            let status = fake::ingress_status(state);
            host.handle(frame).await;
            host.send(ToServer::IngressStatus(status)).await;
        }
    });
    until_async("the host", async || api.host(name).await.in_sync).await;
    mounted
}

fn site(keys: &str, others: &str) -> String {
    format!(
        "volumes: {{data: {{}}}}\nservices:\n  web: {{image: 'web:1', healthcheck: {{test: 'true'}}, \
         x-muster: {{deadline: 15s, domains: {{name: shop.test, port: 80, https: false}}}}, {keys}}}\n{others}"
    )
}

/// The app does not say that it depends on its database.
fn with_database(version: u32) -> String {
    let keys =
        "healthcheck: {test: 'true'}, volumes: ['data:/var/lib/postgresql/data'], x-muster: {deadline: 15s}";
    site("", &format!("  db: {{image: 'postgres:{version}', {keys}}}\n"))
}

/// Starts an operation, and returns it once it has ended.
async fn finish(api: &Api<'_>, path: &str, body: Value, list: &str) -> Value {
    let (status, started) = api.call("POST", path, Some(body)).await;
    assert!(status.is_success(), "{started}");
    let page = format!("/{list}/{}", started["id"].as_str().unwrap());
    let ended = poll_until_some(async || {
        // Simulated time is free, but each request costs CPU time.
        tokio::time::sleep(Duration::from_secs(2)).await;
        Some(api.call("GET", &page, None).await.1)
            .filter(|it| it["state"] == "succeeded" || it["state"] == "failed")
    });
    within(Duration::from_mins(10), "its end", ended).await
}

async fn is_trashed(api: &Api<'_>, volume: &str) -> bool {
    api.call("GET", "/trash", None).await.1["items"].as_array().unwrap().iter().any(|it| it["id"] == volume)
}

#[tokio::test]
async fn a_move_after_which_the_app_answers_500_moves_back_and_keeps_the_old_copy() {
    simulate();
    for (old, new, error) in [
        (Works::Always, Works::Always, None),
        (Works::Always, Works::Never, Some("web is back on h1 with all its data")),
        (
            Works::Never,
            Works::Never,
            Some("web stays on h2, because it was not known to answer on h1 either"),
        ),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let mounted = join(&server, &api, "h1", old).await;
        api.outcome(&api.deploy(&site("volumes: ['data:/data']", "")).await.1["id"]).await;
        let original = mounted.lock().unwrap().clone().unwrap();
        join(&server, &api, "h2", new).await;
        let ended = finish(&api, "/services/shop/web/move", json!({ "to": "h2" }), "moves").await;
        assert_eq!(ended["state"] == "succeeded", error.is_none(), "{ended}");
        assert!(ended["error"].to_string().contains(error.unwrap_or("null")), "{ended}");
        assert_eq!(is_trashed(&api, &original).await, error.is_none());
        server.stop().await;
    }
}

#[tokio::test]
async fn a_restore_that_breaks_the_site_is_taken_back_unless_the_site_failed_before() {
    simulate();
    for (works, state, is_back) in [
        (Works::Always, "succeeded", false),
        (Works::OnFirstVolume, "failed", true),
        (Works::Never, "failed", false),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let mounted = join(&server, &api, "h1", works).await;
        api.outcome(&api.deploy(&with_database(17)).await.1["id"]).await;
        let original = mounted.lock().unwrap().clone();
        let backup =
            finish(&api, "/backups", json!({ "project": "shop", "volume": "data" }), "backups").await;
        let ended = finish(&api, "/restores", json!({ "backups": [backup["id"]] }), "restores").await;
        assert_eq!(ended["state"], state, "{ended}");
        until_async("the database", async || api.service("db").await.state == "healthy").await;
        assert_eq!(*mounted.lock().unwrap() == original, is_back, "{ended}");
        assert_eq!(api.call("GET", "/trash", None).await.1["items"], json!([]));
        assert_eq!(api.call("GET", "/holds", None).await.1["items"], json!([]));
        server.stop().await;
    }
}

#[tokio::test]
async fn a_major_upgrade_is_done_and_trashes_the_old_data_only_if_the_site_answers() {
    simulate();
    for (works, state) in [(Works::Always, "done"), (Works::OnFirstVolume, "failed")] {
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let mounted = join(&server, &api, "h1", works).await;
        deploy_ok(&api, &with_database(16)).await;
        let original = mounted.lock().unwrap().clone().unwrap();
        let ended = api.outcome(&api.deploy(&with_database(17)).await.1["id"]).await;
        assert_eq!(ended.state, state, "{:?}", ended.reason);
        assert_eq!(is_trashed(&api, &original).await, state == "done");
        assert_eq!(api.call("GET", "/holds", None).await.1["items"], json!([]));
        server.stop().await;
    }
}
