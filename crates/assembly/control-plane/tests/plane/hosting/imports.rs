//! Dumps from other servers: their upload, their refusal, and the restore that loads them.

use std::sync::{Arc, Mutex};

use api_base::ClientError;
use bytes::Bytes;
use host_proto::task::backup::{BACKUPS_PATH, BackupLocation, LAST_HEADER, LOADERS};
use host_proto::task::{JOBS, JobKind, Outcome, TaskResult};
use host_proto::{ToAgent, ToServer};
use hosting_api::Client;
use hosting_api::backup_data::{Import, MAX_IMPORT_PART, NewImport};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use testkit::{HelloOptions, Machine, Operator, SimHost, until_async};

use super::declared_backups::{STREAM, operator};
use super::hosts::{Api, deploy_ok};
use crate::fixture::TestServer;

const SHOP: &str = "
services:
  db: {image: 'postgres:17', volumes: ['data:/var/lib/postgresql/data'], x-muster: {backup: false}}
  web:
    image: 'web:1'
    environment: {DATABASE_URL: 'postgres://app:hunter2@db/store'}
    volumes: ['uploads:/uploads']
    x-muster: {backup: false}
volumes: {data: {}, uploads: {}}
";

fn dump(rows: usize) -> String {
    format!(
        "-- PostgreSQL database dump\n\\connect old\nCREATE TABLE orders (n int);\nALTER TABLE orders OWNER TO heroku;\n\
         COPY orders (n) FROM stdin;\n{}\\.\n-- PostgreSQL database dump complete\n",
        "123456789\n".repeat(rows)
    )
}

/// The command of each loader, and the SQL that it got.
type Loads = Arc<Mutex<Vec<(String, String)>>>;

struct Shop {
    server: TestServer,
    operator: Operator,
    client: Client,
    loads: Loads,
    _dir: tempfile::TempDir,
}

/// A load fails if its SQL has the word `broken`.
async fn serve(mut host: SimHost, url: String, token: String, loads: Loads) {
    let http = reqwest::Client::builder().no_proxy().tls_certs_only([]).build().unwrap();
    while let Ok(frame) = host.next().await {
        let ToAgent::Job(job) = &frame.body else {
            host.handle(frame).await;
            continue;
        };
        let mut outcome = Outcome::default();
        if let JobKind::Backup(backup) = &job.work {
            let request = http.patch(format!("{url}{BACKUPS_PATH}/{}", backup.backup_id)).bearer_auth(&token);
            request.header(LAST_HEADER, "true").body(STREAM).send().await.unwrap();
            outcome.digest = Some(format!("sha256:{}", hex::encode(Sha256::digest(STREAM))));
        }
        if let JobKind::Restore { items } = &job.work
            && let Some(BackupLocation::Loader { command, .. }) = &items[0].into
        {
            let request = http.get(format!("{url}{BACKUPS_PATH}/{}", items[0].backup_id)).bearer_auth(&token);
            let stream = request.send().await.unwrap().bytes().await.unwrap();
            let sql = String::from_utf8(zstd::decode_all(&stream[..]).unwrap()).unwrap();
            if sql.contains("broken") {
                outcome = Outcome::failed("the dump did not load: syntax error");
            }
            loads.lock().unwrap().push((command.expose().to_owned(), sql));
        }
        host.send(ToServer::JobResult(TaskResult { id: job.id.clone(), log_size: 0, outcome })).await;
    }
}

impl Shop {
    /// It runs in real time, because an upload waits on a thread.
    async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let server = TestServer::start(dir.path()).await;
        let api = Api::admin(&server).await;
        let machine = Machine::named("h1");
        let token = api.join(&machine).await.host_token.expose().to_owned();
        let options =
            HelloOptions { features: [JOBS, LOADERS].map(str::to_owned).into(), ..HelloOptions::default() };
        let host = SimHost::connect(server.console, &token, &machine, options).await;
        let loads = Loads::default();
        tokio::spawn(serve(host, server.url(), token, loads.clone()));
        until_async("the host", async || api.host("h1").await.in_sync).await;
        deploy_ok(&api, SHOP).await;
        let operator = operator(&server).await;
        let client = server.hosting_admin().await;
        Self { server, operator, client, loads, _dir: dir }
    }

    async fn begin(&self, volume: &str) -> Result<String, ClientError> {
        let request =
            NewImport { project: "shop".to_owned(), volume: volume.to_owned(), ..NewImport::default() };
        Ok(self.client.start_import(&request).await?.id)
    }

    /// Sends every part twice, as after a lost response.
    async fn upload(&self, file: &[u8]) -> Result<Import, ClientError> {
        let id = self.begin("data").await?;
        for (index, part) in file.chunks(MAX_IMPORT_PART).enumerate() {
            let offset = (index * MAX_IMPORT_PART) as u64;
            for _ in 0..2 {
                self.client.send_import_part(&id, offset, Bytes::copy_from_slice(part)).await?;
            }
        }
        self.client.finish_import(&id, file.len() as u64).await
    }

    /// Returns the restore once it has ended, and its dump is deleted.
    async fn load(&self, import: &Import) -> Value {
        let started = self.operator.call_ok("POST", "/restores", json!({ "backups": [import.id] })).await;
        let path = format!("/restores/{}", started["id"].as_str().unwrap());
        let ended = self
            .operator
            .poll_until("the restore", &path, |restore| restore["finished_at"].is_string())
            .await;
        self.until_deleted(&import.id).await;
        ended
    }

    async fn until_deleted(&self, id: &str) {
        let is_gone = async || self.client.backup(id).await.is_err_and(|error| error.status() == Some(404));
        until_async("the deletion of the dump", is_gone).await;
    }

    async fn volume_in_use(&self) -> String {
        let volumes = self.client.volumes(Some("shop")).await.unwrap().items;
        volumes.into_iter().find(|volume| volume.name == "data" && volume.state == "in_use").unwrap().id
    }
}

#[tokio::test]
async fn a_wrong_cut_off_or_failing_dump_changes_nothing() {
    let shop = Shop::start().await;
    let before = shop.volume_in_use().await;
    let whole = dump(10);
    let other_engine = format!("-- MySQL dump 10.13\n{}", "INSERT INTO t VALUES (1);\n".repeat(200_000));
    for (file, cause) in [
        ("", "is empty"),
        ("id,name\n1,a\n", "not a dump"),
        (&whole[..whole.len() - 45], "cut off"),
        (other_engine.as_str(), "MySQL"),
    ] {
        let error = shop.upload(file.as_bytes()).await.unwrap_err();
        assert!(error.status() == Some(422) && error.to_string().contains(cause), "{cause}: {error}");
    }
    assert_eq!(shop.begin("uploads").await.unwrap_err().status(), Some(422));

    let id = shop.begin("data").await.unwrap();
    let part = Bytes::from(whole.clone());
    let too_large = Bytes::from(vec![b'-'; MAX_IMPORT_PART + 1]);
    assert!(shop.client.send_import_part(&id, 0, too_large).await.is_err());
    assert_eq!(shop.client.send_import_part(&id, 5, part.clone()).await.unwrap_err().status(), Some(409));
    shop.client.send_import_part(&id, 0, part).await.unwrap();
    let size = whole.len() as u64;
    assert_eq!(shop.client.finish_import(&id, size + 1).await.unwrap_err().status(), Some(409));
    shop.client.finish_import(&id, size).await.unwrap();
    shop.client.delete_import(&id).await.unwrap();
    shop.until_deleted(&id).await;
    assert!(shop.loads.lock().unwrap().is_empty());

    let failing = shop.upload(whole.replace("n int", "broken").as_bytes()).await.unwrap();
    let restore = shop.load(&failing).await;
    assert!(restore["error"].as_str().unwrap().contains("syntax error"), "{restore}");
    assert_eq!(shop.volume_in_use().await, before);
    shop.server.stop().await;
}

#[tokio::test]
async fn an_import_is_backed_up_at_once_with_the_files_although_the_empty_database_has_a_backup() {
    let shop = Shop::start().await;
    for volume in ["data", "uploads"] {
        let schedule = json!({ "project": "shop", "volume": volume, "cron": "monthly" });
        shop.operator.call_ok("PUT", "/backup-schedules", schedule).await;
    }
    shop.operator.call_ok("POST", "/project-backups", json!({ "project": "shop" })).await;
    let is_whole = |list: &Value| list["items"][0]["without_backup"] == json!([]);
    shop.operator.poll_until("the first point", "/restore-points", is_whole).await;
    let import = shop.upload(dump(1).as_bytes()).await.unwrap();
    assert_eq!(shop.load(&import).await["state"], "succeeded");
    let has_second = |list: &Value| list["items"][1].is_object();
    shop.operator.poll_until("a point with the import", "/restore-points", has_second).await;
    shop.server.stop().await;
}

mod full {
    use super::*;

    #[tokio::test]
    #[ignore = "runs in make test-full"]
    async fn a_dump_is_loaded_beside_the_database_under_the_name_that_the_app_uses() {
        let shop = Shop::start().await;
        let before = shop.volume_in_use().await;
        let import = shop.upload(dump(150_000).as_bytes()).await.unwrap();
        assert_eq!(json!(import.databases), json!([{ "source": "old", "target": "store" }]));
        assert_eq!(shop.client.backups(None, None).await.unwrap().items, []);
        let plan = shop.operator.call_ok("POST", "/restores/plan", json!({ "backups": [import.id] })).await;
        for risk in ["the dump replaces all databases of db", "muster backups undo shop", "not in the dump"] {
            assert!(plan["destructive"].to_string().contains(risk), "{plan}");
        }
        assert_eq!(shop.volume_in_use().await, before);

        let restore = shop.load(&import).await;
        assert_eq!(
            [&restore["state"], &restore["undoable"]],
            [&json!("succeeded"), &json!(true)],
            "{restore}"
        );
        assert_ne!(shop.volume_in_use().await, before);
        let (command, sql) = shop.loads.lock().unwrap().pop().unwrap();
        assert!(command.contains("target=store") && command.contains("app_account=app"));
        assert!(!command.contains("hunter2"));
        assert_eq!(sql.matches("123456789\n").count(), 150_000);
        assert!(!sql.contains("heroku"));
        shop.server.stop().await;
    }
}
