//! Undo that includes data: the backups that a deployment waits for, its reloads, and the route that undoes it.
//! `scheduler::data_steps` chooses the steps and holds the services meanwhile.

mod precaution;
mod retention;
mod routes;
mod steps;

use std::time::Duration;

pub(crate) use precaution::latest_backups;
pub(crate) use routes::router;
use server_base::http::problem::ApiError;
use server_base::tasks::workflow::{Periodic, Runner, Wake, Workflow};

use crate::Context;

const BUSY_POLL_INTERVAL: Duration = Duration::from_millis(250);
const RETENTION: Periodic =
    Periodic { name: "retention", first_after: Duration::ZERO, min_interval: Duration::from_mins(10) };

/// Advances the data steps of deployments, and expires their backups.
pub(crate) async fn run(context: Context) {
    context.run_workflow(DataSteps(&context)).await;
}

struct DataSteps<'a>(&'a Context);

impl Workflow for DataSteps<'_> {
    const NAME: &'static str = "the data steps of deployments";

    async fn step(&mut self, runner: &mut Runner) -> Result<Wake, ApiError> {
        let is_busy = advance(self.0).await?;
        if runner.take_due(RETENTION) {
            retention::expire(self.0).await?;
        }
        Ok(Wake::after_if(is_busy, BUSY_POLL_INTERVAL))
    }
}

/// Returns whether any deployment waits.
async fn advance(context: &Context) -> Result<bool, ApiError> {
    let mut is_busy = false;
    for id in context.store.projects_with_data_steps().await? {
        let Some(snapshot) = context.store.project(id.as_str()).await? else { continue };
        let Some(deployment) = scheduler::data_steps::pending(&snapshot) else { continue };
        is_busy = true;
        if let Err(error) = steps::advance(context, &snapshot, deployment).await {
            tracing::warn!(
                "cannot advance the data steps of deployment {}: {}",
                deployment.id.0,
                error.detail()
            );
        }
    }
    Ok(is_busy)
}
