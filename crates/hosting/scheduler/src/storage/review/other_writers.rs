//! Finds writers outside the project on the data that a deployment would write. The host would hold the new container
//! back, and refusing early protects the running release.

use hosting_model::hosting::{Release, Service};

use super::Review;
use crate::storage::mounts::{WritableMount, same_application, writable_mounts_on};
use crate::storage::{DataInUse, DataLocation, StorageRefusal, StorageWarning, Writer};
use crate::{HostView, adoption};

struct OtherWriter {
    writer: Writer,
    /// Whether the Compose file of either side allows the sharing.
    is_intended: bool,
}

impl Review<'_> {
    pub(super) fn other_writers(&mut self, service: &Service, release: &Release, view: &HostView) {
        for mount in writable_mounts_on(self.snapshot, release, &view.host.id) {
            let mut others = self.foreign_containers(release, &mount, view);
            others.extend(self.neighbour_services(release, &mount, view));
            for OtherWriter { writer, is_intended } in others {
                let usage = Box::new(DataInUse {
                    service: service.name.clone(),
                    data: DataLocation::of(&mount.storage),
                    host: view.host.name.clone(),
                    writer,
                });
                if is_intended {
                    self.findings.warnings.push(StorageWarning::SharedData(usage));
                } else {
                    self.findings.refusals.push(StorageRefusal::SecondWriter { usage });
                }
            }
        }
    }

    fn foreign_containers(
        &self,
        release: &Release,
        mount: &WritableMount<'_>,
        view: &HostView,
    ) -> Vec<OtherWriter> {
        let Some(inventory) = &view.inventory else { return Vec::new() };
        let image = release.spec.container.image.to_string();
        let mut writers = Vec::new();
        for container in &inventory.containers {
            // An adoption stops its originals before a replica starts.
            if adoption::is_original(self.snapshot, &container.id) {
                continue;
            }
            if !container.writes(&mount.storage, &self.snapshot.project.name, &image) {
                continue;
            }
            let adoptable_project = match &container.compose {
                Some(compose) if self.snapshot.replicas.is_empty() => Some(compose.project.clone()),
                _ => None,
            };
            let writer = Writer::Container { name: container.name.clone(), adoptable_project };
            writers.push(OtherWriter { writer, is_intended: mount.shareable });
        }
        writers
    }

    fn neighbour_services(
        &self,
        release: &Release,
        mount: &WritableMount<'_>,
        view: &HostView,
    ) -> Vec<OtherWriter> {
        let mut writers = Vec::new();
        for neighbour in self.other_projects() {
            for replica in neighbour.replicas.iter().filter(|replica| replica.host_id == view.host.id) {
                if !replica.is_active() || neighbour.is_completed(replica) {
                    continue;
                }
                let Some(service) = neighbour.service_of(replica) else { continue };
                let Some(their_release) = neighbour.release_of(replica) else { continue };
                let is_related = same_application(release, their_release);
                let their_mounts = writable_mounts_on(neighbour, their_release, &view.host.id);
                let conflict =
                    their_mounts.iter().find(|theirs| mount.storage.conflicts(&theirs.storage, is_related));
                let Some(theirs) = conflict else { continue };
                let writer =
                    Writer::Service { project: neighbour.project.name.clone(), name: service.name.clone() };
                writers.push(OtherWriter { writer, is_intended: mount.shareable || theirs.shareable });
            }
        }
        writers
    }
}
