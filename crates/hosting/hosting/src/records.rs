//! Gives hosts a sealed record of each of their projects, whenever it is at rest. `catch_up` reads them back after the
//! database has lost changes.

mod catch_up;
mod shelf;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use host_proto::id::{HostId, ProjectId};
use hosting_model::hosting::{Phase, ProjectSnapshot, VolumePlacement};
use hosting_model::lineage::Lineage;
use hosting_store::project_records::{Content, OutsideRows, ProjectRecord};
use scheduler::restore::RESTORING;
use server_base::clock;
use server_base::http::problem::ApiError;
use sha2::{Digest, Sha256};
use shelf::{NEWEST_HOST, Shelf};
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

struct Keeper {
    context: Context,
    /// Those of the connected hosts that keep records.
    shelves: BTreeMap<HostId, Shelf>,
    lineages: BTreeMap<ProjectId, Lineage>,
    /// The records read from held hosts, by version; `None` if one does not open.
    fetched: BTreeMap<(HostId, ProjectId, String), Option<ProjectRecord>>,
    /// Each project as it was before its record was last read. While it and `outside` stay the same, so does the record.
    read: BTreeMap<ProjectId, Arc<ProjectSnapshot>>,
    outside: OutsideRows,
    /// When to read all records anyway.
    reread_at: Instant,
    /// Whether a shelf may lack the record of an unchanged project, or have one too many.
    must_compare: bool,
    is_first_pass: bool,
    read_time: Duration,
}

pub(crate) async fn run(context: Context) {
    let mut keeper = Keeper {
        context,
        shelves: BTreeMap::new(),
        lineages: BTreeMap::new(),
        fetched: BTreeMap::new(),
        read: BTreeMap::new(),
        outside: OutsideRows::default(),
        reread_at: Instant::now(),
        must_compare: true,
        is_first_pass: true,
        read_time: Duration::ZERO,
    };
    loop {
        let result = keeper.pass().await;
        if let Err(error) = &result {
            tracing::warn!("cannot update the records that hosts keep: {}", error.detail());
        }
        tokio::time::sleep(
            (std::mem::take(&mut keeper.read_time) * PAUSE_FACTOR).clamp(MIN_PAUSE, IDLE_INTERVAL),
        )
        .await;
        let is_done = result.is_ok() && keeper.shelves.values().all(|it| it.is_listed() && !it.is_held);
        let until_reread = keeper.reread_at.checked_duration_since(Instant::now()).filter(|it| !it.is_zero());
        let wait = if is_done { until_reread.unwrap_or(IDLE_INTERVAL) } else { RETRY_INTERVAL };
        let _ = tokio::time::timeout(wait, keeper.context.services.records_due.notified()).await;
    }
}

/// Whether no deployment, move or restore is changing the project. Their progress is not part of a record.
fn is_at_rest(project: &ProjectSnapshot) -> bool {
    let is_staged = |it: &VolumePlacement| {
        it.spec.name.starts_with(RESTORING) || it.spec.moving.is_some() || it.spec.isolated
    };
    project.deployment.is_none()
        && !project.project.is_copy()
        && project.replicas.iter().all(|it| it.phase != Phase::Preparing)
        && !project.volumes.iter().any(is_staged)
}

/// The hosts that are to keep a project's record.
fn keepers(project: &ProjectSnapshot) -> Vec<&HostId> {
    project.hosts().into_iter().take(MAX_COPIES).collect()
}

fn digest(content: &Content) -> String {
    hex::encode(Sha256::digest(serde_json::to_vec(content).unwrap_or_default()))
}

impl Keeper {
    async fn pass(&mut self) -> Result<(), ApiError> {
        if self.is_first_pass {
            // Before any request can change a project, as far as possible.
            self.lineages = self.context.store.lineages().await?;
            self.update_projects().await?;
            self.is_first_pass = false;
        }
        let services = self.context.services.clone();
        let newest_host = self.list_shelves().await?;
        if self.shelves.is_empty() {
            return Ok(());
        }
        self.update_projects().await?;
        let (read, must_compare) = (&self.read, std::mem::take(&mut self.must_compare));
        join_all(self.shelves.values_mut().map(async |shelf| {
            if shelf.needs(NEWEST_HOST, &newest_host) {
                shelf.write(&services, NEWEST_HOST, &newest_host, "").await;
            }
            if !must_compare {
                return;
            }
            let host = shelf.host.clone();
            let project = |subject: &str| read.get(&subject.parse::<ProjectId>().ok()?);
            shelf
                .delete(&services, |it| {
                    it != NEWEST_HOST && !project(it).is_some_and(|it| keepers(it).contains(&&host))
                })
                .await;
        }))
        .await;
        self.catch_up().await
    }

    /// Returns the ID of the newest host.
    async fn list_shelves(&mut self) -> Result<String, StoreError> {
        let services = &self.context.services;
        // This comes before the query, which then shows every hold that these hosts get.
        let mut connected = services.live.connected();
        connected.retain(|it| {
            services.live.supports(it, host_proto::records::FEATURE) && services.live.is_compared(it)
        });
        let mut known = std::mem::take(&mut self.shelves);
        if connected.is_empty() {
            return Ok(String::new());
        }
        for host in connected {
            let connected_at = services.live.status(&host).connected_at;
            let shelf = known.remove(&host).filter(|it| it.connected_at == connected_at);
            self.shelves.insert(host.clone(), shelf.unwrap_or_else(|| Shelf::new(host, connected_at)));
        }
        self.must_compare |= self.shelves.values().any(|it| !it.is_listed() || it.is_held);
        let hosts = services.store.host_summaries().await?;
        for host in &hosts {
            self.shelves.entry(host.id.clone()).and_modify(|it| it.is_held = host.adopting);
        }
        join_all(self.shelves.values_mut().filter(|it| !it.is_listed()).map(|it| it.list(services))).await;
        Ok(hosts.iter().map(|it| it.id.to_string()).max().unwrap_or_default())
    }

    /// Versions and sends what has changed.
    async fn update_projects(&mut self) -> Result<(), StoreError> {
        let (projects, outside) = self.context.store.record_sources().await?;
        if outside != self.outside
            || self.reread_at <= Instant::now()
            || self.shelves.values().any(|it| it.is_held)
        {
            self.read.clear();
            (self.outside, self.reread_at) = (outside, Instant::now() + IDLE_INTERVAL);
        }
        let before = std::mem::take(&mut self.read);
        self.must_compare |= before.len() != projects.len() || before.is_empty();
        for project in &projects {
            let known = before.get(&project.project.id);
            let is_due = if known.is_some_and(|it| Arc::ptr_eq(it, project)) {
                self.must_compare && !self.is_kept(project)
            } else {
                self.must_compare |= known.is_none_or(|it| keepers(it) != keepers(project));
                true
            };
            if is_due && is_at_rest(project) {
                self.update_project(&project.project.id).await?;
            }
        }
        self.read = projects.into_iter().map(|it| (it.project.id.clone(), it)).collect();
        Ok(())
    }

    /// Whether no host needs the newest version of a project's record.
    fn is_kept(&self, project: &ProjectSnapshot) -> bool {
        let id = &project.project.id;
        let mut shelves = keepers(project).into_iter().filter_map(|it| self.shelves.get(it));
        self.lineages
            .get(id)
            .is_some_and(|lineage| !shelves.any(|it| it.needs(id.as_str(), lineage.newest())))
    }

    async fn update_project(&mut self, id: &ProjectId) -> Result<(), StoreError> {
        let (services, started) = (self.context.services.clone(), Instant::now());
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
        let (hosts, version) = (keepers(&project), record.lineage.newest());
        let outdated: Vec<_> = self
            .shelves
            .values_mut()
            .filter(|it| hosts.contains(&&it.host) && it.needs(id.as_str(), version))
            .collect();
        if !outdated.is_empty() {
            // An empty record still says that the project has changed.
            let sealed = shelf::seal(&services, id, &record).unwrap_or_default();
            join_all(outdated.into_iter().map(|it| it.write(&services, id.as_str(), version, &sealed))).await;
        }
        Ok(())
    }
}
