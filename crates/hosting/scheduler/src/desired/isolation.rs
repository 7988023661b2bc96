//! Cuts a database off from every client while its last dump is taken or a dump is loaded. Withholding its names and
//! ports would not do, because clients keep addresses and connections.

use std::path::Path;

use host_proto::desired as wire;
use hosting_model::database::{Database, data_target};
use hosting_model::hosting::{ProjectSnapshot, Replica};
use hosting_model::service::{Mount, MountSource, StorageKind};

use crate::data_steps::is_isolated;
use crate::hash::spec_hash;
use crate::restore::loaded_by;

/// Not `localhost`: the MariaDB image drops the account `root@HOSTNAME` when it initialises a database.
const HOSTNAME: &str = "isolated";
/// Where databases put their Unix sockets.
const SOCKET_DIRECTORIES: [&str; 3] = ["/run", "/tmp", "/var/run"];
/// Path components that mark a directory as scratch space.
const SCRATCH_NAMES: [&str; 4] = ["log", "logs", "run", "tmp"];

/// Removes an isolated replica's networks, and stops a replica that could reach one through a socket.
pub(super) fn apply(project: &ProjectSnapshot, replica: &Replica, spec: &mut wire::ReplicaSpec) {
    // Only a deployment or a restore isolates a replica, so most projects skip the scans below.
    if project.deployment.is_none() && !project.volumes.iter().any(|volume| volume.state.isolated) {
        return;
    }
    if is_isolated(project, replica) {
        return cut_off(project, replica, spec);
    }
    let can_stop =
        spec.desired == wire::DesiredRun::Running && crate::mobility::is_stoppable(project, replica);
    if can_stop && shares_socket(project, replica) {
        spec.desired = wire::DesiredRun::Stopped;
    }
}

/// Puts a job that loads a dump on its new volume. The service goes on running, so the job can write to nothing else.
pub(super) fn apply_to_loader(project: &ProjectSnapshot, replica: &Replica, spec: &mut wire::ReplicaSpec) {
    let Some(volume) = loaded_by(project, replica) else { return };
    let Some(release) = project.release_of(replica) else { return };
    cut_off(project, replica, spec);
    spec.sole_writer.clear();
    let name = volume.spec.name.base.as_str();
    let anonymous = name.split_once(':').filter(|_| StorageKind::of(name) == StorageKind::Anonymous);
    let anonymous_target = anonymous.map(|(_, target)| target);
    if let Some(target) = anonymous_target {
        spec.inherited_volumes.insert(target.to_owned(), super::engine_volume_name(project, volume));
    }
    let data = Database::of(&release.spec.container).map(|database| data_target(&release.spec, &database));
    let data = data.filter(|target| Some(target.as_str()) == anonymous_target);
    for (mount, sent) in release.spec.container.mounts.iter().zip(&mut spec.mounts) {
        let is_missing = match &sent.source {
            wire::MountSource::Volume { volume_id } => {
                !project.volumes.iter().any(|known| known.id == *volume_id)
            }
            wire::MountSource::HostPath { .. } => false,
            wire::MountSource::File { .. } | wire::MountSource::Tmpfs { .. } => continue,
        };
        if mount.directory().as_deref() == Some(name) || super::uploads::is_in(mount, name) {
            sent.source = wire::MountSource::Volume { volume_id: volume.id.clone() };
            sent.options = wire::MountOptions::default();
            continue;
        }
        // An entrypoint may change the owner of an empty directory, as MongoDB's does with `/data/configdb`. One that
        // could get data, such as a tablespace, stays read-only, so that the load fails instead of losing it.
        let is_empty_stand_in = is_missing && hosting_model::database::is_auxiliary(&mount.target);
        // The engine creates the new volume's mount point in the mount around it.
        let is_around = data.as_ref().is_some_and(|target| Path::new(target).starts_with(&mount.target));
        if !is_scratch_directory(&mount.target) && !is_empty_stand_in && !is_around {
            sent.read_only = true;
        }
        // What stays writable must not reach the running service's files.
        if is_missing || !sent.read_only {
            sent.source = wire::MountSource::Tmpfs { size_bytes: None };
            sent.options = wire::MountOptions { mode: Some(0o1777), ..wire::MountOptions::default() };
        }
    }
}

fn is_scratch_directory(target: &str) -> bool {
    let is_file = Path::new(target).extension().is_some() || target.starts_with("/run/secrets");
    !is_file && target.split('/').any(|component| SCRATCH_NAMES.contains(&component))
}

/// Whether [`cut_off`] has made a replica.
pub(crate) fn is_cut_off(spec: &wire::ReplicaSpec) -> bool {
    spec.engine.network_mode() == Some("none")
        && spec.extra_hosts.contains(&format!("{}:127.0.0.1", spec.service))
}

fn cut_off(project: &ProjectSnapshot, replica: &Replica, spec: &mut wire::ReplicaSpec) {
    spec.networks.clear();
    spec.engine.host_config.insert("NetworkMode".to_owned(), "none".into());
    spec.spec_hash = spec_hash(&format!("{}\0isolated", spec.spec_hash), []);
    // Health checks and restore commands may use the service's names.
    let hostname = spec.hostname.get_or_insert_with(|| HOSTNAME.to_owned()).clone();
    let attachments =
        project.release_of(replica).into_iter().flat_map(|release| &release.spec.container.networks);
    let names =
        attachments.flat_map(|attachment| attachment.aliases.clone()).chain([spec.service.clone(), hostname]);
    spec.extra_hosts = names.map(|name| format!("{name}:127.0.0.1")).collect();
    // The host makes these checks over the network.
    if matches!(spec.health.check, wire::HealthCheck::Http { .. } | wire::HealthCheck::Tcp { .. }) {
        spec.health = wire::Health { check: wire::HealthCheck::Disabled, ..wire::Health::default() };
    }
}

/// Whether a replica mounts a directory in which an isolated one may have its socket.
fn shares_socket(project: &ProjectSnapshot, replica: &Replica) -> bool {
    let own_mounts = mounts_of(project, replica);
    let isolated = project
        .replicas
        .iter()
        .filter(|other| other.host_id == replica.host_id && is_isolated(project, other));
    let mut sockets =
        isolated.flat_map(|database| mounts_of(project, database)).filter(|mount| may_hold_socket(mount));
    sockets.any(|socket| {
        own_mounts.iter().any(|own| own.source == socket.source && own.subpath == socket.subpath)
    })
}

fn mounts_of<'a>(project: &'a ProjectSnapshot, replica: &Replica) -> &'a [Mount] {
    project.release_of(replica).map_or(&[], |release| release.spec.container.mounts.as_slice())
}

fn may_hold_socket(mount: &Mount) -> bool {
    let is_shareable = matches!(mount.source, MountSource::Volume { .. } | MountSource::HostPath { .. });
    if !is_shareable || mount.read_only {
        return false;
    }
    SOCKET_DIRECTORIES.iter().any(|directory| Path::new(&mount.target).starts_with(directory))
}
