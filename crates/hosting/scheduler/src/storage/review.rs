//! Reviews a deployment for its plan. It prints the deployment's effects, and adds what only the hosts' inventories
//! show: volumes that start empty, and other containers that write to the same volumes.

use std::collections::BTreeSet;

use host_proto::desired::VolumeOrigin;
use host_proto::inventory::{Storage, same_image};
use host_proto::report::ReplicaState;
use hosting_model::hosting::{Adoption, Effect, Phase, ProjectSnapshot, Release, Service, VolumePlacement};
use hosting_model::hosting::{Risk, RiskKind};
use hosting_model::service::{Mount, MountSource, Scale, VolumeSpec, bind};

use super::effects::{Effects, declared_volumes, effects, source};
use super::{
    WritableMount, existing_volume_host, hosts_with_volume, writable_mounts, writable_mounts_on, writes,
};
use crate::desired::engine_volume_name;
use crate::host_view::HostView;
use crate::leftover::Leftover;
use crate::place::matches_placement;
use crate::{anonymous, leftover};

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

/// Lines for the plan.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Findings {
    /// Changes that leave a service without data that the user may expect.
    pub destructive: Vec<Risk>,
    /// Volumes that start empty where there is no data to lose.
    pub new_volumes: Vec<Risk>,
    /// Changes that are allowed but noteworthy.
    pub warnings: Vec<String>,
    /// Reasons why the deployment must not start.
    pub refusals: Vec<String>,
    /// The effects that starting the deployment confirms.
    pub effects: Vec<Effect>,
    /// Lost volumes in their next incarnation, which lets their hosts create them empty.
    pub recreated: Vec<VolumePlacement>,
}

impl Findings {
    /// The texts of the destructive changes.
    pub fn lines(&self) -> Vec<String> {
        self.destructive.iter().map(Risk::to_string).collect()
    }
}

/// Why a mount starts empty.
enum Emptiness {
    New,
    PerHost,
    /// This project has a service and a volume of the same names.
    Namesake(String),
    /// Data of that name is or was on this host, with the reason why it is not used.
    DataOn(String, String),
}

struct Review<'a> {
    snapshot: &'a ProjectSnapshot,
    proposed: &'a [Proposed<'a>],
    hosts: &'a [HostView],
    neighbours: &'a [ProjectSnapshot],
    /// The effects that no line describes yet.
    effects: Effects,
    findings: Findings,
}

/// Reviews a deployment. `neighbours` are the projects on the hosts that it starts containers on.
pub fn review(
    snapshot: &ProjectSnapshot,
    proposed: &[Proposed<'_>],
    hosts: &[HostView],
    neighbours: &[ProjectSnapshot],
) -> Findings {
    let effects = effects(snapshot, Some(&deployed(snapshot, proposed)), None);
    let findings = Findings { effects: effects.keys().cloned().collect(), ..Findings::default() };
    let mut review = Review { snapshot, proposed, hosts, neighbours, effects, findings };
    review.compose_projects();
    for change in proposed {
        let Some(release) = change.release else { continue };
        review.empty_volumes(change, release);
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
    proposed.iter().for_each(|change| review.new_anonymous_volumes(change));
    review.findings.destructive.dedup();
    review.findings.new_volumes.dedup();
    review.findings.warnings.dedup();
    review.findings
}

/// The project after a deployment has succeeded.
pub(super) fn deployed(snapshot: &ProjectSnapshot, proposed: &[Proposed<'_>]) -> ProjectSnapshot {
    let mut after = ProjectSnapshot { deployment: None, ..snapshot.clone() };
    for Proposed { service, release, .. } in proposed {
        after.services.retain(|it| it.id != service.id);
        after.services.push(Service { current: release.map(|it| it.id.clone()), ..(*service).clone() });
        after.releases.extend(release.map(|it| (it.id.clone(), it.clone())));
    }
    after
}

/// Records in a placement that a service has its data in it, at this bind mount subpath. Returns whether that is new.
pub fn claim(volume: &mut VolumeSpec, service: &str, release: &Release, subpath: &str) -> bool {
    let is_new = volume.claims.insert((service.to_owned(), subpath.to_owned()));
    let written = mounts_of(release, &volume.name).filter(|it| !it.read_only && it.bind_subpath().is_none());
    let targets: BTreeSet<String> = written.map(|it| it.target.clone()).collect();
    if targets.is_empty() || volume.targets.get(service) == Some(&targets) {
        return is_new;
    }
    volume.targets.insert(service.to_owned(), targets);
    true
}

fn mounts_of<'a>(release: &'a Release, name: &'a str) -> impl Iterator<Item = &'a Mount> {
    let mounts = release.spec.container.mounts.iter();
    mounts.filter(move |it| matches!(&it.source, MountSource::Volume { volume, .. } if volume == name))
}

impl<'a> Review<'a> {
    fn current(&self, service: &Service) -> Option<&'a Release> {
        self.snapshot.releases.get(service.current.as_ref()?)
    }

    /// Returns the mounts that a release writes and that no service will write afterwards.
    fn abandoned(&self, release: Option<&'a Release>) -> Vec<&'a Mount> {
        let next = |other: &Service| match self.proposed.iter().find(|it| it.service.id == other.id) {
            Some(proposed) => proposed.release,
            None => self.current(other),
        };
        let services = || self.snapshot.services.iter().chain(self.proposed.iter().map(|it| it.service));
        let mounts = release.map(|it| writable_mounts(self.snapshot, it, None)).unwrap_or_default();
        let unused = mounts
            .iter()
            .filter(|it| !services().any(|other| writes(self.snapshot, next(other), &it.storage)));
        unused.map(|it| it.mount).collect()
    }

    fn empty_volumes(&mut self, change: &Proposed<'_>, release: &Release) {
        let name = &change.service.name;
        let abandoned = self.abandoned(self.current(change.service));
        let removed =
            self.proposed.iter().filter(|it| it.release.is_none() && change.service.current.is_none());
        let orphaned: Vec<_> = removed
            .flat_map(|it| self.abandoned(self.current(it.service)).into_iter().map(|old| (it.service, old)))
            .collect();
        let kept = abandoned.iter().chain(orphaned.iter().map(|(_, old)| old));
        let kept: Vec<_> = kept.map(|it| format!("`{}`", source(it))).collect();
        let verb = if kept.len() == 1 { "is" } else { "are" };
        let kept_suffix =
            if kept.is_empty() { String::new() } else { format!("; {} {verb} kept", kept.join(", ")) };
        let may_have_data = !kept.is_empty() || self.may_have_data(change.service);
        for WritableMount { mount, .. } in &writable_mounts(self.snapshot, release, None) {
            let Some(cause) =
                change.hosts.iter().find_map(|view| self.starts_empty(name, release, mount, view))
            else {
                continue;
            };
            // This line also describes the mounts that it replaces or names as kept.
            let is_unmounted =
                |old: &&Mount| release.spec.container.mounts.iter().all(|it| it.target != old.target);
            for described in abandoned.iter().copied().filter(is_unmounted).chain([*mount]) {
                self.effects
                    .remove(&Effect::PathLosesData(change.service.id.clone(), described.target.clone()));
            }
            for (service, old) in orphaned.iter().filter(|(_, old)| old.target == mount.target) {
                self.effects.remove(&Effect::PathLosesData(service.id.clone(), old.target.clone()));
            }
            let noun = if mount.bind_subpath().is_some() { "directory" } else { "volume" };
            let (kind, place, detail) = match &cause {
                Emptiness::New => (RiskKind::EmptyVolume, None, String::new()),
                Emptiness::PerHost => {
                    (RiskKind::EmptyVolume, None, "; each host of a global service has its own".to_owned())
                }
                Emptiness::Namesake(project) => {
                    let kind = if may_have_data { RiskKind::EmptyVolume } else { RiskKind::NamesakeVolume };
                    (kind, Some(project), format!("; it does not use the one of project {project}"))
                }
                Emptiness::DataOn(host, reason) => (RiskKind::EmptyVolume, Some(host), reason.clone()),
            };
            let volume = source(mount);
            let mut risk = kind.to(
                &[name, &volume],
                format!("{name} (`{volume}`) starts on a new, empty {noun}{kept_suffix}{detail}"),
            );
            risk.subject.extend(place.cloned());
            match may_have_data || place.is_some() {
                true => self.findings.destructive.push(risk),
                false => self.findings.new_volumes.push(risk),
            }
        }
    }

    /// Whether a service can be expected to have data: in its containers, under Docker Compose, or in a volume that a
    /// removed service has left.
    fn may_have_data(&self, service: &Service) -> bool {
        let is_gone = |name: &str| self.snapshot.service(name).is_none_or(|it| it.current.is_none());
        let mut claims = self.snapshot.volumes.iter().flat_map(|it| &it.spec.claims);
        service.current.is_some()
            || self.snapshot.adoption.is_some()
            || claims.any(|(owner, _)| is_gone(owner))
    }

    /// A host creates a lost volume again only after a plan has named it.
    fn lost_volumes(&mut self, change: &Proposed<'_>, release: &Release) {
        for volume in self.snapshot.volumes.iter().filter(|it| !it.pending_deletion) {
            let name = &volume.spec.name;
            let host = self.hosts.iter().find(|view| self.is_deleted(volume, view));
            let Some(view) = host.filter(|_| mounts_of(release, name).next().is_some()) else { continue };
            let starts_there = change.hosts.iter().any(|it| it.host.id == view.host.id);
            if !starts_there && release.spec.jobs.is_empty() {
                continue;
            }
            let is_described = starts_there && mounts_of(release, name).any(|it| !it.read_only);
            if !is_described {
                if !volume.spec.is_local() || bind::is_bind_volume(name) {
                    continue;
                }
                self.findings.destructive.push(RiskKind::EmptyVolume.to(
                    &[&change.service.name, name, &view.host.name],
                    format!(
                        "{} (`{name}`) starts on a new, empty volume; its volume no longer exists on {}",
                        change.service.name, view.host.name
                    ),
                ));
            }
            let mut next = volume.clone();
            next.spec.incarnation += 1;
            self.findings.recreated.push(next);
        }
    }

    /// The replicas of a deployment that this one supersedes may have written to volumes that no current release has.
    fn superseded_volumes(&mut self) {
        let (snapshot, mut lines) = (self.snapshot, Vec::new());
        for service in snapshot.services.iter().filter(|it| it.current.is_some()) {
            let named: Vec<_> = self.abandoned(self.current(service)).into_iter().map(source).collect();
            let replicas = snapshot.replicas_of(&service.id).filter(|it| it.is_active());
            let replicas = replicas.filter(|it| service.current.as_ref() != Some(&it.release_id));
            let volumes = replicas.flat_map(|it| self.abandoned(snapshot.release_of(it))).map(source);
            lines.extend(volumes.filter(|it| !named.contains(it)).collect::<BTreeSet<_>>().into_iter().map(|volume| {
                let name = &service.name;
                RiskKind::UnusedData.to(&[name, &volume], format!("{name} does not use `{volume}`, to which an unfinished deployment may have written; it is kept"))
            }));
        }
        self.findings.destructive.extend(lines);
    }

    /// Warns that a rollback takes an existing volume away from the running service that gains it. A new volume is a
    /// destructive line already.
    fn returning_volumes(&mut self, service: &Service, release: &Release) {
        let image = release.spec.container.image.to_string();
        let removed = self.proposed.iter().filter(|it| it.release.is_none());
        let mut removed = removed.filter_map(|it| self.current(it.service));
        let before_rename = || removed.find(|it| same_image(&image, &it.spec.container.image.to_string()));
        let current = self.current(service).or_else(before_rename);
        let Some(current) = current.filter(|it| it.spec.scale.count() > 0) else { return };
        for WritableMount { mount, storage, .. } in writable_mounts(self.snapshot, release, None) {
            let (name, volume) = (&service.name, source(mount));
            if self.snapshot.volumes.iter().any(|it| it.spec.name == volume)
                && !writes(self.snapshot, Some(current), &storage)
            {
                self.findings.warnings.push(format!(
                    "{name}: after a rollback of this deployment it does not use `{volume}`, which keeps what it has written"
                ));
            }
        }
    }

    /// A service that was removed has no release to compare with, so its volumes tell where it had its data.
    fn kept_volumes(&mut self, service: &Service, release: &Release) {
        if service.current.is_some() {
            return;
        }
        let (name, mut lines) = (&service.name, Vec::new());
        for VolumePlacement { spec, .. } in self.snapshot.volumes.iter().filter(|it| !it.pending_deletion) {
            let mounts: Vec<_> = mounts_of(release, &spec.name).collect();
            for (_, path) in spec.claims.iter().filter(|(by, _)| by == name) {
                let old = if path.is_empty() { spec.name.clone() } else { bind::relative_path(path) };
                let shows = |it: &&&Mount| bind::overlaps(it.bind_subpath().unwrap_or_default(), path);
                let Some(mount) = mounts.iter().find(shows) else {
                    lines.push(RiskKind::UnusedData.to(
                        &[name, &old],
                        format!("{name} does not use `{old}`, which it used before; it is kept"),
                    ));
                    continue;
                };
                let targets = spec.targets.get(name).into_iter().flatten();
                for from in targets.filter(|from| mounts.iter().all(|it| it.target != **from)) {
                    let to = &mount.target;
                    lines.push(RiskKind::UnusedData.to(
                        &[name, from],
                        format!("{name} mounts `{old}` at {to} instead of {from}, so {from} loses its data"),
                    ));
                }
            }
        }
        self.findings.destructive.extend(lines);
    }

    /// A service that does not run on a host that is ahead of the database may have left its volume there since. The
    /// host's hold withholds its old replicas, but not those that a deployment creates.
    fn outdated_volumes(&mut self, service: &Service, release: &Release) {
        let (snapshot, name) = (self.snapshot, &service.name);
        for view in self.hosts.iter().filter(|it| it.host.adopting && release.spec.scale.count() > 0) {
            if snapshot.replicas_of(&service.id).any(|it| it.host_id == view.host.id && it.is_ready()) {
                continue;
            }
            let is_claimed = |volume: &str| {
                let mut local = snapshot.volumes.iter().filter(|it| it.host_id == view.host.id);
                local.any(|it| it.spec.name == volume && it.spec.claims.iter().any(|(by, _)| by == name))
            };
            for WritableMount { mount, .. } in writable_mounts(snapshot, release, None) {
                if matches!(&mount.source, MountSource::Volume { volume, .. } if is_claimed(volume)) {
                    self.findings.destructive.push(RiskKind::EarlierData.to(&[name, &source(mount), &view.host.name], format!(
                        "{name} returns to the data in `{}` on {}, which is ahead of the database; if {name} has \
                         moved since, it keeps running there too, and its later writes stay there; see muster holds",
                        source(mount),
                        view.host.name
                    )));
                }
            }
        }
    }

    /// If a mount starts empty, describes any data of that name that exists elsewhere and why it is not used.
    fn starts_empty(
        &mut self,
        service: &str,
        release: &Release,
        mount: &Mount,
        view: &HostView,
    ) -> Option<Emptiness> {
        let MountSource::Volume { volume, .. } = &mount.source else { return None };
        let (snapshot, spec) = (self.snapshot, release.spec.shared.volume(volume)?);
        let mut placements =
            snapshot.volumes.iter().filter(|it| it.spec.name == *volume && !it.pending_deletion);
        if placements.clone().any(|it| self.is_deleted(it, view)) {
            return Some(Emptiness::DataOn(
                view.host.name.clone(),
                format!("; its volume no longer exists on {}", view.host.name),
            ));
        }
        if release.spec.scale == Scale::Global && mount.bind_subpath().is_none() {
            let is_new = spec.engine_name.is_none() && placements.all(|it| it.host_id != view.host.id);
            return is_new.then_some(Emptiness::PerHost);
        }
        if let Some(path) = mount.bind_subpath() {
            let uploaded = release.spec.container.uploads.get(path).is_some_and(|it| it.files > 0);
            let used = placements.any(|it| {
                it.spec.claims.is_empty()
                    || it.spec.claims.iter().any(|(_, other)| bind::overlaps(other, path))
            });
            let restored =
                matches!(leftover::find_leftover(snapshot, volume, self.hosts), Leftover::Found(..));
            return (!uploaded && !used && !restored).then_some(Emptiness::New);
        }
        if !leftover::new_volumes(snapshot, release).any(|it| it == volume)
            || !matches!(leftover::find_leftover(snapshot, volume, self.hosts), Leftover::Absent)
        {
            return None;
        }
        let Some((origin, name)) = &spec.engine_name else {
            let compose = snapshot.adoption.as_ref().map_or(&snapshot.project.name, |it| &it.compose_project);
            let name = format!("{compose}_{volume}");
            let holder = self
                .hosts
                .iter()
                .find(|it| it.inventory.as_ref().is_some_and(|it| it.volumes.contains(&name)));
            let is_same_volume = |it: &VolumePlacement| {
                it.spec.name == *volume && it.spec.claims.iter().any(|(by, _)| by == service)
            };
            let other_project = self
                .neighbours
                .iter()
                .find(|it| it.project.id != snapshot.project.id && it.volumes.iter().any(is_same_volume));
            return Some(match (holder.map(|it| &it.host.name), other_project) {
                (Some(host), _) => {
                    Emptiness::DataOn(host.clone(), format!("; it does not use {name} on {host}"))
                }
                (None, Some(other)) => Emptiness::Namesake(other.project.name.clone()),
                (None, None) => Emptiness::New,
            });
        };
        if existing_volume_host(snapshot, release, volume, self.hosts).is_ok_and(|it| it.is_some()) {
            self.findings
                .warnings
                .push(format!("{service}: uses the existing volume {name} on {}", view.host.name));
            return None;
        }
        let excluded =
            hosts_with_volume(snapshot, release, volume, self.hosts).first().map(|it| &it.host.name);
        let unknown = || self.hosts.iter().find(|it| it.inventory.is_none()).map(|it| &it.host.name);
        let detail = match (excluded, unknown()) {
            (Some(host), _) => Emptiness::DataOn(
                host.clone(),
                format!("; {name} on {host} is not used, because the placement excludes that host"),
            ),
            (None, Some(host)) => Emptiness::DataOn(
                host.clone(),
                format!(", unless {name} exists where it runs; {host} has not reported its volumes"),
            ),
            (None, None) => Emptiness::New,
        };
        (*origin != VolumeOrigin::External).then_some(detail)
    }

    /// Whether a volume was removed from the host, as by `docker volume prune`.
    fn is_deleted(&self, placement: &VolumePlacement, view: &HostView) -> bool {
        let (snapshot, name) = (self.snapshot, engine_volume_name(self.snapshot, placement));
        // A replica that is being removed may have lost its container, and then protects no volume.
        // One that has not failed may be about to get its volume.
        let users = snapshot
            .containers()
            .filter(|it| it.host_id == placement.host_id && it.phase != Phase::Removing)
            .filter(|it| it.has_container() || it.state() != ReplicaState::Failed);
        let mut releases = users.filter_map(|it| snapshot.release_of(it));
        placement.host_id == view.host.id
            && !releases.any(|it| it.spec.volumes().contains(placement.spec.name.as_str()))
            && view.inventory.as_ref().is_some_and(|it| !it.truncated && !it.volumes.contains(&name))
    }

    /// A host path does not follow its service to another host.
    fn moved_paths(&mut self, service: &Service, release: &Release, view: &HostView) {
        let snapshot = self.snapshot;
        for WritableMount { storage, .. } in
            writable_mounts(snapshot, release, None).iter().filter(|it| it.storage.volume.is_none())
        {
            let users =
                snapshot.replicas.iter().filter(|it| writes(snapshot, snapshot.release_of(it), storage));
            let hosts: BTreeSet<_> = users.map(|it| &it.host_id).collect();
            let before = self.hosts.iter().find(|it| hosts.contains(&it.host.id));
            if let Some(before) = before.filter(|_| !hosts.contains(&view.host.id)) {
                let (name, new_host, old_host) = (&service.name, &view.host.name, &before.host.name);
                self.findings.destructive.push(RiskKind::EmptyVolume.to(
                    &[name, &storage.path, new_host],
                    format!("{name} starts on {new_host}, without the data in {storage} on {old_host}"),
                ));
            } else if hosts.is_empty() && self.could_be_elsewhere(release, storage, view) {
                self.findings.destructive.push(RiskKind::EmptyVolume.to(&[&service.name, &storage.path, &view.host.name], format!(
                    "{} uses {storage} on {}, which may be empty; if the data is on another host, set x-muster.placement.host",
                    service.name, view.host.name
                )));
            }
        }
    }

    /// Hosts do not report their directories, so it is unknown which of several has a host path's data.
    fn could_be_elsewhere(&self, release: &Release, storage: &Storage, view: &HostView) -> bool {
        let adopted = self
            .snapshot
            .adoption
            .as_ref()
            .is_some_and(|it| it.pending.is_some() || it.contains(&storage.path));
        let mut others = self.hosts.iter().filter(|it| it.host.id != view.host.id);
        !adopted && release.spec.scale != Scale::Global && others.any(|it| matches_placement(release, it))
    }

    fn remaining_effects(&mut self) {
        for (effect, text) in std::mem::take(&mut self.effects) {
            let (kind, id, detail) = match &effect {
                Effect::SecondReplica(..) => {
                    self.findings.refusals.push(text);
                    continue;
                }
                Effect::SecondService(id, path) => (RiskKind::SecondWriter, Some(id), path.as_str()),
                Effect::PathLosesData(id, path) => (RiskKind::UnusedData, Some(id), path.as_str()),
                Effect::MajorVersion(id, version) => (RiskKind::MajorVersion, Some(id), version.as_str()),
                Effect::ServiceRemoved(id) => (RiskKind::RemovedService, Some(id), ""),
                Effect::ContainerForgotten(id) => (RiskKind::ForeignContainers, None, id.as_str()),
                Effect::VolumeDeleted(id) => (RiskKind::DeletedData, None, id.as_str()),
                Effect::VolumeDetached(id) => (RiskKind::UnusedData, None, id.as_str()),
                Effect::Any => continue,
            };
            // A new service has another ID in each plan.
            let mut services = self.snapshot.services.iter().chain(self.proposed.iter().map(|it| it.service));
            let service = services.find(|it| Some(&it.id) == id).map_or("", |it| &it.name);
            match self.findings.destructive.iter_mut().find(|it| it.text == text) {
                Some(related) => related.subject.push(detail.to_owned()),
                None => self.findings.destructive.push(kind.to(&[service, detail], text)),
            }
        }
        self.findings.refusals.dedup();
    }

    fn new_anonymous_volumes(&mut self, change: &Proposed<'_>) {
        let (name, recorded) = (&change.service.name, anonymous::targets(self.snapshot, change.service));
        let declared =
            change.release.filter(|_| !change.hosts.is_empty()).map(declared_volumes).unwrap_or_default();
        let new = declared.difference(&recorded).map(|it| {
            RiskKind::EmptyVolume.to(&[name, it], format!("{name} (`{it}`) starts on a new, empty volume"))
        });
        match self.may_have_data(change.service) {
            true => self.findings.destructive.extend(new),
            false => self.findings.new_volumes.extend(new),
        }
    }

    /// A Compose project of the same name is probably the one that the user wants to move.
    fn compose_projects(&mut self) {
        let (snapshot, project) = (self.snapshot, &self.snapshot.project.name);
        if snapshot.adoption.is_some() || snapshot.services.iter().any(|it| it.current.is_some()) {
            return;
        }
        for view in self.hosts {
            let Some(inventory) = &view.inventory else { continue };
            let mounts = inventory.project_containers(project).flat_map(|(it, _)| &it.mounts);
            let mounts =
                mounts.filter(|it| !it.read_only && it.storage.holds_data()).map(|it| it.storage.clone());
            let volumes = snapshot.project.volumes.iter().map(|it| format!("{project}_{}", it.name));
            let volumes =
                volumes.filter(|it| inventory.volumes.contains(it)).map(|it| Storage::volume(&it, None));
            let mut data: BTreeSet<Storage> = mounts.chain(volumes).collect();
            data.retain(|storage| !self.proposed.iter().any(|it| writes(snapshot, it.release, storage)));
            if !data.is_empty() {
                let (host, data) =
                    (&view.host.name, data.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "));
                let is_adoption =
                    |it: &Adoption| it.host_id == view.host.id && it.compose_project == *project;
                let fix =
                    match self.neighbours.iter().find(|it| it.adoption.as_ref().is_some_and(is_adoption)) {
                        Some(adopter) => {
                            format!("it was adopted as {0}, so pass --project {0}", adopter.project.name)
                        }
                        None => format!("to take it over, run: muster adopt {host} {project}"),
                    };
                self.findings.destructive.push(RiskKind::UnusedData.to(&[host, project], format!(
                    "{host} has a Docker Compose project {project}, whose data this deployment does not use ({data}); {fix}"
                )));
            }
        }
    }

    /// Reports conflicting writers. The host would hold the container back, and refusing early protects the running
    /// release.
    fn other_writers(&mut self, service: &Service, release: &Release, view: &HostView) {
        let (snapshot, host, name) = (self.snapshot, &view.host, &service.name);
        let image = release.spec.container.image.to_string();
        let adopted = snapshot.adoption.iter().flat_map(|it| &it.pending).flat_map(|it| &it.containers);
        let foreign = view.inventory.iter().flat_map(|it| &it.containers);
        let foreign = foreign.filter(|it| !adopted.clone().any(|original| original.id == it.id));
        for WritableMount { storage, shareable, .. } in writable_mounts_on(snapshot, release, &host.id) {
            let mut others = Vec::new();
            for other in foreign.clone().filter(|it| it.writes(&storage, &snapshot.project.name, &image)) {
                let adopt = other
                    .compose
                    .as_ref()
                    .filter(|_| snapshot.replicas.is_empty())
                    .map(|it| format!(", take it over with muster adopt {} {}", host.name, it.project));
                others.push((format!("container {}", other.name), shareable, adopt.unwrap_or_default()));
            }
            for project in self.neighbours.iter().filter(|it| it.project.id != snapshot.project.id) {
                for replica in project
                    .replicas
                    .iter()
                    .filter(|it| it.host_id == host.id && it.is_active() && !project.is_completed(it))
                {
                    let Some((service, other)) = project.service_of(replica).zip(project.release_of(replica))
                    else {
                        continue;
                    };
                    let related = same_image(&image, &other.spec.container.image.to_string());
                    let their_mount = writable_mounts_on(project, other, &host.id)
                        .into_iter()
                        .find(|it| storage.conflicts(&it.storage, related));
                    let writer = format!("service {}/{}", project.project.name, service.name);
                    others.extend(their_mount.map(|it| (writer, shareable || it.shareable, String::new())));
                }
            }
            others.dedup();
            for (writer, is_intentional, adopt) in others {
                let text = format!("{name}: {storage} on {} is in use by {writer}", host.name);
                let share = if storage.volume.is_some() {
                    "declare the volume external"
                } else {
                    "set x-muster.share_volumes"
                };
                match is_intentional {
                    true => self.findings.warnings.push(format!("{text}; both will write to it")),
                    false => self.findings.refusals.push(format!(
                        "{text}; stop it first{adopt}, or {share} if both are meant to write to it"
                    )),
                }
            }
        }
    }
}
