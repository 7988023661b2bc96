//! Renders a deployment plan as API types and text.

use hosting_api::services::{Plan, PlannedService};
use hosting_model::hosting::{Risk, RiskKind};

use super::planner::describe_update;
use super::{Change, DeploymentPlan, ServicePlan};

impl DeploymentPlan {
    /// Sets the sentence that heads the plan.
    #[must_use]
    pub fn with_summary(self, summary: String) -> Self {
        Self { summary, ..self }
    }

    /// The services that it removes.
    pub fn removals(&self) -> impl Iterator<Item = Risk> {
        let names = self.planned.iter().filter(|it| it.change == Change::Removed).map(|it| &it.service.name);
        names.map(|it| {
            RiskKind::RemovedService.to(&[it], format!("{it} is stopped and removed; its volumes are kept"))
        })
    }

    /// Converts the plan to its API representation.
    pub fn to_api(&self) -> Plan {
        let backups = self
            .data
            .backups
            .iter()
            .map(|it| format!("+ backup of volume {} first, for muster deployments undo", it.volume));
        let lines = self
            .planned
            .iter()
            .flat_map(lines)
            .chain(self.new_volumes.iter().map(|it| format!("+ {it}")))
            .chain(backups);
        Plan {
            project: self.project.name.clone(),
            services: self.planned.iter().map(service_to_api).collect(),
            warnings: self.warnings.clone(),
            refusals: self.refusals.clone(),
            ..Plan::new(self.summary.clone(), self.destructive.clone(), lines)
        }
    }
}

fn service_to_api(planned: &ServicePlan) -> PlannedService {
    PlannedService {
        name: planned.service.name.clone(),
        change: planned.change.as_str().to_owned(),
        changes: details(planned),
        release: planned.release.as_ref().map(|it| it.number).filter(|it| *it > 0),
        replicas_before: planned.before,
        replicas_after: planned.after(),
        update: describe_update(planned),
        hosts: planned.hosts.clone(),
    }
}

fn lines(planned: &ServicePlan) -> Vec<String> {
    let name = &planned.service.name;
    let hosts =
        if planned.hosts.is_empty() { String::new() } else { format!(" on {}", planned.hosts.join(", ")) };
    let after = planned.after();
    let replicas = if after == 1 { "1 replica".to_owned() } else { format!("{after} replicas") };
    let image = planned.release.as_ref().map(|it| it.spec.container.image.short()).unwrap_or_default();
    let first = match planned.change {
        Change::New => format!("+ {name}: {replicas} of {image}{hosts}"),
        Change::Changed => format!("~ {name}: {replicas}{hosts}, {}", describe_update(planned)),
        Change::Scaled => format!("~ {name}: {replicas}{hosts}, {}", describe_update(planned)),
        Change::Unchanged => format!("= {name}: {replicas} of {image}{hosts}"),
        Change::Removed => {
            let count = planned.before;
            format!(
                "- {name}: {count} {} to stop and remove; volumes are kept",
                if count == 1 { "replica" } else { "replicas" }
            )
        }
    };
    let more = details(planned).into_iter().map(|line| format!("    {line}"));
    std::iter::once(first).chain(more).collect()
}

/// Lists a service's changes, then its relative bind mounts and its host access.
fn details(planned: &ServicePlan) -> Vec<String> {
    let mut lines: Vec<String> = planned.changes.iter().chain(&planned.spread).cloned().collect();
    if let Some(release) = planned.release.as_ref().filter(|_| planned.change != Change::Unchanged) {
        let spec = &release.spec;
        if planned.change == Change::New {
            lines.extend(spec.domains.iter().map(|it| format!("domain {}", scheduler::describe::domain(it))));
        }
        lines.extend(super::binds::describe(&spec.container));
        lines.extend(scheduler::storage::describe_backup(spec));
        lines.extend(planned.adopted.iter().cloned());
        lines
            .extend(spec.host_access.then(|| format!("host access: {}", super::host_access::describe(spec))));
    }
    lines
}
