//! Plans the return of a project from the trash, and keeps other deployments off the Docker volumes that the trash holds.

use std::collections::BTreeSet;

use host_proto::desired::Domain;
use hosting_model::hosting::RiskKind;
use hosting_model::hosting::{Deployment, ProjectSnapshot, Release, VolumePlacement};
use hosting_store::ProjectWrite;
use hosting_store::trash::{Entry, TrashedProject};
use scheduler::desired::engine_volume_name;
use scheduler::restore::{REPLACED, base_name};
use scheduler::storage::Proposed;
use server_base::clock;
use store::{AuditEntry, Expected, StoreError};

use super::rollback::service_plan;
use super::{Change, DeployError, DeploymentPlan, Services, new_release};
use crate::services::trash;

impl Services {
    /// Plans a deployment of the releases that a project last ran, on the volumes that went into the trash with it.
    pub async fn plan_return(
        &self,
        entry: &Entry,
        project: &TrashedProject,
    ) -> Result<DeploymentPlan, DeployError> {
        let name = &entry.project;
        let mut snapshot = self.store.trashed_project(entry).await?.ok_or(StoreError::Missing("project"))?;
        if self.store.project(name).await?.is_some_and(|it| it.project.id != snapshot.project.id) {
            return Err(DeployError::Refused(vec![format!(
                "another project is named {name}; move it to the trash first: muster projects rm {name} --volumes"
            )]));
        }
        let volumes = returning_volumes(&snapshot, &self.store.trash().await?);
        let lost = project.volumes.iter().filter(|name| volumes.iter().all(|it| it.spec.name != **name));
        let lost = lost.map(|it| {
            RiskKind::EmptyVolume.to(
                &[base_name(it)],
                format!("volume {} is no longer in the trash, and its data does not return", base_name(it)),
            )
        });
        let lost: Vec<_> = lost.collect();
        snapshot.volumes.retain(|it| volumes.iter().all(|other| other.id != it.id));
        snapshot.volumes.extend(volumes.iter().cloned());
        let mut writes =
            ProjectWrite::confirmed(volumes.into_iter().map(ProjectWrite::RestoreVolume).collect());
        if let Some(adoption) = &project.adoption
            && self.store.host(adoption.host_id.as_str()).await?.is_some()
        {
            snapshot.adoption = Some(adoption.clone());
            writes.push(ProjectWrite::Adoption(snapshot.adoption.clone()));
        }
        let ingress = self.ingress.snapshot().await?;
        let mut claims = ingress.rows.domains.claims();
        claims.retain(|it| it.service.project_id != snapshot.project.id);
        let mut warnings = Vec::new();
        let mut is_free = |domain: &Domain| {
            let owner = claims.iter().find(|it| it.domain.key() == domain.key());
            warnings.extend(
                owner.map(|it| format!("domain {domain} does not return, because {} uses it", it.owner())),
            );
            owner.is_none()
        };
        let mut planned = Vec::new();
        for (service_id, release_id) in &project.releases {
            let Some(service) = snapshot.services.iter().find(|it| it.id == *service_id) else { continue };
            let mut releases = self.store.releases(service_id.clone(), u32::MAX).await?;
            releases.retain(|it| it.id == *release_id);
            let last = releases.pop().ok_or(StoreError::Missing("release"))?;
            let mut spec = last.spec.clone();
            spec.domains.retain(&mut is_free);
            let is_copy = spec.domains.len() < last.spec.domains.len();
            let release = match is_copy {
                true => Release {
                    container_hash: last.container_hash,
                    ..new_release(service_id, spec, last.files, clock::now())?
                },
                false => last,
            };
            planned.push(service_plan(&snapshot, service, Some(release), is_copy, (Change::New, Vec::new())));
        }
        let domains = project.domains.iter().filter(|(_, domain)| is_free(domain)).cloned().collect();
        writes.push(ProjectWrite::RestoreProject(domains));
        let mut plan = self.plan_for_services(snapshot, planned).await?;
        plan.writes.extend(writes);
        plan.destructive.extend(lost);
        plan.warnings.extend(warnings);
        Ok(plan
            .with_summary(format!("Restore project {name} from the trash, with its volumes and settings.")))
    }

    /// Carries out [`Self::plan_return`]. The deployment is `None` if the project had no services.
    pub async fn start_return(
        &self,
        plan: &DeploymentPlan,
        author: &str,
        entry: &AuditEntry,
    ) -> Result<Option<Deployment>, DeployError> {
        let deployment = self.start_planned(plan, author, "restore from the trash", entry).await?;
        let project = &plan.project;
        if deployment.is_none() {
            let (id, expected) = (project.id.clone(), Expected::OneOf(vec![project.version]));
            self.store
                .write_steps(id, expected, plan.writes.clone(), vec![entry.clone()], clock::now())
                .await?;
            self.hub.projects_changed([project.name.clone()]);
        }
        self.ingress.invalidate();
        for write in &plan.writes {
            if let ProjectWrite::RestoreVolume(volume) = write {
                self.live.state_changed(&volume.host_id);
            }
        }
        Ok(deployment)
    }

    /// Returns a refusal for each fixed volume name that leads to data in the trash. Docker cannot rename a volume, so
    /// the service would start on that data.
    pub(super) async fn trashed_names(
        &self,
        snapshot: &ProjectSnapshot,
        proposed: &[Proposed<'_>],
    ) -> Result<BTreeSet<String>, StoreError> {
        let releases = || proposed.iter().filter_map(|it| Some((it, it.release?)));
        let live = || snapshot.volumes.iter().filter(|it| !it.pending_deletion);
        let mut refusals = BTreeSet::new();
        if releases().all(|(_, it)| it.spec.shared.volumes.is_empty()) {
            return Ok(refusals);
        }
        for entry in self.store.trash().await? {
            let is_held = |it: &scheduler::trash::TrashedVolume<'_>| {
                it.is_deletable() && live().all(|other| other.id != it.placement.id)
            };
            let Some(trashed) = trash::volume(&entry).filter(is_held) else { continue };
            let (name, host_id, id) = (trashed.engine_name(), &trashed.placement.host_id, &entry.id);
            for (change, release) in releases() {
                let Some(key) = mounted_as(snapshot, change, release, trashed.placement, &name) else {
                    continue;
                };
                let Some(host) = self.store.host(host_id.as_str()).await? else { continue };
                let has_it = |project: &ProjectSnapshot| {
                    let mut local =
                        project.volumes.iter().filter(|it| !it.pending_deletion && it.host_id == *host_id);
                    local.any(|it| engine_volume_name(project, it) == name)
                };
                // A volume that a project still has was only shared with the one that deleted it.
                if !scheduler::place::admits(&release.spec.placement, &host)
                    || self.store.projects_on(host_id.clone()).await?.iter().any(has_it)
                {
                    continue;
                }
                let fix = match entry.is_purging {
                    true => "is being purged; try again once the host has deleted it".to_owned(),
                    false => format!(
                        "is in the trash; bring it back with muster trash restore {id}, delete it with muster trash \
                         purge {id}, or use another name"
                    ),
                };
                refusals.insert(format!("volume {key}: the Docker volume {name} on {} {fix}", host.name));
            }
        }
        Ok(refusals)
    }
}

/// The key under which a release would mount the Docker volume `name`, on the host of `trashed`.
fn mounted_as<'a>(
    snapshot: &ProjectSnapshot,
    change: &Proposed<'_>,
    release: &'a Release,
    trashed: &VolumePlacement,
    name: &str,
) -> Option<&'a str> {
    let starts_there = change.hosts.iter().any(|it| it.host.id == trashed.host_id);
    let found = release.spec.shared.volumes.iter().find(|spec| {
        let copies =
            || snapshot.volumes.iter().filter(|it| !it.pending_deletion && it.spec.name == spec.name);
        match copies().find(|it| it.host_id == trashed.host_id) {
            Some(local) => engine_volume_name(snapshot, local) == name,
            None => {
                spec.engine_name.as_ref().is_some_and(|it| it.1 == name)
                    && (starts_there || copies().next().is_none())
            }
        }
    });
    found.map(|it| it.name.as_str())
}

/// The volumes that went into the trash with a project. `trash` is sorted newest first: of a project that was removed
/// twice, the older copy of a volume stays in the trash.
fn returning_volumes(snapshot: &ProjectSnapshot, trash: &[Entry]) -> Vec<VolumePlacement> {
    let own = trash.iter().filter(|it| it.project_id.as_ref() == Some(&snapshot.project.id));
    let own = own.filter(|it| it.deletion.with_project && trash::is_restorable(it));
    let mut volumes: Vec<VolumePlacement> = Vec::new();
    for volume in own.filter_map(Entry::volume) {
        let mut others = snapshot.volumes.iter().filter(|it| !it.pending_deletion).chain(&volumes);
        let is_taken = others.any(|it| (&it.spec.name, &it.host_id) == (&volume.spec.name, &volume.host_id));
        if !is_taken || volume.spec.name.starts_with(REPLACED) {
            volumes.push(volume.clone());
        }
    }
    volumes
}
