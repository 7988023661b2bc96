//! Chooses host ports for `ports: ["80"]`. A service keeps its port from one release to the next.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use compose::Service;
use hosting_model::hosting::ProjectSnapshot;
use hosting_model::service::Port;

use super::{DeployError, Services};
use crate::services::views::HostViewQuery;

/// Range for automatically assigned ports, below Linux's ephemeral port range.
const AUTOMATIC_PORTS: RangeInclusive<u16> = 30_000..=32_767;

impl Services {
    /// Returns the services with each host port 0 replaced by an assigned port.
    pub(super) async fn with_host_ports(
        &self,
        snapshot: &ProjectSnapshot,
        services: &[Service],
    ) -> Result<Vec<Service>, DeployError> {
        let mut services = services.to_vec();
        let mut assigned: BTreeSet<u16> =
            services.iter().flat_map(|it| &it.spec.ports).map(|it| it.host).collect();
        if !assigned.contains(&0) {
            return Ok(services);
        }
        let mut used: BTreeSet<u16> =
            snapshot.releases.values().flat_map(|it| &it.spec.ports).map(|it| it.host).collect();
        for view in self.host_views(&HostViewQuery::project_hosts(snapshot, true).all_hosts()).await? {
            used.extend(view.ports.keys().map(|(port, _)| *port).chain(view.foreign_ports));
        }
        for service in &mut services {
            let current = snapshot.service(&service.name).and_then(|it| snapshot.desired(it).release);
            for port in service.spec.ports.iter_mut().filter(|it| it.host == 0) {
                let before = current.iter().flat_map(|it| &it.spec.ports);
                let before = before.filter(|it| {
                    AUTOMATIC_PORTS.contains(&it.host) && **it == Port { host: it.host, ..port.clone() }
                });
                let mut candidates =
                    before.map(|it| it.host).chain(AUTOMATIC_PORTS.filter(|it| !used.contains(it)));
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
