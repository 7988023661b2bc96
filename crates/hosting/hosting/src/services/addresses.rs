//! Keeps the variables that refer to a service's address right when a domain is added or removed outside the files.

use hosting_api::services::Deploy;
use hosting_api::services::source::Redeploy;
use hosting_core::services::deploy::DeployError;
use server_base::http::caller::Caller;
use store::StoreError;

use crate::context::Context;

/// How often the deployment is planned again because its project changed meanwhile.
const MAX_ATTEMPTS: u32 = 20;

/// Redeploys a project if its domains have changed a variable of one of its services. The domains are changed by now, so
/// a failure is only a warning for the caller.
pub(crate) async fn follow_domains(context: &Context, caller: &Caller, project: &str) -> Option<String> {
    let error = redeploy_if_outdated(context, caller, project).await.err()?;
    Some(format!(
        "the variables that refer to the domains have their old values until you run muster projects redeploy \
         {project}: {error}"
    ))
}

async fn redeploy_if_outdated(context: &Context, caller: &Caller, project: &str) -> Result<(), DeployError> {
    if !context.services.has_outdated_addresses(project).await? {
        return Ok(());
    }
    let mut outcome = Box::pin(redeploy(context, caller, project)).await;
    for _ in 1..MAX_ATTEMPTS {
        if !matches!(outcome, Err(DeployError::Store(StoreError::Changed(_)))) {
            break;
        }
        outcome = Box::pin(redeploy(context, caller, project)).await;
    }
    outcome
}

async fn redeploy(context: &Context, caller: &Caller, project: &str) -> Result<(), DeployError> {
    let message = "change domains".to_owned();
    let body = Deploy { redeploy: Some(Redeploy::default()), message, ..Deploy::default() };
    let validated = context.read_built_deployment(caller, project, &body).await?;
    let entry = caller.entry("project.deploy", format!("project/{project}"));
    // Nobody has seen this plan, so it confirms no risk.
    context.services.deploy(project, &validated, &|_| false, &caller.name(), &entry).await?;
    Ok(())
}
