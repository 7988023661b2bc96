//! Cuts a database off from every client while its last dump is taken or a dump is loaded. Withholding its names and
//! ports would not do, because clients keep addresses and connections.

use std::path::Path;

use host_proto::desired as wire;
use hosting_model::hosting::{ProjectSnapshot, Replica};
use hosting_model::service::MountSource;

use crate::data_steps::is_isolated;
use crate::hash::spec_hash;
use crate::restore::{base_name, is_anonymous, loaded_by};

/// Not `localhost`: the MariaDB image drops the account `root@HOSTNAME` when it initialises a database.
const HOSTNAME: &str = "isolated";
/// Where databases put their Unix sockets.
const SOCKET_DIRECTORIES: [&str; 3] = ["/run", "/tmp", "/var/run"];

/// Removes an isolated replica's networks, and stops a replica that could reach one through a socket.
pub(super) fn apply(project: &ProjectSnapshot, replica: &Replica, spec: &mut wire::ReplicaSpec) {
    if project.deployment.is_none() && !project.volumes.iter().any(|it| it.spec.isolated) {
        return;
    }
    if !is_isolated(project, replica) {
        if spec.desired == wire::DesiredRun::Running && shares_socket(project, replica) {
            spec.desired = wire::DesiredRun::Stopped;
        }
        return;
    }
    cut_off(project, replica, spec);
}

/// Puts a job that loads a dump on its new volume. The service goes on running, so the job can write to nothing else.
pub(super) fn apply_to_loader(project: &ProjectSnapshot, replica: &Replica, spec: &mut wire::ReplicaSpec) {
    let Some((volume, release)) = loaded_by(project, replica).zip(project.release_of(replica)) else {
        return;
    };
    cut_off(project, replica, spec);
    spec.sole_writer.clear();
    let name = base_name(&volume.spec.name);
    if let Some((_, target)) = name.split_once(':').filter(|_| is_anonymous(name)) {
        spec.inherited_volumes.insert(target.to_owned(), super::engine_volume_name(project, volume));
    }
    for (mount, sent) in release.spec.container.mounts.iter().zip(&mut spec.mounts) {
        let is_missing = match &sent.source {
            wire::MountSource::Volume { volume_id } => project.volumes.iter().all(|it| it.id != *volume_id),
            wire::MountSource::HostPath { .. } => false,
            wire::MountSource::File { .. } | wire::MountSource::Tmpfs { .. } => continue,
        };
        let is_scratch =
            ["log", "logs", "run", "tmp"].iter().any(|it| mount.target.split('/').any(|part| part == *it));
        let is_file =
            Path::new(&mount.target).extension().is_some() || mount.target.starts_with("/run/secrets");
        if mount.directory().as_deref() == Some(name)
            || matches!(&mount.source, MountSource::Volume { volume, .. } if volume == name)
        {
            sent.source = wire::MountSource::Volume { volume_id: volume.id.clone() };
            sent.options = wire::MountOptions::default();
            continue;
        }
        sent.read_only |= !is_scratch || is_file;
        if is_missing || !sent.read_only {
            sent.source = wire::MountSource::Tmpfs { size_bytes: None };
            sent.options = wire::MountOptions { mode: Some(0o1777), ..wire::MountOptions::default() };
        }
    }
}

fn cut_off(project: &ProjectSnapshot, replica: &Replica, spec: &mut wire::ReplicaSpec) {
    spec.networks.clear();
    spec.engine.host_config.insert("NetworkMode".to_owned(), "none".into());
    spec.spec_hash = spec_hash(&format!("{}\0isolated", spec.spec_hash), []);
    // Health checks and restore commands may use the service's names.
    let hostname = spec.hostname.get_or_insert_with(|| HOSTNAME.to_owned()).clone();
    let attachments = project.release_of(replica).into_iter().flat_map(|it| &it.spec.container.networks);
    let names = attachments.flat_map(|it| it.aliases.clone()).chain([spec.service.clone(), hostname]);
    spec.extra_hosts = names.map(|it| format!("{it}:127.0.0.1")).collect();
    if matches!(spec.health.check, wire::HealthCheck::Http { .. } | wire::HealthCheck::Tcp { .. }) {
        spec.health = wire::Health { check: wire::HealthCheck::Disabled, ..wire::Health::default() };
    }
}

fn shares_socket(project: &ProjectSnapshot, replica: &Replica) -> bool {
    let mounts = |it| project.release_of(it).into_iter().flat_map(|it| &it.spec.container.mounts);
    let isolated =
        project.replicas.iter().filter(|it| it.host_id == replica.host_id && is_isolated(project, it));
    let mut sockets = isolated.flat_map(mounts).filter(|it| {
        matches!(it.source, MountSource::Volume { .. } | MountSource::HostPath { .. })
            && !it.read_only
            && SOCKET_DIRECTORIES.iter().any(|directory| Path::new(&it.target).starts_with(directory))
    });
    crate::mobility::is_stoppable(project, replica)
        && sockets.any(|socket| {
            mounts(replica).any(|it| (&it.source, &it.subpath) == (&socket.source, &socket.subpath))
        })
}
