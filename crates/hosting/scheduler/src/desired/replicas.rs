//! Builds the replica specs that are sent to hosts.

use std::collections::BTreeMap;

use host_proto::desired as wire;
use host_proto::id::{FileId, VolumeId};
use host_proto::secret::Secret;
use hosting_model::hosting::{
    FileKind, Host, JobContainer, Phase, ProjectKind, ProjectSnapshot, Release, Replica, Service,
};
use hosting_model::service::{
    Check, ContainerSpec, FileAccess, HostAddress, Mount, MountSource, Order, Pull, Restart, Scale,
    ServiceSpec, Ulimit,
};

use crate::hash::spec_hash;

/// A replica spec and the files that it mounts.
pub(super) struct BuiltReplica {
    pub(super) spec: wire::ReplicaSpec,
    pub(super) files: Vec<FileUse>,
}

/// A file with the owner and permissions of one mount. Each combination is a separate file on the host.
pub(super) struct FileUse {
    pub(super) id: FileId,
    pub(super) file: FileId,
    pub(super) access: FileAccess,
}

pub(super) fn replica(
    project: &ProjectSnapshot,
    service: &Service,
    release: &Release,
    replica: &Replica,
    host: &Host,
) -> BuiltReplica {
    let ServiceSpec { container, scale, update, .. } = &release.spec;
    let networks: Vec<wire::Attachment> = replica
        .addresses
        .iter()
        .map(|address| wire::Attachment {
            network_id: address.network_id.clone(),
            ip: address.ip,
            aliases: Vec::new(),
        })
        .collect();
    let mut files = Vec::new();
    let mounts =
        container.mounts.iter().map(|declared| mount(project, release, declared, host, &mut files)).collect();
    let mut spec = wire::ReplicaSpec {
        replica_id: replica.id.clone(),
        service_id: replica.service_id.clone(),
        release_id: replica.release_id.clone(),
        project: project.project.name.clone(),
        service: service.name.clone(),
        number: replica.number,
        name: super::container_name(&project.project.name, &service.name, replica.number, &replica.id),
        spec_hash: spec_hash(
            &release.container_hash,
            replica.addresses.iter().map(|address| &address.network_id),
        ),
        desired: desired_run(release, replica),
        kind: match scale {
            Scale::Singleton => wire::Kind::Singleton,
            Scale::Replicas { .. } | Scale::Global => wire::Kind::Service,
        },
        image: image(&release.spec, host),
        command: container.command.clone(),
        entrypoint: container.entrypoint.clone(),
        workdir: container.working_dir.clone(),
        user: container.user.clone(),
        hostname: container.hostname.clone(),
        env: container.env.iter().map(|(name, value)| (name.clone(), Secret::new(value.as_str()))).collect(),
        mounts,
        networks,
        extra_hosts: extra_hosts(release, replica, project),
        resources: resources(&release.spec),
        restart: restart(container.restart),
        health: health(&release.spec),
        stop: wire::Stop { signal: container.stop.signal.clone(), grace_ms: container.stop.grace_ms },
        update_order: match update.order {
            Order::StartFirst => wire::UpdateOrder::StartFirst,
            Order::StopFirst => wire::UpdateOrder::StopFirst,
        },
        labels: labels(project, &release.spec, host),
        logging: logging(&release.spec),
        security: security(&release.spec),
        init: container.init,
        depends_on: Vec::new(),
        boot_after: crate::readiness::boot_after(project, release),
        engine: engine(&release.spec),
        host_access: release.spec.host_access,
        joins: BTreeMap::new(),
        inherited_volumes: crate::anonymous::inherited(project, service, replica),
        sole_writer: crate::storage::sole_writer(project, service, release, replica),
        wait_for_server: container.wait_for_server,
        temporary: project.project.kind() == ProjectKind::Preview,
        telemetry: None,
    };
    crate::telemetry::extend(&mut spec, release, host);
    spec.labels.extend(compose_labels(project, service, replica));
    for name in container.engine.joined_services() {
        super::namespaces::join(project, host, name, &mut spec);
    }
    super::isolation::apply(project, replica, &mut spec);
    crate::copy::lock::apply(&project.project, &mut spec);
    BuiltReplica { spec, files }
}

fn desired_run(release: &Release, replica: &Replica) -> wire::DesiredRun {
    // If its container is pruned, the new one must not run the job again.
    if release.spec.one_shot && replica.is_completed(release) {
        return wire::DesiredRun::Stopped;
    }
    match replica.phase {
        Phase::Preparing => wire::DesiredRun::Stopped,
        Phase::Starting | Phase::Serving | Phase::Draining | Phase::Removing => wire::DesiredRun::Running,
    }
}

/// Builds the container spec of a job run. It has its own service ID, so that hosts never mistake it for a replica, and
/// none of the labels that proxies use to find replicas.
pub(super) fn job(project: &ProjectSnapshot, job: &JobContainer, host: &Host) -> Option<BuiltReplica> {
    let service = project.service_of(&job.replica)?;
    let mut built = replica(project, service, project.release_of(&job.replica)?, &job.replica, host);
    let spec = &mut built.spec;
    spec.service_id = format!("{}-jobs", service.id).parse().ok()?;
    spec.name = format!("{}-{}-job-{}", spec.project, spec.service, super::id_suffix(job.task_id.as_str()));
    spec.command = job.command.clone().or(spec.command.take());
    spec.desired = wire::DesiredRun::Job;
    spec.kind = wire::Kind::Service;
    spec.restart = restart(Restart::Never);
    spec.wait_for_server = false;
    spec.boot_after.clear();

    spec.health = wire::Health { check: wire::HealthCheck::Disabled, ..wire::Health::default() };
    spec.labels.clear();
    spec.inherited_volumes.clear();
    spec.engine.host_config.remove("LogConfig");
    super::isolation::apply_to_loader(project, &job.replica, spec);
    // A replaced namespace owner must not recreate the container.
    spec.spec_hash = spec_hash(job.task_id.as_str(), []);
    Some(built)
}

/// Published ports are exposed too, as under Docker: proxies that watch the engine find a container's port that way.
fn engine(spec: &ServiceSpec) -> wire::EngineOverrides {
    let mut engine = spec.container.engine.clone();
    for port in &spec.ports {
        let exposed = engine.config.entry("ExposedPorts".to_owned()).or_default();
        exposed[format!("{}/{}", port.container, port.protocol)] = serde_json::json!({});
    }
    engine
}

/// Returns the labels that proxies, log collectors and applications use to find a service's containers. Docker Compose
/// acts only on containers with `config-hash` or `oneoff`, and adoption looks for the latter, so both are omitted. The
/// labels are not part of `spec_hash`: an existing container gets them when it is next replaced.
fn compose_labels(project: &ProjectSnapshot, service: &Service, replica: &Replica) -> [(String, String); 3] {
    [
        ("project", project.project.name.clone()),
        ("service", service.name.clone()),
        ("container-number", replica.number.to_string()),
    ]
    .map(|(name, value)| (format!("com.docker.compose.{name}"), value))
}

/// Returns the container's labels, translating the Compose network name in Traefik's label to the engine's name.
fn labels(project: &ProjectSnapshot, spec: &ServiceSpec, host: &Host) -> BTreeMap<String, String> {
    let mut labels = spec.container.labels.clone();
    if let Some(name) = labels.get_mut("traefik.docker.network")
        && let Some(placement) = project
            .networks
            .iter()
            .find(|network| network.host_id == host.id && network.global_name(&project.project) == *name)
    {
        *name = super::network_name(&project.project.name, placement);
    }
    labels
}

fn image(spec: &ServiceSpec, host: &Host) -> wire::Image {
    let image = crate::platform::image_on(&spec.container, host);
    wire::Image {
        reference: image.to_string(),
        digest: image.digest().or(spec.image_digest(&host.id)).map(str::to_owned),
        pull: match spec.container.pull {
            Pull::Missing => wire::Pull::Missing,
            Pull::Always => wire::Pull::Always,
            Pull::Never => wire::Pull::Never,
        },
    }
}

fn mount(
    project: &ProjectSnapshot,
    release: &Release,
    mount: &Mount,
    host: &Host,
    files: &mut Vec<FileUse>,
) -> wire::Mount {
    let source = source(project, release, &mount.source, host, files);
    let read_only = mount.read_only || matches!(source, wire::MountSource::File { .. });
    wire::Mount {
        source,
        target: mount.target.clone(),
        read_only,
        options: mount_options(&release.spec.container, mount),
    }
}

fn mount_options(container: &ContainerSpec, mount: &Mount) -> wire::MountOptions {
    let none = wire::MountOptions::default();
    match mount.source {
        MountSource::Volume { no_copy, .. } => {
            wire::MountOptions { no_copy, subpath: super::uploads::subpath(container, mount), ..none }
        }
        MountSource::HostPath { create, .. } => {
            wire::MountOptions { create, propagation: mount.propagation.clone(), ..none }
        }
        MountSource::Tmpfs { mode, .. } => wire::MountOptions { mode, ..none },
        MountSource::Secret { .. } | MountSource::Config { .. } => none,
    }
}

/// Converts a mount source. A missing source becomes an ID that the state does not list, so the host refuses to create
/// the replica. Without the mount, it would write its data where it would be lost.
fn source(
    project: &ProjectSnapshot,
    release: &Release,
    source: &MountSource,
    host: &Host,
    files: &mut Vec<FileUse>,
) -> wire::MountSource {
    match source {
        MountSource::Volume { volume, .. } => {
            let local = project.volumes.iter().filter(|placement| placement.host_id == host.id);
            let named =
                local.filter(|placement| crate::moves::mount_name(placement) == Some(volume.as_str()));
            // Prefer a volume that is not marked for deletion.
            let placement = named.min_by_key(|placement| placement.pending_deletion);
            let missing_volume = || VolumeId::generate(0, [0; 10]);
            wire::MountSource::Volume {
                volume_id: placement.map_or_else(missing_volume, |placement| placement.id.clone()),
            }
        }
        MountSource::HostPath { path, .. } => wire::MountSource::HostPath { path: path.clone() },
        MountSource::Tmpfs { size_bytes, .. } => wire::MountSource::Tmpfs { size_bytes: *size_bytes },
        MountSource::Secret { secret, access } => file(release, FileKind::Secret, secret, *access, files),
        MountSource::Config { config, access } => file(release, FileKind::Config, config, *access, files),
    }
}

fn file(
    release: &Release,
    kind: FileKind,
    name: &str,
    access: FileAccess,
    files: &mut Vec<FileUse>,
) -> wire::MountSource {
    let FileAccess { uid, gid, mode } = access;
    let missing = || wire::MountSource::File { file_id: FileId::generate(0, [0; 10]) };
    let Some(file) = release.files.get(&(kind, name.to_owned())) else { return missing() };
    let Ok(id) = format!("{file}-{uid}-{gid}-{mode:o}").parse::<FileId>() else { return missing() };
    files.push(FileUse { id: id.clone(), file: file.clone(), access });
    wire::MountSource::File { file_id: id }
}

fn extra_hosts(release: &Release, replica: &Replica, project: &ProjectSnapshot) -> Vec<String> {
    let first = replica.addresses.first();
    let placement = first
        .and_then(|address| project.networks.iter().find(|placement| placement.id == address.network_id));
    let hosts = release.spec.container.extra_hosts.iter().map(|host| {
        let ip = match &host.address {
            HostAddress::Ip(ip) => ip.to_string(),
            HostAddress::Gateway => {
                placement.map_or_else(|| "host-gateway".to_owned(), |network| network.gateway().to_string())
            }
        };
        format!("{}:{ip}", host.name)
    });
    hosts.collect()
}

fn resources(spec: &ServiceSpec) -> wire::Resources {
    let settings = &spec.container.resources;
    let limit = |(name, limit): (&String, &Ulimit)| {
        (name.clone(), wire::Ulimit { soft: limit.soft, hard: limit.hard })
    };
    wire::Resources {
        cpu_millis: settings.cpu_millis,
        memory_bytes: settings.memory_bytes,
        memory_swap_bytes: settings.memory_swap_bytes,
        memory_reserved_bytes: spec.placement.reserve.memory_bytes,
        pids: settings.pids.map(u64::from),
        shm_bytes: settings.shm_bytes,
        ulimits: spec.container.ulimits.iter().map(limit).collect::<BTreeMap<_, _>>(),
    }
}

fn restart(restart: Restart) -> wire::Restart {
    match restart {
        Restart::Always => wire::Restart { policy: wire::RestartPolicy::UnlessStopped, max_retries: None },
        Restart::UnlessCompleted => {
            wire::Restart { policy: wire::RestartPolicy::UnlessCompleted, max_retries: None }
        }
        Restart::OnFailure { max_retries } => {
            wire::Restart { policy: wire::RestartPolicy::OnFailure, max_retries }
        }
        Restart::Never => wire::Restart { policy: wire::RestartPolicy::No, max_retries: None },
    }
}

fn health(spec: &ServiceSpec) -> wire::Health {
    let Some(health) = &spec.container.health else { return wire::Health::default() };
    wire::Health {
        check: match &health.check {
            Check::None => wire::HealthCheck::Disabled,
            // `CMD` tells the engine to run the command directly, without a shell.
            Check::Exec { command } => wire::HealthCheck::Exec {
                command: std::iter::once("CMD".to_owned()).chain(command.iter().cloned()).collect(),
            },
            Check::Http { port, path, expect, .. } => {
                wire::HealthCheck::Http { path: path.clone(), port: *port, expect: expect.clone() }
            }
            Check::Tcp { port } => wire::HealthCheck::Tcp { port: *port },
        },
        interval_ms: health.interval_ms,
        timeout_ms: health.timeout_ms,
        start_period_ms: health.start_period_ms,
        retries: health.retries,
        success_threshold: health.success_threshold,
        headers: health_headers(&health.check),
    }
}

fn health_headers(check: &Check) -> BTreeMap<String, Secret> {
    let Check::Http { host_header, headers, .. } = check else { return BTreeMap::new() };
    let mut all: BTreeMap<_, _> =
        headers.iter().map(|(name, value)| (name.clone(), Secret::new(value.as_str()))).collect();
    if let Some(host) = host_header {
        all.insert("Host".to_owned(), Secret::new(host.as_str()));
    }
    all
}

fn logging(spec: &ServiceSpec) -> wire::Logging {
    let defaults = wire::Logging::default();
    let settings = &spec.container.logging;
    wire::Logging {
        max_size_bytes: settings.max_size_bytes.unwrap_or(defaults.max_size_bytes),
        max_files: settings.max_files.unwrap_or(defaults.max_files),
    }
}

fn security(spec: &ServiceSpec) -> wire::Security {
    let settings = &spec.container.security;
    wire::Security {
        cap_add: settings.cap_add.iter().cloned().collect(),
        cap_drop: settings.cap_drop.iter().cloned().collect(),
        read_only_root: settings.read_only_root,
        no_new_privileges: settings.no_new_privileges,
        sysctls: settings.sysctls.clone(),
    }
}
