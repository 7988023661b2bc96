//! Decides whether a host can take a replica. Only the first refusal is reported, so the order of the checks matters.

use std::collections::BTreeMap;

use host_proto::desired::{VolumeKind, VolumeOrigin};
use host_proto::id::HostId;
use hosting_model::hosting::{HostMode, ProjectSnapshot, Release, Service, VolumePlacement};
use hosting_model::service::{Port, bind};

use super::{Refusal, allows, publishes, requirements, selects};
use crate::blocks::usable_network;
use crate::capacity::remaining_capacity;
use crate::host_view::{HostView, Presence, find_view};
use crate::storage::current_release;
use crate::{adoption, platform, published};

/// The inputs for checking hosts for one replica.
pub(super) struct HostFilter<'a> {
    pub(super) snapshot: &'a ProjectSnapshot,
    pub(super) service: &'a Service,
    pub(super) release: &'a Release,
    pub(super) hosts: &'a [HostView],
    /// The hosts of replicas that were placed earlier in the same step.
    pub(super) pending: &'a [HostId],
    /// The hosts of existing volumes that the project has not placed yet.
    pub(super) volume_hosts: BTreeMap<&'a str, &'a HostId>,
}

impl HostFilter<'_> {
    pub(super) fn check(&self, view: &HostView) -> Result<(), Refusal> {
        let Self { snapshot, service, release, hosts, .. } = *self;
        let host = &view.host;
        let placement = &release.spec.placement;
        if let Some(wanted) = &placement.host
            && *wanted != host.name
        {
            return Err(Refusal::NotNamed { wanted: wanted.clone() });
        }
        if let Some(refusal) = adoption::refusal(snapshot, release, view, hosts) {
            return Err(refusal);
        }
        check_available(view)?;
        if let Some(selector) = &placement.selector
            && !selects(selector, host)
        {
            return Err(Refusal::Labels { selector: selector.clone() });
        }
        if let Some(requested) = placement.reserve.memory_bytes
            && requested > host.facts.memory_bytes
        {
            return Err(Refusal::Memory { requested, total: host.facts.memory_bytes });
        }
        self.check_room_for_preview(view)?;
        if let Some(key) = published::inexpressible(snapshot, service, release, host) {
            return Err(Refusal::WireFormat { key });
        }
        requirements::check(snapshot, release, view)?;
        if let Some(needed) = platform::missing_platform(snapshot, release, view, hosts) {
            return Err(Refusal::Platform { needed });
        }
        self.check_volume_paths(view)?;
        self.check_data_is_local(view)?;
        self.check_ports(view)?;
        self.check_subnets(view)?;
        self.check_capacity(view)
    }

    /// A preview that is already on the host may have taken that memory itself, and must still get its updates.
    fn check_room_for_preview(&self, view: &HostView) -> Result<(), Refusal> {
        const NEEDED_BYTES: u64 = 512 << 20;
        if self.snapshot.project.kind() != hosting_model::hosting::ProjectKind::Preview {
            return Ok(());
        }
        if self.snapshot.replicas.iter().any(|replica| replica.host_id == view.host.id) {
            return Ok(());
        }
        match view.memory.as_ref().map(|memory| memory.available_bytes) {
            Some(available) if available < NEEDED_BYTES => {
                Err(Refusal::NoRoomForPreview { available, needed: NEEDED_BYTES })
            }
            _ => Ok(()),
        }
    }

    /// The project's volumes of this name, on any host.
    fn copies_of(&self, name: &str) -> impl Iterator<Item = &VolumePlacement> {
        self.snapshot
            .volumes
            .iter()
            .filter(move |volume| volume.spec.name.is_live_named(name) && !volume.pending_deletion)
    }

    /// An existing volume keeps its options, whatever the release says, so it may bind a path that the host forbids.
    fn check_volume_paths(&self, view: &HostView) -> Result<(), Refusal> {
        if self.release.spec.host_access {
            return Ok(());
        }
        for name in self.release.spec.volumes() {
            let Some(volume) = self.copies_of(name).find(|volume| volume.host_id == view.host.id) else {
                continue;
            };
            if let VolumeKind::HostPath(path) = volume.spec.kind()
                && !allows(&view.host.allowed_paths, path)
            {
                return Err(Refusal::PathNotAllowed { path: path.to_owned() });
            }
        }
        Ok(())
    }

    fn check_data_is_local(&self, view: &HostView) -> Result<(), Refusal> {
        for (volume, path) in self.release.spec.claims() {
            // An external volume is the one of that name on the host that the service names.
            if self.release.spec.placement.host.is_some() && self.copies_of(volume).any(is_external) {
                continue;
            }
            let Some(id) = self.data_host(volume, path) else { continue };
            if *id != view.host.id {
                let host =
                    find_view(self.hosts, id).map_or_else(|| id.to_string(), |other| other.host.name.clone());
                return Err(Refusal::VolumeElsewhere { volume: volume.to_owned(), host });
            }
        }
        Ok(())
    }

    /// The host with the data at `path` in a volume. An empty path stands for the whole volume.
    fn data_host(&self, volume: &str, path: &str) -> Option<&HostId> {
        // Several hosts can have a copy. The data is where this service wrote it, or else where another one did.
        let mut written_by_other = None;
        for copy in self.copies_of(volume) {
            for (writer, _) in copy.state.claims.iter().filter(|(_, claimed)| bind::overlaps(path, claimed)) {
                if *writer == self.service.name {
                    return Some(&copy.host_id);
                }
                written_by_other.get_or_insert(&copy.host_id);
            }
        }
        if written_by_other.is_some() {
            return written_by_other;
        }
        if path.is_empty()
            && let Some(copy) = self.copies_of(volume).next()
        {
            return Some(&copy.host_id);
        }
        self.volume_hosts.get(volume).copied()
    }

    fn check_ports(&self, view: &HostView) -> Result<(), Refusal> {
        for port in &self.release.spec.ports {
            if let Some(by) = self.port_owner(view, port) {
                return Err(Refusal::PortTaken { port: port.host, protocol: port.protocol, by });
            }
        }
        Ok(())
    }

    /// The other service that publishes a port on a host, as `project/service`.
    fn port_owner(&self, view: &HostView, port: &Port) -> Option<String> {
        if let Some(owner) = view.ports.get(&(port.host, port.protocol.into())) {
            return Some(owner.clone());
        }
        let snapshot = self.snapshot;
        let desired = |service: &Service| snapshot.desired(service).release;
        let has_port = |release: Option<&Release>| release.is_some_and(|release| publishes(release, port));
        // A service that waits for its update keeps its ports until it hands them over.
        let is_waiting =
            self.service.current.as_ref() == Some(&self.release.id) && !has_port(desired(self.service));
        for other in snapshot.services.iter().filter(|other| other.id != self.service.id) {
            let runs_here = snapshot
                .replicas_of(&other.id)
                .any(|replica| replica.host_id == view.host.id && replica.is_active());
            let release = if is_waiting { current_release(snapshot, other) } else { desired(other) };
            if runs_here && has_port(release) {
                return Some(format!("{}/{}", snapshot.project.name, other.name));
            }
        }
        None
    }

    fn check_subnets(&self, view: &HostView) -> Result<(), Refusal> {
        let mut networks = self.release.spec.shared.networks.iter();
        let new_network =
            networks.find(|network| usable_network(self.snapshot, view, &network.name).is_none());
        if let Some(network) = new_network
            && view.subnets.next().is_none()
        {
            return Err(Refusal::NoSubnet {
                network: network.name.clone(),
                reason: view.subnets.exhausted_range(),
            });
        }
        Ok(())
    }

    fn check_capacity(&self, view: &HostView) -> Result<(), Refusal> {
        let Some(fullest) = remaining_capacity(self.snapshot, self.service, self.release, view) else {
            return Ok(());
        };
        let just_placed = self.pending.iter().filter(|host| **host == view.host.id).count();
        if just_placed >= fullest.free {
            return Err(Refusal::NetworkFull { network: fullest.network, capacity: fullest.capacity });
        }
        Ok(())
    }
}

/// Checks that a host takes new replicas of any kind.
fn check_available(view: &HostView) -> Result<(), Refusal> {
    match view.presence {
        // It has just returned, and the next tick of the failover timers will notice.
        Presence::Online if view.failed_over => return Err(Refusal::Awaited),
        Presence::Online => {}
        Presence::Awaited => return Err(Refusal::Awaited),
        Presence::Offline => return Err(Refusal::Offline),
    }
    if view.host.has_outdated_agent() {
        return Err(Refusal::AgentOutdated);
    }
    if view.host.mode != HostMode::Normal {
        return Err(Refusal::Cordoned);
    }
    if view.host.facts.docker.is_none() {
        return Err(Refusal::NoEngine);
    }
    Ok(())
}

fn is_external(volume: &VolumePlacement) -> bool {
    matches!(volume.spec.engine_name, Some((VolumeOrigin::External, _)))
}
