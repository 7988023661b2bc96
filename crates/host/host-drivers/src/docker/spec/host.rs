//! Builds a container's `HostConfig`: resources, mounts and security options.

use std::collections::{BTreeMap, HashMap};
use std::path::{Component, Path, PathBuf};

use bollard::models::{
    HostConfig, HostConfigLogConfig, Mount, MountBindOptions, MountTmpfsOptions, MountType,
    MountVolumeOptions, ResourcesUlimits, RestartPolicy, RestartPolicyNameEnum,
};
use host_proto::DesiredState;
use host_proto::desired::telemetry::{BINARY_PATH, Telemetry};
use host_proto::desired::{self, MountSource, ReplicaSpec, Resources, Volume, VolumeKind};

use super::{Networks, signed};
use crate::docker::EngineOptions;

pub(super) fn config(
    options: &EngineOptions,
    desired: &DesiredState,
    spec: &ReplicaSpec,
    networks: &Networks<'_>,
) -> Result<HostConfig, String> {
    let host_access = spec.host_access && options.permits_host_access();
    let mounts = spec
        .mounts
        .iter()
        .map(|item| mount(options, desired, item, host_access))
        .chain(crate::files::start_gate::mount(&options.files, spec).map(Ok))
        .chain(supervisor(options, spec).map(Ok))
        .collect::<Result<Vec<_>, _>>()?;
    let security = &spec.security;
    let dns = DnsSettings::new(desired, spec, networks);
    let network_mode =
        networks.first().map_or_else(|| "none".to_owned(), |(network, _)| network.name.clone());
    Ok(HostConfig {
        network_mode: Some(network_mode),
        mounts: Some(mounts),
        restart_policy: Some(restart(&spec.restart)),
        log_config: Some(log(&spec.logging)),
        init: Some(spec.init),
        dns: dns.servers,
        dns_search: dns.search,
        extra_hosts: non_empty(&spec.extra_hosts),
        cap_add: non_empty(&security.cap_add),
        cap_drop: non_empty(&security.cap_drop),
        readonly_rootfs: Some(security.read_only_root),
        security_opt: security.no_new_privileges.then(|| vec!["no-new-privileges".to_owned()]),
        sysctls: (!security.sysctls.is_empty()).then(|| security.sysctls.clone().into_iter().collect()),
        ..resources(&spec.resources)
    })
}

fn non_empty(texts: &[String]) -> Option<Vec<String>> {
    (!texts.is_empty()).then(|| texts.to_vec())
}

fn resources(resources: &Resources) -> HostConfig {
    let ulimits = resources.ulimits.iter().map(|(name, limit)| ResourcesUlimits {
        name: Some(name.clone()),
        soft: Some(limit.soft),
        hard: Some(limit.hard),
    });
    HostConfig {
        // The engine uses nano-CPUs.
        nano_cpus: resources.cpu_millis.map(|millis| signed(millis.saturating_mul(1_000_000))),
        memory: resources.memory_bytes.map(signed),
        memory_swap: resources.memory_swap_bytes.map(signed),
        memory_reservation: resources.memory_reserved_bytes.map(signed),
        pids_limit: resources.pids.map(signed),
        shm_size: resources.shm_bytes.map(signed),
        ulimits: (!resources.ulimits.is_empty()).then(|| ulimits.collect()),
        ..HostConfig::default()
    }
}

/// A container's DNS settings. Its servers are the gateways of its networks, where the host answers (R57).
struct DnsSettings {
    servers: Option<Vec<String>>,
    search: Option<Vec<String>>,
}

impl DnsSettings {
    fn new(desired: &DesiredState, spec: &ReplicaSpec, networks: &Networks<'_>) -> Self {
        let with_dns: Vec<_> = networks.iter().filter(|(network, _)| network.internal_dns).collect();
        let servers: Vec<String> = with_dns.iter().map(|(network, _)| network.gateway.to_string()).collect();
        // Its own project, not that of a shared network: `db` means its own database first.
        let mut search =
            Vec::from_iter(with_dns.first().map(|_| format!("{}.{}", spec.project, desired.dns.domain)));
        if !search.is_empty() && !spec.engine.host_config.contains_key("DnsSearch") {
            search.extend(crate::dns::host_search_domains());
        }
        Self {
            servers: (!servers.is_empty()).then_some(servers),
            search: (!search.is_empty()).then_some(search),
        }
    }
}

fn restart(restart: &desired::Restart) -> RestartPolicy {
    let name = match restart.policy {
        desired::RestartPolicy::UnlessStopped | desired::RestartPolicy::Unknown => {
            RestartPolicyNameEnum::UNLESS_STOPPED
        }
        desired::RestartPolicy::OnFailure | desired::RestartPolicy::UnlessCompleted => {
            RestartPolicyNameEnum::ON_FAILURE
        }
        desired::RestartPolicy::No => RestartPolicyNameEnum::NO,
    };
    let has_retry_limit = name == RestartPolicyNameEnum::ON_FAILURE;
    let maximum_retry_count = restart.max_retries.filter(|_| has_retry_limit).map(i64::from);
    RestartPolicy { name: Some(name), maximum_retry_count }
}

/// Configures the `local` log driver with size limits (R45). It is fast, and nothing else reads its files.
fn log(logging: &desired::Logging) -> HostConfigLogConfig {
    let files = logging.max_files.max(1);
    let config = HashMap::from([
        ("max-size".to_owned(), logging.max_size_bytes.max(1).to_string()),
        ("max-file".to_owned(), files.to_string()),
        // Docker 20.10 can skip a compressed file when a log is read while it rotates.
        ("compress".to_owned(), "false".to_owned()),
    ]);
    HostConfigLogConfig { typ: Some("local".to_owned()), config: Some(config) }
}

fn mount(
    options: &EngineOptions,
    desired: &DesiredState,
    mount: &desired::Mount,
    host_access: bool,
) -> Result<Mount, String> {
    let base =
        Mount { target: Some(mount.target.clone()), read_only: Some(mount.read_only), ..Mount::default() };
    Ok(match &mount.source {
        MountSource::Volume { volume_id } => {
            let volume = desired.volume(volume_id).ok_or_else(|| format!("volume {volume_id} not found"))?;
            // Check again for each container, because a path may resolve differently than when the volume was created.
            volume_options(options, volume, host_access)?;
            let (no_copy, subpath) = (Some(mount.options.no_copy), mount.options.subpath.clone());
            let volume_options = (!mount.options.is_empty()).then(|| MountVolumeOptions {
                no_copy,
                subpath,
                ..MountVolumeOptions::default()
            });
            Mount { typ: Some(MountType::VOLUME), source: Some(volume.name.clone()), volume_options, ..base }
        }
        MountSource::File { file_id } => {
            let file = desired.file(file_id).ok_or_else(|| format!("file {file_id} not found"))?;
            let source = options.files.path_of(file).to_string_lossy().into_owned();
            Mount { read_only: Some(true), ..bind(base, source) }
        }
        MountSource::Tmpfs { size_bytes } => {
            let tmpfs = MountTmpfsOptions {
                size_bytes: size_bytes.map(signed),
                mode: mount.options.mode.map(i64::from),
                ..MountTmpfsOptions::default()
            };
            Mount { typ: Some(MountType::TMPFS), tmpfs_options: Some(tmpfs), ..base }
        }
        MountSource::HostPath { path } => {
            let propagation = mount.options.propagation.as_deref();
            if propagation.is_some_and(|it| it.ends_with("shared")) && !host_access {
                return Err(format!("shared propagation of {path} needs host access"));
            }
            let propagation = propagation.map(str::parse).transpose()?;
            let bind_options =
                propagation.map(|_| MountBindOptions { propagation, ..MountBindOptions::default() });
            Mount { bind_options, ..bind(base, host_path(options, mount, path, host_access)?) }
        }
    })
}

/// A Collector runs under this host's own binary. That is public and mounted read-only, so it needs no host access.
fn supervisor(options: &EngineOptions, spec: &ReplicaSpec) -> Option<Mount> {
    let program = options.program.as_ref().filter(|_| spec.telemetry == Some(Telemetry::Collector))?;
    let base = Mount { target: Some(BINARY_PATH.to_owned()), read_only: Some(true), ..Mount::default() };
    Some(bind(base, program.to_string_lossy().into_owned()))
}

/// The engine chooses the propagation: private, except for a source that contains its own data directory.
fn bind(base: Mount, source: String) -> Mount {
    Mount { typ: Some(MountType::BIND), source: Some(source), ..base }
}

/// The source of a bind mount, created if it is missing and the mount asks for that.
fn host_path(
    options: &EngineOptions,
    mount: &desired::Mount,
    path: &str,
    host_access: bool,
) -> Result<String, String> {
    if desired::is_time_zone_mount(path, mount.read_only) {
        // Many distributions have no /etc/timezone, and a directory in its place would harm the host.
        return Ok(if Path::new(path).exists() { path } else { "/dev/null" }.to_owned());
    }
    let check = |path: &str| {
        if host_access { Ok(path.to_owned()) } else { allowed_path(&options.allow_host_paths, path) }
    };
    let existing = Path::new(path).ancestors().find(|it| it.exists()).and_then(Path::to_str);
    if mount.options.create
        && !path.split('/').any(|part| part == "..")
        && existing.is_some_and(|it| it != path && check(it).is_ok())
    {
        std::fs::create_dir_all(path)
            .map_err(|error| format!("cannot create {path} on this host: {error}"))?;
    }
    check(path)
}

/// Returns a volume's driver options. A host path is resolved and must be allowed.
pub(in crate::docker) fn volume_options(
    options: &EngineOptions,
    volume: &Volume,
    host_access: bool,
) -> Result<BTreeMap<String, String>, String> {
    let mut resolved = volume.options.clone();
    match volume.kind() {
        _ if host_access => {}
        _ if volume.driver != "local" => {
            return Err(format!("volume driver {} needs host access", volume.driver));
        }
        VolumeKind::HostPath(path) => {
            resolved.insert("device".to_owned(), allowed_path(&options.allow_host_paths, path)?);
        }
        VolumeKind::Refused(reason) => return Err(format!("the volume {}: {reason}", volume.name)),
        VolumeKind::Directory | VolumeKind::Memory | VolumeKind::Remote => {}
    }
    Ok(resolved)
}

/// Resolves a path and checks that it is at or below an allowed one. Symbolic links are resolved first, because anyone
/// who can write below an allowed path can link to anywhere.
pub(in crate::docker) fn allowed_path(allowed: &[PathBuf], path: &str) -> Result<String, String> {
    let refused = || format!("this host's agent does not allow mounting {path}; see its --allow-host-path");
    let is_normalized = |path: &Path| {
        path.is_absolute() && path.components().all(|part| !matches!(part, Component::ParentDir))
    };
    let below = |path: &Path, root: &PathBuf| is_normalized(path) && path.starts_with(root);
    if !allowed.iter().any(|root| below(Path::new(path), root)) {
        return Err(refused());
    }
    let real = std::fs::canonicalize(path).map_err(|error| format!("{path} on this host: {error}"))?;
    let roots = allowed.iter().filter_map(|root| std::fs::canonicalize(root).ok());
    if !roots.into_iter().any(|root| real.starts_with(root)) {
        return Err(refused());
    }
    real.into_os_string().into_string().map_err(|_| format!("{path} resolves to a path that is not UTF-8"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_paths_must_resolve_below_an_allowed_path() {
        let dir = tempfile::tempdir().unwrap();
        let at = |path: &str| dir.path().join(path).to_string_lossy().into_owned();
        for path in ["data/app", "database"] {
            std::fs::create_dir_all(at(path)).unwrap();
        }
        let link = |target: &str, path: &str| std::os::unix::fs::symlink(target, at(path)).unwrap();
        link("/etc", "data/out");
        link("app", "data/in");
        link(&at("data"), "other-name");
        let allowed = [PathBuf::from(at("data"))];
        for (path, resolves_to) in [
            ("data", Some("data")),
            ("data/app", Some("data/app")),
            ("data/in", Some("data/app")),
            ("data/out", None),
            ("data/out/passwd", None),
            ("database", None),
            ("data/../database", None),
            ("other-name", None),
            ("data/nothing", None),
        ] {
            assert_eq!(allowed_path(&allowed, &at(path)).ok(), resolves_to.map(at), "{path}");
        }
        assert!(allowed_path(&allowed, "data").is_err() && allowed_path(&allowed, "/").is_err());
        assert_eq!(allowed_path(&[at("other-name").into()], &at("other-name/app")).unwrap(), at("data/app"));
        assert!(allowed_path(&[], &at("data")).is_err());
    }
}
