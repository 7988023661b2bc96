//! What a deployment would do, worked out from what is wished and what is there.

use std::collections::BTreeMap;

use host_proto::id::{FileId, HostId};
use model::hosting::{
    Deployment, DeploymentId, DeploymentItem, DeploymentState, ItemOutcome, Phase, Project, ProjectWorld,
    Release, Replica, Service, VolumePlace,
};
use model::service::{Order, Scale, ServiceSpec, Spread};
pub(crate) use model::states::ServiceChange as Change;
use scheduler::blocks::parted;
use scheduler::left::{self, Left};
use scheduler::{HostView, words};
use server_base::clock;
use store::{ProjectWrite, StoreError};

use super::size::{self, Growths};
use super::{
    DeployError, Files, Given, Services, Wish, files_of, in_order, new_project, new_release, new_service,
};
use super::{addresses, completion, room};
use crate::services::views::{Wanted, has_ports};

/// What a deployment would do.
#[derive(Debug, Clone)]
pub(crate) struct Outline {
    /// The project as it would be.
    pub(crate) project: Project,
    /// Each service, those first that others depend on; those that go last.
    pub(crate) planned: Vec<Planned>,
    /// Volumes that start empty, files that are deleted and foreign containers that are stopped.
    pub(crate) destructive: Vec<String>,
    /// What an adoption records with the deployment.
    pub(super) writes: Vec<ProjectWrite>,
    /// What somebody should look at.
    pub(crate) warnings: Vec<String>,
    /// Why it would not come to its end.
    pub(crate) refusals: Vec<String>,
    /// The sizes of files that came along.
    pub(super) sizes: BTreeMap<FileId, usize>,
    /// What it adds to the states of hosts.
    pub(super) growths: Growths,
}

impl Outline {
    /// Nobody has looked at yet where its services would run.
    pub(super) fn new(project: Project, planned: Vec<Planned>) -> Self {
        Self {
            project,
            planned,
            destructive: Vec::new(),
            writes: Vec::new(),
            warnings: Vec::new(),
            refusals: Vec::new(),
            sizes: BTreeMap::new(),
            growths: Growths::new(),
        }
    }
}

/// What a deployment would do to a service.
#[derive(Debug, Clone)]
pub(crate) struct Planned {
    /// The service.
    pub(crate) service: Service,
    /// Whether it is a new one.
    pub(crate) is_new_service: bool,
    /// What it would run; none: it goes.
    pub(crate) release: Option<Release>,
    /// Whether that release is a new one.
    pub(crate) is_new_release: bool,
    /// What happens.
    pub(crate) change: Change,
    /// What is another, in words.
    pub(crate) changes: Vec<String>,
    /// Replicas before.
    pub(crate) before: u32,
    /// Hosts, by name.
    pub(crate) hosts: Vec<String>,
    /// How its replicas are spread, in words, when it asks for that.
    pub(crate) spread: Option<String>,
    /// The hosts on which it starts containers.
    pub(super) starts_on: Vec<HostId>,
    /// Whether its volumes force a stop-first update.
    pub(crate) stop_first: bool,
    /// What it takes over from Docker Compose.
    pub(super) adopted: Vec<String>,
    /// The stages of its canary.
    pub(super) canary: Vec<model::service::canary::Stage>,
}

impl Outline {
    /// What each changed service goes from and to.
    pub(super) fn items(&self) -> Vec<DeploymentItem> {
        let item = |planned: &Planned| DeploymentItem {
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
        }
    }

    /// Whether everything is as it should be already.
    pub(crate) fn is_nothing(&self) -> bool {
        self.planned.iter().all(|it| it.change == Change::Unchanged)
    }
}

impl Planned {
    /// Replicas after.
    pub(crate) fn after(&self) -> u32 {
        self.release.as_ref().map_or(0, |release| match release.spec.scale {
            Scale::Global => u32::try_from(self.hosts.len()).unwrap_or(u32::MAX).max(1),
            scale => scale.count(),
        })
    }

    /// What several replicas with volumes have to do with each other.
    fn shared_volumes(&self) -> Option<String> {
        let volumes: Vec<&str> = self.release.iter().flat_map(|it| it.spec.shared_data_volumes()).collect();
        let words =
            model::service::shared_volumes(self.after(), &volumes, self.hosts.first().map(String::as_str))?;
        Some(format!("{}: {words}", self.service.name))
    }
}

impl Services {
    /// Works out what a wish means for a project. A service that the files no longer name goes.
    pub(super) async fn outline(
        &self,
        rows: Option<ProjectWorld>,
        name: &str,
        wish: &Wish,
        files: &Files,
    ) -> Result<Outline, DeployError> {
        let now = clock::now();
        let rows = rows.map_or_else(|| new_project(name, now), Ok)?;
        let mut project = rows.project.clone();
        project.networks.clone_from(&wish.compose.networks);
        project.volumes.clone_from(&wish.compose.volumes);
        let mut world = ProjectWorld { project: project.clone(), ..rows };
        let mut planned = Vec::new();
        let mut services = self.with_host_ports(&world, &wish.compose.services).await?;
        let adopted = match &wish.adopt {
            Some(adopt) => self.adopt(&mut world, adopt, &services).await?,
            None => Default::default(),
        };
        self.resolve_containers(&world, &mut services).await?;
        super::storage::use_in_place(&world, &mut services);
        super::binds::separate_read_only(&world, &mut services);
        for wished in in_order(&services) {
            let leaves = self.excluded_host(&world, wished).await?;
            let next = planned_service(&world, wished, files, wish.force, leaves, &planned)?;
            planned.push(next);
        }
        for service in &world.services {
            let named = wish.compose.services.iter().any(|it| it.name == service.name);
            let is_there = service.current.is_some() || world.replicas_of(&service.id).any(|it| it.stays());
            if !named && is_there {
                planned.push(going(&world, service));
            }
        }
        let mut outline = Outline::new(project, planned);
        (outline.writes, outline.destructive) = adopted;
        let deleted = self.deleted_files(&outline, &world, &wish.upload_files).await?;
        outline.destructive.extend(deleted);
        let size = |it: &Given| Some((files.get(&(it.kind, it.name.clone()))?.clone(), it.bytes.len()));
        outline.sizes = wish.contents.iter().filter_map(size).collect();
        let mut outline = self.placed(outline, &world).await?;
        self.plan_canaries(&mut outline, &world).await?;
        // What the hosts show ranks between the files' serious warnings and their others.
        let (serious, others): (Vec<_>, Vec<_>) =
            wish.compose.warnings.iter().partition(|it| it.priority == compose::Priority::Serious);
        outline.warnings.splice(0..0, serious.iter().map(ToString::to_string));
        outline.warnings.extend(others.iter().map(ToString::to_string));
        Ok(outline)
    }

    /// A host with a replica that a changed placement no longer allows. A global service leaves such hosts by itself.
    async fn excluded_host(
        &self,
        world: &ProjectWorld,
        wished: &compose::Service,
    ) -> Result<Option<String>, StoreError> {
        let placement = &wished.spec.placement;
        let is_changed = |service: &&Service| {
            let current = service.current.as_ref().and_then(|id| world.releases.get(id));
            wished.spec.scale != Scale::Global && current.is_some_and(|it| it.spec.placement != *placement)
        };
        let Some(service) = world.service(&wished.name).filter(is_changed) else { return Ok(None) };
        let hosts = self.host_views(&Wanted::at_home(world, false)).await?;
        let used = world
            .replicas_of(&service.id)
            .filter(|it| it.stays())
            .filter_map(|it| view_of(&hosts, &it.host_id));
        Ok(used
            .map(|it| &it.host)
            .find(|it| !scheduler::place::admits(placement, it))
            .map(|it| it.name.clone()))
    }

    /// An outline with the hosts that its services would run on. Others than those that the project is on are read only
    /// when these are not enough.
    pub(super) async fn placed(&self, outline: Outline, world: &ProjectWorld) -> Result<Outline, StoreError> {
        let published = |it: &Planned| it.release.as_ref().is_some_and(|it| !it.spec.ports.is_empty());
        let ports = has_ports(world) || outline.planned.iter().any(published);
        // Placement sees the project as it will once the deployment runs, so a port that one service gives up is free.
        let mut world = ProjectWorld { deployment: Some(outline.as_deployment()), ..world.clone() };
        world
            .releases
            .extend(outline.planned.iter().flat_map(|it| &it.release).map(|it| (it.id.clone(), it.clone())));
        let world = &world;
        let home = Wanted::at_home(world, ports);
        let mut placed = outline.clone();
        let mut hosts = self.host_views(&home).await?;
        if !placed.place(world, &hosts) {
            (placed, hosts) = (outline, self.host_views(&home.everywhere()).await?);
            placed.place(world, &hosts);
        }
        self.warn_about_moving_addresses(&mut placed, &hosts);
        self.review_storage(&mut placed, world, &hosts).await?;
        self.weighed(super::domains::check(self, placed).await?).await
    }
}

impl Outline {
    /// Where each service would run, and why not; whether all of them are at home on these hosts.
    fn place(&mut self, world: &ProjectWorld, hosts: &[HostView]) -> bool {
        let mut at_home = true;
        let mut used = std::collections::BTreeSet::new();
        let mut remaining = hosts.to_vec();
        for planned in &mut self.planned {
            let here = world.replicas_of(&planned.service.id).filter(|it| it.stays());
            let names = here.filter_map(|it| hosts.iter().find(|view| view.host.id == it.host_id));
            let mut names: std::collections::BTreeSet<String> =
                names.map(|it| it.host.name.clone()).collect();
            let grows = planned.change != Change::Unchanged && planned.after() > 0;
            if let Some(release) = planned.release.as_ref().filter(|_| grows) {
                let over = release.spec.placement.spread.as_ref();
                let comes = coming(world, planned, release);
                let placed = room::choose(world, &planned.service, release, &remaining, comes);
                let refusal = placed
                    .refusal
                    .or_else(|| room::blocked_by_adopting(world, &planned.service, release, hosts));
                self.refusals.extend(refusal.map(|why| format!("{}: {why}", planned.service.name)));
                at_home &= placed.at_home;
                let mut chosen = placed.hosts;
                if over.is_some() {
                    chosen.truncate(comes);
                }
                if release.spec.scale == Scale::Global {
                    chosen = scheduler::global::slots(world, &planned.service, release, hosts)
                        .into_values()
                        .flatten()
                        .collect();
                    names.clear();
                }
                let chosen: Vec<&HostView> = chosen.iter().filter_map(|id| view_of(hosts, id)).collect();
                self.warnings.extend(super::warnings::about_hosts(
                    world,
                    &planned.service,
                    release,
                    hosts,
                    &chosen,
                ));
                self.warnings.extend(begun(world, planned, release, hosts, &chosen));
                let all = chosen.iter().copied().cycle();
                let all: Vec<&HostView> = all.take(if chosen.is_empty() { 0 } else { comes }).collect();
                planned.starts_on = all.iter().map(|view| view.host.id.clone()).collect();
                room::reserve(&mut remaining, release, &planned.starts_on);
                size::add(&mut self.growths, world, planned, release, &all, &self.sizes);
                if planned.change == Change::Changed && over.is_some() {
                    // All that run are replaced.
                    names.clear();
                }
                names.extend(chosen.iter().map(|view| view.host.name.clone()));
                planned.spread = over.map(|over| spread_words(over, world, planned, release, hosts, &chosen));
            }
            planned.stop_first = scheduler::anonymous::in_use(world, &planned.service);
            used.extend(names.iter().cloned());
            planned.hosts = names.into_iter().collect();
            self.warnings.extend(planned.shared_volumes().filter(|_| grows));
            if grows {
                self.warnings.extend(kept_options(world, planned));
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
        self.warnings.extend(hosts.iter().filter_map(|view| unknown(world, view)));
        at_home
    }
}

/// What the new volumes of a service begin with, when that is not nothing, or could be thought to be something.
fn begun(
    world: &ProjectWorld,
    planned: &Planned,
    release: &Release,
    hosts: &[HostView],
    chosen: &[&HostView],
) -> Vec<String> {
    let service = &planned.service.name;
    let new = left::made_by(world, release);
    let words = new.filter_map(|volume| match left::left(world, volume, hosts) {
        Left::There(view, it) => Some(format!(
            "{service}: volume {volume} adopts the existing volume {} on {} with its data; it was unknown \
             to this server",
            it.name, view.host.name
        )),
        Left::Unclear(_) => None,
        Left::Nothing => chosen.iter().find_map(|view| {
            let other = left::of_another(&world.project.name, volume, view.left_volumes.as_deref()?)?;
            Some(format!(
                "{service}: volume {volume} starts empty; {} also has {}, which was created for a \
                 different host and is left unchanged",
                view.host.name, other.name
            ))
        }),
    });
    words.collect()
}

/// That nobody knows whether what the project has on a host works.
fn unknown(world: &ProjectWorld, view: &HostView) -> Option<String> {
    let why = view.presence.blindness(&view.host.name, view.engine_down)?;
    let here = world.replicas.iter().any(|it| it.host_id == view.host.id && it.stays());
    here.then(|| format!("{why}: the state of the project's replicas there is unknown"))
}

/// Volumes that are there with other options than are asked for: what has data is not made anew.
fn kept_options(world: &ProjectWorld, planned: &Planned) -> Vec<String> {
    let wanted = planned.release.iter().flat_map(|it| &it.spec.shared.volumes);
    let other = wanted.filter(|wanted| {
        let is_other = |it: &VolumePlace| {
            it.spec.name == wanted.name
                && (&it.spec.options, &it.spec.driver) != (&wanted.options, &wanted.driver)
                && !it.doomed
        };
        world.volumes.iter().any(is_other)
    });
    let words = other.map(|it| {
        let (service, volume) = (&planned.service.name, &it.name);
        format!(
            "{service}: volume {volume} already exists and keeps its options; use a new volume name to \
             apply these"
        )
    });
    words.collect()
}

fn view_of<'a>(hosts: &'a [HostView], id: &HostId) -> Option<&'a HostView> {
    hosts.iter().find(|view| view.host.id == *id)
}

/// The replicas that a release has already.
fn there<'a>(
    world: &'a ProjectWorld,
    planned: &'a Planned,
    release: &'a Release,
) -> impl Iterator<Item = &'a Replica> {
    let is_same =
        |it: &Replica| world.release_of(it).is_some_and(|its| its.container_hash == release.container_hash);
    world.replicas_of(&planned.service.id).filter(move |it| it.stays() && is_same(it))
}

/// How many replicas are to be made.
fn coming(world: &ProjectWorld, planned: &Planned, release: &Release) -> usize {
    let wanted = usize::try_from(planned.after()).unwrap_or(usize::MAX);
    wanted.saturating_sub(there(world, planned, release).count())
}

/// `spread over zone: 2 in a, 1 in b`.
fn spread_words(
    over: &Spread,
    world: &ProjectWorld,
    planned: &Planned,
    release: &Release,
    hosts: &[HostView],
    chosen: &[&HostView],
) -> String {
    let here = there(world, planned, release).filter(|it| it.number <= planned.after());
    let here = here.filter_map(|it| view_of(hosts, &it.host_id));
    let mut counts: std::collections::BTreeMap<Option<&str>, usize> = std::collections::BTreeMap::new();
    for view in here.chain(chosen.iter().copied()) {
        *counts.entry(scheduler::spread::value(over, view)).or_default() += 1;
    }
    let word = if *over == Spread::Hosts { "on" } else { "in" };
    let each = counts.into_iter().map(|(value, count)| match value {
        Some(value) => format!("{count} {word} {value}"),
        None => format!("{count} on hosts without that label, because no labelled host can run them"),
    });
    format!("spread over {over}: {}", each.collect::<Vec<_>>().join(", "))
}

fn planned_service(
    world: &ProjectWorld,
    wished: &compose::Service,
    files: &Files,
    force: bool,
    leaves: Option<String>,
    earlier: &[Planned],
) -> Result<Planned, StoreError> {
    let now = clock::now();
    let known = world.service(&wished.name).cloned();
    let is_new_service = known.is_none();
    let service = known.map_or_else(|| new_service(&world.project.id, &wished.name, now), Ok)?;
    let used = files_of(&wished.spec, files);
    let current = service.current.as_ref().and_then(|id| world.releases.get(id));
    let mut spec = wished.spec.clone();
    completion::keep_restarting(current, has_failed(world, &service), &mut spec);
    current.iter().for_each(|it| model::service::image_update::keep_update(&it.spec, &mut spec));
    if !wished.explicit_order {
        addresses::keep_stop_first(world, current, &mut spec);
    }
    let updated =
        |it: &&Planned| it.change == Change::Changed && wished.restart_with.contains(&it.service.name);
    let follows = earlier.iter().find(updated).filter(|_| current.is_some());
    let mut release = new_release(&service.id, spec, used, now)?;
    let parted = parted(world, &service.id);
    // As `docker compose up` starts what has stopped, deploying the same files replaces what has failed.
    let same = current.is_some_and(|it| it.container_hash.starts_with(&release.container_hash));
    let failed = same && has_failed(world, &service);
    if force || failed || parted.is_some() || follows.is_some() || leaves.is_some() {
        release.container_hash = format!("{}-{}", release.container_hash, release.id);
    } else if let Some(current) = current.filter(|it| is_anew(&it.container_hash, &release.container_hash)) {
        release.container_hash.clone_from(&current.container_hash);
    }
    // Moving or restarting unchanged containers must not change their image.
    if let Some(current) = current.filter(|_| same && !force && !failed) {
        release.spec.image_pins.clone_from(&current.spec.image_pins);
    }
    release.spec.update.replaces_running = completion::replaces_running(world, &service, current, &release);
    let before = current.map_or(0, |it| world.replica_count(it));
    let (change, mut changes) = match current {
        None => (Change::New, Vec::new()),
        Some(current) => compared(current, &release, force),
    };
    changes.extend(follows.map(|it| format!("restarts because {} is updated", it.service.name)));
    changes.extend(leaves.map(|host| format!("leaves {host}, which its placement now excludes")));
    changes.extend(failed.then(|| "all replicas have failed and will be replaced".to_owned()));
    changes.extend(
        parted.map(|name| format!("joins the shared network {name}, from which it is currently separate")),
    );
    // A deployment that is on its way, or went back, may have left something else than the current release says.
    let under_way =
        world.deployment.as_ref().is_some_and(|it| it.items.iter().any(|item| item.service_id == service.id));
    let change = if change == Change::Unchanged && under_way { Change::Scaled } else { change };
    let (change, changes) = lacking(world, &service, &release, (change, changes));
    let kept = current.filter(|_| matches!(change, Change::Unchanged)).cloned();
    Ok(Planned {
        service,
        is_new_service,
        is_new_release: kept.is_none(),
        adopted: super::storage::describe(world, wished),
        release: Some(kept.unwrap_or(release)),
        change,
        changes,
        before,
        hosts: Vec::new(),
        spread: None,
        starts_on: Vec::new(),
        stop_first: false,
        canary: Vec::new(),
    })
}

/// Whether a service has replicas and all of them have crashed or cannot start.
pub(super) fn has_failed(world: &ProjectWorld, service: &Service) -> bool {
    use host_proto::report::ReplicaState::{Exited, Failed, Restarting};
    let mut replicas = world.replicas_of(&service.id).filter(|it| it.stays()).peekable();
    world.deployment.is_none()
        && replicas.peek().is_some()
        && replicas.all(|it| matches!(it.state(), Exited | Failed | Restarting) && !world.is_completed(it))
}

/// Whether a hash is that of a release which says the same and was only made anew.
fn is_anew(hash: &str, plain: &str) -> bool {
    hash.strip_prefix(plain).is_some_and(|rest| rest.starts_with('-'))
}

/// What is another between two releases.
pub(super) fn compared(current: &Release, next: &Release, force: bool) -> (Change, Vec<String>) {
    let mut changes = words::changes(&current.spec, &next.spec);
    for (key, id) in &next.files {
        if current.files.get(key).is_some_and(|was| was != id) {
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

/// What would change nothing brings a service that has fewer replicas than it should as many as that, or says why not.
pub(super) fn lacking(
    world: &ProjectWorld,
    service: &Service,
    next: &Release,
    (change, mut changes): (Change, Vec<String>),
) -> (Change, Vec<String>) {
    let (has, wanted) =
        (world.replicas_of(&service.id).filter(|it| it.stays()).count(), next.spec.scale.count());
    if change != Change::Unchanged || has >= wanted as usize {
        return (change, changes);
    }
    changes.push(format!("{has} of {wanted} replicas exist"));
    (Change::Scaled, changes)
}

fn going(world: &ProjectWorld, service: &Service) -> Planned {
    let running = world.replicas_of(&service.id).filter(|it| it.phase != Phase::Removing).count();
    Planned {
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
        canary: Vec::new(),
        adopted: Vec::new(),
    }
}

/// How a service is updated, in words.
pub(crate) fn update_words(planned: &Planned) -> String {
    let Some(release) = &planned.release else { return "its replicas stop".to_owned() };
    match (planned.change, release.spec.update.order) {
        (Change::New, _) => "starts".to_owned(),
        (Change::Unchanged, _) => "left as is".to_owned(),
        (Change::Scaled, _) => "replicas are kept".to_owned(),
        (_, Order::StartFirst) if !planned.stop_first => "one replica at a time, start first".to_owned(),
        _ => "one replica at a time, stop first".to_owned(),
    }
}
