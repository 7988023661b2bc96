//! Loads the hosts that a draft is placed on, and then what its review needs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use host_proto::id::HostId;
use hosting_model::hosting::ProjectSnapshot;
use hosting_model::service::bind::Archive;
use server_base::blobs::chunks;
use server_base::clock;
use store::StoreError;

use super::listing::Lister;
use crate::domains::conflicts::host_conflicts;
use crate::domains::snapshot::Snapshot;
use crate::services::Services;
use crate::services::deploy::placement::{self, Placed};
use crate::services::deploy::plan::Draft;
use crate::services::deploy::review::data_steps::DataHistory;
use crate::services::deploy::review::deletions::{self, Listing};
use crate::services::deploy::review::domains::{self, IngressInputs};
use crate::services::deploy::review::storage::{self, StorageInputs};
use crate::services::deploy::review::trashed_names::{self, TrashHost};
use crate::services::deploy::review::{
    FilesInputs, PlanKind, ReviewInputs, exposure, replaced_files, review,
};
use crate::services::deploy::{Change, DeploymentPlan, ProjectIntent, ValidatedDeployment, renames};
use crate::services::state::HostCache;
use crate::services::views::{HostViewQuery, has_ports};

impl Services {
    /// Completes a draft. Every plan that can start a container passes through here.
    pub(super) async fn place_and_review(
        &self,
        mut draft: Draft,
        kind: PlanKind<'_>,
    ) -> Result<DeploymentPlan, StoreError> {
        renames::pair(&mut draft);
        let deploying = placement::while_deploying(&draft, clock::now());
        let Draft { plan, snapshot: before, appendix } = draft;
        let project_hosts = HostViewQuery::project_hosts(&deploying, has_ports(&deploying));
        let hosts = self.host_views(&project_hosts).await?;
        let mut placed = placement::place(plan.clone(), &deploying, hosts);
        if !placed.fits_current_hosts {
            let hosts = self.host_views(&project_hosts.all_hosts()).await?;
            placed = placement::place(plan, &deploying, hosts);
        }

        let ingress = self.ingress.snapshot().await?;
        let inputs = ReviewInputs {
            before: &before,
            deploying: &deploying,
            storage: self.storage_inputs(&placed, &deploying).await?,
            ingress: self.ingress_inputs(&placed.plan, &ingress).await?,
            state_bytes: self.state_bytes(placed.growths.hosts_to_check()).await?,
            data: self.data_history(&placed.plan, kind).await?,
            files: match kind {
                PlanKind::Files(request) => self.files_inputs(&placed.plan, &before, request).await?,
                PlanKind::Internal | PlanKind::Action | PlanKind::ImageUpdate => FilesInputs::default(),
            },
        };
        let mut plan = review(placed, appendix, kind, &inputs);
        self.review_kind(&mut plan, &before, kind).await?;
        Ok(plan)
    }

    async fn storage_inputs(
        &self,
        placed: &Placed,
        snapshot: &ProjectSnapshot,
    ) -> Result<StorageInputs, StoreError> {
        let project = &snapshot.project.name;
        let proposed = storage::proposed(&placed.plan, &placed.hosts);
        let mut neighbours = Vec::new();
        for host in storage::neighbour_hosts(project, &proposed, &placed.hosts) {
            neighbours.extend(self.store.projects_on(host).await?);
        }
        let findings = scheduler::storage::review(snapshot, &proposed, &placed.hosts, &neighbours);
        let mut stopped = BTreeMap::new();
        if !findings.refusals.is_empty() {
            for release in storage::stopped_releases(snapshot) {
                stopped.insert(release.service_id.clone(), self.release_history(&release.service_id).await?);
            }
        }
        let scheduled = self.store.volumes_scheduled_by_command(project).await?;
        let backup_targets = self.store.backup_targets().await?;
        let trash = if storage::concerns_trash(&proposed, &findings) {
            self.store.trash().await?
        } else {
            Vec::new()
        };
        let mut trash_hosts = BTreeMap::new();
        for collision in trashed_names::collisions(snapshot, &proposed, &trash) {
            let Some(host) = self.store.host(collision.host_id.as_str()).await? else { continue };
            let projects = self.store.projects_on(host.id.clone()).await?;
            trash_hosts.insert(host.id.clone(), TrashHost { host, projects });
        }
        Ok(StorageInputs { neighbours, findings, stopped, scheduled, backup_targets, trash, trash_hosts })
    }

    async fn ingress_inputs<'a>(
        &self,
        plan: &DeploymentPlan,
        ingress: &'a Snapshot,
    ) -> Result<IngressInputs<'a>, StoreError> {
        let rows = &ingress.rows;
        let claims = rows.domains.claims();
        let all_hosts = if domains::concerns_ingress_hosts(plan, &claims, &rows.settings) {
            self.store.host_profiles().await?
        } else {
            Arc::default()
        };
        let conflicts = if domains::adds_domain(plan, &claims) {
            host_conflicts(&self.store, &self.live, &rows.settings, Some(&plan.project.id)).await?
        } else {
            Vec::new()
        };
        let hosts_without_canaries = self.ingress.hosts_without(ingress, |status| status.canaries.is_some());
        let hosts_without_holds = self.ingress.hosts_without(ingress, |status| status.holds_requests);
        Ok(IngressInputs {
            rows,
            claims,
            now: clock::wall(),
            all_hosts,
            conflicts,
            hosts_without_canaries,
            hosts_without_holds,
        })
    }

    async fn state_bytes(&self, hosts: Vec<HostId>) -> Result<BTreeMap<HostId, usize>, StoreError> {
        let mut sizes = BTreeMap::new();
        for host in hosts {
            let desired = self.load_desired_state(&host, &mut HostCache::default()).await?;
            sizes.insert(host, desired.map_or(0, |(state, _)| state.size()));
        }
        Ok(sizes)
    }

    async fn data_history(
        &self,
        plan: &DeploymentPlan,
        kind: PlanKind<'_>,
    ) -> Result<Option<DataHistory>, StoreError> {
        if matches!(kind, PlanKind::Internal) || plan.project.is_copy() {
            return Ok(None);
        }
        let mut deployed = BTreeSet::new();
        for planned in &plan.planned {
            if planned.change != Change::Unchanged && !planned.is_new_release {
                deployed.extend(self.store.successful_releases(planned.service.id.clone()).await?);
            }
        }
        let scheduled = self.store.scheduled_volumes(&plan.project.name).await?;
        let latest = match self.latest_backups.get() {
            Some(find) => find(&self.store, &plan.project.name).await?,
            None => BTreeMap::new(),
        };
        Ok(Some(DataHistory { deployed, scheduled, latest }))
    }

    async fn files_inputs(
        &self,
        plan: &DeploymentPlan,
        snapshot: &ProjectSnapshot,
        request: &ValidatedDeployment,
    ) -> Result<FilesInputs, StoreError> {
        let mut inputs = FilesInputs::default();
        for upload in deletions::changed_uploads(plan, snapshot) {
            let old = match upload.old {
                Some(old) => old.clone(),
                None if deletions::is_left_by_removed_service(snapshot, upload.path) => {
                    let history = self.project_history(snapshot).await?;
                    let Some(old) = deletions::last_upload(snapshot, &history, upload.path) else { continue };
                    old
                }
                None => continue,
            };
            if old.files == 0 || old.chunks == upload.new.chunks {
                inputs.uploads.insert(upload.path.to_owned(), Listing::default());
                continue;
            }
            // A new upload's blobs are sent only after the plan is accepted, so the request lists its files.
            let new = match request.upload_files.get(upload.path) {
                Some(files) => Some(files.iter().map(PathBuf::from).collect()),
                None => self.archived_files(upload.new).await?,
            };
            let Some(new) = new else { continue };
            let Some(old) = self.archived_files(&old).await? else { continue };
            inputs.uploads.insert(upload.path.to_owned(), Listing { old, new });
        }
        if !exposure::new_names(plan).is_empty() {
            inputs.all_projects = self.store.placed_projects().await?;
        }
        if replaced_files::may_replace(plan, &request.intent)
            && let Some(stored) = self.store.project_source(plan.project.id.clone(), None).await?
        {
            inputs.stored_intent = Some(ProjectIntent::parse(&stored)?);
        }
        Ok(inputs)
    }

    /// The files, links and exclusion markers of an archive; `None` if it cannot be read.
    async fn archived_files(&self, archive: &Archive) -> Result<Option<BTreeSet<PathBuf>>, StoreError> {
        let mut lister = Lister::default();
        for chunk in &archive.chunks {
            let Some(sealed) = self.store.content(chunk.clone()).await? else { return Ok(None) };
            let Ok(bytes) = chunks::open(&self.sealer, chunk, &sealed) else { return Ok(None) };
            if lister.push(&bytes).is_none() {
                return Ok(None);
            }
        }
        Ok(server_base::tasks::blocking(move || lister.finish()).await.ok().flatten())
    }
}
