//! Places a project's telemetry Collector in the plan.

use std::collections::BTreeSet;

use hosting_model::service::TelemetryRole;

use super::{DeploymentPlan, ServicePlan};

impl DeploymentPlan {
    /// Places the Collector on its source services' hosts, which the scheduler cannot see while planning.
    pub(super) fn place_collector(&mut self) {
        let role = |it: &ServicePlan| it.release.as_ref()?.spec.container.telemetry;
        let sources = self.planned.iter().filter(|it| role(it) == Some(TelemetryRole::Source));
        let hosts: BTreeSet<_> = sources.flat_map(|it| it.hosts.clone()).collect();
        let collector =
            self.planned.iter_mut().find(|it| matches!(role(it), Some(TelemetryRole::Collector { .. })));
        if let Some(collector) = collector.filter(|_| !hosts.is_empty()) {
            collector.hosts = hosts.into_iter().collect();
        }
    }
}
