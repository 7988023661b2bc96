//! Turns a service's specification into one that reaches nothing outside its copy, and that nothing outside reaches.

use host_proto::desired::{VolumeKind, host_capabilities, is_time_zone_mount};
use hosting_model::database::Database;
use hosting_model::hosting::{Ability, ProjectKind};
use hosting_model::service::{
    Attachment, ContainerSpec, DEFAULT_NETWORK, EngineOverrides, HostAccess, Mount, MountSource, NetworkSpec,
    Rehearse, Scale, ServiceSpec, SharedResources, VolumeSpec, bind,
};

use super::Exclusion;

/// A container with a resolver of its own is refused external names by the host, and then asks that resolver. This one
/// is the container itself.
const RESOLVER: &str = "127.0.0.1";

const PREVIEW_MEMORY_BYTES: u64 = 1 << 30;

#[derive(Debug)]
pub(super) struct Isolated {
    pub(super) spec: ServiceSpec,
    pub(super) removed_access: Vec<HostAccess>,
}

/// Fails, with the reason, if the service would be useless in a copy. Every field is named, so that a new one must be
/// considered here.
pub(super) fn isolate(project: &str, service: &str, original: &ServiceSpec) -> Result<Isolated, Exclusion> {
    if let Some(mode) = outside_network_mode(original) {
        return Err(Exclusion::NetworkMode { mode: mode.to_owned() });
    }
    let mut container = original.container.clone();
    let mut removed_access = remove_host_paths(&mut container);
    removed_access.extend(remove_host_options(&mut container));
    removed_access.dedup();
    let shared = private_resources(&original.shared, &container);
    if container.engine.network_mode().is_none() {
        confine_networks(&mut container, &original.shared, project, service);
    }
    // A proxy that watches the engine would send requests here.
    container.labels.clear();
    container.telemetry = None;
    let mut jobs = original.jobs.clone();
    jobs.retain(|_, job| job.pre_deploy);
    for job in jobs.values_mut() {
        job.schedule = None;
    }
    let mut spec = ServiceSpec {
        format: original.format,
        container,
        scale: Scale::Replicas { count: original.scale.count().min(1) },
        placement: original.placement.clone(),
        update: original.update,
        ports: Vec::new(),
        domains: Vec::new(),
        depends_on: original.depends_on.clone(),
        shared,
        one_shot: original.one_shot,
        host_access: false,
        image_pins: original.image_pins.clone(),
        jobs,
        canary: None,
        image_updates: Default::default(),
        preview_password: None,
        inherited_hashes: Default::default(),
        rehearse: Rehearse::Optional,
        backup: None,
    };
    spec.placement.spread = None;
    spec.update.backup = Some(false);
    Ok(Isolated { spec, removed_access })
}

/// A network mode that leads out of the service's project.
pub(super) fn outside_network_mode(spec: &ServiceSpec) -> Option<&str> {
    spec.container.engine.network_mode().filter(|mode| *mode != "none" && !mode.starts_with("service:"))
}

/// Takes from a service what its project's kind may not do, and from a preview's what could burden production. Returns the
/// host access that it has lost.
pub fn confine(kind: ProjectKind, spec: &mut ServiceSpec) -> Vec<HostAccess> {
    if !kind.may(Ability::PublishPorts) {
        spec.ports.clear();
    }
    if !kind.may(Ability::CronJobs) {
        spec.jobs.values_mut().for_each(|job| job.schedule = None);
    }
    if kind == ProjectKind::Preview {
        shrink(spec);
    }
    if kind.may(Ability::HostAccess) { Vec::new() } else { remove_host_access(&mut spec.container) }
}

fn remove_host_access(container: &mut ContainerSpec) -> Vec<HostAccess> {
    let mut removed = remove_host_options(container);
    container.mounts.retain_mut(|mount| match &mount.source {
        MountSource::HostPath { path, .. } if !is_time_zone_mount(path, mount.read_only) => {
            removed.push(HostAccess::Path(path.clone()));
            false
        }
        _ => {
            mount.propagation = None;
            true
        }
    });
    removed
}

fn shrink(spec: &mut ServiceSpec) {
    let container = &mut spec.container;
    container.labels.clear();
    container.telemetry = None;
    let resources = &mut container.resources;
    resources.memory_bytes = Some(resources.memory_bytes.unwrap_or(u64::MAX).min(PREVIEW_MEMORY_BYTES));
    resources.memory_swap_bytes = resources.memory_bytes;
    spec.scale = Scale::Replicas { count: spec.scale.count().min(1) };
    spec.canary = None;
    spec.image_updates = Default::default();
    spec.rehearse = Rehearse::Optional;
    spec.backup = None;
    spec.update.backup = Some(false);
    spec.placement.spread = None;
}

pub(super) fn remove_resolvers(engine: &mut EngineOverrides) {
    engine.host_config.insert("Dns".to_owned(), serde_json::json!([RESOLVER]));
}

/// Networks and volumes with the same keys, and without any name, driver or option that could lead to the originals.
fn private_resources(original: &SharedResources, container: &ContainerSpec) -> SharedResources {
    let mut shared = SharedResources::default();
    for network in &original.networks {
        shared.networks.push(NetworkSpec {
            name: network.name.clone(),
            internal: true,
            ..NetworkSpec::default()
        });
    }
    for volume in &original.volumes {
        let mut private = VolumeSpec::named(&volume.name.base);
        let is_tmpfs = volume.driver.is_none() && volume.kind() == VolumeKind::Memory;
        if is_tmpfs {
            private.options.clone_from(&volume.options);
        }
        shared.volumes.push(private);
    }
    if container.volume_names().contains(bind::DATA_VOLUME) && shared.volume(bind::DATA_VOLUME).is_none() {
        shared.volumes.push(VolumeSpec::named(bind::DATA_VOLUME));
    }
    shared
}

/// Returns what was removed.
fn remove_host_paths(container: &mut ContainerSpec) -> Vec<HostAccess> {
    let targets = container.mounts.iter().map(|mount| mount.target.as_str());
    let data_target =
        Database::of(container).and_then(|database| database.data_mount(targets)).map(str::to_owned);
    let mut removed = Vec::new();
    for mount in std::mem::take(&mut container.mounts) {
        match &mount.source {
            // A database gets a directory of the copy in place of its host path.
            MountSource::HostPath { path, .. } if data_target.as_ref() == Some(&mount.target) => {
                let subpath = Some(format!("{}{path}", bind::HOST_ROOT));
                container
                    .mounts
                    .push(Mount { subpath, ..Mount::relative(".", mount.target.clone(), mount.read_only) });
            }
            // A read-only bind mount goes too, because it can hold a socket.
            MountSource::HostPath { path, .. } if !is_time_zone_mount(path, mount.read_only) => {
                removed.push(HostAccess::Path(path.clone()));
            }
            _ => container.mounts.push(Mount { propagation: None, ..mount }),
        }
    }
    removed
}

/// Returns what was removed.
fn remove_host_options(container: &mut ContainerSpec) -> Vec<HostAccess> {
    let engine = &mut container.engine;
    // The default driver keeps the log of a failure readable.
    engine.host_config.remove("LogConfig");
    let mut removed: Vec<_> = engine.host_access().into_iter().map(HostAccess::Option).collect();
    engine.host_config.retain(|field, value| {
        let host_config = [(field.clone(), value.clone())].into();
        EngineOverrides { host_config, ..Default::default() }.host_access().is_empty()
    });
    engine.config.retain(|field, value| {
        let config = [(field.clone(), value.clone())].into();
        EngineOverrides { config, ..Default::default() }.host_access().is_empty()
    });
    removed.extend(host_capabilities(&container.security.cap_add).into_iter().map(HostAccess::Option));
    container.security.cap_add.retain(|capability| host_capabilities([capability]).is_empty());
    removed
}

/// Drops fixed addresses and external names. The service keeps the names that include its project's name.
fn confine_networks(container: &mut ContainerSpec, shared: &SharedResources, project: &str, service: &str) {
    if container.networks.is_empty() {
        let network = DEFAULT_NETWORK.to_owned();
        container.networks.push(Attachment { network, aliases: Vec::new(), ipv4_address: None });
    }
    for attachment in &mut container.networks {
        attachment.ipv4_address = None;
        if let Some(network) = shared.network(&attachment.network) {
            attachment.aliases.push(format!("{service}.{}", network.global_name(project)));
        }
        attachment.aliases.push(format!("{project}-{service}-1"));
        attachment.aliases.push(format!("{service}.{project}.internal"));
        attachment.aliases.sort();
        attachment.aliases.dedup();
    }
    remove_resolvers(&mut container.engine);
}
