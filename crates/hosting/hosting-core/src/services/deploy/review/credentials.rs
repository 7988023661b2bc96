//! Warns about registry credentials that an admin has not granted to a project on its hosts.

use host_proto::desired::RegistryAuth;
use hosting_model::hosting::Host;
use hosting_store::registry_grants::RegistryGrants;

use crate::services::deploy::{DeploymentPlan, PlanWarning};

/// Adds warnings rather than refusals, because the image may be public.
pub(crate) fn check(
    plan: &mut DeploymentPlan,
    credentials: &[RegistryAuth],
    grants: &RegistryGrants,
    hosts: &[Host],
) {
    let project = &plan.project.name;
    for planned in &plan.planned {
        let Some(release) = planned.deployed_release() else { continue };
        let registry = release.spec.container.image.registry();
        let Some(credential) = credentials.iter().find(|credential| credential.is_for(registry)) else {
            continue;
        };
        for host in hosts.iter().filter(|host| planned.hosts.contains(&host.name)) {
            if !grants.allows(&credential.registry, &host.id, project) {
                plan.warnings.push(PlanWarning::CredentialNotGranted {
                    project: project.clone(),
                    service: planned.service.name.clone(),
                    registry: credential.registry.clone(),
                    host: host.name.clone(),
                });
            }
        }
    }
}
