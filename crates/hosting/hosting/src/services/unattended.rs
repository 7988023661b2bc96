//! Planning for a caller without a person behind it, such as a Git source.

use hosting_api::services::Deploy;
use hosting_core::services::deploy::{DeployError, DeploymentPlan};
use hosting_model::hosting::Risk;
use server_base::http::caller::Caller;

use crate::context::Context;
use crate::context::scope::new_network_volumes;

impl Context {
    /// Plans a request, and allows it the host access that it needs. Returns that access, which a person must approve.
    pub async fn plan_unattended(
        &self,
        caller: &Caller,
        project: &str,
        request: &mut Deploy,
    ) -> Result<(DeploymentPlan, Vec<Risk>), DeployError> {
        if !caller.can_access_project(project) {
            return Err(DeployError::NotFound(format!("there is no project {project}")));
        }
        request.allow_host_access = false;
        let asked = self.services.load_request(project, request).await?;
        let mut needs = new_network_volumes(&self.store, project, &asked.compose).await?;
        request.allow_host_access = asked.lacks_host_access() || !needs.is_empty();
        let (validated, _) = self.read_deployment(caller, project, request).await?;
        let plan = self.services.plan(project, &validated).await?;
        if !plan.refusals.is_empty() {
            return Err(DeployError::Refused(plan.refusals));
        }
        if request.allow_host_access {
            needs.extend(plan.host_access());
        }
        Ok((plan, needs))
    }
}
