//! Where a new replica goes: every host that cannot take it says why, the others are compared.

use std::collections::BTreeMap;
use std::fmt;

use host_proto::id::HostId;
use model::hosting::{FileKind, Host, HostMode, ProjectWorld, Release, Service};
use model::service::{MountSource, Placement, Scale, VolumeOrigin, bind};
use model::{Attributes, Selector};

use crate::blocks::place_of;
use crate::left;
use crate::mobility::has_old_agent;
use crate::platform;
use crate::room::{Room, room};
use crate::spread;
use crate::world::{HostView, Presence};

/// Why a host cannot take a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    /// It is not connected.
    Offline,
    /// The server started a moment ago, and it has not connected yet.
    Awaited,
    /// It gets nothing new.
    Cordoned,
    /// The service names another host.
    NotNamed {
        /// Which.
        wanted: String,
    },
    /// Its labels do not match.
    Labels {
        /// What is asked.
        selector: String,
    },
    /// A volume of the service lives elsewhere.
    VolumeElsewhere {
        /// Which volume.
        volume: String,
        /// Where.
        host: String,
    },
    /// Another service has the port there.
    PortTaken {
        /// The port, as `8080/tcp`.
        port: String,
        /// Whose it is.
        by: String,
    },
    /// Something that is not ours listens there.
    PortForeign {
        /// The port, as `8080/tcp`.
        port: String,
    },
    /// The host does not allow that path.
    PathNotAllowed {
        /// Which.
        path: String,
    },
    /// Less memory than is to be reserved.
    Memory {
        /// What is asked, in bytes.
        asked: u64,
        /// What it has in all, in bytes.
        has: u64,
    },
    /// The service needs host access, which the host does not permit.
    NoHostAccess,
    /// Its agent lacks a feature that the service needs.
    AgentOutdated,
    /// The service joins a namespace of one that runs elsewhere.
    PeerElsewhere {
        /// Which.
        service: String,
    },
    /// A network cannot have the subnet or address that the service asks for.
    Network {
        /// Which.
        network: String,
        /// The cause and the fix.
        why: String,
    },
    /// A network of the service has no address left there.
    NetworkFull {
        /// Which network.
        network: String,
        /// How many containers it holds.
        capacity: usize,
    },
    /// Its CPU cannot run the image.
    Platform {
        /// The image's platform.
        needed: String,
    },
    /// No engine answers there.
    NoEngine,
    /// A network of the service has no addresses there, and there are none left.
    NoBlock {
        /// Which network.
        network: String,
        /// In what, and what has them.
        why: String,
    },
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Offline => f.write_str("is offline"),
            Self::Awaited => f.write_str("has not connected since the server started"),
            Self::Cordoned => f.write_str("is cordoned"),
            Self::NotNamed { wanted } => write!(f, "is not the required host {wanted}"),
            Self::Labels { selector } => write!(f, "does not match the selector {selector}"),
            Self::VolumeElsewhere { volume, host } => {
                write!(f, "does not have the volume {volume}, which is on {host}")
            }
            Self::PortTaken { port, by } => write!(f, "has port {port} in use by {by}"),
            Self::PortForeign { port } => {
                write!(f, "has port {port} in use by a process outside Muster")
            }
            Self::PathNotAllowed { path } => {
                write!(f, "does not allow the path {path} (muster hosts set NAME --allow-path {path})")
            }
            Self::Memory { asked, has } => {
                write!(f, "has {} MiB of memory, but reservations need {} MiB", has >> 20, asked >> 20)
            }
            Self::NoBlock { network, why } => {
                write!(f, "has no free subnet for the network {network} {why}")
            }
            Self::NoHostAccess => f.write_str(
                "does not permit host access (run on that host: sudo muster agent host-access allow)",
            ),
            Self::AgentOutdated => f.write_str("runs an agent that is too old for this service (upgrade it)"),
            Self::PeerElsewhere { service } => write!(f, "does not run {service}, whose namespace it joins"),
            Self::Network { network, why } => write!(f, "cannot provide network {network}: {why}"),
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

/// Where a replica goes, or why nowhere.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placed {
    /// The host; none when every one refuses.
    pub host: Option<HostId>,
    /// What each of the others said, by name.
    pub refusals: BTreeMap<String, Refusal>,
    /// Whether it is one that the project is on already: hosts that it is not on could not have been chosen.
    pub at_home: bool,
    /// Why it can run on no host at all now, whatever each of them could take.
    pub nowhere: Option<String>,
    /// Why not becomes another thing by itself, and soon.
    pub soon: bool,
}

impl Placed {
    const fn nowhere(why: String) -> Self {
        Self { host: None, refusals: BTreeMap::new(), at_home: true, nowhere: Some(why), soon: false }
    }

    /// In one sentence, when there is no host.
    pub fn why_not(&self) -> String {
        if let Some(why) = &self.nowhere {
            return why.clone();
        }
        if self.refusals.is_empty() {
            return "no hosts yet; add one with muster hosts add".to_owned();
        }
        let each: Vec<String> = self.refusals.iter().map(|(name, why)| format!("{name} {why}")).collect();
        format!("no eligible host: {}", each.join("; "))
    }
}

/// Chooses the host of a new replica of a release. Hosts that have something of the project come first, which keeps
/// its traffic local; then those with fewer replicas of the service, then with fewer in all. A service
/// that asks to be [spread] looks at that before anything else. `coming`: where others of it go that were decided just now.
pub fn place(
    world: &ProjectWorld,
    service: &Service,
    release: &Release,
    hosts: &[HostView],
    coming: &[HostId],
) -> Placed {
    if let Some(lacks) = lacks(release) {
        return Placed::nowhere(lacks);
    }
    let lying = match left::lying(world, release, hosts) {
        Ok(lying) => lying,
        Err(unclear) => {
            return Placed { at_home: false, soon: unclear.soon, ..Placed::nowhere(unclear.why) };
        }
    };
    let mut refusals = BTreeMap::new();
    let mut can = Vec::new();
    let is_within = |view: &&HostView| is_in_scope(&release.spec.placement, &view.host);
    if !release.spec.placement.scope.is_empty() && !hosts.iter().any(|view| is_within(&view)) {
        let sets: Vec<_> = release.spec.placement.scope.iter().map(ToString::to_string).collect();
        let why = format!("no eligible host has the labels of its scope ({})", sets.join(" or "));
        return Placed { at_home: false, ..Placed::nowhere(why) };
    }
    for view in hosts.iter().filter(is_within) {
        let full = || {
            let Room { network, capacity, free } = room(world, service, release, view)?;
            let taken = coming.iter().filter(|it| **it == view.host.id).count();
            (taken >= free).then_some(Refusal::NetworkFull { network, capacity })
        };
        match refusal(world, service, release, view, (hosts, &lying)).or_else(full) {
            Some(refusal) => drop(refusals.insert(view.host.name.clone(), refusal)),
            None => can.push(view),
        }
    }
    // Any host may have what a volume begins with.
    let anywhere = left::made_by(world, release).next().is_some()
        || release.spec.scale == Scale::Global
        || hosts.iter().all(|view| missing_networks(world, &release.spec.shared.networks, view) > 0);
    let at_home = home_hosts(world);
    let here = spread::counted(world, service, release, hosts, coming);
    // An image from a registry may or may not exist for other platforms.
    let proven = platform::proven(world, release, hosts);
    let is_unproven =
        |view: &HostView| proven.as_ref().is_some_and(|it| !platform::is_native(&view.host, it));
    let chosen = can.into_iter().min_by_key(|view| {
        let same =
            world.replicas_of(&service.id).filter(|it| it.host_id == view.host.id && it.stays()).count();
        let away = !at_home.contains(&view.host.id);
        (
            !(here.is_none() && crate::storage::has_host_paths(world, release, &view.host.id)),
            view.mesh_failed && (away || here.is_some()),
            here.as_ref().map(|it| it.rank(view)),
            is_unproven(view),
            missing_networks(world, &release.spec.shared.networks, view),
            away,
            unfit_for_project(world, view),
            same,
            view.replicas,
            view.host.id.clone(),
        )
    });
    Placed {
        // What is spread goes to hosts that the project is not on yet.
        at_home: here.is_none()
            && !anywhere
            && chosen.is_some_and(|view| at_home.contains(&view.host.id) && !is_unproven(view)),
        host: chosen.map(|view| view.host.id.clone()),
        soon: chosen.is_none() && refusals.values().any(|it| *it == Refusal::Awaited),
        refusals,
        nowhere: None,
    }
}

/// The hosts that keep a project together. What global services put on every host does not count.
fn home_hosts(world: &ProjectWorld) -> std::collections::BTreeSet<&HostId> {
    let is_global = |release: &Release| release.spec.scale == Scale::Global;
    let any_global = world.releases.values().any(is_global);
    let replicas = world.replicas.iter().filter(|it| !world.release_of(it).is_some_and(is_global));
    let volumes = world
        .volumes
        .iter()
        .filter(|it| !it.spec.claims.is_empty() || !(any_global || bind::is_bind_volume(&it.spec.name)));
    replicas.map(|it| &it.host_id).chain(volumes.map(|it| &it.host_id)).collect()
}

/// How much a host lacks for the project's other services. Starting there would split the project over two hosts.
fn unfit_for_project(world: &ProjectWorld, view: &HostView) -> (bool, usize) {
    let unmet = world.releases.values().any(|release| {
        crate::requirements::unmet(world, release, view).is_some()
            || platform::missing(world, release, view, &[]).is_some()
    });
    (unmet, missing_networks(world, &world.project.networks, view))
}

/// How many of these networks are external and not on a host.
fn missing_networks(
    world: &ProjectWorld,
    networks: &[model::service::NetworkSpec],
    view: &HostView,
) -> usize {
    let external = networks.iter().filter(|it| it.external);
    external
        .filter(|it| {
            !view.blocks.shared.contains_key(&it.global_name(&world.project.name))
                && place_of(world, view, &it.name).is_none()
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
pub(crate) fn eligible(world: &ProjectWorld, service: &Service, release: &Release, view: &HostView) -> bool {
    place(world, service, release, std::slice::from_ref(view), &[]).host.is_some()
}

/// What a release names and does not say what it is, so that none of its replicas can be made: one that is made without
/// its volume writes its data where it is lost, and one in another network is open to whom it should not be.
pub fn lacks(release: &Release) -> Option<String> {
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
    let what = release.spec.shared.lacks(container).or_else(file)?;
    let which = if release.number == 0 { "it".to_owned() } else { format!("its release {}", release.number) };
    Some(format!("{which} references the undefined {what}; deploy files that define it"))
}

/// Why a host cannot take a replica of a release; `None`: it can.
fn refusal(
    world: &ProjectWorld,
    service: &Service,
    release: &Release,
    view: &HostView,
    others: Others<'_>,
) -> Option<Refusal> {
    let host = &view.host;
    let placement = &release.spec.placement;
    if let Some(wanted) = placement.host.as_ref().filter(|wanted| **wanted != host.name) {
        return Some(Refusal::NotNamed { wanted: wanted.clone() });
    }
    if let Some(refusal) = crate::adoption::refusal(world, release, view, others.0) {
        return Some(refusal);
    }
    match view.presence {
        Presence::Online if view.failed_over => return Some(Refusal::Awaited),
        Presence::Online => {}
        Presence::Awaited => return Some(Refusal::Awaited),
        Presence::Gone => return Some(Refusal::Offline),
    }
    if host.mode != HostMode::Normal {
        return Some(Refusal::Cordoned);
    }
    if host.facts.docker.is_none() {
        return Some(Refusal::NoEngine);
    }
    if has_old_agent(host) && is_relocating(world, service, others.0) {
        return Some(Refusal::AgentOutdated);
    }
    if let Some(selector) = placement.selector.as_ref().filter(|text| !selects(text, host)) {
        return Some(Refusal::Labels { selector: selector.clone() });
    }
    if let Some(asked) = placement.reserve.memory_bytes.filter(|asked| *asked > host.facts.memory_bytes) {
        return Some(Refusal::Memory { asked, has: host.facts.memory_bytes });
    }
    crate::requirements::unmet(world, release, view)
        .or_else(|| {
            platform::missing(world, release, view, others.0).map(|needed| Refusal::Platform { needed })
        })
        .or_else(|| mounts(world, service, release, view, others))
        .or_else(|| ports(world, service, release, view))
        .or_else(|| networks(world, release, view))
}

fn networks(world: &ProjectWorld, release: &Release, view: &HostView) -> Option<Refusal> {
    let networks = &release.spec.shared.networks;
    let first = networks.iter().find(|it| place_of(world, view, &it.name).is_none())?;
    let full = view.blocks.next().is_none();
    full.then(|| Refusal::NoBlock { network: first.name.clone(), why: view.blocks.why_none() })
}

fn selects(text: &str, host: &Host) -> bool {
    Selector::parse(text)
        .is_ok_and(|selector| selector.matches_labelled(&Attributes::default(), &host.labels))
}

/// All hosts, and on which of them volumes lie that have no place.
type Others<'a> = (&'a [HostView], &'a BTreeMap<&'a str, &'a HostId>);

fn mounts(
    world: &ProjectWorld,
    service: &Service,
    release: &Release,
    view: &HostView,
    (hosts, lying): Others<'_>,
) -> Option<Refusal> {
    for volume in release.spec.volumes() {
        let here = world
            .volumes
            .iter()
            .find(|it| it.spec.name == volume && !it.doomed && it.host_id == view.host.id);
        // An existing volume keeps its options, whatever the release says.
        if let Some(host_proto::desired::VolumeKind::HostPath(path)) = here.map(|it| it.spec.kind())
            && !release.spec.host_access
            && !allows(&view.host.allowed_paths, path)
        {
            return Some(Refusal::PathNotAllowed { path: path.to_owned() });
        }
    }
    for (volume, path) in release.spec.claims() {
        let places = || world.volumes.iter().filter(|it| it.spec.name == volume && !it.doomed);
        let external = places().any(|it| matches!(it.spec.engine_name, Some((VolumeOrigin::External, _))));
        if external && release.spec.placement.host.is_some() {
            continue;
        }
        // Several hosts can have a copy. The data is where this service wrote it, or else where another one did.
        let claimed = |own: bool| {
            places().find(|it| {
                it.spec
                    .claims
                    .iter()
                    .any(|(by, other)| bind::overlaps(path, other) && (!own || *by == service.name))
            })
        };
        let place = claimed(true).or_else(|| claimed(false)).or_else(|| places().find(|_| path.is_empty()));
        let lies_on = place.map(|it| &it.host_id).or_else(|| lying.get(volume).copied());
        if let Some(id) = lies_on.filter(|id| **id != view.host.id) {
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

fn ports(world: &ProjectWorld, service: &Service, release: &Release, view: &HostView) -> Option<Refusal> {
    // Ports that this service already has there are its own, even if they look foreign from outside.
    let here =
        |other: &Service| world.replicas_of(&other.id).any(|it| it.host_id == view.host.id && it.stays());
    for port in &release.spec.ports {
        let key = (port.host, port.protocol.into());
        let text = format!("{}/{}", port.host, port.protocol);
        if let Some(by) = view.ports.get(&key) {
            return Some(Refusal::PortTaken { port: text, by: by.clone() });
        }
        let mut ours = false;
        for other in world.services.iter().filter(|other| here(other)) {
            let current = other.current.as_ref().and_then(|id| world.releases.get(id));
            let has = |it: &Release| it.spec.ports.iter().any(|its| its.collides(port));
            let wanted = world.wanted(other).release;
            let takes = current.is_some_and(has) || wanted.is_some_and(has);
            if takes && other.id != service.id && wanted.is_some_and(has) {
                let by = format!("{}/{}", world.project.name, other.name);
                return Some(Refusal::PortTaken { port: text, by });
            }
            ours |= takes;
        }
        if !ours && view.foreign_ports.contains(&port.host) {
            return Some(Refusal::PortForeign { port: text });
        }
    }
    None
}

/// Whether a service is leaving a mesh member. It must stay in the mesh to reach its peers and to be reached.
fn is_relocating(world: &ProjectWorld, service: &Service, hosts: &[HostView]) -> bool {
    let mut sources =
        hosts.iter().filter(|it| (it.failed_over || it.host.mode.is_draining()) && !has_old_agent(&it.host));
    sources.any(|view| world.replicas_of(&service.id).any(|it| it.host_id == view.host.id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_allowed_with_what_lies_below_it_and_not_with_what_only_begins_like_it() {
        let allowed = ["/srv/data".to_owned(), "/mnt/".to_owned()];
        for path in ["/srv/data", "/srv/data/a", "/mnt/a"] {
            assert!(allows(&allowed, path), "{path}");
        }
        for path in ["/srv", "/srv/database", "/", "", "/etc"] {
            assert!(!allows(&allowed, path), "{path}");
        }
    }
}
