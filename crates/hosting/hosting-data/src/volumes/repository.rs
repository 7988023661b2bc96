//! The restic repositories that hold backups of files. Each has one volume's data set at one target, and one writer: a
//! server that was restored or recovered begins new ones in a bucket.
//!
//! A backup is still a record and a small encrypted file, which name its snapshot. Scans, retention and the trash act
//! on that file, and only its deletion lets the snapshot go.
//!
//! Reading order: [`registry`], [`objects`], [`endpoint`], [`uploads`], [`inventory`], [`storage`], [`snapshots`],
//! [`prune`].

mod emptied;
mod endpoint;
mod inventory;
mod objects;
pub(super) mod prune;
mod registry;
pub(super) mod snapshots;
mod storage;
mod uploads;

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use age::secrecy::ExposeSecret;
use age::x25519::Identity;
pub(super) use endpoint::routes;
use host_proto::Secret;
use host_proto::id::HostId;
use host_proto::task::repository::{FEATURE, RepositoryAccess, SnapshotAccess};
use hosting_api::volumes::SERVER_TARGET;
use hosting_store::backups::Filter;
use inventory::{Depth, Inventory};
use objects::Objects;
use registry::RepositoryRecord;
use restic::{Id, Key, Kind, MemoryStorage, Storage};
use serde::{Deserialize, Serialize};
use server_base::blobs::s3::{Object, describe};
use server_base::http::problem::ApiError;
use server_base::lock;
use sha2::{Digest, Sha512};
use storage::{Purpose, View};
use tokio::sync::{Notify, RwLock};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::backup::key_segment;
use super::records::{BackupRecord, BackupState};
use super::target::{TargetRecord, is_safe_name, remote};
use crate::Context;

/// The directory of a target that holds the repositories. No project has this name in a key.
pub(crate) const ROOT: &str = "muster.restic";
/// How long a new backup waits to hear whether its repository is intact. The check after it has no limit.
const PRECHECK_TIMEOUT: Duration = Duration::from_secs(2);
const SCAN_TIMEOUT: Duration = Duration::from_secs(10);

/// Where the files of a backup are.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SnapshotRecord {
    /// The repository's path below the target.
    pub(crate) repository: String,
    /// The public half of the backup key from which the repository's key is derived.
    recipient: String,
    /// Set before the snapshot is stored, so that none is left without an owner.
    pub(crate) id: Option<String>,
    /// By how much the repository grew.
    pub(crate) added_bytes: u64,
    pub(crate) is_empty: bool,
    /// How many losses the repository had had when the snapshot was last found complete.
    losses_survived: u32,
}

/// The state of one server process.
#[derive(Debug, Default)]
pub(super) struct Repositories {
    gates: Mutex<BTreeMap<String, Arc<Gate>>>,
    /// Each target's client, which keeps its connections, with the settings that it was made from.
    clients: Mutex<BTreeMap<String, Client>>,
    uploads: uploads::Uploads,
    changing_registry: tokio::sync::Mutex<()>,
    prune_due: Notify,
}

struct Client {
    target: TargetRecord,
    is_drill: bool,
    root: Object,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").field("target", &self.target.name).finish_non_exhaustive()
    }
}

/// Keeps a prune apart from every other use of a repository.
#[derive(Debug, Default)]
struct Gate {
    users: Arc<RwLock<()>>,
    /// Ends the prune that is running.
    prune: Mutex<CancellationToken>,
    changing_inventory: tokio::sync::Mutex<()>,
    /// The newest backup's check, until its upload begins.
    accepted: Mutex<Option<snapshots::Checked>>,
}

/// A repository in use. No prune begins until its last clone is dropped.
#[derive(Clone)]
struct Repository {
    record: RepositoryRecord,
    objects: Objects,
    gate: Arc<Gate>,
    _lease: Arc<dyn Any + Send + Sync>,
}

impl Repository {
    /// Interrupts a prune, which can begin again later, and waits for its end.
    async fn enter(context: &Context, record: &RepositoryRecord) -> Result<Self, ApiError> {
        let gate = gate(context, &record.path);
        let at_once = {
            let prune = lock(&gate.prune);
            gate.users.clone().try_read_owned().inspect_err(|_| prune.cancel())
        };
        let lease = match at_once {
            Ok(lease) => lease,
            Err(_) => gate.users.clone().read_owned().await,
        };
        Self::with_lease(context, record, gate, Arc::new(lease)).await
    }

    async fn of(context: &Context, backup: &BackupRecord) -> Result<Self, ApiError> {
        Self::enter(context, &RepositoryRecord::of(backup)?).await
    }

    async fn with_lease(
        context: &Context,
        known: &RepositoryRecord,
        gate: Arc<Gate>,
        lease: Arc<dyn Any + Send + Sync>,
    ) -> Result<Self, ApiError> {
        // A prune may have changed it meanwhile.
        let record = registry::current(context, known).await?;
        let bucket = bucket(context, &record.target).await?;
        let objects = Objects::new(&context.backups.directory, &record, bucket);
        Ok(Self { record, objects, gate, _lease: lease })
    }
}

fn gate(context: &Context, path: &str) -> Arc<Gate> {
    lock(&context.backups.repositories.gates).entry(path.to_owned()).or_default().clone()
}

/// The root of a target, unless that is the server's disk.
async fn bucket(context: &Context, name: &str) -> Result<Option<Object>, ApiError> {
    if name == SERVER_TARGET {
        return remote(context, None, "").map_err(ApiError::conflict);
    }
    let target = context.store.record::<TargetRecord>(name).await?;
    let target = target.ok_or_else(|| ApiError::conflict(format!("backup target {name} not found")))?;
    let is_drill = context.history.is_drill();
    let mut clients = lock(&context.backups.repositories.clients);
    if let Some(client) = clients.get(name)
        && client.target == target
        && client.is_drill == is_drill
    {
        return Ok(Some(client.root.clone()));
    }
    let root = target.object(context, "").map_err(ApiError::conflict)?;
    clients.insert(name.to_owned(), Client { target, is_drill, root: root.clone() });
    Ok(Some(root))
}

/// An error of the bucket or the disk.
fn storage_error(error: io::Error) -> ApiError {
    ApiError::conflict(describe(error))
}

/// A host that knows this key learns neither the backup key nor another repository's.
fn derive_key(identity: &Identity, path: &str) -> Key {
    let secret = identity.to_string();
    Key::from_bytes(Sha512::digest(format!("muster restic key {} {path}", secret.expose_secret())).into())
}

async fn key(context: &Context, record: &RepositoryRecord) -> Result<Key, ApiError> {
    let identities = super::identities(context).await?;
    match identities.iter().find(|identity| identity.to_public().to_string() == record.recipient) {
        Some(identity) => Ok(derive_key(identity, &record.path)),
        None => {
            Err(ApiError::conflict("its repository has another server's key; see muster backups import-key"))
        }
    }
}

/// Chooses or creates the repository for a new backup, and names it in the record. The caller holds the lock on changes.
pub(super) async fn prepare(
    context: &Context,
    backup: &mut BackupRecord,
) -> Result<RepositoryAccess, ApiError> {
    let data_set = backup.data_set.as_ref().map(ToString::to_string).unwrap_or_default();
    let source = format!("{}/{}/{data_set}", backup.project, backup.volume);
    let record = match reusable(context, &backup.target, &source).await? {
        Some(record) => record,
        None => create(context, backup, source).await?,
    };
    let earlier: Vec<BackupRecord> =
        context.store.records(Filter::Project(Some(backup.project.clone()))).await?;
    let parent = record.latest_in(&earlier).and_then(|parent| parent.snapshot.as_ref()?.id.clone());
    let key = Secret::new(key(context, &record).await?.to_hex());
    backup.snapshot = Some(SnapshotRecord {
        repository: record.path,
        recipient: record.recipient,
        ..SnapshotRecord::default()
    });
    Ok(RepositoryAccess { key, parent })
}

async fn reusable(
    context: &Context,
    target: &str,
    source: &str,
) -> Result<Option<RepositoryRecord>, ApiError> {
    let mut all = registry::all(context).await?;
    all.retain(|record| record.target == target && record.source.as_deref() == Some(source));
    let Some(record) = all.pop() else { return Ok(None) };
    if record.is_damaged() || !registry::is_own(context, &record).await? {
        return Ok(None);
    }
    let exists = async {
        let repository = Repository::enter(context, &record).await.ok()?;
        // While a bucket is down, the server's disk has what a backup reads.
        let _ = inventory::audit(context, &repository, Depth::Changed).await;
        repository.objects.read(&Kind::Config.path(&Id::default()), None).await.ok().map(drop)
    };
    if timeout(PRECHECK_TIMEOUT, exists).await == Ok(None) {
        return Ok(None);
    }
    let record = registry::current(context, &record).await?;
    Ok(Some(record).filter(|record| !record.is_damaged()))
}

async fn create(
    context: &Context,
    backup: &BackupRecord,
    source: String,
) -> Result<RepositoryRecord, ApiError> {
    let identity = super::identity(context).await?;
    let id = hex::encode(server_base::random::bytes::<6>().map_err(|error| ApiError::internal(&error))?);
    let record = RepositoryRecord {
        target: backup.target.clone(),
        path: format!("{ROOT}/{}/{}/{id}", key_segment(&backup.project), key_segment(&backup.volume)),
        recipient: identity.to_public().to_string(),
        source: Some(source),
        installation: backup.installation.clone(),
        ..RepositoryRecord::default()
    };
    let objects = Repository::enter(context, &record).await?.objects;
    let key = derive_key(&identity, &record.path);
    let created = server_base::tasks::blocking(move || -> io::Result<()> {
        // In memory first, so that the bucket need not answer.
        let new = Arc::new(MemoryStorage::default());
        restic::Repository::init(new.clone(), &key, identity.to_string().expose_secret())?;
        let mut names: Vec<_> = new.list(Kind::Key)?.into_iter().map(|(id, _)| (Kind::Key, id)).collect();
        names.push((Kind::Config, Id::default()));
        names.iter().try_for_each(|(kind, id)| objects.add_bytes(&kind.path(id), &new.read(*kind, id)?))
    });
    created.await.map_err(|error| ApiError::internal(&error))?.map_err(storage_error)?;
    registry::change(context, &record, |_| {}).await?;
    Ok(record)
}

/// What a host needs to restore a backup. `None` for a tar archive or a dump.
pub(crate) async fn access(
    context: &Context,
    backup: &BackupRecord,
    host: &HostId,
) -> Result<Option<SnapshotAccess>, ApiError> {
    if backup.snapshot.is_none() {
        return Ok(None);
    }
    if context.services.live.has_feature(host, FEATURE) == Some(false) {
        let name = context.store.host(host.as_str()).await?.map(|host| host.name).unwrap_or_default();
        return Err(ApiError::conflict(format!(
            "the agent of host {name} is too old to restore {}; see muster hosts upgrade",
            backup.id
        )));
    }
    let key = Secret::new(key(context, &RepositoryRecord::of(backup)?).await?.to_hex());
    Ok(Some(SnapshotAccess { key, id: snapshot_id(backup)?.to_string() }))
}

fn snapshot_id(backup: &BackupRecord) -> Result<Id, ApiError> {
    let id = backup.snapshot.as_ref().and_then(|snapshot| snapshot.id.as_ref()?.parse().ok());
    id.ok_or_else(|| ApiError::conflict(format!("backup {} has no snapshot", backup.id)))
}

/// A backup's snapshot, to be read on the server.
pub(crate) struct Reader {
    view: Arc<View>,
    key: Key,
    id: Id,
}

impl Reader {
    /// Blocks. No prune begins while the snapshot lives.
    pub(crate) fn snapshot(&self) -> io::Result<restic::Snapshot> {
        restic::Repository::open(self.view.clone(), &self.key, restic::Control::default())?.snapshot(&self.id)
    }
}

pub(crate) async fn open(context: &Context, backup: &BackupRecord) -> Result<Reader, ApiError> {
    let repository = Repository::of(context, backup).await?;
    let listing = inventory::available(&repository, backup.state, None).await.map_err(|error| {
        ApiError::conflict(format!("cannot read the repository at {}: {}", backup.target, describe(error)))
    })?;
    let key = key(context, &repository.record).await?;
    Ok(Reader { view: View::new(repository, listing, Purpose::Read), key, id: snapshot_id(backup)? })
}

/// The finished backups at a target whose repository has lost an object since they were last found complete.
pub(super) async fn in_doubt(
    context: &Context,
    target: &str,
    known: &[BackupRecord],
) -> Result<BTreeSet<String>, ApiError> {
    let mut doubted = BTreeSet::new();
    for record in registry::all(context).await?.iter().filter(|record| record.target == target) {
        // A scan has no reason to interrupt a prune, which ends with an audit of its own.
        if gate(context, &record.path).users.try_read().is_ok() {
            let repository = Repository::enter(context, record).await?;
            let _ = timeout(SCAN_TIMEOUT, inventory::audit(context, &repository, Depth::Changed)).await;
        }
        let record = registry::current(context, record).await?;
        for backup in known.iter().filter(|backup| backup.state == BackupState::Succeeded) {
            let survived = backup.snapshot.as_ref().map_or(0, |snapshot| snapshot.losses_survived);
            if record.holds(backup) && survived < record.losses {
                doubted.insert(backup.id.clone());
            }
        }
    }
    Ok(doubted)
}

/// The first repository of a target of which `root`, a new endpoint, lacks an object.
pub(super) async fn first_incomplete(
    context: &Context,
    target: &str,
    root: &Object,
) -> Result<Option<String>, ApiError> {
    for record in registry::all(context).await?.iter().filter(|record| record.target == target) {
        let repository = Repository::enter(context, record).await?;
        let inventory = Inventory::load(&repository).await.map_err(storage_error)?;
        if !inventory.is_current(&repository) {
            continue;
        }
        let found = root.child(&record.path).list().await.map_err(storage_error)?;
        let found: BTreeMap<String, u64> = found.into_iter().collect();
        if inventory.sizes().iter().any(|(path, size)| found.get(path) != Some(size)) {
            return Ok(Some(record.path.clone()));
        }
    }
    Ok(None)
}

/// Whether a path from a backup's file, which anyone with access to the bucket may have written, is that of a repository.
fn is_valid_path(path: &str) -> bool {
    let segments: Vec<_> = path.split('/').collect();
    segments.len() == 4 && segments[0] == ROOT && segments.into_iter().all(is_safe_name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_repository_has_a_key_of_its_own() {
        let identity = Identity::generate();
        let key = |identity: &Identity, path: &str| derive_key(identity, path).to_hex();
        assert_eq!(key(&identity, "a"), key(&identity, "a"));
        assert_ne!(key(&identity, "a"), key(&identity, "b"));
        assert_ne!(key(&identity, "a"), key(&Identity::generate(), "a"));
    }

    #[test]
    fn a_path_from_a_file_cannot_leave_the_repositories() {
        assert!(is_valid_path("muster.restic/shop/data/0123456789ab"));
        for path in
            ["", "muster.restic/shop/data", "muster.restic/../../x", "/muster.restic/a/b", "shop/a/b/c"]
        {
            assert!(!is_valid_path(path), "{path}");
        }
    }
}
