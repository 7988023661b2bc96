//! Storage planning: adoption from Docker Compose, directories used in place, and volume checks.

use std::collections::BTreeSet;

use compose::Service;
use host_proto::task::backup::DIRECTORIES;
use hosting_api::adoption::Adopt;
use hosting_model::hosting::ProjectSnapshot;
use hosting_model::hosting::{Risk, RiskKind};
use hosting_model::service::{Mount, MountSource, Order, SharedResources};
use hosting_store::ProjectWrite;
use scheduler::HostView;
use scheduler::storage::{
    Proposed, desired_order, review, review_declarations, review_schedules, review_stops,
};
use server_base::clock;
use store::StoreError;

use super::{Change, DeployError, DeploymentPlan, Services};
use crate::services::allocate::{new_volume_placement, random};
use crate::services::views::HostViewQuery;

impl Services {
    /// Adds the volumes and directories of a Compose project to the snapshot. Returns the writes that record them, and
    /// the plan's destructive lines.
    pub(super) async fn adopt(
        &self,
        snapshot: &mut ProjectSnapshot,
        adopt: &Adopt,
        services: &[Service],
    ) -> Result<(Vec<ProjectWrite>, Vec<Risk>), DeployError> {
        let unknown =
            || DeployError::NotFound(format!("host {:?} not found; see muster hosts list", adopt.host));
        let host = self.store.host(adopt.host.as_str()).await?.ok_or_else(unknown)?;
        let host_query =
            HostViewQuery { project: &snapshot.project, hosts: Some([host.id.clone()].into()), ports: false };
        let view = self.host_views(&host_query).await?.pop().ok_or_else(unknown)?;
        let request = scheduler::adoption::Request {
            id: hex::encode(random::<8>()?),
            view: &view,
            compose_project: &adopt.project,
            directory: adopt.directory.as_deref(),
            services: services.iter().map(|it| (it.name.as_str(), &it.spec)).collect(),
        };
        let adopted = scheduler::adoption::plan(snapshot, &request)
            .map_err(|reason| DeployError::Refused(vec![reason]))?;
        let mut writes = vec![ProjectWrite::Adoption(Some(adopted.adoption.clone()))];
        snapshot.adoption = Some(adopted.adoption);
        for spec in adopted.volumes {
            let placement = new_volume_placement(snapshot, host.id.clone(), spec, clock::now())?;
            writes.push(ProjectWrite::PutVolume(placement.clone()));
            snapshot.volumes.push(placement);
        }
        Ok((writes, adopted.destructive))
    }

    /// Adds the deployment's effects on data to the plan.
    pub(super) async fn review_storage(
        &self,
        plan: &mut DeploymentPlan,
        snapshot: &ProjectSnapshot,
        hosts: &[HostView],
    ) -> Result<(), StoreError> {
        let changed = plan.planned.iter().filter(|it| it.change != Change::Unchanged);
        let proposed = changed.map(|it| Proposed {
            service: &it.service,
            release: it.release.as_ref(),
            hosts: hosts.iter().filter(|view| it.starts_on.contains(&view.host.id)).collect(),
        });
        let proposed: Vec<Proposed<'_>> = proposed.collect();
        let stateful =
            proposed.iter().filter(|it| it.release.is_some_and(|it| it.spec.container.has_volume()));
        let mut neighbours = Vec::new();
        let has_compose_project = |view: &&HostView| {
            view.inventory.iter().any(|it| it.project_containers(&snapshot.project.name).next().is_some())
        };
        let relevant =
            stateful.flat_map(|it| it.hosts.iter().copied()).chain(hosts.iter().filter(has_compose_project));
        for host in relevant.map(|view| view.host.id.clone()).collect::<BTreeSet<_>>() {
            neighbours.extend(self.store.projects_on(host).await?);
        }
        let mut findings = review(snapshot, &proposed, hosts, &neighbours);
        if !findings.refusals.is_empty() {
            // Replicas that shared their data until they were stopped may start again.
            findings.refusals =
                review(&self.before_stops(snapshot).await?, &proposed, hosts, &neighbours).refusals;
        }
        let scheduled = self.store.volumes_scheduled_by_command(&snapshot.project.name).await?;
        findings.destructive.extend(review_schedules(snapshot, &proposed, &scheduled));
        review_declarations(
            snapshot,
            &proposed,
            &scheduled,
            &self.store.backup_targets().await?,
            &mut findings,
        );
        findings.warnings.extend(review_stops(snapshot, &proposed, &scheduled, |host| {
            self.live.has_feature(host, DIRECTORIES) == Some(false)
        }));
        let trashed = self.trashed_names(snapshot, &proposed).await?;
        let releases = plan.planned.iter().flat_map(|it| &it.release);
        let forced =
            |it: &&hosting_model::hosting::Release| desired_order(snapshot, it) != it.spec.update.order;
        let forced: Vec<_> = releases.filter(forced).map(|it| it.service_id.clone()).collect();
        for planned in plan.planned.iter_mut().filter(|it| forced.contains(&it.service.id)) {
            planned.stop_first = true;
            findings.warnings.extend((planned.change == Change::Changed).then(|| {
                format!(
                    "{}: updated stop-first, because it is the only writer of its data; set x-muster.share_volumes to let two replicas write",
                    planned.service.name
                )
            }));
        }
        if !findings.new_volumes.is_empty()
            && self
                .store
                .trash()
                .await?
                .iter()
                .any(|it| it.project == snapshot.project.name && it.backup().is_none())
        {
            // The data that it had may be waiting there.
            findings.destructive.append(&mut findings.new_volumes);
        }
        plan.new_volumes = findings.new_volumes;
        plan.destructive.append(&mut findings.destructive);
        plan.warnings.append(&mut findings.warnings);
        plan.refusals.append(&mut findings.refusals);
        plan.refusals.extend(trashed);
        plan.writes.extend(findings.recreated.into_iter().map(ProjectWrite::PutVolume));
        plan.writes.extend(findings.effects.into_iter().map(ProjectWrite::Confirm));
        Ok(())
    }

    /// Returns the project with each stopped service's specification as it was before the stop.
    async fn before_stops(&self, snapshot: &ProjectSnapshot) -> Result<ProjectSnapshot, StoreError> {
        let mut before = snapshot.clone();
        for id in snapshot.services.iter().flat_map(|it| &it.current) {
            let Some(stopped) = before.releases.get_mut(id).filter(|it| it.spec.scale.count() == 0) else {
                continue;
            };
            let replaced = self.store.replaced_releases(stopped.service_id.clone()).await?;
            let releases = self.store.releases(stopped.service_id.clone(), 1000).await?;
            if let Some(ran) =
                releases.into_iter().find(|it| replaced.get(id) == Some(&it.id) && it.spec.scale.count() > 1)
            {
                stopped.spec = ran.spec;
            }
        }
        Ok(before)
    }
}

/// The database files that a plan deletes with the containers that it replaces.
pub(super) fn lost_with_containers(plan: &DeploymentPlan, snapshot: &ProjectSnapshot) -> Vec<Risk> {
    let mut risks = Vec::new();
    for planned in plan.planned.iter().filter(|it| it.change == Change::Changed || it.after() < it.before) {
        let serving = snapshot
            .replicas_of(&planned.service.id)
            .filter(|it| it.phase == hosting_model::hosting::Phase::Serving);
        let paths: BTreeSet<_> =
            serving.flat_map(|it| &it.report).flat_map(|it| &it.layer_databases).collect();
        let name = &planned.service.name;
        risks.extend(paths.into_iter().map(|path| {
   let text = format!("{name}: the database {path} is in no volume, and is deleted with its container; copy it out with muster exec, and mount a volume");
   RiskKind::DeletedData.to(&[name, path], text)
  }));
    }
    risks
}

/// Only the adoption's own files were compared with the Compose containers, so no others may take their place.
pub(super) fn refuse_during_adoption(snapshot: &ProjectSnapshot) -> Result<(), DeployError> {
    let has_succeeded = snapshot.services.iter().any(|it| it.current.is_some());
    if scheduler::adoption::pending(snapshot).is_none() || has_succeeded {
        return Ok(());
    }
    Err(DeployError::Refused(vec![format!(
        "an adoption of {0} is in progress; wait for it or abort it, see muster deployments list --project {0}",
        snapshot.project.name
    )]))
}

/// Turns adopted relative bind mounts into host paths. Adopting the project implies consent to that host access.
pub(super) fn use_in_place(snapshot: &ProjectSnapshot, services: &mut [Service]) {
    let Some(adoption) = &snapshot.adoption else { return };
    for Service { spec, explicit_order, .. } in services {
        let mut in_place = false;
        for mount in &mut spec.container.mounts {
            let Some((subpath, path)) =
                mount.bind_subpath().and_then(|it| Some((it, adoption.host_path(it)?)))
            else {
                continue;
            };
            spec.container.uploads.remove(subpath);
            // An adopted directory that is missing is an error, not a reason to start empty.
            let create = !adoption.paths.contains_key(subpath);
            *mount =
                Mount::new(mount.target.clone(), MountSource::HostPath { path, create }, mount.read_only);
            in_place = true;
        }
        if in_place {
            spec.host_access = true;
            spec.shared =
                SharedResources::of(&spec.container, &snapshot.project.networks, &snapshot.project.volumes);
            if !*explicit_order {
                spec.update.order = Order::StopFirst;
            }
        }
    }
}

/// Describes what a service adopts from Docker Compose, for the plan.
pub(super) fn describe(snapshot: &ProjectSnapshot, service: &Service) -> Vec<String> {
    let Some(adoption) = &snapshot.adoption else { return Vec::new() };
    let line = |mount: &Mount| match &mount.source {
        MountSource::HostPath { path, .. } if adoption.contains(path) => {
            Some(format!("{path}: used in place, not uploaded"))
        }
        MountSource::Volume { volume, .. } if adoption.pending.is_some() => {
            let (_, name) =
                snapshot.volumes.iter().find(|it| it.spec.name == *volume)?.spec.engine_name.as_ref()?;
            Some(format!("volume {volume}: the existing volume {name}"))
        }
        _ => None,
    };
    let anonymous = snapshot.volumes.iter().filter(|_| adoption.pending.is_some()).filter_map(|it| {
        let (number, target) =
            it.spec.name.strip_prefix(&service.name)?.strip_prefix('-')?.split_once(':')?;
        number
            .parse::<u32>()
            .is_ok()
            .then(|| format!("{target}: the existing anonymous volume of replica {number}"))
    });
    service.spec.container.mounts.iter().filter_map(line).chain(anonymous).collect()
}
