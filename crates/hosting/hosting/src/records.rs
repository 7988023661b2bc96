//! Gives hosts a sealed record of each of their projects, whenever it is at rest. `catch_up` reads them back after the
//! database has lost changes.

mod catch_up;
mod host_records;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use host_proto::id::{HostId, ProjectId};
pub use host_records::open_record;
use host_records::{HostRecords, NEWEST_HOST};
use hosting_model::hosting::{Phase, ProjectSnapshot, VolumePlacement};
use hosting_model::lineage::Lineage;
use hosting_store::project_records::{Content, OutsideRows, ProjectRecord};
use server_base::clock;
use server_base::http::problem::ApiError;
use sha2::{Digest, Sha256};
use store::StoreError;
use tokio::time::Instant;

use crate::context::Context;

/// How many of a project's hosts keep its record, which grows with their number.
const MAX_COPIES: usize = 8;
/// For changes that reach no host, such as a variable that is not deployed yet.
const IDLE_INTERVAL: Duration = Duration::from_mins(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
const MIN_PAUSE: Duration = Duration::from_millis(100);
/// The pause after a pass is this many times as long as it took to read the projects.
const PAUSE_FACTOR: u32 = 10;

struct Replicator {
    context: Context,
    /// What each connected host keeps, if it keeps records.
    by_host: BTreeMap<HostId, HostRecords>,
    lineages: BTreeMap<ProjectId, Lineage>,
    /// The records read from held hosts, by version; `None` if one does not open.
    fetched: BTreeMap<catch_up::KeptVersion, Option<ProjectRecord>>,
    /// Each project as it was before its record was last read. While it and `outside` stay the same, so does the record.
    /// Sorted by ID.
    read: Vec<Arc<ProjectSnapshot>>,
    outside: OutsideRows,
    /// When to read all records anyway.
    reread_at: Instant,
    /// Whether a host may lack the record of an unchanged project, or have one too many.
    must_compare: bool,
    is_first_pass: bool,
    read_time: Duration,
}

pub(crate) async fn run(context: Context) {
    let mut replicator = Replicator {
        context,
        by_host: BTreeMap::new(),
        lineages: BTreeMap::new(),
        fetched: BTreeMap::new(),
        read: Vec::new(),
        outside: OutsideRows::default(),
        reread_at: Instant::now(),
        must_compare: true,
        is_first_pass: true,
        read_time: Duration::ZERO,
    };
    loop {
        let result = replicator.pass().await;
        if let Err(error) = &result {
            tracing::warn!("cannot update the records that hosts keep: {}", error.detail());
        }
        let pause = std::mem::take(&mut replicator.read_time) * PAUSE_FACTOR;
        tokio::time::sleep(pause.clamp(MIN_PAUSE, IDLE_INTERVAL)).await;
        let wait = if result.is_ok() { replicator.time_until_next_pass() } else { RETRY_INTERVAL };
        let _ = tokio::time::timeout(wait, replicator.context.services.records_due.notified()).await;
    }
}

/// Whether no deployment, move or restore is changing the project. Their progress is not part of a record.
fn is_at_rest(project: &ProjectSnapshot) -> bool {
    // A copy lasts only as long as its rehearsal or restore test.
    if project.project.is_copy() {
        return false;
    }
    let is_deploying = project.deployment.is_some()
        || project.replicas.iter().any(|replica| replica.phase == Phase::Preparing);
    !is_deploying && !project.volumes.iter().any(is_in_transfer)
}

fn is_in_transfer(volume: &VolumePlacement) -> bool {
    volume.spec.name.is_restoring() || volume.state.moving.is_some() || volume.state.isolated
}

/// The hosts that are to keep a project's record.
fn target_hosts(project: &ProjectSnapshot) -> Vec<&HostId> {
    project.hosts().into_iter().take(MAX_COPIES).collect()
}

/// Whether a host is to keep the record with this subject.
fn belongs_on(host: &HostId, subject: &str, projects: &[Arc<ProjectSnapshot>]) -> bool {
    if subject == NEWEST_HOST {
        return true;
    }
    let Ok(id) = subject.parse::<ProjectId>() else { return false };
    find_project(projects, &id).is_some_and(|project| target_hosts(project).contains(&host))
}

fn find_project<'a>(sorted: &'a [Arc<ProjectSnapshot>], id: &ProjectId) -> Option<&'a Arc<ProjectSnapshot>> {
    sorted.get(sorted.binary_search_by(|snapshot| snapshot.project.id.cmp(id)).ok()?)
}

fn digest(content: &Content) -> String {
    hex::encode(Sha256::digest(serde_json::to_vec(content).unwrap_or_default()))
}

impl Replicator {
    fn any_host_is_held(&self) -> bool {
        self.by_host.values().any(|records| records.is_held)
    }

    /// Whether a host has yet to list its records, or to be released.
    fn any_host_is_pending(&self) -> bool {
        self.by_host.values().any(|records| !records.is_listed() || records.is_held)
    }

    fn time_until_next_pass(&self) -> Duration {
        if self.any_host_is_pending() {
            return RETRY_INTERVAL;
        }
        let until_reread = self.reread_at.saturating_duration_since(Instant::now());
        if until_reread.is_zero() { IDLE_INTERVAL } else { until_reread }
    }

    async fn pass(&mut self) -> Result<(), ApiError> {
        if self.is_first_pass {
            // Before any request can change a project, as far as possible.
            self.lineages = self.context.store.lineages().await?;
            self.update_projects().await?;
            self.is_first_pass = false;
        }
        let services = self.context.services.clone();
        let newest_host = self.list_host_records().await?;
        if self.by_host.is_empty() {
            return Ok(());
        }
        self.update_projects().await?;
        let projects = &self.read;
        let must_compare = std::mem::take(&mut self.must_compare);
        join_all(self.by_host.values_mut().map(async |records| {
            if records.needs(NEWEST_HOST, &newest_host) {
                records.write(&services, NEWEST_HOST, &newest_host, "").await;
            }
            if must_compare {
                let host = records.host.clone();
                records.delete(&services, |subject| !belongs_on(&host, subject, projects)).await;
            }
        }))
        .await;
        self.catch_up().await
    }

    /// Returns the ID of the newest host.
    async fn list_host_records(&mut self) -> Result<String, StoreError> {
        let services = &self.context.services;
        // This comes before the query, which then shows every hold that these hosts get.
        let mut connected = services.live.connected();
        connected.retain(|host| {
            services.live.supports(host, host_proto::records::FEATURE) && services.live.is_compared(host)
        });
        let mut known = std::mem::take(&mut self.by_host);
        if connected.is_empty() {
            return Ok(String::new());
        }
        for host in connected {
            let connected_at = services.live.status(&host).connected_at;
            let records = known.remove(&host).filter(|records| records.connected_at == connected_at);
            self.by_host
                .insert(host.clone(), records.unwrap_or_else(|| HostRecords::new(host, connected_at)));
        }
        self.must_compare |= self.any_host_is_pending();
        let hosts = services.store.host_summaries().await?;
        for host in &hosts {
            self.by_host.entry(host.id.clone()).and_modify(|records| records.is_held = host.adopting);
        }
        join_all(
            self.by_host
                .values_mut()
                .filter(|records| !records.is_listed())
                .map(|records| records.list(services)),
        )
        .await;
        Ok(hosts.iter().map(|host| host.id.to_string()).max().unwrap_or_default())
    }

    /// Versions and sends what has changed.
    async fn update_projects(&mut self) -> Result<(), StoreError> {
        let (projects, outside) = self.context.store.record_sources().await?;
        let is_stale = outside != self.outside || self.reread_at <= Instant::now();
        if is_stale || self.any_host_is_held() {
            self.read.clear();
            self.outside = outside;
            self.reread_at = Instant::now() + IDLE_INTERVAL;
        }
        let before = std::mem::take(&mut self.read);
        self.must_compare |= before.len() != projects.len() || before.is_empty();
        for (index, project) in projects.iter().enumerate() {
            let known = match before.get(index) {
                Some(known) if Arc::ptr_eq(known, project) => Some(known),
                _ => find_project(&before, &project.project.id),
            };
            let is_changed = known.is_none_or(|known| !Arc::ptr_eq(known, project));
            if is_changed {
                self.must_compare |= known.is_none_or(|known| target_hosts(known) != target_hosts(project));
            }
            let is_due = is_changed || (self.must_compare && !self.is_kept(project));
            if is_due && is_at_rest(project) {
                self.update_project(&project.project.id).await?;
            }
        }
        self.read = projects;
        Ok(())
    }

    /// Whether no host needs the newest version of a project's record.
    fn is_kept(&self, project: &ProjectSnapshot) -> bool {
        let id = &project.project.id;
        let Some(lineage) = self.lineages.get(id) else { return false };
        let mut by_host = target_hosts(project).into_iter().filter_map(|host| self.by_host.get(host));
        !by_host.any(|records| records.needs(id.as_str(), lineage.newest()))
    }

    async fn update_project(&mut self, id: &ProjectId) -> Result<(), StoreError> {
        let services = self.context.services.clone();
        let started = Instant::now();
        let (project, content) = services.store.record_content(id.clone()).await?;
        let Some(project) = project.filter(is_at_rest) else { return Ok(()) };
        let digest = digest(&content);
        self.read_time += started.elapsed();
        let mut lineage = self.lineages.get(id).cloned().unwrap_or_default();
        if lineage.digest != digest {
            lineage.add(format!("{:x}", server_base::random::number(u64::MAX)), digest, self.is_first_pass);
            services.store.put_lineage(id.clone(), lineage.clone()).await?;
            self.lineages.insert(id.clone(), lineage.clone());
        }
        let now = clock::now();
        let record = ProjectRecord { lineage, content, written_at: (now, clock::to_wall(now)) };
        let hosts = target_hosts(&project);
        let version = record.lineage.newest();
        let outdated: Vec<_> = self
            .by_host
            .values_mut()
            .filter(|records| hosts.contains(&&records.host) && records.needs(id.as_str(), version))
            .collect();
        if !outdated.is_empty() {
            // An empty record still says that the project has changed.
            let sealed = host_records::seal(&services, id, &record).unwrap_or_default();
            join_all(
                outdated.into_iter().map(|records| records.write(&services, id.as_str(), version, &sealed)),
            )
            .await;
        }
        Ok(())
    }
}
