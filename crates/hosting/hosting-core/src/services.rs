//! Workloads on hosts: projects, services, releases and deployments. A single controller reconciles each project when
//! it changes: it lets `scheduler` decide, persists the result and notifies the hosts.
//!
//! Reading order: this file, `controller` (the loop), `views` (scheduler inputs), `allocate` (IDs and addresses),
//! `state` (a host's desired state), `deploy` (starting a deployment), `files` (secrets and configs).

pub mod allocate;
pub mod controller;
pub mod deploy;
pub mod files;
mod holds;
pub mod image_updates;
mod job_runs;
pub mod kinds;
pub mod logs;
mod masking;
pub mod rehearsal;
mod reindex;
mod reports;
mod schemas;
pub mod secret_values;
pub mod state;
pub mod tasks;
mod topology;
pub mod trash;
pub mod views;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use futures_util::future::BoxFuture;
use host_proto::id::{HostId, ProjectId, ServiceId};
use hosting_model::hosting::{DeploymentState, Host, Subnet};
use hosting_store::Store;
use scheduler::data_steps::EarlierBackup;
use server_base::events::Hub;
use server_base::secrets::Sealer;
use server_base::{clock, lock};
use store::{RESTORED_AT, StoreError};
use tokio::sync::mpsc;

use crate::domains::Ingress;
use crate::guard::Guard;
use crate::live::LiveHosts;

/// Key of the setting that stores the host epoch and the restore that it was created for.
const EPOCH_SETTING: &str = "host_epoch";
/// Default range for container addresses.
pub const DEFAULT_NETWORK_RANGE: &str = "10.208.0.0/12";
/// Default range for hosts' mesh addresses.
pub const DEFAULT_MESH_RANGE: &str = "10.98.0.0/16";

/// Shared state of the project controller.
#[derive(Debug)]
pub struct Services {
    /// Notified when the records that hosts keep may be outdated.
    pub records_due: tokio::sync::Notify,
    /// Notified when a request has changed any project's variables.
    pub variable_changes: tokio::sync::watch::Sender<()>,
    pub store: Store,
    pub sealer: Sealer,
    pub hub: Arc<Hub>,
    pub live: Arc<LiveHosts>,
    pub ingress: Arc<Ingress>,
    pub guard: Arc<Guard>,
    pub networks: Subnet,
    pub mesh: Subnet,
    pub topology: topology::TopologyCache,
    pub tasks: tasks::Dispatcher,
    /// Set by the data features, which own the backups.
    pub latest_backups: std::sync::OnceLock<LatestBackups>,
    /// The default epoch, for hosts that have none of their own (R31).
    epoch: String,
    /// What each service is waiting for, as of the last reconcile.
    pending_reasons: Mutex<BTreeMap<ServiceId, String>>,
    /// Projects with a replica that could not be placed in the last reconcile.
    unplaced: Mutex<Unplaced>,
    /// Deployment outcomes since the server started.
    pub outcomes: DeploymentOutcomes,
    dirty: mpsc::UnboundedSender<ProjectId>,
    /// Locked by the controller while it runs.
    queue: tokio::sync::Mutex<ReconcileQueue>,
}

/// Finds the latest backup of each volume of a project.
pub type LatestBackups =
    for<'a> fn(&'a Store, &'a str) -> BoxFuture<'a, Result<BTreeMap<String, EarlierBackup>, StoreError>>;

/// Address ranges to allocate from.
#[derive(Debug, Clone, Copy)]
pub struct Ranges {
    /// Container addresses.
    pub networks: Subnet,
    /// Mesh addresses of hosts.
    pub mesh: Subnet,
}

/// Projects with a replica that could not be placed.
#[derive(Debug, Default)]
struct Unplaced {
    projects: BTreeSet<ProjectId>,
    /// Number of host changes so far.
    host_changes: u64,
}

/// Counts of finished deployments, by outcome.
#[derive(Debug, Default)]
pub struct DeploymentOutcomes {
    pub done: AtomicU64,
    pub rolled_back: AtomicU64,
}

impl DeploymentOutcomes {
    /// Counts a deployment that has entered `state`, if that state is final.
    pub(crate) fn record(&self, state: DeploymentState) {
        let counter = match state {
            DeploymentState::Done => &self.done,
            DeploymentState::RolledBack => &self.rolled_back,
            // A superseded deployment did not finish, and a failed one is neither done nor rolled back.
            DeploymentState::Running
            | DeploymentState::RollingBack
            | DeploymentState::Superseded
            | DeploymentState::Failed => return,
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }
}

/// Queue of projects to reconcile.
pub(crate) type ReconcileQueue = mpsc::UnboundedReceiver<ProjectId>;

impl Services {
    /// Loads the state from the store. Nothing is reconciled until `controller::run` starts.
    pub async fn load(
        store: Store,
        sealer: Sealer,
        hub: Arc<Hub>,
        live: Arc<LiveHosts>,
        ranges: Ranges,
    ) -> Result<Arc<Self>, StoreError> {
        store.seal_projects(sealer.clone()).await?;
        let epoch = load_or_create_epoch(&store).await?;
        let guard = Guard::load(store.clone(), live.clone()).await?;
        let (dirty, queue) = mpsc::unbounded_channel();
        let services = Arc::new(Self {
            ingress: Ingress::new(store.clone(), sealer.clone(), hub.clone(), live.clone(), guard.clone()),
            guard,
            store,
            sealer,
            hub,
            live,
            networks: ranges.networks,
            mesh: ranges.mesh,
            topology: topology::TopologyCache::default(),
            latest_backups: std::sync::OnceLock::new(),
            tasks: tasks::Dispatcher::default(),
            epoch,
            pending_reasons: Mutex::default(),
            unplaced: Mutex::default(),
            outcomes: DeploymentOutcomes::default(),
            records_due: tokio::sync::Notify::new(),
            variable_changes: tokio::sync::watch::Sender::default(),
            dirty,
            queue: tokio::sync::Mutex::new(queue),
        });
        services.refresh_topology(None).await?;
        Ok(services)
    }

    /// The epoch of the hosts that have none of their own.
    pub fn epoch(&self) -> &str {
        &self.epoch
    }

    /// Returns a host's current epoch (R31).
    pub fn epoch_of<'a>(&'a self, host: &'a Host) -> &'a str {
        host.epoch.as_deref().unwrap_or(&self.epoch)
    }

    /// Starts a new epoch for a host that is ahead of this database. Its generations restart, and it removes nothing
    /// until an operator allows it (R26, R31). Generations are per host, so after a restore each affected host is
    /// detected separately.
    pub async fn begin_epoch(&self, id: &HostId) -> Result<(), StoreError> {
        self.store.hold_hosts(Some(id.clone()), clock::now()).await?;
        self.store.set_host_adopting(id.clone(), new_epoch()).await?;
        self.guard.host_is_ahead(id).await?;
        tracing::warn!(
            host = %id,
            "host {id} has newer state than this database; it keeps its containers until an operator \
             allows removals"
        );
        Ok(())
    }

    /// Queues a project for reconciliation.
    pub fn enqueue_reconcile(&self, project: ProjectId) {
        self.ingress.project_changed(&project);
        // The controller only stops on shutdown.
        let _ = self.dirty.send(project);
    }

    /// Called when hosts have changed: queues every project that has unplaced replicas.
    pub fn retry_unplaced(&self) {
        self.ingress.hosts_changed();
        let mut unplaced = lock(&self.unplaced);
        unplaced.host_changes += 1;
        std::mem::take(&mut unplaced.projects)
            .into_iter()
            .for_each(|project| self.enqueue_reconcile(project));
    }

    /// Returns the number of host changes so far.
    fn host_changes(&self) -> u64 {
        lock(&self.unplaced).host_changes
    }

    /// Records whether a project has unplaced replicas, as evaluated after `changes` host changes.
    fn set_unplaced(&self, project: &ProjectId, is_unplaced: bool, changes: u64) {
        let mut current = lock(&self.unplaced);
        current.projects.remove(project);
        match is_unplaced {
            false => {}
            true if current.host_changes == changes => drop(current.projects.insert(project.clone())),
            // A host changed in the meantime, and may fit the replica.
            true => self.enqueue_reconcile(project.clone()),
        }
    }

    /// Describes what a service is waiting for.
    pub fn waits_for(&self, service: &ServiceId) -> Option<String> {
        lock(&self.pending_reasons).get(service).cloned()
    }

    fn set_pending_reasons(&self, services: &[ServiceId], pending_reasons: BTreeMap<ServiceId, String>) {
        let mut current = lock(&self.pending_reasons);
        services.iter().for_each(|id| drop(current.remove(id)));
        current.extend(pending_reasons);
    }
}

/// Reads the epoch, or creates one on the first start and on the first start after a restore (STATE-13).
async fn load_or_create_epoch(store: &Store) -> Result<String, StoreError> {
    let restored = store.setting(RESTORED_AT).await?.unwrap_or_default();
    let current = store.setting(EPOCH_SETTING).await?;
    if let Some((epoch, epoch_restore)) = current.as_deref().and_then(|text| text.split_once(' ')) {
        if epoch_restore == restored {
            return Ok(epoch.to_owned());
        }
        store.hold_hosts(None, clock::now()).await?;
        store.set_all_hosts_adopting().await?;
    }
    // If servers start concurrently, the first one's epoch wins.
    store.swap_setting(EPOCH_SETTING, current, format!("{} {restored}", new_epoch()), None).await?;
    let stored = store.setting(EPOCH_SETTING).await?.unwrap_or_default();
    Ok(stored.split(' ').next().unwrap_or_default().to_owned())
}

fn new_epoch() -> String {
    let random: [u8; 16] = server_base::random::bytes().unwrap_or_default();
    hex::encode(random)
}
