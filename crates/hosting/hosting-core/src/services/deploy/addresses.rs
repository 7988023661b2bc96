//! Updates of services whose clients cannot rely on stable addresses: clients that started before their network had any,
//! and those on a host with an older agent.

use host_proto::desired::SERVICE_ADDRESSES;
use hosting_model::hosting::{ProjectSnapshot, Release};
use hosting_model::service::{Order, ServiceSpec};
use scheduler::HostView;
use scheduler::stable::direct_address_may_be_cached;

use super::{Change, DeploymentPlan, ServicePlan, Services};

/// Keeps the stop-first order while a client may depend on a replica's own address, which that order preserves.
pub(super) fn keep_stop_first(snapshot: &ProjectSnapshot, current: Option<&Release>, spec: &mut ServiceSpec) {
    if current.is_some_and(|it| {
        it.spec.update.order == Order::StopFirst && direct_address_may_be_cached(snapshot, it)
    }) {
        spec.update.order = Order::StopFirst;
    }
}

impl Services {
    /// Warns about hosts on which an update changes the address of a service that another service depends on.
    pub(super) fn warn_about_moving_addresses(&self, plan: &mut DeploymentPlan, hosts: &[HostView]) {
        let changes_address = |name: &String| {
            plan.planned.iter().any(|it| {
                it.service.name == *name
                    && it.change == Change::Changed
                    && it.release.as_ref().is_some_and(|it| it.spec.update.order == Order::StartFirst)
            })
        };
        let is_client = |it: &&ServicePlan| {
            it.change == Change::Unchanged
                && it.release.iter().flat_map(|it| &it.spec.depends_on).any(|it| changes_address(&it.service))
        };
        let clients: Vec<_> = plan.planned.iter().filter(is_client).flat_map(|it| &it.hosts).collect();
        let outdated = hosts.iter().map(|it| &it.host).filter(|it| {
            clients.contains(&&it.name) && self.live.has_feature(&it.id, SERVICE_ADDRESSES) == Some(false)
        });
        let warnings: Vec<_> = outdated
            .map(|it| {
                format!(
                    "{} has no stable service addresses, so a client that resolves a name only once needs a restart; \
                     upgrade its agent, then run systemctl restart muster-netd muster-agent there",
                    it.name
                )
            })
            .collect();
        plan.warnings.extend(warnings);
    }
}
