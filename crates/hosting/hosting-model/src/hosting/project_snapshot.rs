//! A snapshot of a project and everything that belongs to it.

use std::collections::{BTreeMap, BTreeSet};

use host_proto::id::{HostId, ReleaseId, ReplicaId, ServiceId};
use serde::{Deserialize, Serialize};

use super::{
    Adoption, Deployment, DeploymentState, JobContainer, NetworkPlacement, Project, Release, Replica,
    Service, VolumePlacement,
};

/// A project and everything that belongs to it, read from the database at once as input to decisions. A host's
/// part of it is stored as JSON, so a new field of any of its types needs a default.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ProjectSnapshot {
    pub project: Project,
    /// Its services, by name.
    pub services: Vec<Service>,
    /// Releases that are current or referenced by the deployment or a replica.
    pub releases: BTreeMap<ReleaseId, Release>,
    pub replicas: Vec<Replica>,
    /// The containers of its job runs.
    pub jobs: Vec<JobContainer>,
    /// Placements of its networks.
    pub networks: Vec<NetworkPlacement>,
    /// Placements of its volumes.
    pub volumes: Vec<VolumePlacement>,
    /// The deployment in progress.
    pub deployment: Option<Deployment>,
    /// Set if it was adopted from Docker Compose.
    pub adoption: Option<Adoption>,
}

/// A service's desired release and replica count.
#[derive(Debug, Clone, Copy)]
pub struct DesiredReplicas<'a> {
    /// `None` if nothing should run.
    pub release: Option<&'a Release>,
    pub count: u32,
}

impl ProjectSnapshot {
    /// Returns what a service should run: its new release during a deployment, otherwise its current one.
    pub fn desired(&self, service: &Service) -> DesiredReplicas<'_> {
        let running =
            self.deployment.as_ref().filter(|deployment| deployment.state == DeploymentState::Running);
        let id = match running.and_then(|deployment| deployment.item(&service.id)) {
            Some(item) => item.to.as_ref(),
            None => service.current.as_ref(),
        };
        let release = id.and_then(|id| self.releases.get(id));
        DesiredReplicas { release, count: release.map_or(0, |release| self.replica_count(release)) }
    }

    /// The release whose ports and domains a service keeps during a deployment. That is its current one, but a service
    /// that a rollback removes has none, and may still serve.
    pub fn established_release(&self, service: &Service) -> Option<&Release> {
        if let Some(current) = &service.current {
            return self.releases.get(current);
        }
        let serving = self.replicas_of(&service.id).find(|replica| replica.phase == super::Phase::Serving)?;
        self.releases.get(&serving.release_id)
    }

    /// The other service of a rename that is in progress.
    pub fn counterpart(&self, service: &ServiceId) -> Option<&ServiceId> {
        self.deployment.as_ref()?.counterpart(service)
    }

    /// Whether a service answers the manual domains of `owner`. During a rename, both services do.
    pub fn has_domains_of(&self, service: &ServiceId, owner: &ServiceId) -> bool {
        service == owner || self.counterpart(service) == Some(owner)
    }

    /// The services, in the order in which they get a domain that several claim. One that is being removed keeps its
    /// domains until it drains, except in a rollback, where it is the one that failed.
    pub(super) fn services_by_precedence(&self) -> Vec<&Service> {
        let mut services: Vec<&Service> = self.services.iter().collect();
        let is_leaving = |service: &Service| self.desired(service).release.is_none();
        match self.deployment.as_ref().map(|deployment| deployment.state) {
            Some(DeploymentState::Running) => services.sort_by_key(|service| !is_leaving(service)),
            Some(_) => services.sort_by_key(|service| is_leaving(service)),
            None => {}
        }
        services
    }

    /// How many replicas a release should have. For a global service: one for each host that it was placed on.
    pub fn replica_count(&self, release: &Release) -> u32 {
        if release.spec.scale != crate::service::Scale::Global {
            return release.spec.scale.count();
        }
        let hosts: BTreeSet<_> = self
            .replicas_of(&release.service_id)
            .filter(|replica| replica.is_active())
            .map(|replica| &replica.host_id)
            .collect();
        u32::try_from(hosts.len()).unwrap_or(u32::MAX).max(u32::from(!release.spec.is_collector()))
    }

    /// Whether a replica has run to completion.
    pub fn is_completed(&self, replica: &Replica) -> bool {
        self.release_of(replica).is_some_and(|release| replica.is_completed(release))
    }

    /// Whether a replica is in service and either ready or completed, by its last report.
    pub fn is_working(&self, replica: &Replica) -> bool {
        replica.phase == super::Phase::Serving && (replica.is_ready() || self.is_completed(replica))
    }

    pub fn replicas_of<'a>(&'a self, service: &'a ServiceId) -> impl Iterator<Item = &'a Replica> {
        self.replicas.iter().filter(move |replica| replica.service_id == *service)
    }

    /// Its replicas and the containers of its job runs.
    pub fn containers(&self) -> impl Iterator<Item = &Replica> {
        self.replicas.iter().chain(self.jobs.iter().map(|job| &job.replica))
    }

    pub fn service(&self, name: &str) -> Option<&Service> {
        self.services.iter().find(|service| service.name == name)
    }

    pub fn service_of(&self, replica: &Replica) -> Option<&Service> {
        self.services.iter().find(|service| service.id == replica.service_id)
    }

    pub fn release_of(&self, replica: &Replica) -> Option<&Release> {
        self.releases.get(&replica.release_id)
    }

    /// The hosts that have replicas, volumes or adopted directories of this project.
    pub fn hosts(&self) -> BTreeSet<&HostId> {
        let replicas = self.replicas.iter().map(|replica| &replica.host_id);
        let adopted = self.adoption.iter().map(|adoption| &adoption.host_id);
        replicas.chain(self.volumes.iter().map(|volume| &volume.host_id)).chain(adopted).collect()
    }

    /// Whether a host has containers or volumes of this project.
    pub fn is_on(&self, host: &HostId) -> bool {
        self.containers().any(|replica| replica.host_id == *host)
            || self.volumes.iter().any(|volume| volume.host_id == *host)
    }

    /// The project without the containers, networks and volumes of other hosts.
    pub fn part_on(&self, host: &HostId) -> Self {
        Self {
            project: self.project.clone(),
            services: self.services.clone(),
            releases: self.releases.clone(),
            replicas: self.replicas.iter().filter(|replica| replica.host_id == *host).cloned().collect(),
            jobs: self.jobs.iter().filter(|job| job.replica.host_id == *host).cloned().collect(),
            networks: self.networks.iter().filter(|network| network.host_id == *host).cloned().collect(),
            volumes: self.volumes.iter().filter(|volume| volume.host_id == *host).cloned().collect(),
            deployment: self.deployment.clone(),
            adoption: self.adoption.clone(),
        }
    }

    /// Whether `part` equals `part_on(host)`, apart from details that no desired state depends on. It allocates nothing.
    pub fn has_part(&self, host: &HostId, part: &Self) -> bool {
        fn key(replica: &Replica) -> impl PartialEq {
            (
                &replica.id,
                &replica.release_id,
                replica.number,
                replica.phase,
                &replica.addresses,
                replica.state(),
                replica.is_ready(),
            )
        }
        let deployment = |snapshot: &Self| {
            snapshot.deployment.as_ref().map(|deployment| (deployment.id, deployment.state))
        };
        self.containers().filter(|replica| replica.host_id == *host).map(key).eq(part.containers().map(key))
            && self.networks.iter().filter(|network| network.host_id == *host).eq(&part.networks)
            && self.volumes.iter().filter(|volume| volume.host_id == *host).eq(&part.volumes)
            && deployment(self) == deployment(part)
            && self.project.classification == part.project.classification
            && (&self.services, &self.releases, &self.adoption)
                == (&part.services, &part.releases, &part.adoption)
    }

    pub fn replica(&self, id: &ReplicaId) -> Option<&Replica> {
        self.replicas.iter().find(|replica| replica.id == *id)
    }
}
