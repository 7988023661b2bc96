//! When a service that is no longer wanted stops. It serves until the rest of its deployment is proven, so a failure
//! finds it still running. Only a service that stands in another's way stops earlier. Among services that are
//! stopped together, clients go first.

use host_proto::id::{HostId, ServiceId};
use hosting_model::hosting::{
    Deployment, DeploymentItem, DeploymentState, Phase, ProjectSnapshot, Release, Replica,
};
use hosting_model::service::{ContainerSpec, Order, Scale};

use super::{ServiceContext, Step, find_service, min_ready};
use crate::data_steps::reverted_to;
use crate::jobs::dependencies;
use crate::watch::stores_data;

impl ServiceContext<'_> {
    /// Retires the replicas of a service without a desired release. `step` must cover all other services.
    pub(super) fn remove(&self, step: &mut Step) {
        let awaited = self.awaited_item(!step.failed.is_empty());
        for replica in self.replicas().filter(|replica| replica.is_active()) {
            match awaited {
                Some(item) if self.can_keep_serving(replica) => {
                    step.wait(
                        self.service,
                        format!("{} to be ready, before it is removed", item.service_name),
                    );
                }
                _ => self.retire(step, replica),
            }
        }
    }

    /// Whether a service that the deployment stops must wait for another one, which may still have work to finish in it.
    pub(super) fn awaits_stopping_clients(&self, step: &mut Step, release: &Release) -> bool {
        let snapshot = self.snapshot;
        if release.spec.scale.count() > 0 || !self.is_deploying() || !is_serving(snapshot, &self.service.id) {
            return false;
        }
        let needed = dependencies(snapshot, &self.service.name);
        // Compose files often omit `depends_on`. Nothing waits for a store without dependencies, so there is no cycle.
        let is_store = needed.is_empty() && stores_data(snapshot, self.service, release);
        for item in self.updater.scope.items().filter(|item| item.service_id != self.service.id) {
            let Some(target) = item.to.as_ref().and_then(|id| snapshot.releases.get(id)) else { continue };
            let has_dependencies = !target.spec.depends_on.is_empty();
            if target.spec.scale.count() > 0 || !(is_store || has_dependencies) {
                continue;
            }
            let Some(other) = find_service(snapshot, &item.service_id) else { continue };
            let is_declared = dependencies(snapshot, &other.name).contains(self.service.name.as_str());
            let is_client = is_declared || (is_store && !stores_data(snapshot, other, target));
            // Releases from different deployments can depend on each other.
            if !is_client || needed.contains(other.name.as_str()) {
                continue;
            }
            if let Some(wait) = self.updater.stop_wait(item) {
                step.requeue_by(wait.until);
            } else if snapshot.replicas_of(&other.id).all(|replica| replica.phase == Phase::Removing) {
                continue;
            }
            step.wait(self.service, format!("{} to stop", other.name));
            return true;
        }
        false
    }

    /// Whether the service that this one renames still serves.
    pub(super) fn renames_serving_service(&self) -> bool {
        self.snapshot.counterpart(&self.service.id).is_some_and(|old| is_serving(self.snapshot, old))
    }

    fn awaited_item(&self, has_failures: bool) -> Option<&DeploymentItem> {
        let deployment = self.snapshot.deployment.as_ref()?;
        if deployment.state == DeploymentState::RollingBack {
            return self.returning_item(deployment, has_failures);
        }
        if !self.is_deploying() {
            return None;
        }
        // A successor is not enough: until they are updated, the other services may still call this one.
        self.updater.scope.items().find(|item| !self.is_proven(item))
    }

    pub(super) fn is_proven(&self, item: &DeploymentItem) -> bool {
        let Self { snapshot, updater, now, .. } = *self;
        let Some(target) = item.to.as_ref().and_then(|id| snapshot.releases.get(id)) else { return true };
        // A Collector follows the other services, so it cannot go first.
        if target.spec.is_collector() {
            return true;
        }
        updater.is_converged(item, Some(&target.id))
            && min_ready::pending(updater.scope, &item.service_id, now).is_none()
            && updater.open_ports_wait(&item.service_id).is_none()
    }

    /// When a rename is rolled back, the new service answers what it can until the old one is back.
    fn returning_item<'d>(
        &self,
        deployment: &'d Deployment,
        has_failures: bool,
    ) -> Option<&'d DeploymentItem> {
        // A rollback that cannot bring everything back must still end.
        if has_failures {
            return None;
        }
        let old = deployment.replaced_item(deployment.item(&self.service.id)?)?;
        let is_back = self.updater.is_converged(old, reverted_to(deployment, old));
        (!is_back).then_some(old)
    }

    fn can_keep_serving(&self, replica: &Replica) -> bool {
        replica.phase == Phase::Serving && !self.has_wanted_address(replica)
    }

    /// A container with a fixed address cannot even be created while another one has that address.
    fn has_wanted_address(&self, replica: &Replica) -> bool {
        let desired = self.snapshot.services.iter().filter_map(|service| self.updater.scope.desired(service));
        let attachments = desired.flat_map(|release| &release.spec.container.networks);
        let mut wanted = attachments.filter_map(|attachment| attachment.ipv4_address);
        wanted.any(|ip| replica.addresses.iter().any(|address| address.ip == ip))
    }

    /// Whether a replica of a removed service must be gone before `release` starts on `host`, for a reason other than data.
    pub(super) fn must_stop_first(&self, replica: &Replica, release: &Release, host: &HostId) -> bool {
        let snapshot = self.snapshot;
        let Some(service) = snapshot.service_of(replica) else { return false };
        if self.updater.scope.desired(service).is_some() {
            return false;
        }
        let is_renamed = snapshot.counterpart(&release.service_id) == Some(&service.id);
        if replica.host_id != *host {
            return is_renamed && release.spec.scale == Scale::Singleton;
        }
        if is_renamed && release.spec.update.order == Order::StopFirst {
            return true;
        }
        let Some(old) = snapshot.release_of(replica) else { return false };
        uses_ports_or_devices_of_host(&old.spec.container)
            && uses_ports_or_devices_of_host(&release.spec.container)
    }
}

pub(super) fn is_serving(snapshot: &ProjectSnapshot, service: &ServiceId) -> bool {
    snapshot.replicas_of(service).any(|replica| replica.phase == Phase::Serving)
}

fn uses_ports_or_devices_of_host(container: &ContainerSpec) -> bool {
    container.engine.network_mode() == Some("host") || container.engine.host_config.contains_key("Devices")
}
