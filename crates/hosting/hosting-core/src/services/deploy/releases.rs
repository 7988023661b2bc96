//! What a service runs and has run, and how two releases differ.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::id::{ReleaseId, ServiceId};
use host_proto::report::ReplicaState;
use hosting_model::hosting::{ProjectSnapshot, Release, Replica, Service};
use hosting_model::service::{Restart, ServiceSpec};
use scheduler::readiness::takes_traffic;

use super::Change;

/// The past releases of one service.
#[derive(Default)]
pub(crate) struct ReleaseHistory {
    /// Newest first.
    pub(crate) releases: Vec<Release>,
    /// The releases whose deployment succeeded.
    pub(crate) successful: BTreeSet<ReleaseId>,
    /// The releases that a rollback of the project has replaced.
    pub(crate) undone: BTreeSet<ReleaseId>,
    /// For each release, the one that it replaced.
    pub(crate) replaced: BTreeMap<ReleaseId, ReleaseId>,
}

impl ReleaseHistory {
    pub(crate) fn has_served(&self, release: &Release) -> bool {
        // A release without replicas never served traffic.
        self.successful.contains(&release.id) && !is_stopped(release)
    }

    pub(crate) fn last_served(&self) -> Option<&Release> {
        self.releases.iter().find(|release| self.has_served(release))
    }

    pub(crate) fn predecessor(&self, release: &Release) -> Option<&Release> {
        let id = self.replaced.get(&release.id)?;
        self.releases.iter().find(|earlier| earlier.id == *id)
    }
}

/// The kind of change to a service, with the lines that describe it.
pub(crate) struct Diff {
    pub(crate) change: Change,
    pub(crate) lines: Vec<String>,
}

impl Diff {
    pub(crate) const fn new(change: Change) -> Self {
        Self { change, lines: Vec::new() }
    }

    /// `None` stands for a service that does not exist.
    pub(crate) fn between(current: Option<&Release>, next: Option<&Release>) -> Self {
        let Some(next) = next else { return Self::new(Change::Removed) };
        let Some(current) = current else { return Self::new(Change::New) };
        let mut lines = scheduler::describe::changes(&current.spec, &next.spec);
        for (key @ (kind, name), version) in &next.files {
            if current.files.get(key).is_some_and(|previous| previous != version) {
                lines.push(format!("content of {} {name} changed", kind.as_str()));
            }
        }
        if current.container_hash != next.container_hash {
            return Self { change: Change::Changed, lines };
        }
        // A release gets its pins only once it runs.
        let pinned = ServiceSpec { image_pins: current.spec.image_pins.clone(), ..next.spec.clone() };
        let change = if current.spec == pinned { Change::Unchanged } else { Change::Scaled };
        Self { change, lines }
    }

    /// Turns an unchanged service with too few replicas into a scale-up, so that the deployment either creates them or
    /// reports why it cannot.
    pub(crate) fn restore_missing_replicas(&mut self, snapshot: &ProjectSnapshot, next: &Release) {
        if self.change != Change::Unchanged {
            return;
        }
        let existing = active_replicas(snapshot, &next.service_id).count();
        let desired = next.spec.scale.count();
        if existing < desired as usize {
            self.change = Change::Scaled;
            self.lines.push(format!("{existing} of {desired} replicas exist"));
        }
    }
}

pub(crate) fn current_release<'a>(snapshot: &'a ProjectSnapshot, service: &Service) -> Option<&'a Release> {
    snapshot.releases.get(service.current.as_ref()?)
}

/// Unlike [`current_release`], this counts the running deployment.
pub(crate) fn desired_release<'a>(snapshot: &'a ProjectSnapshot, service: &str) -> Option<&'a Release> {
    snapshot.desired(snapshot.service(service)?).release
}

pub(crate) const fn is_stopped(release: &Release) -> bool {
    release.spec.scale.count() == 0
}

pub(crate) fn active_replicas<'a>(
    snapshot: &'a ProjectSnapshot,
    service: &'a ServiceId,
) -> impl Iterator<Item = &'a Replica> {
    snapshot.replicas_of(service).filter(|replica| replica.is_active())
}

/// The replicas that `next` takes over without replacing their containers.
pub(crate) fn kept_replicas<'a>(
    snapshot: &'a ProjectSnapshot,
    next: &'a Release,
) -> impl Iterator<Item = &'a Replica> {
    active_replicas(snapshot, &next.service_id).filter(|replica| {
        snapshot.release_of(replica).is_some_and(|old| old.container_hash == next.container_hash)
    })
}

pub(crate) fn is_replaced_by(snapshot: &ProjectSnapshot, replica: &Replica, next: &Release) -> bool {
    snapshot.release_of(replica).is_some_and(|old| old.container_hash != next.container_hash)
}

/// Whether a service has a release or a replica. Replicas that only await removal on an offline host do not count.
pub(crate) fn is_deployed(snapshot: &ProjectSnapshot, service: &Service) -> bool {
    service.current.is_some() || active_replicas(snapshot, &service.id).next().is_some()
}

/// Whether a service is part of a deployment that is running or rolling back.
pub(crate) fn is_being_deployed(snapshot: &ProjectSnapshot, service: &Service) -> bool {
    let Some(deployment) = &snapshot.deployment else { return false };
    deployment.items.iter().any(|item| item.service_id == service.id)
}

/// Whether a service has replicas and all of them have crashed or cannot start.
pub(crate) fn has_failed(snapshot: &ProjectSnapshot, service: &Service) -> bool {
    if snapshot.deployment.is_some() {
        return false;
    }
    let mut replicas = active_replicas(snapshot, &service.id).peekable();
    if replicas.peek().is_none() {
        return false;
    }
    replicas.all(|replica| {
        let is_down =
            matches!(replica.state(), ReplicaState::Exited | ReplicaState::Failed | ReplicaState::Restarting);
        is_down && !snapshot.is_completed(replica)
    })
}

/// The part of a release's container hash that its specification and files determine.
pub(crate) fn content_hash(release: &Release) -> &str {
    release.container_hash.split('-').next().unwrap_or_default()
}

/// Whether a release runs the same as an earlier one, at any scale, as after a restart or a change of the replica count.
pub(crate) fn has_same_code(release: &Release, earlier: &Release) -> bool {
    let mut spec = release.spec.clone();
    spec.scale = earlier.spec.scale;
    spec.image_pins.clone_from(&earlier.spec.image_pins);
    spec.update.replaces_running = earlier.spec.update.replaces_running;
    spec == earlier.spec && release.files == earlier.files && has_pins_of(release, earlier)
}

pub(crate) fn has_pins_of(release: &Release, other: &Release) -> bool {
    other.spec.image_pins.iter().all(|(host, pin)| release.spec.image_pins.get(host) == Some(pin))
}

/// Makes a release's container hash unique, so that it replaces even identical containers.
pub(crate) fn force_new_containers(release: &mut Release) {
    release.container_hash = format!("{}-{}", content_hash(release), release.id);
}

/// Whether a release must keep running because the replicas that it replaces do. Without `restart`, only its history
/// says whether a service is a server or a job, for which exit code 0 is completion.
pub(crate) fn replaces_running(
    snapshot: &ProjectSnapshot,
    current: Option<&Release>,
    next: &Release,
) -> bool {
    if let Some(current) = current
        && current.container_hash == next.container_hash
    {
        return current.spec.update.replaces_running;
    }
    next.spec.container.restart == Restart::UnlessCompleted
        && snapshot.replicas_of(&next.service_id).any(takes_traffic)
}
