//! Computes a deployment plan from the requested and the current state.

mod published;
mod volumes;

use std::collections::BTreeMap;

use host_proto::id::{FileId, HostId};
use hosting_model::hosting::{
    DataSteps, Deployment, DeploymentId, DeploymentItem, DeploymentState, ItemOutcome, Phase, Project,
    ProjectSnapshot, Release, Replica, Risk, Service,
};
use hosting_model::service::{Order, Scale, ServiceSpec, Spread};
pub(crate) use hosting_model::states::ServiceChange as Change;
use hosting_store::ProjectWrite;
use scheduler::blocks::split_network;
use scheduler::leftover::Leftover;
use scheduler::{HostView, describe, leftover};
use server_base::clock;
use store::StoreError;

use super::overrides::Decision;
use super::size::{self, Growths};
use super::{
    DeployError, Files, Services, SuppliedFile, ValidatedDeployment, addresses, capacity as room, completion,
    dependency_order, mounted_files, new_project, new_release, new_service,
};
use crate::services::views::{HostViewQuery, has_ports};

/// The changes that a deployment would make.
#[derive(Debug, Clone)]
pub struct DeploymentPlan {
    /// The project after the deployment.
    pub(crate) project: Project,
    /// The change in one sentence; empty for a deployment of Compose files.
    pub(super) summary: String,
    /// Services in dependency order, followed by those being removed.
    pub planned: Vec<ServicePlan>,
    /// Volumes that start empty, files that are deleted and foreign containers that are stopped.
    pub destructive: Vec<Risk>,
    /// Volumes that start empty where there is no data to lose.
    pub(super) new_volumes: Vec<Risk>,
    /// The override that it records for its services.
    pub(super) decision: Option<Decision>,
    /// Confirmations, and changes to volumes and adoptions, to store with the deployment.
    pub(super) writes: Vec<ProjectWrite>,
    /// The backups and reloads that precede it.
    pub(super) data: DataSteps,
    pub warnings: Vec<String>,
    /// Reasons why the deployment could not complete.
    pub refusals: Vec<String>,
    /// Sizes of the files included in the request.
    pub(super) sizes: BTreeMap<FileId, usize>,
    /// How much the deployment adds to each host's desired state.
    pub(super) growths: Growths,
}

impl DeploymentPlan {
    /// Creates a plan whose services are not placed yet.
    pub(super) fn new(project: Project, planned: Vec<ServicePlan>) -> Self {
        Self {
            project,
            summary: String::new(),
            planned,
            destructive: Vec::new(),
            new_volumes: Vec::new(),
            decision: None,
            writes: Vec::new(),
            data: DataSteps::default(),
            warnings: Vec::new(),
            refusals: Vec::new(),
            sizes: BTreeMap::new(),
            growths: Growths::new(),
        }
    }
}

/// The planned change to one service.
#[derive(Debug, Clone)]
pub struct ServicePlan {
    pub(crate) service: Service,
    pub(crate) is_new_service: bool,
    /// The release to run; `None` if the service is removed.
    pub(crate) release: Option<Release>,
    pub(crate) is_new_release: bool,
    /// Whether it turns out as its files say, so that its override ends.
    pub(super) ends_override: bool,
    pub(crate) change: Change,
    /// Human-readable descriptions of the changes.
    pub changes: Vec<String>,
    /// Replica count before the deployment.
    pub(crate) before: u32,
    /// Names of the hosts that it would run on.
    pub hosts: Vec<String>,
    /// Description of how its replicas are spread, if it requests spreading.
    pub(crate) spread: Option<String>,
    /// The hosts on which it starts containers.
    pub(super) starts_on: Vec<HostId>,
    /// Whether its volumes force a stop-first update.
    pub(crate) stop_first: bool,
    /// Descriptions of what it adopts from Docker Compose.
    pub(super) adopted: Vec<String>,
    /// The stages of its canary.
    pub(super) canary: Vec<hosting_model::service::canary::Stage>,
}

impl DeploymentPlan {
    /// Returns the source and target release of each changed service.
    pub(super) fn items(&self) -> Vec<DeploymentItem> {
        let item = |planned: &ServicePlan| DeploymentItem {
            service_id: planned.service.id.clone(),
            service_name: planned.service.name.clone(),
            from: planned.service.current.clone(),
            to: planned.release.as_ref().map(|release| release.id.clone()),
            outcome: ItemOutcome::Waiting,
            canary: planned.canary.clone(),
        };
        self.planned.iter().filter(|it| it.change != Change::Unchanged).map(item).collect()
    }

    fn as_deployment(&self) -> Deployment {
        Deployment {
            id: DeploymentId(0),
            project_id: self.project.id.clone(),
            state: DeploymentState::Running,
            reason: None,
            items: self.items(),
            created_by: String::new(),
            message: String::new(),
            created_at: clock::now(),
            finished_at: None,
            aborted: false,
            watch: Default::default(),
            data: DataSteps::default(),
        }
    }

    /// Whether the plan changes nothing.
    pub(crate) fn is_noop(&self) -> bool {
        self.planned.iter().all(|it| it.change == Change::Unchanged)
    }
}

impl ServicePlan {
    /// Replica count after the deployment.
    pub fn after(&self) -> u32 {
        self.release.as_ref().map_or(0, |release| match release.spec.scale {
            Scale::Global => u32::try_from(self.hosts.len()).unwrap_or(u32::MAX).max(1),
            scale => scale.count(),
        })
    }

    /// Returns a warning if several replicas would share volumes.
    fn shared_volumes(&self) -> Option<String> {
        let volumes: Vec<&str> = self.release.iter().flat_map(|it| it.spec.shared_data_volumes()).collect();
        let warning = hosting_model::service::shared_volumes_warning(
            self.after(),
            &volumes,
            self.hosts.first().map(String::as_str),
        )?;
        Some(format!("{}: {warning}", self.service.name))
    }
}

impl Services {
    /// Plans a validated deployment for a project. Services that the files no longer define are removed.
    pub(super) async fn build_plan(
        &self,
        stored: Option<ProjectSnapshot>,
        name: &str,
        validated: &ValidatedDeployment,
        files: &Files,
    ) -> Result<DeploymentPlan, DeployError> {
        let now = clock::now();
        let stored = stored.map_or_else(|| new_project(name, now), Ok)?;
        super::storage::refuse_during_adoption(&stored)?;
        let mut project = stored.project.clone();
        project.networks.clone_from(&validated.compose.networks);
        project.volumes.clone_from(&validated.compose.volumes);
        let mut snapshot = ProjectSnapshot { project: project.clone(), ..stored };
        let mut planned = Vec::new();
        let mut services = self.with_host_ports(&snapshot, &validated.compose.services).await?;
        let adopted = match &validated.adopt {
            Some(adopt) => self.adopt(&mut snapshot, adopt, &services).await?,
            None => volumes::redefine(&mut snapshot, &stored.project.volumes)?,
        };
        self.resolve_containers(&snapshot, &mut services).await?;
        super::storage::use_in_place(&snapshot, &mut services);
        super::binds::separate_read_only(&snapshot, &mut services);
        let mut kept = Vec::new();
        for requested in dependency_order(&services) {
            let excluded_host = self.find_excluded_host(&snapshot, requested).await?;
            let plan = |requested: &_, files: &_| {
                plan_service(&snapshot, requested, files, validated.force, excluded_host.clone(), &planned)
            };
            let next = validated.plan_or_keep(&snapshot, (requested, files), plan, &mut kept)?;
            planned.extend(next);
        }
        for service in &snapshot.services {
            let is_defined = validated.compose.services.iter().any(|it| it.name == service.name);
            let exists =
                service.current.is_some() || snapshot.replicas_of(&service.id).any(|it| it.is_active());
            if !is_defined && validated.keeps_undefined(&service.name) {
                planned.extend(super::keep::unchanged(&snapshot, &service.name));
            } else if !is_defined && exists {
                planned.push(plan_service_removal(&snapshot, service));
            }
        }
        let mut plan = DeploymentPlan::new(project, planned);
        plan.warnings = kept;
        (plan.writes, plan.destructive) = adopted;
        let deleted = self.deleted_files(&plan, &snapshot, &validated.upload_files).await?;
        plan.destructive.extend(deleted);
        plan.destructive
            .extend(plan.planned.iter().filter_map(|it| super::passwords::changed(&snapshot, it)));
        let size =
            |it: &SuppliedFile| Some((files.get(&(it.kind, it.name.clone()))?.clone(), it.bytes.len()));
        plan.sizes = validated.contents.iter().filter_map(size).collect();
        let mut plan = self.place_plan(plan, &snapshot).await?;
        plan.destructive.extend(super::storage::lost_with_containers(&plan, &snapshot));
        self.plan_data_steps(&mut plan, &snapshot).await?;
        self.plan_canaries(&mut plan, &snapshot).await?;
        self.warn_about_exposure(&mut plan).await?;
        // Host-related warnings rank between the serious Compose warnings and the others.
        let (serious, others): (Vec<_>, Vec<_>) =
            validated.compose.warnings.iter().partition(|it| it.priority == compose::Priority::Serious);
        plan.warnings.splice(0..0, serious.iter().map(ToString::to_string));
        plan.warnings.extend(others.iter().map(ToString::to_string));
        Ok(plan)
    }

    /// Returns a host that has a replica but is excluded by the changed placement. A global service leaves such hosts
    /// automatically.
    async fn find_excluded_host(
        &self,
        snapshot: &ProjectSnapshot,
        requested: &compose::Service,
    ) -> Result<Option<String>, StoreError> {
        let placement = &requested.spec.placement;
        let is_changed = |service: &&Service| {
            let current = service.current.as_ref().and_then(|id| snapshot.releases.get(id));
            requested.spec.scale != Scale::Global && current.is_some_and(|it| it.spec.placement != *placement)
        };
        let Some(service) = snapshot.service(&requested.name).filter(is_changed) else { return Ok(None) };
        let hosts = self.host_views(&HostViewQuery::project_hosts(snapshot, false)).await?;
        let used = snapshot
            .replicas_of(&service.id)
            .filter(|it| it.is_active())
            .filter_map(|it| view_of(&hosts, &it.host_id));
        Ok(used
            .map(|it| &it.host)
            .find(|it| !scheduler::place::admits(placement, it))
            .map(|it| it.name.clone()))
    }

    /// Places the plan's services on hosts. Hosts beyond the project's current ones are loaded only if those are
    /// insufficient.
    pub(super) async fn place_plan(
        &self,
        plan: DeploymentPlan,
        snapshot: &ProjectSnapshot,
    ) -> Result<DeploymentPlan, StoreError> {
        let published = |it: &ServicePlan| it.release.as_ref().is_some_and(|it| !it.spec.ports.is_empty());
        let ports = has_ports(snapshot) || plan.planned.iter().any(published);
        // Placement uses the project's state after the deployment, so a port that one service releases is free.
        let mut snapshot = ProjectSnapshot { deployment: Some(plan.as_deployment()), ..snapshot.clone() };
        snapshot
            .releases
            .extend(plan.planned.iter().flat_map(|it| &it.release).map(|it| (it.id.clone(), it.clone())));
        let snapshot = &snapshot;
        let host_query = HostViewQuery::project_hosts(snapshot, ports);
        let mut placed = plan.clone();
        let mut hosts = self.host_views(&host_query).await?;
        if !placed.place(snapshot, &hosts) {
            (placed, hosts) = (plan, self.host_views(&host_query.all_hosts()).await?);
            placed.place(snapshot, &hosts);
        }
        let all = if placed.domains().next().is_some() {
            self.store.host_profiles().await?
        } else {
            Default::default()
        };
        let refusals = published::refusals(&placed, snapshot, &hosts, &scheduler::ingress::hosts(&all));
        placed.refusals.extend(refusals);
        self.warn_about_moving_addresses(&mut placed, &hosts);
        self.review_storage(&mut placed, snapshot, &hosts).await?;
        self.check_state_size(super::domains::check(self, placed).await?).await
    }
}

impl DeploymentPlan {
    /// Places each service and records refusals. Returns whether the project's current hosts are sufficient.
    fn place(&mut self, snapshot: &ProjectSnapshot, hosts: &[HostView]) -> bool {
        let mut fits_current_hosts = true;
        let mut used = std::collections::BTreeSet::new();
        let mut remaining = hosts.to_vec();
        for planned in &mut self.planned {
            let existing = snapshot.replicas_of(&planned.service.id).filter(|it| it.is_active());
            let names = existing.filter_map(|it| hosts.iter().find(|view| view.host.id == it.host_id));
            let mut names: std::collections::BTreeSet<String> =
                names.map(|it| it.host.name.clone()).collect();
            let grows = planned.change != Change::Unchanged && planned.after() > 0;
            if let Some(release) = planned.release.as_ref().filter(|_| grows) {
                let spread = release.spec.placement.spread.as_ref();
                let new_count = replicas_to_create(snapshot, planned, release);
                let choice = room::choose(snapshot, &planned.service, release, &remaining, new_count);
                let refusal = choice
                    .refusal
                    .or_else(|| room::blocked_by_adopting(snapshot, &planned.service, release, hosts));
                self.refusals.extend(refusal.map(|reason| format!("{}: {reason}", planned.service.name)));
                fits_current_hosts &= choice.fits_current_hosts;
                let mut chosen = choice.hosts;
                if spread.is_some() {
                    chosen.truncate(new_count);
                }
                if release.spec.scale == Scale::Global {
                    chosen = scheduler::global::slots(snapshot, &planned.service, release, hosts)
                        .into_values()
                        .flatten()
                        .collect();
                    names.clear();
                }
                let chosen: Vec<&HostView> = chosen.iter().filter_map(|id| view_of(hosts, id)).collect();
                self.warnings.extend(super::warnings::host_warnings(
                    snapshot,
                    &planned.service,
                    release,
                    hosts,
                    &chosen,
                ));
                self.warnings.extend(new_volume_warnings(snapshot, planned, release, hosts, &chosen));
                let all = chosen.iter().copied().cycle();
                let all: Vec<&HostView> = all.take(if chosen.is_empty() { 0 } else { new_count }).collect();
                planned.starts_on = all.iter().map(|view| view.host.id.clone()).collect();
                room::reserve(&mut remaining, release, &planned.starts_on);
                size::add(&mut self.growths, snapshot, planned, release, &all, &self.sizes);
                if planned.change == Change::Changed && spread.is_some() {
                    // All running replicas are replaced.
                    names.clear();
                }
                names.extend(chosen.iter().map(|view| view.host.name.clone()));
                planned.spread =
                    spread.map(|spread| describe_spread(spread, snapshot, planned, release, hosts, &chosen));
            }
            planned.stop_first = scheduler::anonymous::in_use(snapshot, &planned.service);
            used.extend(names.iter().cloned());
            planned.hosts = names.into_iter().collect();
            self.warnings.extend(planned.shared_volumes().filter(|_| grows));
            if grows {
                self.warnings.extend(volumes::option_warnings(snapshot, planned));
            }
        }
        self.place_collector();
        if used.len() > 1 {
            let isolated = hosts.iter().filter(|it| it.mesh_failed || it.host.facts.wg.is_none());
            for name in isolated.map(|it| &it.host.name).filter(|name| used.contains(*name)) {
                self.warnings.push(format!(
                    "{name} is not in the mesh, so its services cannot reach those on different hosts \
                     by name; see muster mesh status"
                ));
            }
        }
        self.warnings.extend(hosts.iter().filter_map(|view| unknown_state_warning(snapshot, view)));
        fits_current_hosts
    }
}

/// Warns when a new volume adopts existing data, or starts empty although a similar volume exists.
fn new_volume_warnings(
    snapshot: &ProjectSnapshot,
    planned: &ServicePlan,
    release: &Release,
    hosts: &[HostView],
    chosen: &[&HostView],
) -> Vec<String> {
    let service = &planned.service.name;
    let new = leftover::new_volumes(snapshot, release);
    let messages = new.filter_map(|volume| match leftover::find_leftover(snapshot, volume, hosts) {
        Leftover::Found(view, it) => Some(format!(
            "{service}: volume {volume} adopts the existing volume {} on {} with its data; it was unknown \
             to this server",
            it.name, view.host.name
        )),
        Leftover::Blocked(_) => None,
        Leftover::Absent => chosen.iter().find_map(|view| {
            let other =
                leftover::from_other_host(&snapshot.project.name, volume, view.leftover_volumes.as_deref()?)?;
            Some(format!(
                "{service}: volume {volume} starts empty; {} also has {}, which was created for a \
                 different host and is left unchanged",
                view.host.name, other.name
            ))
        }),
    });
    messages.collect()
}

/// Warns if the state of the project's replicas on a host is unknown.
fn unknown_state_warning(snapshot: &ProjectSnapshot, view: &HostView) -> Option<String> {
    let reason = view.presence.unknown_reason(&view.host.name, view.engine_down)?;
    let existing = snapshot.replicas.iter().any(|it| it.host_id == view.host.id && it.is_active());
    existing.then(|| format!("{reason}: the state of the project's replicas there is unknown"))
}

fn view_of<'a>(hosts: &'a [HostView], id: &HostId) -> Option<&'a HostView> {
    hosts.iter().find(|view| view.host.id == *id)
}

/// Returns the existing replicas of a release.
fn existing_replicas<'a>(
    snapshot: &'a ProjectSnapshot,
    planned: &'a ServicePlan,
    release: &'a Release,
) -> impl Iterator<Item = &'a Replica> {
    let is_same = |it: &Replica| {
        snapshot.release_of(it).is_some_and(|other| other.container_hash == release.container_hash)
    };
    snapshot.replicas_of(&planned.service.id).filter(move |it| it.is_active() && is_same(it))
}

/// Returns the number of replicas to create.
fn replicas_to_create(snapshot: &ProjectSnapshot, planned: &ServicePlan, release: &Release) -> usize {
    let desired = usize::try_from(planned.after()).unwrap_or(usize::MAX);
    desired.saturating_sub(existing_replicas(snapshot, planned, release).count())
}

/// Describes a spread, such as `spread over zone: 2 in a, 1 in b`.
fn describe_spread(
    spread: &Spread,
    snapshot: &ProjectSnapshot,
    planned: &ServicePlan,
    release: &Release,
    hosts: &[HostView],
    chosen: &[&HostView],
) -> String {
    let existing = existing_replicas(snapshot, planned, release).filter(|it| it.number <= planned.after());
    let existing = existing.filter_map(|it| view_of(hosts, &it.host_id));
    let mut counts: std::collections::BTreeMap<Option<&str>, usize> = std::collections::BTreeMap::new();
    for view in existing.chain(chosen.iter().copied()) {
        *counts.entry(scheduler::spread::value(spread, view)).or_default() += 1;
    }
    let preposition = if *spread == Spread::Hosts { "on" } else { "in" };
    let each = counts.into_iter().map(|(value, count)| match value {
        Some(value) => format!("{count} {preposition} {value}"),
        None => format!("{count} on hosts without that label, because no labelled host can run them"),
    });
    format!("spread over {spread}: {}", each.collect::<Vec<_>>().join(", "))
}

fn plan_service(
    snapshot: &ProjectSnapshot,
    requested: &compose::Service,
    files: &Files,
    force: bool,
    excluded_host: Option<String>,
    earlier: &[ServicePlan],
) -> Result<ServicePlan, StoreError> {
    let now = clock::now();
    let known = snapshot.service(&requested.name).cloned();
    let is_new_service = known.is_none();
    let service = known.map_or_else(|| new_service(&snapshot.project.id, &requested.name, now), Ok)?;
    let used = mounted_files(&requested.spec, files);
    let current = service.current.as_ref().and_then(|id| snapshot.releases.get(id));
    let mut spec = requested.spec.clone();
    completion::keep_restarting(current, has_failed(snapshot, &service), &mut spec);
    current.iter().for_each(|it| hosting_model::service::image_update::keep_update(&it.spec, &mut spec));
    if !requested.explicit_order {
        addresses::keep_stop_first(snapshot, current, &mut spec);
    }
    let updated =
        |it: &&ServicePlan| it.change == Change::Changed && requested.restart_with.contains(&it.service.name);
    let restarts_with = earlier.iter().find(updated).filter(|_| current.is_some());
    let mut release = new_release(&service.id, spec, used, now)?;
    let separated_network = split_network(snapshot, &service.id);
    // Deploying the same files replaces failed replicas, just as `docker compose up` starts stopped containers.
    let same = current.is_some_and(|it| it.container_hash.starts_with(&release.container_hash));
    let failed = same && has_failed(snapshot, &service);
    if force || failed || separated_network.is_some() || restarts_with.is_some() || excluded_host.is_some() {
        release.container_hash = format!("{}-{}", release.container_hash, release.id);
    } else if let Some(current) =
        current.filter(|it| is_recreated_hash(&it.container_hash, &release.container_hash))
    {
        release.container_hash.clone_from(&current.container_hash);
    }
    // Moving or restarting unchanged containers must not change their image.
    if let Some(current) = current.filter(|_| same && !force && !failed) {
        release.spec.image_pins.clone_from(&current.spec.image_pins);
    }
    release.spec.update.replaces_running =
        completion::replaces_running(snapshot, &service, current, &release);
    let before = current.map_or(0, |it| snapshot.replica_count(it));
    let (change, mut changes) = match current {
        None => (Change::New, Vec::new()),
        Some(current) => compare_releases(current, &release, force),
    };
    changes.extend(restarts_with.map(|it| format!("restarts because {} is updated", it.service.name)));
    changes.extend(excluded_host.map(|host| format!("leaves {host}, which its placement now excludes")));
    changes.extend(failed.then(|| "all replicas have failed and will be replaced".to_owned()));
    changes.extend(
        separated_network
            .map(|name| format!("joins the shared network {name}, from which it is currently separate")),
    );
    // A deployment that is running or rolling back may have left replicas that differ from the current release.
    let in_progress = snapshot
        .deployment
        .as_ref()
        .is_some_and(|it| it.items.iter().any(|item| item.service_id == service.id));
    let change = if change == Change::Unchanged && in_progress { Change::Scaled } else { change };
    let (change, changes) = restore_missing_replicas(snapshot, &service, &release, (change, changes));
    let reused = current.filter(|_| matches!(change, Change::Unchanged)).cloned();
    Ok(ServicePlan {
        service,
        is_new_service,
        is_new_release: reused.is_none(),
        adopted: super::storage::describe(snapshot, requested),
        release: Some(reused.unwrap_or(release)),
        change,
        changes,
        before,
        hosts: Vec::new(),
        spread: None,
        starts_on: Vec::new(),
        stop_first: false,
        ends_override: false,
        canary: Vec::new(),
    })
}

/// Whether a service has replicas and all of them have crashed or cannot start.
pub(super) fn has_failed(snapshot: &ProjectSnapshot, service: &Service) -> bool {
    use host_proto::report::ReplicaState::{Exited, Failed, Restarting};
    let mut replicas = snapshot.replicas_of(&service.id).filter(|it| it.is_active()).peekable();
    snapshot.deployment.is_none()
        && replicas.peek().is_some()
        && replicas.all(|it| matches!(it.state(), Exited | Failed | Restarting) && !snapshot.is_completed(it))
}

/// Whether `hash` belongs to a recreated copy of the release with `base_hash`.
fn is_recreated_hash(hash: &str, base_hash: &str) -> bool {
    hash.strip_prefix(base_hash).is_some_and(|rest| rest.starts_with('-'))
}

/// Compares two releases and describes their differences.
pub(super) fn compare_releases(current: &Release, next: &Release, force: bool) -> (Change, Vec<String>) {
    let mut changes = describe::changes(&current.spec, &next.spec);
    for (key, id) in &next.files {
        if current.files.get(key).is_some_and(|previous| previous != id) {
            changes.push(format!("content of {} {} changed", key.0.as_str(), key.1));
        }
    }
    if force {
        changes.push("forced redeploy".to_owned());
    }
    let change = if current.container_hash != next.container_hash {
        Change::Changed
    } else if current.spec
        != (ServiceSpec { image_pins: current.spec.image_pins.clone(), ..next.spec.clone() })
    {
        Change::Scaled
    } else {
        Change::Unchanged
    };
    (change, changes)
}

/// Turns an unchanged service with too few replicas into a scale-up, so that the deployment either creates them or
/// reports why it cannot.
pub(super) fn restore_missing_replicas(
    snapshot: &ProjectSnapshot,
    service: &Service,
    next: &Release,
    (change, mut changes): (Change, Vec<String>),
) -> (Change, Vec<String>) {
    let (existing_count, desired) =
        (snapshot.replicas_of(&service.id).filter(|it| it.is_active()).count(), next.spec.scale.count());
    if change != Change::Unchanged || existing_count >= desired as usize {
        return (change, changes);
    }
    changes.push(format!("{existing_count} of {desired} replicas exist"));
    (Change::Scaled, changes)
}

fn plan_service_removal(snapshot: &ProjectSnapshot, service: &Service) -> ServicePlan {
    let running = snapshot.replicas_of(&service.id).filter(|it| it.phase != Phase::Removing).count();
    ServicePlan {
        service: service.clone(),
        is_new_service: false,
        release: None,
        is_new_release: false,
        change: Change::Removed,
        changes: Vec::new(),
        before: u32::try_from(running).unwrap_or(u32::MAX),
        hosts: Vec::new(),
        spread: None,
        starts_on: Vec::new(),
        stop_first: false,
        ends_override: false,
        canary: Vec::new(),
        adopted: Vec::new(),
    }
}

/// Describes how a service is updated.
pub(crate) fn describe_update(planned: &ServicePlan) -> String {
    let Some(release) = &planned.release else { return "its replicas stop".to_owned() };
    match (planned.change, release.spec.update.order) {
        (Change::New, _) => "starts".to_owned(),
        (Change::Unchanged, _) => "left as is".to_owned(),
        (Change::Scaled, _) if planned.after() == 0 => "it stops; volumes are kept".to_owned(),
        (Change::Scaled, _) => "replicas are kept".to_owned(),
        (_, Order::StartFirst) if !planned.stop_first => match release.spec.update.batch(planned.after()) {
            1 => "one replica at a time, start first".to_owned(),
            batch => format!("one replica, then up to {batch} at a time, start first"),
        },
        _ => "one replica at a time, stop first".to_owned(),
    }
}
