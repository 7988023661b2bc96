//! Recovery from a lost host or server: backups, scans, fenced singletons and clones.

use host_proto::join::{CONNECT_PATH, HOST_ID_HEADER};
use host_proto::task::backup::{BACKUPS_PATH, LAST_HEADER, OFFSET_HEADER};
use host_proto::task::{JOBS, Outcome, TaskResult};
use host_proto::{ToAgent, ToServer};
use reqwest::StatusCode;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use testkit::{HelloOptions, Machine, SimHost, until_async, until_some};

use super::hosts::{Api, deploy_ok, start_host_with};
use crate::fixture::TestServer;

fn hello_options(features: &[&str]) -> HelloOptions {
    HelloOptions { features: features.iter().map(|it| (*it).to_owned()).collect(), ..HelloOptions::default() }
}

async fn until_backup(api: &Api<'_>, id: &str, state: &str) -> Value {
    let backup = async || Some(api.call("GET", &format!("/backups/{id}"), None).await.1);
    until_some(state, async || backup().await.filter(|it| it["state"] == state)).await
}

/// Deploys a volume on h1, backs it up on the server and returns the backup's ID. Without `xattrs`, it is one `PUT`.
pub(super) async fn back_up(server: &TestServer, api: &Api<'_>, xattrs: bool) -> String {
    back_up_with(server, api, Outcome { xattrs, ..Outcome::default() }).await
}

async fn back_up_with(server: &TestServer, api: &Api<'_>, outcome: Outcome) -> String {
    let xattrs = outcome.xattrs;
    let machine = Machine::named("h1");
    let joined = api.join(&machine).await;
    let token = joined.host_token.expose();
    let mut host = SimHost::connect(server.console, token, &machine, hello_options(&[JOBS])).await;
    let (uploaded, upload_done) = tokio::sync::oneshot::channel();
    tokio::spawn(async move {
        let job = loop {
            let frame = host.next().await.unwrap();
            match frame.body {
                ToAgent::Job(job) => break job,
                _ => host.handle(frame).await,
            }
        };
        upload_done.await.unwrap();
        let digest = Some(format!("sha256:{}", hex::encode(Sha256::digest("archive"))));
        let outcome = Outcome { digest, ..outcome };
        host.send(ToServer::JobResult(TaskResult { id: job.id, log_size: 0, outcome })).await;
        host.run().await
    });
    until_async("the host", async || api.host("h1").await.in_sync).await;
    deploy_ok(api, "services: {db: {image: db, volumes: ['db.data:/data']}}\nvolumes: {db.data: {}}").await;
    let (_, backup) =
        api.call("POST", "/backups", Some(json!({ "project": "shop", "volume": "db.data" }))).await;
    let id = backup["id"].as_str().unwrap();
    let (client, url) = (reqwest::Client::new(), format!("{}{BACKUPS_PATH}/{id}", server.url()));
    let part =
        |offset: u64, bytes: &'static str| client.patch(&url).header(OFFSET_HEADER, offset).body(bytes);
    let last = || part(5, "ve").header(LAST_HEADER, "true");
    let requests = match xattrs {
        // A part that is repeated or overlaps counts once, and one after a gap is refused.
        true => vec![
            (part(0, ""), 204),
            (part(0, "arc"), 204),
            (part(0, "ar"), 204),
            (part(4, "i"), 409),
            (part(2, "chi"), 204),
            (last(), 204),
            (last(), 204),
        ],
        false => vec![(client.put(&url).body("archive"), 204)],
    };
    for (request, status) in requests {
        assert_eq!(request.bearer_auth(token).send().await.unwrap().status(), status);
    }
    uploaded.send(()).unwrap();
    until_backup(api, id, "succeeded").await;
    id.to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scan_imports_unknown_backups_and_tracks_missing_ones() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let (api, admin) = (Api::admin(&server).await, server.hosting_admin().await);
    let id = back_up(&server, &api, false).await;
    let known = admin.backup(&id).await.unwrap();
    let other = known.location.replace(&id, "bak_1");
    std::fs::rename(&known.location, &other).unwrap();
    std::fs::write(known.location.replace(&id, "bak_2"), "not encrypted").unwrap();
    admin.scan_backup_target("server").await.unwrap();
    assert_eq!(until_backup(&api, &id, "missing").await["restorable"], false);
    until_backup(&api, "bak_2", "failed").await;
    let new = until_backup(&api, "bak_1", "succeeded").await;
    assert_eq!([&new["volume"], &new["host"], &new["mode"]], ["db.data", "h1", "live"]);
    assert_eq!(new["sha256"], json!(known.sha256));
    assert_eq!(admin.scan_backup_target("server").await.unwrap().items, []);
    std::fs::copy(&other, &known.location).unwrap();
    admin.scan_backup_target("server").await.unwrap();
    until_backup(&api, &id, "succeeded").await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_token_is_reported_as_duplicate_only_while_its_host_is_connected() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (_, joined, host) = api.live_host("h1").await;
    let is_duplicate = async || {
        let request = reqwest::Client::new().get(format!("{}{CONNECT_PATH}", server.url()));
        let response = request
            .bearer_auth("expired")
            .header(HOST_ID_HEADER, joined.host_id.as_str())
            .send()
            .await
            .unwrap();
        assert_eq!(response.status(), StatusCode::UNAUTHORIZED);
        response.text().await.unwrap().contains("duplicate_host")
    };
    assert!(is_duplicate().await);
    let (_, mesh) = api.call("GET", "/mesh", None).await;
    assert!(mesh["hosts"][0]["problems"].to_string().contains("a clone at 127.0.0.1"), "{mesh}");
    api.disconnect("h1", host).await;
    assert!(!is_duplicate().await);
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_uploaded_in_parts_downloads_from_any_offset() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let (id, machine) = (back_up(&server, &api, true).await, Machine::named("h2"));
    let joined = api.join(&machine).await;
    let _host = start_host_with(&server, &joined, &machine, hello_options(&[JOBS])).await;
    let (status, response) =
        api.call("POST", "/restores", Some(json!({ "backups": [id], "host": "h2" }))).await;
    assert!(status.is_success(), "{response}");
    for (offset, rest) in [("0", "archive"), ("4", "ive"), ("7", "")] {
        let request = reqwest::Client::new().get(format!("{}{BACKUPS_PATH}/{id}", server.url()));
        let request = request.header(OFFSET_HEADER, offset).bearer_auth(joined.host_token.expose());
        let response = request.send().await.unwrap().error_for_status().unwrap();
        assert_eq!(response.headers()[OFFSET_HEADER], offset);
        assert_eq!(response.text().await.unwrap(), rest);
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_endpoint_with_a_bucket_placeholder_is_addressed_by_host_name() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{{bucket}}.0.0.1:{}", listener.local_addr().unwrap().port());
    let target = json!({ "location": "s3://127/prefix", "endpoint": endpoint, "access_key_id": "a", "secret_access_key": "b" });
    let first_line = async {
        let mut line = String::new();
        let mut stream = tokio::io::BufReader::new(listener.accept().await.unwrap().0);
        tokio::io::AsyncBufReadExt::read_line(&mut stream, &mut line).await.unwrap();
        line
    };
    tokio::select! {
        line = first_line => assert!(line.starts_with("PUT /prefix/muster-test-"), "{line}"),
        answer = api.call("PUT", "/backup-targets/offsite", Some(target)) => panic!("{answer:?}"),
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_names_its_line_and_hides_its_location_from_a_scoped_user() {
    let dir = tempfile::tempdir().unwrap();
    let server = TestServer::start(dir.path()).await;
    let api = Api::admin(&server).await;
    let id = back_up(&server, &api, false).await;
    let listed = api.call("GET", "/backups", None).await.1["items"][0].clone();
    let volume = api.call("GET", "/volumes", None).await.1["items"][0].clone();
    assert_eq!(listed["data_set"], volume["data_set"]);
    assert!(listed["installation"].is_string() && listed["latest"] == true, "{listed}");

    let password = "correct horse battery";
    let user =
        json!({ "name": "ann", "role": "operator", "password": password, "scope": { "projects": ["shop"] } });
    assert_eq!(api.call("POST", "/users", Some(user)).await.0, StatusCode::CREATED);
    let scoped = testkit::Operator::log_in(server.console, "ann", password).await;
    for path in ["/backups", &format!("/backups/{id}"), "/volumes"] {
        let shown = scoped.call_ok("GET", path, Value::Null).await.to_string();
        assert!(shown.contains(&id) && !shown.contains(listed["location"].as_str().unwrap()), "{shown}");
    }
    server.stop().await;
}

mod full {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "runs in make test-full"]
    async fn a_backup_says_whether_its_host_stopped_the_services() {
        for (has_stopped, mode) in [(true, "stop"), (false, "live")] {
            let dir = tempfile::tempdir().unwrap();
            let server = TestServer::start(dir.path()).await;
            let api = Api::admin(&server).await;
            let id = back_up_with(&server, &api, Outcome { has_stopped, ..Outcome::default() }).await;
            let backup = until_backup(&api, &id, "succeeded").await;
            assert_eq!(backup["mode"], mode, "{backup}");
            assert_eq!(backup["warnings"].to_string().contains("its services were stopped"), has_stopped);
            server.stop().await;
        }
    }
}
