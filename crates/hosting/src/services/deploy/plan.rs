//! An outline as the API tells it, and in words.

use api::services::{Plan, PlannedService};
use api::uploads::DeployPlan;

use super::outline::update_words;
use super::{Change, Outline, Planned};

impl Outline {
    /// As the API tells it.
    pub(crate) fn told(&self) -> DeployPlan {
        let destructive = self.destructive.iter().map(|line| format!("! {line}"));
        let mut plan = DeployPlan::from(Plan {
            project: self.project.name.clone(),
            services: self.planned.iter().map(told).collect(),
            warnings: self.warnings.clone(),
            refusals: self.refusals.clone(),
            text: destructive.chain(self.planned.iter().flat_map(lines)).collect(),
        });
        plan.destructive.clone_from(&self.destructive);
        plan
    }
}

fn told(planned: &Planned) -> PlannedService {
    PlannedService {
        name: planned.service.name.clone(),
        change: planned.change.as_str().to_owned(),
        changes: details(planned),
        replicas_before: planned.before,
        replicas_after: planned.after(),
        update: update_words(planned),
        hosts: planned.hosts.clone(),
    }
}

fn lines(planned: &Planned) -> Vec<String> {
    let name = &planned.service.name;
    let hosts =
        if planned.hosts.is_empty() { String::new() } else { format!(" on {}", planned.hosts.join(", ")) };
    let after = planned.after();
    let replicas = if after == 1 { "1 replica".to_owned() } else { format!("{after} replicas") };
    let image = planned.release.as_ref().map(|it| it.spec.container.image.short()).unwrap_or_default();
    let first = match planned.change {
        Change::New => format!("+ {name}: {replicas} of {image}{hosts}"),
        Change::Changed => format!("~ {name}: {replicas}{hosts}, {}", update_words(planned)),
        Change::Scaled => format!("~ {name}: {replicas}{hosts}, {}", update_words(planned)),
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

/// What changes about a service, then its relative bind mounts and its host access.
fn details(planned: &Planned) -> Vec<String> {
    let mut lines: Vec<String> = planned.changes.iter().chain(&planned.spread).cloned().collect();
    if let Some(release) = planned.release.as_ref().filter(|_| planned.change != Change::Unchanged) {
        let spec = &release.spec;
        if planned.change == Change::New {
            lines.extend(spec.domains.iter().map(|it| format!("domain {}", scheduler::words::domain(it))));
        }
        lines.extend(super::binds::describe(&spec.container));
        lines.extend(planned.adopted.iter().cloned());
        lines
            .extend(spec.host_access.then(|| format!("host access: {}", super::host_access::describe(spec))));
    }
    lines
}
