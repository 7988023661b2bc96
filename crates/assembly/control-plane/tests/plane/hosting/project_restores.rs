//! A project as the unit of backups and restores, and a restore's space, progress, cancellation and undo.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host_proto::desired::Section;
use host_proto::report::{ItemResult, ItemState};
use host_proto::task::backup::{BACKUPS_PATH, BackupLocation, DIRECTORIES, LAST_HEADER, LOADERS};
use host_proto::task::{EXEC_JOBS, JOBS, JobKind, Outcome, TaskResult, sync};
use host_proto::volume_check::{VolumeCheck, VolumeChecked};
use host_proto::{Frame, Secret, ToAgent, ToServer};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use testkit::raw::Connection;
use testkit::{HelloOptions, Machine, Operator, SimHost, poll_until_some, until_async, within};
use tokio::sync::watch;

use super::declared_backups::{STREAM, operator};
use super::guard::write_store;
use super::hosts::{Api, deploy_ok};
use crate::fixture::{TestServer, simulate};

const MIB: u64 = 1 << 20;

#[derive(Default)]
struct Disk {
    free_bytes: Option<u64>,
    /// What every backup says that its data occupies.
    data_bytes: Option<u64>,
    /// The Docker name of the volume that clients reach.
    served: Option<String>,
    jobs: Vec<JobKind>,
    /// Why it creates no more volumes. Its jobs then wait for them.
    refusal: Option<String>,
    /// The Docker names of the volumes that vanish once no container mounts them.
    vanishing: Vec<String>,
}

/// A host on which every job succeeds. A dump or a restore ends only while the gate is open.
#[derive(Clone)]
struct Host {
    name: &'static str,
    token: Secret,
    disk: Arc<Mutex<Disk>>,
    is_gate_open: watch::Sender<bool>,
}

impl Host {
    async fn connect(&self, server: SocketAddr) {
        let features = [JOBS, EXEC_JOBS, LOADERS, DIRECTORIES, sync::FEATURE].map(str::to_owned).into();
        let options = HelloOptions { features, ..HelloOptions::default() };
        let peer = SimHost::connect(server, self.token.expose(), &Machine::named(self.name), options).await;
        tokio::spawn(self.clone().serve(peer, server));
    }

    async fn serve(self, mut peer: SimHost, server: SocketAddr) {
        while let Ok(frame) = peer.next().await {
            let refusal = self.disk.lock().unwrap().refusal.clone();
            match &frame.body {
                ToAgent::Job(_) if refusal.is_some() => {}
                ToAgent::VolumeCheck(check) => {
                    let answer = ToServer::VolumeChecked(self.check(check));
                    let text = Frame::response(frame.id.clone(), answer).encode().unwrap();
                    peer.connection.send(1, text.as_bytes()).await;
                }
                ToAgent::Job(job) => {
                    self.disk.lock().unwrap().jobs.push(job.work.clone());
                    let outcome = self.run(server, &job.work).await;
                    peer.send(ToServer::JobResult(TaskResult { id: job.id.clone(), log_size: 0, outcome }))
                        .await;
                }
                ToAgent::DesiredState(state) => {
                    for volume in state.volumes.iter().filter(|_| refusal.is_some()) {
                        let mut host = peer.state.lock().unwrap();
                        if !host.inventory.volumes.contains(&volume.name) {
                            host.items.push(ItemResult {
                                section: Section::Volumes,
                                id: volume.id.to_string(),
                                name: volume.name.clone(),
                                state: ItemState::Refused,
                                error: refusal.clone(),
                                attempts: 0,
                                retry_in_ms: None,
                            });
                        }
                    }
                    // No container mounts the volume with a directory's previous files.
                    let names = state.volumes.iter().map(|volume| volume.name.clone());
                    peer.state.lock().unwrap().inventory.volumes.extend(names);
                    let vanishing = self.disk.lock().unwrap().vanishing.clone();
                    peer.state.lock().unwrap().inventory.volumes.retain(|name| !vanishing.contains(name));
                    peer.handle(frame).await;
                }
                _ => peer.handle(frame).await,
            }
        }
    }

    fn check(&self, check: &VolumeCheck) -> VolumeChecked {
        let disk = self.disk.lock().unwrap();
        let is_served = Some(check.volume.is_some() && check.volume == disk.served);
        let free_bytes = disk.free_bytes;
        VolumeChecked {
            check_id: check.check_id,
            free_bytes,
            in_use: is_served,
            is_served,
            ..VolumeChecked::default()
        }
    }

    async fn pass_gate(&self) {
        let mut gate = self.is_gate_open.subscribe();
        gate.wait_for(|is_open| *is_open).await.unwrap();
    }

    async fn run(&self, server: SocketAddr, work: &JobKind) -> Outcome {
        let bearer = format!("Bearer {}", self.token.expose());
        let authorization = ("authorization", bearer.as_str());
        match work {
            JobKind::Backup(backup) => {
                if matches!(backup.source, BackupLocation::Command { .. }) {
                    self.pass_gate().await;
                }
                let line = format!("PATCH {BACKUPS_PATH}/{}", backup.backup_id);
                Connection::to(server)
                    .await
                    .request(&line, &[authorization, (LAST_HEADER, "true")], STREAM)
                    .await;
                let digest = Some(format!("sha256:{}", hex::encode(Sha256::digest(STREAM))));
                let data_bytes = self.disk.lock().unwrap().data_bytes;
                Outcome { digest, data_bytes, ..Outcome::default() }
            }
            JobKind::Restore { .. } => {
                self.pass_gate().await;
                Outcome::default()
            }
            _ => Outcome::default(),
        }
    }

    fn count_jobs(&self, is_meant: fn(&JobKind) -> bool) -> usize {
        self.disk.lock().unwrap().jobs.iter().filter(|job| is_meant(job)).count()
    }
}

/// The project `shop`, after its first scheduled backups: a database on the first host, and files on the last.
struct Shop {
    dir: tempfile::TempDir,
    server: TestServer,
    operator: Operator,
    hosts: Vec<Host>,
}

impl Shop {
    async fn start(names: &[&'static str]) -> Self {
        simulate();
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let mut hosts = Vec::new();
        for &name in names {
            let token = api.join(&Machine::named(name)).await.host_token;
            let host = Host { name, token, disk: Arc::default(), is_gate_open: watch::Sender::new(true) };
            host.connect(server.console).await;
            until_async("the host", async || api.host(name).await.in_sync).await;
            hosts.push(host);
        }
        let on = |host: &str| json!({ "placement": { "host": host }, "backup": { "schedule": "monthly", "restore_test": false } });
        let file = json!({
            "services": {
                "db": { "image": "postgres:17", "volumes": ["data:/var/lib/postgresql/data"], "x-muster": on(names[0]) },
                "app": { "image": "app", "volumes": ["uploads:/uploads", "./media:/media"], "x-muster": on(names[names.len() - 1]) },
            },
            "volumes": { "data": {}, "uploads": {} },
        });
        deploy_ok(&api, &file.to_string()).await;
        let operator = operator(&server).await;
        let shop = Self { dir, server, operator, hosts };
        let first_round = async || {
            tokio::time::sleep(Duration::from_secs(1)).await;
            let backups = shop.items("/backups").await;
            (backups.iter().filter(|backup| backup["state"] == "succeeded").count() == 3).then_some(())
        };
        within(Duration::from_mins(3), "the first backups", poll_until_some(first_round)).await;
        shop
    }

    async fn items(&self, path: &str) -> Vec<Value> {
        self.operator.call_ok("GET", path, Value::Null).await["items"].as_array().unwrap().clone()
    }

    async fn post(&self, path: &str, body: Value) -> Value {
        self.operator.call_ok("POST", path, body).await
    }

    async fn back_up(&self) -> Value {
        let started = self.post("/project-backups", json!({ "project": "shop" })).await;
        self.until_backed_up(&started).await
    }

    async fn until_backed_up(&self, started: &Value) -> Value {
        let path = format!("/project-backups/{}", started["id"].as_str().unwrap());
        self.operator.poll_until("the project's backup", &path, |run| run["finished"] == true).await
    }

    async fn until_ended(&self, restore: &Value) -> Value {
        let ended = async || {
            let restore = self.operator.call_ok("GET", &path_of(restore, ""), Value::Null).await;
            restore["finished_at"].is_string().then_some(restore)
        };
        within(Duration::from_mins(3), "the end of the restore", poll_until_some(ended)).await
    }

    async fn succeed(&self, path: &str, body: Value) -> Value {
        let ended = self.until_ended(&self.post(path, body).await).await;
        assert_eq!(ended["state"], "succeeded", "{ended}");
        ended
    }

    /// The Docker names and hosts of the named volumes in a state.
    async fn volumes(&self, state: &str) -> Vec<(Value, Value)> {
        let mut all = self.items("/volumes?project=shop").await;
        all.retain(|volume| {
            volume["state"] == state && (volume["name"] == "data" || volume["name"] == "uploads")
        });
        all.iter().map(|volume| (volume["docker_name"].clone(), volume["host"].clone())).collect()
    }

    async fn dump(&self) -> Value {
        self.items("/backups?volume=data").await[0]["id"].clone()
    }
}

fn path_of(restore: &Value, action: &str) -> String {
    format!("/restores/{}{action}", restore["id"].as_str().unwrap())
}

fn sorted(ids: impl IntoIterator<Item = Value>) -> Vec<String> {
    let mut ids: Vec<_> = ids.into_iter().map(|id| id.as_str().unwrap().to_owned()).collect();
    ids.sort();
    ids
}

fn backups_of(run: &Value) -> Vec<String> {
    sorted(run["volumes"].as_array().unwrap().iter().map(|volume| volume["backup"]["id"].clone()))
}

#[tokio::test]
async fn schedules_and_requests_copy_the_files_only_after_the_dump_has_ended() {
    let shop = Shop::start(&["h1"]).await;
    let first = shop.hosts[0].disk.lock().unwrap().jobs.iter().find_map(|job| match job {
        JobKind::Backup(backup) => Some(backup.source.clone()),
        _ => None,
    });
    assert!(matches!(first, Some(BackupLocation::Command { .. })), "{first:?}");
    let points = shop.items("/restore-points?project=shop").await;
    assert_eq!(points[0]["volumes"].as_array().unwrap().len(), 3, "{points:?}");

    shop.hosts[0].is_gate_open.send_replace(false);
    let started = shop.post("/project-backups", json!({ "project": "shop" })).await;
    let has_begun = async || (shop.items("/backups").await.len() > 3).then_some(());
    within(Duration::from_mins(1), "the dump", poll_until_some(has_begun)).await;
    // Time for a wrong step to show. A slow machine can only miss one.
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(shop.items("/backups").await.len(), 4, "only the dump has begun");
    assert_eq!(shop.operator.call("POST", "/project-backups", json!({ "project": "shop" })).await.0, 409);
    shop.hosts[0].is_gate_open.send_replace(true);
    let run = shop.until_backed_up(&started).await;
    assert_eq!(run["volumes"][0]["volume"], "data");
    assert_eq!(backups_of(&run).len(), 3);
    assert_eq!(shop.items("/restore-points?project=shop").await.len(), 2);
    shop.server.stop().await;
}

#[tokio::test]
async fn a_project_returns_to_a_time_on_its_own_hosts_and_one_undo_takes_all_of_it_back() {
    let shop = Shop::start(&["h1", "h2"]).await;
    let wanted = shop.back_up().await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    let later = shop.back_up().await;
    let before = shop.volumes("in_use").await;
    let at = &wanted["volumes"][0]["backup"]["created_at"];
    let stale = json!({ "all_of": "shop", "at": at, "backups": backups_of(&later) });
    assert_eq!(shop.operator.call("POST", "/restores", stale).await.0, 409);

    let restore = shop.succeed("/restores", json!({ "all_of": "shop", "at": at })).await;
    assert_eq!(sorted(restore["backups"].as_array().unwrap().clone()), backups_of(&wanted));
    let restored = shop.volumes("in_use").await;
    assert_eq!(restored.len(), 2);
    for (old, new) in before.iter().zip(&restored) {
        assert!(old.0 != new.0 && old.1 == new.1, "{old:?} became {new:?}");
    }

    let undo = shop.succeed(&path_of(&restore, "/undo"), Value::Null).await;
    assert_eq!(shop.volumes("in_use").await, before);
    assert_eq!(shop.volumes("replaced").await, restored, "later writes are kept");
    assert_eq!(shop.hosts[1].count_jobs(|job| matches!(job, JobKind::Exchange { .. })), 2);
    assert_eq!(shop.hosts[1].count_jobs(|job| matches!(job, JobKind::Restore { .. })), 1);
    assert_eq!(shop.operator.call("POST", &path_of(&restore, "/undo"), Value::Null).await.0, 409);

    shop.succeed(&path_of(&undo, "/undo"), Value::Null).await;
    assert_eq!(shop.volumes("in_use").await, restored);
    shop.server.stop().await;
}

#[tokio::test]
async fn a_database_of_399_mb_is_not_restored_into_300_mib() {
    let shop = Shop::start(&["h1"]).await;
    shop.hosts[0].disk.lock().unwrap().data_bytes = Some(399_000_000);
    shop.back_up().await;
    let mut request = json!({ "backups": [shop.dump().await] });
    shop.hosts[0].disk.lock().unwrap().free_bytes = Some(1024 * MIB);
    let text = shop.post("/restores/plan", request.clone()).await["text"].to_string();
    assert!(text.contains("it needs 415.54 MiB of space on h1, which has 1.00 GiB free"), "{text}");

    shop.hosts[0].disk.lock().unwrap().free_bytes = Some(300 * MIB);
    for path in ["/restores/plan", "/restores"] {
        let (status, problem) = shop.operator.call("POST", path, request.clone()).await;
        assert!(status == 409 && problem.to_string().contains("not enough space on h1"), "{problem}");
    }
    assert_eq!(shop.items("/restores").await, Vec::<Value>::new());
    request["ignore_space"] = json!(true);
    shop.post("/restores/plan", request).await;
    shop.server.stop().await;
}

#[tokio::test]
async fn a_restore_that_hangs_shows_its_progress_and_is_cancelled_without_a_change() {
    let shop = Shop::start(&["h1"]).await;
    let before = shop.volumes("in_use").await;
    let host = &shop.hosts[0];
    host.is_gate_open.send_replace(false);
    let dump = shop.dump().await;
    let restore = shop.post("/restores", json!({ "backups": [dump] })).await;
    let is_fetching = async || host.count_jobs(|job| matches!(job, JobKind::Restore { .. })) == 1;
    until_async("the job", is_fetching).await;
    let line = format!("GET {BACKUPS_PATH}/{}", dump.as_str().unwrap());
    let bearer = format!("Bearer {}", host.token.expose());
    Connection::to(shop.server.console)
        .await
        .request(&line, &[("authorization", bearer.as_str())], b"")
        .await;
    let has_read = |restore: &Value| restore["progress"]["done_bytes"] == STREAM.len();
    shop.operator.poll_until("the progress", &path_of(&restore, ""), has_read).await;

    shop.post(&path_of(&restore, "/cancel"), Value::Null).await;
    let ended = shop.until_ended(&restore).await;
    host.is_gate_open.send_replace(true);
    assert!(
        ended["state"] == "failed" && ended["cancelled"] == true && ended["undoable"] == false,
        "{ended}"
    );
    assert_eq!(shop.volumes("in_use").await, before);
    assert!(shop.volumes("restoring").await.is_empty());
    for action in ["/cancel", "/undo"] {
        assert_eq!(shop.operator.call("POST", &path_of(&restore, action), Value::Null).await.0, 409);
    }
    shop.server.stop().await;
}

#[tokio::test]
async fn a_server_backup_from_the_middle_of_a_dumps_restore_keeps_the_volume_that_the_host_uses() {
    const TABLES: [&str; 2] = ["volume_place", "volume_restore"];
    let shop = Shop::start(&["h1"]).await;
    let host = shop.hosts[0].clone();
    host.is_gate_open.send_replace(false);
    let restore = shop.post("/restores", json!({ "backups": [shop.dump().await] })).await;
    until_async("the new volume", async || shop.volumes("restoring").await.len() == 1).await;
    let copies = TABLES.map(|table| format!("CREATE TABLE old_{table} AS SELECT * FROM {table}"));
    write_store(shop.dir.path(), &copies.join(";")).await;
    host.is_gate_open.send_replace(true);
    assert_eq!(shop.until_ended(&restore).await["state"], "succeeded");
    let in_use = shop.volumes("in_use").await;
    host.disk.lock().unwrap().served = in_use[0].0.as_str().map(str::to_owned);

    let Shop { dir, server, hosts, .. } = shop;
    let password = server.first_start.admin_password.clone();
    server.stop().await;
    let rewind =
        TABLES.map(|table| format!("DELETE FROM {table}; INSERT INTO {table} SELECT * FROM old_{table}"));
    let loss = json!({ "at": server_base::clock::now(), "evidence": "it was restored" });
    let mark = format!(
        "DELETE FROM setting WHERE name = 'history_loss'; INSERT INTO setting (name, value) VALUES ('{}', '1'), ('history_loss', '{loss}')",
        store::RESTORED_AT
    );
    write_store(dir.path(), &format!("{}; {mark}", rewind.join(";"))).await;
    let mut server = TestServer::start(dir.path()).await;
    server.first_start.admin_password = password;
    host.connect(server.console).await;
    let shop = Shop { operator: operator(&server).await, dir, server, hosts };
    let ended = shop.until_ended(&restore).await;
    assert!(ended["error"].to_string().contains("stay on the restored data"), "{ended}");
    assert_eq!(shop.volumes("in_use").await, in_use);
    shop.server.stop().await;
}

#[tokio::test]
async fn a_restore_fails_with_the_reason_of_a_host_that_refuses_its_volume() {
    let shop = Shop::start(&["h1"]).await;
    let before = shop.volumes("in_use").await;
    shop.hosts[0].disk.lock().unwrap().refusal = Some("it has an earlier volume".to_owned());
    let restore = shop.post("/restores", json!({ "backups": [shop.dump().await] })).await;
    let ended = shop.until_ended(&restore).await;
    assert_eq!(ended["error"], "host h1 refuses to create its new volume: it has an earlier volume");
    assert_eq!(shop.volumes("in_use").await, before);
    shop.server.stop().await;
}

#[tokio::test]
async fn replaced_volumes_that_are_gone_share_one_notice_and_one_command() {
    let shop = Shop::start(&["h1"]).await;
    let before = shop.volumes("in_use").await;
    shop.hosts[0].disk.lock().unwrap().vanishing = sorted(before.into_iter().map(|(name, _)| name));
    shop.succeed("/restores", json!({ "all_of": "shop" })).await;
    let has_notice = |status: &Value| status.to_string().contains("2 replaced volumes are gone");
    let status = shop.operator.poll_until("the notice", "/status", has_notice).await.to_string();
    assert_eq!(status.matches("muster volumes rm").count(), 1, "{status}");
    shop.server.stop().await;
}
