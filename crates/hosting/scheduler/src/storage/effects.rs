//! Compares a project as it runs with the project as it would run, and returns the effects on data and containers.
//! Plans print them, and the guard holds those that nobody has confirmed.

pub(super) mod description;
mod second_writers;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use description::Description;
pub use description::SecondReplica;
use host_proto::id::HostId;
use host_proto::inventory::Storage;
use hosting_model::database::{Database, mount_at};
use hosting_model::hosting::{Effect, Phase, ProjectSnapshot, Release, Replica, Service, VolumePlacement};
use hosting_model::service::{Mount, MountSource, bind};

use super::current_release;
use super::major_version::major_change_of;
use super::mounts::{WritableMount, same_application, storage_of, writable_mounts};
use crate::anonymous;
use crate::desired::{container_name, engine_volume_name};
use crate::restore::ServiceRelease;

/// Effects with their texts, which are only shown. Related effects can share one.
pub type Effects = BTreeMap<Effect, String>;

pub(super) type DescribedEffects = BTreeMap<Effect, Description>;

/// Returns the effects of going from `before` to `after`, which is `None` for a project that no longer exists. With a
/// `host`, `before` is that host's part of the project, and services on other hosts are ignored.
///
/// The current releases of `before` are compared with the desired ones of `after`, so a deployment has the same effects
/// at every step, and an automatic rollback has none.
pub fn effects(before: &ProjectSnapshot, after: Option<&ProjectSnapshot>, host: Option<&HostId>) -> Effects {
    find_effects(before, after, host)
        .into_iter()
        .map(|(effect, description)| (effect, model::wording::sentence(description.to_string())))
        .collect()
}

pub(super) fn find_effects(
    before: &ProjectSnapshot,
    after: Option<&ProjectSnapshot>,
    host: Option<&HostId>,
) -> DescribedEffects {
    let effects = forgotten(before, after);
    let Some(after) = after else { return effects };
    let mut comparison = Comparison { before, after, host, effects };
    comparison.deleted_volumes();
    for service in &after.services {
        if comparison.is_on_host(service) {
            comparison.compare_service(service);
        }
    }
    comparison.effects
}

/// Containers and volumes whose records are gone, although nothing removed them.
fn forgotten(before: &ProjectSnapshot, after: Option<&ProjectSnapshot>) -> DescribedEffects {
    let mut effects = DescribedEffects::new();
    let known: BTreeSet<_> =
        after.into_iter().flat_map(ProjectSnapshot::containers).map(|replica| &replica.id).collect();
    for replica in before.containers() {
        if replica.phase == Phase::Removing || known.contains(&replica.id) {
            continue;
        }
        let service = before.service_of(replica).map_or("", |service| &service.name);
        let container = container_name(&before.project.name, service, replica.number, &replica.id);
        effects.insert(
            Effect::ContainerForgotten(replica.id.clone()),
            Description::ContainerForgotten { container },
        );
    }
    for volume in &before.volumes {
        if volume.pending_deletion || after.is_some_and(|after| is_still_attached(after, volume)) {
            continue;
        }
        let description = Description::VolumeDetached {
            engine_name: engine_volume_name(before, volume),
            volume: volume.spec.name.to_string(),
        };
        effects.insert(Effect::VolumeDetached(volume.id.clone()), description);
    }
    effects
}

/// Whether a volume's name in the project still leads to the same data.
fn is_still_attached(after: &ProjectSnapshot, old: &VolumePlacement) -> bool {
    let mut records = after.volumes.iter().filter(|new| new.id == old.id && new.host_id == old.host_id);
    records.any(|new| new.spec.name == old.spec.name && new.spec.engine_name == old.spec.engine_name)
}

/// Returns the source of a mount as a Compose file names it.
pub(super) fn source(mount: &Mount) -> String {
    if let Some(subpath) = mount.bind_subpath() {
        return bind::relative_path(subpath);
    }
    match &mount.source {
        MountSource::Volume { volume, .. } => match &mount.subpath {
            Some(subpath) => format!("{volume}/{subpath}"),
            None => volume.clone(),
        },
        MountSource::HostPath { path, .. } => path.clone(),
        MountSource::Secret { secret, .. } => secret.clone(),
        MountSource::Config { config, .. } => config.clone(),
        MountSource::Tmpfs { .. } => "tmpfs".to_owned(),
    }
}

/// The paths that a release lists in a map of its Engine API fields.
fn engine_paths(field: Option<&serde_json::Value>) -> impl Iterator<Item = &str> {
    field.and_then(serde_json::Value::as_object).into_iter().flatten().map(|(path, _)| path.as_str())
}

/// The mount points of the anonymous volumes that a release declares.
pub(super) fn declared_volumes(release: &Release) -> BTreeSet<&str> {
    engine_paths(release.spec.container.engine.config.get("Volumes")).collect()
}

fn tmpfs_targets(release: &Release) -> impl Iterator<Item = &str> {
    let container = &release.spec.container;
    let mounts = container.mounts.iter().filter(|mount| matches!(mount.source, MountSource::Tmpfs { .. }));
    mounts.map(|mount| mount.target.as_str()).chain(engine_paths(container.engine.host_config.get("Tmpfs")))
}

fn has_mount_at(release: &Release, target: &str) -> bool {
    mount_at(&release.spec, target).is_some() || tmpfs_targets(release).any(|tmpfs| tmpfs == target)
}

/// Whether the next release no longer has the anonymous volume at this mount point.
fn drops_anonymous_volume(current: &Release, next: &Release, target: &str) -> bool {
    let is_covered = has_mount_at(next, target) && !has_mount_at(current, target);
    let is_undeclared =
        declared_volumes(current).contains(target) && !declared_volumes(next).contains(target);
    is_covered || is_undeclared
}

fn mount_moved(service: &Service, old: &Mount, new: &Mount) -> Description {
    Description::MountMoved {
        service: service.name.clone(),
        data: source(old),
        from: old.target.clone(),
        to: new.target.clone(),
    }
}

/// Storage is always resolved in `after`, so that two releases differ only in their mounts. A change of the volume
/// behind a name is an effect of its own.
struct Comparison<'a> {
    before: &'a ProjectSnapshot,
    after: &'a ProjectSnapshot,
    host: Option<&'a HostId>,
    effects: DescribedEffects,
}

impl<'a> Comparison<'a> {
    fn compare_service(&mut self, service: &Service) {
        let current = self.current(service);
        let Some(next) = self.after.desired(service).release else {
            if let Some(current) = current {
                self.removal(service, current);
            }
            return;
        };
        self.added_writers(service, next);
        if current.is_some_and(|current| current.spec == next.spec) {
            return;
        }
        self.concurrent_replicas(service, next);
        self.second_services(service, next);
        let Some(current) = current else { return };
        for target in anonymous::targets(self.before, service) {
            if drops_anonymous_volume(current, next, target) {
                self.add_unused_anonymous_volume(service, target);
            }
        }
        self.changed_paths(service, current, next);
        self.major_version(service, current, next);
        self.reload_in_progress(service, current);
    }

    fn current(&self, service: &Service) -> Option<&'a Release> {
        let old = self.before.services.iter().find(|old| old.id == service.id)?;
        let deployed = self.before.desired(old).release;
        if self.is_next_deployment() && deployed.map(|release| &release.id) == service.current.as_ref() {
            // Its deployment ended before the host heard of that, and the next plan started from this release.
            return deployed;
        }
        current_release(self.before, old)
    }

    /// Whether a host goes straight from one deployment to another.
    fn is_next_deployment(&self) -> bool {
        let deployments = self.before.deployment.as_ref().zip(self.after.deployment.as_ref());
        deployments.is_some_and(|(sent, next)| sent.id != next.id)
    }

    fn includes(&self, host: &HostId) -> bool {
        self.host.is_none_or(|compared| compared == host)
    }

    /// Whether a service has containers or data on the host that is compared.
    fn is_on_host(&self, service: &Service) -> bool {
        let Some(host) = self.host else { return true };
        let mut replicas = self.before.replicas_of(&service.id).chain(self.after.replicas_of(&service.id));
        if replicas.any(|replica| replica.host_id == *host) {
            return true;
        }
        if !anonymous::targets(self.before, service).is_empty() {
            return true;
        }
        let Some(current) = self.current(service) else { return false };
        self.before.volumes.iter().any(|volume| current.spec.shared.declaration(&volume.spec.name).is_some())
    }

    fn add_data_loss(&mut self, service: &Service, path: &str, description: Description) {
        self.effects.insert(Effect::PathLosesData(service.id.clone(), path.to_owned()), description);
    }

    fn add_unused_anonymous_volume(&mut self, service: &Service, path: &str) {
        let description =
            Description::AnonymousVolumeUnused { service: service.name.clone(), path: path.to_owned() };
        self.add_data_loss(service, path, description);
    }

    fn deleted_volumes(&mut self) {
        for volume in &self.after.volumes {
            if !volume.pending_deletion || !self.includes(&volume.host_id) {
                continue;
            }
            let was_marked =
                self.before.volumes.iter().any(|old| old.id == volume.id && old.pending_deletion);
            if !was_marked {
                let engine_name = engine_volume_name(self.after, volume);
                self.effects.insert(
                    Effect::VolumeDeleted(volume.id.clone()),
                    Description::VolumeDeleted { engine_name },
                );
            }
        }
    }

    /// The mounts of a release that show this storage.
    fn mounts_of(&self, release: &'a Release, storage: &Storage) -> Vec<&'a Mount> {
        let mounts = release.spec.container.mounts.iter();
        mounts
            .filter(|mount| storage_of(self.after, release, mount, None).as_ref() == Some(storage))
            .collect()
    }

    fn changed_paths(&mut self, service: &Service, current: &'a Release, next: &'a Release) {
        let mut unused = Vec::new();
        for WritableMount { mount, storage, .. } in writable_mounts(self.after, current) {
            let path = &mount.target;
            let next_mounts = self.mounts_of(next, &storage);
            if next_mounts.iter().any(|new| new.target == *path) {
                self.covering_mounts(service, current, next, mount);
                continue;
            }
            let data = source(mount);
            if let Some(replacement) = mount_at(&next.spec, path).map(source)
                && replacement != data
            {
                let description = Description::DataReplaced {
                    service: service.name.clone(),
                    data,
                    path: path.clone(),
                    replacement,
                };
                self.add_data_loss(service, path, description);
            } else if let Some(moved) = next_mounts.first() {
                self.add_data_loss(service, path, mount_moved(service, mount, moved));
            } else {
                unused.push(mount);
            }
        }
        let data = unused.iter().copied().map(source).collect();
        let description = Description::DataUnused { service: service.name.clone(), data };
        for mount in unused {
            self.add_data_loss(service, &mount.target, description.clone());
        }
    }

    /// New mounts below a data mount. Configuration files are commonly mounted there, and hide no data.
    fn covering_mounts(&mut self, service: &Service, current: &Release, next: &Release, data: &Mount) {
        let writable =
            writable_mounts(self.after, next).into_iter().map(|written| written.mount.target.as_str());
        for path in writable.chain(tmpfs_targets(next)) {
            if Path::new(path).starts_with(&data.target) && !has_mount_at(current, path) {
                let description = Description::DataHidden {
                    service: service.name.clone(),
                    data: source(data),
                    path: path.to_owned(),
                };
                self.add_data_loss(service, path, description);
            }
        }
    }

    fn major_version(&mut self, service: &Service, current: &Release, next: &Release) {
        let Some(change) = major_change_of(self.before, service, current, next) else { return };
        if change.reloads {
            // The reload carries the data to its new mount point.
            self.effects.remove(&Effect::PathLosesData(service.id.clone(), change.old_target.clone()));
        }
        let effect = Effect::MajorVersion(service.id.clone(), change.to.to_string());
        self.effects.insert(effect, Description::MajorVersion { service: service.name.clone(), change });
    }

    /// The plan may have had the old version from a replica that has stopped since. Its reload still carries the data.
    fn reload_in_progress(&mut self, service: &Service, current: &Release) {
        // To a plan, the deployment in progress is another change.
        if self.host.is_none() {
            return;
        }
        if !self.after.deployment.as_ref().is_some_and(|deployment| deployment.data.reloads(&service.name)) {
            return;
        }
        let Some(database) = Database::of(&current.spec.container) else { return };
        self.effects.retain(|effect, _| {
            !matches!(effect, Effect::PathLosesData(id, path) if *id == service.id && database.is_below(path))
        });
    }

    fn removal(&mut self, service: &Service, current: &'a Release) {
        // A plan lists the services that it removes by itself, and needs only what a rename would lose. On a host, the
        // confirmation of the removal covers that.
        if self.host.is_none() {
            return self.possible_rename(service, current);
        }
        if self.before.replicas_of(&service.id).any(Replica::is_active) {
            let description = Description::ServiceRemoved { service: service.name.clone() };
            self.effects.insert(Effect::ServiceRemoved(service.id.clone()), description);
        }
    }

    /// Any new service may take over from a removed one.
    fn possible_rename(&mut self, service: &Service, current: &'a Release) {
        let successors = self.new_services();
        if successors.is_empty() {
            return;
        }
        // Anonymous volumes belong to a service's name.
        for target in anonymous::targets(self.before, service) {
            self.add_unused_anonymous_volume(service, target);
        }
        let removed = ServiceRelease { service, release: current };
        for written in writable_mounts(self.after, current) {
            if let Some(description) = self.lost_in_rename(removed, &written, &successors) {
                self.add_data_loss(service, &written.mount.target, description);
            }
        }
    }

    fn new_services(&self) -> Vec<ServiceRelease<'a>> {
        let mut new = Vec::new();
        for service in &self.after.services {
            if self.current(service).is_none()
                && let Some(release) = self.after.desired(service).release
            {
                new.push(ServiceRelease { service, release });
            }
        }
        new
    }

    fn lost_in_rename(
        &self,
        removed: ServiceRelease<'_>,
        old: &WritableMount<'_>,
        successors: &[ServiceRelease<'a>],
    ) -> Option<Description> {
        let mut moved = None;
        for successor in successors {
            for mount in self.mounts_of(successor.release, &old.storage) {
                if mount.target == old.mount.target {
                    return None;
                }
                moved.get_or_insert_with(|| mount_moved(successor.service, old.mount, mount));
            }
        }
        if moved.is_some() {
            return moved;
        }
        // A new service with the same image is probably this one under another name.
        let renamed =
            successors.iter().find(|successor| same_application(removed.release, successor.release))?;
        Some(Description::RenamedWithoutData {
            service: removed.service.name.clone(),
            successor: renamed.service.name.clone(),
            data: source(old.mount),
        })
    }
}
