//! A server that can be killed, with a bucket and a host whose volume `shop/data` is a real directory. It runs in real
//! time, because the restic library has threads of its own.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use host_proto::id::TaskId;
use host_proto::task::repository::{FEATURE, RepositoryAccess, SnapshotSummary};
use host_proto::task::{JobKind, Outcome};
use restic::{Control, Id, Key, Kind, MemoryStorage, Repository, Source, Storage};
use serde_json::{Value, json};
use testkit::{Machine, Operator, until_async};
use tokio::runtime::Runtime;
use tokio::task::spawn_blocking;

use super::bucket::{Bucket, Tripwire};
use super::host::{Agent, Begun, Endpoint};
use crate::fixture::{TestServer, is_on_postgres};
use crate::hosting::declared_backups::operator;
use crate::hosting::hosts::{Api, deploy_ok};

const COMPOSE: &str = "{services: {web: {image: 'web:1', volumes: ['data:/data'], x-muster: {backup: false}}}, volumes: {data: {}}}";
pub(super) const DISK: &str = "server";
pub(super) const BUCKET: &str = "s3";

/// Contents by relative path.
pub(super) type Files = BTreeMap<String, Bytes>;

pub(super) fn files_in(root: &Path) -> Files {
    let mut files = Files::new();
    for entry in fs::read_dir(root).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if entry.path().is_dir() {
            files
                .extend(files_in(&entry.path()).into_iter().map(|(path, it)| (format!("{name}/{path}"), it)));
        } else if let Ok(content) = fs::read(entry.path()) {
            files.insert(name, content.into());
        }
    }
    files
}

pub(super) async fn restore(storage: Arc<dyn Storage>, key: &str, snapshot: &str) -> io::Result<Files> {
    let key = Key::from_hex(key)?;
    let id: Id = snapshot.parse()?;
    let restored = spawn_blocking(move || -> io::Result<Files> {
        let into = tempfile::tempdir()?;
        Repository::open(storage, &key, Control::default())?.snapshot(&id)?.restore(into.path(), &[])?;
        Ok(files_in(into.path()))
    });
    restored.await.unwrap()
}

/// A server on a runtime of its own.
pub(super) struct Process {
    runtime: Option<Runtime>,
    server: Option<TestServer>,
}

impl Process {
    pub(super) async fn start(dir: &Path) -> Self {
        let dir = dir.to_owned();
        let started = spawn_blocking(move || {
            let runtime =
                tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
            let server = runtime.block_on(Box::pin(TestServer::start(&dir)));
            Self { runtime: Some(runtime), server: Some(server) }
        });
        started.await.unwrap()
    }

    pub(super) fn server(&self) -> &TestServer {
        self.server.as_ref().unwrap()
    }

    /// Ends every task where it is.
    async fn kill(&mut self) {
        let runtime = self.runtime.take().unwrap();
        let server = self.server.take().unwrap();
        let store = server.store.clone();
        let killed = spawn_blocking(move || {
            // The next server would have to wait for its lease to expire.
            if is_on_postgres() {
                runtime.block_on(server.stop());
            }
            drop(runtime);
            store.close();
        });
        killed.await.unwrap();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// A backup whose job the host has received.
pub(super) struct Started {
    pub(super) id: String,
    pub(super) task: TaskId,
    pub(super) access: RepositoryAccess,
    pub(super) endpoint: Endpoint,
}

pub(super) struct Site {
    pub(super) agent: Agent,
    pub(super) process: Process,
    pub(super) operator: Operator,
    pub(super) bucket: Bucket,
    pub(super) tripwire: Tripwire,
    target: &'static str,
    password: String,
    token: String,
    begun: Begun,
    /// The key of each backup, and the files that the volume had.
    taken: BTreeMap<String, (String, Files)>,
    dir: tempfile::TempDir,
}

impl Site {
    pub(super) async fn start(target: &'static str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("volume")).unwrap();
        let process = Process::start(&dir.path().join("server")).await;
        let server = process.server();
        let api = Api::admin(server).await;
        let token = api.join(&Machine::named("h1")).await.host_token.expose().to_owned();
        let begun = Begun::default();
        let agent = Agent::connect(server.console, &token, &[FEATURE], begun.clone()).await;
        until_async("the host", async || api.host("h1").await.in_sync).await;
        deploy_ok(&api, COMPOSE).await;
        drop(api);
        let password = server.first_start.admin_password.clone().unwrap();
        let operator = operator(server).await;
        let tripwire = Tripwire::default();
        let bucket = Bucket::start(tripwire.clone()).await;
        let taken = BTreeMap::new();
        let site =
            Self { agent, process, operator, bucket, tripwire, target, password, token, begun, taken, dir };
        assert_eq!(set_bucket(&site.operator, &site.bucket).await.0, 200);
        site
    }

    pub(super) async fn kill(&mut self) {
        self.agent.task.abort();
        self.process.kill().await;
    }

    pub(super) async fn restart(&mut self) {
        self.process = Process::start(&self.dir.path().join("server")).await;
        self.operator = Operator::log_in(self.process.server().console, "admin", &self.password).await;
        self.reconnect(&[FEATURE]).await;
    }

    /// Restarts the host's agent.
    pub(super) async fn reconnect(&mut self, features: &[&str]) {
        self.agent.task.abort();
        self.operator.poll_until("the end of the agent", "/hosts/h1", |host| host["address"].is_null()).await;
        self.agent =
            Agent::connect(self.process.server().console, &self.token, features, self.begun.clone()).await;
        let is_back = |host: &Value| !host["address"].is_null() && host["in_sync"] == true;
        self.operator.poll_until("the host", "/hosts/h1", is_back).await;
    }

    pub(super) fn volume(&self) -> PathBuf {
        self.dir.path().canonicalize().unwrap().join("volume")
    }

    /// Writes a file that does not compress, and that no other name has.
    pub(super) fn write(&self, name: &str, size: usize) {
        let seed = name.bytes().fold(0_u64, |seed, byte| seed.wrapping_mul(257).wrapping_add(byte.into()));
        let mut content = vec![0; size];
        fastrand::Rng::with_seed(seed).fill(&mut content);
        fs::write(self.volume().join(name), content).unwrap();
    }

    pub(super) fn remove(&self, name: &str) {
        fs::remove_file(self.volume().join(name)).unwrap();
    }

    pub(super) fn endpoint(&self, backup: &str) -> Endpoint {
        Endpoint::new(self.process.server().console, &self.token, backup, self.tripwire.clone())
    }

    pub(super) async fn begin(&mut self) -> Started {
        let request = json!({ "project": "shop", "volume": "data", "options": { "target": self.target } });
        let id = self.operator.call_ok("POST", "/backups", request).await["id"].as_str().unwrap().to_owned();
        let job = self.agent.next_job().await;
        let JobKind::Backup(backup) = job.work else { panic!("not a backup: {job:?}") };
        assert_eq!(backup.backup_id, id);
        Started { endpoint: self.endpoint(&id), id, task: job.id, access: *backup.repository.unwrap() }
    }

    /// Writes a backup's snapshot, and returns what the host would report.
    pub(super) async fn send(&mut self, started: &Started) -> io::Result<Outcome> {
        let key = started.access.key.expose();
        self.taken.insert(started.id.clone(), (key.to_owned(), files_in(&self.volume())));
        let key = Key::from_hex(key)?;
        let storage = Arc::new(started.endpoint.clone());
        let source = Source::new(self.volume());
        let parent: Option<Id> = started.access.parent.as_ref().map(|id| id.parse().unwrap());
        let back_up =
            move || Repository::open(storage, &key, Control::default())?.backup(source, parent, "test");
        let summary = spawn_blocking(back_up).await.unwrap()?;
        let snapshot = SnapshotSummary {
            id: summary.id.to_string(),
            files: summary.files,
            directories: summary.directories,
            total_bytes: summary.total_bytes,
            added_bytes: summary.added_bytes,
        };
        Ok(Outcome { snapshot: Some(Box::new(snapshot)), ..Outcome::default() })
    }

    /// Takes a backup, and returns it once it is in this state.
    pub(super) async fn back_up_until(&mut self, state: &str) -> Value {
        let started = self.begin().await;
        let outcome = self.send(&started).await.unwrap();
        self.agent.report(&started.task, outcome);
        self.until_state(&started.id, state).await
    }

    pub(super) async fn back_up(&mut self) -> Value {
        self.back_up_until("succeeded").await
    }

    pub(super) async fn until_state(&self, id: &str, state: &str) -> Value {
        self.operator.poll_until(state, &format!("/backups/{id}"), |backup| backup["state"] == state).await
    }

    pub(super) async fn list(&self) -> Vec<Value> {
        self.operator.call_ok("GET", "/backups", Value::Null).await["items"].as_array().unwrap().clone()
    }

    pub(super) async fn purge(&self, backup: &Value) {
        for collection in ["backups", "trash"] {
            self.operator.call_ok("DELETE", &format!("/{collection}/{}", id_of(backup)), Value::Null).await;
        }
    }

    /// Whether no backup is in progress, and no prune is due.
    pub(super) async fn is_idle(&self) -> bool {
        let has_ended =
            |backup: &Value| matches!(backup["state"].as_str(), Some("succeeded" | "failed" | "missing"));
        if !self.list().await.iter().all(has_ended) {
            return false;
        }
        let stored = self.process.server().store.setting("backup_repositories").await.unwrap();
        let repositories: Vec<Value> = serde_json::from_str(stored.as_deref().unwrap_or("[]")).unwrap();
        repositories.iter().all(|repository| repository["prunes_requested"] == 0)
    }

    pub(super) async fn until_idle(&self) {
        until_async("the end of all backups and prunes", async || self.is_idle().await).await;
    }

    fn directory_of(&self, backup: &Value) -> PathBuf {
        self.dir.path().join("server/volume-backups").join(backup["repository"].as_str().unwrap())
    }

    /// The objects that the target has in a backup's repository.
    pub(super) fn objects(&self, backup: &Value) -> Files {
        if self.target == DISK {
            return files_in(&self.directory_of(backup));
        }
        let prefix = format!("{}/", backup["repository"].as_str().unwrap());
        let content = self.bucket.content.lock().unwrap();
        let own = content
            .objects
            .iter()
            .filter_map(|(key, it)| Some((key.strip_prefix(&prefix)?.to_owned(), it.clone())));
        own.collect()
    }

    /// Changes or removes an object behind the server's back.
    pub(super) fn replace(&self, backup: &Value, path: &str, content: Option<Bytes>) {
        let key = format!("{}/{path}", backup["repository"].as_str().unwrap());
        let file = self.directory_of(backup).join(path);
        match content {
            Some(content) if self.target == DISK => fs::write(file, content).unwrap(),
            None if self.target == DISK => fs::remove_file(file).unwrap(),
            Some(content) => drop(self.bucket.content.lock().unwrap().objects.insert(key, content)),
            None => drop(self.bucket.content.lock().unwrap().objects.remove(&key)),
        }
    }

    /// Restores a backup from nothing but what its target has, and compares it with what the volume had.
    pub(super) async fn assert_restores(&self, backup: &Value) {
        let storage = MemoryStorage::default();
        for (path, content) in self.objects(backup) {
            let kind = Kind::parse(path.split('/').next().unwrap()).unwrap();
            let id: Id = path.rsplit('/').next().unwrap().parse().unwrap_or_default();
            storage.write(kind, &id, content).unwrap();
        }
        let (key, expected) = &self.taken[id_of(backup)];
        let restored = restore(Arc::new(storage), key, backup["snapshot"].as_str().unwrap()).await.unwrap();
        assert!(restored == *expected, "{backup}: {:?} are not {:?}", restored.keys(), expected.keys());
    }
}

pub(super) fn id_of(backup: &Value) -> &str {
    backup["id"].as_str().unwrap()
}

/// Points the target at a bucket. Transfers that have failed are tried again at once.
pub(super) async fn set_bucket(operator: &Operator, bucket: &Bucket) -> (u16, Value) {
    let target = json!({
        "location": "s3://backups", "endpoint": bucket.url, "offsite": false,
        "access_key_id": "id", "secret_access_key": "secret",
    });
    operator.call("PUT", &format!("/backup-targets/{BUCKET}"), target).await
}
