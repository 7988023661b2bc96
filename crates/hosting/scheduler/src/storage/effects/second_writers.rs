//! The effects that give data a second writer within its project: another replica, or a copy of its service.

use host_proto::inventory::Storage;
use hosting_model::database::is_database;
use hosting_model::hosting::{Effect, Phase, Release, Replica, Service};
use hosting_model::service::{Mount, Order};

use super::{Comparison, Description, SecondReplica, source};
use crate::storage::desired_order;
use crate::storage::mounts::{WritableMount, has_uploaded_files, same_application, writable_mounts, writes};

impl<'a> Comparison<'a> {
    /// The mounts that tolerate only one writer.
    fn exclusive_mounts(&self, release: &'a Release) -> Vec<WritableMount<'a>> {
        let spec = &release.spec;
        if spec.one_shot || spec.placement.share_volumes {
            return Vec::new();
        }
        let mut mounts = writable_mounts(self.after, release);
        mounts.retain(|written| !is_scratch(written.mount) || is_database(&spec.container));
        // Uploaded files are content that the user has a copy of.
        mounts.retain(|written| !has_uploaded_files(release, written.mount));
        mounts
    }

    /// Two database servers on one directory corrupt it, so a replica count alone does not permit sharing.
    pub(super) fn concurrent_replicas(&mut self, service: &Service, next: &'a Release) {
        let count = next.spec.scale.count();
        if count <= 1 {
            return;
        }
        let replicated = self.current(service).filter(|current| current.spec.scale.count() > 1);
        for WritableMount { mount, storage, .. } in self.exclusive_mounts(next) {
            // Replicas that already share their data may go on.
            if !writes(self.after, replicated, &storage) {
                self.add_second_replica(service, mount, Some(count));
            }
        }
    }

    /// A replica that would start beside another writer of its service, although its release does not ask for that.
    pub(super) fn added_writers(&mut self, service: &Service, next: &'a Release) {
        if next.spec.scale.count() > 1 || desired_order(self.after, next) == Order::StartFirst {
            return;
        }
        for replica in self.after.replicas_of(&service.id) {
            if replica.release_id != next.id || !self.starts(replica) {
                continue;
            }
            for WritableMount { mount, storage, .. } in self.exclusive_mounts(next) {
                if self.has_rival(replica, &storage) {
                    self.add_second_replica(service, mount, None);
                }
            }
        }
    }

    fn starts(&self, replica: &Replica) -> bool {
        let ran_before = self.before.replica(&replica.id).is_some_and(should_run);
        self.includes(&replica.host_id) && should_run(replica) && !ran_before
    }

    /// Whether another replica of the same service writes to this storage on the same host.
    fn has_rival(&self, replica: &Replica, storage: &Storage) -> bool {
        let siblings = self.after.replicas_of(&replica.service_id);
        let mut local = siblings.filter(|other| other.id != replica.id && other.host_id == replica.host_id);
        local.any(|other| should_run(other) && writes(self.after, self.after.release_of(other), storage))
    }

    fn add_second_replica(&mut self, service: &Service, mount: &Mount, count: Option<u32>) {
        let effect = Effect::SecondReplica(service.id.clone(), mount.target.clone());
        let replicas = SecondReplica { service: service.name.clone(), data: source(mount), count };
        self.effects.insert(effect, Description::SecondReplica(replicas));
    }

    /// Services share volumes on purpose, but a copy of a service's definition is a second server on the same data.
    pub(super) fn second_services(&mut self, service: &Service, next: &'a Release) {
        for other in self.after.services.iter().filter(|other| other.id != service.id) {
            let Some(other_next) = self.after.desired(other).release else { continue };
            let already_shared = match (self.current(service), self.current(other)) {
                (Some(current), Some(other_current)) => self.duplicated_mounts(current, other_current),
                _ => Vec::new(),
            };
            // The pair has one effect, whichever of the two is compared.
            let (first, second) = if service.name < other.name { (service, other) } else { (other, service) };
            for mount in self.duplicated_mounts(next, other_next) {
                if already_shared.iter().any(|shared| shared.target == mount.target) {
                    continue;
                }
                self.effects.insert(
                    Effect::SecondService(second.id.clone(), mount.target.clone()),
                    Description::SecondService {
                        first: first.name.clone(),
                        second: second.name.clone(),
                        data: source(mount),
                    },
                );
            }
        }
    }

    /// The volumes that two releases of the same program write at the same mount point.
    fn duplicated_mounts(&self, one: &'a Release, other: &'a Release) -> Vec<&'a Mount> {
        if !are_duplicates(one, other) {
            return Vec::new();
        }
        let other_mounts = self.exclusive_mounts(other);
        let mut duplicated = Vec::new();
        for WritableMount { mount, storage, .. } in self.exclusive_mounts(one) {
            let is_in_both = other_mounts
                .iter()
                .any(|theirs| theirs.mount.target == mount.target && theirs.storage == storage);
            if is_in_both && storage.volume.is_some() {
                duplicated.push(mount);
            }
        }
        duplicated
    }
}

fn should_run(replica: &Replica) -> bool {
    matches!(replica.phase, Phase::Starting | Phase::Serving)
}

/// Whether two releases run the same program in the same place.
fn are_duplicates(one: &Release, other: &Release) -> bool {
    if one.spec.scale.count() == 0 || other.spec.scale.count() == 0 {
        return false;
    }
    if one.spec.placement.host != other.spec.placement.host {
        return false;
    }
    one.spec.container.entrypoint == other.spec.container.entrypoint
        && one.spec.container.command == other.spec.container.command
        && same_application(one, other)
}

/// Caches, logs and temporary files, which workers commonly share.
fn is_scratch(mount: &Mount) -> bool {
    let is_cache = names_cache(&mount.target) || names_cache(&source(mount));
    let is_log = mount.target.split('/').any(|part| matches!(part, "log" | "logs"));
    let is_temporary = matches!(mount.target.trim_end_matches('/').rsplit('/').next(), Some("tmp" | "temp"));
    is_cache || is_log || is_temporary
}

fn names_cache(path: &str) -> bool {
    path.split(['/', '.', '-', '_']).any(|word| matches!(word, "cache" | "caches"))
}
