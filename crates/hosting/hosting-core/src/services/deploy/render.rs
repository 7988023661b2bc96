//! Renders a deployment plan as API types and text.

use std::fmt::Display;

use hosting_api::services::{Plan, PlannedService};
use hosting_model::hosting::RiskKind;
use hosting_model::service::Order;

use super::{Change, DeploymentPlan, ServicePlan, binds, host_access};

/// The text of each refusal or warning.
pub fn render(items: &[impl Display]) -> Vec<String> {
    items.iter().map(ToString::to_string).collect()
}

impl DeploymentPlan {
    /// Converts the plan to its API representation.
    pub fn to_api(&self) -> Plan {
        let mut lines = Vec::new();
        for planned in &self.planned {
            lines.push(heading(planned));
            lines.extend(details(planned).iter().map(|line| format!("    {line}")));
        }
        for volume in &self.new_volumes {
            lines.push(format!("+ {volume}"));
        }
        for backup in self.data.backups.iter().filter(|backup| backup.is_pending()) {
            let limit = if backup.is_quick { ", unless that takes long" } else { "" };
            lines.push(format!(
                "+ backup of volume {} first, for muster deployments undo{limit}",
                backup.volume
            ));
        }
        if !self.without_backup.is_empty() {
            lines.push(format!(
                "= {} cannot be backed up without a stop, or from one host; set x-muster.backup, to false for a cache",
                self.without_backup.join(", ")
            ));
        }
        Plan {
            project: self.project.name.clone(),
            services: self.planned.iter().map(service_to_api).collect(),
            warnings: render(&self.warnings),
            refusals: render(&self.refusals),
            undoes: self.data.undoes.map(|id| id.0.to_string()),
            is_harmless: self.is_harmless(),
            ..Plan::new(self.summary.clone(), self.destructive.clone(), lines)
        }
    }

    fn is_harmless(&self) -> bool {
        // A second project from the same files takes nothing from the first.
        if self.destructive.iter().any(|risk| risk.kind != RiskKind::NamesakeVolume)
            || !self.warnings.is_empty()
        {
            return false;
        }
        // Files can change more than the count without replacing a container.
        if self.decision.is_some() {
            return self.planned.iter().all(|it| it.change == Change::Scaled && it.after() > it.before);
        }
        self.planned.iter().all(|planned| planned.change == Change::New && planned.adopted.is_empty())
    }
}

fn service_to_api(planned: &ServicePlan) -> PlannedService {
    PlannedService {
        name: planned.service.name.clone(),
        change: planned.change.as_str().to_owned(),
        changes: details(planned),
        // A new release is numbered when it is stored.
        release: planned.release.as_ref().map(|release| release.number).filter(|number| *number > 0),
        replicas_before: planned.before,
        replicas_after: planned.after(),
        update: describe_update(planned),
        hosts: planned.hosts.clone(),
    }
}

fn heading(planned: &ServicePlan) -> String {
    let name = &planned.service.name;
    let hosts =
        if planned.hosts.is_empty() { String::new() } else { format!(" on {}", planned.hosts.join(", ")) };
    let replicas = count_replicas(planned.after());
    let image =
        planned.release.as_ref().map(|release| release.spec.container.image.short()).unwrap_or_default();
    match planned.change {
        Change::New => format!("+ {name}: {replicas} of {image}{hosts}"),
        Change::Changed | Change::Scaled => {
            format!("~ {name}: {replicas}{hosts}, {}", describe_update(planned))
        }
        Change::Unchanged => format!("= {name}: {replicas} of {image}{hosts}"),
        Change::Removed => {
            format!("- {name}: {} to stop and remove; volumes are kept", count_replicas(planned.before))
        }
    }
}

fn count_replicas(count: u32) -> String {
    if count == 1 { "1 replica".to_owned() } else { format!("{count} replicas") }
}

/// Lists a service's changes, then its relative bind mounts and its host access.
pub(super) fn details(planned: &ServicePlan) -> Vec<String> {
    let mut lines = planned.changes.clone();
    lines.extend(planned.spread.clone());
    let Some(release) = planned.deployed_release() else { return lines };
    let spec = &release.spec;
    let is_new = planned.change == Change::New;
    if is_new {
        for domain in &spec.domains {
            lines.push(format!("domain {}", scheduler::describe::domain(domain)));
        }
    }
    lines.extend(binds::describe(&spec.container));
    lines.extend(scheduler::storage::describe_backup(spec, is_new));
    lines.extend_from_slice(&planned.adopted);
    if spec.host_access {
        lines.push(format!("host access: {}", host_access::describe(spec)));
    }
    lines
}

fn describe_update(planned: &ServicePlan) -> String {
    let Some(release) = &planned.release else { return "its replicas stop".to_owned() };
    let update = release.spec.update;
    let stops_first = planned.stop_first || update.order == Order::StopFirst;
    match planned.change {
        Change::New => "starts".to_owned(),
        Change::Unchanged => "left as is".to_owned(),
        Change::Scaled if planned.after() == 0 => "it stops; volumes are kept".to_owned(),
        Change::Scaled => "replicas are kept".to_owned(),
        Change::Changed | Change::Removed if stops_first => "one replica at a time, stop first".to_owned(),
        Change::Changed | Change::Removed => match update.batch(planned.after()) {
            1 => "one replica at a time, start first".to_owned(),
            batch => format!("one replica, then up to {batch} at a time, start first"),
        },
    }
}
