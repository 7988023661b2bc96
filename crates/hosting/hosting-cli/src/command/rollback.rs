//! `muster rollback` for projects and services. It aborts a running deployment. Otherwise the server chooses what to
//! return to.

use cli_base::args::Global;
use cli_base::failure::Failure;
use cli_base::runtime::runtime;
use hosting_api::client::plans::Change;
use hosting_api::services::ProjectRollback;
use hosting_model::hosting::DeploymentState;

use super::target::{self, Target};
use super::{deployments, plans, scale, sources, wait_limit};
use crate::args::daily::RollbackArgs;
use crate::args::deploy::DeploymentsAbort;
use crate::args::services::ServicesRollback;
use crate::client;

/// Whether the target belongs to a project that exists.
pub fn is_deployed(args: &RollbackArgs, global: &Global) -> Result<bool, Failure> {
    runtime()?.block_on(async {
        let client = client(&args.connection, global)?;
        target::has_project(&client, target::interpret(&client, args.target.as_deref()).await?.project).await
    })
}

/// Rolls back a project or a service.
pub fn rollback(args: RollbackArgs, global: &Global) -> Result<(), Failure> {
    runtime()?.block_on(run(args, global))
}

async fn run(args: RollbackArgs, global: &Global) -> Result<(), Failure> {
    let RollbackArgs { target, to, data, pause, confirmation, wait_args, output, connection } = args;
    let client = client(&connection, global)?;
    let Target { project, service } = target::resolve(&client, target.as_deref()).await?;
    if let Some(name) = service {
        if data {
            return Err(Failure::usage(format!(
                "--data applies to a whole project: muster rollback {project} --data"
            )));
        }
        let service = format!("{project}/{name}");
        let args = ServicesRollback {
            service,
            to,
            pause,
            message: None,
            confirmation,
            wait_args,
            output,
            connection,
        };
        return scale::rollback(args, global).await;
    }
    let limit = wait_limit(&wait_args)?;
    let mut request = ProjectRollback { to: to.map(|number| number.to_string()), data, undoes: None };
    if let Some(deployment) = client.project(project).await?.deployment
        && deployment.state == DeploymentState::Running.as_str()
        && request == ProjectRollback::default()
    {
        let args = DeploymentsAbort { id: deployment.id, confirmation, output, connection };
        deployments::decide(&args, "abort", global).await?;
        return sources::offer_pause(&client, project, pause, confirmation).await;
    }
    let plan = plans::fetch(&client, &Change::roll_back_project(project, &request)).await?;
    if !plans::confirm(confirmation, output.format, &plan, &plans::text(&plan))? {
        return Ok(());
    }
    request.undoes = plan.undoes;
    let started: Option<_> = client.apply(&Change::roll_back_project(project, &request)).await?;
    if pause || started.is_some() {
        sources::offer_pause(&client, project, pause, confirmation).await?;
    }
    deployments::finish(&client, output.format, started, "nothing to roll back", limit).await
}
