//! The mesh topology, cached from the store. Only the controller rebuilds it, because that allocates subnets.

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use host_proto::id::{HostId, ProjectId};
use host_proto::message::Facts;
use hosting_model::hosting::{ProjectSnapshot, Subnet};
use scheduler::mesh::Topology;
use server_base::lock;
use store::StoreError;
use tokio::sync::Notify;

use super::Services;

#[derive(Debug, Default)]
pub struct TopologyCache {
    current: Mutex<Arc<Topology>>,
    is_fresh: AtomicBool,
    pub(super) invalidated: Notify,
}

impl TopologyCache {
    pub fn get(&self) -> Arc<Topology> {
        lock(&self.current).clone()
    }

    /// Schedules a rebuild by the controller, after hosts or networks have changed.
    pub fn invalidate(&self) {
        self.is_fresh.store(false, Ordering::SeqCst);
        self.invalidated.notify_one();
    }
}

impl Services {
    /// Rebuilds the topology if it was invalidated or disagrees with `project`.
    pub(super) async fn refresh_topology(&self, project: Option<&ProjectSnapshot>) -> Result<(), StoreError> {
        let cache = &self.topology;
        if cache.is_fresh.swap(true, Ordering::SeqCst) && project.is_none_or(|it| cache.get().is_current(it))
        {
            return Ok(());
        }
        let new = Arc::new(self.build_topology().await.inspect_err(|_| cache.invalidate())?);
        let old = std::mem::replace(&mut *lock(&cache.current), new.clone());
        let affected = new.affected_since(&old);
        affected.hosts.into_iter().for_each(|host| self.live.state_changed(host));
        self.ingress.addresses_changed(&affected.projects).await;
        Ok(())
    }

    /// The parts of the pool that a host has reported to use for something else.
    pub(super) fn occupied_in_pool(&self, host: &HostId) -> Vec<Subnet> {
        let occupied = self.live.occupied_subnets(host);
        occupied.iter().map(|it| it.subnet).filter(|it| self.is_in_pool(*it)).collect()
    }

    fn is_in_pool(&self, subnet: Subnet) -> bool {
        subnet.prefix() > self.networks.prefix() && subnet.overlaps(self.networks)
    }

    async fn build_topology(&self) -> Result<Topology, StoreError> {
        let mut hosts = self.store.mesh_hosts().await?;
        self.guard.keep_networks(&mut hosts).await?;
        let mut foreign = Vec::new();
        for host in hosts.iter().map(|it| &it.host).filter(|it| it.facts.wg.is_some()) {
            foreign.extend(
                crate::live::local_subnets(&host.facts).into_iter().filter(|it| self.is_in_pool(*it)),
            );
            foreign.extend(self.occupied_in_pool(&host.id));
        }
        let (topology, aliases) = Topology::build(hosts, self.networks, self.mesh, foreign);
        if !aliases.is_empty() {
            self.store.set_mesh_aliases(aliases).await?;
        }
        Ok(topology)
    }

    /// Updates the mesh after a host connects, possibly from a new address or with a new agent.
    pub async fn update_mesh_member(
        &self,
        id: &HostId,
        facts: &Facts,
        observed_ip: IpAddr,
    ) -> Result<(), StoreError> {
        if facts.wg.is_some() || self.topology.get().is_member(id) {
            self.store.set_observed_ip(id.clone(), observed_ip.to_canonical()).await?;
            self.topology.invalidate();
        }
        Ok(())
    }

    /// Updates the hosts that resolve a project's names through the mesh.
    pub(super) fn update_remote_names(&self, project: &ProjectId) {
        self.topology
            .get()
            .hosts_sharing_with(project)
            .into_iter()
            .for_each(|host| self.live.state_changed(host));
    }

    /// The projects whose names a host resolves, apart from the `local` ones.
    pub(super) async fn remote_projects(
        &self,
        topology: &Topology,
        id: &HostId,
        local: &[Arc<ProjectSnapshot>],
    ) -> Result<Vec<Arc<ProjectSnapshot>>, StoreError> {
        let mut sharing = topology.projects_sharing_with(id);
        for project in local {
            sharing.remove(&project.project.id);
        }
        let remote: Vec<ProjectId> = sharing.into_iter().cloned().collect();
        self.guard.projects(remote).await
    }
}
