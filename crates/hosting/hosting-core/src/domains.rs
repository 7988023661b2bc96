//! Domains, ingress hosts and certificates. Every ingress host needs the routes of every project, so they are computed
//! once into a [`Snapshot`], which is rebuilt from the store when something that it depends on has changed. A
//! change of backends only replaces its project.

mod answering;
pub mod certificates;
pub mod conflicts;
pub mod dns01;
mod exposure;
mod renewal;
pub mod snapshot;
mod traffic;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host_proto::desired::Acme;
use host_proto::id::{CertificateId, HostId, ProjectId};
use host_proto::message::{CertFailed, CertIssued, IngressStatus};
use hosting_store::Store;
use hosting_store::ingress::{IngressRows, IngressWrite};
use model::WallTime;
use server_base::events::Hub;
use server_base::secrets::Sealer;
use server_base::{clock, error_chain, lock};
use store::{AuditEntry, StoreError};
use tokio::sync::Notify;

use self::certificates::Account;
use self::snapshot::Snapshot;
use crate::guard::Guard;
use crate::live::LiveHosts;

/// Interval for checking deadlines and host reachability.
const TICK_INTERVAL: Duration = Duration::from_secs(2);
/// Debounce interval: changes within it trigger a single rebuild.
const DEBOUNCE_INTERVAL: Duration = Duration::from_millis(20);

/// Ingress writes and their audit entry.
pub type Changes = (Vec<IngressWrite>, Option<AuditEntry>);

#[derive(Debug)]
pub struct Ingress {
    store: Store,
    sealer: Sealer,
    hub: Arc<Hub>,
    live: Arc<LiveHosts>,
    guard: Arc<Guard>,
    /// This lock also serializes read-modify-write updates of ingress state.
    snapshot: tokio::sync::Mutex<Option<Arc<Snapshot>>>,
    /// Set if the snapshot must be rebuilt.
    stale: AtomicBool,
    /// Set if projects or hosts may differ from the snapshot's.
    unchecked: AtomicBool,
    wake: Notify,
    /// The projects in the snapshot. `None` until a rebuild completes, when any change may matter.
    watched: Mutex<Option<BTreeSet<ProjectId>>>,
    /// The latest status of each ingress host.
    reports: Mutex<BTreeMap<HostId, IngressStatus>>,
    traffic: Mutex<traffic::Traffic>,
    /// The CA's suggested renewal time for each certificate.
    suggested_renewals: Mutex<BTreeMap<CertificateId, WallTime>>,
}

impl Ingress {
    pub(crate) fn new(
        store: Store,
        sealer: Sealer,
        hub: Arc<Hub>,
        live: Arc<LiveHosts>,
        guard: Arc<Guard>,
    ) -> Arc<Self> {
        let (snapshot, stale, wake, watched, reports, suggested) = Default::default();
        Arc::new(Self {
            store,
            sealer,
            hub,
            live,
            guard,
            snapshot,
            stale,
            unchecked: AtomicBool::new(false),
            wake,
            watched,
            reports,
            traffic: Mutex::default(),
            suggested_renewals: suggested,
        })
    }

    /// Background task that keeps the snapshot up to date.
    pub async fn run(self: Arc<Self>) {
        let mut calendar = clock::subscribe();
        loop {
            if calendar.borrow_and_update().has_changed() {
                self.invalidate();
            }
            match self.snapshot().await {
                Ok(snapshot) if snapshot.is_outdated(&self.live, clock::now()) => self.invalidate(),
                Ok(_) => {}
                Err(error) => {
                    tracing::error!("cannot update ingress routes: {error}", error = error_chain(&error))
                }
            }
            tokio::select! {
                biased;
                () = self.wake.notified() => tokio::time::sleep(DEBOUNCE_INTERVAL).await,
                () = server_base::tasks::tick(TICK_INTERVAL) => {}
            }
        }
    }

    pub(crate) fn invalidate(&self) {
        self.stale.store(true, SeqCst);
        self.wake.notify_one();
    }

    pub(crate) fn domains_changed(&self) {
        self.unchecked.store(true, SeqCst);
        self.wake.notify_one();
    }

    pub fn project_changed(&self, id: &ProjectId) {
        if lock(&self.watched).as_ref().is_none_or(|it| it.contains(id)) {
            self.domains_changed();
        }
    }

    pub fn hosts_changed(&self) {
        if lock(&self.watched).as_ref().is_none_or(|it| !it.is_empty()) {
            self.domains_changed();
        }
    }

    /// Updates the ingress hosts if they route to a project whose mesh addresses have changed.
    pub(crate) async fn addresses_changed(&self, projects: &BTreeSet<&ProjectId>) {
        let Some(snapshot) = self.snapshot.lock().await.clone() else { return };
        if snapshot.rows.domains.projects.iter().any(|it| projects.contains(&it.project.id)) {
            snapshot.hosts.iter().for_each(|host| self.live.state_changed(&host.id));
        }
    }

    /// Returns the current snapshot, rebuilding it if stale. A rebuild notifies the affected hosts and consoles.
    pub async fn snapshot(&self) -> Result<Arc<Snapshot>, StoreError> {
        let mut cached = self.snapshot.lock().await;
        let fresh = !self.stale.swap(false, SeqCst) && lock(&self.watched).is_some();
        let is_checked = !self.unchecked.swap(false, SeqCst);
        if let Some(snapshot) = cached.as_ref().filter(|_| fresh && is_checked) {
            return Ok(snapshot.clone());
        }
        let watched = lock(&self.watched).take();
        if let Some(old) = cached.clone().filter(|_| fresh)
            && let Some((new, rerouted)) = Box::pin(old.refresh(&self.store, &self.live, &self.guard)).await?
        {
            *cached = Some(new.clone());
            *lock(&self.watched) = watched;
            if !rerouted.is_empty() {
                // A rename moves a domain to another service without a rebuild.
                lock(&self.traffic).track_projects(&new, &rerouted);
                new.hosts.iter().for_each(|host| self.live.state_changed(&host.id));
                self.hub.projects_changed(rerouted);
            }
            return Ok(new);
        }
        let suggested = lock(&self.suggested_renewals).clone();
        let new = Arc::new(
            Box::pin(Snapshot::build(&self.store, &self.sealer, &self.live, &self.guard, &suggested)).await?,
        );
        let projects = || new.rows.domains.projects.iter().map(|it| &it.project);
        *lock(&self.watched) = Some(projects().map(|it| it.id.clone()).collect());
        lock(&self.traffic).track(&new);
        if let Some(old) = cached.as_ref() {
            self.update_replica_hosts(&old.rows, &new.rows);
        }
        if let Some(old) = cached.replace(new.clone()).filter(|old| !old.is_equivalent(&new)) {
            old.hosts.iter().chain(new.hosts.iter()).for_each(|host| self.live.state_changed(&host.id));
            self.hub.projects_changed(projects().map(|it| it.name.clone()));
        }
        Ok(new)
    }

    /// Updates the hosts of replicas, which check and probe the ports of domains even if they run no ingress.
    fn update_replica_hosts(&self, old: &IngressRows, new: &IngressRows) {
        if old.domains.manual == new.domains.manual && old.rules == new.rules {
            return;
        }
        // The ports of a staging without a domain follow production's rules, on any host.
        if old.rules != new.rules {
            return self.live.connected().iter().for_each(|host| self.live.state_changed(host));
        }
        let projects = old.domains.projects.iter().chain(&new.domains.projects);
        let replicas = projects.flat_map(|project| &project.replicas);
        for host in replicas.map(|replica| &replica.host_id).collect::<BTreeSet<_>>() {
            self.live.state_changed(host);
        }
    }

    /// Passes the current state to `decide` and stores the changes that it returns.
    pub async fn update<E: From<StoreError>>(
        &self,
        decide: impl FnOnce(&IngressRows) -> Result<Changes, E>,
    ) -> Result<(), E> {
        let _exclusive = self.snapshot.lock().await;
        let rows = self.store.ingress().await?;
        let (writes, entry) = decide(&rows)?;
        if !writes.is_empty() {
            self.invalidate();
            certificates::raise_failures(&self.store, &rows, &writes).await?;
            self.store.write_ingress(writes, entry).await?;
        }
        Ok(())
    }

    /// The ACME account and its thumbprint, for the server's own certificate. `None` if its key cannot be used.
    pub async fn acme_account(&self) -> Result<Option<(Acme, String)>, StoreError> {
        let snapshot = self.snapshot().await?;
        // A rebuild must not create another key at the same time.
        let _exclusive = self.snapshot.lock().await;
        let account = Account::load(&self.store, &self.sealer).await?;
        Ok(account.and_then(|it| Some((snapshot.with_account(&it, &self.sealer)?, it.thumbprint))))
    }

    /// Handles `cert_issued` and `cert_failed`.
    pub async fn handle_result(
        &self,
        host: &HostId,
        result: Result<CertIssued, CertFailed>,
    ) -> Result<(), StoreError> {
        self.update(|rows| Ok(certificates::complete_order(rows, &self.sealer, host, result))).await
    }

    pub fn handle_status(&self, host: &HostId, mut status: IngressStatus) {
        let traffic = std::mem::take(&mut status.traffic);
        lock(&self.reports).insert(host.clone(), status);
        if !traffic.is_empty() {
            self.handle_traffic(host, &traffic);
        }
    }

    /// The names of the reachable ingress hosts whose agent or netd predates access rules.
    pub fn hosts_without_access_rules(&self, snapshot: &Snapshot) -> Vec<String> {
        self.hosts_without(snapshot, |it| it.access_rules)
    }

    /// The names of the reachable ingress hosts that lack a feature.
    pub(crate) fn hosts_without(
        &self,
        snapshot: &Snapshot,
        feature: fn(&IngressStatus) -> bool,
    ) -> Vec<String> {
        let reports = lock(&self.reports);
        let is_old = |id| snapshot.is_reachable(id) && reports.get(id).is_some_and(|it| !feature(it));
        snapshot.hosts.iter().filter(|it| is_old(&it.id)).map(|it| it.name.clone()).collect()
    }
}
