//! What one project adds to a host's desired state, apart from its names.

use std::collections::BTreeSet;

use host_proto::desired::{DesiredRun, FirewallRule, Network, ReplicaSpec, Route, Takeover, Volume};
use host_proto::id::NetworkId;
use hosting_model::hosting::{Host, HostMode, Phase, ProjectSnapshot};

use super::replicas::{self, BuiltReplica, FileUse};
use super::{namespaces, network, routes, volume};

#[derive(Default)]
pub(super) struct Part {
    pub(super) networks: Vec<Network>,
    pub(super) volumes: Vec<Volume>,
    pub(super) firewall: Vec<FirewallRule>,
    pub(super) takeovers: Vec<Takeover>,
    pub(super) routes: Vec<Route>,
    pub(super) replicas: Vec<ReplicaSpec>,
    /// The files that the replicas mount, without their contents.
    pub(super) files: Vec<FileUse>,
    /// The registries of their images.
    pub(super) registries: BTreeSet<String>,
    /// How many containers are being removed.
    pub(super) removing: usize,
    /// Whether one of its networks is another project's.
    pub(super) joins_networks: bool,
    /// Whether a replica is in a namespace of another project. Only then does the part depend on other projects.
    pub(super) joins_namespaces: bool,
}

impl Part {
    /// `all` are the projects on the host.
    pub(super) fn new(project: &ProjectSnapshot, all: &[&ProjectSnapshot], host: &Host) -> Self {
        let containers = || project.containers().filter(|replica| replica.host_id == host.id);
        let used: BTreeSet<&NetworkId> =
            containers().flat_map(|replica| &replica.addresses).map(|address| &address.network_id).collect();
        let networks: Vec<_> = project
            .networks
            .iter()
            .filter(|placement| placement.host_id == host.id && used.contains(&placement.id))
            .collect();
        let volumes = project.volumes.iter().filter(|placement| placement.host_id == host.id);
        let mut part = Self {
            networks: networks.iter().map(|placement| network(project, placement)).collect(),
            volumes: volumes.map(|placement| volume(project, placement)).collect(),
            routes: routes::of_project(project, host),
            removing: containers().filter(|replica| replica.phase == Phase::Removing).count(),
            joins_networks: project.networks.iter().any(|placement| placement.spec.joined.is_some()),
            ..Self::default()
        };
        part.add_containers(project, host);
        for spec in &mut part.replicas {
            part.joins_namespaces |= namespaces::join_other_projects(all, host, spec);
            let release = project.releases.get(&spec.release_id);
            if let Some(hash) = release.and_then(|release| release.spec.inherited_hashes.get(&spec.spec_hash))
            {
                spec.spec_hash.clone_from(hash);
            }
        }
        // The host knows a shared network by its engine ID.
        for attachment in part.replicas.iter_mut().flat_map(|spec| &mut spec.networks) {
            if let Some(placement) = networks.iter().find(|placement| placement.id == attachment.network_id) {
                attachment.network_id.clone_from(placement.engine_id());
            }
        }
        if project.adoption.as_ref().is_some_and(|adoption| adoption.host_id == host.id) {
            part.takeovers.extend(crate::adoption::takeover(project));
        }
        part
    }

    fn add_containers(&mut self, project: &ProjectSnapshot, host: &Host) {
        let local = project.replicas.iter().filter(|replica| replica.host_id == host.id);
        for replica in local.filter(|replica| replica.phase != Phase::Removing) {
            let Some(release) = project.release_of(replica) else { continue };
            let Some(service) = project.service_of(replica) else { continue };
            self.firewall.extend(crate::telemetry::server_rules(replica, release));
            let mut built = replicas::replica(project, service, release, replica, host);
            if host.mode == HostMode::Maintenance
                && built.spec.desired == DesiredRun::Running
                && crate::mobility::can_stop_now(project, service, replica)
            {
                built.spec.desired = DesiredRun::Stopped;
            }
            self.add(built);
        }
        for job in project.jobs.iter().filter(|job| job.replica.host_id == host.id && job.replica.is_active())
        {
            if let Some(built) = replicas::job(project, job, host) {
                self.add(built);
            }
        }
    }

    fn add(&mut self, built: BuiltReplica) {
        self.registries.insert(built.spec.image.registry().to_owned());
        self.files.extend(built.files);
        self.replicas.push(built.spec);
    }
}
