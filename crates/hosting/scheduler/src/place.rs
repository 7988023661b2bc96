//! Placement of new replicas: filters out ineligible hosts, recording a reason for each, and ranks the rest.

mod filter;
mod rank;
mod refusal;
mod requirements;

use std::collections::{BTreeMap, BTreeSet};

use host_proto::id::HostId;
use hosting_model::hosting::{FileKind, Host, Phase, ProjectSnapshot, Release, Service};
use hosting_model::service::{MountSource, NetworkSpec, Placement, Port, Protocol, Scale, StorageKind};
use model::{Attributes, Selector};

use self::filter::HostFilter;
use self::rank::Ranking;
pub use self::refusal::{Blocker, NetworkConflict, PlacementFailure, Refusal, UndefinedReference};
use crate::blocks::usable_network;
use crate::host_view::{HostView, Presence};
use crate::{leftover, platform, spread};

/// The result of placing a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacementResult {
    /// The chosen host; `None` if no host is eligible.
    pub host: Option<HostId>,
    /// The reason why each ineligible host was rejected, by host name.
    pub refusals: BTreeMap<String, Refusal>,
    /// Whether the project's current hosts suffice, so that no other host could have been chosen.
    pub fits_current_hosts: bool,
    /// A reason that prevents placement on any host, regardless of eligibility.
    pub blocked_by: Option<Blocker>,
    /// Whether the failure is expected to resolve by itself soon.
    pub transient: bool,
}

impl PlacementResult {
    fn blocked(blocker: Blocker) -> Self {
        Self {
            host: None,
            refusals: BTreeMap::new(),
            // No other host can make up for a fault of the release itself.
            fits_current_hosts: matches!(blocker, Blocker::UndefinedReference(_)),
            transient: matches!(&blocker, Blocker::Volume(volume) if volume.is_transient()),
            blocked_by: Some(blocker),
        }
    }

    /// Why there is no host.
    pub fn failure(&self) -> PlacementFailure {
        if let Some(blocker) = &self.blocked_by {
            return PlacementFailure::Blocked(blocker.clone());
        }
        if self.refusals.is_empty() {
            return PlacementFailure::NoHosts;
        }
        PlacementFailure::NoEligibleHost(self.refusals.clone())
    }
}

/// Chooses the host for a new replica of a release. It prefers hosts that the project already uses, to keep traffic
/// local, then those with fewer replicas of the service, then those with fewer replicas overall. A requested spread
/// takes precedence over all of these. `pending` lists the hosts of replicas that were placed earlier in the same step.
pub fn place(
    snapshot: &ProjectSnapshot,
    service: &Service,
    release: &Release,
    hosts: &[HostView],
    pending: &[HostId],
) -> PlacementResult {
    if let Some(reference) = undefined_reference(release) {
        return PlacementResult::blocked(Blocker::UndefinedReference(reference));
    }
    let volume_hosts = match leftover::existing_volume_hosts(snapshot, release, hosts) {
        Ok(volume_hosts) => volume_hosts,
        Err(volume) => return PlacementResult::blocked(Blocker::Volume(Box::new(volume))),
    };
    let placement = &release.spec.placement;
    if !placement.scope.is_empty() && !hosts.iter().any(|view| is_in_scope(placement, &view.host)) {
        let label_sets = placement.scope.iter().map(ToString::to_string).collect();
        return PlacementResult::blocked(Blocker::NoHostInScope { label_sets });
    }

    let filter = HostFilter { snapshot, service, release, hosts, pending, volume_hosts };
    let mut refusals = BTreeMap::new();
    let mut candidates = Vec::new();
    for view in hosts.iter().filter(|view| is_in_scope(placement, &view.host)) {
        match filter.check(view) {
            Ok(()) => candidates.push(view),
            Err(refusal) => {
                if is_worth_waiting_for(&filter, view) {
                    candidates.push(view);
                }
                refusals.insert(view.host.name.clone(), refusal);
            }
        }
    }

    let ranking = Ranking {
        snapshot,
        service,
        release,
        project_hosts: hosts_in_use(snapshot),
        // New replicas stay together, but an update must not gather a service from its hosts onto one.
        batch: if rank::is_mid_update(snapshot, release) { pending } else { &[] },
        spread: spread::count_replicas(snapshot, service, release, hosts, pending),
        proven_platform: platform::proven_platform(snapshot, release, hosts),
    };
    let chosen = ranking.best(&candidates).filter(|view| view.presence == Presence::Online);
    PlacementResult {
        host: chosen.map(|view| view.host.id.clone()),
        fits_current_hosts: !needs_all_hosts(snapshot, release, hosts)
            && chosen.is_some_and(|view| ranking.beats_unused_hosts(view)),
        transient: chosen.is_none() && refusals.values().any(|refusal| *refusal == Refusal::Awaited),
        refusals,
        blocked_by: None,
    }
}

/// Whether a host that is reconnecting after the server's start still competes for a replica. Running replicas are not
/// moved, so the first host to reconnect would otherwise keep the whole service.
fn is_worth_waiting_for(filter: &HostFilter<'_>, view: &HostView) -> bool {
    if view.presence != Presence::Awaited {
        return false;
    }
    let mut replicas = filter.snapshot.replicas_of(&filter.service.id);
    let runs_service = replicas.any(|replica| replica.host_id == view.host.id);
    if !runs_service && filter.release.spec.placement.spread.is_none() {
        return false;
    }
    filter.check(&HostView { presence: Presence::Online, ..view.clone() }).is_ok()
}

fn needs_all_hosts(snapshot: &ProjectSnapshot, release: &Release, hosts: &[HostView]) -> bool {
    // A spread or global service may go to hosts that the project does not use yet.
    if release.spec.placement.spread.is_some() || release.spec.scale == Scale::Global {
        return true;
    }
    // Any host may have existing data for a new volume.
    if leftover::new_volumes(snapshot, release).next().is_some() {
        return true;
    }
    // Another host may have the external network that all of these lack.
    hosts.iter().all(|view| missing_networks(snapshot, &release.spec.shared.networks, view) > 0)
}

/// Returns the hosts that a project uses, ignoring what global services put on every host.
fn hosts_in_use(snapshot: &ProjectSnapshot) -> BTreeSet<&HostId> {
    let is_global = |release: &Release| release.spec.scale == Scale::Global;
    let mut hosts = BTreeSet::new();
    for replica in &snapshot.replicas {
        if !snapshot.release_of(replica).is_some_and(is_global) {
            hosts.insert(&replica.host_id);
        }
    }
    let has_global_service = snapshot.releases.values().any(is_global);
    for volume in &snapshot.volumes {
        let has_data = !volume.state.claims.is_empty();
        let may_be_per_host = has_global_service
            || volume.spec.name.as_live().is_some_and(|name| StorageKind::of(name).holds_bind_mounts());
        if has_data || !may_be_per_host {
            hosts.insert(&volume.host_id);
        }
    }
    hosts
}

/// How many of these networks are external and not on a host.
fn missing_networks(snapshot: &ProjectSnapshot, networks: &[NetworkSpec], view: &HostView) -> usize {
    let is_on_host = |network: &NetworkSpec| {
        view.subnets.shared.contains_key(&network.global_name(&snapshot.project.name))
            || usable_network(snapshot, view, &network.name).is_some()
    };
    networks.iter().filter(|network| network.external && !is_on_host(network)).count()
}

/// Whether the host name and the selector of a release allow a host.
pub fn matches_placement(release: &Release, view: &HostView) -> bool {
    admits(&release.spec.placement, &view.host)
}

fn is_in_scope(placement: &Placement, host: &Host) -> bool {
    placement.scope.is_empty() || placement.scope.iter().any(|set| set.matches(&host.labels))
}

/// Whether a placement's scope, host name and selector allow a host.
pub fn admits(placement: &Placement, host: &Host) -> bool {
    is_in_scope(placement, host)
        && placement.host.as_ref().is_none_or(|name| *name == host.name)
        && placement.selector.as_ref().is_none_or(|text| selects(text, host))
}

/// Whether a host can take a replica of a release now.
pub(crate) fn eligible(
    snapshot: &ProjectSnapshot,
    service: &Service,
    release: &Release,
    view: &HostView,
) -> bool {
    place(snapshot, service, release, std::slice::from_ref(view), &[]).host.is_some()
}

/// Returns a resource that a release references but does not define, so that no replica can be created. Without its
/// volume a replica would lose its data, and on another network it would be exposed.
pub fn undefined_reference(release: &Release) -> Option<UndefinedReference> {
    let resource =
        release.spec.shared.first_missing(&release.spec.container).or_else(|| first_missing_file(release))?;
    Some(UndefinedReference { release_number: release.number, resource })
}

fn first_missing_file(release: &Release) -> Option<String> {
    for mount in &release.spec.container.mounts {
        let (kind, name) = match &mount.source {
            MountSource::Secret { secret, .. } => (FileKind::Secret, secret),
            MountSource::Config { config, .. } => (FileKind::Config, config),
            MountSource::Volume { .. } | MountSource::HostPath { .. } | MountSource::Tmpfs { .. } => continue,
        };
        if !release.files.contains_key(&(kind, name.clone())) {
            return Some(format!("{} {name}", kind.as_str()));
        }
    }
    None
}

fn selects(text: &str, host: &Host) -> bool {
    Selector::parse(text)
        .is_ok_and(|selector| selector.matches_labelled(&Attributes::default(), &host.labels))
}

/// Whether a path is one that a host allows, or below one.
pub fn allows(allowed: &[String], path: &str) -> bool {
    allowed.iter().any(|root| {
        let root = root.trim_end_matches('/');
        path == root || path.strip_prefix(root).is_some_and(|rest| rest.starts_with('/'))
    })
}

/// Returns a port of a release on which a process outside Muster listens. Such a host is the last choice rather than
/// ineligible: its report may be out of date, and does not say which addresses are bound.
pub fn foreign_port(snapshot: &ProjectSnapshot, release: &Release, view: &HostView) -> Option<u16> {
    // An adoption stops the containers that hold its ports.
    if crate::adoption::pending(snapshot).is_some() {
        return None;
    }
    for port in release.spec.ports.iter().filter(|port| port.protocol == Protocol::Tcp) {
        if view.foreign_ports.contains(&port.host) && !serves_port(snapshot, &view.host.id, port) {
            return Some(port.host);
        }
    }
    None
}

/// Whether the project itself already serves a port on a host.
fn serves_port(snapshot: &ProjectSnapshot, host: &HostId, port: &Port) -> bool {
    let serving = snapshot
        .replicas
        .iter()
        .filter(|replica| replica.host_id == *host && replica.phase == Phase::Serving);
    serving.filter_map(|replica| snapshot.release_of(replica)).any(|release| publishes(release, port))
}

fn publishes(release: &Release, port: &Port) -> bool {
    release.spec.ports.iter().any(|published| published.collides(port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allows_subpaths_but_not_string_prefixes() {
        let allowed = ["/srv/data".to_owned(), "/mnt/".to_owned()];
        for path in ["/srv/data", "/srv/data/a", "/mnt/a"] {
            assert!(allows(&allowed, path), "{path}");
        }
        for path in ["/srv", "/srv/database", "/", "", "/etc"] {
            assert!(!allows(&allowed, path), "{path}");
        }
    }
}
