//! Matches a project's Compose files against the containers that Docker Compose runs on a host, to decide which volumes
//! and directories are adopted and which containers stop.

use std::collections::BTreeMap;
use std::path::Path;

use host_proto::desired::{OriginalContainer, Takeover, VolumeOrigin, is_sha256};
use host_proto::inventory::{ComposeService, ForeignContainer, Inventory, Storage, StorageMount};
use hosting_model::ImageRef;
use hosting_model::hosting::{Adoption, ProjectSnapshot, Risk, RiskKind};
use hosting_model::service::{Mount, MountSource, Restart, ServiceSpec, StorageKind, VolumeSpec, bind};

use super::{AdoptionRefusal, Unreachable};
use crate::anonymous;
use crate::desired::engine_volume_name;
use crate::host_view::HostView;

/// An adoption request.
#[derive(Debug, Clone)]
pub struct Request<'a> {
    /// Unique for this attempt.
    pub id: String,
    pub view: &'a HostView,
    /// The project's name under Docker Compose.
    pub compose_project: &'a str,
    /// The project directory on the host, if its containers do not record it.
    pub directory: Option<&'a str>,
    /// The services in the Compose files, by name.
    pub services: BTreeMap<&'a str, &'a ServiceSpec>,
}

/// The result of planning an adoption.
#[derive(Debug, Clone)]
pub struct AdoptionPlan {
    /// The adoption record stored with the project.
    pub adoption: Adoption,
    /// Existing Docker volumes that become the project's.
    pub volumes: Vec<VolumeSpec>,
    /// Containers that stop, and data that the files do not mount.
    pub destructive: Vec<Risk>,
}

/// Plans an adoption, or returns the reason for refusing it.
pub fn plan(snapshot: &ProjectSnapshot, request: &Request<'_>) -> Result<AdoptionPlan, AdoptionRefusal> {
    let inventory = check_preconditions(snapshot, request.view)?;
    let containers: Vec<_> = inventory
        .project_containers(request.compose_project)
        .map(|(container, compose)| ComposeContainer { container, compose })
        .collect();
    let mut plan = AdoptionPlan::new(request, &containers)?;
    for &original in &containers {
        let Some(spec) = request.services.get(original.compose.service.as_str()) else { continue };
        plan.destructive.extend(difference(spec, original));
        for mount in &original.container.mounts {
            plan.adopt_mount(spec, original, mount)?;
        }
    }
    for spec in request.services.values() {
        plan.adopt_unmounted_volumes(spec, inventory);
    }
    if containers.is_empty() && plan.volumes.is_empty() && request.directory.is_none() {
        return Err(AdoptionRefusal::NotFound {
            host: request.view.host.name.clone(),
            project: request.compose_project.to_owned(),
        });
    }
    for (&service, spec) in &request.services {
        plan.adopt_unmounted_paths(spec)?;
        if containers.iter().all(|original| original.compose.service != service) {
            let text = format!("{service} has no container, so any anonymous volume of it starts empty");
            plan.destructive.push(RiskKind::EmptyVolume.to(&[service], text));
        }
    }
    plan.skip_known(snapshot)?;
    Ok(plan)
}

/// A container of the Compose project, with what its labels say.
#[derive(Clone, Copy)]
struct ComposeContainer<'a> {
    container: &'a ForeignContainer,
    compose: &'a ComposeService,
}

/// Returns the host's inventory, if the project and the host allow an adoption.
fn check_preconditions<'a>(
    snapshot: &ProjectSnapshot,
    view: &'a HostView,
) -> Result<&'a Inventory, AdoptionRefusal> {
    if let Some(unreachable) = Unreachable::of(view) {
        return Err(AdoptionRefusal::HostUnreachable(unreachable));
    }
    let project = snapshot.project.name.clone();
    if super::pending(snapshot).is_some() {
        return Err(AdoptionRefusal::InProgress { project });
    }
    if snapshot.deployment.is_some() || snapshot.containers().next().is_some() {
        return Err(AdoptionRefusal::AlreadyRunning { project });
    }
    let host = view.host.name.clone();
    let Some(inventory) = &view.inventory else { return Err(AdoptionRefusal::NoInventory { host }) };
    if inventory.truncated {
        return Err(AdoptionRefusal::TruncatedInventory { host });
    }
    if view.host.adopting {
        return Err(AdoptionRefusal::HostOnHold { host });
    }
    // A takeover is the only time that a host touches containers without Muster's labels.
    let allows_host_access =
        view.host.facts.docker.as_ref().is_some_and(|docker| docker.host_access == Some(true));
    if !allows_host_access {
        return Err(AdoptionRefusal::NoHostAccess { host });
    }
    Ok(inventory)
}

/// What the host needs to stop the containers, and to restore them.
fn originals(
    request: &Request<'_>,
    containers: &[ComposeContainer<'_>],
) -> Result<Vec<OriginalContainer>, AdoptionRefusal> {
    let is_project_up = containers.iter().any(|original| original.container.running);
    let mut originals = Vec::new();
    for ComposeContainer { container, compose } in containers {
        let name = container.name.clone();
        let service = compose.service.clone();
        let spec = request.services.get(service.as_str());
        if container.running && spec.is_none() {
            return Err(AdoptionRefusal::UndefinedService { container: name, service });
        }
        let has_run_once = is_project_up && !container.running && compose.restart == "no";
        let would_restart = spec.is_some_and(|spec| !spec.can_complete() && spec.scale.count() > 0);
        if has_run_once && would_restart {
            return Err(AdoptionRefusal::WouldRestart { container: name, service });
        }
        // A failed adoption must put the policy back.
        if compose.restart.is_empty() {
            return Err(AdoptionRefusal::UnknownRestartPolicy { container: name });
        }
        originals.push(OriginalContainer {
            id: container.id.clone(),
            name,
            running: container.running,
            restart: compose.restart.clone(),
            stage: dependency_depth(&request.services, &compose.service, &mut BTreeMap::new()),
        });
    }
    Ok(originals)
}

/// Warns about a container that the files do not replace, or replace with another image, which suggests missing flags
/// or variables.
fn difference(spec: &ServiceSpec, original: ComposeContainer<'_>) -> Option<Risk> {
    let ComposeContainer { container, compose } = original;
    let name = &container.name;
    let service = &compose.service;
    let risk = |text| Some(RiskKind::ForeignContainers.to(&[name], text));
    if compose.number > spec.scale.count() {
        if !container.running {
            return None;
        }
        return risk(format!("{name} is not replaced; set deploy.replicas of {service} to keep it"));
    }
    if !container.running && spec.container.restart == Restart::UnlessCompleted {
        return risk(format!("{name} has exited; {service} runs again, as with docker compose up"));
    }
    // The engine lists an image by its ID once the tag has moved.
    if container.image.starts_with("sha256:") {
        return None;
    }
    let old = container.image.parse::<ImageRef>().ok()?;
    let new = &spec.container.image;
    // A built image gets a new name, so only tags are compared.
    if old.repository() != new.repository() || old.short() == new.short() {
        return None;
    }
    risk(format!("{name} runs {}, but the files say {}", old.short(), new.short()))
}

/// Returns a service's depth in the dependency graph. The loader has already rejected cycles.
fn dependency_depth<'a>(
    services: &BTreeMap<&str, &'a ServiceSpec>,
    name: &'a str,
    cache: &mut BTreeMap<&'a str, u32>,
) -> u32 {
    if let Some(stage) = cache.get(name) {
        return *stage;
    }
    let Some(&spec) = services.get(name) else { return 0 };
    let mut depth = 0;
    for dependency in &spec.depends_on {
        depth = depth.max(dependency_depth(services, &dependency.service, cache) + 1);
    }
    cache.insert(name, depth);
    depth
}

/// A volume that binds a host path has two entries in the inventory. A volume mount is matched with the name, and any
/// other mount with the path. Returns whether `old` is the entry that does not apply.
fn is_duplicate_entry(container: &ForeignContainer, old: &StorageMount, new: Option<&Mount>) -> bool {
    let entries = container.mounts.iter().filter(|mount| mount.target == old.target).count();
    let wants_name = new.is_some_and(|mount| {
        matches!(mount.source, MountSource::Volume { .. }) && mount.bind_subpath().is_none()
    });
    let has_name = old.storage.volume.is_some();
    entries > 1 && wants_name != has_name
}

impl AdoptionPlan {
    /// A plan that stops the containers, and has yet to adopt their data.
    fn new(request: &Request<'_>, containers: &[ComposeContainer<'_>]) -> Result<Self, AdoptionRefusal> {
        let host = &request.view.host;
        let originals = originals(request, containers)?;
        let running: Vec<_> = originals
            .iter()
            .filter(|original| original.running)
            .map(|original| original.name.as_str())
            .collect();
        let mut destructive = Vec::new();
        if !running.is_empty() {
            let text = format!(
                "stops {} on {}; if the deployment fails, they run again",
                running.join(", "),
                host.name
            );
            destructive.push(RiskKind::ForeignContainers.to(&[&host.name, request.compose_project], text));
        }
        let labelled_directory = containers
            .iter()
            .map(|original| original.compose.directory.as_str())
            .find(|path| !path.is_empty());
        let adoption = Adoption {
            host_id: host.id.clone(),
            compose_project: request.compose_project.to_owned(),
            directory: request.directory.or(labelled_directory).unwrap_or_default().to_owned(),
            paths: BTreeMap::new(),
            pending: Some(Takeover { id: request.id.clone(), stop: true, containers: originals }),
        };
        Ok(Self { adoption, volumes: Vec::new(), destructive })
    }

    /// Adopts one mount. The container's actual mounts are authoritative, regardless of Compose's naming rules when it
    /// was created.
    fn adopt_mount(
        &mut self,
        spec: &ServiceSpec,
        original: ComposeContainer<'_>,
        old: &StorageMount,
    ) -> Result<(), AdoptionRefusal> {
        let new =
            spec.container.mounts.iter().find(|mount| Path::new(&mount.target) == Path::new(&old.target));
        if is_duplicate_entry(original.container, old, new) {
            return Ok(());
        }
        let is_adopted = match new {
            Some(new) => self.adopt_storage(spec, new, &old.storage),
            None => self.adopt_anonymous_volume(original.compose, old),
        };
        let has_data = !old.read_only && old.storage.holds_data();
        if is_adopted || !has_data {
            return Ok(());
        }
        let container = &original.container.name;
        if new.is_some() {
            return Err(AdoptionRefusal::DifferentMount {
                container: container.clone(),
                storage: old.storage.clone(),
                target: old.target.clone(),
            });
        }
        let text =
            format!("{container} mounts {} at {}, which is kept but not used", old.storage, old.target);
        self.destructive.push(RiskKind::UnusedData.to(&[container, &old.target], text));
        Ok(())
    }

    /// Makes a mount in the files show this storage. Returns `false` if it stands for other storage.
    fn adopt_storage(&mut self, spec: &ServiceSpec, mount: &Mount, storage: &Storage) -> bool {
        if let Some(subpath) = mount.bind_subpath() {
            if storage.volume.is_some() {
                return false;
            }
            let path = self.adoption.paths.entry(subpath.to_owned()).or_insert_with(|| storage.path.clone());
            return *path == storage.path;
        }
        match &mount.source {
            MountSource::Volume { volume, .. } => {
                let Some(name) = &storage.volume else { return false };
                let Some(declared) = spec.shared.volume(volume) else { return false };
                self.adopt_volume(declared, name)
            }
            MountSource::HostPath { path, .. } => Storage::host_path(path) == *storage,
            _ => false,
        }
    }

    /// Returns `false` if the mount is not an anonymous volume.
    fn adopt_anonymous_volume(&mut self, compose: &ComposeService, mount: &StorageMount) -> bool {
        let Some(name) = mount.storage.volume.as_ref().filter(|name| is_sha256(name)) else { return false };
        self.volumes.push(VolumeSpec {
            // Like every adopted volume, Muster must not delete it.
            engine_name: Some((VolumeOrigin::Named, name.clone())),
            ..VolumeSpec::named(anonymous::name(&compose.service, compose.number, &mount.target))
        });
        true
    }

    /// Maps the declared volume to this Docker volume. Returns `false` if it is already mapped to another.
    fn adopt_volume(&mut self, declared: &VolumeSpec, name: &str) -> bool {
        if self.volumes.iter().all(|volume| volume.name != declared.name) {
            let engine_name = declared.engine_name.clone().or(Some((VolumeOrigin::Named, name.to_owned())));
            self.volumes.push(VolumeSpec { engine_name, ..declared.clone() });
        }
        let adopted = self.volumes.iter().find(|volume| volume.name == declared.name);
        adopted.and_then(|volume| volume.engine_name.as_ref()).is_some_and(|(_, mapped)| mapped == name)
    }

    fn adopt_unmounted_paths(&mut self, spec: &ServiceSpec) -> Result<(), AdoptionRefusal> {
        for subpath in spec.container.mounts.iter().filter_map(Mount::bind_subpath) {
            let Some(path) = self.adoption.host_path(subpath).or_else(|| self.adoption.in_directory(subpath))
            else {
                return Err(AdoptionRefusal::UnknownDirectory { path: bind::relative_path(subpath) });
            };
            self.adoption.paths.insert(subpath.to_owned(), path);
        }
        Ok(())
    }

    /// Finds volumes that no container mounts, as after `docker compose down`, by Compose's naming rules.
    fn adopt_unmounted_volumes(&mut self, spec: &ServiceSpec, inventory: &Inventory) {
        for declared in spec
            .shared
            .volumes
            .iter()
            .filter(|volume| !StorageKind::of(&volume.name.base).holds_bind_mounts())
        {
            let name = match &declared.engine_name {
                Some((_, name)) => name.clone(),
                None => format!("{}_{}", self.adoption.compose_project, declared.name),
            };
            if inventory.volumes.contains(&name) {
                self.adopt_volume(declared, &name);
            }
        }
    }

    /// Skips volumes that the project already has, because a removed project keeps its volumes. Fails if one has
    /// different data under the same key.
    fn skip_known(&mut self, snapshot: &ProjectSnapshot) -> Result<(), AdoptionRefusal> {
        for known in &snapshot.volumes {
            let Some(index) = self.volumes.iter().position(|volume| volume.name == known.spec.name) else {
                continue;
            };
            let adopted = self.volumes.remove(index);
            let engine_name = engine_volume_name(snapshot, known);
            let is_same_data = known.host_id == self.adoption.host_id
                && adopted.engine_name.is_some_and(|(_, name)| name == engine_name);
            if !is_same_data || known.pending_deletion {
                return Err(AdoptionRefusal::OtherData {
                    project: snapshot.project.name.clone(),
                    volume: known.spec.name.to_string(),
                    engine_name,
                });
            }
        }
        Ok(())
    }
}
