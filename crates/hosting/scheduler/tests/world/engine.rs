//! Managed and foreign networks of the simulated host.

use std::collections::BTreeMap;

use host_proto::desired::Section;
use host_proto::id::NetworkId;
use host_proto::message::{SubnetUser, UsedSubnet};
use host_proto::report::{ItemResult, ItemState};
use hosting_model::hosting::{Address, NetworkPlacement, Subnet};
use scheduler::OccupiedSubnet;
use scheduler::blocks::usable_network;

use super::Sim;

/// Network state of the simulated engine.
pub(super) struct Engine {
    managed: BTreeMap<NetworkId, Subnet>,
    foreign: Vec<(Subnet, String)>,
    /// Whether the host reports subnets in use. Older agents do not.
    reports_subnets: bool,
    /// Rejects every network as overlapping.
    refuses_all: bool,
    refusals: usize,
}

impl Default for Engine {
    fn default() -> Self {
        Self {
            managed: BTreeMap::new(),
            foreign: Vec::new(),
            reports_subnets: true,
            refuses_all: false,
            refusals: 0,
        }
    }
}

impl Engine {
    /// Whether the networks of all these addresses exist.
    pub(super) fn has_all(&self, addresses: &[Address]) -> bool {
        addresses.iter().all(|it| self.managed.contains_key(&it.network_id))
    }
}

impl Sim {
    /// Creates an unmanaged network on the host.
    pub(crate) fn foreign_network(&mut self, cidr: &str, name: &str) {
        self.engine.foreign.push((cidr.parse().unwrap(), name.to_owned()));
    }

    /// Simulates an older agent that does not report subnets in use.
    pub(crate) fn disable_subnet_reports(&mut self) {
        self.engine.reports_subnets = false;
    }

    /// Makes the engine reject every network as overlapping.
    pub(crate) fn refuses_all_networks(&mut self) {
        self.engine.refuses_all = true;
    }

    /// Number of network creations that the engine rejected.
    pub(crate) fn refusals(&self) -> usize {
        self.engine.refusals
    }

    /// Subnets of the managed networks on the engine.
    pub(crate) fn subnets(&self) -> Vec<String> {
        self.engine.managed.values().map(ToString::to_string).collect()
    }

    /// Creates the desired networks unless they overlap with others, and reports the results.
    pub(super) fn reconcile_networks(&mut self) {
        let desired = self.desired().networks;
        self.engine.managed.retain(|id, _| desired.iter().any(|it| it.id == *id));
        self.host.items.retain(|it| it.section != Section::Networks);
        for network in desired {
            let cidr: Subnet = network.subnet.parse().unwrap();
            if self.engine.managed.contains_key(&network.id) {
                continue;
            }
            let same = self.engine.foreign.iter().any(|(it, _)| *it == cidr);
            let reason = if same {
                format!("failed to allocate gateway ({}): Address already in use", network.gateway)
            } else {
                "Pool overlaps with other one on this address space".to_owned()
            };
            if !self.engine.refuses_all && !self.engine.foreign.iter().any(|(it, _)| it.overlaps(cidr)) {
                self.engine.managed.insert(network.id, cidr);
                continue;
            }
            self.engine.refusals += 1;
            self.host.items.push(ItemResult {
                section: Section::Networks,
                id: network.id.to_string(),
                name: format!("network {}", network.name),
                state: ItemState::Failed,
                error: Some(format!("create network: {reason}")),
                attempts: 1,
                retry_in_ms: None,
            });
        }
        if self.engine.reports_subnets {
            let in_use = self.engine.foreign.iter().map(|(cidr, name)| UsedSubnet {
                by: SubnetUser::Network,
                block: cidr.to_string(),
                name: name.clone(),
            });
            self.host.subnets.taken = OccupiedSubnet::from_report(&in_use.collect::<Vec<_>>());
        }
    }

    /// Allocates the network on the host as the control plane would.
    pub(super) fn place_network(&mut self) -> NetworkPlacement {
        let spec = self.snapshot.project.networks[0].clone();
        if let Some(placement) = usable_network(&self.snapshot, &self.host, &spec.name) {
            return placement.clone();
        }
        let subnet = self.host.subnets.next().unwrap();
        let (ms, random) = self.random();
        let (project_id, host_id) = (self.snapshot.project.id.clone(), self.host.host.id.clone());
        let placement =
            NetworkPlacement { id: NetworkId::generate(ms, random), project_id, host_id, spec, subnet };
        self.snapshot.networks = vec![placement.clone()];
        placement
    }
}
