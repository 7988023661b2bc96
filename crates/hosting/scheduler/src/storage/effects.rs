//! Compares a project as it runs with the project as it would run, and returns the effects on data and containers.
//! Plans print them, and the guard holds those that nobody has confirmed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use host_proto::id::HostId;
use host_proto::inventory::{Storage, same_image};
use hosting_model::hosting::{Effect, Phase, ProjectSnapshot, Release, Replica, Service};
use hosting_model::service::{Mount, MountSource, Order, bind};

use super::{WritableMount, desired_order, storage_of, writable_mounts, writes};
use crate::anonymous;
use crate::desired::{container_name, engine_volume_name};

/// Effects with their descriptions. Related effects can share one.
pub type Effects = BTreeMap<Effect, String>;

/// Returns the effects of going from `before` to `after`, which is `None` for a project that no longer exists. With a
/// `host`, `before` is that host's part of the project, and services on other hosts are ignored.
///
/// The current releases of `before` are compared with the desired ones of `after`, so a deployment has the same effects
/// at every step, and an automatic rollback has none.
pub fn effects(before: &ProjectSnapshot, after: Option<&ProjectSnapshot>, host: Option<&HostId>) -> Effects {
    find_effects(before, after, host)
        .into_iter()
        .map(|(effect, text)| (effect, model::wording::sentence(text)))
        .collect()
}

fn find_effects(before: &ProjectSnapshot, after: Option<&ProjectSnapshot>, host: Option<&HostId>) -> Effects {
    let mut effects = forgotten(before, after);
    let Some(after) = after else { return effects };
    let comparison = Comparison { before, after, host };
    effects.extend(comparison.deleted_volumes());
    for service in after.services.iter().filter(|it| comparison.is_on_host(it)) {
        let (current, next) = (comparison.current(service), after.desired(service).release);
        effects.extend(next.into_iter().flat_map(|it| comparison.added_writers(service, it)));
        if current.map(|it| &it.spec) == next.map(|it| &it.spec) {
            continue;
        }
        if let Some(next) = next {
            effects.extend(comparison.concurrent_replicas(service, next));
            effects.extend(comparison.second_services(service, next));
        }
        let Some(current) = current else { continue };
        effects.extend(comparison.anonymous_volumes(service, current, next));
        effects.extend(match next {
            Some(next) => comparison.changed_paths(service, current, next),
            None => comparison.removal(service, current),
        });
        if let Some(change) =
            next.and_then(|it| super::major_version::major_change_of(before, service, current, it))
        {
            if change.reloads {
                // The reload carries the data to its new mount point.
                effects.remove(&Effect::PathLosesData(service.id.clone(), change.targets[0].clone()));
            }
            effects.insert(
                Effect::MajorVersion(service.id.clone(), change.to.to_string()),
                change.describe(&service.name),
            );
        }
    }
    effects
}

/// Containers and volumes whose records are gone, although nothing removed them.
fn forgotten(before: &ProjectSnapshot, after: Option<&ProjectSnapshot>) -> Effects {
    let known: BTreeSet<_> =
        after.into_iter().flat_map(ProjectSnapshot::containers).map(|it| &it.id).collect();
    let containers = before.containers().filter(|it| it.phase != Phase::Removing && !known.contains(&it.id));
    let containers = containers.map(|it| {
        let service = before.service_of(it).map_or("", |it| &it.name);
        let name = container_name(&before.project.name, service, it.number, &it.id);
        let text = format!("container {name} is removed, because the database has forgotten it");
        (Effect::ContainerForgotten(it.id.clone()), text)
    });
    let volumes = before.volumes.iter().filter(|it| !it.pending_deletion).filter_map(|old| {
        let is_attached = after.into_iter().flat_map(|it| &it.volumes).any(|it| {
            (&it.id, &it.host_id) == (&old.id, &old.host_id)
                && (&it.spec.name, &it.spec.engine_name) == (&old.spec.name, &old.spec.engine_name)
        });
        (!is_attached).then(|| {
            let (name, key) = (engine_volume_name(before, old), &old.spec.name);
            (
                Effect::VolumeDetached(old.id.clone()),
                format!("volume {name} is kept, but no longer used as `{key}`"),
            )
        })
    });
    containers.chain(volumes).collect()
}

/// Returns the source of a mount as a Compose file names it.
pub(super) fn source(mount: &Mount) -> String {
    match (&mount.source, mount.bind_subpath(), &mount.subpath) {
        (_, Some(subpath), _) => bind::relative_path(subpath),
        (MountSource::Volume { volume, .. }, _, Some(subpath)) => format!("{volume}/{subpath}"),
        (MountSource::Volume { volume: name, .. } | MountSource::HostPath { path: name, .. }, ..) => {
            name.clone()
        }
        (MountSource::Secret { secret: name, .. } | MountSource::Config { config: name, .. }, ..) => {
            name.clone()
        }
        (MountSource::Tmpfs { .. }, ..) => "tmpfs".to_owned(),
    }
}

/// The paths that a release lists in a map of its Engine API fields.
fn engine_paths(field: Option<&serde_json::Value>) -> impl Iterator<Item = &str> {
    field.and_then(|it| it.as_object()).into_iter().flat_map(|it| it.keys().map(String::as_str))
}

/// The mount points of the anonymous volumes that a release declares.
pub(super) fn declared_volumes(release: &Release) -> BTreeSet<&str> {
    engine_paths(release.spec.container.engine.config.get("Volumes")).collect()
}

fn tmpfs_targets(release: &Release) -> impl Iterator<Item = &str> {
    let container = &release.spec.container;
    let mounts = container.mounts.iter().filter(|it| matches!(it.source, MountSource::Tmpfs { .. }));
    mounts.map(|it| it.target.as_str()).chain(engine_paths(container.engine.host_config.get("Tmpfs")))
}

fn has_mount_at(release: &Release, target: &str) -> bool {
    release.spec.container.mounts.iter().any(|it| it.target == target)
        || tmpfs_targets(release).any(|it| it == target)
}

fn loses_data(service: &Service, path: &str, text: String) -> (Effect, String) {
    (Effect::PathLosesData(service.id.clone(), path.to_owned()), text)
}

/// Storage is always resolved in `after`, so that two releases differ only in their mounts. A change of the volume
/// behind a name is an effect of its own.
struct Comparison<'a> {
    before: &'a ProjectSnapshot,
    after: &'a ProjectSnapshot,
    host: Option<&'a HostId>,
}

impl<'a> Comparison<'a> {
    fn current(&self, service: &Service) -> Option<&'a Release> {
        let before = self.before.services.iter().find(|it| it.id == service.id)?;
        self.before.releases.get(before.current.as_ref()?)
    }

    fn includes(&self, host: &HostId) -> bool {
        self.host.is_none_or(|it| it == host)
    }

    fn is_on_host(&self, service: &Service) -> bool {
        let mut replicas = self.before.replicas_of(&service.id).chain(self.after.replicas_of(&service.id));
        let has_volume = |release: &Release| {
            self.before.volumes.iter().any(|it| release.spec.shared.volume(&it.spec.name).is_some())
        };
        self.host.is_none()
            || replicas.any(|it| self.includes(&it.host_id))
            || self.current(service).is_some_and(has_volume)
            || !anonymous::targets(self.before, service).is_empty()
    }

    /// The new services that may take over from a removed one. On a host, the removal needs a confirmation anyway.
    fn successors(&self) -> impl Iterator<Item = (&'a Service, &'a Release)> {
        let new = self.after.services.iter().filter(|it| self.host.is_none() && self.current(it).is_none());
        new.filter_map(|it| Some((it, self.after.desired(it).release?)))
    }

    fn deleted_volumes(&self) -> impl Iterator<Item = (Effect, String)> {
        let marked = self.after.volumes.iter().filter(|it| it.pending_deletion && self.includes(&it.host_id));
        let new = marked
            .filter(|it| !self.before.volumes.iter().any(|old| old.id == it.id && old.pending_deletion));
        new.map(|it| {
            let name = engine_volume_name(self.after, it);
            (
                Effect::VolumeDeleted(it.id.clone()),
                format!("volume {name} is moved to the trash with its data"),
            )
        })
    }

    /// The mounts of a release that show this storage.
    fn mounts_of(&self, release: &'a Release, storage: &Storage) -> Vec<&'a Mount> {
        let shows =
            |it: &&Mount| storage_of(self.after, release, it, None).is_some_and(|it| it.0 == *storage);
        release.spec.container.mounts.iter().filter(shows).collect()
    }

    fn changed_paths(&self, service: &Service, current: &'a Release, next: &'a Release) -> Effects {
        let (name, mut effects, mut unused) = (&service.name, Effects::new(), Vec::new());
        for WritableMount { mount, storage, .. } in writable_mounts(self.after, current, None) {
            let (target, old) = (&mount.target, source(mount));
            let kept = self.mounts_of(next, &storage);
            if kept.iter().any(|it| it.target == *target) {
                effects.extend(self.covering_mounts(current, next, mount).map(|path| {
                    let text = format!("{name}: a new mount hides the data of `{old}` at {path}");
                    loses_data(service, path, text)
                }));
                continue;
            }
            let replacement = next.spec.container.mounts.iter().find(|it| it.target == *target);
            let text = match (replacement.map(source).filter(|it| *it != old), kept.first()) {
                (Some(new), _) => format!("{name} mounts `{new}` at {target} instead of `{old}`"),
                (None, Some(moved)) => describe_move(name, mount, moved),
                (None, None) => {
                    unused.push(mount);
                    continue;
                }
            };
            effects.extend([loses_data(service, target, text)]);
        }
        let sources: Vec<_> = unused.iter().map(|it| format!("`{}`", source(it))).collect();
        let verb = if sources.len() == 1 { "is" } else { "are" };
        let text = format!("{name} does not use {}, which {verb} kept", sources.join(", "));
        effects.extend(unused.iter().map(|it| loses_data(service, &it.target, text.clone())));
        effects
    }

    /// The new mount points below a data mount. Configuration files are commonly mounted there, and hide no data.
    fn covering_mounts(
        &self,
        current: &'a Release,
        next: &'a Release,
        data: &'a Mount,
    ) -> impl Iterator<Item = &'a str> + use<'a> {
        let writable = writable_mounts(self.after, next, None).into_iter().map(|it| it.mount.target.as_str());
        writable
            .chain(tmpfs_targets(next))
            .filter(move |it| Path::new(it).starts_with(&data.target) && !has_mount_at(current, it))
    }

    fn removal(&self, service: &Service, current: &'a Release) -> Effects {
        let mut effects = Effects::new();
        // A plan lists the services that it removes by itself.
        if self.host.is_some() && self.before.replicas_of(&service.id).any(Replica::is_active) {
            let text = format!("{} is removed; its volumes are kept", service.name);
            effects.insert(Effect::ServiceRemoved(service.id.clone()), text);
        }
        for WritableMount { mount, storage, .. } in writable_mounts(self.after, current, None) {
            let heirs = || {
                self.successors().flat_map(|(heir, release)| {
                    self.mounts_of(release, &storage).into_iter().map(move |it| (heir, it))
                })
            };
            if let Some((heir, moved)) =
                heirs().next().filter(|_| heirs().all(|(_, it)| it.target != mount.target))
            {
                effects.extend([loses_data(service, &mount.target, describe_move(&heir.name, mount, moved))]);
            }
            // A new service with the same image is probably this one under another name.
            let image = current.spec.container.image.to_string();
            let mut renamed =
                self.successors().filter(|(_, it)| same_image(&image, &it.spec.container.image.to_string()));
            if let Some((heir, _)) = renamed.next().filter(|_| heirs().next().is_none()) {
                let (heir, old, name) = (&heir.name, source(mount), &service.name);
                let text =
                    format!("{heir} starts without the data in `{old}`, which {name} used; it is kept");
                effects.extend([loses_data(service, &mount.target, text)]);
            }
        }
        effects
    }

    /// Anonymous volumes belong to a service name and a mount point, so changing either leaves them behind.
    fn anonymous_volumes(&self, service: &Service, current: &Release, next: Option<&Release>) -> Effects {
        let is_orphaned = |target: &&str| match next {
            None => self.successors().next().is_some(),
            Some(next) => {
                (has_mount_at(next, target) && !has_mount_at(current, target))
                    || (declared_volumes(current).contains(target)
                        && !declared_volumes(next).contains(target))
            }
        };
        let orphaned = anonymous::targets(self.before, service).into_iter().filter(is_orphaned);
        let describe = |it: &str| {
            format!("the anonymous volume of {} at {it} is kept, but no longer used", service.name)
        };
        orphaned.map(|it| loses_data(service, it, describe(it))).collect()
    }

    /// The mounts that tolerate only one writer. Uploaded files are content that the user has a copy of.
    fn exclusive_mounts(&self, release: &'a Release) -> Vec<WritableMount<'a>> {
        let spec = &release.spec;
        if spec.one_shot || spec.placement.share_volumes {
            return Vec::new();
        }
        let mut mounts = writable_mounts(self.after, release, None);
        mounts.retain(|it| !is_scratch(it.mount) || super::is_database(&spec.container));
        mounts.retain(|it| {
            it.mount
                .bind_subpath()
                .and_then(|it| spec.container.uploads.get(it))
                .is_none_or(|it| it.files == 0)
        });
        mounts
    }

    /// Two database servers on one directory corrupt it, so a replica count alone does not permit sharing. Replicas that
    /// already share their data may go on.
    fn concurrent_replicas(&self, service: &Service, next: &'a Release) -> Effects {
        let count = next.spec.scale.count();
        let sharing = self.current(service).filter(|it| it.spec.scale.count() > 1);
        let mounts = self.exclusive_mounts(next).into_iter();
        let new = mounts.filter(|it| count > 1 && !writes(self.after, sharing, &it.storage));
        new.map(|it| second_replica(service, it.mount, count)).collect()
    }

    /// A replica that would start beside another writer of its service, although its release does not ask for that.
    fn added_writers(&self, service: &Service, next: &'a Release) -> Effects {
        let runs = |it: &&Replica| matches!(it.phase, Phase::Starting | Phase::Serving);
        let running =
            || self.after.replicas_of(&service.id).filter(runs).filter(|it| self.includes(&it.host_id));
        let is_added =
            |it: &&Replica| it.release_id == next.id && self.before.replica(&it.id).filter(runs).is_none();
        if next.spec.scale.count() > 1 || desired_order(self.after, next) == Order::StartFirst {
            return Effects::new();
        }
        let has_rival = |mount: &WritableMount<'_>| {
            running().filter(is_added).any(|new| {
                running().any(|it| {
                    it.id != new.id
                        && it.host_id == new.host_id
                        && writes(self.after, self.after.release_of(it), &mount.storage)
                })
            })
        };
        let contested = self.exclusive_mounts(next).into_iter().filter(has_rival);
        contested.map(|it| second_replica(service, it.mount, "several")).collect()
    }

    /// Services share volumes on purpose, but a copy of a service's definition is a second server on the same data.
    fn second_services(&self, service: &Service, next: &'a Release) -> Effects {
        let mut effects = Effects::new();
        for other in self.after.services.iter().filter(|it| it.id != service.id) {
            let Some(theirs) = self.after.desired(other).release else { continue };
            let known = self.current(service).zip(self.current(other));
            let known = known.map(|(one, other)| self.duplicated_mounts(one, other)).unwrap_or_default();
            for mount in self.duplicated_mounts(next, theirs) {
                if known.iter().any(|it| it.target == mount.target) {
                    continue;
                }
                let (first, second) =
                    if service.name < other.name { (service, other) } else { (other, service) };
                let text = format!(
                    "{} and {} run the same program and both write to `{}`, which corrupts a database; set \
                     x-muster.share_volumes if the application supports concurrent writers",
                    first.name,
                    second.name,
                    source(mount)
                );
                effects.insert(Effect::SecondService(second.id.clone(), mount.target.clone()), text);
            }
        }
        effects
    }

    /// The volumes that two releases of the same program write at the same mount point.
    fn duplicated_mounts(&self, one: &'a Release, other: &'a Release) -> Vec<&'a Mount> {
        let (a, b) = (&one.spec.container, &other.spec.container);
        let are_copies = one.spec.scale.count().min(other.spec.scale.count()) > 0
            && one.spec.placement.host == other.spec.placement.host
            && (&a.entrypoint, &a.command) == (&b.entrypoint, &b.command)
            && same_image(&a.image.to_string(), &b.image.to_string());
        if !are_copies {
            return Vec::new();
        }
        let theirs = self.exclusive_mounts(other);
        let is_duplicated = |own: &WritableMount<'_>| {
            own.storage.volume.is_some()
                && theirs.iter().any(|it| it.mount.target == own.mount.target && it.storage == own.storage)
        };
        self.exclusive_mounts(one).into_iter().filter(is_duplicated).map(|it| it.mount).collect()
    }
}

/// Caches, logs and temporary files, which workers commonly share.
fn is_scratch(mount: &Mount) -> bool {
    let is_cache = |word: &str| matches!(word, "cache" | "caches");
    let directory = mount.target.trim_end_matches('/').rsplit('/').next();
    mount.target.split(['/', '.', '-', '_']).any(is_cache)
        || source(mount).split(['/', '.', '-', '_']).any(is_cache)
        || mount.target.split('/').any(|it| matches!(it, "log" | "logs"))
        || matches!(directory, Some("tmp" | "temp"))
}

fn describe_move(service: &str, old: &Mount, new: &Mount) -> String {
    let (source, from, to) = (source(old), &old.target, &new.target);
    format!("{service} mounts `{source}` at {to} instead of {from}, so {from} loses its data")
}

fn second_replica(service: &Service, mount: &Mount, count: impl std::fmt::Display) -> (Effect, String) {
    let text = format!(
        "{}: {count} replicas would write to `{}` at the same time, which corrupts a database; run one replica, \
         mount it read-only, or set x-muster.share_volumes if the application supports concurrent writers",
        service.name,
        source(mount)
    );
    (Effect::SecondReplica(service.id.clone(), mount.target.clone()), text)
}
