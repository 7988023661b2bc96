//! What one project adds to a host's desired state, apart from its names.

use std::collections::BTreeSet;

use host_proto::desired::{DesiredRun, FirewallRule, Network, ReplicaSpec, Route, Takeover, Volume};
use host_proto::id::NetworkId;
use hosting_model::hosting::{Host, HostMode, Phase, ProjectSnapshot};

use super::replicas::{self, BuiltReplica, FileUse};
use super::{network, routes, volume};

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
        let containers = || project.containers().filter(|it| it.host_id == host.id);
        let used: BTreeSet<&NetworkId> =
            containers().flat_map(|it| &it.addresses).map(|it| &it.network_id).collect();
        let networks: Vec<_> =
            project.networks.iter().filter(|it| it.host_id == host.id && used.contains(&it.id)).collect();
        let volumes = project.volumes.iter().filter(|it| it.host_id == host.id);
        let mut part = Self {
            networks: networks.iter().map(|it| network(project, it)).collect(),
            volumes: volumes.map(|it| volume(project, it)).collect(),
            routes: routes::of_project(project, host),
            removing: containers().filter(|it| it.phase == Phase::Removing).count(),
            joins_networks: project.networks.iter().any(|it| it.spec.joined.is_some()),
            ..Self::default()
        };
        part.add_containers(project, host);
        for spec in &mut part.replicas {
            part.joins_namespaces |= replicas::join_other_projects(all, host, spec);
        }
        for attachment in part.replicas.iter_mut().flat_map(|it| &mut it.networks) {
            if let Some(placement) = networks.iter().find(|it| it.id == attachment.network_id) {
                attachment.network_id.clone_from(placement.engine_id());
            }
        }
        if project.adoption.as_ref().is_some_and(|it| it.host_id == host.id) {
            part.takeovers.extend(crate::adoption::takeover(project));
        }
        part
    }

    fn add_containers(&mut self, project: &ProjectSnapshot, host: &Host) {
        for replica in
            project.replicas.iter().filter(|it| it.host_id == host.id && it.phase != Phase::Removing)
        {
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
        let jobs = project.jobs.iter().filter(|it| it.replica.host_id == host.id && it.replica.is_active());
        jobs.filter_map(|it| replicas::job(project, it, host)).for_each(|built| self.add(built));
    }

    fn add(&mut self, built: BuiltReplica) {
        self.registries.insert(built.spec.image.registry().to_owned());
        self.files.extend(built.files);
        self.replicas.push(built.spec);
    }
}
