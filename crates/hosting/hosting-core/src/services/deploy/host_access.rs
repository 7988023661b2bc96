//! Operator consent for host access: `--allow-host-access` and its audit entry. Placement checks the host's consent.

use std::collections::BTreeMap;

use compose::Project;
use hosting_model::hosting::{ProjectSnapshot, Risk, RiskKind};
use hosting_model::service::{HostAccess, MountSource, ServiceSpec};
use serde_json::json;
use store::AuditEntry;

use super::{Change, DeploymentPlan};

/// Grants host access to the services that need it. If that is not `allowed`, returns one refusal that lists them all.
pub(super) fn grant(project: &mut Project, allowed: bool, command: &str) -> Option<String> {
    let mut refused = Vec::new();
    for service in &mut project.services {
        let needs = service.spec.needed_host_access();
        service.spec.host_access = allowed && !describe(&service.spec).is_empty();
        let opted_in = |need: &HostAccess| service.allow_host_paths && matches!(need, HostAccess::Path(_));
        if !allowed && !needs.iter().all(opted_in) {
            refused.push(format!(
                "  {} ({}:{}): {}",
                service.name,
                service.file,
                service.line,
                describe(&service.spec)
            ));
        }
    }
    while let Some(index) = project.services.iter().position(|it| inherits(project, &it.spec)) {
        project.services[index].spec.host_access = true;
    }
    let fix = format!(
        "To allow it, run once on each host:\n  sudo muster agent host-access allow\n\
         Then deploy with:\n  muster {command} --allow-host-access"
    );
    (!refused.is_empty()).then(|| format!("these services need host access:\n{}\n{fix}", refused.join("\n")))
}

/// Whether every service that was granted host access already has at least that access in its current release.
pub(super) fn is_already_granted(snapshot: &ProjectSnapshot, project: &Project) -> bool {
    project.services.iter().filter(|it| it.spec.host_access).all(|service| {
        let current =
            snapshot.service(&service.name).and_then(|it| snapshot.releases.get(it.current.as_ref()?));
        current.is_some_and(|current| {
            let held = grants(&current.spec);
            current.spec.host_access && grants(&service.spec).iter().all(|it| held.contains(it))
        })
    })
}

/// Lists a service's host access in enough detail that any widening changes an entry.
fn grants(spec: &ServiceSpec) -> Vec<String> {
    let container = &spec.container;
    let mut all: Vec<_> = spec.needed_host_access().iter().map(ToString::to_string).collect();
    if spec.needed_host_access().iter().any(|it| !matches!(it, HostAccess::Path(_)))
        || container.engine.joined_services().next().is_some()
    {
        all.push(json!([container.security, container.engine]).to_string());
    }
    for mount in container.mounts.iter().filter(|it| !it.read_only) {
        if let MountSource::HostPath { .. } = &mount.source {
            all.push(json!(mount.source).to_string());
        }
    }
    let host_volumes =
        spec.shared.volumes.iter().filter(|it| it.engine_name.is_some() || !it.options.is_empty());
    all.extend(host_volumes.map(|it| json!([it.engine_name, it.options]).to_string()));
    all
}

/// Whether a service without host access would get it by joining another one's namespace.
fn inherits(project: &Project, spec: &ServiceSpec) -> bool {
    let mut targets = project.services.iter().filter(|it| it.spec.host_access && !spec.host_access);
    targets.any(|it| spec.container.engine.inherits_host_access(&it.name, &it.spec.container.engine))
}

/// Describes what a service needs host access for.
pub(super) fn describe(spec: &ServiceSpec) -> String {
    // Only the host knows whether an existing volume is one of its paths.
    let existing = spec
        .shared
        .volumes
        .iter()
        .filter_map(|it| it.engine_name.as_ref())
        .map(|(_, name)| format!("volume {name} if it is a host path"));
    let mut needs: Vec<_> =
        spec.needed_host_access().iter().map(ToString::to_string).chain(existing).collect();
    if needs.is_empty() && spec.host_access {
        needs.extend(spec.container.engine.joined_services().map(|name| format!("a namespace of {name}")));
    }
    needs.join(", ")
}

impl DeploymentPlan {
    /// The host access of the services that it changes.
    pub fn host_access(&self) -> Vec<Risk> {
        let changed = self.planned.iter().filter(|it| it.change != Change::Unchanged);
        let specs = changed.filter_map(|it| Some((&it.service.name, &it.release.as_ref()?.spec)));
        let risk = |(name, spec): (&String, &ServiceSpec)| {
            let mut risk =
                RiskKind::HostAccess.to(&[name], format!("{name} gets host access: {}", describe(spec)));
            // A variable can change what a commit asks for after it was approved.
            risk.subject.push(scheduler::hash::spec_hash(&grants(spec).join("\n"), []));
            risk
        };
        specs.filter(|(_, spec)| spec.host_access).map(risk).collect()
    }
}

/// The audit entry of a deployment, with the host access of each service that it changes.
pub(super) fn audit_entry(entry: &AuditEntry, plan: &DeploymentPlan) -> AuditEntry {
    let changed = plan.planned.iter().filter(|it| it.change != Change::Unchanged);
    let specs = changed.filter_map(|it| Some((&it.service.name, &it.release.as_ref()?.spec)));
    let granted: BTreeMap<_, _> =
        specs.filter(|(_, spec)| spec.host_access).map(|(name, spec)| (name, describe(spec))).collect();
    entry.with(None, (!granted.is_empty()).then(|| json!({ "host_access": granted })))
}
