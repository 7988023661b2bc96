//! The parts of a create request that depend on what the engine has: the image, and existing volumes.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bollard::models::{ContainerCreateBody, HostConfig, ImageConfig, Mount, MountType, MountVolumeOptions};
use host_proto::DesiredState;
use host_proto::desired::{MountSource, ReplicaSpec, Volume, is_sha256};
use reconcile::StepError;

use super::errors::{refused, with_timeout};
use super::markers::Marker;
use super::{ApiVersion, Engine, spec};

const TIMEOUT: Duration = Duration::from_secs(30);
/// Entrypoints that refuse to run unless they are process 1: s6-overlay and systemd.
const INIT_SYSTEMS: [&str; 3] = ["init", "s6-init", "systemd"];
/// Where a container mounts the volumes that it only holds.
pub(super) const HELD_VOLUMES: &str = "/dev/.muster";
/// What Docker 20.10 to 25 hide from a container, unless the request has a list of its own.
const MASKED_PATHS: [&str; 11] = [
    "/proc/acpi",
    "/proc/asound",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/sys/devices/virtual/powercap",
    "/sys/firmware",
];

/// A bind mount of a directory in a volume does not count as a use of that volume, so `docker volume prune` would delete
/// it under the running container. A mount of the whole volume counts. It is hidden, because it has other services' files.
fn hold_volumes(names: &BTreeSet<&str>, host: &mut HostConfig) {
    if names.is_empty() {
        return;
    }
    for name in names {
        host.mounts.get_or_insert_default().push(Mount {
            typ: Some(MountType::VOLUME),
            source: Some((*name).to_owned()),
            target: Some(format!("{HELD_VOLUMES}/{name}")),
            read_only: Some(true),
            volume_options: Some(MountVolumeOptions { no_copy: Some(true), ..MountVolumeOptions::default() }),
            ..Mount::default()
        });
    }
    let defaults: &[&str] = if host.privileged == Some(true) { &[] } else { &MASKED_PATHS };
    let masked =
        host.masked_paths.get_or_insert_with(|| defaults.iter().map(|&path| path.to_owned()).collect());
    masked.push(HELD_VOLUMES.to_owned());
}

fn has_init_system(image: &ImageConfig, spec: &ReplicaSpec) -> bool {
    // An entrypoint script can start s6-overlay without naming it.
    if image.env.iter().flatten().any(|variable| variable.starts_with("S6_")) {
        return true;
    }
    // Such a script usually ends by executing the command.
    let entrypoint = spec.entrypoint.as_ref().or(image.entrypoint.as_ref());
    let command = spec.command.as_ref().or(image.cmd.as_ref());
    let mut programs = entrypoint.into_iter().chain(command).filter_map(|words| words.first());
    programs.any(|program| INIT_SYSTEMS.iter().any(|name| Path::new(program).ends_with(name)))
}

impl Engine {
    /// Where the files of a volume are on the host.
    pub async fn mountpoint(&self, name: &str) -> Result<PathBuf, StepError> {
        Ok(with_timeout(TIMEOUT, "inspect volume", self.docker.inspect_volume(name)).await?.mountpoint.into())
    }

    /// Mounts inherited anonymous volumes, and disables Docker's init for an image with its own init system.
    pub(super) fn adapt_to_image(image: &ImageConfig, spec: &ReplicaSpec, body: &mut ContainerCreateBody) {
        let host = body.host_config.get_or_insert_default();
        if has_init_system(image, spec) {
            host.init = Some(false);
        }
        for (target, name) in spec.inherited_volumes.iter().filter(|(_, name)| is_sha256(name)) {
            let is_target = |path: &String| Path::new("/").join(path) == Path::new("/").join(target);
            let declared = image.volumes.iter().chain(&body.volumes).flatten().any(is_target);
            let tmpfs = host.tmpfs.iter().flat_map(|it| it.keys());
            if declared && !spec.mounts.iter().map(|it| &it.target).chain(tmpfs).any(is_target) {
                host.mounts.get_or_insert_default().push(Mount {
                    typ: Some(MountType::VOLUME),
                    source: Some(name.clone()),
                    target: Some(target.clone()),
                    ..Mount::default()
                });
            }
        }
    }

    /// Checks volumes that we may not have created, and turns subpaths into bind mounts on engines without them.
    pub(super) async fn resolve_volumes(
        &self,
        desired: &DesiredState,
        spec: &ReplicaSpec,
        body: &mut ContainerCreateBody,
    ) -> Result<(), StepError> {
        let mut bound = BTreeSet::new();
        let requests = body.host_config.iter_mut().flat_map(|it| it.mounts.iter_mut().flatten());
        for (mount, request) in spec.mounts.iter().zip(requests) {
            let MountSource::Volume { volume_id } = &mount.source else { continue };
            let Some(volume) = desired.volume(volume_id) else { continue };
            if volume.origin.is_some() {
                self.check_existing(volume, spec).await?;
            } else if volume.has_data || self.markers.has(Marker::Written(volume)) {
                // The engine would create one that was removed since the volumes were listed.
                with_timeout(TIMEOUT, "inspect volume", self.docker.inspect_volume(&volume.name)).await?;
            }
            if let Some(subpath) =
                mount.options.subpath.as_ref().filter(|_| self.api < ApiVersion::VOLUME_SUBPATH)
            {
                request.source = Some(self.bind_source(volume, subpath).await?);
                request.typ = Some(MountType::BIND);
                request.volume_options = None;
                bound.insert(volume.name.as_str());
            }
        }
        hold_volumes(&bound, body.host_config.get_or_insert_default());
        Ok(())
    }

    /// Checks a pre-existing volume, which may be a bind mount of a host path.
    async fn check_existing(&self, volume: &Volume, spec: &ReplicaSpec) -> Result<(), StepError> {
        let name = &volume.name;
        let operation = format!("external volume {name} (create it with: docker volume create {name})");
        let found = with_timeout(TIMEOUT, &operation, self.docker.inspect_volume(name)).await?;
        let actual =
            Volume { driver: found.driver, options: found.options.into_iter().collect(), ..volume.clone() };
        let host_access = spec.host_access && self.options.permits_host_access();
        if found.labels.contains_key(super::labels::VOLUME) && name.starts_with("muster-") && !host_access {
            return Err(refused(format!(
                "volume {name} is private to a project; share a volume by giving it a name:"
            )));
        }
        spec::volume_options(&self.options, &actual, host_access).map(drop).map_err(|reason| {
            refused(format!("volume {name} needs host access (--allow-host-access): {reason}"))
        })
    }

    /// The engine follows symbolic links in a bind source at every start. A container that can write to a parent of the
    /// source could therefore point it anywhere on the host.
    async fn bind_source(&self, volume: &Volume, subpath: &str) -> Result<String, StepError> {
        let mut writable = volume.uploads.iter().filter(|it| it.writable);
        let nested = writable.any(|outer| {
            volume.uploads.iter().any(|it| {
                it.path != outer.path
                    && [&it.path, &outer.path].iter().any(|path| *path == subpath)
                    && Path::new(&it.path).starts_with(&outer.path)
            })
        });
        if volume.uploads.is_empty() {
            return Err(refused("volume.subpath needs Docker 26 or newer".to_owned()));
        }
        if nested && !self.options.permits_host_access() {
            return Err(refused("a relative bind mount inside a writable one needs Docker 26 or newer; upgrade Docker, mount the outer \
                 one :ro, or run on this host: sudo muster agent host-access allow".to_owned()));
        }
        let root = self.mountpoint(&volume.name).await?;
        let path = root.canonicalize().unwrap_or(root).join(subpath.trim_start_matches('/'));
        match path.canonicalize() {
            Ok(real) if real == path => Ok(real.to_string_lossy().into_owned()),
            Ok(_) => {
                Err(refused(format!("{} is behind a symbolic link; mount the link's target", path.display())))
            }
            Err(error) => Err(refused(format!("{}: {error}", path.display()))),
        }
    }
}
