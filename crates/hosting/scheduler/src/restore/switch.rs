//! Plans the switch to restored volumes: which volumes change roles, which replicas go, and what a service that changes
//! hosts would leave behind.

use std::collections::BTreeSet;
use std::path::Path;

use host_proto::desired::VolumeKind;
use host_proto::id::{HostId, ReplicaId};
use hosting_model::hosting::{PlacementState, ProjectSnapshot, Release, Replica, VolumePlacement};
use hosting_model::service::{HostAccess, Scale, StorageKind, VolumeSpec, bind};

use super::{ServiceRelease, is_uploaded_configuration, release_former_claims, retired, services_of, users};
use crate::host_view::find_view;
use crate::mobility::uses_volume;
use crate::place::PlacementFailure;
use crate::storage::copies_of;
use crate::storage::directories::with_directories;
use crate::{HostView, Presence, place};

/// The changes of a switch, to be written together.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VolumeSwitch {
    /// The new and the old volumes, renamed.
    pub volumes: Vec<VolumePlacement>,
    /// The volumes of relative bind mounts whose claims move with the services.
    pub claimed: Vec<VolumePlacement>,
    /// Replicas to stop and remove.
    pub remove: Vec<ReplicaId>,
    /// Replicas on offline hosts, which are abandoned.
    pub forget: Vec<ReplicaId>,
    /// The services that restart.
    pub services: BTreeSet<String>,
}

impl VolumeSwitch {
    /// Adds the switch on another host.
    pub fn merge(&mut self, other: Self) {
        self.volumes.extend(other.volumes);
        self.claimed.extend(other.claimed);
        self.remove.extend(other.remove);
        self.forget.extend(other.forget);
        self.services.extend(other.services);
    }
}

/// What happens if a service changes hosts, and has data that is not restored with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OtherVolumes {
    Refuse,
    StartEmpty,
}

impl OtherVolumes {
    /// The meaning of `--empty-volumes`.
    pub fn from_flag(empty_volumes: bool) -> Self {
        if empty_volumes { Self::StartEmpty } else { Self::Refuse }
    }
}

/// Why services cannot switch to restored volumes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SwitchRefusal {
    #[error("project {project} has no volume {volume}; deploy it first")]
    UnknownVolume { project: String, volume: String },
    #[error("several hosts have a volume {volume}; restore on one of them")]
    SeveralCopies { volume: String },
    #[error("{service} also uses volume {volume}; restore both together, or pass --empty-volumes")]
    LeavesVolume { service: String, volume: String },
    #[error("{service} also uses {directory}; restore both together, or pass --empty-volumes")]
    LeavesDirectory { service: String, directory: String },
    #[error("{service} also uses bind mount {path}, which stays behind; pass --empty-volumes to accept that")]
    LeavesHostPath { service: String, path: String },
    #[error("cannot run {service} there: {failure}")]
    CannotPlace { service: String, failure: Box<PlacementFailure> },
}

/// Plans the switch to `staged` volumes on `target`.
pub fn switch(
    snapshot: &ProjectSnapshot,
    hosts: &[HostView],
    target: &HostView,
    staged: &[VolumePlacement],
    other_volumes: OtherVolumes,
) -> Result<VolumeSwitch, SwitchRefusal> {
    let mut planner = Planner {
        snapshot,
        hosts,
        target,
        other_volumes,
        outgoing: Vec::new(),
        stopped: Vec::new(),
        switch: VolumeSwitch::default(),
    };
    planner.promote(staged)?;
    planner.stop_users()?;
    planner.leave_unmounted_volumes();
    planner.move_claims()?;
    planner.retire_outgoing();
    planner.check_placement()?;
    Ok(planner.switch)
}

struct Planner<'a> {
    snapshot: &'a ProjectSnapshot,
    hosts: &'a [HostView],
    target: &'a HostView,
    other_volumes: OtherVolumes,
    /// The live volumes and directories whose data the services stop using.
    outgoing: Vec<VolumePlacement>,
    /// The replicas that use them.
    stopped: Vec<Replica>,
    switch: VolumeSwitch,
}

impl Planner<'_> {
    fn is_offline(&self, host: &HostId) -> bool {
        find_view(self.hosts, host).is_some_and(|view| view.presence == Presence::Offline)
    }

    fn promote(&mut self, staged: &[VolumePlacement]) -> Result<(), SwitchRefusal> {
        let snapshot = self.snapshot;
        // A directory's files are swapped on the target, so its users there stop wherever it is placed.
        for new in staged.iter().filter(|new| new.storage().is_bind_mount()) {
            self.outgoing.push(promoted(snapshot, new, None));
        }
        let placed = with_directories(snapshot);
        for new in staged {
            let name = &new.spec.name.base;
            let replaced = self.replaced_copy(&placed, name)?;
            if new.storage().is_bind_mount() {
                // After the swap, the staged volume holds the old files.
                self.switch.volumes.push(retired(snapshot, new));
            } else {
                self.switch.volumes.push(promoted(snapshot, new, replaced));
            }
            for user in services_of(snapshot, name) {
                self.switch.services.insert(user.service.name.clone());
            }
            self.outgoing.extend(replaced.cloned());
        }
        Ok(())
    }

    /// The copy of a volume that the restore replaces. `placed` is the project with its directories.
    fn replaced_copy<'p>(
        &self,
        placed: &'p ProjectSnapshot,
        name: &str,
    ) -> Result<Option<&'p VolumePlacement>, SwitchRefusal> {
        let services = services_of(placed, name);
        let mut copies: Vec<_> = copies_of(placed, name).collect();
        if copies.is_empty() && services.is_empty() {
            return Err(SwitchRefusal::UnknownVolume {
                project: placed.project.name.clone(),
                volume: name.to_owned(),
            });
        }
        if let Some(&local) = copies.iter().find(|copy| copy.host_id == self.target.host.id) {
            return Ok(Some(local));
        }
        // A global service has its own data on each host.
        if services.iter().any(|user| user.release.spec.scale == Scale::Global) {
            return Ok(None);
        }
        if copies.len() <= 1 {
            return Ok(copies.pop());
        }
        copies.retain(|copy| self.is_offline(&copy.host_id));
        match copies[..] {
            [stranded] => Ok(Some(stranded)),
            _ => Err(SwitchRefusal::SeveralCopies { volume: name.to_owned() }),
        }
    }

    /// A replica that changes hosts adds its other volumes to the outgoing ones, and so their users stop too.
    fn stop_users(&mut self) -> Result<(), SwitchRefusal> {
        while let Some(replica) = self.next_user() {
            let service = self.snapshot.service_of(&replica).map(|service| service.name.as_str());
            self.switch.services.extend(service.map(str::to_owned));
            if replica.host_id != self.target.host.id {
                self.leave_volumes_behind(service.unwrap_or_default(), &replica)?;
                self.check_host_paths(service.unwrap_or_default(), &replica)?;
            }
            if self.is_offline(&replica.host_id) {
                self.switch.forget.push(replica.id.clone());
            } else {
                self.switch.remove.push(replica.id.clone());
            }
            self.stopped.push(replica);
        }
        Ok(())
    }

    fn next_user(&self) -> Option<Replica> {
        let writers = self.outgoing.iter().flat_map(|volume| users(self.snapshot, volume));
        let readers = self.snapshot.replicas.iter().filter(|replica| self.reads_moving_directory(replica));
        writers.chain(readers).find(|replica| !self.stopped.contains(replica)).cloned()
    }

    /// Whether a replica on another host mounts a parent of an outgoing directory. Even read-only, that ties them to one host.
    fn reads_moving_directory(&self, replica: &Replica) -> bool {
        let Some(release) = self.snapshot.release_of(replica) else { return false };
        let claims = release.spec.claims().filter(|(volume, _)| *volume == bind::DATA_VOLUME);
        let mut parents = claims.map(|(_, subpath)| bind::relative_path(subpath));
        let holds_outgoing = |parent: String| {
            let mut directories =
                self.outgoing.iter().filter(|volume| volume.storage() == StorageKind::Directory);
            directories.any(|directory| Path::new(&directory.spec.name.base).starts_with(&parent))
        };
        replica.host_id != self.target.host.id && parents.any(holds_outgoing)
    }

    fn leave_volumes_behind(&mut self, service: &str, replica: &Replica) -> Result<(), SwitchRefusal> {
        for volume in &self.snapshot.volumes {
            let name = &volume.spec.name;
            let is_local = volume.host_id == replica.host_id && !volume.pending_deletion;
            if !is_local || !uses_volume(self.snapshot, replica, name) {
                continue;
            }
            // Relative bind mounts share one volume, so `move_claims` checks them one by one.
            if StorageKind::of(&name.base).holds_bind_mounts() || self.outgoing.contains(volume) {
                continue;
            }
            let has_local_data = !matches!(volume.spec.kind(), VolumeKind::Memory | VolumeKind::Remote);
            if has_local_data && self.other_volumes == OtherVolumes::Refuse {
                return Err(SwitchRefusal::LeavesVolume {
                    service: service.to_owned(),
                    volume: name.base.clone(),
                });
            }
            self.outgoing.push(volume.clone());
        }
        Ok(())
    }

    /// A stopped service has no replica, but its other volumes still tie it to an offline host.
    fn leave_unmounted_volumes(&mut self) {
        if self.other_volumes == OtherVolumes::Refuse {
            return;
        }
        let snapshot = self.snapshot;
        for volume in snapshot.volumes.iter().filter(|volume| !volume.pending_deletion) {
            let Some(name) =
                volume.spec.name.as_live().filter(|name| !StorageKind::of(name).holds_bind_mounts())
            else {
                continue;
            };
            let is_stranded = self.is_offline(&volume.host_id) && !self.outgoing.contains(volume);
            if !is_stranded || users(snapshot, volume).next().is_some() {
                continue;
            }
            if services_of(snapshot, name)
                .iter()
                .any(|user| self.switch.services.contains(&user.service.name))
            {
                self.outgoing.push(volume.clone());
            }
        }
    }

    fn check_host_paths(&self, service: &str, replica: &Replica) -> Result<(), SwitchRefusal> {
        if self.other_volumes == OtherVolumes::StartEmpty {
            return Ok(());
        }
        let Some(release) = self.snapshot.release_of(replica) else { return Ok(()) };
        for access in release.spec.needed_host_access() {
            let HostAccess::Path(path) = access else { continue };
            let is_restored = self.outgoing.iter().any(|volume| volume.spec.name.base == path);
            if !is_restored {
                return Err(SwitchRefusal::LeavesHostPath { service: service.to_owned(), path });
            }
        }
        Ok(())
    }

    /// Ties the services' relative bind mounts to the target. Those that are not restored have only their uploads there.
    fn move_claims(&mut self) -> Result<(), SwitchRefusal> {
        let mut copies: Vec<_> = copies_of(self.snapshot, bind::DATA_VOLUME).cloned().collect();
        copies.retain(|copy| !self.outgoing.contains(copy));
        for user in services_of(self.snapshot, bind::DATA_VOLUME) {
            if !self.switch.services.contains(&user.service.name) {
                continue;
            }
            for (volume, subpath) in user.release.spec.claims() {
                if volume == bind::DATA_VOLUME {
                    self.move_claim(&mut copies, user, subpath)?;
                }
            }
        }
        copies.retain(|copy| !self.snapshot.volumes.contains(copy));
        self.switch.claimed = copies;
        Ok(())
    }

    fn move_claim(
        &self,
        copies: &mut [VolumePlacement],
        user: ServiceRelease<'_>,
        subpath: &str,
    ) -> Result<(), SwitchRefusal> {
        let claim = (user.service.name.clone(), subpath.to_owned());
        for copy in copies {
            if copy.host_id == self.target.host.id {
                copy.state.claims.insert(claim.clone());
                continue;
            }
            let claims_before = copy.state.claims.len();
            copy.state.claims.remove(&claim);
            release_former_claims(self.snapshot, copy, subpath);
            let had_data = copy.state.claims.len() < claims_before;
            if had_data && !self.may_leave_directory(user.release, subpath) {
                return Err(SwitchRefusal::LeavesDirectory {
                    service: user.service.name.clone(),
                    directory: bind::relative_path(subpath),
                });
            }
        }
        Ok(())
    }

    fn may_leave_directory(&self, release: &Release, subpath: &str) -> bool {
        if self.other_volumes == OtherVolumes::StartEmpty {
            return true;
        }
        let directory = bind::relative_path(subpath);
        let is_restored =
            self.outgoing.iter().any(|volume| Path::new(&directory).starts_with(&volume.spec.name.base));
        is_restored || is_uploaded_configuration(release, subpath)
    }

    fn retire_outgoing(&mut self) {
        // The placement of a directory is derived, and must not be stored.
        for volume in self.outgoing.iter().filter(|volume| !volume.storage().is_bind_mount()) {
            self.switch.volumes.push(retired(self.snapshot, volume));
        }
    }

    /// Every service that restarts must be able to run on the target afterwards.
    fn check_placement(&self) -> Result<(), SwitchRefusal> {
        let changed: Vec<_> = self.switch.volumes.iter().chain(&self.switch.claimed).cloned().collect();
        let mut after = self.snapshot.clone();
        after.volumes.retain(|volume| changed.iter().all(|new| new.id != volume.id));
        after.volumes.extend(changed);
        after
            .replicas
            .retain(|replica| replica.host_id == self.target.host.id || !self.stopped.contains(replica));
        for service in &self.snapshot.services {
            if !self.switch.services.contains(&service.name) {
                continue;
            }
            let Some(release) = self.snapshot.desired(service).release else { continue };
            let placement = place(&after, service, release, std::slice::from_ref(self.target), &[]);
            if placement.host.is_none() {
                return Err(SwitchRefusal::CannotPlace {
                    service: service.name.clone(),
                    failure: Box::new(placement.failure()),
                });
            }
        }
        Ok(())
    }
}

/// A staged volume as the live one.
fn promoted(
    snapshot: &ProjectSnapshot,
    staged: &VolumePlacement,
    replaced: Option<&VolumePlacement>,
) -> VolumePlacement {
    let name = staged.spec.name.base.as_str();
    let mut spec = VolumeSpec::named(name);
    let mut state = PlacementState { data_set: Some(staged.data_set()), ..PlacementState::default() };
    let loader = snapshot.jobs.iter().find(|job| staged.state.loader.as_ref() == Some(&job.replica.id));
    state.loaded_release = loader.map(|job| job.replica.release_id.clone());
    // Only an anonymous volume's engine name cannot be derived.
    if StorageKind::of(name) == StorageKind::Anonymous {
        spec.engine_name.clone_from(&staged.spec.engine_name);
    }
    if let Some(replaced) = replaced {
        state.claims.clone_from(&replaced.state.claims);
        state.inherit(&replaced.state);
    } else {
        for ServiceRelease { service, release } in services_of(snapshot, name) {
            for (_, subpath) in release.spec.claims().filter(|(volume, _)| *volume == name) {
                state.claims.insert((service.name.clone(), subpath.to_owned()));
            }
        }
    }
    VolumePlacement { spec, state, ..staged.clone() }
}
