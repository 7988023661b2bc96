//! Ranks the hosts that can take a replica.

use std::collections::BTreeSet;

use host_proto::id::HostId;
use hosting_model::hosting::{ProjectSnapshot, Release, Service};

use super::{foreign_port, missing_networks, requirements};
use crate::host_view::HostView;
use crate::spread::{SpreadCounts, SpreadRank};
use crate::step::runs_container_of;
use crate::{platform, storage};

/// The inputs for ranking hosts for one replica.
pub(super) struct Ranking<'a> {
    pub(super) snapshot: &'a ProjectSnapshot,
    pub(super) service: &'a Service,
    pub(super) release: &'a Release,
    pub(super) project_hosts: BTreeSet<&'a HostId>,
    /// The hosts of the earlier replicas in an update's batch.
    pub(super) batch: &'a [HostId],
    pub(super) spread: Option<SpreadCounts<'a>>,
    /// A platform on which the image has run.
    pub(super) proven_platform: Option<String>,
}

/// A host's drawbacks. The lowest rank wins, and each field outweighs all that follow it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank<'a> {
    leaves_host_paths: bool,
    has_foreign_port: bool,
    needs_failed_mesh: bool,
    spread: Option<SpreadRank>,
    /// Clients know a published port by its host's address.
    leaves_renamed_ports: bool,
    has_unproven_platform: bool,
    missing_networks: usize,
    /// A project that stays together keeps its traffic local.
    is_new_to_project: bool,
    /// This and the next would split the project over two hosts.
    misfits_other_services: bool,
    missing_project_networks: usize,
    replicas_of_service: usize,
    replicas_in_total: usize,
    /// Makes the choice deterministic.
    id: &'a HostId,
}

impl Ranking<'_> {
    pub(super) fn best<'v>(&self, hosts: &[&'v HostView]) -> Option<&'v HostView> {
        // A rank looks at every service of the project.
        if let [only] = hosts {
            return Some(*only);
        }
        hosts.iter().copied().min_by_key(|&view| self.rank(view))
    }

    /// Whether a host is so good that the hosts which the project does not use need not be considered.
    pub(super) fn beats_unused_hosts(&self, view: &HostView) -> bool {
        self.project_hosts.contains(&view.host.id)
            && !self.has_unproven_platform(view)
            && foreign_port(self.snapshot, self.release, view).is_none()
    }

    fn rank<'v>(&self, view: &'v HostView) -> Rank<'v> {
        let Self { snapshot, service, release, .. } = *self;
        let id = &view.host.id;
        let is_spread = self.spread.is_some();
        let is_new_to_project = !self.project_hosts.contains(id);
        let local =
            snapshot.replicas_of(&service.id).filter(|replica| replica.host_id == *id && replica.is_active());
        Rank {
            leaves_host_paths: !is_spread && !storage::has_host_paths(snapshot, release, id),
            has_foreign_port: foreign_port(snapshot, release, view).is_some(),
            needs_failed_mesh: view.mesh_failed && (is_new_to_project || is_spread),
            spread: self.spread.as_ref().map(|counts| counts.rank(view)),
            leaves_renamed_ports: self.leaves_renamed_ports(id),
            has_unproven_platform: self.has_unproven_platform(view),
            missing_networks: missing_networks(snapshot, &release.spec.shared.networks, view),
            is_new_to_project,
            misfits_other_services: !snapshot.releases.values().all(|other| suits(snapshot, other, view)),
            missing_project_networks: missing_networks(snapshot, &snapshot.project.networks, view),
            replicas_of_service: local.count() + self.batch.iter().filter(|host| *host == id).count(),
            replicas_in_total: view.replicas,
            id,
        }
    }

    fn leaves_renamed_ports(&self, host: &HostId) -> bool {
        let Some(old) = self.snapshot.counterpart(&self.service.id) else { return false };
        let ran_here = self.snapshot.replicas_of(old).any(|replica| replica.host_id == *host);
        !ran_here && !self.release.spec.ports.is_empty()
    }

    /// An image from a registry may or may not exist for other platforms.
    fn has_unproven_platform(&self, view: &HostView) -> bool {
        self.proven_platform.as_ref().is_some_and(|proven| !platform::is_native(&view.host, proven))
    }
}

/// Whether a service has replicas of both this release and another.
pub(super) fn is_mid_update(snapshot: &ProjectSnapshot, release: &Release) -> bool {
    let active = || snapshot.replicas_of(&release.service_id).filter(|replica| replica.is_active());
    active().any(|replica| runs_container_of(snapshot, replica, release))
        && active().any(|replica| !runs_container_of(snapshot, replica, release))
}

fn suits(snapshot: &ProjectSnapshot, release: &Release, view: &HostView) -> bool {
    // Such a host cannot back up or move a volume.
    if view.host.facts.published_format && release.spec.container.has_volume() {
        return false;
    }
    requirements::check(snapshot, release, view).is_ok()
        && platform::missing_platform(snapshot, release, view, &[]).is_none()
        && foreign_port(snapshot, release, view).is_none()
}
