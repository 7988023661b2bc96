//! Placement of new replicas: filters out ineligible hosts, recording a reason for each, and ranks the rest.

use std::collections::BTreeMap;
use std::fmt;

use host_proto::desired::VolumeOrigin;
use host_proto::id::HostId;
use hosting_model::hosting::{FileKind, Host, HostMode, Phase, ProjectSnapshot, Release, Service};
use hosting_model::service::{MountSource, Placement, Port, Protocol, Scale, bind};
use model::{Attributes, Selector};

use crate::blocks::usable_network;
use crate::capacity::{NetworkCapacity, remaining_capacity};
use crate::host_view::{HostView, Presence};
use crate::mobility::has_old_agent;
use crate::{leftover, platform, spread};

/// Why a host cannot take a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    /// The host is not connected.
    Offline,
    /// The server has just started, and the host has not connected yet.
    Awaited,
    /// The host accepts no new replicas.
    Cordoned,
    /// The service is pinned to another host.
    NotNamed { wanted: String },
    /// The host's labels do not match the selector.
    Labels { selector: String },
    /// A volume of the service is on another host.
    VolumeElsewhere {
        volume: String,
        /// The host that has the volume.
        host: String,
    },
    /// Another service publishes the port on this host.
    PortTaken {
        /// The port, as `8080/tcp`.
        port: String,
        /// The service that publishes it.
        by: String,
    },
    /// The host does not allow that path.
    PathNotAllowed { path: String },
    /// The host has less memory than the service reserves.
    Memory {
        /// The reservation, in bytes.
        requested: u64,
        /// The host's total memory, in bytes.
        total: u64,
    },
    /// The service needs host access, which the host does not permit.
    NoHostAccess,
    /// Its agent lacks a feature that the service needs.
    AgentOutdated,
    /// Its agent speaks the published wire format, which lacks a setting of the service.
    WireFormat { key: String },
    /// The service joins a namespace of one that runs elsewhere.
    PeerElsewhere { service: String },
    /// A network cannot have the subnet or address that the service requests.
    Network {
        network: String,
        /// The cause and the fix.
        reason: String,
    },
    /// A network of the service has no free address on this host.
    NetworkFull {
        network: String,
        /// Maximum number of containers on the network.
        capacity: usize,
    },
    /// Its CPU cannot run the image.
    Platform {
        /// The image's platform.
        needed: String,
    },
    /// The host's container engine is unreachable.
    NoEngine,
    /// A network of the service has no subnet on this host, and none is free.
    NoSubnet {
        network: String,
        /// The exhausted range, and what overlaps it.
        reason: String,
    },
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Offline => f.write_str("is offline"),
            Self::Awaited => f.write_str("has not connected since the server started"),
            Self::Cordoned => f.write_str("is cordoned"),
            Self::NotNamed { wanted: desired } => write!(f, "is not the required host {desired}"),
            Self::Labels { selector } => write!(f, "does not match the selector {selector}"),
            Self::VolumeElsewhere { volume, host } => {
                write!(f, "does not have the volume {volume}, which is on {host}")
            }
            Self::PortTaken { port, by } => write!(f, "has port {port} in use by {by}"),
            Self::PathNotAllowed { path } => {
                write!(f, "does not allow the path {path} (muster hosts set NAME --allow-path {path})")
            }
            Self::Memory { requested, total: has } => {
                write!(f, "has {} MiB of memory, but reservations need {} MiB", has >> 20, requested >> 20)
            }
            Self::NoSubnet { network, reason } => {
                write!(f, "has no free subnet for the network {network} {reason}")
            }
            Self::NoHostAccess => f.write_str(
                "does not permit host access (run on that host: sudo muster agent host-access allow)",
            ),
            Self::AgentOutdated => f.write_str("runs an agent that is too old for this service (upgrade it)"),
            Self::WireFormat { key } => {
                write!(f, "uses the published wire format, which cannot express {key}")
            }
            Self::PeerElsewhere { service } => write!(f, "does not run {service}, whose namespace it joins"),
            Self::Network { network, reason } => write!(f, "cannot provide network {network}: {reason}"),
            Self::NetworkFull { network, capacity } => write!(
                f,
                "has room for only {capacity} containers on network {network}, including one during a start-first update \
                 (use fewer replicas, more hosts, or a new network with a larger ipam subnet)"
            ),
            Self::Platform { needed } => write!(
                f,
                "does not run {needed} images (to use emulation, name the host in x-muster.placement.host)"
            ),
            Self::NoEngine => f.write_str("has no reachable container engine"),
        }
    }
}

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
    pub blocked_by: Option<String>,
    /// Whether the failure is expected to resolve by itself soon.
    pub transient: bool,
}

impl PlacementResult {
    const fn blocked(reason: String) -> Self {
        Self {
            host: None,
            refusals: BTreeMap::new(),
            fits_current_hosts: true,
            blocked_by: Some(reason),
            transient: false,
        }
    }

    /// Explains in one sentence why there is no host.
    pub fn failure_reason(&self) -> String {
        if let Some(reason) = &self.blocked_by {
            return reason.clone();
        }
        if self.refusals.is_empty() {
            return "no hosts yet; add one with muster hosts add".to_owned();
        }
        let each: Vec<String> =
            self.refusals.iter().map(|(name, reason)| format!("{name} {reason}")).collect();
        format!("no eligible host: {}", each.join("; "))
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
    if let Some(missing) = undefined_reference(release) {
        return PlacementResult::blocked(missing);
    }
    let volume_hosts = match leftover::existing_volume_hosts(snapshot, release, hosts) {
        Ok(volume_hosts) => volume_hosts,
        Err(blocked) => {
            return PlacementResult {
                fits_current_hosts: false,
                transient: blocked.transient,
                ..PlacementResult::blocked(blocked.reason)
            };
        }
    };
    let mut refusals = BTreeMap::new();
    let mut eligible_hosts = Vec::new();
    let is_within = |view: &&HostView| is_in_scope(&release.spec.placement, &view.host);
    if !release.spec.placement.scope.is_empty() && !hosts.iter().any(|view| is_within(&view)) {
        let sets: Vec<_> = release.spec.placement.scope.iter().map(ToString::to_string).collect();
        let reason = format!("no eligible host has the labels of its scope ({})", sets.join(" or "));
        return PlacementResult { fits_current_hosts: false, ..PlacementResult::blocked(reason) };
    }
    for view in hosts.iter().filter(is_within) {
        let full = || {
            let NetworkCapacity { network, capacity, free } =
                remaining_capacity(snapshot, service, release, view)?;
            let taken = pending.iter().filter(|it| **it == view.host.id).count();
            (taken >= free).then_some(Refusal::NetworkFull { network, capacity })
        };
        match check_host(snapshot, service, release, view, (hosts, &volume_hosts)).or_else(full) {
            Some(refusal) => drop(refusals.insert(view.host.name.clone(), refusal)),
            None => eligible_hosts.push(view),
        }
    }
    let project_hosts = hosts_in_use(snapshot);
    let spread_counts = spread::count_replicas(snapshot, service, release, hosts, pending);
    // An image from a registry may or may not exist for other platforms.
    let proven = platform::proven_platform(snapshot, release, hosts);
    let is_unproven =
        |view: &HostView| proven.as_ref().is_some_and(|it| !platform::is_native(&view.host, it));
    let chosen = eligible_hosts.into_iter().min_by_key(|view| {
        let same =
            snapshot.replicas_of(&service.id).filter(|it| it.host_id == view.host.id && it.is_active());
        let is_new_host = !project_hosts.contains(&view.host.id);
        (
            !(spread_counts.is_none() && crate::storage::has_host_paths(snapshot, release, &view.host.id)),
            foreign_port(snapshot, release, view).is_some(),
            view.mesh_failed && (is_new_host || spread_counts.is_some()),
            spread_counts.as_ref().map(|it| it.rank(view)),
            is_unproven(view),
            missing_networks(snapshot, &release.spec.shared.networks, view),
            is_new_host,
            project_mismatch(snapshot, view),
            same.count(),
            view.replicas,
            view.host.id.clone(),
        )
    });
    let is_settled = |view: &HostView| project_hosts.contains(&view.host.id) && !is_unproven(view);
    PlacementResult {
        // A spread service may go to hosts that the project does not use yet.
        fits_current_hosts: spread_counts.is_none()
            && !needs_all_hosts(snapshot, release, hosts)
            && chosen.is_some_and(|view| is_settled(view) && foreign_port(snapshot, release, view).is_none()),
        host: chosen.map(|view| view.host.id.clone()),
        transient: chosen.is_none() && refusals.values().any(|it| *it == Refusal::Awaited),
        refusals,
        blocked_by: None,
    }
}

fn needs_all_hosts(snapshot: &ProjectSnapshot, release: &Release, hosts: &[HostView]) -> bool {
    // Any host may have existing data for a new volume.
    leftover::new_volumes(snapshot, release).next().is_some()
        || release.spec.scale == Scale::Global
        || hosts.iter().all(|view| missing_networks(snapshot, &release.spec.shared.networks, view) > 0)
}

/// Returns the hosts that a project uses, ignoring what global services put on every host.
fn hosts_in_use(snapshot: &ProjectSnapshot) -> std::collections::BTreeSet<&HostId> {
    let is_global = |release: &Release| release.spec.scale == Scale::Global;
    let any_global = snapshot.releases.values().any(is_global);
    let replicas = snapshot.replicas.iter().filter(|it| !snapshot.release_of(it).is_some_and(is_global));
    let volumes = snapshot
        .volumes
        .iter()
        .filter(|it| !it.spec.claims.is_empty() || !(any_global || bind::is_bind_volume(&it.spec.name)));
    replicas.map(|it| &it.host_id).chain(volumes.map(|it| &it.host_id)).collect()
}

/// Ranks how unsuitable a host is for the project's other services. Starting there would split the project over two
/// hosts.
fn project_mismatch(snapshot: &ProjectSnapshot, view: &HostView) -> (bool, usize) {
    let unmet = snapshot.releases.values().any(|release| {
        // Such a host cannot back up or move a volume.
        (view.host.facts.published_format && release.spec.container.has_volume())
            || crate::requirements::unmet(snapshot, release, view).is_some()
            || platform::missing_platform(snapshot, release, view, &[]).is_some()
            || foreign_port(snapshot, release, view).is_some()
    });
    (unmet, missing_networks(snapshot, &snapshot.project.networks, view))
}

/// How many of these networks are external and not on a host.
fn missing_networks(
    snapshot: &ProjectSnapshot,
    networks: &[hosting_model::service::NetworkSpec],
    view: &HostView,
) -> usize {
    let external = networks.iter().filter(|it| it.external);
    external
        .filter(|it| {
            !view.subnets.shared.contains_key(&it.global_name(&snapshot.project.name))
                && usable_network(snapshot, view, &it.name).is_none()
        })
        .count()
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

/// Describes a resource that a release references but does not define, so that no replica can be created. Without its
/// volume a replica would lose its data, and on another network it would be exposed.
pub fn undefined_reference(release: &Release) -> Option<String> {
    let container = &release.spec.container;
    let file = || {
        let named = container.mounts.iter().filter_map(|mount| match &mount.source {
            MountSource::Secret { secret, .. } => Some((FileKind::Secret, secret)),
            MountSource::Config { config, .. } => Some((FileKind::Config, config)),
            MountSource::Volume { .. } | MountSource::HostPath { .. } | MountSource::Tmpfs { .. } => None,
        });
        let mut missing = named.filter(|(kind, name)| !release.files.contains_key(&(*kind, (*name).clone())));
        missing.next().map(|(kind, name)| format!("{} {name}", kind.as_str()))
    };
    let reference = release.spec.shared.first_missing(container).or_else(file)?;
    let subject =
        if release.number == 0 { "it".to_owned() } else { format!("its release {}", release.number) };
    Some(format!("{subject} references the undefined {reference}; deploy files that define it"))
}

/// Returns why a host cannot take a replica of a release, or `None` if it can.
fn check_host(
    snapshot: &ProjectSnapshot,
    service: &Service,
    release: &Release,
    view: &HostView,
    fleet: FleetContext<'_>,
) -> Option<Refusal> {
    let host = &view.host;
    let placement = &release.spec.placement;
    if let Some(desired) = placement.host.as_ref().filter(|desired| **desired != host.name) {
        return Some(Refusal::NotNamed { wanted: desired.clone() });
    }
    if let Some(refusal) = crate::adoption::refusal(snapshot, release, view, fleet.0) {
        return Some(refusal);
    }
    match view.presence {
        Presence::Online if view.failed_over => return Some(Refusal::Awaited),
        Presence::Online => {}
        Presence::Awaited => return Some(Refusal::Awaited),
        Presence::Offline => return Some(Refusal::Offline),
    }
    if host.mode != HostMode::Normal {
        return Some(Refusal::Cordoned);
    }
    if host.facts.docker.is_none() {
        return Some(Refusal::NoEngine);
    }
    if has_old_agent(host) && is_relocating(snapshot, service, fleet.0) {
        return Some(Refusal::AgentOutdated);
    }
    if let Some(selector) = placement.selector.as_ref().filter(|text| !selects(text, host)) {
        return Some(Refusal::Labels { selector: selector.clone() });
    }
    if let Some(requested) =
        placement.reserve.memory_bytes.filter(|requested| *requested > host.facts.memory_bytes)
    {
        return Some(Refusal::Memory { requested, total: host.facts.memory_bytes });
    }
    crate::published::inexpressible(snapshot, service, release, host)
        .map(|key| Refusal::WireFormat { key })
        .or_else(|| crate::requirements::unmet(snapshot, release, view))
        .or_else(|| {
            platform::missing_platform(snapshot, release, view, fleet.0)
                .map(|needed| Refusal::Platform { needed })
        })
        .or_else(|| check_mounts(snapshot, service, release, view, fleet))
        .or_else(|| check_ports(snapshot, service, release, view))
        .or_else(|| check_networks(snapshot, release, view))
}

fn check_networks(snapshot: &ProjectSnapshot, release: &Release, view: &HostView) -> Option<Refusal> {
    let networks = &release.spec.shared.networks;
    let first = networks.iter().find(|it| usable_network(snapshot, view, &it.name).is_none())?;
    let full = view.subnets.next().is_none();
    full.then(|| Refusal::NoSubnet { network: first.name.clone(), reason: view.subnets.exhaustion_reason() })
}

fn selects(text: &str, host: &Host) -> bool {
    Selector::parse(text)
        .is_ok_and(|selector| selector.matches_labelled(&Attributes::default(), &host.labels))
}

/// All hosts, and the hosts of existing volumes that are not placed yet.
type FleetContext<'a> = (&'a [HostView], &'a BTreeMap<&'a str, &'a HostId>);

fn check_mounts(
    snapshot: &ProjectSnapshot,
    service: &Service,
    release: &Release,
    view: &HostView,
    (hosts, volume_hosts): FleetContext<'_>,
) -> Option<Refusal> {
    for volume in release.spec.volumes() {
        let local_volume = snapshot
            .volumes
            .iter()
            .find(|it| it.spec.name == volume && !it.pending_deletion && it.host_id == view.host.id);
        // An existing volume keeps its options, whatever the release says.
        if let Some(host_proto::desired::VolumeKind::HostPath(path)) = local_volume.map(|it| it.spec.kind())
            && !release.spec.host_access
            && !allows(&view.host.allowed_paths, path)
        {
            return Some(Refusal::PathNotAllowed { path: path.to_owned() });
        }
    }
    for (volume, path) in release.spec.claims() {
        let copies = || snapshot.volumes.iter().filter(|it| it.spec.name == volume && !it.pending_deletion);
        let external = copies().any(|it| matches!(it.spec.engine_name, Some((VolumeOrigin::External, _))));
        if external && release.spec.placement.host.is_some() {
            continue;
        }
        // Several hosts can have a copy. The data is where this service wrote it, or else where another one did.
        let claimed = |own: bool| {
            copies().find(|it| {
                it.spec
                    .claims
                    .iter()
                    .any(|(by, other)| bind::overlaps(path, other) && (!own || *by == service.name))
            })
        };
        let data_volume =
            claimed(true).or_else(|| claimed(false)).or_else(|| copies().find(|_| path.is_empty()));
        let volume_host = data_volume.map(|it| &it.host_id).or_else(|| volume_hosts.get(volume).copied());
        if let Some(id) = volume_host.filter(|id| **id != view.host.id) {
            let name = hosts.iter().find(|other| other.host.id == *id);
            let host = name.map_or_else(|| id.to_string(), |it| it.host.name.clone());
            return Some(Refusal::VolumeElsewhere { volume: volume.to_owned(), host });
        }
    }
    None
}

/// Whether a path is one that a host allows, or below one.
pub fn allows(allowed: &[String], path: &str) -> bool {
    allowed.iter().any(|root| {
        let root = root.trim_end_matches('/');
        path == root || path.strip_prefix(root).is_some_and(|rest| rest.starts_with('/'))
    })
}

fn check_ports(
    snapshot: &ProjectSnapshot,
    service: &Service,
    release: &Release,
    view: &HostView,
) -> Option<Refusal> {
    let runs_on_host = |other: &Service| {
        snapshot.replicas_of(&other.id).any(|it| it.host_id == view.host.id && it.is_active())
    };
    for port in &release.spec.ports {
        let key = (port.host, port.protocol.into());
        let text = format!("{}/{}", port.host, port.protocol);
        if let Some(by) = view.ports.get(&key) {
            return Some(Refusal::PortTaken { port: text, by: by.clone() });
        }
        let has = |it: &Release| it.spec.ports.iter().any(|own| own.collides(port));
        let mut others = snapshot.services.iter().filter(|it| it.id != service.id && runs_on_host(it));
        if let Some(other) = others.find(|it| snapshot.desired(it).release.is_some_and(has)) {
            let by = format!("{}/{}", snapshot.project.name, other.name);
            return Some(Refusal::PortTaken { port: text, by });
        }
    }
    None
}

/// Returns a port of a release on which a process outside Muster listens. Such a host is the last choice rather than
/// ineligible: its report may be out of date, and does not say which addresses are bound.
pub fn foreign_port(snapshot: &ProjectSnapshot, release: &Release, view: &HostView) -> Option<u16> {
    let is_own = |port: &Port| {
        let local =
            snapshot.replicas.iter().filter(|it| it.host_id == view.host.id && it.phase == Phase::Serving);
        local
            .filter_map(|it| snapshot.release_of(it))
            .any(|it| it.spec.ports.iter().any(|own| own.collides(port)))
    };
    let mut ports = release.spec.ports.iter().filter(|it| it.protocol == Protocol::Tcp);
    let taken = ports.find(|it| view.foreign_ports.contains(&it.host) && !is_own(it))?;
    // An adoption stops the containers that hold its ports.
    crate::adoption::pending(snapshot).is_none().then_some(taken.host)
}

/// Whether a service is leaving a mesh member. It must stay in the mesh to reach its peers and to be reached.
fn is_relocating(snapshot: &ProjectSnapshot, service: &Service, hosts: &[HostView]) -> bool {
    let mut sources =
        hosts.iter().filter(|it| (it.failed_over || it.host.mode.is_draining()) && !has_old_agent(&it.host));
    sources.any(|view| snapshot.replicas_of(&service.id).any(|it| it.host_id == view.host.id))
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
