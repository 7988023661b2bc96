//! Turns a service's specification into one that reaches nothing outside its copy, and that nothing outside reaches.

use host_proto::desired::{VolumeKind, host_capabilities, is_time_zone_mount};
use hosting_model::service::{
    Attachment, ContainerSpec, DEFAULT_NETWORK, EngineOverrides, Mount, MountSource, NetworkSpec, Rehearse,
    Scale, ServiceSpec, SharedResources, VolumeSpec, bind,
};

use crate::storage::Database;

/// A container with a resolver of its own is refused external names by the host, and then asks that resolver. This one
/// is the container itself.
const RESOLVER: &str = "127.0.0.1";

#[derive(Debug)]
pub(super) struct Isolated {
    pub(super) spec: ServiceSpec,
    /// The host access that was taken away, named as in a Compose file.
    pub(super) lacks: Vec<String>,
}

/// Fails, with the reason, if the service would be useless in a copy. Every field is named, so that a new one must be
/// considered here.
pub(super) fn isolate(project: &str, service: &str, original: &ServiceSpec) -> Result<Isolated, String> {
    let mut container = original.container.clone();
    let mut lacks = remove_host_access(&mut container)?;
    let volumes = original.shared.volumes.iter().map(|it| VolumeSpec {
        name: it.name.clone(),
        options: if it.driver.is_none() && it.kind() == VolumeKind::Memory {
            it.options.clone()
        } else {
            [].into()
        },
        ..VolumeSpec::default()
    });
    let networks = original.shared.networks.iter();
    let networks =
        networks.map(|it| NetworkSpec { name: it.name.clone(), internal: true, ..NetworkSpec::default() });
    let mut shared = SharedResources { networks: networks.collect(), volumes: volumes.collect() };
    if container.volume_names().contains(bind::DATA_VOLUME) && shared.volume(bind::DATA_VOLUME).is_none() {
        shared.volumes.push(VolumeSpec { name: bind::DATA_VOLUME.to_owned(), ..VolumeSpec::default() });
    }
    if container.engine.network_mode().is_none() {
        confine_networks(&mut container, &original.shared, project, service);
    }
    // A proxy that watches the engine would send requests here.
    container.labels.clear();
    container.telemetry = None;
    let mut jobs = original.jobs.clone();
    jobs.retain(|_, it| it.pre_deploy);
    jobs.values_mut().for_each(|it| it.schedule = None);
    lacks.dedup();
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
        rehearse: Rehearse::Optional,
        backup: None,
    };
    spec.placement.spread = None;
    spec.update.backup = Some(false);
    Ok(Isolated { spec, lacks })
}

/// Returns what was removed. A read-only bind mount goes too, because it can hold a socket. A database
/// gets a directory of the copy in place of its host path.
fn remove_host_access(container: &mut ContainerSpec) -> Result<Vec<String>, String> {
    let database = Database::of(container);
    let targets = container.mounts.iter().map(|it| it.target.as_str());
    let data = database.and_then(|it| it.data_mount(targets)).map(str::to_owned);
    let mut lacks = Vec::new();
    for mount in std::mem::take(&mut container.mounts) {
        match &mount.source {
            MountSource::HostPath { path, .. } if data.as_ref() == Some(&mount.target) => {
                let subpath = Some(format!("{}{path}", bind::HOST_ROOT));
                container
                    .mounts
                    .push(Mount { subpath, ..Mount::relative(".", mount.target.clone(), mount.read_only) });
            }
            MountSource::HostPath { path, .. } if !is_time_zone_mount(path, mount.read_only) => {
                lacks.push(format!("bind mount {path}"));
            }
            _ => container.mounts.push(Mount { propagation: None, ..mount }),
        }
    }
    let engine = &mut container.engine;
    // The default driver keeps the log of a failure readable.
    engine.host_config.remove("LogConfig");
    if let Some(mode) = engine.network_mode().filter(|it| *it != "none" && !it.starts_with("service:")) {
        return Err(format!("it has network_mode: {mode}"));
    }
    lacks.extend(engine.host_access());
    engine.host_config.retain(|field, value| {
        let host_config = [(field.clone(), value.clone())].into();
        EngineOverrides { host_config, ..Default::default() }.host_access().is_empty()
    });
    engine.config.retain(|field, value| {
        let config = [(field.clone(), value.clone())].into();
        EngineOverrides { config, ..Default::default() }.host_access().is_empty()
    });
    lacks.extend(host_capabilities(&container.security.cap_add));
    container.security.cap_add.retain(|it| host_capabilities([it]).is_empty());
    Ok(lacks)
}

/// Drops fixed addresses and external names. The service keeps the names that include its project's name.
fn confine_networks(container: &mut ContainerSpec, shared: &SharedResources, project: &str, service: &str) {
    if container.networks.is_empty() {
        let network = DEFAULT_NETWORK.to_owned();
        container.networks.push(Attachment { network, aliases: Vec::new(), ipv4_address: None });
    }
    for attachment in &mut container.networks {
        attachment.ipv4_address = None;
        let network = shared.network(&attachment.network).map(|it| it.global_name(project));
        attachment.aliases.extend(network.map(|it| format!("{service}.{it}")));
        attachment
            .aliases
            .extend([format!("{project}-{service}-1"), format!("{service}.{project}.internal")]);
        attachment.aliases.sort();
        attachment.aliases.dedup();
    }
    container.engine.host_config.insert("Dns".to_owned(), serde_json::json!([RESOLVER]));
}
