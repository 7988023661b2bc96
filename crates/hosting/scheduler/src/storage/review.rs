//! Reviews a deployment for its plan. It prints the deployment's effects, and adds what only the hosts' inventories
//! show: volumes that start empty, and other containers that write to the same volumes.

pub(super) mod backups;
mod earlier_data;
mod empty_volumes;
mod other_writers;

use std::collections::BTreeSet;

use host_proto::id::ServiceId;
use host_proto::inventory::Storage;
use hosting_model::database::{Database, data_target, is_auxiliary, is_client, mount_at};
use hosting_model::hosting::{Effect, ProjectSnapshot, Release, RiskKind, Service, VolumePlacement};
use hosting_model::service::{Mount, VolumeName};

use super::effects::description::Description;
use super::effects::{DescribedEffects, find_effects, source};
use super::mounts::{mounted_volume, writable_mounts, writes};
use super::{Findings, MisplacedMount, StorageRefusal, StorageWarning, current_release};
use crate::host_view::HostView;

/// A service that a deployment changes.
#[derive(Debug, Clone)]
pub struct Proposed<'a> {
    /// The service.
    pub service: &'a Service,
    /// Its next release; `None` if it is removed.
    pub release: Option<&'a Release>,
    /// The hosts on which it starts containers.
    pub hosts: Vec<&'a HostView>,
}

struct Review<'a> {
    snapshot: &'a ProjectSnapshot,
    proposed: &'a [Proposed<'a>],
    hosts: &'a [HostView],
    neighbours: &'a [ProjectSnapshot],
    /// The effects that no line describes yet.
    effects: DescribedEffects,
    /// The lines that further effects can join.
    shared_lines: Vec<SharedLine>,
    findings: Findings,
}

struct SharedLine {
    description: Description,
    /// Its position in [`Findings::destructive`].
    index: usize,
}

/// Reviews a deployment. `neighbours` are the projects on the hosts that it starts containers on.
pub fn review(
    snapshot: &ProjectSnapshot,
    proposed: &[Proposed<'_>],
    hosts: &[HostView],
    neighbours: &[ProjectSnapshot],
) -> Findings {
    let effects = find_effects(snapshot, Some(&deployed(snapshot, proposed)), None);
    let findings = Findings { effects: effects.keys().cloned().collect(), ..Findings::default() };
    let mut review =
        Review { snapshot, proposed, hosts, neighbours, effects, shared_lines: Vec::new(), findings };
    review.compose_projects();
    for change in proposed {
        let Some(release) = change.release else { continue };
        review.empty_volumes(change, release);
        review.findings.warnings.extend(mount_misses_data(change.service, release));
        review.lost_volumes(change, release);
        review.returning_volumes(change.service, release);
        review.kept_volumes(change.service, release);
        review.outdated_volumes(change.service, release);
        for view in &change.hosts {
            review.moved_paths(change.service, release, view);
            review.other_writers(change.service, release, view);
        }
    }
    review.superseded_volumes();
    review.remaining_effects();
    for change in proposed {
        review.new_anonymous_volumes(change);
    }
    let mut findings = review.findings;
    findings.destructive.dedup();
    findings.new_volumes.dedup();
    findings.warnings.dedup();
    findings.refusals.dedup();
    findings
}

/// Warns of a new database whose volume is not where its image keeps the data. Later, moving the mount would hide them.
fn mount_misses_data(service: &Service, release: &Release) -> Option<StorageWarning> {
    let spec = &release.spec;
    let database = Database::of(&spec.container).filter(|database| database.is_stock_image)?;
    if service.current.is_some() || is_client(spec) {
        return None;
    }
    // Only the pulled image can tell for certain: an adopted or older one may run with that mount.
    if let Some(mount) = MisplacedMount::find(&database, spec) {
        return Some(StorageWarning::MisplacedMount {
            service: service.name.clone(),
            mount: Box::new(mount),
        });
    }
    let directory = data_target(spec, &database);
    if mount_at(spec, &directory).is_some() {
        return None;
    }
    let is_for_data = |mount: &&Mount| {
        !mount.read_only
            && mounted_volume(mount).is_some()
            && mount.bind_subpath().is_none()
            && !is_auxiliary(&mount.target)
    };
    let mount = spec.container.mounts.iter().find(is_for_data)?;
    let service = service.name.clone();
    let data = source(mount);
    let path = mount.target.clone();
    Some(StorageWarning::MountMissesData { service, directory, data, path })
}

/// The project after a deployment has succeeded.
fn deployed(snapshot: &ProjectSnapshot, proposed: &[Proposed<'_>]) -> ProjectSnapshot {
    let mut after = ProjectSnapshot { deployment: None, ..snapshot.clone() };
    for &Proposed { service, release, .. } in proposed {
        after.services.retain(|other| other.id != service.id);
        after
            .services
            .push(Service { current: release.map(|release| release.id.clone()), ..service.clone() });
        if let Some(release) = release {
            after.releases.insert(release.id.clone(), release.clone());
        }
    }
    after
}

/// Records in a placement that a service has its data in it, at this bind mount subpath. Returns whether that is new.
pub fn claim(volume: &mut VolumePlacement, service: &str, release: &Release, subpath: &str) -> bool {
    let is_new = volume.state.claims.insert((service.to_owned(), subpath.to_owned()));
    let mut targets = BTreeSet::new();
    for mount in mounts_of(release, &volume.spec.name) {
        if !mount.read_only && mount.bind_subpath().is_none() {
            targets.insert(mount.target.clone());
        }
    }
    if targets.is_empty() || volume.state.targets.get(service) == Some(&targets) {
        return is_new;
    }
    volume.state.targets.insert(service.to_owned(), targets);
    true
}

fn mounts_of<'a>(release: &'a Release, volume: &VolumeName) -> Vec<&'a Mount> {
    let Some(name) = volume.as_live() else { return Vec::new() };
    release.spec.container.mounts.iter().filter(|mount| mounted_volume(mount) == Some(name)).collect()
}

/// Whether this is a copy of the live volume `name` in which a service has data.
fn has_data_of(copy: &VolumePlacement, name: &str, service: &str) -> bool {
    copy.spec.name.is_live_named(name) && copy.state.claims.iter().any(|(owner, _)| owner == service)
}

impl<'a> Review<'a> {
    fn current(&self, service: &Service) -> Option<&'a Release> {
        current_release(self.snapshot, service)
    }

    /// A service's release after the deployment.
    fn next(&self, service: &Service) -> Option<&'a Release> {
        match self.proposed.iter().find(|change| change.service.id == service.id) {
            Some(change) => change.release,
            None => self.current(service),
        }
    }

    /// The project's services, and those that the deployment adds.
    fn services(&self) -> impl Iterator<Item = &'a Service> {
        self.snapshot.services.iter().chain(self.proposed.iter().map(|change| change.service))
    }

    fn removed_services(&self) -> impl Iterator<Item = &'a Service> {
        self.proposed.iter().filter(|change| change.release.is_none()).map(|change| change.service)
    }

    fn other_projects(&self) -> impl Iterator<Item = &'a ProjectSnapshot> {
        self.neighbours.iter().filter(|other| other.project.id != self.snapshot.project.id)
    }

    fn is_written_afterwards(&self, storage: &Storage) -> bool {
        self.services().any(|service| writes(self.snapshot, self.next(service), storage))
    }

    /// Returns the mounts that a release writes and that no service will write afterwards.
    fn abandoned(&self, release: Option<&'a Release>) -> Vec<&'a Mount> {
        let Some(release) = release else { return Vec::new() };
        let mut mounts = writable_mounts(self.snapshot, release);
        mounts.retain(|written| !self.is_written_afterwards(&written.storage));
        mounts.into_iter().map(|written| written.mount).collect()
    }

    fn add_risk(&mut self, kind: RiskKind, subject: &[&str], text: String) {
        self.findings.destructive.push(kind.to(subject, text));
    }

    fn add_shared_line(&mut self, kind: RiskKind, subject: &[&str], description: Description) {
        let index = self.findings.destructive.len();
        self.add_risk(kind, subject, description.to_string());
        self.shared_lines.push(SharedLine { description, index });
    }

    fn remaining_effects(&mut self) {
        for (effect, description) in std::mem::take(&mut self.effects) {
            if let Description::SecondReplica(replicas) = description {
                self.findings.refusals.push(StorageRefusal::SecondReplica(replicas));
                continue;
            }
            let Some(risk) = EffectRisk::of(&effect) else { continue };
            if let Some(line) = self.shared_lines.iter().find(|line| line.description == description) {
                self.findings.destructive[line.index].subject.push(risk.detail.to_owned());
                continue;
            }
            // The subject has the service's name, because a new service has another ID in each plan.
            let service = self.services().find(|service| Some(&service.id) == risk.service);
            let name = service.map_or("", |service| &service.name);
            self.add_shared_line(risk.kind, &[name, risk.detail], description);
        }
    }
}

/// The kind and the subject under which a plan lists an effect.
struct EffectRisk<'a> {
    kind: RiskKind,
    service: Option<&'a ServiceId>,
    detail: &'a str,
}

impl<'a> EffectRisk<'a> {
    fn of(effect: &'a Effect) -> Option<Self> {
        let of_service = |kind, id, detail| Some(Self { kind, service: Some(id), detail });
        let of_project = |kind, detail| Some(Self { kind, service: None, detail });
        match effect {
            Effect::SecondService(id, path) => of_service(RiskKind::SecondWriter, id, path.as_str()),
            Effect::PathLosesData(id, path) => of_service(RiskKind::UnusedData, id, path.as_str()),
            Effect::MajorVersion(id, version) => of_service(RiskKind::MajorVersion, id, version.as_str()),
            Effect::ServiceRemoved(id) => of_service(RiskKind::RemovedService, id, ""),
            Effect::ContainerForgotten(id) => of_project(RiskKind::ForeignContainers, id.as_str()),
            Effect::VolumeDeleted(id) => of_project(RiskKind::DeletedData, id.as_str()),
            Effect::VolumeDetached(id) => of_project(RiskKind::UnusedData, id.as_str()),
            Effect::SecondReplica(..) | Effect::Any => None,
        }
    }
}
