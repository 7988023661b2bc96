//! Reviews data that a comparison of two releases does not show: that of removed services, unfinished deployments,
//! Docker Compose, and hosts that are ahead of the database.

use std::collections::BTreeSet;

use host_proto::inventory::{Inventory, Storage};
use hosting_model::hosting::{ProjectSnapshot, Release, RiskKind, Service, VolumePlacement};
use hosting_model::service::bind;

use super::{Review, has_data_of, mounts_of};
use crate::HostView;
use crate::storage::StorageWarning;
use crate::storage::effects::description::Description;
use crate::storage::effects::source;
use crate::storage::mounts::{WritableMount, mounted_volume, same_application, writable_mounts, writes};

impl<'a> Review<'a> {
    /// The replicas of a deployment that this one supersedes may have written to volumes that no current release has.
    pub(super) fn superseded_volumes(&mut self) {
        let snapshot = self.snapshot;
        for service in &snapshot.services {
            let Some(current) = &service.current else { continue };
            let mut unused = BTreeSet::new();
            for replica in snapshot.replicas_of(&service.id) {
                if replica.is_active() && replica.release_id != *current {
                    unused.extend(self.abandoned(snapshot.release_of(replica)).into_iter().map(source));
                }
            }
            // Other lines name what the current release abandons.
            for mount in self.abandoned(self.current(service)) {
                unused.remove(&source(mount));
            }
            let name = &service.name;
            for volume in unused {
                let text = format!(
                    "{name} does not use `{volume}`, to which an unfinished deployment may have written; it \
                     is kept"
                );
                self.add_risk(RiskKind::UnusedData, &[name, &volume], text);
            }
        }
    }

    /// Warns that a rollback takes an existing volume away from the running service that gains it. A new volume is a
    /// destructive line already.
    pub(super) fn returning_volumes(&mut self, service: &Service, release: &Release) {
        let Some(previous) = self.current(service).or_else(|| self.release_before_rename(release)) else {
            return;
        };
        if previous.spec.scale.count() == 0 {
            return;
        }
        for WritableMount { mount, storage, .. } in writable_mounts(self.snapshot, release) {
            let volume = source(mount);
            let exists = self.snapshot.volumes.iter().any(|copy| copy.spec.name.is_live_named(&volume));
            if exists && !writes(self.snapshot, Some(previous), &storage) {
                let service = service.name.clone();
                self.findings.warnings.push(StorageWarning::UnusedAfterRollback { service, volume });
            }
        }
    }

    fn release_before_rename(&self, release: &Release) -> Option<&'a Release> {
        let mut removed = self.removed_services().filter_map(|service| self.current(service));
        removed.find(|old| same_application(release, old))
    }

    /// A service that was removed has no release to compare with, so its volumes tell where it had its data.
    pub(super) fn kept_volumes(&mut self, service: &Service, release: &Release) {
        if service.current.is_some() {
            return;
        }
        for volume in self.snapshot.volumes.iter().filter(|volume| !volume.pending_deletion) {
            for (owner, subpath) in &volume.state.claims {
                if *owner == service.name {
                    self.kept_claim(owner, release, volume, subpath);
                }
            }
        }
    }

    fn kept_claim(&mut self, service: &str, release: &Release, volume: &VolumePlacement, subpath: &str) {
        let data =
            if subpath.is_empty() { volume.spec.name.to_string() } else { bind::relative_path(subpath) };
        let mounts = mounts_of(release, &volume.spec.name);
        let new_mount =
            mounts.iter().find(|mount| bind::overlaps(mount.bind_subpath().unwrap_or_default(), subpath));
        let Some(new_mount) = new_mount else {
            let text = format!("{service} does not use `{data}`, which it used before; it is kept");
            return self.add_risk(RiskKind::UnusedData, &[service, &data], text);
        };
        let Some(old_targets) = volume.state.targets.get(service) else { return };
        for old_target in old_targets {
            if mounts.iter().any(|mount| mount.target == *old_target) {
                continue;
            }
            let description = Description::MountMoved {
                service: service.to_owned(),
                data: data.clone(),
                from: old_target.clone(),
                to: new_mount.target.clone(),
            };
            self.add_shared_line(RiskKind::UnusedData, &[service, old_target], description);
        }
    }

    /// A service that does not run on a host that is ahead of the database may have left its volume there since. The
    /// host's hold withholds its old replicas, but not those that a deployment creates.
    pub(super) fn outdated_volumes(&mut self, service: &Service, release: &Release) {
        if release.spec.scale.count() == 0 {
            return;
        }
        let snapshot = self.snapshot;
        let name = &service.name;
        for HostView { host, .. } in self.hosts.iter().filter(|view| view.host.adopting) {
            if snapshot
                .replicas_of(&service.id)
                .any(|replica| replica.host_id == host.id && replica.is_ready())
            {
                continue;
            }
            for WritableMount { mount, .. } in writable_mounts(snapshot, release) {
                let Some(volume) = mounted_volume(mount) else { continue };
                let mut local = snapshot.volumes.iter().filter(|copy| copy.host_id == host.id);
                if !local.any(|copy| has_data_of(copy, volume, name)) {
                    continue;
                }
                let data = source(mount);
                let text = format!(
                    "{name} returns to the data in `{data}` on {}, which is ahead of the database; if {name} \
                     has moved since, it keeps running there too, and its later writes stay there; see \
                     muster approve",
                    host.name
                );
                self.add_risk(RiskKind::EarlierData, &[name, &data, &host.name], text);
            }
        }
    }

    /// A Compose project of the same name is probably the one that the user wants to move.
    pub(super) fn compose_projects(&mut self) {
        let snapshot = self.snapshot;
        let is_first_deployment = snapshot.services.iter().all(|service| service.current.is_none());
        if !is_first_deployment || snapshot.adoption.is_some() {
            return;
        }
        let project = &snapshot.project.name;
        for view in self.hosts {
            let Some(inventory) = &view.inventory else { continue };
            let mut unused = compose_data(snapshot, inventory);
            unused.retain(|storage| !self.is_written_afterwards(storage));
            if unused.is_empty() {
                continue;
            }
            let host = &view.host.name;
            let data = unused.iter().map(Storage::to_string).collect::<Vec<_>>().join(", ");
            let fix = match self.adopter(view) {
                Some(adopter) => format!("it was adopted as {adopter}, so pass --project {adopter}"),
                None => format!("to take it over, run: muster adopt {host} {project}"),
            };
            let text = format!(
                "{host} has a Docker Compose project {project}, whose data this deployment does not use \
                 ({data}); {fix}"
            );
            self.add_risk(RiskKind::UnusedData, &[host, project], text);
        }
    }

    /// The project that has adopted a host's Compose project of this name.
    fn adopter(&self, view: &HostView) -> Option<&'a str> {
        for neighbour in self.neighbours {
            let Some(adoption) = &neighbour.adoption else { continue };
            if adoption.host_id == view.host.id && adoption.compose_project == self.snapshot.project.name {
                return Some(&neighbour.project.name);
            }
        }
        None
    }
}

/// The data of the Compose project with this project's name: what its containers write, and its volumes by name.
fn compose_data(snapshot: &ProjectSnapshot, inventory: &Inventory) -> BTreeSet<Storage> {
    let project = &snapshot.project.name;
    let mut data = BTreeSet::new();
    for mount in inventory.project_containers(project).flat_map(|(container, _)| &container.mounts) {
        if !mount.read_only && mount.storage.holds_data() {
            data.insert(mount.storage.clone());
        }
    }
    for volume in &snapshot.project.volumes {
        let engine_name = format!("{project}_{}", volume.name);
        if inventory.volumes.contains(&engine_name) {
            data.insert(Storage::volume(&engine_name, None));
        }
    }
    data
}
