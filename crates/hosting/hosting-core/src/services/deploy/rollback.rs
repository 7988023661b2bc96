//! Deployments that need no Compose files: rollback, abort, scaling and removal.

use std::collections::BTreeMap;

use host_proto::id::ReleaseId;
use hosting_model::hosting::{
    Deployment, DeploymentState, Phase, ProjectSnapshot, Release, Replica, Service,
};
use hosting_model::service::{MAX_REPLICAS, NetworkSpec, Scale};
use scheduler::storage::rollback_conflict;
use server_base::clock;
use store::{AuditEntry, StoreError};

use super::overrides::Decision;
use super::planner::compare_releases;
use super::{Change, DeployError, DeploymentPlan, ServicePlan, Services, new_release};

impl Services {
    /// Plans a rollback. The default target is the last successful release with replicas that differs from the current one.
    pub async fn plan_rollback(
        &self,
        project: &str,
        service: &str,
        to: Option<u32>,
    ) -> Result<DeploymentPlan, DeployError> {
        let (snapshot, service) = self.find(project, service).await?;
        let current = service.current.as_ref().and_then(|id| snapshot.releases.get(id));
        let releases = self.store.releases(service.id.clone(), 1000).await?;
        let successful = self.store.successful_releases(service.id.clone()).await?;
        // A release without replicas never served traffic.
        let served = |it: &Release| successful.contains(&it.id) && it.spec.scale.count() > 0;
        let target = match (to, current) {
            (Some(number), _) => releases.iter().find(|it| it.number == number),
            (None, None) => releases.iter().find(|it| served(it)),
            (None, Some(current)) => {
                let replaced = self.store.replaced_releases(service.id.clone()).await?;
                let before = original_number(current, &releases, &replaced);
                releases.iter().find(|it| it.number < before && served(it) && !is_copy_of(current, it))
            }
        };
        let target = target.ok_or_else(|| {
            let name = &service.name;
            DeployError::NotFound(match to {
                Some(number) => format!(
                    "{project}/{name} has no release {number}; see muster services releases {project}/{name}"
                ),
                None => format!(
                    "{project}/{name} has no earlier successful release that differs; deploy different files, or \
                     pass --to with one from muster services releases {project}/{name}"
                ),
            })
        })?;
        // Equal hashes would keep the running containers although the tag has moved since.
        let retagged = current
            .filter(|it| it.spec.container.image == target.spec.container.image && !has_pins_of(it, target));
        let note = retagged.map(|_| {
            format!("image {} as it was in release {}", target.spec.container.image.short(), target.number)
        });
        let is_copy = retagged.is_some_and(|it| it.container_hash == target.container_hash);
        let skipped = target.number..current.map_or(u32::MAX, |it| it.number);
        let unserved =
            releases.iter().filter(|it| (skipped.contains(&it.number) || it.id == target.id) && !served(it));
        let summary = rollback_summary(&format!("{project}/{}", service.name), current, target, unserved);
        let mut target = target.clone();
        if is_copy {
            let copy = new_release(&service.id, target.spec, target.files, clock::now())?;
            target = Release { number: target.number, ..copy };
            target.container_hash = format!("{}-{}", target.container_hash, target.id);
        }
        let (change, mut changes) =
            current.map_or((Change::New, Vec::new()), |it| compare_releases(it, &target, false));
        changes.extend(note);
        let conflict = network_conflict(&snapshot, &service, &target)
            .or_else(|| rollback_conflict(&snapshot, &service, &target));
        let planned = service_plan(&snapshot, &service, Some(target), is_copy, (change, changes));
        let mut plan = self.plan_for_services(snapshot, vec![planned]).await?;
        plan.refusals.extend(conflict);
        plan.decision = Some(Decision::RollBack);
        Ok(plan.with_summary(summary))
    }

    /// Plans the return of a running deployment's services to the releases that they had before it.
    pub async fn plan_abort(&self, snapshot: ProjectSnapshot) -> Result<DeploymentPlan, DeployError> {
        // An abort is never refused.
        Ok(DeploymentPlan { refusals: Vec::new(), ..self.plan_revert(snapshot).await? })
    }

    /// Plans the return of the services in the snapshot's deployment to their previous releases.
    pub(crate) async fn plan_revert(
        &self,
        mut snapshot: ProjectSnapshot,
    ) -> Result<DeploymentPlan, StoreError> {
        let mut planned = Vec::new();
        let items = scheduler::data_steps::revertible_items(&snapshot);
        snapshot.deployment = None;
        for item in items {
            let has_started = |id: &ReleaseId| {
                snapshot.replicas.iter().any(|it| it.release_id == *id && it.phase != Phase::Preparing)
            };
            // Only a release that has started can have data to leave behind.
            let running = item.to.and_then(|to| Some(to).filter(has_started).or_else(|| item.from.clone()));
            let Some(service) = snapshot.services.iter_mut().find(|it| it.id == item.service_id) else {
                continue;
            };
            service.current = running;
            let service = service.clone();
            let [current, previous] =
                [&service.current, &item.from].map(|id| snapshot.releases.get(id.as_ref()?));
            let change = match (current, previous) {
                (_, None) => (Change::Removed, Vec::new()),
                (None, Some(_)) => (Change::New, Vec::new()),
                (Some(current), Some(previous)) => compare_releases(current, previous, false),
            };
            planned.push(service_plan(&snapshot, &service, previous.cloned(), false, change));
        }
        self.place_plan(DeploymentPlan::new(snapshot.project.clone(), planned), &snapshot).await
    }

    /// Plans a change of the replica count.
    pub async fn plan_scale(
        &self,
        project: &str,
        service: &str,
        count: u32,
    ) -> Result<DeploymentPlan, DeployError> {
        let (snapshot, service, current) = self.find_with_current_release(project, service).await?;
        if count > MAX_REPLICAS {
            return Err(DeployError::Input(format!("a service can have at most {MAX_REPLICAS} replicas")));
        }
        if current.spec.scale == Scale::Singleton && count > 1 {
            return Err(DeployError::Input(format!(
                "{} is a singleton and cannot have more than one replica",
                service.name
            )));
        }
        if count > 1 && current.spec.container.networks.iter().any(|it| it.ipv4_address.is_some()) {
            return Err(DeployError::Input(format!(
                "{} has a fixed ipv4_address, which only one replica can use",
                service.name
            )));
        }
        let scale = match current.spec.scale {
            Scale::Global => {
                return Err(DeployError::Input(format!(
                    "{} runs once on every host; change deploy.mode to scale it",
                    service.name
                )));
            }
            Scale::Singleton if count == 1 => Scale::Singleton,
            Scale::Singleton | Scale::Replicas { .. } => Scale::Replicas { count },
        };
        self.plan_rescale(snapshot, &service, &current, scale).await
    }

    /// Plans the removal of a service, or of all services of a project.
    pub async fn plan_removal(
        &self,
        project: &str,
        service: Option<&str>,
    ) -> Result<DeploymentPlan, DeployError> {
        let found = self.store.project(project).await?;
        let snapshot =
            found.ok_or_else(|| DeployError::NotFound(format!("there is no project {project}")))?;
        if let Some(name) = service {
            snapshot.service(name).ok_or_else(|| no_service(project, name))?;
        }
        let removed = snapshot.services.iter().filter(|it| service.is_none_or(|name| name == it.name));
        // Replicas that only await removal on an offline host do not need another deployment.
        let removed = removed.filter(|it| {
            let in_progress =
                snapshot.deployment.iter().flat_map(|it| &it.items).any(|item| item.service_id == it.id);
            in_progress || it.current.is_some() || snapshot.replicas_of(&it.id).any(Replica::is_active)
        });
        let planned: Vec<_> = removed
            .map(|it| service_plan(&snapshot, it, None, false, (Change::Removed, Vec::new())))
            .collect();
        if service.is_some() {
            let plan = self.plan_for_services(snapshot, planned).await?;
            return Ok(DeploymentPlan { decision: Some(Decision::Remove), ..plan });
        }
        // Supersede any running deployment: a project can be removed even if that deployment is stuck.
        Ok(DeploymentPlan::new(snapshot.project, planned))
    }

    /// Starts a planned deployment. Returns `None` if there is nothing to do.
    pub async fn start_planned(
        &self,
        plan: &DeploymentPlan,
        author: &str,
        message: &str,
        entry: &AuditEntry,
    ) -> Result<Option<Deployment>, DeployError> {
        if !plan.refusals.is_empty() {
            return Err(DeployError::Refused(plan.refusals.clone()));
        }
        if plan.is_noop() {
            return Ok(None);
        }
        let source = self.record_decision(plan).await?;
        self.start_deployment(plan, source, author, message, entry).await.map(Some)
    }

    pub async fn find(
        &self,
        project: &str,
        service: &str,
    ) -> Result<(ProjectSnapshot, Service), DeployError> {
        let snapshot = self.store.project(project).await?.ok_or_else(|| no_service(project, service))?;
        let found = snapshot.service(service).cloned().ok_or_else(|| no_service(project, service))?;
        Ok((snapshot, found))
    }

    pub(super) async fn plan_for_services(
        &self,
        snapshot: ProjectSnapshot,
        planned: Vec<ServicePlan>,
    ) -> Result<DeploymentPlan, DeployError> {
        self.complete_plan(DeploymentPlan::new(snapshot.project.clone(), planned), snapshot).await
    }

    /// Places the services of a plan that has no Compose files, and adds its data steps.
    pub(super) async fn complete_plan(
        &self,
        mut plan: DeploymentPlan,
        snapshot: ProjectSnapshot,
    ) -> Result<DeploymentPlan, DeployError> {
        if let Some(deployment) = &snapshot.deployment {
            let (number, state) = (deployment.id.0, deployment.state.as_str());
            let abort = match deployment.state {
                DeploymentState::Running => format!(", or abort it: muster deployments abort {number}"),
                _ => String::new(),
            };
            plan.refusals.push(format!(
                "deployment {number} of {} is {state}; wait for it to finish{abort}",
                plan.project.name
            ));
        }
        let mut plan = self.place_plan(plan, &snapshot).await?;
        plan.destructive.extend(super::storage::lost_with_containers(&plan, &snapshot));
        self.plan_data_steps(&mut plan, &snapshot).await?;
        Ok(plan)
    }
}

fn rollback_summary<'a>(
    service: &str,
    current: Option<&Release>,
    target: &Release,
    unserved: impl Iterator<Item = &'a Release>,
) -> String {
    let describe = |it: &Release| format!("release {} ({})", it.number, it.spec.container.image.short());
    let from = current.map(|it| format!(" from {}", describe(it))).unwrap_or_default();
    let note = match unserved.map(|it| it.number.to_string()).collect::<Vec<_>>().as_slice() {
        [] => String::new(),
        [one] => format!("; release {one} never served"),
        all => format!("; releases {} never served", all.join(", ")),
    };
    format!("Roll {service} back{from} to {}{note}.", describe(target))
}

fn has_pins_of(release: &Release, other: &Release) -> bool {
    other.spec.image_pins.iter().all(|(scope, pin)| release.spec.image_pins.get(scope) == Some(pin))
}

/// Whether a release runs the same as an earlier one, as after a restart, or a stop and a start.
fn is_copy_of(release: &Release, earlier: &Release) -> bool {
    let mut spec = release.spec.clone();
    spec.image_pins.clone_from(&earlier.spec.image_pins);
    spec.update.replaces_running = earlier.spec.update.replaces_running;
    spec == earlier.spec && release.files == earlier.files && has_pins_of(release, earlier)
}

/// The number of the release that `current` was copied from, or its own. Releases after that one were rolled back, so
/// a restart must not make them the target of the next rollback.
fn original_number(
    current: &Release,
    releases: &[Release],
    replaced: &BTreeMap<ReleaseId, ReleaseId>,
) -> u32 {
    let previous = |release: &Release| {
        let id = replaced.get(&release.id)?;
        releases.iter().find(|it| it.id == *id && it.number < release.number)
    };
    let history = std::iter::successors(previous(current), |it| previous(it));
    let served = history.filter(|it| it.spec.scale.count() > 0);
    served.take_while(|it| is_copy_of(current, it)).last().unwrap_or(current).number
}

/// Checks whether a release conflicts with the other services' current releases: if they disagree on whether a shared
/// network is internal, one side would get the wrong isolation.
fn network_conflict(snapshot: &ProjectSnapshot, service: &Service, target: &Release) -> Option<String> {
    let others = snapshot.services.iter().filter(|it| it.id != service.id);
    let others =
        others.filter_map(|it| Some((it, it.current.as_ref().and_then(|id| snapshot.releases.get(id))?)));
    for (other, release) in others {
        let shared = &release.spec.shared;
        let differs =
            |it: &&NetworkSpec| shared.network(&it.name).is_some_and(|theirs| theirs.internal != it.internal);
        let Some(network) = target.spec.shared.networks.iter().find(differs) else { continue };
        let (isolated, open) = if network.internal { (service, other) } else { (other, service) };
        let (name, number, network) = (&service.name, target.number, &network.name);
        return Some(format!(
            "{name}: release {number} would make network {network} internal for {} but not for {}; deploy \
             files that define it consistently",
            isolated.name, open.name
        ));
    }
    None
}

fn no_service(project: &str, service: &str) -> DeployError {
    DeployError::NotFound(format!("there is no service {project}/{service}"))
}

pub(super) fn service_plan(
    snapshot: &ProjectSnapshot,
    service: &Service,
    release: Option<Release>,
    is_new_release: bool,
    (change, changes): (Change, Vec<String>),
) -> ServicePlan {
    let current = service.current.as_ref().and_then(|id| snapshot.releases.get(id));
    ServicePlan {
        service: service.clone(),
        is_new_service: false,
        release,
        is_new_release,
        change,
        changes,
        before: current.map_or(0, |it| it.spec.scale.count()),
        hosts: Vec::new(),
        spread: None,
        starts_on: Vec::new(),
        stop_first: false,
        ends_override: false,
        canary: Vec::new(),
        adopted: Vec::new(),
    }
}
