//! Chooses host ports for `ports: ["80"]`. A service keeps its port from one release to the next.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use compose::Service;
use model::hosting::ProjectWorld;
use model::service::Port;

use super::{DeployError, Services};
use crate::services::views::Wanted;

/// Below Linux's range for outgoing connections.
const AUTOMATIC: RangeInclusive<u16> = 30_000..=32_767;

impl Services {
    /// The services with a host port in place of each 0.
    pub(super) async fn with_host_ports(
        &self,
        world: &ProjectWorld,
        services: &[Service],
    ) -> Result<Vec<Service>, DeployError> {
        let mut services = services.to_vec();
        let mut assigned: BTreeSet<u16> =
            services.iter().flat_map(|it| &it.spec.ports).map(|it| it.host).collect();
        if !assigned.contains(&0) {
            return Ok(services);
        }
        let mut used: BTreeSet<u16> =
            world.releases.values().flat_map(|it| &it.spec.ports).map(|it| it.host).collect();
        for view in self.host_views(&Wanted::at_home(world, true).everywhere()).await? {
            used.extend(view.ports.keys().map(|(port, _)| *port).chain(view.foreign_ports));
        }
        for service in &mut services {
            let current = world.service(&service.name).and_then(|it| world.wanted(it).release);
            for port in service.spec.ports.iter_mut().filter(|it| it.host == 0) {
                let before = current.iter().flat_map(|it| &it.spec.ports);
                let before = before.filter(|it| {
                    AUTOMATIC.contains(&it.host) && **it == Port { host: it.host, ..port.clone() }
                });
                let mut candidates =
                    before.map(|it| it.host).chain(AUTOMATIC.filter(|it| !used.contains(it)));
                port.host = candidates.find(|it| assigned.insert(*it)).ok_or_else(|| {
                    DeployError::Refused(vec![format!(
                        "{}: no automatic host port is free; set one under ports:",
                        service.name
                    )])
                })?;
            }
        }
        Ok(services)
    }
}
