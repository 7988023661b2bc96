//! Operator consent for host access: `--allow-host-access` and its audit entry. Placement checks the host's consent.

use std::collections::BTreeMap;
use std::fmt;

use compose::{Project, Service};
use hosting_api::adoption::Adopt;
use hosting_api::services::Deploy;
use hosting_model::hosting::{ProjectSnapshot, Risk, RiskKind};
use hosting_model::service::{HostAccess, MountSource, ServiceSpec};
use serde_json::json;
use store::AuditEntry;

use super::releases::current_release;
use super::{DeploymentPlan, render};

/// The services that need host access which their request does not allow.
#[derive(Debug, Clone)]
pub struct MissingHostAccess {
    services: Vec<Need>,
    adopt: Option<Adopt>,
}

#[derive(Debug, Clone)]
struct Need {
    service: String,
    file: String,
    line: u32,
    description: String,
}

impl fmt::Display for MissingHostAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "these services need host access:")?;
        for Need { service, file, line, description } in &self.services {
            writeln!(f, "  {service} ({file}:{line}): {description}")?;
        }
        let command = match &self.adopt {
            Some(adopt) => format!("adopt {} {}", adopt.host, adopt.project),
            None => "deploy".to_owned(),
        };
        write!(
            f,
            "To allow it, run once on each host:\n  sudo muster agent host-access allow\n\
             Then deploy with:\n  muster {command} --allow-host-access"
        )
    }
}

/// Grants host access to the services that need it, if the request allows that.
pub(super) fn grant(project: &mut Project, request: &Deploy) -> Option<MissingHostAccess> {
    let mut refused = Vec::new();
    for service in &mut project.services {
        service.spec.host_access = request.allow_host_access && !describe(&service.spec).is_empty();
        if !request.allow_host_access && needs_consent(service) {
            refused.push(Need {
                service: service.name.clone(),
                file: service.file.clone(),
                line: service.line,
                description: describe(&service.spec),
            });
        }
    }
    while let Some(index) = project.services.iter().position(|service| inherits(project, &service.spec)) {
        project.services[index].spec.host_access = true;
    }
    if refused.is_empty() {
        return None;
    }
    Some(MissingHostAccess { services: refused, adopt: request.adopt.clone() })
}

fn needs_consent(service: &Service) -> bool {
    if service.allow_host_paths {
        return needs_more_than_paths(&service.spec);
    }
    !service.spec.needed_host_access().is_empty()
}

fn needs_more_than_paths(spec: &ServiceSpec) -> bool {
    spec.needed_host_access().iter().any(|need| !matches!(need, HostAccess::Path(_)))
}

/// Whether a service asks for no more host access than its current release has.
pub(super) fn is_already_granted(snapshot: &ProjectSnapshot, requested: &Service) -> bool {
    if !requested.spec.host_access {
        return true;
    }
    let Some(service) = snapshot.service(&requested.name) else { return false };
    let Some(current) = current_release(snapshot, service) else { return false };
    if !current.spec.host_access {
        return false;
    }
    let held = grants(&current.spec);
    grants(&requested.spec).iter().all(|grant| held.contains(grant))
}

/// Lists a service's host access in enough detail that any widening changes an entry. Stored approvals hold a hash of
/// this list.
fn grants(spec: &ServiceSpec) -> Vec<String> {
    let container = &spec.container;
    let mut grants = render(&spec.needed_host_access());
    if needs_more_than_paths(spec) || container.engine.joined_services().next().is_some() {
        grants.push(json!([container.security, container.engine]).to_string());
    }
    for mount in &container.mounts {
        if !mount.read_only && matches!(mount.source, MountSource::HostPath { .. }) {
            grants.push(json!(mount.source).to_string());
        }
    }
    for volume in &spec.shared.volumes {
        if volume.engine_name.is_some() || !volume.options.is_empty() {
            grants.push(json!([volume.engine_name, volume.options]).to_string());
        }
    }
    grants
}

/// Whether a service without host access would get it by joining another one's namespace.
fn inherits(project: &Project, spec: &ServiceSpec) -> bool {
    if spec.host_access {
        return false;
    }
    let mut granted = project.services.iter().filter(|other| other.spec.host_access);
    granted.any(|other| spec.container.engine.inherits_host_access(&other.name, &other.spec.container.engine))
}

/// Describes what a service needs host access for.
pub(super) fn describe(spec: &ServiceSpec) -> String {
    let mut needs = render(&spec.needed_host_access());
    for volume in &spec.shared.volumes {
        // Only the host knows whether an existing volume is one of its paths.
        if let Some((_, name)) = &volume.engine_name {
            needs.push(format!("volume {name} if it is a host path"));
        }
    }
    if needs.is_empty() && spec.host_access {
        needs.extend(spec.container.engine.joined_services().map(|name| format!("a namespace of {name}")));
    }
    needs.join(", ")
}

impl DeploymentPlan {
    /// The host access of the services that it changes.
    pub fn host_access(&self) -> Vec<Risk> {
        let mut risks = Vec::new();
        for (name, spec) in self.specs_with_host_access() {
            let mut risk =
                RiskKind::HostAccess.to(&[name], format!("{name} gets host access: {}", describe(spec)));
            // A variable can change what a commit asks for after it was approved.
            risk.subject.push(scheduler::hash::spec_hash(&grants(spec).join("\n"), []));
            risks.push(risk);
        }
        risks
    }

    /// By service name.
    fn specs_with_host_access(&self) -> impl Iterator<Item = (&str, &ServiceSpec)> {
        self.planned.iter().filter_map(|planned| {
            let spec = &planned.deployed_release()?.spec;
            spec.host_access.then_some((planned.service.name.as_str(), spec))
        })
    }
}

/// The audit entry of a deployment, with the host access of each service that it changes.
pub(super) fn audit_entry(entry: &AuditEntry, plan: &DeploymentPlan) -> AuditEntry {
    let granted: BTreeMap<_, _> =
        plan.specs_with_host_access().map(|(name, spec)| (name, describe(spec))).collect();
    entry.with(None, (!granted.is_empty()).then(|| json!({ "host_access": granted })))
}
