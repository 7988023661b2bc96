//! The server's own backups without a bucket: on its disk, on its hosts, and the recovery from them.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use control_plane::recovery::{Found, Location, NotChosen, Purpose, RecoveryFile, Wanted};
use host_proto::records::server_backups::{FEATURE, PATH, ServerBackupsKept};
use host_proto::records::{RecordsRequest, RecordsResult};
use host_proto::{ToAgent, ToServer};
use serde_json::{Value, json};
use testkit::raw::Connection;
use testkit::{HelloOptions, Machine, Operator, SimHost, until_async};

use crate::fixture::{TestServer, simulate};
use crate::fleet::first_admin;
use crate::hosting::hosts::Api;

/// Long enough for the server to notice a start or a new host.
const NEXT_CHECK: Duration = Duration::from_secs(65);

/// Joins a host that downloads the server's backups into `disk`. Without one, its disk is full.
async fn keeper(server: &TestServer, name: &str, disk: Option<PathBuf>) {
    let (api, machine, console) = (Api::admin(server).await, Machine::named(name), server.console);
    let joined = api.join(&machine).await;
    let options = HelloOptions { features: vec![FEATURE.to_owned()], ..HelloOptions::default() };
    let mut host = SimHost::connect(console, joined.host_token.expose(), &machine, options).await;
    let bearer = format!("Bearer {}", joined.host_token.expose());
    tokio::spawn(async move {
        while let Ok(frame) = host.next().await {
            let ToAgent::RecordsRequest(RecordsRequest { request_id, server_backups: Some(backups), .. }) =
                frame.body.clone()
            else {
                host.handle(frame).await;
                continue;
            };
            let mut result = RecordsResult { request_id, ..RecordsResult::default() };
            if let Some(disk) = &disk {
                for file in &backups.files {
                    let key = format!("{}/{}", backups.directory, file.name);
                    let response = get(console, &key, &bearer).await;
                    assert_eq!((response.status, response.body.len() as u64), (200, file.size));
                    fs::create_dir_all(disk.join(&key).parent().unwrap()).unwrap();
                    fs::write(disk.join(&key), response.body).unwrap();
                    assert_eq!(get(console, &key, "Bearer other").await.status, 401);
                }
                assert_eq!(get(console, "%2E%2E/master.key", &bearer).await.status, 404);
                result.server_backups = Some(ServerBackupsKept { omitted: 0 });
            } else {
                result.error = Some("the disk is full".to_owned());
            }
            host.send(ToServer::RecordsResult(result)).await;
        }
    });
    until_async("the host", async || api.host(name).await.in_sync).await;
}

async fn get(console: std::net::SocketAddr, key: &str, bearer: &str) -> testkit::raw::Response {
    Connection::to(console)
        .await
        .request(&format!("GET {PATH}/{key}"), &[("authorization", bearer)], b"")
        .await
}

/// Waits until exactly these hosts have a copy. `null` is the server.
async fn until_copies(admin: &Operator, hosts: Value) {
    let listed = |backup: &Value| {
        Value::from_iter(backup["copies"].as_array().unwrap().iter().map(|copy| copy["host"].clone()))
    };
    admin
        .poll_until("the copies", "/server-backup", |it| it["pending"] == false && listed(it) == hosts)
        .await;
}

async fn recovery_file(admin: &Operator) -> RecoveryFile {
    let file = admin.call_ok("POST", "/backup-key/recovery-file", Value::Null).await;
    RecoveryFile::parse(file["text"].as_str().unwrap()).unwrap()
}

async fn find(file: &RecoveryFile, directory: &Path) -> Result<Found, NotChosen> {
    Found::new(file, Location::find_in(directory).unwrap(), Wanted::default()).await
}

#[tokio::test]
async fn a_server_backs_itself_up_unasked_and_counts_only_hosts_that_confirm_a_copy() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let [data, disk] = ["data", "disk"].map(|name| dir.path().join(name));
    let server = TestServer::start(&data).await;
    let admin = first_admin(&server).await;
    let _outdated = Api::admin(&server).await.live_host("outdated").await;
    keeper(&server, "full", None).await;
    tokio::time::sleep(NEXT_CHECK).await;
    until_copies(&admin, json!([null])).await;
    let is_reported = |status: &Value| status["items"].to_string().contains("not_on_hosts");
    admin.poll_until("the warning", "/status", is_reported).await;

    keeper(&server, "h1", Some(disk.clone())).await;
    tokio::time::sleep(NEXT_CHECK).await;
    until_copies(&admin, json!([null, "h1"])).await;
    admin.poll_until("its end", "/status", |status| !is_reported(status)).await;
    let key = admin.call_ok("POST", "/backup-key/export", Value::Null).await;
    let file = RecoveryFile::parse(key["identity"].as_str().unwrap()).unwrap();
    assert_eq!(find(&file, &data).await.unwrap().name, find(&file, &disk).await.unwrap().name);
    server.stop().await;
}

#[tokio::test]
async fn the_recovery_file_and_a_hosts_copy_bring_back_a_server_without_a_bucket() {
    simulate();
    let dir = tempfile::tempdir().unwrap();
    let [data, disk, new] = ["data", "disk", "new"].map(|name| dir.path().join(name));
    let server = TestServer::start(&data).await;
    let admin = first_admin(&server).await;
    keeper(&server, "h1", Some(disk.clone())).await;
    let (upload, bearer) = ("PUT /api/v1/packages/a/versions/1", format!("Bearer {}", admin.token()));
    let mut connection = Connection::to(server.console).await;
    assert!(connection.request(upload, &[("authorization", &bearer)], b"content").await.status < 300);
    let file = recovery_file(&admin).await;
    until_copies(&admin, json!([null, "h1"])).await;
    let first_start = server.first_start.clone();
    server.stop().await;
    fs::remove_dir_all(&data).unwrap();

    let other = TestServer::start(&data).await;
    let other_file = recovery_file(&first_admin(&other).await).await;
    other.stop().await;
    assert!(matches!(find(&other_file, &disk).await, Err(NotChosen::OtherKey { .. })));

    let found = find(&file, &disk).await.unwrap();
    assert_eq!((found.omitted_blobs, found.verify().await), (0, Vec::new()));
    assert!(found.restore(&new, Purpose::Replacement, None).await.unwrap());
    let blob = fs::read_dir(new.join("blobs/sha256")).unwrap().next().unwrap().unwrap();
    assert_eq!(fs::read(blob.path()).unwrap(), b"content");
    let mut server = TestServer::start(&new).await;
    server.first_start = first_start;
    let admin = first_admin(&server).await;
    assert_eq!(admin.call_ok("GET", "/hosts", Value::Null).await["items"][0]["name"], "h1");
    let replaces_host = |tokens: &Value| tokens.to_string().contains("recovery");
    admin.poll_until("a join token for the host", "/join-tokens", replaces_host).await;
    server.stop().await;
}
