//! Support for published ports beyond the nftables table: ready backends, accept rules in iptables, and conntrack
//! cleanup. Also notices when Docker's own rules have been flushed.

use std::time::Duration;

use host_drivers::nft::{Backend, DockerFirewall, NftError, UdpRoutes, delete_closed_connections};
use host_proto::desired::{DesiredState, Protocol, Section};
use host_proto::report::{HealthState, ItemResult};
use reconcile::firewall::{PublishedPort, service_addresses};
use reconcile::{Actual, Container, ContainerState};
use tokio::sync::oneshot;

use super::{Net, failed};
use crate::link::chain;

const DOCKER_RULES_MISSING: &str = "flushed by another program, so containers have no outbound network; run `systemctl restart docker` on the host";

/// Shorter than TCP's first retransmission, so that a dropped SYN is dropped only once.
const RULES_CHECK_INTERVAL: Duration = Duration::from_millis(250);

impl Net {
    /// Runs [`Net::firewall`] concurrently with an engine request, and keeps the accept rules in place until that ends.
    /// A starting engine accepts requests, but answers them only after it has rewritten its rules.
    pub(crate) async fn firewall_during<T>(
        &mut self,
        state: Option<&DesiredState>,
        request: impl Future<Output = T>,
    ) -> (T, Result<Vec<ItemResult>, String>) {
        let (pending, mut completed) = oneshot::channel::<()>();
        let request = async {
            let response = request.await;
            drop(pending);
            response
        };
        let firewall = async {
            let result = self.firewall(state).await;
            while tokio::time::timeout(RULES_CHECK_INTERVAL, &mut completed).await.is_err() {
                // `serve` reports a lasting failure.
                self.ensure_accept_rules(state).await;
            }
            result
        };
        tokio::join!(request, firewall)
    }

    /// Takes stopped and unhealthy containers out of the DNAT rules, without waiting for the control plane.
    /// `gateway_by_name`: the engine gives a container its default route on the network whose name sorts first.
    pub(crate) async fn observe(
        &mut self,
        state: Option<&DesiredState>,
        actual: &Actual,
        gateway_by_name: bool,
    ) {
        self.has_networks = actual.networks.known().is_some_and(|networks| !networks.managed.is_empty());
        let (Some(state), Some(containers)) = (state, actual.containers.known()) else { return };
        let running = || containers.iter().filter(|it| it.state == ContainerState::Running);
        let gateway =
            |it: &Container| it.networks.values().next().copied().flatten().filter(|_| gateway_by_name);
        let ready = running().filter(|it| matches!(it.health, HealthState::None | HealthState::Healthy));
        self.facts.ready = ready.map(|it| (it.replica_id.clone(), gateway(it))).collect();
        self.running = Some(running().flat_map(|it| it.networks.values().flatten().copied()).collect());
        // `serve` repeats this later in the pass and reports a failure.
        let _ = self.firewall(Some(state)).await;
    }

    /// Installs the accept rules. Returns a status item on failure.
    pub(super) async fn ensure_accept_rules(&mut self, state: Option<&DesiredState>) -> Option<ItemResult> {
        let state = state.filter(|state| !state.networks.is_empty() || state.mesh.is_some())?;
        self.iptables.set_mesh(state.mesh.is_some());
        // Docker may edit a chain between our listing and our batch, so one failure is retried.
        self.iptables.ensure().await.err()?;
        let cause = match self.iptables.ensure().await.err()? {
            NftError::Failed(output) => output,
            other => chain(&other),
        };
        let error = format!(
            "cannot add accept rules, so published ports are proxied and hide client addresses: {cause}"
        );
        Some(failed(Section::Firewall, "iptables", "iptables", &error))
    }

    /// Reports networks that were created before Docker was switched to its nftables backend.
    pub(super) async fn check_docker_nftables(&mut self, state: Option<&DesiredState>) -> Option<ItemResult> {
        let closed = self.nft.bridges_closed_by_docker().await.ok()?;
        let names = state?.networks.iter().filter(|it| closed.contains(&it.bridge));
        let names = names.map(|it| it.name.as_str()).collect::<Vec<_>>().join(", ");
        let error = format!(
            "it drops packets for {names}, so other hosts cannot reach them and published ports are proxied; \
             set Docker's firewall-backend to iptables, or rename these networks and deploy again"
        );
        (!names.is_empty())
            .then(|| failed(Section::Firewall, "docker_nftables", "Docker's nftables backend", &error))
    }

    /// Cleans up conntrack after UDP ports, their backends or the running containers have changed.
    pub(super) async fn delete_stale_flows(&mut self, state: &DesiredState, mut ports: Vec<PublishedPort>) {
        let Some(running) = self.running.clone() else { return };
        ports.retain(|port| port.protocol == Protocol::Udp);
        let subnets = state.networks.iter().filter_map(|network| network.subnet.parse().ok());
        let services = service_addresses(state).map(|it| (it.ip, it.backends.clone())).collect();
        let routes = UdpRoutes { ports, services, subnets: subnets.chain([self.range]).collect(), running };
        let is_clean = match &self.udp {
            Some(before) => {
                *before == routes
                    || (before.ports.is_empty()
                        && routes.ports.is_empty()
                        && before.services == routes.services)
            }
            None => state.networks.is_empty(),
        };
        if is_clean {
            return;
        }
        self.udp = Some(routes.clone());
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || routes.delete_stale_flows()).await {
            self.warn(&format!(
                "cannot clean up conntrack, so UDP clients may stay on a removed replica: {error}"
            ));
        }
    }

    /// Before containers stop, deletes the closed conntrack entries of those that no longer back a port or service
    /// address.
    pub(crate) async fn delete_former_backend_flows(&self, state: &DesiredState) {
        let ports = self.facts.published(state);
        let mut backends: Vec<_> = service_addresses(state).flat_map(|it| &it.backends).copied().collect();
        let is_translated = !ports.is_empty() || !state.dns.service_addresses.is_empty();
        let Some(mut former) = self.running.clone().filter(|_| is_translated) else { return };
        backends.extend(ports.iter().flat_map(|port| &port.backends).map(|it| *it.ip()));
        former.retain(|it| !backends.contains(it));
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || delete_closed_connections(&former)).await
        {
            self.warn(&format!("cannot clean up conntrack before stopping a replica: {error}"));
        }
    }

    /// Reports Docker's rules when they were present since boot and are gone. An engine with `iptables: false` never
    /// had any.
    pub(super) async fn check_docker_rules(&mut self, state: &DesiredState) -> Option<ItemResult> {
        let mut missing = false;
        if self.has_networks && !state.networks.is_empty() {
            let intact = self.iptables.docker_intact()
                || matches!(self.nft.docker_firewall().await, Ok(DockerFirewall::Present(Backend::Nftables)));
            let seen = self.docker_rules_marker.exists();
            if intact
                && !seen
                && let Err(error) = std::fs::write(&self.docker_rules_marker, "")
            {
                tracing::warn!("cannot write {}: {error}", self.docker_rules_marker.display());
            }
            missing = seen && !intact;
        }
        self.selftest.docker_firewall_ok = !missing;
        missing.then(|| {
            failed(
                Section::Firewall,
                "docker_firewall_missing",
                "Docker's firewall rules",
                DOCKER_RULES_MISSING,
            )
        })
    }
}
