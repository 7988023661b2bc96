//! Matches a project's Compose files against the containers that Docker Compose runs on a host, to decide which volumes
//! and directories are adopted and which containers stop.

use std::collections::BTreeMap;
use std::path::Path;

use host_proto::desired::{OriginalContainer, Takeover, VolumeOrigin, is_sha256};
use host_proto::inventory::{ComposeService, ForeignContainer, Inventory, Storage, StorageMount};
use hosting_model::ImageRef;
use hosting_model::hosting::{Adoption, ProjectSnapshot};
use hosting_model::hosting::{Risk, RiskKind};
use hosting_model::service::{Mount, MountSource, Restart, ServiceSpec, VolumeSpec, bind};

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
pub fn plan(snapshot: &ProjectSnapshot, request: &Request<'_>) -> Result<AdoptionPlan, String> {
    let inventory = inventory(snapshot, request.view)?;
    let (host, name) = (&request.view.host, request.compose_project);
    let containers: Vec<_> = inventory.project_containers(name).collect();
    let labelled = containers.iter().map(|(_, it)| it.directory.as_str()).find(|it| !it.is_empty());
    let originals = containers.iter().map(|(container, compose)| original(request, container, compose));
    let originals = originals.collect::<Result<Vec<_>, _>>()?;
    let running: Vec<&str> = originals.iter().filter(|it| it.running).map(|it| it.name.as_str()).collect();
    let stops = RiskKind::ForeignContainers.to(
        &[&host.name, name],
        format!("stops {} on {}; if the deployment fails, they run again", running.join(", "), host.name),
    );
    let mut adopted = AdoptionPlan {
        destructive: Vec::from_iter((!running.is_empty()).then_some(stops)),
        volumes: Vec::new(),
        adoption: Adoption {
            host_id: host.id.clone(),
            compose_project: name.to_owned(),
            directory: request.directory.or(labelled).unwrap_or_default().to_owned(),
            paths: BTreeMap::new(),
            pending: Some(Takeover { id: request.id.clone(), stop: true, containers: originals }),
        },
    };
    for (container, compose) in &containers {
        let Some(spec) = request.services.get(compose.service.as_str()) else { continue };
        adopted.destructive.extend(
            differences(spec, container, compose)
                .map(|text| RiskKind::ForeignContainers.to(&[&container.name], text)),
        );
        for old in &container.mounts {
            adopted.adopt_mount(spec, (container, compose), old)?;
        }
    }
    request.services.values().for_each(|spec| adopted.adopt_unmounted_volumes(spec, inventory));
    if containers.is_empty() && adopted.volumes.is_empty() && request.directory.is_none() {
        return Err(format!(
            "{0} has no Docker Compose project {name}; see muster hosts show {0}, or pass --directory if it has no containers",
            host.name
        ));
    }
    request.services.values().try_for_each(|spec| adopted.adopt_unmounted_paths(spec))?;
    let absent = request.services.keys().filter(|name| containers.iter().all(|(_, it)| it.service != **name));
    adopted.destructive.extend(absent.map(|it| {
        RiskKind::EmptyVolume
            .to(&[it], format!("{it} has no container, so any anonymous volume of it starts empty"))
    }));
    adopted.skip_known(snapshot)?;
    Ok(adopted)
}

fn inventory<'a>(snapshot: &ProjectSnapshot, view: &'a HostView) -> Result<&'a Inventory, String> {
    let (host, project) = (&view.host.name, &snapshot.project.name);
    if let Some(reason) = view.presence.unknown_reason(host, view.engine_down) {
        return Err(reason);
    }
    if super::pending(snapshot).is_some() {
        return Err(format!(
            "an adoption of {project} is in progress; see muster deployments list --project {project}"
        ));
    }
    if snapshot.deployment.is_some() || snapshot.containers().next().is_some() {
        return Err(format!(
            "Muster already runs a project {project}; remove it, or adopt under another name with --project"
        ));
    }
    let allows_host_access = view.host.facts.docker.as_ref().is_some_and(|it| it.host_access == Some(true));
    match &view.inventory {
        None => Err(format!(
            "{host} has not reported its containers; upgrade its agent with muster hosts upgrade"
        )),
        Some(inventory) if inventory.truncated => {
            Err(format!("{host} has too many containers or volumes to report; prune unused ones"))
        }
        Some(_) if view.host.adopting => Err(format!(
            "{host} stops no containers after a server restore; run muster hosts set {host} --adopting=false"
        )),
        Some(_) if !allows_host_access => Err(format!(
            "adoption stops containers and uses directories on {host}, which needs host access; run on that host: \
             sudo muster agent host-access allow (it takes effect within 30 s)"
        )),
        Some(inventory) => Ok(inventory),
    }
}

fn original(
    request: &Request<'_>,
    container: &ForeignContainer,
    compose: &ComposeService,
) -> Result<OriginalContainer, String> {
    let (name, service) = (&container.name, &compose.service);
    if container.running && !request.services.contains_key(service.as_str()) {
        return Err(format!(
            "container {name} runs the service {service}, which these files do not define; add its --file or --profile, or stop it"
        ));
    }
    let others_run = request
        .view
        .inventory
        .iter()
        .flat_map(|it| it.project_containers(&compose.project))
        .any(|(it, _)| it.running);
    let restarts =
        request.services.get(service.as_str()).is_some_and(|it| !it.can_complete() && it.scale.count() > 0);
    if others_run && !container.running && compose.restart == "no" && restarts {
        return Err(format!(
            "container {name} has exited, but Muster would keep restarting {service}; if it runs once, set restart: \"no\", \
             otherwise start or remove the container"
        ));
    }
    if compose.restart.is_empty() {
        return Err(format!("the restart policy of container {name} is unknown; try again shortly"));
    }
    Ok(OriginalContainer {
        id: container.id.clone(),
        name: name.clone(),
        running: container.running,
        restart: compose.restart.clone(),
        stage: dependency_depth(&request.services, service, &mut BTreeMap::new()),
    })
}

/// Warns about a container that the files do not replace, or replace with another image, which suggests missing flags
/// or variables.
fn differences(spec: &ServiceSpec, container: &ForeignContainer, compose: &ComposeService) -> Option<String> {
    let (name, service, image) = (&container.name, &compose.service, &spec.container.image);
    if compose.number > spec.scale.count() {
        return container
            .running
            .then(|| format!("{name} is not replaced; set deploy.replicas of {service} to keep it"));
    }
    if !container.running && spec.container.restart == Restart::UnlessCompleted {
        return Some(format!("{name} has exited; {service} runs again, as with docker compose up"));
    }
    // The engine lists an image by its id once the tag has moved, and a built image gets a new name.
    let old = container.image.parse::<ImageRef>().ok().filter(|_| !container.image.starts_with("sha256:"))?;
    (old.repository() == image.repository() && old.short() != image.short())
        .then(|| format!("{name} runs {}, but the files say {}", old.short(), image.short()))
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
    let dependencies = services.get(name).into_iter().flat_map(|it| &it.depends_on);
    let depth = dependencies.map(|it| dependency_depth(services, &it.service, cache) + 1).max().unwrap_or(0);
    cache.insert(name, depth);
    depth
}

impl AdoptionPlan {
    /// Adopts one mount. The container's actual mounts are authoritative, regardless of Compose's naming rules when it
    /// was created.
    fn adopt_mount(
        &mut self,
        spec: &ServiceSpec,
        (container, compose): (&ForeignContainer, &ComposeService),
        old: &StorageMount,
    ) -> Result<(), String> {
        let new = spec.container.mounts.iter().find(|it| Path::new(&it.target) == Path::new(&old.target));
        let subpath = new.and_then(Mount::bind_subpath);
        // A volume that binds a host path has two entries: a relative bind mount uses the path, and a volume mount uses
        // the name.
        let listed_twice = container.mounts.iter().filter(|it| it.target == old.target).count() > 1;
        let wants_name =
            subpath.is_none() && new.is_some_and(|it| matches!(it.source, MountSource::Volume { .. }));
        if listed_twice && wants_name != old.storage.volume.is_some() {
            return Ok(());
        }
        let same = match (new.map(|it| &it.source), &old.storage.volume, subpath) {
            (_, None, Some(subpath)) => {
                *self.adoption.paths.entry(subpath.to_owned()).or_insert_with(|| old.storage.path.clone())
                    == old.storage.path
            }
            (Some(MountSource::Volume { volume, .. }), Some(name), None) => {
                spec.shared.volume(volume).is_some_and(|declared| self.adopt_volume(declared, name))
            }
            (Some(MountSource::HostPath { path, .. }), _, _) => Storage::host_path(path) == old.storage,
            (None, Some(name), _) if is_sha256(name) => {
                self.volumes.push(VolumeSpec {
                    name: format!("{}-{}:{}", compose.service, compose.number, old.target),
                    // Like every adopted volume, Muster must not delete it.
                    engine_name: Some((VolumeOrigin::Named, name.clone())),
                    ..VolumeSpec::default()
                });
                true
            }
            _ => false,
        };
        if same || old.read_only || !old.storage.holds_data() {
            return Ok(());
        }
        let mounts = format!("{} mounts {} at {}", container.name, old.storage, old.target);
        if new.is_some() {
            return Err(format!(
                "{mounts}, but the files mount something else there; use the files and variables that it runs with"
            ));
        }
        self.destructive.push(
            RiskKind::UnusedData
                .to(&[&container.name, &old.target], format!("{mounts}, which is kept but not used")),
        );
        Ok(())
    }

    /// Maps the declared volume to this Docker volume. Returns `false` if it is already mapped to another.
    fn adopt_volume(&mut self, declared: &VolumeSpec, name: &str) -> bool {
        if self.volumes.iter().all(|it| it.name != declared.name) {
            let engine_name = declared.engine_name.clone().or(Some((VolumeOrigin::Named, name.to_owned())));
            self.volumes.push(VolumeSpec { engine_name, ..declared.clone() });
        }
        self.volumes.iter().any(|it| {
            it.name == declared.name && it.engine_name.as_ref().is_some_and(|(_, existing)| existing == name)
        })
    }

    fn adopt_unmounted_paths(&mut self, spec: &ServiceSpec) -> Result<(), String> {
        for subpath in spec.container.mounts.iter().filter_map(Mount::bind_subpath) {
            let path = self.adoption.host_path(subpath).or_else(|| self.adoption.in_directory(subpath)).ok_or_else(|| {
                format!("no container shows where {} is; pass the project's absolute path on the host with --directory", bind::relative_path(subpath))
            })?;
            self.adoption.paths.insert(subpath.to_owned(), path);
        }
        Ok(())
    }

    /// Finds volumes that no container mounts, as after `docker compose down`, by Compose's naming rules.
    fn adopt_unmounted_volumes(&mut self, spec: &ServiceSpec, inventory: &Inventory) {
        for declared in spec.shared.volumes.iter().filter(|it| !bind::is_bind_volume(&it.name)) {
            let default = || format!("{}_{}", self.adoption.compose_project, declared.name);
            let name = declared.engine_name.clone().map_or_else(default, |(_, name)| name);
            if inventory.volumes.contains(&name) {
                self.adopt_volume(declared, &name);
            }
        }
    }

    /// Skips volumes that the project already has, because a removed project keeps its volumes. Fails if one has
    /// different data under the same key.
    fn skip_known(&mut self, snapshot: &ProjectSnapshot) -> Result<(), String> {
        for placement in &snapshot.volumes {
            let Some(at) = self.volumes.iter().position(|it| it.name == placement.spec.name) else {
                continue;
            };
            let name = self.volumes.remove(at).engine_name.map(|(_, name)| name);
            if placement.pending_deletion
                || placement.host_id != self.adoption.host_id
                || name != Some(engine_volume_name(snapshot, placement))
            {
                let (project, key) = (&snapshot.project.name, &placement.spec.name);
                return Err(format!(
                    "project {project} has other data for volume {key}, in the Docker volume {}, which may be newer \
                     than that of Docker Compose; to run on it, stop the Compose project and use muster deploy, or \
                     keep it and adopt under another name with --project",
                    engine_volume_name(snapshot, placement)
                ));
            }
        }
        Ok(())
    }
}
