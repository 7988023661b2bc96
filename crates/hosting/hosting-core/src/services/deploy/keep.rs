//! Services that a deployment leaves as they run, so that a commit does not undo an operator's stop, rollback or scaling
//! of a service that it did not change.

use std::collections::BTreeMap;

use hosting_api::services::Deploy;
use hosting_model::hosting::{FileKind, ProjectSnapshot};
use hosting_model::service::MountSource;
use serde_json::json;
use server_base::secrets::Sealer;

use super::rollback::service_plan;
use super::{Change, DeployError, ServicePlan, ValidatedDeployment};

impl ValidatedDeployment {
    /// A keyed hash of all that a request says about each service. Comments, formatting and other services do not count.
    pub fn fingerprints(
        sealer: &Sealer,
        project: &str,
        request: &Deploy,
    ) -> Result<BTreeMap<String, [u8; 32]>, DeployError> {
        let parsed = Self::parse(project, request)?;
        let hash = |bytes: &[u8]| sealer.fingerprint("requested-service", bytes);
        let file = |kind: FileKind, name: &str| {
            parsed.contents.iter().find(|it| it.kind == kind && it.name == name).map(|it| hash(&it.bytes))
        };
        let fingerprint = |service: &compose::Service| {
            let files = service.spec.container.mounts.iter().filter_map(|mount| match &mount.source {
                MountSource::Secret { secret, .. } => file(FileKind::Secret, secret),
                MountSource::Config { config, .. } => file(FileKind::Config, config),
                MountSource::Volume { .. } | MountSource::HostPath { .. } | MountSource::Tmpfs { .. } => None,
            });
            let files: Vec<_> = files.collect();
            let build = service.build.as_ref().map(|it| {
                let inputs = request.build.as_ref().and_then(|all| all.services.get(&service.name));
                json!([it.context, it.additional_contexts, it.dockerfile, it.recipe, it.platforms, inputs])
            });
            (service.name.clone(), hash(json!([service.spec, files, build]).to_string().as_bytes()))
        };
        Ok(parsed.compose.services.iter().map(fingerprint).collect())
    }

    /// Returns the plan for a service, or for what it runs if the request keeps it. `None` if it stays removed.
    pub(super) fn keep_or(
        &self,
        snapshot: &ProjectSnapshot,
        next: ServicePlan,
        warnings: &mut Vec<String>,
    ) -> Option<ServicePlan> {
        let name = &next.service.name;
        if next.change == Change::Unchanged || !self.source.request.keep_services.contains(name) {
            return Some(next);
        }
        warnings.push(format!("{name} differs from the files and is left as it is"));
        let service = snapshot.service(name)?;
        let release = snapshot.desired(service).release.cloned();
        // This deployment supersedes a running one, so it has to finish that one's work.
        let is_changing =
            snapshot.deployment.iter().flat_map(|it| &it.items).any(|it| it.service_id == service.id);
        let change = match (&release, is_changing) {
            (None, false) => return None,
            (None, true) => Change::Removed,
            (Some(_), false) => Change::Unchanged,
            (Some(_), true) => Change::Scaled,
        };
        Some(service_plan(snapshot, service, release, false, (change, Vec::new())))
    }
}
